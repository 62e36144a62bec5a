//! What a container runs: Redis, Sentinel or something else, and with which arguments.

use super::{
    Unknown,
    disk::{Disk, Written},
    entrypoint::{self, Entered},
    environment::{self, Variable},
    mounted::File,
    script::{Launch, Reader, Runs, Word},
    service_links::ServiceLinks,
    unresolved::unknown,
};
use crate::{
    base::products,
    manifest::{
        Container, Place, expand_within,
        object::{guard::Guard, image::is_name_of_a_server},
    },
};

/// A container's start.
#[derive(Debug)]
pub(super) struct Start {
    pub(super) runs: Runs,
    /// Its server, where its words lead to one.
    pub(super) server: Option<Launch>,
    /// Each command that may start a server.
    pub(super) commands: Vec<Place>,
    /// Why its server may be started otherwise than it seems.
    pub(super) hidden: Option<Unknown>,
    /// A way through its script makes it a replica.
    pub(super) may_follow: bool,
    /// Its image makes settings of its own.
    pub(super) is_configured_by_image: bool,
}

/// Whether a container's image is Redis or one of its forks: by the last part of its name, or by
/// two of these: a word in the name of the image or the container, the port, and an option of
/// Redis.
fn is_redis_image(container: &Container<'_>) -> bool {
    const EDITIONS: &[&str] = &[
        "redis-stack",
        "redis-stack-server",
        "redis-cluster",
        "rejson",
        "valkey-bundle",
        "valkey-cluster",
    ];
    const OTHERS: &[&str] =
        &["exporter", "proxy", "commander", "insight", "operator", "ui", "admin", "backup", "cli"];
    const OPTIONS: &[&str] =
        &["--appendonly", "--requirepass", "--maxmemory", "--replicaof", "--save"];
    let image = container.image();
    let words: Vec<&str> = [image.base(), container.name()]
        .into_iter()
        .flat_map(|name| name.split(['-', '_']))
        .collect();
    let is_other = OTHERS.iter().any(|other| words.contains(other))
        || image.is_relay()
        || image.is_other_server();
    let signs = [
        words.iter().any(|word| products::is_redis(word)),
        has_redis_port(container),
        container.items("args").any(|(_, word)| {
            word.as_str()
                .and_then(|word| word.split(' ').next())
                .is_some_and(|word| OPTIONS.contains(&word))
        }),
    ];
    let is_known = products::is_redis(image.base())
        || EDITIONS.contains(&image.base())
        || is_sentinel_image(image.base());
    is_known || !is_other && signs.into_iter().filter(|sign| *sign).count() >= 2
}

/// Whether a container that starts what its image says is a Sentinel.
fn is_sentinel_by_image(container: &Container<'_>) -> bool {
    let ports = container.ports();
    is_sentinel_image(container.image().base())
        || (ports.contains(&26379) && !ports.contains(&6379))
}

fn is_sentinel_image(base: &str) -> bool {
    products::is_redis_with(base, "-sentinel")
}

/// Whether the image may set variables of its own that a script asks for: that of the official ones
/// is known, and sets none that matter.
pub(super) fn image_sets_variables(container: &Container<'_>) -> bool {
    let image = container.image();
    !image.is_official()
        && !matches!(image.repository.as_str(), "library/busybox" | "library/alpine")
}

