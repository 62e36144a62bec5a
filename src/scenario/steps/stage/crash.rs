//! Explains a container that does not start, with the end of its log and the line of the manifests that it quotes.

use crate::{
    base::wait::{Look, Until, watched},
    manifest::{Object, ObjectKey, Place, Roles, Workload, json::text, roles::Config},
    rules::{Lack, StandIn},
    scenario::steps::{
        Failure, Step,
        stage::{
            Stage,
            live::{container_in, is_terminating, pods_of},
        },
    },
    survival::{
        fault::key_of,
        wordings::{Logged, refused_lines},
    },
    targets::{
        Capability, ContainerRef, Obstacle, RESTARTS, Target, permanent_obstacle,
        status::{ContainerKind, ContainerStatus},
    },
    verdicts::Cause,
};
use std::{collections::BTreeSet, future::Future, time::Duration};

/// How many lines of a log are reported.
const LOG_LINES: usize = 6;
/// Longer than any wait beside which programs are watched.
const ALL_THE_TIME: Duration = Duration::from_secs(24 * 60 * 60);
/// An init container that misses the same tool this often is taken to wait for it in a loop.
const REPEATS: usize = 5;

impl Stage {
    /// Waits for `wait`, but ends as soon as a container of these workloads cannot start.
    pub(crate) async fn while_these_start<T>(&mut self, workloads: &[ObjectKey], wait: impl Future<Output = Step<T>>) -> Step<T> {
        let (target, set) = (self.target().await?, self.set()?);
        let missing_tool = self.missing_tool(workloads.iter().cloned().collect()).await?;
        let poll = || async {
            for workload in workloads.iter().filter_map(|key| set.get(key).and_then(Workload::of)) {
                for pod in pods_of(target.as_ref(), &workload.object.key()).await?.iter().filter(|pod| !is_terminating(pod)) {
                    if let Some(obstacle) = workload.containers().find_map(|container| permanent_obstacle(pod, container.name(), RESTARTS))
                    {
                        return Ok(Look::Ready((workload.object, key_of(pod).name, obstacle)));
                    }
                }
            }
            Ok(Look::NotYet("all start".into()))
        };
        let ended = Until::within(ALL_THE_TIME).on(target.changes()).every(Duration::from_secs(1));
        let (object, pod, obstacle) = tokio::select! {
            biased;
            answer = wait => return answer,
            missing = missing_tool => return Err(missing?),
            ended = watched(drop, ended.met::<_, Failure, _>("a program that does not start", poll)) => ended?,
        };
        Err(self.not_started(object, &pod, &obstacle).await)
    }

    /// A wait that ends when a start script of these workloads keeps calling a tool that the stand-in for its image lacks.
    pub(in crate::scenario::steps) async fn missing_tool(
        &mut self,
        workloads: BTreeSet<ObjectKey>,
    ) -> Step<impl Future<Output = Step<Failure>> + use<>> {
        let (target, set, roles) = (self.target().await?, self.set()?, self.roles()?);
        let applied = self.applied().cloned().unwrap_or_default();
        // Progress shows the wait beside which this one runs.
        Ok(watched(drop, async move {
            let started = std::cell::RefCell::new(BTreeSet::new());
            let poll = || async {
                for object in workloads.iter().filter_map(|workload| set.get(workload)) {
                    for container in starting_containers(target.as_ref(), &object.key(), &roles).await? {
                        let Some((image, place)) = image_of(object, &container.container) else { continue };
                        let Some(stand_in) = StandIn::applied(&applied, &image).filter(|_| !started.borrow().contains(&container)) else {
                            continue;
                        };
                        // Its pod may be gone by now.
                        let Ok(log) = target.logs(&container, false).await else { continue };
                        let log = String::from_utf8_lossy(&log);
                        if Logged::Started.is_in(&log) {
                            started.borrow_mut().insert(container);
                        } else if let Some(lack) = repeated_miss(stand_in, &log) {
                            return Ok(Look::Ready(Failure::unsupported(Capability::Program(image), lack.at(&place))));
                        }
                    }
                }
                Ok(Look::NotYet("no tool is missing".into()))
            };
            Until::within(ALL_THE_TIME).every(Duration::from_secs(2)).met("an init container that lacks a tool", poll).await
        }))
    }

