//! Reads the subject of a check that needs no earlier request: a setting, a log, an object of the
//! manifests or a file.
//!
//! Reading changes nothing. It yields the same kind of answers as a request does, so that a `Then`
//! step can compare both in the same way. A *run* of a container lasts from one of its starts to
//! its end.

use super::{
    addressee::{ReceivingInstances, await_receivers},
    answer::{AnswerKind, AnswerSource, AnswerStatus, RequestAnswer},
    object::{doubt_about_name, value_as_written},
    old_log,
    old_log::{ONLY_BEFORE_THE_FAULT, container_log},
    spelling,
    typed::TypedValue,
};
use crate::steps::{
    Failure, StepResult, World,
    application::workloads,
    earlier_logs,
    earlier_logs::FollowedLog,
    stage::{
        live::{container_in, is_terminating, pods_of},
        names,
    },
    words::{Addressee, Reading, StepCheck},
    world::runtime::ServerInstance,
};
use redis_conformance_base::text;
use redis_conformance_manifest::{Object, Place, only_document};
use redis_conformance_target::Target;
use redis_conformance_traffic as traffic;
use serde_json::{Value, json};
use std::{io::ErrorKind, path::Path, sync::Arc, time::Duration};

/// A part of the line that Redis logs at each start.
const START_BANNER: &str = " is starting oO0Oo";

/// Reads the subject of a check. Unless the check is about existence, an object or a file that does
/// not exist is taken for a mistyped name.
pub(super) async fn read(
    world: &mut World,
    reading: &Reading,
    check: &StepCheck,
    timeout: Duration,
) -> StepResult<Vec<RequestAnswer>> {
    let may_be_absent = check.is_about_existence();

    match reading {
        Reading::Object(name) => Ok(vec![read_object(world, name, may_be_absent)?]),
        Reading::Container => Ok(vec![answer_for_object(&world.stage.redis_object()?)]),
        Reading::File(name) => Ok(vec![read_file(world, name, may_be_absent).await?]),
        Reading::Log(Addressee::Workload(name)) => {
            Ok(vec![read_workload_log(world, name, check).await?])
        }
        Reading::Log(addressee) => read_redis_logs(world, addressee, check, timeout).await,
        Reading::Setting(name, addressee) => {
            read_setting(world, &name.to_lowercase(), addressee, timeout).await
        }
    }
}

/// Reads a setting from each Redis that the addressee stands for.
async fn read_setting(
    world: &mut World,
    name: &str,
    addressee: &Addressee,
    timeout: Duration,
) -> StepResult<Vec<RequestAnswer>> {
    let ReceivingInstances { instances, missing_message } =
        await_receivers(world, addressee, timeout).await?;

    let mut answers = Vec::new();
    for instance in &instances {
        let source = AnswerSource {
            title: format!("{name}{}", instance.message_suffix(&instances)),
            place: Some(instance.place_of_setting(name)),
            kind: AnswerKind::Setting(name.to_owned()),
        };
        let answer = if instance.is_responsive {
            let value = world.setting_of(instance, name).await?;
            // The value may be a password, which must be redacted in all output.
            world.evidence().secrets_of(&json!({ name: value }));
            source.setting_answer(value.as_deref())
        } else {
            source
                .text_answer(AnswerStatus::NoAnswer, &format!("{} does not answer", instance.name))
        };
        answers.push(answer);
    }
    answers.extend(missing_message.as_deref().map(answer_for_missing_receivers));
    Ok(answers)
}

/// Reads the log of each Redis that the addressee stands for.
async fn read_redis_logs(
    world: &mut World,
    addressee: &Addressee,
    check: &StepCheck,
    timeout: Duration,
) -> StepResult<Vec<RequestAnswer>> {
    let ReceivingInstances { instances, missing_message } =
        await_receivers(world, addressee, timeout).await?;

    let mut answers = Vec::new();
    for instance in &instances {
        let logs_of_runs =
            if is_denial(check) { followed_logs(world, instance).await? } else { Vec::new() };
        let mut current_log = read_redis_log(world, instance, logs_of_runs.len()).await?;
        let container = &instance.container;
        if let Some(newer) = old_log::newer_part(world, check, container, None, &current_log.text) {
            current_log = answer_for_newer_lines(&current_log.source, newer);
        }
        answers.push(prepend_earlier_runs(current_log, &logs_of_runs));
    }
    answers.extend(missing_message.as_deref().map(answer_for_missing_receivers));
    Ok(answers)
}

