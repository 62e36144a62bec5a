//! Detects pods that need a user other than root.
//!
//! The local target runs pods in a user namespace. If the machine gives our account no further user
//! ids (`/etc/subuid`), root is the only user in that namespace, and such a pod cannot run as it
//! would in a cluster. The manifests are checked when they are applied, and the logs of the
//! containers later.

use super::{
    LocalTarget,
    json::{list, text},
};
use crate::runtime::facts;
use redis_conformance_base::capability::Capability;
use redis_conformance_manifest::{
    Container, Object, Workload,
    json::{every_text, map},
    pointer,
};
use redis_conformance_shell::{file_name, possible_commands};
use redis_conformance_target::{ContainerRef, Target as _, Unsupported};
use serde_json::Value;

/// Commands whose first operand is a user or a group.
const USER_COMMANDS: [&str; 7] = ["chown", "chgrp", "su", "gosu", "su-exec", "runuser", "setpriv"];
/// The words by which error messages name a change of user or owner, in lower case.
const USER_CHANGE_WORDS: [&str; 11] = [
    "chown",
    "chgrp",
    "owner",
    "groups",
    "setuid",
    "setgid",
    "seteuid",
    "setresuid",
    "setresgid",
    "switching to",
    "set user id",
];

/// Describes the first field or command by which a workload asks for a user or group other than
/// root. The text follows the words "asks for" in a message. `objects` are searched for the
/// ConfigMaps with its scripts. Containers for which `will_run` is false are not checked.
pub(super) fn requested_user(
    object: &Object,
    objects: &[Object],
    will_run: &dyn Fn(&Value) -> bool,
) -> Option<String> {
    let workload = Workload::of(object)?;
    let spec = object.at(&workload.pod_spec())?;

    for container in workload.containers().filter(|container| will_run(container.json)) {
        for field in ["runAsUser", "runAsGroup", "fsGroup"] {
            if sets_non_root_id(spec, field) || sets_non_root_id(container.json, field) {
                return Some(field.to_owned());
            }
        }

        let scripts = container_scripts(&container, spec, objects);
        if let Some(command) = scripts.iter().find_map(|script| find_user_change(script)) {
            return Some(format!(
                "another user by `{command}` in container {} ({})",
                container.name(),
                object.place_of(&container.pointer)
            ));
        }
    }
    None
}

fn sets_non_root_id(pod_or_container: &Value, field: &str) -> bool {
    pod_or_container["securityContext"][field].as_i64().is_some_and(|id| id != 0)
}

/// Returns the scripts that the container may run: the files from its pod's ConfigMaps that its
/// command line names, and then that command line with its hooks. `spec` is the pod spec.
fn container_scripts(container: &Container<'_>, spec: &Value, objects: &[Object]) -> Vec<String> {
    let mut words = Vec::new();
    for field in ["command", "args", "lifecycle"] {
        every_text(&container.json[field], &mut words);
    }
    let command_line = words.join(" ");

    // A ConfigMap counts as mounted if its name occurs anywhere in the pod's volumes.
    let mut volume_strings = Vec::new();
    every_text(&spec["volumes"], &mut volume_strings);
    let config_maps = objects
        .iter()
        .filter(|object| object.kind() == "ConfigMap" && volume_strings.contains(&object.name()));

    let mut scripts = Vec::new();
    for config_map in config_maps {
        for field in ["/data", "/binaryData"] {
            let names = map(&config_map.json, field).keys();
            let scripts_run = names.filter(|name| command_line.contains(name.as_str()));
            scripts.extend(
                scripts_run.filter_map(|name| config_map.text_at(&pointer::join(field, name))),
            );
        }
    }
    scripts.push(command_line);
    scripts
}

