//! A verdict answers for what the run ignored, added and guessed. An ordinary Redis keeps its plain
//! one.

use super::{PROGRAM, Repository};
use redis_conformance_testing::Finished;
use rstest::rstest;

const SINGLE: &str =
    include_str!("../../../fixtures/repositories/restore-passes-with-nothing-lost/redis.yaml");
const CLOSED: &str = "Given the manifests\nThen no object exposes Redis outside the cluster";
const PING: &str = "Then Redis answers \"PING\" with \"PONG\"";

fn compose(image: &str, fields: &str) -> String {
    format!(
        "volumes: {{data: {{}}}}\nservices:\n  redis: {{image: '{image}', restart: always, volumes: ['data:/data'], {fields}}}\n"
    )
}

/// The config file ends with `config`, which may add a key to the system.
fn verify(manifests: &str, steps: &str, config: &str) -> Finished {
    let feature = format!("Feature: F\n@OWN-1\nRule: It holds\nScenario: S\n{steps}\n");
    let config =
        format!("systems:\n  own:\n    features: own.feature\n    manifests: all.yaml\n{config}\n");
    let repository = Repository::of(&[
        ("all.yaml", manifests),
        ("own.feature", &feature),
        ("redis-conformance.yaml", &config),
    ]);
    repository.run("verify own --guarantee OWN-1").on_one_line()
}

#[test]
fn an_ordinary_redis_has_its_records_only_in_json() {
    let repository = Repository::of(&[(
        "compose.yaml",
        &compose("redis:7.4-alpine", "sysctls: {net.core.somaxconn: 1024}, cpus: 1"),
    )]);
    let answer = repository.run("verify . --event pod-deleted --format json");
    answer.is(0, &["\"keeps\"", "\"assumed\"", "\"stand-in\"", "\"`sysctls`\""]);
    assert!(!answer.stdout.contains("qualifiers"), "{}", answer.stdout);
}

#[rstest]
#[case::a_module("redis:8.8", "JSON.SET a $ []", "the answer is \"OK\"", 4, "lacks JSON.SET")]
#[case::a_module_that_is_forbidden(
    "redis:8.8",
    "JSON.SET a $ []",
    "the answer is the error \"ERR\"",
    4,
    "lacks JSON.SET"
)]
#[case::a_module_that_the_image_lacks_too(
    "redis:7.0",
    "JSON.SET a $ []",
    "the answer is \"OK\"",
    1,
    "unknown command"
)]
#[case::a_command_that_the_image_lacks(
    "redis:6.2",
    "EXPIRETIME a",
    "the answer is \"-2\"",
    4,
    "has EXPIRETIME"
)]
#[case::the_version(
    "redis:6.2",
    "INFO server",
    "the field \"redis_version\" of the answer is at least 7",
    4,
    "the stand-in for redis:6.2"
)]
#[case::more_than_the_tag_says(
    "redis:7",
    "INFO server",
    "the answer does not contain \"redis_version:7.4\"",
    4,
    "its own version"
)]
#[case::an_option_of_a_later_major_version(
    "redis:6.2",
    "EXPIRE a 100 GT",
    "the answer is 0",
    4,
    "has a later major version"
)]
#[case::any_other_field(
    "redis:7.0",
    "INFO server",
    "the field \"tcp_port\" of the answer is \"6379\"",
    0,
    "OWN-1"
)]
fn a_stand_in_answers_only_for_what_it_shares_with_its_image(
    #[case] image: &str,
    #[case] command: &str,
    #[case] check: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    verify(
        &compose(image, ""),
        &format!("Given Redis runs\nWhen \"{command}\" is sent to Redis\nThen {check}"),
        "",
    )
    .is(exit, &[words]);
}

#[rstest]
#[case::a_stop_signal("stop_signal: SIGQUIT", "When Redis is killed")]
#[case::a_version(
    "",
    "When \"INFO\" is sent to Redis\nThen the field \"redis_version\" of the answer is at least 7\nWhen Redis is killed"
)]
#[case::a_lost_file(
    "command: [--save, '']",
    "When the document's commands are run\n\"\"\"\ndocker compose exec redis touch /tmp/a; docker compose restart\n\"\"\""
)]
fn a_record_about_something_else_excuses_no_loss(#[case] fields: &str, #[case] steps: &str) {
    let steps = format!(
        "Given Redis runs\nAnd clients have written keys\n{steps}\nThen no acknowledged writes are lost"
    );
    verify(&compose("redis:7.0", fields), &steps, "").is(1, &["OWN-1 is violated"]);
}

