//! Adds a caveat to a passed check if the writes that it read back may still be lost later.
//!
//! The keys may expire, or a script or CronJob in the manifests may delete them in bulk. Such code
//! is not run here: it is recognised by searching commands and mounted files.
//!
//! [`Roles`] says which containers are Redis servers, Sentinels or clients.

use crate::steps::{StepResult, World, caveat};
use redis_conformance_manifest::{
    Container, ObjectIndex, Roles,
    roles::{HostCall, Script, ScriptCommand, Server, has_words},
};
use redis_conformance_shell::{KeyDeletion, Operator, leading_name, written_commands};
use redis_conformance_survival::run::{expiry, peers};

// The names of Redis commands and of the methods of client libraries, in lower case.
const FLUSH_COMMANDS: [&str; 2] = ["flushall", "flushdb"];
const LIST_COMMANDS: [&str; 5] = ["keys", "scan", "scan_each", "scan_iter", "scaniterator"];
const REMOVE_COMMANDS: [&str; 5] = ["del", "delete", "expire", "pexpire", "unlink"];

/// Programs that run an application's code.
const RUNTIMES: [&str; 10] =
    ["bundle", "dotnet", "java", "node", "npm", "perl", "php", "python", "rake", "ruby"];

/// Adds caveats for code that may delete the written keys later, and for keys that will expire.
pub(super) async fn qualify_kept_writes(world: &mut World) -> StepResult {
    qualify_deletions(world).await?;

    let run = world.get_or_start_run().await?;
    if let Some((key, time_left)) = Box::pin(expiry::first_to_expire(&run)).await? {
        let reason = format!(
            "{key} was written without a time to live, and expires in {} s",
            time_left.as_secs()
        );
        caveat::add(world, "until they expire", reason);
    }
    Ok(())
}

/// Reports the first code in the manifests that deletes keys of this Redis in bulk, and each client
/// whose code the manifests do not show.
pub(super) async fn qualify_deletions(world: &mut World) -> StepResult {
    let manifests = world.stage.whole_set().await?;
    let redis = world.stage.redis()?.role;
    let index = ObjectIndex::new(&manifests);
    let roles = Roles::from_index(&index);
    // The Redis under test, and the Redis and Sentinel servers that may belong to it.
    let own_servers: Vec<&Server> =
        peers(&roles, &redis).into_iter().map(|(server, _is_sentinel)| server).collect();
    let active_workloads = manifests.workloads().filter(|workload| {
        workload.object.json["spec"]["suspend"] != true && workload.replicas() != Some(0)
    });

    let mut deletions = Vec::new();
    for container in active_workloads.flat_map(|workload| workload.containers()) {
        let commands = Script::all_commands(&index, &container);
        if let Some(deletion) = describe_bulk_deletion(&index, &container, &commands) {
            if !is_for_another_redis(&index, &container, &own_servers, &roles) {
                deletions.push(deletion);
            }
            continue;
        }

        let has_hidden_code = own_servers.iter().any(|server| {
            is_client_with_hidden_code(&index, &container, &commands, server, &roles)
        });
        if has_hidden_code {
            report_hidden_code(world, &container);
        }
    }

    if let Some(reason) = deletions.into_iter().next() {
        caveat::add(world, "unless a script deletes them later", reason);
    }
    Ok(())
}

/// Reports a client whose code the manifests do not show.
///
/// A CronJob is certain to run after the check, so it gets a caveat. Any other client gets at most
/// a note, because every Redis has clients that might delete keys.
fn report_hidden_code(world: &mut World, container: &Container<'_>) {
    let object = container.workload.object;
    let reason = format!(
        "{} uses this Redis, and the test cannot see what its code deletes later",
        object.report_name()
    );
    if object.kind() == "CronJob" {
        caveat::add(world, format!("unless {} deletes them later", object.written_name()), reason);
    } else if !world.stage.case.is_built_in() {
        world.stage.note(reason);
    }
}

