//! Runs one event against a deployment and records an observation: start, write, inject, recover,
//! read back.

mod apply;
mod budget;
mod clients;
mod cluster;
mod command_stats;
mod connections;
mod downtime;
mod expiry;
mod faults;
mod fill;
mod grace;
mod group;
mod info;
mod inject;
mod listening;
mod logs;
mod open_logins;
mod operator;
mod order;
mod pace;
mod probes;
mod restore;
mod rollout;
mod route;
mod samples;
mod scenario;
mod setup;
mod shards;
mod stall;
mod stop;
pub(crate) mod tracker;
mod upgrade;
mod writer;

use self::{inject::Lasting, logs::Logs, route::Route, shards::LiveShard, stall::Heartbeat};
use super::{
    Error, Event, Result,
    check::check,
    deadline::{Progress, Timeouts},
    deployment::Deployment,
    events::Needs,
    observation::{EarlyStart, Observation, Settling},
    result::{Severity, Symptom, SymptomKind},
    topology::Expected,
    view::{Member, Problem, ProblemKind, State, Topology, View},
};
use crate::{
    base::{redact::Redactor, wait, wait::Poll},
    config_file::Config,
    manifest::{ManifestSet, Object, Roles, applications::Usage, roles},
    survival::{
        traffic,
        traffic::{Client, Comparison, Observing},
    },
    targets::{Applied, Target},
};
pub(crate) use command_stats::CommandStats;
pub(super) use fill::{Filled, Save};
use futures::future::LocalBoxFuture;
pub(crate) use group::{peers, unmet_need};
pub(crate) use inject::{FaultKind, Victim, ping_from};
pub(crate) use scenario::Goal;
pub(crate) use shards::{Data, WRITES};
use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

/// With a disk this slow, `appendfsync everysec` loses more than it should.
const SLOW_SYNC_MS: u64 = 900;

/// Injects faults into a run.
pub(crate) type Inject = for<'r> fn(&'r Run) -> LocalBoxFuture<'r, Result>;

/// Applied manifests, and the Redis of them that is tested.
#[derive(Clone)]
pub(crate) struct Plan {
    pub(crate) set: Arc<ManifestSet>,
    /// What is sent to the API server.
    pub(crate) objects: Vec<Object>,
    pub(crate) roles: Arc<Roles>,
    pub(crate) redis: roles::Redis,
    pub(crate) usage: Arc<Usage>,
    pub(crate) applied: Applied,
    pub(crate) config: Config,
    pub(crate) redactor: Redactor,
    /// How long the target may take to start a pod, apart from its probes.
    pub(crate) start_timeout: Duration,
    /// The path that is tested.
    pub(crate) path: PathBuf,
    /// It is one chart or kustomization, so its owner chooses no order.
    pub(crate) is_applied_at_once: bool,
    /// The other Redis of its set for which the result stands.
    pub(crate) represented: Vec<roles::ContainerId>,
    pub(crate) interventions: SharedInterventions,
}

/// What runs have done to start a deployment, in the place of its owner.
#[derive(Default)]
pub(crate) struct Interventions {
    /// The replicas and Sentinels that were started again.
    restarted: Vec<EarlyStart>,
    /// How each cluster was formed, by the lowest run id of its nodes.
    clusters: BTreeMap<String, cluster::Forming>,
}

/// Scenarios that share a deployment intervene one at a time.
pub(crate) type SharedInterventions = Arc<tokio::sync::Mutex<Interventions>>;

/// A deployment under test. The cells let a poll run beside the injection of a fault.
pub(crate) struct Run {
    pub(crate) plan: Plan,
    pub(crate) deployment: Deployment,
    pub(crate) observation: RefCell<Observation>,
    /// The manifests that `upgrade` applies; afterwards those that it rolls back to.
    pub(crate) next: RefCell<Option<Plan>>,
    /// The run that goes on after an upgrade.
    pub(crate) successor: RefCell<Option<Box<Self>>>,
    pub(super) timeouts: Timeouts,
    /// The time that `Deployment::now_ms` counts from.
    pub(crate) began: SystemTime,
    expected: Expected,
    shards: RefCell<Vec<LiveShard>>,
    route: RefCell<Option<Route>>,
    /// What the clients write, if a scenario has started them. Otherwise an event starts its own.
    chosen: Cell<Option<Data>>,
    /// The faults that are not healed, each with its victims.
    lasting: RefCell<Vec<(Vec<Member>, Lasting)>>,
    pub(crate) tracker: RefCell<tracker::Tracker>,
    observing: RefCell<Option<Observing>>,
    observed: RefCell<Option<traffic::Observation>>,
    latest: RefCell<View>,
    /// Numbers the writers, so that each has keys of its own.
    writers: Cell<usize>,
    /// The batches of keys that filling has left in the first shard.
    batches: Cell<u64>,
    /// Its share of the data budget.
    share: RefCell<Option<tokio::sync::SemaphorePermit<'static>>>,
    logs: Logs,
    sightings: RefCell<grace::Sightings>,
    heartbeat: Heartbeat,
}

