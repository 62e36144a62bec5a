//! Finds the selectors in a PromQL query.
//!
//! The parser skips everything else. It evaluates nothing, and leaves it to promtool to check the
//! arguments of functions.
//!
//! The grammar: <https://prometheus.io/docs/prometheus/latest/querying/basics/>.

use regex::Regex;

const BINARY_OPERATORS: [&str; 16] = [
    "==", "!=", "<=", ">=", "<", ">", "+", "-", "*", "/", "%", "^", "and", "or", "unless", "atan2",
];
/// The keywords that may follow a binary operator.
const VECTOR_MATCHING_KEYWORDS: [&str; 4] = ["on", "ignoring", "group_left", "group_right"];

/// The most parentheses that may be open at once, so that a query cannot exhaust the stack.
const MAX_DEPTH: usize = 100;
/// The number of characters of the query that an error message quotes.
const EXCERPT_LENGTH: usize = 20;

/// A selector: `redis_up{namespace="cache"}`.
#[derive(Clone, Debug)]
pub struct Selector {
    /// The selector as it is written in the query.
    pub(super) text: String,
    /// The metric name. Empty if the selector has only label matchers.
    pub(super) name: String,
    pub(super) matchers: Vec<Matcher>,
}

/// A selector's condition on one label.
#[derive(Clone, Debug)]
pub(super) struct Matcher {
    pub(super) label: String,
    pub(super) condition: LabelCondition,
}

/// How a label's value is compared.
#[derive(Clone, Debug)]
pub(super) enum LabelCondition {
    /// `=`
    Equal(String),
    /// `!=`
    Unequal(String),
    /// `=~`
    Like(Regex),
    /// `!~`
    Unlike(Regex),
}

impl LabelCondition {
    pub(super) fn accepts(&self, value: &str) -> bool {
        match self {
            Self::Equal(wanted) => value == wanted,
            Self::Unequal(other) => value != other,
            Self::Like(pattern) => pattern.is_match(value),
            Self::Unlike(pattern) => !pattern.is_match(value),
        }
    }
}

impl Selector {
    /// Returns all selectors of a query, in their order.
    ///
    /// # Errors
    /// A message with the position of the syntax error, and what was expected there.
    pub fn of(query: &str) -> Result<Vec<Self>, String> {
        let mut parser = QueryParser { query, rest: query, depth: 0, selectors: Vec::new() };
        parser.expression()?;
        if parser.peek().is_some() {
            return Err(parser.expected("an operator"));
        }
        Ok(parser.selectors)
    }
}

/// One entry between the braces of a selector.
enum SelectorItem {
    /// The metric name in quotes.
    Name(String),
    Matcher(Matcher),
}

/// A recursive descent parser. A method that is named after a part of the grammar consumes that
/// part.
struct QueryParser<'q> {
    query: &'q str,
    /// The part of the query that is not consumed yet.
    rest: &'q str,
    /// The number of open parentheses.
    depth: usize,
    selectors: Vec<Selector>,
}

impl<'q> QueryParser<'q> {
    fn skip_spaces_and_comments(&mut self) {
        self.rest = self.rest.trim_start();
        while let Some(comment) = self.rest.strip_prefix('#') {
            let next_lines = comment.split_once('\n').map_or("", |(_, next)| next);
            self.rest = next_lines.trim_start();
        }
    }

    /// Returns the first character of the next token.
    fn peek(&mut self) -> Option<char> {
        self.skip_spaces_and_comments();
        self.rest.chars().next()
    }

    /// Builds the error message for the current position.
    fn expected(&self, wanted: &str) -> String {
        let position = self.query.len() - self.rest.len() + 1;
        let excerpt: String = self.rest.chars().take(EXCERPT_LENGTH).collect();
        let excerpt = if excerpt.is_empty() { "its end" } else { &excerpt };
        format!("expected {wanted} at character {position} ({excerpt})")
    }

    /// Consumes the token if it comes next. A keyword must be a whole word, in any case.
    fn eat(&mut self, token: &str) -> bool {
        self.skip_spaces_and_comments();
        let is_keyword = token.starts_with(|letter: char| letter.is_ascii_alphabetic());
        let is_next = if is_keyword {
            leading_name(self.rest).eq_ignore_ascii_case(token)
        } else {
            self.rest.starts_with(token)
        };
        if is_next {
            self.rest = &self.rest[token.len()..];
        }
        is_next
    }

