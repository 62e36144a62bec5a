//! Events, faults and procedures give a Compose container the life that it has in Docker.

use super::{PROGRAM, Repository};
use redis_conformance_testing::Finished;
use rstest::rstest;
use std::net::TcpListener;

const WRITTEN: &str = "Given Redis runs\nAnd clients have written keys";
const KEPT: &str = "Then no acknowledged writes are lost";
const PROMOTED: &str = "Then another Redis is master within 60 seconds";

fn single(fields: &str) -> String {
    format!(
        "name: till\nvolumes: {{data: {{}}}}\nservices:\n  redis: {{image: 'redis:7.0', volumes: ['data:/data'], {fields}}}\n"
    )
}

/// A project of `fixtures/docker-compose/sets.txt`.
fn set(name: &str) -> String {
    let (_, rest) = include_str!("../../../fixtures/docker-compose/sets.txt")
        .split_once(&format!("--- # {name}\n"))
        .expect("the set");
    rest.split_once("--- commands").expect("its commands").0.replace("$REDIS_7", "redis:7.0")
}

fn commands(script: &str) -> String {
    format!("When the document's commands are run\n\"\"\"\n{script}\n\"\"\"")
}

fn project(compose: &str, steps: &str) -> Repository {
    let feature = format!("Feature: F\n@OWN-1\nRule: It holds\nScenario: S\n{steps}\n");
    let config = "systems: {own: {features: own.feature, manifests: compose.yaml}}";
    Repository::of(&[
        ("compose.yaml", compose),
        ("own.feature", &feature),
        ("redis-conformance.yaml", config),
    ])
}

fn run(compose: &str, steps: &str, command: &str) -> Finished {
    project(compose, steps).run(command).on_one_line()
}

fn verify(compose: &str, steps: &str) -> Finished {
    run(compose, steps, "verify own --guarantee OWN-1")
}

fn compare_with_docker(file: &str) {
    Repository::of(&[])
        .shell(&format!("'{}/ci/compose' ours '{PROGRAM}' {file}", env!("CARGO_MANIFEST_DIR")))
        .passes();
}

#[test]
fn runbooks_get_the_answers_recorded_from_docker_compose() {
    compare_with_docker("runbooks");
}

#[test]
#[ignore = "slow: runs Sentinels"]
fn sets_get_the_answers_recorded_from_docker_compose() {
    compare_with_docker("sets");
}

#[rstest]
#[case::the_script_fails_the_second_time("mkdir /tmp/a", 1)]
#[case::it_empties_the_data_only_the_first_time("[ -f /tmp/a ] || rm -rf /data/*; touch /tmp/a", 0)]
fn a_fault_keeps_the_files_of_the_container(#[case] script: &str, #[case] exit: i32) {
    let compose = single(&format!(
        "restart: always, command: [sh, -c, '{script} && exec redis-server --appendonly yes']"
    ));
    verify(&compose, &format!("{WRITTEN}\nWhen Redis is killed\n{KEPT}")).is(exit, &[]);
    run(&compose, "", "verify compose.yaml --event host-rebooted").is(exit, &[]);
}

#[rstest]
#[case::forgotten("", 1, "is not restarted")]
#[case::started("docker start till-redis-1", 0, "holds")]
fn a_redis_without_a_policy_stays_down_after_shutdown(
    #[case] then: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let shutdown = "docker exec till-redis-1 redis-cli SHUTDOWN || true\nwhile [ -n \"$(docker ps -q)\" ]; do :; done";
    let steps = format!(
        "{WRITTEN}\n{}\nThen Redis is ready within 60 seconds\n{KEPT}",
        commands(&format!("{shutdown}\n{then}"))
    );
    verify(&single(""), &steps).is(exit, &[words]);
}

