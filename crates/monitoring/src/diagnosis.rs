//! Explains why an alert fires too late, too early or never, and suggests a fix.
//!
//! The cause may be a label matcher that selects no series, a `for` or an `interval` that is too
//! long, a wrong `expr`, a misnamed metric, or a metric that no alert reads.
//!
//! The alerts are Prometheus rules from the manifests. They are tested against an
//! `AlertSimulation`: made-up series that change at one moment. A chain is an alert together with
//! the recording rules that it reads.

use super::{AlertSimulation, Rule, Sample, Selector};
use redis_conformance_manifest::Place;
use std::{collections::BTreeSet, time::Duration};

/// The share of their pairs of letters that two similar names of metrics have in common.
const MIN_SIMILARITY: f64 = 0.75;

/// One mistake in the alert rules, and how to correct it.
#[derive(Debug)]
pub struct AlertMistake {
    pub title: String,
    pub text: String,
    /// The suggested fix, if one is known.
    pub fix: Option<String>,
    pub place: Option<Place>,
}

impl AlertMistake {
    /// Describes an alert that fires when it should not.
    pub fn for_false_alarm(alert: &Rule, fix: Option<String>) -> Self {
        Self {
            title: format!("the alert {} fires when it should not", alert.name),
            text: format!("an alert fires: {}", alert.name),
            fix,
            place: Some(alert.place.clone()),
        }
    }

    /// Describes an alert that does not fire in time.
    fn for_late_alert(alert: &Rule, reason: &str, fix: Option<String>) -> Self {
        Self {
            title: format!("the alert {} does not fire in time", alert.name),
            text: format!("{} does not fire: {reason}", alert.name),
            fix,
            place: Some(alert.place.clone()),
        }
    }
}

