//! Rule: a Service sends clients to a Redis that is still loading its data.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::Edit;
use redis_conformance_observation::result::CapacityLimit;
use redis_conformance_verdicts::finding::Finding;
use serde_json::json;

pub(super) const RULE: CauseRule = CauseRule {
    id: "ready-while-loading",
    title: "A Service sends clients to a Redis that is loading",
    category: Category::DataRisk,
    explanation: "While Redis loads, it accepts connections and `redis-cli ping` exits with 0. A \
                  pod with such a readiness probe, or with none, is in its Services, and clients \
                  get `LOADING`.",
    fix: "Let the {readiness_probe} pass only on `PONG`: `redis-cli ping | grep -q PONG`.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "container: {readinessProbe: {exec: {command: [redis-cli, ping]}}}",
        "container: {readinessProbe: {exec: {command: [sh, -c, 'redis-cli ping | grep PONG']}}}",
    ]),
    repair: Some(repair),
    trial_repair: Some(trial_repair),
    ..CauseRule::FALLBACK
};

/// Up to this `maxmemory`, the finding is only a hint.
const LARGE_DATA_BYTES: u64 = 1 << 30;

/// Explains why clients got `LOADING` through a Service.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let probe = context.capacity_at_limit(CapacityLimit::Readiness)?.probe("readiness");
    // The route is the way in which clients reach Redis, such as a Service.
    let route = context.observation.route.describe(context.facts.objects.manifests);

    if probe.is_some_and(|probe| probe.passes == Some(false)) {
        let why =
            format!("{route} sends clients to a Redis that is not ready and still loads its data");
        let fix = "Give clients a Service without `publishNotReadyAddresses`.";
        return Some(context.explain(why).fix(fix));
    }

    let reason = context.facts.words().fill(if probe.is_some() {
        "its {readiness_probe} passes"
    } else {
        "it has no {readiness_probe}"
    });
    let why = format!("{route} sends clients to a Redis that still loads its data: {reason}");
    Some(
        context
            .explain(why)
            .at(context.place_of_field("readinessProbe"))
            .fix(advice(context.facts)),
    )
}

/// Warns if a persistent Redis would count as ready while it loads.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    if !facts.is_persistent() {
        return None;
    }

    let explanation = if !facts.platform(&facts.redis.server).awaits_readiness {
        check_healthcheck(facts)?
    } else {
        check_probes(facts)?
    };

    // Most probes have this flaw, and most data sets load at once.
    let is_large = facts.redis.maxmemory().flatten().is_some_and(|bytes| bytes > LARGE_DATA_BYTES);
    Some(explanation.only_hint_if(!is_large))
}

/// Warns if another Compose service waits for a healthcheck that passes on any answer.
fn check_healthcheck(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    if !facts.redis_workload()?.compose()?.is_awaited()
        || facts.needs_pong("readinessProbe") != Some(false)
    {
        return None;
    }

    let why = "a service that waits for Redis would start while Redis still loads its data: the \
               healthcheck passes on any answer";
    let fix = "Let the healthcheck pass only on `PONG`: append `| grep -q PONG` to its command.";
    Some(facts.blame_field("readinessProbe", why).fix(fix))
}

/// Warns if Redis is behind a Service and no probe waits for `PONG`.
fn check_probes(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    if facts.redis.server.services.iter().all(|service| service.headless) {
        return None;
    }
    if may_wait_for_pong(facts, "readinessProbe") || may_wait_for_pong(facts, "startupProbe") {
        return None;
    }

    let why = "a Service would send clients to a Redis that still loads its data: no readiness \
               probe waits for PONG";
    Some(facts.blame_field("readinessProbe", why).fix(advice(facts)))
}

fn may_wait_for_pong(facts: &ManifestFacts<'_>, probe: &str) -> bool {
    facts.field_value(probe).is_some() && facts.needs_pong(probe) != Some(false)
}

/// Returns the advice, with a probe command that fits the port, TLS and password of this Redis.
fn advice(facts: &ManifestFacts<'_>) -> String {
    let server = &facts.redis.server;
    // Port 0 turns off the listener without TLS.
    let address_options = match (server.port, &server.tls) {
        (0, Some(tls)) => format!(" -p {} --tls --cacert FILE --cert FILE --key FILE", tls.port),
        (6379, _) => String::new(),
        (port, _) => format!(" -p {port}"),
    };

    // A probe that does not log in gets `NOAUTH` and never `PONG`.
    let login_advice = if facts.redis.password.is_some() {
        " Give the container the password as `REDISCLI_AUTH`."
    } else {
        ""
    };

    let probe = facts.words().readiness_probe;
    format!(
        "Let the {probe} pass only on `PONG`: `redis-cli{address_options} ping | grep -q \
         PONG`.{login_advice}"
    )
}

/// Makes the readiness probe wait for `PONG`, if it needs no login.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    if facts.has_login() {
        return None;
    }
    probe_for_pong(facts)
}

/// Like [`repair`], for a container whose environment logs `redis-cli` in.
fn trial_repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let container = facts.container(&facts.redis.server)?;
    if !container.items("env").any(|(_, variable)| variable["name"] == "REDISCLI_AUTH") {
        return None;
    }
    probe_for_pong(facts)
}

/// `None` if the probe needs TLS, or runs no command.
fn probe_for_pong(facts: &ManifestFacts<'_>) -> Option<Vec<Edit>> {
    let server = &facts.redis.server;
    if server.port == 0 || !facts.platform(server).has_written_objects {
        return None;
    }

    let has_other_kind_of_probe =
        facts.field_value("readinessProbe").is_some_and(|probe| probe["exec"].is_null());
    if has_other_kind_of_probe {
        return None;
    }

    let command = json!(["sh", "-c", format!("redis-cli -p {} ping | grep -q PONG", server.port)]);
    Some(vec![facts.set_in_container("readinessProbe/exec/command", command)?])
}
