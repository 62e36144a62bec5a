//! Sorts each field of a Compose service into one of three classes: enforced, without effect on a
//! verdict, or ignored.
//!
//! A run tests each service as a Kubernetes Deployment, and its verdicts say what passed or failed.
//! A field that the run ignores, such as `cpus`, is recorded in that Deployment. Reports show it as
//! an [`Assumption`]. Its `VerdictTopic` says which verdicts it concerns, and its `VerdictEffect`
//! how ignoring it could change them:
//!
//! - `None`: not at all.
//! - `Helps`: a pass may depend on it, and the report says so.
//! - `Hinders`: it can explain a failure.
//! - `Decides`: neither a pass nor a failure counts.

use super::{
    ComposeService, Project, annotate,
    canonical::scalar,
    command::SplitCommand,
    network::network_keys,
    service::{CONTAINER_POINTER, user_id},
    service_mut, service_name,
};
use crate::{
    Object, Place,
    object::json::{list, map, text},
    redis::{roles, roles::Server},
};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic},
    products::is_redis_with_suffix,
};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::path::Path;

/// The fields that a run enforces. If it cannot enforce a value, the Redis is reported as
/// untestable, or the field is recorded as ignored.
const ENFORCED: &str = "build cap_add cap_drop command configs container_name depends_on deploy \
                        entrypoint env_file environment expose extends extra_hosts group_add \
                        healthcheck hostname image links mem_limit network_mode networks ports \
                        read_only restart scale secrets stop_grace_period tmpfs user volumes \
                        volumes_from working_dir";

/// The fields that affect neither the data that a Redis keeps nor the clients that it answers.
const WITHOUT_EFFECT: &str = "annotations attach cgroup cpu_count cpu_percent cpu_period \
                              cpu_rt_period cpu_rt_runtime cpu_shares credential_spec develop \
                              device_cgroup_rules gpus init ipc isolation label_file labels \
                              logging mac_address mem_reservation models oom_score_adj platform \
                              profiles pull_policy pull_refresh_after stdin_open tty";

/// The prefix of the annotations of ignored fields. Each holds a digest of the field's value, so
/// that the command `gate`, which compares two versions of the files, sees a change.
const IGNORED_PREFIX: &str = "ignored.redis-conformance.io/";
/// The key that is recorded when another service changes the data, the persistence or the
/// replication of Redis at each `docker compose up`. A run does not repeat that change.
const SETUP_BY_CLIENT: &str = "setup-by-client";
/// Redis has fewer threads and child processes than this.
const ENOUGH_PROCESSES: i64 = 32;
/// With fewer open files Redis may not start.
const ENOUGH_FILES: i64 = 128;

/// A field that the run ignores.
struct IgnoredField {
    /// The path of the field, with dots. If a field has several entries, a suffix after a hyphen
    /// distinguishes them, as in `depends_on-files`.
    key: &'static str,
    effect: VerdictEffect,
    topic: VerdictTopic,
    /// Whether ignoring this value must be recorded.
    matters: fn(&Value) -> bool,
}

impl IgnoredField {
    /// Returns the value of the field in a service, or `None` if it is empty or does not matter.
    fn relevant_value<'s>(&self, service: &'s Value) -> Option<&'s Value> {
        let value = service.pointer(&format!("/{}", field_path(self.key)))?;
        let is_empty_list = value.as_array().is_some_and(Vec::is_empty);
        if value.is_null() || *value == false || is_empty_list {
            return None;
        }
        (self.matters)(value).then_some(value)
    }

    fn assumption(&self, subject: String, service: &ComposeService, place: &Place) -> Assumption {
        let remedy = if matches!(self.effect, VerdictEffect::Decides | VerdictEffect::Hinders) {
            "; test a copy that does without it"
        } else {
            ""
        };
        let message = format!(
            "{} of {} ({place}) is ignored here{remedy}",
            self.display_name(),
            service.name
        );
        Assumption::new(AssumptionKind::Ignored, self.effect, subject, message).about(self.topic)
    }

    fn display_name(&self) -> String {
        if self.key == SETUP_BY_CLIENT {
            "another service's setup".to_owned()
        } else {
            format!("`{}`", field_name(self.key))
        }
    }
}

