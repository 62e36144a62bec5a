//! Finds the commands of a script that may run `redis-cli`, and the hosts that they connect to.

use super::ScriptCommand;
use crate::base::products;

/// The names by which a container reaches itself, and the sources of its own name.
const LOCAL_NAMES: [&str; 5] = ["localhost", "127.0.0.1", "0.0.0.0", "HOSTNAME", "hostname"];

/// The host that one `redis-cli` connects to.
#[derive(Clone)]
pub(crate) enum RedisCliHost {
    /// The container itself, which is the default.
    Local,
    /// The value of `-h` or `-u`. An unknown part of it begins with `$`.
    Named(String),
    /// The host may differ from one call to the next.
    Any,
}

impl ScriptCommand {
    pub(crate) fn is_redis_cli(&self) -> bool {
        products::is_redis_with_suffix(self.program(), "-cli")
    }

    /// Whether `redis-cli` may get the arguments: directly, through a function, or through another
    /// program, as in `xargs redis-cli del`. A variable such as `$CLI` may hold it too.
    pub(crate) fn may_run_redis_cli(&self) -> bool {
        let calls_wrapper = !self.wrapper_hosts.is_empty();
        let program = self.program().to_lowercase();
        let is_in_variable = program.starts_with('$') && program.contains("cli");
        let is_in_words = self.words.iter().any(|word| {
            let name = word.rsplit('/').next().unwrap_or_default();
            products::is_redis_with_suffix(name, "-cli")
        });

        calls_wrapper || is_in_variable || is_in_words
    }

    /// Returns the host that the command names, or else the hosts of the function that it calls.
    pub(crate) fn redis_cli_hosts(&self) -> Vec<RedisCliHost> {
        match self.own_host() {
            Some(host) => vec![host],
            None if self.wrapper_hosts.is_empty() => vec![RedisCliHost::Local],
            None => self.wrapper_hosts.clone(),
        }
    }

    /// Returns `None` if the command has neither `-h` nor `-u`.
    fn own_host(&self) -> Option<RedisCliHost> {
        let option = self.words.iter().position(|word| word == "-h" || word == "-u")?;
        let value = self.words.get(option + 1).map_or("", String::as_str);

        if possible_hosts(value).any(|host| LOCAL_NAMES.contains(&host)) {
            Some(RedisCliHost::Local)
        } else if value.is_empty() || self.reads_changed_variable {
            Some(RedisCliHost::Any)
        } else {
            Some(RedisCliHost::Named(value.to_owned()))
        }
    }
}

/// Returns the hosts to which a function may send its arguments, or none if its body does not run
/// `redis-cli`. `is_function_call` tells whether a command calls another function.
pub(super) fn wrapper_hosts(
    body: &[ScriptCommand],
    is_function_call: impl Fn(&ScriptCommand) -> bool,
) -> Vec<RedisCliHost> {
    let calls = body.iter().filter(|command| command.may_run_redis_cli());
    let mut hosts: Vec<RedisCliHost> = calls.flat_map(ScriptCommand::redis_cli_hosts).collect();

    if !hosts.is_empty() && body.iter().any(is_function_call) {
        hosts.push(RedisCliHost::Any);
    }
    hosts
}

/// Returns the parts of a line that may be host names. The scheme of a URL is none.
pub(crate) fn possible_hosts(line: &str) -> impl Iterator<Item = &str> {
    let is_separator = |letter: char| !letter.is_alphanumeric() && !"-_.".contains(letter);
    line.split_whitespace()
        .map(|word| word.split_once("://").map_or(word, |(_, address)| address))
        .flat_map(move |word| word.split(is_separator))
}
