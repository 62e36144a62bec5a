//! Finds the files that a server may read from an outside volume: one whose content does not come
//! from the manifests, such as a hostPath, an existing `PersistentVolume`, or a folder that Compose
//! binds from outside the project.
//!
//! In a test run such a volume is empty, so the server may be configured differently from
//! production. The report lists each such difference as an assumption.

use super::{Config, Redis, Roles, Script, ScriptCommand, Server, Unknown, Volume, data, mounted};
use crate::{Container, ObjectIndex, Workload, json};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect},
    products,
};
use redis_conformance_shell::{normalize_path, without_marks};
use serde_json::Value;
use std::path::Path;

/// Programs that create no file, unless their output is redirected.
const PROGRAMS_THAT_CREATE_NO_FILE: &[&str] = &[
    "[", "[[", "cat", "cd", "chgrp", "chmod", "chown", "echo", "exit", "export", "ls", "mkdir",
    "set", "sleep", "sysctl", "test",
];

/// Paths of a node or a container that decide no setting of Redis.
const SYSTEM_PATHS: &[&str] = &[
    "/sys",
    "/proc",
    "/dev",
    "/etc/localtime",
    "/etc/timezone",
    "/usr/share/zoneinfo",
    "/var/log",
];

impl Roles {
    /// Returns an assumption for each outside volume that the server or an init container of its
    /// pod mounts. Such a volume may hold settings in any form.
    pub fn assumed_empty_volumes(
        &self,
        index: &ObjectIndex<'_>,
        server: &Server,
    ) -> Vec<Assumption> {
        let object =
            index.get(&server.id.workload).filter(|object| !object.platform().mounts_host_files);
        let Some(workload) = object.and_then(Workload::of) else { return Vec::new() };
        let containers = workload
            .containers()
            .filter(|container| container.init || container.name() == server.id.name);

        let mut assumptions = Vec::new();
        for container in containers {
            for (_, mount) in container.items("volumeMounts") {
                let path = mount_path(mount);
                let Some(volume) = container.outside_volume(index, &path) else { continue };
                // Volumes for data, logs and system files are not expected to hold settings.
                if self.holds_data(&workload, mount) || is_log_or_system(index, &container, &path) {
                    continue;
                }

                let subject =
                    format!("that the volume {} starts empty", json::text(mount, "/name"));
                let text = format!(
                    "the volume {volume} of {} started empty, because its content is not in the \
                     manifests; if it holds settings, supply by --with FILE a copy that gets them \
                     from a ConfigMap",
                    server.id.workload
                );
                // `Invented` means that the run supplies something that no file holds, here the
                // empty volume. `Helps` means that a pass may depend on that.
                assumptions.push(Assumption::new(
                    AssumptionKind::Invented,
                    VerdictEffect::Helps,
                    subject,
                    text,
                ));
            }
        }
        assumptions
    }

    /// Whether the mount, which may belong to any container of the pod, shows the data directory of
    /// a Redis of that pod.
    fn holds_data(&self, workload: &Workload<'_>, mount: &Value) -> bool {
        self.redis
            .iter()
            .filter(|redis| redis.server.id.workload == workload.object.key())
            .any(|redis| shows_data_directory(workload, mount, redis))
    }
}

fn shows_data_directory(workload: &Workload<'_>, mount: &Value, redis: &Redis) -> bool {
    let container = workload.containers().find(|other| other.name() == redis.server.id.name);
    let Some(container) = container else { return false };
    let Some((volume_name, _, path_in_volume)) = mounted::volume_of(&container, &redis.data.dir)
    else {
        return false;
    };

    volume_name == json::text(mount, "/name")
        && Path::new(&path_in_volume).starts_with(json::text(mount, "/subPath"))
}

fn mount_path(mount: &Value) -> String {
    normalize_path(json::text(mount, "/mountPath"))
}

