//! The server without tenants and without Redis.

use super::server::{arguments, tool, tool_response, unknown, with_tools};
use rmcp::{
    ErrorData, RoleServer, ServerHandler,
    model::{CallToolRequestParams, CallToolResponse, ListToolsResult, PaginatedRequestParams, ServerConfig},
    schemars::{self, JsonSchema},
    service::RequestContext,
};
use serde::Deserialize;
use serde_json::json;

/// Adds numbers.
#[derive(Clone, Copy)]
pub(crate) struct Calculator;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Numbers {
    numbers: Vec<f64>,
}

impl ServerHandler for Calculator {
    fn get_info(&self) -> ServerConfig {
        with_tools()
    }

    async fn list_tools(&self, _: Option<PaginatedRequestParams>, _: RequestContext<RoleServer>) -> Result<ListToolsResult, ErrorData> {
        Ok(ListToolsResult::with_all_items(vec![tool::<Numbers>("sum", "Adds numbers.")?]))
    }

    async fn call_tool(&self, request: CallToolRequestParams, _: RequestContext<RoleServer>) -> Result<CallToolResponse, ErrorData> {
        if request.name != "sum" {
            return Err(unknown(&request.name));
        }
        let Numbers { numbers } = arguments(request.arguments)?;
        Ok(tool_response(Ok(json!({ "sum": numbers.iter().sum::<f64>() }))))
    }
}
