//! Steps that call an MCP (Model Context Protocol) server's tools for a tenant and check the
//! answers. Further steps check the server's log, and its answer to a plain HTTP request.
//!
//! A tenant's marker is the table, bucket or text by which its backend is recognised in an answer.
//! A call ends as `Done` with an answer, as `Refused` with an error, or as `Unreached` if no MCP
//! session could be opened.
//!
//! A step may name the server `MCP`, which stands for several. That is why the steps loop over
//! servers.

use super::{
    TenantServer, TenantsState,
    answer::{contains, interpret_answer, is_outage_warning},
    backend::{PlaceholderValues, marker},
    redis_keys::stored_tenant,
    registered_tenant,
    restarted::needs_tenant_variables_failure,
    server::{await_server_container, ensure_servers_run},
    tools::{ToolInvocation, ToolPurpose},
};
use cucumber::{gherkin, then, when};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_scenario::steps::{Failure, StepResult, World, faults};
use redis_conformance_target::{ContainerRef, Target};
use redis_conformance_traffic::{Client, HttpRequest, ToolCallResult};
use serde_json::{Value, json};
use std::{slice, time::Duration};

/// How long a server may take to log a warning.
const LOG_TIMEOUT: Duration = Duration::from_secs(10);
const LOG_POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Calls a tool once, and records the call in the timeline of the scenario's evidence. Only the
/// attempt to open a session is retried.
pub(super) async fn invoke(
    world: &mut World,
    server: &TenantServer,
    invocation: &ToolInvocation,
    values: &PlaceholderValues,
) -> StepResult<ToolCallResult> {
    let client = world.get_or_start_client().await?;
    let tool = &invocation.tool;

    let poll = || poll_tool(&client, server, invocation, values);
    let timeout = world.stage.default_timeout();
    let wait = Until::within(timeout).met(format!("{server} to answer {tool}"), poll);
    let answer =
        world.stage.await_unless_start_fails(slice::from_ref(&server.workload), wait).await?;

    let event = json!({
        "server": server.name,
        "tool": tool,
        "tenant": values.tenant,
        "answer": answer.to_string(),
    });
    world.stage.evidence().timeline("tool", event);
    Ok(answer)
}

/// Tries to call a tool. The result is not ready as long as no session can be opened.
async fn poll_tool(
    client: &Client,
    server: &TenantServer,
    invocation: &ToolInvocation,
    values: &PlaceholderValues,
) -> StepResult<Look<ToolCallResult>> {
    let arguments = values.fill(&invocation.arguments);
    match client.call_tool_at(&server.endpoint, &invocation.tool, arguments.into()).await? {
        ToolCallResult::Unreached(reason) => Ok(Look::NotYet(reason)),
        answer => Ok(Look::Ready(interpret_answer(answer))),
    }
}

/// Calls the server's tool that works only for a known tenant. The arguments hold no usable address
/// of the tenant's backend, so the server must know that address from the registration.
pub(super) async fn call_for_tenant(
    world: &mut World,
    server: &TenantServer,
    tenant: &str,
) -> StepResult<ToolCallResult> {
    let invocation = server.invocation(ToolPurpose::Call)?;
    let values = PlaceholderValues::unreachable(server.kind, tenant);
    invoke(world, server, &invocation, &values).await
}

/// Checks that a call for the tenant gets the same answer as after its registration. The inner
/// error describes the answer that it gets instead.
pub(super) async fn check_works_as_before(
    world: &mut World,
    server: &TenantServer,
    tenant: &str,
) -> StepResult<Result<(), String>> {
    let expected = registered_tenant(world, server, tenant)?.expected;
    let outcome = match call_for_tenant(world, server, tenant).await? {
        ToolCallResult::Done(answer) if expected.is_met_by(&answer) => Ok(()),
        ToolCallResult::Done(answer) => {
            Err(format!("it gives another answer than before: {answer}"))
        }
        other => Err(other.to_string()),
    };
    record_tenant(world, server, tenant, outcome.is_ok());
    Ok(outcome)
}

/// Records whether a registered tenant still works, so that reports can show the tenants before and
/// after a fault.
fn record_tenant(world: &mut World, server: &TenantServer, tenant: &str, is_kept: bool) {
    if world.state.get::<TenantsState>().tenants.contains_key(&server.tenant_key(tenant)) {
        let owner = format!("the {} MCP server", server.name);
        faults::record_item(world, &owner, "tenant", tenant, is_kept);
    }
}

/// Calls the server's tool for this tenant. The answer must show the same table, bucket or text as
/// after its registration.
#[then(expr = "the {string} server works for the tenant {string} as before")]
async fn the_server_works_as_before(
    world: &mut World,
    server_name: String,
    tenant: String,
) -> StepResult {
    let mut failures = Vec::new();
    for server in ensure_servers_run(world, &server_name).await? {
        match check_works_as_before(world, &server, &tenant).await? {
            Ok(()) => {
                let tool = server.invocation(ToolPurpose::Call)?.tool;
                world.stage.note(format!("{server} answers {tool} for {tenant:?} as before"));
            }
            Err(reason) => {
                failures.push(lost_tenant_failure(world, &server, &tenant, &reason).await?);
            }
        }
    }
    Failure::all(failures)
}

