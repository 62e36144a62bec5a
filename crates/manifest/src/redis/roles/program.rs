//! Decides whether a container runs Redis, Sentinel or something else, and with which arguments.
//!
//! It applies the image's entry point to the container's `command` and `args`, and then follows the
//! scripts that these call. Nothing is executed.

use super::{
    REDIS_PORT, SENTINEL_PORT, Unknown,
    disk::{ContainerMachine, has_plain_image, starts_first},
    entrypoint::{self, StartCommand},
    environment::{self, Variable},
    launch::{ScriptWord, ServerLaunch, StartedProgram},
    mounted::MountedFile,
    script::ScriptWalk,
    selectors,
    service_links::ServiceLinks,
};
use crate::{
    Container, ObjectIndex, Place, expand_within_budget,
    object::guard::{Cost, Guard, GuardError},
};
use redis_conformance_base::{products, products::is_server_name};
use redis_conformance_shell::{Files, Limit, mark_unresolved};
use std::collections::{BTreeMap, BTreeSet};

/// Names of images that run Redis, besides the names of the products themselves.
const REDIS_EDITIONS: &[&str] = &[
    "redis-stack",
    "redis-stack-server",
    "redis-cluster",
    "rejson",
    "valkey-bundle",
    "valkey-cluster",
];

/// Words in the name of an image or a container that show that it is a tool, and not a server.
const TOOL_WORDS: &[&str] =
    &["exporter", "proxy", "commander", "insight", "operator", "ui", "admin", "backup", "cli"];

/// Options that suggest that a container runs Redis.
const REDIS_OPTIONS: &[&str] =
    &["--appendonly", "--requirepass", "--maxmemory", "--replicaof", "--save"];

/// The result of reading a container's start command and scripts.
#[derive(Debug)]
pub(super) struct ContainerStart {
    /// Whether the container runs Redis, Sentinel or another program.
    pub(super) program: StartedProgram,
    /// Whether only the image's name suggests a server, because the start could not be read.
    pub(super) is_guessed_from_image: bool,
    /// The command that most likely starts the server. `None` if no such command was found.
    pub(super) likely_launch: Option<ServerLaunch>,
    /// The other commands that may start the same server in its place.
    pub(super) other_launches: Vec<ServerLaunch>,
    /// The location of each command that may start a server.
    pub(super) launch_places: Vec<Place>,
    /// Why the server may be started differently from what `server` says.
    pub(super) uncertainty: Option<Unknown>,
    /// Whether some path through the script starts the server as a replica.
    pub(super) may_be_replica: bool,
    /// Whether the image makes settings of its own.
    pub(super) is_configured_by_image: bool,
}

/// Whether a container's image is Redis or one of its forks.
///
/// A known image name decides, and so does the config file. Otherwise two of three signs must hold:
/// a product's name in the name of the image or the container, a Redis port, and a Redis option.
fn is_redis_image(container: &Container<'_>) -> bool {
    let image = container.image();
    let image_name = image.base();
    if products::is_redis(image_name)
        || REDIS_EDITIONS.contains(&image_name)
        || is_sentinel_image(image_name)
        || container.workload.object.facts.mapped_to_redis.contains(container.name())
    {
        return true;
    }

    let name_words: Vec<&str> = [image_name, container.name()]
        .into_iter()
        .flat_map(|name| name.split(['-', '_']))
        .collect();
    let is_tool = TOOL_WORDS.iter().any(|word| name_words.contains(word));
    if is_tool || image.is_relay() || image.is_other_server() {
        return false;
    }

    let has_product_name = name_words.iter().any(|word| products::is_redis(word));
    let has_port = has_redis_port(container) || probes_redis_port(container);
    let signs = [has_product_name, has_port, has_redis_option(container)];
    signs.into_iter().filter(|sign| *sign).count() >= 2
}

fn has_redis_port(container: &Container<'_>) -> bool {
    container.ports().iter().any(|port| [REDIS_PORT, SENTINEL_PORT].contains(port))
}

fn probes_redis_port(container: &Container<'_>) -> bool {
    ["livenessProbe", "readinessProbe", "startupProbe"]
        .iter()
        .any(|probe| container.json[*probe]["tcpSocket"]["port"] == REDIS_PORT)
}

fn has_redis_option(container: &Container<'_>) -> bool {
    container
        .items("args")
        .filter_map(|(_, argument)| argument.as_str()?.split(' ').next())
        .any(|first_word| REDIS_OPTIONS.contains(&first_word))
}

/// Whether the container is a Sentinel, if it runs the default program of its image.
fn is_sentinel_by_image(container: &Container<'_>) -> bool {
    is_sentinel_image(container.image().base()) || has_only_sentinel_port(container)
}

fn is_sentinel_image(image_name: &str) -> bool {
    products::is_redis_with_suffix(image_name, "-sentinel")
}

fn has_only_sentinel_port(container: &Container<'_>) -> bool {
    let ports = container.ports();
    ports.contains(&SENTINEL_PORT) && !ports.contains(&REDIS_PORT)
}

