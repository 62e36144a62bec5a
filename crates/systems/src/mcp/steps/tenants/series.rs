//! The step that registers tenants without a pause, so that the checks of outages and lost writes
//! apply to them.

use super::{
    TenantServer,
    answer::{ExpectedAnswer, has_more_warnings, interpret_answer},
    backend::{PlaceholderValues, prepare_tenant},
    registered::register_tenant,
    registered_tenant,
    server::{EACH_SERVER, ensure_servers_run},
    tools::ToolPurpose,
};
use cucumber::given;
use redis_conformance_plan::{config_file::mcp::ServerKind, spec::declare};
use redis_conformance_scenario::steps::{
    Failure, StepResult, World,
    traffic::{self, TOOL_CALLS_PER_SECOND},
};
use redis_conformance_survival::run::clients::RequestPlan;
use redis_conformance_traffic::{
    Client, ToolCallResult,
    application::{NumberedRequest, PendingResponse, Response, numbered},
};
use serde_json::Value;
use std::sync::Arc;

/// The tenant that shows how the server confirms a registration.
const FIRST_TENANT: &str = "first";
const NUMBERED_TENANT: &str = "tenant${n}";

declare!(tenants_keep_registering_at_a_server: StartsBackend, RecordsWrites, NumbersRequests);
/// Registers 10 tenants a second. An answer without a warning is an acknowledged write, which a
/// call for that tenant reads back.
#[given("tenants keep registering at one MCP server")]
async fn tenants_keep_registering_at_a_server(world: &mut World) -> StepResult {
    // A server may open a pool for each tenant, and one PostgreSQL cannot serve so many.
    let servers = ensure_servers_run(world, EACH_SERVER).await?;
    let server = servers.iter().min_by_key(|server| server.kind == ServerKind::Postgres);
    let name = &server.ok_or_else(|| Failure::absent("no MCP server can run"))?.name;

    let server = ensure_servers_run(world, name).await?.remove(0);
    register_tenant(world, &server, FIRST_TENANT, None).await?;
    // The server now has the form of registration that it has accepted.
    let server = ensure_servers_run(world, name).await?.remove(0);
    let first = registered_tenant(world, &server, FIRST_TENANT)?;
    let agent = world.get_or_start_client().await?;

    let backend = prepare_tenant(world, &server, FIRST_TENANT, None).await?;
    let usual_answer = Some(first.confirmation);
    let plan = RequestPlan {
        service: server.to_string(),
        workloads: vec![server.workload.clone()],
        request: numbered_call(
            world,
            &agent,
            &server,
            ToolPurpose::Register,
            backend,
            usual_answer,
        )?,
        per_second: TOOL_CALLS_PER_SECOND,
        only_reads: false,
        timeout: world.stage.default_timeout(),
    };
    let client = Box::pin(traffic::keep_sending(world, plan)).await?;

    let no_backend = PlaceholderValues::unreachable(server.kind, FIRST_TENANT);
    let mut read = numbered_call(world, &agent, &server, ToolPurpose::Call, no_backend, None)?;
    if let ExpectedAnswer::Containing(marker) = first.expected {
        read.expected = Some(marker);
    }
    traffic::read_back_by(&client, read).await
}

/// Returns a call of the tool for the tenant with a number. An answer with more warnings than
/// `usual_answer` is no success.
fn numbered_call(
    world: &World,
    agent: &Arc<Client>,
    server: &TenantServer,
    purpose: ToolPurpose,
    values: PlaceholderValues,
    usual_answer: Option<Value>,
) -> StepResult<NumberedRequest> {
    let invocation = server.invocation(purpose)?;
    let title = format!("{} for {NUMBERED_TENANT}", invocation.tool);
    let agent = Arc::clone(agent);
    let endpoint = server.endpoint.clone();

    let send = move |number: u64| -> PendingResponse {
        let mut values = values.clone();
        values.tenant = numbered(NUMBERED_TENANT, number);
        let arguments = Value::Object(values.fill(&invocation.arguments));
        let (agent, endpoint) = (Arc::clone(&agent), endpoint.clone());
        let (tool, usual_answer) = (invocation.tool.clone(), usual_answer.clone());
        Box::pin(async move {
            let result = agent.call_tool_at(&endpoint, &tool, arguments).await;
            result.map(|result| to_response(result, usual_answer.as_ref()))
        })
    };
    let redactor = world.evidence().redactor().clone();
    Ok(NumberedRequest { title, expected: None, send: Arc::new(send), redactor })
}

fn to_response(result: ToolCallResult, usual_answer: Option<&Value>) -> Response {
    match interpret_answer(result) {
        ToolCallResult::Done(answer)
            if usual_answer.is_some_and(|usual| has_more_warnings(&answer, usual)) =>
        {
            ToolCallResult::Refused(answer.to_string()).into()
        }
        other => other.into(),
    }
}
