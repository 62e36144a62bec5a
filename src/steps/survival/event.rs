//! Lets an event happen to the pods that are judged, with proof that it did.

use super::{Judged, record, stays_in_its_pod};
use crate::{
    fault,
    fault::{Deletion, FaultError, key_of},
    manifest::json::controller,
    steps::{
        Failure, Step, World,
        stage::{
            Stage,
            live::{is_ending, restarts},
            workload::Redis,
        },
    },
    target::{Capability, ContainerRef, Kill, Target},
    verdict::survival::{Event, Fate, Survival},
    wait::{Look, Until},
};
use futures::future::try_join_all;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

/// The controller manager's grace for a silent node is 50 s by default, and its round 5 s.
const NODE_MONITOR: Duration = Duration::from_secs(60);
/// As long as a drain asks again for a pod that a budget keeps.
const DRAIN: Duration = Duration::from_secs(60);
/// The same where no other pod becomes ready meanwhile: time for the budget to be counted.
const DRAIN_OF_ONE: Duration = Duration::from_secs(10);
/// What pods bear of an unreachable node where neither they nor the cluster say another time.
const TOLERATION: u64 = 300;

impl Stage {
    /// Waits until the cluster has given up the pods of a lost node, and lets them go as an administrator does who knows that it is off.
    async fn are_taken_out_of_service(&mut self, target: &dyn Target, pods: &[Value]) -> Step {
        for pod in pods {
            let (key, uid) = (key_of(pod), &pod["metadata"]["uid"]);
            let given_up = Until::within(eviction_limit(pod) + self.patience())
                .on(target.changes())
                .met::<_, Failure, _>(format!("{key} to be evicted from its lost node"), || async {
                    Ok(match target.get(&key).await? {
                        Some(now) if now["metadata"]["uid"] == *uid && !is_ending(&now) => Look::NotYet("it is bound to the node".into()),
                        _ => Look::Ready(()),
                    })
                })
                .await;
            if given_up.is_err() {
                self.note(format!("{key} tolerates the loss of its node for good: it was deleted by hand"));
            }
            if target.get(&key).await?.is_some_and(|now| now["metadata"]["uid"] == *uid) {
                fault::delete_pod(target, pod, Deletion::ByForce).await?;
            }
        }
        Ok(())
    }
}

impl World {
    /// Lets the event happen to every pod that is judged, or to those on one node.
    pub(super) async fn let_happen(&mut self, event: Event) -> Step {
        if self.trial.judged.is_empty() {
            return Err(Failure::broken("no earlier step let clients write"));
        }
        if self.trial.replicas > 0
            && let Err(failure) = self.have_met().await
        {
            // Then nobody takes over, which is what it would be elsewhere.
            tracing::debug!(?failure, "the Sentinels do not know all Redis");
        }
        let target = self.stage.target().await?;
        let node = match event {
            Event::NodeDrained | Event::NodeRebooted | Event::NodeLost => Some(self.node_to_break().await?),
            _ => None,
        };
        let redis = self.stage.redis()?;
        for judged in &self.trial.judged {
            let uid = judged.pod["metadata"]["uid"].as_str().unwrap_or_default().to_owned();
            let now = target.get(&key_of(&judged.pod)).await?.unwrap_or_default();
            self.trial.over.insert(uid, if stays_in_its_pod(event) { restarts(&now, &redis.container) } else { u64::MAX });
        }
        self.a_fault_begins(&format!("{} of {}", event.words(), redis.workload));
        (self.trial.event, self.trial.began) = (Some(event), Some(Instant::now()));
        let pods: Vec<Value> = self.trial.judged.iter().map(|judged| judged.pod.clone()).collect();
        match event {
            Event::ContainerKilled => {
                let containers: Vec<ContainerRef> = pods.iter().map(|pod| redis.container_in(pod)).collect();
                try_join_all(containers.iter().map(|container| fault::kill_container(target.as_ref(), container, Kill::Kill))).await?;
            }
            Event::ContainerTerminated => {
                for pod in &pods {
                    self.end_as_the_kubelet_does(&redis.container_in(pod)).await?;
                }
            }
            Event::PodDeleted | Event::PodForceDeleted => {
                let how = if event == Event::PodDeleted { Deletion::InOrder } else { Deletion::ByForce };
                try_join_all(pods.iter().map(|pod| fault::delete_pod(target.as_ref(), pod, how))).await?;
            }
            Event::Rollout => self.roll_out(target.as_ref(), &pods).await?,
            Event::NodeDrained => self.drain(target.as_ref(), &node.unwrap_or_default(), &redis).await?,
            Event::NodeRebooted => {
                let node = node.unwrap_or_default();
                fault::lose_node(target.as_ref(), &node, NODE_MONITOR).await?;
                fault::return_node(target.as_ref(), &node, NODE_MONITOR).await?;
                self.trial.node = None;
            }
            Event::NodeLost => {
                let node = node.unwrap_or_default();
                let mut pods = target.list("Pod", Some(&redis.workload.namespace)).await?;
                pods.retain(|pod| pod["spec"]["nodeName"] == node && controller(pod).is_none_or(|owner| owner["kind"] != "DaemonSet"));
                fault::lose_node(target.as_ref(), &node, NODE_MONITOR).await?;
                self.stage.are_taken_out_of_service(target.as_ref(), &pods).await?;
            }
            Event::Failover | Event::MasterIsolated | Event::AllPodsDeleted => {
                return Err(Failure::skipped("failover is part of the documents about Sentinel"));
            }
        }
        Ok(())
    }

