//! The general steps: a request goes to an addressee, perhaps several times, and one check judges
//! the answers.
//!
//! For example, `When "GET a" is sent to the master` is a request, and `the master` is its
//! addressee. `Then the answer is "1"` is a check.
//!
//! This file has the steps that send a request: a Redis command, an HTTP request, a call of an MCP
//! tool, a shell command or a Job. The answers are stored as an `Exchange`, which the `Then` steps
//! in `check.rs` compare.

mod addressee;
mod answer;
mod body;
mod boundary;
mod buffer_limits;
mod check;
pub(crate) mod check_summary;
mod compare;
mod cookies;
mod correction;
pub(crate) mod counterexample;
mod disruption;
mod field;
pub(crate) mod form;
mod interpretation;
mod job_commands;
mod judge;
mod keep;
mod keys;
mod lines;
mod logged_errors;
mod message;
mod object;
pub(super) mod old_log;
mod part;
pub(super) mod placeholders;
mod question;
mod readings;
mod redis;
mod search;
mod send;
mod series;
mod shell;
mod spelling;
mod stand_in;
mod title;
mod truth;
mod typed;
mod unused_status;
mod wrong_values;

use self::redis::{RedisRequest, forget_last_write};
use crate::{
    protocol::{Hidden, RecordedAnswer},
    steps::{
        Failure, StepResult, World,
        application::workloads,
        backup::SlowSnapshots,
        client_pods::client_in,
        faults::watch,
        own::{RustStep, command},
        stage::{
            assumed, jobs, names,
            services::{container_ports_behind, services},
        },
        words::{
            Addressee, CheckComparison, CheckSubject, LoginOverride, Repetition, StepCheck, Wait,
            unescaped,
        },
    },
};
use answer::{AnswerKind, AnswerSource, RequestAnswer};
use cookies::Cookies;
use cucumber::{gherkin, given, when};
use job_commands::JobCommands;
use redis_conformance_manifest::{ManifestSet, ObjectKey, Place, Workload};
use redis_conformance_plan::spec::declare;
use redis_conformance_traffic::{Client, HttpRequest, McpEndpoint};
use send::{RequestAction, RequestCall, StepRequest};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

/// How long a request waits for a connection if the next step says that the answer
/// `does not arrive`. A Service learns of a ready pod with a delay, so without any wait that check
/// could pass by accident.
const ENDPOINT_DELAY: Duration = Duration::from_secs(3);
/// The maximum number of answers to one request that are written to the timeline.
const MAX_RECORDED_ANSWERS: usize = 50;

/// The state that the request and check steps of one scenario share: the last request with its
/// answers.
#[derive(Default)]
struct RequestState {
    last: Option<Exchange>,
}

/// A request with its answers, in the order in which they were asked for.
#[derive(Clone)]
struct Exchange {
    request: StepRequest,
    answers: Vec<RequestAnswer>,
    /// The index of the last step that sent or checked the request.
    step: usize,
    /// Whether the next step is one that the user wrote in Rust. The request cannot see which
    /// checks that step will run, so it has waited for a connection as usual. A check that must see
    /// an outage, such as one with `within`, cannot use these answers.
    precedes_rust_step: bool,
}

declare!(a_command_is_sent: SendsRequest, SendsRedisCommand);
/// Sends a Redis command, each time on a new connection. With `for each key`, the key replaces
/// `$KEY` in the command.
#[given(expr = "{string} is sent to {addressee}{login}{repetition}")]
#[when(expr = "{string} is sent to {addressee}{login}{repetition}")]
async fn a_command_is_sent(
    world: &mut World,
    command: String,
    to: Addressee,
    login: LoginOverride,
    repetition: Repetition,
) -> StepResult {
    let check = next_check(world);
    let request = RedisRequest::new(&unescaped(&command), to, login, check.as_ref())?;
    // If no step checks the answer, the command is sent only for its effect.
    if check.is_none() {
        request.require_lasting_effect()?;
    }
    world.stage.case.subject.shown_use.record_command(&command);
    exchange(world, RequestAction::Redis(request), repetition).await
}

