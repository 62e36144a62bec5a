//! Steps that state the values of metrics, and steps that check which alerts fire on those values.
//!
//! The metrics come from steps such as `the metric "jobs_waiting" is 600`, and not from a running
//! exporter. `promtool` evaluates the alert rules on them in simulated time. An [`AlertSimulation`]
//! has two phases: a baseline, and the time after the values change.
//!
//! In a [`Failure`], `violated` means that the alert rules are wrong, and `broken` that the step
//! could not decide.

use crate::steps::{
    Failure, StepResult, World,
    alert_messages::{list_similar_names, list_sorted_names, unstated_metric_reason},
    alert_simulation::{combine_mistakes, has_fired, has_metric, prometheus_rules, run_promtool},
    words,
};
use cucumber::{gherkin::StepType, given, then, when};
use redis_conformance_monitoring::{
    AlertExpectation, AlertInputs, AlertMistake, AlertSimulation, Rule, Sample, Selector,
    SeriesValue, explain_silence, misnamed_metrics, with_worst_case_delays,
};
use redis_conformance_plan::spec::{Property, declare};
use std::{collections::BTreeSet, time::Duration};

/// The longest time that is simulated: eight days.
const MAX_SIMULATED_TIME: Duration = Duration::from_secs(8 * 86_400);

/// The metrics that the steps of the scenario have stated.
#[derive(Default)]
struct StatedMetrics {
    /// `None` until a step states a metric.
    simulation: Option<AlertSimulation>,
    /// Whether a `Given` value was recorded as the change itself, because the scenario showed no
    /// later change. That value is then missing from the time before the change.
    lacks_baseline: bool,
}

/// Adds a value for a series, such as `jobs{queue='mail'}`, to the stated metrics.
async fn state_metric(world: &mut World, series: &str, value: SeriesValue) -> StepResult {
    let Some(sample) = Sample::parse_series(&words::unescaped(series)) else {
        let example = "such as \"jobs_waiting\" or \"jobs_waiting{queue='mail'}\"";
        return Err(Failure::broken(format!(
            "{series} is no series; write a name and its labels, {example}"
        )));
    };
    let is_finite =
        matches!(value, SeriesValue::Is(number) | SeriesValue::Grows(number) if number.is_finite());
    if !is_finite {
        return Err(Failure::broken(format!("the value of {series} is no finite number")));
    }
    // Load the manifests if no earlier step has done so.
    if world.stage.set().is_err() {
        world.stage.load_set_without_cluster(".").await?;
    }

    // With `Given the metric "jobs" is 0` and `When the metric "jobs" is 600`, the 0 is the
    // baseline and the 600 is the change. With only the `Given`, its value is itself the change,
    // from which the time counts.
    let steps = &world.stage.case.scenario.steps;
    let is_given = steps.role(world.step_index) == StepType::Given;
    let scenario_has_change = steps
        .with_roles()
        .any(|(step, role)| role != StepType::Given && Property::StatesMetric.applies_to(step));
    let is_baseline = is_given && scenario_has_change;

    let stated = world.state.get_mut::<StatedMetrics>();
    // A step that the user wrote in Rust may add a `When` that the scenario does not show. By then
    // it is too late to make the `Given` value a baseline.
    if !is_given && stated.lacks_baseline {
        return Err(Failure::unprepared_by("the Given that states a metric"));
    }
    if is_given && !scenario_has_change {
        stated.lacks_baseline = true;
    }
    stated.simulation.get_or_insert_with(AlertSimulation::empty).set_series(
        sample,
        value,
        is_baseline,
    );
    Ok(())
}

/// Returns the stated metrics and the rules to evaluate on them. If `alert_name` is given, the
/// rules must have that alert.
fn stated_metrics_and_rules(
    world: &World,
    alert_name: Option<&str>,
) -> StepResult<(AlertSimulation, Vec<Rule>)> {
    let Some(simulation) = world.state.get::<StatedMetrics>().simulation.clone() else {
        return Err(Failure::broken(
            "no earlier step states a metric; add: When the metric \"NAME\" is 600",
        ));
    };
    let mut rules = prometheus_rules(&world.stage)?;
    if let Some(name) = alert_name {
        require_alert(&rules, name)?;
    }

    // A step may state a metric that a recording rule would compute. The stated value then counts,
    // and that rule is dropped.
    rules.retain(|rule| rule.is_alert || !has_metric(&simulation, &rule.name));
    Ok((simulation, rules))
}

/// Fails unless the rules have an alert of this name. `rules` must not be empty.
fn require_alert(rules: &[Rule], name: &str) -> StepResult {
    let alert_names: BTreeSet<&str> =
        rules.iter().filter(|rule| rule.is_alert).map(|rule| rule.name.as_str()).collect();
    if alert_names.contains(name) {
        return Ok(());
    }

    let message =
        format!("there is no alert {name}; there are: {}", list_similar_names(name, alert_names));
    Err(Failure::violated_at(rules[0].place.clone(), message)
        .titled(&format!("there is no alert {name}"))
        .fixed_by(format!("Add the alert {name}, or correct its name.")))
}

