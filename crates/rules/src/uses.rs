//! Weighs findings by what a Redis is used for: a cache may lose its data, a queue and a store may
//! not.
//!
//! The user may state the use in `redis-conformance.yaml`. Otherwise it is inferred from the
//! clients and the settings, or it stays unknown.
//!
//! A draft's *impact* says how serious it is: a hint, a risk or a failure.

use crate::{
    Category, ManifestFacts, category,
    causes::{
        data_on_temporary_volume, handover_without_pause, memory_unbounded, snapshot_only,
        split_brain_writes, too_few_sentinels,
    },
    context::SymptomContext,
    draft::FindingDraft,
    severity::FindingImpact,
};
use redis_conformance_manifest::{
    FactSource,
    applications::{RedisPurpose, RedisUsage, Use, UseOrigin},
    compose::Development,
    roles::Redis,
};
use redis_conformance_observation::{
    events::{Event, EventNeeds, FilledResource},
    result::Severity,
};
use redis_conformance_verdicts::{
    Verdict,
    finding::{Basis, Finding},
};
use std::{cmp::Reverse, collections::BTreeMap};

/// If Redis takes a snapshot at least this often, the user has evidently chosen to accept the loss
/// of the writes in between.
const FREQUENT_SNAPSHOT_SECONDS: u64 = 60;

/// Returns a sort key that puts the most important findings first. The severity decides first, and
/// accepted findings come after the others. Then an open port, failing clients and lost data come
/// before the rest.
pub fn priority(finding: &Finding) -> impl Ord + use<> {
    let category = category(&finding.id);
    let topics = [
        matches!(category, Category::OpenPort | Category::OpenLogin),
        category == Category::Client,
        category.is_loss_or_eviction(),
    ];
    Reverse((finding.severity, finding.accepted.is_none(), topics))
}

/// Whether lost data is acceptable for this Redis, judging by its use or else by its settings.
pub fn tolerates_loss(usage: &RedisUsage, redis: &Redis) -> bool {
    // `hides_findings` is off with `--all-findings`, for example. Every loss then counts, whatever
    // the use is.
    if !usage.hides_findings {
        return false;
    }
    if usage.development.is_some() {
        return true;
    }
    match usage.kind() {
        Some(kind) => kind == Use::Cache,
        None => saves_often(redis),
    }
}

/// Whether this Redis is no replica, and frequently saves every change to a volume that outlives
/// the pod.
fn saves_often(redis: &Redis) -> bool {
    let is_frequent =
        |&(seconds, changes): &(u64, u64)| seconds <= FREQUENT_SNAPSHOT_SECONDS && changes <= 1;
    redis.data.volume.outlives_the_pod()
        && !redis.replicates
        && redis.server.config.saves().iter().any(is_frequent)
}

/// Returns the use that the config file states, if any.
///
/// It is ignored for a Redis that is only for development. An entry such as `redis: store` matches
/// by name in every manifest file, so it would also hit the `redis` of `compose.dev.yaml`.
fn stated_use(usage: &RedisUsage) -> Option<Use> {
    if usage.is_stated() && usage.development.is_none() { usage.kind() } else { None }
}

/// Returns the impact of a symptom. Lost data is at most a risk for a Redis that is stated to be a
/// cache. It is a failure at an event that the stated use must survive, at the restore of a backup,
/// and if a broker loses all its jobs.
pub(super) fn symptom_impact(context: &SymptomContext<'_>) -> FindingImpact {
    let impact = FindingImpact::from(context.symptom.severity);
    if !context.symptom.kind.is_loss() {
        return impact;
    }
    if stated_use(context.facts.usage) == Some(Use::Cache) {
        return impact.min(FindingImpact::Risk);
    }

    let Some(event) = context.observation.event else { return impact };
    // At an opt-in event the fate covers every write. At any other, the settings decide how many
    // writes from during the event may be lost.
    let decides_fate = context.lost_earlier_writes() || event.is_opt_in();
    let matters = must_keep_data(context, event) || broker_loses_all_jobs(context, event);
    if decides_fate && matters && impact == FindingImpact::Risk {
        FindingImpact::Failure
    } else {
        impact
    }
}

/// Whether this Redis must not lose data at the event.
fn must_keep_data(context: &SymptomContext<'_>, event: Event) -> bool {
    if event.spec().needs == EventNeeds::Restore {
        return true;
    }
    if event.changes_manifests() {
        return false;
    }
    match stated_use(context.facts.usage) {
        Some(Use::Store) => true,
        Some(Use::Queue) => {
            is_routine(event) || context.observation.event_fills(FilledResource::Memory)
        }
        _ => false,
    }
}

/// Whether the event is an everyday one. Those that stop or cordon nodes, change the manifests or
/// run only on request (opt-in) are not.
fn is_routine(event: Event) -> bool {
    !event.spec().disrupts_nodes && !event.changes_manifests() && !event.is_opt_in()
}

