//! Reads a runbook, a Markdown document with shell commands for operators. It extracts the `bash`
//! blocks and the tables, each with file, line and heading.
//!
//! A block can be edited in memory, to fill in a placeholder or to make a mutant. No other part of
//! the runbook code parses Markdown.

use pulldown_cmark::{CodeBlockKind, Event, Options, Parser, Tag, TagEnd};
use redis_conformance_base::text;
use redis_conformance_manifest::Place;
use std::{
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

/// An error from reading a document, or from finding or editing one of its blocks.
#[derive(Debug, thiserror::Error)]
pub enum MarkdownError {
    /// The file cannot be read.
    #[error("cannot read {}", file.display())]
    Unreadable {
        /// The Markdown file.
        file: PathBuf,
        /// The I/O error.
        #[source]
        cause: io::Error,
    },
    /// No block has the id.
    #[error("{} has no block `# runbook: {id}`; it has: {known}", file.display())]
    NoBlock {
        /// The Markdown file.
        file: PathBuf,
        /// The requested id.
        id: String,
        /// The ids that the file has, separated by commas.
        known: String,
    },
    /// Several blocks have the id.
    #[error("{first} and {second} are both `# runbook: {id}`; give one another id")]
    Twice {
        /// The duplicate id.
        id: String,
        /// The location of the first block.
        first: Place,
        /// The location of the second block.
        second: Place,
    },
    /// An edit matches no command. Running the unchanged block as a mutant would prove nothing.
    #[error("no command of the block at {block} is the one to change: {wanted}")]
    NothingToEdit {
        /// The location of the block.
        block: Place,
        /// A description of the command that was to be changed.
        wanted: String,
    },
}

/// The `bash` blocks and the tables of a Markdown file.
#[derive(Clone, Debug)]
pub struct Document {
    /// The path of the file.
    pub file: PathBuf,
    /// Its `bash` blocks in order.
    pub blocks: Vec<Block>,
    /// Its tables in order.
    pub tables: Vec<Table>,
}

/// A fenced `bash` block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    /// The location of the first line after the opening fence.
    pub place: Place,
    /// The nearest heading above the block. Empty if there is none.
    pub heading: String,
    /// The block's id, if its first line is `# runbook: ID`.
    pub id: Option<String>,
    /// The commands. Line `n`, counted from 0, is line `place.line + n` of the file.
    pub text: String,
    /// One sentence for each edit made in memory. Empty if the block is unchanged.
    pub edits: Vec<String>,
}

/// A Markdown table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    /// The line of its header.
    pub place: Place,
    /// The header's cells.
    pub header: Vec<String>,
    /// The rows below the header.
    pub rows: Vec<Row>,
}

/// A row of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// The location of the row.
    pub place: Place,
    /// The cells' texts without mark-up.
    pub cells: Vec<String>,
}

impl Document {
    /// Reads and parses a Markdown file.
    ///
    /// # Errors
    /// [`MarkdownError::Unreadable`].
    pub fn read(file: &Path) -> Result<Self, MarkdownError> {
        let text = text::read(file)
            .map_err(|cause| MarkdownError::Unreadable { file: file.to_owned(), cause })?;
        Ok(Self::parse(&text, file))
    }

    /// Parses `text` as the content of `file`. This cannot fail, because any text is valid
    /// Markdown.
    #[must_use]
    pub fn parse(text: &str, file: &Path) -> Self {
        let path = Arc::new(file.to_owned());
        let mut document = Self { file: file.to_owned(), blocks: Vec::new(), tables: Vec::new() };
        let mut heading = String::new();

        let mut events = Parser::new_ext(text, Options::ENABLE_TABLES).into_offset_iter();
        while let Some((event, span)) = events.next() {
            let place = || place_at(&path, text, span.start);
            match event {
                Event::Start(Tag::Heading { .. }) => heading = element_text(&mut events),
                Event::Start(Tag::CodeBlock(CodeBlockKind::Fenced(info)))
                    if info.split_whitespace().next() == Some("bash") =>
                {
                    let script = element_text(&mut events);
                    document.blocks.push(Block::after_fence(place(), &heading, script));
                }
                Event::Start(Tag::Table(_)) => {
                    let table = Table { place: place(), header: Vec::new(), rows: Vec::new() };
                    document.tables.push(table);
                }
                Event::Start(Tag::TableRow) => {
                    if let Some(table) = document.tables.last_mut() {
                        table.rows.push(Row { place: place(), cells: Vec::new() });
                    }
                }
                Event::Start(Tag::TableCell) => {
                    let cell = element_text(&mut events);
                    if let Some(table) = document.tables.last_mut() {
                        table.push_cell(cell);
                    }
                }
                _ => {}
            }
        }
        document
    }

