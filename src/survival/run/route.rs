//! Chooses how clients connect: the way the set's own applications do.

use super::{Run, shards::LiveShard};
use crate::{
    base::wait::Poll,
    manifest::{
        Index,
        applications::is_for_readers,
        roles::{Address, Proxy, ServicePort},
    },
    survival::{
        Result,
        deployment::LIMITS,
        observation::{ClientRoute, ServiceSample},
        traffic::{Answer, Endpoint, NOBODYS},
        view::{Member, Topology, View},
    },
    targets::is_of,
};
use k8s_openapi::api::core::v1::Pod;
use serde::Deserialize as _;

/// Connections per Service. One replica behind it, beside the master, is missed once in a million
/// samples.
const CONNECTIONS: usize = 20;

pub(super) enum Route {
    Service(ServicePort),
    Proxy(ServicePort),
    Sentinels,
    Cluster,
    /// No Service leads to the master alone.
    Pods,
}

impl Route {
    pub(super) fn recorded(&self) -> ClientRoute {
        match self {
            Self::Service(service) => ClientRoute::Service(service.key.name.clone()),
            Self::Proxy(service) => ClientRoute::Proxy(service.key.name.clone()),
            Self::Sentinels => ClientRoute::Sentinels,
            Self::Cluster => ClientRoute::Cluster,
            Self::Pods => ClientRoute::Pods,
        }
    }
}

fn through(login: &Endpoint, service: &ServicePort) -> Endpoint {
    login.at(
        format!("{}.{}.svc.cluster.local", service.key.name, service.key.namespace),
        if service.headless { login.port } else { service.port },
    )
}

impl Run {
    pub(super) async fn choose_route(&self, view: &View) -> Result<Route> {
        let is_healthy = self.observation.borrow().before.problems.is_empty();
        let topology = view.topology();
        if topology == Topology::Cluster {
            return Ok(Route::Cluster);
        }
        let by_sentinels = topology == Topology::Sentinel && is_healthy;
        // A pod with a blocked sidecar is in no Service.
        if self.expected.masters != Some(1)
            || view.members.iter().any(|member| member.blocked_sidecar.is_some())
        {
            return Ok(if by_sentinels { Route::Sentinels } else { Route::Pods });
        }
        if self.plan.resource().is_some()
            && let Some(service) = self.master_service(self.services().await?).await?
        {
            return Ok(Route::Service(service));
        }
        self.sample_services(view).await?;
        if let Some(proxy) = self
            .proxies()
            .into_iter()
            .find(|proxy| is_healthy && self.plan.missing_image(&proxy.id).is_none())
        {
            self.await_proxy(&proxy).await?;
            return Ok(Route::Proxy(proxy.services[0].clone()));
        }
        let mut services = self.services().await?;
        let is_shared = |service: &ServicePort| {
            let own = self.shards.borrow()[0].master.clone();
            let mut behind = self
                .plan
                .roles
                .redis
                .iter()
                .filter(|redis| redis.server.services.contains(service));
            behind.any(|redis| {
                redis.server.id.workload.to_string() != own.workload
                    || redis.server.replicas != Some(1) && !self.expected.unready_replicas
            })
        };
        services.retain(|service| !is_shared(service));
        let of_application = services.iter().find(|service| self.application_of(service).is_some());
        Ok(
            match of_application.or_else(|| {
                ServicePort::of_clients(&services).filter(|_| topology != Topology::Sentinel)
            }) {
                Some(service) => Route::Service(service.clone()),
                None if by_sentinels => Route::Sentinels,
                None => Route::Pods,
            },
        )
    }

    /// The proxies in front of this deployment that have a Service.
    pub(crate) fn proxies(&self) -> Vec<Proxy> {
        let is_own = |proxy: &Proxy| {
            self.deployment
                .servers
                .iter()
                .any(|server| proxy.backends.contains(&server.role.id.workload))
        };
        self.plan
            .roles
            .proxies(&Index::of(&self.plan.set))
            .into_iter()
            .filter(|proxy| is_own(proxy) && !proxy.services.is_empty())
            .collect()
    }

