//! Lays out the files of a stand-in and writes them as a tar layer.
//!
//! The output is reproducible: entries are sorted and have no timestamps. Files of this machine
//! with the same content are stored once.

use super::{
    super::{
        Image,
        skeleton::{self, below_root},
    },
    ArchiveError, DEFAULT_DIRECTORY, DEFAULT_FILE, ModeAndOwner,
    libraries::{self, Libraries, ProgramKind},
    program::ProgramFile,
    tar_header, tools,
};
use std::{
    collections::BTreeMap,
    io::{self, Write},
    path::{Path, PathBuf},
};
use tar::{Builder, EntryType};

/// The folder for an image's programs. A program's name may be a path relative to it, such as
/// `../share/redis-server`.
const BIN_FOLDER: &str = "/usr/local/bin";
/// The path of BusyBox, to which all of its tools link.
const BUSYBOX: &str = "/bin/busybox";
/// The path to which [`Layer::split_off`] moves a program that several images have in common.
const SHARED_PROGRAM: &str = "/usr/local/libexec/redis-conformance";

const EXECUTABLE: ModeAndOwner = (0o755, 0, 0);
const SYMLINK: ModeAndOwner = (0o777, 0, 0);

/// The file tree of one image layer.
#[derive(Debug, Default)]
pub(super) struct Layer {
    /// The entries, by their path relative to the root.
    entries: BTreeMap<PathBuf, LayerEntry>,
    /// The files to copy from this machine. No two have the same content.
    host_files: Vec<ProgramFile>,
}

#[derive(Debug)]
enum LayerEntry {
    Directory(ModeAndOwner),
    /// A file whose content the image defines.
    File(Vec<u8>, ModeAndOwner),
    /// An index into `host_files`. The file is owned by root, and every user may run it.
    HostFile(usize),
    Symlink(PathBuf),
}

/// The result of [`Layer::register_host_file`].
struct RegisteredFile {
    /// The file's index in `host_files`.
    index: usize,
    /// Whether the layer had no file with this content before.
    is_new: bool,
}

impl Layer {
    /// Lays out an image, with all files of this machine that its programs need.
    ///
    /// # Errors
    /// If a program cannot be read, or would not run in the image.
    pub(super) fn from_image(image: &Image, busybox: Option<&Path>) -> Result<Self, ArchiveError> {
        let mut layer = Self::default();
        layer.add_directories_and_files(image);

        let mut scripts_with_interpreter = Vec::new();
        for (name, source) in &image.programs {
            let interpreter = layer.add_program(&Path::new(BIN_FOLDER).join(name), source)?;
            if let Some(interpreter) = interpreter {
                scripts_with_interpreter.push((source, interpreter));
            }
        }

        // These are the files and folders that the programs open by path.
        for path in &image.opened {
            layer.add_host_tree(path)?;
        }

        if let Some(busybox) = busybox {
            layer.add_program(Path::new(BUSYBOX), busybox)?;
            for applet in tools::applets(busybox)? {
                layer.add_symlink(&applet, BUSYBOX);
            }
        }

        // This check comes last, because BusyBox may provide the interpreter.
        for (script, interpreter) in scripts_with_interpreter {
            layer.require_interpreter(script, &interpreter)?;
        }
        Ok(layer)
    }

    /// Moves a program into a new layer, which several images can then share, and leaves symbolic
    /// links to it in this one. Returns `None` if this layer lacks the program.
    pub(super) fn split_off(&mut self, program: &Path) -> Result<Option<Self>, ArchiveError> {
        // Registering finds the program by its content. If it is new, no entry refers to it, so it
        // is never written.
        let RegisteredFile { index, is_new } = self.register_host_file(program)?;
        if is_new {
            return Ok(None);
        }

        for entry in self.entries.values_mut() {
            if matches!(entry, LayerEntry::HostFile(other_index) if *other_index == index) {
                *entry = LayerEntry::Symlink(SHARED_PROGRAM.into());
            }
        }

        let mut shared = Self::default();
        let shared_index = shared.register_host_file(program)?.index;
        shared.insert(Path::new(SHARED_PROGRAM), LayerEntry::HostFile(shared_index));
        Ok(Some(shared))
    }

