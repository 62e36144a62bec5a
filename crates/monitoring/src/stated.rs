//! Matches the selectors of each alert against the time series that a scenario's steps have stated.
//!
//! A step such as `When the metric "NAME" is 600` states a series, and adds it to the simulation.
//! This file finds which of the stated series an alert reads, and which other series it needs.

use super::{AlertSimulation, Rule, Sample, Selector, diagnosis::with_recordings};

/// The selectors of an alert, including those of the recording rules that it uses.
#[derive(Debug)]
pub struct AlertInputs<'r> {
    pub alert: &'r Rule,
    /// The selectors that match a stated series.
    pub(crate) matched: Vec<&'r Selector>,
    /// The selectors that match no stated series.
    pub unmatched: Vec<&'r Selector>,
    /// Whether a missing series may make the alert fire.
    fires_on_absence: bool,
}

impl<'r> AlertInputs<'r> {
    /// Returns the inputs of each alert among the rules.
    pub fn all(rules: &'r [Rule], simulation: &AlertSimulation) -> Vec<Self> {
        let alerts = rules.iter().filter(|rule| rule.is_alert);
        alerts.map(|alert| Self::for_alert(alert, rules, simulation)).collect()
    }

    fn for_alert(alert: &'r Rule, rules: &'r [Rule], simulation: &AlertSimulation) -> Self {
        let used_rules = with_recordings(alert, rules);

        let mut matched = Vec::new();
        let mut unmatched = Vec::new();
        for selector in used_rules.iter().copied().flat_map(|rule| &rule.selectors) {
            // A recorded series is computed from others, so it is not an input.
            let is_recorded =
                used_rules.iter().any(|rule| !rule.is_alert && rule.name == selector.name());
            if is_recorded {
                continue;
            }

            if simulation.series().any(|series| selector.finds(series)) {
                matched.push(selector);
            } else {
                unmatched.push(selector);
            }
        }

        let fires_on_absence = used_rules.iter().any(|rule| rule.reacts_to_absence());
        Self { alert, matched, unmatched, fires_on_absence }
    }

    pub fn selectors(&self) -> impl Iterator<Item = &'r Selector> {
        self.matched.iter().chain(&self.unmatched).copied()
    }

    /// Whether the alert reads the metric of this series, with any labels.
    pub fn reads(&self, series: &Sample) -> bool {
        self.selectors().any(|selector| selector.name() == series.name() || selector.finds(series))
    }

    /// Whether only the stated series can make the alert fire.
    pub fn fires_only_by_stated_series(&self) -> bool {
        let may_fire_on_missing_series = self.fires_on_absence && !self.unmatched.is_empty();
        !self.matched.is_empty() && !may_fire_on_missing_series
    }

    /// Returns a selector for which the steps should have stated a series, but did not. That is the
    /// case if they state another input of the alert, or if they state the selector's metric
    /// without the labels that it asks for.
    pub fn unstated_selector(&self, simulation: &AlertSimulation) -> Option<&'r Selector> {
        let has_stated_input = !self.matched.is_empty();
        self.unmatched
            .iter()
            .copied()
            .find(|selector| has_stated_input || only_lacks_labels(selector, simulation))
    }
}

/// Whether the selector misses a stated series only because that series lacks some labels.
fn only_lacks_labels(selector: &Selector, simulation: &AlertSimulation) -> bool {
    let labels = selector.missed_labels(simulation.series());
    !labels.is_empty() && labels.iter().all(|(_, value)| value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::ManifestSet;
    use serde_json::json;

    #[rstest::rstest]
    #[case::plain("jobs > 5", "jobs", true, None)]
    #[case::recorded("all_jobs > 5", "jobs", true, None)]
    #[case::ratio("jobs / workers > 5", "jobs", true, Some("workers"))]
    #[case::absence("jobs > 5 or absent(workers)", "jobs", false, Some("workers"))]
    #[case::label_left_out("jobs{queue='a'} > 5", "jobs", false, Some("jobs{queue='a'}"))]
    #[case::other_label("jobs{queue='a'} > 5", "jobs{queue='b'}", false, None)]
    #[case::other_metric("jobz > 5", "jobs", false, None)]
    fn an_alert_needs_a_value_for_all_that_it_reads(
        #[case] query: &str,
        #[case] series: &str,
        #[case] is_tried: bool,
        #[case] unstated: Option<&str>,
    ) {
        let (mut set, mut course) = (ManifestSet::default(), AlertSimulation::empty());
        let rules =
            json!([{ "record": "all_jobs", "expr": "sum(jobs)" }, { "alert": "A", "expr": query }]);
        set.add(json!({ "kind": "PrometheusRule", "spec": { "groups": [{ "rules": rules }] } }));
        course.set_series(
            Sample::parse_series(series).expect("a series"),
            crate::SeriesValue::Is(6.0),
            false,
        );
        let rules = Rule::all(&set).expect("rules");
        let inputs = AlertInputs::all(&rules, &course).remove(0);
        assert_eq!(
            (
                inputs.fires_only_by_stated_series(),
                inputs.unstated_selector(&course).map(ToString::to_string).as_deref()
            ),
            (is_tried, unstated)
        );
    }
}
