//! Gives the stand-in for an Alpine image the shell and tools of BusyBox. Without a BusyBox, imitates how its shell starts a server.

use super::super::{
    super::runtime::{ContainerSpec, Mount},
    json::text,
    store::Store,
};
use crate::{
    base::products,
    manifest::{Index, ManifestSet, Object, Place, Workload},
    targets::image::shell,
};
use serde_json::Value;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

pub(super) fn adapt(spec: &mut ContainerSpec, store: &Store, pod: &Value, container: &Value) {
    let applets = applets_of(store, pod, container).unwrap_or_else(shell::applets);
    let Some(busybox) = applets.get("sh") else {
        spec.root.programs.retain(|name, program| shell::applets().get(name) != Some(&*program) || shell::fills_a_gap(name));
        return exec_last_command(&mut spec.command);
    };
    for (name, program) in applets {
        if spec.mounts.iter().all(|mount| mount.target != Path::new("/usr/local/bin").join(name)) {
            spec.root.programs.entry(name.clone()).or_insert_with(|| program.clone());
        }
    }
    spec.mounts.push(Mount { source: busybox.clone(), target: "/bin/sh".into(), read_only: true });
}

fn applets_of(store: &Store, pod: &Value, container: &Value) -> Option<&'static BTreeMap<String, PathBuf>> {
    let files = ["ConfigMap", "Secret"].map(|kind| store.list(kind, Some(text(pod, "/metadata/namespace")))).concat();
    let objects = files.iter().map(|file| &**file).chain([pod]).map(|json| Object::made(json.clone(), Place::default())).collect();
    let set = ManifestSet { objects, remarks: Vec::new() };
    let workload = Workload::of(set.objects.last()?)?;
    let container = workload.containers().find(|other| other.json["name"] == container["name"])?;
    Some(shell::applets_for(&Index::of(&set), &container))
}

/// BusyBox's shell becomes the last command of `sh -c`, unless a line break follows it or a trap is set. Debian's shell never does.
fn exec_last_command(command: &mut [String]) {
    let is_call = |words: &[String]| words[0].rsplit('/').next() == Some("sh") && words[1].starts_with('-') && words[1].ends_with('c');
    let Some(shell) = command.windows(3).position(is_call) else { return };
    let script = &mut command[shell + 2];
    let starts = starts_of_commands(script.trim_end_matches([' ', ';']));
    let program = |start: usize| script[start..].split_whitespace().next().and_then(|path| path.rsplit('/').next()).unwrap_or_default();
    let last = starts.last().copied().unwrap_or_default();
    let is_server = ["-server", "-sentinel"].iter().any(|suffix| products::is_redis_with(program(last), suffix));
    if (is_server || program(last) == "docker-entrypoint.sh") && starts.iter().all(|start| program(*start) != "trap") {
        script.insert_str(last, "exec ");
    }
}

/// The offset after each separator outside quotes and parentheses.
fn starts_of_commands(script: &str) -> Vec<usize> {
    let mut starts = vec![0];
    let mut quote = None;
    let mut depth = 0_usize;
    let mut letters = script.char_indices();
    while let Some((at, letter)) = letters.next() {
        match (quote, letter) {
            (None | Some('"'), '\\') | (None, '>') if letter == '\\' || script[at..].starts_with(">&") => {
                letters.next();
            }
            (Some(open), _) if open == letter => quote = None,
            (None, '\'' | '"' | '`') => quote = Some(letter),
            (None, '(') => depth += 1,
            (None, ')') => depth = depth.saturating_sub(1),
            (None, ';' | '&' | '|' | '\n') if depth == 0 => starts.push(at + 1),
            _ => {}
        }
    }
    starts
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changed(script: &str) -> String {
        let mut command = ["sh", "-c", script].map(str::to_owned);
        exec_last_command(&mut command);
        command[2].clone()
    }

    #[rstest::rstest]
    #[case("redis-server --save 1 1", true)]
    #[case("umask 027 && redis-server 2>&1", true)]
    #[case("echo bootstrap\nredis-server --requirepass 'a;b' \\\n --port $(a | b)", true)]
    #[case("redis-server\n", false)]
    #[case("redis-server | cat", false)]
    #[case("trap a TERM; redis-server", false)]
    fn the_shell_becomes_a_server_at_the_very_end(#[case] script: &str, #[case] expected: bool) {
        assert_eq!(changed(script) != script, expected);
    }

    proptest::proptest! {
        #![proptest_config(crate::seeded(200))]

        #[test]
        fn nothing_but_exec_is_added(script in "(redis-server|[ ;&|\n'\"\\\\()>ä]){0,12}") {
            assert_eq!(changed(&script).replacen("exec ", "", 1), script);
        }
    }
}