    /// Adds the directories and files of the image, and those that every image has.
    fn add_directories_and_files(&mut self, image: &Image) {
        for (path, mode) in skeleton::DIRECTORIES {
            self.entries.insert(path.into(), LayerEntry::Directory((mode, 0, 0)));
        }
        self.add_symlink(Path::new("/var/run"), "../run");

        for (path, mode_and_owner) in &image.directories {
            self.insert(path, LayerEntry::Directory(*mode_and_owner));
        }
        for (path, (content, mode, uid, gid)) in &image.files {
            self.insert(path, LayerEntry::File(content.clone(), (*mode, *uid, *gid)));
        }

        for (name, content) in skeleton::ETC_FILES {
            let path = Path::new("/etc").join(name);
            self.insert_if_absent(&path, LayerEntry::File(content.into(), DEFAULT_FILE));
        }
    }

    /// Adds the program `source` of this machine at `destination`, together with its libraries.
    ///
    /// Returns the interpreter if the program is a script that was not in the layer before.
    fn add_program(
        &mut self,
        destination: &Path,
        source: &Path,
    ) -> Result<Option<PathBuf>, ArchiveError> {
        let RegisteredFile { index, is_new } = self.register_host_file(source)?;
        self.insert_if_absent(destination, LayerEntry::HostFile(index));

        // The same program may have several names. Its needs were handled under the first one.
        if !is_new {
            return Ok(None);
        }

        match libraries::inspect_program(source)? {
            ProgramKind::Script(interpreter) => Ok(Some(interpreter)),
            ProgramKind::Static => Ok(None),
            ProgramKind::Dynamic(libraries) => {
                self.add_libraries(libraries)?;
                Ok(None)
            }
        }
    }

    fn add_libraries(&mut self, libraries: Libraries) -> Result<(), ArchiveError> {
        for library in libraries.files {
            self.add_host_file(&library)?;
        }

        // These become hard links. A pod of the Docker target sees only the usual folders of
        // libraries, so a symbolic link to one such as `/opt/gcc/lib` would lead nowhere.
        for (link, library) in libraries.links {
            let index = self.register_host_file(&library)?.index;
            self.insert_if_absent(&link, LayerEntry::HostFile(index));
        }
        Ok(())
    }

    fn require_interpreter(&self, script: &Path, interpreter: &Path) -> Result<(), ArchiveError> {
        if self.entries.contains_key(&entry_path(interpreter)) {
            return Ok(());
        }

        let reason = format!(
            "it is a script for {}, which the image lacks; name a program instead, or give the \
             image tools that have it",
            interpreter.display()
        );
        Err(ArchiveError::Unusable { path: script.to_path_buf(), reason })
    }

    /// Adds a file, or all files below a folder, at the paths that they have on this machine.
    fn add_host_tree(&mut self, path: &Path) -> Result<(), ArchiveError> {
        if !path.is_dir() {
            return self.add_host_file(path);
        }

        let unreadable = |cause| ArchiveError::Unreadable { path: path.to_path_buf(), cause };
        for entry in path.read_dir().map_err(unreadable)? {
            self.add_host_tree(&entry.map_err(unreadable)?.path())?;
        }
        Ok(())
    }

    /// Adds a file at the path that it has on this machine.
    fn add_host_file(&mut self, path: &Path) -> Result<(), ArchiveError> {
        let index = self.register_host_file(path)?.index;
        self.insert_if_absent(path, LayerEntry::HostFile(index));
        Ok(())
    }