#[rstest]
#[case::a_crash("", "When Redis is killed\nThen Redis is ready within 60 seconds", 1)]
#[case::an_event(
    "",
    "When \"container-killed\" happens to it\nThen Redis recovers within 60 seconds",
    1
)]
#[case::an_outage(
    "",
    "And clients keep writing keys\nWhen Redis is killed\nThen the outage lasts at most 60 seconds",
    1
)]
#[case::a_crash_under_on_failure(
    "restart: on-failure",
    "When Redis is killed\nThen Redis recovers within 60 seconds",
    0
)]
#[case::an_exit_under_on_failure(
    "restart: on-failure",
    "When Redis is terminated\nThen Redis recovers within 60 seconds",
    1
)]
#[case::a_reboot_under_on_failure(
    "restart: on-failure",
    "When \"node-rebooted\" happens to it\nThen Redis recovers within 60 seconds",
    1
)]
#[case::a_healed_stop(
    "",
    "When Redis is stopped\nAnd the fault is healed\nThen Redis recovers within 60 seconds",
    0
)]
#[case::a_start_in_a_procedure(
    "",
    &format!(
        "When Redis is killed\n{}\nThen Redis recovers within 60 seconds",
        commands("docker compose start")
    ),
    0
)]
#[case::a_check_of_the_data("", "When Redis is killed\nThen no acknowledged writes are lost", 0)]
fn a_restart_by_the_test_is_no_recovery(
    #[case] policy: &str,
    #[case] steps: &str,
    #[case] exit: i32,
) {
    let compose = single(&format!("command: --appendonly yes --appendfsync always, {policy}"));
    let answer = verify(&compose, &format!("{WRITTEN}\n{steps}"));
    answer.is(exit, &[]);
    let blames_restart = answer.output.contains("Redis does not come back by itself");
    assert_eq!(blames_restart, exit == 1, "{}", answer.output);
}

#[test]
fn without_a_restart_policy_only_the_first_rule_of_init_is_violated() {
    let compose = single("command: --appendonly yes --appendfsync always");
    let repository = Repository::of(&[("compose.yaml", &compose)]);
    repository.run("init").passes();
    repository.run("verify --guarantee REDIS-1").is(1, &["Redis does not come back by itself"]);
    repository.run("verify --guarantee REDIS-2").is(0, &["REDIS-2"]);
}

#[rstest]
#[case::named_volume("docker compose down", 0)]
#[case::deleted_volume("docker compose down -v", 1)]
fn down_keeps_only_named_volumes(#[case] down: &str, #[case] exit: i32) {
    verify(
        &single(""),
        &format!("{WRITTEN}\n{}\n{KEPT}", commands(&format!("{down}\ndocker compose up -d"))),
    )
    .is(exit, &[]);
}

#[rstest]
#[case("", 0)]
#[case("-t", 1)]
fn a_terminal_spoils_a_backup(#[case] flag: &str, #[case] exit: i32) {
    let backup = format!(
        "docker exec till-redis-1 redis-cli SET a $'b\\nc'\ndocker exec till-redis-1 redis-cli SAVE
        docker exec {flag} till-redis-1 cat /data/dump.rdb >a.rdb\ndocker cp till-redis-1:/data/dump.rdb b.rdb\ncmp a.rdb b.rdb"
    );
    verify(&single(""), &format!("{WRITTEN}\n{}\n{KEPT}", commands(&backup))).is(exit, &[]);
}

#[rstest]
#[case::a_variable("TAG=6.2 docker compose up -d", 4, "was not recreated")]
#[case::the_file(
    "sed -i s/7.0/6.2/ \"$REPOSITORY_ROOT/compose.yaml\"; docker compose down; docker compose up -d",
    4,
    "does not read again"
)]
#[case::an_env_file("docker compose --env-file other.env up -d", 3, "leave the flag out")]
fn a_change_that_up_does_not_read_earns_no_plain_tick(
    #[case] script: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    verify(&single(""), &format!("{WRITTEN}\n{}\n{KEPT}", commands(script))).is(exit, &[words]);
}

#[rstest]
#[case::a_bound_config_file("redis.conf", 4)]
#[case::an_env_file("redis.env", 4)]
#[case::another_file("notes.txt", 0)]
fn a_block_that_edits_a_file_of_redis_is_not_tested(#[case] file: &str, #[case] exit: i32) {
    let compose = single("command: /etc/redis.conf, env_file: redis.env")
        .replace("'data:/data'", "'data:/data', './redis.conf:/etc/redis.conf'");
    let script =
        commands(&format!("echo '# edited' >>\"$REPOSITORY_ROOT/{file}\"\ndocker compose restart"));
    let repository = project(&compose, &format!("{WRITTEN}\n{script}\n{KEPT}"));
    repository.write(&[
        ("redis.conf", "appendonly yes\n"),
        ("redis.env", "TZ=UTC\n"),
        ("notes.txt", ""),
    ]);

    let answer = repository.run("verify own --guarantee OWN-1 --format json");
    answer.is(exit, &[]);
    assert_eq!(answer.output.contains("does not read again"), exit == 4, "{}", answer.output);
}

