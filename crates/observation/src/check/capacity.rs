//! Judges the events that take Redis to a limit of memory, disk space or time, such as
//! `memory-full`. It reads the measurements in `Capacity`, and adds symptoms to the event's
//! verdict.
//!
//! The user's machines may be faster or slower than this one. So a verdict that depends on speed
//! uses CPU time, and needs a clear margin. If the run could load only a *sample* of the data set,
//! the measurements are scaled up to *predict* those of the full data set.

use super::error_or_warning;
use crate::{
    capacity::{Capacity, WhenFull, format_duration, format_size},
    events::FilledResource,
    observation::EventObservation,
    result::{CapacityLimit, EventVerdict, Fate, Severity, SymptomKind},
    view::HealthView,
    wordings::Logged,
};

/// Whether `longer_ms` is at least 1.5 times `shorter_ms`. A smaller difference could vanish on a
/// faster or slower machine.
fn clearly_exceeds(longer_ms: u64, shorter_ms: u64) -> bool {
    longer_ms.saturating_mul(2) >= shorter_ms.saturating_mul(3)
}

/// Whether the last run of any Redis container ended with `OOMKilled`. The `view` is the result of
/// polling all Redis and Sentinel containers once.
fn shows_oom_kill(view: &HealthView) -> bool {
    view.members
        .iter()
        .filter(|member| !member.is_sentinel)
        .filter_map(|member| member.last_exit.as_ref())
        .any(|(reason, _)| reason == "OOMKilled")
}

impl EventObservation {
    /// Returns a line from any container's log that reports this fact, such as that the final save
    /// began.
    pub fn logged(&self, meaning: Logged) -> Option<&str> {
        self.logs.iter().find_map(|log| log.find(meaning))
    }

    /// Whether the kernel killed a Redis, or only the child process that saves its data, during an
    /// event that takes Redis to a limit.
    pub fn is_oom_killed(&self) -> bool {
        let Some(capacity) = &self.capacity else { return false };

        let child_was_killed = capacity.save_failed && self.logged(Logged::ChildKilled).is_some();
        let status_shows_new_kill = !shows_oom_kill(&self.before.view)
            && self.after.as_ref().is_some_and(|after| shows_oom_kill(&after.view));
        capacity.is_oom_killed() || child_was_killed || status_shows_new_kill
    }

    /// Whether Redis ended while its volume was full.
    pub fn ended_on_full_volume(&self) -> bool {
        self.event_fills(FilledResource::Volume)
            && self.capacity.as_ref().is_some_and(|capacity| capacity.exit.is_some())
    }

    /// Returns the Redis setting that makes any loss of data acceptable in this event, if there is
    /// one. An example is `maxmemory-policy allkeys-lru`, when Redis evicted keys because it was
    /// full.
    pub(super) fn setting_that_drops_data(&self) -> Option<String> {
        let capacity = self.capacity.as_ref()?;
        let config = &self.shards.first()?.config;

        if capacity.when_full == Some(WhenFull::Evicts) {
            let policy = config.get("maxmemory-policy").map_or("", String::as_str);
            return Some(config_line("maxmemory-policy", policy));
        }

        // Only `appendfsync always` promises that an acknowledged write is on disk. With any other
        // value, a Redis that exits on a full volume may lose writes.
        let fsync = config.get("appendfsync").map_or("everysec", String::as_str);
        let fsync_line = config_line("appendfsync", fsync);
        if self.ended_on_full_volume() && fsync_line != "appendfsync always" {
            return Some(format!("{fsync_line} on a full volume"));
        }
        None
    }
}

/// Returns `name value`, or only the name if the value is empty.
fn config_line(name: &str, value: &str) -> String {
    format!("{name} {value}").trim_end().to_owned()
}

impl EventVerdict {
    /// Reports each limit that Redis ran into, or would run into with a full data set.
    pub(super) fn check_capacity(&mut self, observation: &EventObservation, capacity: &Capacity) {
        self.check_memory(observation, capacity);
        self.check_volume(observation, capacity);
        self.check_final_save(observation, capacity);
        if observation.event_fills(FilledResource::DataSet) {
            self.check_readiness_while_loading(observation, capacity);
            self.check_loading_time(observation, capacity);
        }
        self.add_in_flight_writes();
    }

