//! `steps`: lists the Gherkin steps that a feature file may use, as text or for other programs.
//!
//! A step's expression has parameters, such as `{int}` or `{addressee}`. The forms of a parameter
//! type are the wordings that it accepts, such as `the master` for an `{addressee}`. `GRAMMAR`
//! lists all parameter types.

use super::{
    CliArguments, CommandError,
    output::{print, print_as, print_error},
};
use clap::{Args, ValueEnum};
use redis_conformance_base::{output::Syntax, root::BaseFolder};
use redis_conformance_plan::spec::{Document, definitions};
use redis_conformance_report::{Paint, Style};
use redis_conformance_scenario::steps::{
    DocumentedStep,
    codegen::PARAMETER_PATTERNS,
    documented_steps,
    own::rust_steps,
    words::{CUCUMBER_TYPES, GRAMMAR, ParameterType},
};
use redis_conformance_systems::BUILT_INS;
use serde_json::{Value, json};
use std::{collections::BTreeSet, fmt::Write as _};

const INDENT: &str = "      ";
/// The topic under which the user's own steps are listed.
const OWN_TOPIC: &str = "Your own steps";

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
pub(super) struct StepsArgs {
    /// Search all steps for those with all these words in their text, explanation or topic.
    #[arg(value_name = "WORD")]
    words: Vec<String>,

    /// Also list the special steps of the built-in systems.
    #[arg(long)]
    all: bool,

    /// Also show the source file and line of each step.
    #[arg(long)]
    places: bool,

    /// Format of the list. `cucumber` is a file for Cucumber's language server.
    #[arg(long, value_name = "FORMAT", default_value = "text")]
    format: StepsFormat,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum StepsFormat {
    Text,
    Json,
    Cucumber,
}

/// A step with all its keywords.
#[derive(Clone, Debug)]
pub(super) struct ListedStep {
    pub(super) keywords: Vec<&'static str>,
    pub(super) expression: String,
    pub(super) explanation: String,
    pub(super) topic: &'static str,
    /// Whether the step is listed without `--all`. That holds for the steps that the manual
    /// teaches, and for the user's own.
    pub(super) is_general: bool,
    /// The file and line that define the step.
    place: String,
}

/// Returns the built-in steps in reading order. A step that has several keywords, such as `Given`
/// and `When`, is listed once.
pub(super) fn built_in() -> Vec<ListedStep> {
    let mut steps: Vec<ListedStep> = Vec::new();
    for step in documented_steps(BUILT_INS) {
        if let Some(listed) = steps.iter_mut().find(|listed| listed.expression == step.expression) {
            listed.keywords.push(step.keyword);
            continue;
        }

        let is_general = step.is_general();
        let DocumentedStep { keyword, expression, explanation, topic, place } = step;
        steps.push(ListedStep {
            keywords: vec![keyword],
            expression,
            explanation: explanation.into(),
            topic,
            is_general,
            place: format!("{}:{}", place.file.display(), place.line),
        });
    }
    steps
}

/// Returns the steps that the systems of the config file define. An error is only a warning,
/// because a user who looks up a step may have an unfinished feature.
fn defined_in_features(arguments: &CliArguments) -> Vec<ListedStep> {
    let Ok(config) = arguments.config() else {
        print_error(
            "warning: your own steps are not listed, because the config file has an error; \
             `verify --dry-run` shows it",
        );
        return Vec::new();
    };

    let mut steps = Vec::new();
    for (name, system) in &config.systems.own {
        let defined = Document::read_all(&system.features)
            .and_then(|documents| definitions::read_definitions(&documents, BaseFolder::CURRENT));
        match defined {
            Ok(defined) => steps.extend(defined.into_iter().map(|definition| ListedStep {
                place: format!("{}:{}", definition.place.file.display(), definition.place.line),
                keywords: vec!["Given", "When", "Then"],
                expression: definition.expression,
                explanation: definition.explanation,
                topic: OWN_TOPIC,
                is_general: true,
            })),
            Err(error) => {
                print_error(&format!("warning: the steps of {name} are not listed: {error}"));
            }
        }
    }
    steps
}

/// The steps that a test program has in Rust.
fn defined_in_rust() -> impl Iterator<Item = ListedStep> {
    rust_steps().iter().map(|step| ListedStep {
        keywords: vec![step.keyword_name()],
        expression: step.expression.clone(),
        explanation: String::new(),
        topic: OWN_TOPIC,
        is_general: true,
        place: format!("{}:{}", step.location.file(), step.location.line()),
    })
}

/// Returns the parameter types that these steps use, directly or within other parameters. Types
/// without a list of forms are left out.
pub(super) fn parameters(steps: &[ListedStep]) -> Vec<&'static ParameterType> {
    // The forms of a parameter may have parameters too, so they are searched like the expressions.
    let mut unsearched: Vec<&str> = steps.iter().map(|step| step.expression.as_str()).collect();
    let mut used_names = BTreeSet::new();
    while let Some(text) = unsearched.pop() {
        let used = GRAMMAR
            .0
            .iter()
            .filter(|parameter_type| text.contains(&format!("{{{}}}", parameter_type.name)));
        for parameter_type in used {
            if used_names.insert(parameter_type.name) {
                unsearched.extend(parameter_type.forms);
            }
        }
    }

