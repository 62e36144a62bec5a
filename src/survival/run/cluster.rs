//! Waits for the manifests to form a Redis Cluster, and forms it as an administrator would if they do not.

use super::Run;
use crate::{
    base::wait::Poll,
    manifest::{Object, Workload, json},
    survival::{
        Error, Result,
        observation::{Log, Settling},
        topology::SLOTS,
        traffic::Answer,
        view::{Member, View},
    },
    targets::{ContainerRef, is_of},
};
use k8s_openapi::api::batch::v1::Job;
use serde::Deserialize as _;
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

/// How long a Job or script may take to form the cluster once all pods are up. The usual ones sleep for up to a minute first.
const FORMING_MS: u64 = 90_000;
/// From this many nodes on, every master gets a replica, as with `--cluster-replicas 1`.
const WITH_REPLICAS: usize = 6;

/// Whether a script or variable of this object forms a cluster.
fn forms_cluster(object: &Object) -> bool {
    let mut texts = Vec::new();
    json::every_text(&object.json, &mut texts);
    let text = texts.join(" ").to_lowercase();
    ["--cluster create", "redis-trib", "addslots", "_cluster_creator"].iter().any(|words| text.contains(words))
}

/// Scenarios that share a deployment form its cluster one at a time. They know it by the run id of a node.
fn turn_of(run_id: String) -> Arc<tokio::sync::Mutex<()>> {
    static TURNS: Mutex<BTreeMap<String, Arc<tokio::sync::Mutex<()>>>> = Mutex::new(BTreeMap::new());
    let mut turns = TURNS.lock().unwrap_or_else(PoisonError::into_inner);
    turns.retain(|_, turn| Arc::strong_count(turn) > 1);
    Arc::clone(turns.entry(run_id).or_default())
}

impl Run {
    /// Returns whether the Redis under test is in cluster mode.
    pub(super) async fn form_cluster(&self, started: &Settling) -> Result<bool> {
        // A cluster needs three masters, so a smaller workload is one part of a cluster of several workloads.
        let is_part = self.expected.pods[0].2 < 3;
        let own = |view: &View| -> Vec<Member> {
            let nodes =
                view.redis().filter(|(member, redis)| !redis.cluster.is_empty() && (is_part || self.deployment.servers[0].runs(member)));
            nodes.map(|(member, _)| member.clone()).collect()
        };
        let has_slots =
            |view: &View| own(view).iter().filter_map(Member::redis).flat_map(|redis| &redis.cluster).any(|node| !node.slots.is_empty());
        if !own(&started.view).iter().any(|node| self.deployment.servers[0].runs(node)) {
            return Ok(false);
        }
        let set = &self.plan.set;
        let in_a_file = set.of_kind("ConfigMap").any(forms_cluster);
        let all_jobs: Vec<&Object> = set.of_kind("Job").filter(|job| in_a_file || forms_cluster(job)).collect();
        let jobs: Vec<&Object> = all_jobs.iter().copied().filter(|job| self.plan.can_run(job)).collect();
        // A script that no workload mentions is for an administrator.
        let workloads: String = set.workloads().map(|workload| workload.object.json.to_string()).collect();
        let is_used = |object: &&Object| {
            Workload::of(object).is_some()
                || json::map(&object.json, "/data").keys().any(|file| file.ends_with(".sh") && workloads.contains(file))
        };
        let by_pods = all_jobs.is_empty() && set.objects.iter().filter(is_used).any(forms_cluster);
        let mut until = self.deployment.now_ms() + FORMING_MS;
        self.watch(async |view| {
            // The replicas follow within seconds, even if the Job keeps running.
            if has_slots(view) {
                until = until.min(view.at_ms + self.timeouts.slack);
            }
            let mut is_forming = by_pods;
            for job in &jobs {
                let live = self.deployment.target.get(&job.key()).await?.as_ref().map(Job::deserialize).transpose()?;
                is_forming |= live.is_some_and(|job| job.status.and_then(|status| status.conditions).is_none_or(|ends| ends.is_empty()));
            }
            Ok(if is_forming && view.at_ms < until { self.awaiting("the manifests to form the cluster", until) } else { Poll::Ready(()) })
        })
        .await?;
        let turn = turn_of(own(&started.view).into_iter().filter_map(|node| node.run_id).min().unwrap_or_default());
        let _turn = turn.lock().await;
        let view = self.poll().await?;
        if !has_slots(&view) {
            let failed_job = match jobs.first() {
                Some(job) => Some((job.name().to_owned(), self.log_of(job).await?)),
                None => None,
            };
            self.join(&own(&view)).await?;
            let mut observation = self.observation.borrow_mut();
            (observation.formed_cluster, observation.failed_job) = (true, failed_job);
        }
        Ok(true)
    }

