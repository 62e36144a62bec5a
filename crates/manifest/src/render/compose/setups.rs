//! Finds the services that set a project's servers up after their start, for example with
//! `redis-cli -h replica replicaof master 6379` or `redis-cli -h redis flushall`.
//!
//! Docker repeats such a set-up at each `up`. A run starts few services beside the servers, and
//! takes their layout and persistence from their own settings. So these servers get no verdict.

use super::{Project, addresses::HOST_NAME, service_name};
use crate::{
    ManifestSet, Object, ObjectIndex, ObjectKey, Roles, Workload,
    redis::roles::{Monitor, ScriptCommand, Server, has_words, possible_hosts},
};
use redis_conformance_shell::KeyDeletion;
use std::{collections::BTreeSet, net::Ipv4Addr};

/// Programs that pass their input on to a port.
const RELAYS: [&str; 4] = ["nc", "ncat", "socat", "telnet"];
/// The names by which a container reaches itself, and the sources of its own name.
const LOCAL_NAMES: [&str; 5] = ["localhost", "127.0.0.1", "0.0.0.0", "HOSTNAME", "hostname"];
const PERSISTENCE_CHANGES: [&str; 3] =
    ["config set appendonly", "config set appendfsync", "config set save"];

#[derive(Clone, Copy, PartialEq, Eq)]
enum SetupKind {
    /// `REPLICAOF` or `SLAVEOF` makes one Redis follow another.
    Replication,
    /// `SENTINEL MONITOR` makes a Sentinel watch a Redis.
    Monitoring,
    /// `CONFIG SET` changes what Redis writes to disk.
    Persistence,
    /// `FLUSHALL` or `FLUSHDB` deletes keys.
    Flush,
}

impl SetupKind {
    /// Returns `None` for a command that is no set-up.
    fn for_command(command: &ScriptCommand) -> Option<Self> {
        if command.redis_cli().is_none() && !RELAYS.contains(&command.program()) {
            return None;
        }

        // The rules of an ACL name commands too, and run none.
        let mut lines = command.lines();
        lines.retain(|line| !has_words(line, "acl setuser"));
        let has_any = |phrases: &[&str]| {
            lines.iter().any(|line| phrases.iter().any(|words| has_words(line, words)))
        };

        // The input may have several commands. Those that a run covers least often come first.
        if has_any(&PERSISTENCE_CHANGES) {
            Some(Self::Persistence)
        } else if KeyDeletion::in_requests(&lines.join("\n")) == Some(KeyDeletion::All) {
            Some(Self::Flush)
        } else if lines.iter().any(|line| sets_master(line)) {
            Some(Self::Replication)
        } else if has_any(&["sentinel monitor"]) {
            Some(Self::Monitoring)
        } else {
            None
        }
    }
}

/// One command of a service that sets servers up.
struct Setup {
    kind: SetupKind,
    service_name: String,
    command: ScriptCommand,
    /// Whether the command is in a server's own script, which a run executes at each start.
    is_in_server: bool,
    /// The workloads of the servers that the command may change.
    servers: BTreeSet<ObjectKey>,
}

impl Setup {
    /// Returns `None` for a command that is no set-up.
    fn new(command: ScriptCommand, service: &Object, roles: &Roles) -> Option<Self> {
        let kind = SetupKind::for_command(&command)?;
        let all_servers: BTreeSet<ObjectKey> =
            roles.servers().map(|server| server.id.workload.clone()).collect();

        let mut named = named_servers(&command, roles);
        let is_in_server = all_servers.contains(&service.key());
        if is_in_server {
            named.insert(service.key());
        }
        let may_mean_any_server = match kind {
            SetupKind::Replication | SetupKind::Monitoring => named.len() < 2,
            SetupKind::Persistence | SetupKind::Flush => {
                may_reach_any_server(&command, is_in_server, roles)
            }
        };
        let servers = if may_mean_any_server { all_servers } else { named };

        Some(Self {
            kind,
            service_name: service_name(service).to_owned(),
            command,
            is_in_server,
            servers,
        })
    }

