//! Resolves the addressee of a step, such as "the master" or "each Sentinel", to running pods.
//!
//! This works in any topology. A Service is resolved to its address instead.

use crate::steps::{
    Failure, StepResult, World,
    stage::names,
    survival::{deploy, interventions},
    words::Addressee,
    world::runtime::ServerInstance,
};
use redis_conformance_base::wait::{Poll, poll};
use redis_conformance_manifest::{ManifestSet, ObjectKey, Place, roles};
use redis_conformance_observation::view::{HealthView, Member};
use redis_conformance_survival::run::{SurvivalRun, inject};
use redis_conformance_traffic::Endpoint;
use std::{
    rc::Rc,
    time::{Duration, Instant},
};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The Redis or Sentinel instances that get a request.
pub(super) struct ReceivingInstances {
    pub(super) instances: Vec<ServerInstance>,
    /// A message that says how many instances are running, if they are fewer than expected.
    pub(super) missing_message: Option<String>,
}

/// Returns the instances that the addressee means. Waits up to `timeout` until all of them run and
/// answer, and after that returns those that run.
///
/// An addressee such as "each Redis" leaves out the pods that are under a lasting fault.
pub(super) async fn await_receivers(
    world: &mut World,
    addressee: &Addressee,
    timeout: Duration,
) -> StepResult<ReceivingInstances> {
    let run = match addressee {
        Addressee::Named(name) | Addressee::Workload(name) => {
            find_or_start_run_for_name(world, name).await?
        }
        _ => world.get_or_start_run().await?,
    };

    let began = Instant::now();
    await_restart(&run, timeout).await?;
    let (members, missing_message) = poll(POLL_INTERVAL, async || {
        let view = run.poll().await?;
        let addressed = addressed_members(&run, &view, addressee)?;
        let missing_message = addressed.describe_missing(&view);

        let time_left = timeout.saturating_sub(began.elapsed());
        let all_answer = missing_message.is_none() && addressed.running.iter().all(Member::answers);
        if all_answer || time_left.is_zero() {
            StepResult::Ok(Poll::Ready((addressed.running, missing_message)))
        } else {
            StepResult::Ok(Poll::Pending("Redis to answer".into(), time_left))
        }
    })
    .await?;

    let skips_faulty_pods = matches!(
        addressee,
        Addressee::EachRedis | Addressee::EachReplica | Addressee::EachSentinel
    );
    if run.lasting.any() && skips_faulty_pods {
        world.stage.note("a pod that a lasting fault holds was not asked");
    }

    let instances = members
        .iter()
        .map(|member| ServerInstance::from_member(&run, member))
        .collect::<StepResult<_>>()?;
    Ok(ReceivingInstances { instances, missing_message })
}

/// Waits until the masters are back after a fault from which Redis recovers by itself, because a
/// request after a kill is meant for the restarted Redis.
async fn await_restart(run: &SurvivalRun, timeout: Duration) -> StepResult {
    let will_recover = run.has_faults() && !run.lasting.any();
    if will_recover && !timeout.is_zero() {
        run.await_masters(Some(timeout)).await?;
    }
    Ok(())
}

/// The members that an addressee means at one moment.
struct AddressedMembers {
    running: Vec<Member>,
    /// How many members should be running.
    expected: usize,
    /// The name for them in a message, such as `replicas`.
    noun: &'static str,
}

impl AddressedMembers {
    /// Returns a message if too few members are running. At least one is always expected.
    fn describe_missing(&self, view: &HealthView) -> Option<String> {
        let running = self.running.len();
        let expected = self.expected.max(1);
        if running >= expected {
            return None;
        }
        Some(format!("{running} of {expected} {} are running: {view}", self.noun))
    }
}

