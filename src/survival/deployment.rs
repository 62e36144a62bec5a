//! Polls the pods of a running deployment and asks each Redis and Sentinel for its state.

use super::{
    Error, Result,
    fault::is_placeholder,
    login::{Access, Login},
    replies,
    view::{Member, Problem, Restarted, Sentinel, State, View},
};
use crate::{
    manifest::{ObjectKey, roles},
    survival::traffic::{Answer, Client, Endpoint, Limits, NOBODYS},
    targets::{
        ContainerRef, Obstacle, Target, is_of,
        status::{ContainerKind, ContainerStatus},
    },
};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::{Pod, PodStatus};
use serde::Deserialize as _;
use serde_json::Value;
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

/// A pod that is gone or frozen must not hold up the poll of the others for long.
pub(super) const LIMITS: Limits = Limits { connect_ms: 500, answer_ms: 1000 };
/// How long a run waits for a healthcheck that nothing else waits for.
const TO_BE_HEALTHY: Duration = Duration::from_secs(5);

/// A Redis or Sentinel container of the manifests.
pub(crate) struct Server {
    pub(crate) role: roles::Server,
    pub(crate) is_sentinel: bool,
    pub(crate) access: Access,
    /// Containers of its pod whose image is not available.
    pub(crate) left_out: Vec<String>,
    /// It is a Compose service for whose health nothing waits.
    pub(crate) serves_when_unhealthy: bool,
}

impl Server {
    pub(crate) fn runs(&self, member: &Member) -> bool {
        member.is_sentinel == self.is_sentinel
            && member.container == self.role.id.name
            && member.workload == self.role.id.workload.to_string()
    }
}

impl Problem {
    /// Whether it is about a pod of this server.
    pub(super) fn is_in(&self, server: &Server) -> bool {
        self.workload == server.role.id.workload.to_string()
    }
}

/// A pod as it was last seen.
pub(crate) struct LivePod {
    pub(crate) json: Value,
    pub(crate) typed: Pod,
}

/// The Redis and Sentinels that belong together.
pub(crate) struct Deployment {
    pub(crate) target: Arc<dyn Target>,
    pub(crate) client: Arc<Client>,
    pub(crate) servers: Vec<Rc<Server>>,
    /// The names under which Sentinels monitor this deployment; empty if all their masters count.
    pub(crate) monitored: Vec<String>,
    /// The UIDs of pods that run other manifests, and may have another login.
    pub(super) outdated: BTreeSet<String>,
    /// The processes that faults have ended. The status of a pod may still show one as ready.
    pub(super) ended: RefCell<Vec<Member>>,
    began: Instant,
    /// By UID.
    pods: RefCell<BTreeMap<String, Rc<LivePod>>>,
}

impl Deployment {
    pub(crate) fn new(
        target: Arc<dyn Target>,
        client: Arc<Client>,
        servers: Vec<Rc<Server>>,
    ) -> Self {
        let (monitored, outdated, ended, pods) = Default::default();
        Self { target, client, servers, monitored, outdated, ended, began: Instant::now(), pods }
    }

    /// The deployment of other manifests in the same place, with the same clock.
    pub(super) fn successor(&self, servers: Vec<Rc<Server>>, outdated: BTreeSet<String>) -> Self {
        Self {
            outdated,
            began: self.began,
            pods: self.pods.clone(),
            ..Self::new(Arc::clone(&self.target), Arc::clone(&self.client), servers)
        }
    }

