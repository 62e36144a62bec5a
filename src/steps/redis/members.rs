//! The Redis and the Sentinels of a set as they run now: who is master, and whom each Sentinel takes for it.

use crate::{
    fault::key_of,
    manifest::{ObjectKey, roles},
    steps::{
        Failure, Step, World,
        stage::{
            Stage,
            address::{in_pod, stable_name},
            live::{is_ending, is_of},
            obstacles::nothing_stands_for,
            workload::Redis,
        },
    },
    survival::{
        deployment::{Deployment, Server},
        login::Access,
        view::View,
    },
    target::ContainerRef,
    traffic::{Endpoint, Observable, Observing},
};
use serde_json::Value;
use std::{collections::BTreeSet, fmt, rc::Rc};

/// A Redis or a Sentinel in its pod.
#[derive(Clone, Debug)]
pub(in crate::steps) struct Member {
    /// The pod's name.
    pub(in crate::steps) name: String,
    pub(in crate::steps) container: ContainerRef,
    /// The pod itself, by its address.
    pub(in crate::steps) endpoint: Endpoint,
    /// The name that it keeps when it is made anew with another address, if it has one.
    host: Option<String>,
}

impl Member {
    /// The pod.
    pub(in crate::steps) fn key(&self) -> ObjectKey {
        ObjectKey { kind: "Pod".into(), namespace: self.container.namespace.clone(), name: self.name.clone() }
    }

    /// What its Sentinel is called.
    pub(in crate::steps) fn as_sentinel(&self) -> String {
        format!("Sentinel of {}", self.name)
    }
}

/// One poll of the survival engine, with the address of each member.
#[derive(Clone, Debug)]
pub(in crate::steps) struct Members {
    pub(in crate::steps) view: View,
    pub(in crate::steps) redis: Vec<Member>,
    pub(in crate::steps) sentinels: Vec<Member>,
}

impl Members {
    /// Those that call themselves master.
    pub(in crate::steps) fn masters(&self) -> impl Iterator<Item = &Member> {
        self.redis.iter().filter(|member| self.view.masters().any(|(master, _)| master.pod == member.name))
    }

    /// Any other Redis.
    pub(in crate::steps) fn another_than(&self, known: &Member) -> Option<&Member> {
        self.redis.iter().find(|member| member.name != known.name)
    }

    /// Their pods, of which one may run both.
    pub(in crate::steps) fn pods(&self) -> BTreeSet<ObjectKey> {
        self.redis.iter().chain(&self.sentinels).map(Member::key).collect()
    }

    /// How many Sentinels name the Redis of this pod as master.
    pub(in crate::steps) fn votes(&self, pod: &str) -> usize {
        self.view.members.iter().filter(|member| member.pod == pod).map(|member| self.view.votes(member)).sum()
    }

    /// The master that has taken over from the pod `old`.
    pub(in crate::steps) fn successor(&self, old: &str) -> Option<&Member> {
        let new = self.view.successors(old).find(|new| self.view.votes(new) > self.sentinels.len() / 2)?;
        self.redis.iter().find(|member| member.name == new.pod)
    }

    /// The Sentinels in TILT mode: `Sentinel of redis-0`.
    pub(in crate::steps) fn tilted(&self) -> BTreeSet<String> {
        self.view.sentinels().filter(|(_, sentinel)| sentinel.tilt).map(|(member, _)| format!("Sentinel of {}", member.pod)).collect()
    }
}

impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.view.fmt(f)
    }
}

impl Stage {
    /// How many pods a workload asks for now: a runbook may have changed what its manifests say.
    async fn asked_for(&mut self, workload: &ObjectKey, by_manifests: Option<u64>) -> Step<Option<u64>> {
        let live = self.target().await?.get(workload).await?;
        Ok(live.and_then(|live| live["spec"]["replicas"].as_u64()).or(by_manifests))
    }
}

impl World {
    /// The Redis and Sentinels of the set, to be asked again and again; it must have both.
    pub(in crate::steps) async fn group(&mut self) -> Step<Group> {
        self.stage.monitor()?;
        let roles = self.stage.roles()?;
        for id in roles.sentinels.iter().map(|sentinel| &sentinel.server.id) {
            // A runbook may have applied everything.
            if let Some(without) = self.stage.applied().ok().and_then(|applied| applied.left_out(&id.workload, &id.name)) {
                return Err(nothing_stands_for(without, "redis-sentinel"));
            }
        }
        self.everybody().await
    }

