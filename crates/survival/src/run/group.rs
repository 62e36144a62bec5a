//! Finds the workloads that belong to the Redis under test: first from the manifests, then from
//! what the running servers report.
//!
//! The manifests often do not show which replica or Sentinel belongs to which master. A run
//! therefore starts with every candidate ([`peers`]), and drops the unrelated ones once the pods
//! are up.
//!
//! The first server of a deployment is the Redis under test.

use super::{SurvivalPlan, SurvivalRun, probes::field_or, route};
use crate::{
    Result, SurvivalError,
    deadline::{FIRST_SYNC_MS, Timeouts},
    deployment::{DeployedServer, LiveDeployment},
    login::ServerAccess,
    own_services::OwnServices,
};
use k8s_openapi::api::core::v1::{Container, PodSpec};
use redis_conformance_base::wait::Poll;
use redis_conformance_manifest::{Object, Roles, Workload, compose::ComposeService, roles};
use redis_conformance_observation::{
    events::Event,
    view::{HealthView, Member, RedisStatus, RedisTopology},
};
use redis_conformance_target::Target;
use serde::Deserialize as _;
use std::{collections::BTreeSet, rc::Rc};

const SENTINEL_PORT: u16 = 26379;
/// Kubernetes' default for `terminationGracePeriodSeconds`.
const DEFAULT_GRACE_S: u64 = 30;
const MAX_GRACE_S: u64 = 86_400;

/// Returns the Redis itself, then each Redis and Sentinel that may belong to it, as pairs
/// `(server, is_sentinel)`.
pub fn peers<'r>(roles: &'r Roles, redis: &'r roles::Redis) -> Vec<(&'r roles::Server, bool)> {
    let namespace = &redis.server.id.workload.namespace;
    let mut candidates = Vec::new();

    for other in &roles.redis {
        if other.server.id != redis.server.id && (may_replicate(other) || may_replicate(redis)) {
            candidates.push((&other.server, false));
        }
    }

    // Any Sentinel may belong to an ordinary Redis. A Redis Cluster needs no Sentinels, so it
    // leaves them to an ordinary Redis nearby, if there is one. It then takes only those that run
    // in its pod or name it as their master.
    let mut nearby = roles.redis.iter().filter(|other| reaches_namespace(&other.server, namespace));
    let takes_any_sentinel = !redis.is_cluster() || nearby.all(roles::Redis::is_cluster);
    for sentinel in &roles.sentinels {
        let server = &sentinel.server;
        let is_in_same_pod = server.id.workload == redis.server.id.workload;
        if takes_any_sentinel || is_in_same_pod || server.names_as_master(&redis.server) {
            candidates.push((server, true));
        }
    }

    // Drop the servers without pods, and those in an unrelated namespace.
    candidates.retain(|(server, _)| {
        let has_pods = server.replicas != Some(0);
        let is_related =
            reaches_namespace(server, namespace) || redis.server.names_as_master(server);
        has_pods && is_related
    });
    candidates.insert(0, (&redis.server, false));
    candidates
}

/// Whether the Redis may take part in replication. It may if a part of its start command is hidden,
/// for example in its image.
fn may_replicate(redis: &roles::Redis) -> bool {
    redis.replicates || redis.hidden_start.is_some() || redis.is_cluster()
}

/// Whether the server runs in the namespace, or the DNS name of its master contains the namespace.
fn reaches_namespace(server: &roles::Server, namespace: &str) -> bool {
    let is_in_namespace = |host: &String| host.split('.').skip(1).any(|label| label == namespace);
    server.id.workload.namespace == namespace || server.configured_masters().any(is_in_namespace)
}

/// Returns why the event cannot happen to this Redis, if the manifests alone show that.
pub fn why_event_cannot_happen(
    roles: &Roles,
    redis: &roles::Redis,
    event: Event,
) -> Option<String> {
    let is_single =
        redis.server.replicas.is_some_and(|pods| pods <= 1) && peers(roles, redis).len() == 1;
    if is_single && event.spec().needs.requires_several_pods() {
        return Some(format!("{} is a single Redis", redis.server.id.workload));
    }
    None
}

/// Returns the Redis under test and its peers, except those whose image is not available on the
/// test cluster.
pub(super) fn servers(plan: &SurvivalPlan) -> Vec<Rc<DeployedServer>> {
    let embedded_sentinel = sentinel_in_same_container(plan);
    let mut candidates = plan.operated_servers().unwrap_or_else(|| peers(&plan.roles, &plan.redis));
    if let Some(sentinel) = &embedded_sentinel {
        candidates.push((sentinel, true));
    }

    candidates
        .into_iter()
        .filter(|(role, _)| plan.missing_image(&role.id).is_none())
        .map(|(role, is_sentinel)| Rc::new(new_server(plan, role, is_sentinel)))
        .collect()
}