/// Whether the mount at this path is a log folder, or a system path in the container or on the
/// node. Such a mount decides no setting.
fn is_log_or_system(index: &ObjectIndex<'_>, container: &Container<'_>, path: &str) -> bool {
    if path.split('/').any(is_log_folder) || is_system_path(path) {
        return true;
    }

    let volume = data::find_storage(index, container, path.to_owned()).volume;
    matches!(volume, Volume::HostPath { path: node_path } if is_system_path(&node_path))
}

/// Whether the last word of a folder's name is `log` or `logs`.
fn is_log_folder(name: &str) -> bool {
    matches!(name.rsplit(['-', '_']).next(), Some("log" | "logs"))
}

fn is_system_path(path: &str) -> bool {
    SYSTEM_PATHS.iter().any(|system_path| Path::new(path).starts_with(system_path))
}

impl Container<'_> {
    /// Explains why a run cannot have this file, and what the user can do. `None` unless the file
    /// is on an outside volume.
    pub fn outside_file(&self, index: &ObjectIndex<'_>, path: &str) -> Option<String> {
        let object = self.workload.object;
        if object.platform().mounts_host_files {
            let mount_path = data::find_storage(index, self, normalize_path(path)).mount_path;
            let binds = &object.compose()?.mounts.outside_project;
            let (_, place) =
                binds.iter().find(|(target, _)| normalize_path(target) == mount_path)?;
            return Some(format!(
                "{path} is bound from outside the project ({place}), so its content is unknown: \
                 test a Compose file that binds it from the project"
            ));
        }

        let volume = self.outside_volume(index, path)?;
        Some(format!(
            "{path} is expected on the volume {volume}, whose content is not in the manifests: \
             supply by --with FILE a copy of {} that gets the file from a ConfigMap",
            object.key()
        ))
    }
}

/// Records in `config` the first config file that a test run cannot have: it is on an outside
/// volume, and no container could create it. `directory` is the working directory of the server.
pub(super) fn record_unavailable_file(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
    directory: &str,
    config: &mut Config,
) {
    for (file, place) in &config.missing {
        if let Some(path) = absolute_path(directory, file)
            && let Some(why) = why_unavailable(index, container, &path)
        {
            config.outside = Some(Unknown { why, place: place.clone() });
            return;
        }
    }

    // `config.files` are the files that we did find, but a test run may still lack them in two
    // cases:
    //
    // - The path is a pattern, such as `/conf/*.conf`. It may match more files on the outside
    //   volume.
    // - A script writes the file, but the file has a mount of its own. In a test run that mount is
    //   an empty directory, so the script cannot write it.
    let doubtful_paths: Vec<String> = config
        .files
        .iter()
        .filter_map(|file| absolute_path(directory, &without_marks(file)))
        .filter(|path| path.contains(['*', '?']) || is_mounted_alone(container, path))
        .collect();
    for path in doubtful_paths {
        if let Some(why) = why_unavailable(index, container, &path) {
            let place = data::find_storage(index, container, path.clone()).place;
            config.add_unknown_line(
                format!("its configuration is in {path}, which no file of these manifests holds"),
                place.clone(),
            );
            config.outside = Some(Unknown { why, place });
            return;
        }
    }
}

/// Resolves a file against the working directory. `None` if a variable may decide the folder.
fn absolute_path(directory: &str, file: &str) -> Option<String> {
    if file.starts_with('/') {
        return Some(normalize_path(file));
    }

    let path = normalize_path(&format!("{directory}/{file}"));
    if path.contains('$') { None } else { Some(path) }
}

/// Whether the file has a mount of its own, and is not part of a mounted folder.
fn is_mounted_alone(container: &Container<'_>, path: &str) -> bool {
    container.items("volumeMounts").any(|(_, mount)| mount_path(mount) == path)
}

/// Explains why a run cannot have the server's file. `None` if the file is not on an outside
/// volume, or if any container of the manifests may create it.
fn why_unavailable(index: &ObjectIndex<'_>, server: &Container<'_>, path: &str) -> Option<String> {
    let reason = server.outside_file(index, path)?;

    for container in index.manifests.workloads().flat_map(|workload| workload.containers()) {
        let has_access = container
            .items("volumeMounts")
            .any(|(_, mount)| gives_access(index, server, path, &container, mount));
        if has_access && container_may_create_file(index, &container) {
            return None;
        }
    }
    Some(reason)
}

