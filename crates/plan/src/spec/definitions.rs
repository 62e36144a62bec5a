//! Step definitions that are written in Gherkin.
//!
//! A scenario with the tag `@step` gives a name to a list of other steps. The name may have
//! parameters, such as `<count>`. This file reads and checks definitions; `expansion.rs` replaces
//! each use of one by its steps.

use super::{Document, FeatureFile, STEP_TAG, SpecError, files, place_in};
use cucumber::gherkin::{self, StepType};
use redis_conformance_base::root::BaseFolder;
use redis_conformance_manifest::Place;
use regex::{Captures, Regex};
use std::{
    iter,
    path::PathBuf,
    sync::{Arc, LazyLock},
};

/// `<name>`, or in the name of a definition also `<name:int>`.
static PARAMETER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"<(\w(?:[\w -]*\w)?)(:int)?>").expect("a constant expression"));

/// The kind of value that a parameter takes.
struct ParameterSyntax {
    /// How a Cucumber expression writes it.
    expression: &'static str,
    /// The regular expression that matches a value, as one group.
    pattern: &'static str,
}

const STRING: ParameterSyntax =
    ParameterSyntax { expression: "{string}", pattern: r#"("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*')"# };
const WORD: ParameterSyntax = ParameterSyntax { expression: "{word}", pattern: r"(\S+)" };
const INT: ParameterSyntax = ParameterSyntax { expression: "{int}", pattern: r"(-?[0-9]+)" };

/// A parameter in the name of a definition.
#[derive(Clone, Debug)]
struct StepParameter {
    name: String,
    /// Whether its value stands in quotes.
    is_quoted: bool,
}

/// Advice for when a check of a definition fails: a line `Fix: …` or `Unsafe fix: …` below the
/// definition's name.
#[derive(Clone, Debug)]
pub struct FixLine {
    pub text: String,
    /// Whether the fix can be rolled out without the risk of losing data.
    pub is_safe: bool,
}

/// Splits the text below a name into the explanation and the fixes. A fix goes on until the next
/// one begins.
fn parse_description(description: &str) -> (String, Vec<FixLine>) {
    let mut explanation = String::new();
    let mut fixes = Vec::new();
    for line in description.lines().map(str::trim) {
        let new_text = match line.split_once(':') {
            Some((label @ ("Fix" | "Unsafe fix"), after_label)) => {
                fixes.push(FixLine { text: String::new(), is_safe: label == "Fix" });
                after_label
            }
            _ => line,
        };

        // The line continues the latest fix, or the explanation if no fix has begun.
        let text = fixes.last_mut().map_or(&mut explanation, |fix| &mut fix.text);
        let words: Vec<&str> = text.split_whitespace().chain(new_text.split_whitespace()).collect();
        *text = words.join(" ");
    }

    fixes.retain(|fix| !fix.text.is_empty());
    (explanation, fixes)
}

/// A step that stands for other steps. It can be used with any keyword.
#[derive(Clone, Debug)]
pub struct Definition {
    /// The name as it is written: `the basket "<id>" holds <count> items`.
    pub name: String,
    /// The name as a Cucumber expression: `the basket {string} holds {word} items`.
    pub expression: String,
    /// The text below the name, on one line and without its fixes.
    pub explanation: String,
    fixes: Vec<FixLine>,
    pub place: Place,
    /// The steps that it stands for, with the parameters not yet filled in.
    pub steps: Vec<gherkin::Step>,
    /// Matches a use of the definition, with a group for each parameter.
    pub pattern: Regex,
    parameters: Vec<StepParameter>,
}

/// The definitions in the files of a system.
///
/// # Errors
/// A file has changed since it was read, and cannot be used any more.
pub fn read_definitions(
    documents: &[Document],
    root: &BaseFolder,
) -> Result<Vec<Definition>, SpecError> {
    let mut definitions = Vec::new();
    for document in documents {
        if files::has_definitions(&files::read_text(&document.path, root)?) {
            definitions.extend(Definition::all_in_file(&FeatureFile::read(&document.path, root)?)?);
        }
    }
    Ok(definitions)
}

pub(super) fn is_definition(scenario: &gherkin::Scenario) -> bool {
    scenario.tags.iter().any(|tag| tag == STEP_TAG)
}

pub fn keyword(step_type: StepType) -> &'static str {
    match step_type {
        StepType::Given => "Given",
        StepType::When => "When",
        StepType::Then => "Then",
    }
}

