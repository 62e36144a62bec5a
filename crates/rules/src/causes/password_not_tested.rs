//! Rule: Redis has a password, but did not answer when the run tried to connect without it.

use crate::{
    Category, CauseRule, ManifestFacts, explanation::Explanation, severity::FindingImpact,
};
use redis_conformance_observation::observation::EventObservation;

pub(super) const RULE: CauseRule = CauseRule {
    id: "password-not-tested",
    title: "It is unknown whether Redis requires its password",
    category: Category::OpenLogin,
    explanation: "Where a password is set, a run lists the ACL users and tries each that may need \
                  none. Silence is no refusal.",
    fix: "Run the test again. If the result is the same, see what keeps Redis from answering, \
          such as a low `maxclients`.",
    inspect,
    ..CauseRule::FALLBACK
};

/// Reports each attempt to use Redis without its password that got no answer.
fn inspect(facts: &ManifestFacts<'_>, observation: &EventObservation) -> Vec<Explanation> {
    let mut explanations = Vec::new();
    for login in observation.own_open_logins() {
        let Some(reason) = &login.unanswered else { continue };
        let server = facts.server(&login.workload, &login.container);
        let explanation =
            Explanation::new(server, format!("the password may not be required: {reason}"));
        explanations.push(Explanation { impact: FindingImpact::Unknown, ..explanation });
    }
    explanations
}