/// Whether the container `other` can create the server's file through its mount `other_mount`.
fn gives_access(
    index: &ObjectIndex<'_>,
    server: &Container<'_>,
    path: &str,
    other: &Container<'_>,
    other_mount: &Value,
) -> bool {
    let storage = data::find_storage(index, server, path.to_owned());
    let server_sub_path =
        server.workload.object.str_at(&format!("{}/subPath", storage.mount)).unwrap_or_default();
    let other_sub_path = json::text(other_mount, "/subPath");
    let path_in_volume = match mounted::volume_of(server, path) {
        Some((_, _, path_in_volume)) => path_in_volume,
        None => String::new(),
    };

    // A mount of only this file is an empty directory in a test run, so nothing can write the file
    // through it.
    let mounts_file_alone = storage.mount_path == path && other_sub_path == server_sub_path;
    // A mount with `subPath: logs` does not show the file `conf/redis.conf` of the same volume.
    let shows_file = Path::new(&path_in_volume).starts_with(other_sub_path);
    let is_read_only = other_mount["readOnly"] == true;
    if mounts_file_alone || !shows_file || is_read_only {
        return false;
    }

    // Claim templates of different workloads are different volumes, even if their names are equal.
    let is_other_workload = other.workload.object.key() != server.workload.object.key();
    if is_other_workload && matches!(storage.volume, Volume::Template { .. }) {
        return false;
    }
    data::find_storage(index, other, mount_path(other_mount)).volume == storage.volume
}

/// Whether any command of the container may create a file. An unknown entry point may do anything.
fn container_may_create_file(index: &ObjectIndex<'_>, container: &Container<'_>) -> bool {
    let has_unknown_entry_point =
        container.items("command").next().is_none() && !container.image().is_official();
    has_unknown_entry_point
        || Script::all_commands(index, container).iter().any(command_may_create_file)
}

fn command_may_create_file(command: &ScriptCommand) -> bool {
    // Writing below `/sys/`, as to turn off transparent huge pages, only changes a kernel setting.
    let redirects_to_file = command.output.as_ref().is_some_and(|path| !path.starts_with("/sys/"));
    if redirects_to_file {
        return true;
    }

    // The call of a script creates nothing by itself. If the script could be read, its commands are
    // in the same list, and each of them is checked.
    if command.calls_recorded_script {
        return false;
    }

    let program = command.program();
    let is_redis_program = ["-server", "-sentinel", "-cli"]
        .iter()
        .any(|suffix| products::is_redis_with_suffix(program, suffix));
    !is_redis_program && !PROGRAMS_THAT_CREATE_NO_FILE.contains(&program)
}

#[cfg(test)]
mod tests {
    use crate::{ManifestSet, ObjectIndex, Roles};
    use redis_conformance_base::assumption::{ProposedVerdict, check_against_assumptions};
    use rstest::rstest;

    const HOST: &str = "hostPath: {path: /srv}";
    const FILE: &str = "args: [/c/r.conf]";
    const FOLDER: &str = "mountPath: /c";
    const ALONE: &str = "mountPath: /c/r.conf";
    const PART: &str = "mountPath: /c/r.conf, subPath: r.conf";
    const BESIDE_DATA: &str =
        "mountPath: /c/r.conf, subPath: r.conf}, {name: v, mountPath: /data, subPath: data";

