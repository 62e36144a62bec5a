//! The Redis and the Sentinels of a set as they run now: who is master, and whom each Sentinel takes for it.

use crate::{
    fault::key_of,
    manifest::{ObjectKey, roles},
    steps::{
        Failure, Step, World,
        redis::told_by,
        stage::{
            Stage,
            address::{in_pod, stable_name},
            live::{is_ending, is_of},
            obstacles::nothing_stands_for,
            workload::Redis,
        },
    },
    target::{ContainerRef, Target},
    traffic::{Answer, Client, Endpoint, Limits, Observable, Observing, Reply, Secret, Value as Told},
};
use futures::future::{try_join, try_join_all};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    sync::Arc,
};

/// As long as one question waits: whoever is gone or frozen does not hold up the others.
const ASKED: Limits = Limits { connect_ms: 1000, answer_ms: 1000 };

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

    /// Whether the host that a Sentinel or a replica names is this pod: by its name or by its address.
    pub(in crate::steps) fn is_at(&self, host: &str) -> bool {
        host == self.endpoint.host || host.split('.').next() == Some(self.name.as_str())
    }
}

/// What a Redis says of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::steps) enum Role {
    Master,
    Replica {
        of: String,
        linked: bool,
    },
    /// It does not answer, or refuses to tell.
    Silent(String),
}

impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Master => f.write_str("is master"),
            Self::Replica { of, linked: true } => write!(f, "follows {of}"),
            Self::Replica { of, linked: false } => write!(f, "does not reach its master {of}"),
            Self::Silent(why) => write!(f, "does not answer ({why})"),
        }
    }
}

/// What a Sentinel says of the master that it watches.
#[derive(Clone, Debug, Default)]
pub(in crate::steps) struct View(BTreeMap<String, String>);

impl View {
    fn of(reply: &Reply) -> Option<Self> {
        let Answer::Value(value) = &reply.answer else { return None };
        let words: Vec<String> = value.array()?.iter().filter_map(Told::text).collect();
        Some(Self(words.chunks_exact(2).map(|pair| (pair[0].clone(), pair[1].clone())).collect()))
    }

    /// The host of the master.
    pub(in crate::steps) fn master(&self) -> &str {
        self.0.get("ip").map_or("", String::as_str)
    }

    /// `num-other-sentinels`, `num-slaves`, `quorum`, `config-epoch`.
    pub(in crate::steps) fn number(&self, name: &str) -> u64 {
        self.0.get(name).and_then(|value| value.parse().ok()).unwrap_or(0)
    }

    /// `master`, or with it what is wrong: `master,o_down`.
    pub(in crate::steps) fn flags(&self) -> &str {
        self.0.get("flags").map_or("", String::as_str)
    }
}

/// All members at one look, each with what it says.
#[derive(Clone, Debug)]
pub(in crate::steps) struct Members {
    pub(in crate::steps) redis: Vec<(Member, Role)>,
    pub(in crate::steps) sentinels: Vec<(Member, Option<View>)>,
}

impl Members {
    /// Those that call themselves master.
    pub(in crate::steps) fn masters(&self) -> impl Iterator<Item = &Member> {
        self.redis.iter().filter(|(_, role)| *role == Role::Master).map(|(member, _)| member)
    }

    /// Any other Redis.
    pub(in crate::steps) fn another_than(&self, known: &Member) -> Option<&Member> {
        self.redis.iter().map(|(member, _)| member).find(|member| member.name != known.name)
    }

    /// Their pods, of which one may run both.
    pub(in crate::steps) fn pods(&self) -> BTreeSet<ObjectKey> {
        let all = self.redis.iter().map(|(member, _)| member).chain(self.sentinels.iter().map(|(member, _)| member));
        all.map(Member::key).collect()
    }

    /// How many Sentinels take it for the master.
    pub(in crate::steps) fn votes(&self, member: &Member) -> usize {
        self.views().filter(|(_, view)| member.is_at(view.master())).count()
    }

    /// Host and port of the master that every Sentinel names in peace, with at least so many replicas, and that each of these Redis is or
    /// follows.
    pub(in crate::steps) fn settled_master(&self, replicas: u64) -> Option<(String, u16)> {
        let (_, first) = self.views().next()?;
        let (host, port) = (first.master(), u16::try_from(first.number("port")).ok()?);
        let is_at_peace = |view: &View| view.master() == host && view.flags() == "master" && view.number("num-slaves") >= replicas;
        let has_its_place = |(member, role): &(Member, Role)| match role {
            Role::Master => member.is_at(host),
            Role::Replica { linked, .. } => *linked,
            Role::Silent(_) => false,
        };
        (self.views().all(|(_, view)| is_at_peace(view)) && self.redis.iter().all(has_its_place)).then(|| (host.to_owned(), port))
    }

    /// Each Sentinel that answers, with its name.
    pub(in crate::steps) fn views(&self) -> impl Iterator<Item = (&str, &View)> {
        self.sentinels.iter().filter_map(|(member, view)| Some((member.name.as_str(), view.as_ref()?)))
    }
}

