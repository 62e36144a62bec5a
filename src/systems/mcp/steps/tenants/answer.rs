//! Reads what tools answer and what servers store. The documents prescribe no format for either.

use crate::{
    base::redact::names::{ANY, mentions},
    manifest::words,
    survival::traffic::Called,
};
use serde_json::Value;

/// How to recognise a call that works for a tenant.
#[derive(Clone, Debug, PartialEq)]
pub(super) enum Expected {
    /// The answer contains the tenant's table, bucket or text.
    Text(String),
    /// The answer is always this.
    Answer(Value),
    /// The answer varies, and an unknown tenant gets an error.
    Success,
}

impl Expected {
    pub(super) fn is_met_by(&self, answer: &Value) -> bool {
        match self {
            Self::Text(text) => contains(answer, text),
            Self::Answer(expected) => answer == expected,
            Self::Success => true,
        }
    }
}

/// Many tools return their errors as ordinary results, such as `{"success": false}`. Those count as
/// refusals.
pub(super) fn interpret(called: Called) -> Called {
    let Called::Done(answer) = called else { return called };
    let answer = unwrapped(answer);
    if is_error(&answer) { Called::Refused(as_text(&answer)) } else { Called::Done(answer) }
}

/// Libraries wrap a plain result in `{"result": …}`, and tools return JSON as text.
fn unwrapped(answer: Value) -> Value {
    match answer {
        Value::Object(mut fields) if fields.len() == 1 && fields.contains_key("result") => {
            unwrapped(fields["result"].take())
        }
        Value::String(text) if text.starts_with(['{', '[']) => {
            serde_json::from_str(&text).unwrap_or(Value::String(text))
        }
        other => other,
    }
}

fn is_error(answer: &Value) -> bool {
    let is_failure = |text: &str| {
        words(text)
            .first()
            .is_some_and(|word| matches!(word.as_str(), "error" | "failed" | "failure"))
    };
    match answer {
        Value::Object(_) => match answer["success"].as_bool().or(answer["ok"].as_bool()) {
            Some(succeeded) => !succeeded,
            None => {
                answer["error"].is_object()
                    || answer["error"] == true
                    || answer["error"].as_str().is_some_and(|error| !error.is_empty())
                    || answer["status"].as_str().is_some_and(is_failure)
            }
        },
        Value::String(text) => {
            let lower = text.to_lowercase();
            is_failure(text)
                || ["not found", "unknown tenant", "no such tenant", "not registered"]
                    .iter()
                    .any(|phrase| lower.contains(phrase))
        }
        _ => false,
    }
}

/// A string without its quotes, anything else as JSON.
pub(super) fn as_text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), ToOwned::to_owned)
}

/// Every scalar, with the name of the field that holds it.
pub(super) fn scalars<'a>(name: &'a str, value: &'a Value) -> Vec<(&'a str, &'a Value)> {
    match value {
        Value::Object(fields) => {
            fields.iter().flat_map(|(name, value)| scalars(name, value)).collect()
        }
        Value::Array(items) => items.iter().flat_map(|item| scalars(name, item)).collect(),
        scalar => vec![(name, scalar)],
    }
}

/// Whether the text is in the value, and not just as a part of a longer name.
pub(super) fn contains(value: &Value, text: &str) -> bool {
    let of_name = |letter: char| letter.is_alphanumeric() || matches!(letter, '_' | '-');
    let is_in = |whole: &str| {
        whole.match_indices(text).any(|(at, _)| {
            !whole[..at].ends_with(of_name) && !whole[at + text.len()..].starts_with(of_name)
        })
    };
    scalars("", value).into_iter().any(|(_, scalar)| is_in(&as_text(scalar)))
}

/// Whether the answer to a registration warns of something that the usual answer does not.
pub(super) fn warns(answer: &Value, usual: &Value) -> bool {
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
    let count = |value: &Value| {
        words(&value.to_string()).iter().filter(|word| WARNINGS.contains(&word.as_str())).count()
    };
    count(answer) > count(usual)
}

/// Whether a log line reports a problem with Redis or with saving.
pub(super) fn is_outage_warning(line: &str) -> bool {
    let line = line.to_lowercase();
    let has = |parts: &[&str]| parts.iter().any(|part| line.contains(part));
    // The name of a server, such as mcp-postgres, may begin each of its lines.
    let is_of_backend =
        has(&["5432", ":9000", "pool", "psycopg", "asyncpg", "to postgres", "to minio"])
            && !has(&["redis", "6379", "persist"]);
    has(&["redis", "6379", "connect", "persist", "sav", "stor", "memory"])
        && has(&[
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
        ])
        && !has(&["deprecat"])
        && !is_of_backend
}

/// The first argument that the stored JSON lacks. Fields may be renamed, nested or joined to a URL.
/// The key holds the tenant's id.
pub(super) fn difference(tenant: &str, arguments: &Value, stored: &Value) -> Option<String> {
    let fields = scalars("", stored);
    scalars("", arguments).into_iter().filter(|(_, value)| **value != tenant).find_map(
        |(name, value)| {
            let text = as_text(value);
            let text = text.trim_start_matches("http://");
            let is_secret = mentions(name, ANY) || words(name).iter().any(|word| word == "dsn");
            // The document recommends encrypting secrets. A cipher text is longer than its secret,
            // and a mask is not.
            let is_cipher = |(field, kept): &(&str, &Value)| {
                field.contains(name) && kept.as_str().is_some_and(|kept| kept.len() > text.len())
            };
            if is_secret && fields.iter().any(is_cipher) {
                return None;
            }
            if let Some((_, kept)) = fields.iter().find(|(field, _)| words(field) == words(name)) {
                return (!contains(kept, text)).then(|| format!("{name} has another value"));
            }
            let parts = text.trim_start_matches("postgresql://").split([':', '@', '/']);
            let is_stored =
                |part: &str| contains(stored, part) || contains(stored, &part.replace('=', "%3D"));
            (!value.is_boolean() && !parts.into_iter().all(is_stored))
                .then(|| format!("{name} is missing"))
        },
    )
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
        assert_eq!(matches!(interpret(Called::Done(answer)), Called::Refused(_)), refused);
    }

    #[rstest]
    #[case(json!({ "rows": [{ "name": "loans" }] }), true)]
    #[case(json!("public.loans\npublic.users"), true)]
    #[case(json!(["old_loans", "loans2"]), false)]
    fn a_table_is_found_by_its_whole_name(#[case] answer: Value, #[case] found: bool) {
        assert_eq!(Expected::Text("loans".into()).is_met_by(&answer), found);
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
        assert_eq!(warns(&answer, &usual), expected);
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
        assert_eq!(difference("acme", &arguments, &stored).as_deref(), expected);
    }
}