    /// All Redis of the set, and its Sentinels where it has some.
    pub(in crate::steps) async fn everybody(&mut self) -> Step<Group> {
        let (mut redis, endpoint) = (self.stage.redis()?, self.stage.endpoint(0).await?);
        let mut sentinels = self.stage.roles()?.sentinels.clone();
        redis.role.server.replicas = self.stage.asked_for(&redis.workload, redis.role.server.replicas).await?;
        for sentinel in &mut sentinels {
            sentinel.server.replicas = self.stage.asked_for(&sentinel.server.id.workload, sentinel.server.replicas).await?;
        }
        let (target, client) = (self.stage.target().await?, self.client().await?);
        let tls = endpoint.sentinels.as_ref().and_then(|sentinels| sentinels.tls.clone());
        let sentinel_login = Endpoint { tls, password: self.stage.sentinel_password.clone(), ..Endpoint::default() };
        let server = |role: &roles::Server, is_sentinel, login| {
            Rc::new(Server { role: role.clone(), is_sentinel, access: Access::with(role, is_sentinel, login), left_out: Vec::new() })
        };
        let mut servers = vec![server(&redis.role.server, false, &endpoint)];
        servers.extend(sentinels.iter().map(|sentinel| server(&sentinel.server, true, &sentinel_login)));
        let mut deployment = Deployment::new(target, client, servers);
        deployment.monitored.extend(sentinels.iter().flat_map(|sentinel| &sentinel.monitors).next().map(|monitor| monitor.name.clone()));
        Ok(Group { deployment, redis, endpoint, sentinels, sentinel_login })
    }
}

/// A master, its replicas and their Sentinels, whichever pods they are in.
pub(in crate::steps) struct Group {
    deployment: Deployment,
    redis: Redis,
    endpoint: Endpoint,
    sentinels: Vec<roles::Sentinel>,
    sentinel_login: Endpoint,
}

impl Group {
    /// How many Redis are asked for.
    pub(in crate::steps) fn size(&self) -> u64 {
        self.redis.role.server.replicas.unwrap_or(1)
    }

    /// How many Sentinels are asked for.
    pub(in crate::steps) fn sentinels(&self) -> u64 {
        self.sentinels.iter().map(|sentinel| sentinel.server.replicas.unwrap_or(1)).sum()
    }

    /// Every Redis that has an address and is not ending.
    pub(in crate::steps) async fn redis(&self) -> Step<Vec<Member>> {
        let pods = self.redis.pods(self.deployment.target.as_ref()).await?;
        Ok(members(&pods, &self.redis.container, &self.endpoint, self.redis.role.server.entrance().0))
    }

    /// The same, as many as are asked for: of one that is not there nothing would be proved.
    pub(in crate::steps) async fn every_redis(&self) -> Step<Vec<Member>> {
        complete(self.redis().await?, self.size(), "Redis")
    }

    /// Every Sentinel that has an address and is not ending.
    pub(in crate::steps) async fn watchers(&self) -> Step<Vec<Member>> {
        let mut all = Vec::new();
        for sentinel in &self.sentinels {
            let workload = &sentinel.server.id.workload;
            let mut pods = self.deployment.target.list("Pod", Some(&workload.namespace)).await?;
            pods.retain(|pod| is_of(pod, workload));
            all.extend(members(&pods, &sentinel.server.id.name, &self.sentinel_login, sentinel.server.entrance().0));
        }
        Ok(all)
    }

    /// The same, as many as are asked for.
    pub(in crate::steps) async fn every_watcher(&self) -> Step<Vec<Member>> {
        complete(self.watchers().await?, self.sentinels(), "Sentinels")
    }

    /// Polls every member that has an address and is not terminating.
    pub(in crate::steps) async fn look(&self) -> Step<Members> {
        let mut seen = Members { view: self.deployment.poll().await?, redis: Vec::new(), sentinels: Vec::new() };
        seen.view.members.retain(|member| !member.terminating && !member.ip.is_empty());
        for member in &seen.view.members {
            let (list, login) =
                if member.is_sentinel { (&mut seen.sentinels, &self.sentinel_login) } else { (&mut seen.redis, &self.endpoint) };
            let port = self.deployment.server(member)?.role.entrance().0;
            list.extend(members(std::slice::from_ref(&self.deployment.pod(member).json), &member.container, login, port));
        }
        Ok(seen)
    }

    /// Looks at all of them twenty times a second until it is told to stop.
    pub(in crate::steps) async fn observe(&self) -> Step<Observing> {
        let redis = self.redis().await?.into_iter();
        let redis = redis.map(|member| Observable { name: member.name, endpoint: member.endpoint, host: member.host, sentinel_of: None });
        let sentinels = self.watchers().await?.into_iter().map(|member| Observable {
            name: member.as_sentinel(),
            endpoint: member.endpoint,
            host: member.host,
            sentinel_of: Some(self.deployment.monitored.concat()),
        });
        Ok(self.deployment.client.observe(redis.chain(sentinels).collect()).await?)
    }
}

fn complete(members: Vec<Member>, wanted: u64, what: &str) -> Step<Vec<Member>> {
    if u64::try_from(members.len()) != Ok(wanted) {
        return Err(Failure::broken(format!("{} of {wanted} {what} are there", members.len())));
    }
    Ok(members)
}

fn members(pods: &[Value], container: &str, endpoint: &Endpoint, port: u16) -> Vec<Member> {
    let member = |pod: &Value| {
        let key = key_of(pod);
        Some(Member {
            endpoint: in_pod(endpoint, pod, port)?,
            container: ContainerRef { namespace: key.namespace, pod: key.name.clone(), container: container.to_owned() },
            host: stable_name(pod),
            name: key.name,
        })
    };
    pods.iter().filter(|pod| !is_ending(pod)).filter_map(member).collect()
}