/// Sends one command to the master and returns the answers.
pub(super) async fn ask_master(world: &mut World, command: &str) -> StepResult<Vec<RequestAnswer>> {
    let redis_request = RedisRequest::new(command, Addressee::Master, LoginOverride::Usual, None)?;
    let request = StepRequest {
        action: RequestAction::Redis(redis_request),
        repetition: Repetition::Times(1),
    };
    let timeout = world.stage.default_timeout();
    Box::pin(request.send(world, timeout)).await
}

declare!(a_request_is_sent: SendsRequest, SendsHttpRequest, NeedsApplications, Names(3, "Service"));
/// Sends an HTTP request with this method and path. A text below the step is the body, and a table
/// has headers.
#[given(expr = "{word} {string} is sent to the Service {string}{repetition}")]
#[when(expr = "{word} {string} is sent to the Service {string}{repetition}")]
async fn a_request_is_sent(
    world: &mut World,
    step: &gherkin::Step,
    method: String,
    path: String,
    service: String,
    repetition: Repetition,
) -> StepResult {
    form::require_method(&method)?;
    let headers = read_headers_and_register_secrets(world, step)?;
    let ServiceRoute { client, url, workloads, place, .. } =
        prepare_route(world, &service, &path).await?;

    let source = AnswerSource {
        title: format!("{method} {url}"),
        place: Some(place),
        kind: AnswerKind::Other,
    };
    let request =
        HttpRequest { method, url, headers, body: body(step).into(), ..HttpRequest::default() };
    let call = RequestCall::Http(client, request, Cookies::for_scenario(world));
    exchange(world, RequestAction::prepared(source, call, workloads), repetition).await
}

declare!(a_tool_is_called: SendsRequest, NeedsApplications, Names(3, "Service"));
/// Calls a tool of the MCP server at this path. A text below the step has the arguments as JSON,
/// and a table has headers.
#[given(expr = "the tool {string} is called at {string} of the Service {string}{repetition}")]
#[when(expr = "the tool {string} is called at {string} of the Service {string}{repetition}")]
async fn a_tool_is_called(
    world: &mut World,
    step: &gherkin::Step,
    name: String,
    path: String,
    service: String,
    repetition: Repetition,
) -> StepResult {
    let arguments = tool_arguments(&name, body(step))?;
    let headers = read_headers_and_register_secrets(world, step)?.into_iter().collect();
    let ServiceRoute { client, url, workloads, place, .. } =
        prepare_route(world, &service, &path).await?;

    let source = AnswerSource {
        title: format!("the tool {name} at {url}"),
        place: Some(place),
        kind: AnswerKind::Other,
    };
    let call =
        RequestCall::Tool { client, endpoint: McpEndpoint { url, headers }, name, arguments };
    exchange(world, RequestAction::prepared(source, call, workloads), repetition).await
}

/// Parses the text below a step that calls the tool with this name.
fn tool_arguments(name: &str, text: &str) -> StepResult<Value> {
    let json = if text.is_empty() { "{}" } else { text };
    serde_json::from_str(json).map(Value::Object).map_err(|error| {
        Failure::broken(format!("the arguments of {name} are not a JSON object: {error}"))
    })
}

declare!(a_command_is_run: SendsRequest);
/// Runs a command with `sh -c` in each container of Redis that is meant, or in the first pod of a
/// workload. Its output is the answer.
#[given(expr = "the command {string} is run in {addressee}{repetition}")]
#[when(expr = "the command {string} is run in {addressee}{repetition}")]
async fn a_command_is_run(
    world: &mut World,
    command: String,
    to: Addressee,
    repetition: Repetition,
) -> StepResult {
    exchange(world, RequestAction::Shell { script: unescaped(&command), to }, repetition).await
}