    #[rstest]
    #[case::alone(HOST, ALONE, FILE, "ls", true)]
    #[case::of_type_file("hostPath: {path: /srv/r.conf, type: File}", ALONE, FILE, "ls", true)]
    #[case::file_or_create(
        "hostPath: {path: /srv/r.conf, type: FileOrCreate}",
        ALONE,
        FILE,
        "ls",
        true
    )]
    #[case::sub_path(HOST, PART, FILE, "chown -R 999 /v", true)]
    #[case::beside_the_data(
        HOST,
        BESIDE_DATA,
        "command: [sh, -c, 'rm /data/lock; redis-server /c/r.conf']",
        "ls",
        true
    )]
    #[case::share("nfs: {server: nas, path: /srv}", FOLDER, FILE, "ls", true)]
    #[case::relative(HOST, "mountPath: /data", "args: [r.conf]", "ls", true)]
    #[case::included(HOST, ALONE, "args: [--include, /c/r.conf]", "ls", true)]
    #[case::pattern(HOST, FOLDER, "args: [--include, '/c/*.conf']", "ls", true)]
    #[case::sentinel(HOST, ALONE, "command: [redis-sentinel, /c/r.conf]", "ls", true)]
    #[case::appended(
        HOST,
        ALONE,
        "command: [sh, -c, 'echo port 1 >> /c/r.conf; redis-server /c/r.conf']",
        "ls",
        true
    )]
    #[case::by_the_script(
        HOST,
        FOLDER,
        "command: [sh, -c, 'echo port 1 > /c/r.conf; redis-server /c/r.conf']",
        "ls",
        false
    )]
    #[case::by_an_init_container(HOST, PART, FILE, "echo port 1 > /v/r.conf", false)]
    #[case::by_an_unknown_program(HOST, FOLDER, FILE, "render /v", false)]
    #[case::of_the_pod("emptyDir: {}", FOLDER, FILE, "ls", false)]
    #[case::only_data(HOST, "mountPath: /data", "args: [--appendonly, 'yes']", "ls", false)]
    fn a_config_file_is_from_outside_unless_a_container_may_write_it(
        #[case] source: &str,
        #[case] mount: &str,
        #[case] start: &str,
        #[case] init: &str,
        #[case] is_outside: bool,
    ) {
        let yaml = "
{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {volumes: [{name: v, SOURCE}],
 initContainers: [{name: i, image: busybox, command: [sh, -c, 'INIT'], volumeMounts: [{name: v, \
                    mountPath: /v}]}],
 containers: [{name: a, image: 'redis:7', START, volumeMounts: [{name: v, MOUNT}]}]}}";
        let yaml = yaml
            .replace("SOURCE", source)
            .replace("MOUNT", mount)
            .replace("START", start)
            .replace("INIT", init);
        let roles = Roles::of(&ManifestSet::parse(&yaml, "a.yaml").expect("manifests"));
        let config = &roles.servers().next().expect("a server").config;
        assert_eq!(config.outside.is_some(), is_outside, "{config:?}");
        assert!(!is_outside || config.unknown("save").is_some(), "{config:?}");
    }

    #[rstest]
    #[case::a_folder("/srv/missing:/c", true)]
    #[case::a_file("/srv/missing/r.conf:/c/r.conf", true)]
    #[case::at_home("~/missing:/c/", true)]
    #[case::missing_from_the_project("./missing:/c", false)]
    #[case::in_the_project("PROJECT/missing:/c", false)]
    #[case::only_data("/srv/missing:/data", false)]
    #[tokio::test]
    async fn a_config_file_that_compose_binds_from_the_host_is_from_outside(
        #[case] bind: &str,
        #[case] is_outside: bool,
    ) {
        let folder = tempfile::tempdir().expect("a folder");
        let bind = bind.replace("PROJECT", &folder.path().to_string_lossy());
        let service = format!("image: 'redis:7', command: /c/r.conf, volumes: ['{bind}']");
        // The path of the Compose file may have `..`, as in `verify ../project/compose.yaml`.
        std::fs::create_dir(folder.path().join("other")).expect("a folder");
        let file = folder.path().join("other/../compose.yaml");
        std::fs::write(&file, format!("services: {{store: {{{service}}}}}")).expect("a file");

        let roles = Roles::of(&ManifestSet::load(&file).await.expect("a set"));
        let config = &roles.servers().next().expect("a server").config;
        assert_eq!(config.outside.is_some(), is_outside, "{config:?}");
    }

    const COPIES: &str = "command: [sh, -c, 'cp /c/r.conf /tmp/r.conf; echo port 1 >> \
                          /tmp/r.conf; redis-server /tmp/r.conf']";
    const APPENDS: &str = "command: [sh, -c, 'echo port 1 >> /c/r.conf; redis-server /c/r.conf']";
    const PLAIN: &str = "args: [--appendonly, 'yes']";

    #[rstest]
    #[case::copied(HOST, "redis:7", COPIES, "{name: v, mountPath: /c}", "", true)]
    #[case::appended(
        "nfs: {server: nas, path: /srv}",
        "redis:7",
        APPENDS,
        "{name: v, mountPath: /c}",
        "",
        true
    )]
    #[case::bitnami(
        HOST,
        "bitnami/redis:7.0",
        "env: []",
        "{name: v, mountPath: /opt/bitnami/redis/mounted-etc}",
        "",
        true
    )]
    #[case::stack(
        HOST,
        "redis/redis-stack-server",
        "env: []",
        "{name: v, mountPath: /redis-stack.conf}",
        "",
        true
    )]
    #[case::sentinel(
        HOST,
        "redis:7",
        "command: [redis-sentinel, /c/r.conf]",
        "{name: v, mountPath: /c}",
        "",
        true
    )]
    #[case::of_an_init_container(HOST, "redis:7", PLAIN, "", "{name: v, mountPath: /v}", true)]
    #[case::beside_the_data(
        HOST,
        "redis:7",
        PLAIN,
        "{name: v, mountPath: /data, subPath: a}",
        "{name: v, mountPath: /v, subPath: b}",
        true
    )]
    #[case::no_log_folder(HOST, "redis:7", PLAIN, "{name: v, mountPath: /catalog}", "", true)]
    #[case::data(
        HOST,
        "redis:7",
        PLAIN,
        "{name: v, mountPath: /data, subPath: a}",
        "{name: v, mountPath: /v}",
        false
    )]
    #[case::kernel(
        "hostPath: {path: /sys}",
        "redis:7",
        PLAIN,
        "",
        "{name: v, mountPath: /host-sys}",
        false
    )]
    #[case::time_zone(HOST, "redis:7", PLAIN, "{name: v, mountPath: /etc/localtime}", "", false)]
    #[case::logs(HOST, "redis:7", PLAIN, "{name: v, mountPath: /redis-logs}", "", false)]
    #[case::of_the_pod("emptyDir: {}", "redis:7", COPIES, "{name: v, mountPath: /c}", "", false)]
    fn a_pass_names_an_outside_volume_that_may_hold_settings(
        #[case] source: &str,
        #[case] image: &str,
        #[case] start: &str,
        #[case] mounts: &str,
        #[case] of_init: &str,
        #[case] is_named: bool,
    ) {
        let yaml = "
{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {volumes: [{name: v, SOURCE}],
 initContainers: [{name: i, image: busybox, command: [ls], volumeMounts: [INIT]}],
 containers: [{name: a, image: 'IMAGE', START, volumeMounts: [MOUNTS]}]}}";
        let yaml = yaml.replace("SOURCE", source).replace("IMAGE", image).replace("START", start);
        let set =
            ManifestSet::parse(&yaml.replace("MOUNTS", mounts).replace("INIT", of_init), "a.yaml")
                .expect("manifests");
        let roles = Roles::of(&set);
        let records = roles.assumed_empty_volumes(
            &ObjectIndex::new(&set),
            roles.servers().next().expect("a server"),
        );

        let named = check_against_assumptions(ProposedVerdict::Pass, &[], &records)
            .expect("the pass stays");
        assert_eq!(named.len(), usize::from(is_named), "{records:?}");
        assert_eq!(
            check_against_assumptions(ProposedVerdict::Failure, &[], &records),
            Ok(Vec::new())
        );
    }
}
