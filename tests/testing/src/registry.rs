//! Debian's `docker-registry` on this machine.

use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::{
    fs,
    io::{BufRead as _, BufReader},
    process::{Child, Command, Stdio},
    sync::mpsc::{self, Receiver},
    thread,
    time::Duration,
};
use tempfile::TempDir;
use ureq::Agent;

/// `tester:open-sesame`, as Docker's `config.json` and a request have it.
pub const LOGIN: &str = "dGVzdGVyOm9wZW4tc2VzYW1l";
const HTPASSWD: &str = "tester:$2y$04$abcdefghijklmnopqrstuuXcjcm5avyCiJoD2uS24xa2lb6fjMB3G\n";
const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

/// A registry that ends when it is dropped.
pub struct Registry {
    /// `ADDRESS:PORT`.
    pub host: String,
    process: Child,
    log: Receiver<Value>,
    agent: Agent,
    _folder: TempDir,
}

impl Registry {
    /// Starts an empty registry. A private one requires [`LOGIN`].
    pub fn start(is_private: bool) -> Self {
        Self::start_at("127.0.0.1", is_private)
    }

    /// Like [`Self::start`], at another address of this machine.
    pub fn start_at(address: &str, is_private: bool) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let mut config = json!({
            "version": 0.1,
            "log": { "level": "debug", "formatter": "json", "accesslog": { "disabled": true } },
            "storage": { "filesystem": { "rootdirectory": folder.path() } },
            "http": { "addr": format!("{address}:0") },
        });
        if is_private {
            config["auth"] = json!({ "htpasswd": { "realm": "tests", "path": "htpasswd" } });
            fs::write(folder.path().join("htpasswd"), HTPASSWD).expect("written");
        }
        fs::write(folder.path().join("config.yml"), config.to_string()).expect("written");
        let mut command = Command::new(
            which::which("docker-registry")
                .expect("docker-registry is missing; run: ci/bootstrap --all"),
        );
        // It reads each variable REGISTRY_* as a setting.
        command.args(["serve", "config.yml"]).current_dir(folder.path()).env_clear();
        let mut process = command
            .stdin(Stdio::null())
            .stderr(Stdio::piped())
            .spawn()
            .expect("docker-registry starts");
        let (lines, (sender, log)) =
            (BufReader::new(process.stderr.take().expect("piped")).lines(), mpsc::channel());
        let entry =
            |line: String| serde_json::from_str(&line).unwrap_or_else(|_| json!({ "msg": line }));
        thread::spawn(move || {
            lines.map_while(Result::ok).try_for_each(|line| sender.send(entry(line)))
        });
        let agent = Agent::config_builder().proxy(None).build().into();
        let mut registry = Self { host: String::new(), process, log, agent, _folder: folder };
        let started = registry.log_until(|entry| {
            entry["msg"].as_str().is_some_and(|message| message.starts_with("listening on "))
        });
        registry.host = started[started.len() - 1]["msg"]
            .as_str()
            .expect("a message")
            .replace("listening on ", "");
        registry
    }

    /// Pushes an image as BuildKit does: an index with its manifest and an attestation. Returns the
    /// digest of the index.
    ///
    /// The image is for this machine, unless `config` names another architecture.
    pub fn push(&self, name: &str, tag: &str, config: &Value, layers: &[Vec<u8>]) -> String {
        let here = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
        let image = |os: &str, architecture: &str, mut config: Value, layers: &[Vec<u8>]| {
            (config["os"], config["architecture"]) = (os.into(), architecture.into());
            let config = self.blob(
                name,
                "application/vnd.oci.image.config.v1+json",
                config.to_string().as_bytes(),
            );
            let layers: Value = layers
                .iter()
                .map(|layer| self.blob(name, "application/vnd.oci.image.layer.v1.tar", layer))
                .collect();
            let mut image =
                self.manifest(name, None, MANIFEST, json!({ "config": config, "layers": layers }));
            image["platform"] = json!({ "os": os, "architecture": architecture });
            image
        };
        let own =
            image("linux", config["architecture"].as_str().unwrap_or(here), config.clone(), layers);
        let index = self.manifest(
            name,
            Some(tag),
            INDEX,
            json!({ "manifests": [image("unknown", "unknown", json!({}), &[]), own] }),
        );
        self.requests();
        index["digest"].as_str().expect("a digest").to_owned()
    }

    /// The requests since the last call or push, such as `GET /v2/x/manifests/1`.
    pub fn requests(&self) -> Vec<String> {
        // Each request is logged before it is answered, so this one marks the end.
        let end = self
            .agent
            .get(format!("http://{}/v2/?end", self.host))
            .header("Authorization", format!("Basic {LOGIN}"));
        end.call().expect("the registry answers");
        let is_request = |entry: &Value| entry["msg"] == "authorizing request";
        let mut log =
            self.log_until(|entry| is_request(entry) && entry["http.request.uri"] == "/v2/?end");
        log.pop();
        let line = |entry: Value| {
            format!("{} {}", entry["http.request.method"], entry["http.request.uri"])
                .replace('"', "")
        };
        log.into_iter().filter(is_request).map(line).collect()
    }

    fn log_until(&self, is_last: impl Fn(&Value) -> bool) -> Vec<Value> {
        let mut log = Vec::new();
        while !log.last().is_some_and(&is_last) {
            let entry = self.log.recv_timeout(Duration::from_secs(60));
            log.push(
                entry.unwrap_or_else(|error| panic!("docker-registry: {error}, after {log:?}")),
            );
        }
        log
    }

    fn blob(&self, name: &str, media_type: &str, content: &[u8]) -> Value {
        let start = self.agent.post(format!("http://{}/v2/{name}/blobs/uploads/", self.host));
        let started = start
            .header("Authorization", format!("Basic {LOGIN}"))
            .send_empty()
            .expect("an upload starts");
        let location = started.headers()["Location"].to_str().expect("an address");
        self.put(|digest| format!("{location}&digest={digest}"), media_type, content)
    }

    fn manifest(
        &self,
        name: &str,
        tag: Option<&str>,
        media_type: &str,
        mut manifest: Value,
    ) -> Value {
        (manifest["schemaVersion"], manifest["mediaType"]) = (2.into(), media_type.into());
        let address = |digest: &str| {
            format!("http://{}/v2/{name}/manifests/{}", self.host, tag.unwrap_or(digest))
        };
        self.put(address, media_type, manifest.to_string().as_bytes())
    }

    /// Uploads content to the address for its digest, and returns its descriptor.
    fn put(&self, address: impl Fn(&str) -> String, media_type: &str, content: &[u8]) -> Value {
        let digest = format!("sha256:{}", hex::encode(Sha256::digest(content)));
        let request =
            self.agent.put(address(&digest)).header("Authorization", format!("Basic {LOGIN}"));
        request.content_type(media_type).send(content).expect("the registry accepts it");
        json!({ "mediaType": media_type, "digest": digest, "size": content.len() })
    }
}

impl Drop for Registry {
    fn drop(&mut self) {
        if let Err(error) = self.process.kill().and_then(|()| self.process.wait()) {
            eprintln!("docker-registry may still run as process {}: {error}", self.process.id());
        }
    }
}
