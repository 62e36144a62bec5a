//! The liveness probe restarts a Redis that cannot write its files.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::result::Limit,
};

pub(super) const RULE: Rule = Rule {
    id: "probe-kills-on-full-volume",
    explanation: "On a full volume Redis answers `PING` with `MISCONF` and keeps its data in memory. A restart frees no space, and loses \
        what Redis could not write.",
    fix: "Let the liveness probe accept any answer: `redis-cli ping` without `-e` or `grep`, or a `tcpSocket`.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let capacity = context.observation.capacity.as_ref().filter(|_| context.observation.ended_on_full_volume())?;
    capacity
        .probe("liveness")
        .filter(|probe| probe.passes == Some(false) && (context.limit(Limit::Liveness).is_some() || context.shard().is_some()))?;
    let explanation = context.explain("the liveness probe restarts Redis while its volume is full").at(context.field("livenessProbe"));
    Some(explanation.quote(capacity.reply.as_deref()))
}
