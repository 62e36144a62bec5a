//! `steps`: the steps that a feature may use, as a list or for other programs.

use super::{Arguments, Problem, output::print};
use crate::{
    base::root::Root,
    plan::spec::{Document, definitions},
    report::{Paint, Style},
    scenario::steps::{
        Phrase,
        codegen::PATTERNS,
        own::rust_steps,
        phrases,
        words::{GRAMMAR, OF_CUCUMBER, Type},
    },
    systems::BUILT_INS,
};
use clap::{Args, ValueEnum};
use serde_json::{Value, json};
use std::{collections::BTreeSet, fmt::Write as _};

const INDENT: &str = "      ";
/// The topic of a team's definitions.
const OWN: &str = "Your own steps";

/// List the steps for writing your own features.
#[derive(Debug, Args)]
#[command(after_help = "\
Examples:
  # List the general steps, and those that your features define
  redis-conformance steps

  # Search all steps for those about failover
  redis-conformance steps failover

  # List the steps that contain both words
  redis-conformance steps pod deleted

  # Let an editor complete the steps
  redis-conformance steps --format cucumber > features/steps.ts")]
pub(super) struct Steps {
    /// Search all steps for those with all these words in their text, explanation or topic.
    #[arg(value_name = "WORD")]
    words: Vec<String>,

    /// Also list the special steps of the built-in systems, and aliases.
    #[arg(long)]
    all: bool,

    /// Also show the source file and line of each step.
    #[arg(long)]
    places: bool,

    /// Format of the list. `cucumber` is a file for Cucumber's language server.
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    format: Format,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Format {
    Text,
    Json,
    Cucumber,
}

/// A step with all its keywords.
#[derive(Clone, Debug)]
pub(super) struct Listed {
    pub(super) keywords: Vec<&'static str>,
    pub(super) expression: String,
    pub(super) explanation: String,
    pub(super) topic: &'static str,
    pub(super) is_general: bool,
    place: String,
}

/// The built-in steps in reading order.
pub(super) fn built_in() -> Vec<Listed> {
    let mut all: Vec<Listed> = Vec::new();
    for phrase in phrases(BUILT_INS) {
        if let Some(known) = all.iter_mut().find(|known| known.expression == phrase.expression) {
            known.keywords.push(phrase.keyword);
            continue;
        }
        let (is_general, Phrase { keyword, expression, explanation, topic, place }) =
            (phrase.is_general(), phrase);
        let place = format!("{}:{}", place.file.display(), place.line);
        all.push(Listed {
            keywords: vec![keyword],
            expression,
            explanation: explanation.into(),
            topic,
            is_general,
            place,
        });
    }
    all
}

/// The definitions of the systems in the config file. Someone who looks a step up may have a
/// feature that is not finished.
fn own(arguments: &Arguments) -> Vec<Listed> {
    let Ok(config) = arguments.config() else {
        eprintln!(
            "warning: your own steps are not listed, because the config file has an error; \
             `verify --dry-run` shows it"
        );
        return Vec::new();
    };
    let mut all = Vec::new();
    for (name, system) in &config.systems.own {
        match Document::read_all(&system.features)
            .and_then(|documents| definitions::of(&documents, Root::CURRENT))
        {
            Ok(found) => all.extend(found.into_iter().map(|definition| Listed {
                place: format!("{}:{}", definition.place.file.display(), definition.place.line),
                keywords: vec!["Given", "When", "Then"],
                expression: definition.expression,
                explanation: definition.explanation,
                topic: OWN,
                is_general: true,
            })),
            Err(error) => eprintln!("warning: the steps of {name} are not listed: {error}"),
        }
    }
    all
}

/// The steps that a test program has in Rust.
fn in_rust() -> impl Iterator<Item = Listed> {
    rust_steps().iter().map(|step| Listed {
        keywords: vec![step.keyword_name()],
        expression: step.expression.clone(),
        explanation: String::new(),
        topic: OWN,
        is_general: true,
        place: format!("{}:{}", step.location.file(), step.location.line()),
    })
}

/// The types of parameters with forms that these steps use, also within other parameters.
pub(super) fn parameters(steps: &[Listed]) -> Vec<&'static Type> {
    let (mut texts, mut names): (Vec<&str>, _) =
        (steps.iter().map(|step| step.expression.as_str()).collect(), BTreeSet::new());
    while let Some(text) = texts.pop() {
        let used = GRAMMAR.0.iter().filter(|kind| text.contains(&format!("{{{}}}", kind.name)));
        texts.extend(used.filter(|kind| names.insert(kind.name)).flat_map(|kind| kind.forms));
    }
    GRAMMAR.0.iter().filter(|kind| !kind.forms.is_empty() && names.contains(kind.name)).collect()
}

/// The forms of a parameter for people.
pub(super) fn forms(kind: &Type, quoted: impl Fn(&str) -> String) -> Vec<String> {
    kind.forms
        .iter()
        .map(|form| if form.is_empty() { "nothing".into() } else { quoted(form.trim()) })
        .collect()
}

