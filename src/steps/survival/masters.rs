//! Finds the pods that take writes: masters, and nodes of a cluster as far as somebody made one of them.

use crate::{
    manifest::{
        ObjectKey,
        json::{condition, text},
    },
    steps::{
        Failure, Step, World,
        redis::told_by,
        stage::{Stage, workload::Redis},
    },
    traffic::{Answer, Client, Endpoint},
    wait::{Look, Until},
};
use serde_json::Value;
use std::{net::IpAddr, time::Duration};

/// The keys of clients, `{}` being a number.
const KEY: &str = "redis-conformance:{}";
/// How many slots a Redis Cluster has.
const SLOTS: u32 = 16384;
/// A node that has just got its slots waits two seconds before it takes writes.
const WRITABLE: Duration = Duration::from_secs(20);
/// As long as Sentinels may take to give the pods a new master; usual settings need half of it.
pub(super) const AGREEMENT: Duration = Duration::from_secs(60);
/// As long as a Job may take that makes a cluster of the pods: the usual ones wait half a minute before they begin.
const JOBS: Duration = Duration::from_secs(90);

impl Stage {
    /// Several masters behind one name are a mistake that no event shows.
    fn several_masters(&self, count: usize) -> Step {
        let (set, redis) = (self.set()?, self.redis()?);
        let place = super::replicas_place(&set, &redis);
        let shared = redis.service_address().map(|(name, _)| format!(" behind Service {name}")).unwrap_or_default();
        self.case.subject.remark(format!(
            "{} runs {count} masters that do not know each other{shared} ({place}): clients find other data in each; each was tried by itself",
            redis.workload
        ));
        if let Some(claim) = redis.claim().filter(|_| redis.workload.kind != "StatefulSet") {
            self.case
                .subject
                .remark(format!("{count} pods of {} write to the same claim {claim}: set replicas to 1 ({place})", redis.workload));
        }
        Ok(())
    }

    /// Waits until every Job of the set has come to its end, good or bad.
    async fn jobs_have_ended(&mut self) -> Step {
        let (target, namespace, applied) = (self.target().await?, self.redis()?.workload.namespace, self.applied()?.clone());
        // One that was not started has no end.
        let is_left_out = |job: &Value| {
            let is_it = |owner: &ObjectKey| owner.kind == "Job" && owner.name == text(job, "/metadata/name");
            applied.without_program.iter().any(|without| is_it(&without.owner))
        };
        let ended = Until::within(JOBS).on(target.changes()).met::<_, Failure, _>("the Jobs of the manifests to end", || async {
            let jobs = target.list("Job", Some(&namespace)).await?;
            let runs =
                |job: &&Value| ["Complete", "Failed"].iter().all(|end| condition(job, end).is_none_or(|end| end["status"] != "True"));
            let running = jobs.iter().filter(|job| !is_left_out(job)).find(runs).map(|job| text(job, "/metadata/name").to_owned());
            Ok(running.map_or(Look::Ready(()), |job| Look::NotYet(format!("Job {job} runs"))))
        });
        if let Err(failure) = ended.await {
            tracing::debug!(?failure, "a Job goes on");
        }
        Ok(())
    }
}

impl World {
    /// Chooses the pods that are judged and lets clients write to them.
    pub(super) async fn choose_masters(&mut self, serving: Vec<(Value, Endpoint)>) -> Step {
        let client = self.client().await?;
        let name = |pod: &Value| text(pod, "/metadata/name").to_owned();
        let mut masters = Vec::new();
        let mut replicas = Vec::new();
        let is_cluster = match serving.first() {
            Some((_, endpoint)) => told_of(&client, endpoint, "cluster", "cluster_enabled").await?.as_deref() == Some("1"),
            None => false,
        };
        if is_cluster {
            // A Job may be about to join them, and to say which of them are replicas.
            self.stage.jobs_have_ended().await?;
        }
        for (pod, endpoint) in serving {
            if is_replica(&client, &endpoint).await? {
                replicas.push((pod, endpoint));
            } else {
                masters.push((pod, endpoint, KEY.to_owned()));
            }
        }
        if masters.is_empty() {
            return self.choose_the_master_of_others(replicas).await;
        }
        if is_cluster {
            masters = self.nodes_of_a_cluster(&client, masters).await?;
        } else if masters.len() > 1 {
            self.stage.several_masters(masters.len())?;
        }
        for (_, replica) in &replicas {
            is_linked(&client, replica, self.stage.patience()).await?;
        }
        if !replicas.is_empty() {
            let names: Vec<String> = replicas.iter().map(|(pod, _)| name(pod)).collect();
            self.stage.case.subject.remark(format!("{} took the writes, and {} followed it", name(&masters[0].0), names.join(", ")));
        }
        if replicas.is_empty() && masters.len() == 1 && !is_cluster {
            self.trial.replicas_elsewhere = self.replicas_elsewhere().await?;
        }
        // In a cluster each master has its own.
        self.trial.replicas = if self.trial.slot.is_some() { replicas.len().min(1) } else { replicas.len() };
        self.trial.masters = masters;
        Ok(())
    }

