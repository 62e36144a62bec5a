//! Injects one fault on its victims, with proof that it happened, and heals the faults that do not
//! heal by themselves.
//!
//! A killed container or a deleted pod comes back without help. A frozen process, a cut link or a
//! stopped node does not, so the run keeps each as a [`LastingFault`] until it is healed.
//!
//! A link is one direction of the network between two pods.

use super::{SurvivalRun, compose, faults, stop, stop::StopMode};
use crate::{
    Result, SurvivalError,
    deployment::LiveDeployment,
    fault,
    fault::{
        Canary, Deletion, FaultError, NODE_MONITOR_TIMEOUT,
        lasting::{LastingFault, LastingFaults, LinkCheck},
    },
};
use futures::future::try_join_all;
use redis_conformance_base::capability::Capability;
use redis_conformance_observation::{
    events::Event,
    log::{Fact, FaultDetail, Impact},
    observation::EventObservation,
    view::Member,
};
use redis_conformance_target::{ContainerRef, Link, Loss, Target, TargetError};
use redis_conformance_traffic::{Answer, Endpoint, Limits};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// The timeouts for a `PING` that checks a link. A Redis within reach answers in milliseconds.
const PING_LIMITS: Limits = Limits { connect_ms: 1000, answer_ms: 1000 };
/// How long the drain of a single pod may be blocked. A disruption budget lets the next pod go once
/// another one is ready, and a single pod has no other to wait for.
const SINGLE_POD_DRAIN_TIMEOUT: Duration = Duration::from_secs(10);

/// The role by which a step names the servers that a fault hits. [`choose_victims`]
/// finds the members that have it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victim {
    /// The same members that an event hits: see [`faults::victims`].
    Redis,
    Master,
    /// The master that an earlier fault hit.
    OldMaster,
    Replica,
    /// A Sentinel outside the master's pod, if there is one.
    Sentinel,
}

impl Victim {
    /// The name of this victim in an error message.
    fn noun(self) -> &'static str {
        match self {
            Self::Redis => "pod of Redis",
            Self::Master => "master",
            Self::OldMaster => "old master",
            Self::Replica => "replica",
            Self::Sentinel => "Sentinel",
        }
    }
}

/// A fault that can be injected into a Redis or a Sentinel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RedisFaultKind {
    Kill,
    Terminate,
    Delete,
    ForceDelete,
    Freeze,
    /// Stops the whole pod and keeps it from coming back.
    Stop,
    /// Cuts the pod off from the other Redis and Sentinel pods.
    Isolate,
    /// Cuts the pod off from all pods, clients included.
    Disconnect,
    DrainNode,
    LoseNode,
}

impl RedisFaultKind {
    /// Returns the event that is as severe as this fault. It decides which loss the manifests
    /// allow.
    pub fn event(self) -> Event {
        match self {
            Self::Kill | Self::Freeze => Event::ContainerKilled,
            Self::Terminate => Event::ContainerTerminated,
            Self::Delete => Event::PodDeleted,
            Self::ForceDelete | Self::Stop => Event::PodForceDeleted,
            Self::Isolate | Self::Disconnect => Event::MasterIsolated,
            Self::DrainNode => Event::NodeDrained,
            Self::LoseNode => Event::NodeLost,
        }
    }
}

/// Sends `PING` from within a container. Returns `Canary::Lost` only if nothing comes back within a
/// second. An error such as `NOAUTH` also shows that packets get through, so any output counts as
/// `Canary::Heard`.
pub async fn ping_from(
    target: &dyn Target,
    from: &ContainerRef,
    to: &Endpoint,
) -> std::result::Result<Canary, FaultError> {
    let port = to.port.to_string();
    let command = ["timeout", "1", "redis-cli", "-h", &to.host, "-p", &port, "PING"];
    let output = target.exec(from, &command, b"").await?;

    let printed = [output.stdout, output.stderr].concat();
    let answer = String::from_utf8_lossy(&printed).trim().to_owned();
    Ok(if answer.is_empty() {
        Canary::Lost(format!("{} is silent", to.host))
    } else {
        Canary::Heard(answer)
    })
}