/// Returns the failure for a tenant that no longer works. It blames the persistence of Redis only
/// if Redis has lost the tenant's key, and otherwise the server's code.
async fn lost_tenant_failure(
    world: &mut World,
    server: &TenantServer,
    tenant: &str,
    reason: &str,
) -> StepResult<Failure> {
    // `titled` ignores a title that is not valid, such as one that is too long. So each failure
    // gets the short title first, and then the detailed one, which replaces it if it can.
    let title = format!("{server} does not know {tenant:?} any more");
    let message = format!("{title}: {reason}");

    // The lookup may fail too. It is then unknown whether Redis has the key.
    let stored = stored_tenant(world, server, tenant).await;
    let redis_lacks_key = matches!(stored, Ok(None));
    if redis_lacks_key {
        let failure = Failure::violated(message)
            .titled(&title)
            .titled(&format!("{title}, and Redis does not have its key"));
        return world.stage.blame_persistence(failure);
    }

    let redis_has_key = matches!(stored, Ok(Some(_)));
    let detail = if redis_has_key { ", although Redis has its key" } else { "" };
    let failure = server.violation(message).titled(&title).titled(&format!("{title}{detail}"));
    Ok(failure.fixed_by("In the server's code, load each tenant from Redis at the start."))
}

/// Calls the server's tool for this tenant. The answer must show this text, or the table or bucket
/// that is named after it. Fix: In the server's code, let the environment win at the start, and
/// look in Redis for a tenant that is not in memory.
#[then(expr = "the {string} server answers for the tenant {string} with the text {string}")]
async fn the_server_answers_with_the_text(
    world: &mut World,
    server_name: String,
    tenant: String,
    text: String,
) -> StepResult {
    let servers = ensure_servers_run(world, &server_name).await?;
    let mut failures = Vec::new();
    for server in &servers {
        let result = call_for_tenant(world, server, &tenant).await?;
        if let ToolCallResult::Done(answer) = &result {
            if contains(answer, &marker(server.kind, &text)) {
                continue;
            }
            // An answer without any marker proves nothing. Skip the scenario, and ask the user to
            // name a suitable tool in the config file.
            if !shows_any_backend(world, answer) {
                let call = server.invocation(ToolPurpose::Call)?;
                let problem = format!(
                    "does not show the tenant's table, bucket or text in its answer to {}",
                    call.tool
                );
                return Err(
                    server.skip_until_configured(&problem, call.config_lines(ToolPurpose::Call))
                );
            }
        }

        // An earlier step may have passed the tenant in the variable `TENANTS`, without knowing
        // that the server reads it. The server is then not to blame, so ask the user for the right
        // one.
        let guessed_tenants = &world.state.get::<TenantsState>().in_guessed_variable;
        if guessed_tenants.contains(&server.tenant_key(&tenant)) {
            return Err(needs_tenant_variables_failure(&servers)?);
        }
        failures.push(wrong_settings_failure(server, &tenant, &text, &result));
    }
    Failure::all(failures)
}

/// Whether the answer has the marker of any backend of the scenario.
fn shows_any_backend(world: &World, answer: &Value) -> bool {
    let backends = &world.state.get::<TenantsState>().backends;
    backends.keys().any(|backend| contains(answer, &backend.marker))
}

/// Returns the failure for a call whose answer lacks the expected text.
fn wrong_settings_failure(
    server: &TenantServer,
    tenant: &str,
    text: &str,
    result: &ToolCallResult,
) -> Failure {
    let behaviour = match result {
        ToolCallResult::Done(_) => "uses other settings for",
        _ => "does not serve",
    };
    // The first title is the fallback, in case the second is too long.
    server
        .violation(format!("{server} does not use the settings {text:?} for {tenant:?}: {result}"))
        .titled(&format!("{server} does not use the expected settings for {tenant:?}"))
        .titled(&format!("{server} {behaviour} {tenant:?}, expected the settings {text:?}"))
}

/// Calls the server's tool for this tenant. The server must answer with an error. Unsafe fix: Let
/// the server refuse an unknown tenant. If Redis has kept this one, correct the document or use an
/// `emptyDir`.
#[then(expr = "the {string} server knows no tenant {string}")]
pub(super) async fn the_server_knows_no_tenant(
    world: &mut World,
    server_name: String,
    tenant: String,
) -> StepResult {
    let mut failures = Vec::new();
    for server in ensure_servers_run(world, &server_name).await? {
        let result = call_for_tenant(world, &server, &tenant).await?;
        let is_kept = matches!(result, ToolCallResult::Done(_));
        record_tenant(world, &server, &tenant, is_kept);

        match result {
            ToolCallResult::Refused(reason) => world.stage.note(format!("{server} says: {reason}")),
            ToolCallResult::Done(answer) => {
                failures.push(still_works_failure(world, &server, &tenant, &answer).await);
            }
            other => {
                let failure = server
                    .violation(format!("{server} gives no error for {tenant:?}: {other}"))
                    .titled(&format!("{server} gives no error for the unknown tenant {tenant:?}"));
                failures.push(failure);
            }
        }
    }
    Failure::all(failures)
}