/// Whether the check says that a log lacks something. It must then search the logs of earlier runs
/// too, or a restart would make it pass. Only a negated comparison has a positive form.
fn is_denial(check: &StepCheck) -> bool {
    check.comparison.positive_form().is_some()
}

/// Returns a log without its lines from before the faults, in which the check has found its text.
fn answer_for_newer_lines(source: &AnswerSource, text: &str) -> RequestAnswer {
    RequestAnswer {
        incomplete_reason: Some(ONLY_BEFORE_THE_FAULT.into()),
        ..source.text_answer(AnswerStatus::Result, text)
    }
}

/// Returns the answer that reports the Redis instances that should be running and are not.
fn answer_for_missing_receivers(message: &str) -> RequestAnswer {
    let source = AnswerSource { title: "the request".into(), place: None, kind: AnswerKind::Other };
    source.text_answer(AnswerStatus::NotSent, message)
}

/// Returns the answer for an object or a file that does not exist. `typo_hint` says why its name
/// may be mistyped.
fn answer_for_absence(
    title: String,
    place: Option<Place>,
    typo_hint: Option<String>,
) -> RequestAnswer {
    AnswerSource { title, place, kind: AnswerKind::Missing(typo_hint) }
        .value_answer(TypedValue::from_json(&Value::Null))
}

/// Reads an object as the user wrote it in the manifests.
fn read_object(world: &World, name: &str, may_be_absent: bool) -> StepResult<RequestAnswer> {
    let manifests = world.stage.written_manifests()?;

    let exists = manifests.objects.iter().any(|object| object.is_called(name));
    if !exists && may_be_absent {
        // A missing object has no line, so a violation points at the Redis container.
        let whole_container = "";
        let place = world.stage.place_of_field(whole_container);
        let typo_hint = doubt_about_name(&manifests, name);
        return Ok(answer_for_absence(format!("object {name}"), place, typo_hint));
    }
    // A mutant is a deliberate mistake that is put into the manifests, to test that the scenario
    // notices it. The mutant may have removed the object, so that is a violation and not a mistyped
    // name. `mutated` alone is not enough, because it is also true without a mutant.
    let is_under_mutant = world.mutated() && world.stage.case.mutant.is_some();
    if !exists && is_under_mutant {
        return Err(Failure::violated(format!("the manifests have no object {name}")));
    }

    // In any other case, `find_unique` reports a name that matches no object or several.
    let objects: Vec<&Object> = manifests.objects.iter().collect();
    names::find_unique("object", name, &objects).map(answer_for_object)
}

/// Returns an object of the manifests as an answer.
pub(super) fn answer_for_object(object: &Object) -> RequestAnswer {
    let source = AnswerSource {
        title: object.key().to_string(),
        place: Some(object.place.clone()),
        kind: AnswerKind::Object(Arc::new(object.clone())),
    };
    source.value_answer(value_as_written(object))
}

/// Reads a file below the repository's root. The check is skipped if the run tests an untrusted
/// change that may not use this path.
async fn read_file(world: &World, name: &str, may_be_absent: bool) -> StepResult<RequestAnswer> {
    let path = world.stage.case.subject.config.repository_root().join(name);
    if !world.stage.trust().admits_path(&path) {
        return Err(Failure::skipped(world.stage.trust().refuse_path(&path)));
    }

    let bytes = match tokio::fs::read(world.stage.newest_version(&path)).await {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound && may_be_absent => {
            return Ok(answer_for_absence(
                format!("file {name}"),
                None,
                suspected_typo_in_path(&path),
            ));
        }
        Err(error) => {
            return Err(Failure::broken(format!(
                "{} cannot be read: {error}; name it from the repository's root",
                path.display()
            )));
        }
    };
    let text =
        text::decode(&bytes).map_err(|error| Failure::broken(format!("in {name}, {error}")))?;

    // Secrets in the file must be redacted in all output.
    world.evidence().redactor().learn_from_output(text.as_bytes());
    Ok(answer_for_file(name, text))
}

