//! Remembers which line of the source gave each refusal, so that a test can find the rules that no
//! real server has confirmed.

use super::Refusal;
use std::{cell::RefCell, panic::Location};

type Sites = Vec<(&'static Location<'static>, String)>;

thread_local! {
    static SITES: RefCell<Sites> = const { RefCell::new(Vec::new()) };
}

impl Refusal {
    #[track_caller]
    pub(crate) fn note_site(reason: &str) {
        let site = Location::caller();
        SITES.with_borrow_mut(|sites| sites.push((site, reason.to_owned())));
    }

    /// The refusals of this thread since the last call, each with its line.
    pub(crate) fn take_sites() -> Sites {
        SITES.take()
    }
}
