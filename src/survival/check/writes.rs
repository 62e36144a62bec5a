//! Judges the writes made during an event: the clients' outage, and whether the settings allow what
//! was lost.

use crate::survival::{
    Event,
    events::{Destroys, Replacement},
    observation::{Observation, Shard, WriteOutcome, Writes},
    result::{Checked, InFlight, SymptomKind},
    view::Topology,
};

/// How far a healthy replica, or the append-only file with `appendfsync everysec`, may be behind.
const LAG_MS: u64 = 2000;
/// A Sentinel demotes a second master after four announcements (8 s) and its next `INFO` (10 s).
const DEMOTION_MS: u64 = 18_000;

/// A loss that the settings allow.
struct Allowance {
    by: String,
    limit_ms: u64,
    /// A setting would prevent or limit the loss, so it deserves a warning.
    is_avoidable: bool,
}

impl Observation {
    /// How long the clients of the worst shard could not write because of this fault. `None` if
    /// only the run ended it, or nothing did.
    pub(super) fn down_ms(&self, fault: usize) -> Option<u64> {
        let recovered = self.after.as_ref().is_some_and(|after| after.problems.is_empty());
        let outage = self.outage(&self.window(fault))?;
        (!self.faults[fault].waits && (recovered || !outage.is_open)).then_some(outage.down_ms)
    }

    /// Each stretch of lost writes, with the fault that ended it.
    pub(super) fn losses<'o>(
        &'o self,
        shard: &'o Shard,
    ) -> impl Iterator<Item = (usize, &'o Writes)> {
        shard
            .writes
            .iter()
            .enumerate()
            .filter(|(_, writes)| writes.outcome == WriteOutcome::Lost)
            .map(|(index, lost)| {
                let end_ms = shard.writes.get(index + 1).map_or(lost.until_ms, |next| next.from_ms);
                (self.faults.iter().rposition(|fault| fault.at_ms <= end_ms).unwrap_or(0), lost)
            })
    }

    /// How many writes from before the faults are lost, and the longest that one fault lost of the
    /// later ones.
    pub(crate) fn loss(&self) -> (usize, u64) {
        let of_shard = |shard| {
            let mut spans = std::collections::BTreeMap::new();
            for (fault, lost) in self.losses(shard) {
                spans.entry(fault).or_insert(lost.from_ms..lost.until_ms).end = lost.until_ms;
            }
            spans.into_values().map(|span| (span.end - span.start).max(1)).max()
        };
        let earlier =
            self.shards.iter().flat_map(|shard| &shard.read_back).map(|read| read.lost).sum();
        (earlier, self.shards.iter().filter_map(of_shard).max().unwrap_or(0))
    }

    /// Whether the loss may come from two Redis that had the same data open.
    fn overlaps(&self, event: Event, fault: usize) -> bool {
        let is_replaced_at_once =
            self.workload.starts_with("Deployment ") && event.spec().destroys == Destroys::Pod;
        let is_single = !self.promises_failover();
        self.had_two_masters(fault)
            || event.spec().destroys == Destroys::Nothing
            || is_single && is_replaced_at_once && event.spec().graceful
    }

    /// What the settings allow, the tightest first.
    fn allowances(&self, shard: &Shard, event: Event, overlaps: bool) -> Vec<Allowance> {
        let number = |name: &str, default: u64| {
            shard.config.get(name).and_then(|value| value.parse().ok()).unwrap_or(default)
        };
        let allow =
            |by: &str, limit_ms, is_avoidable| Allowance { by: by.into(), limit_ms, is_avoidable };
        let fsync = shard.config.get("appendfsync").map_or("everysec", String::as_str);
        // Replication loses writes only when a replica is promoted.
        let was_replica =
            |pod: &String| self.before.view.replicas().any(|(replica, _)| replica.pod == *pod);
        let promoted = self
            .views
            .iter()
            .any(|view| view.masters().any(|(master, _)| was_replica(&master.pod)));
        let is_unsynced =
            self.capacity.as_ref().is_some_and(|capacity| capacity.dropped_bytes.is_some())
                && shard.persistence.append_only
                && fsync != "always";
        let mut allowances = Vec::from_iter(match (promoted, overlaps) {
            _ if is_unsynced => Some(allow(
                &format!("appendfsync {fsync}"),
                if fsync == "no" { u64::MAX } else { LAG_MS },
                true,
            )),
            (true, true) if self.topology == Topology::Cluster => Some(allow(
                "cluster-node-timeout",
                2 * number("cluster-node-timeout", 15_000) + LAG_MS,
                false,
            )),
            (true, true)
                if number("min-replicas-to-write", 0) > 0
                    && number("min-replicas-max-lag", 10) > 0 =>
            {
                // A master that is not isolated keeps its replicas until the Sentinels take them
                // away.
                let demotion_ms =
                    if event.spec().destroys == Destroys::Nothing { 0 } else { DEMOTION_MS };
                Some(allow(
                    "min-replicas-max-lag",
                    number("min-replicas-max-lag", 10) * 1000 + 2 * LAG_MS + demotion_ms,
                    false,
                ))
            }
            (true, true) => {
                Some(allow("a split brain without min-replicas-to-write", u64::MAX, true))
            }
            (true, false) => Some(allow("asynchronous replication", LAG_MS, false)),
            (false, true) => Some(allow("the overlap of two pods", LAG_MS, true)),
            (false, false) if event.spec().graceful => None,
            // The new pod may load the data while the old Redis still takes writes. No
            // `appendfsync` prevents that.
            (false, false) if event.traits().replacement == Some(Replacement::Forced) => {
                Some(allow("a forced deletion", LAG_MS, false))
            }
            (false, false) => (shard.persistence.append_only && fsync != "always")
                .then(|| allow(&format!("appendfsync {fsync}"), LAG_MS, false)),
        });
        allowances.splice(
            ..0,
            self.setting_that_drops_data().map(|setting| allow(&setting, u64::MAX, true)),
        );
        if shard.persistence.promise(event).is_none() {
            allowances.push(allow("its persistence", u64::MAX, true));
        }
        allowances
    }
}

