//! Cucumber steps that register tenants at MCP (Model Context Protocol) servers, and check the
//! servers' answers.
//!
//! To register a tenant, a client calls a tool of the server with the address of the tenant's
//! backend. The server must store the tenant in Redis. Each backend has a *marker*, such as a table
//! name, which shows in the answer to a working call. It is derived from the `text` that a step
//! gives.

use super::{
    RegisteredTenant, RegistrationAttempt, TenantServer, TenantsState,
    answer::{ExpectedAnswer, contains, has_more_warnings, interpret_answer},
    backend::{PlaceholderValues, prepare_tenant},
    calls::{call_for_tenant, invoke, the_server_knows_no_tenant},
    redis_keys::stored_tenant,
    server::ensure_servers_run,
    tools::{ToolInvocation, ToolPurpose},
};
use cucumber::{gherkin, given, then, when};
use redis_conformance_plan::{config_file::mcp::ServerKind, spec::declare};
use redis_conformance_scenario::steps::{Failure, StepResult, World, phrase::table_rows};
use redis_conformance_traffic::ToolCallResult;
use serde_json::Value;

/// Characters with a meaning in JSON, shells, templates and patterns.
const SPECIAL_CHARACTERS: &str =
    "Grüße, 世界 \u{1f40d} \"quoted\" 'single' \\ {curly} %s $HOME `id` *?[a-z] \t\r\n end";
const LARGE_TEXT_BYTES: usize = 64 * 1024;
/// No scenario registers this tenant.
const UNKNOWN_TENANT: &str = "unregistered";
/// How many characters of a long tenant name are shown in a message.
const SHOWN_NAME_LENGTH: usize = 20;

/// Returns the registrations of the latest step that registered tenants.
fn last_attempts(world: &World) -> StepResult<Vec<RegistrationAttempt>> {
    let attempts = &world.state.get::<TenantsState>().last_attempts;
    if attempts.is_empty() {
        return Err(Failure::broken("no earlier step registered a tenant"));
    }
    Ok(attempts.clone())
}

/// Registers a tenant whose marker is derived from `text`, or from a default text. The server must
/// accept the tenant, and a call for it must then work.
pub(super) async fn register_tenant(
    world: &mut World,
    server: &TenantServer,
    tenant: &str,
    text: Option<&str>,
) -> StepResult {
    let registration = server.invocation(ToolPurpose::Register)?;
    let test_call = server.invocation(ToolPurpose::Call)?;
    let values = prepare_tenant(world, server, tenant, text).await?;

    let answer = invoke(world, server, &registration, &values).await?;
    let outcome = confirm_and_record(world, server, &registration, &values, answer).await?;
    let Err(problem) = outcome else {
        // The tenant works. The rest of this function decides whose fault it is if it does not.
        return Ok(());
    };

    // The arguments of the tool were guessed from its schema. Until the server has accepted a
    // tenant, they may be at fault. Those for this crate's own example server are known to work.
    let arguments_are_guessed = server.accepted_registration.is_none() && !server.is_example;
    if !arguments_are_guessed {
        return Err(registration_failure(server, &problem));
    }

    // The address of the object store may need the other spelling, with or without `http://`.
    if server.kind == ServerKind::Minio
        && let Some(retry) = registration.with_other_endpoint()
    {
        let answer = invoke(world, server, &retry, &values).await?;
        if confirm_and_record(world, server, &retry, &values, answer).await?.is_ok() {
            return Ok(());
        }
    }

    // The problem quotes the server's answer. One such as "cannot connect to Redis" is not caused
    // by our arguments, so it counts against the server.
    if problem.contains("Redis") {
        return Err(registration_failure(server, &problem));
    }

    // Skip the scenario, and ask the user to put the right arguments into the config file.
    let config_lines = [
        registration.config_lines(ToolPurpose::Register),
        test_call.config_lines(ToolPurpose::Call),
    ]
    .concat();
    Err(server.skip_until_configured(&values.generalize(&problem), config_lines))
}

