//! Reads the `mcp` section of the config file, for the built-in system that tests MCP (Model
//! Context Protocol) servers. The section says how to use a server where its `tools/list` does not
//! reveal that.

use super::nullable;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Deserializer, de::Error as _};
use serde_json::{Map, Value};
use std::collections::BTreeMap;

/// The names that may stand in braces in arguments and variables.
pub const PLACEHOLDERS: [&str; 10] =
    ["tenant", "TENANT", "host", "port", "endpoint", "url", "database", "user", "password", "text"];

/// A server that the documents name.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ServerKind {
    /// Each tenant has a PostgreSQL database.
    Postgres,
    /// Each tenant has an object store.
    Minio,
    /// Tenants have no backend. Servers made from the template are of this kind too.
    PdfGenerator,
}

/// The settings of all servers.
pub type McpConfig = BTreeMap<ServerKind, ServerConfig>;

/// Returns the schema of the section, with its keys limited to the known servers. The usual schema
/// of a map would allow any key.
pub(super) fn schema(generator: &mut SchemaGenerator) -> Schema {
    let mut schema = generator.subschema_for::<McpConfig>();
    schema.insert("propertyNames".into(), generator.subschema_for::<ServerKind>().into());
    schema
}

/// How to use one server. What is left out is discovered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ServerConfig {
    /// The path of the MCP endpoint.
    pub path: Option<String>,
    /// HTTP headers for every request.
    #[serde(deserialize_with = "nullable::value")]
    pub headers: BTreeMap<String, String>,
    /// The tool that registers a tenant.
    #[serde(deserialize_with = "nullable::value")]
    pub register: ToolConfig,
    /// A tool that works only for a registered tenant.
    #[serde(deserialize_with = "nullable::value")]
    pub call: ToolConfig,
    /// The environment variables that define one tenant.
    #[serde(deserialize_with = "templates")]
    pub environment: Map<String, Value>,
}

/// A tool, and arguments that replace or add to the discovered ones.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ToolConfig {
    /// Its name.
    pub tool: Option<String>,
    /// Values may contain placeholders.
    #[serde(deserialize_with = "templates")]
    pub arguments: Map<String, Value>,
}

/// Reads a map and checks the placeholders in it. A misspelt placeholder would reach the server as
/// text, and the server would get the blame.
fn templates<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Map<String, Value>, D::Error> {
    let templates: Map<String, Value> = nullable::value(deserializer)?;
    let text = Value::Object(templates.clone()).to_string();

    // YAML reads an unquoted `{tenant}` as a map with one key and no value.
    if let Some(name) =
        PLACEHOLDERS.iter().find(|name| text.contains(&format!(":{{\"{name}\":null}}")))
    {
        return Err(D::Error::custom(format!("the placeholder needs quotes: \"{{{name}}}\"")));
    }

    let mut in_braces = text.split('{').filter_map(|rest| Some(rest.split_once('}')?.0));
    match in_braces.find(|name| is_word(name) && !PLACEHOLDERS.contains(name)) {
        Some(name) => Err(D::Error::custom(format!(
            "unknown placeholder {{{name}}}, expected one of {}",
            PLACEHOLDERS.join(", ")
        ))),
        None => Ok(templates),
    }
}

fn is_word(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|letter| letter.is_ascii_alphabetic() || letter == '_')
}
