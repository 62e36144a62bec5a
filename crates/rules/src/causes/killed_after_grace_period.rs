//! Rule: a container does not stop within its grace period, and is killed.

use crate::{
    CauseRule, ManifestFacts,
    explanation::Explanation,
    signs::{Sign, SignKind},
};
use redis_conformance_observation::wordings::Logged;

pub(super) const RULE: CauseRule = CauseRule {
    id: "killed-after-grace-period",
    title: "A container runs until the end of its grace period",
    explanation: "A container that does not end at SIGTERM is killed when its grace period is \
                  over. Until then a StatefulSet starts no new pod, and a drain waits.",
    fix: "Let the container end at SIGTERM: start its program with `exec`, or add `trap exit \
          TERM` to its script.",
    explain_sign,
    ..CauseRule::FALLBACK
};

/// Explains the kill of a container in a pod with Redis or Sentinel. It is only a hint, unless the
/// container is Redis itself or its delay prolongs an outage.
fn explain_sign(facts: &ManifestFacts<'_>, sign: &Sign<'_>) -> Option<Explanation> {
    let member = sign.member?;
    if sign.kind != SignKind::Killed {
        return None;
    }

    // A StatefulSet starts the new pod only after the old one is gone. Without a replica, Redis is
    // down for all that time.
    let prolongs_outage = facts.server_of(member).id.workload.kind == "StatefulSet"
        && sign.observation.before.view.replicas().next().is_none();
    let why =
        format!("{} did not end within its grace period, so it was killed", sign.container_label());
    let explanation =
        sign.explain(facts, why).only_hint_if(!sign.is_in_redis_container() && !prolongs_outage);
    Some(add_fix(facts, sign, explanation))
}

/// Adds the fix for the cause of the delay, if the log or the manifests show that cause.
fn add_fix(facts: &ManifestFacts<'_>, sign: &Sign<'_>, explanation: Explanation) -> Explanation {
    let log = sign.log_before_event();
    if let Some(line) = log.and_then(|log| log.find(Logged::FinalSaveFailed)) {
        return explanation.quote(line).fix(
            "Redis does not exit until it has saved. Give it a writable data directory with free \
             space.",
        );
    }

    let container = sign.container_in_manifests(facts);
    if container.is_some_and(|container| container.json["lifecycle"]["preStop"].is_object()) {
        return explanation.at(sign.place_of_field(facts, "/lifecycle/preStop")).fix(
            "The `preStop` hook counts towards the grace period. Shorten the hook, or raise the \
             period.",
        );
    }

    if let Some(log) = log
        && log.has(Logged::Sigterm)
    {
        let last_line = log.lines.last().map(String::as_str);
        let fix = "Raise the grace period: Redis waits for its replicas and saves before it exits.";
        return explanation.quote(last_line).fix(fix);
    }
    explanation
}
