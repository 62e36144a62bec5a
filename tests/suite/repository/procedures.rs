//! A procedure acts on its scenario or is refused. Scripts play the tools of the machine, and
//! record that they were called.

use super::Repository;
use crate::trace::Trace;
use redis_conformance_testing::Finished;
use rstest::rstest;

const COMPOSE: &str = "name: till
services:
  redis: {image: 'redis:7.0', restart: always, volumes: ['data:/data']}
volumes: {data: {}}
";
const KEPT: &str = "Then no acknowledged writes are lost";

fn commands(script: &str) -> String {
    format!("When the document's commands are run\n\"\"\"\n{script}\n\"\"\"\n")
}

/// Runs these steps. Returns the answer, and whether a tool of the machine was called.
fn verify(compose: &str, steps: &str) -> (Finished, bool) {
    let feature = format!(
        "Feature: F\n@TILL-1\nRule: R\nScenario: S\nGiven Redis runs\nAnd clients have written keys\n{steps}\n"
    );
    let config = "systems: {till: {features: till.feature, manifests: compose.yaml}}";
    let repository = Repository::of(&[
        ("compose.yaml", compose),
        ("till.feature", &feature),
        ("redis-conformance.yaml", config),
    ]);
    repository.write(&[("data/dump.rdb", "own")]);
    for tool in ["docker", "docker-compose", "podman", "helm", "keydb-cli", "sudo", "ssh"] {
        repository.write(&[(
            &format!("tools/{tool}"),
            "#!/bin/sh\n[ -z \"$REPOSITORY_ROOT\" ] || echo >\"$TOOLS/called\"\n",
        )]);
    }
    let mut called = Trace::at(&repository.root().join("tools/called"));
    let answer =
        repository.shell("chmod +x tools/*; TOOLS=$PWD/tools PATH=$PWD/tools:$PATH DOCKER_HOST=unix://$PWD/none $PROGRAM verify till");
    assert_eq!(repository.shell("cat data/dump.rdb").output, "own");
    (answer, !called.read().is_empty())
}

#[track_caller]
fn expect(compose: &str, steps: &str, exit: i32, text: &str) {
    let (answer, was_called) = verify(compose, steps);
    let answer = answer.on_one_line();
    answer.is(exit, &[text]);
    assert!(!was_called && !answer.output.contains("warning"), "{}", answer.output);
}

#[test]
fn a_flush_empties_the_redis_of_the_scenario() {
    expect(
        COMPOSE,
        &(commands("docker compose exec -T redis redis-cli FLUSHALL") + KEPT),
        1,
        "TILL-1 is violated",
    );
}

#[test]
fn every_way_to_call_docker_reaches_the_scenario() {
    let script = r#"docker exec -it till-redis-1 redis-cli INCR calls
        docker-compose -f /srv/compose.yaml -p till exec redis redis-cli -n 0 INCR calls
        podman container exec "$(docker compose ps -q redis)" redis-cli INCR calls
        echo INCR calls | sudo -E docker compose exec -T redis redis-cli
        sh -c '"$TOOLS/docker" exec till-redis-1 redis-cli INCR calls'
        PATH=$TOOLS:$PATH docker exec -e KEY=calls -w /tmp till-redis-1 sh -c 'test "$PWD" = /tmp && redis-cli INCR $KEY'
        docker compose logs redis | grep 'Ready to accept'"#;
    expect(
        COMPOSE,
        &(commands(script) + "And \"GET calls\" is sent to the master\nThen the answer is \"6\""),
        0,
        "holds",
    );
}

#[test]
fn a_backup_is_copied_into_a_stopped_container() {
    let backup = commands(
        "docker compose exec redis redis-cli SAVE\ndocker compose cp redis:/data/dump.rdb .",
    );
    let restore = commands(
        "docker compose stop redis\ndocker cp dump.rdb till-redis-1:/data/\ndocker compose start redis",
    );
    let steps = format!(
        "{backup}And everything is deleted by FLUSHALL\n{restore}Then the restore brings back every acknowledged write"
    );
    expect(COMPOSE, &steps, 0, "holds");
}

#[rstest]
#[case::an_anonymous_volume("container_name: cache", 0)]
#[case::no_persistence("command: redis-server --save ''", 1)]
fn a_restart_keeps_what_docker_keeps(#[case] field: &str, #[case] exit: i32) {
    let stop = commands("docker compose stop\ntest -z \"$(docker compose ps -q)\"");
    let start = commands(
        "docker compose start\nfor _ in 1 2 3; do docker compose restart redis; done\ndocker compose exec redis redis-cli PING",
    );
    expect(
        &COMPOSE.replace("volumes: ['data:/data']", field),
        &format!("{stop}{start}{KEPT}"),
        exit,
        if exit == 0 { "holds" } else { "lost" },
    );
}

