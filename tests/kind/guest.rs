//! A run on an existing cluster changes nothing outside its namespaces, and fits the cluster's rules.

use crate::{
    cluster::{Cluster, until},
    existing::{images_are_there, kubeconfig},
    refusals::set,
};
use redis_conformance_images::CLIENT_IMAGE;
use redis_conformance_testing::{
    Finish as _, Finished,
    registry::{LOGIN, Registry},
};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    convert::identity,
    fs,
    net::TcpListener,
    path::PathBuf,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

const CLAIM: &str = "persistentVolumeClaim: { claimName: data }";
const HOST_PATH: &str = "hostPath: { path: /srv/shop, type: DirectoryOrCreate }";

/// Fields of a pod that reach its node.
const ON_THE_NODE: &str = "hostNetwork: true
      hostPID: true
      initContainers:
        - { name: tune, image: 'redis:7-alpine', securityContext: { privileged: true },
            command: [sh, -c, 'echo 4711 > /proc/sys/net/core/somaxconn'] }";

/// Objects that reach the whole cluster, or beyond it.
const FOR_THE_CLUSTER: &str = "---
{ apiVersion: v1, kind: Service, metadata: { name: public, namespace: shop },
  spec: { type: LoadBalancer, externalIPs: [192.0.2.1], selector: { app: redis }, ports: [{ port: 6379 }] } }
---
{ apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: rancher.io/local-path,
  metadata: { name: fast, annotations: { storageclass.kubernetes.io/is-default-class: 'true' } } }
---
{ apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: { name: redis },
  roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: view },
  subjects: [{ kind: ServiceAccount, name: default, namespace: shop }] }
";

const QUOTA: &str =
    "{ apiVersion: v1, kind: ResourceQuota, metadata: { name: team, namespace: shop },
  spec: { hard: { limits.memory: 1Gi, limits.cpu: '2' } } }";

/// Adds fields to the pod of `ci/bench/redis.yaml`.
fn with_pod_fields(redis: &str, fields: &str) -> String {
    redis.replace("containers:", &format!("{fields}\n      containers:"))
}

fn with_limits(redis: &str, limits: &str) -> String {
    redis.replace("args:", &format!("resources: {{ limits: {limits} }}\n          args:"))
}

fn with_class(redis: &str, class: &str) -> String {
    redis.replace("accessModes:", &format!("storageClassName: {class}, accessModes:"))
}

pub(crate) fn apply(cluster: &Cluster, manifests: &str) {
    let file = cluster.folder.path().join("applied.yaml");
    // kubectl takes a file that begins with a brace for JSON.
    fs::write(&file, format!("---\n{manifests}")).expect("written");
    cluster.kubectl(["apply", "--filename", file.to_str().expect("text")]);
}

pub(crate) fn on_node(cluster: &Cluster, script: &str) -> String {
    let node = format!("{}-control-plane", cluster.name);
    Command::new("docker").args(["exec", &node, "sh", "-c", script]).succeeds()
}

/// Returns this machine's address on Docker's network.
pub(crate) fn gateway(cluster: &Cluster) -> String {
    let node = format!("{}-control-plane", cluster.name);
    let field = "{{.NetworkSettings.Networks.kind.Gateway}}";
    Command::new("docker").args(["inspect", "--format", field, &node]).succeeds().trim().to_owned()
}

/// Returns the kubeconfig of a user who has only the documented role.
fn tester(cluster: &Cluster) -> String {
    images_are_there(cluster);
    let binding = "---
{ apiVersion: v1, kind: ServiceAccount, metadata: { name: tester, namespace: default } }
---
{ apiVersion: rbac.authorization.k8s.io/v1, kind: ClusterRoleBinding, metadata: { name: tester },
  roleRef: { apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: redis-conformance },
  subjects: [{ kind: ServiceAccount, name: tester, namespace: default }] }";
    apply(cluster, &[include_str!("../../docs/cluster-role.yaml"), binding].concat());
    kubeconfig(cluster, "default", "tester")
}

