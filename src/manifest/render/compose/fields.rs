//! The class of each field of a service: enforced, without effect on a verdict, or ignored with a
//! record.

use super::{
    Project, annotate,
    canonical::scalar,
    command::Command,
    network::network_keys,
    service::{CONTAINER, user_id},
};
use crate::{
    base::{
        assumption::{Assumption, Effect, Kind, Topic},
        products::is_redis_with,
    },
    manifest::{
        Object, Place,
        object::json::{list, map, text},
        redis::roles::{self, Server},
    },
};
use serde_json::Value;
use sha2::{Digest as _, Sha256};
use std::path::Path;

/// Where one of these cannot be enforced, Redis has an obstacle or a record.
const ENFORCED: &str = "build cap_add cap_drop command configs container_name depends_on deploy \
                        entrypoint env_file environment expose extends extra_hosts group_add \
                        healthcheck hostname image links mem_limit network_mode networks ports \
                        read_only restart scale secrets stop_grace_period tmpfs user volumes \
                        volumes_from working_dir";

/// These change nothing of what a Redis keeps or whom it answers.
const WITHOUT_EFFECT: &str = "annotations attach cgroup cpu_count cpu_percent cpu_period \
                              cpu_rt_period cpu_rt_runtime cpu_shares credential_spec develop \
                              device_cgroup_rules gpus init ipc isolation label_file labels \
                              logging mac_address mem_reservation models oom_score_adj platform \
                              profiles pull_policy pull_refresh_after stdin_open tty";

/// The prefix of the annotations of ignored fields. Each has a digest of its value, so that `gate`
/// sees a change.
const IGNORED: &str = "ignored.redis-conformance.io/";
/// The prefix of the locations of such fields in a service that is no Redis or Sentinel.
const IGNORED_IN_APPLICATION: &str = "ignored-in-application/";
/// The key for another service that changes the data or the persistence of Redis at each `up`. A
/// run does not repeat that.
const SETUP: &str = "setup-by-client";
/// Redis has fewer threads and child processes than this.
const ENOUGH_PROCESSES: i64 = 32;
/// With fewer open files Redis may not start.
const ENOUGH_FILES: i64 = 128;

/// A field that the run ignores.
struct Ignored {
    /// Its path with dots. A word after a hyphen tells two rows for one field apart.
    key: &'static str,
    effect: Effect,
    topic: Topic,
    /// Whether this value needs a record.
    matters: fn(&Value) -> bool,
}

impl Ignored {
    /// The value in this service, if it needs a record.
    fn value<'s>(&self, service: &'s Value) -> Option<&'s Value> {
        let value = service.pointer(&format!("/{}", field_of(self.key).replace('.', "/")))?;
        let is_empty =
            value.is_null() || *value == false || value.as_array().is_some_and(Vec::is_empty);
        (!is_empty && (self.matters)(value)).then_some(value)
    }

    fn record(&self, subject: String, service: &Object, place: &Place) -> Assumption {
        let remedy = if matches!(self.effect, Effect::Decides | Effect::Hinders) {
            "; test a copy that does without it"
        } else {
            ""
        };
        let text = format!(
            "{} of {} ({place}) is ignored here{remedy}",
            self.name(),
            service.service_name()
        );
        Assumption::new(Kind::Ignored, self.effect, subject, text).about(self.topic)
    }

    fn name(&self) -> String {
        if self.key == SETUP {
            "another service's setup".to_owned()
        } else {
            format!("`{}`", field_of(self.key))
        }
    }
}

const fn always(key: &'static str, effect: Effect, topic: Topic) -> Ignored {
    Ignored { key, effect, topic, matters: |_| true }
}

/// The rest of the project decides whether it matters.
const fn in_context(key: &'static str, effect: Effect, topic: Topic) -> Ignored {
    Ignored { key, effect, topic, matters: |_| false }
}

