//! Turns the observation of a run into the result of a scenario.
//!
//! [`check`] finds the symptoms in the observation, such as lost writes. The rules, which each know
//! one cause of failure, explain the symptoms with findings. The worst findings decide whether the
//! step fails.
//!
//! A scenario that is tagged with an event also gets a row ([`Survival`]) in the report's table of
//! events, and the row's [`Fate`] says what became of the writes.

use crate::steps::{
    Circumstance, Failure, StepResult, World,
    stage::workload::RedisUnderTest,
    survival::{deploy, workers},
};
use redis_conformance_base::open_files;
use redis_conformance_manifest::{ObjectIndex, Remark, RemarkKind, Workload, compose::Wording};
use redis_conformance_observation::{
    check::check,
    events::Event,
    observation::{CrashRecord, EventObservation},
    result::{EventVerdict, Fate, Severity, Symptom},
};
use redis_conformance_rules as rules;
use redis_conformance_rules::{ImageStandIn, ManifestFacts, ObservationDiagnosis};
use redis_conformance_survival::{
    deployment::obstacle,
    run::{
        SurvivalPlan, SurvivalRun, cluster_setups, connections, event, upgrade,
        why_event_cannot_happen,
    },
};
use redis_conformance_target::RefusedObject;
use redis_conformance_verdicts::{
    Outcome, ScenarioResult,
    doubt::Doubt,
    finding::{Basis, Finding},
    survival::{Cause, Details, RepresentedMember, Survival},
};
use std::collections::{BTreeMap, BTreeSet};

impl World {
    /// Takes the scenario's row for the table of events, and completes its findings. Returns `None`
    /// if the scenario is not tagged with an event.
    #[must_use]
    pub(crate) fn take_event_row(&mut self, result: &ScenarioResult) -> Option<Survival> {
        let mut row = take_or_build_row(self, result)?;
        if matches!(result.outcome, Outcome::Skipped { .. } | Outcome::Unsupported { .. }) {
            add_image_tag_findings(self, &mut row.details.findings);
        }
        if self.stage.case.runs_applications() {
            workers::mark_as_workers_only(self, &mut row, &result.outcome);
        }

        for finding in &mut row.details.findings {
            if finding.severity == Severity::Error {
                let remarks = self.stage.case.subject.remarks_with_kinds();
                let is_unexplained = rules::is_unexplained(finding);
                blame_refused_object(finding, &self.stage.refused_objects, is_unexplained);
                add_duplicates_as_evidence(finding, &remarks, is_unexplained);
            }
        }
        Some(row)
    }

    /// Returns a row for the table of events that names the Redis, but has no measurements yet.
    pub(super) fn empty_event_row(&self, event: Event, fate: Fate) -> Survival {
        let wording = match self.stage.applications() {
            Ok(applications) => applications.wording.clone(),
            Err(_) => Wording::default(),
        };
        let case = &self.stage.case;
        // The report may list the failover of this Redis under another workload.
        let failover_under = case
            .subject
            .representatives
            .get()
            .and_then(|sets| sets.failover_representative(case.redis?));
        let represents = case
            .represented_redis()
            .into_iter()
            .map(|id| RepresentedMember { redis: id.workload.to_string(), container: id.name })
            .collect();

        let mut row = Survival {
            redis: String::new(),
            container: String::new(),
            event,
            compose: None,
            fate,
            reason: None,
            acknowledged: 0,
            lost: 0,
            down_ms: None,
            causes: Vec::new(),
            pods: BTreeMap::new(),
            details: Details { wording, failover_under, represents, ..Details::default() },
        };

        // If the manifests have no Redis, these fields stay empty. The row's `reason` will then say
        // what the manifests hold instead.
        if let Ok(redis) = self.stage.redis() {
            if row.details.wording.of_compose {
                row.compose = self.compose_commands(event, &redis);
            }
            row.details.defined_in = self.other_file_of(&redis);
            row.details.is_stateful_set = redis.workload.kind == "StatefulSet";
            row.redis = redis.workload.to_string();
            row.container = redis.container;
        }
        row
    }

