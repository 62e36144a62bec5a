//! A tree of files that is written as if it were the root of the file system: links of an image
//! lead to places of the image, never outside.
//!
//! It knows nothing of archives. Every path is resolved by the kernel beneath the tree (`openat2`
//! with `RESOLVE_IN_ROOT`), so this needs no privilege.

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

/// Folders within folders; more than any image has, and few enough that a tree can always be
/// removed.
const DEPTH: u32 = 200;
/// Folders and links on the way to one that is missing.
const STEPS: u32 = 2 * DEPTH;
const FOLDER: OFlag = OFlag::O_DIRECTORY.union(OFlag::O_CLOEXEC);

/// Says that an open file is meant, and no name in it. Other systems have no such thing, and unpack
/// nothing.
#[cfg(target_os = "linux")]
const ITSELF: AtFlags = AtFlags::AT_EMPTY_PATH;
#[cfg(not(target_os = "linux"))]
const ITSELF: AtFlags = AtFlags::empty();

/// Who may do what with an entry, and when it was changed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Attributes {
    pub(super) mode: u32,
    pub(super) uid: u32,
    pub(super) gid: u32,
    /// Seconds since 1970.
    pub(super) modified: u64,
}

/// What folders get that no entry describes.
const IMPLIED: Attributes = Attributes { mode: 0o755, uid: 0, gid: 0, modified: 0 };

/// A tree that is being written, layer by layer.
pub(super) struct Tree {
    root: OwnedFd,
    /// By inode. They get their modes and times at the end, because both would hinder or be changed
    /// by what comes into them.
    folders: HashMap<u64, Folder>,
    /// What this layer brought: the folder's inode and the name.
    brought: HashSet<(u64, OsString)>,
    /// Whether every entry could be given its owner.
    owners: bool,
}

struct Folder {
    mode: u32,
    modified: u64,
    depth: u32,
}

/// A name in a folder that is open.
struct Place {
    folder: OwnedFd,
    inode: u64,
    name: OsString,
}

impl Tree {
    /// Writes into the empty folder `root`.
    pub(super) fn new(root: &Path) -> io::Result<Self> {
        let root = OwnedFd::from(File::open(root)?);
        match open_beneath(&root, Path::new(""), FOLDER) {
            Err(Errno::ENOSYS | Errno::EPERM) => {
                return Err(io::Error::other(
                    "this needs the system call openat2: Linux 5.6, and a container runtime that \
                     lets it through",
                ));
            }
            opened => opened?,
        };
        let folder = Folder { mode: IMPLIED.mode, modified: IMPLIED.modified, depth: 0 };
        let folders = HashMap::from([(fstat(&root)?.st_ino, folder)]);
        Ok(Self { root, folders, brought: HashSet::new(), owners: true })
    }

    /// From here on, everything that is there belongs to lower layers.
    pub(super) fn next_layer(&mut self) {
        self.brought.clear();
    }

    /// Makes a folder, or changes the attributes of one that is there.
    pub(super) fn folder(&mut self, path: &Path, attributes: Attributes) -> io::Result<()> {
        let folder = if path.as_os_str().is_empty() {
            self.root.try_clone()?
        } else {
            let place = self.place(path)?;
            match openat(
                &place.folder,
                place.name.as_os_str(),
                FOLDER | OFlag::O_NOFOLLOW,
                Mode::empty(),
            ) {
                Ok(folder) => folder,
                Err(Errno::ENOENT) => self.new_folder(&place)?,
                Err(Errno::ENOTDIR | Errno::ELOOP) => {
                    remove(&place.folder, &place.name)?;
                    self.new_folder(&place)?
                }
                Err(error) => return Err(error.into()),
            }
        };
        self.set_owner(&folder, OsStr::new(""), attributes, ITSELF)?;
        if let Some(folder) = self.folders.get_mut(&fstat(&folder)?.st_ino) {
            (folder.mode, folder.modified) = (attributes.mode, attributes.modified);
        }
        Ok(())
    }

