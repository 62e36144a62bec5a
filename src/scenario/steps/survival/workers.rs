//! Steps that start the applications of a Redis, and check that they listen again after a fault.

use super::unless_stalled;
use crate::{
    base::assumption::{Assumption, Kind},
    manifest::{Index, Object, ObjectKey, Workload},
    plan::spec::{Property, declare},
    rules,
    rules::Facts,
    scenario::steps::{
        Failure, Step, World, caveat,
        stage::{assumed, live::pods_of, names},
        words,
    },
    survival::{
        Event, Fate, Severity,
        check::listening::Listens,
        fault,
        listening::Listener,
        run::{Goal, Run},
    },
    targets::{Skip, TargetError, apply_accepted},
    verdicts::{Outcome, finding::Finding, survival::Survival, workers::WorkerResult},
};
use cucumber::{given, then};
use std::{collections::BTreeSet, time::Duration};

/// More pods of one Deployment show nothing new.
const MAX_PODS: u64 = 3;

/// Applies the workers of the run's Redis and what they need.
async fn start_applications(world: &mut World, run: &Run) -> Step<Vec<Listener>> {
    let (workers, set) = (world.stage.case.subject.workers().await, world.stage.set()?);
    let own = || workers.of(&run.plan.redis.server.id.workload);
    for key in own().flat_map(|worker| &worker.forbidden) {
        world.stage.case.subject.remark(format!(
            "{key} was not started, because pods reach the network here: add it to \
             --run-applications"
        ));
    }
    let applied: BTreeSet<ObjectKey> = world.engine.objects.iter().map(Object::key).collect();
    let others: Vec<Object> = set
        .objects
        .iter()
        .filter(|one| Workload::of(one).is_none() && !applied.contains(&one.key()))
        .cloned()
        .collect();
    for object in [world.stage.namespaces_in_no_file(&set.objects).await?, others].concat() {
        apply_application(world, object).await?;
    }
    let (needs, mut listeners) =
        (own().flat_map(|worker| &worker.needs).collect::<BTreeSet<_>>(), Vec::new());
    for workload in set.workloads().filter(|workload| needs.contains(&workload.object.key())) {
        let key = workload.object.key();
        let refusal = if applied.contains(&key) {
            None
        } else {
            apply_application(world, workload.object.clone()).await?
        };
        let missing =
            world.stage.applied()?.without_program.iter().find(|without| without.owner == key).map(
                |without| {
                    let remedy = "name a program for it under `images:` in the config file";
                    format!(
                        "the image {} is not available: {}",
                        without.image,
                        without.reason.as_deref().unwrap_or(remedy)
                    )
                },
            );
        listeners.extend(
            own()
                .any(|worker| worker.key == key)
                .then(|| Listener::of(&workload, refusal.or(missing))),
        );
    }
    Ok(listeners)
}

/// Returns why it cannot run here. That keeps no other application from being tested.
async fn apply_application(world: &mut World, mut object: Object) -> Step<Option<String>> {
    if let Some(pods) = object.json["spec"]["replicas"]
        .as_u64()
        .filter(|pods| *pods == 0 || *pods > MAX_PODS && object.kind() == "Deployment")
    {
        object.json["spec"]["replicas"] = pods.clamp(1, MAX_PODS).into();
        let text =
            format!("{} was scaled from {pods} to {}", object.key(), pods.clamp(1, MAX_PODS));
        assumed::announce(
            &mut world.stage,
            Assumption::harmless(Kind::Invented, object.subject(), text),
        );
    }
    let reason = match apply_accepted(world.stage.target().await?.as_ref(), vec![object.clone()])
        .await
    {
        Ok((applied, refusals)) => {
            world.stage.remark_on(&applied, &[]);
            world.stage.also_applied(&applied);
            let records =
                assumed::of_applied(&world.stage, &applied, std::slice::from_ref(&object));
            world.stage.assumed.extend(records);
            refusals.first().map(|refusal| format!("the API server refuses it: {}", refusal.reason))
        }
        Err(TargetError::Unsupported(lack)) => Some(lack.to_string()),
        Err(error) => return Err(error.into()),
    };
    Ok(reason.inspect(|reason| {
        world.stage.case.subject.remark(format!("{} was left out: {reason}", object.key()));
    }))
}

/// The workload that a step names.
fn listener_named(world: &World, name: &str) -> Step<ObjectKey> {
    // A team knows the names in its manifests. A built-in guarantee runs on any, and means the
    // workload that runs its example server.
    if world.stage.case.is_built_in() {
        let example =
            world.stage.applied()?.fixtures.iter().find(|fixture| fixture.program == name);
        return example
            .map(|fixture| fixture.owner.clone())
            .ok_or_else(|| Failure::skipped(format!("the example {name} does not run")));
    }
    Ok(names::workload(world.stage.set()?.as_ref(), name)?.0.object.key())
}