/// Returns the members that currently have the victim's role. Fails if there are none.
pub async fn choose_victims(run: &SurvivalRun, victim: Victim) -> Result<Vec<Member>> {
    let view = run.poll().await?;
    let master = run.master();
    let old_master = old_masters(&run.observation()).pop();
    let mut running = view.members.iter().filter(|member| !member.terminating);

    let chosen = match victim {
        Victim::Redis => {
            let mut victims = faults::victims(run);
            victims.retain(|victim| running.clone().any(|member| member.uid == victim.uid));
            if !victims.is_empty() {
                return Ok(victims);
            }
            // Those pods are gone or terminating, for example after an earlier fault. Take any
            // other pod of the Redis under test.
            running.find(|member| run.deployment.server_under_test().runs(member))
        }
        Victim::Master => {
            view.masters().map(|(member, _)| member).find(|member| member.uid == master.uid)
        }
        Victim::OldMaster => match &old_master {
            Some(old) => running.find(|member| !member.is_sentinel && member.pod == old.pod),
            None => None,
        },
        Victim::Replica => view.replicas_of(&master).map(|(member, _)| member).next(),
        Victim::Sentinel => {
            let sentinels = view.sentinels().map(|(member, _)| member);
            // `false` sorts first, so a Sentinel in another pod is preferred.
            sentinels.min_by_key(|member| member.uid == master.uid)
        }
    };

    match chosen {
        Some(member) => Ok(vec![member.clone()]),
        None => Err(SurvivalError::Untested(format!("there is no {}: {view}", victim.noun()))),
    }
}

/// Prepares the run for a fault that a step injects on its own, and not as a part of an event.
/// `equivalent_event` decides which data loss the manifests allow. It is `None` for a procedure
/// of a runbook.
pub async fn prepare_fault(run: &SurvivalRun, equivalent_event: Option<Event>) -> Result {
    let view = run.poll().await?;
    let before_event = !run.has_faults();
    run.logs.follow(&run.deployment, &view, before_event).await;
    run.role_recording.start(&run.deployment, &run.shards, &view).await?;

    let mut observation = run.recorder.edit();
    // The result of an earlier wait for recovery is out of date once a new fault begins.
    observation.after = None;
    if let Some(event) = equivalent_event {
        observation.set_event(event);
    }
    Ok(())
}

/// Injects the fault, and returns when it has taken effect.
pub async fn fault(run: &SurvivalRun, kind: RedisFaultKind, victims: &[Member]) -> Result {
    let first_victim = victims.first().ok_or_else(|| {
        SurvivalError::Undecided(format!("no {} answers: {}", run.plan.set.words().pod, run.view()))
    })?;

    match kind {
        RedisFaultKind::Kill => {
            faults::begin_fault(run, victims, "is killed");
            faults::kill(run, victims).await
        }
        RedisFaultKind::Terminate => {
            faults::begin_fault(run, victims, "is terminated");
            terminate(run, victims).await
        }
        RedisFaultKind::Delete => {
            faults::begin_fault(run, victims, "is deleted");
            faults::delete(run, victims, Deletion::InOrder).await
        }
        RedisFaultKind::ForceDelete => {
            faults::begin_fault(run, victims, "is deleted by force");
            faults::delete(run, victims, Deletion::ByForce).await
        }
        RedisFaultKind::Freeze => {
            faults::begin_fault(run, victims, "is frozen");
            freeze_victims(&run.deployment, &run.lasting, victims).await
        }
        RedisFaultKind::Stop => Box::pin(stop::pods(run, victims, first_victim)).await,
        RedisFaultKind::Isolate => {
            let Some((peers, links)) = links_to_peers(&run.deployment, first_victim) else {
                return Err(SurvivalError::Untested(format!("{} has no peer", first_victim.pod)));
            };
            faults::begin_fault(run, victims, "is isolated");
            let link_check = link_check(run, &peers, victims)?;
            cut(run, victims, links, Loss::Every, link_check).await
        }
        RedisFaultKind::Disconnect => disconnect(run, first_victim).await,
        RedisFaultKind::DrainNode => {
            let is_single = run.view().members.len() == 1;
            let timeout = if is_single { SINGLE_POD_DRAIN_TIMEOUT } else { fault::DRAIN_TIMEOUT };
            drain(run, first_victim, timeout).await
        }
        RedisFaultKind::LoseNode => stop_node(run, first_victim, "is lost").await,
    }
}

