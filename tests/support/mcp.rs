//! A client of an MCP server on a port of this machine.

use serde_json::{Value, json};
use std::{
    io::{Read as _, Write as _},
    net::{Ipv4Addr, TcpStream},
};

/// The answer's head, and the last message of its body.
pub(crate) fn post(port: u16, session: Option<&str>, body: &str) -> (String, Value) {
    let mut stream = TcpStream::connect((Ipv4Addr::LOCALHOST, port)).expect("a connection");
    let session = session.map_or_default(|id| format!("Mcp-Session-Id: {id}\r\n"));
    let head = "POST /mcp HTTP/1.0\r\nHost: x\r\nContent-Type: application/json\r\nAccept: application/json, text/event-stream";
    write!(stream, "{head}\r\n{session}Content-Length: {}\r\n\r\n{body}", body.len())
        .expect("sent");
    let mut answer = String::new();
    stream.read_to_string(&mut answer).expect("an answer");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head");
    let last = body
        .lines()
        .filter_map(|line| line.strip_prefix("data: "))
        .rfind(|data| !data.is_empty())
        .unwrap_or(body);
    (head.to_lowercase(), serde_json::from_str(last).unwrap_or_default())
}

pub(crate) fn initialize(port: u16, version: &str) -> (String, Value) {
    let client = json!({ "protocolVersion": version, "capabilities": {}, "clientInfo": { "name": "test", "version": "1" } });
    let (head, answer) = post(
        port,
        None,
        &json!({ "jsonrpc": "2.0", "id": 1, "method": "initialize", "params": client }).to_string(),
    );
    let session = head
        .lines()
        .find_map(|line| line.strip_prefix("mcp-session-id: "))
        .expect("a session")
        .to_owned();
    assert!(
        post(port, Some(&session), r#"{"jsonrpc":"2.0","method":"notifications/initialized"}"#)
            .0
            .contains(" 202 ")
    );
    (session, answer["result"].clone())
}

pub(crate) fn call(port: u16, tool: &str, arguments: &Value) -> Value {
    let (session, _) = initialize(port, "2025-06-18");
    let request = json!({ "jsonrpc": "2.0", "id": 2, "method": "tools/call", "params": { "name": tool, "arguments": arguments } });
    post(port, Some(&session), &request.to_string()).1
}
