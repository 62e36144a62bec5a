//! Docker Compose files as manifests: what their services become, what is said of them, and what
//! cannot be run.

use crate::executable;
use redis_conformance_manifest::{ManifestSet, Object};
use redis_conformance_testing::{Finish as _, Finished};
use rstest::rstest;
use serde_json::{Value, json};
use std::{collections::BTreeSet, fs, path::Path};
use tempfile::TempDir;

fn folder(files: &[(&str, &str)]) -> TempDir {
    let folder = tempfile::tempdir().expect("a folder");
    for (name, text) in files {
        fs::write(folder.path().join(name), text).expect("written");
    }
    folder
}

fn verify(folder: &Path, arguments: &[&str]) -> Finished {
    executable::command()
        .args(["verify", "--format", "json"])
        .args(arguments)
        .current_dir(folder)
        .finish()
}

const SHOP: &str = r#"services:
  cache:
    image: redis:7
    container_name: shop-cache
    command: redis-server /etc/redis.conf --dir "/data"
    user: "999:1000"
    environment: [LEVEL=notice, "PRICE=5$$"]
    volumes:
      - cache-data:/data
      - ./redis.conf:/etc/redis.conf:ro
      - ./backups:/backups
      - /scratch
    healthcheck: {test: [CMD, redis-cli, ping], interval: 1m30s, retries: 2}
    sysctls: {net.core.somaxconn: 1024}
  shop:
    image: shop:1
    depends_on: [cache]
    expose: [8080]
volumes:
  cache-data:
"#;

#[tokio::test]
async fn a_service_becomes_a_deployment_with_its_volumes_and_names() {
    let folder = folder(&[("compose.yaml", SHOP), ("redis.conf", "appendonly yes\n")]);
    let set = ManifestSet::load(folder.path()).await.expect("a set");
    let of =
        |kind: &str| set.of_kind(kind).map(|object| object.name().to_owned()).collect::<Vec<_>>();
    assert_eq!(of("Deployment"), ["cache", "shop"]);
    assert_eq!(of("Service"), ["cache", "shop-cache", "shop"]);
    assert_eq!(
        of("PersistentVolumeClaim").len(),
        2,
        "a volume by its name and a folder for data: {:?}",
        of("PersistentVolumeClaim")
    );
    let files = set.of_kind("ConfigMap").next().expect("the configuration");
    assert_eq!(files.at("/data"), Some(&json!({ "redis.conf": "appendonly yes\n" })));
    let cache = set.of_kind("Deployment").next().expect("the cache");
    let container = |field: &str| {
        cache.at(&format!("/spec/template/spec/containers/0/{field}")).cloned().unwrap_or_default()
    };
    assert_eq!(container("args"), json!(["redis-server", "/etc/redis.conf", "--dir", "/data"]));
    assert_eq!(
        container("env"),
        json!([{ "name": "LEVEL", "value": "notice" }, { "name": "PRICE", "value": "5$" }])
    );
    assert_eq!(container("readinessProbe/failureThreshold"), 180);
    let mounts = container("volumeMounts");
    let mounts: Vec<&str> = mounts
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|mount| mount["mountPath"].as_str())
        .collect();
    assert_eq!(mounts, ["/data", "/etc/redis.conf", "/backups", "/scratch"]);
    let line = |field: &str| cache.place_of(&format!("/spec/template/spec/{field}")).line;
    assert_eq!(
        (line("containers/0/image"), line("containers/0/args/1"), line("volumes/1")),
        (3, 5, 10)
    );
    let remarks: Vec<String> =
        set.remarks.iter().map(|(place, words)| format!("{}: {words}", place.line)).collect();
    assert!(remarks.contains(&"14: `sysctls` of cache is ignored".to_owned()), "{remarks:?}");
}

#[tokio::test]
async fn a_mounted_folder_shows_its_files_without_the_hidden_ones() {
    let service = "services:\n  redis:\n    image: redis:7\n    volumes: ['.:/etc/redis']\n";
    let folder = folder(&[
        ("compose.yaml", service),
        (".env", "PASSWORD=hunter2\n"),
        ("redis.conf", "appendonly yes\n"),
    ]);
    let set = ManifestSet::load(folder.path()).await.expect("a set");
    let files = set
        .of_kind("ConfigMap")
        .next()
        .and_then(|files| files.at("/data"))
        .and_then(Value::as_object)
        .expect("files");
    assert_eq!(files.keys().collect::<Vec<_>>(), ["compose.yaml", "redis.conf"]);
}

#[rstest]
#[case::a_label("store")]
#[case::with_dots("store.example.lan")]
#[case::with_an_underscore("store_1")]
fn a_container_has_its_hostname_in_its_hosts_file(#[case] hostname: &str) {
    let start = format!("grep -qw {hostname} /etc/hosts && exec redis-server --appendonly yes");
    let service = format!("image: 'redis:7', hostname: {hostname}, command: [sh, -c, '{start}']");
    let folder = folder(&[("compose.yaml", &format!("services: {{redis: {{{service}}}}}"))]);

    let output = verify(folder.path(), &["compose.yaml", "--event", "container-killed"]);
    assert_eq!(output.code, Some(0), "{}", output.json());
}

