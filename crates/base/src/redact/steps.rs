//! Finds passwords in the steps of a Gherkin feature file, so that the redactor can hide them in
//! reports.

use super::{Redactor, constant_regex};
use regex::Regex;
use std::sync::LazyLock;

/// A parameter in quotes, with the word before it.
static PARAMETER: LazyLock<Regex> =
    LazyLock::new(|| constant_regex(r#"([A-Za-z]*)(?:^| +)("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')"#));
/// Matches the commands that may have a password among their arguments, and URLs.
static WITH_LOGIN: LazyLock<Regex> = LazyLock::new(|| {
    constant_regex(r"(?i-u)^(?:auth|hello|acl setuser|config set|sentinel set) |-cli |://")
});

impl Redactor {
    /// Learns the passwords in the text of a step, also if the step has a typing error.
    pub fn learn_from_step(&self, step: &str) {
        self.learn_from_output(step.as_bytes());
        for groups in PARAMETER.captures_iter(step) {
            let (_, [word_before, quoted]) = groups.extract();
            let value = &quoted[1..quoted.len() - 1];
            let typos_from_password = strsim::damerau_levenshtein(word_before, "password");
            if typos_from_password <= 2 {
                self.secret(value.as_bytes());
            } else if WITH_LOGIN.is_match(value) {
                // Search the command for passwords, as if it were a field of an object.
                self.object(&value.into());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(32))]

        #[test]
        fn any_password_of_a_step_is_found(password in "x[a-z0-9 #$é]{4,12}z", word in "pass?word", quote in "[\"']") {
            let redactor = Redactor::default();
            redactor.learn_from_step(&format!("\"PING\" is sent to the shop's Redis with the {word} {quote}{password}{quote}"));
            assert_eq!(redactor.text(&format!("PING {password}")), "PING [redacted]");
        }
    }
}
