//! Steps about MCP servers: their databases, their template and their tenants.

mod data;
mod databases;
mod tables;
mod template;
mod tenants;

pub(super) use template::TEMPLATE_PATH;
