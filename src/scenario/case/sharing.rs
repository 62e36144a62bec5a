//! Where cases run: each in a place of its own, and those that disturb nobody in one together; what
//! they do there is not known here.

use super::{Case, Provider, expected_time};
use crate::{
    manifest::Object,
    plan::spec::Property,
    survival::{events::Replacement, run::SharedInterventions},
    targets::{Applied, Manner, Target, TargetError},
};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};
use tokio::sync::OnceCell;

/// The tag of scenarios that disturb everything that runs on the same cluster: the loss of a node,
/// another default class.
pub const DISRUPTIVE: &str = "disruptive";
/// The tag of scenarios that change nothing of the deployment they look at, keys and tenants of
/// their own apart, so that one serves them all.
pub const SHARED: &str = "shared";
/// The tag of scenarios that spend their time waiting for what fields and defaults impose: they
/// take no work from others, and begin beside them.
pub(crate) const WAITS: &str = "waits";
/// So many pods of an event count as one: without applications and exporters, they mostly wait for
/// their probes.
pub(crate) const PODS_OF_AN_EVENT: usize = 3;

impl Case {
    /// What its scenario may do, as its tags and its steps say.
    #[must_use]
    pub fn manner(&self) -> Manner {
        let has_disturbing_step = self.scenario.steps.have(Property::DisturbsCluster);
        if self.is_tagged(DISRUPTIVE)
            || has_disturbing_step
            || self.injected_at_least_in_part().any(|event| event.spec().disruptive)
        {
            Manner::Disturbs
        } else if self.is_tagged(SHARED) {
            Manner::Looks
        } else {
            Manner::Changes
        }
    }
}

/// What cases must have in common to share a place: the manifests, what changes them, and which of
/// several runs it is.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Deployment {
    system: String,
    mutant: Option<(&'static str, &'static str)>,
    repetition: usize,
}

impl Deployment {
    /// `None` for a case that has a place of its own.
    pub(super) fn of(case: &Case) -> Option<Self> {
        let mutant = case.mutant.map(|mutant| (mutant.guarantee, mutant.name));
        (case.manner() == Manner::Looks).then(|| Self {
            system: case.subject.system.name.clone(),
            mutant,
            repetition: case.repetition,
        })
    }
}

/// What was applied, and what that came to, once a case has done it.
type AppliedOnce = OnceCell<(Vec<Object>, Applied)>;

/// A place that several cases share.
#[derive(Default)]
struct Common {
    /// Cases that have not given it back, begun or not.
    users: usize,
    target: Arc<OnceCell<Arc<dyn Target>>>,
    applied: Arc<AppliedOnce>,
    interventions: SharedInterventions,
}

/// The places of a run.
pub struct Places {
    provider: Arc<dyn Provider>,
    common: Mutex<BTreeMap<Deployment, Common>>,
    /// Cases that have a cluster for themselves and have not given it back, begun or not.
    disturbing: AtomicUsize,
}

impl Places {
    /// Places for these cases; each case gives back once, whether it has taken any or not.
    #[must_use]
    pub fn of(provider: Arc<dyn Provider>, cases: &[Case]) -> Self {
        let mut common: BTreeMap<Deployment, Common> = BTreeMap::new();
        for deployment in cases.iter().filter_map(Deployment::of) {
            common.entry(deployment).or_default().users += 1;
        }
        let disturbing = cases.iter().filter(|case| case.manner() == Manner::Disturbs).count();
        Self { provider, common: Mutex::new(common), disturbing: AtomicUsize::new(disturbing) }
    }

    /// Whether a case that keeps its place keeps others waiting: on a cluster that all share, some
    /// wait until nobody else has a place.
    pub fn are_waited_for(&self) -> bool {
        self.provider.is_shared() && self.disturbing.load(Ordering::Relaxed) > 0
    }

    /// What anything may take there for which nobody gives a time.
    #[must_use]
    pub fn patience(&self) -> Duration {
        self.provider.patience()
    }

