//! Each rule of `check` fires on its example and not on its near miss.

mod outlook;
mod scripts;
mod sets;

use crate::{CauseRule, check, repairs};
use redis_conformance_manifest::{
    Edit, ManifestSet, ObjectIndex, Roles,
    applications::{ApplicationAnalysis, RedisUsage},
    embedded,
};
use serde_json::{Value, json};

/// A healthy Redis with the changes of an example. `sentinel.conf` makes it three pods with
/// Sentinels, and `more` lists further objects.
fn set(example: &str) -> ManifestSet {
    let example = embedded(example).unwrap_or_else(|| panic!("no YAML: {example}"));
    let with = |mut base: Value, part: &str| {
        let fields = base.as_object_mut().expect("a map");
        fields.extend(example[part].as_object().cloned().unwrap_or_default());
        fields.retain(|_, value| !value.is_null());
        base
    };
    let text = |file: &str| example[file].as_str().unwrap_or_default();
    let mounts =
        json!([{"name": "conf", "mountPath": "/conf"}, {"name": "data", "mountPath": "/data"}]);
    let redis = json!({"name": "redis", "image": "redis:7", "args": ["/conf/redis.conf"], "volumeMounts": mounts});
    let script =
        "cp /conf/sentinel.conf /tmp/sentinel.conf && exec redis-sentinel /tmp/sentinel.conf";
    let sentinel = json!({"name": "sentinel", "image": "redis:7", "command": ["sh", "-c", script], "volumeMounts": mounts});
    let has_sentinels = example.get("sentinel.conf").is_some();
    let containers = [
        Some(with(redis, "container")),
        has_sentinels.then(|| with(sentinel, "sentinel")),
        example.get("sidecar").cloned(),
    ];
    let mut volumes = vec![json!({"name": "conf", "configMap": {"name": "conf"}})];
    volumes.push(with(
        json!({"name": "data", "persistentVolumeClaim": {"claimName": "data"}}),
        "volume",
    ));
    let pod = with(
        json!({"containers": Vec::from_iter(containers.into_iter().flatten()), "volumes": volumes}),
        "pod",
    );
    let template = json!({"metadata": {"labels": {"app": "redis"}}, "spec": pod});
    let spec = json!({"replicas": if has_sentinels { 3 } else { 1 }, "selector": {"matchLabels": {"app": "redis"}}, "template": template});
    let kind = example["kind"].as_str().unwrap_or("StatefulSet");
    let object = |version: &str, kind: &str, name: &str, spec: Value| json!({"apiVersion": version, "kind": kind, "metadata": {"name": name}, "spec": spec});
    let files = json!({"redis.conf": format!("appendonly yes\n{}\n", text("redis.conf")), "sentinel.conf": text("sentinel.conf")});
    let mut objects = vec![
        if kind == "Pod" {
            object("v1", kind, "redis", pod)
        } else {
            object("apps/v1", kind, "redis", with(spec, "spec"))
        },
        object(
            "v1",
            "Service",
            "redis",
            with(json!({"selector": {"app": "redis"}, "ports": [{"port": 6379}]}), "service"),
        ),
        object(
            "v1",
            "PersistentVolumeClaim",
            "data",
            with(
                json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}),
                "claim",
            ),
        ),
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "conf"}, "data": files}),
    ];
    for (part, version, kind) in [
        ("budget", "policy/v1", "PodDisruptionBudget"),
        ("policy", "networking.k8s.io/v1", "NetworkPolicy"),
    ] {
        let selector = if part == "budget" { "selector" } else { "podSelector" };
        objects.extend(example.get(part).map(|_| {
            object(
                version,
                kind,
                part,
                with(json!({selector: {"matchLabels": {"app": "redis"}}}), part),
            )
        }));
    }
    if let Some(variables) = example["application"].as_object() {
        let variables: Vec<Value> =
            variables.iter().map(|(name, value)| json!({"name": name, "value": value})).collect();
        objects.push(object(
            "v1",
            "Pod",
            "shop",
            json!({"containers": [{"name": "shop", "image": "shop", "env": variables}]}),
        ));
    }
    objects.extend(example["more"].as_array().into_iter().flatten().cloned());
    if let Some(script) = example.get("job") {
        let pod = json!({"containers": [{"name": "job", "image": "redis:7", "command": ["sh", "-c", script]}]});
        objects.push(object("batch/v1", "Job", "job", json!({"template": {"spec": pod}})));
    }
    ManifestSet::parse(
        &objects.iter().map(|object| format!("---\n{object}\n")).collect::<String>(),
        "example.yaml",
    )
    .expect("a set")
}

