//! Renders the report section on the guarantees that the config file exempts from testing, for the
//! terminal and for HTML.

use super::style::{Paint, Style, strip_control_chars};
use maud::Html;
use redis_conformance_plan::config_file::Exemption;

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