/// A field that matters whenever it is set.
const fn always(key: &'static str, effect: VerdictEffect, topic: VerdictTopic) -> IgnoredField {
    IgnoredField { key, effect, topic, matters: |_| true }
}

/// A field whose value alone does not show whether it matters. The rest of the project decides, and
/// [`Project::record_ignored_field`] records it.
const fn in_context(key: &'static str, effect: VerdictEffect, topic: VerdictTopic) -> IgnoredField {
    IgnoredField { key, effect, topic, matters: |_| false }
}

/// The ignored fields of a Redis or Sentinel. An entry with its own `matters` is recorded only for
/// the values that this function accepts.
const SERVER_FIELDS: &[IgnoredField] = &[
    always("blkio_config", VerdictEffect::Helps, VerdictTopic::Capacity),
    always("cgroup_parent", VerdictEffect::Helps, VerdictTopic::Capacity),
    always("cpu_quota", VerdictEffect::Helps, VerdictTopic::Capacity),
    always("cpus", VerdictEffect::Helps, VerdictTopic::Capacity),
    always("cpuset", VerdictEffect::Helps, VerdictTopic::Capacity),
    // `key_for_dependency` chooses among these three.
    in_context("depends_on-files", VerdictEffect::Decides, VerdictTopic::Any),
    in_context("depends_on-start", VerdictEffect::Hinders, VerdictTopic::Start),
    in_context("depends_on-success", VerdictEffect::Helps, VerdictTopic::Start),
    always("deploy.resources.limits.cpus", VerdictEffect::Helps, VerdictTopic::Capacity),
    IgnoredField {
        matters: allows_few_processes,
        ..always("deploy.resources.limits.pids", VerdictEffect::Decides, VerdictTopic::Any)
    },
    always("devices", VerdictEffect::Hinders, VerdictTopic::Start),
    always("dns", VerdictEffect::None, VerdictTopic::Any),
    always("dns_opt", VerdictEffect::None, VerdictTopic::Any),
    always("dns_search", VerdictEffect::None, VerdictTopic::Any),
    always("domainname", VerdictEffect::None, VerdictTopic::Any),
    always("external_links", VerdictEffect::Hinders, VerdictTopic::Start),
    always("mem_swappiness", VerdictEffect::Hinders, VerdictTopic::Capacity),
    always("memswap_limit", VerdictEffect::Hinders, VerdictTopic::Capacity),
    in_context("networks", VerdictEffect::Decides, VerdictTopic::Any),
    in_context("networks-undeclared", VerdictEffect::Helps, VerdictTopic::Start),
    always("oom_kill_disable", VerdictEffect::Decides, VerdictTopic::Capacity),
    always("pid", VerdictEffect::Decides, VerdictTopic::Kernel),
    IgnoredField {
        matters: allows_few_processes,
        ..always("pids_limit", VerdictEffect::Decides, VerdictTopic::Any)
    },
    always("post_start", VerdictEffect::Decides, VerdictTopic::Any),
    always("pre_start", VerdictEffect::Decides, VerdictTopic::Any),
    always("pre_stop", VerdictEffect::Decides, VerdictTopic::Stop),
    always("privileged", VerdictEffect::Decides, VerdictTopic::Kernel),
    in_context("privileged-script", VerdictEffect::Hinders, VerdictTopic::Start),
    always("provider", VerdictEffect::Decides, VerdictTopic::Any),
    in_context("read_only", VerdictEffect::Helps, VerdictTopic::Any),
    IgnoredField {
        matters: |name| name != "runc",
        ..always("runtime", VerdictEffect::Helps, VerdictTopic::Any)
    },
    IgnoredField {
        matters: has_custom_profile,
        ..always("security_opt", VerdictEffect::Helps, VerdictTopic::Any)
    },
    in_context(SETUP_BY_CLIENT, VerdictEffect::Decides, VerdictTopic::Any),
    always("shm_size", VerdictEffect::Helps, VerdictTopic::Capacity),
    IgnoredField {
        matters: is_signal_without_save,
        ..always("stop_signal", VerdictEffect::Decides, VerdictTopic::LastSave)
    },
    always("storage_opt", VerdictEffect::Helps, VerdictTopic::Capacity),
    always("sysctls", VerdictEffect::Decides, VerdictTopic::Kernel),
    always("ulimits", VerdictEffect::Decides, VerdictTopic::Kernel),
    IgnoredField {
        matters: has_tight_limit,
        ..always("ulimits-tight", VerdictEffect::Decides, VerdictTopic::Any)
    },
    always("use_api_socket", VerdictEffect::Hinders, VerdictTopic::Start),
    IgnoredField {
        matters: is_unknown_user,
        ..always("user", VerdictEffect::Decides, VerdictTopic::Any)
    },
    always("userns_mode", VerdictEffect::None, VerdictTopic::Any),
    always("uts", VerdictEffect::None, VerdictTopic::Any),
    IgnoredField {
        matters: |name| name != "local",
        ..always("volume_driver", VerdictEffect::Helps, VerdictTopic::Any)
    },
];