    /// Where a case runs.
    ///
    /// # Errors
    /// [`TargetError`] when there is no place to be had.
    pub async fn take(&self, case: &Case) -> Result<Arc<dyn Target>, TargetError> {
        let Some(deployment) = Deployment::of(case) else {
            return self.provider.start(&case.slug(), case.manner() == Manner::Disturbs).await;
        };
        let cell = self.common().get(&deployment).map(|common| Arc::clone(&common.target));
        let cell = cell.ok_or_else(|| {
            TargetError::Missing(format!("place of {}, which was given back", case.slug()))
        })?;
        let name = case.slug();
        cell.get_or_try_init(|| self.provider.start(&name, false)).await.cloned()
    }

    /// What was applied in a place that the case shares, and what that came to: the first case
    /// applies it for all, since to apply it again would undo what others have started there since.
    /// `None` for a case that has a place of its own.
    pub fn applied(&self, case: &Case) -> Option<Arc<AppliedOnce>> {
        let deployment = Deployment::of(case)?;
        self.common().get(&deployment).map(|common| Arc::clone(&common.applied))
    }

    /// The record of what is done to start the deployment of a case. Cases that share a place get
    /// the same one.
    pub(crate) fn interventions(&self, case: &Case) -> SharedInterventions {
        let Some(deployment) = Deployment::of(case) else { return Arc::default() };
        self.common()
            .get(&deployment)
            .map(|common| Arc::clone(&common.interventions))
            .unwrap_or_default()
    }

    /// The case needs its place no more: what is its own goes down, what it shares when it was the
    /// last.
    ///
    /// # Errors
    /// Something of it stays.
    pub async fn give_back(
        &self,
        case: &Case,
        target: Option<Arc<dyn Target>>,
    ) -> Result<(), TargetError> {
        if case.manner() == Manner::Disturbs {
            self.disturbing.fetch_sub(1, Ordering::Relaxed);
        }
        let target = match Deployment::of(case) {
            None => target,
            Some(deployment) => self.left_by_the_last(&deployment),
        };
        match target {
            None => Ok(()),
            Some(target) => target.down().await,
        }
    }

    fn left_by_the_last(&self, deployment: &Deployment) -> Option<Arc<dyn Target>> {
        let mut all = self.common();
        let common = all.get_mut(deployment)?;
        common.users -= 1;
        if common.users > 0 {
            return None;
        }
        all.remove(deployment)?.target.get().cloned()
    }

    fn common(&self) -> MutexGuard<'_, BTreeMap<Deployment, Common>> {
        self.common.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The order in which cases begin, by their index, each with how much of a machine it takes.
///
/// Those that only read the files report first. Those that need a cluster for themselves follow,
/// while there is nobody to wait for; then the long ones; those that share a place follow each
/// other, so that nobody who waits for them keeps them from coming to an end. Of the others those
/// that deploy more and take longer come first: a case that begins late ends late.
pub async fn order(cases: &[Case]) -> Vec<(usize, usize)> {
    order_on(cases, false).await
}

/// The same. If the cluster can `remove_nodes`, the cases that need all of them come before those
/// that do not.
pub(crate) async fn order_on(cases: &[Case], remove_nodes: bool) -> Vec<(usize, usize)> {
    let mut keyed = Vec::with_capacity(cases.len());
    for (index, case) in cases.iter().enumerate() {
        let weight = case.subject.weight().await;
        let weight =
            if case.tests_one_redis() { weight.div_ceil(PODS_OF_AN_EVENT) } else { weight };
        let deployment = Deployment::of(case);
        let rank = match &deployment {
            Some(_) => 2,
            None if case.manner() == Manner::Disturbs => 0,
            // A rollout waits for the probes of one pod after the other.
            None if case.is_tagged("long")
                || case
                    .injected()
                    .any(|event| event.traits().replacement == Some(Replacement::ByStrategy)) =>
            {
                1
            }
            None => 3,
        };
        let stage = match rank {
            3 if case.reads_only_files() => 0,
            // A shared place would keep a later case waiting that needs the cluster for itself.
            2 => 2,
            _ => 1 + u8::from(!remove_nodes || case.is_small().await),
        };
        // Events keep the order of their table.
        let time = if case.is_generic() { Duration::ZERO } else { expected_time(case).await };
        keyed.push(((stage, rank, Reverse(weight), deployment, Reverse(time)), (index, weight)));
    }
    keyed.sort();
    let mut order: Vec<(usize, usize)> = keyed.into_iter().map(|(_, case)| case).collect();
    let mut deployed = BTreeSet::new();
    for (index, weight) in &mut order {
        let case = &cases[*index];
        if case.is_tagged(WAITS) {
            *weight = 0;
        } else if Deployment::of(case).is_some_and(|own| !deployed.insert(own)) {
            // A case that shares a deployment takes nearly nothing.
            *weight = 1;
        }
    }
    order
}

#[cfg(test)]
impl Case {
    /// The same with these steps, each with its keyword.
    pub(crate) fn with_steps(self, steps: &[&str]) -> Self {
        use cucumber::gherkin::{Step, StepType};
        let step = |line: &&str| {
            let (keyword, text) = line.split_once(' ').expect("a keyword and a text");
            let ty = match keyword {
                "Given" => StepType::Given,
                "When" => StepType::When,
                _ => StepType::Then,
            };
            Step::builder().keyword(format!("{keyword} ")).ty(ty).value(text.into()).build()
        };
        let scenario = crate::plan::spec::Scenario {
            steps: steps.iter().map(step).collect(),
            ..self.scenario.as_ref().clone()
        };
        Self { scenario: Arc::new(scenario), ..self }
    }

