# The rights that `redis-conformance verify --target cluster --namespace NAMESPACE` needs, for a user or service account of its own:
#   kubectl apply -f docs/namespace-role.yaml --namespace NAMESPACE
#   kubectl create rolebinding redis-conformance --role redis-conformance --serviceaccount NAMESPACE:NAME --namespace NAMESPACE
#   kubectl create clusterrolebinding redis-conformance-sees --clusterrole redis-conformance-sees --serviceaccount NAMESPACE:NAME
# A run takes the namespace for itself, and only if it holds nobody's work; of the cluster it sees nodes, volumes, storage classes and the API server's address.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: redis-conformance
rules:
  - apiGroups: [""]
    resources: [pods]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [pods/exec]
    verbs: [get, create]
  - apiGroups: [""]
    resources: [pods/log]
    verbs: [get]
  - apiGroups: [""]
    resources: [pods/eviction]
    verbs: [create]
  # Optional: without it, a run cuts no links between pods.
  - apiGroups: [""]
    resources: [pods/ephemeralcontainers]
    verbs: [patch]
  # Optional: without it, our pods do not fit the range of users on OpenShift.
  - apiGroups: [""]
    resources: [namespaces]
    verbs: [get]
  - apiGroups: [""]
    resources: [configmaps, persistentvolumeclaims, secrets, serviceaccounts, services]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: [""]
    resources: [events]
    verbs: [get, list, watch]
  - apiGroups: ["apps"]
    resources: [daemonsets, deployments, replicasets, statefulsets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: ["batch"]
    resources: [cronjobs, jobs]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: ["discovery.k8s.io"]
    resources: [endpointslices]
    verbs: [get, list, watch]
  - apiGroups: ["networking.k8s.io"]
    resources: [ingresses, networkpolicies]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: ["policy"]
    resources: [poddisruptionbudgets]
    verbs: [get, list, watch, create, patch, delete]
  - apiGroups: ["rbac.authorization.k8s.io"]
    resources: [rolebindings, roles]
    verbs: [get, list, watch, create, patch, delete]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: redis-conformance-sees
rules:
  - apiGroups: [""]
    resources: [nodes]
    verbs: [get, list, watch]
  # Optional: without it, a run cannot keep its claims away from unclaimed volumes.
  - apiGroups: [""]
    resources: [persistentvolumes]
    verbs: [list]
  # Optional: without it, pods of the run cannot call the API server.
  - apiGroups: ["discovery.k8s.io"]
    resources: [endpointslices]
    resourceNames: [kubernetes]
    verbs: [get]
  - apiGroups: ["storage.k8s.io"]
    resources: [storageclasses]
    verbs: [get, list, watch]