/// `verify` with these arguments, with the documented role.
pub(crate) fn as_tester(cluster: &Cluster, arguments: &[&str]) -> Command {
    let mut command = cluster.program(&["verify", "-v"]);
    command
        .args(arguments)
        .args(["--target", "cluster", "--context", &format!("kind-{}", cluster.name)])
        .arg("--evidence")
        .arg(cluster.evidence())
        .env("KUBECONFIG", tester(cluster))
        .env("COLUMNS", "1000")
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

fn delete_pod(cluster: &Cluster, set: &str) -> Command {
    as_tester(cluster, &[set, "--event", "pod-deleted"])
}

/// Writes the system `shop` with these manifests and this feature, and returns its folder.
pub(crate) fn system(
    cluster: &Cluster,
    name: &str,
    feature: &str,
    change: impl FnOnce(String) -> String,
) -> PathBuf {
    set(cluster, &format!("{name}/k8s"), change);
    let folder = cluster.folder.path().join(name);
    let config = "systems: { shop: { features: shop.feature, manifests: k8s, start: [] } }";
    fs::write(folder.join("redis-conformance.yaml"), config).expect("written");
    fs::write(folder.join("shop.feature"), feature).expect("written");
    folder
}

/// Describes all that is outside the namespaces of runs: objects, and the node's files and ports.
fn outside(cluster: &Cluster) -> BTreeSet<String> {
    // Kubernetes changes these by itself, or creates them for each Service.
    let changing = ["componentstatuses", "events", "ipaddresses", "leases"];
    let kinds = cluster.kubectl(["api-resources", "--verbs", "list", "--output", "name"]);
    let kinds: Vec<&str> =
        kinds.lines().filter(|kind| !changing.iter().any(|name| kind.starts_with(name))).collect();

    let mut state = BTreeSet::new();
    for object in cluster.objects(&[&kinds.join(","), "--all-namespaces"]) {
        let Value::Object(metadata) = &object["metadata"] else { continue };
        let place = metadata.get("namespace").unwrap_or(&metadata["name"]).as_str().expect("text");
        let is_ours = (metadata.contains_key("namespace") || object["kind"] == "Namespace")
            && (place.starts_with("shop-") || place.starts_with("redis-conformance-"));
        let is_for_our_claim = metadata["name"].as_str().is_some_and(|name| name.contains("pvc-"));
        if !is_ours && !is_for_our_claim {
            let content = [&object["kind"], &metadata["name"], &object["spec"], &object["data"]];
            state.insert(json!([content, metadata.get("annotations")]).to_string());
        }

        let is_public = object["kind"] == "Service"
            && (object["spec"]["type"] != "ClusterIP" || !object["spec"]["externalIPs"].is_null());
        assert!(!is_public, "{object}");
    }

    let script = "find /srv -type f -exec md5sum {} +; cat /proc/sys/net/core/somaxconn
        cat /proc/net/tcp* | grep ' 0A ' | tr -s ' ' | cut -d ' ' -f 3";
    state.extend(on_node(cluster, script).lines().map(ToOwned::to_owned));
    state
}

pub(crate) fn changes_nothing_outside(cluster: &Cluster) {
    let worst = set(cluster, "worst", |redis| {
        with_pod_fields(&redis.replace(CLAIM, HOST_PATH), ON_THE_NODE) + FOR_THE_CLUSTER
    });
    let mut command = delete_pod(cluster, &worst);
    // The run holds back even if its user may do anything.
    command.env("KUBECONFIG", cluster.kubeconfig());
    on_node(cluster, "mkdir -p /srv/shop && echo paid > /srv/shop/orders");
    let before = outside(cluster);
    let assert_unchanged = || {
        let now = outside(cluster);
        assert!(now == before, "{:#?}", now.symmetric_difference(&before));
    };

    let mut run = command.spawn().expect("the program");
    let mut polls_beside_redis = 0;
    until("the run to end", || {
        let has_redis =
            cluster.kubectl(["get", "pods", "--all-namespaces", "--selector", "app=redis"]);
        polls_beside_redis += usize::from(has_redis.contains("Running"));
        assert_unchanged();
        run.try_wait().expect("a child").is_some()
    });
    assert_unchanged();
    assert!(polls_beside_redis > 0);

    let remarks = ["is a ClusterIP", "StorageClass fast", "/var/tmp/redis-conformance-"];
    Finished::of(run).on_one_line().is(0, &remarks);
    assert!(on_node(cluster, "find /var/tmp/redis-conformance-*").contains("/srv/shop/appendonly"));
    on_node(cluster, "rm -r /var/tmp/redis-conformance-*");
}

pub(crate) fn has_its_own_host_folders(cluster: &Cluster) {
    let pinned = set(cluster, "pinned", |redis| redis.replace(CLAIM, HOST_PATH));
    let events = ["pod-deleted", "container-killed", "container-terminated", "rollout"];
    let events = events.map(|event| ["--event", event]);
    cluster.run(&[&pinned]).args(events.as_flattened()).finish().passes();
    assert!(!on_node(cluster, "find /srv /var/tmp").contains("appendonly"));
}

pub(crate) fn names_or_deletes_a_retained_volume(cluster: &Cluster) {
    apply(
        cluster,
        "{ apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: { name: keep },
           provisioner: rancher.io/local-path, volumeBindingMode: WaitForFirstConsumer, reclaimPolicy: Retain }",
    );
    let kept = set(cluster, "kept", |redis| with_class(&redis, "keep"));
    let retained = || {
        let mut volumes = cluster.objects(&["persistentvolumes"]);
        volumes.retain(|volume| volume["spec"]["persistentVolumeReclaimPolicy"] == "Retain");
        volumes
    };

    delete_pod(cluster, &kept).env("KUBECONFIG", cluster.kubeconfig()).finish().passes();
    assert_eq!(retained().len(), 0);
    let output = delete_pod(cluster, &kept).finish();
    let name = retained()[0]["metadata"]["name"].as_str().expect("a name").to_owned();
    output.on_one_line().is(0, &[&format!("PersistentVolume {name} stays")]);
}

