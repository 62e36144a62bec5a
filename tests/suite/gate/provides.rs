//! What a change takes away besides claims: objects and keys that pods refer to, ways to Redis, and
//! its own effect.

use super::{
    CLAIM, Files, between, gate, history,
    layers::{NOTHING, REDIS, flux},
};
use redis_conformance_testing::Finished;
use rstest::rstest;

const PASSES: &str = "nothing got worse";
const LOGIN: &str =
    "env: [{name: REDIS_PASSWORD, valueFrom: {secretKeyRef: {name: login, key: word}}}";
const SECRET: &str =
    "apiVersion: v1\nkind: Secret\nmetadata: {name: login}\nstringData: {word: Dummy-first-7}\n";
const EXTERNAL: &str =
    "apiVersion: external-secrets.io/v1\nkind: ExternalSecret\nmetadata: {name: login}
spec: {data: [{secretKey: word, remoteRef: {key: jobs}}]}\n";
const SEALED: &str = "apiVersion: bitnami.com/v1alpha1\nkind: SealedSecret\nmetadata: {name: login}\nspec: {encryptedData: {word: AgA=}}\n";
pub(super) const SERVICE: &str = "apiVersion: v1\nkind: Service\nmetadata: {name: jobs}\nspec: {selector: {app: jobs}, ports: [{port: 6379}]}\n";

fn with_password() -> String {
    CLAIM.replace("'yes']", &format!("'yes', --requirepass, $(REDIS_PASSWORD)], {LOGIN}]"))
}

/// A client with these variables, which begin with `env: [`.
fn worker(variables: &str) -> String {
    format!(
        "apiVersion: apps/v1\nkind: Deployment\nmetadata: {{name: worker}}\nspec:\n  selector: {{matchLabels: {{app: worker}}}}
  template:\n    metadata: {{labels: {{app: worker}}}}\n    spec: {{containers: [{{name: worker, image: shop/worker, {variables}]}}]}}\n"
    )
}

fn worker_at(url: &str) -> String {
    worker(&format!("env: [{{name: CELERY_BROKER_URL, value: 'redis://{url}'}}"))
}

fn worker_with_password() -> String {
    worker(&format!("{LOGIN}, {{name: REDIS_HOST, value: jobs}}"))
}

pub(super) fn at_upgrade(before: Files<'_>, after: Files<'_>) -> Finished {
    gate(history(before, after).path(), &["--base", "main", "--event", "upgrade"])
}

#[rstest]
#[case::pruned(
    Some("prune: true"),
    "",
    1,
    "needs Secret default/login, which the change would delete: Kustomization a no longer"
)]
#[case::by_an_unknown_tool(None, "", 4, "a pruning apply deletes")]
#[case::not_pruned(Some("prune: false"), "", 0, PASSES)]
#[case::made_with_another_key(None, &EXTERNAL.replace("word", "other"), 1, "needs the key word of Secret default/login")]
#[case::made_under_another_name(Some("prune: true"), &EXTERNAL.replace("spec: {", "spec: {target: {name: other}, "), 1, "would delete")]
#[case::sealed(Some("prune: true"), SEALED, 0, PASSES)]
fn the_secret_of_redis_leaves_its_file(
    #[case] pruning: Option<&str>,
    #[case] after: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let (redis, release) = (with_password(), pruning.map(|field| flux("a", "a", field)));
    let mut before = vec![("a/r.yaml", redis.as_str()), ("a/s.yaml", SECRET)];
    before.extend(release.as_deref().map(|text| ("flux/a.yaml", text)));
    let answer = between(&before, &[("a/s.yaml", after)], &[]);
    answer.is(exit, &[words]);
    assert_eq!(answer.output.contains("made for this run"), exit == 0, "{}", answer.output);
}

#[test]
fn an_example_does_not_replace_a_secret() {
    let before = [
        ("a/r.yaml", &*with_password()),
        ("a/s.yaml", SECRET),
        ("flux/a.yaml", &flux("a", "a", "prune: true")),
    ];
    between(&before, &[("a/s.yaml", ""), ("examples/s.yaml", SECRET)], &[])
        .is(1, &["error[reference-missing]"]);
}

