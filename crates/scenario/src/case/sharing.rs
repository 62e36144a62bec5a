//! Assigns environments to cases, and decides the order in which the cases begin. A case's
//! environment, a [`Target`], is where its manifests are deployed: a cluster, or namespaces on a
//! shared cluster.
//!
//! Most cases get an environment of their own ([`Manner::Changes`]). Cases tagged `@shared` do not
//! change their deployment ([`Manner::Looks`]), so they use one together; it is removed when the
//! last of them ends. A disruptive case needs the cluster for itself ([`Manner::Disturbs`]).

use super::{Case, Provider, expected_time};
use redis_conformance_manifest::Object;
use redis_conformance_plan::spec::Property;
use redis_conformance_survival::run::SharedInterventions;
use redis_conformance_target::{Applied, Manner, Target, TargetError};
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

/// The tag of scenarios that disturb everything on the same cluster, for example by stopping a node
/// or by changing the default storage class.
pub const DISRUPTIVE: &str = "disruptive";
/// The tag of scenarios that can share one deployment, because they change only their own keys and
/// tenants.
pub const SHARED: &str = "shared";
/// The tag of scenarios that mostly wait for delays that the manifests or their defaults impose.
/// They put no load on the machine, so they run beside the others.
pub const WAITS_TAG: &str = "waits";
/// The pods of a scenario that injects an event, such as a failover, are divided by this number
/// when the load on the machine is counted: six such pods count as two. They run without
/// applications and exporters, and mostly wait for their probes.
pub(super) const EVENT_PODS_PER_JOB: usize = 3;

impl Case {
    /// Returns how much the scenario may change, according to its tags and its steps.
    #[must_use]
    pub fn manner(&self) -> Manner {
        let disturbs_cluster = self.is_tagged(DISRUPTIVE)
            || self.scenario.steps.any_has(Property::DisturbsCluster)
            || self.injected_at_least_in_part().any(|event| event.spec().disrupts_nodes);

        if disturbs_cluster {
            Manner::Disturbs
        } else if self.is_tagged(SHARED) {
            Manner::Looks
        } else {
            Manner::Changes
        }
    }
}

/// Cases with the same key share an environment.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SharingKey {
    system: String,
    /// The guarantee and the name of the mutant, if the case has one. A mutant is a deliberate
    /// change to the system, so its deployment differs from that of the other cases.
    mutant: Option<(&'static str, &'static str)>,
    repetition: usize,
}

impl SharingKey {
    /// Returns `None` for a case that has an environment of its own.
    pub(super) fn for_case(case: &Case) -> Option<Self> {
        if case.manner() != Manner::Looks {
            return None;
        }
        Some(Self {
            system: case.subject.system.name.clone(),
            mutant: case.mutant.map(|mutant| (mutant.guarantee, mutant.name)),
            repetition: case.repetition,
        })
    }
}

/// The objects that were applied in a shared environment, and the result of applying them. The
/// first case that applies them fills the cell.
type AppliedOnce = OnceCell<(Vec<Object>, Applied)>;

/// An environment that several cases share.
#[derive(Default)]
struct SharedEnvironment {
    /// The number of cases that have not given the environment back, including those that have not
    /// begun.
    users: usize,
    target: Arc<OnceCell<Arc<dyn Target>>>,
    applied: Arc<AppliedOnce>,
    interventions: SharedInterventions,
}

/// The environments of a run.
pub struct Environments {
    provider: Arc<dyn Provider>,
    shared: Mutex<BTreeMap<SharingKey, SharedEnvironment>>,
    /// The number of unfinished cases that need the cluster for themselves, including those that
    /// have not begun.
    disruptive_cases: AtomicUsize,
}

impl Environments {
    /// Plans the environments for these cases. Call [`Self::give_back`] once for each case, even if
    /// it has not taken an environment.
    #[must_use]
    pub fn of(provider: Arc<dyn Provider>, cases: &[Case]) -> Self {
        let mut shared: BTreeMap<SharingKey, SharedEnvironment> = BTreeMap::new();
        for key in cases.iter().filter_map(SharingKey::for_case) {
            shared.entry(key).or_default().users += 1;
        }

        let disruptive = cases.iter().filter(|case| case.manner() == Manner::Disturbs).count();
        Self {
            provider,
            shared: Mutex::new(shared),
            disruptive_cases: AtomicUsize::new(disruptive),
        }
    }

    /// Whether keeping an environment would block other cases. On a shared cluster, a disruptive
    /// case waits until no other environment exists.
    pub fn are_waited_for(&self) -> bool {
        self.provider.is_shared() && self.disruptive_cases.load(Ordering::Relaxed) > 0
    }

    /// Returns the timeout for anything that no manifest or feature gives a time for.
    #[must_use]
    pub fn patience(&self) -> Duration {
        self.provider.patience()
    }

