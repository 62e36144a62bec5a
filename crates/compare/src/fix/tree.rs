//! Holds the user's files in memory, so that `fix` can edit and test copies of them. At the end it
//! writes the edited files over the originals.

use anyhow::{Context as _, bail};
use redis_conformance_base::{
    redact::Redactor,
    root::{BaseFolder, OWN_FOLDER},
    text,
};
use redis_conformance_manifest::{Edit, ignored_files, normalize_path, relative};
use similar::TextDiff;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    io::Write as _,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
    path::{Path, PathBuf},
};
use tempfile::NamedTempFile;

/// The permission bits that let the owner, the group or others execute a file.
const EXECUTE_BITS: u32 = 0o111;
/// The mode of the copy of an executable file.
const EXECUTABLE_MODE: u32 = 0o755;
/// The unchanged lines that a diff shows around an edit, unless git ignores the file.
const CONTEXT_LINES: usize = 3;

/// A snapshot of files, by their absolute paths.
#[derive(Clone, Default)]
pub(super) struct FileTree {
    contents: BTreeMap<PathBuf, Vec<u8>>,
    executables: BTreeSet<PathBuf>,
    /// The files that git ignores, whose values are private.
    ignored: BTreeSet<PathBuf>,
}

/// A file whose content differs between two trees.
struct ChangedFile<'t> {
    path: &'t Path,
    old: &'t [u8],
    new: &'t [u8],
    is_ignored: bool,
}

/// The new content of a file, ready to be renamed over the original.
struct StagedFile {
    /// The path of the original in the tree.
    path: PathBuf,
    /// The same path with symbolic links resolved.
    real_path: PathBuf,
    replacement: NamedTempFile,
}

impl FileTree {
    /// Reads these files and folders. Paths are relative to `current_folder`.
    pub(super) fn read(
        current_folder: &Path,
        paths: impl IntoIterator<Item = PathBuf>,
    ) -> anyhow::Result<Self> {
        let mut tree = Self::default();
        let mut pending = Vec::from_iter(paths);
        let mut visited_folders = BTreeSet::new();

        while let Some(path) = pending.pop() {
            let path = normalize_path(&current_folder.join(path));
            let unreadable = || format!("cannot read {}", path.display());
            let is_skipped = path.ends_with(".git") || path.ends_with(OWN_FOLDER);

            if path.is_file() {
                tree.contents.insert(path.clone(), fs::read(&path).with_context(unreadable)?);
                let mode = path.metadata().with_context(unreadable)?.mode();
                if mode & EXECUTE_BITS != 0 {
                    tree.executables.insert(path);
                }
            } else if path.is_dir() && !is_skipped {
                // A symbolic link may lead back to a folder that was read already.
                let is_first_visit = visited_folders.insert(path.canonicalize()?);
                if is_first_visit {
                    pending.extend(list_folder(&path).with_context(unreadable)?);
                }
            }
        }

        let files = tree.contents.keys().map(PathBuf::as_path);
        tree.ignored = ignored_files(current_folder, files, BaseFolder::CURRENT);
        Ok(tree)
    }

    /// Writes all files below `destination`, with their whole paths: `/app/redis.yaml` becomes
    /// `DESTINATION/app/redis.yaml`. Returns the path that `current_folder` has in the copy.
    pub(super) fn copy_to(
        &self,
        destination: &Path,
        current_folder: &Path,
    ) -> anyhow::Result<PathBuf> {
        let in_destination = |path: &Path| destination.join(path.strip_prefix("/").unwrap_or(path));
        let current_folder_copy = in_destination(current_folder);
        fs::create_dir_all(&current_folder_copy)?;

        for (path, content) in &self.contents {
            let copy = in_destination(path);
            if let Some(folder) = copy.parent() {
                fs::create_dir_all(folder)?;
            }
            fs::write(&copy, content).with_context(|| format!("cannot copy {}", path.display()))?;
            if self.executables.contains(path) {
                fs::set_permissions(&copy, fs::Permissions::from_mode(EXECUTABLE_MODE))?;
            }
        }

        // The copy is no repository, so this is how a run on it knows the private files.
        if !self.ignored.is_empty() {
            let patterns: String = self.ignored.iter().map(|path| ignore_pattern(path)).collect();
            fs::write(destination.join(".gitignore"), patterns)?;
        }
        Ok(current_folder_copy)
    }

