//! `fix`, `check` and `explain` as a user runs them.

use crate::executable;
use redis_conformance_testing::{Finish as _, Finished};
use rstest::rstest;
use serde_json::{Value, json};
use std::{
    fs,
    io::{BufRead as _, BufReader},
    path::Path,
    process::{Command, Stdio},
};
use tempfile::TempDir;

const REDIS: &str = "# The queue.
apiVersion: apps/v1
kind: Deployment
metadata: {name: redis}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: redis}}
  template:
    metadata: {labels: {app: redis}}
    spec:
      containers:
      - name: redis
        image: redis:7 # pinned
        args: [--appendonly, 'yes', --requirepass, not-to-be-shown]
        volumeMounts: [{name: data, mountPath: /data}]
      volumes: [{name: data, persistentVolumeClaim: {claimName: data}}]
";

fn folder(manifests: &str) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("redis.yaml"), manifests).expect("written");
    folder
}

fn run(folder: &Path, arguments: &str) -> Finished {
    let answer = executable::command().args(arguments.split(' ')).current_dir(folder).finish();
    assert!(!answer.output.contains("not-to-be-shown"), "{}", answer.output);
    answer
}

fn report(folder: &Path, arguments: &str) -> (i32, Value) {
    let answer = run(folder, &format!("{arguments} --format json"));
    (answer.code.expect("an exit code"), answer.json())
}

fn read(folder: &TempDir) -> String {
    fs::read_to_string(folder.path().join("redis.yaml")).expect("readable")
}

#[test]
#[ignore = "slow: proves each fix by several runs"]
fn faults_behind_one_another_are_fixed_and_nothing_else_changes() {
    let healthy = REDIS.replace('\n', "\r\n");
    let faults = [
        ("        image", "\timage"),
        ("Recreate", "Recreated"),
        ("--appendonly", "--apendonly"),
        ("/data}", "/var/lib/redis}"),
    ];
    let folder =
        folder(&faults.iter().fold(healthy.clone(), |text, (from, to)| text.replace(from, to)));
    let fix = "fix redis.yaml --event pod-deleted --write --unsafe";
    let (exit, fixed) = report(folder.path(), fix);
    let ids: Vec<&Value> =
        fixed["fixes"].as_array().expect("fixes").iter().map(|fix| &fix["finding"]["id"]).collect();
    let expected = [
        "manifests-do-not-start",
        "manifests-do-not-start",
        "misspelt-setting",
        "data-on-no-volume",
    ];
    assert_eq!(json!([exit, ids]), json!([0, expected]), "{fixed:#}");
    assert_eq!(read(&folder), healthy);
    let (exit, again) = report(folder.path(), fix);
    assert_eq!(json!([exit, again["fixes"], again["written"]]), json!([0, [], []]));
}

#[test]
fn a_typing_error_that_decides_which_file_is_loaded_is_not_written() {
    let misspelt = REDIS.replace("--appendonly", "--apendonly");
    let folder = folder(&misspelt);
    let Finished { code: exit, stdout: text, .. } =
        run(folder.path(), "fix redis.yaml --event container-killed --write");
    assert!(exit == Some(1) && text.contains("snapshot") && read(&folder) == misspelt, "{text}");
}

#[test]
fn a_fix_that_endangers_existing_data_is_shown_but_not_written() {
    let snapshots = REDIS.replace("'yes'", "'no'");
    let (folder, fix) =
        (folder(&snapshots), "fix redis.yaml --event container-killed --require container-killed");
    let Finished { code: exit, stdout: text, .. } = run(folder.path(), fix);
    assert!(
        exit == Some(0)
            && ["UNSAFE", "CONFIG SET appendonly yes", "+        args: [--appendonly, 'yes'"]
                .iter()
                .all(|part| text.contains(part)),
        "{text}"
    );
    let (exit, fixed) = report(folder.path(), &format!("{fix} --write"));
    assert_eq!(
        json!([
            exit,
            fixed["fixes"][0]["applied"],
            fixed["fixes"][0]["finding"]["fix"]["safe_for_existing_data"]
        ]),
        json!([1, false, false])
    );
    assert_eq!(read(&folder), snapshots);
}

