//! Chooses a server's tools and guesses their arguments, from its answer to `tools/list`.
//!
//! The steps that test an MCP (Model Context Protocol) server need two of its tools: one that
//! registers a *tenant* (a customer, with the address of its database or object store, its
//! *backend*), and one that shows that the tenant works.
//!
//! Each server names its tools and arguments differently, so they are recognised by the words in
//! their names. The result contains placeholders such as `{tenant}` and `{host}`, which are filled
//! in for each call. `{text}` becomes the name by which the tenant is recognised in an answer, such
//! as that of its bucket. Nothing here calls a tool.

use super::backend::port;
use redis_conformance_base::redact::names::{SecretKind, usual_words};
use redis_conformance_manifest::words;
use redis_conformance_plan::config_file::mcp::{ServerKind, ToolConfig};
use redis_conformance_traffic::Tool;
use serde_json::{Map, Value, json};

/// How deep nested objects and references are followed. Schemas may refer to themselves.
const MAX_DEPTH: usize = 3;
/// An argument with one of these words in its name turns TLS on or off.
const TLS_WORDS: &[&str] = &["secure", "ssl", "tls", "https"];
/// A tool with one of these words in its name may change data, so it is not guessed to be the one
/// that tests a tenant.
const MUTATING_WORDS: [&str; 10] = [
    "register",
    "unregister",
    "deregister",
    "delete",
    "remove",
    "drop",
    "update",
    "reload",
    "close",
    "clear",
];

/// The job that a tool is needed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ToolPurpose {
    /// To register a tenant.
    Register,
    /// To show that a registered tenant works.
    Call,
}

impl ToolPurpose {
    /// Returns the line that starts the section for this purpose in the config file.
    fn config_key(self) -> &'static str {
        match self {
            Self::Register => "register:",
            Self::Call => "call:",
        }
    }
}

/// A tool and its arguments, which contain placeholders.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct ToolInvocation {
    pub(super) tool: String,
    pub(super) arguments: Map<String, Value>,
}

impl ToolInvocation {
    /// Returns the invocation as lines of the config file.
    pub(super) fn config_lines(&self, purpose: ToolPurpose) -> Vec<String> {
        let mut lines = vec![
            purpose.config_key().to_owned(),
            format!("  tool: {}", self.tool),
            "  arguments:".to_owned(),
        ];
        for (name, value) in &self.arguments {
            lines.push(format!("    {name}: {value}"));
        }
        lines
    }

    /// Returns a copy in which the address of the object store is spelt the other way: as `{url}`
    /// instead of `{endpoint}` (`host:port`), or the reverse. No schema says whether the address
    /// must start with `http://`. Returns `None` if no argument is such an address.
    pub(super) fn with_other_endpoint(&self) -> Option<Self> {
        const ENDPOINT: &str = "\"{endpoint}\"";
        const URL: &str = "\"{url}\"";

        let text = Value::Object(self.arguments.clone()).to_string();
        let swapped = if text.contains(ENDPOINT) {
            text.replace(ENDPOINT, URL)
        } else if text.contains(URL) {
            text.replace(URL, ENDPOINT)
        } else {
            return None;
        };
        Some(Self { tool: self.tool.clone(), arguments: serde_json::from_str(&swapped).ok()? })
    }
}

/// The reason why a tool or an argument could not be discovered.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct DiscoveryError {
    /// A sentence without its subject, the server: `has no tool register_tenant`.
    pub(super) problem: String,
    /// Lines for the server's section of the config file, which the user must adapt.
    pub(super) lines: Vec<String>,
}

/// Chooses the tool and guesses its arguments. The config file overrides both.
pub(super) fn discover_invocation(
    tools: &[Tool],
    kind: ServerKind,
    purpose: ToolPurpose,
    config: &ToolConfig,
) -> Result<ToolInvocation, DiscoveryError> {
    let tool = choose_tool(tools, kind, purpose, config)?;

    let mut arguments = ToolInputSchema { root: &tool.input_schema, kind, purpose }.arguments();
    // An argument that the config file gives needs no guess, so drop those before the check.
    arguments.retain(|name, _| !config.arguments.contains_key(name));
    let unguessed_names: Vec<String> = arguments
        .iter()
        .filter(|(_, value)| is_incomplete(value))
        .map(|(name, _)| name.clone())
        .collect();
    arguments.extend(config.arguments.clone());
    let invocation = ToolInvocation { tool: tool.name.clone(), arguments };

    let problem = if !unguessed_names.is_empty() {
        format!("needs a value for {} in {}", unguessed_names.join(" and "), tool.name)
    } else if !has_tenant_placeholder(&invocation.arguments) {
        format!("does not reveal which argument of {} takes \"{{tenant}}\"", tool.name)
    } else {
        return Ok(invocation);
    };
    Err(DiscoveryError { problem, lines: invocation.config_lines(purpose) })
}

