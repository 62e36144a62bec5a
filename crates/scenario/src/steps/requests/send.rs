//! Sends a request of any kind, as often as its step says, and collects the answers.
//!
//! The step names an *addressee*, such as `each replica`, which may stand for several receivers. A
//! [`StepRequest`] is first resolved into one *leg* for each receiver: a [`Leg`] is the part of the
//! request that goes to that receiver. Each leg is then sent, and sent again until it gets a
//! connection or the time is up.

use super::{
    addressee::{ReceivingInstances, await_receivers},
    answer::{AnswerKind, AnswerSource, AnswerStatus, ErrorOrigin, RequestAnswer},
    body,
    cookies::{self, Cookies},
    keys, logged_errors,
    readings::read,
    redis::{RedisCall, RedisCalls, RedisRequest},
    shell, stand_in,
    typed::TypedValue,
};
use crate::steps::{
    Failure, StepResult, World,
    application::workloads,
    backup, data,
    faults::watch,
    own::{LocalCommand, ports},
    stage::{jobs::RunnableJob, live::container_in, names},
    words::{Addressee, NO_SUCH_KEY, Reading, Repetition, StepCheck},
};
use futures::future::try_join_all;
use redis_conformance_base::wait::{Poll, poll};
use redis_conformance_manifest::{ObjectKey, Place};
use redis_conformance_observation::log::Fact;
use redis_conformance_plan::spec::Property;
use redis_conformance_target::{ContainerRef, ExecOutput, Target};
use redis_conformance_traffic::{Client, HttpRequest, McpEndpoint, ToolCallResult, was_not_sent};
use serde_json::Value;
use std::{
    sync::Arc,
    time::{Duration, Instant},
};

/// The maximum number of processes or pods that one step starts.
const MAX_PROCESSES: usize = 100;
/// If a request may wait less than this for a connection, each attempt to connect is limited to
/// [`QUICK_CONNECT_MS`]. That is the case for a request that a check with `within` repeats.
const SHORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The short timeout for one attempt to connect. A packet to a pod that has gone gets no answer, so
/// it is better to give up early: the next attempt may reach the new pod.
const QUICK_CONNECT_MS: u64 = 2000;
/// A repeated request fails after this many timeouts in a row.
const MAX_TIMEOUTS: usize = 10;
/// The pause between two attempts to get a connection.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
/// The exit codes with which a shell reports that it cannot execute a command, or cannot find it.
const CANNOT_RUN_CODES: [i32; 2] = [126, 127];

/// The action of a step, and how often it is performed.
#[derive(Clone)]
pub(super) struct StepRequest {
    pub(super) action: RequestAction,
    pub(super) repetition: Repetition,
}

/// The thing that a step sends, runs or reads. An addressee is looked up again each time that the
/// action is performed, because another Redis may have become master.
#[derive(Clone)]
pub(super) enum RequestAction {
    /// An HTTP request, a call of a tool, a script on this machine or a Job. Its one receiver is
    /// already known, so its leg is ready to be sent. The list has the workloads that must run for
    /// it.
    Prepared(Box<Leg>, Vec<ObjectKey>),
    Redis(RedisRequest),
    /// A script to run in the containers that the addressee stands for.
    Shell {
        script: String,
        to: Addressee,
    },
    /// Reads a setting, a log, an object or a file for this check. Nothing is sent.
    Reading {
        reading: Reading,
        check: Box<StepCheck>,
    },
}

/// A request to one receiver.
#[derive(Clone)]
pub(super) struct Leg {
    /// Describes the request and its receiver, and builds the answers.
    pub(super) source: AnswerSource,
    pub(super) call: RequestCall,
}

/// Everything that is needed to send one [`Leg`].
#[derive(Clone)]
pub(super) enum RequestCall {
    Http(Arc<Client>, HttpRequest, Cookies),
    /// A call of an MCP tool.
    Tool {
        client: Arc<Client>,
        endpoint: McpEndpoint,
        name: String,
        arguments: Value,
    },
    /// A script to run in a container.
    Shell(ContainerRef, String),
    /// A script to run on this machine.
    Local(Box<LocalCommand>),
    Job(Box<RunnableJob>),
    Redis(Box<RedisCall>),
    /// Sends nothing. The text describes the receivers that are not running.
    Missing(String),
}

