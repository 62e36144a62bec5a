//! Steps about settings that a document tells to put into Redis' own configuration.

use crate::{
    base::{
        redact::names::{Kind, mentions},
        wait::Look,
    },
    manifest::{ManifestSet, Place, Quantity, Roles, roles},
    plan::spec::declare,
    scenario::steps::{
        Failure, Premise, Step, World, caveat,
        redis::each_master_has,
        stage::{
            Stage,
            live::{container_in, pods_of, restarts},
            variants::edit::{Program, add_options},
            workload::Redis,
        },
    },
    targets::Target,
};
use cucumber::{gherkin, given, then, when};
use serde_json::Value;
use std::collections::BTreeMap;

/// Directives of which a later line does not replace an earlier one.
const ADDITIVE: [&str; 4] = ["include", "loadmodule", "rename-command", "user"];
/// Settings whose value is a plain word.
const CHOICES: [&str; 4] = ["appendfsync", "loglevel", "repl-diskless-load", "shutdown-on-sigterm"];

/// The files of all ConfigMaps.
fn files(set: &mut ManifestSet) -> impl Iterator<Item = &mut Value> {
    let maps = set.objects.iter_mut().filter(|object| object.json["kind"] == "ConfigMap");
    maps.filter_map(|object| object.json["data"].as_object_mut()).flat_map(|data| data.values_mut())
}

/// Puts each line in the place of the one that sets the same, in any file of a ConfigMap. A setting
/// that no file has becomes an option.
fn paste(set: &mut ManifestSet, text: &str) -> Step {
    for line in text.lines().filter(|line| !line.is_empty()) {
        let name = line.split(' ').next().unwrap_or_default();
        let sets_it = |line: &str| line.split_whitespace().next() == Some(name);
        let Some(file) =
            files(set).find(|file| file.as_str().is_some_and(|text| text.lines().any(sets_it)))
        else {
            let (id, option) = (Redis::in_set(set, None)?.role.server.id, format!("--{line}"));
            add_options(
                set,
                &id,
                Program::Redis,
                &option.split_whitespace().map(|word| word.trim_matches('"')).collect::<Vec<_>>(),
            )?;
            continue;
        };
        let lines = file
            .as_str()
            .unwrap_or_default()
            .lines()
            .map(|old| if sets_it(old) { line } else { old });
        *file = lines.flat_map(|line| [line, "\n"]).collect::<String>().into();
        override_flags(set, line)?;
    }
    Ok(())
}

/// Adds the line as the last option of each Redis whose own flags override it in the file.
fn override_flags(set: &mut ManifestSet, line: &str) -> Step {
    let mut words = line.split_whitespace().map(|word| word.trim_matches(['"', '\'']));
    let Some(name) = words.next().filter(|name| !ADDITIVE.contains(name)) else { return Ok(()) };
    let values: Vec<&str> = words.collect();
    let flag = format!("--{name}");
    for redis in Roles::of(set).redis {
        let Some((last, earlier)) = redis.server.config.settings(name).split_last() else {
            continue;
        };
        if last.values != values && earlier.iter().any(|setting| setting.values == values) {
            add_options(
                set,
                &redis.server.id,
                Program::Redis,
                &[&[flag.as_str()], &values[..]].concat(),
            )?;
        }
    }
    Ok(())
}

impl World {
    /// Skips the scenario unless every Redis runs with these settings: a start script may override
    /// them.
    pub(in crate::scenario::steps) async fn confirm_settings(
        &mut self,
        settings: &[(&str, &str)],
    ) -> Step {
        for member in self.every_redis().await? {
            for (name, wanted) in settings {
                let found = self
                    .setting_of(&member, name)
                    .await?
                    .unwrap_or_else(|| "no such setting".into());
                if normal(&found) != normal(wanted) {
                    return Err(Failure::skipped(without_effect(
                        name,
                        wanted,
                        &member.name,
                        &found,
                    )));
                }
            }
        }
        Ok(())
    }
}

/// Applies the variant with the settings that the step quotes.
async fn apply_with(world: &mut World, name: &str, step: &gherkin::Step) -> Step {
    let text = step
        .docstring
        .as_deref()
        .ok_or_else(|| Failure::broken("the feature quotes no settings"))?;
    world.stage.apply_changed(name, |_, set| paste(set, text)).await
}

/// Waits for a Redis that has exited with this text in its log.
pub(in crate::scenario::steps) async fn redis_ends_with(world: &mut World, text: &str) -> Step {
    let redis = world.stage.redis()?;
    let poll = async |target: &dyn Target| {
        let mut last = String::from("none has ended");
        for pod in pods_of(target, &redis.workload)
            .await?
            .iter()
            .filter(|pod| restarts(pod, &redis.container) > 0)
        {
            // A cluster may have removed the last container while the next one starts.
            let log = target.logs(&container_in(pod, &redis.container), true).await;
            last = log.map_or_else(
                |error| error.to_string(),
                |log| String::from_utf8_lossy(&log).into_owned(),
            );
            if last.contains(text) {
                return Ok(Look::Ready(
                    last.lines().rfind(|line| line.contains(text)).unwrap_or("nothing").to_owned(),
                ));
            }
        }
        Ok(Look::NotYet(last))
    };
    let line = world
        .stage
        .watch(world.stage.start_limit()?, format!("a Redis that ends with {text:?}"), poll)
        .await?;
    world.stage.note(format!("Redis exits and logs {line}"));
    Ok(())
}

