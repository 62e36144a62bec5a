//! Steps about jobs on the bus: the dispatcher takes them, reports them, and ends their streams.

use crate::{
    base::{
        assumption::{Assumption, Kind},
        wait::{Look, Until},
    },
    manifest::{ManifestSet, ObjectKey, Place, Workload},
    scenario::steps::{
        Failure, Step, World,
        stage::{example_api::ExampleApi, invented::supply, services::ports_of},
    },
    survival::traffic::{Client, HttpRequest, Limits},
};
use cucumber::{given, then, when};
use serde_json::{Value, json};
use std::{
    ops::RangeInclusive,
    sync::Arc,
    time::{Duration, Instant},
};

/// A dispatcher at rest answers at once; two busy cores and a reconnecting client may take a few
/// seconds.
const ANSWER: Duration = Duration::from_secs(30);

/// Longer than a dispatcher waits for its Redis, and short enough to be offered again.
const OFFERED: Limits = Limits { connect_ms: 5000, answer_ms: 10_000 };
/// Steps and milliseconds of a job that is done as soon as it is taken.
const SHORT: (u32, u64) = (4, 200);

/// The document gives the dispatcher no API, so another one than ours violates nothing.
const API: ExampleApi = ExampleApi {
    system: "agentsmith",
    guarantees: &["BUS-5", "BUS-12"],
    program: "dispatcher",
    requests: "POST /jobs, GET /jobs, GET /jobs/ID",
    probes: &["/healthz", "/readyz", "/jobs"],
};

/// A job that an earlier step submitted.
#[derive(Clone, Debug, serde::Deserialize)]
struct Job {
    id: String,
    stream: String,
}

/// The workload that takes jobs.
struct Dispatcher {
    workload: ObjectKey,
    /// The URL of its jobs.
    url: String,
    client: Arc<Client>,
}

/// Finds the client of Redis that a Service leads to.
async fn dispatcher(world: &mut World) -> Step<Dispatcher> {
    let (set, redis) = (world.stage.set()?, world.stage.redis()?);
    let roles = world.stage.roles()?;
    let clients = || {
        roles.clients.iter().filter(|client| {
            !client.ends && client.id.workload.namespace == redis.workload.namespace
        })
    };
    let reachable =
        clients().filter_map(|client| Some((client, ports_of(set.as_ref(), &client.id.workload)?)));
    let found = reachable.min_by_key(|(client, _)| !client.id.workload.name.contains("dispatcher"));
    let Some((client, (service, port))) = found else {
        return Err(match stray_address(set.as_ref()) {
            Some(place) if clients().next().is_none() => Failure::violated_at(
                place,
                "the address of Redis that a workload is given leads to no Redis of its namespace",
            ),
            _ => Failure::absent(
                "no workload behind a Service connects to this Redis: there is no dispatcher",
            ),
        });
    };
    let workload = client.id.workload.clone();
    API.require(&mut world.stage, &client.id)?;
    Ok(Dispatcher {
        workload,
        url: format!("http://{}.{}:{port}/jobs", service.name, service.namespace),
        client: world.client().await?,
    })
}

/// Where an address of some Redis stands that a workload is given; asked only where none of them
/// leads to this one.
fn stray_address(set: &ManifestSet) -> Option<Place> {
    let containers = set.workloads().flat_map(|workload| workload.containers().collect::<Vec<_>>());
    let mut variables = containers.flat_map(|container| set.environment(&container));
    let is_address = |value: &str| {
        ["redis://", "rediss://"].iter().any(|scheme| value.trim().starts_with(scheme))
    };
    variables
        .find(|variable| variable.value.as_deref().is_some_and(is_address))
        .map(|variable| variable.place)
}

/// Waits until the workload that takes jobs and stores them in this Redis is ready and answers HTTP
/// requests.
#[given("the dispatcher is ready")]
async fn the_dispatcher_is_ready(world: &mut World) -> Step {
    let Dispatcher { workload, url, client } = dispatcher(world).await?;
    let is_example =
        world.stage.applied()?.fixtures.iter().any(|fixture| fixture.owner == workload);
    let text = format!("our example dispatcher ran in the place of {workload}");
    let record =
        is_example.then(|| Assumption::hindering(Kind::StandIn, workload.to_string(), text));
    world
        .stage
        .ready_pods(&workload, |_| Ok(true))
        .await
        .map_err(|failure| failure.held_against(record))?;
    // Ready is not yet reachable: its Service learns of it a moment later.
    let request = HttpRequest { method: "GET".into(), url, ..HttpRequest::default() };
    let answer = Until::within(world.stage.default_timeout()).met::<_, Failure, _>(
        format!("{workload} to answer"),
        || async {
            Ok(match client.http(&request).await? {
                Ok(answer) if answer.status == 200 => Look::Ready(()),
                Ok(answer) if answer.status < 500 => {
                    return Err(API.missing(&format!("GET /jobs has status {}", answer.status)));
                }
                Ok(answer) => Look::NotYet(format!("status {}", answer.status)),
                Err(reason) => Look::NotYet(reason),
            })
        },
    );
    let answer = async {
        answer.await.map_err(|failure| API.missing_if_violated(failure, "GET /jobs gets no answer"))
    };
    world.stage.while_these_start(std::slice::from_ref(&workload), answer).await
}

