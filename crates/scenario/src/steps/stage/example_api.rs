//! Checks that an application has the HTTP API that a built-in guarantee needs.
//!
//! The program comes with feature files, whose *guarantees* their scenarios test, and with small
//! *example servers* that can run in place of an application's image. Some steps drive an
//! application through the API of such an example. If neither the example nor a program with the
//! same API can run, the failure tells the user what to supply.

use super::{
    ScenarioStage,
    services::{container_ports_behind, first_service_port, services},
};
use crate::steps::{Failure, StepResult};
use redis_conformance_base::capability::Capability;
use redis_conformance_manifest::{Container, ManifestSet, Workload, roles::ContainerId};
use redis_conformance_plan::config_file::FILE;
use redis_conformance_target::WithoutProgram;

/// The port of an example server, unless `HTTP_PORT` names another.
const DEFAULT_PORT: u64 = 8080;

/// The HTTP API that steps expect of an application, although the guarantees do not require it.
pub struct ExampleApi {
    /// The example server that implements the API.
    pub program: &'static str,
    /// A description of the requests that the steps send, for messages.
    pub requests: &'static str,
    /// The paths at which the example answers a probe.
    pub probe_paths: &'static [&'static str],
}

impl ExampleApi {
    /// Fails at once if no program runs in the container, or if the example runs there and does not
    /// fit the manifests. It also records that the example ran, so that the verdict can name it.
    pub fn require(&self, stage: &mut ScenarioStage, id: &ContainerId) -> StepResult {
        let applied = stage.applied()?;
        // `fixtures` lists the containers in which an example server replaces the image.
        let runs_example = applied.fixtures.iter().any(|fixture| fixture.owner == id.workload);
        let left_out = applied
            .without_program
            .iter()
            .find(|left_out| left_out.owner == id.workload && left_out.container == id.name);
        if let Some(left_out) = left_out {
            return Err(self.no_program_failure(left_out));
        }
        stage.require_program(&id.workload, self.program)?;

        let set = stage.set()?;
        if runs_example
            && let Some(workload) = set.get(&id.workload).and_then(Workload::of)
            && let Some(container) = workload.containers().find(|other| other.name() == id.name)
            && let Some(mismatch) = self.mismatch(&set, &container)
        {
            let problem =
                format!("the example cannot stand in for {}, which {mismatch}", id.workload);
            return Err(self.missing_api_failure(&problem));
        }
        Ok(())
    }

    /// Returns the failure for a container that was left out because its image has no program.
    fn no_program_failure(&self, left_out: &WithoutProgram) -> Failure {
        let cause = left_out.reason.as_deref().unwrap_or("no program here stands for it");
        let entry = format!("images: {{ \"{}\": /path/to/program }}", left_out.image);
        let reason = format!(
            "{cause}; {}. In {FILE}, list it under `exempt`, or name a program with that API:  \
             {entry}",
            self.requirement()
        );
        Failure::unsupported(Capability::Program(left_out.image.clone()), reason)
    }

    /// Returns the failure that skips the scenario because the application lacks this API. That is
    /// no fault of the manifests.
    pub fn missing_api_failure(&self, problem: &str) -> Failure {
        Failure::skipped(format!(
            "{}; {}. In {FILE}, name a program with that API:\nimages:\n  IMAGE: /path/to/program",
            self.requirement(),
            problem.replace('\n', " ")
        ))
    }

    /// Replaces a violation, such as a failed wait for the application, with
    /// [`Self::missing_api_failure`]. Other failures are returned unchanged.
    pub fn missing_if_violated(&self, failure: Failure, problem: &str) -> Failure {
        if failure.is_violation() { self.missing_api_failure(problem) } else { failure }
    }

    fn requirement(&self) -> String {
        format!(
            "this guarantee needs the HTTP API of our example {} ({})",
            self.program, self.requests
        )
    }

    /// Describes the first expectation of the manifests that the example does not meet, as the end
    /// of a sentence about the workload, such as "has a probe of /ready". `None` if the example
    /// fits the container.
    fn mismatch(&self, set: &ManifestSet, container: &Container<'_>) -> Option<String> {
        let has_command = container.items("command").next().is_some();
        if has_command && !self.is_called_by(container) {
            return Some("has its own `command`".to_owned());
        }

        for probe in ["startupProbe", "readinessProbe", "livenessProbe"] {
            if let Some(path) = container.json[probe]["httpGet"]["path"].as_str()
                && !self.probe_paths.contains(&path)
            {
                return Some(format!("has a probe of {path}"));
            }
        }

        let example_port = configured_port(set, container).unwrap_or(DEFAULT_PORT);
        let expected = expected_ports(set, container);
        if expected.contains(&example_port) {
            return None;
        }
        // If the manifests name no port at all, any port fits.
        expected.first().map(|port| format!("listens on port {port}"))
    }

    /// Whether the container's `command` or `args` name the example server.
    fn is_called_by(&self, container: &Container<'_>) -> bool {
        let arguments = container.items("command").chain(container.items("args"));
        arguments
            .filter_map(|(_, argument)| argument.as_str())
            .flat_map(str::split_whitespace)
            .any(|word| word == self.program)
    }
}

/// Returns the port in the container's `HTTP_PORT` variable.
fn configured_port(set: &ManifestSet, container: &Container<'_>) -> Option<u64> {
    let variables = set.environment(container);
    let variable = variables.into_iter().find(|variable| variable.name == "HTTP_PORT")?;
    variable.value?.parse().ok()
}

/// Returns the target ports of the workload's Service, or else the ports of the container.
fn expected_ports(set: &ManifestSet, container: &Container<'_>) -> Vec<u64> {
    let workload = &container.workload;
    match first_service_port(set, &workload.object.key()) {
        Some((_, port)) => {
            container_ports_behind(&Vec::from_iter(services(set, workload)), workload, port)
        }
        None => container.ports().into_iter().map(u64::from).collect(),
    }
}
