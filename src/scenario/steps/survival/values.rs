//! Gives findings about a Helm chart their values, and moves them from its templates to the user's
//! files.

use crate::{
    manifest::{Index, Place, Releases, Roles, addressed},
    rules,
    rules::{Diagnosis, Facts},
    survival::{observation::Observation, result::Symptom, run::Plan},
    verdicts::finding::Finding,
};

/// Where each finding points if places are the addresses of fields. The rules are pure, so they
/// find the same again.
pub(super) fn addresses(plan: &Plan, observation: &Observation, symptoms: &[Symptom]) -> Diagnosis {
    let set = addressed(&plan.set);
    let roles = Roles::of(&set);
    let id = &plan.redis.server.id;
    let redis = roles.redis.iter().find(|redis| {
        (&redis.server.id.workload, &redis.server.id.name) == (&id.workload, &id.name)
    });
    redis
        .map(|redis| {
            rules::diagnose(
                &Facts::new(&Index::of(&set), &roles, redis, &plan.usage),
                observation,
                symptoms,
            )
        })
        .unwrap_or_default()
}

pub(super) async fn point_at_values(
    diagnosis: &mut Diagnosis,
    addresses: &Diagnosis,
    releases: &Releases,
    plan: &Plan,
) {
    let index = Index::of(&plan.set);
    let facts = Facts::new(&index, &plan.roles, &plan.redis, &plan.usage);
    for finding in &mut diagnosis.findings {
        let advised = rules::advise_values(&facts, releases, finding, &plan.redactor).await;
        let Some(place) = advised.or_else(|| source(finding, addresses, releases, plan)) else {
            continue;
        };
        for cause in diagnosis
            .causes
            .iter_mut()
            .filter(|cause| cause.place.is_some() && cause.place == finding.place)
        {
            cause.place = Some(place.clone());
        }
        finding.move_to(Some(place));
    }
}

/// The value from which the template has copied the line of a finding.
fn source(
    finding: &Finding,
    addresses: &Diagnosis,
    releases: &Releases,
    plan: &Plan,
) -> Option<Place> {
    let twin = addresses
        .findings
        .iter()
        .find(|twin| (&twin.id, &twin.subject) == (&finding.id, &finding.subject))?;
    let (object, written) = plan.set.written_at(twin.place.as_ref()?)?;
    releases.values_for(object)?.source_of(&written)
}
