//! Finds passwords in the steps of a feature file.

use super::{Redactor, expression};
use regex::Regex;
use std::sync::LazyLock;

/// A parameter in quotes, with the word before it.
static PARAMETER: LazyLock<Regex> =
    LazyLock::new(|| expression(r#"([A-Za-z]*)(?:^| +)("(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')"#));
/// The commands that may have a password among their arguments.
static WITH_LOGIN: LazyLock<Regex> = LazyLock::new(|| {
    expression(r"(?i-u)^(?:auth|hello|acl setuser|config set|sentinel set) |-cli |://")
});

impl Redactor {
    /// Learns the passwords in the text of a step, also if the step has a typing error.
    pub(crate) fn learn_from_step(&self, step: &str) {
        self.learn_from_output(step.as_bytes());
        for groups in PARAMETER.captures_iter(step) {
            let (_, [before, quoted]) = groups.extract();
            let value = &quoted[1..quoted.len() - 1];
            if strsim::damerau_levenshtein(before, "password") <= 2 {
                self.secret(value.as_bytes());
            } else if WITH_LOGIN.is_match(value) {
                self.object(&value.into());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #![proptest_config(crate::seeded(32))]

        #[test]
        fn any_password_of_a_step_is_found(password in "x[a-z0-9 #$é]{4,12}z", word in "pass?word", quote in "[\"']") {
            let redactor = Redactor::default();
            redactor.learn_from_step(&format!("\"PING\" is sent to the shop's Redis with the {word} {quote}{password}{quote}"));
            assert_eq!(redactor.text(&format!("PING {password}")), "PING [redacted]");
        }
    }
}
