//! Matches paths against files in the format of `.gitignore`, including Flux's `.sourceignore`.
//!
//! This shows which files hold private values, and which are missing only because git ignores them.

use crate::object::{files, git};
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use redis_conformance_base::{
    glob::{LONGEST_PATTERN, literal_braces},
    redact::names::{CREDENTIALS, SecretKind, mentions},
    root::{BaseFolder, Under as _},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// The note for the user about a missing file of secrets that git ignores. It follows the name of
/// the file. Stand-ins are values that are invented for the test run.
pub(super) const IGNORED_SECRETS_REMARK: &str =
    "is missing and git ignores it; the secrets in it get stand-ins";

/// Matches paths against ignore files, and caches the patterns of each file.
#[derive(Default)]
pub(super) struct IgnoreMatcher(BTreeMap<PathBuf, Vec<Gitignore>>);

impl IgnoreMatcher {
    /// Whether the ignore files, listed outermost first, exclude a canonical path.
    pub(super) fn ignores(
        &mut self,
        ignore_files: &[PathBuf],
        path: &Path,
        root: &BaseFolder,
    ) -> bool {
        for file in ignore_files.iter().rev() {
            let folder = root.canonicalize(&file.with_file_name(""));
            let Ok(relative_path) = path.strip_prefix(folder) else { continue };
            let patterns = self.0.entry(file.clone()).or_insert_with(|| read_patterns(file, root));
            if let Some(is_excluded) = last_match(patterns, relative_path) {
                return is_excluded;
            }
        }
        false
    }

    /// Whether a canonical path is excluded by a `.gitignore` that does not exclude `folder`.
    fn ignores_apart_from(&mut self, folder: &Path, path: &Path, root: &BaseFolder) -> bool {
        let mut ignore_files = gitignores(path, root);
        ignore_files.retain(|file| !self.ignores(std::slice::from_ref(file), folder, root));
        self.ignores(&ignore_files, path, root)
    }
}

/// The canonical location of a file that may not exist.
struct FileLocation {
    /// The nearest folder above the file that exists.
    existing_folder: PathBuf,
    path: PathBuf,
}

fn locate(file: &Path, root: &BaseFolder) -> Option<FileLocation> {
    let file = files::normalize_path(&std::path::absolute(file.under(root)).ok()?);
    let folder = file.ancestors().find(|ancestor| ancestor.is_dir())?;
    let existing_folder = root.canonicalize(folder);
    let path = existing_folder.join(file.strip_prefix(folder).ok()?);
    Some(FileLocation { existing_folder, path })
}

/// Returns the `.gitignore` files that apply to a file, outermost first. The file need not exist.
pub(super) fn gitignores(file: &Path, root: &BaseFolder) -> Vec<PathBuf> {
    let Some(location) = locate(file, root) else { return Vec::new() };

    let mut candidates = Vec::new();
    for folder in location.existing_folder.ancestors() {
        candidates.push(folder.join(".gitignore"));
        if folder.join(".git").exists() {
            break;
        }
    }
    candidates.into_iter().rev().filter(|candidate| candidate.is_file()).collect()
}

/// Whether a file that `folder` needs is missing because git ignores it.
pub(super) fn is_missing_and_ignored(folder: &Path, file: &Path, root: &BaseFolder) -> bool {
    if file.under(root).exists() {
        return false;
    }
    let Some(FileLocation { existing_folder, path }) = locate(file, root) else { return false };
    let is_ignored_by_git = git::check_ignore(&existing_folder, &path);
    ProjectIgnores::of(folder, root).ignores(&path, is_ignored_by_git)
}

/// Returns those of the files that exist and that git ignores. `folder` is that of the
/// manifests which read them.
pub fn ignored_files<'f>(
    folder: &Path,
    files: impl IntoIterator<Item = &'f Path>,
    root: &BaseFolder,
) -> BTreeSet<PathBuf> {
    let mut by_repository = BTreeMap::<_, Vec<_>>::new();
    for file in BTreeSet::from_iter(files).into_iter().filter(|file| file.under(root).is_file()) {
        let Some(FileLocation { path, .. }) = locate(file, root) else { continue };
        let repository = git::repository_root(&path).map(Path::to_owned);
        by_repository.entry(repository).or_default().push((file, path));
    }

    let mut project = ProjectIgnores::of(folder, root);
    let mut ignored = BTreeSet::new();
    for (repository, files) in by_repository {
        let paths: Vec<&Path> = files.iter().map(|(_, path)| path.as_path()).collect();
        let by_git = repository.and_then(|repository| git::ignored_among(&repository, &paths));

        for (file, path) in &files {
            if by_git.as_ref().is_some_and(|ignored| !ignored.contains(path)) {
                continue;
            }
            if project.ignores(path, by_git.is_some()) {
                ignored.insert(file.to_path_buf());
            }
        }
    }
    ignored
}

