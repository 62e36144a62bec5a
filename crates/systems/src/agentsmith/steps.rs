//! Steps that submit jobs to the dispatcher and check what becomes of them.
//!
//! The dispatcher is the workload that accepts jobs over HTTP and keeps one Redis stream for each.
//! The steps use the HTTP API of the example server in `dispatcher/`, which this tool runs in the
//! place of the dispatcher's image.

use cucumber::{given, then, when};
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind},
    wait::{Look, Until},
};
use redis_conformance_manifest::{ManifestSet, ObjectKey, Place, Workload, roles::ContainerId};
use redis_conformance_scenario::steps::{
    Failure, StepResult, World,
    stage::{example_api::ExampleApi, invented::supply_advice, services::first_service_port},
};
use redis_conformance_traffic::{Client, Endpoint, HttpRequest, Limits};
use serde_json::{Value, json};
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// How long a step waits for the dispatcher. An idle dispatcher answers at once. On two busy cores,
/// or while it reconnects, it may take a few seconds.
const DISPATCHER_TIMEOUT: Duration = Duration::from_secs(30);

/// The timeouts for a job that is submitted during or after a fault. They are longer than the
/// dispatcher's own timeout for Redis, and short enough to leave time for a retry.
const SUBMIT_LIMITS: Limits = Limits { connect_ms: 5000, answer_ms: 10_000 };

/// Finishes almost as soon as it starts.
const SHORT_JOB: JobSize = JobSize { steps: 4, duration_ms: 200 };
/// Runs long enough for a step to see its stream on a busy machine. Otherwise a stream that never
/// existed would pass as deleted.
const MEDIUM_JOB: JobSize = JobSize { steps: 10, duration_ms: 5_000 };
/// Outlasts every scenario, and adds an entry to its stream twice a second.
const LONG_JOB: JobSize = JobSize { steps: 1200, duration_ms: 600_000 };

/// The most seconds that may pass between the first entry of a stream and a check of its TTL.
const MAX_STREAM_AGE_SECONDS: i64 = 60;

/// The Redis database that holds the streams.
const DATABASE: u64 = 0;

/// The reply to `TTL` and `PTTL` for a key that does not exist.
const TTL_NO_KEY: i64 = -2;
/// The reply to `TTL` and `PTTL` for a key that never expires.
const TTL_NO_EXPIRY: i64 = -1;

/// The HTTP API that these steps need. The design document of `agentsmith` defines no API, so a
/// dispatcher with another one violates no guarantee: [`ExampleApi::missing_api_failure`] skips the
/// scenario.
const API: ExampleApi = ExampleApi {
    program: "dispatcher",
    requests: "POST /jobs, GET /jobs, GET /jobs/ID",
    probe_paths: &["/healthz", "/readyz", "/jobs"],
};

/// The amount of work in a job. Each step adds one entry to the job's stream.
#[derive(Clone, Copy)]
struct JobSize {
    steps: u32,
    duration_ms: u64,
}

/// A job that the dispatcher has accepted.
#[derive(Clone, Debug, serde::Deserialize)]
struct SubmittedJob {
    id: String,
    /// The Redis key of the job's stream.
    stream: String,
}

/// The workload that accepts jobs, and a client for its HTTP API.
struct Dispatcher {
    workload: ObjectKey,
    /// The URL of `/jobs`.
    url: String,
    client: Arc<Client>,
}

