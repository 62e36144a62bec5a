//! Gives a violated guarantee its findings, by the rules that `verify PATH` uses.

use super::{judge::needs_all_tools, values};
use crate::{
    manifest::Index,
    rules,
    rules::{Diagnosis, Facts},
    scenario::steps::{Circumstance, Failure, Step, World, blame, survival::judge},
    survival::{
        Severity,
        check::{STALLED, check},
        observation::{Observation, ReadBack, Settling, WriteOutcome},
        result::{Symptom, SymptomKind},
        run::{Plan, Run},
        view::View,
    },
    verdicts::finding::Finding,
};

/// A failure that came from waiting is no verdict if the machine stalled.
pub(in crate::scenario::steps) fn unless_stalled(run: &Run, failure: Failure) -> Failure {
    failure.stalled_if(run.stall().map(|stall| format!("{STALLED} ({stall})")))
}

/// Whether a single Redis lost writes from before the fault, in a scenario that has only clients
/// that keep writing.
fn lost_earlier_writes(observation: &Observation, shard: usize) -> bool {
    let (shard, fault_ms) =
        (&observation.shards[shard], observation.faults.first().map_or(0, |fault| fault.at_ms));
    observation.before.view.replicas().next().is_none()
        && shard.acknowledged == 0
        && shard
            .writes
            .iter()
            .any(|writes| matches!(writes.outcome, WriteOutcome::Lost) && writes.from_ms < fault_ms)
}

impl World {
    pub(super) async fn with_findings(
        &mut self,
        run: &Run,
        failure: Failure,
        symptoms: Vec<Symptom>,
    ) -> Failure {
        if !failure.is_violation() {
            return failure;
        }
        Box::pin(try_findings(self, run, failure, symptoms)).await.unwrap_or_else(|failure| failure)
    }

