//! A registry for tests of failures and token logins. It serves what it is given, on this machine
//! only, and remembers what it was asked.

use super::digest::Digest;
use serde_json::{Value, json};
use std::{
    collections::BTreeMap,
    io::{BufRead, BufReader, Read, Write},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex, PoisonError},
    thread,
};
use tar::{Builder, EntryType, Header};

/// What it is asked: `GET /v2/…`, and the headers with small names.
#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) line: String,
    pub(super) headers: BTreeMap<String, String>,
}

/// What it says: a status, headers and a body.
pub(super) type Answer = (u16, Vec<(&'static str, String)>, Vec<u8>);
type Rule = Box<dyn Fn(&Request) -> Option<Answer> + Send>;

#[derive(Default)]
struct State {
    /// By path.
    contents: BTreeMap<String, Vec<u8>>,
    rule: Option<Rule>,
    asked: Vec<Request>,
}

/// Answers as long as the tests run.
#[derive(Clone)]
pub(super) struct Fake {
    /// `127.0.0.1:…`.
    pub(super) host: String,
    state: Arc<Mutex<State>>,
}

impl Fake {
    pub(super) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let fake = Self { host: listener.local_addr().unwrap().to_string(), state: Arc::default() };
        let state = Arc::clone(&fake.state);
        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let state = Arc::clone(&state);
                thread::spawn(move || answer(stream, &state));
            }
        });
        fake
    }

    /// Serves an image with these layers as `name:tag`; gives the digest of its manifest.
    pub(super) fn push(&self, name: &str, tag: &str, layers: &[Vec<u8>]) -> Digest {
        let config = json!({ "os": "linux", "architecture": super::manifest::Platform::here().architecture, "config": { "User": "7", "Cmd": [tag] } });
        let blob = |content: &[u8]| {
            let digest = Digest::of(content);
            self.serve(&format!("/v2/{name}/blobs/{digest}"), content);
            json!({ "digest": digest, "size": content.len() })
        };
        let manifest = json!({ "config": blob(config.to_string().as_bytes()), "layers": layers.iter().map(|layer| blob(layer)).collect::<Vec<_>>() });
        self.push_manifest(name, tag, &manifest)
    }

    pub(super) fn push_manifest(&self, name: &str, tag: &str, manifest: &Value) -> Digest {
        let text = manifest.to_string();
        let digest = Digest::of(text.as_bytes());
        for version in [tag, &digest.to_string()] {
            self.serve(&format!("/v2/{name}/manifests/{version}"), text.as_bytes());
        }
        digest
    }

    pub(super) fn serve(&self, path: &str, content: &[u8]) {
        self.state().contents.insert(path.to_owned(), content.to_owned());
    }

    /// What `rule` answers goes before what is served.
    pub(super) fn answers(&self, rule: impl Fn(&Request) -> Option<Answer> + Send + 'static) {
        self.state().rule = Some(Box::new(rule));
    }

    /// What it was asked since the last time.
    pub(super) fn asked(&self) -> Vec<Request> {
        std::mem::take(&mut self.state().asked)
    }

    /// The same without headers.
    pub(super) fn lines(&self) -> Vec<String> {
        self.asked().into_iter().map(|request| request.line).collect()
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn answer(mut stream: TcpStream, state: &Mutex<State>) {
    let mut lines = BufReader::new(stream.try_clone().unwrap()).lines().map_while(Result::ok);
    let line = lines.next().unwrap_or_default();
    let line = line.strip_suffix(" HTTP/1.1").unwrap_or(&line).to_owned();
    let headers = lines.by_ref().take_while(|line| !line.is_empty());
    let headers = headers
        .filter_map(|line| {
            line.split_once(": ").map(|(name, value)| (name.to_lowercase(), value.to_owned()))
        })
        .collect();
    let request = Request { line, headers };
    let (method, path) = request.line.split_once(' ').unwrap_or_default();
    let (status, headers, body) = {
        let mut state = state.lock().unwrap_or_else(PoisonError::into_inner);
        state.asked.push(request.clone());
        let served = || {
            state.contents.get(path).map(|content| {
                (
                    200,
                    vec![("Docker-Content-Digest", Digest::of(content).to_string())],
                    content.clone(),
                )
            })
        };
        state.rule.as_ref().and_then(|rule| rule(&request)).or_else(served).unwrap_or((
            404,
            Vec::new(),
            Vec::new(),
        ))
    };
    let mut head = format!("HTTP/1.1 {status} x\r\nConnection: close\r\n");
    if !headers.iter().any(|(name, _)| *name == "Content-Length") {
        head += &format!("Content-Length: {}\r\n", body.len());
    }
    for (name, value) in &headers {
        head += &format!("{name}: {value}\r\n");
    }
    // The client may be gone.
    let _ = stream.write_all(format!("{head}\r\n").as_bytes());
    let _ = stream.write_all(if method == "HEAD" { &[] } else { &body });
    if headers.iter().any(|(name, _)| *name == "Silence") {
        // Says nothing more until the other side gives up.
        let _ = stream.read(&mut [0]);
    }
}

/// A layer with these entries: path, kind, and content or target. Paths are written as they are,
/// however bad.
pub(super) fn layer(entries: &[(&str, EntryType, &str)]) -> Vec<u8> {
    let mut archive = Builder::new(Vec::new());
    for (path, kind, text) in entries {
        let mut header = Header::new_gnu();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_entry_type(*kind);
        header.set_mode(if *kind == EntryType::Directory { 0o755 } else { 0o644 });
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime(1_000_000_000);
        let links = matches!(kind, EntryType::Symlink | EntryType::Link);
        if links {
            header.as_old_mut().linkname[..text.len()].copy_from_slice(text.as_bytes());
        }
        let content = if links { "" } else { text };
        header.set_size(content.len() as u64);
        header.set_cksum();
        archive.append(&header, content.as_bytes()).unwrap();
    }
    archive.into_inner().unwrap()
}
