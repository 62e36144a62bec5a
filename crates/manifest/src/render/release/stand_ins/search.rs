//! Finds the value that an error of Helm is about, and proposes stand-ins for it. A "marker" is a
//! stand-in whose text can be found again in the rendered objects.
//!
//! The error comes either from the chart's `values.schema.json` or from a template. The caller adds
//! the proposed stand-in and runs Helm again, until the chart renders or no proposal is left.

use super::{
    STAND_IN_PREFIX, ValueStandIn, actions, actions::TemplateAction, in_top_chart, is_password_at,
};
use crate::{
    object::{files, json::list, pointer},
    render::{
        release::{chart::Chart, values, values::key_to_pointer},
        secrets::STAND_IN_PASSWORD,
    },
};
use redis_conformance_base::trust::Trust;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

/// How many stand-ins are tried for one chart. Each costs a run of Helm.
const MAX_TRIALS: usize = 40;
/// The length of the second marker that is tried for a value, in case the first is too short.
const LONG_MARKER_LENGTH: usize = 32;
/// A marker is not longer than this, whatever `minLength` the schema has.
const MAX_MARKER_LENGTH: u64 = 256;
/// The shortest part of a check's message that counts as quoted in an error. A shorter one may be
/// there by chance.
const MIN_QUOTED_LENGTH: usize = 4;

/// The state of the search for the stand-ins of one chart.
pub(in crate::render::release) struct StandInSearch<'c> {
    chart: &'c Chart,
    /// The user's values merged over the defaults.
    values: Value,
    /// For the chart and each subchart, the JSON pointer to its values (such as `/redis`) and its
    /// schema.
    schemas: Vec<(String, Value)>,
    /// The documents in which the chart shows example values.
    examples: Vec<Value>,
    /// The template actions, `{{ … }}`, that call `required` or `fail`.
    checks: Vec<TemplateAction<'c>>,
    /// The proposals that are still to be tried, for each value that has got a stand-in.
    untried: BTreeMap<String, std::vec::IntoIter<StandInProposal>>,
    /// The number of stand-ins that were asked for so far.
    trials: usize,
}

/// A value that an error may be about.
struct SuspectValue {
    /// The JSON pointer to the value.
    pointer: String,
    /// Whether the chart needs exactly this value, so that no other would do.
    is_required: bool,
}

struct StandInProposal {
    value: Value,
    /// Whether the value is a text that can be found again in the rendered objects.
    is_marker: bool,
}

impl StandInProposal {
    fn plain(value: Value) -> Self {
        Self { value, is_marker: false }
    }

    /// Proposes a marker: `text`, padded with `x` up to `length`.
    fn marker(text: &str, length: usize) -> Self {
        Self { value: json!(format!("{text:x<length$}")), is_marker: true }
    }
}

impl<'c> StandInSearch<'c> {
    pub(in crate::render::release) fn new(chart: &'c Chart, values: Value, trust: &Trust) -> Self {
        let checks = chart
            .templates()
            .into_iter()
            .flat_map(actions::parse)
            .filter(|action| action.calls(&["required", "fail"]))
            .collect();
        let examples = read_examples(chart, trust);

        Self {
            chart,
            values,
            schemas: chart.schemas(),
            examples,
            checks,
            untried: BTreeMap::new(),
            trials: 0,
        }
    }

    /// Returns the next stand-in that may remove this error of Helm. `None` ends the search.
    pub(in crate::render::release) fn next_stand_in(
        &mut self,
        error: &str,
    ) -> Option<ValueStandIn> {
        self.trials += 1;
        if self.trials > MAX_TRIALS {
            return None;
        }

        let mut suspects = if error.contains("schema(s)") {
            self.suspects_in_schema_error(error)
        } else {
            self.suspects_in_template_error(error)
        };
        suspects.retain(|suspect| self.is_unset(&suspect.pointer));
        // Required values come first (`false` sorts first), and then passwords. If the chart asks
        // for `password` or `existingSecret`, a made-up password changes the least.
        suspects.sort_by_key(|suspect| (!suspect.is_required, !is_password_at(&suspect.pointer)));

        for SuspectValue { pointer: json_pointer, is_required } in suspects {
            // A value gets its list of proposals the first time. If it is a suspect again, its last
            // stand-in did not help, and the next one on that list is taken.
            let proposals = self.proposals(&json_pointer).into_iter();
            let untried = self.untried.entry(json_pointer.clone()).or_insert(proposals);
            if let Some(StandInProposal { value, is_marker }) = untried.next() {
                return Some(ValueStandIn { pointer: json_pointer, value, is_marker, is_required });
            }
        }
        None
    }

