//! The client of the cache against a real Redis on this machine.

use super::{
    processes::{Running, free_port, program, until},
    redis::redis,
};
use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpStream},
    path::Path,
    process::{Command, Stdio},
};

/// The document's own settings.
const APPSETTINGS: &str =
    include_str!("../../../k8s/aikernel/overlays/catalog-api/appsettings.json");

/// A client with the document's settings, of which `changed` replaces a part.
fn client(
    connection: &str,
    folder: &Path,
    changed: (&str, &str),
    settings: &[(&str, &str)],
) -> (Running, u16) {
    let (port, file) = (free_port(), folder.join(format!("appsettings-{}.json", free_port())));
    std::fs::write(&file, APPSETTINGS.replace(changed.0, changed.1)).expect("written");
    let child = program("cache-client")
        .env("APPSETTINGS", file)
        .env("REDIS_CONNECTION_STRING", connection)
        .env("HTTP_PORT", port.to_string())
        .envs(settings.iter().copied())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("the client");
    (Running(child), port)
}

fn http(port: u16, method: &str, path: &str) -> Option<serde_json::Value> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    write!(
        stream,
        "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"
    )
    .ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let (head, body) = answer.split_once("\r\n\r\n")?;
    head.split(' ').nth(1)?.starts_with('2').then(|| serde_json::from_str(body).unwrap_or_default())
}

fn is_used(port: u16) -> bool {
    http(port, "GET", "/redis").is_some_and(|way| way["is_used"] == true)
}

fn cli(port: u16, words: &[&str]) -> String {
    let output = Command::new("redis-cli")
        .args(["-p", &port.to_string()])
        .args(words)
        .output()
        .expect("redis-cli");
    String::from_utf8_lossy(&output.stdout).trim().to_owned()
}

#[test]
fn it_begins_without_redis_and_uses_the_one_that_comes() {
    let (folder, port) = (tempfile::tempdir().expect("a folder"), free_port());
    let (_client, web) = client(&format!("127.0.0.1:{port}"), folder.path(), ("", ""), &[]);
    until("the client to go on without Redis", || {
        http(web, "GET", "/redis").is_some_and(|way| way["gave_up_after"] == 3)
    });
    let first = http(web, "GET", "/things/search/0").expect("an answer");
    assert_eq!(
        (&first["from_cache"], first["text"].as_str().map(str::len)),
        (&false.into(), Some(1024))
    );
    for _ in 0..2 {
        let _redis = redis(port, folder.path(), &["--save", ""]);
        until("an answer from it", || {
            http(web, "GET", "/things/search/0").is_some_and(|thing| thing["from_cache"] == true)
        });
        assert!(matches!(cli(port, &["TTL", "aikernel_search:0"]).parse(), Ok(590..=600)));
    }
}

#[test]
fn it_ends_without_redis_where_it_is_told_to() {
    let folder = tempfile::tempdir().expect("a folder");
    let (mut client, _) = client(
        &format!("127.0.0.1:{},abortConnect=true", free_port()),
        folder.path(),
        ("", ""),
        &[],
    );
    assert_eq!(client.0.wait().expect("ends").code(), Some(1));
}

#[test]
fn sentinels_tell_it_who_is_master() {
    let (folder, port, sentinel) =
        (tempfile::tempdir().expect("a folder"), free_port(), free_port());
    let _redis = redis(port, folder.path(), &["--save", ""]);
    let file = folder.path().join("sentinel.conf");
    std::fs::write(&file, format!("sentinel monitor mymaster 127.0.0.1 {port} 1\n"))
        .expect("written");
    let _sentinel = redis(sentinel, folder.path(), &[&file.to_string_lossy(), "--sentinel"]);
    let (_client, web) =
        client(&format!("127.0.0.1:{sentinel},serviceName=mymaster"), folder.path(), ("", ""), &[]);
    until("the client to use the master", || is_used(web));
}

#[test]
fn others_see_a_change_unless_it_is_kept_from_them() {
    let (folder, port) = (tempfile::tempdir().expect("a folder"), free_port());
    let _redis = redis(port, folder.path(), &["--save", ""]);
    // Whether the longest latency is below a second once each thing has changed.
    let all_seen = |prefix: &str, invalidation: &str| {
        let settings = [("INVALIDATION", invalidation)];
        let start = || {
            client(&format!("127.0.0.1:{port}"), folder.path(), ("aikernel_", prefix), &settings)
        };
        let clients = [start(), start()];
        for (number, (_, web)) in clients.iter().enumerate() {
            until("the client to use Redis", || is_used(*web));
            http(*web, "POST", &format!("/watch/{number}/2")).expect("begins");
        }
        let latencies = |web: u16| -> Vec<u64> {
            let seen = http(web, "GET", "/watch").expect("an answer");
            serde_json::from_value(seen["latencies_ms"].clone()).expect("numbers")
        };
        until("things to change", || clients.iter().all(|(_, web)| latencies(*web).len() >= 20));
        clients.iter().flat_map(|(_, web)| latencies(*web)).max() < Some(1000)
    };
    assert!(all_seen("lasting_", "lasting"));
    assert!(!all_seen("never_", "never"));
}
