//! The findings about workloads that do not listen again, or could not be tested.

use crate::{
    manifest::{Source, Workload},
    rules::{Facts, Rule, draft::Draft, explanation::Explanation, severity::Impact},
    survival::{
        Event,
        check::listening::{Listens, usual_level},
        listening::{Listener, Listening, Pods},
        observation::Observation,
    },
    verdicts::{finding::Finding, rule_ids},
};

const STUCK: Rule = Rule {
    id: "worker-never-listens-again",
    title: "A worker does not listen again after a fault",
    explanation: "A workload was blocked or subscribed before a fault, and is not so again \
                  although Redis is healthy. It takes no jobs or messages until it is restarted.",
    fix: "Update its queue library, and let it reconnect and subscribe without a limit. Or let it \
          exit when it loses Redis.",
    ..Rule::UNKNOWN
};
const HALF_OPEN: Rule = Rule {
    id: "worker-waits-on-dead-connection",
    title: "A worker keeps waiting on a dead connection",
    explanation: "A lost node closes no connection. A worker without a read timeout or a short \
                  TCP keepalive keeps waiting for the old Redis.",
    fix: "Give its client a TCP keepalive of a few seconds (Celery: `socket_keepalive` and its \
          options), or a read timeout above its blocking time (ioredis: `socketTimeout`).",
    ..Rule::UNKNOWN
};
const UNTESTED: Rule = Rule {
    id: rule_ids::WORKER_NOT_TESTED,
    title: "A worker could not be tested",
    explanation: "Only a worker that runs, is idle, and blocks or subscribes can be tested. Redis \
                  must show its connections in `CLIENT LIST`.",
    fix: "Remove that cause, or name the other workers: `--run-applications=NAME`. A feature can \
          test this one with a real job.",
    ..Rule::UNKNOWN
};
pub(super) const RULES: &[Rule] = &[STUCK, HALF_OPEN, UNTESTED];

/// `None` if the workload listens again.
pub(crate) fn of_worker(
    facts: &Facts<'_>,
    observation: &Observation,
    listener: &Listener,
) -> Option<Finding> {
    let (listening, key) = (observation.listening.as_ref()?, listener.key());
    let (rule, mut explanation) = match listening.check(listener) {
        Listens::Again { .. } => return None,
        Listens::NoWorker { reason } | Listens::NotTested { reason } => (
            &UNTESTED,
            Explanation {
                why: format!("{key} was not tested: {reason}"),
                impact: Impact::Unknown,
                ..Explanation::default()
            },
        ),
        Listens::Exits { exit_code } => {
            let why = format!(
                "{key} never listens again: it exits with code {exit_code} when it loses Redis, \
                 and nothing restarts it"
            );
            let fix = if facts.is_compose(&facts.redis.server) {
                "Set `restart: unless-stopped`."
            } else {
                "Set `restartPolicy: Always`."
            };
            (&STUCK, Explanation { why, ..Explanation::default() }.fix(fix).fails(Source::Observed))
        }
        Listens::Never => {
            let has_reconnected = listener.restarts() > 0 || listener.wrong_database.is_some();
            let is_half_open = observation.event == Some(Event::NodeLost)
                && listening.errors_of(listener).is_empty()
                && !has_reconnected;
            (if is_half_open { &HALF_OPEN } else { &STUCK }, stuck(listening, listener))
        }
    };
    let keeps_data = observation
        .shards
        .iter()
        .all(|shard| shard.persistence.promise(Event::PodDeleted).is_some());
    if listening.was_emptied && keeps_data && explanation.impact == Impact::Failure {
        explanation = explanation.rests_on(Source::inferred(
            "Redis loses its data one day, although its volume keeps it at a restart",
        ));
    }
    explanation.evidence.extend(listener.log.iter().map(|line| format!("its log: {line}")));
    let main = facts
        .set
        .get(&key)
        .and_then(Workload::of)
        .and_then(|workload| workload.containers().find(|container| !container.init));
    let place = main.map(|main| main.workload.object.place_of(&format!("{}/image", main.pointer)));
    let mut finding =
        Draft::new(rule, Explanation { subject: key.to_string(), place, ..explanation }).finish();
    facts.reword(&mut finding);
    Some(finding)
}

fn stuck(listening: &Listening, listener: &Listener) -> Explanation {
    let end = listener.after.last().copied().unwrap_or_default();
    let (key, before, after) =
        (listener.key(), usual_level(&listener.before), usual_level(&listener.after));
    let why = format!(
        "{key} never listens again. It had {before} before the fault. {} s after Redis recovered \
         it has {after}",
        end.at_ms / 1000
    );
    let since = match &listener.trouble {
        Some(trouble) if end.pods < Pods::Running => trouble.clone(),
        _ if end.connections == 0 => "it runs and has no connection to Redis".to_owned(),
        _ => {
            format!("it runs and is connected; its last commands: {}", listener.commands.join(", "))
        }
    };
    let counts = listening.errors_of(listener);
    let errors = counts.iter().map(|(code, count)| {
        format!("Redis counts {count} {code} among its replies to all clients")
    });
    let fix = if counts.contains_key("NOGROUP") {
        Some("Create the group again at NOGROUP: `XGROUP CREATE … MKSTREAM`.")
    } else {
        counts.contains_key("READONLY").then_some(
            "Let it look up the master again at READONLY and at each reconnect, as Sentinel \
             clients do.",
        )
    };
    let astray = listener.wrong_database.map(|database| {
        format!("it asks for jobs in database {database}, which it did not use before")
    });
    let fix = fix.or(astray.as_ref().map(
        |_| "Name the database in the address of its client: a new connection forgets `SELECT`.",
    ));
    let evidence = [since].into_iter().chain(astray).chain(errors).collect();
    Explanation { why, evidence, fix: fix.map(str::to_owned), ..Explanation::default() }
        .fails(Source::Observed)
}
