//! Rule: too few Sentinels are left to agree on a failover.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::{Edit, roles::Sentinel};
use redis_conformance_observation::view::ProblemKind;
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "sentinel-quorum-unreachable",
    title: "Too few Sentinels are left to agree on a failover",
    category: Category::Sentinel,
    explanation: "A failover needs the quorum and a majority of all Sentinels. Those in the \
                  master's pod or on its node are lost with it.",
    fix: "Run at least three Sentinels on different nodes, with a majority of them as the quorum.",
    predict,
    confirm,
    check,
    // A change to healthy manifests that triggers the rule, and a similar one that does not.
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 4",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// The fewest Sentinels that still have a majority after one is lost.
const MIN_SENTINELS: u64 = 3;

fn majority_of(sentinels: u64) -> u64 {
    sentinels / 2 + 1
}

/// Adds up the pods of these Sentinel workloads. Returns `None` if one has no fixed replica count.
fn count_pods<'s>(sentinels: impl Iterator<Item = &'s Sentinel>) -> Option<u64> {
    sentinels.map(|sentinel| sentinel.server.replicas).sum()
}

fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if context.is_not_promoted() {
        explain_failed_failover(context)
    } else {
        explain_failed_quorum_probe(context)
    }
}

/// Explains a pod that is not ready because its probe runs `SENTINEL CKQUORUM`.
fn explain_failed_quorum_probe(context: &SymptomContext<'_>) -> Option<Explanation> {
    let problem = context.problem_of(&[ProblemKind::NotReady])?;
    let warnings = &context.observation.warnings;
    let warning = warnings
        .iter()
        .rfind(|warning| warning.object == problem.pod && mentions_quorum(&warning.message))?;

    // The probe confirms what the manifests predict. Take the text, location and advice of the
    // prediction, and leave out its severity and its assumptions.
    let Explanation { subject, why, place, fix, .. } = predict(context.facts).pop()?;
    let explanation = Explanation { subject, place, fix, ..context.explain(why) };
    Some(explanation.quote(warning.message.as_str()))
}

fn mentions_quorum(message: &str) -> bool {
    ["ckquorum", "CKQUORUM", "NOQUORUM"].iter().any(|word| message.contains(word))
}

/// Explains why no replica was promoted, if too few Sentinels could vote.
fn explain_failed_failover(context: &SymptomContext<'_>) -> Option<Explanation> {
    let facts = context.facts;
    let before = &context.observation.before.view;
    let (sentinel, monitor) = before.monitors().min_by_key(|(_, monitor)| monitor.quorum)?;
    let server = facts.server_of(sentinel);

    // Without a replica, no number of votes would have helped.
    if before.replicas().next().is_none() && monitor.reachable_replicas.is_empty() {
        return None;
    }

    // If a Sentinel did not run even before the event, the manifests' numbers are not the cause.
    let total = before.sentinels().count() as u64;
    if count_pods(facts.sentinels().into_iter()).is_some_and(|declared| declared > total) {
        return None;
    }

    let voter_count = context.voter_count();
    let quorum = monitor.quorum;
    let majority = majority_of(total);
    if voter_count >= quorum.max(majority) {
        return None;
    }

    let why = if quorum > total {
        format!("the quorum is {quorum} and there are {total} Sentinels")
    } else {
        format!(
            "{voter_count} of {total} Sentinels were left, and a failover needs the quorum of \
             {quorum} and a majority of {majority}"
        )
    };
    let explanation = Explanation::new(server, why).with_member_states(context.view());

    // Blame the quorum if a lower one would help: a majority was left, or there are enough
    // Sentinels and the quorum exceeds their number.
    let majority_was_left = voter_count >= majority;
    let only_quorum_is_wrong = quorum > total && total >= MIN_SENTINELS;
    if majority_was_left || only_quorum_is_wrong {
        let fix = format!("Set the quorum to {majority}.");
        return Some(explanation.at(facts.place_of_monitor_line(server)).fix(fix));
    }
    if total < MIN_SENTINELS {
        return Some(explanation.at(facts.place_of_workload_field(server, "/spec/replicas")));
    }

    // The quorum and the number of Sentinels are fine. Blame their placement if the loss of the
    // master's node leaves no majority.
    let on_master_node = count_sentinels_on_master_node(context)?;
    if total - on_master_node >= majority {
        return None;
    }
    let why = format!("{}; {on_master_node} ran on the master's node", explanation.why);
    let fix = "Spread the Sentinels over nodes with a required `podAntiAffinity`.";
    Some(Explanation { why, ..explanation }.at(facts.place_of_field(server, "affinity")).fix(fix))
}