impl Dispatcher {
    /// Submits a job. The inner error says why the dispatcher did not accept it.
    async fn submit(
        &self,
        size: JobSize,
        limits: Limits,
    ) -> StepResult<Result<SubmittedJob, String>> {
        let request_body = json!({ "steps": size.steps, "duration_ms": size.duration_ms });
        let request = HttpRequest {
            method: "POST".into(),
            url: self.url.clone(),
            body: request_body.to_string().into_bytes(),
            limits,
            ..HttpRequest::default()
        };
        let answer = match self.client.http(&request).await? {
            Ok(answer) => answer,
            Err(reason) => return Ok(Err(format!("the dispatcher does not take a job: {reason}"))),
        };

        let body = String::from_utf8_lossy(&answer.body);
        match answer.status {
            200..300 => match serde_json::from_str(&body) {
                Ok(job) => Ok(Ok(job)),
                Err(error) => {
                    Err(Failure::broken(format!("the dispatcher answers {body}: {error}")))
                }
            },
            // These statuses say that the dispatcher does not understand or allow such a request.
            status @ (400..=405 | 415 | 422) => {
                Err(API.missing_api_failure(&format!("POST /jobs has status {status}")))
            }
            status => Ok(Err(format!("the dispatcher refuses a job with {status}: {body}"))),
        }
    }

    /// Returns the state of a job, or `unknown` and a reason if the dispatcher reports none.
    async fn job_state(&self, job: &SubmittedJob) -> StepResult<String> {
        let request = HttpRequest {
            method: "GET".into(),
            url: format!("{}/{}", self.url, job.id),
            ..HttpRequest::default()
        };
        let answer = match self.client.http(&request).await? {
            Ok(answer) => answer,
            Err(reason) => return Ok(format!("unknown: the dispatcher does not answer: {reason}")),
        };

        let body: Value = serde_json::from_slice(&answer.body).unwrap_or(Value::Null);
        match body["state"].as_str() {
            Some(state) => Ok(state.to_owned()),
            None => Ok(format!("unknown: the dispatcher answers {}: {body}", answer.status)),
        }
    }

    async fn wait_for_state(&self, job: &SubmittedJob, expected: &str) -> StepResult {
        let condition = format!("job {} to be {expected}", job.id);
        Until::within(DISPATCHER_TIMEOUT).met(condition, || self.poll_state(job, expected)).await
    }

    async fn poll_state(&self, job: &SubmittedJob, expected: &str) -> StepResult<Look<()>> {
        let state = self.job_state(job).await?;
        if state == expected {
            Ok(Look::Ready(()))
        } else {
            Ok(Look::NotYet(format!("the job is {state}")))
        }
    }

    /// Checks once whether `GET /jobs` succeeds.
    async fn poll_api(&self) -> StepResult<Look<()>> {
        let request =
            HttpRequest { method: "GET".into(), url: self.url.clone(), ..HttpRequest::default() };
        match self.client.http(&request).await? {
            Ok(answer) if answer.status == 200 => Ok(Look::Ready(())),
            Ok(answer) if answer.status < 500 => {
                Err(API.missing_api_failure(&format!("GET /jobs has status {}", answer.status)))
            }
            Ok(answer) => Ok(Look::NotYet(format!("status {}", answer.status))),
            Err(reason) => Ok(Look::NotYet(reason)),
        }
    }

    /// Checks once whether the job's stream exists. Fails if the job is done without it.
    async fn poll_stream(&self, endpoint: &Endpoint, job: &SubmittedJob) -> StepResult<Look<()>> {
        let answer = self.client.command(endpoint, &["EXISTS", &job.stream]).await?;
        let state = self.job_state(job).await?;

        if answer.number() == Some(1) {
            return Ok(Look::Ready(()));
        }
        if state == "done" {
            return Err(Failure::violated(format!(
                "the job is done and Redis never had a stream {}",
                job.stream
            )));
        }
        Ok(Look::NotYet(format!("the job is {state}, EXISTS answers {answer}")))
    }

    /// Submits a short job once. A refusal is not a failure, so that the caller can retry.
    async fn try_short_job(&self) -> StepResult<Look<SubmittedJob>> {
        match self.submit(SHORT_JOB, SUBMIT_LIMITS).await? {
            Ok(job) => Ok(Look::Ready(job)),
            Err(reason) => Ok(Look::NotYet(reason)),
        }
    }
}

