//! Diagnoses a container that does not start, from the kubelet's error and its log. Steps and
//! findings both report this diagnosis.

use super::{
    line_ends,
    logs::message,
    stand_ins::{ImageStandIn, StandInGap},
};
use redis_conformance_base::assumption::{Assumption, AssumptionKind};
use redis_conformance_manifest::{
    ManifestSet, Object, ObjectIndex, Place, Roles, SecretGenerator, Workload, WorkloadReference,
    compose::prepares_volume,
    json::{every_text, list, text},
    roles::{Config, CrlfScript, ScriptRole, Server, Setting},
};
use redis_conformance_observation::wordings::{Logged, refused_lines};
use redis_conformance_target::{Applied, Obstacle, status::RuntimeFault};
use redis_conformance_verdicts::Cause;

/// How many lines of a log are reported.
const LOG_LINES: usize = 6;

/// A pod that does not start, with the evidence for its diagnosis.
pub struct FailedPod<'a> {
    pub manifests: &'a ManifestSet,
    pub workload: &'a Object,
    pub roles: &'a Roles,
    /// The result of applying the manifests, including the images that were replaced.
    pub applied: &'a Applied,
    /// The reason why the pod will never become ready. Its `words` are the cluster's error, and
    /// `ending` names the container that exits, if one does.
    pub obstacle: &'a Obstacle,
    /// The log of the container that exits, as [`log_excerpt`] shortens it.
    pub log: Vec<String>,
}

/// Why a container does not start.
pub enum CrashDiagnosis {
    /// The kubelet does not create the container.
    NotCreated { cause: Cause, place: Place },
    /// The container's program exits or cannot run.
    Exits { cause: Cause, place: Place },
    /// Windows line ends break a script that the container runs at its start.
    LineEnds { cause: Cause, place: Place },
    /// The stand-in for the container's image lacks something.
    StandIn { lack: StandInGap, place: Place },
    /// Our own init container of a Compose service needs a tool that the image lacks.
    NoTools { image: String, place: Place },
    /// Our own runtime failed.
    Runtime(String),
}

/// The part of the deployment that does not start.
struct FailedPart<'a> {
    /// Its name in a message: `Redis`, `Sentinel`, a sidecar or a workload.
    name: String,
    /// `None` unless it is a Redis or a Sentinel.
    server: Option<&'a Server>,
}

