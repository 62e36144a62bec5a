//! Which deployments a tree has, and that every command takes the same ones.

use super::Repository;
use rstest::rstest;

const REDIS: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: redis}
spec:
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
        - name: redis
          image: redis:7
          args: [--appendonly, 'yes', --maxmemory, 10mb]
";
const WEB: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: web}\nspec: {containers: [{name: web, image: 'nginx:1'}]}\n";
const SERVICE: &str = "apiVersion: v1\nkind: Service\nmetadata: {name: redis}\nspec: {selector: {app: redis}, ports: [{port: 6379}]}\n";
const COMPOSE: &str = "services:\n  redis:\n    image: redis:7\n";
const OWN: &str = "resources: [redis.yaml]\n";
const OVERLAY: &str = "resources: [../base]\n";
const OPERATOR: &str = "apiVersion: databases.spotahome.com/v1\nkind: RedisFailover\nmetadata: {name: jobs}\nspec: {}\n";
const FLUX: &str = "apiVersion: kustomize.toolkit.fluxcd.io/v1
kind: Kustomization
metadata: {name: apps}
spec: {path: ./apps/jobs, targetNamespace: shop, sourceRef: {kind: GitRepository, name: main}}
";
const ARGO: &str = "apiVersion: argoproj.io/v1alpha1
kind: Application
metadata: {name: jobs}
spec: {source: {repoURL: 'https://git.example/a.git', path: apps/jobs}, destination: {namespace: shop}}
";

/// The arguments of each command that `list` prints.
fn listed(repository: &Repository) -> Vec<String> {
    let report = repository.run("list --format json").json();
    let commands = report["deployments"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|deployment| deployment["command"].as_str());
    commands
        .map(|command| command.trim_start_matches("redis-conformance verify ").to_owned())
        .collect()
}

