//! The failures of the steps about alerts, and the lists in their messages.

use crate::{
    scenario::{
        monitoring::{Blame, PromtoolError, Selector},
        steps::Failure,
    },
    targets::Capability,
    verdicts::finding::Fix,
};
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

impl From<Blame> for Failure {
    fn from(blame: Blame) -> Self {
        Self::violated(&blame.text)
            .titled(&blame.title)
            .titled(&blame.text)
            .pointing_to(blame.place)
            .or_fixed_by(blame.change.map(|change| Fix::advice(change, true)))
    }
}

pub(super) fn needs(selector: &Selector) -> String {
    format!(
        "reads `{selector}`, for which no step states a value; state the metric with these labels"
    )
}

/// The names that are most like the wanted one, and how many others there are.
pub(super) fn nearest(wanted: &str, names: BTreeSet<&str>) -> String {
    const MOST: usize = 8;
    let mut names = Vec::from_iter(names);
    names.sort_by(|one, other| {
        strsim::sorensen_dice(other, wanted).total_cmp(&strsim::sorensen_dice(one, wanted))
    });
    if names.len() <= MOST {
        names.join(", ")
    } else {
        format!("{} and {} more", names[..MOST].join(", "), names.len() - MOST)
    }
}

pub(super) fn listed<'n>(names: impl Iterator<Item = &'n str>) -> String {
    Vec::from_iter(names.collect::<BTreeSet<_>>().into_iter().take(20)).join(", ")
}
