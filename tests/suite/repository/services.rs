//! A team's ordinary services start beside Redis, and what keeps one from starting here is no
//! violation.

use super::Repository;
use rstest::rstest;

const CONFIG: &str = "systems:\n  shop: {features: shop.feature, manifests: MANIFESTS}\n";
const REDIS: &str = "services:\n  redis: {image: 'redis:7'}\n";

/// `images` are lines of the config file. Each file in `app/` is a program.
fn shop(manifests: (&str, &str), images: &str, steps: &str, others: &[(&str, &str)]) -> Repository {
    let feature = format!(
        "Feature: Shop\n@SHOP-1\nRule: It works\nScenario: it is tried\nGiven Redis runs\n{steps}\n"
    );
    let config = format!("{images}\n{}", CONFIG.replace("MANIFESTS", manifests.0));
    let repository = Repository::of(
        &[&[manifests, ("shop.feature", &feature), ("redis-conformance.yaml", &config)], others]
            .concat(),
    );
    repository.shell("mkdir -p app && chmod -R +x app").passes();
    repository
}

fn compose_shop(services: &str, images: &str, steps: &str, others: &[(&str, &str)]) -> Repository {
    shop(("compose.yaml", &format!("{REDIS}{services}")), images, steps, others)
}

#[test]
fn postgres_starts_with_the_official_variables_and_its_init_folder() {
    let database = "  db:
    image: postgres:16
    environment: {POSTGRES_USER: clerk, POSTGRES_PASSWORD: \"it's-made-up\", POSTGRES_DB: books}
    volumes: ['./sql:/docker-entrypoint-initdb.d', 'rows:/var/lib/postgresql/data']
    healthcheck: {test: [CMD-SHELL, pg_isready -h 127.0.0.1]}
volumes: {rows: {}}
";
    let steps = r#"When the command "PGPASSWORD=$POSTGRES_PASSWORD psql -h $HOSTNAME -U clerk -Atc 'TABLE shelves' books" is run in the workload "db"
Then the answer is 7"#;
    compose_shop(database, "", steps, &[("sql/1.sql", "CREATE TABLE shelves AS SELECT 7;\n")])
        .run("verify shop")
        .passes();
}

#[rstest]
#[case::a_stand_in_that_crashes(
    "{image: 'postgres:16', restart: always}",
    4,
    "the stand-in for postgres:16 lacks"
)]
#[case::without_an_image("{image: 'registry.example/db:1'}", 4, "service db did not run")]
#[case::by_its_own_fault(
    "{image: busybox, restart: always, command: [sh, -c, 'echo no space; exit 3']}",
    1,
    "db does not start"
)]
fn a_dependency_that_does_not_run_is_named_first(
    #[case] database: &str,
    #[case] code: i32,
    #[case] text: &str,
) {
    let services = format!(
        "  db: {database}\n  web: {{image: busybox, command: [sleep, '99'], stop_grace_period: 1s, depends_on: [db]}}\n"
    );
    let steps = r#"Then the log of the workload "web" contains "connected" within 5 seconds"#;
    let report = compose_shop(&services, "", steps, &[]).run("verify shop --format json");
    let scenario = report.json()["guarantees"][0]["scenarios"][0].to_string();
    report.is(code, &[]);
    assert!(
        scenario.split_once("after that").is_some_and(|(first, _)| first.contains(text)),
        "{scenario}"
    );
}

#[test]
fn an_autoscaler_keeps_the_application_at_its_least_number_of_pods() {
    let manifests = "{apiVersion: v1, kind: Pod, metadata: {name: redis}, spec: {containers: [{name: redis, image: 'redis:7'}]}}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec:
      terminationGracePeriodSeconds: 1
      containers: [{name: web, image: busybox, command: [sh, -c, 'echo started; sleep 99']}]
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web}
spec: {scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}, minReplicas: 2, maxReplicas: 5}
";
    let steps = r#"Given the workload "web" is ready
When the command "kubectl get pods -l app=web -o name | wc -l" is run on this machine
Then the answer is 2"#;
    shop(("shop.yaml", manifests), "", steps, &[])
        .run("verify shop")
        .is(0, &["1 HorizontalPodAutoscaler"]);
}

