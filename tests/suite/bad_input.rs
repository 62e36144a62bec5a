//! Manifests that cannot be used, or hardly: each ends soon, with the exit code of the design and a
//! message that names place and remedy.

use crate::executable;
use redis_conformance_testing::{Finish as _, Finished};
use rstest::rstest;
use std::{
    env,
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
    time::{Duration, Instant},
};
use tempfile::TempDir;

/// Longer than any of them takes on a loaded machine, shorter than any wait for a Redis that never
/// comes.
const SOON: Duration = Duration::from_secs(50);

const NAMESPACE: &str = "apiVersion: v1\nkind: Namespace\nmetadata: {name: agentsmith}\n";
const REDIS: &str = "apiVersion: apps/v1
kind: Deployment
metadata: {name: bus, namespace: agentsmith}
spec:
  selector: {matchLabels: {app: bus}}
  template:
    metadata: {labels: {app: bus}}
    spec:
      containers:
      - name: bus
        image: redis:7-alpine
";

fn folder(files: &[(&str, &str)]) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    for (name, text) in files {
        fs::write(folder.path().join(name), text).expect("written");
    }
    folder
}

fn command(evidence: &Path, arguments: &[&str]) -> Command {
    let mut command = executable::command();
    command
        .arg("verify")
        .args(arguments)
        .arg("--evidence")
        .arg(evidence)
        .current_dir(env!("CARGO_MANIFEST_DIR"));
    command
}

fn verify(evidence: &Path, arguments: &[&str]) -> Finished {
    let began = Instant::now();
    let output = command(evidence, arguments).finish();
    assert!(began.elapsed() < SOON, "{arguments:?} took {:?}", began.elapsed());
    output
}

/// Eleven levels of nine aliases each: thirty thousand million values.
static BOMB: LazyLock<String> = LazyLock::new(|| {
    let mut text = String::from(
        "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: bomb}\na0: &a0 [x, x, x, x, x, x, x, x, x]\n",
    );
    for level in 1..12 {
        text.push_str(&format!(
            "a{level}: &a{level} [{}]\n",
            vec![format!("*a{}", level - 1); 9].join(", ")
        ));
    }
    text
});

/// A list in a list in a list.
static DEEP: LazyLock<String> = LazyLock::new(|| format!("a: {}", "[".repeat(100_000)));

#[rstest]
#[case::empty(&[], &["holds no Kubernetes object; name the file or folder in which the manifests are"])]
#[case::prose(&[("notes.yaml", "this is no manifest\n")], &["notes.yaml:1:1", "it has neither apiVersion nor kind"])]
#[case::not_yaml(&[("redis.yaml", "apiVersion: v1\nkind: Service\nmetadata: {name: [}\n")], &["redis.yaml:3:"])]
#[case::tab(&[("redis.yaml", "apiVersion: v1\nmetadata:\n\tname: redis\n")], &["redis.yaml:3:1", "indented by a tab", "use spaces"])]
#[case::bomb(&[("bomb.yaml", BOMB.as_str())], &["bomb.yaml:", "more than 1000000 values", "aliases followed", "is it meant to be a manifest?"])]
#[case::deep(&[("deep.yaml", DEEP.as_str())], &["deep.yaml:1:", "recursion limit exceeded"])]
fn manifests_that_cannot_be_read_end_the_run_with_one_message(
    #[case] files: &[(&str, &str)],
    #[case] expected: &[&str],
) {
    ends_with_one_message(folder(files).path(), expected);
}

/// The progress thread once outlived the runtime in one of three such runs.
#[test]
fn a_refusal_is_never_followed_by_a_panic() {
    let tree = folder(&[("empty.yaml", "")]);
    for _ in 0..30 {
        let told =
            verify(tree.path(), &[&tree.path().join("empty.yaml").display().to_string()]).stderr;
        assert!(told.contains("holds no Kubernetes object") && !told.contains("bug"), "{told}");
    }
}

fn ends_with_one_message(manifests: &Path, expected: &[&str]) {
    let evidence = folder(&[]);
    let output =
        verify(evidence.path(), &["agentsmith", "--manifests", &manifests.display().to_string()]);
    let told = &output.stderr;
    assert_eq!(output.code, Some(3), "{told}");
    assert!(output.stdout.is_empty(), "{}", output.stdout);
    assert_eq!(told.matches("error: ").count(), 1, "{told}");
    for words in expected {
        assert!(told.contains(words), "{words:?} is not in {told:?}");
    }
}

#[test]
fn a_file_of_100_mib_is_not_read() {
    let tree = folder(&[]);
    let file = tree.path().join("large.yaml");
    File::create(&file).and_then(|file| file.set_len(100 << 20)).expect("a sparse file");
    ends_with_one_message(&file, &["large.yaml has more than 16 MiB"]);
}

#[test]
fn bytes_that_are_no_text_are_named_by_their_line() {
    let tree = folder(&[]);
    fs::write(tree.path().join("x.yaml"), b"apiVersion: v1\nkind: \xff\xfe\n").expect("written");
    ends_with_one_message(tree.path(), &["x.yaml:2: not UTF-8 text: save the file as UTF-8"]);
}