/// Returns the tool that the config file names, or else the only one that fits the purpose.
fn choose_tool<'a>(
    tools: &'a [Tool],
    kind: ServerKind,
    purpose: ToolPurpose,
    config: &ToolConfig,
) -> Result<&'a Tool, DiscoveryError> {
    let candidates: Vec<&Tool> = match &config.tool {
        Some(name) => tools.iter().filter(|tool| tool.name == *name).collect(),
        None => candidate_tools(tools, kind, purpose),
    };
    if let [tool] = candidates[..] {
        return Ok(tool);
    }

    let job = match purpose {
        ToolPurpose::Register => "registers a tenant",
        ToolPurpose::Call => "shows that a tenant works",
    };
    let problem = match &config.tool {
        Some(name) => format!("has no tool {name}"),
        None => format!("does not reveal which tool {job}"),
    };

    let choices = if candidates.is_empty() { tools.iter().collect() } else { candidates };
    let names: Vec<&str> = choices.iter().map(|tool| tool.name.as_str()).collect();
    let suggestion = names.first().unwrap_or(&"NAME");
    let line = format!("  tool: {suggestion}  # one of: {}", names.join(", "));
    Err(DiscoveryError { problem, lines: vec![purpose.config_key().to_owned(), line] })
}

/// Returns the tools that could serve the purpose.
fn candidate_tools(tools: &[Tool], kind: ServerKind, purpose: ToolPurpose) -> Vec<&Tool> {
    let keywords: &[&str] = match (purpose, kind) {
        (ToolPurpose::Register, _) => &["register", "tenant"],
        (ToolPurpose::Call, ServerKind::Postgres) => &["list", "tables"],
        (ToolPurpose::Call, ServerKind::Minio) => &["list", "buckets"],
        (ToolPurpose::Call, ServerKind::PdfGenerator) => &["generate"],
    };
    let prefixes: &[&str] = match kind {
        ServerKind::Postgres => &["postgres", "postgresql", "pg"],
        ServerKind::Minio => &["minio", "s3"],
        ServerKind::PdfGenerator => &["pdf"],
    };

    // Look for the usual name first. To test a tenant, any harmless tool that takes one will do.
    let mut candidates: Vec<&Tool> =
        tools.iter().filter(|tool| has_all_words(&tool.name, keywords)).collect();
    if candidates.is_empty() && purpose == ToolPurpose::Call {
        candidates = tools.iter().filter(|tool| can_test_a_tenant(tool, kind)).collect();
    }

    // Prefer names without extra words: `pg_list_tables` over `list_foreign_tables`.
    let expected_words = [keywords, prefixes].concat();
    if candidates.iter().any(|tool| has_only_words(&tool.name, &expected_words)) {
        candidates.retain(|tool| has_only_words(&tool.name, &expected_words));
    }
    candidates
}

/// Whether the tool takes a tenant, needs no unknown argument, and seems to change nothing.
fn can_test_a_tenant(tool: &Tool, kind: ServerKind) -> bool {
    let arguments =
        ToolInputSchema { root: &tool.input_schema, kind, purpose: ToolPurpose::Call }.arguments();
    let is_complete = !arguments.values().any(is_incomplete);
    let is_harmless = !has_any_word(&tool.name, &MUTATING_WORDS);
    has_tenant_placeholder(&arguments) && is_complete && is_harmless
}

fn has_any_word(name: &str, wanted: &[&str]) -> bool {
    words(name).iter().any(|word| wanted.contains(&word.as_str()))
}

fn has_all_words(name: &str, wanted: &[&str]) -> bool {
    wanted.iter().copied().all(|word| has_any_word(name, &[word]))
}

fn has_only_words(name: &str, allowed: &[&str]) -> bool {
    words(name).iter().all(|word| allowed.contains(&word.as_str()))
}

/// Whether an argument, or one of its fields, is `null` because its value could not be guessed.
fn is_incomplete(value: &Value) -> bool {
    value.is_null() || value.as_object().is_some_and(|fields| fields.values().any(is_incomplete))
}