#[test]
fn a_script_runs_in_a_virtual_environment_whose_python_lies_elsewhere_and_only_in_its_pod() {
    let script = "#!/bin/sh\ntouch \"ROOT/started\"\nexec \"$(dirname \"$(readlink -f \"$0\")\")/.venv/bin/python\" -uc 'import greeting'\n";
    let steps = r#"Then the log of the workload "web" contains "hello" within 30 seconds"#;
    let repository = compose_shop(
        "  web: {build: ., environment: [REDIS_HOST=redis], stop_grace_period: 1s}\n",
        "images: {web: app/start}",
        steps,
        &[],
    );
    repository
        .write(&[("app/start", &script.replace("ROOT", &repository.root().display().to_string()))]);

    // A copy of the interpreter in a folder of its own, as pyenv installs one.
    let install = r#"chmod +x app/start && mkdir -p ../python/bin ../python/lib && cp "$(readlink -f /usr/bin/python3)" ../python/bin/python3 \
        && ln -s /usr/lib/python3.* ../python/lib && ../python/bin/python3 -m venv --without-pip app/.venv \
        && echo 'import time; print("hello"); time.sleep(99)' >"$(echo app/.venv/lib/*/site-packages)/greeting.py""#;
    repository.shell(install).passes();
    repository.run("verify shop").passes();
    assert!(!repository.root().join("started").exists());
}

#[test]
fn a_built_service_without_an_image_names_the_command_and_the_key() {
    let repository =
        compose_shop("  web: {build: .}\n", "", r#"Then the workload "web" is ready"#, &[]);
    let answer = repository.run("verify shop");
    answer.is(4, &["repository-web", "docker compose build web", "{ web: ./program }"]);
    assert!(!answer.output.contains("left out"), "{}", answer.output);
}

#[rstest]
#[case::by_its_dockerfile("watcher: {build: watcher}", "its Sentinels were left out")]
#[case::by_its_image("watcher: {image: shop-sentinel}", "its Sentinels were left out")]
#[case::not_built_yet(
    "watcher: {build: watcher, command: [redis-sentinel, /etc/own.conf]}",
    "docker compose build watcher"
)]
fn a_set_without_its_sentinels_is_not_tested(#[case] sentinel: &str, #[case] text: &str) {
    let compose = format!(
        "{REDIS}  copy: {{image: 'redis:7', command: [--replicaof, redis, '6379']}}\n  {sentinel}\n"
    );
    let dockerfile = "FROM redis:7\nCMD [\"redis-sentinel\", \"/etc/own.conf\"]\n";
    let answer = Repository::of(&[("compose.yaml", &compose), ("watcher/Dockerfile", dockerfile)])
        .run("verify . --event failover");
    answer.is(4, &[text]);
    assert!(!answer.output.contains("no-automatic-failover"), "{}", answer.output);
}

#[test]
fn a_dry_run_finds_a_name_that_no_step_keeps() {
    let steps = "When \"PING\" is sent to Redis\nAnd the answer is kept as \"reply\"\nAnd \"ECHO ${replay}\" is sent to Redis\nThen the answer is \"${reply}\"";
    compose_shop("", "", steps, &[])
        .run("verify shop --dry-run")
        .is(2, &["no earlier step keeps ${replay}"]);
}

#[test]
fn one_document_needs_no_brackets() {
    let repository = compose_shop("", "", "Then the answer is 1", &[("shop.md", "# Shop\n")]);
    repository.write(&[(
        "redis-conformance.yaml",
        &CONFIG.replace("MANIFESTS", "compose.yaml, documents: shop.md"),
    )]);
    repository.run("list").passes();
}

#[rstest]
#[case::its_dockerfile("web/Dockerfile", 4, true)]
#[case::its_code("web/main.py", 4, true)]
#[case::its_settings("web/settings.yaml", 4, true)]
#[case::its_readme("web/README.md", 0, false)]
#[case::a_file_of_git("web/.gitignore", 0, false)]
#[case::another_folder("tools/main.py", 0, false)]
fn gate_names_a_change_to_the_sources_of_a_built_service(
    #[case] file: &str,
    #[case] code: i32,
    #[case] is_named: bool,
) {
    let steps = r#"Then the log of the workload "web" contains "connected" within 5 seconds"#;
    let repository =
        compose_shop("  web: {build: web}\n", "", steps, &[("web/Dockerfile", "FROM scratch\n")]);
    repository.commit();
    repository.write(&[(file, "FROM busybox\n")]);
    repository.commit();

    let answer = repository.run("gate --base HEAD~1 --format json");
    answer.is(code, &[]);
    assert_eq!(
        answer.output.contains("both versions of service web get the same image"),
        is_named,
        "{}",
        answer.output
    );
}

