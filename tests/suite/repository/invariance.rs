//! Neutral names, the order of services, and unrelated services and files change no finding.
//! Another Redis takes none away.

use super::Repository;
use proptest::{
    prelude::*,
    sample::{select, subsequence},
    test_runner::{Config, RngSeed},
};
use serde_json::{Value, json};
use std::collections::BTreeSet;

const ARGUMENTS: &[&str] = &[
    "",
    "--requirepass example",
    "--appendonly yes",
    "--maxmemory 64mb --maxmemory-policy allkeys-lru",
    "--port 6380",
];
/// `#` is the name of a Redis. The first `FAULTY` are wrong with any of the arguments.
const VARIABLES: &[&str] = &[
    "REDIS_URL=redis://#:7000",
    "REDIS_URL=redis://:other@#",
    "REDIS_URL=redis://#/16",
    "REDIS_HOST=absent",
    "REDIS_HOST=#",
    "CELERY_BROKER_URL=redis://#",
    "CACHE_URL=redis://:example@#/1",
];
const FAULTY: usize = 4;
/// Of two Redis and three clients.
const USUAL_NAMES: [&str; 5] = ["redis", "redis-two", "web", "api", "admin"];
const KUBERNETES_NAMES: &[&str] =
    &["kv", "alpha", "zeta-9", "shop-main", "backend", "x", "north-east-1"];
const COMPOSE_NAMES: &[&str] =
    &["kv", "shop_main", "2nd", "Backend", "kv.internal", "zeta-9", "a__b"];
const UNRELATED_FILES: [(&str, &str); 3] = [
    ("README.md", "Set REDIS_HOST=elsewhere.\n"),
    ("tools/Gemfile", "gem 'sidekiq'\n"),
    ("mkdocs.yml", "site_name: shop\n"),
];

#[derive(Debug)]
struct Project {
    arguments: [&'static str; 2],
    /// The variable of each client, and which Redis it names.
    clients: [(&'static str, usize); 3],
}

struct Service<'n> {
    name: &'n str,
    image: &'static str,
    arguments: &'static str,
    variable: String,
}

fn projects() -> impl Strategy<Value = Project> {
    let clients = [&VARIABLES[..FAULTY], VARIABLES, VARIABLES]
        .map(|variables| (select(variables), 0..2_usize));
    ([select(ARGUMENTS), select(ARGUMENTS)], clients)
        .prop_map(|(arguments, clients)| Project { arguments, clients })
}

fn in_compose(services: &[Service<'_>]) -> (&'static str, String) {
    let line = |Service { name, image, arguments, variable }: &Service<'_>| {
        let command: Vec<&str> = arguments.split_whitespace().collect();
        format!(
            "  {name}: {}\n",
            json!({ "image": image, "command": command, "environment": [variable], "restart": "always" })
        )
    };
    ("compose.yaml", format!("services:\n{}", services.iter().map(line).collect::<String>()))
}

fn in_kubernetes(services: &[Service<'_>]) -> (&'static str, String) {
    let objects = |Service { name, image, arguments, variable }: &Service<'_>| {
        let (labels, (key, value)) =
            (json!({ "app": name }), variable.split_once('=').expect("a variable"));
        let arguments: Vec<&str> = arguments.split_whitespace().collect();
        let container = json!({ "name": name, "image": image, "args": arguments, "env": [{ "name": key, "value": value }] });
        let template =
            json!({ "metadata": { "labels": labels }, "spec": { "containers": [container] } });
        let workload = json!({ "selector": { "matchLabels": labels }, "template": template });
        [("apps/v1", "Deployment", workload), ("v1", "Service", json!({ "selector": labels, "ports": [{ "port": 6379 }] }))]
            .map(|(version, kind, spec)| format!("---\napiVersion: {version}\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n"))
    };
    ("all.yaml", services.iter().flat_map(objects).collect())
}

type Render = fn(&[Service<'_>]) -> (&'static str, String);

impl Project {
    /// A number beyond its own services gives an unrelated one.
    fn service<'n>(&self, number: usize, names: &[&'n str]) -> Service<'n> {
        let unrelated = Service {
            name: "postgres",
            image: "postgres:16",
            arguments: "",
            variable: "TZ=UTC".into(),
        };
        match number {
            0..2 => Service {
                name: names[number],
                image: "redis:7.2",
                arguments: self.arguments[number],
                ..unrelated
            },
            2..5 => {
                let (variable, redis) = self.clients[number - 2];
                Service {
                    name: names[number],
                    image: "example.org/web:1",
                    variable: variable.replace('#', names[redis]),
                    ..unrelated
                }
            }
            _ => unrelated,
        }
    }

    /// The exit code, and each finding and hint with the number of the service at its line.
    fn check(
        &self,
        render: Render,
        names: &[&str],
        order: &[usize],
        files: &[(&str, &str)],
    ) -> (i32, BTreeSet<String>) {
        let (file, text) =
            render(&order.iter().map(|number| self.service(*number, names)).collect::<Vec<_>>());
        let (lines, header) =
            (text.lines().count() / order.len(), text.lines().count() % order.len());
        let answer =
            Repository::of(&[&[(file, text.as_str())], files].concat()).run("check --format json");
        let (report, mut all) = (answer.json(), BTreeSet::new());
        let items = |list: &Value| list.as_array().cloned().unwrap_or_default();
        for (list, finding) in ["findings", "hints"]
            .into_iter()
            .flat_map(|list| items(&report[list]).into_iter().map(move |one| (list, one)))
        {
            for place in items(&finding["also"]).iter().chain([&finding]) {
                let line: usize = serde_json::from_value(place["line"].clone()).expect("a line");
                all.insert(format!(
                    "{list} {} {} {}",
                    finding["severity"],
                    finding["id"],
                    order[(line - 1 - header) / lines]
                ));
            }
        }
        (answer.code.expect("an exit code"), all)
    }
}

