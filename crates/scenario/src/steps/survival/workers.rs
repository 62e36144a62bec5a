//! Steps that start the applications of a Redis, and check that they listen again after a fault.
//!
//! A worker that does not reconnect after a fault keeps running, but gets no more jobs. The
//! [`SurvivalRun`] polls Redis, and keeps a record of each worker that it watches. That record is a
//! *listener*.
//!
//! The steps serve two kinds of scenario. One is tagged with an event, and fills a row in the
//! report's table of events. The other states a guarantee of its own, and only passes or fails.

use super::unless_stalled;
use crate::steps::{
    Failure, StepResult, World, caveat,
    stage::{assumed, live::pods_of, names},
    words,
};
use cucumber::{given, then};
use redis_conformance_base::assumption::{Assumption, AssumptionKind};
use redis_conformance_manifest::{ManifestSet, Object, ObjectIndex, ObjectKey, Workload};
use redis_conformance_observation::{
    check::listening::ListeningResult,
    events::Event,
    listening::{ListeningRecord, ListeningWorkload},
    result::{Fate, Severity},
};
use redis_conformance_plan::spec::{Property, declare};
use redis_conformance_rules as rules;
use redis_conformance_rules::ManifestFacts;
use redis_conformance_survival::{
    fault,
    run::{
        SurvivalRun, WaitGoal, faults,
        listening::{await_listeners, await_listeners_again, new_listener},
    },
};
use redis_conformance_target::{Skip, TargetError, apply_accepted};
use redis_conformance_verdicts::{
    Outcome, finding::Finding, survival::Survival, workers::WorkerResult,
};
use std::{collections::BTreeSet, time::Duration};

/// The maximum number of pods of one Deployment. More would show nothing new.
const MAX_PODS: u64 = 3;

/// Applies the workers of the run's Redis and their dependencies. Returns a listener for each
/// worker.
async fn start_applications(
    world: &mut World,
    run: &SurvivalRun,
) -> StepResult<Vec<ListeningWorkload>> {
    let all_workers = world.stage.case.subject.workers().await;
    let manifests = world.stage.set()?;
    let workers: Vec<_> = all_workers.using_redis(&run.plan.redis.server.id.workload).collect();

    // `forbidden` lists the workloads that a worker needs, but that the user has not allowed to
    // start. Each gets a remark, which is a note on the whole run in the report.
    for key in workers.iter().flat_map(|worker| &worker.forbidden) {
        world.stage.case.subject.remark(format!(
            "{key} was not started, because pods reach the network here: add it to \
             --run-applications"
        ));
    }

    let already_applied: BTreeSet<ObjectKey> =
        world.engine.applied_objects.iter().map(Object::key).collect();
    apply_supporting_objects(world, &manifests, &already_applied).await?;

    let needed_workloads: BTreeSet<&ObjectKey> =
        workers.iter().flat_map(|worker| &worker.needed_workloads).collect();
    let mut listeners = Vec::new();
    for workload in
        manifests.workloads().filter(|workload| needed_workloads.contains(&workload.object.key()))
    {
        let key = workload.object.key();
        let refusal = if already_applied.contains(&key) {
            None
        } else {
            apply_application(world, workload.object.clone()).await?
        };
        let missing_image = describe_missing_image(world, &key)?;

        // The other workloads, such as a worker's database, are only started and not watched.
        if workers.iter().any(|worker| worker.key == key) {
            let obstacle = refusal.or(missing_image);
            listeners.push(new_listener(&workload, obstacle));
        }
    }
    Ok(listeners)
}

/// Applies the missing namespaces, and each object that is not a workload and not yet applied.
async fn apply_supporting_objects(
    world: &mut World,
    manifests: &ManifestSet,
    already_applied: &BTreeSet<ObjectKey>,
) -> StepResult {
    let objects: Vec<Object> = manifests
        .objects
        .iter()
        .filter(|object| Workload::of(object).is_none() && !already_applied.contains(&object.key()))
        .cloned()
        .collect();
    let namespaces = world.stage.missing_namespaces(&manifests.objects).await?;

    for object in [namespaces, objects].concat() {
        apply_application(world, object).await?;
    }
    Ok(())
}