#[rstest]
#[case::an_argument("web: {build: {context: ., args: [A=2]}}", 4)]
#[case::its_target("web: {build: {context: ., args: [A=1], target: debug}}", 4)]
#[case::its_context("web: {build: {context: other, args: [A=1]}}", 4)]
#[case::only_the_form("web: {build: {context: ., args: {A: 1}}}", 0)]
fn gate_names_a_change_to_the_build_of_a_service(#[case] service: &str, #[case] code: i32) {
    let steps = r#"Then the log of the workload "web" contains "connected" within 5 seconds"#;
    let dockerfiles = [("Dockerfile", "FROM scratch\n"), ("other/Dockerfile", "FROM busybox\n")];
    let repository =
        compose_shop("  web: {build: {context: ., args: [A=1]}}\n", "", steps, &dockerfiles);
    repository.commit();
    repository.write(&[("compose.yaml", &format!("{REDIS}  {service}\n"))]);
    repository.commit();

    let answer = repository.run("gate --base HEAD~1 --format json");
    answer.is(code, &[]);
    assert_eq!(
        answer.output.contains("both versions of service web get the same image"),
        code == 4,
        "{}",
        answer.output
    );
}

#[rstest]
#[case("web", true)]
#[case("redis", false)]
fn a_procedure_in_an_application_names_what_ran_for_its_image(
    #[case] service: &str,
    #[case] is_named: bool,
) {
    let script = format!("until docker compose exec -T {service} true; do sleep 0.2; done");
    let steps = format!(
        "When the document's commands are run\n\"\"\"\n{script}\n\"\"\"\nThen Redis is ready within 60 seconds"
    );
    let web = "  web: {build: ., environment: [REDIS_HOST=redis], stop_grace_period: 1s}\n";
    let answer = compose_shop(
        web,
        "images: {web: app/start}",
        &steps,
        &[("app/start", "#!/bin/sh\nexec sleep 99\n")],
    )
    .run("verify shop");

    answer.is(0, &[]);
    let output = answer.output.split_whitespace().collect::<Vec<_>>().join(" ");
    assert_eq!(output.contains("with a program in place of"), is_named, "{output}");
}

#[rstest]
#[case::by_its_service("docker compose exec -T web ./export", 4)]
#[case::in_a_script("sh \"$REPOSITORY_ROOT/export.sh\"", 4)]
#[case::not_at_all("docker compose exec -T redis redis-cli GET webhook", 0)]
fn gate_names_a_changed_dockerfile_if_a_procedure_enters_the_service(
    #[case] script: &str,
    #[case] code: i32,
) {
    let steps = format!(
        "When the document's commands are run\n\"\"\"\n{script}\n\"\"\"\nThen Redis is ready within 60 seconds"
    );
    let files = [
        ("web/Dockerfile", "FROM scratch\n"),
        ("export.sh", "docker exec repository-web-1 ./export\n"),
    ];
    let repository = compose_shop("  web: {build: web}\n", "", &steps, &files);
    repository.commit();
    repository.write(&[("web/Dockerfile", "FROM busybox\n")]);
    repository.commit();

    let answer = repository.run("gate --base HEAD~1 --format json");
    answer.is(code, &[]);
    assert_eq!(
        answer.output.contains("both versions of service web get the same image"),
        code == 4,
        "{}",
        answer.output
    );
}

#[rstest]
#[case::about_the_application(
    r#"Then the log of the workload "web" contains "old" within 30 seconds"#,
    4
)]
#[case::about_redis("Then Redis is ready within 60 seconds", 0)]
fn an_edit_of_a_file_that_an_application_mounts_takes_its_verdicts_away(
    #[case] check: &str,
    #[case] code: i32,
) {
    // After a procedure, only a newer line of the log counts.
    let web = "  web: {image: busybox, command: [sh, -c, 'while cat /a.txt; do sleep 0.2; done'], stop_grace_period: 1s, volumes: ['./a.txt:/a.txt']}\n";
    let steps = format!(
        "When the document's commands are run\n\"\"\"\necho new >\"$REPOSITORY_ROOT/a.txt\"\n\"\"\"\n{check}"
    );
    compose_shop(web, "", &steps, &[("a.txt", "old\n")])
        .run("verify shop --format json")
        .is(code, &["does not read again"]);
}

#[test]
fn a_stand_in_for_a_built_redis_gives_no_verdict() {
    let compose = "services:\n  redis: {build: ., image: 'redis:7', command: redis-server --appendonly yes}\n";
    let repository = Repository::of(&[
        ("compose.yaml", compose),
        ("Dockerfile", "FROM redis:7\nENTRYPOINT [\"/empty-and-start\"]\n"),
    ]);
    repository
        .run("verify . --event container-killed --format json")
        .is(4, &["without the Dockerfile of redis"]);
}
