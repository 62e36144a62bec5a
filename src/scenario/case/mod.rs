//! What is tried and where: a scenario of a system, perhaps under a mutant, and the places where
//! such cases run; it runs no scenario.

mod demand;
mod estimate;
pub(crate) mod operators;
mod passwords;
mod sets;
mod sharing;
mod starts;
mod subject;
mod workloads;

use crate::{
    manifest::{Index, Object, Roles, roles::ContainerId},
    plan::{
        built_in::BuiltIn,
        mutants::Mutant,
        spec::{Property, Scenario},
    },
    report::evidence::slug,
    survival::{events::Needs, run::unmet_need},
    targets::{Target, TargetError, image::Replacement},
    verdicts::survival,
};
use async_trait::async_trait;
pub(crate) use demand::Demand;
pub(crate) use estimate::expected_time;
pub use sharing::{DISRUPTIVE, Places, SHARED, order};
pub(crate) use sharing::{PODS_OF_AN_EVENT, WAITS, order_on};
pub(crate) use starts::{FailedStart, StartKey};
use std::{path::Path, sync::Arc, time::Duration};
pub(crate) use subject::{Crash, FirstStart, OldManifests, Parts};
pub use subject::{Rendered, Subject, Variant};

/// The tag of scenarios which guarantee that the manifests start. A pod that does not start
/// violates them and blocks the others.
pub(crate) const DEPLOYS: &str = "deploys";
/// The tag of scenarios which guarantee that metrics can be scraped. An exporter that crashes
/// violates them.
pub(crate) const METRICS: &str = "metrics";
/// The tag of scenarios that try a guarantee in a further way. They form an ignored test.
pub(crate) const VARIANT: &str = "variant";

/// Gives cases the places where they run.
#[async_trait]
pub trait Provider: Send + Sync {
    /// Gets ready whatever all places share; called once, before the first.
    ///
    /// # Errors
    /// No case could run.
    async fn prepare(&self, _run: &str, _folder: &Path) -> anyhow::Result<()> {
        Ok(())
    }

    /// A fresh, empty place; `alone` where it may disturb all others.
    ///
    /// # Errors
    /// [`TargetError`] when there is none to be had.
    async fn start(&self, name: &str, alone: bool) -> Result<Arc<dyn Target>, TargetError>;

    /// Whether all places are on one cluster, so that a case that needs it for itself waits for all
    /// others.
    fn is_shared(&self) -> bool {
        false
    }

    /// Whether its cluster is deleted after the run, and may lose the nodes that no case needs.
    #[doc(hidden)]
    fn can_remove_nodes(&self) -> bool {
        false
    }

    /// Says that no case which is still to run needs more than a few nodes. It may be called before
    /// [`Self::prepare`].
    #[doc(hidden)]
    fn needs_few_nodes(&self) {}

    /// Installs an operator for the whole run, and waits until it runs. Returns a remark if it was
    /// left out.
    ///
    /// # Errors
    /// It does not start; the error has its log.
    async fn install_operator(&self, _objects: &[Object]) -> anyhow::Result<Option<String>> {
        anyhow::bail!("an operator needs a cluster")
    }

    /// The last lines of the operators that the run has installed.
    ///
    /// # Errors
    /// The cluster does not answer.
    async fn operator_log(&self) -> Result<Option<String>, TargetError> {
        Ok(None)
    }

    /// What anything may take for which no manifest and no document gives a time, such as a start
    /// beyond its probes.
    fn patience(&self) -> Duration {
        Duration::from_mins(1)
    }

    /// What the reader must know of the places as a whole.
    fn remarks(&self) -> Vec<String> {
        Vec::new()
    }

    /// The images for which a program of this machine ran.
    #[doc(hidden)]
    fn replacements(&self) -> Vec<Replacement> {
        Vec::new()
    }

    /// Takes back what all places shared; called once, after the last.
    ///
    /// # Errors
    /// Something stays: it is named.
    async fn finish(&self) -> anyhow::Result<()> {
        Ok(())
    }
}

