//! Sends HTTP requests, calls MCP tools and runs commands, and keeps the last answer.

use super::workloads;
use crate::{
    base::wait::{Look, Until},
    manifest::{ObjectKey, Place},
    scenario::steps::{
        Failure, Step, World,
        data::Data,
        stage::{
            admission::admit_clients,
            live::container_in,
            names,
            services::{services, targets},
        },
    },
    survival::traffic::{Called, Client, HttpRequest, McpEndpoint, was_not_sent},
    targets::{ContainerRef, Target},
};
use cucumber::{
    gherkin::{self, LineCol, StepType},
    given, when,
};
use serde_json::{Value, json};
use std::sync::Arc;

/// Characters of an answer that a message shows.
const SHOWN: usize = 400;

#[derive(Clone, Debug)]
pub(super) enum Request {
    Http(Arc<Client>, HttpRequest),
    Tool { client: Arc<Client>, endpoint: McpEndpoint, name: String, arguments: Value },
    Command(ContainerRef, String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Http(u16),
    Exit(i32),
    ToolResult,
    ToolError,
    NoAnswer,
}

#[derive(Clone, Debug)]
pub(super) struct Answer {
    pub(super) status: Status,
    pub(super) text: String,
}

/// A request with its answer.
#[derive(Clone, Debug)]
pub(super) struct Exchange {
    pub(super) request: Request,
    pub(super) answer: Answer,
    /// Whether a step has said that the answer is an error.
    pub(super) error_expected: bool,
    /// Where the step that sent it is in its feature.
    pub(super) position: LineCol,
    /// Where the Service or the workload is in the manifests.
    place: Place,
}

/// Sends an HTTP request with this method and path. A text below the step is the body, and a table has headers.
#[given(expr = "{word} {string} is sent to the Service {string}")]
#[when(expr = "{word} {string} is sent to the Service {string}")]
async fn a_request_is_sent(world: &mut World, step: &gherkin::Step, method: String, path: String, service: String) -> Step {
    if !method.bytes().all(|letter| letter.is_ascii_uppercase()) {
        return Err(Failure::broken(format!("{method} is not an HTTP method; write it in capitals, such as GET")));
    }
    let headers = headers(world, step)?;
    let (client, url, receiver) = connect(world, &service, &path).await?;
    let request = HttpRequest { method, url, headers, body: body(step).into(), ..HttpRequest::default() };
    exchange(world, step, Request::Http(client, request), receiver).await
}

/// Calls a tool of the MCP server at this path. A text below the step has the arguments as JSON, and a table has headers.
#[given(expr = "the tool {string} is called at {string} of the Service {string}")]
#[when(expr = "the tool {string} is called at {string} of the Service {string}")]
async fn a_tool_is_called(world: &mut World, step: &gherkin::Step, name: String, path: String, service: String) -> Step {
    let arguments = serde_json::from_str(if body(step).is_empty() { "{}" } else { body(step) }).map(Value::Object);
    let arguments = arguments.map_err(|error| Failure::broken(format!("the arguments of {name} are not a JSON object: {error}")))?;
    let headers = headers(world, step)?.into_iter().collect();
    let (client, url, receiver) = connect(world, &service, &path).await?;
    exchange(world, step, Request::Tool { client, endpoint: McpEndpoint { url, headers }, name, arguments }, receiver).await
}

/// Runs a command with `sh -c` in the first pod of the workload. Its output is the answer.
#[given(expr = "the command {string} is run in the workload {string}")]
#[when(expr = "the command {string} is run in the workload {string}")]
async fn a_command_is_run(world: &mut World, step: &gherkin::Step, command: String, name: String) -> Step {
    let set = world.stage.set()?;
    let (workload, container) = names::workload(&set, &name)?;
    let pods = workloads::running(world, &workload).await?;
    let receiver = Receiver { workloads: vec![workload.object.key()], place: workload.object.place.clone() };
    exchange(world, step, Request::Command(container_in(&pods[0], container), unescaped(&command)), receiver).await
}

/// A `{string}` of a step, in which `\"` is a quote.
pub(super) fn unescaped(text: &str) -> String {
    text.replace("\\\"", "\"")
}

/// The text below a step. The parser keeps the rest of the opening line, such as the `json` of `"""json`.
fn body(step: &gherkin::Step) -> &str {
    let text = step.docstring.as_deref().unwrap_or_default();
    text.split_once('\n').map_or(text, |(_, below)| below).trim()
}

/// The headers in the table below a step. Learns the passwords in them and in the body.
fn headers(world: &World, step: &gherkin::Step) -> Step<Vec<(String, String)>> {
    world.evidence().secrets_of(&json!(body(step)));
    let rows = step.table.iter().flat_map(|table| &table.rows);
    rows.map(|row| {
        let [name, value] = &row[..] else { return Err(Failure::broken("each row of the table needs two cells: a header and its value")) };
        world.evidence().secrets_of_header(name, value);
        Ok((name.clone(), value.clone()))
    })
    .collect()
}

/// What a request goes to.
struct Receiver {
    workloads: Vec<ObjectKey>,
    place: Place,
}

/// Starts the workloads behind a Service, and a client pod in its namespace. Returns the client and the URL.
async fn connect(world: &mut World, name: &str, path: &str) -> Step<(Arc<Client>, String, Receiver)> {
    if !path.starts_with('/') || path.contains(char::is_whitespace) {
        return Err(Failure::broken(format!("{path:?} is not a path: begin with / and write a space as %20")));
    }
    let set = world.stage.set()?;
    let (service, mut port) = names::service(&set, name)?;
    let key = service.key();
    let mut behind: Vec<_> =
        set.workloads().filter(|workload| workload.lasts() && services(&set, workload).any(|other| other.key() == key)).collect();
    // The idle half of a blue-green pair stays idle.
    if behind.iter().any(|workload| workload.replicas() != Some(0)) {
        behind.retain(|workload| workload.replicas() != Some(0));
    }
    let first = behind.first().ok_or_else(|| Failure::broken(format!("{key} selects no workload of the manifests ({})", service.place)))?;
    // The name of a headless Service leads straight to the pods.
    if service.json["spec"]["clusterIP"] == "None" {
        port = targets(&[service], first, port).first().copied().unwrap_or(port);
    }
    for workload in &behind {
        workloads::start(world, workload).await?;
    }
    let target = world.stage.target().await?;
    admit_clients(target.as_ref(), &key.namespace).await?;
    let client = Data::client_or_new(world.applications.clients.remove(&key.namespace), target, &key.namespace).await?;
    world.applications.clients.insert(key.namespace, Arc::clone(&client));
    let receiver = Receiver { workloads: behind.iter().map(|workload| workload.object.key()).collect(), place: first.object.place.clone() };
    Ok((client, format!("http://{}:{port}{path}", key.name), receiver))
}

/// Sends a request once, as soon as a connection opens: a Service learns of a ready pod with a delay.
async fn exchange(world: &mut World, step: &gherkin::Step, request: Request, receiver: Receiver) -> Step {
    let target = world.stage.target().await?;
    let answer =
        Until::within(world.stage.default_timeout()).met(format!("an answer to {}", request.title()), || request.send(target.as_ref()));
    let answer = world.stage.while_these_start(&receiver.workloads, answer).await?;
    let exchange = Exchange { request, answer, error_expected: false, position: step.position, place: receiver.place };
    exchange.record(world);
    // A write that failed unchecked would look like lost data later.
    let mut later = world.stage.case.scenario.steps.iter().skip_while(|other| other.position != step.position).skip(1);
    if !later.next().is_some_and(|next| next.ty == StepType::Then && next.value.contains("the answer ")) {
        exchange.require_success(world)?;
    }
    world.applications.last = Some(exchange);
    Ok(())
}

impl Request {
    fn title(&self) -> String {
        match self {
            Self::Http(_, request) => format!("{} {}", request.method, request.url),
            Self::Tool { name, endpoint, .. } => format!("the tool {name} at {}", endpoint.url),
            Self::Command(container, command) => format!("`{command}` in {container}"),
        }
    }

