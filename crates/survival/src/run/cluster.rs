//! Waits for the manifests to form a Redis Cluster, and forms it as an administrator would if they
//! do not.
//!
//! A "set-up" is a workload that forms the cluster, usually a Job that runs
//! `redis-cli --cluster create`. A set-up that gave up before all nodes were up is run again.
//!
//! Here a node is a Redis in cluster mode, not a Kubernetes node.

use super::{
    SurvivalPlan, SurvivalRun, objects, order,
    setup::{self, FailedSetup, SetupAttempts},
    tracker::Faults,
};
use crate::{Result, SurvivalError, deployment::LiveDeployment, recorder::Recorder};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect},
    wait::Poll,
};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectKey, compose::without_retries, roles::ScriptCommand,
};
use redis_conformance_observation::{
    observation::{ContainerLog, EarlyStart, SettledState},
    topology::SLOTS,
    view::{HealthView, Member, RedisStatus},
};
use redis_conformance_target::Target;
use redis_conformance_traffic::Answer;
use std::{collections::BTreeMap, slice};

/// How long a Job or script may take to form the cluster once all pods are up. The usual ones sleep
/// for up to a minute first.
const FORMING_TIMEOUT_MS: u64 = 90_000;
/// A Redis Cluster needs at least this many masters.
const MIN_MASTERS: usize = 3;
/// From this many nodes on, every master gets a replica, as with `--cluster-replicas 1`.
const MIN_NODES_WITH_REPLICAS: usize = 6;

/// Whether the masters of a Cluster with this many nodes get replicas.
pub fn cluster_has_replicas(set: &ManifestSet, node_count: usize) -> bool {
    node_count >= MIN_NODES_WITH_REPLICAS && !setup::asks_for_masters_only(set)
}

/// How a cluster was formed.
#[derive(Clone, Debug)]
pub(super) enum ClusterOrigin {
    /// The manifests formed it. Lists the set-ups that had to run again once the nodes were up.
    ByManifests(Vec<EarlyStart>),
    /// The test formed it. Holds the set-up that failed to do so, if there is one.
    ByRun(Option<FailedSetup>),
}

/// Returns the number of slots for which this node knows a master.
fn known_slots(redis: &RedisStatus) -> usize {
    let ranges = redis.cluster.iter().flat_map(|node| &node.slots);
    ranges.map(|(first, last)| usize::from(last - first) + 1).sum()
}

/// Whether any slot is assigned, so that forming has at least begun.
fn has_slots(nodes: &[Member]) -> bool {
    nodes.iter().filter_map(Member::redis).any(|redis| known_slots(redis) > 0)
}

/// Whether each node has its role, and knows a master for every slot.
fn is_formed(nodes: &[Member]) -> bool {
    nodes
        .iter()
        .filter_map(Member::redis)
        .all(|redis| has_role(redis) && known_slots(redis) == SLOTS)
}

/// Whether the node is a replica, or a master with slots.
fn has_role(redis: &RedisStatus) -> bool {
    redis.follows.is_some() || redis.myself().is_some_and(|node| !node.slots.is_empty())
}

/// Whether `member` lists the node with this id in its `CLUSTER NODES`.
fn knows_node(view: &HealthView, member: &Member, node_id: &str) -> bool {
    view.redis()
        .filter(|(current, _)| current.uid == member.uid)
        .flat_map(|(_, redis)| &redis.cluster)
        .any(|node| node.id == node_id)
}

/// Whether `docker compose up` leaves this service out unless its profile is named.
fn is_on_demand(service: &Object) -> bool {
    service.compose_lifecycle().is_some_and(|lifecycle| lifecycle.is_on_demand)
}