    /// Returns the tree with these edits applied, or the reason why they cannot be applied.
    pub(super) fn edited(&self, current_folder: &Path, edits: &[Edit]) -> Result<Self, String> {
        // A rule that cannot work out its change proposes no edit, or an edit that names no file.
        let files: Option<BTreeSet<&Path>> = edits.iter().map(Edit::file).collect();
        let files = match files {
            Some(files) if !files.is_empty() => files,
            _ => return Err("it takes a decision or a value that the files do not hold".into()),
        };

        let mut edited = self.clone();
        for file in files {
            let name = file.file_name().unwrap_or_default().display();
            let Some(content) =
                edited.contents.get_mut(&normalize_path(&current_folder.join(file)))
            else {
                return Err(format!("{name} is not one of the project's files"));
            };
            let old_text = text::decode(content).map_err(|error| format!("in {name}, {error}"))?;
            // In UTF-8, only a byte-order mark can come before the bytes of the text.
            let Some(mark) = content.strip_suffix(old_text.as_bytes()) else {
                return Err(format!("{name} is UTF-16, which is not edited: save it as UTF-8"));
            };

            let edits_of_file = edits.iter().filter(|edit| edit.file() == Some(file));
            let Some(new_text) = Edit::apply(&old_text, edits_of_file) else {
                return Err(format!("the change does not fit the way {name} is written"));
            };
            *content = [mark, new_text.as_bytes()].concat();
        }

        if edited.contents == self.contents {
            return Err("the files already have the change".into());
        }
        Ok(edited)
    }

    /// Whether any file contains this text.
    pub(super) fn contains_text(&self, text: &str) -> bool {
        self.contents.values().any(|content| text::searchable(content).contains(text))
    }

    /// Returns the files that differ in `edited`, which must have the same paths as this tree.
    fn changed_files<'t>(&'t self, edited: &'t Self) -> Vec<ChangedFile<'t>> {
        let mut changed = Vec::new();
        for ((path, old), new) in self.contents.iter().zip(edited.contents.values()) {
            if old != new {
                changed.push(ChangedFile {
                    path,
                    old,
                    new,
                    is_ignored: self.ignored.contains(path),
                });
            }
        }
        changed
    }

    /// Returns a unified diff from this tree to `edited`, without secrets.
    pub(super) fn diff(&self, edited: &Self, current_folder: &Path, redactor: &Redactor) -> String {
        self.changed_files(edited).iter().map(|file| file.diff(current_folder, redactor)).collect()
    }

    /// Replaces the originals by their versions in `edited`: all of them, or none if any file has
    /// changed since it was read. Returns the paths of the replaced files.
    pub(super) fn write(&self, edited: &Self) -> anyhow::Result<Vec<PathBuf>> {
        let mut staged_files = Vec::new();
        for file in self.changed_files(edited) {
            let unwritable =
                || format!("cannot write {}; no file was changed", file.path.display());
            staged_files.push(file.stage().with_context(unwritable)?);
        }
        if staged_files.is_empty() {
            return Ok(Vec::new());
        }

        // The fixes were tested with all these files, so those without an edit are checked too.
        for (path, content) in &self.contents {
            let is_unchanged = fs::read(path).is_ok_and(|on_disk| on_disk == *content);
            if !is_unchanged {
                bail!(
                    "{} changed while the fixes were tested; no file was changed. Run fix again",
                    path.display()
                );
            }
        }

        let mut written = Vec::new();
        for StagedFile { path, real_path, replacement } in staged_files {
            replacement.persist(real_path).context("cannot replace a file")?;
            written.push(path);
        }
        Ok(written)
    }
}

/// Returns the line of a `.gitignore` that matches only this path.
fn ignore_pattern(path: &Path) -> String {
    let mut pattern = String::new();
    for letter in path.to_string_lossy().chars() {
        if "\\*?[]".contains(letter) {
            pattern.push('\\');
        }
        pattern.push(letter);
    }
    pattern + "\n"
}

impl ChangedFile<'_> {
    fn diff(&self, current_folder: &Path, redactor: &Redactor) -> String {
        let name = relative(current_folder, self.path).display().to_string();
        let old = redactor.redact_source(&String::from_utf8_lossy(self.old));
        let new = redactor.redact_source(&String::from_utf8_lossy(self.new));
        TextDiff::from_lines(&old, &new)
            .unified_diff()
            .context_radius(if self.is_ignored { 0 } else { CONTEXT_LINES })
            .header(&format!("a/{name}"), &format!("b/{name}"))
            .to_string()
    }

    /// Writes the new content to a temporary file beside the original, with the original's owner
    /// and permissions.
    fn stage(&self) -> io::Result<StagedFile> {
        let real_path = self.path.canonicalize()?;
        // A rename would replace even a read-only file. Opening the original for writing first
        // makes that an error.
        let metadata = fs::File::options().append(true).open(&real_path)?.metadata()?;

        let mut replacement = NamedTempFile::new_in(real_path.parent().unwrap_or(Path::new("/")))?;
        replacement.write_all(self.new)?;

        // Only root may make another user the owner of a file. If that is denied, the current user
        // becomes the owner, as after saving the file in an editor.
        if let Err(error) = fchown(&replacement, Some(metadata.uid()), Some(metadata.gid()))
            && error.kind() != io::ErrorKind::PermissionDenied
        {
            return Err(error);
        }
        replacement.as_file().set_permissions(metadata.permissions())?;
        Ok(StagedFile { path: self.path.to_owned(), real_path, replacement })
    }
}

