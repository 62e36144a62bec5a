//! The server against a real Redis on this machine, by the requests that a client sends.

use super::{
    mcp::{call, initialize, post},
    processes::{Running, free_port, program, until},
    redis::redis,
};
use serde_json::json;
use std::{
    net::{Ipv4Addr, TcpStream},
    path::Path,
};

/// A server and the port at which it answers; what it writes goes to a file of its name.
fn server(name: &str, redis: u16, folder: &Path) -> (Running, u16) {
    let (port, log) = (free_port(), std::fs::File::create(folder.join(name)).expect("a log"));
    let child = program("mcp-server")
        .arg(name)
        .env("REDIS_HOST", "127.0.0.1")
        .env("REDIS_PORT", redis.to_string())
        .env("MCP_PORT", port.to_string())
        .stdout(log.try_clone().expect("the same log"))
        .stderr(log)
        .spawn()
        .expect("the server");
    until("the server to listen", || TcpStream::connect((Ipv4Addr::LOCALHOST, port)).is_ok());
    (Running(child), port)
}

#[test]
fn it_keeps_the_rules_of_mcp() {
    let folder = tempfile::tempdir().expect("a folder");
    let (_server, port) = server("calculator", free_port(), folder.path());
    let (session, result) = initialize(port, "2025-03-26");
    assert_eq!(result["protocolVersion"], "2025-03-26", "a version that it knows is taken");
    assert_ne!(
        initialize(port, "1999-01-01").1["protocolVersion"],
        "1999-01-01",
        "another is answered with one that it knows"
    );
    assert_eq!(
        call(port, "sum", &json!({ "numbers": [1, 2.5] }))["result"]["structuredContent"],
        json!({ "sum": 3.5 })
    );
    let unknown = call(port, "divide", &json!({}));
    assert!(
        unknown["error"]["message"].as_str().is_some_and(|message| message.contains("\"divide\"")),
        "{unknown}"
    );
    assert_eq!(post(port, Some(&session), "{\"jsonrpc").1["error"]["code"], -32700);
    assert!(
        post(port, Some("of-nobody"), r#"{"jsonrpc":"2.0","id":3,"method":"tools/list"}"#)
            .0
            .contains(" 404 ")
    );
}

#[test]
fn tenants_are_there_after_a_restart_and_nobody_reads_their_secrets() {
    const SECRET: &str = "marked:s3cr3t/+=";
    let (folder, port) = (tempfile::tempdir().expect("a folder"), free_port());
    let _redis = redis(port, folder.path(), &["--save", ""]);
    let tenant = json!({ "tenant_id": "a:b*", "template": "of a", "api_key": SECRET });
    {
        let (_server, web) = server("pdf-generator", port, folder.path());
        let answer = call(web, "register_tenant", &tenant);
        assert_eq!(
            answer["result"]["structuredContent"],
            json!({ "tenant_id": "a:b*", "persisted": true })
        );
        assert!(!answer.to_string().contains("marked"));
    }
    let (_server, web) = server("pdf-generator", port, folder.path());
    let answer = call(web, "generate_document", &json!({ "tenant_id": "a:b*" }));
    assert_eq!(
        answer["result"]["structuredContent"],
        json!({ "tenant_id": "a:b*", "items": ["of a"] })
    );
    let unknown = call(web, "generate_document", &json!({ "tenant_id": "stranger" }));
    assert!(
        unknown["result"]["isError"] == true && unknown.to_string().contains("stranger"),
        "{unknown}"
    );
    for id in ["", &"x".repeat(256)] {
        let refused = call(
            web,
            "register_tenant",
            &json!({ "tenant_id": id, "template": "", "api_key": SECRET }),
        );
        assert_eq!(refused["result"]["isError"], true, "{refused}");
    }
    let written = std::fs::read_to_string(folder.path().join("pdf-generator")).expect("the log");
    assert!(written.contains("{\"tenants\":1}") && !written.contains("marked"), "{written}");
}

#[test]
fn a_tenant_whose_database_is_away_is_not_kept() {
    let (folder, port) = (tempfile::tempdir().expect("a folder"), free_port());
    let _redis = redis(port, folder.path(), &["--save", ""]);
    let (_server, web) = server("postgres", port, folder.path());
    let tenant = json!({ "tenant_id": "a", "host": "127.0.0.1", "port": free_port(), "database": "a", "user": "a", "password": "marked" });
    let refused = call(web, "register_tenant", &tenant);
    let words = refused["result"]["content"][0]["text"].as_str().unwrap_or_default();
    assert!(
        refused["result"]["isError"] == true
            && words.contains("\"a\"")
            && !words.contains("marked"),
        "{refused}"
    );
    assert_eq!(
        call(web, "list_tenants", &json!({}))["result"]["structuredContent"],
        json!({ "tenants": [] })
    );
}
