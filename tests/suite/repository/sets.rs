//! A set of servers is deployed as its owner does it, and runs once.

use super::Repository;
use rstest::rstest;
use serde_json::Value;

const REDIS: &str = include_str!("../../../fixtures/sets/redis.yaml");
const SCRIPT: &str = include_str!("../../../fixtures/sets/script.yaml");
const SENTINELS: &str = include_str!("../../../fixtures/sets/sentinels.yaml");
const CREATE: &str = "redis-cli --cluster create a:6379 b:6379 c:6379 --cluster-yes";

fn sentinel_set() -> Repository {
    let single = |name: &str| {
        format!(
            "{{apiVersion: v1, kind: Pod, metadata: {{name: {name}}}, spec: {{containers: [{{name: a, image: 'redis:7'}}]}}}}"
        )
    };
    let repository = Repository::of(&[
        ("redis.yaml", REDIS),
        ("script.yaml", SCRIPT),
        ("watch/sentinels.yaml", SENTINELS),
    ]);
    repository.write(&[
        ("copy.yaml", REDIS),
        ("other.yaml", SCRIPT),
        ("cache.yaml", &single("cache")),
        ("queue.yaml", &single("queue")),
    ]);
    repository
}

/// A project with the services `a`, `b` and `c`, which get these options.
fn compose(options: [&str; 3], more: &str) -> Repository {
    let mut text = "volumes: {data-a: {}, data-b: {}, data-c: {}}\nservices:\n".to_owned();
    for (name, options) in ["a", "b", "c"].into_iter().zip(options) {
        let command = format!("--appendonly yes --repl-diskless-sync-delay 0 {options}");
        text += &format!(
            "  {name}: {{image: 'redis:7.0', restart: always, volumes: ['data-{name}:/data'], command: {command}}}\n"
        );
    }
    Repository::of(&[("compose.yaml", &format!("{text}  {more}\n"))])
}

fn cluster(setup: Option<&str>) -> Repository {
    let service =
        setup.map(|script| format!("join: {{image: 'redis:7.0', command: [sh, -c, {script:?}]}}"));
    compose(["--cluster-enabled yes --cluster-node-timeout 2000"; 3], &service.unwrap_or_default())
}

fn add_system(repository: &Repository, manifests: &str, steps: &str) {
    let feature = format!("Feature: F\n@OWN-1\nRule: It holds\nScenario: S\n{steps}\n");
    let config = format!("systems:\n  own: {{features: own.feature, manifests: {manifests}}}\n");
    repository.write(&[("own.feature", &feature), ("redis-conformance.yaml", &config)]);
}

fn column(list: &Value, field: &str) -> String {
    list.as_array()
        .expect("a list")
        .iter()
        .filter_map(|entry| entry[field].as_str())
        .collect::<Vec<_>>()
        .join(" ")
}

#[rstest]
#[case::parts("redis.yaml script.yaml watch", "redis.yaml")]
#[case::independent("cache.yaml queue.yaml", "cache.yaml queue.yaml")]
#[case::alternatives("redis.yaml copy.yaml script.yaml", "redis.yaml copy.yaml")]
#[case::two_configurations("redis.yaml script.yaml other.yaml", "script.yaml other.yaml")]
fn paths_that_need_each_other_are_one_deployment(#[case] paths: &str, #[case] deployments: &str) {
    let answer = sentinel_set().run(&format!("check {paths} --format json"));
    answer.passes();
    assert_eq!(column(&answer.json()["deployments"], "name"), deployments);
}

#[rstest]
#[case::inferred("", "StatefulSet depot/stock")]
#[case::stated("--release-namespace other", "StatefulSet other/stock")]
fn objects_without_a_namespace_get_that_of_their_owner(#[case] flags: &str, #[case] redis: &str) {
    sentinel_set().run(&format!("list redis.yaml script.yaml {flags}")).is(0, &[redis]);
}

#[rstest]
#[case::a_folder("a", true)]
#[case::a_stated_namespace("a --release-namespace default", false)]
#[case::a_kustomization("b", false)]
fn check_names_the_object_that_lacks_the_namespace_of_its_servers(
    #[case] arguments: &str,
    #[case] is_assumed: bool,
) {
    let text = "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {name: jobs, namespace: ops}
spec:\n  serviceName: jobs\n  selector: {matchLabels: {app: jobs}}
  template: {metadata: {labels: {app: jobs}}, spec: {containers: [{name: redis, image: 'redis:7'}]}}
---\napiVersion: v1\nkind: Service\nmetadata: {name: jobs}\nspec: {clusterIP: None, selector: {app: jobs}, ports: [{port: 6379}]}\n";
    let repository = Repository::of(&[
        ("a/r.yaml", text),
        ("b/r.yaml", text),
        ("b/kustomization.yaml", "resources: [r.yaml]\n"),
    ]);
    let answer = repository.run(&format!("check {arguments}"));
    assert!(answer.output.contains("StatefulSet ops/jobs"), "{}", answer.output);
    assert_eq!(
        answer.output.contains("Service jobs states no namespace"),
        is_assumed,
        "{}",
        answer.output
    );
}

