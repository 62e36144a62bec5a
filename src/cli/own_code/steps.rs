//! The public API with which users register their async Rust functions as Gherkin steps, beside the
//! built-in steps.

use super::deployment::Deployment;
use crate::cli::cargo_test::cargo_test;
use futures::future::LocalBoxFuture;
use redis_conformance_scenario::steps::{
    Failure, StepResult,
    own::{Keyword, RustStep, RustStepFunction, StepInvocation, register},
};
use sealed::{Returned, Sealed};
use std::{
    any::{Any, type_name},
    fmt::{self, Display},
    marker::PhantomData,
    process::ExitCode,
    str::FromStr,
    time::Duration,
};

/// Your steps in Rust, which features can use beside the built-in ones. `S` is the state that they
/// share within a scenario.
///
/// This is a whole test program, with `harness = false` as for [`cargo_test`](crate::cargo_test):
///
/// ```no_run
/// use redis_conformance::{Scenario, Steps, redis::AsyncTypedCommands as _};
///
/// #[derive(Default)]
/// struct Shop {
///     added: usize,
/// }
///
/// async fn adds(shop: &mut Scenario<Shop>, customer: String, item: String) -> anyhow::Result<()> {
///     let mut redis = shop.deployment.connection().await?;
///     shop.state.added += redis.sadd(customer, item).await?;
///     Ok(())
/// }
///
/// async fn has_everything(shop: &mut Scenario<Shop>, customer: String) -> anyhow::Result<()> {
///     let mut redis = shop.deployment.connection().await?;
///     assert_eq!(redis.scard(customer).await?, shop.state.added);
///     Ok(())
/// }
///
/// fn main() -> std::process::ExitCode {
///     Steps::new()
///         .given("{word} has put {string} into the basket", adds)
///         .then("{word} still has everything", has_everything)
///         .cargo_test(&[])
/// }
/// ```
///
/// If a function returns an error or panics, its step is reported as violated. If a call on the
/// [`Deployment`] fails, that failure decides the step, even if the function goes on.
#[must_use = "nothing runs until `cargo_test` is called"]
pub struct Steps<S = ()> {
    steps: Vec<RustStep>,
    timeout: Duration,
    state: PhantomData<fn() -> S>,
}

/// The state that the Rust steps of a scenario share. They run on one thread with a Tokio runtime,
/// so nothing here needs to be `Send`.
#[derive(Debug)]
#[non_exhaustive]
pub struct Scenario<S = ()> {
    /// The deployment that the scenario's steps work on.
    pub deployment: Deployment,
    /// Your state. Each scenario begins with the default.
    pub state: S,
    /// The doc string below the present step.
    pub doc_string: Option<String>,
    /// The rows of the table below the present step.
    pub table: Vec<Vec<String>>,
}

/// An async function that can be a step. `S` is the scenario's state. `P` stands for the function's
/// signature, and is inferred.
///
/// It takes `&mut Scenario<S>`, and then up to six parameters whose types are [`FromStr`]: one for
/// each `{string}`, `{word}`, `{int}`, `{float}` or `{}` of its expression. It returns nothing, or
/// a `Result<(), E>` whose error is [`Display`].
#[diagnostic::on_unimplemented(note = "a step is an `async fn(&mut Scenario<S>, A, B, …)` that \
                                       returns `()` or `Result<(), impl Display>`")]
pub trait StepFn<S, P>: Sealed<S, P> {}

impl<F: Sealed<S, P>, S, P> StepFn<S, P> for F {}

impl<S: Default + 'static> Steps<S> {
    /// Creates an empty set of steps.
    pub fn new() -> Self {
        Self { steps: Vec::new(), timeout: Duration::from_mins(5), state: PhantomData }
    }

    /// Adds a `Given` step with a [Cucumber
    /// expression](https://github.com/cucumber/cucumber-expressions).
    #[track_caller]
    pub fn given<P: 'static>(self, expression: &str, function: impl StepFn<S, P>) -> Self {
        self.with(Keyword::Given, expression, function)
    }

    /// Adds a `When` step.
    #[track_caller]
    pub fn when<P: 'static>(self, expression: &str, function: impl StepFn<S, P>) -> Self {
        self.with(Keyword::When, expression, function)
    }

    /// Adds a `Then` step.
    #[track_caller]
    pub fn then<P: 'static>(self, expression: &str, function: impl StepFn<S, P>) -> Self {
        self.with(Keyword::Then, expression, function)
    }

    /// Sets how long each of these steps may take. After that its scenario ends without a verdict.
    /// The default is five minutes.
    pub fn timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Does what [`cargo_test`](crate::cargo_test) does, with these steps.
    ///
    /// Do nothing else in `main`: the test program starts itself again for parts of its work, also
    /// within pods.
    ///
    /// # Panics
    /// If it is called twice.
    pub fn cargo_test(self, arguments: &[&str]) -> ExitCode {
        assert!(self.register(), "a program can register its steps only once");
        cargo_test(arguments)
    }

    /// Makes the steps known to the scenario runner. Returns false, and changes nothing, if the
    /// program has already registered steps.
    pub(super) fn register(self) -> bool {
        register(self.steps, self.timeout)
    }

    #[track_caller]
    fn with<P: 'static, F: StepFn<S, P>>(
        mut self,
        keyword: Keyword,
        expression: &str,
        function: F,
    ) -> Self {
        self.steps.push(RustStep::new(
            keyword,
            expression,
            Box::new(TypedFunction::<F, S, P>(function, PhantomData)),
        ));
        self
    }
}

