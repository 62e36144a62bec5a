//! Applies what a Redis needs and hands the deployment to the engine.

use crate::{
    base::{
        assumption::{Assumption, Kind},
        wait,
        wait::Poll,
    },
    manifest::{Object, ObjectKey, Roles, Workload, json::holds},
    scenario::{
        case::FirstStart,
        steps::{
            Failure, Step, World,
            stage::{assumed, invented::invented_config, live::pods_of, obstacles::without_redis},
        },
    },
    survival::{
        Event,
        events::Needs,
        run::{Plan, peers, unmet_need},
    },
    targets::{Skip, Target, TargetError},
    verdicts::survival::Survival,
};
use futures::FutureExt as _;
use std::{pin::pin, sync::Arc, time::Duration};
use tokio::sync::OwnedMutexGuard;

/// Each event deploys the pods again, so a larger workload would fill the machine.
const MAX_PODS: u64 = 30;
/// A refused login shows within this time, also if the pods are ready.
const HEAD_START: Duration = Duration::from_secs(10);

pub(super) async fn deploy_needed(world: &mut World) -> Step {
    let (known, mut lead) = first_start(world).await;
    world.stage.take_needed().await?;
    let Some(objects) = objects_to_apply(world).await? else { return Ok(()) };
    if world.stage.case.injected().any(Event::changes_manifests) {
        return world.deploy_old().await;
    }
    if let (FirstStart::Failed(row, message, places), Some(event)) =
        (known, world.stage.case.tagged_event())
    {
        world.stage.note(format!(
            "it did not start for the event {}, whose folder has the evidence",
            row.event
        ));
        world.engine.result =
            Some(Survival { event, compose: world.empty_result(event, row.fate).compose, ..*row });
        return Err(Failure::violated(message).standing_at(places));
    }
    let (target, redis) = (world.stage.target().await?, world.stage.redis()?);
    let deployed = {
        let mut deployed = pin!(deploy(world, objects));
        let wanted = redis.role.server.replicas.unwrap_or(1);
        tokio::select! {
            deployed = &mut deployed => deployed,
            // A start that gets this far and takes longer is not awaited twice.
            Ok(()) = pods_are_ready(target.as_ref(), &redis.workload, wanted), if lead.is_some() => {
                lead.take().into_iter().for_each(|mut lead| *lead = FirstStart::Done);
                deployed.await
            }
        }
    };
    if let Some(mut lead) = lead {
        // Each of these changes the result after this step.
        let is_final = !assumed::can_explain_failed_start(&world.stage)
            && world.stage.refused.is_empty()
            && world.stage.limit_hit().await.is_none();
        *lead = match (&deployed, &world.engine.result) {
            (Err(failure), Some(row)) if failure.is_violation() && is_final => FirstStart::Failed(
                Box::new(row.clone()),
                failure.to_string(),
                failure.places().to_vec(),
            ),
            _ => FirstStart::Done,
        };
    }
    deployed
}

/// Lets the first event of a Redis start alone. Returns how that went, and the lock if this event
/// is the first.
async fn first_start(world: &World) -> (FirstStart, Option<OwnedMutexGuard<FirstStart>>) {
    let case = &world.stage.case;
    // The other events deploy other manifests, or on other volumes.
    if case.mutant.is_some()
        || case.runs_applications()
        || case
            .tagged_event()
            .is_none_or(|event| event.changes_manifests() || event.is_on_request())
    {
        return (FirstStart::Done, None);
    }
    let mut turn = pin!(case.subject.first_start(case.redis, case.repetition).lock_owned());
    // The first event has a limit of its own.
    let state = loop {
        if let Some(state) = wait::at_most(
            world.stage.default_timeout(),
            "the deployment of the first event",
            &mut turn,
        )
        .await
        {
            break state;
        }
    };
    (state.clone(), matches!(*state, FirstStart::Open).then_some(state))
}

/// The failure of a workload that the API server refuses whatever its missing files hold.
fn certain_refusal(workload: &Object) -> Option<Failure> {
    let refusal =
        workload.refusals().into_iter().next().filter(|_| workload.obstacle().is_none())?;
    let refused = TargetError::Refused {
        key: workload.key(),
        place: refusal.place.clone(),
        reason: refusal.reason,
    };
    Some(Failure::from(refused).standing_at([refusal.place]))
}

