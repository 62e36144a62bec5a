//! Tests the alert rules of the manifests on simulated metrics, with `promtool`.
//!
//! A [`AlertSimulation`] describes the simulated series: one state, and then a change. The steps in
//! `monitoring.rs` and `stated_metrics.rs` build a course, and check which alerts fire during it.

use crate::{
    base::assumption::{Assumption, AssumptionKind},
    plan::built_in::BuiltIns,
    scenario::{
        monitoring::{
            AlertExpectation, AlertMismatch, AlertMistake, AlertSimulation, Promtool, Rule,
            Selector, monitored, why_silent, with_worst_case_delays,
        },
        steps::{Failure, StepResult, stage::ScenarioStage},
    },
};
use std::time::Duration;

/// Prometheus evaluates rules once a minute by default.
pub(super) const EVALUATION_INTERVAL: Duration = Duration::from_secs(60);

/// Returns the alerting and recording rules of the manifests. Fails if there are none, or if a
/// query is not valid.
pub(super) fn prometheus_rules(stage: &ScenarioStage) -> StepResult<Vec<Rule>> {
    let set = stage.set()?;
    match Rule::all(&set) {
        Ok(rules) if rules.is_empty() => Err(Failure::absent("no alert rules for Prometheus")),
        Ok(rules) => Ok(rules),
        Err((place, error)) => {
            let message = format!("no query that Prometheus understands: {error}");
            Err(Failure::violated_at(place, message)
                .titled("an alert rule has a query that is not valid"))
        }
    }
}

/// Fails if an alert fires during the course before `end`. `fix_for` gives the fix for such an
/// alert.
pub(super) async fn check_no_alert_fires(
    stage: &ScenarioStage,
    course: &AlertSimulation,
    end: Duration,
    fix_for: impl Fn(&Rule) -> Option<String>,
) -> StepResult {
    let rules = prometheus_rules(stage)?;
    let unexpected =
        simulate(stage.built_ins(), &rules, course, AlertExpectation::Silence(end)).await?;
    let Some(fired) = unexpected else { return Ok(()) };

    let firing_alerts = rules.iter().filter(|rule| rule.is_alert && has_fired(rule, &fired));
    Failure::all(
        firing_alerts
            .map(|alert| Failure::from(AlertMistake::for_false_alarm(alert, fix_for(alert)))),
    )?;

    // The output of promtool names none of the alerts.
    Err(Failure::violated(format!("an alert fires: {fired}"))
        .titled("an alert fires when it should not"))
}

/// Fails unless an alert fires at most `limit` after the metrics of the course change. `condition`
/// describes that change for messages.
pub(super) async fn check_an_alert_fires(
    stage: &ScenarioStage,
    course: &AlertSimulation,
    condition: &str,
    limit: Duration,
) -> StepResult {
    let rules = prometheus_rules(stage)?;
    let expected = AlertExpectation::Alarm(AlertSimulation::CHANGE + limit);
    let unexpected =
        simulate(stage.built_ins(), &with_worst_case_delays(&rules), course, expected).await?;
    if unexpected.is_none() {
        return Ok(());
    }

    let blames = why_silent(&rules, course, condition, limit.saturating_sub(EVALUATION_INTERVAL));
    let mut failure = combine_blames(blames).unwrap_or_else(|| {
        Failure::violated(format!("no alert fires, and no metric of these pods shows {condition}"))
    });
    if failure.places().is_empty() {
        // A new alert belongs beside the others.
        failure = failure.pointing_to(Some(rules[0].place.clone()));
    }
    Err(failure.held_against(assumption_behind_silence(stage, &rules, course)?))
}

/// Combines the blames into one violation. Returns `None` if there are none.
pub(super) fn combine_blames(blames: impl IntoIterator<Item = AlertMistake>) -> Option<Failure> {
    Failure::all(blames.into_iter().map(Failure::from)).err()
}

