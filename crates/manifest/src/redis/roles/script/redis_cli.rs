//! Finds the commands of a script that may run `redis-cli`, and the hosts that they connect to.

use super::ScriptCommand;
use redis_conformance_base::products;
use std::{
    collections::{BTreeMap, BTreeSet},
    ops::Range,
};

const HOST_OPTIONS: [&str; 2] = ["-h", "-u"];
/// The names by which a container reaches itself, and the sources of its own name.
const LOCAL_NAMES: [&str; 5] = ["localhost", "127.0.0.1", "0.0.0.0", "HOSTNAME", "hostname"];

/// The host that one `redis-cli` connects to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum RedisCliHost {
    /// The container itself, which is the default.
    Local,
    /// The value of `-h` or `-u`. An unknown part of it begins with `$`.
    Named(String),
    /// The host may differ from one call to the next.
    Any,
}

/// Where the word after a command's `-h` or `-u` comes from.
#[derive(Clone, Default)]
pub(super) struct HostSource {
    is_being_read: bool,
    /// `false` if the option and its value come out of one variable, as in `$CLI flushall`.
    is_written_out: bool,
    variables: Vec<String>,
    /// Whether the word may have another value in the container than the reader has given it.
    is_uncertain: bool,
}

impl HostSource {
    /// Records the start of a word. `previous` is the last word of the command so far.
    pub(super) fn begin_word(&mut self, previous: Option<&str>) {
        let follows_option = previous.is_some_and(|word| HOST_OPTIONS.contains(&word));
        // In `-h $UNSET -p 6379`, the host expands to no word, so `-p` follows the option too.
        if follows_option && self.is_being_read && !self.variables.is_empty() {
            self.is_uncertain = true;
        }
        self.is_being_read = follows_option;
        self.is_written_out |= follows_option;
    }

    pub(super) fn record_variable(&mut self, name: &str) {
        if self.is_being_read {
            self.variables.push(name.to_owned());
        }
    }
}

impl ScriptCommand {
    /// Marks the host as uncertain if it depends on one of these variables.
    pub(super) fn doubt_host(&mut self, changed_variables: &BTreeSet<String>) {
        let source = &mut self.host_source;
        let variables = if source.is_written_out { &source.variables } else { &self.variables };
        source.is_uncertain |= variables.iter().any(|name| changed_variables.contains(name));
    }

    pub fn is_redis_cli(&self) -> bool {
        products::is_redis_with_suffix(self.program(), "-cli")
    }

    /// Whether `redis-cli` may get the arguments: directly, through a function, or through another
    /// program, as in `xargs redis-cli del`. A variable such as `$CLI` may hold it too.
    pub(crate) fn may_run_redis_cli(&self) -> bool {
        let calls_wrapper = !self.wrapper_hosts.is_empty();
        let program = self.program().to_lowercase();
        let is_in_variable = program.starts_with('$') && program.contains("cli");
        let is_in_words = self.words.iter().any(|word| is_redis_cli_path(word));

        calls_wrapper || is_in_variable || is_in_words
    }

    /// Returns the host that the command names, or else the hosts of the function that it calls.
    pub(crate) fn redis_cli_hosts(&self) -> BTreeSet<RedisCliHost> {
        match self.own_host() {
            Some(host) => BTreeSet::from([host]),
            None if self.wrapper_hosts.is_empty() => BTreeSet::from([RedisCliHost::Local]),
            None => self.wrapper_hosts.clone(),
        }
    }

    /// Returns `None` if the command has neither `-h` nor `-u`.
    fn own_host(&self) -> Option<RedisCliHost> {
        let option = self.words.iter().position(|word| HOST_OPTIONS.contains(&word.as_str()))?;
        // In a function, `-h "$@"` is read as `-h` alone.
        let value = self.words.get(option + 1).map_or("$@", String::as_str);
        // The callers of a function show which host they pass to it.
        let is_argument = matches!(value.as_bytes(), [b'$', b'@' | b'1'..=b'9']);

        if possible_hosts(value).any(|host| LOCAL_NAMES.contains(&host)) {
            Some(RedisCliHost::Local)
        } else if value.is_empty() || (self.host_source.is_uncertain && !is_argument) {
            Some(RedisCliHost::Any)
        } else {
            Some(RedisCliHost::Named(value.to_owned()))
        }
    }
}

fn is_redis_cli_path(word: &str) -> bool {
    let name = word.rsplit('/').next().unwrap_or_default();
    products::is_redis_with_suffix(name, "-cli")
}

/// One definition of a shell function. A script may define a name more than once.
pub(super) struct FunctionDefinition {
    pub(super) name: String,
    /// The indices of its commands.
    pub(super) body: Range<usize>,
}

type HostsByFunction<'d> = BTreeMap<&'d str, BTreeSet<RedisCliHost>>;

/// Gives each call of a function the hosts to which that function may send its arguments.
pub(super) fn mark_wrapper_calls(
    commands: &mut [ScriptCommand],
    definitions: &[FunctionDefinition],
) {
    let names: BTreeSet<&str> = definitions.iter().map(|it| it.name.as_str()).collect();
    let mut hosts_by_function = HostsByFunction::new();

    for definition in definitions {
        let body = &mut commands[definition.body.clone()];
        set_wrapper_hosts(body, &hosts_by_function);
        let calls = body.iter().filter(|command| command.may_run_redis_cli());
        let mut hosts: BTreeSet<_> = calls.flat_map(ScriptCommand::redis_cli_hosts).collect();

        // The hosts of a function that is defined further down are not known yet.
        let is_defined_later = |name| names.contains(name) && !hosts_by_function.contains_key(name);
        if !hosts.is_empty() && body.iter().map(ScriptCommand::program).any(is_defined_later) {
            hosts.insert(RedisCliHost::Any);
        }
        hosts_by_function.entry(&definition.name).or_default().extend(hosts);
    }

    set_wrapper_hosts(commands, &hosts_by_function);
}

fn set_wrapper_hosts(commands: &mut [ScriptCommand], hosts_by_function: &HostsByFunction<'_>) {
    for command in commands {
        if let Some(hosts) = hosts_by_function.get(command.program()) {
            command.wrapper_hosts.clone_from(hosts);
        }
    }
}

/// Returns the parts of a line that may be host names. The scheme of a URL is none.
pub(crate) fn possible_hosts(line: &str) -> impl Iterator<Item = &str> {
    let is_separator = |letter: char| !letter.is_alphanumeric() && !"-_.".contains(letter);
    line.split_whitespace()
        .map(|word| word.split_once("://").map_or(word, |(_, address)| address))
        .flat_map(move |word| word.split(is_separator))
}
