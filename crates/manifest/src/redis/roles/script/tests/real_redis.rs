//! Compares the settings that are read from a start script with those of the Redis that the script
//! really starts.

use crate::{ManifestSet, Roles, roles::Config};
use proptest::prelude::*;
use redis_conformance_testing::shell_scripts;
use std::{
    io::{BufRead as _, BufReader},
    process::{Command, Stdio},
};

/// Redis listens on a socket in the script's folder only.
const START: &str = "exec redis-server f --port 0 --unixsocket socket --save ''";

/// Returns the configuration that is read from a script. Only the cluster knows the variable `U`.
fn read_config(script: &str) -> Config {
    let pod = serde_json::json!({
        "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "p"},
        "spec": {"containers": [{
            "name": "redis", "image": "redis:7", "workingDir": "/work",
            "command": ["sh", "-c", script],
            "env": [
                {"name": "YES", "value": "yes"},
                {"name": "U", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}},
            ],
        }]},
    });
    let set = ManifestSet::parse(&pod.to_string(), "pod.json").expect("a pod");
    Roles::of(&set).redis.remove(0).server.config
}

/// Runs a script, and returns the values of `CONFIG GET` for the settings.
fn real_values(script: &str, unknown: &str, names: &[&str]) -> Vec<String> {
    let folder = tempfile::tempdir().expect("a folder");
    let mut shell = Command::new("sh")
        .args(["-c", script])
        .envs([("YES", "yes"), ("U", unknown)])
        .current_dir(&folder)
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .expect("a shell");
    let mut log =
        BufReader::new(shell.stdout.take().expect("a pipe")).lines().map_while(Result::ok);
    let is_ready = log.any(|line| line.to_lowercase().contains("ready to accept"));

    let value_of = |name: &&str| {
        let arguments = ["-s", "socket", "config", "get", name];
        let reply = Command::new("redis-cli").args(arguments).current_dir(&folder).output();
        let reply = String::from_utf8(reply.expect("redis-cli").stdout).expect("text");
        reply.lines().nth(1).unwrap_or_default().to_owned()
    };
    let values = names.iter().map(value_of).collect();

    shell.kill().expect("Redis ends");
    shell.wait().expect("Redis ends");
    assert!(is_ready, "Redis did not start");
    values
}

proptest! {
    #![proptest_config(redis_conformance_testing::seeded(64))]

    #[test]
    fn each_known_setting_is_that_of_the_running_redis(
        script in shell_scripts::script(),
        unknown in "yes|no",
    ) {
        let script = format!("(\n{script})\n{START}");
        let config = read_config(&script);
        let values = real_values(&script, &unknown, &shell_scripts::SETTINGS);

        for (name, value) in shell_scripts::SETTINGS.into_iter().zip(values) {
            let default = if name == "appendonly" { "no" } else { "yes" };
            if config.unknown(name).is_none() {
                prop_assert_eq!(config.value(name).unwrap_or(default), value, "{}", name);
            }
        }
    }
}

#[test]
fn a_placeholder_that_a_branch_replaces_is_no_password() {
    let script = r#"echo requirepass later > f; if [ "$U" ]; then sed -i "s/later/$U/" f; fi"#;
    let config = read_config(&format!("{script}; exec redis-server f"));
    assert_eq!(config.value("requirepass"), Some("$U"));
}

#[rstest::rstest]
#[case::never(r#"if [ "$YES" = no ]; then echo appendonly yes >> f; fi"#, Some("no"))]
#[case::always("case $YES in yes) echo appendonly yes >> f; esac", Some("yes"))]
#[case::maybe(r#"[ "$U" = p ] && echo appendonly yes >> f"#, None)]
#[case::repeated(r#"[ "$U" = p ] && echo appendonly no >> f"#, Some("no"))]
#[case::overridden(r#"[ "$U" ] && echo appendonly no >> f; echo appendonly yes >> f"#, Some("yes"))]
#[case::each_branch(
    r#"if [ "$U" ]; then echo appendonly yes; else echo appendonly yes; fi > f"#,
    Some("yes")
)]
#[case::an_optional_include(
    r#"echo 'include /d/*' >> f; [ "$U" = p ] && echo appendonly yes > /d/a"#,
    None
)]
#[case::another_start(r#"[ "$U" ] && exec redis-server f --appendonly yes --port 1"#, None)]
#[case::a_start_as_a_replica(r#"[ "$U" ] && exec redis-server f --replicaof a 1"#, Some("no"))]
fn a_setting_is_known_if_all_branches_agree(#[case] script: &str, #[case] expected: Option<&str>) {
    let config = read_config(&format!("echo appendonly no > f; {script}; exec redis-server f"));
    let known = config.value("appendonly").filter(|_| config.unknown("appendonly").is_none());
    assert_eq!(known, expected);
}
