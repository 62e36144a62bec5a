//! Finds the running Redis and Sentinels that an addressee means, in any topology.

use crate::{
    base::wait::{Poll, poll},
    manifest::{Place, roles},
    scenario::steps::{
        Failure, Step, World,
        stage::names,
        survival::{deploy, interventions},
        words::Addressee,
        world::runtime::Instance,
    },
    survival::{
        run::Run,
        traffic::Endpoint,
        view::{Member, View},
    },
};
use std::{
    rc::Rc,
    time::{Duration, Instant},
};

/// Who gets a request.
pub(super) struct Receivers {
    pub(super) all: Vec<Instance>,
    /// Says who should be there and is not.
    pub(super) missing: Option<String>,
}

/// Waits up to `patience` until all of them answer. What a lasting fault holds is not part of
/// "each".
pub(super) async fn receivers(
    world: &mut World,
    to: &Addressee,
    patience: Duration,
) -> Step<Receivers> {
    let run = match to {
        Addressee::Named(name) | Addressee::Workload(name) => run_with(world, name).await?,
        _ => world.run().await?,
    };
    let began = Instant::now();
    await_restart(&run, patience).await?;
    let (members, missing) = poll(Duration::from_millis(50), async || {
        let (members, missing) = members(&run, &run.poll().await?, to)?;
        let left = patience.saturating_sub(began.elapsed());
        let is_complete = missing.is_none() && members.iter().all(Member::answers);
        Step::Ok(if is_complete || left.is_zero() {
            Poll::Ready((members, missing))
        } else {
            Poll::Pending("Redis to answer".into(), left)
        })
    })
    .await?;
    if run.has_lasting_fault()
        && matches!(to, Addressee::EachRedis | Addressee::EachReplica | Addressee::EachSentinel)
    {
        world.stage.note("a pod that a lasting fault holds was not asked");
    }
    Ok(Receivers {
        all: members.iter().map(|member| Instance::of(&run, member)).collect::<Step<_>>()?,
        missing,
    })
}

/// A request after a kill is about the Redis that comes back.
async fn await_restart(run: &Run, patience: Duration) -> Step {
    if run.has_faults() && !run.has_lasting_fault() && !patience.is_zero() {
        run.await_masters(Some(patience)).await?;
    }
    Ok(())
}

fn members(run: &Run, view: &View, to: &Addressee) -> Step<(Vec<Member>, Option<String>)> {
    let running = |is_meant: &dyn Fn(&Member) -> bool| -> Vec<Member> {
        view.members
            .iter()
            .filter(|member| !member.terminating && !member.ip.is_empty() && is_meant(member))
            .cloned()
            .collect()
    };
    let before = |is_meant: &dyn Fn(&Member) -> bool| {
        run.observation
            .borrow()
            .before
            .view
            .members
            .iter()
            .filter(|member| is_meant(member))
            .count()
    };
    let each = |are_sentinels: bool| {
        let held = run.held_pods();
        let excused =
            before(&|member| member.is_sentinel == are_sentinels && held.contains(&member.pod));
        let is_free = |member: &Member| {
            !run.is_held(member) && (member.answers() || !held.contains(&member.pod))
        };
        (
            running(&|member| member.is_sentinel == are_sentinels && is_free(member)),
            run.expected_pods(are_sentinels).saturating_sub(excused),
        )
    };
    let is_replica = |member: &Member| member.redis().is_some_and(|redis| redis.follows.is_some());
    let ((found, wanted), what) = match to {
        Addressee::Master | Addressee::EachMaster => {
            let shards = run.shard_masters();
            let of_shard = |master: &Member| {
                running(&|member| {
                    (&member.uid, &member.container) == (&master.uid, &master.container)
                })
            };
            (
                (
                    shards.iter().flat_map(of_shard).filter(|member| !is_replica(member)).collect(),
                    shards.len(),
                ),
                "masters",
            )
        }
        Addressee::OldMaster => {
            let old = run.old_masters().pop().ok_or_else(|| {
                Failure::skipped("there is no old master: no fault has hit the master")
            })?;
            ((running(&|member| !member.is_sentinel && member.pod == old.pod), 1), "old masters")
        }
        Addressee::EachRedis => (each(false), "Redis"),
        Addressee::EachReplica => {
            let ((mut all, wanted), masters) = (each(false), run.shard_masters());
            if run.expected_pods(false) <= masters.len() {
                return Err(Failure::skipped(
                    "there is no replica: each Redis of this deployment is a master",
                ));
            }
            // A replica that calls itself master is still one of them.
            let count = all.len();
            all.retain(|member| {
                masters.iter().all(|master| master.uid != member.uid) || is_replica(member)
            });
            let wanted = wanted.saturating_sub(count - all.len());
            ((all, wanted), "replicas")
        }
        Addressee::EachSentinel if run.expected_pods(true) == 0 => {
            return Err(Failure::absent("no container runs Sentinel"));
        }
        Addressee::EachSentinel => (each(true), "Sentinels"),
        Addressee::Named(name) | Addressee::Workload(name) => {
            let are_sentinels =
                before(&|member| !member.is_sentinel && is_called(run, member, name)) == 0;
            let is_meant = |member: &Member| {
                member.is_sentinel == are_sentinels && is_called(run, member, name)
            };
            ((running(&is_meant), before(&is_meant)), "pods")
        }
        Addressee::Service(name) => {
            return Err(Failure::broken(format!(
                "the Service {name} may lead to any of its pods; name a workload, or write: each \
                 Redis"
            )));
        }
    };
    let wanted = wanted.max(1);
    let missing = (found.len() < wanted)
        .then(|| format!("{} of {wanted} {what} are running: {view}", found.len()));
    Ok((found, missing))
}

