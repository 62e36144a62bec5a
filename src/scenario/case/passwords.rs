//! Takes passwords out of the names of cases, before a report, a folder or a namespace is named
//! after them.

use super::Case;
use crate::{base::redact::Redactor, plan::spec::Scenario};
use std::sync::Arc;

/// Steps use these as passwords that must fail. A hole in "a wrong password is refused" would hide
/// nothing.
const ADJECTIVES: [&str; 8] =
    ["wrong", "bad", "invalid", "incorrect", "old", "new", "other", "another"];

/// The same cases. The names of a team's own have no password of their features or manifests.
pub(super) async fn hide_in_names(mut cases: Vec<Case>) -> Vec<Case> {
    for of_system in cases.chunk_by_mut(|one, other| Arc::ptr_eq(&one.subject, &other.subject)) {
        // Our features are public, so their names hold no secret. A team's may.
        if of_system.iter().all(|case| case.is_generic() || case.is_built_in()) {
            continue;
        }
        let subject = Arc::clone(&of_system[0].subject);
        let redactor = Redactor::default();
        redactor.learn_names(ADJECTIVES);
        // The first step reports manifests that cannot be read.
        if let Ok(set) = subject.manifests().await {
            set.teach_secrets(&redactor);
        }
        subject.teach_secrets(&redactor);
        for case in of_system {
            hide(case, &redactor);
        }
    }
    cases
}

fn hide(case: &mut Case, redactor: &Redactor) {
    case.feature = redactor.text(&case.feature);
    case.promise = redactor.text(&case.promise);
    let written = &case.scenario.name;
    let name = redactor.text(written);
    if name == *written {
        return;
    }
    // Only the password may have told it from the other scenarios of its Rule.
    let mut guarantees =
        case.subject.system.documents.iter().flat_map(|document| &document.guarantees);
    let siblings = guarantees
        .find(|guarantee| guarantee.id == case.guarantee)
        .into_iter()
        .flat_map(|guarantee| &guarantee.scenarios);
    let number = 1 + siblings.take_while(|sibling| sibling.name != *written).count();
    case.scenario =
        Arc::new(Scenario { name: format!("{name} ({number})"), ..case.scenario.as_ref().clone() });
}
