//! `run` of the built-in `kubectl`, which answers the shell commands of a scenario (a runbook). It
//! creates a bare pod for one command. It can print the command's output, and with `--rm` it
//! deletes the pod afterwards.

use super::{
    CallError, ToolCall, apply,
    delete::wait_until_deleted,
    duration::LONGEST_WAIT,
    exec::exit_code_to_result,
    fields::{list, number, text},
    flags::Args,
    kinds,
    pods::display_status,
    select::SelectedObject,
};
use redis_conformance_base::wait::{Look, Until};
use redis_conformance_manifest::{Object, ObjectKey, Place};
use redis_conformance_target::ContainerRef;
use serde_json::{Value, json};
use std::{collections::BTreeMap, time::Duration};

/// The default of `--pod-running-timeout`.
const DEFAULT_START_TIMEOUT: Duration = Duration::from_secs(60);

/// Creates the pod. With `-i`, `-t` or `--attach`, also prints its output. The pod's standard input
/// is empty, because a runbook is not interactive.
pub(super) async fn run(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    let is_interactive = args.switch_or("stdin", false)? || args.switch_or("tty", false)?;
    let attach = args.switch_or("attach", is_interactive)?;
    let remove = args.switch_or("rm", false)?;
    if remove && !attach {
        return Err(CallError::error("--rm should only be used for attached containers"));
    }
    let [name] = args.positional.as_slice() else {
        return Err(CallError::error("NAME is required for run"));
    };
    let image = args
        .value("image")
        .ok_or_else(|| CallError::error("required flag(s) \"image\" not set"))?;

    let resource = kinds::resolve("pod")?;
    let key = resource.key(args.namespace(), name);
    if call.target.get(&key).await?.is_some() {
        return Err(CallError::Message(format!(
            "Error from server (AlreadyExists): pods \"{name}\" already exists"
        )));
    }

    // The pod is in no file, so messages about it name the command as its location.
    let place = Place::of_file(format!("kubectl run {name}"));
    let pod = Object::made(pod_manifest(&args, &key, image)?, place);
    let applied = call.target.apply(&[pod]).await?;
    apply::report_applied(call, applied).await?;
    if !attach {
        return call.print_line(format!("pod/{name} created")).await;
    }

    // The pod is removed even if its command fails.
    let result = attach_to_pod(call, &args, &key).await;
    if remove && let Some(object) = call.target.get(&key).await? {
        let grace_period_override = None;
        call.target.delete(&key, grace_period_override).await?;
        if !args.switch_or("quiet", false)? {
            call.print_line(format!("pod \"{name}\" deleted")).await?;
        }
        wait_until_deleted(call, &SelectedObject { resource, object }, LONGEST_WAIT).await?;
    }
    result
}

fn pod_manifest(args: &Args, key: &ObjectKey, image: &str) -> Result<Value, CallError> {
    let container = container_spec(args, &key.name, image)?;
    let labels = pod_labels(args, &key.name)?;
    let restart_policy = args.value("restart").unwrap_or("Always");
    Ok(json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "name": key.name, "namespace": key.namespace, "labels": labels },
        "spec": { "containers": [container], "restartPolicy": restart_policy },
    }))
}

fn container_spec(args: &Args, name: &str, image: &str) -> Result<Value, CallError> {
    let mut container = json!({ "name": name, "image": image });

    // `args.command` holds the words after `--`. They replace the image's entrypoint if the flag
    // `--command` is set, and are passed to that entrypoint otherwise.
    if let Some(words) = args.words_after_dashes.as_ref().filter(|words| !words.is_empty()) {
        let field = if args.switch_or("command", false)? { "command" } else { "args" };
        container[field] = json!(words);
    }

    let mut env = Vec::new();
    for assignment in args.values("env") {
        let Some((variable, value)) = assignment.split_once('=') else {
            return Err(CallError::error("--env wants NAME=VALUE"));
        };
        env.push(json!({ "name": variable, "value": value }));
    }
    if !env.is_empty() {
        container["env"] = Value::Array(env);
    }

    if let Some(port) = args.number("port")? {
        container["ports"] = json!([{ "containerPort": port }]);
    }
    if let Some(policy) = args.value("image-pull-policy") {
        container["imagePullPolicy"] = json!(policy);
    }
    Ok(container)
}

/// Returns the labels of `--labels`, or `run=NAME` if that flag is not given.
fn pod_labels(args: &Args, name: &str) -> Result<BTreeMap<String, String>, CallError> {
    let Some(assignments) = args.value("labels") else {
        return Ok(BTreeMap::from([(String::from("run"), name.to_owned())]));
    };

    let mut labels = BTreeMap::new();
    for assignment in assignments.split(',') {
        let Some((key, value)) = assignment.split_once('=') else {
            return Err(CallError::error("--labels wants KEY=VALUE,…"));
        };
        labels.insert(key.to_owned(), value.to_owned());
    }
    Ok(labels)
}

