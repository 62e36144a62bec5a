//! Each reader answers or refuses when its references form a cycle or multiply.

use super::*;
use crate::{ManifestSet, ObjectIndex, Roles, sources, unanalyzable_servers};
use proptest::prelude::*;
use redis_conformance_base::root::BaseFolder;
use rstest::rstest;
use serde_json::{Value, json};
use std::{collections::BTreeSet, fs, os::unix::fs::symlink};
use tempfile::TempDir;

type Files = Vec<(String, String)>;

const SERVICE: &str = "services:\n  redis: {image: redis}\n";
const POD: &str = "{apiVersion: v1, kind: Pod, metadata: {name: redis}, spec: {containers: \
                   [{name: redis, image: redis}]}}";

fn files(all: &[(&str, &str)]) -> Files {
    all.iter().map(|(name, text)| ((*name).into(), (*text).into())).collect()
}

/// Files in the folders `0` to `count`. In `text`, `THIS` and `NEXT` are folders; the last file has
/// `end`.
fn levels(count: usize, name: &str, text: &str, end: &str) -> Files {
    let text = |level: usize| {
        (if level == count { end } else { text })
            .replace("THIS", &level.to_string())
            .replace("NEXT", &(level + 1).to_string())
    };
    (0..=count).map(|level| (format!("{level}/{name}"), text(level))).collect()
}

/// A text that begins with `->` makes a link.
fn repository(files: Files) -> TempDir {
    let top = tempfile::tempdir().expect("a folder");
    for (name, text) in files.into_iter().chain([(".git/HEAD".into(), String::new())]) {
        let path = top.path().join(name);
        fs::create_dir_all(path.with_file_name("")).expect("a folder");
        text.strip_prefix("->")
            .map_or_else(|| fs::write(&path, &text), |target| symlink(target, &path))
            .expect("written");
    }
    top
}

fn doubling() -> String {
    (0..40).fold("V0=abcdefgh\n".into(), |text: String, level| {
        format!("{text}V{}=$V{level}$V{level}\n", level + 1)
    })
}

fn flux(name: &str, path: &str) -> String {
    let spec = json!({"path": path, "postBuild": {"substitute": {"CLASS": name}}});
    format!(
        "---\n{}\n",
        json!({"apiVersion": "kustomize.toolkit.fluxcd.io/v1", "kind": "Kustomization", "metadata": {"name": name}, "spec": spec})
    )
}

fn chart(aliases: usize, folder: &str) -> String {
    let entries = (0..aliases).map(|alias| {
        format!("- {{name: c{folder}, alias: a{alias}, repository: 'file://../{folder}'}}\n")
    });
    entries.fold("name: cTHIS\ndependencies:\n".into(), |text: String, entry| text + &entry)
}

#[rstest]
#[case::env(files(&[("0/compose.yaml", SERVICE), ("0/.env", &doubling())]), ".env:21: this expands to more than 8 MiB")]
#[case::env_file(files(&[("0/compose.yaml", &SERVICE.replace('}', ", env_file: a.env}")), ("0/a.env", &doubling())]), "a.env:21: this expands")]
#[case::defaults(files(&[("0/compose.yaml", &format!("{SERVICE}name: {}{}", "${A:-".repeat(99), "}".repeat(99)))]), "compose.yaml: this has references")]
#[case::include(
    levels(1, "compose.yaml", "include: [../1/compose.yaml]", "include: [../0/compose.yaml]"),
    "compose.yaml:1:11: this refers back"
)]
#[case::extends(files(&[("0/compose.yaml", "services:\n  a: {extends: b}\n  b: {extends: a}")]), "compose.yaml:2:7: this refers back")]
#[case::bases(
    levels(20, "kustomization.yaml", "resources: [../NEXT, ../NEXT]", "{}"),
    "5000 repeated references"
)]
#[case::flux(levels(40, "a.yaml", &flux("a", "NEXT"), POD), "more than 32 levels deep")]
#[case::dependencies(levels(1, "Chart.yaml", &chart(1, "1"), &chart(1, "0")), "0/Chart.yaml: this refers back")]
#[case::aliases(levels(6, "Chart.yaml", &chart(20, "NEXT"), "name: c6"), "Chart.yaml: this expands")]
#[case::linked_subchart(files(&[("0/Chart.yaml", "name: a"), ("0/charts/a", "->..")]), "charts/a: this refers back")]
#[tokio::test]
async fn a_refusal_names_the_file(#[case] files: Files, #[case] expected: &str) {
    let top = repository(files);
    let error = ManifestSet::load(&top.path().join("0")).await.expect_err("a refusal").to_string();
    assert!(error.contains(expected) && error.contains(&*top.path().to_string_lossy()), "{error}");
}