/// Whether a broker that saves its data has lost all of it at a routine restart. This is the only
/// failure that follows from an inferred use.
///
/// A kill does not count: it loses all writes of the test, but only the last jobs in production. A
/// team that turns saving off has chosen the loss.
fn broker_loses_all_jobs(context: &SymptomContext<'_>, event: Event) -> bool {
    let Some(shard) = context.shard_with_lost_writes() else { return false };
    let saves = shard.persistence.append_only || shard.persistence.snapshots;
    let has_lost_all =
        shard.read_back.as_ref().is_some_and(|read_back| read_back.lost >= shard.acknowledged);
    let is_routine_restart = is_routine(event) && event.spec().graceful;

    let is_saving_broker = context.facts.usage.is_production_broker && saves;
    is_saving_broker && is_routine_restart && has_lost_all
}

/// Adjusts the impact and the advice of a draft to the use of its Redis.
pub(super) fn weigh_by_use(facts: &ManifestFacts<'_>, draft: &mut FindingDraft) {
    let usage = facts.usage;
    if draft.category == Category::NoAppendOnlyFile {
        keep_restore_working(usage, &mut draft.finding);
    }

    match &usage.purpose {
        Some(purpose) if has_forbidden_second_master(usage, draft) => {
            draft.raise(FindingImpact::Failure, FactSource::Observed);
            draft.finding.evidence.push(format!("Redis is used as {purpose}"));
        }
        Some(purpose) if matters_for(purpose.kind, draft) => {
            emphasize_for_use(usage, purpose, draft);
        }
        None if usage.hides_findings && draft.impact <= FindingImpact::Risk => {
            ask_for_use(facts, draft);
        }
        _ => {}
    }

    if usage.hides_findings && can_be_lowered_to_hint(facts, draft) {
        // Two masters give clients different answers, whatever the use.
        let had_two_masters =
            draft.is_from_rule(&split_brain_writes::RULE) && draft.finding.basis == Basis::Observed;
        draft.impact = if had_two_masters { FindingImpact::Risk } else { FindingImpact::Hint };
    }
}

/// Whether a run saw two writable masters in a stated queue or store, and a change to the manifests
/// would prevent or limit that. An upgrade does not count, because the old manifests cause it.
fn has_forbidden_second_master(usage: &RedisUsage, draft: &FindingDraft) -> bool {
    let must_keep_data = stated_use(usage).is_some_and(|kind| kind != Use::Cache);
    let is_second_master = draft.is_from_rule(&split_brain_writes::RULE)
        || draft.is_from_rule(&handover_without_pause::RULE);
    let is_at_upgrade = draft.finding.events.iter().any(|event| event.changes_manifests());
    let is_seen_at_fault = draft.finding.basis == Basis::Observed && !is_at_upgrade;
    must_keep_data && is_second_master && is_seen_at_fault
}

/// Whether the draft reports the lack of something that this use needs.
fn matters_for(redis_use: Use, draft: &FindingDraft) -> bool {
    if redis_use == Use::Cache {
        draft.category == Category::CacheNeed
    } else {
        draft.category.is_loss_or_eviction()
    }
}

/// Raises the impact of a draft that matters for the use, and names that use in the finding.
fn emphasize_for_use(usage: &RedisUsage, purpose: &RedisPurpose, draft: &mut FindingDraft) {
    let is_cache = purpose.kind == Use::Cache;
    let is_observed = draft.finding.basis == Basis::Observed;

    // The lack of something that a stated use needs is a failure. The exception is a loss that a
    // run has seen in a queue or a store: `symptom_impact` has already judged that by its event.
    let is_judged_by_event = is_observed && !is_cache;
    if stated_use(usage).is_some() && !is_judged_by_event {
        draft.raise(FindingImpact::Failure, FactSource::Written);
    }
    if draft.impact == FindingImpact::Risk {
        // Raising to the same impact only adds the source, which records how certain the use is.
        draft.raise(FindingImpact::Risk, purpose.source());
    }

    if purpose.kind == Use::Queue && draft.category.is_loss() {
        let consequence =
            if is_observed { " Queued jobs are lost." } else { " Queued jobs would be lost." };
        draft.finding.text.push_str(consequence);
    }
    if is_cache || purpose.origin != UseOrigin::Settings {
        draft.finding.evidence.push(format!("Redis is used as {purpose}"));
    }
}

/// Whether the draft can be lowered to a hint, because nothing shows that it matters for this
/// Redis.
fn can_be_lowered_to_hint(facts: &ManifestFacts<'_>, draft: &FindingDraft) -> bool {
    let usage = facts.usage;
    let is_about_data =
        draft.category.is_loss_or_eviction() || draft.category == Category::DataRisk;
    let is_about_cached_data = is_about_data && usage.kind() == Some(Use::Cache);
    let is_cache_left_behind =
        draft.category == Category::DataLeftBehind && stated_use(usage) == Some(Use::Cache);

    match draft.impact {
        FindingImpact::Unknown => return false,
        // A failure means that the manifests try to keep the data and do not manage to. That is
        // harmless only if the user has stated that Redis is a cache. An inferred use is not
        // enough.
        FindingImpact::Failure => return is_about_cached_data && usage.is_stated(),
        FindingImpact::Risk if is_cache_left_behind => return true,
        FindingImpact::Risk | FindingImpact::Hint => {}
    }

    if usage.development == Some(Development::Named) {
        // The name of its file, folder or profile says that this Redis is only for development.
        true
    } else if usage.development.is_some() {
        // The signs of development are weaker, so findings about security, for example, still
        // count.
        is_about_data
            || draft.category == Category::CacheNeed
            || draft.is_from_rule(&too_few_sentinels::RULE)
    } else if usage.kind().is_some() {
        is_about_cached_data
    } else {
        draft.category.is_loss() && !tries_to_keep_data(facts, draft)
    }
}

