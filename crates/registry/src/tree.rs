//! Writes the files of an image into a folder as if that were the root of the file system: the
//! image's links lead to paths in the image, never outside. That folder with its content is called
//! the tree.
//!
//! The kernel resolves every path beneath the folder (`openat2` with `RESOLVE_IN_ROOT`), so this
//! needs no privileges. `layer.rs` reads the archives of the layers, and calls [`TreeWriter`] for
//! each entry. A whiteout is an entry that removes something which a lower layer has written.

use nix::{
    dir::{Dir, Type},
    errno::Errno,
    fcntl::{AtFlags, OFlag, openat, readlinkat},
    libc::mode_t,
    sys::{
        stat::{
            FchmodatFlags, Mode, UtimensatFlags, fchmod, fchmodat, fstat, futimens, mkdirat,
            utimensat,
        },
        time::TimeSpec,
    },
    unistd::{Gid, Uid, UnlinkatFlags, fchownat, linkat, symlinkat, unlinkat},
};
use std::{
    collections::{HashMap, HashSet},
    ffi::{OsStr, OsString},
    fs::File,
    io::{self, Read},
    os::{
        fd::{AsFd, OwnedFd},
        unix::ffi::OsStrExt,
    },
    path::{Path, PathBuf},
    time::Duration,
};

/// The limit for nested folders. It is more than any image has, and low enough that a tree can
/// always be removed.
const MAX_DEPTH: u32 = 200;
/// The limit for the recursion that creates the missing folders of a path. Each missing parent and
/// each link on the way is one step.
const MAX_PATH_STEPS: u32 = 2 * MAX_DEPTH;

const FOLDER_FLAGS: OFlag = OFlag::O_DIRECTORY.union(OFlag::O_CLOEXEC);

/// Makes a system call act on an open file itself, and not on a name in it. Only Linux has this
/// flag, and other systems unpack nothing.
#[cfg(target_os = "linux")]
const EMPTY_PATH: AtFlags = AtFlags::AT_EMPTY_PATH;
#[cfg(not(target_os = "linux"))]
const EMPTY_PATH: AtFlags = AtFlags::empty();

/// The mode, owner and modification time of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Attributes {
    pub(super) mode: u32,
    pub(super) uid: u32,
    pub(super) gid: u32,
    /// Seconds since 1970.
    pub(super) modified: u64,
}

/// The attributes of a folder that has no entry of its own in any layer, such as `etc` if a layer
/// lists only `etc/hosts`.
const IMPLIED_FOLDER: Attributes = Attributes { mode: 0o755, uid: 0, gid: 0, modified: 0 };

/// Writes the root file system of an image, layer by layer.
pub(super) struct TreeWriter {
    root: OwnedFd,
    /// All folders, by inode.
    folders: HashMap<u64, PendingFolder>,
    /// The entries that the current layer has written, each as its folder's inode and its name.
    /// A whiteout does not remove them.
    in_current_layer: HashSet<(u64, OsString)>,
    /// Whether every entry could be given its owner.
    has_all_owners: bool,
}

/// A folder whose mode and time are set only at the end. The mode could prevent writing into the
/// folder, and each write would change the time.
struct PendingFolder {
    mode: u32,
    modified: u64,
    /// The number of folders above this one.
    depth: u32,
}

impl PendingFolder {
    /// Returns a folder with the attributes of one that has no entry of its own in any layer.
    fn implied(depth: u32) -> Self {
        Self { mode: IMPLIED_FOLDER.mode, modified: IMPLIED_FOLDER.modified, depth }
    }
}

/// A name in an open folder. The entry need not exist.
struct EntryLocation {
    folder: OwnedFd,
    folder_inode: u64,
    name: OsString,
}

/// An entry in the listing of a folder.
struct FolderEntry {
    name: OsString,
    /// `None` if the file system does not report the type.
    file_type: Option<Type>,
}

