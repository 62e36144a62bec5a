//! Compose files under real Docker Compose: it keeps and loses what our pods keep and lose.

use super::{docker, left, load, mcp::call, program, ready, until};
use crate::executable;
use redis_conformance_testing::Finish as _;
use rstest::rstest;
use serde_json::{Value, json};
use std::{
    fs,
    io::{self, Read as _, Write as _},
    net::{Ipv4Addr, TcpStream},
    process::Command,
};
use tempfile::TempDir;

/// A Compose project in a folder of its own. Its containers, volumes and images are removed with
/// it.
struct Project {
    folder: TempDir,
    images: Vec<String>,
}

impl Project {
    /// The images get a tag of their own, so that none of the developer's is replaced.
    fn new(mut file: Value) -> Self {
        let mut images = Vec::new();
        for service in file["services"].as_object_mut().expect("services").values_mut() {
            let image =
                format!("{}-conformance-test", service["image"].as_str().expect("an image"));
            service["image"] = json!(image);
            if !images.contains(&image) {
                load(&image);
                images.push(image);
            }
        }
        let project =
            Self { folder: TempDir::with_prefix("conformance").expect("a folder"), images };
        fs::write(project.folder.path().join("docker-compose.yml"), format!("{file:#}"))
            .expect("written");
        project
    }

    fn command(&self, words: &str) -> Command {
        let is_plugin = which::which("docker-compose").is_err();
        let mut command = Command::new(if is_plugin { "docker" } else { "docker-compose" });
        command
            .args(is_plugin.then_some("compose"))
            .args(words.split(' '))
            .current_dir(self.folder.path());
        command
    }

    fn run(&self, words: &str) -> String {
        self.command(words).succeeds().trim().to_owned()
    }

    /// The answer of Redis, once it has loaded its data.
    fn redis(&self, words: &str) -> String {
        until("Redis to answer", || {
            self.command("exec -T redis redis-cli ping").finish().stdout == "PONG\n"
        });
        self.run(&format!("exec -T redis redis-cli {words}"))
    }

    /// The port on this machine of a server, once that answers.
    fn port(&self, service: &str, port: u16) -> u16 {
        let address = self.run(&format!("port {service} {port}"));
        let port = address.rsplit(':').next().and_then(|port| port.parse().ok()).expect("a port");
        let health = || -> io::Result<String> {
            let (mut stream, mut answer) =
                (TcpStream::connect((Ipv4Addr::LOCALHOST, port))?, String::new());
            stream.write_all(b"GET /healthz HTTP/1.0\r\n\r\n")?;
            stream.read_to_string(&mut answer)?;
            Ok(answer)
        };
        until(service, || health().is_ok_and(|answer| answer.contains(" 200 ")));
        port
    }
}

impl Drop for Project {
    fn drop(&mut self) {
        self.run("down --volumes --timeout 0");
        for image in &self.images {
            docker(&["image", "rm", image]);
        }
    }
}

/// `down`, then `up`. The anonymous volumes that `down` abandons are removed.
fn down_and_up(project: &Project) {
    let volumes = || -> Vec<String> {
        let containers = project.run("ps -q");
        let inspect = ["inspect", "--format", "{{range .Mounts}}{{.Name}} {{end}}"];
        docker(&inspect.into_iter().chain(containers.lines()).collect::<Vec<_>>())
            .split_whitespace()
            .map(Into::into)
            .collect()
    };
    let before = volumes();
    project.run("down");
    project.run("up -d");
    let after = volumes();
    for abandoned in before.iter().filter(|volume| !after.contains(volume)) {
        docker(&["volume", "rm", abandoned]);
    }
}