/// Whether any argument contains the placeholder for the tenant's id.
fn has_tenant_placeholder(arguments: &Map<String, Value>) -> bool {
    arguments.values().any(|value| value.to_string().contains("{tenant}"))
}

/// The input schema of a tool, which is a JSON Schema.
struct ToolInputSchema<'a> {
    root: &'a Value,
    kind: ServerKind,
    purpose: ToolPurpose,
}

impl<'a> ToolInputSchema<'a> {
    /// Guesses the tool's arguments. A required argument whose meaning is unknown is `null`.
    fn arguments(&self) -> Map<String, Value> {
        let depth = 0;
        self.guess_object(self.root, depth)
    }

    /// Follows `$ref`, and unwraps an optional type such as
    /// `anyOf: [{type: string}, {type: null}]`.
    fn resolve(&self, mut schema: &'a Value) -> &'a Value {
        for _ in 0..MAX_DEPTH {
            if let Some(referenced) = self.follow_reference(schema) {
                schema = referenced;
            } else if let Some(alternative) = first_non_null_alternative(schema) {
                schema = alternative;
            }
        }
        schema
    }

    fn follow_reference(&self, schema: &Value) -> Option<&'a Value> {
        let pointer = schema["$ref"].as_str()?.strip_prefix('#')?;
        self.root.pointer(pointer)
    }

    /// Guesses the fields of an object. An optional field is included only if the guess differs
    /// from its default.
    fn guess_object(&self, schema: &'a Value, depth: usize) -> Map<String, Value> {
        let schema = self.resolve(schema);
        let Some(properties) = schema["properties"].as_object() else { return Map::new() };
        let required_names = schema["required"].as_array();

        let mut fields = Map::new();
        for (name, unresolved_schema) in properties {
            let argument = ToolArgument {
                name,
                schema: self.resolve(unresolved_schema),
                is_required: required_names.is_some_and(|names| names.contains(&json!(name))),
                siblings: properties,
            };
            let guess = self.guess_value(&argument, depth);

            if argument.is_required {
                // The fallback is the first allowed value, or `null` if there is no `enum`.
                let value = guess.unwrap_or_else(|| argument.schema["enum"][0].clone());
                fields.insert(name.clone(), value);
            } else if let Some(value) = guess
                && value != unresolved_schema["default"]
            {
                fields.insert(name.clone(), value);
            }
        }
        fields
    }

    /// Guesses one argument, or one field of an argument. Returns `None` if there is no guess.
    fn guess_value(&self, argument: &ToolArgument<'a>, depth: usize) -> Option<Value> {
        let is_object = argument.schema["properties"].is_object();
        if !is_object {
            return self.guess_scalar(argument);
        }

        if argument.is_required && depth < MAX_DEPTH {
            Some(Value::Object(self.guess_object(argument.schema, depth + 1)))
        } else {
            None
        }
    }

    /// Guesses an argument that is not an object, by the words in its name.
    fn guess_scalar(&self, argument: &ToolArgument<'_>) -> Option<Value> {
        let owned_words = words(argument.name);
        let name_words: Vec<&str> = owned_words.iter().map(String::as_str).collect();

        if is_tenant_id(argument, &name_words) {
            return Some(json!("{tenant}"));
        }
        if self.kind == ServerKind::PdfGenerator {
            return guess_for_pdf_generator(argument, &name_words, self.purpose).map(Value::from);
        }
        // This is a schema of PostgreSQL, whose default is `public`.
        if argument.is_required && matches!(name_words[..], ["schema"] | ["schema", "name"]) {
            return Some(json!("public"));
        }

        // Only the registration may tell the server how to reach the tenant's backend.
        match self.purpose {
            ToolPurpose::Register => guess_connection_setting(argument, &name_words, self.kind),
            ToolPurpose::Call => None,
        }
    }
}

/// Returns the first schema under `anyOf`, `oneOf` or `allOf` whose type is not `null`.
fn first_non_null_alternative(schema: &Value) -> Option<&Value> {
    ["anyOf", "oneOf", "allOf"]
        .into_iter()
        .filter_map(|key| schema[key].as_array())
        .flatten()
        .find(|alternative| alternative["type"] != "null")
}

/// One property of an object in a tool's input schema.
struct ToolArgument<'a> {
    name: &'a str,
    /// Its schema, with references resolved.
    schema: &'a Value,
    is_required: bool,
    /// All properties of the same object, including this one.
    siblings: &'a Map<String, Value>,
}

