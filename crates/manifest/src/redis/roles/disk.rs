//! Describes a container to the reader of shell: its variables, its mounts and what its image
//! holds. Nothing is executed; this lets us read a Redis config file that a start script builds.

use super::{
    environment,
    launch::{location_of, server_words},
    mounted::{self, MountedFile, path_below},
};
use crate::{Container, ObjectIndex, object::json};
use redis_conformance_base::image::ImageFamily;
use redis_conformance_shell::{
    Entry, Files, Machine, Text, Word, has_unresolved_part, mark_unresolved, normalize_path,
    resolve_path,
};
use std::{borrow::Cow, collections::BTreeMap, path::Path};

/// Variables that the kubelet, the shell or the image sets.
pub(crate) const PREDEFINED_VARIABLES: &[&str] = &[
    "BASH_VERSION",
    "EUID",
    "HOME",
    "HOSTNAME",
    "IFS",
    "LANG",
    "LINENO",
    "LOGNAME",
    "OLDPWD",
    "OPTARG",
    "OPTIND",
    "PATH",
    "PPID",
    "PWD",
    "RANDOM",
    "SECONDS",
    "SHELL",
    "TERM",
    "TMPDIR",
    "UID",
    "USER",
];

/// The top folders in which an official image, the runtime or Vault's injector has files.
const IMAGE_FOLDERS: &str = ".dockerenv bin boot data dev etc home lib lib64 media mnt opt proc \
                             root run sbin srv sys tmp usr var vault";
/// The usual places for a configuration, which an official image leaves empty.
const CONFIG_FOLDERS: [&str; 4] =
    ["/etc/redis", "/etc/valkey", "/usr/local/etc/redis", "/usr/local/etc/valkey"];
/// The directory in which the official images start.
const DATA_FOLDER: &str = "/data";

/// One container as its scripts find it. The default is a container of which nothing is known.
///
/// It holds all that a walk can ask for, so equal machines give equal walks.
#[derive(Default, PartialEq, Eq)]
pub(super) struct ContainerMachine<'m> {
    /// Where the container is in its workload.
    pointer: String,
    initial_directory: Option<String>,
    has_busybox_shell: Option<bool>,
    starts_first: bool,
    /// Whether no value is a stand-in for a variable that Compose lacks.
    has_only_real_values: bool,
    mounted: Cow<'m, [MountedFile]>,
    /// The deepest comes first.
    mounts: Vec<Mount>,
    /// A value that only the running container knows is unresolved.
    variables: BTreeMap<String, String>,
    /// Whether the manifests name all variables, except the predefined ones.
    has_all_variables: bool,
    /// Whether the image is known to hold no script or configuration of its own.
    has_plain_image: bool,
    /// Whether the image's `docker-entrypoint.sh` starts another program than Redis. Most official
    /// images have a script of that name.
    pub(super) has_other_entrypoint: bool,
}

#[derive(Clone, PartialEq, Eq)]
struct Mount {
    path: String,
    /// The path by which all containers of the pod know the mounted folder.
    shared_path: String,
    /// What is at a path of the volume that the manifests give no file.
    other_entry: Entry,
    is_read_only: bool,
}

impl<'m> ContainerMachine<'m> {
    pub(super) fn new(
        index: &ObjectIndex<'_>,
        container: &Container<'_>,
        mounted: &'m [MountedFile],
        variables: BTreeMap<String, String>,
    ) -> Self {
        let mut mounts = Vec::new();
        for (_, mount) in container.items("volumeMounts") {
            let name = json::text(mount, "/name");
            let other_entry = mounted::other_entry(index, &container.workload, name);
            mounts.push(Mount {
                path: normalize_path(json::text(mount, "/mountPath")),
                shared_path: format!("/volumes/{name}/{}", json::text(mount, "/subPath")),
                // Only a volume that the kubelet fills can keep nothing of an earlier start.
                is_read_only: mount["readOnly"] == true || other_entry != Entry::Leftover,
                other_entry,
            });
        }
        mounts.sort_by_key(|mount| mount.path.len());
        mounts.reverse();

        let has_plain_image = has_plain_image(container);
        let compose = container.workload.object.compose();
        Self {
            pointer: container.pointer.clone(),
            initial_directory: initial_directory(container).map(str::to_owned),
            has_busybox_shell: has_busybox_shell(container),
            starts_first: starts_first(container),
            has_only_real_values: !compose.is_some_and(|it| it.variables.may_be_lacking()),
            mounted: Cow::Borrowed(mounted),
            mounts,
            variables,
            has_all_variables: has_plain_image && environment::has_all_sources(index, container),
            has_plain_image,
            has_other_entrypoint: false,
        }
    }

