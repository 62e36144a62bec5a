//! Rule: a terminating pod asks the Sentinels for a failover while its Redis still takes writes.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::{Place, roles::Server};
use redis_conformance_observation::{
    observation::{EventObservation, ShardRecord, WriteOutcome},
    result::SymptomKind,
    view::HealthView,
    wordings::Logged,
};

pub(crate) const RULE: CauseRule = CauseRule {
    id: "handover-without-pause",
    title: "The master hands over while it still takes writes",
    category: Category::DataRisk,
    explanation: "`SENTINEL FAILOVER` promotes a replica and does not tell the master, which goes \
                  on acknowledging writes that are then lost. `min-replicas-to-write` only \
                  shortens that time.",
    fix: "Run `CLIENT PAUSE 30000 WRITE` on the master, wait a second for its replicas, and then \
          ask for the failover. The pause must last until Redis has stopped. It needs Redis 6.2.",
    confirm,
    inspect,
    ..CauseRule::FALLBACK
};

/// Explains a run that failed because writes from during the event were lost.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !matches!(context.symptom.kind, SymptomKind::LostInFlight { .. }) {
        return None;
    }
    explain_lossy_handover(context.facts, context.observation)
}

/// Reports the loss also for a run that tolerates it because the settings allow it. A planned stop
/// need not lose any writes.
fn inspect(facts: &ManifestFacts<'_>, observation: &EventObservation) -> Vec<Explanation> {
    if observation.is_upgrade() {
        return Vec::new();
    }
    let Some(explanation) = explain_lossy_handover(facts, observation) else { return Vec::new() };

    let why = format!("Writes acknowledged during the event were lost: {}", explanation.why);
    vec![Explanation { why, ..explanation }]
}

/// Explains writes that were lost during a graceful stop, if the pod itself asked for the failover.
pub(super) fn explain_lossy_handover(
    facts: &ManifestFacts<'_>,
    observation: &EventObservation,
) -> Option<Explanation> {
    let event = observation.event.filter(|event| event.spec().graceful)?;
    let masters = facts.masters(observation);
    let (shard, server) = masters.into_iter().find(|(shard, _)| lost_only_new_writes(shard))?;
    let mut later_masters = observation.views.iter().flat_map(HealthView::masters);
    let has_failed_over = later_masters.any(|(master, _)| master.pod != shard.pod);
    if !has_failed_over {
        return None;
    }

    let command_place = find_in_pod(facts, server, |server| failover_command(facts, server));
    let hook_place =
        find_in_pod(facts, server, |server| facts.place_of_field(server, "lifecycle/preStop"));
    let request_line = observation.logged(Logged::FailoverRequested);

    // A Sentinel that logs to a file, or logs only warnings, does not show the request. If even the
    // line with its id is missing, the manifests must have both a hook and the command instead.
    let has_sentinel_log = observation.logged(Logged::SentinelId).is_some();
    let place = if has_sentinel_log && request_line.is_some() {
        command_place.or(hook_place)?
    } else if !has_sentinel_log && hook_place.is_some() {
        command_place?
    } else {
        return None;
    };

    let why = facts
        .words()
        .fill("the {pod} asks the Sentinels for a failover while its Redis still takes writes");
    Some(Explanation::new(server, why).at(place).quote(request_line).for_event(event))
}

/// Whether the shard kept all writes from before the event, and lost some from during the event.
fn lost_only_new_writes(shard: &ShardRecord) -> bool {
    shard.read_back.as_ref().is_some_and(|read_back| read_back.lost == 0)
        && shard.writes.iter().any(|writes| writes.outcome == WriteOutcome::Lost)
}

/// Returns the first location that `find` gives for the server or for a Sentinel in its pod.
fn find_in_pod(
    facts: &ManifestFacts<'_>,
    server: &Server,
    find: impl Fn(&Server) -> Option<Place>,
) -> Option<Place> {
    facts.roles.servers().filter(|other| other.id.workload == server.id.workload).find_map(find)
}

/// Returns the location of `SENTINEL FAILOVER` in the server's `preStop` hook or in a shell trap.
fn failover_command(facts: &ManifestFacts<'_>, server: &Server) -> Option<Place> {
    let scripts = facts.scripts(server);
    let own_script = scripts.last()?;
    let command = own_script
        .pre_stop
        .iter()
        .chain(own_script.at_start())
        .find(|command| command.contains_words("sentinel failover"))?;
    Some(command.place.clone())
}
