//! Rule: the name of a Redis setting has a typing error.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::Edit;
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "misspelt-setting",
    title: "A setting has a typing error",
    explanation: "Redis exits at a setting that it does not know.",
    fix: "Correct the name.",
    confirm,
    check,
    bad_and_good_example: Some(["redis.conf: apendfsync always", "redis.conf: appendfsync always"]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// The largest edit distance that counts as a typing error.
const MAX_EDIT_DISTANCE: usize = 2;

/// Common settings, separated by spaces. No other real setting is within [`MAX_EDIT_DISTANCE`] of
/// them.
const COMMON_SETTINGS: &str = "appendonly appendfsync appendfilename dbfilename maxmemory \
                               maxmemory-policy maxclients requirepass masterauth replicaof \
                               protected-mode min-replicas-to-write min-replicas-max-lag \
                               replica-priority replica-announce-ip cluster-enabled \
                               cluster-node-timeout cluster-config-file tcp-keepalive databases \
                               loglevel daemonize";

/// A misspelt name in the configuration, and the setting that was meant.
struct Misspelling<'a> {
    written: &'a str,
    meant: &'static str,
}

/// Explains a crash in a test run, if the line that Redis refused has the misspelt name.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let Misspelling { written, meant } = find_misspelling(context.facts)?;
    let crash = super::container_does_not_start::explain_refused_line(context, written)?;
    Some(crash.fix(format!("Correct {written} to {meant}.")))
}

/// Predicts that crash from the manifests alone.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let Misspelling { written, meant } = find_misspelling(facts)?;
    let why = format!(
        "Redis would refuse to start: there is no setting {written}; did you mean {meant}?"
    );
    Some(facts.blame_setting(written, why).mark_as_failure(facts.settings_source()))
}

fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let Misspelling { written, meant } = find_misspelling(facts)?;
    let settings = facts.redis.server.config.settings(written);
    let edits = settings
        .iter()
        .map(|setting| Edit::replace(&setting.place, /* after */ "", written, meant));
    Some(edits.collect())
}

fn find_misspelling<'a>(facts: &ManifestFacts<'a>) -> Option<Misspelling<'a>> {
    let mut names = facts.redis.server.config.names();
    names.find_map(|written| Some(Misspelling { written, meant: meant_setting(written)? }))
}

/// Returns the common setting that `name` is a misspelling of, if any.
pub(crate) fn meant_setting(name: &str) -> Option<&'static str> {
    COMMON_SETTINGS.split(' ').find(|setting| is_misspelling_of(name, setting))
}

fn is_misspelling_of(name: &str, setting: &str) -> bool {
    if name == setting || name.len().abs_diff(setting.len()) > MAX_EDIT_DISTANCE {
        return false;
    }

    // Each letter that the setting lacks takes one edit. This is cheaper than the edit distance.
    let foreign_letters = name.chars().filter(|letter| !setting.contains(*letter)).count();
    foreign_letters <= MAX_EDIT_DISTANCE
        && strsim::damerau_levenshtein(name, setting) <= MAX_EDIT_DISTANCE
}
