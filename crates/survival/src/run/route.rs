//! Chooses how the run's clients connect to Redis: the same way as the applications in the
//! manifests. Also checks whether the Services for writers lead to replicas.
//!
//! The first master is that of the first shard. A login is an [`Endpoint`] that is used for its
//! credentials and TLS settings.

use super::{SurvivalPlan, SurvivalRun, operator, shards::LiveShard};
use crate::{
    Result,
    deployment::{LiveDeployment, POLL_TIMEOUTS},
};
use redis_conformance_manifest::{
    ObjectIndex,
    applications::is_for_readers,
    json,
    roles::{Address, Proxy, ServicePort},
};
use redis_conformance_observation::{
    observation::{ClientRoute, EventObservation, ServiceSample},
    view::{HealthView, Member, RedisTopology},
};
use redis_conformance_target::pod_belongs_to;
use redis_conformance_traffic::{Answer, Endpoint, NOBODYS};

/// The number of connections that sample one Service. If the Service leads to the master and one
/// replica, the chance that all of them miss the replica is one in a million.
const CONNECTIONS_PER_SAMPLE: usize = 20;

/// The way in which the run's clients reach the master.
#[derive(Clone)]
pub(super) enum LiveRoute {
    /// A Service that leads only to the master.
    Service(ServicePort),
    /// The Service of a proxy in front of Redis.
    Proxy(ServicePort),
    /// The clients ask the Sentinels where the master is.
    Sentinels,
    /// The clients ask the nodes of a Redis Cluster which one has their keys.
    Cluster,
    /// The address of the master's pod, because no Service leads to the master alone.
    Pods,
}

impl LiveRoute {
    /// Returns the route as the observation records it.
    pub(super) fn to_client_route(&self) -> ClientRoute {
        match self {
            Self::Service(service) => ClientRoute::Service(service.key.name.clone()),
            Self::Proxy(service) => ClientRoute::Proxy(service.key.name.clone()),
            Self::Sentinels => ClientRoute::Sentinels,
            Self::Cluster => ClientRoute::Cluster,
            Self::Pods => ClientRoute::Pods,
        }
    }

    /// Returns where the shard's writer should connect, or `None` if it should keep its current
    /// endpoint. `is_writing` says that its writes are acknowledged.
    pub(super) fn endpoint(
        &self,
        deployment: &LiveDeployment,
        shard: &LiveShard,
        is_writing: bool,
        view: &HealthView,
    ) -> Result<Option<Endpoint>> {
        let login = deployment.endpoint(&shard.master)?;
        let uses_sentinels = match self {
            Self::Pods => return Ok(Some(login)),
            Self::Service(service) => return Ok(Some(via_service(&login, service))),
            Self::Proxy(service) => {
                // The client must not send `INFO`: some proxies close the connection at it, and
                // others answer it themselves. Renaming a command to the empty name disables it.
                let mut endpoint = via_service(&login, service);
                endpoint.renamed.insert("INFO".into(), "".into());
                return Ok(Some(endpoint));
            }
            Self::Sentinels => true,
            Self::Cluster => false,
        };

        // The seeds are the servers that the client asks for the master: the Sentinels, or else the
        // cluster nodes.
        let seeds: Vec<Endpoint> = view
            .members
            .iter()
            .filter(|member| member.is_sentinel == uses_sentinels && member.answers())
            .map(|member| deployment.endpoint(member))
            .collect::<Result<_>>()?;

        // A client keeps a working connection, even to a master that has been replaced.
        if seeds.is_empty() || is_writing {
            return Ok(None);
        }

        let addresses: Vec<(String, u16)> =
            seeds.iter().map(|seed| (seed.host.clone(), seed.port)).collect();
        // The host stays empty, because the client looks the master up at each connection.
        let login = login.at("", login.port);
        Ok(Some(match &shard.sentinel_master_name {
            Some(master_name) if uses_sentinels => {
                login.via_sentinels(master_name, &seeds[0], addresses)
            }
            _ => login.via_cluster(addresses, &shard.prefix),
        }))
    }
}

