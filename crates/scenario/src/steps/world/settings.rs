//! Reads a setting of a running Redis or Sentinel for the steps of a scenario.
//!
//! Redis is asked with `CONFIG GET`. If it refuses that command, the value comes from `INFO`, or
//! else from the manifests or the defaults of Redis.

use super::{World, runtime::ServerInstance};
use crate::steps::{Failure, StepResult};
use redis_conformance_manifest::roles;
use redis_conformance_survival::replies;
use redis_conformance_traffic::Answer;
use serde_json::Value;

/// The settings that `INFO` shows, each with the name of its field there. `INFO` writes `yes` and
/// `no` as 1 and 0.
const INFO_FIELD_BY_SETTING: [(&str, &str); 7] = [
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
    /// Returns the value of a setting; `None` if the server's version has no setting of that name.
    /// If the value cannot be found out, the step is inconclusive.
    pub(in crate::steps) async fn setting_of(
        &mut self,
        instance: &ServerInstance,
        name: &str,
    ) -> StepResult<Option<String>> {
        let unknown_message = format!("the value of {name} is unknown");

        // A failure to ask the server says nothing about the value of the setting. So
        // `undecided_if` turns such a violation into an inconclusive result.
        if instance.is_sentinel {
            let value = setting_of_sentinel(self, instance, name).await;
            return value.map_err(|failure| failure.undecided_if(Some(unknown_message)));
        }

        let reply = self.send_with_retries(&instance.endpoint, &["CONFIG", "GET", name]).await;
        let reply = reply.map_err(|failure| failure.undecided_if(Some(unknown_message.clone())))?;
        let refusal = match reply.answer {
            Answer::Value(value) => return only_value(&value.to_json(), name),
            Answer::Refused(reason) => reason,
            Answer::Unknown(reason) => {
                let title = format!("CONFIG GET {name} gets no answer");
                return Err(Failure::violated(format!("{title}: {reason}")).titled(&title));
            }
        };

        // Redis has refused `CONFIG GET`, for example because the command is renamed or forbidden.
        if let Some(value) = setting_from_info(self, instance, name).await? {
            return Ok(Some(value));
        }

        let value = setting_from_manifests(self, &instance.server, name).map_err(|why| {
            Failure::broken(format!(
                "{unknown_message}, since CONFIG GET is refused and {why}: {refusal}"
            ))
        })?;
        self.stage.note(format!("CONFIG GET is refused, so {name} was read from the manifests"));
        Ok(Some(value))
    }
}

/// Reads a setting from `INFO`, in the format of `CONFIG GET`. `None` if `INFO` does not show it.
async fn setting_from_info(
    world: &mut World,
    instance: &ServerInstance,
    name: &str,
) -> StepResult<Option<String>> {
    let Some(field) = look_up(&INFO_FIELD_BY_SETTING, name) else { return Ok(None) };
    let reply = world.send_with_retries(&instance.endpoint, &["INFO"]).await?;
    let Some(info) = reply.text() else { return Ok(None) };
    let Some(value) = replies::field(&info, field) else { return Ok(None) };

    if field.ends_with("_enabled") {
        let yes_or_no = if value == "1" { "yes" } else { "no" };
        return Ok(Some(yes_or_no.to_owned()));
    }
    Ok(Some(value.to_owned()))
}

/// Reads a setting from the manifests or takes its default, in the format of `CONFIG GET`. The
/// error says why the value is unknown.
fn setting_from_manifests(
    world: &World,
    server: &roles::Server,
    name: &str,
) -> Result<String, String> {
    let config = &server.config;
    // The manifests may set the value in a way that cannot be read from them.
    if let Some(unknown) = config.unknown(name) {
        return Err(unknown.why);
    }

    let roles = world.stage.roles().map_err(|failure| failure.to_string())?;
    let value = match name {
        "save" => {
            let save_points: Vec<String> = config
                .saves()
                .iter()
                .map(|(seconds, changes)| format!("{seconds} {changes}"))
                .collect();
            Some(save_points.join(" "))
        }
        "dir" => {
            let redis = roles.redis.iter().find(|redis| redis.server.id == server.id);
            redis.map(|redis| redis.data.dir.clone())
        }
        "maxmemory" => config.bytes(name).map(|bytes| bytes.to_string()),
        _ => config.setting(name).map(|setting| setting.values.join(" ")),
    };

    value
        .or_else(|| look_up(&DEFAULTS, name).map(str::to_owned))
        .ok_or_else(|| "the manifests do not set it".to_owned())
}

fn look_up(table: &[(&str, &'static str)], name: &str) -> Option<&'static str> {
    table.iter().find(|(setting, _)| *setting == name).map(|(_, value)| *value)
}

/// Reads a setting of the masters that a Sentinel monitors, such as `quorum`, or else a setting of
/// the Sentinel itself.
async fn setting_of_sentinel(
    world: &mut World,
    instance: &ServerInstance,
    name: &str,
) -> StepResult<Option<String>> {
    let reply = world.command(&instance.endpoint, &["SENTINEL", "MASTERS"]).await?;
    let masters = reply.as_array().map_or_default(Vec::as_slice);
    let mut values: Vec<String> =
        masters.iter().filter_map(|master| field_of_master(master, name)).collect();
    values.dedup();

    match values.len() {
        // No master has such a field, so it is a setting of the Sentinel itself.
        0 => {
            let reply =
                world.command(&instance.endpoint, &["SENTINEL", "CONFIG", "GET", name]).await?;
            only_value(&reply, name)
        }
        1 => Ok(values.pop()),
        _ => Err(Failure::broken(format!(
            "{name} differs between the masters of {}; send \"SENTINEL MASTER NAME\"",
            instance.name
        ))),
    }
}

/// Returns a field of one entry of `SENTINEL MASTERS`. An entry is a list in which names and values
/// alternate.
fn field_of_master(master: &Value, name: &str) -> Option<String> {
    let [_, value] = master.as_array()?.as_chunks().0.iter().find(|[key, _]| key == name)?;
    value.as_str().map(str::to_owned)
}

/// Returns the single value in a reply to `CONFIG GET`; `None` if the reply is empty.
fn only_value(reply: &Value, name: &str) -> StepResult<Option<String>> {
    match reply.as_array().map(Vec::as_slice) {
        Some([]) => Ok(None),
        Some([_, Value::String(value)]) => Ok(Some(value.clone())),
        _ => Err(Failure::broken(format!(
            "{name} is not the name of one setting; write it without wildcards"
        ))),
    }
}