#[rstest]
#[case::of_the_project("EVICTION=allkeys-lru", true)]
#[case::of_the_script("ANOTHER=1", false)]
fn a_variable_for_a_stopped_service_earns_no_plain_tick(
    #[case] assignment: &str,
    #[case] is_named: bool,
) {
    let compose = single(
        "command: '--maxmemory-policy ${EVICTION:-noeviction}', environment: ['A=${REDIS_PASSWORD:-}']",
    );
    let script = commands(&format!("docker compose stop\n{assignment} docker compose up -d"));
    let answer = verify(&compose, &format!("{WRITTEN}\n{script}\n{KEPT}"));
    answer.is(if is_named { 4 } else { 0 }, &[]);
    assert_eq!(
        answer.output.contains("the variable EVICTION was not used"),
        is_named,
        "{}",
        answer.output
    );
    assert!(!answer.output.contains("the variable REDIS_PASSWORD"), "{}", answer.output);
}

#[rstest]
#[case::alone("./s/a.conf:/s/a.conf", 1, 0, "writes into the bound file /s/a.conf")]
#[case::in_its_folder("./s:/s", 1, 0, "writes into the bound file /s/a.conf")]
#[case::in_a_shared_folder("./s:/s", 2, 4, "several Sentinels rewrite the bound file /s/a.conf")]
#[ignore = "slow: runs Sentinels"]
fn a_sentinel_gets_a_copy_of_its_bound_file(
    #[case] volume: &str,
    #[case] scale: u8,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let start = "entrypoint: redis-server, command: /s/a.conf --sentinel";
    let watch =
        format!("  watch: {{image: 'redis:7.0', scale: {scale}, volumes: ['{volume}'], {start}}}");
    let fixed = set("sentinel-of-a-fixed-address");
    let (servers, _) = fixed.split_once("  watch:").expect("its Sentinel");
    let compose = format!(
        "{servers}{watch}\nnetworks: {{default: {{ipam: {{config: [{{subnet: 10.213.9.0/24}}]}}}}}}\n"
    );
    let script = commands("docker compose down\ndocker compose up -d");
    let repository = project(
        &compose,
        &format!("Given Redis runs\n{script}\nThen Redis is ready within 60 seconds"),
    );
    repository.write(&[("s/a.conf", "sentinel monitor main 10.213.9.10 6379 1\n")]);
    repository.run("verify own --guarantee OWN-1 --format json").is(exit, &[words]);
}

/// A Redis and the service `app`.
fn with_application(fields: &str) -> String {
    single("restart: always")
        + &format!("  app: {{image: 'redis:7.0', stop_grace_period: 0s, {fields}}}\n")
}

#[rstest]
#[case::read_only("read_only: true, tmpfs: /tmp", "touch /tmp/a && ! touch /a")]
#[case::cap_drop("cap_drop: [ALL]", "touch /tmp/a && ! chown 7 /tmp/a")]
#[case::cap_add(
    "cap_drop: [ALL], cap_add: [CHOWN]",
    "touch /tmp/a && chown 7 /tmp/a && ! chmod 600 /tmp/a"
)]
#[case::group_add("group_add: ['77']", "id -G | grep -w 77")]
fn an_application_has_its_restrictions(#[case] fields: &str, #[case] script: &str) {
    let compose = with_application(&format!("entrypoint: [sleep, '600'], {fields}"));
    let check = format!(
        "When the command \"sh -c '({script}) >/dev/null 2>&1 && echo yes'\" is run in the workload \"app\""
    );
    let answer =
        verify(&compose, &format!("Given Redis runs\n{check}\nThen the answer is \"yes\""));
    answer.is(0, &[]);
    assert!(!answer.output.contains("ignoring"), "{}", answer.output);
}

