//! Reads a user's Markdown document into sections, each with its heading and line.
//!
//! A guarantee can cite a section, such as `Backup`, as the source of its promise. A section is
//! "covered" if a guarantee cites it or a section that contains it.

use anyhow::{Context as _, ensure};
use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag};
use redis_conformance_base::text;
use redis_conformance_manifest::Place;
use std::{
    collections::HashMap,
    ops::Range,
    path::{Path, PathBuf},
};

/// The size limit of a document, because the HTML report includes its whole text.
const MAX_BYTES: u64 = 1 << 20;

#[derive(Debug)]
pub struct Markdown {
    pub path: PathBuf,
    /// The text before the first heading.
    pub preamble: String,
    pub sections: Vec<Section>,
    /// The indexes of the sections, by their normalized heading.
    by_normalized_heading: HashMap<String, Vec<usize>>,
}

#[derive(Debug)]
pub struct Section {
    pub heading: String,
    pub level: HeadingLevel,
    pub place: Place,
    /// The index of the section that it is part of.
    pub(crate) parent: Option<usize>,
    /// The text up to the next heading of any level.
    pub body: String,
    /// The ids of the guarantees that cite it.
    pub guarantees: Vec<String>,
}

impl Markdown {
    pub fn read(path: &Path) -> anyhow::Result<Self> {
        let name = path.display();
        ensure!(path.exists(), "the document {name} does not exist; name a Markdown file");
        ensure!(path.is_file(), "the document {name} is not a file; name each Markdown file");

        let unreadable = || format!("the document {name} cannot be read");
        let size = path.metadata().with_context(unreadable)?.len();
        ensure!(
            size <= MAX_BYTES,
            "the document {name} is too large: it has {size} bytes, and the limit is 1 MiB; split \
             it"
        );

        let document = Self::parse(&text::read(path).with_context(unreadable)?, path);
        ensure!(
            !document.sections.is_empty(),
            "the document {name} has no heading; begin each section with a line such as `## \
             Backup`"
        );
        Ok(document)
    }