/// Before the first fault, records how the workloads listen that later steps ask about.
pub(crate) async fn watch_listeners(world: &mut World) -> Step {
    let names = world.stage.case.scenario.steps.arguments(Property::ChecksListener);
    let keys = names.map(|name| listener_named(world, name)).collect::<Step<BTreeSet<_>>>()?;
    if keys.is_empty() || world.run().await?.observation.borrow().listening.is_some() {
        return Ok(());
    }
    let (set, mut listeners) = (world.stage.set()?, Vec::new());
    for workload in set.workloads().filter(|workload| keys.contains(&workload.object.key())) {
        world.stage.has_a_program(&workload.object.key(), workload.object.name())?;
        listeners.push(Listener::of(&workload, None));
    }
    Ok(Box::pin(world.run().await?.await_listeners(listeners)).await?)
}

/// Waits for Redis, then for the workloads.
async fn watch_listeners_again(world: &mut World, run: &Run, limit: Option<Duration>) -> Step {
    if run.observation.borrow().listening.is_none() || world.fault.began().is_none() {
        return Err(Failure::broken(
            "this step needs a fault of Redis, such as: When Redis refuses connections for 10 \
             seconds",
        ));
    }
    let settling = if run.has_lasting_fault() {
        run.await_masters(None).await?
    } else {
        run.await_goal(Goal::Recovered, None).await?
    };
    if let Some(problem) = settling.problems.first() {
        return Err(Failure::skipped(format!("Redis does not recover: {}", problem.text)));
    }
    if world.stage.case.tagged_event().is_some() {
        run.stop_clients().await?;
    }
    Ok(Box::pin(run.await_listeners_again(limit)).await?)
}

/// Judges one workload, or all.
fn judge_listeners(world: &mut World, run: &Run, only: Option<&ObjectKey>) -> Step {
    let (observation, plan) = (run.observation.borrow(), &run.plan);
    world.stage.evidence().file("observation.json", serde_json::to_vec(&*observation)?);
    let index = Index::of(&plan.set);
    let facts = Facts::new(&index, &plan.roles, &plan.redis, &plan.usage);
    let (listening, event) =
        (observation.listening.clone().unwrap_or_default(), world.stage.case.tagged_event());
    let (mut results, mut findings) = (Vec::new(), Vec::new());
    for listener in
        listening.workloads.iter().filter(|listener| only.is_none_or(|key| *key == listener.key()))
    {
        results.push(worker_result(world, listener.key().to_string(), listening.check(listener)));
        findings.extend(rules::of_worker(&facts, &observation, listener));
    }
    if results.is_empty() {
        return Err(Failure::skipped("no such application uses this Redis"));
    }
    for finding in &mut findings {
        finding.events.extend(event);
        // A guarantee forbids what the manifests may allow.
        if event.is_none() && finding.severity == Severity::Warning {
            finding.severity = Severity::Error;
        }
    }
    let verdict = verdict(&findings).map_err(|failure| unless_stalled(run, failure));
    let Some(event) = event else {
        results
            .iter()
            .for_each(|result| world.stage.note(format!("{} {}", result.workload, result.listens)));
        return verdict.map_err(|failure| failure.with_findings(findings));
    };
    let mut row = world.empty_result(event, Fate::NotTried);
    (row.details.workers, row.details.findings) = (results, findings);
    world.engine.result = Some(row);
    verdict
}

fn worker_result(world: &World, workload: String, listens: Listens) -> WorkerResult {
    let fault = world.stage.case.scenario.name.split(" — ").next().unwrap_or_default().to_owned();
    WorkerResult { workload, fault, listens }
}

/// Marks the row of a scenario with applications, and adds why it has no result.
pub(super) fn mark_as_of_workers(world: &World, row: &mut Survival, outcome: &Outcome) {
    row.details.only_workers = true;
    match outcome {
        Outcome::Skipped { .. } if !row.details.workers.is_empty() => {}
        Outcome::Unsupported { reason, .. }
        | Outcome::Skipped { reason }
        | Outcome::Broken { message: reason, .. } => {
            row.details.workers = vec![worker_result(
                world,
                "workers".into(),
                Listens::NotTested { reason: reason.clone() },
            )];
        }
        Outcome::Passed | Outcome::Failed { .. } => {}
    }
}

fn verdict(findings: &[Finding]) -> Step {
    let Some(worst) = findings.iter().max_by_key(|finding| finding.severity) else { return Ok(()) };
    let failure = match worst.severity {
        Severity::Warning => return Ok(()),
        Severity::Untested => Failure::skipped(
            [std::slice::from_ref(&worst.text), &worst.evidence].concat().join("\n"),
        ),
        Severity::Error => Failure::violated(&worst.text),
    };
    Err(failure.standing_at(worst.place.clone()))
}