#[rstest]
#[case::one_folder(&[("k8s/redis.yaml", REDIS), ("k8s/web/web.yaml", WEB)], &["."])]
#[case::environments(&[("env/a/redis.yaml", REDIS), ("env/b/redis.yaml", REDIS), ("web/web.yaml", WEB)], &["env/a", "env/b"])]
#[case::alternatives(&[("a.yaml", REDIS), ("b.yaml", REDIS), ("s.yaml", SERVICE), ("w.yaml", WEB)], &["a.yaml --with s.yaml", "b.yaml --with s.yaml"])]
#[case::a_hidden_folder(&[(".k8s/a/redis.yaml", REDIS), (".github/redis.yaml", REDIS)], &[".k8s/a"])]
#[case::foreign_code(&[("web/node_modules/a/compose.yaml", COMPOSE), ("compose.yaml", COMPOSE)], &["compose.yaml"])]
#[case::ignored_by_git(&[(".gitignore", "out/\nmine.yaml\n"), ("out/r.yaml", REDIS), ("mine.yaml", REDIS), ("a/compose.yaml", COMPOSE)], &["a/compose.yaml"])]
#[case::compose_beside_manifests(&[("compose.yaml", COMPOSE), ("redis.yaml", REDIS)], &["compose.yaml", "redis.yaml"])]
#[case::an_override(&[("compose.yaml", COMPOSE), ("compose.override.yaml", "services:\n  redis:\n    command: --port 1\n")], &["compose.yaml compose.override.yaml"])]
#[case::a_fragment(&[("compose.yaml", COMPOSE), ("compose.prod.yaml", "services:\n  redis:\n    command: --port 1\n")], &["compose.yaml", "compose.yaml compose.prod.yaml"])]
#[case::a_fragment_for_others(&[("compose.yaml", COMPOSE), ("compose.web.yaml", "services:\n  redis: {}\n  web:\n    image: web\n")], &["compose.yaml"])]
#[case::a_fragment_with_an_image(&[("compose.yaml", COMPOSE), ("compose.prod.yaml", &COMPOSE.replace('7', "7.2"))], &["compose.yaml", "compose.yaml compose.prod.yaml"])]
#[case::a_fragment_of_a_fragment(&[
    ("compose.yaml", "services:\n  web:\n    image: web\n"),
    ("more/backup.yaml", "services:\n  backup:\n    image: backup\n"),
    ("more/port.yaml", "services:\n  redis:\n    command: --port 1\n"),
    ("more/redis.yaml", &format!("{COMPOSE}  web:\n    depends_on: [redis]\n")),
], &["compose.yaml more/redis.yaml", "compose.yaml more/redis.yaml more/port.yaml"])]
#[case::files_that_env_chooses(&[("compose.yaml", COMPOSE), (".env", "COMPOSE_FILE=compose.yaml:a/b.yml\n"), ("a/b.yml", COMPOSE)], &["compose.yaml a/b.yml"])]
#[case::an_included_file(&[("compose.yaml", "include: [db/redis.yaml]\n"), ("db/redis.yaml", COMPOSE)], &["compose.yaml"])]
#[case::a_base(&[("k/base/kustomization.yaml", OWN), ("k/base/redis.yaml", REDIS), ("k/a/kustomization.yaml", OVERLAY)], &["k/a"])]
#[case::an_unlisted_file(&[("k/a/kustomization.yaml", OWN), ("k/a/redis.yaml", REDIS), ("k/a/old.yaml", REDIS)], &["k/a", "k/a/old.yaml"])]
#[case::a_flux_path(&[("clusters/a/apps.yaml", FLUX), ("apps/jobs/kustomization.yaml", OWN), ("apps/jobs/redis.yaml", REDIS)], &["."])]
#[case::two_clusters(&[("clusters/a/apps.yaml", ARGO), ("clusters/b/apps.yaml", ARGO), ("apps/jobs/redis.yaml", REDIS)], &["clusters/a"])]
#[case::an_operator_anywhere(&[("compose.yaml", COMPOSE), ("a/b/c/jobs.yaml", OPERATOR)], &["a/b/c", "compose.yaml"])]
fn list_names_each_deployment(#[case] files: &[(&str, &str)], #[case] expected: &[&str]) {
    assert_eq!(listed(&Repository::of(files)), expected);
}

#[rstest]
fn a_declared_folder_runs_once_in_its_namespace(#[values(FLUX, ARGO)] declaration: &str) {
    let repository =
        Repository::of(&[("clusters/a/apps.yaml", declaration), ("apps/jobs/redis.yaml", REDIS)]);
    repository.run("check").is(0, &["): Deployment shop/redis ·", "checked (exit 0): 1 Redis"]);
}

fn overlays() -> Repository {
    let [a, b] = ["a", "b"]
        .map(|name| format!("{OVERLAY}namespace: {name}\nlabels: [{{pairs: {{env: {name}}}}}]\n"));
    let other = format!("{OVERLAY}images: [{{name: redis, newTag: 7-alpine}}]\n");
    let base = [("k/base/kustomization.yaml", OWN), ("k/base/redis.yaml", REDIS)];
    Repository::of(
        &[
            &base[..],
            &[
                ("k/a/kustomization.yaml", &*a),
                ("k/b/kustomization.yaml", &b),
                ("k/c/kustomization.yaml", &other),
            ],
        ]
        .concat(),
    )
}

#[test]
fn overlays_with_the_same_redis_run_once_and_each_has_one_line() {
    let repository = overlays();
    assert_eq!(listed(&repository), ["k/a", "k/c"]);
    let answer = repository.run("verify --event pod-deleted");
    let lines = [
        "\nk/a: Deployment a/redis LOSES writes at pod deleted [1]\nk/c: Deployment default/redis LOSES",
        "k/a stands for the same Redis in k/b",
    ];
    answer.is(0, &lines);
    assert!(
        answer.stdout.lines().last().is_some_and(|line| line.contains("which passes because")),
        "{}",
        answer.stdout
    );
}

