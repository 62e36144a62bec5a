//! Formats text for terminals: colours, line wrapping, and the removal of control characters.

use clap::ValueEnum;
use console::{Alignment, measure_text_width, pad_str, truncate_str};
use std::{env, io::IsTerminal};
use terminal_size::{Width, terminal_size_of};

/// A terminal that is narrower than this is treated as having no known width.
const MIN_WIDTH: usize = 40;

/// When to use colour.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum ColorWhen {
    /// On a terminal, unless NO_COLOR is set or TERM is `dumb`.
    #[default]
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// The capabilities of an output stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Style {
    /// Whether colour may be used.
    pub color: bool,
    /// Whether lines may be redrawn in place, as on a terminal that is not dumb.
    pub live: bool,
    /// The columns that lines must fit; `None` where nothing limits them.
    pub width: Option<usize>,
}

/// The role of a text, which decides its colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Paint {
    /// Green.
    Good,
    /// Bold red.
    Bad,
    /// Yellow.
    Warning,
    /// Dim.
    Quiet,
    /// Bold.
    Strong,
}

impl Style {
    /// No colour and no limit, as for files and pipes.
    pub const PLAIN: Self = Self { color: false, live: false, width: None };

    /// Detects the style of a stream. `COLUMNS` overrides the terminal's width.
    #[must_use]
    pub fn of(stream: &(impl IsTerminal + std::os::fd::AsFd), when: ColorWhen) -> Self {
        let is_terminal = stream.is_terminal();
        let size = if is_terminal { terminal_size_of(stream) } else { None };
        let terminal_width = size.map(|(Width(width), _)| usize::from(width));
        let columns = env::var("COLUMNS").ok().and_then(|columns| columns.parse().ok());
        let width = columns.or(terminal_width);

        let no_color = env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let is_dumb = env::var_os("TERM").is_some_and(|term| term == "dumb");
        Self::choose(when, is_terminal, no_color, is_dumb, width)
    }

    fn choose(
        when: ColorWhen,
        is_terminal: bool,
        no_color: bool,
        is_dumb: bool,
        width: Option<usize>,
    ) -> Self {
        let color = match when {
            ColorWhen::Always => true,
            ColorWhen::Never => false,
            ColorWhen::Auto => is_terminal && !no_color && !is_dumb,
        };
        Self {
            color,
            live: is_terminal && !is_dumb,
            width: width.filter(|width| *width >= MIN_WIDTH),
        }
    }

    pub fn paint(&self, paint: Paint, text: impl AsRef<str>) -> String {
        let text = text.as_ref();
        if !self.color || text.is_empty() {
            return text.to_owned();
        }
        let code = match paint {
            Paint::Good => "32",
            Paint::Bad => "1;31",
            Paint::Warning => "33",
            Paint::Quiet => "2",
            Paint::Strong => "1",
        };
        format!("\x1b[{code}m{text}\x1b[0m")
    }

    /// Breaks a text between words where it is too wide.
    ///
    /// `start_column` is the number of columns that the caller has already filled on the first
    /// line. The lines that this adds are indented by `indent`. The text's own lines are not.
    pub(super) fn wrap(&self, text: &str, start_column: usize, indent: usize) -> String {
        let Some(width) = self.width else { return text.to_owned() };
        let mut out = String::new();
        let mut used_columns = start_column;
        for (line_index, line) in text.split('\n').enumerate() {
            if line_index > 0 {
                out.push('\n');
                used_columns = 0;
            }

            let mut line_has_word = false;
            let mut pending_blanks = 0;
            for word in split_unbreakable(line, width.saturating_sub(indent)) {
                // Each extra blank, as in an indented line, yields an empty word.
                if word.is_empty() {
                    pending_blanks += 1;
                    continue;
                }
                if line_has_word && used_columns + pending_blanks + Self::columns(word) > width {
                    out.push('\n');
                    used_columns = 0;
                    pending_blanks = indent;
                }
                out.push_str(&" ".repeat(pending_blanks));
                out.push_str(word);
                used_columns += pending_blanks + Self::columns(word);
                line_has_word = true;
                pending_blanks = 1;
            }
        }
        out
    }

    /// Returns `prefix` followed by the wrapped text, with a hanging indent as wide as the prefix.
    pub(super) fn hanging(&self, prefix: &str, text: &str) -> String {
        let indent = Self::columns(prefix);
        let aligned = text.trim_end().replace('\n', &format!("\n{:indent$}", ""));
        format!("{prefix}{}", self.wrap(&aligned, indent, indent))
    }

    /// Wraps a text like [`Self::hanging`], but returns separate lines. Each line has its own
    /// colour codes, so that it can be drawn by itself.
    pub(super) fn paragraph(&self, prefix: &str, paint: Option<Paint>, text: &str) -> Vec<String> {
        let indent = " ".repeat(Self::columns(prefix));
        let mut lines = Vec::new();
        // Wrap with blanks in place of the prefix, so that the words can be painted without it.
        for line in self.hanging(&indent, text).lines() {
            let words = line.strip_prefix(&indent).unwrap_or(line);
            let words = match paint {
                Some(paint) => self.paint(paint, words),
                None => words.to_owned(),
            };
            let margin = if lines.is_empty() { prefix } else { &indent };
            lines.push(format!("{margin}{words}"));
        }
        lines
    }

    /// How many columns a text takes on a terminal.
    pub(super) fn columns(text: &str) -> usize {
        measure_text_width(text)
    }

    /// Cuts a text so that it takes at most `width` columns.
    pub(super) fn cut(text: &str, width: usize) -> String {
        if Self::columns(text) <= width {
            return text.to_owned();
        }
        format!("{}…", truncate_str(text, width.saturating_sub(1), "").trim_end())
    }