/// Reports each matcher that keeps a selector from matching the series of its metric. `owner` is
/// the name of the rule or panel that has the selector.
pub fn wrong_labels<'s>(
    owner: &str,
    place: &Place,
    selector: &Selector,
    series: impl Iterator<Item = &'s Sample>,
) -> Vec<AlertMistake> {
    let mut mistakes = Vec::new();
    for (label, value) in selector.missed_labels(series) {
        let (what_series_has, fix) = match (label, value) {
            // The simulation uses the pod's name as `instance`, whereas a cluster uses its address.
            // So the simulated value cannot be suggested.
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
        mistakes.push(AlertMistake {
            title: format!("the matcher for `{label}` in {owner} selects no series"),
            text: format!("`{selector}` of {owner} misses the series, which has {what_series_has}"),
            fix: Some(fix),
            place: Some(place.clone()),
        });
    }
    mistakes
}

/// Returns the alert, followed by the recording rules that it reads directly or indirectly.
pub(super) fn with_recordings<'r>(alert: &'r Rule, rules: &'r [Rule]) -> Vec<&'r Rule> {
    let mut chain = vec![alert];
    while let Some(recording) = rules.iter().find(|rule| is_missing_input(rule, &chain)) {
        chain.push(recording);
    }
    chain
}

/// Whether `rule` records a metric that the chain reads, and is not in the chain yet.
fn is_missing_input(rule: &Rule, chain: &[&Rule]) -> bool {
    if rule.is_alert || chain.iter().any(|member| std::ptr::eq(*member, rule)) {
        return false;
    }
    chain.iter().any(|reader| reads_metric(reader, &rule.name))
}

fn reads_metric(rule: &Rule, name: &str) -> bool {
    rule.selectors.iter().any(|selector| selector.name() == name)
}

/// Returns the rules with each alert's `for` extended to the worst case: a change that comes just
/// after its groups were evaluated.
pub fn with_worst_case_delays(rules: &[Rule]) -> Vec<Rule> {
    rules
        .iter()
        .map(|rule| match worst_case_delay(rule, rules) {
            Some(seconds) => rule.with_pending_seconds(seconds),
            None => rule.clone(),
        })
        .collect()
}

/// Returns the longest time in seconds from a change until the alert fires. Returns `None` for a
/// recording rule, and if no rule of the chain has an `interval` above the default of one minute.
///
/// For example, take `for: 3m` in a group with `interval: 2m`. The change may be noticed 2 minutes
/// late, and the `for` ends at the evaluation 4 minutes after that. The result is 6 minutes.
fn worst_case_delay(alert: &Rule, rules: &[Rule]) -> Option<u64> {
    // Each distinct long interval in the chain can delay the change once.
    let intervals: BTreeSet<u64> = with_recordings(alert, rules)
        .iter()
        .filter_map(|rule| rule.long_interval)
        .map(|interval| interval.as_secs())
        .collect();
    if !alert.is_alert || intervals.is_empty() {
        return None;
    }

    // `pending` is the alert's `for`. The alert fires only when its group is evaluated, so that
    // time is rounded up to whole intervals. Without a long interval, the step of 1 leaves it as it
    // is.
    let pending = alert.pending().map_or(0, |(_, time)| time.as_secs());
    let alert_interval = alert.long_interval.map_or(1, |interval| interval.as_secs());
    let rounded_pending = pending.checked_next_multiple_of(alert_interval)?;
    Some(intervals.into_iter().fold(rounded_pending, u64::saturating_add))
}

/// Explains why no alert fires in a simulation. `situation` describes the simulated change for the
/// messages, and `longest_for` is the longest `for` that would fire in time.
pub fn explain_silence(
    rules: &[Rule],
    simulation: &AlertSimulation,
    situation: &str,
    longest_for: Duration,
) -> Vec<AlertMistake> {
    let mut mistakes = Vec::new();
    for alert in rules.iter().filter(|rule| rule.is_alert) {
        let chain = with_recordings(alert, rules);
        let mut selectors = chain.iter().flat_map(|rule| &rule.selectors);
        if !selectors.any(|selector| names_changed_metric(selector, simulation)) {
            continue;
        }

        let mut alert_mistakes = wrong_labels_in_chain(&chain, simulation);
        if let Some(mistake) = find_slowness_mistake(alert, rules, longest_for) {
            alert_mistakes.push(mistake);
        }
        if alert_mistakes.is_empty() {
            let reason = format!("its `expr` is not true in time at {situation}");
            alert_mistakes.push(AlertMistake::for_late_alert(
                alert,
                &reason,
                fix_for_missing_rate(&chain),
            ));
        }
        mistakes.extend(alert_mistakes);
    }

    if mistakes.is_empty() {
        mistakes = misnamed_metrics(rules, simulation);
    }
    if mistakes.is_empty()
        && let Some(mistake) = missing_alert(rules, simulation, situation)
    {
        mistakes.push(mistake);
    }
    mistakes
}

/// Reports each rule that reads an unknown metric whose name is like that of a changing one.
pub fn misnamed_metrics(rules: &[Rule], simulation: &AlertSimulation) -> Vec<AlertMistake> {
    let mut mistakes = Vec::new();
    for rule in rules {
        for name in rule.selectors.iter().map(Selector::name).collect::<BTreeSet<_>>() {
            let is_recorded = rules.iter().any(|other| !other.is_alert && other.name == name);
            let Some(meant) = similar_metric(name, simulation) else { continue };
            if is_recorded || simulation.series_with_new_value().all(|it| it.name() != meant) {
                continue;
            }

            let owner = &rule.name;
            mistakes.push(AlertMistake {
                title: format!("{owner} reads an unknown metric"),
                text: format!("{owner} reads `{name}`, but the metric that changes is `{meant}`"),
                fix: Some(format!("If nothing publishes `{name}`, use `{meant}` in {owner}.")),
                place: Some(rule.place.clone()),
            });
        }
    }
    mistakes
}

/// Returns the simulated metric that an unknown name may mean. `None` for a simulated name.
pub fn similar_metric<'s>(name: &str, simulation: &'s AlertSimulation) -> Option<&'s str> {
    let similarity = |other: &str| strsim::sorensen_dice(name, other);
    let names = simulation.series().map(Sample::name);
    let nearest = names.max_by(|one, other| similarity(one).total_cmp(&similarity(other)))?;
    (nearest != name && similarity(nearest) >= MIN_SIMILARITY).then_some(nearest)
}

