//! The thread that writes a scenario's evidence (its timeline, logs and result), so that no step
//! waits for the disk. It is the one place where secrets are removed from the evidence.
//!
//! The timeline, `timeline.jsonl`, has one JSON line for each thing that happened. The index,
//! `manifest.json`, lists every file of the folder with its size and hash.

use super::EvidenceError;
use redis_conformance_base::redact::Redactor;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::{
    borrow::Cow,
    collections::BTreeSet,
    fs::{self, File},
    io::{self, BufWriter, Write as _},
    path::{Component, Path, PathBuf},
    sync::mpsc::{Receiver, Sender, channel},
    thread,
};
use tokio::sync::oneshot;

/// The maximum size of a file, in bytes. A longer file loses its middle.
pub(super) const MAX_FILE_BYTES: usize = 1 << 20;
/// The maximum size of a timeline, in bytes. Further lines are only counted.
const MAX_TIMELINE_BYTES: u64 = 8 << 20;

pub(super) enum WriterMessage {
    /// Appends an entry to the timeline.
    Line(Value),
    /// Stores a file.
    File { name: String, bytes: Vec<u8> },
    /// Writes the scenario's result and the index, and reports the first write error to `done`.
    Finish { result: Value, done: oneshot::Sender<Result<(), EvidenceError>> },
}

struct EvidenceWriter {
    folder: PathBuf,
    redactor: Redactor,
    timeline: BufWriter<File>,
    timeline_hash: Sha256,
    timeline_bytes: u64,
    dropped_lines: u64,
    index_entries: Vec<Value>,
    used_names: BTreeSet<PathBuf>,
    first_error: Option<EvidenceError>,
}

/// Starts the thread. It ends when the last sender is dropped.
pub(super) fn start(
    folder: &Path,
    redactor: Redactor,
) -> Result<Sender<WriterMessage>, EvidenceError> {
    let unwritable = |cause| EvidenceError::Unwritable { path: folder.to_path_buf(), cause };
    fs::create_dir_all(folder).map_err(unwritable)?;
    let timeline = BufWriter::new(File::create(folder.join("timeline.jsonl")).map_err(unwritable)?);
    let (sender, messages) = channel();
    let writer = EvidenceWriter {
        folder: folder.to_path_buf(),
        redactor,
        timeline,
        timeline_hash: Sha256::new(),
        timeline_bytes: 0,
        dropped_lines: 0,
        index_entries: Vec::new(),
        used_names: BTreeSet::new(),
        first_error: None,
    };
    thread::Builder::new()
        .name("evidence".into())
        .spawn(move || writer.run(messages))
        .map_err(unwritable)?;
    Ok(sender)
}

impl EvidenceWriter {
    #[expect(clippy::needless_pass_by_value, reason = "the thread owns its end of the channel")]
    fn run(mut self, messages: Receiver<WriterMessage>) {
        while let Ok(message) = messages.recv() {
            match message {
                WriterMessage::Line(line) => self.write_line(line),
                WriterMessage::File { name, bytes } => self.write_file(&name, &bytes),
                WriterMessage::Finish { result, done } => {
                    self.close(Some(result));
                    let write_status = self.first_error.take().map_or(Ok(()), Err);
                    // The receiver is gone if the run is being torn down.
                    drop(done.send(write_status));
                    return;
                }
            }
        }

        // All senders were dropped without a `Finish`, so the scenario has no result.
        self.close(None);
    }

    fn write_line(&mut self, line: Value) {
        let mut line = self.redactor.json(line).to_string();
        line.push('\n');
        if self.timeline_bytes + line.len() as u64 > MAX_TIMELINE_BYTES {
            self.dropped_lines += 1;
            return;
        }
        self.timeline_bytes += line.len() as u64;
        self.timeline_hash.update(&line);
        let result = self.timeline.write_all(line.as_bytes());
        self.remember_first_error("timeline.jsonl".into(), result);
    }