#[rstest]
#[case::a_claim("kind: Deployment", "claimName: redis-data\n  strategy: {type: Recreate}\n---")]
#[case::a_claim_template("kind: StatefulSet", "volumeClaimTemplates")]
#[ignore = "slow: proves each fix by several runs"]
fn a_redis_without_a_volume_gets_one(#[case] kind: &str, #[case] expected: &str) {
    let (bare, _) = REDIS.split_once("        volumeMounts").expect("mounts");
    let folder = folder(
        &bare.replace("kind: Deployment", kind).replace("  strategy: {type: Recreate}\n", ""),
    );
    let (exit, fixed) =
        report(folder.path(), "fix . --event pod-deleted --require pod-deleted --write --unsafe");
    assert!(exit == 0 && read(&folder).contains(expected), "{fixed:#}");
}

#[rstest]
#[case::missing("", "\n    restart: unless-stopped")]
#[case::too_weak("\n    restart: on-failure", "\n    restart: unless-stopped")]
#[ignore = "slow: proves each fix by several runs"]
fn a_service_that_a_reboot_would_leave_down_gets_a_restart_policy(
    #[case] before: &str,
    #[case] after: &str,
) {
    let compose = |restart: &str| {
        format!(
            "services:\n  redis:\n    image: redis:7\n    command: redis-server --appendonly yes{restart}\n"
        )
    };
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("compose.yaml"), compose(before)).expect("written");
    let (exit, fixed) = report(folder.path(), "fix . --event node-rebooted --write");
    assert_eq!(
        (exit, fs::read_to_string(folder.path().join("compose.yaml")).expect("readable")),
        (0, compose(after)),
        "{fixed:#}"
    );
}

#[rstest]
#[case::a_new_argument(
    "exec redis-server --save ''",
    "container-killed",
    "exec redis-server --save '' --appendonly yes"
)]
#[case::another_value(
    "exec redis-server --save '' --appendonly no",
    "container-killed",
    "exec redis-server --save '' --appendonly yes"
)]
#[case::a_shell_that_keeps_the_signal(
    "redis-server --save 60 1",
    "container-terminated",
    "exec redis-server --save 60 1"
)]
#[ignore = "slow: proves each fix by several runs"]
fn every_start_in_a_script_gets_the_change(
    #[case] before: &str,
    #[case] event: &str,
    #[case] after: &str,
) {
    let manifests = |start: &str| {
        let script = [
            "echo redis-server starts",
            "if [ $ROLE ]; then",
            start,
            &format!("else {start}; fi # the master"),
            "echo stopped",
        ]
        .join("\n          ");
        let command = format!("command: [sh, -c]\n        args:\n        - |\n          {script}");
        let manifests =
            REDIS.replace("args: [--appendonly, 'yes', --requirepass, not-to-be-shown]", &command);
        manifests.replace(
            "      containers:",
            "      terminationGracePeriodSeconds: 2\n      containers:",
        )
    };
    let folder = folder(&manifests(before));
    let (exit, fixed) =
        report(folder.path(), &format!("fix . --event {event} --require {event} --write --unsafe"));
    assert_eq!((exit, read(&folder)), (0, manifests(after)), "{fixed:#}");
}

#[test]
#[ignore = "slow: proves each fix by several runs"]
fn a_value_of_a_chart_is_changed_and_its_template_is_not() {
    let folder = tempfile::tempdir().expect("a folder");
    let template =
        REDIS.replace("--requirepass, not-to-be-shown", "--appendfsync, '{{ .Values.fsync }}'");
    fs::create_dir_all(folder.path().join("chart/templates")).expect("a folder");
    for (file, text) in [
        ("chart/Chart.yaml", "{apiVersion: v2, name: queue, version: 1.0.0}"),
        ("chart/values.yaml", "fsync: always\n"),
        ("chart/templates/redis.yaml", &template),
        ("values.yaml", "fsync: everysec # faster\n"),
    ] {
        fs::write(folder.path().join(file), text).expect("written");
    }
    let (exit, fixed) = report(
        folder.path(),
        "fix chart --values values.yaml --event power-cut --require power-cut --write",
    );
    assert_eq!(json!([exit, fixed["written"]]), json!([0, ["values.yaml"]]), "{fixed:#}");
    assert_eq!(
        fs::read_to_string(folder.path().join("values.yaml")).expect("readable"),
        "fsync: always # faster\n"
    );
}