#[test]
fn an_overlay_with_a_use_of_its_own_is_not_tested_as_another() {
    let repository = overlays();
    repository.write(&[("redis-conformance.yaml", "uses: {b/redis: store}\n")]);
    assert_eq!(listed(&repository), ["k/a", "k/b", "k/c"]);
    repository.run("check").is(1, &["b/redis"]);
}

#[test]
fn a_limit_of_an_overlay_holds_for_the_one_that_runs_in_its_place() {
    let repository = overlays();
    repository
        .write(&[("redis-conformance.yaml", "limits:\n  k/b:\n    require: [pod-deleted]\n")]);
    repository.run("verify --event pod-deleted").is(1, &["violated"]);
}

#[test]
#[ignore = "slow: proves each fix by several runs"]
fn fix_changes_a_base_once_for_all_its_overlays() {
    let repository = overlays();
    repository.write(&[("k/base/redis.yaml", &REDIS.replace("--appendonly", "--apendonly"))]);
    repository
        .run("fix --event container-killed --write --unsafe")
        .is(0, &["Wrote 1 file", "in ./k/a: before", "in ./k/c: before"]);
    repository.shell("grep -q -- --appendonly k/base/redis.yaml").passes();
}

#[rstest]
fn a_tree_without_redis_says_so_in_one_line(
    #[values("list", "check", "verify", "fix")] command: &str,
) {
    let answer =
        Repository::of(&[("web.yaml", WEB), ("tsconfig.json", "// a comment\n{}")]).run(command);
    answer.is(4, &["Redis in .: looked at 2 YAML or JSON files"]);
    assert_eq!(answer.output.lines().count(), 1, "{}", answer.output);
}

#[rstest]
#[case::a_no_break_space("\n  selector", "\n\u{a0} selector", "redis.yaml:5", "no-break space")]
#[case::a_kind_in_capitals("Deployment", "STATEFULSET", "redis.yaml:2", "write StatefulSet")]
fn a_broken_redis_is_named_at_its_line(
    #[case] from: &str,
    #[case] to: &str,
    #[case] place: &str,
    #[case] words: &str,
) {
    let repository = Repository::of(&[("k8s/redis.yaml", &REDIS.replace(from, to))]);
    repository.run("check").is(1, &[place, words]);
    repository.write(&[("compose.yaml", COMPOSE)]);
    repository.run("check").is(4, &[place, words, "service redis"]);
}

#[test]
fn a_broken_file_decides_only_if_redis_needs_it() {
    let redis = format!("{REDIS}          envFrom: [{{secretRef: {{name: login}}}}]\n");
    let secret = "apiVersion: v1\nkind: Secret\nmetadata:\n  name: other\ndata: [\n";
    let repository = Repository::of(&[("redis.yaml", &redis), ("secret.yaml", secret)]);
    repository.run("check").is(0, &["1 remark; -v shows it"]);
    repository.run("check -v").is(0, &["nothing to do with Redis: secret.yaml"]);
    repository.write(&[("secret.yaml", &secret.replace("other", "login"))]);
    repository.run("check").is(1, &["secret.yaml"]);
}

#[test]
fn a_part_that_does_not_build_hides_no_other() {
    let top = [
        ("k/kustomization.yaml", "resources: [jobs, web]\n"),
        ("k/web/kustomization.yaml", "resources: [absent.yaml]\n"),
    ];
    let repository = Repository::of(
        &[&top[..], &[("k/jobs/kustomization.yaml", OWN), ("k/jobs/redis.yaml", REDIS)]].concat(),
    );
    repository
        .run("check")
        .is(1, &["k/jobs (kustomization): Deployment default/redis", "absent.yaml"]);
}

#[test]
fn gate_calls_a_redis_that_never_starts_untested() {
    let broken = REDIS.replace("--maxmemory", "--no-such-setting");
    let repository = Repository::of(&[("k8s/redis.yaml", &broken)]);
    repository.commit();
    repository.write(&[("k8s/redis.yaml", &broken.replace("'yes'", "'no'"))]);
    repository.commit();
    repository
        .run("gate --base HEAD~1 --event pod-deleted")
        .is(4, &["not tested: NEVER STARTS", "] not tested"]);
}

