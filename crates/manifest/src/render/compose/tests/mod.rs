//! Our model of generated projects equals the output of `docker compose config`.

mod generate;

use super::{
    canonical::scalar, command::SplitCommand, files_of, port::ComposePort, resolve::resolve,
    service::memory_limit,
};
use crate::{
    Quantity,
    object::{
        files,
        json::{list, map, text},
    },
};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    path::Path,
    process,
};

/// The oldest version whose rules the model follows, as in `ci/bootstrap`.
const COMPOSE_VERSION: [u32; 2] = [5, 5];

/// Values by a path such as `services.web.command`.
type Facts = BTreeMap<String, Value>;

fn run(line: &str, folder: &Path) -> process::Output {
    process::Command::new("sh").args(["-c", line]).current_dir(folder).output().expect("a shell")
}

fn current_compose() -> &'static str {
    let is_current = |program: &&str| {
        let version = run(&format!("{program} version --short"), Path::new(".")).stdout;
        // conda-forge's build has no number.
        version == b"dev\n"
            || String::from_utf8_lossy(&version)
                .trim_start_matches('v')
                .split('.')
                .map_while(|part| part.parse::<u32>().ok())
                .ge(COMPOSE_VERSION)
    };
    let found = ["docker-compose", "docker compose"].into_iter().find(is_current);
    found.expect("this test needs Docker Compose 5.5 or later; run: ci/bootstrap --all")
}

/// What Compose makes of a project.
fn theirs(compose: &str, folder: &Path) -> Result<Value, String> {
    let output = run(&format!("{compose} config --format json"), folder);
    let model = String::from_utf8_lossy(&output.stdout).replace("$$", "$");
    serde_json::from_str(&model)
        .map_err(|_| format!("Compose refuses it: {}", String::from_utf8_lossy(&output.stderr)))
}

/// Our model, with commands, sizes and ports as a Deployment gets them.
fn ours(folder: &Path) -> Result<Value, String> {
    let mut model = resolve(
        &files_of(folder, redis_conformance_base::root::BaseFolder::CURRENT),
        folder,
        &redis_conformance_base::trust::Trust::inherited(),
    )
    .map_err(|error| error.to_string())?
    .project
    .model;
    for service in model["services"].as_object_mut().expect("services").values_mut() {
        for field in ["command", "entrypoint"] {
            if !service[field].is_null() {
                service[field] = json!(
                    SplitCommand::parse(&service[field]).ok_or("a command cannot be split")?.words
                );
            }
        }
        if let Some((_, size)) = memory_limit(service) {
            service["size"] = Quantity::of(&json!(size))
                .map_err(|_| "a size cannot be read")?
                .units()
                .to_string()
                .into();
        }
        service["mem_limit"] = service["size"].take();
        let ports = list(service, "/ports").iter().flat_map(ComposePort::parse_all).map(|port| {
            let host = (!port.is_open).then_some("127.0.0.1");
            json!({"target": port.target, "published": port.published, "protocol": port.protocol.to_lowercase(), "host_ip": host})
        });
        service["ports"] = ports.collect();
    }
    Ok(model)
}

/// A path of our model as Compose prints it.
fn absolute(path: &Value, folder: &Path) -> Value {
    scalar(path).strip_prefix("./").map_or_else(
        || scalar(path).into(),
        |path| json!(files::normalize_path(&folder.join(path))),
    )
}

fn of_service(service: &Value, folder: &Path) -> Value {
    let each = |field: &str, view: &dyn Fn(&Value) -> Value| {
        list(service, field).iter().map(|entry| view(entry).to_string()).collect::<BTreeSet<_>>()
    };
    let below = |field: &str, key: &str| {
        map(service, field)
            .iter()
            .map(|(name, entry)| (name.clone(), entry[key].clone()))
            .collect::<Value>()
    };
    let file = |entry: &Value, base: &str| {
        json!([
            entry["source"],
            Path::new(base).join(scalar(entry.get("target").unwrap_or(&entry["source"])))
        ])
    };
    let published = |port: &Value| scalar(port.get("published").unwrap_or(&port["target"]));
    let check = &service["healthcheck"];
    let mut facts = json!({
        "volumes": each("/volumes", &|mount| json!([mount["target"], mount["type"], absolute(&mount["source"], folder), mount["read_only"] == true])),
        "ports": each("/ports", &|port| json!([port["host_ip"], published(port), port["target"], port["protocol"]])),
        "secrets": each("/secrets", &|entry| file(entry, "/run/secrets")),
        "configs": each("/configs", &|entry| file(entry, "/")),
        "extra_hosts": each("/extra_hosts", &Value::clone),
        "networks": if service["networks"].is_null() { json!({"default": null}) } else { below("/networks", "aliases") },
        "depends_on": below("/depends_on", "condition"),
        "environment": map(service, "/environment"),
        "healthcheck": [check["test"], check["retries"], check["disable"] == true],
        "build": absolute(&service["build"]["context"], folder),
    });
    for field in
        ["image", "command", "entrypoint", "mem_limit", "tmpfs", "hostname", "restart", "user"]
    {
        facts[field] = service[field].clone();
    }
    facts
}

/// What we read of a model, with Compose's defaults. Compose leaves out unused resources, so those
/// of `printed` count.
fn facts(model: &Value, printed: &Value, folder: &Path) -> Facts {
    let mut facts = Facts::from([("name".into(), model["name"].clone())]);
    for (name, service) in map(model, "/services") {
        facts.extend(
            map(&of_service(service, folder), "")
                .iter()
                .map(|(field, value)| (format!("services.{name}.{field}"), value.clone())),
        );
    }
    for kind in ["volumes", "networks", "configs", "secrets"] {
        for key in map(&printed[kind], "").keys() {
            let entry = &model[kind][key];
            let default = json!(if entry["external"] == true {
                key.clone()
            } else {
                format!("{}_{key}", text(model, "/name"))
            });
            let name = entry.get("name").unwrap_or(&default);
            facts.insert(
                format!("{kind}.{key}"),
                json!([
                    name,
                    entry["external"] == true,
                    absolute(&entry["file"], folder),
                    entry["content"]
                ]),
            );
        }
    }
    facts
}

fn compare(compose: &str, folder: &Path) -> Result<(), String> {
    let printed = theirs(compose, folder)?;
    let [ours, theirs] = [&ours(folder)?, &printed].map(|model| facts(model, &printed, folder));
    let different =
        ours.keys().chain(theirs.keys()).find(|path| ours.get(*path) != theirs.get(*path));
    different.map_or(Ok(()), |path| {
        Err(format!(
            "{path}\n  ours:    {}\n  Compose: {}",
            json!(ours.get(path)),
            json!(theirs.get(path))
        ))
    })
}

/// `SEEDS=1000` tries more projects.
#[test]
fn generated_projects_are_read_as_docker_compose_reads_them() {
    let (compose, seeds) = (
        current_compose(),
        env::var("SEEDS").map_or(16, |count| count.parse().expect("SEEDS is a number")),
    );
    let difference = |seed: u64| {
        let top = tempfile::tempdir().expect("a folder");
        let folder = top.path().canonicalize().expect("a path").join("_My Shop.2");
        for (name, content) in generate::project(seed) {
            fs::create_dir_all(folder.join(&name).with_file_name("")).expect("a folder");
            fs::write(folder.join(name), content).expect("written");
        }
        compare(compose, &folder)
            .err()
            .map(|words| format!("seed {seed}, kept in {}: {words}", top.keep().display()))
    };
    let differences: Vec<String> = (0..seeds).filter_map(difference).take(8).collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
