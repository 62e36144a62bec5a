//! Compares the settings that are read from start scripts with `CONFIG GET` of the running Redis.

use super::Repository;
use redis_conformance_manifest::{
    ManifestSet, ObjectIndex, Roles,
    roles::{Redis, Script},
};
use std::{
    collections::BTreeSet,
    env, fs,
    path::{Path, PathBuf},
};

/// The compared settings besides `dir` and `save`, each with its default.
const SETTINGS: [(&str, &str); 5] = [
    ("appendonly", "no"),
    ("appendfsync", "everysec"),
    ("maxmemory", "0"),
    ("maxmemory-policy", "noeviction"),
    ("min-replicas-to-write", "0"),
];

/// Returns each known setting with its value in the form of `CONFIG GET`.
fn known_settings(redis: &Redis) -> Vec<(&'static str, String)> {
    let config = &redis.server.config;
    let points = config.saves().into_iter().map(|(time, changes)| format!("{time} {changes}"));
    let mut settings = vec![("dir", redis.data.dir.clone())];
    settings.push(("save", points.collect::<Vec<_>>().join(" ")));
    for (name, default) in SETTINGS {
        let written = config.value(name).unwrap_or(default).to_owned();
        settings.push((name, config.bytes(name).map_or(written, |bytes| bytes.to_string())));
    }

    settings.retain(|(name, _)| config.unknown(name).is_none() && redis.hidden_start.is_none());
    settings.retain(|(name, _)| *name != "dir" || redis.unknown_dir.is_none());
    settings
}

/// Returns the commands of a deployment's only master and its known settings, if a script starts it.
async fn scripted_redis(path: &Path) -> Option<(String, Vec<(&'static str, String)>)> {
    let set = ManifestSet::load(path).await.ok()?;
    let roles = Roles::of(&set);
    let may_be_master = |redis: &&Redis| roles.redis.len() == 1 || !redis.replicates;
    let [redis] = roles.redis.iter().filter(may_be_master).collect::<Vec<_>>()[..] else {
        return None;
    };
    let workload = set.workloads().find(|it| it.object.key() == redis.server.id.workload)?;
    let container = workload.containers().find(|it| it.pointer == redis.server.id.pointer)?;

    let scripts = Script::read_up_to(&ObjectIndex::new(&set), &container);
    let commands: Vec<_> = scripts.iter().flat_map(|script| &script.start).collect();
    let text = commands.iter().flat_map(|command| command.lines()).collect();
    commands.iter().any(|it| it.calls_recorded_script).then(|| (text, known_settings(redis)))
}

/// Returns the settings that the running Redis does not have. `None` if it does not run.
fn differences(path: &Path, settings: &[(&str, String)]) -> Option<Vec<String>> {
    let mut feature =
        "Feature: Settings\n@S-1\nRule: They are known\nScenario: all\nGiven Redis runs\n"
            .to_owned();
    for (name, value) in settings {
        feature.push_str(&format!("Then the setting \"{name}\" of each master is \"{value}\"\n"));
    }
    let config = format!("systems: {{own: {{features: f, manifests: '{}'}}}}", path.display());
    let repository =
        Repository::of(&[("f/a.feature", &feature), ("redis-conformance.yaml", &config)]);

    let report = repository.run("verify own --format json").json();
    let scenario = &report["guarantees"][0]["scenarios"][0];
    // A Redis that does not start may be replaced by a repaired copy, which has other settings.
    let mut assumptions = scenario["assumed"].as_array().into_iter().flatten();
    let is_repaired = assumptions.any(|assumption| assumption["kind"] == "repaired-copy");
    let has_started = scenario["steps"].as_array()?.len() > 1 && !is_repaired;
    let difference = (scenario["outcome"] != "passed").then(|| scenario.to_string());
    has_started.then(|| Vec::from_iter(difference))
}

/// `DEPLOYMENTS_IN` names another folder of deployments, such as rendered charts.
#[tokio::test]
#[ignore = "slow: runs Redis for each start script"]
async fn each_known_setting_of_a_start_script_is_that_of_the_running_redis() {
    let fixtures = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures");
    let folders = match env::var_os("DEPLOYMENTS_IN") {
        Some(folder) => vec![PathBuf::from(folder)],
        None => ["repositories", "survival"].map(|name| fixtures.join(name)).to_vec(),
    };
    let entries = folders.iter().flat_map(|folder| fs::read_dir(folder).expect("a folder"));
    let paths: BTreeSet<PathBuf> = entries.map(|entry| entry.expect("an entry").path()).collect();

    let mut seen_scripts = BTreeSet::new();
    let mut compared = 0;
    let mut wrong = Vec::new();
    for path in paths {
        let Some((commands, settings)) = scripted_redis(&path).await else { continue };
        if settings.is_empty() || !seen_scripts.insert((commands, settings.clone())) {
            continue;
        }

        let found = differences(&path, &settings);
        println!("{}: {} known, differences: {found:?}", path.display(), settings.len());
        compared += usize::from(found.is_some());
        wrong.extend(found.into_iter().flatten().map(|it| format!("{}: {it}", path.display())));
    }
    assert!(compared > 0 && wrong.is_empty(), "{compared} compared\n{}", wrong.join("\n"));
}
