//! The manifests start cluster nodes and do not join them.

use crate::{
    base::assumption::{Assumption, Kind},
    manifest::{Edit, Place, Source, Workload, roles::Command},
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{observation::Log, result::SymptomKind},
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "cluster-not-formed",
    title: "The nodes are not joined into a cluster",
    explanation: "Cluster nodes refuse all writes until they are joined and have slots. The run \
                  does that itself and tests the result. It is an error if a Job or service that \
                  should have done it ran without success.",
    fix: "Run `redis-cli --cluster create` once, by hand or in a Job that waits until every pod \
          answers.",
    confirm,
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    match context.symptom.kind {
        SymptomKind::ClusterNotFormed => formed_by_run(context),
        SymptomKind::OutsideCluster { node } => {
            outside_cluster(context, &context.observation.outside_cluster[node])
        }
        _ => None,
    }
}

fn outside_cluster(context: &Context<'_>, workload: &str) -> Option<Explanation> {
    let node = context
        .facts
        .roles
        .redis
        .iter()
        .find(|redis| redis.server.id.workload.to_string() == workload)?;
    let explanation = Explanation::new(
        &node.server,
        "the Cluster that ran does not have this node, so it was not tested",
    );
    Some(explanation.fix(
        "Check that it starts, and that the set-up names it. Test a second Cluster from files of \
         its own.",
    ))
}

pub(super) fn formed_by_run(context: &Context<'_>) -> Option<Explanation> {
    let view = &context.observation.before.view;
    let formed = format!(
        "the run formed it as an administrator would, with {} masters and {} replicas",
        view.masters().count(),
        view.replicas().count()
    );
    let Some((name, log)) = &context.observation.failed_job else {
        return Some(
            context
                .explain(format!("Nothing that ran here forms the cluster, so {formed}"))
                .at(context.setting("cluster-enabled")),
        );
    };

    // The pods of the servers may have the set-up too.
    let setup = setups(context.facts)
        .chain(context.facts.set.all.workloads())
        .find(|setup| setup.object.name() == name)?;
    let commands = context.facts.set.commands(&setup);
    let ending = context
        .observation
        .failed_job_exit
        .map(|code| format!(" exited with code {code} and"))
        .unwrap_or_default();
    let why = format!("{}{ending} did not form the cluster, so {formed}", name_of(&setup));
    let explanation = blame(context.explain(why), &setup)
        .quote(log.last_error().or(log.lines.last().map(String::as_str)))
        .rests_on(source_of_failure(&setup, &commands, log));

    // The usual fix asks for the set-up that these manifests have.
    Some(explanation.fix(""))
}

/// The workloads without a server.
pub(super) fn setups<'a>(facts: &Facts<'a>) -> impl Iterator<Item = Workload<'a>> + use<'a> {
    let roles = facts.roles;
    facts.set.all.workloads().filter(move |workload| {
        roles.servers().all(|server| server.id.workload != workload.object.key())
    })
}

pub(super) fn name_of(setup: &Workload<'_>) -> String {
    let object = setup.object;
    if object.is_of_compose() {
        format!("the {}", object.subject())
    } else {
        format!("{} {}", object.kind(), object.name())
    }
}

pub(super) fn blame(explanation: Explanation, setup: &Workload<'_>) -> Explanation {
    let container = format!("{}/containers/0", setup.pod_spec());
    let field =
        if setup.object.at(&format!("{container}/command")).is_some() { "command" } else { "args" };
    explanation.about(setup.object, &format!("{container}/{field}"))
}

/// How it is known that the set-up fails for its owner too.
fn source_of_failure(setup: &Workload<'_>, commands: &[Command], log: &Log) -> Source {
    if !setup.object.is_of_compose() {
        return Source::Observed;
    }

    let is_fixed = |host: &str| host == "localhost" || host.contains('.') || host.is_empty();
    let hosts =
        commands.iter().filter(|command| command.creates_cluster()).flat_map(Command::node_hosts);
    let logged = log
        .last_error()
        .and_then(|line| line.split_once("connect to Redis at ")?.1.split(':').next());
    if setup.object.shares_loopback() || hosts.chain(logged).any(is_fixed) {
        let record = Assumption::hindering(
            Kind::Ignored,
            "fixed addresses",
            "it uses an address that no container has here",
        );
        return Source::assumed(record, "To test it, give it the names of the services.");
    }
    if log.lines.last().is_some_and(|line| line.contains("type 'yes' to accept")) {
        return Source::inferred("it is not run by hand in a terminal");
    }
    Source::Observed
}

/// Lets the script of a Job wait for the last node that it names. A StatefulSet starts that one
/// last.
fn repair(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    let job = facts.set.all.of_kind("Job").find(|job| job.key().to_string() == finding.subject)?;
    let mut words = Workload::of(job)?
        .containers()
        .flat_map(|container| container.items("command").chain(container.items("args")));
    let (at, script) = words.find_map(|(at, word)| {
        Some((at, word.as_str().filter(|word| word.contains("--cluster create"))?))
    })?;
    let (above, command) =
        script.split_once("--cluster create").filter(|_| script.contains('\n'))?;
    let nodes = command
        .split_whitespace()
        .take_while(|word| !word.starts_with("--cluster-"))
        .filter_map(|word| word.split_once(':'));
    let (host, port) = nodes.last().filter(|(_, port)| port.parse::<u16>().is_ok())?;
    let start = job.place_of(&at);
    let place = Place { line: start.line + 1 + above.matches('\n').count() as u64, ..start };
    Some(vec![Edit::Insert {
        place,
        lines: vec![format!("until redis-cli -h {host} -p {port} ping; do sleep 2; done")],
    }])
}
