//! Parses the series of a Prometheus scrape, and matches selectors against them.

use super::promql::{LabelCondition, Selector};
use std::{collections::BTreeMap, fmt};

/// The labels of a target, as Prometheus attaches them.
pub type Labels = BTreeMap<String, String>;

/// The label that holds the metric name.
const NAME_LABEL: &str = "__name__";

/// One series, with its last value.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// The labels, including the metric name as `__name__`.
    labels: Labels,
    /// The last value that was scraped.
    pub value: f64,
}

impl Selector {
    /// Returns the metric name that is selected; empty if the selector names no single metric.
    #[must_use]
    pub fn name(&self) -> &str {
        if !self.name.is_empty() {
            return &self.name;
        }
        for matcher in &self.matchers {
            if matcher.label == NAME_LABEL
                && let LabelCondition::Equal(name) = &matcher.condition
            {
                return name;
            }
        }
        ""
    }

    /// Whether the selector matches this series.
    #[must_use]
    pub fn finds(&self, sample: &Sample) -> bool {
        let name_matches = self.name.is_empty() || self.name == sample.name();
        name_matches
            && self
                .matchers
                .iter()
                .all(|matcher| matcher.condition.accepts(sample.label(&matcher.label)))
    }

    /// Finds the series of the selected metric that comes closest to matching. Returns its labels
    /// that do not match, with their values.
    ///
    /// Empty if a series matches, or if no series has that metric name.
    pub(super) fn missed_labels<'s>(
        &self,
        series: impl Iterator<Item = &'s Sample>,
    ) -> Vec<(&str, &'s str)> {
        series
            .filter(|sample| sample.name() == self.name())
            .map(|sample| self.mismatches(sample))
            .min_by_key(Vec::len)
            .unwrap_or_default()
    }

    /// Returns the labels of a series that the matchers reject, with their values.
    fn mismatches<'s>(&self, sample: &'s Sample) -> Vec<(&str, &'s str)> {
        let mut mismatches = Vec::new();
        for matcher in &self.matchers {
            let value = sample.label(&matcher.label);
            if !matcher.condition.accepts(value) {
                mismatches.push((matcher.label.as_str(), value));
            }
        }
        mismatches
    }
}