const RECORDED: &[Ignored] = &[
    always("blkio_config", Effect::Helps, Topic::Capacity),
    always("cgroup_parent", Effect::Helps, Topic::Capacity),
    always("cpu_quota", Effect::Helps, Topic::Capacity),
    always("cpus", Effect::Helps, Topic::Capacity),
    always("cpuset", Effect::Helps, Topic::Capacity),
    in_context("depends_on-files", Effect::Decides, Topic::Any),
    in_context("depends_on-start", Effect::Hinders, Topic::Start),
    in_context("depends_on-success", Effect::Helps, Topic::Start),
    always("deploy.resources.limits.cpus", Effect::Helps, Topic::Capacity),
    Ignored {
        matters: is_few_processes,
        ..always("deploy.resources.limits.pids", Effect::Decides, Topic::Any)
    },
    always("devices", Effect::Hinders, Topic::Start),
    always("dns", Effect::None, Topic::Any),
    always("dns_opt", Effect::None, Topic::Any),
    always("dns_search", Effect::None, Topic::Any),
    always("domainname", Effect::None, Topic::Any),
    always("external_links", Effect::Hinders, Topic::Start),
    always("mem_swappiness", Effect::Hinders, Topic::Capacity),
    always("memswap_limit", Effect::Hinders, Topic::Capacity),
    in_context("networks", Effect::Decides, Topic::Any),
    in_context("networks-undeclared", Effect::Helps, Topic::Start),
    always("oom_kill_disable", Effect::Decides, Topic::Capacity),
    always("pid", Effect::Decides, Topic::Kernel),
    Ignored { matters: is_few_processes, ..always("pids_limit", Effect::Decides, Topic::Any) },
    always("post_start", Effect::Decides, Topic::Any),
    always("pre_start", Effect::Decides, Topic::Any),
    always("pre_stop", Effect::Decides, Topic::Stop),
    always("privileged", Effect::Decides, Topic::Kernel),
    in_context("privileged-script", Effect::Hinders, Topic::Start),
    always("provider", Effect::Decides, Topic::Any),
    in_context("read_only", Effect::Helps, Topic::Any),
    Ignored { matters: |name| name != "runc", ..always("runtime", Effect::Helps, Topic::Any) },
    Ignored { matters: has_own_profile, ..always("security_opt", Effect::Helps, Topic::Any) },
    in_context(SETUP, Effect::Decides, Topic::Any),
    always("shm_size", Effect::Helps, Topic::Capacity),
    Ignored { matters: is_other_signal, ..always("stop_signal", Effect::Decides, Topic::LastSave) },
    always("storage_opt", Effect::Helps, Topic::Capacity),
    always("sysctls", Effect::Decides, Topic::Kernel),
    always("ulimits", Effect::Decides, Topic::Kernel),
    Ignored { matters: has_tight_limit, ..always("ulimits-tight", Effect::Decides, Topic::Any) },
    always("use_api_socket", Effect::Hinders, Topic::Start),
    Ignored { matters: is_unknown_user, ..always("user", Effect::Decides, Topic::Any) },
    always("userns_mode", Effect::None, Topic::Any),
    always("uts", Effect::None, Topic::Any),
    Ignored {
        matters: |name| name != "local",
        ..always("volume_driver", Effect::Helps, Topic::Any)
    },
];

/// These differ for a service that is no Redis or Sentinel.
const RECORDED_IN_APPLICATION: &[Ignored] = &[
    always("cap_add", Effect::Hinders, Topic::Start),
    Ignored { matters: awaits_completion, ..always("depends_on", Effect::Helps, Topic::Start) },
    Ignored { matters: has_unknown_group, ..always("group_add", Effect::Hinders, Topic::Start) },
    Ignored { matters: is_unknown_user, ..always("user", Effect::Helps, Topic::Any) },
];

fn rows_of_application() -> impl Iterator<Item = &'static Ignored> {
    let common =
        RECORDED.iter().filter(|row| RECORDED_IN_APPLICATION.iter().all(|own| own.key != row.key));
    common.chain(RECORDED_IN_APPLICATION)
}

fn awaits_completion(dependencies: &Value) -> bool {
    map(dependencies, "")
        .values()
        .any(|needs| needs["condition"] == "service_completed_successfully")
}

/// `deploy.replicas` for the key of a row.
fn field_of(key: &str) -> &str {
    key.split('-').next().unwrap_or(key)
}

/// Whether Docker Compose knows a field of this name.
pub(crate) fn is_field(name: &str) -> bool {
    let recorded = RECORDED.iter().map(|row| row.key).filter(|key| !key.contains(['.', '-']));
    name.starts_with("x-")
        || ENFORCED
            .split(' ')
            .chain(WITHOUT_EFFECT.split(' '))
            .chain(recorded)
            .any(|field| field == name)
}

/// Zero and -1 are no limit.
fn is_below(limit: &Value, enough: i64) -> bool {
    scalar(limit.get("soft").unwrap_or(limit))
        .parse::<i64>()
        .is_ok_and(|limit| (1..enough).contains(&limit))
}

fn is_few_processes(limit: &Value) -> bool {
    is_below(limit, ENOUGH_PROCESSES)
}

fn has_tight_limit(limits: &Value) -> bool {
    map(limits, "").iter().any(|(name, limit)| match name.as_str() {
        "core" | "memlock" | "msgqueue" | "nice" | "rtprio" | "sigpending" | "stack" => false,
        "nofile" => is_below(limit, ENOUGH_FILES),
        "nproc" => is_few_processes(limit),
        _ => scalar(limit.get("soft").unwrap_or(limit)) != "-1",
    })
}

