//! Says what a team must supply for steps that drive an application through the HTTP API of an
//! example server.

use super::{
    Stage,
    services::{ports_of, services, targets},
};
use crate::{
    config_file::FILE,
    manifest::{Container, ManifestSet, Workload, roles::ContainerId},
    scenario::steps::{Failure, Step},
    targets::Capability,
};

/// The port of an example server, unless `HTTP_PORT` names another.
const DEFAULT_PORT: u64 = 8080;

/// What steps expect of an application, beyond what the document asks.
pub(crate) struct ExampleApi {
    pub(crate) system: &'static str,
    /// The ids of the guarantees that need it.
    pub(crate) guarantees: &'static [&'static str],
    /// The example server that has it.
    pub(crate) program: &'static str,
    /// The requests that the steps send.
    pub(crate) requests: &'static str,
    /// The paths at which the example answers a probe.
    pub(crate) probes: &'static [&'static str],
}

impl ExampleApi {
    /// Fails without a wait if nothing runs in the container, or the example does and cannot work
    /// there.
    pub(crate) fn require(&self, stage: &mut Stage, id: &ContainerId) -> Step {
        let applied = stage.applied()?;
        let is_example = applied.fixtures.iter().any(|fixture| fixture.owner == id.workload);
        if let Some(without) = applied
            .without_program
            .iter()
            .find(|without| without.owner == id.workload && without.container == id.name)
        {
            let why = without.reason.as_deref().unwrap_or("no program here stands for it");
            let entry = format!("images: {{ \"{}\": /path/to/program }}", without.image);
            let reason = format!(
                "{why}; {}. In {FILE}, list it under `exempt`, or name a program with that API:  \
                 {entry}",
                self.need()
            );
            return Err(Failure::unsupported(Capability::Program(without.image.clone()), reason));
        }
        stage.has_a_program(&id.workload, self.program)?;
        let set = stage.set()?;
        let mut containers = set
            .get(&id.workload)
            .and_then(Workload::of)
            .into_iter()
            .flat_map(|workload| workload.containers());
        let container = containers.find(|container| is_example && container.name() == id.name);
        match container.and_then(|container| self.misfit(&set, &container)) {
            Some(misfit) => Err(self.missing(&format!(
                "the example cannot stand in for {}, which {misfit}",
                id.workload
            ))),
            None => Ok(()),
        }
    }

    /// The scenario is not tested, because the application lacks this API. That is no fault of the
    /// manifests.
    pub(crate) fn missing(&self, seen: &str) -> Failure {
        let entries: Vec<String> = self
            .guarantees
            .iter()
            .map(|id| format!("      {id}: our application has another API"))
            .collect();
        Failure::skipped(format!(
            "{}; {}. In {FILE}, name a program with that API under `images`, or exempt the \
             guarantee:\nsystems:\n  {}:\n    exempt:\n{}",
            self.need(),
            seen.replace('\n', " "),
            self.system,
            entries.join("\n")
        ))
    }

    /// The same if a wait for the application has failed. Other failures stay.
    pub(crate) fn missing_if_violated(&self, failure: Failure, seen: &str) -> Failure {
        if failure.is_violation() { self.missing(seen) } else { failure }
    }

    fn need(&self) -> String {
        format!(
            "this guarantee needs the HTTP API of our example {} ({})",
            self.program, self.requests
        )
    }

    /// What the manifests expect of the container and the example does not do.
    fn misfit(&self, set: &ManifestSet, container: &Container<'_>) -> Option<String> {
        let mut words = container
            .items("command")
            .chain(container.items("args"))
            .filter_map(|(_, word)| word.as_str());
        if container.items("command").next().is_some()
            && !words.any(|word| word.split_whitespace().any(|part| part == self.program))
        {
            return Some("has its own `command`".to_owned());
        }
        let mut paths = ["startupProbe", "readinessProbe", "livenessProbe"]
            .into_iter()
            .filter_map(|probe| container.json[probe]["httpGet"]["path"].as_str());
        if let Some(path) = paths.find(|path| !self.probes.contains(path)) {
            return Some(format!("has a probe of {path}"));
        }
        let configured =
            set.environment(container).into_iter().find(|variable| variable.name == "HTTP_PORT");
        let own =
            configured.and_then(|variable| variable.value?.parse().ok()).unwrap_or(DEFAULT_PORT);
        let expected = expected_ports(set, container);
        expected
            .first()
            .filter(|_| !expected.contains(&own))
            .map(|port| format!("listens on port {port}"))
    }
}

/// The port to which its Service leads, or else those of the container.
fn expected_ports(set: &ManifestSet, container: &Container<'_>) -> Vec<u64> {
    let workload = &container.workload;
    match ports_of(set, &workload.object.key()) {
        Some((_, port)) => targets(&Vec::from_iter(services(set, workload)), workload, port),
        None => container.ports().into_iter().map(u64::from).collect(),
    }
}
