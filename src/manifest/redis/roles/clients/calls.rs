//! Finds the hosts that the commands of a container connect to, such as that of `redis-cli -h`.

use super::{address::Address, leads_to};
use crate::{
    base::products,
    manifest::{
        Container, Index, ObjectKey, Place,
        redis::roles::{Command, Script, ServicePort},
    },
};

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

/// A host that a command names.
pub(crate) struct Call {
    pub(crate) workload: ObjectKey,
    host: String,
    /// `None` if the command does not show it.
    pub(crate) port: Option<u16>,
    pub(crate) place: Place,
    /// The container runs the command, and its program is known to connect.
    pub(crate) is_certain: bool,
}

impl Call {
    /// Those of its start, hooks and probes, and of the mounted scripts that these may run.
    pub(crate) fn all_of(set: &Index<'_>, container: &Container<'_>) -> Vec<Self> {
        let possible =
            Script::up_to(set, container).pop().map(|script| script.possible).unwrap_or_default();
        let mut all = Vec::new();
        for (commands, is_run) in [(Script::all_commands(set, container), true), (possible, false)]
        {
            for command in commands.iter().filter(|command| !command.is_followed) {
                let is_certain = is_run && (is_redis_tool(command) || is_network_tool(command));
                for (host, port) in hosts(command) {
                    all.push(Self {
                        workload: container.workload.object.key(),
                        host,
                        port,
                        place: command.place.clone(),
                        is_certain,
                    });
                }
            }
        }
        all
    }

    /// Whether its host is this Service, at any port.
    pub(crate) fn names(&self, service: &ServicePort) -> bool {
        leads_to(&self.host, &service.key, service.headless, &self.workload.namespace)
    }
}

fn is_redis_tool(command: &Command) -> bool {
    command.is_redis_cli() || products::is_redis_with(command.program(), "-benchmark")
}

fn is_network_tool(command: &Command) -> bool {
    NETWORK_TOOLS.contains(&command.program().trim_end_matches(".sh"))
}

fn hosts(command: &Command) -> Vec<(String, Option<u16>)> {
    let arguments = command.arguments();
    let option = |names: &[&str]| {
        arguments
            .windows(2)
            .rfind(|pair| names.contains(&pair[0].as_str()))
            .map(|pair| pair[1].as_str())
    };
    let mut port = option(&["-p", "--port"]);
    let mut found: Vec<Address> = option(&["-h", "--host"])
        .into_iter()
        .flat_map(|host| Address::within(host, true))
        .collect();

    if is_redis_tool(command) && !command.has_argument("--cluster") {
        // Its other arguments are keys and values, and `jobs:1` is no address.
        found.extend(option(&["-u"]).into_iter().flat_map(|url| Address::within(url, false)));
        port = port.or(Some("6379"));
    } else if is_network_tool(command) {
        let subcommands = usize::from(matches!(command.program(), "wait4x" | "getent"));
        let operands = arguments.iter().skip(subcommands).take_while(|word| *word != "--");
        found.extend(operands.flat_map(|word| Address::within(word, true)));
        let host_and_port = arguments
            .windows(2)
            .find(|pair| !pair[0].starts_with('-') && pair[1].parse::<u16>().is_ok());
        port = port.or(host_and_port.map(|pair| pair[1].as_str()));
    } else {
        found.extend(
            command
                .words
                .iter()
                .flat_map(|word| Address::within(word, word.to_lowercase().contains("host="))),
        );
    }

    let port = port.and_then(|text| text.parse().ok());
    found
        .into_iter()
        .flat_map(|address| address.hosts)
        .map(|(host, own)| (host, own.or(port)))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::redis::roles::commands_of;
    use proptest::prelude::*;

    #[test]
    fn a_subcommand_is_no_host() {
        let commands = commands_of(&["wait4x", "redis", "redis://cache:6379"].map(Into::into));
        assert_eq!(hosts(&commands[0]), [("cache".to_owned(), Some(6379))]);
    }

    proptest! {
        #![proptest_config(crate::seeded(256))]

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