#[test]
fn gate_says_why_an_old_loss_passes() {
    let repository = Repository::of(&[("compose.yaml", COMPOSE)]);
    repository.commit();
    repository.write(&[("compose.yaml", &format!("{COMPOSE}    command: --maxmemory 10mb\n"))]);
    repository.commit();
    let why = "(exit 0): nothing got worse; service redis loses writes, as before\n";
    repository
        .run("gate --base HEAD~1 --event container-removed")
        .is(0, &["service redis in compose.yaml\n  container removed", why]);
}

#[test]
fn a_refused_object_that_causes_a_failure_is_its_finding() {
    let redis = format!("{REDIS}          envFrom: [{{configMapRef: {{name: settings}}}}]\n");
    let settings =
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: settings}\ndata:\n  'no key': x\n";
    let repository = Repository::of(&[("redis.yaml", &redis), ("settings.yaml", settings)]);
    let report = repository.run("verify --event container-killed --format json").json();
    let is_cause = |finding: &serde_json::Value| {
        finding["severity"] == "error" && finding["file"] == "settings.yaml"
    };
    assert!(
        report["findings"].as_array().is_some_and(|findings| findings.iter().any(is_cause)),
        "{:#}",
        report["findings"]
    );
}

#[rstest]
#[case::a_rollout(&[("a/redis.yaml", &*REDIS.replace("apps/v1", "argoproj.io/v1alpha1").replace("Deployment", "Rollout"))], "a Rollout does not run here")]
#[case::a_name_that_only_contains_patch(&[("dispatcher.yaml", OPERATOR)], "made by an operator")]
#[case::an_unset_image(&[("a/compose.yaml", "services:\n  cache:\n    image: ${REDIS_IMAGE}\n")], "cache has no image")]
#[case::a_built_image(&[("a/compose.yaml", "services:\n  cache:\n    build: redis\n"), ("a/redis/Dockerfile", "FROM redis:7\n")], "cache is built")]
#[case::only_a_dockerfile(&[("a/compose.yaml", "services:\n  cache:\n    build: .\n"), ("a/Dockerfile", "FROM redis:7\n")], "cache is built")]
#[case::a_built_image_with_a_name(&[("a/compose.yaml", "services:\n  cache: {build: ., image: shop/kv}\n"), ("a/Dockerfile", "FROM redis:7\n")], "cache is built")]
#[case::a_prefix_of_argo(&[("a/apps.yaml", &*ARGO.replace("path:", "kustomize: {namePrefix: a}, path:")), ("apps/jobs/redis.yaml", REDIS)], "field kustomize")]
fn what_cannot_run_beside_a_healthy_redis_is_untested(
    #[case] files: &[(&str, &str)],
    #[case] words: &str,
) {
    let repository = Repository::of(&[files, &[("compose.yaml", COMPOSE)]].concat());
    repository.run("check").is(4, &["] not tested", words]);
}

#[rstest]
#[case::the_entrypoint_of_another_image(&WEB.replace("image:", "command: [sh, -c, 'sleep 1 && /docker-entrypoint.sh'], image:"))]
#[case::with_options(&WEB.replace("image: 'nginx:1'", "image: 'postgres:17', command: [docker-entrypoint.sh, -c, fsync=off]"))]
#[case::a_kustomization_of_another_repository(&ARGO.replace("apps/jobs", "./, kustomize: {namePrefix: a}"))]
#[case::a_chart_of_another_repository(&ARGO.replace("apps/jobs", "., targetRevision: v1.2.0, helm: {releaseName: a}"))]
fn what_has_no_redis_is_no_deployment(#[case] text: &str) {
    assert_eq!(
        listed(&Repository::of(&[("compose.yaml", COMPOSE), ("a/other.yaml", text)])),
        ["compose.yaml"]
    );
}