/// Returns the first command of a script that names a user other than root, such as `chown` in
/// `chown redis /data`. Checking the log is not enough, because a script may hide the command's
/// failure with `2>/dev/null`.
fn find_user_change(script: &str) -> Option<&'static str> {
    for mut written in possible_commands(script) {
        written.words.retain(|word| !word.starts_with('-'));
        for pair in written.words.windows(2) {
            if let [program, operand] = pair
                && let Some(command) = user_command(program)
                && !is_root(operand)
            {
                return Some(command);
            }
        }
    }
    None
}

/// Returns the entry of [`USER_COMMANDS`] that a program's name or path refers to.
fn user_command(program: &str) -> Option<&'static str> {
    USER_COMMANDS.into_iter().find(|command| *command == file_name(program))
}

/// Whether an operand of the form `user[:group]` names only root.
fn is_root(operand: &str) -> bool {
    operand.split(':').all(|id| ["", "0", "root"].contains(&id))
}

/// Searches the logs of all containers for a change of user or owner that the kernel refused. The
/// manifests do not show what the programs of an image do.
pub(super) async fn refusal_in_logs(target: &LocalTarget) -> Option<Unsupported> {
    // Nothing is refused if this machine can run processes under other users.
    let Err(single_user_reason) = &facts().run_as_user else { return None };

    for pod in target.cluster.store.list("Pod", None) {
        for spec in list(&pod, "/spec/initContainers").iter().chain(list(&pod, "/spec/containers"))
        {
            let container = ContainerRef {
                namespace: text(&pod, "/metadata/namespace").into(),
                pod: text(&pod, "/metadata/name").into(),
                container: text(spec, "/name").into(),
            };
            if let Some(line) = logged_refusal(target, &container).await {
                let reason = format!(
                    "container {} needs another user ({line}); {single_user_reason}",
                    container.container
                );
                return Some(Unsupported { capability: Capability::RunAsUser, reason });
            }
        }
    }
    None
}

/// Returns the first line about a refused change in the container's current or previous log.
async fn logged_refusal(target: &LocalTarget, container: &ContainerRef) -> Option<String> {
    // `previous` selects the log from before the last restart, as in `kubectl logs --previous`.
    for previous in [false, true] {
        // A container that has not started or restarted has no such log.
        let Ok(log) = target.logs(container, previous).await else { continue };
        let log = String::from_utf8_lossy(&log);
        if let Some(line) = log.lines().find(|line| is_refusal(line)) {
            return Some(line.trim().to_owned());
        }
    }
    None
}

/// Whether a log line reports a refused change of user or owner, such as
/// `chown: changing ownership of '/data': Invalid argument`. The kernel answers an id that does not
/// exist in the namespace with `EINVAL`, and `setgroups` with `EPERM`.
fn is_refusal(line: &str) -> bool {
    let line = line.to_lowercase();
    let has_error = line.contains("invalid argument") || line.contains("operation not permitted");
    has_error && USER_CHANGE_WORDS.iter().any(|word| line.contains(word))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("sh -c mkdir /data/a&&/bin/chown -R 999:999 /data 2>/dev/null", Some("chown"))]
    #[case("chown root /a; exec gosu \"$NAME\" redis-server", Some("gosu"))]
    #[case("su - redis -c redis-server", Some("su"))]
    #[case("setpriv --reuid=999 redis-server", Some("setpriv"))]
    #[case("chown -R 0:root /data", None)]
    #[case("# chown redis /data\nredis-server --supervised no", None)]
    fn a_script_names_another_user(#[case] script: &str, #[case] expected: Option<&str>) {
        assert_eq!(find_user_change(script), expected);
    }

    #[rstest]
    #[case("chown: /data: Invalid argument", true)]
    #[case("su: cannot set groups: Operation not permitted", true)]
    #[case("error: failed switching to \"redis\": operation not permitted", true)]
    #[case("install: cannot change ownership of '/data/a': Invalid argument", true)]
    #[case("chown: /dta: No such file or directory", false)]
    #[case("Server can't set maximum open files: Operation not permitted", false)]
    fn a_log_shows_the_refusal(#[case] line: &str, #[case] expected: bool) {
        assert_eq!(is_refusal(line), expected);
    }
}
