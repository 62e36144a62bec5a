//! Each rule on a small set, and what holds for all of them.

use super::*;
use rstest::rstest;
use serde_json::json;

const REDIS: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: redis}
spec:
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      SPEC
      containers:
      - name: redis
        image: redis:7
        ports: [{containerPort: 6379}]
        MORE
---
apiVersion: v1
kind: Service
metadata: {name: redis}
spec: {selector: {app: redis}, ports: [{port: 6379}]}
";

/// A Redis with one line in its pod's specification and one in its container.
fn redis(spec: &str, container: &str) -> String {
    REDIS.replace("SPEC", spec).replace("MORE", container)
}

fn nodes() -> Vec<Value> {
    let node = |name: &str| json!({ "kind": "Node", "metadata": { "name": name, "labels": { "kubernetes.io/hostname": name, "kubernetes.io/os": "linux" } } });
    vec![node("node-1"), node("node-2")]
}

fn standard() -> Vec<Value> {
    vec![
        json!({ "kind": "StorageClass", "metadata": { "name": "standard", "annotations": { "storageclass.kubernetes.io/is-default-class": "true" } },
        "provisioner": LOCAL_PATH }),
    ]
}

fn on(text: &str, has_disks: bool) -> Completed {
    let set = ManifestSet::parse(text, "r.yaml").expect("YAML");
    complete(&set, &Surroundings { nodes: &nodes(), classes: &standard(), has_disks })
}

fn at<'c>(completed: &'c Completed, kind: &str, name: &str, pointer: &str) -> Option<&'c Value> {
    completed.set.of_kind(kind).find(|object| object.name() == name)?.at(pointer)
}

/// The text behind an entry of a Secret or ConfigMap.
fn entry(completed: &Completed, kind: &str, name: &str, entry: &str) -> Option<String> {
    let value = at(completed, kind, name, &format!("/data/{entry}"))?;
    let bytes = if kind == "Secret" {
        crate::object::json::bytes(value)?
    } else {
        value.as_str()?.as_bytes().to_vec()
    };
    String::from_utf8(bytes).ok()
}

const PASSWORD: &str =
    "env: [{name: PW, valueFrom: {secretKeyRef: {name: redis-auth, key: password}}}]";

#[test]
fn a_secret_in_no_file_is_made_and_named_once() {
    let text = redis(
        "terminationGracePeriodSeconds: 1",
        &format!("args: [--requirepass, $(PW)]\n        {PASSWORD}"),
    );
    let completed = on(&text, true);
    assert_eq!(
        completed.remarks,
        ["Secret default/redis-auth is in no file (r.yaml:15): made for this run with random \
          values"]
    );
    let password = entry(&completed, "Secret", "redis-auth", "password").expect("made");
    assert!(password.len() > 20 && password.chars().all(char::is_alphanumeric), "{password}");
    assert_eq!(completed.set.objects.last().expect("made").place.line, 15);
}

#[test]
fn an_address_leads_to_the_sets_own_redis_with_its_password() {
    let client = "---
apiVersion: v1
kind: Pod
metadata: {name: app, namespace: shop}
spec:
  containers:
  - name: app
    image: busybox
    env:
    - {name: REDIS_URL, valueFrom: {secretKeyRef: {name: app, key: redis-url}}}
    - {name: REDIS_HOST, valueFrom: {configMapKeyRef: {name: app, key: host}}}
    - {name: REDIS_PORT, valueFrom: {configMapKeyRef: {name: app, key: port}}}
";
    let completed = on(
        &(redis("hostname: a", &format!("args: [--requirepass, $(PW)]\n        {PASSWORD}"))
            + client),
        true,
    );
    let password = entry(&completed, "Secret", "redis-auth", "password").expect("made");
    assert_eq!(
        entry(&completed, "Secret", "app", "redis-url"),
        Some(format!("redis://:{password}@redis.default.svc:6379"))
    );
    assert_eq!(entry(&completed, "ConfigMap", "app", "host").as_deref(), Some("redis.default.svc"));
    assert_eq!(entry(&completed, "ConfigMap", "app", "port").as_deref(), Some("6379"));
}

