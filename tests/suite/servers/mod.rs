//! The servers that scenarios need, each against a real Redis on this machine.

mod cache_client;
mod dispatcher;
#[path = "../../support/mcp.rs"]
mod mcp;
mod mcp_server;
mod object_store;
mod processes;
mod redis;
