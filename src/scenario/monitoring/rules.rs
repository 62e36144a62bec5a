//! The rules of a manifest set: in PrometheusRules, and in files for Prometheus that ConfigMaps
//! hold.

use super::{Course, Sample, Selector};
use crate::{
    manifest,
    manifest::{ManifestSet, Object, Place, json::list, pointer},
    plan::built_in::BuiltIns,
};
use serde_json::{Value, json};
use std::time::Duration;

const DEFAULT_INTERVAL: Duration = Duration::from_secs(60);

/// One rule, recording or alerting.
#[derive(Clone, Debug)]
pub struct Rule {
    /// What it records or how its alert is called.
    pub name: String,
    /// Whether it is an alert.
    pub is_alert: bool,
    /// What its query asks for.
    pub selectors: Vec<Selector>,
    /// Where its query stands.
    pub place: Place,
    json: Value,
    /// The `interval` of its group, if that is longer than the default of Prometheus.
    pub(super) long_interval: Option<Duration>,
}

/// Whether the object holds alerting or recording rules.
pub(crate) fn has_rules(object: &Object) -> bool {
    !groups(object).is_empty()
}

impl Rule {
    /// Every rule of the set, in its order.
    ///
    /// # Errors
    /// The place and the parser's words where a query is none.
    pub fn all(set: &ManifestSet) -> Result<Vec<Self>, (Place, String)> {
        let mut rules = Vec::new();
        for object in &set.objects {
            for (groups, place) in groups(object) {
                for (group, rule) in groups.iter().enumerate().flat_map(|(at, group)| {
                    (0..list(group, "/rules").len()).map(move |rule| (at, rule))
                }) {
                    let json = &groups[group]["rules"][rule];
                    let query = json["expr"]
                        .as_str()
                        .map_or_else(|| json["expr"].to_string(), ToOwned::to_owned);
                    let place = place.clone().unwrap_or_else(|| {
                        object.place_of(&format!("/spec/groups/{group}/rules/{rule}/expr"))
                    });
                    let (alert, record) = (json["alert"].as_str(), json["record"].as_str());
                    let selectors = Selector::of(&query).map_err(|words| (place.clone(), words))?;
                    let name = alert.or(record).unwrap_or_default().to_owned();
                    let long_interval = groups[group]["interval"]
                        .as_str()
                        .and_then(duration)
                        .filter(|time| *time > DEFAULT_INTERVAL);
                    rules.push(Self {
                        name,
                        is_alert: alert.is_some(),
                        selectors,
                        place,
                        json: json.clone(),
                        long_interval,
                    });
                }
            }
        }
        Ok(rules)
    }

    /// Whether it takes the client's hit rate for a percentage. The document gives no unit.
    pub(crate) fn expects_percent(&self, built_ins: BuiltIns) -> bool {
        let Some((left, right)) =
            self.json["expr"].as_str().and_then(|query| query.split_once('<'))
        else {
            return false;
        };
        let bound = right
            .split(['=', ' ', ')', '\n'])
            .find(|word| !word.is_empty())
            .and_then(|word| word.parse::<f64>().ok());
        built_ins.client_metrics().any(|client| left.contains(client.hit_rate))
            && !left.contains("100")
            && !right.contains('/')
            && bound.is_some_and(|bound| bound > 1.0)
    }

    pub(super) fn query(&self) -> &str {
        self.json["expr"].as_str().unwrap_or_default()
    }

    /// Its `for`, as it is written and as a time.
    pub(crate) fn pending(&self) -> Option<(&str, Duration)> {
        let written = self.json["for"].as_str()?;
        Some((written, duration(written)?))
    }

    /// A copy of an alert with this `for`.
    pub(super) fn pending_for(&self, seconds: u64) -> Self {
        let mut rule = self.clone();
        rule.json["for"] = json!(format!("{seconds}s"));
        rule
    }