/// A request whose addressees have been looked up.
struct ResolvedRequest {
    legs: Vec<Leg>,
    /// The workloads that must run for the request.
    workloads: Vec<ObjectKey>,
}

impl RequestAction {
    pub(super) fn prepared(
        source: AnswerSource,
        call: RequestCall,
        workloads: Vec<ObjectKey>,
    ) -> Self {
        Self::Prepared(Box::new(Leg { source, call }), workloads)
    }
}

impl StepRequest {
    /// Returns an answer for each receiver and repetition. The first request to each receiver waits
    /// up to `timeout` for a connection.
    pub(super) async fn send(
        &self,
        world: &mut World,
        timeout: Duration,
    ) -> StepResult<Vec<RequestAnswer>> {
        let ResolvedRequest { mut legs, workloads } = match &self.action {
            RequestAction::Reading { reading, check } => {
                return Box::pin(read(world, reading, check, timeout)).await;
            }
            RequestAction::Prepared(leg, workloads) => {
                ResolvedRequest { legs: vec![Leg::clone(leg)], workloads: workloads.clone() }
            }
            RequestAction::Redis(request) => {
                let calls =
                    Box::pin(request.prepare_calls(world, &self.repetition, timeout)).await?;
                resolve_redis_calls(calls)
            }
            RequestAction::Shell { script, to } => {
                Box::pin(resolve_script(world, script, to, timeout)).await?
            }
        };

        // A script on this machine reaches the deployment through forwarded ports. They are updated
        // first, because another Redis may have become master.
        if legs.iter().any(|leg| matches!(leg.call, RequestCall::Local(_))) {
            Box::pin(ports::poll_and_update_routes(world)).await?;
        }
        if timeout < SHORT_TIMEOUT {
            for leg in &mut legs {
                leg.shorten_connect_timeout();
            }
        }
        let target = world.stage.target().await?;
        self.begin_watching_effect(world, &legs).await;
        record_requested_workloads(world, &workloads);
        self.record_stale_read(world);

        // While the legs are sent, Redis is polled if it may still be recovering from a fault.
        let poller = watch::RedisPoller::until_recovery(world);
        let sending = poller.during(Box::pin(self.send_rounds(&legs, target.as_ref(), timeout)));
        let mut answers = if workloads.is_empty() {
            sending.await?
        } else {
            world.stage.await_unless_start_fails(&workloads, sending).await?
        };

        // Record why these answers may prove less than they seem to: a key may be mistyped, a
        // cookie was not sent, or a program of this machine has answered in place of an image.
        keys::mark_empty_answers(world, &mut answers);
        cookies::add_caveat_for_withheld_cookie(world);
        let no_check_yet = None;
        stand_in::record_assumptions(world, &answers, no_check_yet);

        // A key may expire between the scan that found it and its command. Its answer, such as a
        // `TTL` of -2, must not fail the check.
        if matches!(self.repetition, Repetition::EachKey(_)) {
            answers.retain(|answer| !says_no_such_key(answer));
        }
        if answers.iter().all(|answer| answer.status.is_success()) {
            self.record_deletion(world, &legs).await?;
        }
        require_enough_file_descriptors(&answers)?;
        Ok(answers)
    }

    /// Starts to watch Redis, because any command or program may turn out to be a fault, as
    /// `SHUTDOWN` is. Does nothing for a request to an application, or for a check that repeats an
    /// earlier request.
    async fn begin_watching_effect(&self, world: &mut World, legs: &[Leg]) {
        let Some(step) = world.stage.case.scenario.steps.get(world.step_index) else {
            return;
        };
        let is_for_application = legs
            .iter()
            .any(|leg| matches!(leg.call, RequestCall::Http(..) | RequestCall::Tool { .. }));
        if !Property::SendsRequest.applies_to(step) || is_for_application {
            return;
        }
        let step_text = world.evidence().redactor().text(&step.value);

        // The effect is the difference from the last poll of Redis, so that poll must be fresh.
        // Looking up the receivers of a Redis command has just made one, unless the receiver is a
        // Service.
        let was_redis_just_polled = match &self.action {
            RequestAction::Redis(request) => !matches!(request.addressee, Addressee::Service(_)),
            _ => false,
        };
        if !was_redis_just_polled {
            watch::poll_redis(world).await;
        }
        watch::begin_watched_action(world, &step_text);
    }

