//! Hands a long feature to Gherkin's parser in pieces of whole Rules, because the time that the
//! parser takes grows with the square of the lines.

use cucumber::gherkin::{Feature, GherkinEnv, LineCol, ParseError, Rule, Span, Step};

/// The line that makes a feature of each piece after the first.
const HEADING: &str = "Feature:\n";

/// Parses the lines as one feature. A piece begins at each index in `cuts`.
pub(super) fn parse(
    lines: &[String],
    cuts: impl Iterator<Item = usize>,
) -> Result<Feature, ParseError> {
    let text_of = |lines: &[String]| lines.join("\n") + "\n";
    let cuts: Vec<usize> = cuts.chain([lines.len()]).collect();

    let first = text_of(&lines[..cuts[0]]);
    let mut feature = Feature::parse(&first, GherkinEnv::default())?;
    let mut byte_count = first.len();
    for cut in cuts.windows(2) {
        let text = text_of(&lines[cut[0]..cut[1]]);
        let piece = Feature::parse(format!("{HEADING}{text}"), GherkinEnv::default())?;
        let offset = Offset { lines: cut[0] - 1, bytes: byte_count - HEADING.len() };
        feature.rules.extend(piece.rules.into_iter().map(|rule| offset.move_rule(rule)));
        feature.span.end = piece.span.end + offset.bytes;
        byte_count += text.len();
    }
    Ok(feature)
}

/// The distance from a place in a piece to the same place in the whole text.
#[derive(Clone, Copy)]
struct Offset {
    lines: usize,
    bytes: usize,
}

impl Offset {
    fn move_rule(self, mut rule: Rule) -> Rule {
        self.move_place(&mut rule.position, &mut rule.span);
        if let Some(background) = &mut rule.background {
            self.move_place(&mut background.position, &mut background.span);
            self.move_steps(&mut background.steps);
        }
        for scenario in &mut rule.scenarios {
            self.move_place(&mut scenario.position, &mut scenario.span);
            self.move_steps(&mut scenario.steps);
            for examples in &mut scenario.examples {
                self.move_place(&mut examples.position, &mut examples.span);
                if let Some(table) = &mut examples.table {
                    self.move_place(&mut table.position, &mut table.span);
                }
            }
        }
        rule
    }

    fn move_steps(self, steps: &mut [Step]) {
        for step in steps {
            self.move_place(&mut step.position, &mut step.span);
            if let Some(table) = &mut step.table {
                self.move_place(&mut table.position, &mut table.span);
            }
        }
    }

    fn move_place(self, position: &mut LineCol, span: &mut Span) {
        position.line += self.lines;
        span.start += self.bytes;
        span.end += self.bytes;
    }
}