/// Returns the violation for a registration that went wrong. `problem` is a sentence without its
/// subject, the server: `does not register "acme"`.
fn registration_failure(server: &TenantServer, problem: &str) -> Failure {
    // `titled` ignores a text that is not valid as a title, such as a long answer of the server. So
    // the first call sets a short fallback.
    let message = format!("{server} {problem}");
    server
        .violation(message.clone())
        .titled(&format!("{server} does not register a tenant as expected"))
        .titled(&message)
}

/// Checks that the server has accepted a registration and that a call for the tenant works. Then
/// records the tenant. The inner error says what the server did instead.
async fn confirm_and_record(
    world: &mut World,
    server: &TenantServer,
    invocation: &ToolInvocation,
    values: &PlaceholderValues,
    answer: ToolCallResult,
) -> StepResult<Result<(), String>> {
    let tenant = &values.tenant;
    let ToolCallResult::Done(confirmation) = answer.clone() else {
        return Ok(Err(format!("does not register {tenant:?}: {answer}")));
    };

    let expected = match call_for_tenant(world, server, tenant).await? {
        ToolCallResult::Done(result) if contains(&result, &values.marker) => {
            ExpectedAnswer::Containing(values.marker.clone())
        }
        ToolCallResult::Done(result) => {
            expected_without_marker(world, server, tenant, result).await?
        }
        other => {
            return Ok(Err(format!("has registered {tenant:?}, but a call for it fails: {other}")));
        }
    };

    let arguments = Value::Object(values.fill(&invocation.arguments));
    let updated_server =
        TenantServer { accepted_registration: Some(invocation.clone()), ..server.clone() };
    let state = world.state.get_mut::<TenantsState>();
    state
        .tenants
        .insert(server.tenant_key(tenant), RegisteredTenant { arguments, confirmation, expected });
    state.servers.insert(server.name.clone(), updated_server);
    state.last_attempts.push(RegistrationAttempt {
        server: server.clone(),
        tenant: tenant.clone(),
        answer,
    });
    Ok(Ok(()))
}

/// Decides how later steps recognise a working call for the tenant, if the answer to such a call
/// does not contain the tenant's marker.
async fn expected_without_marker(
    world: &mut World,
    server: &TenantServer,
    tenant: &str,
    first_answer: Value,
) -> StepResult<ExpectedAnswer> {
    // Such an answer proves something only if an unknown tenant gets an error.
    let unknown_tenant_answer = call_for_tenant(world, server, UNKNOWN_TENANT).await?;
    if !matches!(unknown_tenant_answer, ToolCallResult::Refused(_)) {
        let test_call = server.invocation(ToolPurpose::Call)?;
        let problem = format!("answers {} for an unknown tenant too", test_call.tool);
        return Err(
            server.skip_until_configured(&problem, test_call.config_lines(ToolPurpose::Call))
        );
    }

    // Digits may be a time or a process id, which can be the same in two calls and still differ
    // after a restart. So an answer with digits is never expected to stay the same.
    let has_digits = first_answer.to_string().contains(|letter: char| letter.is_ascii_digit());
    if has_digits {
        return Ok(ExpectedAnswer::AnySuccess);
    }

    // If a second call gets the same answer, later calls must get it too.
    match call_for_tenant(world, server, tenant).await? {
        ToolCallResult::Done(second_answer) if second_answer == first_answer => {
            Ok(ExpectedAnswer::Exactly(first_answer))
        }
        _ => Ok(ExpectedAnswer::AnySuccess),
    }
}

/// Registers a tenant at each server that the name stands for. The name `MCP` stands for several.
async fn register_at_each_server(
    world: &mut World,
    server_name: &str,
    tenant: &str,
    text: Option<&str>,
) -> StepResult {
    world.state.get_mut::<TenantsState>().last_attempts.clear();
    for server in ensure_servers_run(world, server_name).await? {
        register_tenant(world, &server, tenant, text).await?;
    }
    Ok(())
}

