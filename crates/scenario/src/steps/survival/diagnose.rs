//! Adds findings to the failure of a violated guarantee, by the rules that `verify PATH` uses.
//!
//! The *survival engine* ([`SurvivalRun`]) writes data, injects faults and records what it sees in
//! an *observation*. A step describes what went wrong as *symptoms*, such as lost writes. The rules
//! match the symptoms against the manifests and the observation. Each cause that they name is a
//! [`Finding`], with its line and its fix.

use super::{judge::skip_if_tool_is_missing, values};
use crate::steps::{Circumstance, Failure, StepResult, World, blame, survival::judge};
use redis_conformance_manifest::ObjectIndex;
use redis_conformance_observation::{
    check::{MACHINE_STALLED, check},
    observation::{EventObservation, InjectedFault, ReadBack, SettledState, WriteOutcome},
    result::{Severity, Symptom, SymptomKind},
    view::{HealthView, Member},
};
use redis_conformance_rules as rules;
use redis_conformance_rules::{ManifestFacts, ObservationDiagnosis};
use redis_conformance_survival::run::{SurvivalPlan, SurvivalRun, event, scenario};
use redis_conformance_verdicts::finding::Finding;

/// Makes the failure of a wait inconclusive if this machine stalled during the run.
pub(in crate::steps) fn unless_stalled(run: &SurvivalRun, failure: Failure) -> Failure {
    failure.inconclusive_if_stalled(
        event::evidence_of_stall(run).map(|stall| format!("{MACHINE_STALLED} ({stall})")),
    )
}

/// Whether a Redis without replicas lost writes that were made before the fault, in a scenario
/// whose only writes come from clients that keep writing. All their writes count as made during the
/// event, even those that were acknowledged long before the fault.
fn has_lost_writes_from_before_fault(observation: &EventObservation, shard: usize) -> bool {
    let shard = &observation.shards[shard];
    let has_test_data_from_before_event = shard.acknowledged != 0;
    if has_replicas_at_start(observation) || has_test_data_from_before_event {
        return false;
    }

    let fault_ms = observation.faults.first().map_or(0, |fault| fault.at_ms);
    shard
        .writes
        .iter()
        .any(|writes| matches!(writes.outcome, WriteOutcome::Lost) && writes.from_ms < fault_ms)
}

fn has_replicas_at_start(observation: &EventObservation) -> bool {
    observation.before.view.replicas().next().is_some()
}

impl World {
    /// Adds the findings for these symptoms to a violation. Other failures are returned unchanged.
    pub(super) async fn with_findings(
        &mut self,
        run: &SurvivalRun,
        failure: Failure,
        symptoms: Vec<Symptom>,
    ) -> Failure {
        if !failure.is_violation() {
            return failure;
        }
        // An `Err` means that the manifests are not at fault, or that the diagnosis has failed.
        // That failure then replaces the violation.
        let diagnosed = Box::pin(try_findings(self, run, failure, symptoms)).await;
        diagnosed.unwrap_or_else(|replacement| replacement)
    }

    /// Runs the rules on the symptoms. If the manifests come from a Helm chart, the findings point
    /// at the chart's values, which is where the user can fix them.
    pub(super) async fn diagnose(
        &self,
        plan: &SurvivalPlan,
        observation: &EventObservation,
        symptoms: &[Symptom],
    ) -> ObservationDiagnosis {
        let index = ObjectIndex::new(&plan.set);
        let facts = ManifestFacts::new(&index, &plan.roles, &plan.redis, &plan.usage);
        let mut diagnosis = rules::diagnose(&facts, observation, symptoms);
        // Add what the rules predict for each Redis that is not tested itself, because it is
        // configured like this one.
        for redis in &plan.roles.redis {
            if plan.sharing_result.contains(&redis.server.id) {
                let facts = ManifestFacts::new(&index, &plan.roles, redis, &plan.usage);
                diagnosis.add_predictions(&facts, observation);
            }
        }

        if let Some(releases) = self.stage.releases()
            && !releases.has_no_rendered_chart()
            && !diagnosis.findings.is_empty()
        {
            let addresses = values::diagnose_by_address(plan, observation, symptoms);
            Box::pin(values::point_at_values(&mut diagnosis, &addresses, &releases, plan)).await;
        }

        // A Redis that serves clients without a login fails the scenario of an event of `verify
        // PATH`. Any other step is about data or recovery, so there such a finding becomes a
        // warning, and one that could not be tested is dropped.
        if self.stage.case.tagged_event().is_none() {
            diagnosis.findings.retain(|finding| {
                let is_untested_login =
                    is_about_login(finding) && finding.severity == Severity::Untested;
                !is_untested_login
            });
            for finding in diagnosis.findings.iter_mut().filter(|finding| is_about_login(finding)) {
                finding.severity = Severity::Warning;
            }
        }
        diagnosis
    }
}

