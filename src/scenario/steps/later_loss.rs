//! Says on the tick what may still take away the writes that a check has just read back.

use crate::{
    manifest::{
        Container, Index, Roles,
        roles::{Call, Command, Script, Server, has_words},
    },
    scenario::steps::{Step, World, caveat},
    survival::run::peers,
};

/// How client libraries name their methods, in lower case.
const FLUSHING: [&str; 2] = ["flushall", "flushdb"];
const LISTING: [&str; 5] = ["keys", "scan", "scan_each", "scan_iter", "scaniterator"];
const REMOVING: [&str; 5] = ["del", "delete", "expire", "pexpire", "unlink"];
/// Programs that run an application's code.
const RUNTIMES: [&str; 10] =
    ["bundle", "dotnet", "java", "node", "npm", "perl", "php", "python", "rake", "ruby"];

pub(super) async fn qualify_kept_writes(world: &mut World) -> Step {
    qualify_deletions(world).await?;

    let run = world.run().await?;
    if let Some((key, left)) = Box::pin(run.first_to_expire()).await? {
        caveat::add(
            world,
            "until they expire",
            format!(
                "{key} was written without a time to live, and expires in {} s",
                left.as_secs()
            ),
        );
    }
    Ok(())
}

/// Names the code of the manifests that deletes keys of this Redis in bulk, and the clients whose
/// code they do not show.
pub(super) async fn qualify_deletions(world: &mut World) -> Step {
    let set = world.stage.whole_set().await?;
    let redis = world.stage.redis()?.role;
    let index = Index::of(&set);
    let roles = Roles::of_index(&index);
    let own: Vec<&Server> = peers(&roles, &redis).into_iter().map(|(server, _)| server).collect();

    let mut deletions = Vec::new();
    let running = set.workloads().filter(|workload| {
        workload.object.json["spec"]["suspend"] != true && workload.replicas() != Some(0)
    });
    for container in running.flat_map(|workload| workload.containers()) {
        let commands = Script::all_commands(&index, &container);
        if let Some(reason) = deleting_code(&index, &container, &commands) {
            if !is_for_another_redis(&index, &container, &own, &roles) {
                deletions.push(reason);
            }
        } else if own
            .iter()
            .any(|server| is_unread_client(&index, &container, &commands, server, &roles))
        {
            name_unread_client(world, &container);
        }
    }

    if let Some(reason) = deletions.into_iter().next() {
        caveat::add(world, "unless a script deletes them later", reason);
    }
    Ok(())
}

/// A CronJob is certain to act after the check. Any other client only may, as the clients of every
/// Redis do.
fn name_unread_client(world: &mut World, container: &Container<'_>) {
    let object = container.workload.object;
    let reason = format!(
        "{} uses this Redis, and the test cannot see what its code deletes later",
        object.subject()
    );
    if object.kind() == "CronJob" {
        caveat::add(world, format!("unless {} deletes them later", object.written_name()), reason);
    } else if !world.stage.case.is_built_in() {
        world.stage.note(reason);
    }
}

/// Whether a container runs beside another Redis or names one, and does neither for ours.
pub(super) fn is_for_another_redis(
    index: &Index<'_>,
    container: &Container<'_>,
    own: &[&Server],
    roles: &Roles,
) -> bool {
    let key = container.workload.object.key();
    let calls = Call::all_of(index, container);
    let is_named = |server: &Server| {
        if calls.is_empty() {
            has_address_of(index, container, server, roles)
        } else {
            is_called(server, &calls)
        }
    };
    let is_meant = |server: &Server| server.id.workload == key || is_named(server);
    !own.iter().copied().any(is_meant) && roles.redis.iter().any(|redis| is_meant(&redis.server))
}

fn has_address_of(
    index: &Index<'_>,
    container: &Container<'_>,
    server: &Server,
    roles: &Roles,
) -> bool {
    let key = container.workload.object.key();
    let clients = roles
        .clients
        .iter()
        .filter(|client| client.id.workload == key && client.id.pointer == container.pointer);
    let mut addresses = clients.flat_map(|client| &client.addresses);
    let of_pods = server.pod_services(index);
    let services = || server.services.iter().chain(of_pods.iter().map(|(_, service)| service));
    addresses.any(|address| services().any(|service| service.key == address.service))
}

