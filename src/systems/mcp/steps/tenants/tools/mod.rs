//! Finds a server's tools and their arguments in its answer to `tools/list`. It calls nothing.

use super::backend::port;
use crate::{
    base::redact::names::{Kind, usual_words},
    config_file::mcp::{ServerKind, ToolConfig},
    manifest::words,
    survival::traffic::Tool,
};
use serde_json::{Map, Value, json};

/// Schemas may refer to themselves.
const MAX_DEPTH: usize = 3;
/// A tool with one of these words in its name is never chosen to test a tenant.
const CHANGES: [&str; 10] = [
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

/// What a tool is needed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    Register,
    Call,
}

/// A tool and its arguments, which contain placeholders.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Invocation {
    pub(super) tool: String,
    pub(super) arguments: Map<String, Value>,
}

/// What discovery could not decide, and the lines of the server's config section that decide it.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Undiscovered {
    pub(super) problem: String,
    pub(super) lines: Vec<String>,
}

impl Purpose {
    fn config_key(self) -> &'static str {
        if self == Self::Register { "register:" } else { "call:" }
    }
}

impl Invocation {
    /// The same as lines of the config file.
    pub(super) fn lines(&self, purpose: Purpose) -> Vec<String> {
        let head = [
            purpose.config_key().to_owned(),
            format!("  tool: {}", self.tool),
            "  arguments:".to_owned(),
        ];
        head.into_iter()
            .chain(self.arguments.iter().map(|(name, value)| format!("    {name}: {value}")))
            .collect()
    }

    /// The same with the other spelling of an object store's address. No schema says whether it
    /// starts with `http://`.
    pub(super) fn with_other_endpoint(&self) -> Option<Self> {
        let text = Value::Object(self.arguments.clone()).to_string();
        let (from, to) = [("\"{endpoint}\"", "\"{url}\""), ("\"{url}\"", "\"{endpoint}\"")]
            .into_iter()
            .find(|(from, _)| text.contains(from))?;
        Some(Self {
            tool: self.tool.clone(),
            arguments: serde_json::from_str(&text.replace(from, to)).ok()?,
        })
    }
}

fn has_word(name: &str, wanted: &[&str]) -> bool {
    words(name).iter().any(|word| wanted.contains(&word.as_str()))
}

/// Chooses the tool and fills in its arguments. The config file wins.
pub(super) fn discover(
    tools: &[Tool],
    kind: ServerKind,
    purpose: Purpose,
    config: &ToolConfig,
) -> Result<Invocation, Undiscovered> {
    let candidates = match &config.tool {
        Some(name) => tools.iter().filter(|tool| tool.name == *name).collect(),
        None => candidates(tools, kind, purpose),
    };
    let [tool] = candidates[..] else {
        let job = if purpose == Purpose::Register {
            "registers a tenant"
        } else {
            "shows that a tenant works"
        };
        let problem = match &config.tool {
            Some(name) => format!("has no tool {name}"),
            None => format!("does not reveal which tool {job}"),
        };
        let choices = if candidates.is_empty() { tools.iter().collect() } else { candidates };
        let names: Vec<&str> = choices.iter().map(|tool| tool.name.as_str()).collect();
        let line =
            format!("  tool: {}  # one of: {}", names.first().unwrap_or(&"NAME"), names.join(", "));
        return Err(Undiscovered { problem, lines: vec![purpose.config_key().to_owned(), line] });
    };
    let mut invocation = Invocation {
        tool: tool.name.clone(),
        arguments: Schema { root: &tool.input_schema, kind, purpose }.arguments(),
    };
    invocation.arguments.retain(|name, _| !config.arguments.contains_key(name));
    let unknown: Vec<String> = invocation
        .arguments
        .iter()
        .filter(|(_, value)| is_incomplete(value))
        .map(|(name, _)| name.clone())
        .collect();
    invocation.arguments.extend(config.arguments.clone());
    let problem = if !unknown.is_empty() {
        format!("needs a value for {} in {}", unknown.join(" and "), tool.name)
    } else if !names_tenant(&invocation.arguments) {
        format!("does not reveal which argument of {} takes \"{{tenant}}\"", tool.name)
    } else {
        return Ok(invocation);
    };
    Err(Undiscovered { problem, lines: invocation.lines(purpose) })
}

fn is_incomplete(value: &Value) -> bool {
    value.is_null() || value.as_object().is_some_and(|fields| fields.values().any(is_incomplete))
}

fn names_tenant(arguments: &Map<String, Value>) -> bool {
    arguments.values().any(|value| value.to_string().contains("{tenant}"))
}

fn candidates(tools: &[Tool], kind: ServerKind, purpose: Purpose) -> Vec<&Tool> {
    let (usual, prefixes): (&[&str], &[&str]) = match kind {
        ServerKind::Postgres => (&["list", "tables"], &["postgres", "postgresql", "pg"]),
        ServerKind::Minio => (&["list", "buckets"], &["minio", "s3"]),
        ServerKind::PdfGenerator => (&["generate"], &["pdf"]),
    };
    let usual = if purpose == Purpose::Register { &["register", "tenant"] } else { usual };
    let mut found: Vec<&Tool> = tools
        .iter()
        .filter(|tool| usual.iter().all(|word| has_word(&tool.name, &[word])))
        .collect();
    if found.is_empty() && purpose == Purpose::Call {
        let can_be_called = |tool: &&Tool| {
            let arguments = Schema { root: &tool.input_schema, kind, purpose }.arguments();
            names_tenant(&arguments)
                && !arguments.values().any(is_incomplete)
                && !has_word(&tool.name, &CHANGES)
        };
        found = tools.iter().filter(can_be_called).collect();
    }
    let is_plain = |tool: &&Tool| {
        words(&tool.name)
            .iter()
            .all(|word| usual.contains(&word.as_str()) || prefixes.contains(&word.as_str()))
    };
    if found.iter().any(is_plain) {
        found.retain(is_plain);
    }
    found
}