#[test]
fn a_system_may_list_plain_manifests() {
    let repository = sentinel_set();
    add_system(
        &repository,
        "[redis.yaml, script.yaml]",
        "Given the manifests\nThen no object exposes Redis outside the cluster",
    );
    repository.run("verify own").is(0, &["assuming the namespace depot"]);
}

#[rstest]
#[case::once("$master 6379", "$master 6379", true)]
#[case::with_a_default("$master 6379", "${master:-stock-0.stock} 6379", false)]
#[case::with_a_fallback(
    "master=",
    r#"master=; for h in a b; do m=$(redis-cli -h $h role); [ "$m" ] && master=$m; done; [ "$master" ] || master=stock-0.stock; other="#,
    false
)]
#[case::with_a_wait(
    "master=",
    "until redis-cli -h stock-1.stock ping; do sleep 1; done; master=",
    false
)]
fn check_predicts_a_sentinel_that_asks_too_early(
    #[case] from: &str,
    #[case] to: &str,
    #[case] is_predicted: bool,
) {
    let repository = sentinel_set();
    repository.write(&[("watch/sentinels.yaml", &SENTINELS.replace(from, to))]);
    let answer = repository.run("check redis.yaml script.yaml watch");
    assert_eq!(answer.output.contains("start-order"), is_predicted, "{}", answer.output);
}

#[rstest]
#[case::alike("--replicaof a 6379", "", "3 scenarios")]
#[case::other_settings("--replicaof a 6379 --appendfsync no", "", "4 scenarios")]
#[case::a_client_of_its_own(
    "--replicaof a 6379",
    "web: {image: web, environment: {REDIS_URL: 'redis://c:6379'}}",
    "4 scenarios"
)]
#[case::unrelated("", "", "6 scenarios")]
fn only_a_member_that_differs_has_its_own_events(
    #[case] options: &str,
    #[case] more: &str,
    #[case] count: &str,
) {
    compose(["", "--replicaof a 6379", options], more)
        .run("verify . --event failover,container-killed --dry-run")
        .is(0, &[count]);
}

#[rstest]
#[case::absent("", true)]
#[case::present(
    "{apiVersion: v1, kind: ConfigMap, metadata: {name: conf}, data: {redis.conf: appendonly yes}}",
    false
)]
fn the_dry_run_names_a_config_file_that_no_file_holds(#[case] more: &str, #[case] is_named: bool) {
    let container = "{name: a, image: 'redis:7', args: [/conf/redis.conf], volumeMounts: [{name: conf, mountPath: /conf}]}";
    let spec = format!(
        "{{containers: [{container}], volumes: [{{name: conf, configMap: {{name: conf}}}}]}}"
    );
    let pod = format!(
        "{{apiVersion: v1, kind: Pod, metadata: {{name: redis}}, spec: {spec}}}\n---\n{more}"
    );
    let answer = Repository::of(&[("redis.yaml", &pod)]).run("verify redis.yaml --dry-run");
    assert_eq!(
        answer.output.contains("is in a ConfigMap or Secret that no file holds"),
        is_named,
        "{}",
        answer.output
    );
}

#[rstest]
#[case::before_6_2("redis:6.0", true)]
#[case::since_6_2("redis:6.2", false)]
fn the_dry_run_names_an_option_that_the_image_of_a_sentinel_lacks(
    #[case] image: &str,
    #[case] is_named: bool,
) {
    let script = "echo sentinel resolve-hostnames yes >/tmp/s; echo sentinel monitor m a 6379 1 >>/tmp/s; exec redis-sentinel /tmp/s";
    let repository =
        compose([""; 3], &format!("watch: {{image: '{image}', command: [sh, -c, '{script}']}}"));
    let answer = repository.run("verify . --dry-run");
    assert_eq!(
        answer.output.contains("too old for `resolve-hostnames`"),
        is_named,
        "{}",
        answer.output
    );
}

#[rstest]
#[case::a_set("--replicaof a 6379", "7 scenarios")]
#[case::single_servers("", "12 scenarios")]
fn a_compose_set_is_taken_down_once_by_default(#[case] options: &str, #[case] count: &str) {
    compose(["", options, options], "").run("verify . --dry-run").is(0, &[count]);
}