    fn report_limit(&mut self, limit: CapacityLimit, severity: Severity, text: String) {
        self.report(SymptomKind::Limit(limit), severity, text);
    }

    /// Lowers the errors of the selected kinds to `Severity::Untested`. Warnings rank lower still,
    /// and stay as they are.
    fn downgrade_to_untested(&mut self, is_selected: impl Fn(&SymptomKind) -> bool) {
        for symptom in &mut self.symptoms {
            if is_selected(&symptom.kind) {
                symptom.severity = symptom.severity.min(Severity::Untested);
            }
        }
    }

    /// Reports an out-of-memory kill, a failed save, or a kill that a sample predicts. Gives no
    /// verdict if Redis exited for a reason that the event does not explain.
    fn check_memory(&mut self, observation: &EventObservation, capacity: &Capacity) {
        if observation.is_oom_killed() {
            let text = format!(
                "Redis reported {} of data and {} of memory before the kill",
                format_size(capacity.data_bytes),
                format_size(capacity.peak_memory_bytes.unwrap_or(0))
            );
            self.report_limit(CapacityLimit::Memory, Severity::Error, text);
            return;
        }

        if capacity.save_failed {
            let text = "the save of a full Redis failed".into();
            self.report_limit(CapacityLimit::Save, Severity::Error, text);
            return;
        }

        let filled_memory = observation.event_fills(FilledResource::Memory);
        // An event that fills the disk or the data set may end Redis through a full volume or a
        // failing probe, and other checks judge that. In `memory-full`, the only expected exit is
        // the out-of-memory kill, which is handled above.
        let were_probes_run = !capacity.probes.is_empty();
        let is_exit_expected =
            !filled_memory && (were_probes_run || observation.ended_on_full_volume());
        if let Some((reason, code)) = &capacity.exit
            && !is_exit_expected
        {
            self.undecided = Some(format!(
                "Redis ended at another limit than its memory: {reason}, exit code {code}"
            ));
            return;
        }

        let loaded_only_sample = capacity.predicted_for_bytes.is_some();
        if filled_memory && loaded_only_sample {
            self.check_predicted_peak(capacity);
        }
    }

    /// Compares the memory limit with the peak that a sample predicts for the full data set.
    fn check_predicted_peak(&mut self, capacity: &Capacity) {
        let Some(limit) = capacity.memory_limit_bytes else { return };
        let peak = capacity.peak_memory_bytes.unwrap_or(0);

        // Without a `maxmemory` below the container's limit, nothing stops Redis before that limit.
        let is_kill_certain = capacity.maxmemory_bytes.is_none_or(|maxmemory| maxmemory >= limit);
        if is_kill_certain || peak > limit {
            let text = format!(
                "a sample of {} predicts a peak of {}",
                format_size(capacity.data_bytes),
                format_size(peak)
            );
            self.report_limit(CapacityLimit::Memory, error_or_warning(is_kill_certain), text);
        }
    }

    /// Reports a claim that is too small for the data, and a liveness probe that fails on a full
    /// volume.
    fn check_volume(&mut self, observation: &EventObservation, capacity: &Capacity) {
        // `disk-full` records the size of the claim, but a peak usage only if the data fitted.
        let data_fits = capacity.peak_disk_bytes.is_some();
        if !data_fits && let Some(claim_bytes) = capacity.claim_bytes {
            let text = format!(
                "the claim of {} was full with {} of data in Redis",
                format_size(claim_bytes),
                format_size(capacity.full_data_set_bytes())
            );
            self.report_limit(CapacityLimit::Claim, Severity::Error, text);
        }

        let liveness_failed =
            capacity.probe("liveness").is_some_and(|probe| probe.passes == Some(false));
        if observation.ended_on_full_volume() && liveness_failed {
            let text = "the liveness probe failed while the volume was full".into();
            self.report_limit(CapacityLimit::Liveness, Severity::Warning, text);
        }
    }