impl Dispatcher {
    /// Submits a job. The inner error says why the dispatcher did not take it.
    async fn offer(
        &self,
        (steps, milliseconds): (u32, u64),
        limits: Limits,
    ) -> Step<Result<Job, String>> {
        let (url, body) = (
            self.url.clone(),
            json!({ "steps": steps, "duration_ms": milliseconds }).to_string().into_bytes(),
        );
        let answer = match self
            .client
            .http(&HttpRequest {
                method: "POST".into(),
                url,
                body,
                limits,
                ..HttpRequest::default()
            })
            .await?
        {
            Ok(answer) => answer,
            Err(reason) => return Ok(Err(format!("the dispatcher does not take a job: {reason}"))),
        };
        let body = String::from_utf8_lossy(&answer.body);
        match answer.status {
            200..300 => serde_json::from_str(&body).map(Ok).map_err(|error| {
                Failure::broken(format!("the dispatcher answers {body}: {error}"))
            }),
            status @ (400..=405 | 415 | 422) => {
                Err(API.missing(&format!("POST /jobs has status {status}")))
            }
            status => Ok(Err(format!("the dispatcher refuses a job with {status}: {body}"))),
        }
    }

    /// The state of a job, or why the dispatcher gives none.
    async fn state(&self, job: &Job) -> Step<String> {
        let request = HttpRequest {
            method: "GET".into(),
            url: format!("{}/{}", self.url, job.id),
            ..HttpRequest::default()
        };
        Ok(match self.client.http(&request).await? {
            Ok(answer) => {
                let body: Value = serde_json::from_slice(&answer.body).unwrap_or(Value::Null);
                body["state"].as_str().map_or_else(
                    || format!("unknown: the dispatcher answers {}: {body}", answer.status),
                    Into::into,
                )
            }
            Err(reason) => format!("unknown: the dispatcher does not answer: {reason}"),
        })
    }

    async fn wait_for(&self, job: &Job, wanted: &str) -> Step {
        let poll = || async {
            let state = self.state(job).await?;
            Ok(if state == wanted {
                Look::Ready(())
            } else {
                Look::NotYet(format!("the job is {state}"))
            })
        };
        Until::within(ANSWER).met(format!("job {} to be {wanted}", job.id), poll).await
    }
}

fn refused_job(reason: String) -> Failure {
    Failure::violated(reason).titled("the dispatcher does not take a job")
}

/// Submits a job that takes 10 minutes and waits until the dispatcher reports it as running.
#[given("a job is in flight")]
#[when("a job is in flight")]
async fn a_job_is_in_flight(world: &mut World) -> Step {
    let dispatcher = dispatcher(world).await?;
    // Longer than any of these scenarios: it cannot end by itself. Each half second it adds an
    // entry to its stream.
    let job = dispatcher.offer((1200, 600_000), Limits::PATIENT).await?.map_err(refused_job)?;
    dispatcher.wait_for(world.state.get_mut::<Option<Job>>().insert(job), "running").await
}

/// Submits a job that takes 5 seconds and waits until the dispatcher reports it as done.
#[when("a job has completed")]
async fn a_job_has_completed(world: &mut World) -> Step {
    let (dispatcher, endpoint) = (dispatcher(world).await?, world.endpoint(0).await?);
    // Long enough to be seen on a busy machine: a stream that never was is gone from the beginning.
    let job = dispatcher.offer((10, 5_000), Limits::PATIENT).await?.map_err(refused_job)?;
    let has_stream = || async {
        let answer = dispatcher.client.command(&endpoint, &["EXISTS", &job.stream]).await?;
        match dispatcher.state(&job).await?.as_str() {
            _ if answer.number() == Some(1) => Ok(Look::Ready(())),
            "done" => Err(Failure::violated(format!(
                "the job is done and Redis never had a stream {}",
                job.stream
            ))),
            state => Ok(Look::NotYet(format!("the job is {state}, EXISTS answers {answer}"))),
        }
    };
    Until::within(ANSWER).met(format!("the stream {}", job.stream), has_stream).await?;
    dispatcher.wait_for(world.state.get_mut::<Option<Job>>().insert(job), "done").await
}