/// Makes sure that the cluster is formed, and records how. Returns when it was seen formed. Returns
/// `None`, and does nothing, if the Redis under test is not in cluster mode.
pub(super) async fn form(run: &SurvivalRun, started: &SettledState) -> Result<Option<u64>> {
    let nodes = cluster_nodes(&run.deployment, &started.view);
    if !nodes.iter().any(|node| run.deployment.server_under_test().runs(node)) {
        return Ok(None);
    }

    // Scenarios may share a deployment, and only the first of them forms the cluster.
    let cluster_id = nodes.into_iter().filter_map(|node| node.run_id).min().unwrap_or_default();
    let mut interventions = run.plan.interventions.lock().await;
    let origin = match interventions.clusters.get(&cluster_id) {
        Some(known) => known.clone(),
        None => await_or_form(run).await?,
    };
    interventions.clusters.insert(cluster_id, origin.clone());
    // Poll again, because later stages decide from the latest view which workloads belong to
    // this cluster.
    let view = run.poll().await?;

    record_origin(&run.recorder, origin);
    Ok(Some(view.at_ms))
}

fn record_origin(recorder: &Recorder, origin: ClusterOrigin) {
    let mut observation = recorder.edit();
    match origin {
        ClusterOrigin::ByManifests(early_starts) => {
            observation.early_starts.extend(early_starts);
        }
        ClusterOrigin::ByRun(failed_setup) => {
            observation.formed_cluster = true;
            observation.failed_job_exit = failed_setup.as_ref().and_then(|setup| setup.exit_code);
            observation.failed_job_cannot_install =
                failed_setup.as_ref().is_some_and(|setup| setup.cannot_install);
            observation.failed_job = failed_setup.map(|setup| (setup.name, setup.log));
        }
    }
}

/// Removes the containers of the cluster's set-ups, as `docker compose down` does. One that
/// still runs would otherwise act on the new nodes.
pub(crate) async fn remove_compose_setups(run: &SurvivalRun) -> Result {
    for setup in compose_setups(&run.plan, &run.deployment, &run.view()) {
        remove_setup(run, setup).await?;
    }
    Ok(())
}

/// Returns the Compose services that form a cluster. Empty if the view has no cluster node.
fn compose_setups<'a>(
    plan: &'a SurvivalPlan,
    deployment: &LiveDeployment,
    view: &HealthView,
) -> Vec<&'a Object> {
    if cluster_nodes(deployment, view).is_empty() {
        return Vec::new();
    }
    let mut setups = setup::cluster_setups(&plan.set, &plan.roles);
    setups.retain(|setup| !setup.platform().has_jobs);
    setups
}

/// Runs the set-up of a cluster again after `docker compose down`, as `docker compose up` does.
/// `before` is the view from before `down`.
pub(crate) async fn form_after_compose_down(run: &SurvivalRun, before: &HealthView) -> Result {
    let mut setups = compose_setups(&run.plan, &run.deployment, before);
    if setups.is_empty() {
        return Ok(());
    }

    let old_nodes = cluster_nodes(&run.deployment, before);
    let mut nodes = Vec::new();
    run.await_within(FORMING_TIMEOUT_MS, "the cluster nodes to start again", async |view| {
        nodes = cluster_nodes(&run.deployment, view);
        nodes.retain(|node| old_nodes.iter().all(|old| old.uid != node.uid));
        Ok(nodes.len() >= old_nodes.len())
    })
    .await?;
    setups.retain(|setup| run.plan.can_run(setup));
    if nodes.len() < old_nodes.len() {
        for setup in &setups {
            assume_about_skipped_setup(&run.faults, setup);
        }
        return Ok(());
    }

    objects::await_dns(run).await?;
    // An administrator starts a set-up that is in a profile of its own only for empty nodes.
    for setup in setups.iter().filter(|setup| is_on_demand(setup)) {
        assume_about_profile(&run.faults, setup, has_slots(&nodes));
    }
    if has_slots(&nodes) {
        setups.retain(|setup| !is_on_demand(setup));
    }
    for setup in &setups {
        if has_slots(&nodes) {
            // It is expected to fail on a formed cluster. A retry, which Docker would not make,
            // could reset the nodes while their data is read.
            run.target().apply(&[without_retries(setup)]).await?;
        } else {
            run.target().apply(slice::from_ref(*setup)).await?;
        }
    }
    // If the cluster is formed already, a set-up may still reset it. The nodes do not show
    // that, so wait for the set-ups themselves.
    if has_slots(&nodes) {
        run.recorder.edit().rerun_setups =
            setups.iter().map(|setup| setup.key().to_string()).collect();
        await_first_attempts(run, &setups).await?;
    }

    let origin = await_or_form(run).await?;
    if matches!(origin, ClusterOrigin::ByRun(_)) {
        assume_about_setup(
            &run.faults,
            "that the Cluster is formed again",
            "after `up` no set-up formed the Cluster, so the run did".to_owned(),
        );
    }
    record_origin(&run.recorder, origin);
    Ok(())
}

