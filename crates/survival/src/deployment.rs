//! Polls the pods of a running deployment and asks each Redis and Sentinel for its state.
//!
//! A deployment here is not a Kubernetes `Deployment`. It is a group of Redis and Sentinel
//! containers that belong together, and may span several workloads. Compose services run as pods
//! too.

use super::{
    Result, SurvivalError,
    fault::is_placeholder,
    login::{LoginOutcome, ServerAccess},
    own_services::OwnServices,
    replies,
};
use futures::future::try_join_all;
use k8s_openapi::api::core::v1::{Container, Pod, PodCondition};
use redis_conformance_manifest::{ObjectKey, Roles, roles};
use redis_conformance_observation::{
    topology::HealthExpectations,
    view::{HealthProblem, HealthView, Member, MemberState, Restarted, SentinelStatus},
};
use redis_conformance_target::{
    ContainerRef, Obstacle, Target, pod_belongs_to,
    status::{ContainerKind, ContainerStatus},
};
use redis_conformance_traffic::{Answer, Client, Endpoint, Limits, NOBODYS, Reply};
use serde::Deserialize as _;
use serde_json::Value;
use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
    time::{Duration, Instant},
};

/// Short timeouts, so that a pod that is gone or frozen does not delay the poll of the others.
pub(super) const POLL_TIMEOUTS: Limits = Limits { connect_ms: 500, answer_ms: 1000 };
/// How long a run waits for a Compose healthcheck to pass before it goes on without it. See
/// [`DeployedServer::serves_when_unhealthy`].
const HEALTHCHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// A Redis or Sentinel container of the manifests.
pub struct DeployedServer {
    /// The container's workload, name and Services, as read from the manifests.
    pub role: roles::Server,
    pub(crate) is_sentinel: bool,
    /// Finds and remembers the login for this server's pods.
    pub(crate) access: ServerAccess,
    pub(crate) own_services: OwnServices,
    /// Containers of its pod whose image is not available.
    pub containers_without_image: Vec<String>,
    /// Containers of its pod that run a Redis or a Sentinel.
    pub(crate) server_containers: Vec<String>,
    /// Whether the server counts as ready even if its healthcheck fails. Docker keeps sending
    /// clients to an unhealthy container, so this is true for a Compose service unless another one
    /// depends on it with `condition: service_healthy`.
    pub(crate) serves_when_unhealthy: bool,
}

impl DeployedServer {
    /// Whether the member is an instance of this server.
    pub fn runs(&self, member: &Member) -> bool {
        member.is_sentinel == self.is_sentinel
            && member.container == self.role.id.name
            && member.workload == self.role.id.workload.to_string()
    }

    /// Whether the problem is about a pod of this server.
    pub(super) fn has_problem(&self, problem: &HealthProblem) -> bool {
        problem.workload == self.role.id.workload.to_string()
    }

    fn lacks_image_of(&self, container: &str) -> bool {
        self.containers_without_image.iter().any(|name| name == container)
    }

    fn has_server_in(&self, container: &str) -> bool {
        self.server_containers.iter().any(|name| name == container)
    }

    /// Whether `container` is another container of the server's pod, and cannot start.
    fn is_blocked_sidecar(&self, pod: &Value, container: &str) -> bool {
        if container == self.role.id.name {
            return false;
        }
        self.lacks_image_of(container) || obstacle(pod, container).is_some()
    }
}

/// A pod as it was last seen, both as raw JSON and parsed.
pub struct LivePod {
    pub json: Value,
    pub(crate) typed: Pod,
}

impl LivePod {
    fn condition(&self, name: &str) -> Option<&PodCondition> {
        let conditions = self.typed.status.as_ref()?.conditions.as_ref()?;
        conditions.iter().find(|condition| condition.type_ == name)
    }

    /// Returns the container or init container of this name.
    pub(crate) fn container(&self, name: &str) -> Option<&Container> {
        let spec = self.typed.spec.as_ref()?;
        spec.containers
            .iter()
            .chain(spec.init_containers.iter().flatten())
            .find(|it| it.name == name)
    }

    fn has_ended(&self) -> bool {
        let phase = self.typed.status.as_ref().and_then(|status| status.phase.as_deref());
        matches!(phase, Some("Failed" | "Succeeded"))
    }
}

/// The result of asking one Redis or Sentinel for its state.
struct ServerReport {
    state: MemberState,
    /// The id of the server's process, which changes at each restart.
    run_id: Option<String>,
}