#[test]
fn a_stop_lasts_until_the_fault_is_healed() {
    expect(
        COMPOSE,
        &format!("{}And the fault is healed\n{KEPT}", commands("docker stop till-redis-1")),
        0,
        "holds",
    );
}

#[test]
fn a_spoilt_config_file_is_still_there_after_a_restart() {
    let compose = COMPOSE.replace(
        "restart: always",
        "command: [sh, -c, 'touch /tmp/a.conf; exec redis-server /tmp/a.conf']",
    );
    let script =
        "docker compose exec redis sh -c 'echo nonsense >>/tmp/a.conf'\ndocker compose restart";
    expect(&compose, &(commands(script) + KEPT), 1, "nonsense");
}

#[test]
fn a_file_on_no_volume_is_still_there_after_a_restart() {
    let script = "docker compose exec redis touch /tmp/a\ndocker compose restart\ndocker compose exec redis cat /tmp/a";
    expect(COMPOSE, &(commands(script) + KEPT), 0, "holds");
}

#[rstest]
#[case::another_verb("docker volume rm till_data", "`docker volume` was refused")]
#[case::up_in_the_foreground("docker compose up", "add `-d`")]
#[case::another_signal("docker kill -s HUP till-redis-1", "only SIGKILL")]
#[case::another_volume(
    "docker run --rm -v data:/data redis:7.0 true",
    "name one of these: till_data"
)]
#[case::another_network(
    "docker run --rm --network host redis:7.0 true",
    "name one of these: till_default"
)]
#[case::an_address_from_outside(
    "docker run --rm redis:7.0 echo redis://10.213.9.10:6379",
    "cannot reach 10.213.9.10"
)]
#[case::a_second_server("docker compose run --rm redis", "it would not end")]
#[case::another_daemon(
    "docker --context other exec till-redis-1 true",
    "`docker --context` was refused"
)]
#[case::another_project("docker compose -p other stop", "the project of this scenario is till")]
#[case::another_file("docker compose -f other.yaml stop", "does not run this file")]
#[case::another_container("docker stop other", "name one of these: till-redis-1")]
#[case::helm("helm -n till uninstall redis", "`helm uninstall` was refused")]
#[case::a_client("keydb-cli FLUSHALL", "docker compose exec SERVICE keydb-cli")]
#[case::a_client_by_its_path("env \"$TOOLS/keydb-cli\" FLUSHALL", "`keydb-cli` was refused")]
#[case::root("sudo true", "`sudo` was refused")]
#[case::another_host("ssh", "`ssh` was refused")]
#[case::a_library_of_docker(
    "curl --noproxy '*' \"${DOCKER_HOST/tcp/http}\"",
    "tried to reach Docker or a cluster"
)]
#[case::a_library_of_kubernetes(
    "curl --noproxy '*' \"$(grep -o 'http://[0-9.:]*' \"$KUBECONFIG\")\"",
    "tried to reach Docker or a cluster"
)]
fn a_refusal_earns_no_tick_even_if_the_script_ignores_it(
    #[case] command: &str,
    #[case] text: &str,
) {
    expect(COMPOSE, &(commands(&format!("{command} || true")) + KEPT), 3, text);
}

#[test]
fn a_command_on_this_machine_gets_the_tools_of_the_machine() {
    let (answer, was_called) = verify(
        COMPOSE,
        "When the command \"docker ps; kubectl get pods\" is run on this machine\nThen the answer is a success",
    );
    assert!(answer.code == Some(0) && was_called, "{}", answer.output);
}

#[rstest]
#[case::by_its_path("rm -f ./data/dump.rdb")]
#[case::from_within("cd data; rm dump.rdb || true")]
#[case::by_a_copy(
    "docker compose exec redis redis-cli SAVE; docker compose cp redis:/data/dump.rdb data"
)]
#[case::by_a_container(
    "docker run --rm -v \"$PWD:/all\" redis:7.0 sh -c 'cd /all/d?ta && echo other >dump.rdb'"
)]
fn the_bound_folder_of_the_own_redis_stays_as_it_is(#[case] script: &str) {
    let steps = commands(&format!("cd \"$REPOSITORY_ROOT\"; {script}")) + KEPT;
    expect(&COMPOSE.replace("'data:", "'./data:"), &steps, 3, "the data of your own Redis");
}
