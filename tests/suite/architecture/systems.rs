//! The engine names no built-in system, and no system another.

use super::{product_sources, read, root};
use std::{collections::BTreeSet, fs};

/// In these files `mcp` is the protocol or the key of the config file.
const OF_THE_PROTOCOL: [&str; 3] = [
    "crates/plan/src/config_file/mod.rs",
    "crates/traffic/src/mcp.rs",
    "crates/traffic/src/lib.rs",
];

/// It lists the files that hold the rendered examples.
const RENDERED_EXAMPLES: &str = "crates/manifest/src/render/prerendered.rs";

fn folders(parent: &str) -> BTreeSet<String> {
    let entries =
        fs::read_dir(root().join(parent)).expect("a folder").map(|entry| entry.expect("an entry"));
    entries
        .filter(|entry| entry.path().is_dir())
        .map(|entry| entry.file_name().to_string_lossy().into_owned())
        .collect()
}

/// What the ids of a system's guarantees begin with.
fn id_prefix(system: &str) -> String {
    let text = read(format!("crates/systems/src/{system}/mod.rs"));
    let (_, rest) = text
        .split_once(&format!("BuiltIn::new({system:?}, \""))
        .expect("a system has the name of its folder");
    rest.split('"').next().unwrap_or_default().to_owned()
}

/// The numbered lines of a file, without comments, items for tests and the examples of `--help`.
pub(super) fn code(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut is_in_test = false;
    (1..).zip(text.lines().take_while(|line| *line != "mod tests {")).filter(move |(_, line)| {
        let is_test = is_in_test || *line == "#[cfg(test)]";
        is_in_test = is_test && (line.starts_with(' ') || !line.ends_with(['}', ';']));
        !is_test
            && !line.trim_start().starts_with("//")
            && !line.starts_with("  redis-conformance ")
    })
}

fn has_word(line: &str, word: &str) -> bool {
    line.match_indices(word).any(|(at, _)| !line[..at].ends_with(char::is_alphanumeric))
}

fn systems() -> BTreeSet<String> {
    let mut systems = folders("crates/systems/src");
    systems.remove("tests");
    systems
}

#[test]
fn each_folder_is_in_the_register_and_has_features_and_manifests() {
    let registered: BTreeSet<String> = redis_conformance_systems::BUILT_INS
        .systems()
        .map(|system| system.name.to_owned())
        .collect();
    assert_eq!(systems(), registered);
    assert!(
        registered.is_subset(&folders("features")) && registered.is_subset(&folders("k8s")),
        "{registered:?}"
    );
}

#[test]
fn a_system_is_named_only_in_its_folder() {
    let mut strays = Vec::new();
    for system in systems() {
        let (prefix, own) = (id_prefix(&system), format!("crates/systems/src/{system}"));
        let allowed = [
            own.as_str(),
            "crates/systems/src/lib.rs",
            "crates/systems/src/tests",
            RENDERED_EXAMPLES,
        ];
        for path in product_sources() {
            let is_protocol =
                system == "mcp" && OF_THE_PROTOCOL.iter().any(|file| path.ends_with(file));
            if is_protocol
                || path.ends_with("tests.rs")
                || allowed.iter().any(|place| path.starts_with(place))
            {
                continue;
            }
            let text = read(&path);
            let naming =
                code(&text).filter(|(_, line)| has_word(line, &system) || has_word(line, &prefix));
            strays.extend(
                naming.map(|(number, _)| format!("{}:{number} names {system}", path.display())),
            );
        }
    }
    assert!(
        strays.is_empty(),
        "move it to the system's folder, or add a field to BuiltIn:\n{}",
        strays.join("\n")
    );
}

#[test]
fn code_after_an_item_for_tests_is_read() {
    let text =
        "// a\n#[cfg(test)]\nmod b;\nmod c;\n#[cfg(test)]\nfn d() {\n    e();\n\n}\nfn f() {}\n";
    assert_eq!(code(text).collect::<Vec<_>>(), [(4, "mod c;"), (10, "fn f() {}")]);
}
