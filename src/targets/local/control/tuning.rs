//! Finds the privileged init containers that only set kernel parameters. They never run, and Redis
//! starts without them.
//!
//! They stay in their pod, so that Pod Security still judges them.

use super::json::{list, strings, text};
use crate::{
    base::assumption::{Assumption, Effect, Kind, Topic},
    manifest::Object,
};
use serde_json::Value;
use std::path::{Component, Path};

/// A longer pause would show in the recovery time of the pod.
const MAX_SLEEP_SECONDS: f64 = 2.0;

/// Whether this container of a pod's spec is one of them.
pub(super) fn is_left_out(spec: &Value, container: &Value) -> bool {
    container["securityContext"]["privileged"] == true
        && container["restartPolicy"].is_null()
        && list(spec, "/initContainers").contains(container)
        && list(container, "/volumeDevices").is_empty()
        && may_be_root(spec, container)
        && kernel_folders(spec, container).is_some_and(|folders| only_tunes(container, &folders))
}

/// Only root can set kernel parameters, also in a privileged container.
fn may_be_root(spec: &Value, container: &Value) -> bool {
    let in_force = |field: &str| match &container["securityContext"][field] {
        Value::Null => spec["securityContext"][field].clone(),
        own => own.clone(),
    };
    in_force("runAsNonRoot") != true && in_force("runAsUser").as_i64().unwrap_or(0) == 0
}

/// A record for each of them in the spec at this pointer.
pub(super) fn records(object: &Object, pointer: &str) -> Vec<Assumption> {
    let Some(spec) = object.at(pointer) else { return Vec::new() };
    let mut records = Vec::new();
    for (at, container) in object
        .items_at(&format!("{pointer}/initContainers"))
        .filter(|(_, container)| is_left_out(spec, container))
    {
        let subject = format!("the init container {}", text(container, "/name"));
        let place = object.place_of(&at);
        let text = format!(
            "{subject} ({place}) did not run: it is privileged and only sets kernel parameters; \
             test those on a cluster"
        );
        records.push(Assumption::new(
            Kind::Interpreted,
            Effect::Helps,
            format!("that {subject} succeeds"),
            &text,
        ));
        records.push(
            Assumption::new(Kind::Ignored, Effect::Decides, subject, text).about(Topic::Kernel),
        );
    }
    records
}

/// The folders in which the container can write to the kernel. `None` if it mounts anything else.
fn kernel_folders<'c>(spec: &Value, container: &'c Value) -> Option<Vec<&'c str>> {
    let mut folders = vec!["/sys", "/proc/sys"];
    for mount in list(container, "/volumeMounts") {
        let volume =
            list(spec, "/volumes").iter().find(|volume| volume["name"] == mount["name"])?;
        // A node here has only folders, so the pod would wait for a file for ever.
        let is_folder =
            matches!(text(volume, "/hostPath/type"), "" | "Directory" | "DirectoryOrCreate");
        let is_of_kernel =
            is_folder && is_within(text(volume, "/hostPath/path"), &["/sys", "/proc"]);
        if !is_of_kernel || mount["readOnly"] == true {
            return None;
        }
        folders.push(text(mount, "/mountPath"));
    }
    Some(folders)
}

/// The link `root` of a process leads out of /proc.
fn is_within(path: &str, folders: &[&str]) -> bool {
    let path = Path::new(path);
    let leaves = path.components().any(|part| {
        part == Component::ParentDir || part.as_os_str() == "root" || part.as_os_str() == "cwd"
    });
    !leaves && folders.iter().any(|folder| path.starts_with(folder))
}

fn only_tunes(container: &Value, folders: &[&str]) -> bool {
    let words = [strings(container, "/command"), strings(container, "/args")].concat();
    let words: Vec<&str> = words.iter().map(String::as_str).collect();
    let script = match words.as_slice() {
        // The image decides what runs.
        _ if list(container, "/command").is_empty() => return false,
        [shell, "-c" | "-ec" | "-ce" | "-xc" | "-exc", script]
            if matches!(program(shell), "sh" | "ash" | "bash") =>
        {
            (*script).to_owned()
        }
        // Without a shell, `>` and `&&` are plain arguments.
        [first, ..] if program(first) == "sysctl" => return sets_parameter(&words, folders),
        _ => return false,
    };
    let lines: Vec<&str> =
        script.lines().filter(|line| !line.trim_start().starts_with('#')).collect();
    let script = lines
        .join("\n")
        .replace("\\\n", " ")
        .replace("&&", ";")
        .replace("||", ";")
        .replace('>', " > ")
        .replace('|', " | ");
    if script.contains(['$', '`', '&', '<', '(', '\\']) {
        return false;
    }
    let mut tunes = false;
    for command in script.split([';', '\n']) {
        let words: Vec<&str> =
            command.split_whitespace().map(|word| word.trim_matches(['"', '\''])).collect();
        if sets_parameter(&words, folders) {
            tunes = true;
        } else if !only_prepares(&words, folders) {
            return false;
        }
    }
    tunes
}