#[rstest]
#[case::the_old_one_stays(SECRET, 4)]
#[case::the_old_one_goes("", 0)]
fn redis_refers_to_a_secret_that_no_file_has(#[case] secret: &str, #[case] exit: i32) {
    let redis = with_password();
    let answer = between(
        &[("a/r.yaml", &redis), ("a/s.yaml", SECRET)],
        &[("a/r.yaml", &redis.replace("login", "vault")), ("a/s.yaml", secret)],
        &[],
    );
    answer.is(
        exit,
        &["needs Secret default/vault, which is in no file, in the place of Secret default/login"],
    );
    assert_eq!(
        answer.output.contains("Secret default/login is removed"),
        secret.is_empty(),
        "{}",
        answer.output
    );
}

#[test]
fn a_closed_load_balancer_is_a_warning() {
    let before = [
        ("a/r.yaml", CLAIM),
        ("a/v.yaml", &SERVICE.replace("spec: {", "spec: {type: LoadBalancer, ")),
    ];
    between(&before, &[("a/v.yaml", SERVICE)], &[])
        .is(0, &["Service default/jobs loses its LoadBalancer address"]);
}

#[test]
fn an_accepted_removal_runs_with_a_stand_in() {
    let config = (
        "redis-conformance.yaml",
        "accept: [{finding: reference-missing, path: a, reason: Terraform creates it}]\n",
    );
    let output = between(
        &[("a/r.yaml", &with_password()), ("a/s.yaml", SECRET)],
        &[("a/s.yaml", ""), config],
        &[],
    );
    output.is(0, &["Terraform creates it"]);
    output.is(0, &["made for this run"]);
}

#[test]
fn a_secret_may_move_to_a_store() {
    let (redis, worker) = (with_password(), worker_with_password());
    let before =
        [("a/r.yaml", &*redis), ("a/s.yaml", SECRET), ("a/v.yaml", SERVICE), ("a/w.yaml", &worker)];
    let answer = at_upgrade(&before, &[("a/s.yaml", EXTERNAL)]);
    answer.is(0, &["the upgrade assumes that they stay the same"]);
    assert!(!answer.output.contains("workload-not-restarted"), "{}", answer.output);
}

#[rstest]
#[case::for_redis_only(&["a/r.yaml", "a/s.yaml"], 1, "Deployment default/worker needs the key word of Secret default/login")]
#[case::everywhere(&["a/r.yaml", "a/s.yaml", "a/w.yaml"], 0, PASSES)]
#[case::for_the_client_only(&["a/w.yaml"], 1, "Deployment default/worker needs the key phrase of Secret default/login")]
fn a_key_is_renamed(#[case] files: &[&str], #[case] exit: i32, #[case] words: &str) {
    let (redis, worker) = (with_password(), worker_with_password());
    let before =
        [("a/r.yaml", &*redis), ("a/s.yaml", SECRET), ("a/v.yaml", SERVICE), ("a/w.yaml", &worker)];
    let edited = before.iter().filter(|(name, _)| files.contains(name));
    let edited: Vec<_> = edited
        .map(|(name, text)| (*name, text.replace("word}", "phrase}").replace("{word", "{phrase")))
        .collect();
    let after: Vec<_> = edited.iter().map(|(name, text)| (*name, text.as_str())).collect();
    between(&before, &after, &[]).is(exit, &[words]);
}

#[test]
fn what_a_client_needs_for_something_else_decides_nothing() {
    let worker =
        worker(&format!("{}, {{name: REDIS_HOST, value: jobs}}", LOGIN.replace("REDIS", "MAIL")));
    let before =
        [("a/r.yaml", CLAIM), ("a/s.yaml", SECRET), ("a/v.yaml", SERVICE), ("a/w.yaml", &worker)];
    between(&before, &[("a/s.yaml", "")], &[]).is(0, &[PASSES]);
}

#[rstest]
#[case::another_selector("app: jobs", "app: other", 1, "Service default/jobs selects no pod")]
#[case::another_target(
    "6379",
    "6379, targetPort: 6380",
    4,
    "Port 6379 of Service default/jobs no longer leads to Redis"
)]
#[case::another_port(
    "6379",
    "6380, targetPort: 6379",
    4,
    "Port 6379 of Service default/jobs is removed"
)]
#[case::another_name("name: jobs", "name: queue", 4, "Service default/jobs is removed. No client")]
fn a_way_closes_although_no_file_has_a_client(
    #[case] from: &str,
    #[case] to: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    between(
        &[("a/r.yaml", CLAIM), ("a/v.yaml", SERVICE)],
        &[("a/v.yaml", &SERVICE.replace(from, to))],
        &[],
    )
    .is(exit, &[words]);
}

