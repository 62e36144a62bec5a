//! MCP servers that keep their tenants in one Redis with a volume claim.
//!
//! This is a built-in system. An MCP (Model Context Protocol) server offers tools to AI assistants.
//! A tenant is a customer that is registered with a server, together with its own database, object
//! store or template.

mod mutants;
mod object_store;
mod servers;
mod steps;
mod workloads;

use redis_conformance_plan::{
    built_in::{BuiltIn, GenericMutants},
    example_server::ExampleServer,
};

/// Describes this system to the code that runs scenarios.
pub(super) const SYSTEM: BuiltIn = BuiltIn {
    files: &["REDIS_DATABASE_PATTERN.md", steps::TEMPLATE_PATH],
    topics: &[
        (
            "MCP servers and their databases",
            &["mcp/steps/databases.rs", "mcp/steps/tables.rs", "mcp/steps/template.rs"],
        ),
        (
            "Tenants of MCP servers",
            &[
                "clients have written tenants to databases 0, 1 and 2",
                "tenants keep registering",
                "mcp/steps/tenants/",
            ],
        ),
    ],
    servers: &[MCP_SERVER, OBJECT_STORE],
    backend_images: &[DATABASE_IMAGE],
    mutants: &[mutants::persistence::MUTANTS, mutants::tenants::MUTANTS],
    generic_mutants: GenericMutants::All,
    tour: &[
        ("MCP-P5", "Data on a PersistentVolumeClaim survives a restart"),
        ("MCP-P6", "Without a claim it is lost, although the append-only file is on"),
        (
            "MCP-R2",
            "An MCP server (it offers tools to AI assistants) reloads its tenants from Redis",
        ),
    ],
    related_workloads: workloads::related_workloads,
    started_on_demand: workloads::started_on_demand,
    client_ports: &workloads::DOCUMENTED_PORTS,
    ..BuiltIn::new("mcp", "MCP-")
};

/// The image of a tenant's database.
const DATABASE_IMAGE: &str = "postgres:15-alpine";

/// The example server that stands in for every MCP server, including those made from the template.
/// Its argument selects which MCP server it plays. That argument is the part of the image name that
/// `*` matches.
pub const MCP_SERVER: ExampleServer = ExampleServer {
    name: "mcp-server",
    program: "mcp-server",
    repository: "mcp-*-server",
    replaces_any_tag: false,
    serve: |arguments| Box::pin(servers::serve(arguments)),
};

/// The example server that stands in for MinIO. It accepts the same arguments.
pub const OBJECT_STORE: ExampleServer = ExampleServer {
    name: "object-store",
    program: "minio",
    repository: "minio/minio",
    replaces_any_tag: true,
    serve: |arguments| Box::pin(object_store::serve(arguments)),
};