#[rstest]
#[case::variables("hostname: a", "args: [--requirepass, $(REDIS_PASSWORD)]\n        envFrom: [{secretRef: {name: auth}}]", &["REDIS_PASSWORD"])]
#[case::with_a_prefix("hostname: a", "command: [sh, -c, 'echo $A_PW']\n        envFrom: [{prefix: A_, secretRef: {name: auth}}]", &["PW"])]
#[case::files_by_words("volumes: [{name: v, secret: {secretName: auth}}]", "args: [--aclfile, /etc/acl/users.acl]\n        volumeMounts: [{name: v, mountPath: /etc/acl}]", &["users.acl"])]
#[case::files_by_items("volumes: [{name: v, projected: {sources: [{secret: {name: auth, items: [{key: a, path: b}]}}]}}]", "volumeMounts: [{name: v, mountPath: /x}]", &["a"])]
#[case::one_file("volumes: [{name: v, secret: {secretName: auth}}]", "volumeMounts: [{name: v, mountPath: /x, subPath: key}]", &["key"])]
fn entries_are_found_where_they_are_used(
    #[case] spec: &str,
    #[case] container: &str,
    #[case] entries: &[&str],
) {
    let completed = on(&redis(spec, container), true);
    let data = at(&completed, "Secret", "auth", "/data").and_then(Value::as_object).expect("made");
    assert_eq!(data.keys().collect::<Vec<_>>(), entries);
}

#[rstest]
#[case::optional(
    "env: [{name: PW, valueFrom: {secretKeyRef: {name: redis-auth, key: password, optional: \
     true}}}]"
)]
#[case::optional_as_a_whole("envFrom: [{configMapRef: {name: settings, optional: true}}]")]
#[case::nothing("stdin: true")]
fn what_is_not_needed_is_not_made(#[case] container: &str) {
    let completed = on(&redis("hostname: a", container), true);
    assert_eq!((completed.remarks.as_slice(), completed.set.objects.len()), ([].as_slice(), 2));
}

#[test]
fn a_typing_error_is_asked_about_and_left_alone() {
    let secret = "---\napiVersion: v1\nkind: Secret\nmetadata: {name: redis-auht}\nstringData: \
                  {pasword: x}\n";
    let completed = on(&(redis("hostname: a", PASSWORD) + secret), true);
    assert_eq!(
        completed.remarks,
        ["r.yaml:14 asks for Secret redis-auth, which is in no file; redis-auht is: a typing \
          error?"]
    );
    let completed = on(&(redis("hostname: a", PASSWORD) + &secret.replace("auht", "auth")), true);
    assert_eq!(
        completed.remarks,
        ["r.yaml:14 asks for password of Secret redis-auth, which has none; it has pasword: a \
          typing error?"]
    );
    assert_eq!(completed.set.objects.len(), 3);
}

#[test]
fn a_sealed_secret_shows_what_is_in_it() {
    let sealed = "---\napiVersion: bitnami.com/v1alpha1\nkind: SealedSecret\nmetadata: {name: \
                  redis-auth}\nspec: {encryptedData: {password: AgB, other: AgC}}\n";
    let completed = on(&(redis("hostname: a", PASSWORD) + sealed), true);
    assert_eq!(
        completed.remarks,
        ["Secret default/redis-auth is in no file (r.yaml:14), and nothing here carries out \
          SealedSecret redis-auth (r.yaml:21): made for this run with random values"]
    );
    assert!(entry(&completed, "Secret", "redis-auth", "other").is_some());
}

fn claim(class: &str, mode: &str) -> String {
    format!(
        "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {{name: data}}\nspec:\n  \
         accessModes: [{mode}]\n  {class}\n  resources: {{requests: {{storage: 1Gi}}}}\n"
    )
}

