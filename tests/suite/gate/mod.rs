//! `gate` over small histories: `fixtures/changes/` has a repository, the changes to it, and the
//! right answer for each.

mod bad_input;
mod certificates;
mod commands;
mod coverage;
mod exemptions;
mod harms;
mod helm;
mod housekeeping;
mod invariance;
mod layers;
mod protection;
mod provides;
mod pruned;
mod reports;
mod rollback;
mod skipped;
mod summary;
mod trust;
mod uncommitted;
mod upgrade;
mod uses;

use crate::executable;
use redis_conformance_testing::{Finish as _, Finished};
use regex::RegexBuilder;
use rstest::rstest;
use std::{fs, path::Path, process::Command};
use tempfile::TempDir;

const CHANGES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/changes");

fn git(folder: &Path, arguments: &[&str]) -> String {
    let mut git = Command::new("git");
    // The user's own settings must not show in a test.
    git.env("GIT_CONFIG_GLOBAL", "/dev/null").env("GIT_CONFIG_SYSTEM", "/dev/null");
    git.arg("-C")
        .arg(folder)
        .args(["-c", "user.name=Shop", "-c", "user.email=shop@example.com"])
        .args(arguments)
        .succeeds()
}

/// The shop's repository with one commit on `main`.
fn shop() -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    Command::new("cp")
        .arg("--recursive")
        .arg(format!("{CHANGES}/shop/."))
        .arg(folder.path())
        .succeeds();
    git(folder.path(), &["init", "--quiet", "--initial-branch", "main"]);
    git(folder.path(), &["add", "--all"]);
    git(folder.path(), &["commit", "--quiet", "--message", "Open the shop"]);
    folder
}

/// Makes a change, on a branch of its own.
fn change(shop: &Path, name: &str) {
    git(shop, &["switch", "--quiet", "--create", name]);
    git(shop, &["apply", "--index", &format!("{CHANGES}/{name}.diff")]);
    git(shop, &["commit", "--quiet", "--message", name]);
}

fn gate(folder: &Path, arguments: &[&str]) -> Finished {
    command(folder, arguments).finish()
}

fn command(folder: &Path, arguments: &[&str]) -> Command {
    let mut gate = executable::command();
    // One cache for all tests: the base is the same for most.
    gate.env("XDG_CACHE_HOME", concat!(env!("CARGO_TARGET_TMPDIR"), "/gate"));
    gate.current_dir(folder).arg("gate").args(arguments);
    gate
}

#[rstest]
#[case::with_all_events("ANSWERS.tsv", 20, &[])]
#[case::rolled_out_over_data("ROLLOUTS.tsv", 10, &["--event", "upgrade"])]
#[ignore = "slow: runs gate for each change"]
fn each_change_has_the_right_answer(
    #[case] table: &str,
    #[case] at_least: usize,
    #[case] arguments: &[&str],
) {
    let answers = fs::read_to_string(format!("{CHANGES}/{table}")).expect("answers");
    let answers: Vec<Vec<&str>> =
        answers.lines().skip(1).map(|line| line.split('\t').collect()).collect();
    assert!(answers.len() >= at_least, "only {} changes", answers.len());
    let wrong: Vec<String> = std::thread::scope(|scope| {
        let answer = |all: &[Vec<&str>]| {
            all.iter()
                .filter_map(|row| wrong(row[0], arguments, row[1], row[2]))
                .collect::<Vec<_>>()
        };
        let parts: Vec<_> = answers
            .chunks(answers.len().div_ceil(6))
            .map(|part| scope.spawn(move || answer(part)))
            .collect();
        parts.into_iter().flat_map(|part| part.join().expect("it ends")).collect()
    });
    assert!(
        wrong.is_empty(),
        "{} of {} are wrong:\n{}",
        wrong.len(),
        answers.len(),
        wrong.join("\n")
    );
}

/// What is wrong with the answer to a change, if anything.
fn wrong(name: &str, arguments: &[&str], exit: &str, words: &str) -> Option<String> {
    let shop = shop();
    change(shop.path(), name);
    let Finished { code, output: told, .. } =
        gate(shop.path(), &[&["--base", "main"], arguments].concat());
    let words = RegexBuilder::new(words).case_insensitive(true).build().expect("an expression");
    let is_right =
        code == exit.parse().ok() && words.is_match(&told) && !told.contains("not-to-be-shown");
    // The working tree is the user's.
    assert_eq!(
        git(shop.path(), &["status", "--porcelain"]).replace("?? .redis-conformance/\n", ""),
        "",
        "{name}"
    );
    (!is_right)
        .then(|| format!("--- {name}: exit {code:?} instead of {exit}, must say /{words}/\n{told}"))
}

