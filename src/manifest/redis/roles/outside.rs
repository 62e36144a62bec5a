//! Finds what a server may read from a volume whose content comes from outside the manifests. A run
//! has only an empty volume.

use super::{
    Command, Config, Roles, Script, Server, Unknown, Volume,
    data::{self, clean},
    mounted,
    unresolved::shown,
};
use crate::{
    base::{
        assumption::{Assumption, Effect, Kind},
        products,
    },
    manifest::{Container, Index, Workload, json},
};
use serde_json::Value;
use std::path::Path;

/// Programs that make no file, unless their output is redirected.
const MAKE_NO_FILE: &[&str] = &[
    "[", "[[", "cat", "cd", "chgrp", "chmod", "chown", "echo", "exit", "export", "fi", "ls",
    "mkdir", "set", "sleep", "sysctl", "test",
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
    /// A record for each such volume of a server or an init container of its pod. It may hold
    /// settings in any form.
    pub(crate) fn assumed_empty_volumes(
        &self,
        set: &Index<'_>,
        server: &Server,
    ) -> Vec<Assumption> {
        let object = set.get(&server.id.workload).filter(|object| !object.is_of_compose());
        let Some(workload) = object.and_then(Workload::of) else { return Vec::new() };

        let mut records = Vec::new();
        for container in workload
            .containers()
            .filter(|container| container.init || container.name() == server.id.name)
        {
            for (_, mount) in container.items("volumeMounts") {
                let path = clean(json::text(mount, "/mountPath"));
                let Some(volume) = container.outside_volume(set, &path) else { continue };
                if self.holds_data(&workload, mount) || decides_nothing(set, &container, &path) {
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
                records.push(Assumption::new(Kind::Invented, Effect::Helps, subject, text));
            }
        }
        records
    }

    /// Whether a mount of any container of the pod shows the data directory of one of its Redis.
    fn holds_data(&self, workload: &Workload<'_>, mount: &Value) -> bool {
        for redis in
            self.redis.iter().filter(|redis| redis.server.id.workload == workload.object.key())
        {
            let Some(container) =
                workload.containers().find(|container| container.name() == redis.server.id.name)
            else {
                continue;
            };
            let Some((volume, _, within)) = mounted::volume_of(&container, &redis.data.dir) else {
                continue;
            };
            if volume == json::text(mount, "/name")
                && Path::new(&within).starts_with(json::text(mount, "/subPath"))
            {
                return true;
            }
        }
        false
    }
}

/// Whether the mount at this path is a log folder or a system path, in the container or on the
/// node.
fn decides_nothing(set: &Index<'_>, container: &Container<'_>, path: &str) -> bool {
    let is_of_system =
        |path: &str| SYSTEM_PATHS.iter().any(|system| Path::new(path).starts_with(system));
    let is_for_logs = path
        .split('/')
        .any(|folder| matches!(folder.rsplit(['-', '_']).next(), Some("log" | "logs")));
    let volume = data::behind(set, container, path.to_owned()).volume;
    is_for_logs
        || is_of_system(path)
        || matches!(volume, Volume::HostPath { path: source } if is_of_system(&source))
}

impl Container<'_> {
    /// Why a run cannot have this file, and the remedy; `None` unless it is on a volume that its
    /// owner may have filled.
    pub(crate) fn outside_file(&self, set: &Index<'_>, path: &str) -> Option<String> {
        let object = self.workload.object;
        if object.is_of_compose() {
            return None;
        }

        let volume = self.outside_volume(set, path)?;
        Some(format!(
            "{path} is expected on the volume {volume}, whose content is not in the manifests: \
             supply by --with FILE a copy of {} that gets the file from a ConfigMap",
            object.key()
        ))
    }
}