/// Decides which files count as ignored for the manifests of one folder.
///
/// The whole project may lie in an ignored folder, as a copy does. A file is not ignored merely
/// because it is in such a folder too.
struct ProjectIgnores<'r> {
    folder: PathBuf,
    root: &'r BaseFolder,
    patterns: IgnoreMatcher,
    is_folder_ignored: BTreeMap<PathBuf, bool>,
}

impl<'r> ProjectIgnores<'r> {
    fn of(folder: &Path, root: &'r BaseFolder) -> Self {
        Self {
            folder: locate(&Path::new(".").join(folder), root).map_or_default(|found| found.path),
            root,
            patterns: IgnoreMatcher::default(),
            is_folder_ignored: BTreeMap::new(),
        }
    }

    /// Whether a canonical path counts as ignored.
    fn ignores(&mut self, path: &Path, is_ignored_by_git: bool) -> bool {
        let shared = path.ancestors().find(|above| self.folder.starts_with(above)).unwrap_or(path);
        let git_decides = is_ignored_by_git
            && !*self
                .is_folder_ignored
                .entry(shared.to_owned())
                .or_insert_with(|| git::check_ignore(shared, shared));
        // Git cannot be asked in the copies that `gate` and `fix` make.
        git_decides || self.patterns.ignores_apart_from(shared, path, self.root)
    }
}

/// Whether the name of a file, or of its folder, suggests that the file holds secrets.
pub(super) fn names_secrets(path: &str) -> bool {
    let (folder, file_name) = path.rsplit_once('/').unwrap_or(("", path));
    let folder_name = folder.rsplit('/').next().unwrap_or(folder);
    mentions(file_name, CREDENTIALS)
        || file_name.split('.').any(|part| part == "env")
        || mentions(folder_name, &[SecretKind::Secret])
}

/// Reads an ignore file. An unreadable file has no patterns.
fn read_patterns(file: &Path, root: &BaseFolder) -> Vec<Gitignore> {
    files::read_searchable(file, root).map_or_default(|text| parse(&text))
}

/// Builds a separate matcher for each valid line, because in Flux a later line about a folder
/// overrides an earlier line about a file in that folder.
fn parse(text: &str) -> Vec<Gitignore> {
    text.lines()
        .filter(|line| line.len() <= LONGEST_PATTERN)
        .filter(|line| !line.trim_matches(['!', '/', ' ']).is_empty())
        .filter_map(build_matcher)
        .collect()
}

fn build_matcher(line: &str) -> Option<Gitignore> {
    let line = literal_braces(line.trim_end());
    let mut builder = GitignoreBuilder::new(".");
    builder.add_line(None, &line).ok()?;

    // `folder/**` includes the folder's kustomization, so the folder itself matches too.
    if let Some(folder) = line.strip_suffix("/**")
        && !line.starts_with('#')
    {
        let negation = if folder.starts_with('!') { "!" } else { "" };
        let folder = folder.trim_start_matches(['!', '/']);
        builder.add_line(None, &format!("{negation}/{folder}")).ok()?;
    }
    builder.build().ok()
}

/// Finds the last pattern that matches the path or a folder above it, and returns whether that
/// pattern excludes the path. `None` if no pattern matches.
fn last_match(patterns: &[Gitignore], path: &Path) -> Option<bool> {
    for pattern in patterns.iter().rev() {
        for ancestor in path.ancestors().filter(|ancestor| !ancestor.as_os_str().is_empty()) {
            let is_folder = true;
            let matched = pattern.matched(ancestor, is_folder);
            if !matched.is_none() {
                return Some(matched.is_ignore());
            }
        }
    }
    None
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
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn a_pattern_for_a_folder_covers_its_files(pattern in "[ab*/]{1,6}", folder in "[ab](/[ab]){0,2}") {
            let file = format!("{folder}/c");
            let covers = |path: &str| last_match(&parse(&pattern), Path::new(path)).is_some();
            prop_assert!(!covers(&folder) || covers(&file));
        }
    }
}
