//! Finds the hosts that the commands of a container connect to, such as that of `redis-cli -h`.
//!
//! The commands are read from the manifests, including the shell scripts in them. Nothing is
//! executed.

use super::{address::ParsedAddress, leads_to};
use crate::{
    Container, ObjectIndex, ObjectKey, Place,
    redis::roles::{Script, ScriptCommand, ServicePort},
};
use redis_conformance_base::products;

/// Programs that take a bare host name as an operand.
const NETWORK_TOOLS: [&str; 11] = [
    "nc",
    "ncat",
    "netcat",
    "telnet",
    "nslookup",
    "dig",
    "host",
    "getent",
    "wait-for",
    "wait-for-it",
    "wait4x",
];

/// A host that a command of a container names.
pub struct HostCall {
    /// The workload that has the container.
    pub workload: ObjectKey,
    host: String,
    /// `None` if the command does not show the port.
    pub port: Option<u16>,
    /// The location of the command.
    pub place: Place,
    /// Whether the container certainly runs the command, and its program is known to connect.
    pub is_certain: bool,
}

impl HostCall {
    /// Returns the calls of a container's start, hooks and probes, and of the mounted scripts that
    /// these may run.
    pub fn for_container(set: &ObjectIndex<'_>, container: &Container<'_>) -> Vec<Self> {
        // The last of these scripts is the container's own. Its `possible` commands are those of
        // mounted scripts that the start may run in a way that cannot be followed.
        let possible_commands = Script::read_up_to(set, container)
            .pop()
            .map_or_default(|script| script.possible_at_start);

        let mut calls = Vec::new();
        for command in Script::all_commands(set, container) {
            let is_certain = is_redis_tool(&command) || is_network_tool(&command);
            calls.extend(Self::from_command(container, &command, is_certain));
        }
        for command in possible_commands {
            let is_certain = false;
            calls.extend(Self::from_command(container, &command, is_certain));
        }
        calls
    }

    fn from_command(
        container: &Container<'_>,
        command: &ScriptCommand,
        is_certain: bool,
    ) -> Vec<Self> {
        // The commands of a script that could be read are listed by themselves.
        let calls_known_script = command.calls_recorded_script;
        if calls_known_script {
            return Vec::new();
        }

        let mut calls = Vec::new();
        for (host, port) in hosts(command) {
            calls.push(Self {
                workload: container.workload.object.key(),
                host,
                port,
                place: command.place.clone(),
                is_certain,
            });
        }
        calls
    }

    /// Whether the host is this Service, at any port.
    pub fn names_service(&self, service: &ServicePort) -> bool {
        leads_to(&self.host, &service.key, service.headless, &self.workload.namespace)
    }
}

fn is_redis_tool(command: &ScriptCommand) -> bool {
    command.is_redis_cli() || products::is_redis_with_suffix(command.program(), "-benchmark")
}

fn is_network_tool(command: &ScriptCommand) -> bool {
    NETWORK_TOOLS.contains(&command.program().trim_end_matches(".sh"))
}

/// Returns the hosts that a command names, each with its port if the command shows one.
fn hosts(command: &ScriptCommand) -> Vec<(String, Option<u16>)> {
    let arguments = command.arguments();
    let call =
        command.redis_cli().filter(|it| command.is_redis_cli() && !it.has_option("--cluster"));
    let option = |names: &[&str]| match &call {
        Some(call) => call.option(names),
        None => option_value(arguments, names),
    };

    let mut port = option(&["-p", "--port"]);
    let mut addresses: Vec<ParsedAddress> = Vec::new();
    if let Some(host) = option(&["-h", "--host"]) {
        addresses.extend(addresses_or_bare_names(host));
    }

    if is_redis_tool(command) && !command.has_argument("--cluster") {
        // Its other arguments are keys and values, and `jobs:1` is not an address.
        if let Some(url) = option(&["-u"]) {
            let accepts_bare_names = false;
            addresses.extend(ParsedAddress::find_in_text(url, accepts_bare_names));
        }
        port = port.or(Some("6379"));
    } else if is_network_tool(command) {
        // These two have a subcommand before the host, as in `getent hosts redis`.
        let subcommand_words = usize::from(matches!(command.program(), "wait4x" | "getent"));
        for operand in arguments.iter().skip(subcommand_words).take_while(|word| *word != "--") {
            addresses.extend(addresses_or_bare_names(operand));
        }
        port = port.or_else(|| port_operand(arguments));
    } else {
        for word in &command.words {
            let assigns_host = word.to_lowercase().contains("host=");
            addresses.extend(ParsedAddress::find_in_text(word, assigns_host));
        }
    }

    let default_port = port.and_then(|text| text.parse().ok());
    addresses
        .into_iter()
        .flat_map(|address| address.hosts)
        .map(|(host, port)| (host, port.or(default_port)))
        .collect()
}

/// Returns the addresses in an argument where a host is expected, so that `redis` alone counts too.
fn addresses_or_bare_names(argument: &str) -> Vec<ParsedAddress> {
    let accepts_bare_names = true;
    ParsedAddress::find_in_text(argument, accepts_bare_names).collect()
}

/// Returns the argument that follows the last option with one of these names.
fn option_value<'a>(arguments: &'a [String], names: &[&str]) -> Option<&'a str> {
    let (_, value) = with_next(arguments).rfind(|(name, _)| names.contains(&name.as_str()))?;
    Some(value.as_str())
}

/// Returns the port of a command such as `nc HOST PORT`.
fn port_operand(arguments: &[String]) -> Option<&str> {
    let (_, port) = with_next(arguments)
        .find(|(host, port)| !host.starts_with('-') && port.parse::<u16>().is_ok())?;
    Some(port.as_str())
}

/// Pairs each argument with the one that follows it.
fn with_next(arguments: &[String]) -> impl DoubleEndedIterator<Item = (&String, &String)> {
    arguments.windows(2).map(|pair| (&pair[0], &pair[1]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::redis::roles::commands_of;
    use proptest::prelude::*;

    #[test]
    fn a_subcommand_is_no_host() {
        let commands = commands_of(&["wait4x", "redis", "redis://cache:6379"].map(Into::into));
        assert_eq!(hosts(&commands[0]), [("cache".to_owned(), Some(6379))]);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn each_way_to_name_a_host_gives_it_with_its_port(host in "[a-z]{1,8}(\\.[a-z]{1,8})?", port: u16) {
            for script in [
                format!("redis-cli -p {port} -h '{host}' get a:1"),
                format!("timeout 5 valkey-cli -u redis://:$WORD@{host}:{port}/2 ping"),
                format!("until nc -z {host} {port}; do sleep 1; done"),
                format!("nc -w 1 -z {host} {port} -w 2"),
                format!("dump --from={host}:{port}"),
            ] {
                let found: Vec<_> = commands_of(&["sh", "-c", &script].map(Into::into)).iter().flat_map(hosts).collect();
                prop_assert!(found.contains(&(host.clone(), Some(port))), "{}: {:?}", script, found);
            }
        }
    }
}