impl Steps {
    pub(super) fn run(&self, arguments: &Arguments, style: &Style) -> Result<(), Problem> {
        let found: Vec<Listed> = built_in()
            .into_iter()
            .chain(own(arguments))
            .chain(in_rust())
            .filter(|step| self.takes(step))
            .collect();
        if found.is_empty() {
            let words = self.words.join(" ");
            return Err(Problem::usage(format!(
                "no step contains {words:?}; `redis-conformance steps --all` lists all steps"
            )));
        }
        print(&match self.format {
            Format::Text => self.render(&found, style),
            Format::Json => format!("{:#}\n", as_json(&found)),
            Format::Cucumber => as_typescript(&found),
        })
    }

    fn takes(&self, step: &Listed) -> bool {
        if self.words.is_empty() {
            return self.all || step.is_general;
        }
        let forms = GRAMMAR.choices(&step.expression).concat().join(" ");
        let text = format!(
            "{} {} {} {} {forms}",
            step.keywords.join(" "),
            step.expression,
            step.explanation,
            step.topic
        )
        .to_lowercase();
        self.words.iter().all(|word| text.contains(&word.to_lowercase()))
    }

    fn render(&self, steps: &[Listed], style: &Style) -> String {
        let (mut text, quiet) =
            (String::new(), |text: &str| style.paint(Paint::Quiet, below(text, style.width)));
        for of_topic in steps.chunk_by(|one, other| one.topic == other.topic) {
            let gap = if text.is_empty() { "" } else { "\n" };
            let _ = writeln!(text, "{gap}{}", of_topic[0].topic);
            for Listed { keywords, expression, explanation, place, .. } in of_topic {
                let explanation = if explanation.is_empty() {
                    String::new()
                } else {
                    quiet(explanation).to_string()
                };
                let _ = writeln!(
                    text,
                    "  {} {expression}{explanation}",
                    style.paint(Paint::Good, keywords.join("/"))
                );
                if self.places {
                    let _ = writeln!(text, "{INDENT}{}", style.paint(Paint::Quiet, place));
                }
            }
        }
        for (number, kind) in parameters(steps).into_iter().enumerate() {
            let title = if number == 0 { "\nParameters\n" } else { "" };
            let _ = writeln!(
                text,
                "{title}  {{{}}}{}",
                kind.name,
                quiet(&forms(kind, str::to_owned).join(" | "))
            );
        }
        if !self.all && self.words.is_empty() {
            text.push_str("\n`redis-conformance steps --all` also lists the special steps.\n");
        }
        text
    }
}

fn as_json(steps: &[Listed]) -> Value {
    let step = |step: &Listed| {
        let Listed { keywords, expression, explanation, topic, is_general, .. } = step;
        json!({ "keywords": keywords, "expression": expression, "explanation": explanation, "topic": topic, "general": is_general })
    };
    let own_types = GRAMMAR.0.iter().filter(|kind| !OF_CUCUMBER.contains(&kind.name));
    let parameters = own_types.map(
        |kind| json!({ "name": kind.name, "regexp": GRAMMAR.pattern(kind), "forms": kind.forms }),
    );
    json!({ "schema": 1, "steps": Value::from_iter(steps.iter().map(step)), "parameters": Value::from_iter(parameters) })
}

/// Step definitions without code, from which the language server learns the steps.
fn as_typescript(steps: &[Listed]) -> String {
    let mut text = String::from(
        "// Made by `redis-conformance steps --format cucumber`, for editors. Nothing runs \
         it.\n// @ts-nocheck\n\n",
    );
    for (name, pattern) in PATTERNS.iter() {
        let _ = writeln!(text, "defineParameterType({{ name: '{name}', regexp: /{pattern}/ }});");
    }
    for step in steps {
        let _ = writeln!(text, "\n// {}", step.explanation);
        // Each form appears once, so that it is offered. The expression itself matches all
        // combinations.
        let choices = GRAMMAR.choices(&step.expression);
        let variations = choices
            .iter()
            .enumerate()
            .flat_map(|(number, forms)| forms.iter().map(move |form| (number, *form)));
        let spelled = |(number, form)| {
            GRAMMAR.spelled(
                &step.expression,
                |other, forms| if other == number { form } else { forms[0] },
            )
        };
        for expression in
            variations.map(spelled).chain([step.expression.clone()]).collect::<BTreeSet<_>>()
        {
            let _ = writeln!(text, "{}({}, () => {{}});", step.keywords[0], json!(expression));
        }
    }
    text
}

/// The text on lines of its own, none of them longer than `width`.
fn below(text: &str, width: Option<usize>) -> String {
    let (mut lines, mut free) = (String::new(), 0);
    for word in text.split(' ') {
        let length = word.chars().count() + 1;
        if length > free {
            lines.push('\n');
            lines.push_str(INDENT);
            free = width.unwrap_or(usize::MAX).saturating_sub(INDENT.len());
        } else {
            lines.push(' ');
        }
        lines.push_str(word);
        free = free.saturating_sub(length);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_explanations_are_wrapped_to_the_terminal() {
        let text = "Waits until every Redis pod is ready.";
        assert_eq!(below(text, None), format!("\n{INDENT}{text}"));
        assert_eq!(below(text, Some(30)), "\n      Waits until every Redis\n      pod is ready.");
        assert!(below(text, Some(30)).lines().all(|line| line.len() <= 30));
    }
}