impl Run {
    fn new(plan: Plan, deployment: Deployment) -> Self {
        Self {
            deployment,
            observation: RefCell::new(Observation {
                workload: plan.redis.server.id.workload.to_string(),
                pulled: plan.applied.pulled.clone(),
                operator: plan.resource().map(|key| key.to_string()),
                ..Observation::default()
            }),
            timeouts: group::timeouts(&plan),
            plan,
            next: RefCell::default(),
            successor: RefCell::default(),
            began: SystemTime::now(),
            expected: Expected::default(),
            shards: RefCell::default(),
            route: RefCell::default(),
            chosen: Cell::default(),
            lasting: RefCell::default(),
            tracker: RefCell::default(),
            observing: RefCell::default(),
            observed: RefCell::default(),
            latest: RefCell::default(),
            writers: Cell::default(),
            batches: Cell::default(),
            share: RefCell::default(),
            logs: Logs::default(),
            sightings: RefCell::default(),
            heartbeat: Heartbeat::start(),
        }
    }

    /// Waits until the deployment is healthy or cannot become so, and finds its topology. `limit`
    /// is for its pods.
    pub(crate) async fn start(
        plan: Plan,
        target: Arc<dyn Target>,
        client: Arc<Client>,
        limit: Option<Duration>,
    ) -> Result<Self> {
        let deployment = Deployment::new(target, client, group::servers(&plan));
        let mut run = Self::new(plan, deployment);
        let mut progress = Progress::at_start(&run.timeouts).within(limit);
        run.expect_pods().await?;
        if progress.limit_ms.is_some() {
            let ready = run
                .settle(&mut progress, 0, |problem| run.counts_for(Goal::Ready, problem))
                .await?;
            // Some probes pass only on the master, or only once the cluster is formed.
            if !ready.problems.is_empty()
                && !ready.view.has_only_master_ready()
                && ready.view.topology() != Topology::Cluster
            {
                let observation = run.observation.get_mut();
                (observation.topology, observation.before) = (ready.view.topology(), ready);
                return Ok(run);
            }
            progress.limit_ms = None;
        }
        let pods = run.settle(&mut progress, 0, |problem| problem.kind.is_of_a_pod()).await?;
        if run.plan.resource().is_none() && Box::pin(run.form_cluster(&pods)).await? {
            progress.advanced_ms = run.deployment.now_ms();
        }
        run.drop_unrelated()?;
        run.observation.get_mut().outside_cluster = run.nodes_outside_cluster();
        run.prefer_master();
        run.expect_pods().await?;
        run.expected.unready_replicas = run.view().has_only_master_ready();
        if run.view().topology() == Topology::Sentinel {
            run.settle(&mut progress, 0, |problem| {
                problem.kind != ProblemKind::SentinelWithoutPeers
            })
            .await?;
            run.hasten_discovery().await?;
        }
        let before = run.settle(&mut progress, 0, |_| true).await?;
        run.expected.masters = Some(before.view.masters().count());
        run.find_shards(&before.view).await?;
        run.observation.get_mut().open_logins =
            Box::pin(open_logins::find(&run, &before.view)).await?;
        let left_out = run.left_out();
        let observation = run.observation.get_mut();
        observation.left_out = left_out;
        (observation.topology, observation.before) = (before.view.topology(), before);
        Ok(run)
    }

    /// Whether a master accepts writes. Without one, only [`Self::finish`] is left to do.
    pub(crate) fn is_writable(&self) -> bool {
        !self.shards.borrow().is_empty()
    }

