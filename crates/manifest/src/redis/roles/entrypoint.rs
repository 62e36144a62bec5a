//! Models how the entry points of known images turn a container's arguments and variables into a
//! server command and settings.

use super::{Config, Variable, disk::ContainerDisk, launch::ScriptWord, mounted::MountedFile};
use crate::{Container, Place, object::guard::Guard};
use redis_conformance_base::image::ImageFamily;
use redis_conformance_shell::mark_unresolved;

/// The file that Redis Stack reads if it is mounted.
const STACK_CONFIG: &str = "/redis-stack.conf";

/// The command that a container runs, after the image's entry point has changed it.
pub(super) struct StartCommand {
    pub(super) words: Vec<ScriptWord>,
    /// Whether the image chooses the server's settings, by Bitnami's scripts or in an unknown way.
    pub(super) is_configured_by_image: bool,
}

/// The variables that configure an image, looked up by their names without `REDIS_` or `VALKEY_`.
struct ImageVariables<'v> {
    environment: &'v [Variable],
    prefix: &'static str,
}

impl<'v> ImageVariables<'v> {
    fn new(container: &Container<'_>, environment: &'v [Variable]) -> Self {
        let is_valkey = container.image().base().starts_with("valkey");
        Self { environment, prefix: if is_valkey { "VALKEY_" } else { "REDIS_" } }
    }

    fn variable(&self, name: &str) -> Option<&'v Variable> {
        self.environment
            .iter()
            .find(|variable| variable.name.strip_prefix(self.prefix) == Some(name))
    }

    /// Returns the value of a variable with its location, or `None` if it is unset or empty.
    ///
    /// The value is marked as unresolved, which means that only the running container knows it, if
    /// it is not in the manifests or is read from a file. For example, `REDIS_PASSWORD_FILE` takes
    /// the place of `REDIS_PASSWORD`.
    fn value_of(&self, name: &str) -> Option<ScriptWord> {
        if let Some(file_variable) = self.variable(&format!("{name}_FILE")) {
            return Some((mark_unresolved(&file_variable.name), file_variable.place.clone()));
        }

        let variable = self.variable(name)?;
        let value = variable.value.clone().unwrap_or_else(|| mark_unresolved(&variable.name));
        if value.is_empty() { None } else { Some((value, variable.place.clone())) }
    }

    /// Splits the value of a variable into command-line arguments.
    fn flags(&self, name: &str) -> Vec<ScriptWord> {
        let Some((flags, place)) = self.value_of(name) else { return Vec::new() };
        flags
            .split_whitespace()
            // A pair of quotes is an empty argument, as in `--save ""`.
            .map(|word| if matches!(word, "\"\"" | "''") { "" } else { word })
            .map(|word| (word.to_owned(), place.clone()))
            .collect()
    }

    /// Returns the variable `MASTER_<name>`, or else `PRIMARY_<name>`.
    fn get_for_master(&self, name: &str) -> Option<ScriptWord> {
        self.value_of(&format!("MASTER_{name}"))
            .or_else(|| self.value_of(&format!("PRIMARY_{name}")))
    }
}

/// Applies the image's entry point to `words`, which are the container's `command` and `args`.
/// `server_program` is the program that the image starts, or `None` if it is not a Redis image.
pub(super) fn start_command(
    container: &Container<'_>,
    words: Vec<ScriptWord>,
    server_program: Option<&str>,
    environment: &[Variable],
    files: &[MountedFile],
) -> StartCommand {
    let Some(server_program) = server_program else {
        return StartCommand { words, is_configured_by_image: false };
    };

    // A container's `command` replaces the entry point, while its `args` are passed to it.
    let is_overridden = container.items("command").next().is_some();
    let first_word = words.first().map(|(word, _)| word.as_str());
    let names_program =
        first_word.is_some_and(|word| !word.starts_with('-') && !word.ends_with(".conf"));
    let calls_stack_script = first_word == Some("/entrypoint.sh");
    let entry_point = ImageEntryPoint {
        server: server_program,
        variables: ImageVariables::new(container, environment),
        place: container.workload.object.place_of(&container.pointer),
        is_overridden,
        supplies_program: !is_overridden && !names_program,
    };

    match container.image().family() {
        Some(ImageFamily::Stack) if entry_point.supplies_program || calls_stack_script => {
            entry_point.stack_command(words, files)
        }
        Some(ImageFamily::Bitnami) => entry_point.bitnami_command(words),
        family => entry_point.ordinary_command(words, family),
    }
}

