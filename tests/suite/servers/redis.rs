//! A real Redis for these tests.

use super::processes::{Running, until};
use std::{
    net::{Ipv4Addr, TcpStream},
    path::Path,
    process::{Command, Stdio},
};

/// A Redis that listens, with these arguments beside its own.
pub(crate) fn redis(port: u16, folder: &Path, more: &[&str]) -> Running {
    let child = Command::new("redis-server")
        .args(more)
        .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
        .current_dir(folder)
        .stdout(Stdio::null())
        .spawn()
        .expect("redis-server");
    until("Redis to listen", || TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok());
    Running(child)
}
