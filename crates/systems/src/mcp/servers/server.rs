//! The MCP (Model Context Protocol) side of the example servers: the protocol handler, helpers to
//! define tools, and the tools of a server with tenants.
//!
//! A tenant's `Backend` is the database, object store or template that the server uses for it.

use super::{backends::Backend, tenants::Tenants};
use async_trait::async_trait;
use redis_conformance_plan::example_server::error_with_causes;
use rmcp::{
    ErrorData, RoleServer, ServerHandler,
    handler::server::tool::schema_for_input,
    model::{
        CallToolRequestParams, CallToolResponse, CallToolResult, ContentBlock, JsonObject,
        ListToolsResult, PaginatedRequestParams, ServerCapabilities, ServerConfig, Tool,
    },
    schemars::{self, JsonSchema},
    service::RequestContext,
};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::{Value, json};
use std::sync::Arc;

/// The tools of one server.
#[async_trait]
pub(super) trait Tools: Send + Sync {
    /// Answers `tools/list`.
    fn list(&self) -> Result<Vec<Tool>, ErrorData>;

    /// Answers `tools/call`.
    async fn call(&self, request: CallToolRequestParams) -> Result<CallToolResponse, ErrorData>;
}

/// Handles MCP requests. All sessions share its tools.
///
/// It is not generic, because the whole protocol is compiled again for each type of handler.
#[derive(Clone)]
pub(super) struct McpHandler(pub(super) Arc<dyn Tools>);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct TenantArguments {
    tenant_id: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct NoArguments {}

/// Describes a tool whose arguments are of type `T`.
pub(crate) fn describe_tool<T: JsonSchema + 'static>(
    name: &'static str,
    description: &'static str,
) -> Result<Tool, ErrorData> {
    let schema =
        schema_for_input::<T>().map_err(|reason| ErrorData::internal_error(reason, None))?;
    Ok(Tool::new(name, description, schema))
}

/// Parses the arguments of a tool call.
pub(crate) fn parse_arguments<T: DeserializeOwned>(
    raw: Option<JsonObject>,
) -> Result<T, ErrorData> {
    serde_json::from_value(Value::Object(raw.unwrap_or_default()))
        .map_err(|error| ErrorData::invalid_params(error.to_string(), None))
}

/// Returns the error for a call to a tool that does not exist.
pub(crate) fn unknown_tool_error(name: &str) -> ErrorData {
    ErrorData::invalid_params(format!("there is no tool {name:?} here"), None)
}

/// Turns a tool's result into a response. An error becomes a message for the caller.
pub(crate) fn tool_response(result: anyhow::Result<Value>) -> CallToolResponse {
    match result {
        Ok(value) => CallToolResult::structured(value).into(),
        Err(error) => {
            CallToolResult::error(vec![ContentBlock::text(error_with_causes(&error))]).into()
        }
    }
}

impl ServerHandler for McpHandler {
    fn get_info(&self) -> ServerConfig {
        ServerConfig::new(ServerCapabilities::builder().enable_tools().build())
    }

    async fn list_tools(
        &self,
        _: Option<PaginatedRequestParams>,
        _: RequestContext<RoleServer>,
    ) -> Result<ListToolsResult, ErrorData> {
        self.0.list().map(ListToolsResult::with_all_items)
    }

    async fn call_tool(
        &self,
        request: CallToolRequestParams,
        _: RequestContext<RoleServer>,
    ) -> Result<CallToolResponse, ErrorData> {
        self.0.call(request).await
    }
}

#[async_trait]
impl<B: Backend> Tools for Tenants<B> {
    fn list(&self) -> Result<Vec<Tool>, ErrorData> {
        Ok(vec![
            describe_tool::<B::Parameters>(
                "register_tenant",
                "Registers a tenant, or gives one new parameters.",
            )?,
            describe_tool::<NoArguments>("list_tenants", "Names all tenants.")?,
            describe_tool::<TenantArguments>(B::TOOL_NAME, B::TOOL_DESCRIPTION)?,
        ])
    }

    async fn call(&self, request: CallToolRequestParams) -> Result<CallToolResponse, ErrorData> {
        let result = match request.name.as_ref() {
            "register_tenant" => {
                let parameters: B::Parameters = parse_arguments(request.arguments)?;
                let tenant_id = B::tenant(&parameters).to_owned();
                let registration = self.register(parameters).await;
                registration.map(|warning| registration_answer(&tenant_id, warning.as_deref()))
            }
            "list_tenants" => {
                let NoArguments {} = parse_arguments(request.arguments)?;
                Ok(json!({ "tenants": self.ids() }))
            }
            name if name == B::TOOL_NAME => {
                let TenantArguments { tenant_id } = parse_arguments(request.arguments)?;
                let items = self.run_tool(&tenant_id).await;
                items.map(|items| json!({ "tenant_id": tenant_id, "items": items }))
            }
            name => return Err(unknown_tool_error(name)),
        };
        Ok(tool_response(result))
    }
}

/// Builds the answer to `register_tenant`. A warning means that the tenant is not in Redis yet.
fn registration_answer(tenant_id: &str, warning: Option<&str>) -> Value {
    match warning {
        None => json!({ "tenant_id": tenant_id, "persisted": true }),
        Some(warning) => json!({ "tenant_id": tenant_id, "persisted": false, "warning": warning }),
    }
}