    /// Writes a file, in the place of whatever is there; gives its length.
    pub(super) fn file(
        &mut self,
        path: &Path,
        attributes: Attributes,
        content: &mut dyn Read,
    ) -> io::Result<u64> {
        let place = self.free_place(path)?;
        let flags =
            OFlag::O_WRONLY | OFlag::O_CREAT | OFlag::O_EXCL | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC;
        let mut file = File::from(openat(
            &place.folder,
            place.name.as_os_str(),
            flags,
            Mode::S_IRUSR | Mode::S_IWUSR,
        )?);
        let length = io::copy(content, &mut file)?;
        // A new owner takes the bits for another user away, so the mode comes after.
        self.set_owner(&file, OsStr::new(""), attributes, ITSELF)?;
        fchmod(&file, mode(attributes.mode))?;
        futimens(&file, &time(attributes.modified), &time(attributes.modified))?;
        Ok(length)
    }

    /// Makes a symbolic link, which may lead anywhere.
    pub(super) fn link(
        &mut self,
        path: &Path,
        target: &Path,
        attributes: Attributes,
    ) -> io::Result<()> {
        let place = self.free_place(path)?;
        symlinkat(target, &place.folder, place.name.as_os_str())?;
        self.set_owner(&place.folder, &place.name, attributes, AtFlags::AT_SYMLINK_NOFOLLOW)?;
        let time = time(attributes.modified);
        Ok(utimensat(
            &place.folder,
            place.name.as_os_str(),
            &time,
            &time,
            UtimensatFlags::NoFollowSymlink,
        )?)
    }

    /// Gives the file at `target` another name.
    pub(super) fn hard_link(&mut self, path: &Path, target: &Path) -> io::Result<()> {
        let (Some(parent), Some(name)) = (target.parent(), target.file_name()) else {
            return Err(Errno::EISDIR.into());
        };
        let folder = self.open(parent)?;
        let place = self.place(path)?;
        if (fstat(&folder)?.st_ino, name) == (place.inode, place.name.as_os_str()) {
            return Ok(());
        }
        remove(&place.folder, &place.name)?;
        Ok(linkat(&folder, name, &place.folder, place.name.as_os_str(), AtFlags::empty())?)
    }

