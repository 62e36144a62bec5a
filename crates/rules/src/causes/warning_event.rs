//! Rule: Kubernetes recorded a `Warning` event that no other rule explains.
//!
//! The rule explains a [`Sign`].

use crate::{
    CauseRule, ManifestFacts,
    explanation::Explanation,
    signs::{Sign, SignKind},
};

pub(super) const RULE: CauseRule = CauseRule {
    id: "warning-event",
    title: "Kubernetes reports a warning",
    explanation: "Kubernetes recorded a warning that neither the start nor the fault explains. It \
                  may come from the test cluster, so it is a hint, unless a pod of Redis or \
                  Sentinel was evicted.",
    explain_sign,
    ..CauseRule::FALLBACK
};

/// Quotes the event. It is only a hint, unless a pod of Redis or Sentinel was evicted.
fn explain_sign(facts: &ManifestFacts<'_>, sign: &Sign<'_>) -> Option<Explanation> {
    let SignKind::Event(warning) = sign.kind else { return None };

    let message = format!("Kubernetes reports {} for {}", warning.reason, warning.object);
    let first_line = warning.message.lines().next();
    let is_about_redis_or_sentinel = sign.member.is_some();
    let server_was_evicted = is_about_redis_or_sentinel && warning.reason == "Evicted";
    Some(sign.explain(facts, message).quote(first_line).only_hint_if(!server_was_evicted))
}