    /// Returns the environment of a case, and starts it if it does not exist yet.
    ///
    /// # Errors
    /// [`TargetError`] if the environment cannot be created, or was already given back.
    pub async fn take(&self, case: &Case) -> Result<Arc<dyn Target>, TargetError> {
        let name = case.slug();
        let Some(key) = SharingKey::for_case(case) else {
            let needs_cluster_alone = case.manner() == Manner::Disturbs;
            return self.provider.start(&name, needs_cluster_alone).await;
        };

        let shared_target = self.lock_shared().get(&key).map(|shared| Arc::clone(&shared.target));
        let Some(shared_target) = shared_target else {
            return Err(TargetError::Missing(format!("place of {name}, which was given back")));
        };
        let needs_cluster_alone = false;
        shared_target
            .get_or_try_init(|| self.provider.start(&name, needs_cluster_alone))
            .await
            .cloned()
    }

    /// Returns the cell for the objects that were applied in the case's shared environment. `None`
    /// for a case that has an environment of its own.
    ///
    /// The first case applies the objects for all. Applying them again would undo what other cases
    /// have started since.
    pub fn applied(&self, case: &Case) -> Option<Arc<AppliedOnce>> {
        let key = SharingKey::for_case(case)?;
        self.lock_shared().get(&key).map(|shared| Arc::clone(&shared.applied))
    }

    /// Returns the record of the actions that the run had to take before the deployment of a case
    /// started. Cases that share an environment get the same record, and any other case gets a new,
    /// empty one.
    pub(crate) fn interventions(&self, case: &Case) -> SharedInterventions {
        let Some(key) = SharingKey::for_case(case) else { return Arc::default() };
        self.lock_shared().get(&key).map_or_default(|shared| Arc::clone(&shared.interventions))
    }

    /// Releases the environment of a case. It is removed unless other cases still share it.
    /// `target` is what [`Self::take`] returned, or `None` if the case took no environment.
    ///
    /// # Errors
    /// Fails if a part of the environment is left behind.
    pub async fn give_back(
        &self,
        case: &Case,
        target: Option<Arc<dyn Target>>,
    ) -> Result<(), TargetError> {
        if case.manner() == Manner::Disturbs {
            self.disruptive_cases.fetch_sub(1, Ordering::Relaxed);
        }

        let unused_target = match SharingKey::for_case(case) {
            None => target,
            Some(key) => self.release_shared(&key),
        };
        match unused_target {
            None => Ok(()),
            Some(target) => target.down().await,
        }
    }

    /// Counts one user less. Returns the target if it was started and this was its last user.
    fn release_shared(&self, key: &SharingKey) -> Option<Arc<dyn Target>> {
        let mut environments = self.lock_shared();
        let environment = environments.get_mut(key)?;
        environment.users -= 1;
        if environment.users > 0 {
            return None;
        }
        environments.remove(key)?.target.get().cloned()
    }

    fn lock_shared(&self) -> MutexGuard<'_, BTreeMap<SharingKey, SharedEnvironment>> {
        self.shared.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the order in which the cases begin, as pairs of a case's index and its weight. The
/// weight is the load that the case puts on the machine, in pods.
///
/// 1. Cases that only read the files, so that they report first.
/// 2. Cases that need the cluster for themselves, while there is no other case to wait for.
/// 3. Long cases.
/// 4. Cases that share an environment, in one unbroken sequence. A disruptive case between them
///    would wait for their environment to end, and the remaining ones would wait behind it.
/// 5. The rest. Those that deploy more and take longer come first: a late start means a late end.
///
/// If the cluster can remove nodes during the run, the cases that need all nodes come before those
/// that fit on a few.
pub(crate) async fn order_for_cluster(
    cases: &[Case],
    can_remove_nodes: bool,
) -> Vec<(usize, usize)> {
    let mut keys = Vec::with_capacity(cases.len());
    for (index, case) in cases.iter().enumerate() {
        keys.push(CaseOrderKey::new(index, case, can_remove_nodes).await);
    }
    keys.sort();

    let mut order = Vec::with_capacity(keys.len());
    let mut started_environments = BTreeSet::new();
    for key in keys {
        let Reverse(mut weight) = key.weight;
        if cases[key.index].is_tagged(WAITS_TAG) {
            weight = 0;
        } else if let Some(sharing_key) = key.sharing_key {
            let is_first_user = started_environments.insert(sharing_key);
            if !is_first_user {
                // A case that joins an existing deployment adds almost no load.
                weight = 1;
            }
        }
        order.push((key.index, weight));
    }
    order
}

/// Sorts cases by these fields, from first to last.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CaseOrderKey {
    phase: CasePhase,
    group: CaseGroup,
    weight: Reverse<usize>,
    sharing_key: Option<SharingKey>,
    expected_time: Reverse<Duration>,
    index: usize,
}