/// The doc string and the cells of the table below a step.
fn texts_below(step: &mut gherkin::Step) -> impl Iterator<Item = &mut String> {
    step.docstring
        .iter_mut()
        .chain(step.table.iter_mut().flat_map(|table| table.rows.iter_mut().flatten()))
}

impl Definition {
    pub(super) fn all_in_file(feature_file: &FeatureFile) -> Result<Vec<Self>, SpecError> {
        feature_file
            .feature
            .scenarios
            .iter()
            .filter(|scenario| is_definition(scenario))
            .map(|scenario| Self::new(scenario, &feature_file.file))
            .collect()
    }

    fn new(scenario: &gherkin::Scenario, file: &Arc<PathBuf>) -> Result<Self, SpecError> {
        let name = &scenario.name;
        let refuse =
            |problem: &str| Err(definition_error(name, place_in(file, scenario.position), problem));

        if let Some(tag) = scenario.tags.iter().find(|tag| *tag != STEP_TAG) {
            return refuse(&format!(
                "has the tag @{tag}; put it on the scenarios that use the step"
            ));
        }
        if !scenario.examples.is_empty() {
            return refuse(
                "has Examples; a definition takes its values from the step that uses it",
            );
        }
        if !PARAMETER.replace_all(name, "").contains(char::is_alphabetic) {
            return refuse("has no words of its own; name it as scenarios will write it");
        }
        if scenario.steps.is_empty() {
            return refuse("is empty; write the steps that it stands for below it");
        }

        let CompiledName { expression, pattern, parameters } = compile(name);
        let Ok(pattern) = Regex::new(&pattern) else {
            return refuse("is too long; shorten its name");
        };

        check_parameters(scenario, &parameters, file)?;

        let (explanation, fixes) =
            parse_description(scenario.description.as_deref().unwrap_or_default());
        Ok(Self {
            name: name.clone(),
            expression,
            explanation,
            fixes,
            place: place_in(file, scenario.position),
            steps: scenario.steps.clone(),
            pattern,
            parameters,
        })
    }

    pub fn matches(&self, step: &gherkin::Step) -> bool {
        self.pattern.is_match(&step.value)
    }

    /// Returns an example use, with `1` for each parameter, placed on the line of the definition.
    pub fn sample(&self) -> gherkin::Step {
        let line = usize::try_from(self.place.line).unwrap_or_default();
        let col = usize::try_from(self.place.column).unwrap_or_default();
        let ty = self.steps[0].ty;
        let value = PARAMETER.replace_all(&self.name, "1").into_owned();

        gherkin::Step::builder()
            .keyword(keyword(ty).into())
            .ty(ty)
            .value(value)
            .position(gherkin::LineCol { line, col })
            .build()
    }

    /// Whether this step of a definition is the same in every use.
    pub fn is_constant(step: &gherkin::Step) -> bool {
        !PARAMETER.is_match(&step.value)
    }

    /// Returns the name of each parameter with its value in `text`, a use of this definition.
    fn values_in(&self, text: &str) -> Vec<(&str, String)> {
        let Some(groups) = self.pattern.captures(text) else { return Vec::new() };
        let arguments = groups.iter().skip(1).flatten();

        let mut values = Vec::new();
        for (parameter, argument) in iter::zip(&self.parameters, arguments) {
            let argument = argument.as_str();
            let value = if parameter.is_quoted { unquoted(argument) } else { argument.to_owned() };
            values.push((parameter.name.as_str(), value));
        }
        values
    }

    /// Returns the fixes, filled in with the values in `text`, a use of this definition.
    pub(super) fn fixes_for(&self, text: &str) -> Vec<FixLine> {
        let mut fixes = self.fixes.clone();
        for fix in &mut fixes {
            fix.text = fill_in(&fix.text, &self.values_in(text), ignore_quotes);
        }
        fixes
    }

    /// Returns the steps, filled in with the values in `text`, a use of this definition.
    pub(super) fn steps_for(&self, text: &str) -> impl Iterator<Item = gherkin::Step> {
        let values = self.values_in(text);
        self.steps.iter().map(move |step| fill_in_step(step, &values))
    }
}

fn definition_error(name: &str, place: Place, problem: &str) -> SpecError {
    SpecError::Form { place, problem: format!("the step `{name}` {problem}") }
}

