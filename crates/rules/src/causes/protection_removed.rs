//! Rule: a change ends the password or the TLS of a Redis.
//!
//! The `gate` command detects this by comparing the old and the new manifests. This file has only
//! the rule's texts.

use crate::CauseRule;
use redis_conformance_verdicts::rule_ids;

pub(super) const RULE: CauseRule = CauseRule {
    id: rule_ids::PROTECTION_REMOVED,
    title: "The change removes the password or the TLS of Redis",
    explanation: "Before the change, Redis asked for a password or used TLS. After it, a client \
                  can do without, and read or delete the data.",
    fix: "Restore the setting, or accept this finding if Redis is protected in another way.",
    ..CauseRule::FALLBACK
};
