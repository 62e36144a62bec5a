//! Restarts replicas and Sentinels after their master is up, if they fail when everything starts at
//! once.
//!
//! An administrator who applies the manifests in order never sees such a failure. The run records
//! it as an [`EarlyStart`] and goes on to test the deployment.
//!
//! `observation.before` is the state of the deployment before any fault.

use super::{SurvivalRun, logs};
use crate::{Result, SurvivalError, deadline::WaitProgress, deployment::DeployedServer};
use redis_conformance_base::wait::Poll;
use redis_conformance_manifest::{ObjectIndex, ObjectKey, Workload, json, roles::Script};
use redis_conformance_observation::{
    observation::{ContainerLog, EarlyStart},
    view::{HealthProblem, MemberState, ProblemKind},
};
use redis_conformance_target::pod_belongs_to;
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

/// Programs, besides `redis-cli`, whose answer depends on another pod being up.
const LOOKUP_PROGRAMS: [&str; 6] = ["dig", "getent", "host", "nc", "nslookup", "ping"];
/// Annotations by which a tool applies an object after the others.
const ORDERING_ANNOTATIONS: [&str; 3] =
    ["argocd.argoproj.io/hook", "argocd.argoproj.io/sync-wave", "helm.sh/hook"];

/// The order in which workloads start.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum StartPhase {
    Masters,
    Replicas,
    Sentinels,
}

impl SurvivalRun {
    /// Restarts the workloads that failed because they started too early, and returns a new run for
    /// the deployment. Returns this run if the order cannot be the cause. If there is a `limit`,
    /// the pods must be ready within it.
    pub async fn start_in_order(self, limit: Option<Duration>) -> Result<Self> {
        // All scenarios that share the deployment record their restarts in `interventions`.
        let shared_interventions = Arc::clone(&self.plan.interventions);
        let mut interventions = shared_interventions.lock().await;
        for (phase, workload) in self.failed_replicas_and_sentinels() {
            let workload_name = workload.to_string();
            if interventions.restarted.iter().any(|earlier| earlier.workload == workload_name) {
                continue;
            }

            // Without a ready master, a restart would fail again, and so would all later ones.
            let are_earlier_phases_up = self.await_phases_before(phase, limit).await?;
            if !are_earlier_phases_up {
                break;
            }

            // The log disappears with the pods, so it is read first.
            let log = self.log_of_failure(&workload).await;
            self.recreate_pods_and_claims(&workload).await?;
            interventions.restarted.push(self.early_start(&workload, log));
        }

        // Another scenario that shares the deployment may have restarted workloads too. Of all
        // restarts, keep those of this run's servers.
        let mut restarted = interventions.restarted.clone();
        drop(interventions);
        let servers = &self.deployment.servers;
        restarted.retain(|early_start| {
            servers.iter().any(|server| server.role.id.workload.to_string() == early_start.workload)
        });
        if restarted.is_empty() {
            return Ok(self);
        }

        let target = Arc::clone(&self.deployment.target);
        let client = Arc::clone(&self.deployment.client);
        let new_run = Box::pin(Self::start(self.plan.clone(), target, client, limit)).await?;

        // The start order was the cause only for the workloads that work after their restart.
        let mut observation = new_run.recorder.edit();
        for early_start in restarted {
            if !fails_to_start(&early_start.workload, &observation.before.problems) {
                observation.early_starts.push(early_start);
            }
        }
        drop(observation);
        Ok(new_run)
    }

    /// Returns the record of a workload that failed because it started before Redis was up.
    pub(super) fn early_start(&self, workload: &ObjectKey, log: ContainerLog) -> EarlyStart {
        let is_applied_with_redis = self.is_applied_with_redis(workload);
        EarlyStart { workload: workload.to_string(), log, is_applied_with_redis }
    }

    /// Whether the workload and Redis are applied together, with nothing that could order them.
    /// That is so if both are in one chart, kustomization or file, and neither Compose nor an
    /// annotation such as a sync wave may delay the workload.
    fn is_applied_with_redis(&self, workload: &ObjectKey) -> bool {
        let set = &self.plan.set;
        let Some(object) = set.get(workload) else { return false };
        let Some(redis) = set.get(&self.plan.redis.server.id.workload) else { return false };

        let annotations = json::map(&object.json, "/metadata/annotations");
        let may_be_ordered = object.platform().orders_starts
            || ORDERING_ANNOTATIONS.iter().any(|name| annotations.contains_key(*name));
        !may_be_ordered && (self.plan.is_applied_at_once || object.place.file == redis.place.file)
    }

