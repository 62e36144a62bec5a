//! More than one Redis of a replicated set stays master.

use crate::{
    manifest::roles::Command,
    rules::{Facts, Rule, context::Context, explanation::Explanation, start_script},
    survival::{
        Event,
        result::SymptomKind,
        view::{ProblemKind, Topology},
    },
};

pub(super) const RULE: Rule = Rule {
    id: "second-master",
    title: "A replicated Redis can end up with a second master",
    explanation: "A pod that always starts as master does so after a failover too. Clients then \
                  write to two data sets.",
    fix: start_script::ADVICE,
    confirm,
    predict,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\ncontainer: {args: [sh, -c, '[ \
         $HOSTNAME = redis-0 ] || set -- --replicaof redis-0.redis 6379; exec redis-server $@']}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\ncontainer: {args: [sh, -c, 'exec \
         redis-server --replicaof $(redis-cli -h redis -p 26379 sentinel get-master-addr-by-name \
         m)']}",
    ]),
    repair: Some(start_script::follow_sentinels),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.problem_of(&[ProblemKind::SeveralMasters])?;
    let view = context.view();
    let pods: Vec<&str> = view.masters().map(|(member, _)| member.pod.as_str()).collect();
    if view.topology() == Topology::Cluster {
        // Several masters are normal here, and no script chooses the roles.
        let why = format!(
            "the masters {} claim some slots more than once, so the data is split",
            pods.join(", ")
        );
        return Some(
            context.explain(why).at(context.setting("cluster-enabled")).roles(view).fix(""),
        );
    }
    let (extra, _) = view.masters().min_by_key(|(member, _)| {
        view.monitors().filter(|(_, monitor)| monitor.names(member)).count()
    })?;
    let count = if pods.len() == 2 { "two".to_owned() } else { pods.len().to_string() };
    let when = if matches!(context.symptom.kind, SymptomKind::Unhealthy(_)) {
        "run from the start"
    } else {
        "remain after the event"
    };
    let server = context.facts.server_of(extra);
    let why = format!(
        "{count} masters {when} ({}): {} follows no other Redis, so the data is split",
        pods.join(", "),
        extra.pod
    );
    let fix = format!("{} The Redis that becomes a replica loses its data.", RULE.fix);
    Some(
        Explanation::new(server, why)
            .fix(fix)
            .at(context.facts.mention(server, &["replicaof", "slaveof"]))
            .roles(view)
            .endangers_data(),
    )
}

/// A run may miss the fault, for example with only two pods.
fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let server = &facts.redis.server;
    let is_fixed = facts.redis.replicates && facts.pods() > 1 && !facts.sentinels().is_empty();
    let why = "the first master would start as master again after a failover: nothing asks the \
               Sentinels at the start";
    Vec::from_iter((is_fixed && !asks_sentinels(facts)).then(|| {
        facts
            .warn(why)
            .at(facts.mention(server, &["replicaof", "slaveof"]))
            .of_event(Event::Failover)
    }))
}

/// Whether a command that runs at the start asks a Sentinel. Their port in a config file, or their
/// own start script, does not count.
fn asks_sentinels(facts: &Facts<'_>) -> bool {
    facts.may_run(&facts.redis.server, is_question)
}

pub(super) fn is_question(command: &Command) -> bool {
    const QUESTIONS: &[&str] = &[
        "get-master-addr-by-name",
        "get-primary-addr-by-name",
        "sentinel master",
        "sentinel masters",
        "sentinel primary",
        "info sentinel",
    ];
    let has_address = command
        .words
        .iter()
        .chain(&command.output)
        .any(|word| word.ends_with(":26379") || word.ends_with("/26379"));
    let has_port =
        (command.is_redis_cli() || command.program() == "nc") && command.has_argument("26379");
    let only_waits = command.has_argument("ping")
        || command.arguments().iter().any(|word| word.starts_with("-z"));
    let connects = (has_address || has_port) && !only_waits;
    connects || QUESTIONS.iter().any(|question| command.is_given(question))
}
