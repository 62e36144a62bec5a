//! Wraps a target and records each call, its result and its duration in the evidence, so that steps
//! need not log anything.
//!
//! The timeline of the evidence has one JSON line for each call.
//!
//! The wrapper also enforces the scenario's access level, its [`Manner`]: a scenario only reads
//! (`Looks`), changes its own deployment (`Changes`), or affects the whole cluster (`Disturbs`).
//! `self.manner.may(verb, level)` fails if the scenario's level is lower than `level`.
//!
//! Waiting steps poll many times a second. A poll with the same result as the previous one is
//! counted instead of being written again.

use super::Evidence;
use async_trait::async_trait;
use redis_conformance_base::{
    assumption::{Assumption, ProposedVerdict},
    capability::Capability,
    redact::Redactor,
};
use redis_conformance_manifest::{Object, ObjectKey};
use redis_conformance_target::{
    Applied, Attached, ContainerRef, DEFAULT_CLASS, Disk, ExecOutput, ForeignServer, Kill, Link,
    Loss, Manner, Order, OwnAddresses, Process, Target, TargetError, Volume,
};
use serde_json::{Value, json};
use std::{
    collections::HashMap,
    fmt::Display,
    io,
    pin::Pin,
    sync::{Arc, Mutex, PoisonError},
    task::{Context, Poll, ready},
    time::{Duration, Instant},
};
use tokio::{
    io::{AsyncRead, ReadBuf},
    sync::watch,
};

/// Bytes of a command's output that go into the timeline.
const MAX_OUTPUT_BYTES: usize = 4096;

/// Changes objects before they are applied.
type Prepare = Box<dyn Fn(&[Object]) -> Vec<Object> + Send + Sync>;

/// A log stream that passes each complete line to the redactor. The redactor looks for passwords in
/// it, and hides them in all later output.
struct SecretScanningLog {
    log: Pin<Box<dyn AsyncRead + Send>>,
    evidence: Evidence,
    /// The start of a line whose end has not been read yet.
    pending: Vec<u8>,
}

impl AsyncRead for SecretScanningLog {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(self.log.as_mut().poll_read(context, buffer))?;
        let new = &buffer.filled()[before..];
        self.pending.extend_from_slice(new);

        // An empty read is the end of the log, which completes its last line.
        let complete_len = if new.is_empty() {
            Some(self.pending.len())
        } else {
            let bytes_after_last_newline = new.iter().rev().position(|byte| *byte == b'\n');
            bytes_after_last_newline.map(|count| self.pending.len() - count)
        };
        if let Some(complete_len) = complete_len {
            self.evidence.redactor().learn_from_output(&self.pending[..complete_len]);
            self.pending.drain(..complete_len);
        }
        Poll::Ready(Ok(()))
    }
}

/// A target that records every call of the target that it wraps.
pub struct Recorded<T: ?Sized> {
    inner: Arc<T>,
    evidence: Evidence,
    /// The kinds of calls that the scenario is allowed to make.
    manner: Manner,
    /// The last result of each poll, and how often it has been repeated since.
    last_polls: Mutex<HashMap<String, (Value, u64)>>,
    prepare: Prepare,
}

impl<T: Target + ?Sized> Recorded<T> {
    /// Records every call of `inner`. Calls that need a higher access level than `manner` are
    /// refused.
    pub fn new(inner: Arc<T>, evidence: Evidence, manner: Manner) -> Self {
        Self {
            inner,
            evidence,
            manner,
            last_polls: Mutex::default(),
            prepare: Box::new(<[Object]>::to_vec),
        }
    }

    /// Sets a function that changes objects before they are recorded and applied.
    pub fn with_object_editor(
        self,
        prepare: impl Fn(&[Object]) -> Vec<Object> + Send + Sync + 'static,
    ) -> Self {
        Self { prepare: Box::new(prepare), ..self }
    }

