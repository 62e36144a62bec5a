use super::{allowed::rule_of, *};
use k8s_openapi::api::{core::v1, storage::v1::StorageClass};
use proptest::{prelude::*, sample::subsequence};
use redis_conformance_manifest::{ManifestSet, Place, json, kinds::is_cluster_scoped};
use rstest::rstest;
use serde::de::{self, DeserializeOwned, Visitor, value::Error};
use serde_json::{Value, json};

/// A deserializer that only learns the fields of a type from its schema.
struct FieldNames<'a>(&'a mut &'static [&'static str]);

impl<'de> de::Deserializer<'de> for FieldNames<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(de::Error::custom("no value"))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        *self.0 = fields;
        self.deserialize_any(visitor)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

fn schema<T: DeserializeOwned>() -> &'static [&'static str] {
    let mut fields: &[&str] = &[];
    assert!(T::deserialize(FieldNames(&mut fields)).is_err() && !fields.is_empty());
    fields
}

/// Returns the listed fields at a path such as `Pod/spec/volumes`.
fn listed(path: &str) -> &'static [Field] {
    let mut steps = path.split('/');
    let Some(Treatment::Applied(mut fields)) = treatment_of("", steps.next().unwrap()) else {
        panic!("{path} is not applied")
    };
    for step in steps {
        let Some(allowed::Rule::Fields(below)) = rule_of(fields, step) else {
            panic!("{step} of {path} has no fields")
        };
        fields = below;
    }
    fields
}

/// Each type of the API that has a field which reaches outside, and those fields. A field that a
/// newer version of the API adds fails this test until the list has it.
#[rstest]
#[case(
    "Pod/spec",
    schema::<v1::PodSpec>(),
    "ephemeralContainers evictionResponders hostIPC hostNetwork hostPID resourceClaims \
     schedulingGroup"
)]
#[case("Pod/spec/affinity", schema::<v1::Affinity>(), "")]
#[case("Pod/spec/affinity/podAntiAffinity", schema::<v1::PodAntiAffinity>(), "")]
#[case(
    "Pod/spec/affinity/podAntiAffinity/requiredDuringSchedulingIgnoredDuringExecution",
    schema::<v1::PodAffinityTerm>(),
    "namespaceSelector namespaces"
)]
#[case("Pod/spec/securityContext", schema::<v1::PodSecurityContext>(), "")]
#[case(
    "Pod/spec/securityContext/windowsOptions",
    schema::<v1::WindowsSecurityContextOptions>(),
    "hostProcess"
)]
#[case("Pod/spec/containers", schema::<v1::Container>(), "")]
#[case("Pod/spec/initContainers", schema::<v1::Container>(), "")]
#[case("Pod/spec/containers/env", schema::<v1::EnvVar>(), "")]
#[case("Pod/spec/containers/env/valueFrom", schema::<v1::EnvVarSource>(), "")]
#[case("Pod/spec/containers/env/valueFrom/fieldRef", schema::<v1::ObjectFieldSelector>(), "fieldPath")]
#[case("Pod/spec/containers/lifecycle", schema::<v1::Lifecycle>(), "")]
#[case("Pod/spec/containers/lifecycle/preStop", schema::<v1::LifecycleHandler>(), "")]
#[case("Pod/spec/containers/livenessProbe", schema::<v1::Probe>(), "")]
#[case("Pod/spec/containers/livenessProbe/httpGet", schema::<v1::HTTPGetAction>(), "host")]
#[case("Pod/spec/containers/livenessProbe/tcpSocket", schema::<v1::TCPSocketAction>(), "host")]
#[case("Pod/spec/containers/ports", schema::<v1::ContainerPort>(), "hostIP hostPort")]
#[case("Pod/spec/containers/securityContext", schema::<v1::SecurityContext>(), "privileged procMount")]
#[case("Pod/spec/containers/securityContext/capabilities", schema::<v1::Capabilities>(), "add")]
#[case("Pod/spec/containers/volumeMounts", schema::<v1::VolumeMount>(), "mountPropagation")]
#[case(
    "Pod/spec/volumes",
    schema::<v1::Volume>(),
    "awsElasticBlockStore azureDisk azureFile cephfs cinder csi fc flexVolume flocker \
     gcePersistentDisk gitRepo glusterfs hostPath iscsi nfs photonPersistentDisk portworxVolume \
     quobyte rbd scaleIO storageos vsphereVolume"
)]
#[case(
    "Pod/spec/volumes/ephemeral/volumeClaimTemplate/spec",
    schema::<v1::PersistentVolumeClaimSpec>(),
    "selector volumeName"
)]
#[case("PersistentVolumeClaim/spec", schema::<v1::PersistentVolumeClaimSpec>(), "selector volumeName")]
#[case("PersistentVolumeClaim/spec/dataSourceRef", schema::<v1::TypedObjectReference>(), "namespace")]
#[case(
    "Service/spec",
    schema::<v1::ServiceSpec>(),
    "allocateLoadBalancerNodePorts clusterIP clusterIPs externalIPs externalTrafficPolicy \
     healthCheckNodePort loadBalancerClass loadBalancerIP loadBalancerSourceRanges type"
)]
#[case("Service/spec/ports", schema::<v1::ServicePort>(), "nodePort")]
fn each_field_of_the_schema_is_listed_and_none_that_reaches_outside_is_sent(
    #[case] path: &str,
    #[case] fields: &[&str],
    #[case] reaching_outside: &str,
) {
    let (kind, parent) = path.split_once('/').unwrap();
    let mut stopped = Vec::new();
    for field in fields {
        assert!(rule_of(listed(path), field).is_some(), "{path}/{field} is not listed");

        // No list of words allows this value, and only `fieldPath` cares which it is.
        let value = json!("status.hostIP");
        let at = format!("/{parent}/{field}");
        let mut written = json!({ "apiVersion": "v1", "kind": kind });
        pointer::set(&mut written, &at, value.clone());
        let folders = folders();
        let sent = guest(&folders, &[]).admit_fields(&Object::made(written, Place::default()));
        if !sent.is_ok_and(|sent| sent.unwrap().at(&at) == Some(&value)) {
            stopped.push(*field);
        }
    }
    assert_eq!(stopped.join(" "), reaching_outside);
}

