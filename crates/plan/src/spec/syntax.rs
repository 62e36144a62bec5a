//! Parses the text of a feature, and says in plain words which line is not valid Gherkin.

use super::pieces::{self, Line, NotGherkin};
use cucumber::gherkin::Feature;

pub(super) const STEP_KEYWORDS: [&str; 5] = ["Given", "When", "Then", "And", "But"];
const HEADINGS: [&str; 7] =
    ["Feature", "Rule", "Background", "Scenario Outline", "Scenario", "Examples", "Example"];

/// A message quotes at most this many characters of a line.
const MAX_QUOTED_CHARS: usize = 60;

/// Gherkin's parser gets this many Rules or scenarios at a time.
const HEADINGS_PER_PIECE: usize = 32;

/// A line of a feature file.
struct SourceLine<'t> {
    text: &'t str,
    /// Whether an earlier line has opened a doc string, a block of text between `"""` fences, that
    /// is still open at the start of this line.
    is_in_doc_string: bool,
    /// Whether a doc string is open at the end of this line.
    leaves_doc_string_open: bool,
}

impl SourceLine<'_> {
    /// Whether the text can be cut after this line to test if it parses so far. That excludes blank
    /// lines, comments, tags and the middle of a doc string.
    fn can_end_feature(&self) -> bool {
        let has_content = self.text.trim().starts_with(|first| first != '@' && first != '#');
        has_content && !self.leaves_doc_string_open
    }

    /// Replaces the no-break spaces that text from a wiki has in its indentation and after
    /// keywords. A doc string stays as it is.
    fn with_plain_spaces(&self) -> String {
        if self.is_in_doc_string {
            return self.text.to_owned();
        }
        let text = self.text.trim_start();
        let indentation =
            self.text[..self.text.len() - text.len()].replace(|space| space != '\t', " ");
        match text.split_once(char::is_whitespace) {
            Some((first, rest)) if is_keyword(first) => {
                format!("{indentation}{first} {}", rest.trim_start())
            }
            _ => indentation + text,
        }
    }
}

fn source_lines(text: &str) -> Vec<SourceLine<'_>> {
    let mut fence: Option<&str> = None;
    let mut lines = Vec::new();
    for text in text.lines() {
        let is_in_doc_string = fence.is_some();
        fence = match fence {
            Some(open) if text.contains(open) => None,
            Some(open) => Some(open),
            None => opening_fence(text),
        };
        lines.push(SourceLine { text, is_in_doc_string, leaves_doc_string_open: fence.is_some() });
    }
    lines
}

/// Returns the fence of the doc string that this line opens and does not close.
fn opening_fence(line: &str) -> Option<&'static str> {
    ["\"\"\"", "```"]
        .into_iter()
        .find(|fence| line.trim_start().starts_with(fence) && line.matches(fence).count() == 1)
}

/// Parses a feature. Outside of doc strings, it accepts no-break spaces in place of plain ones.
pub(super) fn parse(text: &str) -> Result<Feature, NotGherkin> {
    parse_in_pieces(text, HEADINGS_PER_PIECE)
}

fn parse_in_pieces(text: &str, heading_count: usize) -> Result<Feature, NotGherkin> {
    let lines = source_lines(text);
    let plain_lines: Vec<Line> = lines
        .iter()
        .map(|line| Line {
            text: line.with_plain_spaces(),
            is_in_doc_string: line.is_in_doc_string,
        })
        .collect();
    pieces::parse(&plain_lines, piece_starts(&lines).skip(heading_count).step_by(heading_count))
}

