//! Compares the walk with real shells, on seeded scripts with branches, functions and loops.

use super::{possible_values, walk_script};
use crate::{Runs, has_unresolved_part};
use proptest::prelude::*;
use redis_conformance_testing::shell_scripts;
use std::{collections::BTreeSet, process::Command};

/// Runs a script, and returns the file `f` that it writes and its messages.
fn run(shell: &str, script: &str, unknown: &str) -> (String, BTreeSet<String>) {
    let folder = tempfile::tempdir().expect("a folder");
    let output = Command::new(shell)
        .args(["-c", script])
        .envs([("YES", "yes"), ("U", unknown)])
        .current_dir(&folder)
        .output()
        .expect("a shell");

    let file = std::fs::read_to_string(folder.path().join("f")).expect("the script's file");
    (file, String::from_utf8_lossy(&output.stderr).lines().map(str::to_owned).collect())
}

fn compare(shell: &str, script: &str, unknown: &str) -> Result<(), TestCaseError> {
    let walk = walk_script(script);
    let (file, messages) = run(shell, script, unknown);

    for name in shell_scripts::SETTINGS {
        let last_line = file.lines().filter_map(|line| line.strip_prefix(name)).next_back();
        let value = last_line.map_or("-", |rest| rest.strip_prefix(' ').unwrap_or(rest));
        let possible = possible_values(&walk, "/f", name);
        let agrees = possible.contains(value) || possible.contains("?");
        prop_assert!(agrees, "{shell}, U={unknown}: {name} is {value:?}, not one of {possible:?}");
    }

    let mut possible_messages = BTreeSet::new();
    for command in walk.commands.iter().filter(|it| it.runs != Runs::Never) {
        let [_, message] = &command.words[..] else { continue };
        if message.text.starts_with("message") && !has_unresolved_part(&message.text) {
            let may_be_missing = command.runs == Runs::Maybe;
            prop_assert!(may_be_missing || messages.contains(&message.text), "{}", message.text);
            possible_messages.insert(message.text.clone());
        }
    }
    prop_assert!(messages.is_subset(&possible_messages), "{shell}, U={unknown}: {messages:?}");
    Ok(())
}

proptest! {
    #![proptest_config(redis_conformance_testing::seeded(200))]

    #[test]
    fn a_real_shell_takes_one_of_the_paths_of_the_walk(script in shell_scripts::script()) {
        compare("sh", &script, "yes")?;
        compare("sh", &script, "")?;
        compare("bash", &script, "no")?;
    }
}