fn findings(set: &ManifestSet) -> Vec<redis_conformance_verdicts::finding::Finding> {
    let applications = ApplicationAnalysis::from_set(set);
    check(&ObjectIndex::new(set), &Roles::of(set), |redis| applications.usage(redis, None, false))
}

#[test]
fn each_example_fires_and_its_near_miss_does_not() {
    let rules: Vec<_> =
        CauseRule::all().filter_map(|rule| Some((rule.id, rule.bad_and_good_example?))).collect();
    let fires = |id, example| {
        let set = set(example);
        findings(&set).iter().any(|finding| finding.id == id)
    };
    let results =
        rules.iter().map(|(id, examples)| (*id, examples.map(|example| fires(*id, example))));
    assert_eq!(results.filter(|(_, fired)| *fired != [true, false]).collect::<Vec<_>>(), []);
    assert!(rules.len() >= 40, "{}", rules.len());
}

#[rstest::rstest]
#[case("misspelt-setting", "redis.conf: apendonly yes", None)]
#[case(
    "misspelt-setting",
    "redis.conf: |\n  include /etc/other.conf\n  apendonly yes",
    Some("nothing changes its settings")
)]
#[case("sentinel-quorum-unreachable", "sentinel.conf: sentinel monitor m 10.0.0.1 6379 4", None)]
#[case(
    "sentinel-quorum-unreachable",
    "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nspec: {replicas: 1}",
    Some("no more are started")
)]
#[case(
    "too-few-replicas-to-write",
    "redis.conf: min-replicas-to-write 3\nspec: {replicas: 3}",
    None
)]
#[case("manifests-do-not-start", "container: {image: 'redis:7 '}", None)]
#[case(
    "too-few-replicas-to-write",
    "redis.conf: min-replicas-to-write 1",
    Some("no more are started")
)]
fn a_fault_is_an_error_or_names_its_assumption(
    #[case] id: &str,
    #[case] example: &str,
    #[case] assumption: Option<&str>,
) {
    let finding =
        findings(&set(example)).into_iter().find(|finding| finding.id == id).expect("a finding");
    assert_eq!(
        finding.severity == redis_conformance_observation::result::Severity::Error,
        assumption.is_none(),
        "{finding}"
    );
    assert_eq!(
        finding.text.contains(&format!("This assumes that {}", assumption.unwrap_or_default())),
        assumption.is_some(),
        "{finding}"
    );
}

#[rstest::rstest]
#[case("user shop on >example ~* +@all", true)]
#[case("user default on >example nopass ~* +@all", true)]
#[case("user default on nopass >example ~* +@all", false)]
#[case("user default on nopass ~* +ping", false)]
#[case("user default off", false)]
#[case("", true)]
#[case("ENC[data]", false)]
fn an_acl_file_overrides_the_password(#[case] users: &str, #[case] is_open: bool) {
    let mut set = set("redis.conf: |\n  requirepass example\n  aclfile /conf/users.acl");
    set.objects[3].json["data"]["users.acl"] = json!(users);
    assert_eq!(findings(&set).iter().any(|finding| finding.id == "password-not-required"), is_open);
}

#[rstest::rstest]
#[case("statefulset.kubernetes.io/pod-name: redis-0", true)]
#[case("statefulset.kubernetes.io/pod-name: other-0", false)]
#[case("apps.kubernetes.io/pod-index: '0'", true)]
#[case("apps.kubernetes.io/pod-index: '0', app: redis", true)]
#[case("apps.kubernetes.io/pod-index: '0', statefulset.kubernetes.io/pod-name: redis-0", true)]
#[case("apps.kubernetes.io/pod-index: '0', app: other", false)]
#[case("apps.kubernetes.io/pod-index: '1', app: redis", false)]
fn a_node_port_may_select_one_pod_by_its_name_or_index(
    #[case] selector: &str,
    #[case] is_exposed: bool,
) {
    let set = set(&format!("service: {{type: NodePort, selector: {{{selector}}}}}"));
    assert_eq!(
        findings(&set).iter().any(|finding| finding.id == "exposed-without-password"),
        is_exposed
    );
}

#[rstest::rstest]
fn a_port_in_quotes_is_one_error(
    #[values("", "application: {REDIS_URL: 'redis://redis:6379'}")] client: &str,
) {
    let all = findings(&set(&format!("service: {{ports: [{{port: '6379'}}]}}\n{client}")));
    let has = |id: &str| all.iter().any(|finding| finding.id == id);
    assert!(
        has("manifests-do-not-start") && !has("redis-unreachable") && !has("client-wrong-port"),
        "{all:?}"
    );
}