    /// Whether a value is missing or empty, and can be set without replacing a value above it. With
    /// `auth: false`, setting `auth.password` would replace `auth`.
    fn is_unset(&self, json_pointer: &str) -> bool {
        if pointer::get(&self.values, json_pointer).is_some_and(is_filled) {
            return false;
        }

        let ancestors =
            std::iter::successors(pointer::parent(json_pointer), |child| pointer::parent(child));
        ancestors
            .filter_map(|ancestor| pointer::get(&self.values, ancestor))
            .all(|value| value.is_object() || value.is_null())
    }

    /// Returns the values that the failed action uses, or that its message names.
    fn suspects_in_template_error(&self, error: &str) -> Vec<SuspectValue> {
        let locations: Vec<(PathBuf, usize)> =
            error.split([' ', '(', ')']).filter_map(parse_file_and_line).collect();
        let Some((outermost_template, _)) = locations.first() else { return Vec::new() };
        let prefix = values_prefix(outermost_template);
        // Helm uses these words for a failed `required` or `fail`, which this file calls a check.
        let is_failed_check = error.contains("execution error");

        let mut suspects: Vec<SuspectValue> = Vec::new();
        for (file, line) in &locations {
            let text = self.chart.file(file).map_or_default(|(_, text)| text);
            for action in actions::parse(&text) {
                if action.lines.contains(line) {
                    suspects.extend(self.suspects_in_action(&action, &prefix, is_failed_check));
                }
            }
        }
        if !is_failed_check {
            return suspects;
        }

        // Helm names the outermost template, but the check may be in a helper that it includes.
        // Find the check by its message.
        for action in &self.checks {
            if action.strings().any(|message| is_quoted_in(error, message)) {
                suspects.extend(self.suspects_in_action(action, &prefix, is_failed_check));
            }
        }

        // The message may name values, as in `set auth.password or auth.existingSecret`.
        for word in error.split(|letter: char| !letter.is_alphanumeric() && !"._-".contains(letter))
        {
            let key = word.trim_matches('.').trim_start_matches("Values.");
            let json_pointer = in_top_chart(&prefix, &key_to_pointer(key));
            if pointer::get(&self.values, &json_pointer).is_some() {
                suspects.push(SuspectValue { pointer: json_pointer, is_required: false });
            }
        }
        suspects
    }

    /// Returns the values that a template action uses and that may get a stand-in. `prefix` is the
    /// JSON pointer to the values of its subchart. `is_failed_check` means that the error comes
    /// from a call of `required` or `fail`.
    fn suspects_in_action(
        &self,
        action: &TemplateAction<'_>,
        prefix: &str,
        is_failed_check: bool,
    ) -> Vec<SuspectValue> {
        let is_required = action.calls(&["required"]);
        let is_demanded = is_failed_check || is_required;

        let mut suspects = Vec::new();
        for pointer_in_subchart in &action.values {
            let json_pointer = in_top_chart(prefix, pointer_in_subchart);
            // A value that has a stand-in already may need a better one. Any other error about a
            // missing value, such as a nil pointer, is a mistake in the chart and gets no stand-in.
            let has_stand_in = self.untried.contains_key(&json_pointer);
            if is_demanded || is_password_at(pointer_in_subchart) || has_stand_in {
                suspects.push(SuspectValue { pointer: json_pointer, is_required });
            }
        }
        suspects
    }

