//! The general steps: a request goes to an addressee, perhaps several times, and one check judges
//! the answers.

mod addressee;
mod answer;
mod body;
mod boundary;
mod buffer_limits;
mod check;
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
mod part;
pub(super) mod placeholders;
mod question;
mod readings;
mod redis;
pub(crate) mod saw;
mod search;
mod send;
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
    manifest::{ObjectKey, Place},
    plan::spec::declare,
    scenario::{
        protocol::{Answered, Hidden},
        steps::{
            Failure, Step, World,
            application::workloads,
            backup::SlowSnapshots,
            client_pods::client_in,
            faults::watch,
            own::{RustStep, command},
            stage::{
                jobs, names,
                services::{services, targets},
            },
            words::{Addressee, Check, Comparison, Login, Repetition, Subject, Wait, unescaped},
        },
    },
    survival::traffic::{Client, HttpRequest, McpEndpoint},
};
use answer::{Answer, Kind, Origin};
use cookies::Cookies;
use cucumber::{gherkin, given, when};
use job_commands::JobCommands;
use send::{Action, Call, Leg, Request};
use serde_json::{Value, json};
use std::{sync::Arc, time::Duration};

/// How long a request waits for a connection that is not expected to open: a Service learns of a
/// ready pod with a delay.
const ENDPOINT_DELAY: Duration = Duration::from_secs(3);
/// The most answers of one request that the timeline holds.
const RECORDED: usize = 50;

/// What these steps share within a scenario.
#[derive(Default)]
struct Requests {
    last: Option<Exchange>,
}

/// A request with its answers, in the order in which they were asked for.
#[derive(Clone)]
struct Exchange {
    request: Request,
    answers: Vec<Answer>,
    /// The index of the last step that sent or checked it.
    step: usize,
    /// A step in Rust came next, which hides what is checked. So the request has waited through any
    /// outage.
    was_sent_alone: bool,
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
    login: Login,
    repetition: Repetition,
) -> Step {
    let check = next_check(world);
    let request = RedisRequest::new(&unescaped(&command), to, login, check.as_ref())?;
    if check.is_none() {
        request.require_lasting_effect()?;
    }
    exchange(world, Action::Redis(request), repetition).await
}

/// The answers of the master to one command.
pub(super) async fn ask_master(world: &mut World, command: &str) -> Step<Vec<Answer>> {
    let request = Request {
        action: Action::Redis(RedisRequest::new(command, Addressee::Master, Login::Usual, None)?),
        repetition: Repetition::Times(1),
    };
    let patience = world.stage.default_timeout();
    Box::pin(request.send(world, patience)).await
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
) -> Step {
    form::require_method(&method)?;
    let headers = headers(world, step)?;
    let Behind { client, url, workloads, place } = connect(world, &service, &path).await?;
    let origin = Origin { title: format!("{method} {url}"), place: Some(place), kind: Kind::Other };
    let request =
        HttpRequest { method, url, headers, body: body(step).into(), ..HttpRequest::default() };
    let call = Call::Http(client, request, Cookies::of(world));
    exchange(world, Action::Fixed(Box::new(Leg { origin, call }), workloads), repetition).await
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
) -> Step {
    let arguments = serde_json::from_str(if body(step).is_empty() { "{}" } else { body(step) })
        .map(Value::Object);
    let arguments = arguments.map_err(|error| {
        Failure::broken(format!("the arguments of {name} are not a JSON object: {error}"))
    })?;
    let headers = headers(world, step)?.into_iter().collect();
    let Behind { client, url, workloads, place } = connect(world, &service, &path).await?;
    let origin = Origin {
        title: format!("the tool {name} at {url}"),
        place: Some(place),
        kind: Kind::Other,
    };
    let call = Call::Tool { client, endpoint: McpEndpoint { url, headers }, name, arguments };
    exchange(world, Action::Fixed(Box::new(Leg { origin, call }), workloads), repetition).await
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
) -> Step {
    exchange(world, Action::Shell { script: unescaped(&command), to }, repetition).await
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
) -> Step {
    world.stage.trust().admit_script(&step.value).map_err(Failure::skipped)?;
    let script = unescaped(&command);
    let origin =
        Origin { title: format!("`{script}`"), place: None, kind: Kind::Script(script.clone()) };
    let call = Call::Local(Box::new(
        Box::pin(command::local_command(world, &shell::prelude(&script), &script)).await?,
    ));
    exchange(world, Action::Fixed(Box::new(Leg { origin, call }), Vec::new()), repetition).await
}

