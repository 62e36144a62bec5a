//! Weighs findings by what a Redis is used for: a cache may lose its data, a queue and a store may not.

use crate::{
    manifest::{
        applications::{Origin, Usage, Use},
        roles::Redis,
    },
    rules::{Facts, context::Context},
    survival::{
        Severity,
        events::{Fills, Needs},
        result::SymptomKind,
    },
    verdict::{
        Verdict,
        finding::{Basis, Finding},
    },
};
use std::collections::BTreeMap;

/// The rules under which data is certain to be lost at some event.
const LOSSES: [&str; 4] = ["data-on-no-volume", "data-on-temporary-volume", "persistence-off", "snapshot-only"];
const EVICTIONS: [&str; 2] = ["eviction-drops-data", "cache-and-queue-share-redis"];
/// The other rules that matter only if the data does.
const RISKS: [&str; 11] = [
    "appendfsync-everysec",
    "appendfsync-no",
    "empty-master-wipes-replicas",
    "floating-image-tag",
    "grace-period-too-short",
    "memory-request-below-maxmemory",
    "old-data-not-persistent",
    "pods-overlap",
    "ready-while-loading",
    "sigterm-not-delivered",
    "split-brain-writes",
];
const CACHE_NEEDS: [&str; 4] = ["cache-without-eviction", "compose-no-restart-policy", "memory-unbounded", "pod-without-controller"];
/// The longest time between snapshots, in seconds, that counts as a chosen limit for the loss.
const FREQUENT_SNAPSHOTS: u64 = 60;

/// Whether lost data needs no finding.
pub(crate) fn tolerates_loss(usage: &Usage, redis: &Redis) -> bool {
    usage.hides_findings && usage.kind().map_or_else(|| usage.is_for_development || saves_often(redis), |kind| kind == Use::Cache)
}

fn saves_often(redis: &Redis) -> bool {
    let is_frequent = |&(seconds, changes): &(u64, u64)| seconds <= FREQUENT_SNAPSHOTS && changes <= 1;
    redis.data.volume.outlives_the_pod() && !redis.replicates && redis.server.config.saves().iter().any(is_frequent)
}

/// A loss is an error at an event that the stated use must survive, and at a restore.
pub(super) fn severity(context: &Context<'_>) -> Severity {
    let (usage, severity) = (context.facts.usage, context.symptom.severity);
    let Some(event) = context.observation.event.filter(|_| matches!(context.symptom.kind, SymptomKind::Lost { .. })) else {
        return severity;
    };
    let is_needed = match usage.kind().filter(|_| usage.is_stated() && !event.changes_manifests()) {
        Some(Use::Store) => true,
        Some(Use::Queue) => !event.spec().disruptive && !event.is_on_request() || context.observation.filled(Fills::Memory),
        _ => false,
    };
    if severity == Severity::Warning && (is_needed || event.spec().needs == Needs::Restore) { Severity::Error } else { severity }
}

pub(super) fn apply(facts: &Facts<'_>, findings: &mut Vec<Finding>) {
    let (usage, is) = (facts.usage, |finding: &Finding, ids: &[&str]| ids.contains(&finding.id.as_str()));
    let is_of_data = |finding: &Finding| is(finding, &LOSSES) || is(finding, &EVICTIONS) || is(finding, &RISKS);
    for finding in findings.iter_mut().filter(|finding| is(finding, &LOSSES[2..])) {
        spare_restore(usage, finding);
    }
    let Some(purpose) = &usage.purpose else {
        if usage.hides_findings {
            let is_accepted = |finding: &Finding| {
                usage.is_for_development && (is_of_data(finding) || is(finding, &CACHE_NEEDS))
                    || saves_often(facts.redis) && is(finding, &["snapshot-only"])
            };
            findings.retain(|finding| finding.severity > Severity::Warning || !is_accepted(finding));
            ask_for_use(facts, findings);
        }
        return;
    };
    if usage.is_for_tests {
        findings.retain(|finding| finding.severity > Severity::Warning);
    }
    if tolerates_loss(usage, facts.redis) {
        // An error says that the manifests set out to keep the data, which only the user can take back.
        findings.retain(|finding| !is_of_data(finding) || finding.severity > Severity::Warning && !usage.is_stated());
    }
    let is_cache = purpose.kind == Use::Cache;
    for finding in findings {
        let is_need = if is_cache { is(finding, &CACHE_NEEDS) } else { is(finding, &LOSSES) || is(finding, &EVICTIONS) };
        if is_need && usage.is_stated() && (is_cache || finding.basis == Basis::Predicted) {
            finding.severity = Severity::Error;
        }
        if is_need && purpose.kind == Use::Queue && is(finding, &LOSSES) {
            finding.text.push_str(if finding.basis == Basis::Observed { " Queued jobs are lost." } else { " Queued jobs would be lost." });
        }
        if is_need && (is_cache || purpose.origin != Origin::Settings) {
            finding.evidence.push(format!("Redis is used as {purpose}"));
        }
    }
}