    /// Injects the event while clients write, and undoes what an administrator would have to undo.
    ///
    /// `is_alone` says that no other step of the scenario injects or measures anything.
    pub(crate) async fn inject(&self, event: Event, faults: Inject, is_alone: bool) -> Result {
        self.observation.borrow_mut().set_event(event);
        if let Some(reason) = self.obstacle_to(event) {
            self.skip(reason);
            return Ok(());
        }
        self.start_clients().await?;
        // The connections are those of the new manifests.
        if is_alone && !event.changes_manifests() {
            Box::pin(self.try_connections()).await?;
        }
        if is_alone {
            self.target().skip_waits(self.skip_after(event));
        }
        faults(self).await
    }

    fn obstacle_to(&self, event: Event) -> Option<String> {
        let Observation { topology, before, workload, .. } = &*self.observation.borrow();
        let pod = before.view.members.first().map(|member| &member.uid);
        match (event.spec().needs, before.problems.first()) {
            (Needs::Any | Needs::OldManifests | Needs::Request | Needs::Restore, _) => None,
            _ if peers(&self.plan.roles, &self.plan.redis).iter().any(
                |(server, is_sentinel)| {
                    *is_sentinel && self.plan.missing_image(&server.id).is_some()
                },
            ) =>
            {
                Some("the Sentinels' image is not available".into())
            }
            (_, Some(_)) => Some("the deployment is not healthy to begin with".into()),
            _ if *topology != Topology::Sentinel
                && before.view.members.iter().all(|member| Some(&member.uid) == pod) =>
            {
                Some(format!("{workload} is a single Redis"))
            }
            (Needs::Replicas, _) if *topology == Topology::Independent => {
                Some(format!("the pods of {workload} do not replicate"))
            }
            _ => None,
        }
    }

    /// Records that the event cannot happen to this deployment.
    pub(super) fn skip(&self, reason: String) {
        self.observation.borrow_mut().skipped = Some(reason);
    }

    pub(crate) fn has_faults(&self) -> bool {
        !self.observation.borrow().faults.is_empty()
    }

    /// Waits for recovery, reads back and completes the observation. Returns what was lost.
    pub(crate) async fn finish(&self) -> Result<Comparison> {
        let mut lost = Comparison::default();
        if self.has_faults() && self.observation.borrow().skipped.is_none() {
            if self.observation.borrow().old_pods_serve {
                self.observation.borrow_mut().after =
                    Some(Settling { view: self.view(), problems: Vec::new(), waited_ms: 0 });
            } else {
                self.await_recovery().await?;
            }
            self.observation.borrow_mut().skipped_until_ms = self.skipped_until_ms();
            let earlier;
            (earlier, lost) = self.read_back().await?;
            lost.add(&earlier);
        }
        self.collect_evidence().await?;
        Ok(lost)
    }

    /// Waits until the deployment is as healthy as before and stays so. Returns whether it is.
    pub(crate) async fn await_recovery(&self) -> Result<bool> {
        self.recover(self.steady_ms()).await
    }

    /// Adds logs and Kubernetes events to the observation. Fails if they show that the run itself
    /// is at fault.
    pub(crate) async fn collect_evidence(&self) -> Result {
        let view = self.view();
        let (logs, warnings) =
            (self.logs.collect(&self.deployment, &view).await, self.warnings().await?);
        let unscheduled = view.members.iter().find(|member| member.state == State::Unscheduled);
        if let Some(member) = unscheduled
            .filter(|_| !warnings.iter().any(|warning| warning.reason.contains("Provision")))
        {
            let remedy = "check its scheduler and its volume provisioner";
            return Err(Error::Undecided(format!(
                "the cluster did not schedule {} and gave no reason: {remedy}",
                member.pod
            )));
        }
        let is_locked_out = |why: &String| {
            ["WRONGPASS", "NOAUTH", "certificate"].iter().any(|word| why.contains(word))
        };
        if let Some(member) = view
            .members
            .iter()
            .find(|member| matches!(&member.state, State::Silent(why) if is_locked_out(why)))
        {
            return Err(Error::Untested(format!(
                "the login of one pod does not work for all: {member}"
            )));
        }
        let stall = self.stall();
        let mut observation = self.observation.borrow_mut();
        (observation.logs, observation.warnings, observation.stall) = (logs, warnings, stall);
        Ok(())
    }