/// Returns a file as an answer. If the file is one YAML or JSON object, the answer has fields whose
/// lines are known. Otherwise the answer is plain text.
fn answer_for_file(name: &str, text: String) -> RequestAnswer {
    let title = format!("the file {name}");
    let place = Place::of_file(name);
    let document = only_document(&text, &place.file).filter(|object| object.json.is_object());
    let Some(object) = document else {
        let source = AnswerSource { title, place: Some(place), kind: AnswerKind::File(None) };
        return source.text_answer(AnswerStatus::Result, &text);
    };

    let value = TypedValue { text, ..TypedValue::from_json(&object.json) };
    let source = AnswerSource {
        title,
        place: Some(object.place.clone()),
        kind: AnswerKind::File(Some(Arc::new(object))),
    };
    source.value_answer(value)
}

/// Returns a message if the path looks mistyped. That is the case if the first of its components
/// that does not exist has a neighbour with nearly the same name.
fn suspected_typo_in_path(path: &Path) -> Option<String> {
    let first_missing = path.ancestors().take_while(|part| !part.exists()).last()?;
    let is_folder = first_missing != path;

    let mut neighbours = Vec::new();
    for entry in first_missing.parent()?.read_dir().ok()?.flatten() {
        if entry.path().is_dir() == is_folder {
            neighbours.push(entry.file_name().to_string_lossy().into_owned());
        }
    }
    spelling::suspected_typo(
        first_missing.file_name()?.to_str()?,
        neighbours.iter().map(String::as_str),
    )
}

/// Returns the logs that were collected in the background during the scenario, one for each run of
/// this instance.
///
/// A Deployment replaces a pod under another name, so the logs cannot be chosen by the name of the
/// instance's pod. Instead, all logs of the workload are taken, except those of its other live
/// pods.
async fn followed_logs(
    world: &mut World,
    instance: &ServerInstance,
) -> StepResult<Vec<FollowedLog>> {
    let workload = &instance.server.id.workload;
    let target = world.stage.target().await?;
    let mut other_live_pods = pods_of(target.as_ref(), workload).await?;
    other_live_pods
        .retain(|pod| pod["metadata"]["name"] != instance.container.pod && !is_terminating(pod));

    Ok(earlier_logs::for_workload(world, workload, |run| {
        let is_of_other_pod = other_live_pods.iter().any(|pod| pod["metadata"]["name"] == run.pod);
        run.container == instance.container.container && !is_of_other_pod
    }))
}

/// Prepends the logs of the runs that the current log does not contain.
fn prepend_earlier_runs(current: RequestAnswer, logs_of_runs: &[FollowedLog]) -> RequestAnswer {
    let mut earlier_texts: Vec<_> =
        logs_of_runs.iter().map(|run| String::from_utf8_lossy(&run.bytes)).collect();
    earlier_texts.retain(|text| !current.text.contains(text.trim()));
    let text = earlier_texts.concat() + &current.text;

    let truncation_reason = logs_of_runs.iter().find_map(|run| run.truncation_reason.as_ref());
    let incomplete_reason = truncation_reason.map(|reason| {
        format!("a part of the log is missing: {reason}; check the log in an earlier step")
    });
    RequestAnswer {
        incomplete_reason: current.incomplete_reason.or(incomplete_reason),
        ..current.source.text_answer(AnswerStatus::Result, &text)
    }
}

