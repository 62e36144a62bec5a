//! A command on this machine, with the addresses and the login of the deployment in its
//! environment. It runs as a runbook's block does.

use crate::{
    manifest::{
        Place,
        json::{list, text},
    },
    scenario::{
        runbook::{Block, Ended, Runbook, Scope},
        steps::{Failure, Step, World, client_pods::client_in, own::ports},
    },
    survival::traffic::Client,
    targets::Target,
};
use std::{
    collections::BTreeMap,
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

const LIMIT: Duration = Duration::from_secs(300);

#[derive(Clone)]
pub(crate) struct LocalCommand {
    runbook: Runbook,
    block: Block,
    /// As the step has it.
    script: String,
    target: Arc<dyn Target>,
    folder: PathBuf,
    environment: BTreeMap<String, String>,
    /// It relays the connections.
    client: Arc<Client>,
    reached: Arc<AtomicBool>,
}

/// Opens a port for the master, and for each port of the Services in its namespace. The `prelude`
/// runs before the script.
pub(in crate::scenario::steps) async fn local_command(
    world: &mut World,
    prelude: &str,
    script: &str,
) -> Step<LocalCommand> {
    #[cfg(feature = "docker")]
    if crate::targets::docker::container().is_some() {
        let reason = "the run is in a container, which lacks the programs and files of this \
                      machine; use the target local or kind";
        return Err(Failure::unsupported(
            crate::targets::Capability::Field("commands on this machine".into()),
            reason,
        ));
    }
    let (master, set, namespace) = (
        ports::port_of_master(world).await?,
        world.stage.set()?,
        world.stage.redis()?.workload.namespace,
    );
    let folder = world.stage.case.subject.config.root();
    let known = [
        ("REDIS_URL", master.url()),
        ("REDIS_HOST", master.address.ip().to_string()),
        ("REDIS_PORT", master.address.port().to_string()),
        ("REDIS_USERNAME", master.login.username.unwrap_or_default()),
        (
            "REDIS_PASSWORD",
            master.login.password.map(|password| password.expose().to_owned()).unwrap_or_default(),
        ),
        ("REPOSITORY_ROOT", folder.display().to_string()),
    ];
    let mut environment: BTreeMap<String, String> =
        known.into_iter().map(|(name, value)| (name.to_owned(), value)).collect();
    for service in set.of_kind("Service").filter(|service| service.namespace() == namespace) {
        for entry in list(&service.json, "/spec/ports")
            .iter()
            .filter(|entry| matches!(text(entry, "/protocol"), "" | "TCP"))
        {
            let Some(number) = entry["port"].as_u64() else { continue };
            let address = ports::port_of(world, &set, service, number).await?;
            for (name, value) in variables(service.name(), entry["name"].as_str(), address) {
                environment.entry(name).or_insert(value);
            }
        }
    }
    world.grounds.has_commands = true;
    let place = Place { line: 2, ..Place::of_file("bash") };
    Ok(LocalCommand {
        runbook: Runbook::within(
            std::env::temp_dir(),
            Scope { is_on_this_machine: true, ..world.stage.scope_of_runbooks() },
        )
        .map_err(|error| Failure::broken(error.to_string()))?,
        block: Block {
            place,
            heading: String::new(),
            id: None,
            text: [prelude, script].concat(),
            edits: Vec::new(),
        },
        script: script.to_owned(),
        target: world.stage.target_of_runbooks().await?,
        folder,
        environment,
        client: client_in(world, &namespace).await?,
        reached: Arc::clone(world.grounds.reached.get_or_insert_default()),
    })
}

/// What Kubernetes gives a pod for one port of a Service. No API server may have checked the names,
/// and one with `=` would set any variable.
fn variables(service: &str, port_name: Option<&str>, address: SocketAddr) -> Vec<(String, String)> {
    let port = address.port().to_string();
    let mut all =
        vec![("HOST".to_owned(), address.ip().to_string()), ("PORT".to_owned(), port.clone())];
    all.extend(port_name.map(|name| (format!("PORT_{name}"), port)));
    let named = all.into_iter().map(|(end, value)| {
        (format!("{service}_SERVICE_{end}").to_ascii_uppercase().replace(['-', '.'], "_"), value)
    });
    named
        .filter(|(name, _)| {
            name.bytes().all(|letter| letter.is_ascii_alphanumeric() || letter == b'_')
        })
        .collect()
}

impl LocalCommand {
    /// The exit code, the standard output and the standard error.
    pub(in crate::scenario::steps) async fn run(&self) -> Step<(i32, String, String)> {
        let output = self
            .runbook
            .run(&self.block, Arc::clone(&self.target), &self.folder, &self.environment, LIMIT)
            .await;
        let output =
            output.map_err(|error| Failure::broken(format!("{:#}", anyhow::Error::from(error))))?;
        self.reached.fetch_or(!output.calls.is_empty(), Ordering::Relaxed);
        let broken = |why: String| Err(Failure::broken(format!("`{}` {why}", self.script)));
        if let Some(trouble) = output.trouble() {
            return broken(format!("could not be tested: {trouble}"));
        }
        match output.ended {
            Ended::Code(0) => Ok((0, output.stdout, output.stderr)),
            Ended::Code(126 | 127) => broken(format!("cannot be run: {}", output.stderr.trim())),
            Ended::Code(_) if self.client.has_ended() => {
                broken("failed, but the client pod that relays its connections has ended".into())
            }
            Ended::Code(code) => Ok((code, output.stdout, output.stderr)),
            ended @ (Ended::Signal(_) | Ended::OutOfTime(_)) => {
                broken(format!("gave no answer: {ended}"))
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
        let all = variables(service, Some(port_name), SocketAddr::from(([127, 0, 0, 1], 7)));
        assert_eq!(
            all.iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(" "),
            expected
        );
    }
}