/// Waits until each set-up has exited once. One that keeps running gets the time that the first
/// forming took, and a margin.
async fn await_first_attempts(run: &SurvivalRun, setups: &[&Object]) -> Result {
    let forming_ms = run.cluster_formed_at_ms.min(FORMING_TIMEOUT_MS);
    let until_ms = run.deployment.now_ms() + forming_ms + run.timeouts.margin_ms;

    for setup in setups {
        let left_ms = until_ms.saturating_sub(run.deployment.now_ms());
        let exit = run.await_within(left_ms, "the set-up of the cluster to end", async |_| {
            let attempts = SetupAttempts::fetch(run.target(), setup).await?;
            Ok(attempts.is_none_or(|attempts| attempts.ended > 0))
        });
        if !exit.await? {
            let name = setup.report_name();
            assume_about_setup(
                &run.faults,
                "that the set-up resets nothing later",
                format!("`up` started {name} again, and it had not exited when the wait ended"),
            );
        }
    }
    Ok(())
}

/// Records whether the run starts a set-up again that is in a profile of its own. In Docker
/// that depends on `--profile` and `COMPOSE_PROFILES`.
fn assume_about_profile(faults: &Faults, setup: &Object, is_formed: bool) {
    let name = setup.report_name();
    if is_formed {
        assume_about_setup(
            faults,
            "that the set-up's profile is off",
            format!("{name} was not started again; with its profile on, `up` would start it"),
        );
    } else {
        assume_about_setup(
            faults,
            "that the set-up's profile is on",
            format!("{name} was started again, which `up` does only with its profile on"),
        );
    }
}

/// Records that the run did not start a set-up again, because a node was still missing.
fn assume_about_skipped_setup(faults: &Faults, setup: &Object) {
    let name = setup.report_name();
    let seconds = FORMING_TIMEOUT_MS / 1000;
    assume_about_setup(
        faults,
        "that the set-up resets nothing",
        format!("a node was still down after {seconds} s, so {name} was not started again"),
    );
}

/// Records something about a set-up that a pass at `down, up` depends on.
fn assume_about_setup(faults: &Faults, summary: &str, reason: String) {
    let assumption =
        Assumption::new(AssumptionKind::Interpreted, VerdictEffect::Helps, summary, reason);
    faults.add_setup_assumption(assumption);
}

/// Returns the members that are in cluster mode and belong to the cluster under test.
fn cluster_nodes(deployment: &LiveDeployment, view: &HealthView) -> Vec<Member> {
    // A workload that is too small for a cluster is one part of a cluster of several workloads.
    // The first entry is that of the Redis under test.
    let (_workload, _container, pod_count) = &deployment.expected.pods[0];
    let spans_workloads = *pod_count < MIN_MASTERS;

    let mut nodes = Vec::new();
    for (member, redis) in view.redis() {
        let belongs = spans_workloads || deployment.server_under_test().runs(member);
        if belongs && !redis.cluster.is_empty() {
            nodes.push(member.clone());
        }
    }
    nodes
}

