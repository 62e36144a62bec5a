//! Requests that change nothing: a setting, a log, an object of the manifests, a file.

use super::{
    addressee::receivers,
    answer::{Answer, Kind, Origin, Status},
    object::{doubt_about_name, written},
    typed::Typed,
};
use crate::{
    manifest::{Object, Place, decode, only_document},
    scenario::steps::{
        Failure, Step, World,
        application::workloads,
        stage::{live::container_in, names},
        words::{Addressee, Reading},
        world::runtime::Instance,
    },
    survival::traffic,
    targets::{ContainerRef, Target, TargetError},
};
use serde_json::{Value, json};
use std::{io::ErrorKind, path::Path, sync::Arc, time::Duration};

/// Unless `may_be_absent`, an object or a file that does not exist is taken for a mistyped name.
pub(super) async fn read(world: &mut World, reading: &Reading, may_be_absent: bool, patience: Duration) -> Step<Vec<Answer>> {
    let (setting, to) = match reading {
        Reading::Object(name) => return object(world, name, may_be_absent).map(|answer| vec![answer]),
        Reading::Container => return Ok(vec![of_object(&world.stage.redis_object()?)]),
        Reading::File(name) => return file(world, name, may_be_absent).await.map(|answer| vec![answer]),
        Reading::Log(Addressee::Workload(name)) => return log_of_workload(world, name).await.map(|answer| vec![answer]),
        Reading::Log(to) => (None, to),
        Reading::Setting(name, to) => (Some(name.to_lowercase()), to),
    };
    let (found, mut answers) = (receivers(world, to, patience).await?, Vec::new());
    for instance in &found.all {
        let Some(name) = &setting else {
            answers.push(log_of_redis(world, instance).await?);
            continue;
        };
        let (title, place) = (format!("{name}{}", instance.among(&found.all)), Some(instance.place_of_setting(name)));
        let origin = Origin { title, place, kind: Kind::Setting(name.clone()) };
        answers.push(if instance.answers {
            let value = world.setting_of(instance, name).await?;
            world.evidence().secrets_of(&json!({ name: value }));
            origin.setting(value.as_deref())
        } else {
            origin.answer(Status::NoAnswer, &format!("{} does not answer", instance.name))
        });
    }
    let request = Origin { title: "the request".into(), place: None, kind: Kind::Other };
    answers.extend(found.missing.map(|who| request.answer(Status::NotSent, &who)));
    Ok(answers)
}

fn missing(title: String, place: Option<Place>, doubt: Option<String>) -> Answer {
    Origin { title, place, kind: Kind::Missing(doubt) }.typed(Typed::of_json(&Value::Null))
}

fn object(world: &World, name: &str, may_be_absent: bool) -> Step<Answer> {
    let set = world.stage.written()?;
    // Under a mutant, the name is not mistyped.
    if (may_be_absent || world.mutated() && world.stage.case.mutant.is_some()) && !set.objects.iter().any(|object| object.is_called(name)) {
        // A missing object has no line, so a violation points at the Redis container.
        let absent = missing(format!("object {name}"), world.stage.place_of_field(""), doubt_about_name(&set, name));
        return if may_be_absent { Ok(absent) } else { Err(Failure::violated(format!("the manifests have no object {name}"))) };
    }
    names::only("object", name, &set.objects.iter().collect::<Vec<_>>()).map(of_object)
}

fn of_object(object: &Object) -> Answer {
    let origin =
        Origin { title: object.key().to_string(), place: Some(object.place.clone()), kind: Kind::Object(Arc::new(object.clone())) };
    origin.typed(written(object))
}