async fn freeze_victims(
    deployment: &LiveDeployment,
    lasting: &LastingFaults,
    victims: &[Member],
) -> Result {
    let containers: BTreeSet<_> =
        victims.iter().map(|victim| deployment.container(victim)).collect();
    try_join_all(
        containers.iter().map(|container| fault::freeze(deployment.target.as_ref(), container)),
    )
    .await?;

    for container in containers {
        lasting.add(victims, LastingFault::Frozen(container));
    }
    Ok(())
}

/// Sends SIGTERM to one victim after the other, and records those that needed SIGKILL.
async fn terminate(run: &SurvivalRun, victims: &[Member]) -> Result {
    // A stopped Compose container may stay down. So first ask the target to start it again
    // after its exit, as `docker compose up` would.
    compose::request_restarts(&run.plan, &run.deployment, victims).await?;

    for victim in victims {
        let grace = fault::grace_period(&run.deployment.pod(victim).json);
        let container = run.deployment.container(victim);
        let outlived_grace =
            run.poll_during(fault::terminate_container(run.target(), &container, grace)).await?;

        if outlived_grace {
            let overdue = vec![(container.pod, container.container)];
            faults::add_detail(run, FaultDetail::OutlivedGrace(overdue));
        }
        run.deployment.note_ended(std::slice::from_ref(victim));
    }
    Ok(())
}

/// Drains the victim's node. `limit` is how long a disruption budget may block an eviction.
pub async fn drain(run: &SurvivalRun, victim: &Member, limit: Duration) -> Result {
    let members = begin_node_fault(run, victim, "is drained").await?;
    run.lasting.add(&members, LastingFault::NodeCordoned(victim.node.clone()));
    run.poll_during(fault::drain_node(run.target(), &victim.node, limit)).await
}

/// Stops the victim's node. `verb` describes the fault in reports: `is lost`.
pub(crate) async fn stop_node(run: &SurvivalRun, victim: &Member, verb: &str) -> Result {
    let members = begin_node_fault(run, victim, verb).await?;
    for member in &members {
        run.faults.log().add(Fact::NodeStopped(member.pod.clone()));
    }

    run.lasting.add(&members, LastingFault::NodeStopped(victim.node.clone()));
    run.poll_during(fault::lose_node(run.target(), &victim.node, NODE_MONITOR_TIMEOUT)).await
}

/// Records a fault of the victim's node, and returns the members that run there.
async fn begin_node_fault(run: &SurvivalRun, victim: &Member, verb: &str) -> Result<Vec<Member>> {
    fault::require_node_faults(run.target()).await?;

    let members: Vec<Member> =
        run.view().members.into_iter().filter(|member| member.node == victim.node).collect();
    faults::begin_described_fault(run, &members, |pods| {
        format!("the node of {} {verb}", pods.join(" and "))
    });
    Ok(members)
}

