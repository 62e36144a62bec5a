//! The handle through which steps and targets record a scenario's evidence: its timeline, logs and
//! objects. A background thread does the writing, so recording never waits for the disk.

use super::{
    Clock, EvidenceError,
    writer::{self, WriterMessage},
};
use redis_conformance_base::{
    redact::{
        Redactor,
        names::{ALL_SECRET_KINDS, mentions},
    },
    time::rfc3339,
};
use redis_conformance_manifest::ManifestSet;
use serde_json::{Value, json};
use std::{
    path::{Path, PathBuf},
    sync::{Arc, mpsc::Sender},
};
use tokio::sync::oneshot;

/// The evidence of one scenario; clones write to the same folder.
#[derive(Clone, Debug)]
pub struct Evidence {
    folder: Arc<PathBuf>,
    clock: Clock,
    redactor: Redactor,
    writer: Sender<WriterMessage>,
}

impl Evidence {
    /// Creates the folder and starts its writer thread.
    ///
    /// # Errors
    /// [`EvidenceError::Unwritable`] when it cannot be made.
    pub fn create(folder: &Path, clock: Clock, redactor: Redactor) -> Result<Self, EvidenceError> {
        let writer = writer::start(folder, redactor.clone())?;
        Ok(Self { folder: Arc::new(folder.to_path_buf()), clock, redactor, writer })
    }

    /// Returns the path of the folder.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    /// The clock of its run.
    #[must_use]
    pub fn clock(&self) -> Clock {
        self.clock
    }

    /// Adds an entry to the timeline, with the current time. `kind` is `fault`, `call`, `measure`
    /// and so on.
    pub fn timeline(&self, kind: &str, detail: Value) {
        // Rounded to a tenth of a millisecond.
        let milliseconds = (self.clock.elapsed().as_secs_f64() * 10_000.0).round() / 10.0;
        let mut line = json!({"ms": milliseconds, "at": rfc3339(self.clock.wall()), "kind": kind});
        line["detail"] = detail;
        self.send(WriterMessage::Line(line));
    }

    /// Stores a file. A name that is taken gets a number, and a file over 1 MiB loses its middle.
    pub fn file(&self, name: &str, bytes: impl Into<Vec<u8>>) {
        self.send(WriterMessage::File { name: name.into(), bytes: bytes.into() });
    }

    /// Keeps objects as a JSON file, without their passwords.
    pub(super) fn objects(&self, name: &str, objects: Vec<Value>) {
        self.file(name, format!("{:#}\n", self.redactor.json(objects.into())));
    }

    /// Registers the passwords of the manifests as secrets, and stores the manifests without them.
    ///
    /// # Errors
    /// An object cannot be written as YAML.
    pub fn manifests(&self, set: &ManifestSet) -> anyhow::Result<()> {
        set.register_secrets(&self.redactor);
        // YAML indents, folds and quotes a value, after which the redactor could no longer find it.
        let mut redacted = set.clone();
        for object in &mut redacted.objects {
            object.json = self.redactor.json(object.json.take());
        }
        self.file("manifests.yaml", redacted.to_yaml()?);
        Ok(())
    }

    /// The secrets of the run.
    #[must_use]
    pub fn redactor(&self) -> &Redactor {
        &self.redactor
    }

    /// Registers a secret, which is redacted for the rest of the run.
    pub fn secret(&self, value: &(impl AsRef<[u8]> + ?Sized)) {
        self.redactor.secret(value.as_ref());
    }

    /// Registers every secret that the object holds.
    pub fn secrets_of(&self, object: &Value) {
        self.redactor.object(object);
    }

    /// Learns the credential in an HTTP header.
    pub fn secrets_of_header(&self, name: &str, value: &str) {
        self.secrets_of(&serde_json::json!({ name: value }));
        let name_suggests_secret = mentions(name, ALL_SECRET_KINDS);
        if name_suggests_secret {
            // The credential is the last word: a scheme such as `Bearer` is not secret.
            for part in value.split(';') {
                if let Some(credential) = part.split_whitespace().next_back() {
                    self.secret(credential);
                }
            }
        }
    }

    /// Writes the result and the index, and returns the folder.
    ///
    /// # Errors
    /// [`EvidenceError::Lost`] when anything could not be written.
    pub async fn close(&self, result: Value) -> Result<PathBuf, EvidenceError> {
        let (done, answer) = oneshot::channel();
        self.send(WriterMessage::Finish { result, done });
        answer.await.map_err(|_| EvidenceError::Lost {
            path: self.folder.to_path_buf(),
            cause: std::io::Error::other("its writer has ended before"),
        })??;
        Ok(self.folder.to_path_buf())
    }