    /// Returns the Docker Compose commands that have the same effect as the event, if there are
    /// any. If the Redis is one of several servers, the commands name its service, because they
    /// would otherwise hit all servers.
    fn compose_commands(&self, event: Event, redis: &RedisUnderTest) -> Option<String> {
        // These are alternatives, separated by commas, such as `restart, up --force-recreate`.
        let commands = match event.traits().compose_name_without_volume {
            Some(commands) if redis.data_in_container => commands,
            _ => event.in_compose()?,
        };
        if !event.traits().hits_one_service || !self.is_in_server_set(redis) {
            return Some(commands.to_owned());
        }

        // No Compose command hits only one of a service's containers.
        if redis.role.server.replicas.is_some_and(|replicas| replicas > 1) {
            return None;
        }

        let set = self.stage.set().ok()?;
        let service = set.get(&redis.workload)?.written_name();
        // A plain `up` would also start a Cluster's set-up again, which the event does not do.
        let roles = self.stage.roles().ok()?;
        let may_start_all = cluster_setups(&set, &roles).is_empty();

        let mut for_service = Vec::new();
        for command in commands.split(", ") {
            if command == "up" && may_start_all {
                for_service.push(command.to_owned());
            } else {
                for_service.push(format!("{command} {service}"));
            }
        }
        Some(for_service.join(", "))
    }

    /// Whether this Redis is one of several servers that belong together. That is the condition
    /// under which the event that deletes all their pods can happen.
    fn is_in_server_set(&self, redis: &RedisUnderTest) -> bool {
        let Ok(roles) = self.stage.roles() else { return false };
        why_event_cannot_happen(&roles, &redis.role, Event::AllPodsDeleted).is_none()
    }

    /// Returns the file that defines this Redis, if the deployment's name does not lead to it. For
    /// example, the paths `app` and `redis` are joined into one deployment that is named after
    /// `app`, and the Redis is in `redis/statefulset.yaml`.
    fn other_file_of(&self, redis: &RedisUnderTest) -> Option<String> {
        let subject = &self.stage.case.subject;
        let file = &redis.role.server.id.place.file;
        let is_in_other_path = subject.parts.is_joined
            && redis.platform.has_written_objects
            && !file.starts_with(&subject.system.manifests);
        is_in_other_path.then(|| file.display().to_string())
    }
}

/// Records in the observation why containers do not start, and returns the first of these failures.
///
/// Returns an error if a server is down because of a stand-in, and not because of the manifests.
pub(in crate::steps) async fn record_crash_causes(
    world: &mut World,
    run: &SurvivalRun,
) -> StepResult<Option<Failure>> {
    let mut first_failure = None;

    for member in run.view().members {
        let pod = run.deployment.pod(&member);
        let server = run.deployment.server(&member)?;
        // Look at the server's container, and then at a sidecar that cannot start. A sidecar that
        // only lacks its image on this machine is no fault of the manifests.
        let blocked_sidecar = member
            .blocked_sidecar
            .iter()
            .filter(|name| !server.containers_without_image.contains(name));
        let mut containers = std::iter::once(&member.container).chain(blocked_sidecar);
        let Some(obstacle) = containers.find_map(|name| obstacle(&pod.json, name)) else {
            continue;
        };
        let Some(workload) = run.plan.set.get(&server.role.id.workload) else { continue };

        let failure = world.stage.diagnose_failed_start(workload, &member.pod, &obstacle).await;
        let cause = match failure.cause() {
            Some(cause) if failure.is_violation() => cause,
            // The manifests are not known to be at fault. That does not matter if the server
            // answers anyway, and otherwise it ends the scenario.
            _ if member.answers() => continue,
            _ => return Err(failure),
        };

        let log = if cause.last_words.is_empty() {
            String::new()
        } else {
            format!("; its log: {}", cause.last_words.join(" / "))
        };
        run.recorder.add_crash(CrashRecord {
            pod: member.pod,
            container: member.container,
            text: format!("{}{log}", cause.text),
            place: failure.places().first().cloned(),
        });
        first_failure.get_or_insert(failure);
    }
    Ok(first_failure)
}