    /// Returns a copy that borrows nothing.
    pub(super) fn detached(&self) -> ContainerMachine<'static> {
        ContainerMachine {
            pointer: self.pointer.clone(),
            initial_directory: self.initial_directory.clone(),
            mounted: Cow::Owned(self.mounted.to_vec()),
            mounts: self.mounts.clone(),
            variables: self.variables.clone(),
            has_busybox_shell: self.has_busybox_shell,
            starts_first: self.starts_first,
            has_only_real_values: self.has_only_real_values,
            has_all_variables: self.has_all_variables,
            has_plain_image: self.has_plain_image,
            has_other_entrypoint: self.has_other_entrypoint,
        }
    }

    /// Returns the paths of the mounts that the container can write to.
    pub(super) fn writable_mounts(&self) -> impl Iterator<Item = &str> {
        self.mounts.iter().filter(|mount| !mount.is_read_only).map(|mount| mount.path.as_str())
    }

    /// Returns the mount that holds a path, and the rest of the path.
    fn mount_of<'p>(&self, path: &'p str) -> Option<(&Mount, &'p str)> {
        self.mounts.iter().find_map(|mount| Some((mount, path_below(path, &mount.path)?)))
    }

    fn entry_of_image(&self, path: &str) -> Entry {
        let top_folder = path.split('/').nth(1).unwrap_or_default();
        let may_be_in_image = IMAGE_FOLDERS.split(' ').any(|folder| folder == top_folder)
            && !CONFIG_FOLDERS.iter().any(|folder| path_below(path, folder).is_some());

        if path == "/" || path == "/tmp" {
            Entry::Folder
        } else if self.has_plain_image && !may_be_in_image && !has_unresolved_part(path) {
            Entry::Missing
        } else if self.has_plain_image || matches!(top_folder, "tmp" | "data") {
            Entry::Leftover
        } else {
            Entry::Unknown
        }
    }
}

/// Whether the image is known to set no variable that a script reads, and to hold no configuration.
pub(super) fn has_plain_image(container: &Container<'_>) -> bool {
    let image = container.image();
    image.is_official() || image.is_busybox_or_alpine()
}

/// Whether it is an init container or a native sidecar, which may prepare files for the others.
pub(super) fn starts_first(container: &Container<'_>) -> bool {
    container.pointer.contains("/initContainers/")
}

/// Returns the directory in which a container starts, or `None` if only its image knows.
fn initial_directory<'c>(container: &Container<'c>) -> Option<&'c str> {
    if let Some(directory) = container.json["workingDir"].as_str() {
        return Some(directory);
    }

    let image = container.image();
    if image.is_official() {
        Some(DATA_FOLDER)
    } else if image.family() == Some(ImageFamily::Bitnami) || image.is_busybox_or_alpine() {
        Some("/")
    } else {
        None
    }
}

/// Whether the container's `sh` is that of BusyBox. `None` if only its image knows.
fn has_busybox_shell(container: &Container<'_>) -> Option<bool> {
    let image = container.image();
    // A digest alone does not show the distribution.
    let has_only_digest = image.tag.is_none() && image.digest.is_some();
    if image.is_busybox_or_alpine() {
        Some(true)
    } else if !image.is_official() || has_only_digest {
        None
    } else {
        Some(image.tag.is_some_and(|tag| tag.contains("alpine")))
    }
}

