//! Which of the series that steps have stated an alert reads, and which others it needs.

use super::{Course, Rule, Sample, Selector, silence::with_recordings};

/// What an alert reads, through its recording rules too.
#[derive(Debug)]
pub(crate) struct Inputs<'r> {
    pub(crate) alert: &'r Rule,
    /// The selectors that find a stated series.
    pub(crate) found: Vec<&'r Selector>,
    /// Those that find none.
    pub(crate) missed: Vec<&'r Selector>,
    /// A series that is missing may make it fire.
    fires_on_absence: bool,
}

impl<'r> Inputs<'r> {
    /// Those of each alert.
    pub(crate) fn all(rules: &'r [Rule], course: &Course) -> Vec<Self> {
        let of = |alert: &'r Rule| {
            let parts = with_recordings(alert, rules);
            let selectors = parts.iter().copied().flat_map(|rule| &rule.selectors);
            let scraped = selectors.filter(|selector| {
                parts.iter().all(|rule| rule.is_alert || rule.name != selector.name())
            });
            let (found, missed) =
                scraped.partition(|selector| course.series().any(|series| selector.finds(series)));
            Self {
                alert,
                found,
                missed,
                fires_on_absence: parts.iter().any(|rule| rule.reacts_to_absence()),
            }
        };
        rules.iter().filter(|rule| rule.is_alert).map(of).collect()
    }

    pub(crate) fn selectors(&self) -> impl Iterator<Item = &'r Selector> {
        self.found.iter().chain(&self.missed).copied()
    }

    /// Whether it reads this metric, with whatever labels.
    pub(crate) fn reads(&self, series: &Sample) -> bool {
        self.selectors().any(|selector| selector.name() == series.name() || selector.finds(series))
    }

    /// Whether its firing must be due to the stated series.
    pub(crate) fn fires_only_by_them(&self) -> bool {
        !self.found.is_empty() && (self.missed.is_empty() || !self.fires_on_absence)
    }

    /// A selector that the steps should have given a value: beside others that have one, or because
    /// they left out its labels.
    pub(crate) fn unstated(&self, course: &Course) -> Option<&'r Selector> {
        let lacks_labels = |selector: &Selector| {
            let labels = selector.missed_labels(course.series());
            !labels.is_empty() && labels.iter().all(|(_, value)| value.is_empty())
        };
        self.missed
            .iter()
            .copied()
            .find(|selector| !self.found.is_empty() || lacks_labels(selector))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::ManifestSet;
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
        let (mut set, mut course) = (ManifestSet::default(), Course::stated());
        let rules =
            json!([{ "record": "all_jobs", "expr": "sum(jobs)" }, { "alert": "A", "expr": query }]);
        set.add(json!({ "kind": "PrometheusRule", "spec": { "groups": [{ "rules": rules }] } }));
        course.state(
            Sample::named(series).expect("a series"),
            crate::scenario::monitoring::Value::Is(6.0),
            false,
        );
        let rules = Rule::all(&set).expect("rules");
        let inputs = Inputs::all(&rules, &course).remove(0);
        assert_eq!(
            (
                inputs.fires_only_by_them(),
                inputs.unstated(&course).map(ToString::to_string).as_deref()
            ),
            (is_tried, unstated)
        );
    }
}
