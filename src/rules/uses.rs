//! Weighs findings by what a Redis is used for: a cache may lose its data, a queue and a store may
//! not.

use crate::{
    manifest::{
        Source,
        applications::{Origin, Purpose, Usage, Use},
        compose::Development,
        roles::Redis,
    },
    rules::{
        Category, Facts, category,
        causes::{
            data_on_temporary_volume, memory_unbounded, snapshot_only, split_brain_writes,
            too_few_sentinels,
        },
        context::Context,
        draft::Draft,
        severity::Impact,
    },
    survival::{
        Severity,
        events::{Fills, Needs},
        result::SymptomKind,
    },
    verdicts::{
        Verdict,
        finding::{Basis, Finding},
    },
};
use std::{cmp::Reverse, collections::BTreeMap};

/// The longest time between snapshots, in seconds, that counts as a chosen limit for the loss.
const FREQUENT_SNAPSHOTS: u64 = 60;

/// Sorts findings by how much they matter: by severity, then an open port, failing clients and lost
/// data before the rest.
pub(crate) fn priority(finding: &Finding) -> impl Ord + use<> {
    let category = category(&finding.id);
    let topics = [
        matches!(category, Category::OpenPort | Category::OpenLogin),
        category == Category::Client,
        category.is_loss_or_eviction(),
    ];
    Reverse((finding.severity, finding.accepted.is_none(), topics))
}

/// Whether the use or the files accept lost data.
pub(crate) fn tolerates_loss(usage: &Usage, redis: &Redis) -> bool {
    usage.hides_findings
        && (usage.development.is_some()
            || usage.kind().map_or_else(|| saves_often(redis), |kind| kind == Use::Cache))
}

fn saves_often(redis: &Redis) -> bool {
    let is_frequent =
        |&(seconds, changes): &(u64, u64)| seconds <= FREQUENT_SNAPSHOTS && changes <= 1;
    redis.data.volume.outlives_the_pod()
        && !redis.replicates
        && redis.server.config.saves().iter().any(is_frequent)
}

/// The use that the config file states. It names a Redis in every file, and is not meant for those
/// for development.
fn stated(usage: &Usage) -> Option<Use> {
    usage.kind().filter(|_| usage.is_stated() && usage.development.is_none())
}

/// The impact of a symptom. A loss is a failure at an event that the stated use must survive, and
/// at a restore.
pub(super) fn impact(context: &Context<'_>) -> Impact {
    let impact = Impact::from(context.symptom.severity);
    let is_loss =
        matches!(context.symptom.kind, SymptomKind::Lost { .. } | SymptomKind::LostInFlight { .. });
    if is_loss && stated(context.facts.usage) == Some(Use::Cache) {
        return impact.min(Impact::Risk);
    }
    let Some(event) = context
        .observation
        .event
        .filter(|_| matches!(context.symptom.kind, SymptomKind::Lost { .. }))
    else {
        return impact;
    };
    let is_needed = match stated(context.facts.usage).filter(|_| !event.changes_manifests()) {
        Some(Use::Store) => true,
        Some(Use::Queue) => {
            !event.spec().disruptive && !event.is_on_request()
                || context.observation.filled(Fills::Memory)
        }
        _ => false,
    };
    if impact == Impact::Risk && (is_needed || event.spec().needs == Needs::Restore) {
        Impact::Failure
    } else {
        impact
    }
}

pub(super) fn weigh(facts: &Facts<'_>, draft: &mut Draft) {
    let usage = facts.usage;
    if draft.category == Category::NoAppendOnlyFile {
        spare_restore(usage, &mut draft.finding);
    }
    match &usage.purpose {
        Some(purpose) if is_need(purpose.kind, draft) => name_need(usage, purpose, draft),
        None if usage.hides_findings && draft.impact <= Impact::Risk => ask_for_use(facts, draft),
        _ => {}
    }
    if usage.hides_findings && is_harmless(facts, draft) {
        // Two masters give clients different answers, whatever the use.
        let had_two_masters =
            draft.is(&split_brain_writes::RULE) && draft.finding.basis == Basis::Observed;
        draft.impact = if had_two_masters { Impact::Risk } else { Impact::Hint };
    }
}

fn is_need(kind: Use, draft: &Draft) -> bool {
    if kind == Use::Cache {
        draft.category == Category::CacheNeed
    } else {
        draft.category.is_loss_or_eviction()
    }
}

/// Says which use needs what is missing.
fn name_need(usage: &Usage, purpose: &Purpose, draft: &mut Draft) {
    let (is_cache, is_observed) =
        (purpose.kind == Use::Cache, draft.finding.basis == Basis::Observed);
    // The event decides the impact of an observed loss.
    if stated(usage).is_some() && (is_cache || !is_observed) {
        draft.raise(Impact::Failure, Source::Written);
    }
    if draft.impact == Impact::Risk {
        draft.raise(Impact::Risk, purpose.source());
    }
    if purpose.kind == Use::Queue && draft.category.is_loss() {
        draft.finding.text.push_str(if is_observed {
            " Queued jobs are lost."
        } else {
            " Queued jobs would be lost."
        });
    }
    if is_cache || purpose.origin != Origin::Settings {
        draft.finding.evidence.push(format!("Redis is used as {purpose}"));
    }
}

