//! A cluster that allows each namespace one range of users, as OpenShift does.

use crate::{
    cluster::{Cluster, until},
    guest::{apply, as_tester},
    refusals::set,
};
use redis_conformance_testing::{Finish as _, Finished};
use std::{convert::identity, process::Command};

const RANGE: &str = "openshift.io/sa.scc.uid-range";

/// OpenShift's API group, and a policy that refuses a user outside the namespace's range.
const CONSTRAINT: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: { name: constraints.security.openshift.io, labels: { test: user-range } }
spec:
  group: security.openshift.io
  scope: Cluster
  names: { kind: Constraint, plural: constraints }
  versions: [{ name: v1, served: true, storage: true, schema: { openAPIV3Schema: { type: object } } }]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: { name: user-range, labels: { test: user-range } }
spec:
  matchConstraints:
    resourceRules: [{ apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods] }]
    namespaceSelector:
      matchExpressions:
        - { key: kubernetes.io/metadata.name, operator: NotIn, values: [kube-system, local-path-storage] }
  variables:
    - name: first
      expression: int(namespaceObject.metadata.annotations['openshift.io/sa.scc.uid-range'].split('/')[0])
    - name: ofPod
      expression: >-
        has(object.spec.securityContext) && has(object.spec.securityContext.runAsUser)
        ? object.spec.securityContext.runAsUser : variables.first
    - name: users
      expression: >-
        (object.spec.containers + (has(object.spec.initContainers) ? object.spec.initContainers : []))
        .map(c, has(c.securityContext) && has(c.securityContext.runAsUser)
        ? c.securityContext.runAsUser : variables.ofPod)
  validations:
    - expression: variables.users.all(user, user >= variables.first && user < variables.first + 1000)
      message: the user is outside the range
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: { name: user-range, labels: { test: user-range } }
spec: { policyName: user-range, validationActions: [Deny] }
";

/// Removes the constraint, also after a failure, because other tests share the cluster.
struct Constraint<'c>(&'c Cluster);

impl Drop for Constraint<'_> {
    fn drop(&mut self) {
        let kinds = "validatingadmissionpolicybindings,validatingadmissionpolicies,crd";
        self.0.kubectl(["delete", kinds, "--selector", "test=user-range"]);
    }
}

fn give_range(cluster: &Cluster, namespace: &str, first: u32) {
    let annotation = format!("{RANGE}={first}/1000");
    cluster.kubectl(["annotate", "--overwrite", "namespace", namespace, &annotation]);
}

fn refuses_nobody(cluster: &Cluster) -> bool {
    let user = r#"--overrides={"spec": {"securityContext": {"runAsUser": 65534}}}"#;
    let mut kubectl = Command::new("kubectl");
    kubectl.arg("--kubeconfig").arg(cluster.kubeconfig());
    kubectl.args(["run", "nobody", "--image=redis", "--dry-run=server", user]);
    kubectl.finish().stderr.contains("the user is outside the range")
}

pub(crate) fn fits_each_namespace(cluster: &Cluster) {
    let redis = set(cluster, "in-range", identity);
    let mut verify = as_tester(cluster, &[&redis, "--event", "pod-deleted", "--strict"]);

    let _constraint = Constraint(cluster);
    let mut first = 1_000_000;
    give_range(cluster, "default", first);
    apply(cluster, CONSTRAINT);
    until("the policy to be in force", || refuses_nobody(cluster));

    // The test plays the controller that gives each new namespace another range.
    let mut run = verify.spawn().expect("the program");
    until("the run to end", || {
        for namespace in cluster.objects(&["namespaces", "--selector", "redis-conformance.io/run"])
        {
            let metadata = &namespace["metadata"];
            if metadata["annotations"][RANGE].is_null() && metadata["deletionTimestamp"].is_null() {
                first += 1000;
                give_range(cluster, metadata["name"].as_str().expect("a name"), first);
            }
        }
        run.try_wait().expect("a child").is_some()
    });
    Finished::of(run).passes();
}
