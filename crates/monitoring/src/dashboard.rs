//! Finds Grafana dashboards and extracts the Prometheus queries of their panels, for the steps that
//! check monitoring.
//!
//! A dashboard is either in a ConfigMap, or in the file at [`DASHBOARD_FILE`]. That path comes from
//! the specification of a built-in system.

use super::{Selector, promql::LabelCondition};
use redis_conformance_manifest::{ManifestSet, Place, json::list, pointer};
use serde_json::Value;
use std::{
    cmp::Reverse,
    path::{Path, PathBuf},
};

/// Where the specification puts the dashboard, relative to the root of the repository.
const DASHBOARD_FILE: &str = "infrastructure/grafana/redis-cache-dashboard.json";
/// How many folders below that root the specification puts the manifests. Without a `.git` to mark
/// the root, the search for the dashboard goes up this far.
const MANIFESTS_DEPTH: usize = 3;

/// Grafana's built-in variables for a time span.
const TIME_SPAN_VARIABLES: [&str; 3] = ["__rate_interval", "__interval", "__range"];

/// The text that fills in a variable which has no value yet, so that the query can be parsed.
const UNSET: &str = "any_value";

/// A Grafana dashboard.
#[derive(Clone, Debug)]
pub struct Dashboard {
    /// The id by which it is imported and linked.
    pub uid: String,
    /// The panels that have queries, in their order, including those inside rows.
    pub panels: Vec<Panel>,
    /// The location where its JSON begins.
    pub place: Place,
}

/// A panel with its Prometheus queries.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Panel {
    /// The panel's title.
    pub title: String,
    /// The queries with their variables filled in. Time spans that Grafana chooses are five
    /// minutes, and other variables have their initial values.
    pub queries: Vec<String>,
}

impl Dashboard {
    /// Returns every dashboard in the ConfigMaps of the set.
    #[must_use]
    pub fn all(set: &ManifestSet) -> Vec<Self> {
        let mut dashboards = Vec::new();
        for config_map in set.of_kind("ConfigMap") {
            let Some(data) = config_map.json["data"].as_object() else { continue };
            for (key, content) in data {
                let Some(text) = content.as_str() else { continue };
                let Ok(json) = serde_json::from_str::<Value>(text) else { continue };
                let place = config_map.place_of(&pointer::join("/data", key));
                if let Some(dashboard) = Self::from_json(&json, place) {
                    dashboards.push(dashboard);
                }
            }
        }
        dashboards
    }

    /// Reads a dashboard, which may be wrapped as for Grafana's HTTP API. `None` for other JSON.
    pub fn from_json(json: &Value, place: Place) -> Option<Self> {
        let json = json.get("dashboard").unwrap_or(json);
        if !json["panels"].is_array() {
            return None;
        }
        let uid = json["uid"].as_str().unwrap_or_default().to_owned();
        Some(Self { uid, panels: panels(json), place })
    }

    /// Returns the dashboard file that is nearest to these manifests. The search does not leave
    /// their repository.
    pub fn file_near(manifests: &Path) -> Option<PathBuf> {
        let manifests = manifests.canonicalize().ok()?;
        let levels_to_root = manifests
            .ancestors()
            .position(|folder| folder.join(".git").exists())
            .unwrap_or(MANIFESTS_DEPTH);

        for folder in manifests.ancestors().take(levels_to_root + 1) {
            // Try the whole path, then the path without its first folder, then the bare name.
            for skipped_folders in [0, 1, 2] {
                let relative: PathBuf =
                    Path::new(DASHBOARD_FILE).iter().skip(skipped_folders).collect();
                let file = folder.join(relative);
                if file.is_file() {
                    return Some(file);
                }
            }
        }
        None
    }

    /// Returns the name of the dashboard file, without its folders.
    pub fn file_name() -> &'static Path {
        Path::new(DASHBOARD_FILE.rsplit('/').next().unwrap_or(DASHBOARD_FILE))
    }

    /// Returns the selectors of all queries, each with the title of its panel.
    ///
    /// # Errors
    /// The panel's title and the parser's message, if a query is not valid PromQL.
    pub fn selectors(&self) -> Result<Vec<(&str, Selector)>, String> {
        let mut selectors = Vec::new();
        for panel in &self.panels {
            let title = panel.title.as_str();
            for query in &panel.queries {
                let parsed = Selector::of(query).map_err(|error| format!("{title}: {error}"))?;
                for selector in parsed {
                    selectors.push((title, without_unset_variables(selector)));
                }
            }
        }
        Ok(selectors)
    }
}

/// Drops each matcher that needs the value of an unset variable, such as `pod="$pod"`. Grafana
/// fills that in only when the dashboard opens, so our placeholder would match no series. A
/// negative matcher accepts every series anyway, and stays.
fn without_unset_variables(mut selector: Selector) -> Selector {
    selector.matchers.retain(|matcher| match &matcher.condition {
        LabelCondition::Equal(value) => !value.contains(UNSET),
        LabelCondition::Like(pattern) => !pattern.as_str().contains(UNSET),
        LabelCondition::Unequal(_) | LabelCondition::Unlike(_) => true,
    });
    selector
}

