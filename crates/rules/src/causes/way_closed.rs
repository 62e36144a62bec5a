//! Rule: a change removes a Service, a port or a network permission that clients may still use.
//!
//! The `gate` command detects this cause by comparing the old and the new manifests. So this file
//! has only the rule's texts, and takes all functions from the default rule, where they find
//! nothing.

use crate::CauseRule;
use redis_conformance_verdicts::rule_ids;

pub(super) const RULE: CauseRule = CauseRule {
    id: rule_ids::ROUTE_CLOSED,
    title: "The change closes a way to Redis",
    explanation: "A Service or one of its ports no longer leads to Redis, or a network policy \
                  admits fewer clients. Clients in other repositories may still use that way.",
    fix: "Keep the old way open until all clients use the new one.",
    ..CauseRule::FALLBACK
};
