//! Models the files that a container finds at its start: mounted ones, and those that the scripts
//! of its pod have written. Nothing is executed; the model lets us read a Redis config file that a
//! start script builds.

use super::{
    data::normalize_path,
    mounted::{self, MountedFile},
    unresolved::{UNRESOLVED_START, has_unresolved_part, mark_unresolved},
};
use crate::{Container, ImageFamily, Place, object::guard::Guard};
use redis_conformance_base::glob::Glob;
use std::collections::BTreeMap;

/// The `PATH` of the usual images.
const DEFAULT_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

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
    /// `None` before a script's first `cd`.
    pub(super) directory: Option<ChangedDirectory>,
    /// The full path of each file that this container has written, by the path in its script.
    written_paths: BTreeMap<String, String>,
}

/// Where a script's `cd` commands have led.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ChangedDirectory {
    /// A relative path starts at the directory in which the container starts.
    pub(super) path: String,
    /// The location of the last `cd`.
    pub(super) place: Place,
    /// The path to which `cd -` returns.
    previous_path: String,
    /// Whether a `cd` was in a branch or a function, and so may not have run.
    is_conditional: bool,
}

/// Returns the directory in which a container starts, or `None` if only its image knows.
fn initial_directory<'c>(container: &Container<'c>) -> Option<&'c str> {
    if let Some(directory) = container.json["workingDir"].as_str() {
        return Some(directory);
    }

    let image = container.image();
    if image.is_official() {
        Some("/data")
    } else if image.family() == Some(ImageFamily::Bitnami) || image.is_busybox_or_alpine() {
        Some("/")
    } else {
        None
    }
}

/// Joins a relative path to the directory. A path that begins with an unknown value may be
/// absolute, and is left as it is.
pub(super) fn resolve_path(directory: &str, path: &str) -> String {
    if path.starts_with(['/', UNRESOLVED_START]) {
        path.to_owned()
    } else {
        format!("{directory}/{path}")
    }
}

impl<'d> ContainerDisk<'d> {
    pub(super) fn new(
        container: Option<&'d Container<'d>>,
        mounted: &'d [MountedFile],
        written: &'d mut WrittenFiles,
    ) -> Self {
        Self { container, mounted, written, directory: None, written_paths: BTreeMap::new() }
    }

    /// Models `cd TARGET`. `is_conditional` says whether the command may not run.
    pub(super) fn change_directory(&mut self, target: &str, place: Place, is_conditional: bool) {
        let current = self.directory.as_ref();
        let previous_path = current.map_or(".", |current| &current.path).to_owned();
        let path = match current {
            Some(current) if target == "-" => current.previous_path.clone(),
            Some(current) => resolve_path(&current.path, target),
            None => target.to_owned(),
        };

        let is_conditional = is_conditional || current.is_some_and(|it| it.is_conditional);
        self.directory = Some(ChangedDirectory { path, place, previous_path, is_conditional });
    }

    /// Returns the working directory, which may have unresolved parts.
    pub(super) fn working_directory(&self) -> String {
        let is_init = self.container.is_some_and(|container| container.init);
        let initial = match self.container.and_then(initial_directory) {
            Some(directory) => directory.to_owned(),
            // A guess could put the files of an init container on a volume of the server.
            None if is_init => mark_unresolved("PWD"),
            // The unknown image of a server is probably built on that of Redis.
            None => "/data".to_owned(),
        };

        match &self.directory {
            Some(directory) => resolve_path(&initial, &directory.path),
            None => initial,
        }
    }

    fn absolute_path(&self, path: &str) -> String {
        normalize_path(&resolve_path(&self.working_directory(), path))
    }

    /// Returns the full path of an existing file, which may have unresolved parts.
    pub(super) fn find_file(&self, path: &str) -> Option<String> {
        let absolute = self.absolute_path(path);
        if self.content(&absolute).is_some() {
            return Some(absolute);
        }

        // The reader applies each `cd`, even one that never runs. So the script probably means the
        // file that it has written by the same path.
        self.written_paths.get(path).cloned()
    }

    /// Like [`Self::find_file`], but a guessed path may also mean the only mounted file of that
    /// name. So the `seed.sh` of `cd "$(dirname "$0")"; sh seed.sh` is found.
    pub(super) fn find_script(&self, path: &str) -> Option<String> {
        let found = self.find_file(path);
        if found.is_some() || !self.is_guessed(path) {
            return found;
        }

        let mut namesakes = self.mounted.iter().filter(|it| file_name(&it.path) == file_name(path));
        let script = namesakes.next()?;
        if namesakes.next().is_some() { None } else { Some(script.path.clone()) }
    }

    /// Whether the path may lead elsewhere in the running container than in this model.
    pub(super) fn is_guessed(&self, path: &str) -> bool {
        if has_unresolved_part(&self.absolute_path(path)) {
            return true;
        }
        if path.starts_with('/') {
            return false;
        }

        let has_known_start = self.container.and_then(initial_directory).is_some();
        match &self.directory {
            Some(directory) if directory.is_conditional => true,
            Some(directory) if directory.path.starts_with('/') => false,
            _ => !has_known_start,
        }
    }

    /// Looks a bare name up in the folders of the container's `PATH`, and then in the usual ones.
    pub(super) fn find_in_path(&self, name: &str, search_path: Option<&str>) -> Option<String> {
        if name.contains('/') {
            return None;
        }

        let folders = search_path.into_iter().chain([DEFAULT_PATH]).flat_map(|it| it.split(':'));
        let mut paths = folders.map(|folder| format!("{}/{name}", folder.trim_end_matches('/')));
        paths.find(|path| self.content(path).is_some())
    }

    /// Returns the content of the file at a path, or `None` if there is no such file. For a pattern
    /// such as `/etc/redis/*.conf`, it joins the mounted files that match, in alphabetical order.
    pub(super) fn open(&self, path: &str) -> Option<TextParts> {
        if !path.contains(['*', '?']) {
            return self.content(&self.find_file(path)?);
        }

        let pattern = Glob::shell(&self.absolute_path(path));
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
        let existing = if appends { self.find_file(path) } else { None };
        let mut content = existing.as_ref().and_then(|path| self.content(path)).unwrap_or_default();
        content.extend(parts);

        let absolute = existing.unwrap_or_else(|| self.absolute_path(path));
        self.store(path, absolute, content);
    }

    /// Replaces the content of an existing file.
    pub(super) fn edit(&mut self, path: &str, content: TextParts) {
        if let Some(absolute) = self.find_file(path) {
            self.store(path, absolute, content);
        }
    }

    fn store(&mut self, path: &str, absolute: String, content: TextParts) {
        self.written.insert(self.key(&absolute), content);
        self.written_paths.insert(path.to_owned(), absolute);
    }

    /// Whether a script of this container has written a file by exactly this path.
    pub(super) fn has_written(&self, path: &str) -> bool {
        self.written_paths.contains_key(path)
    }

    /// Whether a script has written to a relative path that is only guessed to be this file.
    pub(super) fn has_guessed_write(&self, absolute: &str) -> bool {
        let mut writes = self.written_paths.iter().filter(|(_, target)| *target == absolute);
        writes.any(|(path, _)| !path.starts_with('/') && self.is_guessed(path))
    }

    /// Models `cp SOURCE TARGET`. Either may be a folder. The `guard` stops cycles and limits how
    /// much text is copied.
    pub(super) fn copy(&mut self, source: &str, target: &str, guard: &Guard) {
        let Ok(guard) = guard.follow((source, target)) else { return };
        let target_folder = target.trim_end_matches('/');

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
