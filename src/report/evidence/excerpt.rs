//! Reads the source line of a finding and removes its secrets.

use crate::{base::redact::Redactor, manifest::Place};
use std::{collections::HashMap, fs, path::PathBuf, sync::Arc};

/// Lines above that can mark a value as a password: `- auth-pass`, `- mymaster`.
const CONTEXT: usize = 3;
/// A longer line is generated, and of no use to a reader.
const LONGEST: usize = 2000;

/// Reads each file once, and redacts equal lines once. The redactor must know its secrets before
/// the first excerpt.
#[derive(Default)]
pub(crate) struct Excerpts {
    files: HashMap<Arc<PathBuf>, Vec<String>>,
    redacted: HashMap<String, String>,
}

impl Excerpts {
    /// `None` if the line cannot be read or is part of a Secret or its generator, whose values YAML
    /// can fold beyond recognition.
    pub(crate) fn read(&mut self, place: &Place, redactor: &Redactor) -> Option<String> {
        // Reading a pipe a second time would block.
        let index =
            usize::try_from(place.line).ok()?.checked_sub(1).filter(|_| place.file.is_file())?;
        let read = || {
            fs::read_to_string(&*place.file)
                .unwrap_or_default()
                .lines()
                .map(str::to_owned)
                .collect()
        };
        let text =
            with_context(self.files.entry(Arc::clone(&place.file)).or_insert_with(read), index)?;
        self.redacted
            .entry(text)
            .or_insert_with_key(|text| redactor.source(text))
            .lines()
            .next_back()
            .map(str::to_owned)
    }
}

fn with_context(lines: &[String], index: usize) -> Option<String> {
    lines.get(index).filter(|line| {
        !line.trim().is_empty() && line.len() <= LONGEST && !line.contains("literals")
    })?;
    let in_document = |line: &&String| !line.starts_with("---");
    let mut document = lines[..index]
        .iter()
        .rev()
        .take_while(in_document)
        .chain(lines[index..].iter().take_while(in_document));
    if document.any(|line| {
        line.contains("Secret") && line.replace([' ', '"', '\''], "").contains("kind:Secret")
    }) {
        return None;
    }
    Some(lines[index.saturating_sub(CONTEXT)..=index].join("\n"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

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