/// Reads the output of one Redis, and its `logfile` if it has one.
///
/// The answer is marked as incomplete if that file cannot be read, or if a restart has lost a part
/// of it. The latter shows as fewer starts in the log than `run_count`, the number of runs that the
/// log must cover. That is 0 if the check needs no earlier runs.
async fn read_redis_log(
    world: &mut World,
    instance: &ServerInstance,
    run_count: usize,
) -> StepResult<RequestAnswer> {
    let source = AnswerSource {
        title: format!("the log of {}", instance.name),
        place: Some(instance.server.id.place.clone()),
        kind: AnswerKind::Log,
    };
    let target = world.stage.target().await?;
    let output = container_log(target.as_ref(), &instance.container).await?;

    let log_file = live_or_written_setting(world, instance, "logfile").await?;
    let logs_to_output =
        log_file.is_empty() || log_file.starts_with("/dev/std") || log_file.contains("/fd/");
    if logs_to_output {
        return Ok(source.text_answer(AnswerStatus::Result, &output));
    }

    let directory = live_or_written_setting(world, instance, "dir").await?;
    let path = Path::new(&directory).join(&log_file).display().to_string();
    let Some(content) = read_log_file(target.as_ref(), instance, &path).await? else {
        let incomplete_reason = format!(
            "Redis logs to {log_file}, which is empty or cannot be read; set `logfile \"\"`"
        );
        return Ok(RequestAnswer {
            incomplete_reason: Some(incomplete_reason),
            ..source.text_answer(AnswerStatus::Result, &output)
        });
    };

    let text = output + &content;
    let mut answer = source.text_answer(AnswerStatus::Result, &text);
    let logged_starts = text.matches(START_BANNER).count().max(1);
    if run_count > logged_starts {
        answer.incomplete_reason = Some(format!(
            "{log_file} did not outlive the restart; check the log before it, or set `logfile \"\"`"
        ));
    }
    Ok(answer)
}

/// Reads a file in the container of Redis. Returns `None` if Redis does not answer, or if the file
/// is empty or cannot be read.
async fn read_log_file(
    target: &dyn Target,
    instance: &ServerInstance,
    path: &str,
) -> StepResult<Option<String>> {
    if !instance.is_responsive {
        return Ok(None);
    }
    let output = target.exec(&instance.container, &["cat", path], b"").await?;
    if output.code != 0 || output.stdout.is_empty() {
        return Ok(None);
    }
    Ok(Some(String::from_utf8_lossy(&output.stdout).into_owned()))
}

/// Returns the value of a setting from `CONFIG GET`, or else from the manifests. The fallback is
/// needed because a log can also be read while Redis does not answer.
async fn live_or_written_setting(
    world: &mut World,
    instance: &ServerInstance,
    name: &str,
) -> StepResult<String> {
    if instance.is_responsive {
        let reply = world.send_with_retries(&instance.endpoint, &["CONFIG", "GET", name]).await?;
        if let traffic::Answer::Value(name_and_value) = reply.answer
            && let Some(value) = name_and_value.to_json()[1].as_str()
        {
            return Ok(value.to_owned());
        }
    }

    let setting = instance.server.config.setting(name);
    Ok(setting.map_or_default(|setting| setting.values.concat()))
}

/// Reads the logs of all pods of a workload as one text, because a request may have reached any of
/// them.
async fn read_workload_log(
    world: &mut World,
    name: &str,
    check: &StepCheck,
) -> StepResult<RequestAnswer> {
    let manifests = world.stage.set()?;
    let (workload, container) = names::workload(&manifests, name)?;
    let pods = Box::pin(workloads::running_or_completed_pods(world, &workload)).await?;

    let target = world.stage.target().await?;
    let mut text = String::new();
    let mut lacks_old_lines = false;
    for pod in &pods {
        let container = container_in(pod, container);
        let log = container_log(target.as_ref(), &container).await?;
        let uid = pod["metadata"]["uid"].as_str();
        let newer = old_log::newer_part(world, check, &container, uid, &log);
        lacks_old_lines |= newer.is_some();
        text += newer.unwrap_or(&log);
    }

    let source = AnswerSource {
        title: format!("the log of {}", workload.object.key()),
        place: Some(workload.object.place.clone()),
        kind: AnswerKind::Log,
    };
    if lacks_old_lines {
        return Ok(answer_for_newer_lines(&source, &text));
    }
    let logs_of_runs = earlier_logs::for_workload(world, &workload.object.key(), |run| {
        is_denial(check) && run.container == container
    });
    Ok(prepend_earlier_runs(source.text_answer(AnswerStatus::Result, &text), &logs_of_runs))
}