fn repaired(
    yaml: &str,
    set: &ManifestSet,
    finding: &redis_conformance_verdicts::finding::Finding,
) -> String {
    Edit::apply(
        yaml,
        &repairs::repair_edits_of_rule(set, &RedisUsage::default(), finding).expect("a repair"),
    )
    .expect("edits that fit")
}

/// The repair of a prediction is not observed by a run, so a useless edit would count as a fix.
#[rstest::rstest]
#[case::a_script(
    "[sh, -c, 'exec redis-server --requirepass $(echo $A) # all']",
    "$(echo $A) --replica-announce-ip $HOSTNAME.redis # all"
)]
#[case::a_command(
    "[redis-server, /conf/redis.conf]",
    "exec docker-entrypoint.sh \"$@\" --replica-announce-ip $HOSTNAME.redis\n"
)]
fn the_announced_name_reaches_redis_and_the_sentinels_use_it(
    #[case] args: &str,
    #[case] script: &str,
) {
    let sentinel = "sentinel resolve-hostnames yes\n  sentinel announce-hostnames no\n  sentinel \
                    monitor m redis-0.redis 6379 2";
    let yaml = set(&format!("sentinel.conf: |\n  {sentinel}\ncontainer: {{args: {args}}}"))
        .to_yaml()
        .expect("YAML");
    let before = ManifestSet::parse(&yaml, "example.yaml").expect("a set");
    let finding =
        findings(&before).into_iter().find(|finding| finding.id == "sentinel-knows-redis-twice");
    let edited = repaired(&yaml, &before, &finding.expect("a warning"));
    let after = ManifestSet::parse(&edited, "example.yaml").expect("a set");
    let field = |field: &str| {
        after.objects[0].str_at(&format!("/spec/template/spec/containers/0/{field}/2"))
    };
    let scripts = field("command").or_else(|| field("args"));
    assert!(
        scripts.is_some_and(|text| text.ends_with(script))
            && edited.contains("announce-hostnames yes"),
        "{edited}"
    );
    assert!(
        Roles::of(&after).redis[0].server.config.setting("replica-announce-ip").is_some(),
        "{edited}"
    );
}

#[rstest::rstest]
#[case::an_empty_master("empty-master-wipes-replicas", &["appendonly yes\n    dir", "volumeClaimTemplates"])]
#[case::a_cluster_with_a_password("cluster-stale-addresses", &["export REDISCLI_AUTH=\"$PASSWORD\"", "\" $ip:\" || redis-cli -p 6379 cluster meet $ip"])]
fn a_repair_has_all_its_parts(#[case] id: &str, #[case] parts: &[&str]) {
    let container = "{args: [/conf/redis.conf, --requirepass, $(PASSWORD)], env: [{name: \
                     PASSWORD, value: example}]}";
    let yaml = set(&format!(
        "redis.conf: |\n  appendonly no\n  dir /var\ncontainer: {container}\nspec: {{serviceName: \
         redis}}\nvolume: {{emptyDir: {{}}, persistentVolumeClaim: null}}"
    ))
    .to_yaml()
    .expect("YAML");
    let before = ManifestSet::parse(&yaml, "example.yaml").expect("a set");
    let mut finding = findings(&before).remove(0);
    finding.id = id.into();
    let edited = repaired(&yaml, &before, &finding);
    assert!(parts.iter().all(|part| edited.contains(part) && !yaml.contains(part)), "{edited}");
}

#[rstest::rstest]
#[case::its_name("redis-1.redis", "")]
#[case::its_address("10.0.0.1", "")]
#[case::another_pod("redis-10.redis", "replicaof redis-10.redis 6379\n")]
fn a_repaired_script_follows_every_master_but_itself(#[case] master: &str, #[case] config: &str) {
    let script = "M=$(ask get-master-addr-by-name m)\necho \"replicaof $M 6379\" >> \
                  redis.conf\n[ -z \"$M\" ] || exit 0\nredis-server redis.conf\n";
    let yaml = set(&format!("container: {{args: [sh, -c, {script:?}]}}")).to_yaml().expect("YAML");
    let before = ManifestSet::parse(&yaml, "example.yaml").expect("a set");
    let mut finding =
        crate::failed_start(before.objects[0].key().to_string(), "no master".into(), None);
    finding.id = "no-master".into();
    let edited = repaired(&yaml, &before, &finding);
    let after = ManifestSet::parse(&edited, "example.yaml").expect("a set");
    let script =
        after.objects[0].str_at("/spec/template/spec/containers/0/args/2").expect("a script");
    let pod = format!(
        "ask() {{ echo {master}; }}; hostname() {{ [ $# = 0 ] && echo redis-1 || echo 10.0.0.1; \
         }}; touch redis.conf"
    );
    let folder = tempfile::tempdir().expect("a folder");
    let status = std::process::Command::new("sh")
        .args(["-ec", &format!("{pod}\n{script}")])
        .current_dir(&folder)
        .status();
    assert!(status.expect("a shell").success(), "{script}");
    assert_eq!(
        std::fs::read_to_string(folder.path().join("redis.conf")).expect("the config"),
        config
    );
}

