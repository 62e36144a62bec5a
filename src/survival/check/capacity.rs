//! Judges the events at a limit. A verdict that depends on speed needs a clear margin in CPU time.

use crate::survival::{
    Capacity, WhenFull,
    capacity::{size, time},
    events::Fills,
    observation::Observation,
    result::{Checked, Fate, Limit, Severity, SymptomKind},
    view::View,
    wordings::Logged,
};

/// Whether `needed` exceeds `allowed` even on a machine that is half as fast again.
fn clearly_exceeds(needed: u64, allowed: u64) -> bool {
    needed.saturating_mul(2) >= allowed.saturating_mul(3)
}

impl Observation {
    /// A line of any log with this meaning.
    pub(crate) fn logged(&self, meaning: Logged) -> Option<&str> {
        self.logs.iter().find_map(|log| log.find(meaning))
    }

    /// Whether the kernel killed a Redis, or only its saving child, during an event at a limit.
    pub(crate) fn is_oom_killed(&self) -> bool {
        let has_kill = |view: &View| {
            view.members.iter().any(|member| {
                !member.is_sentinel
                    && member.last_exit.as_ref().is_some_and(|(reason, _)| reason == "OOMKilled")
            })
        };
        self.capacity.as_ref().is_some_and(|capacity| {
            capacity.is_oom_killed()
                || capacity.save_failed && self.logged(Logged::ChildKilled).is_some()
                || self.after.as_ref().is_some_and(|after| has_kill(&after.view))
                    && !has_kill(&self.before.view)
        })
    }

    /// Whether Redis ended while its volume was full.
    pub(crate) fn ended_on_full_volume(&self) -> bool {
        self.filled(Fills::Volume)
            && self.capacity.as_ref().is_some_and(|capacity| capacity.exit.is_some())
    }

    /// The setting that accepts any loss at this event.
    pub(super) fn setting_that_drops_data(&self) -> Option<String> {
        let (capacity, config) = (self.capacity.as_ref()?, &self.shards.first()?.config);
        let setting = |name: &str, default| {
            format!("{name} {}", config.get(name).map_or(default, String::as_str))
                .trim_end()
                .to_owned()
        };
        if capacity.when_full == Some(WhenFull::Evicts) {
            return Some(setting("maxmemory-policy", ""));
        }
        let appendfsync = setting("appendfsync", "everysec");
        (self.ended_on_full_volume() && appendfsync != "appendfsync always")
            .then(|| format!("{appendfsync} on a full volume"))
    }
}

impl Checked {
    pub(super) fn capacity(&mut self, observation: &Observation, capacity: &Capacity) {
        self.memory(observation, capacity);
        let data = size(capacity.full_bytes());
        if let (Some(claim), None) = (capacity.claim_bytes, capacity.peak_disk_bytes) {
            self.report(
                SymptomKind::Limit(Limit::Claim),
                true,
                format!("the claim of {} was full with {data} of data in Redis", size(claim)),
            );
        }
        if observation.ended_on_full_volume()
            && capacity.probe("liveness").is_some_and(|probe| probe.passes == Some(false))
        {
            self.report(
                SymptomKind::Limit(Limit::Liveness),
                false,
                "the liveness probe failed while the volume was full".into(),
            );
        }
        self.final_save(observation, capacity, &data);
        self.loading(observation, capacity, &data);
        if let Some(writes) = self.in_flight.clone() {
            (self.acknowledged, self.lost) =
                (self.acknowledged + writes.acknowledged, self.lost + writes.lost);
            if writes.lost > 0 {
                self.pods.values_mut().for_each(|fate| *fate = Fate::Loses.max(*fate));
            }
        }
    }