fn program(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

fn sets_parameter(words: &[&str], folders: &[&str]) -> bool {
    let is_option = |word: &&str| matches!(*word, "-w" | "-e" | "-q");
    let is_setting = |word: &&str| word.contains('=') && !word.starts_with('-');
    match words {
        ["echo", _, ">", path] | ["echo", "-n", _, ">", path] | ["echo", _, "|", "tee", path] => {
            is_within(path, folders)
        }
        [first, rest @ ..] if program(first) == "sysctl" => {
            rest.iter().any(is_setting)
                && rest.iter().all(|word| is_option(word) || is_setting(word))
        }
        _ => false,
    }
}

/// Commands that such scripts have beside their settings, and whose effect ends with the container.
fn only_prepares(words: &[&str], folders: &[&str]) -> bool {
    match words {
        []
        | ["true"]
        | ["set", _]
        | ["install_packages", "procps"]
        | ["install_packages", "systemd", "procps"] => true,
        ["sleep", seconds] => {
            seconds.parse::<f64>().is_ok_and(|seconds| seconds <= MAX_SLEEP_SECONDS)
        }
        ["mount", "-o", "remount,rw", path] | ["cat", path] => is_within(path, folders),
        ["echo", message @ ..] => !message.iter().any(|word| matches!(*word, ">" | "|")),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    fn spec(script: &str) -> Value {
        json!({
            "initContainers": [{
                "name": "tune", "command": ["/bin/sh", "-c", script], "securityContext": { "privileged": true },
                "volumeMounts": [{ "name": "sys", "mountPath": "/host-sys" }]
            }],
            "volumes": [{ "name": "sys", "hostPath": { "path": "/sys" } }, { "name": "data", "emptyDir": {} }]
        })
    }

    #[rstest]
    #[case(
        "echo never > /sys/kernel/mm/transparent_hugepage/enabled && sysctl -w \
         net.core.somaxconn=65535 && sleep 1",
        true
    )]
    #[case(
        "# a; b\ninstall_packages procps\nsysctl -w vm.overcommit_memory=1 || true\necho \
         'never'>/host-sys/kernel/mm/a\n",
        true
    )]
    #[case("echo 1 | tee /proc/sys/vm/overcommit_memory", true)]
    #[case("sleep 1", false)]
    #[case("sysctl -w a=1; sleep infinity", false)]
    #[case("sysctl -w a=1; sleep 3600", false)]
    #[case("sysctl -p", false)]
    #[case("sysctl -w a=1; iptables -F", false)]
    #[case("sysctl -w a=1 | sh", false)]
    #[case("sysctl -w a=$(reboot)", false)]
    #[case("sysctl -w a=1; echo b > /proc/sysrq-trigger", false)]
    #[case("echo 1 > /sys/../data/a", false)]
    fn a_script_may_only_set_parameters(#[case] script: &str, #[case] expected: bool) {
        let spec = spec(script);
        assert_eq!(is_left_out(&spec, &spec["initContainers"][0]), expected);
    }

    #[rstest]
    #[case("command", json!(["sysctl", "-w", "a=1"]), true)]
    #[case("command", json!([]), false)]
    #[case("command", json!(["sysctl -w a=1"]), false)]
    #[case("command", json!(["sysctl", "-w", "a=1", "&&", "sysctl", "-w", "b=1"]), false)]
    #[case("volumeMounts", json!([{ "name": "sys", "mountPath": "/sys", "readOnly": true }]), false)]
    #[case("restartPolicy", json!("Always"), false)]
    #[case("securityContext", json!({}), false)]
    #[case("volumeMounts", json!([{ "name": "data", "mountPath": "/data" }]), false)]
    #[case("volumeMounts", json!([{ "name": "claim", "mountPath": "/sys" }]), false)]
    fn the_container_may_hand_nothing_to_redis(
        #[case] field: &str,
        #[case] value: Value,
        #[case] expected: bool,
    ) {
        let mut spec = spec("sysctl -w a=1");
        spec["initContainers"][0][field] = value;
        assert_eq!(is_left_out(&spec, &spec["initContainers"][0]), expected);
    }

    #[rstest]
    #[case(json!({ "runAsUser": 999 }), json!({ "privileged": true }), false)]
    #[case(json!({ "runAsUser": 999 }), json!({ "privileged": true, "runAsUser": 0 }), true)]
    #[case(json!({}), json!({ "privileged": true, "runAsUser": 999 }), false)]
    #[case(json!({ "runAsNonRoot": true }), json!({ "privileged": true, "runAsUser": 0 }), false)]
    #[case(json!({ "runAsNonRoot": true }), json!({ "privileged": true, "runAsNonRoot": false }), true)]
    fn only_root_can_set_parameters(
        #[case] of_pod: Value,
        #[case] own: Value,
        #[case] expected: bool,
    ) {
        let mut spec = spec("sysctl -w a=1");
        spec["securityContext"] = of_pod;
        spec["initContainers"][0]["securityContext"] = own;
        assert_eq!(is_left_out(&spec, &spec["initContainers"][0]), expected);
    }

    #[test]
    fn a_main_container_is_never_left_out() {
        let container = spec("sysctl -w a=1")["initContainers"][0].take();
        let spec = json!({ "containers": [container], "volumes": spec("")["volumes"] });
        assert!(!is_left_out(&spec, &spec["containers"][0]));
    }
}