fn submitted(world: &World) -> Step<Job> {
    world
        .state
        .get::<Option<Job>>()
        .clone()
        .ok_or_else(|| Failure::broken("no job was submitted by an earlier step"))
}

/// Asks the dispatcher for the state of the job from an earlier step. It must be `lost` within 30
/// seconds.
#[then("the job in flight is reported lost")]
async fn the_job_is_reported_lost(world: &mut World) -> Step {
    let dispatcher = dispatcher(world).await?;
    let Err(failure) = dispatcher.wait_for(&submitted(world)?, "lost").await else { return Ok(()) };
    // What keeps the stream is a setting of Redis; what does not notice its loss is the dispatcher.
    let role = world.stage.redis()?.role;
    if role.server.config.is_on("appendonly", false) || !role.server.config.saves().is_empty() {
        return Err(failure.pointing_to(world.stage.place_of_setting(&["appendonly", "save"])));
    }
    let change = "Let the dispatcher connect to Redis again, and report a job as lost if its \
                  stream is gone.";
    let failure = failure.titled_if_violated(
        "after a fault of Redis, the dispatcher does not report the job in flight as lost",
    );
    Err(failure.pointing_to(place_of(world, &dispatcher.workload, None)).fixed_by(change))
}

/// Where the dispatcher's variable stands that gives it one of these numbers of seconds; its
/// workload where there is none.
fn place_of(
    world: &World,
    workload: &ObjectKey,
    seconds: Option<&RangeInclusive<i64>>,
) -> Option<Place> {
    let set = world.stage.set().ok()?;
    let object = set.get(workload)?;
    let gives = |value: &str| {
        value.parse().is_ok_and(|given| seconds.is_some_and(|seconds| seconds.contains(&given)))
    };
    let variables = Workload::of(object)?
        .containers()
        .flat_map(|container| set.environment(&container))
        .collect::<Vec<_>>();
    let found = variables
        .into_iter()
        .find(|variable| variable.value.as_deref().is_some_and(gives))
        .map(|variable| variable.place);
    Some(found.unwrap_or_else(|| object.place_of("/metadata/name")))
}

/// Submits a job while Redis is unavailable. The dispatcher may refuse or delay it, but not
/// complete it.
#[when("a job is submitted during the outage")]
async fn a_job_is_submitted_during_the_outage(world: &mut World) -> Step {
    let dispatcher = dispatcher(world).await?;
    let result = match dispatcher.offer(SHORT, OFFERED).await? {
        Err(reason) => reason,
        Ok(job) => match dispatcher.state(&job).await?.as_str() {
            "done" => return Err(Failure::broken("the dispatcher has done a job without Redis")),
            state => format!("the dispatcher takes a job, which is {state}"),
        },
    };
    world.stage.note(format!("without Redis {result}"));
    Ok(())
}

/// Submits another job and waits until it is done. If the dispatcher refuses it, tries again for 30
/// seconds.
#[then("a new job completes")]
async fn a_new_job_completes(world: &mut World) -> Step {
    let dispatcher = dispatcher(world).await?;
    // It refuses jobs until it has a new connection.
    let offer = || async {
        Ok::<_, Failure>(
            dispatcher.offer(SHORT, OFFERED).await?.map_or_else(Look::NotYet, Look::Ready),
        )
    };
    let job = Until::within(ANSWER)
        .every(Duration::from_millis(200))
        .met("a new job to be taken", offer)
        .await;
    let change = "Let the dispatcher connect to Redis again after an error or a timeout.";
    let title = "after a fault of Redis, the dispatcher takes no new job";
    let job = job.map_err(|late| {
        if world.fault.began().is_some() {
            late.titled_if_violated(title).fixed_by(change)
        } else {
            late
        }
    });
    let job =
        job.map_err(|failure| failure.pointing_to(place_of(world, &dispatcher.workload, None)))?;
    dispatcher.wait_for(&job, "done").await?;
    if let Some(began) = world.fault.began() {
        world.stage.note(format!(
            "the first job after the fault is done {:.1} s after it",
            began.elapsed().as_secs_f64()
        ));
    }
    Ok(())
}

/// The seconds between the first entry of a stream and a check of its time to live, at most.
const MAY_HAVE_PASSED: i64 = 60;