/// Returns the panels that have queries.
fn panels(dashboard: &Value) -> Vec<Panel> {
    let variables = variables(dashboard);

    let mut panels = Vec::new();
    for panel in list(dashboard, "/panels") {
        panels.push(read_panel(panel, &variables));
        // A collapsed row holds its panels.
        for nested in list(panel, "/panels") {
            panels.push(read_panel(nested, &variables));
        }
    }
    panels.retain(|panel| !panel.queries.is_empty());
    panels
}

fn read_panel(panel: &Value, variables: &[DashboardVariable<'_>]) -> Panel {
    let queries = list(panel, "/targets")
        .iter()
        .filter_map(|target| target["expr"].as_str())
        .map(|query| fill_variables(query, variables))
        .collect();
    Panel { title: panel["title"].as_str().unwrap_or_default().to_owned(), queries }
}

struct DashboardVariable<'a> {
    name: &'a str,
    value: &'a str,
}

/// Returns the dashboard's own and Grafana's built-in variables, in the order to replace them.
fn variables(dashboard: &Value) -> Vec<DashboardVariable<'_>> {
    let mut variables = Vec::new();
    for variable in list(dashboard, "/templating/list") {
        if let Some(name) = variable["name"].as_str() {
            variables.push(DashboardVariable { name, value: initial_value(variable) });
        }
    }
    variables.extend(TIME_SPAN_VARIABLES.map(|name| DashboardVariable { name, value: "5m" }));

    // Longer names come first, because `$name` is a prefix of `$namespace`.
    variables.sort_by_key(|variable| Reverse(variable.name.len()));
    variables
}

/// Returns the value that a variable has when the dashboard opens.
fn initial_value(variable: &Value) -> &str {
    let current = &variable["current"]["value"];
    // A variable that allows several values has a list. `$__all` is Grafana's choice "All".
    match current.as_str().or(current[0].as_str()) {
        None | Some("") => UNSET,
        Some("$__all") => ".*",
        Some(value) => value,
    }
}

/// Replaces `$name` and `${name}` in a query with the variable's value.
fn fill_variables(query: &str, variables: &[DashboardVariable<'_>]) -> String {
    let mut query = query.to_owned();
    for DashboardVariable { name, value } in variables {
        query = query.replace(&format!("${{{name}}}"), value).replace(&format!("${name}"), value);
    }
    query
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn panels_are_found_in_rows_and_variables_have_values() {
        let target = |expr: &str| json!([{ "expr": expr }]);
        let dashboard = json!({
            "uid": "a",
            "templating": { "list": [{ "name": "namespace", "current": { "value": "cache" } }, { "name": "datasource" }] },
            "panels": [
                { "title": "Up", "targets": target("redis_up{namespace=\"$namespace\"}") },
                { "title": "Row", "panels": [{ "title": "Commands", "targets": target("rate(redis_commands_total[$__rate_interval])") }] },
                { "title": "Words", "type": "text" },
            ],
        });
        let map = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": { "name": "a" }, "data": { "a.json": dashboard.to_string(), "b": "{}" } });
        let set = ManifestSet::parse(&map.to_string(), "a.json").expect("manifests");
        let [dashboard] = &Dashboard::all(&set)[..] else { panic!("there is one") };
        let panel =
            |title: &str, query: &str| Panel { title: title.into(), queries: vec![query.into()] };
        let expected = [
            panel("Up", "redis_up{namespace=\"cache\"}"),
            panel("Commands", "rate(redis_commands_total[5m])"),
        ];
        assert_eq!((dashboard.uid.as_str(), &dashboard.panels[..]), ("a", &expected[..]));
        let names: Vec<_> = dashboard
            .selectors()
            .expect("queries")
            .into_iter()
            .map(|(title, selector)| format!("{title} {}", selector.name()))
            .collect();
        assert_eq!(names, ["Up redis_up", "Commands redis_commands_total"]);
    }

    #[test]
    fn the_file_is_found_in_a_neighbouring_folder_but_not_outside_the_repository() {
        let root = tempfile::tempdir().expect("a folder");
        let (manifests, file) =
            (root.path().join("infrastructure/kubernetes/redis"), root.path().join(DASHBOARD_FILE));
        for folder in [&manifests, file.parent().expect("a folder")] {
            std::fs::create_dir_all(folder).expect("created");
        }
        std::fs::write(&file, "{}").expect("written");
        assert_eq!(Dashboard::file_near(&manifests), Some(file.canonicalize().expect("it exists")));
        std::fs::create_dir(root.path().join("infrastructure/kubernetes/.git")).expect("created");
        assert_eq!(Dashboard::file_near(&manifests), None);
    }

    #[test]
    fn a_variable_without_a_value_matches_any_series() {
        let panel = json!({ "targets": [{ "expr": "redis_up{pod=~\"${pod}\",job=\"a\"}" }] });
        let json = json!({ "dashboard": { "templating": { "list": [{ "name": "pod" }] }, "panels": [panel] } });
        let (_, selector) = Dashboard::from_json(&json, Place::default())
            .expect("a dashboard")
            .selectors()
            .expect("queries")
            .remove(0);
        let finds = |job| {
            selector
                .finds(&crate::Sample::synthetic("redis_up", &[("pod", "redis-0"), ("job", job)]))
        };
        assert!(finds("a") && !finds("b"));
    }
}