    /// Whether a run tests the servers as the command leaves them.
    fn is_covered(&self, roles: &Roles, index: &ObjectIndex<'_>) -> bool {
        match self.kind {
            SetupKind::Persistence | SetupKind::Flush => {
                self.is_in_server && self.servers.len() == 1
            }
            SetupKind::Monitoring => self.is_in_server || self.is_monitored_already(roles),
            SetupKind::Replication => {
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
            roles.sentinels.iter().filter(|it| self.may_change(&it.server)).peekable();
        sentinels.peek().is_some()
            && sentinels.all(|sentinel| sentinel.monitors.iter().any(is_in_command))
    }

    /// Whether the linked Redis start together. A run starts one Redis and all possible replicas.
    fn are_started_together(&self, roles: &Roles) -> bool {
        let linked = roles.redis.iter().filter(|redis| self.may_change(&redis.server));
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
        let is_changed = |position: &usize| self.may_change(&roles.redis[*position].server);
        roles.replication_sets(index).iter().filter(|set| set.iter().any(is_changed)).count() == 1
    }

    fn may_change(&self, server: &Server) -> bool {
        self.servers.contains(&server.id.workload)
    }
}

impl Project {
    /// Records each set-up that a run ignores in the servers that it may change.
    pub(super) fn record_ignored_setups(&self, set: &mut ManifestSet, roles: &Roles) {
        let setups = ignored_setups(set, roles);

        for object in &mut set.objects {
            if let Some(setup) = setups.iter().find(|setup| setup.servers.contains(&object.key())) {
                self.record_setup_by(object, &setup.service_name, setup.command.words.clone());
            }
        }
    }
}

/// Returns the set-ups that `docker compose up` runs, and that a run does not take into account.
fn ignored_setups(set: &ManifestSet, roles: &Roles) -> Vec<Setup> {
    let index = ObjectIndex::new(set);

    let mut setups = Vec::new();
    for workload in set.workloads() {
        let service = workload.object;
        if service.compose_lifecycle().is_some_and(|lifecycle| lifecycle.is_on_demand) {
            continue;
        }

        let commands = index.commands(&workload);
        let is_repeated = is_runnable_cluster_setup(&workload, &commands);
        for command in commands {
            let Some(mut setup) = Setup::new(command, service, roles) else { continue };
            // A run repeats the set-up of a Cluster at `down, up`, and sees what it deletes there.
            if is_repeated && setup.kind == SetupKind::Flush {
                for node in roles.redis.iter().filter(|redis| redis.is_cluster()) {
                    setup.servers.remove(&node.server.id.workload);
                }
            }
            if !setup.is_covered(roles, &index) {
                setups.push(setup);
            }
        }
    }
    setups
}

/// Whether the service forms a Cluster with the tools of a Redis image, and installs no others.
fn is_runnable_cluster_setup(service: &Workload<'_>, commands: &[ScriptCommand]) -> bool {
    let has_tools = service.containers().any(|container| container.image().family().is_some());
    has_tools
        && commands.iter().any(ScriptCommand::creates_cluster)
        && !commands.iter().any(ScriptCommand::is_package_manager)
}

fn sets_master(line: &str) -> bool {
    let names_command = has_words(line, "replicaof") || has_words(line, "slaveof");
    names_command && !has_words(line, "no one") && !has_words(line, "config get")
}

/// Whether a command may connect to a server that it does not name.
fn may_reach_any_server(command: &ScriptCommand, is_in_server: bool, roles: &Roles) -> bool {
    let host = command.redis_cli().and_then(|call| call.host()).unwrap_or("localhost");
    if possible_hosts(host).any(|name| LOCAL_NAMES.contains(&name)) {
        // A service that shares the network of a Redis reaches it on localhost.
        return !is_in_server;
    }

    // With `-h $UNSET -p 6379`, the next option takes the place of the host.
    let is_missing = host.is_empty() || host.starts_with('-');
    is_missing || (may_lead_to_any_container(host) && servers_in(host, roles).next().is_none())
}

/// Whether a host is a variable, an address, or the Docker host with its published ports.
fn may_lead_to_any_container(host: &str) -> bool {
    let is_address = |part: &str| part == HOST_NAME || part.parse::<Ipv4Addr>().is_ok();
    host.contains('$') || possible_hosts(host).any(is_address)
}

/// Returns the workloads of the servers whose host names are in a command.
fn named_servers(command: &ScriptCommand, roles: &Roles) -> BTreeSet<ObjectKey> {
    let lines = command.lines();
    let servers = lines.iter().flat_map(|line| servers_in(line, roles));
    servers.map(|server| server.id.workload.clone()).collect()
}

/// Returns the servers whose host names are in a line.
fn servers_in<'r>(line: &'r str, roles: &'r Roles) -> impl Iterator<Item = &'r Server> {
    roles.servers().filter(|server| possible_hosts(line).any(|host| server.is_reached_by(host)))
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
    /// `link` counts as a server itself if it runs a program that cannot be read.
    async fn marked_servers(servers: &str, script: &str) -> String {
        let text = format!("{servers}  link: {{image: 'redis:7', command: [sh, -c, '{script}']}}");
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("compose.yaml");
        std::fs::write(&file, text).expect("a Compose file");
        let set = ManifestSet::load(&file).await.expect("a set");

        let setups = ignored_setups(&set, &Roles::of(&set));
        let servers = setups.iter().flat_map(|setup| &setup.servers);
        Vec::from_iter(servers.map(|key| key.name.as_str()).collect::<BTreeSet<_>>()).join(" ")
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

    #[rstest::rstest]
    #[case::a_flush("redis-cli -h a flushall", "a")]
    #[case::by_a_container_name("redis-cli -h second FLUSHDB", "b")]
    #[case::by_a_variable("for h in $$(cat /h); do redis-cli -h $$h flushall; done", ALL)]
    #[case::persistence("redis-cli -u redis://a:6379 config set appendonly no", "a")]
    #[case::a_permission("redis-cli -h a acl setuser app on +@all -flushall", "")]
    #[case::in_its_own_script("redis-server & redis-cli config set save 1; wait", "")]
    #[case::by_its_own_name("redis-server & redis-cli -h $$(hostname -i) flushall; wait", "")]
    #[case::from_a_server(
        "redis-server & for h in a b; do redis-cli -h $$h flushall; done; wait",
        "a b link"
    )]
    #[case::by_a_branch("H=a; if [ -f /tmp/x ]; then H=b; fi; redis-cli -h $$H flushall", "a b")]
    #[case::by_an_unset_variable("redis-cli -h $$UNSET -p 6379 flushall", ALL)]
    #[case::through_the_host("redis-cli -h host.docker.internal flushall", ALL)]
    #[case::each_database("for db in 0 1; do redis-cli -h a -n $$db flushdb; done", "a")]
    #[case::by_its_service_name("redis-server & P=1; redis-cli -h link -a $$P flushall; wait", "")]
    #[case::with_a_password(
        "for h in a b; do redis-cli -h $$h -a redis flushall; done",
        "a b redis"
    )]
    #[case::in_a_command_variable(
        r#"H=a; if [ -f /tmp/x ]; then H=b; fi; CLI="redis-cli -h $$H"; $$CLI flushall"#,
        ALL
    )]
    #[case::by_a_default("H=$${H:-a}; redis-cli -h $$H flushall", "a")]
    #[case::by_its_own_address(
        "redis-server & IP=$$(hostname -i); redis-cli -h $$IP flushall; wait",
        ""
    )]
    #[case::on_localhost("redis-cli -h localhost flushall", ALL)]
    #[case::on_the_default_host("redis-cli flushall", ALL)]
    #[case::elsewhere("redis-cli -h cache.example.com flushall", "")]
    #[tokio::test]
    async fn a_redis_whose_data_another_service_changes_is_marked(
        #[case] script: &str,
        #[case] expected: &str,
    ) {
        assert_eq!(marked_servers(SERVERS, script).await, expected);
    }

    #[rstest::rstest]
    #[case::a_function(r#"r() { redis-cli -h a "$$@"; }; r config set appendonly no"#, "a")]
    #[case::one_argument(r#"r() { echo "$$1" | redis-cli -h a; }; r "config set save 1""#, "a")]
    #[case::to_any_host(r#"r() { redis-cli -h "$$1" "$$2"; }; r "$$(cat /h)" flushall"#, ALL)]
    #[case::two_functions(r#"f() { r "$$@"; }; r() { redis-cli "$$@"; }; f flushdb"#, ALL)]
    #[case::in_a_loop(
        r#"r() { redis-cli -h "$$h" "$$@"; }; for h in a b; do r flushall; done"#,
        "a b"
    )]
    #[case::a_changed_host(r#"H=a; r() { redis-cli -h $$H "$$@"; }; H=b; r flushall"#, "b")]
    #[case::two_hosts(r#"r() { redis-cli -h a "$$@"; redis-cli -h b "$$@"; }; r flushall"#, "a b")]
    #[case::two_hosts_from_a_server(
        r#"r() { redis-cli -h a "$$@"; redis-cli -h b "$$@"; }; redis-server & r flushall; wait"#,
        "a b link"
    )]
    #[case::a_nested_function(
        r#"b() { redis-cli -h b "$$@"; }; r() { redis-cli -h a "$$@"; b "$$@"; }; r flushall"#,
        "a b"
    )]
    #[case::a_later_function(
        r#"r() { redis-cli -h a "$$@"; b "$$@"; }; b() { redis-cli -h b "$$@"; }; r flushall"#,
        "a b"
    )]
    #[case::defined_twice(
        r#"r() { redis-cli -h a "$$@"; }; r flushall; r() { redis-cli -h b "$$@"; }"#,
        "a"
    )]
    #[case::an_unset_host(r#"r() { redis-cli -h $$UNSET -p 6379 "$$@"; }; r flushall"#, ALL)]
    #[case::a_local_host(
        r#"r() { local h=$$1; shift; redis-cli -h $$h "$$@"; }; r a flushall"#,
        "a"
    )]
    #[case::all_arguments(r#"r() { redis-cli -h "$$@"; }; r a flushall"#, "a")]
    #[case::its_own_retry(
        r#"t() { "$$@" || sleep 1; }; r() { t redis-cli "$$@"; }; redis-server & r flushdb; wait"#,
        ""
    )]
    #[case::a_nested_message(
        r#"log() { echo "$$1"; }; r() { log start; redis-cli -h a "$$@"; }; r flushall"#,
        "a"
    )]
    #[case::a_retry(r#"retry() { "$$@" || "$$@"; }; retry redis-cli -h a flushall"#, "a")]
    #[case::another_program("/wait-for-it.sh a:6379 -- redis-cli -h a flushall", "a link")]
    #[case::a_looked_up_program("$$(which redis-cli) -h a flushall", "a link")]
    #[case::a_message(r#"die() { echo "$$1"; exit 1; }; redis-cli ping || die "no flushall""#, "")]
    #[case::without_redis_cli(r#"send() { echo "$$1" | nc a 6379; }; send FLUSHALL"#, ALL)]
    #[tokio::test]
    async fn a_set_up_is_found_behind_a_wrapper(#[case] script: &str, #[case] expected: &str) {
        assert_eq!(marked_servers(SERVERS, script).await, expected);
    }

    #[rstest::rstest]
    #[case::unset(r#"if [ -n "$$R" ]"#, "")]
    #[case::not_in_the_checkout(r#"if [ "${UNSET_IN_TESTS}" = yes ]"#, "a")]
    #[case::interpolated(r#"if test "${UNSET_IN_TESTS:-no}" = yes"#, "")]
    #[case::off_by_default(r#"R=$${R:-no}; if [[ "$$R" == yes ]]"#, "")]
    #[case::exported_default(r#"export R=$${R:-no}; if [ "$$R" = yes ]"#, "")]
    #[case::logged(r#"echo "R=$$R"; if [ -n "$$R" ]"#, "")]
    #[case::an_array(r#"R=(a b); if [ -n "$$R" ]"#, "a")]
    #[case::on_by_a_message(r#"echo "$${R:=yes}"; if [ "$$R" = yes ]"#, "a")]
    #[case::after_another_branch(r#"if [ -f /tmp/x ]; then true; elif [ "$$R" ]"#, "")]
    #[case::on_by_default(r#"R=$${R:-yes}; if [ "$$R" = yes ]"#, "a")]
    #[case::on_by_a_no_op(r#": "$${R:=yes}"; if [ "$$R" = yes ]"#, "a")]
    #[case::negated(r#"if ! [ -n "$$R" ]"#, "a")]
    #[case::one_of_two(r#"if [ -f /tmp/x ] || [ -n "$$R" ]"#, "a")]
    #[case::unquoted("if [ -n $$R ]", "a")]
    #[case::a_pattern("if [[ yes == y* ]]", "a")]
    #[case::looked_up(r#"if [ "$$(cat /tmp/x)" = yes ]"#, "a")]
    #[case::estimated(r#"if [ "$$(redis-cli -h a ping || echo down)" = PONG ]"#, "a")]
    #[case::an_argument(r#"if [ "$$1" = --flush ]"#, "")]
    #[case::exported(r#"export $$(cat /shared/env); if [ -n "$$R" ]"#, "a")]
    #[case::changed_in_a_branch(r#"R=1; if [ -f /tmp/x ]; then R=; fi; if [ -n "$$R" ]"#, "a")]
    #[case::from_an_unknown_file(r#". /shared/env; if [ -n "$$R" ]"#, "a link")]
    #[case::set_by_the_shell(r#"if [ "$$UID" = 0 ]"#, "a")]
    #[case::after_the_branch(r#"if [ -n "$$R" ]; then true; fi; if [ -f /tmp/x ]"#, "a")]
    #[tokio::test]
    async fn a_branch_that_certainly_never_runs_is_no_set_up(
        #[case] condition: &str,
        #[case] expected: &str,
    ) {
        let script = format!("{condition}; then redis-cli -h a flushall; fi");
        assert_eq!(marked_servers(SERVERS, &script).await, expected);
    }

    #[tokio::test]
    async fn a_variable_that_compose_passes_through_may_be_set_in_production() {
        let servers = r#"services:
  a: {image: 'redis:7'}
  reset:
    image: 'redis:7'
    environment: [UNSET_IN_TESTS]
    command: [sh, -c, 'if [ -n "$$UNSET_IN_TESTS" ]; then redis-cli -h a flushall; fi']
"#;
        assert_eq!(marked_servers(servers, "true").await, "a");
    }

    #[rstest::rstest]
    #[case::a_command("redis-cli -h a flushall")]
    #[case::a_substitution("reply=$$(redis-cli -h a flushall)")]
    #[tokio::test]
    async fn the_else_of_a_false_condition_runs(#[case] command: &str) {
        let script = format!(r#"if [ -n "$$SKIP" ]; then true; else {command}; fi"#);
        assert_eq!(marked_servers(SERVERS, &script).await, "a");
    }

    #[tokio::test]
    async fn the_set_up_of_a_cluster_may_flush_only_its_nodes() {
        let servers = "services:
  node: {image: 'redis:7', command: --cluster-enabled yes}
  cache: {image: 'redis:7'}
";
        let script = "redis-cli -h node flushall; redis-cli -h cache flushall; \
                      redis-cli --cluster create node:6379";
        assert_eq!(marked_servers(servers, script).await, "cache");

        // A run cannot repeat this one.
        let script = format!("apt-get install -y dnsutils; {script}");
        assert_eq!(marked_servers(servers, &script).await, "cache node");
    }
}
