//! Records terminal output, both as an asciinema cast and as an SVG image of the final screen.

use super::Style;
use maud::{Html, html};
use serde_json::json;
use std::{
    io::{self, Write},
    time::Instant,
};

/// The minimum number of columns of a recording.
const MIN_COLUMNS: usize = 100;
/// The height of a line in the image, in SVG units.
const LINE_HEIGHT: usize = 18;
/// The distance from the top of a line to its baseline.
const BASELINE: usize = 13;
const CHARACTER_WIDTH: f64 = 8.4;
const MARGIN: usize = 16;

/// A writer that passes its output on and records it.
pub struct Recording<W> {
    out: W,
    columns: usize,
    began: Instant,
    /// A line for each write, in version 2 of asciinema's format.
    moments: String,
    /// The lines that are currently on the screen.
    lines: Vec<String>,
}

impl<W: Write> Recording<W> {
    /// Starts recording an empty screen that has this style.
    pub fn of(out: W, style: &Style) -> Self {
        Self {
            out,
            columns: style.width.unwrap_or(0).max(MIN_COLUMNS),
            began: Instant::now(),
            moments: String::new(),
            lines: Vec::new(),
        }
    }

    /// Returns the recording as an asciinema cast.
    #[must_use]
    pub fn moments(&self) -> String {
        let header = json!({ "version": 2, "width": self.columns, "height": 40 });
        format!("{header}\n{}", self.moments)
    }

    /// Returns the current screen as SVG.
    #[must_use]
    pub fn picture(&self) -> String {
        picture(&self.lines)
    }

    /// Updates the screen as a terminal would. The text may begin with the escape sequence that
    /// moves up by some lines and clears them.
    fn update_screen(&mut self, text: &str) {
        let mut rest = text;
        if let Some(sequence) = text.strip_prefix("\x1b[")
            && let Some((count, after)) = sequence.split_once("A\x1b[J")
            && let Ok(erased) = count.parse::<usize>()
        {
            self.lines.truncate(self.lines.len().saturating_sub(erased));
            rest = after;
        }
        self.lines.extend(rest.lines().map(ToOwned::to_owned));
    }
}

impl<W: Write> Write for Recording<W> {
    /// Expects whole lines, as the progress display writes them.
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write_all(bytes)?;
        let text = String::from_utf8_lossy(bytes);
        let cast_event =
            json!([self.began.elapsed().as_secs_f64(), "o", text.replace('\n', "\r\n")]);
        self.moments.push_str(&format!("{cast_event}\n"));
        self.update_screen(&text);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}

/// Renders the lines of a terminal as a self-contained SVG image.
fn picture(lines: &[String]) -> String {
    let height = lines.len() * LINE_HEIGHT + 2 * MARGIN;
    let columns = lines.iter().map(|line| Style::columns(line)).max().unwrap_or(0).max(MIN_COLUMNS);
    #[expect(clippy::cast_precision_loss, reason = "a terminal has few columns")]
    let width = (columns as f64).mul_add(CHARACTER_WIDTH, 2.0 * MARGIN as f64);

    let image = html! {
        svg xmlns="http://www.w3.org/2000/svg" width=(width) height=(height)
            viewBox=(format!("0 0 {width} {height}"))
            font-family="ui-monospace, Menlo, Consolas, monospace" font-size="14" fill="#d8dee6"
        {
            rect width="100%" height="100%" rx="8" fill="#15181c" {}
            @for (number, line) in lines.iter().enumerate() {
                text x=(MARGIN) y=(MARGIN + number * LINE_HEIGHT + BASELINE) xml:space="preserve" {
                    @for part in coloured_spans(line) { (part) }
                }
            }
        }
    };
    image.into_string()
}

/// Splits a line at its ANSI colour codes, and returns a coloured `tspan` for each part.
fn coloured_spans(line: &str) -> Vec<Html> {
    let mut parts = Vec::new();
    for (index, part) in line.split("\x1b[").enumerate() {
        // The text before the first escape sequence has no colour, which is code 0.
        let (code, text) =
            if index == 0 { ("0", part) } else { part.split_once('m').unwrap_or(("0", part)) };
        // These are the codes that `Style::paint` writes.
        let (fill, weight) = match code {
            "32" => (Some("#55c79c"), None),
            "1;31" => (Some("#ff8a7d"), Some("bold")),
            "33" => (Some("#f0b452"), None),
            "2" => (Some("#8d97a3"), None),
            "1" => (Some("#ffffff"), Some("bold")),
            _ => (None, None),
        };
        if !text.is_empty() {
            parts.push(html! { tspan fill=[fill] font-weight=[weight] { (text) } });
        }
    }
    parts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_picture_has_what_stands_on_the_screen_at_the_end_and_no_more() {
        let mut recording = Recording::of(Vec::new(), &Style::PLAIN);
        for text in [
            "one\nframe\nof two lines\n",
            "\x1b[2A\x1b[J\x1b[32m✓\x1b[0m <two>\nframe\n",
            "\x1b[1A\x1b[J",
        ] {
            recording.write_all(text.as_bytes()).expect("written");
        }
        assert_eq!(recording.lines, ["one", "\x1b[32m✓\x1b[0m <two>"]);
        let picture = recording.picture();
        assert!(
            picture.contains("<tspan fill=\"#55c79c\">✓</tspan><tspan> &lt;two&gt;</tspan>"),
            "{picture}"
        );
        assert!(!picture.contains("frame") && !picture.contains('\x1b'), "{picture}");
        let moments = recording.moments();
        let kept: Vec<serde_json::Value> =
            moments.lines().map(|line| serde_json::from_str(line).expect("is JSON")).collect();
        assert_eq!(
            (kept.len(), &kept[0]["version"], &kept[1][2]),
            (4, &json!(2), &json!("one\r\nframe\r\nof two lines\r\n"))
        );
    }
}
