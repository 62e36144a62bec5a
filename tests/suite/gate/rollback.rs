//! The report promises a rollback only where the deployment tool keeps the claim.

use super::{
    CLAIM, between, gate, history,
    layers::{REDIS, flux},
    provides::at_upgrade,
};
use rstest::rstest;

const CHART: &str = "apiVersion: v2\nname: jobs\nversion: 1.0.0\n";
const KEEP: &str = "helm.sh/resource-policy: keep";
const PROMISE: &str = "its data stays on claim jobs. A rollback brings the data back";
const DELETES: &str = "the change deletes PersistentVolumeClaim default/jobs";

#[rstest]
#[case::helm("a/templates/r.yaml", ("a/Chart.yaml", CHART.into()), "", DELETES)]
#[case::kept_by_helm("a/templates/r.yaml", ("a/Chart.yaml", CHART.into()), KEEP, PROMISE)]
#[case::flux_ignores_the_mark_of_helm("a/r.yaml", ("f/a.yaml", flux("a", "a", "prune: true")), KEEP, DELETES)]
#[case::not_pruned("a/r.yaml", ("f/a.yaml", flux("a", "a", "prune: false")), "", PROMISE)]
#[case::an_unknown_tool("a/r.yaml", ("README.md", "Jobs".into()), "", "Do not count on a rollback: the change may delete")]
fn a_claim_leaves_the_manifests(
    #[case] file: &str,
    #[case] tool: (&str, String),
    #[case] mark: &str,
    #[case] words: &str,
) {
    let before = REDIS
        .replace("Claim\nmetadata: {", &format!("Claim\nmetadata: {{annotations: {{{mark}}}, "));
    let answer =
        at_upgrade(&[(file, &before), (tool.0, &tool.1)], &[(file, &with_another_claim())]);
    answer.is(1, &[words]);
    assert_eq!(
        answer.output.contains("stays on") || answer.output.contains("brings the data back"),
        words == PROMISE,
        "{}",
        answer.output
    );
}

#[test]
fn the_files_alone_show_the_deletion() {
    let before = [("a/r.yaml", REDIS), ("f/a.yaml", &flux("a", "a", "prune: true"))];
    between(&before, &[("a/r.yaml", &with_another_claim())], &[]).is(4, &[DELETES]);
}

fn with_another_claim() -> String {
    REDIS
        .replace("claimName: jobs", "claimName: fresh")
        .replace("Claim\nmetadata: {name: jobs", "Claim\nmetadata: {name: fresh")
}

#[rstest]
#[case::a_new_format("redis:8", true)]
#[case::the_same_format("redis:7-alpine", false)]
fn the_heading_warns_of_a_version_without_a_way_back(#[case] image: &str, #[case] warns: bool) {
    let shop = history(&[("a/r.yaml", CLAIM)], &[("a/r.yaml", &CLAIM.replace("redis:7", image))]);
    let answer =
        gate(shop.path(), &["--base", "main", "--event", "upgrade", "--format", "markdown"]);
    let warning = "A rollback of the change does not get the data back";
    assert_eq!(answer.output.contains(warning), warns, "{}", answer.output);
    // Without a program for each image, the upgrade is not tested.
    if warns && answer.code == Some(0) {
        answer.is(0, &[&format!("### ⚠️ Redis: nothing got worse; new warning: {warning}")]);
    }
}
