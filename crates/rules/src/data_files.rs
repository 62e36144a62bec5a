//! Decides what a command of a script does to the files in which Redis keeps its data.
//!
//! Rules use this to find a start script or a hook that removes or moves those files. A command
//! that is not understood has an unknown effect, and is never taken to be harmless.

use crate::ManifestFacts;
use redis_conformance_base::{glob::Glob, products};
use redis_conformance_manifest::{
    normalize_path,
    roles::{Script, ScriptCommand, Server, commands_of},
};
use std::path::{Path, PathBuf};

/// Programs and words of the shell that change the content of no file, except by a redirection.
const HARMLESS_PROGRAMS: &str = ": [ [[ awk base64 basename bc break case cat cd chgrp chmod chown \
                        continue cut date df dig dirname du echo envsubst exit export expr false \
                        for free getent grep head hostname id jq kill logger ls md5sum mkdir \
                        mktemp nc nproc nslookup pgrep ping printenv printf ps pwd read readlink \
                        realpath return seq set sha1sum sha256sum shift shopt sleep stat sync \
                        sysctl tail test touch tr true type ulimit umask uname uniq unset wait wc \
                        which whoami";

/// Arguments with which `redis-cli` leaves the data as it is.
const HARMLESS_CLI_ARGUMENTS: &[&str] = &[
    "ping",
    "info",
    "role",
    "sentinel",
    "meet",
    "nodes",
    "acl",
    "save",
    "bgsave",
    "shutdown",
    "--version",
];

/// The effect of a command on the data files. The mildest comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum DataFileEffect {
    None,
    /// The program or one of its paths is not understood, or it may write a data file.
    Unknown,
    Moves,
    Removes,
}

/// The data files of a Redis, as one container of its pod sees them.
pub(super) struct DataFiles {
    /// The absolute path of each data file.
    paths: Vec<PathBuf>,
    working_directory: PathBuf,
    /// Whether the container has an official image, so that we know what `docker-entrypoint.sh`
    /// does.
    has_official_entry_point: bool,
}

/// Returns the names of the append-only files, both of Redis 6 and of later versions. They are
/// relative to the data directory.
pub(super) fn append_only_files(server: &Server) -> Vec<String> {
    let file = server.config.value("appendfilename").unwrap_or("appendonly.aof");
    let folder = server.config.value("appenddirname").unwrap_or("appendonlydir");
    let parts =
        ["manifest", "1.base.rdb", "1.incr.aof"].map(|part| format!("{folder}/{file}.{part}"));
    parts.into_iter().chain([file.to_owned()]).collect()
}

impl DataFiles {
    /// Locates files as the container of `script` sees them. `names` are relative to `directory`,
    /// which is a path in the container of `server`. An init container may mount the same volume at
    /// another path. `None` if it does not mount the files at all.
    pub(super) fn locate_named(
        facts: &ManifestFacts<'_>,
        server: &Server,
        directory: &str,
        names: &[String],
        script: &Script,
    ) -> Option<Self> {
        let server_container = facts.container(server)?;
        let container = &script.container(server_container.workload)?;
        let paths: Vec<PathBuf> = names
            .iter()
            .filter_map(|name| server_container.path_in(container, &format!("{directory}/{name}")))
            .collect();
        if paths.is_empty() {
            return None;
        }

        let is_official_image = container.image().is_official();
        let image_directory = if is_official_image { "/data" } else { "/" };
        let working_directory = container.json["workingDir"].as_str().unwrap_or(image_directory);
        Some(Self {
            paths,
            working_directory: working_directory.into(),
            has_official_entry_point: is_official_image,
        })
    }

    /// Locates all data files of the Redis under test in the script's container.
    pub(super) fn locate_all(facts: &ManifestFacts<'_>, script: &Script) -> Option<Self> {
        let server = &facts.redis.server;
        let mut names = append_only_files(server);
        names.push(server.config.value("dbfilename").unwrap_or("dump.rdb").to_owned());
        Self::locate_named(facts, server, &facts.redis.data.dir, &names, script)
    }

    /// Returns the worst effect of the command's program and of the redirection of its output.
    pub(super) fn effect_of(&self, command: &ScriptCommand) -> DataFileEffect {
        let by_program = self.program_effect(command);
        let by_redirection =
            self.effect_on_paths(command, command.output.as_slice(), DataFileEffect::Unknown);
        by_program.max(by_redirection)
    }