#[rstest]
#[case::kustomization(
    &[("kustomization.yaml", "resources: [redis.yaml, not-there.yaml]\n"), ("redis.yaml", NAMESPACE)],
    &["kustomization.yaml does not build", "not-there.yaml", "no such file or directory"]
)]
#[case::version(&[("redis.yaml", "kind: Service\n")], &["redis.yaml:1:1: Service: apiVersion not set"])]
fn manifests_that_cannot_be_deployed_break_each_guarantee(
    #[case] files: &[(&str, &str)],
    #[case] expected: &[&str],
) {
    let guarantees = ["BUS-1", "BUS-2", "BUS-14"];
    let (tree, evidence) = (folder(files), folder(&[]));
    let path = tree.path().display().to_string();
    let mut arguments = vec!["agentsmith", "--manifests", &path, "--format", "json"];
    arguments.extend(guarantees.iter().flat_map(|guarantee| ["--guarantee", guarantee]));
    let output = verify(evidence.path(), &arguments);
    output.is(1, &[]);
    let report = output.json();
    let judged = report["guarantees"].as_array().expect("guarantees");
    assert_eq!(judged.len(), guarantees.len());
    for scenario in
        judged.iter().flat_map(|guarantee| guarantee["scenarios"].as_array().expect("scenarios"))
    {
        let message = scenario["message"].as_str().unwrap_or_default();
        assert_eq!(scenario["outcome"], "failed", "{message}");
        for words in expected {
            assert!(message.contains(words), "{words:?} is not in {message:?}");
        }
        assert!(!scenario["manifests"].as_array().expect("places").is_empty(), "{scenario}");
    }
}

#[rstest]
#[case::of_a_document(&["agentsmith", "--manifests", "no/such/path"])]
#[case::alone(&["no/such/path"])]
fn a_path_that_is_not_there_is_wrong_usage(#[case] arguments: &[&str]) {
    let evidence = folder(&[]);
    let output = verify(evidence.path(), arguments);
    output.is(2, &[]);
    assert!(output.stderr.contains("no/such/path"), "{}", output.stderr);
    assert!(output.stdout.is_empty());
}

#[test]
fn one_file_is_a_tree() {
    let evidence = folder(&[]);
    let file = "fixtures/trees/kind-list-right/all.json";
    verify(evidence.path(), &["agentsmith", "--manifests", file, "--guarantee", "BUS-2"]).passes();
}

#[test]
fn manifests_come_by_standard_input_as_well() {
    let evidence = folder(&[]);
    let file = File::open(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/trees/kind-list-right/all.json"),
    )
    .expect("a file");
    command(evidence.path(), &["agentsmith", "--manifests", "-", "--guarantee", "BUS-2"])
        .stdin(file)
        .finish()
        .passes();
}

#[test]
fn a_chart_is_rendered_by_helm_with_the_given_values() {
    let rendered = fs::read_to_string(
        Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/trees/kind-list-right/all.json"),
    )
    .expect("a file");
    let values = serde_json::json!({ "all": rendered }).to_string();
    let chart = folder(&[
        ("Chart.yaml", "apiVersion: v2\nname: bus\nversion: 0.1.0\n"),
        ("my-values", &values),
    ]);
    fs::create_dir(chart.path().join("templates")).expect("a folder");
    fs::write(chart.path().join("templates/all.yaml"), "{{ .Values.all }}\n").expect("written");
    let (path, evidence) = (chart.path().display().to_string(), folder(&[]));
    let folders: Vec<PathBuf> = env::split_paths(&env::var_os("PATH").expect("a PATH")).collect();
    let run = |folders: &[PathBuf]| {
        let values = chart.path().join("my-values").display().to_string();
        let arguments =
            ["agentsmith", "--manifests", &path, "--guarantee", "BUS-2", "--values", &values];
        command(evidence.path(), &arguments)
            .env("PATH", env::join_paths(folders).expect("a PATH"))
            .finish()
    };
    let without = run(&folders
        .iter()
        .filter(|folder| !folder.join("helm").exists())
        .cloned()
        .collect::<Vec<_>>());
    without.is(3, &[]);
    let told = &without.stderr;
    assert!(
        told.contains("templates/all.yaml:1:1: a template of the Helm chart")
            && told.contains("install it"),
        "{told}"
    );
    let with = run(&folders);
    with.passes();
}

#[test]
fn an_object_of_an_unknown_kind_stands_in_nobody_s_way() {
    let unknown = "apiVersion: example.com/v1\nkind: Flux\nmetadata: {name: capacitor, namespace: agentsmith}\n";
    let (tree, evidence) = (folder(&[("redis.yaml", REDIS), ("flux.yaml", unknown)]), folder(&[]));
    let path = tree.path().display().to_string();
    let report = verify(
        evidence.path(),
        &[
            "agentsmith",
            "--manifests",
            &path,
            "--guarantee",
            "BUS-2",
            "--guarantee",
            "BUS-4",
            "--format",
            "json",
        ],
    )
    .json();
    for guarantee in report["guarantees"].as_array().expect("guarantees") {
        assert_eq!(guarantee["scenarios"][0]["outcome"], "passed", "{guarantee}");
    }
    let told = report["remarks"].to_string();
    assert!(
        told.contains("1 object has nothing to do with Redis and was left alone: 1 Flux"),
        "{told}"
    );
}