fn has_own_profile(options: &Value) -> bool {
    let is_harmless = |option: &str| {
        ["no-new-privileges", "label", "unconfined", "docker-default"]
            .iter()
            .any(|word| option.contains(word))
    };
    !list(options, "").iter().filter_map(Value::as_str).all(is_harmless)
}

/// Redis saves at SIGTERM and SIGINT.
fn is_other_signal(signal: &Value) -> bool {
    !["", "TERM", "INT", "15", "2"]
        .contains(&scalar(signal).to_uppercase().trim_start_matches("SIG"))
}

fn is_unknown_user(user: &Value) -> bool {
    scalar(user).split(':').next().is_some_and(|name| !name.is_empty() && user_id(name).is_none())
}

fn has_unknown_group(groups: &Value) -> bool {
    list(groups, "").iter().any(|group| user_id(&scalar(group)).is_none())
}

/// The words of `entrypoint` and `command`.
fn command_line(service: &Value) -> Vec<String> {
    let fields =
        [&service["entrypoint"], &service["command"]].into_iter().filter(|field| !field.is_null());
    fields.filter_map(Command::of).flat_map(|command| command.words).collect()
}

fn commands(service: &Value) -> Vec<roles::Command> {
    roles::commands_of(&Vec::from_iter(command_line(service).into_iter().map(Value::from)))
}

/// Whether all that a service runs leaves the content of files alone.
fn only_sets_owners(service: &Value) -> bool {
    let all = commands(service);
    !all.is_empty() && all.iter().all(|command| command.is_followed || keeps_content(command))
}

fn keeps_content(command: &roles::Command) -> bool {
    match command.program() {
        _ if command.output.as_ref().is_some_and(|file| !file.starts_with("/dev/")) => false,
        "find" => command.has_argument("chown") || command.has_argument("chmod"),
        program => {
            ["chown", "chmod", "chgrp", "mkdir", "ls", "set", "true", "exit"].contains(&program)
        }
    }
}

/// Whether a service that starts with the project flushes the Redis of this name, or sets its
/// persistence.
fn changes_what_is_kept(service: &Value, redis: &str) -> bool {
    const CHANGES: [&str; 5] = [
        "flushall",
        "flushdb",
        "config set appendonly",
        "config set appendfsync",
        "config set save",
    ];
    let is_change = |command: &roles::Command| {
        command.is_given(redis) && CHANGES.iter().any(|words| command.is_given(words))
    };
    let may_call =
        ["entrypoint", "command"].iter().any(|field| service[*field].to_string().contains("-cli"));
    may_call
        && service["profiles"].is_null()
        && commands(service).iter().any(|command| command.is_redis_cli() && is_change(command))
}

/// The folders of a service to which the other one can write.
fn shared_folders<'s>(service: &'s Value, other: &Value) -> Vec<&'s str> {
    let can_write = |source: &str| {
        list(other, "/volumes")
            .iter()
            .any(|mount| mount["read_only"] != true && mount["source"] == source)
    };
    let mounts = list(service, "/volumes").iter().filter(|mount| can_write(text(mount, "/source")));
    mounts.map(|mount| text(mount, "/target")).collect()
}

/// Whether a folder holds the data or the settings of a server.
fn holds_state(folder: &str, server: &Server) -> bool {
    let config = &server.config;
    let files =
        config.files.iter().chain(config.missing.iter().map(|(file, _)| file)).map(String::as_str);
    let data = config.value("dir").filter(|dir| dir.starts_with('/')).unwrap_or("/data");
    files.chain([data]).any(|path| Path::new(path).starts_with(folder))
}

/// The key of the record for a service that a server depends on.
fn of_dependency(
    service: &Value,
    server: &Server,
    other: &Value,
    needs: &Value,
) -> Option<&'static str> {
    let must_complete = needs["condition"] == "service_completed_successfully";
    let shared = shared_folders(service, other);
    if shared.is_empty() {
        return must_complete.then_some("depends_on-success");
    }
    let is_server = |command: &roles::Command| {
        ["-server", "-sentinel"].iter().any(|end| is_redis_with(command.program(), end))
    };
    let own = commands(other);
    if !must_complete && (own.is_empty() || own.iter().any(is_server)) {
        return None;
    }
    let may_write_state =
        shared.iter().any(|folder| holds_state(folder, server)) && !only_sets_owners(other);
    Some(if may_write_state { "depends_on-files" } else { "depends_on-start" })
}

