//! Adds options to the command that starts Redis or Sentinel. It edits a manifest set, the parsed
//! objects of a deployment, in memory and not in its files.

use super::{ContainerId, launch::StartedProgram, script::with_arguments};
use crate::{ManifestSet, Object, object::json};
use serde_json::{Value, json};

/// The fields of a container that make up its command line, in order.
const COMMAND_FIELDS: [&str; 2] = ["command", "args"];

impl ManifestSet {
    /// Returns the field at `pointer` in the workload that has this container.
    #[doc(hidden)]
    pub fn field_mut(&mut self, id: &ContainerId, pointer: &str) -> Option<&mut Value> {
        let workload = self.objects.iter_mut().find(|object| object.key() == id.workload)?;
        workload.json.pointer_mut(pointer)
    }

    /// Appends options to the command that starts the server: in an inline script, in a script of a
    /// ConfigMap, or else in the arguments. `program` says whether the server is Redis or Sentinel.
    /// Returns `None` if the set does not have the container.
    #[doc(hidden)]
    pub fn add_options(
        &mut self,
        id: &ContainerId,
        program: StartedProgram,
        options: &[&str],
    ) -> Option<()> {
        let container = self.field_mut(id, &id.pointer)?;
        let mut has_edited_script = edit_inline_scripts(container, program, options);

        let file_names = possible_file_names(container);
        for object in &mut self.objects {
            if object.kind() == "ConfigMap" && object.namespace() == id.workload.namespace {
                has_edited_script |= edit_script_files(object, &file_names, program, options);
            }
        }

        if !has_edited_script {
            append_arguments(self.field_mut(id, &id.pointer)?, options);
        }
        Some(())
    }
}

/// Adds the options to each word of the command line that follows a flag such as `-c` or `-ec`.
/// Returns whether any of these scripts starts the server.
fn edit_inline_scripts(container: &mut Value, program: StartedProgram, options: &[&str]) -> bool {
    let mut has_edited = false;
    let mut follows_script_flag = false;

    for field in COMMAND_FIELDS {
        let Some(words) = container.get_mut(field).and_then(Value::as_array_mut) else { continue };
        for word in words {
            if follows_script_flag {
                has_edited |= edit_script(word, program, options);
            }
            follows_script_flag = word.as_str().is_some_and(is_script_flag);
        }
    }
    has_edited
}

/// Whether a word is a shell's `-c`, alone or among other letters as in `-ec`.
fn is_script_flag(word: &str) -> bool {
    word.starts_with('-') && !word.starts_with("--") && word.contains('c')
}

/// Splits the container's command line into the pieces that may be the name of a script file.
fn possible_file_names(container: &Value) -> Vec<String> {
    let mut command_line = String::new();
    for field in COMMAND_FIELDS {
        let Some(words) = container[field].as_array() else { continue };
        for word in words {
            command_line.extend([word.as_str().unwrap_or_default(), " "]);
        }
    }

    command_line
        .split(|letter: char| letter.is_whitespace() || "/;\"'".contains(letter))
        .map(str::to_owned)
        .collect()
}

/// Adds the options to the files of a ConfigMap that have one of these names. Returns whether any
/// of these files starts the server.
fn edit_script_files(
    config_map: &mut Object,
    file_names: &[String],
    program: StartedProgram,
    options: &[&str],
) -> bool {
    let Some(files) = config_map.json.get_mut("data").and_then(Value::as_object_mut) else {
        return false;
    };

    let mut has_edited = false;
    for (name, script) in files {
        if file_names.contains(name) {
            has_edited |= edit_script(script, program, options);
        }
    }
    has_edited
}

/// Adds the options to a script if it starts the server. Returns whether it does.
fn edit_script(script: &mut Value, program: StartedProgram, options: &[&str]) -> bool {
    let Some(edited) = script.as_str().and_then(|text| with_options(text, program, options)) else {
        return false;
    };
    *script = edited.into();
    true
}

/// Appends the options to `args`, or to `command` if the container has only that.
fn append_arguments(container: &mut Value, options: &[&str]) {
    let has_only_command =
        json::list(container, "/args").is_empty() && json::has(container, "/command");
    let field = if has_only_command { "command" } else { "args" };

    let mut words = json::list(&container[field], "").to_vec();
    words.extend(options.iter().map(|option| json!(option)));
    container[field] = Value::Array(words);
}

/// Returns the script with the options at the end of each command that starts this server. `None`
/// if no command does.
fn with_options(script: &str, program: StartedProgram, options: &[&str]) -> Option<String> {
    let quoted: Vec<String> = options.iter().copied().map(quote_for_shell).collect();
    with_arguments(script, program, &quoted.join(" "))
}

fn quote_for_shell(word: &str) -> String {
    let is_safe = |letter: char| letter.is_alphanumeric() || "-./_".contains(letter);
    if !word.is_empty() && word.chars().all(is_safe) {
        word.to_owned()
    } else {
        format!("'{}'", word.replace('\'', "'\\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Roles;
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
        set.add_options(&id, StartedProgram::Redis, &["--appendonly", "yes"]).expect("edited");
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
        #![proptest_config(redis_conformance_testing::seeded(500))]

        #[test]
        fn options_go_to_every_start_of_redis_in_any_script_and_nowhere_else(lines in vec(select(LINES), 1..5)) {
            let marked = lines.join("\n");
            let expected = marked.contains('@').then(|| marked.replace('@', " --save ''"));
            prop_assert_eq!(with_options(&marked.replace('@', ""), StartedProgram::Redis, &["--save", ""]), expected);
        }
    }
}
