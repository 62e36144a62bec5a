//! Decides from its steps and manifests whether a [`Case`], one scenario on one system, needs a
//! full-size Kubernetes cluster.
//!
//! A case is *small* if it fits on [`SMALL_CLUSTER_WORKERS`] nodes. Once only small cases are left,
//! a run can do without the other nodes. In doubt, a case counts as needing all nodes.

use super::{Case, sharing::EVENT_PODS_PER_JOB};
use cucumber::gherkin::StepType;
use redis_conformance_manifest::{Container, ManifestSet, Quantity, Workload};
use redis_conformance_plan::spec::Property;
use redis_conformance_target::SMALL_CLUSTER_WORKERS;
use std::collections::BTreeSet;

/// The number of Redis and Sentinel pods that fit on a small cluster at once, if each requests
/// [`MAX_MILLICORES_PER_POD`] and [`MAX_BYTES_PER_POD`].
const MAX_PODS_ON_SMALL_CLUSTER: usize = 8;
/// The most CPU that a small deployment may request per Redis or Sentinel pod.
const MAX_MILLICORES_PER_POD: u64 = 450;
/// The most memory that a small deployment may request per Redis or Sentinel pod: 1.5 GiB.
const MAX_BYTES_PER_POD: u64 = 3 << 29;

impl Case {
    /// Whether the scenario only reads the manifests.
    pub fn reads_only_files(&self) -> bool {
        self.scenario
            .steps
            .with_roles()
            .all(|(step, role)| role == StepType::Then || Property::OnlyReads.applies_to(step))
    }

    /// Whether a step needs more nodes than the manifests show.
    fn asks_for_nodes(&self) -> bool {
        let steps = &self.scenario.steps;
        let hits_a_node =
            self.injected_at_least_in_part().any(|event| event.traits().needs_spare_nodes);
        // A built-in feature that adds pods states how many nodes it needs. A user's own feature
        // may add pods without stating that.
        let may_grow = steps.any_has(Property::MayAddPods) && !self.is_built_in();
        steps.any_has(Property::NeedsNodes) || hits_a_node || may_grow
    }

    /// Whether the case runs as well on a small cluster as on a full one, even beside other small
    /// cases.
    pub(super) async fn is_small(&self) -> bool {
        // A mutant is a deliberate change to the system, under which a guarantee must fail.
        if self.asks_for_nodes() || self.mutant.is_some() {
            return false;
        }
        let has_old_manifests = self.subject.old_manifests().await.is_some();
        if has_old_manifests || self.subject.redis().await.is_empty() {
            return false;
        }

        let deployed = if self.tests_one_redis() && !self.runs_applications() {
            self.subject.needed().await.map(|(needed_by_redis, _)| needed_by_redis)
        } else {
            self.subject.manifests().await
        };
        let server_pods = self.subject.weight().await;
        server_pods <= SMALL_CLUSTER_WORKERS
            && deployed.is_ok_and(|set| fits_few_nodes(&set, server_pods as u64))
    }
}

/// Whether the manifests fit on a small cluster. `server_pods` is the number of their Redis and
/// Sentinel pods.
fn fits_few_nodes(set: &ManifestSet, server_pods: u64) -> bool {
    let mut spread_pods = 0_u64;
    let mut total_millicores = 0_u64;
    let mut total_bytes = 0_u64;

    for workload in set.workloads() {
        // A DaemonSet has no number of replicas: it has as many pods as there are nodes.
        let Some(replicas) = workload.replicas() else { return false };
        // A host port also keeps the pods of other scenarios off the node.
        if uses_host_port(workload) {
            return false;
        }

        if spreads_over_nodes(workload) {
            // A rolling update starts the new pod first.
            let surge = u64::from(workload.object.kind() == "Deployment");
            spread_pods = spread_pods.saturating_add(replicas).saturating_add(surge);
        }

        for container in workload.containers() {
            let millicores = effective_request(&container, "cpu").millis();
            let bytes = effective_request(&container, "memory").units();
            total_millicores = total_millicores.saturating_add(millicores.saturating_mul(replicas));
            total_bytes = total_bytes.saturating_add(bytes.saturating_mul(replicas));
        }
    }

    spread_pods <= SMALL_CLUSTER_WORKERS as u64
        && total_millicores <= MAX_MILLICORES_PER_POD * server_pods
        && total_bytes <= MAX_BYTES_PER_POD * server_pods
}

fn spreads_over_nodes(workload: Workload<'_>) -> bool {
    has_pod_field(workload, "affinity/podAntiAffinity")
        || has_pod_field(workload, "topologySpreadConstraints")
}

fn uses_host_port(workload: Workload<'_>) -> bool {
    let mut ports = workload.containers().flat_map(|container| container.items("ports"));
    has_pod_field(workload, "hostNetwork") || ports.any(|(_, port)| port.get("hostPort").is_some())
}

/// Whether the pod spec sets this field to anything but `false`.
fn has_pod_field(workload: Workload<'_>, field: &str) -> bool {
    let pointer = format!("{}/{field}", workload.pod_spec());
    workload.object.at(&pointer).is_some_and(|value| value != false)
}

/// Returns the container's request for a resource. As in Kubernetes, it defaults to the limit.
fn effective_request(container: &Container<'_>, resource: &str) -> Quantity {
    ["requests", "limits"]
        .into_iter()
        .find_map(|kind| Quantity::of(&container.json["resources"][kind][resource]).ok())
        .unwrap_or_default()
}

/// Tracks whether the unfinished cases of a run still need all nodes.
pub struct NodeDemand {
    /// The indices of the unfinished cases that are not small.
    large_cases: BTreeSet<usize>,
    /// Whether more pods may run at once than fit on a small cluster.
    is_crowded: bool,
}