    /// Returns the refused values, in the top chart and in each subchart that the error lists.
    fn suspects_in_schema_error(&self, error: &str) -> Vec<SuspectValue> {
        let refused = refused_by_schema(error);
        let mut suspects = Vec::new();
        for (prefix, _) in &self.schemas {
            // Skip the subcharts that the error does not list. The top chart has an empty prefix.
            if let Some((_, subchart)) = prefix.rsplit_once('/')
                && !error.contains(&format!(" {subchart}: - "))
            {
                continue;
            }
            for json_pointer in &refused {
                suspects.push(SuspectValue {
                    pointer: format!("{prefix}{json_pointer}"),
                    is_required: true,
                });
            }
        }
        suspects
    }

    /// Returns the stand-ins to try for a value, the best first.
    fn proposals(&self, json_pointer: &str) -> Vec<StandInProposal> {
        let schema = self.schema_for(json_pointer);
        let example = self.example_for(json_pointer, schema).map(StandInProposal::plain);

        if let Some(value) = value_from_schema(schema) {
            let mut proposals = vec![StandInProposal::plain(value)];
            proposals.extend(example);
            return proposals;
        }

        let text = if is_password_at(json_pointer) {
            STAND_IN_PASSWORD.to_owned()
        } else {
            // The number gives each value a marker of its own.
            format!("{STAND_IN_PREFIX}{:02}", self.untried.len())
        };
        let min_length = schema["minLength"].as_u64().unwrap_or(0).min(MAX_MARKER_LENGTH);
        let min_length = usize::try_from(min_length).unwrap_or(0);

        let mut proposals = vec![StandInProposal::marker(&text, min_length)];
        proposals.extend(example);
        proposals.push(StandInProposal::marker(&text, min_length.max(LONG_MARKER_LENGTH)));
        proposals
    }

    /// Returns the part of a schema that describes a value, or null if there is none.
    fn schema_for(&self, json_pointer: &str) -> &Value {
        let described = self.schemas.iter().find_map(|(prefix, schema)| {
            subschema(schema, json_pointer.strip_prefix(prefix.as_str())?)
        });
        described.unwrap_or(&Value::Null)
    }

    /// Returns an example for a value from the chart's example files, or else from its schema.
    fn example_for(&self, json_pointer: &str, schema: &Value) -> Option<Value> {
        let in_files =
            self.examples.iter().filter_map(|example| pointer::get(example, json_pointer));
        let in_schema = list(schema, "/examples").iter().chain(schema.get("default"));
        in_files.chain(in_schema).find(|value| is_filled(value)).cloned()
    }
}

fn is_filled(value: &Value) -> bool {
    !value.is_null() && *value != ""
}

/// Follows a JSON pointer to a value through the `properties` and `$ref` fields of a schema.
fn subschema<'s>(schema: &'s Value, json_pointer: &str) -> Option<&'s Value> {
    let mut current = schema;
    for key in json_pointer.strip_prefix('/')?.split('/') {
        current = current["properties"].get(pointer::unescape(key))?;
        if let Some(target) = current["$ref"].as_str() {
            current = pointer::get(schema, target.strip_prefix('#')?)?;
        }
    }
    Some(current)
}

/// Returns the simplest value that a schema allows. `None` if it may be any text.
fn value_from_schema(schema: &Value) -> Option<Value> {
    if let Some(choice) = list(schema, "/enum").iter().find(|choice| is_filled(choice)) {
        return Some(choice.clone());
    }
    if !schema["const"].is_null() {
        return Some(schema["const"].clone());
    }

    match schema["type"].as_str().or(schema["type"][0].as_str())? {
        "integer" | "number" => Some(schema.get("minimum").cloned().unwrap_or(json!(1))),
        "boolean" => Some(json!(false)),
        "object" => Some(json!({})),
        "array" => Some(json!([])),
        _ => None,
    }
}

/// Returns the JSON pointer to the values of the subchart that has a template. For
/// `charts/redis/templates/a.yaml` it is `/redis`; for a template of the top chart it is empty.
fn values_prefix(template: &Path) -> String {
    let components: Vec<_> = template.iter().collect();
    let mut prefix = String::new();
    // Each subchart adds the two components `charts/NAME` to the path.
    for [_, name] in components.as_chunks().0.iter().take_while(|[folder, _]| *folder == "charts") {
        prefix = pointer::join(&prefix, &name.to_string_lossy());
    }
    prefix
}

