//! Copies of the user's files for `fix` to edit, and the way back to the originals.

use crate::{
    base::redact::Redactor,
    manifest::{Edit, normal},
};
use anyhow::{Context as _, bail};
use similar::TextDiff;
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    io::Write as _,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, fchown},
    path::{Path, PathBuf},
};

/// The content of each file by its absolute path, and the files that are executable.
#[derive(Clone, Default)]
pub(super) struct Tree(BTreeMap<PathBuf, Vec<u8>>, BTreeSet<PathBuf>);

impl Tree {
    /// Reads these files and folders. Paths are relative to `here`.
    pub(super) fn read(
        here: &Path,
        paths: impl IntoIterator<Item = PathBuf>,
    ) -> anyhow::Result<Self> {
        let (mut tree, mut open, mut seen) =
            (Self::default(), Vec::from_iter(paths), BTreeSet::new());
        while let Some(path) = open.pop() {
            let path = normal(&here.join(path));
            let unreadable = || format!("cannot read {}", path.display());
            if path.is_file() {
                tree.0.insert(path.clone(), fs::read(&path).with_context(unreadable)?);
                if path.metadata().with_context(unreadable)?.mode() & 0o111 != 0 {
                    tree.1.insert(path);
                }
            } else if path.is_dir()
                && !path.ends_with(".git")
                && !path.ends_with(".redis-conformance")
                && seen.insert(path.canonicalize()?)
            {
                let entries = fs::read_dir(&path).and_then(|entries| {
                    entries.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()
                });
                open.extend(entries.with_context(unreadable)?);
            }
        }
        Ok(tree)
    }

    /// Writes all files below `root`, and returns the copy of the folder `here`.
    pub(super) fn copy_to(&self, root: &Path, here: &Path) -> anyhow::Result<PathBuf> {
        let copy = |path: &Path| root.join(path.strip_prefix("/").unwrap_or(path));
        fs::create_dir_all(copy(here))?;
        for (path, content) in &self.0 {
            copy(path).parent().map(fs::create_dir_all).transpose()?;
            fs::write(copy(path), content)
                .with_context(|| format!("cannot copy {}", path.display()))?;
            if self.1.contains(path) {
                fs::set_permissions(copy(path), fs::Permissions::from_mode(0o755))?;
            }
        }
        Ok(copy(here))
    }

    /// The tree with these edits, or why they cannot be made.
    pub(super) fn edited(&self, here: &Path, edits: &[Edit]) -> Result<Self, String> {
        let files = edits
            .iter()
            .map(Edit::file)
            .collect::<Option<BTreeSet<_>>>()
            .filter(|files| !files.is_empty());
        let mut edited = self.clone();
        for file in files.ok_or("it takes a decision or a value that the files do not hold")? {
            let name = file.file_name().unwrap_or_default().display();
            let content = edited
                .0
                .get_mut(&normal(&here.join(file)))
                .ok_or_else(|| format!("{name} is not one of the project's files"))?;
            let text = str::from_utf8(content).map_err(|_| format!("{name} is not UTF-8"))?;
            let text = Edit::apply(text, edits.iter().filter(|edit| edit.file() == Some(file)));
            *content = text
                .ok_or_else(|| format!("the change does not fit the way {name} is written"))?
                .into();
        }
        if edited.0 == self.0 {
            Err("the files already have the change".into())
        } else {
            Ok(edited)
        }
    }

    pub(super) fn has(&self, text: &str) -> bool {
        self.0.values().any(|content| String::from_utf8_lossy(content).contains(text))
    }

