//! Adds options to the command that starts Redis or Sentinel, in a set in memory.

use super::{
    ContainerId,
    script::{Runs, with_arguments},
};
use crate::manifest::{ManifestSet, object::json};
use serde_json::{Value, json};

impl ManifestSet {
    /// A field of the workload that has this container.
    pub(crate) fn field_mut(&mut self, id: &ContainerId, pointer: &str) -> Option<&mut Value> {
        self.objects
            .iter_mut()
            .find(|object| object.key() == id.workload)?
            .json
            .pointer_mut(pointer)
    }

    /// Appends options to the command that starts the server: in an inline script, in a script of a
    /// ConfigMap, or else in the arguments. `None` if the set does not have the container.
    pub(crate) fn add_options(
        &mut self,
        id: &ContainerId,
        runs: Runs,
        options: &[&str],
    ) -> Option<()> {
        let mut found = false;
        let mut edit = |script: &mut Value| {
            if let Some(edited) = script.as_str().and_then(|text| with_options(text, runs, options))
            {
                (*script, found) = (edited.into(), true);
            }
        };
        let fields = self.field_mut(id, &id.pointer)?.as_object_mut().into_iter().flatten();
        let mut lists: Vec<_> =
            fields.filter(|(name, _)| matches!(name.as_str(), "command" | "args")).collect();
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
        let named: Vec<&str> =
            line.split(|letter: char| letter.is_whitespace() || "/;\"'".contains(letter)).collect();
        let maps = self.objects.iter_mut().filter(|object| {
            object.kind() == "ConfigMap" && object.namespace() == id.workload.namespace
        });
        let files = maps.filter_map(|map| map.json.get_mut("data")?.as_object_mut()).flatten();
        files
            .filter(|(name, _)| named.contains(&name.as_str()))
            .for_each(|(_, script)| edit(script));
        if !found {
            let container = self.field_mut(id, &id.pointer)?;
            let list =
                if json::list(container, "/args").is_empty() && json::has(container, "/command") {
                    "command"
                } else {
                    "args"
                };
            container[list] = json::list(&container[list], "")
                .iter()
                .cloned()
                .chain(options.iter().map(|option| json!(option)))
                .collect();
        }
        Some(())
    }
}

/// The script with the options at the end of each command that starts this server; `None` if none
/// does.
fn with_options(script: &str, runs: Runs, options: &[&str]) -> Option<String> {
    let is_plain = |word: &str| {
        !word.is_empty()
            && word.chars().all(|letter| letter.is_alphanumeric() || "-./_".contains(letter))
    };
    let quote = |word: &&str| {
        if is_plain(word) {
            (*word).to_owned()
        } else {
            format!("'{}'", word.replace('\'', "'\\''"))
        }
    };
    with_arguments(script, runs, &options.iter().map(quote).collect::<Vec<_>>().join(" "))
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
        set.add_options(&id, Runs::Redis, &["--appendonly", "yes"]).expect("edited");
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
            prop_assert_eq!(with_options(&marked.replace('@', ""), Runs::Redis, &["--save", ""]), expected);
        }
    }
}
