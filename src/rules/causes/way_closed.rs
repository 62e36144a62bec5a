//! A change closes a way to Redis. `gate` finds it.

use crate::{rules::Rule, verdicts::rule_ids};

pub(super) const RULE: Rule = Rule {
    id: rule_ids::WAY_CLOSED,
    title: "The change closes a way to Redis",
    explanation: "A Service or one of its ports no longer leads to Redis, or a network policy \
                  admits fewer clients. Clients in other repositories may still use that way.",
    fix: "Keep the old way open until all clients use the new one.",
    ..Rule::UNKNOWN
};
