//! Models the files that a container finds at its start: mounted ones, and those that the scripts
//! of its pod have written. Nothing is executed; the model lets us read a Redis config file that a
//! start script builds.

use super::{
    data::normalize_path,
    mounted::{self, MountedFile},
    script::ScriptWord,
    unresolved::UNRESOLVED_START,
};
use crate::{
    base::glob::Glob,
    manifest::{Container, ImageFamily, Place, object::guard::Guard},
};
use std::collections::BTreeMap;

/// The usual folders of `PATH`, in the order in which a shell searches them.
const PROGRAM_FOLDERS: [&str; 6] =
    ["/usr/local/sbin", "/usr/local/bin", "/usr/sbin", "/usr/bin", "/sbin", "/bin"];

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
    /// Where a script's `cd` commands have led, and the location of the last one. A relative path
    /// starts at the container's [`initial_directory`]. `None` before the first `cd`.
    pub(super) directory: Option<ScriptWord>,
}

/// Returns the directory in which a container starts. An unknown image is taken to be built on that
/// of Redis.
pub(super) fn initial_directory<'c>(container: &Container<'c>) -> &'c str {
    if let Some(directory) = container.json["workingDir"].as_str() {
        return directory;
    }

    let image = container.image();
    let starts_at_root = image.family() == Some(ImageFamily::Bitnami) || image.is_shell_only();
    if starts_at_root { "/" } else { "/data" }
}

/// Joins a relative path to the directory. A path that begins with an unknown value may be absolute,
/// and is left as it is.
pub(super) fn resolve_path(directory: &str, path: &str) -> String {
    if path.starts_with(['/', UNRESOLVED_START]) {
        path.to_owned()
    } else {
        format!("{directory}/{path}")
    }
}

impl ContainerDisk<'_> {
    /// Models `cd`.
    pub(super) fn change_directory(&mut self, (path, place): ScriptWord) {
        let path = match &self.directory {
            Some((current, _)) => resolve_path(current, &path),
            None => path,
        };
        self.directory = Some((path, place));
    }

    /// Returns the working directory, which may have unresolved parts.
    pub(super) fn working_directory(&self) -> String {
        let initial = self.container.map_or("/", initial_directory);
        match &self.directory {
            Some((path, _)) => resolve_path(initial, path),
            None => initial.to_owned(),
        }
    }

    /// Returns the path from the root, unless its beginning is unknown.
    pub(super) fn absolute_path(&self, path: &str) -> String {
        let resolved = resolve_path(&self.working_directory(), path);
        if resolved.starts_with('/') { normalize_path(&resolved) } else { resolved }
    }

    /// Returns the path of the file that a shell runs for this bare name, if the model has one.
    pub(super) fn find_program(&self, name: &str) -> Option<String> {
        let mut paths = PROGRAM_FOLDERS.iter().map(|folder| format!("{folder}/{name}"));
        paths.find(|path| self.content(path).is_some())
    }

    /// Returns the content of the file at a path, or `None` if there is no such file. For a pattern
    /// such as `/etc/redis/*.conf`, it joins the mounted files that match, in alphabetical order.
    pub(super) fn open(&self, path: &str) -> Option<TextParts> {
        let is_pattern = path.contains(['*', '?']);
        let path = self.absolute_path(path);
        if !is_pattern {
            return self.content(&path);
        }

        let pattern = Glob::shell(&path);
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
        self.written.insert(self.key(&self.absolute_path(path)), content);
    }

    /// Models `cp SOURCE TARGET`. Either may be a folder. The `guard` stops cycles and limits how
    /// much text is copied.
    pub(super) fn copy(&mut self, source: &str, target: &str, guard: &Guard) {
        let Ok(guard) = guard.follow((source, target)) else { return };
        let target_folder = self.absolute_path(target);

        let source_folder = source.strip_suffix("/*").or_else(|| source.strip_suffix("/."));
        if let Some(source_folder) = source_folder {
            let files = self.mounted;
            let source_folder = self.absolute_path(source_folder);
            for file in files.iter().filter(|file| is_in_folder(&file.path, &source_folder)) {
                self.copy(&file.path, &format!("{target_folder}/"), &guard);
            }
            return;
        }

        // If only the source has an extension, the target is taken for a folder.
        let source_name = file_name(source);
        let drops_extension = source_name.contains('.') && !file_name(target).contains('.');
        let target_path = if matches!(file_name(target), "" | ".") || drops_extension {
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

    /// Identifies the file at an absolute path within the pod: by its volume and the path within
    /// that volume, or else by its container and path.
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
