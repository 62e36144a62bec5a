//! Creates the files of `init`. None appears before all are whole, because a later `init` keeps
//! every file that exists.

use anyhow::Context as _;
use std::{
    fmt::Write as _,
    fs::Permissions,
    io::{self, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};
use tempfile::NamedTempFile;

/// The mode of an ordinary new file, before the umask applies.
const FILE_MODE: u32 = 0o666;

/// Files under temporary names, each with its destination. Dropping them removes them.
#[derive(Default)]
pub(super) struct NewFiles(Vec<(NamedTempFile, PathBuf)>);

impl NewFiles {
    /// Adds a file unless it exists, and reports the outcome in `out`. Returns whether it is new.
    pub(super) fn add_if_absent(
        &mut self,
        path: &Path,
        text: &str,
        out: &mut String,
    ) -> anyhow::Result<bool> {
        if path.symlink_metadata().is_ok() {
            let _ = writeln!(out, "{} exists and was left as it is.", path.display());
            return Ok(false);
        }

        let file = write_beside(path, text).with_context(|| unwritable(path))?;
        self.0.push((file, path.to_owned()));
        let _ = writeln!(out, "Wrote {}.", path.display());
        Ok(true)
    }

    /// Gives each file its name. It replaces no file that has appeared meanwhile.
    pub(super) fn persist(self) -> anyhow::Result<()> {
        for (file, path) in self.0 {
            file.persist_noclobber(&path).with_context(|| unwritable(&path))?;
        }
        Ok(())
    }
}

fn write_beside(path: &Path, text: &str) -> io::Result<NamedTempFile> {
    let mut file = tempfile::Builder::new()
        .permissions(Permissions::from_mode(FILE_MODE))
        .tempfile_in(Path::new(".").join(path).with_file_name(""))?;
    file.as_file_mut().write_all(text.as_bytes())?;
    file.as_file().sync_all()?;
    Ok(file)
}

fn unwritable(path: &Path) -> String {
    format!("{} cannot be written", path.display())
}
