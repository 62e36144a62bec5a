//! The id of a rule and the names of products are each written in one place.

use super::{product_sources, read, systems::code};

/// Also the name of a setting of Redis.
const SETTING: &str = "protected-mode";

/// Each line of the product with its location, except those of tests and mutants.
fn lines() -> Vec<(String, String)> {
    let mut lines = Vec::new();
    for path in product_sources() {
        let is_test = path
            .with_extension("")
            .iter()
            .any(|part| part == "tests" || part == "recorded" || part == "mutants");
        if !is_test {
            lines.extend(
                code(&read(&path)).map(|(number, line)| {
                    (format!("{}:{number}", path.display()), line.to_owned())
                }),
            );
        }
    }
    lines
}

fn locations<'a>(lines: &'a [(String, String)], text: &str) -> Vec<&'a str> {
    lines
        .iter()
        .filter(|(_, line)| line.contains(text))
        .map(|(location, _)| location.as_str())
        .collect()
}

#[test]
fn the_id_of_a_rule_is_written_once() {
    let mut lines = lines();
    lines.retain(|(_, line)| line.contains('"'));
    for id in read("tests/stable/rules.txt").lines().filter(|id| *id != SETTING) {
        let found = locations(&lines, &format!("{id:?}"));
        assert_eq!(
            found.len(),
            1,
            "{id} is written at {found:?}: use the rule's constant, or ask for its category"
        );
    }
}

#[test]
fn no_code_tests_a_part_of_an_id() {
    let lines = lines();
    for call in ["starts_with", "ends_with", "contains"] {
        let found = locations(&lines, &format!("id.{call}(\""));
        assert!(found.is_empty(), "{found:?}: ask for the rule's category");
    }
}

#[test]
fn only_one_module_lists_the_products() {
    let lines: Vec<_> =
        lines().into_iter().map(|(location, line)| (location, line.to_lowercase())).collect();
    for name in ["\"keydb", "\"redict", "\"dragonfly", "\"kvrocks"] {
        let found = locations(&lines, name);
        assert!(
            matches!(found[..], [only] if only.starts_with("crates/base/src/products.rs:")),
            "{found:?}: ask crates/base/src/products.rs"
        );
    }
}