    /// Records whether the request reads from a replica that has not synchronised since a fault.
    /// The report then gets a caveat, because that replica may lack its master's data.
    fn record_stale_read(&self, world: &mut World) {
        if let RequestAction::Redis(request) = &self.action
            && let Some(run) = &world.engine.run
            && may_read_data_of_replicas(request)
        {
            let first_step = 0;
            let had_fault = world.fault_timeline.has_hit_redis_since(first_step);
            let is_recovering = had_fault && !run.lasting.any();
            world.faults.has_read_stale_replica =
                is_recovering && run.view().replicas().any(|(_, replica)| !replica.link_up);
        }
    }

    /// Records the loss of data if the request has emptied one database or all. Call it only for a
    /// request that has succeeded.
    async fn record_deletion(&self, world: &mut World, legs: &[Leg]) -> StepResult {
        let Some(Leg { call: RequestCall::Redis(call), .. }) = legs.first() else {
            return Ok(());
        };
        let is_for_all_keys =
            matches!(&self.repetition, Repetition::EachKey(pattern) if pattern == "*");
        let deletes_each_key = is_for_all_keys && call.command.is_one_of("DEL UNLINK");

        if call.command.is_one_of("FLUSHALL") {
            let all_databases = None;
            data::record_flush(world, all_databases);
        } else if call.command.is_one_of("FLUSHDB") || deletes_each_key {
            data::record_flush(world, Some(call.receiver.endpoint.db));
        } else {
            return Ok(());
        }
        // If a backup is restored next, the data must come from that backup, and not from a
        // snapshot that Redis still has.
        Box::pin(backup::replace_snapshots_after_deletion(world)).await
    }

    /// Sends each leg as often as the repetition says: in rounds one after another, or as copies at
    /// the same time.
    async fn send_rounds(
        &self,
        legs: &[Leg],
        target: &dyn Target,
        timeout: Duration,
    ) -> StepResult<Vec<RequestAnswer>> {
        let (rounds, copies) = match self.repetition {
            Repetition::Times(times) => (times, 1),
            Repetition::AtOnce(times) => (1, times),
            // There is already a leg for each key.
            Repetition::EachKey(_) if matches!(self.action, RequestAction::Redis(_)) => (1, 1),
            Repetition::EachKey(_) => {
                return Err(Failure::broken("only a Redis command can be sent for each key"));
            }
        };
        if rounds * copies > MAX_PROCESSES && legs.iter().any(Leg::starts_process) {
            return Err(Failure::broken(format!(
                "a command or a Job can run at most {MAX_PROCESSES} times in one step"
            )));
        }

        let started_at = Instant::now();
        let mut answers = Vec::new();
        for round in 0..rounds {
            for leg in legs {
                require_no_series_of_timeouts(&answers)?;

                // Only the first round waits for a connection. In later rounds the deadline has
                // already passed, so there is a single attempt.
                let may_wait = round == 0 && !matches!(leg.call, RequestCall::Missing(_));
                let deadline = if may_wait { started_at + timeout } else { started_at };
                // The copies of a Redis command form one batch, because their connections must be
                // open together. Each copy of any other request waits for its own connection.
                let (batches, batch_size) = if matches!(leg.call, RequestCall::Redis(_)) {
                    (1, copies)
                } else {
                    (copies, 1)
                };
                let deliveries =
                    (0..batches).map(|_| leg.send_until_connected(batch_size, target, deadline));
                answers.extend(try_join_all(deliveries).await?.into_iter().flatten());
            }
        }
        Ok(answers)
    }
}

/// Records that the current step sends a request to these workloads.
pub(super) fn record_requested_workloads(world: &mut World, workloads: &[ObjectKey]) {
    for workload in workloads {
        world.fault_timeline.add(Fact::Requested(workload.clone()));
    }
}

