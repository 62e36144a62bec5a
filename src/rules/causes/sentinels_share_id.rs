//! Several Sentinels have one id.

use crate::{
    manifest::{
        Edit, Place,
        roles::{Command, Server, has_words},
    },
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation, logs},
    survival::{view::ProblemKind, wordings::Logged},
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "sentinels-share-id",
    title: "Several Sentinels have one id",
    category: Category::Sentinel,
    explanation: "A Sentinel ignores every message that carries its own id. Sentinels with the \
                  same id never meet, so they have no quorum. With a quorum of 1, each fails over \
                  by itself.",
    fix: "Remove `sentinel myid` from the file that they share, or derive it from the pod's name.",
    confirm,
    check,
    example: Some([
        "sentinel.conf: |\n  sentinel myid 0123456789abcdef0123456789abcdef01234567\n  sentinel \
         monitor m 10.0.0.1 6379 2",
        "sentinel.conf: |\n  sentinel myid ID-FROM-THE-POD-NAME\n  sentinel monitor m 10.0.0.1 \
         6379 2",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let member = if context.is(&[ProblemKind::SentinelWithoutPeers]) {
        context.member()?
    } else {
        // They may have failed over one against the other before any fault, which makes this the
        // first symptom.
        context.problem_of(&[ProblemKind::SentinelWithoutMaster, ProblemKind::ReplicaNotSynced])?;
        context
            .monitors()
            .find(|(_, monitor)| {
                !monitor.is_on_loopback() && context.view().names_a_replica(monitor)
            })?
            .0
    };
    let ids = || {
        context
            .observation
            .logs
            .iter()
            .filter_map(|log| Some((&log.pod, log.find(Logged::SentinelId)?)))
    };
    let (_, line) = ids().rfind(|(pod, _)| **pod == member.pod)?;
    // A pod that is gone may have left its config file to this one.
    let is_other = |pod: &str| {
        pod != member.pod && context.view().sentinels().any(|(other, _)| other.pod == pod)
    };
    ids().find(|(pod, other)| is_other(pod) && logs::message(other) == logs::message(line))?;
    let server = context.facts.server_of(member);
    let explanation =
        Explanation::new(server, "the Sentinels have the same id, so they do not see each other");
    Some(explanation.at(context.facts.mention(server, &["myid"])).quote(line))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let (server, place) = fixed_id(facts)?;
    let why = "the Sentinels would not see each other: `sentinel myid` gives all the same id";
    Some(Explanation::new(server, why).at(place).fails(Facts::image_source(server)))
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    Some(vec![Edit::Remove { place: fixed_id(facts)?.1 }])
}

/// Sentinels of one workload whose id is written out, and not replaced by a script.
fn fixed_id<'a>(facts: &Facts<'a>) -> Option<(&'a Server, Place)> {
    facts
        .sentinels()
        .into_iter()
        .map(|sentinel| &sentinel.server)
        .filter(|server| server.replicas != Some(1))
        .find_map(|server| {
            let setting = Facts::sentinel_setting(server, "myid")?;
            let id = setting
                .values
                .get(1)
                .filter(|id| id.len() == 40 && id.chars().all(|digit| digit.is_ascii_hexdigit()))?;
            let may_change = facts.may_run(server, |command| {
                command.place.line != setting.place.line && edits_id(command, id)
            });
            let is_one_of_several = facts
                .scripts(server)
                .iter()
                .flat_map(|script| script.lines_with("myid"))
                .any(|line| !has_words(&line, id));
            (!may_change && !is_one_of_several).then(|| (server, setting.place.clone()))
        })
}

fn edits_id(command: &Command, id: &str) -> bool {
    command
        .arguments()
        .iter()
        .any(|argument| has_words(argument, "myid") || has_words(argument, id))
}
