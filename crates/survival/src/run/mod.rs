//! Runs one event against a deployment and records an observation: start, write, inject, recover,
//! read back.
//!
//! This file defines [`SurvivalRun`], its stages, and the polling loop that every wait is built on.
//! The child modules add the methods for each kind of fault and measurement.

mod apply;
mod budget;
pub mod clients;
mod cluster;
mod command_stats;
mod connections;
mod data;
mod downtime;
mod expiry;
mod faults;
mod fill;
mod grace;
mod group;
mod info;
mod inject;
pub mod listening;
mod liveness;
mod logs;
mod open_logins;
mod operator;
mod order;
mod pace;
mod probes;
mod refused_probes;
mod restore;
mod rollout;
mod route;
mod samples;
mod scenario;
mod setup;
mod shards;
mod stall;
mod stop;
pub mod tracker;
mod upgrade;

use self::{
    clients::Clients, logs::FollowedLogs, route::LiveRoute, shards::Shards, stall::Heartbeat,
};
use super::{
    Result, SurvivalError,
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
use redis_conformance_base::{redact::Redactor, wait, wait::Poll};
use redis_conformance_manifest::{ManifestSet, Object, Roles, applications::RedisUsage, roles};
use redis_conformance_observation::{
    check::check,
    events::{Event, EventNeeds},
    observation::{EarlyStart, EventObservation, SettledState},
    result::{Severity, Symptom, SymptomKind},
    view::{HealthProblem, HealthView, Member, MemberState, ProblemKind, RedisTopology},
};
use redis_conformance_plan::config_file::Config;
use redis_conformance_target::{Applied, Target};
use redis_conformance_traffic as traffic;
use redis_conformance_traffic::{Client, Comparison, Observing};
pub use scenario::WaitGoal;
pub use setup::cluster_setups;
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    path::PathBuf,
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

/// With a disk this slow, `appendfsync everysec` loses more than it should.
const SLOW_SYNC_MS: u64 = 900;

/// How many polls must show a problem after its deadline. One slow answer proves nothing.
const POLLS_PAST_DEADLINE: u32 = 3;
/// Each pod of the deployment adds this much to the shortest interval between two polls.
const POLL_MS_PER_POD: u64 = 20;
/// Added to the failure timeout, so that a member has time to notice a missing peer.
const DETECTION_MARGIN_MS: u64 = 1000;
/// A wait for health can also require that no server changes its role for some time, its
/// `steady_ms`. This value requires no such time.
const NO_STEADY_TIME: u64 = 0;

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

/// A deployment under test. The cells let a poll run beside the injection of a fault.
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
    /// The recording of the servers' roles that the client pod makes in the background. It is made
    /// only for a deployment with Sentinels.
    role_recording: RefCell<Option<Observing>>,
    /// The recorded roles, once that recording has been stopped.
    recorded_roles: RefCell<Option<traffic::Observation>>,

    /// The batches of keys that filling has left in the first shard.
    filled_batches: Cell<u64>,
    /// This run's share of `--data-budget`, which limits how much data the runs write.
    budget_share: RefCell<Option<tokio::sync::SemaphorePermit<'static>>>,
    /// When the run first saw its Redis Cluster formed.
    cluster_formed_at_ms: Cell<u64>,
    logs: FollowedLogs,
    /// When polls saw each pod, to find the pods that use up their termination grace period.
    pod_sightings: RefCell<grace::PodSightings>,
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
            role_recording: RefCell::default(),
            recorded_roles: RefCell::default(),

            filled_batches: Cell::default(),
            budget_share: RefCell::default(),
            cluster_formed_at_ms: Cell::default(),
            logs: FollowedLogs::default(),
            pod_sightings: RefCell::default(),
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
        if !has_operator && Box::pin(run.form_cluster(&pods_up)).await? {
            progress.last_milestone_ms = run.deployment.now_ms();
        }

        // The running servers show which of them belong together. That may change the list of
        // servers, so the expected pods are read again.
        Box::pin(group::await_first_links(&run)).await?;
        run.drop_unrelated()?;
        run.recorder.edit().outside_cluster = run.nodes_outside_cluster();
        run.switch_to_cluster_master();
        run.deployment.update_expected_pods(&run.plan.roles).await?;
        run.deployment.expected.has_unready_replicas_by_design = run.view().has_only_master_ready();

        // Save the time that the Sentinels would need to discover the replicas.
        if run.view().topology() == RedisTopology::Sentinel {
            let is_not_about_discovery =
                |problem: &HealthProblem| problem.kind != ProblemKind::SentinelWithoutPeers;
            run.settle(&mut progress, NO_STEADY_TIME, is_not_about_discovery).await?;
            run.hasten_discovery().await?;
        }

        // Wait until no problem of any kind is left. This is the state before the event.
        let before = run.settle(&mut progress, NO_STEADY_TIME, |_any_problem| true).await?;
        if limit.is_none()
            && before.problems.is_empty()
            && let Some(killed) = Box::pin(run.await_liveness_restart(&before.view.members)).await?
        {
            run.record_initial_state(killed);
            return Ok(run);
        }
        run.deployment.expected.masters = Some(before.view.masters().count());
        run.add_shards(&before.view).await?;

        let open_logins = Box::pin(open_logins::find(&run, &before.view)).await?;
        run.recorder.edit().open_logins = open_logins;
        run.recorder.edit().left_out = run.containers_without_image();
        run.record_initial_state(before);
        Ok(run)
    }

    fn record_initial_state(&mut self, before: SettledState) {
        let mut observation = self.recorder.edit();
        observation.topology = before.view.topology();
        observation.before = before;
    }

    /// Whether a master accepts writes. Without one, only [`Self::finish`] is left to do.
    pub fn is_writable(&self) -> bool {
        !self.shards.is_empty()
    }

    /// Starts the clients, and injects the event by calling `inject_faults`. That function also
    /// undoes what an administrator would have to undo, such as a stopped node.
    ///
    /// `is_alone` says that no other step of the scenario injects or measures anything.
    pub async fn inject(
        &self,
        event: Event,
        inject_faults: FaultInjector,
        is_alone: bool,
    ) -> Result {
        self.recorder.edit().set_event(event);
        if let Some(reason) = self.reason_to_skip(event) {
            self.recorder.skip_event(reason);
            return Ok(());
        }

        self.start_clients().await?;
        // Try the applications' connections before the event. An event such as `upgrade` skips
        // this, because its connections come from the new manifests, which are not applied yet.
        if is_alone && !event.changes_manifests() {
            Box::pin(self.try_connections()).await?;
        }
        if is_alone {
            self.target().skip_waits(self.skippable_waits(event));
        }

        inject_faults(self).await
    }

    /// Returns why the event cannot happen to this deployment, or `None` if it can.
    fn reason_to_skip(&self, event: Event) -> Option<String> {
        let needs = event.spec().needs;
        // These events need no second pod, so they can happen to any deployment.
        if matches!(
            needs,
            EventNeeds::Any | EventNeeds::OldManifests | EventNeeds::Request | EventNeeds::Restore
        ) {
            return None;
        }

        let lacks_sentinel_image =
            peers(&self.plan.roles, &self.plan.redis).iter().any(|(server, is_sentinel)| {
                *is_sentinel && self.plan.missing_image(&server.id).is_some()
            });
        if lacks_sentinel_image {
            return Some("the Sentinels' image is not available".into());
        }

        let EventObservation { topology, before, workload, .. } = &*self.observation();
        if !before.problems.is_empty() {
            return Some("the deployment is not healthy to begin with".into());
        }

        let members = &before.view.members;
        let is_one_pod = members.iter().all(|member| member.uid == members[0].uid);
        if *topology != RedisTopology::Sentinel && is_one_pod {
            return Some(format!("{workload} is a single Redis"));
        }
        if needs == EventNeeds::Replicas && *topology == RedisTopology::Independent {
            let pod = self.plan.set.words().pod;
            return Some(format!("the {pod}s of {workload} do not replicate"));
        }
        None
    }

    pub fn has_faults(&self) -> bool {
        !self.observation().faults.is_empty()
    }

    /// Waits for recovery, reads the data back and completes the observation. Returns the lost
    /// writes.
    pub async fn finish(&self) -> Result<Comparison> {
        let was_injected = self.has_faults() && self.observation().skipped.is_none();
        if !was_injected {
            self.collect_evidence().await?;
            return Ok(Comparison::default());
        }

        if self.observation().old_pods_serve {
            // A stuck rollout has stopped no old pod, so there is no recovery to wait for.
            let unchanged = SettledState { view: self.view(), problems: Vec::new(), waited_ms: 0 };
            self.recorder.edit().after = Some(unchanged);
        } else {
            self.await_recovery().await?;
        }
        // If the run skipped the delays of probes, record when clients would really have been back.
        self.recorder.edit().skipped_until_ms = self.real_time_reconnect_ms();

        let found = self.read_back().await?;
        let mut lost = found.during_faults;
        lost.add(&found.before_faults);

        self.collect_evidence().await?;
        Ok(lost)
    }

    /// Waits until the deployment is as healthy as before and stays so. Returns whether it is.
    pub async fn await_recovery(&self) -> Result<bool> {
        self.await_healthy_again(self.steady_ms()).await
    }

    /// Adds logs and Kubernetes events to the observation. Fails if they show that the run itself
    /// is at fault.
    pub async fn collect_evidence(&self) -> Result {
        let view = self.view();
        let logs = self.logs.collect(&self.deployment, &view).await;
        let warnings = self.warnings().await?;

        // A pod without a node says something about the manifests only if there is a reason, such
        // as a `ProvisioningFailed` warning for its volume. Otherwise the test cluster may be
        // broken.
        let unscheduled =
            view.members.iter().find(|member| member.state == MemberState::Unscheduled);
        if let Some(member) = unscheduled
            && !warnings.iter().any(|warning| warning.reason.contains("Provision"))
        {
            let remedy = "check its scheduler and its volume provisioner";
            return Err(SurvivalError::Undecided(format!(
                "the cluster did not schedule {} and gave no reason: {remedy}",
                member.pod
            )));
        }
        if let Some(member) = view.members.iter().find(|member| refuses_our_login(member)) {
            return Err(SurvivalError::Untested(format!(
                "the login of one {} does not work for all: {member}",
                self.plan.set.words().pod
            )));
        }

        let stall = self.evidence_of_stall();
        let mut observation = self.recorder.edit();
        observation.logs = logs;
        observation.warnings = warnings;
        observation.stall = stall;
        Ok(())
    }

    /// Waits for recovery between two steps of a scenario. Returns the first error that says the
    /// deployment did not recover or did not fail over.
    pub async fn await_recovery_and_find_error(&self) -> Result<Option<Symptom>> {
        self.await_healthy_again(self.timeouts.failure_detection_ms).await?;

        let symptoms = check(&self.observation()).symptoms;
        let mut errors = symptoms.into_iter().filter(|symptom| symptom.severity == Severity::Error);
        Ok(errors.find(|symptom| {
            matches!(symptom.kind, SymptomKind::NotRecovered(_) | SymptomKind::NotPromoted { .. })
        }))
    }

    /// Returns evidence that this machine stalled during the run, or `None` if there is none. A
    /// Sentinel in TILT mode is such evidence, because it enters that mode when its timer has been
    /// held up.
    pub fn evidence_of_stall(&self) -> Option<String> {
        if let Some(stall) = self.heartbeat.describe_stall() {
            return Some(stall);
        }

        let observation = self.observation();
        if let Some(capacity) = &observation.capacity
            && let Some(sync_ms) = capacity.slowest_sync_ms
            && sync_ms >= SLOW_SYNC_MS
        {
            return Some(format!("a sync took {sync_ms} ms"));
        }

        let latest = self.view();
        let views = observation.views.iter().chain([&latest]);
        let (member, _) =
            views.flat_map(HealthView::sentinels).find(|(_, sentinel)| sentinel.tilt)?;
        Some(format!("the Sentinel of {} was in TILT mode", member.pod))
    }

    /// Waits until the deployment is as healthy as before the event and its roles have not changed
    /// for `steady_ms`. Returns whether it is.
    pub(super) async fn await_healthy_again(&self, steady_ms: u64) -> Result<bool> {
        if let Some(recovered) = self.known_recovery_result() {
            return Ok(recovered);
        }

        let mut progress = self.new_wait_progress();
        let steady_ms = steady_ms.min(self.steady_ms());
        let after =
            self.settle(&mut progress, steady_ms, |problem| self.is_new_problem(problem)).await?;

        let recovered = after.problems.is_empty();
        if recovered {
            self.sample_services(&after.view).await?;
        }
        self.recorder.edit().after = Some(after);
        Ok(recovered)
    }

    /// Returns whether the deployment has recovered, if an earlier wait has settled that for good.
    /// Returns `None` if a wait is needed.
    fn known_recovery_result(&self) -> Option<bool> {
        let observation = self.observation();
        let recovered = observation.after.as_ref()?.problems.is_empty();
        // A failed recovery is final. An earlier success is checked again, except after an upgrade,
        // which has waited for its own recovery.
        let is_final = !recovered || observation.is_upgrade();
        is_final.then_some(recovered)
    }

    /// Returns how long the roles must stay the same before the deployment counts as recovered. A
    /// member notices a missing peer only after its failure timeout.
    fn steady_ms(&self) -> u64 {
        if self.can_fail_over() {
            self.timeouts.failure_detection_ms + DETECTION_MARGIN_MS
        } else {
            0
        }
    }

    /// Whether the deployment did not have this problem before the event.
    fn is_new_problem(&self, problem: &HealthProblem) -> bool {
        let old_problems = &self.observation().before.problems;
        if !old_problems.iter().any(|old| is_same_problem(old, problem)) {
            return true;
        }
        if !problem.kind.is_pod_problem() {
            return false;
        }

        // Some pod of the workload had this problem before. Suppose that the replica `redis-1`
        // never started. That must not hide that the master `redis-0` does not come back after the
        // event.
        let is_master = self
            .shards
            .masters()
            .iter()
            .any(|master| master.pod == problem.pod && master.container == problem.container);
        let was_down =
            old_problems.iter().any(|old| old.kind.is_pod_problem() && old.pod == problem.pod);
        is_master && !was_down
    }

    /// Starts to track the progress after a fault.
    pub(super) fn new_wait_progress(&self) -> WaitProgress {
        WaitProgress::after_fault(&self.view(), self.deployment.now_ms())
    }

    /// Polls until the problems that `is_relevant` selects are gone and the roles have not changed
    /// for `steady_ms`, or until those problems cannot go away any more.
    async fn settle(
        &self,
        progress: &mut WaitProgress,
        steady_ms: u64,
        is_relevant: impl Fn(&HealthProblem) -> bool,
    ) -> Result<SettledState> {
        Box::pin(self.settle_dyn(progress, steady_ms, &is_relevant)).await
    }

    /// The body of [`Self::settle`]. It is not generic, so it is compiled once for all callers.
    async fn settle_dyn(
        &self,
        progress: &mut WaitProgress,
        steady_ms: u64,
        is_relevant: &dyn Fn(&HealthProblem) -> bool,
    ) -> Result<SettledState> {
        let began_ms = self.deployment.now_ms();
        let mut polls_past_deadline = 0;

        self.watch(async |view| {
            progress.record(view);
            let mut problems = view.problems(&self.deployment.expected);
            problems.retain(is_relevant);
            if problems.is_empty() {
                let client_problem = self
                    .selection_problem(view)
                    .or_else(|| self.clients.redis.problem(self, view, began_ms));
                problems.extend(client_problem);
            }

            // Without problems, the roles must still stay the same for a while. If they keep
            // changing instead, that wait would never end, so it becomes a problem of its own.
            let steady_at_ms = progress.last_role_change_ms + self.steady_window(view, steady_ms);
            if problems.is_empty() && view.at_ms < steady_at_ms {
                if !progress.is_flapping() {
                    let awaited = "the failure timeout to pass without a change of roles";
                    return Ok(self.keep_waiting(awaited, steady_at_ms));
                }
                let text = format!("the roles keep changing: {view}");
                problems.push(HealthProblem::new(ProblemKind::NoMaster, &Member::default(), text));
            }

            // Keep waiting while a problem may still go away.
            self.record_refused_logins(progress, view).await;
            if problems.iter().any(|problem| problem.kind == ProblemKind::NotReady) {
                Box::pin(refused_probes::try_blocking_probes(self, progress, view)).await?;
            }
            if let Some((awaited, until_ms)) = progress.next_wait(view, &problems, &self.timeouts) {
                polls_past_deadline = 0;
                return Ok(self.keep_waiting(awaited, until_ms));
            }

            // Either no problem is left, or the deadline has passed. A problem that remains must
            // show in several polls, unless the scenario has set an exact time limit.
            polls_past_deadline += 1;
            let may_retry =
                polls_past_deadline < POLLS_PAST_DEADLINE && progress.fixed_deadline_ms.is_none();
            if !problems.is_empty() && may_retry {
                return Ok(self.keep_waiting("one more poll", view.at_ms));
            }

            let waited_ms = view.at_ms - began_ms;
            Ok(Poll::Ready(SettledState { view: view.clone(), problems, waited_ms }))
        })
        .await
    }

    /// Polls the deployment until `decide` has a result.
    pub(super) async fn watch<T>(
        &self,
        mut decide: impl AsyncFnMut(&HealthView) -> Result<Poll<T>>,
    ) -> Result<T> {
        let pod_count: u64 = self
            .deployment
            .expected
            .pods
            .iter()
            .map(|(_workload, _container, pods)| *pods as u64)
            .sum();
        let shortest_interval = Duration::from_millis(POLL_MS_PER_POD * pod_count);
        wait::poll(shortest_interval, async || decide(&self.poll().await?).await).await
    }

    /// Returns the answer that makes [`Self::watch`] poll again. It names what is awaited, and
    /// until when at most.
    pub(super) fn keep_waiting<T>(&self, awaited: impl Into<String>, until_ms: u64) -> Poll<T> {
        let remaining_ms = until_ms.saturating_sub(self.deployment.now_ms());
        Poll::Pending(awaited.into(), Duration::from_millis(remaining_ms))
    }

    /// Keeps polling while `work` runs.
    pub(crate) async fn poll_during<T, E: Into<SurvivalError>>(
        &self,
        work: impl Future<Output = std::result::Result<T, E>>,
    ) -> Result<T> {
        // This loop ends only if a poll fails. It needs no description or deadline, because
        // `watched(drop, …)` hides it from the progress display.
        let polling = wait::watched(drop, self.watch(async |_| Ok(self.keep_waiting("", 0))));
        tokio::select! {
            biased;
            done = work => done.map_err(Into::into),
            failed = polling => failed,
        }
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
            self.mark_selected(&service.key, &mut view).await?;
        }

        let previous = self.deployment.replace_view(view.clone());
        if self.is_writable() {
            tracker::record_poll(self, &previous, &view, began);
        }
        self.record_overdue(&view);
        self.mark_exited_containers_stopped(&view);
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

/// Whether both problems are of the same kind and in the same container of the same workload.
fn is_same_problem(old: &HealthProblem, new: &HealthProblem) -> bool {
    // All pod problems count as one kind: between two crashes a container is merely not ready.
    let are_pod_problems = old.kind.is_pod_problem() && new.kind.is_pod_problem();
    let is_same_kind = old.kind == new.kind || are_pod_problems;
    is_same_kind && old.workload == new.workload && old.container == new.container
}

/// Whether the member does not answer because of a password or a certificate.
fn refuses_our_login(member: &Member) -> bool {
    let MemberState::Silent(reason) = &member.state else { return false };
    ["WRONGPASS", "NOAUTH", "certificate"].iter().any(|word| reason.contains(word))
}
