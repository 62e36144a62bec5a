//! Judges the writes made during an event: how long clients could not write, and whether the
//! settings allow the writes that were lost.
//!
//! During the event a client keeps writing to each shard. The functions here read the
//! [`EventObservation`] that was recorded, and add their results to the [`EventVerdict`].
//!
//! Some loss is by design. For example, replication is asynchronous, so a failover may lose the
//! latest writes. Each such reason is an [`Allowance`]. A loss is an error only if it lasts longer
//! than every allowance permits.

use super::error_or_warning;
use crate::{
    events::{Destroys, Event, PodReplacement},
    observation::{EventObservation, ShardRecord, WriteOutcome, WriteStreak},
    result::{EventVerdict, InFlight, SymptomKind},
    view::{HealthView, RedisTopology},
};
use std::{collections::BTreeMap, ops::Range, time::Duration};

/// How far a healthy replica, or the append-only file with `appendfsync everysec`, may be behind.
const NORMAL_LAG_MS: u64 = 2000;
/// A Sentinel demotes a second master after four announcements (8 s) and its next `INFO` (10 s).
const DEMOTION_MS: u64 = 18_000;
/// The limit of an allowance that accepts any loss.
const UNLIMITED: u64 = u64::MAX;
const DEFAULT_CLUSTER_NODE_TIMEOUT_MS: u64 = 15_000;
const DEFAULT_MAX_LAG_SECONDS: u64 = 10;

/// Consecutive writes that Redis acknowledged, and that were missing after the event.
pub(super) struct LostStretch<'o> {
    /// The index of the fault that the loss is blamed on.
    pub(super) fault_index: usize,
    pub(super) writes: &'o WriteStreak,
}

impl LostStretch<'_> {
    /// Returns the time from the first to the last lost write. A single write counts as 1 ms.
    fn duration_ms(&self) -> u64 {
        (self.writes.until_ms - self.writes.from_ms).max(1)
    }
}

/// A reason for which Redis may lose acknowledged writes by design, and how much loss it explains.
struct Allowance {
    /// The setting or mechanism that explains the loss.
    reason: String,
    /// The longest stretch of writes that may be lost.
    limit_ms: u64,
    /// Whether a setting would prevent or limit the loss. An avoidable loss gets a warning.
    is_avoidable: bool,
}

impl Allowance {
    /// Creates an allowance whose losses get a warning.
    fn avoidable(reason: &str, limit_ms: u64) -> Self {
        Self { reason: reason.into(), limit_ms, is_avoidable: true }
    }

    /// Creates an allowance whose losses get no warning.
    fn accepted(reason: &str, limit_ms: u64) -> Self {
        Self { reason: reason.into(), limit_ms, is_avoidable: false }
    }
}

impl EventObservation {
    /// Returns how long the clients of the worst shard could not write because of this fault.
    /// Returns `None` if the outage never ended, or ended only because the test undid the fault.
    pub(super) fn down_ms(&self, fault_index: usize) -> Option<u64> {
        let outage = self.outage(&self.fault_window(fault_index))?;
        let never_ended = outage.is_ongoing && self.has_recovered() != Some(true);
        let lasted_until_fault_was_undone = self.faults[fault_index].waits;
        if lasted_until_fault_was_undone || never_ended {
            return None;
        }
        Some(outage.down_ms)
    }