    /// Cuts or pads a text to exactly `width` columns. Wide characters take two.
    pub(super) fn fit(text: &str, width: usize) -> String {
        pad_str(&Self::cut(text, width), width, Alignment::Left, None).into_owned()
    }
}

/// Formats a duration: `0.41 s`, `14.2 s`, `2 min 05 s`.
pub(super) fn seconds(time: std::time::Duration) -> String {
    let seconds = time.as_secs_f64();
    // Show three digits. For example, 9.996 becomes `10.0 s`, and not `10.00 s`.
    if seconds < 9.995 {
        format!("{seconds:.2} s")
    } else if seconds < 99.95 {
        format!("{seconds:.1} s")
    } else {
        format!("{} min {:02} s", time.as_secs() / 60, time.as_secs() % 60)
    }
}

/// Converts the first letter to upper case.
pub fn capitalize(text: &str) -> String {
    let mut letters = text.chars();
    match letters.next() {
        Some(first) => first.to_uppercase().chain(letters).collect(),
        None => String::new(),
    }
}

/// Formats a count with its noun: `1 scenario`, `2 scenarios`.
pub fn plural(number: usize, word: &str) -> String {
    if number == 1 { format!("1 {word}") } else { format!("{number} {word}s") }
}

/// Breaks a text that starts at column `indent` between words, so that it fits `width` columns.
/// Control characters are removed.
pub(super) fn wrap_to_width(text: &str, indent: usize, width: usize) -> String {
    let style = Style { width: Some(width), ..Style::PLAIN };
    let mut indented = style.hanging(&" ".repeat(indent), &strip_control_chars(text));
    // Drop the blanks before the first line: the caller has already filled those columns.
    indented.split_off(indent)
}

/// Splits a line at its blanks. Code in backticks stays one part if it fits `width` columns, so
/// that it can be copied.
fn split_unbreakable(line: &str, width: usize) -> Vec<&str> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut in_code = false;
    // The loop sees one more blank after the line, so that it also handles the last part.
    for (position, letter) in line.char_indices().chain([(line.len(), ' ')]) {
        if letter == '`' {
            in_code = !in_code;
        }
        let ends_part = position == line.len() || (letter == ' ' && !in_code);
        if !ends_part {
            continue;
        }

        let part = &line[start..position];
        if Style::columns(part) > width {
            parts.extend(part.split(' '));
        } else {
            parts.push(part);
        }
        start = position + 1;
    }
    parts
}

/// Removes control characters other than newlines and tabs, so that the output of a program under
/// test cannot move the user's cursor.
pub(super) fn strip_control_chars(text: &str) -> String {
    text.chars().filter(|letter| !letter.is_control() || matches!(letter, '\n' | '\t')).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use std::time::Duration;

    #[rstest]
    #[case::terminal(ColorWhen::Auto, true, false, false, true, true)]
    #[case::pipe(ColorWhen::Auto, false, false, false, false, false)]
    #[case::no_color(ColorWhen::Auto, true, true, false, false, true)]
    #[case::dumb(ColorWhen::Auto, true, false, true, false, false)]
    #[case::always_beats_no_color(ColorWhen::Always, false, true, false, true, false)]
    #[case::never(ColorWhen::Never, true, false, false, false, true)]
    fn colour_is_for_those_who_want_it(
        #[case] when: ColorWhen,
        #[case] terminal: bool,
        #[case] no_color: bool,
        #[case] dumb: bool,
        #[case] color: bool,
        #[case] live: bool,
    ) {
        let style = Style::choose(when, terminal, no_color, dumb, Some(100));
        assert_eq!((style.color, style.live), (color, live));
    }

    #[rstest]
    #[case(412, "0.41 s")]
    #[case(14_240, "14.2 s")]
    #[case(125_000, "2 min 05 s")]
    fn times_read_well(#[case] milliseconds: u64, #[case] expected: &str) {
        assert_eq!(seconds(Duration::from_millis(milliseconds)), expected);
    }

    #[test]
    fn a_cut_says_so() {
        assert_eq!(Style::cut("keeps every tenant", 12), "keeps every…");
        assert_eq!(Style::cut("short", 12), "short");
        assert_eq!(Style::fit("short", 7), "short  ");
    }

    #[rstest]
    #[case::words("one two three four five", "fix one two three\n    four five")]
    #[case::code("then set `appendonly yes`", "fix then set\n    `appendonly yes`")]
    #[case::long_code("`a command that cannot fit`", "fix `a command that\n    cannot fit`")]
    #[case::path(
        "at k8s/base/redis/statefulset.yaml:12",
        "fix at\n    k8s/base/redis/statefulset.yaml:12"
    )]
    #[case::own_lines("one\n  two", "fix one\n      two")]
    fn a_long_text_hangs_below_its_start(#[case] text: &str, #[case] expected: &str) {
        assert_eq!(Style { width: Some(20), ..Style::PLAIN }.hanging("fix ", text), expected);
    }

    #[test]
    fn each_line_of_a_paragraph_has_its_own_colour() {
        let style = Style { color: true, live: false, width: Some(12) };
        assert_eq!(
            style.paragraph("> ", Some(Paint::Good), "one two three"),
            ["> \x1b[32mone two\x1b[0m", "  \x1b[32mthree\x1b[0m"]
        );
    }

    #[test]
    fn wide_characters_take_two_columns() {
        assert_eq!(Style::cut("缓存保留所有租户", 9), "缓存保留…");
        assert_eq!(Style::fit("缓存", 6), "缓存  ");
    }

    #[test]
    fn escape_sequences_of_programs_under_test_do_not_reach_the_terminal() {
        assert_eq!(strip_control_chars("a\x1b[2Jb\nc"), "a[2Jb\nc");
    }
}
