//! The liveness probe restarts a Redis that cannot write its files.

use crate::{
    manifest::Edit,
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::result::Limit,
    verdicts::finding::Finding,
};
use serde_json::json;

pub(super) const RULE: Rule = Rule {
    id: "probe-kills-on-full-volume",
    title: "The liveness probe restarts a Redis that cannot write its files",
    explanation: "On a full volume Redis answers `PING` with `MISCONF` and keeps its data in \
                  memory. A restart frees no space, and loses what Redis could not write.",
    fix: "Let the liveness probe accept any answer: `redis-cli ping` without `-e` or `grep`, or a \
          `tcpSocket`.",
    confirm,
    check,
    example: Some([
        "container: {livenessProbe: {exec: {command: [sh, -c, 'redis-cli ping | grep PONG']}}}",
        "container: {livenessProbe: {exec: {command: [redis-cli, ping]}}}",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let capacity = context
        .observation
        .capacity
        .as_ref()
        .filter(|_| context.observation.ended_on_full_volume())?;
    capacity.probe("liveness").filter(|probe| {
        probe.passes == Some(false)
            && (context.limit(Limit::Liveness).is_some() || context.shard().is_some())
    })?;
    let explanation = context
        .explain("the liveness probe restarts Redis while its volume is full")
        .at(context.field("livenessProbe"));
    Some(explanation.quote(capacity.reply.as_deref()))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_strict = facts.is_persistent()
        && facts.needs_pong("livenessProbe")?
        && !facts.probe_commands("livenessProbe").iter().any(|command| command.is_given("MISCONF"));
    is_strict.then(|| {
        facts.warn_at(
            "livenessProbe",
            "the liveness probe would restart Redis while its volume is full: it accepts only PONG",
        )
    })
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    Some(vec![
        facts.set_in_container("livenessProbe/exec", json!({"command": ["redis-cli", "ping"]}))?,
    ])
}
