//! Keeps a scenario from passing if `helm upgrade` would do more with its variant than the run,
//! which only applies objects.

use crate::steps::{Failure, StepResult, stage::ScenarioStage};
use redis_conformance_base::assumption::Assumption;
use redis_conformance_manifest::{ManifestSet, Object, Roles};
use redis_conformance_plan::spec::Property;

const HOOK: &str = "helm.sh/hook";

/// Skips the scenario if Helm would delete an object that Redis needs, because `variant` lacks it.
pub(super) async fn require_nothing_to_delete(
    stage: &mut ScenarioStage,
    running: &ManifestSet,
    variant: &ManifestSet,
) -> StepResult {
    let target = stage.target().await?;
    for object in needed_objects_of_charts(running) {
        let is_kept = annotation(&object, HOOK).is_some()
            || annotation(&object, "helm.sh/resource-policy") == Some("keep");
        let key = object.key();
        if is_kept || variant.get(&key).is_some() {
            continue;
        }

        if target.get(&key).await?.is_some() {
            return Err(Failure::skipped(format!(
                "Helm would delete {key}, which the variant lacks; delete it with kubectl in a \
                 step before this one"
            )));
        }
    }
    Ok(())
}

/// Records each Job of an upgrade hook with a Redis image as not checked, unless a step runs it.
pub(super) fn record_upgrade_hooks(stage: &mut ScenarioStage, variant: &ManifestSet) {
    let excluded = stage.case.excluded_workloads(variant);
    let mut objects = needed_objects_of_charts(variant);
    objects.retain(|object| !excluded.contains(&object.key()));

    for job in objects {
        let is_upgrade_hook = annotation(&job, HOOK).is_some_and(|hook| hook.contains("-upgrade"));
        let mut steps = stage.case.scenario.steps.iter();
        let is_run_by_step =
            steps.any(|step| Property::RunsJob.first_argument(step) == Some(job.name()));
        if job.kind() != "Job" || !is_upgrade_hook || is_run_by_step {
            continue;
        }

        let why = format!(
            "is a hook that Helm runs at each upgrade, and waits for; add: When the Job \"{}\" is \
             run",
            job.name()
        );
        stage.assumptions.add(Assumption::left_out(job.report_name(), &why));
    }
}

/// Returns the objects of charts that Redis needs, and the workloads with a Redis image that act on
/// it. Applications are left out.
fn needed_objects_of_charts(set: &ManifestSet) -> Vec<Object> {
    let mut roles = Roles::of(set);
    roles.clients.retain(|client| client.id.image.family().is_some());

    let mut needed = set.relevant(&roles).set;
    needed.objects.retain(Object::is_of_chart);
    needed.objects
}

fn annotation<'o>(object: &'o Object, name: &str) -> Option<&'o str> {
    object.json["metadata"]["annotations"][name].as_str()
}