fn new_server(plan: &SurvivalPlan, role: &roles::Server, is_sentinel: bool) -> DeployedServer {
    let access =
        ServerAccess::new(&plan.set, &plan.roles, role, is_sentinel, &plan.config, &plan.redactor);
    let serves_when_unhealthy = plan
        .set
        .get(&role.id.workload)
        .and_then(Object::compose)
        .is_some_and(ComposeService::serves_when_unhealthy);
    let without_image =
        plan.applied.without_program.iter().filter(|missing| missing.owner == role.id.workload);
    let servers_in_pod = plan.roles.servers().filter(|other| other.id.workload == role.id.workload);

    DeployedServer {
        role: role.clone(),
        is_sentinel,
        access,
        own_services: OwnServices::of(role, &plan.set, &plan.roles),
        serves_when_unhealthy,
        containers_without_image: without_image.map(|missing| missing.container.clone()).collect(),
        server_containers: servers_in_pod.map(|server| server.id.name.clone()).collect(),
    }
}

/// Returns the Sentinel that the command of the Redis container also starts, as in
/// `redis-server & redis-sentinel`. `None` if the manifests have Sentinel containers.
fn sentinel_in_same_container(plan: &SurvivalPlan) -> Option<roles::Server> {
    let redis = &plan.redis.server;
    let container_json = plan.set.get(&redis.id.workload)?.at(&redis.id.pointer)?;
    let container = Container::deserialize(container_json).ok()?;

    let mut words = container.command.unwrap_or_default();
    words.extend(container.args.unwrap_or_default());
    let script = words.join("\n");
    let starts_sentinel = roles::server_commands(&script)
        .iter()
        .any(|command| command.runs == roles::StartedProgram::Sentinel);
    let has_sentinel_containers = !plan.roles.sentinels.is_empty();
    if has_sentinel_containers || !starts_sentinel {
        return None;
    }

    Some(roles::Server {
        port: SENTINEL_PORT,
        tls: None,
        services: Vec::new(),
        config: roles::Config::default(),
        ..redis.clone()
    })
}

impl SurvivalPlan {
    /// Whether the images of all containers of this workload are available, apart from exporters.
    pub(super) fn can_run(&self, workload: &Object) -> bool {
        let key = workload.key();
        let exporters = &self.roles.exporters;
        let is_exporter = |name: &str| {
            exporters.iter().any(|exporter| exporter.id.workload == key && exporter.id.name == name)
        };

        // `without_program` lists the containers whose image is not available.
        self.applied
            .without_program
            .iter()
            .filter(|missing| missing.owner == key)
            .all(|missing| is_exporter(&missing.container))
    }

    /// Returns the unavailable image that keeps this container from running: its own, or that of an
    /// init container. `None` if the container can run.
    pub(crate) fn missing_image(&self, id: &roles::ContainerId) -> Option<&str> {
        let workload = Workload::of(self.set.get(&id.workload)?)?;
        // The container needs its own image, and those of the init containers that it waits for.
        let mut needed = workload
            .containers()
            .filter(|container| self.roles.is_awaited(container) || container.name() == id.name);
        needed
            .find_map(|container| self.applied.left_out(&id.workload, container.name()))
            .map(|missing| missing.image.as_str())
    }
}

/// Returns the longest times that the pod templates of the peers allow.
pub(super) fn timeouts(plan: &SurvivalPlan, target: &dyn Target) -> Timeouts {
    let mut timeouts = Timeouts {
        new_node_ms: target.new_node_timeout().as_secs() * 1000,
        // The margin for the target's own delays is a quarter of its time to start a pod.
        margin_ms: plan.start_timeout.as_secs() * 1000 / 4,
        operator_failover_ms: plan.operator_failover_ms(),
        ..Timeouts::default()
    };

    for (server, _) in peers(&plan.roles, &plan.redis) {
        let Some(workload) = plan.set.get(&server.id.workload).and_then(Workload::of) else {
            continue;
        };
        // A template that does not parse can be skipped, because the API server has refused it.
        let Some(Ok(pod)) = workload.object.at(&workload.pod_spec()).map(PodSpec::deserialize)
        else {
            continue;
        };

        let min_ready_s = workload.object.json["spec"]["minReadySeconds"].as_u64().unwrap_or(0);
        for container in pod.containers.iter().chain(pod.init_containers.iter().flatten()) {
            let probes_ms = (seconds_until_ready(container) + min_ready_s).saturating_mul(1000);
            timeouts.probes_ms = timeouts.probes_ms.max(probes_ms);
        }

        let grace_s =
            pod.termination_grace_period_seconds.map_or(DEFAULT_GRACE_S, i64::unsigned_abs);
        timeouts.grace_period_ms = timeouts.grace_period_ms.max(grace_s.min(MAX_GRACE_S) * 1000);
    }
    timeouts
}