#[test]
#[ignore = "slow: runs a replicated set"]
fn only_the_line_for_the_whole_project_names_no_service() {
    let project = "services:\n  a: {image: 'redis:7.0', command: --repl-diskless-sync-delay 0}\n  \
        b: {image: 'redis:7.0', command: --repl-diskless-sync-delay 0 --replicaof a 6379}\n";
    let repository = Repository::of(&[("compose.yaml", project)]);
    let report = repository.run("verify . --event container-killed,container-terminated,pod-deleted,all-pods-deleted --format json").json();
    let results = &report["survival"][0]["results"];
    assert_eq!(results["container-killed"]["compose"], "kill a, up");
    assert_eq!(results["container-terminated"]["compose"], "restart a, up --force-recreate a");
    assert_eq!(results["pod-deleted"]["compose"], "down a, up");
    assert_eq!(results["all-pods-deleted"]["compose"], "down, up");
    assert_eq!(results["all-pods-deleted"]["fate"], "loses");
}

#[test]
#[ignore = "slow: runs a Redis Cluster"]
fn a_cluster_passes_down_and_up_only_assuming_its_addresses() {
    let answer = cluster(Some(CREATE)).run("verify . --event all-pods-deleted --format json");
    answer.is(0, &["after `down` and `up` Docker may give"]);
    assert!(!answer.output.contains("had not exited"), "{}", answer.output);
}

#[test]
#[ignore = "slow: runs a Redis Cluster"]
fn the_line_for_one_node_has_no_up_that_would_start_the_set_up() {
    cluster(Some(CREATE)).run("verify . --event container-killed").is(0, &["kill a, up a ("]);
}

#[test]
#[ignore = "slow: runs a Redis Cluster"]
fn a_set_up_that_keeps_running_after_up_qualifies_the_pass() {
    cluster(Some(&format!("until {CREATE}; do sleep 1; done; exec sleep 600")))
        .run("verify . --event all-pods-deleted")
        .is(0, &["started service join again, and it had not exited"]);
}

#[rstest]
#[case::and_ends("")]
#[case::and_keeps_running("; exec sleep 600")]
#[ignore = "slow: runs a Redis Cluster"]
fn a_set_up_that_resets_the_nodes_loses_the_data_at_up(#[case] ending: &str) {
    let reset = "for node in a b c; do redis-cli -h $$node flushall; redis-cli -h $$node cluster reset hard; done";
    let wait = "for node in a b c; do until redis-cli -h $$node ping; do sleep 1; done; done";
    let script = format!("{wait}; sleep 3; {reset}; {CREATE}{ending}");
    let answer =
        cluster(Some(&script)).run("verify . --event all-pods-deleted --require all-pods-deleted");
    // The run keeps writing, so a node may refuse the reset or the new cluster. The row varies.
    answer.is(1, &["set-up-resets-cluster"]);
    assert!(!answer.output.contains("cluster-node-loses-identity"), "{}", answer.output);
}

#[test]
#[ignore = "slow: runs a Redis Cluster"]
fn a_set_up_that_fails_on_a_formed_cluster_is_not_retried() {
    // Only a second attempt on a node with keys reaches FLUSHALL.
    let has_keys = "redis-cli -h a info keyspace | grep -q keys=";
    let flush = "for node in a b c; do redis-cli -h $$node flushall; done";
    let wait = "until redis-cli -h a ping | grep -q PONG; do sleep 0.1; done";
    let script = format!(
        "{wait}; if {has_keys}; then mkdir /tmp/a && exit 3; {flush}; exit 3; fi; \
         until {CREATE}; do sleep 1; done"
    );
    cluster(Some(&script))
        .run("verify . --event all-pods-deleted")
        .is(0, &["keeps all 900 writes"]);
}

#[test]
#[ignore = "slow: runs a Redis Cluster"]
fn a_cluster_without_volumes_is_formed_again_by_up_and_loses_its_data() {
    let repository = cluster(Some(CREATE));
    repository.shell("sed -i 's/volumes: .[^ ]*data.., //' compose.yaml").passes();
    let answer = repository.run("verify . --event all-pods-deleted --require all-pods-deleted");
    answer.is(1, &["LOSES all 900 writes", "data-on-temporary-volume"]);
    assert!(!answer.output.contains("not recover"), "{}", answer.output);
}

#[test]
#[ignore = "slow: runs a Redis Cluster"]
fn a_set_up_that_names_only_fixed_addresses_forms_the_cluster() {
    let mut text =
        "networks: {default: {ipam: {config: [{subnet: 172.30.7.0/24}]}}}\nservices:\n".to_owned();
    for number in 11..=13 {
        text += &format!(
            "  n{number}: {{image: 'redis:7.0', command: --cluster-enabled yes, networks: {{default: {{ipv4_address: 172.30.7.{number}}}}}}}\n"
        );
    }
    text += "  join: {image: 'redis:7.0', volumes: ['./join.sh:/join.sh'], command: sh /join.sh}\n";
    let script = "redis-cli --cluster create 172.30.7.11:6379 172.30.7.12:6379 172.30.7.13:6379 --cluster-yes\n";

    let answer = Repository::of(&[("compose.yaml", &text), ("join.sh", script)])
        .run("verify . --event container-terminated");
    answer.is(0, &["keeps all 900 writes"]);
    assert!(!answer.output.contains("cluster-not-formed"), "{}", answer.output);
}

