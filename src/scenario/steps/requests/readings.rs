//! Requests that change nothing: a setting, a log, an object of the manifests, a file.

use super::{
    addressee::receivers,
    answer::{Answer, Kind, Origin, Status},
    object::{doubt_about_name, written},
    spelling,
    typed::Typed,
};
use crate::{
    manifest::{Object, Place, decode, only_document},
    scenario::steps::{
        Failure, Step, World,
        application::workloads,
        earlier_logs::{self, Log},
        stage::{
            live::{container_in, is_terminating, pods_of},
            names,
        },
        words::{Addressee, Check, Reading},
        world::runtime::Instance,
    },
    survival::traffic,
    targets::{ContainerRef, Target, TargetError},
};
use serde_json::{Value, json};
use std::{io::ErrorKind, path::Path, sync::Arc, time::Duration};

/// What Redis logs at each start.
const BANNER: &str = " is starting oO0Oo";

/// Unless the check is about existence, an object or a file that does not exist is taken for a
/// mistyped name.
pub(super) async fn read(
    world: &mut World,
    reading: &Reading,
    check: &Check,
    patience: Duration,
) -> Step<Vec<Answer>> {
    let may_be_absent = check.is_about_existence();
    let is_denial = check.comparison.denied().is_some();
    let (setting, to) = match reading {
        Reading::Object(name) => {
            return object(world, name, may_be_absent).map(|answer| vec![answer]);
        }
        Reading::Container => return Ok(vec![of_object(&world.stage.redis_object()?)]),
        Reading::File(name) => {
            return file(world, name, may_be_absent).await.map(|answer| vec![answer]);
        }
        Reading::Log(Addressee::Workload(name)) => {
            return log_of_workload(world, name, is_denial).await.map(|answer| vec![answer]);
        }
        Reading::Log(to) => (None, to),
        Reading::Setting(name, to) => (Some(name.to_lowercase()), to),
    };
    let (found, mut answers) = (receivers(world, to, patience).await?, Vec::new());
    for instance in &found.all {
        let Some(name) = &setting else {
            let runs = if is_denial { runs_of(world, instance).await? } else { Vec::new() };
            answers.push(with_earlier(log_of_redis(world, instance, runs.len()).await?, &runs));
            continue;
        };
        let (title, place) = (
            format!("{name}{}", instance.among(&found.all)),
            Some(instance.place_of_setting(name)),
        );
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
    if (may_be_absent || world.mutated() && world.stage.case.mutant.is_some())
        && !set.objects.iter().any(|object| object.is_called(name))
    {
        // A missing object has no line, so a violation points at the Redis container.
        let absent = missing(
            format!("object {name}"),
            world.stage.place_of_field(""),
            doubt_about_name(&set, name),
        );
        return if may_be_absent {
            Ok(absent)
        } else {
            Err(Failure::violated(format!("the manifests have no object {name}")))
        };
    }
    names::only("object", name, &set.objects.iter().collect::<Vec<_>>()).map(of_object)
}

pub(super) fn of_object(object: &Object) -> Answer {
    let origin = Origin {
        title: object.key().to_string(),
        place: Some(object.place.clone()),
        kind: Kind::Object(Arc::new(object.clone())),
    };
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
        Ok(Err(line)) => {
            return Err(Failure::broken(format!(
                "{name}:{line} is no text; save the file as UTF-8"
            )));
        }
        Err(error) if error.kind() == ErrorKind::NotFound && may_be_absent => {
            return Ok(missing(format!("file {name}"), None, doubt_about_file(&path)));
        }
        Err(error) => {
            return Err(Failure::broken(format!(
                "{} cannot be read: {error}; name it from the repository's root",
                path.display()
            )));
        }
    };
    world.evidence().redactor().learn_from_output(text.as_bytes());
    let (title, place) = (format!("the file {name}"), Place::of_file(name));
    Ok(match only_document(&text, &place.file).filter(|object| object.json.is_object()) {
        Some(object) => {
            let value = Typed { text, ..Typed::of_json(&object.json) };
            Origin {
                title,
                place: Some(object.place.clone()),
                kind: Kind::File(Some(Arc::new(object))),
            }
            .typed(value)
        }
        None => Origin { title, place: Some(place), kind: Kind::File(None) }
            .answer(Status::Result, &text),
    })
}

/// Whether the first part of the path that is missing has a neighbour with nearly its name.
fn doubt_about_file(path: &Path) -> Option<String> {
    let first_missing = path.ancestors().take_while(|part| !part.exists()).last()?;
    let is_folder = first_missing != path;
    let entries = first_missing
        .parent()?
        .read_dir()
        .ok()?
        .flatten()
        .filter(|entry| entry.path().is_dir() == is_folder);
    let names: Vec<String> =
        entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect();
    spelling::doubt(first_missing.file_name()?.to_str()?, names.iter().map(String::as_str))
}

