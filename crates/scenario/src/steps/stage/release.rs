//! Keeps a scenario from passing if `helm upgrade` would do more with its variant than the run,
//! which only applies objects.

use crate::steps::{Failure, StepResult, stage::ScenarioStage};
use redis_conformance_base::assumption::Assumption;
use redis_conformance_manifest::{ManifestSet, Object, Roles};
use redis_conformance_plan::spec::Property;

const HOOK: &str = "helm.sh/hook";

/// Skips the scenario if Helm would delete an object that it may depend on, because `variant` lacks
/// it.
pub(super) async fn require_nothing_to_delete(
    stage: &mut ScenarioStage,
    running: &ManifestSet,
    variant: &ManifestSet,
) -> StepResult {
    let target = stage.target().await?;
    // An application that goes on running cannot decide a check of Redis alone.
    let tries_connections = stage.case.scenario.steps.any_has(Property::TriesConnections);
    let clients = if tries_connections { Clients::All } else { Clients::WithRedisImage };
    for object in deciding_objects(stage, running, clients) {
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

/// Records each Job of an upgrade hook that can change what the scenario checks as not checked,
/// unless a step runs it.
pub(super) fn record_upgrade_hooks(stage: &mut ScenarioStage, variant: &ManifestSet) {
    let excluded = stage.case.excluded_workloads(variant);
    // The hook of an application, such as a migration, changes data and no settings.
    let steps = &stage.case.scenario.steps;
    let is_about_data = [Property::RecordsWrites, Property::SendsRequest, Property::MayWrite]
        .into_iter()
        .any(|property| steps.any_has(property));
    let clients = if is_about_data { Clients::All } else { Clients::WithRedisImage };
    let mut objects = deciding_objects(stage, variant, clients);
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

/// Which of the workloads with an address of Redis count.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Clients {
    All,
    WithRedisImage,
}

/// Returns the objects of charts that can decide the scenario. If it uses an application, that is
/// any. Otherwise they are those that Redis and these of its clients need.
fn deciding_objects(stage: &ScenarioStage, set: &ManifestSet, clients: Clients) -> Vec<Object> {
    let mut objects = if stage.starts_all_applications() {
        set.objects.clone()
    } else {
        let mut roles = Roles::of(set);
        roles
            .clients
            .retain(|client| clients == Clients::All || client.id.image.family().is_some());
        set.relevant(&roles).set.objects
    };
    objects.retain(Object::is_of_chart);
    objects
}

fn annotation<'o>(object: &'o Object, name: &str) -> Option<&'o str> {
    object.json["metadata"]["annotations"][name].as_str()
}
