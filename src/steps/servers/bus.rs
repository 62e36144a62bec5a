//! Phrases about jobs on the bus: the dispatcher takes them, reports them, and ends their streams.

use crate::{
    manifest::{ManifestSet, ObjectKey, Place, Roles, Workload, json::holds},
    steps::{
        Failure, Step, World,
        stage::{invented::supply, servers::ports_of},
    },
    traffic::{Client, HttpRequest, Limits},
    wait::{Look, Until},
};
use cucumber::{given, then, when};
use serde_json::{Value, json};
use std::{
    ops::RangeInclusive,
    time::{Duration, Instant},
};

/// A dispatcher at rest answers at once; two busy cores and a reconnecting client may take a few seconds.
const ANSWER: Duration = Duration::from_secs(30);

/// Longer than a dispatcher waits for its Redis, and short enough to be offered again.
const OFFERED: Limits = Limits { connect_ms: 5000, answer_ms: 10_000 };
/// Steps and milliseconds of a job that is done as soon as it is taken.
const SHORT: (u32, u64) = (4, 200);

/// The document gives the dispatcher no API, so another one than ours violates nothing.
const OTHER_API: &str = "jobs can only be submitted through the HTTP API of the example dispatcher";

/// A job that an earlier step submitted.
#[derive(Clone, Debug)]
pub(in crate::steps) struct Job {
    id: String,
    stream: String,
}

/// The workload that takes jobs, and where it answers: the client of Redis that a Service leads to.
async fn dispatcher(world: &mut World) -> Step<(ObjectKey, String)> {
    let (set, redis) = (world.stage.set()?, world.stage.redis()?);
    let roles = Roles::of(set.as_ref());
    let clients = || roles.clients.iter().filter(|client| !client.ends && client.id.workload.namespace == redis.workload.namespace);
    let reachable = clients().filter_map(|client| Some((client, ports_of(set.as_ref(), &client.id.workload)?)));
    let found = reachable.min_by_key(|(client, _)| !client.id.workload.name.contains("dispatcher"));
    let Some((client, (service, port))) = found else {
        return Err(match led_astray(set.as_ref()) {
            Some(place) if clients().next().is_none() => {
                Failure::violated_at(place, "the address of Redis that a workload is given leads to no Redis of its namespace")
            }
            _ => Failure::absent("no workload behind a Service connects to this Redis: there is no dispatcher"),
        });
    };
    let workload = client.id.workload.clone();
    world.stage.has_a_program(&workload, "dispatcher")?;
    Ok((workload, format!("http://{}.{}:{port}", service.name, service.namespace)))
}

/// Where an address of some Redis stands that a workload is given; asked only where none of them leads to this one.
fn led_astray(set: &ManifestSet) -> Option<Place> {
    let containers = set.workloads().flat_map(|workload| workload.containers().collect::<Vec<_>>());
    let mut variables = containers.flat_map(|container| set.environment(&container));
    let is_address = |value: &str| ["redis://", "rediss://"].iter().any(|scheme| value.trim().starts_with(scheme));
    variables.find(|variable| variable.value.as_deref().is_some_and(is_address)).map(|variable| variable.place)
}

