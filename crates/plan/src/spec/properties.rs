//! The properties that the built-in Cucumber steps declare about themselves, such as "injects a
//! fault".
//!
//! Code that must know what a step does before it runs asks for a property, and never reads the
//! step's text. Two such users are the dry run and the command `gate`.

use cucumber::gherkin::{Step, StepType};
use regex::Regex;
use std::{collections::BTreeMap, sync::LazyLock};

/// A property of a step. In the description of each variant, "it" is the step.
///
/// A `Given` or `When` step without any property may change its own deployment, and nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    /// It deploys the manifests and waits for Redis.
    StartsRedis,
    /// It reads or deploys the manifests without changing them, as `Given Redis runs` does. If it
    /// fails, no guarantee can be tested.
    TakesManifestsAsWritten,
    /// It deploys one Redis with what it needs, and not the whole system.
    DeploysOneRedis,
    /// It starts the applications that use the one Redis which a [`Self::DeploysOneRedis`] step has
    /// deployed.
    StartsApplications,
    /// It uses an application, so all applications must be started together with Redis.
    NeedsApplications,
    /// It needs no running environment.
    OnlyReads,
    /// It checks nothing, and turns the failures of later steps into warnings.
    BeginsRecommendations,
    /// One of its arguments names something that the dry run looks up. For example,
    /// `Names(1, "workload")` says that the first argument is the name of a workload.
    Names(usize, &'static str),

    /// It breaks something on purpose.
    InjectsFault,
    /// Its last argument is a `{fault}`, such as `killed`.
    InjectsNamedFault,
    /// It sends SIGKILL or SIGSTOP to a Redis.
    KillsOrFreezesRedis,
    /// It sends SIGKILL to an application.
    KillsApplication,
    /// It ends a lasting fault.
    Heals,
    /// It applies manifests, perhaps over a running deployment, and does not wait for them.
    AppliesManifests,
    /// It injects the event that its first argument names. An event is a built-in disruption of one
    /// or more faults, such as `power-cut`.
    InjectsEvent,
    /// It injects only the last fault of an event that has several.
    InjectsEndOfEvent,
    /// It counts nodes or takes them away, so the cluster must keep all of them.
    NeedsNodes,
    /// No other scenario may run on the cluster meanwhile.
    DisturbsCluster,
    /// It may start more pods than the manifests have.
    MayAddPods,
    /// It may start a database or object store for one of the built-in example systems. The image
    /// for that is in no manifest.
    StartsBackend,
    /// It may apply objects that no manifest has. After it, the dry run reports no object as
    /// missing.
    MayAddObjects,

    /// It runs its first argument on this machine. `gate` allows the step only if the base has it
    /// too.
    RunsLocalCommand,
    /// It runs its doc string as a script. `gate` allows the script only if the base has it too.
    RunsDocString,
    /// It runs a block of a README. `gate` allows only the blocks that the base has too.
    RunsRunbook,
    /// It runs the Job or Compose service that its first argument names.
    RunsJob,
    /// It sends a Redis command to the Redis that it names.
    SendsRedisCommand,
    /// Its first two arguments are the method and the path of an HTTP request.
    SendsHttpRequest,
    /// It describes a request that is sent many times, with `${n}` for its number.
    NumbersRequests,
    /// It says how the numbered requests of an earlier step are read back.
    ReadsRequestsBack,
    /// It leaves responses for the checks that follow.
    SendsRequest,
    /// It keeps a part of the last response under the name that is its last argument.
    KeepsAnswer,
    /// The run knows each of its writes, and can read them back.
    RecordsWrites,
    /// It is a check that sends any command, which may write.
    MayWrite,

    /// Its last argument may say how long it takes, as in `the fault lasts for 5 seconds`.
    Lasts,
    /// It only lets time pass.
    OnlyWaits,

    /// It checks alert rules, monitors or dashboards.
    ReadsMonitoring,
    /// It needs `promtool`.
    RunsPromtool,
    /// It sets the value of a metric, for the steps that check alerts.
    StatesMetric,
    /// It tries the connection of each application.
    TriesConnections,
    /// It reads back the acknowledged writes from a backup.
    ChecksBackup,
    /// It checks a restore, so clients must write after the backup.
    ChecksRestore,
    /// Its first argument is the time span whose writes may be lost. So some writes must be older
    /// than that when the fault is injected.
    LimitsLoss,
    /// It checks the workload that its first argument names, which must be watched before the
    /// fault.
    ChecksListener,
    /// It reads back the acknowledged writes.
    ChecksWrites,
    /// It waits until clients can write again.
    ChecksRecovery,
    /// It is a check whose result does not depend on whether writes were lost, such as
    /// `Redis is ready within 30 seconds`.
    IgnoresData,
    /// It fails whenever the given step fails, which checks a single setting or field. The command
    /// `mutate` reads that step to learn how to break the manifests on purpose.
    ///
    /// `{}` stands for the first argument. For example, `its image is "redis:7"` implies
    /// `the field '/image' of the Redis container is '{}'`.
    Implies(&'static str),
}

/// States the properties of a step function of this module:
/// `declare!(redis_is_rolled_out: InjectsFault);`.
#[macro_export]
macro_rules! declare {
    ($function:ident: $($property:ident $(($($detail:literal),+))?),+) => {
        ::inventory::submit!({
            // This makes a misspelt function name a compile error.
            let _must_exist = $function;
            $crate::spec::Declaration {
                function: concat!(module_path!(), "::", stringify!($function)),
                properties: &[$($crate::spec::Property::$property $(($($detail),+))?),+],
            }
        });
    };
}
pub use declare;

/// The properties of one step function, registered by `declare!`.
pub struct Declaration {
    /// The path of the step function.
    pub function: &'static str,
    pub properties: &'static [Property],
}

/// The keyword and pattern of a step function, registered by `#[given]`, `#[when]` or `#[then]`.
pub struct StepWording {
    /// The path of the step function.
    pub function: &'static str,
    pub keyword: StepType,
    pub pattern: &'static LazyLock<Regex>,
}

impl StepWording {
    fn matches(&self, step: &Step) -> bool {
        self.keyword == step.ty && self.pattern.is_match(&step.value)
    }
}

inventory::collect!(Declaration);
inventory::collect!(StepWording);

/// For each property, the wordings of the steps that have it.
static WORDINGS: LazyLock<BTreeMap<Property, Vec<&StepWording>>> =
    LazyLock::new(wordings_by_property);

fn wordings_by_property() -> BTreeMap<Property, Vec<&'static StepWording>> {
    let mut by_property = BTreeMap::<_, Vec<_>>::new();
    for declaration in inventory::iter::<Declaration> {
        let wordings: Vec<_> = inventory::iter::<StepWording>
            .into_iter()
            .filter(|wording| wording.function == declaration.function)
            .collect();
        assert!(
            !wordings.is_empty(),
            "{} declares properties and is no step",
            declaration.function
        );
        for property in declaration.properties {
            by_property.entry(*property).or_default().extend(wordings.iter().copied());
        }
    }
    by_property
}