#[rstest::rstest]
#[case::with_its_data("yes", "role='--replicaof no one'")]
#[case::without_its_data("no", "role=''")]
fn a_promoted_replica_restarts_as_master_only_with_its_data(
    #[case] append_only: &str,
    #[case] role: &str,
) {
    let container =
        format!("{{args: [--replicaof, redis-0.redis, '6379', --appendonly, '{append_only}']}}");
    let example = format!(
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nspec: {{serviceName: \
         redis}}\ncontainer: {container}"
    );
    let yaml = set(&example).to_yaml().expect("YAML");
    let before = ManifestSet::parse(&yaml, "example.yaml").expect("a set");
    let finding = findings(&before)
        .into_iter()
        .find(|finding| finding.id == "second-master")
        .expect("a warning");
    let edited = repaired(&yaml, &before, &finding);
    assert!(edited.contains(role), "{edited}");
}

#[rstest::rstest]
#[case::appended(
    "",
    ">>",
    "echo \"sentinel myid $(echo $HOSTNAME | sha1sum | cut -c1-40)\" >> /tmp/s.conf\n"
)]
#[case::under_a_condition("true &&\n", ">>", "/tmp/s.conf --sentinel myid $(")]
#[case::overwritten("", ">", "/tmp/s.conf --sentinel myid $(")]
fn a_sentinel_gets_its_id_where_its_script_writes_the_config(
    #[case] above: &str,
    #[case] redirect: &str,
    #[case] expected: &str,
) {
    let script = format!(
        "{above}echo \"sentinel monitor m 10.0.0.1 6379 2\" {redirect} /tmp/s.conf\nexec \
         redis-sentinel /tmp/s.conf\n"
    );
    let yaml = set(&format!("sentinel.conf: ''\nsentinel: {{command: [sh, -c, {script:?}]}}"))
        .to_yaml()
        .expect("YAML");
    let before = ManifestSet::parse(&yaml, "example.yaml").expect("a set");
    let mut finding =
        crate::failed_start(before.objects[0].key().to_string(), "dead peers".into(), None);
    finding.id = "sentinel-counts-dead-peers".into();
    let edited = repaired(&yaml, &before, &finding);
    assert!(edited.contains(expected), "{edited}");
}

#[rstest::rstest]
#[case::the_first_master("10.0.0.11", "")]
#[case::a_pod_that_is_gone("10.0.0.9", "")]
#[case::a_promoted_replica("10.0.0.1", "--replicaof 10.0.0.1 6379")]
fn a_repaired_replica_leaves_the_name_of_its_master_only_for_another_that_answers(
    #[case] named: &str,
    #[case] role: &str,
) {
    let example = "sentinel.conf: |\n  sentinel resolve-hostnames yes\n  sentinel monitor m \
                   first-0.first 6379 2\nspec: {serviceName: redis}\ncontainer: {args: \
                   [--replicaof, first-0.first, '6379']}";
    let first = "{apiVersion: v1, kind: Service, metadata: {name: first}, spec: {clusterIP: None, \
                 selector: {app: first}, ports: [{port: 6379}]}}\n---\n{apiVersion: apps/v1, \
                 kind: StatefulSet, metadata: {name: first}, spec: {serviceName: first, replicas: \
                 1, template: {metadata: {labels: {app: first}}, spec: {containers: [{name: \
                 redis, image: 'redis:7'}]}}}}";
    let first = ManifestSet::parse(first, "first.yaml").expect("a set");
    let yaml = [set(example), first].map(|set| set.to_yaml().expect("YAML")).join("---\n");
    let before = ManifestSet::parse(&yaml, "example.yaml").expect("a set");
    let finding = findings(&before)
        .into_iter()
        .find(|finding| finding.id == "second-master")
        .expect("a warning");
    let edited = repaired(&yaml, &before, &finding);
    let after = ManifestSet::parse(&edited, "example.yaml").expect("a set");
    let script =
        after.objects[0].str_at("/spec/template/spec/containers/0/command/2").expect("a script");
    let pod = format!(
        "hostname() {{ echo 10.0.0.2; }}; getent() {{ echo 10.0.0.11 $2; }}\ntimeout() {{ case $* \
         in *'sentinel master'*) echo last-ok-ping-reply; echo 0; echo config-epoch; echo 1 ;; \
         *get-master*) echo {named} ;; *10.0.0.9*) false ;; esac; }}\n"
    );
    let output = std::process::Command::new("sh")
        .args(["-c", &(pod + &script.replace("exec docker-entrypoint.sh", "echo"))])
        .output();
    assert_eq!(
        String::from_utf8_lossy(&output.expect("a shell").stdout),
        format!("{role}\n"),
        "{script}"
    );
}

