//! What Cucumber's macros expand to, with one compiler of expressions for all steps.
//!
//! The macros give each step a type of its own for its parameters, so Cucumber's generic compiler would be built once for each step.

use super::words::{GRAMMAR, OF_CUCUMBER};
pub(crate) use cucumber_rs::codegen::*;
use std::{collections::HashMap, sync::LazyLock};

/// The name and the pattern of each of our types of parameters.
pub(crate) static PATTERNS: LazyLock<Vec<(&str, String)>> = LazyLock::new(|| {
    GRAMMAR.0.iter().filter(|kind| !OF_CUCUMBER.contains(&kind.name)).map(|kind| (kind.name, GRAMMAR.pattern(kind))).collect()
});

pub(crate) struct Expression;

impl Expression {
    pub(crate) fn regex_with_parameters(expression: &str, _of_step: impl Sized) -> Result<Regex, String> {
        compile(expression)
    }
}

fn compile(expression: &str) -> Result<Regex, String> {
    let patterns: HashMap<&str, &str> = PATTERNS.iter().map(|(name, pattern)| (*name, pattern.as_str())).collect();
    cucumber_rs::codegen::Expression::regex_with_parameters(expression, &patterns).map_err(|error| error.to_string())
}