fn addressed_members(
    run: &SurvivalRun,
    view: &HealthView,
    addressee: &Addressee,
) -> StepResult<AddressedMembers> {
    match addressee {
        Addressee::Master | Addressee::EachMaster => Ok(master_members(run, view)),
        Addressee::OldMaster => old_master_member(run, view),
        Addressee::EachRedis => Ok(members_without_lasting_fault(run, view, ServerProgram::Redis)),
        Addressee::EachReplica => replica_members(run, view),
        Addressee::EachSentinel if ServerProgram::Sentinel.expected_pods(run) == 0 => {
            Err(Failure::absent("no container runs Sentinel"))
        }
        Addressee::EachSentinel => {
            Ok(members_without_lasting_fault(run, view, ServerProgram::Sentinel))
        }
        Addressee::Named(name) | Addressee::Workload(name) => Ok(named_members(run, view, name)),
        Addressee::Service(name) => Err(Failure::broken(format!(
            "the Service {name} may lead to any of its pods; name a workload, or write: each Redis"
        ))),
    }
}

/// Returns the last known master of each shard. One that has become a replica since is left out,
/// and so counts as missing.
fn master_members(run: &SurvivalRun, view: &HealthView) -> AddressedMembers {
    let shard_masters = run.shards.masters();
    let mut running = Vec::new();
    for master in &shard_masters {
        running.extend(running_members(view, |member| {
            member.uid == master.uid && member.container == master.container
        }));
    }
    running.retain(|member| !is_replica(member));
    AddressedMembers { running, expected: shard_masters.len(), noun: "masters" }
}

