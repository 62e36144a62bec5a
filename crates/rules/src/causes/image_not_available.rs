//! Rule: a Sentinel, replica or proxy could not run, because its image is not available.

use crate::{CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::result::SymptomKind;

pub(super) const RULE: CauseRule = CauseRule {
    id: "image-not-available",
    title: "A Sentinel, replica or proxy could not run",
    explanation: "The image of a Sentinel, a replica or a proxy could not be pulled and has no \
                  stand-in. Redis was tested without it.",
    fix: "Log in to its registry, or name a program or archive under `images:` in the config file.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Explains a container that a test run left out, and points at its `image` in the manifests.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let SymptomKind::LeftOut { part: index } = context.symptom.kind else { return None };
    let (workload_key, _container_name, image) = context.observation.left_out.get(index)?;
    let mut workloads = context.facts.objects.manifests.workloads();
    let workload = workloads.find(|workload| workload.object.key().to_string() == *workload_key)?;
    let container = workload.containers().find(|container| container.json["image"] == *image)?;

    let why = format!("the {}", context.symptom.text);
    Some(
        context.explain(why).blame_object(workload.object, &format!("{}/image", container.pointer)),
    )
}