/// Checks the expiry time of the job's Redis stream, and again after three more entries.
/// Fix: Let the dispatcher call `EXPIRE` once, at the first entry, with 1 to {1} seconds.
#[then(expr = "its stream has a time to live of at most {int} seconds, which later entries do \
               not renew")]
async fn its_stream_has_a_time_to_live(world: &mut World, most: i64) -> Step {
    let Dispatcher { workload, client, .. } = dispatcher(world).await?;
    world.stage.needs_real_variables(&workload, |_, name| name.contains("TTL"))?;
    if let Some(settings) =
        world.stage.stand_ins_of(&workload)?.iter().find(|key| key.kind == "ConfigMap")
    {
        return Err(Failure::absent(supply(settings)));
    }
    let job = submitted(world)?;
    let endpoint = world.endpoint(0).await?;
    let first = world.command(&endpoint, &["PTTL", &job.stream]).await?.as_i64().unwrap_or(-2);
    let wrong = match first {
        -2 => Some(format!("there is no stream {}", job.stream)),
        -1 => Some(format!("the stream {} has no time to live", job.stream)),
        left if left > most * 1000 => {
            Some(format!("the stream lives {left} ms more, over {most} s"))
        }
        _ => None,
    };
    if let Some(wrong) = wrong {
        // The number of seconds that it was given, of which some have passed.
        let given = (first > 0).then(|| first / 1000..=first / 1000 + MAY_HAVE_PASSED);
        return Err(Failure::violated(wrong).pointing_to(place_of(
            world,
            &workload,
            given.as_ref(),
        )));
    }
    // XADD never renews it, but the dispatcher may. So this waits for its entries.
    let asked = Instant::now();
    let length = world.command(&endpoint, &["XLEN", &job.stream]).await?;
    let before = length.as_i64().unwrap_or(0);
    Until::within(ANSWER)
        .met::<_, Failure, _>(
            format!("three more entries in {} than {before}", job.stream),
            || async {
                let answer = client.command(&endpoint, &["XLEN", &job.stream]).await?;
                Ok(if answer.number().is_some_and(|now| now >= before + 3) {
                    Look::Ready(())
                } else {
                    Look::NotYet(answer.to_string())
                })
            },
        )
        .await?;
    let passed = i64::try_from(asked.elapsed().as_millis()).unwrap_or(i64::MAX);
    let later = world.command(&endpoint, &["PTTL", &job.stream]).await?.as_i64().unwrap_or(-2);
    // Renewed at the last entry it would have lost the time since that one alone, which is less
    // than half.
    if later < 0 || first - later < passed / 2 {
        return Err(Failure::violated(format!(
            "{first} ms were left, and {passed} ms and three entries later {later} ms"
        ))
        .titled("new entries renew the time to live of the stream"));
    }
    world
        .stage
        .note(format!("the stream of {length} entries lives {} s more at most", first / 1000));
    Ok(())
}

/// Checks that the job's Redis stream does not expire early. Up to a minute of its time may have
/// passed. Fix: Let the dispatcher call `EXPIRE` with {1} seconds.
#[then(expr = "its stream was given at least {int} seconds to live")]
async fn its_stream_lives_long_enough(world: &mut World, least: i64) -> Step {
    let Dispatcher { workload, .. } = dispatcher(world).await?;
    world.stage.needs_real_variables(&workload, |_, name| name.contains("TTL"))?;
    let job = submitted(world)?;
    let endpoint = world.endpoint(0).await?;

    match world.command(&endpoint, &["TTL", &job.stream]).await?.as_i64() {
        Some(-1) => Ok(()),
        Some(left @ 0..) if left + MAY_HAVE_PASSED >= least => Ok(()),
        Some(left @ 0..) => {
            let failure = Failure::violated(format!(
                "the stream {} expires in {left} s, and not after {least} s",
                job.stream
            ));
            Err(failure.pointing_to(place_of(
                world,
                &workload,
                Some(&(left..=left + MAY_HAVE_PASSED)),
            )))
        }
        _ => Err(Failure::violated(format!("there is no stream {}", job.stream))
            .pointing_to(place_of(world, &workload, None))),
    }
}

/// Redis must have no stream any more for the job that an earlier step completed.
/// Fix: Let the dispatcher delete the stream when its job ends.
#[then("its stream is gone")]
async fn its_stream_is_gone(world: &mut World) -> Step {
    let job = submitted(world)?;
    match world.in_database(0, &["EXISTS", &job.stream]).await?.as_i64() {
        Some(0) => Ok(()),
        _ => Err(Failure::violated(format!(
            "the job is done and the stream {} still exists",
            job.stream
        ))),
    }
}
