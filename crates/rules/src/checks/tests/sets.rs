//! Predictions about sets with Sentinels, clusters and their monitoring, each beside what only
//! looks alike.

use super::{SENTINELS, findings, repaired, set};
use redis_conformance_manifest::{ManifestSet, Roles};
use rstest::rstest;
use serde_json::json;

fn is_found(id: &str, example: &str) -> bool {
    findings(&set(example)).iter().any(|finding| finding.id == id)
}

fn with_script(script: &str) -> String {
    format!("container: {{args: [sh, -c, {script:?}]}}")
}

fn with_roles(branches: &str) -> String {
    let branches = branches
        .replace("LOGIN", "echo masterauth example >> r")
        .replace("FOLLOW", "echo replicaof redis-0.redis 6379 >> r");
    format!(
        "{SENTINELS}\n{}",
        with_script(&format!(
            "echo \"requirepass example\" >> r\n{branches}\nexec redis-server r\n"
        ))
    )
}

#[rstest]
#[case("if [ $HOSTNAME != redis-0 ]; then LOGIN; FOLLOW; fi", true)]
#[case(
    "if [ $HOSTNAME = redis-0 ]; then true; elif true; then if a; then b; fi; LOGIN; FOLLOW; fi",
    true
)]
#[case("case $HOSTNAME in *-0) ;; *) LOGIN; FOLLOW ;; esac", true)]
#[case("case $HOSTNAME in *-0) LOGIN ;; *) LOGIN; FOLLOW ;; esac", false)]
#[case("case $HOSTNAME in *-0) ;; *) FOLLOW ;; esac; LOGIN", false)]
#[case("if [ $HOSTNAME = redis-0 ]; then LOGIN; else LOGIN; FOLLOW; fi", false)]
#[case("if [ $HOSTNAME != redis-0 ]; then FOLLOW; fi; LOGIN", false)]
#[case("if [ ! -e started ]; then LOGIN; if [ $HOSTNAME != redis-0 ]; then FOLLOW; fi; fi", false)]
#[case("if [ ! -e started ]; then LOGIN; [ $HOSTNAME = redis-0 ] || FOLLOW; fi", false)]
fn the_first_master_needs_a_login_too(#[case] branches: &str, #[case] expected: bool) {
    assert_eq!(is_found("replica-cannot-log-in", &with_roles(branches)), expected);
}

#[test]
fn the_login_is_added_where_the_password_is_written() {
    let example = with_roles("if [ $HOSTNAME != redis-0 ]; then LOGIN; FOLLOW; fi");
    let unread = "pod: {initContainers: [{name: load, image: 'redis:7', command: [sh, -c, 'echo \
                  requirepass other > /tmp/loader']}]}";
    let yaml = set(&format!("{example}\n{unread}")).to_yaml().expect("YAML");
    let before = ManifestSet::parse(&yaml, "example.yaml").expect("a set");
    let finding = findings(&before)
        .into_iter()
        .find(|finding| finding.id == "replica-cannot-log-in")
        .expect("a warning");
    assert!(repaired(&yaml, &before, &finding).contains("echo \"masterauth example\" >> r\n"));
}

#[rstest]
fn a_quorum_must_do_without_the_masters_pod(#[values(3, 5)] pods: u64) {
    let example =
        format!("sentinel.conf: sentinel monitor m 10.0.0.1 6379 3\nspec: {{replicas: {pods}}}");
    assert_eq!(is_found("sentinel-quorum-unreachable", &example), pods == 3);
}

#[rstest]
#[case("grep myid /data/old >> /tmp/s", true)]
#[case("getent hosts redis | awk -f /a >> /tmp/s", false)]
#[case("echo include /other.conf >> /tmp/s", false)]
fn a_computed_line_does_not_hide_a_name_that_sentinel_refuses(
    #[case] command: &str,
    #[case] expected: bool,
) {
    let script = format!("cat /conf/sentinel.conf > /tmp/s; {command}; exec redis-sentinel /tmp/s");
    let example = format!(
        "sentinel.conf: |\n  sentinel monitor m redis 6379 2\nsentinel: {{command: [sh, -c, \
         {script:?}]}}"
    );
    assert_eq!(is_found("sentinel-cannot-resolve", &example), expected);
}

#[rstest]
#[case("v1.45.0", "example", "env: [{name: REDIS_PASSWORD_FILE, value: /login/word}]", true)]
#[case("latest", "example", "args: [--redis.password-file=/login/word]", true)]
#[case("latest", "{}", "args: [--redis.password-file=/login/word]", false)]
#[case("v0.34.1", "example", "args: [--redis.password-file=/login/word]", false)]
#[case(
    "latest",
    "example",
    "args: [--redis.password-file=/login/word], env: [{name: REDIS_PASSWORD, value: a}]",
    false
)]
fn an_exporter_exits_on_a_bare_password_file(
    #[case] tag: &str,
    #[case] content: &str,
    #[case] fields: &str,
    #[case] expected: bool,
) {
    let example = format!(
        "sidecar: {{name: stats, image: 'oliver006/redis_exporter:{tag}', volumeMounts: [{{name: \
         login, mountPath: /login}}], {fields}}}\npod: {{volumes: [{{name: login, secret: \
         {{secretName: login}}}}]}}\nmore: [{{apiVersion: v1, kind: Secret, metadata: {{name: \
         login}}, stringData: {{word: '{content}'}}}}]"
    );
    assert_eq!(is_found("container-does-not-start", &example), expected);
}

