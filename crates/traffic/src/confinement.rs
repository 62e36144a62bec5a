//! Tells an agent which addresses belong to its scenario, and tells the target which other servers
//! the agent was sent to.

use super::{
    TrafficError,
    agent::wire::{Op, RecordBody},
    link::{AGENT_TIMEOUT, AgentLink, Records},
};
use redis_conformance_target::{OwnAddresses, Target};
use std::sync::Arc;
use tokio::sync::watch;
use tokio_util::task::AbortOnDropHandle;

/// Confines the agent, and keeps its addresses current until the handle is dropped. Returns `None`
/// if the target has no servers but the scenario's.
pub(super) async fn start(
    link: &Arc<AgentLink>,
    target: &Arc<dyn Target>,
) -> Result<Option<AbortOnDropHandle<()>>, TrafficError> {
    let changes = target.changes();
    let Some(own) = target.own_addresses().await? else { return Ok(None) };

    let notices = link.notices();
    send(link, own.clone()).await?;
    let updates = Updates { link: Arc::clone(link), target: Arc::clone(target), sent: own };
    Ok(Some(AbortOnDropHandle::new(tokio::spawn(updates.run(changes, notices)))))
}

async fn send(link: &AgentLink, own: OwnAddresses) -> Result<(), TrafficError> {
    let mut records = link.request("sending the run's addresses", Op::Confine(own)).await?;
    records.await_done(AGENT_TIMEOUT).await
}

struct Updates {
    link: Arc<AgentLink>,
    target: Arc<dyn Target>,
    sent: OwnAddresses,
}

impl Updates {
    /// Runs until the agent ends.
    async fn run(mut self, mut changes: watch::Receiver<u64>, mut notices: Records) {
        while !self.link.has_ended() {
            let result = tokio::select! {
                notice = notices.next() => notice.map(|record| self.forward(record)),
                Ok(()) = changes.changed() => self.send_changes().await,
            };
            // With old addresses, the agent refuses more. The next change brings them up to date.
            if let Err(error) = result {
                tracing::debug!(%error, "a client keeps the addresses that it has");
            }
        }
    }

    fn forward(&self, notice: RecordBody) {
        if let RecordBody::Foreign(server) = notice {
            self.target.note_foreign_server(server);
        }
    }

    async fn send_changes(&mut self) -> Result<(), TrafficError> {
        if let Some(own) = self.target.own_addresses().await?
            && own != self.sent
        {
            send(&self.link, own.clone()).await?;
            self.sent = own;
        }
        Ok(())
    }
}
