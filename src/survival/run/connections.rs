//! Tries the connection of each application with its address, its login and its labels. No
//! application runs.

use super::Run;
use crate::{
    base::{wait, wait::Poll},
    manifest::{
        ObjectKey,
        applications::{Connection, Dial, FaultKind, Login, Outdated, Via},
    },
    survival::{
        Result,
        observation::{Attempt, Reach},
        traffic::{Answer, Client, Endpoint, Limits, NOBODYS, is_unresolved, was_not_sent},
    },
    targets::{Capability, ContainerRef, TargetError},
};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::{collections::BTreeMap, sync::Arc, time::Duration};

/// A policy drops packets, so a connection that is not open by then is blocked.
const LIMITS: Limits = Limits { connect_ms: 1500, answer_ms: 3000 };
/// A hook may still be creating users, and a network plugin may not know a new pod yet.
const SETTLING_MS: u64 = 3000;
const AT_ONCE: usize = 32;
/// New connections to a Service of several pods. One replica beside the master is missed once in a
/// million runs.
const SAMPLES: usize = 20;
/// Errors of a Redis that has accepted the connection and the login.
const REACHED: [&str; 8] =
    ["NOPERM", "MOVED", "ASK", "TRYAGAIN", "CLUSTERDOWN", "OOM", "MISCONF", "NOREPLICAS"];

type Outcome = (Reach, Option<String>);

fn classify(answer: &Answer) -> Outcome {
    let (Answer::Refused(error) | Answer::Unknown(error)) = answer else {
        return (Reach::Works, None);
    };
    let has = |words: &[&str]| words.iter().any(|word| error.contains(word));
    let reach = match () {
        () if has(&["without any password configured", "no password is set"]) => {
            Reach::NeedlessPassword
        }
        () if has(&["NOAUTH", "WRONGPASS", "invalid password"]) => Reach::LoginRefused,
        () if error.starts_with("READONLY") => Reach::ReadOnly,
        () if REACHED.iter().any(|code| error.starts_with(code)) && !has(&["'select'"]) => {
            return (Reach::Works, None);
        }
        () if is_unresolved(error) => Reach::Unresolved,
        () if was_not_sent(error)
            || matches!(answer, Answer::Unknown(_))
            || error.starts_with("LOADING") =>
        {
            Reach::Unreachable
        }
        () => Reach::Refused,
    };
    (reach, Some(error.clone()))
}

fn with_login(endpoint: Endpoint, login: &Login) -> Endpoint {
    match login {
        Login::Ours => endpoint,
        Login::Anonymous => Endpoint { username: None, password: None, ..endpoint },
        Login::Given { user, password } => Endpoint {
            username: user.clone(),
            password: Some(password.as_str().into()),
            ..endpoint
        },
    }
}

impl Run {
    /// Records an attempt for each connection that has not failed yet.
    pub(crate) async fn try_connections(&self) -> Result {
        self.try_selected(&self.plan.usage.connections, |connection| {
            connection.outdated != Some(Outdated::Redis)
        })
        .await
    }