/// Whether nothing shows that it matters for this Redis.
fn is_harmless(facts: &Facts<'_>, draft: &Draft) -> bool {
    let (usage, is_of_data) =
        (facts.usage, draft.category.is_loss_or_eviction() || draft.category == Category::DataRisk);
    match (draft.impact, usage.kind()) {
        (Impact::Unknown, _) => false,
        (Impact::Risk, _)
            if draft.category == Category::DataLeftBehind && stated(usage) == Some(Use::Cache) =>
        {
            true
        }
        // The manifests set out to keep the data, which only the user can take back.
        (Impact::Failure, kind) => is_of_data && kind == Some(Use::Cache) && usage.is_stated(),
        _ if usage.development == Some(Development::Named) => true,
        _ if usage.development.is_some() => {
            is_of_data
                || draft.category == Category::CacheNeed
                || draft.is(&too_few_sentinels::RULE)
        }
        (_, Some(kind)) => is_of_data && kind == Use::Cache,
        (_, None) => draft.category.is_loss() && !tries_to_keep_data(facts, draft),
    }
}

/// Whether the manifests have a setting or a volume that this loss makes useless.
fn tries_to_keep_data(facts: &Facts<'_>, loss: &Draft) -> bool {
    let server = &facts.redis.server;
    let has_volume =
        || facts.redis.data.volume.outlives_the_pod() || facts.meant_claim(server).is_some();
    // An image's default has the location of the image.
    let image =
        facts.object().map(|object| object.place_of(&format!("{}/image", server.id.pointer)));
    let is_default = !server.id.image.is_official()
        && server.config.setting("appendonly").map(|setting| &setting.place) == image.as_ref();
    server.config.is_on("appendonly", false) && !is_default
        || facts.may_set(server, &["appendonly yes"])
        || !loss.is(&snapshot_only::RULE) && has_volume()
}

/// With the append-only file on, Redis would ignore the backup that the manifests restore.
fn spare_restore(usage: &Usage, finding: &mut Finding) {
    if let Some((restore, fix)) =
        usage.restore.as_ref().filter(|restore| !restore.converts).zip(finding.fix.as_mut())
    {
        fix.text = format!(
            "Save more often, such as with `save 60 1`. Keep `appendonly` off: with it, Redis \
             would ignore the backup of {}.",
            restore.by
        );
        fix.safe_for_existing_data = true;
    }
}

/// The advice for a cache and for a store differs.
fn ask_for_use(facts: &Facts<'_>, draft: &mut Draft) {
    let (name, depends) = (
        &facts.redis.server.id.workload.name,
        draft.category.is_loss() || draft.is(&memory_unbounded::RULE),
    );
    if let Some(fix) = draft.finding.fix.as_mut().filter(|_| depends) {
        fix.text.push_str(&format!(
            " For advice that suits this Redis, state its use in redis-conformance.yaml: `uses: \
             {{{name}: cache}}`, `queue` or `store`."
        ));
    }
}

/// A Redis of unknown use gets one finding for its losses: that of the volume, without which the
/// append-only file keeps little.
pub(crate) fn fold_losses(verdict: &mut Verdict) {
    let mut by_redis = BTreeMap::<_, Vec<&mut Finding>>::new();
    for scenario in &mut verdict.scenarios {
        let Some(survival) =
            scenario.survival.as_mut().filter(|survival| survival.details.purpose.is_none())
        else {
            continue;
        };
        let losses = survival.details.findings.iter_mut().filter(|finding| {
            [data_on_temporary_volume::RULE.id, snapshot_only::RULE.id]
                .contains(&finding.id.as_str())
        });
        by_redis
            .entry((&scenario.system, &survival.redis, &survival.container))
            .or_default()
            .extend(losses);
    }
    for losses in by_redis
        .into_values()
        .filter(|losses| losses.iter().all(|loss| loss.severity == Severity::Warning))
    {
        let (at_a_kill, of_volume): (Vec<_>, Vec<_>) =
            losses.iter().partition(|loss| loss.id == snapshot_only::RULE.id);
        let Some(mut folded) =
            at_a_kill.first().and(of_volume.first()).map(|loss| Finding::clone(loss))
        else {
            continue;
        };
        folded.text.push_str(
            " A kill loses the writes since the last snapshot, because appendonly is off.",
        );
        for loss in losses {
            *loss = Finding { events: loss.events.clone(), ..folded.clone() };
        }
    }
}
