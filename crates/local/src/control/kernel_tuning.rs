//! Finds the privileged init containers that only set kernel parameters, for example with
//! `sysctl -w vm.overcommit_memory=1`. The cluster that this tool imitates on this machine does not
//! run them, and Redis starts without them.
//!
//! They stay in their pod, so that Pod Security admission still checks them.

use super::json::{list, strings, text};
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic};
use redis_conformance_manifest::Object;
use redis_conformance_shell::{Operator, written_commands};
use serde_json::Value;
use std::path::{Component, Path};

/// The longest `sleep` that may be skipped. A longer one would show in the pod's recovery time.
const MAX_SLEEP_SECONDS: f64 = 2.0;

/// Whether the container is skipped, because it is an init container that only tunes the kernel.
pub(super) fn is_skipped(pod_spec: &Value, container: &Value) -> bool {
    if !is_privileged_init_container(pod_spec, container) || !may_be_root(pod_spec, container) {
        return false;
    }
    if !list(container, "/volumeDevices").is_empty() {
        return false;
    }
    kernel_folders(pod_spec, container)
        .is_some_and(|folders| only_tunes_kernel(container, &folders))
}

/// Returns the assumptions for the skipped containers of the pod spec at `spec_pointer`. An
/// assumption tells the report how this run differs from a real cluster.
pub(super) fn assumptions_for_skipped(object: &Object, spec_pointer: &str) -> Vec<Assumption> {
    let Some(pod_spec) = object.at(spec_pointer) else { return Vec::new() };

    let mut assumptions = Vec::new();
    for (pointer, container) in object.items_at(&format!("{spec_pointer}/initContainers")) {
        if !is_skipped(pod_spec, container) {
            continue;
        }

        let subject = format!("the init container {}", text(container, "/name"));
        let place = object.place_of(&pointer);
        let message = format!(
            "{subject} ({place}) did not run: it is privileged and only sets kernel parameters; \
             test those on a cluster"
        );
        // Any pass may depend on the success of the container, which is only assumed.
        let success = format!("that {subject} succeeds");
        assumptions.push(Assumption::new(
            AssumptionKind::Interpreted,
            VerdictEffect::Helps,
            success,
            &message,
        ));
        // For a check of the kernel's settings, neither a pass nor a failure counts.
        assumptions.push(
            Assumption::new(AssumptionKind::Ignored, VerdictEffect::Decides, subject, message)
                .about(VerdictTopic::Kernel),
        );
    }
    assumptions
}

/// Whether the container is a privileged init container. A sidecar, which is an init container with
/// a `restartPolicy`, does not count.
fn is_privileged_init_container(pod_spec: &Value, container: &Value) -> bool {
    container["securityContext"]["privileged"] == true
        && container["restartPolicy"].is_null()
        && list(pod_spec, "/initContainers").contains(container)
}

/// Whether the container may run as root. Only root can set kernel parameters, even in a privileged
/// container.
fn may_be_root(pod_spec: &Value, container: &Value) -> bool {
    let forbids_root =
        security_setting(pod_spec, container, "runAsNonRoot").as_bool() == Some(true);
    let user = security_setting(pod_spec, container, "runAsUser").as_i64().unwrap_or(0);
    !forbids_root && user == 0
}

/// Returns a field of the container's `securityContext`, or else that of the pod's.
fn security_setting<'a>(pod_spec: &'a Value, container: &'a Value, field: &str) -> &'a Value {
    match &container["securityContext"][field] {
        Value::Null => &pod_spec["securityContext"][field],
        own_setting => own_setting,
    }
}

/// Returns the folders in which the container can write kernel parameters. `None` if it mounts
/// anything else.
fn kernel_folders<'c>(pod_spec: &Value, container: &'c Value) -> Option<Vec<&'c str>> {
    let mut folders = vec!["/sys", "/proc/sys"];
    for mount in list(container, "/volumeMounts") {
        let volume =
            list(pod_spec, "/volumes").iter().find(|volume| volume["name"] == mount["name"])?;

        // A node of the imitated cluster has only folders. If we skipped a container that mounts a
        // file, such as a hostPath of type `File`, its pod would wait for that file forever.
        let is_folder =
            matches!(text(volume, "/hostPath/type"), "" | "Directory" | "DirectoryOrCreate");
        let is_kernel_folder =
            is_folder && is_within(text(volume, "/hostPath/path"), &["/sys", "/proc"]);
        if !is_kernel_folder || mount["readOnly"] == true {
            return None;
        }
        folders.push(text(mount, "/mountPath"));
    }
    Some(folders)
}

