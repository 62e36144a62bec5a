//! Rule: the manifests start the nodes of a Redis Cluster and do not join them.
//!
//! A *set-up* is the Job or Compose service that should run `redis-cli --cluster create`. If there
//! is none, or if it fails, the test run forms the cluster itself and reports this finding.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_base::assumption::{Assumption, AssumptionKind};
use redis_conformance_manifest::{
    Edit, FactSource, Place, Workload, compose::ComposeService, roles::ScriptCommand,
};
use redis_conformance_observation::{
    observation::ContainerLog, result::SymptomKind, view::HealthView,
};
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "cluster-not-formed",
    title: "The nodes are not joined into a cluster",
    explanation: "Cluster nodes refuse all writes until they are joined and have slots. The run \
                  does that itself and tests the result. It is an error if a Job or service that \
                  should have done it ran without success.",
    fix: "Run `redis-cli --cluster create` once, by hand or in a Job that waits until every {pod} \
          answers.",
    confirm,
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains a cluster that the test run had to form, or a node that is not part of the cluster.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    match context.symptom.kind {
        SymptomKind::ClusterNotFormed => explain_formed_by_run(context),
        SymptomKind::OutsideCluster { node: index } => {
            let workload_key = &context.observation.outside_cluster[index];
            explain_node_outside_cluster(context, workload_key)
        }
        _ => None,
    }
}

fn explain_node_outside_cluster(
    context: &SymptomContext<'_>,
    workload_key: &str,
) -> Option<Explanation> {
    let nodes = &context.facts.roles.redis;
    let node = nodes.iter().find(|redis| redis.server.id.workload.to_string() == workload_key)?;

    let why = "the Cluster that ran does not have this node, so it was not tested";
    let fix = "Check that it starts, and that the set-up names it. Test a second Cluster from \
               files of its own.";
    Some(Explanation::new(&node.server, why).fix(fix))
}

/// Explains why the test run had to form the cluster: there is no set-up, or the set-up failed.
pub(super) fn explain_formed_by_run(context: &SymptomContext<'_>) -> Option<Explanation> {
    // This is the state of the servers once the cluster was formed, before any disruption.
    let view = &context.observation.before.view;
    let outcome = format!(
        "the run formed it as an administrator would, with {} masters and {} replicas",
        view.masters().count(),
        view.replicas().count()
    );
    let Some((job_name, log)) = &context.observation.failed_job else {
        let why = format!("Nothing that ran here forms the cluster, so {outcome}");
        return Some(context.explain(why).at(context.place_of_setting("cluster-enabled")));
    };

    // Prefer a workload without servers. But the set-up may also run in the pod of a server, so
    // fall back on all workloads.
    let setup = setup_candidates(context.facts)
        .chain(context.facts.objects.manifests.workloads())
        .find(|setup| setup.object.name() == job_name)?;
    let commands = context.facts.objects.commands(&setup);

    let exit_note = match context.observation.failed_job_exit {
        Some(code) => format!(" exited with code {code} and"),
        None => String::new(),
    };
    let why = format!("{}{exit_note} did not form the cluster, so {outcome}", setup_name(&setup));
    let last_line = log.lines.last().map(String::as_str);
    let explanation = point_at_setup(context.explain(why), &setup)
        .quote(log.last_error().or(last_line))
        .with_fact_source(source_of_failure(&setup, &commands, log, view));

    // Show no fix: the rule's usual one asks for a set-up, and these manifests have one already.
    Some(explanation.fix(""))
}

/// Returns the workloads that may be a set-up: those that run neither Redis nor Sentinel.
pub(super) fn setup_candidates<'a>(
    facts: &ManifestFacts<'a>,
) -> impl Iterator<Item = Workload<'a>> + use<'a> {
    let roles = facts.roles;
    facts.objects.manifests.workloads().filter(move |workload| {
        roles.servers().all(|server| server.id.workload != workload.object.key())
    })
}

/// Returns the name of the set-up for a message, such as `Job create-cluster`.
pub(super) fn setup_name(setup: &Workload<'_>) -> String {
    let object = setup.object;
    if object.is_of_compose() {
        format!("the {}", object.report_name())
    } else {
        format!("{} {}", object.kind(), object.name())
    }
}

