//! Reads the alerting and recording rules of a manifest set.
//!
//! Rules are in PrometheusRule objects, or in rule files for Prometheus that ConfigMaps hold.

use super::{AlertSimulation, Sample, Selector};
use redis_conformance_manifest as manifest;
use redis_conformance_manifest::{ManifestSet, Object, Place, json::list, pointer};
use redis_conformance_plan::built_in::BuiltIns;
use serde_json::{Value, json};
use std::time::Duration;

/// How often Prometheus evaluates a group that has no `interval`.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(60);

/// A recording rule or an alerting rule.
#[derive(Clone, Debug)]
pub struct Rule {
    /// The name of the recorded metric, or of the alert.
    pub name: String,
    /// Whether it is an alerting rule.
    pub is_alert: bool,
    /// The selectors of its query.
    pub selectors: Vec<Selector>,
    /// The location of its query.
    pub place: Place,
    json: Value,
    /// The `interval` of its group, if that is longer than the default of Prometheus.
    pub(super) long_interval: Option<Duration>,
}

/// Whether the object holds alerting or recording rules.
pub fn has_rules(object: &Object) -> bool {
    !rule_groups(object).is_empty()
}

impl Rule {
    /// Returns every rule of the set, in the order of the manifests.
    ///
    /// # Errors
    /// The location and the parser's message, if a query is not valid PromQL.
    pub fn all(set: &ManifestSet) -> Result<Vec<Self>, (Place, String)> {
        let mut rules = Vec::new();
        for object in &set.objects {
            for groups in rule_groups(object) {
                rules.extend(groups.parse_rules(object)?);
            }
        }
        Ok(rules)
    }

    fn parse(json: &Value, group: &Value, place: Place) -> Result<Self, (Place, String)> {
        let query = match &json["expr"] {
            Value::String(query) => query.clone(),
            // YAML reads a query such as `expr: 1` as a number.
            other => other.to_string(),
        };
        let selectors = Selector::of(&query).map_err(|message| (place.clone(), message))?;

        let alert = json["alert"].as_str();
        let record = json["record"].as_str();
        let interval = group["interval"].as_str().and_then(parse_duration);
        Ok(Self {
            name: alert.or(record).unwrap_or_default().to_owned(),
            is_alert: alert.is_some(),
            selectors,
            place,
            json: json.clone(),
            long_interval: interval.filter(|interval| *interval > DEFAULT_INTERVAL),
        })
    }

    /// Whether the query treats a client's cache hit rate as a percentage, as in `hit_rate < 70`.
    /// The built-in example systems name that metric, but their specification gives no unit for it.
    pub fn expects_percent(&self, built_ins: BuiltIns) -> bool {
        let Some((left, right)) = self.query().split_once('<') else { return false };
        let reads_hit_rate =
            built_ins.client_metrics().any(|client| left.contains(client.hit_rate));
        // `hit_rate * 100 < 70` and `hit_rate < 70 / 100` both take the metric for a fraction.
        let converts_unit = left.contains("100") || right.contains('/');
        if !reads_hit_rate || converts_unit {
            return false;
        }

        // The threshold is the first word after `<` or `<=`. A fraction is never above 1.
        let threshold = right
            .split(['=', ' ', ')', '\n'])
            .find(|word| !word.is_empty())
            .and_then(|word| word.parse::<f64>().ok());
        threshold.is_some_and(|threshold| threshold > 1.0)
    }

    pub(super) fn query(&self) -> &str {
        self.json["expr"].as_str().unwrap_or_default()
    }

    /// Returns the alert's `for`, both as written and parsed. `None` if it is absent or invalid.
    pub fn pending(&self) -> Option<(&str, Duration)> {
        let as_written = self.json["for"].as_str()?;
        Some((as_written, parse_duration(as_written)?))
    }

    /// Returns a copy of an alert with this `for`.
    pub(super) fn with_pending_seconds(&self, seconds: u64) -> Self {
        let mut rule = self.clone();
        rule.json["for"] = json!(format!("{seconds}s"));
        rule
    }

    /// Whether the query can be true because a series is missing, as in `absent(redis_up)`,
    /// `a unless b` or `a or vector(0)`.
    pub(super) fn reacts_to_absence(&self) -> bool {
        let query = self.query().to_lowercase();
        ["absent", "unless", "vector"].iter().any(|word| query.contains(word))
    }

    /// Returns a copy in which an alert has this name. A recording rule keeps its own.
    pub fn with_alert_name(&self, name: String) -> Self {
        let mut rule = self.clone();
        if rule.is_alert {
            rule.json["alert"] = json!(name);
            rule.name = name;
        }
        rule
    }

    /// Whether a selector of the query matches this series.
    #[must_use]
    pub fn reads(&self, sample: &Sample) -> bool {
        self.selectors.iter().any(|selector| selector.finds(sample))
    }
}

