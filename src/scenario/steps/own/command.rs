//! A command on this machine, with the addresses and the login of the deployment in its environment. It runs as a runbook's block does.

use crate::{
    manifest::{
        Place,
        json::{list, text},
    },
    scenario::{
        runbook::{Block, Ended, Runbook},
        steps::{Failure, Step, World},
    },
    survival::traffic::Client,
    targets::Target,
};
use std::{
    collections::BTreeMap,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

const LIMIT: Duration = Duration::from_secs(300);

/// Whether a step runs a command on this machine. `gate` admits it by its whole text.
pub(crate) fn is_local_command(step: &str) -> bool {
    step.starts_with("the command ") && step.contains(" is run on this machine")
}

#[derive(Clone)]
pub(crate) struct LocalCommand {
    runbook: Runbook,
    block: Block,
    target: Arc<dyn Target>,
    folder: PathBuf,
    environment: BTreeMap<String, String>,
    /// It relays the connections.
    client: Arc<Client>,
    reached: Arc<AtomicBool>,
}

impl World {
    /// Opens a port for the master, and for each port of the Services in its namespace.
    pub(in crate::scenario::steps) async fn local_command(&mut self, script: &str) -> Step<LocalCommand> {
        #[cfg(feature = "docker")]
        if crate::targets::docker::container().is_some() {
            let reason = "the run is in a container, which lacks the programs and files of this machine; use the target local or kind";
            return Err(Failure::unsupported(crate::targets::Capability::Field("commands on this machine".into()), reason));
        }
        let (master, set, namespace) = (self.port_of_master().await?, self.stage.set()?, self.stage.redis()?.workload.namespace);
        let (host, folder) = (master.address.ip().to_string(), self.stage.case.subject.config.root());
        let known = [
            ("REDIS_URL", master.url()),
            ("REDIS_HOST", host.clone()),
            ("REDIS_PORT", master.address.port().to_string()),
            ("REDIS_USERNAME", master.login.username.unwrap_or_default()),
            ("REDIS_PASSWORD", master.login.password.map(|password| password.expose().to_owned()).unwrap_or_default()),
            ("REPOSITORY_ROOT", folder.display().to_string()),
        ];
        let mut environment: BTreeMap<String, String> = known.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
        // The names are those that Kubernetes gives a pod.
        let variable = |name: String| name.to_uppercase().replace(['-', '.'], "_");
        for service in set.of_kind("Service").filter(|service| service.namespace() == namespace) {
            for entry in list(&service.json, "/spec/ports").iter().filter(|entry| matches!(text(entry, "/protocol"), "" | "TCP")) {
                let Some(number) = entry["port"].as_u64() else { continue };
                let (port, prefix) = (self.port_of(&set, service, number).await?.port().to_string(), format!("{}_SERVICE", service.name()));
                environment.insert(variable(format!("{prefix}_HOST")), host.clone());
                environment.entry(variable(format!("{prefix}_PORT"))).or_insert_with(|| port.clone());
                environment.extend(entry["name"].as_str().map(|name| (variable(format!("{prefix}_PORT_{name}")), port)));
            }
        }
        let place = Place { line: 2, ..Place::of_file("bash") };
        Ok(LocalCommand {
            runbook: Runbook::with_options(std::env::temp_dir(), self.stage.case.subject.options.clone())
                .map_err(|error| Failure::broken(error.to_string()))?,
            block: Block { place, heading: String::new(), id: None, text: script.to_owned(), edits: Vec::new() },
            target: self.stage.target_of_runbooks().await?,
            folder,
            environment,
            client: self.client_in(&namespace).await?,
            reached: Arc::clone(self.grounds.reached.get_or_insert_default()),
        })
    }
}

impl LocalCommand {
    /// The exit code and the standard output; after a failure also the standard error.
    pub(in crate::scenario::steps) async fn run(&self) -> Step<(i32, String)> {
        let output = self.runbook.run(&self.block, Arc::clone(&self.target), &self.folder, &self.environment, LIMIT).await;
        let output = output.map_err(|error| Failure::broken(format!("{:#}", anyhow::Error::from(error))))?;
        self.reached.fetch_or(!output.calls.is_empty(), Ordering::Relaxed);
        let broken = |why: String| Err(Failure::broken(format!("`{}` {why}", self.block.text)));
        if let Some(trouble) = output.trouble() {
            return broken(format!("could not be tested: {trouble}"));
        }
        match output.ended {
            Ended::Code(0) => Ok((0, output.stdout)),
            Ended::Code(126 | 127) => broken(format!("cannot be run: {}", output.stderr.trim())),
            Ended::Code(_) if self.client.has_ended() => broken("failed, but the client pod that relays its connections has ended".into()),
            Ended::Code(code) => Ok((code, output.stdout + &output.stderr)),
            ended @ (Ended::Signal(_) | Ended::OutOfTime(_)) => broken(format!("gave no answer: {ended}")),
        }
    }
}
