//! Findings follow from a Compose project as Docker Compose reads it.

use super::Repository;
use rstest::rstest;
use serde_json::Value;

type Files<'f> = &'f [(&'f str, &'f str)];

/// In the files, `REDIS` stands for the start of a service, `CAPPED` for fields with a variable,
/// and `WEB` for the start of a client.
fn project(compose: &str, others: Files<'_>) -> Repository {
    let repository = Repository::of(&[]);
    for (name, text) in [("compose.yaml", compose)].iter().chain(others) {
        let text = text
            .replace("REDIS\n", "volumes: {kept: {}}\nservices:\n  redis:\n    image: redis:7.0\n    restart: always\n")
            .replace("CAPPED\n", "    mem_limit: 128m\n    command: --maxmemory ${CAP:-32mb}\n")
            .replace("WEB\n", "  web:\n    image: shop:1\n");
        repository.write(&[(name, &text)]);
    }
    repository
}

/// Each finding as `severity id file:line text`.
fn findings(repository: &Repository, command: &str) -> String {
    let report = repository.run(&format!("{command} --format json")).json();
    let line = |one: &Value| {
        format!(
            "{} {} {}:{} {}\n",
            one["severity"], one["id"], one["file"], one["line"], one["text"]
        )
        .replace('"', "")
    };
    report["findings"].as_array().expect("findings").iter().map(line).collect()
}

#[rstest]
#[case::env_file_of_an_include("include: [{path: kv/a.yaml, env_file: big.env}]", &[("kv/a.yaml", "REDIS\nCAPPED\n"), ("big.env", "CAP=700mb")])]
#[case::own_variables(
    "include: [a/a.yaml, kv/a.yaml]",
    &[("a/a.yaml", "services:\nWEB\n"), ("a/.env", "CAP=1mb"), ("kv/a.yaml", "REDIS\nCAPPED\n"), ("kv/.env", "CAP=700mb")]
)]
#[case::project_directory(
    "include: [{path: kv/a.yaml, project_directory: .}]",
    &[("kv/a.yaml", "REDIS\n    mem_limit: 128m\n    command: /r.conf\n    volumes: ['./r.conf:/r.conf']"), ("r.conf", "maxmemory 700mb\n")]
)]
#[case::a_colon("REDIS\nCAPPED\n", &[(".env", "CAP: 700mb")])]
#[case::two_lines("REDIS\nCAPPED\n", &[(".env", "CAP='1mb\n--maxmemory 700mb'")])]
#[case::a_second_document("REDIS\nCAPPED\n---\nservices: {redis: {command: --maxmemory 700mb}}", &[])]
#[case::a_hash("REDIS\n    mem_limit: 128m\n    command: '--requirepass #sesame --maxmemory 700mb'", &[])]
#[case::mebibytes("REDIS\n    deploy: {resources: {limits: {memory: 128 MiB}}}\n    command: --maxmemory 700mb", &[])]
fn a_setting_is_found_wherever_compose_finds_it(#[case] compose: &str, #[case] others: Files<'_>) {
    let found = findings(&project(compose, others), "check");
    assert!(found.contains("out-of-memory") && found.contains("700"), "{found}");
}