/// A folder with data stays, a volume in memory does not, and a container keeps its own files until
/// it is made anew.
#[rstest]
#[case::a_folder_with_data("volumes: ['./old:/data']", json!({ "persistentVolumeClaim": { "claimName": "" } }), "")]
#[case::a_volume_in_memory("volumes: ['fast:/data']", json!({}), "")]
#[case::below_a_tmpfs("tmpfs: /data\n    command: --dir /data/db", json!({}), "")]
#[case::on_the_network_of_the_host("network_mode: host", json!({ "emptyDir": {} }), "port 6379 of redis is open to every machine that reaches this host, unless Redis has `bind 127.0.0.1`")]
#[case::in_the_container("command: --dir /srv", json!({ "emptyDir": {} }), "redis keeps its data in /srv, in the container itself: `up --force-recreate` loses it as well")]
#[tokio::test]
async fn data_lies_where_docker_has_it(
    #[case] field: &str,
    #[case] expected: Value,
    #[case] remark: &str,
) {
    let volumes = "volumes:\n  fast: {driver_opts: {type: tmpfs, device: tmpfs}}\n";
    let folder = folder(&[(
        "compose.yaml",
        &format!("services:\n  redis:\n    image: redis:7\n    {field}\n{volumes}"),
    )]);
    fs::create_dir(folder.path().join("old")).expect("a folder");
    for (name, bytes) in [
        ("dump.rdb", &b"REDIS0011\xff\x00"[..]),
        ("nodes.conf", b"vars currentEpoch 0\n"),
        ("copy.bin", b"\xff\xfe"),
    ] {
        fs::write(folder.path().join("old").join(name), bytes).expect("written");
    }
    let set = ManifestSet::load(folder.path()).await.expect("a set");
    let pod = set
        .of_kind("Deployment")
        .next()
        .and_then(|redis| redis.at("/spec/template/spec").cloned())
        .expect("a pod");
    let mut volume = pod["volumes"][0].clone();
    if let Some(volume) = volume.as_object_mut() {
        volume.shift_remove("name");
    }
    if !volume["persistentVolumeClaim"].is_null() {
        volume["persistentVolumeClaim"]["claimName"] = json!("");
    }
    assert_eq!(if volume.is_null() { json!({}) } else { volume }, expected);
    assert!(
        remark.is_empty() || set.remarks.iter().any(|(_, words)| words == remark),
        "{:?}",
        set.remarks
    );
}

#[tokio::test]
async fn a_sentinel_can_write_to_its_configuration() {
    let service = "services:\n  guard:\n    image: redis:7\n    command: redis-sentinel /s.conf\n    volumes: ['./s.conf:/s.conf']\n";
    let folder =
        folder(&[("compose.yaml", service), ("s.conf", "sentinel monitor main redis 6379 1\n")]);
    let set = ManifestSet::load(folder.path()).await.expect("a set");
    let pod = set
        .of_kind("Deployment")
        .next()
        .and_then(|guard| guard.at("/spec/template/spec").cloned())
        .expect("a pod");
    assert_eq!(pod["initContainers"][0]["command"][2], "cp /from/s.conf /to/s.conf");
    let mount = &pod["containers"][0]["volumeMounts"][0];
    let volume = pod["volumes"]
        .as_array()
        .into_iter()
        .flatten()
        .find(|volume| volume["name"] == mount["name"])
        .expect("its volume");
    assert_eq!((&mount["mountPath"], &volume["emptyDir"]), (&json!("/s.conf"), &json!({})));
}

/// The image's own volume has no name: it is gone with `down`.
#[test]
fn the_table_has_the_events_that_users_of_docker_compose_know() {
    let service = "services:\n  redis:\n    image: redis:7\n    command: --appendonly yes\n    restart: always\n    ports: ['6379:6379']\n";
    let folder = folder(&[("compose.yaml", service)]);
    let report = verify(folder.path(), &["compose.yaml"]).json();
    let redis = &report["survival"][0];
    let results = redis["results"].as_object().unwrap_or_else(|| panic!("{report:#}"));
    let seen: Vec<_> = results
        .values()
        .map(|result| (result["compose"].as_str(), result["fate"].as_str()))
        .collect();
    let expected = [
        ("kill, up", "keeps"),
        ("restart, up --force-recreate", "keeps"),
        ("down, up", "loses"),
        ("host reboot", "keeps"),
    ];
    assert_eq!(seen, expected.map(|(commands, fate)| (Some(commands), Some(fate))));
    assert_eq!(redis["causes"][0]["text"], "the data directory /data is an anonymous volume");
    assert_eq!(redis["causes"][0]["line"], 3);
    let remarks = report["remarks"].to_string();
    assert!(
        remarks.contains("compose.yaml:6:13: port 6379 of redis is open to every machine"),
        "{remarks}"
    );
}