    /// Returns the block with this id.
    ///
    /// # Errors
    /// [`MarkdownError::NoBlock`] if no block has the id, [`MarkdownError::Twice`] if several have.
    pub fn block(&self, id: &str) -> Result<&Block, MarkdownError> {
        let mut matching = self.blocks.iter().filter(|block| block.id.as_deref() == Some(id));

        let Some(first) = matching.next() else {
            let ids: Vec<_> = self.blocks.iter().filter_map(|block| block.id.as_deref()).collect();
            return Err(MarkdownError::NoBlock {
                file: self.file.clone(),
                id: id.to_owned(),
                known: ids.join(", "),
            });
        };
        if let Some(second) = matching.next() {
            return Err(MarkdownError::Twice {
                id: id.to_owned(),
                first: first.place.clone(),
                second: second.place.clone(),
            });
        }
        Ok(first)
    }

    /// Returns the first table that has all these columns.
    #[must_use]
    pub fn table(&self, columns: &[&str]) -> Option<&Table> {
        self.tables.iter().find(|table| columns.iter().all(|column| table.column(column).is_some()))
    }

    /// Returns the blocks under a heading.
    pub fn under<'d>(&'d self, heading: &'d str) -> impl Iterator<Item = &'d Block> {
        self.blocks.iter().filter(move |block| block.heading == heading)
    }
}

impl Block {
    /// Creates the block that starts on the line after its opening `fence`.
    fn after_fence(fence: Place, heading: &str, text: String) -> Self {
        let mut place = fence;
        place.line += 1;

        let first_line = text.lines().next().unwrap_or_default();
        let id = first_line.strip_prefix("# runbook:").map(|id| id.trim().to_owned());
        Self { place, heading: heading.to_owned(), id, text, edits: Vec::new() }
    }

    /// Returns a copy without the commands that match `predicate`. A command includes its
    /// continuation lines. Empty lines replace it, so the other lines keep their numbers.
    ///
    /// # Errors
    /// [`MarkdownError::NothingToEdit`] if no command matches. `wanted` describes the command in
    /// that error.
    pub fn skip_line(
        &self,
        wanted: &str,
        predicate: impl Fn(&str) -> bool,
    ) -> Result<Self, MarkdownError> {
        self.edit(wanted, "left out", |command| {
            let line_count = command.matches('\n').count();
            predicate(command).then(|| "\n".repeat(line_count))
        })
    }

    /// Returns a copy with every `from` replaced by `to`, such as `<redis-pod>` by a pod's name.
    ///
    /// # Errors
    /// [`MarkdownError::NothingToEdit`] if the block does not contain `from`.
    pub fn replace(&self, from: &str, to: &str) -> Result<Self, MarkdownError> {
        let description = format!("`{from}` made `{to}` in");
        self.edit(from, &description, |command| {
            command.contains(from).then(|| command.replace(from, to))
        })
    }

    /// Returns a copy with the commands rewritten. `rewrite` returns the new text of a command, or
    /// `None` to leave it as it is.
    ///
    /// Each change adds a note to `edits`, in the form `FILE:LINE: DESCRIPTION: COMMAND`. If no
    /// command changes, the error says that `wanted` was not found.
    fn edit(
        &self,
        wanted: &str,
        description: &str,
        rewrite: impl Fn(&str) -> Option<String>,
    ) -> Result<Self, MarkdownError> {
        let file = self.place.file.display();
        let mut edited = Self { text: String::new(), ..self.clone() };
        let mut line = self.place.line;
        for command in split_commands(&self.text) {
            match rewrite(command) {
                Some(replacement) => {
                    edited.edits.push(format!("{file}:{line}: {description}: {}", command.trim()));
                    edited.text.push_str(&replacement);
                }
                None => edited.text.push_str(command),
            }
            line += u64::try_from(command.matches('\n').count()).unwrap_or_default();
        }

        let is_unchanged = edited.edits.len() == self.edits.len();
        if is_unchanged {
            return Err(MarkdownError::NothingToEdit {
                block: self.place.clone(),
                wanted: wanted.to_owned(),
            });
        }
        Ok(edited)
    }
}

/// Splits a script into lines, with their line endings. A line that ends in a backslash stays
/// joined to the next.
fn split_commands(text: &str) -> Vec<&str> {
    let mut commands = Vec::new();
    let mut start = 0;
    let mut end = 0;
    for line in text.split_inclusive('\n') {
        end += line.len();
        if !line.trim_end_matches('\n').ends_with('\\') {
            commands.push(&text[start..end]);
            start = end;
        }
    }
    if start < end {
        commands.push(&text[start..end]);
    }
    commands
}

impl Table {
    /// Returns the index of the column with this header.
    #[must_use]
    pub fn column(&self, name: &str) -> Option<usize> {
        self.header.iter().position(|cell| cell == name)
    }

    /// Appends a cell to the last row, or to the header if there is no row yet.
    fn push_cell(&mut self, cell: String) {
        match self.rows.last_mut() {
            Some(row) => row.cells.push(cell),
            None => self.header.push(cell),
        }
    }
}