    fn send(&self, message: WriterMessage) {
        // Evidence that arrives after `close`, such as a late log, is dropped.
        if self.writer.send(message).is_err() {
            tracing::debug!(folder = %self.folder.display(), "evidence came after the end");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{super::writer::MAX_FILE_BYTES, *};
    use std::fs;

    fn begin(folder: &Path) -> Evidence {
        Evidence::create(&folder.join("A-1-x-1"), Clock::start(), Redactor::default())
            .expect("begins")
    }

    #[tokio::test]
    async fn everything_is_kept_with_its_hash_and_without_secrets() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let evidence = begin(root.path());
        evidence.secret("hunter22");
        evidence.timeline("fault", json!({"pod": "redis-0", "password": "hunter22"}));
        evidence.file("logs/redis.log", "AUTH hunter22\n");
        evidence.file("logs/redis.log", "second");
        let result = json!({"message": "hunter22 refused"});
        let folder = evidence.close(result).await.expect("written");
        assert_eq!(
            fs::read_to_string(folder.join("logs/redis.log")).expect("read"),
            "AUTH [redacted]\n"
        );
        assert_eq!(fs::read_to_string(folder.join("logs/redis-2.log")).expect("read"), "second");
        let line: Value =
            serde_json::from_str(&fs::read_to_string(folder.join("timeline.jsonl")).expect("read"))
                .expect("JSON");
        assert_eq!(line["detail"]["password"], "[redacted]");
        assert!(line["ms"].is_number() && line["at"].is_string());
        let index: Value =
            serde_json::from_slice(&fs::read(folder.join("manifest.json")).expect("read"))
                .expect("JSON");
        let names: Vec<&str> = index["files"]
            .as_array()
            .expect("files")
            .iter()
            .filter_map(|file| file["name"].as_str())
            .collect();
        assert_eq!(names, ["timeline.jsonl", "logs/redis.log", "logs/redis-2.log", "result.json"]);
        for file in index["files"].as_array().expect("files") {
            use sha2::{Digest as _, Sha256};
            let bytes = fs::read(folder.join(file["name"].as_str().expect("name"))).expect("read");
            assert_eq!(file["sha256"], hex::encode(Sha256::digest(&bytes)), "{file}");
            assert!(!String::from_utf8_lossy(&bytes).contains("hunter22"), "{file}");
        }
    }

    #[tokio::test]
    async fn a_json_file_stays_valid_if_a_number_is_a_secret() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let evidence = begin(root.path());
        evidence.secret("268435456");
        evidence.file("observation.json", r#"{"maxmemory":268435456,"keys":3}"#);
        let folder = evidence.close(json!({})).await.expect("written");
        let bytes = fs::read(folder.join("observation.json")).expect("read");
        let stored: Value = serde_json::from_slice(&bytes).expect("JSON");
        assert_eq!(stored, json!({"maxmemory": "[redacted]", "keys": 3}));
    }

    #[tokio::test]
    async fn a_cut_is_declared_in_the_file_and_in_the_index() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let evidence = begin(root.path());
        evidence.file("big", vec![b'x'; MAX_FILE_BYTES + 5]);
        let folder = evidence.close(json!({})).await.expect("written");
        let text = fs::read_to_string(folder.join("big")).expect("read");
        assert!(text.contains("[... 5 bytes cut here ...]"), "the cut is told");
        let index: Value =
            serde_json::from_slice(&fs::read(folder.join("manifest.json")).expect("read"))
                .expect("JSON");
        assert_eq!(index["files"][1]["cut_from_bytes"], MAX_FILE_BYTES + 5);
    }

    #[tokio::test]
    async fn a_name_cannot_leave_the_folder() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let evidence = begin(root.path());
        evidence.file("../../escaped", "x");
        let folder = evidence.close(json!({})).await.expect("written");
        assert!(folder.join("escaped").exists());
    }

    #[tokio::test]
    async fn lost_evidence_is_an_error_with_the_file() {
        let root = tempfile::tempdir().expect("a temporary folder");
        let evidence = begin(root.path());
        fs::write(evidence.folder().join("logs"), "a file in the way").expect("written");
        evidence.file("logs/redis.log", "x");
        let error = evidence.close(json!({})).await.expect_err("lost");
        assert!(error.to_string().contains("logs/redis.log"), "{error}");
    }
}
