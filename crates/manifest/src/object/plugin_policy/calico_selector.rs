//! Evaluates a Calico selector, such as `app == 'redis' && !has(canary)`.

use super::labels::{LabelValue, Match};

/// The deepest allowed nesting of parentheses and negations.
const MAX_NESTING: usize = 32;

const OPERATORS: [&str; 7] = ["==", "!=", "in", "not in", "contains", "starts with", "ends with"];

/// Evaluates a selector against the labels that `look_up` returns.
///
/// An empty selector selects everything. One that cannot be parsed gives [`Match::Maybe`].
pub(super) fn evaluate<'a>(selector: &str, look_up: &dyn Fn(&str) -> LabelValue<'a>) -> Match {
    if selector.trim().is_empty() {
        return Match::Yes;
    }

    let mut parser = CalicoSelectorParser { rest: selector, look_up };
    match parser.disjunction(0) {
        Some(result) if parser.rest.trim().is_empty() => result,
        _ => Match::Maybe,
    }
}

/// A recursive descent parser that evaluates as it reads. `None` stands for a syntax error.
struct CalicoSelectorParser<'p, 'a> {
    /// The part of the selector that has not been read yet.
    rest: &'p str,
    look_up: &'p dyn Fn(&str) -> LabelValue<'a>,
}

impl<'p> CalicoSelectorParser<'p, '_> {
    /// Reads `A || B || …`.
    fn disjunction(&mut self, depth: usize) -> Option<Match> {
        let mut result = self.conjunction(depth)?;
        while self.consume("||") {
            result = result.max(self.conjunction(depth)?);
        }
        Some(result)
    }

    /// Reads `A && B && …`.
    fn conjunction(&mut self, depth: usize) -> Option<Match> {
        let mut result = self.term(depth)?;
        while self.consume("&&") {
            result = result.min(self.term(depth)?);
        }
        Some(result)
    }

    /// Reads a negation, a comparison, a selector in parentheses, or a call such as `has(app)`.
    fn term(&mut self, depth: usize) -> Option<Match> {
        if depth > MAX_NESTING {
            return None;
        }
        if self.consume("!") {
            return Some(!self.term(depth + 1)?);
        }

        let look_up = self.look_up;
        let word = self.word();
        if !self.consume("(") {
            if word.is_empty() {
                return None;
            }
            return self.comparison(look_up(word));
        }

        let result = match word {
            "" => self.disjunction(depth + 1)?,
            "all" => Match::Yes,
            "global" => Match::No,
            "has" => look_up(self.word()).exists(),
            _ => return None,
        };
        self.require(")")?;
        Some(result)
    }

    /// Reads the operator and the operand that follow the name of a label.
    fn comparison(&mut self, label: LabelValue<'_>) -> Option<Match> {
        let operator = OPERATORS.into_iter().find(|operator| self.consume(operator))?;
        if matches!(operator, "in" | "not in") {
            let values = self.string_set()?;
            let is_listed = label.satisfies(|value| values.contains(&value));
            return Some(if operator == "in" { is_listed } else { !is_listed });
        }

        let operand = self.quoted_string()?;
        Some(match operator {
            "contains" => label.satisfies(|value| value.contains(operand)),
            "starts with" => label.satisfies(|value| value.starts_with(operand)),
            "ends with" => label.satisfies(|value| value.ends_with(operand)),
            "==" => label.satisfies(|value| value == operand),
            _ => !label.satisfies(|value| value == operand),
        })
    }

    /// Reads `{'a', 'b'}`.
    fn string_set(&mut self) -> Option<Vec<&'p str>> {
        self.require("{")?;
        let mut values = Vec::new();
        while !self.consume("}") {
            if !values.is_empty() {
                self.require(",")?;
            }
            values.push(self.quoted_string()?);
        }
        Some(values)
    }

    fn quoted_string(&mut self) -> Option<&'p str> {
        let quote = ["'", "\""].into_iter().find(|quote| self.consume(quote))?;
        let (string, rest) = self.rest.split_once(quote)?;
        self.rest = rest;
        Some(string)
    }

    /// Reads the name of a label or function. The result is empty if no name follows.
    fn word(&mut self) -> &'p str {
        let text = self.rest.trim_start();
        self.rest = text.trim_start_matches(|letter: char| {
            letter.is_ascii_alphanumeric() || "_./-".contains(letter)
        });
        &text[..text.len() - self.rest.len()]
    }

    /// Skips the token if it comes next, and returns whether it did.
    fn consume(&mut self, token: &str) -> bool {
        self.require(token).is_some()
    }

    /// Skips a token that must come next.
    fn require(&mut self, token: &str) -> Option<()> {
        self.rest = self.rest.trim_start().strip_prefix(token)?;
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn of_redis(selector: &str) -> Match {
        evaluate(selector, &|key| match key {
            "app" => LabelValue::Is("redis"),
            "unknown" => LabelValue::Unknown,
            _ => LabelValue::Absent,
        })
    }

    #[rstest::rstest]
    #[case("", Match::Yes)]
    #[case("app=='db'", Match::No)]
    #[case("tier != \"db\" && !has(tier)", Match::Yes)]
    #[case("app not in {'a', 'redis'}", Match::No)]
    #[case("app starts with 're' && app ends with 'is' && app contains 'ed'", Match::Yes)]
    #[case::and_binds_first("all() || has(a) && has(b)", Match::Yes)]
    #[case("(all() || has(a)) && has(b)", Match::No)]
    #[case("has(unknown) && app in {'db'}", Match::No)]
    #[case("!has(unknown)", Match::Maybe)]
    #[case::unreadable("app == 'db' or all()", Match::Maybe)]
    #[case::too_deep(&"(".repeat(100_000), Match::Maybe)]
    fn a_selector_is_evaluated_as_far_as_the_labels_are_known(
        #[case] selector: &str,
        #[case] expected: Match,
    ) {
        assert_eq!(of_redis(selector), expected);
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(256))]

        #[test]
        fn a_negation_gives_the_opposite(selector in r"(!?(has\((app|unknown|x)\)|app (==|!=) '(redis|é)'|é|app in \{)( && | \|\| )){0,4}all\(\)") {
            prop_assert_eq!(of_redis(&format!("!({selector})")), !of_redis(&selector));
        }
    }
}