    /// The failure for a container of this workload that does not start.
    pub(in crate::scenario::steps) async fn not_started(&mut self, object: &Object, pod: &str, obstacle: &Obstacle) -> Failure {
        let workload = object.key();
        let (what, config) = match self.program(&workload, obstacle.ending.as_deref()) {
            Some(_) if obstacle.ending.as_ref().is_some_and(|name| self.is_sidecar(object, name)) => {
                (format!("a sidecar of {workload}"), None)
            }
            Some((what, config)) => (what.to_owned(), Some(config)),
            None => (workload.to_string(), None),
        };
        let words = obstacle.words.trim_end_matches([':', ' ']);
        let mut cause = Cause { text: format!("{what} does not start: {words}"), ..Cause::default() };
        let Some(ending) = &obstacle.ending else {
            let place = quoted(&obstacle.words).and_then(|name| place_of_text(object, name)).unwrap_or_else(|| object.place.clone());
            let text = format!("{}, at {place}", cause.text);
            // What such a set needs from outside was made for it: what is missing all the same is a mistake.
            let failure = if obstacle.missing && !self.is_complete {
                Failure::skipped(format!("{text}; add what is missing to the manifests"))
            } else {
                Failure::violated(text)
            };
            return failure.standing_at([place]).caused_by(cause);
        };
        if words.contains(": starting the container: ") {
            // Our own work failed, and not the manifests.
            return Failure::broken(cause.text);
        }
        let (image, place) = image_of(object, ending).unwrap_or_else(|| (String::new(), object.place.clone()));
        cause.last_words =
            self.log_tail(&ContainerRef { namespace: workload.namespace, pod: pod.to_owned(), container: ending.clone() }).await;
        let stand_in = StandIn::applied(&self.applied().cloned().unwrap_or_default(), &image);
        if let Some(lack) = stand_in.and_then(|stand_in| stand_in.lacks_to_start(words, &cause.last_words)) {
            return Failure::unsupported(Capability::Program(image), lack.at(&place));
        }
        let place = config.and_then(|config| place_of_directive(&config, &cause.last_words)).unwrap_or(place);
        let log =
            if cause.last_words.is_empty() { "it says nothing".to_owned() } else { format!("its log: {}", cause.last_words.join(" / ")) };
        let of_file = self.doubt_about_file(object, ending, &cause.last_words).await;
        let failure = Failure::violated(format!("{}, at {place}; {log}", cause.text)).standing_at([place]).caused_by(cause);
        self.doubt_about_crash(&object.key()).map_or_else(|broken| broken, |doubt| failure.unless(doubt.or(of_file)))
    }

    /// Whether a container runs beside Redis or Sentinel, which start without it.
    pub(super) fn is_sidecar(&self, object: &Object, name: &str) -> bool {
        let is_server =
            self.roles().is_ok_and(|roles| roles.servers().any(|server| server.id.workload == object.key() && server.id.name == name));
        !is_server
            && Workload::of(object)
                .is_some_and(|workload| workload.containers().any(|container| container.name() == name && !container.init))
    }

    /// What runs in a container of the workload, by its role. An init container keeps the first server of its pod from starting.
    fn program(&self, workload: &ObjectKey, container: Option<&str>) -> Option<(&'static str, Config)> {
        let roles = self.roles().ok()?;
        let redis = roles.redis.iter().map(|redis| ("Redis", &redis.server));
        let sentinels = roles.sentinels.iter().map(|sentinel| ("Sentinel", &sentinel.server));
        let mut all: Vec<_> = redis.chain(sentinels).filter(|(_, server)| server.id.workload == *workload).collect();
        all.sort_by_key(|(_, server)| container != Some(server.id.name.as_str()));
        all.first().map(|(what, server)| (*what, server.config.clone()))
    }

