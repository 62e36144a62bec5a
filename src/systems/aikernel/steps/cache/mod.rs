//! Steps about the clients of the cache, one file for each guarantee.

mod changes;
mod hit_rate;
mod kept;
mod statistics;
mod timeouts;

use crate::{
    base::wait::{Look, Until},
    manifest::{ObjectKey, Place, Workload, roles::ContainerId},
    scenario::steps::{
        Failure, Step, World,
        stage::{Stage, example_api::ExampleApi},
    },
    survival::{
        fault::key_of,
        traffic::{Client, HttpRequest, Limits},
    },
    targets::status::ContainerStatus,
};
use cucumber::{given, then};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use std::{fmt, sync::Arc, time::Duration};

const API: ExampleApi = ExampleApi {
    system: "aikernel",
    guarantees: &["HA-23", "HA-24"],
    program: "cache-client",
    requests: "/redis, /things, /workload, /watch",
    probes: &["/healthz", "/metrics", "/redis"],
};

/// What earlier steps let the clients do.
#[derive(Debug, Default)]
struct Use {
    kept: Option<kept::Kept>,
    demand: Option<hit_rate::Demand>,
    /// How long after a fault the last client had an answer from the cache again.
    back_after: Option<Duration>,
}

/// A pod that uses the cache, and its HTTP interface.
#[derive(Clone)]
struct Service {
    pod: ObjectKey,
    url: String,
    client: Arc<Client>,
    /// Where its first address of Redis is written.
    address: Option<Place>,
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.pod.name)
    }
}

/// The status of a client's connection to Redis.
#[derive(Debug, Deserialize)]
struct Status {
    /// Whether its answers come from there.
    is_used: bool,
    /// How often it has tried to connect.
    attempts: u32,
    /// After how many attempts it went on without Redis; 0 where it never had to.
    gave_up_after: u32,
    /// How long the last attempt took that failed.
    last_failure_ms: Option<u64>,
    reason: Option<String>,
}

/// What a client answers when it is asked for a thing.
#[derive(Clone, Debug, Deserialize)]
struct Thing {
    /// Its key in Redis.
    key: String,
    text: String,
    from_cache: bool,
    took_ms: u64,
}

impl Service {
    /// The body of its answer. The inner error says why there is none.
    async fn request(
        &self,
        method: &str,
        path: &str,
        limits: Limits,
    ) -> Step<Result<Vec<u8>, String>> {
        let request = HttpRequest {
            method: method.into(),
            url: format!("{}{path}", self.url),
            limits,
            ..HttpRequest::default()
        };
        Ok(match self.client.http(&request).await? {
            Ok(answer) if (200..300).contains(&answer.status) => Ok(answer.body),
            // The user's own program may be a good client without the HTTP API of the example.
            Ok(answer) if answer.status == 404 => {
                return Err(API.missing(&format!("{self} does not know {path}")));
            }
            Ok(answer) => Err(format!("{self} answers {path} with {}", answer.status)),
            Err(reason) => Err(format!("{self} does not answer: {reason}")),
        })
    }

    /// The same for an answer in JSON.
    async fn ask<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        limits: Limits,
    ) -> Step<Result<T, String>> {
        match self.request(method, path, limits).await? {
            Ok(body) => serde_json::from_slice(&body).map(Ok).map_err(|error| {
                Failure::broken(format!("{self} answers {path} otherwise: {error}"))
            }),
            Err(reason) => Ok(Err(reason)),
        }
    }

    /// Waits until the state of its connection to Redis meets the condition.
    async fn wait_until(
        &self,
        timeout: Duration,
        what: &str,
        condition: impl Fn(&Status) -> bool,
    ) -> Step<Status> {
        let poll = || async {
            Ok(match self.ask::<Status>("GET", "/redis", Limits::PATIENT).await? {
                Ok(status) if condition(&status) => Look::Ready(status),
                Ok(status) => Look::NotYet(format!(
                    "{} attempts to connect; {}",
                    status.attempts,
                    status.reason.unwrap_or_default()
                )),
                Err(reason) => Look::NotYet(reason),
            })
        };
        Until::within(timeout)
            .every(Duration::from_millis(100))
            .met(format!("{self} to {what}"), poll)
            .await
    }

    /// The same for what must be answered.
    async fn get<T: DeserializeOwned>(&self, path: &str) -> Step<T> {
        let answer = self.ask("GET", path, Limits::PATIENT).await?;
        answer.map_err(|reason| {
            Failure::violated(reason).titled(&format!("{self} does not answer a request"))
        })
    }

    /// The text of a thing, from the cache or from behind it.
    async fn thing(&self, kind: &str, id: usize) -> Step<Thing> {
        self.get(&format!("/things/{kind}/{id}")).await
    }
}

