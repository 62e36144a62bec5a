//! Interprets the answers of MCP (Model Context Protocol) tools, the logs of MCP servers, and the
//! JSON that they store in Redis for a tenant.
//!
//! A client registers a tenant by calling a tool with the address of its database or object store.
//! The servers' design documents prescribe no format for answers, logs or stored JSON, so the
//! functions here are heuristics. `words` splits a text into lower-case words.

use redis_conformance_base::redact::names::{ALL_SECRET_KINDS, mentions};
use redis_conformance_manifest::words;
use redis_conformance_traffic::ToolCallResult;
use serde_json::Value;

/// How to recognise a call that works for a tenant.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum ExpectedAnswer {
    /// The answer contains this text: the name of the tenant's table or bucket, or a text that the
    /// tenant was registered with.
    Containing(String),
    /// The answer is always this value.
    Exactly(Value),
    /// Any answer that is no error. This is for a tool whose answer varies, and that gives an
    /// unknown tenant an error.
    AnySuccess,
}

impl ExpectedAnswer {
    pub(super) fn is_met_by(&self, answer: &Value) -> bool {
        match self {
            Self::Containing(text) => contains(answer, text),
            Self::Exactly(expected) => answer == expected,
            Self::AnySuccess => true,
        }
    }
}

/// Unwraps a tool's answer, and turns it into a refusal if it reports an error. Many tools return
/// their errors as ordinary results, such as `{"success": false}`.
pub(super) fn interpret_answer(result: ToolCallResult) -> ToolCallResult {
    let ToolCallResult::Done(answer) = result else { return result };
    let answer = unwrap_result(answer);
    if is_error(&answer) {
        ToolCallResult::Refused(as_text(&answer))
    } else {
        ToolCallResult::Done(answer)
    }
}

/// Removes the `{"result": …}` in which libraries wrap a plain result, and parses JSON that a tool
/// returned as text.
fn unwrap_result(answer: Value) -> Value {
    match answer {
        Value::Object(mut fields) if fields.len() == 1 && fields.contains_key("result") => {
            unwrap_result(fields["result"].take())
        }
        Value::String(text) if text.starts_with(['{', '[']) => {
            serde_json::from_str(&text).unwrap_or(Value::String(text))
        }
        other => other,
    }
}

fn is_error(answer: &Value) -> bool {
    match answer {
        Value::Object(_) => is_error_object(answer),
        Value::String(text) => is_error_text(text),
        _ => false,
    }
}

fn is_error_object(answer: &Value) -> bool {
    // An explicit flag overrides all other fields.
    if let Some(succeeded) = answer["success"].as_bool().or(answer["ok"].as_bool()) {
        return !succeeded;
    }

    let has_error = match &answer["error"] {
        Value::Object(_) | Value::Bool(true) => true,
        Value::String(message) => !message.is_empty(),
        _ => false,
    };
    has_error || answer["status"].as_str().is_some_and(starts_with_error_word)
}

fn is_error_text(text: &str) -> bool {
    const UNKNOWN_TENANT: &[&str] =
        &["not found", "unknown tenant", "no such tenant", "not registered"];
    starts_with_error_word(text) || contains_any(&text.to_lowercase(), UNKNOWN_TENANT)
}

fn starts_with_error_word(text: &str) -> bool {
    words(text).first().is_some_and(|word| matches!(word.as_str(), "error" | "failed" | "failure"))
}

fn contains_any(text: &str, parts: &[&str]) -> bool {
    parts.iter().any(|part| text.contains(part))
}

/// Returns a string without its quotes, and any other value as JSON.
pub(super) fn as_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), ToOwned::to_owned)
}

/// Returns every scalar in the value, each with the name of the field that holds it. For example,
/// `{"db": {"port": 5432}}` gives `("port", 5432)`. A scalar outside any object has an empty name.
pub(super) fn scalars(value: &Value) -> Vec<(&str, &Value)> {
    scalars_in_field("", value)
}

fn scalars_in_field<'a>(name: &'a str, value: &'a Value) -> Vec<(&'a str, &'a Value)> {
    match value {
        Value::Object(fields) => {
            fields.iter().flat_map(|(name, value)| scalars_in_field(name, value)).collect()
        }
        Value::Array(items) => items.iter().flat_map(|item| scalars_in_field(name, item)).collect(),
        scalar => vec![(name, scalar)],
    }
}