/// Returns how long the startup and readiness probes of a container may take together.
fn seconds_until_ready(container: &Container) -> u64 {
    let mut seconds = 0;
    if let Some(startup) = &container.startup_probe {
        seconds += field_or(startup.initial_delay_seconds, 0)
            + field_or(startup.period_seconds, 10) * field_or(startup.failure_threshold, 3);
    }
    if let Some(readiness) = &container.readiness_probe {
        seconds += field_or(readiness.initial_delay_seconds, 0)
            + field_or(readiness.period_seconds, 10) * field_or(readiness.success_threshold, 1);
    }
    seconds
}

/// Returns the workload, container and image of each Sentinel, replica and proxy whose image is
/// not available.
pub(super) fn containers_without_image(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
) -> Vec<(String, String, String)> {
    let mut containers = Vec::new();
    for (server, is_sentinel) in peers(&plan.roles, &plan.redis) {
        if is_sentinel || is_configured_as_replica(plan, server) {
            containers.push(server.id.clone());
        }
    }
    containers.extend(route::proxies(plan, deployment).into_iter().map(|proxy| proxy.id));

    let mut left_out = Vec::new();
    for id in containers {
        if let Some(image) = plan.missing_image(&id) {
            left_out.push((id.workload.to_string(), id.name, image.to_owned()));
        }
    }
    left_out
}

/// Whether the manifests configure this server as a replica.
pub(super) fn is_configured_as_replica(plan: &SurvivalPlan, server: &roles::Server) -> bool {
    plan.roles.redis.iter().any(|redis| redis.server.id == server.id && redis.replicates)
}

/// Returns the workloads that were expected to join the Redis Cluster under test, but have not.
///
/// If the manifests spread one Cluster over several workloads, only one of them is tested. The
/// others, which `sharing_result` lists, get its result. That is wrong for one that never
/// joined.
pub(super) fn nodes_outside_cluster(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
) -> Vec<String> {
    if !plan.redis.is_cluster() {
        return Vec::new();
    }

    let has_joined =
        |id: &roles::ContainerId| deployment.servers.iter().any(|server| server.role.id == *id);
    plan.sharing_result
        .iter()
        .filter(|id| !has_joined(id))
        .map(|id| id.workload.to_string())
        .collect()
}

/// If the Redis under test has become a replica in its Cluster, tests another workload of that
/// Cluster instead, one that runs a master. That workload becomes the first of the servers,
/// which is the one that events hit.
pub(super) fn switch_to_cluster_master(run: &mut SurvivalRun) {
    let view = run.view();
    let servers = &mut run.deployment.servers;
    if view.topology() != RedisTopology::Cluster || runs_master(&servers[0], &view) {
        return;
    }

    let substitute = servers.iter().position(|server| {
        run.plan.sharing_result.contains(&server.role.id) && runs_master(server, &view)
    });
    if let Some(index) = substitute {
        servers.swap(0, index);
        run.recorder.edit().workload = servers[0].role.id.workload.to_string();
    }
}

