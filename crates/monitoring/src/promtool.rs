//! Runs promtool, the command-line tool of Prometheus, to validate queries and to test alert rules.

use super::{AlertSimulation, Rule, rules};
use serde_json::{Value, json};
use std::{fs, io, path::PathBuf, process::Stdio, time::Duration};

/// Promtool reads only local files, so it must be hanging if it takes longer than this.
const TIMEOUT: Duration = Duration::from_secs(60);

const RULES_FILE: &str = "rules.yaml";
const TEST_FILE: &str = "test.yaml";

/// The promtool program on this machine.
#[derive(Clone, Debug)]
pub struct Promtool(PathBuf);

/// The expected behaviour of the alerts in a simulation. Times count from its start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AlertExpectation {
    /// No alert fires until this time.
    Silence(Duration),
    /// At least one alert fires by this time.
    Alarm(Duration),
}

/// The reason why the alerts did not behave as expected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum AlertMismatch {
    /// Prometheus would not load the rules. Holds its error message.
    Refused(String),
    /// The result that promtool got instead: `{alertname="RedisDown"} 1E+00`, or `nil`.
    Seen(String),
}

/// Promtool gave no result.
#[derive(Debug, thiserror::Error)]
pub enum PromtoolError {
    /// Promtool is not installed.
    #[error(
        "there is no promtool in PATH (Debian, Ubuntu: apt-get install prometheus, and keep its \
         service from starting)"
    )]
    Missing,
    /// Promtool cannot be started, or its input files cannot be written.
    #[error("promtool cannot be asked")]
    Broken(#[from] io::Error),
    /// Promtool did not exit in time.
    #[error("promtool did not end within {} s", .0.as_secs())]
    Hangs(Duration),
}

impl Promtool {
    /// Finds promtool in `PATH`.
    ///
    /// # Errors
    /// [`PromtoolError::Missing`] if it is not there.
    pub fn find() -> Result<Self, PromtoolError> {
        which::which("promtool").map(Self).map_err(|_| PromtoolError::Missing)
    }

    /// Checks that Prometheus would load these queries, given as pairs of a title and a query. The
    /// inner error is promtool's output.
    ///
    /// # Errors
    /// [`PromtoolError`] if promtool gave no result.
    pub async fn check<'q>(
        &self,
        queries: impl IntoIterator<Item = (&'q str, &'q str)>,
    ) -> Result<Result<(), String>, PromtoolError> {
        // Each query gets its own group, because errors name the group.
        let mut groups = Vec::new();
        for (index, (title, query)) in queries.into_iter().enumerate() {
            groups.push(json!({
                "name": format!("{title} ({})", index + 1),
                "rules": [{ "record": "query", "expr": query }]
            }));
        }
        self.check_rules(&json!({ "groups": groups })).await
    }

    /// Evaluates the rules against the simulated series, and compares the alerts with `expected`.
    ///
    /// # Errors
    /// [`PromtoolError`] if promtool gave no result.
    pub async fn test(
        &self,
        rules: &[Rule],
        simulation: &AlertSimulation,
        expected: AlertExpectation,
    ) -> Result<Result<(), AlertMismatch>, PromtoolError> {
        let rules_file = rules::promtool_rule_file(rules, simulation);
        let test_file = unit_test(simulation, expected);
        let files = [(RULES_FILE, &rules_file), (TEST_FILE, &test_file)];
        let Err(output) = self.run(&["test", "rules", TEST_FILE], &files).await? else {
            return Ok(Ok(()));
        };

        // The test has failed. That also happens if the rules do not load, so check that first.
        if let Err(message) = self.check_rules(&rules_file).await? {
            return Ok(Err(AlertMismatch::Refused(message)));
        }

        // A failed test prints `exp: …` and then `got: …`.
        let actual = match output.rsplit_once("got: ") {
            Some((_, actual)) => actual.trim(),
            None => output.as_str(),
        };
        Ok(Err(AlertMismatch::Seen(actual.to_owned())))
    }

    async fn check_rules(&self, rules_file: &Value) -> Result<Result<(), String>, PromtoolError> {
        self.run(&["check", "rules", RULES_FILE], &[(RULES_FILE, rules_file)]).await
    }

    /// Runs promtool in a temporary folder with these files. The inner error is its output, if it
    /// exits with a failure.
    async fn run(
        &self,
        arguments: &[&str],
        files: &[(&str, &Value)],
    ) -> Result<Result<(), String>, PromtoolError> {
        let folder = tempfile::tempdir()?;
        for (name, content) in files {
            // JSON is valid YAML.
            fs::write(folder.path().join(name), content.to_string())?;
        }

        let mut command = tokio::process::Command::new(&self.0);
        command.args(arguments).current_dir(folder.path()).stdin(Stdio::null()).kill_on_drop(true);
        let output = tokio::time::timeout(TIMEOUT, command.output())
            .await
            .map_err(|_| PromtoolError::Hangs(TIMEOUT))??;
        if output.status.success() {
            return Ok(Ok(()));
        }

        let stdout = String::from_utf8_lossy(&output.stdout);
        let stderr = String::from_utf8_lossy(&output.stderr);
        let combined = [stdout.trim(), stderr.trim()].join("\n");
        Ok(Err(combined.trim().to_owned()))
    }
}

