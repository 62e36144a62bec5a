//! A pod asks for a failover at its end, while its Redis still takes writes.

use crate::{
    manifest::{Place, roles::Server},
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::{
        observation::{Observation, WriteOutcome},
        result::SymptomKind,
        view::View,
        wordings::Logged,
    },
};

pub(super) const RULE: Rule = Rule {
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
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    matches!(context.symptom.kind, SymptomKind::LostInFlight { .. })
        .then(|| lossy_handover(context.facts, context.observation))?
}

/// The settings may allow the loss, which a planned stop does not need.
fn inspect(facts: &Facts<'_>, observation: &Observation) -> Vec<Explanation> {
    let found = lossy_handover(facts, observation).filter(|_| !observation.is_upgrade());
    Vec::from_iter(found.map(|found| Explanation {
        why: format!("Writes acknowledged during the event were lost: {}", found.why),
        ..found
    }))
}

pub(super) fn lossy_handover(facts: &Facts<'_>, observation: &Observation) -> Option<Explanation> {
    let event = observation.event.filter(|event| event.spec().graceful)?;
    let (shard, server) = facts.masters(observation).into_iter().find(|(shard, _)| {
        shard.read_back.as_ref().is_some_and(|read| read.lost == 0)
            && shard.writes.iter().any(|writes| writes.outcome == WriteOutcome::Lost)
    })?;
    observation.views.iter().flat_map(View::masters).find(|(master, _)| master.pod != shard.pod)?;
    let (command, hook) = (
        in_pod(facts, server, |own| failover_command(facts, own)),
        in_pod(facts, server, |own| facts.field(own, "lifecycle/preStop")),
    );
    let request = observation.logged(Logged::FailoverRequested);
    // A Sentinel that logs to a file, or only warnings, does not show the request.
    let place = if observation.logged(Logged::SentinelId).is_some() {
        request.and(command.or(hook))
    } else {
        hook.and(command)
    }?;
    let explanation = Explanation::new(
        server,
        "the pod asks the Sentinels for a failover while its Redis still takes writes",
    );
    Some(Explanation { event: Some(event), ..explanation.at(place).quote(request) })
}

/// The first line that is found for the server or for a Sentinel beside it.
fn in_pod(
    facts: &Facts<'_>,
    server: &Server,
    find: impl Fn(&Server) -> Option<Place>,
) -> Option<Place> {
    facts.roles.servers().filter(|other| other.id.workload == server.id.workload).find_map(find)
}

/// The line of a hook or a trap that asks for a failover.
fn failover_command(facts: &Facts<'_>, server: &Server) -> Option<Place> {
    let scripts = facts.scripts(server);
    let script = scripts.last()?;
    let command = script
        .pre_stop
        .iter()
        .chain(script.at_start())
        .find(|command| command.is_given("sentinel failover"))?;
    Some(command.place.clone())
}