/// Gives the manifests their chance to form the cluster. If they assign no slot, forms it.
async fn await_or_form(run: &SurvivalRun) -> Result<ClusterOrigin> {
    let mut setups = setup::cluster_setups(&run.plan.set, &run.plan.roles);
    let pods_may_form = setups.is_empty() && setup::pod_start_may_form_cluster(&run.plan.set);
    setups.retain(|setup| run.plan.can_run(setup));

    // Run the set-ups again that gave up before the nodes were up.
    let early_setups = await_setups(run, &setups, pods_may_form).await?;
    let mut early_starts = Vec::new();
    if !early_setups.is_empty() && !has_slots(&cluster_nodes(&run.deployment, &run.poll().await?)) {
        objects::await_dns(run).await?;
        for setup in early_setups {
            early_starts.push(rerun_setup(run, setup).await?);
        }
        await_setups(run, &setups, pods_may_form).await?;
    }

    let nodes = cluster_nodes(&run.deployment, &run.poll().await?);
    if has_slots(&nodes) {
        return Ok(ClusterOrigin::ByManifests(early_starts));
    }

    // The manifests have not formed the cluster, so the run does it.
    let failed_setup = first_failure(&run.plan, run.target(), &setups)
        .await?
        .or_else(|| failure_in_server_pods(&run.plan));
    for nodes_of_cluster in split_into_clusters(&run.plan, &run.deployment, nodes)? {
        create_cluster(run, &nodes_of_cluster).await?;
    }

    let have_met = async |view: &HealthView| Ok(is_formed(&cluster_nodes(&run.deployment, view)));
    run.await_within(run.timeouts.margin_ms, "the cluster nodes to meet", have_met).await?;
    Ok(ClusterOrigin::ByRun(failed_setup))
}

/// Waits until the cluster is formed, or until each set-up has failed while all nodes were up.
/// Returns the set-ups that gave up before the nodes were up.
async fn await_setups<'s>(
    run: &SurvivalRun,
    setups: &[&'s Object],
    pods_may_form: bool,
) -> Result<Vec<&'s Object>> {
    let mut setup_watch = SetupWatch {
        run,
        setups,
        pods_may_form,
        reachable_from_ms: run.deployment.now_ms() + run.timeouts.dns_delay_ms(),
        deadline_ms: run.deployment.now_ms() + FORMING_TIMEOUT_MS,
        early_attempts: BTreeMap::new(),
    };
    run.watch(async |view| setup_watch.poll(view).await).await
}

/// Deletes a set-up and applies it again, as its owner would once the nodes are up.
async fn rerun_setup(run: &SurvivalRun, setup: &Object) -> Result<EarlyStart> {
    let log =
        first_failure(&run.plan, run.target(), &[setup]).await?.map_or_default(|failed| failed.log);

    remove_setup(run, setup).await?;
    run.target().apply(slice::from_ref(setup)).await?;
    Ok(order::early_start(&run.plan, &setup.key(), log))
}

/// Deletes a set-up, and waits until its pods are gone.
async fn remove_setup(run: &SurvivalRun, setup: &Object) -> Result {
    let key = setup.key();
    objects::delete(run, &key).await?;
    objects::await_no_pods(run, &key).await
}

/// Returns the failure of the first set-up that has been started, or `None` if none has.
async fn first_failure(
    plan: &SurvivalPlan,
    target: &dyn Target,
    setups: &[&Object],
) -> Result<Option<FailedSetup>> {
    for setup in setups {
        if let Some(attempts) = SetupAttempts::fetch(target, setup).await? {
            let mut failure = attempts.read_failure(target, setup).await;
            failure.cannot_install = failure.log.ends_with_failed_install()
                && setup::installs_packages(&plan.set, setup);
            return Ok(Some(failure));
        }
    }
    Ok(None)
}