    /// Returns each stretch of lost writes of a client, in order.
    pub(super) fn lost_stretches<'o>(&self, streaks: &'o [WriteStreak]) -> Vec<LostStretch<'o>> {
        let mut losses = Vec::new();
        for (index, writes) in streaks.iter().enumerate() {
            if writes.outcome != WriteOutcome::Lost {
                continue;
            }

            // A crash loses the writes just before it, so the fault may begin after the last lost
            // write. The stretch therefore counts as lasting until the next streak of writes
            // begins, and is blamed on the last fault that had begun by then.
            let end_ms = streaks.get(index + 1).map_or(writes.until_ms, |next| next.from_ms);
            let fault_index =
                self.faults.iter().rposition(|fault| fault.at_ms <= end_ms).unwrap_or(0);
            losses.push(LostStretch { fault_index, writes });
        }
        losses
    }

    /// Whether a fault has lost the writes of a longer period than `bound`. A lost write from
    /// before the faults exceeds any bound.
    pub fn has_lost_more_than(&self, bound: Duration) -> bool {
        self.lost_before_faults() > 0 || Duration::from_millis(self.lost_period_ms()) > bound
    }

    /// Counts the lost writes among those that were made in one go before the faults.
    pub fn lost_before_faults(&self) -> usize {
        let read_backs = self.shards.iter().filter_map(|shard| shard.read_back.as_ref());
        read_backs.map(|read_back| read_back.lost).sum()
    }

    /// Returns the longest period of background writes that a single fault lost.
    pub fn lost_period_ms(&self) -> u64 {
        let shards = self.shards.iter().filter(|_| !self.redis_client_is_reference);
        let of_applications = self.applications.iter().map(|application| &application.writes);
        let of_clients = shards.map(|shard| &shard.writes).chain(of_applications);
        of_clients.filter_map(|writes| self.longest_loss_ms(writes)).max().unwrap_or(0)
    }

    /// Returns the longest period from the first to the last write that one fault lost; `None` if
    /// the client lost no write during the event.
    fn longest_loss_ms(&self, streaks: &[WriteStreak]) -> Option<u64> {
        let mut period_by_fault: BTreeMap<usize, Range<u64>> = BTreeMap::new();
        for LostStretch { fault_index, writes } in self.lost_stretches(streaks) {
            let period =
                period_by_fault.entry(fault_index).or_insert(writes.from_ms..writes.until_ms);
            period.end = writes.until_ms;
        }
        period_by_fault.into_values().map(|period| (period.end - period.start).max(1)).max()
    }

    /// Whether two Redis servers may have served the same shard at once during this fault. Writes
    /// that the old one accepted in that time are missing from the new one.
    fn may_have_overlapped(&self, event: Event, fault_index: usize) -> bool {
        let spec = event.spec();
        let leaves_old_master_running = spec.destroys == Destroys::Nothing;
        if self.had_two_masters(fault_index) || leaves_old_master_running {
            return true;
        }

        // Unlike a StatefulSet, a Deployment starts the new pod while the old one is still shutting
        // down gracefully. The new Redis may then load the files before the old one has saved them.
        let is_deployment = self.before.view.kind_of(&self.workload) == Some("Deployment");
        let is_replaced_at_once = is_deployment && spec.destroys == Destroys::Pod;
        is_replaced_at_once && spec.graceful && !self.guarantees_failover()
    }

    /// Whether a pod that was a replica before the event has been seen as a master since.
    fn has_promoted_replica(&self) -> bool {
        let old_replicas: Vec<&String> =
            self.before.view.replicas().map(|(replica, _)| &replica.pod).collect();
        let mut masters = self.views.iter().flat_map(HealthView::masters);
        masters.any(|(master, _)| old_replicas.contains(&&master.pod))
    }

    /// Returns the losses that the settings allow, in the order in which they are tried.
    /// `may_have_overlapped` says whether two Redis servers may have had the same data open.
    fn allowances(
        &self,
        shard: &ShardRecord,
        event: Event,
        may_have_overlapped: bool,
    ) -> Vec<Allowance> {
        // The first allowance whose limit covers a loss is the one that the report names.
        let mut allowances = Vec::new();
        if let Some(setting) = self.setting_that_drops_data() {
            allowances.push(Allowance::avoidable(&setting, UNLIMITED));
        }
        if let Some(allowance) = self.event_allowance(shard, event, may_have_overlapped) {
            allowances.push(allowance);
        }
        let should_keep_data = shard.persistence.guarantee(event).is_some();
        if !should_keep_data {
            allowances.push(Allowance::avoidable("its persistence", UNLIMITED));
        }
        allowances
    }

    /// Returns the loss that follows from the way in which Redis was stopped or replaced; `None` if
    /// no write should be lost.
    fn event_allowance(
        &self,
        shard: &ShardRecord,
        event: Event,
        may_have_overlapped: bool,
    ) -> Option<Allowance> {
        let fsync = shard.config.get("appendfsync").map_or("everysec", String::as_str);
        let fsync_setting = format!("appendfsync {fsync}");
        let acknowledges_before_sync = shard.persistence.append_only && fsync != "always";

        // Only a power cut records how many unsynced bytes were dropped.
        let had_power_cut =
            self.capacity.as_ref().is_some_and(|capacity| capacity.dropped_bytes.is_some());
        if had_power_cut && acknowledges_before_sync {
            let limit_ms = if fsync == "no" { UNLIMITED } else { NORMAL_LAG_MS };
            return Some(Allowance::avoidable(&fsync_setting, limit_ms));
        }

        // A promoted replica lacks the writes that had not reached it yet. Without a promotion, the
        // lag of replicas loses nothing.
        if self.has_promoted_replica() {
            if may_have_overlapped {
                return Some(self.split_brain_allowance(shard, event));
            }
            return Some(Allowance::accepted("asynchronous replication", NORMAL_LAG_MS));
        }

        if may_have_overlapped {
            return Some(Allowance::avoidable(
                &self.words().fill("the overlap of two {pod}s"),
                NORMAL_LAG_MS,
            ));
        }
        // A Redis that gets SIGTERM has time to save every write.
        if event.spec().graceful {
            return None;
        }
        // After `kubectl delete --force`, the new pod may load the data while the old Redis still
        // takes writes. No `appendfsync` prevents that.
        if event.traits().replacement == Some(PodReplacement::Forced) {
            return Some(Allowance::accepted("a forced deletion", NORMAL_LAG_MS));
        }
        if acknowledges_before_sync {
            return Some(Allowance::accepted(&fsync_setting, NORMAL_LAG_MS));
        }
        None
    }

    /// Returns how long the old master may accept writes although a replica has been promoted.
    fn split_brain_allowance(&self, shard: &ShardRecord, event: Event) -> Allowance {
        let numeric_setting = |name: &str| shard.config.get(name)?.parse::<u64>().ok();

        if self.topology == RedisTopology::Cluster {
            let timeout_ms =
                numeric_setting("cluster-node-timeout").unwrap_or(DEFAULT_CLUSTER_NODE_TIMEOUT_MS);
            return Allowance::accepted("cluster-node-timeout", 2 * timeout_ms + NORMAL_LAG_MS);
        }

        let min_replicas = numeric_setting("min-replicas-to-write").unwrap_or(0);
        let max_lag_seconds =
            numeric_setting("min-replicas-max-lag").unwrap_or(DEFAULT_MAX_LAG_SECONDS);
        if min_replicas == 0 || max_lag_seconds == 0 {
            return Allowance::avoidable("a split brain without min-replicas-to-write", UNLIMITED);
        }

        // The old master stops taking writes once its replicas have been gone for the maximum lag.
        // If it is cut off from them, they are gone at once. Otherwise they stay until the
        // Sentinels take them away, which adds `DEMOTION_MS`.
        //
        // `master-isolated` is the only event that destroys nothing.
        let is_isolated = event.spec().destroys == Destroys::Nothing;
        let demotion_ms = if is_isolated { 0 } else { DEMOTION_MS };
        let limit_ms = max_lag_seconds * 1000 + 2 * NORMAL_LAG_MS + demotion_ms;
        Allowance::accepted("min-replicas-max-lag", limit_ms)
    }
}