#[test]
fn no_field_of_a_volume_or_a_class_is_sent() {
    let volume = schema::<v1::PersistentVolumeSpec>().iter().map(
        |field| json!({ "apiVersion": "v1", "kind": "PersistentVolume", "spec": { *field: "a" } }),
    );
    let class = schema::<StorageClass>().iter().skip(2).map(
        |field| json!({ "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", *field: "a" }),
    );
    let folders = folders();
    for written in volume.chain(class) {
        let mut guest = guest(&folders, &[]);
        assert!(guest.admit(&Object::made(written, Place::default())).unwrap().is_none());
        assert!(guest.assumed[0].text.contains("not created on an existing cluster"));
    }
}

#[test]
fn no_cluster_scoped_kind_but_the_namespace_is_applied() {
    let sent = allowed::KINDS.iter().filter(|row| !matches!(row.2, Treatment::LeftOut(_)));
    let kinds = sent.flat_map(|(_, kinds, _)| kinds.split(' '));
    assert_eq!(kinds.filter(|kind| is_cluster_scoped(kind)).collect::<Vec<_>>(), ["Namespace"]);
}

fn folders() -> HostFolders {
    HostFolders::new("r", 1)
}

/// A guest of a cluster with the default class `standard`, the class `disks` without a provisioner,
/// and the priority class `high`.
fn guest<'a>(folders: &'a HostFolders, objects: &[Object]) -> Guest<'a> {
    let default = json!({ "storageclass.kubernetes.io/is-default-class": "true" });
    let storage = vec![
        json!({ "metadata": { "name": "disks" }, "provisioner": "kubernetes.io/no-provisioner" }),
        json!({ "metadata": { "name": "slow" }, "provisioner": "a" }),
        json!({ "metadata": { "name": "standard", "annotations": default }, "provisioner": "a" }),
    ];
    let priority = ["high".to_owned(), "system-node-critical".to_owned()].into();
    let mut classes = Classes { storage, priority, ..Classes::default() };
    classes.declared.add(objects);
    let servers = objects.iter().filter(|object| object.name() == "redis").map(Object::key);
    Guest::new(folders, classes, servers.collect())
}

