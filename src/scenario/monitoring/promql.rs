//! Finds the selectors of a PromQL query; it evaluates nothing, and what a function may take is
//! promtool's to judge.
//!
//! The grammar: <https://prometheus.io/docs/prometheus/latest/querying/basics/>.

use regex::Regex;

/// Words between two operands, and those that may follow them.
const OPERATORS: [&str; 16] = [
    "==", "!=", "<=", ">=", "<", ">", "+", "-", "*", "/", "%", "^", "and", "or", "unless", "atan2",
];
const MATCHING: [&str; 4] = ["on", "ignoring", "group_left", "group_right"];

/// A selector: `redis_up{namespace="cache"}`.
#[derive(Clone, Debug)]
pub struct Selector {
    /// As the query has it.
    pub(super) text: String,
    /// Empty where only its labels say what it asks for.
    pub(super) name: String,
    pub(super) matchers: Vec<Matcher>,
}

/// What a selector asks of one label.
#[derive(Clone, Debug)]
pub(super) struct Matcher {
    pub(super) label: String,
    pub(super) asks: Asks,
}

/// How a label's value is compared.
#[derive(Clone, Debug)]
pub(super) enum Asks {
    Equal(String),
    Unequal(String),
    Like(Regex),
    Unlike(Regex),
}

impl Asks {
    pub(super) fn holds(&self, value: &str) -> bool {
        match self {
            Self::Equal(wanted) => value == wanted,
            Self::Unequal(other) => value != other,
            Self::Like(pattern) => pattern.is_match(value),
            Self::Unlike(pattern) => !pattern.is_match(value),
        }
    }
}

impl Selector {
    /// All selectors of a query, in its order.
    ///
    /// # Errors
    /// What was expected where the query goes on otherwise.
    pub fn of(query: &str) -> Result<Vec<Self>, String> {
        let mut reader = Reader { query, rest: query, depth: 0, found: Vec::new() };
        reader.expression()?;
        if reader.peek().is_some() {
            return Err(reader.expected("an operator"));
        }
        Ok(reader.found)
    }
}

struct Reader<'q> {
    query: &'q str,
    rest: &'q str,
    /// Parentheses that are open: a query of nothing else must not exhaust the stack.
    depth: usize,
    found: Vec<Selector>,
}

impl<'q> Reader<'q> {
    /// The next letter that is no space and in no comment.
    fn peek(&mut self) -> Option<char> {
        loop {
            self.rest = self.rest.trim_start();
            let Some(comment) = self.rest.strip_prefix('#') else {
                return self.rest.chars().next();
            };
            self.rest = comment.split_once('\n').map_or("", |(_, next)| next);
        }
    }

    fn expected(&self, what: &str) -> String {
        let at = self.query.len() - self.rest.len();
        let next: String = self.rest.chars().take(20).collect();
        format!(
            "expected {what} at character {} ({})",
            at + 1,
            if next.is_empty() { "its end" } else { &next }
        )
    }

    fn takes(&mut self, sign: &str) -> bool {
        self.peek();
        let word = sign.starts_with(|letter: char| letter.is_ascii_alphabetic());
        let found = if word {
            self.rest[..name(self.rest)].eq_ignore_ascii_case(sign)
        } else {
            self.rest.starts_with(sign)
        };
        if found {
            self.rest = &self.rest[sign.len()..];
        }
        found
    }

    fn needs(&mut self, sign: &str) -> Result<(), String> {
        if self.takes(sign) { Ok(()) } else { Err(self.expected(sign)) }
    }

    fn takes_one(&mut self, signs: &[&str]) -> bool {
        signs.iter().any(|sign| self.takes(sign))
    }

    fn expression(&mut self) -> Result<(), String> {
        loop {
            while self.takes_one(&["+", "-"]) {}
            self.operand()?;
            if !self.takes_one(&OPERATORS) {
                return Ok(());
            }
            self.takes("bool");
            while self.takes_one(&MATCHING) {
                // `group_left` may have no labels.
                if self.takes("(") {
                    self.rest = self.rest.split_once(')').ok_or_else(|| self.expected(")"))?.1;
                }
            }
        }
    }

    fn operand(&mut self) -> Result<(), String> {
        match self.peek() {
            Some('(') => self.list()?,
            Some('"' | '\'' | '`') => drop(self.string()?),
            Some('{') => self.selector()?,
            Some(letter) if letter.is_ascii_digit() || letter == '.' => self.number(),
            Some(letter) if is_of_name(letter) => self.named()?,
            _ => return Err(self.expected("a series, a number or a function")),
        }
        loop {
            if self.takes("[") {
                let Some((_, next)) = self.rest.split_once(']') else {
                    return Err(self.expected("]"));
                };
                self.rest = next;
            } else if self.takes("offset") || self.takes("@") {
                self.takes("-");
                match self.peek() {
                    Some(letter) if letter.is_ascii_digit() => self.number(),
                    Some(letter) if is_of_name(letter) => self.named()?,
                    _ => return Err(self.expected("a time")),
                }
            } else {
                return Ok(());
            }
        }
    }