    /// Each file that differs in `new`, with both contents.
    fn changes<'t>(
        &'t self,
        new: &'t Self,
    ) -> impl Iterator<Item = (&'t PathBuf, &'t Vec<u8>, &'t Vec<u8>)> {
        self.0
            .iter()
            .zip(new.0.values())
            .filter(|((_, old), new)| old != new)
            .map(|((path, old), new)| (path, old, new))
    }

    pub(super) fn diff(&self, new: &Self, here: &Path, redactor: &Redactor) -> String {
        let of_file = |(path, old, new): (&PathBuf, &Vec<u8>, &Vec<u8>)| {
            let name = crate::manifest::relative(here, path).display().to_string();
            let [old, new] =
                [old, new].map(|content| redactor.source(&String::from_utf8_lossy(content)));
            TextDiff::from_lines(&old, &new)
                .unified_diff()
                .header(&format!("a/{name}"), &format!("b/{name}"))
                .to_string()
        };
        self.changes(new).map(of_file).collect()
    }

    /// Replaces the originals by their versions in `new`: all of them, or none if any file has
    /// changed since it was read.
    pub(super) fn write(&self, new: &Self) -> anyhow::Result<Vec<PathBuf>> {
        let mut staged = Vec::new();
        for (path, _, content) in self.changes(new) {
            let stage = || -> io::Result<_> {
                let real = path.canonicalize()?;
                // A rename would replace a file that may not be written.
                let metadata = fs::File::options().append(true).open(&real)?.metadata()?;
                let mut file =
                    tempfile::NamedTempFile::new_in(real.parent().unwrap_or(Path::new("/")))?;
                file.write_all(content)?;
                match fchown(&file, Some(metadata.uid()), Some(metadata.gid())) {
                    // Only root can give a file away. Others get it, as with an editor.
                    Err(error) if error.kind() != io::ErrorKind::PermissionDenied => {
                        return Err(error);
                    }
                    _ => {}
                }
                file.as_file().set_permissions(metadata.permissions())?;
                Ok((path.clone(), real, file))
            };
            staged.push(stage().with_context(|| {
                format!("cannot write {}; no file was changed", path.display())
            })?);
        }
        if let Some((path, _)) = self
            .0
            .iter()
            .find(|(path, old)| !staged.is_empty() && fs::read(path).ok().as_ref() != Some(old))
        {
            bail!(
                "{} changed while the fixes were tested; no file was changed. Run fix again",
                path.display()
            );
        }
        staged
            .into_iter()
            .map(|(path, real, file)| {
                file.persist(real).map(|_| path).context("cannot replace a file")
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{base::redact::made_up, manifest::Place};

    proptest::proptest! {
        #![proptest_config(proptest::test_runner::Config { max_shrink_iters: 0, ..crate::seeded(12) })]

        #[test]
        fn a_diff_has_no_part_of_a_password(password in made_up::password()) {
            let commands = made_up::ARGUMENTS.iter().map(|form| format!("command: redis-server {form} --port 1"));
            let variables = made_up::VARIABLES.iter().flat_map(|form| [format!("- {form}"), form.replacen('=', ": ", 1)]);
            for form in commands.chain(variables).chain(made_up::LINES.iter().map(|form| (*form).to_owned())) {
                let [old, new] = ["old", "new"].map(|word| {
                    let content = format!("{}\nchanged: {word}\n", password.written(&form));
                    Tree(BTreeMap::from([(PathBuf::from("/file"), content.into_bytes())]), BTreeSet::new())
                });
                let diff = old.diff(&new, Path::new("/"), &Redactor::default());
                assert!(made_up::leaks(&diff).is_empty() && diff.contains("+changed: new"), "{diff}");
            }
        }
    }

    #[rstest::rstest]
    #[case("b", b"old", "new", "b is not one of the project's files")]
    #[case("a", b"old \xe9", "new", "a is not UTF-8")]
    #[case("a", b"x: &x old\ny: *x", "new", "does not fit the way a is written")]
    #[case("a", b"old", "old", "already have the change")]
    fn a_refused_edit_has_one_reason(
        #[case] file: &str,
        #[case] content: &[u8],
        #[case] new: &str,
        #[case] expected: &str,
    ) {
        let tree = Tree(BTreeMap::from([(PathBuf::from("/a"), content.to_vec())]), BTreeSet::new());
        let edit = Edit::replace(&Place { line: 1, ..Place::of_file(file) }, "", "old", new);
        let reason = tree.edited(Path::new("/"), &[edit]).err().expect("a refusal");
        assert!(reason.contains(expected), "{reason}");
    }

    #[test]
    fn no_file_is_written_if_one_has_changed_meanwhile() -> anyhow::Result<()> {
        let folder = tempfile::tempdir()?;
        let (here, names) = (folder.path(), ["a", "b"]);
        names.iter().try_for_each(|name| fs::write(here.join(name), "old"))?;
        let tree = Tree::read(here, [".".into()])?;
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