impl EventVerdict {
    /// Counts the writes made during the event, and reports the lost ones.
    pub(super) fn check_in_flight_writes(&mut self, observation: &EventObservation, event: Event) {
        let mut totals = InFlight::default();
        let mut are_all_allowed = true;

        for (shard_index, shard) in observation.shards.iter().enumerate() {
            let Some(read_back) = &shard.read_back else { continue };
            totals.acknowledged += count_acknowledged(&shard.writes);

            for loss in observation.lost_stretches(&shard.writes) {
                // If writes from before the event are gone too, both losses have the same cause.
                // That cause is reported with the earlier writes, and not again here.
                let allowed_by = if read_back.lost == 0 {
                    self.report_in_flight_loss(observation, event, shard_index, &loss)
                } else {
                    None
                };

                are_all_allowed &= allowed_by.is_some();
                totals.lost += loss.writes.count;
                // The totals show the length of the longest loss, and the reason that allows it.
                if loss.duration_ms() > totals.lost_ms {
                    totals.lost_ms = loss.duration_ms();
                    totals.allowed_by = allowed_by;
                }
            }
        }

        // A reason for the longest loss must not hide a shorter one that nothing allows.
        if !are_all_allowed {
            totals.allowed_by = None;
        }
        self.in_flight = (totals.acknowledged > 0).then_some(totals);
    }

    /// Reports a loss as an error if the settings do not allow it, and as a warning if it is
    /// avoidable. Returns the reason why the loss is allowed, if it is.
    fn report_in_flight_loss(
        &mut self,
        observation: &EventObservation,
        event: Event,
        shard_index: usize,
        loss: &LostStretch<'_>,
    ) -> Option<String> {
        let lost_ms = loss.duration_ms();
        let may_have_overlapped = observation.may_have_overlapped(event, loss.fault_index);
        let shard = &observation.shards[shard_index];
        let allowances = observation.allowances(shard, event, may_have_overlapped);
        let allowance = allowances.into_iter().find(|allowance| lost_ms <= allowance.limit_ms);

        let is_error = allowance.is_none();
        let is_avoidable = allowance.as_ref().is_some_and(|allowance| allowance.is_avoidable);
        if is_error || is_avoidable {
            let message = format!(
                "{} writes that Redis acknowledged during the event are lost ({lost_ms} ms)",
                loss.writes.count
            );
            let severity = error_or_warning(is_error);
            let symptom =
                SymptomKind::LostInFlight { shard: shard_index, two_masters: may_have_overlapped };
            self.report(symptom, severity, message);
        }
        allowance.map(|allowance| allowance.reason)
    }
}

/// Counts the acknowledged writes, including those that were lost later.
fn count_acknowledged(history: &[WriteStreak]) -> usize {
    history
        .iter()
        .filter(|writes| !matches!(writes.outcome, WriteOutcome::Failed(_)))
        .map(|writes| writes.count)
        .sum()
}
