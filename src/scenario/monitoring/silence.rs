//! Finds the term of an alert that makes it fire too late, too early or never: a label matcher, its
//! `for`, or its metric.

use super::{Course, Rule, Sample, Selector};
use crate::manifest::Place;
use std::{collections::BTreeSet, time::Duration};

/// One term that is wrong, and how to correct it.
#[derive(Debug)]
pub(crate) struct Blame {
    pub(crate) title: String,
    pub(crate) text: String,
    pub(crate) change: Option<String>,
    pub(crate) place: Option<Place>,
}

impl Blame {
    pub(crate) fn of_firing(alert: &Rule, change: Option<String>) -> Self {
        let title = format!("the alert {} fires when it should not", alert.name);
        Self {
            title,
            text: format!("an alert fires: {}", alert.name),
            change,
            place: Some(alert.place.clone()),
        }
    }

    fn of(alert: &Rule, text: &str, change: Option<String>) -> Self {
        let title = format!("the alert {} does not fire in time", alert.name);
        Self {
            title,
            text: format!("{} does not fire: {text}", alert.name),
            change,
            place: Some(alert.place.clone()),
        }
    }
}

/// The matchers by which a selector of `owner` misses the series of its name.
pub(crate) fn wrong_labels<'s>(
    owner: &str,
    place: &Place,
    selector: &Selector,
    series: impl Iterator<Item = &'s Sample>,
) -> Vec<Blame> {
    let blame = |(label, value): (&str, &str)| {
        let (has, change) = match (label, value) {
            // The tests put the name of the pod there.
            ("instance", _) => (
                "the address of its pod as instance".to_owned(),
                format!("In {owner}, match `pod` and not `instance`."),
            ),
            (_, "") => (
                format!("no label {label}"),
                format!("In {owner}, remove the matcher for `{label}`."),
            ),
            _ => (
                format!("{label}={value:?}"),
                format!("In {owner}, let the matcher for `{label}` accept {value:?}."),
            ),
        };
        Blame {
            title: format!("the matcher for `{label}` in {owner} selects no series"),
            text: format!("`{selector}` of {owner} misses the series, which has {has}"),
            change: Some(change),
            place: Some(place.clone()),
        }
    };
    selector.missed_labels(series).into_iter().map(blame).collect()
}

/// The alert and the recording rules that it reads, directly or not.
pub(super) fn with_recordings<'r>(alert: &'r Rule, rules: &'r [Rule]) -> Vec<&'r Rule> {
    let mut all = vec![alert];
    loop {
        let is_read = |rule: &Rule| {
            all.iter()
                .flat_map(|reader| &reader.selectors)
                .any(|selector| selector.name() == rule.name)
        };
        let next = rules.iter().find(|rule| {
            !rule.is_alert && is_read(rule) && !all.iter().any(|known| std::ptr::eq(*known, *rule))
        });
        let Some(next) = next else { return all };
        all.push(next);
    }
}

/// The rules, with alerts that fire as late as they do if a change comes just after their groups
/// were evaluated.
pub(crate) fn at_latest(rules: &[Rule]) -> Vec<Rule> {
    rules
        .iter()
        .map(|rule| {
            longest_wait(rule, rules)
                .map_or_else(|| rule.clone(), |seconds| rule.pending_for(seconds))
        })
        .collect()
}

/// The seconds from a change until an alert fires, if a long `interval` adds to its `for`.
fn longest_wait(alert: &Rule, rules: &[Rule]) -> Option<u64> {
    let parts = with_recordings(alert, rules);
    let intervals: BTreeSet<u64> =
        parts.iter().filter_map(|rule| rule.long_interval).map(|time| time.as_secs()).collect();
    if !alert.is_alert || intervals.is_empty() {
        return None;
    }

    let pending = alert.pending().map_or(0, |(_, time)| time.as_secs());
    let rounded =
        pending.checked_next_multiple_of(alert.long_interval.map_or(1, |time| time.as_secs()))?;
    Some(intervals.into_iter().fold(rounded, u64::saturating_add))
}

/// Why no alert fires at `what`. `longest` is the longest `for` that would do.
pub(crate) fn why_silent(
    rules: &[Rule],
    course: &Course,
    what: &str,
    longest: Duration,
) -> Vec<Blame> {
    let shows_it = |selector: &Selector| {
        course.with_new_value().any(|series| series.name() == selector.name())
    };
    let mut all = Vec::new();
    for alert in rules.iter().filter(|rule| rule.is_alert) {
        let parts = with_recordings(alert, rules);
        if !parts.iter().any(|rule| rule.selectors.iter().any(shows_it)) {
            continue;
        }
        let known = all.len();
        let sees_it =
            parts.iter().any(|rule| course.with_new_value().any(|series| rule.reads(series)));
        for (rule, selector) in parts
            .iter()
            .flat_map(|rule| rule.selectors.iter().map(move |selector| (rule, selector)))
        {
            let series: Vec<&Sample> = if shows_it(selector) && !sees_it {
                course.with_new_value().collect()
            } else {
                course.series().collect()
            };
            all.extend(wrong_labels(&rule.name, &rule.place, selector, series.into_iter()));
        }
        if let Some((written, _)) = alert.pending().filter(|(_, time)| *time > longest) {
            let change =
                format!("Lower the `for` of {} to {}m.", alert.name, longest.as_secs() / 60);
            all.push(Blame::of(alert, &format!("it waits for {written}"), Some(change)));
        } else if let Some(seconds) =
            longest_wait(alert, rules).filter(|seconds| *seconds > longest.as_secs())
        {
            let change =
                format!("Lower the `interval` of the groups that evaluate {}.", alert.name);
            all.push(Blame::of(
                alert,
                &format!("with the `interval` of its rules, it can take {seconds} s"),
                Some(change),
            ));
        }
        if all.len() == known {
            let change = missing_rate(&parts);
            all.push(Blame::of(
                alert,
                &format!("its `expr` is not true in time at {what}"),
                change,
            ));
        }
    }
    if all.is_empty() { Vec::from_iter(missing_alert(rules, course, what)) } else { all }
}

