//! Registers tenants, and checks what the server answers to that.

use super::{
    Attempt, Register, Server, Tenant,
    answer::{Expected, contains, interpret, warns},
    backend::Values,
    calls::the_server_knows_no_tenant,
    tools::{Invocation, Purpose},
};
use crate::{
    config_file::mcp::ServerKind,
    plan::spec::declare,
    scenario::steps::{Failure, Step, World, phrase::rows},
    survival::traffic::Called,
    systems::mcp::steps::tenants::{backend, calls, server},
};
use cucumber::{gherkin, given, then, when};
use serde_json::Value;

/// Characters with a meaning in JSON, shells, templates and patterns.
const AWKWARD: &str =
    "Grüße, 世界 \u{1f40d} \"quoted\" 'single' \\ {curly} %s $HOME `id` *?[a-z] \t\r\n end";
const LARGE: usize = 64 * 1024;
/// No scenario registers this tenant.
const UNKNOWN: &str = "unregistered";

impl World {
    pub(super) fn registered_tenant(&self, server: &Server, tenant: &str) -> Step<Tenant> {
        let known = self.state.get::<Register>().tenants.get(&server.tenant_key(tenant)).cloned();
        known.ok_or_else(|| {
            Failure::broken(format!("{tenant:?} was not registered by an earlier step"))
        })
    }
}

fn last_attempts(world: &World) -> Step<Vec<Attempt>> {
    Some(world.state.get::<Register>().last.clone())
        .filter(|last| !last.is_empty())
        .ok_or_else(|| Failure::broken("no earlier step registered a tenant"))
}

/// Registers a tenant, which the server must accept and then work for.
pub(super) async fn register_tenant(
    world: &mut World,
    server: &Server,
    tenant: &str,
    text: Option<&str>,
) -> Step {
    let (first, call) = (server.invocation(Purpose::Register)?, server.invocation(Purpose::Call)?);
    let values = backend::tenant_values(world, server, tenant, text).await?;
    let answer = calls::invoke(world, server, &first, &values).await?;
    let Err(problem) = confirm(world, server, &first, &values, answer).await? else {
        return Ok(());
    };
    let is_guess = server.accepted.is_none() && !server.is_example;
    if let Some(second) =
        first.with_other_endpoint().filter(|_| is_guess && server.kind == ServerKind::Minio)
    {
        let answer = calls::invoke(world, server, &second, &values).await?;
        if confirm(world, server, &second, &values, answer).await?.is_ok() {
            return Ok(());
        }
    }
    // Until the server has accepted a tenant, the arguments may be at fault.
    if is_guess && !problem.contains("Redis") {
        let lines = [first.lines(Purpose::Register), call.lines(Purpose::Call)].concat();
        return Err(server.needs_config(&values.generalize(&problem), lines));
    }
    Err(server
        .violation(format!("{server} {problem}"))
        .titled(&format!("{server} does not register a tenant as expected"))
        .titled(&format!("{server} {problem}")))
}

/// Records a tenant that the server has accepted and works for. The inner error says what it did
/// instead.
async fn confirm(
    world: &mut World,
    server: &Server,
    invocation: &Invocation,
    values: &Values,
    answer: Called,
) -> Step<Result<(), String>> {
    let tenant = &values.tenant;
    let Called::Done(confirmation) = answer.clone() else {
        return Ok(Err(format!("does not register {tenant:?}: {answer}")));
    };
    let expected = match calls::call_for(world, server, tenant).await? {
        Called::Done(first) if contains(&first, &values.text) => {
            Expected::Text(values.text.clone())
        }
        Called::Done(first) => expected_without_text(world, server, tenant, first).await?,
        other => {
            return Ok(Err(format!("has registered {tenant:?}, but a call for it fails: {other}")));
        }
    };
    let register = world.state.get_mut::<Register>();
    let arguments = values.fill(&invocation.arguments).into();
    register
        .tenants
        .insert(server.tenant_key(tenant), Tenant { arguments, confirmation, expected });
    register.servers.insert(
        server.name.clone(),
        Server { accepted: Some(invocation.clone()), ..server.clone() },
    );
    register.last.push(Attempt { server: server.clone(), tenant: tenant.clone(), answer });
    Ok(Ok(()))
}

/// An answer that does not show the tenant's backend proves something only if an unknown tenant
/// gets an error.
async fn expected_without_text(
    world: &mut World,
    server: &Server,
    tenant: &str,
    first: Value,
) -> Step<Expected> {
    if !matches!(calls::call_for(world, server, UNKNOWN).await?, Called::Refused(_)) {
        let call = server.invocation(Purpose::Call)?;
        return Err(server.needs_config(
            &format!("answers {} for an unknown tenant too", call.tool),
            call.lines(Purpose::Call),
        ));
    }
    // A time or a process id may be the same in two calls, and differ after a restart.
    let has_digits = first.to_string().contains(|letter: char| letter.is_ascii_digit());
    let is_constant =
        !has_digits && calls::call_for(world, server, tenant).await? == Called::Done(first.clone());
    Ok(if is_constant { Expected::Answer(first) } else { Expected::Success })
}

