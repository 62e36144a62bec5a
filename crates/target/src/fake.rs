//! A fake [`Target`] (the environment that manifests run in) for unit tests of the code that uses
//! targets.

use super::{Applied, Attached, ContainerRef, ExecOutput, Kill, Process, Target, TargetError};
use async_trait::async_trait;
use redis_conformance_base::capability::Capability;
use redis_conformance_manifest::{Object, ObjectKey};
use serde_json::{Value, json};
use std::{
    sync::atomic::{AtomicU64, AtomicUsize, Ordering},
    time::Duration,
};
use tokio::sync::watch;

/// A target with one pod, which becomes ready at the third poll. Most other operations fail.
#[derive(Default)]
pub struct FakeTarget {
    /// The number of calls of `get` so far.
    polls: AtomicU64,
    /// The number of times that the target was torn down.
    pub teardowns: AtomicUsize,
    changes: watch::Sender<u64>,
}

fn unsupported<V>() -> Result<V, TargetError> {
    Err(TargetError::broken("asking the fake", anyhow::anyhow!("it has none")))
}

#[async_trait]
impl Target for FakeTarget {
    fn name(&self) -> &'static str {
        "fake"
    }

    async fn capability(&self, _: Capability) -> Result<(), TargetError> {
        Ok(())
    }

    async fn apply(&self, _: &[Object]) -> Result<Applied, TargetError> {
        Ok(Applied::default())
    }

    async fn get(&self, _: &ObjectKey) -> Result<Option<Value>, TargetError> {
        let earlier_polls = self.polls.fetch_add(1, Ordering::Relaxed);
        Ok(Some(json!({"status": {"ready": earlier_polls >= 2}})))
    }

    async fn list(&self, _: &str, _: Option<&str>) -> Result<Vec<Value>, TargetError> {
        unsupported()
    }

    fn changes(&self) -> watch::Receiver<u64> {
        self.changes.subscribe()
    }

    async fn delete(&self, _: &ObjectKey, _: Option<Duration>) -> Result<(), TargetError> {
        unsupported()
    }

    async fn evict(&self, _: &ObjectKey) -> Result<(), TargetError> {
        unsupported()
    }

    async fn patch(&self, _: &ObjectKey, _: &Value) -> Result<Value, TargetError> {
        unsupported()
    }

    async fn exec(
        &self,
        _: &ContainerRef,
        _: &[&str],
        _: &[u8],
    ) -> Result<ExecOutput, TargetError> {
        // Every command prints the same made-up password.
        Ok(ExecOutput { code: 0, stdout: b"hunter22".to_vec(), stderr: Vec::new() })
    }

    async fn attach(&self, _: &ContainerRef, _: &[&str]) -> Result<Attached, TargetError> {
        unsupported()
    }

    async fn logs(&self, _: &ContainerRef, _: bool) -> Result<Vec<u8>, TargetError> {
        unsupported()
    }

    async fn process(&self, _: &ContainerRef) -> Result<Process, TargetError> {
        unsupported()
    }

    async fn kill(&self, _: &ContainerRef, _: Kill) -> Result<(), TargetError> {
        unsupported()
    }

    async fn freeze(&self, _: &ContainerRef) -> Result<(), TargetError> {
        unsupported()
    }

    async fn is_frozen(&self, _: &ContainerRef) -> Result<bool, TargetError> {
        unsupported()
    }

    async fn thaw(&self, _: &ContainerRef) -> Result<(), TargetError> {
        unsupported()
    }

    async fn restart_everything(&self) -> Result<(), TargetError> {
        unsupported()
    }

    async fn client(&self, _: &str) -> Result<ContainerRef, TargetError> {
        unsupported()
    }

    async fn down(&self) -> Result<(), TargetError> {
        self.teardowns.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}