    /// Not ready only if the request was not delivered, so that it is safe to send it again.
    pub(super) async fn send(&self, target: &dyn Target) -> Step<Look<Answer>> {
        let lossy = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let (status, text) = match self {
            Self::Http(client, request) => match client.http(request).await? {
                Ok(answer) => (Status::Http(answer.status), lossy(&answer.body)),
                Err(reason) if was_not_sent(&reason) => return Ok(Look::NotYet(reason)),
                Err(reason) => (Status::NoAnswer, reason),
            },
            Self::Tool { client, endpoint, name, arguments } => match client.call_tool_at(endpoint, name, arguments.clone()).await? {
                Called::Done(Value::String(text)) => (Status::ToolResult, text),
                Called::Done(content) => (Status::ToolResult, content.to_string()),
                Called::Refused(reason) => (Status::ToolError, reason),
                Called::Unreached(reason) if was_not_sent(&reason) => return Ok(Look::NotYet(reason)),
                Called::Unreached(reason) | Called::Failed(reason) => (Status::NoAnswer, reason),
            },
            Self::Command(container, command) => {
                let output = target.exec(container, &["sh", "-c", command], b"").await?;
                match output.code {
                    0 => (Status::Exit(0), lossy(&output.stdout)),
                    126 | 127 => return Err(Failure::broken(format!("{} cannot be run: {}", self.title(), lossy(&output.stderr).trim()))),
                    code => (Status::Exit(code), lossy(&[output.stdout, output.stderr].concat())),
                }
            }
        };
        Ok(Look::Ready(Answer { status, text: text.trim().to_owned() }))
    }
}

impl Status {
    pub(super) fn is_success(self) -> bool {
        matches!(self, Self::Http(200..300) | Self::Exit(0) | Self::ToolResult)
    }
}

impl Exchange {
    /// Fails if the answer is an error that no step expected.
    pub(super) fn require_success(&self, world: &World) -> Step {
        self.require(world, self.answer.status.is_success() || self.error_expected, "a success")
    }

    pub(super) fn require(&self, world: &World, holds: bool, expected: &str) -> Step {
        if holds {
            return Ok(());
        }
        Err(Failure::violated(format!("{}; expected {expected}", self.describe(world))).standing_at([self.place.clone()]))
    }

    pub(super) fn record(&self, world: &World) {
        world.evidence().timeline("answer", json!({ "text": self.describe(world) }));
        world.evidence().file("answer.txt", self.answer.text.clone());
    }

    /// Passwords are taken out first, because the cut could split one.
    pub(super) fn describe(&self, world: &World) -> String {
        let status = match self.answer.status {
            Status::Http(status) => format!("status {status}"),
            Status::Exit(code) => format!("exit code {code}"),
            Status::ToolResult => "a result".into(),
            Status::ToolError => "an error".into(),
            Status::NoAnswer => "no answer".into(),
        };
        let redactor = world.evidence().redactor();
        redactor.learn_from_output(self.answer.text.as_bytes());
        let mut text = redactor.text(&self.answer.text);
        if let Some((cut, _)) = text.char_indices().nth(SHOWN) {
            text.replace_range(cut.., "…");
        }
        format!("{} returned {status}: {}", self.request.title(), if text.is_empty() { "(empty)" } else { &text })
    }
}