impl FailedPod<'_> {
    pub fn diagnose(&self) -> CrashDiagnosis {
        let error = self.obstacle.words.trim_end_matches([':', ' ']);
        let part = self.failed_part();
        let cause = Cause {
            text: format!("{} does not start: {error}", part.name),
            last_words: self.log.clone(),
            ..Cause::default()
        };

        let Some(container) = &self.obstacle.ending else {
            // No container has exited, so it was never created. An error such as `secret "auth" not
            // found` quotes a name, which leads to the field that has it.
            let place = first_quoted(error)
                .and_then(|name| place_of_value(self.workload, name))
                .unwrap_or_else(|| self.workload.place.clone());
            return CrashDiagnosis::NotCreated { cause, place };
        };

        let is_due_to_runtime = match self.obstacle.runtime_fault {
            Some(RuntimeFault::Failed) => true,
            // A Compose file is not to blame, because Docker can make any mount point.
            Some(RuntimeFault::NoMountPoint) => self.workload.platform().mounts_host_files,
            None => false,
        };
        if is_due_to_runtime {
            return CrashDiagnosis::Runtime(cause.text);
        }

        if let Some(script) = self.crlf_script(container) {
            let text = format!("{} does not start: {}", part.name, line_ends::describe(&script));
            return CrashDiagnosis::LineEnds {
                cause: Cause { text, ..cause },
                place: script.place,
            };
        }

        let (image, place) = image_of(self.workload, container)
            .unwrap_or_else(|| (String::new(), self.workload.place.clone()));
        if let Some(stand_in) = ImageStandIn::for_applied_image(self.applied, &image)
            && let Some(lack) = stand_in.find_start_gap(error, &self.log)
        {
            return CrashDiagnosis::StandIn { lack, place };
        }
        if self.is_generated_init_container(container) && self.lacks_a_program() {
            return CrashDiagnosis::NoTools { image, place };
        }

        let refused_line =
            part.server.and_then(|server| place_of_directive(&server.config, &self.log));
        CrashDiagnosis::Exits { cause, place: refused_line.unwrap_or(place) }
    }

    /// Returns the start script of the container if its line ends certainly break it, or if they
    /// may and the log shows a carriage return.
    fn crlf_script(&self, container: &str) -> Option<CrlfScript> {
        let index = ObjectIndex::new(self.manifests);
        let script = CrlfScript::all_in(&index, &Workload::of(self.workload)?)
            .into_iter()
            .find(|script| script.container == container && script.role == ScriptRole::Start)?;
        let is_in_log = self.log.iter().any(|line| line_ends::shows_carriage_return(line));
        (script.is_fatal || is_in_log).then_some(script)
    }

    /// Whether this is the init container that we add to prepare a volume of a Compose service. The
    /// user's files do not have it.
    fn is_generated_init_container(&self, container: &str) -> bool {
        let pod = &self.workload.json["spec"]["template"];
        list(pod, "/spec/initContainers")
            .iter()
            .any(|init| init["name"] == container && prepares_volume(pod, init))
    }

    /// Whether a program was not found. Container runtimes and shells report that in the same
    /// words.
    fn lacks_a_program(&self) -> bool {
        self.log.iter().chain([&self.obstacle.words]).any(|line| line.contains("not found"))
    }

    /// Returns the part that does not start. If an init container fails, that is the first server
    /// of its pod.
    fn failed_part(&self) -> FailedPart<'_> {
        let workload = self.workload.key();
        let container = self.obstacle.ending.as_deref().unwrap_or_default();

        let redis = self.roles.redis.iter().map(|redis| ("Redis", &redis.server));
        let sentinels = self.roles.sentinels.iter().map(|sentinel| ("Sentinel", &sentinel.server));
        let servers = redis.chain(sentinels).filter(|(_, server)| server.id.workload == workload);
        // Prefer the server in the failing container (`false` sorts first).
        let closest_server = servers.min_by_key(|(_, server)| server.id.name != container);
        match closest_server {
            None => FailedPart { name: workload.to_string(), server: None },
            Some(_) if is_sidecar(self.roles, self.workload, container) => {
                FailedPart { name: format!("a sidecar of {workload}"), server: None }
            }
            Some((role, server)) => FailedPart { name: role.to_owned(), server: Some(server) },
        }
    }
}

/// Whether a container runs beside Redis or Sentinel, which start without it.
pub fn is_sidecar(roles: &Roles, workload: &Object, name: &str) -> bool {
    let is_server = roles
        .servers()
        .any(|server| server.id.workload == workload.key() && server.id.name == name);
    if is_server {
        return false;
    }

    let Some(workload) = Workload::of(workload) else { return false };
    workload.containers().any(|container| container.name() == name && !container.init)
}

/// Returns an assumption, a known difference between the test and production, if the kubelet's
/// error names a key that an operator adds to a Secret of the files.
///
/// For example, the files have a Secret without `password`, and an ExternalSecret that fills in
/// that key. The test lacks the key, so the error says nothing about production.
pub fn operator_key_assumption(
    written_manifests: &ManifestSet,
    workload: &Object,
    error: &str,
) -> Option<Assumption> {
    let index = ObjectIndex::new(written_manifests);
    let secret_generators = SecretGenerator::find_all(written_manifests);
    let references = WorkloadReference::for_workload(&index, &Workload::of(workload)?);
    // `Some(false)` means that the object exists, but neither it nor an operator has the key. The
    // error is real then.
    if references
        .iter()
        .any(|reference| reference.is_satisfied_by(&index, &secret_generators) == Some(false))
    {
        return None;
    }

    // So any key that a Secret of the files still lacks comes from an operator.
    for reference in references {
        let Some(entry) = reference.entry.as_deref() else { continue };
        let Some(secret) = index.get(&reference.to) else { continue };
        if !secret.has_entry(entry) && error.split([' ', '"']).any(|word| word == entry) {
            let text = format!(
                "an operator adds the key {entry} to {}; pass the whole Secret with --with FILE",
                reference.to
            );
            return Some(Assumption::hindering(
                AssumptionKind::Ignored,
                reference.to.to_string(),
                text,
            ));
        }
    }
    None
}