    /// Waits for a ready pod of the proxy. If none comes, the clients' errors show it.
    async fn await_proxy(&self, proxy: &Proxy) -> Result {
        let (workload, until) =
            (&proxy.id.workload, self.deployment.now_ms() + self.timeouts.start());
        self.watch(async |view| {
            let mut is_ready = false;
            for pod in self
                .deployment
                .target
                .list("Pod", Some(&workload.namespace))
                .await?
                .iter()
                .filter(|pod| is_of(pod, workload))
            {
                let conditions = Pod::deserialize(pod)?
                    .status
                    .and_then(|status| status.conditions)
                    .unwrap_or_default();
                is_ready |= conditions
                    .iter()
                    .any(|condition| condition.type_ == "Ready" && condition.status == "True");
            }
            Ok(if is_ready || view.at_ms > until {
                Poll::Ready(())
            } else {
                self.awaiting(format!("{workload} to be ready"), until)
            })
        })
        .await
    }

    /// The Service through which applications reach the first master, with its login.
    pub(crate) async fn service(&self) -> Result<Option<Endpoint>> {
        // The masters of a Cluster may listen on different ports, so the login must be that of the
        // Service's own.
        let first = self.observation.borrow().before.view.master(None).cloned();
        let mut login = self.deployment.endpoint(&self.master())?;
        if let Some(first) = first.filter(|first| first.workload != self.master().workload) {
            login = self.deployment.endpoint(&first)?;
        }
        Ok(ServicePort::of_clients(&self.services().await?).map(|service| through(&login, service)))
    }

    /// The Services that led to the first master, at the port that our login uses.
    async fn services(&self) -> Result<Vec<ServicePort>> {
        let Some(master) = self.observation.borrow().before.view.master(None).cloned() else {
            return Ok(Vec::new());
        };
        let (login, mut role) =
            (self.deployment.endpoint(&master)?, self.deployment.server(&master)?.role.clone());
        if login.tls.is_none() {
            role.listens_on(login.port, &self.plan.set);
        }
        let pinned = role
            .pod_services(&Index::of(&self.plan.set))
            .into_iter()
            .filter(|(pod, _)| *pod == master.pod)
            .map(|(_, service)| service);
        let mut services = Vec::new();
        for service in
            pinned.chain(role.services).filter(|service| service.tls == login.tls.is_some())
        {
            // The API server may have refused it.
            if self.deployment.target.get(&service.key).await?.is_some() {
                services.push(service);
            }
        }
        Ok(services)
    }

    /// An application whose only address for writing to this deployment is the Service.
    fn application_of(&self, service: &ServicePort) -> Option<String> {
        let (proxies, servers) =
            (self.plan.roles.proxies(&Index::of(&self.plan.set)), &self.deployment.servers);
        let is_elsewhere = |address: &Address| {
            let mut others = self
                .plan
                .roles
                .servers()
                .filter(|other| servers.iter().all(|server| server.role.id != other.id));
            address.service != service.key
                && others
                    .any(|other| other.services.iter().any(|theirs| theirs.key == address.service))
        };
        let is_the_service = |address: &Address| {
            address.host.split('.').next() == Some(&service.key.name)
                && address.port.is_none_or(|port| port == service.port)
                && !address.variable.to_lowercase().contains("sentinel")
        };
        let mut applications = self.plan.roles.clients.iter().filter(|client| {
            let is_infrastructure = servers
                .iter()
                .map(|server| &server.role.id)
                .chain(proxies.iter().map(|proxy| &proxy.id))
                .any(|id| id.workload == client.id.workload);
            let mut writing = client
                .addresses
                .iter()
                .filter(|address| !is_for_readers(&address.variable) && !is_elsewhere(address))
                .peekable();
            !client.ends
                && !is_infrastructure
                && writing.peek().is_some()
                && writing.all(is_the_service)
        });
        applications.next().map(|client| client.id.workload.to_string())
    }

