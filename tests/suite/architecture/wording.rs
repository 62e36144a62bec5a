//! A step can be reworded without a change to how it is scheduled, shared, blocked, dry-run or
//! gated.

use super::{read, sources};
use regex::Regex;

/// The texts of several words that the code searches for or compares with, and that are part of a
/// documented step.
fn searched_wordings(code: &str) -> Vec<String> {
    let steps = read("tests/stable/phrases.txt").replace("{string}", "\"\"");
    let search = r#"(?:== |!= |\.(?:contains|starts_with|ends_with|strip_\w+|r?split\w*|r?find)\()"((?:[^"\\]|\\.)*)""#;
    let search = Regex::new(search).expect("an expression");
    let texts = search.captures_iter(code).map(|found| found[1].replace("\\\"", "\""));
    texts.filter(|text| text.trim().contains(' ') && steps.contains(text.as_str())).collect()
}

#[test]
fn no_code_that_decides_about_steps_searches_for_their_words() {
    assert_eq!(searched_wordings(r#"text.split("the file \"")"#), ["the file \""]);
    let mut code = String::new();
    for file in [
        "crates/scenario/src",
        "crates/compare/src",
        "crates/monitoring/src",
        "crates/runbook/src",
        "crates/plan/src",
    ]
    .into_iter()
    .flat_map(sources)
    {
        // A step searches answers and logs, whose words it may share.
        let is_step =
            file.starts_with("crates/scenario/src/steps") && !file.ends_with("phrase/inspect.rs");
        if !is_step && !file.ends_with("tests.rs") {
            code.extend(read(&file).split("#[cfg(test)]\nmod tests {").next());
        }
    }
    assert_eq!(
        searched_wordings(&code),
        [""; 0],
        "declare a property of the step, and ask for that"
    );
}