/// One scenario of one system, perhaps under a mutant.
#[derive(Clone, Debug)]
pub struct Case {
    /// What is tried.
    pub subject: Arc<Subject>,
    /// The feature's name.
    pub feature: String,
    /// The guarantee's id.
    pub guarantee: String,
    /// The guarantee's sentence.
    pub promise: String,
    /// What is done.
    pub scenario: Arc<Scenario>,
    /// Which of several Redis of the set a generic feature speaks of.
    pub redis: Option<usize>,
    /// What is changed beforehand.
    pub mutant: Option<&'static Mutant>,
    /// From 1.
    pub repetition: usize,
}

impl Case {
    /// Every case of the subjects that `selected` takes, in the order of the features.
    pub fn of(
        subjects: &[Arc<Subject>],
        repeat: usize,
        selected: impl Fn(&str, &Scenario) -> bool,
    ) -> Vec<Self> {
        let mut cases = Vec::new();
        for subject in subjects {
            for document in &subject.system.documents {
                for guarantee in &document.guarantees {
                    for scenario in guarantee
                        .scenarios
                        .iter()
                        .filter(|scenario| selected(&guarantee.id, scenario))
                    {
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

    /// The same cases without events that Docker Compose does not know, where the set was made from
    /// its file.
    pub async fn known_to_compose(cases: Vec<Self>) -> Vec<Self> {
        let mut known = Vec::new();
        for case in cases {
            if case.tagged_event().is_none_or(|event| event.in_compose().is_some())
                || !case.subject.is_of_compose().await
            {
                known.push(case);
            }
        }
        known
    }

    /// The same cases, those of a generic feature once for each Redis where their set has several;
    /// the scenario's name then says which.
    ///
    /// A set that cannot be read keeps its cases: their first step reports why. No name keeps a
    /// password.
    pub async fn for_each_redis(cases: Vec<Self>) -> Vec<Self> {
        let mut all = Vec::new();
        for case in passwords::hide_in_names(cases).await {
            let names =
                if case.tests_one_redis() { case.subject.redis().await } else { Vec::new() };
            if names.len() < 2 {
                all.push(case);
                continue;
            }
            all.extend(names.into_iter().enumerate().map(|(index, name)| {
                let scenario = Scenario {
                    name: format!("{} — {name}", case.scenario.name),
                    ..case.scenario.as_ref().clone()
                };
                Self { redis: Some(index), scenario: Arc::new(scenario), ..case.clone() }
            }));
        }
        all
    }

    /// Whether the run of its event at another member of its set stands for it. From then on, that
    /// run answers for both.
    pub(crate) async fn is_represented(&self) -> bool {
        let Some((redis, event)) = self.redis.zip(self.tagged_event()) else { return false };
        let subject = &self.subject;
        let Ok((set, _)) = subject.needed().await else { return false };
        let applications = subject.applications().await;
        // The results of workers are listed beside those of the data of their own Redis.
        if subject.runs_applications() {
            return false;
        }

        let sets = subject.sets.get_or_init(|| {
            sets::Sets::of(&Index::of(&set), |redis| subject.config.usage(&applications, redis))
        });
        for remark in &sets.remarks {
            subject.remark(remark);
        }
        !sets.runs(redis, event)
    }

    /// The other members of its set for which it stands.
    pub(crate) fn represented(&self) -> Vec<ContainerId> {
        let (Some(sets), Some((redis, event))) =
            (self.subject.sets.get(), self.redis.zip(self.tagged_event()))
        else {
            return Vec::new();
        };
        sets.represented_by(redis, event)
    }

    /// The cases of [`Self::for_each_redis`] without those of these workloads. One always stays, so
    /// that there is a report.
    pub(crate) fn without_redis(mut cases: Vec<Self>, workloads: &[String]) -> Vec<Self> {
        let is_skipped = |case: &mut Self| {
            workloads.iter().any(|name| case.scenario.name.ends_with(&format!(" — {name}")))
        };
        let skipped: Vec<Self> = cases.extract_if(.., is_skipped).collect();
        if cases.is_empty() { skipped.into_iter().take(1).collect() } else { cases }
    }

    /// The same cases without the events that the manifests rule out, such as a failover of a
    /// single Redis.
    pub(crate) async fn applicable(cases: Vec<Self>) -> Vec<Self> {
        let mut applicable = Vec::new();
        for case in Self::known_to_compose(cases).await {
            if let Some(event) = case
                .tagged_event()
                .filter(|event| !matches!(event.spec().needs, Needs::Any | Needs::Request))
            {
                // The other events report why a set cannot be read.
                let Ok((set, _)) = case.subject.needed().await else { continue };
                let (roles, index) = (Roles::of(&set), case.redis.unwrap_or(0));
                let is_new =
                    |old: Rendered| old.is_ok_and(|old| old.counterpart(&set, index).is_none());
                if roles
                    .redis
                    .get(index)
                    .is_none_or(|redis| unmet_need(&roles, redis, event).is_some())
                    || event.spec().needs == Needs::Restore
                        && !case.subject.applications().await.restores(&roles.redis[index])
                    || event.spec().needs == Needs::OldManifests
                        && case.subject.old().await.is_none_or(is_new)
                {
                    continue;
                }
            }
            applicable.push(case);
        }
        applicable
    }

    /// Whether the scenario deploys one Redis with what it needs, and not the whole system.
    pub(crate) fn tests_one_redis(&self) -> bool {
        self.scenario.steps.have(Property::DeploysOneRedis)
    }

    /// Whether the first thing that the scenario does is to start Redis.
    pub(crate) fn begins_with_start(&self) -> bool {
        let first =
            self.scenario.steps.iter().find(|step| !Property::BeginsRecommendations.is_of(step));
        first.is_some_and(|step| Property::StartsRedis.is_of(step))
    }

    /// Whether the scenario starts the applications of its Redis.
    pub(crate) fn runs_applications(&self) -> bool {
        self.scenario.steps.have(Property::StartsApplications)
    }

    /// Whether it is a generic scenario about applications, and its Redis has none that may run.
    pub(crate) async fn lacks_workers(&self) -> bool {
        if !self.is_generic() || !self.runs_applications() {
            return false;
        }
        let workers = self.subject.workers().await;
        Roles::of(&workers.set)
            .redis
            .get(self.redis.unwrap_or(0))
            .is_none_or(|redis| workers.of(&redis.server.id.workload).next().is_none())
    }

    /// The events that its steps inject.
    pub(crate) fn injected(&self) -> impl Iterator<Item = survival::Event> {
        self.scenario.steps.arguments(Property::InjectsEvent).filter_map(|name| name.parse().ok())
    }

    /// The same, and those of which a step injects only the last fault.
    fn injected_at_least_in_part(&self) -> impl Iterator<Item = survival::Event> {
        self.injected().chain(
            self.scenario
                .steps
                .arguments(Property::InjectsEndOfEvent)
                .filter_map(|name| name.parse().ok()),
        )
    }

    /// Whether the scenario has that tag.
    #[must_use]
    pub fn is_tagged(&self, tag: &str) -> bool {
        self.scenario.tags.iter().any(|own| own == tag)
    }

    /// Whether the feature is for any manifest set, so that nothing is promised but by the
    /// manifests.
    #[must_use]
    pub fn is_generic(&self) -> bool {
        crate::verdicts::is_generic(&self.guarantee)
    }

    /// Whether the guarantee is of a document that comes with the program, and not of a user's own
    /// feature.
    pub(crate) fn is_built_in(&self) -> bool {
        self.built_in().is_some()
    }

    /// The built-in system whose guarantee this is.
    pub(crate) fn built_in(&self) -> Option<&'static BuiltIn> {
        self.subject
            .config
            .built_ins
            .find(&self.subject.system.name)
            .filter(|system| self.guarantee.starts_with(system.id_prefix))
    }

    /// What happens to Redis in the scenario, as its tags say.
    #[must_use]
    pub(crate) fn tagged_event(&self) -> Option<survival::Event> {
        self.scenario.tags.iter().find_map(|tag| tag.parse().ok()).filter(|_| self.is_generic())
    }

    /// Its event, or else its guarantee: the cases of one system that have the same make up one
    /// test, and stay in one shard.
    pub(crate) fn test_id(&self) -> &str {
        self.tagged_event().map_or(self.guarantee.as_str(), |event| event.name())
    }

    /// A short name for logs, namespaces and folders: letters, digits and hyphens.
    #[must_use]
    pub fn slug(&self) -> String {
        let mut words = vec![self.guarantee.clone()];
        words.extend(self.mutant.map(|mutant| mutant.name.to_owned()));
        words.push(self.scenario.name.clone());
        if self.repetition > 1 {
            words.push(self.repetition.to_string());
        }
        slug(&words.join("-").to_lowercase(), 80)
    }
}
