//! Writes through an application, by HTTP requests or calls of an MCP tool, and reads them back.
//!
//! The caller says how the request with a given number is sent. Each one becomes a write of an
//! ordinary ledger, so outages and losses are found as for a client of Redis.

mod reading;
mod sending;

use crate::{ToolCallResult, TrafficError};
use futures::future::BoxFuture;
pub use reading::{Missing, ReadBack, ReadBackResult, UnfitReadBack};
use redis_conformance_base::redact::Redactor;
pub use sending::{Requesting, request_timeouts};
use serde_json::Value;
use std::{fmt, sync::Arc};

/// The placeholder for the number of a request.
pub const NUMBER_PLACEHOLDER: &str = "${n}";
/// The most characters of an answer that a ledger or a message quotes.
const MAX_QUOTED_CHARS: usize = 160;

/// Returns the text for the request with this number.
#[must_use]
pub fn numbered(template: &str, number: u64) -> String {
    template.replace(NUMBER_PLACEHOLDER, &number.to_string())
}

/// The answer to a request that is under way. An error means that the agent is gone.
pub type PendingResponse = BoxFuture<'static, Result<Response, TrafficError>>;

/// A request that is sent many times, each time with another number.
#[derive(Clone)]
pub struct NumberedRequest {
    /// Names the request: `PUT /orders/${n}`.
    pub title: String,
    /// A text that a successful answer must contain: `tea-${n}`.
    pub expected: Option<String>,
    /// Sends the request with a number, once.
    pub send: Arc<dyn Fn(u64) -> PendingResponse + Send + Sync>,
    pub redactor: Redactor,
}

impl NumberedRequest {
    /// Returns the response without secrets. A later cut could split one, which would hide it from
    /// the redactor.
    fn redacted(&self, response: &Response) -> Response {
        // Each answer may have a new token, so these are not added to the secrets of the run.
        let of_answer = Redactor::default();
        of_answer.learn_from_output(response.text.as_bytes());
        Response {
            text: of_answer.text(&self.redactor.text(&response.text)),
            status: response.status,
        }
    }

    /// Whether the answer to the request with this number is a success with the expected text.
    fn is_confirmed_by(&self, response: &Response, number: u64) -> bool {
        let has_text = |expected: &String| mentions(&response.text, &numbered(expected, number));
        response.is_success() && self.expected.as_ref().is_none_or(has_text)
    }
}

/// Whether the text contains `part`, with its numbers whole: `tea-10` does not mention `tea-1`.
fn mentions(text: &str, part: &str) -> bool {
    let is_digit = |letter: char| letter.is_ascii_digit();
    text.match_indices(part).any(|(start, _)| {
        let begins_in_number = part.starts_with(is_digit) && text[..start].ends_with(is_digit);
        let ends_in_number =
            part.ends_with(is_digit) && text[start + part.len()..].starts_with(is_digit);
        !begins_in_number && !ends_in_number
    })
}

/// What an application answered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    pub status: ResponseStatus,
    /// The body, the tool's answer, or the reason why there is no answer.
    pub text: String,
}

/// The kind of a [`Response`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseStatus {
    Http(u16),
    ToolResult,
    ToolError,
    /// The request may have been executed.
    NoAnswer,
    /// The request did not reach the application.
    NotSent,
}

impl Response {
    fn is_success(&self) -> bool {
        matches!(self.status, ResponseStatus::Http(200..300) | ResponseStatus::ToolResult)
    }
}

impl From<ToolCallResult> for Response {
    fn from(result: ToolCallResult) -> Self {
        let (status, text) = match result {
            ToolCallResult::Done(Value::String(text)) => (ResponseStatus::ToolResult, text),
            ToolCallResult::Done(content) => (ResponseStatus::ToolResult, content.to_string()),
            ToolCallResult::Refused(reason) => (ResponseStatus::ToolError, reason),
            ToolCallResult::Unreached(reason) => (ResponseStatus::NotSent, reason),
            ToolCallResult::Failed(reason) => (ResponseStatus::NoAnswer, reason),
        };
        Self { status, text }
    }
}

impl fmt::Display for Response {
    /// Writes one short line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let start: String = self.text.chars().take(MAX_QUOTED_CHARS).collect();
        let text = start.split_whitespace().collect::<Vec<_>>().join(" ");
        match self.status {
            ResponseStatus::Http(status) if text.is_empty() => write!(f, "status {status}"),
            ResponseStatus::Http(status) => write!(f, "status {status}: {text}"),
            ResponseStatus::ToolResult => write!(f, "the result {text}"),
            ResponseStatus::ToolError => write!(f, "the error {text}"),
            ResponseStatus::NoAnswer | ResponseStatus::NotSent => write!(f, "no answer: {text}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;

    pub(super) fn http(status: u16, text: &str) -> Response {
        Response { status: ResponseStatus::Http(status), text: text.to_owned() }
    }

    /// A request that this function answers.
    pub(super) fn answered_by<F: Future<Output = Response> + Send + 'static>(
        expected: Option<&str>,
        answer: impl Fn(u64) -> F + Send + Sync + 'static,
    ) -> NumberedRequest {
        NumberedRequest {
            title: "PUT /orders/${n}".into(),
            redactor: Redactor::default(),
            expected: expected.map(str::to_owned),
            send: Arc::new(move |number: u64| answer(number).map(Ok::<_, TrafficError>).boxed()),
        }
    }

    #[test]
    fn a_long_secret_is_removed_before_the_answer_is_cut() {
        let token = "x7Kq".repeat(100);
        let request = answered_by(None, |_| std::future::ready(http(200, "")));
        request.redactor.secret(token.as_bytes());
        let shown = request.redacted(&http(401, &format!("invalid: {token}"))).to_string();
        assert!(!shown.contains("x7Kq"), "{shown}");
    }

    #[rstest::rstest]
    #[case(r#"["tea-10","tea-1"]"#, "tea-1", true)]
    #[case(r#"["tea-10","tea-12"]"#, "tea-1", false)]
    #[case("21-tea", "1-tea", false)]
    #[case("1tea1", "tea", true)]
    fn a_number_is_not_found_within_a_longer_one(
        #[case] text: &str,
        #[case] part: &str,
        #[case] is_found: bool,
    ) {
        assert_eq!(mentions(text, part), is_found);
    }
}