    /// Records whether the Services that are meant for writers lead to replicas.
    pub(super) async fn sample_services(&self, view: &View) -> Result {
        let (topology, after_fault) = (view.topology(), self.has_faults());
        let Some(master) = view
            .master(None)
            .filter(|_| matches!(topology, Topology::Replicated | Topology::Sentinel))
        else {
            return Ok(());
        };
        let key = format!("{}{NOBODYS}", self.deployment.server(master)?.access.key_prefix());
        let services = self.services().await?;
        let is_only_way = topology == Topology::Replicated
            && self.proxies().is_empty()
            && services.iter().filter(|service| !service.headless).count() == 1;
        for service in services.iter().filter(|service| !is_for_readers(&service.key.name)) {
            let application = self.application_of(service);
            if application.is_none() && (service.headless || !is_only_way) {
                continue;
            }
            let login = self.deployment.endpoint(master)?;
            // The name of a headless Service resolves to all its pods, and a client may pick any.
            let is_behind = |member: &Member| {
                member.ready
                    && self
                        .deployment
                        .server(member)
                        .is_ok_and(|server| server.role.services.contains(service))
            };
            let pods = view.redis().filter(|(member, _)| service.headless && is_behind(member));
            let mut endpoints: Vec<Endpoint> =
                pods.map(|(member, _)| login.at(&member.ip, login.port)).collect();
            if endpoints.is_empty() {
                endpoints = vec![through(&login, service); CONNECTIONS];
            }
            let mut sample = ServiceSample {
                service: service.key.name.clone(),
                application,
                after_fault,
                connections: endpoints.len(),
                read_only: 0,
            };
            for endpoint in &endpoints {
                let reply = self
                    .deployment
                    .client
                    .command_within(endpoint, &["SET", &key, "", "XX"], LIMITS)
                    .await?;
                sample.read_only += usize::from(
                    matches!(reply.answer, Answer::Refused(why) if why.starts_with("READONLY")),
                );
            }
            self.observation.borrow_mut().services.push(sample);
        }
        Ok(())
    }

    /// Where the shard's client connects; `None` while the view offers nothing better than what it
    /// has.
    pub(super) fn address(&self, shard: &LiveShard, view: &View) -> Result<Option<Endpoint>> {
        let login = self.deployment.endpoint(&shard.master)?;
        let by_sentinels = match &*self.route.borrow() {
            None => return Ok(None),
            Some(Route::Pods) => return Ok(Some(login)),
            Some(Route::Service(service)) => return Ok(Some(through(&login, service))),
            Some(Route::Proxy(service)) => {
                // Some proxies close the connection at `INFO`, and others answer it themselves.
                let mut endpoint = through(&login, service);
                endpoint.renamed.insert("INFO".into(), "".into());
                return Ok(Some(endpoint));
            }
            Some(Route::Sentinels) => true,
            Some(Route::Cluster) => false,
        };
        let seeds = view
            .members
            .iter()
            .filter(|member| member.is_sentinel == by_sentinels && member.answers());
        let seeds =
            seeds.map(|member| self.deployment.endpoint(member)).collect::<Result<Vec<_>>>()?;
        let addresses: Vec<(String, u16)> =
            seeds.iter().map(|seed| (seed.host.clone(), seed.port)).collect();
        // A client keeps a working connection, even to a master that has been replaced.
        if seeds.is_empty() || shard.writer.is_writing() {
            return Ok(None);
        }
        let login = login.at("", login.port);
        Ok(Some(match &shard.monitor {
            Some(name) if by_sentinels => login.via_sentinels(name, &seeds[0], addresses),
            _ => login.via_cluster(addresses, &shard.prefix),
        }))
    }
}
