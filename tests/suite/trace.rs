//! A named pipe, through which a block reaches its test although the machine is read-only to it.

use nix::{fcntl::OFlag, sys::stat::Mode, unistd::mkfifo};
use std::{
    fs::File,
    io::{ErrorKind, Read as _, Write as _},
    os::unix::fs::OpenOptionsExt as _,
    path::Path,
};

pub(crate) struct Trace(File);

impl Trace {
    pub(crate) fn at(path: &Path) -> Self {
        mkfifo(path, Mode::S_IRWXU).expect("a pipe");
        let mut options = File::options();
        options.read(true).write(true).custom_flags(OFlag::O_NONBLOCK.bits());
        Self(options.open(path).expect("both ends"))
    }

    pub(crate) fn write(&mut self, text: &str) {
        self.0.write_all(text.as_bytes()).expect("written");
    }

    /// Returns what was written since the last call.
    pub(crate) fn read(&mut self) -> String {
        let mut bytes = Vec::new();
        let end = self.0.read_to_end(&mut bytes).expect_err("the pipe stays open");
        assert_eq!(end.kind(), ErrorKind::WouldBlock);
        String::from_utf8(bytes).expect("text")
    }
}