#[rstest]
#[case::no_policy("", 1, "exited with code 0 and is not restarted")]
#[case::on_failure("restart: on-failure", 1, "exited with code 0 and is not restarted")]
#[case::always("restart: always", 0, "OWN-1")]
fn an_application_that_ends_follows_its_policy(
    #[case] policy: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let second_start = "entrypoint: [sh, -c, 'mkdir /tmp/a || { touch /tmp/b; exec sleep 600; }'], healthcheck: {test: 'test -f /tmp/b'}";
    let compose = with_application(&format!("{second_start}, {policy}"));
    verify(&compose, "Given Redis runs\nThen the workload \"app\" is ready").is(exit, &[words]);
}

#[rstest]
#[case::no_policy("", 3, "When Redis is killed", "", 4)]
#[case::on_failure("restart: on-failure", 3, "When Redis is killed", "", 0)]
#[case::killed_by_a_step("", 3, "When the workload \"app\" is killed", "", 0)]
#[case::with_the_code_of_a_kill("", 137, "When Redis is killed", "", 4)]
#[case::and_is_killed_later(
    "",
    3,
    "When Redis is killed",
    "When the workload \"app\" is killed\nThen Redis is ready within 30 seconds",
    4
)]
#[case::and_is_stopped_later(
    "",
    3,
    "When Redis is killed",
    "When the workload \"app\" is stopped\nThen Redis is ready within 30 seconds",
    4
)]
#[case::in_its_second_container(
    "",
    3,
    "When the workload \"app\" is restarted\nThen the log of the workload \"app\" contains \"PONG\" within 60 seconds\nWhen Redis is killed",
    "",
    4
)]
fn an_application_that_crashes_after_a_fault_needs_a_policy(
    #[case] policy: &str,
    #[case] code: i32,
    #[case] fault: &str,
    #[case] later_steps: &str,
    #[case] exit: i32,
) {
    let script = format!(
        "until redis-cli -h redis ping; do sleep 0.1; done; mkdir /tmp/a || echo again; redis-cli -h redis blpop jobs 0; exit {code}"
    );
    let compose = with_application(&format!("entrypoint: [sh, -c, '{script}'], {policy}"));
    let log = |word: &str| {
        format!("the log of the workload \"app\" contains \"{word}\" within 60 seconds")
    };
    let answer = verify(
        &compose,
        &format!(
            "Given Redis runs\nThen {}\n{fault}\nThen {}\n{later_steps}",
            log("PONG"),
            log("again")
        ),
    );
    answer.is(exit, &[]);
    let advice = "Docker would not; set `restart: unless-stopped`";
    assert_eq!(answer.output.contains("Docker would not"), exit == 4, "{}", answer.output);
    assert_eq!(answer.output.contains(advice), exit == 4, "{}", answer.output);
}

#[rstest]
#[case::a_failure(3, "", "")]
#[case::the_code_of_a_kill(137, "", "")]
#[case::before_a_fault(137, "", "When Redis is killed\nThen Redis recovers within 30 seconds")]
#[case::with_a_condition(3, "depends_on: {redis: {condition: service_healthy}}", "")]
fn an_application_that_needs_a_second_start_earns_no_plain_tick(
    #[case] code: i32,
    #[case] more: &str,
    #[case] later_steps: &str,
) {
    let script = format!("mkdir /tmp/a && exit {code}; echo up; exec sleep 600");
    let compose = with_application(&format!("entrypoint: [sh, -c, '{script}'], {more}"));
    let steps =
        "Given Redis runs\nThen the log of the workload \"app\" contains \"up\" within 60 seconds";
    verify(&compose, &format!("{steps}\n{later_steps}")).is(0, &["with app restarted by the test"]);
}

#[test]
fn a_migration_that_needs_a_second_start_is_advised_to_restart_on_failure() {
    let compose = with_application("entrypoint: [sh, -c, 'mkdir /tmp/a && exit 3; echo migrated']");
    let script =
        commands("until docker compose ps -a app | grep -q 'Exited (0)'; do sleep 0.1; done");
    let steps = format!(
        "Given Redis runs\nAnd the log of the workload \"app\" contains \"migrated\" within 60 seconds\n{script}\nThen Redis is ready within 30 seconds"
    );
    project(&compose, &steps)
        .run("verify own --guarantee OWN-1 --format json")
        .is(0, &["with app restarted by the test", "restart: on-failure"]);
}