/// Whether the selector names a metric that gets a new value, regardless of its labels.
fn names_changed_metric(selector: &Selector, simulation: &AlertSimulation) -> bool {
    simulation.series_with_new_value().any(|series| series.name() == selector.name())
}

/// Reports the wrong matchers of an alert and its recording rules.
fn wrong_labels_in_chain(chain: &[&Rule], simulation: &AlertSimulation) -> Vec<AlertMistake> {
    let reads_changed_series = simulation
        .series_with_new_value()
        .any(|series| chain.iter().any(|rule| rule.reads(series)));

    let mut mistakes = Vec::new();
    for rule in chain {
        for selector in &rule.selectors {
            // Say `up` falls to 0 for the job `redis`, and the alert reads `up{job="web"}`. That
            // selector matches a series, but not one that changes. To report its matcher as wrong,
            // it is compared with the changing series only.
            let must_match_change =
                !reads_changed_series && names_changed_metric(selector, simulation);
            let series: Vec<&Sample> = if must_match_change {
                simulation.series_with_new_value().collect()
            } else {
                simulation.series().collect()
            };
            mistakes.extend(wrong_labels(&rule.name, &rule.place, selector, series.into_iter()));
        }
    }
    mistakes
}

/// Reports an alert whose `for`, or else whose `interval`, makes it fire too late.
fn find_slowness_mistake(
    alert: &Rule,
    rules: &[Rule],
    longest_for: Duration,
) -> Option<AlertMistake> {
    if let Some((for_as_written, pending)) = alert.pending()
        && pending > longest_for
    {
        let reason = format!("it waits for {for_as_written}");
        let minutes = longest_for.as_secs() / 60;
        let fix = format!("Lower the `for` of {} to {minutes}m.", alert.name);
        return Some(AlertMistake::for_late_alert(alert, &reason, Some(fix)));
    }

    let seconds = worst_case_delay(alert, rules)?;
    if seconds <= longest_for.as_secs() {
        return None;
    }
    let reason = format!("with the `interval` of its rules, it can take {seconds} s");
    let fix = format!("Lower the `interval` of the groups that evaluate {}.", alert.name);
    Some(AlertMistake::for_late_alert(alert, &reason, Some(fix)))
}

/// Returns the fix for an alert that divides counters without `rate`. Any other wrong `expr` has
/// too many possible corrections.
fn fix_for_missing_rate(chain: &[&Rule]) -> Option<String> {
    let looks_back_in_time =
        chain.iter().any(|rule| rule.query().contains('[') || rule.query().contains(" offset "));
    if looks_back_in_time {
        return None;
    }

    let ratio = chain.iter().find(|rule| is_ratio_of_counters(rule))?;
    Some(format!(
        "In {}, put each counter into `rate(…[5m])`. Without it, the ratio is the average since \
         the start.",
        ratio.name
    ))
}

fn is_ratio_of_counters(rule: &Rule) -> bool {
    rule.query().contains('/')
        && rule.selectors.len() > 1
        && rule.selectors.iter().all(|selector| selector.name().ends_with("_total"))
}

/// Reports that no alert reads a metric that shows the change. `None` if no series shows it.
fn missing_alert(
    rules: &[Rule],
    simulation: &AlertSimulation,
    situation: &str,
) -> Option<AlertMistake> {
    let first_changed = simulation.series_with_new_value().next()?;
    // Prefer a series that falls to zero, because the query for it is simple to suggest.
    let signal = simulation
        .series_with_new_value()
        .find(|series| simulation.falls_to_zero(series))
        .unwrap_or(first_changed);

    let metric = signal.name();
    let job = signal.label("job");
    let query = if metric == "up" && !job.is_empty() {
        // Every target of Prometheus has `up`, so the query must name the job.
        format!("up{{job={job:?}}} == 0")
    } else if simulation.falls_to_zero(signal) {
        format!("{metric} == 0")
    } else {
        metric.to_owned()
    };

    // The exporter is unreachable, and an alert such as `redis_up == 0` exists. It was probably
    // meant for this case too, so advise to extend it instead of adding another.
    if metric == "up"
        && let Some(alert) =
            rules.iter().find(|rule| rule.is_alert && reads_metric(rule, "redis_up"))
    {
        let reason = "without a scrape `redis_up` has no value, and only `up` shows that";
        let fix = format!("Add `or {query}` to the `expr` of {}.", alert.name);
        return Some(AlertMistake::for_late_alert(alert, reason, Some(fix)));
    }

    Some(AlertMistake {
        title: format!("no alert reads `{metric}`"),
        text: format!("no alert reads `{metric}`, which shows {situation}"),
        fix: Some(format!("Add an alert on `{query}`.")),
        place: None,
    })
}