impl fmt::Display for Members {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let redis = self.redis.iter().map(|(member, role)| format!("{} {role}", member.name));
        let sentinels = self.sentinels.iter().map(|(member, view)| match view {
            Some(view) => format!(
                "the Sentinel of {} names {} ({}; {} replicas, {} other Sentinels)",
                member.name,
                view.master().split('.').next().unwrap_or_default(),
                view.flags(),
                view.number("num-slaves"),
                view.number("num-other-sentinels"),
            ),
            None => format!("the Sentinel of {} does not answer", member.name),
        });
        f.write_str(&redis.chain(sentinels).collect::<Vec<_>>().join("; "))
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
        let master =
            sentinels.iter().flat_map(|sentinel| &sentinel.monitors).next().map(|monitor| monitor.name.clone()).unwrap_or_default();
        Ok(Group { target, client, redis, endpoint, sentinels, sentinel_password: self.stage.sentinel_password.clone(), master })
    }
}

/// A master, its replicas and their Sentinels, whichever pods they are in.
pub(in crate::steps) struct Group {
    target: Arc<dyn Target>,
    client: Arc<Client>,
    redis: Redis,
    endpoint: Endpoint,
    sentinels: Vec<roles::Sentinel>,
    sentinel_password: Option<Secret>,
    /// What the Sentinels call their master; empty without them.
    master: String,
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
        let pods = self.redis.pods(self.target.as_ref()).await?;
        Ok(members(&pods, &self.redis.container, &self.endpoint, self.redis.role.server.entrance().0))
    }

    /// The same, as many as are asked for: of one that is not there nothing would be proved.
    pub(in crate::steps) async fn every_redis(&self) -> Step<Vec<Member>> {
        complete(self.redis().await?, self.size(), "Redis")
    }

    /// Every Sentinel that has an address and is not ending.
    pub(in crate::steps) async fn watchers(&self) -> Step<Vec<Member>> {
        let tls = self.endpoint.sentinels.as_ref().and_then(|sentinels| sentinels.tls.clone());
        let (mut all, endpoint) = (Vec::new(), Endpoint { tls, password: self.sentinel_password.clone(), ..Endpoint::default() });
        for sentinel in &self.sentinels {
            let workload = &sentinel.server.id.workload;
            let mut pods = self.target.list("Pod", Some(&workload.namespace)).await?;
            pods.retain(|pod| is_of(pod, workload));
            all.extend(members(&pods, &sentinel.server.id.name, &endpoint, sentinel.server.entrance().0));
        }
        Ok(all)
    }

    /// The same, as many as are asked for.
    pub(in crate::steps) async fn every_watcher(&self) -> Step<Vec<Member>> {
        complete(self.watchers().await?, self.sentinels(), "Sentinels")
    }

    /// Asks every one of them once.
    pub(in crate::steps) async fn look(&self) -> Step<Members> {
        let (redis, sentinels) = try_join(self.redis(), self.watchers()).await?;
        let roles = try_join_all(redis.iter().map(|member| role(&self.client, member)));
        let views = try_join_all(sentinels.iter().map(|member| view(&self.client, member, &self.master)));
        let (roles, views) = try_join(roles, views).await?;
        Ok(Members { redis: redis.into_iter().zip(roles).collect(), sentinels: sentinels.into_iter().zip(views).collect() })
    }

    /// Those Sentinels that say they take part in nothing, since they have stood still: `Sentinel of redis-0`.
    pub(in crate::steps) async fn tilted(&self) -> Step<BTreeSet<String>> {
        let sentinels = self.watchers().await?;
        let replies =
            try_join_all(sentinels.iter().map(|member| self.client.command_within(&member.endpoint, &["INFO", "sentinel"], ASKED)));
        let is_tilted = |reply: &Reply| reply.text().is_some_and(|info| told_by(&info, "sentinel_tilt") == Some("1"));
        let all = sentinels.iter().zip(replies.await?);
        Ok(all.filter(|(_, reply)| is_tilted(reply)).map(|(member, _)| member.as_sentinel()).collect())
    }

    /// Looks at all of them twenty times a second until it is told to stop.
    pub(in crate::steps) async fn observe(&self) -> Step<Observing> {
        let redis = self.redis().await?.into_iter();
        let redis = redis.map(|member| Observable { name: member.name, endpoint: member.endpoint, host: member.host, sentinel_of: None });
        let sentinels = self.watchers().await?.into_iter().map(|member| Observable {
            name: member.as_sentinel(),
            endpoint: member.endpoint,
            host: member.host,
            sentinel_of: Some(self.master.clone()),
        });
        Ok(self.client.observe(redis.chain(sentinels).collect()).await?)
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

async fn role(client: &Client, member: &Member) -> Step<Role> {
    let reply = client.command_within(&member.endpoint, &["ROLE"], ASKED).await?;
    let Answer::Value(value) = &reply.answer else { return Ok(Role::Silent(reply.to_string())) };
    let json = value.to_json();
    Ok(match json[0].as_str() {
        Some("master") => Role::Master,
        Some("slave") => Role::Replica { of: json[1].as_str().unwrap_or_default().to_owned(), linked: json[3] == "connected" },
        _ => Role::Silent(reply.to_string()),
    })
}

async fn view(client: &Client, member: &Member, master: &str) -> Step<Option<View>> {
    Ok(View::of(&client.command_within(&member.endpoint, &["SENTINEL", "MASTER", master], ASKED).await?))
}