fn resolve_redis_calls(redis_calls: RedisCalls) -> ResolvedRequest {
    let mut legs = Vec::new();
    for call in redis_calls.calls {
        legs.push(Leg { source: call.answer_source(), call: RequestCall::Redis(Box::new(call)) });
    }
    legs.extend(redis_calls.missing_message.map(Leg::for_missing_receivers));
    ResolvedRequest { legs, workloads: Vec::new() }
}

/// Finds the containers in which a script runs: the one in the first pod of a workload, or that of
/// each Redis that the addressee stands for.
async fn resolve_script(
    world: &mut World,
    script: &str,
    addressee: &Addressee,
    timeout: Duration,
) -> StepResult<ResolvedRequest> {
    if let Addressee::Workload(name) = addressee {
        let manifests = world.stage.set()?;
        let (workload, container_name) = names::workload(&manifests, name)?;
        let pods = workloads::running_pods(world, &workload).await?;
        let container = container_in(&pods[0], container_name);
        let leg = Leg::for_script(script, container, workload.object.place.clone());
        return Ok(ResolvedRequest { legs: vec![leg], workloads: vec![workload.object.key()] });
    }

    let ReceivingInstances { instances, missing_message } =
        await_receivers(world, addressee, timeout).await?;
    let mut legs = Vec::new();
    for instance in instances {
        legs.push(Leg::for_script(script, instance.container, instance.server.id.place));
    }
    legs.extend(missing_message.map(Leg::for_missing_receivers));
    Ok(ResolvedRequest { legs, workloads: Vec::new() })
}

fn may_read_data_of_replicas(request: &RedisRequest) -> bool {
    matches!(request.addressee, Addressee::EachReplica | Addressee::EachRedis)
        && !request.command.is_one_of("CONFIG INFO PING ROLE")
}

/// Whether the answer is a special value that means a missing key, such as the reply -2 to `TTL`.
fn says_no_such_key(answer: &RequestAnswer) -> bool {
    !answer.value.has_parts()
        && answer.source.kind.meaning().explain_special(&answer.text) == Some(NO_SUCH_KEY)
}

/// Fails if a request got no answer because the client pod ran out of file descriptors.
fn require_enough_file_descriptors(answers: &[RequestAnswer]) -> StepResult {
    for answer in answers {
        if answer.status.is_unanswered() && answer.text.contains("Too many open files") {
            return Err(Failure::broken(format!(
                "the client pod cannot open so many connections; lower their number: {}",
                answer.text
            )));
        }
    }
    Ok(())
}

/// Fails if the last [`MAX_TIMEOUTS`] requests have all timed out. A request counts as timed out if
/// it got no answer and took at least a second.
fn require_no_series_of_timeouts(answers: &[RequestAnswer]) -> StepResult {
    let is_timeout =
        |answer: &&RequestAnswer| answer.status.is_unanswered() && answer.duration.as_secs() >= 1;
    let timeouts_in_a_row = answers.iter().rev().take_while(is_timeout).count();
    if timeouts_in_a_row >= MAX_TIMEOUTS
        && let Some(last) = answers.last()
    {
        let message = format!("{MAX_TIMEOUTS} requests in a row timed out: {}", last.text);
        let title = format!("{MAX_TIMEOUTS} requests in a row timed out");
        return Err(Failure::violated(message).titled(&title));
    }
    Ok(())
}

impl Leg {
    fn for_script(script: &str, container: ContainerRef, place: Place) -> Self {
        let source = AnswerSource {
            title: format!("`{script}` in {container}"),
            place: Some(place),
            kind: AnswerKind::Script(script.to_owned()),
        };
        Self { source, call: RequestCall::Shell(container, script.to_owned()) }
    }

    fn for_missing_receivers(message: String) -> Self {
        Self {
            source: AnswerSource {
                title: "the request".into(),
                place: None,
                kind: AnswerKind::Other,
            },
            call: RequestCall::Missing(message),
        }
    }

    fn starts_process(&self) -> bool {
        matches!(self.call, RequestCall::Shell(..) | RequestCall::Local(_) | RequestCall::Job(_))
    }

