//! `verify --from`, for the causes that `fixtures/changes/ROLLOUTS.tsv` does not show.

use super::{CLAIM, forgetful, gate, history};
use crate::executable;
use redis_conformance_testing::{Finish as _, Finished};
use rstest::rstest;
use serde_json::{Value, json};
use std::fs;

fn snapshots(image: &str) -> String {
    CLAIM.replace("'yes'", "'no'").replace("redis:7", image)
}

#[rstest]
#[case::append_only_file_off(CLAIM.replace("'yes'", "'yes', --save, ''"), snapshots("redis:7"), 1, "append-only-file-ignored", "loses")]
#[case::first_persistence(forgetful(), CLAIM.to_owned(), 0, "old-data-not-persistent", "loses")]
#[case::newer_redis(
    snapshots("redis:7.0"),
    snapshots("redis:8.8"),
    0,
    "rollback-loses-data",
    "keeps"
)]
#[case::one_program_for_two_images(
    snapshots("redis:7.0.1"),
    snapshots("redis:7.0.2"),
    4,
    "image-change-not-tested",
    "keeps"
)]
#[ignore = "slow: an upgrade and a rollback for each case"]
fn an_upgrade_has_one_cause(
    #[case] old: String,
    #[case] new: String,
    #[case] exit: i32,
    #[case] id: &str,
    #[case] fate: &str,
) {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("old.yaml"), old)
        .and_then(|()| fs::write(folder.path().join("new.yaml"), new))
        .expect("written");
    let output = executable::command()
        .current_dir(folder.path())
        .args([
            "verify", "new.yaml", "--from", "old.yaml", "--event", "upgrade", "--format", "json",
        ])
        .finish();
    let report = output.json();
    let ids: Vec<&Value> = report["findings"]
        .as_array()
        .expect("findings")
        .iter()
        .map(|finding| &finding["id"])
        .collect();
    let found = json!([output.code, ids, report["survival"][0]["results"]["upgrade"]["fate"]]);
    assert_eq!(found, json!([exit, [id], fate]), "{:#}", report["findings"]);
}

#[test]
#[ignore = "slow: an upgrade and a rollback with a replica"]
fn a_replica_that_is_not_restarted_keeps_the_old_password() {
    let folder = tempfile::tempdir().expect("a folder");
    let server = CLAIM.replace("'yes']", "'yes', --requirepass, $(WORD), --masterauth, $(WORD)], envFrom: [{secretRef: {name: login}}]");
    let replica =
        server.replace("jobs", "copy").replace("'yes'", "'yes', --replicaof, jobs, '6379'");
    let service = "apiVersion: v1\nkind: Service\nmetadata: {name: jobs}\nspec: {selector: {app: jobs}, ports: [{port: 6379}]}\n";
    for version in ["old", "new"] {
        let secret = format!(
            "apiVersion: v1\nkind: Secret\nmetadata: {{name: login}}\nstringData: {{WORD: {version}-dummy-7}}\n"
        );
        let master =
            server.replace("{labels:", &format!("{{annotations: {{secret: {version}}}, labels:"));
        fs::write(
            folder.path().join(format!("{version}.yaml")),
            [&master, &replica, service, &secret].join("---\n"),
        )
        .expect("written");
    }
    let mut verify = executable::command();
    let Finished { code, output: report, .. } = verify
        .current_dir(folder.path())
        .args(["verify", "new.yaml", "--from", "old.yaml", "--event", "upgrade"])
        .finish();
    let finding = "error[workload-not-restarted]: The change does not restart a workload that it affects\n    StatefulSet default/copy";
    assert!(code == Some(1) && report.contains(finding), "{report}");
}

#[rstest]
#[case::before(true, "at the base of the change cannot start")]
#[case::after(false, "the image shop/redis:4 is not available")]
fn an_image_that_cannot_run_is_placed_in_its_version(
    #[case] is_of_base: bool,
    #[case] words: &str,
) {
    let own = CLAIM.replace("'redis:7'", "'shop/redis:4', command: [/own/start]");
    let (old, new) = if is_of_base { (own.as_str(), CLAIM) } else { (CLAIM, own.as_str()) };
    let answer = gate(
        history(&[("a/r.yaml", old)], &[("a/r.yaml", new)]).path(),
        &["--base", "main", "--event", "upgrade"],
    );
    answer.is(4, &[words]);
    assert!(
        !answer.output.contains("/base") && !answer.output.contains("base of the change:"),
        "{}",
        answer.output
    );
}