/// Waits until the container has terminated for the first time, and prints its log. Fails with the
/// container's exit code, unless the restart policy is `Always`.
async fn attach_to_pod(call: &ToolCall, args: &Args, key: &ObjectKey) -> Result<(), CallError> {
    let timeout = args.duration("pod-running-timeout")?.unwrap_or(DEFAULT_START_TIMEOUT);
    wait_for_status(call, key, timeout, "to run", has_started).await?;
    let status_at_end = wait_for_status(call, key, LONGEST_WAIT, "to end", has_terminated).await?;

    let log = terminated_log(call, key, &status_at_end, timeout).await?;
    call.write_stdout(log).await?;

    let Some(terminated) = terminated_state(&status_at_end) else { return Ok(()) };
    let code = number(terminated, "/exitCode");
    let reports_failure = matches!(args.value("restart"), Some("Never" | "OnFailure"));
    if code == 0 || !reports_failure {
        return Ok(());
    }

    let reason = text(terminated, "/reason");
    call.warn(format!("pod {}/{} terminated ({reason})", key.namespace, key.name)).await?;
    // The failure has just been printed, so the error only passes on the exit code.
    exit_code_to_result(i32::try_from(code).unwrap_or(i32::MAX))
        .map_err(|error| CallError::Silent(error.code()))
}

/// Returns the log of the process whose termination `status_at_end` shows.
///
/// The container may restart at any time, as it does under the policy `Always`. The wanted log is
/// then that of its previous instance, as with `kubectl logs --previous`.
async fn terminated_log(
    call: &ToolCall,
    key: &ObjectKey,
    status_at_end: &Value,
    timeout: Duration,
) -> Result<Vec<u8>, CallError> {
    let container = ContainerRef {
        namespace: key.namespace.clone(),
        pod: key.name.clone(),
        container: key.name.clone(),
    };
    // A restart moves the termination from `state` to `lastState`.
    let wants_previous_log = status_at_end.pointer("/state/terminated").is_none();
    let log = call.target.logs(&container, wants_previous_log).await?;

    // This condition accepts any status, so the call only reads the current one.
    let status_now = wait_for_status(call, key, timeout, "to be there", |_| true).await?;
    let has_restarted_since =
        number(&status_now, "/restartCount") > number(status_at_end, "/restartCount");

    // After a restart in the meantime, the current log may already be that of the new process.
    if has_restarted_since && !wants_previous_log {
        let previous = true;
        return Ok(call.target.logs(&container, previous).await?);
    }
    Ok(log)
}

fn has_started(status: &Value) -> bool {
    status.pointer("/state/running").is_some() || has_terminated(status)
}

fn has_terminated(status: &Value) -> bool {
    terminated_state(status).is_some()
}

/// Returns the details of the container's current or last termination, if it has had one.
fn terminated_state(status: &Value) -> Option<&Value> {
    status
        .pointer("/state/terminated")
        .or_else(|| status.pointer("/lastState/terminated"))
        .filter(|state| !state.is_null())
}

/// Waits until the status of the pod's container meets the condition, and returns that status.
/// `goal` describes the condition, as in "to run".
async fn wait_for_status(
    call: &ToolCall,
    key: &ObjectKey,
    timeout: Duration,
    goal: &str,
    condition: fn(&Value) -> bool,
) -> Result<Value, CallError> {
    let poll = || poll_status(call, key, condition);
    // Polls whenever the cluster changes, until the result is `Look::Ready` or the time is up.
    let until = Until::within(timeout).on(call.target.changes());
    match until.met(format!("{key} {goal}"), poll).await {
        Err(CallError::TimedOut(timed_out)) => {
            call.warn(format!("redis-conformance: last result: {}", timed_out.last)).await?;
            Err(CallError::error("timed out waiting for the condition"))
        }
        other => other,
    }
}

async fn poll_status(
    call: &ToolCall,
    key: &ObjectKey,
    condition: fn(&Value) -> bool,
) -> Result<Look<Value>, CallError> {
    let pod = call.target.get(key).await?.ok_or_else(|| CallError::not_found("pods", &key.name))?;
    let status = list(&pod, "/status/containerStatuses").first().cloned().unwrap_or_default();
    if condition(&status) {
        return Ok(Look::Ready(status));
    }

    let waiting_message = text(&status, "/state/waiting/message");
    Ok(Look::NotYet(format!("{} {waiting_message}", display_status(&pod))))
}
