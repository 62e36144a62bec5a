//! Edits the containers of a set: their environment, and the command that starts Redis or Sentinel.

use crate::{
    manifest::{ManifestSet, json, roles::ContainerId},
    steps::{Failure, Step},
};
use serde_json::{Value, json};

/// Which server a command starts. One script may start both.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::steps) enum Program {
    Redis,
    Sentinel,
}

/// A field of the workload that has this container.
pub(super) fn field<'set>(set: &'set mut ManifestSet, id: &ContainerId, pointer: &str) -> Step<&'set mut Value> {
    let object = set.objects.iter_mut().find(|object| object.key() == id.workload);
    object.and_then(|object| object.json.pointer_mut(pointer)).ok_or_else(|| Failure::broken(format!("{} has no {pointer}", id.workload)))
}

/// Adds an entry to a list such as `env` or `volumes`, replacing one of the same name.
pub(super) fn put(list: &mut Value, entry: Value) {
    let mut entries = json::list(list, "").to_vec();
    match entries.iter_mut().find(|known| known["name"] == entry["name"]) {
        Some(known) => *known = entry,
        None => entries.push(entry),
    }
    *list = entries.into();
}

pub(super) fn set_variable(set: &mut ManifestSet, id: &ContainerId, name: &str, value: &str) -> Step {
    put(&mut field(set, id, &id.pointer)?["env"], json!({ "name": name, "value": value }));
    Ok(())
}

/// Appends options to the command that starts the server: in an inline script, in a script of a ConfigMap, or else in the arguments.
pub(in crate::steps) fn add_options(set: &mut ManifestSet, id: &ContainerId, program: Program, options: &[&str]) -> Step {
    let mut found = false;
    let mut edit = |script: &mut Value| {
        if let Some(edited) = script.as_str().and_then(|text| with_options(text, program, options)) {
            (*script, found) = (edited.into(), true);
        }
    };
    let fields = field(set, id, &id.pointer)?.as_object_mut().into_iter().flatten();
    let mut lists: Vec<_> = fields.filter(|(name, _)| matches!(name.as_str(), "command" | "args")).collect();
    lists.sort_by_key(|(name, _)| *name == "args");
    let (mut line, mut is_script) = (String::new(), false);
    for word in lists.into_iter().filter_map(|(_, list)| list.as_array_mut()).flatten() {
        if is_script {
            edit(word);
        }
        let text = word.as_str().unwrap_or_default();
        is_script = text.starts_with('-') && !text.starts_with("--") && text.contains('c');
        line.extend([text, " "]);
    }
    let named: Vec<&str> = line.split(|letter: char| letter.is_whitespace() || "/;\"'".contains(letter)).collect();
    let maps = set.objects.iter_mut().filter(|object| object.kind() == "ConfigMap" && object.namespace() == id.workload.namespace);
    let files = maps.filter_map(|map| map.json.get_mut("data")?.as_object_mut()).flatten();
    files.filter(|(name, _)| named.contains(&name.as_str())).for_each(|(_, script)| edit(script));
    if !found {
        let container = field(set, id, &id.pointer)?;
        let list = if json::list(container, "/args").is_empty() && json::has(container, "/command") { "command" } else { "args" };
        container[list] = json::list(&container[list], "").iter().cloned().chain(options.iter().map(|option| json!(option))).collect();
    }
    Ok(())
}

/// The script with the options at the end of each command that starts this server; `None` if none does.
fn with_options(script: &str, program: Program, options: &[&str]) -> Option<String> {
    let is_plain = |word: &str| !word.is_empty() && word.chars().all(|letter| letter.is_alphanumeric() || "-./_".contains(letter));
    let quote = |word: &&str| if is_plain(word) { format!(" {word}") } else { format!(" '{}'", word.replace('\'', "'\\''")) };
    let names = ["redis-server", "redis-sentinel", "valkey-server", "valkey-sentinel"];
    let starts = names.into_iter().flat_map(|name| script.match_indices(name)).filter(|(at, _)| is_command(&script[..*at]));
    let end = |(at, name): (usize, &str)| {
        let arguments = arguments(&script[at + name.len()..]);
        let starts = if name.ends_with("sentinel") || arguments.contains("--sentinel") { Program::Sentinel } else { Program::Redis };
        (starts == program && arguments.chars().next().is_none_or(char::is_whitespace)).then_some(at + name.len() + arguments.len())
    };
    let ends: std::collections::BTreeSet<usize> = starts.filter_map(end).collect();
    let (mut edited, options) = (script.to_owned(), options.iter().map(quote).collect::<String>());
    ends.iter().rev().for_each(|end| edited.insert_str(*end, &options));
    (!ends.is_empty()).then_some(edited)
}