    /// Records a poll, unless its result is the same as last time.
    fn record_poll<V, E: Display + std::error::Error>(
        &self,
        verb: &str,
        subject: Value,
        start: Instant,
        result: &Result<V, E>,
        describe_answer: impl Fn(&V) -> Value,
    ) {
        let observed = match result {
            Ok(value) => describe_answer(value),
            Err(error) => error_with_causes(error).into(),
        };

        let key = format!("{verb} {subject}");
        let mut last_polls = self.last_polls.lock().unwrap_or_else(PoisonError::into_inner);
        let repeats = match last_polls.get_mut(&key) {
            Some((last, repeats)) if *last == observed => {
                *repeats += 1;
                return;
            }
            Some((_, repeats)) => *repeats,
            None => 0,
        };
        last_polls.insert(key, (observed, 0));
        drop(last_polls);

        // The result has changed. Its entry also says how often the old one was repeated.
        let subject = if repeats == 0 {
            subject
        } else {
            json!({"of": subject, "looks_that_saw_the_same_before": repeats})
        };
        self.record_call(verb, subject, start, result, describe_answer);
    }

    /// Records a finished call. `subject` says what the call was about, and `describe_answer`
    /// converts a successful result for the timeline.
    fn record_call<V, E: Display + std::error::Error>(
        &self,
        verb: &str,
        subject: Value,
        start: Instant,
        result: &Result<V, E>,
        describe_answer: impl FnOnce(&V) -> Value,
    ) {
        // The time is rounded to a tenth of a millisecond.
        let took_ms = (start.elapsed().as_secs_f64() * 10_000.0).round() / 10.0;
        let mut call = json!({"verb": verb, "took_ms": took_ms});
        call["of"] = subject;
        match result {
            Ok(value) => call["answer"] = describe_answer(value),
            Err(error) => call["error"] = error_with_causes(error).into(),
        }
        self.evidence.timeline("call", call);
    }
}

/// An error with all its causes.
fn error_with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text.push_str(": ");
        text.push_str(&error.to_string());
        cause = error.source();
    }
    text
}

/// Returns the start of a command's output for the timeline.
///
/// A cut could split a password, whose first half would then not be recognised. So a larger part is
/// redacted first, and is only then cut to [`MAX_OUTPUT_BYTES`].
fn output_excerpt(redactor: &Redactor, bytes: &[u8]) -> Value {
    let larger_part = &bytes[..bytes.len().min(4 * MAX_OUTPUT_BYTES)];
    redactor.learn_from_output(larger_part);
    let redacted = redactor.bytes(larger_part);
    let text =
        String::from_utf8_lossy(&redacted[..redacted.len().min(MAX_OUTPUT_BYTES)]).into_owned();
    if bytes.len().max(redacted.len()) > MAX_OUTPUT_BYTES {
        json!({"text": text, "cut_from_bytes": bytes.len()})
    } else {
        text.into()
    }
}

fn container_path(container: &ContainerRef) -> Value {
    format!("{}/{}/{}", container.namespace, container.pod, container.container).into()
}

fn no_answer<V>(_: &V) -> Value {
    Value::Null
}

fn describe_process(process: &Process) -> Value {
    let Process { pod_uid, restarts, started } = process;
    let started = redis_conformance_base::time::rfc3339(*started);
    json!({"pod_uid": pod_uid, "restarts": restarts, "started": started})
}

