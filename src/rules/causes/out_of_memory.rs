//! The kernel kills a container that exceeds its memory limit.

use crate::{
    manifest::{Edit, Source, applications::Use},
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{
        Event,
        capacity::size,
        result::{Limit, SymptomKind},
        view::ProblemKind,
        wordings::Logged,
    },
    verdicts::finding::Finding,
};

pub(in crate::rules) const RULE: Rule = Rule {
    id: "out-of-memory",
    title: "A container can exceed its memory limit and be killed",
    explanation: "The container ended as `OOMKilled`. Redis needs memory beyond `maxmemory` for \
                  buffers and for the fork that saves.",
    fix: "Raise the memory limit, or keep less data.",
    predict,
    confirm,
    check: in_thousandths,
    example: Some([
        "redis.conf: maxmemory 1gb\ncontainer: {resources: {limits: {memory: 1Gi}}}",
        "redis.conf: maxmemory 1gb\ncontainer: {resources: {limits: {memory: 2Gi}}}",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let observation = context.observation;
    let is_consequence =
        observation.is_oom_killed() && matches!(context.symptom.kind, SymptomKind::NotRecovered(_));
    if let Some(capacity) =
        context.limit(Limit::Memory).or(observation.capacity.as_ref().filter(|_| is_consequence))
    {
        let verb = if observation.is_oom_killed() {
            "Redis is OOM-killed"
        } else {
            "Redis would be OOM-killed"
        };
        let child = observation.logged(Logged::ChildKilled);
        let explanation = explain(
            context.explain(verb),
            context.facts,
            capacity.maxmemory_bytes,
            capacity.memory_limit_bytes?,
        );
        return Some(explanation.quote(child).predicted_if(!observation.is_oom_killed()));
    }
    context
        .problem_of(&[ProblemKind::Crash, ProblemKind::NotReady])
        .filter(|_| context.is_down())?;
    context.member()?.last_exit.as_ref().filter(|(reason, _)| reason == "OOMKilled")?;
    let why = format!("the container {} runs out of memory: OOMKilled", context.server().id.name);
    in_thousandths(context.facts)
        .or_else(|| Some(context.explain(why).at(context.field("resources/limits/memory"))))
}

/// The number of a memory limit such as `512m`.
fn thousandths<'a>(facts: &Facts<'a>) -> Option<&'a str> {
    facts
        .value("resources/limits/memory")?
        .as_str()?
        .strip_suffix('m')
        .filter(|number| number.len() < 7 && *number != "0")
}

fn in_thousandths(facts: &Facts<'_>) -> Option<Explanation> {
    let number = thousandths(facts)?;
    let why = format!(
        "the container cannot start: the memory limit {number}m is {number} thousandths of a byte"
    );
    Some(
        facts
            .warn_at("resources/limits/memory", why)
            .fix(format!("Write `{number}Mi`."))
            .fails(Source::Written),
    )
}

fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let Some((maxmemory, limit)) = facts.redis.maxmemory().zip(facts.redis.memory_limit(facts.set))
    else {
        return Vec::new();
    };
    if thousandths(facts).is_some() || maxmemory.is_some_and(|maxmemory| maxmemory < limit / 10 * 9)
    {
        return Vec::new();
    }
    let matters = maxmemory.is_some()
        || facts.usage.kind().is_some_and(|kind| kind != Use::Cache)
        || super::memory_unbounded::grows(facts);
    vec![
        explain(facts.warn("Redis may be OOM-killed"), facts, maxmemory, limit)
            .of_event(Event::MemoryFull)
            .hint_if(!matters),
    ]
}

fn explain(
    start: Explanation,
    facts: &Facts<'_>,
    maxmemory: Option<u64>,
    limit: u64,
) -> Explanation {
    let server = facts.server(&start.subject, &facts.redis.server.id.name);
    let (sizes, fix) = match maxmemory {
        Some(bytes) => (
            format!("maxmemory is {} and the memory limit is {}", size(bytes), size(limit)),
            format!(
                "Raise the memory limit to {}Mi, or lower `maxmemory` to {}mb.",
                bytes.div_ceil(1 << 19),
                limit >> 21
            ),
        ),
        None => (
            format!("the memory limit is {} and maxmemory is not set", size(limit)),
            format!(
                "Set `maxmemory {}mb`. Check first that the data fits: Redis refuses writes above \
                 it.",
                limit >> 21
            ),
        ),
    };
    let why = format!("{} when it is full: {sizes}", start.why);
    Explanation { why, ..start }.at(facts.field(server, "resources/limits/memory")).fix(fix)
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    if thousandths(facts).is_some() {
        let in_mebibytes = |field: &str| {
            facts.set_in_container(
                field,
                format!("{}Mi", facts.value(field)?.as_str()?.strip_suffix('m')?),
            )
        };
        return Some(
            ["resources/limits/memory", "resources/requests/memory"]
                .into_iter()
                .filter_map(in_mebibytes)
                .collect(),
        );
    }
    let limit = facts.redis.memory_limit(facts.set)?;
    let Some(bytes) = facts.redis.maxmemory()? else {
        return facts.configure("maxmemory", &format!("{}mb", limit >> 21));
    };
    let mebibytes = bytes.saturating_mul(2).max(limit / 2 * 3).div_ceil(1 << 20);
    Some(vec![facts.set_in_container("resources/limits/memory", format!("{mebibytes}Mi"))?])
}