    /// The end of what a container wrote, without its times; nothing where it wrote nothing.
    async fn log_tail(&mut self, container: &ContainerRef) -> Vec<String> {
        let Ok(target) = self.target().await else { return Vec::new() };
        for previous in [false, true] {
            let Ok(log) = target.logs(container, previous).await else { continue };
            let words = end_of(&String::from_utf8_lossy(&log));
            if !words.is_empty() {
                return words;
            }
        }
        Vec::new()
    }
}

/// The running containers whose script may hold up a server.
async fn starting_containers(target: &dyn Target, workload: &ObjectKey, roles: &Roles) -> Step<Vec<ContainerRef>> {
    let mut running = Vec::new();
    for pod in &pods_of(target, workload).await? {
        let is_server = |name: &str| roles.servers().any(|server| server.id.workload == *workload && server.id.name == name);
        let holds_up = |status: &ContainerStatus<'_>| {
            is_server(status.name) || status.kind != ContainerKind::Main && pod["status"]["phase"] == "Pending"
        };
        running.extend(
            ContainerStatus::all(pod).filter(ContainerStatus::is_running).filter(holds_up).map(|status| container_in(pod, status.name)),
        );
    }
    Ok(running)
}

/// The last tool that a log misses, if the log repeats that line.
fn repeated_miss(stand_in: StandIn<'_>, log: &str) -> Option<Lack> {
    let (last, lack) = log.lines().rev().find_map(|line| Some((line, stand_in.lacks_program([line])?)))?;
    (log.lines().filter(|line| *line == last).count() >= REPEATS).then_some(lack)
}

/// The lines that show why a program exited: from the error on, if Redis names one, or else the last ones.
fn end_of(log: &str) -> Vec<String> {
    let mut lines: Vec<&str> = log.lines().map(without_time).filter(|line| !line.is_empty()).collect();
    // A Go program, such as the exporter, prints its whole help after the wrong flag.
    if let Some(help @ 1..) = lines.iter().rposition(|line| line.starts_with("Usage of ")) {
        lines.truncate(help);
    }
    let error = lines.iter().rposition(|line| Logged::ConfigError.is_in(line));
    let error = error.or_else(|| lines.iter().rposition(|line| Logged::UnknownSetting.is_in(line)));
    let last = lines.len().saturating_sub(LOG_LINES);
    lines[error.unwrap_or(last)..].iter().take(LOG_LINES).map(|line| (*line).to_owned()).collect()
}

/// The message of a line of Redis' log, `1:X 21 Dec 2026 07:36:00.123 # the message`: two that end for the same reason say the same.
fn without_time(line: &str) -> &str {
    let line = line.trim();
    let is_stamp = |stamp: &str| stamp.split_once(':').is_some_and(|(process, role)| process.parse::<u32>().is_ok() && role.len() == 1);
    let mut parts = line.splitn(7, ' ');
    match (parts.next().is_some_and(is_stamp), parts.nth(5)) {
        (true, Some(message)) => message.trim(),
        _ => line,
    }
}

/// Where the line stands that Redis quotes since it does not understand it: `>>> 'save 900 1 # often'`.
fn place_of_directive(config: &Config, words: &[String]) -> Option<Place> {
    let line = words.iter().find_map(|line| refused_lines(line).next())?.trim_end_matches('\'');
    let mut parts = line.split_whitespace().map(|part| part.trim_matches('"'));
    let (name, values) = (parts.next()?.to_lowercase(), parts.collect::<Vec<_>>());
    let settings = config.settings(&name);
    // A comment behind the values may be a part of neither.
    let alike =
        |setting: &&crate::manifest::roles::Setting| setting.values.iter().zip(&values).take_while(|(one, other)| one == *other).count();
    settings.iter().rev().max_by_key(alike).map(|setting| setting.place.clone())
}