    /// Removes what lower layers have at `path`.
    pub(super) fn white_out(&mut self, path: &Path) -> io::Result<()> {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else { return Ok(()) };
        match self.open(parent) {
            Ok(folder) => Ok(self.hide(&folder, name)?),
            Err(Errno::ENOENT | Errno::ENOTDIR | Errno::ELOOP) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Removes what lower layers have in the folder `path`.
    pub(super) fn make_opaque(&mut self, path: &Path) -> io::Result<()> {
        match self.open(path) {
            Ok(folder) => names(folder.try_clone()?)?
                .into_iter()
                .try_for_each(|(name, _)| Ok(self.hide(&folder, &name)?)),
            Err(Errno::ENOENT | Errno::ENOTDIR | Errno::ELOOP) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }

    /// Gives folders their modes and times; says whether all owners are right.
    pub(super) fn finish(self) -> io::Result<bool> {
        self.finish_folder(&self.root)?;
        Ok(self.owners)
    }

    fn finish_folder(&self, folder: &OwnedFd) -> io::Result<()> {
        for (name, kind) in names(folder.try_clone()?)? {
            if matches!(kind, None | Some(Type::Directory)) {
                match openat(folder, name.as_os_str(), FOLDER | OFlag::O_NOFOLLOW, Mode::empty()) {
                    Ok(folder) => self.finish_folder(&folder)?,
                    Err(Errno::ENOTDIR | Errno::ELOOP) => {}
                    Err(error) => return Err(error.into()),
                }
            }
        }
        if let Some(Folder { mode, modified, .. }) = self.folders.get(&fstat(folder)?.st_ino) {
            fchmod(folder, self::mode(*mode))?;
            futimens(folder, &time(*modified), &time(*modified))?;
        }
        Ok(())
    }

    /// The place of `path`, which this layer now has; folders that lead there are made.
    fn place(&mut self, path: &Path) -> io::Result<Place> {
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(Errno::EISDIR.into());
        };
        let folder = self.open_or_make(parent, 0)?;
        let inode = fstat(&folder)?.st_ino;
        self.brought.insert((inode, name.to_owned()));
        Ok(Place { folder, inode, name: name.to_owned() })
    }

    /// The place of `path`, with nothing there.
    fn free_place(&mut self, path: &Path) -> io::Result<Place> {
        let place = self.place(path)?;
        remove(&place.folder, &place.name)?;
        Ok(place)
    }

    /// Opens the folder `path`; makes it, and those above it, where they are missing.
    fn open_or_make(&mut self, path: &Path, steps: u32) -> io::Result<OwnedFd> {
        match self.open(path) {
            Err(Errno::ENOENT) if steps < STEPS => {}
            Err(Errno::ENOENT) => return Err(too_deep()),
            opened => return Ok(opened?),
        }
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Err(Errno::ENOENT.into());
        };
        let folder = self.open_or_make(parent, steps + 1)?;
        match readlinkat(&folder, name) {
            // A link to a folder that is not there yet: `/var/run`, before there is `/run`.
            Ok(target) => self.open_or_make(&parent.join(PathBuf::from(target)), steps + 1),
            Err(_) => {
                let inode = fstat(&folder)?.st_ino;
                self.brought.insert((inode, name.to_owned()));
                let made = self.new_folder(&Place { folder, inode, name: name.to_owned() })?;
                self.set_owner(&made, OsStr::new(""), IMPLIED, ITSELF)?;
                Ok(made)
            }
        }
    }

    fn new_folder(&mut self, place: &Place) -> io::Result<OwnedFd> {
        let depth = self.folders.get(&place.inode).map_or(0, |folder| folder.depth) + 1;
        if depth > DEPTH {
            return Err(too_deep());
        }
        mkdirat(&place.folder, place.name.as_os_str(), Mode::S_IRWXU)?;
        let folder = openat(
            &place.folder,
            place.name.as_os_str(),
            FOLDER | OFlag::O_NOFOLLOW,
            Mode::empty(),
        )?;
        self.folders.insert(
            fstat(&folder)?.st_ino,
            Folder { mode: IMPLIED.mode, modified: IMPLIED.modified, depth },
        );
        Ok(folder)
    }

    /// Removes `name` as far as this layer did not bring it.
    fn hide(&self, folder: &OwnedFd, name: &OsStr) -> nix::Result<()> {
        let brought = self.brought.contains(&(fstat(folder)?.st_ino, name.to_owned()));
        match openat(folder, name, FOLDER | OFlag::O_NOFOLLOW, Mode::empty()) {
            Ok(inner) => {
                for (name, _) in names(inner.try_clone().map_err(|_| Errno::EMFILE)?)? {
                    self.hide(&inner, &name)?;
                }
                match if brought {
                    Ok(())
                } else {
                    unlinkat(folder, name, UnlinkatFlags::RemoveDir)
                } {
                    // Something in it is new.
                    Err(Errno::ENOTEMPTY) => Ok(()),
                    removed => removed,
                }
            }
            Err(Errno::ENOENT) => Ok(()),
            Err(Errno::ENOTDIR | Errno::ELOOP) if brought => Ok(()),
            Err(Errno::ENOTDIR | Errno::ELOOP) => {
                unlinkat(folder, name, UnlinkatFlags::NoRemoveDir)
            }
            Err(error) => Err(error),
        }
    }

    fn set_owner(
        &mut self,
        folder: impl AsFd,
        name: &OsStr,
        attributes: Attributes,
        flags: AtFlags,
    ) -> io::Result<()> {
        let (uid, gid) = (Uid::from_raw(attributes.uid), Gid::from_raw(attributes.gid));
        match fchownat(folder, name, Some(uid), Some(gid), flags) {
            // Not ours to give away, or an owner whom this user namespace does not have.
            Err(Errno::EPERM | Errno::EINVAL) => self.owners = false,
            other => other?,
        }
        Ok(())
    }

    fn open(&self, path: &Path) -> nix::Result<OwnedFd> {
        open_beneath(&self.root, path, FOLDER)
    }
}

fn too_deep() -> io::Error {
    io::Error::other(format!("more than {DEPTH} folders within each other"))
}

/// Other systems have no way to stay beneath a folder.
#[cfg(not(target_os = "linux"))]
pub(super) fn open_beneath(_root: impl AsFd, _path: &Path, _flags: OFlag) -> nix::Result<OwnedFd> {
    Err(Errno::ENOSYS)
}

/// Opens `path` as a process would whose root is `root`.
#[cfg(target_os = "linux")]
pub(super) fn open_beneath(root: impl AsFd, path: &Path, flags: OFlag) -> nix::Result<OwnedFd> {
    use nix::fcntl::{OpenHow, ResolveFlag, openat2};
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let how = OpenHow::new()
        .flags(flags | OFlag::O_CLOEXEC)
        .resolve(ResolveFlag::RESOLVE_IN_ROOT | ResolveFlag::RESOLVE_NO_MAGICLINKS);
    loop {
        match openat2(&root, path, how) {
            // Something was renamed somewhere on this machine while the kernel went up a folder.
            Err(Errno::EAGAIN | Errno::EINTR) => {}
            opened => return opened,
        }
    }
}

/// Removes whatever is at `path`, if anything is, also folders that nobody may write to.
pub(super) fn remove_all(path: &Path) -> io::Result<()> {
    let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
        return Err(Errno::EISDIR.into());
    };
    Ok(remove(&OwnedFd::from(File::open(parent)?), name)?)
}