/// Whether the word after this text is a program that the shell runs.
fn is_command(before: &str) -> bool {
    let command = before.rsplit(['\n', ';', '&', '|', ')']).next().unwrap_or_default();
    let first = command.split_whitespace().find(|word| !["then", "else", "do", "{"].contains(word));
    first.is_none_or(|word| ["exec", "gosu", "su-exec"].contains(&word) || word.ends_with('/') || word.ends_with("entrypoint.sh"))
}

/// The beginning of the text up to the end of the command or its first redirection.
fn arguments(text: &str) -> &str {
    let (mut quote, mut depth, mut letters) = (None, 0_u32, text.char_indices());
    while let Some((at, letter)) = letters.next() {
        match (quote, letter) {
            (None | Some('"' | '`'), '\\') => drop(letters.next()),
            (Some(open), close) if open == close => quote = None,
            (None, '"' | '\'' | '`') => quote = Some(letter),
            (None, '(') => depth += 1,
            (None, ')') if depth > 0 => depth -= 1,
            (None, _)
                if depth == 0 && ["\n", ";", "&", "|", ">", "<", ")", " #", " 1>", " 2>"].iter().any(|end| text[at..].starts_with(end)) =>
            {
                return text[..at].trim_end_matches(' ');
            }
            _ => {}
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Roles;
    use proptest::{collection::vec, prelude::*, sample::select};

    #[rstest::rstest]
    #[case::a_command(json!({ "command": ["redis-server"] }), json!({ "command": ["redis-server", "--appendonly", "yes"] }))]
    #[case::arguments(json!({ "args": ["--save", ""] }), json!({ "args": ["--save", "", "--appendonly", "yes"] }))]
    #[case::a_script(json!({ "command": ["sh", "-c", "exec redis-server /a.conf"] }), json!({ "command": ["sh", "-c", "exec redis-server /a.conf --appendonly yes"] }))]
    #[case::a_script_that_goes_on(
        json!({ "args": ["redis-server --x 'a;b' \\\n  --y & wait"], "command": ["/bin/sh", "-ec"] }),
        json!({ "command": ["/bin/sh", "-ec"], "args": ["redis-server --x 'a;b' \\\n  --y --appendonly yes & wait"] })
    )]
    #[case::a_script_elsewhere(json!({ "command": ["sh", "/run.sh"] }), json!({ "command": ["sh", "/run.sh", "--appendonly", "yes"] }))]
    fn options_reach_the_server(#[case] mut container: Value, #[case] mut expected: Value) {
        (container["image"], expected["image"]) = (json!("redis:7"), json!("redis:7"));
        let mut set = ManifestSet::default();
        set.add(json!({ "kind": "Pod", "spec": { "containers": [container] } }));
        let id = Roles::of(&set).redis.remove(0).server.id;
        add_options(&mut set, &id, Program::Redis, &["--appendonly", "yes"]).expect("edited");
        assert_eq!(set.objects[0].json["spec"]["containers"][0], expected);
    }

    /// `@` marks where options belong.
    const LINES: &[&str] = &[
        "# redis-server starts läter",
        "echo \"starting redis-server now\"",
        "redis-cli -h redis-server ping",
        "exec redis-server /s.conf --sentinel",
        "redis-server-check now",
        "if true; then exec redis-server /a.conf@; else /usr/bin/redis-server --replicaof a 1@; fi",
        "redis-server --requirepass $(cat /a | tr -d x)@ 2>&1",
        "exec redis-server - \"$*\"@ <<END\nport 1\nEND",
        "  a) exec docker-entrypoint.sh redis-server@ ;;",
        "cd /data && redis-server 'ä\\'@ # comment",
    ];

    proptest! {
        #![proptest_config(crate::seeded(500))]

        #[test]
        fn options_go_to_every_start_of_redis_in_any_script_and_nowhere_else(lines in vec(select(LINES), 1..5)) {
            let marked = lines.join("\n");
            let expected = marked.contains('@').then(|| marked.replace('@', " --save ''"));
            prop_assert_eq!(with_options(&marked.replace('@', ""), Program::Redis, &["--save", ""]), expected);
        }
    }
}