/// Returns the Redis in the pod that was the master when the last fault hit a master.
fn old_master_member(run: &SurvivalRun, view: &HealthView) -> StepResult<AddressedMembers> {
    let Some(old) = inject::old_masters(&run.observation()).pop() else {
        return Err(Failure::skipped("there is no old master: no fault has hit the master"));
    };
    let running = running_members(view, |member| !member.is_sentinel && member.pod == old.pod);
    Ok(AddressedMembers { running, expected: 1, noun: "old masters" })
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum ServerProgram {
    Redis,
    Sentinel,
}

impl ServerProgram {
    /// Returns how many pods with this program the manifests ask for.
    fn expected_pods(self, run: &SurvivalRun) -> usize {
        let are_sentinels = self == Self::Sentinel;
        run.deployment.expected_pods(are_sentinels)
    }
}

/// Returns each Redis or each Sentinel, except those that are under a lasting fault.
fn members_without_lasting_fault(
    run: &SurvivalRun,
    view: &HealthView,
    program: ServerProgram,
) -> AddressedMembers {
    let are_sentinels = program == ServerProgram::Sentinel;
    let faulty_pods = run.lasting.pods();
    let faulty_count = count_before_faults(run, |member| {
        member.is_sentinel == are_sentinels && faulty_pods.contains(&member.pod)
    });

    let mut running = running_members(view, |member| member.is_sentinel == are_sentinels);
    running.retain(|member| !run.lasting.affects(member));
    // The fault may have spared a member in a faulty pod, such as the Sentinel beside a frozen
    // Redis. Such a member is asked only if it answers.
    running.retain(|member| member.answers() || !faulty_pods.contains(&member.pod));

    AddressedMembers {
        running,
        expected: program.expected_pods(run).saturating_sub(faulty_count),
        noun: if are_sentinels { "Sentinels" } else { "Redis" },
    }
}

/// Returns each replica that is not under a lasting fault. Skips the scenario if the deployment has
/// no replicas.
fn replica_members(run: &SurvivalRun, view: &HealthView) -> StepResult<AddressedMembers> {
    let AddressedMembers { mut running, expected, .. } =
        members_without_lasting_fault(run, view, ServerProgram::Redis);
    let masters = run.shards.masters();
    if ServerProgram::Redis.expected_pods(run) <= masters.len() {
        return Err(Failure::skipped(
            "there is no replica: each Redis of this deployment is a master",
        ));
    }

    // Remove only the shards' known masters that still act as masters. A replica that has lost its
    // `replicaof` and reports itself as a master stays in the list, so the request reaches it too.
    let redis_count = running.len();
    running.retain(|member| {
        let is_shard_master = masters.iter().any(|master| master.uid == member.uid);
        let is_acting_master = is_shard_master && !is_replica(member);
        !is_acting_master
    });
    let master_count = redis_count - running.len();

    let expected = expected.saturating_sub(master_count);
    Ok(AddressedMembers { running, expected, noun: "replicas" })
}

/// Returns the Redis of the pod or workload with this name, or its Sentinels if it has no Redis.
fn named_members(run: &SurvivalRun, view: &HealthView, name: &str) -> AddressedMembers {
    let redis_count =
        count_before_faults(run, |member| !member.is_sentinel && is_called(run, member, name));
    let are_sentinels = redis_count == 0;

    let is_addressed =
        |member: &Member| member.is_sentinel == are_sentinels && is_called(run, member, name);
    AddressedMembers {
        running: running_members(view, is_addressed),
        expected: count_before_faults(run, is_addressed),
        noun: "pods",
    }
}

/// Returns the matching members that have an IP address and are not terminating.
fn running_members(view: &HealthView, matches: impl Fn(&Member) -> bool) -> Vec<Member> {
    view.members
        .iter()
        .filter(|member| !member.terminating && !member.ip.is_empty() && matches(member))
        .cloned()
        .collect()
}

/// Counts the matching members among those that existed before any fault.
fn count_before_faults(run: &SurvivalRun, matches: impl Fn(&Member) -> bool) -> usize {
    let observation = run.observation();
    observation.before.view.members.iter().filter(|member| matches(member)).count()
}

/// Whether the member reports that it replicates from a master.
fn is_replica(member: &Member) -> bool {
    member.redis().is_some_and(|redis| redis.follows.is_some())
}

/// Whether the member's pod or its workload has this name.
fn is_called(run: &SurvivalRun, member: &Member, name: &str) -> bool {
    let server = run.deployment.server(member).ok();
    let workload = server.and_then(|server| run.plan.set.get(&server.role.id.workload));
    member.pod == name || workload.is_some_and(|workload| workload.is_called(name))
}

/// Returns the run that observes the pod or workload with this name.
async fn find_or_start_run_for_name(world: &mut World, name: &str) -> StepResult<Rc<SurvivalRun>> {
    let run = world.get_or_start_run().await?;
    if count_before_faults(&run, |member| is_called(&run, member, name)) > 0 {
        return Ok(run);
    }

    let manifests = world.stage.set()?;
    let roles = world.stage.roles()?;
    let workload = names::redis(&manifests, &roles, name)?.key();
    find_or_start_run_for_server(world, |server| server.id.workload == workload).await
}

/// Returns the run that observes the matching server, or the scenario's own run if no server
/// matches. Another Redis of the manifests has a login of its own, so it gets a run of its own.
async fn find_or_start_run_for_server(
    world: &mut World,
    matches: impl Fn(&roles::Server) -> bool,
) -> StepResult<Rc<SurvivalRun>> {
    let own_run = world.get_or_start_run().await?;
    let roles = world.stage.roles()?;
    for run in std::iter::once(&own_run).chain(&world.engine.other_runs) {
        if run.deployment.servers.iter().any(|server| matches(&server.role)) {
            return Ok(Rc::clone(run));
        }
    }

    match roles.redis.iter().find(|redis| matches(&redis.server)) {
        Some(redis) => start_other_run(world, redis).await,
        None => Ok(own_run),
    }
}

/// Starts a run for a Redis that the scenario's own run does not observe, and keeps it for later
/// steps.
async fn start_other_run(world: &mut World, redis: &roles::Redis) -> StepResult<Rc<SurvivalRun>> {
    let mut plan = deploy::plan(world)?;
    plan.redis = redis.clone();
    let target = world.stage.target().await?;
    let client = world.get_or_start_client().await?;
    let start_timeout = world.stage.start_timeout()?;

    let run =
        Rc::new(Box::pin(SurvivalRun::start(plan, target, client, Some(start_timeout))).await?);
    // If this tool had to intervene to get that Redis started, the report must say so.
    Box::pin(interventions::record(world, &run)).await;
    if !run.is_writable() {
        let container = &redis.server.id;
        let message = format!("{} is not ready: {}", container.workload, run.view());
        return Err(Failure::violated_at(container.place.clone(), message)
            .titled(&format!("{} is not ready", container.workload)));
    }

    world.engine.other_runs.push(Rc::clone(&run));
    Ok(run)
}

/// Returns the address of a Service, and the location of its selector. `name` may end with a port,
/// as in `redis:6379`.
///
/// The address has the password and the TLS settings of the Redis or Sentinel behind the Service.
pub(super) async fn service_endpoint(
    world: &mut World,
    name: &str,
    timeout: Duration,
) -> StepResult<(Endpoint, Place)> {
    let manifests = world.stage.set()?;
    let roles = world.stage.roles()?;
    let service_name = name.split_once(':').map_or(name, |(service_name, _)| service_name);
    let service_object = names::find_unique(
        "Service",
        service_name,
        &manifests.of_kind("Service").collect::<Vec<_>>(),
    )?;
    let key = service_object.key();
    let port_in_step =
        if service_name == name { None } else { Some(service_port(&manifests, name)?) };

    // The backend is the Redis or Sentinel of the manifests to which the Service leads.
    let redis_servers = roles.redis.iter().map(|redis| &redis.server);
    let sentinel_servers = roles.sentinels.iter().map(|sentinel| &sentinel.server);
    let backend =
        redis_servers.chain(sentinel_servers).find(|server| is_backend(server, &key, port_in_step));
    let pod_endpoint = backend_endpoint(world, backend, timeout).await?;

    // A Service may have one port with TLS and one without. Take the one that fits the pod.
    let backend_services = backend.map_or_default(|server| &server.services[..]);
    let port_to_backend = backend_services
        .iter()
        .find(|service| service.key == key && service.tls == pod_endpoint.tls.is_some());
    let is_headless = service_object.json["spec"]["clusterIP"] == "None";
    let port = match (port_in_step, port_to_backend) {
        (Some(port), _) => port,
        // The name of a headless Service resolves to the pods, so the pod's own port applies.
        (None, _) if is_headless => pod_endpoint.port.into(),
        (None, Some(service)) => service.port.into(),
        (None, None) => service_port(&manifests, name)?,
    };
    let port = u16::try_from(port).map_err(|_| Failure::broken(format!("{port} is no port")))?;

    let host = format!("{}.{}.svc.cluster.local", key.name, key.namespace);
    Ok((pod_endpoint.at(host, port), service_object.place_of("/spec/selector")))
}

/// Returns the port number that `NAME` or `NAME:PORT` means.
fn service_port(manifests: &ManifestSet, name: &str) -> StepResult<u64> {
    let (_service, port) = names::service(manifests, name)?;
    Ok(port)
}

/// Whether the Service leads to this server, on `port_in_step` if the step names a port. For a
/// headless Service, the step may also name the server's own port.
fn is_backend(server: &roles::Server, service_key: &ObjectKey, port_in_step: Option<u64>) -> bool {
    let is_wanted = |port: u16| port_in_step.is_none_or(|named| named == u64::from(port));
    for service in server.services.iter().filter(|service| service.key == *service_key) {
        if is_wanted(service.port) || (service.headless && is_wanted(server.port)) {
            return true;
        }
    }
    false
}

/// Returns the address and the login of a pod of `backend`, the server behind a Service. If there
/// is no such server or pod, returns those of the master.
async fn backend_endpoint(
    world: &mut World,
    backend: Option<&roles::Server>,
    timeout: Duration,
) -> StepResult<Endpoint> {
    let matches = |server: &roles::Server| backend.is_some_and(|backend| backend.id == server.id);
    let run = find_or_start_run_for_server(world, matches).await?;
    await_restart(&run, timeout).await?;

    let members = run.observation().before.view.members.clone();
    for member in &members {
        if run.deployment.server(member).is_ok_and(|server| matches(&server.role)) {
            return Ok(run.deployment.endpoint(member)?);
        }
    }
    Ok(run.deployment.endpoint(&run.master())?)
}
