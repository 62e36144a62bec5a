//! Points findings about a Helm chart at the user's values files.
//!
//! A finding first points at a line of a template, which the user of a chart does not edit. This
//! module adds advice on the chart's values, and moves the finding to the value behind that line.

use redis_conformance_manifest::{ObjectIndex, Releases, Roles, with_field_addresses};
use redis_conformance_observation::{observation::EventObservation, result::Symptom};
use redis_conformance_rules as rules;
use redis_conformance_rules::{ManifestFacts, ObservationDiagnosis};
use redis_conformance_survival::run::SurvivalPlan;

/// Diagnoses the symptoms again, to learn which field of which object each finding is about.
///
/// It uses a copy of the manifests in which each location is the address of a field instead of a
/// line in a file. The rules are pure, so they produce the same findings.
pub(super) fn diagnose_by_address(
    plan: &SurvivalPlan,
    observation: &EventObservation,
    symptoms: &[Symptom],
) -> ObservationDiagnosis {
    let set = with_field_addresses(&plan.set);
    let roles = Roles::of(&set);

    let tested_id = &plan.redis.server.id;
    let redis = roles.redis.iter().find(|redis| {
        redis.server.id.workload == tested_id.workload && redis.server.id.name == tested_id.name
    });
    let Some(redis) = redis else { return ObservationDiagnosis::default() };

    let index = ObjectIndex::new(&set);
    let facts = ManifestFacts::new(&index, &roles, redis, &plan.usage);
    rules::diagnose(&facts, observation, symptoms)
}

/// Moves each finding, and the causes at its location, to the Helm value that the user can change.
/// `by_address` is the result of [`diagnose_by_address`].
pub(super) async fn point_at_values(
    diagnosis: &mut ObservationDiagnosis,
    by_address: &ObservationDiagnosis,
    releases: &Releases,
    plan: &SurvivalPlan,
) {
    let index = ObjectIndex::new(&plan.set);
    let facts = ManifestFacts::new(&index, &plan.roles, &plan.redis, &plan.usage);

    for finding in &mut diagnosis.findings {
        let old_place = finding.place.clone();
        rules::point_at_values(&facts, releases, finding, &by_address.findings, &plan.redactor)
            .await;

        for cause in &mut diagnosis.causes {
            if cause.place.is_some() && cause.place == old_place {
                cause.place.clone_from(&finding.place);
            }
        }
    }
}
