//! Reports workers that do not listen again after a fault, or that could not be tested.
//!
//! A run samples the connections of each worker before and after it injects a fault, and stores the
//! samples in its observation. This file turns them into a finding for the report.

use crate::{
    CauseRule, ManifestFacts, draft::FindingDraft, explanation::Explanation,
    severity::FindingImpact,
};
use redis_conformance_manifest::{FactSource, ObjectKey, Place, Workload};
use redis_conformance_observation::{
    check::listening::{ListeningResult, usual_level},
    events::Event,
    listening::{ListeningRecord, ListeningWorkload, SlowestPodState},
    observation::EventObservation,
};
use redis_conformance_verdicts::{finding::Finding, rule_ids};

const NEVER_LISTENS_AGAIN: CauseRule = CauseRule {
    id: "worker-never-listens-again",
    title: "A worker does not listen again after a fault",
    explanation: "A workload was blocked or subscribed before a fault, and is not so again \
                  although Redis is healthy. It takes no jobs or messages until it is restarted.",
    fix: "Update its queue library, and let it reconnect and subscribe without a limit. Or let it \
          exit when it loses Redis.",
    ..CauseRule::FALLBACK
};

const WAITS_ON_DEAD_CONNECTION: CauseRule = CauseRule {
    id: "worker-waits-on-dead-connection",
    title: "A worker keeps waiting on a dead connection",
    explanation: "A lost node closes no connection. A worker without a read timeout or a short \
                  TCP keepalive keeps waiting for the old Redis.",
    fix: "Give its client a TCP keepalive of a few seconds (Celery: `socket_keepalive` and its \
          options), or a read timeout above its blocking time (ioredis: `socketTimeout`).",
    ..CauseRule::FALLBACK
};

const UNTESTED: CauseRule = CauseRule {
    id: rule_ids::WORKER_NOT_TESTED,
    title: "A worker could not be tested",
    explanation: "Only a worker that runs, is idle, and blocks or subscribes can be tested. Redis \
                  must show its connections in `CLIENT LIST`.",
    fix: "Remove that cause, or name the other workers: `--run-applications=NAME`. A feature can \
          test this one with a real job.",
    ..CauseRule::FALLBACK
};

pub(super) const RULES: &[CauseRule] = &[NEVER_LISTENS_AGAIN, WAITS_ON_DEAD_CONNECTION, UNTESTED];

/// Returns the finding about one worker, or `None` if the worker listens again.
pub fn worker_finding(
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
    worker: &ListeningWorkload,
) -> Option<Finding> {
    let record = observation.listening.as_ref()?;
    let key = worker.key();
    let (rule, mut explanation) = match record.check(worker) {
        ListeningResult::Again { .. } => return None,
        ListeningResult::NoWorker { reason } | ListeningResult::NotTested { reason } => {
            let why = format!("{key} was not tested: {reason}");
            let explanation = Explanation {
                why,
                reason: Some(reason.to_string()),
                impact: FindingImpact::Unknown,
                ..Explanation::default()
            };
            (&UNTESTED, explanation)
        }
        ListeningResult::Exits { exit_code } => {
            (&NEVER_LISTENS_AGAIN, explain_exit(facts, &key, exit_code))
        }
        ListeningResult::Never => {
            let has_reconnected = worker.restarts() > 0 || worker.wrong_database.is_some();
            let is_half_open = observation.event == Some(Event::NodeLost)
                && record.errors_of(worker).is_empty()
                && !has_reconnected;
            let rule = if is_half_open { &WAITS_ON_DEAD_CONNECTION } else { &NEVER_LISTENS_AGAIN };
            (rule, explain_stuck(record, worker))
        }
    };

    // The run may have deleted the data files on purpose. If the volume of each master would have
    // kept them, the failure rests on the assumption that Redis ever loses its data.
    let keeps_data = observation
        .shards
        .iter()
        .all(|shard| shard.persistence.guarantee(Event::PodDeleted).is_some());
    if record.was_emptied && keeps_data && explanation.impact == FindingImpact::Failure {
        explanation = explanation.with_fact_source(FactSource::inferred(
            "Redis loses its data one day, although its volume keeps it at a restart",
        ));
    }

    explanation.evidence.extend(worker.log.iter().map(|line| format!("its log: {line}")));
    explanation.subject = key.to_string();
    explanation.place = place_of_image(facts, &key);
    let mut finding = FindingDraft::new(rule, explanation, facts.words()).finish();
    facts.restore_names(&mut finding);
    Some(finding)
}

/// Returns the location of the image of the workload's first container that is no init container.
fn place_of_image(facts: &ManifestFacts<'_>, key: &ObjectKey) -> Option<Place> {
    let workload = Workload::of(facts.objects.get(key)?)?;
    let container = workload.containers().find(|container| !container.init)?;
    Some(workload.object.place_of(&format!("{}/image", container.pointer)))
}

/// Explains a worker that exited and was not restarted.
fn explain_exit(facts: &ManifestFacts<'_>, key: &ObjectKey, exit_code: i32) -> Explanation {
    let why = format!(
        "{key} never listens again: it exits with code {exit_code} when it loses Redis, and \
         nothing restarts it"
    );
    let fix = format!("Set `{}`.", facts.platform(&facts.redis.server).words.restart_always);
    Explanation { why, ..Explanation::default() }.fix(fix).mark_as_failure(FactSource::Observed)
}

/// Explains a worker that still did not listen when the run stopped watching it.
fn explain_stuck(record: &ListeningRecord, worker: &ListeningWorkload) -> Explanation {
    let last_sample = worker.after.last().copied().unwrap_or_default();
    let key = worker.key();
    // Each level is the worker's usual number of blocked connections and of subscriptions.
    let before = usual_level(&worker.before);
    let after = usual_level(&worker.after);
    let why = format!(
        "{key} never listens again. It had {before} before the fault. {} s after Redis recovered \
         it has {after}",
        last_sample.at_ms / 1000
    );

    let state = match &worker.trouble {
        Some(why_down) if last_sample.pods < SlowestPodState::Running => why_down.clone(),
        _ if last_sample.connections == 0 => "it runs and has no connection to Redis".to_owned(),
        _ => {
            format!("it runs and is connected; its last commands: {}", worker.commands.join(", "))
        }
    };
    let mut evidence = vec![state];
    if let Some(database) = worker.wrong_database {
        evidence
            .push(format!("it asks for jobs in database {database}, which it did not use before"));
    }
    let error_counts = record.errors_of(worker);
    for (code, count) in &error_counts {
        evidence.push(format!("Redis counts {count} {code} among its replies to all clients"));
    }

    let fix = if error_counts.contains_key("NOGROUP") {
        Some("Create the group again at NOGROUP: `XGROUP CREATE … MKSTREAM`.")
    } else if error_counts.contains_key("READONLY") {
        Some(
            "Let it look up the master again at READONLY and at each reconnect, as Sentinel \
             clients do.",
        )
    } else if worker.wrong_database.is_some() {
        Some("Name the database in the address of its client: a new connection forgets `SELECT`.")
    } else {
        None
    };
    Explanation { why, evidence, fix: fix.map(str::to_owned), ..Explanation::default() }
        .mark_as_failure(FactSource::Observed)
}
