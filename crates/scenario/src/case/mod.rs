//! Defines the cases of a run and the environments in which they run; it runs no scenario.
//!
//! A [`Case`] is one Gherkin scenario of one system under test. Its [`Subject`] holds the system's
//! manifests, and a [`Provider`] creates the environment to which they are deployed.

mod connections;
mod demand;
mod estimate;
pub mod operators;
mod passwords;
mod sets;
mod sharing;
mod shown_use;
mod starts;
mod subject;
mod workloads;

use async_trait::async_trait;
pub use demand::NodeDemand;
pub use estimate::expected_time;
use redis_conformance_evidence::slug;
use redis_conformance_images::Replacement;
use redis_conformance_manifest::{Object, ObjectIndex, RemarkKind, Roles, roles::ContainerId};
use redis_conformance_observation::events::EventNeeds;
use redis_conformance_plan::{
    built_in::BuiltIn,
    mutants::Mutant,
    spec::{Property, Scenario},
};
use redis_conformance_survival::run::why_event_cannot_happen;
use redis_conformance_target::{Target, TargetError};
use redis_conformance_verdicts::survival;
pub(crate) use sharing::order_for_cluster;
pub use sharing::{DISRUPTIVE, Environments, SHARED, WAITS_TAG};
pub(crate) use starts::{FailedStart, StartKey};
use std::{path::Path, sync::Arc, time::Duration};
pub(crate) use subject::{ExporterCrash, FailedFirstStart, FirstStart, SubjectParts};
pub use subject::{OldManifests, Rendered, Subject, Variant};

/// The tag of scenarios which guarantee that the manifests start. If a pod does not start, these
/// scenarios count as violated, and all other scenarios as blocked.
pub const DEPLOYS_TAG: &str = "deploys";
/// The tag of scenarios which guarantee that metrics can be scraped. An exporter that crashes
/// violates them.
pub(crate) const METRICS_TAG: &str = "metrics";
/// The tag of scenarios that test a guarantee in an additional way. In a test program they form a
/// test that is marked as ignored.
pub const VARIANT_TAG: &str = "variant";

const MAX_SLUG_LENGTH: usize = 80;

/// Creates the environments in which cases run.
#[async_trait]
pub trait Provider: Send + Sync {
    /// Sets up everything that the environments share. Called once, before the first one starts.
    ///
    /// # Errors
    /// Fails if no case could run.
    async fn prepare(&self, _run: &str, _folder: &Path) -> anyhow::Result<()> {
        Ok(())
    }

    /// Creates a fresh, empty environment. `alone` is set if its case may disturb all others.
    ///
    /// # Errors
    /// [`TargetError`] if no environment can be created.
    async fn start(&self, name: &str, alone: bool) -> Result<Arc<dyn Target>, TargetError>;

    /// Whether all environments are on one cluster. If so, a case that needs the cluster for itself
    /// waits for all others.
    fn is_shared(&self) -> bool {
        false
    }

    /// Whether the cluster is deleted after the run, and may lose the nodes that no case needs.
    #[doc(hidden)]
    fn can_remove_nodes(&self) -> bool {
        false
    }

    /// Announces that no remaining case needs more than a few nodes. May be called before
    /// [`Self::prepare`].
    #[doc(hidden)]
    fn needs_few_nodes(&self) {}

    /// Announces objects that the cases will apply, so that [`Self::prepare`] can load their images.
    #[doc(hidden)]
    fn will_apply(&self, _objects: &[Object]) {}

    /// Installs an operator for the whole run, and waits until it runs. Returns a remark if the
    /// operator was left out.
    ///
    /// # Errors
    /// Fails if the operator does not start. The error includes its log.
    async fn install_operator(&self, _objects: &[Object]) -> anyhow::Result<Option<String>> {
        anyhow::bail!("an operator needs a cluster")
    }

    /// Returns the last log lines of the operators that the run has installed.
    ///
    /// # Errors
    /// Fails if the cluster does not answer.
    async fn operator_log(&self) -> Result<Option<String>, TargetError> {
        Ok(None)
    }