/// Returns a failure for a set-up that runs inside the Redis pods, if there is one. Its log is
/// left out: it is mixed with the log of Redis, so it does not show which of the two failed.
fn failure_in_server_pods(plan: &SurvivalPlan) -> Option<FailedSetup> {
    let workload = setup::server_workload_forming_cluster(&plan.set, &plan.roles)
        .filter(|workload| plan.can_run(workload))?;
    Some(FailedSetup {
        name: workload.name().to_owned(),
        log: ContainerLog::default(),
        exit_code: None,
        cannot_install: false,
    })
}

/// Groups the nodes by the `--cluster create` command that names them. They stay together
/// unless each is named by exactly one command, and each group is large enough for a cluster.
fn split_into_clusters(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    nodes: Vec<Member>,
) -> Result<Vec<Vec<Member>>> {
    let mut commands = setup::all_commands(&plan.set);
    commands.retain(ScriptCommand::creates_cluster);

    let mut nodes_by_command: BTreeMap<usize, Vec<Member>> = BTreeMap::new();
    for node in &nodes {
        let server = &deployment.server(node)?.role;
        let indices: Vec<usize> =
            (0..commands.len()).filter(|index| commands[*index].names_node(server)).collect();
        let [index] = indices[..] else { return Ok(vec![nodes]) };
        nodes_by_command.entry(index).or_default().push(node.clone());
    }

    if nodes_by_command.values().any(|group| group.len() < MIN_MASTERS) {
        return Ok(vec![nodes]);
    }
    Ok(nodes_by_command.into_values().collect())
}

/// Forms a cluster from these nodes, as `redis-cli --cluster create` does.
async fn create_cluster(run: &SurvivalRun, nodes: &[Member]) -> Result {
    let has_replicas = cluster_has_replicas(&run.plan.set, nodes.len());
    let master_count = if has_replicas { nodes.len() / 2 } else { nodes.len() };
    let (masters, replicas) = nodes.split_at(master_count);

    assign_slots(&run.plan, &run.deployment, masters).await?;
    assign_epochs(&run.deployment, nodes).await?;
    introduce_nodes(&run.plan, &run.deployment, nodes).await?;
    attach_cluster_replicas(run, masters, replicas).await
}

/// Divides the slots evenly among the masters.
async fn assign_slots(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    masters: &[Member],
) -> Result {
    for (index, master) in masters.iter().enumerate() {
        let start = SLOTS * index / masters.len();
        let end = SLOTS * (index + 1) / masters.len();
        let slots: Vec<String> = (start..end).map(|slot| slot.to_string()).collect();
        cluster_command(plan, deployment, master, "ADDSLOTS", &slots).await?;
    }
    Ok(())
}

/// Gives each node its own config epoch. Masters with the same epoch raise it after they have
/// met, and a replica that misses this change gets no votes in a failover.
async fn assign_epochs(deployment: &LiveDeployment, nodes: &[Member]) -> Result {
    for (index, node) in nodes.iter().enumerate() {
        let epoch = (index + 1).to_string();
        let words = ["CLUSTER", "SET-CONFIG-EPOCH", epoch.as_str()];
        // The answer is ignored. A node that has met another one refuses, and the wait for a
        // healthy cluster covers that case.
        deployment.command(node, &words).await?;
    }
    Ok(())
}

/// Makes each pair of nodes meet.
async fn introduce_nodes(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    nodes: &[Member],
) -> Result {
    for (index, node) in nodes.iter().enumerate() {
        for other in &nodes[..index] {
            let port = deployment.endpoint(other)?.port;
            cluster_command(plan, deployment, node, "MEET", &[other.ip.clone(), port.to_string()])
                .await?;
        }
    }
    Ok(())
}

