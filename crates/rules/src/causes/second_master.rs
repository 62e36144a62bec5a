//! Rule: a replicated Redis ends up with more than one master, which splits the data.

use crate::{
    CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation, start_script,
};
use redis_conformance_manifest::roles::ScriptCommand;
use redis_conformance_observation::{
    events::Event,
    result::SymptomKind,
    view::{HealthView, Member, ProblemKind, RedisTopology},
};

pub(super) const RULE: CauseRule = CauseRule {
    id: "second-master",
    title: "A replicated Redis can end up with a second master",
    explanation: "A pod that always starts as master does so after a failover too. Clients then \
                  write to two data sets.",
    fix: start_script::ADVICE,
    confirm,
    predict,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\ncontainer: {args: [sh, -c, '[ \
         $HOSTNAME = redis-0 ] || set -- --replicaof redis-0.redis 6379; exec redis-server $@']}",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\ncontainer: {args: [sh, -c, 'exec \
         redis-server --replicaof $(redis-cli -h redis -p 26379 sentinel get-master-addr-by-name \
         m)']}",
    ]),
    repair: Some(start_script::follow_sentinels),
    ..CauseRule::FALLBACK
};

/// The commands that ask a Sentinel for the master.
const SENTINEL_QUERIES: &[&str] = &[
    "get-master-addr-by-name",
    "get-primary-addr-by-name",
    "sentinel master",
    "sentinel masters",
    "sentinel primary",
    "info sentinel",
];

/// Explains several masters, and blames the one that the fewest Sentinels report as master.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !context.has_problem(&[ProblemKind::SeveralMasters]) {
        return None;
    }

    let view = context.view();
    let pods: Vec<&str> = view.masters().map(|(member, _)| member.pod.as_str()).collect();
    let pod_list = pods.join(", ");

    // In a Redis Cluster several masters are normal, and no script chooses the roles.
    if view.topology() == RedisTopology::Cluster {
        let why =
            format!("the masters {pod_list} claim some slots more than once, so the data is split");
        let place = context.place_of_setting("cluster-enabled");
        // The rule's usual fix does not apply here, and an empty one gives no advice.
        return Some(context.explain(why).at(place).with_member_states(view).fix(""));
    }

    let (extra_master, _) =
        view.masters().min_by_key(|(master, _)| count_monitors(view, master))?;
    let count = if pods.len() == 2 { "two".to_owned() } else { pods.len().to_string() };
    let when = if matches!(context.symptom.kind, SymptomKind::Unhealthy(_)) {
        "run from the start"
    } else {
        "remain after the event"
    };
    let why = format!(
        "{count} masters {when} ({pod_list}): {} follows no other Redis, so the data is split",
        extra_master.pod
    );

    let server = context.facts.server_of(extra_master);
    let place = context.facts.line_mentioning(server, &["replicaof", "slaveof"]);
    let fix = format!("{} The Redis that becomes a replica loses its data.", RULE.fix);
    Some(
        Explanation::new(server, why)
            .fix(fix)
            .at(place)
            .with_member_states(view)
            .fix_endangers_data(),
    )
}

/// Counts the Sentinel monitors that report this Redis as their master.
fn count_monitors(view: &HealthView, master: &Member) -> usize {
    view.monitors().filter(|(_, monitor)| monitor.points_to(master)).count()
}

/// Warns if the pods choose their roles without asking the Sentinels. A run may miss this flaw,
/// for example with only two pods.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    let server = &facts.redis.server;
    let can_fail_over =
        facts.redis.replicates && facts.pod_count() > 1 && !facts.sentinels().is_empty();
    // Only a command of the Redis container counts as asking. The Sentinels' port in a config file
    // does not, and neither does their own start script.
    if !can_fail_over || facts.may_run(server, queries_sentinel) {
        return Vec::new();
    }

    let why = "the first master would start as master again after a failover: nothing asks the \
               Sentinels at the start";
    let place = facts.line_mentioning(server, &["replicaof", "slaveof"]);
    vec![facts.blame_redis(why).at(place).for_event(Event::Failover)]
}

/// Whether the command queries a Sentinel. Merely waiting for its port does not count.
pub(super) fn queries_sentinel(command: &ScriptCommand) -> bool {
    let has_sentinel_address = command
        .words
        .iter()
        .chain(&command.output)
        .any(|word| word.ends_with(":26379") || word.ends_with("/26379"));
    let is_client = command.is_redis_cli() || command.program() == "nc";
    let has_sentinel_port = is_client && command.has_argument("26379");
    let only_waits = command.has_argument("ping")
        || command.arguments().iter().any(|word| word.starts_with("-z"));

    let talks_to_sentinel = (has_sentinel_address || has_sentinel_port) && !only_waits;
    talks_to_sentinel || SENTINEL_QUERIES.iter().any(|query| command.contains_words(query))
}