/// Leaves out the peers that turned out to belong to another Redis.
pub(super) fn drop_unrelated(run: &mut SurvivalRun) -> Result {
    // With an operator, all candidates come from one custom resource. They belong together and
    // have one master, even if the operator has not linked them yet.
    if run.plan.operator_resource().is_some() {
        run.deployment.expected.masters = Some(1);
        return Ok(());
    }

    // Begin with the Redis under test, and add every server that is linked to the group.
    let view = run.view();
    let candidates = &run.deployment.servers;
    let (mut group, mut others): (Vec<Rc<DeployedServer>>, Vec<Rc<DeployedServer>>) =
        candidates.iter().cloned().partition(|server| server.role.id == run.plan.redis.server.id);
    while let Some(index) = others.iter().position(|other| is_linked(other, &group, &view)) {
        group.push(others.remove(index));
    }

    // The Redis under test cannot be tested if it is only a replica of a master outside the
    // manifests, as with `replicaof redis.example.com 6379`.
    let tested = &group[0];
    if let Some((_, replica)) = view.replicas().find(|(member, _)| tested.runs(member))
        && !runs_master(tested, &view)
        && is_orphan(tested, candidates, &view)
    {
        let workload = &tested.role.id.workload;
        let host = replica.follows.as_deref().unwrap_or_default();
        let words = run.plan.set.words();
        return Err(SurvivalError::Untested(format!(
            "no {} takes writes: {workload} follows {host}, which is not in these {}",
            words.pod, words.manifests
        )));
    }

    // A Sentinel or replica with a misspelt master is linked to nothing, and dropping it would
    // hide that mistake. It was probably meant for this Redis if this one already has several
    // members, or is the only master.
    let has_several_members = members_of_group(&group, &view).len() > 1;
    let is_only_master = !others.iter().any(|other| runs_master(other, &view));
    if has_several_members || is_only_master {
        group.extend(
            others
                .into_iter()
                .filter(|other| is_broken_follower(&run.plan, &run.deployment, other, &view)),
        );
    }

    keep_only_servers(run, group, &view);
    Ok(())
}

/// Whether the server is a Sentinel or replica that has no master at all: it depends on no
/// candidate, names no Redis of the manifests, and has no working link to a master elsewhere.
fn is_broken_follower(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    server: &DeployedServer,
    view: &HealthView,
) -> bool {
    let is_follower = server.is_sentinel || is_configured_as_replica(plan, &server.role);
    if !is_follower {
        return false;
    }
    let depends_on_a_candidate = !is_orphan(server, &deployment.servers, view);
    if depends_on_a_candidate || runs_master(server, view) {
        return false;
    }

    let names_a_master =
        plan.roles.redis.iter().any(|redis| server.role.names_as_master(&redis.server));
    let follows_a_master =
        view.replicas().any(|(member, redis)| server.runs(member) && redis.link_up);
    // A Sentinel adds flags such as `s_down` to a master that it cannot reach.
    let monitors_a_master =
        view.monitors().any(|(member, monitor)| server.runs(member) && monitor.flags == "master");
    !(names_a_master || follows_a_master || monitors_a_master)
}

/// Restricts the deployment and the latest view to these servers.
fn keep_only_servers(
    run: &mut SurvivalRun,
    group: Vec<Rc<DeployedServer>>,
    full_view: &HealthView,
) {
    let view = HealthView { members: members_of_group(&group, full_view), at_ms: full_view.at_ms };

    if view.topology() == RedisTopology::Sentinel {
        let master_names: BTreeSet<String> = view
            .monitors()
            .filter(|(_, monitor)| view.members.iter().any(|member| monitor.points_to(member)))
            .map(|(_, monitor)| monitor.name.clone())
            .collect();
        run.deployment.monitored_names = master_names.into_iter().collect();
    }

    run.deployment.servers = group;
    run.deployment.replace_view(view);
}

fn members_of<'v>(
    server: &'v DeployedServer,
    view: &'v HealthView,
) -> impl Iterator<Item = &'v Member> {
    view.members.iter().filter(move |member| server.runs(member))
}

fn members_of_group(group: &[Rc<DeployedServer>], view: &HealthView) -> Vec<Member> {
    let is_in_group = |member: &Member| group.iter().any(|server| server.runs(member));
    view.members.iter().filter(|member| is_in_group(member)).cloned().collect()
}

/// Whether one of the server's pods is a master.
fn runs_master(server: &DeployedServer, view: &HealthView) -> bool {
    view.masters().any(|(member, _)| server.runs(member))
}

/// Whether the server depends on one of the group, or a Redis of the group depends on the server.
///
/// A Sentinel of the group adds no server. It may also monitor an unrelated master.
fn is_linked(server: &DeployedServer, group: &[Rc<DeployedServer>], view: &HealthView) -> bool {
    group.iter().any(|other| {
        depends_on(server, other, view) || (!other.is_sentinel && depends_on(other, server, view))
    })
}

/// Waits for the first sync of each replica whose master the manifests do not show, as with
/// `host.docker.internal` and a published port. Only that sync shows where the replica belongs.
pub(super) async fn await_first_links(run: &SurvivalRun) -> Result {
    if unlinked_replica(run, &run.view()).is_none() {
        return Ok(());
    }

    let until_ms = run.deployment.now_ms() + FIRST_SYNC_MS + run.timeouts.margin_ms;
    run.watch(async |view| {
        Ok(match unlinked_replica(run, view) {
            Some(replica) if view.at_ms < until_ms => {
                run.keep_waiting(format!("{} to sync with its master", replica.pod), until_ms)
            }
            _ => Poll::Ready(()),
        })
    })
    .await
}

