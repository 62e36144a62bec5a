//! What a scenario or a run finds on a cluster that others have used.

use crate::{cluster::Cluster, report::outcomes};
use redis_conformance_testing::Finish as _;
use std::{fs, process::Command};

/// Each example expects a new deployment, and leaves a key, a setting and a demoted master.
const FEATURE: &str = r#"Feature: Leftovers
  @LEFT-1
  Rule: A deployment is new
    Scenario Outline: the <turn> scenario
      Given Redis runs
      When "EXISTS left" is sent to the master
      Then the answer is 0
      When "CONFIG GET maxmemory-samples" is sent to each Redis
      Then the answer contains "5"
      When "ROLE" is sent to Redis "redis-0"
      Then the answer contains "master"
      When "SET left 1" is sent to the master
      And "CONFIG SET maxmemory-samples 7" is sent to each Redis
      And the master is frozen
      Then another Redis is master within 60 seconds
      When the fault is healed
      Then there is one master with 2 replicas

      Examples:
        | turn   |
        | first  |
        | second |
"#;

pub(crate) fn inherits_nothing(cluster: &Cluster) {
    let folder = tempfile::tempdir().expect("a folder");
    let config = format!(
        "systems:\n  left: {{features: ., manifests: '{}/k8s/aikernel'}}\n",
        env!("CARGO_MANIFEST_DIR")
    );
    fs::write(folder.path().join("redis-conformance.yaml"), config).expect("written");
    fs::write(folder.path().join("left.feature"), FEATURE).expect("written");
    let output = cluster
        .run(&["left", "--jobs", "1", "--format", "json"])
        .current_dir(folder.path())
        .finish();
    let scenarios = &outcomes(&output.json())["LEFT-1"];
    assert_eq!(
        scenarios.iter().filter(|(outcome, _)| outcome == "passed").count(),
        2,
        "{scenarios:?}"
    );
}

pub(crate) fn loads_no_image_twice(cluster: &Cluster) {
    // The containerd of a node logs each image that it gets.
    let loaded = || {
        let node = format!("{}-worker", cluster.name);
        let log = Command::new("docker")
            .args(["exec", &node, "journalctl", "--unit", "containerd"])
            .succeeds();
        log.lines()
            .filter(|line| line.contains("ImageCreate") || line.contains("ImageUpdate"))
            .count()
    };
    let run = || cluster.run(&["agentsmith", "--guarantee", "BUS-10"]).succeeds();
    run();
    let first = loaded();
    assert!(first > 0, "containerd logs no image");
    run();
    assert_eq!(loaded(), first);
}