    /// Clients of replicas write to their master, which is a workload of its own.
    async fn choose_the_master_of_others(&mut self, replicas: Vec<(Value, Endpoint)>) -> Step {
        let (client, redis) = (self.client().await?, self.stage.redis()?);
        let Some((pod, replica)) = replicas.into_iter().next() else { return Err(Failure::broken("no pod of Redis serves")) };
        let Some(master) = master_of(&client, &replica, &redis).await? else {
            return Err(Failure::broken(format!("the replica at {} does not tell its master", replica.host)));
        };
        let is_here = self.stage.roles()?.redis.iter().any(|other| other.server.id.workload != redis.workload && !other.replicates);
        let answers =
            client.command(&master, &["PING"]).await?.is_pong() || is_here && starts(&client, &master, self.stage.patience()).await;
        if !answers {
            return Err(Failure::skipped(format!(
                "no pod takes writes: {} follows {}, which does not answer",
                redis.workload, master.host
            )));
        }
        is_linked(&client, &replica, self.stage.patience()).await?;
        self.stage.case.subject.remark(format!("{} follows {}, which took the writes", redis.workload, master.host));
        self.trial.follows = true;
        self.trial.masters = vec![(pod, master, KEY.to_owned())];
        Ok(())
    }

    /// The masters of a cluster; where nobody has made one, each pod gets all slots, so that it can be seen what it keeps.
    async fn nodes_of_a_cluster(&mut self, client: &Client, nodes: Vec<(Value, Endpoint, String)>) -> Step<Vec<(Value, Endpoint, String)>> {
        let mut masters = Vec::new();
        let mut alone = true;
        for (pod, endpoint, key) in nodes {
            if number(client, &endpoint, "cluster_known_nodes").await? > 1 {
                alone = false;
                if let Err(failure) = takes_writes(client, &endpoint).await {
                    tracing::debug!(?failure, "the cluster is down");
                }
                if let Some(key) = own_key(client, &endpoint).await? {
                    masters.push((pod, endpoint, key));
                }
            } else {
                give_all_slots(client, &endpoint).await?;
                masters.push((pod, endpoint, key));
            }
        }
        if alone {
            let redis = self.stage.redis()?;
            let place = redis.role.server.config.setting("cluster-enabled").map_or(&redis.role.server.id.place, |setting| &setting.place);
            let words = "runs in cluster mode, and nobody joins its pods to a cluster or assigns slots";
            self.stage
                .case
                .subject
                .remark(format!("{} {words} ({place}): each pod was given all slots to see what it keeps", redis.workload));
        } else {
            // The others take over from one that is gone, and not from all at once.
            masters.truncate(1);
            self.trial.slot = masters.first().map(|(_, _, key)| key.clone());
        }
        if masters.is_empty() {
            return Err(Failure::skipped("the pods are joined to a cluster, and none of them has slots"));
        }
        Ok(masters)
    }
}

/// One line of INFO or CLUSTER INFO; `None` where Redis does not tell.
async fn told_of(client: &Client, endpoint: &Endpoint, section: &str, name: &str) -> Step<Option<String>> {
    let info = client.command(endpoint, &["INFO", section]).await?.text();
    Ok(info.and_then(|info| told_by(&info, name).map(ToOwned::to_owned)))
}

async fn is_replica(client: &Client, endpoint: &Endpoint) -> Step<bool> {
    Ok(told_of(client, endpoint, "replication", "role").await?.as_deref() == Some("slave"))
}

/// Whom a replica follows, as its clients would call it; `None` where it is a master itself.
pub(super) async fn master_of(client: &Client, replica: &Endpoint, redis: &Redis) -> Step<Option<Endpoint>> {
    let (host, port) =
        (told_of(client, replica, "replication", "master_host").await?, told_of(client, replica, "replication", "master_port").await?);
    let (Some(host), Some(port)) = (host, port.and_then(|port| port.parse().ok())) else { return Ok(None) };
    let is_whole = host.parse::<IpAddr>().is_ok() || host.contains(".svc");
    let host = if is_whole { host } else { format!("{host}.{}.svc.cluster.local", redis.workload.namespace) };
    Ok(Some(Endpoint { host, port, ..replica.clone() }))
}

/// What a wait came to; `None` where it was in vain, which is for the comparison to show.
pub(super) fn in_time<T>(met: Step<T>) -> Option<T> {
    met.inspect_err(|failure| tracing::debug!(?failure, "waited in vain")).ok()
}