    /// A case for tests, of a scenario without steps.
    pub(crate) fn sample(scenario: &str, tags: &[&str]) -> Self {
        use crate::{
            manifest::Place,
            plan::spec::{Scenario, System},
            scenario::case::Subject,
        };
        let system = System {
            name: "shop".into(),
            documents: Vec::new(),
            tree: "k8s".into(),
            manifests: "k8s".into(),
        };
        let tags = tags.iter().map(|tag| (*tag).to_owned()).collect();
        Self {
            subject: Subject::new(system),
            feature: "A document".into(),
            guarantee: "A-1".into(),
            promise: "A promise".into(),
            scenario: Arc::new(Scenario {
                name: scenario.into(),
                place: Place::default(),
                steps: Vec::new().into(),
                tags,
            }),
            redis: None,
            mutant: None,
            repetition: 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{plan::spec::System, scenario::case::Subject, targets::fake::Fake};
    use async_trait::async_trait;

    /// Counts what it gives.
    #[derive(Default)]
    struct Counting {
        given: Mutex<Vec<Arc<Fake>>>,
    }

    #[async_trait]
    impl Provider for Counting {
        async fn start(&self, _name: &str, _alone: bool) -> Result<Arc<dyn Target>, TargetError> {
            let target = Arc::new(Fake::default());
            self.given.lock().expect("free").push(Arc::clone(&target));
            Ok(target)
        }
    }

    impl Counting {
        fn downs(&self) -> Vec<usize> {
            self.given
                .lock()
                .expect("free")
                .iter()
                .map(|target| target.downs.load(Ordering::Relaxed))
                .collect()
        }
    }

    fn case(name: &str, repetition: usize, tags: &[&str]) -> Case {
        Case { repetition, ..Case::sample(name, tags).with_steps(&["Given Redis runs"]) }
    }

    #[rstest::rstest]
    #[case("When 'node-lost' happens to it", Manner::Disturbs)]
    #[case("When the last fault of 'node-lost' happens to it", Manner::Disturbs)]
    #[case("When a default storage class is set", Manner::Disturbs)]
    #[case("When the last fault of 'pod-deleted' happens to it", Manner::Changes)]
    fn a_step_that_disturbs_the_cluster_needs_no_tag(#[case] step: &str, #[case] expected: Manner) {
        assert_eq!(Case::sample("a", &[]).with_steps(&[step]).manner(), expected);
    }

    #[tokio::test]
    async fn who_only_looks_shares_a_place_which_goes_with_the_last() {
        let cases = [
            case("a", 1, &["shared"]),
            case("b", 1, &["shared"]),
            case("c", 1, &[]),
            case("a", 2, &["shared"]),
        ];
        let provider = Arc::new(Counting::default());
        let places = Places::of(provider.clone(), &cases);
        let mut taken = Vec::new();
        for case in &cases {
            taken.push(places.take(case).await.expect("a place"));
        }
        assert_eq!(
            provider.downs(),
            [0, 0, 0],
            "one for two cases, and one for each of the others"
        );
        let [Some(a), Some(b), None, Some(again)] =
            [0, 1, 2, 3].map(|index: usize| places.applied(&cases[index]))
        else {
            panic!("those that share a place apply once, and the other by itself")
        };
        assert!(Arc::ptr_eq(&a, &b) && !Arc::ptr_eq(&a, &again));
        let give = |index: usize| places.give_back(&cases[index], Some(Arc::clone(&taken[index])));
        give(0).await.expect("back");
        assert_eq!(provider.downs(), [0, 0, 0], "somebody is looking still");
        give(2).await.expect("back");
        give(1).await.expect("back");
        assert_eq!(provider.downs(), [1, 1, 0]);
        give(3).await.expect("back");
        assert_eq!(provider.downs(), [1, 1, 1]);
    }

    #[tokio::test]
    async fn who_was_never_begun_holds_nothing_up() {
        let cases = [case("a", 1, &["shared"]), case("b", 1, &["shared"])];
        let provider = Arc::new(Counting::default());
        let places = Places::of(provider.clone(), &cases);
        let taken = places.take(&cases[0]).await.expect("a place");
        places.give_back(&cases[1], None).await.expect("back");
        places.give_back(&cases[0], Some(taken)).await.expect("back");
        assert_eq!(provider.downs(), [1]);
    }

    #[tokio::test]
    async fn who_needs_the_cluster_comes_first_and_who_shares_follows_each_other() {
        let tags: [&[&str]; 7] =
            [&[], &["shared"], &["long"], &["shared"], &[], &["long", "disruptive"], &["shared"]];
        let repetitions = [1, 1, 1, 2, 1, 1, 1];
        let cases: Vec<Case> = tags
            .iter()
            .zip(repetitions)
            .map(|(tags, repetition)| case("a", repetition, tags))
            .collect();
        let order: Vec<usize> = order(&cases).await.into_iter().map(|(index, _)| index).collect();
        assert_eq!(order, [5, 2, 1, 6, 3, 0, 4]);
    }

    #[tokio::test]
    async fn who_deploys_more_comes_first_and_who_joins_takes_little() {
        let folder = tempfile::tempdir().expect("a folder");
        let manifests = folder.path().join("redis.yaml");
        let three = "apiVersion: apps/v1
kind: StatefulSet
metadata: { name: redis }
spec:
  replicas: 3
  selector: { matchLabels: { app: redis } }
  template:
    metadata: { labels: { app: redis } }
    spec: { containers: [{ name: redis, image: 'redis:7' }] }
";
        std::fs::write(&manifests, three).expect("written");
        let heavy = |tags: &[&str]| {
            let case = case("a", 1, tags);
            let system = System {
                name: "cache".into(),
                manifests: manifests.clone(),
                ..case.subject.system.clone()
            };
            Case { subject: Subject::new(system), ..case }
        };
        let cases = [
            case("a", 1, &[]),
            heavy(&[]),
            heavy(&["shared"]),
            heavy(&["shared"]),
            heavy(&["long", "waits"]),
        ];
        assert_eq!(order(&cases).await, [(4, 0), (2, 3), (3, 1), (1, 3), (0, 1)]);

        let steps: [&[&str]; 5] = [
            &["Given Redis runs"],
            &["Given Redis runs", "When Redis is killed"],
            &["When the whole cluster is stopped and started"],
            &["Given a cluster with 5 nodes"],
            &["Given the manifests", "Then its image is \"redis:7\""],
        ];
        let cases = steps.map(|steps| heavy(&[]).with_steps(steps));
        assert_eq!(order_on(&cases, true).await, [4, 3, 2, 1, 0].map(|index| (index, 3)));
        assert_eq!(order_on(&cases, false).await, [4, 2, 1, 0, 3].map(|index| (index, 3)));
    }
}
