//! The manifests start cluster nodes and do not join them.

use crate::{
    manifest::{Edit, Place, Workload},
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::result::SymptomKind,
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "cluster-not-formed",
    title: "The nodes are not joined into a cluster",
    explanation: "Cluster nodes refuse all writes until they are joined and have slots. The run does that itself and tests the result. \
        It is an error if a Job that should have done it ran without success.",
    fix: "Run `redis-cli --cluster create` once, by hand or in a Job that waits until every pod answers.",
    confirm,
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    (context.symptom.kind == SymptomKind::ClusterNotFormed).then_some(())?;
    let view = &context.observation.before.view;
    let formed = format!(
        "the run formed it as an administrator would, with {} masters and {} replicas",
        view.masters().count(),
        view.replicas().count()
    );
    let Some((name, log)) = &context.observation.failed_job else {
        return Some(
            context.explain(format!("Nothing that ran here forms the cluster, so {formed}")).at(context.setting("cluster-enabled")),
        );
    };
    let job = context.facts.set.all.of_kind("Job").find(|job| job.name() == name)?;
    let is_error = |line: &&String| ["ERR", "Could not", "Invalid", "not found"].iter().any(|word| line.contains(word));
    let line = log.lines.iter().rfind(is_error).or(log.lines.last()).map(String::as_str);
    Some(
        context
            .explain(format!("Job {name} did not form the cluster, so {formed}"))
            .about(job, "/spec/template/spec/containers/0/command")
            .quote(line),
    )
}

/// Lets the script of a Job wait for the last node that it names. A StatefulSet starts that one last.
fn repair(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    let job = facts.set.all.of_kind("Job").find(|job| job.key().to_string() == finding.subject)?;
    let mut words = Workload::of(job)?.containers().flat_map(|container| container.items("command").chain(container.items("args")));
    let (at, script) = words.find_map(|(at, word)| Some((at, word.as_str().filter(|word| word.contains("--cluster create"))?)))?;
    let (above, command) = script.split_once("--cluster create").filter(|_| script.contains('\n'))?;
    let nodes = command.split_whitespace().take_while(|word| !word.starts_with("--cluster-")).filter_map(|word| word.split_once(':'));
    let (host, port) = nodes.last().filter(|(_, port)| port.parse::<u16>().is_ok())?;
    let start = job.place_of(&at);
    let place = Place { line: start.line + 1 + above.matches('\n').count() as u64, ..start };
    Some(vec![Edit::Insert { place, lines: vec![format!("until redis-cli -h {host} -p {port} ping; do sleep 2; done")] }])
}