/// Returns the members of all other Redis and Sentinel pods, and the links between those pods
/// and the victim's. `None` if there is no other pod.
pub(crate) fn links_to_peers(
    deployment: &LiveDeployment,
    victim: &Member,
) -> Option<(Vec<Member>, Vec<Link>)> {
    let mut peers = deployment.view().members;
    peers.retain(|member| member.uid != victim.uid);

    let pods: BTreeSet<_> = peers.iter().map(|peer| deployment.key(peer)).collect();
    let links = pods.iter().flat_map(|pod| Link::both(&deployment.key(victim), pod)).collect();

    if peers.is_empty() { None } else { Some((peers, links)) }
}

/// Cuts the links between the victim's pod and every other running pod.
async fn disconnect(run: &SurvivalRun, victim: &Member) -> Result {
    let victim_pod = run.deployment.key(victim);
    let pods = run.target().list("Pod", None).await?;
    let other_pods = pods
        .iter()
        .filter(|pod| pod["status"]["phase"] == "Running")
        .map(fault::key_of)
        .filter(|pod| *pod != victim_pod);
    let links = other_pods.flat_map(|other| Link::both(&victim_pod, &other)).collect();

    let victims = std::slice::from_ref(victim);
    faults::begin_fault(run, victims, "is cut off from all other pods");
    let witness = LinkCheck { from: None, to: run.deployment.endpoint(victim)? };
    cut(run, victims, links, Loss::Every, Some(witness)).await
}

/// Returns a connection from one of `senders` to one of `receivers` that can show a new cut,
/// preferably between members that answer. `None` if earlier faults have cut all these links,
/// and have proved that.
pub fn link_check(
    run: &SurvivalRun,
    senders: &[Member],
    receivers: &[Member],
) -> Result<Option<LinkCheck>> {
    let pairs = senders.iter().flat_map(|from| receivers.iter().map(move |to| (from, to)));
    let open_pairs = pairs.filter(|(from, to)| {
        let link = Link { from: run.deployment.key(from), to: run.deployment.key(to) };
        from.uid != to.uid && !run.lasting.is_link_cut(&link)
    });
    let Some((from, to)) = open_pairs.max_by_key(|(from, to)| (to.answers(), from.answers()))
    else {
        return Ok(None);
    };

    Ok(Some(LinkCheck {
        from: Some(run.deployment.container(from)),
        to: run.deployment.endpoint(to)?,
    }))
}

/// Makes links lose packets. `witness` is a connection over one of them, which is tried before
/// and after as proof. Without one, the caller must prove that the links are cut.
pub async fn cut(
    run: &SurvivalRun,
    victims: &[Member],
    links: Vec<Link>,
    loss: Loss,
    witness: Option<LinkCheck>,
) -> Result {
    run.target().capability(Capability::Partition).await?;

    match &witness {
        Some(witness) => {
            // On a cluster the links are cut one node after the other. The fault counts from
            // the time when all are cut.
            let cutting =
                fault::cut_off(run.target(), &links, loss, || ping(&run.deployment, witness));
            let all_cut_at = run.poll_during(cutting).await?;
            run.faults.log().add_at(all_cut_at, Fact::Affected(Impact::Hit));
        }
        None => run.poll_during(run.target().cut(&links, loss)).await?,
    }

    run.lasting.add(victims, LastingFault::Cut { links, loss, witness: witness.map(Box::new) });
    Ok(())
}

async fn ping(
    deployment: &LiveDeployment,
    witness: &LinkCheck,
) -> std::result::Result<Canary, FaultError> {
    if let Some(from) = &witness.from {
        return ping_from(deployment.target.as_ref(), from, &witness.to).await;
    }

    let began = Instant::now();
    let reply = deployment.client.command_within(&witness.to, &["PING"], PING_LIMITS).await?;
    // A cut link drops packets, so only a timeout proves it. A quick error does not.
    let is_silent = began.elapsed() >= Duration::from_millis(PING_LIMITS.answer_ms)
        && !matches!(reply.answer, Answer::Value(_));
    Ok(if is_silent { Canary::Lost(reply.to_string()) } else { Canary::Heard(reply.to_string()) })
}

