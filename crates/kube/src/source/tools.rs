//! The command lines and configurations of kind and k3d, and the scripts that run on their nodes.

use redis_conformance_base::host::{
    HostCheck,
    docker::{BR_NETFILTER, CGROUP_V2, DAEMON, INOTIFY_LIMITS},
};

/// The repository of kind's node images.
pub(super) const KIND_NODE_REPOSITORY: &str = "kindest/node";
/// The node image that is used when images come from a registry mirror. kind's default image is
/// named by a digest, which only Docker Hub can serve to Docker.
pub(super) const MIRRORED_NODE_IMAGE: &str = "kindest/node:v1.34.3";
/// A script for a node that prints the digest and the content of an image's manifest.
///
/// The output contains Docker's ID of the image either way: with the containerd store that ID is
/// the manifest's digest, and otherwise it is part of the content.
pub(super) const PRINT_MANIFEST_SCRIPT: &str = r#"digest=$(ctr -n k8s.io images ls "$1" | grep -o 'sha256:[0-9a-f]*' | head -n 1); echo "$digest"; ctr -n k8s.io content get "$digest""#;
/// A script for a node that imports an archive from stdin into containerd.
///
/// It unpacks the archive with the snapshotter that kind has chosen, or else the default one.
/// `--local`, which older versions lack, halves the work.
pub(super) const IMPORT_SCRIPT: &str = r#"snapshotter=$(grep -s -m 1 '^ *snapshotter = ' /etc/containerd/config.toml | cut -d '"' -f 2)
exec ctr -n k8s.io images import --all-platforms --snapshotter="$snapshotter" $(ctr images import --help | grep -ow -m 1 -e --local) -"#;
/// A script that removes kindnet's resource limits.
///
/// Up to kind 0.32, kindnet is limited to a tenth of a core and 50 MiB. It enforces network
/// policies, so connections time out when it hits those limits.
const LIFT_KINDNET_LIMITS: &str = r#"export KUBECONFIG=/etc/kubernetes/admin.conf
limits=$(kubectl -n kube-system get daemonset/kindnet --ignore-not-found -o 'jsonpath={.spec.template.spec.containers[0].resources.limits}')
[ -n "$limits" ] || exit 0
kubectl -n kube-system patch daemonset/kindnet --type=json -p '[
  {"op": "remove", "path": "/spec/template/spec/containers/0/resources/limits"},
  {"op": "add", "path": "/spec/updateStrategy", "value": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": "100%"}}}]'
kubectl -n kube-system rollout status --timeout=300s daemonset/kindnet"#;

/// The command lines and settings of kind or k3d.
///
/// Upper-case words in the command lines are placeholders, which [`expand_arguments`] fills in.
/// `NAME` is the cluster's name, `SERVER` the container of its control plane, and `CONFIG` and
/// `KUBECONFIG` are paths.
pub(super) struct ClusterToolSpec {
    /// The name of the program, and also of the target.
    pub(super) name: &'static str,
    /// The configuration file for a new cluster. The cluster has enough nodes for anti-affinity and
    /// node failures, has a node for the test's client pods, and detects a lost node quickly.
    pub(super) config: &'static str,
    /// The line of `config` that adds one worker, or `None` if the workers cannot be reduced.
    pub(super) worker_line: Option<&'static str>,
    /// Creates a cluster. It must not change the user's kubeconfig or current context, so it writes
    /// either no kubeconfig or one that belongs to the run.
    pub(super) create: &'static str,
    /// Lists the clusters, one per line, with the name first.
    pub(super) list: &'static str,
    /// Prints the cluster's kubeconfig.
    pub(super) kubeconfig: &'static str,
    /// The checks that the host must pass to run a cluster.
    pub(super) needs: &'static [&'static HostCheck],
    /// The further checks that the host must pass to create a cluster.
    pub(super) needs_to_create: &'static [&'static HostCheck],
    /// The name of the control plane's container.
    pub(super) control_plane_container: &'static str,
    /// Docker command lines that finish the setup of a new cluster.
    pub(super) set_up: &'static [&'static str],
    /// Whether an image archive is known to load even if it leaves out a layer that the nodes
    /// already have.
    pub(super) takes_partial_archives: bool,
    /// Deletes the cluster.
    pub(super) delete: &'static str,
    /// The `docker ps` filter for a cluster's containers, once `=<cluster name>` is appended.
    pub(super) cluster_filter: &'static str,
    /// The `docker ps` filter that tells the nodes from the cluster's other containers.
    pub(super) node_filter: &'static str,
}

pub(super) static KIND: ClusterToolSpec = ClusterToolSpec {
    name: "kind",
    config: include_str!("kind.yaml"),
    worker_line: Some("  - role: worker\n"),
    create: "create cluster --name NAME --kubeconfig KUBECONFIG --config CONFIG --wait 180s",
    list: "get clusters",
    kubeconfig: "get kubeconfig --name NAME",
    needs: &[&DAEMON],
    needs_to_create: &[&INOTIFY_LIMITS, &CGROUP_V2],
    control_plane_container: "NAME-control-plane",
    set_up: &["exec SERVER sh -ec LIFT_KINDNET_LIMITS"],
    takes_partial_archives: true,
    delete: "delete cluster --name NAME",
    cluster_filter: "label=io.x-k8s.kind.cluster",
    node_filter: "label=io.x-k8s.kind.role",
};

pub(super) static K3D: ClusterToolSpec = ClusterToolSpec {
    name: "k3d",
    config: include_str!("k3d.yaml"),
    worker_line: None,
    create: "cluster create NAME --config CONFIG --wait --kubeconfig-update-default=false \
             --kubeconfig-switch-context=false",
    list: "cluster list --no-headers",
    kubeconfig: "kubeconfig get NAME",
    needs: &[&DAEMON, &BR_NETFILTER],
    needs_to_create: &[&INOTIFY_LIMITS],
    control_plane_container: "k3d-NAME-server-0",
    // k3s has a single CoreDNS. Move it to the control plane, where no node failure reaches it.
    set_up: &[
        "exec SERVER kubectl -n kube-system wait --for=create --timeout=120s deployment/coredns",
        r#"exec SERVER kubectl -n kube-system patch deployment/coredns -p {"spec":{"template":{"spec":{"nodeSelector":{"node-role.kubernetes.io/control-plane":"true"}}}}}"#,
        "exec SERVER kubectl -n kube-system rollout status --timeout=300s deployment/coredns",
    ],
    takes_partial_archives: false,
    delete: "cluster delete NAME",
    cluster_filter: "label=k3d.cluster",
    // This leaves out the load balancer.
    node_filter: "name=-(server|agent)-[0-9]+$",
};

/// Splits a command line into arguments and fills in its placeholders. `values` has the
/// placeholders other than `NAME` and `LIFT_KINDNET_LIMITS`.
pub(super) fn expand_arguments<'a>(
    template: &'a str,
    cluster_name: &'a str,
    values: &[(&str, &'a str)],
) -> Vec<&'a str> {
    let mut arguments = Vec::new();
    for word in template.split(' ') {
        let argument = match word {
            "NAME" => cluster_name,
            "LIFT_KINDNET_LIMITS" => LIFT_KINDNET_LIMITS,
            _ => values
                .iter()
                .find(|(placeholder, _)| *placeholder == word)
                .map_or(word, |(_, value)| *value),
        };
        arguments.push(argument);
    }
    arguments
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
