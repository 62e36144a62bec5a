//! Implements `docker ps` and `docker compose ps`. The name of a container also serves as its id.

use super::{
    super::{Call, Halt, access::text, flags::Args},
    containers::{self, Container, Naming},
};
use crate::{
    base::assumption::{Assumption, Kind, Topic},
    manifest::{Object, Roles},
};

/// The columns of `docker ps`, each as its header and the name of the field that it shows.
const DOCKER_COLUMNS: [(&str, &str); 4] =
    [("CONTAINER ID", "ID"), ("IMAGE", "Image"), ("STATUS", "Status"), ("NAMES", "Names")];
/// The columns of `docker compose ps`, in the same form.
const COMPOSE_COLUMNS: [(&str, &str); 4] =
    [("NAME", "Name"), ("IMAGE", "Image"), ("SERVICE", "Service"), ("STATUS", "Status")];

/// The regular expression syntax that `--filter name=` does not support. `^` and `$` work.
const UNSUPPORTED_IN_NAME: [char; 6] = ['*', '[', '(', '|', '\\', '+'];

/// Lists the containers that pass the filters, as a table or by the template of `--format`.
pub(super) async fn run(call: &mut Call, naming: Naming, args: &Args) -> Result<(), Halt> {
    let services = containers::services_named(call, &args.words).await?;
    let mut listed = Vec::new();
    for container in containers::of(call, &services).await? {
        if passes_filters(&container, args)? {
            listed.push(container);
        }
    }

    if args.words.is_empty() {
        record_missing_services(call).await?;
    }

    let Some(template) = line_template(args)? else {
        return call.out(render_table(&listed, naming)).await;
    };
    for container in &listed {
        call.line(render_line(template, container)?).await?;
    }
    Ok(())
}

/// Returns the template for each container's line, or `None` for the default table.
fn line_template(args: &Args) -> Result<Option<&str>, Halt> {
    if args.is("quiet", false)? {
        return Ok(Some("{{.ID}}"));
    }
    if args.is("services", false)? {
        return Ok(Some("{{.Service}}"));
    }

    match args.one("format") {
        None | Some("table") => Ok(None),
        Some(format) if format.contains("{{") => Ok(Some(format.trim_start_matches("table "))),
        Some(format) => Err(Halt::refused(
            format!("ps --format {format}"),
            "only a template such as {{.Names}} is supported",
        )),
    }
}

/// Records an assumption for each service beside Redis that has no container in the scenario. A
/// script that looks for such a service fails through no fault of its own.
async fn record_missing_services(call: &mut Call) -> Result<(), Halt> {
    let containers = containers::all(call).await?;
    let has_container = |service: &Object| {
        containers.iter().any(|container| container.service.key() == service.key())
    };

    let roles = Roles::of(&call.scope.set);
    for service in call.scope.set.beside_redis(&roles) {
        if has_container(service) {
            continue;
        }
        let message = format!(
            "`ps` does not list {}, which has no container here; name the services that it needs",
            service.subject()
        );
        let assumption = Assumption::hindering(Kind::WithoutContainer, service.subject(), message);
        call.applied.assumed.push(assumption.about(Topic::MissingFile));
    }
    Ok(())
}

/// Whether the container is listed under `--filter`, `--status` and `--all`.
fn passes_filters(container: &Container, args: &Args) -> Result<bool, Halt> {
    let mut states: Vec<&str> = args.all("status").collect();
    let mut name_patterns = Vec::new();
    for filter in args.all("filter") {
        match filter.split_once('=') {
            Some(("status", state)) => states.push(state),
            Some(("name", pattern)) if !pattern.contains(UNSUPPORTED_IN_NAME) => {
                name_patterns.push(pattern);
            }
            _ => {
                return Err(Halt::refused(
                    format!("ps --filter {filter}"),
                    "only `name=` with a part of a name and `status=` are supported",
                ));
            }
        }
    }

    let has_name = name_patterns.is_empty()
        || name_patterns.iter().any(|pattern| name_matches(&container.name, pattern));
    let is_in_state = if states.is_empty() {
        args.is("all", false)? || state(container) != "exited"
    } else {
        states.contains(&state(container))
    };
    Ok(has_name && is_in_state)
}

/// Whether the pattern is a part of the name. It may be anchored, as in `^redis$` or `^/redis$`.
fn name_matches(name: &str, pattern: &str) -> bool {
    let anchored = format!("^/{name}$");
    anchored.contains(pattern) || anchored.replace('/', "").contains(pattern)
}

fn state(container: &Container) -> &'static str {
    if container.status().is_running() { "running" } else { "exited" }
}

/// Returns an empty string if the container has no health check or does not run.
fn health(container: &Container) -> &'static str {
    let status = container.status();
    let has_health_check = !container.pod["spec"]["containers"][0]["readinessProbe"].is_null();
    if !has_health_check || !status.is_running() {
        ""
    } else if status.ready {
        "healthy"
    } else {
        "starting"
    }
}

/// Returns the `STATUS` column, such as `Up 5 seconds (healthy)` or `Exited (0)`.
fn status_text(container: &Container) -> String {
    let status = container.status();
    let Some(started_at) = status.running_since() else {
        let exit_code = status.exit().or(status.last_exit).map_or(0, |exit| exit.code);
        return format!("Exited ({exit_code})");
    };

    let seconds = started_at.elapsed().unwrap_or_default().as_secs();
    let health_suffix = match health(container) {
        "" => "",
        "healthy" => " (healthy)",
        _ => " (health: starting)",
    };
    format!("Up {seconds} seconds{health_suffix}")
}

/// Returns the value of a template field, or `None` if the field is not supported.
fn field_value(container: &Container, field: &str) -> Option<String> {
    Some(match field {
        "ID" | "Name" | "Names" => container.name.clone(),
        "Image" => text(&container.pod, "/spec/containers/0/image").to_owned(),
        "Service" => container.service.written_name().to_owned(),
        "State" => state(container).to_owned(),
        "Health" => health(container).to_owned(),
        "Status" => status_text(container),
        _ => return None,
    })
}

/// Replaces each `{{.Field}}` in the template with the container's value.
fn render_line(template: &str, container: &Container) -> Result<String, Halt> {
    let template = template.replace("\\t", "\t");
    let mut parts = template.split("{{");
    let mut line = parts.next().unwrap_or_default().to_owned();

    for part in parts {
        if let Some((placeholder, literal)) = part.split_once("}}")
            && let Some(field) = placeholder.trim().strip_prefix('.')
            && let Some(value) = field_value(container, field)
        {
            line.push_str(&value);
            line.push_str(literal);
        } else {
            return Err(Halt::refused(
                format!("ps --format {template}"),
                "it has the fields ID, Name, Names, Image, Service, State, Health and Status",
            ));
        }
    }
    Ok(line)
}

fn render_table(containers: &[Container], naming: Naming) -> String {
    let columns = match naming {
        Naming::Containers => DOCKER_COLUMNS,
        Naming::Services => COMPOSE_COLUMNS,
    };

    let mut lines = vec![columns.map(|(header, _)| header).join("   ")];
    for container in containers {
        let cells = columns.map(|(_, field)| field_value(container, field).unwrap_or_default());
        lines.push(cells.join("   "));
    }
    lines.join("\n") + "\n"
}
