//! Verdicts that depend on a workload's kind, a feature's origin or a fault of the runtime.

use crate::executable;
use redis_conformance_testing::{Finish as _, Finished};
use std::fs;

const BARE_POD: &str = "{apiVersion: v1, kind: Pod, metadata: {name: a, labels: {app: a}}, \
                        spec: {containers: [{name: redis, image: 'redis:7'}]}}";

fn verify(files: &[(&str, &str)], arguments: &[&str]) -> Finished {
    let folder = tempfile::tempdir().expect("a folder");
    for (name, text) in files {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().expect("a folder")).expect("created");
        fs::write(path, text).expect("written");
    }
    executable::command().arg("verify").args(arguments).current_dir(folder.path()).finish()
}

#[test]
fn a_bare_pod_that_never_returns_is_an_error() {
    verify(&[("redis.yaml", BARE_POD)], &[".", "--event", "pod-deleted"])
        .is(1, &["error[pod-without-controller]"]);
}

#[test]
fn no_id_makes_a_team_s_guarantee_generic() {
    let feature = r#"Feature: Own
  @GEN-1
  Rule: Redis has a name
    Scenario: its name
      Given the manifests
      Then the object "Pod/a" has "b" at "/metadata/name"
"#;
    let config = "systems: {own: {features: own.feature, manifests: redis.yaml}}";
    let files =
        [("redis.yaml", BARE_POD), ("own.feature", feature), ("redis-conformance.yaml", config)];
    verify(&files, &["own"]).is(1, &["GEN-1 is violated"]);
}

#[test]
fn a_compose_file_is_not_blamed_for_a_mount_point_that_only_docker_can_make() {
    let compose = "services: {redis: {image: 'redis:7', volumes: ['data:/etc/passwd/x']}}\n\
                   volumes: {data: {}}";
    verify(&[("compose.yaml", compose)], &[".", "--event", "container-killed", "-v"])
        .is(3, &["making the mount point"]);
}