    fn memory(&mut self, observation: &Observation, capacity: &Capacity) {
        let (limit, peak) = (
            capacity.memory_limit_bytes.unwrap_or(u64::MAX),
            capacity.peak_memory_bytes.unwrap_or(0),
        );
        let is_of_memory = observation.filled(Fills::Memory);
        if observation.is_oom_killed() {
            let text = format!(
                "Redis reported {} of data and {} of memory before the kill",
                size(capacity.data_bytes),
                size(peak)
            );
            self.report(SymptomKind::Limit(Limit::Memory), true, text);
        } else if capacity.save_failed {
            self.report(
                SymptomKind::Limit(Limit::Save),
                true,
                "the save of a full Redis failed".into(),
            );
        } else if let Some((reason, code)) = capacity.exit.as_ref().filter(|_| {
            is_of_memory || capacity.probes.is_empty() && !observation.ended_on_full_volume()
        }) {
            self.undecided = Some(format!(
                "Redis ended at another limit than its memory: {reason}, exit code {code}"
            ));
        } else if is_of_memory
            && capacity.predicted_for_bytes.is_some()
            && capacity.memory_limit_bytes.is_some()
        {
            let is_certain = capacity.maxmemory_bytes.is_none_or(|maxmemory| maxmemory >= limit);
            if is_certain || peak > limit {
                let text = format!(
                    "a sample of {} predicts a peak of {}",
                    size(capacity.data_bytes),
                    size(peak)
                );
                self.report(SymptomKind::Limit(Limit::Memory), is_certain, text);
            }
        }
    }

    /// Turns the errors that `is_meant` picks into "untested".
    fn doubt(&mut self, is_meant: impl Fn(&SymptomKind) -> bool) {
        for symptom in self.symptoms.iter_mut().filter(|symptom| is_meant(&symptom.kind)) {
            symptom.severity = symptom.severity.min(Severity::Untested);
        }
    }

    fn final_save(&mut self, observation: &Observation, capacity: &Capacity, data: &str) {
        // The append-only file has all writes, even if the snapshot is cut short.
        let depends_on_it = observation.shards.first().is_some_and(|shard| {
            !shard.persistence.append_only && shard.persistence.source.is_some()
        });
        let Some((cpu_ms, grace_ms)) =
            capacity.save_cpu_ms.zip(capacity.grace_ms).filter(|_| depends_on_it)
        else {
            return;
        };
        let was_killed = observation.faults.iter().any(|fault| fault.outlived_grace)
            && observation.logged(Logged::FinalSave).is_some();
        let is_clear = clearly_exceeds(cpu_ms, grace_ms);
        if was_killed || !clearly_exceeds(grace_ms, cpu_ms) {
            let is_alone = observation.before.view.replicas().next().is_none();
            let text = format!(
                "saving {data} takes {} of CPU time, and the grace period is {}",
                time(cpu_ms),
                time(grace_ms)
            );
            self.report(
                SymptomKind::Limit(Limit::GracePeriod),
                is_clear && is_alone && capacity.predicted_for_bytes.is_some(),
                text,
            );
        }
        if was_killed && !is_clear {
            self.doubt(|kind| {
                matches!(kind, SymptomKind::Lost { .. } | SymptomKind::LostInFlight { .. })
            });
        }
    }

    fn loading(&mut self, observation: &Observation, capacity: &Capacity, data: &str) {
        if !observation.filled(Fills::DataSet) {
            return;
        }
        if capacity.loading_replies > 0 && observation.route.service().is_some() {
            let text = format!(
                "{} writes through {} were answered with LOADING",
                capacity.loading_replies, observation.route
            );
            self.report(SymptomKind::Limit(Limit::Readiness), false, text);
        }
        let Some(probe) = capacity.probe_against_loading() else { return };
        let was_killed = observation
            .warnings
            .iter()
            .any(|warning| warning.message.contains(&format!("failed {} probe", probe.kind)));
        let (cpu_ms, allows_ms) = (capacity.load_cpu_ms.unwrap_or(0), probe.allows_ms);
        let is_clear = clearly_exceeds(cpu_ms, allows_ms);
        if was_killed || !clearly_exceeds(allows_ms, cpu_ms) {
            let is_predicted =
                capacity.predicted_for_bytes.is_some() && is_clear && probe.passes == Some(false);
            let text = format!(
                "loading {data} takes {} of CPU time, and the {} probe allows {}",
                time(cpu_ms),
                probe.kind,
                time(allows_ms)
            );
            self.report(SymptomKind::Limit(Limit::LoadingTime), was_killed || is_predicted, text);
        }
        if was_killed && !is_clear {
            self.doubt(|kind| {
                matches!(
                    kind,
                    SymptomKind::NotRecovered(_) | SymptomKind::Limit(Limit::LoadingTime)
                )
            });
        }
    }
}
