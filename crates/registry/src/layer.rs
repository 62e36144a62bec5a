//! Unpacks one layer of an image: reads its tar archive, checks it against size limits, and passes
//! each entry to a [`TreeWriter`], which writes the files. The tree is the image's root file
//! system.
//!
//! Extended attributes are left out. An overlay file system uses some of them for its own state,
//! and a hostile image could set those.

use super::{
    compression::decompressed,
    tree::{Attributes, TreeWriter},
};
use std::{
    borrow::Cow,
    cell::Cell,
    ffi::OsStr,
    io::{self, BufRead, Read},
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};
use tar::{Archive, Entry, EntryType, Header};

/// The limit for the names and extended headers of one entry, which are kept in memory.
const MAX_HEADER_BYTES: u64 = 1 << 20;
/// A tar archive consists of blocks of this size.
const TAR_BLOCK_BYTES: u64 = 512;
/// A longer path is shortened in messages.
const MAX_PRINTED_PATH_CHARS: usize = 100;

/// An entry `.wh.NAME` is a whiteout: it removes the `NAME` of lower layers.
const WHITEOUT_PREFIX: &[u8] = b".wh.";
/// An entry of this name removes everything that lower layers have in its folder.
const OPAQUE_WHITEOUT: &[u8] = b".wh..wh..opq";

/// Limits for an unpacked image. The defaults are far more than an image needs, and less than it
/// takes to fill a machine.
#[derive(Clone, Debug)]
pub(super) struct UnpackLimits {
    /// The number of entries in all layers.
    pub(super) entries: u64,
    /// The size of all layers.
    pub(super) bytes: u64,
    /// The size of one file.
    pub(super) bytes_per_file: u64,
}

impl Default for UnpackLimits {
    fn default() -> Self {
        const GIB: u64 = 1 << 30;
        Self { entries: 1_000_000, bytes: 20 * GIB, bytes_per_file: 8 * GIB }
    }
}

impl UnpackLimits {
    /// Counts one entry of `size` bytes against these limits, which then hold what remains for
    /// later entries. Fails if a limit is exceeded. `name` is for the error message.
    fn consume(&mut self, name: &str, size: u64) -> io::Result<()> {
        self.entries = self.entries.checked_sub(1).ok_or_else(|| too_many("entries"))?;
        self.bytes = self.bytes.checked_sub(size).ok_or_else(|| too_many("bytes"))?;
        if size > self.bytes_per_file {
            return Err(too_many(&format!("bytes in {name}")));
        }
        Ok(())
    }
}

/// Unpacks `layer` on top of the layers that `tree` has, and subtracts its entries from
/// `remaining`.
pub(super) fn unpack(
    layer: impl BufRead,
    tree: &mut TreeWriter,
    remaining: &mut UnpackLimits,
) -> io::Result<()> {
    tree.next_layer();
    // The archive owns the reader, so the loop below changes the reader's limit through this cell.
    let read_allowance = Cell::new(0);
    let reader =
        MeteredReader { content: decompressed(layer)?, position: 0, allowance: &read_allowance };
    let mut archive = Archive::new(reader);
    let mut entries = archive.entries()?;

    loop {
        // Limit how much may be read for the headers of the next entry.
        read_allowance.set(MAX_HEADER_BYTES);
        let Some(entry) = entries.next() else { return Ok(()) };
        let mut entry = entry?;
        let name = printable_path(&entry.path_bytes());
        remaining.consume(&name, entry.size())?;

        // The entry's size is within the limits, so allow its content to be read too.
        read_allowance.set(entry.size().saturating_add(MAX_HEADER_BYTES));
        let with_name = |error: io::Error| io::Error::new(error.kind(), format!("{name}: {error}"));
        apply_entry(&mut entry, tree).map_err(with_name)?;
        // Skip unread content now, or it would count against the next entry's headers.
        io::copy(&mut entry, &mut io::sink()).map_err(with_name)?;
    }
}