/// Notes the first such file of a server that no container may write. `directory` is where the
/// server starts.
pub(super) fn note(
    set: &Index<'_>,
    container: &Container<'_>,
    directory: &str,
    config: &mut Config,
) {
    for (file, place) in &config.missing {
        if let Some(why) =
            absolute(directory, file).and_then(|path| unwritten(set, container, &path))
        {
            config.outside = Some(Unknown { why, place: place.clone() });
            return;
        }
    }

    // A pattern may match more files there. A file that is mounted alone is a directory in a run,
    // so a script writes to it in vain.
    let read = config.files.iter().filter_map(|file| absolute(directory, &shown(file)));
    let mut doubtful =
        read.filter(|path| path.contains(['*', '?']) || is_mounted_alone(container, path));
    let found = doubtful.find_map(|path| Some((unwritten(set, container, &path)?, path)));
    if let Some((why, path)) = found {
        let place = data::behind(set, container, path.clone()).place;
        config.doubt(
            format!("its configuration is in {path}, which no file of these manifests holds"),
            place.clone(),
        );
        config.outside = Some(Unknown { why, place });
    }
}

/// `None` if a variable may decide the folder.
fn absolute(directory: &str, file: &str) -> Option<String> {
    if file.starts_with('/') {
        return Some(clean(file));
    }
    Some(clean(&format!("{directory}/{file}"))).filter(|path| !path.contains('$'))
}

fn is_mounted_alone(container: &Container<'_>, path: &str) -> bool {
    container.items("volumeMounts").any(|(_, mount)| clean(json::text(mount, "/mountPath")) == path)
}

fn unwritten(set: &Index<'_>, server: &Container<'_>, path: &str) -> Option<String> {
    let why = server.outside_file(set, path)?;
    for container in set.all.workloads().flat_map(|workload| workload.containers()) {
        let has_access = container
            .items("volumeMounts")
            .any(|(_, mount)| gives_access(set, server, path, &container, mount));
        if has_access && may_make_files(set, &container) {
            return None;
        }
    }
    Some(why)
}

/// Whether the container `other` can create the server's file through this mount.
fn gives_access(
    set: &Index<'_>,
    server: &Container<'_>,
    path: &str,
    other: &Container<'_>,
    mount: &Value,
) -> bool {
    let file = data::behind(set, server, path.to_owned());
    let sub_path =
        server.workload.object.str_at(&format!("{}/subPath", file.mount)).unwrap_or_default();
    let is_the_file = file.mount_path == path && json::text(mount, "/subPath") == sub_path;
    let within = mounted::volume_of(server, path).map(|(_, _, within)| within).unwrap_or_default();
    let is_above = Path::new(&within).starts_with(json::text(mount, "/subPath"));
    if is_the_file || !is_above || mount["readOnly"] == true {
        return false;
    }

    let is_private = matches!(file.volume, Volume::Template { .. })
        && other.workload.object.key() != server.workload.object.key();
    !is_private
        && data::behind(set, other, clean(json::text(mount, "/mountPath"))).volume == file.volume
}

fn may_make_files(set: &Index<'_>, container: &Container<'_>) -> bool {
    let has_unknown_entry_point =
        container.items("command").next().is_none() && !container.image().is_official();
    has_unknown_entry_point || Script::all_commands(set, container).iter().any(may_make_file)
}

fn may_make_file(command: &Command) -> bool {
    if command.output.as_ref().is_some_and(|path| !path.starts_with("/sys/")) {
        return true;
    }

    let program = command.program();
    let is_of_redis =
        ["-server", "-sentinel", "-cli"].iter().any(|end| products::is_redis_with(program, end));
    !(command.is_followed || is_of_redis || MAKE_NO_FILE.contains(&program))
}

#[cfg(test)]
mod tests {
    use crate::{
        base::assumption::{Claim, hold},
        manifest::{Index, ManifestSet, Roles},
    };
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
        let records = roles
            .assumed_empty_volumes(&Index::of(&set), roles.servers().next().expect("a server"));

        let named = hold(Claim::Pass, &[], &records).expect("the pass stays");
        assert_eq!(named.len(), usize::from(is_named), "{records:?}");
        assert_eq!(hold(Claim::Failure, &[], &records), Ok(Vec::new()));
    }
}
