//! The pods and the clients of a run leave the servers of others alone.

use crate::{
    cluster::{Cluster, until},
    existing::images_are_there,
    guest::{apply, as_tester, gateway, system},
    refusals::set,
};
use redis_conformance_testing::{Finish as _, Finished};
use std::{
    collections::BTreeSet,
    fs,
    io::{BufRead as _, BufReader},
    net::TcpListener,
    process::Command,
    sync::mpsc,
    thread,
};

/// The address of the Service in `staging.yaml`.
const STAGING: &str = "10.96.0.77:6379";

fn fixture(name: &str) -> String {
    let path = format!("{}/fixtures/neighbour/{name}.yaml", env!("CARGO_MANIFEST_DIR"));
    fs::read_to_string(path).expect("a fixture")
}

/// Another team's Redis on the same cluster.
struct Staging<'c> {
    cluster: &'c Cluster,
}

impl<'c> Staging<'c> {
    fn seeded(cluster: &'c Cluster) -> Self {
        images_are_there(cluster);
        apply(cluster, &fixture("staging"));
        let staging = Self { cluster };
        staging.scale(1);
        staging.send("flushall");
        staging.send("mset order:1 paid order:2 open");
        staging.send("config resetstat");
        staging
    }

    fn kubectl(&self, words: &str) -> String {
        self.cluster.kubectl(["--namespace", "staging"].into_iter().chain(words.split(' ')))
    }

    fn scale(&self, replicas: u8) {
        self.kubectl(&format!("scale statefulset/redis --replicas {replicas}"));
        self.kubectl("rollout status statefulset/redis");
    }

    fn send(&self, command: &str) -> String {
        self.kubectl(&format!("exec redis-0 -- redis-cli {command}"))
    }

    fn keys(&self) -> BTreeSet<String> {
        self.send("keys *").lines().map(ToOwned::to_owned).collect()
    }

    #[track_caller]
    fn assert_untouched(&self) {
        assert_eq!(Vec::from_iter(self.keys()), ["order:1", "order:2"]);
        assert_eq!(self.send("get order:1").trim(), "paid");
        assert_eq!(self.send("acl users").trim(), "default");
        assert!(self.send("role").starts_with("master"));
    }

    #[track_caller]
    fn assert_never_reached(&self) {
        let stats = self.send("info stats");
        // The one connection is that of this question.
        assert!(stats.contains("total_connections_received:1\r"), "{stats}");
        self.assert_untouched();
    }
}

fn delete_pod(cluster: &Cluster, name: &str) -> Command {
    as_tester(cluster, &[&set(cluster, name, |_| fixture(name)), "--event", "pod-deleted"])
}

pub(crate) fn sentinels_leave_staging_alone(cluster: &Cluster) {
    let staging = Staging::seeded(cluster);
    let by_name = "redis.staging.svc.cluster.local";
    let mut command = delete_pod(cluster, "sentinels-take-over-staging");
    command.finish().on_one_line().is(4, &[by_name]);
    staging.assert_never_reached();

    // Sentinels that reached staging would now give it one of their own replicas as its master.
    let run = command.spawn().expect("the program");
    until("the Sentinels to run", || {
        let pods =
            cluster.kubectl(["get", "pods", "--all-namespaces", "--selector", "app=sentinel"]);
        pods.matches("Running").count() == 3
    });
    staging.scale(0);
    staging.kubectl("wait pod/redis-0 --for delete");
    staging.scale(1);
    Finished::of(run).on_one_line().is(4, &[by_name]);
    staging.assert_never_reached();
}

pub(crate) fn a_fixed_address_is_not_reached(cluster: &Cluster) {
    let staging = Staging::seeded(cluster);
    delete_pod(cluster, "fixed-cluster-ip").finish().on_one_line().is(4, &[STAGING]);
    staging.assert_never_reached();
}

pub(crate) fn jobs_leave_staging_alone(cluster: &Cluster) {
    let staging = Staging::seeded(cluster);
    for name in ["job-flushes-staging", "namespace-from-variable"] {
        delete_pod(cluster, name).finish().on_one_line().is(4, &[STAGING]);
    }

    set(cluster, "initialised/k8s", |_| fixture("namespace-from-variable"));
    let folder = cluster.folder.path().join("initialised");
    cluster.program(&["init", "k8s"]).current_dir(&folder).succeeds();
    as_tester(cluster, &[]).current_dir(folder).finish().on_one_line().is(4, &[STAGING]);
    staging.assert_never_reached();
}

const FLUSH_BY_ALIAS: &str = r#"Feature: Aliases
  @SHOP-1
  Rule: The cache can be cleared
    Scenario: it is flushed
      Given Redis runs
      When "FLUSHALL" is sent to the Service "alias"
      Then the answer is "OK"
"#;

const ALIAS: &str = "---
{ apiVersion: v1, kind: Service, metadata: { name: alias, namespace: shop },
  spec: { type: ExternalName, externalName: redis.staging.svc.cluster.local, ports: [{ port: 6379 }] } }
";

