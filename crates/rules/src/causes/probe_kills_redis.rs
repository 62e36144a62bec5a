//! Rule: a liveness or startup probe restarts a working server, typically while it loads its data.

use crate::{
    CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation, line_ends,
};
use redis_conformance_manifest::{Edit, roles::ScriptRole};
use redis_conformance_observation::{
    capacity::format_size, events::Event, result::CapacityLimit, view::ProblemKind,
    wordings::Logged,
};
use redis_conformance_verdicts::finding::{Finding, FixKind};
use serde_json::{Value, json};

pub(super) const RULE: CauseRule = CauseRule {
    id: "probe-kills-redis",
    title: "A probe can restart a working server",
    explanation: "Redis answers `LOADING` until it has read its files. A probe that gives up \
                  sooner restarts it, and loading begins again. A probe that can never pass has \
                  the same effect.",
    fix: "Add a `startupProbe` that allows for the loading time, or let the liveness probe accept \
          `LOADING`.",
    predict: |facts| {
        line_ends::predict(facts, &[ScriptRole::StartupProbe, ScriptRole::LivenessProbe])
    },
    confirm,
    check,
    // With this cause, only a run can show whether Redis keeps its data at these events.
    doubtful_events: Event::ALL,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "redis.conf: maxmemory 8gb\ncontainer: {livenessProbe: {exec: {command: [sh, -c, \
         'redis-cli ping | grep PONG']}}}",
        "redis.conf: maxmemory 8gb\ncontainer: {livenessProbe: {exec: {command: [redis-cli, \
         ping]}}}",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// The assumed size of the data if Redis has no memory limit.
const ASSUMED_DATA_BYTES: u64 = 1 << 30;
/// How fast Redis loads small keys on a fast core.
const LOADED_BYTES_PER_SECOND: u64 = 200 << 20;

// The defaults of Kubernetes for a probe.
const DEFAULT_FAILURE_THRESHOLD: u64 = 3;
const DEFAULT_PERIOD_SECONDS: u64 = 10;
const DEFAULT_TIMEOUT_SECONDS: u64 = 1;

// The exit codes of a process that a signal has ended.
const SIGKILL_EXIT: i32 = 137;
const SIGTERM_EXIT: i32 = 143;

/// Explains a full data set that takes too long to load, or else a restart that a probe has caused.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if let Some(capacity) = context.capacity_at_limit(CapacityLimit::LoadingTime)
        && let Some(probe) = capacity.probe_that_may_interrupt_loading()
    {
        return Some(explain_loading_time(context, &probe.kind));
    }
    explain_restart(context)
}

/// Explains that a full data set takes longer to load than the probe allows. `probe` is `startup`
/// or `liveness`.
fn explain_loading_time(context: &SymptomContext<'_>, probe: &str) -> Explanation {
    let kill_message = format!("failed {probe} probe");
    let warnings = &context.observation.warnings;
    let kill_warning = warnings.iter().find(|warning| warning.message.contains(&kill_message));

    let verb = if kill_warning.is_some() { "kills" } else { "may kill" };
    let explanation = context
        .explain(format!("the {probe} probe {verb} Redis while it loads a full data set"))
        .at(context.place_of_field(&format!("{probe}Probe")))
        .quote(kill_warning.map(|kill_warning| kill_warning.message.as_str()))
        .predicted_if(kill_warning.is_none());
    advise_startup_probe(context, explanation, probe)
}

/// Explains a container that crash-loops or is not ready, if the kubelet killed it because of a
/// probe.
fn explain_restart(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !context.has_problem(&[ProblemKind::Crash, ProblemKind::NotReady]) {
        return None;
    }

    // The member is the Redis or Sentinel container with the symptom. If the kubelet stops it, it
    // ends by a signal or shuts down with 0. Any other exit code means that it failed by itself.
    let member = context.affected_member()?;
    if let Some((_reason, exit_code)) = &member.last_exit
        && ![0, SIGKILL_EXIT, SIGTERM_EXIT].contains(exit_code)
    {
        return None;
    }

    let newest_first = context.observation.warnings.iter().rev();
    let (probe, warning) = newest_first
        .filter(|warning| warning.object == member.pod)
        .find_map(|warning| Some((warning.killing_probe(&member.container)?, warning)))?;

    let role =
        if probe == "startup" { ScriptRole::StartupProbe } else { ScriptRole::LivenessProbe };
    if let Some(explanation) =
        line_ends::explain_failed(context.facts, context.server(), Some(&member.container), role)
    {
        return Some(explanation.quote(warning.message.as_str()));
    }

    // Each start of the container has its own log, so the killed process may be the last but one.
    // Redis loads its data between the log lines `Initialized` and `Ready`.
    let mut last_two_logs = context.logs().rev().take(2);
    let was_loading =
        last_two_logs.any(|log| log.has(Logged::Initialized) && !log.has(Logged::Ready));

    let program = if member.is_sentinel { "Sentinel" } else { "Redis" };
    let when = if was_loading { " while it loads its data" } else { "" };
    let mut explanation = context
        .explain(format!("the {probe} probe kills {program}{when}"))
        .at(context.place_of_field(&format!("{probe}Probe")))
        .quote(warning.message.as_str());
    if was_loading {
        return Some(advise_startup_probe(context, explanation, probe));
    }

    if probe == "startup" {
        explanation = explanation.fixed_by(FixKind::LongerStartupProbe);
    }
    let fix = "Check the probe's command, port and password, and the time that it allows.";
    Some(explanation.fix(fix))
}

