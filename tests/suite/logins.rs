//! `verify` logs in as an application would: ACL users, client certificates, renamed commands, and
//! logins from the config file.

use crate::executable;
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::{fs, path::Path};

const PASSWORD: &str = "made-up-for-logins";
const TLS: &str = "port 0\ntls-port 6380\ntls-cert-file /data/tls.crt\ntls-key-file /data/tls.key\ntls-ca-cert-file /data/ca.crt";

/// A Redis pod with these config lines. Only its init container, which runs the script, mounts the
/// Secret.
fn manifests(config: &str, secret: &Value, script: &str) -> String {
    let (config, script) =
        (json!(format!("appendonly yes\nprotected-mode no\n{config}\n")), json!(script));
    format!(
        "apiVersion: v1
kind: Secret
metadata: {{name: given}}
stringData: {secret}
---
apiVersion: v1
kind: ConfigMap
metadata: {{name: conf}}
data: {{redis.conf: {config}}}
---
apiVersion: v1
kind: Pod
metadata: {{name: redis}}
spec:
  initContainers:
  - name: init
    image: redis:7
    command: [sh, -c, {script}]
    volumeMounts: [{{name: given, mountPath: /given}}, {{name: data, mountPath: /data}}]
  containers:
  - name: redis
    image: redis:7
    args: [/conf/redis.conf]
    volumeMounts: [{{name: conf, mountPath: /conf}}, {{name: data, mountPath: /data}}]
  volumes:
  - {{name: given, secret: {{secretName: given}}}}
  - {{name: conf, configMap: {{name: conf}}}}
  - {{name: data, emptyDir: {{}}}}
"
    )
}

fn assert_no_password(path: &Path) {
    if path.is_dir() {
        fs::read_dir(path)
            .expect("a folder")
            .for_each(|entry| assert_no_password(&entry.expect("an entry").path()));
    } else {
        assert!(
            !String::from_utf8_lossy(&fs::read(path).expect("a file")).contains(PASSWORD),
            "{}",
            path.display()
        );
    }
}

/// Kills the container, checks the fate and the exit code, and returns the report.
fn verify(
    manifests: &str,
    clients: &str,
    files: &[(&str, &str)],
    (fate, code): (&str, i32),
) -> String {
    let folder = tempfile::tempdir().expect("a folder");
    let config = format!("clients: [{clients}]");
    for (name, text) in
        [("redis.yaml", manifests), ("redis-conformance.yaml", &config)].iter().chain(files)
    {
        fs::write(folder.path().join(name), text).expect("written");
    }
    let answer = executable::command()
        .args("verify redis.yaml --format json --evidence evidence --event container-killed --require container-killed".split(' '))
        .env("LOGIN_PASSWORD", PASSWORD)
        .current_dir(folder.path())
        .finish();
    let text = &answer.output;
    let report = answer.json();
    assert_eq!(report["survival"][0]["results"]["container-killed"]["fate"], fate, "{text}");
    assert_eq!(answer.code, Some(code), "{text}");
    assert!(!text.contains(PASSWORD), "{text}");
    assert_no_password(&folder.path().join("evidence"));
    answer.output
}

const KEEPS: (&str, i32) = ("keeps", 0);
const NOT_TRIED: (&str, i32) = ("not-tried", 4);

#[rstest]
#[case::hashed("user default on #$hash ~* +@all")]
#[case::named_with_a_key_pattern("user default off ~* +@all\nuser app on #$hash ~app:* +@all")]
fn an_init_container_writes_the_acl_file(#[case] rules: &str) {
    let script =
        format!("hash=$(sha256sum </given/word | cut -c1-64); echo \"{rules}\" >/data/users");
    verify(&manifests("aclfile /data/users", &json!({"word": PASSWORD}), &script), "", &[], KEEPS);
}

#[rstest]
#[case::default_is_off("user default off")]
#[case::default_may_only_ping("user default on nopass +ping")]
fn the_client_logs_in_and_finds_that_transactions_are_not_replayed(#[case] default: &str) {
    let script =
        format!("echo \"{default}\nuser app on >$(cat /given/word) ~* +@all\" >/data/users");
    let report = verify(
        &manifests("aclfile /data/users", &json!({"word": PASSWORD}), &script),
        "",
        &[],
        ("loses", 1),
    );
    assert!(report.contains("acl-blocks-transaction-replay"), "{report}");
}

