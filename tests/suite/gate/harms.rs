//! What counts as worse, what the gate cannot see, and which finding comes first.

use super::{between, gate, history, layers::REDIS};
use redis_conformance_testing::Finished;
use rstest::rstest;

const APPEND_ONLY: &str = "--appendonly, 'yes'";
const RECREATE: &str = "  strategy: {type: Recreate}\n";
const SERVICE: &str = "{apiVersion: v1, kind: Service, metadata: {name: jobs}, spec: {selector: {app: jobs}, ports: [{port: 6379}]}}\n";

fn edit(before: &str, after: &str, arguments: &[&str]) -> Finished {
    let shop = history(&[("a/r.yaml", before), ("a/s.yaml", SERVICE)], &[("a/r.yaml", after)]);
    gate(shop.path(), &[&["--base", "main"], arguments].concat())
}

#[rstest]
#[case::with_a_memory_bound(REDIS.replace(APPEND_ONLY, "--maxmemory, 48mb"), "pod-deleted,restart-at-capacity")]
#[case::whose_pods_overlap(REDIS.replace(RECREATE, ""), "rollout,upgrade")]
#[ignore = "slow: fills Redis, or upgrades it"]
fn a_first_claim_is_no_regression(#[case] after: String, #[case] events: &str) {
    let before = REDIS
        .replace(RECREATE, "")
        .replace(APPEND_ONLY, "")
        .replace("persistentVolumeClaim: {claimName: jobs}", "emptyDir: {}");
    edit(&before, &after, &["--event", events]).is(0, &["nothing got worse"]);
}

#[rstest]
#[case::in_place_of_a_kill("resources: {limits: {memory: 128Mi}}, args")]
#[case::in_place_of_growth("args")]
#[ignore = "slow: fills Redis"]
fn a_store_that_starts_to_evict_does_not_pass(#[case] limit: &str) {
    let before = REDIS.replace("args", limit);
    let after =
        before.replace("'yes'", "'yes', --maxmemory, 32mb, --maxmemory-policy, allkeys-lru");
    let output = edit(&before, &after, &["--event", "pod-deleted,memory-full"]);
    output.is(4, &["starts to lose keys"]);
    output.is(4, &["finding: eviction-drops-data"]);
}

#[test]
fn the_first_finding_names_the_edit_and_not_an_old_fault() {
    let before = REDIS.replace(RECREATE, "");
    let after = before.replace("'yes'", "'no'");
    let answer = edit(&before, &after, &["--event", "rollout,container-killed,upgrade"]);
    answer.is(1, &["LOSES writes"]);

    let from_first = answer.output.split_once("\n[1] ").expect(&answer.output).1;
    let first = from_first.split("\n[2] ").next().unwrap_or_default();
    assert!(
        first.contains("appendonly") && !answer.output.contains("cause-unknown"),
        "{}",
        answer.output
    );
}

const CLIENT: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: courier}\nspec:
  containers: [{name: app, image: example.invalid/courier, env: [{name: REDIS_URL, valueFrom: {secretKeyRef: {name: by-hand, key: url}}}]}]\n";

#[rstest]
#[case::first(
    "",
    ", --requirepass, made-up-1",
    4,
    "its first password. No file holds the value of REDIS_URL"
)]
#[case::changed(", --requirepass, made-up-1", ", --requirepass, made-up-2", 4, "another password")]
#[case::kept(
    ", --requirepass, made-up-1",
    ", --requirepass, made-up-1, --hz, '20'",
    0,
    "nothing got worse"
)]
fn a_password_beside_a_client_of_unknown_address(
    #[case] old: &str,
    #[case] new: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let [old, new] = [old, new].map(|more| REDIS.replace("'yes'", &format!("'yes'{more}")));
    let answer = between(&[("a/r.yaml", &old), ("a/c.yaml", CLIENT)], &[("a/r.yaml", &new)], &[]);
    answer.is(exit, &[words]);
    assert!(!answer.output.contains("made-up"), "{}", answer.output);
}

#[rstest]
#[case::another_value("made-up-2", 4, "first password. No file shows the password for REDIS_URL")]
#[case::the_same_value("made-up-1", 0, "nothing got worse")]
fn a_first_password_beside_a_setting_that_may_hold_it(
    #[case] value: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let client = CLIENT.replace(
        "valueFrom: {secretKeyRef: {name: by-hand, key: url}}",
        &format!("value: 'redis://jobs'}}, {{name: PASSWORD, value: {value}"),
    );
    let with_password = REDIS.replace("'yes'", "'yes', --requirepass, made-up-1");

    let before = [("a/r.yaml", REDIS), ("a/c.yaml", &client), ("a/s.yaml", SERVICE)];
    between(&before, &[("a/r.yaml", &with_password)], &["--event", "pod-deleted"])
        .is(exit, &[words]);
}