impl ServerReport {
    /// Creates the report for a server that did not answer. `state` says why.
    fn unanswered(state: MemberState) -> Self {
        Self { state, run_id: None }
    }
}

/// The running Redis servers and Sentinels that belong together.
pub struct LiveDeployment {
    pub target: Arc<dyn Target>,
    pub client: Arc<Client>,
    pub servers: Vec<Rc<DeployedServer>>,
    /// The master names, such as `mymaster`, under which Sentinels monitor this deployment. If the
    /// list is empty, each Sentinel is asked for all its masters.
    pub(crate) monitored_names: Vec<String>,
    /// The UIDs of pods that still run earlier manifests, as during an upgrade. They may have
    /// another login, so they are not asked for their state.
    pub(super) outdated_pod_uids: BTreeSet<String>,
    /// The processes that faults have ended. The status of a pod may still show one as ready.
    ended_by_faults: RefCell<Vec<Member>>,
    /// The shape that the deployment has when it is healthy.
    pub(crate) expected: HealthExpectations,
    /// The result of the last poll.
    latest_view: RefCell<HealthView>,
    /// The moment from which [`Self::now_ms`] counts.
    pub(crate) clock_start: Instant,
    /// The latest version of each pod that a poll has seen, by UID.
    pods: RefCell<BTreeMap<String, Rc<LivePod>>>,
}

impl LiveDeployment {
    pub(crate) fn new(
        target: Arc<dyn Target>,
        client: Arc<Client>,
        servers: Vec<Rc<DeployedServer>>,
    ) -> Self {
        Self {
            target,
            client,
            servers,
            monitored_names: Vec::new(),
            outdated_pod_uids: BTreeSet::new(),
            ended_by_faults: RefCell::default(),
            expected: HealthExpectations::default(),
            latest_view: RefCell::default(),
            clock_start: Instant::now(),
            pods: RefCell::default(),
        }
    }

    /// Returns the deployment that replaces this one when other manifests are applied. It uses the
    /// same target and the same clock.
    pub(super) fn successor(
        &self,
        servers: Vec<Rc<DeployedServer>>,
        outdated_pod_uids: BTreeSet<String>,
    ) -> Self {
        Self {
            outdated_pod_uids,
            clock_start: self.clock_start,
            pods: self.pods.clone(),
            ..Self::new(Arc::clone(&self.target), Arc::clone(&self.client), servers)
        }
    }