/// Neither an unclaimed volume of the claim's class, nor the secrets of a CSI driver.
pub(crate) fn takes_no_volume_of_others(cluster: &Cluster) {
    apply(
        cluster,
        "{ apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: { name: spare },
           provisioner: rancher.io/local-path, volumeBindingMode: WaitForFirstConsumer }
---
{ apiVersion: v1, kind: PersistentVolume, metadata: { name: orders },
  spec: { storageClassName: spare, accessModes: [ReadWriteOnce], capacity: { storage: 9Gi }, hostPath: { path: /srv/orders } } }",
    );
    let spare = set(cluster, "spare", |redis| {
        let store = "volumes: [{ name: store, csi: { driver: secrets-store.csi.k8s.io } }, ";
        with_class(&redis, "spare")
            .replace("volumes: [", store)
            .replace("volumeMounts: [", "volumeMounts: [{ name: store, mountPath: /store }, ")
    });

    let output = delete_pod(cluster, &spare).finish();
    let phase = cluster.kubectl(["get", "pv", "orders", "--output", "jsonpath={.status.phase}"]);
    cluster.kubectl(["delete", "pv", "orders"]);
    assert_eq!(phase, "Available");
    output.on_one_line().is(0, &["the cluster's class standard stands in", "csi: an empty folder"]);
}

/// Starts a registry that wants a login, with the images of Redis and of the client. Also returns
/// the Secret `login` for this namespace.
fn private_registry(cluster: &Cluster, namespace: &str) -> (Registry, Value) {
    images_are_there(cluster);
    let is_private = true;
    let registry = Registry::start_at(&gateway(cluster), is_private);
    let host = &registry.host;
    on_node(
        cluster,
        &format!(
            r#"set -e; mkdir -p /etc/containerd/certs.d/{host}
            echo 'server = "http://{host}"' > /etc/containerd/certs.d/{host}/hosts.toml
            for image in redis:7-alpine {CLIENT_IMAGE}:latest; do
              ctr -n k8s.io images push --local --plain-http --user "$(echo {LOGIN} | base64 -d)" \
                {host}/library/$image docker.io/library/$image
            done"#
        ),
    );

    let login = json!({
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": { "name": "login", "namespace": namespace },
        "type": "kubernetes.io/dockerconfigjson",
        "stringData": { ".dockerconfigjson": json!({ "auths": { host: { "auth": LOGIN } } }).to_string() },
    });
    (registry, login)
}