#[test]
#[ignore = "slow: proves each fix by several runs"]
fn a_value_is_written_into_a_helm_release() {
    let folder = tempfile::tempdir().expect("a folder");
    let template =
        REDIS.replace("--requirepass, not-to-be-shown", "--appendfsync, '{{ .Values.fsync }}'");
    let release = "apiVersion: helm.toolkit.fluxcd.io/v2\nkind: HelmRelease\nmetadata: {name: redis}\nspec:\n  \
        chart: {spec: {chart: ./chart, sourceRef: {kind: GitRepository, name: own}}}\n  values:\n    fsync: everysec\n";
    fs::create_dir_all(folder.path().join("chart/templates")).expect("a folder");
    for (file, text) in [
        ("chart/Chart.yaml", "{apiVersion: v2, name: queue, version: 1.0.0}"),
        ("chart/templates/redis.yaml", &template),
        ("release.yaml", release),
    ] {
        fs::write(folder.path().join(file), text).expect("written");
    }
    let (exit, fixed) =
        report(folder.path(), "fix release.yaml --event power-cut --require power-cut --write");
    assert_eq!(json!([exit, fixed["written"]]), json!([0, ["release.yaml"]]), "{fixed:#}");
    assert_eq!(
        fs::read_to_string(folder.path().join("release.yaml")).expect("readable"),
        release.replace("everysec", "always")
    );
}

fn service(image: &str) -> String {
    format!(
        "services:\n  redis:\n    image: {image}\n    volumes: [data:/data]\nvolumes:\n  data:\n"
    )
}

#[rstest]
#[case::compose("compose", service("redis:7\n    command: redis-server --save 60 1"))]
#[case::compose_without_a_command("compose", service("redis:8.8"))]
#[case::a_rolling_deployment("redis", REDIS.replace("'yes'", "'no'").replace("  strategy: {type: Recreate}\n", ""))]
#[ignore = "slow: proves each fix by several runs"]
fn the_snapshot_is_kept_when_the_append_only_file_is_turned_on(
    #[case] name: &str,
    #[case] before: String,
) {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join(format!("{name}.yaml")), &before).expect("written");
    let (exit, fixed) = report(
        folder.path(),
        "fix . --event container-killed --require container-killed --write --unsafe",
    );
    let migration = fixed["fixes"][0]["migration"].as_array().expect("steps");
    assert!(
        exit == 0 && migration.len() == 1 && migration[0].to_string().contains("was ever on"),
        "{fixed:#}"
    );
    fs::write(folder.path().join(format!("{name}.old.yaml")), before).expect("written");
    let Finished { code: exit, stdout: text, .. } = run(
        folder.path(),
        &format!("verify {name}.yaml --from {name}.old.yaml --event upgrade --require upgrade"),
    );
    assert!(exit == Some(0) && text.contains("keeps all 300 writes"), "{text}");
}

#[test]
fn a_safe_fix_is_written_to_a_compose_file() {
    let folder = tempfile::tempdir().expect("a folder");
    let (file, compose) = (
        folder.path().join("compose.yaml"),
        include_str!("../../fixtures/survival/power-cut/compose.yaml"),
    );
    fs::write(&file, compose).expect("written");
    let (exit, fixed) =
        report(folder.path(), "fix . --event power-cut --require power-cut --write");
    assert_eq!(
        json!([exit, fixed["fixes"][0]["migration"], fixed["written"]]),
        json!([0, [], ["compose.yaml"]]),
        "{fixed:#}"
    );
    assert_eq!(
        fs::read_to_string(file).expect("readable"),
        compose.replace("--appendonly yes", "--appendonly yes --appendfsync always")
    );
}