#[rstest]
#[case("rm -f /data/dump.rdb", "`depends_on` may change that")]
#[case("sh -c 'chown -R 999 /data 2>/dev/null'", "(snapshots on a volume)")]
fn a_service_that_runs_first_counts_by_its_commands(#[case] command: &str, #[case] words: &str) {
    let tidy =
        format!("  tidy: {{image: busybox, command: \"{command}\", volumes: ['data:/data']}}\n");
    let project = compose("redis:7.0", "depends_on: [tidy]") + &tidy;
    Repository::of(&[("compose.yaml", &project)]).run("check").on_one_line().is(0, &[words]);
}

#[test]
fn a_variant_names_each_change() {
    let manifests = compose("redis:7.0", "command: --min-replicas-to-write 1");
    verify(&manifests, &format!("Given Redis runs from the variant \"single\"\n{PING}"), "")
        .is(0, &["`min-replicas-to-write` turned off", "refuses every write"]);
}

#[test]
fn more_nodes_than_were_asked_for_are_named() {
    verify(SINGLE, &format!("Given a cluster with 2 nodes\nAnd Redis runs\n{PING}"), "")
        .is(0, &["on 5 nodes"]);
}

#[test]
fn a_program_in_place_of_an_application_is_named() {
    let manifests = compose("redis:7.0", "")
        + "  shop: {image: 'shop:1', command: '600', stop_grace_period: 0s}\n";
    let steps = "Given Redis runs\nWhen the command \"echo a\" is run in the workload \"shop\"\nThen the answer is \"a\"";
    verify(&manifests, steps, "images: {'shop:1': /bin/sleep}")
        .is(0, &["with a program in place of shop:1"]);
}

#[test]
fn no_tick_names_an_application_that_got_no_request() {
    let manifests = compose("redis:7.0", "")
        + "  shop: {image: 'shop:1', command: '600', stop_grace_period: 0s}\n";
    let steps = "Given Redis runs\nAnd the workload \"shop\" is ready\nAnd clients keep writing keys\nWhen Redis is killed\nThen the outage lasts at most 60 seconds";
    let answer = verify(&manifests, steps, "images: {'shop:1': /bin/sleep}");
    answer.passes();
    assert!(!answer.output.contains("with a program in place of"), "{}", answer.output);
}

#[rstest]
#[case::its_command("entrypoint: [/app/serve, '600']", "in place of the command \"/app/serve\"")]
#[case::a_field("command: '600', runtime: runsc", "ignoring `runtime` of shop")]
fn a_change_of_an_application_is_named_only_where_a_step_uses_one(
    #[case] fields: &str,
    #[case] words: &str,
) {
    let manifests = format!(
        "{}  shop: {{image: 'shop:1', stop_grace_period: 0s, {fields}}}\n",
        compose("redis:7.0", "")
    );
    let config = "images: {'shop:1': /bin/sleep}";
    let steps = "Given Redis runs\nWhen the command \"echo a\" is run in the workload \"shop\"\nThen the answer is \"a\"";
    verify(&manifests, steps, config).is(0, &[words]);
    let of_redis = verify(&manifests, &format!("Given Redis runs\n{PING}"), config);
    assert!(!of_redis.output.contains(words), "{}", of_redis.output);
}

#[rstest]
#[case("bash -c true", 4, "has no bash")]
#[case("command -v bash && bash -c true", 0, "assuming this machine's `bash`")]
fn a_tool_that_alpine_lacks_is_named(#[case] script: &str, #[case] exit: i32, #[case] words: &str) {
    let manifests =
        compose("redis:7.0-alpine", &format!("command: [sh, -c, '{script} && exec redis-server']"));
    verify(&manifests, &format!("Given Redis runs\n{PING}"), "").is(exit, &[words]);
}

