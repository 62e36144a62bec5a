//! The line and the change for a step that failed.
//!
//! A step names its change in the last line of its doc comment, behind `Fix:`, or `Unsafe fix:` if rolling it out can lose data.
//! `{1}` stands for the first parameter of the step.

use crate::{
    manifest::Place,
    scenario::{
        case::Case,
        steps::{
            Failure, World,
            phrase::{doc_comment, split},
        },
    },
    verdicts::finding::{Finding, Fix},
};
use cucumber::step::{CaptureName, Location};

#[derive(Clone, Debug, Default)]
pub(crate) struct Advice {
    pub(crate) fix: Option<Fix>,
    pub(crate) place: Option<Place>,
}

impl Advice {
    /// A finding with the id of the guarantee.
    pub(crate) fn into_warning(self, case: &Case, seen: &str) -> Finding {
        let suffix = self.place.as_ref().map(|place| format!(", at {place}")).unwrap_or_default();
        let text = seen.strip_suffix(&suffix).unwrap_or(seen).to_owned();
        Finding { fix: self.fix, ..Finding::warning(&case.guarantee, case.scenario.name.clone(), text, self.place) }
    }
}

impl World {
    /// Without a line of its own, a failure points at the container of Redis.
    pub(crate) fn advice(&self, failure: &Failure) -> Advice {
        let place = failure.places().first().cloned().or_else(|| self.stage.place_of_field(""));
        Advice { fix: failure.fix().cloned(), place }
    }
}

/// The change that the step at this location names, with its parameters filled in.
pub(crate) fn fix_of_step(location: Location, captures: &[(CaptureName, String)]) -> Option<Fix> {
    let mut fix = split(doc_comment(location)).1?;
    // A string has a group for each kind of quotes: `__0_0` and `__0_1`.
    let parameters = captures.get(1..)?.chunk_by(|_, (name, _)| name.as_ref().is_some_and(|name| !name.ends_with("_0")));
    for (groups, number) in parameters.zip(1..) {
        fix.text = fix.text.replace(&format!("{{{number}}}"), &groups.iter().map(|(_, text)| text.as_str()).collect::<String>());
    }
    Some(fix)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::spec::Document;
    use cucumber::{World as _, gherkin::StepType};
    use std::path::Path;

    /// These cannot fail, test the document or the cluster and not the manifests, or leave the change to the rules.
    const WITHOUT_FIX: [&str; 9] = [
        "the rest is only recommended",
        "refutes the document",
        "does not start",
        "it is told how much more",
        "acknowledged writes are lost",
        "there is no finding",
        "as far as the manifests promise",
        "every application reaches Redis",
        "the Redis pod waits for its claim",
    ];

    #[test]
    fn every_check_of_the_built_in_features_names_a_change() {
        let features = Document::read_all(&Path::new(env!("CARGO_MANIFEST_DIR")).join("features")).expect("features");
        let scenarios = features.iter().flat_map(|feature| &feature.guarantees).flat_map(|guarantee| &guarantee.scenarios);
        let (collection, mut steps) = (World::collection(), scenarios.flat_map(|scenario| &scenario.steps).collect::<Vec<_>>());
        steps.retain(|step| {
            let (_, _, location, context) = collection.find(step).expect("one function").expect("a function");
            match fix_of_step(location.expect("a location"), &context.matches) {
                Some(fix) => fix.text.contains('{'),
                None => step.ty == StepType::Then && !WITHOUT_FIX.iter().any(|words| step.value.contains(words)),
            }
        });
        assert_eq!(steps.iter().map(|step| step.value.as_str()).collect::<Vec<_>>(), [""; 0]);
    }
}
