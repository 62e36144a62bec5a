//! Waits for the manifests to form a Redis Cluster, and forms it as an administrator would if they
//! do not.

use super::{
    Run,
    setup::{self, Attempts, FailedSetup},
};
use crate::{
    base::wait::Poll,
    manifest::{Object, roles::Volume},
    survival::{
        Error, Result,
        observation::{EarlyStart, Log, Settling},
        topology::SLOTS,
        traffic::Answer,
        view::{Member, Redis, View},
    },
};
use std::collections::BTreeMap;

/// How long a Job or script may take to form the cluster once all pods are up. The usual ones sleep
/// for up to a minute first.
const FORMING_MS: u64 = 90_000;
/// From this many nodes on, every master gets a replica, as with `--cluster-replicas 1`.
const WITH_REPLICAS: usize = 6;

/// How a cluster came to be.
#[derive(Clone, Debug)]
pub(super) enum Forming {
    /// With the set-ups that had to run again once the nodes were up.
    ByManifests(Vec<EarlyStart>),
    ByRun(Option<FailedSetup>),
}

fn known_slots(redis: &Redis) -> usize {
    redis
        .cluster
        .iter()
        .flat_map(|node| &node.slots)
        .map(|(first, last)| usize::from(last - first) + 1)
        .sum()
}

fn has_slots(nodes: &[Member]) -> bool {
    nodes.iter().filter_map(Member::redis).any(|redis| known_slots(redis) > 0)
}

/// Whether each node has its role, and knows a master for every slot.
fn is_formed(nodes: &[Member]) -> bool {
    let has_role = |redis: &Redis| {
        redis.follows.is_some() || redis.myself().is_some_and(|node| !node.slots.is_empty())
    };
    nodes
        .iter()
        .filter_map(Member::redis)
        .all(|redis| has_role(redis) && known_slots(redis) == SLOTS)
}

impl Run {
    /// Returns whether the Redis under test is in cluster mode.
    pub(super) async fn form_cluster(&self, started: &Settling) -> Result<bool> {
        let nodes = self.cluster_nodes(&started.view);
        if !nodes.iter().any(|node| self.deployment.servers[0].runs(node)) {
            return Ok(false);
        }

        let id = nodes.into_iter().filter_map(|node| node.run_id).min().unwrap_or_default();
        let mut interventions = self.plan.interventions.lock().await;
        let forming = match interventions.clusters.get(&id) {
            Some(known) => known.clone(),
            None => self.await_or_form().await?,
        };
        interventions.clusters.insert(id, forming.clone());
        // The latest view decides which workloads belong to this cluster.
        self.poll().await?;

        let mut observation = self.observation.borrow_mut();
        match forming {
            Forming::ByManifests(early_starts) => observation.early_starts = early_starts,
            Forming::ByRun(failed) => {
                observation.formed_cluster = true;
                observation.failed_job_exit = failed.as_ref().and_then(|setup| setup.exit_code);
                observation.failed_job = failed.map(|setup| (setup.name, setup.log));
            }
        }
        Ok(true)
    }

    /// Runs the set-up of a Compose Cluster again, as `up` does, if `down` has removed the nodes'
    /// data. `before` is the view from before `down`.
    pub(in crate::survival) async fn form_again_after_down(&self, before: &View) -> Result {
        let old_nodes = self.cluster_nodes(before);
        let keeps_data = matches!(self.plan.redis.data.volume, Volume::Claim { .. });
        let mut setups = setup::workloads(&self.plan.set, &self.plan.roles);
        setups.retain(|setup| setup.is_of_compose());
        if old_nodes.is_empty() || keeps_data || setups.is_empty() {
            return Ok(());
        }

        let nodes = self.await_replacements(&old_nodes).await?;
        if nodes.len() < old_nodes.len() || has_slots(&nodes) {
            return Ok(());
        }

        self.await_dns().await?;
        for setup in setups.into_iter().filter(|setup| self.plan.can_run(setup)) {
            self.run_again(setup).await?;
        }
        self.await_or_form().await.map(drop)
    }

