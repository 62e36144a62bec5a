//! Finds out whether pods need other users than root, which a machine without a uid range cannot
//! give them.

use super::{
    LocalTarget,
    json::{list, text},
};
use crate::{
    manifest::{Container, Object, Workload, json::every_text},
    targets::{Capability, ContainerRef, Target as _, Unsupported, local::runtime::facts},
};
use serde_json::Value;

/// Commands whose first operand is a user or a group.
const COMMANDS: [&str; 7] = ["chown", "chgrp", "su", "gosu", "su-exec", "runuser", "setpriv"];
/// What error messages call such a change, in lower case.
const CHANGES: [&str; 11] = [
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

/// The field or command by which a workload asks for a user or group. A container that is not
/// started asks for nothing.
pub(super) fn asked_for(
    object: &Object,
    all: &[Object],
    runs: &dyn Fn(&Value) -> bool,
) -> Option<String> {
    let workload = Workload::of(object)?;
    let spec = object.at(&workload.pod_spec())?;
    workload.containers().filter(|container| runs(container.json)).find_map(|container| {
        let is_set = |field: &&str| {
            [spec, container.json]
                .iter()
                .any(|it| it["securityContext"][*field].as_i64().is_some_and(|id| id != 0))
        };
        ["runAsUser", "runAsGroup", "fsGroup"].into_iter().find(is_set).map(str::to_owned).or_else(
            || {
                let command = scripts(&container, spec, all)
                    .iter()
                    .find_map(|script| changes_user(script))?;
                Some(format!(
                    "another user by `{command}` in container {} ({})",
                    container.name(),
                    object.place_of(&container.pointer)
                ))
            },
        )
    })
}

/// The container's command line and hooks, and the files of its pod's ConfigMaps that these name.
fn scripts(container: &Container<'_>, spec: &Value, all: &[Object]) -> Vec<String> {
    let (mut words, mut volumes) = (Vec::new(), Vec::new());
    for field in ["command", "args", "lifecycle"] {
        every_text(&container.json[field], &mut words);
    }
    every_text(&spec["volumes"], &mut volumes);
    let command = words.join(" ");
    let maps = all.iter().filter(|map| map.kind() == "ConfigMap" && volumes.contains(&map.name()));
    let files = maps
        .filter_map(|map| map.json["data"].as_object())
        .flatten()
        .filter(|(name, _)| command.contains(name.as_str()));
    files
        .filter_map(|(_, script)| script.as_str())
        .chain([command.as_str()])
        .map(str::to_owned)
        .collect()
}

/// The first command of a script that names another user than root. A script may hide its failure,
/// so the log is not enough.
fn changes_user(script: &str) -> Option<&'static str> {
    script.lines().find_map(|line| {
        let words = line
            .split(|letter: char| letter.is_whitespace() || ";&|()`'\"".contains(letter))
            .filter(|word| !word.is_empty());
        let words: Vec<&str> = words
            .take_while(|word| !word.starts_with('#'))
            .filter(|word| !word.starts_with('-'))
            .collect();
        let mut pairs = words
            .windows(2)
            .filter(|pair| !pair[1].split(':').all(|id| ["", "0", "root"].contains(&id)));
        pairs.find_map(|pair| {
            COMMANDS.into_iter().find(|command| pair[0].rsplit('/').next() == Some(*command))
        })
    })
}

/// A refused change of user or owner in any container's log. The manifests do not show what the
/// programs of an image do.
pub(super) async fn refused(target: &LocalTarget) -> Option<Unsupported> {
    let reason = facts().run_as_user.as_ref().err()?;
    for pod in target.cluster.store.list("Pod", None) {
        for spec in list(&pod, "/spec/initContainers").iter().chain(list(&pod, "/spec/containers"))
        {
            let (namespace, name) =
                (text(&pod, "/metadata/namespace").into(), text(&pod, "/metadata/name").into());
            let container =
                ContainerRef { namespace, pod: name, container: text(spec, "/name").into() };
            for previous in [false, true] {
                // A container that has not started or restarted has no such log.
                let Ok(log) = target.logs(&container, previous).await else { continue };
                if let Some(line) =
                    String::from_utf8_lossy(&log).lines().find(|line| is_refusal(line))
                {
                    let reason = format!(
                        "container {} needs another user ({}); {reason}",
                        container.container,
                        line.trim()
                    );
                    return Some(Unsupported { capability: Capability::RunAsUser, reason });
                }
            }
        }
    }
    None
}

/// The kernel answers an unmapped id with `EINVAL`, and `setgroups` with `EPERM`.
fn is_refusal(line: &str) -> bool {
    let line = line.to_lowercase();
    ["invalid argument", "operation not permitted"].iter().any(|error| line.contains(error))
        && CHANGES.iter().any(|it| line.contains(it))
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
        assert_eq!(changes_user(script), expected);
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