/// Points the explanation at the command line of the set-up's first container.
pub(super) fn point_at_setup(explanation: Explanation, setup: &Workload<'_>) -> Explanation {
    let container_pointer = format!("{}/containers/0", setup.pod_spec());
    let has_command = setup.object.at(&format!("{container_pointer}/command")).is_some();
    let field = if has_command { "command" } else { "args" };
    explanation.blame_object(setup.object, &format!("{container_pointer}/{field}"))
}

/// Returns how certain it is that the set-up also fails outside the test run. A Compose service may
/// fail only because the run gives the containers other addresses, or has no terminal.
fn source_of_failure(
    setup: &Workload<'_>,
    commands: &[ScriptCommand],
    log: &ContainerLog,
    view: &HealthView,
) -> FactSource {
    if !setup.object.is_of_compose() {
        return FactSource::Observed;
    }

    if setup.object.compose().is_some_and(ComposeService::shares_loopback)
        || uses_foreign_address(commands, log, view)
    {
        // Record that the run ignores these addresses, which may be what hinders the set-up.
        let assumption = Assumption::hindering(
            AssumptionKind::Ignored,
            "fixed addresses",
            "it uses an address that no container has here",
        );
        return FactSource::assumed(assumption, "To test it, give it the names of the services.");
    }

    let waits_for_confirmation =
        log.lines.last().is_some_and(|line| line.contains("type 'yes' to accept"));
    if waits_for_confirmation {
        // `redis-cli` asked a question that nothing answered. The report completes this text to
        // "This assumes that it is not run by hand in a terminal".
        return FactSource::inferred("it is not run by hand in a terminal");
    }
    FactSource::Observed
}

/// Whether the set-up's commands or its last error name a node by an address that no server has.
fn uses_foreign_address(commands: &[ScriptCommand], log: &ContainerLog, view: &HealthView) -> bool {
    let is_foreign = |host: &str| is_foreign_address(host, view);
    let mut hosts = commands
        .iter()
        .filter(|command| command.creates_cluster())
        .flat_map(ScriptCommand::node_hosts);
    hosts.any(is_foreign) || unreachable_host(log).is_some_and(is_foreign)
}

/// Whether the host is neither the name of a Compose service nor the address of a server.
fn is_foreign_address(host: &str, view: &HealthView) -> bool {
    if host.is_empty() || host == "localhost" {
        return true;
    }
    host.contains('.') && view.members.iter().all(|member| member.ip != host)
}

/// Returns the host that `redis-cli` could not connect to, if that is the last error in the log.
fn unreachable_host(log: &ContainerLog) -> Option<&str> {
    let (_, address) = log.last_error()?.split_once("connect to Redis at ")?;
    address.split(':').next()
}

/// Inserts a line into the script of a Job, so that it waits for the last node of its
/// `--cluster create`. A StatefulSet starts that node last.
fn repair(facts: &ManifestFacts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    let job = facts
        .objects
        .manifests
        .of_kind("Job")
        .find(|job| job.key().to_string() == finding.subject)?;
    let (pointer, script) = find_create_script(&Workload::of(job)?)?;
    // A line can only be inserted into a script that is a YAML block of several lines.
    if !script.contains('\n') {
        return None;
    }

    let (text_before, arguments) = script.split_once("--cluster create")?;
    let nodes = arguments
        .split_whitespace()
        .take_while(|word| !word.starts_with("--cluster-"))
        .filter_map(|word| word.split_once(':'));
    let (host, port) = nodes.last().filter(|(_, port)| port.parse::<u16>().is_ok())?;

    // The text of a YAML block begins on the line below its `|`.
    let script_place = job.place_of(&pointer);
    let lines_before = text_before.matches('\n').count() as u64;
    let place = Place { line: script_place.line + 1 + lines_before, ..script_place };
    let wait_command = format!("until redis-cli -h {host} -p {port} ping; do sleep 2; done");
    Some(vec![Edit::Insert { place, lines: vec![wait_command] }])
}

/// Returns the JSON pointer and the text of the first item of `command` or `args` that contains
/// `--cluster create`.
fn find_create_script<'a>(job: &Workload<'a>) -> Option<(String, &'a str)> {
    for container in job.containers() {
        for (pointer, item) in container.items("command").chain(container.items("args")) {
            if let Some(script) = item.as_str()
                && script.contains("--cluster create")
            {
                return Some((pointer, script));
            }
        }
    }
    None
}
