//! What a run has learned about starting a system's manifests: which starts fail for certain, and
//! which faults a copy has repaired.

use crate::{
    manifest::{ManifestSet, Place},
    rules,
    rules::Shift,
    targets::WithoutProgram,
    verdicts::{Cause, finding::Finding},
};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::sync::{Notify, watch};

/// A crash that the files do not explain may be a race. It is certain once so many starts ended
/// with it, and none succeeded.
const SAME_CRASHES: usize = 3;
/// Each repair can cost another start.
const MOST_REPAIRS: usize = 5;

/// What two starts must have in common to end alike.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StartKey {
    pub(crate) hashes: BTreeMap<String, String>,
    pub(crate) left_out: Vec<WithoutProgram>,
    pub(crate) redis: Option<usize>,
}

/// How a start failed.
#[derive(Clone, Debug, Default)]
pub(crate) struct FailedStart {
    /// The guarantee whose scenario saw it.
    pub(crate) guarantee: String,
    /// Empty if the failure has none.
    pub(crate) title: String,
    pub(crate) message: String,
    pub(crate) cause: Option<Cause>,
    pub(crate) places: Vec<Place>,
    pub(crate) findings: Vec<Finding>,
    /// The files show the fault, so no other start can do better.
    pub(crate) is_written: bool,
}

#[derive(Debug, Default)]
struct Tries {
    has_succeeded: bool,
    failed: Vec<FailedStart>,
}

impl Tries {
    fn certain_failure(&self) -> Option<&FailedStart> {
        let crash = |start: &FailedStart| start.cause.as_ref().map(|cause| cause.text.clone());
        let is_repeated = |start: &FailedStart| {
            start.cause.is_some()
                && self.failed.iter().filter(|other| crash(other) == crash(start)).count()
                    >= SAME_CRASHES
        };
        self.failed
            .iter()
            .find(|start| !self.has_succeeded && (start.is_written || is_repeated(start)))
    }
}

#[derive(Debug)]
struct Repair {
    finding: Finding,
    shifts: Vec<Shift>,
}

#[derive(Debug, Default)]
struct Repairs {
    are_allowed: bool,
    all: Vec<Repair>,
    /// How many of them scenarios use. It grows only while none runs, because some share a
    /// deployment.
    adopted: usize,
}