/// Returns the container as its scripts find it, and the command that it starts.
pub(super) fn prepare_start<'m>(
    index: &ObjectIndex<'_>,
    service_links: &ServiceLinks<'_>,
    container: &'m Container<'m>,
    environment: &[Variable],
    files: &'m [MountedFile],
    guard: &Guard,
) -> (ContainerMachine<'m>, StartCommand) {
    let values = variable_values(service_links, container, environment, files);
    let mut words = expanded_words(container, "command", &values, guard);
    words.extend(expanded_words(container, "args", &values, guard));

    let is_redis = is_redis_image(container);
    let default_program = if !is_redis {
        None
    } else if is_sentinel_by_image(container) {
        Some("redis-sentinel")
    } else {
        Some("redis-server")
    };
    let start_command =
        entrypoint::start_command(container, words, default_program, environment, files);

    // Many images have a `docker-entrypoint.sh`. A call of it counts as a start of Redis only if
    // something about the container suggests Redis.
    let mut machine = ContainerMachine::new(index, container, files, values);
    machine.has_other_entrypoint =
        !is_redis && !has_redis_port(container) && !is_server_name(container.name());
    (machine, start_command)
}

/// Returns the values of the container's variables by name.
///
/// Kubernetes also sets variables for each Service, such as `REDIS_SERVICE_HOST`. Each of those
/// that the command line or the files mention is added with an unresolved value, which only the
/// running container knows.
fn variable_values(
    service_links: &ServiceLinks<'_>,
    container: &Container<'_>,
    environment: &[Variable],
    files: &[MountedFile],
) -> BTreeMap<String, String> {
    let words = ["command", "args"]
        .into_iter()
        .flat_map(|field| container.items(field))
        .filter_map(|(_, word)| word.as_str());
    let file_contents = files.iter().map(|file| file.content.as_str());

    let mut values = environment::values_by_name(environment);
    for name in service_links.service_variables(container, words.chain(file_contents)) {
        values.entry(name.to_owned()).or_insert_with(|| mark_unresolved(name));
    }
    values
}

/// Returns the words of `command` or `args` with each `$(NAME)` expanded. It stops at the first
/// word that the guard refuses.
fn expanded_words(
    container: &Container<'_>,
    field: &str,
    values: &BTreeMap<String, String>,
    guard: &Guard,
) -> Vec<ScriptWord> {
    let look_up = |name: &str| values.get(name).cloned();

    let mut words = Vec::new();
    for (pointer, item) in container.items(field) {
        let Some(word) = item.as_str() else { continue };
        let Ok(expanded) = expand_within_budget(guard, word, &look_up) else { break };
        words.push((expanded, container.workload.object.place_of(&pointer)));
    }
    words
}

/// Reads the container's start command and the scripts that it calls. `environment` and `files`
/// belong to the container, and `written` has the files that earlier containers wrote.
pub(super) fn read_start(
    index: &ObjectIndex<'_>,
    service_links: &ServiceLinks<'_>,
    container: &Container<'_>,
    environment: &[Variable],
    files: &[MountedFile],
    written: &mut Files,
    guard: &Guard,
) -> ContainerStart {
    let (machine, start_command) =
        prepare_start(index, service_links, container, environment, files, guard);
    let failed_write_before = written.failed_write.clone();
    let walk = ScriptWalk::new(&machine, start_command.words, std::mem::take(written));
    let incomplete_reason = why_incomplete(container, &walk, guard);
    let is_too_long = walk.0.exceeded.is_some() && walk.missing_script().is_none();
    let mut launches = walk.launches();
    *written = files_after(container, &machine, &walk, start_command.is_configured_by_image);
    if !starts_first(container) {
        // Its failure keeps no other container from starting.
        written.failed_write = failed_write_before;
    }

    let may_be_replica = launches.iter().any(starts_replica);
    let masters = launches.iter().filter(|launch| !launch.is_temporary && !starts_replica(launch));
    let master_launch_count =
        masters.map(|it| (&it.place, it.position)).collect::<BTreeSet<_>>().len();
    let mut launch_places: Vec<Place> =
        launches.iter().map(|launch| launch.place.clone()).collect();
    launch_places.dedup();
    let server = most_likely_launch(container, &launches).map(|index| launches.remove(index));
    launches.retain(|other| {
        server
            .as_ref()
            .is_some_and(|it| (it.program, it.is_temporary) == (other.program, other.is_temporary))
    });

    let program = match &server {
        Some(launch) => launch.program,
        None if is_too_long && !may_be_server(index, container, files) => StartedProgram::Other,
        None if incomplete_reason.is_some() => guess_from_image_and_ports(container),
        None => StartedProgram::Other,
    };
    let is_guessed_from_image = server.is_none() && !has_redis_port(container);

    // One launch for a master and one for a replica is usual. With two for a master, as in the
    // branches of an `if`, we cannot tell whose arguments apply.
    let ambiguous_reason = match &server {
        Some(launch) if master_launch_count > 1 => {
            let why = "its start script can start the server in more than one way".to_owned();
            Some(Unknown { why, place: launch.place.clone() })
        }
        _ => None,
    };
    let uncertainty = incomplete_reason.or(ambiguous_reason);

    let is_configured_by_image = start_command.is_configured_by_image;
    ContainerStart {
        program,
        is_guessed_from_image,
        likely_launch: server,
        other_launches: launches,
        launch_places,
        uncertainty,
        may_be_replica,
        is_configured_by_image,
    }
}

