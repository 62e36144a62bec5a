//! A part of the deployment works only if it starts after Redis.

use super::{cluster_not_formed, container_does_not_start};
use crate::{
    manifest::{
        Edit, Source,
        roles::{Command, Script, Sentinel},
    },
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::result::SymptomKind,
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "start-order",
    title: "A workload fails if it starts before Redis is up",
    explanation: "A Sentinel, a replica or a Job that looks for Redis only once fails if all \
                  manifests are applied together. An init container that has succeeded does not \
                  run again. The run starts such a workload again once Redis is up, and tests the \
                  result. It is an error if one file, chart or kustomization has both.",
    fix: "Let its script try again until Redis answers.",
    confirm,
    check,
    example: Some([
        r#"more:
- apiVersion: v1
  kind: Pod
  metadata: {name: watch}
  spec:
    volumes: [{name: w, emptyDir: {}}]
    containers: [{name: watch, image: 'redis:7', command: [redis-sentinel, /w/s.conf], volumeMounts: [{name: w, mountPath: /w}]}]
    initContainers:
    - name: find
      image: redis:7
      volumeMounts: [{name: w, mountPath: /w}]
      command: [sh, -c, 'M=$(redis-cli -h redis role | sed -n 2p); echo "sentinel monitor m $M 6379 1" > /w/s.conf']"#,
        r#"more:
- apiVersion: v1
  kind: Pod
  metadata: {name: watch}
  spec:
    volumes: [{name: w, emptyDir: {}}]
    containers: [{name: watch, image: 'redis:7', command: [redis-sentinel, /w/s.conf], volumeMounts: [{name: w, mountPath: /w}]}]
    initContainers:
    - name: find
      image: redis:7
      volumeMounts: [{name: w, mountPath: /w}]
      command: [sh, -c, 'M=$(redis-cli -h redis role | sed -n 2p); [ "$M" ] || exit 1; echo "sentinel monitor m $M 6379 1" > /w/s.conf']"#,
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let SymptomKind::StartedEarly { start } = context.symptom.kind else { return None };
    let start = &context.observation.early_starts[start];
    let facts = context.facts;
    let workload = facts
        .set
        .all
        .workloads()
        .find(|workload| workload.object.key().to_string() == start.workload)?;
    let lookup = facts.set.commands(&workload).into_iter().find(Command::is_redis_cli);
    let why = format!(
        "{} failed when it started together with Redis, and worked when the run started it \
         afterwards",
        start.workload
    );

    let explanation = facts
        .warn(why)
        .about(workload.object, &workload.pod_spec())
        .at(lookup.map(|command| command.place));
    let evidence =
        start.log.lines.iter().skip(start.log.lines.len().saturating_sub(4)).cloned().collect();
    let source = Source::written_if(
        !workload.object.is_of_compose(),
        "`depends_on` does not hold it back long enough",
    );
    Some(Explanation { evidence, ..explanation }.rests_on(source))
}

/// Lets a Job wait for its nodes, or gives a Sentinel a default master.
fn repair(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    let with_log = Finding { text: finding.evidence.join(" / "), ..finding.clone() };
    [cluster_not_formed::RULE, container_does_not_start::RULE]
        .iter()
        .find_map(|rule| (rule.repair?)(facts, &with_log))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    facts.sentinels().into_iter().find_map(|sentinel| asks_once(facts, sentinel))
}

/// A Sentinel whose init container writes the answer of Redis into `sentinel monitor`, even if
/// there is none.
fn asks_once(facts: &Facts<'_>, sentinel: &Sentinel) -> Option<Explanation> {
    let server = &sentinel.server;
    let is_beside_redis =
        facts.roles.redis.iter().any(|redis| redis.server.id.workload == server.id.workload);
    let has_only_variables = server.configured_masters().all(|host| host.starts_with('$'));
    if is_beside_redis || !has_only_variables || facts.may_run(server, may_wait_or_fail) {
        return None;
    }

    let scripts = facts.scripts(server);
    let script = scripts
        .iter()
        .find(|script| script.is_init && script.start.iter().any(Command::is_redis_cli))?;
    let question = script.start.iter().find(|command| command.is_redis_cli())?;
    let monitor = script
        .start
        .iter()
        .find(|command| !command.is_followed && command.is_given("sentinel monitor"))?;
    // Commands do not show the default in `${NAME:-…}` if the value is unknown.
    let lines = facts.lines(server);
    let may_have_default =
        |name: &str| lines.iter().any(|(line, _)| line.contains(&format!("${{{name}:")));
    if !monitor
        .variables
        .iter()
        .any(|name| is_only_looked_up(script, name) && !may_have_default(name))
    {
        return None;
    }

    let why = "Sentinel would not start before Redis is up: its init container asks for the \
               master once, and goes on without an answer";
    Some(
        Explanation::new(server, why)
            .at(question.place.clone())
            .rests_on(Source::inferred("both are applied together")),
    )
}

fn may_wait_or_fail(command: &Command) -> bool {
    let is_strict =
        |word: &String| word == "errexit" || word.starts_with('-') && word.contains(['e', 'u']);
    match command.program() {
        "exit" | "sleep" => true,
        "set" | "sh" | "bash" | "ash" => command.arguments().iter().any(is_strict),
        _ => false,
    }
}

/// Whether the script gives the variable one value, which only the running container knows.
fn is_only_looked_up(script: &Script, variable: &str) -> bool {
    let assignments = script
        .start
        .iter()
        .filter(|command| command.program() == "export")
        .flat_map(Command::arguments);
    let values = assignments.filter_map(|word| word.strip_prefix(variable)?.strip_prefix('='));
    let values: Vec<&str> = values.filter(|value| !value.is_empty()).collect();
    matches!(values[..], [value] if value.starts_with('$'))
}