/// Heals every lasting fault, the latest first.
pub async fn heal(run: &SurvivalRun) -> Result {
    heal_where(run, |_any_fault| true).await
}

/// Restores the links that were cut. A frozen process stays frozen, and a node stays down.
pub async fn heal_links(run: &SurvivalRun) -> Result {
    heal_where(run, |fault| matches!(fault, LastingFault::Cut { .. })).await
}

async fn heal_where(run: &SurvivalRun, should_heal: impl Fn(&LastingFault) -> bool) -> Result {
    let faults = run.lasting.take(should_heal);
    if faults.is_empty() {
        return Err(SurvivalError::Undecided(
            "there is no such fault to heal: only a freeze, a stop, cut links, and a drained \
             or lost node last"
                .into(),
        ));
    }

    for (victims, fault) in faults.into_iter().rev() {
        heal_one_fault(run, &victims, fault).await?;
    }
    // The deployment may now recover, so the result of an earlier wait for that is out of date.
    run.recorder.edit().after = None;
    Ok(())
}

async fn heal_one_fault(run: &SurvivalRun, victims: &[Member], lasting: LastingFault) -> Result {
    let target = run.target();
    match lasting {
        // A liveness probe may have replaced the frozen process.
        LastingFault::Frozen(container) => match target.is_frozen(&container).await {
            Ok(true) => target.thaw(&container).await?,
            Ok(false) | Err(TargetError::Missing(_)) => {}
            Err(error) => return Err(error.into()),
        },
        LastingFault::Cut { links, loss, witness: Some(witness) } => {
            run.poll_during(fault::reconnect(target, &links, loss, || {
                ping(&run.deployment, &witness)
            }))
            .await?;
        }
        LastingFault::Cut { links, witness: None, .. } => {
            run.poll_during(target.heal(&links)).await?;
        }
        LastingFault::NodeCordoned(node) => fault::uncordon_node(target, &node).await?,
        LastingFault::NodeStopped(node) => {
            run.poll_during(fault::return_node(target, &node, NODE_MONITOR_TIMEOUT)).await?;
        }
        LastingFault::KeptStopped(barrier) => {
            Box::pin(stop::lift_barrier(run, victims, barrier)).await?;
            for victim in victims {
                run.faults.log().add(Fact::StartRequested(victim.pod.clone()));
            }
        }
    }
    Ok(())
}

/// Returns the masters that faults have hit, each as it was before its fault.
pub fn old_masters(observation: &EventObservation) -> Vec<Member> {
    let mut old_masters = Vec::new();
    for fault in &observation.faults {
        if fault.pods.contains(&fault.master)
            && let Some(before) = observation.view_before(fault)
            && let Some((master, _)) =
                before.masters().find(|(master, _)| master.pod == fault.master)
        {
            old_masters.push(master.clone());
        }
    }
    old_masters
}

/// Kills or terminates Compose containers that their restart policy leaves stopped, if another
/// server can take over. Returns `false` and does nothing in any other case.
pub async fn end_without_restart(
    run: &SurvivalRun,
    kind: RedisFaultKind,
    victims: &[Member],
) -> Result<bool> {
    let (fault_description, mode) = match kind {
        RedisFaultKind::Kill => ("is killed", StopMode::Kill),
        RedisFaultKind::Terminate => ("is terminated", StopMode::Terminate),
        _ => return Ok(false),
    };
    if !run.can_fail_over()
        || !victims
            .iter()
            .all(|victim| stop::stays_stopped(&run.plan, &run.deployment, victim, mode))
    {
        return Ok(false);
    }

    let is_stopped = stop::stop_if_compose(run, victims, fault_description, mode).await?;
    if is_stopped {
        for victim in victims {
            run.faults.log().add(Fact::LeftStopped(victim.pod.clone()));
        }
    }
    Ok(is_stopped)
}
