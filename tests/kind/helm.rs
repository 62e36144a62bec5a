//! Real Helm deletes the data of a claim that moves to another release exactly where `gate` says
//! so.

use crate::{
    cluster::{Cluster, until},
    executable,
};
use redis_conformance_testing::Finish as _;
use std::{fs, path::Path, process::Command};

const REDIS: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: jobs}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: jobs}}
  template:
    metadata: {labels: {app: jobs}}
    spec:
      containers:
        - name: redis
          image: redis:7.0
          args: [--appendonly, 'yes']
          readinessProbe: {exec: {command: [sh, -c, redis-cli ping | grep PONG]}, periodSeconds: 1}
          volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: jobs}}]
";
const CLAIM: &str =
    "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {name: jobs, annotations: {MARK}}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}\n";
const RELEASE: &str =
    "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: NAME}
spec: {chart: {spec: {chart: NAME, sourceRef: {kind: GitRepository, name: shop}}}}\n";
const CHARTS: [&str; 2] = ["queue", "storage"];

pub(crate) fn moves_a_claim() {
    let cluster = Cluster::plain();
    let mut images = Command::new("ci/images");
    images.arg(cluster.folder.path()).arg("redis:7.0").env("REDIS_CONFORMANCE", executable::PATH);
    let archive = images.current_dir(env!("CARGO_MANIFEST_DIR")).succeeds();
    Command::new("kind")
        .args(["load", "image-archive", "--name", &cluster.name, archive.trim()])
        .succeeds();
    assert_eq!(moved(&cluster, "plain", "team: shop"), (Some(4), false));
    assert_eq!(moved(&cluster, "kept", "helm.sh/resource-policy: keep"), (Some(0), true));
}

/// The exit code of `gate`, and whether Redis still has its key after both upgrades and a restart.
fn moved(cluster: &Cluster, namespace: &str, mark: &str) -> (Option<i32>, bool) {
    let folder = cluster.folder.path().join(namespace);
    let kubectl =
        |line: &str| cluster.kubectl(["--namespace", namespace].into_iter().chain(line.split(' ')));
    let helm = |chart: &str| {
        // As Flux does, the new release takes over an object that exists.
        let line = [
            "upgrade",
            "--install",
            "--take-ownership",
            "--create-namespace",
            "--namespace",
            namespace,
            chart,
        ];
        Command::new("helm")
            .args(line)
            .arg(folder.join(chart))
            .env("KUBECONFIG", cluster.kubeconfig())
            .succeeds();
    };
    let start = || {
        kubectl("scale deployment/jobs --replicas 1");
        kubectl("rollout status deployment/jobs --timeout 10m");
    };
    for chart in CHARTS {
        write(&folder.join(format!("flux/{chart}.yaml")), &RELEASE.replace("NAME", chart));
        write(
            &folder.join(chart).join("Chart.yaml"),
            &format!("apiVersion: v2\nname: {chart}\nversion: 1.0.0\n"),
        );
        let other = format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: {chart}}}\n");
        write(&folder.join(chart).join("templates/other.yaml"), &other);
    }
    let [old, new] = CHARTS.map(|chart| folder.join(chart).join("templates/claim.yaml"));
    write(&folder.join("queue/templates/redis.yaml"), REDIS);
    write(&old, &CLAIM.replace("MARK", mark));
    commit(&folder);
    CHARTS.into_iter().for_each(helm);
    start();
    assert_eq!(kubectl("exec deployment/jobs -- redis-cli set job 1"), "OK\n");

    fs::rename(old, new).expect("moved");
    commit(&folder);
    let gate = cluster
        .program(&["gate", "--base", "HEAD~1", "--event", "upgrade"])
        .current_dir(&folder)
        .finish();
    helm("queue");
    // A deleted claim stays until its pod is gone.
    kubectl("scale deployment/jobs --replicas 0");
    until("the pod and a deleted claim to go", || {
        kubectl("get pods --output name").is_empty()
            && !kubectl("get persistentvolumeclaims --output json").contains("deletionTimestamp")
    });
    helm("storage");
    start();
    (gate.code, kubectl("exec deployment/jobs -- redis-cli get job") == "1\n")
}

fn write(file: &Path, text: &str) {
    fs::create_dir_all(file.with_file_name(""))
        .and_then(|()| fs::write(file, text))
        .expect("written");
}

fn commit(folder: &Path) {
    for line in ["init --quiet", "add --all", "commit --quiet --message change"] {
        let user = ["-c", "user.name=test", "-c", "user.email=test@example.org"];
        Command::new("git").args(user).args(line.split(' ')).current_dir(folder).succeeds();
    }
}
