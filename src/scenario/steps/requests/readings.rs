//! Reads the subject of a check that needs no earlier request: a setting, a log, an object of the
//! manifests or a file. Reading changes nothing, and yields the same kind of answers as a request.

use super::{
    addressee::{Receivers, receivers},
    answer::{AnswerKind, AnswerSource, AnswerStatus, RequestAnswer},
    object::{doubt_about_name, written},
    spelling,
    typed::TypedValue,
};
use crate::{
    manifest::{Object, Place, decode, only_document},
    scenario::steps::{
        Failure, StepResult, World,
        application::workloads,
        earlier_logs::{self, FollowedLog},
        stage::{
            live::{container_in, is_terminating, pods_of},
            names,
        },
        words::{Addressee, Reading, StepCheck},
        world::runtime::ServerInstance,
    },
    survival::traffic,
    targets::{ContainerRef, Target, TargetError},
};
use serde_json::{Value, json};
use std::{io::ErrorKind, path::Path, sync::Arc, time::Duration};

/// A part of the line that Redis logs at each start.
const BANNER: &str = " is starting oO0Oo";

/// Reads the subject of a check. Unless the check is about existence, an object or a file that does
/// not exist is taken for a mistyped name.
pub(super) async fn read(
    world: &mut World,
    reading: &Reading,
    check: &StepCheck,
    timeout: Duration,
) -> StepResult<Vec<RequestAnswer>> {
    let may_be_absent = check.is_about_existence();
    // A check that denies a text must also see the logs of earlier runs.
    let needs_earlier_logs = check.comparison.positive_form().is_some();

    match reading {
        Reading::Object(name) => Ok(vec![read_object(world, name, may_be_absent)?]),
        Reading::Container => Ok(vec![answer_for_object(&world.stage.redis_object()?)]),
        Reading::File(name) => Ok(vec![read_file(world, name, may_be_absent).await?]),
        Reading::Log(Addressee::Workload(name)) => {
            Ok(vec![read_workload_log(world, name, needs_earlier_logs).await?])
        }
        Reading::Log(to) => read_redis_logs(world, to, needs_earlier_logs, timeout).await,
        Reading::Setting(name, to) => read_setting(world, &name.to_lowercase(), to, timeout).await,
    }
}

/// Reads a setting from each Redis that the addressee stands for.
async fn read_setting(
    world: &mut World,
    name: &str,
    to: &Addressee,
    timeout: Duration,
) -> StepResult<Vec<RequestAnswer>> {
    let Receivers { all: instances, missing } = receivers(world, to, timeout).await?;

    let mut answers = Vec::new();
    for instance in &instances {
        let origin = AnswerSource {
            title: format!("{name}{}", instance.message_suffix(&instances)),
            place: Some(instance.place_of_setting(name)),
            kind: AnswerKind::Setting(name.to_owned()),
        };
        let answer = if instance.answers {
            let value = world.setting_of(instance, name).await?;
            world.evidence().secrets_of(&json!({ name: value }));
            origin.setting(value.as_deref())
        } else {
            origin.answer(AnswerStatus::NoAnswer, &format!("{} does not answer", instance.name))
        };
        answers.push(answer);
    }
    answers.extend(missing.as_deref().map(answer_for_missing_receivers));
    Ok(answers)
}

/// Reads the log of each Redis that the addressee stands for.
async fn read_redis_logs(
    world: &mut World,
    to: &Addressee,
    needs_earlier_logs: bool,
    timeout: Duration,
) -> StepResult<Vec<RequestAnswer>> {
    let Receivers { all: instances, missing } = receivers(world, to, timeout).await?;

    let mut answers = Vec::new();
    for instance in &instances {
        let runs =
            if needs_earlier_logs { followed_logs(world, instance).await? } else { Vec::new() };
        let current_log = read_redis_log(world, instance, runs.len()).await?;
        answers.push(prepend_earlier_runs(current_log, &runs));
    }
    answers.extend(missing.as_deref().map(answer_for_missing_receivers));
    Ok(answers)
}

fn answer_for_missing_receivers(description: &str) -> RequestAnswer {
    let origin = AnswerSource { title: "the request".into(), place: None, kind: AnswerKind::Other };
    origin.answer(AnswerStatus::NotSent, description)
}

/// Returns the answer for an object or a file that does not exist. `doubt` says why its name may be
/// mistyped.
fn answer_for_absence(title: String, place: Option<Place>, doubt: Option<String>) -> RequestAnswer {
    AnswerSource { title, place, kind: AnswerKind::Missing(doubt) }
        .typed(TypedValue::from_json(&Value::Null))
}