/// The phases of a run, in their order.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum CasePhase {
    ReadsOnlyFiles,
    /// Cases that need all nodes. Used only if nodes can be removed afterwards.
    NeedsAllNodes,
    Main,
}

/// The groups of cases within a phase, in their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum CaseGroup {
    Disruptive,
    Long,
    Shared,
    Other,
}

impl CaseOrderKey {
    async fn new(index: usize, case: &Case, can_remove_nodes: bool) -> Self {
        let server_pods = case.subject.weight().await;
        let weight = if case.tests_one_redis() {
            server_pods.div_ceil(EVENT_PODS_PER_JOB)
        } else {
            server_pods
        };

        let group = match case.manner() {
            Manner::Looks => CaseGroup::Shared,
            Manner::Disturbs => CaseGroup::Disruptive,
            // A rollout takes long, because it waits for the probes of one pod after the other.
            Manner::Changes if case.is_tagged("long") || case.rollout_count() > 0 => {
                CaseGroup::Long
            }
            Manner::Changes => CaseGroup::Other,
        };

        let phase = if group == CaseGroup::Other && case.reads_only_files() {
            CasePhase::ReadsOnlyFiles
        } else if group == CaseGroup::Shared {
            // The cases of one shared environment all stay in the main phase. If one of them began
            // earlier, its environment would still exist when the disruptive cases of the main
            // phase wait for an empty cluster.
            CasePhase::Main
        } else if can_remove_nodes && !case.is_small().await {
            CasePhase::NeedsAllNodes
        } else {
            CasePhase::Main
        };

        // The generic scenarios inject one event each, and must keep the order in which the events
        // are listed. With equal times, `index` decides among them.
        let time = if case.is_generic() { Duration::ZERO } else { expected_time(case).await };

        Self {
            phase,
            group,
            weight: Reverse(weight),
            sharing_key: SharingKey::for_case(case),
            expected_time: Reverse(time),
            index,
        }
    }
}

// The tests of higher crates use this too.
impl Case {
    /// Returns the case with these steps. Each begins with its keyword.
    #[cfg(test)]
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
        let scenario = redis_conformance_plan::spec::Scenario {
            steps: steps.iter().map(step).collect(),
            ..self.scenario.as_ref().clone()
        };
        Self { scenario: Arc::new(scenario), ..self }
    }

    /// A case for tests, of a scenario without steps.
    pub fn sample(scenario: &str, tags: &[&str]) -> Self {
        use crate::case::Subject;
        use redis_conformance_manifest::Place;
        use redis_conformance_plan::spec::{Scenario, System};
        let system = System {
            name: "shop".into(),
            documents: Vec::new(),
            is_generic: false,
            tree: "k8s".into(),
            manifests: "k8s".into(),
        };
        let tags = tags.iter().map(|tag| (*tag).to_owned()).collect();
        Self {
            subject: Subject::sample(system),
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
    use crate::case::Subject;
    use async_trait::async_trait;
    use redis_conformance_plan::spec::System;
    use redis_conformance_target::fake::FakeTarget;

    /// Counts what it gives.
    #[derive(Default)]
    struct Counting {
        given: Mutex<Vec<Arc<FakeTarget>>>,
    }

    #[async_trait]
    impl Provider for Counting {
        async fn start(&self, _name: &str, _alone: bool) -> Result<Arc<dyn Target>, TargetError> {
            let target = Arc::new(FakeTarget::default());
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
                .map(|target| target.teardowns.load(Ordering::Relaxed))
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
        let places = Environments::of(provider.clone(), &cases);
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
        let places = Environments::of(provider.clone(), &cases);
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
        let order: Vec<usize> =
            order_for_cluster(&cases, false).await.into_iter().map(|(index, _)| index).collect();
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
            Case { subject: Subject::sample(system), ..case }
        };
        let cases = [
            case("a", 1, &[]),
            heavy(&[]),
            heavy(&["shared"]),
            heavy(&["shared"]),
            heavy(&["long", "waits"]),
        ];
        assert_eq!(
            order_for_cluster(&cases, false).await,
            [(4, 0), (2, 3), (3, 1), (1, 3), (0, 1)]
        );

        let steps: [&[&str]; 5] = [
            &["Given Redis runs"],
            &["Given Redis runs", "When Redis is killed"],
            &["When the whole cluster is stopped and started"],
            &["Given a cluster with 5 nodes"],
            &["Given the manifests", "Then its image is \"redis:7\""],
        ];
        let cases = steps.map(|steps| heavy(&[]).with_steps(steps));
        assert_eq!(order_for_cluster(&cases, true).await, [4, 3, 2, 1, 0].map(|index| (index, 3)));
        assert_eq!(order_for_cluster(&cases, false).await, [4, 2, 1, 0, 3].map(|index| (index, 3)));
    }
}