/// The followed logs of its pod, and of the pods of its workload that were replaced under another
/// name.
async fn runs_of(world: &mut World, instance: &Instance) -> Step<Vec<Log>> {
    let workload = &instance.server.id.workload;
    let mut others = pods_of(world.stage.target().await?.as_ref(), workload).await?;
    others.retain(|pod| pod["metadata"]["name"] != instance.container.pod && !is_terminating(pod));
    Ok(earlier_logs::of(world, workload, |run| {
        run.container == instance.container.container
            && others.iter().all(|pod| pod["metadata"]["name"] != run.pod)
    }))
}

/// Puts the runs that the present log lacks before it.
fn with_earlier(present: Answer, runs: &[Log]) -> Answer {
    let mut texts: Vec<_> = runs.iter().map(|run| String::from_utf8_lossy(&run.bytes)).collect();
    texts.retain(|text| !present.text.contains(text.trim()));
    let cut = runs.iter().find_map(|run| run.cut.as_ref());
    let gap = cut.map(|why| {
        format!("a part of the log is missing: {why}; check the log in an earlier step")
    });
    Answer {
        gap: present.gap.or(gap),
        ..present.origin.answer(Status::Result, &(texts.concat() + &present.text))
    }
}

/// Its output, and its `logfile` if it has one. The file must cover so many `runs`.
async fn log_of_redis(world: &mut World, instance: &Instance, runs: usize) -> Step<Answer> {
    let origin = Origin {
        title: format!("the log of {}", instance.name),
        place: Some(instance.server.id.place.clone()),
        kind: Kind::Log,
    };
    let target = world.stage.target().await?;
    let output = log(target.as_ref(), &instance.container).await?;
    let file = setting_or_written(world, instance, "logfile").await?;
    let is_output = file.is_empty() || file.starts_with("/dev/std") || file.contains("/fd/");
    if is_output {
        return Ok(origin.answer(Status::Result, &output));
    }
    let path = Path::new(&setting_or_written(world, instance, "dir").await?)
        .join(&file)
        .display()
        .to_string();
    let read = if instance.answers {
        Some(target.exec(&instance.container, &["cat", &path], b"").await?)
    } else {
        None
    };
    Ok(match read.filter(|read| read.code == 0 && !read.stdout.is_empty()) {
        Some(read) => {
            let text = output + &String::from_utf8_lossy(&read.stdout);
            let is_partial = runs > text.matches(BANNER).count().max(1);
            let gap = is_partial.then(|| {
                format!(
                    "{file} did not outlive the restart; check the log before it, or set `logfile \
                     \"\"`"
                )
            });
            Answer { gap, ..origin.answer(Status::Result, &text) }
        }
        None => {
            let gap = format!(
                "Redis logs to {file}, which is empty or cannot be read; set `logfile \"\"`"
            );
            Answer { gap: Some(gap), ..origin.answer(Status::Result, &output) }
        }
    })
}

/// A log can also be read while Redis does not answer, so the manifests stand in for `CONFIG GET`.
async fn setting_or_written(world: &mut World, instance: &Instance, name: &str) -> Step<String> {
    if instance.answers
        && let traffic::Answer::Value(reply) =
            world.reply(&instance.endpoint, &["CONFIG", "GET", name]).await?.answer
        && let Some(value) = reply.to_json()[1].as_str()
    {
        return Ok(value.to_owned());
    }
    Ok(instance
        .server
        .config
        .setting(name)
        .map(|setting| setting.values.concat())
        .unwrap_or_default())
}

/// The logs of all its pods as one, because a request may have reached any of them.
async fn log_of_workload(world: &mut World, name: &str, is_denial: bool) -> Step<Answer> {
    let set = world.stage.set()?;
    let (workload, container) = names::workload(&set, name)?;
    let pods = Box::pin(workloads::running_or_completed(world, &workload)).await?;
    let (target, mut text) = (world.stage.target().await?, String::new());
    for pod in &pods {
        text += &log(target.as_ref(), &container_in(pod, container)).await?;
    }
    let origin = Origin {
        title: format!("the log of {}", workload.object.key()),
        place: Some(workload.object.place.clone()),
        kind: Kind::Log,
    };
    let runs = earlier_logs::of(world, &workload.object.key(), |run| {
        is_denial && run.container == container
    });
    Ok(with_earlier(origin.answer(Status::Result, &text), &runs))
}

/// With the log of the run before the last restart, if there is one.
async fn log(target: &dyn Target, container: &ContainerRef) -> Step<String> {
    let previous = match target.logs(container, true).await {
        Err(TargetError::Missing(_)) => Vec::new(),
        read => read?,
    };
    Ok(String::from_utf8_lossy(&[previous, target.logs(container, false).await?].concat())
        .into_owned())
}
