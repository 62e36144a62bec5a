//! Calls a server's tools for a tenant, and checks whether the calls work.

use super::{
    Register, Server,
    answer::{contains, interpret, is_outage_warning},
    backend::{Values, marker},
    restarted::unknown_environment,
    tools::{Invocation, Purpose},
};
use crate::{
    base::wait::{Look, Until},
    scenario::steps::{Failure, Step, World, faults},
    survival::traffic::{Called, HttpRequest},
    systems::mcp::steps::tenants::server,
};
use cucumber::{gherkin, then, when};
use std::time::Duration;

/// A warning is in the log by then.
const LOG_DELAY: Duration = Duration::from_secs(10);

/// Calls a tool once. Only the attempt to open a session is repeated.
pub(super) async fn invoke(
    world: &mut World,
    server: &Server,
    invocation: &Invocation,
    values: &Values,
) -> Step<Called> {
    let (client, tool) = (world.client().await?, &invocation.tool);
    let answer = Until::within(world.stage.default_timeout()).met::<_, Failure, _>(
        format!("{server} to answer {tool}"),
        || async {
            Ok(
                match client
                    .call_tool_at(&server.endpoint, tool, values.fill(&invocation.arguments).into())
                    .await?
                {
                    Called::Unreached(reason) => Look::NotYet(reason),
                    answer => Look::Ready(interpret(answer)),
                },
            )
        },
    );
    let answer =
        world.stage.while_these_start(std::slice::from_ref(&server.workload), answer).await?;
    let call = serde_json::json!({ "server": server.name, "tool": tool, "tenant": values.tenant, "answer": answer.to_string() });
    world.stage.evidence().timeline("tool", call);
    Ok(answer)
}

/// Calls the tool that works only for a known tenant. The call does not say where the tenant's
/// backend is.
pub(super) async fn call_for(world: &mut World, server: &Server, tenant: &str) -> Step<Called> {
    invoke(
        world,
        server,
        &server.invocation(Purpose::Call)?,
        &Values::unreachable(server.kind, tenant),
    )
    .await
}

/// The inner error says what the server answers instead of its earlier answer.
pub(super) async fn works_as_before(
    world: &mut World,
    server: &Server,
    tenant: &str,
) -> Step<Result<(), String>> {
    let expected = world.registered_tenant(server, tenant)?.expected;
    let works = match call_for(world, server, tenant).await? {
        Called::Done(answer) if expected.is_met_by(&answer) => Ok(()),
        Called::Done(answer) => Err(format!("it gives another answer than before: {answer}")),
        other => Err(other.to_string()),
    };
    record_tenant(world, server, tenant, works.is_ok());
    Ok(works)
}

/// Lets reports show the registered tenants before and after a fault.
fn record_tenant(world: &mut World, server: &Server, tenant: &str, is_kept: bool) {
    if world.state.get::<Register>().tenants.contains_key(&server.tenant_key(tenant)) {
        faults::record_item(
            world,
            &format!("the {} MCP server", server.name),
            "tenant",
            tenant,
            is_kept,
        );
    }
}

/// Calls the server's tool for this tenant. The answer must show the same table, bucket or text as
/// after its registration.
#[then(expr = "the {string} server works for the tenant {string} as before")]
async fn the_server_works_as_before(world: &mut World, server: String, tenant: String) -> Step {
    let mut failures = Vec::new();
    for server in server::running_servers(world, &server).await? {
        if let Err(seen) = works_as_before(world, &server, &tenant).await? {
            let title = format!("{server} does not know {tenant:?} any more");
            let seen = format!("{title}: {seen}");
            // The volume is to blame only if Redis has lost the key.
            let stored = world.stored_tenant(&server, &tenant).await;
            failures.push(if matches!(stored, Ok(None)) {
                let failure = Failure::violated(seen)
                    .titled(&title)
                    .titled(&format!("{title}, and Redis does not have its key"));
                world.stage.blame_persistence(failure)?
            } else {
                let detail = if stored.is_ok() { ", although Redis has its key" } else { "" };
                let failure =
                    server.violation(seen).titled(&title).titled(&format!("{title}{detail}"));
                failure.fixed_by("In the server's code, load each tenant from Redis at the start.")
            });
            continue;
        }
        world.stage.note(format!(
            "{server} answers {} for {tenant:?} as before",
            server.invocation(Purpose::Call)?.tool
        ));
    }
    Failure::all(failures)
}

/// Calls the server's tool for this tenant. The answer must show this text, or the table or bucket
/// that is named after it. Fix: In the server's code, let the environment win at the start, and
/// look in Redis for a tenant that is not in memory.
#[then(expr = "the {string} server answers for the tenant {string} with the text {string}")]
async fn the_server_answers_with_the_text(
    world: &mut World,
    server: String,
    tenant: String,
    text: String,
) -> Step {
    let servers = server::running_servers(world, &server).await?;
    let mut failures = Vec::new();
    for server in &servers {
        let called = call_for(world, server, &tenant).await?;
        if let Called::Done(answer) = &called {
            if contains(answer, &marker(server.kind, &text)) {
                continue;
            }
            if !world
                .state
                .get::<Register>()
                .backends
                .keys()
                .any(|(_, other)| contains(answer, other))
            {
                let call = server.invocation(Purpose::Call)?;
                let problem = format!(
                    "does not show the tenant's table, bucket or text in its answer to {}",
                    call.tool
                );
                return Err(server.needs_config(&problem, call.lines(Purpose::Call)));
            }
        }
        if world.state.get::<Register>().in_guessed_variable.contains(&server.tenant_key(&tenant)) {
            return Err(unknown_environment(&servers)?);
        }
        let instead = if matches!(called, Called::Done(_)) {
            "uses other settings for"
        } else {
            "does not serve"
        };
        failures.push(
            server
                .violation(format!(
                    "{server} does not use the settings {text:?} for {tenant:?}: {called}"
                ))
                .titled(&format!("{server} does not use the expected settings for {tenant:?}"))
                .titled(&format!("{server} {instead} {tenant:?}, expected the settings {text:?}")),
        );
    }
    Failure::all(failures)
}

