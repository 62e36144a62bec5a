//! Hits and misses, as Prometheus sees them: what was counted until they were last published.

use super::{
    catalogue::{Kind, since_epoch},
    settings::Metrics,
};
use std::{
    array::from_fn,
    fmt::Write as _,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::interval;

/// Hits and misses of each kind.
type Counts = [[u64; 2]; Kind::NAMES.len()];

/// The counters and their metrics.
pub(crate) struct Statistics {
    settings: Metrics,
    counted: [[AtomicU64; 2]; Kind::NAMES.len()],
    published: Mutex<Published>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Published {
    at: Duration,
    counts: Counts,
}

impl Statistics {
    /// Nothing is counted yet.
    pub(crate) fn new(settings: Metrics) -> Self {
        Self { settings, counted: Default::default(), published: Mutex::default() }
    }

    /// A client asked for a thing of that kind.
    pub(crate) fn count(&self, kind: Kind, hit: bool) {
        self.counted[kind as usize][usize::from(!hit)].fetch_add(1, Ordering::Relaxed);
    }

    /// Publishes what was counted, at once and then as often as the settings say.
    pub(crate) async fn publish(&self) {
        let mut tick = interval(Duration::from_secs(self.settings.publish_interval_seconds));
        loop {
            tick.tick().await;
            let counts =
                from_fn(|kind| from_fn(|which| self.counted[kind][which].load(Ordering::Relaxed)));
            *self.published.lock().unwrap_or_else(PoisonError::into_inner) =
                Published { at: since_epoch(), counts };
        }
    }

    /// What Prometheus reads; `None` where the settings want no metrics.
    pub(crate) fn metrics(&self) -> Option<String> {
        let published = *self.published.lock().unwrap_or_else(PoisonError::into_inner);
        self.settings.enabled.then(|| text(&published, self.settings.enable_detailed_metrics))
    }
}

fn text(Published { at, counts }: &Published, detailed: bool) -> String {
    let all = |which: usize| counts.iter().map(|kind| kind[which]).sum::<u64>();
    // Not a number as long as nobody has asked for anything.
    let rate = all(0) as f64 / (all(0) + all(1)) as f64;
    let mut text =
        format!("# TYPE aikernel_cache_hit_rate gauge\naikernel_cache_hit_rate {rate}\n");
    for (which, name) in
        ["aikernel_cache_hits_total", "aikernel_cache_misses_total"].into_iter().enumerate()
    {
        text.push_str(&format!("# TYPE {name} counter\n"));
        if detailed {
            for (kind, counts) in Kind::NAMES.into_iter().zip(counts) {
                text.push_str(&format!("{name}{{kind=\"{kind}\"}} {}\n", counts[which]));
            }
        } else {
            text.push_str(&format!("{name} {}\n", all(which)));
        }
    }
    let published = "aikernel_cache_published_timestamp_seconds";
    let written = write!(text, "# TYPE {published} gauge\n{published} {}\n", at.as_secs_f64());
    written.expect("a string takes what is written to it");
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_are_reported_by_kind_where_details_are_wanted() {
        let mut counts = Counts::default();
        counts[Kind::Search as usize] = [3, 1];
        let published = Published { at: Duration::from_millis(1500), counts };
        let detailed = text(&published, true);
        assert!(
            detailed.contains("aikernel_cache_hit_rate 0.75\n")
                && detailed.contains("hits_total{kind=\"search\"} 3\n"),
            "{detailed}"
        );
        let brief = text(&published, false);
        assert!(
            brief.contains("aikernel_cache_misses_total 1\n")
                && brief.contains("timestamp_seconds 1.5\n"),
            "{brief}"
        );
    }
}
