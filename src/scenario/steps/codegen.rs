//! What Cucumber's macros expand to, with one compiler of expressions for all steps.
//!
//! The macros give each step a type of its own for its parameters, so Cucumber's generic compiler would be built once for each step.

use super::words::PARAMETERS;
pub(crate) use cucumber_rs::codegen::*;
use std::collections::HashMap;

pub(crate) struct Expression;

impl Expression {
    pub(crate) fn regex_with_parameters(expression: &str, _of_step: impl Sized) -> Result<Regex, String> {
        compile(expression)
    }
}

fn compile(expression: &str) -> Result<Regex, String> {
    cucumber_rs::codegen::Expression::regex_with_parameters(expression, &HashMap::from(PARAMETERS)).map_err(|error| error.to_string())
}
