//! Words and texts that remember where they are written. A text, such as the content of a file,
//! may have alternatives that depend on the branches of a script.

use crate::unresolved::mark_unresolved;
use std::{path::PathBuf, sync::Arc};

/// Alternatives beyond this weight are replaced by an unresolved line.
const MAX_WEIGHT_OF_ALTERNATIVES: usize = 256 << 10;
/// Alternatives that are nested deeper are replaced by an unresolved line.
const MAX_DEPTH_OF_ALTERNATIVES: usize = 24;

/// A location in a source file. Lines and columns are counted from 1, and are 0 if unknown.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Location {
    pub file: Arc<PathBuf>,
    pub line: u64,
    pub column: u64,
}

impl Location {
    pub(crate) fn line_above(&self) -> Self {
        Self { line: self.line.saturating_sub(1), ..self.clone() }
    }

    pub(crate) fn lines_below(&self, lines: usize) -> Self {
        Self { line: self.line + lines as u64, ..self.clone() }
    }
}

/// A word after its expansion. It may have unresolved parts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Word {
    pub text: String,
    pub location: Location,
}

impl Word {
    pub(crate) fn new(text: impl Into<String>, location: &Location) -> Self {
        Self { text: text.into(), location: location.clone() }
    }
}

impl AsRef<str> for Word {
    fn as_ref(&self) -> &str {
        &self.text
    }
}

/// The content of a file or a pipe. No line is split between two pieces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Text(Vec<Arc<Piece>>);

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Piece {
    /// Lines, with the location of the line above the first.
    Lines(String, Location),
    /// One of two texts, and only the running script decides which.
    Either([Text; 2]),
}

impl Piece {
    fn ends_its_line(&self) -> bool {
        match self {
            Self::Lines(text, _) => text.ends_with('\n'),
            Self::Either(texts) => texts.iter().all(Text::ends_its_line),
        }
    }
}

impl Text {
    pub fn new(text: impl Into<String>, line_above: Location) -> Self {
        let text = text.into();
        if text.is_empty() {
            return Self::default();
        }
        Self(vec![Arc::new(Piece::Lines(text, line_above))])
    }

    /// Returns one unresolved line, which stands for any text that the command at `location` gives.
    pub(crate) fn unknown(command: &str, location: &Location) -> Self {
        Self::new(mark_unresolved(&format!("({command})")) + "\n", location.line_above())
    }

    pub fn pieces(&self) -> impl Iterator<Item = &Piece> {
        self.0.iter().map(Arc::as_ref)
    }

    /// Returns the lines of all alternatives, in the pieces in which they were written.
    pub fn all_lines(&self) -> Vec<(&str, &Location)> {
        let mut lines = Vec::new();
        for piece in self.pieces() {
            match piece {
                Piece::Lines(text, line_above) => lines.push((text.as_str(), line_above)),
                Piece::Either(texts) => lines.extend(texts.iter().flat_map(Self::all_lines)),
            }
        }
        lines
    }

    /// Returns the text, or `None` if it has alternatives.
    pub fn certain(&self) -> Option<String> {
        self.pieces()
            .map(|piece| match piece {
                Piece::Lines(text, _) => Some(text.as_str()),
                Piece::Either(_) => None,
            })
            .collect()
    }

    /// Returns the bytes that a reader of the text has to handle.
    pub(crate) fn weight(&self) -> usize {
        let weight_of = |piece: &Piece| match piece {
            Piece::Lines(text, _) => text.len(),
            Piece::Either(texts) => texts.iter().map(Self::weight).sum(),
        };
        self.pieces().map(|piece| size_of::<Piece>() + weight_of(piece)).sum()
    }

    fn depth(&self) -> usize {
        let depth_of = |piece: &Piece| match piece {
            Piece::Lines(..) => 0,
            Piece::Either([first, second]) => 1 + first.depth().max(second.depth()),
        };
        self.pieces().map(depth_of).max().unwrap_or_default()
    }

    fn ends_its_line(&self) -> bool {
        self.0.last().is_none_or(|piece| piece.ends_its_line())
    }

    pub fn append(&mut self, other: &Self) {
        for piece in &other.0 {
            self.push(piece);
        }
    }

    /// Adds a line break if the text ends without one.
    pub fn end_line(&mut self) {
        if !self.ends_its_line() {
            self.append(&Self::new("\n", Location::default()));
        }
    }

    fn push(&mut self, piece: &Arc<Piece>) {
        let Some(mut open) = self.0.pop_if(|last| !last.ends_its_line()) else {
            return self.0.push(Arc::clone(piece));
        };

        if let (Piece::Lines(text, _), Piece::Lines(more, line_above)) =
            (Arc::make_mut(&mut open), piece.as_ref())
        {
            let (first_line, rest) = more.split_at(more.find('\n').map_or(more.len(), |it| it + 1));
            text.push_str(first_line);
            self.0.push(open);
            return self.0.extend(Self::new(rest, line_above.lines_below(1)).0);
        }

        let (open, next) = (Self(vec![open]), Self(vec![Arc::clone(piece)]));
        let [first, second] = match (open.0[0].as_ref(), piece.as_ref()) {
            (Piece::Either(texts), _) => texts.each_ref().map(|text| text.followed_by(&next)),
            (_, Piece::Either(texts)) => texts.each_ref().map(|text| open.followed_by(text)),
            _ => return,
        };
        self.0.extend(Self::either(&first, &second).0);
    }

    pub(crate) fn followed_by(&self, other: &Self) -> Self {
        let mut text = self.clone();
        text.append(other);
        text
    }

    /// Returns the text that is one of the two. Their common beginning stays certain.
    pub fn either(first: &Self, second: &Self) -> Self {
        let common = first.0.iter().zip(&second.0).take_while(|(one, other)| one == other).count();
        let mut pieces = first.0[..common].to_vec();
        if common == first.0.len().max(second.0.len()) {
            return Self(pieces);
        }

        let rests = [first, second].map(|text| Self(text.0[common..].to_vec()));
        let rest = Self(vec![Arc::new(Piece::Either(rests))]);
        let is_too_large =
            rest.weight() > MAX_WEIGHT_OF_ALTERNATIVES || rest.depth() > MAX_DEPTH_OF_ALTERNATIVES;
        if is_too_large && let Some((_, line_above)) = rest.all_lines().last() {
            pieces.extend(Self::unknown("…", &line_above.lines_below(1)).0);
        } else {
            pieces.extend(rest.0);
        }
        Self(pieces)
    }

    /// Returns the text with each piece of lines replaced by what `edit` makes of it.
    pub(crate) fn map(&self, edit: &mut impl FnMut(&str) -> String) -> Self {
        let mut edited = Self::default();
        for piece in self.pieces() {
            edited.append(&match piece {
                Piece::Lines(text, line_above) => Self::new(edit(text), line_above.clone()),
                Piece::Either([first, second]) => Self::either(&first.map(edit), &second.map(edit)),
            });
        }
        edited
    }
}

/// Turns `\n` and `\t` into a line break and a tab.
pub(crate) fn unescape(text: &str) -> String {
    text.replace("\\n", "\n").replace("\\t", "\t")
}
