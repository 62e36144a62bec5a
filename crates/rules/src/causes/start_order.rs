//! Rule: a Sentinel, replica or Job works only if it starts after Redis is up.

use super::{cluster_not_formed, container_does_not_start};
use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_manifest::{
    Edit, FactSource, Place,
    roles::{Script, ScriptCommand, Sentinel},
};
use redis_conformance_observation::result::SymptomKind;
use redis_conformance_verdicts::finding::Finding;

pub(super) const RULE: CauseRule = CauseRule {
    id: "start-order",
    title: "A workload fails if it starts before Redis is up",
    explanation: "A Sentinel, a replica or a Job that looks for Redis only once fails if all \
                  manifests are applied together. An init container that has succeeded does not \
                  run again. The run starts such a workload again once Redis is up, and tests the \
                  result. It is an error if one file, chart or kustomization has both.",
    fix: "Let its script try again until Redis answers.",
    confirm,
    check,
    bad_and_good_example: Some([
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
    ..CauseRule::FALLBACK
};

/// How many lines from the end of the failed start's log the finding shows.
const EVIDENCE_LINES: usize = 4;

/// Explains a workload that the run had to start a second time, after Redis.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let SymptomKind::StartedEarly { start: start_index } = context.symptom.kind else {
        return None;
    };
    let failed_start = &context.observation.early_starts[start_index];
    let facts = context.facts;
    let mut workloads = facts.objects.manifests.workloads();
    let workload =
        workloads.find(|workload| workload.object.key().to_string() == failed_start.workload)?;

    let message = format!(
        "{} failed when it started together with Redis, and worked when the run started it \
         afterwards",
        failed_start.workload
    );
    let redis_cli = facts.objects.commands(&workload).into_iter().find(ScriptCommand::is_redis_cli);
    let explanation = facts
        .blame_redis(message)
        .blame_object(workload.object, &workload.pod_spec())
        .at(redis_cli.map(|command| command.place));

    let log_lines = &failed_start.log.lines;
    let evidence = log_lines[log_lines.len().saturating_sub(EVIDENCE_LINES)..].to_vec();
    // Compose can order the start of its services, so there the finding rests on an assumption.
    let source = FactSource::written_if(
        !workload.object.platform().orders_starts,
        "`depends_on` does not hold it back long enough",
    );
    Some(Explanation { evidence, ..explanation }.with_fact_source(source))
}

/// Lets a Job wait for its nodes, or gives a Sentinel a default master.
fn repair(facts: &ManifestFacts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    // The repairs are borrowed from two other rules, and the first that fits is used. They expect
    // the log in the finding's text, while this rule has it in the evidence.
    let finding_with_log = Finding { text: finding.evidence.join(" / "), ..finding.clone() };
    [cluster_not_formed::RULE.repair, container_does_not_start::RULE.repair]
        .into_iter()
        .flatten()
        .find_map(|repair| repair(facts, &finding_with_log))
}

fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    facts.sentinels().into_iter().find_map(|sentinel| check_sentinel(facts, sentinel))
}

/// Warns if an init container asks Redis for the master once, and writes the answer into
/// `sentinel monitor` even if it is empty. The first example in [`RULE`] does that.
fn check_sentinel(facts: &ManifestFacts<'_>, sentinel: &Sentinel) -> Option<Explanation> {
    let server = &sentinel.server;
    let is_in_redis_pod =
        facts.roles.redis.iter().any(|redis| redis.server.id.workload == server.id.workload);
    let monitors_only_variables = server.configured_masters().all(|host| host.starts_with('$'));
    let may_lack_host = may_write_no_host(sentinel);
    let has_looked_up_host = monitors_only_variables || may_lack_host;
    if is_in_redis_pod || !has_looked_up_host || facts.may_run(server, may_wait_or_fail) {
        return None;
    }

    let scripts = facts.scripts(server);
    let init_script = scripts
        .iter()
        .find(|script| script.is_init && script.start.iter().any(ScriptCommand::is_redis_cli))?;
    let master_query = init_script.start.iter().find(|command| command.is_redis_cli())?;
    let monitor_command = init_script.start.iter().find(|command| writes_monitor_line(command))?;

    let lines = facts.command_and_file_lines(server);
    let host_may_be_empty = monitor_command
        .variables
        .iter()
        .any(|name| has_only_runtime_value(init_script, name) && !may_have_default(&lines, name));
    if !host_may_be_empty && !may_lack_host {
        return None;
    }

    let message = "Sentinel would not start before Redis is up: its init container asks for the \
               master once, and goes on without an answer";
    let source = FactSource::inferred("both are applied together");
    Some(Explanation::new(server, message).at(master_query.place.clone()).with_fact_source(source))
}

/// Whether one path through the script writes `sentinel monitor NAME PORT QUORUM`, and none has a
/// fixed host to fall back on.
fn may_write_no_host(sentinel: &Sentinel) -> bool {
    let mut lacks_host = false;
    for line in sentinel.server.config.settings("sentinel") {
        match &line.values[..] {
            [word, _, _, _] if word == "monitor" => lacks_host = true,
            [word, _, host, _, _] if word == "monitor" && !host.starts_with('$') => return false,
            _ => {}
        }
    }
    lacks_host
}

/// Whether the command itself has the words `sentinel monitor`. A call such as `sh -c '…'` does not
/// count, because the commands of the called script are listed one by one as well.
fn writes_monitor_line(command: &ScriptCommand) -> bool {
    !command.calls_recorded_script && command.contains_words("sentinel monitor")
}

/// Whether the command lets a script wait, or stop after an error.
fn may_wait_or_fail(command: &ScriptCommand) -> bool {
    match command.program() {
        "exit" | "sleep" => true,
        program if program == "set" || redis_conformance_shell::is_shell(program) => {
            command.arguments().iter().any(|word| is_strict_shell_option(word))
        }
        _ => false,
    }
}

/// Whether the option makes a shell exit at a failed command (`-e`) or an unset variable (`-u`).
fn is_strict_shell_option(word: &str) -> bool {
    word == "errexit" || (word.starts_with('-') && word.contains(['e', 'u']))
}

/// Whether the script gives the variable exactly one value, which only the running container knows.
fn has_only_runtime_value(script: &Script, variable: &str) -> bool {
    // The parser of scripts records every assignment as an `export`. A value that it does not
    // know, such as that of `M=$(redis-cli role)`, begins with `$`.
    let values: Vec<&str> = script
        .start
        .iter()
        .filter(|command| command.program() == "export")
        .flat_map(ScriptCommand::arguments)
        .filter_map(|assignment| assignment.strip_prefix(variable)?.strip_prefix('='))
        .filter(|value| !value.is_empty())
        .collect();
    matches!(values[..], [value] if value.starts_with('$'))
}

/// Whether a line has a default for the variable, as in `${NAME:-…}`. This searches the text,
/// because parsed commands do not show the default of an unknown value.
fn may_have_default(lines: &[(String, Place)], variable: &str) -> bool {
    let expansion = format!("${{{variable}:");
    lines.iter().any(|(line, _)| line.contains(&expansion))
}
