//! The crates of the workspace, read from their `Cargo.toml`.

use super::{
    imports::{Graph, reached},
    read, root, same_as_file, sources,
};
use std::{collections::BTreeSet, fs};

const BEGIN: &str =
    "<!-- crates: made from each Cargo.toml; UPDATE=1 cargo test --test suite architecture -->";
const END: &str = "<!-- end of crates -->";
const PREFIX: &str = "redis-conformance-";
/// The root package names these only to forward its features.
const FOR_FEATURES: [&str; 3] = ["k8s-openapi", "kube", "testcontainers"];

/// The names of the folders in `crates/`.
fn crates() -> BTreeSet<String> {
    let entries = fs::read_dir(root().join("crates")).expect("the crates");
    entries
        .map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned())
        .collect()
}

/// The keys of the sections that `is_wanted` selects by their name.
fn keys(folder: &str, is_wanted: fn(&str) -> bool) -> BTreeSet<String> {
    let manifest = read(format!("{folder}/Cargo.toml"));
    let sections = manifest.split("\n[").filter_map(|section| section.split_once("]\n"));
    sections
        .filter(|(name, _)| is_wanted(name))
        .flat_map(|(_, lines)| lines.lines())
        .filter(|line| !line.starts_with('#'))
        .filter_map(|line| Some(line.split_once(['.', ' '])?.0.to_owned()))
        .collect()
}

/// The dependencies of a package on any operating system.
fn dependencies(folder: &str) -> BTreeSet<String> {
    keys(folder, |name| name == "dependencies" || name.ends_with("'.dependencies"))
}

fn our_dependencies(folder: &str) -> BTreeSet<String> {
    dependencies(folder)
        .iter()
        .filter_map(|name| Some(name.strip_prefix(PREFIX)?.to_owned()))
        .collect()
}

fn graph() -> Graph {
    let mut graph = Graph::from([("root".to_owned(), our_dependencies("."))]);
    for name in crates() {
        graph.insert(name.clone(), our_dependencies(&format!("crates/{name}")));
    }
    graph
}

/// Draws the graph without the arrows that follow from others.
fn picture(graph: &Graph) -> String {
    let mut picture = String::from("```mermaid\nflowchart LR\n");
    for (name, used) in graph {
        let indirect: BTreeSet<&str> =
            used.iter().flat_map(|other| reached(other, graph)).collect();
        let direct: Vec<&str> =
            used.iter().map(String::as_str).filter(|other| !indirect.contains(other)).collect();
        if !direct.is_empty() {
            picture.push_str(&format!("  {name} --> {}\n", direct.join(" & ")));
        }
    }
    picture + "```\n"
}

/// Lists each crate after those that it uses, with the last sentence of its description.
fn table(graph: &Graph) -> String {
    let mut names = Vec::from_iter(crates());
    names.sort_by_key(|name| reached(name, graph).len());

    let mut table = String::from("| crate | job |\n|---|---|\n");
    for name in names {
        let manifest = read(format!("crates/{name}/Cargo.toml"));
        let description = manifest.lines().find(|line| line.starts_with("description = "));
        let (_, job) = description.and_then(|line| line.rsplit_once(". ")).expect("a description");
        table.push_str(&format!("| `{name}` | {} |\n", job.trim_end_matches('"')));
    }
    table
}

#[test]
fn the_picture_and_the_table_are_made_from_the_crates() {
    let page = read("ARCHITECTURE.md");
    let (before, rest) = page.split_once(BEGIN).expect("the beginning of the picture");
    let (_, after) = rest.split_once(END).expect("the end of the table");

    let graph = graph();
    let made = format!("{}\n{}", picture(&graph), table(&graph));
    same_as_file("ARCHITECTURE.md", &format!("{before}{BEGIN}\n{made}{END}{after}"));
}

#[test]
fn only_the_root_depends_on_the_built_in_systems() {
    let graph = graph();
    let users = Vec::from_iter(graph.keys().filter(|name| graph[*name].contains("systems")));
    assert_eq!(users, ["root"], "take the list as a `BuiltIns` instead");
}

/// Such an edge makes a build wait for a large crate, for the sake of one or two items.
#[rstest::rstest]
#[case("rules", "images")]
#[case("registry", "manifest")]
#[case("plan", "registry")]
#[case("compare", "local")]
#[case("verdicts", "target")]
#[case("scenario", "report")]
fn unrelated_crates_compile_side_by_side(#[case] one: &str, #[case] other: &str) {
    assert!(!reached(one, &graph()).contains(other), "move the item down, or pass it in");
}

#[test]
fn each_crate_uses_its_dependencies() {
    let folders = crates().into_iter().map(|name| format!("crates/{name}"));
    for folder in folders.chain([".".to_owned()]) {
        let code: String = sources(&format!("{folder}/src")).iter().map(read).collect();
        for dependency in dependencies(&folder) {
            let name = dependency.replace('-', "_");
            let is_named =
                ["::", " as ", ";"].iter().any(|end| code.contains(&format!("{name}{end}")));
            let is_forwarded = folder == "." && FOR_FEATURES.contains(&dependency.as_str());
            assert!(is_named || is_forwarded, "{folder}/Cargo.toml: remove {dependency}");
        }
    }
}

/// Otherwise `cargo test -p` would build some libraries a second time, with other features.
#[test]
fn the_tests_of_each_crate_depend_on_every_library() {
    let mut missing = keys(".", |name| name == "workspace.dependencies");
    let present = dependencies("tests/testing");
    missing.retain(|name| !name.starts_with(PREFIX) && !present.contains(name));
    assert!(missing.is_empty(), "add {missing:?} to tests/testing/Cargo.toml");

    for name in crates() {
        let for_tests = keys(&format!("crates/{name}"), |section| section == "dev-dependencies");
        assert!(for_tests.contains("redis-conformance-testing"), "crates/{name} lacks it");
    }
}

#[test]
fn each_crate_is_optimised_in_a_published_package() {
    let in_release = keys(".", |name| name == "profile.release.package");
    let in_dist = keys(".", |name| name == "profile.dist.package");
    for name in crates() {
        let package = format!("{PREFIX}{name}");
        assert!(in_release.contains(&package), "add {package} to [profile.release.package]");
        assert!(in_dist.contains(&package), "add {package} to [profile.dist.package]");
    }
}