/// Finds the dispatcher: a long-running client of Redis that is behind a Service. A workload with
/// `dispatcher` in its name is preferred.
async fn find_dispatcher(world: &mut World) -> StepResult<Dispatcher> {
    let manifests = world.stage.set()?;
    let redis = world.stage.redis()?;
    let roles = world.stage.roles()?;
    // A client that `ends` is a Job or an init container.
    let client_containers: Vec<&ContainerId> = roles
        .clients
        .iter()
        .filter(|client| !client.ends && client.id.workload.namespace == redis.workload.namespace)
        .map(|client| &client.id)
        .collect();

    let behind_service = client_containers.iter().filter_map(|&container| {
        Some((container, first_service_port(&manifests, &container.workload)?))
    });
    // `false` sorts first, so a matching name wins.
    let preferred =
        behind_service.min_by_key(|(container, _)| !container.workload.name.contains("dispatcher"));
    let Some((container, (service, port))) = preferred else {
        return Err(match place_of_any_redis_url(&manifests) {
            Some(place) if client_containers.is_empty() => Failure::violated_at(
                place,
                "the address of Redis that a workload is given leads to no Redis of its namespace",
            ),
            _ => Failure::absent(
                "no workload behind a Service connects to this Redis: there is no dispatcher",
            ),
        });
    };

    // This skips the scenario if no program runs in the container, or if our example does not fit
    // it.
    API.require(&mut world.stage, container)?;
    Ok(Dispatcher {
        workload: container.workload.clone(),
        url: format!("http://{}.{}:{port}/jobs", service.name, service.namespace),
        client: world.get_or_start_client().await?,
    })
}

/// Returns the location of the first environment variable that holds a Redis URL. If the Redis
/// under test has no clients, that URL must be wrong, since it leads somewhere else.
fn place_of_any_redis_url(manifests: &ManifestSet) -> Option<Place> {
    manifests
        .workloads()
        .flat_map(|workload| workload.containers())
        .flat_map(|container| manifests.environment(&container))
        .find(|variable| variable.value.as_deref().is_some_and(is_redis_url))
        .map(|variable| variable.place)
}

fn is_redis_url(value: &str) -> bool {
    ["redis://", "rediss://"].iter().any(|scheme| value.trim().starts_with(scheme))
}

/// Returns the location of the workload's name in the manifests.
fn place_of_workload(world: &World, workload: &ObjectKey) -> Option<Place> {
    let manifests = world.stage.set().ok()?;
    let workload = manifests.get(workload).and_then(Workload::of)?;
    Some(workload.object.place_of("/metadata/name"))
}

/// Returns the location of the variable that probably sets the TTL of a stream which has
/// `seconds_left` to live. Falls back to the location of the workload.
fn place_of_ttl_variable(
    world: &World,
    workload_key: &ObjectKey,
    seconds_left: i64,
) -> Option<Place> {
    let manifests = world.stage.set().ok()?;
    let workload = manifests.get(workload_key).and_then(Workload::of)?;

    // Part of the configured TTL has already passed.
    let possible_ttls = seconds_left..=seconds_left + MAX_STREAM_AGE_SECONDS;
    for variable in workload.containers().flat_map(|container| manifests.environment(&container)) {
        if let Some(value) = &variable.value
            && let Ok(seconds) = value.parse::<i64>()
            && possible_ttls.contains(&seconds)
        {
            return Some(variable.place);
        }
    }
    place_of_workload(world, workload_key)
}

/// Returns the job that an earlier step of the scenario submitted.
fn submitted_job(world: &World) -> StepResult<SubmittedJob> {
    let job = world.state.get::<Option<SubmittedJob>>().clone();
    job.ok_or_else(|| Failure::broken("no job was submitted by an earlier step"))
}

fn refused_job(reason: String) -> Failure {
    Failure::violated(reason).titled("the dispatcher does not take a job")
}

