//! Implements `kubectl wait`, which blocks until objects are created, are deleted, have a status
//! condition or have a value at a JSONPath.

use super::{
    CallError, ToolCall,
    fields::{list, text},
    flags::Args,
    jsonpath::{JsonPathTemplate, format_json_value},
    kinds::Resource,
    select::{self, ObjectQuery},
};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_manifest::ObjectKey;
use serde_json::Value;
use std::time::Duration;
use tokio::time::Instant;

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(30);

/// The value of `--for`.
#[derive(Debug)]
pub(super) enum WaitCondition {
    /// `delete`.
    Deleted,
    /// `create`.
    Created,
    /// `condition=KIND[=STATUS]`, as in `condition=Ready=False`. `kind` is the `type` of an entry
    /// in the object's `status.conditions`.
    Condition { kind: String, status: String },
    /// `jsonpath=PATH[=VALUE]`. If `wanted` is `None`, the path may have any value.
    Path { template: JsonPathTemplate, wanted: Option<String> },
}

impl WaitCondition {
    fn parse(argument: &str) -> Result<Self, CallError> {
        if let Some(condition) = argument.strip_prefix("condition=") {
            let (kind, status) = condition.split_once('=').unwrap_or((condition, "true"));
            return Ok(Self::Condition { kind: kind.to_owned(), status: status.to_owned() });
        }

        if let Some(expression) = argument.strip_prefix("jsonpath=") {
            let (path, wanted) = split_path_and_value(expression);
            let wanted = wanted.map(|wanted| wanted.trim_matches(['\'', '"']).to_owned());
            let template = JsonPathTemplate::parse_relaxed(path).map_err(|error| {
                CallError::error(format!("error parsing jsonpath {path}, {error}"))
            })?;
            return Ok(Self::Path { template, wanted });
        }

        match argument {
            "delete" => Ok(Self::Deleted),
            "create" => Ok(Self::Created),
            other => Err(CallError::error(format!("unrecognized condition: \"{other}\""))),
        }
    }

    /// Describes how an existing object differs from the goal. Returns `None` if it meets the goal.
    fn mismatch(&self, object: &Value) -> Result<Option<String>, CallError> {
        match self {
            Self::Deleted => Ok(Some(String::from("it is still there"))),
            Self::Created => Ok(None),
            Self::Condition { kind, status } => Ok(condition_mismatch(object, kind, status)),
            Self::Path { template, wanted } => path_mismatch(object, template, wanted.as_deref()),
        }
    }
}

/// Splits `PATH[=VALUE]`.
fn split_path_and_value(expression: &str) -> (&str, Option<&str>) {
    // The first `=` may belong to a filter, as in `{.status.conditions[?(@.type=="Ready")]}`. So if
    // the path is in braces, look for the value only after them.
    if let Some(brace) = expression.rfind('}') {
        return (&expression[..=brace], expression[brace + 1..].strip_prefix('='));
    }
    match expression.split_once('=') {
        Some((path, value)) => (path, Some(value)),
        None => (expression, None),
    }
}

fn condition_mismatch(object: &Value, kind: &str, wanted_status: &str) -> Option<String> {
    let condition = list(object, "/status/conditions")
        .iter()
        .find(|condition| text(condition, "/type").eq_ignore_ascii_case(kind));
    let Some(condition) = condition else {
        return Some(format!("it has no condition {kind}"));
    };

    let status = text(condition, "/status");
    if status.eq_ignore_ascii_case(wanted_status) {
        return None;
    }
    Some(format!("{kind} is {status} ({})", text(condition, "/reason")))
}

fn path_mismatch(
    object: &Value,
    template: &JsonPathTemplate,
    wanted: Option<&str>,
) -> Result<Option<String>, CallError> {
    let values = template.find(object).map_err(CallError::error)?;
    let value = match values.as_slice() {
        [] => return Ok(Some(String::from("the path finds nothing"))),
        [value] => *value,
        _ => return Err(CallError::error("given jsonpath expression matches more than one value")),
    };
    // If no particular value is wanted, it is enough that the path exists.
    let Some(wanted) = wanted else { return Ok(None) };

    let is_scalar = !value.is_object() && !value.is_array();
    let actual = format_json_value(value);
    if is_scalar && actual == wanted {
        return Ok(None);
    }
    Ok(Some(format!("the path finds {actual}")))
}