    /// Returns the timeout for anything that no manifest or feature gives a time for, such as the
    /// part of a start that its probes do not cover.
    fn patience(&self) -> Duration {
        Duration::from_mins(1)
    }

    /// Returns the remarks for the report that concern all environments.
    fn remarks(&self) -> Vec<String> {
        Vec::new()
    }

    /// Returns the images that were replaced by a program of this machine.
    #[doc(hidden)]
    fn replacements(&self) -> Vec<Replacement> {
        Vec::new()
    }

    /// Removes everything that the environments shared. Called once, after the last one has ended.
    ///
    /// # Errors
    /// Fails if something is left behind. The error names it.
    async fn finish(&self) -> anyhow::Result<()> {
        Ok(())
    }
}

/// One scenario of one system, perhaps under a mutant.
#[derive(Clone, Debug)]
pub struct Case {
    /// The system under test.
    pub subject: Arc<Subject>,
    /// The feature's name.
    pub feature: String,
    /// The guarantee's id.
    pub guarantee: String,
    /// The guarantee's sentence.
    pub promise: String,
    /// The scenario to run.
    pub scenario: Arc<Scenario>,
    /// The index of the Redis that a generic feature tests, if the manifests have several.
    pub redis: Option<usize>,
    /// The deliberate change that is made to the system before the scenario runs, if any.
    pub mutant: Option<&'static Mutant>,
    /// The number of the repetition, from 1.
    pub repetition: usize,
}

impl Case {
    /// Returns `repeat` cases for each scenario that `selected` accepts, in the order of the
    /// features. `selected` gets the guarantee's id and the scenario.
    pub fn of(
        subjects: &[Arc<Subject>],
        repeat: usize,
        selected: impl Fn(&str, &Scenario) -> bool,
    ) -> Vec<Self> {
        let mut cases = Vec::new();
        for subject in subjects {
            for document in &subject.system.documents {
                for guarantee in &document.guarantees {
                    for scenario in &guarantee.scenarios {
                        if !selected(&guarantee.id, scenario) {
                            continue;
                        }
                        cases.extend((1..=repeat).map(|repetition| Self {
                            subject: Arc::clone(subject),
                            feature: document.name.clone(),
                            guarantee: guarantee.id.clone(),
                            promise: guarantee.promise.clone(),
                            scenario: Arc::clone(scenario),
                            redis: None,
                            mutant: None,
                            repetition,
                        }));
                    }
                }
            }
        }
        cases
    }

    /// Drops the cases of Compose files whose event does not exist in Docker Compose.
    pub async fn known_to_compose(cases: Vec<Self>) -> Vec<Self> {
        let mut kept = Vec::new();
        for case in cases {
            let exists_in_compose =
                case.tagged_event().is_none_or(|event| event.in_compose().is_some());
            if exists_in_compose || !case.subject.is_of_compose().await {
                kept.push(case);
            }
        }
        kept
    }

    /// Repeats each case of a generic feature for each Redis, if its manifests have several. The
    /// name of the Redis is appended to the scenario's name.
    ///
    /// Cases whose manifests cannot be read are kept: their first step reports why. Passwords are
    /// removed from all names.
    pub async fn for_each_redis(cases: Vec<Self>) -> Vec<Self> {
        let mut expanded = Vec::new();
        for case in passwords::hide_in_names(cases).await {
            let redis_names =
                if case.tests_one_redis() { case.subject.redis().await } else { Vec::new() };
            // With a single Redis the case stays as it is, and its field `redis` stays `None`.
            if redis_names.len() < 2 {
                expanded.push(case);
                continue;
            }
            for (index, name) in redis_names.iter().enumerate() {
                expanded.push(case.copy_for_redis(index, name));
            }
        }
        expanded
    }

    fn copy_for_redis(&self, index: usize, name: &str) -> Self {
        let scenario = Scenario {
            name: format!("{} — {name}", self.scenario.name),
            ..self.scenario.as_ref().clone()
        };
        Self { redis: Some(index), scenario: Arc::new(scenario), ..self.clone() }
    }