#[rstest]
#[case::a_raw_env_file(
    "REDIS\n    command: --requirepass ab$$cd12\nWEB\n    env_file: [{path: a.env, format: raw}]",
    &[("a.env", "REDIS_HOST=redis\nREDIS_PASSWORD=ab$cd12")]
)]
#[case::an_earlier_env_file("REDIS\nWEB\n    env_file: [a.env, b.env]", &[("a.env", "KV=6379"), ("b.env", "REDIS_URL=redis://redis:${KV:-1}")])]
#[case::a_network_by_variable("REDIS\n    networks: ['${NET:-default}']\nWEB\n    environment: ['REDIS_URL=redis://redis']", &[])]
#[case::an_unset_network("REDIS\n    networks: ['${NET}']\nWEB\n    environment: ['REDIS_URL=redis://redis']", &[])]
#[case::the_project_name("name: a\nREDIS\n    container_name: ${COMPOSE_PROJECT_NAME}-kv\nWEB\n    environment: [REDIS_HOST=a-kv]", &[])]
#[case::a_drive("REDIS\n    command: --appendonly yes\n    volumes: ['D:\\kv:/data']", &[])]
#[case::a_bind_without_a_dot("REDIS\n    command: --appendonly yes\n    volumes: [{type: bind, source: kv, target: /data}]", &[])]
#[case::a_target_twice("REDIS\n    command: --appendonly yes\n    volumes: [/data/, 'kept:/data']", &[])]
#[case::no_limit("REDIS\n    mem_limit: 0\n    command: --maxmemory 700mb", &[])]
#[case::a_volume_for_a_socket("REDIS\n    command: --unixsocket /ipc/r\n    volumes: ['kept:/ipc']", &[])]
#[case::a_volume_for_logs("REDIS\n    volumes: ['kept:/var/log/redis']", &[])]
#[case::a_volume_of_another_service("REDIS\n    volumes: ['kept:/uploads']\nWEB\n    volumes: ['kept:/uploads']", &[])]
#[case::unset_flags_beside_a_volume("REDIS\n    command: redis-server ${FLAGS}\n    volumes: ['kept:/srv/redis']", &[])]
#[case::an_unset_volume("REDIS\n    volumes: [{type: volume, source: '${VOLUME}', target: /data}]", &[])]
#[case::an_overridden_unset_variable("REDIS\n    command: --appendonly ${AOF}\n---\nservices: {redis: {command: []}}", &[])]
#[case::a_remote_include("include: ['oci://registry.invalid/db:1']\nREDIS\n    depends_on: [db]\nWEB\n    environment: ['REDIS_URL=redis://kv']", &[])]
#[case::a_client_without_its_base("REDIS\nWEB\n    extends: {file: private.yaml, service: web}", &[])]
fn what_may_work_in_compose_has_no_finding(#[case] compose: &str, #[case] others: Files<'_>) {
    assert_eq!(findings(&project(compose, others), "check"), "");
}

#[rstest]
#[case::a_missing_base(
    "REDIS\n    extends: {file: private.yaml, service: kv}",
    "compose.yaml:6",
    "private.yaml is not there"
)]
#[case::a_missing_include("include: [redis/a.yaml]", "compose.yaml:1", "redis/a.yaml is not there")]
#[case::a_missing_override(
    "include: [{path: [base.yaml, private.yaml]}]",
    "compose.yaml:1",
    "private.yaml is not there"
)]
#[case::an_open_quote("REDIS\n    command: --save \"", "compose.yaml:6", "open quote")]
#[case::no_size("REDIS\n    mem_limit: 1Gi", "compose.yaml:6", "is not a size")]
#[case::an_unset_target(
    "REDIS\n    volumes: ['kept:${TOP}/redis']",
    "compose.yaml:6",
    "target that is unknown"
)]
#[case::an_unset_directory(
    "REDIS\n    command: --dir ${DIR}\n    volumes: ['kept:/srv/redis']",
    "compose.yaml:6",
    "unset variable DIR"
)]
#[case::one_letter("REDIS\n    volumes: ['d:/data']", "compose.yaml:6", "takes for a drive")]
#[case::an_inherited_variable(
    "services: {kv: {extends: {file: base.yaml, service: redis}}}",
    "base.yaml:6",
    "unset variable AOF"
)]
fn what_cannot_be_read_is_not_tested(
    #[case] compose: &str,
    #[case] place: &str,
    #[case] reason: &str,
) {
    let found = findings(
        &project(compose, &[("base.yaml", "REDIS\n    command: --appendonly ${AOF}")]),
        "check compose.yaml",
    );
    assert!(
        found.lines().count() == 1
            && found.starts_with(&format!("untested not-tested {place} "))
            && found.contains(reason),
        "{found}"
    );
}

#[test]
fn a_password_from_the_env_file_of_an_include_is_not_shown() {
    let files = [
        ("kv/a.yaml", "REDIS\n    command: --appendonly yes --dir /srv/${KV_PASSWORD}"),
        ("kv.env", "KV_PASSWORD: sesame4711\n"),
    ];
    let answer = project("include: [{path: kv/a.yaml, env_file: kv.env}]", &files)
        .run("check -v --all-findings");
    assert!(
        answer.output.contains("/srv/[redacted]") && !answer.output.contains("sesame"),
        "{}",
        answer.output
    );
}