#[rstest]
#[case::of_a_cloud("gp3", true, json!(DISK), json!({ "shared": "true" }))]
#[case::of_a_network("nfs-client", true, json!(DISK), json!({ "shared": "true", "mode": "0777" }))]
#[case::unknown("fast-ssd", true, json!(LOCAL_PATH), Value::Null)]
#[case::on_a_real_cluster("gp3", false, json!(LOCAL_PATH), Value::Null)]
fn a_class_in_no_file_behaves_as_its_name_says(
    #[case] name: &str,
    #[case] has_disks: bool,
    #[case] provisioner: Value,
    #[case] parameters: Value,
) {
    let completed = on(&claim(&format!("storageClassName: {name}"), "ReadWriteOnce"), has_disks);
    assert_eq!(at(&completed, "StorageClass", name, "/provisioner"), Some(&provisioner));
    assert_eq!(
        at(&completed, "StorageClass", name, "/parameters").cloned().unwrap_or_default(),
        parameters
    );
    assert!(
        completed.remarks[0]
            .starts_with(&format!("StorageClass {name} is in no file (r.yaml:6): ")),
        "{:?}",
        completed.remarks
    );
    assert_eq!(completed.remarks.len(), 1);
}

#[rstest]
#[case("ebs.csi.aws.com", DISK, "which this cluster does not have")]
#[case("example.com/fast", LOCAL_PATH, "which is not known")]
fn a_class_gets_a_provisioner_that_is_there(
    #[case] given: &str,
    #[case] here: &str,
    #[case] words: &str,
) {
    let class = format!(
        "---\napiVersion: storage.k8s.io/v1\nkind: StorageClass\nmetadata: {{name: \
         a}}\nprovisioner: {given}\nallowVolumeExpansion: true\n"
    );
    let completed = on(&(claim("storageClassName: a", "ReadWriteOnce") + &class), true);
    assert_eq!(at(&completed, "StorageClass", "a", "/provisioner"), Some(&json!(here)));
    assert!(
        completed.remarks[0].contains("(r.yaml:12)") && completed.remarks[0].contains(words),
        "{:?}",
        completed.remarks
    );
}

#[test]
fn a_claim_for_many_nodes_gets_storage_for_many() {
    let completed = on(&claim("volumeMode: Filesystem", "ReadWriteMany"), true);
    assert_eq!(
        at(&completed, "PersistentVolumeClaim", "data", "/spec/storageClassName"),
        Some(&json!(storage::NETWORK_CLASS))
    );
    assert_eq!(
        at(&completed, "StorageClass", storage::NETWORK_CLASS, "/parameters/shared"),
        Some(&json!("true"))
    );
    let completed = on(&claim("volumeMode: Filesystem", "ReadWriteMany"), false);
    assert_eq!(
        at(&completed, "PersistentVolumeClaim", "data", "/spec/accessModes"),
        Some(&json!(["ReadWriteOnce"]))
    );
}

#[test]
fn a_claim_in_no_file_is_made() {
    let completed = on(
        &redis(
            "volumes: [{name: data, persistentVolumeClaim: {claimName: redis-data}}]",
            "stdin: true",
        ),
        true,
    );
    assert_eq!(
        completed.remarks,
        ["PersistentVolumeClaim default/redis-data is in no file (r.yaml:9): made for this run \
          with the cluster's own class"]
    );
}

#[rstest]
#[case::no_group("securityContext: {runAsUser: 1000}", true)]
#[case::a_group("securityContext: {runAsUser: 1000, fsGroup: 1000}", false)]
#[case::root("securityContext: {runAsUser: 0}", false)]
fn a_user_without_a_group_is_named(#[case] context: &str, #[case] named: bool) {
    let volume = "volumeMounts: [{name: data, mountPath: /data}]";
    let spec = format!(
        "{context}\n      volumes: [{{name: data, persistentVolumeClaim: {{claimName: data}}}}]"
    );
    let completed = on(
        &(redis(&spec, volume) + "---\n" + &claim("volumeMode: Filesystem", "ReadWriteOnce")),
        true,
    );
    assert_eq!(
        completed
            .remarks
            .iter()
            .any(|remark| remark.contains("set fsGroup: 1000") && remark.contains("(r.yaml:9)")),
        named
    );
}

#[test]
fn a_name_pins_to_a_node_and_an_unknown_label_is_left_out() {
    let completed = on(
        &redis(
            "nodeSelector: {kubernetes.io/hostname: worker-7, disk: ssd, kubernetes.io/os: linux}",
            "stdin: true",
        ),
        true,
    );
    let selector = at(&completed, "Deployment", "redis", "/spec/template/spec/nodeSelector");
    assert_eq!(
        selector,
        Some(&json!({ "kubernetes.io/hostname": "node-1", "kubernetes.io/os": "linux" }))
    );
    assert_eq!(
        completed.remarks,
        [
            "No node of this cluster is called worker-7 (r.yaml:9): node-1 stands in for it",
            "No node of this cluster has the label disk=ssd (r.yaml:9): left out of the condition"
        ]
    );
}