/// The script runs in `redis-1`, which the Sentinels name; that of `redis-0` knows no failover.
/// `state` changes what they answer. A wait has one round without answers, and ends with `redis-2`
/// as master.
#[rstest::rstest]
#[case::the_latest_failover("no", "elected=redis-2.redis", "redis-2.redis 6379")]
#[case::its_successor("no", "", "redis-2.redis 6379")]
#[case::the_successor_of_a_dead_master("no", "elected=gone", "redis-2.redis 6379")]
#[case::no_replica_is_up("no", "elected=gone flags=s_down,slave", "gone 6379")]
#[case::no_replica_was_in_sync("no", "elected=gone link=-1000", "gone 6379")]
#[case::back_early_with_its_data("yes", "", "no one")]
#[case::back_late_with_its_data("yes", "silent=20000", "redis-2.redis 6379")]
#[case::no_replica_may_be_promoted("yes", "silent=20000 priority=0", "no one")]
#[case::the_failover_is_overdue("yes", "silent=90000", "no one")]
fn the_start_script_follows(#[case] append_only: &str, #[case] state: &str, #[case] master: &str) {
    let container =
        format!("{{args: [--replicaof, redis-0.redis, '6379', --appendonly, '{append_only}']}}");
    let example = format!(
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nspec: {{serviceName: \
         redis}}\ncontainer: {container}"
    );
    let yaml = set(&example).to_yaml().expect("YAML");
    let before = ManifestSet::parse(&yaml, "example.yaml").expect("a set");
    let finding = findings(&before)
        .into_iter()
        .find(|finding| finding.id == "second-master")
        .expect("a warning");
    let after =
        ManifestSet::parse(&repaired(&yaml, &before, &finding), "example.yaml").expect("a set");
    let script =
        after.objects[0].str_at("/spec/template/spec/containers/0/command/2").expect("a script");
    let pod = format!(
        "HOSTNAME=redis-1 elected=redis-1.redis flags=slave link=1000 priority=100 silent=0 \
         {state}
        hostname() {{ echo 10.0.0.2; }}; sleep() {{ elected=redis-2.redis; }}
        timeout() {{ [ $attempt != 2 ] && case $* in
          *redis-0*'sentinel master'*) echo last-ok-ping-reply; echo 0; echo config-epoch; echo 0 \
         ;;
          *redis-0*get-master*) echo redis-0.redis ;;
          *'sentinel master'*) echo last-ok-ping-reply; echo $silent; echo config-epoch; echo 1 ;;
          *get-master*) echo $elected ;;
          *replicas*) printf '%s\\n' name a flags $flags master-link-down-time $link \
         slave-priority $priority slave-repl-offset 1 ;;
          *gone*) false ;;
        esac; }}\n"
    );
    let output = std::process::Command::new("sh")
        .args(["-euc", &(pod + &script.replace("exec docker-entrypoint.sh", "echo"))])
        .output();
    assert_eq!(
        String::from_utf8_lossy(&output.expect("a shell").stdout).lines().last(),
        Some(format!("--replicaof {master}").as_str()),
        "{script}"
    );
}

#[rstest::rstest]
fn only_a_stateful_set_has_numbered_pods(#[values("StatefulSet", "Deployment")] kind: &str) {
    let roles = Roles::of(&set(&format!("kind: {kind}")));
    assert_eq!(roles.redis[0].server.is_reached_by("redis-0.redis"), kind == "StatefulSet");
}