/// Returns a Compose file whose Redis reads its password from the secret `login`, if that is not
/// empty. Each client is the secret that it mounts, and the name under which it reads it.
fn project_with_secrets(login: &str, clients: &[(&str, &str)]) -> String {
    let password = if login.is_empty() {
        String::new()
    } else {
        format!("--requirepass \"$$(cat /run/secrets/{login})\"")
    };
    let clients = clients.iter().zip(["web", "worker"]).map(|((secret, file), name)| {
        let variable = if login.is_empty() { "LOG_FILE" } else { "REDIS_PASSWORD_FILE" };
        format!(
            "  {name}:
    image: example.invalid/{name}
    environment: [REDIS_HOST=redis, {variable}=/run/secrets/{file}]
    secrets: [{secret}]
"
        )
    });
    format!(
        "volumes: {{data: {{}}}}
secrets: {{login: {{file: login.txt}}, other: {{file: other.txt}}, absent: {{file: absent.txt}}, absent_2: {{file: absent_2.txt}}}}
services:
  redis:
    image: redis:7
    command: sh -c 'exec redis-server --appendonly yes {password}'
    secrets: [login, absent, absent_2]
    volumes: [data:/data]
{}",
        String::from_iter(clients)
    )
}

#[rstest]
#[case::the_same_secret(["", "login"], &[("login", "login")], None)]
#[case::whose_file_is_not_committed(["", "absent"], &[("absent", "absent")], None)]
#[case::that_redis_mounts_last(["", "absent_2"], &[("absent_2", "absent_2")], None)]
#[case::under_another_name(["", "absent"], &[("{source: absent, target: pw}", "pw")], None)]
#[case::that_a_client_only_mounts(["", "login"], &[("login", "nothing")], Some("web"))]
#[case::another_secret(["", "login"], &[("other", "other")], Some("web"))]
#[case::two_files_that_are_not_committed(["", "absent_2"], &[("absent", "absent")], Some("web"))]
#[case::that_only_redis_moves_to(["absent", "absent_2"], &[("absent", "absent")], Some("web"))]
#[case::that_a_client_mounts_and_does_not_read(["absent", "absent_2"], &[("absent, absent_2", "absent")], Some("web"))]
#[case::that_one_client_lacks(["", "login"], &[("login", "login"), ("other", "login")], Some("worker"))]
fn a_new_password_in_a_compose_secret(
    #[case] logins: [&str; 2],
    #[case] clients: &[(&str, &str)],
    #[case] untested: Option<&str>,
) {
    let [old, new] = logins.map(|login| project_with_secrets(login, clients));
    let before =
        [("a/compose.yaml", &*old), ("a/login.txt", "made-up-1"), ("a/other.txt", "made-up-2")];
    let answer = between(&before, &[("a/compose.yaml", &new)], &["--event", "container-killed"]);
    let Some(name) = untested else { return answer.is(0, &["nothing got worse"]) };
    answer.is(4, &[&format!("password for REDIS_HOST in service {name},")]);

    let first_line = new.lines().position(|line| line == format!("  {name}:")).expect("there") + 1;
    let mut lines_of_service = first_line..first_line + 4;
    let is_shown = |line| answer.output.contains(&format!("a/compose.yaml:{line}:"));
    assert!(lines_of_service.any(is_shown), "{}", answer.output);
}

#[rstest]
#[case::with_its_client("${REDIS_PASSWORD}", 0, "nothing got worse")]
#[case::without_its_client("made-up-1", 4, "another password")]
fn a_password_that_leaves_the_repository(
    #[case] of_client: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let project = |of_redis: &str, of_client: &str| {
        format!(
            "volumes: {{data: {{}}}}
services:
  redis: {{image: 'redis:7', command: 'redis-server --appendonly yes --requirepass {of_redis}', volumes: ['data:/data']}}
  web: {{image: example.invalid/web, environment: {{REDIS_URL: 'redis://:{of_client}@redis'}}}}
"
        )
    };
    let (old, new) = (project("made-up-1", "made-up-1"), project("${REDIS_PASSWORD}", of_client));
    between(
        &[("a/compose.yaml", &old)],
        &[("a/compose.yaml", &new)],
        &["--event", "container-killed"],
    )
    .is(exit, &[words]);
}