    /// `2.5e+06`, `0x1f`, `1h30m`.
    fn number(&mut self) {
        let mut before = ' ';
        let end = self.rest.find(|letter: char| {
            let goes_on = letter.is_ascii_alphanumeric()
                || letter == '.'
                || matches!((before, letter), ('e' | 'E', '+' | '-'));
            before = letter;
            !goes_on
        });
        self.rest = &self.rest[end.unwrap_or(self.rest.len())..];
    }

    /// A function, an aggregation, a number by name, or a series.
    fn named(&mut self) -> Result<(), String> {
        let start = self.rest;
        let word = &start[..name(start)];
        self.rest = &start[word.len()..];
        let grouped = self.grouping()?;
        if self.peek() == Some('(') {
            self.list()?;
            self.grouping()?;
        } else if grouped {
            return Err(self.expected("("));
        } else if !["inf", "nan"].iter().any(|number| word.eq_ignore_ascii_case(number)) {
            self.rest = start;
            self.selector()?;
        }
        Ok(())
    }

    fn grouping(&mut self) -> Result<bool, String> {
        let grouped = self.takes_one(&["by", "without"]);
        if grouped {
            self.needs("(")?;
            self.rest = self.rest.split_once(')').ok_or_else(|| self.expected(")"))?.1;
        }
        Ok(grouped)
    }

    /// Expressions in parentheses, none among them.
    fn list(&mut self) -> Result<(), String> {
        self.needs("(")?;
        self.depth += 1;
        if self.depth > 100 {
            return Err(self.expected("fewer parentheses"));
        }
        while !self.takes(")") {
            self.expression()?;
            if !self.takes(",") && self.peek() != Some(')') {
                return Err(self.expected(")"));
            }
        }
        self.depth -= 1;
        Ok(())
    }

    fn selector(&mut self) -> Result<(), String> {
        let start = self.rest;
        let mut selector = Selector {
            text: String::new(),
            name: start[..name(start)].to_owned(),
            matchers: Vec::new(),
        };
        self.rest = &start[selector.name.len()..];
        let mut end = self.rest;
        if self.takes("{") {
            while !self.takes("}") {
                match self.matcher()? {
                    (name, None) => selector.name = name,
                    (label, Some(asks)) => selector.matchers.push(Matcher { label, asks }),
                }
                if !self.takes(",") && self.peek() != Some('}') {
                    return Err(self.expected("}"));
                }
            }
            end = self.rest;
        }
        selector.text = start[..start.len() - end.len()].to_owned();
        self.found.push(selector);
        Ok(())
    }

    /// `label="value"`, or the series' name in quotes.
    fn matcher(&mut self) -> Result<(String, Option<Asks>), String> {
        let quoted = matches!(self.peek(), Some('"' | '\''));
        let label = if quoted { self.string()? } else { self.rest[..name(self.rest)].to_owned() };
        if !quoted {
            self.rest = &self.rest[label.len()..];
        }
        let pattern = |text: String| {
            Regex::new(&format!("^(?s:{text})$")).map_err(|error| format!("{text:?}: {error}"))
        };
        let asks = if self.takes("=~") {
            Asks::Like(pattern(self.string()?)?)
        } else if self.takes("!~") {
            Asks::Unlike(pattern(self.string()?)?)
        } else if self.takes("!=") {
            Asks::Unequal(self.string()?)
        } else if self.takes("=") {
            Asks::Equal(self.string()?)
        } else if quoted {
            return Ok((label, None));
        } else {
            return Err(self.expected("="));
        };
        if label.is_empty() { Err(self.expected("a label")) } else { Ok((label, Some(asks))) }
    }

    fn string(&mut self) -> Result<String, String> {
        let quote = self
            .peek()
            .filter(|letter| matches!(letter, '"' | '\'' | '`'))
            .ok_or_else(|| self.expected("a text in quotes"))?;
        let (mut text, mut letters) = (String::new(), self.rest[1..].chars());
        while let Some(letter) = letters.next() {
            match letter {
                _ if letter == quote => {
                    self.rest = letters.as_str();
                    return Ok(text);
                }
                '\\' if quote != '`' => {
                    text.push(
                        escaped(&mut letters)
                            .ok_or_else(|| self.expected("a text without unknown escapes"))?,
                    );
                }
                _ => text.push(letter),
            }
        }
        Err(self.expected("a text that ends"))
    }
}

