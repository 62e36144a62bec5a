//! Grafana's dashboards in ConfigMaps, and in the file that the document names.

use super::{Selector, promql::Asks};
use crate::manifest::{ManifestSet, Place, json::list, pointer};
use serde_json::Value;
use std::path::{Path, PathBuf};

/// Where the document puts the dashboard, from the root of the repository.
const FILE: &str = "infrastructure/grafana/redis-cache-dashboard.json";
/// How far below that root it puts the manifests.
const DEPTH: usize = 3;

/// Grafana's own variables for a span of time.
const SPANS: [&str; 3] = ["__rate_interval", "__interval", "__range"];

/// Replaces a variable that has no value yet.
const UNSET: &str = "any_value";

/// A dashboard.
#[derive(Clone, Debug)]
pub struct Dashboard {
    /// By which it is imported and linked.
    pub uid: String,
    /// In its order, those in rows included.
    pub panels: Vec<Panel>,
    /// Where it begins.
    pub place: Place,
}

/// What one panel asks Prometheus for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Panel {
    /// Its title.
    pub title: String,
    /// Queries, with a span of five minutes wherever Grafana chooses one, and other variables at
    /// what they are at first.
    pub queries: Vec<String>,
}

impl Dashboard {
    /// Every dashboard of the set.
    #[must_use]
    pub fn all(set: &ManifestSet) -> Vec<Self> {
        let mut all = Vec::new();
        for map in set.of_kind("ConfigMap") {
            for (name, text) in map.json["data"].as_object().into_iter().flatten() {
                let Some(Ok(json)) = text.as_str().map(serde_json::from_str::<Value>) else {
                    continue;
                };
                all.extend(Self::of(&json, map.place_of(&pointer::join("/data", name))));
            }
        }
        all
    }

    /// The dashboard in this JSON, which may be wrapped as for Grafana's HTTP API.
    pub(crate) fn of(json: &Value, place: Place) -> Option<Self> {
        let json = json.get("dashboard").unwrap_or(json);
        json["panels"].is_array().then(|| Self {
            uid: json["uid"].as_str().unwrap_or_default().to_owned(),
            panels: panels(json),
            place,
        })
    }

    /// The document's dashboard file nearest to these manifests. The search does not leave their
    /// repository.
    pub(crate) fn file_near(manifests: &Path) -> Option<PathBuf> {
        let absolute = manifests.canonicalize().ok()?;
        let levels =
            absolute.ancestors().position(|folder| folder.join(".git").exists()).unwrap_or(DEPTH);
        let tails = |folder: &Path| {
            [0, 1, 2].map(|skipped| {
                folder.join(Path::new(FILE).iter().skip(skipped).collect::<PathBuf>())
            })
        };
        absolute.ancestors().take(levels + 1).flat_map(tails).find(|file| file.is_file())
    }

    /// The name of that file, without its folders.
    pub(crate) fn file_name() -> &'static Path {
        Path::new(FILE.rsplit('/').next().unwrap_or(FILE))
    }

    /// What its panels ask for, each with the panel's title.
    ///
    /// # Errors
    /// The panel's title and the parser's words where a query is none.
    pub fn selectors(&self) -> Result<Vec<(&str, Selector)>, String> {
        let queries = self
            .panels
            .iter()
            .flat_map(|panel| panel.queries.iter().map(move |query| (panel.title.as_str(), query)));
        let mut all = Vec::new();
        for (title, query) in queries {
            let selectors = Selector::of(query).map_err(|words| format!("{title}: {words}"))?;
            all.extend(selectors.into_iter().map(|selector| (title, without_variables(selector))));
        }
        Ok(all)
    }
}

/// Drops the matchers whose value Grafana fills in from a query.
fn without_variables(mut selector: Selector) -> Selector {
    selector.matchers.retain(|matcher| match &matcher.asks {
        Asks::Equal(value) => !value.contains(UNSET),
        Asks::Like(pattern) => !pattern.as_str().contains(UNSET),
        Asks::Unequal(_) | Asks::Unlike(_) => true,
    });
    selector
}

fn panels(dashboard: &Value) -> Vec<Panel> {
    let own = list(dashboard, "/templating/list").iter();
    let own = own.filter_map(|variable| Some((variable["name"].as_str()?, first_value(variable))));
    let own = own.map(|(name, value)| (name, if value == "$__all" { ".*" } else { value }));
    let mut variables: Vec<(&str, &str)> = own.chain(SPANS.map(|span| (span, "5m"))).collect();
    // `$name` begins `$namespace`.
    variables.sort_by_key(|(name, _)| std::cmp::Reverse(name.len()));
    // A row that is folded holds its panels.
    let rows = list(dashboard, "/panels")
        .iter()
        .flat_map(|panel| std::iter::once(panel).chain(list(panel, "/panels")));
    rows.map(|panel| Panel {
        title: panel["title"].as_str().unwrap_or_default().to_owned(),
        queries: list(panel, "/targets")
            .iter()
            .filter_map(|target| Some(filled(target["expr"].as_str()?, &variables)))
            .collect(),
    })
    .filter(|panel| !panel.queries.is_empty())
    .collect()
}

/// The value that a variable has when the dashboard opens.
fn first_value(variable: &Value) -> &str {
    let value = &variable["current"]["value"];
    value.as_str().or(value[0].as_str()).filter(|value| !value.is_empty()).unwrap_or(UNSET)
}

/// The query with values in the place of `$name` and `${name}`.
fn filled(query: &str, variables: &[(&str, &str)]) -> String {
    variables.iter().fold(query.to_owned(), |query, (name, value)| {
        query.replace(&format!("${{{name}}}"), value).replace(&format!("${name}"), value)
    })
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
            (root.path().join("infrastructure/kubernetes/redis"), root.path().join(FILE));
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
        let (_, selector) = Dashboard::of(&json, Place::default())
            .expect("a dashboard")
            .selectors()
            .expect("queries")
            .remove(0);
        let finds = |job| {
            selector.finds(&crate::scenario::monitoring::Sample::made(
                "redis_up",
                &[("pod", "redis-0"), ("job", job)],
            ))
        };
        assert!(finds("a") && !finds("b"));
    }
}
