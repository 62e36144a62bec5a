//! What the entry points of known images make of a container's arguments and variables.

use super::{Config, Variable, disk::Disk, mounted::File, script::Word, unresolved::unknown};
use crate::manifest::{Container, Family, Place, object::guard::Guard};

/// The file that Redis Stack reads if it is mounted.
const STACK_CONFIG: &str = "/redis-stack.conf";

/// A container's command after its entry point.
pub(super) struct Entered {
    pub(super) words: Vec<Word>,
    /// The image chooses the server's settings: by Bitnami's scripts, or in a way that is unknown.
    pub(super) configures: bool,
}

/// The variables of a container, by their names without `REDIS_` or `VALKEY_`.
struct Variables<'v> {
    all: &'v [Variable],
    prefix: &'static str,
}

impl<'v> Variables<'v> {
    fn of(container: &Container<'_>, all: &'v [Variable]) -> Self {
        Self {
            all,
            prefix: if container.image().base().starts_with("valkey") {
                "VALKEY_"
            } else {
                "REDIS_"
            },
        }
    }

    /// A value that is not empty, with its line. One that comes from a file or from outside the
    /// manifests is unknown.
    fn get(&self, name: &str) -> Option<Word> {
        let named = |name: &str| {
            self.all.iter().find(|variable| variable.name.strip_prefix(self.prefix) == Some(name))
        };
        let (variable, value) = match named(&format!("{name}_FILE")) {
            Some(file) => (file, None),
            None => named(name).map(|variable| (variable, variable.value.clone()))?,
        };
        Some((value.unwrap_or_else(|| unknown(&variable.name)), variable.place.clone()))
            .filter(|(value, _)| !value.is_empty())
    }

    fn flags(&self, name: &str) -> Vec<Word> {
        let Some((flags, place)) = self.get(name) else { return Vec::new() };
        let words = flags
            .split_whitespace()
            .map(|word| if matches!(word, "\"\"" | "''") { "" } else { word });
        words.map(|word| (word.to_owned(), place.clone())).collect()
    }
}

/// Applies the image's entry point to `words`, which are the container's `command` and `args`.
/// `server` is the program that the image starts.
pub(super) fn enter(
    container: &Container<'_>,
    mut words: Vec<Word>,
    server: Option<&str>,
    environment: &[Variable],
    files: &[File],
) -> Entered {
    let (variables, place) = (
        Variables::of(container, environment),
        container.workload.object.place_of(&container.pointer),
    );
    let by_image = container.items("command").next().is_none();
    let first = words.first().map(|(word, _)| word.clone());
    let has_no_program = by_image
        && first.as_ref().is_none_or(|first| first.starts_with('-') || first.ends_with(".conf"));
    let Some(server) = server else { return Entered { words, configures: false } };
    let own = |word: &str| (word.to_owned(), place.clone());
    match container.image().family() {
        Some(Family::Stack) if has_no_program || first.as_deref() == Some("/entrypoint.sh") => {
            let file =
                files.iter().any(|file| file.path == STACK_CONFIG).then(|| own(STACK_CONFIG));
            let directory = variables.get("DATA_DIR").unwrap_or_else(|| own("/data"));
            let fixed = [own("--dir"), directory, own("--protected-mode"), own("no")];
            let given = words.into_iter().skip(usize::from(!has_no_program));
            Entered {
                words: [own(server)]
                    .into_iter()
                    .chain(file)
                    .chain(fixed)
                    .chain(variables.flags("ARGS"))
                    .chain(given)
                    .collect(),
                configures: false,
            }
        }
        Some(Family::Bitnami) => {
            let entered = usize::from(first.is_some_and(|first| first.ends_with("/entrypoint.sh")));
            let runs = (by_image || entered == 1)
                && words.get(entered).is_some_and(|(word, _)| word.ends_with("run.sh"));
            if runs || has_no_program {
                words.splice(
                    ..if runs { entered + 1 } else { 0 },
                    [own(server)].into_iter().chain(variables.flags("EXTRA_FLAGS")),
                );
            }
            Entered { words, configures: runs || has_no_program }
        }
        family => {
            words.splice(..0, has_no_program.then(|| own(server)));
            if family == Some(Family::Valkey) && by_image {
                words.extend(variables.flags("EXTRA_FLAGS"));
            }
            Entered { words, configures: has_no_program && family.is_none() }
        }
    }
}

/// The settings that an image makes before it reads its arguments.
pub(super) fn configure(
    container: &Container<'_>,
    environment: &[Variable],
    disk: &Disk<'_>,
    config: &mut Config,
) {
    let image = container.image();
    let place = container.workload.object.place_of(&format!("{}/image", container.pointer));
    if image.family() != Some(Family::Bitnami) {
        return config.doubt(format!("the image {image} may bring its own configuration"), place);
    }
    let variables = Variables::of(container, environment);
    let product = image.base().split('-').next().unwrap_or_default();
    let mounted = |name: &str| {
        Some(format!("/opt/bitnami/{product}/mounted-etc/{name}.conf"))
            .filter(|path| disk.open(path).is_some())
    };
    let replaced = Some(format!("/opt/bitnami/{product}/etc/{product}.conf"))
        .filter(|path| disk.open(path).is_some());
    if let Some(file) = mounted(product) {
        return config.include(&file, &place, &Guard::default(), &|path| disk.open(path));
    }
    match replaced {
        Some(file) => config.include(&file, &place, &Guard::default(), &|path| disk.open(path)),
        None => {
            config.put("dir", &format!("/bitnami/{product}/data"), &place);
            config.put("save", "", &place);
        }
    }
    of_bitnami(&variables, &place, config);
    if image.base().ends_with("-cluster") {
        config.put("cluster-enabled", "yes", &place);
    }
    if let Some(file) = mounted("overrides") {
        config.include(&file, &place, &Guard::default(), &|path| disk.open(path));
    }
}

fn of_bitnami(variables: &Variables<'_>, image: &Place, config: &mut Config) {
    config.put("appendonly", "yes", image);
    let is_replica = variables
        .get("REPLICATION_MODE")
        .map(|(mode, _)| ["slave", "replica"].contains(&mode.as_str()));
    let of_master = |name: &str| {
        variables
            .get(&format!("MASTER_{name}"))
            .or_else(|| variables.get(&format!("PRIMARY_{name}")))
    };
    let settings = [
        (
            "port",
            variables
                .get("PORT_NUMBER")
                .or_else(|| variables.get("SENTINEL_PORT_NUMBER").filter(|_| is_replica.is_none())),
        ),
        ("appendonly", variables.get("AOF_ENABLED")),
        (
            "save",
            variables.get("RDB_POLICY").map(|(policy, place)| (policy.replace('#', " "), place)),
        ),
        ("requirepass", variables.get("PASSWORD")),
        ("aclfile", variables.get("ACLFILE")),
        (
            "masterauth",
            is_replica.and_then(|is_replica| {
                if is_replica { of_master("PASSWORD") } else { variables.get("PASSWORD") }
            }),
        ),
        ("replicaof", of_master("HOST").filter(|_| is_replica == Some(true))),
    ];
    for (name, value) in settings {
        value.iter().for_each(|(value, place)| config.put(name, value, place));
    }
}