#[test]
#[ignore = "slow: runs a Redis Cluster"]
fn up_leaves_out_a_set_up_in_a_profile_of_its_own() {
    let script = format!(
        "for node in a b c; do until redis-cli -h $$node flushall; do sleep 0.1; done; done; {CREATE}"
    );
    let repository = cluster(Some(&script));
    repository.shell("sed -i 's/join: {/join: {profiles: [set-up], /' compose.yaml").passes();
    repository
        .run("verify . --event all-pods-deleted")
        .is(0, &["keeps all 900 writes", "service join was not started again"]);

    repository.shell("sed -i 's/volumes: .[^ ]*data.., //' compose.yaml").passes();
    repository
        .run("verify . --event all-pods-deleted --format json")
        .is(0, &["\"fate\": \"loses\"", "which `up` does only with its profile on"]);
}

#[rstest]
#[case::at_up("all-pods-deleted", "")]
#[case::at_a_restart("container-terminated", "")]
#[case::although_it_never_completes("container-terminated", "; exit 1")]
#[ignore = "slow: runs a Redis Cluster"]
fn a_set_up_that_needed_a_second_start_qualifies_a_pass(#[case] event: &str, #[case] ending: &str) {
    cluster(Some(&format!("mkdir /tmp/a && exit 3; {CREATE}{ending}")))
        .run(&format!("verify . --event {event}"))
        .is(0, &["service join exited with code", "the run started it again"]);
}

#[rstest]
#[case::after_a_crash("mkdir /tmp/a && exit 3", true)]
#[case::at_its_first_start("true", false)]
fn a_pass_names_the_set_up_of_a_single_redis_only_if_it_crashed(
    #[case] first_command: &str,
    #[case] is_named: bool,
) {
    let setting =
        "until redis-cli -u redis://a:6379 config set slowlog-max-len 64; do sleep 0.1; done";
    let text = format!(
        "services:
  a: {{image: 'redis:7.0', restart: always, command: --appendonly yes}}
  tune: {{image: 'redis:7.0', command: [sh, -c, '{first_command}; {setting}']}}
"
    );
    let answer =
        Repository::of(&[("compose.yaml", &text)]).run("verify . --event container-terminated");
    answer.is(0, &["keeps all 300 writes"]);
    assert_eq!(
        answer.output.contains("service tune exited with code"),
        is_named,
        "{}",
        answer.output
    );
}

#[rstest]
#[case::after_the_set_up_ended(format!("until {CREATE}; do sleep 1; done"))]
#[case::while_it_ran_until_down(format!("while true; do {CREATE}; sleep 0.1; done"))]
#[ignore = "slow: runs a Redis Cluster"]
fn the_report_says_that_the_run_formed_the_cluster_after_up(#[case] create_loop: String) {
    let script = format!("mkdir /state/done || exit 1; {create_loop}");
    let repository = cluster(Some(&script));
    let edits = "s/volumes: .[^ ]*data.., //; s|join: {|join: {volumes: [data-a:/state], |";
    repository.shell(&format!("sed -i '{edits}' compose.yaml")).passes();

    let answer = repository.run("verify . --event all-pods-deleted --format json");
    answer.is(1, &["cluster-not-formed", "after `up` no set-up formed the Cluster"]);
}

#[test]
#[ignore = "slow: a node of a Redis Cluster stays down for 105 s"]
fn a_pass_says_that_the_set_up_was_left_out_for_a_late_node() {
    let options = "--appendonly yes --cluster-enabled yes --cluster-node-timeout 2000";
    let late_start =
        format!("if test -e nodes.conf; then sleep 105; fi; exec redis-server {options}");
    let text = format!(
        "volumes: {{data-a: {{}}, data-b: {{}}, data-c: {{}}}}
services:
  a: {{image: 'redis:7.0', restart: always, volumes: ['data-a:/data'], command: {options}}}
  b: {{image: 'redis:7.0', restart: always, volumes: ['data-b:/data'], command: {options}}}
  c: {{image: 'redis:7.0', restart: always, volumes: ['data-c:/data'], command: [sh, -c, '{late_start}']}}
  join: {{image: 'redis:7.0', command: [sh, -c, 'until {CREATE}; do sleep 1; done']}}
"
    );
    Repository::of(&[("compose.yaml", &text)])
        .run("verify . --event all-pods-deleted")
        .is(0, &["so service join was not started again"]);
}