/// The input schema of a tool.
struct Schema<'a> {
    root: &'a Value,
    kind: ServerKind,
    purpose: Purpose,
}

impl<'a> Schema<'a> {
    /// A required argument whose meaning is unknown is `null`.
    fn arguments(&self) -> Map<String, Value> {
        self.object(self.root, 0)
    }

    /// Follows `$ref`, and takes the type out of an optional one.
    fn resolve(&self, mut schema: &'a Value) -> &'a Value {
        for _ in 0..MAX_DEPTH {
            let referred =
                schema["$ref"].as_str().and_then(|path| self.root.pointer(path.strip_prefix('#')?));
            let mut alternatives = ["anyOf", "oneOf", "allOf"]
                .into_iter()
                .filter_map(|key| schema[key].as_array())
                .flatten();
            schema = referred
                .or_else(|| alternatives.find(|one| one["type"] != "null"))
                .unwrap_or(schema);
        }
        schema
    }

    fn object(&self, schema: &'a Value, depth: usize) -> Map<String, Value> {
        let schema = self.resolve(schema);
        let properties = || schema["properties"].as_object().into_iter().flatten();
        let has_sibling = |wanted: &[&str]| properties().any(|(name, _)| has_word(name, wanted));
        let argument = |(name, declared): (&String, &'a Value)| {
            let required =
                schema["required"].as_array().is_some_and(|names| names.contains(&json!(name)));
            let property = self.resolve(declared);
            let value = if property["properties"].is_object() {
                (required && depth < MAX_DEPTH).then(|| self.object(property, depth + 1).into())
            } else {
                self.scalar(name, property, required, &has_sibling)
            };
            let value = if required {
                value.unwrap_or_else(|| property["enum"][0].clone())
            } else {
                value.filter(|value| *value != declared["default"])?
            };
            Some((name.clone(), value))
        };
        properties().filter_map(argument).collect()
    }

    fn scalar(
        &self,
        name: &str,
        property: &Value,
        required: bool,
        has_sibling: &dyn Fn(&[&str]) -> bool,
    ) -> Option<Value> {
        const TLS: &[&str] = &["secure", "ssl", "tls", "https"];
        let is = |kind: &str| {
            property["type"] == kind
                || property["type"].as_array().is_some_and(|all| all.contains(&json!(kind)))
        };
        let is_text = (is("string") || property["type"].is_null()) && property["enum"].is_null();
        let words = words(name);
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let placeholder = match (words.as_slice(), self.kind) {
            (["tenant"] | ["tenant", "id"], _) if is_text => "{tenant}",
            (["tenant", "name"], _) if required => "{tenant}",
            (["id" | "name"], _) if required && !has_sibling(&["tenant"]) => "{tenant}",
            (_, ServerKind::PdfGenerator) if !required || !is_text => return None,
            (_, ServerKind::PdfGenerator) if self.purpose == Purpose::Call => "sample",
            ([.., last], ServerKind::PdfGenerator)
                if usual_words(&[Kind::Password, Kind::Secret, Kind::Token, Kind::Key])
                    .contains(last) =>
            {
                "{password}"
            }
            (_, ServerKind::PdfGenerator) => "{text}",
            (["schema"] | ["schema", "name"], _) if required => "public",
            _ if self.purpose == Purpose::Call => return None,
            _ if is("boolean") => return has_word(name, TLS).then_some(json!(false)),
            ([.., "port"], _) => {
                return Some(if is_text {
                    json!(port(self.kind).to_string())
                } else {
                    json!(port(self.kind))
                });
            }
            (["sslmode"] | ["ssl", "mode"], _) => "disable",
            _ if !is_text => return None,
            ([.., last], _) if usual_words(&[Kind::Password, Kind::Secret]).contains(last) => {
                "{password}"
            }
            ([.., "secret", "key"] | [.., "secret", "access", "key"], _) => "{password}",
            (
                [.., "user" | "username"]
                | [.., "user", "name"]
                | [.., "access", "key"]
                | [.., "access", "key", "id"],
                _,
            ) => "{user}",
            ([.., "database" | "db" | "dbname"] | [.., "database" | "db", "name"], _) => {
                "{database}"
            }
            ([.., "host" | "hostname"], ServerKind::Postgres) => "{host}",
            ([.., "host" | "hostname" | "endpoint"] | ["end", "point"], _)
                if has_sibling(&["port"]) =>
            {
                "{host}"
            }
            ([.., "endpoint"], ServerKind::Minio) if !has_sibling(TLS) => "{url}",
            ([.., "host" | "hostname" | "endpoint" | "address"], _) => "{endpoint}",
            ([.., "dsn" | "url" | "uri" | "conninfo"] | ["connection", "string"], _)
                if required || !has_sibling(&["host"]) =>
            {
                "{url}"
            }
            ([.., "bucket"] | ["bucket", "name"], _) if required => "{text}",
            (["region"] | ["region", "name"], _) if required => "us-east-1",
            _ => return None,
        };
        Some(json!(placeholder))
    }
}

#[cfg(test)]
mod tests;
