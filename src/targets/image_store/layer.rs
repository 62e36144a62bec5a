//! Unpacking one layer: it reads an archive, checks it against limits and says to the tree what is
//! to be made. It touches no file itself.
//!
//! Extended attributes are left out. An overlay takes some of them for its own notes, and a hostile
//! image could write those.

use super::{
    compression::decompressed,
    tree::{Attributes, Tree},
};
use std::{
    cell::Cell,
    ffi::OsStr,
    io::{self, BufRead, Read},
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};
use tar::{Archive, Entry, EntryType};

/// Names and extensions of one entry. They are kept in memory.
const HEADERS: u64 = 1 << 20;
/// Archives consist of these.
const BLOCK: u64 = 512;
const WHITEOUT: &[u8] = b".wh.";
const OPAQUE: &[u8] = b".wh..wh..opq";

/// What an image may take; far more than one needs, and less than it takes to fill a machine.
#[derive(Clone, Debug)]
pub(super) struct Limits {
    /// Entries of all layers.
    pub(super) entries: u64,
    /// Bytes of all layers.
    pub(super) bytes: u64,
    /// Bytes of one file.
    pub(super) file: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { entries: 1_000_000, bytes: 20 << 30, file: 8 << 30 }
    }
}

/// Unpacks `layer` over what `tree` has. `left` is what the image may still take.
pub(super) fn unpack(layer: impl BufRead, tree: &mut Tree, left: &mut Limits) -> io::Result<()> {
    tree.next_layer();
    let allowed = Cell::new(0);
    let mut archive =
        Archive::new(Metered { content: decompressed(layer)?, length: 0, allowed: &allowed });
    let mut entries = archive.entries()?;
    loop {
        allowed.set(HEADERS);
        let Some(entry) = entries.next() else { return Ok(()) };
        let mut entry = entry?;
        let name = printable(&entry.path_bytes());
        left.entries = left.entries.checked_sub(1).ok_or_else(|| too_much("entries"))?;
        left.bytes = left.bytes.checked_sub(entry.size()).ok_or_else(|| too_much("bytes"))?;
        if entry.size() > left.file {
            return Err(too_much(&format!("bytes in {name}")));
        }
        allowed.set(entry.size().saturating_add(HEADERS));
        let made = apply(&mut entry, tree).and_then(|()| io::copy(&mut entry, &mut io::sink()));
        made.map_err(|error| io::Error::new(error.kind(), format!("{name}: {error}")))?;
    }
}

fn apply(entry: &mut Entry<'_, impl Read>, tree: &mut Tree) -> io::Result<()> {
    let path = inside(&entry.path_bytes())?;
    let name = path.file_name().unwrap_or_default().as_bytes();
    if name == OPAQUE {
        return tree.make_opaque(path.parent().unwrap_or(Path::new("")));
    }
    if let Some(hidden) = name.strip_prefix(WHITEOUT) {
        return match hidden {
            b"" | b"." | b".." => Err(io::Error::other("it hides no name")),
            // Notes that one storage driver kept for itself.
            _ if hidden.starts_with(WHITEOUT) => Ok(()),
            _ => tree.white_out(&path.with_file_name(OsStr::from_bytes(hidden))),
        };
    }
    let header = entry.header();
    let number =
        |number: u64| u32::try_from(number).map_err(|_| io::Error::other("its owner is no user"));
    let attributes = Attributes {
        mode: header.mode()? & 0o7777,
        uid: number(header.uid()?)?,
        gid: number(header.gid()?)?,
        modified: header.mtime().unwrap_or_default(),
    };
    let target = || entry.link_name_bytes().ok_or_else(|| io::Error::other("it links to nothing"));
    match header.entry_type() {
        EntryType::Directory => tree.folder(&path, attributes),
        // As the oldest archives write a folder.
        EntryType::Regular if entry.path_bytes().ends_with(b"/") => tree.folder(&path, attributes),
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
            tree.file(&path, attributes, entry).map(drop)
        }
        EntryType::Symlink => {
            tree.link(&path, Path::new(OsStr::from_bytes(&target()?)), attributes)
        }
        EntryType::Link => tree.hard_link(&path, &inside(&target()?)?),
        // Devices and pipes: a container gets its own. All others are no files.
        _ => Ok(()),
    }
}

/// The path from the tree's root.
fn inside(path: &[u8]) -> io::Result<PathBuf> {
    let parts = path.split(|byte| *byte == b'/').filter(|part| !part.is_empty() && *part != b".");
    parts
        .map(|part| {
            if part == b".." {
                Err(io::Error::other("its path leads upwards"))
            } else {
                Ok(OsStr::from_bytes(part))
            }
        })
        .collect()
}

