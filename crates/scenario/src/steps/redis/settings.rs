//! Steps that put settings into Redis' configuration, and steps that check its memory and snapshot
//! settings.
//!
//! A step quotes lines of `redis.conf` in its doc string. They are pasted into the manifests before
//! these are applied, and then confirmed on the running Redis.

use crate::steps::{
    Failure, Premise, StepResult, World, caveat,
    redis::{BASE_MANIFESTS, TIMEOUT_FROM_MANIFESTS, check_setting_of_masters},
    stage::{
        ScenarioStage,
        live::{container_in, pods_of, restarts},
        variants::edit::{Program, add_options},
        workload::RedisUnderTest,
    },
};
use cucumber::{gherkin, given, then, when};
use redis_conformance_base::{
    redact::names::{SecretKind, mentions},
    wait::Look,
};
use redis_conformance_manifest::{ManifestSet, Place, Quantity, Roles, roles};
use redis_conformance_plan::spec::declare;
use redis_conformance_target::Target;
use serde_json::Value;
use std::collections::BTreeMap;

/// Directives for which a later line adds to an earlier one instead of replacing it.
const ADDITIVE_DIRECTIVES: [&str; 4] = ["include", "loadmodule", "rename-command", "user"];
/// Settings whose value is one of a few fixed words, so that it can be compared with what Redis
/// reports.
const CHOICE_SETTINGS: [&str; 4] =
    ["appendfsync", "loglevel", "repl-diskless-load", "shutdown-on-sigterm"];

/// Returns the content of every file in the ConfigMaps of the manifests.
fn config_map_files(manifests: &mut ManifestSet) -> impl Iterator<Item = &mut Value> {
    manifests
        .objects
        .iter_mut()
        .filter(|object| object.json["kind"] == "ConfigMap")
        .filter_map(|config_map| config_map.json["data"].as_object_mut())
        .flat_map(|data| data.values_mut())
}

/// Pastes lines of `redis.conf` into the manifests. Each line replaces the lines with the same
/// directive in the first ConfigMap file that has any. If no file has the directive, the line
/// becomes a command-line option of Redis.
fn paste_settings(manifests: &mut ManifestSet, text: &str) -> StepResult {
    for line in text.lines().filter(|line| !line.is_empty()) {
        let directive = line.split(' ').next().unwrap_or_default();
        let Some(file) = config_map_files(manifests).find(|file| has_directive(file, directive))
        else {
            add_as_option(manifests, line)?;
            continue;
        };

        replace_directive(file, directive, line);
        override_flags(manifests, line)?;
    }
    Ok(())
}

fn sets_directive(line: &str, directive: &str) -> bool {
    line.split_whitespace().next() == Some(directive)
}

fn has_directive(file: &Value, directive: &str) -> bool {
    let text = file.as_str().unwrap_or_default();
    text.lines().any(|line| sets_directive(line, directive))
}

fn replace_directive(file: &mut Value, directive: &str, new_line: &str) {
    let mut text = String::new();
    for line in file.as_str().unwrap_or_default().lines() {
        text.push_str(if sets_directive(line, directive) { new_line } else { line });
        text.push('\n');
    }
    *file = text.into();
}

/// Adds a line of `redis.conf` to the command line of Redis, as `--directive value`.
fn add_as_option(manifests: &mut ManifestSet, line: &str) -> StepResult {
    // No index chooses one Redis here, so this fails if the manifests have several unrelated ones.
    let redis_index = None;
    let container = RedisUnderTest::in_set(manifests, redis_index)?.role.server.id;
    let option = format!("--{line}");
    let words: Vec<&str> = option.split_whitespace().map(|word| word.trim_matches('"')).collect();
    add_options(manifests, &container, Program::Redis, &words)
}

