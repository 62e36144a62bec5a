//! Decides which waits of a run cannot change its result, and ends those that the evidence has
//! decided.

use super::{Run, logs, route::Route};
use crate::{
    base::wait,
    survival::{
        Error, Event, Result,
        deadline::Progress,
        events::{Needs, Replacement},
        traffic::Answer,
        view::{Member, ProblemKind, Topology, View},
    },
    targets::Skip,
};
use std::time::{Duration, Instant};

/// How long a sidecar or Job may take to give a running replica its password.
const LOGIN_MS: u64 = 4000;
/// A Sentinel pings each server every second, and announces itself every two.
const HEARD_MS: u64 = 2000;
/// The roles stay the same at least this long before a set with Sentinels has recovered.
const STEADY_MS: u64 = 6000;
/// A Sentinel's timer runs ten times a second.
const SENTINEL_TICKS: Duration = Duration::from_millis(300);

impl Run {
    /// What may be shortened after the fault. With a second Redis, even one of a rolling update,
    /// readiness takes part in a race.
    pub(super) fn skip_after(&self, event: Event) -> Skip {
        let workload = self.plan.set.get(&self.plan.redis.server.id.workload);
        let never_overlaps = workload.is_some_and(|object| {
            object.kind() == "StatefulSet" || object.json["spec"]["strategy"]["type"] == "Recreate"
        });
        let is_alone = self.view().members.len() == 1
            && self.proxies().is_empty()
            && (never_overlaps || event.traits().replacement != Some(Replacement::ByStrategy));
        let has_no_service =
            matches!(*self.route.borrow(), Some(Route::Sentinels | Route::Cluster))
                && !self.expected.unready_replicas;
        if self.plan.config.real_time || event.is_on_request() {
            return Skip::default();
        }
        Skip {
            probe_delays: is_alone && event.spec().needs == Needs::Any,
            back_offs: false,
            repeated_probes: has_no_service,
        }
    }

    /// When clients could have connected again on a cluster, if their Service waits for probes that
    /// were skipped.
    pub(super) fn skipped_until_ms(&self) -> Option<u64> {
        let Some(Route::Service(service)) = &*self.route.borrow() else { return None };
        self.plan
            .set
            .get(&service.key)
            .filter(|service| service.json["spec"]["publishNotReadyAddresses"] != true)?;
        let began = Instant::now().checked_sub(Duration::from_millis(self.deployment.now_ms()))?;
        self.target()
            .skipped_until(&self.deployment.key(&self.master()))?
            .duration_since(began)
            .as_millis()
            .try_into()
            .ok()
    }

    /// A Sentinel that has just heard from every server needs no timeout to learn that none is
    /// missing.
    pub(super) fn steady_window(&self, view: &View, steady_ms: u64) -> u64 {
        let has_heard = view.topology() == Topology::Sentinel
            && view.monitors().all(|(_, monitor)| monitor.longest_silence_ms < HEARD_MS);
        if has_heard && !self.plan.config.real_time { steady_ms.min(STEADY_MS) } else { steady_ms }
    }

    /// Makes the Sentinels ask the master for its replicas at once, and not within 10 s. Only Redis
    /// 7 and later can.
    pub(super) async fn hasten_discovery(&self) -> Result {
        let view = self.view();
        let is_due = view
            .problems(&self.expected)
            .iter()
            .any(|problem| problem.kind == ProblemKind::SentinelWithoutPeers);
        if !is_due || self.plan.config.real_time {
            return Ok(());
        }
        for (member, _) in
            view.monitors().filter(|(_, monitor)| monitor.replicas < view.replicas().count() as u64)
        {
            let (client, endpoint) = (&self.deployment.client, self.deployment.endpoint(member)?);
            let set = async |period| {
                client.command(&endpoint, &["SENTINEL", "DEBUG", "INFO-PERIOD", period]).await
            };
            if matches!(set("1").await?.answer, Answer::Refused(_)) {
                continue;
            }
            wait::pause(SENTINEL_TICKS).await;
            let restored = set("10000").await?;
            if !matches!(restored.answer, Answer::Value(_)) {
                return Err(Error::Undecided(format!(
                    "the Sentinel of {} stopped answering ({restored}); try --real-time",
                    member.pod
                )));
            }
        }
        Ok(())
    }

    /// Notes the replicas whose log ends with a refused login, once nothing else has happened for a
    /// while.
    pub(super) async fn find_refused_logins(&self, progress: &mut Progress, view: &View) {
        if view.at_ms
            < progress.advanced_ms.max(progress.changed_ms).max(progress.logs_read_ms) + LOGIN_MS
        {
            return;
        }
        progress.logs_read_ms = view.at_ms;
        let problems = view.problems(&self.expected);
        let is_unsynced = |member: &Member| {
            problems.iter().any(|problem| {
                problem.kind == ProblemKind::ReplicaNotSynced && problem.pod == member.pod
            })
        };
        for (member, _) in view.replicas().filter(|(member, _)| is_unsynced(member)) {
            if logs::read(self.target(), &self.deployment.container(member), false)
                .await
                .ends_with_refused_login()
            {
                progress.refused.insert(member.pod.clone());
            }
        }
    }
}