/// A path for a message: short, and without what a terminal would obey.
fn printable(path: &[u8]) -> String {
    let text = String::from_utf8_lossy(path);
    let start: String = text.chars().take(100).collect();
    format!("{}{}", start.escape_debug(), if start.len() < text.len() { "…" } else { "" })
}

fn too_much(what: &str) -> io::Error {
    io::Error::other(format!("it has too many {what}"))
}

/// Reads no more than is allowed at the moment: the headers of an archive can be as large as they
/// say.
struct Metered<'a, R> {
    content: R,
    length: u64,
    allowed: &'a Cell<u64>,
}

impl<R: Read> Read for Metered<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut length = self.content.read(buffer)?;
        if length == 0 && !self.length.is_multiple_of(BLOCK) {
            // Some tools leave the last block of an archive unfilled. Docker does not mind.
            let missing = BLOCK - self.length % BLOCK;
            length = io::repeat(0).take(missing).read(buffer)?;
        }
        self.length += length as u64;
        self.allowed.set(
            self.allowed
                .get()
                .checked_sub(length as u64)
                .ok_or_else(|| too_much("bytes in its headers"))?,
        );
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::targets::image_store::fake::layer;
    use rstest::rstest;
    use std::{collections::BTreeMap, fs};
    use tar::EntryType::{Char, Directory, Fifo, Link, Regular, Symlink};
    use tempfile::TempDir;

    type Entries<'a> = &'a [(&'a str, EntryType, &'a str)];

    fn limits() -> Limits {
        Limits { entries: 100, bytes: 1000, file: 500 }
    }

    /// Every path beneath `folder`, with the content or the target.
    fn contents(folder: &Path) -> BTreeMap<String, String> {
        let mut found = BTreeMap::new();
        let mut left = vec![folder.to_owned()];
        while let Some(next) = left.pop() {
            for entry in fs::read_dir(next).unwrap().flatten() {
                let (path, kind) = (entry.path(), entry.file_type().unwrap());
                let text = match kind {
                    _ if kind.is_dir() => "/".to_owned(),
                    _ if kind.is_symlink() => {
                        format!("-> {}", fs::read_link(&path).unwrap().display())
                    }
                    _ => fs::read_to_string(&path).unwrap(),
                };
                found.insert(path.strip_prefix(folder).unwrap().to_str().unwrap().to_owned(), text);
                left.extend(kind.is_dir().then_some(path));
            }
        }
        found
    }

    /// What layers become, in a folder beside which there is something to protect.
    fn unpacked(layers: &[Entries<'_>]) -> Result<BTreeMap<String, String>, String> {
        let around = TempDir::new().unwrap();
        let root = around.path().join("root");
        fs::create_dir(&root).unwrap();
        fs::write(around.path().join("secret"), "of this machine").unwrap();
        let (mut tree, mut left) = (Tree::new(&root).unwrap(), limits());
        let result = layers
            .iter()
            .try_for_each(|entries| unpack(&layer(entries)[..], &mut tree, &mut left))
            .and_then(|()| tree.finish());
        let outside: Vec<_> = contents(around.path())
            .into_iter()
            .filter(|(path, _)| !path.starts_with("root/"))
            .collect();
        assert_eq!(
            outside,
            [
                ("root".to_owned(), "/".to_owned()),
                ("secret".to_owned(), "of this machine".to_owned())
            ]
        );
        result.map(|_| contents(&root)).map_err(|error| error.to_string())
    }

    fn paths(layers: &[Entries<'_>]) -> Vec<String> {
        unpacked(layers)
            .unwrap()
            .into_iter()
            .map(|(path, text)| if text == "/" { path } else { format!("{path}={text}") })
            .collect()
    }

    #[test]
    fn debians_link_to_run_leads_into_the_image() {
        let entries: Entries<'_> = &[
            ("var/", Directory, ""),
            ("var/run", Symlink, "/run"),
            ("var/run/lock/x", Regular, "1"),
            ("run/y", Regular, "2"),
        ];
        assert_eq!(
            paths(&[entries]),
            ["run", "run/lock", "run/lock/x=1", "run/y=2", "var", "var/run=-> /run"]
        );
    }

    #[test]
    fn whiteouts_hide_lower_layers_only() {
        let lower: Entries<'_> = &[
            ("a/old", Regular, "1"),
            ("a/b/old", Regular, "2"),
            ("c", Regular, "3"),
            ("d/e", Regular, "4"),
        ];
        let upper: Entries<'_> = &[
            ("a/b/new", Regular, "5"),
            ("a/.wh..wh..opq", Regular, ""),
            (".wh.c", Regular, ""),
            (".wh.d", Regular, ""),
            ("d", Regular, "6"),
        ];
        assert_eq!(paths(&[lower, upper]), ["a", "a/b", "a/b/new=5", "d=6"]);
    }

    #[test]
    fn an_entry_takes_the_place_of_another_kind() {
        let lower: Entries<'_> =
            &[("a/b", Regular, "1"), ("c", Regular, "2"), ("d", Symlink, "c"), ("e", Regular, "3")];
        let upper: Entries<'_> = &[
            ("a", Regular, "4"),
            ("c/", Directory, ""),
            ("d/", Directory, ""),
            ("e", Symlink, "a"),
            ("f", Link, "a"),
        ];
        assert_eq!(paths(&[lower, upper]), ["a=4", "c", "d", "e=-> a", "f=4"]);
    }

    #[test]
    fn devices_pipes_and_notes_of_storage_drivers_are_left_out() {
        assert_eq!(
            paths(&[&[
                ("dev/null", Char, ""),
                ("pipe", Fifo, ""),
                (".wh..wh.plnk", Regular, "x"),
                ("old/", Regular, "")
            ]]),
            ["old"]
        );
    }

    #[rstest]
    #[case("a path upwards", &[("a/../../secret", Regular, "x")], "a/../../secret: its path leads upwards")]
    #[case("a hard link to outside", &[("x", Link, "../secret")], "x: its path leads upwards")]
    #[case("a whiteout of the folder above", &[(".wh...", Regular, "")], ".wh...: it hides no name")]
    #[case("a name that speaks to the terminal", &[("../\u{1b}[2J", Regular, "x")], "../\\u{1b}[2J: its path leads upwards")]
    #[case("a hard link to a file of this machine", &[("x", Link, "/etc/hostname")], "x: No such file or directory (os error 2)")]
    fn a_hostile_layer_is_refused(
        #[case] what: &str,
        #[case] entries: Entries<'_>,
        #[case] reason: &str,
    ) {
        assert_eq!(unpacked(&[entries]).unwrap_err(), reason, "{what}");
    }

    #[test]
    fn links_to_outside_lead_into_the_tree() {
        let entries: Entries<'_> = &[
            ("up", Symlink, "../.."),
            ("up/secret", Regular, "1"),
            ("root", Symlink, "/"),
            ("root/x", Regular, "2"),
        ];
        assert_eq!(paths(&[entries]), ["root=-> /", "secret=1", "up=-> ../..", "x=2"]);
        let whiteout: Entries<'_> =
            &[("up/.wh.secret", Regular, ""), ("up/.wh..wh..opq", Regular, "")];
        assert_eq!(paths(&[entries, whiteout]), Vec::<String>::new());
    }

    #[test]
    fn an_image_cannot_take_more_than_its_limits() {
        let many: Vec<_> = (0..101).map(|_| ("x", Regular, "")).collect();
        assert_eq!(unpacked(&[&many]).unwrap_err(), "it has too many entries");
        assert_eq!(
            unpacked(&[&[("x", Regular, &"x".repeat(501))]]).unwrap_err(),
            "it has too many bytes in x"
        );
        let long = "x".repeat(400);
        let file: Entries<'_> = &[("x", Regular, &long)];
        assert_eq!(unpacked(&[file, file, file]).unwrap_err(), "it has too many bytes");
        let name = "x".repeat(2 << 20);
        assert_eq!(
            unpacked(&[&[("x", EntryType::GNULongName, &name), ("x", Regular, "")]]).unwrap_err(),
            "it has too many bytes in its headers"
        );
    }

    #[test]
    fn folders_can_be_removed_however_links_nest_them() {
        let deep = "x/".repeat(45);
        let steps: Vec<_> =
            (0..5).map(|step| (format!("link{step}"), format!("link{step}/{deep}"))).collect();
        let mut entries = vec![("link0", Symlink, "/")];
        for pair in steps.windows(2) {
            entries.extend([
                (pair[0].1.as_str(), Directory, ""),
                (pair[1].0.as_str(), Symlink, pair[0].1.as_str()),
            ]);
        }
        entries.push((&steps[4].1, Directory, ""));
        let reason = unpacked(&[&entries]).unwrap_err();
        assert!(reason.ends_with("more than 200 folders within each other"), "{reason}");
    }

    #[test]
    fn a_last_block_may_be_short() {
        let whole = layer(&[("x", Regular, "text")]);
        let root = TempDir::new().unwrap();
        unpack(&whole[..516], &mut Tree::new(root.path()).unwrap(), &mut limits()).unwrap();
        assert_eq!(fs::read_to_string(root.path().join("x")).unwrap(), "text");
    }
}