impl NodeDemand {
    /// Finds the cases that need all nodes. `jobs` is the number of running Redis and Sentinel pods
    /// at which no further case begins.
    pub async fn for_cases(cases: &[Case], jobs: usize) -> Self {
        // The pods of a scenario that injects an event mostly wait, so several count as one job.
        let has_events = cases.iter().any(Case::tests_one_redis);
        let pod_limit = if has_events { jobs * EVENT_PODS_PER_JOB } else { jobs };

        let mut large_cases = BTreeSet::new();
        let mut total_pods: usize = 0;
        for (index, case) in cases.iter().enumerate() {
            if case.reads_only_files() {
                continue;
            }
            let server_pods = case.subject.weight().await;
            total_pods += server_pods;
            if !case.is_small().await {
                large_cases.insert(index);
            }
        }

        Self { large_cases, is_crowded: total_pods.min(pod_limit) > MAX_PODS_ON_SMALL_CLUSTER }
    }

    /// Records that the case with this index has its final result.
    pub fn finish(&mut self, index: usize) {
        self.large_cases.remove(&index);
    }

    pub fn fits_few_nodes(&self) -> bool {
        self.large_cases.is_empty() && !self.is_crowded
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::case::Subject;
    use redis_conformance_plan::spec::System;
    use rstest::rstest;
    use std::path::Path;

    const APART: &str = "affinity: {podAntiAffinity: {}}";

    /// A case with these steps, of a Redis with these fields in its pod and its container.
    fn case(
        folder: &Path,
        (kind, replicas): (&str, u64),
        (pod, container): (&str, &str),
        steps: &[&str],
    ) -> Case {
        let manifests =
            folder.join(format!("{}.yaml", folder.read_dir().expect("a folder").count()));
        let text = format!(
            "apiVersion: apps/v1
kind: {kind}
metadata: {{name: redis}}
spec:
  replicas: {replicas}
  selector: {{matchLabels: {{app: redis}}}}
  template:
    metadata: {{labels: {{app: redis}}}}
    spec:
      {pod}
      containers:
      - name: redis
        image: redis:7
        {container}
"
        );
        std::fs::write(&manifests, text).expect("written");
        let case = Case::sample("a", &[]).with_steps(steps);
        Case {
            subject: Subject::sample(System { manifests, ..case.subject.system.clone() }),
            ..case
        }
    }

    #[rstest]
    #[case::three_apart(("StatefulSet", 3), (APART, ""), "When Redis is killed", true)]
    #[case::four_pods(("StatefulSet", 4), ("", ""), "When Redis is killed", false)]
    #[case::a_rollout_needs_a_fourth_node(("Deployment", 3), (APART, ""), "When Redis is killed", false)]
    #[case::a_port_of_the_node(("StatefulSet", 1), ("", "ports: [{hostPort: 6379}]"), "When Redis is killed", false)]
    #[case::a_pod_on_each_node(("DaemonSet", 1), ("", ""), "When Redis is killed", false)]
    #[case::a_part_of_a_core(("StatefulSet", 3), ("", "resources: {requests: {cpu: 450m}}"), "When Redis is killed", true)]
    #[case::a_core(("StatefulSet", 1), ("", "resources: {requests: {cpu: 1}}"), "When Redis is killed", false)]
    #[case::a_limit_is_a_request(("StatefulSet", 1), ("", "resources: {limits: {memory: 2Gi}}"), "When Redis is killed", false)]
    #[case::stated_nodes(("StatefulSet", 1), ("", ""), "Given a cluster with 5 nodes", false)]
    #[case::an_event_of_a_node(("StatefulSet", 1), ("", ""), "When \"node-lost\" happens to it", false)]
    #[case::a_check_of_nodes(("StatefulSet", 3), ("", ""), "Then no two Redis run on the same node", true)]
    #[case::a_runbook_may_scale(("StatefulSet", 3), ("", ""), "When the runbook's \"grow\" procedure is run", false)]
    #[tokio::test]
    async fn a_case_is_small_only_if_nothing_asks_for_more(
        #[case] workload: (&str, u64),
        #[case] fields: (&str, &str),
        #[case] step: &str,
        #[case] is_small: bool,
    ) {
        let folder = tempfile::tempdir().expect("a folder");
        assert_eq!(
            case(folder.path(), workload, fields, &["Given Redis runs", step]).is_small().await,
            is_small
        );
    }

    #[tokio::test]
    async fn few_nodes_are_enough_once_the_large_cases_are_over_and_unless_too_many_run_at_once() {
        let folder = tempfile::tempdir().expect("a folder");
        let of = |replicas, step| case(folder.path(), ("StatefulSet", replicas), ("", ""), &[step]);
        let cases = [
            of(3, "Given Redis runs"),
            of(5, "Given Redis runs"),
            of(5, "Given the manifests"),
            of(3, "Given Redis runs"),
        ];
        for (jobs, fits) in [(8, true), (16, false)] {
            let mut demand = NodeDemand::for_cases(&cases, jobs).await;
            demand.finish(0);
            assert!(!demand.fits_few_nodes());
            demand.finish(1);
            assert_eq!(demand.fits_few_nodes(), fits);
        }
        assert!(NodeDemand::for_cases(&cases[2..], 32).await.fits_few_nodes());
        let events = [0; 3].map(|_| of(3, "Given Redis runs with only what it needs"));
        assert!(
            !NodeDemand::for_cases(&events, 4).await.fits_few_nodes(),
            "an event counts as one pod"
        );
    }
}
