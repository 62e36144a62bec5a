//! What the steps of a scenario say about the grounds of their checks. The runner reads it before the scenario passes.

use super::World;

/// What must have happened for a check to prove anything.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Premise {
    /// Another Redis became master.
    Failover,
    /// The data was gone before it came back.
    DataGone,
    /// There was at least one of these to check, such as `acknowledged write`.
    AtLeastOne(&'static str),
}

impl Premise {
    /// Why a scenario without it is not tested.
    pub(crate) fn reason(&self) -> String {
        match self {
            Self::Failover => "no other Redis became master, so no failover was tried".into(),
            Self::DataGone => "the data was never gone, so its presence proves no restore".into(),
            Self::AtLeastOne(what) => format!("there was no {what} to check"),
        }
    }
}

/// What the steps have stated so far.
#[derive(Debug, Default)]
pub(crate) struct Grounds {
    /// The premises that did not occur.
    pub(crate) unmet: Vec<Premise>,
}

impl World {
    /// States what a check rests on. If that did not occur, the scenario goes on and may still fail, but it cannot pass.
    pub(crate) fn premise(&mut self, premise: Premise, occurred: bool) {
        if !occurred {
            self.grounds.unmet.push(premise);
        }
    }
}
