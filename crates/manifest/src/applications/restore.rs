//! Finds the init container or Job that copies a backup into the data directory of a Redis.

use crate::{
    Container, ObjectIndex, Place, Workload,
    object::json,
    redis::roles::{Redis, Variable, Volume},
};
use redis_conformance_base::products;
use redis_conformance_shell::{WrittenCommand, written_commands};
use std::collections::HashMap;

/// Programs whose last argument is the destination.
const COPY_PROGRAMS: [&str; 11] =
    ["cp", "mv", "install", "rsync", "scp", "rclone", "aws", "gsutil", "gcloud", "mc", "s3cmd"];
/// Options that are followed by the file to write.
const OUTPUT_OPTIONS: [&str; 5] = ["-o", "-O", "--output", "--file", "--rdb"];

/// A container that restores the snapshot of a Redis from a backup.
#[derive(Clone, Debug)]
pub struct Restore {
    /// The container as reports name it: `init container restore`, or `Job shop/restore`.
    pub container_title: String,
    pub place: Place,
    /// The name of the snapshot file that the container writes.
    pub file: String,
    /// Whether the container converts the snapshot to an append-only file, or starts a Redis
    /// itself.
    pub converts_snapshot: bool,
}

/// A workload's volume that uses a PersistentVolumeClaim.
pub(super) struct ClaimMount<'s> {
    workload: Workload<'s>,
    volume: &'s str,
}

/// The users of each claim, by the claim's namespace and name.
pub(super) type ClaimMounts<'s> = HashMap<(&'s str, &'s str), Vec<ClaimMount<'s>>>;

/// A container's command line, or a mounted file that the command line names.
struct RestoreScript {
    text: String,
    place: Place,
}

/// Lists the claims of the workloads that may restore a backup: those that run to completion, and
/// Compose services.
pub(super) fn claim_mounts<'s>(index: &ObjectIndex<'s>) -> ClaimMounts<'s> {
    let mut mounts: ClaimMounts<'s> = HashMap::new();
    for workload in index.manifests.workloads() {
        let keeps_running = workload.lasts();
        if keeps_running && workload.object.platform().has_init_containers {
            continue;
        }

        let namespace = workload.object.namespace();
        let volumes_pointer = format!("{}/volumes", workload.pod_spec());
        for (_, volume) in workload.object.items_at(&volumes_pointer) {
            let claim = json::text(volume, "/persistentVolumeClaim/claimName");
            // A Job that restores a StatefulSet mounts the claim of its first pod, such as
            // `data-redis-0`. `find` looks that up as `data-redis`, so list both names.
            let mut names = vec![claim];
            names.extend(claim.strip_suffix("-0"));

            for name in names {
                let mount = ClaimMount { workload, volume: json::text(volume, "/name") };
                mounts.entry((namespace, name)).or_default().push(mount);
            }
        }
    }
    mounts
}

/// Finds the restore of a Redis: in its own init containers, or else in another workload that
/// mounts its data volume.
pub(super) fn find(
    index: &ObjectIndex<'_>,
    redis: &Redis,
    mounts: &ClaimMounts<'_>,
) -> Option<Restore> {
    let key = &redis.server.id.workload;
    let workload = Workload::of(index.get(key)?)?;
    // `data.mount` is the JSON pointer to the volume mount that holds the data directory.
    let data_volume = workload.object.str_at(&format!("{}/name", redis.data.mount))?;

    // For Compose, only another service counts as a restore.
    if workload.object.platform().has_init_containers {
        for container in workload.containers().filter(|container| container.init) {
            let title = format!("init container {}", container.name());
            if let Some(restore) = find_in_container(index, redis, &container, data_volume, &title)
            {
                return Some(restore);
            }
        }
    }

    let claim = match &redis.data.volume {
        Volume::Claim { name, .. } => name.clone(),
        // The claims of a StatefulSet are named `TEMPLATE-STATEFULSET-ORDINAL`.
        Volume::Template { name } => format!("{name}-{}", key.name),
        _ => return None,
    };
    for mount in mounts.get(&(key.namespace.as_str(), claim.as_str()))? {
        let is_redis_itself = mount.workload.object.key() == *key;
        if is_redis_itself {
            continue;
        }

        let title = mount.workload.object.report_name();
        for container in mount.workload.containers() {
            if let Some(restore) = find_in_container(index, redis, &container, mount.volume, &title)
            {
                return Some(restore);
            }
        }
    }
    None
}