/// Keeps a command-line flag from overriding a line that was just pasted into a config file.
///
/// Suppose that `maxmemory 4gb` was pasted, and Redis is started with `--maxmemory 1gb`. The flag
/// would win, so this appends `--maxmemory 4gb` to the command line.
fn override_flags(manifests: &mut ManifestSet, line: &str) -> StepResult {
    let mut words = line.split_whitespace().map(|word| word.trim_matches(['"', '\'']));
    let Some(name) = words.next() else { return Ok(()) };
    if ADDITIVE_DIRECTIVES.contains(&name) {
        return Ok(());
    }
    let pasted_values: Vec<&str> = words.collect();

    let flag = format!("--{name}");
    let mut options = vec![flag.as_str()];
    options.extend_from_slice(&pasted_values);

    for redis in Roles::of(manifests).redis {
        // Redis reads the occurrences of a setting in this order, and the last one wins.
        let Some((last, earlier)) = redis.server.config.settings(name).split_last() else {
            continue;
        };
        let reads_pasted_line = earlier.iter().any(|setting| setting.values == pasted_values);
        let ends_with_other_value = last.values != pasted_values;
        if reads_pasted_line && ends_with_other_value {
            add_options(manifests, &redis.server.id, Program::Redis, &options)?;
        }
    }
    Ok(())
}

impl World {
    /// Skips the scenario unless every Redis runs with these settings, each a name and a value. A
    /// start script may have overridden them.
    pub(in crate::steps) async fn confirm_settings(
        &mut self,
        settings: &[(&str, &str)],
    ) -> StepResult {
        for member in self.every_redis().await? {
            for (name, wanted) in settings {
                let actual = self.setting_of(&member, name).await?;
                let actual = actual.unwrap_or_else(|| "no such setting".into());
                if normalize(&actual) != normalize(wanted) {
                    let reason = describe_no_effect(name, wanted, &member.name, &actual);
                    return Err(Failure::skipped(reason));
                }
            }
        }
        Ok(())
    }
}

/// Pastes the settings in the step's doc string into a variant of the manifests, and applies it.
async fn apply_with_settings(world: &mut World, variant: &str, step: &gherkin::Step) -> StepResult {
    let Some(text) = step.docstring.as_deref() else {
        return Err(Failure::broken("the feature quotes no settings"));
    };
    world.stage.apply_changed(variant, |_, manifests| paste_settings(manifests, text)).await
}

/// Waits for a Redis that has exited with this text in its log. An empty text accepts any exit.
pub(in crate::steps) async fn await_exit_with_log(world: &mut World, text: &str) -> StepResult {
    let redis = world.stage.redis()?;
    let timeout = world.stage.start_timeout()?;

    let poll = async |target: &dyn Target| poll_exit_log(target, &redis, text).await;
    let line = world.stage.watch(timeout, format!("a Redis that ends with {text:?}"), poll).await?;
    world.stage.note(format!("Redis exits and logs {line}"));
    Ok(())
}

/// Searches the logs of exited Redis containers. Is ready with the last line that contains `text`.
async fn poll_exit_log(
    target: &dyn Target,
    redis: &RedisUnderTest,
    text: &str,
) -> StepResult<Look<String>> {
    // If the wait times out, its message shows this text: the last log, or why there is none.
    let mut last_seen = String::from("none has ended");
    for pod in pods_of(target, &redis.workload).await? {
        if restarts(&pod, &redis.container) == 0 {
            continue;
        }

        // While the next container starts, the cluster may have removed the previous one with its
        // log. So an error here does not end the wait.
        let container = container_in(&pod, &redis.container);
        let of_previous_container = true;
        last_seen = match target.logs(&container, of_previous_container).await {
            Ok(log) => String::from_utf8_lossy(&log).into_owned(),
            Err(error) => error.to_string(),
        };
        if last_seen.contains(text) {
            let line = last_seen.lines().rfind(|line| line.contains(text)).unwrap_or("nothing");
            return Ok(Look::Ready(line.to_owned()));
        }
    }
    Ok(Look::NotYet(last_seen))
}