/// Sends a registration that the server may refuse, and records the answer.
async fn try_to_register(
    world: &mut World,
    server: &TenantServer,
    values: &PlaceholderValues,
) -> StepResult<ToolCallResult> {
    let invocation = server.invocation(ToolPurpose::Register)?;
    let answer = invoke(world, server, &invocation, values).await?;

    let state = world.state.get_mut::<TenantsState>();
    if let ToolCallResult::Done(confirmation) = &answer {
        let tenant = RegisteredTenant {
            arguments: values.fill(&invocation.arguments).into(),
            confirmation: confirmation.clone(),
            expected: ExpectedAnswer::Containing(values.marker.clone()),
        };
        state.tenants.insert(server.tenant_key(&values.tenant), tenant);
    }
    state.last_attempts.push(RegistrationAttempt {
        server: server.clone(),
        tenant: values.tenant.clone(),
        answer: answer.clone(),
    });
    Ok(answer)
}

/// Whether the server accepted a tenant with a warning that it does not give for others.
fn has_warned(world: &World, attempt: &RegistrationAttempt) -> bool {
    let ToolCallResult::Done(answer) = &attempt.answer else { return false };

    let tenants = &world.state.get::<TenantsState>().tenants;
    let other_tenant = tenants
        .iter()
        .find(|(key, _)| key.server == attempt.server.name && key.tenant != attempt.tenant);
    let usual_answer = other_tenant.map_or(&Value::Null, |(_, other)| &other.confirmation);
    has_more_warnings(answer, usual_answer)
}

declare!(the_tenant_is_registered: StartsBackend);
/// Registers a tenant at `postgres`, `minio` or `pdf-generator`. In all these steps, `MCP` stands
/// for each server that can run.
#[given(expr = "the tenant {string} is registered at the {string} server")]
#[when(expr = "the tenant {string} is registered at the {string} server")]
async fn the_tenant_is_registered(
    world: &mut World,
    tenant: String,
    server_name: String,
) -> StepResult {
    register_at_each_server(world, &server_name, &tenant, /* text */ None).await
}

declare!(the_tenant_is_registered_with_the_text: StartsBackend);
/// Registers a tenant with a text that later steps can check. It names the tenant's table or
/// bucket, if it has one.
#[given(expr = "the tenant {string} is registered at the {string} server with the text {string}")]
async fn the_tenant_is_registered_with_the_text(
    world: &mut World,
    tenant: String,
    server_name: String,
    text: String,
) -> StepResult {
    register_at_each_server(world, &server_name, &tenant, Some(&text)).await
}

declare!(the_tenant_is_registered_with_much: StartsBackend);
/// Registers a tenant with a long text full of quotes, emoji, control characters and shell syntax.
#[when(expr = "the tenant {string} is registered at the {string} server with 64 KiB of special \
               characters")]
async fn the_tenant_is_registered_with_much(
    world: &mut World,
    tenant: String,
    server_name: String,
) -> StepResult {
    let text = SPECIAL_CHARACTERS.repeat(LARGE_TEXT_BYTES.div_ceil(SPECIAL_CHARACTERS.len()));
    let end = text.floor_char_boundary(LARGE_TEXT_BYTES);
    register_at_each_server(world, &server_name, &tenant, Some(&text[..end])).await
}

declare!(the_tenant_is_registered_at_once: StartsBackend);
/// Sends the registration to all three servers at the same time. Each must accept it.
#[when(expr = "the tenant {string} is registered at the {string}, {string} and {string} servers \
               at once")]