declare!(a_command_is_run_here: SendsRequest, MayAddPods, RunsLocalCommand);
/// Runs a command with bash in the repository's root. `REDIS_URL` leads to the master, and the
/// output is the answer.
#[given(expr = "the command {string} is run on this machine{repetition}")]
#[when(expr = "the command {string} is run on this machine{repetition}")]
async fn a_command_is_run_here(
    world: &mut World,
    step: &gherkin::Step,
    command: String,
    repetition: Repetition,
) -> StepResult {
    // The step is skipped if this run is not allowed to run scripts outside a pod.
    world.stage.trust().check_script(&step.value).map_err(Failure::skipped)?;

    let script = unescaped(&command);
    let source = AnswerSource {
        title: format!("`{script}`"),
        place: None,
        kind: AnswerKind::Script(script.clone()),
    };
    // The prelude is shell code that watches each call of `redis-cli` in the script for errors.
    let prelude = shell::prelude(&script);
    let local_command = Box::pin(command::prepare_local_command(world, &prelude, &script)).await?;
    let call = RequestCall::Local(Box::new(local_command));
    exchange(world, RequestAction::prepared(source, call, Vec::new()), repetition).await
}

declare!(a_job_is_run: SendsRequest, RunsJob, Names(1, "Job"));
/// Starts a new Job from it and waits for the end. The log is the answer, and the exit code the
/// status. A Compose service works too.
#[given(expr = "the Job {string} is run{repetition}")]
#[when(expr = "the Job {string} is run{repetition}")]
#[given(expr = "the CronJob {string} is run{repetition}")]
#[when(expr = "the CronJob {string} is run{repetition}")]
async fn a_job_is_run(world: &mut World, name: String, repetition: Repetition) -> StepResult {
    let job = Box::pin(jobs::prepare(world, &name)).await?;
    assumed::record_own_commands(&mut world.stage);
    // Start to watch before the Job runs, to learn later which Redis commands it has sent.
    let redis_commands = Box::pin(JobCommands::watch(world, &job.key)).await?;

    let source = AnswerSource {
        title: job.key.to_string(),
        place: Some(job.place.clone()),
        kind: AnswerKind::Other,
    };
    let call = RequestCall::Job(Box::new(job));
    exchange(world, RequestAction::prepared(source, call, Vec::new()), repetition).await?;

    // A Job can exit with 0 although it has done nothing useful. So the report gets a caveat if the
    // Job logged an error, or else if Redis refused its commands or ran none of them.
    let answers = match &world.state.get::<RequestState>().last {
        Some(last) => last.answers.clone(),
        None => Vec::new(),
    };
    logged_errors::add_error_caveats(world, &answers);
    if let Some(redis_commands) = redis_commands
        && answers.iter().all(logged_errors::is_clean)
    {
        Box::pin(redis_commands.add_caveat_about_commands(world)).await?;
    }
    Ok(())
}

/// Sends the request and stores its answers for the checks that follow.
async fn exchange(world: &mut World, action: RequestAction, repetition: Repetition) -> StepResult {
    let next_step = world.stage.case.scenario.steps.get(world.step_index + 1);
    let is_next_step_rust = next_step.is_some_and(|step| RustStep::find(step).is_some());
    let check = next_check(world);
    let timeout = timeout_for_connection(world, check.as_ref());

    // Any other request may write to Redis on a connection of its own, so a later `WAIT` can no
    // longer refer to the last write.
    if !matches!(action, RequestAction::Redis(_)) {
        forget_last_write(world);
    }

    // An operation is a request that is sent for its effect, such as `SHUTDOWN`. Later checks need
    // a record of the state before it.
    let is_operation = disruption::is_operation(world, &action, check.as_ref());
    if is_operation {
        Box::pin(watch::prepare_operation(world)).await?;
    }
    // If this step makes a backup, the snapshots of Redis are slowed down while it runs. Otherwise
    // a backup that does not wait for its `BGSAVE` would be complete by luck.
    let current_step = world.stage.case.scenario.steps.get(world.step_index);
    let step_text = current_step.map_or_default(|step| step.value.clone());
    let slow_snapshots = Box::pin(SlowSnapshots::start_if_backup(world, &step_text)).await?;

    // If this request fails, the user's code must not get the answers to an earlier one.
    world.state.get_mut::<RequestState>().last = None;
    let request = StepRequest { action, repetition };
    let answers = Box::pin(request.send(world, timeout)).await?;
    let exchange = Exchange {
        request,
        answers,
        step: world.step_index,
        precedes_rust_step: is_next_step_rust,
    };
    exchange.record(world);
    slow_snapshots.end(world).await?;

    // If no step checks the answers, they must all be successes. A `SET` that failed unnoticed
    // would look like lost data later.
    if check.is_none() {
        exchange.require_answers()?;
        require_no_errors(world, &exchange.answers, is_operation).await?;
    }
    world.state.get_mut::<RequestState>().last = Some(exchange);
    Ok(())
}