#[rstest]
#[case::beside_its_configuration("command: /data/redis.conf\n    volumes: ['.:/data']", [("restart, up --force-recreate", "keeps"), ("down, up", "keeps")])]
#[case::in_the_container("command: --dir /tmp", [("up --force-recreate", "loses"), ("down, up", "loses")])]
fn the_place_of_the_data_decides_which_commands_keep_it(
    #[case] fields: &str,
    #[case] expected: [(&str, &str); 2],
) {
    let service = format!("services:\n  redis:\n    image: redis:7\n    {fields}\n");
    let folder = folder(&[
        ("compose.yaml", &service),
        ("redis.conf", "appendonly yes\nrequirepass hunter2\n"),
    ]);
    let report =
        verify(folder.path(), &["compose.yaml", "--event", "container-terminated,pod-deleted"])
            .json();
    let results =
        report["survival"][0]["results"].as_object().unwrap_or_else(|| panic!("{report:#}"));
    let seen: Vec<_> = results
        .values()
        .map(|result| (result["compose"].as_str(), result["fate"].as_str()))
        .collect();
    assert_eq!(seen, expected.map(|(commands, fate)| (Some(commands), Some(fate))), "{report:#}");
}

const MERGED: [(&str, &str); 5] = [
    (".env", "TAG=7\nLIMIT='20mb'\n"),
    (
        "common.yaml",
        "services:\n  store:\n    image: redis:${TAG}\n    environment: {A: common, B: common}\n",
    ),
    ("more.env", "C=file\nD=file\n"),
    (
        "compose.yaml",
        "services:\n  redis:\n    extends: {file: common.yaml, service: store}\n    command: [redis-server]\n    env_file: more.env\n    \
         environment: [B=own, D=own, 'E=${ABSENT:-default}', 'F=$$HOME']\n    volumes: ['old:/data', 'logs:/logs']\nvolumes: {old: {}, new: {}, logs: {}}\n",
    ),
    (
        "compose.override.yaml",
        "services:\n  redis:\n    command: [--maxmemory, '${LIMIT}']\n    environment: {A: later}\n    volumes: ['new:/data']\n",
    ),
];

#[tokio::test]
async fn merged_files_make_one_deployment() {
    let written = folder(&MERGED);
    let set = ManifestSet::load(written.path()).await.expect("a set");
    let container = set
        .of_kind("Deployment")
        .next()
        .and_then(|redis| redis.at("/spec/template/spec/containers/0"))
        .expect("Redis");
    let variables = container["env"].as_array().into_iter().flatten();
    let variables: Value = variables
        .map(|variable| (variable["name"].as_str().expect("a name"), variable["value"].clone()))
        .collect();
    assert_eq!(
        variables,
        json!({"A": "later", "B": "own", "C": "file", "D": "own", "E": "default", "F": "$HOME"})
    );
    assert_eq!(
        (&container["image"], &container["args"]),
        (&json!("redis:7"), &json!(["--maxmemory", "20mb"]))
    );
    assert_eq!(
        set.of_kind("PersistentVolumeClaim").map(Object::name).collect::<BTreeSet<_>>(),
        ["logs", "new"].into()
    );
}

#[test]
fn an_unset_variable_is_named_once() {
    let service = "services:\n  redis:\n    image: redis:7\n    command: --requirepass ${PW:?}\n    environment: ['REDISCLI_AUTH=${PW}']\n";
    let folder = folder(&[("compose.yaml", service)]);
    let report = verify(folder.path(), &["--event", "container-terminated"]).json();
    assert_eq!(
        report["survival"][0]["results"]["container-terminated"]["fate"], "keeps",
        "{report:#}"
    );
    let naming = report["remarks"]
        .as_array()
        .into_iter()
        .flatten()
        .filter(|remark| remark.to_string().contains(" PW"));
    assert_eq!(naming.count(), 1, "{}", report["remarks"]);
}

#[rstest]
#[case::an_unknown_service("    image: redis:7\n    depends_on:\n      - cache\n", 3, &["compose.yaml:5:9: redis depends on cache", "add it or correct the name"])]
#[case::no_image("    build: .\n", 4, &["redis is built, and only its image shows", "docker compose build", r#""line": 3"#])]
#[case::a_variable_that_decides("    image: redis:7\n    command: --appendonly ${AOF}\n", 4, &["the unset variable AOF decides `appendonly`"])]
#[case::no_yaml("    image: [redis\n", 3, &["compose.yaml:"])]
fn what_cannot_be_run_is_named_with_its_line(
    #[case] service: &str,
    #[case] code: i32,
    #[case] expected: &[&str],
) {
    let folder = folder(&[("compose.yaml", &format!("services:\n  redis:\n{service}"))]);
    verify(folder.path(), &["."]).is(code, expected);
}