impl Project {
    /// Records what the run ignores of a Redis or Sentinel.
    pub(super) fn record_ignored(&self, object: &mut Object, name: &str, server: &Server) {
        let services = &self.model["services"];
        let service = &services[name];
        for row in RECORDED {
            if let Some(value) = row.value(service) {
                self.ignore(object, row.key, value);
            }
        }
        for (other, needs) in map(service, "/depends_on") {
            let other = &services[other];
            if let Some(key) = of_dependency(service, server, other, needs) {
                self.ignore(object, key, &command_line(other).into());
            }
        }
        if service["privileged"] == true
            && command_line(service).first().is_some_and(|program| program.ends_with("sh"))
        {
            self.ignore(object, "privileged-script", &Value::Null);
        }
        if let Some((other, setup)) = map(services, "")
            .iter()
            .find(|(other, setup)| *other != name && changes_what_is_kept(setup, name))
        {
            self.ignore(object, SETUP, &command_line(setup).into());
            object.places.insert(format!("{IGNORED}{SETUP}"), self.place(other, "", ""));
        }
        // Compose refuses this, unless it is given another file that declares the network.
        if network_keys(service)
            .any(|key| !["default", ""].contains(&key) && self.model["networks"].get(key).is_none())
        {
            self.ignore(object, "networks-undeclared", &Value::Null);
        }
        let is_apart = |master: &Value| {
            network_keys(master).all(|key| network_keys(service).all(|own| own != key))
        };
        if server.configured_masters().filter_map(|host| services.get(host)).any(is_apart) {
            self.ignore(object, "networks", &service["networks"]);
        }
    }

    /// Records what the run ignores of any other service.
    pub(super) fn record_ignored_in_application(&self, object: &mut Object) {
        let name = object.service_name().to_owned();
        let service = &self.model["services"][&name];
        // A container gets the capabilities of `cap_add` only together with a `cap_drop`.
        let has_capabilities =
            object.at(&format!("{CONTAINER}/securityContext/capabilities")).is_some();
        let is_enforced = |row: &Ignored| row.key == "cap_add" && has_capabilities;
        for row in
            rows_of_application().filter(|row| row.value(service).is_some() && !is_enforced(row))
        {
            let place = self.place(&name, &field_of(row.key).replace('.', "/"), "");
            object.places.insert(format!("{IGNORED_IN_APPLICATION}{}", row.key), place);
        }
    }

    /// Gives a service the record with this key.
    pub(super) fn ignore(&self, object: &mut Object, key: &str, value: &Value) {
        let annotation = format!("{IGNORED}{key}");
        annotate(object, &annotation, format!("{:.12x}", Sha256::digest(value.to_string())));
        let place = self.place(object.service_name(), &field_of(key).replace('.', "/"), "");
        object.places.insert(annotation, place);
    }
}

impl Object {
    fn ignored_rows(&self) -> impl Iterator<Item = (&'static Ignored, &Place)> {
        let rows = if self.is_of_compose() { RECORDED } else { &[] };
        rows.iter()
            .filter_map(|row| Some((row, self.places.get(&format!("{IGNORED}{}", row.key))?)))
    }

    /// The records of a Compose service that is no Redis or Sentinel. Their effects are those on
    /// the service itself.
    pub(crate) fn ignored_fields_of_application(&self) -> Vec<Assumption> {
        let mut records = Vec::new();
        for row in rows_of_application().filter(|_| self.is_of_compose()) {
            if let Some(place) = self.places.get(&format!("{IGNORED_IN_APPLICATION}{}", row.key)) {
                records.push(row.record(
                    format!("{} of {}", row.name(), self.service_name()),
                    self,
                    place,
                ));
            }
        }
        records
    }

    /// The records of a Redis or Sentinel of a Compose file.
    pub(crate) fn ignored_fields(&self) -> Vec<Assumption> {
        self.ignored_rows().map(|(row, place)| row.record(row.name(), self, place)).collect()
    }

    /// The same as remarks of its manifest set.
    pub(super) fn remarks_on_ignored_fields(&self) -> Vec<(Place, String)> {
        let text = |row: &Ignored| format!("{} of {} is ignored", row.name(), self.service_name());
        let mut remarks: Vec<_> =
            self.ignored_rows().map(|(row, place)| (place.clone(), text(row))).collect();
        remarks.dedup();
        remarks
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_field_in_the_schema_of_docker_compose_has_a_class() {
        let fields = std::fs::read_to_string("fixtures/docker-compose/fields.txt")
            .expect("the recorded fields");
        let without_class: Vec<&str> = fields.lines().filter(|field| !is_field(field)).collect();
        assert!(fields.lines().count() > 80 && without_class.is_empty(), "{without_class:?}");
    }
}
