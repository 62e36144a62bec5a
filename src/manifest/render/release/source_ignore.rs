//! Reads `.sourceignore`, by which Flux leaves files out of a source. Its patterns are those of `.gitignore`.

use super::repository::folders_above;
use crate::manifest::object::{files, guard::real};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

pub(in crate::manifest) const SOURCE_IGNORE: &str = ".sourceignore";

/// Those of the folders above a path, the outermost first.
pub(super) fn files_above(path: &Path) -> Vec<PathBuf> {
    folders_above(path).iter().rev().map(|folder| folder.join(SOURCE_IGNORE)).filter(|file| file.is_file()).collect()
}

pub(super) fn ignores(path: &Path) -> bool {
    let verdict = |file: &PathBuf| {
        let below = files::relative(&real(&file.with_file_name("")), &real(path));
        last_match(&files::read_text(file).ok()?, &below.to_string_lossy())
    };
    files_above(path).iter().rev().find_map(verdict).unwrap_or(false)
}

/// Whether the last pattern that matches leaves the path out.
fn last_match(text: &str, path: &str) -> Option<bool> {
    let mut lines = text.lines().map(str::trim_end).filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.rfind(|line| covers(line.trim_start_matches('!').trim_end_matches('/'), path)).map(|line| !line.starts_with('!'))
}

/// Whether a pattern matches the path or a folder above it.
fn covers(pattern: &str, path: &str) -> bool {
    let names: Vec<&str> = path.split('/').collect();
    let mut positions = BTreeSet::from([0_usize]);
    for part in (!pattern.contains('/')).then_some("**").into_iter().chain(pattern.trim_start_matches('/').split('/')) {
        positions = match positions.first().copied() {
            Some(first) if part == "**" => (first..=names.len()).collect(),
            _ => positions.into_iter().filter(|at| names.get(*at).is_some_and(|name| files::glob(part, name))).map(|at| at + 1).collect(),
        };
    }
    !positions.is_empty()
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
    fn the_last_pattern_decides(#[case] text: &str, #[case] expected: Option<bool>) {
        assert_eq!(last_match(text, "apps/shop/a.yaml"), expected);
    }

    proptest! {
        #![proptest_config(crate::seeded(128))]

        #[test]
        fn a_pattern_for_a_folder_covers_its_files(pattern in "[ab*/]{1,6}", folder in "[ab](/[ab]){0,2}") {
            let file = format!("{folder}/c");
            prop_assert!(!covers(&pattern, &folder) || covers(&pattern, &file));
        }
    }
}
