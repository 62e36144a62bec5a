//! Looks for the cause when an application fails a step: a workload that the application needs does
//! not run, or Redis has lost its keys.

use crate::steps::{
    Circumstance, Failure, StepResult, World, needs_applications,
    stage::{
        live::{is_terminating, pods_of},
        obstacles::missing_image,
        services::services,
    },
    survival::diagnose::causes_of_lost_keys,
};
use cucumber::gherkin::StepType;
use redis_conformance_base::assumption::{Assumption, AssumptionKind};
use redis_conformance_manifest::{
    ManifestSet, Object, Workload, json::every_text, roles::has_words,
};
use redis_conformance_plan::spec::Property;
use redis_conformance_survival::fault::key_of;
use redis_conformance_target::{Obstacle, Target, status::ContainerStatus};
use serde_json::{Value, json};

/// Adds the cause to the failure of a step, if one is found.
///
/// The failure of a dependency comes first in the message. The result is no violation if the
/// dependency only lacks something in the test environment, such as its image.
pub(in crate::steps) async fn add_cause(world: &mut World, failure: Failure) -> Failure {
    if !failure.is_violation() {
        return failure;
    }

    // A failure with lost writes, or with the findings of a rule, already says what went wrong.
    let is_explained = failure.has_loss() || !failure.findings().is_empty();
    // The applications of the examples that ship with this program need nothing but Redis.
    if is_explained || world.stage.case.is_built_in() {
        return failure;
    }
    if world.applications.started.is_empty() {
        return Box::pin(with_lost_keys(world, failure)).await;
    }

    match failed_dependency(world, &failure).await {
        Ok(Some(cause)) => cause.followed_by(&failure),
        Ok(None) => Box::pin(with_lost_keys(world, failure)).await,
        // An error in the search is only logged, so that it does not hide the step's own failure.
        Err(error) => {
            world.evidence().timeline("dependencies", json!({ "error": error.to_string() }));
            failure
        }
    }
}

/// Adds why Redis lost its keys, if it did. The failure stays as it is if it is about something
/// other than data: a fault that could not be injected, a step that ignores data, a crash or a time
/// limit.
async fn with_lost_keys(world: &World, failure: Failure) -> Failure {
    let step = world.stage.case.scenario.steps.get(world.step_index);
    let ignores_data = step.is_some_and(|step| {
        Property::InjectsFault.applies_to(step) || Property::IgnoresData.applies_to(step)
    });
    let has_exceeded_time_limit = failure.is_due_to(Circumstance::Late);
    if ignores_data || failure.cause().is_some() || has_exceeded_time_limit {
        return failure;
    }

    match causes_of_lost_keys(world).await {
        Ok(findings) => failure.with_findings(findings),
        Err(error) => {
            world.evidence().timeline("lost-keys", json!({ "error": error.to_string() }));
            failure
        }
    }
}

/// Returns the failure of the first workload that does not run and may have caused `failure`.
async fn failed_dependency(world: &mut World, failure: &Failure) -> StepResult<Option<Failure>> {
    let set = world.stage.set()?;
    let roles = world.stage.roles()?;
    let target = world.stage.target().await?;
    // The applications are the workloads that a step has used so far.
    let used_by_steps = world.applications.started.clone();
    let applications: Vec<_> =
        set.workloads().filter(|workload| used_by_steps.contains(&workload.object.key())).collect();

    // Before any fault, an application that fails may never have worked, for example because its
    // database is down. After a fault it has worked before, so a workload that was down all along
    // is a less likely cause.
    let application_never_worked =
        world.fault_timeline.last_fault_or_healing().is_none() && uses_application(world);
    let step_reports_crash = failure.cause().is_some();
    let message = failure.to_string();

    // Only long-running workloads are candidates, not Jobs or CronJobs.
    let candidates: Vec<_> = set.workloads().filter(Workload::lasts).collect();
    for candidate in &candidates {
        let key = candidate.object.key();
        let is_named_in_failure =
            host_names(&set, candidate).iter().any(|host| has_words(&message, host));
        let is_needed = applications
            .iter()
            .filter(|application| application.object.key() != key)
            .any(|application| depends_on_workload(&set, application, candidate));
        let is_suspect = if used_by_steps.contains(&key) {
            // The candidate is itself an application. After a fault it may be down on purpose, and
            // if the step reports a crash, that may be the candidate's own.
            is_needed && application_never_worked && !step_reports_crash
        } else if is_needed {
            // A dependency, such as a database. After a fault it is suspect only if the failure
            // names its host, as in `cannot connect to postgres`.
            application_never_worked || is_named_in_failure
        } else {
            // The manifests show no dependency, but a crashed application may name it in its log.
            is_named_in_failure && step_reports_crash
        };
        let runs_redis_or_sentinel = || roles.servers().any(|server| server.id.workload == key);
        if !is_suspect || runs_redis_or_sentinel() {
            continue;
        }

        if let Some(cause) = start_failure(world, target.as_ref(), candidate).await? {
            return Ok(Some(cause));
        }
    }
    Ok(None)
}