#[rstest]
#[case::a_name("[{key: kubernetes.io/hostname, operator: In, values: [worker-7]}]", json!([{ "key": "kubernetes.io/hostname", "operator": "In", "values": ["node-1"] }]))]
#[case::a_label("[{key: disk, operator: In, values: [ssd]}]", Value::Null)]
#[case::one_of_two("[{key: disk, operator: Exists}, {key: kubernetes.io/os, operator: Exists}]", json!([{ "key": "kubernetes.io/os", "operator": "Exists" }]))]
#[case::nothing("[{key: disk, operator: DoesNotExist}]", json!([{ "key": "disk", "operator": "DoesNotExist" }]))]
fn a_required_affinity_chooses_some_node(#[case] given: &str, #[case] expected: Value) {
    let required = "requiredDuringSchedulingIgnoredDuringExecution";
    let spec = format!(
        "affinity: {{nodeAffinity: {{{required}: {{nodeSelectorTerms: [{{matchExpressions: \
         {given}}}]}}}}}}"
    );
    let completed = on(&redis(&spec, "stdin: true"), true);
    let at = at(
        &completed,
        "Deployment",
        "redis",
        &format!(
            "/spec/template/spec/affinity/nodeAffinity/{required}/nodeSelectorTerms/0/\
             matchExpressions"
        ),
    );
    assert_eq!(at.cloned().unwrap_or_default(), expected);
}

#[test]
fn a_drained_node_that_stands_in_for_a_zone_is_no_empty_zone() {
    let spec = "topologySpreadConstraints: [{maxSkew: 1, topologyKey: zone}]";
    let completed = on(&redis(spec, "stdin: true"), true);
    let pointer = "/spec/template/spec/topologySpreadConstraints/0";
    let expected = json!({
        "maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "nodeTaintsPolicy": "Honor"
    });
    assert_eq!(at(&completed, "Deployment", "redis", pointer), Some(&expected));
}

#[test]
fn fields_of_another_cluster_are_left_out_with_one_remark() {
    let service = "---\napiVersion: v1\nkind: Service\nmetadata: {name: a}\nspec: {clusterIP: \
                   10.0.0.7, clusterIPs: [10.0.0.7], ports: [{port: 1}]}\n---\napiVersion: \
                   v1\nkind: Service\nmetadata: {name: b}\nspec: {clusterIP: None}\n";
    let completed = on(&(claim("volumeName: pvc-1", "ReadWriteOnce") + service), true);
    assert_eq!(
        completed.remarks,
        ["volumeName, clusterIP: fields of another cluster, left out (r.yaml:6 and 1 more)"]
    );
    assert_eq!(at(&completed, "Service", "b", "/spec/clusterIP"), Some(&json!("None")));
    assert_eq!(at(&completed, "Service", "a", "/spec/clusterIP"), None);
}

#[test]
fn what_is_only_named_is_made() {
    let spec =
        "serviceAccountName: app\n      priorityClassName: high\n      runtimeClassName: gvisor";
    let completed = on(
        &redis(spec, "stdin: true").replace("name: redis}", "name: redis, namespace: shop}"),
        true,
    );
    for (kind, name) in
        [("Namespace", "shop"), ("ServiceAccount", "app"), ("PriorityClass", "high")]
    {
        assert!(at(&completed, kind, name, "").is_some(), "{kind}");
    }
    assert_eq!(completed.remarks.len(), 4, "{:?}", completed.remarks);
    assert_eq!(at(&completed, "Deployment", "redis", "/spec/template/spec/runtimeClassName"), None);
}

#[test]
fn a_replication_controller_runs_as_a_replica_set() {
    let text = redis("hostname: a", "stdin: true")
        .replace("apps/v1", "v1")
        .replace("kind: Deployment", "kind: ReplicationController");
    let completed = on(&text.replace("{matchLabels: {app: redis}}", "{app: redis}"), true);
    assert_eq!(
        at(&completed, "ReplicaSet", "redis", "/spec/selector"),
        Some(&json!({ "matchLabels": { "app": "redis" } }))
    );
}