fn is_called(server: &Server, calls: &[Call]) -> bool {
    server.services.iter().any(|service| calls.iter().any(|call| call.names(service)))
}

/// Whether a container may use this Redis from code that the manifests do not show.
fn is_unread_client(
    index: &Index<'_>,
    container: &Container<'_>,
    commands: &[Command],
    server: &Server,
    roles: &Roles,
) -> bool {
    let has_address = has_address_of(index, container, server, roles);
    if commands.iter().any(runs_code_of_its_image) {
        return has_address || is_called(server, &Call::all_of(index, container));
    }
    // A `PING` may only wait for Redis, or be a probe.
    has_address
        && !commands.iter().any(|command| command.is_redis_cli() && !command.has_argument("ping"))
}

fn runs_code_of_its_image(command: &Command) -> bool {
    let Some(path) =
        command.words.first().filter(|_| !command.is_followed && !command.is_redis_cli())
    else {
        return false;
    };
    let is_tool = !path.contains('/') || path.starts_with("/bin/") || path.starts_with("/usr/bin/");
    let without_version =
        command.program().trim_end_matches(|letter: char| letter.is_ascii_digit() || letter == '.');
    !is_tool || RUNTIMES.contains(&without_version)
}

/// Says where a container deletes keys in bulk: in a command, in a program that a command is given,
/// or in a mounted file.
fn deleting_code(
    index: &Index<'_>,
    container: &Container<'_>,
    commands: &[Command],
) -> Option<String> {
    let with_program =
        || commands.iter().find(|command| deletes_in_bulk(&command.lines().join("\n")));
    if let Some(command) = bulk_deletion(commands).or_else(with_program) {
        return Some(format!("the command at {} deletes or expires keys", command.place));
    }

    let files = Script::mounted_texts(index, container);
    // A crontab may run any of the mounted scripts.
    let has_crontab = files.iter().any(|(_, text)| text.lines().any(is_cron_entry));
    let (path, _) = files
        .iter()
        .find(|(_, text)| deletes_in_bulk(text) || has_crontab && deletes_with_redis_cli(text))?;
    Some(format!("{path} of {} deletes or expires keys", container.workload.object.subject()))
}

/// Whether a program calls a client library to empty a database, or to list and to remove keys.
fn deletes_in_bulk(program: &str) -> bool {
    let program = program.to_lowercase().replace("->", ".");
    let lines = program
        .lines()
        .map(str::trim_start)
        .filter(|line| !line.starts_with('#') && !line.starts_with("//"));
    let methods: Vec<&str> =
        lines.flat_map(|line| line.split('.').skip(1)).map(leading_name).collect();
    let calls_any = |names: &[&str]| methods.iter().any(|method| names.contains(method));
    program.contains("redis")
        && (calls_any(&FLUSHING) || calls_any(&LISTING) && calls_any(&REMOVING))
}

fn leading_name(text: &str) -> &str {
    text.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next().unwrap_or_default()
}

fn is_cron_entry(line: &str) -> bool {
    line.starts_with(|first: char| first.is_ascii_digit() || "*@".contains(first))
        && line.contains(' ')
}

/// Whether lines of shell empty a database, or list and remove keys.
fn deletes_with_redis_cli(text: &str) -> bool {
    let calls: Vec<&str> = text
        .lines()
        .filter(|line| line.contains("-cli ") && !line.trim_start().starts_with('#'))
        .collect();
    let sends_any =
        |names: &[&str]| calls.iter().any(|line| names.iter().any(|name| has_words(line, name)));
    sends_any(&FLUSHING) || sends_any(&LISTING) && sends_any(&REMOVING)
}

/// A command that empties a database, or removes keys that the script has listed.
fn bulk_deletion(commands: &[Command]) -> Option<&Command> {
    let requests = || commands.iter().filter(|command| command.is_redis_cli());
    if let Some(flush) =
        requests().find(|command| names_any(command, &FLUSHING) && !command.has_argument("acl"))
    {
        return Some(flush);
    }
    if !requests().any(|command| names_any(command, &["keys", "scan"])) {
        return None;
    }
    commands.iter().find(|command| names_any(command, &["del", "unlink", "expire", "pexpire"]))
}

fn names_any(command: &Command, words: &[&str]) -> bool {
    words.iter().any(|word| command.is_given(word))
}

#[cfg(test)]
mod tests {
    use super::*;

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
