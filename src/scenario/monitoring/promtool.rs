//! Runs promtool, which is Prometheus' own judge of rules.

use super::{Course, Rule, rules};
use serde_json::{Value, json};
use std::{fs, io, path::PathBuf, process::Stdio, time::Duration};

/// It has a file and no network; beyond this it hangs.
const LIMIT: Duration = Duration::from_secs(60);

/// The program of this machine.
#[derive(Clone, Debug)]
pub struct Promtool(PathBuf);

/// What alerts must have done in a course.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// Until then none fires.
    Silence(Duration),
    /// Until then at least one does.
    Alarm(Duration),
}

/// Why alerts did not do as expected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Otherwise {
    /// Prometheus would not load the rules: its words.
    Refused(String),
    /// What was seen of the alerts instead: `{alertname="RedisDown"} 1E+00`, or `nil`.
    Seen(String),
}

/// Promtool could not be asked.
#[derive(Debug, thiserror::Error)]
pub enum PromtoolError {
    /// There is none.
    #[error(
        "there is no promtool in PATH (Debian, Ubuntu: apt-get install prometheus, and keep its \
         service from starting)"
    )]
    Missing,
    /// It does not run, or its files cannot be written.
    #[error("promtool cannot be asked")]
    Broken(#[from] io::Error),
    /// It did not end.
    #[error("promtool did not end within {} s", .0.as_secs())]
    Hangs(Duration),
}

impl Promtool {
    /// The one in PATH.
    ///
    /// # Errors
    /// There is none.
    pub fn find() -> Result<Self, PromtoolError> {
        which::which("promtool").map(Self).map_err(|_| PromtoolError::Missing)
    }

    /// Whether Prometheus would load these queries, each under a title of its own; the inner error
    /// is promtool's words.
    ///
    /// # Errors
    /// [`PromtoolError`] where it gave no result.
    pub async fn check<'q>(
        &self,
        queries: impl IntoIterator<Item = (&'q str, &'q str)>,
    ) -> Result<Result<(), String>, PromtoolError> {
        // A group a query, since errors name the group.
        let groups = queries.into_iter().enumerate().map(
            |(at, (title, query))| json!({ "name": format!("{title} ({})", at + 1), "rules": [{ "record": "query", "expr": query }] }),
        );
        self.run(
            &["check", "rules", "rules.yaml"],
            &[("rules.yaml", json!({ "groups": groups.collect::<Vec<_>>() }))],
        )
        .await
    }

    /// Lets Prometheus evaluate the rules while the course goes on.
    ///
    /// # Errors
    /// [`PromtoolError`] where it gave no result.
    pub async fn test(
        &self,
        rules: &[Rule],
        course: &Course,
        expected: Expected,
    ) -> Result<Result<(), Otherwise>, PromtoolError> {
        let (Expected::Silence(end) | Expected::Alarm(end)) = expected;
        let watched = end.saturating_sub(course.watched_from).as_secs().max(1);
        let (end, step) = (format!("{}s", end.as_secs()), format!("{}s", Course::STEP.as_secs()));
        let fired = format!(
            "count by (alertname) (count_over_time(ALERTS{{alertstate=\"firing\"}}[{watched}s]))"
        );
        let (query, samples) = match expected {
            Expected::Silence(_) => (fired, json!([])),
            Expected::Alarm(_) => {
                (format!("count({fired}) > bool 0"), json!([{ "labels": "{}", "value": 1 }]))
            }
        };
        let test = json!({
            "rule_files": ["rules.yaml"],
            "evaluation_interval": step,
            "tests": [{
                "interval": step,
                "input_series": course.values().map(|(series, values)| json!({ "series": series, "values": values })).collect::<Vec<_>>(),
                "promql_expr_test": [{ "expr": query, "eval_time": end, "exp_samples": samples }],
            }],
        });
        let files = [("rules.yaml", rules::file(rules, course)), ("test.yaml", test)];
        let Err(words) = self.run(&["test", "rules", "test.yaml"], &files).await? else {
            return Ok(Ok(()));
        };
        if let Err(words) = self.run(&["check", "rules", "rules.yaml"], &files[..1]).await? {
            return Ok(Err(Otherwise::Refused(words)));
        }
        let seen = words.rsplit_once("got: ").map_or(words.as_str(), |(_, seen)| seen.trim());
        Ok(Err(Otherwise::Seen(seen.to_owned())))
    }

    /// JSON is YAML too.
    async fn run(
        &self,
        arguments: &[&str],
        files: &[(&str, Value)],
    ) -> Result<Result<(), String>, PromtoolError> {
        let folder = tempfile::tempdir()?;
        for (name, content) in files {
            fs::write(folder.path().join(name), content.to_string())?;
        }
        let mut command = tokio::process::Command::new(&self.0);
        command.args(arguments).current_dir(folder.path()).stdin(Stdio::null()).kill_on_drop(true);
        let output = tokio::time::timeout(LIMIT, command.output())
            .await
            .map_err(|_| PromtoolError::Hangs(LIMIT))??;
        if output.status.success() {
            return Ok(Ok(()));
        }
        Ok(Err([output.stdout, output.stderr]
            .map(|text| String::from_utf8_lossy(&text).trim().to_owned())
            .join("\n")
            .trim()
            .to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        manifest::ManifestSet,
        scenario::monitoring::{Labels, Trouble},
    };

    async fn tested(alert: &str, expected: Expected) -> Result<(), Otherwise> {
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
        let course = Course::into_trouble(&[Labels::new()], Trouble::Silent);
        Promtool::find()
            .expect("promtool")
            .test(&rules, &course, expected)
            .await
            .expect("an answer")
    }

    #[tokio::test]
    async fn an_alert_is_silent_until_it_is_due() {
        let due = Course::CHANGE + Duration::from_secs(300);
        assert_eq!(tested("down", Expected::Silence(due - Course::STEP)).await, Ok(()));
        assert_eq!(tested("down", Expected::Alarm(due)).await, Ok(()));
        assert_eq!(
            tested("down", Expected::Alarm(due - Course::STEP)).await,
            Err(Otherwise::Seen("nil".into()))
        );
        let Err(Otherwise::Seen(seen)) = tested("down", Expected::Silence(due)).await else {
            panic!("it fires")
        };
        assert!(seen.contains("alertname=\"Down\""), "{seen}");
    }

    #[tokio::test]
    async fn what_prometheus_would_not_load_is_reported_in_its_words() {
        let refused = tested("{{ $labels.pod", Expected::Silence(Course::CHANGE)).await;
        assert!(
            matches!(&refused, Err(Otherwise::Refused(words)) if words.contains("template")),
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
