//! Reads files with the patterns of `.gitignore`.

use crate::{
    base::{
        glob::{LONGEST_PATTERN, literal_braces},
        redact::names::{CREDENTIALS, Kind, mentions},
        root::{Root, Under as _},
    },
    manifest::object::{files, git},
};
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// Follows the name of such a file of secrets in a remark.
pub(super) const LEFT_OUT: &str = "is missing and git ignores it; the secrets in it get stand-ins";

/// The patterns of each file that has been read.
#[derive(Default)]
pub(super) struct Ignore(BTreeMap<PathBuf, Vec<Gitignore>>);

impl Ignore {
    /// Whether these files, the outermost first, leave a real path out.
    pub(super) fn ignores(&mut self, lists: &[PathBuf], path: &Path, root: &Root) -> bool {
        let verdict = |file: &PathBuf| {
            let below = path.strip_prefix(root.real(&file.with_file_name(""))).ok()?;
            let read = |file: &PathBuf| {
                files::read_text(file, root).map(|text| parse(&text)).unwrap_or_default()
            };
            last_match(self.0.entry(file.clone()).or_insert_with_key(read), below)
        };
        lists.iter().rev().find_map(verdict).unwrap_or(false)
    }
}

/// The nearest real folder above a missing file, and the file below that.
fn located(file: &Path, root: &Root) -> Option<(PathBuf, PathBuf)> {
    let file = files::normal(&std::path::absolute(file.under(root)).ok()?);
    let folder = file.ancestors().find(|above| above.is_dir())?;
    Some((root.real(folder), root.real(folder).join(file.strip_prefix(folder).ok()?)))
}

/// The `.gitignore` files that apply to a missing file, the outermost first.
pub(super) fn gitignores(file: &Path, root: &Root) -> Vec<PathBuf> {
    let above = |folder: &PathBuf| {
        folder.parent().filter(|_| !folder.join(".git").exists()).map(Path::to_owned)
    };
    let folders: Vec<PathBuf> =
        std::iter::successors(located(file, root).map(|(folder, _)| folder), above).collect();
    folders
        .iter()
        .rev()
        .map(|folder| folder.join(".gitignore"))
        .filter(|list| list.is_file())
        .collect()
}

/// Whether a file that `folder` needs is missing because git ignores it.
pub(super) fn is_left_out(folder: &Path, file: &Path, root: &Root) -> bool {
    !file.under(root).exists() && is_ignored(folder, file, root)
}

/// Whether git ignores a file, and not the `folder` that needs it. Git cannot be asked in the
/// copies of `gate` and `fix`.
pub(super) fn is_ignored(folder: &Path, file: &Path, root: &Root) -> bool {
    let Some((_, whole)) = located(file, root) else { return false };
    let (lists, mut ignore, folder) =
        (gitignores(file, root), Ignore::default(), root.real(folder));
    ignore.ignores(&lists, &whole, root) && !ignore.ignores(&lists, &folder, root)
        || git::ignores(&folder, &whole)
}

/// Whether the name of a file says that it holds secrets.
pub(super) fn names_secrets(name: &str) -> bool {
    let (folder, file) = name.rsplit_once('/').unwrap_or(("", name));
    mentions(file, CREDENTIALS)
        || file.split('.').any(|part| part == "env")
        || mentions(folder.rsplit('/').next().unwrap_or(folder), &[Kind::Secret])
}

/// One matcher for each valid line, because for Flux a later line about a folder overrides an
/// earlier one about a file in it.
fn parse(text: &str) -> Vec<Gitignore> {
    text.lines()
        .filter(|line| {
            line.len() <= LONGEST_PATTERN && !line.trim_matches(['!', '/', ' ']).is_empty()
        })
        .filter_map(matcher)
        .collect()
}

fn matcher(line: &str) -> Option<Gitignore> {
    let line = literal_braces(line.trim_end());
    let mut builder = GitignoreBuilder::new(".");
    builder.add_line(None, &line).ok()?;
    // All that is in a folder includes its kustomization, so the folder itself matches.
    if let Some(folder) = line.strip_suffix("/**").filter(|_| !line.starts_with('#')) {
        let negation = if folder.starts_with('!') { "!" } else { "" };
        builder
            .add_line(None, &format!("{negation}/{}", folder.trim_start_matches(['!', '/'])))
            .ok()?;
    }
    builder.build().ok()
}

/// Whether the last pattern that matches the path, or a folder above it, leaves the path out.
fn last_match(patterns: &[Gitignore], path: &Path) -> Option<bool> {
    let paths: Vec<_> = path.ancestors().filter(|path| !path.as_os_str().is_empty()).collect();
    let mut matches = patterns
        .iter()
        .rev()
        .flat_map(|pattern| paths.iter().map(|path| pattern.matched(path, true)));
    matches.find(|found| !found.is_none()).map(|found| found.is_ignore())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[rstest::rstest]
    #[case("*.yaml", Some(true))]
    #[case("shop/", Some(true))]
    #[case("/shop", None)]
    #[case("a.y?ml", Some(true))]
    #[case("apps/**/shop", Some(true))]
    #[case("apps/shop/a.yaml/**", Some(true))]
    #[case("shop/**", None)]
    #[case("/\n!", None)]
    #[case("*.{yaml,yml}", None)]
    #[case("apps/**/a.yaml", Some(true))]
    #[case("/*\n!/apps/\n# apps", Some(false))]
    #[case("!a.yaml\nshop/", Some(true))]
    fn the_last_pattern_decides(#[case] text: &str, #[case] expected: Option<bool>) {
        assert_eq!(last_match(&parse(text), Path::new("apps/shop/a.yaml")), expected);
    }

    proptest! {
        #![proptest_config(crate::seeded(128))]

        #[test]
        fn a_pattern_for_a_folder_covers_its_files(pattern in "[ab*/]{1,6}", folder in "[ab](/[ab]){0,2}") {
            let file = format!("{folder}/c");
            let covers = |path: &str| last_match(&parse(&pattern), Path::new(path)).is_some();
            prop_assert!(!covers(&folder) || covers(&file));
        }
    }
}