#[rstest]
#[case("server-daemonizes", "redis-server --daemonize yes; echo started", true)]
#[case("server-daemonizes", "redis-server --daemonize yes; tail -f /dev/null", false)]
#[case(
    "server-daemonizes",
    "redis-server --daemonize yes; redis-cli shutdown; redis-server",
    false
)]
#[case("line-break-ends-command", "redis-server\n  --appendonly yes", true)]
#[case("line-break-ends-command", "redis-server\n  --requirepass `cat /login/word`", true)]
#[case("line-break-ends-command", "redis-cli ping\n$TOOL --help\nredis-server", false)]
#[case(
    "line-break-ends-command",
    "case $1 in\n--ping) redis-cli ping ;;\n--serve) redis-server ;;\nesac",
    false
)]
fn the_commands_around_a_server_decide(
    #[case] id: &str,
    #[case] script: &str,
    #[case] expected: bool,
) {
    assert_eq!(is_found(id, &with_script(script)), expected);
}

#[rstest]
#[case(
    "line-break-ends-command",
    3,
    "redis-cli --cluster create a:6379 b:6379 c:6379\n  --cluster-yes",
    true
)]
#[case("replicas-on-one-node", 3, "true", false)]
#[case("replicas-on-one-node", 6, "true", true)]
#[case("replicas-on-one-node", 6, "redis-cli --cluster create $NODES --cluster-replicas 0", false)]
#[case("replicas-on-one-node", 6, "redis-cli --cluster create $NODES --cluster-replicas 1", true)]
#[case("no-disruption-budget", 3, "true", false)]
fn a_cluster_is_judged_by_how_it_is_formed(
    #[case] id: &str,
    #[case] pods: u64,
    #[case] job: &str,
    #[case] expected: bool,
) {
    assert_eq!(
        is_found(
            id,
            &format!("redis.conf: cluster-enabled yes\nspec: {{replicas: {pods}}}\njob: {job:?}")
        ),
        expected
    );
}

#[test]
fn sentinels_without_a_namespace_may_be_applied_beside_their_service() {
    let service = "{apiVersion: v1, kind: Service, metadata: {name: primary, namespace: shop}}";
    assert!(!is_found(
        "sentinel-monitors-wrong-address",
        &format!("sentinel.conf: sentinel monitor m primary 6379 2\nmore: [{service}]")
    ));
}

#[rstest]
#[case::scraped(
    "scrape_configs:\n- job_name: redis\n  static_configs:\n  - targets: ['redis:6379']",
    false,
    false
)]
#[case::scraped_in_a_list(
    "scrape_configs:\n- static_configs:\n  - targets:\n    - redis://redis:6379",
    false,
    false
)]
#[case::a_password_below(
    "datasources:\n- url: redis://redis:6379\n  secureJsonData:\n    password: $WORD",
    true,
    false
)]
#[case::a_password_elsewhere(
    "datasources:\n- url: redis://redis:6379\n- url: db:5432\n  secureJsonData:\n    password: \
     $WORD",
    true,
    true
)]
fn a_monitoring_config_is_read_for_what_it_is(
    #[case] content: &str,
    #[case] is_client: bool,
    #[case] lacks_password: bool,
) {
    let file = json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "watch"}, "data": {"watch.yml": content}});
    let pod = json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "watch"}, "spec": {
        "containers": [{"name": "watch", "image": "watch", "volumeMounts": [{"name": "conf", "mountPath": "/conf"}]}],
        "volumes": [{"name": "conf", "configMap": {"name": "watch"}}],
    }});
    let set = set(&format!("redis.conf: requirepass example\nmore: [{file}, {pod}]"));
    assert_eq!(Roles::of(&set).clients.len(), usize::from(is_client));
    assert_eq!(
        findings(&set).iter().any(|finding| finding.id.starts_with("client-")),
        lacks_password
    );
}

#[rstest::rstest]
#[case::a_console("redis/redisinsight", false)]
#[case::a_gateway("nicolas/webdis", true)]
#[case::an_application("shop", true)]
fn only_a_console_may_name_one_server_of_a_set(#[case] image: &str, #[case] is_blamed: bool) {
    let container =
        format!("{{name: a, image: {image}, env: [{{name: REDIS_HOST, value: redis-0.redis}}]}}");
    let set = set(&format!(
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nservice: {{clusterIP: None}}\n\
         more: [{{apiVersion: v1, kind: Pod, metadata: {{name: a}}, spec: {{containers: [{container}]}}}}]"
    ));
    let has_finding = findings(&set).iter().any(|finding| finding.id == "client-reaches-replica");
    assert_eq!(has_finding, is_blamed);
}

#[rstest]
#[case("{app: redis}", false)]
#[case("{app: redis, role: sentinel}", true)]
fn an_egress_rule_must_let_the_sentinels_out(#[case] labels: &str, #[case] expected: bool) {
    let to_peers =
        format!("{{ports: [{{port: 26379}}], to: [{{podSelector: {{matchLabels: {labels}}}}}]}}");
    let policy =
        format!("{{policyTypes: [Egress], egress: [{{ports: [{{port: 6379}}]}}, {to_peers}]}}");
    let example = format!("{SENTINELS}\npolicy: {policy}");
    assert_eq!(is_found("policy-blocks-replication", &example), expected);
}

#[rstest]
#[case("on >example", true)]
#[case("off", true)]
#[case("on >example nopass", false)]
fn an_acl_user_asks_for_a_login_as_requirepass_does(#[case] rules: &str, #[case] expected: bool) {
    let example = format!("{SENTINELS}\nredis.conf: user default {rules} ~* +@all");
    let found =
        ["sentinel-cannot-log-in", "replica-cannot-log-in"].map(|id| is_found(id, &example));
    assert_eq!(found, [expected; 2]);
}