/// Whether an error contains a literal part of a check's message, which may also have placeholders
/// and escapes.
fn is_quoted_in(error: &str, message: &str) -> bool {
    message
        .split(['%', '\\', '\n'])
        .map(str::trim)
        .any(|part| part.len() >= MIN_QUOTED_LENGTH && error.contains(part))
}

/// Parses a word such as `chart/templates/a.yaml:4:6` into the path below the chart and the line.
fn parse_file_and_line(word: &str) -> Option<(PathBuf, usize)> {
    let mut parts = word.split(':');
    let path = parts.next().filter(|path| path.contains("templates/"))?;
    let (_chart, file) = path.split_once('/')?;
    let line = parts.next()?.parse().ok()?;
    Some((file.into(), line))
}

/// Returns the JSON pointers to the values that Helm lists in a schema error.
fn refused_by_schema(error: &str) -> Vec<String> {
    error.split(" - ").skip(1).flat_map(refused_in_entry).collect()
}

/// Parses one entry of a schema error. Helm has changed their form in 3.18:
///
/// * before: `auth: password is required`
/// * since: `at '/auth': missing property 'password'`
fn refused_in_entry(entry: &str) -> Vec<String> {
    let Some((subject, reason)) = entry.split_once(": ") else { return Vec::new() };
    let json_pointer = match subject.strip_prefix("at '") {
        Some(quoted) => quoted.trim_end_matches('\'').to_owned(),
        None if subject == "(root)" => String::new(),
        None => key_to_pointer(subject),
    };

    if let Some((key, _)) = reason.split_once(" is required") {
        vec![pointer::join(&json_pointer, key)]
    } else if reason.starts_with("missing propert") {
        // In `missing properties 'a', 'b'`, every second part is between quotes.
        let quoted_keys = reason.split('\'').skip(1).step_by(2);
        quoted_keys.map(|key| pointer::join(&json_pointer, key)).collect()
    } else {
        vec![json_pointer]
    }
}

/// Reads the example values of a chart. An example that cannot be read gives no stand-in.
fn read_examples(chart: &Chart, trust: &Trust) -> Vec<Value> {
    let Some(folder) = chart.folder() else { return Vec::new() };
    let mut examples = Vec::new();
    for file in example_files(folder) {
        if trust.is_inside_repository(&file)
            && let Ok(document) = values::read(&file, trust.root())
        {
            examples.push(document.json);
        }
    }
    examples
}

/// Returns the files in which a chart shows values for its users or for its tests, sorted.
fn example_files(chart_folder: &Path) -> Vec<PathBuf> {
    let chart_folder = Path::new(".").join(chart_folder);
    let mut examples: Vec<PathBuf> = Vec::new();
    for folder in ["", "examples", "example", "ci"] {
        let Ok(entries) = fs::read_dir(chart_folder.join(folder)) else { continue };
        let paths = entries.flatten().map(|entry| entry.path());
        examples.extend(paths.filter(|file| is_example(file, &chart_folder)));
    }
    examples.sort();
    examples
}

fn is_example(file: &Path, chart_folder: &Path) -> bool {
    let name = file.strip_prefix(chart_folder).unwrap_or(file).to_string_lossy();
    let is_in_example_folder = name.contains('/') && files::is_manifest_name(file);
    let is_named_example =
        name.contains("values") && (name.contains("example") || name.contains("sample"));
    is_in_example_folder || is_named_example
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn both_forms_of_a_schema_error_name_the_same_values(top in "[a-z]{1,5}", map in "[a-zA-Z]{1,5}", key in "[a-z_]{1,5}") {
            let old = format!("chart(s): c: - (root): {top} is required - {map}.{key}: String length must be greater than 0");
            let new = format!("chart(s): c: - at '': missing property '{top}' - at '/{map}/{key}': minLength: got 0, want 1");
            for error in [old, new] {
                prop_assert_eq!(refused_by_schema(&error), [format!("/{top}"), format!("/{map}/{key}")]);
            }
        }
    }
}
