//! Records which line of our source code produced each refusal, so that a test can find the rules
//! that no real API server has confirmed. A refusal is a predicted rejection of an object by the
//! API server, and its site is the line that produced it.

use super::Refusal;
use std::{cell::RefCell, panic::Location};

/// The messages of refusals, each with the source line that produced it.
type Sites = Vec<(&'static Location<'static>, String)>;

thread_local! {
    static SITES: RefCell<Sites> = const { RefCell::new(Vec::new()) };
}

impl Refusal {
    /// Records the message together with the caller's line.
    #[track_caller]
    pub(crate) fn note_site(reason: &str) {
        let site = Location::caller();
        SITES.with_borrow_mut(|sites| sites.push((site, reason.to_owned())));
    }

    /// Returns the refusals that this thread has recorded since the last call.
    pub(crate) fn take_sites() -> Sites {
        SITES.take()
    }
}
