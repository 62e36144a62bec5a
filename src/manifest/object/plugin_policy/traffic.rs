//! A connection as a policy at one of its ends sees it, and what policies do with it.

use super::labels::{Match, Pod};
use serde_json::Value;

/// The direction of a new connection, as the isolated pod sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// It comes in.
    Ingress,
    /// It goes out.
    Egress,
}

impl Direction {
    /// The field of a policy with its rules.
    pub(super) fn field(self) -> &'static str {
        if self == Self::Ingress { "ingress" } else { "egress" }
    }
}

/// Whether the name server may be among the pods of a policy's own namespace. `None` stands for the
/// whole cluster.
pub(super) fn may_hold_name_server(namespace: Option<&str>) -> bool {
    namespace.is_none_or(|namespace| namespace == "kube-system")
}

pub(in crate::manifest::object) struct Traffic<'t> {
    pub(in crate::manifest::object) direction: Direction,
    /// The pod whose policies are asked.
    pub(in crate::manifest::object) own: &'t Pod<'t>,
    /// `None` for the name server, whose labels depend on the cluster.
    pub(in crate::manifest::object) peer: Option<&'t Pod<'t>>,
    pub(in crate::manifest::object) protocol: &'static str,
    pub(in crate::manifest::object) port: u16,
}

impl Traffic<'_> {
    /// The ends of the range are numbers or texts. The name of a port is not looked up.
    pub(super) fn has_port_between(&self, first: &Value, last: &Value) -> Match {
        let number = |port: &Value| port.as_u64().or_else(|| port.as_str()?.parse().ok());
        let Some(first) = number(first) else { return Match::Maybe };
        Match::from(
            (first..=number(last).unwrap_or(first).max(first)).contains(&u64::from(self.port)),
        )
    }

    pub(super) fn has_protocol(&self, written: &Value) -> Match {
        match written {
            Value::Null => Match::Yes,
            Value::String(name) => {
                Match::from(["", "ANY", self.protocol].contains(&name.to_uppercase().as_str()))
            }
            _ => Match::Maybe,
        }
    }
}

#[derive(Clone, Copy, Default)]
pub(in crate::manifest::object) struct Effect {
    /// What no rule allows is dropped.
    pub(in crate::manifest::object) isolates: Match,
    pub(in crate::manifest::object) allows: Match,
    pub(in crate::manifest::object) denies: Match,
}

impl Effect {
    pub(super) const UNKNOWN: Self =
        Self { isolates: Match::Maybe, allows: Match::Maybe, denies: Match::Maybe };

    pub(super) fn or(self, other: Self) -> Self {
        Self {
            isolates: self.isolates.max(other.isolates),
            allows: self.allows.max(other.allows),
            denies: self.denies.max(other.denies),
        }
    }

    /// The effect of rules that may not apply to the pod.
    pub(super) fn limited_to(self, applies: Match) -> Self {
        // Where they do not apply, they drop nothing. So rules that allow the traffic never isolate
        // it.
        let isolates = self.isolates.min(applies).min(!self.allows);
        Self { isolates, allows: self.allows.min(applies), denies: self.denies.min(applies) }
    }
}
