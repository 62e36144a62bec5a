//! Rule: the API server refuses to create the pods of a workload.

use crate::{CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::Object;
use redis_conformance_observation::{result::SymptomKind, view::ProblemKind};

pub(super) const RULE: CauseRule = CauseRule {
    id: "pod-not-created",
    title: "The API server refuses the pods of a workload",
    explanation: "The controller reports `FailedCreate`, for example because of a quota, a Pod \
                  Security level or a missing ServiceAccount. The finding quotes the reason.",
    fix: "Give the pod what the reason asks for, or change the rule of the namespace that refuses \
          it.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Explains a missing pod with the last `FailedCreate` event of its workload.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let object = context.facts.workload(context.server())?.object;
    let workload = object.key().to_string();
    let missing_pod_words = describe_lack_of_pods(context, &workload)?;

    let warning = context.observation.warnings.iter().rfind(|warning| {
        warning.reason == "FailedCreate" && is_workload_or_replica_set(&warning.object, object)
    })?;

    let why = format!("{workload} {missing_pod_words} pod: {}", warning.message);
    Some(context.explain(why).at(object.place.clone()))
}

/// Returns the words that complete "WORKLOAD … pod", or `None` if no pod is missing.
fn describe_lack_of_pods(context: &SymptomContext<'_>, workload: &str) -> Option<&'static str> {
    let pods: Vec<_> =
        context.view().members.iter().filter(|member| member.workload == workload).collect();
    if context.has_problem(&[ProblemKind::MissingPod]) {
        return Some(if pods.is_empty() { "has no" } else { "lacks a" });
    }

    // A rolling update keeps the old pod until it has a new one.
    let is_unready_after_upgrade =
        context.observation.upgrade.is_some() && context.has_problem(&[ProblemKind::NotReady]);
    let is_rolling = context.symptom.kind == SymptomKind::StuckRollout || is_unready_after_upgrade;
    let old_pods = &context.observation.before.view.members;
    let has_only_old_pods = pods.iter().all(|pod| old_pods.iter().any(|old| old.uid == pod.uid));
    (is_rolling && has_only_old_pods).then_some("gets no new")
}

/// Whether this is the name of the workload, or of one of its ReplicaSets (`NAME-HASH`).
fn is_workload_or_replica_set(name: &str, workload: &Object) -> bool {
    let is_replica_set = workload.kind() == "Deployment"
        && name.rsplit_once('-').is_some_and(|(owner, _)| owner == workload.name());
    name == workload.name() || is_replica_set
}