#[rstest]
#[case::in_its_command("command: redis-cli -h replica replicaof master 6379", 4)]
#[case::with_a_url("command: 'redis-cli -u redis://replica:6379 SLAVEOF master 6379'", 4)]
#[case::in_a_script("volumes: ['./link.sh:/link.sh'], command: sh /link.sh", 4)]
#[case::only_on_demand("profiles: [tools], command: redis-cli -h replica replicaof master 6379", 0)]
#[case::not_at_all("command: redis-cli -h replica info replication", 0)]
fn servers_that_another_service_links_are_not_tested_as_separate_ones(
    #[case] fields: &str,
    #[case] exit: i32,
) {
    let text = format!(
        "services:
  master: {{image: 'redis:7.0', command: --appendonly yes}}
  replica: {{image: 'redis:7.0', command: --appendonly yes}}
  link: {{image: 'redis:7.0', {fields}}}
"
    );
    let script = "until redis-cli -h replica replicaof master 6379; do sleep 1; done\n";

    let answer = Repository::of(&[("compose.yaml", &text), ("link.sh", script)])
        .run("verify . --event container-terminated");

    answer.is(exit, &[]);
    assert_eq!(answer.output.contains("another service's setup"), exit == 4, "{}", answer.output);
}

#[rstest]
#[case::by_its_path("redis:7.0", "/seed.sh", "command: sh /seed.sh")]
#[case::in_the_working_dir("redis:7.0", "/s/seed.sh", "working_dir: /s, command: sh seed.sh")]
#[case::after_cd("redis:7.0", "/s/seed.sh", "command: sh -c 'cd /s && ./seed.sh'")]
#[case::at_the_root("alpine:3", "/seed.sh", "command: sh seed.sh")]
#[case::in_the_path("alpine:3", "/usr/local/bin/seed", "command: seed")]
fn a_redis_that_a_mounted_script_flushes_at_each_up_is_not_tested(
    #[case] image: &str,
    #[case] path: &str,
    #[case] start: &str,
) {
    let text = format!(
        "volumes: {{data: {{}}}}
services:
  store: {{image: 'redis:7.0', volumes: ['data:/data'], command: --appendonly yes}}
  seed: {{image: '{image}', volumes: ['./seed.sh:{path}'], {start}}}
"
    );
    Repository::of(&[("compose.yaml", &text), ("seed.sh", "redis-cli -h store flushall\n")])
        .run("verify . --event pod-deleted")
        .is(4, &["another service's setup"]);
}

#[test]
fn a_sentinel_that_another_service_points_at_its_master_is_no_error() {
    let text = "services:
  master: {image: 'redis:7.0', command: --repl-diskless-sync-delay 0}
  replica: {image: 'redis:7.0', command: --replicaof master 6379}
  watcher: {image: 'redis:7.0', command: [sh, -c, 'echo port 26379 > s.conf; exec redis-sentinel s.conf']}
  link: {image: 'redis:7.0', command: redis-cli -h watcher -p 26379 sentinel monitor m master 6379 1}
";
    Repository::of(&[("compose.yaml", text)])
        .run("verify . --event container-terminated")
        .is(4, &["another service's setup"]);
}

#[test]
fn a_replica_finds_a_master_that_publishes_only_another_port() {
    let text = "services:
  a: {image: 'redis:7.0', ports: ['6390:6390'], command: --repl-diskless-sync-delay 0}
  b: {image: 'redis:7.0', ports: ['6391:6391'], command: --replicaof a 6379}
";
    let answer =
        Repository::of(&[("compose.yaml", text)]).run("verify . --event container-terminated");
    answer.is(0, &["keeps all 300 writes"]);
    assert!(!answer.output.contains("not tested"), "{}", answer.output);
}

#[test]
fn a_removed_container_comes_back_at_its_address() {
    let text = "volumes: {data: {}}
services:
  a: {image: 'redis:7.0', volumes: ['data:/data'], command: --repl-diskless-sync-delay 0}
  b:
    image: 'redis:7.0'
    depends_on: [a]
    command: [sh, -c, 'until set -- $$(getent hosts a) && test $$1; do sleep 0.1; done; exec redis-server --replicaof $$1 6379']
";
    Repository::of(&[("compose.yaml", text)])
        .run("verify . --event pod-deleted")
        .is(0, &["keeps all 300 writes"]);
}

#[rstest]
#[case::after_a_plain_file("start.sh", 0, "keeps all 300 writes")]
#[case::only_another_file("a.txt", 1, "permission denied")]
fn each_file_of_a_bound_folder_keeps_its_permissions(
    #[case] executable: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let text = "services:
  store: {image: 'redis:7.0', volumes: ['./bin:/project'], working_dir: /project, entrypoint: ./start.sh}
";
    let script = "#!/bin/sh\nexec redis-server --dir /data --appendonly yes\n";
    let repository =
        Repository::of(&[("compose.yaml", text), ("bin/a.txt", "a"), ("bin/start.sh", script)]);
    repository.shell(&format!("chmod -x bin/* && chmod +x bin/{executable}")).passes();

    repository.run("verify . --event container-killed").is(exit, &[words]);
}