/// Says which image of the workload is not available; `None` if all of them are.
fn describe_missing_image(world: &World, workload: &ObjectKey) -> StepResult<Option<String>> {
    let applied = world.stage.applied()?;
    let missing = applied.without_program.iter().find(|container| container.owner == *workload);
    let Some(missing) = missing else { return Ok(None) };

    let remedy = "name a program for it under `images:` in the config file";
    let reason = missing.reason.as_deref().unwrap_or(remedy);
    Ok(Some(format!("the image {} is not available: {reason}", missing.image)))
}

/// Applies one object of an application. If it cannot run here, returns the reason instead of
/// failing, so that the other applications are still tested.
async fn apply_application(world: &mut World, mut object: Object) -> StepResult<Option<String>> {
    clamp_replicas(world, &mut object);

    let target = world.stage.target().await?;
    let reason = match apply_accepted(target.as_ref(), vec![object.clone()]).await {
        Ok((applied, refusals)) => {
            world.stage.remark_on_what_does_not_run(&applied, &[]);
            world.stage.record_also_applied(&applied);
            let assumptions = assumed::assumptions_for_applied(
                &world.stage,
                &applied,
                std::slice::from_ref(&object),
            );
            world.stage.assumptions.extend(assumptions);
            refusals.first().map(|refusal| format!("the API server refuses it: {}", refusal.reason))
        }
        Err(TargetError::Unsupported(unsupported)) => Some(unsupported.to_string()),
        Err(error) => return Err(error.into()),
    };

    if let Some(reason) = &reason {
        world.stage.case.subject.remark(format!("{} was left out: {reason}", object.key()));
    }
    Ok(reason)
}

/// Scales a workload without replicas up to one, and a large Deployment down to [`MAX_PODS`].
fn clamp_replicas(world: &mut World, object: &mut Object) {
    let Some(replicas) = object.json["spec"]["replicas"].as_u64() else { return };
    let is_too_large = replicas > MAX_PODS && object.kind() == "Deployment";
    if replicas > 0 && !is_too_large {
        return;
    }

    let clamped = replicas.clamp(1, MAX_PODS);
    object.json["spec"]["replicas"] = clamped.into();

    // An assumption records this difference between the test and production for the report.
    let text = format!("{} was scaled from {replicas} to {clamped}", object.key());
    let assumption = Assumption::harmless(AssumptionKind::Ignored, "`replicas`", text);
    assumed::announce(&mut world.stage, assumption);
}

/// Returns the workload that a step names.
fn listener_named(world: &World, name: &str) -> StepResult<ObjectKey> {
    // In the user's features, the name is that of a workload in the manifests. A built-in guarantee
    // runs on any manifests, so there it is the name of an example program of this crate (a
    // fixture), and means the workload that runs that program.
    if world.stage.case.is_built_in() {
        let example =
            world.stage.applied()?.fixtures.iter().find(|fixture| fixture.program == name);
        return example
            .map(|fixture| fixture.owner.clone())
            .ok_or_else(|| Failure::skipped(format!("the example {name} does not run")));
    }

    let manifests = world.stage.set()?;
    let (workload, _container) = names::workload(manifests.as_ref(), name)?;
    Ok(workload.object.key())
}

/// Before the first fault, records the listening state of the workloads that later steps check.
pub async fn watch_listeners(world: &mut World) -> StepResult {
    let names = world.stage.case.scenario.steps.arguments(Property::ChecksListener);
    let keys =
        names.map(|name| listener_named(world, name)).collect::<StepResult<BTreeSet<_>>>()?;
    if keys.is_empty() {
        return Ok(());
    }
    let is_recorded = world.get_or_start_run().await?.observation().listening.is_some();
    if is_recorded {
        return Ok(());
    }

    let manifests = world.stage.set()?;
    let mut listeners = Vec::new();
    for workload in manifests.workloads().filter(|workload| keys.contains(&workload.object.key())) {
        world.stage.require_program(&workload.object.key(), workload.object.name())?;
        let obstacle = None;
        listeners.push(new_listener(&workload, obstacle));
    }

    let run = world.get_or_start_run().await?;
    Ok(Box::pin(await_listeners(&run, listeners)).await?)
}

