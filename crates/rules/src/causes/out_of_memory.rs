//! Rule: the kernel kills a container that exceeds its memory limit.
//!
//! The rule covers three cases: Redis outgrows the limit when it is full, a container is killed for
//! any other use of memory, or the limit is misspelt as `512m` for `512Mi`.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{Edit, FactSource, applications::Use};
use redis_conformance_observation::{
    capacity::{Capacity, format_size},
    events::Event,
    result::{CapacityLimit, SymptomKind},
    view::ProblemKind,
    wordings::Logged,
};
use redis_conformance_verdicts::{finding::Finding, rule_ids};

pub(crate) const RULE: CauseRule = CauseRule {
    id: rule_ids::OUT_OF_MEMORY,
    title: "A container can exceed its memory limit and be killed",
    explanation: "The container ended as `OOMKilled`. Redis needs memory beyond `maxmemory` for \
                  buffers and for the fork that saves.",
    fix: "Raise the memory limit, or keep less data.",
    predict,
    confirm,
    check: explain_millibyte_limit,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "redis.conf: maxmemory 1gb\ncontainer: {resources: {limits: {memory: 1Gi}}}",
        "redis.conf: maxmemory 1gb\ncontainer: {resources: {limits: {memory: 2Gi}}}",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

const LIMIT_FIELD: &str = "resources/limits/memory";
const MEBIBYTE: u64 = 1 << 20;

/// A limit with the suffix `m` and at most this many digits, such as `512m`, is taken for a
/// misspelt `Mi`. To Kubernetes, `m` means thousandths of a byte.
const MAX_MILLIBYTE_DIGITS: usize = 6;

fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    // The test filled Redis with data, and its measurements show that the limit is too low.
    if let Some(capacity) = context.capacity_at_limit(CapacityLimit::Memory) {
        return explain_full_redis(context, capacity);
    }

    // The test filled Redis with data, and Redis was killed and did not come back.
    let observation = context.observation;
    let stays_down_after_kill =
        observation.is_oom_killed() && matches!(context.symptom.kind, SymptomKind::NotRecovered(_));
    if stays_down_after_kill && let Some(capacity) = &observation.capacity {
        return explain_full_redis(context, capacity);
    }

    explain_killed_container(context)
}

/// Explains that the data of a full Redis does not fit into the memory limit. `capacity` has the
/// sizes that the test measured when it filled Redis.
fn explain_full_redis(context: &SymptomContext<'_>, capacity: &Capacity) -> Option<Explanation> {
    let limit = capacity.memory_limit_bytes?;
    let was_killed = context.observation.is_oom_killed();
    let outcome = if was_killed { "Redis is OOM-killed" } else { "Redis would be OOM-killed" };

    let explanation =
        add_sizes_and_fix(context.explain(outcome), context.facts, capacity.maxmemory_bytes, limit);
    // The kernel may kill only the child process that Redis forks to save its data.
    let killed_child_line = context.observation.logged(Logged::ChildKilled);
    Some(explanation.quote(killed_child_line).predicted_if(!was_killed))
}

/// Explains a container that is down, and whose last run ended as `OOMKilled`.
fn explain_killed_container(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !context.has_problem(&[ProblemKind::Crash, ProblemKind::NotReady]) || !context.is_down() {
        return None;
    }
    let (exit_reason, _exit_code) = context.affected_member()?.last_exit.as_ref()?;
    if exit_reason != "OOMKilled" {
        return None;
    }

    if let Some(explanation) = explain_millibyte_limit(context.facts) {
        return Some(explanation);
    }
    let name = context.facts.written_name(&context.server().id.name);
    let why = format!("the container {name} runs out of memory: OOMKilled");
    Some(context.explain(why).at(context.place_of_field(LIMIT_FIELD)))
}

/// Returns the number in a memory limit such as `512m`, which means thousandths of a byte.
fn millibyte_limit<'a>(facts: &ManifestFacts<'a>) -> Option<&'a str> {
    let number = facts.field_value(LIMIT_FIELD)?.as_str()?.strip_suffix('m')?;
    let is_typo = number.len() <= MAX_MILLIBYTE_DIGITS && number != "0";
    is_typo.then_some(number)
}

fn explain_millibyte_limit(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let number = millibyte_limit(facts)?;
    let why = format!(
        "the container cannot start: the memory limit {number}m is {number} thousandths of a byte"
    );
    let fix = format!("Write `{number}Mi`.");
    Some(facts.blame_field(LIMIT_FIELD, why).fix(fix).mark_as_failure(FactSource::Written))
}