fn list_folder(folder: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::Place;
    use redis_conformance_testing::made_up;

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config { max_shrink_iters: 0, ..redis_conformance_testing::seeded(12) })]

        #[test]
        fn a_diff_has_no_part_of_a_password(password in made_up::password()) {
            let commands = made_up::ARGUMENTS.iter().map(|form| format!("command: redis-server {form} --port 1"));
            let variables = made_up::VARIABLES.iter().flat_map(|form| [format!("- {form}"), form.replacen('=', ": ", 1)]);
            for form in commands.chain(variables).chain(made_up::LINES.iter().map(|form| (*form).to_owned())) {
                let [old, new] = ["old", "new"].map(|word| {
                    let content = format!("{}\nchanged: {word}\n", password.written(&form));
                    FileTree { contents: BTreeMap::from([(PathBuf::from("/file"), content.into_bytes())]), ..FileTree::default() }
                });
                let diff = old.diff(&new, Path::new("/"), &Redactor::default());
                assert!(made_up::leaks(&diff).is_empty() && diff.contains("+changed: new"), "{diff}");
            }
        }
    }

    #[rstest::rstest]
    #[case("b", b"old", "new", "b is not one of the project's files")]
    #[case("a", b"old \xe9", "new", "in a, line 1 is not UTF-8")]
    #[case("a", b"\xff\xfeo\0l\0d\0", "new", "a is UTF-16")]
    #[case("a", b"x: &x old\ny: *x", "new", "does not fit the way a is written")]
    #[case("a", b"old", "old", "already have the change")]
    fn a_refused_edit_has_one_reason(
        #[case] file: &str,
        #[case] content: &[u8],
        #[case] new: &str,
        #[case] expected: &str,
    ) {
        let tree = FileTree {
            contents: BTreeMap::from([(PathBuf::from("/a"), content.to_vec())]),
            ..FileTree::default()
        };
        let edit = Edit::replace(&Place { line: 1, ..Place::of_file(file) }, "", "old", new);
        let reason = tree.edited(Path::new("/"), &[edit]).err().expect("a refusal");
        assert!(reason.contains(expected), "{reason}");
    }

    #[test]
    fn an_edit_keeps_the_byte_order_mark_and_the_line_ends() {
        let tree_of = |value: &str| FileTree {
            contents: BTreeMap::from([(
                "/a".into(),
                format!("\u{feff}a: {value}\r\nb: 1\r\n").into(),
            )]),
            ..FileTree::default()
        };
        let edit = Edit::replace(&Place { line: 1, ..Place::of_file("a") }, "", "old", "new");
        let edited = tree_of("old").edited(Path::new("/"), &[edit]).expect("an edit that fits");
        assert_eq!(edited.contents, tree_of("new").contents);
    }

    #[test]
    fn no_file_is_written_if_one_has_changed_meanwhile() -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        let (here, names) = (folder.path(), ["a", "b"]);
        names.iter().try_for_each(|name| fs::write(here.join(name), "old"))?;
        let tree = FileTree::read(here, [".".into()])?;
        let edits = names.map(|name| {
            Edit::replace(&Place { line: 1, ..Place::of_file(name) }, "", "old", "new")
        });
        let edited = tree.edited(here, &edits).map_err(anyhow::Error::msg)?;
        fs::write(here.join("b"), "the user's")?;
        assert!(tree.write(&edited).is_err_and(|error| error.to_string().contains("b changed")));
        assert_eq!(
            (fs::read_to_string(here.join("a"))?.as_str(), fs::read_dir(here)?.count()),
            ("old", 2)
        );
        fs::write(here.join("b"), "old")?;
        assert_eq!(
            (tree.write(&edited)?.len(), fs::read_to_string(here.join("a"))?.as_str()),
            (2, "new")
        );
        Ok(())
    }
}
