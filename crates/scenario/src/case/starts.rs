//! Records the attempts of a run to start the manifests of one system.
//!
//! Once a start is certain to fail, other scenarios need not wait for their own start to fail too.
//! A rule may explain the failure with a [`Finding`], and know a repair. The scenarios then run
//! again, in a further *round*, on a repaired copy of the manifests.

use redis_conformance_manifest::{ManifestSet, Place};
use redis_conformance_rules as rules;
use redis_conformance_rules::LineShift;
use redis_conformance_target::WithoutProgram;
use redis_conformance_verdicts::{Cause, finding::Finding};
use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};
use tokio::sync::{Notify, watch};

/// A crash that the files do not explain may be a race. It is certain once this many starts have
/// ended with it, and none has succeeded.
const CRASHES_UNTIL_CERTAIN: usize = 3;
/// Repairs are limited because each can cost another start.
const MAX_REPAIRS: usize = 5;

/// Identifies what is started. Starts with the same key are expected to end alike.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct StartKey {
    /// The hash of each object of the manifests, by its key.
    pub(crate) hashes: BTreeMap<String, String>,
    /// The containers that were left out because there is no program to run in them.
    pub(crate) left_out: Vec<WithoutProgram>,
    /// The index of the Redis that is started, if the manifests have several.
    pub(crate) redis: Option<usize>,
}

/// How a start failed.
#[derive(Clone, Debug, Default)]
pub(crate) struct FailedStart {
    /// The id of the guarantee whose scenario saw the failure.
    pub(crate) guarantee: String,
    /// Empty if the failure has no title.
    pub(crate) title: String,
    pub(crate) message: String,
    pub(crate) cause: Option<Cause>,
    /// The locations in the manifests that the failure points to.
    pub(crate) places: Vec<Place>,
    pub(crate) findings: Vec<Finding>,
    /// Whether the files show the fault, so that no other start can do better.
    pub(crate) is_visible_in_files: bool,
}

impl FailedStart {
    fn has_cause(&self, crash: &Cause) -> bool {
        self.cause.as_ref().is_some_and(|cause| cause.text == crash.text)
    }
}

/// The outcomes of all starts with the same key.
#[derive(Debug, Default)]
struct StartAttempts {
    has_succeeded: bool,
    failed: Vec<FailedStart>,
}

impl StartAttempts {
    /// Returns a failure that every further start would repeat, if one is known.
    fn certain_failure(&self) -> Option<&FailedStart> {
        if self.has_succeeded {
            return None;
        }
        self.failed.iter().find(|start| start.is_visible_in_files || self.is_repeated(start))
    }

    /// Whether [`CRASHES_UNTIL_CERTAIN`] starts have ended with the same crash as this one.
    fn is_repeated(&self, start: &FailedStart) -> bool {
        let Some(crash) = &start.cause else { return false };
        let same_crashes = self.failed.iter().filter(|other| other.has_cause(crash)).count();
        same_crashes >= CRASHES_UNTIL_CERTAIN
    }
}

#[derive(Debug)]
struct ProposedRepair {
    /// The fault that is repaired.
    finding: Finding,
    /// How the repair moves the lines of the files.
    shifts: Vec<LineShift>,
}

#[derive(Debug, Default)]
struct RepairHistory {
    are_allowed: bool,
    proposed: Vec<ProposedRepair>,
    /// How many of the proposed repairs are *adopted*, which means that scenarios use them. The
    /// number grows only while no scenario runs, because some scenarios share a deployment.
    adopted_count: usize,
}

impl RepairHistory {
    fn adopted(&self) -> &[ProposedRepair] {
        &self.proposed[..self.adopted_count]
    }
}