declare!(a_job_is_run: SendsRequest, RunsJob, Names(1, "Job"));
/// Starts a new Job from it and waits for the end. The log is the answer, and the exit code the
/// status. A Compose service works too.
#[given(expr = "the Job {string} is run{repetition}")]
#[when(expr = "the Job {string} is run{repetition}")]
#[given(expr = "the CronJob {string} is run{repetition}")]
#[when(expr = "the CronJob {string} is run{repetition}")]
async fn a_job_is_run(world: &mut World, name: String, repetition: Repetition) -> Step {
    let job = Box::pin(jobs::prepare(world, &name)).await?;
    let commands = Box::pin(JobCommands::watch(world, &job.key)).await?;
    let origin =
        Origin { title: job.key.to_string(), place: Some(job.place.clone()), kind: Kind::Other };
    exchange(
        world,
        Action::Fixed(Box::new(Leg { origin, call: Call::Job(Box::new(job)) }), Vec::new()),
        repetition,
    )
    .await?;
    let answers = world
        .state
        .get::<Requests>()
        .last
        .as_ref()
        .map(|last| last.answers.clone())
        .unwrap_or_default();
    logged_errors::state_errors(world, &answers);
    match commands {
        Some(commands) if answers.iter().all(logged_errors::is_clean) => {
            Box::pin(commands.qualify_success(world)).await
        }
        _ => Ok(()),
    }
}

/// Sends the request and keeps its answers for the checks that follow.
async fn exchange(world: &mut World, action: Action, repetition: Repetition) -> Step {
    let next = world.stage.case.scenario.steps.get(world.step + 1);
    let was_sent_alone = next.is_some_and(|step| RustStep::of(step).is_some());
    let next = next_check(world);
    let patience = patience(world, next.as_ref());
    if !matches!(action, Action::Redis(_)) {
        forget_last_write(world);
    }
    let is_operation = disruption::is_operation(world, &action, next.as_ref());
    if is_operation {
        Box::pin(watch::prepare_operation(world)).await?;
    }
    let text = world
        .stage
        .case
        .scenario
        .steps
        .get(world.step)
        .map(|step| step.value.clone())
        .unwrap_or_default();
    let slow_snapshots = Box::pin(SlowSnapshots::before(world, &text)).await?;
    let request = Request { action, repetition };
    // If this one fails, the team's code must not get the answers to an earlier one.
    world.state.get_mut::<Requests>().last = None;
    let exchange = Exchange {
        answers: Box::pin(request.send(world, patience)).await?,
        request,
        step: world.step,
        was_sent_alone,
    };
    exchange.record(world);
    slow_snapshots.end(world).await?;
    // A write that failed unchecked would look like lost data later.
    if next.is_none() {
        exchange.require_answers()?;
        for failed in exchange.answers.iter().filter(|answer| !answer.status.is_success()) {
            if !is_operation || !Box::pin(disruption::has_ended_redis(world, failed)).await? {
                return Err(cookies::explain(
                    world,
                    message::unexpected_error(failed, world.evidence().redactor()),
                ));
            }
        }
        if let Some(error) = exchange.answers.iter().find_map(|answer| answer.hidden_error.clone())
        {
            return Err(Failure::broken(error));
        }
    }
    world.state.get_mut::<Requests>().last = Some(exchange);
    Ok(())
}

/// The next step, if it checks answers.
fn next_check(world: &World) -> Option<Check> {
    let next = world.stage.case.scenario.steps.get(world.step + 1)?;
    Check::of_step(&next.value).filter(|check| matches!(check.subject, Subject::Answers(_)))
}

/// How long a request waits for a connection. A check with a time must not have an outage hidden
/// from it.
fn patience(world: &World, check: Option<&Check>) -> Duration {
    match check {
        Some(Check { wait: Wait::Within(_), .. }) => Duration::ZERO,
        Some(Check { comparison: Comparison::NoAnswer, .. }) => ENDPOINT_DELAY,
        Some(Check { wait: Wait::For(_), .. }) if world.fault.began().is_some() => Duration::ZERO,
        _ => world.stage.default_timeout(),
    }
}

