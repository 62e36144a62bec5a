//! Decides what a command of a script does to the files in which Redis keeps its data.

use crate::{
    base::{glob::Glob, products},
    manifest::{
        normal,
        roles::{Command, Script, Server, commands_of},
    },
    rules::Facts,
};
use std::path::{Path, PathBuf};

/// Programs and words of the shell that change the content of no file, except by a redirection.
const HARMLESS: &str = ": [ [[ awk base64 basename bc break case cat cd chgrp chmod chown \
                        continue cut date declare df dig dirname done du echo envsubst esac exit \
                        export expr false fi for free function getent grep head hostname id jq \
                        kill local logger ls md5sum mkdir mktemp nc nproc nslookup pgrep ping \
                        printenv printf ps pwd read readlink readonly realpath return seq set \
                        sha1sum sha256sum shift shopt sleep stat sync sysctl tail test touch tr \
                        true type ulimit umask uname uniq unset wait wc which whoami";
/// What makes `redis-cli` leave the data as it is.
const QUESTIONS: &[&str] = &[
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Effect {
    None,
    /// The program or one of its paths is not understood, or it may write a data file.
    Unknown,
    Moves,
    Removes,
}

/// Data files by the paths that they have in one container.
pub(super) struct DataFiles {
    paths: Vec<PathBuf>,
    working_directory: PathBuf,
    has_official_entry_point: bool,
}

/// The append-only files of Redis 6 and of later versions.
pub(super) fn append_only(server: &Server) -> Vec<String> {
    let file = server.config.value("appendfilename").unwrap_or("appendonly.aof");
    let folder = server.config.value("appenddirname").unwrap_or("appendonlydir");
    let parts =
        ["manifest", "1.base.rdb", "1.incr.aof"].map(|part| format!("{folder}/{file}.{part}"));
    parts.into_iter().chain([file.to_owned()]).collect()
}

impl DataFiles {
    /// These files in a directory of the server; `None` if the container of the script does not
    /// mount them.
    pub(super) fn named(
        facts: &Facts<'_>,
        server: &Server,
        directory: &str,
        names: &[String],
        script: &Script,
    ) -> Option<Self> {
        let own = facts.container(server)?;
        let container = &script.container(own.workload)?;
        let paths: Vec<PathBuf> = names
            .iter()
            .filter_map(|name| own.path_in(container, &format!("{directory}/{name}")))
            .collect();
        let of_image = if container.image().is_official() { "/data" } else { "/" };
        let working_directory = container.json["workingDir"].as_str().unwrap_or(of_image).into();
        (!paths.is_empty()).then_some(Self {
            paths,
            working_directory,
            has_official_entry_point: container.image().is_official(),
        })
    }

    /// All data files of the Redis under test.
    pub(super) fn all(facts: &Facts<'_>, script: &Script) -> Option<Self> {
        let server = &facts.redis.server;
        let mut names = append_only(server);
        names.push(server.config.value("dbfilename").unwrap_or("dump.rdb").to_owned());
        Self::named(facts, server, &facts.redis.data.dir, &names, script)
    }

    pub(super) fn effect_of(&self, command: &Command) -> Effect {
        let operands: Vec<String> =
            command.arguments().iter().filter(|word| !word.starts_with('-')).cloned().collect();
        let of_program = match command.program() {
            _ if command.is_followed => Effect::None,
            "rm" | "unlink" => self.on_paths(command, &operands, Effect::Removes),
            // The repair that turns on the append-only file converts the snapshot in this way.
            "mv" if operands == ["temp.rdb", "appendonly.aof"] => Effect::None,
            "mv" | "cp" | "ln" | "install" => self.of_copy(command, &operands),
            "trap" => self.of_trap(operands.first().map_or("", String::as_str)),
            "command" if command.has_argument("-v") => Effect::None,
            "docker-entrypoint.sh"
                if self.has_official_entry_point
                    && command.arguments().first().is_none_or(|first| is_for_server(first)) =>
            {
                Effect::None
            }
            "sed"
                if !command
                    .arguments()
                    .iter()
                    .any(|word| word.starts_with('-') && word.contains('i')) =>
            {
                Effect::None
            }
            "sed" => self.on_paths(command, operands.last().cloned().as_slice(), Effect::Unknown),
            "tee" | "truncate" | "openssl" | "sort" => {
                self.on_paths(command, &operands, Effect::Unknown)
            }
            "find" => self.of_find(command),
            "xargs" if operands.first().is_some_and(|program| is_harmless(program)) => Effect::None,
            _ if command.is_redis_cli()
                && QUESTIONS.iter().any(|word| command.has_argument(word)) =>
            {
                Effect::None
            }
            program if is_harmless(program) => Effect::None,
            _ => Effect::Unknown,
        };
        of_program.max(self.on_paths(command, command.output.as_slice(), Effect::Unknown))
    }

    fn of_trap(&self, action: &str) -> Effect {
        // One word names a function, whose commands are listed.
        if !action.contains([' ', '/']) {
            return Effect::None;
        }
        let commands = commands_of(&["sh", "-c", action].map(serde_json::Value::from));
        let is_harmless = commands
            .iter()
            .all(|command| command.program() != "trap" && self.effect_of(command) == Effect::None);
        if is_harmless { Effect::None } else { Effect::Unknown }
    }

    fn of_copy(&self, command: &Command, operands: &[String]) -> Effect {
        let Some((target, sources)) = operands.split_last() else { return Effect::None };
        let mut written: Vec<String> = sources
            .iter()
            .filter_map(|path| path.rsplit('/').next())
            .map(|name| format!("{target}/{name}"))
            .collect();
        written.push(target.clone());
        let on_sources = if command.program() == "mv" {
            self.on_paths(command, sources, Effect::Moves)
        } else {
            Effect::None
        };
        on_sources.max(self.on_paths(command, &written, Effect::Unknown))
    }

    /// `find FOLDER`, which is understood with `-name`, `-type f`, `-mindepth 1` and `-delete`.
    fn of_find(&self, command: &Command) -> Effect {
        let words: Vec<&str> = command.arguments().iter().map(String::as_str).collect();
        let runs_program =
            words.windows(2).any(|pair| pair[0].starts_with("-exec") && !is_harmless(pair[1]));
        if !runs_program && !command.has_argument("-delete") {
            return Effect::None;
        }
        let mut effect = Effect::Removes;
        for test in words[1..].chunks(2) {
            match test {
                ["-name", pattern] if !pattern.contains('$') && !self.has_name(pattern) => {
                    effect = Effect::None;
                }
                ["-name", pattern] if !pattern.contains('$') => {}
                ["-type", "f"] | ["-mindepth", "1"] | ["-delete"] => {}
                _ => return self.on_path(command, words[0], Effect::Unknown),
            }
        }
        self.on_path(command, words[0], effect)
    }

    fn has_name(&self, pattern: &str) -> bool {
        let glob = Glob::shell(pattern);
        self.paths
            .iter()
            .filter_map(|path| path.file_name()?.to_str())
            .any(|name| glob.matches(name))
    }

    fn on_paths(&self, command: &Command, words: &[String], effect: Effect) -> Effect {
        words
            .iter()
            .flat_map(|word| alternatives(word))
            .map(|word| self.on_path(command, &word, effect))
            .max()
            .unwrap_or(Effect::None)
    }

    /// `effect` if the word stands for a data file.
    fn on_path(&self, command: &Command, word: &str, effect: Effect) -> Effect {
        if word.is_empty() {
            return Effect::None;
        }
        let written = Path::new(command.directory.as_deref().unwrap_or_default()).join(word);
        let path = normal(&self.working_directory.join(&written)).display().to_string();
        if let Some((known, _)) = path.split_once(['$', '{']) {
            let may_be_anywhere =
                word.starts_with('$') || written.to_string_lossy().starts_with('$');
            let may_match = may_be_anywhere
                || self.paths.iter().any(|file| file.to_string_lossy().starts_with(known));
            return if may_match { effect.min(Effect::Unknown) } else { Effect::None };
        }
        let takes_folders = effect == Effect::Moves || is_recursive(command);
        let mut candidates = self
            .paths
            .iter()
            .flat_map(|file| file.ancestors().take(if takes_folders { usize::MAX } else { 1 }));
        let glob = Glob::shell(&path);
        if candidates.any(|candidate| glob.matches(&candidate.to_string_lossy())) {
            effect
        } else {
            Effect::None
        }
    }
}

fn is_harmless(program: &str) -> bool {
    HARMLESS.split(' ').any(|known| known == program)
        || ["-server", "-sentinel"].iter().any(|end| products::is_redis_with(program, end))
}

fn is_recursive(command: &Command) -> bool {
    let mut letters = command
        .arguments()
        .iter()
        .filter(|word| !word.starts_with("--"))
        .filter_map(|word| word.strip_prefix('-'));
    command.program() == "find"
        || command.has_argument("--recursive")
        || letters.any(|flags| flags.contains(['r', 'R', 'a']))
}

/// Whether the official entry point starts the server if this is its first argument.
fn is_for_server(argument: &str) -> bool {
    argument.starts_with('-')
        || argument.ends_with(".conf")
        || products::is_redis_with(argument, "-server")
}

/// `a/{b,c}` stands for `a/b` and `a/c`.
fn alternatives(word: &str) -> Vec<String> {
    if let Some((before, rest)) = word.split_once('{')
        && let Some((list, after)) = rest.split_once('}')
        && list.contains(',')
    {
        return list.split(',').map(|part| format!("{before}{part}{after}")).collect();
    }
    vec![word.to_owned()]
}