#[test]
fn each_version_of_a_needed_object_is_a_deployment() {
    let redis = format!("{REDIS}          envFrom: [{{configMapRef: {{name: settings}}}}]\n");
    let [a, b] = ["a", "b"].map(|name| format!("apiVersion: v1\nkind: ConfigMap\nmetadata: {{name: settings}}\ndata: {{NAME: {name}}}\n"));
    let repository = Repository::of(&[
        ("k/redis.yaml", &redis),
        ("k/a/settings.yaml", &a),
        ("k/b/settings.yaml", &b),
    ]);
    let commands = listed(&repository);
    assert_eq!(
        commands,
        ["k/a/settings.yaml --with k/redis.yaml", "k/b/settings.yaml --with k/redis.yaml"]
    );
    repository
        .run(&format!("verify {} --event container-killed", commands[1]))
        .is(0, &["Deployment default/redis in k/b/settings.yaml"]);
}

#[rstest]
#[case::alpine("7-alpine", "keeps")]
#[case::with_a_second_command("7-alpine, entrypoint: [sh, -c, 'redis-server; true']", "loses")]
#[ignore = "slow: waits for a grace period"]
fn a_shell_passes_sigterm_on_as_that_of_the_image_does(#[case] image: &str, #[case] fate: &str) {
    let service = format!(
        "{{command: [sh, -c, redis-server], stop_grace_period: 2s, volumes: ['./data:/data'], image: redis:{image}}}"
    );
    let repository =
        Repository::of(&[("compose.yaml", &format!("services:\n  redis: {service}\n"))]);
    let report = repository.run("verify --event container-terminated --format json").json();
    assert_eq!(
        report["survival"][0]["results"]["container-terminated"]["fate"], fate,
        "{report:#}"
    );
}

#[test]
fn of_two_folders_that_apply_each_other_one_runs() {
    let [a, b] = ["a", "b"].map(|folder| {
        ARGO.replace("apps/jobs", folder).replace("name: jobs", &format!("name: {folder}"))
    });
    let own = [
        ("a/kustomization.yaml", "resources: [b.yaml, redis.yaml]\n"),
        ("a/b.yaml", &*b),
        ("a/redis.yaml", REDIS),
    ];
    let repository = Repository::of(
        &[&own[..], &[("b/kustomization.yaml", "resources: [a.yaml]\n"), ("b/a.yaml", &a)]]
            .concat(),
    );
    assert_eq!(listed(&repository), ["./a"]);
}

#[rstest]
fn values_with_a_key_services_are_no_compose_file(
    #[values("kv/values.yaml", "kv/envs/prod.yaml", "values/prod.yaml", "prod.yaml")] file: &str,
) {
    let repository = Repository::of(&[
        ("kv/Chart.yaml", "apiVersion: v2\nname: kv\nversion: 0.1.0\n"),
        (
            "kv/templates/redis.yaml",
            &REDIS.replace("redis:7", "{{ .Values.services.redis.image }}"),
        ),
        ("kv/compose.yaml", COMPOSE),
        ("helmfile.yaml", "releases: [{name: kv, chart: ./kv, values: [prod.yaml]}]\n"),
        ("prod.yaml", COMPOSE),
        (file, COMPOSE),
    ]);
    let answer = repository.run("list");
    answer.is(0, &["Deployment default/redis", "kv/compose.yaml (compose)"]);
    assert_eq!(answer.stdout.matches("(compose)").count(), 1, "{}", answer.stdout);
}

#[test]
fn a_kustomization_that_only_lists_releases_needs_no_kustomize() {
    let own = ("clusters/a/kustomization.yaml", "namespace: flux\nresources: [apps.yaml]\n");
    let repository =
        Repository::of(&[own, ("clusters/a/apps.yaml", FLUX), ("apps/jobs/redis.yaml", REDIS)]);
    repository.shell("PATH= $PROGRAM check").is(0, &["Deployment shop/redis"]);
}

