//! What a query asks for, and whether a scrape has it.

use super::promql::{Asks, Selector};
use std::{collections::BTreeMap, fmt};

/// The labels of a target, as Prometheus attaches them.
pub type Labels = BTreeMap<String, String>;

/// The label that holds a series' name.
const NAME: &str = "__name__";

/// One series, with its last value.
#[derive(Clone, Debug, PartialEq)]
pub struct Sample {
    /// Its labels, the name among them as `__name__`.
    labels: Labels,
    /// The last one that was scraped.
    pub value: f64,
}

impl Selector {
    /// The name that it asks for; empty where it asks for no single one.
    #[must_use]
    pub fn name(&self) -> &str {
        let by_label = self.matchers.iter().find_map(|matcher| match &matcher.asks {
            Asks::Equal(name) if matcher.label == NAME => Some(name.as_str()),
            _ => None,
        });
        if self.name.is_empty() { by_label.unwrap_or_default() } else { &self.name }
    }

    /// Whether it asks for this series.
    #[must_use]
    pub fn finds(&self, sample: &Sample) -> bool {
        (self.name.is_empty() || self.name == sample.name())
            && self.matchers.iter().all(|matcher| matcher.asks.holds(sample.label(&matcher.label)))
    }

    /// The labels, with their values, by which it misses the nearest series of its name. Empty if
    /// it finds one, or none has its name.
    pub(super) fn missed_labels<'s>(
        &self,
        series: impl Iterator<Item = &'s Sample>,
    ) -> Vec<(&str, &'s str)> {
        let missed = |sample: &'s Sample| -> Vec<(&str, &'s str)> {
            let unmet = self
                .matchers
                .iter()
                .filter(|matcher| !matcher.asks.holds(sample.label(&matcher.label)));
            unmet.map(|matcher| (matcher.label.as_str(), sample.label(&matcher.label))).collect()
        };
        series
            .filter(|sample| sample.name() == self.name())
            .map(missed)
            .min_by_key(Vec::len)
            .unwrap_or_default()
    }
}

/// As a query names it: `redis_up{pod="redis-0"}`.
impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let labels: Vec<String> = self
            .labels
            .iter()
            .filter(|(name, _)| *name != NAME)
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
    /// Every series of an answer in Prometheus' text format.
    ///
    /// # Errors
    /// The first line that is none of that format.
    pub fn all(text: &str) -> Result<Vec<Self>, String> {
        let lines =
            text.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
        lines.map(|line| Self::of(line).ok_or_else(|| line.to_owned())).collect()
    }

    /// A line is a selector that names each label, a value, and perhaps a time.
    fn of(line: &str) -> Option<Self> {
        let end = line.rfind('}').map(|at| at + 1).or_else(|| line.find(char::is_whitespace))?;
        let (series, rest) = line.split_at(end);
        Some(Self { value: rest.split_whitespace().next()?.parse().ok()?, ..Self::named(series)? })
    }

    /// The series that a name and its labels mean: `jobs{queue="mail"}`. `None` for any other
    /// query.
    pub(crate) fn named(series: &str) -> Option<Self> {
        let [Selector { text, name, matchers }] = Selector::of(series).ok()?.try_into().ok()?;
        if name.is_empty() || text.trim() != series.trim() {
            return None;
        }
        let mut labels = Labels::from([(NAME.to_owned(), name)]);
        for matcher in matchers {
            let Asks::Equal(value) = matcher.asks else { return None };
            labels.insert(matcher.label, value);
        }
        Some(Self { labels, value: 0.0 })
    }

    /// A series that nobody scraped.
    pub(super) fn made(name: &str, labels: &[(&str, &str)]) -> Self {
        let labels = labels
            .iter()
            .copied()
            .chain([(NAME, name)])
            .map(|(name, value)| (name.to_owned(), value.to_owned()));
        Self { labels: labels.collect(), value: 0.0 }
    }

    /// The same series with the labels that Prometheus gives its target, which win over its own.
    #[must_use]
    pub fn at(mut self, target: &Labels) -> Self {
        self.labels.extend(target.clone());
        self
    }

    /// Its name.
    #[must_use]
    pub fn name(&self) -> &str {
        self.label(NAME)
    }

    /// One of its labels; empty where it has none of that name.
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
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn a_series_is_a_name_with_labels_and_no_other_query(name in "m[a-z_:0-9]{0,9}_x", label in "[a-z]{1,5}", value in "[ -~]{0,9}") {
            let text = format!("{name}{{{label}={value:?}}}");
            proptest::prop_assert_eq!(Sample::named(&text).map(|series| series.to_string()), Some(text.clone()));
            for other in [format!("{text} > 1"), format!("rate({text}[5m])"), format!("{name}{{{label}!='a'}}"), format!("{{{label}='a'}}")] {
                proptest::prop_assert_eq!(Sample::named(&other), None);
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