/// Waits until the workload that takes jobs and stores them in this Redis is ready and answers HTTP requests.
#[given("the dispatcher is ready")]
async fn the_dispatcher_is_ready(world: &mut World) -> Step {
    let (workload, base) = dispatcher(world).await?;
    let set = world.stage.set()?;
    let labels = set.get(&workload).and_then(Workload::of).map(|workload| workload.labels().clone()).unwrap_or_default();
    let target = world.stage.target().await?;
    let programs = || vec![(workload.clone(), String::new())];
    let ready =
        Until::within(world.stage.patience()).on(target.changes()).met::<_, Failure, _>(format!("a ready pod of {workload}"), || async {
            let pods = target.list("Pod", Some(&workload.namespace)).await?;
            let of_it = |pod: &&Value| labels.iter().all(|(name, value)| pod["metadata"]["labels"][name] == *value);
            let ready = pods.iter().filter(of_it).any(|pod| holds(pod, "Ready"));
            Ok(if ready { Look::Ready(()) } else { Look::NotYet(format!("{} pods, none of them ready", pods.len())) })
        });
    let is_example = world.stage.applied()?.fixtures.iter().any(|fixture| fixture.owner == workload);
    let misfit = is_example.then(|| format!("the example dispatcher may not fit the command, ports and probes of {workload}"));
    world.stage.while_these_start(programs(), ready).await.map_err(|failure| failure.unless(misfit))?;
    // Ready is not yet reachable: its Service learns of it a moment later.
    let client = world.client().await?;
    let request = HttpRequest { method: "GET".into(), url: format!("{base}/jobs"), ..HttpRequest::default() };
    let answer = Until::within(world.stage.patience()).met::<_, Failure, _>(format!("{workload} to answer"), || async {
        Ok(match client.http(&request).await? {
            Ok(answer) if answer.status == 200 => Look::Ready(()),
            Ok(answer) if answer.status < 500 => {
                return Err(Failure::skipped(format!("{OTHER_API}; GET /jobs has status {}", answer.status)));
            }
            Ok(answer) => Look::NotYet(format!("status {}", answer.status)),
            Err(reason) => Look::NotYet(reason),
        })
    });
    world.stage.while_these_start(programs(), async { answer.await.map_err(|failure| failure.unless(Some(OTHER_API.into()))) }).await
}

/// Offers a job to the dispatcher; the inner error is in which words it did not take it.
async fn offer(client: &Client, base: &str, (steps, milliseconds): (u32, u64), limits: Limits) -> Step<Result<Job, String>> {
    let (url, body) = (format!("{base}/jobs"), json!({ "steps": steps, "duration_ms": milliseconds }).to_string().into_bytes());
    let answer = match client.http(&HttpRequest { method: "POST".into(), url, body, limits, ..HttpRequest::default() }).await? {
        Ok(answer) => answer,
        Err(reason) => return Ok(Err(format!("the dispatcher does not take a job: {reason}"))),
    };
    let told = String::from_utf8_lossy(&answer.body);
    if matches!(answer.status, 400..=405 | 415 | 422) {
        return Err(Failure::skipped(format!("{OTHER_API}; POST /jobs has status {}", answer.status)));
    }
    if !(200..300).contains(&answer.status) {
        return Ok(Err(format!("the dispatcher refuses a job with {}: {told}", answer.status)));
    }
    let job: Value = serde_json::from_str(&told).unwrap_or(Value::Null);
    let text = |name: &str| match job[name].as_str() {
        Some(text) => Ok(text.to_owned()),
        None => Err(Failure::broken(format!("the dispatcher answers a job without its {name}: {told}"))),
    };
    Ok(Ok(Job { id: text("id")?, stream: text("stream")? }))
}

/// Submits a job, which is to be taken at once.
async fn submit(world: &mut World, steps: u32, milliseconds: u64) -> Step<Job> {
    let (_, base) = dispatcher(world).await?;
    let client = world.client().await?;
    offer(&client, &base, (steps, milliseconds), Limits::PATIENT).await?.map_err(Failure::violated)
}

/// What the dispatcher says of a job: its state, or what came instead.
async fn state_of(client: &Client, base: &str, job: &Job) -> Step<Result<String, String>> {
    let request = HttpRequest { method: "GET".into(), url: format!("{base}/jobs/{}", job.id), ..HttpRequest::default() };
    Ok(match client.http(&request).await? {
        Ok(answer) => {
            let body: Value = serde_json::from_slice(&answer.body).unwrap_or(Value::Null);
            body["state"].as_str().map(ToOwned::to_owned).ok_or_else(|| format!("the dispatcher answers {}: {body}", answer.status))
        }
        Err(reason) => Err(format!("the dispatcher does not answer: {reason}")),
    })
}

/// Waits until the job is in the state.
async fn job_is(world: &mut World, job: &Job, wanted: &str) -> Step {
    let (_, base) = dispatcher(world).await?;
    let client = world.client().await?;
    Until::within(ANSWER)
        .met::<_, Failure, _>(format!("job {} to be {wanted}", job.id), || async {
            Ok(match state_of(&client, &base, job).await? {
                Ok(state) if state == wanted => Look::Ready(()),
                Ok(state) => Look::NotYet(format!("the job is {state}")),
                Err(instead) => Look::NotYet(instead),
            })
        })
        .await
}