/// Fails if the named alert fires on the stated metrics within `time`. Without a name, no alert may
/// fire. Without a time, the check lasts an hour beyond the longest `for`, which is how long an
/// alert's condition must hold before it fires.
async fn check_silence(
    world: &mut World,
    alert_name: Option<&str>,
    time: Option<Duration>,
) -> StepResult {
    let (simulation, rules) = stated_metrics_and_rules(world, alert_name)?;
    // Each of these is an alert together with the series that its query reads.
    let mut alerts = AlertInputs::all(&rules, &simulation);
    require_each_metric_is_read(&alerts, &simulation)?;

    if let Some(alert_name) = alert_name {
        alerts.retain(|inputs| inputs.alert.name == alert_name);
    }
    alerts.retain(|inputs| simulation.series().any(|series| inputs.reads(series)));

    let one_hour = AlertSimulation::REST;
    let time = time.unwrap_or_else(|| longest_for_clause(&alerts).saturating_add(one_hour));
    let firing = firing_alerts(&rules, &alerts, &simulation, time).await?;
    if let Some(alert) = firing.first() {
        return Err(AlertMistake::for_false_alarm(alert, None).into());
    }
    report_untested_alerts(world, alert_name, &alerts)
}

/// Skips the check if no alert reads one of the stated metrics.
fn require_each_metric_is_read(
    alerts: &[AlertInputs<'_>],
    simulation: &AlertSimulation,
) -> StepResult {
    let unread = simulation.series().find(|series| !alerts.iter().any(|alert| alert.reads(series)));
    let Some(unread) = unread else { return Ok(()) };

    let read_names =
        list_sorted_names(alerts.iter().flat_map(AlertInputs::selectors).map(Selector::name));
    Err(Failure::skipped(format!(
        "no alert reads {}, so their silence proves nothing; they read: {read_names}",
        unread.name()
    )))
}

/// Returns the longest `for` of the alerts, or zero if none has one.
fn longest_for_clause(alerts: &[AlertInputs<'_>]) -> Duration {
    alerts
        .iter()
        .filter_map(|inputs| inputs.alert.pending())
        .map(|(_as_written, time)| time)
        .max()
        .unwrap_or_default()
}

/// Reports each silent alert that also reads a metric without a stated value. For example,
/// `used / limit > 0.9` can never fire if only `used` is stated, so its silence proves nothing.
///
/// Skips the check if that is so for all alerts, or if there is no alert.
fn report_untested_alerts(
    world: &mut World,
    alert_name: Option<&str>,
    alerts: &[AlertInputs<'_>],
) -> StepResult {
    if alerts.is_empty() {
        return Err(Failure::skipped(format!(
            "{} reads none of the stated metrics, so its silence proves nothing",
            alert_name.unwrap_or_default()
        )));
    }

    let mut untested = Vec::new();
    for inputs in alerts {
        if let Some(selector) = inputs.unmatched.first() {
            untested.push((&inputs.alert.name, unstated_metric_reason(selector)));
        }
    }
    if untested.len() == alerts.len() {
        let (alert, reason) = &untested[0];
        return Err(Failure::skipped(format!("{alert} {reason}")));
    }

    for (alert, reason) in untested {
        world.record_not_checked(format!("alert {alert}"), &reason);
    }
    Ok(())
}

/// Returns the alerts that fire within `time` of the change, and only because of the stated
/// metrics. An alert such as `absent(up)` is left out if no step states `up`, because it would
/// always fire.
async fn firing_alerts<'r>(
    rules: &[Rule],
    alerts: &[AlertInputs<'r>],
    simulation: &AlertSimulation,
    time: Duration,
) -> StepResult<Vec<&'r Rule>> {
    if time > MAX_SIMULATED_TIME {
        return Err(Failure::skipped(
            "an alert waits for more than a week, which is not simulated",
        ));
    }

    let mut candidates: Vec<&Rule> = alerts
        .iter()
        .filter(|inputs| inputs.fires_only_by_stated_series())
        .map(|inputs| inputs.alert)
        .collect();
    let recording_rules = rules.iter().filter(|rule| !rule.is_alert);
    let tested_rules: Vec<Rule> =
        recording_rules.chain(candidates.iter().copied()).cloned().collect();

    let simulation = simulation.clone().lasting(time);
    // promtool only tests expectations. So this test expects silence, and if it fails,
    // its output lists the alerts that fired.
    let change_time = AlertSimulation::CHANGE;
    let expected = AlertExpectation::Silence(change_time + time);
    let Some(promtool_output) = run_promtool(&tested_rules, &simulation, expected).await? else {
        return Ok(Vec::new());
    };

    // If the failed test names none of the alerts, it has failed for another reason.
    candidates.retain(|alert| has_fired(alert, &promtool_output));
    if candidates.is_empty() {
        return Err(Failure::broken(format!(
            "promtool cannot evaluate the rules: {promtool_output}"
        )));
    }
    Ok(candidates)
}

/// Skips the check if the alert also fires within `time` on the values from before the change.
async fn require_silent_baseline(
    name: &str,
    rules: &[Rule],
    simulation: &AlertSimulation,
    time: Duration,
) -> StepResult {
    let baseline = simulation.unchanged();
    let alerts = AlertInputs::all(rules, &baseline);
    let can_fire = alerts.iter().any(AlertInputs::fires_only_by_stated_series);
    if !can_fire || firing_alerts(rules, &alerts, &baseline, time).await?.is_empty() {
        return Ok(());
    }
    Err(Failure::skipped(format!(
        "{name} also fires on the values of Given, so this check cannot fail; state healthy values \
         there, or correct the alert"
    )))
}

declare!(the_metric_is: StatesMetric);
/// States a metric for the steps about alerts, such as `jobs{queue='mail'}`. A `When` step changes
/// it ten minutes after the `Given` steps.
#[given(expr = "the metric {string} is {float}")]
#[when(expr = "the metric {string} is {float}")]
async fn the_metric_is(world: &mut World, series: String, value: f64) -> StepResult {
    state_metric(world, &series, SeriesValue::Is(value)).await
}

declare!(the_metric_rises: StatesMetric);
/// The same for a counter, which rises evenly: `by 30 every 1 minute`.
#[given(expr = "the metric {string} rises by {float} every {duration}")]
#[when(expr = "the metric {string} rises by {float} every {duration}")]
async fn the_metric_rises(
    world: &mut World,
    series: String,
    amount: f64,
    time: words::Duration,
) -> StepResult {
    if amount.is_sign_negative() {
        return Err(Failure::broken(format!("a counter cannot rise by {amount}")));
    }
    let growth_per_second = amount / time.0.as_secs_f64();
    state_metric(world, &series, SeriesValue::Grows(growth_per_second)).await
}

declare!(the_alert_fires: ReadsMonitoring, RunsPromtool);
/// `promtool` evaluates the alert rules of the manifests on the stated metrics. The time is
/// simulated, and counts from their change.
#[then(expr = "the alert {string} fires within {duration}")]
async fn the_alert_fires(world: &mut World, name: String, limit: words::Duration) -> StepResult {
    let (simulation, mut rules) = stated_metrics_and_rules(world, Some(&name))?;
    rules.retain(|rule| !rule.is_alert || rule.name == name);
    // Prometheus evaluates rules only at intervals, so each `for` is extended by the worst delay.
    let delayed_rules = with_worst_case_delays(&rules);
    let alerts = AlertInputs::all(&delayed_rules, &simulation);
    let reads_a_change = alerts
        .iter()
        .any(|inputs| simulation.series_with_new_value().any(|series| inputs.reads(series)));

    let firing = firing_alerts(&rules, &alerts, &simulation, limit.0).await?;
    if !firing.is_empty() {
        if reads_a_change {
            return require_silent_baseline(&name, &delayed_rules, &simulation, limit.0).await;
        }
        // The baseline alone makes the alert fire, so it may have fired before the change.
        return Err(Failure::broken(format!(
            "{name} fires, but no metric that it reads has changed, so its delay is unknown; \
             state the value with When"
        )));
    }

    // The alert is silent. Give the most specific reason that is known.
    if let Some(selector) = alerts.iter().find_map(|inputs| inputs.unstated_selector(&simulation)) {
        return Err(Failure::skipped(format!("{name} {}", unstated_metric_reason(selector))));
    }
    let mistakes = if reads_a_change {
        explain_silence(&rules, &simulation, "the stated values", limit.0)
    } else {
        misnamed_metrics(&rules, &simulation)
    };
    if let Some(failure) = combine_mistakes(mistakes) {
        return Err(failure);
    }

    let read_names =
        list_sorted_names(alerts.iter().flat_map(AlertInputs::selectors).map(Selector::name));
    let stated_names = list_sorted_names(simulation.series().map(Sample::name));
    let message =
        format!("{name} does not fire: it reads {read_names}, and the steps state {stated_names}");
    Err(Failure::violated(message)
        .titled(&format!("the alert {name} does not fire"))
        .pointing_to(alerts.first().map(|inputs| inputs.alert.place.clone())))
}

declare!(the_alert_does_not_fire: ReadsMonitoring, RunsPromtool);
/// The alert must stay silent for this long on the stated metrics. It is not tested unless each
/// metric that it reads has a value.
#[then(expr = "the alert {string} does not fire within {duration}")]
async fn the_alert_does_not_fire(
    world: &mut World,
    name: String,
    time: words::Duration,
) -> StepResult {
    check_silence(world, Some(&name), Some(time.0)).await
}

declare!(no_alert_fires_on_stated_metrics: ReadsMonitoring, RunsPromtool);
/// Each alert that reads a stated metric must stay silent for an hour beyond its `for`. A metric
/// that no alert reads tests nothing.
#[then("no alert fires")]
async fn no_alert_fires_on_stated_metrics(world: &mut World) -> StepResult {
    check_silence(world, None, None).await
}
