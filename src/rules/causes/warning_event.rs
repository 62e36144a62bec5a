//! Kubernetes reports a warning that no other rule knows.

use crate::rules::{
    Facts, Rule,
    explanation::Explanation,
    signs::{Sign, SignKind},
};

pub(super) const RULE: Rule = Rule {
    id: "warning-event",
    title: "Kubernetes reports a warning",
    explanation: "Kubernetes recorded a warning that neither the start nor the fault explains. It \
                  may come from the test cluster, so it is a hint, unless a pod of Redis or \
                  Sentinel was evicted.",
    explain_sign,
    ..Rule::UNKNOWN
};

fn explain_sign(facts: &Facts<'_>, sign: &Sign<'_>) -> Option<Explanation> {
    let SignKind::Event(warning) = sign.kind else { return None };
    let explanation = sign
        .explain(facts, format!("Kubernetes reports {} for {}", warning.reason, warning.object));
    Some(
        explanation
            .quote(warning.message.lines().next())
            .hint_if(sign.member.is_none() || warning.reason != "Evicted"),
    )
}
