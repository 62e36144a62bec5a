//! A run: one deployment under test, its parts, and the procedures that work on them.
//!
//! [`SurvivalRun`] only holds the parts, starts the deployment, and hands each poll to every part.
//! `waits.rs` builds the waits on that poll. All else is a function that takes the parts that it
//! needs, or the run if it waits. `event.rs` has the stages of an event.

mod apply;
pub(crate) mod budget;
pub mod clients;
pub(crate) mod cluster;
pub mod command_stats;
pub mod compose;
pub mod connections;
pub mod data;
pub mod downtime;
pub mod event;
pub mod expiry;
pub mod faults;
pub(crate) mod fill;
mod grace;
mod group;
pub(crate) mod info;
pub mod inject;
pub mod listening;
mod liveness;
mod logs;
mod objects;
mod open_logins;
mod operator;
pub mod order;
mod pace;
pub(crate) mod probes;
mod refused_probes;
pub(crate) mod restore;
mod role_recording;
pub(crate) mod rollout;
pub mod route;
mod samples;
pub mod scenario;
mod setup;
pub(crate) mod shards;
mod stall;
pub mod stop;
pub mod tracker;
pub mod upgrade;
mod waits;

use self::{
    clients::Clients, logs::FollowedLogs, route::LiveRoute, shards::Shards, stall::Heartbeat,
};
use super::{
    Result,
    deadline::{Timeouts, WaitProgress},
    deployment::LiveDeployment,
    fault::lasting::LastingFaults,
    recorder::Recorder,
};
pub use budget::full_data_size;
pub use cluster::cluster_has_replicas;
pub use command_stats::CommandStats;
pub use data::{ClientData, WRITES_BEFORE_EVENT};
pub(super) use fill::{FillOutcome, SaveKind};
use futures::future::LocalBoxFuture;
pub use group::{peers, why_event_cannot_happen};
pub use inject::{RedisFaultKind, Victim, ping_from};
use redis_conformance_base::{redact::Redactor, wait};
use redis_conformance_manifest::{ManifestSet, Object, Roles, applications::RedisUsage, roles};
use redis_conformance_observation::{
    observation::{EarlyStart, EventObservation, InjectedFault, SettledState},
    view::{HealthProblem, HealthView, Member, ProblemKind, RedisTopology},
};
use redis_conformance_plan::config_file::Config;
use redis_conformance_target::{Applied, Target};
use redis_conformance_traffic::Client;
pub use setup::cluster_setups;
use std::{
    collections::BTreeMap,
    path::PathBuf,
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};
pub use waits::WaitGoal;

/// A wait for health can also require that no server changes its role for some time, its
/// `steady_ms`. This value requires no such time.
pub(crate) const NO_STEADY_TIME: u64 = 0;

/// A function that injects the faults of one event.
pub type FaultInjector = for<'r> fn(&'r SurvivalRun) -> LocalBoxFuture<'r, Result>;

/// The input of a run: the applied manifests, and the Redis in them that is tested.
#[derive(Clone)]
pub struct SurvivalPlan {
    pub set: Arc<ManifestSet>,
    /// The objects that are sent to the API server.
    pub objects: Vec<Object>,
    /// Which containers of the manifests are a Redis, a Sentinel, an exporter or a client.
    pub roles: Arc<Roles>,
    /// The Redis under test.
    pub redis: roles::Redis,
    /// How the applications in the manifests connect to that Redis.
    pub usage: Arc<RedisUsage>,
    /// The target's report on how the running objects differ from the manifests.
    pub applied: Applied,
    pub config: Config,
    pub redactor: Redactor,
    /// How long the target may take to start a pod, apart from its probes.
    pub start_timeout: Duration,
    /// The path of the manifests that are tested.
    pub path: PathBuf,
    /// The manifests are one chart or kustomization, so users cannot choose an order to apply them.
    pub is_applied_at_once: bool,
    /// The Redis containers that are not tested separately, and get the result of this run instead.
    /// The other nodes of the same Redis Cluster are an example.
    pub sharing_result: Vec<roles::ContainerId>,
    /// The manual steps that earlier runs took to start the same deployment.
    pub interventions: SharedInterventions,
}

