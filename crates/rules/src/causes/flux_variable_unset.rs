//! Rule: a change uses a Flux variable that has no value.
//!
//! The `gate` command, which compares the old and the new manifests, detects this itself. This file
//! has only the rule's texts.

use crate::CauseRule;
use redis_conformance_verdicts::rule_ids;

pub(super) const RULE: CauseRule = CauseRule {
    id: rule_ids::FLUX_VARIABLE_UNSET,
    title: "The change uses a Flux variable that has no value",
    explanation: "Since Flux 2.9, a variable without a value or a default stops its \
                  Kustomization, and none of its objects is applied. Earlier versions substitute \
                  nothing.",
    fix: "Set the variable in `postBuild`, give it a default with `${NAME:=}`, or write \
          `$${NAME}` if it is meant for a shell.",
    ..CauseRule::FALLBACK
};