    fn program_effect(&self, command: &ScriptCommand) -> DataFileEffect {
        // For a call such as `./cleanup.sh`, the caller also gets the commands of that script or
        // function if they could be read, and judges each of them. The call itself adds nothing.
        if command.calls_recorded_script {
            return DataFileEffect::None;
        }

        let operands: Vec<String> =
            command.arguments().iter().filter(|word| !word.starts_with('-')).cloned().collect();
        match command.program() {
            "rm" | "unlink" => self.effect_on_paths(command, &operands, DataFileEffect::Removes),
            // Our own fix for turning on `appendonly` adds a script that copies the snapshot to
            // `temp.rdb` and then runs this command. That script must not count as a danger.
            "mv" if operands == ["temp.rdb", "appendonly.aof"] => DataFileEffect::None,
            "mv" | "cp" | "ln" | "install" => self.copy_effect(command, &operands),
            "trap" => self.trap_effect(operands.first().map_or("", String::as_str)),
            "command" if command.has_argument("-v") => DataFileEffect::None,
            "docker-entrypoint.sh" if self.entry_point_starts_server(command) => {
                DataFileEffect::None
            }
            "sed" if may_edit_in_place(command) => {
                let edited_file = operands.last().cloned();
                self.effect_on_paths(command, edited_file.as_slice(), DataFileEffect::Unknown)
            }
            "sed" => DataFileEffect::None,
            "tee" | "truncate" | "openssl" | "sort" => {
                self.effect_on_paths(command, &operands, DataFileEffect::Unknown)
            }
            "find" => self.find_effect(command),
            "xargs" if operands.first().is_some_and(|program| is_harmless(program)) => {
                DataFileEffect::None
            }
            program if is_harmless_cli_call(command) || is_harmless(program) => {
                DataFileEffect::None
            }
            _ => DataFileEffect::Unknown,
        }
    }

    /// Whether this call of `docker-entrypoint.sh` runs the official script, and starts the server.
    fn entry_point_starts_server(&self, command: &ScriptCommand) -> bool {
        self.has_official_entry_point
            && command.arguments().first().is_none_or(|first| is_for_server(first))
    }

    /// Returns the effect of `trap ACTION SIGNAL`, where the action is a command line such as
    /// `rm /tmp/lock`. An action that is not plainly harmless has an unknown effect.
    fn trap_effect(&self, action: &str) -> DataFileEffect {
        // An action of one word names a function, whose commands are judged by themselves.
        if !action.contains([' ', '/']) {
            return DataFileEffect::None;
        }

        let commands = commands_of(&["sh", "-c", action].map(serde_json::Value::from));
        // A `trap` within the action is not followed.
        let is_harmless_action = commands.iter().all(|command| {
            command.program() != "trap" && self.effect_of(command) == DataFileEffect::None
        });
        if is_harmless_action { DataFileEffect::None } else { DataFileEffect::Unknown }
    }

    /// Returns the effect of `mv`, `cp`, `ln` or `install`.
    fn copy_effect(&self, command: &ScriptCommand, operands: &[String]) -> DataFileEffect {
        let Some((target, sources)) = operands.split_last() else { return DataFileEffect::None };

        // The target may be a folder or a file, so `cp /a/x /b` writes either `/b/x` or `/b`.
        let mut written_paths: Vec<String> = sources
            .iter()
            .filter_map(|path| path.rsplit('/').next())
            .map(|name| format!("{target}/{name}"))
            .collect();
        written_paths.push(target.clone());

        let on_sources = if command.program() == "mv" {
            self.effect_on_paths(command, sources, DataFileEffect::Moves)
        } else {
            DataFileEffect::None
        };
        on_sources.max(self.effect_on_paths(command, &written_paths, DataFileEffect::Unknown))
    }

    /// Returns the effect of `find FOLDER …`. Only `-name`, `-type f`, `-mindepth 1` and `-delete`
    /// are understood.
    fn find_effect(&self, command: &ScriptCommand) -> DataFileEffect {
        let words: Vec<&str> = command.arguments().iter().map(String::as_str).collect();
        let runs_program =
            words.windows(2).any(|pair| pair[0].starts_with("-exec") && !is_harmless(pair[1]));
        if !runs_program && !command.has_argument("-delete") {
            return DataFileEffect::None;
        }

        // Assume that all files in the folder are deleted, and let each option narrow that down. An
        // option that is not understood, such as `-exec` or `-mtime`, makes the effect unknown.
        let folder = words[0];
        let mut effect = DataFileEffect::Removes;
        for option in words[1..].chunks(2) {
            match option {
                ["-name", pattern] if pattern.contains('$') => {
                    return self.effect_on_path(command, folder, DataFileEffect::Unknown);
                }
                ["-name", pattern] if self.has_name_matching(pattern) => {}
                // A pattern such as `*.log` matches no data file.
                ["-name", _] => effect = DataFileEffect::None,
                ["-type", "f"] | ["-mindepth", "1"] | ["-delete"] => {}
                _ => return self.effect_on_path(command, folder, DataFileEffect::Unknown),
            }
        }
        self.effect_on_path(command, folder, effect)
    }

