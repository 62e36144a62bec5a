//! Reads a setting of a running Redis or Sentinel: by `CONFIG GET`, else from `INFO`, else from the
//! manifests.

use super::{World, runtime::Instance};
use crate::{
    manifest::roles,
    scenario::steps::{Failure, Step},
    survival::{replies, traffic::Answer},
};
use serde_json::Value;

/// Settings that `INFO` shows, with their field. `yes` and `no` are 1 and 0 there.
const IN_INFO: [(&str, &str); 7] = [
    ("maxmemory", "maxmemory"),
    ("maxmemory-policy", "maxmemory_policy"),
    ("maxclients", "maxclients"),
    ("hz", "configured_hz"),
    ("replica-priority", "slave_priority"),
    ("appendonly", "aof_enabled"),
    ("cluster-enabled", "cluster_enabled"),
];

/// The defaults that Redis 6 to 8 and Valkey share.
const DEFAULTS: [(&str, &str); 17] = [
    ("appendonly", "no"),
    ("appendfsync", "everysec"),
    ("appenddirname", "appendonlydir"),
    ("databases", "16"),
    ("dbfilename", "dump.rdb"),
    ("logfile", ""),
    ("loglevel", "notice"),
    ("maxclients", "10000"),
    ("maxmemory", "0"),
    ("maxmemory-policy", "noeviction"),
    ("min-replicas-max-lag", "10"),
    ("min-replicas-to-write", "0"),
    ("notify-keyspace-events", ""),
    ("replica-read-only", "yes"),
    ("shutdown-on-sigterm", "default"),
    ("tcp-keepalive", "300"),
    ("timeout", "0"),
];

impl World {
    /// `None` if its version has no setting of that name. A value that cannot be found out gives no
    /// verdict.
    pub(in crate::scenario::steps) async fn setting_of(
        &mut self,
        instance: &Instance,
        name: &str,
    ) -> Step<Option<String>> {
        let unknown = |why: &str| format!("the value of {name} is unknown{why}");
        if instance.is_sentinel {
            return setting_of_sentinel(self, instance, name)
                .await
                .map_err(|failure| failure.undecided_if(Some(unknown(""))));
        }
        let reply = self.reply(&instance.endpoint, &["CONFIG", "GET", name]).await;
        let refusal = match reply.map_err(|failure| failure.undecided_if(Some(unknown(""))))?.answer
        {
            Answer::Value(value) => return only_value(&value.to_json(), name),
            Answer::Refused(reason) => reason,
            Answer::Unknown(reason) => {
                return Err(Failure::violated(format!(
                    "CONFIG GET {name} gets no answer: {reason}"
                ))
                .titled(&format!("CONFIG GET {name} gets no answer")));
            }
        };
        if let Some((_, field)) = IN_INFO.iter().find(|(setting, _)| *setting == name)
            && let Some(info) = self.reply(&instance.endpoint, &["INFO"]).await?.text()
            && let Some(value) = replies::field(&info, field)
        {
            return Ok(Some(
                if field.ends_with("_enabled") {
                    if value == "1" { "yes" } else { "no" }
                } else {
                    value
                }
                .to_owned(),
            ));
        }
        let written = written_setting(self, &instance.server, name);
        let value = written.map_err(|why| {
            Failure::broken(unknown(&format!(", since CONFIG GET is refused and {why}: {refusal}")))
        })?;
        self.stage.note(format!("CONFIG GET is refused, so {name} was read from the manifests"));
        Ok(Some(value))
    }
}

/// As `CONFIG GET` would give it.
fn written_setting(world: &World, server: &roles::Server, name: &str) -> Result<String, String> {
    let config = &server.config;
    if let Some(unknown) = config.unknown(name) {
        return Err(unknown.why);
    }
    let roles = world.stage.roles().map_err(|failure| failure.to_string())?;
    let value = match name {
        "save" => Some(
            config
                .saves()
                .iter()
                .map(|(seconds, changes)| format!("{seconds} {changes}"))
                .collect::<Vec<_>>()
                .join(" "),
        ),
        "dir" => roles
            .redis
            .iter()
            .find(|redis| redis.server.id == server.id)
            .map(|redis| redis.data.dir.clone()),
        "maxmemory" => config.bytes(name).map(|bytes| bytes.to_string()),
        _ => config.setting(name).map(|setting| setting.values.join(" ")),
    };
    let default = || {
        DEFAULTS.iter().find(|(setting, _)| *setting == name).map(|(_, value)| (*value).to_owned())
    };
    value.or_else(default).ok_or_else(|| "the manifests do not set it".to_owned())
}

/// A setting of the master that it watches, such as `quorum`, or else one of its own.
async fn setting_of_sentinel(
    world: &mut World,
    instance: &Instance,
    name: &str,
) -> Step<Option<String>> {
    let masters = world.command(&instance.endpoint, &["SENTINEL", "MASTERS"]).await?;
    let of_master = |master: &Value| {
        master.as_array()?.chunks_exact(2).find(|pair| pair[0] == name)?[1]
            .as_str()
            .map(str::to_owned)
    };
    let mut values: Vec<String> =
        masters.as_array().into_iter().flatten().filter_map(of_master).collect();
    values.dedup();
    match values.len() {
        0 => only_value(
            &world.command(&instance.endpoint, &["SENTINEL", "CONFIG", "GET", name]).await?,
            name,
        ),
        1 => Ok(values.pop()),
        _ => Err(Failure::broken(format!(
            "{name} differs between the masters of {}; send \"SENTINEL MASTER NAME\"",
            instance.name
        ))),
    }
}

/// The value in an answer to `CONFIG GET`.
fn only_value(answer: &Value, name: &str) -> Step<Option<String>> {
    match answer.as_array().map(Vec::as_slice) {
        Some([]) => Ok(None),
        Some([_, Value::String(value)]) => Ok(Some(value.clone())),
        _ => Err(Failure::broken(format!(
            "{name} is not the name of one setting; write it without wildcards"
        ))),
    }
}