#[rstest]
#[case("migrated", 0)]
#[case("rolled back", 1)]
fn a_service_that_has_completed_has_a_log(#[case] words: &str, #[case] exit: i32) {
    let compose = with_application("entrypoint: [echo, migrated]");
    let log = format!("Then the log of the workload \"app\" contains \"{words}\" within 5 seconds");
    let answer = verify(&compose, &format!("Given Redis runs\n{log}"));
    answer.is(exit, &[]);
    assert!(!answer.output.contains("does not start"), "{}", answer.output);
}

#[rstest]
#[case::a_file("./notes/a.txt:/notes/a.txt", "", true)]
#[case::a_folder("./notes:/notes", "", true)]
#[case::of_a_user("./notes:/notes", "user: '1000'", true)]
#[case::read_only("./notes/a.txt:/notes/a.txt:ro", "", false)]
fn a_write_to_a_bound_file_is_shared_and_outlives_down(
    #[case] volume: &str,
    #[case] user: &str,
    #[case] is_writable: bool,
) {
    let compose =
        with_application(&format!("entrypoint: [sleep, '600'], volumes: ['{volume}'], {user}"))
            .replace("'data:/data'", &format!("'data:/data', '{volume}'"));
    let script = commands(&format!(
        "docker compose exec -T app sh -c 'echo new >>/notes/a.txt' || true
        docker compose down\ndocker compose up -d
        test \"$(docker compose exec -T redis tail -n 1 /notes/a.txt)\" = {}
        test \"$(cat \"$REPOSITORY_ROOT/notes/a.txt\")\" = old",
        if is_writable { "new" } else { "old" }
    ));
    let repository = project(
        &compose,
        &format!("{WRITTEN}\nAnd the workload \"app\" is ready\n{script}\n{KEPT}"),
    );
    repository.write(&[("notes/a.txt", "old\n")]);
    repository.run("verify own --guarantee OWN-1").is(0, &[]);
}

#[rstest]
#[case::of_a_user("./notes:/notes", "user: '1000'", true)]
#[case::of_root("./notes:/notes", "", false)]
#[case::read_only("./notes:/notes:ro", "user: '1000'", false)]
fn a_pass_names_the_user_that_may_write_to_a_bound_folder(
    #[case] volume: &str,
    #[case] user: &str,
    #[case] is_named: bool,
) {
    let compose =
        with_application(&format!("entrypoint: [sleep, '600'], volumes: ['{volume}'], {user}"));
    let repository = project(&compose, "Given Redis runs\nThen the workload \"app\" is ready");
    repository.write(&[("notes/a.txt", "old\n")]);
    let answer = repository.run("verify own --guarantee OWN-1 --format json");
    answer.is(0, &[]);
    assert_eq!(
        answer.output.contains("that user 1000 may write to"),
        is_named,
        "{}",
        answer.output
    );
}

#[test]
fn the_dry_run_names_what_docker_would_refuse() {
    let steps = format!(
        "{WRITTEN}\n{}\n{KEPT}",
        commands("docker compose up -d\ndocker inspect till-redis-1")
    );
    let answer = run(&single(""), &steps, "verify own --dry-run");
    assert!(
        answer.code != Some(0) && answer.output.contains("`docker inspect` is not supported"),
        "{}",
        answer.output
    );
}

#[rstest]
#[case::missing(&[], 1)]
#[case::in_the_checkout(&[("log/.keep", "")], 0)]
fn a_missing_bound_folder_belongs_to_root(#[case] files: &[(&str, &str)], #[case] exit: i32) {
    let compose = single("command: --logfile /log/redis.log")
        .replace("'data:/data'", "'data:/data', './log:/log'");
    let repository = Repository::of(&[("compose.yaml", &compose)]);
    repository.write(files);
    repository.run("verify . --event container-killed").is(exit, &[]);
}