/// A file below the repository's root. One of YAML or JSON has fields with lines.
async fn file(world: &World, name: &str, may_be_absent: bool) -> Step<Answer> {
    let path = world.stage.case.subject.config.root().join(name);
    if !world.stage.trust().admits_path(&path) {
        return Err(Failure::skipped(world.stage.trust().refuse_path(&path)));
    }
    let text = match tokio::fs::read(&path).await.map(decode) {
        Ok(Ok(text)) => text,
        Ok(Err(line)) => return Err(Failure::broken(format!("{name}:{line} is no text; save the file as UTF-8"))),
        Err(error) if error.kind() == ErrorKind::NotFound && may_be_absent => return Ok(missing(format!("file {name}"), None, None)),
        Err(error) => {
            return Err(Failure::broken(format!("{} cannot be read: {error}; name it from the repository's root", path.display())));
        }
    };
    world.evidence().redactor().learn_from_output(text.as_bytes());
    let (title, place) = (format!("the file {name}"), Place::of_file(name));
    Ok(match only_document(&text, &place.file).filter(|object| object.json.is_object()) {
        Some(object) => {
            let value = Typed { text, ..Typed::of_json(&object.json) };
            Origin { title, place: Some(object.place.clone()), kind: Kind::File(Some(Arc::new(object))) }.typed(value)
        }
        None => Origin { title, place: Some(place), kind: Kind::File(None) }.answer(Status::Result, &text),
    })
}

/// Its output, and its `logfile` if it has one.
async fn log_of_redis(world: &mut World, instance: &Instance) -> Step<Answer> {
    let origin = Origin { title: format!("the log of {}", instance.name), place: Some(instance.server.id.place.clone()), kind: Kind::Log };
    let target = world.stage.target().await?;
    let output = log(target.as_ref(), &instance.container).await?;
    let file = setting_or_written(world, instance, "logfile").await?;
    let is_output = file.is_empty() || file.starts_with("/dev/std") || file.contains("/fd/");
    if is_output {
        return Ok(origin.answer(Status::Result, &output));
    }
    let path = Path::new(&setting_or_written(world, instance, "dir").await?).join(&file).display().to_string();
    let read = if instance.answers { Some(target.exec(&instance.container, &["cat", &path], b"").await?) } else { None };
    Ok(match read.filter(|read| read.code == 0 && !read.stdout.is_empty()) {
        Some(read) => origin.answer(Status::Result, &[output.as_str(), &String::from_utf8_lossy(&read.stdout)].concat()),
        None => {
            let gap = format!("Redis logs to {file}, which is empty or cannot be read; set `logfile \"\"`");
            Answer { gap: Some(gap), ..origin.answer(Status::Result, &output) }
        }
    })
}

/// A log can also be read while Redis does not answer, so the manifests stand in for `CONFIG GET`.
async fn setting_or_written(world: &mut World, instance: &Instance, name: &str) -> Step<String> {
    if instance.answers
        && let traffic::Answer::Value(reply) = world.reply(&instance.endpoint, &["CONFIG", "GET", name]).await?.answer
        && let Some(value) = reply.to_json()[1].as_str()
    {
        return Ok(value.to_owned());
    }
    Ok(instance.server.config.setting(name).map(|setting| setting.values.concat()).unwrap_or_default())
}

/// The logs of all its pods as one, because a request may have reached any of them.
async fn log_of_workload(world: &mut World, name: &str) -> Step<Answer> {
    let set = world.stage.set()?;
    let (workload, container) = names::workload(&set, name)?;
    let (pods, target, mut text) = (workloads::running(world, &workload).await?, world.stage.target().await?, String::new());
    for pod in &pods {
        text += &log(target.as_ref(), &container_in(pod, container)).await?;
    }
    let origin =
        Origin { title: format!("the log of {}", workload.object.key()), place: Some(workload.object.place.clone()), kind: Kind::Log };
    Ok(origin.answer(Status::Result, &text))
}

/// With the log of the run before the last restart, if there is one.
async fn log(target: &dyn Target, container: &ContainerRef) -> Step<String> {
    let previous = match target.logs(container, true).await {
        Err(TargetError::Missing(_)) => Vec::new(),
        read => read?,
    };
    Ok(String::from_utf8_lossy(&[previous, target.logs(container, false).await?].concat()).into_owned())
}
