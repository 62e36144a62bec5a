//! Steps that are written in Gherkin: a scenario with the tag `@step` gives a name to other steps.

use super::{Document, STEP, SpecError, Written, files, parse, place_in};
use crate::{base::root::Root, manifest::Place};
use cucumber::gherkin::{self, StepType};
use regex::{Captures, Regex};
use std::{
    iter,
    path::PathBuf,
    sync::{Arc, LazyLock},
};

/// The file of the built-in definitions.
pub(crate) const BUILT_IN_FILE: &str = "src/plan/spec/aliases.feature";

/// `<name>`, or in the name of a definition also `<name:int>`.
static PARAMETER: LazyLock<Regex> =
    LazyLock::new(|| Regex::new(r"<(\w(?:[\w -]*\w)?)(:int)?>").expect("a constant expression"));

/// The Cucumber type of a parameter, and what it matches.
const STRING: (&str, &str) = ("{string}", r#"("(?:[^"\\]|\\.)*"|'(?:[^'\\]|\\.)*')"#);
const WORD: (&str, &str) = ("{word}", r"(\S+)");
const INT: (&str, &str) = ("{int}", r"(-?[0-9]+)");

/// What a definition advises if one of its checks is violated: a line `Fix: …` or `Unsafe fix: …`
/// below its name.
#[derive(Clone, Debug)]
pub(crate) struct FixLine {
    pub(crate) text: String,
    /// Rolling it out cannot lose data.
    pub(crate) is_safe: bool,
}

/// The explanation and the fixes in the text below a name. A fix goes on until the next one begins.
fn described(description: &str) -> (String, Vec<FixLine>) {
    let mut explanation = String::new();
    let mut fixes = Vec::new();
    for mut line in description.lines().map(str::trim) {
        if let Some((mark @ ("Fix" | "Unsafe fix"), rest)) = line.split_once(':') {
            fixes.push(FixLine { text: String::new(), is_safe: mark == "Fix" });
            line = rest;
        }
        let text = fixes.last_mut().map_or(&mut explanation, |fix| &mut fix.text);
        *text =
            text.split_whitespace().chain(line.split_whitespace()).collect::<Vec<_>>().join(" ");
    }
    fixes.retain(|fix| !fix.text.is_empty());
    (explanation, fixes)
}

/// A step that stands for other steps.
#[derive(Clone, Debug)]
pub(crate) struct Definition {
    /// As it is written: `the basket "<id>" holds <count> items`.
    pub(crate) name: String,
    /// As Cucumber writes it: `the basket {string} holds {word} items`.
    pub(crate) expression: String,
    /// The text below the name, on one line and without its fixes.
    pub(crate) explanation: String,
    fixes: Vec<FixLine>,
    pub(crate) place: Place,
    /// Those that it can be used with. The first is that of its first step.
    pub(crate) keywords: Vec<&'static str>,
    /// With their parameters, as they are written.
    pub(crate) steps: Vec<gherkin::Step>,
    /// It has a group for each parameter.
    pub(crate) pattern: Regex,
    /// Each name, and whether its value is in quotes.
    parameters: Vec<(String, bool)>,
}

/// The released steps that only combine general ones.
pub(crate) fn built_in() -> &'static [Definition] {
    static ALL: LazyLock<Vec<Definition>> = LazyLock::new(|| {
        let feature =
            parse(include_str!("aliases.feature")).expect("the built-in definitions are Gherkin");
        let written = Written { file: Arc::new(PathBuf::from(BUILT_IN_FILE)), feature };
        let mut all =
            Definition::all_in(&written).expect("the built-in definitions have their form");
        all.iter_mut().for_each(|definition| definition.keywords.truncate(1));
        all
    });
    &ALL
}

/// The definitions in the files of a system.
///
/// # Errors
/// A file has changed since it was read, and cannot be used any more.
pub(crate) fn of(documents: &[Document], root: &Root) -> Result<Vec<Definition>, SpecError> {
    let mut all = Vec::new();
    for document in documents {
        if files::has_definitions(&files::read_text(&document.path, root)?) {
            all.extend(Definition::all_in(&Written::read(&document.path, root)?)?);
        }
    }
    Ok(all)
}