/// Whether a client has run all the time; one that ends when Redis is away takes its whole service
/// with it.
fn has_not_ended(pod: &Value) -> Step {
    let status = ContainerStatus::only(pod);
    match status.exit().or(status.last_exit) {
        Some(exit) => Err(Failure::violated(format!(
            "{} has ended with exit code {}",
            key_of(pod).name,
            exit.code
        ))),
        None => Ok(()),
    }
}

impl Stage {
    /// The containers that are configured to use the cache.
    fn containers_of_services(&mut self) -> Step<Vec<ContainerId>> {
        let namespace = self.redis()?.workload.namespace;
        let clients = self.roles()?.clients.clone();
        let found: Vec<ContainerId> = clients
            .into_iter()
            .filter(|client| !client.ends && client.id.workload.namespace == namespace)
            .map(|client| client.id)
            .collect();
        if found.is_empty() {
            return Err(Failure::absent(
                "no workload connects to this Redis: the cache has no client",
            ));
        }
        for id in &found {
            API.require(self, id)?;
        }
        Ok(found)
    }

    /// The file in which a setting of the clients stands.
    fn place_of_service_setting(&self, name: &str) -> Option<Place> {
        self.place_in_config_maps(&format!("\"{name}\""))
    }
}

/// Every pod that uses the cache, ready.
async fn cache_clients(world: &mut World) -> Step<Vec<Service>> {
    ready_clients(world, |failure, id| failure.pointing_to(Some(id.place.clone()))).await
}

/// The same, where the caller explains a client that has exited.
async fn ready_clients(
    world: &mut World,
    explain_exit: impl Fn(Failure, &ContainerId) -> Failure,
) -> Step<Vec<Service>> {
    let roles = world.stage.roles()?;
    let (containers, set, client) =
        (world.stage.containers_of_services()?, world.stage.set()?, world.client().await?);
    let mut all = Vec::new();
    for id in containers {
        let workload = set.get(&id.workload).and_then(Workload::of);
        let workload = workload
            .ok_or_else(|| Failure::broken(format!("{} is not in its set", id.workload)))?;
        let port = workload
            .containers()
            .filter(|container| container.name() == id.name)
            .find_map(|container| container.ports().first().copied());
        let port = port.ok_or_else(|| API.missing(&format!("{} has no port", id.workload)))?;
        let runs = |pod: &Value| {
            has_not_ended(pod).map(|()| true).map_err(|failure| explain_exit(failure, &id))
        };
        let pods = world.stage.ready_pods(&id.workload, runs).await?;
        let address =
            roles.clients.iter().find(|role| role.id == id).and_then(|role| role.addresses.first());
        all.extend(pods.iter().map(|pod| Service {
            pod: key_of(pod),
            url: format!("http://{}:{port}", pod["status"]["podIP"].as_str().unwrap_or_default()),
            client: Arc::clone(&client),
            address: address.map(|address| address.place.clone()),
        }));
    }
    Ok(all)
}

/// Waits until every workload that is configured for this Redis says that it is connected to it.
#[given("every client uses the cache")]
#[then("every client uses the cache")]
async fn every_client_uses_the_cache(world: &mut World) -> Step {
    for service in cache_clients(world).await? {
        service
            .wait_until(world.stage.default_timeout(), "use Redis", |status| status.is_used)
            .await?;
    }
    Ok(())
}