#[test]
#[ignore = "slow: runs two Redis Clusters"]
fn the_run_forms_each_cluster_of_a_set_up_that_cannot_install_its_tools() {
    let options = "--appendonly yes --cluster-enabled yes --cluster-node-timeout 2000";
    let mut text = "services:\n".to_owned();
    let mut script = "apt-get update && apt-get install -y dnsutils".to_owned();
    for nodes in [["a", "b", "c"], ["d", "e", "f"]] {
        script += " && redis-cli --cluster-yes --cluster create";
        for node in nodes {
            text += &format!("  {node}: {{image: 'redis:7.0', command: {options}}}\n");
            script += &format!(" $$(dig +short {node}):6379");
        }
    }
    text += &format!("  join: {{image: 'redis:7.0', command: [sh, -c, '{script}']}}\n");

    let answer =
        Repository::of(&[("compose.yaml", &text)]).run("verify . --event container-killed");

    answer.is(0, &["warning[cluster-not-formed]", "service join exited", "keeps all 900 writes"]);
    answer.is(0, &["service a is tested in the place of b, c", "in the place of e, f"]);
}

#[rstest]
#[case::an_error_of_its_own("redis-cli --cluster create a:6379 || echo E: failed; exit 1", 1)]
#[case::without_package_lists("apt-get install -y jq && redis-cli --cluster create a:6379", 1)]
#[case::the_tool_of_another_image("apk add bind-tools && redis-cli --cluster create a:6379", 4)]
#[ignore = "slow: runs a Redis Cluster"]
fn only_a_real_package_manager_excuses_a_failed_set_up(#[case] script: &str, #[case] exit: i32) {
    cluster(Some(script)).run("verify . --event container-killed").is(exit, &[]);
}

#[test]
fn servers_in_one_network_namespace_are_refused_in_the_words_of_compose() {
    let text = "services:
  a: {image: 'redis:7.0'}
  b: {image: 'redis:7.0', network_mode: 'service:a', command: --port 6380 --replicaof 127.0.0.1 6379}
";
    let answer = Repository::of(&[("compose.yaml", text)]).run("verify .");
    answer.is(4, &["by their service names"]);
    assert!(!answer.output.contains("Deployment"), "{}", answer.output);
}

#[test]
fn a_compose_file_of_version_1_is_named_as_such() {
    Repository::of(&[("docker-compose.yml", "master:\n  image: redis\n")])
        .run("verify docker-compose.yml")
        .is(3, &["move its services under `services:`"]);
}

#[test]
fn plain_replication_is_not_told_to_wait_for_a_promotion() {
    let text = "services:
  a: {image: 'redis:7.0', command: --repl-diskless-sync-delay 0}
  b: {image: 'redis:7.0', command: --replicaof a 6379}
";
    let answer =
        Repository::of(&[("compose.yaml", text)]).run("verify . --event pod-deleted --format json");
    answer.is(0, &["empty-master-wipes-replicas"]);
    assert!(!answer.output.contains("until a replica is promoted"), "{}", answer.output);
}

#[test]
fn the_heading_names_the_file_of_its_redis() {
    let pod = "{apiVersion: v1, kind: Pod, metadata: {name: redis}, spec: {volumes: [{name: conf, configMap: {name: conf}}], containers: [\
        {name: a, image: 'redis:7.0', args: [/conf/redis.conf], volumeMounts: [{name: conf, mountPath: /conf}]}]}}";
    let conf = |value: &str| {
        format!(
            "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: conf}}, data: {{redis.conf: appendonly {value}}}}}"
        )
    };
    let repository = Repository::of(&[
        ("redis.yaml", pod),
        ("on.yaml", &conf("yes")),
        ("off.yaml", &conf("no")),
    ]);
    let answer =
        repository.run("verify redis.yaml on.yaml off.yaml --event container-terminated -v");
    assert!(
        answer.output.contains("Pod default/redis in redis.yaml, deployed with on.yaml\n"),
        "{}",
        answer.output
    );
}

#[test]
fn a_set_up_that_names_each_node_adds_no_run() {
    cluster(Some(CREATE))
        .run("verify . --event container-killed --dry-run")
        .is(0, &["1 scenario;"]);
}

#[test]
#[ignore = "slow: runs a failover"]
fn a_required_failover_counts_for_the_whole_set() {
    let repository = compose(["", "--replicaof a 6379", "--replicaof a 6379 --appendfsync no"], "");
    repository.write(&[("redis-conformance.yaml", "limits: {.: {require: [failover]}}")]);
    let answer = repository
        .run("verify . --event failover,container-terminated --require failover --format json");
    answer.is(
        0,
        &[
            "in the place of b",
            "the others are never restarted alone",
            "\"failover_under\": \"Deployment default/a\"",
        ],
    );
}

