//! The tools of a server with tenants, over MCP.

use super::{backends::Backend, tenants::Tenants};
use crate::plan::example_server::causes;
use async_trait::async_trait;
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

/// What a server offers.
#[async_trait]
pub(super) trait Tools: Send + Sync {
    fn list(&self) -> Result<Vec<Tool>, ErrorData>;

    async fn call(&self, request: CallToolRequestParams) -> Result<CallToolResponse, ErrorData>;
}

/// Shares its tools with every session. It is not generic, because all of the protocol is compiled for each type of handler.
#[derive(Clone)]
pub(super) struct Server(pub(super) Arc<dyn Tools>);

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct OfTenant {
    tenant_id: String,
}

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Nothing {}

/// A tool whose arguments are of that type.
pub(crate) fn tool<T: JsonSchema + 'static>(
    name: &'static str,
    description: &'static str,
) -> Result<Tool, ErrorData> {
    let schema =
        schema_for_input::<T>().map_err(|reason| ErrorData::internal_error(reason, None))?;
    Ok(Tool::new(name, description, schema))
}

/// The arguments of a call.
pub(crate) fn arguments<T: DeserializeOwned>(given: Option<JsonObject>) -> Result<T, ErrorData> {
    serde_json::from_value(Value::Object(given.unwrap_or_default()))
        .map_err(|error| ErrorData::invalid_params(error.to_string(), None))
}

/// The error for a tool that is not there.
pub(crate) fn unknown(name: &str) -> ErrorData {
    ErrorData::invalid_params(format!("there is no tool {name:?} here"), None)
}

/// A tool that did its work, or says to its caller why it could not.
pub(crate) fn tool_response(result: anyhow::Result<Value>) -> CallToolResponse {
    match result {
        Ok(value) => CallToolResult::structured(value).into(),
        Err(error) => CallToolResult::error(vec![ContentBlock::text(causes(&error))]).into(),
    }
}

impl ServerHandler for Server {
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
impl<F: Backend> Tools for Tenants<F> {
    fn list(&self) -> Result<Vec<Tool>, ErrorData> {
        Ok(vec![
            tool::<F::Parameters>(
                "register_tenant",
                "Registers a tenant, or gives one new parameters.",
            )?,
            tool::<Nothing>("list_tenants", "Names all tenants.")?,
            tool::<OfTenant>(F::TOOL.0, F::TOOL.1)?,
        ])
    }

    async fn call(&self, request: CallToolRequestParams) -> Result<CallToolResponse, ErrorData> {
        let given = request.arguments;
        Ok(match request.name.as_ref() {
            "register_tenant" => {
                let parameters: F::Parameters = arguments(given)?;
                let id = F::tenant(&parameters).to_owned();
                tool_response(self.register(parameters).await.map(|warning| match warning {
                    None => json!({ "tenant_id": id, "persisted": true }),
                    Some(warning) => {
                        json!({ "tenant_id": id, "persisted": false, "warning": warning })
                    }
                }))
            }
            "list_tenants" => {
                let Nothing {} = arguments(given)?;
                tool_response(Ok(json!({ "tenants": self.names() })))
            }
            name if name == F::TOOL.0 => {
                let OfTenant { tenant_id } = arguments(given)?;
                tool_response(
                    self.work(&tenant_id)
                        .await
                        .map(|items| json!({ "tenant_id": tenant_id, "items": items })),
                )
            }
            name => return Err(unknown(name)),
        })
    }
}