    /// Returns the workloads of replicas and Sentinels that look for another pod at their start and
    /// have failed, in the order in which they should start.
    fn failed_replicas_and_sentinels(&self) -> Vec<(StartPhase, ObjectKey)> {
        let mut failed = Vec::new();
        // An operator decides the order itself.
        if self.plan.operator_resource().is_some() {
            return failed;
        }

        for server in &self.deployment.servers {
            let workload = &server.role.id.workload;
            let phase = self.start_phase(&workload.to_string());
            let can_start_later = phase > StartPhase::Masters
                && ["Deployment", "StatefulSet"].contains(&workload.kind.as_str());
            if can_start_later && self.has_failed(server) && self.looks_for_peers(server) {
                failed.push((phase, workload.clone()));
            }
        }
        failed.sort();
        failed
    }

    /// Returns the phase in which a workload should start. A workload without a Redis holds
    /// Sentinels.
    ///
    /// If every Redis is configured as a replica, none could wait for a master, so all start in the
    /// first phase.
    fn start_phase(&self, workload: &str) -> StartPhase {
        let redis_servers = self.deployment.servers.iter().filter(|server| !server.is_sentinel);
        let in_workload: Vec<_> = redis_servers
            .clone()
            .filter(|server| server.role.id.workload.to_string() == workload)
            .collect();
        if in_workload.is_empty() {
            return StartPhase::Sentinels;
        }

        let has_only_replicas =
            in_workload.iter().all(|server| self.is_configured_as_replica(&server.role));
        let master_exists =
            redis_servers.clone().any(|server| !self.is_configured_as_replica(&server.role));
        if has_only_replicas && master_exists { StartPhase::Replicas } else { StartPhase::Masters }
    }

    /// Whether the server crash-loops, or is a Sentinel without a master.
    fn has_failed(&self, server: &DeployedServer) -> bool {
        let before = &self.observation().before;
        let crashes =
            before.view.members.iter().any(|member| {
                server.runs(member) && matches!(member.state, MemberState::Crashing(_))
            });
        let lacks_master = before.problems.iter().any(|problem| {
            server.has_problem(problem) && problem.kind == ProblemKind::SentinelWithoutMaster
        });
        crashes || lacks_master
    }

    /// Whether a script that runs before the server starts depends on another pod being up. An init
    /// container that finds the master with `getent hosts redis-0.redis` is an example.
    fn looks_for_peers(&self, server: &DeployedServer) -> bool {
        let id = &server.role.id;
        let Some(workload) = self.plan.set.get(&id.workload).and_then(Workload::of) else {
            return false;
        };
        let mut containers = workload.containers();
        let Some(container) = containers.find(|container| container.pointer == id.pointer) else {
            return false;
        };

        let scripts = Script::read_up_to(&ObjectIndex::new(&self.plan.set), &container);
        scripts
            .iter()
            .flat_map(Script::at_start)
            .any(|command| command.is_redis_cli() || LOOKUP_PROGRAMS.contains(&command.program()))
    }

    /// Waits for the pods of the earlier phases, and returns whether a master is ready. If there is
    /// a `limit`, all those pods must also be ready within it.
    async fn await_phases_before(
        &self,
        phase: StartPhase,
        limit: Option<Duration>,
    ) -> Result<bool> {
        let is_in_earlier_phase = |problem: &HealthProblem| {
            problem.kind.is_pod_problem() && self.start_phase(&problem.workload) < phase
        };
        let mut progress = WaitProgress::at_start(&self.timeouts).with_time_limit(limit);
        let steady_ms = 0;
        let settled = self.settle(&mut progress, steady_ms, is_in_earlier_phase).await?;

        let has_master = settled.view.masters().any(|(master, _)| master.ready);
        let is_late = limit.is_some() && !settled.problems.is_empty();
        if !has_master || is_late {
            return Ok(false);
        }

        self.await_dns().await?;
        Ok(true)
    }