    pub(super) async fn try_selected(
        &self,
        connections: &[Connection],
        is_selected: fn(&Connection) -> bool,
    ) -> Result {
        let failed: Vec<usize> = self
            .observation
            .borrow()
            .connections
            .iter()
            .filter(|one| one.result.fails())
            .map(|one| one.connection)
            .collect();
        let all = connections
            .iter()
            .enumerate()
            .filter(|(index, connection)| is_selected(connection) && !failed.contains(index));
        let mut open = Vec::new();
        for (index, connection) in all {
            match &connection.dial {
                Some(dial) if self.is_of_this_deployment(dial) => {
                    open.push((
                        index,
                        connection,
                        self.endpoints(dial).await?.map(|all| (dial, all)),
                    ));
                }
                Some(_) => {}
                None => open.push((index, connection, Err(String::new()))),
            }
        }
        let dials = || {
            open.iter()
                .filter_map(|(_, connection, dial)| Some((*connection, dial.as_ref().ok()?.0)))
        };
        if dials().any(|(_, dial)| matches!(dial.login, Login::Given { user: Some(_), .. })) {
            self.await_jobs(|_| true).await?;
        }
        let wanted: BTreeMap<_, _> = dials()
            .filter_map(|(connection, dial)| Some((dial.pod.as_ref()?, connection)))
            .collect();
        let starting = stream::iter(wanted.into_iter().enumerate()).map(
            async |(number, (pod, connection))| {
                Result::Ok((pod, self.client_like(connection, number).await?))
            },
        );
        let pods: BTreeMap<_, _> = starting.buffered(AT_ONCE).try_collect().await?;
        let (began, after_event) = (self.deployment.now_ms(), self.has_faults());
        let attempts = stream::iter(&open).map(async |(index, connection, dial)| {
            let (result, error) = match dial {
                Ok((dial, endpoints)) => {
                    let client = dial
                        .pod
                        .as_ref()
                        .map_or(self.deployment.client.as_ref(), |pod| &pods[pod].1);
                    self.try_connection(client, connection, dial, endpoints, began).await?
                }
                Err(_) if connection.is_external => (Reach::External, None),
                Err(_) if connection.dial.is_none() && connection.fault.is_some() => {
                    (Reach::Faulty, None)
                }
                Err(reason) => {
                    (Reach::NotTried, Some(reason.clone()).filter(|reason| !reason.is_empty()))
                }
            };
            let Connection { clients, setting, address, unknown, is_of_setup, .. } =
                (*connection).clone();
            let (address, reason) = (
                self.plan.redactor.text(&address),
                error.or(unknown).map(|text| self.plan.redactor.text(&text)),
            );
            Result::Ok(Attempt {
                connection: *index,
                clients,
                setting,
                address,
                is_of_setup,
                after_event,
                result,
                reason,
            })
        });
        let attempts: Vec<Attempt> = attempts.buffered(AT_ONCE).try_collect().await?;
        self.observation.borrow_mut().connections.extend(attempts);
        for (pod, _) in pods.values() {
            self.target().delete(pod, Some(Duration::ZERO)).await?;
        }
        Ok(())
    }

    fn is_of_this_deployment(&self, dial: &Dial) -> bool {
        let is_of_another_master = |name: &String| {
            !self.deployment.monitored.contains(name)
                && self
                    .plan
                    .roles
                    .sentinels
                    .iter()
                    .flat_map(|sentinel| &sentinel.monitors)
                    .any(|monitor| monitor.name == *name)
        };
        !matches!(&dial.via, Via::Sentinels { master: Some(name), .. } if is_of_another_master(name))
    }

    /// Starts a client pod with the labels of the connection's workload.
    async fn client_like(
        &self,
        connection: &Connection,
        number: usize,
    ) -> Result<(ObjectKey, Client)> {
        let mut container = ContainerRef::of_client(&connection.workload.namespace);
        container.pod = format!("{}-{}-{number}", container.pod, self.deployment.now_ms());
        self.target().client_with_labels(&container, &connection.labels.clone().into()).await?;
        let client = Client::within(Arc::clone(&self.deployment.target), &container).await?;
        Ok((
            ObjectKey { kind: "Pod".into(), namespace: container.namespace, name: container.pod },
            client,
        ))
    }