/// Waits until the workload that takes jobs and stores them in this Redis is ready and answers HTTP
/// requests.
#[given("the dispatcher is ready")]
async fn the_dispatcher_is_ready(world: &mut World) -> StepResult {
    let dispatcher = find_dispatcher(world).await?;
    let workload = &dispatcher.workload;

    // If our example server ran in place of the image, it may be the reason why the pods are not
    // ready. The assumption records that doubt, and turns such a failure into a skip.
    let is_example =
        world.stage.applied()?.fixtures.iter().any(|fixture| fixture.owner == *workload);
    let assumption = if is_example {
        let text = format!("our example dispatcher ran in the place of {workload}");
        Some(Assumption::hindering(AssumptionKind::StandIn, workload.to_string(), text))
    } else {
        None
    };
    // No pod has to meet a further condition.
    let ready_pods = world.stage.await_ready_pods(workload, |_pod| Ok(true)).await;
    ready_pods.map_err(|failure| failure.skipped_if_explained_by(assumption))?;

    // A ready pod is not reachable at once: its Service learns of it a moment later.
    let wait = wait_for_api(&dispatcher, world.stage.default_timeout());
    world.stage.await_unless_start_fails(std::slice::from_ref(workload), wait).await
}

async fn wait_for_api(dispatcher: &Dispatcher, timeout: Duration) -> StepResult {
    Until::within(timeout)
        .met(format!("{} to answer", dispatcher.workload), || dispatcher.poll_api())
        .await
        .map_err(|failure| API.missing_if_violated(failure, "GET /jobs gets no answer"))
}

/// Submits a job that takes 10 minutes and waits until the dispatcher reports it as running.
#[given("a job is in flight")]
#[when("a job is in flight")]
async fn a_job_is_in_flight(world: &mut World) -> StepResult {
    let dispatcher = find_dispatcher(world).await?;
    let job = dispatcher.submit(LONG_JOB, Limits::PATIENT).await?.map_err(refused_job)?;

    *world.state.get_mut::<Option<SubmittedJob>>() = Some(job.clone());
    dispatcher.wait_for_state(&job, "running").await
}

/// Submits a job that takes 5 seconds and waits until the dispatcher reports it as done.
#[when("a job has completed")]
async fn a_job_has_completed(world: &mut World) -> StepResult {
    let dispatcher = find_dispatcher(world).await?;
    let endpoint = world.endpoint(DATABASE).await?;

    let job = dispatcher.submit(MEDIUM_JOB, Limits::PATIENT).await?.map_err(refused_job)?;
    Until::within(DISPATCHER_TIMEOUT)
        .met(format!("the stream {}", job.stream), || dispatcher.poll_stream(&endpoint, &job))
        .await?;

    *world.state.get_mut::<Option<SubmittedJob>>() = Some(job.clone());
    dispatcher.wait_for_state(&job, "done").await
}

/// Asks the dispatcher for the state of the job from an earlier step. It must be `lost` within 30
/// seconds.
#[then("the job in flight is reported lost")]
async fn the_job_is_reported_lost(world: &mut World) -> StepResult {
    let dispatcher = find_dispatcher(world).await?;
    let job = submitted_job(world)?;
    let Err(failure) = dispatcher.wait_for_state(&job, "lost").await else { return Ok(()) };

    // With persistence, Redis has kept the stream, so its settings are to blame.
    let redis = world.stage.redis()?;
    let config = &redis.role.server.config;
    let is_on_by_default = false;
    let has_persistence =
        config.is_on("appendonly", is_on_by_default) || !config.saves().is_empty();
    if has_persistence {
        return Err(failure.pointing_to(world.stage.place_of_setting(&["appendonly", "save"])));
    }

    // Without persistence, the stream is gone and the dispatcher has not noticed.
    let title = "after a fault of Redis, the dispatcher does not report the job in flight as lost";
    let fix = "Let the dispatcher connect to Redis again, and report a job as lost if its stream \
               is gone.";
    let place = place_of_workload(world, &dispatcher.workload);
    Err(failure.titled_if_violated(title).pointing_to(place).fixed_by(fix))
}