async fn register_at(world: &mut World, name: &str, tenant: &str, text: Option<&str>) -> Step {
    world.state.get_mut::<Register>().last.clear();
    for server in server::running_servers(world, name).await? {
        register_tenant(world, &server, tenant, text).await?;
    }
    Ok(())
}

/// Sends a registration and records the answer.
async fn try_to_register(world: &mut World, server: &Server, values: &Values) -> Step<Called> {
    let invocation = server.invocation(Purpose::Register)?;
    let answer = calls::invoke(world, server, &invocation, values).await?;
    if let Called::Done(confirmation) = answer.clone() {
        let tenant = Tenant {
            arguments: values.fill(&invocation.arguments).into(),
            confirmation,
            expected: Expected::Text(values.text.clone()),
        };
        world.state.get_mut::<Register>().tenants.insert(server.tenant_key(&values.tenant), tenant);
    }
    world.state.get_mut::<Register>().last.push(Attempt {
        server: server.clone(),
        tenant: values.tenant.clone(),
        answer: answer.clone(),
    });
    Ok(answer)
}

/// Whether the server accepted a tenant with a warning that it does not give for others.
fn has_warned(world: &World, Attempt { server, tenant, answer }: &Attempt) -> bool {
    let usual = world
        .state
        .get::<Register>()
        .tenants
        .iter()
        .find(|((name, other), _)| *name == server.name && other != tenant);
    let usual = usual.map_or(&Value::Null, |(_, other)| &other.confirmation);
    matches!(answer, Called::Done(answer) if warns(answer, usual))
}

declare!(the_tenant_is_registered: StartsBackend);
/// Registers a tenant at `postgres`, `minio` or `pdf-generator`. In all these steps, `MCP` stands
/// for each server that can run.
#[given(expr = "the tenant {string} is registered at the {string} server")]
#[when(expr = "the tenant {string} is registered at the {string} server")]
async fn the_tenant_is_registered(world: &mut World, tenant: String, server: String) -> Step {
    register_at(world, &server, &tenant, None).await
}

declare!(the_tenant_is_registered_with_the_text: StartsBackend);
/// Registers a tenant with a text that later steps can check. It names the tenant's table or
/// bucket, if it has one.
#[given(expr = "the tenant {string} is registered at the {string} server with the text {string}")]
async fn the_tenant_is_registered_with_the_text(
    world: &mut World,
    tenant: String,
    server: String,
    text: String,
) -> Step {
    register_at(world, &server, &tenant, Some(&text)).await
}

declare!(the_tenant_is_registered_with_much: StartsBackend);
/// Registers a tenant with a long text full of quotes, emoji, control characters and shell syntax.
#[when(expr = "the tenant {string} is registered at the {string} server with 64 KiB of special \
               characters")]
async fn the_tenant_is_registered_with_much(
    world: &mut World,
    tenant: String,
    server: String,
) -> Step {
    let text = AWKWARD.repeat(LARGE.div_ceil(AWKWARD.len()));
    register_at(world, &server, &tenant, Some(&text[..text.floor_char_boundary(LARGE)])).await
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
) -> Step {
    world.state.get_mut::<Register>().last.clear();
    let mut requests = Vec::new();
    for name in [&first, &second, &third] {
        for server in server::running_servers(world, name).await? {
            requests.push((
                server.invocation(Purpose::Register)?,
                backend::tenant_values(world, &server, &tenant, None).await?,
                server,
            ));
        }
    }
    let client = world.client().await?;
    let calls = requests.iter().map(|(invocation, values, server)| {
        client.call_tool_at(
            &server.endpoint,
            &invocation.tool,
            values.fill(&invocation.arguments).into(),
        )
    });
    for ((invocation, values, server), answer) in
        requests.iter().zip(futures::future::try_join_all(calls).await?)
    {
        confirm(world, server, invocation, values, interpret(answer)).await?.map_err(
            |problem| {
                server
                    .violation(format!("{server} {problem}"))
                    .titled(&format!("{server} does not register a tenant as expected"))
                    .titled(&format!("{server} {problem}"))
            },
        )?;
    }
    Ok(())
}

declare!(a_client_tries_to_register_these: StartsBackend);
/// Tries to register tenants with unusual names. Needs a table: a name, and how often it is
/// repeated in the full name.
#[when(expr = "a client tries to register these tenants at the {string} server")]
async fn a_client_tries_to_register_these(
    world: &mut World,
    step: &gherkin::Step,
    server: String,
) -> Step {
    world.state.get_mut::<Register>().last.clear();
    let mut failures = Vec::new();
    for server in server::running_servers(world, &server).await? {
        for row in &rows(step)?[1..] {
            let [name, times] = &row[..] else {
                return Err(Failure::broken("a row has a name and how often it is repeated"));
            };
            let times =
                times.parse().map_err(|_| Failure::broken(format!("{times:?} is not a number")))?;
            let values = backend::tenant_values(world, &server, &name.repeat(times), None).await?;
            let before = world.keys(server.database, &server.key("*")).await?.len();
            let answer = try_to_register(world, &server, &values).await?;
            let problem = match answer {
                Called::Done(_) => match calls::call_for(world, &server, &values.tenant).await? {
                    Called::Done(_) => None,
                    call => Some(format!("registers {name:?}, but a call for it fails: {call}")),
                },
                _ => (world.keys(server.database, &server.key("*")).await?.len() > before)
                    .then(|| format!("refuses {name:?}, but stores a key for it")),
            };
            if let Some(problem) = problem {
                failures.push(
                    server
                        .violation(format!("{server} {problem}"))
                        .titled(&format!("{server} does not register a tenant as expected"))
                        .titled(&format!("{server} {problem}")),
                );
            }
        }
    }
    Failure::all(failures)
}