#[test]
fn a_memory_limit_of_zero_is_no_limit() {
    let repository = Repository::of(&[(
        "redis.yaml",
        &format!("{REDIS}          resources: {{limits: {{memory: '0'}}}}\n"),
    )]);
    let answer = repository.run("verify --event container-killed");
    answer.passes();
    assert!(!answer.output.contains("out-of-memory"), "{}", answer.output);
}

#[test]
fn flux_does_not_apply_what_lies_below_another_kustomization() {
    let outer = [
        ("a/apps.yaml", &*FLUX.replace("/jobs", "")),
        ("apps/jobs/kustomization.yaml", OWN),
        ("apps/jobs/redis.yaml", REDIS),
    ];
    let repository = Repository::of(&outer);
    repository
        .write(&[("apps/jobs/old/kustomization.yaml", OWN), ("apps/jobs/old/redis.yaml", REDIS)]);
    repository.run("list").is(
        0,
        &["Deployment shop/redis", "apps/jobs/old (kustomization): Deployment default/redis"],
    );
}

#[rstest]
#[case::a_whole_pod("patch-notes.yaml", &WEB.replace("nginx:1", "redis:7"), "Pod default/web")]
#[case::a_part("more.yaml", &REDIS.replace("  selector: {matchLabels: {app: redis}}\n", "").replace("{labels: {app: redis}}", "{}"), "skipped more.yaml")]
fn a_patch_is_known_by_its_content(#[case] name: &str, #[case] text: &str, #[case] words: &str) {
    Repository::of(&[("compose.yaml", COMPOSE), (name, text)]).run("check -v").is(0, &[words]);
}

#[rstest]
#[case::mounted("store", 0, "skipped store: it cannot be read")]
#[case::any_other("databases", 4, "cannot read ./databases")]
fn a_folder_that_cannot_be_read_is_named(
    #[case] folder: &str,
    #[case] code: i32,
    #[case] words: &str,
) {
    let repository = Repository::of(&[(
        "compose.yaml",
        &format!("{COMPOSE}  db: {{image: postgres, volumes: ['./store:/db']}}\n"),
    )]);
    let as_user =
        "$([ $(id -u) != 0 ] || echo setpriv --bounding-set=-dac_override,-dac_read_search)";
    repository
        .shell(&format!(
            "mkdir -m 0 {folder}; trap 'rmdir {folder}' EXIT; {as_user} $PROGRAM check -v"
        ))
        .is(code, &[words]);
}

/// Returns a repository that is a chart, whose Redis the value `enabled` turns on.
fn chart_at_the_root(values: &str) -> Repository {
    let template = ["{{ if .Values.enabled }}\n", REDIS, "{{ end }}\n"].concat();
    Repository::of(&[
        ("Chart.yaml", "apiVersion: v2\nname: shop\nversion: 1.0.0\n"),
        ("values.yaml", values),
        ("templates/redis.yaml", &template),
        ("templates/web.yaml", WEB),
    ])
}

#[test]
fn values_that_turn_redis_off_get_no_advice_to_add_values() {
    let repository = chart_at_the_root("enabled: false\n");
    repository.run("check .").is(4, &["add --values FILE"]);

    repository.write(&[("values-small.yaml", "enabled: false\n")]);
    let answer = repository.run("check . --values values-small.yaml");
    assert!(!answer.output.contains("add --values"), "{}", answer.output);
    answer.is(4, &["renders none with these values"]);
}

#[test]
fn evidence_in_the_folder_of_a_chart_is_no_part_of_the_chart() {
    let repository = chart_at_the_root("enabled: true\n");
    let above_the_limit_of_helm = "a".repeat(6 << 20);
    repository.write(&[(".redis-conformance/evidence/redis.log", &above_the_limit_of_helm)]);
    let output = repository.run("check .").output;
    assert!(output.contains("1 Redis"), "{output}");
}
