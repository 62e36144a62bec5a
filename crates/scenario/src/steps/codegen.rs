//! The code that `#[given]`, `#[when]` and `#[then]` expand to.
//!
//! Cucumber's attributes refer to `::cucumber::codegen`, and `src/lib.rs` makes that path resolve
//! to this module. The real Cucumber crate is called `cucumber_rs` here. This module re-exports its
//! `codegen` and replaces two items: the `submit` macro and [`Expression`].

use super::{
    StepResult, World,
    words::{CUCUMBER_TYPES, GRAMMAR},
};
use cucumber::{
    gherkin::StepType,
    step::{Context, Location},
};
pub use cucumber_rs::codegen::*;
use std::{collections::HashMap, sync::LazyLock};

/// The name and the regular expression of each parameter type that this crate adds to those of
/// Cucumber.
pub static PARAMETER_PATTERNS: LazyLock<Vec<(&str, String)>> = LazyLock::new(|| {
    let parameter_types = GRAMMAR.0;
    parameter_types
        .iter()
        .filter(|kind| !CUCUMBER_TYPES.contains(&kind.name))
        .map(|kind| (kind.name, GRAMMAR.pattern(kind)))
        .collect()
});

/// Parses the arguments of a step and calls its function.
pub type StepCall = for<'w> fn(&'w mut World, Context) -> LocalBoxFuture<'w, StepResult>;

/// One use of `#[given]`, `#[when]` or `#[then]` on a step function.
pub struct Attribute {
    pub keyword: StepType,
    pub pattern: &'static LazyLock<Regex>,
    pub location: Location,
    pub call: StepCall,
}

inventory::collect!(Attribute);

/// Registers a step so that it returns its `Result`. Cucumber's own registration panics with the
/// text of an error, which loses its type.
///
/// The attribute generates a function body that parses the arguments and then calls the step
/// function, roughly:
///
/// ```text
/// let count = { /* finds the text of the next argument */ };
/// let _ = keys_are_written(world, count).await.unwrap_or_else(|error| panic!("{error}"));
/// ```
///
/// The `@body` rules take that body apart, one statement at a time, and collect the parsing
/// statements in square brackets. The macro is exported as `submit`, the name that the generated
/// code calls, so each `::cucumber::codegen::submit!` below calls this macro again. Only
/// `::inventory::submit!` adds a value to a global registry.
#[macro_export]
macro_rules! register_step {
    // The entry point, which matches the code that the attribute generates.
    ({
        type StepAlias = <$world_type:ty as $inventory:path>::$keyword:ident;
        StepAlias {
            loc: $location:expr,
            regex: $regex:expr,
            func: |$world:ident, $context:ident| { let f = async move { $($body:tt)* }; $boxed:expr },
        }
    }) => {
        ::cucumber::codegen::submit!(@body ($keyword, $location, $regex, $world, $context) [] $($body)*);
    };
    // The last statement of the body calls the step function. Drop its panic, and register the step
    // twice: `StepWording` has only its text, and `Attribute` also has the code that runs it.
    (
        @body ($keyword:ident, $location:expr, $regex:expr, $world:ident, $context:ident) [$($parsing:tt)*]
        let _ = $function:ident $arguments:tt.await.unwrap_or_else $panic:tt;
    ) => {
        const _: () = {
            static PATTERN: ::std::sync::LazyLock<::cucumber::codegen::Regex> = ::std::sync::LazyLock::new($regex);
            ::inventory::submit!(::redis_conformance_plan::spec::StepWording {
                function: concat!(module_path!(), "::", stringify!($function)),
                keyword: ::cucumber::gherkin::StepType::$keyword,
                pattern: &PATTERN,
            });
            ::inventory::submit!(::cucumber::codegen::Attribute {
                keyword: ::cucumber::gherkin::StepType::$keyword,
                pattern: &PATTERN,
                location: $location,
                call: |$world, $context| Box::pin(async move { $($parsing)* $function $arguments.await }),
            });
        };
    };
    // Cucumber generates seven closures to find the text of each argument. Replace them by a call
    // of one shared function.
    (@body $step:tt [$($parsing:tt)*] let $name:ident = { let $pair:tt = $groups:ident.next() $($inline:tt)* }; $($rest:tt)*) => {
        ::cucumber::codegen::submit!(@body $step [$($parsing)* let $name = ::cucumber::codegen::next_argument(&mut $groups);] $($rest)*);
    };
    // Any other statement parses an argument, and stays as it is.
    (@body $step:tt [$($parsing:tt)*] let $name:pat = $value:expr; $($rest:tt)*) => {
        ::cucumber::codegen::submit!(@body $step [$($parsing)* let $name = $value;] $($rest)*);
    };
    // The body has ended without the expected call.
    (@body $step:tt $parsing:tt) => {
        compile_error!("a step must be an `async fn` that returns `Step`");
    };
}
pub use register_step as submit;

/// Takes the capture groups of the next parameter, and returns the text of the argument.
///
/// A parameter with several groups names them `__1_0`, `__1_1` and so on. For example, `{string}`
/// has one group for double quotes and one for single quotes. The first group that is not empty has
/// the argument.
pub fn next_argument<'a>(
    groups: &mut (impl Iterator<Item = &'a (Option<String>, String)> + Clone),
) -> &'a str {
    let (name, first_text) =
        groups.next().expect("the step has a parameter for each argument of its function");
    let mut text = first_text.as_str();
    let Some(parameter) = parameter_number(name.as_deref()) else { return text };

    // Look ahead with a copy, so that the groups of the next parameter are not consumed.
    for (other_name, other_text) in groups.clone() {
        if parameter_number(other_name.as_deref()) != Some(parameter) {
            break;
        }
        groups.next();
        if text.is_empty() {
            text = other_text;
        }
    }
    text
}

/// Returns `1` for a capture group named `__1_0`, or `None` if its name has another form.
fn parameter_number(group_name: Option<&str>) -> Option<&str> {
    group_name?.strip_prefix("__")?.split('_').next()
}

/// Compiles the Cucumber expressions of all steps.
///
/// Cucumber's own compiler is generic over a type that each step generates for its parameters, so
/// it would be built once for each step. This one ignores that type and uses
/// [`PARAMETER_PATTERNS`].
pub struct Expression;

impl Expression {
    /// The generated code of each step calls this by name, so the signature follows Cucumber's.
    pub fn regex_with_parameters(
        expression: &str,
        _step_parameters: impl Sized,
    ) -> Result<Regex, String> {
        compile(expression)
    }
}

fn compile(expression: &str) -> Result<Regex, String> {
    let patterns: HashMap<&str, &str> =
        PARAMETER_PATTERNS.iter().map(|(name, pattern)| (*name, pattern.as_str())).collect();
    cucumber_rs::codegen::Expression::regex_with_parameters(expression, &patterns)
        .map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::{compile, next_argument};

    #[test]
    fn each_parameter_gives_one_argument() {
        let pattern = compile("{string} {string} {int} {word} {string}").unwrap();
        let found = pattern.captures(r#""" 'a' 7 b "c""#).unwrap();
        let texts = found.iter().map(|group| group.map_or("", |group| group.as_str()).to_owned());
        let all: Vec<_> =
            pattern.capture_names().map(|name| name.map(str::to_owned)).zip(texts).collect();
        let mut groups = all.iter().skip(1);
        assert_eq!([(); 5].map(|()| next_argument(&mut groups)), ["", "a", "7", "b", "c"]);
        assert_eq!(groups.next(), None);
    }
}
