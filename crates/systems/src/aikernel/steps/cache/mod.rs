//! Steps about the clients of the cache, one file for each guarantee.
//!
//! A client is a pod that uses Redis as its cache. The steps drive it through the HTTP API of the
//! example server in `cache_client/`, a small program that runs in place of the client's image.
//! This file finds the clients and sends them requests.

mod changes;
mod hit_rate;
mod items;
mod statistics;
mod timeouts;

use cucumber::{given, then};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_manifest::{ManifestSet, ObjectKey, Place, Workload, roles::ContainerId};
use redis_conformance_scenario::steps::{
    Failure, StepResult, World,
    stage::{ScenarioStage, example_api::ExampleApi},
};
use redis_conformance_survival::fault::key_of;
use redis_conformance_target::status::ContainerStatus;
use redis_conformance_traffic::{Client, HttpRequest, Limits};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use std::{fmt, sync::Arc, time::Duration};

/// The HTTP API that a client must have for these steps. `missing_api_failure` returns the failure
/// that skips the scenario if a client lacks the API.
const CLIENT_API: ExampleApi = ExampleApi {
    program: "cache-client",
    requests: "/redis, /things, /workload, /watch",
    probe_paths: &["/healthz", "/metrics", "/redis"],
};

/// The results of earlier steps of the scenario, which later steps check.
#[derive(Debug, Default)]
struct ClientActivity {
    /// The items that the clients were made to cache.
    cached_items: Option<items::CachedItems>,
    /// The result of the workload that measures the hit rate.
    hit_rate: Option<hit_rate::HitRateMeasurement>,
    /// The time from a fault until every client had a cache hit again.
    recovery_time: Option<Duration>,
}

/// A pod that uses the cache, with the means to send requests to its HTTP API.
#[derive(Clone)]
struct CacheClientPod {
    pod: ObjectKey,
    base_url: String,
    http_client: Arc<Client>,
    /// Where the manifests give the pod its first Redis address.
    redis_address_place: Option<Place>,
}

impl fmt::Display for CacheClientPod {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.pod.name)
    }
}

/// The response to `GET /redis`: the status of a client's connection to Redis.
#[derive(Debug, Deserialize)]
struct ClientConnectionStatus {
    /// Whether the client currently reads items from Redis.
    is_used: bool,
    /// The number of attempts to connect since the client started.
    attempts: u32,
    /// The number of attempts after which the client went on without Redis, or 0 if it never did.
    gave_up_after: u32,
    /// The duration of the last failed attempt.
    last_failure_ms: Option<u64>,
    /// The error of the last failed attempt.
    reason: Option<String>,
}

/// The response to `GET /things/KIND/ID`.
#[derive(Clone, Debug, Deserialize)]
struct ItemResponse {
    /// The Redis key of the item.
    key: String,
    text: String,
    from_cache: bool,
    took_ms: u64,
}

impl CacheClientPod {
    /// Sends a request and returns the body of the response. The inner error says why the request
    /// did not succeed.
    async fn request(
        &self,
        method: &str,
        path: &str,
        limits: Limits,
    ) -> StepResult<Result<Vec<u8>, String>> {
        let request = HttpRequest {
            method: method.into(),
            url: format!("{}{path}", self.base_url),
            limits,
            ..HttpRequest::default()
        };

        match self.http_client.http(&request).await? {
            Ok(response) if (200..300).contains(&response.status) => Ok(Ok(response.body)),
            // The user's own program may be a good client without the HTTP API of the example.
            Ok(response) if response.status == 404 => {
                Err(CLIENT_API.missing_api_failure(&format!("{self} does not know {path}")))
            }
            Ok(response) => Ok(Err(format!("{self} answers {path} with {}", response.status))),
            Err(reason) => Ok(Err(format!("{self} does not answer: {reason}"))),
        }
    }

    /// Like [`Self::request`], but parses the body as JSON.
    async fn request_json<T: DeserializeOwned>(
        &self,
        method: &str,
        path: &str,
        limits: Limits,
    ) -> StepResult<Result<T, String>> {
        let body = match self.request(method, path, limits).await? {
            Ok(body) => body,
            Err(reason) => return Ok(Err(reason)),
        };
        match serde_json::from_slice(&body) {
            Ok(value) => Ok(Ok(value)),
            Err(error) => Err(Failure::broken(format!("{self} answers {path} otherwise: {error}"))),
        }
    }

    /// Sends a `GET` request and parses the JSON response. A failed request is a violation.
    async fn get<T: DeserializeOwned>(&self, path: &str) -> StepResult<T> {
        // `PATIENT` are long timeouts, for a request whose answer matters more than its speed.
        let response = self.request_json("GET", path, Limits::PATIENT).await?;
        response.map_err(|reason| {
            Failure::violated(reason).titled(&format!("{self} does not answer a request"))
        })
    }

    /// Requests an item, which the client reads from the cache or loads from its catalogue.
    async fn get_item(&self, kind: &str, id: usize) -> StepResult<ItemResponse> {
        self.get(&format!("/things/{kind}/{id}")).await
    }