fn normal(value: &str) -> String {
    roles::bytes(value).map_or_else(|| value.to_lowercase(), |bytes| bytes.to_string())
}

/// Whether Redis reports the value as it is written, and a message may show it.
fn is_comparable(name: &str, value: &str) -> bool {
    let is_plain = ["", "yes", "no"].contains(&value)
        || roles::bytes(value).is_some()
        || CHOICES.contains(&name);
    is_plain && !mentions(name, &[Kind::Password, Kind::Auth])
}

/// Waits for Redis and confirms the settings that the step quotes: a start script may override
/// them.
async fn runs_with_settings(world: &mut World, step: &gherkin::Step) -> Step {
    world.redis_becomes_ready(None).await?;
    world.confirm_variant().await?;

    let lines =
        step.docstring.iter().flat_map(|text| text.lines()).filter_map(|line| line.split_once(' '));
    let quoted: BTreeMap<&str, &str> =
        lines.map(|(name, value)| (name, value.trim_matches([' ', '"']))).collect();
    let (memory, others): (Vec<_>, Vec<_>) =
        quoted.into_iter().partition(|(name, _)| name.starts_with("maxmemory"));
    world.confirm_settings(&memory).await?;

    let own = world.stage.redis()?.workload;
    for member in world.every_redis().await? {
        for (name, wanted) in others.iter().filter(|(name, value)| is_comparable(name, value)) {
            let found = match world.setting_of(&member, name).await {
                Ok(Some(found)) if normal(&found) != normal(wanted) => found,
                Ok(_) => continue,
                Err(unknown) => {
                    caveat::add(
                        world,
                        format!("assuming that {name} took effect"),
                        unknown.to_string(),
                    );
                    continue;
                }
            };
            let reason = without_effect(name, wanted, &member.name, &found);
            if member.server.id.workload == own {
                return Err(Failure::skipped(reason));
            }
            caveat::add(
                world,
                format!("with {name} unchanged in {}", member.server.id.workload.name),
                reason,
            );
        }
    }
    Ok(())
}

fn without_effect(name: &str, wanted: &str, pod: &str, found: &str) -> String {
    format!("setting {name} to {wanted:?} had no effect: {pod} runs with {found:?}")
}

declare!(applied_with_these_settings: AppliesManifests);
/// Replaces lines of the Redis configuration by those below the step and applies the manifests,
/// without waiting for Redis.
#[when("the manifests are applied with these settings")]
async fn applied_with_these_settings(world: &mut World, step: &gherkin::Step) -> Step {
    apply_with(world, ".", step).await
}

declare!(redis_runs_with_these_settings: StartsRedis);
/// Replaces lines of the Redis configuration by those below the step and waits until Redis is
/// ready.
#[given("Redis runs with these settings")]
async fn redis_runs_with_these_settings(world: &mut World, step: &gherkin::Step) -> Step {
    apply_with(world, ".", step).await?;
    runs_with_settings(world, step).await
}

declare!(redis_runs_from_the_variant_with_these_settings: StartsRedis, MayAddPods, Names(1, "variant"));
/// Applies this overlay with the configuration lines below the step and waits until Redis is ready.
#[given(expr = "Redis runs from the variant {string} with these settings")]
async fn redis_runs_from_the_variant_with_these_settings(
    world: &mut World,
    step: &gherkin::Step,
    variant: String,
) -> Step {
    apply_with(world, &variant, step).await?;
    runs_with_settings(world, step).await.map_err(|failure| failure.in_variant(&variant))
}

declare!(its_container_may_have: Implies("the setting 'maxmemory' of each master is present"));
/// Compares the container's memory limit with `maxmemory`. With 300, the limit is three times as
/// high.
#[then(expr = "its container may have {int} percent of maxmemory")]
async fn its_container_may_have(world: &mut World, percent: u64) -> Step {
    let (object, redis, place) = (
        world.stage.redis_object()?,
        world.stage.redis()?,
        world.stage.place_of_field("/resources/limits/memory"),
    );
    let limit =
        object.json.pointer(&format!("{}/resources/limits/memory", redis.container_pointer()));
    let limit = limit.and_then(Quantity::of_limit).map(Quantity::units);
    let most: Option<u64> = world.setting("maxmemory").await?.parse().ok().filter(|most| *most > 0);
    let (Some(limit), Some(most)) = (limit, most) else {
        return Err(Failure::violated("its memory is not limited, or its data is not")
            .titled("the container has no memory limit, or Redis has no maxmemory")
            .pointing_to(place));
    };
    match limit * 100 / most {
        same if same == percent => Ok(()),
        other => Err(Failure::violated(format!("it may have {other} percent"))
            .titled(&format!(
                "the memory limit is {other} percent of maxmemory, expected {percent}"
            ))
            .pointing_to(place)),
    }
}