/// The objects of the stage's set that are applied; `None` if the scenario's event cannot happen.
pub(super) async fn objects_to_apply(world: &mut World) -> Step<Option<Vec<Object>>> {
    let set = world.stage.set()?;
    let (written, _) =
        world.stage.case.subject.needed().await.map_err(|error| Failure::from(error.as_ref()))?;
    let roles = world.stage.roles()?;
    let as_written = Roles::of(&written);
    if roles.redis.is_empty() {
        let only = as_written.redis.first().filter(|_| as_written.redis.len() == 1);
        let refusal = only.and_then(|redis| certain_refusal(set.get(&redis.server.id.workload)?));
        return Err(refusal.unwrap_or_else(|| Failure::skipped(without_redis(&written))));
    }
    let redis = world.stage.redis()?;
    let server = &redis.role.server;
    // An empty stand-in for a config file would decide what Redis keeps.
    for (peer, _) in peers(&roles, &redis.role)
        .into_iter()
        .filter(|(peer, is_sentinel)| *is_sentinel || peer.id == server.id)
    {
        if let Some(reason) = invented_config(&as_written, peer) {
            return Err(set
                .get(&redis.workload)
                .and_then(certain_refusal)
                .unwrap_or_else(|| Failure::skipped(reason)));
        }
    }
    let workloads =
        peers(&roles, &redis.role).into_iter().filter_map(|(peer, _)| set.get(&peer.id.workload));
    if let Some((place, reason)) = workloads.into_iter().find_map(Object::obstacle) {
        return Err(Failure::skipped(reason).standing_at([place]));
    }
    if server.replicas == Some(0) {
        let place = world.stage.redis_object()?.place_of("/spec/replicas");
        return Err(Failure::skipped(format!("{} asks for no pod ({place})", redis.workload)));
    }
    world.engine.impossible =
        world.stage.case.tagged_event().and_then(|event| unmet_need(&roles, &redis.role, event));
    let applications = world.stage.applications()?;
    if world.stage.case.tagged_event().is_some_and(|event| event.spec().needs == Needs::Restore)
        && !applications.restores(&redis.role)
    {
        world.engine.impossible = Some("no init container or Job restores a backup".into());
    }
    if world.engine.impossible.is_some() {
        return Ok(None);
    }
    let is_spread =
        roles.servers().any(|server| server.id.workload.namespace != redis.workload.namespace);
    let mut objects = if is_spread {
        set.relevant_to(&redis.workload.namespace).objects
    } else {
        set.objects.clone()
    };
    if world.stage.case.tagged_event().is_some() || world.stage.case.runs_applications() {
        applications.remove_from(&mut objects);
    }
    if world.stage.case.runs_applications() {
        // What only applications need starts with them.
        objects.retain(|object| {
            Workload::of(object).is_none() || written.get(&object.key()).is_some()
        });
    }
    applications.add_surroundings(&redis.role, &mut objects);
    for object in &mut objects {
        let Some(pods) = object.json["spec"]["replicas"].as_u64().filter(|pods| *pods > MAX_PODS)
        else {
            continue;
        };
        let (key, place) = (object.key(), object.place_of("/spec/replicas"));
        if peers(&roles, &redis.role).iter().any(|(peer, _)| peer.id.workload == key) {
            let reason = format!(
                "{key} asks for {pods} pods ({place}) and the limit is {MAX_PODS}: supply a \
                 smaller copy by --with FILE"
            );
            return Err(Failure::skipped(reason).standing_at([place]));
        }
        let text = format!("{key} ran with 1 of its {pods} pods ({place})");
        assumed::announce(
            &mut world.stage,
            Assumption::harmless(Kind::Removed, key.to_string(), text),
        );
        object.json["spec"]["replicas"] = 1.into();
    }
    Ok(Some(objects))
}

pub(super) async fn deploy(world: &mut World, objects: Vec<Object>) -> Step {
    let redis = world.stage.redis()?;
    let target = world.stage.target().await?;
    if !world.stage.case.subject.config.real_time {
        target.skip_waits(Skip::ALL);
    }
    world.stage.apply_what_is_accepted(&objects, &redis.workload).await?;
    world.engine.objects = objects;
    let started = world.run().await.map(drop);
    // Any later step of a feature may measure time.
    if world.stage.case.tagged_event().is_none() {
        target.skip_waits(Skip::default());
    }
    started
}

pub(in crate::scenario::steps) fn plan(world: &World) -> Step<Plan> {
    let redis = world.stage.redis()?.role;
    Ok(Plan {
        usage: Arc::new(world.stage.usage(world.stage.applications()?.as_ref(), &redis)),
        set: world.stage.set()?,
        objects: world.engine.objects.clone(),
        roles: world.stage.roles()?,
        redis,
        // A runbook applies its objects itself.
        applied: world.stage.applied().cloned().unwrap_or_default(),
        config: world.stage.case.subject.config.clone(),
        redactor: world.stage.evidence().redactor().clone(),
        path: world.stage.case.subject.system.manifests.clone(),
        start_timeout: world.stage.default_timeout(),
        is_applied_at_once: world.stage.case.subject.is_applied_at_once(),
        represented: world.stage.case.represented(),
        interventions: world.stage.places.interventions(&world.stage.case),
    })
}

/// Returns once the head start is over and the workload has so many ready pods, which may be never.
async fn pods_are_ready(target: &dyn Target, workload: &ObjectKey, wanted: u64) -> Step {
    let poll = wait::poll(Duration::from_millis(200), async || {
        let ready =
            pods_of(target, workload).await?.iter().filter(|pod| holds(pod, "Ready")).count();
        Ok(if ready as u64 >= wanted {
            Poll::Ready(())
        } else {
            Poll::Pending(String::new(), Duration::ZERO)
        })
    });
    // The progress shows what the start itself waits for.
    wait::watched(drop, wait::pause(HEAD_START).then(|()| poll)).await
}
