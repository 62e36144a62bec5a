//! The `calculator` example server, an MCP (Model Context Protocol) server with a single tool.
//! Unlike the other example servers, it has no tenants and does not use Redis.

use super::server::{Tools, describe_tool, parse_arguments, tool_response, unknown_tool_error};
use async_trait::async_trait;
use rmcp::{
    ErrorData,
    model::{CallToolRequestParams, CallToolResponse, Tool},
    schemars::{self, JsonSchema},
};
use serde::Deserialize;
use serde_json::json;

/// Offers a single tool, `sum`.
#[derive(Clone, Copy)]
pub(crate) struct Calculator;

#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct SumArguments {
    numbers: Vec<f64>,
}

#[async_trait]
impl Tools for Calculator {
    fn list(&self) -> Result<Vec<Tool>, ErrorData> {
        Ok(vec![describe_tool::<SumArguments>("sum", "Adds numbers.")?])
    }

    async fn call(&self, request: CallToolRequestParams) -> Result<CallToolResponse, ErrorData> {
        if request.name != "sum" {
            return Err(unknown_tool_error(&request.name));
        }

        let SumArguments { numbers } = parse_arguments(request.arguments)?;
        let sum: f64 = numbers.iter().sum();
        Ok(tool_response(Ok(json!({ "sum": sum }))))
    }
}
