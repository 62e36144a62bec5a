//! Reads the verdicts in a report of `verify PATH`: its exit code, the fate at each event, and its
//! findings.

use crate::report::{Entry, Outcome, Part, text_of};
use anyhow::{Context as _, Result};
use serde_json::Value;
use std::collections::BTreeMap;

/// The deployment takes the place of the guarantee in each entry.
pub(crate) fn entries(report: &Value) -> Result<Vec<Entry>> {
    let deployment =
        repository(text_of(&report["survival"][0], "system").context("it has tested no Redis")?);
    let exit = match report["exit"]["code"].as_u64() {
        Some(0) => Outcome::Passed,
        Some(1) => Outcome::Failed,
        _ => Outcome::Broken,
    };
    let mut entries = vec![entry(&deployment, "exit code".into(), exit, &report["exit"]["reason"])];
    let members = report["survival"].as_array().into_iter().flatten();
    for redis in members.filter(|redis| redis["represented_by"].is_null()) {
        for (event, result) in redis["results"].as_object().into_iter().flatten() {
            let name = format!("{event} of {}", text_of(redis, "redis")?);
            let fate = Part::Deployments.outcome(text_of(result, "fate")?)?;
            entries.push(entry(&deployment, name, fate, &result["reason"]));
        }
    }
    // Two runs in which Redis never got any data have nothing to agree on.
    if !entries
        .iter()
        .any(|entry| matches!(entry.outcome, Outcome::Keeps | Outcome::Waits | Outcome::Loses))
    {
        entries[0].outcome = Outcome::Broken;
    }
    let mut findings = BTreeMap::new();
    for finding in report["findings"].as_array().into_iter().flatten() {
        findings.insert(
            format!("{} {}", text_of(finding, "severity")?, text_of(finding, "id")?),
            &finding["text"],
        );
    }
    entries.extend(
        findings.into_iter().map(|(name, text)| entry(&deployment, name, Outcome::Found, text)),
    );
    Ok(entries)
}

/// `ci/parity/run` tests a temporary folder that ends with `deployments/OWNER/NAME`.
fn repository(path: &str) -> String {
    path.rsplit_once("deployments/").map_or(path, |(_, name)| name).to_owned()
}

fn entry(deployment: &str, name: String, outcome: Outcome, words: &Value) -> Entry {
    Entry {
        system: deployment.to_owned(),
        guarantee: deployment.to_owned(),
        name,
        outcome,
        step: String::new(),
        words: words.as_str().unwrap_or_default().to_owned(),
        capability: String::new(),
        evidence: None,
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        compare::Comparison,
        report::{Part, Report, Target},
    };
    use rstest::rstest;
    use serde_json::json;

    fn report(target: Target, (exit, fate, severity): (u8, &str, &str)) -> Report {
        let system = format!("/tmp/{target}/deployments/team/shop");
        let report = json!({
            "schema": 1,
            "run": { "target": target.to_string(), "took_ms": 1, "interrupted": false },
            "exit": { "code": exit },
            "survival": [{ "system": system, "redis": "Deployment a/redis", "results": { "rollout": { "fate": fate } } }],
            "findings": [{ "id": "pods-overlap", "severity": severity }],
        });
        Report::of(&report, Part::Deployments, target).expect("a report")
    }

    #[rstest]
    #[case::the_same((1, "loses", "error"), (1, "loses", "error"), true)]
    #[case::another_fate((0, "keeps", "warning"), (0, "loses", "warning"), false)]
    #[case::another_severity((1, "loses", "warning"), (1, "loses", "error"), false)]
    #[case::started_nowhere((1, "never-starts", "error"), (1, "never-starts", "error"), false)]
    #[case::tested_nowhere((4, "not-tried", "untested"), (4, "not-tried", "untested"), false)]
    fn only_equal_verdicts_show_parity(
        #[case] local: (u8, &str, &str),
        #[case] kind: (u8, &str, &str),
        #[case] holds: bool,
    ) {
        let reports = [[report(Target::Local, local), report(Target::Kind, kind)]];
        assert_eq!(Comparison::of(&reports, &[]).expect("compared").holds(), holds);
    }
}