#[rstest::rstest]
#[case::another_master("sentinel failover-timeout M 6000", Some("no such master"))]
#[case::no_master("sentinel auth-pass example", Some("number of arguments"))]
#[case::a_comment("sentinel parallel-syncs m 1 # one", Some("number of arguments"))]
#[case::misspelt("sentinel down-after-miliseconds m 1000", Some("no option"))]
#[case::no_quorum("sentinel monitor n 10.0.0.2 6379 0", Some("quorum"))]
#[case::no_boolean("sentinel resolve-hostnames true", Some("yes or no"))]
#[case::capitals("SENTINEL Resolve-Hostnames YES", None)]
#[case::a_unit("sentinel failover-timeout m 6000ms", None)]
#[case::a_variable("sentinel failover-timeout ${NAME} ${TIME}", None)]
#[case::a_variable_master(
    "sentinel monitor ${NAME} 10.0.0.2 6379 2\n  sentinel parallel-syncs n 1",
    None
)]
fn a_line_that_stops_a_sentinel_is_an_error(#[case] line: &str, #[case] reason: Option<&str>) {
    let all = findings(&set(&format!(
        "sentinel.conf: |\n  sentinel monitor m 10.0.0.1 6379 2\n  {line}"
    )));
    let found = all.iter().find(|finding| finding.id == "sentinel-setting-refused");
    let is_right = found.map(|found| {
        found.label().starts_with("error")
            && reason.is_some_and(|reason| found.text.contains(reason))
    });
    assert_eq!(is_right, reason.map(|_| true), "{found:?}");
}

#[rstest::rstest]
#[case::their_port("port 26379", "", true)]
#[case::a_file_that_redis_does_not_run("redis-cli sentinel get-master-addr-by-name m", "", true)]
#[case::a_ping("", "redis-cli -p 26379 ping;", true)]
#[case::a_file_that_it_runs(
    "redis-cli sentinel get-master-addr-by-name m",
    "M=$(sh /conf/sentinel.conf);",
    false
)]
fn only_a_question_at_the_start_rules_out_a_second_master(
    #[case] line: &str,
    #[case] command: &str,
    #[case] is_found: bool,
) {
    let container =
        format!("{{args: [sh, -c, '{command} exec redis-server --replicaof redis-0.redis 6379']}}");
    let all = findings(&set(&format!(
        "sentinel.conf: |\n  sentinel monitor m 10.0.0.1 6379 2\n  {line}\ncontainer: {container}"
    )));
    assert_eq!(all.iter().any(|finding| finding.id == "second-master"), is_found);
}

const SENTINELS: &str = "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2";
const BARE: &str = "container: {args: null, volumeMounts: null}\npod: {volumes: null}";

#[test]
fn protected_mode_takes_the_name_of_an_option_for_a_password() {
    let set = set("redis.conf: |\n  protected-mode yes\n  requirepass --masterauth");
    assert!(findings(&set).iter().all(|finding| finding.id != "protected-mode"));
}

const ONLY_DATA: &str = "volumeMounts: [{name: data, mountPath: /data}]";
const NO_CONFIG: &str =
    "container: {args: [--appendonly, 'yes'], volumeMounts: [{name: data, mountPath: /data}]}";
const VARIABLE: &str = "env: [{name: WORD, valueFrom: {secretKeyRef: {name: login, key: word}}}]";
const LOGIN: &str =
    "more: [{apiVersion: v1, kind: Secret, metadata: {name: login}, stringData: {word: example}}]";

fn with_volume(volume: &str) -> String {
    format!(
        "pod: {{volumes: [{{name: conf, configMap: {{name: conf}}}}, {{name: data, emptyDir: \
         {{}}}}, {{name: more, {volume}}}]}}"
    )
}

fn with_probe(command: &str) -> String {
    format!(
        "container: {{args: [--requirepass, $(WORD)], {VARIABLE}, readinessProbe: {{exec: \
         {{command: {command}}}}}}}"
    )
}