/// The entry point of a Redis image, as one container uses it.
struct ImageEntryPoint<'e> {
    /// The program that the image starts.
    server: &'e str,
    variables: ImageVariables<'e>,
    /// The location of the container, which is given to the words that the entry point adds.
    place: Place,
    /// Whether the container replaces the entry point with its own `command`.
    is_overridden: bool,
    /// Whether the entry point must add the server program, because the container gives only
    /// options or a config file, or nothing at all.
    supplies_program: bool,
}

impl ImageEntryPoint<'_> {
    fn word(&self, text: &str) -> ScriptWord {
        (text.to_owned(), self.place.clone())
    }

    /// Models the entry point script of Redis Stack.
    fn stack_command(
        &self,
        container_words: Vec<ScriptWord>,
        files: &[MountedFile],
    ) -> StartCommand {
        let mut words = vec![self.word(self.server)];
        if files.iter().any(|file| file.path == STACK_CONFIG) {
            words.push(self.word(STACK_CONFIG));
        }

        let data_directory =
            self.variables.value_of("DATA_DIR").unwrap_or_else(|| self.word("/data"));
        words.extend([self.word("--dir"), data_directory]);
        words.extend([self.word("--protected-mode"), self.word("no")]);
        words.extend(self.variables.flags("ARGS"));

        // The container either gives only options, or calls `/entrypoint.sh` itself. That word is
        // dropped, because the words above take the place of the script.
        let words_to_skip = if self.supplies_program { 0 } else { 1 };
        words.extend(container_words.into_iter().skip(words_to_skip));
        StartCommand { words, is_configured_by_image: false }
    }

    /// Replaces Bitnami's `entrypoint.sh` and `run.sh` with the server that they start.
    fn bitnami_command(&self, container_words: Vec<ScriptWord>) -> StartCommand {
        let calls_entry_point =
            container_words.first().is_some_and(|(word, _)| word.ends_with("/entrypoint.sh"));
        let program_position = if calls_entry_point { 1 } else { 0 };
        let program_is_run_script =
            container_words.get(program_position).is_some_and(|(word, _)| word.ends_with("run.sh"));
        let entry_point_runs = !self.is_overridden || calls_entry_point;

        let words_to_skip = if entry_point_runs && program_is_run_script {
            // `[entrypoint.sh] run.sh OPTIONS`: only the options are kept.
            program_position + 1
        } else if self.supplies_program {
            // The container gives only options, or nothing.
            0
        } else {
            // The container starts a program of its own, such as `redis-server` or a shell.
            return StartCommand { words: container_words, is_configured_by_image: false };
        };

        let mut words = vec![self.word(self.server)];
        words.extend(self.variables.flags("EXTRA_FLAGS"));
        words.extend(container_words.into_iter().skip(words_to_skip));
        StartCommand { words, is_configured_by_image: true }
    }

    /// Models the official images. An unknown image is assumed to start the server in the same way.
    fn ordinary_command(
        &self,
        mut words: Vec<ScriptWord>,
        family: Option<ImageFamily>,
    ) -> StartCommand {
        if self.supplies_program {
            words.insert(0, self.word(self.server));
        }
        if family == Some(ImageFamily::Valkey) && !self.is_overridden {
            words.extend(self.variables.flags("EXTRA_FLAGS"));
        }
        // The entry point of an unknown image may add settings that we cannot see.
        let runs_unknown_entry_point = self.supplies_program && family.is_none();
        StartCommand { words, is_configured_by_image: runs_unknown_entry_point }
    }
}