/// Submits a job while Redis is unavailable. The dispatcher may refuse or delay it, but not
/// complete it.
#[when("a job is submitted during the outage")]
async fn a_job_is_submitted_during_the_outage(world: &mut World) -> StepResult {
    let dispatcher = find_dispatcher(world).await?;
    let outcome = match dispatcher.submit(SHORT_JOB, SUBMIT_LIMITS).await? {
        Err(reason) => reason,
        Ok(job) => match dispatcher.job_state(&job).await?.as_str() {
            "done" => return Err(Failure::broken("the dispatcher has done a job without Redis")),
            state => format!("the dispatcher takes a job, which is {state}"),
        },
    };
    world.stage.note(format!("without Redis {outcome}"));
    Ok(())
}

/// Submits another job and waits until it is done. If the dispatcher refuses it, tries again for 30
/// seconds.
#[then("a new job completes")]
async fn a_new_job_completes(world: &mut World) -> StepResult {
    let dispatcher = find_dispatcher(world).await?;

    // The dispatcher refuses jobs until it has reconnected.
    let job = Until::within(DISPATCHER_TIMEOUT)
        .every(Duration::from_millis(200))
        .met("a new job to be taken", || dispatcher.try_short_job())
        .await
        .map_err(|failure| explain_no_new_job(world, &dispatcher.workload, failure))?;
    dispatcher.wait_for_state(&job, "done").await?;

    if let Some(fault_began) = world.fault_timeline.last_fault_or_healing() {
        let seconds = fault_began.elapsed().as_secs_f64();
        world.stage.note(format!("the first job after the fault is done {seconds:.1} s after it"));
    }
    Ok(())
}

/// Points the failure to the dispatcher. After a fault, also gives it a title and a fix.
fn explain_no_new_job(world: &World, workload: &ObjectKey, mut failure: Failure) -> Failure {
    if world.fault_timeline.last_fault_or_healing().is_some() {
        failure = failure
            .titled_if_violated("after a fault of Redis, the dispatcher takes no new job")
            .fixed_by("Let the dispatcher connect to Redis again after an error or a timeout.");
    }
    failure.pointing_to(place_of_workload(world, workload))
}

/// Checks the expiry time of the job's Redis stream, and again after three more entries.
/// Fix: Let the dispatcher call `EXPIRE` once, at the first entry, with 1 to {1} seconds.
#[then(expr = "its stream has a time to live of at most {int} seconds, which later entries do \
               not renew")]
async fn its_stream_has_a_time_to_live(world: &mut World, max_seconds: i64) -> StepResult {
    let Dispatcher { workload, client, .. } = find_dispatcher(world).await?;

    // This tool invents a stand-in for a ConfigMap or Secret that no file holds. A TTL that comes
    // from a stand-in would prove nothing.
    world.stage.require_real_variables(&workload, |_container, name| name.contains("TTL"))?;
    let stand_ins = world.stage.stand_ins_of(&workload)?;
    if let Some(config_map) = stand_ins.iter().find(|key| key.kind == "ConfigMap") {
        return Err(Failure::absent(supply_advice(config_map)));
    }

    let stream = submitted_job(world)?.stream;
    let endpoint = world.endpoint(DATABASE).await?;
    let first_ttl_ms = read_ttl_ms(world, &endpoint, &stream).await?;
    if let Some(problem) = describe_wrong_ttl(&stream, first_ttl_ms, max_seconds) {
        let place = if first_ttl_ms > 0 {
            place_of_ttl_variable(world, &workload, first_ttl_ms / 1000)
        } else {
            place_of_workload(world, &workload)
        };
        return Err(Failure::violated(problem).pointing_to(place));
    }

    // XADD never renews a TTL, but the dispatcher may do so when it adds an entry.
    let wait_began = Instant::now();
    let length = world.command(&endpoint, &["XLEN", &stream]).await?;
    wait_for_three_entries(&client, &endpoint, &stream, length.as_i64().unwrap_or(0)).await?;
    let waited_ms = i64::try_from(wait_began.elapsed().as_millis()).unwrap_or(i64::MAX);

    // A TTL that is left alone drops by the whole wait. One that was renewed at the last entry has
    // hardly dropped. Half of the wait tells the two apart.
    let later_ttl_ms = read_ttl_ms(world, &endpoint, &stream).await?;
    if later_ttl_ms < 0 || first_ttl_ms - later_ttl_ms < waited_ms / 2 {
        let message = format!(
            "{first_ttl_ms} ms were left, and {waited_ms} ms and three entries later \
             {later_ttl_ms} ms"
        );
        let title = "new entries renew the time to live of the stream";
        return Err(Failure::violated(message).titled(title));
    }

    let ttl_seconds = first_ttl_ms / 1000;
    world.stage.note(format!("the stream of {length} entries lives {ttl_seconds} s more at most"));
    Ok(())
}