/// Builds the input of `promtool test rules`. At the expected time, it queries which alerts have
/// fired.
fn unit_test(simulation: &AlertSimulation, expected: AlertExpectation) -> Value {
    let (AlertExpectation::Silence(end) | AlertExpectation::Alarm(end)) = expected;
    // Prometheus records each firing alert in the series `ALERTS`. The query lists the alerts that
    // have fired at any time between `watched_from` and `end`. Its range must not be empty.
    let range_secs = end.saturating_sub(simulation.alerts_count_from).as_secs().max(1);
    let fired_query = format!(
        "count by (alertname) (count_over_time(ALERTS{{alertstate=\"firing\"}}[{range_secs}s]))"
    );
    // promtool compares a result exactly, and it does not matter which alert fires. So for an
    // alarm, `> bool 0` reduces any alerts to the single value 1. For silence, the result must be
    // empty.
    let (query, samples) = match expected {
        AlertExpectation::Silence(_) => (fired_query, json!([])),
        AlertExpectation::Alarm(_) => {
            (format!("count({fired_query}) > bool 0"), json!([{ "labels": "{}", "value": 1 }]))
        }
    };

    let eval_time = format!("{}s", end.as_secs());
    let interval = format!("{}s", AlertSimulation::STEP.as_secs());
    let input_series: Vec<Value> = simulation
        .values()
        .map(|(series, values)| json!({ "series": series, "values": values }))
        .collect();
    json!({
        "rule_files": [RULES_FILE],
        "evaluation_interval": interval,
        "tests": [{
            "interval": interval,
            "input_series": input_series,
            "promql_expr_test": [{ "expr": query, "eval_time": eval_time, "exp_samples": samples }],
        }],
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Labels, SimulatedFailure};
    use redis_conformance_manifest::ManifestSet;
    use redis_conformance_plan::built_in::BuiltIns;

    async fn tested(alert: &str, expected: AlertExpectation) -> Result<(), AlertMismatch> {
        let object = json!({
            "apiVersion": "monitoring.coreos.com/v1", "kind": "PrometheusRule", "metadata": { "name": "a" },
            "spec": { "groups": [{ "name": "a", "rules": [
                { "record": "silent", "expr": "redis_up == 0" },
                { "alert": "Down", "expr": "silent", "for": "5m", "annotations": { "summary": alert } },
                { "alert": "Elsewhere", "expr": "absent(other_up)" },
            ] }] },
        });
        let rules =
            Rule::all(&ManifestSet::parse(&object.to_string(), "a.json").expect("manifests"))
                .expect("rules");
        let course = AlertSimulation::failing(
            BuiltIns::default(),
            &[Labels::new()],
            SimulatedFailure::Silent,
        );
        Promtool::find()
            .expect("promtool")
            .test(&rules, &course, expected)
            .await
            .expect("an answer")
    }

    #[tokio::test]
    async fn an_alert_is_silent_until_it_is_due() {
        let due = AlertSimulation::CHANGE + Duration::from_secs(300);
        assert_eq!(
            tested("down", AlertExpectation::Silence(due - AlertSimulation::STEP)).await,
            Ok(())
        );
        assert_eq!(tested("down", AlertExpectation::Alarm(due)).await, Ok(()));
        assert_eq!(
            tested("down", AlertExpectation::Alarm(due - AlertSimulation::STEP)).await,
            Err(AlertMismatch::Seen("nil".into()))
        );
        let Err(AlertMismatch::Seen(seen)) = tested("down", AlertExpectation::Silence(due)).await
        else {
            panic!("it fires")
        };
        assert!(seen.contains("alertname=\"Down\""), "{seen}");
    }

    #[tokio::test]
    async fn what_prometheus_would_not_load_is_reported_in_its_words() {
        let refused =
            tested("{{ $labels.pod", AlertExpectation::Silence(AlertSimulation::CHANGE)).await;
        assert!(
            matches!(&refused, Err(AlertMismatch::Refused(words)) if words.contains("template")),
            "{refused:?}"
        );
        let promtool = Promtool::find().expect("promtool");
        assert_eq!(promtool.check([("Up", "redis_up")]).await.expect("an answer"), Ok(()));
        let words = promtool
            .check([("Up", "redis_up"), ("Rate", "rate(redis_up)")])
            .await
            .expect("an answer")
            .expect_err("no query");
        assert!(words.contains("Rate (2)"), "{words}");
    }
}