/// Returns the few lines of a log that show why a program exited, without time stamps. They begin
/// at a known error, or else they are the last lines.
pub fn log_excerpt(log: &str) -> Vec<String> {
    let mut lines: Vec<&str> = log.lines().map(message).filter(|line| !line.is_empty()).collect();

    // A Go program, such as the exporter, prints its whole help after it has refused a flag. Drop
    // that help, or it would fill the excerpt.
    if let Some(help_start) = lines.iter().rposition(|line| line.starts_with("Usage of "))
        && help_start > 0
    {
        lines.truncate(help_start);
    }

    let start = excerpt_start(&lines);
    lines[start..].iter().take(LOG_LINES).map(|line| (*line).to_owned()).collect()
}

/// Returns the index of the first line to report.
fn excerpt_start(lines: &[&str]) -> usize {
    for error in [Logged::ConfigError, Logged::UnknownSetting] {
        if let Some(index) = lines.iter().rposition(|line| error.is_in(line)) {
            return index;
        }
    }

    // Node.js names a missing module above its stack trace.
    let tail_start = lines.len().saturating_sub(LOG_LINES);
    let lacks_module = lines[tail_start..].iter().any(|line| line.contains("MODULE_NOT_FOUND"));
    if lacks_module
        && let Some(index) = lines.iter().rposition(|line| line.contains(": Cannot find "))
    {
        return index;
    }
    tail_start
}

/// Returns the location of the config line that Redis refuses. Its log quotes the line like this:
/// `>>> 'save 900 1 # often'`.
fn place_of_directive(config: &Config, log: &[String]) -> Option<Place> {
    let refused = first_refused_line(log)?.trim_end_matches('\'');
    let mut words = refused.split_whitespace().map(|word| word.trim_matches('"'));
    let name = words.next()?.to_lowercase();
    let values: Vec<&str> = words.collect();

    // The config may have several lines with this name, such as `save`. Take the closest match,
    // because a comment after the values may keep them from being equal. In a tie, take the first.
    let settings = config.settings(&name);
    let closest = settings.iter().rev().max_by_key(|setting| common_values(setting, &values))?;
    Some(closest.place.clone())
}

/// Counts how many of a setting's first values equal these.
fn common_values(setting: &Setting, values: &[&str]) -> usize {
    setting.values.iter().zip(values).take_while(|(written, logged)| written == *logged).count()
}

/// Returns the first config line that the log quotes as refused, with its closing quote.
fn first_refused_line(log: &[String]) -> Option<&str> {
    log.iter().find_map(|line| refused_lines(line).next())
}

/// Returns the image of the named container as it is written, and the container's location.
pub fn image_of(object: &Object, name: &str) -> Option<(String, Place)> {
    let container =
        Workload::of(object)?.containers().find(|container| container.name() == name)?;
    Some((text(container.json, "/image").to_owned(), object.place_of(&container.pointer)))
}

/// Returns the location of a field of the object that has this value.
fn place_of_value(object: &Object, value: &str) -> Option<Place> {
    object
        .places
        .keys()
        .find(|pointer| object.str_at(pointer) == Some(value))
        .map(|pointer| object.place_of(pointer))
}

/// Returns the first text in double quotes.
fn first_quoted(error: &str) -> Option<&str> {
    let (_, rest) = error.split_once('"')?;
    rest.split_once('"').map(|(name, _)| name)
}

/// Whether the log in `cause.last_words` shows that the server refuses a config line which stands
/// in the files as it is. A line that a script made does not count, because it may differ next
/// time.
pub fn refuses_a_line_of(set: &ManifestSet, cause: &Cause) -> bool {
    // Sentinel also refuses a correct `sentinel monitor` line while its host does not resolve. The
    // name may resolve a moment later.
    if cause.last_words.iter().any(|line| Logged::UnresolvedMaster.is_in(line)) {
        return false;
    }
    let Some(refused) = first_refused_line(&cause.last_words) else { return false };
    let Some(refused) = refused.strip_suffix('\'') else { return false };

    let mut texts = Vec::new();
    for object in &set.objects {
        every_text(&object.json, &mut texts);
    }
    texts.iter().flat_map(|text| text.lines()).any(|line| line.trim() == refused)
}

#[cfg(test)]
mod tests {
    use super::*;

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
    fn the_line_that_redis_quotes_is_found_in_the_manifests(
        #[case] words: &[&str],
        #[case] line: Option<u64>,
    ) {
        let set = ManifestSet::parse(SET, "redis.yaml").expect("is read");
        let roles = Roles::of(&set);
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        assert_eq!(
            place_of_directive(&roles.redis[0].server.config, &words).map(|place| place.line),
            line
        );
    }