/// The entries that add to `SERVER_FIELDS`, or replace them, for an application.
const APPLICATION_FIELDS: &[IgnoredField] = &[
    always("cap_add", VerdictEffect::Hinders, VerdictTopic::Start),
    IgnoredField {
        matters: awaits_completion,
        ..always("depends_on", VerdictEffect::Helps, VerdictTopic::Start)
    },
    IgnoredField {
        matters: has_unknown_group,
        ..always("group_add", VerdictEffect::Hinders, VerdictTopic::Start)
    },
    IgnoredField {
        matters: is_unknown_user,
        ..always("user", VerdictEffect::Helps, VerdictTopic::Any)
    },
];

/// Returns all ignored fields of an application.
fn all_application_fields() -> impl Iterator<Item = &'static IgnoredField> {
    SERVER_FIELDS
        .iter()
        .filter(|field| !differs_in_application(field.key))
        .chain(APPLICATION_FIELDS)
}

fn differs_in_application(key: &str) -> bool {
    APPLICATION_FIELDS.iter().any(|field| field.key == key)
}

/// Returns a key without its suffix: `depends_on` for `depends_on-files`.
fn field_name(key: &str) -> &str {
    key.split('-').next().unwrap_or(key)
}

/// Returns the field of a key with slashes for its dots, for use in a JSON pointer.
fn field_path(key: &str) -> String {
    field_name(key).replace('.', "/")
}

/// Whether Docker Compose knows a service field of this name.
pub fn is_field(name: &str) -> bool {
    if name.starts_with("x-") {
        return true;
    }

    // A key with a dot is a nested field, and one with a hyphen is a name of ours.
    let ignored =
        SERVER_FIELDS.iter().map(|field| field.key).filter(|key| !key.contains(['.', '-']));
    ENFORCED.split(' ').chain(WITHOUT_EFFECT.split(' ')).chain(ignored).any(|field| field == name)
}

/// Whether an entry of `depends_on` waits for the other service to complete.
fn requires_completion(dependency: &Value) -> bool {
    dependency["condition"] == "service_completed_successfully"
}

fn awaits_completion(depends_on: &Value) -> bool {
    map(depends_on, "").values().any(requires_completion)
}

/// Returns the soft limit of a limit that is either a number or has `soft` and `hard`.
fn soft_limit(limit: &Value) -> String {
    scalar(limit.get("soft").unwrap_or(limit))
}

/// Whether a limit is lower than `enough`. Zero and -1 mean no limit.
fn is_below(limit: &Value, enough: i64) -> bool {
    soft_limit(limit).parse::<i64>().is_ok_and(|limit| (1..enough).contains(&limit))
}

