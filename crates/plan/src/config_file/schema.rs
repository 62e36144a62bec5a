//! The JSON Schema of the config file. It is made from the types that read the file, and their
//! comments are its descriptions.

use super::Config;
use schemars::{
    Schema, SchemaGenerator, generate::SchemaSettings, json_schema, transform::RecursiveTransform,
};
use serde_json::json;

/// Returns the schema as JSON in draft 7, which most editors know.
pub fn schema() -> String {
    let settings = SchemaSettings::draft07().with_transform(RecursiveTransform(for_yaml));
    format!("{:#}\n", settings.into_generator().into_root_schema_for::<Config>().as_value())
}

/// Adapts one part of the schema to how people write the YAML file in an editor.
fn for_yaml(schema: &mut Schema) {
    // An editor would insert the defaults, which are only Rust's empty values.
    schema.remove("default");

    let needs_keys = schema.get("required").or(schema.get("anyOf")).is_some();
    // A key with only comments below it is an empty map or list.
    if !needs_keys
        && let Some(kind) = schema.get_mut("type")
        && (*kind == "object" || *kind == "array")
    {
        *kind = json!([kind.clone(), "null"]);
    }
}

/// The schema of a size such as `8 GiB`, or of a number of bytes.
pub(super) fn size(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": ["string", "integer"], "pattern": "^[0-9][0-9.]* *([KMGTPEkmgtpe][Ii]?)?[Bb]?$", "minimum": 0 })
}

/// The schema of a duration such as `15s`.
pub(super) fn duration(_: &mut SchemaGenerator) -> Schema {
    json_schema!({ "type": "string", "pattern": "[0-9] *[A-Za-zµ]|:[0-9]" })
}
