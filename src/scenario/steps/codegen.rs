//! What `#[given]`, `#[when]` and `#[then]` expand to. Two items differ from Cucumber's: `submit` and [`Expression`].

use super::{
    Step, World,
    words::{GRAMMAR, OF_CUCUMBER},
};
use cucumber::{
    gherkin::StepType,
    step::{Context, Location},
};
pub(crate) use cucumber_rs::codegen::*;
use std::{collections::HashMap, sync::LazyLock};

/// The name and the pattern of each of our types of parameters.
pub(crate) static PATTERNS: LazyLock<Vec<(&str, String)>> = LazyLock::new(|| {
    GRAMMAR.0.iter().filter(|kind| !OF_CUCUMBER.contains(&kind.name)).map(|kind| (kind.name, GRAMMAR.pattern(kind))).collect()
});

/// Parses the arguments of a step and calls its function.
pub(crate) type Call = for<'w> fn(&'w mut World, Context) -> LocalBoxFuture<'w, Step>;

/// One `#[given]`, `#[when]` or `#[then]`.
pub(crate) struct Attribute {
    pub(crate) keyword: StepType,
    pub(crate) pattern: &'static LazyLock<Regex>,
    pub(crate) location: Location,
    pub(crate) call: Call,
}

inventory::collect!(Attribute);

/// Registers a step so that it returns its `Result`. Cucumber's own registration panics with the text of an error, which loses its type.
macro_rules! register_step {
    // What the attribute hands over.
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
    // The last statement of the body calls the function. Its panic is left out.
    (
        @body ($keyword:ident, $location:expr, $regex:expr, $world:ident, $context:ident) [$($parsing:tt)*]
        let _ = $function:ident $arguments:tt.await.unwrap_or_else $panic:tt;
    ) => {
        const _: () = {
            static PATTERN: ::std::sync::LazyLock<::cucumber::codegen::Regex> = ::std::sync::LazyLock::new($regex);
            ::cucumber_rs::codegen::submit!($crate::plan::spec::Wording {
                function: concat!(module_path!(), "::", stringify!($function)),
                keyword: ::cucumber::gherkin::StepType::$keyword,
                pattern: &PATTERN,
            });
            ::cucumber_rs::codegen::submit!(::cucumber::codegen::Attribute {
                keyword: ::cucumber::gherkin::StepType::$keyword,
                pattern: &PATTERN,
                location: $location,
                call: |$world, $context| Box::pin(async move { $($parsing)* $function $arguments.await }),
            });
        };
    };
    // Each statement before it parses an argument.
    (@body $step:tt [$($parsing:tt)*] let $name:pat = $value:expr; $($rest:tt)*) => {
        ::cucumber::codegen::submit!(@body $step [$($parsing)* let $name = $value;] $($rest)*);
    };
    (@body $step:tt $parsing:tt) => {
        compile_error!("a step must be an `async fn` that returns `Step`");
    };
}
pub(crate) use register_step as submit;

/// One compiler of expressions for all steps. Each step has a type of its own for its parameters, so Cucumber's generic compiler would be
/// built once for each.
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
