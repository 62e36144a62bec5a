//! Too few Sentinels are left to agree on a failover.

use crate::{
    manifest::Edit,
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::view::ProblemKind,
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "sentinel-quorum-unreachable",
    title: "Too few Sentinels are left to agree on a failover",
    category: Category::Sentinel,
    explanation: "A failover needs the quorum and a majority of all Sentinels. Those in the \
                  master's pod or on its node are lost with it.",
    fix: "Run at least three Sentinels on different nodes, with a majority of them as the quorum.",
    predict,
    confirm,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 4",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    if !context.is_not_promoted() {
        let problem = context.problem_of(&[ProblemKind::NotReady])?;
        let mut warnings =
            context.observation.warnings.iter().filter(|warning| warning.object == problem.pod);
        let probe = warnings.rfind(|warning| {
            ["ckquorum", "CKQUORUM", "NOQUORUM"].iter().any(|word| warning.message.contains(word))
        })?;
        let Explanation { subject, why, place, fix, .. } = predict(context.facts).pop()?;
        return Some(
            Explanation { subject, place, fix, ..context.explain(why) }
                .quote(probe.message.as_str()),
        );
    }
    let before = &context.observation.before.view;
    let (member, monitor) = before.monitors().min_by_key(|(_, monitor)| monitor.quorum)?;
    let (all, left, quorum) = (before.sentinels().count() as u64, context.voters(), monitor.quorum);
    let (majority, server) = (all / 2 + 1, context.facts.server_of(member));
    if left >= quorum.max(majority) {
        return None;
    }
    let why = if quorum > all {
        format!("the quorum is {quorum} and there are {all} Sentinels")
    } else {
        format!(
            "{left} of {all} Sentinels were left, and a failover needs the quorum of {quorum} and \
             a majority of {majority}"
        )
    };
    let explanation = Explanation::new(server, why).roles(context.view());
    Some(if left >= majority || quorum > all && all >= 3 {
        explanation
            .at(context.facts.monitor_line(server))
            .fix(format!("Set the quorum to {majority}."))
    } else if all < 3 {
        explanation.at(context.facts.workload_field(server, "/spec/replicas"))
    } else {
        let node = &before
            .members
            .iter()
            .find(|member| context.fault().is_some_and(|fault| fault.master == member.pod))?
            .node;
        let beside = before.sentinels().filter(|(member, _)| member.node == *node).count() as u64;
        if all - beside >= majority {
            return None;
        }
        Explanation {
            why: format!("{}; {beside} ran on the master's node", explanation.why),
            ..explanation
        }
        .at(context.facts.field(server, "affinity"))
        .fix("Spread the Sentinels over nodes with a required `podAntiAffinity`.")
    })
}

fn predict(facts: &Facts<'_>) -> Vec<Explanation> {
    let Some(all) =
        facts.roles.sentinels.iter().map(|sentinel| sentinel.server.replicas).sum::<Option<u64>>()
    else {
        return Vec::new();
    };
    let near = facts.roles.sentinels.iter().filter(|sentinel| {
        all > 0 && sentinel.server.id.workload.namespace == facts.redis.server.id.workload.namespace
    });
    near.filter_map(|sentinel| {
        let monitor = sentinel.monitors.iter().max_by_key(|monitor| monitor.quorum)?;
        let quorum = monitor.quorum.filter(|quorum| u64::from(*quorum) > all)?;
        let why = format!(
            "a failover may never begin: the quorum is {quorum} and the number of Sentinels is \
             {all}"
        );
        let explanation = Explanation::new(&sentinel.server, why)
            .at(monitor.place.clone())
            .fails(facts.scale_source(&sentinel.server));
        let fix = if all < 3 {
            format!("{} If you need no failover, set the quorum to {all}.", RULE.fix)
        } else {
            format!("Set the quorum to {}.", all / 2 + 1)
        };
        Some(explanation.fix(fix))
    })
    .collect()
}

/// The quorum needs every Sentinel, and one is lost with the master's pod. Fewer than three have a
/// rule of their own.
fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let sentinels = facts.sentinels();
    let beside = sentinels
        .iter()
        .find(|sentinel| sentinel.server.id.workload == facts.redis.server.id.workload)?;
    let monitor = beside.monitors.first()?;

    // The Sentinels in the pods of another workload may watch the same master.
    let voters =
        facts.roles.sentinels.iter().filter(|other| {
            other.server.id.workload.namespace == beside.server.id.workload.namespace
        });
    let all = voters.map(|sentinel| sentinel.server.replicas).sum::<Option<u64>>()?;
    if all < 3 || monitor.quorum.map(u64::from) != Some(all) {
        return None;
    }

    let why = format!(
        "no failover would begin while the master's pod is gone: the quorum is {all} of {all} \
         Sentinels, and one is in that pod"
    );
    Some(
        Explanation::new(&beside.server, why)
            .at(monitor.place.clone())
            .fix(format!("Set the quorum to {}.", all / 2 + 1)),
    )
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let sentinels = facts.sentinels();
    let all = sentinels.iter().map(|sentinel| sentinel.server.replicas).sum::<Option<u64>>()?;
    let mut edits = Vec::new();
    if let ([only], ..3) = (&sentinels[..], all) {
        edits.push(Edit::set(facts.set.get(&only.server.id.workload)?, "/spec/replicas", 3));
    }
    let majority = all.max(3) / 2 + 1;
    for monitor in sentinels.iter().flat_map(|sentinel| &sentinel.monitors) {
        let (port, quorum) = (monitor.port?, monitor.quorum?);
        edits.extend((u64::from(quorum) > majority).then(|| {
            Edit::replace(
                &monitor.place,
                "monitor",
                &format!(" {port} {quorum}"),
                format!(" {port} {majority}"),
            )
        }));
    }
    Some(edits)
}