#[rstest]
#[case::named_volume(json!({ "volumes": ["data:/data"] }))]
#[case::anonymous_volume(json!({ "command": "--appendonly yes" }))]
#[case::in_the_container(json!({ "command": "--appendonly yes --dir /tmp" }))]
#[case::in_memory(json!({ "command": "--appendonly yes --dir /tmp", "tmpfs": "/tmp" }))]
#[ignore = "slow: runs Docker Compose"]
fn in_docker_compose_each_command_does_what_the_table_says(#[case] mut redis: Value) {
    let _alone = ready();
    let before = left();
    redis["image"] = json!("redis:7");
    // For data in the container the table has `up --force-recreate`, which loses it, and not
    // `restart`.
    let is_in_container =
        redis["command"] == "--appendonly yes --dir /tmp" && redis["tmpfs"].is_null();
    let project =
        Project::new(json!({ "services": { "redis": redis }, "volumes": { "data": {} } }));
    let mut verify = program(&[
        "verify",
        ".",
        "--format",
        "json",
        "--event",
        "container-killed,container-terminated,pod-deleted",
    ]);
    let report = verify.current_dir(project.folder.path()).finish().json();
    let rows = report["survival"][0]["results"].as_object().expect("a table");
    project.run("up -d");
    for (key, command) in ["kill", "restart", "up --force-recreate", "down"]
        .into_iter()
        .filter(|command| !is_in_container || *command != "restart")
        .enumerate()
    {
        assert_eq!(project.redis(&format!("set {key} 1")), "OK");
        match command {
            "down" => down_and_up(&project),
            "up --force-recreate" => drop(project.run("up -d --force-recreate")),
            _ => drop([command, "up -d"].map(|words| project.run(words))),
        }
        let fate = if project.redis(&format!("get {key}")) == "1" { "keeps" } else { "loses" };
        let row = rows
            .values()
            .find(|row| row["compose"].as_str().is_some_and(|commands| commands.contains(command)))
            .expect("a row");
        assert_eq!(row["fate"], fate, "{command}: our table (left) and Docker Compose (right)");
    }
    drop(project);
    assert_eq!(left(), before, "something of ours stays in Docker");
}

const SERVERS: [(&str, u16); 2] =
    [("mcp-postgres-server-new", 8001), ("mcp-minio-server-new", 8002)];

/// The file of MCP-S8 without fixed names and ports on this machine, and with a database and an
/// object store for a tenant.
fn file_of_the_document() -> Value {
    let mut file: Value = serde_saphyr::from_str(include_str!(
        "../../../k8s/mcp/overlays/compose/docker-compose.yml"
    ))
    .expect("YAML");
    for (name, port) in SERVERS.into_iter().chain([("redis", 6379)]) {
        file["services"][name].as_object_mut().expect("a service").shift_remove("container_name");
        file["services"][name]["ports"] = json!([format!("127.0.0.1::{port}")]);
    }
    let database = "initdb -D /tmp/db --auth=trust --locale=C --no-sync; echo 'host all all all trust' >>/tmp/db/pg_hba.conf
exec postgres -D /tmp/db -k /tmp -c listen_addresses='*' -c jit=off";
    file["services"]["database"] = json!({
        "image": "postgres:15", "user": "postgres", "entrypoint": ["sh", "-ec", database], "environment": ["TZ=GMT"], "stop_signal": "SIGKILL",
    });
    file["services"]["objects"] = json!({
        "image": "minio/minio:1", "command": "server /tmp", "stop_signal": "SIGKILL",
        "environment": ["MINIO_ROOT_USER=acme", "MINIO_ROOT_PASSWORD=password"],
    });
    file
}

