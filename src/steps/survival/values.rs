//! Moves findings about a Helm chart from its templates to the values that decide them.

use crate::{
    manifest::{Index, Releases, Roles, addressed},
    rules::{self, Diagnosis, Facts},
    survival::{observation::Observation, result::Symptom, run::Plan},
};

/// Where each finding points if places are the addresses of fields. The rules are pure, so they find the same again.
pub(super) fn addresses(plan: &Plan, observation: &Observation, symptoms: &[Symptom]) -> Diagnosis {
    let set = addressed(&plan.set);
    let roles = Roles::of(&set);
    let id = &plan.redis.server.id;
    let redis = roles.redis.iter().find(|redis| (&redis.server.id.workload, &redis.server.id.name) == (&id.workload, &id.name));
    redis
        .map(|redis| rules::diagnose(&Facts { set: &Index::of(&set), roles: &roles, redis, usage: &plan.usage }, observation, symptoms))
        .unwrap_or_default()
}

pub(super) async fn point_at_values(diagnosis: &mut Diagnosis, addresses: &Diagnosis, releases: &Releases, plan: &Plan) {
    for finding in &mut diagnosis.findings {
        let twin = addresses.findings.iter().find(|twin| (&twin.id, &twin.subject) == (&finding.id, &finding.subject));
        let Some(address) = twin.and_then(|twin| twin.place.as_ref()) else { continue };
        let words = format!("{} {}", finding.text, finding.fix.as_ref().map_or("", |fix| &fix.text));
        let Some(decider) = releases.decider(&plan.set, address, &words).await else { continue };
        let (key, place) = (decider.key, decider.place.or_else(|| finding.place.clone()));
        finding.text.push_str(&if decider.is_default {
            format!(" The chart's default for `{key}` decides this: add that key to your values.")
        } else {
            format!(" The value `{key}` decides this.")
        });
        for cause in diagnosis.causes.iter_mut().filter(|cause| cause.place.is_some() && cause.place == finding.place) {
            cause.place.clone_from(&place);
        }
        (finding.place, finding.values_key) = (place, Some(key));
    }
}