#[test]
fn the_name_of_the_host_leads_only_to_the_published_ports_of_the_project() {
    let own = TcpListener::bind("127.0.0.1:0").expect("a listener");
    own.set_nonblocking(true).expect("it need not block");
    let port = own.local_addr().expect("its address").port();
    let compose =
        single(&format!("ports: ['{port}:6379'], environment: [HOST=host.docker.internal]"));
    let ping = format!(
        "When the command \"redis-cli -h host.docker.internal -p {port} ping\" is run in Redis"
    );

    verify(&compose, &format!("Given Redis runs\n{ping}\nThen the answer is \"PONG\""))
        .is(0, &["assuming Docker Desktop"]);
    let unpublished = compose.replace(&format!("'{port}:6379'"), "");
    verify(&unpublished, &format!("Given Redis runs\n{ping}\nThen the answer is \"PONG\""))
        .is(1, &["refused"]);
    assert!(own.accept().is_err(), "a container reached this machine");
}

#[test]
fn an_address_that_may_be_the_host_is_not_tested() {
    let compose = single("ports: ['6379:6379']")
        + "  copy: {image: 'redis:7.0', command: --replicaof 192.0.2.7 6379}\n";
    run(&compose, "", "check compose.yaml").is(4, &["write host.docker.internal"]);
}

/// A master that publishes the port 16401, and a second server.
fn pair(ports: &str, command: &str) -> String {
    single("ports: ['16401:6379']")
        + &format!("  copy: {{image: 'redis:7.0', ports: [{ports}], command: '{command}'}}\n")
}

#[rstest]
#[case::announced(
    "'6379:6379'",
    "--replicaof 192.0.2.7 16401 --replica-announce-ip 192.0.2.7",
    true
)]
#[case::a_published_master("", "--replicaof 192.168.77.5 16401", true)]
#[case::a_variable(
    "'6379:6379'",
    "--replicaof ${TILL_IP} 16401 --replica-announce-ip ${TILL_IP}",
    true
)]
#[case::a_node(
    "'6379:6379', '16379:16379'",
    "--cluster-enabled yes --cluster-announce-ip 192.168.77.5",
    true
)]
#[case::no_bus("'6379:6379'", "--cluster-enabled yes --cluster-announce-ip 192.168.77.5", false)]
#[case::a_variable_without_bus(
    "'6379:6379'",
    "--cluster-enabled yes --cluster-announce-ip ${TILL_IP}",
    false
)]
#[case::two_variables(
    "'6379:6379'",
    "--replicaof ${TILL_MASTER} 16401 --replica-announce-ip ${TILL_IP}",
    false
)]
#[case::an_unpublished_master(
    "'6379:6379'",
    "--replicaof 192.168.77.5 16402 --replica-announce-ip 192.168.77.5",
    false
)]
#[case::on_loopback(
    "'127.0.0.1:6379:6379'",
    "--replicaof redis 6379 --replica-announce-ip 192.168.77.5",
    false
)]
#[case::a_random_port("'6379'", "--replicaof redis 6379 --replica-announce-ip 192.168.77.5", false)]
#[case::two_machines(
    "'6379:6379'",
    "--replicaof 192.168.77.6 16401 --replica-announce-ip 192.168.77.5",
    false
)]
#[case::its_own_port("'6379:6379'", "--replicaof 192.168.77.5 6379", false)]
#[case::of_a_container("", "--replicaof 172.18.0.2 16401", false)]
fn an_address_is_the_host_if_its_ports_are_published(
    #[case] ports: &str,
    #[case] command: &str,
    #[case] is_host: bool,
) {
    let output = run(&pair(ports, command), "", "check compose.yaml").output;
    let is_refused =
        output.contains("which no service has") || output.contains("the unset variable TILL_");
    assert_eq!(is_refused, !is_host, "{output}");
}

#[rstest]
#[case::on_the_host("host", "--cluster-announce-ip 127.0.0.1", 3, true)]
#[case::without_an_announcement("host", "", 3, false)]
#[case::alone("host", "--cluster-announce-ip 127.0.0.1", 1, false)]
#[case::broken_in_docker_too("bridge", "--cluster-announce-ip 127.0.0.1", 3, false)]
fn cluster_nodes_that_meet_on_a_shared_loopback_are_not_tested(
    #[case] network_mode: &str,
    #[case] option: &str,
    #[case] nodes: u16,
    #[case] is_refused: bool,
) {
    let node = |port: u16| {
        let start = format!("command: --cluster-enabled yes --port {port} {option}");
        format!("  n{port}: {{image: 'redis:7', network_mode: {network_mode}, {start}}}\n")
    };
    let services: String = (7001..7001 + nodes).map(node).collect();

    let compose = format!("services:\n{services}  cache: {{image: 'redis:7'}}\n");
    let output = run(&compose, "", "check compose.yaml").output;
    assert_eq!(output.contains("announces 127.0.0.1 to Cluster nodes"), is_refused, "{output}");
}