fn allows_few_processes(limit: &Value) -> bool {
    is_below(limit, ENOUGH_PROCESSES)
}

/// Whether one of the `ulimits` may be too low for Redis.
fn has_tight_limit(ulimits: &Value) -> bool {
    map(ulimits, "").iter().any(|(name, limit)| match name.as_str() {
        // These limits are harmless at any value.
        "core" | "memlock" | "msgqueue" | "nice" | "rtprio" | "sigpending" | "stack" => false,
        "nofile" => is_below(limit, ENOUGH_FILES),
        "nproc" => allows_few_processes(limit),
        // Any other limit, such as `fsize`, may matter unless it is -1, which means unlimited.
        _ => soft_limit(limit) != "-1",
    })
}

/// Whether `security_opt` has an option that is not known to be harmless.
fn has_custom_profile(options: &Value) -> bool {
    const HARMLESS: [&str; 4] = ["no-new-privileges", "label", "unconfined", "docker-default"];
    let is_harmless = |option: &str| HARMLESS.iter().any(|word| option.contains(word));
    !list(options, "").iter().filter_map(Value::as_str).all(is_harmless)
}

/// Whether a `stop_signal` is neither SIGTERM nor SIGINT, at which Redis saves its data.
fn is_signal_without_save(signal: &Value) -> bool {
    let signal = scalar(signal).to_uppercase();
    !matches!(signal.trim_start_matches("SIG"), "" | "TERM" | "INT" | "15" | "2")
}

/// Whether `user` is a name whose ID only the image knows.
fn is_unknown_user(user: &Value) -> bool {
    let user_and_group = scalar(user);
    let name = user_and_group.split(':').next().unwrap_or_default();
    !name.is_empty() && user_id(name).is_none()
}

fn has_unknown_group(groups: &Value) -> bool {
    list(groups, "").iter().any(|group| user_id(&scalar(group)).is_none())
}

/// Returns the words of `entrypoint`, followed by those of `command`.
fn command_line(service: &Value) -> Vec<String> {
    [&service["entrypoint"], &service["command"]]
        .into_iter()
        .filter(|field| !field.is_null())
        .filter_map(SplitCommand::parse)
        .flat_map(|command| command.words)
        .collect()
}

/// Returns the commands that a service runs, including those of an inline shell script.
fn commands(service: &Value) -> Vec<roles::ScriptCommand> {
    let words: Vec<Value> = command_line(service).into_iter().map(Value::from).collect();
    roles::commands_of(&words)
}

/// Whether a service runs commands, and none of them changes the content of a file. An example is
/// `chown -R 999 /data`. A call of a script is skipped if the script's own commands are in the
/// list.
fn only_sets_owners(service: &Value) -> bool {
    let commands = commands(service);
    !commands.is_empty()
        && commands.iter().all(|command| command.calls_recorded_script || keeps_content(command))
}

/// Whether a command is known not to change the content of any file.
fn keeps_content(command: &roles::ScriptCommand) -> bool {
    let writes_to_file = command.output.as_ref().is_some_and(|file| !file.starts_with("/dev/"));
    if writes_to_file {
        return false;
    }

    match command.program() {
        "find" => command.has_argument("chown") || command.has_argument("chmod"),
        "chown" | "chmod" | "chgrp" | "mkdir" | "ls" | "set" | "true" | "exit" => true,
        _ => false,
    }
}

fn starts_server(command: &roles::ScriptCommand) -> bool {
    ["-server", "-sentinel"].iter().any(|suffix| is_redis_with_suffix(command.program(), suffix))
}

/// Whether `privileged` is set for a service that starts a shell or a shell script.
fn runs_privileged_script(service: &Value) -> bool {
    service["privileged"] == true
        && command_line(service).first().is_some_and(|program| program.ends_with("sh"))
}