fn parse(text: &str) -> Vec<Object> {
    ManifestSet::parse(text, "a.yaml").expect("manifests").objects
}

/// Returns the objects that are sent, and the records.
fn admit(text: &str) -> Result<(Vec<Value>, Vec<Assumption>), TargetError> {
    let objects = parse(text);
    let folders = folders();
    let mut guest = guest(&folders, &objects);
    let mut sent = Vec::new();
    for object in &objects {
        sent.extend(guest.admit(object)?.map(|copy| copy.json));
    }
    Ok((sent, guest.assumed))
}

fn pod(fields: &str, container: &str) -> String {
    format!(
        "{{apiVersion: v1, kind: Pod, metadata: {{name: redis}}, spec: {{{fields} containers: \
         [{{{container} name: redis, image: redis}}]}}}}"
    )
}

fn service(fields: &str) -> String {
    format!("{{apiVersion: v1, kind: Service, metadata: {{name: redis}}, spec: {{{fields}}}}}")
}

fn claim(fields: &str) -> String {
    format!(
        "{{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {{name: data}}, spec: {{{fields} \
         resources: {{requests: {{storage: 1Gi}}}}}}}}"
    )
}

fn operator(metadata: &str, spec: &str) -> String {
    format!(
        "{{apiVersion: databases.spotahome.com/v1, kind: Redis, metadata: {{name: a, {metadata}}}, spec: \
         {{{spec}}}}}"
    )
}

const ONCE: &str = "accessModes: [ReadWriteOnce],";

