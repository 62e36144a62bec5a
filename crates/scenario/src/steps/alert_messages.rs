//! Builds the failures and messages of the Gherkin steps about Prometheus alerts.
//!
//! An [`AlertMistake`] describes one problem in the user's alert rules.

use crate::steps::Failure;
use redis_conformance_base::capability::Capability;
use redis_conformance_monitoring::{AlertMistake, PromtoolError, Selector};
use redis_conformance_verdicts::finding::Fix;
use std::collections::BTreeSet;

impl From<PromtoolError> for Failure {
    fn from(error: PromtoolError) -> Self {
        match error {
            PromtoolError::Missing => {
                Self::unsupported(Capability::Program("promtool".into()), error.to_string())
            }
            other => Self::broken(format!("{:#}", anyhow::Error::from(other))),
        }
    }
}

impl From<AlertMistake> for Failure {
    fn from(mistake: AlertMistake) -> Self {
        let is_safe_for_data = true;

        // The full text replaces the title only if it is valid as a title.
        Self::violated(&mistake.text)
            .titled(&mistake.title)
            .titled(&mistake.text)
            .pointing_to(mistake.place)
            .or_fixed_by(mistake.fix.map(|fix| Fix::advice(fix, is_safe_for_data)))
    }
}

/// Says that no step gives a value for this selector. The text follows the name of an alert.
pub(super) fn unstated_metric_reason(selector: &Selector) -> String {
    format!(
        "reads `{selector}`, for which no step states a value; state the metric with these labels"
    )
}

/// Lists the names that are most similar to `wanted`, and says how many others there are.
pub(super) fn list_similar_names(wanted: &str, names: BTreeSet<&str>) -> String {
    const MAX_NAMES: usize = 8;

    let similarity = |name: &str| strsim::sorensen_dice(name, wanted);
    let mut names = Vec::from_iter(names);
    names.sort_by(|left, right| similarity(right).total_cmp(&similarity(left)));

    if names.len() <= MAX_NAMES {
        names.join(", ")
    } else {
        format!("{} and {} more", names[..MAX_NAMES].join(", "), names.len() - MAX_NAMES)
    }
}

/// Lists the names in alphabetical order, each once. A long list is cut short.
pub(super) fn list_sorted_names<'n>(names: impl Iterator<Item = &'n str>) -> String {
    const MAX_NAMES: usize = 20;

    let sorted: BTreeSet<&str> = names.collect();
    let shown: Vec<&str> = sorted.into_iter().take(MAX_NAMES).collect();
    shown.join(", ")
}
