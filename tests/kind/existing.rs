//! An existing cluster: used with the rights that the product lists and no others, beside another
//! run, and written to in namespaces of the run alone, as the API server's audit log shows.

use crate::{
    cluster::{Cluster, until},
    refusals::set,
    report::outcomes,
};
use redis_conformance_testing::{Finish as _, Finished};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// Who uses the cluster, each with a namespace of its own for its account.
const ACCOUNTS: [&str; 2] =
    ["system:serviceaccount:default:tester", "system:serviceaccount:lent:guest"];
/// Where the API server finds files of ours: it sees no others of its node.
const POLICY: &str = "/etc/kubernetes/pki/audit.yaml";
/// What other programs than the API server enforce. Whether they do is tried with the same rights.
const GUARDS: &str = "---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: open, namespace: shop }
spec: { podSelector: {}, ingress: [{}] }
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: { name: redis, namespace: shop }
spec: { minAvailable: 1, selector: { matchLabels: { app: redis } } }
";

/// Loads the images by a run as administrator: a user with few rights cannot load any.
pub(crate) fn images_are_there(cluster: &Cluster) {
    if !cluster.evidence().exists() {
        cluster.run(&["ci/bench/redis.yaml", "--guarantee", "GEN-2"]).succeeds();
    }
}

pub(crate) fn is_used(cluster: &Cluster) {
    images_are_there(cluster);
    let role = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/cluster-role.yaml");
    cluster.kubectl(["apply", "--filename", role.to_str().expect("text")]);
    cluster.kubectl(["create", "serviceaccount", "tester", "--namespace", "default"]);
    let theirs = kubeconfig(cluster, "default", "tester");
    let context = format!("kind-{}", cluster.name);
    let guarded = set(cluster, "guarded", |redis| redis + GUARDS);
    let arguments = [
        &*guarded,
        "--guarantee",
        "GEN-1",
        "--guarantee",
        "GEN-2",
        "--target",
        "cluster",
        "--context",
        &context,
        "--kubeconfig",
        &theirs,
    ];
    let verify = |more: &[&str]| {
        let mut command = cluster.program(&["verify"]);
        command.args(arguments).args(more).arg("--evidence").arg(cluster.evidence());
        command
    };
    // Without the rights the run names each missing one, before it makes anything.
    let refused = verify(&[]).finish();
    let words = &refused.stderr;
    assert_eq!(refused.code, Some(3), "{words}");
    assert!(words.contains("create namespaces") && words.contains("get pods/exec"), "{words}");
    assert_eq!(cluster.left(), "");
    cluster.kubectl([
        "create",
        "clusterrolebinding",
        "tester",
        "--clusterrole",
        "redis-conformance",
        "--serviceaccount",
        "default:tester",
    ]);
    let before = cluster.kubectl(["get", "nodes,storageclasses,clusterroles", "--output", "name"]);
    let beside = cluster
        .run(&["agentsmith", "--guarantee", "BUS-4", "--format", "json"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn();
    let output = verify(&["--format", "json"]).finish();
    let beside = Finished::of(beside.expect("the program"));
    let report_of_theirs = output.json();
    for (guarantee, scenarios) in &outcomes(&report_of_theirs) {
        let fits = |(outcome, _): &(String, String)| outcome == "passed";
        assert!(!scenarios.is_empty() && scenarios.iter().all(fits), "{guarantee}: {scenarios:?}");
    }
    output.passes();
    guards_were_tried(&report_of_theirs);
    let report_beside = beside.json();
    let of_beside = outcomes(&report_beside);
    assert!(
        beside.code == Some(0) && of_beside["BUS-4"].len() == 2,
        "the run beside: {report_beside}"
    );
    assert!(
        of_beside.values().flatten().all(|(outcome, _)| outcome == "passed"),
        "the run beside: {of_beside:?}"
    );
    assert_eq!(cluster.left(), "");
    assert_eq!(
        cluster.kubectl(["get", "nodes,storageclasses,clusterroles", "--output", "name"]),
        before
    );
    let run = report_of_theirs["run"]["id"].as_str().expect("an id");
    let writes = writes(cluster, ACCOUNTS[0]);
    let outside: Vec<&Value> = writes.iter().filter(|event| !is_inside(event, run)).collect();
    assert!(
        outside.is_empty(),
        "{} of {} writes are outside of the run's namespaces: {outside:#?}",
        outside.len(),
        writes.len()
    );
    let made = writes.iter().filter(|event| event["objectRef"]["resource"] == "namespaces").count();
    assert!(made >= 4 && writes.len() >= 20, "the audit log tells of {} writes only", writes.len());
    println!("the audit log tells of {} writes, each within the run's namespaces", writes.len());
}

pub(crate) fn is_lent_a_namespace(cluster: &Cluster) {
    images_are_there(cluster);
    let role = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs/namespace-role.yaml");
    cluster.kubectl(["create", "namespace", "lent"]);
    let in_it =
        |arguments: &[&str]| cluster.kubectl([arguments, &["--namespace", "lent"]].concat());
    in_it(&["apply", "--filename", role.to_str().expect("text")]);
    in_it(&["create", "serviceaccount", "guest"]);
    in_it(&[
        "create",
        "rolebinding",
        "guest",
        "--role",
        "redis-conformance",
        "--serviceaccount",
        "lent:guest",
    ]);
    let sees = "redis-conformance-sees";
    cluster.kubectl([
        "create",
        "clusterrolebinding",
        "guest",
        "--clusterrole",
        sees,
        "--serviceaccount",
        "lent:guest",
    ]);
    in_it(&["create", "configmap", "theirs", "--from-literal", "a=b"]);
    let (theirs, context) =
        (kubeconfig(cluster, "lent", "guest"), format!("kind-{}", cluster.name));
    let guarded = set(cluster, "guarded", |redis| redis + GUARDS);
    let verify = || {
        let mut command = cluster.program(&["verify", &guarded, "--guarantee", "GEN-2"]);
        command.args([
            "--target",
            "cluster",
            "--namespace",
            "lent",
            "--context",
            &context,
            "--kubeconfig",
            &theirs,
        ]);
        command.args(["--format", "json", "--evidence"]).arg(cluster.evidence());
        command
    };
    let refused = |what: &str| {
        let output = verify().finish();
        let words = &output.stderr;
        assert!(output.code == Some(3) && words.contains(what), "{words}");
    };
    let everything = || {
        let kinds = "deployments,replicasets,pods,services,configmaps,persistentvolumeclaims,secrets,serviceaccounts,roles,rolebindings";
        in_it(&["get", kinds, "--output", "name"])
            .lines()
            .map(ToOwned::to_owned)
            .collect::<BTreeSet<String>>()
    };
    in_it(&["create", "deployment", "work", "--image", "theirs", "--replicas", "0"]);
    refused("namespace lent holds Deployment work;");
    in_it(&["delete", "deployment", "work", "--cascade=foreground"]);
    let before = everything();
    let output = verify().finish();
    let report = output.json();
    guards_were_tried(&report);
    let outcomes = outcomes(&report);
    // The second comes after the first, under the same names.
    assert!(
        outcomes["GEN-2"].len() == 2
            && outcomes["GEN-2"].iter().all(|(outcome, _)| outcome == "passed"),
        "{outcomes:?}"
    );
    let words = &output.stderr;
    assert_eq!((output.code, everything()), (Some(0), before.clone()), "{words}");

    let mut killed =
        verify().stdout(Stdio::null()).stderr(Stdio::null()).spawn().expect("the program");
    until("a pod of the set to be in the namespace", || {
        assert!(
            killed.try_wait().expect("a child").is_none(),
            "the run has ended before it could be killed"
        );
        everything().iter().any(|name| name.starts_with("pod/redis-"))
    });
    killed.kill().expect("killed");
    killed.wait().expect("ended");
    refused("namespace lent is in use by run");
    cluster.program(&["clean"]).finish().passes();
    assert_eq!((everything(), cluster.journals().len()), (before, 0));

    let writes = writes(cluster, ACCOUNTS[1]);
    let is_inside = |event: &&Value| {
        let object = &event["objectRef"];
        object["namespace"] == "lent"
            || object["resource"]
                .as_str()
                .is_some_and(|resource| resource.starts_with("selfsubject"))
    };
    let inside = writes.iter().filter(is_inside).count();
    assert!(
        inside == writes.len() && inside >= 20,
        "{inside} of {} writes are in the namespace: {writes:#?}",
        writes.len()
    );
    println!("the audit log tells of {inside} writes, each within the namespace that was lent");
}

/// Whether a policy is enforced is the cluster's affair, and needs modules of the machine's kernel;
/// that it was found out is ours.
fn guards_were_tried(report: &Value) {
    let remarks: Vec<&str> =
        report["remarks"].as_array().expect("remarks").iter().filter_map(Value::as_str).collect();
    let told: Vec<&&str> = remarks.iter().filter(|remark| remark.contains("enforce")).collect();
    assert!(
        told.iter()
            .all(|remark| remark.contains("NetworkPolicy")
                && !remark.contains("could not be found out")),
        "{told:#?}"
    );
    println!(
        "network policies are {}",
        if told.is_empty() { "enforced" } else { "not enforced here" }
    );
}

/// A kubeconfig whose user is the service account.
pub(crate) fn kubeconfig(cluster: &Cluster, namespace: &str, account: &str) -> String {
    let token =
        cluster.kubectl(["create", "token", account, "--namespace", namespace, "--duration", "2h"]);
    let config = cluster.kubectl(["config", "view", "--raw", "--minify", "--output", "json"]);
    let mut config: Value = serde_json::from_str(&config).expect("a kubeconfig");
    config["users"][0]["user"] = json!({ "token": token.trim() });
    let path = cluster.folder.path().join(account);
    fs::write(&path, config.to_string()).expect("written");
    path.to_str().expect("text").to_owned()
}

/// The configuration `ci/kind.yaml` with an API server that writes down who writes what; files that
/// it needs go to the folder.
pub(crate) fn audited(folder: &Path) -> PathBuf {
    let writes = ["create", "update", "patch", "delete", "deletecollection"];
    let policy = json!({
        "apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived", "ResponseStarted"],
        "rules": [{ "level": "Metadata", "users": ACCOUNTS, "verbs": writes }, { "level": "None" }],
    });
    let (host, config) = (folder.join("audit.yaml"), folder.join("kind.yaml"));
    fs::write(&host, policy.to_string()).expect("written");
    let mut text = include_str!("../../ci/kind.yaml").to_owned();
    for (line, below) in [
        (
            "  - role: control-plane\n",
            format!(
                "    extraMounts: [{{ hostPath: {}, containerPath: {POLICY} }}]\n",
                host.display()
            ),
        ),
        // Each version of kubeadm's configuration has its own form of a list.
        (
            "        default-not-ready-toleration-seconds: \"10\"\n",
            format!("        audit-policy-file: {POLICY}\n        audit-log-path: \"-\"\n"),
        ),
        (
            "        - name: default-not-ready-toleration-seconds\n          value: \"10\"\n",
            format!(
                "        - {{ name: audit-policy-file, value: {POLICY} }}\n        - {{ name: audit-log-path, value: \"-\" }}\n"
            ),
        ),
    ] {
        assert_eq!(text.matches(line).count(), 1, "ci/kind.yaml has {line:?} in one place");
        text = text.replace(line, &format!("{line}{below}"));
    }
    fs::write(&config, text).expect("written");
    config
}

/// The writes of a service account that succeeded or were refused, as the audit log tells them.
fn writes(cluster: &Cluster, account: &str) -> Vec<Value> {
    let (node, log) = (
        format!("{}-control-plane", cluster.name),
        "cat /var/log/pods/kube-system_kube-apiserver-*/kube-apiserver/*.log",
    );
    let text = Command::new("docker").args(["exec", &node, "sh", "-c", log]).succeeds();
    // Each line of a container's log begins with its time, its stream and whether it is whole.
    let events = text
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line.splitn(4, ' ').nth(3)?).ok());
    events
        .filter(|event| event["kind"] == "Event" && event["user"]["username"] == account)
        .collect()
}

/// A namespace of the run, something in one, or a question about oneself, which leaves nothing.
fn is_inside(event: &Value, run: &str) -> bool {
    let object = &event["objectRef"];
    let place =
        object["namespace"].as_str().or_else(|| object["name"].as_str()).unwrap_or_default();
    let last = run.rsplit('-').next().expect("a run has an id");
    place.contains(&format!("-{last}-"))
        || place.ends_with(run)
        || object["resource"].as_str().is_some_and(|resource| resource.starts_with("selfsubject"))
}
