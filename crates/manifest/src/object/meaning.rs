//! Reduces a file to the content that matters, so that two versions compare equal if they differ
//! only in comments or layout.

use super::{files, yaml};
use redis_conformance_base::{root::BaseFolder, text};
use std::{fs, path::Path, sync::Arc};

/// The extensions of languages in which `//` starts a comment.
const SLASH_COMMENT_EXTENSIONS: [&str; 5] = ["tf", "tfvars", "jsonnet", "libsonnet", "cue"];

/// Returns the content of a file without its comments and, for YAML, without its layout.
///
/// A file that cannot be read as text is returned as it is. Returns `None` if there is no such
/// file.
pub fn significant_content(file: &Path) -> Option<Vec<u8>> {
    let Ok(bytes) = files::read_bytes(file, BaseFolder::CURRENT) else {
        return fs::read(file).ok();
    };
    let is_yaml = files::is_manifest_name(file);
    // A pod may read any other file, so its encoding and its byte-order mark count.
    let decoded =
        if is_yaml { text::decode(&bytes).ok() } else { String::from_utf8(bytes.clone()).ok() };
    let Some(mut text) = decoded else { return Some(bytes) };

    if has_slash_comments(file) {
        text = without_lines(&text, |line| line.trim_start().starts_with("//"));
    }
    Some(significant_text(&text, is_yaml).into_bytes())
}

fn has_slash_comments(file: &Path) -> bool {
    let Some(extension) = file.extension() else { return false };
    SLASH_COMMENT_EXTENSIONS.iter().any(|known| extension == *known)
}

fn significant_text(text: &str, is_yaml: bool) -> String {
    // A template is not parsed, because its actions also run inside YAML comments.
    if is_yaml
        && !text.contains("{{")
        && let Some(json) = canonical_json(text)
    {
        return json;
    }
    without_lines(text, is_blank_or_comment)
}

/// Returns the YAML documents as JSON with sorted keys, or `None` if the text is not valid YAML.
fn canonical_json(text: &str) -> Option<String> {
    let (documents, _notes) = yaml::read(text, &Arc::default()).ok()?;
    let mut canonical = String::new();
    for mut document in documents {
        document.json.sort_all_objects();
        canonical.push_str(&document.json.to_string());
    }
    Some(canonical)
}

/// Whether the line is blank or a `#` comment. A shebang, or a line with a template action (`{{`),
/// does not count as a comment.
fn is_blank_or_comment(line: &str) -> bool {
    let line = line.trim();
    let is_comment = line.starts_with('#') && !line.starts_with("#!") && !line.contains("{{");
    line.is_empty() || is_comment
}

fn without_lines(text: &str, is_unwanted: impl Fn(&str) -> bool) -> String {
    text.lines().filter(|line| !is_unwanted(line)).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{prelude::*, sample::subsequence};

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn a_value_changes_the_meaning_and_a_comment_does_not(
            lines in subsequence(&["a: 1", "b: [", "c: {{ .c }}", "d:", "  e: '#'", "F=1"][..], 0..6),
            is_yaml: bool,
        ) {
            let of = |first: &str| significant_text(&format!("{first}\n{}\n", lines.join("\n")), is_yaml);
            prop_assert_eq!(of("x: 1"), of("# note\n\nx: 1"));
            prop_assert_ne!(of("x: 1"), of("x: 2"));
            prop_assert_ne!(of("x: 1"), of("x: 1\n# {{ if .x }}"));
        }
    }
}