    fn eat_any(&mut self, tokens: &[&str]) -> bool {
        tokens.iter().any(|token| self.eat(token))
    }

    /// Consumes the name at the current position, which may be empty.
    fn eat_name(&mut self) -> &'q str {
        let name = leading_name(self.rest);
        self.rest = &self.rest[name.len()..];
        name
    }

    fn require(&mut self, token: &str) -> Result<(), String> {
        if self.eat(token) { Ok(()) } else { Err(self.expected(token)) }
    }

    /// Consumes everything up to and including this closing bracket.
    fn skip_past(&mut self, bracket: &str) -> Result<(), String> {
        let Some((_, rest)) = self.rest.split_once(bracket) else {
            return Err(self.expected(bracket));
        };
        self.rest = rest;
        Ok(())
    }

    /// Operands that are joined by binary operators.
    fn expression(&mut self) -> Result<(), String> {
        loop {
            // Unary signs.
            while self.eat_any(&["+", "-"]) {}
            self.operand()?;
            self.operand_modifiers()?;

            if !self.eat_any(&BINARY_OPERATORS) {
                return Ok(());
            }
            // Skip the optional modifiers of the operator, as in `> bool` or `/ on (pod)`.
            self.eat("bool");
            while self.eat_any(&VECTOR_MATCHING_KEYWORDS) {
                // `group_left` may have no labels.
                if self.eat("(") {
                    self.skip_past(")")?;
                }
            }
        }
    }

    fn operand(&mut self) -> Result<(), String> {
        match self.peek() {
            Some('(') => self.parenthesized_list()?,
            Some('"' | '\'' | '`') => {
                self.string()?;
            }
            Some('{') => self.selector()?,
            Some(letter) if letter.is_ascii_digit() || letter == '.' => self.number(),
            Some(letter) if is_name_character(letter) => self.named_operand()?,
            _ => return Err(self.expected("a series, a number or a function")),
        }
        Ok(())
    }

    /// Any number of `[5m]`, `offset 1h` and `@ end()`.
    fn operand_modifiers(&mut self) -> Result<(), String> {
        loop {
            if self.eat("[") {
                self.skip_past("]")?;
            } else if self.eat("offset") || self.eat("@") {
                // An offset may be negative.
                self.eat("-");
                match self.peek() {
                    Some(letter) if letter.is_ascii_digit() => self.number(),
                    Some(letter) if is_name_character(letter) => self.named_operand()?,
                    _ => return Err(self.expected("a time")),
                }
            } else {
                return Ok(());
            }
        }
    }

    /// A number or a duration: `2.5e+06`, `0x1f`, `1h30m`.
    fn number(&mut self) {
        let mut length = 0;
        let mut previous = ' ';
        for letter in self.rest.chars() {
            let is_exponent_sign = matches!((previous, letter), ('e' | 'E', '+' | '-'));
            let is_in_number = letter.is_ascii_alphanumeric() || letter == '.' || is_exponent_sign;
            if !is_in_number {
                break;
            }
            length += letter.len_utf8();
            previous = letter;
        }
        self.rest = &self.rest[length..];
    }

    /// An operand that begins with a name: a function call, an aggregation, `Inf`, `NaN`, or a
    /// selector.
    fn named_operand(&mut self) -> Result<(), String> {
        let start = self.rest;
        let name = self.eat_name();
        let has_grouping = self.optional_grouping()?;

        if self.peek() == Some('(') {
            self.parenthesized_list()?;
            self.optional_grouping()?;
            return Ok(());
        }
        if has_grouping {
            return Err(self.expected("("));
        }
        if name.eq_ignore_ascii_case("inf") || name.eq_ignore_ascii_case("nan") {
            return Ok(());
        }

        // The name was that of a metric, so read it again as part of a selector.
        self.rest = start;
        self.selector()
    }

    /// `by (…)` or `without (…)`. Returns whether there was one.
    fn optional_grouping(&mut self) -> Result<bool, String> {
        let has_grouping = self.eat_any(&["by", "without"]);
        if has_grouping {
            self.require("(")?;
            self.skip_past(")")?;
        }
        Ok(has_grouping)
    }

    /// Zero or more expressions in parentheses, separated by commas.
    fn parenthesized_list(&mut self) -> Result<(), String> {
        self.require("(")?;
        self.depth += 1;
        if self.depth > MAX_DEPTH {
            return Err(self.expected("fewer parentheses"));
        }

        while !self.eat(")") {
            self.expression()?;
            if !self.eat(",") && self.peek() != Some(')') {
                return Err(self.expected(")"));
            }
        }
        self.depth -= 1;
        Ok(())
    }

    /// A metric name, matchers in braces, or both. The selector is recorded.
    fn selector(&mut self) -> Result<(), String> {
        let start = self.rest;
        let mut name = self.eat_name().to_owned();
        // The end is saved now, because looking for a brace also skips the spaces after the name.
        let mut after_selector = self.rest;

        let mut matchers = Vec::new();
        if self.eat("{") {
            while !self.eat("}") {
                match self.selector_item()? {
                    SelectorItem::Name(quoted_name) => name = quoted_name,
                    SelectorItem::Matcher(matcher) => matchers.push(matcher),
                }
                if !self.eat(",") && self.peek() != Some('}') {
                    return Err(self.expected("}"));
                }
            }
            after_selector = self.rest;
        }

        let text = start[..start.len() - after_selector.len()].to_owned();
        self.selectors.push(Selector { text, name, matchers });
        Ok(())
    }

    /// `label="value"`, or the metric name in quotes.
    fn selector_item(&mut self) -> Result<SelectorItem, String> {
        let is_quoted = matches!(self.peek(), Some('"' | '\''));
        let label = if is_quoted { self.string()? } else { self.eat_name().to_owned() };

        let condition = if self.eat("=~") {
            LabelCondition::Like(self.pattern()?)
        } else if self.eat("!~") {
            LabelCondition::Unlike(self.pattern()?)
        } else if self.eat("!=") {
            LabelCondition::Unequal(self.string()?)
        } else if self.eat("=") {
            LabelCondition::Equal(self.string()?)
        } else if is_quoted {
            return Ok(SelectorItem::Name(label));
        } else {
            return Err(self.expected("="));
        };

        if label.is_empty() {
            return Err(self.expected("a label"));
        }
        Ok(SelectorItem::Matcher(Matcher { label, condition }))
    }

    /// A regular expression in quotes. As in Prometheus, it must match the whole value.
    fn pattern(&mut self) -> Result<Regex, String> {
        let text = self.string()?;
        Regex::new(&format!("^(?s:{text})$")).map_err(|error| format!("{text:?}: {error}"))
    }

    /// A string in quotes. Escapes are resolved, except between backticks.
    fn string(&mut self) -> Result<String, String> {
        let Some(quote @ ('"' | '\'' | '`')) = self.peek() else {
            return Err(self.expected("a text in quotes"));
        };

        let mut text = String::new();
        let mut letters = self.rest[1..].chars();
        while let Some(letter) = letters.next() {
            if letter == quote {
                self.rest = letters.as_str();
                return Ok(text);
            }
            if letter == '\\' && quote != '`' {
                let unescaped = read_escape(&mut letters)
                    .ok_or_else(|| self.expected("a text without unknown escapes"))?;
                text.push(unescaped);
            } else {
                text.push(letter);
            }
        }
        Err(self.expected("a text that ends"))
    }
}

/// Reads the escape sequence after a backslash, as in Go. `None` if it is unknown or incomplete.
fn read_escape(letters: &mut std::str::Chars<'_>) -> Option<char> {
    let digit_count = match letters.next()? {
        'n' => return Some('\n'),
        't' => return Some('\t'),
        'r' => return Some('\r'),
        literal @ ('\\' | '"' | '\'') => return Some(literal),
        'x' => 2,
        'u' => 4,
        'U' => 8,
        _ => return None,
    };

    let hex_digits = letters.as_str().get(..digit_count)?;
    // Consume the digits.
    letters.nth(digit_count - 1)?;
    char::from_u32(u32::from_str_radix(hex_digits, 16).ok()?)
}

fn is_name_character(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '_' | ':')
}

/// Returns the name with which a text begins; empty if there is none.
fn leading_name(text: &str) -> &str {
    let end = text.find(|letter| !is_name_character(letter)).unwrap_or(text.len());
    &text[..end]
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
        #![proptest_config(redis_conformance_testing::seeded(2000))]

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
