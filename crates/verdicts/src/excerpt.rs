//! Reads the line of a manifest that a reported problem points to, and removes its secrets so that
//! reports can quote it.

use redis_conformance_base::{redact::Redactor, text};
use redis_conformance_manifest::Place;
use std::{
    collections::HashMap,
    path::{Path, PathBuf},
    sync::Arc,
};

/// How many lines above the quoted one the redactor sees. They can mark a value as a password, as
/// `- auth-pass` and `- mymaster` do.
const CONTEXT_LINES: usize = 3;
/// The longest line that is quoted, in bytes. A longer line is generated, and of no use to a
/// reader.
const MAX_LINE_BYTES: usize = 2000;

/// Reads each file once, and redacts equal lines once. The redactor must know its secrets before
/// the first excerpt.
#[derive(Default)]
pub struct Excerpts {
    files: HashMap<Arc<PathBuf>, Vec<String>>,
    redacted: HashMap<String, String>,
}

impl Excerpts {
    /// Returns the redacted line at `place`. Returns `None` if the line cannot be read, if git
    /// ignores its file, or if it is part of a Secret or its generator, whose values YAML can fold
    /// so that the redactor misses them.
    pub fn read(&mut self, place: &Place, redactor: &Redactor) -> Option<String> {
        let index = usize::try_from(place.line).ok()?.checked_sub(1)?;
        // Reading a pipe a second time would block.
        if !place.file.is_file() || redactor.is_private_file(&place.file) {
            return None;
        }

        let lines =
            self.files.entry(Arc::clone(&place.file)).or_insert_with(|| read_lines(&place.file));
        let text = with_context(lines, index)?;
        let redacted =
            self.redacted.entry(text).or_insert_with_key(|text| redactor.redact_source(text));
        redacted.lines().next_back().map(str::to_owned)
    }
}

/// Returns no lines if the file cannot be read.
fn read_lines(path: &Path) -> Vec<String> {
    text::read_searchable(path).lines().map(str::to_owned).collect()
}

/// Returns the line at `index` after its context, or `None` if the line must not be quoted.
fn with_context(lines: &[String], index: usize) -> Option<String> {
    let line = lines.get(index)?;
    let is_readable = !line.trim().is_empty() && line.len() <= MAX_LINE_BYTES;
    // `literals` holds the values of a Kustomize `secretGenerator`.
    if !is_readable || line.contains("literals") || is_in_secret(lines, index) {
        return None;
    }
    Some(lines[index.saturating_sub(CONTEXT_LINES)..=index].join("\n"))
}

/// Whether the YAML document around the line at `index` is a Secret.
fn is_in_secret(lines: &[String], index: usize) -> bool {
    let in_document = |line: &&String| !line.starts_with("---");
    let above = lines[..index].iter().rev().take_while(in_document);
    let below = lines[index..].iter().take_while(in_document);
    above.chain(below).any(|line| {
        line.contains("Secret") && line.replace([' ', '"', '\''], "").contains("kind:Secret")
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use std::fs;

    #[rstest]
    #[case::known("a: b\nargs: [start.sh, hunter22]\n", 2, Some("args: [start.sh, [redacted]]"))]
    #[case::comment(
        "args: [] # --requirepass former99\n",
        1,
        Some("args: [] # --requirepass [redacted]")
    )]
    #[case::secret("data:\n  a: YQ==\nkind: Secret\n", 2, None)]
    #[case::after_a_secret("kind: Secret\n---\nkind: Pod\n", 3, Some("kind: Pod"))]
    #[case::generator("secretGenerator: [{name: a, literals: [b=c]}]\n", 1, None)]
    #[case::no_line("a: b\n", 0, None)]
    #[case::past_the_end("a: b\n", 2, None)]
    fn an_excerpt_has_no_secret(
        #[case] text: &str,
        #[case] line: u64,
        #[case] expected: Option<&str>,
    ) {
        let file = tempfile::NamedTempFile::new().expect("a file");
        fs::write(&file, text).expect("written");
        let redactor = Redactor::default();
        redactor.secret(b"hunter22");
        assert_eq!(
            Excerpts::default()
                .read(&Place { line, ..Place::of_file(&file) }, &redactor)
                .as_deref(),
            expected
        );
    }
}