/// The change for an alert that divides counters as they are. Any other wrong `expr` has too many
/// possible corrections.
fn missing_rate(parts: &[&Rule]) -> Option<String> {
    if parts.iter().any(|rule| rule.query().contains('[') || rule.query().contains(" offset ")) {
        return None;
    }
    let is_of_counters = |rule: &Rule| {
        rule.selectors.len() > 1 && rule.selectors.iter().all(|one| one.name().ends_with("_total"))
    };
    let ratio = parts.iter().find(|rule| rule.query().contains('/') && is_of_counters(rule))?;
    Some(format!(
        "In {}, put each counter into `rate(…[5m])`. Without it, the ratio is the average since \
         the start.",
        ratio.name
    ))
}

/// No alert reads a metric that shows the change.
fn missing_alert(rules: &[Rule], course: &Course, what: &str) -> Option<Blame> {
    let signal = course
        .with_new_value()
        .find(|series| course.falls_to_zero(series))
        .or(course.with_new_value().next())?;
    let query = match (signal.name(), signal.label("job")) {
        // Every target of Prometheus has it.
        ("up", job) if !job.is_empty() => format!("up{{job={job:?}}} == 0"),
        (name, _) if course.falls_to_zero(signal) => format!("{name} == 0"),
        (name, _) => name.to_owned(),
    };
    let reads_redis_up = |rule: &&Rule| {
        rule.is_alert && rule.selectors.iter().any(|selector| selector.name() == "redis_up")
    };
    if let Some(alert) = rules.iter().find(reads_redis_up).filter(|_| signal.name() == "up") {
        let change = format!("Add `or {query}` to the `expr` of {}.", alert.name);
        return Some(Blame::of(
            alert,
            "without a scrape `redis_up` has no value, and only `up` shows that",
            Some(change),
        ));
    }
    let text = format!("no alert reads `{}`, which shows {what}", signal.name());
    Some(Blame {
        title: format!("no alert reads `{}`", signal.name()),
        text,
        change: Some(format!("Add an alert on `{query}`.")),
        place: None,
    })
}

/// The change for an alert that fires before `shortest` has passed.
pub(crate) fn why_early(alert: &Rule, shortest: Duration) -> String {
    if alert.pending().is_some_and(|(_, time)| time >= shortest) {
        return format!("Correct the `expr` of {}: it is true while nothing is wrong.", alert.name);
    }
    format!("Give {} `for: {}m`.", alert.name, shortest.as_secs() / 60)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        manifest::ManifestSet,
        scenario::monitoring::{Labels, Trouble},
    };
    use rstest::rstest;
    use serde_json::json;

    const MINUTE: Duration = Duration::from_secs(60);

    fn rules(query: &str, pending: &str) -> Vec<Rule> {
        let rules = json!([{ "record": "alive", "expr": "redis_up{job='old'}" }, { "alert": "A", "expr": query, "for": pending }]);
        let mut set = ManifestSet::default();
        set.add(json!({ "kind": "PrometheusRule", "spec": { "groups": [{ "rules": rules }] } }));
        Rule::all(&set).expect("rules")
    }

    #[rstest]
    #[case::job("redis_up{job='x'} == 0", "1m", Trouble::Silent, &["In A, let the matcher for `job` accept \"m\"."])]
    #[case::recorded("alive == 0", "1m", Trouble::Silent, &["In alive, let the matcher for `job` accept \"m\"."])]
    #[case::two("redis_up{team=~'a|b'} == 0", "1m30s", Trouble::Silent, &["In A, remove the matcher for `team`.", "Lower the `for` of A to 1m."])]
    #[case::threshold("redis_up < 0", "60s", Trouble::Silent, &[])]
    #[case::gone("redis_up == 0", "1m", Trouble::Gone, &["Add `or up{job=\"m\"} == 0` to the `expr` of A."])]
    #[case::none("redis_connected_clients > 9", "1m", Trouble::Silent, &["Add an alert on `redis_up == 0`."])]
    fn the_change_is_for_the_term_that_fails(
        #[case] query: &str,
        #[case] pending: &str,
        #[case] trouble: Trouble,
        #[case] expected: &[&str],
    ) {
        let course =
            Course::into_trouble(&[Labels::from([("job".to_owned(), "m".to_owned())])], trouble);
        let blames = why_silent(&rules(query, pending), &course, "it", MINUTE);
        assert_eq!(
            blames.iter().filter_map(|blame| blame.change.as_deref()).collect::<Vec<_>>(),
            expected
        );
    }

    #[rstest]
    #[case("misses_total / hits_total > 0.5", true)]
    #[case("rate(misses_total[5m]) / rate(hits_total[5m]) > 0.5", false)]
    #[case("used_bytes / max_bytes > 0.5", false)]
    fn only_a_ratio_of_bare_counters_lacks_a_rate(#[case] query: &str, #[case] lacks_it: bool) {
        assert_eq!(missing_rate(&[&rules(query, "1m")[1]]).is_some(), lacks_it);
    }

    #[rstest]
    #[case("10s", "Give A `for: 1m`.")]
    #[case("1m", "Correct the `expr` of A: it is true while nothing is wrong.")]
    fn an_early_alert_is_not_given_the_time_that_it_has(
        #[case] pending: &str,
        #[case] expected: &str,
    ) {
        assert_eq!(why_early(&rules("redis_up < 2", pending)[1], MINUTE), expected);
    }
}
