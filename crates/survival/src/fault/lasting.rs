//! The faults that do not heal by themselves, such as a frozen process, a cut link or a stopped
//! node, with what it takes to heal them.

use super::replacement::Suspension;
use redis_conformance_observation::view::Member;
use redis_conformance_target::{ContainerRef, Link, Loss};
use redis_conformance_traffic::Endpoint;
use std::cell::RefCell;

/// A connection that shows whether links are cut, also called the witness of the cut. The proof is
/// a `PING` over it that gets no answer (`Canary::Lost`) where it got one before (`Canary::Heard`).
pub struct LinkCheck {
    /// The container that sends `PING`; `None` for the client pod.
    pub(crate) from: Option<ContainerRef>,
    pub(crate) to: Endpoint,
}

/// A fault that lasts until it is healed.
pub(crate) enum LastingFault {
    /// The processes of this container are paused.
    Frozen(ContainerRef),
    /// These links lose packets.
    Cut {
        links: Vec<Link>,
        /// Which packets are lost: all, or a share of them.
        loss: Loss,
        /// The connection that proved the cut, and that later proves the healing.
        witness: Option<Box<LinkCheck>>,
    },
    /// The node of this name is cordoned.
    NodeCordoned(String),
    /// The node of this name is stopped.
    NodeStopped(String),
    /// Pods are stopped and kept from coming back.
    KeptStopped(RestartBarrier),
}

/// The means by which stopped pods are kept from coming back.
pub(crate) enum RestartBarrier {
    /// The pods are deleted, and their workload cannot replace them. `None` if an earlier fault has
    /// already suspended the workload.
    Workload(Option<Box<Suspension>>),
    /// The pods are deleted, and these nodes take no pods. This is for a Redis with an operator,
    /// which would undo a change of its workload.
    Nodes(Vec<String>),
    /// The pods stay frozen, and are replaced when the fault is healed.
    Frozen,
    /// This container of a Compose service is stopped until a command starts it.
    Container(ContainerRef),
}

/// The faults that are not healed, each with its victims.
#[derive(Default)]
pub struct LastingFaults(RefCell<Vec<(Vec<Member>, LastingFault)>>);

impl LastingFaults {
    pub(crate) fn add(&self, victims: &[Member], fault: LastingFault) {
        self.0.borrow_mut().push((victims.to_vec(), fault));
    }

    /// Removes the faults that `is_wanted` selects, and returns them with their victims.
    pub(crate) fn take(
        &self,
        is_wanted: impl Fn(&LastingFault) -> bool,
    ) -> Vec<(Vec<Member>, LastingFault)> {
        self.0.borrow_mut().extract_if(.., |(_, fault)| is_wanted(fault)).collect()
    }

    pub fn any(&self) -> bool {
        !self.0.borrow().is_empty()
    }

    pub fn affects(&self, member: &Member) -> bool {
        self.0.borrow().iter().any(|(victims, fault)| {
            // A freeze affects one process. The other faults affect every process of the pod.
            let affects_whole_pod = !matches!(fault, LastingFault::Frozen(_));
            victims.iter().any(|victim| {
                victim.uid == member.uid && (affects_whole_pod || victim.run_id == member.run_id)
            })
        })
    }

    /// Whether a fault has cut this pod off from a peer. A peer that is isolated itself does not
    /// count.
    pub fn is_cut_off(&self, pod: &str) -> bool {
        self.0.borrow().iter().any(|(victims, fault)| match fault {
            LastingFault::Cut { links, loss: Loss::Every, .. } if victims.is_empty() => {
                links.iter().any(|link| link.to.name == pod)
            }
            LastingFault::Cut { loss: Loss::Every, .. } => {
                victims.iter().any(|victim| victim.pod == pod)
            }
            _ => false,
        })
    }

    pub(crate) fn is_link_cut(&self, link: &Link) -> bool {
        self.0.borrow().iter().any(|(_, fault)| {
            matches!(fault, LastingFault::Cut { links, loss: Loss::Every, .. } if links.contains(link))
        })
    }

    /// Returns the names of the pods that the faults have hit.
    pub fn pods(&self) -> Vec<String> {
        let faults = self.0.borrow();
        faults.iter().flat_map(|(victims, _)| victims).map(|victim| victim.pod.clone()).collect()
    }

    /// Whether any pod is still under the fault `stopped`.
    pub fn has_stopped_pods(&self) -> bool {
        self.0.borrow().iter().any(|(_, fault)| matches!(fault, LastingFault::KeptStopped(_)))
    }
}
