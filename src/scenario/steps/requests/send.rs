//! Sends a request of any kind to its addressees, as often as its step says.

use super::{
    addressee::{Receivers, receivers},
    answer::{Answer, ErrorOrigin, Kind, Origin, Status},
    body,
    cookies::{self, Cookies},
    keys,
    readings::read,
    redis::{RedisCall, RedisRequest},
    shell,
    typed::Typed,
};
use crate::{
    base::wait::{Poll, poll},
    manifest::ObjectKey,
    plan::spec::Property,
    scenario::steps::{
        Failure, Step, World,
        application::workloads,
        backup, data,
        faults::watch,
        own::{LocalCommand, ports},
        stage::{jobs::Job, live::container_in, names},
        words::{Addressee, Check, NO_SUCH_KEY, Reading, Repetition},
    },
    survival::traffic::{Called, Client, HttpRequest, McpEndpoint, was_not_sent},
    targets::{ContainerRef, Target},
};
use futures::future::try_join_all;
use serde_json::Value;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The most processes or pods that one step starts.
const MOST_PROCESSES: usize = 100;
/// For a request that is repeated: a packet to a pod that has gone gets no answer, and the next
/// attempt may reach the new one.
const QUICK_CONNECT_MS: u64 = 2000;
/// A repeated request ends after so many timeouts in a row.
const MOST_TIMEOUTS: usize = 10;

#[derive(Clone)]
pub(super) struct Request {
    pub(super) action: Action,
    pub(super) repetition: Repetition,
}

/// What a step asks for. Its addressees are found again each time that it is sent.
#[derive(Clone)]
pub(super) enum Action {
    /// With the workloads that must run for it.
    Fixed(Box<Leg>, Vec<ObjectKey>),
    Redis(RedisRequest),
    Shell {
        script: String,
        to: Addressee,
    },
    Reading {
        reading: Reading,
        check: Box<Check>,
    },
}

/// A request to one receiver.
#[derive(Clone)]
pub(super) struct Leg {
    pub(super) origin: Origin,
    pub(super) call: Call,
}

#[derive(Clone)]
pub(super) enum Call {
    Http(Arc<Client>, HttpRequest, Cookies),
    Tool {
        client: Arc<Client>,
        endpoint: McpEndpoint,
        name: String,
        arguments: Value,
    },
    Shell(ContainerRef, String),
    Local(Box<LocalCommand>),
    Job(Box<Job>),
    Redis(Box<RedisCall>),
    /// Says who is not running.
    Missing(String),
}

impl Request {
    /// Gives an answer for each receiver and repetition. The first request to each waits up to
    /// `patience` for a connection.
    pub(super) async fn send(&self, world: &mut World, patience: Duration) -> Step<Vec<Answer>> {
        let (mut legs, workloads) = match &self.action {
            Action::Reading { reading, check } => {
                return Box::pin(read(world, reading, check, patience)).await;
            }
            Action::Fixed(leg, workloads) => (vec![Leg::clone(leg)], workloads.clone()),
            Action::Redis(request) => {
                let (calls, missing) =
                    Box::pin(request.calls(world, &self.repetition, patience)).await?;
                let legs = calls
                    .into_iter()
                    .map(|call| Leg { origin: call.origin(), call: Call::Redis(Box::new(call)) });
                (legs.chain(missing.map(Leg::missing)).collect(), Vec::new())
            }
            Action::Shell { script, to } => {
                Box::pin(shell_legs(world, script, to, patience)).await?
            }
        };
        if legs.iter().any(|leg| matches!(leg.call, Call::Local(_))) {
            Box::pin(ports::point_ports_again(world)).await?;
        }
        if patience < Duration::from_secs(5) {
            legs.iter_mut().for_each(Leg::hurry);
        }
        let target = world.stage.target().await?;
        self.watch_effect(world, &legs).await;
        self.record_receivers(world, &workloads);
        let sending = watch::RedisPoller::until_recovery(world).during(Box::pin(self.repeated(
            &legs,
            target.as_ref(),
            patience,
        )));
        let mut answers = if workloads.is_empty() {
            sending.await?
        } else {
            world.stage.while_these_start(&workloads, sending).await?
        };
        keys::mark_unknown(world, &mut answers);
        cookies::qualify_pass(world);
        super::stand_in::record(world, &answers, None);
        // A key may expire between the scan and its command.
        if matches!(self.repetition, Repetition::EachKey(_)) {
            answers.retain(|answer| {
                answer.value.has_parts()
                    || answer.origin.kind.meaning().special(&answer.text) != Some(NO_SUCH_KEY)
            });
        }
        if answers.iter().all(|answer| answer.status.is_success()) {
            self.record_deletion(world, &legs).await?;
        }
        if let Some(limit) = answers.iter().find(|answer| {
            answer.status.is_silence() && answer.text.contains("Too many open files")
        }) {
            return Err(Failure::broken(format!(
                "the client pod cannot open so many connections; lower their number: {}",
                limit.text
            )));
        }
        Ok(answers)
    }