/// Waits until all selected objects meet the goal of `--for`.
pub(super) async fn run(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    let Some(argument) = args.value("for") else {
        return Err(CallError::error("--for is missing, such as --for=condition=Ready"));
    };
    let goal = WaitCondition::parse(argument)?;
    let timeout = args.duration("timeout")?.unwrap_or(DEFAULT_TIMEOUT);
    let deadline = Instant::now() + timeout;

    let query = select::parse_narrowed_query(&args)?;

    // With `--for=create pod/redis-0`, the pod may not exist yet, and `find_objects` below would
    // report it as missing. So wait for it by name first.
    if matches!(goal, WaitCondition::Created)
        && let ObjectQuery::Names(names) = query
    {
        for (resource, name) in names {
            let key = resource.key(args.namespace(), &name);
            // The object has no uid yet. Only a wait for a deletion would read it.
            let uid = "";
            wait_or_report_timeout(call, &goal, resource, &key, uid, timeout).await?;
        }
    }

    let (objects, missing) = select::find_objects(call, &args, &args.positional).await?;
    // A missing object satisfies `--for=delete`, and is an error for every other goal.
    let objects_must_exist = !matches!(goal, WaitCondition::Deleted);
    if objects_must_exist {
        if let Some(not_found) = missing.into_iter().next() {
            return Err(not_found);
        }
        if objects.is_empty() {
            return Err(CallError::error("no matching resources found"));
        }
    }

    for selected in &objects {
        let time_left = deadline.saturating_duration_since(Instant::now());
        let key = selected.key();
        let uid = text(&selected.object, "/metadata/uid");
        wait_or_report_timeout(call, &goal, selected.resource, &key, uid, time_left).await?;

        let line = if args.value("output").is_some() {
            selected.label()
        } else {
            format!("{} condition met", selected.label())
        };
        call.print_line(line).await?;
    }
    Ok(())
}

/// Waits for one object. After a timeout, prints the message of `kubectl` and then a line of our
/// own with the result of the last poll.
async fn wait_or_report_timeout(
    call: &ToolCall,
    goal: &WaitCondition,
    resource: &Resource,
    key: &ObjectKey,
    uid: &str,
    timeout: Duration,
) -> Result<(), CallError> {
    match wait_for_object(call, goal, key, uid, timeout).await {
        Err(CallError::TimedOut(timed_out)) => {
            let message = format!(
                "error: timed out waiting for the condition on {}/{}",
                resource.plural, key.name
            );
            call.warn(message).await?;
            call.warn(format!("redis-conformance: last result: {}", timed_out.last)).await?;
            Err(CallError::Silent(1))
        }
        other => other,
    }
}

/// Waits until an object meets the goal.
///
/// `uid` is that of the object when the wait began. The object also counts as deleted if its name
/// has another uid by now. For example, a `StatefulSet` may recreate `redis-0` before any poll sees
/// that it is gone.
pub(super) async fn wait_for_object(
    call: &ToolCall,
    goal: &WaitCondition,
    key: &ObjectKey,
    uid: &str,
    timeout: Duration,
) -> Result<(), CallError> {
    // Polls whenever the cluster changes, until the result is `Look::Ready` or the time is up.
    Until::within(timeout)
        .on(call.target.changes())
        .met(key.to_string(), || poll_goal(call, goal, key, uid))
        .await
}

/// Checks the object once. Returns `Look::Ready` if it meets the goal, and otherwise `Look::NotYet`
/// with the reason.
async fn poll_goal(
    call: &ToolCall,
    goal: &WaitCondition,
    key: &ObjectKey,
    uid: &str,
) -> Result<Look<()>, CallError> {
    let object = call.target.get(key).await?;
    let mismatch = match (object, goal) {
        (None, WaitCondition::Deleted) => None,
        (None, WaitCondition::Created) => Some(String::from("it is not there")),
        (None, _) => Some(String::from("it is gone")),
        (Some(object), WaitCondition::Deleted) if text(&object, "/metadata/uid") != uid => None,
        (Some(object), _) => goal.mismatch(&object)?,
    };
    Ok(mismatch.map_or(Look::Ready(()), Look::NotYet))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case("condition=ready", None)]
    #[case("condition=Ready=False", Some("Ready is True (Up)"))]
    #[case("condition=Available", Some("it has no condition Available"))]
    #[case("jsonpath={.status.phase}=Bound", None)]
    #[case("jsonpath=.status.phase=Bound", None)]
    #[case("jsonpath={.status.phase}", None)]
    #[case("jsonpath={.status.phase}=Lost", Some("the path finds Bound"))]
    #[case("jsonpath={.status.none}=x", Some("the path finds nothing"))]
    #[case("jsonpath={.status.conditions[?(@.type==\"Ready\")].status}='True'", None)]
    #[case("create", None)]
    #[case("delete", Some("it is still there"))]
    fn a_goal_is_met_or_says_what_it_saw(#[case] words: &str, #[case] expected: Option<&str>) {
        let object = json!({ "status": { "phase": "Bound", "conditions": [{ "type": "Ready", "status": "True", "reason": "Up" }] } });
        let misses = WaitCondition::parse(words)
            .and_then(|goal| goal.mismatch(&object))
            .expect("it can be read");
        assert_eq!(misses.as_deref(), expected);
    }

    #[test]
    fn an_unknown_goal_is_refused() {
        assert_eq!(
            WaitCondition::parse("ready").expect_err("unknown").to_string(),
            "error: unrecognized condition: \"ready\""
        );
    }
}
