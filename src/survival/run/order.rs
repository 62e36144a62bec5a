//! Starts replicas and Sentinels after their master, as their owner would, if they fail when all
//! start at once.

use super::{Run, logs};
use crate::{
    base::wait::Poll,
    manifest::{Index, ObjectKey, Workload, json, roles::Script},
    survival::{
        Error, Result,
        deadline::Progress,
        deployment::Server,
        observation::{EarlyStart, Log},
        view::{Problem, ProblemKind, State},
    },
    targets::is_of,
};
use serde_json::json;
use std::{sync::Arc, time::Duration};

/// Programs, besides `redis-cli`, whose answer depends on another pod being up.
const LOOKUPS: [&str; 6] = ["dig", "getent", "host", "nc", "nslookup", "ping"];
/// Annotations by which a tool applies an object after the others.
const ORDERING: [&str; 3] =
    ["argocd.argoproj.io/hook", "argocd.argoproj.io/sync-wave", "helm.sh/hook"];

/// When a workload starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Phase {
    Masters,
    Replicas,
    Sentinels,
}

impl Run {
    /// Returns the run for the deployment after that, or this one if the order cannot be at fault.
    /// `limit` is for its pods.
    pub(crate) async fn start_in_order(self, limit: Option<Duration>) -> Result<Self> {
        let shared = Arc::clone(&self.plan.interventions);
        let mut interventions = shared.lock().await;
        for (phase, workload) in self.failed_followers() {
            if interventions.restarted.iter().any(|start| start.workload == workload.to_string()) {
                continue;
            }
            if !self.await_phases_before(phase, limit).await? {
                break;
            }
            let log = self.log_of_failure(&workload).await;
            self.start_again(&workload).await?;
            interventions.restarted.push(self.early_start(&workload, log));
        }

        // Another scenario may have done it for the deployment that they share.
        let mut restarted = interventions.restarted.clone();
        drop(interventions);
        restarted.retain(|start| {
            self.deployment
                .servers
                .iter()
                .any(|server| server.role.id.workload.to_string() == start.workload)
        });
        if restarted.is_empty() {
            return Ok(self);
        }

        let (target, client) =
            (Arc::clone(&self.deployment.target), Arc::clone(&self.deployment.client));
        let mut run = Box::pin(Self::start(self.plan.clone(), target, client, limit)).await?;
        let observation = run.observation.get_mut();
        for start in restarted {
            let fails_again = observation.before.problems.iter().any(|problem| {
                problem.workload == start.workload
                    && (problem.kind.is_of_a_pod()
                        || problem.kind == ProblemKind::SentinelWithoutMaster)
            });
            if !fails_again {
                observation.early_starts.push(start);
            }
        }
        Ok(run)
    }

    pub(super) fn early_start(&self, workload: &ObjectKey, log: Log) -> EarlyStart {
        let set = &self.plan.set;
        let is_applied_with_redis = set
            .get(workload)
            .zip(set.get(&self.plan.redis.server.id.workload))
            .is_some_and(|(own, redis)| {
                let annotations = json::map(&own.json, "/metadata/annotations");
                let may_be_ordered = own.is_of_compose()
                    || ORDERING.iter().any(|name| annotations.contains_key(*name));
                !may_be_ordered
                    && (self.plan.is_applied_at_once || own.place.file == redis.place.file)
            });
        EarlyStart { workload: workload.to_string(), log, is_applied_with_redis }
    }

    /// The workloads of replicas and Sentinels that look for another pod at their start, and have
    /// failed.
    fn failed_followers(&self) -> Vec<(Phase, ObjectKey)> {
        let mut failed = Vec::new();
        // An operator decides the order itself.
        if self.plan.resource().is_some() {
            return failed;
        }

        for server in &self.deployment.servers {
            let workload = &server.role.id.workload;
            let phase = self.phase(&workload.to_string());
            let can_start_later = phase > Phase::Masters
                && ["Deployment", "StatefulSet"].contains(&workload.kind.as_str());
            if can_start_later && self.has_failed(server) && self.looks_for_peers(server) {
                failed.push((phase, workload.clone()));
            }
        }
        failed.sort();
        failed
    }

    fn phase(&self, workload: &str) -> Phase {
        let redis = || {
            self.deployment
                .servers
                .iter()
                .filter(|server| !server.is_sentinel)
                .map(|server| &server.role)
        };
        let own: Vec<_> =
            redis().filter(|server| server.id.workload.to_string() == workload).collect();
        if own.is_empty() {
            Phase::Sentinels
        } else if own.iter().all(|server| self.replicates(server))
            && !redis().all(|server| self.replicates(server))
        {
            Phase::Replicas
        } else {
            Phase::Masters
        }
    }

