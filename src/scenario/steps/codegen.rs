//! What `#[given]`, `#[when]` and `#[then]` expand to. Two items differ from Cucumber's: `submit`
//! and [`Expression`].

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
    GRAMMAR
        .0
        .iter()
        .filter(|kind| !OF_CUCUMBER.contains(&kind.name))
        .map(|kind| (kind.name, GRAMMAR.pattern(kind)))
        .collect()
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

/// Registers a step so that it returns its `Result`. Cucumber's own registration panics with the
/// text of an error, which loses its type.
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
    // Cucumber finds the text of each argument with seven closures of its own. One function does it
    // for all.
    (@body $step:tt [$($parsing:tt)*] let $name:ident = { let $pair:tt = $groups:ident.next() $($inline:tt)* }; $($rest:tt)*) => {
        ::cucumber::codegen::submit!(@body $step [$($parsing)* let $name = ::cucumber::codegen::next_argument(&mut $groups);] $($rest)*);
    };
    // Each other statement parses an argument.
    (@body $step:tt [$($parsing:tt)*] let $name:pat = $value:expr; $($rest:tt)*) => {
        ::cucumber::codegen::submit!(@body $step [$($parsing)* let $name = $value;] $($rest)*);
    };
    (@body $step:tt $parsing:tt) => {
        compile_error!("a step must be an `async fn` that returns `Step`");
    };
}
pub(crate) use register_step as submit;

/// The text of the next parameter. One with several groups names them `__1_0`, `__1_1` and so on,
/// and the first that has text counts.
pub(crate) fn next_argument<'a>(
    groups: &mut (impl Iterator<Item = &'a (Option<String>, String)> + Clone),
) -> &'a str {
    let (name, first) =
        groups.next().expect("the step has a parameter for each argument of its function");
    let mut text = first.as_str();
    let Some(parameter) = parameter_of(name.as_deref()) else { return text };
    for (_, other) in
        groups.clone().take_while(|(name, _)| parameter_of(name.as_deref()) == Some(parameter))
    {
        groups.next();
        if text.is_empty() {
            text = other;
        }
    }
    text
}

fn parameter_of(group: Option<&str>) -> Option<&str> {
    group?.strip_prefix("__")?.split('_').next()
}

/// One compiler of expressions for all steps. Each step has a type of its own for its parameters,
/// so Cucumber's generic compiler would be built once for each.
pub(crate) struct Expression;

impl Expression {
    pub(crate) fn regex_with_parameters(
        expression: &str,
        _of_step: impl Sized,
    ) -> Result<Regex, String> {
        compile(expression)
    }
}

fn compile(expression: &str) -> Result<Regex, String> {
    let patterns: HashMap<&str, &str> =
        PATTERNS.iter().map(|(name, pattern)| (*name, pattern.as_str())).collect();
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
