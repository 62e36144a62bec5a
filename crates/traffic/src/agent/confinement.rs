//! The addresses of the run, as the driver has last sent them. This is part of the agent.
//!
//! Until the driver sends any, every address is accepted: on this machine, pods have a network of
//! their own.

use super::{output::RecordSink, wire::RecordBody};
use redis_conformance_base::wait::at_most;
use redis_conformance_target::{ForeignServer, OwnAddresses};
use std::{
    net::{IpAddr, SocketAddr},
    sync::{Arc, LazyLock},
    time::Duration,
};
use tokio::sync::watch;

/// How much later than the agent the driver may learn of a new pod or Service.
const UPDATE_DELAY: Duration = Duration::from_millis(500);

/// Every connection of the process is subject to it.
static CONFINEMENT: LazyLock<watch::Sender<Option<Arc<Confinement>>>> =
    LazyLock::new(watch::Sender::default);

pub(super) struct Confinement {
    pub(super) own: OwnAddresses,
    /// Takes the `foreign` records.
    notices: RecordSink,
}

impl Confinement {
    fn has(&self, address: IpAddr) -> bool {
        address.is_loopback() || address.is_unspecified() || self.own.all.contains(&address)
    }

    pub(super) async fn report(&self, server: ForeignServer) {
        // This fails only if the output is closed, and then the whole agent exits.
        let _ = self.notices.send(RecordBody::Foreign(server)).await;
    }
}

/// Replaces the addresses of the run.
pub(super) fn confine(own: OwnAddresses, notices: RecordSink) {
    CONFINEMENT.send_replace(Some(Arc::new(Confinement { own, notices })));
}

/// Drops the sink of the notices, which would keep the agent's output open.
pub(super) fn release() {
    CONFINEMENT.send_replace(None);
}

pub(super) fn current() -> Option<Arc<Confinement>> {
    CONFINEMENT.borrow().clone()
}

/// Returns the confinement if it lacks what `accepts` asks for, even after a late update.
pub(super) async fn objection(accepts: impl Fn(&Confinement) -> bool) -> Option<Arc<Confinement>> {
    let mut updates = CONFINEMENT.subscribe();
    let accepted = updates.wait_for(|latest| latest.as_deref().is_none_or(&accepts));
    let is_accepted = at_most(UPDATE_DELAY, "the run's addresses", accepted).await.is_some();
    if is_accepted { None } else { current() }
}

/// Reports the addresses of a host that are outside the run. Call it before connecting, because a
/// closed network drops the attempt without an answer.
pub(super) async fn report_unknown(host: &str, addresses: &[SocketAddr]) {
    let Some(confinement) = current() else { return };
    for address in addresses.iter().filter(|address| !confinement.has(address.ip())) {
        let server = ForeignServer { host: host.to_owned(), address: *address, was_asked: false };
        confinement.report(server).await;
    }
}

/// Fails unless the address is that of a pod or Service of the run. This is for servers that have
/// no `run_id`.
pub(super) async fn require_own_address(address: SocketAddr) -> Result<(), String> {
    match objection(|confinement| confinement.has(address.ip())).await {
        Some(_) => Err(format!("{address} is outside the run")),
        None => Ok(()),
    }
}