#[test]
fn an_alpine_tag_gets_the_shell_and_tools_of_busybox() {
    let script =
        "echo no nc -z here && let a=1 && sed --help 2>&1 | grep -q BusyBox && exec redis-server";
    let manifests = compose("redis:7.0-alpine", &format!("command: [sh, -c, '{script}']"));
    verify(&manifests, &format!("Given Redis runs\n{PING}"), "").is(0, &["OWN-1"]);
}

#[test]
fn an_option_that_debians_busybox_lacks_still_has_its_effect() {
    let manifests = compose(
        "redis:7.0-alpine",
        "command: [sh, -c, 'find /data -type f -delete; exec redis-server --appendonly yes']",
    );
    let steps = "Given Redis runs\nAnd clients have written keys\nWhen Redis is killed\nThen no acknowledged writes are lost";
    verify(&manifests, steps, "").is(1, &["300 lost"]);
}

#[test]
fn a_script_can_wait_for_a_port_with_nc() {
    let manifests = "apiVersion: v1\nkind: Pod\nmetadata: {name: redis}\nspec:
  containers:
  - {name: redis, image: 'redis:7.0-alpine'}
  - name: sidecar
    image: busybox:1.36
    command: [sh, -c, 'until nc -z localhost 6379; do sleep 0.1; done; touch /tmp/open; sleep 600']
    readinessProbe:
      periodSeconds: 1
      exec:
        command:
        - sh
        - -c
        - test -f /tmp/open && ! nc -zw 1 localhost 6380 && echo QUIT | nc localhost 6379 | grep OK
";
    let run = verify(manifests, &format!("Given Redis runs\n{PING}"), "");
    run.is(0, &["✓ OWN-1"]);
}

#[test]
fn a_volume_that_the_image_may_lack_is_named() {
    let pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: redis}\n\
        spec: {containers: [{name: redis, image: 'redis:8.2.1', securityContext: {readOnlyRootFilesystem: true}}]}";
    verify(pod, &format!("Given Redis runs\n{PING}"), "").is(0, &["the volume of the image"]);
}

#[rstest]
#[case("redis:7.0", "command: --loadmodule /usr/lib/none.so")]
#[case("corp/kv:1", "command: redis-server")]
fn a_check_of_the_manifests_does_not_pass_a_redis_that_never_started(
    #[case] image: &str,
    #[case] fields: &str,
) {
    let feature = format!(
        "Feature: F\n@OWN-1\nRule: A\nScenario: S\nGiven Redis runs\n{PING}\n@OWN-2\nRule: B\nScenario: T\n{CLOSED}\n"
    );
    let config = "systems: {own: {features: own.feature, manifests: all.yaml}}";
    let repository = Repository::of(&[
        ("all.yaml", &compose(image, fields)),
        ("own.feature", &feature),
        ("redis-conformance.yaml", config),
    ]);
    repository.run("verify own").is(4, &["not tested (exit 4): OWN-1"]);
}

#[rstest]
#[case("0.0.0.0", 1, "uses the network of its host")]
#[case("127.0.0.1", 0, "OWN-1")]
fn the_network_of_the_host_exposes_redis(
    #[case] bind: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    verify(
        &compose("redis:7.0", &format!("network_mode: host, command: --bind {bind}")),
        CLOSED,
        "",
    )
    .is(exit, &[words]);
}

#[rstest]
#[case("26379:26379", 1, "sentinel publishes its port")]
#[case("127.0.0.1:26379:26379", 0, "OWN-1")]
fn a_published_sentinel_exposes_redis(#[case] port: &str, #[case] exit: i32, #[case] words: &str) {
    let start = sentinel_script("redis");
    let sentinel = format!(
        "  sentinel: {{image: 'redis:7.0', command: [sh, -c, '{start}'], ports: ['{port}']}}\n"
    );
    verify(&(compose("redis:7.0", "") + &sentinel), CLOSED, "").is(exit, &[words]);
}

fn sentinel_script(master: &str) -> String {
    let monitor = format!("echo sentinel monitor main {master} 6379 1 >>/tmp/s.conf");
    format!(
        "echo sentinel resolve-hostnames yes >/tmp/s.conf; {monitor}; exec redis-sentinel /tmp/s.conf"
    )
}