impl TreeWriter {
    /// Starts a tree in the empty folder `root`.
    pub(super) fn new(root: &Path) -> io::Result<Self> {
        let root = OwnedFd::from(File::open(root)?);
        // Try `openat2` once, so that its absence gets a clear error message.
        match open_beneath(&root, Path::new(""), FOLDER_FLAGS) {
            Ok(_) => {}
            Err(Errno::ENOSYS | Errno::EPERM) => {
                return Err(io::Error::other(
                    "this needs the system call openat2: Linux 5.6, and a container runtime that \
                     lets it through",
                ));
            }
            Err(error) => return Err(error.into()),
        }

        let root_depth = 0;
        let folders = HashMap::from([(fstat(&root)?.st_ino, PendingFolder::implied(root_depth))]);
        Ok(Self { root, folders, in_current_layer: HashSet::new(), has_all_owners: true })
    }

    /// Starts a new layer. Everything that was written so far now belongs to lower layers.
    pub(super) fn next_layer(&mut self) {
        self.in_current_layer.clear();
    }

    /// Creates a folder, or changes the attributes of an existing one. An empty path is the root.
    pub(super) fn add_folder(&mut self, path: &Path, attributes: Attributes) -> io::Result<()> {
        let folder = if path.as_os_str().is_empty() {
            self.root.try_clone()?
        } else {
            let location = self.prepare_entry(path)?;
            self.open_or_replace_with_folder(&location)?
        };

        self.set_owner_of_open_file(&folder, attributes)?;
        if let Some(pending) = self.folders.get_mut(&fstat(&folder)?.st_ino) {
            pending.mode = attributes.mode;
            pending.modified = attributes.modified;
        }
        Ok(())
    }

    /// Writes a file, which replaces any existing entry. Returns the file's length.
    pub(super) fn add_file(
        &mut self,
        path: &Path,
        attributes: Attributes,
        content: &mut dyn Read,
    ) -> io::Result<u64> {
        let location = self.prepare_and_clear_entry(path)?;
        let flags =
            OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let initial_mode = Mode::S_IRUSR | Mode::S_IWUSR;
        let descriptor = openat(&location.folder, location.name.as_os_str(), flags, initial_mode)?;
        let mut file = File::from(descriptor);
        let length = io::copy(content, &mut file)?;

        // A change of the owner clears the setuid and setgid bits, so the mode is set afterwards.
        self.set_owner_of_open_file(&file, attributes)?;
        set_mode_and_time(&file, attributes.mode, attributes.modified)?;
        Ok(length)
    }

    /// Creates a symbolic link, which replaces any existing entry. Its target is not checked.
    pub(super) fn add_symlink(
        &mut self,
        path: &Path,
        target: &Path,
        attributes: Attributes,
    ) -> io::Result<()> {
        let EntryLocation { folder, name, .. } = self.prepare_and_clear_entry(path)?;
        symlinkat(target, &folder, name.as_os_str())?;

        self.set_owner(&folder, &name, attributes, AtFlags::AT_SYMLINK_NOFOLLOW)?;
        let time = to_timespec(attributes.modified);
        utimensat(&folder, name.as_os_str(), &time, &time, UtimensatFlags::NoFollowSymlink)?;
        Ok(())
    }

    /// Creates a hard link at `path` to the file at `target`.
    pub(super) fn add_hard_link(&mut self, path: &Path, target: &Path) -> io::Result<()> {
        let (target_parent, target_name) = split_path(target).ok_or(Errno::EISDIR)?;
        let target_folder = self.open_folder(target_parent)?;
        let EntryLocation { folder, folder_inode, name } = self.prepare_entry(path)?;

        // If an archive links `bin/sh` to `bin/sh`, removing the old entry would remove the target.
        let links_to_itself =
            fstat(&target_folder)?.st_ino == folder_inode && target_name == name.as_os_str();
        if links_to_itself {
            return Ok(());
        }

        remove_entry(&folder, &name)?;
        linkat(&target_folder, target_name, &folder, name.as_os_str(), AtFlags::empty())?;
        Ok(())
    }

