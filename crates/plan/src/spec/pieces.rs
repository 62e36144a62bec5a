//! Hands a feature to Gherkin's parser in short pieces, because the time that the parser takes
//! grows with the square of the lines.
//!
//! A piece holds whole Rules or scenarios. It has no comments and no empty lines, and each table is
//! one line of it. The parsed piece then gets back its rows and its locations in the whole text.

use cucumber::gherkin::{Background, Feature, GherkinEnv, LineCol, Scenario, Span, Step, Table};

/// The line that makes a feature of each piece after the first.
const HEADING: &str = "Feature:\n";
/// Joins the rows of a table. No line has it, and the parser takes it for a cell.
const ROW_BREAK: &str = "\r";

/// The text is not valid Gherkin.
#[derive(Debug)]
pub(super) struct NotGherkin;

/// A line of a feature.
pub(super) struct Line {
    pub(super) text: String,
    pub(super) is_in_doc_string: bool,
}

impl Line {
    fn content(&self) -> &str {
        self.text.trim_matches([' ', '\t'])
    }

    fn is_ignored(&self) -> bool {
        !self.is_in_doc_string && self.content().chars().next().is_none_or(|first| first == '#')
    }

    fn is_row(&self) -> bool {
        !self.is_in_doc_string && self.content().starts_with('|') && self.content().ends_with('|')
    }
}

/// Parses the lines as one feature. A piece begins at each index in `cuts`.
pub(super) fn parse(
    lines: &[Line],
    cuts: impl Iterator<Item = usize>,
) -> Result<Feature, NotGherkin> {
    let cuts: Vec<usize> = cuts.chain([lines.len()]).collect();
    let mut cursor = Cursor { number: 1, offset: 0 };

    let mut feature = Piece::new("", &lines[..cuts[0]], &mut cursor).parse()?;
    for cut in cuts.windows(2) {
        let piece = Piece::new(HEADING, &lines[cut[0]..cut[1]], &mut cursor).parse()?;
        // The scenarios at the start of a piece continue the last Rule.
        match (feature.rules.last_mut(), piece.scenarios.last()) {
            (Some(rule), Some(last)) => {
                rule.span.end = last.span.end;
                rule.scenarios.extend(piece.scenarios);
            }
            _ => feature.scenarios.extend(piece.scenarios),
        }
        feature.rules.extend(piece.rules);
        feature.span.end = piece.span.end;
    }
    Ok(feature)
}

/// The start of a line in the whole text.
#[derive(Clone, Copy)]
struct Cursor {
    number: usize,
    offset: usize,
}

struct Piece {
    text: String,
    /// For each line and for the end: its offset in `text`, and where it is in the whole text.
    origins: Vec<(usize, Cursor)>,
}

impl Piece {
    fn new(heading: &str, lines: &[Line], cursor: &mut Cursor) -> Self {
        let mut piece = Self { text: heading.to_owned(), origins: vec![(0, *cursor)] };
        let mut follows_row = false;
        for line in lines {
            // The first comment may name the language.
            let is_first = piece.text.is_empty() && !line.content().is_empty();
            if follows_row && line.is_row() {
                piece.text.pop();
                piece.text.extend([ROW_BREAK, line.content(), "\n"]);
            } else if is_first || !line.is_ignored() {
                piece.origins.push((piece.text.len(), *cursor));
                piece.text.extend([&line.text, "\n"]);
                follows_row = line.is_row();
            }
            cursor.number += 1;
            cursor.offset += line.text.len() + 1;
        }
        piece.origins.push((piece.text.len(), *cursor));
        piece
    }

    fn parse(&self) -> Result<Feature, NotGherkin> {
        let mut feature = Feature::parse(&self.text, GherkinEnv::default()).or(Err(NotGherkin))?;
        self.restore_place(&mut feature.position, &mut feature.span);
        restore_description(&mut feature.description);
        self.restore_parts(feature.background.as_mut(), &mut feature.scenarios)?;
        for rule in &mut feature.rules {
            self.restore_place(&mut rule.position, &mut rule.span);
            restore_description(&mut rule.description);
            self.restore_parts(rule.background.as_mut(), &mut rule.scenarios)?;
        }
        Ok(feature)
    }

    fn restore_parts(
        &self,
        background: Option<&mut Background>,
        scenarios: &mut [Scenario],
    ) -> Result<(), NotGherkin> {
        if let Some(background) = background {
            self.restore_place(&mut background.position, &mut background.span);
            restore_description(&mut background.description);
            self.restore_steps(&mut background.steps)?;
        }
        for scenario in scenarios {
            self.restore_place(&mut scenario.position, &mut scenario.span);
            restore_description(&mut scenario.description);
            self.restore_steps(&mut scenario.steps)?;
            for examples in &mut scenario.examples {
                self.restore_place(&mut examples.position, &mut examples.span);
                restore_description(&mut examples.description);
                self.restore_table(examples.table.as_mut())?;
            }
        }
        Ok(())
    }

    fn restore_steps(&self, steps: &mut [Step]) -> Result<(), NotGherkin> {
        for step in steps {
            self.restore_place(&mut step.position, &mut step.span);
            self.restore_table(step.table.as_mut())?;
        }
        Ok(())
    }

    /// Splits the one row of a table. As the parser does, it cuts a row that is longer than the
    /// first, and refuses a shorter one.
    fn restore_table(&self, table: Option<&mut Table>) -> Result<(), NotGherkin> {
        let Some(table) = table else { return Ok(()) };
        self.restore_place(&mut table.position, &mut table.span);

        let joined_rows = std::mem::take(&mut table.rows);
        for row in joined_rows.iter().flat_map(|cells| cells.split(|cell| cell == ROW_BREAK)) {
            let width = table.rows.first().map_or(row.len(), Vec::len);
            // A cell has the break if its row ends in `\|`.
            if row.len() < width || row.iter().any(|cell| cell.contains(ROW_BREAK)) {
                return Err(NotGherkin);
            }
            table.rows.push(row[..width].to_vec());
        }
        Ok(())
    }

    fn restore_place(&self, position: &mut LineCol, span: &mut Span) {
        let (line, column) = self.origin_of(span.start);
        *position = LineCol { line: line.number, col: column + 1 };
        span.start = line.offset + column;

        let (line, column) = self.origin_of(span.end);
        span.end = line.offset + column;
    }

    /// Returns the line of the whole text for an offset in the piece, and the bytes before it in
    /// that line.
    fn origin_of(&self, offset: usize) -> (Cursor, usize) {
        let next = self.origins.partition_point(|(start, _)| *start <= offset);
        let (start, line) = self.origins[next - 1];
        (line, offset - start)
    }
}

/// A description may hold a table of Markdown.
fn restore_description(description: &mut Option<String>) {
    if let Some(text) = description {
        *text = text.replace(ROW_BREAK, "\n");
    }
}
