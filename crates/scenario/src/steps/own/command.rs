//! Runs a user's shell command on this machine, with the addresses and the login of the deployment
//! in its environment.
//!
//! The command runs in the same way as a `bash` block of a runbook. It cannot reach pods directly,
//! so it connects to loopback ports that a client pod relays.

use crate::steps::{Failure, StepResult, World, client_pods::client_in, own::ports};
use redis_conformance_images::IN_DOCKER_VARIABLE;
use redis_conformance_manifest::{
    ManifestSet, Place,
    json::{list, text},
    register_script_inputs,
};
use redis_conformance_runbook::{Block, Ended, Runbook, ToolScope};
use redis_conformance_target::Target;
use redis_conformance_traffic::Client;
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);

/// A command that is ready to run, also more than once.
#[derive(Clone)]
pub(crate) struct LocalCommand {
    /// The runner for `bash` blocks.
    runbook: Runbook,
    /// The prelude and the script, as one such block.
    block: Block,
    /// The script as it is written in the step, for messages.
    script: String,
    /// The cluster on which a `kubectl` in the script acts.
    target: Arc<dyn Target>,
    /// The working directory, which is the root of the repository.
    folder: PathBuf,
    environment: BTreeMap<String, String>,
    /// The client pod that relays the connections.
    client: Arc<Client>,
    /// Set once the user's own code has opened a connection to the deployment or called `kubectl`.
    own_code_connected: Arc<AtomicBool>,
}

/// Prepares a command. Opens a loopback port for the master, and for each port of the Services in
/// its namespace. `prelude` is shell code that runs before the script, and that messages do not
/// show.
pub(in crate::steps) async fn prepare_local_command(
    world: &mut World,
    prelude: &str,
    script: &str,
) -> StepResult<LocalCommand> {
    if std::env::var_os(IN_DOCKER_VARIABLE).is_some() {
        let reason = "the run is in a container, which lacks the programs and files of this \
                      machine; use the target local or kind";
        return Err(Failure::unsupported(
            redis_conformance_base::capability::Capability::Field(
                "commands on this machine".into(),
            ),
            reason,
        ));
    }

    let master = ports::open_master_port(world).await?;
    let set = world.stage.set()?;
    let namespace = world.stage.redis()?.workload.namespace;
    let folder = world.stage.case.subject.config.repository_root();
    register_script_inputs(world.evidence().redactor(), script, &folder);
    let mut environment = base_environment(&master, &folder);
    add_services(world, &set, &namespace, &mut environment).await?;
    // From now on, the scenario passes only if the user's code really connects to the deployment.
    world.premises.has_run_local_command = true;

    let scope = ToolScope { is_on_this_machine: true, ..world.stage.scope_of_runbooks() };
    let runbook = Runbook::new(std::env::temp_dir(), scope)
        .map_err(|error| Failure::broken(error.to_string()))?;
    let block = Block {
        // The block comes from no Markdown file, so it gets a made-up location. It begins at line 2
        // because the runner puts a `trap` on the line before it, to record which line fails.
        place: Place { line: 2, ..Place::of_file("bash") },
        heading: String::new(),
        id: None,
        text: [prelude, script].concat(),
        edits: Vec::new(),
    };
    Ok(LocalCommand {
        runbook,
        block,
        script: script.to_owned(),
        target: world.stage.target_of_runbooks().await?,
        folder,
        environment,
        client: client_in(world, &namespace).await?,
        own_code_connected: Arc::clone(world.premises.own_code_connected.get_or_insert_default()),
    })
}