/// Chooses the route for the run's clients. A cluster has its own routing. Otherwise the order
/// of preference is an operator's Service for the master, a proxy, a Service that leads only to
/// the master, the Sentinels, and the master's pod.
///
/// On the way it may also record whether the Services lead to replicas, and wait for the proxy
/// to be ready.
pub(super) async fn choose(run: &SurvivalRun, view: &HealthView) -> Result<LiveRoute> {
    let started_healthy = run.observation().before.problems.is_empty();
    let topology = view.topology();
    if topology == RedisTopology::Cluster {
        return Ok(LiveRoute::Cluster);
    }

    let has_sentinels = topology == RedisTopology::Sentinel;
    let fallback_route =
        if has_sentinels && started_healthy { LiveRoute::Sentinels } else { LiveRoute::Pods };
    // A pod with a sidecar that cannot start never gets ready, so it is in no Service.
    let has_blocked_sidecar = view.members.iter().any(|member| member.blocked_sidecar.is_some());
    let has_single_master = run.deployment.expected.masters == Some(1);
    if !has_single_master || has_blocked_sidecar {
        return Ok(fallback_route);
    }

    if run.plan.operator_resource().is_some()
        && let Some(service) =
            operator::await_master_service(run, services_of_master(run).await?).await?
    {
        return Ok(LiveRoute::Service(service));
    }

    sample_services(run, view).await?;
    let has_image = |proxy: &Proxy| run.plan.missing_image(&proxy.id).is_none();
    if started_healthy
        && let Some(proxy) = proxies(&run.plan, &run.deployment).into_iter().find(has_image)
    {
        await_proxy(run, &proxy).await?;
        return Ok(LiveRoute::Proxy(proxy.services[0].clone()));
    }

    // Prefer the Service that an application of the manifests writes to.
    let mut services = services_of_master(run).await?;
    services.retain(|service| !leads_to_other_redis(run, service));
    let mut chosen_service = services
        .iter()
        .find(|service| application_writing_to(&run.plan, &run.deployment, service).is_some());
    // Without such an application, Sentinels are the better route. If there are none, take the
    // Service that an ordinary client would use.
    if chosen_service.is_none() && !has_sentinels {
        chosen_service = ServicePort::of_clients(&services);
    }
    match chosen_service {
        Some(service) => Ok(LiveRoute::Service(service.clone())),
        None => Ok(fallback_route),
    }
}

/// Whether the Service may also lead to a Redis other than the first master.
fn leads_to_other_redis(run: &SurvivalRun, service: &ServicePort) -> bool {
    let master = run.master();
    let servers = run.plan.roles.redis.iter().map(|redis| &redis.server);
    servers.filter(|server| server.services.contains(service)).any(|server| {
        // Some manifests keep replicas out of the Service with a readiness probe that passes
        // only on the master.
        let has_ready_replicas =
            server.replicas != Some(1) && !run.deployment.expected.has_unready_replicas_by_design;
        server.id.workload.to_string() != master.workload || has_ready_replicas
    })
}

/// Returns the proxies in front of this deployment that have a Service.
pub(super) fn proxies(plan: &SurvivalPlan, deployment: &LiveDeployment) -> Vec<Proxy> {
    let servers = &deployment.servers;
    let is_in_front_of_deployment = |proxy: &Proxy| {
        servers.iter().any(|server| proxy.backends.contains(&server.role.id.workload))
    };

    let mut proxies = plan.roles.proxies(&ObjectIndex::new(&plan.set));
    proxies.retain(|proxy| is_in_front_of_deployment(proxy) && !proxy.services.is_empty());
    proxies
}

/// Waits for a ready pod of the proxy. A timeout is no error here, because the errors of the
/// clients will show that the proxy is not ready.
async fn await_proxy(run: &SurvivalRun, proxy: &Proxy) -> Result<bool> {
    let workload = &proxy.id.workload;
    let awaited = format!("{workload} to be ready");
    run.await_within(run.timeouts.pod_replacement_ms(), &awaited, async |_| {
        let pods = run.target().list("Pod", Some(&workload.namespace)).await?;
        Ok(pods.iter().any(|pod| pod_belongs_to(pod, workload) && json::holds(pod, "Ready")))
    })
    .await
}