/// Whether a built-in function has this step's keyword and text.
pub fn has_step_function(step: &Step) -> bool {
    inventory::iter::<StepWording>.into_iter().any(|wording| wording.matches(step))
}

impl Property {
    /// Whether the step has this property.
    pub fn applies_to(self, step: &Step) -> bool {
        self.wording(step).is_some()
    }

    /// The first argument of a step that has this property. A string is without its quotes.
    pub fn first_argument(self, step: &Step) -> Option<&str> {
        self.arguments(step)?.first().copied()
    }

    /// The last argument of a step that has this property.
    pub fn last_argument(self, step: &Step) -> Option<&str> {
        self.arguments(step)?.pop()
    }

    /// Returns the kind and the name of each thing that the step names, such as
    /// `("workload", "worker")`, in the order of its arguments. See [`Self::Names`].
    pub fn named_by(step: &Step) -> Vec<(&'static str, &str)> {
        let mut named = Vec::new();
        for &property in WORDINGS.keys() {
            if let Self::Names(number, kind) = property
                && let Some(arguments) = property.arguments(step)
            {
                named.push((kind, arguments[number - 1]));
            }
        }
        named
    }

    /// Returns the text of the simpler check that the step implies, if any. See [`Self::Implies`].
    pub fn implied_by(step: &Step) -> Option<String> {
        WORDINGS.keys().find_map(|&property| match property {
            Self::Implies(check) if property.applies_to(step) => {
                Some(check.replace("{}", property.first_argument(step).unwrap_or_default()))
            }
            _ => None,
        })
    }

    /// All arguments of a step that has this property.
    pub fn arguments(self, step: &Step) -> Option<Vec<&str>> {
        let groups = self.wording(step)?.pattern.captures(&step.value)?;
        // The pattern for a string has one group for "double" and one for 'single' quotes. Only one
        // of them matches, and `flatten` drops the other.
        Some(groups.iter().skip(1).flatten().map(|group| group.as_str()).collect())
    }

    fn wording(self, step: &Step) -> Option<&'static StepWording> {
        WORDINGS.get(&self)?.iter().copied().find(|wording| wording.matches(step))
    }
}