/// Checks that the steps of a definition use exactly the parameters in its name, and that the name
/// has none twice.
fn check_parameters(
    scenario: &gherkin::Scenario,
    parameters: &[StepParameter],
    file: &Arc<PathBuf>,
) -> Result<(), SpecError> {
    let refuse = |position, problem: &str| {
        Err(definition_error(&scenario.name, place_in(file, position), problem))
    };

    let mut used = Vec::new();
    for step in &scenario.steps {
        for name in parameters_used_by(step) {
            if !parameters.iter().any(|parameter| parameter.name == name) {
                let problem =
                    format!("has no parameter <{name}>; add it to the name, or correct it here");
                return refuse(step.position, &problem);
            }
            used.push(name);
        }
    }

    for (index, StepParameter { name: parameter, .. }) in parameters.iter().enumerate() {
        if parameters[..index].iter().any(|earlier| earlier.name == *parameter) {
            let problem = format!("has two parameters <{parameter}>; rename one");
            return refuse(scenario.position, &problem);
        }
        if !used.contains(parameter) {
            let problem = format!(
                "ignores its parameter <{parameter}>; use it in a step, or take it out of the name"
            );
            return refuse(scenario.position, &problem);
        }
    }
    Ok(())
}

/// Returns the names of the parameters in the text, the doc string and the table of a step.
fn parameters_used_by(step: &gherkin::Step) -> Vec<String> {
    let cells = step.table.iter().flat_map(|table| table.rows.iter().flatten());
    let texts = iter::once(&step.value).chain(&step.docstring).chain(cells);
    texts
        .flat_map(|text| PARAMETER.captures_iter(text))
        .map(|groups| groups[1].to_owned())
        .collect()
}

/// The name of a definition in the forms that are needed to list it and to match its uses.
struct CompiledName {
    /// The Cucumber expression.
    expression: String,
    /// The regular expression.
    pattern: String,
    parameters: Vec<StepParameter>,
}

/// Translates the name of a definition, with its `<parameters>`, into a Cucumber expression and a
/// regular expression.
fn compile(name: &str) -> CompiledName {
    let mut expression = String::new();
    let mut pattern = String::new();
    let mut parameters = Vec::new();
    let mut consumed = 0;

    for groups in PARAMETER.captures_iter(name) {
        let placeholder = groups.get_match();
        let before = &name[consumed..placeholder.start()];
        let after = &name[placeholder.end()..];
        let is_quoted =
            ['"', '\''].iter().any(|quote| before.ends_with(*quote) && after.starts_with(*quote));
        let is_int = groups.get(2).is_some();

        // The pattern of a string includes both of its quotes.
        let (literal_text, syntax) = if is_quoted {
            (&before[..before.len() - 1], STRING)
        } else if is_int {
            (before, INT)
        } else {
            (before, WORD)
        };
        expression.push_str(&escape_for_cucumber(literal_text));
        expression.push_str(syntax.expression);
        pattern.push_str(&regex::escape(literal_text));
        pattern.push_str(syntax.pattern);
        parameters.push(StepParameter { name: groups[1].to_owned(), is_quoted });
        let closing_quote_length = usize::from(is_quoted);
        consumed = placeholder.end() + closing_quote_length;
    }

    let rest = &name[consumed..];
    CompiledName {
        expression: format!("{expression}{}", escape_for_cucumber(rest)),
        pattern: format!("^{pattern}{}$", regex::escape(rest)),
        parameters,
    }
}

/// Escapes the characters that have a meaning in a Cucumber expression.
fn escape_for_cucumber(words: &str) -> String {
    let mut escaped = words.to_owned();
    for sign in ['\\', '(', '{', '/'] {
        escaped = escaped.replace(sign, &format!("\\{sign}"));
    }
    escaped
}

/// Removes the quotes around a string, and unescapes those inside it.
fn unquoted(string: &str) -> String {
    let quote = &string[..1];
    string[1..string.len() - 1].replace(&format!("\\{quote}"), quote)
}

fn fill_in_step(template: &gherkin::Step, values: &[(&str, String)]) -> gherkin::Step {
    let mut step = template.clone();
    step.value = fill_in(&step.value, values, open_quote);
    for text in texts_below(&mut step) {
        *text = fill_in(text, values, ignore_quotes);
    }
    step
}