#[rstest]
#[case::a_race("down-after-milliseconds", 0, "start-order")]
#[case::broken_in_any_order("down-after-seconds", 1, "down-after-seconds")]
#[ignore = "slow: starts Sentinels twice"]
fn sentinels_that_fail_start_again_after_redis(
    #[case] setting: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let repository = sentinel_set();
    repository
        .write(&[("watch/sentinels.yaml", &SENTINELS.replace("down-after-milliseconds", setting))]);
    let answer = repository.run("verify redis.yaml --with script.yaml --with watch --event container-terminated --format json");
    answer.is(exit, &[words]);
    assert_eq!(
        column(&answer.json()["findings"], "id").contains("start-order"),
        exit == 0,
        "{}",
        answer.output
    );
}

#[rstest]
#[case::formed(Some(CREATE), 0, "")]
#[case::by_hand(None, 0, "cluster-not-formed")]
#[case::too_few_nodes(
    Some("redis-cli --cluster create a:6379 b:6379 c:6379 --cluster-replicas 1 --cluster-yes"),
    1,
    "cluster-not-formed"
)]
#[case::a_line_break(
    Some("redis-cli --cluster create\na:6379 b:6379 c:6379 --cluster-yes"),
    1,
    "cluster-command-cut"
)]
#[case::a_fixed_address(
    Some("redis-cli --cluster create a:6379 b:6379 c:6379 127.0.0.1:6379"),
    4,
    "cluster-not-formed client-host-not-found"
)]
#[ignore = "slow: runs a Redis Cluster"]
fn a_set_up_that_fails_is_the_finding(
    #[case] setup: Option<&str>,
    #[case] exit: i32,
    #[case] id: &str,
) {
    let answer = cluster(setup).run("verify . --event container-terminated --format json");
    answer.is(exit, &["\"acknowledged\": 900"]);
    assert_eq!(column(&answer.json()["findings"], "id"), id, "{}", answer.output);
    let members = &answer.json()["survival"];
    let names = "Deployment default/a Deployment default/b Deployment default/c";
    assert_eq!(column(members, "redis"), names);
    assert_eq!(column(members, "represented_by"), "Deployment default/a Deployment default/a");
}

#[rstest]
#[case::by_the_files(Some(CREATE), 0, "OWN-1")]
#[case::by_the_run(None, 4, "the run formed the Cluster")]
#[case::after_a_failure(
    Some("redis-cli --cluster create a:6379 b:6379 --cluster-yes"),
    1,
    "error[cluster-not-formed]"
)]
#[case::after_a_failure_in_doubt(
    Some("redis-cli --cluster create a:6379 b:6379 127.0.0.1:6379"),
    4,
    "warning[cluster-not-formed]"
)]
#[ignore = "slow: runs a Redis Cluster"]
fn a_rule_about_forming_holds_only_if_the_files_do_it(
    #[case] setup: Option<&str>,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let repository = cluster(setup);
    let steps = "Given Redis runs\nWhen \"CLUSTER INFO\" is sent to Redis\nThen the field \"cluster_size\" of the answer is 3";
    add_system(&repository, "compose.yaml", steps);
    repository.run("verify own").is(exit, &[words]);
}

#[rstest]
#[case::by_role(
    "Given Redis runs",
    "\"INFO replication\" is sent to each master",
    "the field \"connected_slaves\" of each answer is 0"
)]
#[case::beside_another_redis(
    "Given Redis \"cache\" runs",
    "\"CLUSTER INFO\" is sent to Redis \"a\"",
    "the field \"cluster_size\" of the answer is 3"
)]
#[ignore = "slow: runs a Redis Cluster"]
fn a_layout_that_the_run_chose_earns_no_tick(
    #[case] given: &str,
    #[case] when: &str,
    #[case] then: &str,
) {
    let cache = if given.contains("cache") { "cache: {image: 'redis:7.0'}" } else { "" };
    let repository = compose(["--cluster-enabled yes --cluster-node-timeout 2000"; 3], cache);
    add_system(&repository, "compose.yaml", &format!("{given}\nWhen {when}\nThen {then}"));
    repository.run("verify own").is(4, &["the run formed the Cluster"]);
}

#[test]
#[ignore = "slow: runs a Redis Cluster"]
fn a_node_that_does_not_join_is_not_tested() {
    let node = |name: &str| {
        format!(
            "  {name}: {{image: 'redis:7.0', restart: always, command: --appendonly yes --cluster-enabled yes}}\n"
        )
    };
    let script = "redis-cli --cluster create a:6379 b:6379 c:6379 --cluster-yes || redis-cli --cluster create a:6379 b:6379 d:6379";
    let nodes = ["a", "b", "c", "d"].map(node).concat();
    let project = format!(
        "services:\n{nodes}  join: {{image: 'redis:7.0', command: [sh, -c, {script:?}]}}\n"
    );
    let repository = Repository::of(&[("compose.yaml", &project)]);
    let answer = repository.run("verify . --event container-terminated --format json");
    answer.is(4, &["does not have this node"]);
    let listed = column(&answer.json()["survival"], "redis");
    assert!(listed.contains("default/c") && !listed.contains("default/d"), "{listed}");
}