declare!(its_applications_run: StartsApplications);
/// With `--run-applications`, starts the workloads that use this Redis and what they need, and
/// waits until they listen.
#[given("its applications run")]
async fn its_applications_run(world: &mut World) -> Step {
    if world.stage.case.subject.workers().await.is_empty() {
        return Err(Failure::skipped("no application may start: add --run-applications=WORKLOAD"));
    }
    if world.engine.impossible.is_some() {
        return Ok(());
    }
    let run = world.run().await?;
    if let Some(problem) = run.observation.borrow().before.problems.first() {
        return Err(Failure::skipped(format!(
            "Redis is not healthy before the fault: {}",
            problem.text
        )));
    }
    // A worker on the node that is lost would be replaced, and have no connection to lose.
    let loses_node = world.stage.case.injected().any(|event| event == Event::NodeLost);
    let node = run.victims().first().map(|victim| victim.node.clone()).filter(|_| loses_node);
    if let Some(node) = &node {
        fault::can_break_nodes(run.target()).await?;
        fault::cordon_node(run.target(), node).await?;
    }
    let skips_probes = !run.plan.config.real_time
        && world.stage.case.tagged_event().is_some()
        && run.view().members.len() == 1;
    run.target().skip_waits(Skip { probe_delays: skips_probes, ..Skip::default() });
    let mut listeners = Box::pin(start_applications(world, &run)).await?;
    for listener in listeners.iter_mut().filter(|_| loses_node) {
        let pods = pods_of(run.target(), &listener.key()).await?;
        if !pods.is_empty()
            && pods.iter().all(|pod| pod["spec"]["nodeName"].as_str() == node.as_deref())
        {
            listener.obstacle = Some("it runs on the node that is lost".into());
        }
    }
    Box::pin(run.await_listeners(listeners)).await?;
    if let Some(node) = &node {
        fault::uncordon_node(run.target(), node).await?;
    }
    let is_testable = run
        .observation
        .borrow()
        .listening
        .iter()
        .any(|all| all.workloads.iter().any(|one| all.untestable(one).is_none()));
    if is_testable { Ok(()) } else { judge_listeners(world, &run, None) }
}

declare!(the_workload_listens_again: NeedsApplications, ChecksListener, Names(1, "workload"));
/// It is blocked and subscribed as before the first fault, and stays so for 5 s. The time counts
/// once Redis has recovered.
#[then(expr = "the workload {string} listens again within {duration}")]
async fn the_workload_listens_again(
    world: &mut World,
    name: String,
    limit: words::Duration,
) -> Step {
    let (run, key) = (world.run().await?, listener_named(world, &name)?);
    let is_watched = run
        .observation
        .borrow()
        .listening
        .iter()
        .flat_map(|listening| &listening.workloads)
        .any(|one| one.key() == key);
    if !is_watched && world.fault.began().is_some() && world.has_inserted_steps() {
        return Err(Failure::unforeseen("the When of the first fault"));
    }
    watch_listeners_again(world, &run, Some(limit.0)).await?;
    qualify_lone_database(world, &run, &key)?;
    judge_listeners(world, &run, Some(&key))
}

/// Says so if the workload waits for jobs only in a database for which no other application is
/// configured.
fn qualify_lone_database(world: &mut World, run: &Run, key: &ObjectKey) -> Step {
    let observation = run.observation.borrow();
    let mut listeners = observation.listening.iter().flat_map(|listening| &listening.workloads);
    let Some(own) =
        listeners.find(|listener| listener.key() == *key).map(|listener| &listener.databases)
    else {
        return Ok(());
    };

    let subject = world.stage.set()?.get(key).map(Object::subject).unwrap_or_default();
    let others = run
        .plan
        .usage
        .connections
        .iter()
        .filter(|connection| connection.clients.iter().any(|client| *client != subject));
    let used: BTreeSet<u64> =
        others.filter_map(|connection| Some(connection.dial.as_ref()?.database.into())).collect();
    if let (Some(database), Some(other)) = (own.first(), used.first())
        && own.is_disjoint(&used)
    {
        let reason = format!(
            "{subject} waits for jobs in database {database}, and the other applications are \
             configured for {other}"
        );
        caveat::add(world, format!("alone in database {database}"), reason);
    }
    Ok(())
}

/// Each workload of `its applications run` is blocked and subscribed as before. It has 30 s, and
/// more if it restarts.
#[then("every worker listens again")]
async fn every_worker_listens_again(world: &mut World) -> Step {
    if world.engine.impossible.is_some() {
        return Ok(());
    }
    let run = world.run().await?;
    let is_missed = world.stage.case.tagged_event() == Some(Event::Failover)
        && run
            .observation
            .borrow()
            .faults
            .iter()
            .filter_map(|fault| fault.election.as_ref())
            .all(|election| election.promoted.is_none());
    if is_missed {
        world.engine.impossible = Some("no replica took over".into());
        return Ok(());
    }
    watch_listeners_again(world, &run, None).await?;
    judge_listeners(world, &run, None)
}