    /// Applies a whiteout: removes the entry that lower layers have at `path`.
    pub(super) fn white_out(&mut self, path: &Path) -> io::Result<()> {
        let Some((parent, name)) = split_path(path) else { return Ok(()) };
        if let Some(folder) = self.open_folder_if_present(parent)? {
            self.remove_from_lower_layers(&folder, name)?;
        }
        Ok(())
    }

    /// Applies an opaque whiteout: removes all entries that lower layers have in the folder `path`.
    pub(super) fn make_opaque(&mut self, path: &Path) -> io::Result<()> {
        let Some(folder) = self.open_folder_if_present(path)? else { return Ok(()) };
        for entry in list_folder(folder.try_clone()?)? {
            self.remove_from_lower_layers(&folder, &entry.name)?;
        }
        Ok(())
    }

    /// Sets the modes and times of all folders. Returns whether every entry got its owner.
    pub(super) fn finish(self) -> io::Result<bool> {
        self.finish_folder(&self.root)?;
        Ok(self.has_all_owners)
    }

    /// Sets the mode and time of a folder, after those of its subfolders.
    fn finish_folder(&self, folder: &OwnedFd) -> io::Result<()> {
        for entry in list_folder(folder.try_clone()?)? {
            let may_be_folder = matches!(entry.file_type, None | Some(Type::Directory));
            if !may_be_folder {
                continue;
            }
            match open_subfolder(folder, &entry.name) {
                Ok(subfolder) => self.finish_folder(&subfolder)?,
                // The entry had no reported type, and turns out to be a file or a link.
                Err(Errno::ENOTDIR | Errno::ELOOP) => {}
                Err(error) => return Err(error.into()),
            }
        }

        if let Some(pending) = self.folders.get(&fstat(folder)?.st_ino) {
            set_mode_and_time(folder, pending.mode, pending.modified)?;
        }
        Ok(())
    }

    /// Creates the folders that lead to `path`, marks it as an entry of the current layer, and
    /// returns where to write it.
    fn prepare_entry(&mut self, path: &Path) -> io::Result<EntryLocation> {
        let (parent, name) = split_path(path).ok_or(Errno::EISDIR)?;
        let folder = self.open_or_create_folders(parent, /* steps */ 0)?;
        self.mark_in_current_layer(folder, name)
    }

    /// Marks a name in an open folder as an entry of the current layer, so that the layer's own
    /// whiteouts do not remove it.
    fn mark_in_current_layer(
        &mut self,
        folder: OwnedFd,
        name: &OsStr,
    ) -> io::Result<EntryLocation> {
        let folder_inode = fstat(&folder)?.st_ino;
        self.in_current_layer.insert((folder_inode, name.to_owned()));
        Ok(EntryLocation { folder, folder_inode, name: name.to_owned() })
    }

    /// Like [`Self::prepare_entry`], but also removes any existing entry at `path`.
    fn prepare_and_clear_entry(&mut self, path: &Path) -> io::Result<EntryLocation> {
        let location = self.prepare_entry(path)?;
        remove_entry(&location.folder, &location.name)?;
        Ok(location)
    }