/// The image of that container as it is written, and its location.
fn image_of(object: &Object, name: &str) -> Option<(String, Place)> {
    let container = Workload::of(object)?.containers().find(|container| container.name() == name)?;
    Some((text(container.json, "/image").to_owned(), object.place_of(&container.pointer)))
}

/// Where the manifests name it.
fn place_of_text(object: &Object, text: &str) -> Option<Place> {
    object.places.keys().find(|pointer| object.str_at(pointer) == Some(text)).map(|pointer| object.place_of(pointer))
}

/// The first text in double quotes.
fn quoted(words: &str) -> Option<&str> {
    let (_, rest) = words.split_once('"')?;
    rest.split_once('"').map(|(name, _)| name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{manifest::ManifestSet, scenario::steps::stage::workload::Redis};

    const SET: &str = "\
apiVersion: v1
kind: ConfigMap
metadata: { name: conf }
data:
  redis.conf: |
    appendonly yes
    save 300 10
    save 900 1 # often
---
apiVersion: apps/v1
kind: StatefulSet
metadata: { name: redis }
spec:
  selector: { matchLabels: { app: redis } }
  template:
    metadata: { labels: { app: redis } }
    spec:
      containers:
      - name: redis
        image: redis:7
        command: [redis-server, /etc/redis.conf]
        volumeMounts: [{ name: conf, mountPath: /etc/redis.conf, subPath: redis.conf }]
      volumes: [{ name: conf, configMap: { name: conf } }]
";

    #[rstest::rstest]
    #[case(&["Reading the configuration file, at line 3", ">>> 'save 900 1 # often'", "Invalid save parameters"], Some(8))]
    #[case(&[">>> 'appendonly \"yes\"'"], Some(6))]
    #[case(&["Bad file format"], None)]
    fn the_line_that_redis_quotes_is_found_in_the_manifests(#[case] words: &[&str], #[case] line: Option<u64>) {
        let set = ManifestSet::parse(SET, "redis.yaml").expect("is read");
        let redis = Redis::in_set(&set, None).expect("there is one");
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        assert_eq!(place_of_directive(&redis.role.server.config, &words).map(|place| place.line), line);
    }

    #[test]
    fn the_error_is_quoted_and_no_time() {
        let log = "7:X 21 Dec 2026 07:36:00.123 # Sentinel started\n\n*** FATAL CONFIG FILE ERROR (Redis 7.2.4) ***\nReading the configuration file, at line 4\n";
        assert_eq!(end_of(log), ["*** FATAL CONFIG FILE ERROR (Redis 7.2.4) ***", "Reading the configuration file, at line 4"]);
        assert_eq!(end_of("7:X 21 Dec 2026 07:36:00.123 # Can't open  the log\n"), ["Can't open  the log"]);
        assert_eq!(end_of("unknown flag: -x\nUsage of /redis_exporter:\n  -version\n"), ["unknown flag: -x"]);
    }

    #[test]
    fn every_log_has_an_end_of_few_lines() {
        const PARTS: [&str; 7] = ["\n", " ", "7:X 21 Dec 2026 07:36:00.123 # ", "*** FATAL", "é:", "1:M", "bye\n"];
        for number in 0..PARTS.len().pow(6) {
            let log: String = (0..6).map(|digit| PARTS[number / PARTS.len().pow(digit) % PARTS.len()]).collect();
            let log = log.repeat(3);
            let end = end_of(&log);
            assert!(end.len() <= LOG_LINES && end.iter().all(|line| log.contains(line.as_str())), "{log:?}: {end:?}");
            assert_eq!(end.is_empty(), log.lines().all(|line| without_time(line).is_empty()), "{log:?}");
        }
    }
}
