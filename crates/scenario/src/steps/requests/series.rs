//! Steps in which clients keep sending requests to an application, and say how each is read back.
//!
//! In the path, the text, the table and the expected answer, `${n}` is the number of the request.

use super::{
    ServiceRoute,
    answer::{AnswerKind, AnswerSource},
    body,
    cookies::{Cookies, OutgoingRequest},
    form, prepare_route, read_headers_and_register_secrets,
    send::record_requested_workloads,
    tool_arguments,
};
use crate::steps::{
    StepResult, World,
    client_pods::LastingClient,
    traffic::{self, TOOL_CALLS_PER_SECOND},
    words::{Expectation, Rate, unescaped},
};
use cucumber::{gherkin, given};
use futures::FutureExt as _;
use redis_conformance_base::redact::Redactor;
use redis_conformance_plan::spec::declare;
use redis_conformance_survival::run::clients::RequestPlan;
use redis_conformance_traffic::{
    HttpRequest, Limits, McpEndpoint, TrafficError,
    application::{
        NumberedRequest, PendingResponse, Response, ResponseStatus, numbered, request_timeouts,
    },
    was_not_sent,
};
use std::sync::Arc;

const HTTP_REQUESTS_PER_SECOND: u32 = 20;

declare!(clients_keep_sending: NumbersRequests, SendsHttpRequest, RecordsWrites, NeedsApplications, Names(3, "Service"));
/// Sends 20 requests a second until a step checks the outage or the loss. `${n}` counts them. A
/// success is an acknowledged write.
#[given(expr = "clients keep sending {word} {string} to the Service {string}{expectation}{rate}")]
async fn clients_keep_sending(
    world: &mut World,
    step: &gherkin::Step,
    method: String,
    path: String,
    service: String,
    expectation: Expectation,
    rate: Rate,
) -> StepResult {
    let per_second = rate.0.unwrap_or(HTTP_REQUESTS_PER_SECOND);
    let request = Template::new(world, step, Action::http(method)?, &path, expectation)?;
    keep_sending(world, request, service, per_second).await
}

declare!(clients_keep_calling: NumbersRequests, RecordsWrites, NeedsApplications, Names(3, "Service"));
/// The same for a tool of an MCP server, with 10 calls a second.
#[given(
    expr = "clients keep calling the tool {string} at {string} of the Service {string}{expectation}{rate}"
)]
async fn clients_keep_calling(
    world: &mut World,
    step: &gherkin::Step,
    tool: String,
    path: String,
    service: String,
    expectation: Expectation,
    rate: Rate,
) -> StepResult {
    let per_second = rate.0.unwrap_or(TOOL_CALLS_PER_SECOND);
    let request = Template::new(world, step, Action::Tool(tool), &path, expectation)?;
    keep_sending(world, request, service, per_second).await
}

declare!(each_is_read_back: NumbersRequests, ReadsRequestsBack, SendsHttpRequest, RecordsWrites);
/// Says how a check of lost writes finds request `${n}` at the same Service. It is tried now on one
/// write, and on one that was never sent.
#[given(expr = "each is read back by {word} {string}{expectation}")]
async fn each_is_read_back(
    world: &mut World,
    step: &gherkin::Step,
    method: String,
    path: String,
    expectation: Expectation,
) -> StepResult {
    let read = Template::new(world, step, Action::http(method)?, &path, expectation)?;
    read_back_by(world, read).await
}

declare!(each_is_read_back_by_tool: NumbersRequests, ReadsRequestsBack, RecordsWrites);
/// The same with a tool of an MCP server.
#[given(expr = "each is read back by the tool {string} at {string}{expectation}")]
async fn each_is_read_back_by_tool(
    world: &mut World,
    step: &gherkin::Step,
    tool: String,
    path: String,
    expectation: Expectation,
) -> StepResult {
    let read = Template::new(world, step, Action::Tool(tool), &path, expectation)?;
    read_back_by(world, read).await
}

async fn keep_sending(
    world: &mut World,
    template: Template,
    service: String,
    per_second: u32,
) -> StepResult {
    let route = Box::pin(prepare_route(world, &service, &template.path)).await?;
    record_requested_workloads(world, &route.workloads);
    let only_reads =
        matches!(&template.action, Action::Http(method) if method == "GET" || method == "HEAD");
    let plan = RequestPlan {
        service,
        workloads: route.workloads.clone(),
        request: template.sent_by(world, route, request_timeouts(per_second)),
        per_second,
        only_reads,
        timeout: world.stage.default_timeout(),
    };
    Box::pin(traffic::keep_sending(world, plan)).await.map(drop)
}

async fn read_back_by(world: &mut World, template: Template) -> StepResult {
    let client = world.applications_under_traffic().pop().ok_or_else(form::nothing_to_read_back)?;
    let route = Box::pin(prepare_route(world, &client.plan.service, &template.path)).await?;
    let read = template.sent_by(world, route, request_timeouts(HTTP_REQUESTS_PER_SECOND));
    traffic::read_back_by(&client, read).await
}