#[rstest]
#[case::its_client_follows("jobs", "queue", 0, "warning[way-closed]")]
#[case::its_client_had_the_new_name("queue", "queue", 0, "warning[way-closed]")]
#[case::its_client_stays("jobs", "jobs", 1, "Deployment default/worker")]
fn a_service_is_renamed(
    #[case] old_host: &str,
    #[case] host: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let before = [("a/r.yaml", CLAIM), ("a/v.yaml", SERVICE), ("a/w.yaml", &worker_at(old_host))];
    let after = [
        ("a/v.yaml", &*SERVICE.replace("name: jobs", "name: queue")),
        ("a/w.yaml", &worker_at(host)),
    ];
    between(&before, &after, &[]).is(exit, &[words]);
}

#[rstest]
#[case::no_client("[]", 4, "no policy in these files admits a client")]
#[case::some_clients("[{from: [{podSelector: {}}]}]", 0, "admits fewer clients")]
fn a_policy_isolates_redis(#[case] ingress: &str, #[case] exit: i32, #[case] words: &str) {
    let policy = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: closed}\nspec:\n  podSelector: {}\n  ingress: ";
    between(
        &[("a/r.yaml", CLAIM), ("a/v.yaml", SERVICE)],
        &[("a/p.yaml", &format!("{policy}{ingress}\n"))],
        &[],
    )
    .is(exit, &[words]);
}

#[rstest]
#[case::widened("web, job, mail", None)]
#[case::narrowed("web", Some("admits fewer clients"))]
#[case::replaced("web, mail", Some("admits other clients"))]
fn a_policy_is_compared_by_the_clients_that_it_admits(
    #[case] values: &str,
    #[case] warning: Option<&str>,
) {
    let policy = "apiVersion: networking.k8s.io/v1\nkind: NetworkPolicy\nmetadata: {name: closed}\nspec:\n  podSelector: {}
  ingress: [{from: [{podSelector: {matchExpressions: [{key: app, operator: In, values: [web, job]}]}}]}]\n";
    let before = [("a/r.yaml", CLAIM), ("a/v.yaml", SERVICE), ("a/p.yaml", policy)];
    let answer = between(&before, &[("a/p.yaml", &policy.replace("web, job", values))], &[]);
    answer.is(0, &[warning.unwrap_or(PASSES)]);
    assert_eq!(answer.output.contains("way-closed"), warning.is_some(), "{}", answer.output);
}

#[rstest]
#[case::another_database(
    "jobs/1",
    "",
    0,
    "worker uses database 1 after the change. Queued jobs stay behind"
)]
#[case::another_redis(
    "kv.example.org",
    "uses: {jobs: queue}\n",
    4,
    "worker uses kv.example.org after the change"
)]
fn a_client_leaves_its_data(
    #[case] url: &str,
    #[case] config: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let (old, config) = (worker_at("jobs/0"), format!("{config}accept: []\n"));
    let before = [
        ("a/r.yaml", CLAIM),
        ("a/v.yaml", SERVICE),
        ("a/w.yaml", &old),
        ("redis-conformance.yaml", &config),
    ];
    between(&before, &[("a/w.yaml", &worker_at(url))], &[]).is(exit, &[words]);
}

#[test]
fn a_renamed_container_is_the_same_redis() {
    let answer = between(
        &[("a/r.yaml", CLAIM)],
        &[("a/r.yaml", &CLAIM.replace("name: redis", "name: server"))],
        &[],
    );
    answer.is(0, &["as good as before: container killed"]);
    assert!(answer.output.lines().count() <= 24, "{}", answer.output);
}

#[rstest]
#[case::no_pod_restarts("hz 20", "", true)]
#[case::with_a_checksum("hz 20", "annotations: {checksum: b}, ", false)]
#[case::a_comment("# Tuned.", "", false)]
fn a_changed_config_file_needs_a_restart(
    #[case] line: &str,
    #[case] annotation: &str,
    #[case] is_said: bool,
) {
    let redis = CLAIM
        .replace("--appendonly, 'yes'", "/c/r.conf")
        .replace("volumeMounts: [", "volumeMounts: [{name: c, mountPath: /c}, ");
    let redis = redis.replace(
        "      containers:",
        "      volumes: [{name: c, configMap: {name: jobs}}]\n      containers:",
    );
    let config = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: jobs}\ndata:\n  r.conf: |\n    appendonly yes\n";
    let after = [
        ("a/r.yaml", &*redis.replace("{labels:", &format!("{{{annotation}labels:"))),
        ("a/c.yaml", &format!("{config}    {line}\n")),
    ];
    let answer = between(&[("a/r.yaml", &redis), ("a/c.yaml", config)], &after, &[]);
    answer.is(0, &[PASSES]);
    assert_eq!(
        answer.output.contains("keeps the old /c/r.conf until its next restart"),
        is_said,
        "{}",
        answer.output
    );
}