/// Converts a size to bytes and any other value to lower case, so that values can be compared.
fn normalize(value: &str) -> String {
    match roles::bytes(value) {
        Some(bytes) => bytes.to_string(),
        None => value.to_lowercase(),
    }
}

/// Whether the setting can be confirmed on the running Redis: Redis reports its value as it is
/// written, and the value is no secret that a message would have to hide.
fn is_comparable(name: &str, value: &str) -> bool {
    let is_reported_as_written = ["", "yes", "no"].contains(&value)
        || roles::bytes(value).is_some()
        || CHOICE_SETTINGS.contains(&name);
    is_reported_as_written && !mentions(name, &[SecretKind::Password, SecretKind::Auth])
}

/// Waits for Redis and confirms the settings in the step's doc string. A start script may have
/// overridden them.
async fn await_redis_with_settings(world: &mut World, step: &gherkin::Step) -> StepResult {
    world.await_redis_ready(TIMEOUT_FROM_MANIFESTS).await?;
    // If this tool derived the variant, such as one with a password, its change must work too.
    world.confirm_variant().await?;

    let text = step.docstring.as_deref().unwrap_or_default();
    let quoted_settings: BTreeMap<&str, &str> = text
        .lines()
        .filter_map(|line| line.split_once(' '))
        .map(|(name, value)| (name, value.trim_matches([' ', '"'])))
        .collect();
    let (memory_settings, other_settings): (Vec<_>, Vec<_>) =
        quoted_settings.into_iter().partition(|(name, _)| name.starts_with("maxmemory"));

    // Every Redis must have the memory settings. The check of the other settings is more lenient.
    world.confirm_settings(&memory_settings).await?;
    confirm_comparable_settings(world, &other_settings).await
}

/// Skips the scenario if one of the settings had no effect on the workload under test. A setting
/// that cannot be read, or that had no effect on another workload, only adds a caveat.
async fn confirm_comparable_settings(world: &mut World, settings: &[(&str, &str)]) -> StepResult {
    let workload_under_test = world.stage.redis()?.workload;
    for member in world.every_redis().await? {
        for (name, wanted) in settings.iter().filter(|(name, value)| is_comparable(name, value)) {
            let actual = match world.setting_of(&member, name).await {
                Ok(Some(actual)) if normalize(&actual) != normalize(wanted) => actual,
                // The setting took effect, or this Redis does not know it.
                Ok(_) => continue,
                Err(failure) => {
                    let summary = format!("assuming that {name} took effect");
                    caveat::add(world, summary, failure.to_string());
                    continue;
                }
            };

            let reason = describe_no_effect(name, wanted, &member.name, &actual);
            let workload = &member.server.id.workload;
            if *workload == workload_under_test {
                return Err(Failure::skipped(reason));
            }
            caveat::add(world, format!("with {name} unchanged in {}", workload.name), reason);
        }
    }
    Ok(())
}

fn describe_no_effect(name: &str, wanted: &str, pod: &str, actual: &str) -> String {
    format!("setting {name} to {wanted:?} had no effect: {pod} runs with {actual:?}")
}

declare!(applied_with_these_settings: AppliesManifests);
/// Replaces lines of the Redis configuration by those below the step and applies the manifests,
/// without waiting for Redis.
#[when("the manifests are applied with these settings")]
async fn applied_with_these_settings(world: &mut World, step: &gherkin::Step) -> StepResult {
    apply_with_settings(world, BASE_MANIFESTS, step).await
}

declare!(redis_runs_with_these_settings: StartsRedis);
/// Replaces lines of the Redis configuration by those below the step and waits until Redis is
/// ready.
#[given("Redis runs with these settings")]
async fn redis_runs_with_these_settings(world: &mut World, step: &gherkin::Step) -> StepResult {
    apply_with_settings(world, BASE_MANIFESTS, step).await?;
    await_redis_with_settings(world, step).await
}

