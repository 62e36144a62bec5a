//! Recognises that an existing cluster has no room for a pod, which says nothing about the manifests.

use super::scenario::ClusterScenario;
use redis_conformance_base::capability::Capability;
use redis_conformance_manifest::{ObjectKey, json};
use redis_conformance_target::{Target as _, TargetError, Unsupported, schedulable::require_nodes};
use serde_json::Value;

/// Parts of the scheduler's message if the nodes are full, or there are none.
const FULL_NODES: &[&str] = &["Insufficient ", "Too many pods", "no nodes available"];
/// Parts of its message if the pods of a workload must be on different nodes.
const SPREADING: &[&str] = &["anti-affinity", "topology spread"];

impl ClusterScenario {
    /// Returns the lack of room that keeps a pod of the scenario from running now, if there is one.
    pub(super) async fn lack_of_room(
        &self,
        pods: &[Value],
    ) -> Result<Option<Unsupported>, TargetError> {
        let nodes = self.list("Node", None).await?;
        if let Some(lack) = pods.iter().find_map(|pod| lack_of_nodes(pod, pods, &nodes)) {
            return Ok(Some(lack));
        }

        let has_own_quota = self.state().api_versions.contains_key("ResourceQuota");
        if has_own_quota { Ok(None) } else { self.lack_of_quota().await }
    }

    /// Finds a workload that lacks pods because a quota of the cluster refuses them.
    async fn lack_of_quota(&self) -> Result<Option<Unsupported>, TargetError> {
        for event in self.list("Event", None).await? {
            let message = json::text(&event, "/message");
            if event["reason"] != "FailedCreate" || !message.contains(" quota: ") {
                continue;
            }

            let text = |field| json::text(&event["involvedObject"], field).to_owned();
            let key = ObjectKey {
                kind: text("/kind"),
                namespace: text("/namespace"),
                name: text("/name"),
            };
            let Some(workload) = self.get(&key).await? else { continue };
            let pod_count = json::number(&workload, "/status/replicas").unwrap_or(0);
            if json::number(&workload, "/spec/replicas").is_some_and(|wanted| pod_count < wanted) {
                let reason = format!("{message}; use a namespace whose quota admits the pods");
                return Ok(Some(no_room(&key.to_string(), reason)));
            }
        }
        Ok(None)
    }
}

fn lack_of_nodes(pod: &Value, pods: &[Value], nodes: &[Value]) -> Option<Unsupported> {
    let scheduled =
        json::condition(pod, "PodScheduled").filter(|state| state["status"] == "False")?;
    let message = json::text(scheduled, "/message");
    let mentions = |parts: &[&str]| parts.iter().any(|part| message.contains(part));

    // If only an old pod of a rollout is in the way, the manifests are at fault.
    let siblings = pods.iter().filter(|other| json::controller(other) == json::controller(pod));
    let wanted_nodes = u32::try_from(siblings.count()).unwrap_or(u32::MAX);
    let has_too_few_nodes = mentions(SPREADING) && require_nodes(nodes, wanted_nodes).is_err();
    if !mentions(FULL_NODES) && !has_too_few_nodes {
        return None;
    }

    let pod = format!("pod {}", json::text(pod, "/metadata/name"));
    Some(no_room(&pod, format!("{} Add a node to the cluster", message.trim_end())))
}

fn no_room(subject: &str, reason: String) -> Unsupported {
    Unsupported { capability: Capability::Field(format!("room for {subject}")), reason }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case::full("1 Insufficient memory.", "new", true)]
    #[case::fewer_nodes_than_replicas("1 didn't match pod anti-affinity rules.", "new", true)]
    #[case::stuck_rollout("1 didn't match pod anti-affinity rules.", "old", false)]
    #[case::missing_claim("persistentvolumeclaim \"data\" not found.", "new", false)]
    fn only_a_full_or_small_cluster_lacks_room(
        #[case] message: &str,
        #[case] owner_of_running_pod: &str,
        #[case] expected: bool,
    ) {
        let owned_by =
            |owner| json!({ "ownerReferences": [{ "name": owner, "controller": true }] });
        let condition = json!({ "type": "PodScheduled", "status": "False", "message": message });
        let pods = [
            json!({ "metadata": owned_by("new"), "status": { "conditions": [condition] } }),
            json!({ "metadata": owned_by(owner_of_running_pod) }),
        ];
        let node = json!({ "status": { "conditions": [{ "type": "Ready", "status": "True" }] } });
        assert_eq!(lack_of_nodes(&pods[0], &pods, &[node]).is_some(), expected);
    }
}
