//! Finds the services that link a project's servers after their start, for example with
//! `redis-cli -h replica replicaof master 6379`.
//!
//! A run takes the layout of a set from the servers' own settings, and starts few other services.
//! It would test servers that such a service links as if they were separate, so they get no
//! verdict.

use super::Project;
use crate::manifest::{
    ManifestSet, Object, ObjectIndex, ObjectKey, Roles,
    redis::roles::{Monitor, ScriptCommand, Server, has_words},
};
use std::collections::BTreeSet;

#[derive(Clone, Copy)]
enum LinkKind {
    /// `REPLICAOF` or `SLAVEOF` makes one Redis follow another.
    Replication,
    /// `SENTINEL MONITOR` makes a Sentinel watch a Redis.
    Monitoring,
}

impl LinkKind {
    /// Returns `None` for a command that links no servers.
    fn for_command(command: &ScriptCommand) -> Option<Self> {
        // A function of the script may pass its arguments on to `redis-cli`.
        let is_wrapped = command.calls_recorded_script
            && ["replicaof", "slaveof", "monitor"].iter().any(|word| command.has_argument(word));
        if !command.is_redis_cli() && !is_wrapped {
            return None;
        }

        if command.lines().iter().any(|line| sets_master(line)) {
            Some(Self::Replication)
        } else if command.contains_words("sentinel monitor") {
            Some(Self::Monitoring)
        } else {
            None
        }
    }
}

/// One command of a service that links servers.
struct Link {
    kind: LinkKind,
    service_name: String,
    command: ScriptCommand,
    /// Whether the command is in a server's own script, which a run executes at each start.
    is_in_server: bool,
    /// The workloads of the servers that the command may link.
    servers: BTreeSet<ObjectKey>,
}

impl Link {
    /// Returns `None` for a command that links no servers.
    fn new(command: ScriptCommand, service: &Object, roles: &Roles) -> Option<Self> {
        let kind = LinkKind::for_command(&command)?;
        let all_servers: BTreeSet<ObjectKey> =
            roles.servers().map(|server| server.id.workload.clone()).collect();

        let mut ends = named_servers(&command, roles);
        let is_in_server = all_servers.contains(&service.key());
        if is_in_server {
            ends.insert(service.key());
        }
        // An end that is a variable or an address may be any server.
        let servers = if ends.len() >= 2 { ends } else { all_servers };

        Some(Self {
            kind,
            service_name: service.service_name().to_owned(),
            command,
            is_in_server,
            servers,
        })
    }

    /// Whether a run tests the servers as the link leaves them.
    fn is_covered(&self, roles: &Roles, index: &ObjectIndex<'_>) -> bool {
        match self.kind {
            LinkKind::Monitoring => self.is_in_server || self.is_monitored_already(roles),
            LinkKind::Replication => {
                (self.is_in_server && self.are_started_together(roles))
                    || (self.has_known_master(roles) && self.are_one_set(roles, index))
            }
        }
    }

    /// Whether the settings of each linked Sentinel have a master of the name in the command.
    fn is_monitored_already(&self, roles: &Roles) -> bool {
        let is_in_command =
            |master: &Monitor| self.command.contains_words(&format!("monitor {}", master.name));
        let mut sentinels =
            roles.sentinels.iter().filter(|it| self.may_link(&it.server)).peekable();
        sentinels.peek().is_some()
            && sentinels.all(|sentinel| sentinel.monitors.iter().any(is_in_command))
    }

    /// Whether the linked Redis start together. A run starts one Redis and all possible replicas.
    fn are_started_together(&self, roles: &Roles) -> bool {
        let linked = roles.redis.iter().filter(|redis| self.may_link(&redis.server));
        linked.filter(|redis| !redis.replicates && redis.hidden_start.is_none()).count() <= 1
    }

    /// Whether the host after `REPLICAOF` is a server of the project.
    fn has_known_master(&self, roles: &Roles) -> bool {
        let text = self.command.lines().join(" ");
        let master = possible_hosts(&text).skip_while(|word| !sets_master(word)).nth(1);
        master.is_some_and(|host| roles.servers().any(|server| server.is_reached_by(host)))
    }

    /// Whether the linked Redis are in one replication set by their own settings.
    fn are_one_set(&self, roles: &Roles, index: &ObjectIndex<'_>) -> bool {
        let is_linked = |position: &usize| self.may_link(&roles.redis[*position].server);
        roles.replication_sets(index).iter().filter(|set| set.iter().any(is_linked)).count() == 1
    }

    fn may_link(&self, server: &Server) -> bool {
        self.servers.contains(&server.id.workload)
    }
}

impl Project {
    /// Records each link as an ignored set-up of the servers that it may link.
    pub(super) fn record_ignored_links(&self, set: &mut ManifestSet, roles: &Roles) {
        let links = ignored_links(set, roles);

        for object in &mut set.objects {
            if let Some(link) = links.iter().find(|link| link.servers.contains(&object.key())) {
                self.record_setup_by(object, &link.service_name, link.command.words.clone());
            }
        }
    }
}

/// Returns the links that `docker compose up` makes, and that a run does not take into account.
fn ignored_links(set: &ManifestSet, roles: &Roles) -> Vec<Link> {
    let index = ObjectIndex::new(set);

    let mut links = Vec::new();
    for workload in set.workloads() {
        let service = workload.object;
        if service.compose_lifecycle().is_some_and(|lifecycle| lifecycle.is_on_demand) {
            continue;
        }

        let commands = index.commands(&workload).into_iter();
        links.extend(commands.filter_map(|command| Link::new(command, service, roles)));
    }

    links.retain(|link| !link.is_covered(roles, &index));
    links
}