/// Returns a replica that has no link yet, and whose master may be one of those that run.
fn unlinked_replica<'v>(run: &SurvivalRun, view: &'v HealthView) -> Option<&'v Member> {
    view.masters().next()?;
    let servers = &run.deployment.servers;
    let mut unlinked =
        view.replicas().filter(|(_, redis)| !redis.link_up).map(|(member, _)| member);
    unlinked.find(|member| {
        servers.iter().any(|server| server.runs(member) && is_orphan(server, servers, view))
    })
}

/// Whether the server depends on none of the candidates.
fn is_orphan(
    server: &DeployedServer,
    candidates: &[Rc<DeployedServer>],
    view: &HealthView,
) -> bool {
    !candidates.iter().any(|other| depends_on(server, other, view))
}

/// Whether `server` replicates from `other`, monitors it, or shares a cluster with it.
fn depends_on(server: &DeployedServer, other: &DeployedServer, view: &HealthView) -> bool {
    if other.is_sentinel {
        return false;
    }

    let is_sentinel_in_same_pod =
        server.is_sentinel && server.role.id.workload == other.role.id.workload;
    is_sentinel_in_same_pod
        || replicates_with(server, other, view)
        || monitors(server, other, view)
        || server.role.configured_masters().any(|host| is_host_of(host, other, view))
}

/// Whether a running Redis of `server` follows `other`, is in sync with it, or knows it as a
/// cluster node.
fn replicates_with(server: &DeployedServer, other: &DeployedServer, view: &HealthView) -> bool {
    for redis in members_of(server, view).filter_map(Member::redis) {
        let follows = redis.follows.as_ref().is_some_and(|host| is_host_of(host, other, view));
        let mut peers = members_of(other, view).filter_map(Member::redis);
        if follows || peers.any(|peer| redis.is_synced_with(peer) || knows_node(redis, peer)) {
            return true;
        }
    }
    false
}

/// Whether `CLUSTER NODES` of the Redis lists the peer.
fn knows_node(redis: &RedisStatus, peer: &RedisStatus) -> bool {
    let Some(peer_node) = peer.myself() else { return false };
    redis.cluster.iter().any(|node| node.id == peer_node.id)
}

/// Whether a running Sentinel of `server` takes `other` for a master.
fn monitors(server: &DeployedServer, other: &DeployedServer, view: &HealthView) -> bool {
    view.monitors().filter(|(member, _)| server.runs(member)).any(|(_, monitor)| {
        is_host_of(&monitor.host, other, view)
            || members_of(other, view).any(|member| monitor.points_to(member))
    })
}

/// Whether the host name or address leads to the server, or to one of its pods.
fn is_host_of(host: &str, server: &DeployedServer, view: &HealthView) -> bool {
    server.role.is_reached_by(host)
        || members_of(server, view).any(|member| member.has_own_address(host))
}

#[cfg(test)]
mod tests {
    use super::peers;
    use redis_conformance_manifest::{ManifestSet, Roles};
    use rstest::rstest;

    #[rstest]
    #[case::beside_another_redis("redis-server", false)]
    #[case::with_no_other_redis("redis-server, --cluster-enabled, 'yes'", true)]
    fn a_sentinel_without_a_master_belongs_to_a_cluster_last(
        #[case] other: &str,
        #[case] belongs: bool,
    ) {
        let pods = [
            ("a", "redis-server, --cluster-enabled, 'yes'"),
            ("b", other),
            ("c", "redis-sentinel, /sentinel.conf"),
        ]
        .map(|(name, command)| {
            let container = format!("{{name: redis, image: 'redis:7', command: [{command}]}}");
            format!(
                "---\napiVersion: v1\nkind: Pod\nmetadata: {{name: {name}}}\nspec: {{containers: \
                 [{container}]}}\n"
            )
        });
        let roles = Roles::of(&ManifestSet::parse(&pods.concat(), "pods.yaml").expect("manifests"));
        let has_sentinel = |redis| peers(&roles, redis).iter().any(|(_, is_sentinel)| *is_sentinel);
        assert_eq!(roles.redis.iter().map(has_sentinel).collect::<Vec<_>>(), [belongs, true]);
    }
}