#[rstest]
#[case::without_a_value("${EXTRA}", "The Flux variable EXTRA has no value. Since Flux 2.9")]
#[case::with_a_default("${EXTRA:=}", NOTHING)]
fn a_flux_variable_is_added(#[case] reference: &str, #[case] words: &str) {
    let other = |text: &str| {
        format!(
            "apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: other}}\ndata: {{a: 'b{text}'}}\n"
        )
    };
    let before = [
        ("a/r.yaml", REDIS),
        ("a/c.yaml", &other("")),
        ("flux/a.yaml", &flux("a", "a", "postBuild: {substitute: {A: b}}")),
    ];
    between(&before, &[("a/c.yaml", &other(reference))], &[]).is(0, &[words]);
}

const COMPOSE: &str = "services:\n  kv:\n    image: redis:7\n    restart: always\n";

#[rstest]
#[case::no_client("", 4, "Redis listens on port 6379 in place of 7000. No client")]
#[case::its_client_follows(
    "  shop: {image: shop, environment: {REDIS_URL: 'redis://kv:7000'}}\n",
    0,
    PASSES
)]
fn a_compose_redis_gets_another_port(#[case] client: &str, #[case] exit: i32, #[case] words: &str) {
    let before = format!("{COMPOSE}    command: --port 7000\n{client}");
    between(
        &[("c/compose.yaml", &before)],
        &[("c/compose.yaml", &before.replace("7000", "6379"))],
        &[],
    )
    .is(exit, &[words]);
}

#[test]
fn a_dropped_restart_policy_is_said() {
    let after = COMPOSE.replace("    restart: always\n", "");
    between(&[("c/compose.yaml", COMPOSE)], &[("c/compose.yaml", &after)], &[]).is(0, &["warning[compose-no-restart-policy]: The service stays down after a reboot\n    service kv"]);
}

fn adding_to_compose(more: &str) -> Finished {
    at_upgrade(&[("c/compose.yaml", COMPOSE)], &[("c/compose.yaml", &format!("{COMPOSE}{more}"))])
}

#[test]
fn a_first_named_volume_is_no_regression() {
    let answer = adding_to_compose("    volumes: ['kept:/data']\nvolumes: {kept: {}}\n");
    answer.is(0, &[PASSES]);
    assert!(!answer.output.contains("error["), "{}", answer.output);
}

#[test]
fn an_append_only_file_must_not_drop_the_snapshot_on_an_anonymous_volume() {
    adding_to_compose("    command: --appendonly yes\n")
        .is(1, &["error[append-only-ignores-snapshot]"]);
}

#[rstest]
#[case::dropped(["ops", "ops"], ["ops", ""], 4, "Service jobs states no namespace after the change")]
#[case::added_to_redis_alone(["", ""], ["ops", ""], 4, "Service jobs states no namespace after the change")]
#[case::stated_at_last(["ops", ""], ["ops", "ops"], 0, "")]
fn no_change_passes_by_an_assumed_namespace(
    #[case] old: [&str; 2],
    #[case] new: [&str; 2],
    #[case] exit: i32,
    #[case] words: &str,
) {
    let service = "apiVersion: v1\nkind: Service\nmetadata: {name: jobs}\nspec: {clusterIP: None, selector: {app: jobs}}\n";
    let within = |text: &str, namespace: &str| match namespace {
        "" => text.to_owned(),
        _ => text.replace("{name: jobs}", &format!("{{name: jobs, namespace: {namespace}}}")),
    };
    let [old, new] = [old, new].map(|[of_redis, of_service]| {
        format!("{}---\n{}", within(CLAIM, of_redis), within(service, of_service))
    });
    let Finished { code, output, .. } = between(&[("a/r.yaml", &old)], &[("a/r.yaml", &new)], &[]);
    // A Redis that moves may also be blocked for its data.
    assert!(
        (code == Some(exit) || exit == 4 && code == Some(1)) && output.contains(words),
        "{code:?}\n{output}"
    );
}
