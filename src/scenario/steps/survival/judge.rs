//! Passes an observation to the checker and the rules, and turns their answer into the scenario's
//! result.

use crate::{
    base::open_files,
    manifest::{Index, Workload, compose::scaled_services},
    rules,
    rules::{Facts, StandIn},
    scenario::steps::{
        Circumstance, Failure, Step, World,
        stage::workload::Redis,
        survival::{deploy, workers},
    },
    survival::{
        Event, Fate, Severity,
        check::check,
        deployment::obstacle,
        observation::{Crash, Observation},
        result::Checked,
        run::{Plan, Run, unmet_need},
    },
    targets::Refusal,
    verdicts::{
        Outcome, ScenarioResult,
        doubt::Doubt,
        finding::Finding,
        survival::{Cause, Details, Survival},
    },
};
use std::collections::BTreeMap;

impl World {
    /// The scenario's row in the table of events; `None` if it is about something else.
    #[must_use]
    pub(crate) fn event_row(&mut self, result: &ScenarioResult) -> Option<Survival> {
        let mut survival = result_of(self, result)?;
        if matches!(result.outcome, Outcome::Skipped { .. } | Outcome::Unsupported { .. }) {
            add_findings_of_tags(self, &mut survival.details.findings);
        }
        if self.stage.case.runs_applications() {
            workers::mark_as_of_workers(self, &mut survival, &result.outcome);
        }
        let errors = survival
            .details
            .findings
            .iter_mut()
            .filter(|finding| finding.severity == Severity::Error);
        errors.for_each(|error| {
            blame_remarks(error, &self.stage.refused, &self.stage.case.subject.remarks());
        });
        Some(survival)
    }

    pub(super) fn empty_result(&self, event: Event, fate: Fate) -> Survival {
        // Without a Redis, the reason says what the manifests hold instead.
        let redis = self.stage.redis().ok();
        let compose = redis
            .as_ref()
            .filter(|redis| redis.of_compose)
            .and_then(|redis| self.compose_commands(event, redis));
        let defined_in = redis.as_ref().and_then(|redis| self.other_file_of(redis));
        let scaled_services = self.stage.set().map(|set| scaled_services(&set)).unwrap_or_default();
        let of_compose = redis.as_ref().is_some_and(|redis| redis.of_compose);
        let compose_names = self
            .stage
            .applications()
            .map(|applications| applications.names.clone())
            .unwrap_or_default();
        let (redis, container) =
            redis.map(|redis| (redis.workload.to_string(), redis.container)).unwrap_or_default();
        let case = &self.stage.case;
        let failover_under =
            case.subject.sets.get().and_then(|sets| sets.failover_under(case.redis?));
        Survival {
            redis,
            container,
            event,
            compose,
            fate,
            reason: None,
            acknowledged: 0,
            lost: 0,
            down_ms: None,
            causes: Vec::new(),
            pods: BTreeMap::new(),
            details: Details {
                of_compose,
                compose_names,
                scaled_services,
                defined_in,
                failover_under,
                ..Details::default()
            },
        }
    }

    /// The commands of Docker Compose that do what the event does. In a set they name the service,
    /// or they would hit all of it.
    fn compose_commands(&self, event: Event, redis: &Redis) -> Option<String> {
        let commands = event
            .traits()
            .compose_without_volume
            .filter(|_| redis.data_in_container)
            .or(event.in_compose())?;
        let is_in_set = || {
            self.stage
                .roles()
                .is_ok_and(|roles| unmet_need(&roles, &redis.role, Event::AllPodsDeleted).is_none())
        };
        if !event.traits().hits_one_service || !is_in_set() {
            return Some(commands.to_owned());
        }
        // No command of Compose hits only one of a service's containers.
        if redis.role.server.replicas > Some(1) {
            return None;
        }

        let set = self.stage.set().ok()?;
        let service = set.get(&redis.workload)?.written_name();
        let of_service = |command: &str| {
            if command == "up" { command.to_owned() } else { format!("{command} {service}") }
        };
        Some(commands.split(", ").map(of_service).collect::<Vec<_>>().join(", "))
    }

