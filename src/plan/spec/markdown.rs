//! Reads a user's Markdown document into sections, each with its heading and line.

use crate::manifest::Place;
use anyhow::{Context as _, ensure};
use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag};
use std::{
    collections::HashMap,
    fs,
    ops::Range,
    path::{Path, PathBuf},
};

/// The HTML report holds the whole text.
const MOST_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub(crate) struct Markdown {
    pub(crate) path: PathBuf,
    /// The text before the first heading.
    pub(crate) preamble: String,
    pub(crate) sections: Vec<Section>,
    by_key: HashMap<String, Vec<usize>>,
}

#[derive(Debug)]
pub(crate) struct Section {
    pub(crate) heading: String,
    pub(crate) level: HeadingLevel,
    pub(crate) place: Place,
    /// The index of the section that it is part of.
    pub(crate) parent: Option<usize>,
    /// The text up to the next heading of any level.
    pub(crate) body: String,
    /// The ids of the guarantees that cite it.
    pub(crate) guarantees: Vec<String>,
}

impl Markdown {
    pub(crate) fn read(path: &Path) -> anyhow::Result<Self> {
        let name = path.display();
        ensure!(path.exists(), "the document {name} does not exist; name a Markdown file");
        ensure!(path.is_file(), "the document {name} is not a file; name each Markdown file");
        let unreadable = || format!("the document {name} cannot be read");
        let size = path.metadata().with_context(unreadable)?.len();
        ensure!(
            size <= MOST_BYTES,
            "the document {name} is too large: it has {size} bytes, and the limit is 1 MiB; split \
             it"
        );
        let text = String::from_utf8(fs::read(path).with_context(unreadable)?);
        let text = text.with_context(|| {
            format!("the document {name} is not UTF-8 text; save it as Markdown in UTF-8")
        })?;
        let document = Self::parse(text.trim_start_matches('\u{feff}'), path);
        ensure!(
            !document.sections.is_empty(),
            "the document {name} has no heading; begin each section with a line such as `## \
             Backup`"
        );
        Ok(document)
    }

    fn parse(text: &str, path: &Path) -> Self {
        let (headings, mut place, mut counted) =
            (headings(text), Place { line: 1, ..Place::of_file(path) }, 0);
        let start =
            |index: usize| headings.get(index).map_or(text.len(), |(.., range)| range.start);
        let mut document = Self {
            path: path.into(),
            preamble: text[..start(0)].into(),
            sections: Vec::new(),
            by_key: HashMap::new(),
        };
        for (index, (heading, level, range)) in headings.iter().cloned().enumerate() {
            place.line += text[counted..range.start].matches('\n').count() as u64;
            counted = range.start;
            let parent = document
                .lineage(index.checked_sub(1))
                .find(|above| document.sections[*above].level < level);
            let body = text[range.end..start(index + 1)].to_owned();
            document.by_key.entry(key(&heading)).or_default().push(index);
            document.sections.push(Section {
                heading,
                level,
                place: place.clone(),
                parent,
                body,
                guarantees: Vec::new(),
            });
        }
        document
    }

    /// A section and those that it is part of, the nearest first.
    pub(crate) fn lineage(&self, index: Option<usize>) -> impl Iterator<Item = usize> {
        std::iter::successors(index, |index| self.sections[*index].parent)
    }

    /// Whether this heading is the first, and the next one is below it.
    pub(crate) fn is_title(&self, index: usize) -> bool {
        index == 0 && self.sections.get(1).is_none_or(|second| second.parent.is_some())
    }

    /// The section or its nearest parent, if a guarantee cites it. The title of the whole document
    /// covers only its own text.
    pub(crate) fn covering(&self, index: usize) -> Option<&Section> {
        let spans_all = |above: usize| {
            above == 0 && self.lineage(self.sections.len().checked_sub(1)).any(|top| top == 0)
        };
        let candidates =
            self.lineage(Some(index)).filter(|above| *above == index || !spans_all(*above));
        candidates.map(|index| &self.sections[index]).find(|section| !section.guarantees.is_empty())
    }

    /// Whether a section has text of its own that no guarantee covers.
    pub(crate) fn is_uncovered(&self, index: usize) -> bool {
        self.covering(index).is_none() && !self.sections[index].body.trim().is_empty()
    }

