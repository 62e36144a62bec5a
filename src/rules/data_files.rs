//! Decides what a command of a script does to the files in which Redis keeps its data.

use crate::{
    base::{glob::Glob, products},
    manifest::{
        normal,
        roles::{Command, Script, Server},
    },
    rules::Facts,
};
use std::path::{Path, PathBuf};

/// Programs and words of the shell that change the content of no file, except by a redirection.
const HARMLESS: &str = ": [ [[ awk base64 basename break case cat cd chgrp chmod chown continue cut date declare df dig dirname \
    docker-entrypoint.sh done du echo envsubst esac exit export expr false fi for function getent grep head hostname id kill local ls \
    md5sum mkdir mktemp nc nproc nslookup openssl ping printenv printf pwd read readonly return seq set sha1sum sha256sum shift sleep sort \
    stat sync sysctl tail test touch tr trap true ulimit umask uname unset wait wc which whoami";
/// What makes `redis-cli` leave the data as it is.
const QUESTIONS: &[&str] = &["ping", "info", "role", "sentinel", "cluster", "acl"];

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
}

/// The append-only files of Redis 6 and of later versions.
pub(super) fn append_only(server: &Server) -> Vec<String> {
    let file = server.config.value("appendfilename").unwrap_or("appendonly.aof");
    let folder = server.config.value("appenddirname").unwrap_or("appendonlydir");
    let parts = ["manifest", "1.base.rdb", "1.incr.aof"].map(|part| format!("{folder}/{file}.{part}"));
    parts.into_iter().chain([file.to_owned()]).collect()
}

impl DataFiles {
    /// These files in a directory of the server; `None` if the container of the script does not mount them.
    pub(super) fn named(facts: &Facts<'_>, server: &Server, directory: &str, names: &[String], script: &Script<'_>) -> Option<Self> {
        let own = facts.container(server)?;
        let container = &script.container;
        let paths: Vec<PathBuf> = names.iter().filter_map(|name| own.path_in(container, &format!("{directory}/{name}"))).collect();
        let of_image = if container.image().is_official() { "/data" } else { "/" };
        let working_directory = container.json["workingDir"].as_str().unwrap_or(of_image).into();
        (!paths.is_empty()).then_some(Self { paths, working_directory })
    }

    /// All data files of the Redis under test.
    pub(super) fn all(facts: &Facts<'_>, script: &Script<'_>) -> Option<Self> {
        let server = &facts.redis.server;
        let mut names = append_only(server);
        names.push(server.config.value("dbfilename").unwrap_or("dump.rdb").to_owned());
        Self::named(facts, server, &facts.redis.data.dir, &names, script)
    }

    pub(super) fn effect_of(&self, command: &Command) -> Effect {
        let operands: Vec<String> = command.arguments().iter().filter(|word| !word.starts_with('-')).cloned().collect();
        let of_program = match command.program() {
            _ if command.is_followed => Effect::None,
            "rm" | "unlink" => self.on_paths(command, &operands, Effect::Removes),
            // The repair that turns on the append-only file converts the snapshot in this way.
            "mv" if operands == ["temp.rdb", "appendonly.aof"] => Effect::None,
            "mv" | "cp" | "ln" | "install" => self.of_copy(command, &operands),
            "sed" => self.on_paths(command, operands.last().cloned().as_slice(), Effect::Unknown),
            "tee" | "truncate" => self.on_paths(command, &operands, Effect::Unknown),
            "find" => self.of_find(command),
            "xargs" if operands.first().is_some_and(|program| is_harmless(program)) => Effect::None,
            _ if command.is_redis_cli() && QUESTIONS.iter().any(|word| command.has_argument(word)) => Effect::None,
            program if is_harmless(program) => Effect::None,
            _ => Effect::Unknown,
        };
        of_program.max(self.on_paths(command, command.output.as_slice(), Effect::Unknown))
    }

    fn of_copy(&self, command: &Command, operands: &[String]) -> Effect {
        let Some((target, sources)) = operands.split_last() else { return Effect::None };
        let mut written: Vec<String> =
            sources.iter().filter_map(|path| path.rsplit('/').next()).map(|name| format!("{target}/{name}")).collect();
        written.push(target.clone());
        let on_sources = if command.program() == "mv" { self.on_paths(command, sources, Effect::Moves) } else { Effect::None };
        on_sources.max(self.on_paths(command, &written, Effect::Unknown))
    }

    /// `find FOLDER`, which is understood with `-name`, `-type f`, `-mindepth 1` and `-delete`.
    fn of_find(&self, command: &Command) -> Effect {
        let words: Vec<&str> = command.arguments().iter().map(String::as_str).collect();
        let runs_program = words.windows(2).any(|pair| pair[0].starts_with("-exec") && !is_harmless(pair[1]));
        if !runs_program && !command.has_argument("-delete") {
            return Effect::None;
        }
        let mut effect = Effect::Removes;
        for test in words[1..].chunks(2) {
            match test {
                ["-name", pattern] if !pattern.contains('$') && !self.has_name(pattern) => effect = Effect::None,
                ["-name", pattern] if !pattern.contains('$') => {}
                ["-type", "f"] | ["-mindepth", "1"] | ["-delete"] => {}
                _ => return self.on_path(command, words[0], Effect::Unknown),
            }
        }
        self.on_path(command, words[0], effect)
    }

    fn has_name(&self, pattern: &str) -> bool {
        let glob = Glob::shell(pattern);
        self.paths.iter().filter_map(|path| path.file_name()?.to_str()).any(|name| glob.matches(name))
    }

    fn on_paths(&self, command: &Command, words: &[String], effect: Effect) -> Effect {
        words.iter().map(|word| self.on_path(command, word, effect)).max().unwrap_or(Effect::None)
    }

    /// `effect` if the word stands for a data file.
    fn on_path(&self, command: &Command, word: &str, effect: Effect) -> Effect {
        if word.is_empty() {
            return Effect::None;
        }
        let written = Path::new(command.directory.as_deref().unwrap_or_default()).join(word);
        let path = normal(&self.working_directory.join(&written)).display().to_string();
        if let Some((known, _)) = path.split_once(['$', '{']) {
            let may_be_anywhere = word.starts_with('$') || written.to_string_lossy().starts_with('$');
            let may_match = may_be_anywhere || self.paths.iter().any(|file| file.to_string_lossy().starts_with(known));
            return if may_match { effect.min(Effect::Unknown) } else { Effect::None };
        }
        let takes_folders = effect == Effect::Moves || is_recursive(command);
        let mut candidates = self.paths.iter().flat_map(|file| file.ancestors().take(if takes_folders { usize::MAX } else { 1 }));
        let glob = Glob::shell(&path);
        if candidates.any(|candidate| glob.matches(&candidate.to_string_lossy())) { effect } else { Effect::None }
    }
}

fn is_harmless(program: &str) -> bool {
    HARMLESS.split(' ').any(|known| known == program) || ["-server", "-sentinel"].iter().any(|end| products::is_redis_with(program, end))
}

fn is_recursive(command: &Command) -> bool {
    let mut letters = command.arguments().iter().filter(|word| !word.starts_with("--")).filter_map(|word| word.strip_prefix('-'));
    command.program() == "find" || command.has_argument("--recursive") || letters.any(|flags| flags.contains(['r', 'R', 'a']))
}
