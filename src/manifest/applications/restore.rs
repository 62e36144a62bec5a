//! Finds the init container or Job that copies a backup into the data directory of a Redis.

use crate::{
    base::products,
    manifest::{
        Container, Index, Place, Workload,
        object::json,
        redis::roles::{Redis, Volume},
    },
};
use std::collections::HashMap;

/// Programs whose last argument is where they write.
const COPIERS: [&str; 11] =
    ["cp", "mv", "install", "rsync", "scp", "rclone", "aws", "gsutil", "gcloud", "mc", "s3cmd"];
/// Words that the file to write follows.
const OUTPUTS: [&str; 6] = [">", "-o", "-O", "--output", "--file", "--rdb"];

#[derive(Clone, Debug)]
pub(crate) struct Restore {
    /// `init container restore`, `Job shop/restore`.
    pub(crate) by: String,
    pub(crate) place: Place,
    /// The name of the snapshot that it writes.
    pub(crate) file: String,
    /// It makes an append-only file of the snapshot, or starts a Redis itself.
    pub(crate) converts: bool,
}

/// The workloads that mount each claim, by namespace and name. The claim of a StatefulSet's pod is
/// there without its ordinal too.
pub(super) fn by_claim<'s>(
    set: &Index<'s>,
) -> HashMap<(&'s str, &'s str), Vec<(Workload<'s>, &'s str)>> {
    let mut all: HashMap<_, Vec<_>> = HashMap::new();
    for workload in
        set.all.workloads().filter(|workload| !workload.lasts() || workload.object.is_of_compose())
    {
        for (_, volume) in workload.object.items_at(&format!("{}/volumes", workload.pod_spec())) {
            let claim = json::text(volume, "/persistentVolumeClaim/claimName");
            for name in [Some(claim), claim.strip_suffix("-0")].into_iter().flatten() {
                all.entry((workload.object.namespace(), name))
                    .or_default()
                    .push((workload, json::text(volume, "/name")));
            }
        }
    }
    all
}

pub(super) fn find(
    set: &Index<'_>,
    redis: &Redis,
    by_claim: &HashMap<(&str, &str), Vec<(Workload<'_>, &str)>>,
) -> Option<Restore> {
    let (key, own) =
        (&redis.server.id.workload, Workload::of(set.get(&redis.server.id.workload)?)?);
    let volume = own.object.str_at(&format!("{}/name", redis.data.mount))?;
    let claim = match &redis.data.volume {
        Volume::Claim { name, .. } => Some(name.clone()),
        Volume::Template { name } => Some(format!("{name}-{}", key.name)),
        _ => None,
    };
    let mut init =
        own.containers().filter(|container| container.init && !own.object.is_of_compose());
    init.find_map(|container| {
        in_container(
            set,
            redis,
            &container,
            volume,
            &format!("init container {}", container.name()),
        )
    })
    .or_else(|| {
        let claim = claim?;
        by_claim.get(&(key.namespace.as_str(), claim.as_str()))?.iter().find_map(
            |(other, volume)| {
                let mut containers = other.containers().filter(|_| other.object.key() != *key);
                containers.find_map(|container| {
                    in_container(set, redis, &container, volume, &other.object.subject())
                })
            },
        )
    })
}

fn in_container(
    set: &Index<'_>,
    redis: &Redis,
    container: &Container<'_>,
    volume: &str,
    by: &str,
) -> Option<Restore> {
    let (_, mount) = container.items("volumeMounts").find(|(_, mount)| mount["name"] == volume)?;
    let below = redis.data.dir.strip_prefix(&redis.data.mount_path)?;
    let directory = format!("{}{below}", json::text(mount, "/mountPath").trim_end_matches('/'));
    let items: Vec<_> =
        ["command", "args"].into_iter().flat_map(|field| container.items(field)).collect();
    let command = items.iter().filter_map(|(_, word)| word.as_str()).collect::<Vec<_>>().join(" ");
    let place = container.workload.object.place_of(&items.last()?.0);
    let files =
        set.mounted_files(container).into_iter().filter(|file| command.contains(&file.path));
    let mut scripts: Vec<(String, Place)> = files.map(|file| (file.content, file.place)).collect();
    scripts.push((command, place));
    let variables = set.environment(container);
    let names = [redis.server.config.value("dbfilename").unwrap_or("dump.rdb"), "dump.rdb"];
    scripts.into_iter().find_map(|(script, place)| {
        let known = variables
            .iter()
            .filter_map(|variable| Some((&variable.name, variable.value.as_ref()?)));
        let script = known.fold(script, |script, (name, value)| {
            script
                .replace(&format!("${{{name}}}"), value)
                .replace(&format!("${name}/"), &format!("{value}/"))
        });
        let writes =
            |name: &&str| written(&script).any(|path| path == format!("{directory}/{name}"));
        let lower = script.to_lowercase();
        let converts = written(&script).any(|path| path.contains("appendonly"))
            || products::mentions_redis_with(&lower, "-server ")
            || lower.contains("set appendonly");
        Some(Restore {
            by: by.to_owned(),
            place,
            file: names.into_iter().find(writes)?.to_owned(),
            converts,
        })
    })
}

/// The files that a script copies or downloads.
fn written(script: &str) -> impl Iterator<Item = String> {
    let lines = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    lines.flat_map(|line| line.split([';', '&', '|'])).filter_map(|command| {
        let command = command.replace('>', " > ");
        let words: Vec<&str> =
            command.split_whitespace().map(|word| word.trim_matches(['"', '\''])).collect();
        let arguments: Vec<&str> = words
            .iter()
            .copied()
            .take_while(|word| *word != ">")
            .filter(|word| !word.starts_with('-') && *word != "2")
            .collect();
        match arguments[..] {
            [.., from, to] if words.iter().any(|word| COPIERS.contains(word)) => {
                let is_file = to.rsplit('/').next().is_some_and(|name| name.contains('.'));
                Some(if is_file {
                    to.to_owned()
                } else {
                    format!("{}/{}", to.trim_end_matches('/'), from.rsplit('/').next()?)
                })
            }
            _ => words
                .windows(2)
                .find(|pair| OUTPUTS.contains(&pair[0]))
                .map(|pair| pair[1].to_owned()),
        }
    })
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
        assert_eq!(super::written(script).any(|path| path == "/data/dump.rdb"), restores);
    }
}