/// Whether the path is sure to stay inside one of the folders.
fn is_within(path: &str, folders: &[&str]) -> bool {
    let path = Path::new(path);
    // Links such as `/proc/1/root` and `/proc/1/cwd` lead out of /proc, and so may `..`.
    let may_escape = path.components().any(|part| {
        part == Component::ParentDir || part.as_os_str() == "root" || part.as_os_str() == "cwd"
    });
    !may_escape && folders.iter().any(|folder| path.starts_with(folder))
}

/// Whether the container's command sets kernel parameters and has no other lasting effect.
/// `folders` are those that hold kernel parameters in this container, such as `/sys`.
fn only_tunes_kernel(container: &Value, folders: &[&str]) -> bool {
    // Without a command, the image decides what runs.
    if list(container, "/command").is_empty() {
        return false;
    }

    let command_line = [strings(container, "/command"), strings(container, "/args")].concat();
    let words: Vec<&str> = command_line.iter().map(String::as_str).collect();
    match words.as_slice() {
        [shell, "-c" | "-ec" | "-ce" | "-xc" | "-exc", script] if is_shell(shell) => {
            script_only_tunes_kernel(script, folders)
        }
        // Without a shell, only `sysctl` can set a parameter: `echo 1 > FILE` would just print.
        [program, ..] if basename(program) == "sysctl" => sets_parameter(&words, folders),
        _ => false,
    }
}

fn script_only_tunes_kernel(script: &str, folders: &[&str]) -> bool {
    // With variables, subshells or input, we cannot tell what the script does.
    let mut code = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    if code.any(|line| line.contains(['$', '`', '<', '('])) {
        return false;
    }

    let mut sets_any_parameter = false;
    let mut words: Vec<&str> = Vec::new();
    for command in &written_commands(script) {
        words.extend(command.words.iter().map(String::as_str));
        words.extend(command.output_file.iter().flat_map(|path| [">", path]));
        match command.followed_by {
            Operator::Background => return false,
            Operator::Pipe => {
                words.push("|");
                continue;
            }
            Operator::End | Operator::And | Operator::Or => {}
        }

        let words = std::mem::take(&mut words);
        if sets_parameter(&words, folders) {
            sets_any_parameter = true;
        } else if !is_harmless_command(&words, folders) {
            return false;
        }
    }
    sets_any_parameter
}

/// Whether the command sets a kernel parameter, with `sysctl` or by writing into one of `folders`.
fn sets_parameter(words: &[&str], folders: &[&str]) -> bool {
    let is_option = |word: &&str| matches!(*word, "-w" | "-e" | "-q");
    let is_setting = |word: &&str| word.contains('=') && !word.starts_with('-');
    match words {
        ["echo", _, ">", path] | ["echo", "-n", _, ">", path] | ["echo", _, "|", "tee", path] => {
            is_within(path, folders)
        }
        [program, arguments @ ..] if basename(program) == "sysctl" => {
            arguments.iter().any(is_setting)
                && arguments.iter().all(|word| is_option(word) || is_setting(word))
        }
        _ => false,
    }
}

/// Whether the command is one that tuning scripts commonly have beside their settings, and whose
/// effect ends with the container.
fn is_harmless_command(words: &[&str], folders: &[&str]) -> bool {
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

fn is_shell(program: &str) -> bool {
    matches!(basename(program), "sh" | "ash" | "bash")
}

fn basename(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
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
        assert_eq!(is_skipped(&spec, &spec["initContainers"][0]), expected);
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
        assert_eq!(is_skipped(&spec, &spec["initContainers"][0]), expected);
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
        assert_eq!(is_skipped(&spec, &spec["initContainers"][0]), expected);
    }

    #[test]
    fn a_main_container_is_never_left_out() {
        let container = spec("sysctl -w a=1")["initContainers"][0].take();
        let spec = json!({ "containers": [container], "volumes": spec("")["volumes"] });
        assert!(!is_skipped(&spec, &spec["containers"][0]));
    }
}
