//! Parses alert rules, dashboards and exporter metrics, and tests the rules with promtool; it
//! needs no cluster.

mod course;
mod dashboard;
mod monitor;
mod promql;
mod promtool;
mod query;
mod rules;
mod silence;
mod stated;

pub(crate) use course::Value;
pub use course::{Course, Measure, Trouble};
pub use dashboard::{Dashboard, Panel};
pub use monitor::{monitored, target};
pub(crate) use monitor::{scrapes_more_than, selects_more_than};
pub use promql::Selector;
pub use promtool::{Expected, Otherwise, Promtool, PromtoolError};
pub use query::{Labels, Sample};
pub use rules::Rule;
pub(crate) use rules::has_rules;
pub(crate) use silence::{Blame, at_latest, why_early, why_silent, wrong_labels};
pub(crate) use stated::Inputs;