fn sets_master(line: &str) -> bool {
    const OTHER_USES: [&str; 3] = ["no one", "config get", "acl setuser"];
    let names_command = has_words(line, "replicaof") || has_words(line, "slaveof");
    names_command && !OTHER_USES.iter().any(|words| has_words(line, words))
}

/// Returns the workloads of the servers whose host names are in a command.
fn named_servers(command: &ScriptCommand, roles: &Roles) -> BTreeSet<ObjectKey> {
    let lines = command.lines();
    let hosts: Vec<&str> = lines.iter().flat_map(|line| possible_hosts(line)).collect();
    roles
        .servers()
        .filter(|server| hosts.iter().any(|host| server.is_reached_by(host)))
        .map(|server| server.id.workload.clone())
        .collect()
}

/// Returns the parts of a line that may be host names. The scheme of a URL is none.
fn possible_hosts(line: &str) -> impl Iterator<Item = &str> {
    let is_separator = |letter: char| !letter.is_alphanumeric() && !"-_.".contains(letter);
    line.split_whitespace()
        .map(|word| word.split_once("://").map_or(word, |(_, address)| address))
        .flat_map(move |word| word.split(is_separator))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `master` has the replica `replica` and the Sentinel `watcher`. The others are separate.
    const SERVERS: &str = "services:
  master: {image: 'redis:7'}
  replica: {image: 'redis:7', command: --replicaof master 6379}
  watcher:
    image: 'redis:7'
    command: [sh, -c, 'echo sentinel monitor m master 6379 1 > s.conf; redis-sentinel s.conf']
  a: {image: 'redis:7'}
  b: {image: 'redis:7', container_name: second}
  redis: {image: 'redis:7'}
";
    const ALL: &str = "a b master redis replica watcher";

    /// Adds the service `link` with this script, and returns the names of the marked servers.
    async fn marked_servers(servers: &str, script: &str) -> String {
        let text = format!("{servers}  link: {{image: 'redis:7', command: [sh, -c, '{script}']}}");
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("compose.yaml");
        std::fs::write(&file, text).expect("a Compose file");
        let set = ManifestSet::load(&file).await.expect("a set");

        let links = ignored_links(&set, &Roles::of(&set));
        let servers = links.iter().flat_map(|link| &link.servers);
        servers.map(|key| key.name.as_str()).collect::<Vec<_>>().join(" ")
    }

    #[rstest::rstest]
    #[case::by_names("redis-cli -h a replicaof b 6379", "a b")]
    #[case::by_a_container_name("redis-cli -h a slaveof second 6379", "a b")]
    #[case::by_a_url("redis-cli -u redis://a:6379 replicaof b 6379", "a b")]
    #[case::by_a_variable("redis-cli -h $$(cat /host) replicaof b 6379", ALL)]
    #[case::by_addresses("redis-cli -h 10.0.0.2 replicaof 10.0.0.3 6379", ALL)]
    #[case::by_a_function(r#"r() { redis-cli -h "$$@"; }; r a replicaof b 6379"#, "a b")]
    #[case::beside_a_set("redis-cli -h a replicaof master 6379", "a master")]
    #[case::as_their_settings_do("redis-cli -h replica replicaof master 6379", "")]
    #[case::a_promotion("redis-cli -h a replicaof no one", "")]
    #[case::a_question("redis-cli -h a config get slaveof", "")]
    #[case::a_permission("redis-cli -h a acl setuser app on +@all -replicaof", "")]
    #[case::a_new_master("redis-cli -h watcher sentinel monitor other a 6379 1", "a watcher")]
    #[case::a_known_master("redis-cli -h watcher sentinel monitor m master 6379 1", "")]
    #[case::in_a_server("redis-server & redis-cli replicaof a 6379; wait", "a link")]
    #[case::in_a_replica("redis-server --replicaof b 6379 & redis-cli replicaof a 6379; wait", "")]
    #[tokio::test]
    async fn only_servers_that_a_run_would_keep_apart_are_marked(
        #[case] script: &str,
        #[case] expected: &str,
    ) {
        assert_eq!(marked_servers(SERVERS, script).await, expected);
    }

    #[rstest::rstest]
    #[case::outside("redis-cli -h a replicaof old.example.com 6379", "a")]
    #[case::looked_up("redis-server & redis-cli replicaof $$(cat /master) 6379; wait", "a link")]
    #[tokio::test]
    async fn an_unknown_master_may_be_any_host(#[case] script: &str, #[case] expected: &str) {
        assert_eq!(marked_servers("services:\n  a: {image: 'redis:7'}\n", script).await, expected);
    }

    #[rstest::rstest]
    #[case::to_their_master("a", "")]
    #[case::to_another_host("old.example.com", "a b")]
    #[tokio::test]
    async fn a_loop_over_a_set_may_repeat_its_settings(
        #[case] master: &str,
        #[case] expected: &str,
    ) {
        let set = "services:
  a: {image: 'redis:7'}
  b: {image: 'redis:7', command: --replicaof a 6379}
";
        let script =
            format!("for h in $$(cat /h); do redis-cli -h $$h replicaof {master} 6379; done");
        assert_eq!(marked_servers(set, &script).await, expected);
    }
}
