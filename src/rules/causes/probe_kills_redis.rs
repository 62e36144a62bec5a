//! A liveness or startup probe restarts the container.

use crate::{
    manifest::Edit,
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{Event, capacity::size, result::Limit, view::ProblemKind, wordings::Logged},
    verdicts::finding::{Finding, FixKind},
};
use serde_json::json;

pub(super) const RULE: Rule = Rule {
    id: "probe-kills-redis",
    title: "A probe can restart a working server",
    explanation: "Redis answers `LOADING` until it has read its files. A probe that gives up \
                  sooner restarts it, and loading begins again. A probe that can never pass has \
                  the same effect.",
    fix: "Add a `startupProbe` that allows for the loading time, or let the liveness probe accept \
          `LOADING`.",
    confirm,
    check,
    doubts: Event::ALL,
    example: Some([
        "redis.conf: maxmemory 8gb\ncontainer: {livenessProbe: {exec: {command: [sh, -c, \
         'redis-cli ping | grep PONG']}}}",
        "redis.conf: maxmemory 8gb\ncontainer: {livenessProbe: {exec: {command: [redis-cli, \
         ping]}}}",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    if let Some(probe) =
        context.limit(Limit::LoadingTime).and_then(|capacity| capacity.probe_against_loading())
    {
        let kill = context
            .observation
            .warnings
            .iter()
            .find(|warning| warning.message.contains(&format!("failed {} probe", probe.kind)));
        let verb = if kill.is_some() { "kills" } else { "may kill" };
        let explanation = context.explain(format!(
            "the {} probe {verb} Redis while it loads a full data set",
            probe.kind
        ));
        let explanation = explanation
            .at(context.field(&format!("{}Probe", probe.kind)))
            .quote(kill.map(|kill| kill.message.as_str()));
        return Some(advise(context, explanation.predicted_if(kill.is_none()), &probe.kind));
    }
    context.problem_of(&[ProblemKind::Crash, ProblemKind::NotReady])?;
    // With any other exit code the process failed by itself.
    let member = context
        .member()
        .filter(|member| matches!(member.last_exit, None | Some((_, 0 | 137 | 143))))?;
    let (probe, warning) = context
        .observation
        .warnings
        .iter()
        .rev()
        .filter(|warning| warning.object == member.pod)
        .find_map(|warning| Some((warning.killing_probe(&member.container)?, warning)))?;
    let loading = context
        .logs()
        .rev()
        .take(2)
        .any(|log| log.has(Logged::Initialized) && !log.has(Logged::Ready));
    let why = format!(
        "the {probe} probe kills {}{}",
        if member.is_sentinel { "Sentinel" } else { "Redis" },
        if loading { " while it loads its data" } else { "" }
    );
    let explanation = context
        .explain(why)
        .at(context.field(&format!("{probe}Probe")))
        .quote(warning.message.as_str());
    if loading {
        return Some(advise(context, explanation, probe));
    }
    let explanation = if probe == "startup" {
        explanation.fixed_by(FixKind::LongerStartupProbe)
    } else {
        explanation
    };
    Some(
        explanation
            .fix("Check the probe's command, port and password, and the time that it allows."),
    )
}

fn advise(context: &Context<'_>, explanation: Explanation, probe: &str) -> Explanation {
    let explanation = explanation.fixed_by(if probe == "startup" {
        FixKind::LongerStartupProbe
    } else {
        FixKind::NewStartupProbe
    });
    match context.field("startupProbe") {
        Some(_) if probe == "startup" => explanation
            .fix("Raise the `failureThreshold` of the startup probe to cover the loading time."),
        Some(_) => explanation.fix("Let the startup probe pass only when Redis answers `PONG`."),
        None => explanation,
    }
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let liveness = facts
        .value("livenessProbe")
        .filter(|_| facts.needs_pong("livenessProbe") == Some(true) && facts.is_persistent())?;
    let number = |field: &str, default| liveness[field].as_u64().unwrap_or(default);
    let seconds = number("initialDelaySeconds", 0)
        .saturating_add(number("failureThreshold", 3).saturating_mul(number("periodSeconds", 10)));
    let capacity = facts.redis.maxmemory().flatten().or(facts.redis.memory_limit(facts.set));
    let is_guarded =
        facts.value("startupProbe").is_some() && facts.needs_pong("startupProbe") != Some(false);
    let amount = capacity
        .map_or_else(|| "any amount of data".to_owned(), |bytes| format!("up to {}", size(bytes)));
    let why = format!(
        "the liveness probe may kill Redis while it loads: it allows {seconds} s for {amount}"
    );
    (!is_guarded && seconds < capacity.unwrap_or(USUAL_CAPACITY) / LOADED_PER_SECOND).then(|| {
        facts
            .warn_at("livenessProbe", why)
            .fixed_by(FixKind::NewStartupProbe)
            .hint_if(capacity.is_none())
    })
}

fn repair(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    if finding.fix.as_ref()?.kind? == FixKind::LongerStartupProbe {
        let threshold = facts.value("startupProbe")?["failureThreshold"].as_u64().unwrap_or(3);
        return Some(vec![facts.set_in_container(
            "startupProbe/failureThreshold",
            threshold.saturating_mul(10).max(60),
        )?]);
    }
    let liveness = facts.value("livenessProbe")?;
    let startup = json!({"exec": liveness.get("exec")?, "periodSeconds": 2, "timeoutSeconds": liveness["timeoutSeconds"].as_u64().unwrap_or(1), "failureThreshold": 300});
    Some(vec![facts.set_in_container("startupProbe", startup)?])
}

/// What a Redis without a limit is taken to hold.
const USUAL_CAPACITY: u64 = 1 << 30;
/// Bytes of small keys that a fast core loads.
const LOADED_PER_SECOND: u64 = 200 << 20;