#[rstest]
#[case::load_balancer(
    service(
        "type: LoadBalancer, externalTrafficPolicy: Local, ports: [{port: 1, nodePort: 30001}]"
    ),
    service("ports: [{port: 1}]"),
    "externalTrafficPolicy, nodePort, type: left out, so the Service is a ClusterIP"
)]
#[case::host_folder(
    pod("volumes: [{name: a, hostPath: {path: /srv/a, type: Directory}}],", ""),
    pod(
        "volumes: [{name: a, hostPath: {path: /var/tmp/redis-conformance-r-1/srv/a, type: \
         DirectoryOrCreate}}],",
        ""
    ),
    "hostPath: an empty folder of this run"
)]
#[case::host_file(
    pod("volumes: [{name: a, hostPath: {path: /srv/a.conf}}],", ""),
    pod(
        "volumes: [{name: a, hostPath: {path: /var/tmp/redis-conformance-r-1/srv/a.conf, type: \
         DirectoryOrCreate}}],",
        ""
    ),
    "what may be a file; supply by --with FILE"
)]
#[case::secrets_store(
    pod("volumes: [{name: a, csi: {driver: secrets-store.csi.k8s.io, readOnly: true}}],", ""),
    pod("volumes: [{name: a}],", ""),
    "csi: an empty folder stands in for it"
)]
#[case::finalizer_of_an_operator(
    operator(
        "finalizers: [a.io/clean], annotations: {redis.spotahome.com/b: c, copy.example/to: all}",
        ""
    ),
    operator("annotations: {redis.spotahome.com/b: c}", ""),
    "copy.example/to, finalizers: left out"
)]
#[case::dns_name_of_an_operator(
    operator("", "service: {annotations: {dns.example/name: a}}, podAnnotations: {b.io/c: d}"),
    operator("", "service: {annotations: {}}, podAnnotations: {b.io/c: d}"),
    "dns.example/name: left out"
)]
#[case::class_for_several_nodes(
    claim("accessModes: [ReadWriteMany], storageClassName: efs,")
        + "\n---\n{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: a, metadata: \
           {name: efs}}",
    claim(&format!("{ONCE} storageClassName: standard,")),
    "accessModes: ReadWriteOnce stands in for it, so pods on different nodes cannot share the \
     volume; name a class"
)]
#[case::time_zone(
    pod(
        "volumes: [{name: a, hostPath: {path: /etc/localtime}}],",
        "volumeMounts: [{name: a, mountPath: /a}],"
    ),
    pod(
        "volumes: [{name: a, hostPath: {path: /etc/localtime}}],",
        "volumeMounts: [{name: a, mountPath: /a, readOnly: true}],"
    ),
    "volumeMounts[0]: mounted read-only"
)]
#[case::host_network(
    pod("hostNetwork: true,", "ports: [{containerPort: 1, hostPort: 1}],"),
    pod("", "ports: [{containerPort: 1}],"),
    "hostNetwork, hostPort: left out, so no port opens on a node; --target kind"
)]
#[case::address_of_the_node(
    pod("", "env: [{name: A, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}],"),
    pod("", "env: [{name: A, valueFrom: {fieldRef: {fieldPath: status.podIP}}}],"),
    "the pod's address stands in"
)]
#[case::privileges(
    pod("", "securityContext: {privileged: true, capabilities: {add: [CHOWN, SYS_ADMIN]}},"),
    pod("", "securityContext: {capabilities: {add: [CHOWN]}},"),
    "add, privileged: left out"
)]
#[case::kernel_tuning(
    pod(
        "initContainers: [{name: a, image: a, command: [sysctl, -w, vm.overcommit_memory=1], \
         securityContext: {privileged: true}}, {name: b, image: b}],",
        ""
    ),
    pod("initContainers: [{name: b, image: b}],", ""),
    "initContainers[0]: left out, because it would change the kernel"
)]
#[case::priority_of_the_cluster(
    pod("priorityClassName: high,", ""),
    pod("priorityClassName: high,", ""),
    "the cluster's class high is used"
)]
#[case::other_priority(
    pod("priorityClassName: top,", ""),
    pod("", ""),
    "top is not on the cluster"
)]
#[case::system_priority(
    pod("priorityClassName: system-node-critical,", ""),
    pod("", ""),
    "system's pods"
)]
#[case::replicated_secret(
    "{apiVersion: v1, kind: Secret, metadata: {name: a, annotations: {a: b, copy.example/to: all}}}".into(),
    "{apiVersion: v1, kind: Secret, metadata: {name: a, annotations: {a: b}}}".into(),
    "copy.example/to: left out"
)]
#[case::class_of_existing_volumes(
    claim(&format!("{ONCE} storageClassName: disks,")),
    claim(&format!("{ONCE} storageClassName: standard,")),
    "the cluster's class standard stands in"
)]
#[case::default_class_in_the_files(
    claim(&format!("{ONCE} storageClassName: fast,"))
        + "\n---\n{apiVersion: storage.k8s.io/v1, kind: StorageClass, provisioner: a, metadata: \
           {name: fast, annotations: {storageclass.kubernetes.io/is-default-class: 'true'}}}",
    claim(&format!("{ONCE} storageClassName: standard,")),
    "StorageClass fast at a.yaml:3:1: not created"
)]
#[case::volume_in_the_files(
    claim("accessModes: [ReadWriteMany], storageClassName: manual, volumeName: disk,")
        + "\n---\n{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk}, spec: \
           {storageClassName: manual, hostPath: {path: /srv}}}",
    claim(&format!("{ONCE} storageClassName: standard,")),
    "volumeName: left out, so the claim gets a new volume"
)]
fn what_reaches_outside_is_replaced_with_a_record(
    #[case] written: String,
    #[case] expected: String,
    #[case] remark: &str,
) {
    let (sent, records) = admit(&written).unwrap();
    assert_eq!(sent, [parse(&expected).remove(0).json]);
    assert!(records.iter().any(|record| record.text.contains(remark)), "{records:#?}");
}

#[rstest]
#[case::ordinary(include_str!("../../../../ci/bench/redis.yaml").into())]
#[case::headless(service("clusterIP: None, type: ClusterIP, ports: [{port: 1, nodePort: null}]"))]
#[case::meshed_namespace(
    "{apiVersion: v1, kind: Namespace, metadata: {name: a, annotations: \
     {linkerd.io/inject: enabled, config.linkerd.io/opaque-ports: '6379'}}}".into()
)]
#[case::class_of_the_cluster(claim(&format!("{ONCE} storageClassName: slow,")))]
#[case::operator("{apiVersion: databases.spotahome.com/v1, kind: RedisFailover, metadata: {name: a}, spec: {hostNetwork: false}}".into())]
fn what_stays_inside_is_sent_as_written(#[case] written: String) {
    let (sent, records) = admit(&written).unwrap();
    assert_eq!(sent, parse(&written).into_iter().map(|object| object.json).collect::<Vec<_>>());
    assert_eq!(records, []);
}

