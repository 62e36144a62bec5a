//! Rule: a change sends clients to another Redis or database, and their data stays behind.
//!
//! The `gate` command detects this by comparing the old and the new manifests. This file has only
//! the rule's texts.

use crate::CauseRule;
use redis_conformance_verdicts::rule_ids;

pub(super) const RULE: CauseRule = CauseRule {
    id: rule_ids::CLIENT_LEAVES_DATA,
    title: "The change sends clients to another Redis or database",
    explanation: "A client gets another address or database, or its Service leads to another \
                  Redis. Its keys and queued jobs stay in the old one.",
    fix: "Copy the data first, or let the workers empty the old queue.",
    ..CauseRule::FALLBACK
};