async fn the_tenant_is_registered_at_once(
    world: &mut World,
    tenant: String,
    first: String,
    second: String,
    third: String,
) -> StepResult {
    world.state.get_mut::<TenantsState>().last_attempts.clear();

    let mut registrations = Vec::new();
    for name in [&first, &second, &third] {
        for server in ensure_servers_run(world, name).await? {
            let invocation = server.invocation(ToolPurpose::Register)?;
            let values = prepare_tenant(world, &server, &tenant, /* text */ None).await?;
            registrations.push(PreparedRegistration { server, invocation, values });
        }
    }

    let client = world.get_or_start_client().await?;
    let mut calls = Vec::new();
    for PreparedRegistration { server, invocation, values } in &registrations {
        let arguments = Value::Object(values.fill(&invocation.arguments));
        calls.push(client.call_tool_at(&server.endpoint, &invocation.tool, arguments));
    }
    let answers = futures::future::try_join_all(calls).await?;

    for (registration, answer) in registrations.iter().zip(answers) {
        let PreparedRegistration { server, invocation, values } = registration;
        let outcome =
            confirm_and_record(world, server, invocation, values, interpret_answer(answer)).await?;
        outcome.map_err(|problem| registration_failure(server, &problem))?;
    }
    Ok(())
}

/// A registration that is ready to be sent: its server and the tenant's backend are running.
struct PreparedRegistration {
    server: TenantServer,
    invocation: ToolInvocation,
    values: PlaceholderValues,
}

declare!(a_client_tries_to_register_these: StartsBackend);
/// Tries to register tenants with unusual names. Needs a table: a name, and how often it is
/// repeated in the full name.
#[when(expr = "a client tries to register these tenants at the {string} server")]
async fn a_client_tries_to_register_these(
    world: &mut World,
    step: &gherkin::Step,
    server_name: String,
) -> StepResult {
    world.state.get_mut::<TenantsState>().last_attempts.clear();

    let mut failures = Vec::new();
    for server in ensure_servers_run(world, &server_name).await? {
        // The first row is the header.
        for row in &table_rows(step)?[1..] {
            let [name, times] = &row[..] else {
                return Err(Failure::broken("a row has a name and how often it is repeated"));
            };
            let times: usize =
                times.parse().map_err(|_| Failure::broken(format!("{times:?} is not a number")))?;

            if let Some(problem) = try_unusual_name(world, &server, name, times).await? {
                failures.push(registration_failure(&server, &problem));
            }
        }
    }
    Failure::all(failures)
}

/// Tries to register a tenant whose id is `name`, repeated `times` times. Returns a problem unless
/// the tenant then works, or is refused without leaving a key behind.
async fn try_unusual_name(
    world: &mut World,
    server: &TenantServer,
    name: &str,
    times: usize,
) -> StepResult<Option<String>> {
    let values = prepare_tenant(world, server, &name.repeat(times), /* text */ None).await?;
    let pattern = server.redis_key("*");
    let keys_before = world.keys(server.database, &pattern).await?.len();

    let answer = try_to_register(world, server, &values).await?;
    if matches!(answer, ToolCallResult::Done(_)) {
        return match call_for_tenant(world, server, &values.tenant).await? {
            ToolCallResult::Done(_) => Ok(None),
            failed_call => {
                Ok(Some(format!("registers {name:?}, but a call for it fails: {failed_call}")))
            }
        };
    }

    let keys_after = world.keys(server.database, &pattern).await?.len();
    if keys_after > keys_before {
        return Ok(Some(format!("refuses {name:?}, but stores a key for it")));
    }
    Ok(None)
}

/// For each registration of the earlier step: Redis must hold this tenant, or the server must have
/// refused it and stored nothing. Fix: In the server's code, store a tenant if and only if its
/// registration succeeds.
#[then("each tenant is stored under its own name, or refused and not stored")]
async fn each_is_kept_or_refused(world: &mut World) -> StepResult {
    let mut failures = Vec::new();
    for RegistrationAttempt { server, tenant, answer } in last_attempts(world)? {
        let shortened: String = tenant.chars().take(SHOWN_NAME_LENGTH).collect();
        let name = format!("{shortened:?}");
        let is_accepted = matches!(answer, ToolCallResult::Done(_));
        let is_stored = stored_tenant(world, &server, &tenant).await?.is_some();

        match (is_accepted, is_stored) {
            (true, true) => world.stage.note(format!("{server} accepts and stores {name}")),
            (false, false) => world.stage.note(format!("{server} does not store {name}: {answer}")),
            (true, false) => {
                let message = format!("{server} registers {name}, but its key is not in Redis");
                failures.push(server.violation(message));
            }
            (false, true) => {
                let message =
                    format!("{server} stores {name} although its registration failed: {answer}");
                let title = format!("{server} stores a tenant although its registration failed");
                failures.push(server.violation(message).titled(&title));
            }
        }
    }
    Failure::all(failures)
}