/// Whether a scalar in the value contains the text as a whole name: `ledgers` is found in
/// `public.ledgers`, but not in `old_ledgers`.
pub(super) fn contains(value: &Value, text: &str) -> bool {
    scalars(value).into_iter().any(|(_, scalar)| contains_whole_name(&as_text(scalar), text))
}

fn contains_whole_name(text: &str, name: &str) -> bool {
    for (start, _) in text.match_indices(name) {
        let before = &text[..start];
        let after = &text[start + name.len()..];
        if !before.ends_with(is_name_letter) && !after.starts_with(is_name_letter) {
            return true;
        }
    }
    false
}

fn is_name_letter(letter: char) -> bool {
    letter.is_alphanumeric() || matches!(letter, '_' | '-')
}

/// Whether the answer to a registration has more warning words than `usual`, the server's answer
/// for another tenant. The words are compared by count, because a normal answer may have one too,
/// as in `"secure": false`.
pub(super) fn has_more_warnings(answer: &Value, usual: &Value) -> bool {
    count_warning_words(answer) > count_warning_words(usual)
}

fn count_warning_words(answer: &Value) -> usize {
    const WARNINGS: [&str; 16] = [
        "false",
        "not",
        "cannot",
        "warning",
        "memory",
        "session",
        "lost",
        "failed",
        "error",
        "refused",
        "unavailable",
        "degraded",
        "restart",
        "only",
        "unable",
        "unsaved",
    ];
    words(&answer.to_string()).iter().filter(|word| WARNINGS.contains(&word.as_str())).count()
}

/// Whether a log line reports a problem with Redis or with saving.
pub(super) fn is_outage_warning(line: &str) -> bool {
    // Some entries are stems: `sav` matches both `save` and `saving`.
    const STORAGE: &[&str] = &["redis", "6379", "connect", "persist", "sav", "stor", "memory"];
    const PROBLEM: &[&str] = &[
        "warn",
        "err",
        "fail",
        "refused",
        "unavail",
        "unreach",
        "unable",
        "not ",
        "n't ",
        "no redis",
        "without",
        "lost",
        "down",
        "timeout",
        "timed out",
    ];

    let line = line.to_lowercase();
    // A deprecation warning may mention Redis without being about an outage.
    if line.contains("deprecat") || is_about_backend(&line) {
        return false;
    }
    contains_any(&line, STORAGE) && contains_any(&line, PROBLEM)
}

/// Whether a lower-case log line is about a tenant's database or object store, and not about Redis.
fn is_about_backend(line: &str) -> bool {
    // The word `postgres` alone proves nothing: each line may begin with the server's name,
    // `mcp-postgres`.
    const BACKEND: &[&str] =
        &["5432", ":9000", "pool", "psycopg", "asyncpg", "to postgres", "to minio"];
    const REDIS: &[&str] = &["redis", "6379", "persist"];
    contains_any(line, BACKEND) && !contains_any(line, REDIS)
}

/// Describes the first argument of a registration that the stored JSON lacks or has changed.
/// Returns `None` if all are stored.
///
/// The server may rename or nest the fields, or join them to a URL. It need not store the tenant's
/// id, because the Redis key holds that.
pub(super) fn first_difference(tenant: &str, arguments: &Value, stored: &Value) -> Option<String> {
    scalars(arguments)
        .into_iter()
        .filter(|(_, value)| **value != tenant)
        .find_map(|(name, value)| argument_difference(name, value, stored))
}

/// Describes how the stored JSON differs from one argument. Returns `None` if it has the argument.
fn argument_difference(name: &str, value: &Value, stored: &Value) -> Option<String> {
    let text = as_text(value);
    // A server may store the address `http://minio:9000` as `minio:9000`.
    let text = text.trim_start_matches("http://");
    if is_encrypted_secret(name, text, stored) {
        return None;
    }

    // A field with the argument's name must have its value.
    for (field, stored_value) in scalars(stored) {
        if words(field) == words(name) {
            let is_same = contains(stored_value, text);
            return if is_same { None } else { Some(format!("{name} has another value")) };
        }
    }

    // Otherwise the value may be anywhere, and a URL may be stored as user, password, host and so
    // on. A boolean cannot be recognised under another name, so it gets the benefit of the doubt.
    let mut parts = text.trim_start_matches("postgresql://").split([':', '@', '/']);
    if value.is_boolean() || parts.all(|part| contains_plain_or_escaped(stored, part)) {
        return None;
    }
    Some(format!("{name} is missing"))
}

