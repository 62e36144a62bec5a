# The cluster of the k3d lane: `k3d cluster create --config ci/k3d.yaml`. Like ci/kind.yaml, but with a control plane without
# pods of ours: five workers for what is tested, one for clients alone, and a lost node is noticed soon.
apiVersion: k3d.io/v1alpha5
kind: Simple
metadata:
  name: redis-conformance
# From 1.35 on, the kubelet does not start with cgroup v1.
image: rancher/k3s:v1.34.4-k3s1
kubeAPI:
  hostIP: 127.0.0.1
servers: 1
agents: 6
options:
  k3d:
    wait: true
    timeout: 300s
    # Nothing comes in from outside.
    disableLoadbalancer: true
  k3s:
    extraArgs:
      - arg: --node-taint=node-role.kubernetes.io/control-plane:NoSchedule
        nodeFilters: ["server:*"]
      - arg: --kube-apiserver-arg=default-not-ready-toleration-seconds=10
        nodeFilters: ["server:*"]
      - arg: --kube-apiserver-arg=default-unreachable-toleration-seconds=10
        nodeFilters: ["server:*"]
      - arg: --kube-controller-manager-arg=node-monitor-grace-period=16s
        nodeFilters: ["server:*"]
      # A pod whose claim got its class while it was being scheduled would wait five minutes for another try.
      - arg: --kube-scheduler-arg=pod-max-in-unschedulable-pods-duration=20s
        nodeFilters: ["server:*"]
      # The nodes share this machine's disk. When it is well filled, a kubelet would delete imported images, which no registry has.
      - arg: --kubelet-arg=image-gc-high-threshold=100
        nodeFilters: ["server:*", "agent:*"]
      - arg: --kubelet-arg=eviction-hard=imagefs.available<0%,nodefs.available<0%
        nodeFilters: ["server:*", "agent:*"]
      # What no manifest here asks for, and the machine's cores can do without.
      - arg: --disable=traefik
        nodeFilters: ["server:*"]
      - arg: --disable=servicelb
        nodeFilters: ["server:*"]
      - arg: --disable=metrics-server
        nodeFilters: ["server:*"]
      - arg: --node-taint=redis-conformance.io/observer=true:NoSchedule
        nodeFilters: ["agent:5"]
    nodeLabels:
      - label: redis-conformance.io/observer=true
        nodeFilters: ["agent:5"]
  kubeconfig:
    # The user's own is left alone: `k3d kubeconfig write redis-conformance` gives a file.
    updateDefaultKubeconfig: false
    switchCurrentContext: false
