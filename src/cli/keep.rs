//! `--keep`: failed scenarios stay up until the user has inspected them. This changes neither the
//! outcomes nor the exit code.

use super::{output::print_error, session::RunSession};
use futures::future::join_all;
use redis_conformance_local::node;
use redis_conformance_manifest::LoadOptions;
use redis_conformance_report::{
    InspectableScenario, InspectionCommand, KeptScenarios, Style, staying_text,
};
use redis_conformance_runbook::Front;
use redis_conformance_scenario::run::KeptScenario;
use redis_conformance_target::ContainerRef;
use std::{env, path::Path, sync::Arc};

/// The maximum number of scenarios that stay up. Each has a cluster or namespaces of its own, and a
/// user inspects only one at a time.
pub(super) const MAX_KEPT_SCENARIOS: usize = 4;

/// Shows what stays up and how to look at it, waits until the user ends it, and takes it down.
///
/// If the run was interrupted, everything is removed at once.
pub(super) fn hold(session: &RunSession, style: &Style) {
    let (mut kept, removed_count) = session.take_kept();
    if session.interrupted() {
        return session.wait_for(take_down(kept));
    }

    let nothing_is_kept = kept.is_empty();
    let (scenarios, kubectl_servers) = session.wait_for(open_access(&mut kept, &session.options));
    let staying = KeptScenarios {
        scenarios,
        let_go: removed_count,
        most: MAX_KEPT_SCENARIOS,
        process: node::started_by_user().or_else(|| i32::try_from(std::process::id()).ok()),
    };
    print_error(staying_text(&staying, style).trim_end());
    if nothing_is_kept {
        return;
    }

    #[cfg(feature = "docker")]
    if let Some(container) = redis_conformance_docker::container() {
        print_error(&format!(
            "run these commands in the container: docker exec -it {container} bash"
        ));
    }
    session.wait_for(session.cancel.cancelled());
    drop(kubectl_servers);
    print_error("removing the kept scenarios");
    session.wait_for(take_down(kept));
}

/// Returns the commands for inspecting each kept scenario. Each [`Front`] serves the `kubectl` of
/// one scenario, so these commands work only until it is dropped.
async fn open_access(
    kept: &mut [KeptScenario],
    options: &LoadOptions,
) -> (Vec<InspectableScenario>, Vec<Front>) {
    let mut scenarios = Vec::new();
    let mut kubectl_servers = Vec::new();
    for scenario in kept {
        let commands = inspection_commands(scenario, options, &mut kubectl_servers).await;
        scenarios.push(InspectableScenario { result: scenario.result.clone(), ways: commands });
    }
    (scenarios, kubectl_servers)
}

/// Returns the commands for one scenario, and adds the server of its `kubectl` to
/// `kubectl_servers`.
async fn inspection_commands(
    scenario: &mut KeptScenario,
    options: &LoadOptions,
    kubectl_servers: &mut Vec<Front>,
) -> Vec<InspectionCommand> {
    let Some((target, redis)) = scenario.look().await else {
        // Nothing of the scenario is running.
        return Vec::new();
    };

    let mut commands = Vec::new();
    match Front::open(Arc::clone(&target), &env::temp_dir(), "kept", options.clone()).await {
        Ok(server) => {
            commands.extend(kubectl_commands(&server.kubectl(), redis.as_ref()));
            kubectl_servers.push(server);
        }
        Err(error) => {
            commands.push(InspectionCommand { shows: "kubectl", command: Err(with_causes(error)) });
        }
    }

    if let Some(redis) = &redis {
        let command = target.shell(redis).await.map_err(with_causes);
        commands.push(InspectionCommand { shows: "a shell there, as root", command });
    }
    commands
}

fn with_causes(error: impl Into<anyhow::Error>) -> String {
    let error: anyhow::Error = error.into();
    format!("{error:#}")
}

fn kubectl_commands(kubectl: &Path, redis: Option<&ContainerRef>) -> Vec<InspectionCommand> {
    let kubectl = quoted(&kubectl.display().to_string());
    let kubectl_command = |label, arguments: String| InspectionCommand {
        shows: label,
        command: Ok(format!("{kubectl} {arguments}")),
    };
    let mut commands = vec![kubectl_command("all pods", "get pods -A".into())];
    if let Some(ContainerRef { namespace, pod, container }) = redis {
        commands.push(kubectl_command(
            "the Redis pod and its events",
            format!("describe pod {pod} -n {namespace}"),
        ));
        commands
            .push(kubectl_command("its log", format!("logs {pod} -c {container} -n {namespace}")));
        commands.push(kubectl_command(
            "what Redis answers",
            format!("exec {pod} -c {container} -n {namespace} -- redis-cli INFO"),
        ));
    }
    commands
}

/// Quotes a path, if needed, so that a shell reads it as one word.
fn quoted(path: &str) -> String {
    let plain = |letter: char| letter.is_ascii_alphanumeric() || "/._-+:@".contains(letter);
    if path.chars().all(plain) {
        path.to_owned()
    } else {
        format!("'{}'", path.replace('\'', "'\\''"))
    }
}

async fn take_down(kept: Vec<KeptScenario>) {
    let results = join_all(kept.into_iter().map(KeptScenario::down)).await;
    for failure in results.into_iter().filter_map(Result::err) {
        // The kernel removes what is left when the node (the sandbox for local pods) ends.
        print_error(&format!("a kept scenario could not be removed: {failure}"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_lines_can_be_pasted_whatever_the_path() {
        let redis = ContainerRef {
            namespace: "mcp".into(),
            pod: "redis-0".into(),
            container: "redis".into(),
        };
        let ways = kubectl_commands(Path::new("/tmp/a dir/it's/kubectl"), Some(&redis));
        let lines: Vec<String> = ways.into_iter().filter_map(|way| way.command.ok()).collect();
        assert_eq!(lines[0], r"'/tmp/a dir/it'\''s/kubectl' get pods -A");
        assert_eq!(
            lines[3],
            r"'/tmp/a dir/it'\''s/kubectl' exec redis-0 -c redis -n mcp -- redis-cli INFO"
        );
        assert_eq!(
            quoted("/var/tmp/redis-conformance-0/run-1-2"),
            "/var/tmp/redis-conformance-0/run-1-2"
        );
    }

    #[test]
    fn without_a_redis_pod_there_are_still_the_others() {
        assert_eq!(kubectl_commands(Path::new("/k"), None).len(), 1);
    }
}