    /// Waits for recovery between two steps of a scenario. Returns what did not recover or fail
    /// over.
    pub(crate) async fn recovery_error(&self) -> Result<Option<Symptom>> {
        self.recover(self.timeouts.detection).await?;
        let mut errors = check(&self.observation.borrow())
            .symptoms
            .into_iter()
            .filter(|symptom| symptom.severity == Severity::Error);
        Ok(errors.find(|symptom| {
            matches!(symptom.kind, SymptomKind::NotRecovered(_) | SymptomKind::NotPromoted { .. })
        }))
    }

    pub(crate) fn stall(&self) -> Option<String> {
        let (observation, latest) = (self.observation.borrow(), self.view());
        let tilt = observation
            .views
            .iter()
            .chain([&latest])
            .flat_map(View::sentinels)
            .find(|(_, sentinel)| sentinel.tilt);
        let slow_sync = observation
            .capacity
            .as_ref()
            .and_then(|capacity| capacity.slowest_sync_ms)
            .filter(|ms| *ms >= SLOW_SYNC_MS);
        self.heartbeat.stall().or(slow_sync.map(|ms| format!("a sync took {ms} ms"))).or_else(
            || tilt.map(|(member, _)| format!("the Sentinel of {} was in TILT mode", member.pod)),
        )
    }

    /// Waits until the deployment is as healthy as before the event and its roles have not changed
    /// for `steady_ms`. Returns whether it is.
    pub(super) async fn recover(&self, steady_ms: u64) -> Result<bool> {
        let (settled, is_upgraded) = {
            let observation = self.observation.borrow();
            (
                observation.after.as_ref().map(|after| after.problems.is_empty()),
                observation.is_upgrade(),
            )
        };
        // An upgrade has waited for its own recovery.
        if let Some(recovered) = settled.filter(|recovered| !recovered || is_upgraded) {
            return Ok(recovered);
        }
        let after = self
            .settle(&mut self.progress(), steady_ms.min(self.steady_ms()), |problem| {
                self.is_new(problem)
            })
            .await?;
        let recovered = after.problems.is_empty();
        if recovered {
            self.sample_services(&after.view).await?;
        }
        self.observation.borrow_mut().after = Some(after);
        Ok(recovered)
    }

    /// How long the roles must stay the same. A member notices a missing peer only after its
    /// timeout.
    fn steady_ms(&self) -> u64 {
        if self.can_fail_over() { self.timeouts.detection + 1000 } else { 0 }
    }

    /// Whether the deployment did not have this problem before the event.
    fn is_new(&self, problem: &Problem) -> bool {
        let known = &self.observation.borrow().before.problems;
        let was_up = || {
            self.shards.borrow().iter().any(|shard| {
                shard.master.pod == problem.pod && shard.master.container == problem.container
            }) && known.iter().all(|old| !old.kind.is_of_a_pod() || old.pod != problem.pod)
        };
        !known.iter().any(|old| {
            // Between two crashes a container is merely not ready.
            let is_alike =
                old.kind == problem.kind || old.kind.is_of_a_pod() && problem.kind.is_of_a_pod();
            is_alike
                && (&old.workload, &old.container) == (&problem.workload, &problem.container)
                && !(problem.kind.is_of_a_pod() && was_up())
        })
    }

    /// Starts to track the progress after a fault.
    pub(super) fn progress(&self) -> Progress {
        Progress::since(&self.latest.borrow(), self.deployment.now_ms())
    }

    /// Polls until no problem that `counts` is left, or until none of them can go away any more.
    async fn settle(
        &self,
        progress: &mut Progress,
        steady_ms: u64,
        counts: impl Fn(&Problem) -> bool,
    ) -> Result<Settling> {
        Box::pin(self.settle_dyn(progress, steady_ms, &counts)).await
    }