/// Whether a container works on some Redis, but on none of `own_servers`.
pub(super) fn is_for_another_redis(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
    own_servers: &[&Server],
    roles: &Roles,
) -> bool {
    let calls = HostCall::for_container(index, container);
    let is_used = |server: &Server| works_on(index, container, &calls, server, roles);

    if own_servers.iter().copied().any(is_used) {
        return false;
    }
    roles.redis.iter().any(|redis| is_used(&redis.server))
}

/// Whether a container runs in the pod of this server, or connects to the server.
///
/// `calls` are the hosts that the container's commands name, as in `redis-cli -h cache`. If there
/// are any, only they count. Otherwise the addresses count that the container is given, such as one
/// in an environment variable.
fn works_on(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
    calls: &[HostCall],
    server: &Server,
    roles: &Roles,
) -> bool {
    if server.id.workload == container.workload.object.key() {
        true
    } else if calls.is_empty() {
        has_address_of(index, container, server, roles)
    } else {
        is_called(server, calls)
    }
}

/// Whether a container is given the address of a Service that leads to this server.
fn has_address_of(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
    server: &Server,
    roles: &Roles,
) -> bool {
    let pod_services = server.pod_services(index);
    let mut services: Vec<_> = server.services.iter().collect();
    services.extend(pod_services.iter().map(|(_, service)| service));

    let workload_key = container.workload.object.key();
    roles
        .clients
        .iter()
        .filter(|client| {
            client.id.workload == workload_key && client.id.pointer == container.pointer
        })
        .flat_map(|client| &client.addresses)
        .any(|address| services.iter().any(|service| service.key == address.service))
}

/// Whether one of the calls names a Service of this server.
fn is_called(server: &Server, calls: &[HostCall]) -> bool {
    server.services.iter().any(|service| calls.iter().any(|call| call.names_service(service)))
}

/// Whether a container may use this Redis from code that the manifests do not show, because that
/// code is in its image.
fn is_client_with_hidden_code(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
    commands: &[ScriptCommand],
    server: &Server,
    roles: &Roles,
) -> bool {
    let has_address = has_address_of(index, container, server, roles);
    if commands.iter().any(runs_code_of_its_image) {
        return has_address || is_called(server, &HostCall::for_container(index, container));
    }

    // The commands are only standard tools and scripts, or the image's entrypoint runs. A command
    // such as `redis-cli get key` shows what the container wants of Redis. A `PING` does not: it
    // may only wait for Redis, or be a probe.
    let shows_its_requests =
        commands.iter().any(|command| command.is_redis_cli() && !command.has_argument("ping"));
    has_address && !shows_its_requests
}

/// Whether a command runs a program of the application or a language runtime, rather than a
/// standard tool or a script from the manifests.
fn runs_code_of_its_image(command: &ScriptCommand) -> bool {
    if command.calls_recorded_script || command.is_redis_cli() {
        return false;
    }
    let Some(path) = command.words.first() else { return false };

    // `sleep` and `/bin/sh` are standard tools, and `/app/cleanup` is not. `python3.12` looks like
    // one, but is found among the runtimes once its version is removed.
    let is_standard_tool =
        !path.contains('/') || path.starts_with("/bin/") || path.starts_with("/usr/bin/");
    let without_version =
        command.program().trim_end_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
    !is_standard_tool || RUNTIMES.contains(&without_version)
}

/// Says where a container deletes keys in bulk: in a command, in a program that is passed to a
/// command, or in a mounted file. Returns `None` if no such code is found.
fn describe_bulk_deletion(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
    commands: &[ScriptCommand],
) -> Option<String> {
    let deleting_command = find_deleting_command(commands)
        .or_else(|| commands.iter().find(|command| deletes_in_bulk(&command.lines().join("\n"))));
    if let Some(command) = deleting_command {
        return Some(format!("the command at {} deletes or expires keys", command.place));
    }

    let files = Script::mounted_texts(index, container);
    // A shell script that the container runs is among `commands`, and was searched above. Any other
    // mounted script counts only if there is a crontab, which may run it.
    let has_crontab = files.iter().any(|(_, text)| text.lines().any(is_cron_entry));
    let (path, _) = files
        .iter()
        .find(|(_, text)| deletes_in_bulk(text) || (has_crontab && deletes_with_redis_cli(text)))?;
    Some(format!("{path} of {} deletes or expires keys", container.workload.object.report_name()))
}