/// `expected` has the severity and words of the finding, or is empty if there must be none.
#[rstest::rstest]
#[case::unmounted_config(
    "config-file-not-read",
    NO_CONFIG,
    "warning: Redis never reads redis.conf: no container mounts the volume conf"
)]
#[case::needed_config("config-file-not-read", &format!("container: {{{ONLY_DATA}}}"), "error: because no container mounts the volume conf")]
#[case::a_script_may_make_it("config-file-not-read", &format!("container: {{{ONLY_DATA}, args: [sh, -c, 'redis-server /a/redis.conf']}}"), "warning: no script makes")]
#[case::another_name(
    "config-file-not-read",
    "container: {args: [/conf/main.conf]}",
    "error: its config file is mounted as /conf/redis.conf"
)]
#[case::another_folder(
    "config-file-not-read",
    "container: {args: [/etc/redis.conf]}",
    "error: its config file is mounted as /conf/redis.conf"
)]
#[case::a_file_on_the_claim("config-file-not-read", "container: {args: [/data/redis.conf]}", "")]
#[case::spare_config("config-file-not-read", BARE, "warning: no pod mounts ConfigMap conf")]
#[case::config_for_an_operator("config-file-not-read", &format!("{BARE}\nmore: [{{apiVersion: a.example/v1, kind: A, metadata: {{name: a}}, spec: {{from: conf}}}}]"), "")]
#[case::unmounted_claim(
    "data-on-no-volume",
    "container: {args: null, volumeMounts: null}",
    "warning: no container mounts the volume data"
)]
#[case::no_volume("data-on-no-volume", BARE, "warning: /data is on no volume")]
#[case::own_config_map("reference-missing", &with_volume("configMap: {name: redis-scripts}"), "warning: needs ConfigMap redis-scripts")]
#[case::optional("reference-missing", &with_volume("configMap: {name: redis-scripts, optional: true}"), "")]
#[case::foreign_config_map("reference-missing", &with_volume("configMap: {name: trust-bundle}"), "")]
#[case::a_secret_from_outside("reference-missing", &with_volume("secret: {secretName: redis-tls}"), "")]
#[case::misspelt_claim(
    "reference-missing",
    "volume: {persistentVolumeClaim: {claimName: daat}}",
    "warning: did you mean data?"
)]
#[case::an_unused_claim(
    "reference-missing",
    "volume: {persistentVolumeClaim: {claimName: kv}}\nmore: [{apiVersion: v1, kind: \
     PersistentVolumeClaim, metadata: {name: redis-pvc}}]",
    "warning: did you mean redis-pvc?"
)]
#[case::a_claim_from_outside(
    "reference-missing",
    "volume: {persistentVolumeClaim: {claimName: kv}}",
    ""
)]
#[case::a_key("reference-missing", &format!("container: {{{}}}\n{LOGIN}", VARIABLE.replace("key: word", "key: other")), "warning: the key other of Secret login")]
#[case::a_key_that_is_there("reference-missing", &format!("container: {{{VARIABLE}}}\n{LOGIN}"), "")]
#[case::wrong_target_port(
    "redis-unreachable",
    "service: {ports: [{port: 6379, targetPort: 80}]}",
    "warning: Service redis does not lead to port 6379"
)]
#[case::no_service(
    "redis-unreachable",
    "service: {selector: {app: web}, ports: [{port: 80}]}",
    "warning: no Service selects its pod"
)]
#[case::a_client_in_its_pod(
    "redis-unreachable",
    "service: {selector: {app: web}}\nsidecar: {name: shop, image: shop}",
    ""
)]
#[case::its_client_says_it(
    "redis-unreachable",
    "service: {selector: {app: web}}\napplication: {REDIS_HOST: redis}",
    ""
)]
#[case::endpoints_by_hand("redis-unreachable", "service: {selector: null}", "")]
#[case::an_outside_master(
    "sentinel-monitors-wrong-address",
    "sentinel.conf: sentinel monitor m kv.example.org 6379 2",
    ""
)]
#[case::placeholder_in_a_file("variable-without-effect", &format!("redis.conf: requirepass ${{WORD}}\ncontainer: {{{VARIABLE}}}"), "warning: requirepass is the text of a placeholder")]
#[case::placeholder_of_a_tool("variable-without-effect", "redis.conf: requirepass ${WORD}", "")]
#[case::placeholder_without_shell("variable-without-effect", &format!("container: {{args: [--requirepass, $WORD], {VARIABLE}}}"), "warning: the value of WORD")]
#[case::placeholder_with_shell("variable-without-effect", &format!("container: {{args: [sh, -c, 'redis-server --requirepass $WORD'], {VARIABLE}}}"), "")]
#[case::probe_with_a_secret("probe-cannot-log-in", &with_probe("[redis-cli, -a, $(WORD), ping]"), "warning: only variables with a literal value")]
#[case::probe_without_shell("probe-cannot-log-in", &with_probe("[redis-cli, -a, $WORD, ping]"), "warning: no shell")]
#[case::probe_with_shell("probe-cannot-log-in", &with_probe("[sh, -c, 'redis-cli -a $WORD ping']"), "")]
#[case::two_brokers("pods-overlap", &format!("kind: Deployment\n{BARE}"), "warning: two Redis behind Service redis")]
#[case::no_replica_to_promote("split-brain-writes", &format!("{SENTINELS}\nspec: {{replicas: 1}}"), "")]
#[case::a_cache_has_one_finding(
    "pods-overlap",
    "kind: Deployment\nredis.conf: maxmemory-policy allkeys-lru",
    ""
)]
fn what_is_declared_at_one_end_only_is_found(
    #[case] id: &str,
    #[case] example: &str,
    #[case] expected: &str,
) {
    let found = findings(&set(example)).into_iter().find(|finding| finding.id == id);
    let is_right = |(severity, words): (&str, &str)| {
        found
            .as_ref()
            .is_some_and(|one| one.label().starts_with(severity) && one.text.contains(words))
    };
    assert!(expected.split_once(": ").map_or(found.is_none(), is_right), "{found:#?}");
}