impl<S: Default + 'static> Default for Steps<S> {
    fn default() -> Self {
        Self::new()
    }
}

impl<S> fmt::Debug for Steps<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list()
            .entries(
                self.steps
                    .iter()
                    .map(|step| format!("{} {}", step.keyword_name(), step.expression)),
            )
            .finish()
    }
}

/// Adapts a [`StepFn`] to the untyped interface that the scenario runner calls.
struct TypedFunction<F, S, P>(F, PhantomData<fn() -> (S, P)>);

impl<F: StepFn<S, P>, S: Default + 'static, P: 'static> RustStepFunction
    for TypedFunction<F, S, P>
{
    fn parameters(&self) -> usize {
        F::PARAMETERS
    }

    fn invoke<'a>(
        &'a self,
        stored_scenario: &'a mut Option<Box<dyn Any>>,
        invocation: StepInvocation,
    ) -> LocalBoxFuture<'a, StepResult> {
        let StepInvocation { requests: request_sender, arguments, doc_string, table } = invocation;
        let deployment = Deployment { requests: request_sender, server: None };
        Box::pin(async move {
            // The first Rust step of a scenario creates the `Scenario`. The runner stores it
            // without its type and passes it to the later steps, which thereby share the state.
            let stored_scenario = stored_scenario.get_or_insert_with(|| {
                Box::new(Scenario {
                    deployment,
                    state: S::default(),
                    doc_string: None,
                    table: Vec::new(),
                })
            });
            let scenario = stored_scenario
                .downcast_mut::<Scenario<S>>()
                .ok_or_else(|| Failure::broken("the steps have different states"))?;
            scenario.doc_string = doc_string;
            scenario.table = table;
            self.0.invoke(scenario, arguments).await
        })
    }
}

mod sealed {
    use super::{LocalBoxFuture, Scenario, StepResult};

    /// The implementation of `StepFn`, which is private so that users cannot implement it.
    pub trait Sealed<S, P>: Send + Sync + 'static {
        const PARAMETERS: usize;

        fn invoke<'a>(
            &'a self,
            scenario: &'a mut Scenario<S>,
            arguments: Vec<String>,
        ) -> LocalBoxFuture<'a, StepResult>;
    }

    /// A type that a step function may return.
    pub trait Returned: 'static {
        fn into_step_result(self) -> StepResult;
    }
}

impl Returned for () {
    fn into_step_result(self) -> StepResult {
        Ok(())
    }
}

impl<E: Display + 'static> Returned for Result<(), E> {
    fn into_step_result(self) -> StepResult {
        self.map_err(|error| Failure::violated(format!("{error:#}")))
    }
}

fn parse_argument<T: FromStr<Err: Display>>(text: &str) -> StepResult<T> {
    let remedy = "correct the step, or the type in its function";
    text.parse().map_err(|error| {
        Failure::broken(format!("{text:?} is no {}: {error}; {remedy}", type_name::<T>()))
    })
}

/// Makes async functions with a certain number of parameters usable as steps. Each pair, such as
/// `A a`, names the type of one parameter and the variable for its text.
macro_rules! step_fn {
    ($($kind:ident $value:ident),*) => {
        impl<F, S: 'static, R: Returned, $($kind: FromStr<Err: Display> + 'static),*>
            Sealed<S, fn($($kind),*) -> R> for F
        where
            F: AsyncFn(&mut Scenario<S>, $($kind),*) -> R + Send + Sync + 'static,
        {
            const PARAMETERS: usize = <[&str]>::len(&[$(stringify!($value)),*]);

            fn invoke<'a>(
                &'a self,
                scenario: &'a mut Scenario<S>,
                arguments: Vec<String>,
            ) -> LocalBoxFuture<'a, StepResult> {
                Box::pin(async move {
                    let [$($value),*] = &arguments[..] else {
                        return Err(Failure::broken("the function takes other parameters"));
                    };
                    let returned = self(scenario, $(parse_argument::<$kind>($value)?),*).await;
                    returned.into_step_result()
                })
            }
        }
    };
}

step_fn!();
step_fn!(A a);
step_fn!(A a, B b);
step_fn!(A a, B b, C c);
step_fn!(A a, B b, C c, D d);
step_fn!(A a, B b, C c, D d, E e);
step_fn!(A a, B b, C c, D d, E e, G g);