/// Returns the address and login of the Service through which applications reach the first
/// master, or `None` if there is no such Service.
pub async fn service_endpoint(run: &SurvivalRun) -> Result<Option<Endpoint>> {
    // The Services are those of the master before the event. After a failover, the master of a
    // Cluster may be in another workload and listen on another port. The login must then still
    // be that of the workload behind the Service.
    let initial_master = master_before_event(&run.observation());
    let mut login = run.deployment.endpoint(&run.master())?;
    if let Some(initial_master) = initial_master
        && initial_master.workload != run.master().workload
    {
        login = run.deployment.endpoint(&initial_master)?;
    }

    let services = services_of_master(run).await?;
    Ok(ServicePort::of_clients(&services).map(|service| via_service(&login, service)))
}

/// Returns the master of the poll before the event. If there were several, it is the one that
/// ranks highest.
fn master_before_event(observation: &EventObservation) -> Option<Member> {
    observation.before.view.master(None).cloned()
}

/// Returns the Services that led to the first master before the event, at the port that our
/// login uses.
async fn services_of_master(run: &SurvivalRun) -> Result<Vec<ServicePort>> {
    let Some(master) = master_before_event(&run.observation()) else { return Ok(Vec::new()) };
    let login = run.deployment.endpoint(&master)?;
    let mut role = run.deployment.server(&master)?.role.clone();
    // The running server may listen on another port than the manifests seem to say.
    // `listens_on` sets the real port in this copy of its role, and looks its Services up
    // again.
    if login.tls.is_none() {
        role.listens_on(login.port, &run.plan.set);
    }

    // Services that select only the master's pod come before those of the whole workload.
    let pod_services = role
        .pod_services(&ObjectIndex::new(&run.plan.set))
        .into_iter()
        .filter(|(pod, _)| *pod == master.pod)
        .map(|(_, service)| service);
    let candidates = pod_services.chain(role.services);

    let mut services = Vec::new();
    for service in candidates.filter(|service| service.tls == login.tls.is_some()) {
        // The API server may have refused the Service.
        if run.deployment.target.get(&service.key).await?.is_some() {
            services.push(service);
        }
    }
    Ok(services)
}

/// Returns the workload of an application that writes to this deployment only through the
/// Service.
fn application_writing_to(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    service: &ServicePort,
) -> Option<String> {
    let proxies = plan.roles.proxies(&ObjectIndex::new(&plan.set));
    let servers = &deployment.servers;

    for client in &plan.roles.clients {
        let workload = &client.id.workload;
        let is_server = servers.iter().any(|server| server.role.id.workload == *workload);
        let is_proxy = proxies.iter().any(|proxy| proxy.id.workload == *workload);
        let runs_to_completion = client.ends;
        if runs_to_completion || is_server || is_proxy {
            continue;
        }
        if writes_only_to(plan, deployment, service, &client.addresses) {
            return Some(workload.to_string());
        }
    }
    None
}

/// Whether an application with these addresses writes to this deployment, and only through the
/// Service.
fn writes_only_to(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    service: &ServicePort,
    addresses: &[Address],
) -> bool {
    // Ignore the addresses whose variable is named for readers, and those of an unrelated
    // Redis.
    let for_writing: Vec<&Address> = addresses
        .iter()
        .filter(|address| !is_for_readers(&address.variable))
        .filter(|address| {
            address.service == service.key || !names_unrelated_server(plan, deployment, address)
        })
        .collect();
    !for_writing.is_empty() && for_writing.iter().all(|address| names_service(address, service))
}

/// Whether the address names a Service of a server outside this deployment.
fn names_unrelated_server(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    address: &Address,
) -> bool {
    let servers = &deployment.servers;
    plan.roles
        .servers()
        .filter(|other| servers.iter().all(|server| server.role.id != other.id))
        .flat_map(|other| &other.services)
        .any(|service| service.key == address.service)
}