/// Writes one entry of the archive to the tree, or removes what it hides if it is a whiteout.
fn apply_entry(entry: &mut Entry<'_, impl Read>, tree: &mut TreeWriter) -> io::Result<()> {
    let path = relative_path(&entry.path_bytes())?;
    let name = path.file_name().unwrap_or_default().as_bytes();
    if name == OPAQUE_WHITEOUT {
        return tree.make_opaque(path.parent().unwrap_or(Path::new("")));
    }
    if let Some(hidden_name) = name.strip_prefix(WHITEOUT_PREFIX) {
        return match hidden_name {
            b"" | b"." | b".." => Err(io::Error::other("it hides no name")),
            // A name with the prefix twice, such as `.wh..wh.plnk`, is no whiteout. It is metadata
            // that Docker's storage driver left in the layer.
            _ if hidden_name.starts_with(WHITEOUT_PREFIX) => Ok(()),
            _ => tree.white_out(&path.with_file_name(OsStr::from_bytes(hidden_name))),
        };
    }

    let attributes = read_attributes(entry.header())?;
    let entry_type = entry.header().entry_type();
    match entry_type {
        EntryType::Directory => tree.add_folder(&path, attributes),
        // The oldest archives mark a folder only by a trailing slash.
        EntryType::Regular if entry.path_bytes().ends_with(b"/") => {
            tree.add_folder(&path, attributes)
        }
        EntryType::Regular | EntryType::Continuous | EntryType::GNUSparse => {
            tree.add_file(&path, attributes, entry)?;
            Ok(())
        }
        EntryType::Symlink => {
            let target = link_target(entry)?;
            tree.add_symlink(&path, Path::new(OsStr::from_bytes(&target)), attributes)
        }
        EntryType::Link => {
            let target = relative_path(&link_target(entry)?)?;
            tree.add_hard_link(&path, &target)
        }
        // A container gets its own devices and pipes. The remaining types are not files.
        _ => Ok(()),
    }
}

fn read_attributes(header: &Header) -> io::Result<Attributes> {
    let to_id = |id: u64| u32::try_from(id).map_err(|_| io::Error::other("its owner is no user"));
    Ok(Attributes {
        mode: header.mode()? & 0o7777,
        uid: to_id(header.uid()?)?,
        gid: to_id(header.gid()?)?,
        modified: header.mtime().unwrap_or_default(),
    })
}

fn link_target<'a>(entry: &'a Entry<'_, impl Read>) -> io::Result<Cow<'a, [u8]>> {
    entry.link_name_bytes().ok_or_else(|| io::Error::other("it links to nothing"))
}

/// Converts a path of the archive into one that is relative to the tree's root. `..` is an error.
fn relative_path(path: &[u8]) -> io::Result<PathBuf> {
    let mut relative = PathBuf::new();
    for component in path.split(|byte| *byte == b'/') {
        match component {
            b"" | b"." => {}
            b".." => return Err(io::Error::other("its path leads upwards")),
            _ => relative.push(OsStr::from_bytes(component)),
        }
    }
    Ok(relative)
}

/// Shortens a path for a message, and escapes its control characters.
fn printable_path(path: &[u8]) -> String {
    let text = String::from_utf8_lossy(path);
    let start: String = text.chars().take(MAX_PRINTED_PATH_CHARS).collect();
    let ellipsis = if start.len() < text.len() { "…" } else { "" };
    format!("{}{ellipsis}", start.escape_debug())
}

fn too_many(things: &str) -> io::Error {
    io::Error::other(format!("it has too many {things}"))
}

/// A reader that fails when its allowance is used up. Without it, the headers of an archive could
/// be of any size.
struct MeteredReader<'a, R> {
    content: R,
    /// The number of bytes that were read so far.
    position: u64,
    /// The number of bytes that may still be read. It is reset for each entry.
    allowance: &'a Cell<u64>,
}

impl<R: Read> Read for MeteredReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut length = self.content.read(buffer)?;
        if length == 0 && !self.position.is_multiple_of(TAR_BLOCK_BYTES) {
            // Some tools do not pad the last block of an archive, and Docker accepts that.
            let padding = TAR_BLOCK_BYTES - self.position % TAR_BLOCK_BYTES;
            length = io::repeat(0).take(padding).read(buffer)?;
        }
        self.position += length as u64;

        let Some(allowance) = self.allowance.get().checked_sub(length as u64) else {
            return Err(too_many("bytes in its headers"));
        };
        self.allowance.set(allowance);
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fake::layer;
    use rstest::rstest;
    use std::{collections::BTreeMap, fs};
    use tar::EntryType::{Char, Directory, Fifo, Link, Regular, Symlink};
    use tempfile::TempDir;

    type Entries<'a> = &'a [(&'a str, EntryType, &'a str)];

    fn limits() -> UnpackLimits {
        UnpackLimits { entries: 100, bytes: 1000, bytes_per_file: 500 }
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
        let (mut tree, mut left) = (TreeWriter::new(&root).unwrap(), limits());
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
        unpack(&whole[..516], &mut TreeWriter::new(root.path()).unwrap(), &mut limits()).unwrap();
        assert_eq!(fs::read_to_string(root.path().join("x")).unwrap(), "text");
    }
}