    /// Whether its query can be true because a series is missing.
    pub(super) fn reacts_to_absence(&self) -> bool {
        self.json["expr"].as_str().is_some_and(|query| {
            ["absent", "unless", "vector"].iter().any(|word| query.to_lowercase().contains(word))
        })
    }

    /// A copy in which an alert has this name. A recording rule keeps its own.
    pub(crate) fn with_alert_name(&self, name: String) -> Self {
        let mut rule = self.clone();
        if rule.is_alert {
            (rule.json["alert"], rule.name) = (json!(name), name);
        }
        rule
    }

    /// Whether its query asks for this series.
    #[must_use]
    pub fn reads(&self, sample: &Sample) -> bool {
        self.selectors.iter().any(|selector| selector.finds(sample))
    }
}

/// Reads a time of Prometheus, such as `1h30m`.
fn duration(written: &str) -> Option<Duration> {
    const UNITS: [(&str, u64); 7] = [
        ("ms", 0),
        ("s", 1),
        ("m", 60),
        ("h", 3600),
        ("d", 86_400),
        ("w", 604_800),
        ("y", 31_536_000),
    ];
    let numbers = written.split(char::is_alphabetic).filter(|part| !part.is_empty());
    let mut seconds: u64 = 0;
    for (number, unit) in
        numbers.zip(written.split(char::is_numeric).filter(|part| !part.is_empty()))
    {
        let (_, factor) = UNITS.iter().find(|(name, _)| *name == unit)?;
        seconds = seconds.saturating_add(number.parse::<u64>().ok()?.saturating_mul(*factor));
    }
    Some(Duration::from_secs(seconds))
}

/// The groups that an object holds, and where, unless each field has a place of its own.
fn groups(object: &Object) -> Vec<(Vec<Value>, Option<Place>)> {
    match object.kind() {
        "PrometheusRule" => vec![(list(&object.json, "/spec/groups").to_vec(), None)],
        "ConfigMap" => {
            let files = object.json["data"].as_object().into_iter().flatten();
            let rules = |text: &str| {
                manifest::embedded(text)
                    .map(|file| list(&file, "/groups").to_vec())
                    .filter(|groups| !groups.is_empty())
            };
            files
                .filter_map(|(name, text)| {
                    Some((
                        rules(text.as_str()?)?,
                        Some(object.place_of(&pointer::join("/data", name))),
                    ))
                })
                .collect()
        }
        _ => Vec::new(),
    }
}

/// A file for Prometheus with the rules that have something to look at in this course, in one
/// group, so that each sees what those before it recorded. Others would miss what is not there.
pub(super) fn file(rules: &[Rule], course: &Course) -> Value {
    let is_recorded = |selector: &Selector| {
        rules.iter().any(|rule| !rule.is_alert && rule.name == selector.name())
    };
    let has_something = |rule: &&Rule| {
        rule.selectors.iter().any(|selector| {
            is_recorded(selector) || course.series().any(|series| selector.finds(series))
        })
    };
    let rules: Vec<&Value> = rules.iter().filter(has_something).map(|rule| &rule.json).collect();
    json!({ "groups": [{ "name": "manifests", "rules": rules }] })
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

    #[rstest::rstest]
    #[case("avg(aikernel_cache_hit_rate) < 70", true)]
    #[case("aikernel_cache_hit_rate < 0.7", false)]
    #[case("aikernel_cache_hit_rate * 100 < 70", false)]
    #[case("redis_connected_slaves < 2", false)]
    fn the_threshold_shows_the_unit_of_the_hit_rate(#[case] query: &str, #[case] percent: bool) {
        let mut set = ManifestSet::default();
        set.add(json!({ "kind": "PrometheusRule", "spec": { "groups": [{ "rules": [{ "alert": "A", "expr": query }] }] } }));
        assert_eq!(
            Rule::all(&set).expect("rules")[0].expects_percent(crate::systems::BUILT_INS),
            percent
        );
    }
}