/// Waits until Redis has recovered, and then until the workloads listen again. Without a `limit`,
/// their probes and restarts decide how long that may take.
async fn await_recovery_and_listeners(
    world: &mut World,
    run: &SurvivalRun,
    limit: Option<Duration>,
) -> StepResult {
    if run.observation().listening.is_none()
        || world.fault_timeline.last_fault_or_healing().is_none()
    {
        return Err(Failure::broken(
            "this step needs a fault of Redis, such as: When Redis refuses connections for 10 \
             seconds",
        ));
    }

    // While a fault such as a freeze lasts, Redis cannot recover fully. A master is enough then.
    let settled_state = if run.lasting.any() {
        run.await_masters(None).await?
    } else {
        run.await_goal(WaitGoal::Recovered, None).await?
    };
    if let Some(problem) = settled_state.problems.first() {
        return Err(Failure::skipped(format!("Redis does not recover: {}", problem.text)));
    }

    // An event starts test clients of its own, which end with the recovery of Redis.
    if world.stage.case.tagged_event().is_some() {
        run.stop_clients().await?;
    }
    Ok(Box::pin(await_listeners_again(run, limit)).await?)
}

/// Judges whether the watched workloads listen again, and reports the results. `only` limits this
/// to one workload.
fn judge_listeners(world: &mut World, run: &SurvivalRun, only: Option<&ObjectKey>) -> StepResult {
    let observation = run.observation();
    world.stage.evidence().file("observation.json", serde_json::to_vec(&*observation)?);

    let plan = &run.plan;
    let index = ObjectIndex::new(&plan.set);
    let facts = ManifestFacts::new(&index, &plan.roles, &plan.redis, &plan.usage);
    let listening = observation.listening.clone().unwrap_or_default();

    let mut results = Vec::new();
    let mut findings = Vec::new();
    for listener in &listening.workloads {
        let key = listener.key();
        if only.is_none_or(|only| *only == key) {
            results.push(worker_result(world, key.to_string(), listening.check(listener)));
            findings.extend(rules::worker_finding(&facts, &observation, listener));
        }
    }
    if results.is_empty() {
        return Err(Failure::skipped("no such application uses this Redis"));
    }

    let event = world.stage.case.tagged_event();
    for finding in &mut findings {
        if let Some(event) = event {
            finding.events.push(event);
        } else if finding.severity == Severity::Warning {
            // For an event, a warning does not fail the step, because the manifests may allow the
            // behaviour. A scenario without an event guarantees that the worker listens, so there
            // it is an error.
            finding.severity = Severity::Error;
        }
    }
    let step_result = verdict_for(&findings).map_err(|failure| unless_stalled(run, failure));

    let Some(event) = event else {
        for result in &results {
            world.stage.note(format!("{} {}", result.workload, result.listens));
        }
        return step_result.map_err(|failure| failure.with_findings(findings));
    };

    // The fate in a row is that of the data, which this scenario does not test.
    let mut row = world.empty_event_row(event, Fate::NotTried);
    row.details.workers = results;
    row.details.findings = findings;
    world.engine.event_row = Some(row);
    step_result
}

/// Returns the result of one workload. The name of the fault is the part of the scenario's name
/// before ` — `.
fn worker_result(world: &World, workload: String, listens: ListeningResult) -> WorkerResult {
    let fault = world.stage.case.scenario.name.split(" — ").next().unwrap_or_default().to_owned();
    WorkerResult { workload, fault, listens }
}