/// The manual steps that runs took to start a deployment, as its administrator would have.
#[derive(Default)]
pub struct Interventions {
    /// The replicas and Sentinels that were restarted.
    restarted: Vec<EarlyStart>,
    /// How each cluster was formed, by the lowest run id of its nodes.
    clusters: BTreeMap<String, cluster::ClusterOrigin>,
}

/// Scenarios that share a deployment intervene one at a time.
pub type SharedInterventions = Arc<tokio::sync::Mutex<Interventions>>;

/// A deployment under test. Each part owns its state and can change it through a shared reference,
/// so that a poll can run beside the injection of a fault.
pub struct SurvivalRun {
    pub plan: SurvivalPlan,
    pub deployment: LiveDeployment,
    pub shards: Shards,
    data: data::WrittenData,
    pub clients: Clients,
    pub recorder: Recorder,
    pub versions: upgrade::Versions,
    pub(super) timeouts: Timeouts,
    /// The time that `LiveDeployment::now_ms` counts from.
    pub clock_origin: SystemTime,
    pub faults: tracker::Faults,
    pub lasting: LastingFaults,
    pub role_recording: role_recording::RoleRecording,
    pub(crate) filling: fill::Filling,
    /// When the run first saw its Redis Cluster formed.
    cluster_formed_at_ms: u64,
    logs: FollowedLogs,
    pod_sightings: grace::PodSightings,
    /// Detects whether this machine stalls during the run.
    heartbeat: Heartbeat,
}

impl SurvivalRun {
    fn new(plan: SurvivalPlan, mut deployment: LiveDeployment) -> Self {
        let of_compose = plan.set.objects.iter().any(Object::is_of_compose);
        deployment.expected.of_compose = of_compose;
        Self {
            timeouts: group::timeouts(&plan, deployment.target.as_ref()),
            faults: tracker::Faults::new(deployment.clock_start),
            deployment,
            recorder: Recorder::new(EventObservation {
                workload: plan.redis.server.id.workload.to_string(),
                of_compose,
                pulled: plan.applied.pulled.clone(),
                stand_ins: plan.applied.stand_ins.clone(),
                operator: plan.operator_resource().map(|key| key.to_string()),
                ..EventObservation::default()
            }),
            plan,
            versions: upgrade::Versions::default(),
            clock_origin: SystemTime::now(),
            shards: Shards::default(),
            data: data::WrittenData::default(),
            clients: Clients::default(),
            lasting: LastingFaults::default(),
            role_recording: role_recording::RoleRecording::default(),
            filling: fill::Filling::default(),
            cluster_formed_at_ms: 0,
            logs: FollowedLogs::default(),
            pod_sightings: grace::PodSightings::default(),
            heartbeat: Heartbeat::start(),
        }
    }

