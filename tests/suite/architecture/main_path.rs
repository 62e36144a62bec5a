//! The main path stays easy to follow, and does not depend on the wording of steps.

use super::{code_spans, product_sources, read};

/// The text of each source file without its unit tests, with its path.
fn code() -> Vec<(String, String)> {
    let mut all = Vec::new();
    for path in
        product_sources().iter().filter(|path| !path.starts_with("crates/systems/src/tests"))
    {
        let text = read(path);
        all.push((
            path.display().to_string(),
            text.split("\n#[cfg(test)]\nmod tests {").next().unwrap_or_default().to_owned(),
        ));
    }
    all
}

#[test]
fn every_function_that_a_run_is_said_to_go_through_exists() {
    let page = read("ARCHITECTURE.md");
    let section = page
        .split("\n## ")
        .find(|section| section.starts_with("How a run goes"))
        .expect("the section");
    let named: Vec<(&str, &str)> =
        code_spans(section).filter_map(|span| span.split_once("::")).collect();
    assert!(named.len() > 20, "only {named:?} were found");
    let code = code();
    for (owner, function) in named {
        let mut of_owner = code.iter().filter(|(path, text)| {
            path.ends_with(&format!("/{owner}.rs")) || implements(text, owner)
        });
        assert!(
            of_owner.any(|(_, text)| text.contains(&format!("fn {function}("))),
            "ARCHITECTURE.md names {owner}::{function}"
        );
    }
}

fn implements(text: &str, name: &str) -> bool {
    text.lines()
        .any(|line| line.starts_with("impl") && line.split([' ', '<']).any(|word| word == name))
}

#[test]
fn no_code_recognises_a_step_by_its_words() {
    for (path, text) in code() {
        for search in [".contains(", ".starts_with(", ".ends_with(", ".strip_", " == \"", " != \""]
        {
            assert!(
                !text.contains(&format!("step.value{search}")),
                "{path} reads the text of a step; ask for a `Property` instead"
            );
        }
    }
}
