//! Guesses which files a kustomization is meant to build on, from the words of its text.
//!
//! An overlay seldom names Redis itself. If it is not YAML, misspells `resources` or has a wrong
//! path, only this guess tells an overlay of a Redis from a broken file that is unrelated.

use crate::{
    object::{files, guard::Guard},
    redis::stand_in::typos::is_typo_of,
};
use redis_conformance_base::root::{BaseFolder, Under as _};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The characters, besides white space, that stand around a path in YAML.
const SEPARATORS: [char; 9] = [',', ':', '=', '[', ']', '{', '}', '"', '\''];

/// Returns the files that the kustomization in `folder` names, and those of the kustomizations
/// among them, to any depth.
pub(crate) fn intended_files(folder: &Path, root: &BaseFolder) -> BTreeSet<PathBuf> {
    let mut intended = BTreeSet::new();
    let guard = Guard::default();
    let mut pending = Vec::from_iter(files::kustomization_in(folder, root));
    while let Some(kustomization) = pending.pop() {
        if !guard.mark_first_visit(root.canonicalize(&kustomization)) {
            continue;
        }

        let named = files_named_in(&kustomization, root);
        pending.extend(named.iter().filter(|file| files::is_kustomization_file(file)).cloned());
        intended.extend(named);
    }
    intended
}

/// Returns the file that each word of a kustomization file stands for. For a folder, that is its
/// kustomization file.
pub(super) fn files_named_in(kustomization: &Path, root: &BaseFolder) -> Vec<PathBuf> {
    // Loading reports a file that cannot be read.
    let text = files::read_searchable(kustomization, root).unwrap_or_default();
    let words: BTreeSet<&str> = text
        .lines()
        .filter_map(|line| line.split('#').next())
        .flat_map(str::split_whitespace)
        .flat_map(|word| word.split(SEPARATORS))
        .filter(|word| !word.is_empty() && !word.starts_with('/'))
        .collect();

    let folder = files::normalize_path(&kustomization.with_file_name(""));
    words.into_iter().filter_map(|word| file_of_word(word, &folder, root)).collect()
}

fn file_of_word(word: &str, folder: &Path, root: &BaseFolder) -> Option<PathBuf> {
    let path = files::normalize_path(&folder.join(word));
    match Path::new(".").join(&path).under(root).metadata() {
        Ok(metadata) if metadata.is_dir() => files::kustomization_in(&path, root),
        Ok(_) => Some(path),
        Err(_) if word.starts_with("../") => {
            let name = path.file_name()?.to_str()?;
            folder.ancestors().skip(1).find_map(|above| kustomization_named(name, above, root))
        }
        Err(_) => None,
    }
}

/// Returns the kustomization file of the subfolder of `parent` that has this name, or nearly so.
fn kustomization_named(name: &str, parent: &Path, root: &BaseFolder) -> Option<PathBuf> {
    let mut entries = root.entries(&Path::new(".").join(parent)).ok()?;
    entries.sort();
    for entry in entries {
        let entry_name = entry.file_name().unwrap_or_default().to_string_lossy();
        if entry_name == name || is_typo_of(&entry_name, name) {
            return files::kustomization_in(&files::normalize_path(&entry), root);
        }
    }
    None
}