/// Assigns the replicas to the masters in turn, each as soon as it knows its master.
async fn attach_cluster_replicas(
    run: &SurvivalRun,
    masters: &[Member],
    replicas: &[Member],
) -> Result {
    let until_ms = run.deployment.now_ms() + run.timeouts.margin_ms;
    for (replica, master) in replicas.iter().zip(masters.iter().cycle()) {
        let master_node = master.redis().and_then(RedisStatus::myself);
        let master_id = master_node.map_or_default(|node| node.id.clone());

        // A replica that never meets its master is left as it is. It is reported later as a
        // split cluster.
        let left_ms = until_ms.saturating_sub(run.deployment.now_ms());
        let has_met = async |view: &HealthView| Ok(knows_node(view, replica, &master_id));
        if run.await_within(left_ms, "the cluster nodes to meet", has_met).await? {
            cluster_command(&run.plan, &run.deployment, replica, "REPLICATE", &[master_id]).await?;
        }
    }
    Ok(())
}

/// Runs a subcommand of `CLUSTER` on the node, and fails unless it succeeds.
async fn cluster_command(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    node: &Member,
    name: &str,
    arguments: &[String],
) -> Result {
    let mut words = vec!["CLUSTER", name];
    words.extend(arguments.iter().map(String::as_str));

    match deployment.command(node, &words).await?.answer {
        Answer::Value(_) => Ok(()),
        Answer::Refused(reason) | Answer::Unknown(reason) => Err(SurvivalError::Untested(format!(
            "the {} form no cluster, and CLUSTER {name} fails on {}: {reason}",
            plan.set.words().manifests,
            node.pod
        ))),
    }
}

/// The state of one wait for the set-ups to form the cluster.
struct SetupWatch<'w, 's> {
    run: &'w SurvivalRun,
    setups: &'w [&'s Object],
    /// Whether the Redis pods may form the cluster themselves, without a set-up.
    pods_may_form: bool,
    /// Until this time, the name of a node may still fail to resolve.
    reachable_from_ms: u64,
    deadline_ms: u64,
    /// By set-up, the number of attempts that began while a node may have been unreachable.
    early_attempts: BTreeMap<ObjectKey, u64>,
}

impl<'s> SetupWatch<'_, 's> {
    /// Returns `Ready` when no set-up or pod is forming the cluster any more, or at the deadline.
    /// The result lists the set-ups that gave up too early.
    async fn poll(&mut self, view: &HealthView) -> Result<Poll<Vec<&'s Object>>> {
        let run = self.run;
        let nodes = cluster_nodes(&run.deployment, view);
        // The replicas follow within seconds, even if the set-up keeps running.
        if has_slots(&nodes) {
            self.deadline_ms = self.deadline_ms.min(view.at_ms + run.timeouts.margin_ms);
        }

        let mut is_forming = self.pods_may_form && !is_formed(&nodes);
        let mut early_setups = Vec::new();
        for &setup in self.setups {
            let Some(attempts) = SetupAttempts::fetch(run.target(), setup).await? else { continue };
            let early_attempts = self.early_attempts.entry(setup.key()).or_insert(attempts.begun);
            if view.at_ms <= self.reachable_from_ms {
                *early_attempts = attempts.begun;
            }

            // A set-up has had its chance once an attempt has ended that began with all nodes up.
            let has_had_its_chance = attempts.ended > *early_attempts;
            if attempts.is_over && !has_had_its_chance {
                early_setups.push(setup);
            }

            // Once the cluster is formed, only a Job is still awaited, because it may go on to
            // create users or data. Any other workload may be restarted, and so never end.
            let has_work = if has_slots(&nodes) {
                !is_formed(&nodes) || setup.kind() == "Job"
            } else {
                !has_had_its_chance || attempts.may_still_succeed(run.target(), setup).await
            };
            is_forming |= has_work && !attempts.is_over;
        }

        if is_forming && view.at_ms < self.deadline_ms {
            return Ok(run.keep_waiting("the manifests to form the cluster", self.deadline_ms));
        }
        Ok(Poll::Ready(early_setups))
    }
}
