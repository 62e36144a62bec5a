//! Locks between processes. The kernel takes them back from a process that ends, however it ends.

use std::{
    fs::{File, OpenOptions, TryLockError},
    io,
    path::Path,
};

/// Waits until nobody has `file` exclusively; others may share it.
pub(super) fn shared(file: &Path) -> io::Result<File> {
    held(file, File::lock_shared)
}

/// Waits until nobody else has `file`.
pub(super) fn exclusive(file: &Path) -> io::Result<File> {
    held(file, File::lock)
}

/// Takes `file` exclusively, unless others have it now.
pub(super) fn try_exclusive(file: &Path) -> io::Result<Option<File>> {
    let file = open(file)?;
    match file.try_lock() {
        Ok(()) => Ok(Some(file)),
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
    }
}

fn held(file: &Path, lock: fn(&File) -> io::Result<()>) -> io::Result<File> {
    let file = open(file)?;
    loop {
        match lock(&file) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            other => return other.map(|()| file),
        }
    }
}

fn open(file: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).truncate(false).read(true).write(true).open(file)
}