/// Returns why the workload does not run: its image is missing, or a container has crashed.
async fn start_failure(
    world: &mut World,
    target: &dyn Target,
    workload: &Workload<'_>,
) -> StepResult<Option<Failure>> {
    let key = workload.object.key();
    let unstarted_containers = &world.stage.applied()?.without_program;
    if let Some(container) = unstarted_containers.iter().find(|container| container.owner == key) {
        // The container was not started because its image is not available here. Production has
        // the image, so the step counts as skipped.
        let text = format!("{} did not run", workload.object.report_name());
        let assumption = Assumption::hindering(AssumptionKind::StandIn, &container.image, text);
        let failure = missing_image(container, &key.name).prefixed_by(&assumption.text);
        return Ok(Some(failure.skipped_if_explained_by(Some(assumption))));
    }

    let pods = pods_of(target, &key).await?;
    for pod in pods.iter().filter(|pod| !is_terminating(pod)) {
        if let Some(crash) = find_crash(pod) {
            let failure =
                world.stage.diagnose_failed_start(workload.object, &key_of(pod).name, &crash).await;
            return Ok(Some(failure));
        }
    }
    Ok(None)
}

/// Whether the current step needs an application. For a `Then` step, the last `Given` or `When`
/// before it counts too, because the `Then` may check the answer to a request of that step.
fn uses_application(world: &World) -> bool {
    let steps = &world.stage.case.scenario.steps;
    let Some(current) = steps.get(world.step_index) else { return false };
    if needs_applications(current) {
        return true;
    }

    let last_action = steps.iter().take(world.step_index).rfind(|step| step.ty != StepType::Then);
    current.ty == StepType::Then && last_action.is_some_and(needs_applications)
}

/// Returns the names of the Services that lead to the workload.
fn host_names<'s>(set: &'s ManifestSet, workload: &Workload<'s>) -> Vec<&'s str> {
    services(set, workload).map(Object::name).collect()
}

/// Whether the application has the other workload in `depends_on`, or its host name in a variable
/// or an argument.
fn depends_on_workload<'s>(
    set: &'s ManifestSet,
    application: &Workload<'s>,
    other: &Workload<'s>,
) -> bool {
    let mut settings = Vec::new();
    for container in application.containers() {
        let variables = set.environment(&container);
        settings.extend(variables.into_iter().filter_map(|variable| variable.value));

        let mut arguments = Vec::new();
        every_text(&container.json["args"], &mut arguments);
        settings.extend(arguments.into_iter().map(str::to_owned));
    }

    let is_configured = |host: &&str| settings.iter().any(|setting| has_words(setting, host));
    let services = application.object.compose().zip(other.object.compose());
    services.is_some_and(|(service, other)| service.depends_on.contains_key(&other.name))
        || host_names(set, other).iter().any(is_configured)
}

/// Describes the first container of the pod that has failed and is not ready again. A container
/// that exited with code 0 has not failed.
fn find_crash(pod: &Value) -> Option<Obstacle> {
    for status in ContainerStatus::all(pod).filter(|status| !status.ready) {
        if let Some(exit) = status.exit().or(status.last_exit)
            && exit.code != 0
        {
            let message = format!(
                "container {} exited with code {}: {}",
                status.name, exit.code, exit.message
            );
            return Some(Obstacle {
                words: message,
                ending: Some(status.name.to_owned()),
                runtime_fault: exit.runtime_fault,
                ..Obstacle::default()
            });
        }
    }
    None
}