fn read_object(world: &World, name: &str, may_be_absent: bool) -> StepResult<RequestAnswer> {
    let set = world.stage.written()?;

    let exists = set.objects.iter().any(|object| object.is_called(name));
    if !exists && may_be_absent {
        // A missing object has no line, so a violation points at the Redis container.
        let place = world.stage.place_of_field("");
        let doubt = doubt_about_name(&set, name);
        return Ok(answer_for_absence(format!("object {name}"), place, doubt));
    }
    // Under a mutant, the name is not mistyped.
    let is_under_mutant = world.mutated() && world.stage.case.mutant.is_some();
    if !exists && is_under_mutant {
        return Err(Failure::violated(format!("the manifests have no object {name}")));
    }

    let objects: Vec<&Object> = set.objects.iter().collect();
    names::only("object", name, &objects).map(answer_for_object)
}

/// Returns an object of the manifests as an answer.
pub(super) fn answer_for_object(object: &Object) -> RequestAnswer {
    let origin = AnswerSource {
        title: object.key().to_string(),
        place: Some(object.place.clone()),
        kind: AnswerKind::Object(Arc::new(object.clone())),
    };
    origin.typed(written(object))
}

/// Reads a file below the repository's root.
async fn read_file(world: &World, name: &str, may_be_absent: bool) -> StepResult<RequestAnswer> {
    let path = world.stage.case.subject.config.root().join(name);
    if !world.stage.trust().admits_path(&path) {
        return Err(Failure::skipped(world.stage.trust().refuse_path(&path)));
    }

    let bytes = match tokio::fs::read(&path).await {
        Ok(bytes) => bytes,
        Err(error) if error.kind() == ErrorKind::NotFound && may_be_absent => {
            return Ok(answer_for_absence(format!("file {name}"), None, doubt_about_file(&path)));
        }
        Err(error) => {
            return Err(Failure::broken(format!(
                "{} cannot be read: {error}; name it from the repository's root",
                path.display()
            )));
        }
    };
    let text = decode(bytes).map_err(|line| {
        Failure::broken(format!("{name}:{line} is no text; save the file as UTF-8"))
    })?;

    world.evidence().redactor().learn_from_output(text.as_bytes());
    Ok(answer_for_file(name, text))
}

/// If the file is one YAML or JSON object, the answer has fields whose lines are known. Otherwise
/// it is a text.
fn answer_for_file(name: &str, text: String) -> RequestAnswer {
    let title = format!("the file {name}");
    let place = Place::of_file(name);
    let document = only_document(&text, &place.file).filter(|object| object.json.is_object());
    let Some(object) = document else {
        let origin = AnswerSource { title, place: Some(place), kind: AnswerKind::File(None) };
        return origin.answer(AnswerStatus::Result, &text);
    };

    let value = TypedValue { text, ..TypedValue::from_json(&object.json) };
    let origin = AnswerSource {
        title,
        place: Some(object.place.clone()),
        kind: AnswerKind::File(Some(Arc::new(object))),
    };
    origin.typed(value)
}

