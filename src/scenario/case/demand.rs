//! How much of a cluster a case may need, judged by its steps and its manifests. In doubt it needs
//! all.

use super::{Case, sharing::PODS_OF_AN_EVENT};
use crate::{
    manifest::{Container, ManifestSet, Quantity, Workload},
    plan::spec::Property,
    targets::FEW_WORKERS,
};
use cucumber::gherkin::StepType;
use std::collections::BTreeSet;

/// So many Redis and Sentinel pods fit on few nodes at once, if each has the largest requests of a
/// small deployment.
const PODS_ON_FEW_NODES: usize = 8;
/// What a small deployment may request for each of its Redis and Sentinel pods: millicores, and
/// bytes.
const SMALL_REQUESTS: [u64; 2] = [450, 3 << 29];

impl Case {
    /// Whether it only reads the manifests.
    pub(crate) fn reads_only_files(&self) -> bool {
        self.scenario
            .steps
            .with_roles()
            .all(|(step, role)| role == StepType::Then || Property::OnlyReads.is_of(step))
    }

    /// Whether a step needs more nodes than the manifests show.
    fn asks_for_nodes(&self) -> bool {
        let steps = &self.scenario.steps;
        let hits_a_node = self.injected_at_least_in_part().any(|event| event.traits().hits_node);
        // Built-in features state the nodes that they need for more pods. A team is not asked to.
        let may_grow = steps.have(Property::MayAddPods) && !self.is_built_in();
        steps.have(Property::NeedsNodes) || hits_a_node || may_grow
    }

    /// Whether it has the same room on few nodes as on all, also beside other small cases.
    pub(super) async fn is_small(&self) -> bool {
        if self.asks_for_nodes() {
            return false;
        }
        if self.mutant.is_some()
            || self.subject.old().await.is_some()
            || self.subject.redis().await.is_empty()
        {
            return false;
        }
        let set = if self.tests_one_redis() && !self.runs_applications() {
            self.subject.needed().await.map(|(set, _)| set)
        } else {
            self.subject.manifests().await
        };
        let pods = self.subject.weight().await;
        pods <= FEW_WORKERS && set.is_ok_and(|set| fits_few_nodes(&set, pods as u64))
    }
}

/// `servers` is the number of its Redis and Sentinel pods.
fn fits_few_nodes(set: &ManifestSet, servers: u64) -> bool {
    let (mut apart, mut requests) = (0_u64, [0_u64; 2]);
    for workload in set.workloads() {
        // A DaemonSet has as many pods as there are nodes, and a port of a node keeps the pods of
        // other scenarios away too.
        let Some(pods) = workload.replicas().filter(|_| !takes_a_host_port(workload)) else {
            return false;
        };
        if has(workload, "affinity/podAntiAffinity") || has(workload, "topologySpreadConstraints") {
            // A rolling update starts the new pod first.
            apart = apart
                .saturating_add(pods)
                .saturating_add((workload.object.kind() == "Deployment").into());
        }
        for container in workload.containers() {
            let own = [request(&container, "cpu").millis(), request(&container, "memory").units()];
            requests =
                [0, 1].map(|index| requests[index].saturating_add(own[index].saturating_mul(pods)));
        }
    }
    apart <= FEW_WORKERS as u64
        && requests.iter().zip(SMALL_REQUESTS).all(|(sum, most)| *sum <= most * servers)
}

fn has(workload: Workload<'_>, field: &str) -> bool {
    workload
        .object
        .at(&format!("{}/{field}", workload.pod_spec()))
        .is_some_and(|value| value != false)
}

fn takes_a_host_port(workload: Workload<'_>) -> bool {
    let mut ports = workload.containers().flat_map(|container| container.items("ports"));
    has(workload, "hostNetwork") || ports.any(|(_, port)| port.get("hostPort").is_some())
}

/// Without a request, the limit is one.
fn request(container: &Container<'_>, resource: &str) -> Quantity {
    let stated = ["requests", "limits"]
        .into_iter()
        .find_map(|kind| Quantity::of(&container.json["resources"][kind][resource]).ok());
    stated.unwrap_or_default()
}

/// Which cases of a run still need all nodes.
pub(crate) struct Demand {
    large: BTreeSet<usize>,
    /// Too many small cases may run at once.
    is_crowded: bool,
}

impl Demand {
    /// `jobs` is the number of Redis and Sentinel pods at which no further case begins.
    pub(crate) async fn of(cases: &[Case], jobs: usize) -> Self {
        let most =
            jobs * if cases.iter().any(Case::tests_one_redis) { PODS_OF_AN_EVENT } else { 1 };
        let (mut large, mut pods) = (BTreeSet::new(), 0);
        for (index, case) in cases.iter().enumerate().filter(|(_, case)| !case.reads_only_files()) {
            pods += case.subject.weight().await;
            if !case.is_small().await {
                large.insert(index);
            }
        }
        Self { large, is_crowded: pods.min(most) > PODS_ON_FEW_NODES }
    }

    /// The case has its final result.
    pub(crate) fn finish(&mut self, index: usize) {
        self.large.remove(&index);
    }

    pub(crate) fn fits_few_nodes(&self) -> bool {
        self.large.is_empty() && !self.is_crowded
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{plan::spec::System, scenario::case::Subject};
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
        Case { subject: Subject::new(System { manifests, ..case.subject.system.clone() }), ..case }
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
            let mut demand = Demand::of(&cases, jobs).await;
            demand.finish(0);
            assert!(!demand.fits_few_nodes());
            demand.finish(1);
            assert_eq!(demand.fits_few_nodes(), fits);
        }
        assert!(Demand::of(&cases[2..], 32).await.fits_few_nodes());
        let events = [0; 3].map(|_| of(3, "Given Redis runs with only what it needs"));
        assert!(!Demand::of(&events, 4).await.fits_few_nodes(), "an event counts as one pod");
    }
}