enum Action {
    /// The method of an HTTP request.
    Http(String),
    /// The name of an MCP tool.
    Tool(String),
}

impl Action {
    fn http(method: String) -> StepResult<Self> {
        form::require_method(&method)?;
        Ok(Self::Http(method))
    }
}

/// A request as its step has it, with `${n}`.
struct Template {
    action: Action,
    path: String,
    headers: Vec<(String, String)>,
    /// The body, or the arguments of the tool.
    text: String,
    expected: Option<String>,
    cookies: Cookies,
    redactor: Redactor,
}

impl Template {
    fn new(
        world: &World,
        step: &gherkin::Step,
        action: Action,
        path: &str,
        expectation: Expectation,
    ) -> StepResult<Self> {
        let text = body(step).to_owned();
        if let Action::Tool(name) = &action {
            tool_arguments(name, &numbered(&text, 1))?;
        }
        Ok(Self {
            action,
            path: unescaped(path),
            headers: read_headers_and_register_secrets(world, step)?,
            text,
            expected: expectation.0,
            cookies: Cookies::for_scenario(world),
            redactor: world.evidence().redactor().clone(),
        })
    }

    fn numbered_headers(&self, number: u64) -> Vec<(String, String)> {
        self.headers.iter().map(|(name, value)| (name.clone(), numbered(value, number))).collect()
    }

    /// Returns the request with this number, and with the cookies that the scenario has by now.
    fn http_request(
        &self,
        method: &str,
        url: String,
        number: u64,
        limits: Limits,
    ) -> OutgoingRequest {
        self.cookies.add_to(&HttpRequest {
            method: method.to_owned(),
            url,
            headers: self.numbered_headers(number),
            body: numbered(&self.text, number).into(),
            limits,
        })
    }

    fn sent_by(self, world: &mut World, route: ServiceRoute, limits: Limits) -> NumberedRequest {
        let title = match &self.action {
            Action::Http(method) => format!("{method} {}", self.path),
            Action::Tool(name) => format!("the tool {name}"),
        };
        let expected = self.expected.clone();
        let redactor = self.redactor.clone();
        let ServiceRoute { client, namespace, url, .. } = route;

        let client = LastingClient::new(world, namespace, client);
        let sender = Arc::new(TemplateSender { template: self, client, url, limits });
        let send =
            move |number: u64| -> PendingResponse { Arc::clone(&sender).send(number).boxed() };
        NumberedRequest { title, expected, send: Arc::new(send), redactor }
    }
}

struct TemplateSender {
    template: Template,
    client: LastingClient,
    url: String,
    limits: Limits,
}

impl TemplateSender {
    async fn send(self: Arc<Self>, number: u64) -> Result<Response, TrafficError> {
        let url = numbered(&self.url, number);
        match &self.template.action {
            Action::Http(method) => {
                self.send_http(self.template.http_request(method, url, number, self.limits)).await
            }
            Action::Tool(name) => {
                let text = numbered(&self.template.text, number);
                let headers = self.template.numbered_headers(number);
                let endpoint = McpEndpoint { url, headers: headers.into_iter().collect() };
                let arguments =
                    tool_arguments(name, &text).map_err(|failure| TrafficError::Agent {
                        doing: format!("call {number}"),
                        reason: failure.to_string(),
                    })?;
                Ok(self.client.current().call_tool_at(&endpoint, name, arguments).await?.into())
            }
        }
    }

    async fn send_http(&self, outgoing: OutgoingRequest) -> Result<Response, TrafficError> {
        let client = self.client.current();
        let answer = match client.http_in_series(&outgoing.request).await? {
            Ok(answer) => answer,
            Err(text) if was_not_sent(&text) => {
                return Ok(Response { status: ResponseStatus::NotSent, text });
            }
            Err(text) => return Ok(Response { status: ResponseStatus::NoAnswer, text }),
        };
        self.template.cookies.store(outgoing, &answer);

        let status = ResponseStatus::Http(answer.status);
        let source = AnswerSource { title: String::new(), place: None, kind: AnswerKind::Other };
        let decoded = body::to_answer(&source, answer);
        Ok(Response { status, text: decoded.incomplete_reason.unwrap_or(decoded.text) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_traffic::HttpAnswer;

    #[test]
    fn each_request_has_its_number_and_the_latest_cookie() {
        let cookies = Cookies::default();
        cookies.start_sending();
        let template = Template {
            action: Action::Http("PUT".into()),
            path: "/orders".into(),
            headers: vec![("Order".into(), "${n}".into())],
            text: String::new(),
            expected: None,
            cookies: cookies.clone(),
            redactor: Redactor::default(),
        };
        let request = |number: u64| {
            template.http_request(
                "PUT",
                "http://shop:80/orders".into(),
                number,
                request_timeouts(1),
            )
        };

        for number in [1, 2] {
            let headers = vec![("set-cookie".into(), format!("id={number}"))];
            cookies.store(request(number), &HttpAnswer { status: 201, headers, body: Vec::new() });
        }
        let expected = [("Order", "3"), ("Cookie", "id=2")];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(request(3).request.headers, expected);
    }
}