    /// Compiled once for all callers.
    async fn settle_dyn(
        &self,
        progress: &mut Progress,
        steady_ms: u64,
        counts: &dyn Fn(&Problem) -> bool,
    ) -> Result<Settling> {
        let (began, mut polls_past_deadline) = (self.deployment.now_ms(), 0);
        self.watch(async |view| {
            progress.record(view);
            let mut problems = view.problems(&self.expected);
            problems.retain(counts);
            if problems.is_empty() {
                problems.extend(
                    self.selection_problem(view).or_else(|| self.client_problem(view, began)),
                );
            }
            let steady_at = progress.changed_ms + self.steady_window(view, steady_ms);
            if problems.is_empty() && view.at_ms < steady_at {
                if !progress.is_flapping() {
                    return Ok(self.awaiting(
                        "the failure timeout to pass without a change of roles",
                        steady_at,
                    ));
                }
                problems.push(Problem::of(
                    ProblemKind::NoMaster,
                    &Default::default(),
                    format!("the roles keep changing: {view}"),
                ));
            }
            self.find_refused_logins(progress, view).await;
            if let Some((what, until)) = progress.awaited(view, &problems, &self.timeouts) {
                polls_past_deadline = 0;
                return Ok(self.awaiting(what, until));
            }
            // One slow answer at the deadline is no result.
            polls_past_deadline += 1;
            if !problems.is_empty() && polls_past_deadline < 3 && progress.limit_ms.is_none() {
                return Ok(self.awaiting("one more poll", view.at_ms));
            }
            Ok(Poll::Ready(Settling {
                view: view.clone(),
                problems,
                waited_ms: view.at_ms - began,
            }))
        })
        .await
    }

    /// Polls until `decide` has a result.
    pub(super) async fn watch<T>(
        &self,
        mut decide: impl AsyncFnMut(&View) -> Result<Poll<T>>,
    ) -> Result<T> {
        let shortest = Duration::from_millis(
            20 * self.expected.pods.iter().map(|(_, _, pods)| *pods as u64).sum::<u64>(),
        );
        wait::poll(shortest, async || decide(&self.poll().await?).await).await
    }

    pub(super) fn awaiting<T>(&self, what: impl Into<String>, until_ms: u64) -> Poll<T> {
        Poll::Pending(
            what.into(),
            Duration::from_millis(until_ms.saturating_sub(self.deployment.now_ms())),
        )
    }

    /// Keeps polling while `work` runs.
    pub(crate) async fn during<T, E: Into<Error>>(
        &self,
        work: impl Future<Output = std::result::Result<T, E>>,
    ) -> Result<T> {
        tokio::select! {
            biased;
            done = work => done.map_err(Into::into),
            failed = wait::watched(drop, self.watch(async |_| Ok(self.awaiting("", 0)))) => failed,
        }
    }

    /// The result of the last poll.
    pub(crate) fn view(&self) -> View {
        self.latest.borrow().clone()
    }

    /// Asks every member once.
    pub(crate) fn poll(&self) -> LocalBoxFuture<'_, Result<View>> {
        // Nearly every step awaits this. Without the box, each of their futures would contain it.
        Box::pin(self.poll_and_record())
    }

    async fn poll_and_record(&self) -> Result<View> {
        let began = Instant::now();
        // Progress shows what the polls are for, not each command.
        let mut view = wait::watched(drop, self.deployment.poll()).await?;
        let service = if let Some(Route::Service(service)) = &*self.route.borrow() {
            Some(service.key.clone())
        } else {
            None
        };
        if let Some(service) = service.filter(|_| self.plan.resource().is_some()) {
            self.mark_selected(&service, &mut view).await?;
        }
        let previous = self.latest.replace(view.clone());
        if self.is_writable() {
            tracker::record_poll(self, &previous, &view, began);
        }
        self.record_overdue(&view);
        self.hold_exited_containers(&view);
        if self.has_faults() {
            let roles = |view: &View| -> Vec<_> {
                let answering = view.members.iter().filter(|member| member.answers());
                let tilted = view.sentinels().any(|(_, sentinel)| sentinel.tilt);
                answering
                    .map(|member| (member.run_id.clone(), member.to_string(), member.ready, tilted))
                    .collect()
            };
            let views = &mut self.observation.borrow_mut().views;
            if views.last().is_none_or(|last| roles(last) != roles(&view)) {
                views.push(view.clone());
            }
        }
        if self.route.borrow().is_some() || self.has_faults() {
            self.logs.follow(&self.deployment, &view, !self.has_faults()).await;
        }
        if self.route.borrow().is_some() {
            self.point_clients(&view).await?;
        }
        Ok(view)
    }
}