fn is_about_login(finding: &Finding) -> bool {
    rules::category(&finding.id) == rules::Category::OpenLogin
}

/// Returns the failure for a wait for a healthy Redis that ended with problems.
pub(in crate::steps) async fn unhealthy_failure(
    world: &mut World,
    run: &SurvivalRun,
    headline: &str,
    settled_state: SettledState,
) -> Failure {
    let problems: Vec<&str> =
        settled_state.problems.iter().map(|problem| problem.text.as_str()).collect();
    let first_problem = problems.first().copied().unwrap_or_default();

    // The titles go from general to specific. `titled` ignores a text that is not valid as a title,
    // such as one that is too long, so the most specific valid one is used.
    let failure = Failure::violated(format!("{headline}: {}", problems.join("; ")))
        .titled("Redis does not become healthy")
        .titled(headline)
        .titled(first_problem)
        .titled(&format!("{headline}: {first_problem}"));

    let symptoms = scenario::record_problems(run, settled_state);
    world.with_findings(run, failure, symptoms).await
}

/// Returns the failure for writes that were read back and are missing.
pub(in crate::steps) async fn lost_writes_failure(
    world: &mut World,
    run: &SurvivalRun,
    message: String,
) -> Failure {
    let mut symptoms = check(&run.observation()).symptoms;
    symptoms.retain(|symptom| symptom.kind.is_loss());
    // When a single Redis is replaced, the old and the new pod may both be masters for a moment,
    // and a loss is then put down to that. But if writes from before the fault are gone too, the
    // stored data was lost, so the symptom is corrected.
    for symptom in &mut symptoms {
        if let SymptomKind::LostInFlight { shard, two_masters: true } = symptom.kind
            && has_lost_writes_from_before_fault(&run.observation(), shard)
        {
            symptom.kind = SymptomKind::Lost { shard };
        }
    }

    let failure = world.with_findings(run, Failure::violated(message).with_loss(), symptoms).await;
    let procedure_place = blame::last_procedure(world).map(|procedure| procedure.place.clone());
    failure.pointing_to(procedure_place.or_else(|| world.stage.place_of_data()))
}

/// Returns the findings that explain why Redis lost keys that an application wrote. Empty unless
/// Redis restarted with fewer keys, and its storage could not keep them.
pub(in crate::steps) async fn causes_of_lost_keys(world: &World) -> StepResult<Vec<Finding>> {
    let allows_loss = world.premises.allows_loss || world.premises.data_was_deleted;
    let Some(run) = &world.engine.run else { return Ok(Vec::new()) };
    // The row of an event has these findings already. A copy would stay an error where `gate`
    // excuses the one in the row.
    let is_judged = world.engine.event_row.is_some();
    if !run.has_faults() || allows_loss || is_judged {
        return Ok(Vec::new());
    }

    let view = run.poll().await?;
    let Some(read_back) = lost_keys(&run.observation(), &view) else {
        return Ok(Vec::new());
    };
    event::collect_evidence(run).await?;

    // The rules expect a read-back, which says how many of the engine's own writes are lost. There
    // is none here, so a copy of the observation gets one that is made from the number of keys.
    // `lost_keys` has made sure that there is only one shard.
    let mut observation = (*run.observation()).clone();
    let symptom = Symptom {
        kind: SymptomKind::Lost { shard: 0 },
        severity: Severity::Error,
        text: read_back.summary.clone(),
    };
    observation.shards[0].read_back = Some(read_back);
    observation.after = Some(SettledState { view, ..SettledState::default() });

    let mut findings = world.diagnose(&run.plan, &observation, &[symptom]).await.findings;
    findings.retain(|finding| {
        finding.severity == Severity::Error && rules::category(&finding.id).is_loss()
    });
    Ok(findings)
}

