//! `steps`: the phrases that a feature may use, by topic, with what each does.

use super::{Problem, output::print};
use crate::{
    report::{Paint, Style},
    scenario::steps::{Phrase, phrases},
    systems::BUILT_INS,
};
use clap::Args;
use std::fmt::Write as _;

const INDENT: &str = "      ";

/// List the steps for writing your own features.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # List all steps with an explanation of each
  redis-conformance steps

  # List the steps about failover
  redis-conformance steps failover

  # List the steps that contain both words
  redis-conformance steps pod deleted")]
pub(super) struct Steps {
    /// List only steps with all these words in their text, explanation or topic.
    #[arg(value_name = "WORD")]
    words: Vec<String>,

    /// Also show the source file and line of each step.
    #[arg(long)]
    places: bool,
}

impl Steps {
    pub(super) fn run(&self, style: &Style) -> Result<(), Problem> {
        let found: Vec<Phrase> = phrases(BUILT_INS).into_iter().filter(|phrase| self.takes(phrase)).collect();
        if found.is_empty() {
            let words = self.words.join(" ");
            return Err(Problem::usage(format!("no step contains {words:?}; `redis-conformance steps` lists all steps")));
        }
        print(&self.render(&found, style))
    }

    fn takes(&self, phrase: &Phrase) -> bool {
        let text = format!("{} {} {} {}", phrase.keyword, phrase.expression, phrase.explanation, phrase.topic).to_lowercase();
        self.words.iter().all(|word| text.contains(&word.to_lowercase()))
    }

    fn render(&self, phrases: &[Phrase], style: &Style) -> String {
        let mut text = String::new();
        for of_topic in phrases.chunk_by(|one, other| one.topic == other.topic) {
            let gap = if text.is_empty() { "" } else { "\n" };
            let _ = writeln!(text, "{gap}{}", of_topic[0].topic);
            for Phrase { keyword, expression, explanation, place, .. } in of_topic {
                let indented = style.paint(Paint::Quiet, below(explanation, style.width));
                let _ = writeln!(text, "  {} {expression}{indented}", style.paint(Paint::Good, keyword));
                if self.places {
                    let _ = writeln!(text, "{INDENT}{}", style.paint(Paint::Quiet, format!("{}:{}", place.file.display(), place.line)));
                }
            }
        }
        text
    }
}

/// The text on lines of its own, none of them longer than `width`.
fn below(text: &str, width: Option<usize>) -> String {
    let (mut lines, mut free) = (String::new(), 0);
    for word in text.split(' ') {
        let length = word.chars().count() + 1;
        if length > free {
            lines.push('\n');
            lines.push_str(INDENT);
            free = width.unwrap_or(usize::MAX).saturating_sub(INDENT.len());
        } else {
            lines.push(' ');
        }
        lines.push_str(word);
        free = free.saturating_sub(length);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_explanations_are_wrapped_to_the_terminal() {
        let text = "Waits until every Redis pod is ready.";
        assert_eq!(below(text, None), format!("\n{INDENT}{text}"));
        assert_eq!(below(text, Some(30)), "\n      Waits until every Redis\n      pod is ready.");
        assert!(below(text, Some(30)).lines().all(|line| line.len() <= 30));
    }
}