impl Row {
    /// Returns the cell in this column, or an empty string if the row is too short.
    #[must_use]
    pub fn cell(&self, column: usize) -> &str {
        self.cells.get(column).map_or_default(String::as_str)
    }
}

/// Returns the location of the line that contains the byte at `offset`.
fn place_at(file: &Arc<PathBuf>, text: &str, offset: usize) -> Place {
    let line = 1 + text.bytes().take(offset).filter(|byte| *byte == b'\n').count();
    Place { file: Arc::clone(file), line: line as u64, column: 0 }
}

/// Consumes the events up to the end of the current heading, code block or cell, and returns its
/// text without mark-up.
fn element_text<'text>(events: &mut impl Iterator<Item = (Event<'text>, Range<usize>)>) -> String {
    let mut text = String::new();
    for (event, _) in events {
        match event {
            Event::Text(part) | Event::Code(part) | Event::InlineHtml(part) => text.push_str(&part),
            Event::SoftBreak | Event::HardBreak => text.push(' '),
            Event::End(TagEnd::Heading(_) | TagEnd::CodeBlock | TagEnd::TableCell) => break,
            _ => {}
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    const TEXT: &str = "# Redis\n\n```bash\nls\n```\n\n## Back up `it`\n\n1. first\n\n   \
                        ```bash\n   # runbook: backup\n   kubectl exec x -- \\\n     redis-cli \
                        --rdb /tmp/a\n   kubectl cp a b\n   ```\n\n```yaml\na: 1\n```\n\n| Server \
                        | Redis DB | Port |\n|---|---|---|\n| `postgres` | 0 | 8001 |\n| \
                        calculator | N/A |\n";

    fn document() -> Document {
        Document::parse(TEXT, Path::new("README.md"))
    }

    #[test]
    fn bash_blocks_have_their_place_heading_and_id() {
        let document = document();
        let summary: Vec<_> = document
            .blocks
            .iter()
            .map(|block| (block.place.line, block.heading.as_str(), block.id.as_deref()))
            .collect();
        assert_eq!(summary, [(4, "Redis", None), (12, "Back up it", Some("backup"))]);
        let backup = document.block("backup").expect("it is there");
        assert_eq!(
            backup.text,
            "# runbook: backup\nkubectl exec x -- \\\n  redis-cli --rdb /tmp/a\nkubectl cp a b\n"
        );
    }

    #[test]
    fn an_id_that_is_missing_or_twice_is_reported() {
        let missing = document().block("restore").expect_err("it is not there").to_string();
        assert_eq!(missing, "README.md has no block `# runbook: restore`; it has: backup");
        let twice = Document::parse(
            "```bash\n# runbook: a\n```\n```bash\n# runbook: a\n```\n",
            Path::new("x.md"),
        );
        assert_eq!(
            twice.block("a").expect_err("two").to_string(),
            "x.md:2 and x.md:5 are both `# runbook: a`; give one another id"
        );
    }

    #[test]
    fn a_command_left_out_is_said_and_moves_no_line() {
        let backup = document().block("backup").expect("it is there").clone();
        let mutant =
            backup.skip_line("redis-cli", |line| line.contains("redis-cli")).expect("one does");
        assert_eq!(mutant.text, "# runbook: backup\n\n\nkubectl cp a b\n");
        assert_eq!(
            mutant.edits,
            ["README.md:13: left out: kubectl exec x -- \\\n  redis-cli --rdb /tmp/a"]
        );
        let error =
            backup.skip_line("sleep", |line| line.contains("sleep")).expect_err("none does");
        assert_eq!(
            error.to_string(),
            "no command of the block at README.md:12 is the one to change: sleep"
        );
    }

    #[test]
    fn a_placeholder_is_replaced_and_said() {
        let edited = document().blocks[0].replace("ls", "ls -la").expect("it stands there");
        assert_eq!(
            (edited.text.as_str(), edited.edits.as_slice()),
            ("ls -la\n", &["README.md:4: `ls` made `ls -la` in: ls".to_owned()][..])
        );
    }

    #[test]
    fn a_table_is_read_as_data_with_its_lines() {
        let document = document();
        let table = document.table(&["Server", "Redis DB"]).expect("it is there");
        assert_eq!(table.place.line, 22);
        let database = table.column("Redis DB").expect("a column");
        let rows: Vec<_> = table
            .rows
            .iter()
            .map(|row| (row.place.line, row.cell(0), row.cell(database), row.cell(2)))
            .collect();
        assert_eq!(rows, [(24, "postgres", "0", "8001"), (25, "calculator", "N/A", "")]);
        assert!(document.table(&["Owner"]).is_none());
    }

    #[rstest]
    fn no_bytes_make_it_panic(
        #[values("", "```bash", "```bash\n", "|a|\n|-|", "# ", "\u{0}|`")] text: &str,
    ) {
        let document = Document::parse(text, Path::new("x"));
        assert!(document.blocks.len() <= 1 && document.tables.len() <= 1);
    }
}
