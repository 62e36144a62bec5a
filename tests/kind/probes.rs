//! Probes give the same outage on this machine as under a real kubelet.

use crate::{cluster::Cluster, executable};
use redis_conformance_testing::Finish as _;
use std::{fs, process::Command};

/// kind needs 3 to 5 s to replace a pod. A probe that misses its tick is off by 15 s or more.
const TOLERANCE_MS: u64 = 8000;

/// A Redis whose probe passes only if the literal variable is expanded, and the other is empty.
fn manifests(probe: &str, delay: u64) -> String {
    format!(
        "apiVersion: apps/v1
kind: StatefulSet
metadata: {{name: redis}}
spec:
  serviceName: redis
  selector: {{matchLabels: {{app: redis}}}}
  template:
    metadata: {{labels: {{app: redis}}}}
    spec:
      containers:
      - name: redis
        image: redis:7-alpine
        env:
        - {{name: PORT, value: '6379'}}
        - {{name: POD, valueFrom: {{fieldRef: {{fieldPath: metadata.name}}}}}}
        {probe}:
          exec: {{command: [redis-cli, -h, '127.0.0.1$(POD)', -p, '$(PORT)', ping]}}
          initialDelaySeconds: {delay}
          periodSeconds: 20
          timeoutSeconds: 5
---
{{apiVersion: v1, kind: Service, metadata: {{name: redis}}, spec: {{selector: {{app: redis}}, ports: [{{port: 6379}}]}}}}
"
    )
}

fn outage_ms(verify: &mut Command) -> u64 {
    let report = verify.args(["--event", "pod-deleted", "--format", "json"]).finish().json();
    assert_eq!(report["exit"]["code"], 0, "{report:#}");
    report["survival"][0]["results"]["pod-deleted"]["down_ms"].as_u64().expect("an outage")
}

pub(crate) fn give_the_outage_of_this_machine(cluster: &Cluster) {
    for (probe, delay) in [("readinessProbe", 5), ("startupProbe", 0)] {
        let folder = tempfile::tempdir().expect("a folder");
        fs::write(folder.path().join("redis.yaml"), manifests(probe, delay)).expect("written");

        let on_kind = outage_ms(cluster.run(&["redis.yaml"]).current_dir(folder.path()));
        let here = outage_ms(
            executable::command()
                .args(["verify", "redis.yaml", "--target", "local"])
                .current_dir(folder.path()),
        );
        assert!(
            here.abs_diff(on_kind) <= TOLERANCE_MS,
            "{probe}: {here} ms here, {on_kind} ms on kind"
        );
    }
}