/// Records whether the Services that are meant for writers lead to replicas. Such a Service is
/// one that an application writes to, or the only entry to a replicated Redis.
pub(super) async fn sample_services(run: &SurvivalRun, view: &HealthView) -> Result {
    let topology = view.topology();
    let after_fault = run.has_faults();
    if !matches!(topology, RedisTopology::Replicated | RedisTopology::Sentinel) {
        return Ok(());
    }
    let Some(master) = view.master(None) else { return Ok(()) };

    // `NOBODYS` is a key name that no client ever creates.
    let acl_prefix = run.deployment.server(master)?.access.key_prefix();
    let absent_key = format!("{acl_prefix}{NOBODYS}");
    let services = services_of_master(run).await?;
    let has_single_entry = topology == RedisTopology::Replicated
        && proxies(&run.plan, &run.deployment).is_empty()
        && services.iter().filter(|service| !service.headless).count() == 1;

    for service in services.iter().filter(|service| !is_for_readers(&service.key.name)) {
        let application = application_writing_to(&run.plan, &run.deployment, service);
        let is_only_entry = has_single_entry && !service.headless;
        if application.is_none() && !is_only_entry {
            continue;
        }

        let login = run.deployment.endpoint(master)?;
        let endpoints = endpoints_to_sample(&run.deployment, service, &login, view);
        let read_only = count_read_only(&run.deployment, &endpoints, &absent_key).await?;
        run.recorder.edit().services.push(ServiceSample {
            service: service.key.name.clone(),
            application,
            after_fault,
            connections: endpoints.len(),
            read_only,
        });
    }
    Ok(())
}

/// Returns one endpoint for each connection that samples the Service.
fn endpoints_to_sample(
    deployment: &LiveDeployment,
    service: &ServicePort,
    login: &Endpoint,
    view: &HealthView,
) -> Vec<Endpoint> {
    let mut endpoints = Vec::new();

    // The name of a headless Service resolves to all its pods, and a client may pick any.
    if service.headless {
        for (member, _) in view.redis() {
            if member.ready
                && let Ok(server) = deployment.server(member)
                && server.role.services.contains(service)
            {
                endpoints.push(login.at(&member.ip, login.port));
            }
        }
    }

    // Any other Service picks a pod for each connection, so it is sampled many times.
    if endpoints.is_empty() {
        return vec![via_service(login, service); CONNECTIONS_PER_SAMPLE];
    }
    endpoints
}

/// Tries one write at each endpoint, and returns how many were answered with `READONLY`.
async fn count_read_only(
    deployment: &LiveDeployment,
    endpoints: &[Endpoint],
    absent_key: &str,
) -> Result<usize> {
    // `XX` sets only a key that exists. So a master changes nothing, and a replica still
    // refuses.
    let command = ["SET", absent_key, "", "XX"];

    let mut read_only_count = 0;
    for endpoint in endpoints {
        let reply = deployment.client.command_within(endpoint, &command, POLL_TIMEOUTS).await?;
        if matches!(reply.answer, Answer::Refused(error) if error.starts_with("READONLY")) {
            read_only_count += 1;
        }
    }
    Ok(read_only_count)
}

/// Returns the same login at the DNS name of the Service.
fn via_service(login: &Endpoint, service: &ServicePort) -> Endpoint {
    let host = format!("{}.{}.svc.cluster.local", service.key.name, service.key.namespace);
    // A headless Service maps no ports.
    let port = if service.headless { login.port } else { service.port };
    login.at(host, port)
}

/// Whether an application uses the address to reach Redis, not a Sentinel, through this Service.
fn names_service(address: &Address, service: &ServicePort) -> bool {
    let is_same_name = address.host.split('.').next() == Some(service.key.name.as_str());
    let is_same_port = address.port.is_none_or(|port| port == service.port);
    let is_for_sentinels = address.variable.to_lowercase().contains("sentinel");
    is_same_name && is_same_port && !is_for_sentinels
}
