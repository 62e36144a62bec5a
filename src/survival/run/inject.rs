//! Injects one fault on its victims, with proof that it happened, and heals the faults that do not
//! heal by themselves.

use super::Run;
use crate::{
    survival::{
        Error, Event, Result, fault,
        fault::{Canary, Deletion, FaultError, NODE_MONITOR},
        traffic::{Answer, Endpoint, Limits},
        view::Member,
    },
    targets::{Capability, ContainerRef, Link, Loss, Target, TargetError},
};
use futures::future::try_join_all;
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

/// A Redis within reach answers in milliseconds.
const PING: Limits = Limits { connect_ms: 1000, answer_ms: 1000 };

/// The servers that a fault hits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Victim {
    /// As for events: see [`Run::victims`].
    Redis,
    Master,
    /// The master that an earlier fault hit.
    OldMaster,
    Replica,
    /// One outside the master's pod, if there is one.
    Sentinel,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FaultKind {
    Kill,
    Terminate,
    Delete,
    ForceDelete,
    Freeze,
    /// The whole pod, which stays away.
    Stop,
    /// From the other Redis and Sentinel pods.
    Isolate,
    /// From all pods, clients included.
    Disconnect,
    DrainNode,
    LoseNode,
}

impl FaultKind {
    /// The event that takes away as much. It decides which loss the manifests allow.
    pub(crate) fn event(self) -> Event {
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

/// A connection that shows whether links are cut.
pub(crate) struct Witness {
    /// `None` for the client pod.
    from: Option<ContainerRef>,
    to: Endpoint,
}

/// A fault that lasts until it is healed.
pub(super) enum Lasting {
    Frozen(ContainerRef),
    Cut(Vec<Link>, Loss, Option<Box<Witness>>),
    Cordoned(String),
    Stopped(String),
    Away(Barrier),
}

/// What keeps stopped pods away.
pub(super) enum Barrier {
    /// They are deleted, and their workload cannot replace them. `None` if an earlier fault has
    /// seen to that.
    Workload(Option<Box<fault::Suspension>>),
    /// They are deleted, and these nodes take no pods. An operator would undo a change of its
    /// workload.
    Nodes(Vec<String>),
    /// They stay frozen, and are replaced when the fault is healed.
    Frozen,
    /// This container of a Compose service is stopped until a command starts it.
    Container(ContainerRef),
}

/// Sends PING from within a container. A refusal is an answer; only silence is none.
pub(crate) async fn ping_from(
    target: &dyn Target,
    from: &ContainerRef,
    to: &Endpoint,
) -> std::result::Result<Canary, FaultError> {
    let output = target
        .exec(
            from,
            &["timeout", "1", "redis-cli", "-h", &to.host, "-p", &to.port.to_string(), "PING"],
            b"",
        )
        .await?;
    let answer =
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned();
    Ok(if answer.is_empty() {
        Canary::Lost(format!("{} is silent", to.host))
    } else {
        Canary::Heard(answer)
    })
}

impl Run {
    /// The members that this victim is at the moment.
    pub(crate) async fn choose(&self, victim: Victim) -> Result<Vec<Member>> {
        let view = self.poll().await?;
        let (master, old_master) = (self.master(), self.old_masters().pop());
        let mut running = view.members.iter().filter(|member| !member.terminating);
        let (chosen, name) = match victim {
            Victim::Redis => {
                let mut victims = self.victims();
                victims.retain(|victim| running.clone().any(|member| member.uid == victim.uid));
                if !victims.is_empty() {
                    return Ok(victims);
                }
                (running.find(|member| self.deployment.servers[0].runs(member)), "pod of Redis")
            }
            Victim::Master => (
                view.masters().map(|(member, _)| member).find(|member| member.uid == master.uid),
                "master",
            ),
            Victim::OldMaster => (
                running.find(|member| {
                    !member.is_sentinel
                        && old_master.as_ref().is_some_and(|old| old.pod == member.pod)
                }),
                "old master",
            ),
            Victim::Replica => {
                (view.replicas_of(&master).map(|(member, _)| member).next(), "replica")
            }
            Victim::Sentinel => (
                view.sentinels()
                    .map(|(member, _)| member)
                    .min_by_key(|member| member.uid == master.uid),
                "Sentinel",
            ),
        };
        chosen
            .map(|member| vec![member.clone()])
            .ok_or_else(|| Error::Untested(format!("there is no {name}: {view}")))
    }

    /// Starts a fault that no event injects. `like` decides which loss the manifests allow; a
    /// procedure has none.
    pub(crate) async fn prepare_fault(&self, like: Option<Event>) -> Result {
        let view = self.poll().await?;
        self.logs.follow(&self.deployment, &view, !self.has_faults()).await;
        self.observe(&view).await?;
        let mut observation = self.observation.borrow_mut();
        observation.after = None;
        like.into_iter().for_each(|event| observation.set_event(event));
        Ok(())
    }

    /// Returns when the fault has taken effect.
    pub(crate) async fn inject_fault(&self, kind: FaultKind, victims: &[Member]) -> Result {
        let first = victims
            .first()
            .ok_or_else(|| Error::Undecided(format!("no pod answers: {}", self.view())))?;
        match kind {
            FaultKind::Kill => {
                self.begin_fault(victims, "is killed");
                self.kill(victims).await
            }
            FaultKind::Terminate => {
                self.begin_fault(victims, "is terminated");
                self.terminate(victims).await
            }
            FaultKind::Delete => {
                self.begin_fault(victims, "is deleted");
                self.delete(victims, Deletion::InOrder).await
            }
            FaultKind::ForceDelete => {
                self.begin_fault(victims, "is deleted by force");
                self.delete(victims, Deletion::ByForce).await
            }
            FaultKind::Freeze => {
                self.begin_fault(victims, "is frozen");
                let containers: BTreeSet<_> =
                    victims.iter().map(|victim| self.deployment.container(victim)).collect();
                try_join_all(
                    containers.iter().map(|container| fault::freeze(self.target(), container)),
                )
                .await?;
                containers
                    .into_iter()
                    .for_each(|container| self.hold(victims, Lasting::Frozen(container)));
                Ok(())
            }
            FaultKind::Stop => Box::pin(self.stop(victims, first)).await,
            FaultKind::Isolate => {
                let (peer, links) = self
                    .links_to_peers(first)
                    .ok_or_else(|| Error::Untested(format!("{} has no peer", first.pod)))?;
                self.begin_fault(victims, "is isolated");
                self.cut(victims, links, Loss::Every, Some(self.witness(&peer, first)?)).await
            }
            FaultKind::Disconnect => self.disconnect(first).await,
            FaultKind::DrainNode => {
                // A disruption budget lets the next pod go once another one is ready. A single pod
                // has no other to wait for.
                self.drain(
                    first,
                    if self.view().members.len() == 1 {
                        Duration::from_secs(10)
                    } else {
                        fault::DRAIN
                    },
                )
                .await
            }
            FaultKind::LoseNode => self.stop_node(first, "is lost").await,
        }
    }

    async fn terminate(&self, victims: &[Member]) -> Result {
        self.order_restarts(victims).await?;
        for victim in victims {
            let (pod, container) = (self.deployment.pod(victim), self.deployment.container(victim));
            let outlived = self
                .during(fault::terminate_container(
                    self.target(),
                    &container,
                    fault::grace_period(&pod.json),
                ))
                .await?;
            self.update_fault(|fault| {
                fault.outlived_grace |= outlived;
                fault.overdue.extend(outlived.then_some((container.pod, container.container)));
            });
            self.deployment.ended.borrow_mut().push(victim.clone());
        }
        Ok(())
    }

    /// Drains the victim's node. `limit` is how long a disruption budget may keep a pod.
    pub(crate) async fn drain(&self, victim: &Member, limit: Duration) -> Result {
        let members = self.begin_node_fault(victim, "is drained").await?;
        self.hold(&members, Lasting::Cordoned(victim.node.clone()));
        self.during(fault::drain_node(self.target(), &victim.node, limit)).await
    }

    pub(in crate::survival) async fn stop_node(&self, victim: &Member, verb: &str) -> Result {
        let members = self.begin_node_fault(victim, verb).await?;
        self.tracker
            .borrow_mut()
            .on_stopped_nodes
            .extend(members.iter().map(|member| member.pod.clone()));
        self.hold(&members, Lasting::Stopped(victim.node.clone()));
        self.during(fault::lose_node(self.target(), &victim.node, NODE_MONITOR)).await
    }

    /// Records a fault of the victim's node, and returns the members that run there.
    async fn begin_node_fault(&self, victim: &Member, verb: &str) -> Result<Vec<Member>> {
        fault::can_break_nodes(self.target()).await?;
        let members: Vec<Member> =
            self.view().members.into_iter().filter(|member| member.node == victim.node).collect();
        self.begin_fault(&members, verb);
        self.update_fault(|fault| {
            fault.what = format!("the node of {} {verb}", fault.pods.join(" and "));
        });
        Ok(members)
    }

    /// One peer of the victim, and the links between the victim's pod and all other Redis and
    /// Sentinel pods.
    pub(in crate::survival) fn links_to_peers(
        &self,
        victim: &Member,
    ) -> Option<(Member, Vec<Link>)> {
        let mut peers = self.view().members;
        peers.retain(|member| member.uid != victim.uid);
        let pods: BTreeSet<_> = peers.iter().map(|peer| self.deployment.key(peer)).collect();
        let links =
            pods.iter().flat_map(|pod| Link::both(&self.deployment.key(victim), pod)).collect();
        Some((peers.into_iter().max_by_key(Member::answers)?, links))
    }

    async fn disconnect(&self, victim: &Member) -> Result {
        let (own, pods) = (self.deployment.key(victim), self.target().list("Pod", None).await?);
        let others = pods
            .iter()
            .filter(|pod| pod["status"]["phase"] == "Running")
            .map(fault::key_of)
            .filter(|pod| *pod != own);
        let links = others.flat_map(|other| Link::both(&own, &other)).collect();
        let victims = std::slice::from_ref(victim);
        self.begin_fault(victims, "is cut off from all other pods");
        self.cut(
            victims,
            links,
            Loss::Every,
            Some(Witness { from: None, to: self.deployment.endpoint(victim)? }),
        )
        .await
    }

    pub(crate) fn witness(&self, from: &Member, to: &Member) -> Result<Witness> {
        Ok(Witness {
            from: Some(self.deployment.container(from)),
            to: self.deployment.endpoint(to)?,
        })
    }

    /// Makes links lose packets. Without a witness, the caller must prove that they do.
    pub(crate) async fn cut(
        &self,
        victims: &[Member],
        links: Vec<Link>,
        loss: Loss,
        witness: Option<Witness>,
    ) -> Result {
        self.target().capability(Capability::Partition).await?;
        match &witness {
            Some(witness) => {
                // On a cluster the links are cut one node after the other.
                let since = self
                    .during(fault::cut_off(self.target(), &links, loss, || self.ping(witness)))
                    .await?;
                self.tracker.borrow_mut().injected = Some(since);
            }
            None => self.during(self.target().cut(&links, loss)).await?,
        }
        self.hold(victims, Lasting::Cut(links, loss, witness.map(Box::new)));
        Ok(())
    }

    async fn ping(
        &self,
        Witness { from, to }: &Witness,
    ) -> std::result::Result<Canary, FaultError> {
        if let Some(from) = from {
            return ping_from(self.target(), from, to).await;
        }
        let began = Instant::now();
        let reply = self.deployment.client.command_within(to, &["PING"], PING).await?;
        let is_silent = began.elapsed() >= Duration::from_millis(PING.answer_ms)
            && !matches!(reply.answer, Answer::Value(_));
        Ok(if is_silent {
            Canary::Lost(reply.to_string())
        } else {
            Canary::Heard(reply.to_string())
        })
    }

    pub(super) fn hold(&self, victims: &[Member], fault: Lasting) {
        self.lasting.borrow_mut().push((victims.to_vec(), fault));
    }

    pub(crate) fn has_lasting_fault(&self) -> bool {
        !self.lasting.borrow().is_empty()
    }

    /// Whether a fault that is not healed still holds this process.
    pub(crate) fn is_held(&self, member: &Member) -> bool {
        let is_it = |victim: &Member, fault: &Lasting| {
            victim.uid == member.uid
                && !(matches!(fault, Lasting::Frozen(_)) && victim.run_id != member.run_id)
        };
        self.lasting
            .borrow()
            .iter()
            .any(|(victims, fault)| victims.iter().any(|victim| is_it(victim, fault)))
    }

    /// The pods that faults hold which are not healed.
    pub(crate) fn held_pods(&self) -> Vec<String> {
        self.lasting
            .borrow()
            .iter()
            .flat_map(|(victims, _)| victims)
            .map(|victim| victim.pod.clone())
            .collect()
    }

    /// Heals every lasting fault, the latest first.
    pub(crate) async fn heal(&self) -> Result {
        self.heal_where(|_| true).await
    }

    /// Opens the links that were cut. A frozen process stays frozen, and a node stays away.
    pub(crate) async fn heal_links(&self) -> Result {
        self.heal_where(|fault| matches!(fault, Lasting::Cut(..))).await
    }

    async fn heal_where(&self, is_meant: impl Fn(&Lasting) -> bool) -> Result {
        let faults: Vec<_> =
            self.lasting.borrow_mut().extract_if(.., |(_, fault)| is_meant(fault)).collect();
        if faults.is_empty() {
            return Err(Error::Undecided(
                "there is no such fault to heal: only a freeze, a stop, cut links, and a drained \
                 or lost node last"
                    .into(),
            ));
        }
        let target = self.target();
        for (victims, fault) in faults.into_iter().rev() {
            match fault {
                // A liveness probe may have replaced the frozen process.
                Lasting::Frozen(container) => match target.is_frozen(&container).await {
                    Ok(true) => target.thaw(&container).await?,
                    Ok(false) | Err(TargetError::Missing(_)) => {}
                    Err(error) => return Err(error.into()),
                },
                Lasting::Cut(links, loss, Some(witness)) => {
                    self.during(fault::reconnect(target, &links, loss, || self.ping(&witness)))
                        .await?;
                }
                Lasting::Cut(links, _, None) => self.during(target.heal(&links)).await?,
                Lasting::Cordoned(node) => fault::uncordon_node(target, &node).await?,
                Lasting::Stopped(node) => {
                    self.during(fault::return_node(target, &node, NODE_MONITOR)).await?;
                }
                Lasting::Away(barrier) => Box::pin(self.lift_barrier(&victims, barrier)).await?,
            }
        }
        self.observation.borrow_mut().after = None;
        Ok(())
    }

    /// The masters that faults have hit, each as it was before its fault.
    pub(crate) fn old_masters(&self) -> Vec<Member> {
        let observation = self.observation.borrow();
        let hits = observation.faults.iter().filter(|fault| fault.pods.contains(&fault.master));
        hits.filter_map(|fault| {
            observation.view_before(fault)?.masters().find(|(master, _)| master.pod == fault.master)
        })
        .map(|(master, _)| master.clone())
        .collect()
    }
}