fn share_a_network(service: &Value, other: &Value) -> bool {
    let keys: Vec<&str> = network_keys(service).collect();
    network_keys(other).any(|key| keys.contains(&key))
}

/// Returns the mount points of `service` to which the `other` service can write.
fn shared_folders<'s>(service: &'s Value, other: &Value) -> Vec<&'s str> {
    list(service, "/volumes")
        .iter()
        .filter(|mount| can_write_to(other, text(mount, "/source")))
        .map(|mount| text(mount, "/target"))
        .collect()
}

fn can_write_to(service: &Value, source: &str) -> bool {
    list(service, "/volumes")
        .iter()
        .any(|mount| mount["read_only"] != true && mount["source"] == source)
}

/// Whether a folder holds the data or the config files of a server.
fn holds_state(folder: &str, server: &Server) -> bool {
    let config = &server.config;
    let is_inside = |path: &str| Path::new(path).starts_with(folder);
    let data_dir = config.value("dir").filter(|dir| dir.starts_with('/')).unwrap_or("/data");

    config.files.iter().any(|file| is_inside(file))
        || config.missing.iter().any(|(file, _)| is_inside(file))
        || is_inside(data_dir)
}

/// Returns the key to record because a server depends on the `other` service, or `None` if that
/// does not matter. `dependency` is the entry in the `depends_on` of the server's `service`.
///
/// - `depends_on-files`: `other` may write the server's data or config files on a shared volume,
///   for example by copying a `redis.conf` there.
/// - `depends_on-start`: it may prepare a shared volume in another way, for example with `chown`.
/// - `depends_on-success`: it shares no writable volume, but the server waits for it to complete.
fn key_for_dependency(
    service: &Value,
    server: &Server,
    other: &Value,
    dependency: &Value,
) -> Option<&'static str> {
    let must_complete = requires_completion(dependency);
    let writable_folders = shared_folders(service, other);
    if writable_folders.is_empty() {
        return must_complete.then_some("depends_on-success");
    }

    let other_commands = commands(other);
    let may_prepare_files = !other_commands.is_empty() && !other_commands.iter().any(starts_server);
    if !must_complete && !may_prepare_files {
        return None;
    }

    let may_write_state = writable_folders.iter().any(|folder| holds_state(folder, server))
        && !only_sets_owners(other);
    Some(if may_write_state { "depends_on-files" } else { "depends_on-start" })
}

impl Project {
    /// Records the ignored fields of a Redis or Sentinel.
    pub(super) fn record_ignored_in_server(
        &self,
        object: &mut Object,
        name: &str,
        server: &Server,
    ) {
        let services = &self.model["services"];
        let service = &services[name];

        for field in SERVER_FIELDS {
            if let Some(value) = field.relevant_value(service) {
                self.record_ignored_field(object, field.key, value);
            }
        }

        for (other_name, dependency) in map(service, "/depends_on") {
            let other = &services[other_name];
            if let Some(key) = key_for_dependency(service, server, other, dependency) {
                self.record_ignored_field(object, key, &command_line(other).into());
            }
        }

        if runs_privileged_script(service) {
            self.record_ignored_field(object, "privileged-script", &Value::Null);
        }

        self.record_ignored_networks(object, service, server);
    }

    /// Records that the service `setup_name` changes this server at each `up`, with this command.
    pub(super) fn record_setup_by(
        &self,
        server: &mut Object,
        setup_name: &str,
        words: Vec<String>,
    ) {
        self.record_ignored_field(server, SETUP_BY_CLIENT, &words.into());
        // Replace the recorded location by that of the service that makes the change.
        let place = self.place(setup_name, "", "");
        service_mut(server).ignored_in_server.insert(SETUP_BY_CLIENT.to_owned(), place);
    }

