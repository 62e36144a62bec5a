//! A container runs until the end of its grace period.

use crate::{
    rules::{
        Facts, Rule,
        explanation::Explanation,
        signs::{Sign, SignKind},
    },
    survival::wordings::Logged,
};

pub(super) const RULE: Rule = Rule {
    id: "killed-after-grace-period",
    title: "A container runs until the end of its grace period",
    explanation: "A container that does not end at SIGTERM is killed when its grace period is \
                  over. Until then a StatefulSet starts no new pod, and a drain waits.",
    fix: "Let the container end at SIGTERM: start its program with `exec`, or add `trap exit \
          TERM` to its script.",
    explain_sign,
    ..Rule::UNKNOWN
};

fn explain_sign(facts: &Facts<'_>, sign: &Sign<'_>) -> Option<Explanation> {
    let member = sign.member.filter(|_| sign.kind == SignKind::Killed)?;
    let prolongs_outage = facts.server_of(member).id.workload.kind == "StatefulSet"
        && sign.observation.before.view.replicas().next().is_none();
    let why = format!("{} did not end within its grace period, so it was killed", sign.who());
    let explanation = sign.explain(facts, why).hint_if(!sign.is_of_redis() && !prolongs_outage);
    let logged = |meaning| sign.log()?.find(meaning);
    Some(if let Some(line) = logged(Logged::FinalSaveFailed) {
        explanation.quote(line).fix(
            "Redis does not exit until it has saved. Give it a writable data directory with free \
             space.",
        )
    } else if sign
        .spec(facts)
        .is_some_and(|container| container.json["lifecycle"]["preStop"].is_object())
    {
        explanation.at(sign.field(facts, "/lifecycle/preStop")).fix(
            "The `preStop` hook counts towards the grace period. Shorten the hook, or raise the \
             period.",
        )
    } else if logged(Logged::Sigterm).is_some() {
        let last = sign.log().and_then(|log| log.lines.last()).map(String::as_str);
        explanation
            .quote(last)
            .fix("Raise the grace period: Redis waits for its replicas and saves before it exits.")
    } else {
        explanation
    })
}