/// Formats the series as a selector: `redis_up{pod="redis-0"}`.
impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let labels: Vec<String> = self
            .labels
            .iter()
            .filter(|(name, _)| *name != NAME_LABEL)
            .map(|(name, value)| format!("{name}={value:?}"))
            .collect();
        write!(f, "{}{{{}}}", self.name(), labels.join(","))
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Sample {
    /// Parses every series of a scrape in the text format of Prometheus.
    ///
    /// # Errors
    /// The first line that is not in that format.
    pub fn all(text: &str) -> Result<Vec<Self>, String> {
        text.lines()
            .map(str::trim)
            .filter(|line| !line.is_empty() && !line.starts_with('#'))
            .map(|line| Self::parse_line(line).ok_or_else(|| line.to_owned()))
            .collect()
    }

    /// Parses a line that has a name with labels, a value, and perhaps a timestamp.
    fn parse_line(line: &str) -> Option<Self> {
        let series_end = match line.rfind('}') {
            Some(brace) => brace + 1,
            None => line.find(char::is_whitespace)?,
        };
        let (series, rest) = line.split_at(series_end);
        let value: f64 = rest.split_whitespace().next()?.parse().ok()?;
        Some(Self { value, ..Self::parse_series(series)? })
    }

    /// Parses a metric name with exact labels, such as `jobs{queue="mail"}`. `None` for any other
    /// query.
    pub fn parse_series(series: &str) -> Option<Self> {
        let selectors = Selector::of(series).ok()?;
        let [selector] = <[Selector; 1]>::try_from(selectors).ok()?;
        let is_whole_query = selector.text.trim() == series.trim();
        if selector.name.is_empty() || !is_whole_query {
            return None;
        }

        let mut labels = Labels::from([(NAME_LABEL.to_owned(), selector.name)]);
        for matcher in selector.matchers {
            let LabelCondition::Equal(value) = matcher.condition else { return None };
            labels.insert(matcher.label, value);
        }
        Some(Self { labels, value: 0.0 })
    }

    /// Creates a series that was not scraped. Its value is 0.
    pub(super) fn synthetic(name: &str, labels: &[(&str, &str)]) -> Self {
        let mut labels: Labels =
            labels.iter().map(|&(label, value)| (label.to_owned(), value.to_owned())).collect();
        labels.insert(NAME_LABEL.to_owned(), name.to_owned());
        Self { labels, value: 0.0 }
    }

    /// Adds the labels that Prometheus gives the target. They replace labels of the same name.
    #[must_use]
    pub fn at(mut self, target: &Labels) -> Self {
        self.labels.extend(target.clone());
        self
    }

    /// Returns the metric name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.label(NAME_LABEL)
    }

    /// Returns the value of a label; empty if the series does not have it.
    #[must_use]
    pub fn label(&self, name: &str) -> &str {
        self.labels.get(name).map_or("", String::as_str)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCRAPE: &str = "# HELP redis_up Information about the Redis instance\n# TYPE redis_up \
                          gauge\nredis_up 1\nredis_commands_total{cmd=\"client|setname\"} 2.5e+06 \
                          1797500952000\nredis_errors_total{err=\"a \\\"b\\\" } c\"} +Inf\n";

    #[test]
    fn every_line_of_a_scrape_is_a_series() {
        let samples = Sample::all(SCRAPE).expect("a scrape");
        let values: Vec<_> = samples.iter().map(|sample| (sample.name(), sample.value)).collect();
        assert_eq!(
            values,
            [
                ("redis_up", 1.0),
                ("redis_commands_total", 2.5e6),
                ("redis_errors_total", f64::INFINITY)
            ]
        );
        assert_eq!(
            (samples[1].label("cmd"), samples[2].label("err")),
            ("client|setname", "a \"b\" } c")
        );
        assert_eq!(Sample::all("redis_up 1\n<html>\n"), Err("<html>".to_owned()));
    }

    #[rstest::rstest]
    #[case("redis_up == 0", true)]
    #[case("sum by (pod) (rate(redis_commands_total{cmd=~\"client.*\"}[5m]))", true)]
    #[case("redis_up{namespace=\"aikernel\"}", true)]
    #[case("{__name__=\"redis_up\"}", true)]
    #[case("redis_up{namespace=\"elsewhere\"}", false)]
    #[case("redis_commands_total{cmd=\"get\"}", false)]
    #[case("redis_is_up", false)]
    fn a_selector_asks_for_names_and_labels(#[case] query: &str, #[case] expected: bool) {
        let target = Labels::from([("namespace".to_owned(), "aikernel".to_owned())]);
        let selectors = Selector::of(query).expect("a query");
        assert_eq!(selectors.len(), 1);
        let samples =
            Sample::all(SCRAPE).expect("a scrape").into_iter().map(|sample| sample.at(&target));
        assert_eq!(samples.filter(|sample| selectors[0].finds(sample)).count() == 1, expected);
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn a_series_is_a_name_with_labels_and_no_other_query(name in "m[a-z_:0-9]{0,9}_x", label in "[a-z]{1,5}", value in "[ -~]{0,9}") {
            let text = format!("{name}{{{label}={value:?}}}");
            proptest::prop_assert_eq!(Sample::parse_series(&text).map(|series| series.to_string()), Some(text.clone()));
            for other in [format!("{text} > 1"), format!("rate({text}[5m])"), format!("{name}{{{label}!='a'}}"), format!("{{{label}='a'}}")] {
                proptest::prop_assert_eq!(Sample::parse_series(&other), None);
            }
        }
    }

    #[test]
    fn a_query_has_all_its_selectors() {
        let lag = "redis_master_repl_offset - on (instance) group_right \
                   redis_connected_slave_offset_bytes > 33554432";
        let both = Selector::of(&format!("max_over_time(({lag})[10m:1m]) or {{__name__=\"up\"}}"))
            .expect("a query");
        let names: Vec<&str> = both.iter().map(Selector::name).collect();
        assert_eq!(names, ["redis_master_repl_offset", "redis_connected_slave_offset_bytes", "up"]);
        assert!(Selector::of("rate(redis_up").is_err());
    }
}