    GRAMMAR
        .0
        .iter()
        .filter(|parameter_type| {
            !parameter_type.forms.is_empty() && used_names.contains(parameter_type.name)
        })
        .collect()
}

/// Returns the forms of a parameter for display. The empty form is shown as "nothing".
pub(super) fn forms(
    parameter_type: &ParameterType,
    quoted: impl Fn(&str) -> String,
) -> Vec<String> {
    parameter_type
        .forms
        .iter()
        .map(|form| if form.is_empty() { "nothing".into() } else { quoted(form.trim()) })
        .collect()
}

impl StepsArgs {
    pub(super) fn run(&self, arguments: &CliArguments, style: &Style) -> Result<(), CommandError> {
        let steps: Vec<ListedStep> = built_in()
            .into_iter()
            .chain(defined_in_features(arguments))
            .chain(defined_in_rust())
            .filter(|step| self.selects(step))
            .collect();
        if steps.is_empty() {
            let words = self.words.join(" ");
            return Err(CommandError::usage(format!(
                "no step contains {words:?}; `redis-conformance steps --all` lists all steps"
            )));
        }

        match self.format {
            StepsFormat::Text => print(&self.render(&steps, style)),
            StepsFormat::Json => print_as(Syntax::Json, &format!("{:#}\n", as_json(&steps))),
            StepsFormat::Cucumber => print(&as_typescript(&steps)),
        }
    }