/// What a backslash and the letters after it stand for, as in Go.
fn escaped(letters: &mut std::str::Chars<'_>) -> Option<char> {
    let digits = match letters.next()? {
        'n' => return Some('\n'),
        't' => return Some('\t'),
        'r' => return Some('\r'),
        same @ ('\\' | '"' | '\'') => return Some(same),
        'x' => 2,
        'u' => 4,
        'U' => 8,
        _ => return None,
    };
    let number = letters.as_str().get(..digits)?;
    letters.nth(digits - 1)?;
    char::from_u32(u32::from_str_radix(number, 16).ok()?)
}

fn is_of_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '_' | ':')
}

/// How long the name is with which a text begins.
fn name(text: &str) -> usize {
    text.find(|letter| !is_of_name(letter)).unwrap_or(text.len())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::{
        prelude::*,
        sample::{Index, select},
    };
    use rstest::rstest;

    fn texts(query: &str) -> Result<Vec<String>, String> {
        Ok(Selector::of(query)?.into_iter().map(|selector| selector.text).collect())
    }

    #[rstest]
    #[case("1 + 2.5e+06 - -0x1f > bool Inf", &[])]
    #[case("a[5m] offset -1h30m + b @ 1609746000 # a comment\n / c @ end()", &["a", "b", "c"])]
    #[case("sum by (pod) (rate(a[5m])) / sum(b{x=\"(\"}) without (pod)", &["a", "b{x=\"(\"}"])]
    #[case("a * on (x, y) group_left (z) b and ignoring(x) c unless d", &["a", "b", "c", "d"])]
    #[case("label_replace(up, \"a\", `\\d`, '', \"\") or vector(time())", &["up"])]
    #[case("histogram_quantile(0.9, sum(rate(a_bucket[5m])) BY (le))", &["a_bucket"])]
    #[case("{\"a.b\", c!~\"d|e\",} or by_name", &["{\"a.b\", c!~\"d|e\",}", "by_name"])]
    fn selectors_are_found_between_all_else(#[case] query: &str, #[case] expected: &[&str]) {
        assert_eq!(texts(query), Ok(expected.iter().map(|&text| text.to_owned()).collect()));
    }

    #[rstest]
    #[case("")]
    #[case("a >")]
    #[case("a b")]
    #[case("sum(a")]
    #[case("a{b}")]
    #[case("a{b=\"c}")]
    #[case("a{b=\"\\d\"}")]
    #[case("a{b=~\"(\"}")]
    #[case("a[5m")]
    #[case("a offset")]
    #[case("sum by pod (a)")]
    #[case("a)")]
    fn what_is_no_query_is_refused(#[case] query: &str) {
        assert!(texts(query).is_err_and(|words| !words.is_empty()), "{query}");
    }

    /// A query, and the selectors in it.
    fn any_query() -> impl Strategy<Value = (String, Vec<String>)> {
        const LABELS: &[&str] = &["", "{a=\"b) or c\"}", "{a!=\"\",b=~'x.*'}"];
        const CALLS: &[(&str, &str)] =
            &[("(", ")"), ("rate(", "[5m:1m])"), ("sum by (pod) (", ")")];
        const OPERATORS: &[&str] = &[" + ", "-", " == bool ", " and on(a) ", " or "];
        let number = (0..1000u32).prop_map(|number| (number.to_string(), Vec::new()));
        let selector = ("m[0-9]{1,2}", select(LABELS))
            .prop_map(|(name, labels)| name + labels)
            .prop_map(|text| (text.clone(), vec![text]));
        prop_oneof![1 => number, 2 => selector].prop_recursive(5, 32, 2, |inner| {
            let call = (inner.clone(), select(CALLS))
                .prop_map(|((query, all), (open, close))| (format!("{open}{query}{close}"), all));
            let operation =
                (inner.clone(), select(OPERATORS), inner).prop_map(|(left, operator, right)| {
                    (left.0 + operator + &right.0, [left.1, right.1].concat())
                });
            prop_oneof![call, operation]
        })
    }

    proptest! {
        #![proptest_config(crate::seeded(2000))]

        #[test]
        fn any_query_gives_the_selectors_that_it_was_made_of_and_no_part_of_one_panics((query, expected) in any_query(), cut: Index) {
            prop_assert_eq!(texts(&query), Ok(expected));
            let cut = cut.index(query.len() + 1);
            let _either_way = (texts(&query[cut..]), texts(&query[..cut]));
        }
    }

    #[test]
    fn endless_nesting_is_refused() {
        assert!(texts(&"(".repeat(1_000_000)).is_err());
    }
}
