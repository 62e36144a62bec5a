//! Describes a connection from the view of one of its two pods, and the effect of network policies
//! on it.

use super::labels::{Match, PolicyPod};
use serde_json::Value;

/// The direction of a new connection, as the isolated pod sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Another party connects to the pod.
    Ingress,
    /// The pod connects to another party.
    Egress,
}

impl Direction {
    /// Returns the name of the field that holds a policy's rules for this direction.
    pub(super) fn field(self) -> &'static str {
        match self {
            Self::Ingress => "ingress",
            Self::Egress => "egress",
        }
    }
}

/// Whether the cluster's name server may run in a policy's own namespace. `None` stands for a
/// cluster-wide policy.
pub(super) fn may_hold_name_server(namespace: Option<&str>) -> bool {
    namespace.is_none_or(|namespace| namespace == "kube-system")
}

/// A connection, as the policies of one of its two pods see it.
pub(in crate::object) struct Traffic<'t> {
    pub(in crate::object) direction: Direction,
    /// The pod whose policies are evaluated.
    pub(in crate::object) own_pod: &'t PolicyPod<'t>,
    /// The other pod. `None` for the name server, whose labels depend on the cluster.
    pub(in crate::object) peer: Option<&'t PolicyPod<'t>>,
    pub(in crate::object) protocol: &'static str,
    pub(in crate::object) port: u16,
}

impl Traffic<'_> {
    /// Whether the port is in a range, whose ends may be numbers or numeric strings. A named port
    /// is not looked up and gives [`Match::Maybe`].
    pub(super) fn has_port_between(&self, first: &Value, last: &Value) -> Match {
        let Some(first) = port_number(first) else { return Match::Maybe };
        let last = port_number(last).unwrap_or(first).max(first);
        Match::from((first..=last).contains(&u64::from(self.port)))
    }

    /// Whether the `protocol` field of a rule covers this connection.
    pub(super) fn has_protocol(&self, protocol: &Value) -> Match {
        match protocol {
            Value::Null => Match::Yes,
            Value::String(name) => {
                let name = name.to_uppercase();
                Match::from(["", "ANY", self.protocol].contains(&name.as_str()))
            }
            _ => Match::Maybe,
        }
    }
}

fn port_number(port: &Value) -> Option<u64> {
    port.as_u64().or_else(|| port.as_str()?.parse().ok())
}

/// The effect of one or more policies on a connection.
#[derive(Clone, Copy, Default)]
pub(in crate::object) struct PolicyEffect {
    /// Whether traffic that no rule allows is dropped.
    pub(in crate::object) isolates: Match,
    /// Whether a rule allows the connection.
    pub(in crate::object) allows: Match,
    /// Whether a rule explicitly denies the connection.
    pub(in crate::object) denies: Match,
}

impl PolicyEffect {
    /// The effect of a policy whose rules are not understood: it may do anything.
    pub(super) const UNKNOWN: Self =
        Self { isolates: Match::Maybe, allows: Match::Maybe, denies: Match::Maybe };

    /// Returns the effect of both policies together.
    pub(super) fn or(self, other: Self) -> Self {
        Self {
            isolates: self.isolates.max(other.isolates),
            allows: self.allows.max(other.allows),
            denies: self.denies.max(other.denies),
        }
    }

    /// Weakens the effect of rules that may not apply to the pod.
    pub(super) fn limited_to(self, applies: Match) -> Self {
        // Rules that allow the traffic never drop it: either they apply and allow it, or they do
        // not apply at all.
        let isolates = self.isolates.min(applies).min(!self.allows);
        Self { isolates, allows: self.allows.min(applies), denies: self.denies.min(applies) }
    }
}