    async fn log_of(&self, job: &Object) -> Result<Log> {
        let (target, namespace) = (&self.deployment.target, job.namespace().to_owned());
        let pods = target.list("Pod", Some(&namespace)).await?;
        let pod = pods.iter().rfind(|pod| is_of(pod, &job.key())).map(|pod| json::text(pod, "/metadata/name").to_owned());
        let container =
            Workload::of(job).and_then(|job| job.containers().find(|container| !container.init).map(|main| main.name().to_owned()));
        let Some((pod, container)) = pod.zip(container) else { return Ok(Log::default()) };
        Ok(super::logs::read(target.as_ref(), &ContainerRef { namespace, pod, container }, false).await)
    }

    /// Does what `redis-cli --cluster create` does.
    async fn join(&self, nodes: &[Member]) -> Result {
        let (masters, replicas) = nodes.split_at(if nodes.len() >= WITH_REPLICAS { nodes.len() / 2 } else { nodes.len() });
        for (index, master) in masters.iter().enumerate() {
            let slots = (SLOTS * index / masters.len()..SLOTS * (index + 1) / masters.len()).map(|slot| slot.to_string());
            self.cluster_command(master, "ADDSLOTS", slots.collect()).await?;
        }
        // Masters with the same epoch raise it after they have met. A replica that misses that gets no votes.
        for (epoch, node) in (1..).zip(nodes) {
            let words = ["CLUSTER", "SET-CONFIG-EPOCH", &u32::to_string(&epoch)];
            // A node that has met another one refuses; the wait for a healthy cluster covers it.
            self.deployment.client.command(&self.deployment.endpoint(node)?, &words).await?;
        }
        for (index, node) in nodes.iter().enumerate() {
            for other in &nodes[..index] {
                self.cluster_command(node, "MEET", vec![other.ip.clone(), self.deployment.endpoint(other)?.port.to_string()]).await?;
            }
        }
        let until = self.deployment.now_ms() + self.timeouts.slack;
        for (replica, master) in replicas.iter().zip(masters.iter().cycle()) {
            let id = master.redis().and_then(|redis| redis.myself()).map(|node| node.id.clone()).unwrap_or_default();
            let have_met = self.watch(async |view| {
                let knows = view.redis().any(|(member, redis)| member.uid == replica.uid && redis.cluster.iter().any(|node| node.id == id));
                Ok(if knows || view.at_ms > until { Poll::Ready(knows) } else { self.awaiting("the cluster nodes to meet", until) })
            });
            // Nodes that cannot meet are reported as a split cluster.
            if have_met.await? {
                self.cluster_command(replica, "REPLICATE", vec![id]).await?;
            }
        }
        Ok(())
    }

    async fn cluster_command(&self, node: &Member, name: &str, arguments: Vec<String>) -> Result {
        let words: Vec<&str> = ["CLUSTER", name].into_iter().chain(arguments.iter().map(String::as_str)).collect();
        match self.deployment.client.command(&self.deployment.endpoint(node)?, &words).await?.answer {
            Answer::Value(_) => Ok(()),
            Answer::Refused(why) | Answer::Unknown(why) => {
                Err(Error::Untested(format!("the manifests form no cluster, and CLUSTER {name} fails on {}: {why}", node.pod)))
            }
        }
    }
}
