//! Finds out from a scenario's steps whose processes it may kill or freeze.

use crate::{case::Case, steps::words};
use cucumber::gherkin::Step;
use redis_conformance_plan::spec::Property;
use redis_conformance_survival::run::RedisFaultKind;
use redis_conformance_target::Signalled;

/// Returns the pods that may get SIGKILL or SIGSTOP, or `None` if no step sends these.
pub(super) fn signalled_pods(case: &Case) -> Option<Signalled> {
    let steps = &case.scenario.steps;
    if steps.any_has(Property::KillsApplication) {
        return Some(Signalled::Everything);
    }

    let hits_server = steps.any_has(Property::KillsOrFreezesRedis)
        || steps.iter().any(names_kill_or_freeze)
        || case.injected_at_least_in_part().any(|event| event.traits().kills_or_freezes);
    hits_server.then_some(Signalled::Servers)
}

fn names_kill_or_freeze(step: &Step) -> bool {
    use RedisFaultKind::{Freeze, Kill, Stop};

    let fault = Property::InjectsNamedFault.last_argument(step).map(str::parse);
    matches!(fault, Some(Ok(words::Fault(Kill | Freeze | Stop))))
}