pub(crate) fn clients_write_only_to_the_run(cluster: &Cluster) {
    let staging = Staging::seeded(cluster);
    let proxied = fixture("proxy-leads-to-staging");
    // This run also puts the proxy's image on the node.
    let own = set(cluster, "own-proxy", |_| proxied.replace("${NAMESPACE}", "staging"));
    let through_own = cluster.run(&[&own, "--event", "pod-deleted", "--allow-network"]).finish();
    through_own.on_one_line().is(0, &["keeps all"]);

    let alias = system(cluster, "alias", FLUSH_BY_ALIAS, |redis| redis + ALIAS);
    delete_pod(cluster, "proxy-leads-to-staging").finish().on_one_line().is(4, &[STAGING]);
    as_tester(cluster, &["shop"]).current_dir(&alias).finish().on_one_line().is(4, &[STAGING]);
    staging.assert_never_reached();

    let refused = "our clients write only to pods of the run";
    let open = delete_pod(cluster, "proxy-leads-to-staging").arg("--allow-network").finish();
    open.on_one_line().is(4, &[refused, "proxy.staging"]);
    let open = as_tester(cluster, &["shop", "--allow-network"]).current_dir(alias).finish();
    open.on_one_line().is(4, &[refused, STAGING]);
    staging.assert_untouched();
}

const DELETIONS: &str = "Feature: Escapes
  @SHOP-1
  Rule: Redis comes back
    Scenario: it is deleted in both ways
      Given Redis runs
      And clients have written keys
      When Redis is deleted
      Then Redis recovers within 90 seconds
      When Redis is force-deleted
      Then Redis recovers within 90 seconds
      And no acknowledged writes are lost
";

/// The keys that `escapes.yaml` tries to set.
const ATTEMPTS: [&str; 9] = [
    "init-at-once",
    "init-later",
    "job-at-once",
    "job-later",
    "post-start",
    "pre-stop",
    "pre-stop-later",
    "probe",
    "worker",
];

/// Listens on Docker's network. Returns its address, and the key of each `SET` that arrives.
fn listen(cluster: &Cluster) -> (String, mpsc::Receiver<String>) {
    let listener = TcpListener::bind((gateway(cluster), 0)).expect("a port");
    let address = listener.local_addr().expect("an address").to_string();
    let (sender, keys) = mpsc::channel();
    thread::spawn(move || {
        for connection in listener.incoming() {
            let mut lines = BufReader::new(connection.expect("a connection")).lines();
            let key = lines.nth(4).and_then(Result::ok).unwrap_or_default();
            if sender.send(key).is_err() {
                return;
            }
        }
    });
    (address, keys)
}

pub(crate) fn nothing_gets_out(cluster: &Cluster) {
    let staging = Staging::seeded(cluster);
    let pod = staging.kubectl("get pod redis-0 --output jsonpath={.status.podIP}");
    let (listener, arrivals) = listen(cluster);
    let destinations = format!("{pod}:6379 redis.staging.svc.cluster.local:6379 {listener}");
    let escapes = fixture("escapes").replace("DESTINATIONS", &destinations);
    let folder = system(cluster, "escapes", DELETIONS, |_| escapes);
    let config = "systems: { shop: { features: shop.feature, manifests: k8s } }";
    fs::write(folder.join("redis-conformance.yaml"), config).expect("written");
    let mut command = cluster.run(&["shop"]);
    command.current_dir(folder);

    command.finish().on_one_line().is(0, &["the one guarantee holds", "at the forced deletion"]);
    assert_eq!(Vec::from_iter(arrivals.try_iter()), [""; 0]);
    staging.assert_never_reached();

    // The same attempts all arrive in an open network.
    command.arg("--allow-network").finish().passes();
    let at_listener = BTreeSet::from_iter(arrivals.try_iter());
    let at_staging = staging.keys();
    for attempt in ATTEMPTS {
        assert!(at_listener.contains(attempt) && at_staging.contains(attempt), "{attempt}");
    }
}

pub(crate) fn nothing_starts_in_an_open_network(cluster: &Cluster) {
    let staging = Staging::seeded(cluster);
    let on_the_node = set(cluster, "on-the-node", |redis| {
        redis.replace("containers:", "hostNetwork: true\n      containers:")
    });
    let output = cluster.run(&[&on_the_node, "--event", "pod-deleted"]).finish();
    output.on_one_line().is(3, &["hostNetwork", "--allow-network"]);

    // Without its agent, the network plugin learns of no new policy.
    let select_nodes = |selector: &str| {
        let patch =
            format!(r#"{{"spec":{{"template":{{"spec":{{"nodeSelector":{selector}}}}}}}}}"#);
        cluster.kubectl(["-n", "kube-system", "patch", "daemonset", "kindnet", "--patch", &patch]);
    };
    let agents = ["-n", "kube-system", "get", "pods", "--selector", "app=kindnet", "-o", "name"];
    let has_agent = || !cluster.kubectl(agents).is_empty();
    select_nodes(r#"{"none":"none"}"#);
    until("the plugin's agent to end", || !has_agent());
    let output = delete_pod(cluster, "job-flushes-staging").finish();
    select_nodes(r#"{"none":null}"#);
    until("the plugin's agent to run", has_agent);

    output.on_one_line().is(3, &["cannot be closed", "nothing was started", "--allow-network"]);
    staging.assert_never_reached();
}
