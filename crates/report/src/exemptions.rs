//! Renders the report section on the guarantees that the config file exempts from testing, for the
//! terminal and for HTML, and the lines that would exempt others.

use super::{
    RunReport,
    style::{Paint, Style, strip_control_chars},
};
use maud::Html;
use redis_conformance_plan::config_file::{Exemption, FILE};
use redis_conformance_verdicts::{Exit, id_order};
use std::collections::BTreeMap;

const TITLE: &str = "Not tested: exempt";

/// Describes an exemption, followed by its location in the config file.
fn line(exemption: &Exemption) -> String {
    strip_control_chars(&format!("{exemption} ({})", exemption.place))
}

/// Renders the section for the terminal. It is empty if there are no exemptions.
pub(super) fn text(exemptions: &[Exemption], style: &Style) -> String {
    if exemptions.is_empty() {
        return String::new();
    }
    let lines: Vec<String> =
        exemptions.iter().map(|exemption| style.hanging("  ", &line(exemption))).collect();
    format!("\n{}\n{}\n", style.paint(Paint::Strong, TITLE), lines.join("\n"))
}

/// Renders the lines of the config file that exempt the untested guarantees. It is empty unless
/// these decide the exit code.
pub(super) fn suggestion(run: &RunReport, style: &Style) -> String {
    let mut ids_by_system: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for scenario in run.verdict.untested_scenarios() {
        if !scenario.is_generic {
            ids_by_system.entry(&scenario.system).or_default().push(&scenario.guarantee);
        }
    }
    if ids_by_system.is_empty() || run.exit().exit != Exit::Undecided {
        return String::new();
    }

    // The lines are not indented, so that they can be pasted.
    let mut lines = vec!["systems:".to_owned()];
    for (system, mut ids) in ids_by_system {
        ids.sort_by_cached_key(|id| id_order(id));
        ids.dedup();
        lines.push(format!("  {system}:\n    exempt:"));
        lines.extend(ids.iter().map(|id| format!("      {id}: YOUR REASON")));
    }
    let advice = style.wrap(&format!("To pass without these tests, merge this into {FILE}:"), 0, 2);
    format!("\n{advice}\n\n{}\n", strip_control_chars(&lines.join("\n")))
}

pub(super) fn html(exemptions: &[Exemption]) -> Html {
    maud::html! {
        @if !exemptions.is_empty() {
            section {
                h2 { (TITLE) }
                div.card.notes { ul { @for exemption in exemptions { li { (line(exemption)) } } } }
            }
        }
    }
}