impl Exchange {
    fn require_answers(&self) -> Step {
        match (&self.request.repetition, self.answers.is_empty()) {
            (_, false) => Ok(()),
            (Repetition::EachKey(pattern), true) => Err(Failure::broken(format!(
                "no key matches \"{pattern}\"; let an earlier step write such keys, or correct \
                 the pattern"
            ))),
            (_, true) => Err(Failure::broken("the request went to no one")),
        }
    }

    fn record(&self, world: &World) {
        let evidence = world.evidence();
        for answer in self.answers.iter().take(RECORDED) {
            evidence.timeline("answer", json!({ "text": answer.describe(evidence.redactor()) }));
        }
        let text = match &self.answers[..] {
            [only] => only.text.clone(),
            several => several
                .iter()
                .map(|answer| format!("{}:\n{}\n", answer.head(), answer.text))
                .collect::<Vec<_>>()
                .join("\n"),
        };
        evidence.file("answer.txt", text);
    }
}

/// The text below a step. The parser keeps the rest of the opening line, such as the `json` of
/// `"""json`.
fn body(step: &gherkin::Step) -> &str {
    let text = step.docstring.as_deref().unwrap_or_default();
    text.split_once('\n').map_or(text, |(_, below)| below).trim()
}

/// The headers in the table below a step. Learns the passwords in them and in the body.
fn headers(world: &World, step: &gherkin::Step) -> Step<Vec<(String, String)>> {
    world.evidence().secrets_of(&json!(body(step)));
    let rows = step.table.iter().flat_map(|table| &table.rows);
    rows.map(|row| {
        let [name, value] = &row[..] else {
            return Err(Failure::broken(
                "each row of the table needs two cells: a header and its value",
            ));
        };
        world.evidence().secrets_of_header(name, value);
        Ok((name.clone(), value.clone()))
    })
    .collect()
}

/// The answers to the last request, for the team's own code.
pub(super) fn last_answers(world: &World) -> Step<Vec<Answered>> {
    let last = world.state.get::<Requests>().last.as_ref().filter(|last| !last.answers.is_empty());
    let last = last.ok_or_else(|| Failure::broken("there is no answer: send a request first"))?;
    let redactor = world.evidence().redactor();
    let mut all = Vec::new();
    for answer in &last.answers {
        all.push(Answered {
            text: Hidden(answer.text.clone()),
            json: Hidden(answer.reply.as_ref().map(|(_, json)| json.clone())),
            status: answer.status.code(),
            is_success: answer.status.is_success(),
            shown: redactor.text(&answer.describe(redactor)),
        });
    }
    Ok(all)
}

/// The way to a path of a Service.
struct Behind {
    client: Arc<Client>,
    url: String,
    workloads: Vec<ObjectKey>,
    place: Place,
}

/// Starts the workloads behind a Service, and a client pod in its namespace.
async fn connect(world: &mut World, name: &str, path: &str) -> Step<Behind> {
    form::require_path(path)?;
    let set = world.stage.set()?;
    let (service, mut port) = names::service(&set, name)?;
    let key = service.key();
    let mut behind: Vec<_> = set
        .workloads()
        .filter(|workload| {
            workload.lasts() && services(&set, workload).any(|other| other.key() == key)
        })
        .collect();
    // The idle half of a blue-green pair stays idle.
    if behind.iter().any(|workload| workload.replicas() != Some(0)) {
        behind.retain(|workload| workload.replicas() != Some(0));
    }
    let first = behind.first().ok_or_else(|| {
        Failure::broken(format!("{key} selects no workload of the manifests ({})", service.place))
    })?;
    // The name of a headless Service leads straight to the pods.
    if service.json["spec"]["clusterIP"] == "None" {
        port = targets(&[service], first, port).first().copied().unwrap_or(port);
    }
    for workload in &behind {
        workloads::start(world, workload).await?;
    }
    let client = client_in(world, &key.namespace).await?;
    let (workloads, place) =
        (behind.iter().map(|workload| workload.object.key()).collect(), first.object.place.clone());
    Ok(Behind { client, url: format!("http://{}:{port}{path}", key.name), workloads, place })
}
