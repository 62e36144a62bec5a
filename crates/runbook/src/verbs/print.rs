//! The output formats of `kubectl get -o`: JSON, YAML, names and JSONPath. The `table` module
//! renders tables.

use super::{CallError, jsonpath::JsonPathTemplate, select::SelectedObject, yaml};
use serde::Serialize;
use serde_json::{Value, json, ser::PrettyFormatter};

/// The output format that `-o` asks for.
#[derive(Debug)]
pub(super) enum OutputFormat {
    /// A table, which is the default.
    Table {
        /// Whether to show the extra columns of `-o wide`.
        wide: bool,
    },
    /// `-o json`.
    Json,
    /// `-o yaml`.
    Yaml,
    /// `-o name`.
    Name,
    /// `-o jsonpath=…`: the template's text, and the parsed template.
    JsonPath(String, JsonPathTemplate),
}

impl OutputFormat {
    /// Parses the value of `-o`.
    pub(super) fn parse(output: Option<&str>) -> Result<Self, CallError> {
        match output {
            None | Some("") => Ok(Self::Table { wide: false }),
            Some("wide") => Ok(Self::Table { wide: true }),
            Some("json") => Ok(Self::Json),
            Some("yaml") => Ok(Self::Yaml),
            Some("name") => Ok(Self::Name),
            Some(other) => match other.strip_prefix("jsonpath=") {
                Some(source) => Self::parse_jsonpath(source),
                None => Err(CallError::Unsupported {
                    what: format!("-o {}", other.split('=').next().unwrap_or(other)),
                    instead: String::from("it prints json, yaml, name, wide and jsonpath=…"),
                }),
            },
        }
    }

    fn parse_jsonpath(source: &str) -> Result<Self, CallError> {
        let template = JsonPathTemplate::parse(source).map_err(|error| {
            CallError::error(format!("error parsing jsonpath {source}, {error}"))
        })?;
        Ok(Self::JsonPath(source.to_owned(), template))
    }

    /// Renders the objects in this format. Returns `None` if the format is a table.
    ///
    /// `names_one_object` is whether the command line asked for exactly one object by name.
    pub(super) fn render(
        &self,
        objects: &[SelectedObject],
        names_one_object: bool,
    ) -> Result<Option<String>, CallError> {
        let document = || object_or_list(objects, names_one_object);
        let text = match self {
            Self::Table { .. } => return Ok(None),
            Self::Json => pretty_json(&document()),
            Self::Yaml => yaml::to_yaml(&document()),
            Self::Name => objects.iter().map(|selected| selected.label() + "\n").collect(),
            Self::JsonPath(source, template) => {
                template.render(&document()).map_err(|error| jsonpath_error(source, &error))?
            }
        };
        Ok(Some(text))
    }
}

/// Returns the object itself if it was asked for by name, and otherwise a `List` of the objects.
fn object_or_list(objects: &[SelectedObject], names_one_object: bool) -> Value {
    if names_one_object && let [only] = objects {
        return only.object.clone();
    }

    let items: Vec<_> = objects.iter().map(|selected| selected.object.clone()).collect();
    json!({
        "apiVersion": "v1",
        "items": items,
        "kind": "List",
        "metadata": { "resourceVersion": "" },
    })
}

fn jsonpath_error(source: &str, error: &str) -> CallError {
    CallError::error(format!(
        "error executing jsonpath \"{source}\": Error executing template: {error}. The template \
         was:\n\t{source}"
    ))
}

/// Formats JSON with an indent of four spaces, as `kubectl` does.
pub(super) fn pretty_json(value: &Value) -> String {
    let mut bytes = Vec::new();
    let mut serializer =
        serde_json::Serializer::with_formatter(&mut bytes, PrettyFormatter::with_indent(b"    "));
    match value.serialize(&mut serializer) {
        Ok(()) => String::from_utf8_lossy(&bytes).into_owned() + "\n",
        // Serializing a `Value` into memory cannot fail. If it did, the compact form is equivalent.
        Err(_) => value.to_string(),
    }
}
