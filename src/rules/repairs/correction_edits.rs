//! Applies the corrections of a failed step to objects in memory.

use super::concerned;
use crate::{
    manifest::{
        Edit, Index, ManifestSet, Roles, pointer,
        roles::{self, Server},
    },
    rules::Facts,
    verdicts::finding::{Correction, Finding},
};

/// The options of Sentinel whose line names a master.
pub(super) const OF_A_MASTER: [&str; 4] =
    ["quorum", "down-after-milliseconds", "failover-timeout", "parallel-syncs"];

/// Whether it is an option of Sentinel that advice can set.
pub(crate) fn is_of_sentinel(name: &str) -> bool {
    OF_A_MASTER.contains(&name) || ["resolve-hostnames", "announce-hostnames"].contains(&name)
}

/// The server that has this setting.
pub(super) fn server_of<'a>(facts: &Facts<'a>, name: &str) -> Option<&'a Server> {
    if is_of_sentinel(name) {
        facts.sentinels().into_iter().next().map(|sentinel| &sentinel.server)
    } else {
        Some(&facts.redis.server)
    }
}

/// The edits of the settings, and the addressed set after all corrections. `None` unless it then
/// has each value.
pub(super) fn apply(
    mut set: ManifestSet,
    facts: &Facts<'_>,
    finding: &Finding,
) -> Option<(Vec<Edit>, ManifestSet)> {
    let mut edits = Vec::new();
    for correction in &finding.fix.as_ref()?.corrections {
        match correction {
            Correction::Setting { name, value } => {
                edits
                    .extend(ask(&set, facts, finding, |facts| setting_edits(facts, name, value))??);
            }
            Correction::Field { object, pointer, value } => {
                let json = &mut set.objects.iter_mut().find(|own| own.key() == *object)?.json;
                match value {
                    Some(value) => _ = pointer::set(json, pointer, value.clone()),
                    None => _ = pointer::remove(json, pointer),
                }
            }
        }
    }
    let after = set.edited(&edits)?;
    has_all(&after, facts, finding).then_some((edits, after))
}

/// Whether a set has each value that the finding asks for.
pub(super) fn has_all(set: &ManifestSet, facts: &Facts<'_>, finding: &Finding) -> bool {
    let mut corrections = finding.fix.iter().flat_map(|fix| &fix.corrections);
    ask(set, facts, finding, |facts| corrections.all(|correction| has(facts, correction)))
        == Some(true)
}

/// Answers a question about the finding's Redis in another set.
fn ask<T>(
    set: &ManifestSet,
    facts: &Facts<'_>,
    finding: &Finding,
    question: impl FnOnce(&Facts<'_>) -> T,
) -> Option<T> {
    let index = Index::under(set, facts.set.root);
    let roles = Roles::of_index(&index);
    let redis = concerned(&roles, finding).next()?;
    Some(question(&Facts::new(&index, &roles, redis, facts.usage)))
}

pub(super) fn has(facts: &Facts<'_>, correction: &Correction) -> bool {
    match correction {
        Correction::Setting { name, value } => {
            written_value(facts, name).is_some_and(|written| is_same(&written, value))
        }
        Correction::Field { object, pointer, value } => {
            facts.set.get(object).is_some_and(|own| own.at(pointer) == value.as_ref())
        }
    }
}

fn is_same(one: &str, other: &str) -> bool {
    one == other || roles::bytes(one).is_some_and(|size| roles::bytes(other) == Some(size))
}

fn written_value(facts: &Facts<'_>, name: &str) -> Option<String> {
    let config = &server_of(facts, name)?.config;
    if is_of_sentinel(name) {
        config.sentinel_option(name)?.values.last().cloned()
    } else if name == "save" {
        Some(
            config
                .saves()
                .iter()
                .map(|(seconds, changes)| format!("{seconds} {changes}"))
                .collect::<Vec<_>>()
                .join(" "),
        )
    } else {
        Some(config.setting(name)?.values.join(" "))
    }
}

fn setting_edits(facts: &Facts<'_>, name: &str, value: &str) -> Option<Vec<Edit>> {
    let config = &server_of(facts, name)?.config;
    if is_of_sentinel(name) {
        let line = config.sentinel_option(name)?;
        let [.., before, old] = &line.values[..] else { return None };
        return Some(vec![Edit::replace(
            &line.place,
            "",
            &format!("{before} {old}"),
            format!("{before} {value}"),
        )]);
    }
    match config.setting(name).filter(|line| line.values.len() > 1) {
        Some(line) => Some(vec![Edit::replace(&line.place, name, &line.values.join(" "), value)]),
        None => facts.configure(name, value),
    }
}