    /// Waits for a new pod in place of each node, and returns those that have come in time.
    async fn await_replacements(&self, old_nodes: &[Member]) -> Result<Vec<Member>> {
        let until = self.deployment.now_ms() + FORMING_MS;
        self.watch(async |view| {
            let mut nodes = self.cluster_nodes(view);
            nodes.retain(|node| old_nodes.iter().all(|old| old.uid != node.uid));
            if nodes.len() < old_nodes.len() && view.at_ms < until {
                return Ok(self.awaiting("the cluster nodes to start again", until));
            }
            Ok(Poll::Ready(nodes))
        })
        .await
    }

    fn cluster_nodes(&self, view: &View) -> Vec<Member> {
        // A cluster needs three masters, so a smaller workload is one part of a cluster of several
        // workloads.
        let is_part = self.expected.pods[0].2 < 3;
        let nodes =
            view.redis().filter(|(_, redis)| !redis.cluster.is_empty()).map(|(member, _)| member);
        nodes.filter(|member| is_part || self.deployment.servers[0].runs(member)).cloned().collect()
    }

    async fn await_or_form(&self) -> Result<Forming> {
        let mut setups = setup::workloads(&self.plan.set, &self.plan.roles);
        let by_pods = setups.is_empty() && setup::may_be_in_pods(&self.plan.set);
        setups.retain(|setup| self.plan.can_run(setup));

        let too_early = self.await_setups(&setups, by_pods).await?;
        let mut early_starts = Vec::new();
        if !too_early.is_empty() && !has_slots(&self.cluster_nodes(&self.poll().await?)) {
            self.await_dns().await?;
            for setup in too_early {
                early_starts.push(self.run_again(setup).await?);
            }
            self.await_setups(&setups, by_pods).await?;
        }

        let nodes = self.cluster_nodes(&self.poll().await?);
        if has_slots(&nodes) {
            return Ok(Forming::ByManifests(early_starts));
        }
        let failed = self.first_failure(&setups).await?.or_else(|| self.failure_in_server_pods());
        self.join(&nodes).await?;

        let until = self.deployment.now_ms() + self.timeouts.slack;
        self.watch(async |view| {
            let is_done = is_formed(&self.cluster_nodes(view)) || view.at_ms > until;
            Ok(if is_done {
                Poll::Ready(Forming::ByRun(failed.clone()))
            } else {
                self.awaiting("the cluster nodes to meet", until)
            })
        })
        .await
    }

    /// Waits until the cluster is formed, or each set-up has failed with all nodes up. Returns
    /// those that gave up before that.
    async fn await_setups<'s>(
        &self,
        setups: &[&'s Object],
        by_pods: bool,
    ) -> Result<Vec<&'s Object>> {
        let reachable_ms = self.deployment.now_ms() + self.timeouts.dns();
        let mut until = self.deployment.now_ms() + FORMING_MS;
        // By set-up, the attempts that began while a node may have been out of reach.
        let mut early_attempts = BTreeMap::new();

