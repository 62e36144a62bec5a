//! Tests the alert rules of the manifests on simulated metrics, with `promtool`.
//!
//! An [`AlertSimulation`] describes the simulated series: one state, and then a change. The steps
//! in `monitoring.rs` and `stated_metrics.rs` build a simulation, and check which alerts fire
//! during it.
//!
//! A failure that an [`Assumption`] explains counts as skipped.

use crate::steps::{Failure, StepResult, stage::ScenarioStage};
use redis_conformance_base::assumption::{Assumption, AssumptionKind};
use redis_conformance_monitoring::{
    AlertExpectation, AlertMismatch, AlertMistake, AlertSimulation, Promtool, Rule, Selector,
    explain_silence, monitored, similar_metric, with_worst_case_delays,
};
use redis_conformance_plan::built_in::BuiltIns;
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

/// Fails if an alert fires before `end`, which counts from the start of the simulation. `fix_for`
/// gives the fix for such an alert.
pub(super) async fn check_no_alert_fires(
    stage: &ScenarioStage,
    simulation: &AlertSimulation,
    end: Duration,
    fix_for: impl Fn(&Rule) -> Option<String>,
) -> StepResult {
    let rules = prometheus_rules(stage)?;
    let promtool_output =
        simulate(stage.built_ins(), &rules, simulation, AlertExpectation::Silence(end)).await?;
    let Some(printed_alerts) = promtool_output else { return Ok(()) };

    let false_alarms = rules
        .iter()
        .filter(|rule| rule.is_alert && has_fired(rule, &printed_alerts))
        .map(|alert| AlertMistake::for_false_alarm(alert, fix_for(alert)));
    if let Some(failure) = combine_mistakes(false_alarms) {
        return Err(failure);
    }

    // Some alert has fired, but promtool printed none of the names in `rules`. Quote its output.
    Err(Failure::violated(format!("an alert fires: {printed_alerts}"))
        .titled("an alert fires when it should not"))
}

/// Fails unless an alert fires at most `limit` after the simulated metrics change. `condition`
/// describes that change for messages.
pub(super) async fn check_an_alert_fires(
    stage: &ScenarioStage,
    simulation: &AlertSimulation,
    condition: &str,
    limit: Duration,
) -> StepResult {
    let all_rules = prometheus_rules(stage)?;
    let end = AlertSimulation::CHANGE + limit;
    let rules = without_constant_alerts(stage.built_ins(), &all_rules, simulation, end).await?;
    if rules.iter().any(|rule| rule.is_alert) {
        let delayed_rules = with_worst_case_delays(&rules);
        let expected = AlertExpectation::Alarm(end);
        if simulate(stage.built_ins(), &delayed_rules, simulation, expected).await?.is_none() {
            return Ok(());
        }
    }

    // An alert waits for the duration in its field `for`, and Prometheus may notice the change one
    // interval late. Both together must fit into the limit.
    let max_for_duration = limit.saturating_sub(EVALUATION_INTERVAL);
    let mistakes = explain_silence(&rules, simulation, condition, max_for_duration);
    let mut failure = combine_mistakes(mistakes).unwrap_or_else(|| {
        Failure::violated(format!("no alert fires, and no metric of these pods shows {condition}"))
    });
    if failure.places().is_empty() {
        // No rule is to blame, so an alert is missing. Point to where the user would add it.
        failure = failure.pointing_to(Some(all_rules[0].place.clone()));
    }
    Err(failure.skipped_if_explained_by(assumption_behind_silence(stage, &rules, simulation)?))
}

/// Returns the rules without the alerts that fire before `end` even if nothing changes, as a
/// watchdog does.
async fn without_constant_alerts(
    built_ins: BuiltIns,
    rules: &[Rule],
    simulation: &AlertSimulation,
    end: Duration,
) -> StepResult<Vec<Rule>> {
    let unchanged = simulation.unchanged();
    let expected = AlertExpectation::Silence(end);
    if simulate(built_ins, rules, &unchanged, expected).await?.is_none() {
        return Ok(rules.to_vec());
    }

    let renamed = with_unique_names(rules);
    let fired = simulate(built_ins, &renamed, &unchanged, expected).await?.unwrap_or_default();
    let others = rules.iter().zip(&renamed).filter(|(_, renamed)| !has_fired(renamed, &fired));
    Ok(others.map(|(rule, _)| rule.clone()).collect())
}