/// Marks a row in the table of events as one that tests only workers. If they were not tested, adds
/// the reason.
pub(super) fn mark_as_workers_only(world: &World, row: &mut Survival, outcome: &Outcome) {
    row.details.only_workers = true;
    match outcome {
        // The workers were judged, and each result already says why it could not be tested.
        Outcome::Skipped { .. } if !row.details.workers.is_empty() => {}
        Outcome::Unsupported { reason, .. }
        | Outcome::Skipped { reason }
        | Outcome::Broken { message: reason, .. } => {
            let not_tested = ListeningResult::NotTested { reason: reason.clone() };
            row.details.workers = vec![worker_result(world, "workers".into(), not_tested)];
        }
        Outcome::Passed | Outcome::Failed { .. } => {}
    }
}

/// Returns the result of the step, which the worst finding decides.
fn verdict_for(findings: &[Finding]) -> StepResult {
    let Some(worst) = findings.iter().max_by_key(|finding| finding.severity) else { return Ok(()) };
    let failure = match worst.severity {
        Severity::Warning => return Ok(()),
        Severity::Untested => {
            let mut lines = vec![worst.text.clone()];
            lines.extend_from_slice(&worst.evidence);
            Failure::skipped(lines.join("\n"))
        }
        Severity::Error => Failure::violated(&worst.text),
    };
    // `standing_at` adds the location in the manifests to the failure.
    Err(failure.standing_at(worst.place.clone()))
}

declare!(its_applications_run: StartsApplications);
/// With `--run-applications`, starts the workloads that use this Redis and what they need, and
/// waits until they listen.
#[given("its applications run")]
async fn its_applications_run(world: &mut World) -> StepResult {
    if world.stage.case.subject.workers().await.is_empty() {
        return Err(Failure::skipped("no application may start: add --run-applications=WORKLOAD"));
    }
    // If the event cannot happen to these manifests, nothing was deployed. The event's row gives
    // the reason, and the steps do nothing.
    if world.engine.impossible_event_reason.is_some() {
        return Ok(());
    }

    let run = world.get_or_start_run().await?;
    if let Some(problem) = run.observation().before.problems.first() {
        return Err(Failure::skipped(format!(
            "Redis is not healthy before the fault: {}",
            problem.text
        )));
    }

    // Keep the workers off the node that will be lost. A worker there would be replaced, and the
    // new pod would have no connection to lose.
    let loses_node = world.stage.case.injected_events().any(|event| event == Event::NodeLost);
    let lost_node = if loses_node {
        faults::victims(&run).first().map(|victim| victim.node.clone())
    } else {
        None
    };
    if let Some(node) = &lost_node {
        fault::require_node_faults(run.target()).await?;
        fault::cordon_node(run.target(), node).await?;
    }

    // To save time in an event on a single Redis, the kubelets' clock may jump over the delays
    // of probes. `--real-time` turns that off.
    let skips_probes = !run.plan.config.real_time
        && world.stage.case.tagged_event().is_some()
        && run.view().members.len() == 1;
    run.target().skip_waits(Skip { probe_delays: skips_probes, ..Skip::default() });

    let mut listeners = Box::pin(start_applications(world, &run)).await?;
    if loses_node {
        exclude_listeners_on_node(&run, &mut listeners, lost_node.as_deref()).await?;
    }
    Box::pin(await_listeners(&run, listeners)).await?;
    if let Some(node) = &lost_node {
        fault::uncordon_node(run.target(), node).await?;
    }

    let is_testable = run.observation().listening.as_ref().is_some_and(has_testable_listener);
    // If no worker can be tested, judge them at once, which reports the reasons.
    if is_testable { Ok(()) } else { judge_listeners(world, &run, None) }
}

/// Marks each listener as untestable whose pods all run on the node that will be lost.
async fn exclude_listeners_on_node(
    run: &SurvivalRun,
    listeners: &mut [ListeningWorkload],
    lost_node: Option<&str>,
) -> StepResult {
    for listener in listeners {
        let pods = pods_of(run.target(), &listener.key()).await?;
        let all_on_node = pods.iter().all(|pod| pod["spec"]["nodeName"].as_str() == lost_node);
        if !pods.is_empty() && all_on_node {
            listener.obstacle = Some("it runs on the node that is lost".into());
        }
    }
    Ok(())
}

