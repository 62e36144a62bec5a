//! Gives steps access to the running deployment.
//!
//! A scenario has one [`SurvivalRun`], which knows the deployment's servers, their login and their
//! health. It is started when the first step needs it. Its plan says what is deployed, and its
//! client is the pod that sends commands to Redis.

use crate::steps::{
    Failure, StepResult, World,
    stage::obstacles,
    survival::{deploy, diagnose, interventions, judge},
};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_manifest::{Object, Place, roles};
use redis_conformance_observation::{
    events::Event,
    observation::SettledState,
    view::{Member, RedisTopology},
};
use redis_conformance_plan::spec::{Property, has_step_function};
use redis_conformance_survival::run::{
    SurvivalPlan, SurvivalRun, WaitGoal, order, peers, route, scenario,
};
use redis_conformance_target::{ContainerRef, Skip};
use redis_conformance_traffic::{Endpoint, Limits};
use std::{
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

/// The minimum time to wait for a Service to answer.
const MIN_SERVICE_TIMEOUT: Duration = Duration::from_secs(5);
const SERVICE_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// A running Redis or Sentinel, with its address and login.
#[derive(Clone, Debug)]
pub(in crate::steps) struct ServerInstance {
    /// The pod's name.
    pub(in crate::steps) name: String,
    pub(in crate::steps) container: ContainerRef,
    pub(in crate::steps) endpoint: Endpoint,
    /// The DNS name that a headless Service gives the pod.
    pub(in crate::steps) host: Option<String>,
    /// The server's container as the manifests describe it.
    pub(in crate::steps) server: roles::Server,
    pub(in crate::steps) is_sentinel: bool,
    /// Whether it answered the last poll.
    pub(in crate::steps) is_responsive: bool,
}

impl ServerInstance {
    pub(in crate::steps) fn from_member(run: &SurvivalRun, member: &Member) -> StepResult<Self> {
        let deployment = &run.deployment;
        Ok(Self {
            name: member.pod.clone(),
            container: deployment.container(member),
            endpoint: deployment.endpoint(member)?,
            host: deployment.host(member),
            server: deployment.server(member)?.role.clone(),
            is_sentinel: member.is_sentinel,
            is_responsive: member.answers(),
        })
    }

    /// Returns the line of the manifests that has this setting, or else that of the container.
    pub(in crate::steps) fn place_of_setting(&self, name: &str) -> Place {
        self.server.place_of_setting(name)
    }

    /// Returns a suffix such as ` on redis-1` for a message. The suffix is empty if this is the
    /// only one of the `instances`.
    pub(in crate::steps) fn message_suffix(&self, instances: &[Self]) -> String {
        if instances.len() > 1 { format!(" on {}", self.name) } else { String::new() }
    }
}

impl World {
    /// Returns the run for the applied manifests. The first call starts it, and fails if no master
    /// accepts writes in time. Later calls reload it if the manifests or the client have changed.
    pub(in crate::steps) async fn get_or_start_run(&mut self) -> StepResult<Rc<SurvivalRun>> {
        let Some(mut run) = self.engine.run.clone() else {
            // A scenario that deploys only one Redis sets no timeout of its own; see `start_run`.
            let timeout = if self.stage.case.tests_one_redis() {
                None
            } else {
                Some(self.stage.start_timeout()?)
            };
            return Box::pin(start_run(self, timeout)).await;
        };

        // The run's plan is out of date if a step has applied other manifests. The exception is an
        // event such as an upgrade, which gives the run its new manifests itself.
        let has_same_manifests = Arc::ptr_eq(&run.plan.set, &self.stage.set()?);
        let is_plan_current =
            has_same_manifests || self.stage.case.injected_events().any(Event::changes_manifests);
        let new_plan = if is_plan_current { None } else { Some(deploy::plan(self)?) };

        // The client pod may have ended, for example when the whole cluster was restarted.
        let keeps_client = is_plan_current && self.data.has_client(&run.deployment.client);
        let new_client = if keeps_client { None } else { Some(self.get_or_start_client().await?) };

        // Reloading needs the only reference to the run, so the world's own is taken out. While a
        // step still holds another one, the run is not reloaded.
        self.engine.run = None;
        let reloaded = match Rc::get_mut(&mut run) {
            Some(run) => scenario::reload(run, new_plan, new_client).await,
            None => Ok(()),
        };
        self.engine.run = Some(Rc::clone(&run));

        reloaded?;
        Ok(run)
    }

    /// Waits until every Redis pod is ready and Redis answers through its Service. Without a
    /// `timeout`, waits as long as the manifests allow.
    pub async fn await_redis_ready(&mut self, timeout: Option<Duration>) -> StepResult {
        if self.engine.run.is_some() {
            return await_ready(self, timeout).await;
        }

        let target = self.stage.existing_target().cloned();
        let skipping_target = target.filter(|_| timeout.is_none() && self.may_skip_start_waits());
        if let Some(target) = &skipping_target {
            target.skip_waits(Skip::ALL);
        }

        // This is the scenario's first start of Redis. It ends early if another scenario has shown
        // that the same start must fail.
        let start = async move |world: &mut Self| await_ready(world, timeout).await;
        let result = Box::pin(self.run_first_start(start)).await;

        // Any later step may measure time.
        if let Some(target) = &skipping_target {
            target.skip_waits(Skip::default());
        }
        result
    }

    /// Whether no step can notice that the first start skips waits. A team's step in Rust could
    /// measure anything.
    pub(in crate::steps) fn may_skip_start_waits(&self) -> bool {
        let case = &self.stage.case;
        let steps = &case.scenario.steps;
        !case.subject.config.real_time
            && steps.iter().all(has_step_function)
            && !steps
                .iter()
                .take(self.step_index)
                .any(|step| Property::InjectsFault.applies_to(step))
    }

    /// Waits until Redis answers through its Service, which learns of ready pods only after a
    /// moment.
    pub(in crate::steps) async fn await_service_answer(
        &mut self,
        run: &SurvivalRun,
        timeout: Duration,
    ) -> StepResult {
        let Some(service) = route::service_endpoint(run).await? else {
            self.stage.note(format!(
                "no Service leads to {}: clients connect to its pod",
                run.plan.redis.server.id.workload
            ));
            return Ok(());
        };

        Until::within(timeout.max(MIN_SERVICE_TIMEOUT))
            .every(SERVICE_POLL_INTERVAL)
            .met(format!("PONG from {service}"), || ping_service(run, &service))
            .await
    }

    /// Returns the run once the servers of a Sentinel or Cluster deployment know each other. A
    /// fault before that would say nothing about failover.
    pub(in crate::steps) async fn await_steady_run(&mut self) -> StepResult<Rc<SurvivalRun>> {
        let run = self.get_or_start_run().await?;
        if run.has_faults() {
            return Ok(run);
        }
        let can_fail_over =
            matches!(run.view().topology(), RedisTopology::Sentinel | RedisTopology::Cluster);
        if !can_fail_over {
            return Ok(run);
        }

        let final_state = scenario::await_steady_state(&run).await?;
        let message = "the deployment is not healthy before any fault";
        self.ensure_settled(&run, message, final_state)
            .await
            .map_err(Failure::marked_as_blocked)?;
        Ok(run)
    }

    /// Fails with `message` and a diagnosis if the state in which a wait has ended still has
    /// problems.
    pub(in crate::steps) async fn ensure_settled(
        &mut self,
        run: &SurvivalRun,
        message: &str,
        final_state: SettledState,
    ) -> StepResult {
        if final_state.problems.is_empty() {
            Ok(())
        } else {
            Err(diagnose::unhealthy_failure(self, run, message, final_state).await)
        }
    }

    /// Returns the address and login of the current master, with this database selected.
    pub async fn endpoint(&mut self, database: u64) -> StepResult<Endpoint> {
        let database = u32::try_from(database)
            .map_err(|_| Failure::broken(format!("{database} is no database number")))?;
        let run = self.get_or_start_run().await?;
        // The master may have changed since the last poll.
        if run.has_faults() {
            run.poll().await?;
        }
        Ok(run.deployment.endpoint(&run.master())?.database(database))
    }

    /// Returns the current master of each shard.
    pub(in crate::steps) async fn every_master(&mut self) -> StepResult<Vec<ServerInstance>> {
        let run = self.get_or_start_run().await?;
        // The masters may have changed since the last poll.
        if run.has_faults() {
            run.poll().await?;
        }
        run.shards
            .masters()
            .iter()
            .map(|master| ServerInstance::from_member(&run, master))
            .collect()
    }

    /// Returns the master of the first shard, for a check that cannot ask the other masters. The
    /// result of the scenario says that those were not checked.
    pub(in crate::steps) async fn first_master(&mut self) -> StepResult<ServerInstance> {
        let mut masters = self.every_master().await?.into_iter();
        let first = masters.next().ok_or_else(|| Failure::broken("no master accepts writes"))?;
        for other in masters {
            self.record_not_checked(
                format!("master {}", other.name),
                &format!("was not asked, only {}", first.name),
            );
        }
        Ok(first)
    }

    /// Returns every Redis. Fails if one is missing, because a check would prove nothing about it.
    pub(in crate::steps) async fn every_redis(&mut self) -> StepResult<Vec<ServerInstance>> {
        let are_sentinels = false;
        running_instances(self, are_sentinels).await
    }

    /// Returns every Sentinel. Fails if one is missing.
    pub(in crate::steps) async fn every_sentinel(&mut self) -> StepResult<Vec<ServerInstance>> {
        let are_sentinels = true;
        running_instances(self, are_sentinels).await
    }
}

/// Starts the scenario's run. `timeout` is how long the pods may take to start. It is `None` for a
/// scenario that deploys only one Redis with its dependencies; the pods may then take as long as
/// their manifests allow.
async fn start_run(world: &mut World, timeout: Option<Duration>) -> StepResult<Rc<SurvivalRun>> {
    world.stage.require_redis_images()?;
    let plan = deploy::plan(world)?;
    skip_if_untestable(&plan)?;

    // The peers are the Redis under test, and each Redis and Sentinel that may belong to it.
    let workloads = peers(&plan.roles, &plan.redis)
        .iter()
        .map(|(server, _is_sentinel)| server.id.workload.clone())
        .collect();
    // A stand-in is a program of this machine that runs in place of an image. This future ends if a
    // start script keeps calling a tool that the stand-in lacks, as in
    // `until nslookup redis; do sleep 1; done`.
    let missing_tool = world.stage.watch_for_missing_tool(workloads).await?;
    let target = world.stage.target().await?;
    let client = world.get_or_start_client().await?;

    // The run may restart workloads that failed because they started too early. It must not do so
    // for a scenario that applies the manifests in a `When` step, which tests its own order.
    let may_correct_order = !world.fault_timeline.has_when_or_fault_before(world.step_index);
    let starting = async move {
        let run = SurvivalRun::start(plan, target, client, timeout).await?;
        if may_correct_order { order::start_in_order(run, timeout).await } else { Ok(run) }
    };

    let mut run = tokio::select! {
        run = Box::pin(starting) => Box::new(run?),
        failure = missing_tool => return Err(failure?),
    };
    run.faults.join(&world.fault_timeline);
    let run = Rc::<SurvivalRun>::from(run);

    // The report must say how the run helped the deployment to start.
    Box::pin(interventions::record(world, &run)).await;

    let tests_one_redis = timeout.is_none();
    if tests_one_redis {
        // This records why containers do not start, for the findings. It fails only if a stand-in
        // is to blame, and not the manifests.
        judge::record_crash_causes(world, &run).await?;
        // An upgrade may be what repairs the old manifests.
        let event = world.stage.case.tagged_event().filter(|event| !event.changes_manifests());
        if !run.is_writable() || (event.is_some() && run.observation().never_came_up()) {
            // This fails with the findings that explain the failed start, if there are any.
            Box::pin(judge::judge(world, &run)).await?;
            let lack =
                if run.is_writable() { "a pod does not start" } else { "no master accepts writes" };
            return Err(Failure::broken(format!("{lack}: {}", run.view())));
        }
    } else if !run.is_writable() {
        let start_state = run.observation().before.clone();
        return Err(diagnose::unhealthy_failure(
            world,
            &run,
            &run.deployment.readiness(),
            start_state,
        )
        .await);
    }

    world.engine.run = Some(Rc::clone(&run));
    Ok(run)
}

/// Skips the scenario if a server would not behave here as it does when it is deployed.
fn skip_if_untestable(plan: &SurvivalPlan) -> StepResult {
    for (server, _is_sentinel) in peers(&plan.roles, &plan.redis) {
        let workload = plan.set.get(&server.id.workload);
        if let Some((place, reason)) = workload.and_then(Object::obstacle) {
            return Err(Failure::skipped(reason).standing_at([place]));
        }
    }
    Ok(())
}

/// Starts the run if there is none yet. Then waits for the pods, their sidecars and the Service.
async fn await_ready(world: &mut World, timeout: Option<Duration>) -> StepResult {
    let began = Instant::now();
    let timeout = match timeout {
        Some(timeout) => timeout,
        None => world.stage.start_timeout()?,
    };
    let time_left = || timeout.saturating_sub(began.elapsed());

    let run = if world.engine.run.is_some() {
        world.get_or_start_run().await?
    } else {
        Box::pin(start_run(world, Some(timeout))).await?
    };
    let final_state = run.await_goal(WaitGoal::Ready, Some(time_left())).await?;
    if !final_state.problems.is_empty() {
        return Err(diagnose::unhealthy_failure(
            world,
            &run,
            &run.deployment.readiness(),
            final_state,
        )
        .await);
    }

    await_sidecars(world, &run).await?;
    world.await_service_answer(&run, time_left()).await
}

/// Sends one `PING` through the Service.
async fn ping_service(run: &SurvivalRun, service: &Endpoint) -> StepResult<Look<()>> {
    let client = &run.deployment.client;
    let reply = client.command_within(service, &["PING"], Limits::THROUGH_SERVICE).await?;

    // The user may be forbidden to send PING. That refusal comes from Redis too.
    let is_from_redis = reply.is_pong() || reply.to_string().contains("NOPERM");
    Ok(if is_from_redis { Look::Ready(()) } else { Look::NotYet(reply.to_string()) })
}

/// Waits for the sidecars. Fails if one of them keeps a pod out of its Services.
async fn await_sidecars(world: &mut World, run: &SurvivalRun) -> StepResult {
    // A crash-looping sidecar runs for a moment after each restart. A poll then shows no blocked
    // sidecar, but a pod that has restarted and is not ready.
    let may_have_blocked_sidecar =
        |member: &Member| member.blocked_sidecar.is_some() || member.is_unready_after_restart();
    if !run.view().members.iter().any(may_have_blocked_sidecar) {
        return Ok(());
    }
    scenario::await_sidecars(run).await?;

    // A sidecar may be blocked only because its image is not available here. Report that before
    // looking for a crash.
    for member in run.view().members.iter().filter(|member| !member.is_sentinel) {
        let workload = &run.deployment.server(member)?.role.id.workload;
        if let Some(sidecar) = &member.blocked_sidecar
            && let Some(not_started) = run.plan.applied.left_out(workload, sidecar)
        {
            return Err(obstacles::missing_image(not_started, &not_started.container));
        }
    }

    match judge::record_crash_causes(world, run).await? {
        Some(crash) => Err(crash),
        None => Ok(()),
    }
}

/// Returns all Sentinels or all Redis servers. Fails unless the expected number of them runs.
async fn running_instances(
    world: &mut World,
    are_sentinels: bool,
) -> StepResult<Vec<ServerInstance>> {
    let run = world.get_or_start_run().await?;
    let mut members = run.poll().await?.members;
    members.retain(|member| {
        let is_running = !member.terminating && !member.ip.is_empty();
        member.is_sentinel == are_sentinels && is_running
    });

    let expected = run.deployment.expected_pods(are_sentinels);
    if members.len() != expected {
        let kind = if are_sentinels { "Sentinels" } else { "Redis" };
        return Err(Failure::broken(format!("{} of {expected} {kind} are running", members.len())));
    }
    members.iter().map(|member| ServerInstance::from_member(&run, member)).collect()
}