/// Returns the variables with the address and login of the master, and the root of the repository.
fn base_environment(master: &ports::MasterPort, root: &Path) -> BTreeMap<String, String> {
    let password = master.login.password.as_ref().map(|password| password.expose().to_owned());
    let variables = [
        ("REDIS_URL", master.url()),
        ("REDIS_HOST", master.address.ip().to_string()),
        ("REDIS_PORT", master.address.port().to_string()),
        ("REDIS_USERNAME", master.login.username.clone().unwrap_or_default()),
        ("REDIS_PASSWORD", password.unwrap_or_default()),
        ("REPOSITORY_ROOT", root.display().to_string()),
    ];
    variables.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

/// Opens a loopback port for each TCP port of the Services in the namespace, and adds its
/// variables. A variable that is set already keeps its value.
async fn add_services(
    world: &mut World,
    set: &ManifestSet,
    namespace: &str,
    environment: &mut BTreeMap<String, String>,
) -> StepResult {
    for service in set.of_kind("Service").filter(|service| service.namespace() == namespace) {
        for entry in list(&service.json, "/spec/ports") {
            if !matches!(text(entry, "/protocol"), "" | "TCP") {
                continue;
            }
            let Some(port) = entry["port"].as_u64() else { continue };

            let address = ports::open_service_port(world, set, service, port).await?;
            for (name, value) in service_variables(service.name(), entry["name"].as_str(), address)
            {
                environment.entry(name).or_insert(value);
            }
        }
    }
    Ok(())
}

/// Returns the variables that Kubernetes gives a pod for one port of a Service.
fn service_variables(
    service: &str,
    port_name: Option<&str>,
    address: SocketAddr,
) -> Vec<(String, String)> {
    let port = address.port().to_string();
    let mut values =
        vec![("HOST".to_owned(), address.ip().to_string()), ("PORT".to_owned(), port.clone())];
    if let Some(port_name) = port_name {
        values.push((format!("PORT_{port_name}"), port));
    }

    let mut variables = Vec::new();
    for (suffix, value) in values {
        let name =
            format!("{service}_SERVICE_{suffix}").to_ascii_uppercase().replace(['-', '.'], "_");
        // The names in the manifests may never have been validated by an API server, and a name
        // with `=` could set any variable.
        if name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_') {
            variables.push((name, value));
        }
    }
    variables
}

impl LocalCommand {
    /// Runs the command. Returns its exit code, standard output and standard error.
    pub(in crate::steps) async fn run(&self) -> StepResult<(i32, String, String)> {
        let target = Arc::clone(&self.target);
        let output = self
            .runbook
            .run(&self.block, target, &self.folder, &self.environment, COMMAND_TIMEOUT)
            .await
            .map_err(|error| Failure::broken(format!("{:#}", anyhow::Error::from(error))))?;
        // A call of a tool such as `kubectl` counts as a connection to the deployment.
        let has_called_tool = !output.calls.is_empty();
        self.own_code_connected.fetch_or(has_called_tool, Ordering::Relaxed);

        let inconclusive =
            |reason: String| Err(Failure::broken(format!("`{}` {reason}", self.script)));
        // A "trouble" is a failure that is not the fault of the command.
        if let Some(trouble) = output.trouble() {
            return inconclusive(format!("could not be tested: {trouble}"));
        }
        match output.ended {
            Ended::Code(0) => Ok((0, output.stdout, output.stderr)),
            // The shell's codes for "not executable" and "not found".
            Ended::Code(126 | 127) => {
                inconclusive(format!("cannot be run: {}", output.stderr.trim()))
            }
            Ended::Code(_) if self.client.has_ended() => inconclusive(
                "failed, but the client pod that relays its connections has ended".into(),
            ),
            Ended::Code(code) => Ok((code, output.stdout, output.stderr)),
            ended @ (Ended::Signal(_) | Ended::OutOfTime(_)) => {
                inconclusive(format!("gave no answer: {ended}"))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case(
        "my-shop",
        "http",
        "MY_SHOP_SERVICE_HOST=127.0.0.1 MY_SHOP_SERVICE_PORT=7 MY_SHOP_SERVICE_PORT_HTTP=7"
    )]
    #[case("shop", "a=b", "SHOP_SERVICE_HOST=127.0.0.1 SHOP_SERVICE_PORT=7")]
    #[case("BASH_ENV=a", "http", "")]
    fn a_variable_has_only_letters_digits_and_underscores(
        #[case] service: &str,
        #[case] port_name: &str,
        #[case] expected: &str,
    ) {
        let all =
            service_variables(service, Some(port_name), SocketAddr::from(([127, 0, 0, 1], 7)));
        assert_eq!(
            all.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" "),
            expected
        );
    }
}
