//! Points findings about a Helm chart at the user's values files.
//!
//! A finding first points at a line of a template, which the user of a chart does not edit. This
//! module adds advice on the chart's values, and moves the finding to the value behind that line.

use crate::{
    manifest::{Index, Place, Releases, Roles, addressed},
    rules,
    rules::{Diagnosis, Facts},
    survival::{observation::Observation, result::Symptom, run::Plan},
    verdicts::finding::Finding,
};

/// Diagnoses the symptoms again on a copy of the manifests in which each location is the address of
/// a field instead of a line. The rules are pure, so they produce the same findings.
pub(super) fn addresses(plan: &Plan, observation: &Observation, symptoms: &[Symptom]) -> Diagnosis {
    let set = addressed(&plan.set);
    let roles = Roles::of(&set);

    let tested = &plan.redis.server.id;
    let redis = roles.redis.iter().find(|redis| {
        redis.server.id.workload == tested.workload && redis.server.id.name == tested.name
    });
    let Some(redis) = redis else { return Diagnosis::default() };

    let index = Index::of(&set);
    let facts = Facts::new(&index, &roles, redis, &plan.usage);
    rules::diagnose(&facts, observation, symptoms)
}

/// Moves each finding, and the causes at its location, to the Helm value that the user can change.
/// `by_address` is the result of [`addresses`].
pub(super) async fn point_at_values(
    diagnosis: &mut Diagnosis,
    by_address: &Diagnosis,
    releases: &Releases,
    plan: &Plan,
) {
    let index = Index::of(&plan.set);
    let facts = Facts::new(&index, &plan.roles, &plan.redis, &plan.usage);

    for finding in &mut diagnosis.findings {
        let advised = rules::advise_values(&facts, releases, finding, &plan.redactor).await;
        let place = advised.or_else(|| source_value(finding, by_address, releases, plan));
        let Some(place) = place else { continue };

        for cause in &mut diagnosis.causes {
            if cause.place.is_some() && cause.place == finding.place {
                cause.place = Some(place.clone());
            }
        }
        finding.move_to(Some(place));
    }
}

/// Returns the location of the value that the template has copied into the line of a finding.
fn source_value(
    finding: &Finding,
    by_address: &Diagnosis,
    releases: &Releases,
    plan: &Plan,
) -> Option<Place> {
    let same_finding = by_address
        .findings
        .iter()
        .find(|other| other.id == finding.id && other.subject == finding.subject)?;
    let (object, written) = plan.set.written_at(same_finding.place.as_ref()?)?;
    releases.values_for(object)?.source_of(&written)
}
