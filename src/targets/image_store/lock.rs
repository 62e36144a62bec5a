//! Locks between processes. The kernel takes them back from a process that ends, however it ends.

use nix::{
    errno::Errno,
    fcntl::{Flock, FlockArg},
};
use std::{
    fs::{File, OpenOptions},
    io,
    path::Path,
};

/// Unlocks when it is dropped. Closing the file is not enough: a child that another thread is
/// starting has it open until `exec`.
pub(super) type Lock = Flock<File>;

/// Waits until nobody has `file` exclusively; others may share it.
pub(super) fn shared(file: &Path) -> io::Result<Lock> {
    held(file, FlockArg::LockShared)
}

/// Waits until nobody else has `file`.
pub(super) fn exclusive(file: &Path) -> io::Result<Lock> {
    held(file, FlockArg::LockExclusive)
}

/// Takes `file` exclusively, unless others have it now.
pub(super) fn try_exclusive(file: &Path) -> io::Result<Option<Lock>> {
    match held(file, FlockArg::LockExclusiveNonblock) {
        Err(error) if error.kind() == io::ErrorKind::WouldBlock => Ok(None),
        other => other.map(Some),
    }
}

fn held(file: &Path, how: FlockArg) -> io::Result<Lock> {
    loop {
        match Flock::lock(open(file)?, how) {
            Err((_, Errno::EINTR)) => {}
            other => return other.map_err(|(_, error)| error.into()),
        }
    }
}

fn open(file: &Path) -> io::Result<File> {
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
