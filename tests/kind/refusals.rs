//! A refusal of the cluster is reported at once and in its own words; and an interrupt cleans up.

use crate::cluster::{Cluster, until};
use redis_conformance_testing::{Finish as _, Finished};
use std::{fs, process::Command};

/// The set of a Redis on a claim, with a change or something more.
pub(crate) fn set(cluster: &Cluster, name: &str, change: impl FnOnce(String) -> String) -> String {
    let redis = fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/ci/bench/redis.yaml"))
        .expect("the manifests");
    let folder = cluster.folder.path().join(name);
    fs::create_dir_all(&folder).expect("made");
    fs::write(folder.join("redis.yaml"), change(redis)).expect("written");
    folder.to_str().expect("text").to_owned()
}

fn run(cluster: &Cluster, set: &str) -> Finished {
    cluster.run(&[set, "--guarantee", "GEN-1"]).finish()
}

pub(crate) fn are_told(cluster: &Cluster) {
    let quota = "---\napiVersion: v1\nkind: ResourceQuota\nmetadata: { name: small, namespace: shop }\nspec: { hard: { pods: \"0\" } }\n";
    let Finished { code, output: words, .. } =
        run(cluster, &set(cluster, "quota", |redis| redis + quota));
    assert_eq!(code, Some(3), "{words}");
    assert!(words.contains("exceeded quota: small") && !words.contains("Status {"), "{words}");

    let policy = cluster.folder.path().join("policy.yaml");
    fs::write(&policy, POLICY).expect("written");
    let policy = policy.to_str().expect("text");
    cluster.kubectl(["apply", "--filename", policy]);
    // A policy counts once the API server has taken it up.
    until("the policy to be at work", || {
        let arguments = ["create", "deployment", "redis", "--image", "a", "--dry-run=server"];
        let tried = Command::new("kubectl")
            .arg("--kubeconfig")
            .arg(cluster.kubeconfig())
            .args(arguments)
            .finish();
        tried.stderr.contains("no Redis on Fridays")
    });
    let Finished { code, output: words, .. } = run(cluster, &set(cluster, "policy", |redis| redis));
    cluster.kubectl(["delete", "--filename", policy]);
    assert_eq!(code, Some(3), "{words}");
    assert!(
        words.contains("this cluster's own rules forbid") && words.contains("no Redis on Fridays"),
        "{words}"
    );
    assert!(words.contains("redis.yaml:16:1"), "{words}");
    assert!(
        words.contains(&format!("--target kind --cluster-name {} --guarantee GEN-1", cluster.name)),
        "how to try again: {words}"
    );

    let Finished { code, output: words, .. } = run(
        cluster,
        &set(cluster, "image", |redis| {
            redis.replace("redis:7-alpine", "registry.invalid/bitnami/redis:6")
        }),
    );
    assert_eq!(code, Some(4), "{words}");
    assert!(words.contains("program for registry.invalid/bitnami/redis:6"), "{words}");
    assert_eq!((cluster.left().as_str(), cluster.journals().len()), ("", 0));
}

const POLICY: &str = "apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: { name: no-redis }
spec:
  failurePolicy: Fail
  matchConstraints: { resourceRules: [{ apiGroups: [apps], apiVersions: [v1], operations: [CREATE], resources: [deployments] }] }
  validations: [{ expression: \"object.metadata.name != 'redis'\", message: no Redis on Fridays }]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: { name: no-redis }
spec: { policyName: no-redis, validationActions: [Deny] }
";

pub(crate) fn an_interrupt_leaves_nothing(cluster: &Cluster) {
    let run = cluster
        .run(&["mcp", "--guarantee", "MCP-P14"])
        .stdout(std::process::Stdio::piped())
        .stderr(std::process::Stdio::piped())
        .spawn();
    let mut run = run.expect("the program");
    until("something of the run to be on the cluster", || {
        assert!(
            run.try_wait().expect("a child").is_none(),
            "the run has ended before it could be interrupted"
        );
        cluster.left().contains("namespace/mcp-")
    });
    let told = Command::new("kill").args(["-INT", &run.id().to_string()]).status().expect("kill");
    assert!(told.success());
    let Finished { code, output: words, .. } = Finished::of(run);
    assert_eq!(code, Some(130), "{words}");
    assert_eq!((cluster.left().as_str(), cluster.journals().len()), ("", 0), "{words}");
}