#[test]
#[ignore = "slow: runs a Redis Cluster"]
fn a_job_that_gave_up_before_the_nodes_were_up_runs_again() {
    let script = "{apiVersion: v1, kind: ConfigMap, metadata: {name: stock}, \
        data: {start.sh: 'exec redis-server --appendonly yes --cluster-enabled yes --cluster-node-timeout 2000'}}";
    let job = "{apiVersion: batch/v1, kind: Job, metadata: {name: join}, spec: {backoffLimit: 0, template: {spec: {restartPolicy: Never, \
        containers: [{name: a, image: 'redis:7.0', command: [sh, -c, \
        'redis-cli --cluster create stock-0.stock:6379 stock-1.stock:6379 stock-2.stock:6379 --cluster-yes']}]}}}}";
    let repository = Repository::of(&[
        ("a.yaml", &REDIS.replace("replicas: 2", "replicas: 3")),
        ("b.yaml", script),
        ("c.yaml", job),
    ]);
    repository
        .run("verify . --event container-terminated")
        .is(0, &["warning[start-order]", "Job default/join"]);

    // One file leaves its owner no choice of order.
    repository.shell("(echo ---; cat c.yaml) >> a.yaml && rm c.yaml").passes();
    repository
        .run("verify . --event container-terminated")
        .is(1, &["error[start-order]", "keeps all 900 writes"]);
}

#[rstest]
#[case::of_the_node(
    "hostPath: {path: /srv/watch}",
    4,
    "/conf/sentinel.conf is expected on the volume conf (hostPath /srv/watch)"
)]
#[case::of_a_share(
    "nfs: {server: nas, path: /watch}",
    4,
    "/conf/sentinel.conf is expected on the volume conf (nfs)"
)]
#[case::of_the_pod("emptyDir: {}", 1, "error[container-does-not-start]")]
#[ignore = "slow: waits for a Sentinel that crash-loops"]
fn a_missing_file_is_a_fault_only_on_a_volume_that_the_manifests_fill(
    #[case] source: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let yaml = "
{apiVersion: v1, kind: Pod, metadata: {name: redis}, spec: {containers: [{name: a, image: 'redis:7.0'}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: watch}, spec: {volumes: [{name: conf, SOURCE}], containers: [
  {name: a, image: 'redis:7.0', volumeMounts: [{name: conf, mountPath: /conf}],
   command: [sh, -c, 'touch /tmp/started; exec redis-sentinel /conf/sentinel.conf']}]}}";
    let answer = Repository::of(&[("redis.yaml", &yaml.replace("SOURCE", source))])
        .run("verify redis.yaml --event container-killed");
    answer.is(exit, &[words]);
    assert_eq!(answer.output.contains("error["), exit == 1, "{}", answer.output);
    assert!(!answer.output.contains("Writes are lost because Sentinel"), "{}", answer.output);
}

#[rstest]
#[case::verify("verify redis.yaml --event container-killed", Some(4))]
#[case::check("check redis.yaml", Some(4))]
#[case::dry_run("verify redis.yaml --dry-run", None)]
fn a_redis_whose_config_file_is_on_the_node_is_not_tested(
    #[case] command: &str,
    #[case] exit: Option<i32>,
) {
    let yaml = "
{apiVersion: v1, kind: Pod, metadata: {name: redis}, spec: {volumes: [{name: conf, hostPath: {path: /srv/redis.conf}}], containers: [
  {name: a, image: 'redis:7.0', args: [/etc/redis.conf, --appendonly, 'no'], volumeMounts: [{name: conf, mountPath: /etc/redis.conf}]}]}}";
    let answer = Repository::of(&[("redis.yaml", yaml)]).run(command);
    assert!(
        answer
            .output
            .contains("/etc/redis.conf is expected on the volume conf (hostPath /srv/redis.conf)"),
        "{}",
        answer.output
    );
    if let Some(exit) = exit {
        answer.is(exit, &["--with FILE"]);
    }
}

#[test]
#[ignore = "slow: runs Redis"]
fn a_pass_says_that_a_volume_of_the_node_started_empty() {
    let yaml = "
{apiVersion: v1, kind: Pod, metadata: {name: redis}, spec: {volumes: [{name: conf, hostPath: {path: /srv/redis}}], containers: [
  {name: a, image: 'redis:7.0', volumeMounts: [{name: conf, mountPath: /conf}],
   command: [sh, -c, 'cp /conf/redis.conf /tmp/r.conf; echo port 6379 >> /tmp/r.conf; exec redis-server /tmp/r.conf']}]}}";
    let answer =
        Repository::of(&[("redis.yaml", yaml)]).run("verify redis.yaml --event container-killed");
    answer.is(0, &["Assumed", "the volume conf (hostPath /srv/redis) of Pod"]);
}