declare!(redis_runs_from_the_variant_with_these_settings: StartsRedis, MayAddPods, Names(1, "variant"));
/// Applies this overlay with the configuration lines below the step and waits until Redis is ready.
#[given(expr = "Redis runs from the variant {string} with these settings")]
async fn redis_runs_from_the_variant_with_these_settings(
    world: &mut World,
    step: &gherkin::Step,
    variant: String,
) -> StepResult {
    apply_with_settings(world, &variant, step).await?;
    await_redis_with_settings(world, step).await.map_err(|failure| failure.in_variant(&variant))
}

declare!(its_container_may_have: Implies("the setting 'maxmemory' of each master is present"));
/// Compares the container's memory limit with `maxmemory`. With 300, the limit is three times as
/// high.
#[then(expr = "its container may have {int} percent of maxmemory")]
async fn its_container_may_have(world: &mut World, percent: u64) -> StepResult {
    let object = world.stage.redis_object()?;
    let redis = world.stage.redis()?;
    let place = world.stage.place_of_field("/resources/limits/memory");

    let pointer = format!("{}/resources/limits/memory", redis.container_pointer());
    let limit_bytes =
        object.json.pointer(&pointer).and_then(Quantity::parse_limit).map(Quantity::units);
    let maxmemory: Option<u64> = world.first_master_setting("maxmemory").await?.parse().ok();
    let (Some(limit_bytes), Some(maxmemory @ 1..)) = (limit_bytes, maxmemory) else {
        return Err(Failure::violated("its memory is not limited, or its data is not")
            .titled("the container has no memory limit, or Redis has no maxmemory")
            .pointing_to(place));
    };

    let actual_percent = limit_bytes * 100 / maxmemory;
    if actual_percent == percent {
        return Ok(());
    }
    Err(Failure::violated(format!("it may have {actual_percent} percent"))
        .titled(&format!(
            "the memory limit is {actual_percent} percent of maxmemory, expected {percent}"
        ))
        .pointing_to(place))
}

declare!(maxmemory_is_below_the_limit: Implies("the setting 'maxmemory' of each master is present"));
/// If the container has a memory limit, `maxmemory` must be set and below it. Otherwise Redis is
/// killed before it evicts keys. Unsafe fix without `maxmemory`: Set `maxmemory` to at most two
/// thirds of the memory limit. Fix otherwise: Raise the memory limit to at least 1.5 times
/// `maxmemory`.
#[then("maxmemory is below the memory limit of its container")]
async fn maxmemory_is_below_the_limit(world: &mut World) -> StepResult {
    let redis = world.stage.redis()?.role;
    // If Redis did not start, check the manifests instead. `redis.maxmemory()` is `None` if they do
    // not reveal the value, as when a start script computes it.
    if world.stage.reads_only_files
        && let Some(maxmemory_in_manifests) = redis.maxmemory()
    {
        let on_no_pod = "";
        return match world.stage.memory_limit(&redis.server.id)? {
            Some(limit) => limit.must_exceed(maxmemory_in_manifests, on_no_pod),
            None => Ok(()),
        };
    }

    let masters = world.every_master().await?;
    let mut failures = Vec::new();
    for master in &masters {
        let on_pod = master.message_suffix(&masters);
        let limit = world.stage.memory_limit(&master.server.id)?;
        let maxmemory = world.setting_of(master, "maxmemory").await?;

        let Some(limit) = limit else {
            // With neither a memory limit nor `maxmemory`, a pass would prove nothing. An unmet
            // premise lets the scenario go on, but keeps it from passing.
            let has_maxmemory = maxmemory.as_deref() != Some("0");
            world.require_premise(
                Premise::AtLeastOne("maxmemory and no memory limit"),
                has_maxmemory,
            );
            caveat::add(
                world,
                "without a memory limit",
                format!("the container has no memory limit{on_pod} to compare maxmemory with"),
            );
            continue;
        };

        let maxmemory = maxmemory.as_deref().and_then(roles::bytes);
        if let Err(failure) = limit.must_exceed(maxmemory, &on_pod) {
            failures.push(failure);
        }
    }
    Failure::all(failures)
}

