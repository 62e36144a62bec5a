//! `gate` upgrades a chart as Helm does. `ci/parity/helm-upgrade` checks the same answers with Helm
//! on kind.

use super::{gate, git};
use redis_conformance_testing::{Finish as _, Finished};
use rstest::rstest;
use std::{fs, process::Command};

const UPGRADES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/upgrades");

/// Commits the chart twice, each time with these `KEY=VALUE,…` and one more comment, and runs
/// `gate`.
fn upgrade(installed: &str, changed: &str) -> Finished {
    let folder = tempfile::tempdir().expect("a folder");
    Command::new("cp")
        .arg("--recursive")
        .arg(format!("{UPGRADES}/shop"))
        .arg(folder.path())
        .succeeds();
    git(folder.path(), &["init", "--quiet"]);
    for values in [installed, changed] {
        let edits = values
            .split(',')
            .filter_map(|value| value.split_once('='))
            .map(|(key, value)| format!("-es/^{key}:.*/{key}: {value}/"));
        Command::new("sed")
            .args(["-i", "-e1i# A comment."])
            .args(edits)
            .arg(folder.path().join("shop/values.yaml"))
            .succeeds();
        git(folder.path(), &["add", "--all"]);
        git(folder.path(), &["commit", "--quiet", "--message", "Set values"]);
    }
    gate(folder.path(), &["--base", "HEAD~", "--event", "upgrade"])
}

#[rstest]
#[ignore = "slow: an upgrade and a rollback for each row"]
fn each_upgrade_ends_as_with_helm(#[values(false, true)] of_jobs: bool) {
    let answers = fs::read_to_string(format!("{UPGRADES}/ANSWERS.tsv")).expect("answers");
    let rows: Vec<&str> =
        answers.lines().skip(1).filter(|row| row.starts_with("job-") == of_jobs).collect();
    assert!(rows.len() >= 4);
    for row in rows.iter().map(|row| row.split('\t').collect::<Vec<_>>()) {
        let (exit, words) = match row[3] {
            "works" => (0, "nothing got worse"),
            "locked-out" => (1, "error[workload-not-restarted]"),
            "refused" => (1, "error[update-refused]"),
            other => panic!("unknown result {other}"),
        };
        let Finished { code, output: report, .. } = upgrade(row[1], row[2]);
        assert!(
            code == Some(exit) && report.contains(words) && !report.contains("Dummy"),
            "{}: {report}",
            row[0]
        );
    }
}

#[rstest]
#[case("source=random,jobName=time")]
#[case("source=lookup,jobName=random")]
fn a_comment_is_no_change_whatever_the_chart_generates(#[case] values: &str) {
    upgrade(values, "").is(0, &["nothing that Redis needs has changed"]);
}

#[test]
fn a_comment_in_the_values_gives_no_new_certificate() {
    let redis = super::CLAIM.replace("args:", "envFrom: [{secretRef: {name: tls}}], args:");
    let secret = "apiVersion: v1\nkind: Secret\nmetadata: {name: tls}\ndata:
  CA: {{ (genCA `ca` 1).Cert | b64enc }}
  USERS: {{ htpasswd `ann` (randAlpha 12) | b64enc }}\n";
    let before = [
        ("c/Chart.yaml", "{apiVersion: v2, name: jobs, version: 1.0.0}\n"),
        ("c/templates/r.yaml", &*redis),
        ("c/templates/s.yaml", secret),
        ("c/values.yaml", "team: shop\n"),
    ];
    super::between(&before, &[("c/values.yaml", "# The owner.\nteam: shop\n")], &[])
        .is(0, &["nothing that Redis needs has changed"]);
}

#[test]
fn without_its_lookup_a_chart_locks_its_client_out_at_the_next_restart() {
    upgrade("source=lookup", "source=random")
        .is(1, &["storefront is not restarted and keeps the old password"]);
}

#[test]
fn the_advice_does_not_deny_the_value_that_the_change_edits() {
    let volume = "{{ if eq .Values.kind \"disk\" }}persistentVolumeClaim: {claimName: jobs}{{ else }}emptyDir: {}{{ end }}";
    let template = super::layers::REDIS.replace("persistentVolumeClaim: {claimName: jobs}", volume);
    let before = [
        ("c/Chart.yaml", "{apiVersion: v2, name: jobs, version: 1.0.0}\n"),
        ("c/templates/r.yaml", &*template),
        ("c/values.yaml", "kind: disk\n"),
    ];
    let shop = super::history(&before, &[("c/values.yaml", "kind: memory\n")]);
    let answer =
        super::gate(shop.path(), &["--base", "main", "--event", "pod-deleted"]).on_one_line();
    answer.is(1, &["--> c/values.yaml:1"]);
    assert!(!answer.output.contains("found no value"), "{}", answer.output);
}

#[rstest]
#[case::only_at_upgrades("post-upgrade")]
#[case::also_at_the_installation("'post-install,post-upgrade'")]
#[ignore = "slow: an upgrade and a rollback for each case"]
fn an_unchanged_hook_runs_at_the_upgrade(#[case] phases: &str) {
    let chart = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/repositories/helm-hook/after/chart");
    let read = |name: &str| fs::read_to_string(format!("{chart}/{name}")).expect("a fixture");
    let redis = read("templates/redis.yaml");
    let hook = read("templates/hook.yaml").replace("post-upgrade", phases);
    let before = [
        ("c/Chart.yaml", "{apiVersion: v2, name: jobs, version: 1.0.0}\n"),
        ("c/values.yaml", "persistence: {enabled: true}\n"),
        ("c/templates/redis.yaml", &*redis),
        ("c/templates/hook.yaml", &*hook),
    ];
    let larger = redis.replace("64mb", "96mb");
    let shop = super::history(&before, &[("c/templates/redis.yaml", &*larger)]);
    gate(shop.path(), &["--base", "main", "--event", "upgrade"]).is(1, &["LOSES"]);
}