    fn has_name_matching(&self, pattern: &str) -> bool {
        let glob = Glob::shell(pattern);
        self.paths
            .iter()
            .filter_map(|path| path.file_name()?.to_str())
            .any(|name| glob.matches(name))
    }

    /// Returns the worst result of [`Self::effect_on_path`] for these words.
    fn effect_on_paths(
        &self,
        command: &ScriptCommand,
        words: &[String],
        effect_if_hit: DataFileEffect,
    ) -> DataFileEffect {
        words
            .iter()
            .flat_map(|word| expand_braces(word))
            .map(|word| self.effect_on_path(command, &word, effect_if_hit))
            .max()
            .unwrap_or(DataFileEffect::None)
    }

    /// Returns `effect_if_hit` if the word is a path or a pattern for a data file. If that depends
    /// on a variable, the effect is at most unknown.
    fn effect_on_path(
        &self,
        command: &ScriptCommand,
        word: &str,
        effect_if_hit: DataFileEffect,
    ) -> DataFileEffect {
        if word.is_empty() {
            return DataFileEffect::None;
        }

        let directory = command.directory.as_deref().unwrap_or_default();
        let path_after_cd = Path::new(directory).join(word);
        let path =
            normalize_path(&self.working_directory.join(&path_after_cd)).display().to_string();

        // Only the text before a variable or a brace is known. `/data/$FILE` may be a data file,
        // `/tmp/$FILE` is none, and `$DIR/x` may be anywhere.
        if let Some((known_prefix, _)) = path.split_once(['$', '{']) {
            let may_be_anywhere =
                word.starts_with('$') || path_after_cd.to_string_lossy().starts_with('$');
            let may_match = may_be_anywhere
                || self.paths.iter().any(|file| file.to_string_lossy().starts_with(known_prefix));
            return if may_match {
                effect_if_hit.min(DataFileEffect::Unknown)
            } else {
                DataFileEffect::None
            };
        }

        let glob = Glob::shell(&path);
        let is_match = |candidate: &Path| glob.matches(&candidate.to_string_lossy());
        // `mv /data /old` and `rm -r /data` also hit the files within the folder.
        let affects_folders = effect_if_hit == DataFileEffect::Moves || is_recursive(command);
        let hits_data_file = if affects_folders {
            self.paths.iter().flat_map(|file| file.ancestors()).any(is_match)
        } else {
            self.paths.iter().map(PathBuf::as_path).any(is_match)
        };
        if hits_data_file { effect_if_hit } else { DataFileEffect::None }
    }
}

fn is_harmless(program: &str) -> bool {
    HARMLESS_PROGRAMS.split(' ').any(|known| known == program)
        || ["-server", "-sentinel"]
            .iter()
            .any(|suffix| products::is_redis_with_suffix(program, suffix))
}

fn is_harmless_cli_call(command: &ScriptCommand) -> bool {
    command.is_redis_cli() && HARMLESS_CLI_ARGUMENTS.iter().any(|word| command.has_argument(word))
}

/// Whether `sed` has an option that may be `-i`.
fn may_edit_in_place(command: &ScriptCommand) -> bool {
    command.arguments().iter().any(|word| word.starts_with('-') && word.contains('i'))
}

fn is_recursive(command: &ScriptCommand) -> bool {
    let mut short_options = command
        .arguments()
        .iter()
        .filter(|word| !word.starts_with("--"))
        .filter_map(|word| word.strip_prefix('-'));
    command.program() == "find"
        || command.has_argument("--recursive")
        || short_options.any(|letters| letters.contains(['r', 'R', 'a']))
}

/// Whether the official entry point starts the server if this is its first argument.
fn is_for_server(argument: &str) -> bool {
    argument.starts_with('-')
        || argument.ends_with(".conf")
        || products::is_redis_with_suffix(argument, "-server")
}

/// Expands the first braces as a shell does: `a/{b,c}` stands for `a/b` and `a/c`.
fn expand_braces(word: &str) -> Vec<String> {
    if let Some((before, rest)) = word.split_once('{')
        && let Some((list, after)) = rest.split_once('}')
        && list.contains(',')
    {
        return list.split(',').map(|part| format!("{before}{part}{after}")).collect();
    }
    vec![word.to_owned()]
}