fn is_called(run: &Run, member: &Member, name: &str) -> bool {
    let workload = run
        .deployment
        .server(member)
        .ok()
        .and_then(|server| run.plan.set.get(&server.role.id.workload));
    member.pod == name || workload.is_some_and(|workload| workload.is_called(name))
}

/// The run that has the Redis of this name.
async fn run_with(world: &mut World, name: &str) -> Step<Rc<Run>> {
    let run = world.run().await?;
    if run
        .observation
        .borrow()
        .before
        .view
        .members
        .iter()
        .any(|member| is_called(&run, member, name))
    {
        return Ok(run);
    }
    let (set, roles) = (world.stage.set()?, world.stage.roles()?);
    let key = names::redis(&set, &roles, name)?.key();
    run_of(world, |server| server.id.workload == key).await
}

/// The scenario's run, or else one for another Redis of the manifests, which has a login of its
/// own.
async fn run_of(world: &mut World, is_meant: impl Fn(&roles::Server) -> bool) -> Step<Rc<Run>> {
    let (run, roles) = (world.run().await?, world.stage.roles()?);
    let has_it =
        |run: &&Rc<Run>| run.deployment.servers.iter().any(|server| is_meant(&server.role));
    if let Some(known) = [&run].into_iter().chain(&world.engine.others).find(has_it) {
        return Ok(Rc::clone(known));
    }
    let Some(redis) = roles.redis.iter().find(|redis| is_meant(&redis.server)) else {
        return Ok(run);
    };
    let mut plan = deploy::plan(world)?;
    plan.redis = redis.clone();
    let (target, client, limit) =
        (world.stage.target().await?, world.client().await?, world.stage.start_limit()?);
    let other = Rc::new(Box::pin(Run::start(plan, target, client, Some(limit))).await?);
    Box::pin(interventions::record(world, &other)).await;
    if !other.is_writable() {
        return Err(Failure::violated_at(
            redis.server.id.place.clone(),
            format!("{} is not ready: {}", redis.server.id.workload, other.view()),
        )
        .titled(&format!("{} is not ready", redis.server.id.workload)));
    }
    world.engine.others.push(Rc::clone(&other));
    Ok(other)
}

/// The address of a Service, with the login of the Redis or Sentinel behind it.
pub(super) async fn service(
    world: &mut World,
    name: &str,
    patience: Duration,
) -> Step<(Endpoint, Place)> {
    let (set, roles) = (world.stage.set()?, world.stage.roles()?);
    let bare = name.split_once(':').map_or(name, |(bare, _)| bare);
    let object = names::only("Service", bare, &set.of_kind("Service").collect::<Vec<_>>())?;
    let (key, named) =
        (object.key(), if bare == name { None } else { Some(names::service(&set, name)?.1) });
    let leads_to = |server: &roles::Server| {
        let is_its_port = |port: u16| named.is_none_or(|named| named == u64::from(port));
        server.services.iter().any(|service| {
            service.key == key
                && (is_its_port(service.port) || service.headless && is_its_port(server.port))
        })
    };
    let behind = roles
        .redis
        .iter()
        .map(|redis| &redis.server)
        .chain(roles.sentinels.iter().map(|sentinel| &sentinel.server))
        .find(|server| leads_to(server));
    let is_behind = |server: &roles::Server| behind.is_some_and(|behind| behind.id == server.id);
    let run = run_of(world, is_behind).await?;
    await_restart(&run, patience).await?;
    let members = run.observation.borrow().before.view.members.clone();
    let member = members
        .into_iter()
        .find(|member| run.deployment.server(member).is_ok_and(|server| is_behind(&server.role)));
    let login = run.deployment.endpoint(&member.unwrap_or_else(|| run.master()))?;
    let own = behind.and_then(|server| {
        server
            .services
            .iter()
            .find(|service| service.key == key && service.tls == login.tls.is_some())
    });
    let port = match (named, own) {
        (Some(port), _) => port,
        _ if object.json["spec"]["clusterIP"] == "None" => login.port.into(),
        (None, Some(own)) => own.port.into(),
        (None, None) => names::service(&set, name)?.1,
    };
    let port = u16::try_from(port).map_err(|_| Failure::broken(format!("{port} is no port")))?;
    Ok((
        login.at(format!("{}.{}.svc.cluster.local", key.name, key.namespace), port),
        object.place_of("/spec/selector"),
    ))
}