/// Calls the server's tool for this tenant. The server must answer with an error. Unsafe fix: Let
/// the server refuse an unknown tenant. If Redis has kept this one, correct the document or use an
/// `emptyDir`.
#[then(expr = "the {string} server knows no tenant {string}")]
pub(super) async fn the_server_knows_no_tenant(
    world: &mut World,
    server: String,
    tenant: String,
) -> Step {
    let mut failures = Vec::new();
    for server in server::running_servers(world, &server).await? {
        let called = call_for(world, &server, &tenant).await?;
        record_tenant(world, &server, &tenant, matches!(called, Called::Done(_)));
        match called {
            Called::Refused(reason) => world.stage.note(format!("{server} says: {reason}")),
            Called::Done(answer) => {
                let seen = format!("{server} still works for {tenant:?}: {answer}");
                failures.push(still_works(world, &server, &tenant, seen).await);
            }
            other => failures.push(
                server
                    .violation(format!("{server} gives no error for {tenant:?}: {other}"))
                    .titled(&format!("{server} gives no error for the unknown tenant {tenant:?}")),
            ),
        }
    }
    Failure::all(failures)
}

/// The failure for a tenant that should be unknown. The volume is to blame only if Redis has kept
/// the key.
async fn still_works(world: &mut World, server: &Server, tenant: &str, seen: String) -> Failure {
    let title = format!("{server} still works for {tenant:?}");
    let stored = world.stored_tenant(server, tenant).await;
    if matches!(stored, Ok(None)) {
        return server
            .violation(seen)
            .titled(&title)
            .titled(&format!("{title}, although Redis does not have that tenant"));
    }

    let mut failure = Failure::violated(seen).titled(&title);
    if let Some(storage) = world.lasting_storage().filter(|_| stored.is_ok()) {
        failure = failure.titled(&format!("the tenant {tenant:?} is not lost: {storage}"));
    }
    failure.standing_at(world.stage.place_of_data())
}

/// The server must have logged a problem with Redis or with saving since Redis was stopped.
/// Fix: In the server's code, log a warning when Redis cannot be reached.
#[then(expr = "the {string} server has logged a warning")]
async fn the_server_has_logged_a_warning(world: &mut World, server: String) -> Step {
    for server in server::running_servers(world, &server).await? {
        let (target, container) =
            (world.stage.target().await?, world.stage.server_container(&server).await?);
        let before =
            world.state.get::<Register>().log_lengths.get(&container).copied().unwrap_or(0);
        let wait = Until::within(LOG_DELAY).every(Duration::from_millis(250));
        let line =
            wait.met::<_, Failure, _>(format!("a warning in the log of {server}"), || async {
                let log = target.logs(&container, false).await?;
                let log = String::from_utf8_lossy(log.get(before..).unwrap_or(&log));
                let warning = log.lines().find(|line| is_outage_warning(line));
                Ok(warning.map_or_else(
                    || Look::NotYet(format!("{} other lines", log.lines().count())),
                    |line| Look::Ready(line.to_owned()),
                ))
            });
        let line = line.await.map_err(|late| late.standing_at([server.place.clone()]))?;
        world.stage.note(format!("{server} logs: {line}"));
    }
    Ok(())
}

/// Posts the text below the step to the server, without the headers that MCP clients send.
#[when(expr = "the {string} server gets this request, as JSON and with no other header")]
async fn the_server_gets_this_request(
    world: &mut World,
    step: &gherkin::Step,
    server: String,
) -> Step {
    let body = step.docstring.clone().ok_or_else(|| Failure::broken("the step needs a request"))?;
    let [server] = &server::running_servers(world, &server).await?[..] else {
        return Err(Failure::broken("the step needs the name of one server"));
    };
    let request = HttpRequest {
        method: "POST".into(),
        url: server.endpoint.url.clone(),
        body: body.trim().into(),
        ..HttpRequest::default()
    };
    let answer = world.client().await?.http(&request).await?;
    let answer = answer.map_err(|reason| {
        server
            .violation(format!("{server} does not answer: {reason}"))
            .titled(&format!("{server} does not answer"))
    })?;
    world.stage.note(format!("{server} answers: {}", String::from_utf8_lossy(&answer.body)));
    world.state.get_mut::<Register>().status = Some(answer.status);
    Ok(())
}

/// Checks the HTTP status of the answer to the request in the earlier step.
#[then(expr = "it is answered with status {int}")]
async fn it_is_answered_with_status(world: &mut World, expected: u16) -> Step {
    match world.state.get::<Register>().status {
        Some(status) if status == expected => Ok(()),
        Some(status) => Err(Failure::violated(format!("the status is {status}"))
            .titled(&format!("the server answers the request with status {status}"))),
        None => Err(Failure::broken("no request was sent by an earlier step")),
    }
}
