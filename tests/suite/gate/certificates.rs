//! A certificate that is outside git in both versions gets a stand-in.

use super::{CLAIM, between, provides::at_upgrade};
use rstest::rstest;

fn with_tls() -> String {
    let start = "'yes', --hz, '10', --port, '0', --tls-port, '6379',
        --tls-cert-file, /t/tls.crt, --tls-key-file, /t/tls.key, --tls-ca-cert-file, /t/ca.crt],
        readinessProbe: {periodSeconds: 1, exec: {command: [redis-cli, --tls, --cacert, /t/ca.crt, --cert, /t/tls.crt, --key, /t/tls.key, ping]}},
        volumeMounts: [{name: t, mountPath: /t}, ";
    let redis = CLAIM.replace("'yes'], volumeMounts: [", start);
    redis.replace(
        "      containers:",
        "      volumes: [{name: t, secret: {secretName: identity}}]\n      containers:",
    )
}

#[rstest]
#[case::harmless("'10'", "'20'", 0, "as good as before: container killed")]
#[case::harmful("'yes'", "'no', --save, ''", 1, "LOSES writes")]
#[case::another_key(
    "tls.crt",
    "other.crt",
    4,
    "needs the key other.crt of Secret default/identity"
)]
#[case::another_secret("identity", "other", 4, "of Secret default/other for TLS")]
fn a_redis_with_tls_is_tested(
    #[case] from: &str,
    #[case] to: &str,
    #[case] exit: i32,
    #[case] words: &str,
) {
    between(&[("a/r.yaml", &with_tls())], &[("a/r.yaml", &with_tls().replace(from, to))], &[])
        .is(exit, &[words]);
}

#[test]
fn one_file_may_hold_the_certificate_and_its_key() {
    let redis = with_tls().replace("tls.crt", "both.pem").replace("tls.key", "both.pem");
    at_upgrade(&[("a/r.yaml", &redis)], &[("a/r.yaml", &redis.replace("'10'", "'20'"))])
        .is(0, &["nothing got worse"]);
}

#[test]
fn a_probe_that_trusts_only_the_image_leaves_it_untested() {
    let redis = with_tls().replace("--cacert, /t/ca.crt, ", "");
    between(&[("a/r.yaml", &redis)], &[("a/r.yaml", &redis.replace("'10'", "'20'"))], &[])
        .is(4, &["Secret default/identity is in no file"]);
}

#[rstest]
#[case::a_secret(
    "apiVersion: v1\nkind: Secret\nmetadata: {name: identity}\nstringData: {tls.crt: a, tls.key: b, ca.crt: c}\n"
)]
#[case::of_cert_manager(
    "apiVersion: cert-manager.io/v1\nkind: Certificate\nmetadata: {name: jobs}\nspec: {secretName: identity}\n"
)]
fn a_certificate_that_the_change_removes_gets_no_stand_in(#[case] secret: &str) {
    let answer =
        between(&[("a/r.yaml", &with_tls()), ("a/s.yaml", secret)], &[("a/s.yaml", "")], &[]);
    answer.is(4, &["reference-missing"]);
    assert!(!answer.output.contains("made for this run"), "{}", answer.output);
}