    /// The file of this Redis, if its deployment is named after another of several paths.
    fn other_file_of(&self, redis: &Redis) -> Option<String> {
        let (subject, file) = (&self.stage.case.subject, &redis.role.server.id.place.file);
        let is_other = subject.parts.is_joined
            && !redis.of_compose
            && !file.starts_with(&subject.system.manifests);
        is_other.then(|| file.display().to_string())
    }
}

/// Adds to the observation why containers do not start, and returns the first reason. Fails if that
/// is a stand-in and not the manifests.
pub(in crate::scenario::steps) async fn explain_crashes(
    world: &mut World,
    run: &Run,
) -> Step<Option<Failure>> {
    let mut first = None;
    for member in run.view().members {
        let (pod, server) = (run.deployment.pod(&member), run.deployment.server(&member)?);
        let sidecar = member.blocked_sidecar.iter().filter(|name| !server.left_out.contains(name));
        let obstacle = [&member.container]
            .into_iter()
            .chain(sidecar)
            .find_map(|name| obstacle(&pod.json, name));
        let Some((obstacle, object)) = obstacle.zip(run.plan.set.get(&server.role.id.workload))
        else {
            continue;
        };
        let failure = world.stage.not_started(object, &member.pod, &obstacle).await;
        let Some(cause) = failure.cause().filter(|_| failure.is_violation()) else {
            if member.answers() {
                continue;
            }
            return Err(failure);
        };
        let log = if cause.last_words.is_empty() {
            String::new()
        } else {
            format!("; its log: {}", cause.last_words.join(" / "))
        };
        let (text, place) = (format!("{}{log}", cause.text), failure.places().first().cloned());
        run.observation.borrow_mut().crashes.push(Crash {
            pod: member.pod,
            container: member.container,
            text,
            place,
        });
        first.get_or_insert(failure);
    }
    Ok(first)
}

/// Heals what lasts, waits for recovery, reads back, and checks the observation.
async fn finish(world: &mut World, run: &Run) -> Step<(Observation, Checked)> {
    if run.has_lasting_fault() {
        world.heal().await?;
    }
    let compared = Box::pin(run.finish()).await?;
    if world.stage.case.tagged_event().is_some()
        && run.observation.borrow().after.as_ref().is_some_and(|after| after.problems.is_empty())
    {
        Box::pin(run.try_connections()).await?;
    }
    world.stage.evidence().timeline("comparison", serde_json::to_value(&compared)?);
    world.engine.compared = Some(compared);
    if run.observation.borrow().after.is_some() {
        explain_crashes(world, run).await?;
    }
    let claim_deletion = Box::pin(super::upgrade::claim_deletion(world)).await?;
    if let Err(error) = Box::pin(run.roll_back(claim_deletion)).await {
        world.stage.case.subject.remark(format!("the rollback was not tested: {error}"));
    }
    let (observation, plan) = (run.observation.borrow().clone(), &run.plan);
    world.stage.evidence().file("observation.json", serde_json::to_vec(&observation)?);
    let checked = check(&observation);
    if let Some(reason) = &checked.undecided {
        return Err(Failure::broken(reason).due_to(checked.stalled.then_some(Circumstance::Stall)));
    }
    if checked.recovered == Some(false) || !observation.before.problems.is_empty() {
        needs_all_tools(&observation, plan)?;
    }
    if checked.recovered == Some(true) {
        world.redis_is_back();
    }
    Ok((observation, checked))
}

/// All findings for the faults so far, warnings included.
pub(in crate::scenario::steps) async fn observed_findings(world: &mut World) -> Step<Vec<Finding>> {
    let run = world.run().await?;
    let (observation, checked) = finish(world, &run).await?;
    Ok(world.diagnose(&run.plan, &observation, &checked.symptoms).await.findings)
}

