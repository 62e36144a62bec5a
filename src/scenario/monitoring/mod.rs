//! Parses alert rules, dashboards and exporter metrics, and tests the rules with promtool; it
//! needs no cluster.

mod dashboard;
mod diagnosis;
mod monitor;
mod promql;
mod promtool;
mod query;
mod released;
mod rules;
mod simulation;
mod stated;

pub use dashboard::{Dashboard, Panel};
pub(crate) use diagnosis::{
    AlertMistake, explain_silence, fix_for_early_alert, with_worst_case_delays, wrong_labels,
};
pub(crate) use monitor::{has_monitor_without_exporter, monitors_other_targets};
pub use monitor::{monitored, target};
pub use promql::Selector;
pub use promtool::{AlertExpectation, AlertMismatch, Expected, Otherwise, Promtool, PromtoolError};
pub use query::{Labels, Sample};
pub use rules::Rule;
pub(crate) use rules::has_rules;
pub(crate) use simulation::SeriesValue;
pub use simulation::{AlertSimulation, Course, Measure, SimulatedFailure, Trouble};
pub(crate) use stated::AlertInputs;