    /// The same in a feature of the user's own, whose other steps ask about one pod.
    pub(super) async fn let_happen_to_the_redis_pod(&mut self, event: Event) -> Step {
        match event {
            Event::ContainerKilled => self.kill_redis_container(Kill::Kill).await,
            Event::ContainerTerminated => self.kill_redis_container(Kill::Term).await,
            Event::PodDeleted => self.delete_redis_pod(Deletion::InOrder).await,
            Event::PodForceDeleted => self.delete_redis_pod(Deletion::ByForce).await,
            Event::Rollout => Err(Failure::broken("in a feature of your own, say: When Redis is rolled out anew")),
            Event::NodeDrained => Err(Failure::broken("in a feature of your own, say: When the node that runs Redis is drained")),
            Event::NodeRebooted | Event::NodeLost => Err(Failure::broken(
                "in a feature of your own, say: When the node that runs Redis is lost, and: When the lost node comes back",
            )),
            Event::Failover | Event::MasterIsolated | Event::AllPodsDeleted => {
                Err(Failure::broken("in a feature of your own, say: When the master's container is killed"))
            }
        }
    }

    /// SIGTERM and, as the kubelet does, SIGKILL to what still runs when the grace period is over.
    pub(in crate::steps) async fn end_as_the_kubelet_does(&mut self, container: &ContainerRef) -> Step {
        let (target, grace) = (self.stage.target().await?, self.stage.grace()?);
        let before = target.process(container).await?;
        target.kill(container, Kill::Term).await?;
        let ended = Until::within(grace)
            .on(target.changes())
            .met::<_, Failure, _>(format!("{container} to end by SIGTERM"), || async {
                Ok(match target.process(container).await {
                    Ok(now) if now.restarts == before.restarts && now.started == before.started => Look::NotYet("it runs".into()),
                    _ => Look::Ready(()),
                })
            })
            .await;
        if ended.is_err() {
            self.fault.outlived_its_grace = true;
            self.stage.note(format!("SIGTERM did not end it in the {} s of its grace period: it was killed", grace.as_secs()));
            fault::kill_container(target.as_ref(), container, Kill::Kill).await?;
        }
        Ok(())
    }

    /// The node of the first pod; pods on other nodes are judged no more.
    async fn node_to_break(&mut self) -> Step<String> {
        let target = self.stage.target().await?;
        target.capability(Capability::NodeFaults).await?;
        // Else there is nowhere to go, and the only node of a cluster runs its API server too.
        target.capability(Capability::Nodes(2)).await?;
        let node = self.trial.judged.first().and_then(Judged::node).ok_or_else(|| Failure::broken("the pod of Redis is on no node"))?;
        let node = node.to_owned();
        self.trial.judged.retain(|judged| judged.node() == Some(&node));
        self.trial.node = Some(node.clone());
        Ok(node)
    }

    /// Drains the node; where the manifests do not let a drain through, that is all that there is to say.
    async fn drain(&mut self, target: &dyn Target, node: &str, redis: &Redis) -> Step {
        let alone = redis.role.server.replicas.unwrap_or(1) == 1;
        match fault::drain_node(target, node, if alone { DRAIN_OF_ONE } else { DRAIN }).await {
            Err(FaultError::Kept(reason)) => {
                self.trial.node = None;
                self.return_node(Event::NodeDrained, node).await?;
                self.cannot_happen(redis, Event::NodeDrained, format!("its node cannot be drained: {reason}"));
                Ok(())
            }
            done => Ok(done?),
        }
    }

    /// The manifests themselves keep an event from happening.
    fn cannot_happen(&mut self, redis: &Redis, event: Event, reason: String) {
        self.trial.record = Some(Survival { reason: Some(reason), ..record(Some(redis), event, Fate::NotTried, &self.trial.judged) });
    }

    /// As `kubectl rollout restart` does; where the strategy wants it, the old pods are deleted by hand.
    async fn roll_out(&mut self, target: &dyn Target, pods: &[Value]) -> Step {
        let (redis, object) = (self.stage.redis()?, self.stage.redis_object()?);
        if !matches!(redis.workload.kind.as_str(), "Deployment" | "StatefulSet" | "DaemonSet") {
            self.cannot_happen(&redis, Event::Rollout, format!("a {} has no rollout", redis.workload.kind));
            return Ok(());
        }
        let stamp = json!({ "spec": { "template": { "metadata": { "annotations": { "kubectl.kubernetes.io/restartedAt": pods[0]["metadata"]["uid"] } } } } });
        target.patch(&redis.workload, &stamp).await?;
        if object.str_at("/spec/updateStrategy/type") == Some("OnDelete") {
            try_join_all(pods.iter().map(|pod| fault::delete_pod(target, pod, Deletion::InOrder))).await?;
        }
        Ok(())
    }

    /// Gives the node back that was lost or drained.
    pub(super) async fn return_node(&mut self, event: Event, node: &str) -> Step {
        let target = self.stage.target().await?;
        if event == Event::NodeDrained {
            fault::uncordon_node(target.as_ref(), node).await?;
        } else {
            fault::return_node(target.as_ref(), node, NODE_MONITOR).await?;
        }
        self.a_fault_is_healed(&format!("node {node} is back"));
        Ok(())
    }
}

/// How long a pod is bound to an unreachable node.
fn eviction_limit(pod: &Value) -> Duration {
    let tolerations = pod["spec"]["tolerations"].as_array().into_iter().flatten();
    let tolerated = tolerations
        .filter(|toleration| toleration["key"] == "node.kubernetes.io/unreachable")
        .find_map(|toleration| toleration["tolerationSeconds"].as_u64());
    Duration::from_secs(tolerated.unwrap_or(TOLERATION))
}
