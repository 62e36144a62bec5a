//! `docker ps` and `docker compose ps`. The name of a container serves as its id.

use super::{
    super::{Call, Halt, access::text, flags::Args},
    containers::{self, Container, Naming},
};
use crate::{
    base::assumption::{Assumption, Kind, Topic},
    manifest::Object,
};

const COLUMNS_OF_DOCKER: [(&str, &str); 4] =
    [("CONTAINER ID", "ID"), ("IMAGE", "Image"), ("STATUS", "Status"), ("NAMES", "Names")];
const COLUMNS_OF_COMPOSE: [(&str, &str); 4] =
    [("NAME", "Name"), ("IMAGE", "Image"), ("SERVICE", "Service"), ("STATUS", "Status")];

pub(super) async fn run(call: &mut Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    let services = containers::services_named(call, &args.words).await?;
    let mut shown = Vec::new();
    for container in containers::of(call, &services).await? {
        if is_shown(&container, args)? {
            shown.push(container);
        }
    }
    if args.words.is_empty() {
        record_missing_services(call).await?;
    }

    let format = match args.one("format") {
        _ if args.is("quiet", false)? => "{{.ID}}",
        _ if args.is("services", false)? => "{{.Service}}",
        Some(format) if format != "table" => format,
        _ => {
            return call
                .out(table(
                    &shown,
                    if naming == Naming::Services { COLUMNS_OF_COMPOSE } else { COLUMNS_OF_DOCKER },
                ))
                .await;
        }
    };
    if !format.contains("{{") {
        return Err(Halt::refused(
            format!("ps --format {format}"),
            "only a template such as {{.Names}} is supported",
        ));
    }
    for container in &shown {
        call.line(fill_in(format.trim_start_matches("table "), container)?).await?;
    }
    Ok(())
}

/// A script that looks for a service which does not run here fails through no fault of its own.
async fn record_missing_services(call: &mut Call) -> Result<(), Halt> {
    let running = containers::all(call).await?;
    let is_missing = |service: &&Object| {
        running.iter().all(|container| container.service.key() != service.key())
    };
    let roles = crate::manifest::Roles::of(&call.scope.set);
    let others = call.scope.set.beside_redis(&roles);
    for service in others.into_iter().filter(is_missing) {
        let text = format!(
            "`ps` does not list {}, which has no container here; name the services that it needs",
            service.subject()
        );
        call.applied.assumed.push(
            Assumption::hindering(Kind::WithoutContainer, service.subject(), text)
                .about(Topic::MissingFile),
        );
    }
    Ok(())
}

fn is_shown(container: &Container, args: &Args) -> Result<bool, Halt> {
    let mut states: Vec<&str> = args.all("status").collect();
    let mut names = Vec::new();
    for filter in args.all("filter") {
        match filter.split_once('=') {
            Some(("status", state)) => states.push(state),
            Some(("name", name)) if !name.contains(['*', '[', '(', '|', '\\', '+']) => {
                names.push(name);
            }
            _ => {
                return Err(Halt::refused(
                    format!("ps --filter {filter}"),
                    "only `name=` with a part of a name and `status=` are supported",
                ));
            }
        }
    }

    let anchored = format!("^/{}$", container.name);
    let has_name = names.is_empty()
        || names
            .iter()
            .any(|name| anchored.contains(name) || anchored.replace('/', "").contains(name));
    let is_in_state = if states.is_empty() {
        args.is("all", false)? || state(container) != "exited"
    } else {
        states.contains(&state(container))
    };
    Ok(has_name && is_in_state)
}

fn state(container: &Container) -> &'static str {
    if container.status().is_running() { "running" } else { "exited" }
}

fn health(container: &Container) -> &'static str {
    let status = container.status();
    if container.pod["spec"]["containers"][0]["readinessProbe"].is_null() || !status.is_running() {
        ""
    } else if status.ready {
        "healthy"
    } else {
        "starting"
    }
}

fn status(container: &Container) -> String {
    let status = container.status();
    let Some(since) = status.running_since() else {
        return format!(
            "Exited ({})",
            status.exit().or(status.last_exit).map_or(0, |exit| exit.code)
        );
    };
    let health = match health(container) {
        "" => "",
        "healthy" => " (healthy)",
        _ => " (health: starting)",
    };
    format!("Up {} seconds{health}", since.elapsed().unwrap_or_default().as_secs())
}

fn field(container: &Container, name: &str) -> Option<String> {
    Some(match name {
        "ID" | "Name" | "Names" => container.name.clone(),
        "Image" => text(&container.pod, "/spec/containers/0/image").to_owned(),
        "Service" => container.service.written_name().to_owned(),
        "State" => state(container).to_owned(),
        "Health" => health(container).to_owned(),
        "Status" => status(container),
        _ => return None,
    })
}

fn fill_in(format: &str, container: &Container) -> Result<String, Halt> {
    let format = format.replace("\\t", "\t");
    let mut parts = format.split("{{");
    let mut line = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        let filled = part.split_once("}}").and_then(|(name, rest)| {
            Some(field(container, name.trim().strip_prefix('.')?)? + rest)
        });
        let supported =
            "it has the fields ID, Name, Names, Image, Service, State, Health and Status";
        line += &filled.ok_or_else(|| Halt::refused(format!("ps --format {format}"), supported))?;
    }
    Ok(line)
}

fn table(containers: &[Container], columns: [(&str, &str); 4]) -> String {
    let mut lines = vec![columns.map(|(title, _)| title).join("   ")];
    for container in containers {
        lines.push(columns.map(|(_, name)| field(container, name).unwrap_or_default()).join("   "));
    }
    lines.join("\n") + "\n"
}
