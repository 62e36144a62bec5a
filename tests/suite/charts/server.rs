//! Serves the chart `store` on loopback, as a Helm repository and as an OCI registry.

use redis_conformance_testing::Finish as _;
use serde_json::json;
use sha2::{Digest as _, Sha256};
use std::{
    collections::BTreeMap,
    fs,
    io::{BufRead as _, BufReader, Write as _},
    net::TcpListener,
    process::Command,
    sync::mpsc::{self, Receiver},
};

pub(crate) const STORE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/charts/store");
const MANIFEST: &str = "application/vnd.oci.image.manifest.v1+json";

pub(crate) struct Server {
    /// `127.0.0.1:PORT`.
    pub(crate) host: String,
    requests: Receiver<String>,
}

/// The chart as an archive. Version 2.0.0 has another name for its claim.
pub(crate) fn package(version: &str) -> Vec<u8> {
    let folder = tempfile::tempdir().expect("a folder");
    let rename =
        if version == "2.0.0" { "sed -i 's/: data/: files/' store/values.yaml" } else { ":" };
    let script = format!("cp -R '{STORE}' . && {rename} && helm package store --version {version}");
    Command::new("sh").args(["-c", &script]).current_dir(folder.path()).succeeds();
    fs::read(folder.path().join(format!("store-{version}.tgz"))).expect("an archive")
}

fn digest(content: &[u8]) -> String {
    format!("sha256:{}", hex::encode(Sha256::digest(content)))
}

fn contents() -> BTreeMap<String, Vec<u8>> {
    let (mut all, versions) = (BTreeMap::new(), ["1.0.0", "1.1.0", "2.0.0"]);
    let about = |version: &str| json!({"apiVersion": "v2", "name": "store", "version": version, "urls": [format!("store-{version}.tgz")]});
    for version in versions {
        let (archive, config) = (package(version), about(version).to_string().into_bytes());
        let blob = |kind: &str, content: &[u8]| json!({"mediaType": format!("application/vnd.cncf.helm.{kind}"), "digest": digest(content), "size": content.len()});
        let manifest = json!({"schemaVersion": 2, "mediaType": MANIFEST, "config": blob("config.v1+json", &config), "layers": [blob("chart.content.v1.tar+gzip", &archive)]});
        let manifest = manifest.to_string().into_bytes();
        all.extend(
            [version.to_owned(), digest(&manifest)]
                .map(|name| (format!("/v2/charts/store/manifests/{name}"), manifest.clone())),
        );
        all.extend(
            [&archive, &config]
                .map(|blob| (format!("/v2/charts/store/blobs/{}", digest(blob)), blob.clone())),
        );
        all.insert(format!("/charts/store-{version}.tgz"), archive);
    }
    all.insert(
        "/charts/index.yaml".into(),
        json!({"apiVersion": "v1", "entries": {"store": versions.map(about)}}).to_string().into(),
    );
    all
}

impl Server {
    pub(crate) fn start() -> Self {
        static CONTENTS: std::sync::LazyLock<BTreeMap<String, Vec<u8>>> =
            std::sync::LazyLock::new(contents);
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
        let (host, (asked, requests)) =
            (listener.local_addr().expect("an address").to_string(), mpsc::channel());
        std::thread::spawn(move || {
            for mut connection in listener.incoming().flatten() {
                let head: Vec<String> = BufReader::new(&connection)
                    .lines()
                    .map_while(Result::ok)
                    .take_while(|line| !line.is_empty())
                    .collect();
                let Some((method, path)) =
                    head.first().and_then(|line| line.strip_suffix(" HTTP/1.1")?.split_once(' '))
                else {
                    continue;
                };
                asked.send(path.to_owned()).expect("the test runs");
                let (status, body) = CONTENTS.get(path).map_or((404, &[][..]), |body| (200, body));
                let (length, digest) = (body.len(), digest(body));
                let head = format!(
                    "HTTP/1.1 {status} x\r\nConnection: close\r\nContent-Type: {MANIFEST}\r\nContent-Length: {length}\r\nDocker-Content-Digest: {digest}\r\n\r\n"
                );
                connection
                    .write_all(
                        &[head.as_bytes(), if method == "HEAD" { &[] } else { body }].concat(),
                    )
                    .expect("sent");
            }
        });
        Self { host, requests }
    }

    /// How many requests came since the last call.
    pub(crate) fn requests(&self) -> usize {
        self.requests.try_iter().count()
    }
}