#[rstest]
#[case::includes(levels(
    20,
    "compose.yaml",
    "include: [../NEXT/compose.yaml, ../NEXT/compose.yaml]",
    SERVICE
))]
#[case::flux_multiplies(levels(20, "a.yaml", &(flux("aTHIS", "NEXT") + &flux("bTHIS", "NEXT")), POD))]
#[case::flux_cycle(levels(2, "a.yaml", &(flux("aTHIS", "NEXT") + &flux("bTHIS", "0")), POD))]
#[case::own_folder(levels(1, "a.yaml", &(flux("storage", "0") + &flux("a", "1")), POD))]
#[case::own_folder_by_a_link(files(&[("0/a.yaml", &flux("a", "0/link")), ("0/link", "->."), ("0/b.yaml", POD)]))]
#[tokio::test]
async fn what_is_reached_again_is_read_once(#[case] files: Files) {
    let top = repository(files);
    let set = ManifestSet::load(&top.path().join("0")).await.expect("a set");
    assert_eq!(
        (
            Roles::of(&set).redis.len(),
            sources(&top.path().join("0"), &crate::LoadOptions::for_library()).is_empty()
        ),
        (1, false)
    );
}

#[tokio::test]
async fn the_name_of_a_chart_in_a_helm_repository_is_no_path() {
    let spec = json!({"chart": {"spec": {"chart": "wiki", "sourceRef": {"kind": "HelmRepository", "name": "elsewhere"}}}});
    let release = json!({"apiVersion": "helm.toolkit.fluxcd.io/v2", "kind": "HelmRelease", "metadata": {"name": "wiki"}, "spec": spec});
    let top =
        repository(files(&[("wiki/release.yaml", &release.to_string()), ("wiki/pod.yaml", POD)]));
    let (_, releases) =
        ManifestSet::load_with_releases(top.path(), &crate::LoadOptions::for_library())
            .await
            .expect("a set");
    assert_eq!((releases.untested.len(), releases.left_out.len()), (0, 1));
}

fn doubling_env() -> Value {
    (0..40).map(|level| json!({"name": format!("V{}", level + 1), "value": format!("$(V{level})$(V{level})")})).collect()
}

#[rstest]
#[case::include("redis-server /c/a", "include /c/*\n".repeat(20), json!([]), "refers back to itself")]
#[case::variables("redis-server", String::new(), doubling_env(), "8 MiB")]
#[case::script(". /c/a; redis-server", doubling(), json!([]), "8 MiB")]
#[case::appending("cp /c/a /tmp/a; . /c/a; redis-server", "cat /tmp/a >> /tmp/a\n".repeat(40), json!([]), "8 MiB")]
#[case::sed(". /c/a; redis-server", format!("echo a | sed {}", format!("-e s/a/{}/g ", "a".repeat(300)).repeat(9)), json!([]), "8 MiB")]
#[case::recursion(". /c/a; redis-server", "/c/a x $@; /c/a y $@".into(), json!([]), "32 levels")]
fn a_start_that_cannot_be_read_is_not_tested(
    #[case] script: &str,
    #[case] file: String,
    #[case] env: Value,
    #[case] expected: &str,
) {
    let mut set = ManifestSet::parse(POD, "a.yaml").expect("a pod");
    let mounts = json!([{"name": "c", "mountPath": "/c"}]);
    let container = json!({"name": "redis", "image": "redis", "command": ["sh", "-c", script], "env": env, "volumeMounts": mounts});
    set.objects[0].json["spec"] =
        json!({"containers": [container], "volumes": [{"name": "c", "configMap": {"name": "c"}}]});
    set.add(
        json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c", "namespace": "default"}, "data": {"a": file, "*": ""}}),
    );
    let untested = unanalyzable_servers(&ObjectIndex::new(&set), &Roles::of(&set));
    assert!(untested.iter().any(|one| one.reason.contains(expected)), "{untested:?}");
}

proptest! {
    #![proptest_config(redis_conformance_testing::seeded(128))]

    #[test]
    fn a_traversal_reads_all_that_it_can_reach_once(edges in prop::collection::vec(("[a-f]", "[a-f]"), 0..14)) {
        let targets = |path: &Path| edges.iter().filter(|(from, _)| path == Path::new(from)).map(|(_, to)| PathBuf::from(to)).collect::<Vec<_>>();
        let mut read = BTreeSet::new();
        traverse(Path::new("a"), BaseFolder::CURRENT, |path| {
            assert!(read.insert(path.to_owned()));
            Ok(targets(path))
        })?;
        prop_assert!(read.contains(Path::new("a")) && read.iter().flat_map(|path| targets(path)).all(|path| read.contains(&path)));
    }
}
