//! Records which line of our source code produced each refusal, so that a test can find the rules
//! that no real API server has confirmed. That line is the refusal's site.

use super::Refusal;
use std::{cell::RefCell, panic::Location};

/// The messages of refusals, each with the source line that produced it.
type Sites = Vec<(&'static Location<'static>, String)>;

thread_local! {
    /// `None` unless a test records.
    static SITES: RefCell<Option<Sites>> = const { RefCell::new(None) };
}

impl Refusal {
    /// Within [`Self::record_sites`], records the message together with the caller's line.
    #[track_caller]
    pub fn note_site(reason: &str) {
        let site = Location::caller();
        SITES.with_borrow_mut(|sites| {
            if let Some(sites) = sites {
                sites.push((site, reason.to_owned()));
            }
        });
    }

    /// Returns the result of `action`, and the refusals that it made.
    pub fn record_sites<T>(action: impl FnOnce() -> T) -> (T, Sites) {
        SITES.set(Some(Vec::new()));
        let result = action();
        (result, SITES.take().unwrap_or_default())
    }
}
