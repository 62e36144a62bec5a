//! Finds what each step did to the deployment, and how far later steps have checked it.

use super::entry::{Entry, Fact, Impact, WorkloadEffect};
use redis_conformance_manifest::ObjectKey;
use std::{collections::BTreeMap, rc::Rc, time::Instant};

/// The effect of one step, whichever kind of step it was.
#[derive(Debug, Default)]
pub struct StepEffect {
    /// When its fault took effect.
    pub began: Option<Instant>,
    /// When a step healed that fault.
    pub healed: Option<Instant>,
    pub impact: Impact,
    /// Empty if the pods were not watched during the step.
    pub workloads: Rc<BTreeMap<ObjectKey, WorkloadEffect>>,
    /// Whether the step ended an earlier fault.
    pub is_healing: bool,
    /// The index of the first `Then` step after the fault.
    pub first_check: Option<usize>,
    /// Whether a step has checked the recovery from the fault against a time limit.
    pub is_timed: bool,
    /// Whether a step has done so for the faults that this step injected before its last one.
    pub are_earlier_faults_timed: bool,
    /// When each of those began, and the number of entries that may show its recovery. That is 0
    /// if the step did not wait for it.
    pub(super) earlier_faults: Vec<(Instant, usize)>,
    /// The end of the last check that held the time since the fault to a limit of its own.
    bounded_until: Option<Instant>,
}

impl StepEffect {
    /// Returns the moment from which recovery counts: the fault or its healing, whichever is later.
    pub fn recovery_start(&self) -> Option<Instant> {
        self.healed.max(self.began)
    }

    /// Returns where the part of the outage begins that no check has bounded yet, and the name of
    /// that moment in a message.
    pub fn unbounded_since(&self) -> Option<(Instant, &'static str)> {
        let moments = [
            (self.began, "the fault"),
            (self.healed, "the healing of the fault"),
            (self.bounded_until, "the end of the last check with a time limit"),
        ];
        moments.into_iter().filter_map(|(at, name)| Some((at?, name))).max_by_key(|(at, _)| *at)
    }

    pub fn concerns_redis(&self) -> bool {
        self.impact != Impact::None
    }

    /// Whether the step hit Redis, injected a fault into an application, or ended any process.
    pub fn has_hit_anything(&self) -> bool {
        // A fault that began without any effect on Redis was aimed at an application.
        let hit_application = self.began.is_some() && !self.concerns_redis();
        let has_ended_process = self.workloads.values().any(|workload| workload.has_lost_process);
        self.impact == Impact::Hit || hit_application || has_ended_process
    }

    /// Applies an entry of the step itself. `index` is its place in the log.
    fn apply_own(&mut self, index: usize, entry: &Entry) {
        match &entry.fact {
            Fact::Injecting => self.earlier_faults.extend(self.recovery_start().zip(Some(index))),
            Fact::Injected(_) => (self.began, self.impact) = (Some(entry.at), Impact::Hit),
            Fact::Affected(impact) => (self.began, self.impact) = (Some(entry.at), *impact),
            Fact::Began(_) => self.began = Some(entry.at),
            Fact::Workloads(workloads) => self.workloads = Rc::clone(workloads),
            Fact::Healing(_) | Fact::Healed | Fact::Restored => self.is_healing = true,
            _ => {}
        }
    }

    /// Applies an entry that was added while this was the last step with an effect on Redis.
    fn apply_later(&mut self, entry: &Entry) {
        match entry.fact {
            // The recovery counts from the healing now, so earlier checks of it are void.
            Fact::Healed | Fact::Restored => {
                (self.healed, self.is_timed, self.first_check) = (Some(entry.at), false, None);
            }
            Fact::Checked => self.first_check = self.first_check.or(Some(entry.step)),
            Fact::Timed => self.is_timed = true,
            Fact::EarlierTimed => self.are_earlier_faults_timed = true,
            Fact::Bounded => self.bounded_until = self.bounded_until.max(Some(entry.at)),
            _ => {}
        }
    }
}

/// Returns the effect of each step that has an entry, by its index.
pub(super) fn by_step(entries: &[Entry]) -> BTreeMap<usize, StepEffect> {
    let mut effects: BTreeMap<usize, StepEffect> = BTreeMap::new();
    let mut unpublished_fault = None;
    for (index, entry) in entries.iter().enumerate() {
        // Most entries are polls.
        if matches!(entry.fact, Fact::Polled(_)) {
            continue;
        }

        let effect = effects.entry(entry.step).or_default();
        effect.apply_own(index, entry);
        match entry.fact {
            // An event injects its faults in one go, and times no recovery between them.
            Fact::Injected(_) => {
                effect.earlier_faults.extend(unpublished_fault.replace(entry.at).zip(Some(0)));
            }
            Fact::Published => unpublished_fault = None,
            _ => {}
        }
        if let Some(last) = effects.values_mut().rfind(|effect| effect.concerns_redis()) {
            last.apply_later(entry);
        }
    }
    effects
}