/// Ends the faults that still last, waits for recovery, and reads the writes back. Returns the
/// complete observation, and the verdict that [`check`] gives it.
async fn finish_observation(
    world: &mut World,
    run: &SurvivalRun,
) -> StepResult<(EventObservation, EventVerdict)> {
    if run.lasting.any() {
        world.heal().await?;
    }
    let comparison = Box::pin(event::finish(run)).await?;
    let has_recovered = run.observation().has_recovered() == Some(true);
    if world.stage.case.tagged_event().is_some() && has_recovered {
        // Record whether the applications could still connect with their own settings.
        Box::pin(connections::try_all(run)).await?;
    }
    world.stage.evidence().timeline("comparison", serde_json::to_value(&comparison)?);
    world.engine.last_comparison = Some(comparison);

    // `after` is the state at the end of the wait for recovery, if there was such a wait.
    if run.observation().after.is_some() {
        record_crash_causes(world, run).await?;
    }

    // After an upgrade, also test the way back. For any other event this does nothing.
    let claim_deletion = Box::pin(super::upgrade::claim_deletion(world)).await?;
    if let Err(error) = Box::pin(upgrade::roll_back(run, claim_deletion)).await {
        world.stage.case.subject.remark(format!("the rollback was not tested: {error}"));
    }

    let observation = run.observation();
    world.stage.evidence().file("observation.json", serde_json::to_vec(&*observation)?);

    let event_verdict = check(&observation);
    if let Some(reason) = &event_verdict.undecided {
        return Err(
            Failure::broken(reason).due_to(event_verdict.stalled.then_some(Circumstance::Stall))
        );
    }
    // `recovered` is `None` if the recovery was not checked.
    let has_failed_to_recover = event_verdict.recovered == Some(false);
    let was_unhealthy_at_start = !observation.before.problems.is_empty();
    if has_failed_to_recover || was_unhealthy_at_start {
        skip_if_tool_is_missing(&observation, &run.plan)?;
    }
    if event_verdict.recovered == Some(true) {
        world.record_redis_recovery();
    }
    Ok(((*observation).clone(), event_verdict))
}

/// Ends the faults that still last, waits for recovery, and returns all findings for the faults so
/// far, warnings included.
pub(in crate::steps) async fn finish_and_diagnose(world: &mut World) -> StepResult<Vec<Finding>> {
    let run = world.get_or_start_run().await?;
    let (observation, event_verdict) = finish_observation(world, &run).await?;
    Ok(world.diagnose(&run.plan, &observation, &event_verdict.symptoms).await.findings)
}

/// Completes the observation and judges it. Fails with the worst findings.
pub(in crate::steps) async fn judge(world: &mut World, run: &SurvivalRun) -> StepResult {
    let (observation, event_verdict) = finish_observation(world, run).await?;
    let mut diagnosis = if world.stage.case.tagged_event().is_some() {
        world.diagnose(&run.plan, &observation, &event_verdict.symptoms).await
    } else {
        diagnose_for_guarantee(world, run, &observation, &event_verdict).await?
    };

    // Report each Service that the API server refused. The test client can do without a Service,
    // but an application cannot.
    for refusal in &world.stage.refused_objects {
        diagnosis.findings.extend(rules::refused_service_finding(
            &ObjectIndex::new(&run.plan.set),
            &run.plan.redis.server.id.workload,
            &refusal.key,
        ));
    }
    let step_result = verdict_for(&diagnosis.findings, &event_verdict);

    // A scenario in the table of events shows its measurements and findings in its row.
    if let Some(event) = world.stage.case.tagged_event() {
        let row = measured_row(world, &run.plan, event, &observation, event_verdict, diagnosis);
        world.engine.event_row = Some(row);
        return step_result;
    }

    if step_result.is_ok() {
        note_warnings(world, &diagnosis.findings, &observation);
    }
    if let Some(down_ms) = event_verdict.down_ms {
        world.stage.note(format!("clients could not write for {down_ms} ms"));
    }

    let mut errors = diagnosis.findings;
    errors.retain(|finding| finding.severity == Severity::Error);
    step_result.map_err(|failure| failure.with_findings(errors))
}

/// Diagnoses an event of a guarantee under the use of its Redis. A need of that use which the run
/// has not seen unmet, such as a `maxmemory`, does not violate the guarantee.
async fn diagnose_for_guarantee(
    world: &World,
    run: &SurvivalRun,
    observation: &EventObservation,
    event_verdict: &EventVerdict,
) -> StepResult<ObservationDiagnosis> {
    let plan = deploy::plan_with_usage(world, run)?;
    let mut diagnosis = world.diagnose(&plan, observation, &event_verdict.symptoms).await;
    lower_unseen_errors(&mut diagnosis.findings, &event_verdict.symptoms);
    Ok(diagnosis)
}