/// Counts the Sentinels that shared a node with the failed master before the event.
fn count_sentinels_on_master_node(context: &SymptomContext<'_>) -> Option<u64> {
    let before = &context.observation.before.view;
    let fault = context.fault()?;
    let master = before.members.iter().find(|member| member.pod == fault.master)?;
    Some(before.sentinels().filter(|(sentinel, _)| sentinel.node == master.node).count() as u64)
}

/// Reports each Sentinel workload in the namespace of Redis whose quorum can never be reached.
fn predict(facts: &ManifestFacts<'_>) -> Vec<Explanation> {
    let sentinels = &facts.roles.sentinels;
    let Some(total) = count_pods(sentinels.iter()) else { return Vec::new() };
    if total == 0 {
        return Vec::new();
    }

    let namespace = &facts.redis.server.id.workload.namespace;
    sentinels
        .iter()
        .filter(|sentinel| sentinel.server.id.workload.namespace == *namespace)
        .filter_map(|sentinel| explain_quorum_above_total(facts, sentinel, total))
        .collect()
}

fn explain_quorum_above_total(
    facts: &ManifestFacts<'_>,
    sentinel: &Sentinel,
    total: u64,
) -> Option<Explanation> {
    let monitor = sentinel.monitors.iter().max_by_key(|monitor| monitor.quorum)?;
    let quorum = u64::from(monitor.quorum?);
    if quorum <= total {
        return None;
    }

    let why = format!(
        "a failover may never begin: the quorum is {quorum} and the number of Sentinels is {total}"
    );
    let fix = if total < MIN_SENTINELS {
        format!("{} If you need no failover, set the quorum to {total}.", RULE.fix)
    } else {
        format!("Set the quorum to {}.", majority_of(total))
    };

    // The source says how certain it is that no more Sentinels run than the manifests ask for.
    let source = facts.scale_source(&sentinel.server);
    Some(
        Explanation::new(&sentinel.server, why)
            .at(monitor.place.clone())
            .mark_as_failure(source)
            .fix(fix),
    )
}

/// Warns if the quorum needs every Sentinel, although one is lost with the master's pod. Fewer than
/// three Sentinels are reported by `too-few-sentinels`.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let workload = &facts.redis.server.id.workload;
    let sidecar =
        facts.sentinels().into_iter().find(|sentinel| sentinel.server.id.workload == *workload)?;
    let monitor = sidecar.monitors.first()?;

    // The Sentinels in the pods of another workload may watch the same master.
    let sentinels = facts.roles.sentinels.iter();
    let voters = sentinels.filter(|other| other.server.id.workload.namespace == workload.namespace);
    let total = count_pods(voters)?;
    let needs_every_sentinel = monitor.quorum.map(u64::from) == Some(total);
    if total < MIN_SENTINELS || !needs_every_sentinel {
        return None;
    }

    let why = format!(
        "no failover would begin while the master's pod is gone: the quorum is {total} of {total} \
         Sentinels, and one is in that pod"
    );
    let fix = format!("Set the quorum to {}.", majority_of(total));
    Some(Explanation::new(&sidecar.server, why).at(monitor.place.clone()).fix(fix))
}

/// Scales a single Sentinel workload up to three pods, and lowers each quorum to the majority.
fn repair(facts: &ManifestFacts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let sentinels = facts.sentinels();
    let total = count_pods(sentinels.iter().copied())?;
    let mut edits = Vec::new();

    if let [only] = sentinels.as_slice()
        && total < MIN_SENTINELS
    {
        let workload = facts.objects.get(&only.server.id.workload)?;
        edits.push(Edit::set(workload, "/spec/replicas", MIN_SENTINELS));
    }

    let majority = majority_of(total.max(MIN_SENTINELS));
    for sentinel in sentinels {
        edits.extend(lower_quorum(sentinel, majority)?);
    }
    Some(edits)
}

/// Edits every `sentinel monitor` line, because a script may write one in each of its branches.
/// `None` if only the running container knows a port or a quorum.
fn lower_quorum(sentinel: &Sentinel, majority: u64) -> Option<Vec<Edit>> {
    if sentinel.monitors.iter().any(|monitor| monitor.port.is_none() || monitor.quorum.is_none()) {
        return None;
    }

    let mut edits = Vec::new();
    for line in sentinel.server.config.settings("sentinel") {
        let [option, _name, _host, port, quorum, ..] = &line.values[..] else { continue };
        if option == "monitor" && quorum.parse().is_ok_and(|quorum: u64| quorum > majority) {
            // In `sentinel monitor m HOST 6379 4`, the port tells the quorum from other numbers.
            let old_text = format!(" {port} {quorum}");
            let new_text = format!(" {port} {majority}");
            edits.push(Edit::replace(&line.place, option, &old_text, new_text));
        }
    }
    Some(edits)
}