/// Fails if an answer is an error, or if a shell command hides one, for example in a pipeline.
///
/// `is_operation` marks a request that is sent for its effect, such as `SHUTDOWN`. That may go
/// without an answer if it has ended Redis.
async fn require_no_errors(
    world: &mut World,
    answers: &[RequestAnswer],
    is_operation: bool,
) -> StepResult {
    for failed in answers.iter().filter(|answer| !answer.status.is_success()) {
        if is_operation && Box::pin(disruption::has_ended_redis(world, failed)).await? {
            continue;
        }
        let failure = message::unexpected_error(failed, world.evidence().redactor());
        return Err(cookies::downgrade_failure(world, failure));
    }

    match answers.iter().find_map(|answer| answer.hidden_error.clone()) {
        Some(error) => Err(Failure::broken(error)),
        None => Ok(()),
    }
}

/// Returns the check of the next step, if that step checks answers.
fn next_check(world: &World) -> Option<StepCheck> {
    let next_step = world.stage.case.scenario.steps.get(world.step_index + 1)?;
    StepCheck::from_step_text(&next_step.value)
        .filter(|check| matches!(check.subject, CheckSubject::Answers(_)))
}

/// Returns how long a request waits for a connection.
///
/// Waiting would hide an outage from a check that measures time. So the request does not wait
/// before a check with a time limit (`within 5 seconds`). After a fault, it does not wait before a
/// check that must hold for a while (`for 5 seconds`) either.
fn timeout_for_connection(world: &World, check: Option<&StepCheck>) -> Duration {
    match check {
        Some(StepCheck { wait: Wait::Within(_), .. }) => Duration::ZERO,
        Some(StepCheck { comparison: CheckComparison::NoAnswer, .. }) => ENDPOINT_DELAY,
        Some(StepCheck { wait: Wait::For(_), .. })
            if world.fault_timeline.last_fault_or_healing().is_some() =>
        {
            Duration::ZERO
        }
        _ => world.stage.default_timeout(),
    }
}

impl Exchange {
    fn require_answers(&self) -> StepResult {
        if !self.answers.is_empty() {
            return Ok(());
        }
        match &self.request.repetition {
            Repetition::EachKey(pattern) => Err(Failure::broken(format!(
                "no key matches \"{pattern}\"; let an earlier step write such keys, or correct \
                 the pattern"
            ))),
            _ => Err(Failure::broken("the request went to no one")),
        }
    }

    /// Writes the answers to the scenario's evidence: to the timeline and to `answer.txt`.
    fn record(&self, world: &World) {
        let evidence = world.evidence();
        for answer in self.answers.iter().take(MAX_RECORDED_ANSWERS) {
            evidence.timeline("answer", json!({ "text": answer.describe(evidence.redactor()) }));
        }

        let text = match &self.answers[..] {
            [only] => only.text.clone(),
            several => several
                .iter()
                .map(|answer| format!("{}:\n{}\n", answer.headline(), answer.text))
                .collect::<Vec<_>>()
                .join("\n"),
        };
        evidence.file("answer.txt", text);
    }
}

/// Returns the doc string below a step. The parser keeps the rest of the opening line, such as the
/// `json` of `"""json`, so the first line is dropped.
fn body(step: &gherkin::Step) -> &str {
    let text = step.docstring.as_deref().unwrap_or_default();
    text.split_once('\n').map_or(text, |(_, below)| below).trim()
}

