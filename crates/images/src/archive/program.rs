//! A program or library of this machine that is copied into an image. Its content is streamed when
//! the image is written, and is never kept in memory.

use super::elf::Elf;
use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

/// The number of bytes that are compared at a time.
const BUFFER_SIZE: usize = 1 << 14;

/// The file of a program or a library.
#[derive(Debug)]
pub(super) struct ProgramFile {
    path: PathBuf,
    /// With `inode`, this identifies the file under any of its names.
    device: u64,
    inode: u64,
    /// The length of the file on this machine.
    length_on_disk: u64,
    /// The length of the file in the image.
    pub(super) length: u64,
    /// Replaces the first bytes of the file in the image. Empty if the file is copied unchanged.
    new_header: Vec<u8>,
}

impl ProgramFile {
    /// Reads the file's metadata and its ELF headers. Debugging information and symbols, a third or
    /// more of a debug build, will be left out of the image.
    ///
    /// # Errors
    /// The path cannot be read, or is not a regular file.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let file = File::open(path)?;
        let metadata = file.metadata()?;
        if !metadata.is_file() {
            return Err(io::Error::other("it is no file"));
        }

        let mut program = Self {
            path: path.to_path_buf(),
            device: metadata.dev(),
            inode: metadata.ino(),
            length_on_disk: metadata.len(),
            length: metadata.len(),
            new_header: Vec::new(),
        };
        if let Some(elf) = Elf::read(&file)
            && let Some(length) = elf.stripped_length
        {
            program.length = length;
            program.new_header = elf.stripped_header();
        }
        Ok(program)
    }

    /// Whether both files would have the same content in an image.
    pub(super) fn has_same_content(&self, other: &Self) -> io::Result<bool> {
        if self.device == other.device && self.inode == other.inode {
            return Ok(true);
        }
        if self.length != other.length {
            return Ok(false);
        }

        let mut left = self.content()?;
        let mut right = other.content()?;
        let mut left_buffer = [0; BUFFER_SIZE];
        let mut right_buffer = [0; BUFFER_SIZE];
        loop {
            let count = left.read(&mut left_buffer)?;
            if count == 0 {
                return Ok(true);
            }
            right.read_exact(&mut right_buffer[..count])?;
            if left_buffer[..count] != right_buffer[..count] {
                return Ok(false);
            }
        }
    }

    /// Returns a reader of the bytes that go into the image.
    ///
    /// # Errors
    /// The file can no longer be read, or its length has changed.
    pub(super) fn content(&self) -> io::Result<impl Read> {
        let mut file = File::open(&self.path).map_err(|error| self.read_error(&error))?;
        let metadata = file.metadata().map_err(|error| self.read_error(&error))?;
        if metadata.len() != self.length_on_disk {
            return Err(io::Error::other(format!(
                "the program {} changed while it was read; try again",
                self.path.display()
            )));
        }

        let header_length = self.new_header.len() as u64;
        file.seek(SeekFrom::Start(header_length)).map_err(|error| self.read_error(&error))?;
        let header = io::Cursor::new(self.new_header.clone());
        Ok(header.chain(file.take(self.length - header_length)))
    }

    /// Adds the program's path to an error.
    fn read_error(&self, error: &io::Error) -> io::Error {
        let message = format!("the program {} cannot be read: {error}", self.path.display());
        io::Error::new(error.kind(), message)
    }
}