    /// Returns the current time on the clock that views and observations use.
    pub fn now_ms(&self) -> u64 {
        u64::try_from(self.clock_start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    /// Returns the result of the last poll.
    pub fn view(&self) -> HealthView {
        self.latest_view.borrow().clone()
    }

    /// Stores the result of a poll, and returns the one before it.
    pub(crate) fn replace_view(&self, view: HealthView) -> HealthView {
        self.latest_view.replace(view)
    }

    /// Returns the Redis under test. It is the first of the servers.
    pub(crate) fn server_under_test(&self) -> &DeployedServer {
        &self.servers[0]
    }

    /// Returns the number of Sentinel pods that the workloads ask for if `are_sentinels` is set,
    /// and otherwise the number of Redis pods.
    pub fn expected_pods(&self, are_sentinels: bool) -> usize {
        // `expected.pods` has one entry for each server, in the same order.
        let servers = self.servers.iter().zip(&self.expected.pods);
        servers
            .filter(|(server, _)| server.is_sentinel == are_sentinels)
            .map(|(_, (_workload, _container, pod_count))| pod_count)
            .sum()
    }

    /// Describes how many Redis pods are ready, for example `1 of 3 ready`.
    pub fn readiness(&self) -> String {
        let ready =
            self.view().redis().filter(|(member, _)| member.ready && !member.terminating).count();
        let are_sentinels = false;
        format!("{ready} of {} ready", self.expected_pods(are_sentinels))
    }

    /// Updates `self.expected`, the shape of the healthy deployment: how many pods each workload
    /// asks for, and which workloads follow a replica. The count comes from the live object,
    /// because an earlier step may have scaled it.
    pub(crate) async fn update_expected_pods(&mut self, roles: &Roles) -> Result {
        self.expected.chained_replicas = roles.chained_replicas();
        self.expected.pods.clear();

        for server in &self.servers {
            let id = &server.role.id;
            let live = self.target.get(&id.workload).await?.unwrap_or_default();
            let replicas = live["spec"]["replicas"].as_u64();
            let pods = replicas.and_then(|count| usize::try_from(count).ok()).unwrap_or(1);
            self.expected.pods.push((id.workload.to_string(), id.name.clone(), pods));
        }
        Ok(())
    }

    /// Lists the pods, and asks every member for its state once.
    pub(crate) async fn poll(&self) -> Result<HealthView> {
        let at_ms = self.now_ms();
        let mut pods_by_namespace = BTreeMap::new();
        let mut member_polls = Vec::new();

        for server in &self.servers {
            let workload = &server.role.id.workload;
            if !pods_by_namespace.contains_key(&workload.namespace) {
                let pods = self.target.list("Pod", Some(&workload.namespace)).await?;
                pods_by_namespace.insert(&workload.namespace, pods);
            }

            for pod in &pods_by_namespace[&workload.namespace] {
                // To keep a deleted pod away, a fault makes its replacement stay pending. Such a
                // placeholder never runs, and is no member.
                if pod_belongs_to(pod, workload) && !is_placeholder(pod) {
                    member_polls.push(self.poll_member(server, self.cache_pod(pod)?));
                }
            }
        }
        Ok(HealthView { at_ms, members: try_join_all(member_polls).await? })
    }

    /// Stores the pod in the cache, where [`Self::pod`] finds it later, and returns it. It is
    /// parsed again only if its status or metadata has changed.
    fn cache_pod(&self, json: &Value) -> Result<Rc<LivePod>> {
        let uid = json["metadata"]["uid"].as_str().unwrap_or_default();
        let mut pods = self.pods.borrow_mut();

        let is_current = pods.get(uid).is_some_and(|cached| {
            cached.json["status"] == json["status"] && cached.json["metadata"] == json["metadata"]
        });
        if !is_current {
            let pod = LivePod { json: json.clone(), typed: Pod::deserialize(json)? };
            pods.insert(uid.to_owned(), Rc::new(pod));
        }
        Ok(Rc::clone(&pods[uid]))
    }

    /// Returns the pod of a member. The member must come from a poll of this deployment.
    pub fn pod(&self, member: &Member) -> Rc<LivePod> {
        Rc::clone(&self.pods.borrow()[&member.uid])
    }

    pub fn container(&self, member: &Member) -> ContainerRef {
        ContainerRef {
            namespace: self.key(member).namespace,
            pod: member.pod.clone(),
            container: member.container.clone(),
        }
    }

    /// Returns the kind, namespace and name of a member's pod.
    pub fn key(&self, member: &Member) -> ObjectKey {
        crate::fault::key_of(&self.pod(member).json)
    }

    /// Returns the pod's DNS name under a headless Service; `None` if it has no such name. A
    /// replacement of the pod gets the same name.
    pub fn host(&self, member: &Member) -> Option<String> {
        let pod = self.pod(member);
        let spec = pod.typed.spec.as_ref()?;
        let hostname = spec.hostname.as_deref().filter(|name| !name.is_empty())?;
        let subdomain = spec.subdomain.as_deref().filter(|name| !name.is_empty())?;
        Some(format!("{hostname}.{subdomain}"))
    }

    /// Returns the server of the manifests that a member is an instance of.
    pub fn server(&self, member: &Member) -> Result<&DeployedServer> {
        let server = self.servers.iter().find(|server| server.runs(member));
        server.map(Rc::as_ref).ok_or_else(|| {
            SurvivalError::Undecided(format!("{} is not part of the deployment", member.pod))
        })
    }

    /// Returns the address and login of a member. Fails if the member has never answered.
    pub fn endpoint(&self, member: &Member) -> Result<Endpoint> {
        let login = self
            .server(member)?
            .access
            .known_endpoint(&member.uid)
            .ok_or_else(|| SurvivalError::Undecided(member.to_string()))?;
        Ok(login.at(&member.ip, login.port))
    }

    /// Sends one command to a member.
    pub async fn command(&self, member: &Member, words: &[&str]) -> Result<Reply> {
        Ok(self.client.command(&self.endpoint(member)?, words).await?)
    }

    /// Runs a command that changes the member's data files. `change` names it in the error: `deleted`.
    pub(crate) async fn change_files(
        &self,
        member: &Member,
        command: &[&str],
        change: &str,
    ) -> Result {
        let output = self.target.exec(&self.container(member), command, b"").await?;
        if output.code == 0 {
            return Ok(());
        }
        let error = String::from_utf8_lossy(&output.stderr);
        Err(SurvivalError::Untested(format!("the data files cannot be {change}: {}", error.trim())))
    }

    /// Remembers processes that a fault has ended, because their pods may still show them as ready.
    pub(crate) fn note_ended(&self, members: &[Member]) {
        self.ended_by_faults.borrow_mut().extend_from_slice(members);
    }

    async fn poll_member(&self, server: &DeployedServer, pod: Rc<LivePod>) -> Result<Member> {
        let mut member = member_from_status(server, &pod);
        member.own_services = server.own_services.of_pod(&member.pod, self.target.as_ref()).await?;
        if self.was_ended_by_fault(&member) {
            member.ready = false;
        }

        let ServerReport { state, run_id } = self.ask_member(server, &member, &pod).await?;
        Ok(Member { state, run_id, ..member })
    }

    /// Logs in to a member and asks it for its state, unless its pod shows that it cannot answer.
    async fn ask_member(
        &self,
        server: &DeployedServer,
        member: &Member,
        pod: &LivePod,
    ) -> Result<ServerReport> {
        if self.outdated_pod_uids.contains(&member.uid) {
            let state = MemberState::Silent("it has not been replaced".into());
            return Ok(ServerReport::unanswered(state));
        }
        if let Some(state) = state_if_not_running(member, pod) {
            return Ok(ServerReport::unanswered(state));
        }

        let login = server.access.login(self.target.as_ref(), &self.client, &pod.typed).await?;
        match login {
            LoginOutcome::Ready(endpoint) if server.is_sentinel => {
                self.ask_sentinel(&endpoint).await
            }
            LoginOutcome::Ready(endpoint) => {
                self.ask_redis(&endpoint, &server.access.key_prefix()).await
            }
            LoginOutcome::NotYet(reason) => {
                Ok(ServerReport::unanswered(MemberState::Silent(reason)))
            }
            LoginOutcome::Protected => Ok(ServerReport::unanswered(MemberState::Protected)),
            LoginOutcome::Refused(reason) => Err(SurvivalError::Untested(reason)),
        }
    }

    /// Whether the pod's status still describes a process that a fault has ended.
    fn was_ended_by_fault(&self, member: &Member) -> bool {
        self.ended_by_faults.borrow().iter().any(|ended| {
            ended.uid == member.uid
                && ended.container == member.container
                && ended.restarts == member.restarts
        })
    }

    /// Asks a Redis for its role, its keys and whether it takes writes.
    async fn ask_redis(&self, endpoint: &Endpoint, key_prefix: &str) -> Result<ServerReport> {
        // `NOBODYS` is the name of a key that never exists. With XX, a write to it changes nothing,
        // but a server that refuses writes refuses this one too.
        let missing_key = format!("{key_prefix}{NOBODYS}");
        let commands: [&[&str]; 5] = [
            &["INFO", "replication"],
            &["ROLE"],
            &["SET", &missing_key, "", "XX"],
            &["DBSIZE"],
            &["CLUSTER", "NODES"],
        ];
        let answers = self.client.commands(endpoint, &commands, POLL_TIMEOUTS).await?;
        let [info, role, test_write, dbsize, cluster_nodes] = &answers[..] else {
            return Err(SurvivalError::Undecided("the client lost a reply".into()));
        };

        let is_loading =
            is_refused_with(dbsize, "LOADING") || is_refused_with(test_write, "LOADING");
        if is_loading || !answers.iter().any(has_value) {
            return Ok(ServerReport::unanswered(MemberState::Silent(dbsize.to_string())));
        }
        let run_id = info.run_id.clone();

        let mut redis = match info.text() {
            Some(text) => replies::parse_replication_info(&text),
            None => replies::parse_role(replies::items(role)),
        };
        redis.keys = dbsize.number().map_or(0, i64::unsigned_abs);
        redis.cluster = replies::cluster_nodes(&cluster_nodes.text().unwrap_or_default());
        let is_replica = redis.follows.is_some();
        if is_replica {
            return Ok(ServerReport { state: MemberState::Redis(redis), run_id });
        }

        // The server names no master. But a replica whose ACL forbids `INFO` and `ROLE` names none
        // either. Only its READONLY reply gives it away.
        if is_refused_with(test_write, "READONLY") && info.text().is_none() {
            return Err(SurvivalError::Untested(
                "a replica answers neither INFO nor ROLE: allow one of them to test replication"
                    .into(),
            ));
        }
        // MOVED only means that another node of a Redis Cluster has the key's slot.
        if let Answer::Refused(error) | Answer::Unknown(error) = &test_write.answer
            && !error.starts_with("MOVED")
        {
            redis.refuses = Some(error.clone());
        }
        Ok(ServerReport { state: MemberState::Redis(redis), run_id })
    }

    /// Asks a Sentinel for the masters that it monitors, and for their replicas and Sentinels.
    async fn ask_sentinel(&self, endpoint: &Endpoint) -> Result<ServerReport> {
        let mut master_names = self.monitored_names.clone();
        if master_names.is_empty() {
            let masters = self
                .client
                .command_within(endpoint, &["SENTINEL", "MASTERS"], POLL_TIMEOUTS)
                .await?;
            if !has_value(&masters) {
                return Ok(ServerReport::unanswered(MemberState::Silent(masters.to_string())));
            }
            master_names
                .extend(replies::entries(&masters).filter_map(|mut master| master.remove("name")));
        }

        let mut master_commands: Vec<[&str; 3]> = Vec::new();
        for name in &master_names {
            for subcommand in ["MASTER", "SLAVES", "SENTINELS"] {
                master_commands.push(["SENTINEL", subcommand, name.as_str()]);
            }
        }
        let mut commands: Vec<&[&str]> = vec![&["INFO", "sentinel"]];
        commands.extend(master_commands.iter().map(|words| &words[..]));

        let answers = self.client.commands(endpoint, &commands, POLL_TIMEOUTS).await?;
        let [info, master_answers @ ..] = &answers[..] else {
            return Err(SurvivalError::Undecided("the client lost a reply".into()));
        };
        if !answers.iter().any(has_value) {
            return Ok(ServerReport::unanswered(MemberState::Silent(info.to_string())));
        }

        let state = MemberState::Sentinel(parse_sentinel(info, master_answers));
        Ok(ServerReport { state, run_id: info.run_id.clone() })
    }
}

/// Builds a Sentinel's state from its `INFO`, and from three replies for each master: those to
/// `SENTINEL MASTER`, `SLAVES` and `SENTINELS`.
fn parse_sentinel(info: &Reply, master_answers: &[Reply]) -> SentinelStatus {
    let tilt = info.text().is_some_and(|text| replies::field(&text, "sentinel_tilt") == Some("1"));

    let mut monitors = Vec::new();
    for answers in master_answers.chunks(3) {
        let [master, replicas, sentinels] = answers else { break };
        let master = replies::pairs(replies::items(master));
        let monitor = replies::parse_monitored_master(&master, replicas, sentinels);
        if !monitor.name.is_empty() {
            monitors.push(monitor);
        }
    }
    SentinelStatus { tilt, monitors }
}

fn has_value(reply: &Reply) -> bool {
    matches!(reply.answer, Answer::Value(_))
}

fn is_refused_with(reply: &Reply, error_code: &str) -> bool {
    matches!(&reply.answer, Answer::Refused(error) if error.starts_with(error_code))
}

/// Builds a member from the status of its pod. `state` and `run_id` keep their defaults, because
/// only the server itself can tell them.
fn member_from_status(server: &DeployedServer, pod: &LivePod) -> Member {
    let id = &server.role.id;
    let container = ContainerStatus::for_container(&pod.json, &id.name);

    let unready_containers: Vec<&str> = ContainerStatus::long_running(&pod.json)
        .filter(|status| !status.ready)
        .map(|status| status.name)
        .collect();
    let blocked_sidecars: Vec<&str> = unready_containers
        .iter()
        .copied()
        .filter(|name| server.is_blocked_sidecar(&pod.json, name))
        .collect();
    // `false` sorts first, so a crashing sidecar is preferred to one without an image. Of those
    // that crash, a server comes last, because its own member shows the crash.
    let blocked_sidecar = blocked_sidecars
        .iter()
        .copied()
        .min_by_key(|name| (server.lacks_image_of(name), server.has_server_in(name)));

    let is_pod_ready = pod.condition("Ready").is_some_and(|ready| ready.status == "True");
    // If an exporter's image is missing, the pod never becomes ready, but its Redis can be tested.
    let only_sidecars_are_unready =
        !unready_containers.is_empty() && blocked_sidecars.len() == unready_containers.len();
    let running_for = container.running_since().and_then(|since| since.elapsed().ok());
    let serves_although_unhealthy = server.serves_when_unhealthy
        && !container.ready
        && running_for.is_some_and(|time| time >= HEALTHCHECK_TIMEOUT);

    let metadata = &pod.typed.metadata;
    let node = pod.typed.spec.as_ref().and_then(|spec| spec.node_name.clone());
    let ip = pod.typed.status.as_ref().and_then(|status| status.pod_ip.clone());
    Member {
        workload: id.workload.to_string(),
        workload_kind: id.workload.kind.clone(),
        namespace: id.workload.namespace.clone(),
        pod: metadata.name.clone().unwrap_or_default(),
        uid: metadata.uid.clone().unwrap_or_default(),
        container: id.name.clone(),
        is_sentinel: server.is_sentinel,
        node: node.unwrap_or_default(),
        ip: ip.unwrap_or_default(),
        services: server.role.services.iter().map(|service| service.key.name.clone()).collect(),
        ready: is_pod_ready || only_sidecars_are_unready || serves_although_unhealthy,
        is_unhealthy: serves_although_unhealthy,
        blocked_sidecar: blocked_sidecar.map(str::to_owned),
        awaited_init_container: ContainerStatus::blocking_start_of(&pod.json, &id.name)
            .find(ContainerStatus::is_running)
            .map(|init| init.name.to_owned()),
        terminating: metadata.deletion_timestamp.is_some(),
        restarts: restarts_of_prerequisites(&pod.json, &id.name) + container.restarts,
        last_exit: container.last_exit.map(|exit| (exit.reason.to_owned(), exit.code)),
        restarted: ContainerStatus::all(&pod.json).filter_map(restart_record).collect(),
        ..Member::default()
    }
}

/// Counts the restarts of the init containers, and of the sidecar that `container` is waiting for.
fn restarts_of_prerequisites(pod: &Value, container: &str) -> u64 {
    let awaited = ContainerStatus::blocking_start_of(pod, container).next();
    ContainerStatus::all(pod)
        .filter(|status| status.kind == ContainerKind::Init || Some(*status) == awaited)
        .map(|status| status.restarts)
        .sum()
}

/// Returns the member's state if the pod's status shows that it is not running. `None` means that
/// the server can be asked.
fn state_if_not_running(member: &Member, pod: &LivePod) -> Option<MemberState> {
    if let Some(scheduled) = pod.condition("PodScheduled")
        && scheduled.status == "False"
    {
        return Some(MemberState::Unschedulable(scheduled.message.clone().unwrap_or_default()));
    }
    if member.node.is_empty() {
        return Some(MemberState::Unscheduled);
    }

    if let Some(obstacle) = obstacle(&pod.json, &member.container) {
        // A crash loop may end once another pod is up. Any other obstacle is permanent.
        if obstacle.is_crash_loop {
            return Some(MemberState::Crashing(obstacle.words));
        }
        return Some(MemberState::Broken(obstacle.words));
    }

    let container = ContainerStatus::for_container(&pod.json, &member.container);
    let stays_stopped = pod.has_ended() || container.is_left_stopped();
    if let Some(exit) = container.exit()
        && stays_stopped
        && !member.terminating
    {
        return Some(MemberState::Broken(format!(
            "container {} exited with code {} and is not restarted",
            member.container, exit.code
        )));
    }

    if !member.ip.is_empty() && container.is_running() {
        return None;
    }
    let reason = match ContainerStatus::blocking_start_of(&pod.json, &member.container).next() {
        Some(init) => format!("init container {} has not finished", init.name),
        None => "its container is not running".into(),
    };
    Some(MemberState::Silent(reason))
}

/// Returns the obstacle, such as a crash loop or a missing image, that keeps this container or an
/// init container before it from running. The pod's other containers do not count.
pub fn obstacle(pod: &Value, container: &str) -> Option<Obstacle> {
    let mut needed = ContainerStatus::blocking_start_of(pod, container)
        .chain([ContainerStatus::for_container(pod, container)]);
    // Any crash loop counts, however few restarts it has had.
    let restart_limit = 0;
    needed.find_map(|status| {
        let missing_image_counts = status.name == container;
        status.obstacle(missing_image_counts, restart_limit)
    })
}

/// Describes the restarts of a container; `None` if it has not restarted.
fn restart_record(status: ContainerStatus<'_>) -> Option<Restarted> {
    let exit = status.last_exit?;
    // An init container that succeeded runs again after a reboot. That does not count as a restart.
    let is_completed_init = status.kind == ContainerKind::Init && exit.code == 0;
    if status.restarts == 0 || is_completed_init {
        return None;
    }

    Some(Restarted {
        container: status.name.to_owned(),
        count: status.restarts,
        last_exit: (exit.reason.to_owned(), exit.code),
    })
}