/// A reader that knows the variables and files of the container, and the words that the container
/// starts.
pub(super) fn reader<'r>(
    links: &ServiceLinks<'_>,
    container: &'r Container<'r>,
    environment: &[Variable],
    files: &'r [File],
    written: &'r mut Written,
    guard: &Guard,
) -> (Reader<'r>, Entered) {
    let mut known = environment::known(environment);
    let words = ["command", "args"]
        .into_iter()
        .flat_map(|field| container.items(field))
        .filter_map(|(_, word)| word.as_str());
    for name in links
        .service_variables(container, words.chain(files.iter().map(|file| file.content.as_str())))
    {
        known.entry(name.to_owned()).or_insert_with(|| unknown(name));
    }
    let owner = container.workload.object;
    let fields = |field: &str| -> Vec<Word> {
        let words = container.items(field).filter_map(|(at, word)| Some((word.as_str()?, at)));
        words
            .map_while(|(word, at)| {
                Some((
                    expand_within(guard, word, &|name| known.get(name).cloned()).ok()?,
                    owner.place_of(&at),
                ))
            })
            .collect()
    };
    let is_redis = is_redis_image(container);
    let server = is_redis
        .then(|| if is_sentinel_by_image(container) { "redis-sentinel" } else { "redis-server" });
    let entered = entrypoint::enter(
        container,
        [fields("command"), fields("args")].concat(),
        server,
        environment,
        files,
    );
    // A container has it whatever its manifests say; a word of theirs cannot name it.
    known.entry("HOSTNAME".to_owned()).or_insert_with(|| unknown("HOSTNAME"));
    let mut reader = Reader::new(
        Disk { container: Some(container), mounted: files, written },
        known,
        image_sets_variables(container),
    );
    reader.guard = guard.clone();
    reader.entrypoint_starts_redis =
        is_redis || has_redis_port(container) || is_name_of_a_server(container.name());
    (reader, entered)
}

fn has_redis_port(container: &Container<'_>) -> bool {
    container.ports().iter().any(|port| [6379, 26379].contains(port))
}

/// Reads what the container starts. `environment` and `files` are those of the container, `written`
/// is what earlier ones wrote.
pub(super) fn start(
    links: &ServiceLinks<'_>,
    container: &Container<'_>,
    environment: &[Variable],
    files: &[File],
    written: &mut Written,
    guard: &Guard,
) -> Start {
    let (mut reader, Entered { words, configures: is_configured_by_image }) =
        reader(links, container, environment, files, written, guard);
    let owner = container.workload.object;
    reader.start(words);
    let hidden = reader.hidden.into_iter().next().map(|(what, place)| Unknown {
        why: format!("a part of its start is {what}, which no file of these manifests holds"),
        place,
    });
    let refused =
        guard.check().err().map(|refused| format!("its environment or start script {refused}"));
    let hidden =
        refused.map(|why| Unknown { why, place: owner.place_of(&container.pointer) }).or(hidden);
    let may_follow = reader.servers.iter().any(follows);
    let several =
        reader.servers.iter().filter(|server| !server.helps && !follows(server)).count() > 1;
    let commands = reader.servers.iter().map(|server| server.place.clone()).collect();
    match chosen(container, reader.servers) {
        Some(server) => {
            let choice = || Unknown {
                why: "its start script can start the server in more than one way".to_owned(),
                place: server.place.clone(),
            };
            Start {
                runs: server.runs,
                hidden: hidden.or_else(|| several.then(choice)),
                server: Some(server),
                commands,
                may_follow,
                is_configured_by_image,
            }
        }
        None => {
            let runs = match (
                hidden.is_some() && (is_redis_image(container) || has_redis_port(container)),
                is_sentinel_by_image(container),
            ) {
                (false, _) => Runs::Other,
                (true, true) => Runs::Sentinel,
                (true, false) => Runs::Redis,
            };
            Start { runs, server: None, commands, hidden, may_follow, is_configured_by_image }
        }
    }
}

fn follows(server: &Launch) -> bool {
    server
        .arguments
        .iter()
        .any(|(word, _)| ["--replicaof", "--slaveof"].iter().any(|option| word.starts_with(option)))
}

/// The server among all that a script names. One that stays goes before one that only helps the
/// start, a master before a replica; where Redis and Sentinel are both there, the container's ports
/// decide. Of equal ones the one that says most is likely, and then the last, to which a script
/// comes when nothing is special.
fn chosen(container: &Container<'_>, servers: Vec<Launch>) -> Option<Launch> {
    let ports = container.ports();
    let is_sentinel = ports.contains(&26379) && !ports.contains(&6379);
    let rank = |server: &Launch| {
        (
            !server.helps,
            (server.runs == Runs::Sentinel) == is_sentinel,
            !follows(server),
            server.arguments.len(),
        )
    };
    servers.into_iter().max_by_key(rank)
}