/// Parses a Prometheus duration such as `1h30m`. Milliseconds are ignored.
fn parse_duration(text: &str) -> Option<Duration> {
    const SECONDS_PER_UNIT: [(&str, u64); 7] = [
        ("ms", 0),
        ("s", 1),
        ("m", 60),
        ("h", 3600),
        ("d", 86_400),
        ("w", 604_800),
        ("y", 31_536_000),
    ];
    let numbers = text.split(char::is_alphabetic).filter(|part| !part.is_empty());
    let units = text.split(char::is_numeric).filter(|part| !part.is_empty());

    let mut seconds: u64 = 0;
    for (number, unit) in numbers.zip(units) {
        let (_, factor) = SECONDS_PER_UNIT.iter().find(|(name, _)| *name == unit)?;
        let number: u64 = number.parse().ok()?;
        seconds = seconds.saturating_add(number.saturating_mul(*factor));
    }
    Some(Duration::from_secs(seconds))
}

/// The `groups` of one PrometheusRule, or of one rule file in a ConfigMap.
struct RuleGroups {
    groups: Vec<Value>,
    /// The location of the file. `None` for a PrometheusRule, where each rule has its own.
    file_place: Option<Place>,
}

impl RuleGroups {
    /// Parses the rules of all groups. `object` is the object that holds them.
    fn parse_rules(&self, object: &Object) -> Result<Vec<Rule>, (Place, String)> {
        let mut rules = Vec::new();
        for (group_index, group) in self.groups.iter().enumerate() {
            for (rule_index, rule) in list(group, "/rules").iter().enumerate() {
                let pointer = format!("/spec/groups/{group_index}/rules/{rule_index}/expr");
                let place = self.file_place.clone().unwrap_or_else(|| object.place_of(&pointer));
                rules.push(Rule::parse(rule, group, place)?);
            }
        }
        Ok(rules)
    }
}

fn rule_groups(object: &Object) -> Vec<RuleGroups> {
    match object.kind() {
        "PrometheusRule" => {
            let groups = list(&object.json, "/spec/groups").to_vec();
            vec![RuleGroups { groups, file_place: None }]
        }
        "ConfigMap" => rule_files(object),
        _ => Vec::new(),
    }
}

/// Returns the groups of each entry of a ConfigMap that is a rule file.
fn rule_files(config_map: &Object) -> Vec<RuleGroups> {
    let Some(data) = config_map.json["data"].as_object() else { return Vec::new() };

    let mut files = Vec::new();
    for (key, content) in data {
        let Some(file) = content.as_str().and_then(manifest::embedded) else { continue };
        let groups = list(&file, "/groups").to_vec();
        if !groups.is_empty() {
            let place = config_map.place_of(&pointer::join("/data", key));
            files.push(RuleGroups { groups, file_place: Some(place) });
        }
    }
    files
}

/// Builds a rule file for promtool from the rules that read a simulated or a recorded series. Other
/// rules are left out: their series are missing from the simulation, and they might fire for that
/// reason alone.
///
/// All rules are in one group, so that each sees what the earlier ones have recorded.
pub(super) fn promtool_rule_file(rules: &[Rule], simulation: &AlertSimulation) -> Value {
    let mut included: Vec<&Value> = Vec::new();
    for rule in rules {
        if rule.selectors.iter().any(|selector| has_input(selector, rules, simulation)) {
            included.push(&rule.json);
        }
    }
    json!({ "groups": [{ "name": "manifests", "rules": included }] })
}

/// Whether a selector names a recorded metric, or matches a simulated series.
fn has_input(selector: &Selector, rules: &[Rule], simulation: &AlertSimulation) -> bool {
    let is_recorded = rules.iter().any(|rule| !rule.is_alert && rule.name == selector.name());
    is_recorded || simulation.series().any(|series| selector.finds(series))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SET: &str = "apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: { name: a }
spec:
  groups:
    - name: a
      rules:
        - { record: clients, expr: sum(redis_connected_clients) }
        - alert: Full
          expr: clients > 5000
---
apiVersion: v1
kind: ConfigMap
metadata: { name: b }
data:
  prometheus.yml: 'scrape_configs: []'
  redis.conf: 'save \"\"'
  alerts.yml: |
    groups:
      - name: b
        rules: [{ alert: Down, expr: redis_up == 0 }]
";

    #[test]
    fn rules_are_found_in_objects_of_the_operator_and_in_files() {
        let rules =
            Rule::all(&ManifestSet::parse(SET, "a.yaml").expect("manifests")).expect("rules");
        let seen: Vec<_> =
            rules.iter().map(|rule| (rule.name.as_str(), rule.is_alert, rule.place.line)).collect();
        assert_eq!(seen, [("clients", false, 8), ("Full", true, 10), ("Down", true, 18)]);
    }

    #[test]
    fn a_query_that_is_none_is_named_with_its_place() {
        let set = ManifestSet::parse(&SET.replace("clients > 5000", "clients >"), "a.yaml")
            .expect("manifests");
        let (place, _) = Rule::all(&set).expect_err("no query");
        assert_eq!(place.line, 10);
    }
}