/// Returns a restore if the container writes the snapshot file of `redis` to `volume`. `title`
/// names the container in reports.
fn find_in_container(
    index: &ObjectIndex<'_>,
    redis: &Redis,
    container: &Container<'_>,
    volume: &str,
    title: &str,
) -> Option<Restore> {
    // The container may mount the volume elsewhere than Redis does. If Redis mounts it at `/data`
    // and writes to `/data/db`, a container that mounts it at `/mnt` must write to `/mnt/db`.
    let (_, mount) = container.items("volumeMounts").find(|(_, mount)| mount["name"] == volume)?;
    let mount_path = json::text(mount, "/mountPath").trim_end_matches('/');
    let subdirectory = redis.data.dir.strip_prefix(&redis.data.mount_path)?;
    let data_directory = format!("{mount_path}{subdirectory}");

    let scripts = container_scripts(index, container)?;
    let variables = index.environment(container);
    // Look for the default name too, because a restore may use it although Redis has another.
    let snapshot_names =
        [redis.server.config.value("dbfilename").unwrap_or("dump.rdb"), "dump.rdb"];

    for script in scripts {
        let text = substitute_variables(script.text, &variables);
        for name in snapshot_names {
            let snapshot = format!("{data_directory}/{name}");
            if written_files(&text).any(|path| path == snapshot) {
                return Some(Restore {
                    container_title: title.to_owned(),
                    place: script.place,
                    file: name.to_owned(),
                    converts_snapshot: converts_snapshot(&text),
                });
            }
        }
    }
    None
}

/// Returns the mounted files that a container's command line names, and then the command line
/// itself. Returns `None` if the container has neither `command` nor `args`.
fn container_scripts(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
) -> Option<Vec<RestoreScript>> {
    let items: Vec<_> =
        ["command", "args"].into_iter().flat_map(|field| container.items(field)).collect();
    let (last_pointer, _) = items.last()?;
    let words: Vec<&str> = items.iter().filter_map(|(_, word)| word.as_str()).collect();
    let command = words.join(" ");

    let mut scripts = Vec::new();
    for file in index.mounted_files(container) {
        if command.contains(&file.path) {
            scripts.push(RestoreScript { text: file.content, place: file.place });
        }
    }

    let place = container.workload.object.place_of(last_pointer);
    scripts.push(RestoreScript { text: command, place });
    Some(scripts)
}

/// Replaces `${NAME}` and `$NAME/` for each variable whose value is known.
fn substitute_variables(mut script: String, variables: &[Variable]) -> String {
    for variable in variables {
        let name = &variable.name;
        if let Some(value) = &variable.value {
            script = script
                .replace(&format!("${{{name}}}"), value)
                .replace(&format!("${name}/"), &format!("{value}/"));
        }
    }
    script
}

/// Whether a script converts the snapshot to an append-only file, or starts a Redis itself.
fn converts_snapshot(script: &str) -> bool {
    let lowercase = script.to_lowercase();
    written_files(script).any(|path| path.contains("appendonly"))
        || products::mentions_redis_with_suffix(&lowercase, "-server ")
        || lowercase.contains("set appendonly")
}

/// Returns the paths that a script copies or downloads to.
fn written_files(script: &str) -> impl Iterator<Item = String> {
    written_commands(script).into_iter().filter_map(written_file)
}

/// Returns the path that one shell command writes, if it is a copy or has an output.
fn written_file(command: WrittenCommand) -> Option<String> {
    let words: Vec<&str> = command.words.iter().map(String::as_str).collect();
    let operands: Vec<&str> = words.iter().copied().filter(|word| !word.starts_with('-')).collect();
    let is_copy = words.iter().any(|word| COPY_PROGRAMS.contains(word));
    if is_copy && let [.., source, destination] = operands[..] {
        return copied_file(source, destination);
    }

    let option_value = words.iter().skip_while(|word| !OUTPUT_OPTIONS.contains(word)).nth(1);
    option_value.map(|path| (*path).to_owned()).or(command.output_file)
}

/// Returns the path of a copy. A destination without a dot in its name is taken to be a directory.
fn copied_file(source: &str, destination: &str) -> Option<String> {
    let is_file = destination.rsplit('/').next().is_some_and(|name| name.contains('.'));
    if is_file {
        return Some(destination.to_owned());
    }

    let file_name = source.rsplit('/').next()?;
    Some(format!("{}/{file_name}", destination.trim_end_matches('/')))
}

#[cfg(test)]
mod tests {
    #[rstest::rstest]
    #[case("if [ -f /b/GO ]; then cp -f /b/latest.rdb /data/dump.rdb && rm /b/GO; fi", true)]
    #[case("aws s3 cp s3://backups/dump.rdb /data/ --quiet 2>/dev/null", true)]
    #[case("curl -fsS -o \"/data/dump.rdb\" http://backups/latest", true)]
    #[case("gunzip -c /b/latest.rdb.gz >/data/dump.rdb", true)]
    #[case("cp /data/dump.rdb /backups/", false)]
    #[case("# cp /b/latest.rdb /data/dump.rdb", false)]
    #[case("rm -f /data/dump.rdb", false)]
    fn a_restore_writes_the_snapshot(#[case] script: &str, #[case] restores: bool) {
        assert_eq!(super::written_files(script).any(|path| path == "/data/dump.rdb"), restores);
    }
}
