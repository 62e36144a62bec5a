//! Parses alert rules, dashboards and exporter metrics, and tests the rules with promtool; it
//! needs no cluster.
//!
//! Start at `Rule` in `rules.rs`. An `AlertSimulation` makes the series of a deployment, healthy or
//! failing, and `Promtool` says which alerts fire for them. `promql.rs` reads a query only far enough
//! to find its metrics. The steps that give the verdict are in the crate `scenario`.

mod dashboard;
mod diagnosis;
mod monitor;
mod promql;
mod promtool;
mod query;
mod rules;
mod simulation;
mod stated;

pub use dashboard::{Dashboard, Panel};
pub use diagnosis::{
    AlertMistake, explain_silence, fix_for_early_alert, misnamed_metrics, similar_metric,
    with_worst_case_delays, wrong_labels,
};
pub use monitor::{has_monitor_without_exporter, monitored, monitors_other_targets, target};
pub use promql::Selector;
pub use promtool::{AlertExpectation, AlertMismatch, Promtool, PromtoolError};
pub use query::{Labels, Sample};
pub use rules::{Rule, has_rules};
pub use simulation::{AlertSimulation, Measure, SeriesValue, SimulatedFailure};
pub use stated::AlertInputs;