/// The `resources.limits.memory` of a container.
struct MemoryLimit {
    bytes: u64,
    place: Place,
}

impl MemoryLimit {
    /// Fails unless `maxmemory` is set and below this limit. `on_pod` is a part of the message,
    /// such as ` on redis-1`, and may be empty.
    fn must_exceed(self, maxmemory: Option<u64>, on_pod: &str) -> StepResult {
        let Self { bytes, place } = self;
        // For Redis, a `maxmemory` of 0 is the same as none: it means no limit.
        let maxmemory = maxmemory.unwrap_or(0);
        if (1..bytes).contains(&maxmemory) {
            return Ok(());
        }

        let message = format!(
            "maxmemory is {maxmemory}{on_pod}, and the container's memory limit is {bytes} bytes"
        );
        Err(Failure::violated_at(place, message).titled(&format!(
            "maxmemory is {maxmemory} bytes, which is not below the memory limit of {bytes}"
        )))
    }
}

impl ScenarioStage {
    /// Returns the container's memory limit in the manifests, or `None` if it has no limit.
    fn memory_limit(&self, container: &roles::ContainerId) -> StepResult<Option<MemoryLimit>> {
        let manifests = self.set()?;
        let Some(object) = manifests.get(&container.workload) else {
            return Err(Failure::broken(format!("{} is not in its set", container.workload)));
        };

        let pointer = container.memory_limit_pointer(object);
        let bytes = object.at(&pointer).and_then(Quantity::parse_limit).map(Quantity::units);
        Ok(bytes.map(|bytes| MemoryLimit { bytes, place: object.place_of(&pointer) }))
    }
}

/// One of the `save` rules of each running master must fire by then. It may have other rules too.
/// Fix: Add `save {1} {2}`.
#[then(expr = "Redis takes a snapshot after {int} seconds if {int} keys changed")]
async fn redis_takes_a_snapshot(world: &mut World, seconds: u64, changes: u64) -> StepResult {
    let outcome =
        check_setting_of_masters(world, "save", |save| any_rule_fires(save, seconds, changes))
            .await;
    let Err(failure) = outcome else { return Ok(()) };

    // The title so far quotes the actual rules, such as `save is "3600 1"`.
    let actual_rules = failure.title().unwrap_or("save has other rules");
    let title =
        format!("{actual_rules}, expected the rule `{seconds} {changes}` or a stricter one");
    Err(failure.titled_if_violated(&title))
}

/// Whether a rule of the setting `save` fires after this many seconds and changed keys. Each rule
/// is a pair of numbers: the seconds, then the changes.
fn any_rule_fires(save: &str, seconds: u64, changes: u64) -> bool {
    let numbers: Vec<u64> =
        save.split_whitespace().map_while(|number| number.parse().ok()).collect();
    numbers
        .as_chunks()
        .0
        .iter()
        .any(|&[min_seconds, min_changes]| min_seconds <= seconds && min_changes <= changes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_takes_the_place_of_the_one_that_sets_the_same() {
        let text = "apiVersion: v1\nkind: ConfigMap\nmetadata: { name: a }\ndata: { redis.conf: \
                    \"maxmemory 1gb\\nmaxmemory-policy noeviction\\n\" }\n";
        let mut set = ManifestSet::parse(text, std::path::Path::new("a.yaml")).expect("manifests");
        paste_settings(&mut set, "\nmaxmemory 4gb  # more\n")
            .unwrap_or_else(|failure| panic!("{failure}"));
        assert_eq!(
            set.objects[0].json["data"]["redis.conf"],
            "maxmemory 4gb  # more\nmaxmemory-policy noeviction\n"
        );
        assert!(paste_settings(&mut set, "appendonly no").is_err());
    }
}
