//! Models the files that a container finds at its start: mounted ones, and those that the scripts
//! of its pod have written. Nothing is executed; the model lets us read a Redis config file that a
//! start script builds.

use super::mounted::{self, MountedFile};
use crate::{
    base::glob::Glob,
    manifest::{Container, Place, object::guard::Guard},
};
use std::collections::BTreeMap;

/// The content of a file or the output of a command, in parts that come from different locations.
/// Each part has the location of the line above its first line.
pub(super) type TextParts = Vec<(String, Place)>;

/// The files that the scripts of a pod have written, by [`ContainerDisk::key`].
pub(super) type WrittenFiles = BTreeMap<String, TextParts>;

/// The files as one container sees them.
pub(super) struct ContainerDisk<'d> {
    /// `None` for a script that is read without a container.
    pub(super) container: Option<&'d Container<'d>>,
    pub(super) mounted: &'d [MountedFile],
    pub(super) written: &'d mut WrittenFiles,
}

impl ContainerDisk<'_> {
    /// Returns the content of the file at a path, or `None` if there is no such file. For a pattern
    /// such as `/etc/redis/*.conf`, it joins the mounted files that match, in alphabetical order.
    pub(super) fn open(&self, path: &str) -> Option<TextParts> {
        if !path.contains(['*', '?']) {
            return self.content(path);
        }

        let pattern = Glob::shell(path);
        let mut paths: Vec<&str> = self
            .mounted
            .iter()
            .map(|file| file.path.as_str())
            .filter(|path| pattern.matches(path))
            .collect();
        paths.sort_unstable();
        Some(paths.into_iter().filter_map(|path| self.content(path)).flatten().collect())
    }

    fn content(&self, path: &str) -> Option<TextParts> {
        if let Some(written) = self.written.get(&self.key(path)) {
            return Some(written.clone());
        }

        let file = self.mounted.iter().find(|file| file.path == path)?;
        Some(vec![(file.content.clone(), file.place.clone())])
    }

    pub(super) fn write(&mut self, path: &str, parts: TextParts, appends: bool) {
        let mut content =
            if appends { self.open(path).unwrap_or_default() } else { TextParts::new() };
        content.extend(parts);
        self.written.insert(self.key(path), content);
    }

    /// Models `cp SOURCE TARGET`. Either may be a folder. The `guard` stops cycles and limits how
    /// much text is copied.
    pub(super) fn copy(&mut self, source: &str, target: &str, guard: &Guard) {
        let Ok(guard) = guard.follow((source, target)) else { return };
        let target_folder = target.trim_end_matches('/');

        let source_folder = source.strip_suffix("/*").or_else(|| source.strip_suffix("/."));
        if let Some(source_folder) = source_folder {
            let files = self.mounted;
            for file in files.iter().filter(|file| is_in_folder(&file.path, source_folder)) {
                self.copy(&file.path, &format!("{target_folder}/"), &guard);
            }
            return;
        }

        // If only the source has an extension, the target is taken for a folder.
        let source_name = file_name(source);
        let drops_extension = source_name.contains('.') && !file_name(target).contains('.');
        let target_path = if target.ends_with('/') || drops_extension {
            format!("{target_folder}/{source_name}")
        } else {
            target.to_owned()
        };

        let Some(parts) = self.open(source) else { return };
        if guard.spend_texts(parts.iter().map(|(text, _)| text.as_str())).is_ok() {
            let appends = false;
            self.write(&target_path, parts, appends);
        }
    }

    /// Identifies a file within the pod: by its volume and the path within that volume, or else by
    /// its container and path.
    fn key(&self, path: &str) -> String {
        let Some(container) = self.container else { return path.to_owned() };
        match mounted::volume_of(container, path) {
            Some((volume, _, path_in_volume)) => format!("volume {volume}: {path_in_volume}"),
            None => format!("{}: {path}", container.pointer),
        }
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or_default()
}

fn is_in_folder(path: &str, folder: &str) -> bool {
    path.strip_prefix(folder).is_some_and(|rest| rest.starts_with('/'))
}