    fn has_failed(&self, server: &Server) -> bool {
        let before = &self.observation.borrow().before;
        let crashes = before
            .view
            .members
            .iter()
            .any(|member| server.runs(member) && matches!(member.state, State::Crashing(_)));
        crashes
            || before.problems.iter().any(|problem| {
                problem.is_in(server) && problem.kind == ProblemKind::SentinelWithoutMaster
            })
    }

    fn looks_for_peers(&self, server: &Server) -> bool {
        let id = &server.role.id;
        let mut containers = self
            .plan
            .set
            .get(&id.workload)
            .and_then(Workload::of)
            .into_iter()
            .flat_map(|workload| workload.containers());
        let Some(container) = containers.find(|container| container.pointer == id.pointer) else {
            return false;
        };
        let scripts = Script::up_to(&Index::of(&self.plan.set), &container);
        scripts
            .iter()
            .flat_map(Script::at_start)
            .any(|command| command.is_redis_cli() || LOOKUPS.contains(&command.program()))
    }

    /// Returns whether there is a master to find. With a limit, all earlier pods must be ready
    /// within it.
    async fn await_phases_before(&self, phase: Phase, limit: Option<Duration>) -> Result<bool> {
        let is_earlier =
            |problem: &Problem| problem.kind.is_of_a_pod() && self.phase(&problem.workload) < phase;
        let earlier = self
            .settle(&mut Progress::at_start(&self.timeouts).within(limit), 0, is_earlier)
            .await?;
        let has_master = earlier.view.masters().any(|(master, _)| master.ready);
        let is_late = limit.is_some() && !earlier.problems.is_empty();
        if !has_master || is_late {
            return Ok(false);
        }

        self.await_dns().await?;
        Ok(true)
    }

    /// Waits until no name server remembers that a pod which is up had no name. A lookup would ask
    /// only one of them.
    pub(super) async fn await_dns(&self) -> Result {
        let until = self.deployment.now_ms() + self.timeouts.dns();
        self.watch(async |view| {
            Ok(if view.at_ms < until {
                self.awaiting("the DNS cache to expire", until)
            } else {
                Poll::Ready(())
            })
        })
        .await
    }

    /// The log of a container of the workload that crash-loops; empty if none does.
    async fn log_of_failure(&self, workload: &ObjectKey) -> Log {
        let members = self.view().members;
        let crashing = members.iter().find(|member| {
            member.workload == workload.to_string() && member.restarts > 0 && !member.answers()
        });
        match crashing {
            Some(member) => {
                logs::read(self.target(), &self.deployment.container(member), true).await
            }
            None => Log::default(),
        }
    }

    /// Replaces all pods of a workload, and the claims in which they may have left a wrong config
    /// file.
    async fn start_again(&self, workload: &ObjectKey) -> Result {
        let live = self.target().get(workload).await?.unwrap_or_default();
        let replicas = live["spec"]["replicas"].as_u64().unwrap_or(1);
        self.target().patch(workload, &json!({ "spec": { "replicas": 0 } })).await?;
        self.await_no_pods(workload).await?;

        // A volume of the manifests is not bound a second time.
        if self.plan.set.of_kind("PersistentVolume").next().is_none() {
            for template in json::list(&live, "/spec/volumeClaimTemplates") {
                for ordinal in 0..replicas {
                    let name = format!(
                        "{}-{}-{ordinal}",
                        json::text(template, "/metadata/name"),
                        workload.name
                    );
                    self.remove(&ObjectKey {
                        kind: "PersistentVolumeClaim".into(),
                        name,
                        ..workload.clone()
                    })
                    .await?;
                }
            }
        }
        self.target().patch(workload, &json!({ "spec": { "replicas": replicas } })).await?;
        Ok(())
    }

    /// Deletes an object if it exists, and waits until it is gone.
    pub(super) async fn remove(&self, key: &ObjectKey) -> Result {
        if self.target().get(key).await?.is_some() {
            self.target().delete(key, None).await?;
        }
        self.await_removal(&key.to_string(), async || Ok(self.target().get(key).await?.is_some()))
            .await
    }

    pub(super) async fn await_no_pods(&self, workload: &ObjectKey) -> Result {
        let has_pods = async || {
            Ok(self
                .target()
                .list("Pod", Some(&workload.namespace))
                .await?
                .iter()
                .any(|pod| is_of(pod, workload)))
        };
        self.await_removal(&format!("the pods of {workload}"), has_pods).await
    }

    async fn await_removal(&self, what: &str, exists: impl AsyncFn() -> Result<bool>) -> Result {
        // A StatefulSet stops its pods one by one.
        let until = self.deployment.now_ms()
            + self.timeouts.start() * self.view().members.len().max(1) as u64;
        self.watch(async |view| match (exists().await?, view.at_ms < until) {
            (false, _) => Ok(Poll::Ready(())),
            (true, true) => Ok(self.awaiting(format!("{what} to be deleted"), until)),
            (true, false) => Err(Error::Undecided(format!(
                "the cluster did not delete {what} for a start in order"
            ))),
        })
        .await
    }
}