/// Submits a job that takes 10 minutes and waits until the dispatcher reports it as running.
#[given("a job is in flight")]
#[when("a job is in flight")]
async fn a_job_is_in_flight(world: &mut World) -> Step {
    // Longer than any of these scenarios: it cannot end by itself. Each half second it adds an entry to its stream.
    let job = submit(world, 1200, 600_000).await?;
    job_is(world, &job, "running").await?;
    world.data.job = Some(job);
    Ok(())
}

/// Submits a job that takes 5 seconds and waits until the dispatcher reports it as done.
#[when("a job has completed")]
async fn a_job_has_completed(world: &mut World) -> Step {
    // Long enough to be seen on a busy machine: a stream that never was is gone from the beginning.
    let job = submit(world, 10, 5_000).await?;
    its_stream_is_seen(world, &job).await?;
    job_is(world, &job, "done").await?;
    world.data.job = Some(job);
    Ok(())
}

/// Waits until Redis has the stream of a job that is not done.
async fn its_stream_is_seen(world: &mut World, job: &Job) -> Step {
    let (_, base) = dispatcher(world).await?;
    let (client, endpoint) = (world.client().await?, world.endpoint(0).await?);
    Until::within(ANSWER)
        .met::<_, Failure, _>(format!("the stream {}", job.stream), || async {
            let answer = client.command(&endpoint, &["EXISTS", &job.stream]).await?;
            if answer.number() == Some(1) {
                return Ok(Look::Ready(()));
            }
            Ok(Look::NotYet(match state_of(&client, &base, job).await? {
                Ok(state) if state == "done" => {
                    return Err(Failure::violated(format!("the job is done and Redis never had a stream {}", job.stream)));
                }
                Ok(state) => format!("the job is {state}, EXISTS answers {answer}"),
                Err(instead) => instead,
            }))
        })
        .await
}

fn submitted(world: &World) -> Step<Job> {
    world.data.job.clone().ok_or_else(|| Failure::broken("no job was submitted by an earlier step"))
}

/// Asks the dispatcher for the state of the job from an earlier step. It must be `lost` within 30 seconds.
#[then("the job in flight is reported lost")]
async fn the_job_is_reported_lost(world: &mut World) -> Step {
    let job = submitted(world)?;
    let Err(failure) = job_is(world, &job, "lost").await else { return Ok(()) };
    // What keeps the stream is a setting of Redis; what does not notice its loss is the dispatcher.
    let role = world.stage.redis()?.role;
    let place = if role.server.config.is_on("appendonly", false) || !role.server.config.saves().is_empty() {
        world.stage.place_of_setting(&["appendonly", "save"])
    } else {
        place_of_dispatcher(world, None).await
    };
    Err(failure.pointing_to(place))
}

/// Where the dispatcher's variable stands that gives it one of these numbers of seconds; its workload where there is none.
async fn place_of_dispatcher(world: &mut World, seconds: Option<RangeInclusive<i64>>) -> Option<Place> {
    let workload = dispatcher(world).await.ok()?.0;
    let set = world.stage.set().ok()?;
    let object = set.get(&workload)?;
    let gives = |value: &str| value.parse().is_ok_and(|given| seconds.as_ref().is_some_and(|seconds| seconds.contains(&given)));
    let variables = Workload::of(object)?.containers().flat_map(|container| set.environment(&container)).collect::<Vec<_>>();
    let found = variables.into_iter().find(|variable| variable.value.as_deref().is_some_and(gives)).map(|variable| variable.place);
    Some(found.unwrap_or_else(|| object.place_of("/metadata/name")))
}

/// Submits a job while Redis is unavailable. The dispatcher may refuse or delay it, but not complete it.
#[when("a job is submitted in vain")]
async fn a_job_is_submitted_in_vain(world: &mut World) -> Step {
    let (_, base) = dispatcher(world).await?;
    let client = world.client().await?;
    // Refused, left without an answer, or taken and put off: whatever the dispatcher does, it has missed its Redis by then.
    let told = match offer(&client, &base, SHORT, OFFERED).await? {
        Err(reason) => reason,
        Ok(job) => match state_of(&client, &base, &job).await? {
            Ok(state) if state == "done" => return Err(Failure::broken("the dispatcher has done a job without Redis")),
            Ok(state) => format!("the dispatcher takes a job, which is {state}"),
            Err(instead) => instead,
        },
    };
    world.stage.note(format!("without Redis {told}"));
    Ok(())
}