/// Adds the settings that an image makes before the server reads its arguments. It is called only
/// if [`StartCommand::is_configured_by_image`] is set, so the image is Bitnami's or an unknown one.
pub(super) fn configure(
    container: &Container<'_>,
    environment: &[Variable],
    disk: &ContainerDisk<'_>,
    config: &mut Config,
) {
    let image = container.image();
    let place = container.workload.object.place_of(&format!("{}/image", container.pointer));
    if image.family() != Some(ImageFamily::Bitnami) {
        config
            .add_unknown_line(format!("the image {image} may bring its own configuration"), place);
        return;
    }

    // The product is `redis` or `valkey`, also for an image such as `redis-cluster`.
    let product = image.base().split('-').next().unwrap_or_default();
    let mounted_path = |name: &str| format!("/opt/bitnami/{product}/mounted-etc/{name}.conf");

    // A config file in `mounted-etc` replaces all of Bitnami's own settings.
    let has_own_config_file = include_if_present(&mounted_path(product), disk, &place, config);
    if has_own_config_file {
        return;
    }

    let default_path = format!("/opt/bitnami/{product}/etc/{product}.conf");
    let is_default_replaced = include_if_present(&default_path, disk, &place, config);
    if !is_default_replaced {
        // These are the settings in the image's own default file.
        config.append_value("dir", &format!("/bitnami/{product}/data"), &place);
        config.append_value("save", "", &place);
    }

    // Bitnami's scripts then edit that file. Each later setting overrides an earlier one.
    config.append_value("appendonly", "yes", &place);
    apply_bitnami_variables(&ImageVariables::new(container, environment), config);
    if image.base().ends_with("-cluster") {
        config.append_value("cluster-enabled", "yes", &place);
    }

    include_if_present(&mounted_path("overrides"), disk, &place, config);
}

/// Reads a config file if the container has it. Returns whether the file exists.
fn include_if_present(
    path: &str,
    disk: &ContainerDisk<'_>,
    named_at: &Place,
    config: &mut Config,
) -> bool {
    let is_present = disk.open(path).is_some();
    if is_present {
        config.include(path, named_at, &Guard::default(), &|path| disk.open(path));
    }
    is_present
}

/// Adds the settings that Bitnami's scripts derive from variables.
fn apply_bitnami_variables(variables: &ImageVariables<'_>, config: &mut Config) {
    let replication_mode = variables.value_of("REPLICATION_MODE").map(|(mode, _)| mode);

    // Bitnami's Sentinel image has its own variable for the port. A container with a replication
    // mode is a Redis, so that variable does not give its port.
    let mut port = variables.value_of("PORT_NUMBER");
    if port.is_none() && replication_mode.is_none() {
        port = variables.value_of("SENTINEL_PORT_NUMBER");
    }
    // Bitnami writes `save 900 1` as `900#1`.
    let save_points =
        variables.value_of("RDB_POLICY").map(|(policy, place)| (policy.replace('#', " "), place));

    let mut settings = vec![
        ("port", port),
        ("appendonly", variables.value_of("AOF_ENABLED")),
        ("save", save_points),
        ("requirepass", variables.value_of("PASSWORD")),
        ("aclfile", variables.value_of("ACLFILE")),
    ];
    match replication_mode.as_deref() {
        Some("slave" | "replica") => {
            settings.push(("masterauth", variables.get_for_master("PASSWORD")));
            settings.push(("replicaof", variables.get_for_master("HOST")));
        }
        Some(_) => settings.push(("masterauth", variables.value_of("PASSWORD"))),
        None => {}
    }

    for (name, value) in settings {
        if let Some((value, place)) = value {
            config.append_value(name, &value, &place);
        }
    }
}
