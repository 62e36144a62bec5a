//! The command lines and configurations of kind and k3d, and the scripts that run on their nodes.

use crate::base::host::{
    Check,
    docker::{BR_NETFILTER, CGROUP_V2, DAEMON, INOTIFY_LIMITS},
};

/// The repository of kind's node images.
pub(super) const KIND_NODES: &str = "kindest/node";
/// The node image that comes from a mirror. kind's own has a digest, which only Docker Hub can
/// serve to Docker.
pub(super) const MIRRORED_NODE: &str = "kindest/node:v1.34.3";
/// Shows what containerd has under a name: the manifest's digest, which is Docker's id of an image
/// where containerd keeps its images, and what it says, which has the id everywhere else. Run on a
/// node.
pub(super) const MANIFEST: &str = r#"digest=$(ctr -n k8s.io images ls "$1" | grep -o 'sha256:[0-9a-f]*' | head -n 1); echo "$digest"; ctr -n k8s.io content get "$digest""#;
/// Reads an archive into a node's containerd, and unpacks it with the snapshotter that kind has
/// chosen, or else the default one. `--local`, which older versions lack, halves the work.
pub(super) const IMPORT: &str = r#"snapshotter=$(grep -s -m 1 '^ *snapshotter = ' /etc/containerd/config.toml | cut -d '"' -f 2)
exec ctr -n k8s.io images import --all-platforms --snapshotter="$snapshotter" $(ctr images import --help | grep -ow -m 1 -e --local) -"#;
/// Up to kind 0.32, kindnet may take a tenth of a core and 50 MiB. It enforces network policies, so
/// connections then time out.
const LIFT_KINDNET_LIMITS: &str = r#"export KUBECONFIG=/etc/kubernetes/admin.conf
limits=$(kubectl -n kube-system get daemonset/kindnet --ignore-not-found -o 'jsonpath={.spec.template.spec.containers[0].resources.limits}')
[ -n "$limits" ] || exit 0
kubectl -n kube-system patch daemonset/kindnet --type=json -p '[
  {"op": "remove", "path": "/spec/template/spec/containers/0/resources/limits"},
  {"op": "add", "path": "/spec/updateStrategy", "value": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "100%"}}}]'
kubectl -n kube-system rollout status --timeout=300s daemonset/kindnet"#;

/// A tool and its command lines, in which `NAME` stands for the cluster's name, and other words in
/// capitals for what they say.
pub(super) struct Tool {
    /// The program's name, which is also the target's.
    pub(super) name: &'static str,
    /// The cluster that a run gets: enough nodes for anti-affinity and the loss of some, a place
    /// for clients, quick to see that a node is gone.
    pub(super) config: &'static str,
    /// The line of that configuration for each worker, if a run may do with fewer.
    pub(super) worker: Option<&'static str>,
    /// The user's kubeconfig and its current context are not ours: the cluster is written into
    /// none, or into a file of the run.
    pub(super) create: &'static str,
    pub(super) list: &'static str,
    pub(super) kubeconfig: &'static str,
    /// What the host needs for any cluster of this tool, and for a new one.
    pub(super) needs: &'static [&'static Check],
    pub(super) needs_to_create: &'static [&'static Check],
    /// The container of the control plane.
    pub(super) server: &'static str,
    /// Command lines of Docker that complete a new cluster.
    pub(super) set_up: &'static [&'static str],
    /// Whether an archive is known to load without a layer that the nodes have.
    pub(super) takes_partial_archives: bool,
    pub(super) delete: &'static str,
    /// Which containers are a cluster's nodes: the label that has the cluster's name, and what
    /// distinguishes them from others beside them.
    pub(super) nodes: [&'static str; 2],
}

pub(super) static KIND: Tool = Tool {
    name: "kind",
    config: include_str!("../../../../ci/kind.yaml"),
    worker: Some("  - role: worker\n"),
    create: "create cluster --name NAME --kubeconfig KUBECONFIG --config CONFIG --wait 180s",
    list: "get clusters",
    kubeconfig: "get kubeconfig --name NAME",
    needs: &[&DAEMON],
    needs_to_create: &[&INOTIFY_LIMITS, &CGROUP_V2],
    server: "NAME-control-plane",
    set_up: &["exec SERVER sh -ec LIFT_KINDNET_LIMITS"],
    takes_partial_archives: true,
    delete: "delete cluster --name NAME",
    nodes: ["label=io.x-k8s.kind.cluster", "label=io.x-k8s.kind.role"],
};

pub(super) static K3D: Tool = Tool {
    name: "k3d",
    config: include_str!("../../../../ci/k3d.yaml"),
    worker: None,
    create: "cluster create NAME --config CONFIG --wait --kubeconfig-update-default=false \
             --kubeconfig-switch-context=false",
    list: "cluster list --no-headers",
    kubeconfig: "kubeconfig get NAME",
    needs: &[&DAEMON, &BR_NETFILTER],
    needs_to_create: &[&INOTIFY_LIMITS],
    server: "k3d-NAME-server-0",
    // k3s has a single CoreDNS. On the control plane no lost node takes it away.
    set_up: &[
        "exec SERVER kubectl -n kube-system wait --for=create --timeout=120s deployment/coredns",
        r#"exec SERVER kubectl -n kube-system patch deployment/coredns -p {"spec":{"template":{"spec":{"nodeSelector":{"node-role.kubernetes.io/control-plane":"true"}}}}}"#,
        "exec SERVER kubectl -n kube-system rollout status --timeout=300s deployment/coredns",
    ],
    takes_partial_archives: false,
    delete: "cluster delete NAME",
    // Beside them is one that spreads the load.
    nodes: ["label=k3d.cluster", "name=-(server|agent)-[0-9]+$"],
};

/// The words of a command line, with what its capitals stand for: the cluster's name, and others.
pub(super) fn words<'a>(line: &'a str, name: &'a str, others: &[(&str, &'a str)]) -> Vec<&'a str> {
    let meant =
        |word: &str| others.iter().find(|(capitals, _)| *capitals == word).map(|(_, meant)| *meant);
    line.split(' ')
        .map(|word| match word {
            "NAME" => name,
            "LIFT_KINDNET_LIMITS" => LIFT_KINDNET_LIMITS,
            word => meant(word).unwrap_or(word),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_version_of_kubernetes_retries_an_unschedulable_pod_soon() {
        let flag = "pod-max-in-unschedulable-pods-duration";
        assert_eq!(
            KIND.config.matches(flag).count(),
            KIND.config.matches("kind: ClusterConfiguration").count()
        );
        assert!(K3D.config.contains(&format!("--kube-scheduler-arg={flag}=")));
    }
}
