//! The object store as strangers meet it; that it serves whoever signs is shown by the scenarios
//! that use it.

use super::processes::{Running, free_port, program, until};
use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpStream},
};

#[test]
fn nobody_sees_buckets_without_the_key() {
    let (port, folder) = (free_port(), tempfile::tempdir().expect("a folder"));
    std::fs::create_dir(folder.path().join("letters")).expect("a bucket");
    let child = program("minio")
        .args(["server", "--address", &format!(":{port}")])
        .arg(folder.path())
        .env("MINIO_ROOT_USER", "tenant")
        .env("MINIO_ROOT_PASSWORD", "of nobody")
        .spawn()
        .expect("the store");
    let _store = Running(child);
    until("the store to listen", || TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok());
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("a connection");
    write!(stream, "GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n").expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    assert!(
        answer.starts_with("HTTP/1.1 403")
            && answer.contains("AccessDenied")
            && !answer.contains("letters"),
        "{answer}"
    );
}