    fn write_file(&mut self, name: &str, bytes: &[u8]) {
        let name = self.reserve_name(name);
        let redacted = redact_file(&self.redactor, &name, bytes);
        let kept = truncate_middle(&redacted);
        let original_size =
            if redacted.len() > MAX_FILE_BYTES { Some(redacted.len()) } else { None };

        let path = self.folder.join(&name);
        let result =
            path.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::write(&path, &kept));
        self.index_entries.push(index_entry(&name, &kept, original_size));
        drop(redacted);
        self.remember_first_error(name, result);
    }

    /// Reserves and returns an unused file name, such as `redis-2.log` if `redis.log` is taken.
    /// Parts such as `..` are dropped, so that the name cannot lead out of the folder.
    fn reserve_name(&mut self, name: &str) -> PathBuf {
        let safe_name: PathBuf = Path::new(name)
            .components()
            .filter(|part| matches!(part, Component::Normal(_)))
            .collect();
        let safe_name =
            if safe_name.as_os_str().is_empty() { PathBuf::from("unnamed") } else { safe_name };

        let mut candidate = safe_name.clone();
        let mut number = 2;
        while !self.used_names.insert(candidate.clone()) {
            let stem = safe_name.file_stem().unwrap_or_default().to_string_lossy();
            let extension = safe_name
                .extension()
                .map_or_default(|extension| format!(".{}", extension.to_string_lossy()));
            candidate = safe_name.with_file_name(format!("{stem}-{number}{extension}"));
            number += 1;
        }
        candidate
    }

    /// Finishes the folder. Without a `result`, the index marks the scenario as unfinished. The
    /// index is written last, so a folder without one is incomplete.
    fn close(&mut self, result: Option<Value>) {
        if self.dropped_lines > 0 {
            let reason = format!("a timeline has at most {MAX_TIMELINE_BYTES} bytes");
            let line = json!({"kind": "cut", "lines": self.dropped_lines, "because": reason});
            let line = format!("{line}\n");
            self.timeline_hash.update(&line);
            self.timeline_bytes += line.len() as u64;
            let written = self.timeline.write_all(line.as_bytes());
            self.remember_first_error("timeline.jsonl".into(), written);
        }
        let flushed = self.timeline.flush();
        self.remember_first_error("timeline.jsonl".into(), flushed);

        let finished = result.is_some();
        if let Some(result) = result {
            let serialized =
                serde_json::to_vec_pretty(&self.redactor.json(result)).map_err(io::Error::from);
            let written = serialized.and_then(|bytes| {
                self.index_entries.push(index_entry(Path::new("result.json"), &bytes, None));
                fs::write(self.folder.join("result.json"), bytes)
            });
            self.remember_first_error("result.json".into(), written);
        }

        let timeline = json!({
            "name": "timeline.jsonl",
            "bytes": self.timeline_bytes,
            "sha256": hex(self.timeline_hash.clone()),
            "lines_left_out": self.dropped_lines,
        });
        self.index_entries.insert(0, timeline);
        let index = json!({"schema": 1, "finished": finished, "files": self.index_entries});
        let written = serde_json::to_vec_pretty(&index)
            .map_err(io::Error::from)
            .and_then(|bytes| fs::write(self.folder.join("manifest.json"), bytes));
        self.remember_first_error("manifest.json".into(), written);
    }

    /// Remembers the error if `result` is the first write that failed. `Finish` reports it, and the
    /// scenario then gets no verdict.
    fn remember_first_error(&mut self, name: PathBuf, result: io::Result<()>) {
        if let Err(cause) = result
            && self.first_error.is_none()
        {
            self.first_error = Some(EvidenceError::Lost { path: self.folder.join(name), cause });
        }
    }
}

/// Takes the secrets out of a file. A JSON file stays valid, even if a number in it is a secret.
fn redact_file<'b>(redactor: &Redactor, name: &Path, bytes: &'b [u8]) -> Cow<'b, [u8]> {
    let redacted = redactor.bytes(bytes);
    let is_json = name.extension().is_some_and(|extension| extension == "json");
    if is_json
        && *redacted != *bytes
        && serde_json::from_slice::<Value>(&redacted).is_err()
        && let Ok(json) = serde_json::from_slice(bytes)
    {
        return format!("{:#}\n", redactor.json(json)).into_bytes().into();
    }
    redacted
}

fn index_entry(name: &Path, bytes: &[u8], original_size: Option<usize>) -> Value {
    let mut entry =
        json!({"name": name, "bytes": bytes.len(), "sha256": hex(Sha256::new_with_prefix(bytes))});
    if let Some(size) = original_size {
        entry["cut_from_bytes"] = size.into();
    }
    entry
}

fn hex(hash: Sha256) -> String {
    hex::encode(hash.finalize())
}

/// Replaces the middle of an overlong file with a line that says how much is missing.
fn truncate_middle(bytes: &[u8]) -> Vec<u8> {
    if bytes.len() <= MAX_FILE_BYTES {
        return bytes.to_vec();
    }
    let missing = bytes.len() - MAX_FILE_BYTES;
    let mut kept = bytes[..MAX_FILE_BYTES / 2].to_vec();
    kept.extend_from_slice(format!("\n[... {missing} bytes cut here ...]\n").as_bytes());
    kept.extend_from_slice(&bytes[bytes.len() - MAX_FILE_BYTES / 2..]);
    kept
}