    /// Appends a file to `host_files`, unless one with the same content is already there.
    fn register_host_file(&mut self, path: &Path) -> Result<RegisteredFile, ArchiveError> {
        let unreadable = |cause| ArchiveError::Unreadable { path: path.to_path_buf(), cause };
        let file = ProgramFile::open(path).map_err(unreadable)?;
        for (index, known) in self.host_files.iter().enumerate() {
            if known.has_same_content(&file).map_err(unreadable)? {
                return Ok(RegisteredFile { index, is_new: false });
            }
        }

        self.host_files.push(file);
        Ok(RegisteredFile { index: self.host_files.len() - 1, is_new: true })
    }

    fn add_symlink(&mut self, path: &Path, target: impl Into<PathBuf>) {
        self.insert_if_absent(path, LayerEntry::Symlink(target.into()));
    }

    fn insert_if_absent(&mut self, path: &Path, entry: LayerEntry) {
        if !self.entries.contains_key(&entry_path(path)) {
            self.insert(path, entry);
        }
    }

    /// Adds or replaces an entry. Missing parent directories are created, readable by every user.
    fn insert(&mut self, path: &Path, entry: LayerEntry) {
        let path = entry_path(path);
        for parent in path.ancestors().skip(1).filter(|parent| !parent.as_os_str().is_empty()) {
            self.entries
                .entry(parent.to_path_buf())
                .or_insert(LayerEntry::Directory(DEFAULT_DIRECTORY));
        }
        self.entries.insert(path, entry);
    }

    /// Writes the layer as a tar archive, with each directory before its contents.
    ///
    /// # Errors
    /// If a program can no longer be read, or if writing to `out` fails.
    pub(super) fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut tar = Builder::new(out);
        // The path under which each host file was written first, by its index.
        let mut first_paths: BTreeMap<usize, &Path> = BTreeMap::new();

        for (path, entry) in &self.entries {
            match entry {
                LayerEntry::Directory(mode_and_owner) => {
                    let mut name = path.clone().into_os_string();
                    name.push("/");
                    let mut header = tar_header(EntryType::Directory, *mode_and_owner, 0);
                    tar.append_data(&mut header, name, io::empty())?;
                }
                LayerEntry::File(content, mode_and_owner) => {
                    let mut header =
                        tar_header(EntryType::Regular, *mode_and_owner, content.len() as u64);
                    tar.append_data(&mut header, path, content.as_slice())?;
                }
                LayerEntry::Symlink(target) => {
                    let mut header = tar_header(EntryType::Symlink, SYMLINK, 0);
                    tar.append_link(&mut header, path, target)?;
                }
                LayerEntry::HostFile(index) => {
                    if let Some(first_path) = first_paths.get(index) {
                        // The content is already in the archive, so link to it. With a hard link,
                        // a program can still tell by which name it was started.
                        let mut header = tar_header(EntryType::Link, EXECUTABLE, 0);
                        tar.append_link(&mut header, path, first_path)?;
                    } else {
                        let file = &self.host_files[*index];
                        let mut header = tar_header(EntryType::Regular, EXECUTABLE, file.length);
                        tar.append_data(&mut header, path, file.content()?)?;
                        first_paths.insert(*index, path);
                    }
                }
            }
        }
        tar.finish()
    }
}

/// Converts a path in the image to the key of its entry: relative to the root, and with the
/// symbolic link from `/var/run` to `/run` resolved.
fn entry_path(path: &Path) -> PathBuf {
    let path = below_root(path);
    if let Ok(rest) = path.strip_prefix("var/run")
        && !rest.as_os_str().is_empty()
    {
        return Path::new("run").join(rest);
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_library_from_another_folder_is_a_file_beside_the_c_library() {
        let library = tempfile::NamedTempFile::new().expect("a temporary file");
        let files = vec![library.path().to_owned()];
        let links = vec![("/lib/libx.so.1".into(), library.path().to_owned())];

        let mut layer = Layer::default();
        layer.add_libraries(Libraries { files, links }).expect("readable");

        assert!(matches!(layer.entries[Path::new("lib/libx.so.1")], LayerEntry::HostFile(0)));
        assert_eq!(layer.host_files.len(), 1);
    }
}