#[rstest]
#[case::predicted("kept:/var/lib/redis", "check")]
#[case::a_folder("./kv:/data/redis", "check")]
#[case::observed("kept:/var/lib/redis", "verify . --event pod-deleted")]
fn a_volume_beside_the_data_is_an_error_at_its_mount(#[case] mount: &str, #[case] command: &str) {
    let found = findings(
        &project(&format!("REDIS\n    volumes:\n      - ./logs:/logs\n      - {mount}\n"), &[]),
        command,
    );
    assert!(found.starts_with("error data-on-temporary-volume compose.yaml:8 "), "{found}");
}

#[test]
#[ignore = "slow: runs Redis several times"]
fn fix_moves_a_volume_to_the_data() {
    let repository = project("REDIS\n    volumes:\n      - kept:/var/lib/redis:z\n", &[]);
    repository.run("fix . --event pod-deleted --write --unsafe").passes();
    repository.shell("tail -n 2 compose.yaml").is(0, &["    volumes:\n      - \"kept:/data:z\"\n"]);
}

#[test]
fn both_sides_of_a_gate_have_the_same_project_name() {
    let repository = project(
        "REDIS\n    container_name: ${COMPOSE_PROJECT_NAME}-kv\n    volumes: ['kept:/data']\n",
        &[],
    );
    repository.commit();
    repository.shell("echo '# note' >>compose.yaml").passes();
    repository.commit();
    let answer = repository.run("gate --base HEAD~1");
    assert!(
        answer.code == Some(0) && !answer.output.contains("before and after the change"),
        "{}",
        answer.output
    );
}

#[rstest]
#[case::compose("compose.yaml", "{replicas: 1}", true)]
#[case::by_its_name("docker-stack.yml", "{replicas: 1}", false)]
#[case::by_a_field("compose.yaml", "{placement: {constraints: []}}", false)]
#[case::turned_off("docker-stack.yml", "{restart_policy: {condition: none}}", true)]
fn swarm_needs_no_restart_policy(
    #[case] file: &str,
    #[case] deploy: &str,
    #[case] is_reported: bool,
) {
    let text = format!(
        "services:\n  redis:\n    image: redis:7.0\n    volumes: ['./kv:/data']\n    deploy: {deploy}\n"
    );
    let found = findings(&Repository::of(&[(file, &text)]), "check --all-findings");
    assert_eq!(found.contains("compose-no-restart-policy"), is_reported, "{found}");
}

#[test]
fn no_report_on_a_compose_file_has_a_word_of_kubernetes() {
    let of_kubernetes = r"(?m)(^|[ (])(pods?|claims?|manifests|Deployment|StatefulSet|PersistentVolumeClaim|emptyDir|readiness probe|its node)([ ,;:)']|\.?$|\. )";
    let of_kubernetes = regex::Regex::new(of_kubernetes).expect("an expression");
    let repository = Repository::of(&[]);
    repository.shell(concat!("cp -r '", env!("CARGO_MANIFEST_DIR"), "/fixtures' .")).passes();
    let files = repository.shell("find fixtures -name '*compose*.y*ml'").stdout;
    assert!(files.lines().count() > 50, "{files}");

    let mut found = Vec::new();
    let mut report_count = 0;
    for file in files.lines() {
        let report = repository.run(&format!("check {file} --all-findings")).stdout;
        report_count += usize::from(report.contains("(exit "));
        let lines = report.lines().filter(|line| of_kubernetes.is_match(line));
        found.extend(lines.map(|line| format!("{file}: {line}")));
    }
    assert!(report_count > 50, "only {report_count} reports");
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn a_service_that_is_left_alone_counts_once() {
    let answer = project("REDIS\nWEB\n", &[]).run("verify --event container-killed -v");
    let remark = "1 object has nothing to do with Redis and was left alone: 1 service\n";
    assert!(answer.output.contains(remark), "{}", answer.output);
}
