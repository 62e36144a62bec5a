//! Removes passwords from the names of cases, before a report, a folder or a namespace is named
//! after them.

use super::Case;
use redis_conformance_base::redact::Redactor;
use redis_conformance_plan::spec::Scenario;
use std::sync::Arc;

/// Words that steps use as passwords that must be refused. They are not redacted, because removing
/// "wrong" from the name "a wrong password is refused" would hide no secret.
const PLACEHOLDER_PASSWORDS: [&str; 8] =
    ["wrong", "bad", "invalid", "incorrect", "old", "new", "other", "another"];

/// Redacts the passwords of a system's features and manifests in the names of its cases, if the
/// user has written features for that system.
pub(super) async fn hide_in_names(mut cases: Vec<Case>) -> Vec<Case> {
    for system_cases in cases.chunk_by_mut(|a, b| Arc::ptr_eq(&a.subject, &b.subject)) {
        // The features that come with the program are public, so their names hold no secret.
        if system_cases.iter().all(|case| case.is_generic() || case.is_built_in()) {
            continue;
        }

        let subject = Arc::clone(&system_cases[0].subject);
        let redactor = Redactor::default();
        redactor.learn_names(PLACEHOLDER_PASSWORDS);
        // If the manifests cannot be read, the first step of each scenario reports that.
        if let Ok(set) = subject.manifests().await {
            set.register_secrets(&redactor);
        }
        subject.register_secrets(&redactor);

        for case in system_cases {
            redact_names(case, &redactor);
        }
    }
    cases
}

/// Redacts the name of the feature, the sentence of the guarantee and the name of the scenario.
fn redact_names(case: &mut Case, redactor: &Redactor) {
    case.feature = redactor.text(&case.feature);
    case.promise = redactor.text(&case.promise);

    let name = redactor.text(&case.scenario.name);
    if name == case.scenario.name {
        return;
    }

    // The password may have been the only difference from the names of the other scenarios of the
    // guarantee (a Gherkin `Rule`). A number keeps the name unique.
    let number = 1 + index_in_guarantee(case);
    case.scenario =
        Arc::new(Scenario { name: format!("{name} ({number})"), ..case.scenario.as_ref().clone() });
}

/// Returns how many scenarios of the case's guarantee come before its own.
fn index_in_guarantee(case: &Case) -> usize {
    let mut guarantees =
        case.subject.system.documents.iter().flat_map(|document| &document.guarantees);
    let Some(guarantee) = guarantees.find(|guarantee| guarantee.id == case.guarantee) else {
        return 0;
    };
    guarantee.scenarios.iter().take_while(|scenario| scenario.name != case.scenario.name).count()
}
