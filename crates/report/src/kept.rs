//! Lists the scenarios that `--keep` leaves running after a run, with the commands for inspecting
//! them. The flag keeps scenarios that did not hold, so that the user can debug them.

use super::{
    Style,
    causes::sign,
    style::{Paint, plural, strip_control_chars},
};
use redis_conformance_verdicts::{Outcome, ScenarioResult};
use std::fmt::Write as _;

/// The scenarios that `--keep` leaves running after a run.
#[derive(Clone, Debug)]
pub struct KeptScenarios {
    /// The scenarios that are still running.
    pub scenarios: Vec<InspectableScenario>,
    /// The number of scenarios that did not hold but were taken down anyway.
    pub let_go: usize,
    /// The maximum number of scenarios to keep.
    pub most: usize,
    /// The id of the process to signal in order to end them.
    pub process: Option<i32>,
}

/// A scenario that is left running.
#[derive(Clone, Debug)]
pub struct InspectableScenario {
    /// The scenario's result.
    pub result: ScenarioResult,
    /// The commands for inspecting it.
    pub ways: Vec<InspectionCommand>,
}

/// A command for inspecting a scenario that is left running.
#[derive(Clone, Debug)]
pub struct InspectionCommand {
    /// A label for the command's output, such as `all pods`.
    pub shows: &'static str,
    /// The command line, or why there is none and how to get it.
    pub command: Result<String, String>,
}

/// Renders the scenarios that are left running, how to inspect them and how to end them.
#[must_use]
pub fn staying_text(kept: &KeptScenarios, style: &Style) -> String {
    let mut out = String::new();
    let KeptScenarios { scenarios, let_go: taken_down, most: max_kept, process: pid } = kept;
    if scenarios.is_empty() {
        let why = "--keep keeps what did not hold and has begun to run; there is no such \
                   scenario, and nothing is left running";
        let _ = writeln!(out, "\n{}", style.paint(Paint::Quiet, why));
        return out;
    }

    let verb = if scenarios.len() == 1 { "stays" } else { "stay" };
    let title = format!(
        "{} {verb} up, for you to look at from another terminal",
        plural(scenarios.len(), "scenario")
    );
    let _ = writeln!(out, "\n{}", style.paint(Paint::Strong, title));
    for scenario in scenarios {
        write_scenario(&mut out, scenario, style);
    }
    out.push('\n');

    if *taken_down > 0 {
        let _ = writeln!(
            out,
            "{taken_down} more did not hold and {} taken down: --keep keeps {max_kept} at most, \
             and one repetition of each; --guarantee chooses",
            if *taken_down == 1 { "was" } else { "were" }
        );
    }

    let kill_hint = pid.map_or_default(|pid| format!(", or kill -TERM {pid}"));
    let how_to_end = format!(
        "They run on as they would in a cluster, probes included. Ctrl-C ends them{kill_hint}; the \
         exit code stays."
    );
    let _ = writeln!(out, "{}", style.paint(Paint::Strong, how_to_end));
    out
}

/// Writes a scenario's outcome, and a line for each of its commands.
fn write_scenario(out: &mut String, scenario: &InspectableScenario, style: &Style) {
    let InspectableScenario { result, ways: commands } = scenario;
    let (sign, paint) = sign(result.outcome.standing());
    let _ = writeln!(
        out,
        "\n  {} {}  {}{}",
        style.paint(paint, sign),
        style.paint(Paint::Strong, &result.guarantee),
        strip_control_chars(&result.scenario),
        failure_suffix(result)
    );

    let label_width = commands
        .iter()
        .map(|inspection| inspection.shows.chars().count())
        .max()
        .unwrap_or_default();
    for InspectionCommand { shows: caption, command } in commands {
        let label = style.paint(Paint::Quiet, format!("{caption:label_width$}"));
        // A command is never cut, so that it can be copied.
        let text = match command {
            Ok(command) => strip_control_chars(command),
            Err(reason) => {
                let reason = strip_control_chars(reason).replace('\n', " ");
                style.paint(Paint::Warning, format!("not to be had: {reason}"))
            }
        };
        let _ = writeln!(out, "    {label}  {text}");
    }
}

/// Returns a colon and the first line of the failure's message. Empty for other outcomes.
fn failure_suffix(result: &ScenarioResult) -> String {
    match &result.outcome {
        Outcome::Failed { .. } | Outcome::Broken { .. } => {
            let message = result.labelled_message();
            format!(": {}", strip_control_chars(message.lines().next().unwrap_or_default()))
        }
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stay(guarantee: &str) -> InspectableScenario {
        let outcome =
            Outcome::Failed { step: "Then x".into(), message: "lost 3 of 9\ncaused by y".into() };
        let ways = vec![
            InspectionCommand {
                shows: "all pods",
                command: Ok("/run/kept-1/bin/kubectl get pods -A".into()),
            },
            InspectionCommand {
                shows: "a shell in it",
                command: Err("nsenter is not installed (package util-linux)".into()),
            },
        ];
        InspectableScenario { result: ScenarioResult::sample(guarantee, outcome), ways }
    }

    #[test]
    fn each_scenario_has_its_ways_and_the_end_says_how_to_end_them() {
        let staying = KeptScenarios {
            scenarios: vec![stay("MCP-P5"), stay("MCP-P9")],
            let_go: 1,
            most: 2,
            process: Some(4711),
        };
        let scenario = "  a scenario: lost 3 of 9\n    all pods       /run/kept-1/bin/kubectl get \
                        pods -A\n    a shell in it  not to be had: nsenter is not installed \
                        (package util-linux)\n";
        let expected = format!(
            "\n2 scenarios stay up, for you to look at from another terminal\n\n  ✗ \
             MCP-P5{scenario}\n  ✗ MCP-P9{scenario}\n1 more did not hold and was taken down: \
             --keep keeps 2 at most, and one repetition of each; --guarantee chooses\nThey run on \
             as they would in a cluster, probes included. Ctrl-C ends them, or kill -TERM 4711; \
             the exit code stays.\n"
        );
        assert_eq!(staying_text(&staying, &Style::PLAIN), expected);
    }

    #[test]
    fn no_command_line_is_cut() {
        let style = Style { color: false, live: true, width: Some(40) };
        let staying =
            KeptScenarios { scenarios: vec![stay("MCP-P5")], let_go: 0, most: 2, process: None };
        let text = staying_text(&staying, &style);
        assert!(
            text.contains("/run/kept-1/bin/kubectl get pods -A\n")
                && text.contains("Ctrl-C ends them; the"),
            "{text}"
        );
    }

    #[test]
    fn nothing_kept_is_reported() {
        let staying = KeptScenarios { scenarios: Vec::new(), let_go: 0, most: 2, process: None };
        assert!(staying_text(&staying, &Style::PLAIN).contains("nothing is left running"));
    }
}