/// The starts of one system, and the repairs that they led to.
#[derive(Debug, Default)]
pub(crate) struct StartHistory {
    /// The outcomes so far. They are in a channel, so that a scenario can wait for the next one.
    attempts: watch::Sender<BTreeMap<StartKey, StartAttempts>>,
    repairs: Mutex<RepairHistory>,
    repair_proposed: Notify,
    /// Errors in the manifests that were noticed in passing, such as a container that crash-loops.
    /// The report could miss them if the scenarios fail for another reason. Each is paired with the
    /// [`Cause`] that a scenario would give if it failed for this error.
    errors: Mutex<Vec<(Finding, Option<Cause>)>>,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl StartHistory {
    pub(crate) fn record_success(&self, key: StartKey) {
        self.attempts.send_modify(|attempts| attempts.entry(key).or_default().has_succeeded = true);
    }

    pub(crate) fn record_failure(&self, key: StartKey, failed: FailedStart) {
        self.attempts.send_modify(|attempts| attempts.entry(key).or_default().failed.push(failed));
    }

    /// Waits until a start with this key is certain to fail, which may be never.
    pub(crate) async fn wait_for_certain_failure(&self, key: &StartKey) -> FailedStart {
        let mut attempts = self.attempts.subscribe();
        loop {
            let failure = attempts
                .borrow_and_update()
                .get(key)
                .and_then(StartAttempts::certain_failure)
                .cloned();
            if let Some(failure) = failure {
                return failure;
            }
            // A closed channel brings no further outcome, so the failure never becomes certain.
            if attempts.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    pub(crate) fn record_error(&self, finding: Finding, cause: Option<Cause>) {
        let finding = self.with_original_place(finding);
        lock(&self.errors).push((finding, cause));
    }

    pub(crate) fn errors(&self) -> Vec<(Finding, Option<Cause>)> {
        lock(&self.errors).clone()
    }

    /// Turns repairs on. The caller must report each of [`Self::repaired_faults`] as an error.
    pub(crate) fn allow_repairs(&self) {
        lock(&self.repairs).are_allowed = true;
    }

    /// Keeps the repair of this finding for the next round, if its rule knows one that fits the
    /// manifests.
    pub(crate) fn propose_repair(&self, manifests: &Arc<ManifestSet>, finding: &Finding) {
        let finding = self.with_original_place(finding.clone());

        let mut repairs = lock(&self.repairs);
        let is_known = repairs.proposed.iter().any(|known| is_same_fault(&known.finding, &finding));
        let is_at_limit = repairs.proposed.len() >= MAX_REPAIRS;
        if !repairs.are_allowed || is_known || is_at_limit {
            return;
        }

        // Try the new repair on top of the earlier ones, as the next round will apply them.
        let before = with_repairs(Arc::clone(manifests), &repairs.proposed);
        if let Some(after) = rules::apply_repair_to_copy(&before, &finding) {
            let shifts = LineShift::between(&before, &after);
            repairs.proposed.push(ProposedRepair { finding, shifts });
            self.repair_proposed.notify_waiters();
        }
    }

    /// Whether repairs were proposed that the current round does not use yet.
    pub(crate) fn has_new_repairs(&self) -> bool {
        let repairs = lock(&self.repairs);
        repairs.proposed.len() > repairs.adopted_count
    }

    /// Waits until [`Self::has_new_repairs`] is true, which may be never.
    pub(crate) async fn wait_for_new_repair(&self) {
        // Listen before checking, or a repair that is proposed in between would be missed.
        let proposed = self.repair_proposed.notified();
        if !self.has_new_repairs() {
            proposed.await;
        }
    }

    /// Makes scenarios use all proposed repairs. Call it between two rounds.
    pub(crate) fn adopt_repairs(&self) {
        let mut repairs = lock(&self.repairs);
        repairs.adopted_count = repairs.proposed.len();
    }

    /// Returns the manifests with each adopted repair that can be applied to them.
    pub(crate) fn repaired(&self, set: Arc<ManifestSet>) -> Arc<ManifestSet> {
        let repairs = lock(&self.repairs);
        with_repairs(set, repairs.adopted())
    }

    /// Returns the faults that are repaired in the copy of this round.
    pub(crate) fn repaired_faults(&self) -> Vec<Finding> {
        let repairs = lock(&self.repairs);
        repairs.adopted().iter().map(|repair| repair.finding.clone()).collect()
    }

    /// Returns the repaired faults that made an earlier start end with this crash.
    pub(crate) fn repaired_faults_causing(&self, crash: &Cause) -> Vec<Finding> {
        let mut faults = self.repaired_faults();

        let attempts = self.attempts.borrow();
        let crash_findings: Vec<&Finding> = attempts
            .values()
            .flat_map(|attempts| &attempts.failed)
            .filter(|start| start.has_cause(crash))
            .flat_map(|start| &start.findings)
            .collect();

        faults.retain(|fault| crash_findings.iter().any(|finding| finding.has_cause_of(fault)));
        faults
    }

    /// Maps a location in the copy of this round back to the user's files. For example, if a repair
    /// has inserted a line, the later lines of that file move up by one again. The last repair is
    /// undone first.
    pub(crate) fn original_place(&self, mut place: Place) -> Place {
        let repairs = lock(&self.repairs);
        for repair in repairs.adopted().iter().rev() {
            for shift in &repair.shifts {
                place = shift.undo(place);
            }
        }
        place
    }

    fn with_original_place(&self, mut finding: Finding) -> Finding {
        finding.place = finding.place.map(|place| self.original_place(place));
        finding
    }
}

/// Whether the same rule found both in the same object, and they have the same location or the same
/// advice.
fn is_same_fault(earlier: &Finding, new: &Finding) -> bool {
    // A repair may fail to help, and only move the finding to another line. The equal advice then
    // shows that it is the same fault, which must not be repaired twice.
    let advice = |finding: &Finding| finding.fix.as_ref().map(|fix| fix.text.clone());
    earlier.has_cause_of(new) && (earlier.place == new.place || advice(earlier) == advice(new))
}

/// Applies the repairs in their order, and skips those that do not fit.
fn with_repairs(mut set: Arc<ManifestSet>, repairs: &[ProposedRepair]) -> Arc<ManifestSet> {
    for repair in repairs {
        if let Some(repaired) = rules::apply_repair_to_copy(&set, &repair.finding) {
            set = Arc::new(repaired);
        }
    }
    set
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use redis_conformance_manifest::{ObjectIndex, Roles, applications::ApplicationAnalysis};
    use rstest::rstest;

    fn crash(text: &str) -> FailedStart {
        FailedStart {
            cause: Some(Cause { text: text.into(), ..Cause::default() }),
            ..FailedStart::default()
        }
    }

    fn written() -> FailedStart {
        FailedStart { is_visible_in_files: true, ..crash("a") }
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
        let (starts, key) = (StartHistory::default(), StartKey::default());
        if has_started {
            starts.record_success(key.clone());
        }
        for start in failed {
            starts.record_failure(key.clone(), start);
        }
        assert_eq!(starts.wait_for_certain_failure(&key).now_or_never().is_some(), is_certain);
    }

    #[test]
    fn a_start_that_waits_gets_the_failure_of_the_same_manifests_only() {
        let (starts, key) = (StartHistory::default(), StartKey::default());
        let mut waiting = Box::pin(starts.wait_for_certain_failure(&key));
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
        let applications = ApplicationAnalysis::from_set(set);
        let findings = rules::check(&ObjectIndex::new(set), &Roles::of(set), |redis| {
            applications.usage(redis, None, false)
        });
        findings.into_iter().find(|finding| finding.id == id)
    }

    #[test]
    fn the_copy_changes_between_rounds_and_its_findings_name_the_original_lines() {
        let set = Arc::new(ManifestSet::parse(UNRESOLVED, "redis.yaml").expect("manifests"));
        let (starts, fault) = (
            StartHistory::default(),
            predicted(&set, "sentinel-cannot-resolve").expect("a finding"),
        );
        starts.propose_repair(&set, &fault);
        assert!(!starts.has_new_repairs(), "gate and fix test the manifests as they are");
        starts.allow_repairs();
        let mut other_start = Box::pin(starts.wait_for_new_repair());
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