impl Checked {
    pub(super) fn in_flight(&mut self, observation: &Observation, event: Event) {
        let (mut all, mut is_allowed) = (InFlight::default(), true);
        for (index, shard) in observation.shards.iter().enumerate() {
            let Some(earlier) = &shard.read_back else { continue };
            let acknowledged = shard
                .writes
                .iter()
                .filter(|writes| !matches!(writes.outcome, WriteOutcome::Failed(_)));
            all.acknowledged += acknowledged.map(|writes| writes.count).sum::<usize>();
            for (fault, lost) in observation.losses(shard) {
                let (lost_ms, two_masters) =
                    ((lost.until_ms - lost.from_ms).max(1), observation.overlaps(event, fault));
                // If earlier writes are gone too, both have the same cause.
                let allowances = if earlier.lost == 0 {
                    observation.allowances(shard, event, two_masters)
                } else {
                    Vec::new()
                };
                let allowance =
                    allowances.into_iter().find(|allowance| lost_ms <= allowance.limit_ms);
                if earlier.lost == 0
                    && allowance.as_ref().is_none_or(|allowance| allowance.is_avoidable)
                {
                    let text = format!(
                        "{} writes that Redis acknowledged during the event are lost ({lost_ms} \
                         ms)",
                        lost.count
                    );
                    self.report(
                        SymptomKind::LostInFlight { shard: index, two_masters },
                        allowance.is_none(),
                        text,
                    );
                }
                is_allowed &= allowance.is_some();
                all.lost += lost.count;
                if lost_ms > all.lost_ms {
                    (all.lost_ms, all.allowed_by) =
                        (lost_ms, allowance.map(|allowance| allowance.by));
                }
            }
        }
        all.allowed_by.take_if(|_| !is_allowed);
        self.in_flight = (all.acknowledged > 0).then_some(all);
    }
}