/// Warns if `maxmemory` is not set, or leaves less than a tenth of the memory limit free.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    // The outer `None` means that `maxmemory` is unknown, and the inner one that it is not set.
    let Some(maxmemory) = facts.redis.maxmemory() else { return Vec::new() };
    let Some(limit) = facts.redis.memory_limit(facts.objects) else { return Vec::new() };
    let ninety_percent_of_limit = limit / 10 * 9;
    let has_headroom = maxmemory.is_some_and(|bytes| bytes < ninety_percent_of_limit);
    if has_headroom || millibyte_limit(facts).is_some() {
        return Vec::new();
    }

    // Without a sign that this Redis fills up or must keep its data, the warning is only a hint.
    let is_queue_or_store = facts.usage.kind().is_some_and(|kind| kind != Use::Cache);
    let is_likely_to_matter = maxmemory.is_some()
        || is_queue_or_store
        || super::memory_unbounded::is_expected_to_fill(facts);
    let explanation =
        add_sizes_and_fix(facts.blame_redis("Redis may be OOM-killed"), facts, maxmemory, limit);
    vec![explanation.for_event(Event::MemoryFull).only_hint_if(!is_likely_to_matter)]
}

/// Appends both sizes to the cause, and advises a memory limit of twice `maxmemory`.
fn add_sizes_and_fix(
    explanation: Explanation,
    facts: &ManifestFacts<'_>,
    maxmemory: Option<u64>,
    limit: u64,
) -> Explanation {
    let half_limit_mib = limit / 2 / MEBIBYTE;
    let (sizes, fix) = if let Some(bytes) = maxmemory {
        // This is twice `maxmemory` in mebibytes, rounded up.
        let double_maxmemory_mib = bytes.div_ceil(MEBIBYTE / 2);
        let sizes = format!(
            "maxmemory is {} and the memory limit is {}",
            format_size(bytes),
            format_size(limit)
        );
        let fix = format!(
            "Raise the memory limit to {double_maxmemory_mib}Mi, or lower `maxmemory` to \
             {half_limit_mib}mb."
        );
        (sizes, fix)
    } else {
        let sizes = format!("the memory limit is {} and maxmemory is not set", format_size(limit));
        let fix = format!(
            "Set `maxmemory {half_limit_mib}mb`. Check first that the data fits: Redis refuses \
             writes above it."
        );
        (sizes, fix)
    };

    // Point at the limit in the workload that the explanation blames.
    let blamed_workload = &explanation.subject;
    let container_name = &facts.redis.server.id.name;
    let server = facts.server(blamed_workload, container_name);
    let place = facts.place_of_field(server, LIMIT_FIELD);
    let why = format!("{} when it is full: {sizes}", explanation.why);
    Explanation { why, ..explanation }.at(place).fix(fix)
}

/// Corrects the suffix `m`, or sets `maxmemory` if it is not set, or else raises the memory limit.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    if millibyte_limit(facts).is_some() {
        let fields = [LIMIT_FIELD, "resources/requests/memory"];
        return Some(fields.iter().filter_map(|field| correct_suffix(facts, field)).collect());
    }

    let limit = facts.redis.memory_limit(facts.objects)?;
    let Some(maxmemory) = facts.redis.maxmemory()? else {
        // `maxmemory` is known not to be set.
        let half_limit_mib = limit / 2 / MEBIBYTE;
        return facts.set_redis_setting("maxmemory", &format!("{half_limit_mib}mb"));
    };

    // The new limit is twice `maxmemory`, and at least one and a half times the old limit.
    let new_limit = maxmemory.saturating_mul(2).max(limit / 2 * 3);
    let new_limit_mib = new_limit.div_ceil(MEBIBYTE);
    let workload = facts.redis_workload()?;
    let pointer = facts.redis.server.id.memory_limit_pointer(workload);
    Some(vec![Edit::set(workload, &pointer, format!("{new_limit_mib}Mi"))])
}

/// Changes the suffix of a quantity from `m` to `Mi`. Returns `None` if it has another suffix.
fn correct_suffix(facts: &ManifestFacts<'_>, field: &str) -> Option<Edit> {
    let number = facts.field_value(field)?.as_str()?.strip_suffix('m')?;
    facts.set_in_container(field, format!("{number}Mi"))
}
