//! Notices when this machine stalls, because timeouts then say nothing about the manifests.

use crate::base::wait::pause;
use std::time::{Duration, Instant};
use tokio::sync::watch;

const BEAT: Duration = Duration::from_millis(250);
/// A Sentinel enters TILT mode after a pause of this length.
const STALL: Duration = Duration::from_secs(2);
/// An idle machine wakes a task within a millisecond or two.
const MEAN_LAG: Duration = Duration::from_millis(15);

/// How late the beats have come.
#[derive(Default)]
struct Delays {
    longest: Duration,
    total: Duration,
    beats: u32,
}

impl Delays {
    fn add(&mut self, delay: Duration) {
        self.longest = self.longest.max(delay);
        self.total += delay;
        self.beats += 1;
    }
}

/// The pauses of a task that runs until this is dropped.
#[derive(Clone)]
pub(super) struct Heartbeat(watch::Receiver<Delays>);

impl Heartbeat {
    pub(super) fn start() -> Self {
        let (sender, receiver) = watch::channel(Delays::default());
        tokio::spawn(async move {
            while !sender.is_closed() {
                let before = Instant::now();
                pause(BEAT).await;
                sender.send_modify(|delays| delays.add(before.elapsed().saturating_sub(BEAT)));
            }
        });
        Self(receiver)
    }

    pub(super) fn has_lagged(&self) -> bool {
        let delays = self.0.borrow();
        delays.total > MEAN_LAG * delays.beats
    }

    pub(super) fn stall(&self) -> Option<String> {
        let longest = self.0.borrow().longest;
        (longest >= STALL).then(|| format!("nothing ran for {:.1} s", longest.as_secs_f64()))
    }
}