/// Returns the files that the next container of the pod finds.
///
/// An init container that runs the entry point or a script of its own image may render any file.
/// It counts as an unknown command that is given each of its writable mounts.
fn files_after(
    container: &Container<'_>,
    machine: &ContainerMachine<'_>,
    walk: &ScriptWalk,
    is_configured_by_image: bool,
) -> Files {
    let runs_entry_point = is_configured_by_image || walk.0.commands.is_empty();
    let runs_own_program =
        walk.missing_script().is_some() || (runs_entry_point && !has_plain_image(container));
    if !runs_own_program || !starts_first(container) {
        return walk.0.files.for_next_machine();
    }

    let program = format!("init container {}", container.name());
    let place = container.workload.object.place_of(&container.pointer);
    let words = [program.as_str()].into_iter().chain(machine.writable_mounts());
    let words = words.map(|word| (word.to_owned(), place.clone())).collect();
    ScriptWalk::new(machine, words, walk.0.files.clone()).0.files.for_next_machine()
}

/// Returns why the start could not be read to its end, or `None` if it was.
fn why_incomplete(container: &Container<'_>, walk: &ScriptWalk, guard: &Guard) -> Option<Unknown> {
    let exceeded_limit = walk.0.exceeded.map(|limit| match limit {
        Limit::Size => GuardError::TooLarge(Cost::Text),
        Limit::Depth => GuardError::TooDeep,
    });
    if let Some(refusal) = guard.check().err().or(exceeded_limit) {
        return Some(Unknown {
            why: format!("its environment or start script {refusal}"),
            place: container.workload.object.place_of(&container.pointer),
        });
    }

    let (part, place) = walk.missing_script()?;
    Some(Unknown {
        why: format!("a part of its start is {part}, which no file of these manifests holds"),
        place,
    })
}

/// Guesses what a container runs when its start cannot be read.
fn guess_from_image_and_ports(container: &Container<'_>) -> StartedProgram {
    if !is_redis_image(container) && !has_redis_port(container) {
        StartedProgram::Other
    } else if is_sentinel_by_image(container) || is_named_sentinel(container) {
        StartedProgram::Sentinel
    } else {
        StartedProgram::Redis
    }
}

fn is_named_sentinel(container: &Container<'_>) -> bool {
    let name = container.name();
    !has_redis_port(container) && (name == "sentinel" || is_sentinel_image(name))
}

/// Whether anything but its image suggests that a container with a long script starts a server.
fn may_be_server(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
    files: &[MountedFile],
) -> bool {
    has_redis_port(container)
        || is_expected_as_redis(index, container)
        || names_server(container, files)
}

/// Whether the container's name, its probes or a Service expect a Redis.
pub(super) fn is_expected_as_redis(index: &ObjectIndex<'_>, container: &Container<'_>) -> bool {
    let uses_tls = false;
    is_server_name(container.name())
        || probes_redis_port(container)
        || !selectors::services(index, &container.workload, REDIS_PORT, uses_tls).is_empty()
}

/// Whether the container's command or one of its files has the name of a server's program.
fn names_server(container: &Container<'_>, files: &[MountedFile]) -> bool {
    let words = ["command", "args"].into_iter().flat_map(|field| container.items(field));
    let words = words.filter_map(|(_, word)| word.as_str());
    words.chain(files.iter().map(|file| file.content.as_str())).any(|text| {
        ["-server", "-sentinel"].iter().any(|end| products::mentions_redis_with_suffix(text, end))
    })
}

fn starts_replica(launch: &ServerLaunch) -> bool {
    launch
        .arguments
        .iter()
        .any(|(word, _)| word.starts_with("--replicaof") || word.starts_with("--slaveof"))
}

/// Returns the index of the container's server among all that a script may start. It prefers, in
/// this order:
///
/// 1. a server that keeps running over one that only helps the start,
/// 2. Redis or Sentinel, as the container's ports suggest,
/// 3. a command that starts only a master over one that may start a replica,
/// 4. the command with the most arguments,
/// 5. the last command, which a script reaches when no special case applies.
fn most_likely_launch(container: &Container<'_>, launches: &[ServerLaunch]) -> Option<usize> {
    let expects_sentinel = has_only_sentinel_port(container);
    // One command has several launches if its arguments depend on a branch.
    let replicas = launches.iter().filter(|launch| starts_replica(launch));
    let replica_commands: BTreeSet<_> = replicas.map(|it| (&it.place, it.position)).collect();
    let starts_only_master =
        |it: &ServerLaunch| !replica_commands.contains(&(&it.place, it.position));
    // Of several equal launches, `max_by_key` returns the last.
    (0..launches.len()).max_by_key(|index| {
        let launch = &launches[*index];
        let fits_ports = (launch.program == StartedProgram::Sentinel) == expects_sentinel;
        (!launch.is_temporary, fits_ports, starts_only_master(launch), launch.arguments.len())
    })
}