/// Returns a reason to think that the path is mistyped: its first missing part has a neighbour with
/// nearly the same name.
fn doubt_about_file(path: &Path) -> Option<String> {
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

/// Returns the logs that were followed during the scenario: those of the instance's pod, and those
/// of the pods of its workload that were replaced under another name.
async fn followed_logs(
    world: &mut World,
    instance: &ServerInstance,
) -> StepResult<Vec<FollowedLog>> {
    let workload = &instance.server.id.workload;
    let target = world.stage.target().await?;
    let mut other_pods = pods_of(target.as_ref(), workload).await?;
    other_pods
        .retain(|pod| pod["metadata"]["name"] != instance.container.pod && !is_terminating(pod));

    Ok(earlier_logs::for_workload(world, workload, |run| {
        let is_of_other_pod = other_pods.iter().any(|pod| pod["metadata"]["name"] == run.pod);
        run.container == instance.container.container && !is_of_other_pod
    }))
}

/// Prepends the logs of the runs that the current log does not contain.
fn prepend_earlier_runs(current: RequestAnswer, runs: &[FollowedLog]) -> RequestAnswer {
    let mut earlier_texts: Vec<_> =
        runs.iter().map(|run| String::from_utf8_lossy(&run.bytes)).collect();
    earlier_texts.retain(|text| !current.text.contains(text.trim()));
    let text = earlier_texts.concat() + &current.text;

    let reason_for_cut = runs.iter().find_map(|run| run.truncation_reason.as_ref());
    let gap = reason_for_cut.map(|why| {
        format!("a part of the log is missing: {why}; check the log in an earlier step")
    });
    RequestAnswer {
        incomplete_reason: current.incomplete_reason.or(gap),
        ..current.origin.answer(AnswerStatus::Result, &text)
    }
}

/// Reads the output of one Redis, and its `logfile` if it has one. The answer has a gap if that
/// file covers fewer starts than `run_count`.
async fn read_redis_log(
    world: &mut World,
    instance: &ServerInstance,
    run_count: usize,
) -> StepResult<RequestAnswer> {
    let origin = AnswerSource {
        title: format!("the log of {}", instance.name),
        place: Some(instance.server.id.place.clone()),
        kind: AnswerKind::Log,
    };
    let target = world.stage.target().await?;
    let output = container_log(target.as_ref(), &instance.container).await?;

    let file = live_or_written_setting(world, instance, "logfile").await?;
    let logs_to_output = file.is_empty() || file.starts_with("/dev/std") || file.contains("/fd/");
    if logs_to_output {
        return Ok(origin.answer(AnswerStatus::Result, &output));
    }

    let directory = live_or_written_setting(world, instance, "dir").await?;
    let path = Path::new(&directory).join(&file).display().to_string();
    let Some(content) = read_log_file(target.as_ref(), instance, &path).await? else {
        let gap =
            format!("Redis logs to {file}, which is empty or cannot be read; set `logfile \"\"`");
        return Ok(RequestAnswer {
            incomplete_reason: Some(gap),
            ..origin.answer(AnswerStatus::Result, &output)
        });
    };

    let text = output + &content;
    let mut answer = origin.answer(AnswerStatus::Result, &text);
    let logged_starts = text.matches(BANNER).count().max(1);
    if run_count > logged_starts {
        answer.incomplete_reason = Some(format!(
            "{file} did not outlive the restart; check the log before it, or set `logfile \"\"`"
        ));
    }
    Ok(answer)
}

/// Returns `None` if Redis does not answer, or if the file is empty or cannot be read.
async fn read_log_file(
    target: &dyn Target,
    instance: &ServerInstance,
    path: &str,
) -> StepResult<Option<String>> {
    if !instance.answers {
        return Ok(None);
    }
    let output = target.exec(&instance.container, &["cat", path], b"").await?;
    if output.code != 0 || output.stdout.is_empty() {
        return Ok(None);
    }
    Ok(Some(String::from_utf8_lossy(&output.stdout).into_owned()))
}

/// Returns the value of a setting. A log can also be read while Redis does not answer, so the
/// manifests stand in for `CONFIG GET`.
async fn live_or_written_setting(
    world: &mut World,
    instance: &ServerInstance,
    name: &str,
) -> StepResult<String> {
    if instance.answers {
        let reply = world.reply(&instance.endpoint, &["CONFIG", "GET", name]).await?;
        if let traffic::Answer::Value(name_and_value) = reply.answer
            && let Some(value) = name_and_value.to_json()[1].as_str()
        {
            return Ok(value.to_owned());
        }
    }

    let setting = instance.server.config.setting(name);
    Ok(setting.map(|setting| setting.values.concat()).unwrap_or_default())
}

/// Reads the logs of all pods of a workload as one text, because a request may have reached any of
/// them.
async fn read_workload_log(
    world: &mut World,
    name: &str,
    needs_earlier_logs: bool,
) -> StepResult<RequestAnswer> {
    let set = world.stage.set()?;
    let (workload, container) = names::workload(&set, name)?;
    let pods = Box::pin(workloads::running_or_completed_pods(world, &workload)).await?;

    let target = world.stage.target().await?;
    let mut text = String::new();
    for pod in &pods {
        text += &container_log(target.as_ref(), &container_in(pod, container)).await?;
    }

    let origin = AnswerSource {
        title: format!("the log of {}", workload.object.key()),
        place: Some(workload.object.place.clone()),
        kind: AnswerKind::Log,
    };
    let runs = earlier_logs::for_workload(world, &workload.object.key(), |run| {
        needs_earlier_logs && run.container == container
    });
    Ok(prepend_earlier_runs(origin.answer(AnswerStatus::Result, &text), &runs))
}

/// Returns the log of a container, preceded by its log from before the last restart, if any.
async fn container_log(target: &dyn Target, container: &ContainerRef) -> StepResult<String> {
    let previous = match target.logs(container, true).await {
        Err(TargetError::Missing(_)) => Vec::new(),
        result => result?,
    };
    let current = target.logs(container, false).await?;
    Ok(String::from_utf8_lossy(&[previous, current].concat()).into_owned())
}