    /// Checks that the snapshot at shutdown fits into the grace period.
    fn check_final_save(&mut self, observation: &EventObservation, capacity: &Capacity) {
        // The snapshot matters only if its storage outlives the pod, and Redis has no append-only
        // file. That file has all writes, even if the snapshot is cut short.
        let depends_on_snapshot = observation.shards.first().is_some_and(|shard| {
            let storage_outlives_pod = shard.persistence.source.is_some();
            storage_outlives_pod && !shard.persistence.append_only
        });
        if !depends_on_snapshot {
            return;
        }
        let Some(cpu_ms) = capacity.save_cpu_ms else { return };
        let Some(grace_ms) = capacity.grace_ms else { return };

        let was_killed_while_saving = observation.faults.iter().any(|fault| fault.outlived_grace)
            && observation.logged(Logged::FinalSave).is_some();
        let is_clearly_too_slow = clearly_exceeds(cpu_ms, grace_ms);
        let clearly_fits = clearly_exceeds(grace_ms, cpu_ms);

        if was_killed_while_saving || !clearly_fits {
            // Only a prediction is an error here. If the full data set was loaded, a save that was
            // cut short shows as lost writes, which are reported separately.
            let has_no_replica = observation.before.view.replicas().next().is_none();
            let is_predicted = capacity.predicted_for_bytes.is_some();
            let severity = error_or_warning(is_clearly_too_slow && has_no_replica && is_predicted);
            let text = format!(
                "saving {} takes {} of CPU time, and the grace period is {}",
                format_size(capacity.full_data_set_bytes()),
                format_duration(cpu_ms),
                format_duration(grace_ms)
            );
            self.report_limit(CapacityLimit::GracePeriod, severity, text);
        }

        // A faster machine might have finished the save, so the lost writes prove nothing.
        if was_killed_while_saving && !is_clearly_too_slow {
            self.downgrade_to_untested(SymptomKind::is_loss);
        }
    }

    /// Reports a Service that sent writes to a Redis that was still loading its data.
    fn check_readiness_while_loading(
        &mut self,
        observation: &EventObservation,
        capacity: &Capacity,
    ) {
        if capacity.loading_replies > 0 && observation.route.service().is_some() {
            let text = format!(
                "{} writes through {} were answered with LOADING",
                capacity.loading_replies, observation.route
            );
            self.report_limit(CapacityLimit::Readiness, Severity::Warning, text);
        }
    }

    /// Checks that Redis loads its data before a startup or liveness probe restarts it.
    fn check_loading_time(&mut self, observation: &EventObservation, capacity: &Capacity) {
        let Some(probe) = capacity.probe_that_may_interrupt_loading() else { return };
        let cpu_ms = capacity.load_cpu_ms.unwrap_or(0);

        let kill_message = format!("failed {} probe", probe.kind);
        let was_killed_by_probe =
            observation.warnings.iter().any(|warning| warning.message.contains(&kill_message));
        let is_clearly_too_slow = clearly_exceeds(cpu_ms, probe.allows_ms);
        let clearly_fits = clearly_exceeds(probe.allows_ms, cpu_ms);

        if was_killed_by_probe || !clearly_fits {
            let loaded_only_sample = capacity.predicted_for_bytes.is_some();
            let fails_while_loading = probe.passes == Some(false);
            let is_kill_predicted =
                loaded_only_sample && is_clearly_too_slow && fails_while_loading;
            let severity = error_or_warning(was_killed_by_probe || is_kill_predicted);
            let text = format!(
                "loading {} takes {} of CPU time, and the {} probe allows {}",
                format_size(capacity.full_data_set_bytes()),
                format_duration(cpu_ms),
                probe.kind,
                format_duration(probe.allows_ms)
            );
            self.report_limit(CapacityLimit::LoadingTime, severity, text);
        }

        // A faster machine might have finished loading, so the kill and the failed recovery prove
        // nothing.
        if was_killed_by_probe && !is_clearly_too_slow {
            self.downgrade_to_untested(|kind| {
                matches!(
                    kind,
                    SymptomKind::NotRecovered(_) | SymptomKind::Limit(CapacityLimit::LoadingTime)
                )
            });
        }
    }

    /// Adds the writes made during the event to the totals. If any of them is lost, the outcome
    /// (`Fate`) of every pod becomes `Loses`, unless it is worse already.
    fn add_in_flight_writes(&mut self) {
        let Some(in_flight) = &self.in_flight else { return };
        self.acknowledged += in_flight.acknowledged;
        self.lost += in_flight.lost;

        if in_flight.lost > 0 {
            for fate in self.pods.values_mut() {
                *fate = Fate::Loses.max(*fate);
            }
        }
    }
}