pub(super) fn is_definition(scenario: &gherkin::Scenario) -> bool {
    scenario.tags.iter().any(|tag| tag == STEP)
}

pub(crate) fn keyword(ty: StepType) -> &'static str {
    match ty {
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
    pub(super) fn all_in(written: &Written) -> Result<Vec<Self>, SpecError> {
        written
            .feature
            .scenarios
            .iter()
            .filter(|scenario| is_definition(scenario))
            .map(|one| Self::new(one, &written.file))
            .collect()
    }

    fn new(scenario: &gherkin::Scenario, file: &Arc<PathBuf>) -> Result<Self, SpecError> {
        let name = &scenario.name;
        let wrong = |at, problem: &str| SpecError::Form {
            place: place_in(file, at),
            problem: format!("the step `{name}` {problem}"),
        };
        let refuse = |problem: &str| Err(wrong(scenario.position, problem));
        if let Some(tag) = scenario.tags.iter().find(|tag| *tag != STEP) {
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
        let Some(first) = scenario.steps.first() else {
            return refuse("is empty; write the steps that it stands for below it");
        };
        let (expression, pattern, parameters) = compile(name);
        let Ok(pattern) = Regex::new(&pattern) else {
            return refuse("is too long; shorten its name");
        };

        let mut used = Vec::new();
        for step in &scenario.steps {
            let mut step = step.clone();
            let (position, value) = (step.position, step.value.clone());
            for text in iter::once(value).chain(texts_below(&mut step).map(std::mem::take)) {
                for found in PARAMETER.captures_iter(&text) {
                    if !parameters.iter().any(|(known, _)| *known == found[1]) {
                        return Err(wrong(
                            position,
                            &format!(
                                "has no parameter <{}>; add it to the name, or correct it here",
                                &found[1]
                            ),
                        ));
                    }
                    used.push(found[1].to_owned());
                }
            }
        }
        for (index, (parameter, _)) in parameters.iter().enumerate() {
            if parameters[..index].iter().any(|(earlier, _)| earlier == parameter) {
                return refuse(&format!("has two parameters <{parameter}>; rename one"));
            }
            if !used.contains(parameter) {
                return refuse(&format!(
                    "ignores its parameter <{parameter}>; use it in a step, or take it out of the \
                     name"
                ));
            }
        }

        let (explanation, fixes) = described(scenario.description.as_deref().unwrap_or_default());
        let mut keywords = vec!["Given", "When", "Then"];
        keywords.sort_by_key(|word| *word != keyword(first.ty));
        Ok(Self {
            name: name.clone(),
            expression,
            explanation,
            fixes,
            place: place_in(file, scenario.position),
            keywords,
            steps: scenario.steps.clone(),
            pattern,
            parameters,
        })
    }

    pub(crate) fn matches(&self, step: &gherkin::Step) -> bool {
        self.keywords.contains(&keyword(step.ty)) && self.pattern.is_match(&step.value)
    }

    /// A use on the line of the definition, with `1` for each parameter.
    pub(crate) fn sample(&self) -> gherkin::Step {
        let [line, col] = [self.place.line, self.place.column]
            .map(|number| usize::try_from(number).unwrap_or_default());
        let (ty, value) = (self.steps[0].ty, PARAMETER.replace_all(&self.name, "1").into_owned());
        gherkin::Step::builder()
            .keyword(keyword(ty).into())
            .ty(ty)
            .value(value)
            .position(gherkin::LineCol { line, col })
            .build()
    }

    /// Whether this step of a definition is the same in every use.
    pub(crate) fn is_constant(step: &gherkin::Step) -> bool {
        !PARAMETER.is_match(&step.value)
    }

    /// Each parameter with its value in the text of a use.
    fn values_in(&self, text: &str) -> Vec<(&str, String)> {
        let groups = self.pattern.captures(text);
        let written = groups.iter().flat_map(Captures::iter).skip(1).flatten();
        iter::zip(&self.parameters, written)
            .map(|((name, is_quoted), value)| {
                (
                    name.as_str(),
                    if *is_quoted { unquoted(value.as_str()) } else { value.as_str().into() },
                )
            })
            .collect()
    }

    /// Its fixes with the values in the text of a use.
    pub(super) fn fixes_for(&self, text: &str) -> Vec<FixLine> {
        self.fixes
            .iter()
            .map(|fix| FixLine {
                text: filled(&fix.text, &self.values_in(text), |_| None),
                is_safe: fix.is_safe,
            })
            .collect()
    }

    /// Its steps with the values in the text of a use.
    pub(super) fn steps_for(&self, text: &str) -> impl Iterator<Item = gherkin::Step> {
        let values = self.values_in(text);
        self.steps.iter().cloned().map(move |mut step| {
            step.value = filled(&step.value, &values, open_quote);
            texts_below(&mut step).for_each(|text| *text = filled(text, &values, |_| None));
            step
        })
    }
}

/// The Cucumber expression of a name, its regular expression, and its parameters.
fn compile(name: &str) -> (String, String, Vec<(String, bool)>) {
    let escaped = |words: &str| {
        ['\\', '(', '{', '/']
            .iter()
            .fold(words.to_owned(), |text, sign| text.replace(*sign, &format!("\\{sign}")))
    };
    let (mut expression, mut pattern, mut parameters, mut end) =
        (String::new(), String::new(), Vec::new(), 0);
    for found in PARAMETER.captures_iter(name) {
        let whole = found.get_match();
        let (before, after) = (&name[end..whole.start()], &name[whole.end()..]);
        let is_quoted =
            ['"', '\''].iter().any(|quote| before.ends_with(*quote) && after.starts_with(*quote));
        let (words, kind) = match found.get(2) {
            _ if is_quoted => (&before[..before.len() - 1], STRING),
            Some(_) => (before, INT),
            None => (before, WORD),
        };
        expression.extend([escaped(words).as_str(), kind.0]);
        pattern.extend([regex::escape(words).as_str(), kind.1]);
        parameters.push((found[1].to_owned(), is_quoted));
        end = whole.end() + usize::from(is_quoted);
    }
    (
        format!("{expression}{}", escaped(&name[end..])),
        format!("^{pattern}{}$", regex::escape(&name[end..])),
        parameters,
    )
}

fn unquoted(string: &str) -> String {
    let quote = &string[..1];
    string[1..string.len() - 1].replace(&format!("\\{quote}"), quote)
}

/// The text with the values of its parameters. A value cannot close the quote that `quote_after`
/// finds open.
fn filled(text: &str, values: &[(&str, String)], quote_after: fn(&str) -> Option<char>) -> String {
    let value = |found: &Captures<'_>| {
        let value = values
            .iter()
            .find(|(name, _)| *name == &found[1])
            .map_or(&found[0], |(_, value)| value.as_str());
        quote_after(&text[..found.get_match().start()])
            .map_or_else(|| value.to_owned(), |quote| value.replace(quote, &format!("\\{quote}")))
    };
    PARAMETER.replace_all(text, value).into_owned()
}

/// The quote that is open at the end of this part of a step. The apostrophe of `master's` opens
/// none.
fn open_quote(text: &str) -> Option<char> {
    let (mut open, mut previous, mut letters) = (None, ' ', text.chars());
    while let Some(letter) = letters.next() {
        match open {
            Some(_) if letter == '\\' => _ = letters.next(),
            Some(quote) if letter == quote => open = None,
            None if letter == '"' || letter == '\'' && previous == ' ' => open = Some(letter),
            _ => {}
        }
        previous = letter;
    }
    open
}

#[cfg(test)]
mod tests {
    use super::*;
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
        #![proptest_config(crate::seeded(128))]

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