    fn parse(text: &str, path: &Path) -> Self {
        let headings = headings(text);
        let heading_start =
            |index: usize| headings.get(index).map_or(text.len(), |heading| heading.range.start);
        let mut document = Self {
            path: path.into(),
            preamble: text[..heading_start(0)].into(),
            sections: Vec::new(),
            by_normalized_heading: HashMap::new(),
        };

        let mut place = Place { line: 1, ..Place::of_file(path) };
        let mut previous_heading_start = 0;
        for (index, MarkdownHeading { title: heading, level, range }) in
            headings.iter().cloned().enumerate()
        {
            place.line += text[previous_heading_start..range.start].matches('\n').count() as u64;
            previous_heading_start = range.start;

            // The parent is the nearest earlier section with fewer `#` in its heading.
            let previous_section = index.checked_sub(1);
            let parent = document
                .self_and_ancestors(previous_section)
                .find(|ancestor| document.sections[*ancestor].level < level);
            let body = text[range.end..heading_start(index + 1)].to_owned();
            document.by_normalized_heading.entry(normalized(&heading)).or_default().push(index);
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

    /// Returns the index of a section and those of its ancestors, the nearest first. `None` gives
    /// no indexes.
    pub fn self_and_ancestors(&self, index: Option<usize>) -> impl Iterator<Item = usize> {
        std::iter::successors(index, |index| self.sections[*index].parent)
    }

    /// Whether the section with this index is the document's title: it is the first, and the next
    /// one, if there is one, is a subsection of it.
    pub fn is_title(&self, index: usize) -> bool {
        index == 0 && self.sections.get(1).is_none_or(|second| second.parent.is_some())
    }

    /// Returns the section itself or its nearest ancestor that a guarantee cites, if any.
    ///
    /// A first section that contains all others, such as `# Redis` above `## Access`, covers only
    /// its own text. Otherwise one citation of it would cover the whole document.
    pub fn covering_section(&self, index: usize) -> Option<&Section> {
        let candidates = self
            .self_and_ancestors(Some(index))
            .filter(|ancestor| *ancestor == index || !self.contains_all_sections(*ancestor));
        candidates.map(|index| &self.sections[index]).find(|section| !section.guarantees.is_empty())
    }

    /// Whether this is the first section, and all others are part of it.
    fn contains_all_sections(&self, index: usize) -> bool {
        let last = self.sections.len().checked_sub(1);
        index == 0 && self.self_and_ancestors(last).any(|ancestor| ancestor == 0)
    }

    /// Whether a section has text of its own that no guarantee covers.
    pub fn is_uncovered(&self, index: usize) -> bool {
        self.covering_section(index).is_none() && !self.sections[index].body.trim().is_empty()
    }

    /// Whether `title` is the end of the document's path or a part of its first heading.
    pub fn is_known_as(&self, title: &str) -> bool {
        self.path.ends_with(title)
            || self
                .sections
                .first()
                .is_some_and(|first| normalized(&first.heading).contains(&normalized(title)))
    }

    /// Returns the indexes of the sections that a citation such as `Backup` or
    /// `Operations > Backup` can mean.
    ///
    /// Headings are compared without their number, case and punctuation, so `Backup` also finds
    /// `1. Backup`. But if some headings match exactly, only those are returned.
    pub fn find(&self, cited: &str) -> Vec<usize> {
        let mut heading = cited;
        let mut similar = self.sections_named_like(cited);
        // A heading may itself contain ` > `, so the citation is split only if the whole is not
        // found.
        if similar.is_empty()
            && let Some((parent, child)) = cited.rsplit_once(" > ")
        {
            let parents = self.find(parent);
            heading = child;
            similar = self.sections_named_like(child);
            similar.retain(|index| self.is_below_any(*index, &parents));
        }

        let exact: Vec<usize> = similar
            .iter()
            .copied()
            .filter(|index| self.sections[*index].heading == heading)
            .collect();
        if exact.is_empty() { similar } else { exact }
    }

    fn sections_named_like(&self, heading: &str) -> Vec<usize> {
        self.by_normalized_heading.get(&normalized(heading)).cloned().unwrap_or_default()
    }

    fn is_below_any(&self, index: usize, sorted_parents: &[usize]) -> bool {
        let mut ancestors = self.self_and_ancestors(self.sections[index].parent);
        ancestors.any(|ancestor| sorted_parents.binary_search(&ancestor).is_ok())
    }
}

#[derive(Clone)]
struct MarkdownHeading {
    title: String,
    level: HeadingLevel,
    /// The bytes of the heading in the document, with its markup.
    range: Range<usize>,
}

/// Returns the headings outside lists, quotes and code.
fn headings(text: &str) -> Vec<MarkdownHeading> {
    let mut options = Options::ENABLE_TABLES | Options::ENABLE_HEADING_ATTRIBUTES;
    options.set(Options::ENABLE_YAML_STYLE_METADATA_BLOCKS, text.starts_with("---"));

    let mut headings: Vec<MarkdownHeading> = Vec::new();
    // The number of open elements. A heading inside a list or a quote starts at a depth above 0.
    let mut depth = 0;
    for (event, range) in Parser::new_ext(text, options).into_offset_iter() {
        match event {
            Event::Text(part) | Event::Code(part) => {
                if let Some(heading) = headings.last_mut()
                    && heading.range.contains(&range.start)
                {
                    heading.title.push_str(&part);
                }
            }
            Event::Start(tag) => {
                if depth == 0
                    && let Tag::Heading { level, .. } = tag
                {
                    headings.push(MarkdownHeading { title: String::new(), level, range });
                }
                depth += 1;
            }
            Event::End(_) => depth -= 1,
            _ => {}
        }
    }
    headings
}

/// Returns a heading without its number, case, spaces, punctuation and emoji: `2. Daily work!`
/// becomes `dailywork`. A heading without any letter is returned as it is.
fn normalized(heading: &str) -> String {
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
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn every_section_is_found_by_its_own_heading(text in "(#{1,3} |[aé1>`*| -]|---|\r?\n){0,40}") {
            let document = Markdown::parse(&text, Path::new("a.md"));
            for (index, section) in document.sections.iter().enumerate() {
                assert!(document.find(&section.heading).contains(&index) && section.place.line <= text.lines().count() as u64);
            }
        }
    }
}
