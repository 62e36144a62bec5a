//! The objects and fields that keep the pods of a run from other servers. This module does no I/O.
//!
//! Three things work together, and all need only the rights of the documented roles:
//!
//! * NetworkPolicies (`egress`). Ours deny what leaves the run, and the manifests' own are cut down
//!   to the run, because a policy can only allow more.
//! * The *witness*, a pod of ours with one port that the policies allow and one that
//!   they forbid.
//! * The *hold* (`hold`), a first init container in each pod. A network plugin may learn of a pod
//!   seconds after its start, so the hold waits until only the allowed port answers.
//!
//! Steps see none of them.

pub(super) mod egress;
pub(super) mod hold;
mod selectors;

use crate::pull_secrets::PullSecrets;
use redis_conformance_base::assumption::Assumption;
use redis_conformance_manifest::{ObjectKey, json};
use redis_conformance_target::ForeignServer;
use serde_json::Value;
use std::{
    collections::BTreeSet,
    net::{IpAddr, SocketAddr},
};

/// The label of the objects that close the network.
pub(super) const OWN_LABEL: &str = "redis-conformance.io/network";
/// The end of each message about a network that cannot be closed.
pub(super) const REMEDY: &str = "--allow-network runs it anyway, and lets pods reach every server that the \
                      manifests name";

/// The grace period that replaces none at all. A network plugin forgets a pod as soon as
/// the API server does, and without a grace period that is before its containers have ended.
pub(super) const MIN_GRACE_SECONDS: u32 = 1;

/// What the pods of a run may reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Network {
    /// Only each other and DNS.
    Closed,
    /// Whatever the cluster allows.
    Open,
}

/// The addresses that the policies and the holds of a run need.
pub(super) struct Witness {
    /// That of its Service, which stays when its node restarts.
    pub(super) address: IpAddr,
    pub(super) pod_address: IpAddr,
    /// Those behind the Service `kubernetes`. Empty if the user may not read them.
    pub(super) api_server: Vec<SocketAddr>,
}

/// What a scenario knows of its network.
#[derive(Default)]
pub(super) struct NetworkState {
    /// Whether the manifests give pods a reason to call the API server.
    pub(super) uses_api_server: bool,
    /// The Secrets with which the hold and the packet filter pull. They are fixed, because a change
    /// would restart pods.
    pub(super) pull_secrets: Option<PullSecrets>,
    /// The workloads that run a Redis or a Sentinel.
    pub(super) servers: BTreeSet<ObjectKey>,
    /// The workloads that run a proxy in front of them.
    pub(super) proxies: BTreeSet<ObjectKey>,
    /// The addresses that the scenario's pods and Services have had.
    pub(super) addresses: BTreeSet<IpAddr>,
    /// The servers that our clients did not write to.
    pub(super) foreign_servers: BTreeSet<ForeignServer>,
    /// The differences that have shown so far.
    pub(super) records: BTreeSet<Assumption>,
    /// The differences that show only if a node is lost.
    pub(super) records_at_node_loss: Vec<Assumption>,
}

/// Whether the object is one of those that close the network.
pub(super) fn is_own_object(object: &Value) -> bool {
    json::labels(object).contains_key(OWN_LABEL)
}

/// Returns a live object as it would be in an open network.
pub(super) fn as_written(mut object: Value) -> Value {
    egress::restore(&mut object);
    hold::remove(&mut object);
    object
}