/// Advises a startup probe that covers the loading time. `probe` is the kind of probe that failed.
fn advise_startup_probe(
    context: &SymptomContext<'_>,
    explanation: Explanation,
    probe: &str,
) -> Explanation {
    let fix_kind =
        if probe == "startup" { FixKind::LongerStartupProbe } else { FixKind::NewStartupProbe };
    let explanation = explanation.fixed_by(fix_kind);

    match context.place_of_field("startupProbe") {
        Some(_) if probe == "startup" => explanation
            .fix("Raise the `failureThreshold` of the startup probe to cover the loading time."),
        // The liveness probe failed, so the startup probe passed before the data was loaded.
        Some(_) => explanation.fix("Let the startup probe pass only when Redis answers `PONG`."),
        // The rule's general advice, to add a startup probe, fits.
        None => explanation,
    }
}

/// Warns if the liveness probe gives up before Redis can have loaded a full data set.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let liveness = facts.field_value("livenessProbe")?;
    let liveness_fails_while_loading = facts.needs_pong("livenessProbe") == Some(true);
    if !liveness_fails_while_loading || !facts.is_persistent() {
        return None;
    }

    // A startup probe holds the liveness probe back, unless it passes early, as a TCP probe does.
    let startup_probe_may_wait = match facts.field_value("startupProbe") {
        Some(_) => facts.needs_pong("startupProbe").unwrap_or(true),
        None => false,
    };
    let allowed_seconds = seconds_until_kill(liveness);
    let max_data_bytes =
        facts.redis.maxmemory().flatten().or(facts.redis.memory_limit(facts.objects));
    let loading_seconds = max_data_bytes.unwrap_or(ASSUMED_DATA_BYTES) / LOADED_BYTES_PER_SECOND;
    if startup_probe_may_wait || allowed_seconds >= loading_seconds {
        return None;
    }

    let amount = match max_data_bytes {
        Some(bytes) => format!("up to {}", format_size(bytes)),
        None => "any amount of data".to_owned(),
    };
    let why = format!(
        "the liveness probe may kill Redis while it loads: it allows {allowed_seconds} s for \
         {amount}"
    );
    let explanation = facts.blame_field("livenessProbe", why).fixed_by(FixKind::NewStartupProbe);
    // Without a memory limit the size of the data is a guess, so the finding has a low severity.
    Some(explanation.only_hint_if(max_data_bytes.is_none()))
}

/// Returns how long a probe may fail after the start before the kubelet kills the container.
fn seconds_until_kill(probe: &Value) -> u64 {
    let delay = probe["initialDelaySeconds"].as_u64().unwrap_or(0);
    let failures = probe["failureThreshold"].as_u64().unwrap_or(DEFAULT_FAILURE_THRESHOLD);
    let period = probe["periodSeconds"].as_u64().unwrap_or(DEFAULT_PERIOD_SECONDS);
    delay.saturating_add(failures.saturating_mul(period))
}

/// Gives the startup probe more time, or adds one with the command of the liveness probe.
fn repair(facts: &ManifestFacts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    if finding.fix.as_ref()?.kind? == FixKind::LongerStartupProbe {
        let startup = facts.field_value("startupProbe")?;
        let threshold = startup["failureThreshold"].as_u64().unwrap_or(DEFAULT_FAILURE_THRESHOLD);
        let raised_threshold = threshold.saturating_mul(10).max(60);
        return Some(vec![
            facts.set_in_container("startupProbe/failureThreshold", raised_threshold)?,
        ]);
    }

    let liveness = facts.field_value("livenessProbe")?;
    let startup = json!({
        "exec": liveness.get("exec")?,
        "periodSeconds": 2,
        "timeoutSeconds": liveness["timeoutSeconds"].as_u64().unwrap_or(DEFAULT_TIMEOUT_SECONDS),
        "failureThreshold": 300
    });
    Some(vec![facts.set_in_container("startupProbe", startup)?])
}