/// For each registration of the earlier step: Redis must hold this tenant, or the server must have
/// refused it and stored nothing. Fix: In the server's code, store a tenant if and only if its
/// registration succeeds.
#[then("each tenant is stored under its own name, or refused and not stored")]
async fn each_is_kept_or_refused(world: &mut World) -> Step {
    let mut failures = Vec::new();
    for Attempt { server, tenant, answer } in last_attempts(world)? {
        let name = format!("{:?}", tenant.chars().take(20).collect::<String>());
        match (&answer, world.stored_tenant(&server, &tenant).await?) {
            (Called::Done(_), Some(_)) => {
                world.stage.note(format!("{server} accepts and stores {name}"));
            }
            (Called::Done(_), None) => failures.push(
                server.violation(format!("{server} registers {name}, but its key is not in Redis")),
            ),
            (_, Some(_)) => failures.push(
                server
                    .violation(format!(
                        "{server} stores {name} although its registration failed: {answer}"
                    ))
                    .titled(&format!("{server} stores a tenant although its registration failed")),
            ),
            (_, None) => world.stage.note(format!("{server} does not store {name}: {answer}")),
        }
    }
    Failure::all(failures)
}

declare!(a_client_tries_to_register: StartsBackend);
/// Sends a registration that the server may refuse. The tenant's database or object store is
/// unreachable, unless a step gave it one.
#[when(expr = "a client tries to register the tenant {string} at the {string} server")]
async fn a_client_tries_to_register(world: &mut World, tenant: String, server: String) -> Step {
    world.state.get_mut::<Register>().last.clear();
    for server in server::running_servers(world, &server).await? {
        let has_backend =
            world.state.get::<Register>().texts.contains_key(&server.tenant_key(&tenant));
        let values = if has_backend {
            backend::tenant_values(world, &server, &tenant, None).await?
        } else {
            Values::unreachable(server.kind, &tenant)
        };
        try_to_register(world, &server, &values).await?;
    }
    Ok(())
}

/// The server must have refused the last registration and must not work for this tenant.
#[then(expr = "it is refused, and the {string} server knows no tenant {string}")]
async fn it_is_refused(world: &mut World, server: String, tenant: String) -> Step {
    let mut failures = Vec::new();
    for Attempt { server, answer, .. } in last_attempts(world)? {
        match answer {
            Called::Refused(reason) => world.stage.note(format!("refused: {reason}")),
            other => failures.push(
                server
                    .violation(format!("{server} registers {tenant:?}: {other}"))
                    .titled(&format!("{server} registers {tenant:?}, expected a refusal")),
            ),
        }
    }
    Failure::all(failures)?;
    the_server_knows_no_tenant(world, server, tenant).await
}

/// The server must have accepted the last registration with a warning that it is not saved, as
/// while Redis is unavailable.
#[then("the server warns that the tenant is not stored yet")]
async fn it_is_not_kept_yet(world: &mut World) -> Step {
    let attempts = last_attempts(world)?;
    let silent = attempts.iter().filter(|attempt| !has_warned(world, attempt));
    Failure::all(silent.map(|Attempt { server, answer, .. }| {
        server
            .violation(format!("without Redis {server} answers a registration with {answer}"))
            .titled(&format!("without Redis, {server} does not warn that a tenant is not stored"))
    }))
}

/// Redis must not hold the tenant of the last registration, and the server must have answered with
/// an error or a warning. Fix: In the server's code, add a warning to the answer if Redis has not
/// stored the tenant.
#[then("the caller learns that the tenant was not stored")]
async fn the_caller_learns_that_it_was_not_stored(world: &mut World) -> Step {
    let mut failures = Vec::new();
    for attempt in last_attempts(world)? {
        let Attempt { server, tenant, answer } = &attempt;
        if world.stored_tenant(server, tenant).await?.is_some() {
            return Err(Failure::broken(format!(
                "Redis has stored {tenant:?}; make it refuse writes in an earlier step"
            )));
        }
        if matches!(answer, Called::Done(_)) && !has_warned(world, &attempt) {
            failures.push(
                server
                    .violation(format!(
                        "{server} reports success although Redis has not stored {tenant:?}: \
                         {answer}"
                    ))
                    .titled(&format!(
                        "{server} reports success although Redis has not stored {tenant:?}"
                    )),
            );
            continue;
        }
        world.stage.note(format!("{server} answers: {answer}"));
    }
    Failure::all(failures)
}