    fn record_ignored_networks(&self, object: &mut Object, service: &Value, server: &Server) {
        // Compose refuses an undeclared network, unless it is given another file that declares it.
        // `default` needs no declaration, and an empty key comes from an unset variable.
        let has_undeclared_network = network_keys(service).any(|key| {
            !["default", ""].contains(&key) && self.model["networks"].get(key).is_none()
        });
        if has_undeclared_network {
            self.record_ignored_field(object, "networks-undeclared", &Value::Null);
        }

        // In Docker, a server cannot reach a master with which it shares no network.
        let is_cut_off_from_master = server
            .configured_masters()
            .filter_map(|host| self.model["services"].get(host))
            .any(|master| !share_a_network(service, master));
        if is_cut_off_from_master {
            self.record_ignored_field(object, "networks", &service["networks"]);
        }
    }

    /// Records the ignored fields of a service that is not a Redis or Sentinel.
    pub(super) fn record_ignored_in_application(&self, object: &mut Object) {
        let name = service_name(object).to_owned();
        let service = &self.model["services"][&name];
        // The conversion applies `cap_add` only if the service has a `cap_drop` too. It is then
        // enforced, and must not be recorded as ignored.
        let has_capabilities =
            object.at(&format!("{CONTAINER_POINTER}/securityContext/capabilities")).is_some();

        for field in all_application_fields() {
            let is_enforced = field.key == "cap_add" && has_capabilities;
            if field.relevant_value(service).is_some() && !is_enforced {
                let place = self.place(&name, &field_path(field.key), "");
                service_mut(object).ignored_in_application.insert(field.key.to_owned(), place);
            }
        }
    }

    /// Records that the field with this key is ignored, with a digest of `value`.
    pub(super) fn record_ignored_field(&self, object: &mut Object, key: &str, value: &Value) {
        let digest = hex::encode(&Sha256::digest(value.to_string())[..6]);
        annotate(object, &format!("{IGNORED_PREFIX}{key}"), digest);

        let place = self.place(service_name(object), &field_path(key), "");
        service_mut(object).ignored_in_server.insert(key.to_owned(), place);
    }
}

impl ComposeService {
    /// Returns the ignored fields that were recorded for a Redis or Sentinel, with their locations.
    fn recorded_server_fields(&self) -> impl Iterator<Item = (&'static IgnoredField, &Place)> {
        SERVER_FIELDS
            .iter()
            .filter_map(|field| Some((field, self.ignored_in_server.get(field.key)?)))
    }

    /// Returns an assumption for each ignored field of a Compose service that is not a Redis or
    /// Sentinel. Their effects are those on the service itself.
    pub fn ignored_fields_of_application(&self) -> Vec<Assumption> {
        let mut assumptions = Vec::new();
        for field in all_application_fields() {
            if let Some(place) = self.ignored_in_application.get(field.key) {
                let subject = format!("{} of {}", field.display_name(), self.name);
                assumptions.push(field.assumption(subject, self, place));
            }
        }
        assumptions
    }

    /// Returns an assumption for each ignored field of a Redis or Sentinel from a Compose file.
    pub fn ignored_fields(&self) -> Vec<Assumption> {
        self.recorded_server_fields()
            .map(|(field, place)| field.assumption(field.display_name(), self, place))
            .collect()
    }

    /// Returns the ignored fields of a Redis or Sentinel as remarks for its manifest set.
    pub(super) fn remarks_on_ignored_fields(&self) -> Vec<(Place, String)> {
        let mut remarks = Vec::new();
        for (field, place) in self.recorded_server_fields() {
            let message = format!("{} of {} is ignored", field.display_name(), self.name);
            remarks.push((place.clone(), message));
        }
        // Two keys of one field, such as `ulimits` and `ulimits-tight`, give the same remark.
        remarks.dedup();
        remarks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_in_the_schema_of_docker_compose_has_a_class() {
        let fields = redis_conformance_testing::read("fixtures/docker-compose/fields.txt");
        let without_class: Vec<&str> = fields.lines().filter(|field| !is_field(field)).collect();
        assert!(fields.lines().count() > 80 && without_class.is_empty(), "{without_class:?}");
    }
}