#[rstest]
#[case::this_redis("redis", 1, "sentinel publishes its port")]
#[case::an_address("127.0.0.2", 4, "whether this Sentinel belongs to this Redis")]
#[case::another_redis("cache", 0, "OWN-1")]
#[case::both(
    "cache 6379 1 >>/tmp/s.conf; echo sentinel monitor b 127.0.0.2",
    4,
    "whether this Sentinel belongs to this Redis"
)]
fn a_sentinel_counts_unless_it_monitors_another_redis(
    #[case] master: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let start = sentinel_script(master);
    let sentinel = format!(
        "  sentinel: {{image: 'redis:7.0', command: [sh, -c, '{start}'], ports: ['26379:26379']}}\n"
    );
    let manifests = compose("redis:7.0", "") + &sentinel + "  cache: {image: 'redis:7.0'}\n";
    let steps = CLOSED.replace("the manifests", r#"Redis "redis" runs"#);
    verify(&manifests, &steps, "").is(exit, &[words]);
}

#[rstest]
#[case::beside_its_replica(
    "--replicaof redis 6379",
    "127.0.0.2",
    1,
    "default/other is of type NodePort"
)]
#[case::an_address("", "127.0.0.2", 4, "whether this Sentinel belongs to this Redis")]
#[case::its_own_redis("", "other", 0, "OWN-1")]
fn a_sidecar_may_monitor_the_named_redis(
    #[case] options: &str,
    #[case] master: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let start = sentinel_script(master);
    let manifests = format!(
        "{{apiVersion: v1, kind: Pod, metadata: {{name: redis, labels: {{app: a}}}}, spec: {{containers: [{{name: a, image: 'redis:7.0'}}]}}}}
---
{{apiVersion: v1, kind: Service, metadata: {{name: redis}}, spec: {{selector: {{app: a}}, ports: [{{port: 6379}}]}}}}
---
{{apiVersion: v1, kind: Service, metadata: {{name: other}}, spec: {{type: NodePort, selector: {{app: b}}, ports: [{{port: 6379}}]}}}}
---
apiVersion: v1
kind: Pod
metadata: {{name: other, labels: {{app: b}}}}
spec:
  containers:
  - {{name: b, image: 'redis:7.0', command: [sh, -c, 'exec redis-server {options}']}}
  - name: sentinel
    image: redis:7.0
    command: [sh, -c, '{start}']
"
    );
    verify(&manifests, &CLOSED.replace("the manifests", r#"Redis "redis" runs"#), "")
        .is(exit, &[words]);
}

#[rstest]
#[case("ports: ['6379:6379']", 1, "redis publishes its port")]
#[case("network_mode: host", 1, "uses the network of its host")]
#[case("network_mode: 'service:edge'", 1, "redis publishes its port")]
#[case("ports: ['80:80']", 0, "OWN-1")]
fn a_shared_network_exposes_redis(#[case] fields: &str, #[case] exit: i32, #[case] words: &str) {
    let manifests = compose("redis:7.0", "network_mode: 'service:web'")
        + &format!("  web: {{image: nginx, {fields}}}\n");
    let manifests = manifests + "  edge: {image: nginx, ports: ['7000:6379']}\n";
    verify(&manifests, CLOSED, "").is(exit, &[words]);
}

#[test]
fn what_a_stand_in_lacks_to_start_is_a_record() {
    let repository = Repository::of(&[(
        "compose.yaml",
        &compose("redis:7.0", "command: --loadmodule /usr/lib/none.so"),
    )]);
    repository
        .run("verify . --event pod-deleted --format json")
        .is(4, &["\"the stand-in for redis:7.0 lacks a module\"", "\"hinders\""]);
}

#[rstest]
#[case::redis_runs("", PING, 0, "")]
#[case::the_kernel(
    "",
    "When the command \"ls /proc/sys/net\" is run in the master\nThen the answer contains \"core\"",
    4,
    "the init container tune"
)]
#[case::another_command("; touch /a", PING, 4, "no container here has rights over the machine")]
fn an_init_container_that_tunes_the_kernel_is_left_out(
    #[case] more: &str,
    #[case] steps: &str,
    #[case] code: i32,
    #[case] text: &str,
) {
    let pod = format!(
        "apiVersion: v1\nkind: Pod\nmetadata: {{name: redis}}\nspec:\n  containers: [{{name: redis, image: 'redis:7'}}]\n  initContainers:
  - {{name: tune, image: busybox, securityContext: {{privileged: true}}, command: [sh, -c, 'sysctl -w net.core.somaxconn=1024{more}']}}\n"
    );
    verify(&pod, &format!("Given Redis runs\n{steps}"), "").is(code, &[text]);
}