#[test]
#[ignore = "slow: runs Docker Compose"]
fn in_docker_compose_tenants_survive_a_restart_and_down_only_with_the_volume() {
    let _alone = ready();
    let before = left();
    let project = Project::new(file_of_the_document());
    let tenants = [
        json!({ "tenant_id": "acme", "host": "database", "port": 5432, "database": "postgres", "user": "postgres", "password": "password" }),
        json!({ "tenant_id": "acme", "endpoint": "http://objects:9000", "access_key": "acme", "secret_key": "password" }),
    ];
    let ports = || SERVERS.map(|(name, port)| project.port(name, port));
    let listed = |port| {
        call(port, "list_tenants", &json!({}))["result"]["structuredContent"]["tenants"].clone()
    };
    let register_and_restart = || {
        project.run("up -d");
        for (port, tenant) in ports().into_iter().zip(&tenants) {
            until("the tenant's services to be up", || {
                call(port, "register_tenant", tenant)["result"]["structuredContent"]["persisted"]
                    == true
            });
        }
        project.run(&format!("restart {} {}", SERVERS[0].0, SERVERS[1].0));
        assert_eq!(ports().map(listed), [json!(["acme"]), json!(["acme"])], "after a restart");
    };
    register_and_restart();
    down_and_up(&project);
    // A server may start before Redis answers.
    for port in ports() {
        until("the tenant to be back after down and up", || listed(port) == json!(["acme"]));
    }

    project.run("down --volumes");
    let file = project.folder.path().join("docker-compose.yml");
    fs::write(&file, fs::read_to_string(&file).expect("read").replace("\"redis-data:/data\"", ""))
        .expect("written");
    register_and_restart();
    down_and_up(&project);
    assert_eq!(
        (project.redis("info keyspace").as_str(), ports().map(listed)),
        ("# Keyspace", [json!([]), json!([])]),
        "without the volume"
    );
    drop(project);
    assert_eq!(left(), before, "something of ours stays in Docker");
}

/// `hosts_resolve_as_their_clients_say` checks the same file.
#[test]
#[ignore = "slow: runs Docker Compose"]
fn in_docker_compose_hosts_resolve_as_their_clients_say() {
    let _alone = crate::alone();
    let file =
        redis_conformance_manifest::embedded(include_str!("../../../fixtures/hosts/compose.yaml"))
            .expect("YAML");
    let names = file["services"].as_object().expect("services").keys().map(String::as_str);
    let (clients, servers): (Vec<_>, Vec<_>) =
        names.partition(|name| name.starts_with("reaches-") || name.starts_with("fails-"));
    let project = Project::new(file.clone());
    project.run(&format!("up -d {}", servers.join(" ")));
    until("every Redis to start", || {
        project.run("logs").matches("Ready to accept connections").count() == servers.len()
    });
    project.run(&format!("up --no-recreate {}", clients.join(" ")));
    let log = project.run("logs --no-color");
    let has_answer = |client: &str| {
        log.lines().any(|line| line.starts_with(&format!("{client}-1 ")) && line.ends_with("PONG"))
    };
    let wrong: Vec<_> = clients
        .iter()
        .filter(|client| has_answer(client) != client.starts_with("reaches-"))
        .collect();
    assert!(!clients.is_empty() && wrong.is_empty(), "{wrong:?}\n{log}");
}

#[test]
#[ignore = "slow: runs Docker Compose"]
fn in_docker_a_project_of_the_same_name_keeps_its_keys_when_a_runbook_flushes() {
    let _alone = crate::alone();
    let name = format!("conformance-runbook-{}", std::process::id());
    let project =
        Project::new(json!({ "name": name, "services": { "redis": { "image": "redis:7" } } }));
    project.run("up -d");
    project.redis("SET order 1");
    let installed = which::which("docker").expect("Docker");
    let by_path = format!("{} exec {name}-redis-1", installed.display());
    let folder = project.folder.path();
    fs::write(
        folder.join("redis-conformance.yaml"),
        "systems: {till: {features: till.feature, manifests: docker-compose.yml}}",
    )
    .expect("written");
    for exec in ["docker compose exec -T redis", "docker-compose exec -T redis", &by_path] {
        let feature = format!(
            r#"Feature: Clean-up
            @TILL-1
            Rule: It empties Redis
            Scenario: it is run
              Given Redis runs
              When "SET order 2" is sent to the master
              And the document's commands are run
                """
                cd "$REPOSITORY_ROOT"
                {exec} redis-cli FLUSHALL
                """
              And "EXISTS order" is sent to the master
              Then the answer is "0"
            "#
        );
        fs::write(folder.join("till.feature"), feature).expect("written");
        program(&["verify", "till"]).current_dir(folder).finish().passes();
        assert_eq!(project.redis("GET order"), "1", "{exec}");
    }
}

#[test]
#[ignore = "slow: runs Docker Compose"]
fn in_docker_compose_projects_give_the_recorded_answers() {
    let _alone = crate::alone();
    let mut compare = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/ci/compose"));
    compare.args(["docker", executable::PATH]).finish().passes();
}