declare!(maxmemory_is_below_the_limit: Implies("the setting 'maxmemory' of each master is present"));
/// If the container has a memory limit, `maxmemory` must be set and below it. Otherwise Redis is
/// killed before it evicts keys. Unsafe fix without `maxmemory`: Set `maxmemory` to at most two
/// thirds of the memory limit. Fix otherwise: Raise the memory limit to at least 1.5 times
/// `maxmemory`.
#[then("maxmemory is below the memory limit of its container")]
async fn maxmemory_is_below_the_limit(world: &mut World) -> Step {
    let redis = world.stage.redis()?.role;
    if let Some(written) = redis.maxmemory().filter(|_| world.stage.reads_only_files) {
        return world
            .stage
            .memory_limit(&redis.server.id)?
            .map_or(Ok(()), |limit| limit.must_exceed(written, ""));
    }
    let (masters, mut failures) = (world.every_master().await?, Vec::new());
    for master in &masters {
        let on = master.among(&masters);
        let Some(limit) = world.stage.memory_limit(&master.server.id)? else {
            let is_unbounded = world.setting_of(master, "maxmemory").await?.as_deref() == Some("0");
            world.premise(Premise::AtLeastOne("maxmemory and no memory limit"), !is_unbounded);
            caveat::add(
                world,
                "without a memory limit",
                format!("the container has no memory limit{on} to compare maxmemory with"),
            );
            continue;
        };
        let maxmemory =
            world.setting_of(master, "maxmemory").await?.as_deref().and_then(roles::bytes);
        failures.extend(limit.must_exceed(maxmemory, &on).err());
    }
    Failure::all(failures)
}

struct MemoryLimit {
    bytes: u64,
    place: Place,
}

impl MemoryLimit {
    fn must_exceed(self, maxmemory: Option<u64>, on: &str) -> Step {
        let Self { bytes, place } = self;
        match maxmemory.unwrap_or(0) {
            most if (1..bytes).contains(&most) => Ok(()),
            most => Err(Failure::violated_at(
                place,
                format!(
                    "maxmemory is {most}{on}, and the container's memory limit is {bytes} bytes"
                ),
            )
            .titled(&format!(
                "maxmemory is {most} bytes, which is not below the memory limit of {bytes}"
            ))),
        }
    }
}

impl Stage {
    fn memory_limit(&self, id: &roles::ContainerId) -> Step<Option<MemoryLimit>> {
        let (set, pointer) = (self.set()?, format!("{}/resources/limits/memory", id.pointer));
        let object = set
            .get(&id.workload)
            .ok_or_else(|| Failure::broken(format!("{} is not in its set", id.workload)))?;
        let bytes = object.at(&pointer).and_then(Quantity::of_limit).map(Quantity::units);
        Ok(bytes.map(|bytes| MemoryLimit { bytes, place: object.place_of(&pointer) }))
    }
}

/// One of the `save` rules of each running master must fire by then. It may have other rules too.
/// Fix: Add `save {1} {2}`.
#[then(expr = "Redis takes a snapshot after {int} seconds if {int} keys changed")]
async fn redis_takes_a_snapshot(world: &mut World, seconds: u64, changes: u64) -> Step {
    let fires = |save: &str| {
        let numbers: Vec<u64> =
            save.split_whitespace().map_while(|number| number.parse().ok()).collect();
        numbers.chunks_exact(2).any(|rule| rule[0] <= seconds && rule[1] <= changes)
    };
    let Err(failure) = each_master_has(world, "save", fires).await else { return Ok(()) };
    let seen = failure.title().unwrap_or("save has other rules");
    let title = format!("{seen}, expected the rule `{seconds} {changes}` or a stricter one");
    Err(failure.titled_if_violated(&title))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_takes_the_place_of_the_one_that_sets_the_same() {
        let text = "apiVersion: v1\nkind: ConfigMap\nmetadata: { name: a }\ndata: { redis.conf: \
                    \"maxmemory 1gb\\nmaxmemory-policy noeviction\\n\" }\n";
        let mut set = ManifestSet::parse(text, std::path::Path::new("a.yaml")).expect("manifests");
        paste(&mut set, "\nmaxmemory 4gb  # more\n").unwrap_or_else(|failure| panic!("{failure}"));
        assert_eq!(
            set.objects[0].json["data"]["redis.conf"],
            "maxmemory 4gb  # more\nmaxmemory-policy noeviction\n"
        );
        assert!(paste(&mut set, "appendonly no").is_err());
    }
}