#[test]
fn a_change_that_does_not_help_is_dropped() {
    // The fix removes the first of two commands that delete the data.
    let init = "initContainers: [{name: tidy, image: busybox, command: [sh, -c, 'rm -rf /data/appendonlydir; find /data -type f -delete'], \
        volumeMounts: [{name: data, mountPath: /data}]}]\n      containers:";
    let manifests = REDIS.replace("containers:", init);
    let folder = folder(&manifests);
    let Finished { code: exit, stderr, .. } =
        run(folder.path(), "fix redis.yaml --event pod-deleted --write --unsafe");
    assert!(
        exit == Some(1) && stderr.contains("is dropped: the finding is still there"),
        "{stderr}"
    );
    assert_eq!(read(&folder), manifests);

    for name in ["report.txt", "report.html"] {
        let printed = stderr
            .lines()
            .filter_map(|line| line.strip_prefix("report: "))
            .find(|path| path.ends_with(name))
            .expect(&stderr);
        let saved = fs::read_to_string(folder.path().join(printed)).expect("a report");
        assert!(
            saved.contains("the finding is still there") && !saved.contains("not-to-be-shown"),
            "{saved}"
        );
    }
}

#[test]
#[ignore = "slow: proves each fix by several runs"]
fn an_interrupted_fix_prints_what_it_has_proven_and_writes_nothing() {
    let faulty = REDIS.replace("--appendonly", "--apendonly").replace("/data}", "/var/lib/redis}");
    let folder = folder(&faulty);
    let mut program = executable::command();
    program
        .args("fix redis.yaml --event pod-deleted --write --unsafe".split(' '))
        .current_dir(&folder);
    let mut fix =
        program.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("the program");
    let mut progress = BufReader::new(fix.stderr.take().expect("a pipe")).lines();
    assert!(
        progress.any(|line| line.expect("text").contains("trying a change for data-on-no-volume"))
    );
    assert!(
        Command::new("kill")
            .args(["-INT", &fix.id().to_string()])
            .status()
            .expect("kill")
            .success()
    );
    let output = Finished::of(fix);
    let text = &output.stdout;
    assert!(
        output.code == Some(130)
            && text.contains("fixed, UNSAFE for existing data: misspelt-setting")
            && text.contains("+        args: [--appendonly"),
        "{text}"
    );
    assert_eq!(read(&folder), faulty);
}

#[rstest]
#[case::warning("'yes'", "'no'", "", 0, "warning")]
#[case::strict("'yes'", "'no'", " --strict", 1, "warning")]
#[case::error("/data}", "/var/lib/redis}", "", 1, "error")]
#[case::no_yaml("        image", "\timage", "", 1, "error")]
fn check_fails_for_an_error(
    #[case] from: &str,
    #[case] to: &str,
    #[case] flags: &str,
    #[case] code: i32,
    #[case] severity: &str,
) {
    let (exit, checked) =
        report(folder(&REDIS.replace(from, to)).path(), &format!("check redis.yaml{flags}"));
    assert_eq!(
        json!([exit, checked["findings"][0]["severity"], checked["findings"][0]["basis"]]),
        json!([code, severity, "predicted"])
    );
}

#[test]
fn a_waiver_passes_and_every_format_has_its_reason() {
    let folder = folder(&REDIS.replace("/data}", "/var/lib/redis}"));
    fs::write(
        folder.path().join("redis-conformance.yaml"),
        "accept: [{finding: data-on-no-volume, reason: only a cache}]",
    )
    .expect("written");
    for format in ["text", "json", "junit", "html", "github", "gitlab", "sarif"] {
        let Finished { code: exit, stdout: report, .. } =
            run(folder.path(), &format!("check redis.yaml --format {format}"));
        assert!(
            exit == Some(0)
                && report.contains("data-on-no-volume")
                && report.contains("only a cache"),
            "{report}"
        );
    }
}