    /// The clock of views and observations.
    pub(crate) fn now_ms(&self) -> u64 {
        u64::try_from(self.began.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Asks every member once.
    pub(crate) async fn poll(&self) -> Result<View> {
        let at_ms = self.now_ms();
        let mut namespaces = BTreeMap::new();
        let mut members = Vec::new();
        for server in &self.servers {
            let workload = &server.role.id.workload;
            if !namespaces.contains_key(&workload.namespace) {
                namespaces.insert(
                    &workload.namespace,
                    self.target.list("Pod", Some(&workload.namespace)).await?,
                );
            }
            for json in namespaces[&workload.namespace]
                .iter()
                .filter(|pod| is_of(pod, workload) && !is_placeholder(pod))
            {
                members.push(self.member(server, self.remember(json)?));
            }
        }
        Ok(View { at_ms, members: try_join_all(members).await? })
    }

    fn remember(&self, json: &Value) -> Result<Rc<LivePod>> {
        let (uid, mut pods) =
            (json["metadata"]["uid"].as_str().unwrap_or_default(), self.pods.borrow_mut());
        if pods.get(uid).is_none_or(|known| {
            known.json["status"] != json["status"] || known.json["metadata"] != json["metadata"]
        }) {
            pods.insert(
                uid.to_owned(),
                Rc::new(LivePod { json: json.clone(), typed: Pod::deserialize(json)? }),
            );
        }
        Ok(Rc::clone(&pods[uid]))
    }

    /// The pod of a member that a poll of this deployment returned.
    pub(crate) fn pod(&self, member: &Member) -> Rc<LivePod> {
        Rc::clone(&self.pods.borrow()[&member.uid])
    }

    pub(crate) fn container(&self, member: &Member) -> ContainerRef {
        ContainerRef {
            namespace: self.key(member).namespace,
            pod: member.pod.clone(),
            container: member.container.clone(),
        }
    }

    pub(crate) fn key(&self, member: &Member) -> ObjectKey {
        crate::survival::fault::key_of(&self.pod(member).json)
    }

    /// The name under which a headless Service leads to the pod, and to the one that replaces it.
    pub(crate) fn host(&self, member: &Member) -> Option<String> {
        let pod = self.pod(member);
        let spec = pod.typed.spec.as_ref()?;
        let [hostname, subdomain] = [&spec.hostname, &spec.subdomain]
            .map(|part| part.as_deref().filter(|part| !part.is_empty()));
        Some(format!("{}.{}", hostname?, subdomain?))
    }

    pub(crate) fn server(&self, member: &Member) -> Result<&Server> {
        let server = self.servers.iter().find(|server| server.runs(member));
        server.map(Rc::as_ref).ok_or_else(|| {
            Error::Undecided(format!("{} is not part of the deployment", member.pod))
        })
    }

    /// The address and login of a member that has answered.
    pub(crate) fn endpoint(&self, member: &Member) -> Result<Endpoint> {
        let login = self
            .server(member)?
            .access
            .known(&member.uid)
            .ok_or_else(|| Error::Undecided(member.to_string()))?;
        Ok(login.at(&member.ip, login.port))
    }

    async fn member(&self, server: &Server, pod: Rc<LivePod>) -> Result<Member> {
        let (id, no_status) = (&server.role.id, PodStatus::default());
        let (metadata, status) =
            (&pod.typed.metadata, pod.typed.status.as_ref().unwrap_or(&no_status));
        let condition = |name: &str| {
            status.conditions.iter().flatten().find(|condition| condition.type_ == name)
        };
        let own = ContainerStatus::of(&pod.json, &id.name);
        let is_blocked = |name: &str| {
            name != id.name
                && (server.left_out.iter().any(|other| other == name)
                    || obstacle(&pod.json, name).is_some())
        };
        let unready: Vec<&str> = ContainerStatus::lasting(&pod.json)
            .filter(|container| !container.ready)
            .map(|container| container.name)
            .collect();
        let awaited = ContainerStatus::awaited_by(&pod.json, &id.name).next();
        let earlier = ContainerStatus::all(&pod.json)
            .filter(|other| other.kind == ContainerKind::Init || Some(*other) == awaited);
        let mut member = Member {
            workload: id.workload.to_string(),
            pod: metadata.name.clone().unwrap_or_default(),
            uid: metadata.uid.clone().unwrap_or_default(),
            container: id.name.clone(),
            is_sentinel: server.is_sentinel,
            node: pod
                .typed
                .spec
                .as_ref()
                .and_then(|spec| spec.node_name.clone())
                .unwrap_or_default(),
            ip: status.pod_ip.clone().unwrap_or_default(),
            ready: condition("Ready").is_some_and(|ready| ready.status == "True")
                || !unready.is_empty() && unready.iter().copied().all(is_blocked),
            blocked_sidecar: unready
                .iter()
                .copied()
                .filter(|name| is_blocked(name))
                .min_by_key(|name| server.left_out.iter().any(|other| other == name))
                .map(Into::into),
            terminating: metadata.deletion_timestamp.is_some(),
            restarts: earlier.chain([own]).map(|container| container.restarts).sum(),
            last_exit: own.last_exit.map(|exit| (exit.reason.to_owned(), exit.code)),
            restarted: ContainerStatus::all(&pod.json).filter_map(restarted).collect(),
            ..Member::default()
        };
        let is_shown = |ended: &Member| {
            (&ended.uid, &ended.container, ended.restarts)
                == (&member.uid, &member.container, member.restarts)
        };
        let is_stale = self.ended.borrow().iter().any(is_shown);
        let has_had_time = own
            .running_since()
            .and_then(|since| since.elapsed().ok())
            .is_some_and(|time| time >= TO_BE_HEALTHY);
        member.is_unhealthy = server.serves_when_unhealthy && !own.ready && has_had_time;
        member.ready = (member.ready || member.is_unhealthy) && !is_stale;
        member.state = if self.outdated.contains(&member.uid) {
            State::Silent("it has not been replaced".into())
        } else if let Some(refused) =
            condition("PodScheduled").filter(|scheduled| scheduled.status == "False")
        {
            State::Unschedulable(refused.message.clone().unwrap_or_default())
        } else if member.node.is_empty() {
            State::Unscheduled
        } else if let Some(obstacle) = obstacle(&pod.json, &id.name) {
            if obstacle.is_crash_loop() {
                State::Crashing(obstacle.words)
            } else {
                State::Broken(obstacle.words)
            }
        } else if let Some(exit) = own
            .exit()
            .filter(|_| (has_ended(status) || own.is_left_stopped()) && !member.terminating)
        {
            State::Broken(format!(
                "container {} exited with code {} and is not restarted",
                id.name, exit.code
            ))
        } else if member.ip.is_empty() || !own.is_running() {
            State::Silent(match awaited {
                Some(init) => format!("init container {} has not finished", init.name),
                None => "its container is not running".into(),
            })
        } else {
            match server.access.login(self.target.as_ref(), &self.client, &pod.typed).await? {
                Login::Ready(endpoint) if server.is_sentinel => {
                    self.ask_sentinel(&endpoint, &mut member.run_id).await?
                }
                Login::Ready(endpoint) => {
                    self.ask_redis(&endpoint, &server.access.key_prefix(), &mut member.run_id)
                        .await?
                }
                Login::NotYet(why) => State::Silent(why),
                Login::Protected => State::Protected,
                Login::Refused(why) => return Err(Error::Untested(why)),
            }
        };
        Ok(member)
    }

    async fn ask_redis(
        &self,
        endpoint: &Endpoint,
        prefix: &str,
        run_id: &mut Option<String>,
    ) -> Result<State> {
        // With XX, a write to a missing key changes nothing, and is refused wherever writes are.
        let key = format!("{prefix}{NOBODYS}");
        let commands: [&[&str]; 5] = [
            &["INFO", "replication"],
            &["ROLE"],
            &["SET", &key, "", "XX"],
            &["DBSIZE"],
            &["CLUSTER", "NODES"],
        ];
        let answers = self.client.commands(endpoint, &commands, LIMITS).await?;
        let [info, role, write, keys, nodes] = &answers[..] else {
            return Err(Error::Undecided("the client lost a reply".into()));
        };
        let is_loading =
            |answer: &Answer| matches!(answer, Answer::Refused(why) if why.starts_with("LOADING"));
        if is_loading(&keys.answer)
            || is_loading(&write.answer)
            || !answers.iter().any(|reply| matches!(reply.answer, Answer::Value(_)))
        {
            return Ok(State::Silent(keys.to_string()));
        }
        run_id.clone_from(&info.run_id);
        let mut redis = info.text().map_or_else(
            || replies::role(replies::items(role)),
            |info| replies::replication(&info),
        );
        redis.keys = keys.number().map_or(0, i64::unsigned_abs);
        redis.cluster = replies::cluster_nodes(&nodes.text().unwrap_or_default());
        match &write.answer {
            Answer::Refused(why)
                if why.starts_with("READONLY")
                    && info.text().is_none()
                    && redis.follows.is_none() =>
            {
                return Err(Error::Untested(
                    "a replica answers neither INFO nor ROLE: allow one of them to test \
                     replication"
                        .into(),
                ));
            }
            Answer::Refused(why) | Answer::Unknown(why)
                if redis.follows.is_none() && !why.starts_with("MOVED") =>
            {
                redis.refuses = Some(why.clone());
            }
            _ => {}
        }
        Ok(State::Redis(redis))
    }

    async fn ask_sentinel(
        &self,
        endpoint: &Endpoint,
        run_id: &mut Option<String>,
    ) -> Result<State> {
        let mut names = self.monitored.clone();
        if names.is_empty() {
            let masters =
                self.client.command_within(endpoint, &["SENTINEL", "MASTERS"], LIMITS).await?;
            if !matches!(masters.answer, Answer::Value(_)) {
                return Ok(State::Silent(masters.to_string()));
            }
            names.extend(replies::entries(&masters).filter_map(|mut master| master.remove("name")));
        }
        let questions: Vec<[&str; 3]> = names
            .iter()
            .flat_map(|name| ["MASTER", "SLAVES", "SENTINELS"].map(|what| ["SENTINEL", what, name]))
            .collect();
        let commands: Vec<&[&str]> = [&["INFO", "sentinel"][..]]
            .into_iter()
            .chain(questions.iter().map(|words| &words[..]))
            .collect();
        let answers = self.client.commands(endpoint, &commands, LIMITS).await?;
        let [info, rest @ ..] = &answers[..] else {
            return Err(Error::Undecided("the client lost a reply".into()));
        };
        if !answers.iter().any(|reply| matches!(reply.answer, Answer::Value(_))) {
            return Ok(State::Silent(info.to_string()));
        }
        run_id.clone_from(&info.run_id);
        let monitors = rest.chunks_exact(3).map(|three| {
            replies::monitor(&replies::pairs(replies::items(&three[0])), &three[1], &three[2])
        });
        Ok(State::Sentinel(Sentinel {
            tilt: info
                .text()
                .is_some_and(|info| replies::field(&info, "sentinel_tilt") == Some("1")),
            monitors: monitors.filter(|monitor| !monitor.name.is_empty()).collect(),
        }))
    }
}

fn has_ended(status: &PodStatus) -> bool {
    matches!(status.phase.as_deref(), Some("Failed" | "Succeeded"))
}

/// What keeps this container, or an init container before it, from running. The pod's other
/// containers do not count.
pub(crate) fn obstacle(pod: &Value, container: &str) -> Option<Obstacle> {
    let mut needed =
        ContainerStatus::awaited_by(pod, container).chain([ContainerStatus::of(pod, container)]);
    needed.find_map(|status| status.obstacle(status.name == container, 0))
}

/// An init container that succeeded runs again after a reboot, which is no restart of its own.
fn restarted(status: ContainerStatus<'_>) -> Option<Restarted> {
    let exit = status.last_exit.filter(|exit| {
        status.restarts > 0 && (status.kind != ContainerKind::Init || exit.code != 0)
    })?;
    Some(Restarted {
        container: status.name.to_owned(),
        count: status.restarts,
        last_exit: (exit.reason.to_owned(), exit.code),
    })
}
