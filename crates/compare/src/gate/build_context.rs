//! Decides which files of a repository go into the image that Compose builds for a service.

use super::version::VersionCheckout;
use redis_conformance_base::{glob::Glob, text};
use redis_conformance_manifest::compose::paths_read_by_dockerfile;
use std::path::{Path, PathBuf};

const IGNORE_FILE: &str = ".dockerignore";

/// The folder from which an image is built. Its paths are relative to the top of the repository.
pub(super) struct BuildContext {
    folder: PathBuf,
    /// The paths that the Dockerfile reads.
    sources: Vec<PathBuf>,
    ignore_file: PathBuf,
    ignore_patterns: String,
}

impl BuildContext {
    /// Returns `None` if the context is outside the repository.
    pub(super) fn read(
        context: &Path,
        dockerfile: &Path,
        version: &VersionCheckout,
    ) -> Option<Self> {
        let top = &version.repository_top;
        let folder = version.path_in_repository(context)?;
        let dockerfile = version.path_in_repository(dockerfile).unwrap_or_default();
        let mut read_paths =
            paths_read_by_dockerfile(&text::read_searchable(&top.join(&dockerfile)));
        // If the Dockerfile copies nothing, its base image may copy any file.
        if read_paths.is_empty() {
            read_paths.push(PathBuf::new());
        }

        let mut sources = Vec::new();
        for path in read_paths {
            sources.extend(version.path_in_repository(&context.join(path)));
        }

        // A file that is named after the Dockerfile wins over that of the context.
        let mut ignore_file = PathBuf::from(format!("{}{IGNORE_FILE}", dockerfile.display()));
        if dockerfile.as_os_str().is_empty() || !top.join(&ignore_file).is_file() {
            ignore_file = folder.join(IGNORE_FILE);
        }
        let ignore_patterns = text::read_searchable(&top.join(&ignore_file));
        Some(Self { folder, sources, ignore_file, ignore_patterns })
    }

    /// Whether an edit of this file may change the image.
    pub(super) fn uses(&self, file: &Path) -> bool {
        let Ok(in_context) = file.strip_prefix(&self.folder) else { return false };
        let is_read = self.sources.iter().any(|source| file.starts_with(source));
        file == self.ignore_file.as_path()
            || (is_read && !is_ignored(in_context, &self.ignore_patterns))
    }
}

/// Whether the last pattern that matches the file, or a folder above it, leaves it out.
fn is_ignored(file: &Path, patterns: &str) -> bool {
    let mut is_left_out = false;
    for line in patterns.lines().map(str::trim).filter(|line| !line.starts_with('#')) {
        match line.strip_prefix('!') {
            // `**` is understood only at the start, and in doubt a file is in the image.
            Some(pattern) => is_left_out &= !pattern.contains("**") && !matches(pattern, file),
            None => is_left_out |= matches(line, file),
        }
    }
    is_left_out
}

fn matches(pattern: &str, file: &Path) -> bool {
    let pattern = pattern.trim_start_matches("./").trim_matches('/');
    let in_any_folder = pattern.strip_prefix("**/");
    let glob = Glob::shell(in_any_folder.unwrap_or(pattern));

    let skippable_folders = if in_any_folder.is_some() { file.iter().count() } else { 1 };
    for skipped in 0..skippable_folders {
        let rest: PathBuf = file.iter().skip(skipped).collect();
        let mut paths = rest.ancestors().filter(|path| !path.as_os_str().is_empty());
        if paths.any(|path| glob.matches(&path.to_string_lossy())) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("/docs/", "docs/a/logo.png", true)]
    #[case("docs", "src/docs/a.py", false)]
    #[case("*.tf", "infra/main.tf", false)]
    #[case("**/*.tf", "infra/main.tf", true)]
    #[case("*\n!src", "src/a.py", false)]
    #[case("*\n!src", "LICENSE", true)]
    #[case("*\n!src/**/a.py", "src/b/c/a.py", false)]
    #[case("\n# LICENSE\n", "LICENSE", false)]
    fn the_last_matching_pattern_decides(
        #[case] patterns: &str,
        #[case] file: &str,
        #[case] is_left_out: bool,
    ) {
        assert_eq!(is_ignored(Path::new(file), patterns), is_left_out);
    }
}
