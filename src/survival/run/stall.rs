//! Notices when this machine stalls, because timeouts then say nothing about the manifests.

use crate::base::wait::pause;
use std::time::{Duration, Instant};
use tokio::sync::watch;

const BEAT: Duration = Duration::from_millis(250);
/// A Sentinel enters TILT mode after a pause of this length.
const STALL: Duration = Duration::from_secs(2);

/// The longest pause of a task that runs until this is dropped.
#[derive(Clone)]
pub(super) struct Heartbeat(watch::Receiver<Duration>);

impl Heartbeat {
    pub(super) fn start() -> Self {
        let (sender, receiver) = watch::channel(Duration::ZERO);
        tokio::spawn(async move {
            while !sender.is_closed() {
                let before = Instant::now();
                pause(BEAT).await;
                sender.send_modify(|longest| {
                    *longest = before.elapsed().saturating_sub(BEAT).max(*longest);
                });
            }
        });
        Self(receiver)
    }

    pub(super) fn stall(&self) -> Option<String> {
        let longest = *self.0.borrow();
        (longest >= STALL).then(|| format!("nothing ran for {:.1} s", longest.as_secs_f64()))
    }
}
