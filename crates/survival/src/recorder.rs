//! Holds the observation of a run while polls, faults and clients add to it.

use redis_conformance_observation::{
    capacity::Capacity,
    observation::{CrashRecord, EventObservation, SettledState},
};
use std::{
    cell::{RefCell, RefMut},
    rc::Rc,
};

/// The owner of the observation. Readers get a snapshot, which is copied only if the observation
/// changes while they hold it.
pub struct Recorder(RefCell<Rc<EventObservation>>);

impl Recorder {
    pub(crate) fn new(observation: EventObservation) -> Self {
        Self(RefCell::new(Rc::new(observation)))
    }

    pub(crate) fn snapshot(&self) -> Rc<EventObservation> {
        Rc::clone(&self.0.borrow())
    }

    /// Returns the observation for a change. Drop it before the next `await`.
    pub(crate) fn edit(&self) -> RefMut<'_, EventObservation> {
        RefMut::map(self.0.borrow_mut(), Rc::make_mut)
    }

    /// Records that the event cannot happen to this deployment.
    pub(crate) fn skip_event(&self, reason: impl Into<String>) {
        self.edit().skipped = Some(reason.into());
    }

    /// Reads or changes the measurements of an event that takes Redis to a limit.
    pub(crate) fn update_capacity<T>(&self, update: impl FnOnce(&mut Capacity) -> T) -> T {
        update(self.edit().capacity.get_or_insert_default())
    }

    /// Records why a container cannot start.
    pub fn add_crash(&self, crash: CrashRecord) {
        self.edit().crashes.push(crash);
    }

    /// Returns the state in which the wait for recovery ended. If there was no such wait, `current`
    /// is recorded in its place.
    pub fn final_state_or(&self, current: SettledState) -> SettledState {
        self.edit().after.get_or_insert(current).clone()
    }
}