/// Returns the index of the first line of each Rule and scenario, with its tags. The parser may take
/// a Rule without tags for a description, so it begins no piece. A feature that names its language
/// has other keywords, and stays in one piece.
fn piece_starts(lines: &[SourceLine<'_>]) -> impl Iterator<Item = usize> {
    let is_english = !lines
        .iter()
        .take_while(|line| !line.can_end_feature())
        .any(|line| line.text.contains("language"));

    (0..lines.len()).filter(move |index| is_english && !lines[*index].is_in_doc_string).filter_map(
        |heading| match lines[heading].text.trim_start().split_once(':')?.0 {
            "Rule" => first_tags_above(lines, heading),
            "Scenario" | "Scenario Outline" => first_tags_above(lines, heading).or(Some(heading)),
            _ => None,
        },
    )
}

fn first_tags_above(lines: &[SourceLine<'_>], heading: usize) -> Option<usize> {
    (0..heading)
        .rev()
        .take_while(|index| !lines[*index].can_end_feature())
        .filter(|index| lines[*index].text.trim().starts_with('@'))
        .last()
}

fn is_keyword(word: &str) -> bool {
    word == "*" || STEP_KEYWORDS.contains(&word) || HEADINGS.contains(&word.trim_end_matches(':'))
}

/// Returns the number of the first line that cannot be parsed, and a message about it.
///
/// The position in the parser's own error may be several lines too late. So this searches for the
/// longest beginning of the text that can be parsed, and blames the line after it.
pub(super) fn first_mistake(text: &str) -> (usize, String) {
    let lines = source_lines(text);
    let possible_ends: Vec<usize> =
        (0..lines.len()).filter(|index| lines[*index].can_end_feature()).collect();
    // A binary search: the beginnings of the text parse up to the mistake, and fail from there on.
    let valid_end_count = possible_ends.partition_point(|end| can_parse_first_lines(text, end + 1));
    let last_valid_end = possible_ends[..valid_end_count].last();
    let valid_line_count = last_valid_end.map_or(0, |end| end + 1);

    // Blame the next line that has more than tags and comments. If there is none, the file ends in
    // tags that belong to nothing, such as a lone `@slow`, so blame the last line of tags.
    let culprit = (valid_line_count..lines.len())
        .find(|index| !is_tags_or_comment(lines[*index].text))
        .or_else(|| lines.iter().rposition(|line| line.text.trim().starts_with('@')));
    let Some(index) = culprit else {
        return (1, "the file has no feature; begin it with `Feature:` and a name".into());
    };

    let line = lines[index].text.trim();
    let is_at_start = last_valid_end.is_none();
    (index + 1, format!("{} {}", quote_for_message(line), remedy(line, is_at_start)))
}

fn can_parse_first_lines(text: &str, count: usize) -> bool {
    let lines: Vec<&str> = text.lines().take(count).collect();
    parse(&lines.join("\n")).is_ok()
}

/// Quotes a line for a message, but cuts it where its first value begins: `Given the password "x"`
/// becomes `Given the password "…`. The value may be a password, and the passwords to redact are
/// not known yet while features are read.
pub(super) fn quote_for_message(line: &str) -> String {
    let before_value = line.split_inclusive(['"', '“', '\'', '|', '=']).next().unwrap_or_default();
    let shown: String = before_value.chars().take(MAX_QUOTED_CHARS).collect();
    format!("`{shown}{}`", if shown == line { "" } else { "…" })
}

fn is_tags_or_comment(line: &str) -> bool {
    line.split_whitespace()
        .take_while(|word| !word.starts_with('#'))
        .all(|word| word.starts_with('@'))
}

/// Returns the step keyword that this word is, or is one letter away from. The word "the" is not
/// taken for a misspelt `Then`.
pub(super) fn nearest_keyword(word: &str) -> Option<&'static str> {
    let word = word.trim_end_matches([':', ',']).to_lowercase();
    let distances = STEP_KEYWORDS
        .into_iter()
        .map(|keyword| (strsim::osa_distance(&keyword.to_lowercase(), &word), keyword));
    let (distance, keyword) = distances.min()?;
    (distance <= 1 && word != "the").then_some(keyword)
}

/// Explains why a line cannot be parsed, and how to correct it. `is_at_start` means that nothing
/// before the line parses as a feature.
fn remedy(line: &str, is_at_start: bool) -> String {
    let first_word = line.split_whitespace().next().unwrap_or_default();
    let heading = HEADINGS
        .into_iter()
        .find(|heading| line.to_lowercase().starts_with(&heading.to_lowercase()));

    let remedy = match (heading, nearest_keyword(first_word)) {
        _ if line.starts_with('@') => {
            "is no line of tags above a Feature, Rule or Scenario; begin each tag with @, or \
             remove the line"
        }
        _ if is_at_start => {
            "cannot begin a feature; write `Feature:` and a name, below a `# language:` line only \
             if Gherkin knows that language"
        }
        _ if line.starts_with('|') => {
            "is no row of this table; give each row the same number of cells, end it with |, and \
             write \\ as \\\\"
        }
        _ if line.starts_with("\"\"\"") || line.starts_with("```") => {
            "begins a text that is not closed, or that follows no step; close it on a line of its \
             own"
        }
        (Some(heading), _) if !line.starts_with(&format!("{heading}:")) => {
            return format!("is no heading; write `{heading}:`");
        }
        (Some(_), _) => {
            "cannot stand here; a file has one Feature, a Background comes before the scenarios, \
             and Examples follow their steps"
        }
        (_, Some(keyword)) if keyword != first_word => {
            return format!("is no step; write `{keyword}` in place of `{first_word}`");
        }
        (_, Some(_)) => {
            "cannot stand here; a step has a text and no tag, and comes before the Examples of its \
             scenario"
        }
        _ => {
            "is no step; begin it with Given, When, Then or And, join it to the line above, or \
             make it a comment with #"
        }
    };
    remedy.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use cucumber::gherkin::GherkinEnv;
    use proptest::{collection::vec, sample::select};

    const START: &str = "Feature: F\n@A-1\nRule: R\nScenario: s\nGiven a\n";

    #[rstest::rstest]
    #[case("when b\nThen c", 6, "`when b` is no step; write `When`")]
    #[case("\n# why\nThne b", 8, "write `Then` in place of `Thne`")]
    #[case("x\nThen c", 6, "`x` is no step; begin it")]
    #[case("@slow\nScenario t\nThen c", 7, "write `Scenario:`")]
    #[case("| a | b |\n| c |", 7, "the same number of cells")]
    #[case("\"\"\"\ntext\nThen c", 6, "not closed")]
    #[case("Background:\nGiven b", 6, "cannot stand here")]
    #[case("@A-2 slow\nRule: S", 6, "begin each tag with @")]
    #[case("@slow", 6, "remove the line")]
    fn a_mistake_has_its_line_and_a_remedy(
        #[case] rest: &str,
        #[case] line: usize,
        #[case] expected: &str,
    ) {
        let text = format!("{START}{rest}\n");
        let found = first_mistake(&text);
        assert!(
            parse(&text).is_err() && found.0 == line && found.1.contains(expected),
            "{found:?}"
        );
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(64))]

        #[test]
        fn a_stray_line_is_found_among_any_steps(steps in "([ \u{a0}]{0,2}(And[ \u{a0}]é|# c|Then b\n\"\"\"\nx\n\"\"\")\n){0,5}") {
            assert!(parse(&format!("{START}{steps}")).is_ok());
            assert_eq!(first_mistake(&format!("{START}{steps}?\n{steps}")).0, 6 + steps.lines().count());
        }
    }

    const PARTS: &[&str] = &[
        "Rule: r\n",
        "  Rule: r\n  A description.\n",
        "@A-1\n# why\n\n@slow\nRule: r\nBackground:\nGiven a\n",
        "\n# why\n@A-2\n  Rule: r\n  Scenario: s\n  Given é\n  | a | b |\n",
        "@slow\nScenario: s\nGiven a\n\"\"\"\n@A-3\nRule: none\n\"\"\"\n",
        "Scenario Outline: s\nWhen <a>\n@x\nExamples:\n| a |\n| 1 |\n",
        "Scenario Outline: t\nWhen <a>\nExamples:\n  | a | b |\n  # c | d\n\n  | \\| | | 3 |\n  | | 2 |\n",
        "| a |\n",
        "| a \\|\n| b |\n",
        "@A-4\nRule: r\n  | a | b |\n  |-|-|\n  # why\n  More.\n",
        "Scenario: s\n# why\nGiven a\n```\n# kept\n\n| a |\n| b |\n```\n",
        "\n",
        "# the end\n",
        "@lone\n",
    ];

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn the_pieces_give_what_the_whole_gives(parts in vec(select(PARTS), 0..9), count in 1..3_usize) {
            let text = format!("Feature: F\n{}", parts.concat());
            let whole = Feature::parse(&text, GherkinEnv::default()).ok();
            assert_eq!(parse_in_pieces(&text, count).ok(), whole, "{text}");
        }
    }

    #[test]
    fn only_an_english_feature_is_cut() {
        let starts = |text| piece_starts(&source_lines(text)).collect::<Vec<_>>();
        assert_eq!(starts("Feature: F\nRule: a\n\n@A-1\nRule: b\n"), [3]);
        assert!(starts("# language: de\nFunktionalität: F\n@A-1\nRule: a\n").is_empty());
    }
}
