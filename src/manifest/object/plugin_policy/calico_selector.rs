//! Evaluates a selector of Calico, such as `app == 'redis' && !has(canary)`.

use super::labels::{Label, Match};

/// Levels of parentheses and negations.
const DEEPEST: usize = 32;

/// An empty selector selects all. One that cannot be read may select any.
pub(super) fn evaluate<'a>(selector: &str, label: &dyn Fn(&str) -> Label<'a>) -> Match {
    if selector.trim().is_empty() {
        return Match::Yes;
    }
    let mut parser = Parser { rest: selector, label };
    parser.disjunction(0).filter(|_| parser.rest.trim().is_empty()).unwrap_or(Match::Maybe)
}

struct Parser<'p, 'a> {
    rest: &'p str,
    label: &'p dyn Fn(&str) -> Label<'a>,
}

impl<'p> Parser<'p, '_> {
    fn disjunction(&mut self, depth: usize) -> Option<Match> {
        let mut result = self.conjunction(depth)?;
        while self.take("||").is_some() {
            result = result.max(self.conjunction(depth)?);
        }
        Some(result)
    }

    fn conjunction(&mut self, depth: usize) -> Option<Match> {
        let mut result = self.term(depth)?;
        while self.take("&&").is_some() {
            result = result.min(self.term(depth)?);
        }
        Some(result)
    }

    fn term(&mut self, depth: usize) -> Option<Match> {
        if depth > DEEPEST {
            return None;
        }
        if self.take("!").is_some() {
            return Some(!self.term(depth + 1)?);
        }
        let label = self.label;
        let word = self.word();
        if self.take("(").is_none() {
            return self.comparison(label(word)).filter(|_| !word.is_empty());
        }
        let result = match word {
            "" => self.disjunction(depth + 1)?,
            "all" => Match::Yes,
            "global" => Match::No,
            "has" => label(self.word()).satisfies(|_| true),
            _ => return None,
        };
        self.take(")")?;
        Some(result)
    }

    fn comparison(&mut self, label: Label<'_>) -> Option<Match> {
        let operators = ["==", "!=", "in", "not in", "contains", "starts with", "ends with"];
        let operator = operators.into_iter().find(|operator| self.take(operator).is_some())?;
        let values =
            if matches!(operator, "in" | "not in") { self.set()? } else { vec![self.string()?] };
        Some(match operator {
            "contains" => label.satisfies(|value| value.contains(values[0])),
            "starts with" => label.satisfies(|value| value.starts_with(values[0])),
            "ends with" => label.satisfies(|value| value.ends_with(values[0])),
            "==" | "in" => label.satisfies(|value| values.contains(&value)),
            _ => !label.satisfies(|value| values.contains(&value)),
        })
    }

    fn set(&mut self) -> Option<Vec<&'p str>> {
        self.take("{")?;
        let mut values = Vec::new();
        while self.take("}").is_none() {
            if !values.is_empty() {
                self.take(",")?;
            }
            values.push(self.string()?);
        }
        Some(values)
    }

    fn string(&mut self) -> Option<&'p str> {
        let quote = ["'", "\""].into_iter().find(|quote| self.take(quote).is_some())?;
        let (string, rest) = self.rest.split_once(quote)?;
        self.rest = rest;
        Some(string)
    }

    fn word(&mut self) -> &'p str {
        let text = self.rest.trim_start();
        self.rest = text.trim_start_matches(|letter: char| {
            letter.is_ascii_alphanumeric() || "_./-".contains(letter)
        });
        &text[..text.len() - self.rest.len()]
    }

    fn take(&mut self, token: &str) -> Option<()> {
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
            "app" => Label::Is("redis"),
            "unknown" => Label::Unknown,
            _ => Label::Absent,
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
        #![proptest_config(crate::seeded(256))]

        #[test]
        fn a_negation_gives_the_opposite(selector in r"(!?(has\((app|unknown|x)\)|app (==|!=) '(redis|é)'|é|app in \{)( && | \|\| )){0,4}all\(\)") {
            prop_assert_eq!(of_redis(&format!("!({selector})")), !of_redis(&selector));
        }
    }
}
