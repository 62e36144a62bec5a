//! What a file says, whatever its comments and layout.

use super::{files, yaml};
use crate::base::root::Root;
use std::{fs, path::Path, sync::Arc};

/// The content of a file without its comments and, for YAML, its layout; `None` if there is no such
/// file.
pub(crate) fn meaning(file: &Path) -> Option<Vec<u8>> {
    let has_slashes = file.extension().is_some_and(|own| {
        ["tf", "tfvars", "jsonnet", "libsonnet", "cue"].iter().any(|known| own == *known)
    });
    let code = |text: String| {
        text.lines()
            .filter(|line| !line.trim_start().starts_with("//"))
            .collect::<Vec<_>>()
            .join("\n")
    };
    let text = files::read_text(file, Root::CURRENT)
        .ok()
        .map(|text| if has_slashes { code(text) } else { text });
    text.map(|text| meaning_of_text(&text, files::is_manifest_name(file)).into_bytes())
        .or_else(|| fs::read(file).ok())
}

fn meaning_of_text(text: &str, is_yaml: bool) -> String {
    // A template acts in comments too.
    if let Some(Ok((mut documents, _))) =
        (is_yaml && !text.contains("{{")).then(|| yaml::read(text, &Arc::default()))
    {
        documents.iter_mut().for_each(|document| document.json.sort_all_objects());
        return documents.iter().map(|document| document.json.to_string()).collect();
    }
    let is_comment = |line: &str| {
        line.is_empty() || line.starts_with('#') && !line.starts_with("#!") && !line.contains("{{")
    };
    text.lines().filter(|line| !is_comment(line.trim())).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{prelude::*, sample::subsequence};

    proptest! {
        #![proptest_config(crate::seeded(128))]

        #[test]
        fn a_value_changes_the_meaning_and_a_comment_does_not(
            lines in subsequence(&["a: 1", "b: [", "c: {{ .c }}", "d:", "  e: '#'", "F=1"][..], 0..6),
            is_yaml: bool,
        ) {
            let of = |first: &str| meaning_of_text(&format!("{first}\n{}\n", lines.join("\n")), is_yaml);
            prop_assert_eq!(of("x: 1"), of("# note\n\nx: 1"));
            prop_assert_ne!(of("x: 1"), of("x: 2"));
            prop_assert_ne!(of("x: 1"), of("x: 1\n# {{ if .x }}"));
        }
    }
}
