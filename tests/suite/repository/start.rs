//! The key `start` names what starts beside Redis.

use super::{Repository, definitions::shop};
use rstest::rstest;

const OTHERS: &str = "
{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}, ports: [{port: 80}]}}
---
{apiVersion: v1, kind: Pod, metadata: {name: web, labels: {app: web}}, spec: {containers: [{name: a, image: busybox, command: [sleep, '99']}]}}
---
apiVersion: batch/v1
kind: Job
metadata: {name: mail}
spec: {template: {spec: {restartPolicy: Never, containers: [{name: a, image: 'redis:7', command: ['true']}]}}}
";
const CHECK: &str = "Then the pod is called redis";

fn with_start(key: &str, steps: &str) -> Repository {
    let repository = shop(&format!("Given Redis runs\n{steps}\n{CHECK}"));
    let config =
        format!("systems:\n  shop:\n    features: features\n    manifests: k8s\n    {key}\n");
    repository.write(&[("k8s/others.yaml", OTHERS), ("redis-conformance.yaml", &config)]);
    repository
}

fn commands(script: &str) -> String {
    format!("When the document's commands are run\n\"\"\"\n{script}\n\"\"\"")
}

#[rstest]
#[case::without_the_key("", 2, "Job default/mail, Pod default/redis, Pod default/web")]
#[case::one("start: job/mail", 1, "Job default/mail, Pod default/redis")]
#[case::none("start: []", 0, "Pod default/redis")]
#[case::all_commented_out("start:", 0, "Pod default/redis")]
fn a_run_starts_what_the_dry_run_lists(
    #[case] key: &str,
    #[case] others: u32,
    #[case] listed: &str,
) {
    let repository = with_start(
        key,
        &commands(&format!(
            "test $(kubectl get pods,jobs -o name | grep -cE '/(web|mail)$') = {others}"
        )),
    );
    repository.run("verify --dry-run").is(0, &[&format!("a run of shop starts: {listed}\n")]);
    repository.run("verify").passes();
}

#[rstest]
#[case::a_workload("And the workload \"web\" is ready".into(), 2)]
#[case::a_service("When GET \"/\" is sent to the Service \"web\"".into(), 2)]
#[case::a_job("When the Job \"mail\" is run".into(), 2)]
#[case::applied_by_a_procedure(commands("kubectl apply -f $REPOSITORY_ROOT/k8s/others.yaml"), 0)]
#[case::selected_by_a_procedure(commands("kubectl delete pod -l app=web"), 0)]
#[case::selected_from_a_set(commands("kubectl delete pod -l 'app in (web)'"), 0)]
#[case::named_by_a_procedure(commands("kubectl logs job/mail"), 0)]
fn a_step_that_needs_another_workload_has_no_verdict(
    #[case] step: String,
    #[case] of_dry_run: i32,
) {
    let repository = with_start("start: []", &step);
    repository.run("verify --dry-run").is(of_dry_run, &[]);
    repository.run("verify --format json").is(3, &["is not started; add it to `start`"]);
}

#[test]
fn a_procedure_that_applies_everything_starts_no_more() {
    with_start(
        "start: []",
        &commands("kubectl apply -f $REPOSITORY_ROOT/k8s\ntest -z \"$(kubectl get jobs -o name)\""),
    )
    .run("verify")
    .passes();
}

#[test]
fn a_name_of_no_workload_is_a_mistake() {
    with_start("start: [wep]", "")
        .run("verify --dry-run")
        .is(2, &["systems.shop.start", "no workload wep"]);
}

#[test]
fn init_starts_only_what_sets_redis_up() {
    let compose = "services:
  redis: {image: 'redis:7'}
  seed: {image: 'redis:7', command: 'redis-cli -u redis://redis:6379 SET a b'}
  flush: {image: 'redis:7', command: redis-cli -h cache.invalid FLUSHALL}
  web_app: {image: example.org/web, environment: {REDIS_URL: 'redis://redis'}}";
    let repository = Repository::of(&[("compose.yaml", compose)]);
    repository
        .run("init && cat redis-conformance.yaml")
        .is(0, &["start: [\"seed\"]\n", "\"web_app\""]);
    repository.run("verify --dry-run").is(0, &["starts: service redis, service seed\n"]);
}

#[test]
fn an_untrusted_change_cannot_start_more() {
    let repository = with_start("start: []", "");
    repository.commit();
    repository.shell("sed -i /start/d redis-conformance.yaml").passes();
    repository.commit();
    repository.run("gate --base HEAD~").is(4, &["the change to `start`"]);
}

#[rstest::rstest]
#[case("daemonize yes", "error[server-daemonizes]")]
#[case("include /etc/kv.conf", "error[config-includes-itself]")]
fn an_exit_without_a_message_is_traced_to_its_line(#[case] line: &str, #[case] label: &str) {
    let compose = "services:\n  kv: {image: 'redis:7', restart: always, command: /etc/kv.conf, volumes: ['./kv.conf:/etc/kv.conf']}\n";
    let repository =
        Repository::of(&[("compose.yaml", compose), ("kv.conf", &format!("save 60 1\n{line}\n"))]);
    repository.run("verify . --event container-killed").is(1, &[label, "kv.conf:2"]);
}