/// The images of Redis and of the client are both in a registry that wants a login.
pub(crate) fn pulls_with_a_login(cluster: &Cluster) {
    let (registry, login) = private_registry(cluster, "shop");
    let host = &registry.host;
    let private = set(cluster, "private", |redis| {
        let redis = redis.replace("redis:7-alpine", &format!("{host}/library/redis:7-alpine"));
        format!("{}---\n{login}", with_pod_fields(&redis, "imagePullSecrets: [{ name: login }]"))
    });
    let client = ["--client-image", &format!("{host}/library/{CLIENT_IMAGE}")];
    delete_pod(cluster, &private).args(client).finish().passes();
}

const KILL: &str = "Feature: Baskets
  @SHOP-1
  Rule: Customers keep their baskets when Redis restarts
    Scenario: Redis is killed
      Given Redis runs
      And clients have written keys
      When Redis is killed
      Then Redis recovers within 60 seconds
      And no acknowledged writes are lost
";

const SCALED_APPLICATION: &str = "---
{ apiVersion: apps/v1, kind: Deployment, metadata: { name: web, namespace: shop },
  spec: { selector: { matchLabels: { app: web } },
    template: { metadata: { labels: { app: web } }, spec: { containers: [{ name: web, image: 'registry.invalid/web:1' }] } } } }
---
{ apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: { name: web, namespace: shop },
  spec: { scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: web }, maxReplicas: 3 } }
";

pub(crate) fn leaves_out_an_autoscaler(cluster: &Cluster) {
    let folder = system(cluster, "scaled", KILL, |redis| redis + SCALED_APPLICATION);
    let mut command = as_tester(cluster, &["shop", "--strict"]);
    let texts = ["the one guarantee holds", "this user may not create it"];
    command.current_dir(folder).finish().on_one_line().is(0, &texts);
}

/// With a proxy for other hosts, two kubeconfigs, and a second kind `NetworkPolicy` as of Calico.
pub(crate) fn connects_as_kubectl(cluster: &Cluster) {
    apply(
        cluster,
        "{ apiVersion: apiextensions.k8s.io/v1, kind: CustomResourceDefinition,
           metadata: { name: networkpolicies.crd.example.org },
           spec: { group: crd.example.org, scope: Namespaced, names: { kind: NetworkPolicy, plural: networkpolicies },
             versions: [{ name: v1, served: true, storage: true, schema: { openAPIV3Schema: { type: object } } }] } }",
    );
    let closed = set(cluster, "closed", |redis| {
        redis
            + "---\n{ apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: { name: \
               closed, namespace: shop }, spec: { podSelector: {} } }"
    });
    let other = cluster.folder.path().join("other");
    fs::write(&other, "contexts: [{ name: other, context: { cluster: other } }]").expect("written");
    let silent_proxy = TcpListener::bind("127.0.0.1:0").expect("a port");

    let mut with_role = delete_pod(cluster, &closed);
    with_role.env("KUBECONFIG", format!("{}:{}", other.display(), tester(cluster)));
    let mut as_administrator = delete_pod(cluster, &closed);
    as_administrator.env("KUBECONFIG", cluster.kubeconfig());
    let on_kind = cluster.run(&[&closed, "--event", "pod-deleted"]);

    let proxy = format!("http://{}", silent_proxy.local_addr().expect("an address"));
    for mut command in [with_role, as_administrator, on_kind] {
        command.env("HTTPS_PROXY", &proxy).env("NO_PROXY", "127.0.0.1,localhost,");
        command.finish().passes();
    }
}