    /// Opens the folder `path`. Creates it and its parents if they are missing. `steps` is the
    /// depth of the recursion.
    fn open_or_create_folders(&mut self, path: &Path, steps: u32) -> io::Result<OwnedFd> {
        match self.open_folder(path) {
            Ok(folder) => return Ok(folder),
            Err(Errno::ENOENT) => {}
            Err(error) => return Err(error.into()),
        }
        if steps >= MAX_PATH_STEPS {
            return Err(too_deep());
        }

        let (parent, name) = split_path(path).ok_or(Errno::ENOENT)?;
        let parent_folder = self.open_or_create_folders(parent, steps + 1)?;
        if let Ok(target) = readlinkat(&parent_folder, name) {
            // The name is a link to a missing folder, so create that folder. For example, a layer
            // writes `/var/run/app.pid`, where `/var/run` links to `/run`, which does not exist
            // yet.
            return self.open_or_create_folders(&parent.join(PathBuf::from(target)), steps + 1);
        }

        let location = self.mark_in_current_layer(parent_folder, name)?;
        let folder = self.create_folder(&location)?;
        self.set_owner_of_open_file(&folder, IMPLIED_FOLDER)?;
        Ok(folder)
    }

    /// Opens the folder at `location`. If there is none, a new one replaces any file or link there.
    fn open_or_replace_with_folder(&mut self, location: &EntryLocation) -> io::Result<OwnedFd> {
        match open_subfolder(&location.folder, &location.name) {
            Ok(folder) => Ok(folder),
            Err(Errno::ENOENT) => self.create_folder(location),
            Err(Errno::ENOTDIR | Errno::ELOOP) => {
                remove_entry(&location.folder, &location.name)?;
                self.create_folder(location)
            }
            Err(error) => Err(error.into()),
        }
    }

    fn create_folder(&mut self, location: &EntryLocation) -> io::Result<OwnedFd> {
        let parent_depth =
            self.folders.get(&location.folder_inode).map_or(0, |parent| parent.depth);
        let depth = parent_depth + 1;
        if depth > MAX_DEPTH {
            return Err(too_deep());
        }

        mkdirat(&location.folder, location.name.as_os_str(), Mode::S_IRWXU)?;
        let folder = open_subfolder(&location.folder, &location.name)?;
        self.folders.insert(fstat(&folder)?.st_ino, PendingFolder::implied(depth));
        Ok(folder)
    }

    /// Removes an entry recursively, except for the parts that the current layer has written.
    fn remove_from_lower_layers(&self, folder: &OwnedFd, name: &OsStr) -> nix::Result<()> {
        let folder_inode = fstat(folder)?.st_ino;
        let is_in_current_layer = self.in_current_layer.contains(&(folder_inode, name.to_owned()));

        let subfolder = match open_subfolder(folder, name) {
            Ok(subfolder) => subfolder,
            Err(Errno::ENOENT) => return Ok(()),
            // The entry is a file or a link.
            Err(Errno::ENOTDIR | Errno::ELOOP) => {
                if is_in_current_layer {
                    return Ok(());
                }
                return unlinkat(folder, name, UnlinkatFlags::NoRemoveDir);
            }
            Err(error) => return Err(error),
        };

        for entry in list_folder(duplicate(&subfolder)?)? {
            self.remove_from_lower_layers(&subfolder, &entry.name)?;
        }
        if is_in_current_layer {
            return Ok(());
        }
        match unlinkat(folder, name, UnlinkatFlags::RemoveDir) {
            // The folder comes from a lower layer, but must stay for what the current layer has
            // written into it.
            Err(Errno::ENOTEMPTY) => Ok(()),
            result => result,
        }
    }

    /// Like [`Self::set_owner`], for a file or folder that is open.
    fn set_owner_of_open_file(
        &mut self,
        file: impl AsFd,
        attributes: Attributes,
    ) -> io::Result<()> {
        self.set_owner(file, OsStr::new(""), attributes, EMPTY_PATH)
    }

    /// Sets the owner of the entry `name` in `folder`.
    ///
    /// If the change is not allowed, that is recorded in `has_all_owners` and is no error.
    fn set_owner(
        &mut self,
        folder: impl AsFd,
        name: &OsStr,
        attributes: Attributes,
        flags: AtFlags,
    ) -> io::Result<()> {
        let uid = Uid::from_raw(attributes.uid);
        let gid = Gid::from_raw(attributes.gid);
        match fchownat(folder, name, Some(uid), Some(gid), flags) {
            // This process may not change owners, or this user namespace lacks the owner.
            Err(Errno::EPERM | Errno::EINVAL) => self.has_all_owners = false,
            result => result?,
        }
        Ok(())
    }