    /// Waits until the status of the connection to Redis meets `condition`. `goal` describes the
    /// condition in messages, for example "use Redis".
    async fn wait_until(
        &self,
        timeout: Duration,
        goal: &str,
        condition: impl Fn(&ClientConnectionStatus) -> bool,
    ) -> StepResult<ClientConnectionStatus> {
        Until::within(timeout)
            .every(Duration::from_millis(100))
            .met(format!("{self} to {goal}"), || self.poll_status(&condition))
            .await
    }

    /// Reads the status of the connection to Redis once. It is ready if it meets `condition`.
    async fn poll_status(
        &self,
        condition: impl Fn(&ClientConnectionStatus) -> bool,
    ) -> StepResult<Look<ClientConnectionStatus>> {
        match self.request_json::<ClientConnectionStatus>("GET", "/redis", Limits::PATIENT).await? {
            Ok(status) if condition(&status) => Ok(Look::Ready(status)),
            Ok(status) => {
                let reason = status.reason.unwrap_or_default();
                Ok(Look::NotYet(format!("{} attempts to connect; {reason}", status.attempts)))
            }
            Err(reason) => Ok(Look::NotYet(reason)),
        }
    }
}

/// Fails if the pod's container has ever exited. A client that exits when Redis is unavailable
/// takes its whole service down.
fn check_never_exited(pod: &Value) -> StepResult {
    let status = ContainerStatus::first_main(pod);
    // The container may be down now, or may have been restarted after an earlier exit.
    match status.exit().or(status.last_exit) {
        Some(exit) => Err(Failure::violated(format!(
            "{} has ended with exit code {}",
            key_of(pod).name,
            exit.code
        ))),
        None => Ok(()),
    }
}

/// Returns the long-running containers in the namespace of Redis that are configured to use it.
/// Skips the scenario if there are none, or if no program with the [`CLIENT_API`] can run in
/// one of them.
fn cache_client_containers(stage: &mut ScenarioStage) -> StepResult<Vec<ContainerId>> {
    let namespace = stage.redis()?.workload.namespace;
    let clients = stage.roles()?.clients.clone();
    let containers: Vec<ContainerId> = clients
        .into_iter()
        // A client `ends` if it runs to completion, as a Job or an init container does.
        .filter(|client| !client.ends && client.id.workload.namespace == namespace)
        .map(|client| client.id)
        .collect();
    if containers.is_empty() {
        return Err(Failure::absent("no workload connects to this Redis: the cache has no client"));
    }

    for container in &containers {
        CLIENT_API.require(stage, container)?;
    }
    Ok(containers)
}

/// Returns the location of a key of the clients' `appsettings.json` in the ConfigMaps.
fn place_of_cache_client_setting(stage: &ScenarioStage, name: &str) -> Option<Place> {
    stage.place_in_config_maps(&format!("\"{name}\""))
}

/// Waits until all pods that use the cache are ready, and returns them.
async fn cache_clients(world: &mut World) -> StepResult<Vec<CacheClientPod>> {
    ready_clients(world, |failure, container| failure.pointing_to(Some(container.place.clone())))
        .await
}

/// Like [`cache_clients`], but `explain_exit` adds the details to the failure for a client that has
/// exited.
async fn ready_clients(
    world: &mut World,
    explain_exit: impl Fn(Failure, &ContainerId) -> Failure,
) -> StepResult<Vec<CacheClientPod>> {
    let roles = world.stage.roles()?;
    let containers = cache_client_containers(&mut world.stage)?;
    let set = world.stage.set()?;
    let http_client = world.get_or_start_client().await?;

    let mut clients = Vec::new();
    for container in containers {
        let port = http_port(&set, &container)?;
        let pods = world
            .stage
            .await_ready_pods(&container.workload, |pod| match check_never_exited(pod) {
                Ok(()) => Ok(true),
                Err(failure) => Err(explain_exit(failure, &container)),
            })
            .await?;

        let redis_client = roles.clients.iter().find(|client| client.id == container);
        let redis_address = redis_client.and_then(|client| client.addresses.first());
        for pod in &pods {
            let ip = pod["status"]["podIP"].as_str().unwrap_or_default();
            clients.push(CacheClientPod {
                pod: key_of(pod),
                base_url: format!("http://{ip}:{port}"),
                http_client: Arc::clone(&http_client),
                redis_address_place: redis_address.map(|address| address.place.clone()),
            });
        }
    }
    Ok(clients)
}

/// Returns the first port that a client's container declares.
fn http_port(set: &ManifestSet, id: &ContainerId) -> StepResult<u16> {
    let Some(workload) = set.get(&id.workload).and_then(Workload::of) else {
        return Err(Failure::broken(format!("{} is not in its set", id.workload)));
    };
    let port = workload
        .containers()
        .filter(|container| container.name() == id.name)
        .find_map(|container| container.ports().first().copied());
    port.ok_or_else(|| CLIENT_API.missing_api_failure(&format!("{} has no port", id.workload)))
}

/// Waits until every workload that is configured for this Redis says that it is connected to it.
#[given("every client uses the cache")]
#[then("every client uses the cache")]
async fn every_client_uses_the_cache(world: &mut World) -> StepResult {
    for client in cache_clients(world).await? {
        client
            .wait_until(world.stage.default_timeout(), "use Redis", |status| status.is_used)
            .await?;
    }
    Ok(())
}
