//! Implements `docker ps` and `docker compose ps` for the shell commands of a scenario.
//!
//! The scenario runs each container of a Compose service as a pod, and the service's health check
//! as the pod's readiness probe. The name of a container also serves as its id.

use super::{
    super::{CallError, ToolCall, fields::text, flags::Args},
    containers::{self, ComposeContainer, DockerNameKind},
};
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictTopic};
use redis_conformance_manifest::{Object, Roles};

/// The columns of `docker ps`, each as its header and the name of the field that it shows.
const DOCKER_COLUMNS: [(&str, &str); 4] =
    [("CONTAINER ID", "ID"), ("IMAGE", "Image"), ("STATUS", "Status"), ("NAMES", "Names")];
/// The columns of `docker compose ps`, in the same form.
const COMPOSE_COLUMNS: [(&str, &str); 4] =
    [("NAME", "Name"), ("IMAGE", "Image"), ("SERVICE", "Service"), ("STATUS", "Status")];

/// The regular expression syntax that `--filter name=` does not support. `^` and `$` work.
const UNSUPPORTED_IN_NAME: [char; 6] = ['*', '[', '(', '|', '\\', '+'];

/// Lists the containers that pass the filters, as a table or by the template of `--format`.
pub(super) async fn run(
    call: &mut ToolCall,
    name_kind: DockerNameKind,
    args: &Args,
) -> Result<(), CallError> {
    let services = containers::services_named(call, &args.positional).await?;
    let mut listed = Vec::new();
    for container in containers::for_services(call, &services).await? {
        if passes_filters(&container, args)? {
            listed.push(container);
        }
    }

    if args.positional.is_empty() {
        record_missing_services(call).await?;
    }

    let Some(template) = line_template(args)? else {
        return call.write_stdout(render_table(&listed, name_kind)).await;
    };
    for container in &listed {
        call.print_line(render_line(template, container)?).await?;
    }
    Ok(())
}

/// Returns the template for each container's line, or `None` for the default table.
fn line_template(args: &Args) -> Result<Option<&str>, CallError> {
    if args.switch_or("quiet", false)? {
        return Ok(Some("{{.ID}}"));
    }
    if args.switch_or("services", false)? {
        return Ok(Some("{{.Service}}"));
    }

    match args.value("format") {
        None | Some("table") => Ok(None),
        Some(format) if format.contains("{{") => Ok(Some(format.trim_start_matches("table "))),
        Some(format) => Err(CallError::refused(
            format!("ps --format {format}"),
            "only a template such as {{.Names}} is supported",
        )),
    }
}

/// Records an *assumption*, a difference between this run and production, for each service other
/// than Redis that has no container in the scenario.
///
/// For example, `docker ps | grep web` fails if the image of `web` is not available here. That is
/// not the script's fault, and the assumption keeps such a failure from counting against it.
async fn record_missing_services(call: &mut ToolCall) -> Result<(), CallError> {
    let containers = containers::all(call).await?;
    let has_container = |service: &Object| {
        containers.iter().any(|container| container.service.key() == service.key())
    };

    let roles = Roles::of(&call.scope.manifests);
    for service in call.scope.manifests.non_redis_workloads(&roles) {
        if has_container(service) {
            continue;
        }
        let message = format!(
            "`ps` does not list {}, which has no container here; name the services that it needs",
            service.report_name()
        );
        let assumption =
            Assumption::hindering(AssumptionKind::WithoutContainer, service.report_name(), message);
        call.applied.assumed.push(assumption.about(VerdictTopic::MissingFile));
    }
    Ok(())
}

/// Whether the container is listed under `--filter`, `--status` and `--all`.
fn passes_filters(container: &ComposeContainer, args: &Args) -> Result<bool, CallError> {
    let mut wanted_states: Vec<&str> = args.values("status").collect();
    let mut name_patterns = Vec::new();
    for filter in args.values("filter") {
        match filter.split_once('=') {
            Some(("status", state)) => wanted_states.push(state),
            Some(("name", pattern)) if !pattern.contains(UNSUPPORTED_IN_NAME) => {
                name_patterns.push(pattern);
            }
            _ => {
                return Err(CallError::refused(
                    format!("ps --filter {filter}"),
                    "only `name=` with a part of a name and `status=` are supported",
                ));
            }
        }
    }

    let has_name = name_patterns.is_empty()
        || name_patterns.iter().any(|pattern| name_matches(&container.name, pattern));
    let is_in_state = if wanted_states.is_empty() {
        // Without a filter on the state, only `--all` lists a container that has exited.
        args.switch_or("all", false)? || state(container) != "exited"
    } else {
        wanted_states.contains(&state(container))
    };
    Ok(has_name && is_in_state)
}

/// Whether the pattern is a part of the name. It may be anchored, as in `^redis$` or `^/redis$`.
fn name_matches(name: &str, pattern: &str) -> bool {
    // The anchors are written into the name, so that a plain search matches them. Docker's names
    // begin with a `/`, which the pattern may leave out.
    let anchored = format!("^/{name}$");
    anchored.contains(pattern) || anchored.replace('/', "").contains(pattern)
}

fn state(container: &ComposeContainer) -> &'static str {
    if container.status().is_running() { "running" } else { "exited" }
}

/// Returns the `Health` field: `healthy` or `starting`. As in Docker, it is empty if the container
/// has no health check or does not run.
fn health(container: &ComposeContainer) -> &'static str {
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
fn status_text(container: &ComposeContainer) -> String {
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
fn field_value(container: &ComposeContainer, field: &str) -> Option<String> {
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
fn render_line(template: &str, container: &ComposeContainer) -> Result<String, CallError> {
    let template = template.replace("\\t", "\t");
    // Each part but the first follows a `{{`, so it looks like `.Names}} and some text`.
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
            return Err(CallError::refused(
                format!("ps --format {template}"),
                "it has the fields ID, Name, Names, Image, Service, State, Health and Status",
            ));
        }
    }
    Ok(line)
}

fn render_table(containers: &[ComposeContainer], name_kind: DockerNameKind) -> String {
    let columns = match name_kind {
        DockerNameKind::DockerContainers => DOCKER_COLUMNS,
        DockerNameKind::ComposeServices => COMPOSE_COLUMNS,
    };

    let mut lines = vec![columns.map(|(header, _)| header).join("   ")];
    for container in containers {
        let cells = columns.map(|(_, field)| field_value(container, field).unwrap_or_default());
        lines.push(cells.join("   "));
    }
    lines.join("\n") + "\n"
}