impl ToolArgument<'_> {
    fn has_type(&self, wanted: &str) -> bool {
        match &self.schema["type"] {
            Value::String(name) => name == wanted,
            Value::Array(names) => names.contains(&json!(wanted)),
            _ => false,
        }
    }

    /// Whether the argument accepts any string.
    fn is_text(&self) -> bool {
        let takes_strings = self.has_type("string") || self.schema["type"].is_null();
        takes_strings && self.schema["enum"].is_null()
    }

    /// Whether a property of the same object has one of these words in its name.
    fn has_sibling(&self, wanted: &[&str]) -> bool {
        self.siblings.keys().any(|name| has_any_word(name, wanted))
    }
}

/// Whether the argument takes the tenant's id. Here and below, `name_words` is the argument's name,
/// split into words.
fn is_tenant_id(argument: &ToolArgument<'_>, name_words: &[&str]) -> bool {
    match name_words {
        ["tenant"] | ["tenant", "id"] => argument.is_text(),
        ["tenant", "name"] => argument.is_required,
        // A bare `id` or `name` is the tenant's, unless there is also one such as `tenant_id`.
        ["id" | "name"] => argument.is_required && !argument.has_sibling(&["tenant"]),
        _ => false,
    }
}

/// Guesses an argument of the PDF generator. Only a required argument that accepts any string gets
/// a value.
fn guess_for_pdf_generator(
    argument: &ToolArgument<'_>,
    name_words: &[&str],
    purpose: ToolPurpose,
) -> Option<&'static str> {
    if !argument.is_required || !argument.is_text() {
        return None;
    }
    if purpose == ToolPurpose::Call {
        return Some("sample");
    }

    let secret_words = usual_words(&[
        SecretKind::Password,
        SecretKind::Secret,
        SecretKind::Token,
        SecretKind::Key,
    ]);
    match name_words {
        [.., last] if secret_words.contains(last) => Some("{password}"),
        _ => Some("{text}"),
    }
}

/// Guesses an argument that says how to connect to a database or an object store.
fn guess_connection_setting(
    argument: &ToolArgument<'_>,
    name_words: &[&str],
    kind: ServerKind,
) -> Option<Value> {
    if argument.has_type("boolean") {
        // The tenants' backends do not use TLS.
        return has_any_word(argument.name, TLS_WORDS).then_some(json!(false));
    }

    match name_words {
        [.., "port"] if argument.is_text() => Some(json!(port(kind).to_string())),
        [.., "port"] => Some(json!(port(kind))),
        ["sslmode"] | ["ssl", "mode"] => Some(json!("disable")),
        _ if argument.is_text() => {
            guess_connection_text(argument, name_words, kind).map(Value::from)
        }
        _ => None,
    }
}

/// Guesses a connection setting that accepts any string.
fn guess_connection_text(
    argument: &ToolArgument<'_>,
    name_words: &[&str],
    kind: ServerKind,
) -> Option<&'static str> {
    let password_words = usual_words(&[SecretKind::Password, SecretKind::Secret]);
    let value = match name_words {
        // Credentials
        [.., last] if password_words.contains(last) => "{password}",
        [.., "secret", "key"] | [.., "secret", "access", "key"] => "{password}",
        [.., "user" | "username"] | [.., "user", "name"] => "{user}",
        [.., "access", "key"] | [.., "access", "key", "id"] => "{user}",

        // The address. `{endpoint}` is `host:port`, and `{url}` also has a scheme.
        [.., "host" | "hostname"] if kind == ServerKind::Postgres => "{host}",
        [.., "host" | "hostname" | "endpoint"] | ["end", "point"]
            if argument.has_sibling(&["port"]) =>
        {
            "{host}"
        }
        // Without a switch such as `secure`, only the scheme can say that there is no TLS.
        [.., "endpoint"] if kind == ServerKind::Minio && !argument.has_sibling(TLS_WORDS) => {
            "{url}"
        }
        [.., "host" | "hostname" | "endpoint" | "address"] => "{endpoint}",
        // An optional URL beside a `host` is another way to say the same, so it is left out.
        [.., "dsn" | "url" | "uri" | "conninfo"] | ["connection", "string"]
            if argument.is_required || !argument.has_sibling(&["host"]) =>
        {
            "{url}"
        }

        // The location of the data
        [.., "database" | "db" | "dbname"] | [.., "database" | "db", "name"] => "{database}",
        [.., "bucket"] | ["bucket", "name"] if argument.is_required => "{text}",
        ["region"] | ["region", "name"] if argument.is_required => "us-east-1",
        _ => return None,
    };
    Some(value)
}

#[cfg(test)]
mod tests;