    #[rstest::rstest]
    #[case::no_shell("new-volume", r#"exec: "sh": executable file not found in $PATH"#, "", true)]
    #[case::no_tool("new-volume", "Error with exit code 1", "sh: stat: not found", true)]
    #[case::the_command_of_the_service(
        "redis",
        r#"exec: "redis-server": executable file not found in $PATH"#,
        "",
        false
    )]
    #[tokio::test]
    async fn a_compose_file_is_not_blamed_for_the_tools_of_our_init_container(
        #[case] container: &str,
        #[case] error: &str,
        #[case] log: &str,
        #[case] is_ours: bool,
    ) {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("compose.yaml");
        let compose = "services:\n  redis:\n    image: redis:7\n    user: '999'\n    volumes: \
                       ['data:/data']\nvolumes:\n  data:\n";
        std::fs::write(&file, compose).expect("written");
        let set = ManifestSet::load(&file).await.expect("a set");
        let roles = Roles::of(&set);
        let workload = set.get(&roles.redis[0].server.id.workload).expect("the service");

        let obstacle = Obstacle {
            words: error.to_owned(),
            ending: Some(container.to_owned()),
            ..Obstacle::default()
        };
        let applied = Applied { pulled: ["redis:7".to_owned()].into(), ..Applied::default() };
        let failed = FailedPod {
            manifests: &set,
            workload,
            roles: &roles,
            applied: &applied,
            obstacle: &obstacle,
            log: log_excerpt(log),
        };
        assert_eq!(matches!(failed.diagnose(), CrashDiagnosis::NoTools { .. }), is_ours);
    }

    #[test]
    fn the_error_is_quoted_and_no_time() {
        let log = "7:X 21 Dec 2026 07:36:00.123 # Sentinel started\n\n*** FATAL CONFIG FILE ERROR \
                   (Redis 7.2.4) ***\nReading the configuration file, at line 4\n";
        assert_eq!(
            log_excerpt(log),
            [
                "*** FATAL CONFIG FILE ERROR (Redis 7.2.4) ***",
                "Reading the configuration file, at line 4"
            ]
        );
        assert_eq!(
            log_excerpt("7:X 21 Dec 2026 07:36:00.123 # Can't open  the log\n"),
            ["Can't open  the log"]
        );
        assert_eq!(
            log_excerpt("unknown flag: -x\nUsage of /redis_exporter:\n  -version\n"),
            ["unknown flag: -x"]
        );
    }

    #[test]
    fn every_log_has_an_end_of_few_lines() {
        const PARTS: [&str; 7] =
            ["\n", " ", "7:X 21 Dec 2026 07:36:00.123 # ", "*** FATAL", "é:", "1:M", "bye\n"];
        for number in 0..PARTS.len().pow(6) {
            let log: String =
                (0..6).map(|digit| PARTS[number / PARTS.len().pow(digit) % PARTS.len()]).collect();
            let log = log.repeat(3);
            let end = log_excerpt(&log);
            assert!(
                end.len() <= LOG_LINES && end.iter().all(|line| log.contains(line.as_str())),
                "{log:?}: {end:?}"
            );
            assert_eq!(end.is_empty(), log.lines().all(|line| message(line).is_empty()), "{log:?}");
        }
    }

    #[rstest::rstest]
    #[case::as_written(&[">>> 'sentinel monitor m redis-0 6379'", "Unrecognized sentinel configuration statement."], true)]
    #[case::made_by_a_script(&[">>> 'sentinel monitor m  6379 2'"], false)]
    #[case::a_name_that_is_not_there_yet(&[">>> 'sentinel monitor m redis-0 6379'", "Can't resolve instance hostname."], false)]
    #[case::no_config_line(&["Connection refused"], false)]
    fn only_a_refused_line_of_the_files_is_certain(#[case] log: &[&str], #[case] is_certain: bool) {
        let map = "{apiVersion: v1, kind: ConfigMap, metadata: {name: c}, data: {s.conf: \"port \
                   1\\nsentinel monitor m redis-0 6379\\n\"}}";
        let set = ManifestSet::parse(map, "c.yaml").expect("manifests");
        let cause = Cause {
            last_words: log.iter().map(|line| (*line).to_owned()).collect(),
            ..Cause::default()
        };
        assert_eq!(refuses_a_line_of(&set, &cause), is_certain);
    }
}