    /// Whether this is the end of its path or a part of its first heading.
    pub(crate) fn has_title(&self, title: &str) -> bool {
        self.path.ends_with(title)
            || self.sections.first().is_some_and(|first| key(&first.heading).contains(&key(title)))
    }

    /// The sections that `Backup` or `Operations > Backup` can mean. Exact headings win over
    /// similar ones.
    pub(crate) fn find(&self, cited: &str) -> Vec<usize> {
        let named = |heading: &str| self.by_key.get(&key(heading)).cloned().unwrap_or_default();
        let (mut found, mut heading) = (named(cited), cited);
        if let Some((parent, own)) = cited.rsplit_once(" > ").filter(|_| found.is_empty()) {
            let parents = self.find(parent);
            (found, heading) = (named(own), own);
            found.retain(|index| {
                self.lineage(self.sections[*index].parent)
                    .any(|above| parents.binary_search(&above).is_ok())
            });
        }
        let exact: Vec<usize> = found
            .iter()
            .copied()
            .filter(|index| self.sections[*index].heading == heading)
            .collect();
        if exact.is_empty() { found } else { exact }
    }
}

/// The headings outside lists, quotes and code.
fn headings(text: &str) -> Vec<(String, HeadingLevel, Range<usize>)> {
    let (mut found, mut depth) = (Vec::<(String, HeadingLevel, Range<usize>)>::new(), 0);
    let mut options = Options::ENABLE_TABLES | Options::ENABLE_HEADING_ATTRIBUTES;
    options.set(Options::ENABLE_YAML_STYLE_METADATA_BLOCKS, text.starts_with("---"));
    for (event, range) in Parser::new_ext(text, options).into_offset_iter() {
        let open = found.last_mut().filter(|(.., whole)| whole.contains(&range.start));
        match (event, open) {
            (Event::Text(part) | Event::Code(part), Some((heading, ..))) => heading.push_str(&part),
            (Event::Start(tag), _) => {
                if let (Tag::Heading { level, .. }, 0) = (tag, depth) {
                    found.push((String::new(), level, range));
                }
                depth += 1;
            }
            (Event::End(_), _) => depth -= 1,
            _ => {}
        }
    }
    found
}

/// A heading without its number, case, punctuation and emoji.
fn key(heading: &str) -> String {
    let words = heading.trim_start_matches(|letter: char| !letter.is_alphabetic());
    if words.is_empty() {
        heading.to_owned()
    } else {
        words.to_lowercase().replace(|letter: char| !letter.is_alphanumeric(), "")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case::numbered("Daily work", &[5])]
    #[case::repeated("Backup", &[6, 12])]
    #[case::with_its_parent("Audit > Backup", &[12])]
    #[case::exact("1. Backup", &[13])]
    #[case::in_code("Comment", &[])]
    #[case::front_matter("title: x", &[])]
    fn a_heading_is_found_at_its_line(
        #[case] cited: &str,
        #[case] lines: &[u64],
        #[values("\n", "\r\n")] end: &str,
    ) {
        let text = "---\ntitle: x\n---\n# Till\n## 2. ✅ Daily `Work`\n### Backup\n```\n# \
                    Comment\n```\nAudit\n---\n### Backup\n## 1. Backup";
        let document = Markdown::parse(&text.replace('\n', end), Path::new("a.md"));
        assert_eq!(
            document
                .find(cited)
                .into_iter()
                .map(|index| document.sections[index].place.line)
                .collect::<Vec<_>>(),
            lines
        );
    }

    #[rstest::rstest]
    #[case::title("# Redis\na\n## Access\nb", true)]
    #[case::first_chapter("# Redis\na\n## Access\nb\n# Shop", false)]
    fn a_title_does_not_cover_its_sections(#[case] text: &str, #[case] is_uncovered: bool) {
        let mut document = Markdown::parse(text, Path::new("a.md"));
        document.sections[0].guarantees.push("A-1".into());
        assert_eq!([document.is_uncovered(0), document.is_uncovered(1)], [false, is_uncovered]);
    }

    proptest::proptest! {
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn every_section_is_found_by_its_own_heading(text in "(#{1,3} |[aé1>`*| -]|---|\r?\n){0,40}") {
            let document = Markdown::parse(&text, Path::new("a.md"));
            for (index, section) in document.sections.iter().enumerate() {
                assert!(document.find(&section.heading).contains(&index) && section.place.line <= text.lines().count() as u64);
            }
        }
    }
}