    fn shorten_connect_timeout(&mut self) {
        match &mut self.call {
            RequestCall::Http(_, request, _) => request.limits.connect_ms = QUICK_CONNECT_MS,
            RequestCall::Redis(call) => call.receiver.limits.connect_ms = QUICK_CONNECT_MS,
            RequestCall::Tool { .. }
            | RequestCall::Shell(..)
            | RequestCall::Local(_)
            | RequestCall::Job(_)
            | RequestCall::Missing(_) => {}
        }
    }

    /// Sends the request again and again, until a copy gets a connection or the deadline passes.
    async fn send_until_connected(
        &self,
        copies: usize,
        target: &dyn Target,
        deadline: Instant,
    ) -> StepResult<Vec<RequestAnswer>> {
        poll(RETRY_INTERVAL, async || {
            let answers = self.send_once(copies, target).await?;
            let time_left = deadline.saturating_duration_since(Instant::now());
            let was_sent = answers.iter().any(|answer| answer.status != AnswerStatus::NotSent);
            if was_sent || time_left.is_zero() {
                Ok(Poll::Ready(answers))
            } else {
                Ok(Poll::Pending(format!("a connection for {}", self.source.title), time_left))
            }
        })
        .await
    }

    /// Makes one attempt to send the request. Only a Redis command has several `copies` here.
    async fn send_once(
        &self,
        copies: usize,
        target: &dyn Target,
    ) -> StepResult<Vec<RequestAnswer>> {
        let started_at = Instant::now();
        let source = &self.source;

        let answer = match &self.call {
            RequestCall::Http(client, request, cookies) => {
                let outgoing = cookies.add_to(request);
                match client.http(&outgoing.request).await? {
                    Ok(response) => {
                        cookies.store(outgoing, &response);
                        body::to_answer(source, response)
                    }
                    Err(reason) => answer_for_silence(source, &reason),
                }
            }
            RequestCall::Tool { client, endpoint, name, arguments } => {
                let result = client.call_tool_at(endpoint, name, arguments.clone()).await?;
                answer_for_tool(source, result)
            }
            RequestCall::Shell(container, script) => {
                let full_script = shell::prelude(script) + script;
                let output = target.exec(container, &["sh", "-c", &full_script], b"").await?;
                answer_for_script(source, &output)?
            }
            RequestCall::Local(command) => {
                let (code, output, standard_error) = Box::pin(command.run()).await?;
                source.shell_answer(code, &output, &standard_error)
            }
            RequestCall::Job(job) => {
                let (code, log) = Box::pin(job.run(target)).await?;
                source.text_answer(logged_errors::job_status(code, &log), &log)
            }
            RequestCall::Redis(call) => return call.send(copies).await,
            RequestCall::Missing(message) => source.text_answer(AnswerStatus::NotSent, message),
        };

        Ok(vec![RequestAnswer { duration: started_at.elapsed(), ..answer }])
    }
}

/// Returns the answer for a request that got no response. The reason shows whether it was sent.
fn answer_for_silence(source: &AnswerSource, reason: &str) -> RequestAnswer {
    let status = if was_not_sent(reason) { AnswerStatus::NotSent } else { AnswerStatus::NoAnswer };
    source.text_answer(status, reason)
}

fn answer_for_tool(source: &AnswerSource, result: ToolCallResult) -> RequestAnswer {
    match result {
        ToolCallResult::Done(content) => {
            source.text_answer(AnswerStatus::Result, &TypedValue::from_json(&content).text)
        }
        ToolCallResult::Refused(reason) => {
            source.text_answer(AnswerStatus::Error(ErrorOrigin::Request), &reason)
        }
        ToolCallResult::Unreached(reason) => answer_for_silence(source, &reason),
        ToolCallResult::Failed(reason) => source.text_answer(AnswerStatus::NoAnswer, &reason),
    }
}

/// Fails if the shell could not run the script at all.
fn answer_for_script(source: &AnswerSource, output: &ExecOutput) -> StepResult<RequestAnswer> {
    let stderr = String::from_utf8_lossy(&output.stderr);
    if CANNOT_RUN_CODES.contains(&output.code) {
        return Err(Failure::broken(format!(
            "{} cannot be run: {}",
            source.title,
            shell::without_reports(&stderr).trim()
        )));
    }
    Ok(source.shell_answer(output.code, &String::from_utf8_lossy(&output.stdout), &stderr))
}