    fn open_folder(&self, path: &Path) -> nix::Result<OwnedFd> {
        open_beneath(&self.root, path, FOLDER_FLAGS)
    }

    /// Opens a folder of the tree. `None` if the path does not lead to a folder.
    fn open_folder_if_present(&self, path: &Path) -> nix::Result<Option<OwnedFd>> {
        match self.open_folder(path) {
            Ok(folder) => Ok(Some(folder)),
            Err(Errno::ENOENT | Errno::ENOTDIR | Errno::ELOOP) => Ok(None),
            Err(error) => Err(error),
        }
    }
}

fn too_deep() -> io::Error {
    io::Error::other(format!("more than {MAX_DEPTH} folders within each other"))
}

/// Always fails: only Linux can confine a path to a folder.
#[cfg(not(target_os = "linux"))]
pub(super) fn open_beneath(_root: impl AsFd, _path: &Path, _flags: OFlag) -> nix::Result<OwnedFd> {
    Err(Errno::ENOSYS)
}

/// Opens `path` as if `root` were the root of the file system.
#[cfg(target_os = "linux")]
pub(super) fn open_beneath(root: impl AsFd, path: &Path, flags: OFlag) -> nix::Result<OwnedFd> {
    use nix::fcntl::{OpenHow, ResolveFlag, openat2};

    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let how = OpenHow::new()
        .flags(flags | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    loop {
        match openat2(&root, path, how) {
            // Try again. The kernel gives `EAGAIN` if any file on this machine was renamed while it
            // resolved a `..`, because it then cannot be sure that the path stayed beneath `root`.
            Err(Errno::EAGAIN | Errno::EINTR) => {}
            result => return result,
        }
    }
}

/// Removes `path` recursively, including read-only folders. A missing entry is not an error.
pub(super) fn remove_all(path: &Path) -> io::Result<()> {
    let (parent, name) = split_path(path).ok_or(Errno::EISDIR)?;
    let folder = OwnedFd::from(File::open(parent)?);
    remove_entry(&folder, name)?;
    Ok(())
}

/// Like [`remove_all`], for a name in an open folder.
fn remove_entry(folder: &OwnedFd, name: &OsStr) -> nix::Result<()> {
    match unlinkat(folder, name, UnlinkatFlags::NoRemoveDir) {
        Ok(()) | Err(Errno::ENOENT) => return Ok(()),
        Err(Errno::EISDIR) => {}
        Err(error) => return Err(error),
    }

    // The entry is a folder, which must be writable to be emptied. If its mode cannot be changed,
    // the following calls fail too, and report the error.
    let _ = fchmodat(folder, name, Mode::S_IRWXU, FchmodatFlags::FollowSymlink);
    let subfolder = open_subfolder(folder, name)?;
    for entry in list_folder(duplicate(&subfolder)?)? {
        remove_entry(&subfolder, &entry.name)?;
    }
    unlinkat(folder, name, UnlinkatFlags::RemoveDir)
}

/// Opens a folder in `parent`. Fails with `ENOTDIR` or `ELOOP` if the entry is a file or a link.
fn open_subfolder(parent: &OwnedFd, name: &OsStr) -> nix::Result<OwnedFd> {
    openat(parent, name, FOLDER_FLAGS | OFlag::O_NOFOLLOW, Mode::empty())
}

/// Like `try_clone`, with an `Errno` as its error.
fn duplicate(descriptor: &OwnedFd) -> nix::Result<OwnedFd> {
    descriptor.try_clone().map_err(|_| Errno::EMFILE)
}

/// Returns the entries of a folder, without `.` and `..`.
fn list_folder(folder: OwnedFd) -> nix::Result<Vec<FolderEntry>> {
    let mut folder = Dir::from_fd(folder)?;
    let mut entries = Vec::new();
    for entry in folder.iter() {
        let entry = entry?;
        let name = OsStr::from_bytes(entry.file_name().to_bytes());
        if name != "." && name != ".." {
            entries.push(FolderEntry { name: name.to_owned(), file_type: entry.file_type() });
        }
    }
    Ok(entries)
}

/// Splits a path into its parent and its last component. `None` for the root, and for a path that
/// ends with `..`.
fn split_path(path: &Path) -> Option<(&Path, &OsStr)> {
    Some((path.parent()?, path.file_name()?))
}

fn set_mode_and_time(file: &impl AsFd, mode: u32, modified: u64) -> nix::Result<()> {
    fchmod(file, Mode::from_bits_truncate(mode as mode_t))?;
    let time = to_timespec(modified);
    futimens(file, &time, &time)
}

/// Converts seconds since 1970. They are capped, because some file systems refuse a time that is
/// too far in the future.
fn to_timespec(seconds: u64) -> TimeSpec {
    TimeSpec::from_duration(Duration::from_secs(seconds.min(u32::MAX.into())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{collection::vec, prelude::*, sample::select};
    use std::{
        collections::BTreeMap,
        fs,
        os::unix::fs::{MetadataExt, PermissionsExt},
    };
    use tempfile::TempDir;

    const NAMES: &[&str] = &["a", "b", "c"];
    const TARGETS: &[&str] = &["a", "b/c", "/a", "/b/c", "..", "../a", "../../../b", "/", "/c"];

    fn attributes(mode: u32) -> Attributes {
        Attributes { mode, uid: 0, gid: 0, modified: 1_000_000_000 }
    }

    /// What a tree should hold, by numbers instead of inodes. The root is 0.
    #[derive(Default)]
    struct Model {
        nodes: Vec<Node>,
        brought: HashSet<(usize, &'static str)>,
    }

    enum Node {
        Folder(BTreeMap<&'static str, usize>),
        File(String),
        Link(&'static str),
    }

    impl Model {
        fn children(&mut self, folder: usize) -> &mut BTreeMap<&'static str, usize> {
            match &mut self.nodes[folder] {
                Node::Folder(children) => children,
                _ => panic!("{folder} is no folder"),
            }
        }

        /// The folders from the root to `path`, seen from `from`.
        fn walk(
            &mut self,
            mut from: Vec<usize>,
            path: &[&'static str],
            make: bool,
            links: &mut u32,
        ) -> Option<Vec<usize>> {
            for name in path {
                let folder = *from.last()?;
                match *name {
                    "" => from.truncate(1),
                    ".." => from.truncate((from.len() - 1).max(1)),
                    _ => {
                        let found = self.children(folder).get(name).copied();
                        let next = match found {
                            Some(next) => next,
                            None if make => {
                                self.brought.insert((folder, name));
                                self.put(folder, name, Node::Folder(BTreeMap::new()))
                            }
                            None => return None,
                        };
                        match self.nodes[next] {
                            Node::Folder(_) => from.push(next),
                            Node::File(_) => return None,
                            Node::Link(target) => {
                                *links = links.checked_sub(1)?;
                                let target: Vec<_> = if target == "/" {
                                    vec![""]
                                } else {
                                    target.split('/').collect()
                                };
                                from = self.walk(from, &target, make, links)?;
                            }
                        }
                    }
                }
            }
            Some(from)
        }

        fn folder(&mut self, path: &[&'static str], make: bool) -> Option<usize> {
            self.walk(vec![0], path, make, &mut 40)?.last().copied()
        }

        fn put(&mut self, folder: usize, name: &'static str, node: Node) -> usize {
            self.remove(folder, name);
            self.nodes.push(node);
            let number = self.nodes.len() - 1;
            self.children(folder).insert(name, number);
            number
        }

        fn remove(&mut self, folder: usize, name: &'static str) {
            if let Some(node) = self.children(folder).remove(name)
                && let Node::Folder(children) = &self.nodes[node]
            {
                for name in children.keys().copied().collect::<Vec<_>>() {
                    self.remove(node, name);
                }
            }
        }

        fn hide(&mut self, folder: usize, name: &'static str) {
            let Some(&node) = self.children(folder).get(name) else { return };
            if let Node::Folder(children) = &self.nodes[node] {
                for name in children.keys().copied().collect::<Vec<_>>() {
                    self.hide(node, name);
                }
            }
            let kept = matches!(&self.nodes[node], Node::Folder(children) if !children.is_empty());
            if !kept && !self.brought.contains(&(folder, name)) {
                self.remove(folder, name);
            }
        }

        fn list(&self, folder: usize, path: &Path, found: &mut BTreeMap<PathBuf, String>) {
            let Node::Folder(children) = &self.nodes[folder] else { return };
            for (name, node) in children {
                let path = path.join(name);
                let text = match &self.nodes[*node] {
                    Node::Folder(_) => "a folder".to_owned(),
                    Node::File(text) => text.clone(),
                    Node::Link(target) => format!("-> {target}"),
                };
                self.list(*node, &path, found);
                found.insert(path, text);
            }
        }
    }

    fn list(folder: &Path, path: &Path, found: &mut BTreeMap<PathBuf, String>) {
        for entry in fs::read_dir(folder.join(path)).unwrap().flatten() {
            let (kind, path) = (entry.file_type().unwrap(), path.join(entry.file_name()));
            let text = match kind {
                _ if kind.is_dir() => "a folder".to_owned(),
                _ if kind.is_symlink() => {
                    format!("-> {}", fs::read_link(entry.path()).unwrap().display())
                }
                _ => fs::read_to_string(entry.path()).unwrap(),
            };
            if kind.is_dir() {
                list(folder, &path, found);
            }
            found.insert(path, text);
        }
    }

    /// The kind of a layer's entry, its path, and the targets for a hard and for a symbolic link.
    type Step = (u8, Vec<&'static str>, Vec<&'static str>, &'static str);

    /// Does one thing to both; whether each could do it.
    fn step(
        (kind, path, other, target): Step,
        number: usize,
        tree: &mut TreeWriter,
        model: &mut Model,
    ) -> (String, bool, bool) {
        let (name, parent) = path.split_last().unwrap();
        let (path, other_path): (PathBuf, PathBuf) =
            (path.iter().collect(), other.iter().collect());
        let place = |model: &mut Model| {
            let folder = model.folder(parent, true)?;
            model.brought.insert((folder, name));
            Some(folder)
        };
        match kind {
            0 => {
                tree.next_layer();
                model.brought.clear();
                ("next layer".to_owned(), true, true)
            }
            1 => {
                if let Some(folder) = model.folder(parent, false) {
                    model.hide(folder, name);
                }
                (format!("white out {path:?}"), tree.white_out(&path).is_ok(), true)
            }
            2 => {
                if let Some(folder) = model.folder(parent, false) {
                    model
                        .children(folder)
                        .keys()
                        .copied()
                        .collect::<Vec<_>>()
                        .into_iter()
                        .for_each(|name| model.hide(folder, name));
                }
                let parent: PathBuf = parent.iter().collect();
                (format!("make {parent:?} opaque"), tree.make_opaque(&parent).is_ok(), true)
            }
            3 | 4 => {
                let expected = place(model).map(|folder| {
                    let there = model.children(folder).get(name).copied();
                    if !there.is_some_and(|node| matches!(model.nodes[node], Node::Folder(_))) {
                        model.put(folder, name, Node::Folder(BTreeMap::new()));
                    }
                });
                (
                    format!("folder {path:?}"),
                    tree.add_folder(&path, attributes(0o755)).is_ok(),
                    expected.is_some(),
                )
            }
            5..=7 => {
                let expected =
                    place(model).map(|folder| model.put(folder, name, Node::Link(target)));
                (
                    format!("link {path:?} to {target}"),
                    tree.add_symlink(&path, Path::new(target), attributes(0o777)).is_ok(),
                    expected.is_some(),
                )
            }
            8 => {
                let (target, above) = other.split_last().unwrap();
                let expected = model.folder(above, false).and_then(|from| {
                    let folder = place(model)?;
                    if (from, target) != (folder, name) {
                        model.remove(folder, name);
                        let node = model
                            .children(from)
                            .get(target)
                            .copied()
                            .filter(|node| !matches!(model.nodes[*node], Node::Folder(_)))?;
                        model.children(folder).insert(name, node);
                    }
                    Some(())
                });
                (
                    format!("hard link {path:?} to {other_path:?}"),
                    tree.add_hard_link(&path, &other_path).is_ok(),
                    expected.is_some(),
                )
            }
            _ => {
                let text = format!("file {number}");
                let expected =
                    place(model).map(|folder| model.put(folder, name, Node::File(text.clone())));
                (
                    format!("{text} {path:?}"),
                    tree.add_file(&path, attributes(0o644), &mut text.as_bytes()).is_ok(),
                    expected.is_some(),
                )
            }
        }
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(100))]

        #[test]
        fn any_sequence_of_entries_makes_what_a_simple_model_says_and_nothing_outside(
            steps in vec((0..12u8, vec(select(NAMES), 1..4), vec(select(NAMES), 1..3), select(TARGETS)), 0..80),
        ) {
            let around = TempDir::new().unwrap();
            NAMES.iter().for_each(|name| fs::write(around.path().join(name), "outside").unwrap());
            let root = around.path().join("root");
            fs::create_dir(&root).unwrap();
            let mut tree = TreeWriter::new(&root).unwrap();
            let mut model = Model { nodes: vec![Node::Folder(BTreeMap::new())], ..Model::default() };
            for (number, next) in steps.into_iter().enumerate() {
                let (what, done, expected) = step(next, number, &mut tree, &mut model);
                prop_assert_eq!(done, expected, "{}", what);
            }
            let (mut found, mut wanted) = (BTreeMap::new(), BTreeMap::new());
            list(&root, Path::new(""), &mut found);
            model.list(0, Path::new(""), &mut wanted);
            prop_assert_eq!(found, wanted);
            tree.finish().unwrap();
            remove_all(&root).unwrap();
            let outside = fs::read_dir(around.path()).unwrap().flatten().map(|entry| fs::read_to_string(entry.path()).unwrap());
            prop_assert_eq!(outside.collect::<Vec<_>>(), ["outside"; 3]);
        }
    }

    #[test]
    fn modes_and_times_are_those_of_the_image_also_of_folders_that_were_written_to_later() {
        let around = TempDir::new().unwrap();
        let root = around.path().join("root");
        fs::create_dir(&root).unwrap();
        let mut tree = TreeWriter::new(&root).unwrap();
        tree.add_folder(Path::new("closed"), attributes(0o555)).unwrap();
        tree.add_file(Path::new("closed/su"), attributes(0o4755), &mut &b"x"[..]).unwrap();
        tree.next_layer();
        tree.add_file(Path::new("closed/secret"), attributes(0o400), &mut &b"x"[..]).unwrap();
        tree.finish().unwrap();
        for (path, mode) in [("closed", 0o555), ("closed/su", 0o4755), ("closed/secret", 0o400)] {
            let metadata = fs::metadata(root.join(path)).unwrap();
            assert_eq!(
                (metadata.permissions().mode() & 0o7777, metadata.mtime()),
                (mode, 1_000_000_000),
                "{path}"
            );
        }
        remove_all(&root).unwrap();
        assert!(!root.exists());
    }
}