#[rstest]
#[case("check missing", 2, "does not exist")]
#[case("fix mcp", 2, "--manifests DIR")]
#[case("fix redis.yaml --unsafe", 2, "--write")]
#[case("explain snapshot-onyl", 2, "did you mean snapshot-only?")]
#[case("explain snapshot-only", 0, "**Fix:**")]
fn a_command_line_gets_a_clear_answer(
    #[case] arguments: &str,
    #[case] code: i32,
    #[case] says: &str,
) {
    run(folder(REDIS).path(), arguments).is(code, &[says]);
}

#[test]
fn check_hides_a_password_that_only_a_client_in_another_namespace_names() {
    let folder = folder(
        "{apiVersion: v1, kind: Pod, metadata: {name: redis, labels: {a: b}}, spec: {containers: [{name: r, image: redis, env: [{name: X, value: hunter22xyz}]}]}}
---
{apiVersion: v1, kind: Service, metadata: {name: redis}, spec: {selector: {a: b}, ports: [{port: 6379}]}}
---
apiVersion: v1
kind: Pod
metadata: {name: web, namespace: app}
spec: {containers: [{name: w, image: w, env: [{name: REDIS_HOST, value: redis.default}, {name: REDIS_PASSWORD, value: hunter22xyz}]}]}",
    );
    let report = run(folder.path(), "check redis.yaml --format json").stdout;
    assert!(
        report.contains("name: X, value: [redacted]") && !report.contains("hunter22xyz"),
        "{report}"
    );
}

#[test]
fn a_generator_replaces_a_secret_only_with_unsafe() {
    let folder = folder(&format!(
        "{REDIS}---\n{{apiVersion: v1, kind: Secret, metadata: {{name: login}}, stringData: {{a: b}}}}\n"
    ));
    let (file, text) = (
        folder.path().join("kustomization.yaml"),
        "resources: [redis.yaml]\nsecretGenerator:\n- name: login\n  literals: [a=b]\n",
    );
    fs::write(&file, text).expect("written");
    let (exit, fixed) = report(folder.path(), "fix . --event container-killed --write");
    assert_eq!(
        json!([exit, fixed["fixes"][0]["applied"], fs::read_to_string(file).ok()]),
        json!([1, false, text]),
        "{fixed:#}"
    );
}

#[rstest]
#[case::inferred("{}", false)]
#[case::stated("uses: {redis: cache}", true)]
#[ignore = "slow: proves each fix by several runs"]
fn a_rollout_may_empty_only_a_cache_that_the_user_calls_one(
    #[case] config: &str,
    #[case] is_safe: bool,
) {
    let folder = tempfile::tempdir().expect("a folder");
    let compose = "services:\n  redis:\n    image: redis:7\n    command: redis-server --save '' --maxmemory 8mb --maxmemory-policy allkeys-lru\n";
    fs::write(folder.path().join("compose.yaml"), compose).expect("written");
    fs::write(folder.path().join("redis-conformance.yaml"), config).expect("written");
    let (_, fixed) = report(folder.path(), "fix . --event node-rebooted --write");
    assert_eq!(fixed["fixes"][0]["applied"], is_safe, "{fixed:#}");
}

#[test]
#[ignore = "slow: proves each fix by several runs"]
fn changes_that_were_tried_with_few_events_end_with_the_results_of_all() {
    let one = REDIS.replace("--appendonly", "--apendonly");
    let other = one
        .replace("name: redis}", "name: other}")
        .replace("app: redis", "app: other")
        .replace("claimName: data", "claimName: other");
    let folder = folder(&format!("{one}---\n{other}"));
    let (exit, fixed) = report(
        folder.path(),
        "fix . --event container-killed,pod-deleted,rollout --write --unsafe",
    );
    let results = fixed["after"]["survival"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|redis| redis["results"].as_object())
        .flatten();
    let kept = results.filter(|(_, result)| result["fate"] == "keeps").count();
    assert_eq!((exit, kept, read(&folder).contains("--apendonly")), (0, 6, false), "{fixed:#}");
}