        self.watch(async |view| {
            let nodes = self.cluster_nodes(view);
            // The replicas follow within seconds, even if the set-up keeps running.
            if has_slots(&nodes) {
                until = until.min(view.at_ms + self.timeouts.slack);
            }

            let mut is_forming = by_pods && !is_formed(&nodes);
            let mut too_early = Vec::new();
            for &setup in setups {
                let Some(attempts) = Attempts::of(self.target(), setup).await? else { continue };
                let early = early_attempts.entry(setup.key()).or_insert(attempts.begun);
                if view.at_ms <= reachable_ms {
                    *early = attempts.begun;
                }

                let has_had_its_chance = attempts.ended > *early;
                if attempts.is_over && !has_had_its_chance {
                    too_early.push(setup);
                }
                // A Job may go on to create users or data. Anything else may be restarted, and so
                // never end.
                let has_work = if has_slots(&nodes) {
                    !is_formed(&nodes) || setup.kind() == "Job"
                } else {
                    !has_had_its_chance || attempts.may_still_succeed(self.target(), setup).await
                };
                is_forming |= has_work && !attempts.is_over;
            }
            Ok(if is_forming && view.at_ms < until {
                self.awaiting("the manifests to form the cluster", until)
            } else {
                Poll::Ready(too_early)
            })
        })
        .await
    }

    /// Applies a set-up again, as its owner does once the nodes are up.
    async fn run_again(&self, setup: &Object) -> Result<EarlyStart> {
        let key = setup.key();
        let log = self.first_failure(&[setup]).await?.map(|failed| failed.log).unwrap_or_default();

        self.remove(&key).await?;
        self.await_no_pods(&key).await?;
        self.target().apply(std::slice::from_ref(setup)).await?;
        Ok(self.early_start(&key, log))
    }

    /// How the first of the set-ups that was started has failed.
    async fn first_failure(&self, setups: &[&Object]) -> Result<Option<FailedSetup>> {
        for setup in setups {
            if let Some(attempts) = Attempts::of(self.target(), setup).await? {
                return Ok(Some(attempts.failure(self.target(), setup).await));
            }
        }
        Ok(None)
    }

    /// The log of such a set-up is mixed with that of the server, so it does not show whose fault
    /// that is.
    fn failure_in_server_pods(&self) -> Option<FailedSetup> {
        let workload = setup::in_server_pods(&self.plan.set, &self.plan.roles)
            .filter(|workload| self.plan.can_run(workload))?;
        Some(FailedSetup { name: workload.name().to_owned(), log: Log::default(), exit_code: None })
    }

    /// Does what `redis-cli --cluster create` does.
    async fn join(&self, nodes: &[Member]) -> Result {
        let has_replicas =
            nodes.len() >= WITH_REPLICAS && !setup::asks_for_masters_only(&self.plan.set);
        let (masters, replicas) =
            nodes.split_at(if has_replicas { nodes.len() / 2 } else { nodes.len() });
        for (index, master) in masters.iter().enumerate() {
            let slots = (SLOTS * index / masters.len()..SLOTS * (index + 1) / masters.len())
                .map(|slot| slot.to_string());
            self.cluster_command(master, "ADDSLOTS", slots.collect()).await?;
        }
        // Masters with the same epoch raise it after they have met. A replica that misses that gets
        // no votes.
        for (epoch, node) in (1..).zip(nodes) {
            let words = ["CLUSTER", "SET-CONFIG-EPOCH", &u32::to_string(&epoch)];
            // A node that has met another one refuses; the wait for a healthy cluster covers it.
            self.deployment.client.command(&self.deployment.endpoint(node)?, &words).await?;
        }
        for (index, node) in nodes.iter().enumerate() {
            for other in &nodes[..index] {
                self.cluster_command(
                    node,
                    "MEET",
                    vec![other.ip.clone(), self.deployment.endpoint(other)?.port.to_string()],
                )
                .await?;
            }
        }
        let until = self.deployment.now_ms() + self.timeouts.slack;
        for (replica, master) in replicas.iter().zip(masters.iter().cycle()) {
            let id = master
                .redis()
                .and_then(|redis| redis.myself())
                .map(|node| node.id.clone())
                .unwrap_or_default();
            let have_met = self.watch(async |view| {
                let knows = view.redis().any(|(member, redis)| {
                    member.uid == replica.uid && redis.cluster.iter().any(|node| node.id == id)
                });
                Ok(if knows || view.at_ms > until {
                    Poll::Ready(knows)
                } else {
                    self.awaiting("the cluster nodes to meet", until)
                })
            });
            // Nodes that cannot meet are reported as a split cluster.
            if have_met.await? {
                self.cluster_command(replica, "REPLICATE", vec![id]).await?;
            }
        }
        Ok(())
    }

    async fn cluster_command(&self, node: &Member, name: &str, arguments: Vec<String>) -> Result {
        let words: Vec<&str> =
            ["CLUSTER", name].into_iter().chain(arguments.iter().map(String::as_str)).collect();
        match self.deployment.client.command(&self.deployment.endpoint(node)?, &words).await?.answer
        {
            Answer::Value(_) => Ok(()),
            Answer::Refused(why) | Answer::Unknown(why) => Err(Error::Untested(format!(
                "the manifests form no cluster, and CLUSTER {name} fails on {}: {why}",
                node.pod
            ))),
        }
    }
}