    /// Waits until the deployment is healthy or cannot become so, and finds its topology. If there
    /// is a `limit`, the pods must be ready within it. Otherwise they get the time that their
    /// manifests allow, and their liveness probes must not restart them.
    pub async fn start(
        plan: SurvivalPlan,
        target: Arc<dyn Target>,
        client: Arc<Client>,
        limit: Option<Duration>,
    ) -> Result<Self> {
        let deployment = LiveDeployment::new(target, client, group::servers(&plan));
        let mut run = Self::new(plan, deployment);
        let mut progress = WaitProgress::at_start(&run.timeouts).with_time_limit(limit);
        run.deployment.update_expected_pods(&run.plan.roles).await?;

        // The `limit` applies only to this first wait, for the pods to become ready.
        if limit.is_some() {
            let blocks_readiness =
                |problem: &HealthProblem| run.blocks_goal(WaitGoal::Ready, problem);
            let readiness = run.settle(&mut progress, NO_STEADY_TIME, blocks_readiness).await?;
            // Some probes pass only on the master, or only once the run has formed the Redis
            // Cluster. Pods that are not ready are then no reason to give up.
            let may_be_unready_by_design = readiness.view.has_only_master_ready()
                || readiness.view.topology() == RedisTopology::Cluster;
            let has_unready_pods = !readiness.problems.is_empty();
            if has_unready_pods && !may_be_unready_by_design {
                run.record_initial_state(readiness);
                return Ok(run);
            }
            progress.fixed_deadline_ms = None;
        }

        // Wait until the pods are up, whatever the state of their replication.
        let is_pod_problem = |problem: &HealthProblem| problem.kind.is_pod_problem();
        let pods_up = run.settle(&mut progress, NO_STEADY_TIME, is_pod_problem).await?;
        // Form a Redis Cluster if there is one to form, unless an operator does that. The deadlines
        // of the later waits then count from now.
        let has_operator = run.plan.operator_resource().is_some();
        if !has_operator && let Some(at_ms) = Box::pin(cluster::form(&run, &pods_up)).await? {
            run.cluster_formed_at_ms = at_ms;
            progress.last_milestone_ms = run.deployment.now_ms();
        }

        // The running servers show which of them belong together. That may change the list of
        // servers, so the expected pods are read again.
        Box::pin(group::await_first_links(&run)).await?;
        group::drop_unrelated(&mut run)?;
        run.recorder.edit().outside_cluster =
            group::nodes_outside_cluster(&run.plan, &run.deployment);
        group::switch_to_cluster_master(&mut run);
        run.deployment.update_expected_pods(&run.plan.roles).await?;
        run.deployment.expected.has_unready_replicas_by_design = run.view().has_only_master_ready();

        // Save the time that the Sentinels would need to discover the replicas.
        if run.view().topology() == RedisTopology::Sentinel {
            let is_not_about_discovery =
                |problem: &HealthProblem| problem.kind != ProblemKind::SentinelWithoutPeers;
            run.settle(&mut progress, NO_STEADY_TIME, is_not_about_discovery).await?;
            pace::hasten_discovery(&run.plan, &run.deployment).await?;
        }

        // Wait until no problem of any kind is left. This is the state before the event.
        let before = run.settle(&mut progress, NO_STEADY_TIME, |_any_problem| true).await?;
        if limit.is_none()
            && before.problems.is_empty()
            && let Some(killed) =
                Box::pin(liveness::await_restart(&run, &before.view.members)).await?
        {
            run.record_initial_state(killed);
            return Ok(run);
        }
        run.deployment.expected.masters = Some(before.view.masters().count());
        shards::add(&mut run, &before.view).await?;

        let open_logins = Box::pin(open_logins::find(&run, &before.view)).await?;
        run.recorder.edit().open_logins = open_logins;
        run.recorder.edit().left_out = group::containers_without_image(&run.plan, &run.deployment);
        run.record_initial_state(before);
        Ok(run)
    }

    fn record_initial_state(&mut self, before: SettledState) {
        let mut observation = self.recorder.edit();
        observation.topology = before.view.topology();
        observation.before = before;
    }

    /// Whether a master accepts writes. Without one, only [`event::finish`] is left to do.
    pub fn is_writable(&self) -> bool {
        !self.shards.is_empty()
    }

    pub fn has_faults(&self) -> bool {
        !self.observation().faults.is_empty()
    }

    /// Returns what the run has recorded so far. Later records do not change this snapshot.
    pub fn observation(&self) -> Rc<EventObservation> {
        self.recorder.snapshot()
    }

    /// Converts a time on the clients' clock to milliseconds since the run began.
    pub fn at_ms(&self, unix_ns: u64) -> u64 {
        let time = SystemTime::UNIX_EPOCH + Duration::from_nanos(unix_ns);
        let since_start = time.duration_since(self.clock_origin).unwrap_or_default();
        u64::try_from(since_start.as_millis()).unwrap_or(u64::MAX)
    }