/// Turns each error into a warning that follows from the manifests alone.
fn lower_unseen_errors(findings: &mut [Finding], symptoms: &[Symptom]) {
    for finding in findings {
        // A rule may predict from a measurement, such as the time of a save.
        let explains_symptom =
            symptoms.iter().any(|symptom| finding.evidence.contains(&symptom.text));
        let is_prediction = finding.basis == Basis::Predicted && !explains_symptom;
        let is_only_risk = is_prediction && !rules::is_about_connection(finding);
        if is_only_risk && finding.severity == Severity::Error {
            finding.severity = Severity::Warning;
        }
    }
}

/// Skips the scenario if a loss of writes at its event would not have been an error.
pub(super) fn require_promised_data(world: &World, run: &SurvivalRun) -> StepResult {
    let plan = deploy::plan_with_usage(world, run)?;
    let index = ObjectIndex::new(&plan.set);
    let facts = ManifestFacts::new(&index, &plan.roles, &plan.redis, &plan.usage);
    let observation = run.observation();
    if rules::forbids_loss(&facts, &observation) {
        return Ok(());
    }

    let lost = observation.lost_before_faults();
    let loss = if lost > 0 { format!(", although {lost} writes were lost") } else { String::new() };
    let remedy = if plan.usage.is_explicit_cache() {
        "for a cache, write: Then Redis recovers within 60 seconds"
    } else {
        "state a store under `uses` in the config file, or write: Then no acknowledged writes are \
         lost"
    };
    Err(Failure::skipped(format!(
        "no data is promised at this event, so the step cannot fail{loss}; {remedy}"
    )))
}

fn worst_severity(findings: &[Finding]) -> Severity {
    findings.iter().map(|finding| finding.severity).max().unwrap_or(Severity::Warning)
}

/// Returns the result of the step: errors fail it, untested findings skip it, and warnings pass.
fn verdict_for(findings: &[Finding], event_verdict: &EventVerdict) -> StepResult {
    let worst = worst_severity(findings);
    let worst_findings: Vec<&Finding> =
        findings.iter().filter(|finding| finding.severity == worst).collect();

    let mut lines: Vec<&str> = worst_findings.iter().map(|finding| finding.text.as_str()).collect();
    if let Some(symptom) = event_verdict.symptoms.iter().find(|symptom| symptom.severity == worst) {
        lines.push(&symptom.text);
    }
    let message = lines.join("\n");

    let places = worst_findings.iter().filter_map(|finding| finding.place.clone());
    // If no rule knows a cause and Redis was only too slow, the failure is marked as a timeout.
    let is_timeout = worst_findings.iter().copied().all(rules::is_unexplained)
        && has_only_timeouts(event_verdict);
    match worst {
        Severity::Error if is_timeout => {
            Err(Failure::violated(message).standing_at(places).due_to(Some(Circumstance::Timeout)))
        }
        Severity::Error => Err(Failure::violated(message).standing_at(places)),
        Severity::Untested => Err(Failure::skipped(message).standing_at(places)),
        Severity::Warning => Ok(()),
    }
}

/// Whether every error among the symptoms depends on time, and none is a loss of writes.
fn has_only_timeouts(event_verdict: &EventVerdict) -> bool {
    let mut errors =
        event_verdict.symptoms.iter().filter(|symptom| symptom.severity == Severity::Error);
    errors.all(|symptom| symptom.kind.depends_on_time() && !symptom.kind.is_loss())
}

/// Adds the warnings to the scenario's notes, except those about an event that did not happen here.
fn note_warnings(world: &mut World, findings: &[Finding], observation: &EventObservation) {
    for finding in findings {
        let is_about_other_event =
            finding.events.iter().any(|event| Some(*event) != observation.event);
        if finding.severity == Severity::Warning && !is_about_other_event {
            world.stage.note(&finding.text);
        }
    }
}

