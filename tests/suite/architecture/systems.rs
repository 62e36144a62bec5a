//! The engine imports and names no built-in system, and no system another.

use super::{imports::imports, read, root, sources};
use std::{collections::BTreeSet, fs};

/// In these files `mcp` is the protocol or the released key of the config file.
const OF_THE_PROTOCOL: [&str; 3] = [
    "crates/plan/src/config_file/mod.rs",
    "crates/traffic/src/mcp.rs",
    "crates/traffic/src/lib.rs",
];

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

#[test]
fn each_folder_is_in_the_register_and_has_features_and_manifests() {
    let registered: BTreeSet<String> =
        redis_conformance::spec::BUILT_IN.iter().map(|(name, _)| (*name).to_owned()).collect();
    assert_eq!(folders("crates/systems/src"), registered);
    assert!(
        registered.is_subset(&folders("features")) && registered.is_subset(&folders("k8s")),
        "{registered:?}"
    );
}

#[test]
fn only_the_command_line_and_the_released_paths_import_a_system() {
    let graph = imports("src");
    let importers = |module: &str| {
        graph.keys().filter(|other| graph[*other].contains(module)).collect::<Vec<_>>()
    };
    assert_eq!(importers("systems"), ["cli", "compat"], "take the list as a `BuiltIns` instead");
}

/// The type of an `impl` line without a trait.
fn inherent_type(line: &str) -> Option<&str> {
    let rest = line.strip_prefix("impl").filter(|rest| !rest.contains(" for "))?;
    let rest =
        if rest.starts_with('<') { rest.split_once("> ")?.1 } else { rest.strip_prefix(' ')? };
    rest.split(['<', ' ']).next()?.rsplit("::").next()
}

/// The engine could use such an item without importing `systems`. A system may add methods that
/// only it can see, as to `World`.
#[test]
fn no_system_offers_an_item_on_a_type_of_the_engine() {
    let mut strays = Vec::new();
    let texts: Vec<_> =
        sources("crates/systems/src").into_iter().map(|path| (read(&path), path)).collect();
    let declared = texts.iter().flat_map(|(text, _)| code(text)).filter_map(|(_, line)| {
        let (_, rest) = line.split_once("struct ").or_else(|| line.split_once("enum "))?;
        rest.split(|letter: char| !letter.is_alphanumeric()).next()
    });
    let own: BTreeSet<&str> = declared.collect();
    for (text, path) in &texts {
        let mut is_foreign = false;
        for (number, line) in code(text) {
            is_foreign =
                inherent_type(line).map_or(is_foreign && line != "}", |name| !own.contains(name));
            let Some(visibility) = line.strip_prefix("    pub").filter(|_| is_foreign) else {
                continue;
            };
            let is_for_parent =
                visibility.starts_with("(super)") && !path.ends_with("systems/mod.rs");
            if !is_for_parent && !visibility.starts_with("(in crate::systems") {
                strays.push(format!("{}:{number}", path.display()));
            }
        }
    }
    assert!(strays.is_empty(), "make it visible only within the system:\n{}", strays.join("\n"));
}

/// They are called without an import of `compat`.
#[test]
fn the_engine_calls_no_released_method_that_knows_the_systems() {
    let (text, mut owner, mut calls) = (read("src/compat/built_in.rs"), "", Vec::new());
    for line in text.lines() {
        owner = inherent_type(line).unwrap_or(owner);
        let method = line.strip_prefix("    pub fn ").and_then(|rest| rest.split('(').next());
        calls.extend(method.map(|method| format!("{owner}::{method}(")));
    }
    assert!(calls.contains(&"System::find(".to_owned()), "the methods were not read: {calls:?}");
    for path in sources("src")
        .iter()
        .filter(|path| !path.starts_with("src/compat") && !path.ends_with("tests.rs"))
    {
        for (number, line) in code(&read(path)) {
            assert!(
                !calls.iter().any(|call| has_word(line, call)),
                "{}:{number}: call the method that takes a `BuiltIns`",
                path.display()
            );
        }
    }
}

#[test]
fn a_system_is_named_only_in_its_folder() {
    let mut strays = Vec::new();
    for system in folders("crates/systems/src") {
        let (prefix, own) = (id_prefix(&system), format!("crates/systems/src/{system}"));
        let allowed = [own.as_str(), "crates/systems/src/lib.rs", "src/compat"];
        for path in sources("src") {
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
