//! Declaring the manifests as systems takes no test away.

use super::{CHANGES, change, gate, git, shop};
use redis_conformance_testing::Finished;
use rstest::rstest;
use std::fs;

const SYSTEMS: &str = "systems:
  queue: {features: later.feature, manifests: deploy/queue}
  sessions: {features: later.feature, manifests: deploy/sessions, variants: {cache: {manifests: deploy/cache}}}
";

#[rstest]
#[case::with_all_events("ANSWERS.tsv", &[])]
#[case::rolled_out_over_data("ROLLOUTS.tsv", &["--event", "upgrade"])]
#[ignore = "slow: runs gate for each change"]
fn each_change_has_the_same_answer_with_systems(#[case] table: &str, #[case] arguments: &[&str]) {
    let answers = fs::read_to_string(format!("{CHANGES}/{table}")).expect("answers");
    let mut compared = 0;
    for row in answers.lines().skip(1) {
        let cells: Vec<&str> = row.split('\t').collect();
        let shop = shop();
        fs::write(shop.path().join("systems.yaml"), SYSTEMS).expect("written");
        fs::write(
            shop.path().join("later.feature"),
            "Feature: Shop\n@SHOP-1 @draft\nRule: Later\n",
        )
        .expect("written");
        git(shop.path(), &["add", "--all"]);
        git(shop.path(), &["commit", "--quiet", "--message", "Declare systems"]);
        change(shop.path(), cells[0]);
        // Such a change would have to edit the config file too.
        let lacks_folder = ["queue", "sessions", "cache"]
            .iter()
            .any(|name| !shop.path().join("deploy").join(name).exists());
        if lacks_folder || shop.path().join("redis-conformance.yaml").exists() {
            continue;
        }
        let Finished { code, output, .. } = gate(
            shop.path(),
            &[&["--base", "main", "--config", "systems.yaml"], arguments].concat(),
        );
        assert_eq!(code, cells[1].parse().ok(), "{}: {output}", cells[0]);
        compared += 1;
    }
    assert!(compared >= 10, "only {compared} changes");
}