    /// Waits until every name server has forgotten any cached answer that a running pod's name does
    /// not exist. A lookup cannot prove this, because it asks only one of the name servers.
    pub(super) async fn await_dns(&self) -> Result {
        let until_ms = self.deployment.now_ms() + self.timeouts.dns_delay_ms();
        self.watch(async |view| {
            if view.at_ms < until_ms {
                return Ok(self.keep_waiting("the DNS cache to expire", until_ms));
            }
            Ok(Poll::Ready(()))
        })
        .await
    }

    /// Returns the log of a container of the workload that crash-loops; empty if none does.
    async fn log_of_failure(&self, workload: &ObjectKey) -> ContainerLog {
        let members = self.view().members;
        let crashing = members.iter().find(|member| {
            member.workload == workload.to_string() && member.restarts > 0 && !member.answers()
        });
        match crashing {
            Some(member) => {
                logs::read_previous(self.target(), &self.deployment.container(member)).await
            }
            None => ContainerLog::default(),
        }
    }

    /// Replaces all pods of a workload, and the claims in which they may have left a wrong config
    /// file.
    async fn recreate_pods_and_claims(&self, workload: &ObjectKey) -> Result {
        let live_workload = self.target().get(workload).await?.unwrap_or_default();
        let replicas = live_workload["spec"]["replicas"].as_u64().unwrap_or(1);
        self.target().patch(workload, &json!({ "spec": { "replicas": 0 } })).await?;
        self.await_no_pods(workload).await?;

        // Keep the claims if the manifests define their own PersistentVolumes. Once its claim is
        // deleted, such a volume is not bound again, so the new pods would never start.
        let has_static_volumes = self.plan.set.of_kind("PersistentVolume").next().is_some();
        if !has_static_volumes {
            for claim in claims_from_templates(workload, &live_workload, replicas) {
                self.delete_object(&claim).await?;
            }
        }

        self.target().patch(workload, &json!({ "spec": { "replicas": replicas } })).await?;
        Ok(())
    }

    /// Deletes an object if it exists, and waits until it is gone.
    pub(super) async fn delete_object(&self, key: &ObjectKey) -> Result {
        if self.target().get(key).await?.is_some() {
            self.target().delete(key, None).await?;
        }

        let exists = async || Ok(self.target().get(key).await?.is_some());
        self.await_removal(&key.to_string(), exists).await
    }

    /// Waits until all pods of the workload are gone.
    pub(super) async fn await_no_pods(&self, workload: &ObjectKey) -> Result {
        let has_pods = async || {
            let pods = self.target().list("Pod", Some(&workload.namespace)).await?;
            Ok(pods.iter().any(|pod| pod_belongs_to(pod, workload)))
        };
        self.await_removal(&format!("the pods of {workload}"), has_pods).await
    }

    /// Polls until `exists` returns false. `name` stands for the removed objects in messages.
    async fn await_removal(&self, name: &str, exists: impl AsyncFn() -> Result<bool>) -> Result {
        // A StatefulSet stops its pods one by one.
        let member_count = self.view().members.len().max(1) as u64;
        let until_ms = self.deployment.now_ms() + self.timeouts.pod_replacement_ms() * member_count;

        self.watch(async |view| {
            if !exists().await? {
                return Ok(Poll::Ready(()));
            }
            if view.at_ms < until_ms {
                return Ok(self.keep_waiting(format!("{name} to be deleted"), until_ms));
            }
            Err(SurvivalError::Undecided(format!(
                "the cluster did not delete {name} for a start in order"
            )))
        })
        .await
    }
}

/// Whether the workload has a pod that is not up, or a Sentinel without a master.
fn fails_to_start(workload: &str, problems: &[HealthProblem]) -> bool {
    problems.iter().filter(|problem| problem.workload == workload).any(|problem| {
        problem.kind.is_pod_problem() || problem.kind == ProblemKind::SentinelWithoutMaster
    })
}

/// Returns the claims that a StatefulSet creates for its pods from its `volumeClaimTemplates`.
fn claims_from_templates(
    workload: &ObjectKey,
    live_workload: &Value,
    replicas: u64,
) -> Vec<ObjectKey> {
    let mut claims = Vec::new();
    for template in json::list(live_workload, "/spec/volumeClaimTemplates") {
        let template_name = json::text(template, "/metadata/name");
        for ordinal in 0..replicas {
            claims.push(ObjectKey {
                kind: "PersistentVolumeClaim".into(),
                name: format!("{template_name}-{}-{ordinal}", workload.name),
                ..workload.clone()
            });
        }
    }
    claims
}
