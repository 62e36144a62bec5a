//! Parses and evaluates the Cucumber tag expression of `--tags`, which selects the scenarios to
//! run. An example is `@long and not @needs:memory-limit`.

use cucumber::{gherkin::tagexpr::TagOperation, tag::Ext as _};
use std::{fmt, str::FromStr};

/// An expression over tags.
#[derive(Clone, Debug)]
pub struct Tags {
    text: String,
    operation: TagOperation,
}

impl Tags {
    /// Whether a scenario with these tags (without `@`) is selected.
    #[must_use]
    pub fn take(&self, tags: &[String]) -> bool {
        self.operation.eval(tags)
    }
}

/// Shows the expression as the user wrote it.
impl fmt::Display for Tags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl FromStr for Tags {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        text.parse()
            .map(|operation| Self { text: text.to_owned(), operation })
            .map_err(|error| format!("{error}; write for example \"@long and not @slow\""))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("@long", true)]
    #[case("not @long", false)]
    #[case("@other or (@long and not @slow)", true)]
    #[case("@MCP-P5 and @long", true)]
    fn an_expression_takes_the_tags_that_it_describes(
        #[case] expression: &str,
        #[case] expected: bool,
    ) {
        let tags: Tags = expression.parse().expect("an expression");
        assert_eq!(tags.take(&["long".into(), "MCP-P5".into()]), expected);
    }

    #[test]
    fn what_is_no_expression_is_refused_with_an_example() {
        let error = "@a andd @b".parse::<Tags>().expect_err("no expression");
        assert!(error.contains("for example"), "{error}");
    }
}