/// Returns a reason why alerts that are silent in the simulation may fire in a real cluster.
fn assumption_behind_silence(
    stage: &ScenarioStage,
    rules: &[Rule],
    course: &AlertSimulation,
) -> StepResult<Option<Assumption>> {
    let watching: Vec<&Rule> =
        rules.iter().filter(|rule| rule.is_alert && reads_changed_metric(rule, course)).collect();
    if !watching.is_empty() {
        let misses_series = watching
            .iter()
            .flat_map(|alert| &alert.selectors)
            .any(|selector| !course.series().any(|series| selector.finds(series)));
        let unknown_labels = unknown_labels_assumption(stage)?;
        return Ok(if misses_series { unknown_labels } else { None });
    }

    // An alert may watch the same thing through a metric that is not simulated.
    let unsimulated = rules
        .iter()
        .flat_map(|rule| &rule.selectors)
        .map(Selector::name)
        .find(|name| name.starts_with("redis_") && !has_metric(course, name));
    let Some(name) = unsimulated else { return Ok(None) };

    let text = format!("a rule reads {name}, which is not simulated");
    Ok(Some(Assumption::hindering(AssumptionKind::Ignored, name, text)))
}

/// Whether the rule reads a metric that changes during the course. Only names are compared, so that
/// an alert with a wrong label counts too.
fn reads_changed_metric(rule: &Rule, course: &AlertSimulation) -> bool {
    rule.selectors
        .iter()
        .any(|selector| course.changed().any(|series| series.name() == selector.name()))
}

/// Whether the course has a series with this metric name.
pub(super) fn has_metric(course: &AlertSimulation, name: &str) -> bool {
    course.series().any(|series| series.name() == name)
}

/// Returns an assumption if no ServiceMonitor scrapes one of the exporters. The labels of its
/// series are then unknown, so a correct query may miss them.
pub(super) fn unknown_labels_assumption(stage: &ScenarioStage) -> StepResult<Option<Assumption>> {
    let set = stage.set()?;
    let all_are_scraped =
        stage.exporters()?.iter().all(|exporter| monitored(&set, exporter).is_ok());
    if all_are_scraped {
        return Ok(None);
    }

    let text = "no ServiceMonitor scrapes the exporter, so the labels of its series are unknown";
    Ok(Some(Assumption::hindering(AssumptionKind::Invented, "labels", text)))
}

/// Like [`run_promtool`], but gives the cache's hit rate in percent if a rule expects that.
pub(super) async fn simulate(
    built_ins: BuiltIns,
    rules: &[Rule],
    course: &AlertSimulation,
    expected: AlertExpectation,
) -> StepResult<Option<String>> {
    let mut course = course.clone();
    if rules.iter().any(|rule| rule.expects_percent(built_ins)) {
        course = course.with_hit_rate_in_percent(built_ins);
    }
    run_promtool(rules, &course, expected).await
}

/// Evaluates the rules during the course. Returns `None` if the alerts behave as expected, and
/// otherwise the alerts that promtool saw, as it prints them.
pub(super) async fn run_promtool(
    rules: &[Rule],
    course: &AlertSimulation,
    expected: AlertExpectation,
) -> StepResult<Option<String>> {
    match Promtool::find()?.test(rules, course, expected).await? {
        Ok(()) => Ok(None),
        Err(AlertMismatch::Seen(alerts)) => Ok(Some(alerts)),
        Err(AlertMismatch::Refused(error)) => {
            let named_rule = rules.iter().find(|rule| error.contains(&rule.name));
            Err(Failure::violated(format!("Prometheus would not load the rules: {error}"))
                .titled("Prometheus would not load the alert rules")
                .pointing_to(named_rule.map(|rule| rule.place.clone())))
        }
    }
}

/// Whether the alert is among those that [`run_promtool`] returned.
pub(super) fn has_fired(alert: &Rule, fired: &str) -> bool {
    fired.contains(&format!("alertname={:?}", alert.name))
}
