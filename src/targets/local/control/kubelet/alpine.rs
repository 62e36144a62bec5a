//! Gives the stand-in for an Alpine image the shell and tools of BusyBox. Without a BusyBox,
//! imitates how its shell starts a server.

use super::super::{
    super::runtime::{ContainerSpec, Mount},
    json::text,
    store::Store,
};
use crate::{
    base::products,
    manifest::{ImageRef, Index, ManifestSet, Object, Place, Workload},
    targets::image::shell,
};
use serde_json::Value;
use std::{io, path::Path};

pub(super) fn adapt(
    spec: &mut ContainerSpec,
    store: &Store,
    pod: &Value,
    container: &Value,
) -> io::Result<()> {
    let image = ImageRef::parse(text(container, "/image"));
    let runs_on_busybox =
        image.is_alpine() && image.family().is_some() || shell::is_busybox(&image);
    if spec.root.lower.is_some() || !runs_on_busybox {
        return Ok(());
    }
    let Some(installed) = shell::applets().get("sh") else {
        exec_last_command(&mut spec.command);
        return Ok(());
    };
    let replaced = replaced_tools(store, pod, container).unwrap_or_default();
    let busybox = if replaced.is_empty() {
        installed.clone()
    } else {
        // It is removed with the logs.
        shell::busybox_without(installed, &replaced, &spec.log.with_file_name("busybox"))?
    };

    spec.root.programs.retain(|_, program| program != installed);
    if image.base() == "alpine" && replaced.contains(&"grep") {
        spec.root.programs.insert("grep".to_owned(), std::env::current_exe()?);
    }
    for name in shell::applets().keys().filter(|name| !replaced.contains(&name.as_str())) {
        if spec.mounts.iter().all(|mount| mount.target != Path::new("/usr/local/bin").join(name)) {
            spec.root.programs.entry(name.clone()).or_insert_with(|| busybox.clone());
        }
    }
    spec.mounts.push(Mount { source: busybox, target: "/bin/sh".into(), read_only: true });
    Ok(())
}

fn replaced_tools(store: &Store, pod: &Value, container: &Value) -> Option<Vec<&'static str>> {
    let files = ["ConfigMap", "Secret"]
        .map(|kind| store.list(kind, Some(text(pod, "/metadata/namespace"))))
        .concat();
    let objects = files
        .iter()
        .map(|file| &**file)
        .chain([pod])
        .map(|json| Object::made(json.clone(), Place::default()))
        .collect();
    let set = ManifestSet { objects, remarks: Vec::new() };
    let workload = Workload::of(set.objects.last()?)?;
    let container = workload.containers().find(|other| other.json["name"] == container["name"])?;
    Some(shell::replaced_tools(&Index::of(&set), &container))
}

/// BusyBox's shell becomes the last command of `sh -c`, unless a line break follows it or a trap is
/// set. Debian's shell never does.
fn exec_last_command(command: &mut [String]) {
    let is_call = |words: &[String]| {
        words[0].rsplit('/').next() == Some("sh")
            && words[1].starts_with('-')
            && words[1].ends_with('c')
    };
    let Some(shell) = command.windows(3).position(is_call) else { return };
    let script = &mut command[shell + 2];
    let starts = starts_of_commands(script.trim_end_matches([' ', ';']));
    let program = |start: usize| {
        script[start..]
            .split_whitespace()
            .next()
            .and_then(|path| path.rsplit('/').next())
            .unwrap_or_default()
    };
    let last = starts.last().copied().unwrap_or_default();
    let is_server = ["-server", "-sentinel"]
        .iter()
        .any(|suffix| products::is_redis_with(program(last), suffix));
    if (is_server || program(last) == "docker-entrypoint.sh")
        && starts.iter().all(|start| program(*start) != "trap")
    {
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
            (None | Some('"'), '\\') | (None, '>')
                if letter == '\\' || script[at..].starts_with(">&") =>
            {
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