/// With the append-only file on, Redis would ignore the backup that the manifests restore.
fn spare_restore(usage: &Usage, finding: &mut Finding) {
    if let Some((restore, fix)) = usage.restore.as_ref().filter(|restore| !restore.converts).zip(finding.fix.as_mut()) {
        fix.text = format!(
            "Save more often, such as with `save 60 1`. Keep `appendonly` off: with it, Redis would ignore the backup of {}.",
            restore.by
        );
        fix.safe_for_existing_data = true;
    }
}

/// Without a known use, the advice for a cache and for a store becomes one finding that asks for it.
fn ask_for_use(facts: &Facts<'_>, findings: &mut Vec<Finding>) {
    let is_loss = |finding: &Finding| finding.severity == Severity::Warning && LOSSES.contains(&finding.id.as_str());
    let unbounded = findings.iter().position(|finding| finding.id == "memory-unbounded");
    if let Some(unbounded) = unbounded.filter(|_| findings.iter().any(is_loss)).map(|index| findings.remove(index)) {
        findings.iter_mut().filter(|finding| is_loss(finding)).take(1).for_each(|loss| loss.text.extend([" ", &unbounded.text]));
    }
    let name = &facts.redis.server.id.workload.name;
    for fix in findings
        .iter_mut()
        .filter(|finding| is_loss(finding) || finding.id == "memory-unbounded")
        .filter_map(|finding| finding.fix.as_mut())
    {
        fix.text.push_str(&format!(
            " For advice that suits this Redis, state its use in redis-conformance.yaml: `uses: {{{name}: cache}}`, `queue` or `store`."
        ));
    }
}

/// A Redis of unknown use gets one finding for its losses: that of the volume, without which the append-only file keeps little.
pub(crate) fn fold_losses(verdict: &mut Verdict) {
    let mut by_redis = BTreeMap::<_, Vec<&mut Finding>>::new();
    for scenario in &mut verdict.scenarios {
        let Some(survival) = scenario.survival.as_mut().filter(|survival| survival.details.purpose.is_none()) else { continue };
        let losses = survival
            .details
            .findings
            .iter_mut()
            .filter(|finding| ["data-on-temporary-volume", "snapshot-only"].contains(&finding.id.as_str()));
        by_redis.entry((&scenario.system, &survival.redis, &survival.container)).or_default().extend(losses);
    }
    for losses in by_redis.into_values().filter(|losses| losses.iter().all(|loss| loss.severity == Severity::Warning)) {
        let (at_a_kill, of_volume): (Vec<_>, Vec<_>) = losses.iter().partition(|loss| loss.id == "snapshot-only");
        let Some(mut folded) = at_a_kill.first().and(of_volume.first()).map(|loss| Finding::clone(loss)) else { continue };
        folded.text.push_str(" A kill loses the writes since the last snapshot, because appendonly is off.");
        for loss in losses {
            *loss = Finding { events: loss.events.clone(), ..folded.clone() };
        }
    }
}
