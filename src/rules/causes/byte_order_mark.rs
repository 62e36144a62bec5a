//! A config file begins with a byte-order mark.

use crate::{
    manifest::Edit,
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "byte-order-mark",
    title: "A config file begins with a byte-order mark",
    explanation: "Some editors begin a UTF-8 file with an invisible byte-order mark. Redis takes \
                  it for a part of the first line, and exits.",
    fix: "Save the config file as UTF-8 without a byte-order mark.",
    confirm,
    check,
    example: Some(["redis.conf: \"\\ufeffmaxmemory 1gb\"", "redis.conf: maxmemory 1gb"]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

const MARK: &str = "\u{feff}";

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let crash = super::container_does_not_start::refused(context, MARK)?;
    Some(Explanation {
        why: "Redis does not start: its config file begins with a byte-order mark".into(),
        evidence: vec![crash.why],
        ..crash
    })
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let name = facts.redis.server.config.names().find(|name| name.starts_with(MARK))?;
    Some(
        facts
            .warn_of(
                name,
                "Redis would refuse to start: its config file begins with a byte-order mark",
            )
            .fails(facts.start_source()),
    )
}

fn repair(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    Some(vec![Edit::replace(
        &check(facts).and_then(|found| found.place).or_else(|| finding.place.clone())?,
        "",
        MARK,
        "",
    )])
}