    /// What the rules make of the symptoms. Findings about a chart point at its values.
    pub(super) async fn diagnose(
        &self,
        plan: &Plan,
        observation: &Observation,
        symptoms: &[Symptom],
    ) -> Diagnosis {
        let index = Index::of(&plan.set);
        let facts = Facts::new(&index, &plan.roles, &plan.redis, &plan.usage);
        let mut diagnosis = rules::diagnose(&facts, observation, symptoms);
        for redis in
            plan.roles.redis.iter().filter(|redis| plan.represented.contains(&redis.server.id))
        {
            diagnosis
                .add_predictions(&Facts::new(&index, &plan.roles, redis, &plan.usage), observation);
        }
        let releases = self
            .stage
            .case
            .subject
            .releases()
            .filter(|releases| !releases.is_empty() && !diagnosis.findings.is_empty());
        if let Some(releases) = releases {
            let addresses = values::addresses(plan, observation, symptoms);
            Box::pin(values::point_at_values(&mut diagnosis, &addresses, releases, plan)).await;
        }

        // A missing login fails an event, but no step about data or recovery.
        if self.stage.case.tagged_event().is_none() {
            diagnosis.findings.retain(|finding| {
                !is_about_login(finding) || finding.severity != Severity::Untested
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

/// The failure for a wait that ended with problems.
pub(in crate::scenario::steps) async fn unhealthy(
    world: &mut World,
    run: &Run,
    what: &str,
    settling: Settling,
) -> Failure {
    let seen: Vec<&str> = settling.problems.iter().map(|problem| problem.text.as_str()).collect();
    let failure = Failure::violated(format!("{what}: {}", seen.join("; ")));
    let first = seen.first().copied().unwrap_or_default();
    let failure = failure
        .titled("Redis does not become healthy")
        .titled(what)
        .titled(first)
        .titled(&format!("{what}: {first}"));
    let symptoms = run.record_problems(settling);
    world.with_findings(run, failure, symptoms).await
}

/// The failure for writes that were read back and are missing.
pub(in crate::scenario::steps) async fn lost(
    world: &mut World,
    run: &Run,
    seen: String,
) -> Failure {
    let mut symptoms = check(&run.observation.borrow()).symptoms;
    symptoms.retain(|symptom| symptom.kind.is_loss());
    for symptom in &mut symptoms {
        if let SymptomKind::LostInFlight { shard, two_masters: true } = symptom.kind
            && lost_earlier_writes(&run.observation.borrow(), shard)
        {
            symptom.kind = SymptomKind::Lost { shard };
        }
    }
    let failure = world.with_findings(run, Failure::violated(seen).with_loss(), symptoms).await;
    let procedure = blame::last_procedure(world).map(|procedure| procedure.place.clone());
    failure.pointing_to(procedure.or_else(|| world.stage.place_of_data()))
}

/// Why Redis lost keys that an application wrote. Empty unless it restarted with fewer keys, and
/// its storage could not keep them.
pub(in crate::scenario::steps) async fn causes_of_lost_keys(world: &World) -> Step<Vec<Finding>> {
    let allows_loss = world.grounds.allows_loss || world.grounds.data_was_deleted;
    let Some(run) = world.engine.run.as_ref().filter(|run| run.has_faults() && !allows_loss) else {
        return Ok(Vec::new());
    };
    let view = run.poll().await?;
    let Some(read_back) = lost_keys(&run.observation.borrow(), &view) else {
        return Ok(Vec::new());
    };
    run.collect_evidence().await?;

    // The rules get a copy: the run's own writes were not read back.
    let mut observation = run.observation.borrow().clone();
    let symptom = Symptom {
        kind: SymptomKind::Lost { shard: 0 },
        severity: Severity::Error,
        text: read_back.summary.clone(),
    };
    observation.shards[0].read_back = Some(read_back);
    observation.after = Some(Settling { view, ..Settling::default() });
    let mut findings = world.diagnose(&run.plan, &observation, &[symptom]).await.findings;
    findings.retain(|finding| {
        finding.severity == Severity::Error && rules::category(&finding.id).is_loss()
    });
    Ok(findings)
}

/// The keys that a single Redis had before a fault, and that its next process lacked.
fn lost_keys(observation: &Observation, now: &View) -> Option<ReadBack> {
    if observation.shards.len() != 1 || observation.before.view.replicas().next().is_some() {
        return None;
    }
    let (master, _) = now.masters().next()?;
    for fault in &observation.faults {
        let Some((old, had)) =
            observation.view_before(fault).and_then(|view| view.masters().next())
        else {
            continue;
        };
        // An application may have written again since the restart.
        let mut later = observation
            .views
            .iter()
            .filter(|view| view.at_ms >= fault.at_ms)
            .chain([now])
            .flat_map(View::masters);
        let restarted = later.find(|(new, _)| new.run_id.is_some() && new.run_id != old.run_id);
        if let Some((_, has)) = restarted.filter(|(_, has)| has.keys < had.keys) {
            let summary = format!(
                "the number of keys fell from {} to {} when Redis restarted",
                had.keys, has.keys
            );
            return Some(ReadBack {
                pod: master.pod.clone(),
                lost: usize::try_from(had.keys - has.keys).unwrap_or(usize::MAX),
                summary,
            });
        }
    }
    None
}

/// The failure for replicas that do not catch up.
pub(in crate::scenario::steps) async fn not_in_sync(
    world: &mut World,
    run: &Run,
    failure: Failure,
) -> Failure {
    let symptoms =
        run.record_problems(Settling { view: run.view(), problems: Vec::new(), waited_ms: 0 });
    world
        .with_findings(run, failure.titled("a replica does not catch up with its master"), symptoms)
        .await
}

/// The failure for a master that no replica replaced.
pub(in crate::scenario::steps) async fn not_promoted(
    world: &mut World,
    run: &Run,
    failure: Failure,
) -> Failure {
    let had_replicas = run.observation.borrow().before.view.replicas().next().is_some();
    let failure = if had_replicas {
        failure
    } else {
        failure
            .titled("no master has a replica that could take over")
            .fixed_by("Give each master a replica on another node.")
    };
    world.with_findings(run, failure, run.record_failed_election().into_iter().collect()).await
}

/// The failure for Sentinels that count other members than there are.
pub(in crate::scenario::steps) async fn miscounted(
    world: &mut World,
    run: &Run,
    failure: Failure,
) -> Failure {
    let mut symptoms =
        run.record_problems(Settling { view: run.view(), problems: Vec::new(), waited_ms: 0 });
    symptoms.push(Symptom {
        kind: SymptomKind::Miscounts,
        severity: Severity::Error,
        text: failure.to_string(),
    });
    world.with_findings(run, failure, symptoms).await
}

/// Fails if the evidence shows that the run or a stand-in is at fault, and not the manifests.
async fn try_findings(
    world: &mut World,
    run: &Run,
    failure: Failure,
    mut symptoms: Vec<Symptom>,
) -> Step<Failure> {
    run.collect_evidence().await?;
    let crash = judge::explain_crashes(world, run).await?;
    let observation = run.observation.borrow().clone();
    world.stage.evidence().file("observation.json", serde_json::to_vec(&observation)?);
    let is_unhealthy = symptoms.iter().any(|symptom| {
        matches!(symptom.kind, SymptomKind::Unhealthy(_) | SymptomKind::NotRecovered(_))
    });
    if is_unhealthy {
        needs_all_tools(&observation, &run.plan)?;
    }
    let failure = match crash.filter(|_| is_unhealthy) {
        Some(crash) => crash,
        None if symptoms.iter().any(|symptom| symptom.kind.depends_on_time()) => {
            unless_stalled(run, failure.due_to(Some(Circumstance::Timeout)))
        }
        None => failure,
    };
    // The guarantee forbids what the manifests may allow.
    symptoms.iter_mut().for_each(|symptom| symptom.severity = Severity::Error);
    let mut findings = world.diagnose(&run.plan, &observation, &symptoms).await.findings;
    if let Some(doubt) = findings
        .iter()
        .max_by_key(|finding| finding.severity)
        .filter(|worst| worst.severity == Severity::Untested)
    {
        return Err(Failure::skipped(&doubt.text));
    }
    findings
        .retain(|finding| finding.severity == Severity::Error && !rules::is_unexplained(finding));
    Ok(failure.with_findings(findings))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survival::{
        observation::{Fault, Shard},
        view::{Member, Redis, State},
    };

    fn view(at_ms: u64, (run_id, keys): (&str, u64)) -> View {
        let state = State::Redis(Redis { keys, ..Redis::default() });
        View {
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
        let observation = Observation {
            views: vec![view(1, ("old", 2)), view(3, first)],
            faults: vec![Fault { at_ms: 2, ..Fault::default() }],
            shards: vec![Shard::default()],
            ..Observation::default()
        };
        assert_eq!(lost_keys(&observation, &view(4, now)).map(|read| read.lost), lost);
    }
}
