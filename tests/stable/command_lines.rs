//! Command lines are understood as before, and end with the same exit codes.

use crate::shop;
use redis_conformance_verdicts::Exit;

/// Lines of a list without its comments.
fn lines(list: &str) -> impl Iterator<Item = &str> {
    list.lines().filter(|line| !line.is_empty() && !line.starts_with('#'))
}

/// Runs each line, and names those that end otherwise.
fn all_end_as_listed(lines: impl Iterator<Item = (String, String)>) {
    let folder = shop::folder();
    let mut others = Vec::new();
    for (code, line) in lines {
        let output = shop::run(folder.path(), &line);
        if output.code.map(|code| code.to_string()).as_ref() != Some(&code) {
            others.push(format!(
                "{line}\nended with {:?}, not with {code}: {}",
                output.code, output.stderr
            ));
        }
    }
    assert!(others.is_empty(), "{}", others.join("\n"));
}

fn all_are_understood(flags: &str) {
    all_end_as_listed(
        lines(flags).map(|words| ("0".to_owned(), format!("redis-conformance {words} --help"))),
    );
}

#[test]
fn every_flag_is_still_accepted() {
    all_are_understood(include_str!("flags.txt"));
}

#[cfg(all(feature = "kind", feature = "k3d"))]
#[test]
fn every_flag_for_clusters_is_still_accepted() {
    all_are_understood(include_str!("flags-of-clusters.txt"));
}

#[cfg(feature = "docker")]
#[test]
fn docker_is_still_a_target() {
    all_are_understood(
        "verify --target docker\nmutate --target docker\ngate --target docker\ndemo --target docker",
    );
}

#[test]
fn the_action_the_component_and_the_hook_still_have_their_inputs() {
    let yaml = |text| redis_conformance_manifest::embedded(text).expect("YAML");
    let (action, component) =
        (yaml(include_str!("../../action.yml")), yaml(include_str!("../../templates/gate.yml")));
    for (inputs, names) in [
        (&action["inputs"], "paths base arguments comment version"),
        (&component["spec"]["inputs"], "stage paths arguments image"),
    ] {
        assert_eq!(names.split(' ').find(|name| inputs[name]["default"].is_null()), None);
    }
    assert!(include_str!("../../.pre-commit-hooks.yaml").contains("- id: redis-conformance\n"));
}

#[test]
fn every_command_line_still_ends_with_its_exit_code() {
    let listed = lines(include_str!("command-lines.txt"))
        .map(|line| line.split_once(' ').expect("an exit code and a command line"));
    all_end_as_listed(listed.map(|(code, line)| (code.to_owned(), line.to_owned())));
}

#[test]
fn every_exit_code_still_means_the_same() {
    let released = [
        (0, "conformant"),
        (1, "violated"),
        (2, "usage"),
        (3, "unusable"),
        (4, "undecided"),
        (5, "survived"),
        (70, "bug"),
        (130, "interrupted"),
    ];
    for (code, name) in released {
        assert!(
            Exit::ALL.iter().any(|exit| exit.code() == code && exit.to_string() == name),
            "{code} no longer means {name}"
        );
    }
}

#[test]
fn a_removed_redis_may_still_be_accepted() {
    let output = shop::run(shop::folder().path(), include_str!("removal.sh"));
    assert_eq!(output.stdout, "4\n0\n", "{}", output.stderr);
}
