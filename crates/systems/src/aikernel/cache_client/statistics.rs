//! Counts cache hits and misses, and renders them as Prometheus metrics. This is a part of the
//! example application of the built-in system `aikernel`.
//!
//! The metrics do not show the live counters. They show a copy that is published every
//! `PublishIntervalSeconds`, a setting in `appsettings.json`.

use super::{
    catalogue::{ItemKind, since_epoch},
    settings::MetricsSettings,
};
use std::{
    fmt::Write as _,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};
use tokio::time::interval;

/// The index of the hits among the two counters that each kind of item has.
const HITS: usize = 0;
/// The index of the misses among those two counters.
const MISSES: usize = 1;

/// Indexed by the kind of item, and then by [`HITS`] or [`MISSES`].
type CountsByKind = [[u64; 2]; ItemKind::NAMES.len()];

/// The live counters of hits and misses, and their last published copy.
pub(crate) struct Statistics {
    settings: MetricsSettings,
    /// Indexed like [`CountsByKind`].
    counters: [[AtomicU64; 2]; ItemKind::NAMES.len()],
    published: Mutex<PublishedCounts>,
}

#[derive(Clone, Copy, Debug, Default)]
struct PublishedCounts {
    /// The time of publication, since the Unix epoch.
    published_at: Duration,
    counts: CountsByKind,
}

impl Statistics {
    pub(crate) fn new(settings: MetricsSettings) -> Self {
        Self { settings, counters: Default::default(), published: Mutex::default() }
    }

    /// Counts one request for an item of this kind.
    pub(crate) fn count(&self, kind: ItemKind, is_hit: bool) {
        let outcome = if is_hit { HITS } else { MISSES };
        self.counters[kind as usize][outcome].fetch_add(1, Ordering::Relaxed);
    }

    /// Publishes the counters at once and then at the configured interval. Never returns.
    pub(crate) async fn publish(&self) {
        let mut tick = interval(Duration::from_secs(self.settings.publish_interval_seconds));
        loop {
            tick.tick().await;
            let counts = self.read_counters();
            *self.published.lock().unwrap_or_else(PoisonError::into_inner) =
                PublishedCounts { published_at: since_epoch(), counts };
        }
    }

    fn read_counters(&self) -> CountsByKind {
        self.counters
            .each_ref()
            .map(|[hits, misses]| [hits.load(Ordering::Relaxed), misses.load(Ordering::Relaxed)])
    }

    /// Returns the body of `GET /metrics`, or `None` if metrics are turned off.
    pub(crate) fn metrics(&self) -> Option<String> {
        let published = *self.published.lock().unwrap_or_else(PoisonError::into_inner);
        if !self.settings.enabled {
            return None;
        }
        Some(render_metrics(&published, self.settings.enable_detailed_metrics))
    }
}

/// Renders the counts in the text format of Prometheus. With `by_kind`, each counter has one series
/// for each kind of item.
fn render_metrics(published: &PublishedCounts, by_kind: bool) -> String {
    let hits = total(&published.counts, HITS);
    let misses = total(&published.counts, MISSES);
    // The rate is NaN until the first request.
    let rate = hits as f64 / (hits + misses) as f64;
    let mut text =
        format!("# TYPE aikernel_cache_hit_rate gauge\naikernel_cache_hit_rate {rate}\n");

    let counters = [("aikernel_cache_hits_total", HITS), ("aikernel_cache_misses_total", MISSES)];
    for (name, outcome) in counters {
        text.push_str(&format!("# TYPE {name} counter\n"));
        if by_kind {
            for (kind, counts) in ItemKind::NAMES.into_iter().zip(&published.counts) {
                text.push_str(&format!("{name}{{kind=\"{kind}\"}} {}\n", counts[outcome]));
            }
        } else {
            text.push_str(&format!("{name} {}\n", total(&published.counts, outcome)));
        }
    }

    let name = "aikernel_cache_published_timestamp_seconds";
    write!(text, "# TYPE {name} gauge\n{name} {}\n", published.published_at.as_secs_f64())
        .expect("a string takes what is written to it");
    text
}

/// Sums the [`HITS`] or the [`MISSES`] of all kinds.
fn total(counts: &CountsByKind, outcome: usize) -> u64 {
    counts.iter().map(|of_kind| of_kind[outcome]).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn totals_are_reported_by_kind_where_details_are_wanted() {
        let mut counts = CountsByKind::default();
        counts[ItemKind::Search as usize] = [3, 1];
        let published = PublishedCounts { published_at: Duration::from_millis(1500), counts };
        let detailed = render_metrics(&published, true);
        assert!(
            detailed.contains("aikernel_cache_hit_rate 0.75\n")
                && detailed.contains("hits_total{kind=\"search\"} 3\n"),
            "{detailed}"
        );
        let brief = render_metrics(&published, false);
        assert!(
            brief.contains("aikernel_cache_misses_total 1\n")
                && brief.contains("timestamp_seconds 1.5\n"),
            "{brief}"
        );
    }
}
