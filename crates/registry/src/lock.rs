//! File locks between the processes that share the image cache. The kernel releases them when a
//! process exits or is killed.

use nix::{
    errno::Errno,
    fcntl::{Flock, FlockArg},
};
use std::{
    fs::{File, OpenOptions},
    io,
    path::Path,
};

/// A lock that unlocks its file explicitly when it is dropped. Closing the file would not be
/// enough: a child process that another thread is starting has the file open until `exec`.
pub(super) type Lock = Flock<File>;

/// Takes a shared lock on `file`. Blocks while there is an exclusive one.
pub(super) fn shared(file: &Path) -> io::Result<Lock> {
    acquire(file, FlockArg::LockShared)
}

/// Takes an exclusive lock on `file`. Blocks while there is any other lock.
pub(super) fn exclusive(file: &Path) -> io::Result<Lock> {
    acquire(file, FlockArg::LockExclusive)
}

/// Takes an exclusive lock on `file` without blocking. `None` if there is another lock.
pub(super) fn try_exclusive(file: &Path) -> io::Result<Option<Lock>> {
    match acquire(file, FlockArg::LockExclusiveNonblock) {
        Ok(lock) => Ok(Some(lock)),
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        Err(error) => Err(error),
    }
}

fn acquire(file: &Path, kind: FlockArg) -> io::Result<Lock> {
    loop {
        match Flock::lock(open_or_create(file)?, kind) {
            Ok(lock) => return Ok(lock),
            Err((_, Errno::EINTR)) => {}
            Err((_, error)) => return Err(error.into()),
        }
    }
}

fn open_or_create(file: &Path) -> io::Result<File> {
    OpenOptions::new().create(true).truncate(false).read(true).write(true).open(file)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dropped_lock_is_free_although_a_child_has_inherited_the_file() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let lock = shared(file.path()).unwrap();
        let _inherited = lock.try_clone().unwrap();
        assert!(try_exclusive(file.path()).unwrap().is_none());
        drop(lock);
        assert!(try_exclusive(file.path()).unwrap().is_some());
    }
}
