//! Gives every step the scenario's one [`Run`], which knows the deployment, its login and its
//! health.

use crate::{
    base::wait::{Look, Until},
    manifest::{Object, Place, roles},
    scenario::steps::{
        Failure, Step, World,
        stage::obstacles,
        survival::{deploy, diagnose, interventions, judge},
    },
    survival::{
        Event,
        observation::Settling,
        run::{Goal, Run, peers},
        traffic::{Endpoint, Limits},
        view::{Member, Topology},
    },
    targets::ContainerRef,
};
use std::{
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

/// A running Redis or Sentinel, with its address and login.
#[derive(Clone, Debug)]
pub(in crate::scenario::steps) struct Instance {
    /// The pod's name.
    pub(in crate::scenario::steps) name: String,
    pub(in crate::scenario::steps) container: ContainerRef,
    pub(in crate::scenario::steps) endpoint: Endpoint,
    /// The pod's name in a headless Service.
    pub(in crate::scenario::steps) host: Option<String>,
    /// Its container in the manifests.
    pub(in crate::scenario::steps) server: roles::Server,
    pub(in crate::scenario::steps) is_sentinel: bool,
    /// Whether it answered the last poll.
    pub(in crate::scenario::steps) answers: bool,
}

impl Instance {
    pub(in crate::scenario::steps) fn of(run: &Run, member: &Member) -> Step<Self> {
        let deployment = &run.deployment;
        let (container, endpoint) = (deployment.container(member), deployment.endpoint(member)?);
        Ok(Self {
            name: member.pod.clone(),
            container,
            endpoint,
            host: deployment.host(member),
            server: deployment.server(member)?.role.clone(),
            is_sentinel: member.is_sentinel,
            answers: member.answers(),
        })
    }

    /// The line that gives it this setting, or else its container.
    pub(in crate::scenario::steps) fn place_of_setting(&self, name: &str) -> Place {
        self.server.place_of_setting(name)
    }

    /// ` on redis-1` for a message, unless it is the only one of these.
    pub(in crate::scenario::steps) fn among(&self, all: &[Self]) -> String {
        if all.len() > 1 { format!(" on {}", self.name) } else { String::new() }
    }
}

impl World {
    /// The run for the applied manifests, started at the first call. Fails if no master accepts
    /// writes by then.
    pub(in crate::scenario::steps) async fn run(&mut self) -> Step<Rc<Run>> {
        let Some(mut run) = self.engine.run.clone() else {
            let limit = if self.stage.case.tests_one_redis() {
                None
            } else {
                Some(self.stage.start_limit()?)
            };
            return Box::pin(start(self, limit)).await;
        };
        // An upgrade changes the manifests itself.
        let is_current = Arc::ptr_eq(&run.plan.set, &self.stage.set()?)
            || self.stage.case.injected().any(Event::changes_manifests);
        let (plan, client) = if is_current && self.data.has_client(&run.deployment.client) {
            (None, None)
        } else {
            (if is_current { None } else { Some(deploy::plan(self)?) }, Some(self.client().await?))
        };
        self.engine.run = None;
        // Within a step that holds the run, nothing changes it.
        let reloaded = match Rc::get_mut(&mut run) {
            Some(run) => run.reload(plan, client).await,
            None => Ok(()),
        };
        self.engine.run = Some(Rc::clone(&run));
        Ok(reloaded.map(|()| run)?)
    }

    /// Waits until every Redis pod is ready and Redis answers through its Service; by default for
    /// as long as the manifests allow.
    pub(crate) async fn redis_becomes_ready(&mut self, limit: Option<Duration>) -> Step {
        if self.engine.run.is_some() {
            return await_ready(self, limit).await;
        }
        Box::pin(self.first_start_by(async move |world: &mut Self| await_ready(world, limit).await))
            .await
    }

    /// A Service follows its ready pods a moment later.
    pub(in crate::scenario::steps) async fn service_answers(
        &mut self,
        run: &Run,
        limit: Duration,
    ) -> Step {
        let Some(service) = run.service().await? else {
            self.stage.note(format!(
                "no Service leads to {}: clients connect to its pod",
                run.plan.redis.server.id.workload
            ));
            return Ok(());
        };
        let poll = || async {
            let reply = run
                .deployment
                .client
                .command_within(&service, &["PING"], Limits::THROUGH_SERVICE)
                .await?;
            // The login may be forbidden to send PING.
            Ok(if reply.is_pong() || reply.to_string().contains("NOPERM") {
                Look::Ready(())
            } else {
                Look::NotYet(reply.to_string())
            })
        };
        Until::within(limit.max(Duration::from_secs(5)))
            .every(Duration::from_millis(5))
            .met(format!("PONG from {service}"), poll)
            .await
    }

    /// The run, once the servers of a set that can fail over know each other. An earlier fault
    /// would say nothing about the set.
    pub(in crate::scenario::steps) async fn steady_run(&mut self) -> Step<Rc<Run>> {
        let run = self.run().await?;
        if !run.has_faults()
            && matches!(run.view().topology(), Topology::Sentinel | Topology::Cluster)
        {
            let settling = run.await_steady_state().await?;
            if !settling.problems.is_empty() {
                return Err(diagnose::unhealthy(
                    self,
                    &run,
                    "the deployment is not healthy before any fault",
                    settling,
                )
                .await
                .blocked());
            }
        }
        Ok(run)
    }

    /// Fails with the findings for the problems that a wait ended with.
    pub(in crate::scenario::steps) async fn is_settled(
        &mut self,
        run: &Run,
        what: &str,
        settling: Settling,
    ) -> Step {
        if settling.problems.is_empty() {
            Ok(())
        } else {
            Err(diagnose::unhealthy(self, run, what, settling).await)
        }
    }

    /// The address and login of the master, in this database.
    pub(crate) async fn endpoint(&mut self, database: u64) -> Step<Endpoint> {
        let database = u32::try_from(database)
            .map_err(|_| Failure::broken(format!("{database} is no database number")))?;
        let run = self.run().await?;
        if run.has_faults() {
            run.poll().await?;
        }
        Ok(run.deployment.endpoint(&run.master())?.database(database))
    }

    /// The master of each shard.
    pub(in crate::scenario::steps) async fn every_master(&mut self) -> Step<Vec<Instance>> {
        let run = self.run().await?;
        if run.has_faults() {
            run.poll().await?;
        }
        run.shard_masters().iter().map(|master| Instance::of(&run, master)).collect()
    }

    /// The master of the first shard, for a check that cannot ask the others.
    pub(in crate::scenario::steps) async fn first_master(&mut self) -> Step<Instance> {
        let mut masters = self.every_master().await?.into_iter();
        let first = masters.next().ok_or_else(|| Failure::broken("no master accepts writes"))?;
        for other in masters {
            self.not_asked(
                format!("master {}", other.name),
                &format!("was not asked, only {}", first.name),
            );
        }
        Ok(first)
    }

    /// Every Redis. Fails if one is missing, because nothing would be proven of it.
    pub(in crate::scenario::steps) async fn every_redis(&mut self) -> Step<Vec<Instance>> {
        instances(self, false).await
    }

    pub(in crate::scenario::steps) async fn every_sentinel(&mut self) -> Step<Vec<Instance>> {
        instances(self, true).await
    }
}

/// `limit` is how long the pods may take; without it, as long as their manifests allow.
async fn start(world: &mut World, limit: Option<Duration>) -> Step<Rc<Run>> {
    world.stage.has_images_for_redis()?;
    let plan = deploy::plan(world)?;
    let mut servers = peers(&plan.roles, &plan.redis)
        .into_iter()
        .filter_map(|(server, _)| plan.set.get(&server.id.workload));
    if let Some((place, reason)) = servers.find_map(Object::obstacle) {
        return Err(Failure::skipped(reason).standing_at([place]));
    }
    let workloads = peers(&plan.roles, &plan.redis)
        .iter()
        .map(|(server, _)| server.id.workload.clone())
        .collect();
    let (missing_tool, target, client) = (
        world.stage.missing_tool(workloads).await?,
        world.stage.target().await?,
        world.client().await?,
    );
    // A scenario that applies the manifests in a `When` step tests its own order.
    let chooses_order = !world.fault.has_acted_before(world.step);
    let started = async move {
        let run = Run::start(plan, target, client, limit).await?;
        if chooses_order { run.start_in_order(limit).await } else { Ok(run) }
    };
    let run = tokio::select! {
        run = Box::pin(started) => Rc::new(run?),
        missing = missing_tool => return Err(missing?),
    };
    Box::pin(interventions::record(world, &run)).await;
    if limit.is_none() {
        judge::explain_crashes(world, &run).await?;
        if !run.is_writable() {
            Box::pin(judge::judge(world, &run)).await?;
            return Err(Failure::broken(format!("no master accepts writes: {}", run.view())));
        }
    } else if !run.is_writable() {
        let before = run.observation.borrow().before.clone();
        return Err(diagnose::unhealthy(world, &run, &run.readiness(), before).await);
    }
    Ok(Rc::clone(world.engine.run.insert(run)))
}

async fn await_ready(world: &mut World, limit: Option<Duration>) -> Step {
    let (began, limit) = (Instant::now(), limit.map_or_else(|| world.stage.start_limit(), Ok)?);
    let run = if world.engine.run.is_some() {
        world.run().await?
    } else {
        Box::pin(start(world, Some(limit))).await?
    };
    let settling = run.await_goal(Goal::Ready, Some(limit.saturating_sub(began.elapsed()))).await?;
    if !settling.problems.is_empty() {
        return Err(diagnose::unhealthy(world, &run, &run.readiness(), settling).await);
    }
    sidecars_run(world, &run).await?;
    world.service_answers(&run, limit.saturating_sub(began.elapsed())).await
}

/// Fails if another container keeps a pod out of its Services.
async fn sidecars_run(world: &mut World, run: &Run) -> Step {
    if run
        .view()
        .members
        .iter()
        .all(|member| member.blocked_sidecar.is_none() && !member.is_unready_after_restart())
    {
        return Ok(());
    }
    run.await_sidecars().await?;
    for member in run.view().members.iter().filter(|member| !member.is_sentinel) {
        let workload = &run.deployment.server(member)?.role.id.workload;
        if let Some(without) = member
            .blocked_sidecar
            .as_ref()
            .and_then(|name| run.plan.applied.left_out(workload, name))
        {
            return Err(obstacles::missing_image(without, &without.container));
        }
    }
    judge::explain_crashes(world, run).await?.map_or(Ok(()), Err)
}

async fn instances(world: &mut World, are_sentinels: bool) -> Step<Vec<Instance>> {
    let run = world.run().await?;
    let mut members = run.poll().await?.members;
    members.retain(|member| {
        member.is_sentinel == are_sentinels && !member.terminating && !member.ip.is_empty()
    });
    let (wanted, what) =
        (run.expected_pods(are_sentinels), if are_sentinels { "Sentinels" } else { "Redis" });
    if members.len() != wanted {
        return Err(Failure::broken(format!("{} of {wanted} {what} are running", members.len())));
    }
    members.iter().map(|member| Instance::of(&run, member)).collect()
}