/// Returns how many keys Redis lost when a fault restarted it with all its replicas. `None` if it
/// lost none, or if there are several shards.
fn lost_keys(observation: &EventObservation, now: &HealthView) -> Option<ReadBack> {
    if observation.shards.len() != 1 {
        return None;
    }
    let (master, _) = now.masters().next()?;

    let KeyCounts { before, after } = observation
        .faults
        .iter()
        .filter_map(|fault| keys_around_restart(observation, fault, now))
        .find(|keys| keys.after < keys.before)?;
    Some(ReadBack {
        pod: master.pod.clone(),
        lost: usize::try_from(before - after).unwrap_or(usize::MAX),
        summary: format!("the number of keys fell from {before} to {after} when Redis restarted"),
    })
}

/// The number of keys in a master before and after its restart.
struct KeyCounts {
    before: u64,
    after: u64,
}

/// Counts the master's keys before a fault and in its next process. `None` if no restart was seen,
/// or if a replica outlived it and so may have kept the keys.
fn keys_around_restart(
    observation: &EventObservation,
    fault: &InjectedFault,
    now: &HealthView,
) -> Option<KeyCounts> {
    let before = observation.view_before(fault)?;
    let (_, old_state) = before.masters().next()?;
    let is_new = |member: &Member| member.run_id.is_some() && !has_process(before, member);
    let later_views =
        observation.views.iter().filter(|view| view.at_ms >= fault.at_ms).chain([now]);

    let at_restart =
        later_views.clone().find(|view| view.redis().any(|(member, _)| is_new(member)))?;
    if before.replicas().any(|(replica, _)| has_process(at_restart, replica)) {
        return None;
    }

    // The first view of the new process counts, because an application may have written since.
    let (_, new_state) =
        later_views.flat_map(HealthView::masters).find(|(master, _)| is_new(master))?;
    Some(KeyCounts { before: old_state.keys, after: new_state.keys })
}

/// Whether the process of this member answers in the view.
fn has_process(view: &HealthView, member: &Member) -> bool {
    view.redis().any(|(other, _)| other.run_id == member.run_id)
}

/// Records the engine's last view of the deployment as its final state, and returns the symptoms of
/// that state.
fn record_current_symptoms(run: &SurvivalRun) -> Vec<Symptom> {
    scenario::record_problems(
        run,
        SettledState { view: run.view(), problems: Vec::new(), waited_ms: 0 },
    )
}

/// Adds a title and findings to the failure for replicas that do not catch up.
pub(in crate::steps) async fn explain_lagging_replica(
    world: &mut World,
    run: &SurvivalRun,
    failure: Failure,
) -> Failure {
    let symptoms = record_current_symptoms(run);
    let failure = failure.titled("a replica does not catch up with its master");
    world.with_findings(run, failure, symptoms).await
}

/// Adds findings to the failure for a master that no replica replaced.
pub(in crate::steps) async fn explain_missing_promotion(
    world: &mut World,
    run: &SurvivalRun,
    failure: Failure,
) -> Failure {
    let had_replicas = has_replicas_at_start(&run.observation());
    let failure = if had_replicas {
        failure
    } else {
        failure
            .titled("no master has a replica that could take over")
            .fixed_by("Give each master a replica on another node.")
    };
    // This gives at most one symptom: none if there was no replica, or if the old master is back.
    let symptoms = Vec::from_iter(scenario::record_failed_election(run));
    world.with_findings(run, failure, symptoms).await
}

/// Adds findings to the failure for Sentinels that report a wrong number of members.
pub(in crate::steps) async fn explain_wrong_member_count(
    world: &mut World,
    run: &SurvivalRun,
    failure: Failure,
) -> Failure {
    let mut symptoms = record_current_symptoms(run);
    symptoms.push(Symptom {
        kind: SymptomKind::Miscounts,
        severity: Severity::Error,
        text: failure.to_string(),
    });
    world.with_findings(run, failure, symptoms).await
}

