//! Finds the value that Helm's error is about, and proposes stand-ins for it.

use super::{MARKER, StandIn, actions, actions::Action, is_password_at};
use crate::{
    base::trust::Trust,
    manifest::{
        object::{files, json::list, pointer},
        render::{
            release::{chart::Chart, values, values::pointer_of},
            secrets::STAND_IN_PASSWORD,
        },
    },
};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

/// Each costs a run of Helm.
const MOST_TRIALS: usize = 40;

pub(in crate::manifest::render::release) struct Search<'c> {
    chart: &'c Chart,
    /// The user's values over the defaults.
    values: Value,
    schemas: Vec<(String, Value)>,
    examples: Vec<Value>,
    /// The actions that call `required` or `fail`.
    checks: Vec<Action<'c>>,
    /// The stand-ins that are still to be tried for each value.
    open: BTreeMap<String, std::vec::IntoIter<(Value, bool)>>,
    trials: usize,
}

impl<'c> Search<'c> {
    pub(in crate::manifest::render::release) fn new(
        chart: &'c Chart,
        values: Value,
        trust: &Trust,
    ) -> Self {
        let checks = chart
            .templates()
            .into_iter()
            .flat_map(actions::of)
            .filter(|action| action.calls(&["required", "fail"]))
            .collect();
        let examples = chart
            .folder()
            .map(example_files)
            .unwrap_or_default()
            .into_iter()
            .filter(|file| trust.is_inside(file));
        // An example that cannot be read gives no stand-in.
        let examples = examples
            .filter_map(|file| Some(values::read(&file, trust.root()).ok()?.json))
            .collect();
        Self {
            chart,
            values,
            schemas: chart.schemas(),
            examples,
            checks,
            open: BTreeMap::new(),
            trials: 0,
        }
    }

    /// The next stand-in that may remove this error.
    pub(in crate::manifest::render::release) fn next(&mut self, error: &str) -> Option<StandIn> {
        self.trials += 1;
        let mut suspects = if error.contains("schema(s)") {
            self.of_schema(error)
        } else {
            self.of_template(error)
        };
        suspects.retain(|(at, _)| self.trials <= MOST_TRIALS && self.is_unset(at));
        // Where the chart offers a choice, a password changes the least.
        suspects.sort_by_key(|(at, is_required)| (!is_required, !is_password_at(at)));
        suspects.into_iter().find_map(|(at, is_required)| {
            let proposals = self.proposals(&at).into_iter();
            let (value, is_marker) = self.open.entry(at.clone()).or_insert(proposals).next()?;
            Some(StandIn { at, value, is_marker, is_required })
        })
    }

    /// Whether it has no value, and could get one.
    fn is_unset(&self, at: &str) -> bool {
        let mut above = std::iter::successors(pointer::parent(at), |at| pointer::parent(at));
        pointer::get(&self.values, at).is_none_or(|value| value.is_null() || value == "")
            && above.all(|at| {
                pointer::get(&self.values, at)
                    .is_none_or(|value| value.is_object() || value.is_null())
            })
    }