declare!(a_client_tries_to_register: StartsBackend);
/// Sends a registration that the server may refuse. The tenant's database or object store is
/// unreachable, unless a step gave it one.
#[when(expr = "a client tries to register the tenant {string} at the {string} server")]
async fn a_client_tries_to_register(
    world: &mut World,
    tenant: String,
    server_name: String,
) -> StepResult {
    world.state.get_mut::<TenantsState>().last_attempts.clear();
    for server in ensure_servers_run(world, &server_name).await? {
        let has_backend = world
            .state
            .get::<TenantsState>()
            .chosen_markers
            .contains_key(&server.tenant_key(&tenant));
        let values = if has_backend {
            prepare_tenant(world, &server, &tenant, /* text */ None).await?
        } else {
            PlaceholderValues::unreachable(server.kind, &tenant)
        };
        try_to_register(world, &server, &values).await?;
    }
    Ok(())
}

/// The server must have refused the last registration and must not work for this tenant.
#[then(expr = "it is refused, and the {string} server knows no tenant {string}")]
async fn it_is_refused(world: &mut World, server_name: String, tenant: String) -> StepResult {
    let mut failures = Vec::new();
    for RegistrationAttempt { server, answer, .. } in last_attempts(world)? {
        match answer {
            ToolCallResult::Refused(reason) => world.stage.note(format!("refused: {reason}")),
            other => {
                let failure = server
                    .violation(format!("{server} registers {tenant:?}: {other}"))
                    .titled(&format!("{server} registers {tenant:?}, expected a refusal"));
                failures.push(failure);
            }
        }
    }
    Failure::all(failures)?;

    the_server_knows_no_tenant(world, server_name, tenant).await
}

/// The server must have accepted the last registration with a warning that it is not saved, as
/// while Redis is unavailable.
#[then("the server warns that the tenant is not stored yet")]
async fn it_is_not_kept_yet(world: &mut World) -> StepResult {
    let mut failures = Vec::new();
    for attempt in last_attempts(world)? {
        if !has_warned(world, &attempt) {
            let RegistrationAttempt { server, answer, .. } = attempt;
            let message = format!("without Redis {server} answers a registration with {answer}");
            let title =
                format!("without Redis, {server} does not warn that a tenant is not stored");
            failures.push(server.violation(message).titled(&title));
        }
    }
    Failure::all(failures)
}

/// Redis must not hold the tenant of the last registration, and the server must have answered with
/// an error or a warning. Fix: In the server's code, add a warning to the answer if Redis has not
/// stored the tenant.
#[then("the caller learns that the tenant was not stored")]
async fn the_caller_learns_that_it_was_not_stored(world: &mut World) -> StepResult {
    let mut failures = Vec::new();
    for attempt in last_attempts(world)? {
        let RegistrationAttempt { server, tenant, answer } = &attempt;
        if stored_tenant(world, server, tenant).await?.is_some() {
            return Err(Failure::broken(format!(
                "Redis has stored {tenant:?}; make it refuse writes in an earlier step"
            )));
        }

        if matches!(answer, ToolCallResult::Done(_)) && !has_warned(world, &attempt) {
            let title =
                format!("{server} reports success although Redis has not stored {tenant:?}");
            failures.push(server.violation(format!("{title}: {answer}")).titled(&title));
        } else {
            world.stage.note(format!("{server} answers: {answer}"));
        }
    }
    Failure::all(failures)
}
