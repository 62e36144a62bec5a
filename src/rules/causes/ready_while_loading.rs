//! A Service sends clients to a Redis that is loading.

use crate::{
    manifest::Edit,
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::result::Limit,
    verdicts::finding::Finding,
};
use serde_json::json;

pub(super) const RULE: Rule = Rule {
    id: "ready-while-loading",
    title: "A Service sends clients to a Redis that is loading",
    category: Category::DataRisk,
    explanation: "While Redis loads, it accepts connections and `redis-cli ping` exits with 0. A \
                  pod with such a readiness probe, or with none, is in its Services, and clients \
                  get `LOADING`.",
    fix: "Let the readiness probe pass only on `PONG`: `redis-cli ping | grep -q PONG`.",
    confirm,
    check,
    example: Some([
        "container: {readinessProbe: {exec: {command: [redis-cli, ping]}}}",
        "container: {readinessProbe: {exec: {command: [sh, -c, 'redis-cli ping | grep PONG']}}}",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let why = match context.limit(Limit::Readiness)?.probe("readiness").map(|probe| probe.passes) {
        None => "it has no readiness probe",
        Some(Some(false)) => {
            let why = format!(
                "{} sends clients to a Redis that is not ready and still loads its data",
                context.observation.route
            );
            return Some(
                context
                    .explain(why)
                    .fix("Give clients a Service without `publishNotReadyAddresses`."),
            );
        }
        Some(_) => "its readiness probe passes",
    };
    let why = format!(
        "{} sends clients to a Redis that still loads its data: {why}",
        context.observation.route
    );
    Some(context.explain(why).at(context.field("readinessProbe")).fix(advice(context.facts)))
}

/// Most probes are like that, and most data sets load at once.
fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_large = facts.redis.maxmemory().flatten().is_some_and(|bytes| bytes > 1 << 30);
    unguarded(facts).map(|explanation| explanation.hint_if(!is_large))
}

fn unguarded(facts: &Facts<'_>) -> Option<Explanation> {
    if facts.is_compose(&facts.redis.server) {
        let is_exposed = facts.is_persistent()
            && facts.object()?.is_awaited()
            && facts.needs_pong("readinessProbe") == Some(false);
        let why = "a service that waits for Redis would start while Redis still loads its data: \
                   the healthcheck passes on any answer";
        return is_exposed.then(|| {
            facts.warn_at("readinessProbe", why).fix(
                "Let the healthcheck pass only on `PONG`: append `| grep -q PONG` to its command.",
            )
        });
    }
    let is_exposed = facts.is_persistent()
        && facts.redis.server.services.iter().any(|service| !service.headless);
    let is_guarded = |probe| facts.value(probe).is_some() && facts.needs_pong(probe) != Some(false);
    let why = "a Service would send clients to a Redis that still loads its data: no readiness \
               probe waits for PONG";
    (is_exposed && !is_guarded("readinessProbe") && !is_guarded("startupProbe"))
        .then(|| facts.warn_at("readinessProbe", why).fix(advice(facts)))
}

/// A probe that does not log in gets `NOAUTH` and never `PONG`.
fn advice(facts: &Facts<'_>) -> String {
    let server = &facts.redis.server;
    let address = match (server.port, &server.tls) {
        (0, Some(tls)) => format!(" -p {} --tls --cacert FILE --cert FILE --key FILE", tls.port),
        (6379, _) => String::new(),
        (port, _) => format!(" -p {port}"),
    };
    let login = if facts.redis.password.is_some() {
        " Give the container the password as `REDISCLI_AUTH`."
    } else {
        ""
    };
    format!(
        "Let the readiness probe pass only on `PONG`: `redis-cli{address} ping | grep -q \
         PONG`.{login}"
    )
}

/// Only where the probe needs no login.
fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let server = Some(&facts.redis.server)
        .filter(|server| server.port != 0 && !facts.has_login() && !facts.is_compose(server))?;
    let command = json!(["sh", "-c", format!("redis-cli -p {} ping | grep -q PONG", server.port)]);
    let has_other_kind = facts.value("readinessProbe").is_some_and(|probe| probe["exec"].is_null());
    Some(vec![
        facts
            .set_in_container("readinessProbe/exec/command", command)
            .filter(|_| !has_other_kind)?,
    ])
}