    /// Whether the step has all search words. Without words, `--all` decides.
    fn selects(&self, step: &ListedStep) -> bool {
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

    fn render(&self, steps: &[ListedStep], style: &Style) -> String {
        let mut text = String::new();
        for topic_steps in steps.chunk_by(|left, right| left.topic == right.topic) {
            let gap = if text.is_empty() { "" } else { "\n" };
            let _ = writeln!(text, "{gap}{}", topic_steps[0].topic);
            for step in topic_steps {
                self.render_step(step, style, &mut text);
            }
        }

        for (number, parameter_type) in parameters(steps).into_iter().enumerate() {
            let title = if number == 0 { "\nParameters\n" } else { "" };
            let choices = detail(&forms(parameter_type, str::to_owned).join(" | "), style);
            let _ = writeln!(text, "{title}  {{{}}}{choices}", parameter_type.name);
        }

        if !self.all && self.words.is_empty() {
            text.push_str("\n`redis-conformance steps --all` also lists the special steps.\n");
        }
        text
    }

    fn render_step(&self, step: &ListedStep, style: &Style, text: &mut String) {
        let ListedStep { keywords, expression, explanation, place, .. } = step;
        let keywords = style.paint(Paint::Good, keywords.join("/"));
        let explanation =
            if explanation.is_empty() { String::new() } else { detail(explanation, style) };
        let _ = writeln!(text, "  {keywords} {expression}{explanation}");
        if self.places {
            let _ = writeln!(text, "{INDENT}{}", style.paint(Paint::Quiet, place));
        }
    }
}

/// Formats dimmed text that goes below a step or a parameter.
fn detail(text: &str, style: &Style) -> String {
    style.paint(Paint::Quiet, wrap_indented(text, style.width))
}

fn as_json(steps: &[ListedStep]) -> Value {
    let steps: Value = steps.iter().map(step_as_json).collect();
    let own_types =
        GRAMMAR.0.iter().filter(|parameter_type| !CUCUMBER_TYPES.contains(&parameter_type.name));
    let parameters: Value = own_types
        .map(|parameter_type| json!({ "name": parameter_type.name, "regexp": GRAMMAR.pattern(parameter_type), "forms": parameter_type.forms }))
        .collect();
    json!({ "schema": 1, "steps": steps, "parameters": parameters })
}

fn step_as_json(step: &ListedStep) -> Value {
    json!({
        "keywords": step.keywords,
        "expression": step.expression,
        "explanation": step.explanation,
        "topic": step.topic,
        "general": step.is_general
    })
}

/// Step definitions without code, from which the language server learns the steps.
fn as_typescript(steps: &[ListedStep]) -> String {
    let mut text = String::from(
        "// Made by `redis-conformance steps --format cucumber`, for editors. Nothing runs \
         it.\n// @ts-nocheck\n\n",
    );
    for (name, pattern) in PARAMETER_PATTERNS.iter() {
        let _ = writeln!(text, "defineParameterType({{ name: '{name}', regexp: /{pattern}/ }});");
    }
    for step in steps {
        let _ = writeln!(text, "\n// {}", step.explanation);
        for expression in spellings(&step.expression) {
            let _ = writeln!(text, "{}({}, () => {{}});", step.keywords[0], json!(expression));
        }
    }
    text
}

/// Returns the expression itself, and a copy for each form of each parameter, so that an editor
/// offers that form. For example, `{addressee}` gives a copy with `the master` in its place.
fn spellings(expression: &str) -> BTreeSet<String> {
    let mut spellings = BTreeSet::from([expression.to_owned()]);
    for (varied_index, forms) in GRAMMAR.choices(expression).iter().enumerate() {
        for form in forms.iter().copied() {
            // All other parameters get their first form.
            spellings.insert(GRAMMAR.expand_forms(expression, |index, its_forms| {
                if index == varied_index { form } else { its_forms[0] }
            }));
        }
    }
    spellings
}

/// Wraps the text into indented lines no longer than `width`. Each line begins with a line break.
fn wrap_indented(text: &str, width: Option<usize>) -> String {
    let mut lines = String::new();
    // No line is open yet, so the first word starts one.
    let mut free_columns = 0;
    for word in text.split(' ') {
        let length = word.chars().count() + 1;
        if length > free_columns {
            lines.push('\n');
            lines.push_str(INDENT);
            free_columns = width.unwrap_or(usize::MAX).saturating_sub(INDENT.len());
        } else {
            lines.push(' ');
        }
        lines.push_str(word);
        free_columns = free_columns.saturating_sub(length);
    }
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_explanations_are_wrapped_to_the_terminal() {
        let text = "Waits until every Redis pod is ready.";
        assert_eq!(wrap_indented(text, None), format!("\n{INDENT}{text}"));
        assert_eq!(
            wrap_indented(text, Some(30)),
            "\n      Waits until every Redis\n      pod is ready."
        );
        assert!(wrap_indented(text, Some(30)).lines().all(|line| line.len() <= 30));
    }
}