#[test]
fn what_others_did_to_the_base_is_no_part_of_the_change() {
    let shop = shop();
    change(shop.path(), "comment");
    git(shop.path(), &["switch", "--quiet", "main"]);
    git(shop.path(), &["apply", "--index", &format!("{CHANGES}/mended.diff")]);
    git(shop.path(), &["commit", "--quiet", "--message", "mended"]);
    git(shop.path(), &["switch", "--quiet", "comment"]);
    gate(shop.path(), &["--base", "main"]).is(0, &["nothing that Redis needs has changed"]);
}

#[rstest]
#[case::no_such_base(&["--base", "mian"], 3, "this repository has no commit mian")]
#[case::standard_input(&["--base", "main", "-"], 2, "takes both versions of the manifests from git")]
#[case::no_base(&[], 2, "--base <REVISION>")]
#[case::no_such_path(&["--base", "main", "deplyo"], 2, "deplyo")]
fn bad_input_is_named(#[case] arguments: &[&str], #[case] exit: i32, #[case] words: &str) {
    let shop = shop();
    change(shop.path(), "label");
    gate(shop.path(), arguments).is(exit, &[words]);
}

#[test]
fn outside_of_a_repository_it_says_so() {
    let folder = tempfile::tempdir().expect("a folder");
    gate(folder.path(), &["--base", "main"]).is(3, &["is in no git repository"]);
}

#[test]
fn a_hook_stops_a_commit_that_loses_data() {
    let shop = shop();
    let hook = shop.path().join(".git/hooks/pre-commit");
    fs::create_dir_all(shop.path().join(".git/hooks")).expect("made");
    let gate = "gate --base HEAD --staged --event pod-deleted";
    fs::write(&hook, format!("#!/bin/sh\nexec {} {gate}\n", executable::PATH)).expect("written");
    Command::new("chmod").arg("+x").arg(&hook).succeeds();
    git(shop.path(), &["apply", "--index", &format!("{CHANGES}/typing-error.diff")]);
    let commit = [
        "-C",
        &shop.path().display().to_string(),
        "-c",
        "user.name=Shop",
        "-c",
        "user.email=shop@example.com",
        "commit",
        "-m",
        "x",
    ]
    .map(str::to_owned);
    let Finished { code, output: told, .. } = Command::new("git").args(commit).finish();
    assert!(code != Some(0) && told.contains("NEVER STARTS"), "{told}");
    assert_eq!(git(shop.path(), &["rev-list", "--count", "HEAD"]).trim(), "1");
}

/// Adds a system with one promise to the shop, before the change.
fn promise(shop: &Path) {
    let feature = "Feature: Orders\n\n  @ORDER-1\n  Rule: Orders outlive their pod\n\n    Scenario: the pod is deleted
      Given Redis runs\n      And clients have written keys and streams\n      When Redis is deleted
      Then no acknowledged writes are lost\n";
    fs::write(shop.join("orders.feature"), feature).expect("written");
    let config = "systems:\n  orders:\n    features: orders.feature\n    manifests: deploy/queue\n";
    fs::write(shop.join("redis-conformance.yaml"), config).expect("written");
    git(shop, &["add", "--all"]);
    git(shop, &["commit", "--quiet", "--message", "promise"]);
}

#[test]
#[ignore = "slow: runs the events on both sides of a change"]
fn a_promise_that_held_before_is_named() {
    let shop = shop();
    promise(shop.path());
    change(shop.path(), "volume");
    gate(shop.path(), &["--base", "main", "--report", "markdown=comment.md"])
        .is(1, &["ORDER-1 Orders outlive their pod  holds → VIOLATED: "]);
    let comment = fs::read_to_string(shop.path().join("comment.md")).expect("a comment");
    assert!(
        comment.contains("| orders | ORDER-1 Orders outlive their pod | **holds → VIOLATED** |"),
        "{comment}"
    );
}