    /// One endpoint for each host that the client may try, or why it cannot be tried here.
    async fn endpoints(&self, dial: &Dial) -> Result<std::result::Result<Vec<Endpoint>, String>> {
        let (view, not) = (self.view(), |why: &str| Ok(Err(why.to_owned())));
        let is_healthy = {
            let observation = self.observation.borrow();
            observation.before.problems.is_empty()
                && observation.after.as_ref().is_none_or(|after| after.problems.is_empty())
        };
        if !is_healthy || view.members.iter().any(|member| member.blocked_sidecar.is_some()) {
            return not("the deployment is not healthy");
        }
        if self.plan.set.get(&dial.server).is_none_or(|server| !self.plan.can_run(server)) {
            return not("an image of the workload behind its Service is not available");
        }
        if dial.pod.is_some() {
            match self.target().capability(Capability::NetworkPolicies).await {
                Err(TargetError::Unsupported(_)) => {
                    return not("this target does not enforce network policies");
                }
                other => other?,
            }
        }
        let mut login = with_login(self.deployment.endpoint(&self.master())?, &dial.login)
            .database(dial.database);
        if dial.tls && login.tls.is_none() {
            return not("it uses TLS, and the test client has no certificate for this Redis");
        }
        login.tls.take_if(|_| !dial.tls);
        Ok(Ok(match &dial.via {
            Via::Sentinels { master, login: of_sentinels } => {
                let Some((sentinel, monitor)) = view.monitors().next() else {
                    return not("no Sentinel answers");
                };
                let sentinel = with_login(self.deployment.endpoint(sentinel)?, of_sentinels);
                vec![login.via_sentinels(
                    master.as_ref().unwrap_or(&monitor.name),
                    &sentinel,
                    dial.hosts.clone(),
                )]
            }
            via => {
                // Some proxies close the connection at `INFO`.
                login.renamed.extend((*via == Via::Proxy).then(|| ("INFO".into(), "".into())));
                dial.hosts.iter().map(|(host, port)| login.at(host, *port)).collect()
            }
        }))
    }

    /// Repeats the try while its result may be the delay of a Service, a policy or a hook.
    async fn try_connection(
        &self,
        client: &Client,
        connection: &Connection,
        dial: &Dial,
        endpoints: &[Endpoint],
        began: u64,
    ) -> Result<Outcome> {
        let expected =
            connection.fault.as_ref().map(|fault| fault.kind).filter(|kind| !kind.needs_event());
        let (reach, error) = wait::poll(Duration::from_millis(100), async || {
            let outcome = self.try_once(client, dial, endpoints).await?;
            let limit_ms = match outcome.0 {
                Reach::Works if expected == Some(FaultKind::Blocked) => SETTLING_MS,
                Reach::Works | Reach::NeedlessPassword => 0,
                _ if expected.is_some() => 0,
                Reach::LoginRefused => SETTLING_MS,
                Reach::ReadOnly if dial.via != Via::Proxy => SETTLING_MS,
                _ => self.timeouts.slack + self.timeouts.probes,
            };
            let is_final = self.deployment.now_ms() >= began + limit_ms;
            Result::Ok(if is_final {
                Poll::Ready(outcome)
            } else {
                self.awaiting(format!("{} to connect", connection.client()), began + limit_ms)
            })
        })
        .await?;
        let lacks_job = self.plan.set.of_kind("Job").any(|job| !self.plan.can_run(job));
        let doubt = match reach {
            Reach::LoginRefused | Reach::NeedlessPassword if dial.login == Login::Ours => {
                "the login of the test does not work there"
            }
            Reach::LoginRefused if lacks_job && expected.is_none() => {
                "a Job that may create its user cannot run here"
            }
            Reach::Unresolved if dial.pod.is_some() && expected.is_none() => {
                "its policies do not let it reach the DNS server of this target"
            }
            _ => return Ok((reach, error)),
        };
        Ok((Reach::NotTried, Some(doubt.into())))
    }

    /// A client with several hosts needs one that works.
    async fn try_once(
        &self,
        client: &Client,
        dial: &Dial,
        endpoints: &[Endpoint],
    ) -> Result<Outcome> {
        let key =
            format!("{}{NOBODYS}", self.deployment.server(&self.master())?.access.key_prefix());
        let may_reach_replica = dial.writes
            && dial.via == Via::Service
            && endpoints.len() == 1
            && self.view().replicas().next().is_some();
        let mut first = None;
        for endpoint in endpoints {
            let mut outcome = (Reach::Works, None);
            for _ in 0..if may_reach_replica { SAMPLES } else { 1 } {
                // With XX, a write to a missing key changes nothing.
                outcome = classify(
                    &client
                        .command_within(endpoint, &["SET", &key, "", "XX"], LIMITS)
                        .await?
                        .answer,
                );
                if outcome.0 != Reach::Works {
                    break;
                }
            }
            if outcome.0 == Reach::Works || outcome.0 == Reach::ReadOnly && !dial.writes {
                return Ok((Reach::Works, None));
            }
            first.get_or_insert(outcome);
        }
        Ok(first.unwrap_or((Reach::NotTried, None)))
    }
}
