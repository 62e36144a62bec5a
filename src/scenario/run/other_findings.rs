//! Adds to the verdict of a system what none of its scenarios reports: the findings of `check`, and
//! crashes behind another fault.

use crate::{
    base::redact::Redactor,
    manifest::{Index, Object, Roles, compose::Names},
    report::evidence::{Excerpts, redact_finding},
    rules,
    scenario::case::Subject,
    verdicts::{
        Reported, ScenarioResult, Verdict,
        finding::{Finding, Severity},
    },
};

/// An error of `check` fails the run only if that `is_whole`: the exit code of a narrower run is
/// about the scenarios that were chosen.
pub(crate) async fn add_other_findings(
    verdict: &mut Verdict,
    subject: &Subject,
    redactor: &Redactor,
    is_whole: bool,
) {
    let Ok(set) = subject.manifests().await else { return };
    let system = &subject.system.name;
    let scenarios: Vec<&ScenarioResult> =
        verdict.scenarios.iter().filter(|scenario| scenario.system == *system).collect();
    let mut known: Vec<Finding> =
        scenarios.iter().flat_map(|scenario| scenario.findings()).collect();
    let mut others = Vec::new();
    for (error, cause) in subject.starts.errors() {
        let cause = cause.map(|cause| redactor.text(&cause.text));
        let is_a_cause = scenarios
            .iter()
            .filter_map(|scenario| scenario.cause.as_ref())
            .any(|its| Some(&its.text) == cause.as_ref());
        if !is_a_cause
            && !known.iter().any(|other| other.has_cause_of(&error) && other.place == error.place)
        {
            known.push(error.clone());
            others.push(error);
        }
    }

    let (index, roles, applications) =
        (Index::of(&set), Roles::of(&set), subject.applications().await);
    set.teach_secrets(redactor);
    applications.teach_secrets(redactor);
    let is_of_guarantee =
        |finding: &Finding| scenarios.iter().any(|scenario| scenario.guarantee == finding.id);
    for mut finding in not_yet_reported(subject.predictions().await, &known, is_of_guarantee) {
        let redis = rules::concerned(&roles, &finding).next();
        if let Some((releases, redis)) =
            subject.releases().filter(|releases| !releases.is_empty()).zip(redis)
        {
            let usage = subject.config.usage(&applications, redis);
            let facts = rules::Facts::new(&index, &roles, redis, &usage);
            let of_values =
                Box::pin(rules::advise_values(&facts, releases, &mut finding, redactor)).await;
            finding.move_to(of_values);
        }
        let acceptance = finding
            .files(&subject.system.manifests)
            .find_map(|file| subject.config.acceptance(&finding.id, file));
        finding.accepted = acceptance.map(|acceptance| acceptance.reason.clone());
        if finding.accepted.is_some() || !is_whole {
            finding.severity = Severity::Warning;
        }
        others.push(finding);
    }

    let (mut excerpts, of_compose) =
        (Excerpts::default(), set.objects.iter().any(Object::is_of_compose));
    for mut finding in others {
        redact_finding(redactor, &mut excerpts, &mut finding);
        let excerpt = finding.excerpt.clone();
        verdict.other_findings.push(Reported {
            of_compose,
            names: Names::of(&set),
            ..Reported::new(finding, system, excerpt)
        });
    }
}

/// The predictions whose cause is not known. A guarantee's own finding has the cause of the only
/// prediction for its line.
fn not_yet_reported(
    predictions: &[Finding],
    known: &[Finding],
    is_of_guarantee: impl Fn(&Finding) -> bool,
) -> Vec<Finding> {
    let is_known = |predicted: &Finding| {
        let is_alone = predicted.place.is_some()
            && predictions.iter().filter(|other| other.place == predicted.place).count() == 1;
        let mut as_severe = known.iter().filter(|other| other.severity >= predicted.severity);
        as_severe.any(|other| {
            other.has_cause_of(predicted)
                || is_alone && is_of_guarantee(other) && other.place == predicted.place
        })
    };
    // What the files leave open, the scenarios have tried. But none enforces the policy of a
    // network plugin.
    let was_tried = |predicted: &Finding| {
        predicted.severity == Severity::Untested && !rules::is_about_connection(predicted)
    };
    predictions
        .iter()
        .filter(|predicted| !was_tried(predicted) && !is_known(predicted))
        .cloned()
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Place;

    #[test]
    fn a_cause_that_the_run_has_is_not_predicted_again() {
        let at = |id: &str, line| {
            Finding::warning(
                id,
                "redis".into(),
                String::new(),
                Some(Place { line, ..Place::of_file("a.yaml") }),
            )
        };
        let predictions = [
            at("observed", 1),
            at("violated", 2),
            at("one", 3),
            at("another", 3),
            at("beside-a-crash", 4),
        ];
        let known = [at("observed", 9), at("A-1", 2), at("A-1", 3), at("crash", 4)];
        let left = not_yet_reported(&predictions, &known, |finding| finding.id == "A-1");
        assert_eq!(
            left.iter().map(|finding| finding.id.as_str()).collect::<Vec<_>>(),
            ["one", "another", "beside-a-crash"]
        );
        let error = Finding { severity: Severity::Error, ..at("observed", 1) };
        assert_eq!(
            not_yet_reported(&[error], &known, |_| false).len(),
            1,
            "a warning does not stand for an error"
        );
    }
}