#[deny(
    clippy::missing_trait_methods,
    reason = "a verb that is not handed on would be refused in place of the target"
)]
#[async_trait]
impl<T: Target + ?Sized> Target for Recorded<T> {
    fn name(&self) -> &'static str {
        self.inner.name()
    }

    async fn capability(&self, capability: Capability) -> Result<(), TargetError> {
        let start = Instant::now();
        if capability == Capability::NodeFaults {
            self.manner.may("a fault of a node", Manner::Disturbs)?;
        }
        let subject = capability.to_string().into();
        let result = self.inner.capability(capability).await;
        self.record_poll("capability", subject, start, &result, no_answer);
        result
    }

    async fn apply(&self, objects: &[Object]) -> Result<Applied, TargetError> {
        let objects = &(self.prepare)(objects);
        let list: Vec<Value> = objects.iter().map(|object| object.json.clone()).collect();
        // The redactor must learn the secrets in the objects before they are saved to a file.
        self.evidence.redactor().objects(&list);
        self.evidence.objects("objects.json", list);
        let start = Instant::now();
        let result = self.inner.apply(objects).await;
        self.record_call("apply", json!({"objects": objects.len()}), start, &result, |applied| {
            let without_program: Vec<String> = applied
                .without_program
                .iter()
                .map(|missing| {
                    format!("{}: {} ({})", missing.owner, missing.container, missing.image)
                })
                .collect();
            json!({"without_program": without_program, "remarks": applied.remarks})
        });
        result
    }

    async fn get(&self, key: &ObjectKey) -> Result<Option<Value>, TargetError> {
        let start = Instant::now();
        let result = self.inner.get(key).await;
        // Waiting steps poll objects many times a second, and are interested in their status.
        self.record_poll("get", key.to_string().into(), start, &result, |object| {
            object.as_ref().map_or(Value::Null, |object| object["status"].clone())
        });
        result
    }

    async fn list(&self, kind: &str, namespace: Option<&str>) -> Result<Vec<Value>, TargetError> {
        let start = Instant::now();
        let result = self.inner.list(kind, namespace).await;
        self.record_poll(
            "list",
            json!({"kind": kind, "namespace": namespace}),
            start,
            &result,
            |objects| objects.iter().map(|object| object["metadata"]["name"].clone()).collect(),
        );
        result
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.inner.changes()
    }

    async fn delete(&self, key: &ObjectKey, grace: Option<Duration>) -> Result<(), TargetError> {
        self.manner.may("delete", Manner::Changes)?;
        let start = Instant::now();
        let result = self.inner.delete(key, grace).await;
        let grace_seconds = grace.map(|grace| grace.as_secs_f64());
        let subject = json!({"object": key.to_string(), "grace_seconds": grace_seconds});
        self.record_call("delete", subject, start, &result, no_answer);
        result
    }

    async fn evict(&self, pod: &ObjectKey) -> Result<(), TargetError> {
        self.manner.may("evict", Manner::Changes)?;
        let start = Instant::now();
        let result = self.inner.evict(pod).await;
        self.record_call("evict", pod.to_string().into(), start, &result, no_answer);
        result
    }

    async fn patch(&self, key: &ObjectKey, patch: &Value) -> Result<Value, TargetError> {
        let sets_default_class = key.kind == "StorageClass"
            && patch["metadata"]["annotations"].get(DEFAULT_CLASS).is_some();
        let is_cluster_wide = key.kind == "Node" || sets_default_class;
        let needed = if is_cluster_wide { Manner::Disturbs } else { Manner::Changes };
        self.manner.may("patch", needed)?;

        let start = Instant::now();
        // The patch may set new passwords, which the redactor must learn before it is recorded. A
        // patch need not name its kind, so the redactor also gets its data together with the kind.
        // Otherwise it would not know that the data is that of a Secret.
        let as_object =
            json!({"kind": key.kind, "data": patch["data"], "stringData": patch["stringData"]});
        self.evidence.secrets_of(&json!([patch, as_object]));
        let result = self.inner.patch(key, patch).await;
        self.record_call(
            "patch",
            json!({"object": key.to_string(), "patch": patch}),
            start,
            &result,
            no_answer,
        );
        result
    }

    async fn exec(
        &self,
        container: &ContainerRef,
        command: &[&str],
        stdin: &[u8],
    ) -> Result<ExecOutput, TargetError> {
        let start = Instant::now();
        let redactor = self.evidence.redactor();
        redactor.learn_from_output(command.join(" ").as_bytes());
        let result = self.inner.exec(container, command, stdin).await;
        let subject = json!({"container": container_path(container), "command": command, "stdin_bytes": stdin.len()});
        self.record_call("exec", subject, start, &result, |output| {
            let stdout = output_excerpt(redactor, &output.stdout);
            let stderr = output_excerpt(redactor, &output.stderr);
            json!({"code": output.code, "stdout": stdout, "stderr": stderr})
        });
        result
    }

    async fn attach(
        &self,
        container: &ContainerRef,
        command: &[&str],
    ) -> Result<Attached, TargetError> {
        let start = Instant::now();
        let result = self.inner.attach(container, command).await;
        // The streams are not recorded here. The ledger, which tracks the writes of the test
        // client, records them.
        self.record_call(
            "attach",
            json!({"container": container_path(container), "command": command}),
            start,
            &result,
            no_answer,
        );
        result
    }

    async fn logs(&self, container: &ContainerRef, previous: bool) -> Result<Vec<u8>, TargetError> {
        let start = Instant::now();
        let result = self
            .inner
            .logs(container, previous)
            .await
            .inspect(|log| self.evidence.redactor().learn_from_output(log));
        let subject = json!({"container": container_path(container), "previous": previous});
        self.record_poll("logs", subject, start, &result, |bytes| json!({"bytes": bytes.len()}));
        result
    }

    async fn follow_logs(
        &self,
        container: &ContainerRef,
    ) -> Result<Pin<Box<dyn AsyncRead + Send>>, TargetError> {
        let start = Instant::now();
        let result = self.inner.follow_logs(container).await;
        self.record_call("follow_logs", container_path(container), start, &result, no_answer);
        Ok(Box::pin(SecretScanningLog {
            log: result?,
            evidence: self.evidence.clone(),
            pending: Vec::new(),
        }))
    }

    async fn process(&self, container: &ContainerRef) -> Result<Process, TargetError> {
        let start = Instant::now();
        let result = self.inner.process(container).await;
        self.record_poll("process", container_path(container), start, &result, describe_process);
        result
    }

    async fn kill(&self, container: &ContainerRef, how: Kill) -> Result<(), TargetError> {
        self.manner.may("kill", Manner::Changes)?;
        let start = Instant::now();
        let result = self.inner.kill(container, how).await;
        self.record_call(
            "kill",
            json!({"container": container_path(container), "how": format!("{how:?}")}),
            start,
            &result,
            no_answer,
        );
        result
    }

    async fn order(&self, container: &ContainerRef, order: Order) -> Result<(), TargetError> {
        self.manner.may("stop or start", Manner::Changes)?;
        let start = Instant::now();
        let result = self.inner.order(container, order).await;
        self.record_call(
            "order",
            json!({"container": container_path(container), "order": format!("{order:?}")}),
            start,
            &result,
            no_answer,
        );
        result
    }

    async fn freeze(&self, container: &ContainerRef) -> Result<(), TargetError> {
        self.manner.may("freeze", Manner::Changes)?;
        let start = Instant::now();
        let result = self.inner.freeze(container).await;
        self.record_call("freeze", container_path(container), start, &result, no_answer);
        result
    }

    async fn is_frozen(&self, container: &ContainerRef) -> Result<bool, TargetError> {
        let start = Instant::now();
        let result = self.inner.is_frozen(container).await;
        self.record_poll("is_frozen", container_path(container), start, &result, |frozen| {
            (*frozen).into()
        });
        result
    }

    async fn thaw(&self, container: &ContainerRef) -> Result<(), TargetError> {
        self.manner.may("thaw", Manner::Changes)?;
        let start = Instant::now();
        let result = self.inner.thaw(container).await;
        self.record_call("thaw", container_path(container), start, &result, no_answer);
        result
    }

    async fn cut(&self, links: &[Link], lost: Loss) -> Result<(), TargetError> {
        self.manner.may("cut", Manner::Changes)?;
        let start = Instant::now();
        let result = self.inner.cut(links, lost).await;
        let names: Vec<String> = links.iter().map(Link::to_string).collect();
        let subject = json!({ "links": names, "lost": lost.to_string() });
        self.record_call("cut", subject, start, &result, no_answer);
        result
    }

    async fn heal(&self, links: &[Link]) -> Result<(), TargetError> {
        self.manner.may("heal", Manner::Changes)?;
        let start = Instant::now();
        let result = self.inner.heal(links).await;
        self.record_call(
            "heal",
            links.iter().map(Link::to_string).collect(),
            start,
            &result,
            no_answer,
        );
        result
    }

    async fn stop_node(&self, node: &str) -> Result<(), TargetError> {
        self.manner.may("stop_node", Manner::Disturbs)?;
        let start = Instant::now();
        let result = self.inner.stop_node(node).await;
        self.record_call("stop_node", node.into(), start, &result, no_answer);
        result
    }

    async fn start_node(&self, node: &str) -> Result<(), TargetError> {
        self.manner.may("start_node", Manner::Disturbs)?;
        let start = Instant::now();
        let result = self.inner.start_node(node).await;
        self.record_call("start_node", node.into(), start, &result, no_answer);
        result
    }

    async fn restart_everything(&self) -> Result<(), TargetError> {
        self.manner.may("restart_everything", Manner::Disturbs)?;
        let start = Instant::now();
        let result = self.inner.restart_everything().await;
        self.record_call("restart_everything", Value::Null, start, &result, no_answer);
        result
    }

    async fn client(&self, namespace: &str) -> Result<ContainerRef, TargetError> {
        let start = Instant::now();
        let result = self.inner.client(namespace).await;
        self.record_call("client", namespace.into(), start, &result, container_path);
        result
    }

    async fn client_with_labels(
        &self,
        container: &ContainerRef,
        labels: &Value,
    ) -> Result<(), TargetError> {
        let start = Instant::now();
        let result = self.inner.client_with_labels(container, labels).await;
        self.record_call("client", container.namespace.as_str().into(), start, &result, |()| {
            container_path(container)
        });
        result
    }

    fn ignored_fields(&self) -> &'static [redis_conformance_target::IgnoredField] {
        self.inner.ignored_fields()
    }

    fn skip_waits(&self, skip: redis_conformance_target::Skip) {
        self.inner.skip_waits(skip);
    }

    fn skipped_until(&self, pod: &ObjectKey) -> Option<std::time::Instant> {
        self.inner.skipped_until(pod)
    }

    fn host(&self, name: &str) -> String {
        self.inner.host(name)
    }

    async fn new_volumes_belong_to_root(&self) -> Result<(), TargetError> {
        self.manner.may("new_volumes_belong_to_root", Manner::Changes)?;
        let start = Instant::now();
        let result = self.inner.new_volumes_belong_to_root().await;
        self.record_call("new_volumes_belong_to_root", Value::Null, start, &result, no_answer);
        result
    }

    fn prepare_for_signals(&self, signalled: redis_conformance_target::Signalled) {
        self.inner.prepare_for_signals(signalled);
    }

    fn new_node_timeout(&self) -> Duration {
        self.inner.new_node_timeout()
    }

    fn has_late_policies(&self) -> bool {
        self.inner.has_late_policies()
    }

    async fn own_addresses(&self) -> Result<Option<OwnAddresses>, TargetError> {
        self.inner.own_addresses().await
    }

    fn note_foreign_server(&self, server: ForeignServer) {
        self.inner.note_foreign_server(server);
    }

    async fn network_assumptions(
        &self,
        verdict: ProposedVerdict,
    ) -> Result<Vec<Assumption>, TargetError> {
        self.inner.network_assumptions(verdict).await
    }

    async fn limit_hit(&self) -> Option<redis_conformance_target::Unsupported> {
        self.inner.limit_hit().await
    }

    async fn image_volumes(&self, image: &str) -> Option<Vec<std::path::PathBuf>> {
        self.inner.image_volumes(image).await
    }

    async fn room(&self) -> Result<u64, TargetError> {
        let start = Instant::now();
        let result = self.inner.room().await;
        self.record_call("room", Value::Null, start, &result, |bytes| json!(bytes));
        result
    }

    async fn enforce_memory_limits(&self) -> Result<(), TargetError> {
        self.manner.may("enforce_memory_limits", Manner::Changes)?;
        let start = Instant::now();
        let result = self.inner.enforce_memory_limits().await;
        self.record_call("enforce_memory_limits", Value::Null, start, &result, no_answer);
        result
    }

    async fn make_volumes_resizable(&self) -> Result<(), TargetError> {
        self.manner.may("make_volumes_resizable", Manner::Changes)?;
        let start = Instant::now();
        let result = self.inner.make_volumes_resizable().await;
        self.record_call("make_volumes_resizable", Value::Null, start, &result, no_answer);
        result
    }

    async fn volume(
        &self,
        container: &ContainerRef,
        directory: &str,
    ) -> Result<Box<dyn Volume>, TargetError> {
        let start = Instant::now();
        let result = self.inner.volume(container, directory).await;
        self.record_call(
            "volume",
            json!([container.to_string(), directory]),
            start,
            &result,
            |_| Value::Null,
        );
        result
    }

    async fn watch_disk(
        &self,
        container: &ContainerRef,
        directory: &str,
    ) -> Result<watch::Receiver<Disk>, TargetError> {
        self.manner.may("watch_disk", Manner::Changes)?;
        let start = Instant::now();
        let result = self.inner.watch_disk(container, directory).await;
        self.record_call(
            "watch_disk",
            json!([container.to_string(), directory]),
            start,
            &result,
            |_| Value::Null,
        );
        result
    }

    async fn shell(&self, container: &ContainerRef) -> Result<String, TargetError> {
        let start = Instant::now();
        let result = self.inner.shell(container).await;
        self.record_call("shell", container_path(container), start, &result, |command| {
            command.as_str().into()
        });
        result
    }

    async fn down(&self) -> Result<(), TargetError> {
        let start = Instant::now();
        let result = self.inner.down().await;
        self.record_call("down", Value::Null, start, &result, no_answer);
        result
    }
}

#[cfg(test)]
mod tests;