/// Returns the fix for an alert that fires before `shortest_for` has passed.
pub fn fix_for_early_alert(alert: &Rule, shortest_for: Duration) -> String {
    if alert.pending().is_some_and(|(_, pending)| pending >= shortest_for) {
        return format!("Correct the `expr` of {}: it is true while nothing is wrong.", alert.name);
    }
    format!("Give {} `for: {}m`.", alert.name, shortest_for.as_secs() / 60)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Labels, SimulatedFailure};
    use redis_conformance_manifest::ManifestSet;
    use redis_conformance_plan::built_in::BuiltIns;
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
    #[case::job("redis_up{job='x'} == 0", "1m", SimulatedFailure::Silent, &["In A, let the matcher for `job` accept \"m\"."])]
    #[case::recorded("alive == 0", "1m", SimulatedFailure::Silent, &["In alive, let the matcher for `job` accept \"m\"."])]
    #[case::two("redis_up{team=~'a|b'} == 0", "1m30s", SimulatedFailure::Silent, &["In A, remove the matcher for `team`.", "Lower the `for` of A to 1m."])]
    #[case::threshold("redis_up < 0", "60s", SimulatedFailure::Silent, &[])]
    #[case::gone("redis_up == 0", "1m", SimulatedFailure::Gone, &["Add `or up{job=\"m\"} == 0` to the `expr` of A."])]
    #[case::misnamed("redis_ups == 0", "1m", SimulatedFailure::Silent, &["If nothing publishes `redis_ups`, use `redis_up` in A."])]
    #[case::none("redis_connected_clients > 9", "1m", SimulatedFailure::Silent, &["Add an alert on `redis_up == 0`."])]
    fn the_change_is_for_the_term_that_fails(
        #[case] query: &str,
        #[case] pending: &str,
        #[case] trouble: SimulatedFailure,
        #[case] expected: &[&str],
    ) {
        let course = AlertSimulation::failing(
            BuiltIns::default(),
            &[Labels::from([("job".to_owned(), "m".to_owned())])],
            trouble,
        );
        let blames = explain_silence(&rules(query, pending), &course, "it", MINUTE);
        assert_eq!(
            blames.iter().filter_map(|blame| blame.fix.as_deref()).collect::<Vec<_>>(),
            expected
        );
    }

    #[rstest]
    #[case("misses_total / hits_total > 0.5", true)]
    #[case("rate(misses_total[5m]) / rate(hits_total[5m]) > 0.5", false)]
    #[case("used_bytes / max_bytes > 0.5", false)]
    fn only_a_ratio_of_bare_counters_lacks_a_rate(#[case] query: &str, #[case] lacks_it: bool) {
        assert_eq!(fix_for_missing_rate(&[&rules(query, "1m")[1]]).is_some(), lacks_it);
    }

    #[rstest]
    #[case("10s", "Give A `for: 1m`.")]
    #[case("1m", "Correct the `expr` of A: it is true while nothing is wrong.")]
    fn an_early_alert_is_not_given_the_time_that_it_has(
        #[case] pending: &str,
        #[case] expected: &str,
    ) {
        assert_eq!(fix_for_early_alert(&rules("redis_up < 2", pending)[1], MINUTE), expected);
    }
}