impl Machine for ContainerMachine<'_> {
    fn variable(&self, name: &str) -> Option<String> {
        let may_be_set = !self.has_all_variables
            || PREDEFINED_VARIABLES.contains(&name)
            || matches!(name, "REDIS_VERSION" | "VALKEY_VERSION")
            || name.starts_with("KUBERNETES_");
        self.variables.get(name).cloned().or_else(|| may_be_set.then(|| mark_unresolved(name)))
    }

    fn directory(&self) -> String {
        self.initial_directory.clone().unwrap_or_else(|| mark_unresolved("PWD"))
    }

    fn entry(&self, path: &str) -> Entry {
        if let Some(file) = self.mounted.iter().find(|file| file.path == path) {
            return Entry::File(Text::new(&file.content, location_of(&file.place)));
        }

        let files = self.mounted.iter().map(|file| &file.path);
        let mut known_paths = files.chain(self.mounts.iter().map(|mount| &mount.path));
        if known_paths.any(|known| path_below(known, path).is_some_and(|rest| !rest.is_empty())) {
            return Entry::Folder;
        }

        match self.mount_of(path) {
            // The mount of a single file has an extension.
            Some((_, "")) if Path::new(path).extension().is_none() => Entry::Folder,
            Some((_, "")) => Entry::Leftover,
            Some((mount, _)) => mount.other_entry.clone(),
            None => self.entry_of_image(path),
        }
    }

    fn known_files(&self) -> Vec<&str> {
        self.mounted.iter().map(|file| file.path.as_str()).collect()
    }

    fn is_read_only(&self, path: &str) -> bool {
        self.mount_of(path).is_some_and(|(mount, _)| mount.is_read_only)
    }

    /// An init container with an image of its own may be there to render the configuration.
    fn folders_open_to_programs(&self) -> Vec<&str> {
        let may_render = self.starts_first && !self.has_plain_image;
        self.writable_mounts().filter(|_| may_render).collect()
    }

    fn shared_path(&self, path: &str) -> String {
        match self.mount_of(path) {
            Some((mount, rest)) => normalize_path(&format!("{}/{rest}", mount.shared_path)),
            None => format!("{}{path}", self.pointer),
        }
    }

    fn has_busybox_shell(&self) -> Option<bool> {
        self.has_busybox_shell
    }

    fn has_stand_ins(&self) -> bool {
        !self.has_only_real_values
    }

    fn starts_server(&self, words: &[Word]) -> bool {
        server_words(words, self.has_other_entrypoint).is_some()
    }
}

/// The files as a server finds them at its start.
pub(super) struct ContainerDisk<'d> {
    pub(super) machine: &'d ContainerMachine<'d>,
    pub(super) files: &'d Files,
    /// Where the `cd` commands of a start script have led, if there were any.
    pub(super) directory: Option<&'d Word>,
}

impl ContainerDisk<'_> {
    /// Returns the working directory, which may have unresolved parts. The unknown image of a
    /// server is probably built on that of Redis, and starts where that does.
    pub(super) fn working_directory(&self) -> String {
        self.below(self.machine.initial_directory.as_deref().unwrap_or(DATA_FOLDER))
    }

    fn below(&self, initial_directory: &str) -> String {
        match self.directory {
            Some(directory) => resolve_path(initial_directory, &directory.text),
            None => initial_directory.to_owned(),
        }
    }

    /// Returns the absolute path and the content of a file, or `None` if it is not known.
    pub(super) fn find(&self, path: &str) -> Option<(String, Text)> {
        let directories = [self.below(&self.machine.directory()), self.working_directory()];
        directories.iter().find_map(|directory| {
            let absolute = normalize_path(&resolve_path(directory, path));
            match self.files.entry(self.machine, &absolute) {
                // Without the file, the server would not start.
                Entry::File(text) | Entry::OptionalFile(text) => Some((absolute, text)),
                _ => None,
            }
        })
    }

    /// Returns the content of a file. For a pattern such as `/etc/redis/*.conf`, it joins the files
    /// that match.
    pub(super) fn open(&self, path: &str) -> Option<Text> {
        if !path.contains(['*', '?']) || has_unresolved_part(path) {
            return self.find(path).map(|(_, text)| text);
        }

        let pattern = normalize_path(&resolve_path(&self.working_directory(), path));
        let mut content = Text::default();
        for path in self.files.matching(self.machine, &pattern) {
            match self.files.entry(self.machine, &path) {
                Entry::File(text) => content.append(&text),
                Entry::OptionalFile(mut text) => {
                    text.end_line();
                    content.append(&Text::either(&text, &Text::default()));
                }
                _ => {}
            }
            content.end_line();
        }
        Some(content)
    }
}
