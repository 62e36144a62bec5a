//! A Service sends clients to a Redis that is loading.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::result::Limit,
};

pub(super) const RULE: Rule = Rule {
    id: "ready-while-loading",
    explanation: "While Redis loads, it accepts connections and `redis-cli ping` exits with 0. A pod with such a readiness probe, or with \
        none, is in its Services, and clients get `LOADING`.",
    fix: "Let the readiness probe pass only on `PONG`: `redis-cli ping | grep -q PONG`.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let why = match context.limit(Limit::Readiness)?.probe("readiness").map(|probe| probe.passes) {
        None => "it has no readiness probe",
        Some(Some(false)) => {
            let why = format!("{} sends clients to a Redis that is not ready and still loads its data", context.observation.route);
            return Some(context.explain(why).fix("Give clients a Service without `publishNotReadyAddresses`."));
        }
        Some(_) => "its readiness probe passes",
    };
    let why = format!("{} sends clients to a Redis that still loads its data: {why}", context.observation.route);
    Some(context.explain(why).at(context.field("readinessProbe")))
}