/// Whether the manifests show an intention to keep the data, which this loss defeats. An example is
/// `appendonly yes` without a volume.
fn tries_to_keep_data(facts: &ManifestFacts<'_>, loss: &FindingDraft) -> bool {
    let server = &facts.redis.server;

    // A setting that a vendor's image makes by default is located at the `image` field. It shows
    // no intention of the user.
    let image_place = facts
        .redis_workload()
        .map(|object| object.place_of(&format!("{}/image", server.id.pointer)));
    let setting_place = server.config.setting("appendonly").map(|setting| &setting.place);
    let is_image_default = !server.id.image.is_official() && setting_place == image_place.as_ref();
    let is_on_by_default = false;
    let turns_append_only_on =
        server.config.is_on("appendonly", is_on_by_default) && !is_image_default;
    if turns_append_only_on || facts.may_set(server, &["appendonly yes"]) {
        return true;
    }

    // A volume keeps the snapshots even without `appendonly`, so this loss does not defeat it.
    if loss.is_from_rule(&snapshot_only::RULE) {
        return false;
    }
    facts.redis.data.volume.outlives_the_pod() || facts.intended_claim(server).is_some()
}

/// Replaces the advice to turn the append-only file on, if the manifests restore a backup from a
/// snapshot. With `appendonly yes`, Redis would ignore that snapshot.
fn keep_restore_working(usage: &RedisUsage, finding: &mut Finding) {
    if let Some(restore) = &usage.restore
        && !restore.converts_snapshot
        && let Some(fix) = &mut finding.fix
    {
        fix.text = format!(
            "Save more often, such as with `save 60 1`. Keep `appendonly` off: with it, Redis \
             would ignore the backup of {}.",
            restore.container_title
        );
        fix.safe_for_existing_data = true;
    }
}

/// Adds a request to state the use of the Redis, if the advice differs between a cache and a store.
fn ask_for_use(facts: &ManifestFacts<'_>, draft: &mut FindingDraft) {
    let name = facts.redis_workload().map_or("", |workload| workload.written_name());
    let depends_on_use = draft.category.is_loss() || draft.is_from_rule(&memory_unbounded::RULE);
    if depends_on_use && let Some(fix) = &mut draft.finding.fix {
        fix.text.push_str(&format!(
            " For advice that suits this Redis, state its use in redis-conformance.yaml: `uses: \
             {{{name}: cache}}`, `queue` or `store`."
        ));
    }
}

/// Merges the findings about lost data into one, for each Redis of unknown use. The finding about
/// the volume is the one that stays, because the append-only file keeps little without a volume.
pub fn merge_loss_findings(verdict: &mut Verdict) {
    let loss_ids = [data_on_temporary_volume::RULE.id, snapshot_only::RULE.id];
    let mut losses_by_redis = BTreeMap::<_, Vec<&mut Finding>>::new();
    for scenario in &mut verdict.scenarios {
        let Some(survival) = scenario.survival.as_mut() else { continue };
        if survival.details.purpose.is_some() {
            continue;
        }
        let redis_key = (&scenario.system, &survival.redis, &survival.container);
        let findings = survival.details.findings.iter_mut();
        let losses = findings.filter(|finding| loss_ids.contains(&finding.id.as_str()));
        losses_by_redis.entry(redis_key).or_default().extend(losses);
    }

    for losses in losses_by_redis.into_values() {
        merge_into_volume_finding(losses);
    }
}

/// Replaces each loss of one Redis by the finding about its volume. Does nothing unless the Redis
/// has both a temporary volume and only snapshots, and all these findings are warnings.
fn merge_into_volume_finding(losses: Vec<&mut Finding>) {
    let are_all_warnings = losses.iter().all(|loss| loss.severity == Severity::Warning);
    let has_only_snapshots = losses.iter().any(|loss| loss.id == snapshot_only::RULE.id);
    if !are_all_warnings || !has_only_snapshots {
        return;
    }
    let Some(volume_loss) = losses.iter().find(|loss| loss.id != snapshot_only::RULE.id) else {
        return;
    };

    let mut merged = Finding::clone(volume_loss);
    merged
        .text
        .push_str(" A kill loses the writes since the last snapshot, because appendonly is off.");
    // Each copy keeps its own events. Reports show equal findings as one.
    for loss in losses {
        *loss = Finding { events: loss.events.clone(), ..merged.clone() };
    }
}