#[rstest::rstest]
#[case::compose(in_compose, COMPOSE_NAMES)]
#[case::kubernetes(in_kubernetes, KUBERNETES_NAMES)]
fn a_change_without_meaning_changes_no_finding(
    #[case] render: Render,
    #[case] neutral: &'static [&'static str],
) {
    let config = Config {
        cases: 24,
        rng_seed: RngSeed::Fixed(36),
        failure_persistence: None,
        ..Config::default()
    };
    let (names, orders) =
        (subsequence(neutral, 5).prop_shuffle(), Just(Vec::from_iter(0..6_usize)).prop_shuffle());
    proptest!(config, |(project in projects(), names in names, order in orders)| {
        let before = project.check(render, &USUAL_NAMES, &[0, 1, 2, 3, 4], &[]);
        prop_assert!(before.1.iter().any(|line| line.starts_with("findings")), "{:?}", before);
        prop_assert_eq!(before, project.check(render, &names, &order, &UNRELATED_FILES));
    });
}

/// A workload with a Service of its name. It mounts the ConfigMap of its name if its command names
/// `/conf`.
fn server(name: &str, replicas: u32, command: &str) -> String {
    let (labels, mounts) =
        (json!({ "app": name }), json!([{ "name": "conf", "mountPath": "/conf" }]));
    let mut pod = json!({ "containers": [{ "name": "main", "image": "redis:7.2", "command": Vec::from_iter(command.split(' ')) }] });
    if command.contains("/conf") {
        (pod["containers"][0]["volumeMounts"], pod["volumes"]) =
            (mounts, json!([{ "name": "conf", "configMap": { "name": name } }]));
    }
    let template = json!({ "metadata": { "labels": labels }, "spec": pod });
    let workload = json!({ "replicas": replicas, "selector": { "matchLabels": labels }, "template": template });
    [
        ("apps/v1", "Deployment", workload),
        ("v1", "Service", json!({ "selector": labels, "ports": [{ "port": 6379 }] })),
    ]
    .map(|(version, kind, spec)| {
        format!(
            "---\napiVersion: {version}\nkind: {kind}\nmetadata: {{name: {name}}}\nspec: {spec}\n"
        )
    })
    .concat()
}

fn config(name: &str, text: &str) -> String {
    format!(
        "---\n{}\n",
        json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": name }, "data": { "redis.conf": text } })
    )
}

fn sentinels(name: &str, replicas: u32, master: &str) -> String {
    let text = format!("sentinel resolve-hostnames yes\nsentinel monitor m {master} 6379 2\n");
    config(name, &text) + &server(name, replicas, "redis-sentinel /conf/redis.conf")
}

fn master_and_replica(name: &str, arguments: &str) -> String {
    server(name, 1, &format!("redis-server {arguments}"))
        + &server(&format!("{name}-copy"), 1, &format!("redis-server --replicaof {name} 6379"))
}

/// Each finding and hint, by its severity, id and subject.
fn findings_in(manifests: &str) -> BTreeSet<String> {
    let report = Repository::of(&[("all.yaml", manifests)])
        .run("check all.yaml --all-findings --format json")
        .json();
    let of_finding =
        |finding: &Value| {
            let places = finding["also"].as_array().into_iter().flatten().chain([finding]);
            Vec::from_iter(places.map(|place| {
                format!("{} {} {}", finding["severity"], finding["id"], place["subject"])
            }))
        };
    report["findings"].as_array().expect("findings").iter().flat_map(of_finding).collect()
}

#[rstest::rstest]
#[case::sentinels_of_none(server("kv", 1, "redis-server") + &sentinels("watch", 3, "absent"), &["config-read-only", "monitors-wrong-address"])]
#[case::sentinels_of_an_address(server("kv", 1, "redis-server") + &sentinels("watch", 3, "10.0.0.1"), &["sentinel-config-read-only"])]
#[case::two_sentinels(master_and_replica("kv", "--save 60 1") + &sentinels("watch", 2, "kv"), &["too-few-sentinels"])]
#[case::one_replica(master_and_replica("kv", "--min-replicas-to-write 2"), &["too-few-replicas-to-write", "no-automatic-failover"])]
#[case::no_service(server("kv", 1, "redis-server --port 6380"), &["redis-unreachable"])]
#[case::a_spare_config(server("kv", 1, "redis-server") + &config("spare", "maxmemory 1gb\n"), &["config-file-not-read"])]
#[case::a_missing_config(server("kv", 1, "redis-server /conf/redis.conf"), &["reference-missing"])]
fn a_finding_never_vanishes_because_another_redis_is_added(
    #[case] manifests: String,
    #[case] ids: &[&str],
) {
    let before = findings_in(&manifests);
    assert!(ids.iter().all(|id| before.iter().any(|finding| finding.contains(id))), "{before:#?}");
    let replicated = master_and_replica("more", "--save 60 1");
    for other in [
        server("more", 1, "redis-server"),
        replicated.clone() + &sentinels("more-watch", 3, "more"),
        replicated,
    ] {
        for both in [format!("{manifests}{other}"), format!("{other}{manifests}")] {
            assert_eq!(Vec::from_iter(before.difference(&findings_in(&both))), [""; 0], "{both}");
        }
    }
}
