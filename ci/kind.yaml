# The cluster of the kind lane: `kind create cluster --config ci/kind.yaml`. Five workers for what is tested, of which nodes may be
# lost. Clients run beside the control plane, so that no node fault stops them.
kind: Cluster
apiVersion: kind.x-k8s.io/v1alpha4
# A lost node is noticed and its pods are replaced within half a minute, not six. Settings of a cluster, not of manifests:
# what a manifest tolerates holds. kind writes kubeadm's v1beta3 below Kubernetes 1.36 and v1beta4 from there; each patch finds its own.
kubeadmConfigPatches:
  - |
    apiVersion: kubeadm.k8s.io/v1beta3
    kind: ClusterConfiguration
    # A node that loses its power is a container that is killed: what it wrote stays in this machine's page cache.
    etcd:
      local:
        extraArgs:
          unsafe-no-fsync: "true"
    apiServer:
      extraArgs:
        default-not-ready-toleration-seconds: "10"
        default-unreachable-toleration-seconds: "10"
    # There is one of each. Where they stand for election, one that hears nothing of the API server for ten seconds ends, and is started
    # again after ever longer pauses: on a busy machine nothing new then gets its service account for minutes.
    controllerManager:
      extraArgs:
        leader-elect: "false"
        node-monitor-grace-period: "16s"
        # At the usual 20 requests a second, claims and endpoints wait while other scenarios come and go.
        kube-api-qps: "200"
        kube-api-burst: "300"
    # A pod whose claim got its class while it was being scheduled would wait five minutes for another try. Deprecated; 1.37 still has it.
    scheduler:
      extraArgs:
        leader-elect: "false"
        pod-max-in-unschedulable-pods-duration: "20s"
  - |
    apiVersion: kubeadm.k8s.io/v1beta4
    kind: ClusterConfiguration
    etcd:
      local:
        extraArgs:
          - name: unsafe-no-fsync
            value: "true"
    apiServer:
      extraArgs:
        - name: default-not-ready-toleration-seconds
          value: "10"
        - name: default-unreachable-toleration-seconds
          value: "10"
    controllerManager:
      extraArgs:
        - name: leader-elect
          value: "false"
        - name: node-monitor-grace-period
          value: "16s"
        - name: kube-api-qps
          value: "200"
        - name: kube-api-burst
          value: "300"
    scheduler:
      extraArgs:
        - name: leader-elect
          value: "false"
        - name: pod-max-in-unschedulable-pods-duration
          value: "20s"
# From 2.3 on containerd counts every container's processor time each second, for a kubelet that asks for it, which none here does: that was
# a quarter of what the idle cluster took. Earlier versions pass over settings that they do not know.
# Nor does containerd sync its database, or run kind's script for each container, which only gives it the node's product name.
containerdConfigPatches:
  - |
    [plugins."io.containerd.cri.v1.runtime"]
      stats_collect_period = "1h"
      stats_retention_period = "2h"
    [plugins."io.containerd.metadata.v1.bolt"]
      no_sync = true
    [plugins."io.containerd.grpc.v1.cri".containerd.runtimes.runc]
      base_runtime_spec = ""
nodes:
  - role: control-plane
    labels:
      redis-conformance.io/observer: "true"
  - role: worker
  - role: worker
  - role: worker
  - role: worker
  - role: worker
