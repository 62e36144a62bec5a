//! Looks behind the failure of an application: for a workload that it needs and that does not run,
//! and for a Redis that lost its keys.

use crate::{
    base::assumption::{Assumption, Kind},
    manifest::{ManifestSet, Object, Workload, json::every_text, roles::has_words},
    plan::spec::Property,
    scenario::steps::{
        Circumstance, Failure, Step, World, needs_applications,
        stage::{
            live::{is_terminating, pods_of},
            obstacles::missing_image,
            services::services,
        },
        survival::diagnose::causes_of_lost_keys,
    },
    survival::fault::key_of,
    targets::{Obstacle, status::ContainerStatus},
};
use cucumber::gherkin::StepType;
use serde_json::{Value, json};

/// The failure of a step, after that of a dependency if there is one. It is no violation if the
/// dependency lacks something here.
pub(in crate::scenario::steps) async fn explain(world: &mut World, failure: Failure) -> Failure {
    let is_explained =
        !failure.is_violation() || failure.has_loss() || !failure.findings().is_empty();
    // The example servers of a built-in system need nothing but Redis.
    if is_explained || world.applications.started.is_empty() || world.stage.case.is_built_in() {
        return failure;
    }
    match failed_dependency(world, &failure).await {
        Ok(Some(cause)) => cause.followed_by(&failure),
        Ok(None) => Box::pin(with_lost_keys(world, failure)).await,
        Err(error) => {
            world.evidence().timeline("dependencies", json!({ "error": error.to_string() }));
            failure
        }
    }
}

/// Adds why Redis lost its keys, unless the failure is about something else than data.
async fn with_lost_keys(world: &World, failure: Failure) -> Failure {
    let step = world.stage.case.scenario.steps.get(world.step);
    let ignores_data = step.is_some_and(|step| {
        Property::InjectsFault.is_of(step) || Property::IgnoresData.is_of(step)
    });
    if ignores_data || failure.cause().is_some() || failure.is_due_to(Circumstance::Late) {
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

async fn failed_dependency(world: &mut World, failure: &Failure) -> Step<Option<Failure>> {
    let set = world.stage.set()?;
    let roles = world.stage.roles()?;
    let target = world.stage.target().await?;
    let started = world.applications.started.clone();
    let applications: Vec<_> =
        set.workloads().filter(|workload| started.contains(&workload.object.key())).collect();

    // An application that has worked until a fault does not need what was missing all along.
    let never_worked = world.fault.began().is_none() && uses_application(world);
    let message = failure.to_string();

    let workloads: Vec<_> = set.workloads().filter(Workload::lasts).collect();
    for other in &workloads {
        let key = other.object.key();
        let is_named = host_names(&set, other).iter().any(|host| has_words(&message, host));
        let is_needed = applications
            .iter()
            .any(|application| application.object.key() != key && needs(&set, application, other));
        let has_crashed = failure.cause().is_some();
        let is_suspect = if started.contains(&key) {
            // A step may have ended this one on purpose, or has reported its crash itself.
            is_needed && never_worked && !has_crashed
        } else if is_needed {
            never_worked || is_named
        } else {
            is_named && has_crashed
        };
        if !is_suspect || roles.servers().any(|server| server.id.workload == key) {
            continue;
        }

        if let Some(without) =
            world.stage.applied()?.without_program.iter().find(|without| without.owner == key)
        {
            let record = Assumption::hindering(
                Kind::StandIn,
                &without.image,
                format!("{} did not run", other.object.subject()),
            );
            return Ok(Some(
                missing_image(without, &key.name).within(&record.text).held_against(Some(record)),
            ));
        }
        for pod in pods_of(target.as_ref(), &key).await?.iter().filter(|pod| !is_terminating(pod)) {
            if let Some(obstacle) = crash_in(pod) {
                return Ok(Some(
                    world.stage.not_started(other.object, &key_of(pod).name, &obstacle).await,
                ));
            }
        }
    }
    Ok(None)
}

/// Whether the present step, or the action that it checks, goes to an application.
fn uses_application(world: &World) -> bool {
    let steps = &world.stage.case.scenario.steps;
    let action = steps.iter().take(world.step).rfind(|step| step.ty != StepType::Then);
    let present = steps.get(world.step);
    let checked = action.filter(|_| present.is_some_and(|step| step.ty == StepType::Then));
    present.into_iter().chain(checked).any(needs_applications)
}

fn host_names<'s>(set: &'s ManifestSet, workload: &Workload<'s>) -> Vec<&'s str> {
    services(set, workload).map(Object::name).collect()
}

/// Whether the application has the other workload in `depends_on`, or its host name in a variable
/// or an argument.
fn needs<'s>(set: &'s ManifestSet, application: &Workload<'s>, other: &Workload<'s>) -> bool {
    let mut settings = Vec::new();
    for container in application.containers() {
        settings
            .extend(set.environment(&container).into_iter().filter_map(|variable| variable.value));
        let mut words = Vec::new();
        every_text(&container.json["args"], &mut words);
        settings.extend(words.into_iter().map(str::to_owned));
    }

    let is_configured = |host: &&str| settings.iter().any(|setting| has_words(setting, host));
    application.object.depends_on(other.object) || host_names(set, other).iter().any(is_configured)
}

/// A container that has failed and is not ready again. One that has done its work and ended is
/// none.
fn crash_in(pod: &Value) -> Option<Obstacle> {
    ContainerStatus::all(pod).filter(|status| !status.ready).find_map(|status| {
        let exit = status.exit().or(status.last_exit).filter(|exit| exit.code != 0)?;
        let words =
            format!("container {} exited with code {}: {}", status.name, exit.code, exit.message);
        Some(Obstacle { words, missing: false, ending: Some(status.name.to_owned()) })
    })
}