    /// The values that the failed action uses or its message names, each with whether no other
    /// value would do.
    fn of_template(&self, error: &str) -> Vec<(String, bool)> {
        let locations: Vec<(PathBuf, usize)> =
            error.split([' ', '(', ')']).filter_map(location).collect();
        let Some((template, _)) = locations.first() else { return Vec::new() };
        let parts: Vec<_> = template.iter().collect();
        let prefix = parts.chunks_exact(2).take_while(|pair| pair[0] == "charts");
        let prefix =
            prefix.fold(String::new(), |at, pair| pointer::join(&at, &pair[1].to_string_lossy()));
        let whole = |at: &str| {
            if at.starts_with("/global/") { at.to_owned() } else { format!("{prefix}{at}") }
        };
        let (mut all, is_check) = (Vec::new(), error.contains("execution error"));
        let mut add = |action: &Action<'_>| {
            let is_required = action.calls(&["required"]);
            // Any other error about a missing value is a mistake in the chart.
            let values = action.values.iter().filter(|at| {
                is_check || is_required || is_password_at(at) || self.open.contains_key(&whole(at))
            });
            all.extend(values.map(|at| (whole(at), is_required)));
        };
        for (file, line) in &locations {
            let text = self.chart.file(file).map(|(_, text)| text).unwrap_or_default();
            actions::of(&text)
                .iter()
                .filter(|action| action.lines.contains(line))
                .for_each(&mut add);
        }
        // Helm names the outermost template, and the check may be in a helper.
        let is_quoted = |message: &str| {
            message
                .split(['%', '\\', '\n'])
                .any(|part| part.trim().len() > 3 && error.contains(part.trim()))
        };
        self.checks
            .iter()
            .filter(|action| is_check && action.strings().any(is_quoted))
            .for_each(&mut add);
        let words = error
            .split(|letter: char| !letter.is_alphanumeric() && !"._-".contains(letter))
            .filter(|_| is_check);
        let named = words
            .map(|word| whole(&pointer_of(word.trim_matches('.').trim_start_matches("Values."))));
        all.extend(
            named.filter(|at| pointer::get(&self.values, at).is_some()).map(|at| (at, false)),
        );
        all
    }

    fn of_schema(&self, error: &str) -> Vec<(String, bool)> {
        let refused = refused_by_schema(error);
        let is_listed = |prefix: &str| {
            prefix.rsplit_once('/').is_none_or(|(_, name)| error.contains(&format!(" {name}: - ")))
        };
        let prefixes =
            self.schemas.iter().map(|(prefix, _)| prefix).filter(|prefix| is_listed(prefix));
        prefixes
            .flat_map(|prefix| refused.iter().map(move |at| (format!("{prefix}{at}"), true)))
            .collect()
    }

    /// What the schema says about a value.
    fn schema_of(&self, at: &str) -> &Value {
        let described = self.schemas.iter().find_map(|(prefix, schema)| {
            at.strip_prefix(prefix.as_str())?.strip_prefix('/')?.split('/').try_fold(
                schema,
                |above, key| {
                    let own = above["properties"].get(pointer::unescape(key))?;
                    own["$ref"]
                        .as_str()
                        .map_or(Some(own), |target| pointer::get(schema, target.strip_prefix('#')?))
                },
            )
        });
        described.unwrap_or(&Value::Null)
    }

    /// The stand-ins for a value, the best first, each with whether it is a text that can be found
    /// in the objects.
    fn proposals(&self, at: &str) -> Vec<(Value, bool)> {
        let schema = self.schema_of(at);
        let typed = match schema["type"].as_str().or(schema["type"][0].as_str()) {
            _ if !schema["const"].is_null() => Some(schema["const"].clone()),
            Some("integer" | "number") => Some(schema.get("minimum").cloned().unwrap_or(json!(1))),
            Some("boolean") => Some(json!(false)),
            Some("object") => Some(json!({})),
            Some("array") => Some(json!([])),
            _ => None,
        };
        let is_given = |value: &&Value| !value.is_null() && **value != "";
        let typed = list(schema, "/enum").iter().find(is_given).cloned().or(typed);
        let examples = self.examples.iter().filter_map(|example| pointer::get(example, at));
        let example = examples
            .chain(list(schema, "/examples"))
            .chain(schema.get("default"))
            .find(is_given)
            .cloned();
        let text = if is_password_at(at) {
            STAND_IN_PASSWORD.to_owned()
        } else {
            format!("{MARKER}{:02}", self.open.len())
        };
        let least = schema["minLength"]
            .as_u64()
            .and_then(|length| usize::try_from(length.min(256)).ok())
            .unwrap_or(0);
        let [short, long] = [least, least.max(32)]
            .map(|length| typed.is_none().then(|| (json!(format!("{text:x<length$}")), true)));
        [typed.map(|value| (value, false)), short, example.map(|value| (value, false)), long]
            .into_iter()
            .flatten()
            .collect()
    }
}

/// The path below the chart and the line of `chart/templates/a.yaml:4:6`.
fn location(word: &str) -> Option<(PathBuf, usize)> {
    let mut parts = word.split(':');
    let (_, file) = parts.next().filter(|file| file.contains("templates/"))?.split_once('/')?;
    Some((file.into(), parts.next()?.parse().ok()?))
}

/// The pointers in the list of a schema's errors. Helm has changed their form in 3.18.
fn refused_by_schema(error: &str) -> Vec<String> {
    let of_entry = |entry: &str| {
        let (subject, reason) = entry.split_once(": ")?;
        let at = match subject.strip_prefix("at '") {
            Some(quoted) => quoted.trim_end_matches('\'').to_owned(),
            None if subject == "(root)" => String::new(),
            None => pointer_of(subject),
        };
        Some(match reason.split_once(" is required") {
            Some((key, _)) => vec![pointer::join(&at, key)],
            None if reason.starts_with("missing propert") => {
                reason.split('\'').skip(1).step_by(2).map(|key| pointer::join(&at, key)).collect()
            }
            None => vec![at],
        })
    };
    error.split(" - ").skip(1).filter_map(of_entry).flatten().collect()
}

/// The files in which a chart shows values for its users or its tests.
fn example_files(chart: &Path) -> Vec<PathBuf> {
    let folders =
        ["", "examples", "example", "ci"].map(|folder| Path::new(".").join(chart).join(folder));
    let entries = folders
        .iter()
        .filter_map(|folder| fs::read_dir(folder).ok())
        .flatten()
        .flatten()
        .map(|entry| entry.path());
    let is_example = |file: &PathBuf| {
        let name = file.strip_prefix(&folders[0]).unwrap_or(file).to_string_lossy();
        name.contains('/') && files::is_manifest_name(file)
            || name.contains("values") && (name.contains("example") || name.contains("sample"))
    };
    let mut all: Vec<PathBuf> = entries.filter(is_example).collect();
    all.sort();
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(crate::seeded(128))]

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