#[rstest]
#[case::nfs("nfs: {server: nas, path: /x}", "/spec/csi/volumeAttributes/mode", json!("0777"))]
#[case::a_disk("awsElasticBlockStore: {volumeID: vol-1}", "/spec/csi/volumeAttributes/mode", json!("0755"))]
#[case::local("local: {path: /mnt/x}", "/spec/local/path", json!("/mnt/x"))]
fn a_volume_that_lies_elsewhere_is_replaced(
    #[case] source: &str,
    #[case] pointer: &str,
    #[case] expected: Value,
) {
    let volume = format!(
        "apiVersion: v1\nkind: PersistentVolume\nmetadata: {{name: v}}\nspec:\n  {source}\n"
    );
    let completed = on(&volume, true);
    assert_eq!(at(&completed, "PersistentVolume", "v", pointer), Some(&expected));
    assert_eq!(completed.remarks.len(), 1);
}

#[test]
fn a_share_of_a_pod_becomes_a_claim() {
    let completed =
        on(&redis("volumes: [{name: data, nfs: {server: nas, path: /x}}]", "stdin: true"), true);
    assert_eq!(
        at(
            &completed,
            "Deployment",
            "redis",
            "/spec/template/spec/volumes/0/persistentVolumeClaim/claimName"
        ),
        Some(&json!("nfs-1"))
    );
    assert_eq!(
        completed.remarks,
        ["The share nas:/x (r.yaml:9) lies outside this cluster: an empty volume stands in for it"]
    );
}

/// Whatever is put together of these needs one completion only.
#[test]
fn a_completed_set_needs_nothing_more() {
    let spec = "nodeSelector: {disk: ssd, kubernetes.io/hostname: w}\n      serviceAccountName: \
                app\n      volumes: [{name: v, secret: {secretName: files}}, {name: n, nfs: \
                {server: a, path: /}}, {name: c, persistentVolumeClaim: {claimName: data}}]";
    let documents = [
        redis(
            spec,
            &format!(
                "{PASSWORD}\n        envFrom: [{{configMapRef: {{name: settings}}}}]\n        \
                 args: [$(REDIS_URL), $(X)]"
            ),
        ),
        redis("nodeName: w9\n      securityContext: {runAsUser: 5}", "stdin: true")
            .replace("name: redis}", "name: other, namespace: shop}"),
        claim("storageClassName: gp3", "ReadWriteOnce"),
        claim("storageClassName: ''", "ReadWriteMany").replace("name: data", "name: b"),
        claim("volumeName: gone", "ReadWriteMany")
            .replace("name: data", "name: c, uid: u, resourceVersion: '7'"),
        "apiVersion: storage.k8s.io/v1\nkind: StorageClass\nmetadata: {name: gp3}\nprovisioner: \
         ebs.csi.aws.com\nparameters: {type: gp3}\n"
            .to_owned(),
        "apiVersion: v1\nkind: Secret\nmetadata: {name: redis-auht}\n".to_owned(),
        "apiVersion: v1\nkind: PersistentVolume\nmetadata: {name: v}\nspec: {local: {path: /x}, \
         nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: \
         kubernetes.io/hostname, operator: In, values: [minikube]}]}]}}}\n"
            .to_owned(),
    ];
    for chosen in 0_u32..1 << documents.len() {
        let some = documents
            .iter()
            .enumerate()
            .filter(|(index, _)| chosen & (1 << index) != 0)
            .map(|(_, text)| text.as_str());
        let text = some.collect::<Vec<_>>().join("---\n");
        for has_disks in [true, false] {
            let once = on(&text, has_disks);
            let again = complete(
                &once.set,
                &Surroundings { nodes: &nodes(), classes: &standard(), has_disks },
            );
            assert_eq!(once.set.hashes(), again.set.hashes(), "{chosen:b}");
            let new: Vec<&String> =
                again.remarks.iter().filter(|remark| !once.remarks.contains(remark)).collect();
            assert!(new.is_empty(), "{chosen:b}: {new:?}");
        }
    }
}
