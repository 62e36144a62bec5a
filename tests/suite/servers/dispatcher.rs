//! The dispatcher against a real Redis on this machine.

use super::{
    processes::{Running, free_port, program, until},
    redis::redis,
};
use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpStream},
    process::{Command, Stdio},
};

fn dispatcher(redis: u16, settings: &[(&str, &str)]) -> (Running, u16) {
    let port = free_port();
    let child = program("dispatcher")
        .env("REDIS_URL", format!("redis://127.0.0.1:{redis}"))
        .env("HTTP_PORT", port.to_string())
        .envs(settings.iter().copied())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("the dispatcher");
    let child = Running(child);
    until("the dispatcher to be ready", || {
        http(port, "GET", "/readyz", "").is_some_and(|(status, _)| status == 200)
    });
    (child, port)
}

fn http(port: u16, method: &str, path: &str, body: &str) -> Option<(u16, String)> {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).ok()?;
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(head.as_bytes()).ok()?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).ok()?;
    let status = answer.split(' ').nth(1)?.parse().ok()?;
    Some((status, answer.split_once("\r\n\r\n")?.1.to_owned()))
}

fn submit(port: u16, milliseconds: u64) -> (String, String) {
    submit_steps(port, 2, milliseconds)
}

fn submit_steps(port: u16, steps: u32, milliseconds: u64) -> (String, String) {
    let (status, body) = http(
        port,
        "POST",
        "/jobs",
        &format!("{{\"steps\":{steps},\"duration_ms\":{milliseconds}}}"),
    )
    .expect("an answer");
    assert_eq!(status, 201, "{body}");
    let job: serde_json::Value = serde_json::from_str(&body).expect("JSON");
    (
        job["id"].as_str().expect("an id").to_owned(),
        job["stream"].as_str().expect("a stream").to_owned(),
    )
}

fn job_becomes(port: u16, id: &str, state: &str) {
    until(&format!("job {id} to be {state}"), || {
        http(port, "GET", &format!("/jobs/{id}"), "")
            .is_some_and(|(_, body)| body.contains(&format!("\"state\":\"{state}\"")))
    });
}

fn cli(port: u16, words: &[&str]) -> String {
    let output = Command::new("redis-cli")
        .args(["-p", &port.to_string()])
        .args(words)
        .output()
        .expect("redis-cli");
    String::from_utf8(output.stdout).expect("text").trim().to_owned()
}

#[test]
fn a_job_is_done_and_its_stream_deleted() {
    let folder = tempfile::tempdir().expect("a folder");
    let port = free_port();
    let _redis = redis(port, folder.path(), &["--save", ""]);
    let (_dispatcher, web) = dispatcher(port, &[]);
    let (id, stream) = submit(web, 100);
    job_becomes(web, &id, "done");
    assert_eq!(cli(port, &["EXISTS", &stream]), "0");
    let (_, stream) = submit(web, 600_000);
    assert!(matches!(cli(port, &["TTL", &stream]).parse::<i64>(), Ok(1..=7200)));
}

#[test]
fn later_entries_keep_the_time_to_live_and_zero_seconds_leave_it_out() {
    let folder = tempfile::tempdir().expect("a folder");
    let port = free_port();
    let _redis = redis(port, folder.path(), &["--save", ""]);
    let (_dispatcher, web) = dispatcher(port, &[("STREAM_TTL_SECONDS", "100")]);
    let (_, stream) = submit_steps(web, 100, 60_000);
    until("a later entry", || matches!(cli(port, &["XLEN", &stream]).parse::<u32>(), Ok(2..)));
    assert!(matches!(cli(port, &["TTL", &stream]).parse::<i64>(), Ok(1..=100)));
    let (_without, web) = dispatcher(port, &[("STREAM_TTL_SECONDS", "0"), ("JOB_STREAM", "other")]);
    let (_, stream) = submit(web, 60_000);
    assert_eq!(cli(port, &["TTL", &stream]), "-1");
}

#[test]
fn a_job_whose_stream_redis_has_lost_is_reported_and_a_later_one_is_done() {
    let folder = tempfile::tempdir().expect("a folder");
    let port = free_port();
    let first = redis(port, folder.path(), &["--save", ""]);
    let (_dispatcher, web) = dispatcher(port, &[]);
    let (id, _) = submit(web, 600_000);
    job_becomes(web, &id, "running");
    drop(first);
    until("the dispatcher to see it", || {
        http(web, "GET", "/readyz", "").is_some_and(|(status, _)| status == 503)
    });
    let _second = redis(port, folder.path(), &["--save", ""]);
    job_becomes(web, &id, "lost");
    let (id, _) = submit(web, 50);
    job_becomes(web, &id, "done");
}

#[test]
fn without_reconnecting_it_never_learns_what_became_of_the_job() {
    let folder = tempfile::tempdir().expect("a folder");
    let port = free_port();
    let first = redis(port, folder.path(), &["--save", ""]);
    let (_dispatcher, web) = dispatcher(port, &[("RECONNECT", "false")]);
    let (id, _) = submit(web, 600_000);
    job_becomes(web, &id, "running");
    drop(first);
    let _second = redis(port, folder.path(), &["--save", ""]);
    let (status, body) =
        http(web, "POST", "/jobs", "{\"steps\":1,\"duration_ms\":1}").expect("an answer");
    assert_eq!(status, 503, "{body}");
    job_becomes(web, &id, "running");
}
