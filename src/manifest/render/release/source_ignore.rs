//! Reads `.sourceignore`, by which Flux leaves files out of a source. Its patterns are those of `.gitignore`.

use super::repository::folders_above;
use crate::{
    base::glob::Glob,
    manifest::object::{files, guard::real},
};
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

pub(in crate::manifest) const SOURCE_IGNORE: &str = ".sourceignore";

/// Those of the folders above a path, the outermost first.
pub(super) fn files_above(path: &Path) -> Vec<PathBuf> {
    folders_above(path).iter().rev().map(|folder| folder.join(SOURCE_IGNORE)).filter(|file| file.is_file()).collect()
}

/// The patterns of each file that has been read.
#[derive(Default)]
pub(super) struct SourceIgnore(BTreeMap<PathBuf, Vec<Pattern>>);

struct Pattern {
    glob: Glob,
    is_negated: bool,
}

impl SourceIgnore {
    pub(super) fn ignores(&mut self, path: &Path) -> bool {
        let verdict = |file: PathBuf| {
            let below = files::relative(&real(&file.with_file_name("")), &real(path));
            let patterns =
                self.0.entry(file).or_insert_with_key(|file| files::read_text(file).map(|text| parse(&text)).unwrap_or_default());
            last_match(patterns, &below)
        };
        files_above(path).into_iter().rev().find_map(verdict).unwrap_or(false)
    }
}

fn parse(text: &str) -> Vec<Pattern> {
    let lines = text.lines().map(str::trim_end).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let glob = |line: &str| Glob::gitignore(line.trim_start_matches('!').trim_end_matches('/'));
    lines.map(|line| Pattern { glob: glob(line), is_negated: line.starts_with('!') }).collect()
}

/// Whether the last pattern that matches the path, or a folder above it, leaves the path out.
fn last_match(patterns: &[Pattern], path: &Path) -> Option<bool> {
    let paths: Vec<_> = path.ancestors().map(Path::to_string_lossy).filter(|path| !path.is_empty()).collect();
    let last = patterns.iter().rfind(|pattern| paths.iter().any(|path| pattern.glob.matches(path)))?;
    Some(!last.is_negated)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[rstest::rstest]
    #[case("*.yaml", Some(true))]
    #[case("shop/", Some(true))]
    #[case("/shop", None)]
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