#[test]
fn a_privileged_sidecar_is_named() {
    let pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: redis}\nspec:\n  containers:
  - {name: redis, image: 'redis:7', securityContext: {runAsUser: 999, runAsNonRoot: true, allowPrivilegeEscalation: false}}
  - {name: tuner, image: busybox, securityContext: {privileged: true}}\n";
    let steps =
        "Given the manifests\nThen Redis must not run as root and must not escalate its privileges";
    verify(pod, steps, "").is(4, &["in part", "the privileged container tuner"]);
}

#[rstest]
#[case::its_only_address("depends_on: [redis]", true)]
#[case::a_default_that_a_variable_replaces(
    "depends_on: [redis], environment: {REDIS_URL: 'redis://redis'}",
    false
)]
#[case::no_client("restart: always", false)]
fn localhost_in_a_mounted_file(#[case] fields: &str, #[case] is_named: bool) {
    let project = format!(
        "{}  web: {{image: 'web:1', volumes: ['./web:/etc/web'], {fields}}}\n",
        compose("redis:7.0", "")
    );
    let answer = Repository::of(&[
        ("compose.yaml", &project),
        ("web/settings.yml", "redis:\n  url: redis://localhost:6379\n"),
    ])
    .run("check");
    assert_eq!(answer.output.contains("localhost"), is_named, "{}", answer.output);
}

#[rstest]
#[case("shop", false)]
#[case("blog", true)]
fn a_script_may_install_the_redis_of_a_client(#[case] release: &str, #[case] is_missing: bool) {
    let web = "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec:
  containers: [{name: web, image: 'web:1', env: [{name: REDIS_URL, value: 'redis://shop-redis-master'}]}]\n";
    let script = format!("helm install {release} bitnami/redis\n");
    let answer = Repository::of(&[
        ("compose.yaml", &compose("redis:7.0", "")),
        ("k8s/web.yaml", web),
        ("deploy.sh", &script),
    ])
    .run("check");
    assert_eq!(answer.output.contains("client-host-not-found"), is_missing, "{}", answer.output);
}

#[rstest]
#[case::its_own_files(
    "docker compose exec redis touch /tmp/a /data/a /run/a; docker compose restart redis",
    None
)]
#[case::a_service_that_does_not_run(
    "docker compose restart",
    Some("service shop was not stopped or restarted")
)]
fn a_restart_that_differs_from_docker_holds_in_part(
    #[case] script: &str,
    #[case] words: Option<&str>,
) {
    let manifests = compose("redis:7.0", "tmpfs: /run") + "  shop: {image: 'shop:1'}\n";
    let steps = format!(
        "Given Redis runs\nWhen the document's commands are run\n\"\"\"\n{script}\n\"\"\"\n{PING}"
    );
    let answer = verify(&manifests, &steps, "    start: [redis]");
    answer.is(if words.is_some() { 4 } else { 0 }, words.as_slice());
    assert_eq!(answer.output.contains("in part"), words.is_some(), "{}", answer.output);
}

#[rstest]
#[case(
    "post_start: [{command: redis-cli flushall}]",
    "what it keeps is unknown (`post_start` may change that)"
)]
#[case("runtime: runsc", "(snapshots on a volume, ignoring `runtime`)")]
#[case(
    "cap_drop: [ALL], cap_add: [SETUID, SETGID], command: --appendonly yes",
    "capability-dropped"
)]
#[case("ulimits: {nofile: 65535}, stop_signal: SIGINT, read_only: true", "(snapshots on a volume)")]
fn the_line_of_check_answers_for_each_field(#[case] fields: &str, #[case] words: &str) {
    Repository::of(&[("compose.yaml", &compose("redis:7.0", fields))])
        .run("check")
        .on_one_line()
        .is(0, &[words]);
}

#[test]
fn gate_does_not_pass_a_change_that_the_run_ignores() {
    let repository = Repository::of(&[("compose.yaml", &compose("redis:7.0", ""))]);
    repository.commit();
    repository.write(&[("compose.yaml", &compose("redis:7.0", "stop_signal: SIGKILL"))]);
    repository.commit();
    repository.run("gate --base HEAD~1 --event pod-deleted").is(4, &["stop_signal"]);
}