#[test]
#[ignore = "slow: runs a Cluster"]
fn a_service_creates_a_cluster_at_the_address_of_the_host() {
    let options = "--cluster-enabled yes --appendonly yes --cluster-announce-ip 192.0.2.7";
    let node = |port: u16| {
        format!(
            "  n{port}: {{image: 'redis:7.0', ports: ['{port}:{port}', '1{port}:1{port}'], command: {options} --port {port}}}\n"
        )
    };
    let create =
        "redis-cli --cluster create 192.0.2.7:7401 192.0.2.7:7402 192.0.2.7:7403 --cluster-yes";
    let nodes = [7401, 7402, 7403].map(node).concat();
    let compose = format!(
        "services:\n{nodes}  join: {{image: 'redis:7.0', restart: on-failure, command: '{create}'}}\n"
    );

    let answer = run(&compose, "", "verify compose.yaml --event container-killed -v");
    answer.is(0, &["192.0.2.7 is the address of no service"]);
    assert!(!answer.output.contains("cluster-not-formed"), "{}", answer.output);
}

#[rstest]
#[case::written("192.0.2.7", "192.0.2.7", "assuming that 192.0.2.7 is the host")]
#[case::unset("${TILL_IP}", "172.17.0.1", "assuming that TILL_IP is the host")]
fn an_assumed_host_leads_only_to_the_published_ports(
    #[case] written: &str,
    #[case] address: &str,
    #[case] caveat: &str,
) {
    let own = TcpListener::bind("127.0.0.1:0").expect("a listener");
    own.set_nonblocking(true).expect("it need not block");
    let unpublished = own.local_addr().expect("its address").port();
    let options = format!(
        "--replicaof {written} 16401 --replica-announce-ip {written} --replica-announce-port 16402"
    );
    let compose = pair("'16402:6379'", &options)
        .replace("ports: ['16401", "command: --repl-diskless-sync-delay 0, ports: ['16401");
    let ping = |port: u16| {
        format!(
            "Given Redis runs\nWhen the command \"redis-cli -h {address} -p {port} ping\" is run in Redis\nThen the answer is \"PONG\""
        )
    };

    verify(&compose, &ping(16402)).is(0, &[caveat]);
    verify(&compose, &ping(unpublished)).is(1, &["refused"]);
    assert!(own.accept().is_err(), "a container reached this machine");
}

#[rstest]
#[case::a_name("sentinel-of-a-name", "stopped", true)]
#[case::no_restart_policy("sentinel-of-a-fixed-address", "killed", false)]
#[case::the_host("sentinel-through-the-host", "stopped", false)]
#[ignore = "slow: runs Sentinels"]
fn a_replica_takes_over_from_a_stopped_container(
    #[case] name: &str,
    #[case] fault: &str,
    #[case] names_lookup: bool,
) {
    let answer =
        verify(&set(name), &format!("Given Redis runs\nWhen the master is {fault}\n{PROMOTED}"));
    answer.is(0, &[]);
    assert_eq!(answer.output.contains("DNS lookup"), names_lookup, "{}", answer.output);
}

#[test]
#[ignore = "slow: runs Sentinels"]
fn a_reboot_of_the_host_restarts_the_sentinels_too() {
    run(&set("sentinel-appends-its-config"), "", "verify compose.yaml --event host-rebooted")
        .is(1, &["Duplicate master name"]);
}

#[test]
#[ignore = "slow: runs Sentinels"]
fn a_reboot_of_sentinels_assumes_the_same_addresses() {
    let steps = format!(
        "{WRITTEN}\nWhen \"node-rebooted\" happens to it\nThen Redis is ready within 60 seconds"
    );
    let compose = set("sentinel-of-a-name")
        .replace("{image:", "{restart: always, image:")
        .replace("\n    image:", "\n    restart: always\n    image:");
    verify(&compose, &steps).is(0, &["Docker may give service"]);
}