pub(crate) fn leaves_out_what_the_role_forbids(cluster: &Cluster) {
    apply(
        cluster,
        "{ apiVersion: scheduling.k8s.io/v1, kind: PriorityClass, metadata: { name: high }, value: 9 }",
    );
    let forbidden = set(cluster, "forbidden", |redis| {
        let redis = with_pod_fields(&with_class(&redis, "fast"), "priorityClassName: high");
        format!("{redis}---\n{QUOTA}")
    });
    let remarks = [
        "the cluster's class high is used",
        "the cluster's class standard stands in",
        "this user may not create it",
    ];
    delete_pod(cluster, &forbidden).finish().on_one_line().is(0, &remarks);
}

pub(crate) fn fits_a_quota(cluster: &Cluster) {
    cluster.kubectl(["create", "namespace", "limited"]);
    apply(cluster, &QUOTA.replace("shop", "limited"));
    let limited =
        set(cluster, "limited", |redis| with_limits(&redis, "{ cpu: 500m, memory: 128Mi }"));
    delete_pod(cluster, &limited).args(["--namespace", "limited"]).finish().passes();

    let own = set(cluster, "own-quota", |redis| {
        format!("{}---\n{QUOTA}", with_limits(&redis, "{ cpu: 500m, memory: 128Mi }"))
    });
    cluster.run(&[&own, "--event", "pod-deleted"]).finish().passes();
}

pub(crate) fn names_a_missing_default_class(cluster: &Cluster) {
    let mut command = delete_pod(cluster, &set(cluster, "plain", identity));
    let mark = |value| {
        let annotation = format!("storageclass.kubernetes.io/is-default-class={value}");
        cluster.kubectl(["annotate", "--overwrite", "storageclass", "standard", &annotation]);
    };
    mark(false);
    let output = command.finish();
    mark(true);
    output.on_one_line().is(4, &["the cluster has no default storage class"]);
}

pub(crate) fn waits_for_an_autoscaler(cluster: &Cluster) {
    // Without an autoscaler, a pod without a node gets half of this.
    const LATE: Duration = Duration::from_secs(45);

    let late = set(cluster, "late", |redis| with_limits(&redis, "{ example.org/room: 1 }"));
    let mut run = delete_pod(cluster, &late).spawn().expect("the program");
    let mut pending_since = None;
    until("the pod to be pending for long", || {
        let pods = cluster.kubectl(["get", "pods", "--all-namespaces", "--selector", "app=redis"]);
        let is_late = pods.contains("Pending")
            && pending_since.get_or_insert_with(Instant::now).elapsed() > LATE;
        is_late || run.try_wait().expect("a child").is_some()
    });

    let node = format!("{}-control-plane", cluster.name);
    let room = r#"{ "status": { "capacity": { "example.org/room": "9" } } }"#;
    cluster.kubectl(["patch", "node", &node, "--subresource", "status", "--patch", room]);
    Finished::of(run).passes();
}

/// With a tool that BusyBox lacks, in an image of another version that has a digest.
pub(crate) fn has_the_stand_ins_of_this_machine(cluster: &Cluster) {
    let image = format!("redis:7.2.1-alpine@sha256:{}", "1".repeat(64));
    let look_up = "initContainers: [{ name: look-up, image: 'redis:7-alpine', command: [getent, hosts, localhost] }]";
    let pinned = set(cluster, "digest", |redis| {
        with_pod_fields(&redis, look_up).replace("redis:7-alpine", &image)
    });
    let mut command = cluster.run(&[&pinned, "--event", "pod-deleted", "-v"]);
    command.env("REDIS_CONFORMANCE_WITHOUT_REGISTRY", "1");
    command.finish().on_one_line().is(0, &["runs in its place"]);
}

pub(crate) fn kills_and_terminates(cluster: &Cluster) {
    let redis = set(cluster, "plain", identity);
    let events = ["--event", "container-killed", "--event", "container-terminated", "--strict"];
    as_tester(cluster, &[&redis])
        .args(events)
        .finish()
        .on_one_line()
        .is(0, &["shareProcessNamespace"]);
}