/// Returns the failure for a tenant that works but should be unknown. It blames the server's code
/// if Redis does not have the tenant's key, and otherwise points to the volume of Redis.
async fn still_works_failure(
    world: &mut World,
    server: &TenantServer,
    tenant: &str,
    answer: &Value,
) -> Failure {
    let title = format!("{server} still works for {tenant:?}");
    let message = format!("{server} still works for {tenant:?}: {answer}");

    let stored = stored_tenant(world, server, tenant).await;
    let redis_lacks_key = matches!(stored, Ok(None));
    if redis_lacks_key {
        return server
            .violation(message)
            .titled(&title)
            .titled(&format!("{title}, although Redis does not have that tenant"));
    }

    let redis_has_key = matches!(stored, Ok(Some(_)));
    let mut failure = Failure::violated(message).titled(&title);
    if let Some(storage) = world.describe_persistent_storage()
        && redis_has_key
    {
        failure = failure.titled(&format!("the tenant {tenant:?} is not lost: {storage}"));
    }
    failure.standing_at(world.stage.place_of_data())
}

/// The server must have logged a problem with Redis or with saving since Redis was stopped.
/// Fix: In the server's code, log a warning when Redis cannot be reached.
#[then(expr = "the {string} server has logged a warning")]
async fn the_server_has_logged_a_warning(world: &mut World, server_name: String) -> StepResult {
    for server in ensure_servers_run(world, &server_name).await? {
        let target = world.stage.target().await?;
        let container = await_server_container(&mut world.stage, &server).await?;
        // Skip the part of the log from before Redis was stopped.
        let offset =
            world.state.get::<TenantsState>().log_lengths.get(&container).copied().unwrap_or(0);

        let poll = || poll_for_warning(target.as_ref(), &container, offset);
        let line = Until::within(LOG_TIMEOUT)
            .every(LOG_POLL_INTERVAL)
            .met(format!("a warning in the log of {server}"), poll)
            .await
            .map_err(|failure| failure.standing_at([server.place_of_image.clone()]))?;
        world.stage.note(format!("{server} logs: {line}"));
    }
    Ok(())
}

/// Looks for a warning about the outage in the container's log, after the first `offset` bytes.
/// Searches the whole log if it is shorter than that.
async fn poll_for_warning(
    target: &dyn Target,
    container: &ContainerRef,
    offset: usize,
) -> StepResult<Look<String>> {
    let of_previous_instance = false;
    let whole_log = target.logs(container, of_previous_instance).await?;
    let log = String::from_utf8_lossy(whole_log.get(offset..).unwrap_or(&whole_log));

    let warning = log.lines().find(|line| is_outage_warning(line));
    match warning {
        Some(line) => Ok(Look::Ready(line.to_owned())),
        None => Ok(Look::NotYet(format!("{} other lines", log.lines().count()))),
    }
}

/// Posts the text below the step to the server, without the headers that MCP clients send.
#[when(expr = "the {string} server gets this request, as JSON and with no other header")]
async fn the_server_gets_this_request(
    world: &mut World,
    step: &gherkin::Step,
    server_name: String,
) -> StepResult {
    let body = step.docstring.clone().ok_or_else(|| Failure::broken("the step needs a request"))?;
    let servers = ensure_servers_run(world, &server_name).await?;
    let [server] = servers.as_slice() else {
        return Err(Failure::broken("the step needs the name of one server"));
    };

    let request = HttpRequest {
        method: "POST".into(),
        url: server.endpoint.url.clone(),
        body: body.trim().into(),
        ..HttpRequest::default()
    };
    let answer = world.get_or_start_client().await?.http(&request).await?;
    let answer = answer.map_err(|reason| {
        server
            .violation(format!("{server} does not answer: {reason}"))
            .titled(&format!("{server} does not answer"))
    })?;

    world.stage.note(format!("{server} answers: {}", String::from_utf8_lossy(&answer.body)));
    world.state.get_mut::<TenantsState>().last_http_status = Some(answer.status);
    Ok(())
}

/// Checks the HTTP status of the answer to the request in the earlier step.
#[then(expr = "it is answered with status {int}")]
async fn it_is_answered_with_status(world: &mut World, expected: u16) -> StepResult {
    match world.state.get::<TenantsState>().last_http_status {
        Some(status) if status == expected => Ok(()),
        Some(status) => Err(Failure::violated(format!("the status is {status}"))
            .titled(&format!("the server answers the request with status {status}"))),
        None => Err(Failure::broken("no request was sent by an earlier step")),
    }
}