/// The starts of one system.
#[derive(Debug, Default)]
pub(crate) struct Starts {
    tries: watch::Sender<BTreeMap<StartKey, Tries>>,
    repairs: Mutex<Repairs>,
    repair_proposed: Notify,
    /// Errors that no scenario may report, because it failed by another fault. Each has the cause
    /// with which a scenario would report it.
    errors: Mutex<Vec<(Finding, Option<Cause>)>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Starts {
    pub(crate) fn record_success(&self, key: StartKey) {
        self.tries.send_modify(|tries| tries.entry(key).or_default().has_succeeded = true);
    }

    pub(crate) fn record_failure(&self, key: StartKey, failed: FailedStart) {
        self.tries.send_modify(|tries| tries.entry(key).or_default().failed.push(failed));
    }

    /// Returns once it is certain that such a start fails, which may be never.
    pub(crate) async fn certain_failure(&self, key: &StartKey) -> FailedStart {
        let mut tries = self.tries.subscribe();
        loop {
            let known =
                tries.borrow_and_update().get(key).and_then(Tries::certain_failure).cloned();
            if let Some(failed) = known {
                return failed;
            }
            if tries.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    pub(crate) fn record_error(&self, finding: Finding, cause: Option<Cause>) {
        let finding = Finding {
            place: finding.place.clone().map(|place| self.original_place(place)),
            ..finding
        };
        lock(&self.errors).push((finding, cause));
    }

    pub(crate) fn errors(&self) -> Vec<(Finding, Option<Cause>)> {
        lock(&self.errors).clone()
    }

    /// The caller must report each of [`Self::repaired_faults`] as an error.
    pub(crate) fn allow_repairs(&self) {
        lock(&self.repairs).are_allowed = true;
    }

    /// Keeps the repair of this finding for the next round, if its rule knows one that fits the
    /// manifests.
    pub(crate) fn propose_repair(&self, manifests: &Arc<ManifestSet>, finding: &Finding) {
        let finding = Finding {
            place: finding.place.clone().map(|place| self.original_place(place)),
            ..finding.clone()
        };
        let mut repairs = lock(&self.repairs);
        // A repair that has not helped may have moved the finding to another line.
        let advice = |finding: &Finding| finding.fix.as_ref().map(|fix| fix.text.clone());
        let is_same = |known: &Finding| {
            known.has_cause_of(&finding)
                && (known.place == finding.place || advice(known) == advice(&finding))
        };
        let is_known = repairs.all.iter().any(|known| is_same(&known.finding));
        if !repairs.are_allowed || is_known || repairs.all.len() >= MOST_REPAIRS {
            return;
        }
        let before = with_repairs(Arc::clone(manifests), &repairs.all);
        if let Some(after) = rules::repaired(&before, &finding) {
            repairs.all.push(Repair { finding, shifts: Shift::between(&before, &after) });
            self.repair_proposed.notify_waiters();
        }
    }

    /// Whether the next round gets another copy than this one.
    pub(crate) fn has_new_repairs(&self) -> bool {
        let repairs = lock(&self.repairs);
        repairs.all.len() > repairs.adopted
    }

    /// Returns once that is so, which may be never.
    pub(crate) async fn new_repair(&self) {
        let proposed = self.repair_proposed.notified();
        if !self.has_new_repairs() {
            proposed.await;
        }
    }

    /// Call it between two rounds.
    pub(crate) fn adopt_repairs(&self) {
        let mut repairs = lock(&self.repairs);
        repairs.adopted = repairs.all.len();
    }

    /// The set with the adopted repairs that fit it.
    pub(crate) fn repaired(&self, set: Arc<ManifestSet>) -> Arc<ManifestSet> {
        let repairs = lock(&self.repairs);
        with_repairs(set, &repairs.all[..repairs.adopted])
    }

    /// The faults that the copy of this round does not have.
    pub(crate) fn repaired_faults(&self) -> Vec<Finding> {
        let repairs = lock(&self.repairs);
        repairs.all[..repairs.adopted].iter().map(|repair| repair.finding.clone()).collect()
    }

    /// Those of them that made an earlier start crash in this way.
    pub(crate) fn repaired_faults_behind(&self, crash: &Cause) -> Vec<Finding> {
        let mut faults = self.repaired_faults();
        let tries = self.tries.borrow();
        let is_alike = |start: &&FailedStart| {
            start.cause.as_ref().is_some_and(|cause| cause.text == crash.text)
        };
        let causes = tries
            .values()
            .flat_map(|tries| &tries.failed)
            .filter(is_alike)
            .flat_map(|start| &start.findings);
        faults.retain(|fault| causes.clone().any(|cause| cause.has_cause_of(fault)));
        faults
    }

    /// The line in the user's files, for one of this round's copy.
    pub(crate) fn original_place(&self, place: Place) -> Place {
        let repairs = lock(&self.repairs);
        repairs.all[..repairs.adopted]
            .iter()
            .rev()
            .flat_map(|repair| &repair.shifts)
            .fold(place, |place, shift| shift.undo(place))
    }
}

fn with_repairs(set: Arc<ManifestSet>, repairs: &[Repair]) -> Arc<ManifestSet> {
    repairs
        .iter()
        .fold(set, |set, repair| rules::repaired(&set, &repair.finding).map_or(set, Arc::new))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::{Index, Roles, applications::Applications};
    use futures::FutureExt as _;
    use rstest::rstest;

    fn crash(text: &str) -> FailedStart {
        FailedStart {
            cause: Some(Cause { text: text.into(), ..Cause::default() }),
            ..FailedStart::default()
        }
    }

    fn written() -> FailedStart {
        FailedStart { is_written: true, ..crash("a") }
    }

    #[rstest]
    #[case::the_files_show_it(vec![written()], false, true)]
    #[case::two_crashes_may_be_a_race(vec![crash("a"), crash("a")], false, false)]
    #[case::three_alike(vec![crash("a"), crash("a"), crash("a")], false, true)]
    #[case::three_that_differ(vec![crash("a"), crash("b"), crash("a")], false, false)]
    #[case::timeouts(vec![FailedStart::default(); 5], false, false)]
    #[case::it_has_started_before(vec![written(), crash("a"), crash("a")], true, false)]
    fn only_a_certain_failure_is_passed_on(
        #[case] failed: Vec<FailedStart>,
        #[case] has_started: bool,
        #[case] is_certain: bool,
    ) {
        let (starts, key) = (Starts::default(), StartKey::default());
        if has_started {
            starts.record_success(key.clone());
        }
        for start in failed {
            starts.record_failure(key.clone(), start);
        }
        assert_eq!(starts.certain_failure(&key).now_or_never().is_some(), is_certain);
    }

    #[test]
    fn a_start_that_waits_gets_the_failure_of_the_same_manifests_only() {
        let (starts, key) = (Starts::default(), StartKey::default());
        let mut waiting = Box::pin(starts.certain_failure(&key));
        starts.record_failure(StartKey { redis: Some(1), ..key.clone() }, written());
        assert!(waiting.as_mut().now_or_never().is_none());
        starts.record_failure(key.clone(), written());
        assert!(waiting.now_or_never().is_some());
    }

    const UNRESOLVED: &str = "\
apiVersion: v1
kind: ConfigMap
metadata: {name: conf}
data:
  sentinel.conf: |
    sentinel monitor m redis-0.redis 6379 2
    sentinel parallel-syncs other 1
---
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: redis}
spec:
  replicas: 3
  template:
    spec:
      containers:
      - {name: redis, image: 'redis:7'}
      - name: sentinel
        image: redis:7
        command: [sh, -c, 'cp /conf/sentinel.conf /tmp/s.conf; exec redis-sentinel /tmp/s.conf']
        volumeMounts: [{name: conf, mountPath: /conf}]
      volumes: [{name: conf, configMap: {name: conf}}]
";

    fn predicted(set: &ManifestSet, id: &str) -> Option<Finding> {
        let applications = Applications::of_set(set);
        let findings = rules::check(&Index::of(set), &Roles::of(set), |redis| {
            applications.usage(redis, None, false)
        });
        findings.into_iter().find(|finding| finding.id == id)
    }

    #[test]
    fn the_copy_changes_between_rounds_and_its_findings_name_the_original_lines() {
        let set = Arc::new(ManifestSet::parse(UNRESOLVED, "redis.yaml").expect("manifests"));
        let (starts, fault) =
            (Starts::default(), predicted(&set, "sentinel-cannot-resolve").expect("a finding"));
        starts.propose_repair(&set, &fault);
        assert!(!starts.has_new_repairs(), "gate and fix test the manifests as they are");
        starts.allow_repairs();
        let mut other_start = Box::pin(starts.new_repair());
        assert!(other_start.as_mut().now_or_never().is_none());
        starts.propose_repair(&set, &fault);
        assert!(other_start.now_or_never().is_some());
        assert!(starts.has_new_repairs() && Arc::ptr_eq(&starts.repaired(Arc::clone(&set)), &set));

        starts.adopt_repairs();
        starts.propose_repair(
            &set,
            &Finding {
                place: fault.place.clone().map(|place| Place { line: 1, ..place }),
                ..fault.clone()
            },
        );
        assert!(!starts.has_new_repairs(), "the same change is tried once");
        let copy = starts.repaired(Arc::clone(&set));
        assert_eq!(predicted(&copy, &fault.id), None);
        let next = predicted(&copy, "sentinel-setting-refused")
            .and_then(|finding| finding.place)
            .expect("a line");
        assert_eq!(
            (next.line, starts.original_place(next).to_string()),
            (8, "redis.yaml:7".into())
        );
    }
}