/// Returns the headers in the table below a step. Registers the passwords in the headers and in
/// the body, so that they are redacted.
fn read_headers_and_register_secrets(
    world: &World,
    step: &gherkin::Step,
) -> StepResult<Vec<(String, String)>> {
    let evidence = world.evidence();
    evidence.secrets_of(&json!(body(step)));

    let mut headers = Vec::new();
    for row in step.table.iter().flat_map(|table| &table.rows) {
        let [name, value] = &row[..] else {
            return Err(Failure::broken(
                "each row of the table needs two cells: a header and its value",
            ));
        };
        evidence.secrets_of_header(name, value);
        headers.push((name.clone(), value.clone()));
    }
    Ok(headers)
}

/// Returns the answers to the last request, for the user's own Rust code.
pub(super) fn last_answers(world: &World) -> StepResult<Vec<RecordedAnswer>> {
    let last = match &world.state.get::<RequestState>().last {
        Some(last) if !last.answers.is_empty() => last,
        _ => return Err(Failure::broken("there is no answer: send a request first")),
    };

    let redactor = world.evidence().redactor();
    let mut answers = Vec::new();
    for answer in &last.answers {
        answers.push(RecordedAnswer {
            text: Hidden(answer.text.clone()),
            json: Hidden(answer.reply.as_ref().map(|(_, json)| json.clone())),
            status: answer.status.code(),
            is_success: answer.status.is_success(),
            shown: redactor.message(&answer.describe(redactor)),
        });
    }
    Ok(answers)
}

/// Everything that is needed to send a request to a path of a Service.
struct ServiceRoute {
    /// A client pod in the namespace of the Service.
    client: Arc<Client>,
    namespace: String,
    url: String,
    /// The workloads behind the Service.
    workloads: Vec<ObjectKey>,
    /// The location of the first of these workloads in the manifests.
    place: Place,
}

/// Starts the workloads behind a Service, and a client pod in its namespace.
async fn prepare_route(
    world: &mut World,
    service_name: &str,
    path: &str,
) -> StepResult<ServiceRoute> {
    form::require_path(path)?;
    let manifests = world.stage.set()?;
    let (service, service_port) = names::service(&manifests, service_name)?;
    let key = service.key();

    let backends = workloads_behind(&manifests, &key);
    let first_backend = backends.first().ok_or_else(|| {
        Failure::broken(format!("{key} selects no workload of the manifests ({})", service.place))
    })?;
    // The name of a headless Service leads straight to the pods. Nothing translates the port, so
    // the request must use the container's own.
    let is_headless = service.json["spec"]["clusterIP"] == "None";
    let port = if is_headless {
        let container_ports = container_ports_behind(&[service], first_backend, service_port);
        container_ports.first().copied().unwrap_or(service_port)
    } else {
        service_port
    };

    for workload in &backends {
        workloads::ensure_started(world, workload).await?;
    }
    let client = client_in(world, &key.namespace).await?;
    Ok(ServiceRoute {
        client,
        namespace: key.namespace.clone(),
        url: format!("http://{}:{port}{path}", key.name),
        workloads: backends.iter().map(|workload| workload.object.key()).collect(),
        place: first_backend.object.place.clone(),
    })
}

/// Returns the long-running workloads that a Service selects.
fn workloads_behind<'set>(set: &'set ManifestSet, service: &ObjectKey) -> Vec<Workload<'set>> {
    let mut backends = Vec::new();
    for workload in set.workloads() {
        if workload.lasts() && services(set, &workload).any(|selecting| selecting.key() == *service)
        {
            backends.push(workload);
        }
    }

    // The caller starts each workload that is returned. One with 0 replicas, such as the idle half
    // of a blue-green pair, must stay idle if another one can answer.
    if backends.iter().any(|workload| workload.replicas() != Some(0)) {
        backends.retain(|workload| workload.replicas() != Some(0));
    }
    backends
}