#[rstest]
#[case::that_names_the_new_key("/logins/redis", 0, "nothing got worse")]
#[case::as_a_whole("/logins", 4, "No file shows the password")]
#[case::for_another_key("/logins/postgres", 4, "No file shows the password")]
fn a_first_password_in_a_secret_that_a_client_mounts(
    #[case] path: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let client = format!(
        "apiVersion: v1\nkind: Pod\nmetadata: {{name: courier}}\nspec:
  volumes: [{{name: logins, secret: {{secretName: by-hand}}}}]
  containers:
  - name: app
    image: example.invalid/courier
    env: [{{name: REDIS_HOST, value: jobs}}, {{name: LOGINS, value: {path}}}]
    volumeMounts: [{{name: logins, mountPath: /logins}}]
"
    );
    let variable = "env: [{name: LOGIN, valueFrom: {secretKeyRef: {name: by-hand, key: redis}}}]";
    let with_password = REDIS
        .replace("'yes'", "'yes', --requirepass, $(LOGIN)")
        .replace("args:", &format!("{variable}, args:"));

    let before = [("a/r.yaml", REDIS), ("a/c.yaml", &client), ("a/s.yaml", SERVICE)];
    between(&before, &[("a/r.yaml", &with_password)], &["--event", "pod-deleted"])
        .is(exit, &[words]);
}

#[rstest]
#[case::the_patch("prod/args.yaml", "prod/args.yaml:")]
#[case::the_base("base/r.yaml", "base/r.yaml:")]
fn a_dropped_argument_is_reported_in_the_edited_file(#[case] edited: &str, #[case] place: &str) {
    let patch = "- {op: add, path: /spec/template/spec/containers/0/args/-, value: --hz 20}";
    let before = [
        ("base/r.yaml", REDIS),
        ("base/kustomization.yaml", "resources: [r.yaml]"),
        ("prod/args.yaml", patch),
        (
            "prod/kustomization.yaml",
            "resources: [../base]\npatches: [{path: args.yaml, target: {kind: Deployment}}]",
        ),
    ];
    let text = if edited == "base/r.yaml" {
        REDIS.replace("--appendonly, 'yes'", "--databases, '16'")
    } else {
        patch.replace("add", "replace").replace("/-, value: --hz 20", ", value: [--hz, '20']")
    };
    let answer = between(&before, &[(edited, &text)], &["--event", "container-killed"]);
    answer.is(1, &[&format!("--> {place}")]);
    assert_eq!(
        answer.output.contains("args.yaml:"),
        edited == "prod/args.yaml",
        "{}",
        answer.output
    );
}

#[test]
fn a_client_that_imports_a_whole_secret_need_not_use_its_new_password() {
    let secret =
        "apiVersion: v1\nkind: Secret\nmetadata: {name: shop}\nstringData: {PASS: made-up-1}\n";
    let client = CLIENT.replace("env: [", "envFrom: [{secretRef: {name: shop}}], env: [");
    let with_password = REDIS.replace(
        "'yes']",
        "'yes', --requirepass, '$(PASS)'], env: [{name: PASS, valueFrom: {secretKeyRef: {name: shop, key: PASS}}}]",
    );

    let before = [("a/r.yaml", REDIS), ("a/c.yaml", &client), ("a/s.yaml", secret)];
    between(&before, &[("a/r.yaml", &with_password)], &[])
        .is(4, &["its first password. No file holds the value of REDIS_URL"]);
}

#[rstest]
#[case::once("[ -f /data/r.conf ] || ", true)]
#[case::always("", false)]
fn a_config_file_that_is_written_once_is_named(#[case] guard: &str, #[case] is_named: bool) {
    let script = format!(
        r#"command: [sh, -c, '{guard}printf "appendonly yes\nhz 10\n" > /data/r.conf; exec redis-server /data/r.conf']"#
    );
    let before = REDIS.replace("args: [--appendonly, 'yes']", &script);
    let answer =
        between(&[("a/r.yaml", &before)], &[("a/r.yaml", &before.replace("hz 10", "hz 20"))], &[]);
    answer.is(0, &["nothing got worse"]);
    assert_eq!(
        answer.output.contains("the edit of hz has no effect"),
        is_named,
        "{}",
        answer.output
    );
}

#[test]
fn a_config_that_a_container_generates_is_not_asked_for() {
    let init = "      initContainers: [{name: init, image: 'redis:7', command: [sh, -c, 'echo hz 20 > /data/r.conf'], volumeMounts: [{name: data, mountPath: /data, subPath: a}]}]
      containers:";
    let after = REDIS.replace(APPEND_ONLY, "/data/r.conf").replace("      containers:", init);
    let before = after.replace("mountPath: /data}", "mountPath: /data, subPath: a}");
    let answer = edit(&before, &after, &["--event", "upgrade"]).on_one_line();
    answer.is(1, &["worse than before"]);
    assert!(!answer.output.contains("that no file holds"), "{}", answer.output);
}
