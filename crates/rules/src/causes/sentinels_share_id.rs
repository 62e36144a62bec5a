//! Rule: several Sentinels have the same id, so they ignore each other.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation, logs,
};
use redis_conformance_manifest::{
    Edit, Place,
    roles::{ScriptCommand, Server, has_words},
};
use redis_conformance_observation::{
    view::{Member, ProblemKind},
    wordings::Logged,
};
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "sentinels-share-id",
    title: "Several Sentinels have one id",
    category: Category::Sentinel,
    explanation: "A Sentinel ignores every message that carries its own id. Sentinels with the \
                  same id never meet, so they have no quorum. With a quorum of 1, each fails over \
                  by itself.",
    fix: "Remove `sentinel myid` from the file that they share, or derive it from the {pod}'s \
          name.",
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "sentinel.conf: |\n  sentinel myid 0123456789abcdef0123456789abcdef01234567\n  sentinel \
         monitor m 10.0.0.1 6379 2",
        "sentinel.conf: |\n  sentinel myid ID-FROM-THE-POD-NAME\n  sentinel monitor m 10.0.0.1 \
         6379 2",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// The number of hexadecimal digits in a Sentinel's id.
const ID_LENGTH: usize = 40;

/// Explains a problem of a Sentinel, if another Sentinel has logged the same id.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let sentinel = affected_sentinel(context)?;
    let newest_first = context.observation.logs.iter().rev();
    let id_line = newest_first
        .filter(|log| log.pod == sentinel.pod)
        .find_map(|log| log.find(Logged::SentinelId))?;
    if !peer_logged_same_id(context, sentinel, id_line) {
        return None;
    }

    let server = context.facts.server_of(sentinel);
    let why = "the Sentinels have the same id, so they do not see each other";
    Some(
        Explanation::new(server, why)
            .at(context.facts.line_mentioning(server, &["myid"]))
            .quote(id_line),
    )
}

/// Returns the Sentinel that misses its peers, or one that reports a replica as the master.
fn affected_sentinel<'a>(context: &SymptomContext<'a>) -> Option<&'a Member> {
    if context.has_problem(&[ProblemKind::SentinelWithoutPeers]) {
        return context.affected_member();
    }

    // The Sentinels may have run competing failovers before any fault. One of these problems is
    // then the first symptom.
    if !context.has_problem(&[ProblemKind::SentinelWithoutMaster, ProblemKind::ReplicaNotSynced]) {
        return None;
    }
    let (sentinel, _) = context.monitors().find(|(_, monitor)| {
        !monitor.is_on_loopback() && context.view().reports_replica_as_master(monitor)
    })?;
    Some(sentinel)
}

/// Whether a running Sentinel in another pod has logged the id in `id_line`.
fn peer_logged_same_id(context: &SymptomContext<'_>, sentinel: &Member, id_line: &str) -> bool {
    for log in &context.observation.logs {
        let Some(other_id_line) = log.find(Logged::SentinelId) else { continue };

        // A pod that is gone does not count: it may have left its config file to this Sentinel.
        let is_running_peer = log.pod != sentinel.pod
            && context.view().sentinels().any(|(peer, _)| peer.pod == log.pod);
        if is_running_peer && logs::message(other_id_line) == logs::message(id_line) {
            return true;
        }
    }
    false
}

/// Warns if all pods of a Sentinel workload get the same `sentinel myid`.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let (server, place) = find_shared_id(facts)?;
    let why = "the Sentinels would not see each other: `sentinel myid` gives all the same id";
    Some(
        Explanation::new(server, why)
            .at(place)
            .mark_as_failure(ManifestFacts::image_source(server)),
    )
}

/// Removes the `sentinel myid` line.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (_, place) = find_shared_id(facts)?;
    Some(vec![Edit::Remove { place }])
}

/// Returns the first Sentinel workload whose pods share an id, and the location of that id.
fn find_shared_id<'a>(facts: &ManifestFacts<'a>) -> Option<(&'a Server, Place)> {
    for sentinel in facts.sentinels() {
        let server = &sentinel.server;
        if server.replicas != Some(1)
            && let Some(place) = place_of_fixed_id(facts, server)
        {
            return Some((server, place));
        }
    }
    None
}

/// Returns the location of a literal `sentinel myid`, unless a script may replace the id.
fn place_of_fixed_id(facts: &ManifestFacts<'_>, server: &Server) -> Option<Place> {
    let setting = ManifestFacts::sentinel_setting(server, "myid")?;
    let id = setting.values.get(1)?;
    let is_literal = id.len() == ID_LENGTH && id.chars().all(|digit| digit.is_ascii_hexdigit());
    if !is_literal {
        return None;
    }

    let may_be_edited = facts.may_run(server, |command| {
        command.place.line != setting.place.line && may_edit_id(command, id)
    });
    let has_other_ids = facts
        .scripts(server)
        .iter()
        .flat_map(|script| script.lines_with("myid"))
        .any(|line| !has_words(&line, id));
    if may_be_edited || has_other_ids {
        return None;
    }
    Some(setting.place.clone())
}

fn may_edit_id(command: &ScriptCommand, id: &str) -> bool {
    command
        .arguments()
        .iter()
        .any(|argument| has_words(argument, "myid") || has_words(argument, id))
}