#[rstest]
#[case::a_monitor_that_selects_nothing(
    "HA-16 --tags 'not @shared'",
    "assuming a client that the monitor selects"
)]
#[case::snippets_that_stop_redis(
    "HA-26 --tags @shared",
    "Redis does not start with the tuning snippets"
)]
fn a_built_in_guarantee_names_its_help_on_a_copy_of_the_example(
    #[case] selection: &str,
    #[case] words: &str,
) {
    let repository = Repository::of(&[]);
    repository
        .shell(&format!("cp -R '{}/k8s/aikernel/base' k8s", env!("CARGO_MANIFEST_DIR")))
        .passes();
    let answer = repository
        .run(&format!("verify aikernel --manifests k8s --guarantee {selection}"))
        .on_one_line();
    answer.is(0, &[words]);
    assert!(!answer.output.contains("assuming this machine's"), "{}", answer.output);
}

#[test]
fn projects_get_the_answers_recorded_from_docker_compose() {
    Repository::of(&[])
        .shell(&format!("'{}/ci/compose' ours '{PROGRAM}' projects", env!("CARGO_MANIFEST_DIR")))
        .passes();
}

#[rstest]
#[case::a_bind_before_7("redis:6.2.5", "--protected-mode yes --bind 0.0.0.0", 0, "OWN-1")]
#[case::no_bind("redis:6.2.5", "--protected-mode yes", 1, "error[protected-mode]")]
#[case::a_bind_since_7(
    "redis:7.0",
    "--protected-mode yes --bind 0.0.0.0",
    1,
    "error[protected-mode]"
)]
#[case::a_setting_of_a_later_version(
    "redis:6.2.5",
    "--shutdown-timeout 5",
    4,
    "too old for `shutdown-timeout`"
)]
#[case::a_setting_of_its_version("redis:6.2.5", "--lazyfree-lazy-user-flush yes", 0, "OWN-1")]
#[case::an_option_of_the_build("redis:7.0", "--activedefrag yes", 0, "OWN-1")]
fn a_stand_in_takes_the_settings_as_its_image_does(
    #[case] image: &str,
    #[case] options: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    verify(
        &compose(image, &format!("command: {options}")),
        &format!("Given Redis runs\n{PING}"),
        "",
    )
    .is(exit, &[words]);
}

#[rstest]
fn a_setting_that_the_stand_in_runs_without_is_not_violated(
    #[values("activedefrag", "protected-mode")] setting: &str,
) {
    let manifests = compose("redis:6.2", &format!("command: --bind 0.0.0.0 --{setting} yes"));
    let answer = verify(
        &manifests,
        &format!("Given Redis runs\nThen the setting \"{setting}\" of each master is \"yes\""),
        "",
    );
    // The Redis of this machine may be like that of the image.
    if answer.code != Some(0) {
        answer.is(4, &[&format!("runs without {setting}")]);
    }
}

#[test]
fn a_sentinel_before_6_2_monitors_a_name() {
    let script = "until redis-cli -h redis ping; do sleep 0.1; done; echo sentinel monitor m redis 6379 1 > s; exec redis-sentinel s";
    let manifests = format!(
        "{}  watch: {{image: 'redis:6.0', command: [sh, -c, '{script}']}}\n",
        compose("redis:6.0", "")
    );
    let steps =
        "Given Redis runs\nWhen \"PING\" is sent to each Sentinel\nThen the answer is \"PONG\"";
    verify(&manifests, steps, "").is(0, &["OWN-1"]);
}

#[rstest]
#[case(r#"echo a1 | grep -qE "a\d""#)]
#[case("touch a && find a -delete && [ ! -e a ]")]
fn one_replaced_tool_leaves_the_shell_and_tools_of_busybox(#[case] command: &str) {
    let script = format!(
        "{command} && [ a == a ] && sed --help 2>&1 | grep -q BusyBox && exec redis-server"
    );
    let manifests = compose("redis:7.0-alpine", &format!("command: [sh, -c, '{script}']"));
    verify(&manifests, &format!("Given Redis runs\n{PING}"), "").is(0, &["OWN-1"]);
}