    /// The result of the last poll.
    pub fn view(&self) -> HealthView {
        self.deployment.view()
    }

    /// Asks every member for its state once, records the result, and returns it.
    pub fn poll(&self) -> LocalBoxFuture<'_, Result<HealthView>> {
        // Nearly every step awaits this. Without the box, each of their futures would contain it.
        Box::pin(self.poll_and_record())
    }

    async fn poll_and_record(&self) -> Result<HealthView> {
        let began = Instant::now();
        // The progress display shows what the polls wait for, not each of their commands. So `drop`
        // discards the waits of this poll.
        let mut view = wait::watched(drop, self.deployment.poll()).await?;
        // An operator moves a label so that its Service selects the master. Note which pods that
        // Service selects now.
        if let Some(LiveRoute::Service(service)) = self.clients.redis.route()
            && self.plan.operator_resource().is_some()
        {
            operator::mark_selected(&self.deployment, &service.key, &mut view).await?;
        }

        let previous = self.deployment.replace_view(view.clone());
        if self.is_writable() {
            tracker::record_poll(self, &previous, &view, began);
        }
        grace::record_overdue(self, &view);
        stop::mark_exited_containers_stopped(self, &view);
        if self.has_faults() {
            self.record_view_if_changed(&view);
        }

        if self.clients.redis.route().is_some() || self.has_faults() {
            let before_event = !self.has_faults();
            self.logs.follow(&self.deployment, &view, before_event).await;
        }
        self.clients.redis.redirect(&self.deployment, &self.shards, &view).await?;
        Ok(view)
    }

    /// Returns the current master of each shard, or `None` for a shard without one.
    fn refresh_masters(&self, view: &HealthView) -> Vec<Option<Member>> {
        self.shards.refresh(&self.deployment, &self.observation().before.view, view)
    }

    /// Adds the view to the observation, unless it shows the same roles as the last one there.
    fn record_view_if_changed(&self, view: &HealthView) {
        let views = &mut self.recorder.edit().views;
        if views.last().is_none_or(|last| role_summaries(last) != role_summaries(view)) {
            views.push(view.clone());
        }
    }

    pub fn target(&self) -> &dyn Target {
        self.deployment.target.as_ref()
    }

    /// Returns the master of the first shard. A shard is one master with the data that the run
    /// writes to it.
    pub fn master(&self) -> Member {
        self.shards.get(0).master
    }

    /// Whether Sentinels or cluster nodes watch the master, and were healthy before the event.
    pub(crate) fn can_fail_over(&self) -> bool {
        // The failure timeout is 0 if nothing replaces a master.
        self.timeouts.failure_detection_ms > 0 && self.observation().before.problems.is_empty()
    }

    /// Returns the latest fault, or an empty record if there is none.
    pub fn latest_fault(&self) -> InjectedFault {
        self.observation().faults.last().cloned().unwrap_or_default()
    }

    /// Returns how long a master must be silent to count as down: `down-after-milliseconds`, or
    /// `cluster-node-timeout`. It is zero if nothing watches the master.
    pub fn failure_detection_time(&self) -> Duration {
        Duration::from_millis(self.timeouts.failure_detection_ms)
    }
}

/// The facts about a member that make a view worth recording when they change.
#[derive(PartialEq)]
struct RoleSummary {
    run_id: Option<String>,
    description: String,
    is_ready: bool,
    any_sentinel_in_tilt: bool,
}

/// Returns a summary of each member that answers.
fn role_summaries(view: &HealthView) -> Vec<RoleSummary> {
    let any_sentinel_in_tilt = view.sentinels().any(|(_, sentinel)| sentinel.tilt);
    view.members
        .iter()
        .filter(|member| member.answers())
        .map(|member| RoleSummary {
            run_id: member.run_id.clone(),
            description: member.to_string(),
            is_ready: member.ready,
            any_sentinel_in_tilt,
        })
        .collect()
}