    /// Any command or program may turn out to be a fault. A check that repeats it begins no new
    /// one.
    async fn watch_effect(&self, world: &mut World, legs: &[Leg]) {
        let step = world
            .stage
            .case
            .scenario
            .steps
            .get(world.step)
            .filter(|step| Property::SendsRequest.is_of(step));
        let what = step.map(|step| world.evidence().redactor().text(&step.value));
        let is_for_application =
            legs.iter().any(|leg| matches!(leg.call, Call::Http(..) | Call::Tool { .. }));
        let has_polled = matches!(&self.action, Action::Redis(request) if !matches!(request.to, Addressee::Service(_)));
        let Some(what) = what.filter(|_| !is_for_application) else { return };
        if !has_polled {
            watch::poll_redis(world).await;
        }
        watch::watch_redis(world, &what);
    }

    fn record_receivers(&self, world: &mut World, workloads: &[ObjectKey]) {
        for workload in workloads {
            world.fault.requests.entry(workload.clone()).or_default().insert(world.step);
        }

        let (Action::Redis(request), Some(run)) = (&self.action, &world.engine.run) else { return };
        if matches!(request.to, Addressee::EachReplica | Addressee::EachRedis)
            && !request.command.is("CONFIG INFO PING ROLE")
        {
            let is_recovering = world.fault.has_hit_redis_since(0) && !run.has_lasting_fault();
            world.fault.has_read_stale_replica =
                is_recovering && run.view().replicas().any(|(_, replica)| !replica.link_up);
        }
    }

    /// Records that the request, which has succeeded, has emptied a database.
    async fn record_deletion(&self, world: &mut World, legs: &[Leg]) -> Step {
        let Some(Leg { call: Call::Redis(call), .. }) = legs.first() else { return Ok(()) };
        let is_for_all_keys =
            matches!(&self.repetition, Repetition::EachKey(pattern) if pattern == "*");
        if call.command.is("FLUSHALL") {
            data::flushed(world, None);
        } else if call.command.is("FLUSHDB") || is_for_all_keys && call.command.is("DEL UNLINK") {
            data::flushed(world, Some(call.receiver.endpoint.db));
        } else {
            return Ok(());
        }
        Box::pin(backup::save_deletion(world)).await
    }

    async fn repeated(
        &self,
        legs: &[Leg],
        target: &dyn Target,
        patience: Duration,
    ) -> Step<Vec<Answer>> {
        let (rounds, at_once) = match self.repetition {
            Repetition::Times(times) => (times, 1),
            Repetition::AtOnce(times) => (1, times),
            Repetition::EachKey(_) if matches!(self.action, Action::Redis(_)) => (1, 1),
            Repetition::EachKey(_) => {
                return Err(Failure::broken("only a Redis command can be sent for each key"));
            }
        };
        if rounds * at_once > MOST_PROCESSES
            && legs
                .iter()
                .any(|leg| matches!(leg.call, Call::Shell(..) | Call::Local(_) | Call::Job(_)))
        {
            return Err(Failure::broken(format!(
                "a command or a Job can run at most {MOST_PROCESSES} times in one step"
            )));
        }
        let (began, mut answers) = (Instant::now(), Vec::<Answer>::new());
        for round in 0..rounds {
            for leg in legs {
                let waits = round == 0 && !matches!(leg.call, Call::Missing(_));
                // Connections to Redis must be open together. Any other request waits for its own
                // connection.
                let (batches, size) =
                    if matches!(leg.call, Call::Redis(_)) { (1, at_once) } else { (at_once, 1) };
                let until = if waits { began + patience } else { began };
                let delivered =
                    try_join_all((0..batches).map(|_| leg.delivered(size, target, until)));
                let timeouts = answers
                    .iter()
                    .rev()
                    .take_while(|answer| answer.status.is_silence() && answer.took.as_secs() >= 1);
                if let Some(last) =
                    timeouts.clone().next().filter(|_| timeouts.count() >= MOST_TIMEOUTS)
                {
                    return Err(Failure::violated(format!(
                        "{MOST_TIMEOUTS} requests in a row timed out: {}",
                        last.text
                    ))
                    .titled(&format!("{MOST_TIMEOUTS} requests in a row timed out")));
                }
                answers.extend(delivered.await?.into_iter().flatten());
            }
        }
        Ok(answers)
    }
}