const FAILOVER_AND_QUORUM: &str = "Feature: Sentinels
  @SHOP-1
  Rule: A replica takes over
    Scenario: the master is stopped
      Given Redis runs
      And clients keep writing keys
      When the master is stopped
      Then another Redis is master within 60 seconds

  @SHOP-2
  Rule: Without a quorum there is no failover
    Scenario: the Sentinels are cut off
      Given Redis runs
      When the Sentinels are cut off from each other
      And the master is stopped
      Then the same Redis stays master for twice as long as a failover takes
";

/// Makes the cluster's DNS answer at once for outside names. Without a network their lookups time
/// out, and a Sentinel stalls while it looks for a master that is gone.
fn refuse_outside_names(cluster: &Cluster) {
    let corefile = ".:53 {\n health\n ready\n kubernetes cluster.local\n}\n";
    let patch = json!({ "data": { "Corefile": corefile } }).to_string();
    let in_system =
        |words: &[&str]| cluster.kubectl([words, &["--namespace", "kube-system"]].concat());
    in_system(&["patch", "configmap", "coredns", "--patch", &patch]);
    in_system(&["rollout", "restart", "deployment/coredns"]);
    in_system(&["rollout", "status", "deployment/coredns"]);
}

pub(crate) fn stops_and_cuts_off(cluster: &Cluster) {
    refuse_outside_names(cluster);
    let sentinels = include_str!("../../fixtures/survival/control-handover/redis.yaml");
    let folder = system(cluster, "sentinels", FAILOVER_AND_QUORUM, |_| {
        sentinels.replace("redis:7.0.15", "redis:7-alpine")
    });

    let mut command = as_tester(cluster, &["shop", "--strict"]);
    command.current_dir(folder).finish().on_one_line().is(0, &["2 guarantees hold"]);
}

/// Redis is public and names no Secret, but its pods must pull the packet filter.
pub(crate) fn cuts_off_with_a_private_client_image(cluster: &Cluster) {
    refuse_outside_names(cluster);
    let (registry, login) = private_registry(cluster, "default");
    let account = "{ apiVersion: v1, kind: ServiceAccount, metadata: { name: kv },
  imagePullSecrets: [{ name: login }] }";
    let sentinels = include_str!("../../fixtures/survival/control-handover/redis.yaml");
    let folder = system(cluster, "private-filter", FAILOVER_AND_QUORUM, |_| {
        let redis = with_pod_fields(sentinels, "serviceAccountName: kv");
        format!("{}---\n{account}\n---\n{login}", redis.replace("redis:7.0.15", "redis:7-alpine"))
    });

    // Without `--allow-network`, each pod has the client image from its start.
    let client = format!("{}/library/{CLIENT_IMAGE}", registry.host);
    let arguments = ["shop", "--guarantee", "SHOP-2", "--allow-network", "--client-image", &client];
    as_tester(cluster, &arguments).current_dir(folder).finish().passes();
}

pub(crate) fn gives_no_verdict_on_a_changed_stop(cluster: &Cluster) {
    // Process 1 ignores SIGTERM, and a shell beside it cannot send the SIGKILL that would follow.
    let wrapped = set(cluster, "wrapped", |redis| {
        let command = "command: [sh, -c, 'redis-server --appendonly yes; true']";
        with_pod_fields(&redis, "terminationGracePeriodSeconds: 3")
            .replace(r#"args: [--appendonly, "yes"]"#, command)
    });
    let terminated = as_tester(cluster, &[&wrapped, "--event", "container-terminated"]).finish();
    terminated.on_one_line().is(4, &["SIGTERM did not stop it within 3 s"]);

    // The crashed master comes back as a master, so the event also deletes a replica gracefully.
    refuse_outside_names(cluster);
    let sentinels = include_str!("../../fixtures/survival/monitor-by-name/redis.yaml");
    let by_name = set(cluster, "by-name", |_| sentinels.replace("redis:7.2", "redis:7-alpine"));
    let failover = as_tester(cluster, &[&by_name, "--event", "failover", "--strict"]).finish();
    failover.on_one_line().is(4, &["that changes process 1"]);
}