#[rstest]
#[case::ingress("networking.k8s.io/v1", "Ingress")]
#[case::webhook("admissionregistration.k8s.io/v1", "MutatingWebhookConfiguration")]
#[case::alerts("monitoring.coreos.com/v1", "PrometheusRule")]
#[case::memorystore("redis.cnrm.cloud.google.com/v1beta1", "RedisInstance")]
#[case::crossplane("redis.gcp.upbound.io/v1beta1", "Instance")]
#[case::of_a_platform_team("platform.shop.example/v1", "RedisInstance")]
#[case::same_name_in_another_group("serving.knative.dev/v1", "Service")]
fn a_kind_that_is_not_listed_is_left_out(#[case] version: &str, #[case] kind: &str) {
    let (sent, records) =
        admit(&format!("{{apiVersion: {version}, kind: {kind}, metadata: {{name: a}}}}")).unwrap();
    assert_eq!((sent.len(), records.len()), (0, 1));
}

#[rstest]
#[case::disk(
    pod("volumes: [{name: a, gcePersistentDisk: {pdName: a}}],", ""),
    "gcePersistentDisk of Pod default/redis at a.yaml:1:"
)]
#[case::socket(
    pod("volumes: [{name: a, hostPath: {path: /run/a, type: Socket}}],", ""),
    "hostPath of"
)]
#[case::field_of_a_later_version(pod("hostEverything: true,", ""), "hostEverything of")]
#[case::operator(
    "{apiVersion: databases.spotahome.com/v1, kind: Redis, metadata: {name: a}, spec: {service: {as: LoadBalancer}}}".into(),
    "as of Redis"
)]
#[case::share_of_an_operator(
    "{apiVersion: databases.spotahome.com/v1, kind: Redis, metadata: {name: a}, spec: {volume: {nfs: {server: a}}}}".into(),
    "nfs of Redis"
)]
#[case::driver_of_an_operator(operator("", "volume: {csi: {driver: a}}"), "csi of Redis")]
#[case::invalid_as_written(
    service("type: NodePort, clusterIP: None, ports: [{port: 1}]"),
    "is invalid"
)]
fn what_has_no_private_equivalent_is_refused(#[case] written: String, #[case] message: &str) {
    let error = admit(&written).unwrap_err().to_string();
    assert!(error.contains(message), "{error}");
}

#[test]
fn a_claim_never_waits_for_a_volume_of_others() {
    let folders = folders();
    let mut guest = guest(&folders, &[]);
    guest.admit(&parse(&claim(&format!("{ONCE} storageClassName: manual,")))[0]).unwrap();
    assert_eq!(guest.missing_classes, ["manual".to_owned()].into());

    guest.classes.storage.pop();
    let error = guest.admit(&parse(&claim(ONCE))[0]).unwrap_err().to_string();
    assert!(error.contains("no default storage class") && error.contains("Name: slow"), "{error}");
}

#[rstest]
#[case::unclaimed(json!(null), true)]
#[case::reserved_for_others(json!({ "namespace": "theirs" }), false)]
#[case::bound(json!({ "namespace": "lent", "uid": "1" }), false)]
fn a_claim_avoids_a_class_with_a_volume_that_it_could_bind(
    #[case] claim_of_volume: Value,
    #[case] is_avoided: bool,
) {
    let spec = json!({ "storageClassName": "standard", "claimRef": claim_of_volume });
    let volume = json!({ "metadata": { "name": "orders" }, "spec": spec });
    let folders = folders();
    let mut guest = guest(&folders, &[]);
    guest.classes.unclaimed = unclaimed_volumes(vec![volume], Some("lent"));

    let sent = guest.admit(&parse(&claim(ONCE))[0]).unwrap().unwrap();
    assert_eq!(sent.str_at("/spec/storageClassName"), is_avoided.then_some("slow"));

    guest.classes.storage.remove(1);
    for written in [claim(ONCE), operator("", "")] {
        let error = guest.admit(&parse(&written)[0]).err().map(|error| error.to_string());
        assert_eq!(error.is_some_and(|text| text.contains("PersistentVolume orders")), is_avoided);
    }
}