fn has_testable_listener(listening: &ListeningRecord) -> bool {
    listening.workloads.iter().any(|listener| listening.result_if_untestable(listener).is_none())
}

declare!(the_workload_listens_again: NeedsApplications, ChecksListener, Names(1, "workload"));
/// It is blocked and subscribed as before the first fault, and stays so for 5 s. The time counts
/// once Redis has recovered.
#[then(expr = "the workload {string} listens again within {duration}")]
async fn the_workload_listens_again(
    world: &mut World,
    name: String,
    limit: words::Duration,
) -> StepResult {
    let run = world.get_or_start_run().await?;
    let key = listener_named(world, &name)?;

    let is_watched = find_listener(run.observation().listening.as_ref(), &key).is_some();
    let has_had_fault = world.fault_timeline.last_fault_or_healing().is_some();
    // The first fault records how a workload listens only if it sees this step ahead. If the user's
    // Rust code adds this step after the fault has run, there is nothing to compare with.
    if !is_watched && has_had_fault && world.has_inserted_steps() {
        return Err(Failure::unprepared_by("the When of the first fault"));
    }

    await_recovery_and_listeners(world, &run, Some(limit.0)).await?;
    qualify_lone_database(world, &run, &key)?;
    judge_listeners(world, &run, Some(&key))
}

fn find_listener<'l>(
    listening: Option<&'l ListeningRecord>,
    key: &ObjectKey,
) -> Option<&'l ListeningWorkload> {
    listening?.workloads.iter().find(|listener| listener.key() == *key)
}

/// Adds a caveat, a note beside the pass, if the workload waits for jobs only in databases for
/// which no other application is configured. For example, a worker that listens in database 1 gets
/// no job from a producer that writes to database 0.
fn qualify_lone_database(world: &mut World, run: &SurvivalRun, key: &ObjectKey) -> StepResult {
    let observation = run.observation();
    let Some(listener) = find_listener(observation.listening.as_ref(), key) else { return Ok(()) };

    let worker = world.stage.set()?.get(key).map_or_default(Object::report_name);
    let mut other_databases: BTreeSet<u64> = BTreeSet::new();
    for connection in &run.plan.usage.connections {
        let has_other_client = connection.clients.iter().any(|client| *client != worker);
        if has_other_client && let Some(settings) = &connection.dial {
            other_databases.insert(settings.database.into());
        }
    }

    if let Some(database) = listener.databases.first()
        && let Some(other_database) = other_databases.first()
        && listener.databases.is_disjoint(&other_databases)
    {
        let reason = format!(
            "{worker} waits for jobs in database {database}, and the other applications are \
             configured for {other_database}"
        );
        caveat::add(world, format!("alone in database {database}"), reason);
    }
    Ok(())
}

/// Each workload of `its applications run` is blocked and subscribed as before. It has 30 s, and
/// more if it restarts.
#[then("every worker listens again")]
async fn every_worker_listens_again(world: &mut World) -> StepResult {
    if world.engine.impossible_event_reason.is_some() {
        return Ok(());
    }

    let run = world.get_or_start_run().await?;
    let is_failover = world.stage.case.tagged_event() == Some(Event::Failover);
    // Without a new master, the failover did not happen. The event's row says so, and no worker is
    // judged.
    if is_failover && !has_promoted_replica(&run) {
        world.engine.impossible_event_reason = Some("no replica took over".into());
        return Ok(());
    }

    await_recovery_and_listeners(world, &run, None).await?;
    judge_listeners(world, &run, None)
}

fn has_promoted_replica(run: &SurvivalRun) -> bool {
    let observation = run.observation();
    let mut elections = observation.faults.iter().filter_map(|fault| fault.election.as_ref());
    elections.any(|election| election.promoted.is_some())
}