/// Gives each alert a name of its own. Those for two levels of severity often share one.
pub(super) fn with_unique_names(rules: &[Rule]) -> Vec<Rule> {
    let numbered = rules.iter().enumerate();
    numbered.map(|(index, rule)| rule.with_alert_name(format!("alert{index}"))).collect()
}

/// Combines mistakes in the alert rules into one violation. Returns `None` if there are none.
pub(super) fn combine_mistakes(
    mistakes: impl IntoIterator<Item = AlertMistake>,
) -> Option<Failure> {
    Failure::all(mistakes.into_iter().map(Failure::from)).err()
}

/// Returns a reason why alerts that are silent in the simulation may fire in a real cluster.
fn assumption_behind_silence(
    stage: &ScenarioStage,
    rules: &[Rule],
    simulation: &AlertSimulation,
) -> StepResult<Option<Assumption>> {
    let watching_alerts: Vec<&Rule> = rules
        .iter()
        .filter(|rule| rule.is_alert && reads_changed_metric(rule, simulation))
        .collect();
    if !watching_alerts.is_empty() {
        // An alert reads the right metric, but its labels, such as `job="redis"`, may match no
        // simulated series. That excuses its silence only if we had to guess the labels.
        let misses_series = watching_alerts
            .iter()
            .flat_map(|alert| &alert.selectors)
            .any(|selector| !simulation.series().any(|series| selector.finds(series)));
        let unknown_labels = unknown_labels_assumption(stage)?;
        return Ok(if misses_series { unknown_labels } else { None });
    }

    // An alert may watch the same thing through a metric that is not simulated.
    let unsimulated = rules
        .iter()
        .flat_map(|rule| &rule.selectors)
        .map(Selector::name)
        .find(|name| name.starts_with("redis_") && !has_metric(simulation, name));
    let Some(name) = unsimulated else { return Ok(None) };

    let text = format!("a rule {}", unsimulated_metric_reason(name, simulation));
    Ok(Some(Assumption::hindering(AssumptionKind::Ignored, name, text)))
}

/// Says that a metric is not simulated, and which one may be meant. The text follows the name of a
/// rule.
pub(super) fn unsimulated_metric_reason(name: &str, simulation: &AlertSimulation) -> String {
    let reason = format!("reads {name}, which is not simulated");
    match similar_metric(name, simulation) {
        Some(meant) => format!("{reason} and may not exist; the exporter has {meant}"),
        None => reason,
    }
}

/// Whether the rule reads a metric that changes during the simulation. Only names are compared, so
/// that an alert with a wrong label counts too.
fn reads_changed_metric(rule: &Rule, simulation: &AlertSimulation) -> bool {
    rule.selectors
        .iter()
        .any(|selector| simulation.changed().any(|series| series.name() == selector.name()))
}

/// Whether the simulation has a series with this metric name.
pub(super) fn has_metric(simulation: &AlertSimulation, name: &str) -> bool {
    simulation.series().any(|series| series.name() == name)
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

/// Like [`run_promtool`], but first adapts the unit of a cache's hit rate to the rules.
///
/// The example systems of this program, `built_ins`, name a metric for the hit rate and give it no
/// unit. If a rule treats it as a percentage, as in `hit_rate < 70`, it is simulated in percent.
pub(super) async fn simulate(
    built_ins: BuiltIns,
    rules: &[Rule],
    simulation: &AlertSimulation,
    expected: AlertExpectation,
) -> StepResult<Option<String>> {
    let mut simulation = simulation.clone();
    if rules.iter().any(|rule| rule.expects_percent(built_ins)) {
        simulation = simulation.with_hit_rate_in_percent(built_ins);
    }
    run_promtool(rules, &simulation, expected).await
}

/// Evaluates the rules on the simulated series. Returns `None` if the alerts behave as expected,
/// and otherwise the alerts that promtool saw, as it prints them.
pub(super) async fn run_promtool(
    rules: &[Rule],
    simulation: &AlertSimulation,
    expected: AlertExpectation,
) -> StepResult<Option<String>> {
    match Promtool::find()?.test(rules, simulation, expected).await? {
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