    /// Tries to leave this case to another Redis of the same replication set (a master with its
    /// replicas, or the shards of a Cluster). Returns `true` if its event runs there, so that the
    /// case can be skipped. For example, of three shards that are configured alike, only the first
    /// has its pod deleted.
    ///
    /// That other Redis is called the representative. The first call chooses all representatives,
    /// and adds remarks about them to the report. From then on, their results count for the Redis
    /// servers that they represent.
    pub async fn try_leave_to_representative(&self) -> bool {
        let Some(redis) = self.redis else { return false };
        let Some(event) = self.tagged_event() else { return false };
        let subject = &self.subject;
        let Ok((set, _)) = subject.needed().await else { return false };
        let applications = subject.applications().await;

        // If the user's applications run, the report shows how each one behaved beside what
        // happened to the data of its Redis. So every Redis must be tested itself.
        if subject.runs_applications() {
            return false;
        }

        let representatives = subject.representatives.get_or_init(|| {
            sets::SetRepresentatives::choose(&ObjectIndex::new(&set), |redis| {
                subject.config.usage(&applications, redis)
            })
        });
        for remark in &representatives.remarks {
            subject.remark(RemarkKind::NotRestarted.remark(remark));
        }
        !representatives.runs_event_on(redis, event)
    }

    /// Returns the other Redis servers of the replication set for which the result of this case
    /// counts.
    pub(crate) fn represented_redis(&self) -> Vec<ContainerId> {
        match (self.subject.representatives.get(), self.redis, self.tagged_event()) {
            (Some(representatives), Some(redis), Some(event)) => {
                representatives.represented_by(redis, event)
            }
            _ => Vec::new(),
        }
    }

    /// Drops the cases that [`Self::for_each_redis`] made for these workloads. If that would drop
    /// every case, the first one stays, so that there is a report.
    pub async fn without_redis(all: Vec<Self>, workloads: &[String]) -> Vec<Self> {
        if workloads.is_empty() {
            return all;
        }

        let mut cases = Vec::new();
        let mut skipped = Vec::new();
        for case in all {
            match case.redis {
                Some(index) if workloads.contains(&case.subject.redis().await[index]) => {
                    skipped.push(case);
                }
                _ => cases.push(case),
            }
        }
        if cases.is_empty() { skipped.into_iter().take(1).collect() } else { cases }
    }

    /// Drops the cases whose event the manifests rule out, such as a failover of a single Redis.
    pub async fn retain_applicable(cases: Vec<Self>) -> Vec<Self> {
        let mut applicable = Vec::new();
        for case in Self::known_to_compose(cases).await {
            if case.is_applicable().await {
                applicable.push(case);
            }
        }
        applicable
    }

    /// Whether the manifests have what the event of this case needs.
    async fn is_applicable(&self) -> bool {
        let Some(event) = self.tagged_event() else { return true };
        let needs = event.spec().needs;
        if matches!(needs, EventNeeds::Any | EventNeeds::Request) {
            return true;
        }

        // If the manifests cannot be read, this case is dropped. The error is not lost: the cases
        // that were kept just above report it.
        let Ok((set, _)) = self.subject.needed().await else { return false };
        let roles = Roles::of(&set);
        let redis_index = self.redis.unwrap_or(0);
        let Some(redis) = roles.redis.get(redis_index) else { return false };
        if why_event_cannot_happen(&roles, redis, event).is_some() {
            return false;
        }

        match needs {
            EventNeeds::Restore => self.subject.applications().await.restores(redis),
            EventNeeds::OldManifests => match self.subject.old_manifests().await {
                // A Redis that the new manifests add has nothing to be upgraded from.
                Some(Ok(old_set)) => old_set.counterpart(&set, redis_index).is_some(),
                // The old manifests cannot be read. Keep the case, so that it reports the error.
                Some(Err(_)) => true,
                // The user named no old manifests.
                None => false,
            },
            _ => true,
        }
    }

    /// Whether the scenario deploys one Redis with its dependencies, and not the whole system.
    pub(crate) fn tests_one_redis(&self) -> bool {
        self.scenario.steps.any_has(Property::DeploysOneRedis)
    }