/// Submits another job and waits until it is done. If the dispatcher refuses it, tries again for 30 seconds.
#[then("a new job completes")]
async fn a_new_job_completes(world: &mut World) -> Step {
    let (_, base) = dispatcher(world).await?;
    let client = world.client().await?;
    // Whoever has lost its connection refuses jobs until it has another.
    let taken = Until::within(ANSWER)
        .every(Duration::from_millis(200))
        .met::<_, Failure, _>("a new job to be taken", || async {
            Ok(match offer(&client, &base, SHORT, OFFERED).await? {
                Ok(job) => Look::Ready(job),
                Err(reason) => Look::NotYet(reason),
            })
        })
        .await;
    let job = match taken {
        Ok(job) => job,
        Err(failure) => return Err(failure.pointing_to(place_of_dispatcher(world, None).await)),
    };
    job_is(world, &job, "done").await?;
    if let Some(began) = world.fault.began {
        world.stage.note(format!("the first job after the fault is done {:.1} s after it", began.elapsed().as_secs_f64()));
    }
    Ok(())
}

/// Checks the expiry time of the job's Redis stream, and again after three more entries.
#[then(expr = "its stream has a time to live of at most {int} seconds, which later entries do not renew")]
async fn its_stream_has_a_time_to_live(world: &mut World, most: i64) -> Step {
    let (workload, _) = dispatcher(world).await?;
    world.stage.needs_real_variables(&workload, |_, name| name.contains("TTL"))?;
    if let Some(settings) = world.stage.stand_ins_of(&workload)?.iter().find(|key| key.kind == "ConfigMap") {
        return Err(Failure::absent(supply(settings)));
    }
    let job = submitted(world)?;
    let endpoint = world.endpoint(0).await?;
    let first = world.command(&endpoint, &["PTTL", &job.stream]).await?.as_i64().unwrap_or(-2);
    let wrong = match first {
        -2 => Some(format!("there is no stream {}", job.stream)),
        -1 => Some(format!("the stream {} has no time to live", job.stream)),
        left if left > most * 1000 => Some(format!("the stream lives {left} ms more, over {most} s")),
        _ => None,
    };
    if let Some(wrong) = wrong {
        // The number of seconds that it was given, of which some have passed.
        let given = (first > 0).then(|| first / 1000..=first / 1000 + 60);
        let place = place_of_dispatcher(world, given).await;
        return Err(Failure::violated(wrong).pointing_to(place));
    }
    // XADD itself never renews it. Whoever writes the entries may: so it is the dispatcher's own later entries that are waited for.
    let asked = Instant::now();
    let length = world.command(&endpoint, &["XLEN", &job.stream]).await?;
    let before = length.as_i64().unwrap_or(0);
    let client = world.client().await?;
    Until::within(ANSWER)
        .met::<_, Failure, _>(format!("three more entries in {} than {before}", job.stream), || async {
            let answer = client.command(&endpoint, &["XLEN", &job.stream]).await?;
            Ok(if answer.number().is_some_and(|now| now >= before + 3) { Look::Ready(()) } else { Look::NotYet(answer.to_string()) })
        })
        .await?;
    let later = world.command(&endpoint, &["PTTL", &job.stream]).await?.as_i64().unwrap_or(-2);
    let passed = i64::try_from(asked.elapsed().as_millis()).unwrap_or(i64::MAX);
    // Renewed at the last entry it would have lost the time since that one alone, which is less than half.
    if later < 0 || first - later < passed / 2 {
        return Err(Failure::violated(format!("{first} ms were left, and {passed} ms and three entries later {later} ms")));
    }
    world.stage.note(format!("the stream of {length} entries lives {} s more at most", first / 1000));
    Ok(())
}

/// Redis must have no stream any more for the job that an earlier step completed.
#[then("its stream is gone")]
async fn its_stream_is_gone(world: &mut World) -> Step {
    let job = submitted(world)?;
    let endpoint = world.endpoint(0).await?;
    match world.command(&endpoint, &["EXISTS", &job.stream]).await?.as_i64() {
        Some(0) => Ok(()),
        _ => Err(Failure::violated(format!("the job is done and the stream {} still exists", job.stream))),
    }
}