/// Whether the argument is a secret that is stored encrypted, as the design document recommends.
fn is_encrypted_secret(name: &str, plain_text: &str, stored: &Value) -> bool {
    // The name may suggest any kind of secret, or a connection string ("data source name").
    let is_secret =
        mentions(name, ALL_SECRET_KINDS) || words(name).iter().any(|word| word == "dsn");
    if !is_secret {
        return false;
    }

    // A cipher text is longer than its secret, and a mask such as `***` is not.
    scalars(stored)
        .into_iter()
        .filter(|(field, _)| field.contains(name))
        .filter_map(|(_, value)| value.as_str())
        .any(|stored_text| stored_text.len() > plain_text.len())
}

/// Whether the text is in the value, either as it is or with `=` escaped for a URL. The test
/// password contains `=`.
fn contains_plain_or_escaped(value: &Value, text: &str) -> bool {
    contains(value, text) || contains(value, &text.replace('=', "%3D"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case("Warning: Redis not available for tenant persistence", true)]
    #[case("ECONNREFUSED 10.0.0.1:6379", true)]
    #[case("WARNING psycopg.pool: error connecting in 'pool-1': connection refused", false)]
    #[case("INFO saving tenant to Redis", false)]
    #[case("redis/client.py: DeprecationWarning", false)]
    fn only_a_line_about_the_outage_is_a_warning(#[case] line: &str, #[case] expected: bool) {
        assert_eq!(is_outage_warning(line), expected);
    }

    #[rstest]
    #[case(json!({ "success": false, "message": "no" }), true)]
    #[case(json!({ "error": "Tenant 'a' is unknown" }), true)]
    #[case(json!({ "status": "error" }), true)]
    #[case(json!({ "result": "Error: no pool" }), true)]
    #[case(json!("{\"ok\": false}"), true)]
    #[case(json!("Tenant 'a' not found"), true)]
    #[case(json!({ "success": true, "error": "Redis is down, kept in memory" }), false)]
    #[case(json!({ "tables": ["error"], "error": null }), false)]
    #[case(json!({ "result": [] }), false)]
    fn an_error_in_an_ordinary_result_is_a_refusal(#[case] answer: Value, #[case] refused: bool) {
        assert_eq!(
            matches!(interpret_answer(ToolCallResult::Done(answer)), ToolCallResult::Refused(_)),
            refused
        );
    }

    #[rstest]
    #[case(json!({ "rows": [{ "name": "loans" }] }), true)]
    #[case(json!("public.loans\npublic.users"), true)]
    #[case(json!(["old_loans", "loans2"]), false)]
    fn a_table_is_found_by_its_whole_name(#[case] answer: Value, #[case] found: bool) {
        assert_eq!(ExpectedAnswer::Containing("loans".into()).is_met_by(&answer), found);
    }

    #[rstest]
    #[case(json!({ "ssl": false, "persisted": false }), json!({ "ssl": false, "persisted": true }), true)]
    #[case(json!("Registered b (in memory only)"), json!("Registered a"), true)]
    #[case(json!({ "ssl": false, "warning": null, "at": 2 }), json!({ "ssl": false, "warning": null, "at": 1 }), false)]
    fn a_warning_is_what_the_usual_answer_lacks(
        #[case] answer: Value,
        #[case] usual: Value,
        #[case] expected: bool,
    ) {
        assert_eq!(has_more_warnings(&answer, &usual), expected);
    }

    #[rstest]
    #[case::renamed_and_nested(json!({ "db": { "server": "10.0.0.1", "port": "5432", "pw": "a=secret" } }), None)]
    #[case::as_a_url(json!({ "dsn": "postgresql://u:a%3Dsecret@10.0.0.1:5432/d" }), None)]
    #[case::encrypted(json!({ "host": "10.0.0.1", "port": 5432, "password_enc": "gAAAAABlZ3k0c2VjcmV0" }), None)]
    #[case::masked(json!({ "host": "10.0.0.1", "port": 5432, "password": "***" }), Some("password has another value"))]
    #[case::dropped(json!({ "host": "10.0.0.1", "password": "a=secret" }), Some("port is missing"))]
    #[case::changed(json!({ "host": "10.0.0.12", "port": 5432, "password": "a=secret" }), Some("host has another value"))]
    fn stored_parameters_may_have_any_layout(
        #[case] stored: Value,
        #[case] expected: Option<&str>,
    ) {
        let arguments = json!({ "tenant_id": "acme", "host": "10.0.0.1", "port": 5432, "password": "a=secret" });
        assert_eq!(first_difference("acme", &arguments, &stored).as_deref(), expected);
    }
}