#[test]
fn a_shallow_clone_says_what_it_cannot_tell() {
    let shop = shop();
    change(shop.path(), "typing-error");
    let clone = tempfile::tempdir().expect("a folder");
    let url = format!("file://{}", shop.path().display());
    git(clone.path(), &["clone", "--quiet", "--depth", "1", "--branch", "typing-error", &url, "."]);
    gate(clone.path(), &["--base", "origin/main"]).is(3, &["git fetch"]);
    git(
        clone.path(),
        &["fetch", "--quiet", "--depth", "1", "origin", "main:refs/remotes/origin/main"],
    );
    gate(clone.path(), &["--base", "origin/main", "--event", "pod-deleted"])
        .is(1, &["NEVER STARTS", "fetch-depth: 0"]);
}

#[test]
#[ignore = "slow: runs the events on both sides of a change"]
fn a_submodule_is_tested_where_it_is_there_and_named_where_it_is_not() {
    let (module, shop) = (shop(), shop());
    let url = module.path().display().to_string();
    let file = ["-c", "protocol.file.allow=always"];
    git(shop.path(), &["rm", "-r", "--quiet", "deploy"]);
    git(shop.path(), &[&file[..], &["submodule", "--quiet", "add", &url, "vendor"]].concat());
    git(shop.path(), &["commit", "--quiet", "--message", "use a submodule"]);
    change(module.path(), "typing-error");
    git(
        &shop.path().join("vendor"),
        &[&file[..], &["pull", "--quiet", "origin", "typing-error"]].concat(),
    );
    git(shop.path(), &["switch", "--quiet", "--create", "update"]);
    git(shop.path(), &["commit", "--quiet", "--all", "--message", "update"]);
    let Finished { code, output: told, .. } =
        gate(shop.path(), &["--base", "main", "--event", "pod-deleted"]);
    assert!(
        code == Some(1) && told.contains("NEVER STARTS") && told.contains("vendor/deploy/queue"),
        "{told}"
    );
    git(shop.path(), &["submodule", "--quiet", "deinit", "--force", "vendor"]);
    let told = gate(shop.path(), &["--base", "main", "--event", "pod-deleted"]).output;
    assert!(told.contains("vendor is a submodule that is not here"), "{told}");
}

/// Files with their texts. A file without a text is removed.
type Files<'a> = &'a [(&'a str, &'a str)];

/// The shop with some files on `main`, and others on the current branch. Scripts are executable.
fn history(before: Files<'_>, after: Files<'_>) -> TempDir {
    let shop = shop();
    let write = |files: Files<'_>| {
        for (name, text) in files {
            let path = shop.path().join(name);
            fs::create_dir_all(path.parent().expect("a folder")).expect("made");
            if text.is_empty() { fs::remove_file(&path) } else { fs::write(&path, text) }
                .expect("written");
            if text.starts_with("#!") {
                Command::new("chmod").arg("+x").arg(path).succeeds();
            }
        }
        git(shop.path(), &["add", "--all"]);
        git(shop.path(), &["commit", "--quiet", "--allow-empty", "--message", "x"]);
    };
    write(before);
    git(shop.path(), &["switch", "--quiet", "--create", "change"]);
    write(after);
    shop
}

/// The arguments for one quick event.
fn quick<'a>(arguments: &[&'a str]) -> Vec<&'a str> {
    [&["--base", "main", "--event", "container-killed"], arguments].concat()
}

fn between(before: Files<'_>, after: Files<'_>, arguments: &[&str]) -> Finished {
    gate(history(before, after).path(), &quick(arguments))
}

/// `CLAIM` without any persistence.
fn forgetful() -> String {
    CLAIM.replace("'yes'", "'no', --save, ''")
}

const COMPOSE: &str = "services:\n  redis:\n    image: redis:7\n    command: redis-server /r.conf\n    volumes: ['../conf/r.conf:/r.conf', 'data:/data']\nvolumes: {data: {}}\n";
const CONFIG: &str =
    "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: jobs}\ndata: {r.conf: 'appendonly yes'}\n";