/// Returns the failure with the errors that the rules find. Fails if the evidence shows that the
/// manifests are not at fault, but the run or a program that it used in place of an image.
async fn try_findings(
    world: &mut World,
    run: &SurvivalRun,
    failure: Failure,
    mut symptoms: Vec<Symptom>,
) -> StepResult<Failure> {
    event::collect_evidence(run).await?;
    let crash = judge::record_crash_causes(world, run).await?;
    let observation = run.observation();
    world.stage.evidence().file("observation.json", serde_json::to_vec(&*observation)?);

    let is_unhealthy = symptoms.iter().any(|symptom| {
        matches!(symptom.kind, SymptomKind::Unhealthy(_) | SymptomKind::NotRecovered(_))
    });
    if is_unhealthy {
        skip_if_tool_is_missing(&observation, &run.plan)?;
    }
    // If Redis is unhealthy and a container crashes, the crash says more than the step's failure.
    let failure = match crash {
        Some(crash) if is_unhealthy => crash,
        _ if symptoms.iter().any(|symptom| symptom.kind.depends_on_time()) => {
            unless_stalled(run, failure.due_to(Some(Circumstance::Timeout)))
        }
        _ => failure,
    };

    // Every symptom is an error here. The guarantee forbids it, even if the manifests allow it.
    for symptom in &mut symptoms {
        symptom.severity = Severity::Error;
    }
    let mut findings = world.diagnose(&run.plan, &observation, &symptoms).await.findings;
    // If no finding is an error, and one says that the cause could not be tested, skip the
    // scenario.
    if let Some(worst) = findings.iter().max_by_key(|finding| finding.severity)
        && worst.severity == Severity::Untested
    {
        return Err(Failure::skipped(&worst.text));
    }

    findings
        .retain(|finding| finding.severity == Severity::Error && !rules::is_unexplained(finding));
    Ok(failure.with_findings(findings))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_observation::{
        observation::{InjectedFault, ShardRecord},
        view::{MemberState, RedisStatus},
    };

    fn view(at_ms: u64, (run_id, keys): (&str, u64)) -> HealthView {
        let state = MemberState::Redis(RedisStatus { keys, ..RedisStatus::default() });
        HealthView {
            at_ms,
            members: vec![Member { run_id: Some(run_id.into()), state, ..Member::default() }],
        }
    }

    #[rstest::rstest]
    #[case::empty(("new", 0), ("new", 0), Some(2))]
    #[case::written_again(("new", 0), ("new", 5), Some(2))]
    #[case::kept(("new", 2), ("new", 2), None)]
    #[case::deleted_later(("new", 2), ("new", 0), None)]
    #[case::no_restart(("old", 0), ("old", 0), None)]
    fn only_a_restart_with_fewer_keys_is_a_loss(
        #[case] first: (&str, u64),
        #[case] now: (&str, u64),
        #[case] lost: Option<usize>,
    ) {
        let observation = EventObservation {
            views: vec![view(1, ("old", 2)), view(3, first)],
            faults: vec![InjectedFault { at_ms: 2, ..InjectedFault::default() }],
            shards: vec![ShardRecord::default()],
            ..EventObservation::default()
        };
        assert_eq!(lost_keys(&observation, &view(4, now)).map(|read| read.lost), lost);
    }

    /// Returns a view of a master and a replica, by their run ids.
    fn replicated_view(at_ms: u64, [master, replica]: [&str; 2], keys: u64) -> HealthView {
        let status = RedisStatus { keys, follows: Some(master.into()), ..RedisStatus::default() };
        let state = MemberState::Redis(status);
        let mut view = view(at_ms, (master, keys));
        view.members.push(Member { run_id: Some(replica.into()), state, ..Member::default() });
        view
    }

    #[rstest::rstest]
    #[case::all_at_once(["new-0", "new-1"], ["new-0", "new-1"], Some(2))]
    #[case::only_the_master(["new-0", "old-1"], ["new-0", "old-1"], None)]
    #[case::failover(["old-1", "new-0"], ["old-1", "new-0"], None)]
    #[case::one_after_the_other(["old-1", "new-0"], ["new-0", "new-1"], None)]
    fn with_replicas_only_a_restart_of_all_is_a_loss(
        #[case] first: [&str; 2],
        #[case] now: [&str; 2],
        #[case] lost: Option<usize>,
    ) {
        let before = replicated_view(1, ["old-0", "old-1"], 2);
        let observation = EventObservation {
            before: SettledState { view: before.clone(), ..SettledState::default() },
            views: vec![before, replicated_view(3, first, 0)],
            faults: vec![InjectedFault { at_ms: 2, ..InjectedFault::default() }],
            shards: vec![ShardRecord::default()],
            ..EventObservation::default()
        };
        let now = replicated_view(4, now, 0);
        assert_eq!(lost_keys(&observation, &now).map(|read| read.lost), lost);
    }
}