/// Completes the observation and judges it. Fails with the worst findings.
pub(in crate::scenario::steps) async fn judge(world: &mut World, run: &Run) -> Step {
    let (observation, checked) = finish(world, run).await?;
    let rules::Diagnosis { mut findings, causes, race } =
        world.diagnose(&run.plan, &observation, &checked.symptoms).await;
    // The test client can do without a Service, and an application cannot.
    for refusal in &world.stage.refused {
        findings.extend(rules::refused_service(
            &Index::of(&run.plan.set),
            &run.plan.redis.server.id.workload,
            &refusal.key,
        ));
    }
    let worst = findings.iter().map(|finding| finding.severity).max().unwrap_or(Severity::Warning);
    let decisive = || findings.iter().filter(|finding| finding.severity == worst);
    let seen = checked
        .symptoms
        .iter()
        .find(|symptom| symptom.severity == worst)
        .map(|symptom| symptom.text.as_str());
    let message =
        decisive().map(|finding| finding.text.as_str()).chain(seen).collect::<Vec<_>>().join("\n");
    let places = decisive().filter_map(|finding| finding.place.clone());
    let is_timeout = decisive().all(rules::is_unexplained) && has_only_timeouts(&checked);
    let verdict = match worst {
        Severity::Error if is_timeout => {
            Err(Failure::violated(message).standing_at(places).due_to(Some(Circumstance::Timeout)))
        }
        Severity::Error => Err(Failure::violated(message).standing_at(places)),
        Severity::Untested => Err(Failure::skipped(message).standing_at(places)),
        Severity::Warning => Ok(()),
    };
    let Some(event) = world.stage.case.tagged_event() else {
        let is_of_another_event =
            |events: &[Event]| events.iter().any(|event| Some(*event) != observation.event);
        decisive()
            .filter(|finding| verdict.is_ok() && !is_of_another_event(&finding.events))
            .for_each(|finding| world.stage.note(&finding.text));
        checked
            .down_ms
            .into_iter()
            .for_each(|ms| world.stage.note(format!("clients could not write for {ms} ms")));
        let errors = findings.iter().filter(|finding| finding.severity == Severity::Error);
        return verdict.map_err(|failure| failure.with_findings(errors.cloned().collect()));
    };

    // A stand-in may be why it does not start.
    let fate = if (checked.fate, worst) == (Fate::NeverStarts, Severity::Untested) {
        Fate::NotTried
    } else {
        checked.fate
    };
    let empty = world.empty_result(event, fate);
    world.engine.result = Some(Survival {
        reason: (fate == Fate::NotTried).then(|| {
            observation.skipped.clone().unwrap_or_else(|| "no master accepts writes".into())
        }),
        acknowledged: checked.acknowledged,
        lost: checked.lost,
        down_ms: checked.down_ms,
        causes,
        pods: checked.pods,
        details: Details {
            in_flight: checked.in_flight,
            failovers: checked.failovers,
            faults_left_out: observation
                .faults_left_out
                .clone()
                .filter(|_| observation.skipped.is_none()),
            recovered: checked.recovered,
            rollback: observation.upgrade.as_ref().and_then(|upgrade| upgrade.rollback.clone()),
            restarted: observation
                .upgrade
                .as_ref()
                .map(|upgrade| upgrade.restarted.clone())
                .unwrap_or_default(),
            clients: Some(observation.route.to_string()).filter(|route| !route.is_empty()),
            capacity: observation.capacity.clone().filter(|_| observation.skipped.is_none()),
            doubt: race.filter(|_| fate <= Fate::Waits).map(|_| Doubt::Race),
            stalled: observation.stall.clone(),
            connections: observation.connections.clone(),
            purpose: run.plan.usage.purpose.clone(),
            for_development: run.plan.usage.development.is_some(),
            may_lose_data: rules::tolerates_loss(&run.plan.usage, &run.plan.redis),
            findings,
            ..empty.details.clone()
        },
        ..empty
    });
    verdict
}

/// Discards the result if the run or a container ran into a limit of this machine, and returns that
/// limit.
pub(crate) async fn discard_if_limited(world: &mut World, outcome: &Outcome) -> Option<Failure> {
    let limit = world.stage.limit_hit().await.or_else(|| lacks_files(outcome))?;
    discard_event(world);
    Some(limit)
}

/// Forgets what the scenario's event has measured.
pub(crate) fn discard_event(world: &mut World) {
    world.engine.result = None;
}

fn has_only_timeouts(checked: &Checked) -> bool {
    let mut errors = checked.symptoms.iter().filter(|symptom| symptom.severity == Severity::Error);
    errors.all(|symptom| symptom.kind.depends_on_time() && !symptom.kind.is_loss())
}