fn remove(folder: &OwnedFd, name: &OsStr) -> nix::Result<()> {
    match unlinkat(folder, name, UnlinkatFlags::NoRemoveDir) {
        Err(Errno::ENOENT) => Ok(()),
        Err(Errno::EISDIR) => {
            // If this is refused, so is what follows.
            let _ = fchmodat(folder, name, Mode::S_IRWXU, FchmodatFlags::FollowSymlink);
            let inner = openat(folder, name, FOLDER | OFlag::O_NOFOLLOW, Mode::empty())?;
            for (name, _) in names(inner.try_clone().map_err(|_| Errno::EMFILE)?)? {
                remove(&inner, &name)?;
            }
            unlinkat(folder, name, UnlinkatFlags::RemoveDir)
        }
        removed => removed,
    }
}

/// What is in a folder, and what it is where the file system says so.
fn names(folder: OwnedFd) -> nix::Result<Vec<(OsString, Option<Type>)>> {
    let mut folder = Dir::from_fd(folder)?;
    let entries = folder.iter().map(|entry| {
        entry.map(|entry| {
            (OsStr::from_bytes(entry.file_name().to_bytes()).to_owned(), entry.file_type())
        })
    });
    entries.filter(|entry| !matches!(entry, Ok((name, _)) if name == "." || name == "..")).collect()
}

fn mode(bits: u32) -> Mode {
    Mode::from_bits_truncate(bits as mode_t)
}

/// Some file systems refuse what is too far away.
fn time(seconds: u64) -> TimeSpec {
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
        tree: &mut Tree,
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
                    tree.folder(&path, attributes(0o755)).is_ok(),
                    expected.is_some(),
                )
            }
            5..=7 => {
                let expected =
                    place(model).map(|folder| model.put(folder, name, Node::Link(target)));
                (
                    format!("link {path:?} to {target}"),
                    tree.link(&path, Path::new(target), attributes(0o777)).is_ok(),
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
                    tree.hard_link(&path, &other_path).is_ok(),
                    expected.is_some(),
                )
            }
            _ => {
                let text = format!("file {number}");
                let expected =
                    place(model).map(|folder| model.put(folder, name, Node::File(text.clone())));
                (
                    format!("{text} {path:?}"),
                    tree.file(&path, attributes(0o644), &mut text.as_bytes()).is_ok(),
                    expected.is_some(),
                )
            }
        }
    }

    proptest! {
        #![proptest_config(crate::seeded(100))]

        #[test]
        fn any_sequence_of_entries_makes_what_a_simple_model_says_and_nothing_outside(
            steps in vec((0..12u8, vec(select(NAMES), 1..4), vec(select(NAMES), 1..3), select(TARGETS)), 0..80),
        ) {
            let around = TempDir::new().unwrap();
            NAMES.iter().for_each(|name| fs::write(around.path().join(name), "outside").unwrap());
            let root = around.path().join("root");
            fs::create_dir(&root).unwrap();
            let mut tree = Tree::new(&root).unwrap();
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
        let mut tree = Tree::new(&root).unwrap();
        tree.folder(Path::new("closed"), attributes(0o555)).unwrap();
        tree.file(Path::new("closed/su"), attributes(0o4755), &mut &b"x"[..]).unwrap();
        tree.next_layer();
        tree.file(Path::new("closed/secret"), attributes(0o400), &mut &b"x"[..]).unwrap();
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
