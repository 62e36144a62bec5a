//! Plans the cases with which a system tries the connections of its applications.
//!
//! The events of `verify PATH` try them, and so does the step `every application reaches Redis`. A
//! system with neither gets one such case for each Redis that an application uses. The case is no
//! guarantee: a report shows only its findings.

use super::{Case, Subject};
use cucumber::gherkin::{Step, StepType};
use redis_conformance_manifest::{Place, Roles, applications::AppConnection};
use redis_conformance_plan::spec::{Property, Scenario};
use std::{collections::BTreeSet, sync::Arc};

/// Takes the place of the guarantee's id. No Rule can have it, because a tag has no space.
const ID: &str = "the connections";
const NAME: &str = "the applications reach Redis";

impl Case {
    /// Returns the cases that try the connections of these systems. `planned` are the other cases
    /// of the run. Equal manifests are tried once.
    pub async fn for_connections(systems: &[Arc<Subject>], planned: &[Self]) -> Vec<Self> {
        let mut tried = BTreeSet::new();
        let mut with_events: Vec<&Arc<Subject>> = planned
            .iter()
            .filter(|case| case.tagged_event().is_some())
            .map(|case| &case.subject)
            .collect();
        with_events.dedup_by(|one, other| Arc::ptr_eq(one, other));
        for subject in with_events {
            if let Ok(set) = subject.manifests().await {
                tried.insert(set.hashes());
            }
        }

        let mut cases = Vec::new();
        for subject in systems {
            let Ok(set) = subject.manifests().await else { continue };
            if tried.insert(set.hashes()) {
                let indexes = redis_with_untried_connections(subject).await;
                cases.extend(indexes.into_iter().map(|index| connection_case(subject, index)));
            }
        }
        cases
    }

    /// Whether the case comes from [`Self::for_connections`].
    pub(crate) fn only_tries_connections(&self) -> bool {
        self.guarantee == ID
    }

    /// Returns the connections to the case's Redis that a run must try.
    pub(crate) async fn required_connections(&self) -> Vec<AppConnection> {
        let Ok((set, _)) = self.subject.needed().await else { return Vec::new() };
        let roles = Roles::of(&set);
        let Some(redis) = roles.redis.get(self.redis.unwrap_or(0)) else { return Vec::new() };
        let applications = self.subject.applications().await;
        applications.required_connections(redis).cloned().collect()
    }
}

/// Returns the index of each Redis that has a connection which no guarantee of the system tries.
async fn redis_with_untried_connections(subject: &Subject) -> Vec<usize> {
    let Ok((set, _)) = subject.needed().await else { return Vec::new() };
    let roles = Roles::of(&set);
    let applications = subject.applications().await;

    let mut seen = BTreeSet::new();
    let mut indexes = Vec::new();
    for (index, redis) in roles.redis.iter().enumerate() {
        let required: Vec<_> = applications.required_connections(redis).map(identity).collect();
        // The members of a set share their connections, and the run of one starts all of them.
        let is_member = redis.replicates || redis.is_cluster();
        if required.iter().any(|connection| !is_member || !seen.contains(connection)) {
            indexes.push(index);
        }
        seen.extend(required);
    }

    // The step is about one Redis. If its guarantee is exempt, so are the connections.
    if indexes.len() == 1 && has_step_for_connections(subject) { Vec::new() } else { indexes }
}

fn identity(connection: &AppConnection) -> (&[String], &str, &str) {
    (&connection.clients, &connection.setting, &connection.address)
}

fn has_step_for_connections(subject: &Subject) -> bool {
    let guarantees = subject.system.documents.iter().flat_map(|feature| &feature.guarantees);
    guarantees.flat_map(|guarantee| &guarantee.scenarios).any(|scenario| {
        let steps = &scenario.steps;
        let is_no_variant = steps.any_has(Property::TakesManifestsAsWritten)
            || steps.any_has(Property::DeploysOneRedis);
        is_no_variant && steps.any_has(Property::TriesConnections)
    })
}

fn connection_case(subject: &Arc<Subject>, redis: usize) -> Case {
    let step = |keyword: &str, ty: StepType, text: &str| {
        Step::builder().keyword(keyword.into()).ty(ty).value(text.into()).build()
    };
    let steps = vec![
        step("Given", StepType::Given, "Redis runs with only what it needs"),
        step("Then", StepType::Then, "every application reaches Redis"),
    ];
    let scenario = Scenario {
        name: NAME.into(),
        place: Place::default(),
        steps: steps.into(),
        tags: Vec::new(),
    };

    Case {
        subject: Arc::clone(subject),
        feature: String::new(),
        guarantee: ID.into(),
        promise: NAME.into(),
        scenario: Arc::new(scenario),
        redis: Some(redis),
        mutant: None,
        repetition: 1,
    }
}