/// Adds what the tags show where the images did not run. Manifests without a Redis have no plan.
fn add_findings_of_tags(world: &World, findings: &mut Vec<Finding>) {
    let Ok(plan) = deploy::plan(world) else { return };
    let index = Index::of(&plan.set);
    let facts = Facts::new(&index, &plan.roles, &plan.redis, &plan.usage);
    let mut found = rules::of_tags(&facts, world.engine.upgraded.as_ref());
    found.retain(|new| findings.iter().all(|known| known.id != new.id));
    findings.extend(found);
}

fn result_of(world: &mut World, result: &ScenarioResult) -> Option<Survival> {
    let mut survival = world.empty_result(world.stage.case.tagged_event()?, Fate::NotTried);
    match &result.outcome {
        _ if world.engine.result.is_some() => return world.engine.result.take(),
        Outcome::Failed { message, .. } => {
            let place = result.manifests.first().cloned();
            survival.details.findings.push(rules::failed_start(
                survival.redis.clone(),
                message.clone(),
                place.clone(),
            ));
            (survival.fate, survival.causes) =
                (Fate::NeverStarts, vec![Cause { text: message.clone(), place }]);
        }
        Outcome::Unsupported { capability, reason } => {
            survival.reason = Some(format!("{capability}: {reason}"));
        }
        Outcome::Skipped { reason } | Outcome::Broken { message: reason, .. } => {
            survival.reason = Some(reason.clone());
        }
        Outcome::Passed => {
            survival.reason =
                world.engine.impossible.take().or_else(|| Some("nothing happened".into()));
        }
    }
    Some(survival)
}

/// What replaces a failure that the limit of open files may have caused.
fn lacks_files(outcome: &Outcome) -> Option<Failure> {
    let (Outcome::Failed { message, .. } | Outcome::Broken { message, .. }) = outcome else {
        return None;
    };
    open_files::as_cause(message).map(|doubt| Failure::broken(format!("{doubt}. Seen: {message}")))
}

/// Moves an error to the refused object that it misses. What is written twice in its file becomes
/// its evidence.
fn blame_remarks(error: &mut Finding, refused: &[Refusal], remarks: &[String]) {
    let is_unexplained = rules::is_unexplained(error);
    let is_missed = |Refusal { key, place, .. }: &&Refusal| {
        let is_named = error.text.to_lowercase().contains(&format!(
            "{} \"{}\"",
            key.kind.to_lowercase(),
            key.name
        ));
        is_unexplained || is_named && error.place.as_ref() != Some(place)
    };
    if let Some(Refusal { key, place, reason }) = refused.iter().find(is_missed) {
        error.evidence.insert(
            0,
            std::mem::replace(&mut error.text, format!("The API server refuses {key}: {reason}")),
        );
        error.place = Some(place.clone());
        rules::blame_refusal(error);
    }
    let is_in_file = |remark: &str| {
        error
            .place
            .as_ref()
            .is_some_and(|place| remark.contains(&format!("{}:", place.file.display())))
    };
    let is_twice = |remark: &str| {
        remark.contains(" is defined again at ") || remark.contains(" is given twice: ")
    };
    let twice: Vec<String> = remarks
        .iter()
        .filter(|remark| is_twice(remark) && (is_unexplained || is_in_file(remark)))
        .cloned()
        .collect();
    error.evidence.extend(twice);
}

/// Fails if a start script called a tool that the stand-in for its image lacks. It may then have
/// chosen the wrong role.
pub(super) fn needs_all_tools(observation: &Observation, plan: &Plan) -> Step {
    for server in plan.roles.servers() {
        for container in plan
            .set
            .get(&server.id.workload)
            .and_then(Workload::of)
            .iter()
            .flat_map(Workload::containers)
        {
            let image = container.json["image"].as_str().unwrap_or_default();
            let logs = observation.logs.iter().filter(|log| {
                log.container == container.name() && log.pod.starts_with(&server.id.workload.name)
            });
            let lines = logs.flat_map(|log| &log.lines).map(String::as_str);
            if let Some(lack) = StandIn::applied(&plan.applied, image)
                .and_then(|stand_in| stand_in.lacks_program(lines))
            {
                let place = container.workload.object.place_of(&container.pointer);
                return Err(Failure::skipped(lack.at(&place)).held_against(Some(lack.record)));
            }
        }
    }
    Ok(())
}
