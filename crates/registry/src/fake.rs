//! A fake image registry for tests of failures and token logins. It listens on the loopback
//! address, serves the content that a test gives it, and records the requests.

use super::{digest::Digest, manifest::Platform};
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    thread,
};
use tar::{Builder, EntryType, Header};

/// A request that the fake registry has received.
#[derive(Clone, Debug)]
pub(super) struct RecordedRequest {
    /// The method and the path: `GET /v2/…`.
    pub(super) line: String,
    /// The headers, by their names in lower case.
    pub(super) headers: BTreeMap<String, String>,
}

/// A response: the status, the headers and the body. A header named `Silence` makes the registry
/// keep the connection open after the body, without sending more.
pub(super) type FakeResponse = (u16, Vec<(&'static str, String)>, Vec<u8>);

/// Returns a response for a request, or `None` to let the registry respond as usual.
type ResponseRule = Box<dyn Fn(&RecordedRequest) -> Option<FakeResponse> + Send>;

#[derive(Default)]
struct FakeRegistryState {
    /// The bodies to serve, by path.
    contents: BTreeMap<String, Vec<u8>>,
    rule: Option<ResponseRule>,
    requests: Vec<RecordedRequest>,
}

/// A handle to a fake registry. The registry runs until the test process exits.
#[derive(Clone)]
pub(super) struct FakeRegistry {
    /// `127.0.0.1:PORT`.
    pub(super) host: String,
    state: Arc<Mutex<FakeRegistryState>>,
}

impl FakeRegistry {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let fake = Self { host: listener.local_addr().unwrap().to_string(), state: Arc::default() };
        let server = fake.clone();
        thread::spawn(move || server.accept_connections(&listener));
        fake
    }

    /// Serves an image with these layers as `name:tag`. Returns the digest of its manifest.
    pub(super) fn push(&self, name: &str, tag: &str, layers: &[Vec<u8>]) -> Digest {
        let config = json!({
            "os": "linux",
            "architecture": Platform::host().architecture,
            "config": { "User": "7", "Cmd": [tag] }
        });
        let config = self.push_blob(name, config.to_string().as_bytes());
        let layers: Vec<Value> = layers.iter().map(|layer| self.push_blob(name, layer)).collect();
        self.push_manifest(name, tag, &json!({ "config": config, "layers": layers }))
    }

    /// Serves a blob in the repository `name`. Returns its descriptor.
    fn push_blob(&self, name: &str, content: &[u8]) -> Value {
        let digest = Digest::from_content(content);
        self.serve(&format!("/v2/{name}/blobs/{digest}"), content);
        json!({ "digest": digest, "size": content.len() })
    }

    /// Serves a manifest or an index under its tag and its digest. Returns the digest.
    pub(super) fn push_manifest(&self, name: &str, tag: &str, manifest: &Value) -> Digest {
        let text = manifest.to_string();
        let digest = Digest::from_content(text.as_bytes());
        for tag_or_digest in [tag, &digest.to_string()] {
            self.serve(&format!("/v2/{name}/manifests/{tag_or_digest}"), text.as_bytes());
        }
        digest
    }

    pub(super) fn serve(&self, path: &str, content: &[u8]) {
        self.state().contents.insert(path.to_owned(), content.to_owned());
    }

    /// Sets a rule whose responses take precedence over the served content.
    pub(super) fn respond_with(
        &self,
        rule: impl Fn(&RecordedRequest) -> Option<FakeResponse> + Send + 'static,
    ) {
        self.state().rule = Some(Box::new(rule));
    }

    /// Returns the recorded requests, and forgets them.
    pub(super) fn take_requests(&self) -> Vec<RecordedRequest> {
        std::mem::take(&mut self.state().requests)
    }

    /// Returns the method and path of each recorded request, and forgets the requests.
    pub(super) fn take_request_lines(&self) -> Vec<String> {
        self.take_requests().into_iter().map(|request| request.line).collect()
    }

    fn state(&self) -> MutexGuard<'_, FakeRegistryState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn accept_connections(&self, listener: &TcpListener) {
        for stream in listener.incoming().flatten() {
            let server = self.clone();
            thread::spawn(move || server.handle_connection(stream));
        }
    }

    fn handle_connection(&self, mut stream: TcpStream) {
        let request = read_request(&stream);
        let (method, path) = request.line.split_once(' ').unwrap_or_default();
        let (status, headers, body) = self.record_and_respond(&request, path);
        let has_header = |wanted: &str| headers.iter().any(|(name, _)| *name == wanted);

        let mut head = format!("HTTP/1.1 {status} x\r\nConnection: close\r\n");
        if !has_header("Content-Length") {
            head += &format!("Content-Length: {}\r\n", body.len());
        }
        for (name, value) in &headers {
            head += &format!("{name}: {value}\r\n");
        }

        // Errors are ignored, because the client may be gone.
        let _ = stream.write_all(format!("{head}\r\n").as_bytes());
        if method != "HEAD" {
            let _ = stream.write_all(&body);
        }
        if has_header("Silence") {
            // Send nothing more until the client gives up.
            let _ = stream.read(&mut [0]);
        }
    }

    fn record_and_respond(&self, request: &RecordedRequest, path: &str) -> FakeResponse {
        let mut state = self.state();
        state.requests.push(request.clone());

        if let Some(rule) = &state.rule
            && let Some(response) = rule(request)
        {
            return response;
        }
        let Some(content) = state.contents.get(path) else { return (404, Vec::new(), Vec::new()) };
        let headers = vec![("Docker-Content-Digest", Digest::from_content(content).to_string())];
        (200, headers, content.clone())
    }
}

/// Reads the request line and the headers. A body is ignored.
fn read_request(stream: &TcpStream) -> RecordedRequest {
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    let first_line = lines.next().unwrap_or_default();
    let line = first_line.strip_suffix(" HTTP/1.1").unwrap_or(&first_line).to_owned();

    let mut headers = BTreeMap::new();
    for header in lines.take_while(|header| !header.is_empty()) {
        if let Some((name, value)) = header.split_once(": ") {
            headers.insert(name.to_lowercase(), value.to_owned());
        }
    }
    RecordedRequest { line, headers }
}

/// Builds a layer. Each entry has a path, a type, and the file's content or the link's target.
/// Paths are written unchecked, so that tests can use invalid ones.
pub(super) fn layer(entries: &[(&str, EntryType, &str)]) -> Vec<u8> {
    let mut archive = Builder::new(Vec::new());
    for (path, kind, content_or_target) in entries {
        let mut header = Header::new_gnu();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_entry_type(*kind);
        header.set_mode(if *kind == EntryType::Directory { 0o755 } else { 0o644 });
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(1_000_000_000);

        let is_link = matches!(kind, EntryType::Symlink | EntryType::Link);
        if is_link {
            header.as_old_mut().linkname[..content_or_target.len()]
                .copy_from_slice(content_or_target.as_bytes());
        }
        let content = if is_link { "" } else { content_or_target };
        header.set_size(content.len() as u64);
        header.set_cksum();
        archive.append(&header, content.as_bytes()).unwrap();
    }
    archive.into_inner().unwrap()
}
