//! An exemption lets no change pass unseen.

use super::{CLAIM, gate, history};

const FEATURE: &str = r#"Feature: Own
  @OWN-1
  Rule: The append-only file is on
    Scenario: it is read
      Given Redis runs
      Then the setting "appendonly" of Redis is "yes"
"#;
const PLAIN: &str = "systems: {own: {features: own.feature, manifests: k8s}}\n";
const EXEMPT: &str =
    "systems: {own: {features: own.feature, manifests: k8s, exempt: {OWN-1: only a cache}}}\n";

#[rstest::rstest]
#[case::added(PLAIN, EXEMPT, "'yes'", 4)]
#[case::accepted(PLAIN, &format!("{EXEMPT}accept: [{{finding: OWN-1, reason: agreed}}]"), "'yes'", 0)]
#[case::kept(EXEMPT, &format!("{EXEMPT}# A comment."), "'yes'", 0)]
#[case::with_the_change_that_breaks_it(PLAIN, EXEMPT, "'no'", 1)]
#[case::built_in(PLAIN, &PLAIN.replace("{own", "{mcp: {exempt: {MCP-P5: only a cache}}, own"), "'yes'", 4)]
fn a_new_exemption_is_a_removed_rule(
    #[case] old: &str,
    #[case] new: &str,
    #[case] append_only: &str,
    #[case] exit: i32,
) {
    let changed = CLAIM.replace("'yes'", append_only);
    let before = [("redis-conformance.yaml", old), ("own.feature", FEATURE), ("k8s/r.yaml", CLAIM)];
    let after = [
        ("redis-conformance.yaml", new),
        ("own.feature", FEATURE),
        ("k8s/r.yaml", changed.as_str()),
    ];
    let answer =
        gate(history(&before, &after).path(), &["own", "--base", "HEAD~", "--guarantee", "OWN-1"]);
    answer.is(exit, &["is exempt: only a cache"]);
}
