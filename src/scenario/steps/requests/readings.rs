//! Requests that change nothing: a setting, a log, an object of the manifests, a file.

use super::{
    addressee::receivers,
    answer::{Answer, Kind, Origin, Status},
};
use crate::{
    manifest::{Object, Place, decode, only_document},
    scenario::steps::{
        Failure, Step, World,
        application::workloads,
        stage::{live::container_in, names},
        words::{Addressee, Reading},
    },
    targets::{ContainerRef, Target, TargetError},
};
use serde_json::{Value, json};
use std::{io::ErrorKind, sync::Arc, time::Duration};

/// Unless `may_be_absent`, an object or a file that does not exist is taken for a mistyped name.
pub(super) async fn read(world: &mut World, reading: &Reading, may_be_absent: bool, patience: Duration) -> Step<Vec<Answer>> {
    let (setting, to) = match reading {
        Reading::Object(name) => return object(world, name, may_be_absent).map(|answer| vec![answer]),
        Reading::File(name) => return file(world, name, may_be_absent).await.map(|answer| vec![answer]),
        Reading::Log(Addressee::Workload(name)) => return log_of_workload(world, name).await.map(|answer| vec![answer]),
        Reading::Log(to) => (None, to),
        Reading::Setting(name, to) => (Some(name.to_lowercase()), to),
    };
    let (found, mut answers) = (receivers(world, to, patience).await?, Vec::new());
    for instance in &found.all {
        let Some(name) = &setting else {
            let origin = plain(format!("the log of {}", instance.name), Some(instance.server.id.place.clone()));
            answers.push(origin.answer(Status::Result, &log(world.stage.target().await?.as_ref(), &instance.container).await?));
            continue;
        };
        let (title, place) = (format!("{name}{}", instance.among(&found.all)), Some(instance.place_of_setting(name)));
        let origin = Origin { title, place, kind: Kind::Setting(name.clone()) };
        answers.push(if instance.answers {
            let value = json!(world.setting_of(instance, name).await?);
            world.evidence().secrets_of(&json!({ name: value }));
            origin.value(value)
        } else {
            origin.answer(Status::NoAnswer, &format!("{} does not answer", instance.name))
        });
    }
    answers.extend(found.missing.map(|who| plain("the request".into(), None).answer(Status::NotSent, &who)));
    Ok(answers)
}

fn plain(title: String, place: Option<Place>) -> Origin {
    Origin { title, place, kind: Kind::Other }
}

fn missing(title: String, place: Option<Place>) -> Answer {
    Origin { title, place, kind: Kind::Missing }.value(Value::Null)
}

fn document(title: String, object: &Object) -> Answer {
    Origin { title, place: Some(object.place.clone()), kind: Kind::Document(Arc::new(object.clone())) }.value(object.json.clone())
}

fn object(world: &World, name: &str, may_be_absent: bool) -> Step<Answer> {
    let set = world.stage.written()?;
    // Under a mutant, the name is not mistyped.
    if (may_be_absent || world.mutated() && world.stage.case.mutant.is_some()) && !set.objects.iter().any(|object| object.is_called(name)) {
        // A missing object has no line, so a violation points at the Redis container.
        let absent = missing(format!("object {name}"), world.stage.place_of_field(""));
        return if may_be_absent { Ok(absent) } else { Err(Failure::violated(format!("the manifests have no object {name}"))) };
    }
    let object = names::only("object", name, &set.objects.iter().collect::<Vec<_>>())?;
    Ok(document(object.key().to_string(), object))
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
        Err(error) if error.kind() == ErrorKind::NotFound && may_be_absent => return Ok(missing(format!("file {name}"), None)),
        Err(error) => {
            return Err(Failure::broken(format!("{} cannot be read: {error}; name it from the repository's root", path.display())));
        }
    };
    world.evidence().redactor().learn_from_output(text.as_bytes());
    let (title, place) = (format!("the file {name}"), Place::of_file(name));
    Ok(match only_document(&text, &place.file).filter(|object| object.json.is_object()) {
        Some(object) => Answer { text, ..document(title, &object) },
        None => plain(title, Some(place)).answer(Status::Result, &text),
    })
}

/// The logs of all its pods as one, because a request may have reached any of them.
async fn log_of_workload(world: &mut World, name: &str) -> Step<Answer> {
    let set = world.stage.set()?;
    let (workload, container) = names::workload(&set, name)?;
    let (pods, target, mut text) = (workloads::running(world, &workload).await?, world.stage.target().await?, String::new());
    for pod in &pods {
        text += &log(target.as_ref(), &container_in(pod, container)).await?;
    }
    Ok(plain(format!("the log of {}", workload.object.key()), Some(workload.object.place.clone())).answer(Status::Result, &text))
}

/// With the log of the run before the last restart, if there is one.
async fn log(target: &dyn Target, container: &ContainerRef) -> Step<String> {
    let previous = match target.logs(container, true).await {
        Err(TargetError::Missing(_)) => Vec::new(),
        read => read?,
    };
    Ok(String::from_utf8_lossy(&[previous, target.logs(container, false).await?].concat()).into_owned())
}
