//! The folders that `docker run -v` binds. A pod cannot mount them, so their files are copied in,
//! and the changed ones out again.

use super::{
    super::{
        Call, Halt,
        cp::{down, shell, up},
    },
    copy::{is_own_data, resolved},
};
use crate::targets::ContainerRef;
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Component, Path, PathBuf},
};

/// The most bytes and files of a bound folder.
const MOST_BYTES: u64 = 256 << 20;
const MOST_FILES: u64 = 5000;

pub(super) struct Bind {
    local: PathBuf,
    target: String,
    is_read_only: bool,
    /// The checksums of its files when they were copied in, by path.
    before: BTreeMap<String, String>,
}

impl Bind {
    pub(super) fn new(
        call: &Call,
        source: &str,
        target: &str,
        is_read_only: bool,
    ) -> Result<Self, Halt> {
        let refused = |why: &str| Halt::refused(format!("run -v {source}:{target}"), why);
        let local = resolved(&call.cwd.join(source));
        let has_own_data = call
            .scope
            .set
            .bound_data_folders()
            .iter()
            .any(|folder| folder.exists() && resolved(folder).starts_with(&local));
        if has_own_data || is_own_data(call, &local) {
            return Err(refused(
                "it holds the data of your own Redis; use `--volumes-from`, or `docker compose \
                 run`",
            ));
        }
        if local.exists() && !local.is_dir() {
            return Err(refused("only a folder can be bound; bind the one that has this file"));
        }

        // Docker creates a folder that is missing.
        let failed = |error: io::Error| Halt::error(format!("{source}: {error}"));
        fs::create_dir_all(&local).map_err(failed)?;
        if is_too_large(&local).map_err(failed)? {
            return Err(refused(
                "it is too large to be copied; bind a folder that has only the backup",
            ));
        }
        Ok(Self { local, target: target.to_owned(), is_read_only, before: BTreeMap::new() })
    }

    pub(super) async fn copy_in(
        &mut self,
        call: &Call,
        container: &ContainerRef,
    ) -> Result<(), Halt> {
        let kind = fs::metadata(&self.local)
            .map_err(|error| Halt::error(format!("{}: {error}", self.local.display())))?;
        up(call, container, &self.local.join("."), &kind, &self.target).await?;
        self.before = self.checksums(call, container).await?;
        Ok(())
    }

    pub(super) async fn copy_out(&self, call: &Call, container: &ContainerRef) -> Result<(), Halt> {
        let after = self.checksums(call, container).await?;
        if self.is_read_only && after != self.before {
            return Err(Halt::error(format!(
                "{}: the command wrote to a folder that is bound with `ro`",
                self.target
            )));
        }
        if let Some(deleted) = self.before.keys().find(|file| !after.contains_key(*file)) {
            return Err(Halt::refused(
                "run",
                format!(
                    "its command deleted {deleted} in a bound folder; do that outside the \
                     container"
                ),
            ));
        }

        for file in after.keys().filter(|file| after.get(*file) != self.before.get(*file)) {
            let local = self.local.join(file);
            let is_plain = Path::new(file)
                .components()
                .all(|part| matches!(part, Component::Normal(_) | Component::CurDir));
            if is_own_data(call, &local) {
                return Err(Halt::refused(
                    "run",
                    format!("it would write {}, the data of your own Redis", local.display()),
                ));
            }
            if !is_plain || !resolved(&local).starts_with(&self.local) {
                return Err(Halt::refused(
                    "run",
                    format!(
                        "it would write {}, which a link leads out of the bound folder",
                        local.display()
                    ),
                ));
            }
            down(call, container, &format!("{}/{file}", self.target), &local).await?;
        }
        Ok(())
    }

    async fn checksums(
        &self,
        call: &Call,
        container: &ContainerRef,
    ) -> Result<BTreeMap<String, String>, Halt> {
        let output = shell(
            call,
            container,
            r#"cd "$1" && find . -type f -exec md5sum {} +"#,
            [&self.target, ""],
            b"",
        )
        .await?;
        if output.code != 0 {
            return Err(Halt::Here(format!(
                "the files of {} cannot be listed: {}",
                self.target,
                String::from_utf8_lossy(&output.stderr).trim()
            )));
        }
        let listing = String::from_utf8_lossy(&output.stdout);
        Ok(listing
            .lines()
            .filter_map(|line| line.split_once("  "))
            .map(|(sum, file)| (file.to_owned(), sum.to_owned()))
            .collect())
    }
}

fn is_too_large(top: &Path) -> io::Result<bool> {
    let (mut bytes, mut files) = (0, 0);
    let mut folders = vec![top.to_owned()];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let metadata = entry.metadata()?;
            if metadata.is_dir() {
                folders.push(entry.path());
            }
            bytes += metadata.len();
            files += 1;
            if bytes > MOST_BYTES || files > MOST_FILES {
                return Ok(true);
            }
        }
    }
    Ok(false)
}