#[test]
fn a_claim_that_nothing_mounts_is_repaired_by_its_mount() {
    let yaml = set("container: {args: null, volumeMounts: null}").to_yaml().expect("YAML");
    let before = ManifestSet::parse(&yaml, "example.yaml").expect("a set");
    let finding = findings(&before)
        .into_iter()
        .find(|finding| finding.id == "data-on-no-volume")
        .expect("a warning");
    let after =
        ManifestSet::parse(&repaired(&yaml, &before, &finding), "example.yaml").expect("a set");
    assert!(
        Roles::of(&after).redis[0].data.volume.outlives_the_pod()
            && after.objects.len() == before.objects.len()
    );
    assert_eq!(after.objects[0].json["spec"]["volumeClaimTemplates"], Value::Null);
}

#[rstest::rstest]
#[case::the_only_way("{}", true)]
#[case::sentinels_have_an_address(
    "{ports: [{name: a, port: 6379}, {name: b, port: 26379}]}",
    false
)]
fn a_service_over_all_roles_is_reported_without_a_client(
    #[case] service: &str,
    #[case] is_found: bool,
) {
    let script =
        "[ $HOSTNAME = redis-0 ] || set -- --replicaof redis-0.peers 6379; exec redis-server $@";
    let all = findings(&set(&format!(
        "{SENTINELS}\nservice: {service}\ncontainer: {{args: [sh, -c, '{script}']}}"
    )));
    assert_eq!(all.iter().any(|finding| finding.id == "service-selects-replicas"), is_found);
}

#[rstest::rstest]
fn sentinels_in_pods_of_their_own_find_no_redis_on_loopback(
    #[values("127.0.0.1", "10.0.0.1")] host: &str,
) {
    let script = format!(
        "echo sentinel monitor m {host} 6379 1 > /tmp/s.conf; exec redis-sentinel /tmp/s.conf"
    );
    let container = json!({"name": "sentinel", "image": "redis:7", "args": ["sh", "-c", script]});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "watch"}, "spec": {"containers": [container]}});
    let all = findings(&set(&format!("more: [{pod}]")));
    assert_eq!(
        all.iter().any(|finding| finding.id == "sentinel-monitors-wrong-address"),
        host == "127.0.0.1"
    );
}

#[rstest::rstest]
#[case::an_overlap("pods-overlap", "kind: Deployment", "rollout", true)]
#[case::an_upgrade("pods-overlap", "kind: Deployment", "upgrade", true)]
#[case::another_event("pods-overlap", "kind: Deployment", "container-killed", false)]
#[case::no_overlap(
    "pods-overlap",
    "kind: Deployment\nspec: {strategy: {type: Recreate}}",
    "rollout",
    false
)]
#[case::a_quick_restart("empty-master-wipes-replicas", &format!("{SENTINELS}\ncontainer: {{args: [--save, '']}}"), "container-killed", true)]
#[case::no_race(
    "sigterm-not-delivered",
    "container: {args: [sh, -c, 'redis-server; true']}",
    "rollout",
    false
)]
fn a_run_without_a_symptom_refutes_no_race(
    #[case] id: &str,
    #[case] example: &str,
    #[case] event: &str,
    #[case] is_kept: bool,
) {
    let set = set(example);
    let roles = Roles::of(&set);
    let index = ObjectIndex::new(&set);
    let usage = RedisUsage::default();
    let facts = crate::ManifestFacts::new(&index, &roles, &roles.redis[0], &usage);
    let observation = serde_json::from_value(json!({"event": event})).expect("an observation");
    let diagnosis = crate::diagnose(&facts, &observation, &[]);
    assert_eq!(diagnosis.findings.iter().any(|finding| finding.id == id), is_kept);
    assert_eq!(diagnosis.race, is_kept.then_some(id));
    assert!(!is_kept || redis_conformance_verdicts::rule_ids::RACES.contains(&id));
}

#[rstest::rstest]
#[case("minAvailable: 0", true)]
#[case("minAvailable: 0%", true)]
#[case("maxUnavailable: 3", true)]
#[case("maxUnavailable: 100%", true)]
#[case("maxUnavailable: 2", false)]
fn a_budget_that_protects_nothing_is_none(#[case] budget: &str, #[case] fires: bool) {
    let example =
        format!("sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nbudget: {{{budget}}}");
    let found = findings(&set(&example));
    assert_eq!(found.iter().any(|finding| finding.id == "no-disruption-budget"), fires);
}