/// Returns the reply to `PTTL`: the milliseconds left, [`TTL_NO_KEY`] or [`TTL_NO_EXPIRY`].
async fn read_ttl_ms(world: &mut World, endpoint: &Endpoint, stream: &str) -> StepResult<i64> {
    let reply = world.command(endpoint, &["PTTL", stream]).await?;
    Ok(reply.as_i64().unwrap_or(TTL_NO_KEY))
}

/// Says what is wrong with a reply to `PTTL`. Returns `None` if the stream exists and expires
/// within `max_seconds`.
fn describe_wrong_ttl(stream: &str, ttl_ms: i64, max_seconds: i64) -> Option<String> {
    match ttl_ms {
        TTL_NO_KEY => Some(format!("there is no stream {stream}")),
        TTL_NO_EXPIRY => Some(format!("the stream {stream} has no time to live")),
        _ if ttl_ms > max_seconds * 1000 => {
            Some(format!("the stream lives {ttl_ms} ms more, over {max_seconds} s"))
        }
        _ => None,
    }
}

async fn wait_for_three_entries(
    client: &Client,
    endpoint: &Endpoint,
    stream: &str,
    old_length: i64,
) -> StepResult {
    let condition = format!("three more entries in {stream} than {old_length}");
    Until::within(DISPATCHER_TIMEOUT)
        .met::<_, Failure, _>(condition, || async {
            let answer = client.command(endpoint, &["XLEN", stream]).await?;
            match answer.number() {
                Some(length) if length >= old_length + 3 => Ok(Look::Ready(())),
                _ => Ok(Look::NotYet(answer.to_string())),
            }
        })
        .await
}

/// Checks that the job's Redis stream does not expire early. Up to a minute of its time may have
/// passed. Fix: Let the dispatcher call `EXPIRE` with {1} seconds.
#[then(expr = "its stream was given at least {int} seconds to live")]
async fn its_stream_lives_long_enough(world: &mut World, min_seconds: i64) -> StepResult {
    let Dispatcher { workload, .. } = find_dispatcher(world).await?;
    world.stage.require_real_variables(&workload, |_container, name| name.contains("TTL"))?;
    let stream = submitted_job(world)?.stream;
    let endpoint = world.endpoint(DATABASE).await?;

    let seconds_left = match world.command(&endpoint, &["TTL", &stream]).await?.as_i64() {
        Some(TTL_NO_EXPIRY) => return Ok(()),
        Some(seconds @ 0..) => seconds,
        _ => {
            let failure = Failure::violated(format!("there is no stream {stream}"));
            return Err(failure.pointing_to(place_of_workload(world, &workload)));
        }
    };
    if seconds_left + MAX_STREAM_AGE_SECONDS >= min_seconds {
        return Ok(());
    }

    let failure = Failure::violated(format!(
        "the stream {stream} expires in {seconds_left} s, and not after {min_seconds} s"
    ));
    Err(failure.pointing_to(place_of_ttl_variable(world, &workload, seconds_left)))
}

/// Redis must have no stream any more for the job that an earlier step completed.
/// Fix: Let the dispatcher delete the stream when its job ends.
#[then("its stream is gone")]
async fn its_stream_is_gone(world: &mut World) -> StepResult {
    let job = submitted_job(world)?;
    match world.command_in_database(DATABASE, &["EXISTS", &job.stream]).await?.as_i64() {
        Some(0) => Ok(()),
        _ => Err(Failure::violated(format!(
            "the job is done and the stream {} still exists",
            job.stream
        ))),
    }
}
