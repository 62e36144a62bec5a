//! Gives a container with an Alpine or BusyBox image the shell and tools of BusyBox.
//!
//! The kubelet of the local target needs this when it has not unpacked the real image, and programs
//! of this machine stand in for it. If this machine has no BusyBox, the command is changed to
//! imitate how BusyBox's shell starts a server.

use super::super::{
    super::runtime::{ContainerSpec, Mount},
    json::text,
    store::ClusterStore,
};
use redis_conformance_base::{image::ImageRef, products};
use redis_conformance_images::{netcat, shell};
use redis_conformance_manifest::{ManifestSet, Object, ObjectIndex, Place, Workload};
use redis_conformance_shell::written_commands;
use serde_json::Value;
use std::{io, path::Path};

/// Changes the container's spec to use BusyBox, if the real image would use it.
pub(super) fn adapt_to_busybox(
    spec: &mut ContainerSpec,
    store: &ClusterStore,
    pod: &Value,
    container: &Value,
) -> io::Result<()> {
    let image = ImageRef::parse(text(container, "/image"));
    let has_known_vendor = image.family().is_some();
    let is_known_alpine = image.is_alpine() && has_known_vendor;
    let runs_on_busybox = is_known_alpine || shell::is_busybox(&image);
    let has_unpacked_image = spec.root.lower.is_some();
    if has_unpacked_image || !runs_on_busybox {
        return Ok(());
    }

    let tools_of_machine = replaced_tools(store, pod, container).unwrap_or_default();
    if tools_of_machine.contains(&netcat::NAME) {
        // Under the name `nc`, this program tests a port, which needs no `nc` on this machine.
        spec.root.programs.insert(netcat::NAME.to_owned(), std::env::current_exe()?);
    }

    // `applets` maps each tool of this machine's BusyBox to the path of that BusyBox.
    let Some(installed_busybox) = shell::applets().get("sh") else {
        exec_last_command(&mut spec.command);
        return Ok(());
    };
    let busybox = if tools_of_machine.is_empty() {
        installed_busybox.clone()
    } else {
        // The copy is kept beside the logs, and is removed with them.
        shell::busybox_without(
            installed_busybox,
            &tools_of_machine,
            &spec.log.with_file_name("busybox"),
        )?
    };

    spec.root.programs.retain(|_, program| program != installed_busybox);
    if image.base() == "alpine" && tools_of_machine.contains(&"grep") {
        // Under the name `grep`, this program imitates the `grep` of Alpine.
        spec.root.programs.insert("grep".to_owned(), std::env::current_exe()?);
    }

    // BusyBox provides every other tool, and the shell.
    for name in shell::applets().keys() {
        let path = Path::new("/usr/local/bin").join(name);
        let is_mounted_over = spec.mounts.iter().any(|mount| mount.target == path);
        if !tools_of_machine.contains(&name.as_str()) && !is_mounted_over {
            spec.root.programs.entry(name.clone()).or_insert_with(|| busybox.clone());
        }
    }
    spec.mounts.push(Mount { source: busybox, target: "/bin/sh".into(), read_only: true });
    Ok(())
}

/// Returns the BusyBox tools that would not work for the container's commands. This machine's
/// versions of these tools run instead. Returns `None` if the pod has no such container.
fn replaced_tools(
    store: &ClusterStore,
    pod: &Value,
    container: &Value,
) -> Option<Vec<&'static str>> {
    // The container may run scripts from ConfigMaps and Secrets.
    let mut objects = Vec::new();
    for kind in ["ConfigMap", "Secret"] {
        for stored in store.list(kind, Some(text(pod, "/metadata/namespace"))) {
            objects.push(Object::made(Value::clone(&stored), Place::default()));
        }
    }
    objects.push(Object::made(pod.clone(), Place::default()));
    let set = ManifestSet::of(objects);

    let workload = Workload::of(set.objects.last()?)?;
    let container = workload.containers().find(|other| other.json["name"] == container["name"])?;
    Some(shell::replaced_tools(&ObjectIndex::new(&set), &container))
}

/// Puts `exec` before the last command of a `sh -c` script, if that command starts a server.
///
/// BusyBox's shell replaces itself with the last command, unless a line break follows it or a trap
/// is set. Debian's shell never does.
fn exec_last_command(command: &mut [String]) {
    let shell_call = command.windows(3).position(|words| is_shell_call(&words[0], &words[1]));
    let Some(shell_index) = shell_call else { return };
    // The script follows `sh` and `-c`.
    let script = &mut command[shell_index + 2];

    let commands = written_commands(script);
    let Some(last) = commands.last().filter(|last| last.call() == last.words) else { return };
    let ends_script = script.trim_end_matches([' ', ';']).len() <= last.span.end;
    let sets_trap = commands.iter().any(|command| command.program() == "trap");
    if starts_server(last.program()) && ends_script && !sets_trap {
        script.insert_str(last.span.start, "exec ");
    }
}

/// Whether two words are `sh -c`, or a variant such as `/bin/sh -ec`.
fn is_shell_call(program: &str, options: &str) -> bool {
    program.rsplit('/').next() == Some("sh") && options.starts_with('-') && options.ends_with('c')
}

fn starts_server(program: &str) -> bool {
    products::is_redis_with_suffix(program, "-server")
        || products::is_redis_with_suffix(program, "-sentinel")
        || program == "docker-entrypoint.sh"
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
        #![proptest_config(redis_conformance_testing::seeded(200))]

        #[test]
        fn nothing_but_exec_is_added(script in "(redis-server|[ ;&|\n'\"\\\\()>ä]){0,12}") {
            assert_eq!(changed(&script).replacen("exec ", "", 1), script);
        }
    }
}