async fn shell_legs(
    world: &mut World,
    script: &str,
    to: &Addressee,
    patience: Duration,
) -> Step<(Vec<Leg>, Vec<ObjectKey>)> {
    let leg = |container: ContainerRef, place| Leg {
        origin: Origin {
            title: format!("`{script}` in {container}"),
            place: Some(place),
            kind: Kind::Script(script.to_owned()),
        },
        call: Call::Shell(container, script.to_owned()),
    };
    if let Addressee::Workload(name) = to {
        let set = world.stage.set()?;
        let (workload, container) = names::workload(&set, name)?;
        let pods = workloads::running(world, &workload).await?;
        return Ok((
            vec![leg(container_in(&pods[0], container), workload.object.place.clone())],
            vec![workload.object.key()],
        ));
    }
    let Receivers { all, missing } = receivers(world, to, patience).await?;
    let legs = all.into_iter().map(|instance| leg(instance.container, instance.server.id.place));
    Ok((legs.chain(missing.map(Leg::missing)).collect(), Vec::new()))
}

impl Leg {
    fn missing(who: String) -> Self {
        Self {
            origin: Origin { title: "the request".into(), place: None, kind: Kind::Other },
            call: Call::Missing(who),
        }
    }

    fn hurry(&mut self) {
        match &mut self.call {
            Call::Http(_, request, _) => request.limits.connect_ms = QUICK_CONNECT_MS,
            Call::Redis(call) => call.receiver.limits.connect_ms = QUICK_CONNECT_MS,
            Call::Tool { .. }
            | Call::Shell(..)
            | Call::Local(_)
            | Call::Job(_)
            | Call::Missing(_) => {}
        }
    }

    /// Sends it again as long as no copy gets a connection.
    async fn delivered(
        &self,
        times: usize,
        target: &dyn Target,
        until: Instant,
    ) -> Step<Vec<Answer>> {
        poll(Duration::from_millis(20), async || {
            let (batch, left) = (
                self.at_once(times, target).await?,
                until.saturating_duration_since(Instant::now()),
            );
            let is_over =
                left.is_zero() || batch.iter().any(|answer| answer.status != Status::NotSent);
            Ok(if is_over {
                Poll::Ready(batch)
            } else {
                Poll::Pending(format!("a connection for {}", self.origin.title), left)
            })
        })
        .await
    }

    /// Only a Redis command is sent several `times` at once here.
    async fn at_once(&self, times: usize, target: &dyn Target) -> Step<Vec<Answer>> {
        let (began, origin, lossy) = (Instant::now(), &self.origin, |bytes: &[u8]| {
            String::from_utf8_lossy(bytes).into_owned()
        });
        let silence = |reason: &str| {
            origin.answer(
                if was_not_sent(reason) { Status::NotSent } else { Status::NoAnswer },
                reason,
            )
        };
        let answer = match &self.call {
            Call::Http(client, request, cookies) => {
                let outgoing = cookies.add_to(request);
                match client.http(&outgoing.request).await? {
                    Ok(answer) => {
                        cookies.store(outgoing, &answer);
                        body::answer(origin, answer)
                    }
                    Err(reason) => silence(&reason),
                }
            }
            Call::Tool { client, endpoint, name, arguments } => {
                match client.call_tool_at(endpoint, name, arguments.clone()).await? {
                    Called::Done(content) => {
                        origin.answer(Status::Result, &Typed::of_json(&content).text)
                    }
                    Called::Refused(reason) => {
                        origin.answer(Status::Error(ErrorOrigin::Request), &reason)
                    }
                    Called::Unreached(reason) => silence(&reason),
                    Called::Failed(reason) => origin.answer(Status::NoAnswer, &reason),
                }
            }
            Call::Shell(container, script) => {
                let output = target
                    .exec(container, &["sh", "-c", &(shell::prelude(script) + script)], b"")
                    .await?;
                match output.code {
                    126 | 127 => {
                        return Err(Failure::broken(format!(
                            "{} cannot be run: {}",
                            origin.title,
                            shell::without_reports(&lossy(&output.stderr)).trim()
                        )));
                    }
                    code => origin.output(code, &lossy(&output.stdout), &lossy(&output.stderr)),
                }
            }
            Call::Local(command) => {
                let (code, output, standard_error) = Box::pin(command.run()).await?;
                origin.output(code, &output, &standard_error)
            }
            Call::Job(job) => {
                let (code, log) = Box::pin(job.run(target)).await?;
                origin.answer(super::logged_errors::status(code, &log), &log)
            }
            Call::Redis(call) => return call.send(times).await,
            Call::Missing(who) => origin.answer(Status::NotSent, who),
        };
        Ok(vec![Answer { took: began.elapsed(), ..answer }])
    }
}
