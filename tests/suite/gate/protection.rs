//! The end of a password or of TLS needs an `accept`.

use super::{CLAIM, gate, history};
use redis_conformance_testing::Finished;
use rstest::rstest;

const PASSWORD: &str = ", --requirepass, made-up-1";
const ACL_USER: &str = ", --user, default, 'on', '>made-up-1', allkeys, allcommands";
const TLS: &str = ", --tls-port, '6380'";
const ONLY_TLS: &str = ", --tls-port, '6380', --port, '0'";
const SYSTEM: &str = "systems: {jobs: {features: jobs.feature, manifests: a}}\n";
const FEATURE: &str = r#"Feature: Jobs
@JOB-1
Rule: It is Redis 7
Scenario: its image
Given the manifests
Then the field "/image" of the Redis container is "redis:7"
"#;
const SENTINEL: &str = "---\napiVersion: apps/v1\nkind: Deployment\nmetadata: {name: watch}\nspec:
  selector: {matchLabels: {app: watch}}
  template:
    metadata: {labels: {app: watch}}
    spec:
      containers: [{name: s, image: 'redis:7', command: [sh, -c, 'echo sentinel monitor jobs 10.0.0.1 6379 1 > /tmp/s.conf; exec redis-sentinel /tmp/s.conf OPTIONS']}]\n";

/// Changes the arguments of Redis.
fn between_arguments(old: &str, new: &str, accept: &str) -> Finished {
    let manifests = [old, new].map(|more| CLAIM.replace("'yes'", &format!("'yes'{more}")));
    between_manifests(manifests, accept)
}

/// The selected guarantee only reads files, so no pod runs.
fn between_manifests([old, new]: [String; 2], accept: &str) -> Finished {
    let shop = history(
        &[("a/r.yaml", &old), ("jobs.feature", FEATURE), ("redis-conformance.yaml", SYSTEM)],
        &[("a/r.yaml", &new), ("redis-conformance.yaml", &format!("{SYSTEM}{accept}"))],
    );
    gate(shop.path(), &["--base", "main", "--guarantee", "JOB-1"]).on_one_line()
}

#[rstest]
#[case::the_password(PASSWORD, "", "no longer asks for a password")]
#[case::its_value(PASSWORD, ", --requirepass, ''", "no longer asks for a password")]
#[case::that_of_the_default_user(ACL_USER, "", "no longer asks for a password")]
#[case::tls(TLS, "", "no longer offers TLS")]
#[case::the_need_for_tls(ONLY_TLS, TLS, "no longer requires TLS")]
fn a_removal_fails(#[case] old: &str, #[case] new: &str, #[case] words: &str) {
    between_arguments(old, new, "").is(1, &["protection-removed", words]);
}

#[rstest]
#[case::accepted(PASSWORD, "", "accept: [{finding: protection-removed, reason: a mesh}]\n")]
#[case::a_password_that_moves_to_the_default_user(PASSWORD, ACL_USER, "")]
#[case::a_redis_that_never_had_one("", ", --hz, '20'", "")]
fn these_pass(#[case] old: &str, #[case] new: &str, #[case] accept: &str) {
    between_arguments(old, new, accept).is(0, &["nothing got worse"]);
}

#[rstest]
#[case::its_password("--requirepass made-up-1", "", "watch", 1, "no longer asks for a password")]
#[case::under_a_new_name("--requirepass made-up-1", "", "guard", 1, "Sentinel in Deployment")]
#[case::its_tls("--tls-port 26380", "", "watch", 1, "no longer offers TLS")]
#[case::nothing("--tls-port 26380", "--tls-port 26380 --hz 20", "watch", 0, "nothing got worse")]
fn a_sentinel_loses(
    #[case] old: &str,
    #[case] new: &str,
    #[case] new_name: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    let manifests = [(old, "watch"), (new, new_name)].map(|(options, name)| {
        CLAIM.to_owned() + &SENTINEL.replace("OPTIONS", options).replace("watch", name)
    });
    between_manifests(manifests, "").is(exit, &[words]);
}