#[rstest]
#[case::empty("", Some("without a password"), 1)]
#[case::named_user(
    "user default on >$word ~* +@all\nuser app on nopass ~app:* +@read",
    Some("ACL user app with any password"),
    0
)]
#[case::only_a_probe("user default on >$word ~* +@all\nuser probe on nopass ~* +ping", None, 0)]
fn a_way_past_the_password_is_reported(
    #[case] rules: &str,
    #[case] expected: Option<&str>,
    #[case] exit: i32,
) {
    let script = format!("word=$(cat /given/word); echo \"{rules}\" >/data/users");
    let config = format!("aclfile /data/users\nrequirepass {PASSWORD}");
    let report =
        verify(&manifests(&config, &json!({"word": PASSWORD}), &script), "", &[], ("keeps", exit));
    assert_eq!(report.contains("password-not-required"), expected.is_some(), "{report}");
    assert!(report.contains(expected.unwrap_or_default()), "{report}");
}

#[rstest]
#[case::renamed(
    "rename-command SET put\nrename-command INFO about\nrename-command CONFIG settings"
)]
#[case::disabled("rename-command CONFIG ''\nrename-command INFO ''\nrename-command SCAN ''")]
fn commands_are_renamed_or_disabled(#[case] config: &str) {
    verify(&manifests(config, &json!({}), "true"), "", &[], KEEPS);
}

#[test]
fn an_unknown_password_is_not_tried_until_the_config_file_has_it() {
    let manifests = manifests(
        &format!(
            "user default off ~* +@all\nuser app on #{} ~* +@all",
            hex::encode(Sha256::digest(PASSWORD))
        ),
        &json!({}),
        "true",
    );
    assert!(verify(&manifests, "", &[], NOT_TRIED).contains("password-env"));
    verify(
        &manifests,
        "{workload: Pod/redis, username: app, password-env: LOGIN_PASSWORD}",
        &[],
        KEEPS,
    );
    verify(
        &manifests,
        "{username: app, password-file: word}",
        &[("word", &format!("{PASSWORD}\n"))],
        KEEPS,
    );
}

/// A self-signed certificate and its key.
fn certificate() -> (String, String) {
    let made =
        rcgen::generate_simple_self_signed(["elsewhere.test".to_owned()]).expect("a certificate");
    (made.cert.pem(), made.signing_key.serialize_pem())
}

#[rstest]
#[case::in_the_manifests(TLS)]
#[case::hidden_by_a_script("include /data/hidden")]
fn the_client_certificate_comes_from_a_secret(#[case] config: &str) {
    let ((server, server_key), (client, key)) = (certificate(), certificate());
    let secret = json!({"tls.crt": server, "tls.key": server_key, "ca.crt": client, "client.crt": client, "client.key": key});
    let script = format!(
        "cp /given/tls.* /given/ca.crt /data; echo '{}' | tr A-Z a-z >/data/hidden",
        TLS.to_uppercase()
    );
    verify(&manifests(config, &secret, &script), "", &[], KEEPS);
}

#[test]
fn an_unknown_client_certificate_is_not_tried_until_the_config_file_has_it() {
    let ((server, server_key), (client, key)) = (certificate(), certificate());
    let manifests = manifests(
        TLS,
        &json!({"tls.crt": server, "tls.key": server_key, "ca.crt": client}),
        "cp /given/* /data",
    );
    assert!(verify(&manifests, "", &[], NOT_TRIED).contains("cert-file"));
    verify(
        &manifests,
        "{ca-file: ca, cert-file: cert, key-file: key}",
        &[("ca", &server), ("cert", &client), ("key", &key)],
        KEEPS,
    );
}

#[rstest]
#[case::ignored("", 1)]
#[case::required("user default on >$(cat /given/word) ~* +@all", 0)]
fn the_password_is_tried_behind_mutual_tls(#[case] rules: &str, #[case] exit: i32) {
    let (server, server_key) = certificate();
    let (client, key) = certificate();
    let secret = json!({"tls.crt": server, "tls.key": server_key, "ca.crt": client, "client.crt": client, "client.key": key, "word": PASSWORD});
    let script = format!("cp /given/tls.* /given/ca.crt /data; echo \"{rules}\" >/data/users");
    let config = format!("{TLS}\naclfile /data/users\nrequirepass {PASSWORD}");
    let report = verify(&manifests(&config, &secret, &script), "", &[], ("keeps", exit));
    assert_eq!(report.contains("password-not-required"), exit == 1, "{report}");
}