/// Builds the row in the table of events from the measurements of the run.
fn measured_row(
    world: &World,
    plan: &SurvivalPlan,
    event: Event,
    observation: &EventObservation,
    event_verdict: EventVerdict,
    diagnosis: ObservationDiagnosis,
) -> Survival {
    let ObservationDiagnosis { findings, causes, race } = diagnosis;

    // If Redis never started and no finding blames the manifests for it, a stand-in may be why. The
    // event then counts as not tried.
    let may_be_due_to_stand_in =
        event_verdict.fate == Fate::NeverStarts && worst_severity(&findings) == Severity::Untested;
    let fate = if may_be_due_to_stand_in { Fate::NotTried } else { event_verdict.fate };

    let mut row = world.empty_event_row(event, fate);
    if fate == Fate::NotTried {
        let skip_reason = observation.skipped.clone();
        row.reason = Some(skip_reason.unwrap_or_else(|| "no master accepts writes".into()));
    }
    row.acknowledged = event_verdict.acknowledged;
    row.lost = event_verdict.lost;
    row.down_ms = event_verdict.down_ms;
    row.causes = causes;
    row.pods = event_verdict.pods;

    // `race` is set if a rule knows a race that can lose writes at this event, so that a good
    // result may be luck. Fates are ordered from best to worst, and those up to `Waits` keep all
    // writes.
    let kept_data_despite_race = race.is_some() && fate <= Fate::Waits;
    row.details = Details {
        in_flight: event_verdict.in_flight,
        failovers: event_verdict.failovers,
        recovered: event_verdict.recovered,
        clients: Some(observation.route.describe(&plan.set)).filter(|route| !route.is_empty()),
        doubt: kept_data_despite_race.then_some(Doubt::Race),
        stalled: observation.stall.clone(),
        connections: observation.connections.clone(),
        purpose: plan.usage.purpose.clone(),
        for_development: plan.usage.development.is_some(),
        may_lose_data: rules::tolerates_loss(&plan.usage, &plan.redis),
        findings,
        ..row.details
    };
    // The result of a healthy Cluster says nothing about a node that has not joined it.
    if observation.before.problems.is_empty() {
        row.details.represents.retain(|node| !observation.outside_cluster.contains(&node.redis));
    }
    if observation.skipped.is_none() {
        row.details.faults_left_out = observation.faults_left_out.clone();
        row.details.capacity = observation.capacity.clone();
    }
    if let Some(upgrade) = &observation.upgrade {
        row.details.rollback = upgrade.rollback.clone();
        row.details.restarted = upgrade.restarted.clone();
    }
    row
}

/// Discards the event's result if the run or a container hit a resource limit of this machine.
/// Returns the failure that names the limit.
pub(crate) async fn discard_if_limited(world: &mut World, outcome: &Outcome) -> Option<Failure> {
    let limit_failure = world.stage.limit_hit().await.or_else(|| open_files_failure(outcome))?;
    discard_event(world);
    Some(limit_failure)
}

/// Discards the measurements of the scenario's event.
pub(crate) fn discard_event(world: &mut World) {
    world.engine.event_row = None;
}

/// Returns an inconclusive failure if the limit on open files may have caused this outcome.
fn open_files_failure(outcome: &Outcome) -> Option<Failure> {
    let (Outcome::Failed { message, .. } | Outcome::Broken { message, .. }) = outcome else {
        return None;
    };
    open_files::explain_failure(message).map(Failure::broken)
}

/// Adds the findings that follow from the image tags alone, for a scenario whose images did not
/// run. A finding that the list has already is not added again.
fn add_image_tag_findings(world: &World, findings: &mut Vec<Finding>) {
    // Manifests without a Redis have no plan.
    let Ok(plan) = deploy::plan(world) else { return };
    let index = ObjectIndex::new(&plan.set);
    let facts = ManifestFacts::new(&index, &plan.roles, &plan.redis, &plan.usage);

    let mut from_tags =
        rules::findings_from_image_tags(&facts, world.engine.redis_before_upgrade.as_ref());
    from_tags.retain(|new| findings.iter().all(|known| known.id != new.id));
    findings.extend(from_tags);
}

/// Takes the row that [`judge`] has stored. If the scenario ended before that, builds a row from
/// its outcome: a failure then means that Redis never started, and a pass that the event could not
/// happen.
fn take_or_build_row(world: &mut World, result: &ScenarioResult) -> Option<Survival> {
    let event = world.stage.case.tagged_event()?;
    let mut row = world.empty_event_row(event, Fate::NotTried);
    if let Some(judged_row) = world.engine.event_row.take() {
        return Some(judged_row);
    }

    match &result.outcome {
        Outcome::Failed { .. } => {
            let message = result.labelled_message();
            let place = result.manifests.first().cloned();
            let finding = rules::failed_start(row.redis.clone(), message.clone(), place.clone());
            row.details.findings.push(finding);
            row.fate = Fate::NeverStarts;
            row.causes = vec![Cause { text: message, place }];
        }
        Outcome::Unsupported { capability, reason } => {
            row.reason = Some(format!("{capability}: {reason}"));
        }
        Outcome::Skipped { reason } | Outcome::Broken { message: reason, .. } => {
            row.reason = Some(reason.clone());
        }
        Outcome::Passed => {
            let impossible_reason = world.engine.impossible_event_reason.take();
            row.reason = Some(impossible_reason.unwrap_or_else(|| "nothing happened".into()));
        }
    }
    Some(row)
}