const CLAIM: &str = "apiVersion: apps/v1\nkind: StatefulSet\nmetadata: {name: jobs}\nspec:\n  serviceName: jobs\n  selector: {matchLabels: {app: jobs}}\n  template:\n    metadata: {labels: {app: jobs}}\n    spec:\n      containers: [{name: redis, image: 'redis:7', args: [--appendonly, 'yes'], volumeMounts: [{name: data, mountPath: /data}]}]\n  volumeClaimTemplates:\n  - metadata: {name: data}\n    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}\n";

#[test]
fn a_file_that_a_compose_file_mounts_belongs_to_it() {
    let files = |config| [("compose/docker-compose.yml", COMPOSE), ("conf/r.conf", config)];
    between(&files("appendonly yes\n"), &files("appendonly no\nsave \"\"\n"), &[])
        .is(1, &["LOSES writes"]);
}

#[rstest]
#[case::another_claim(&[("a/jobs.yaml", CLAIM)], ("a/jobs.yaml", CLAIM.replace("name: data", "name: files")), "no longer mounts the claim default/data-jobs")]
#[case::unreadable_before(&[("a/jobs.yaml", "redis: [\n")], ("a/jobs.yaml", CLAIM.to_owned()), "a could not be read as it was before")]
fn what_no_test_shows_is_not_decided(
    #[case] before: &[(&str, &str)],
    #[case] after: (&str, String),
    #[case] words: &str,
) {
    between(before, &[(after.0, &after.1)], &[]).is(4, &[words]);
}

#[test]
#[ignore = "slow: runs the events on both sides of a change"]
fn two_redis_of_one_name_are_not_taken_for_one() {
    let copies = |arguments: &str| {
        [
            ("a/one/jobs.yaml", CLAIM.replace("'yes'", arguments)),
            ("a/two/jobs.yaml", CLAIM.to_owned()),
        ]
    };
    let (before, after) = (copies("'yes'"), copies("'no'"));
    let [before, after] =
        [&before, &after].map(|files| files.each_ref().map(|(name, text)| (*name, text.as_str())));
    for named in [&["a"][..], &[]] {
        between(&before, &after, named).is(1, &["in a/one"]);
    }
}

#[test]
fn an_object_in_another_folder_is_tested_with_its_redis() {
    let redis = CLAIM
        .replace("--appendonly, 'yes'", "/c/r.conf")
        .replace("volumeMounts: [", "volumeMounts: [{name: c, mountPath: /c}, ");
    let redis = redis.replace(
        "      containers:",
        "      volumes: [{name: c, configMap: {name: jobs}}]\n      containers:",
    );
    between(
        &[("a/jobs.yaml", &redis), ("b/c.yaml", CONFIG)],
        &[("b/c.yaml", &CONFIG.replace("yes", "no"))],
        &[],
    )
    .is(1, &["keeps all writes → LOSES writes"]);
}

#[test]
fn the_whole_repository_is_meant_from_any_folder() {
    let shop = shop();
    change(shop.path(), "typing-error");
    gate(&shop.path().join("deploy/website"), &["--base", "main", "--event", "pod-deleted"])
        .is(1, &["in deploy/queue"]);
}

#[test]
fn a_link_out_of_the_repository_is_not_followed() {
    let (shop, outside) = (shop(), tempfile::tempdir().expect("a folder"));
    fs::write(outside.path().join("r.yaml"), CLAIM).expect("written");
    git(shop.path(), &["switch", "--quiet", "--create", "link"]);
    std::os::unix::fs::symlink(outside.path().join("r.yaml"), shop.path().join("deploy/r.yaml"))
        .expect("a link");
    git(shop.path(), &["add", "--all"]);
    git(shop.path(), &["commit", "--quiet", "--message", "link"]);
    gate(shop.path(), &["--base", "main", "--event", "pod-deleted"])
        .is(4, &["deploy/r.yaml is a link that leads out of the repository"]);
}

#[test]
fn a_compose_file_in_a_folder_nearby_is_not_tested_in_place_of_the_manifests() {
    let before = [
        ("ops/dev/compose.yaml", "services:\n  redis: {image: 'redis:7'}\n"),
        ("ops/shared/namespace.yaml", "{apiVersion: v1, kind: Namespace, metadata: {name: a}}\n"),
        ("ops/prod/jobs.yaml", CLAIM),
    ];
    between(&before, &[("ops/prod/jobs.yaml", &forgetful())], &[])
        .is(1, &["keeps all writes → LOSES writes"]);
}