/// Whether a program calls a client library to empty a database, or to list and to remove keys.
fn deletes_in_bulk(program: &str) -> bool {
    // PHP and Perl call methods with `->`.
    let program = program.to_lowercase().replace("->", ".");
    if !program.contains("redis") {
        return false;
    }

    let code_lines = program
        .lines()
        .map(str::trim_start)
        .filter(|line| !line.starts_with('#') && !line.starts_with("//"));
    // Any name after a dot counts as a method.
    let methods: Vec<&str> =
        code_lines.flat_map(|line| line.split('.').skip(1)).map(leading_name).collect();

    let calls_any = |names: &[&str]| methods.iter().any(|method| names.contains(method));
    calls_any(&FLUSH_COMMANDS) || (calls_any(&LIST_COMMANDS) && calls_any(&REMOVE_COMMANDS))
}

fn is_cron_entry(line: &str) -> bool {
    let starts_like_schedule =
        line.starts_with(|first: char| first.is_ascii_digit() || "*@".contains(first));
    starts_like_schedule && line.contains(' ')
}

/// Whether the text of a shell script empties a database, or lists and removes keys.
fn deletes_with_redis_cli(script: &str) -> bool {
    // `-cli` matches `redis-cli` and the clients of its forks, also in a quoted part of a crontab.
    let mut calls = Vec::new();
    let mut is_before_call = false;
    for command in written_commands(script).into_iter().rev() {
        let words = command.words.join(" ");
        is_before_call =
            words.contains("-cli") || (is_before_call && command.followed_by == Operator::Pipe);
        if is_before_call {
            calls.push(words);
            calls.extend(command.input_text);
        }
    }

    let requests = calls.join("\n");
    let lists_keys = LIST_COMMANDS.iter().any(|name| has_words(&requests, name));
    KeyDeletion::in_requests(&requests).is_some_and(|keys| keys == KeyDeletion::All || lists_keys)
}

/// Finds a command that empties a database, or that removes keys which the script has listed.
fn find_deleting_command(commands: &[ScriptCommand]) -> Option<&ScriptCommand> {
    let flush = commands.iter().find(|command| command.deleted_keys() == Some(KeyDeletion::All));
    let lists_keys = |command: &ScriptCommand| {
        command.redis_cli().is_some()
            && ["keys", "scan"].iter().any(|it| command.contains_words(it))
    };
    if flush.is_some() || !commands.iter().any(lists_keys) {
        return flush;
    }

    // Any command may write the requests, as in `… | sed 's/^/DEL /' | redis-cli`.
    commands.iter().find(|command| KeyDeletion::in_requests(&command.lines().join("\n")).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("0 3 * * * echo FLUSHALL | redis-cli -h redis", true)]
    #[case("redis-cli -h redis <<END\nFLUSHDB\nEND", true)]
    #[case("echo never FLUSHALL; redis-cli ping", false)]
    fn the_input_of_a_call_deletes_too(#[case] script: &str, #[case] expected: bool) {
        assert_eq!(deletes_with_redis_cli(script), expected);
    }

    #[rstest::rstest]
    #[case::python("redis.from_url(url).flushdb()", true)]
    #[case::php("$redis->flushAll();", true)]
    #[case::a_sweep("import redis\nfor key in r.scan_iter():\n  r.delete(key)", true)]
    #[case::one_key("import redis\nr.delete('lock')", false)]
    #[case::a_comment("import redis\n# r.flushall()", false)]
    #[case::a_config_file(
        "# redis.conf\nrename-command FLUSHALL ''\nuser app on +@all -flushdb",
        false
    )]
    #[case::another_store("for key in files.keys(): files.delete(key)", false)]
    fn a_program_deletes_in_bulk_through_its_library(
        #[case] program: &str,
        #[case] expected: bool,
    ) {
        assert_eq!(deletes_in_bulk(program), expected);
    }
}