/// Replaces the parameters in `text` by their values.
///
/// `open_quote_in` gets the text before a parameter and returns the quote that is open there. That
/// quote is escaped in the value, so that the value cannot close it.
fn fill_in(
    text: &str,
    values: &[(&str, String)],
    open_quote_in: fn(&str) -> Option<char>,
) -> String {
    let filled = PARAMETER.replace_all(text, |groups: &Captures<'_>| {
        let parameter = values.iter().find(|(name, _)| *name == &groups[1]);
        let value = parameter.map_or(&groups[0], |(_, value)| value.as_str());
        match open_quote_in(&text[..groups.get_match().start()]) {
            Some(quote) => value.replace(quote, &format!("\\{quote}")),
            None => value.to_owned(),
        }
    });
    filled.into_owned()
}

/// Replaces [`open_quote`] for texts in which quotes mean nothing, such as the cells of a table.
fn ignore_quotes(_text: &str) -> Option<char> {
    None
}

/// Returns the quote that is open at the end of `text`. The apostrophe of `master's` opens none.
fn open_quote(text: &str) -> Option<char> {
    let mut open = None;
    let mut previous = ' ';
    let mut letters = text.chars();
    while let Some(letter) = letters.next() {
        let opens_quote = letter == '"' || (letter == '\'' && previous == ' ');
        match open {
            // An escaped character cannot close the quote.
            Some(_) if letter == '\\' => _ = letters.next(),
            Some(quote) if letter == quote => open = None,
            None if opens_quote => open = Some(letter),
            _ => {}
        }
        previous = letter;
    }
    open
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::parse;
    use rstest::rstest;

    fn definition(name: &str, steps: &str) -> Definition {
        let feature =
            parse(&format!("Feature: F\n@step\nScenario: {name}\n{steps}")).expect("Gherkin");
        Definition::new(&feature.scenarios[0], &Arc::default()).expect("a definition")
    }

    #[rstest]
    #[case::words("Then <a> of <b>", "x 1 and 'y'", "1 of y")]
    #[case::other_quotes("Then \"<a> <b>\"", r#"x 1 and 'say "hi"'"#, r#""1 say \"hi\"""#)]
    #[case::escaped_quotes(
        "Then Redis's \"<a>\" \"<b>\"",
        r#"x 1 and "\"""#,
        r#"Redis's "1" "\"""#
    )]
    #[case::inner_quotes("Then '<a> \"<b>\"'", r#"x 1 and "\"""#, r#"'1 """'"#)]
    #[case::a_value_is_no_parameter("Then <a> <b>", "x <b> and \"<a>\"", "<b> <a>")]
    fn values_replace_the_parameters(
        #[case] step: &str,
        #[case] text: &str,
        #[case] expected: &str,
    ) {
        assert_eq!(
            definition("x <a> and \"<b>\"", step)
                .steps_for(text)
                .map(|step| step.value)
                .collect::<Vec<_>>(),
            [expected]
        );
    }

    #[test]
    fn doc_strings_and_tables_get_the_plain_values() {
        let definition = definition(
            "x \"<a>\"",
            "When y\n\"\"\"\n{\"k\": \"<a>\"}\n\"\"\"\nThen z\n| <a> | b |\n",
        );
        let steps: Vec<_> = definition.steps_for(r#"x "a\"b""#).collect();
        assert_eq!(steps[0].docstring.as_deref().map(str::trim), Some(r#"{"k": "a"b"}"#));
        assert_eq!(steps[1].table.as_ref().expect("a table").rows, [["a\"b", "b"]]);
    }

    #[test]
    fn a_name_becomes_a_cucumber_expression() {
        let definition =
            definition("GET /a (of \"<b>\") takes <c> or <d:int> {s}", "Then <b> <c> <d>");
        assert_eq!(definition.expression, r"GET \/a \(of {string}) takes {word} or {int} \{s}");
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn any_words_match_themselves_and_any_value_arrives_whole(words in "[a-cé][a-c.*(){}\\[|$^/\\\\ ]{0,8}", value in "[a-c<>\"' é$]{0,8}") {
            let quoted = format!("\"{}\"", value.replace('"', "\\\""));
            let definition = definition(&format!("{words} \"<a>\""), "Then it is \"<a>\"");
            proptest::prop_assert!(definition.matches(&definition.sample()));
            let steps: Vec<String> = definition.steps_for(&format!("{words} {quoted}")).map(|step| step.value).collect();
            proptest::prop_assert_eq!(steps, [format!("it is {quoted}")]);
        }
    }
}