/// The one master whom all others follow; `None` where they do not agree in time.
pub(super) async fn agreed_master(client: &Client, pods: &[Endpoint]) -> Option<Endpoint> {
    let agreed =
        Until::within(AGREEMENT).every(Duration::from_millis(200)).met::<_, Failure, _>("one master whom all others follow", || async {
            let mut masters = Vec::new();
            for pod in pods {
                if is_replica(client, pod).await? {
                    if told_of(client, pod, "replication", "master_link_status").await?.as_deref() != Some("up") {
                        return Ok(Look::NotYet(format!("{} is not linked to its master", pod.host)));
                    }
                } else {
                    masters.push(pod.clone());
                }
            }
            Ok(if masters.len() == 1 { Look::Ready(masters.pop()) } else { Look::NotYet(format!("{} are masters", masters.len())) })
        });
    in_time(agreed.await).flatten()
}

/// The node of a cluster that takes commands for a key; `None` where none does in time.
pub(super) async fn owner_of(client: &Client, pods: &[Endpoint], key: &str) -> Option<Endpoint> {
    let found = Until::within(AGREEMENT).every(Duration::from_millis(200)).met::<_, Failure, _>("a node for the slots", || async {
        for pod in pods {
            // All others answer with the address of the one that has the slot.
            if matches!(client.command(pod, &["EXISTS", key]).await?.answer, Answer::Value(_)) {
                return Ok(Look::Ready(pod.clone()));
            }
        }
        Ok(Look::NotYet("no node has them".into()))
    });
    in_time(found.await)
}

/// Whether a master that does not answer yet does so in time.
async fn starts(client: &Client, master: &Endpoint, limit: Duration) -> bool {
    let answer =
        Until::within(limit).every(Duration::from_millis(100)).met::<_, Failure, _>(format!("{} to answer", master.host), || async {
            let reply = client.command(master, &["PING"]).await?;
            Ok(if reply.is_pong() { Look::Ready(()) } else { Look::NotYet(reply.to_string()) })
        });
    in_time(answer.await).is_some()
}

/// Waits until a replica has its master's data.
async fn is_linked(client: &Client, replica: &Endpoint, limit: Duration) -> Step {
    Until::within(limit)
        .every(Duration::from_millis(100))
        .met(format!("the replica at {} to be linked to its master", replica.host), || async {
            let is_up = !is_replica(client, replica).await?
                || told_of(client, replica, "replication", "master_link_status").await?.as_deref() == Some("up");
            Ok(if is_up { Look::Ready(()) } else { Look::NotYet("its link is down".into()) })
        })
        .await
}

async fn number(client: &Client, endpoint: &Endpoint, name: &str) -> Step<u64> {
    let info = client.command(endpoint, &["CLUSTER", "INFO"]).await?.text().unwrap_or_default();
    Ok(told_by(&info, name).and_then(|number| number.parse().ok()).unwrap_or(0))
}

/// Makes a cluster node that has forgotten its slots readable again.
pub(super) async fn is_readable(client: &Client, endpoint: &Endpoint) -> Step {
    let is_alone = told_of(client, endpoint, "cluster", "cluster_enabled").await?.as_deref() == Some("1")
        && number(client, endpoint, "cluster_known_nodes").await? <= 1;
    if is_alone { give_all_slots(client, endpoint).await } else { Ok(()) }
}

async fn has_slots(client: &Client, endpoint: &Endpoint) -> Step<bool> {
    Ok(number(client, endpoint, "cluster_slots_assigned").await? > 0)
}

/// Gives a node that is alone every slot, unless it has some, and waits until it takes writes.
async fn give_all_slots(client: &Client, endpoint: &Endpoint) -> Step {
    if !has_slots(client, endpoint).await? {
        let slots: Vec<String> = (0..SLOTS).map(|slot| slot.to_string()).collect();
        let words: Vec<&str> = ["CLUSTER", "ADDSLOTS"].into_iter().chain(slots.iter().map(String::as_str)).collect();
        if let Answer::Refused(reason) | Answer::Unknown(reason) = client.command(endpoint, &words).await?.answer {
            return Err(Failure::broken(format!("the node at {} takes no slots: {reason}", endpoint.host)));
        }
    }
    takes_writes(client, endpoint).await
}

async fn takes_writes(client: &Client, endpoint: &Endpoint) -> Step {
    Until::within(WRITABLE)
        .every(Duration::from_millis(100))
        .met(format!("the cluster node at {} to take writes", endpoint.host), || async {
            let info = client.command(endpoint, &["CLUSTER", "INFO"]).await?.text().unwrap_or_default();
            let state = told_by(&info, "cluster_state").unwrap_or("unknown").to_owned();
            Ok(if state == "ok" { Look::Ready(()) } else { Look::NotYet(format!("its state is {state}")) })
        })
        .await
}

/// Keys whose slot the node serves; `None` where it serves none.
async fn own_key(client: &Client, endpoint: &Endpoint) -> Step<Option<String>> {
    for number in 0..64 {
        let tag = format!("{{t{number}}}");
        // A slot of another node is answered with its address.
        if matches!(client.command(endpoint, &["EXISTS", &tag]).await?.answer, Answer::Value(_)) {
            return Ok(Some(format!("{tag}{KEY}")));
        }
    }
    Ok(None)
}