#[rstest]
#[case::reserved_for_our_namespace(json!({ "claimRef": { "namespace": "lent" } }), claim(ONCE), true)]
#[case::too_small(
    json!({ "storageClassName": "standard", "capacity": { "storage": "500Mi" } }),
    claim(ONCE),
    false
)]
#[case::of_a_class_without_an_object(
    json!({ "storageClassName": "manual" }),
    operator("", "storage: {class: manual}"),
    true
)]
#[case::without_a_class(json!({}), operator("", "storage: {storageClassName: ''}"), true)]
#[case::not_asked_for(json!({}), operator("", "password: ''"), false)]
fn only_a_volume_that_a_claim_could_bind_refuses_it(
    #[case] spec: Value,
    #[case] written: String,
    #[case] is_refused: bool,
) {
    let folders = folders();
    let mut guest = guest(&folders, &[]);
    guest.classes.storage.remove(1);
    let volume = json!({ "metadata": { "name": "orders" }, "spec": spec });
    guest.classes.unclaimed = unclaimed_volumes(vec![volume], Some("lent"));

    let error = guest.admit(&parse(&written)[0]).err().map(|error| error.to_string());
    assert_eq!(
        error.map(|text| text.contains("PersistentVolume orders")),
        is_refused.then_some(true)
    );
}

#[rstest]
#[case("/srv/redis", "", false)]
#[case("/srv/redis.conf", "", true)]
#[case("/etc/machine-id", "", true)]
#[case("/etc/redis", "Directory", false)]
fn a_host_path_that_may_be_a_file_explains_a_failed_start(
    #[case] path: &str,
    #[case] path_type: &str,
    #[case] expected: bool,
) {
    let volumes =
        format!("volumes: [{{name: a, hostPath: {{path: {path}, type: '{path_type}'}}}}],");
    let (_, records) = admit(&pod(&volumes, "")).unwrap();
    assert_eq!(records.iter().any(Assumption::explains_failure), expected);
}

#[rstest]
#[case("redis", VerdictTopic::Any)]
#[case("web", VerdictTopic::Applications)]
fn a_change_excuses_only_the_failures_that_it_can_cause(
    #[case] name: &str,
    #[case] topic: VerdictTopic,
) {
    let written = pod("hostNetwork: true,", "").replacen("redis", name, 1);
    let (_, records) = admit(&written).unwrap();
    assert_eq!(records.iter().rfind(|record| record.explains_failure()).unwrap().topic, topic);
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 32,
        rng_seed: proptest::test_runner::RngSeed::Fixed(122),
        ..ProptestConfig::default()
    })]

    #[test]
    fn every_kind_of_workload_gets_the_same_pod(
        fields in subsequence(vec![
            "hostNetwork: true,",
            "hostPID: true,",
            "priorityClassName: top,",
            "volumes: [{name: a, hostPath: {path: /a}}],",
        ], 0..=4),
    ) {
        let written = parse(&pod(&fields.concat(), "")).remove(0);
        let folders = folders();
        let expected = guest(&folders, &[]).admit_patch(&written).unwrap().unwrap();
        for (version, kind, at) in [
            ("apps/v1", "DaemonSet", "/spec/template/spec"),
            ("apps/v1", "Deployment", "/spec/template/spec"),
            ("apps/v1", "ReplicaSet", "/spec/template/spec"),
            ("apps/v1", "StatefulSet", "/spec/template/spec"),
            ("batch/v1", "Job", "/spec/template/spec"),
            ("batch/v1", "CronJob", "/spec/jobTemplate/spec/template/spec"),
        ] {
            let mut patch = json!({ "apiVersion": version, "kind": kind });
            pointer::set(&mut patch, at, written.json["spec"].clone());
            let patch = Object::made(patch, Place::default());
            let sent = guest(&folders, &[]).admit_patch(&patch).unwrap().unwrap();
            prop_assert_eq!(json::map(&sent.json, at), json::map(&expected.json, "/spec"));
        }
    }
}
