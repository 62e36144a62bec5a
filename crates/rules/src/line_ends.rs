//! Explains a script that Windows line ends (CRLF) break. The rule for what then fails reports it:
//! the container, the hook or the probe.

use crate::{ManifestFacts, explanation::Explanation};
use redis_conformance_manifest::{
    FactSource,
    roles::{CarriageReturnEffect, CrlfScript, ScriptRole, Server},
};
use std::collections::BTreeMap;

/// The fix for such a script.
pub const CRLF_ADVICE: &str = "Save the script with LF line ends. `*.sh text eol=lf` in \
                               `.gitattributes` keeps Git from converting them.";

/// Returns the line of the script, and what its line end does.
pub(super) fn describe(script: &CrlfScript) -> String {
    let effect = match script.effect {
        CarriageReturnEffect::NoInterpreter => "keeps the interpreter after `#!` from starting",
        CarriageReturnEffect::StopsShell => "stops the shell",
        CarriageReturnEffect::FailsCommand => "makes the command fail",
        CarriageReturnEffect::ChangesValue => "becomes a part of the last word",
    };
    format!("line {} of its script ends in a carriage return (CRLF), which {effect}", script.line)
}

/// Whether a program's output shows a carriage return, as it is or escaped.
pub(super) fn shows_carriage_return(output: &str) -> bool {
    output.contains('\r') || output.contains("\\r")
}

/// Whether a line of a log says that a shell found no command whose name ends in a carriage return.
pub(super) fn misses_command_with_carriage_return(line: &str) -> bool {
    line.contains("\r: not found") || line.contains("\\r': command not found")
}

/// Returns the broken scripts in the pods of the Redis under test, of its Sentinels, and of the
/// jobs that set up its Cluster. Those that certainly fail come first.
fn crlf_scripts<'f>(facts: &'f ManifestFacts<'_>) -> &'f [CrlfScript] {
    facts.crlf_scripts.get_or_init(|| {
        let servers = facts.own_servers().filter_map(|server| facts.workload(server));
        let setups = facts.cluster_setup_containers().into_iter().map(|setup| setup.workload);
        let workloads: BTreeMap<_, _> =
            servers.chain(setups).map(|workload| (workload.object.key(), workload)).collect();
        let mut scripts: Vec<CrlfScript> =
            workloads.values().flat_map(|it| CrlfScript::all_in(facts.objects, it)).collect();
        scripts.sort_by_key(|script| !script.is_fatal);
        scripts
    })
}

/// Predicts the failures of the scripts with these roles.
pub(super) fn predict(facts: &ManifestFacts<'_>, roles: &[ScriptRole]) -> Vec<Explanation> {
    let mut explanations = Vec::new();
    for script in crlf_scripts(facts).iter().filter(|script| roles.contains(&script.role)) {
        let explanation = explain(facts, script);
        let leaves_redis_running = match script.role {
            ScriptRole::PreStop => true,
            ScriptRole::ReadinessProbe => !facts.platform(&facts.redis.server).awaits_readiness,
            _ => false,
        };
        let source =
            FactSource::written_if(script.is_fatal, "the rest of the script needs that line");
        explanations.push(if leaves_redis_running {
            explanation.with_fact_source(source)
        } else {
            explanation.mark_as_failure(source)
        });
    }
    explanations
}

/// Whether the script of a probe or a `postStart` hook certainly keeps a server's pod down.
pub(super) fn breaks_a_handler(facts: &ManifestFacts<'_>, server: &Server) -> bool {
    let mut scripts = crlf_scripts(facts).iter().filter(|it| it.workload == server.id.workload);
    scripts.any(|it| it.is_fatal && !matches!(it.role, ScriptRole::Start | ScriptRole::PreStop))
}

/// Explains a hook or a probe of a server's pod that has failed in a run, if its script is the
/// cause. `container` is `None` if the kubelet does not name it.
pub(super) fn explain_failed(
    facts: &ManifestFacts<'_>,
    server: &Server,
    container: Option<&str>,
    role: ScriptRole,
) -> Option<Explanation> {
    let script = crlf_scripts(facts)
        .iter()
        .filter(|script| script.workload == server.id.workload && script.role == role)
        .find(|script| container.is_none_or(|name| name == script.container))?;
    Some(explain(facts, script))
}

fn explain(facts: &ManifestFacts<'_>, script: &CrlfScript) -> Explanation {
    let part = match script.role {
        ScriptRole::Start => "start",
        ScriptRole::PostStart => "postStart hook",
        ScriptRole::PreStop => "preStop hook",
        ScriptRole::StartupProbe => "startup probe",
        ScriptRole::ReadinessProbe => facts.words().readiness_probe,
        ScriptRole::LivenessProbe => "liveness probe",
    };
    let verb = if script.is_fatal { "fails" } else { "may fail" };
    let container = facts.written_name(&script.container);
    let why = format!("the {part} of container {container} {verb}: {}", describe(script));
    Explanation { subject: script.workload.to_string(), why, ..Explanation::default() }
        .at(script.place.clone())
        .fix(CRLF_ADVICE)
}
