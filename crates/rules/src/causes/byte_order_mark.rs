//! Rule: a config file begins with a byte-order mark.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::Edit;
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "byte-order-mark",
    title: "A config file begins with a byte-order mark",
    explanation: "Some editors begin a UTF-8 file with an invisible byte-order mark. Redis takes \
                  it for a part of the first line, and exits.",
    fix: "Save the config file as UTF-8 without a byte-order mark.",
    confirm,
    check,
    bad_and_good_example: Some([
        "redis.conf: \"\\ufeffmaxmemory 1gb\"",
        "redis.conf: maxmemory 1gb",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

const BYTE_ORDER_MARK: &str = "\u{feff}";

/// Explains a crash in a test run, if the line that Redis refused begins with the mark.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let crash = super::container_does_not_start::explain_refused_line(context, BYTE_ORDER_MARK)?;
    Some(Explanation {
        why: "Redis does not start: its config file begins with a byte-order mark".into(),
        evidence: vec![crash.why],
        ..crash
    })
}

/// Predicts that crash from the manifests alone. The mark shows in the name of a setting.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let marked_name =
        facts.redis.server.config.names().find(|name| name.starts_with(BYTE_ORDER_MARK))?;
    let why = "Redis would refuse to start: its config file begins with a byte-order mark";
    Some(facts.blame_setting(marked_name, why).mark_as_failure(facts.settings_source()))
}

/// Removes the mark.
fn repair(facts: &ManifestFacts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    let marked_line = check(facts).and_then(|explanation| explanation.place);
    let place = marked_line.or_else(|| finding.place.clone())?;
    Some(vec![Edit::replace(&place, /* after */ "", BYTE_ORDER_MARK, "")])
}