    /// Whether the first thing that the scenario does is to start Redis. A step that only turns
    /// later failures into warnings (`BeginsRecommendations`) does nothing itself, and is skipped.
    pub(crate) fn begins_with_start(&self) -> bool {
        let first_step = self
            .scenario
            .steps
            .iter()
            .find(|step| !Property::BeginsRecommendations.applies_to(step));
        first_step.is_some_and(|step| Property::StartsRedis.applies_to(step))
    }

    /// Whether the scenario starts the applications of its Redis.
    pub fn runs_applications(&self) -> bool {
        self.scenario.steps.any_has(Property::StartsApplications)
    }

    /// Whether this is a generic scenario about applications, and the user allows none of the
    /// applications of its Redis to run.
    pub async fn lacks_allowed_applications(&self) -> bool {
        if !self.is_generic() || !self.runs_applications() {
            return false;
        }

        // The workers are the applications that the user allows to run.
        let workers = self.subject.workers().await;
        let roles = Roles::of(&workers.set);
        let Some(redis) = roles.redis.get(self.redis.unwrap_or(0)) else { return true };
        workers.using_redis(&redis.server.id.workload).next().is_none()
    }

    /// Returns the events that the steps inject.
    pub(crate) fn injected_events(&self) -> impl Iterator<Item = survival::Event> {
        self.events_in_steps(Property::InjectsEvent)
    }

    /// Like [`Self::injected_events`], but also includes an event of several faults if a step
    /// injects only its last fault.
    pub(crate) fn injected_at_least_in_part(&self) -> impl Iterator<Item = survival::Event> {
        self.injected_events().chain(self.events_in_steps(Property::InjectsEndOfEvent))
    }

    fn events_in_steps(&self, property: Property) -> impl Iterator<Item = survival::Event> {
        self.scenario.steps.arguments(property).filter_map(|name| name.parse().ok())
    }

    /// Whether the scenario has this tag.
    #[must_use]
    pub fn is_tagged(&self, tag: &str) -> bool {
        self.scenario.tags.iter().any(|candidate| candidate == tag)
    }

    /// Whether the scenario belongs to a generic feature. Such a feature applies to any manifests,
    /// so the manifests alone decide what is guaranteed.
    #[must_use]
    pub fn is_generic(&self) -> bool {
        self.subject.system.is_generic
    }

    /// Whether the guarantee comes with the program, and not from a user's own feature.
    pub fn is_built_in(&self) -> bool {
        self.built_in().is_some()
    }

    /// Returns the built-in system that the guarantee belongs to, if any.
    pub(crate) fn built_in(&self) -> Option<&'static BuiltIn> {
        self.subject
            .config
            .built_ins
            .find(&self.subject.system.name)
            .filter(|system| self.guarantee.starts_with(system.id_prefix))
    }

    /// Returns the event that the tags of a generic scenario name. `None` for other scenarios.
    #[must_use]
    pub fn tagged_event(&self) -> Option<survival::Event> {
        if !self.is_generic() {
            return None;
        }
        self.scenario.tags.iter().find_map(|tag| tag.parse().ok())
    }

    /// Whether a tag of the scenario names this event.
    pub(crate) fn is_about(&self, event: survival::Event) -> bool {
        self.scenario.tags.iter().any(|tag| tag.parse().ok() == Some(event))
    }

    /// Returns the name of the event, or else the guarantee's id. The cases of one system with the
    /// same id make up one test. If a run is split over several machines, they stay together.
    pub fn test_id(&self) -> &str {
        self.tagged_event().map_or(self.guarantee.as_str(), |event| event.name())
    }

    /// Returns a short name for logs, namespaces and folders: letters, digits and hyphens.
    #[must_use]
    pub fn slug(&self) -> String {
        let mut words = vec![self.guarantee.clone()];
        if let Some(mutant) = self.mutant {
            words.push(mutant.name.to_owned());
        }
        words.push(self.scenario.name.clone());
        if self.repetition > 1 {
            words.push(self.repetition.to_string());
        }
        slug(&words.join("-").to_lowercase(), MAX_SLUG_LENGTH)
    }
}