/// Makes an error point at an object that the API server refused, if the error names that object or
/// has no known cause. The old text of the error becomes evidence.
fn blame_refused_object(error: &mut Finding, refused: &[RefusedObject], is_unexplained: bool) {
    let culprit = refused
        .iter()
        .find(|refusal| is_unexplained || names_object_but_points_elsewhere(error, refusal));
    let Some(RefusedObject { key, place, reason }) = culprit else { return };

    let new_text = format!("The API server refuses {key}: {reason}");
    let old_text = std::mem::replace(&mut error.text, new_text);
    error.evidence.insert(0, old_text);
    error.place = Some(place.clone());
    rules::blame_refusal(error);
}

/// Whether the error names the refused object, but points at another location. For example, an
/// error at a pod says `configmap "redis" not found`, and that ConfigMap was refused.
fn names_object_but_points_elsewhere(error: &Finding, refusal: &RefusedObject) -> bool {
    let mention = format!("{} \"{}\"", refusal.key.kind.to_lowercase(), refusal.key.name);
    error.text.to_lowercase().contains(&mention) && error.place.as_ref() != Some(&refusal.place)
}

/// Adds the remarks about duplicate definitions to the evidence of an error: those about its file,
/// or all of them if the error has no known cause.
fn add_duplicates_as_evidence(
    error: &mut Finding,
    remarks: &BTreeSet<Remark>,
    is_unexplained: bool,
) {
    let file = error.place.as_ref().map(|place| place.file.display().to_string());

    for remark in remarks {
        let is_duplicate = matches!(remark.kind, RemarkKind::Redefined | RemarkKind::RepeatedKey);
        if is_duplicate && (is_unexplained || remark.subject == file) {
            error.evidence.push(remark.text.clone());
        }
    }
}

/// Skips the scenario if a start script called a tool that the stand-in for its image lacks. The
/// script may then have chosen the wrong role.
pub(super) fn skip_if_tool_is_missing(
    observation: &EventObservation,
    plan: &SurvivalPlan,
) -> StepResult {
    for server in plan.roles.servers() {
        let Some(workload) = plan.set.get(&server.id.workload).and_then(Workload::of) else {
            continue;
        };

        for container in workload.containers() {
            let image = container.json["image"].as_str().unwrap_or_default();
            let Some(stand_in) = ImageStandIn::for_applied_image(&plan.applied, image) else {
                continue;
            };

            let logs = observation.logs.iter().filter(|log| {
                log.container == container.name() && log.pod.starts_with(&server.id.workload.name)
            });
            let lines = logs.flat_map(|log| &log.lines).map(String::as_str);
            if let Some(missing_tool) = stand_in.find_missing_start_command(lines) {
                let place = container.workload.object.place_of(&container.pointer);
                return Err(Failure::skipped(missing_tool.message_at(&place))
                    .skipped_if_explained_by(Some(missing_tool.assumption)));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_observation::result::{CapacityLimit, SymptomKind};

    #[rstest::rstest]
    #[case::from_a_measurement("the save takes 90 s", Severity::Error)]
    #[case::from_the_manifests("Redis is used as a store", Severity::Warning)]
    fn a_prediction_violates_a_guarantee_only_with_a_symptom(
        #[case] evidence: &str,
        #[case] expected: Severity,
    ) {
        let symptom = Symptom {
            kind: SymptomKind::Limit(CapacityLimit::GracePeriod),
            severity: Severity::Error,
            text: "the save takes 90 s".to_owned(),
        };
        let mut findings = [Finding {
            severity: Severity::Error,
            basis: Basis::Predicted,
            evidence: vec![evidence.to_owned()],
            ..Finding::warning("grace-period-too-short", String::new(), String::new(), None)
        }];

        lower_unseen_errors(&mut findings, &[symptom]);
        assert_eq!(findings[0].severity, expected);
    }
}
