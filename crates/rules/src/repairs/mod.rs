//! Turns a finding into edits, and has the edits that several rules share.
//!
//! The `fix` command writes repairs to files. Other commands only apply them in memory, to work out
//! their advice.
//!
//! The shared edits are methods of [`ManifestFacts`], which describes the manifests from the view
//! of one Redis.

mod additions;
mod candidates;
mod copy;
mod correction;
mod correction_edits;
pub mod guard;
mod proposal;
mod risk;
mod trial;
mod value_keys;
mod values;
mod wanted;

use crate::{CauseRule, ManifestFacts, RepairFn};
pub use copy::{LineShift, apply_repair_to_copy};
pub use correction::advise_corrections;
pub use correction_edits::is_sentinel_option;
pub(super) use proposal::add_cautions;
use redis_conformance_base::{image::ImageFamily, root::BaseFolder};
use redis_conformance_manifest::{
    Container, Edit, ManifestSet, ObjectIndex, Place, Releases, Roles,
    applications::{ApplicationAnalysis, RedisUsage},
    roles::{Monitor, Redis, Server, Setting, StartedProgram, server_commands, with_arguments},
};
use redis_conformance_verdicts::finding::Finding;
use serde_json::{Value, json};
use std::cmp::Reverse;
pub use trial::{TrialDeployment, new_findings, try_advice};
pub use values::{point_at_values, point_predictions_at_values};

/// The id of the group `redis` in the official images that are based on Alpine.
const ALPINE_GROUP_ID: u64 = 1000;
/// The id of the group `redis` in the other official images.
const DEBIAN_GROUP_ID: u64 = 999;

/// Returns the edits that may remove a finding. They change the values of a chart if suitable
/// values are found, or else the lines of the manifests. `None` if the rule knows no repair.
pub async fn repair(
    set: &ManifestSet,
    releases: &Releases,
    finding: &Finding,
    root: &BaseFolder,
) -> Option<Vec<Edit>> {
    let index = &ObjectIndex::with_root(set, root);
    let roles = &Roles::from_index(index);
    let redis = concerned_redis(roles, finding).next()?;
    // The use of the Redis is taken from the manifests alone, and makes no finding a mere hint.
    let stated_use = None;
    let hides_findings = false;
    let usage =
        &ApplicationAnalysis::analyze(index, roles).usage(redis, stated_use, hides_findings);

    let chart_edits =
        values::edits(&ManifestFacts::new(index, roles, redis, usage), releases, finding).await;
    if chart_edits.is_some() {
        return chart_edits;
    }

    let rule = CauseRule::with_id(&finding.id)?;
    run_repair(rule.repair?, index, usage, finding)
}

/// Returns each Redis that a finding may be about. A finding about Sentinels or a Service may
/// belong to any Redis of its namespace.
pub fn concerned_redis<'r>(roles: &'r Roles, finding: &Finding) -> impl Iterator<Item = &'r Redis> {
    // The fix of a failed step names the Redis that it corrects.
    let corrected_redis = finding.fix.as_ref().and_then(|fix| fix.corrected_redis.as_ref());
    let subject = corrected_redis.unwrap_or(&finding.subject);
    let is_subject = move |redis: &Redis| redis.server.id.workload.to_string() == *subject;
    let subject_is_redis = roles.redis.iter().any(is_subject);

    roles.redis.iter().filter(move |redis| {
        if subject_is_redis { is_subject(redis) } else { may_share_namespace(finding, redis) }
    })
}

/// Whether the subject of the finding, such as `Service shop/redis`, is in the namespace of the
/// Redis or names no namespace.
fn may_share_namespace(finding: &Finding, redis: &Redis) -> bool {
    finding.subject.contains(&format!(" {}/", redis.server.id.workload.namespace))
        || !finding.subject.contains('/')
}

/// Returns the edits that the finding's rule makes in these objects.
pub(super) fn repair_edits_of_rule(
    set: &ManifestSet,
    usage: &RedisUsage,
    finding: &Finding,
) -> Option<Vec<Edit>> {
    run_repair(CauseRule::with_id(&finding.id)?.repair?, &ObjectIndex::new(set), usage, finding)
}

/// Calls `repair` for each Redis that the finding may be about, until it returns some edits.
fn run_repair(
    repair: RepairFn,
    set: &ObjectIndex<'_>,
    usage: &RedisUsage,
    finding: &Finding,
) -> Option<Vec<Edit>> {
    let roles = &Roles::from_index(set);
    concerned_redis(roles, finding).find_map(|redis| {
        repair(&ManifestFacts::new(set, roles, redis, usage), finding)
            .filter(|edits| !edits.is_empty())
    })
}

/// Edits of the workload and its storage.
impl ManifestFacts<'_> {
    /// Sets a field of the Redis container.
    pub(super) fn set_in_container(&self, field: &str, value: impl Into<Value>) -> Option<Edit> {
        let pointer = format!("{}/{field}", self.redis.server.id.pointer);
        Some(Edit::set(self.redis_workload()?, &pointer, value))
    }

    /// Sets a field of the pod spec of Redis.
    pub(super) fn set_in_pod(&self, field: &str, value: impl Into<Value>) -> Option<Edit> {
        let pointer = format!("{}/{field}", self.workload(&self.redis.server)?.pod_spec());
        Some(Edit::set(self.redis_workload()?, &pointer, value))
    }

    /// Appends to a list in the workload of Redis. The list may be missing.
    pub(super) fn push_to_list(&self, pointer: &str, value: Value) -> Option<Edit> {
        Some(Edit::push(self.redis_workload()?, pointer, value))
    }

    /// Replaces the rolling update of a Deployment by `Recreate`. `None` if the workload is no
    /// Deployment, or has that strategy already.
    pub(super) fn set_recreate_strategy(&self) -> Option<Edit> {
        let object = self.redis_workload()?;
        let has_rolling_update = object.kind() == "Deployment"
            && object.str_at("/spec/strategy/type") != Some("Recreate");
        has_rolling_update.then(|| Edit::set(object, "/spec/strategy", json!({"type": "Recreate"})))
    }

    /// Returns the id of the group that must own a new volume, so that Redis can write to it.
    /// `None` if the pod has an `fsGroup`, or the container changes the owner of the volume by
    /// itself.
    pub(super) fn needed_fs_group(&self) -> Option<u64> {
        let security_field = |field: &str| self.field_value(&format!("securityContext/{field}"));
        if security_field("fsGroup").is_some() {
            return None;
        }

        if let Some(user) = security_field("runAsUser").and_then(Value::as_u64)
            && user > 0
        {
            return security_field("runAsGroup").and_then(Value::as_u64).or(Some(user));
        }

        // The container starts as root. Up to Redis 7, the image's entry point gives the volume to
        // the user `redis`. That of Redis 8 leaves a new disk to root, because it has `lost+found`.
        // With a `command` of its own, the container does not run that entry point.
        let image = &self.redis.server.id.image;
        let is_redis_8_or_later = image.family() == Some(ImageFamily::Redis)
            && image.major().is_none_or(|major| major >= 8);
        if !is_redis_8_or_later || self.field_value("command").is_some() {
            return None;
        }
        Some(if image.full().contains("alpine") { ALPINE_GROUP_ID } else { DEBIAN_GROUP_ID })
    }

    /// Sets the `fsGroup` of the pod to [`Self::needed_fs_group`].
    pub(super) fn set_fs_group(&self) -> Option<Edit> {
        self.set_in_pod("securityContext/fsGroup", self.needed_fs_group()?)
    }

    /// Returns the metadata and the spec of a new claim for the data.
    pub(super) fn new_claim(name: &str) -> Value {
        json!({
            "metadata": {"name": name},
            "spec": {
                "accessModes": ["ReadWriteOnce"],
                "resources": {"requests": {"storage": "1Gi"}}
            }
        })
    }

    /// Returns a volume of this name, and the edits that its claim needs. The volume uses the claim
    /// that is meant for this Redis, or else a new one.
    pub(super) fn volume_with_claim(&self, name: &str) -> Option<(Value, Vec<Edit>)> {
        let object = self.redis_workload()?;
        let volume_on =
            |claim: &str| json!({"name": name, "persistentVolumeClaim": {"claimName": claim}});

        let mut edits: Vec<Edit> = Vec::new();
        // A rolling update would start a second Redis on the claim.
        edits.extend(self.set_recreate_strategy());
        edits.extend(self.set_fs_group());
        if let Some(unused_claim) = self.intended_claim(&self.redis.server) {
            return Some((volume_on(unused_claim.name()), edits));
        }

        let claim_name = self.free_claim_name()?;
        let mut claim = Self::new_claim(&claim_name);
        // The claim names a namespace only if the workload's file does.
        if object.places.contains_key("/metadata/namespace") {
            claim["metadata"]["namespace"] = object.namespace().into();
        }
        let document = json!({
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": claim["metadata"],
            "spec": claim["spec"]
        });
        edits.push(Edit::Document { place: object.place.clone(), object: document });
        Some((volume_on(&claim_name), edits))
    }

    /// Returns the DNS name of a pod of the server's StatefulSet.
    pub(super) fn pod_dns_name(&self, server: &Server, ordinal: u64) -> Option<String> {
        let object = self.objects.get(&server.id.workload)?;
        Some(format!("{}-{ordinal}.{}", object.name(), object.str_at("/spec/serviceName")?))
    }
}

/// Edits of the command line and the settings of a server.
impl ManifestFacts<'_> {
    /// Returns the program that the server runs: Sentinel or Redis.
    fn program_of(&self, server: &Server) -> StartedProgram {
        if self.roles.sentinels.iter().any(|sentinel| sentinel.server.id == server.id) {
            StartedProgram::Sentinel
        } else {
            StartedProgram::Redis
        }
    }

    /// Returns the lines of a command or script that start this server.
    fn all_start_lines(&self, server: &Server) -> Vec<(String, Place)> {
        let program = self.program_of(server);
        let mut lines = self.command_and_file_lines(server);
        // `server.starts` has the locations at which the server is known to start. A line of a
        // script must be among them, because `redis-server` may also appear in an `echo`, or in a
        // file that nothing runs.
        lines.retain(|(_, place)| {
            !is_inside_text(place) || server.starts.iter().any(|start| is_same_line(start, place))
        });
        lines.retain(|(line, _)| {
            line.contains(' ')
                && server_commands(line).iter().any(|command| command.runs == program)
        });
        lines
    }

    /// Returns the shortest line that starts this server, preferably a line of a script.
    pub(super) fn best_start_line(&self, server: &Server) -> Option<(String, Place)> {
        // For `sh -c "redis-server x.conf"`, both the last item and the joined command are start
        // lines. The shorter one is the item. Among equals `max_by_key` takes the last, so
        // reversing makes the earliest win.
        self.all_start_lines(server)
            .into_iter()
            .rev()
            .max_by_key(|(line, place)| (is_inside_text(place), Reverse(line.len())))
    }

    /// Returns the lines of a script that start this server: often one for the first pod and one
    /// for the others.
    pub(super) fn start_lines_in_script(&self, server: &Server) -> Vec<(String, Place)> {
        let mut start_lines = self.all_start_lines(server);
        start_lines.retain(|(_, place)| is_inside_text(place));
        if !start_lines.is_empty() {
            return start_lines;
        }

        // No line names the server, but a script in the container's `command` may end with
        // `exec "$@"`, which starts the server that `args` names.
        let Some(container) = self.container(server) else { return Vec::new() };
        let exec_lines: Vec<&str> = container
            .items("command")
            .filter_map(|(_, word)| word.as_str())
            .flat_map(str::lines)
            .filter(|line| runs_arguments(line))
            .collect();
        self.command_and_file_lines(server)
            .into_iter()
            .filter(|(line, place)| is_inside_text(place) && exec_lines.contains(&line.as_str()))
            .take(1)
            .collect()
    }

    /// Wraps the start of the server in a shell script, which runs `lines` and then the server with
    /// further `arguments`. `map_word` rewrites each word of the container's own command.
    ///
    /// `None` in Compose, and for an unofficial image whose container has no command.
    pub(super) fn wrap_in_script(
        &self,
        server: &Server,
        lines: &[String],
        arguments: &str,
        map_word: impl Fn(&Value) -> Value,
    ) -> Option<Edit> {
        if !self.platform(server).has_written_objects {
            return None;
        }
        let container = self.container(server)?;
        let command: Vec<Value> =
            container.items("command").map(|(_, word)| map_word(word)).collect();
        let has_args = container.items("args").next().is_some();

        // If the old command needs no quotes, the script names it: `exec redis-server "$@"`.
        // Otherwise `program` is `None`, the script has just `exec "$@"`, and gets the command as
        // parameters.
        let program = if command.is_empty() {
            Some(official_entry_point(&container, has_args)?.to_owned())
        } else {
            as_unquoted_line(&command)
        };
        let parameters = if program.is_some() { Vec::new() } else { command };
        let has_parameters = has_args || !parameters.is_empty();

        let mut exec_words = vec!["exec"];
        exec_words.extend(program.as_deref());
        if has_parameters {
            exec_words.push("\"$@\"");
        }
        exec_words.push(arguments);
        let exec_line = exec_words.join(" ");
        let script: String =
            lines.iter().chain([&exec_line]).flat_map(|line| [line.trim_end(), "\n"]).collect();

        let mut shell = vec![Value::from("sh"), Value::from("-c"), Value::from(script)];
        if has_parameters {
            // The first word after the script becomes `$0`.
            shell.push(Value::from("sh"));
        }
        Some(set_command(&container, shell, parameters))
    }

    /// Makes a word the first argument of the server. Use it only for an edit that is tried in
    /// memory and never written: a file may have variables where the rendered objects have values.
    pub(super) fn insert_first_argument(&self, server: &Server, word: &str) -> Option<Edit> {
        let container = self.container(server)?;
        for field in ["command", "args"] {
            let program_index =
                container.items(field).position(|(_, item)| is_server_program(item));
            if let Some(index) = program_index {
                return Some(insert_word(&container, field, index + 1, word));
            }
        }

        if let Some((_, place)) = self.best_start_line(server) {
            return Some(Edit::replace(&place, "", "-server", format!("-server {word}")));
        }
        let uses_entry_point = container.items("command").next().is_none();
        uses_entry_point.then(|| insert_word(&container, "args", 0, word))
    }

    /// Appends words to each command line of the server.
    pub(super) fn add_arguments(&self, server: &Server, words: &[&str]) -> Option<Vec<Edit>> {
        let append_to = |(line, place): (String, Place)| {
            self.append_to_line(server, &line, &place, &words.join(" "))
        };
        let script_edits: Vec<Edit> =
            self.start_lines_in_script(server).into_iter().map(append_to).collect();
        if !script_edits.is_empty() {
            return Some(script_edits);
        }

        // Without a script, the words go to the list in `args` or `command`, or to a new list. The
        // `command` of a Compose service means what `args` means in Kubernetes.
        let container = self.container(server)?;
        let object = container.workload.object;
        let values: Vec<Value> = words.iter().map(|word| (*word).into()).collect();
        let list_field =
            ["args", "command"].into_iter().find(|field| container.json[field].is_array());
        let list_edit = if let Some(field) = list_field {
            Edit::Push { place: object.place_of(&format!("{}/{field}", container.pointer)), values }
        } else {
            let new_field = self.platform(server).words.arguments;
            Edit::set(object, &format!("{}/{new_field}", container.pointer), values)
        };

        // The first alternative that fits the text of the file is made.
        let mut alternatives = Vec::from_iter(self.best_start_line(server).map(append_to));
        alternatives.push(list_edit);
        Some(vec![Edit::FirstOf(alternatives)])
    }

    /// Like [`Self::add_arguments`], for arguments that a shell must expand. Wraps the server in a
    /// script if it has none.
    pub(super) fn add_shell_arguments(
        &self,
        server: &Server,
        arguments: &str,
    ) -> Option<Vec<Edit>> {
        let container = self.container(server)?;
        let mut words = ["command", "args"]
            .into_iter()
            .flat_map(|field| container.items(field))
            .filter_map(|(_, word)| word.as_str());
        let is_start_line =
            |word: &str| self.best_start_line(server).is_some_and(|(line, _)| line == word);

        // A script of one line is a single item of the command, as in `sh -c "redis-server …"`.
        let has_script = !self.start_lines_in_script(server).is_empty() || words.any(is_start_line);
        if has_script {
            self.add_arguments(server, &[arguments])
        } else {
            Some(vec![self.wrap_in_script(server, &[], arguments, Value::clone)?])
        }
    }

    /// Sets `sentinel NAME yes`. If the option is written already, its line is changed. Otherwise a
    /// new line goes above the `sentinel monitor` line of `monitor`, or else the option goes on the
    /// command line.
    pub(super) fn enable_in_sentinel(
        &self,
        sentinel: &Server,
        monitor: Option<&Monitor>,
        name: &str,
    ) -> Option<Vec<Edit>> {
        if let Some(setting) = Self::sentinel_setting(sentinel, name) {
            // The words after `sentinel` are the name of the option and its value.
            let old_value = setting.values.get(1)?;
            return Some(vec![Edit::replace(&setting.place, name, old_value, "yes")]);
        }

        let is_monitor_line = |(line, place): &(String, Place)| {
            line.starts_with("sentinel monitor")
                && monitor.is_none_or(|monitor| place.line == monitor.place.line)
        };
        if let Some((_, place)) =
            self.command_and_file_lines(sentinel).into_iter().find(is_monitor_line)
        {
            Some(vec![Edit::Insert { place, lines: vec![format!("sentinel {name} yes")] }])
        } else {
            self.add_arguments(sentinel, &["--sentinel", name, "yes"])
        }
    }

    /// Appends `words` to each command in `line` that starts the server.
    pub(super) fn append_to_line(
        &self,
        server: &Server,
        line: &str,
        place: &Place,
        words: &str,
    ) -> Edit {
        let new_line = if runs_arguments(line) {
            format!("{line} {words}")
        } else {
            with_arguments(line, self.program_of(server), words).unwrap_or_else(|| line.to_owned())
        };
        Edit::replace(place, "", line, new_line)
    }

    /// Changes a setting of Redis where it is written, or adds it to the config file or the command
    /// line.
    pub(super) fn set_redis_setting(&self, name: &str, value: &str) -> Option<Vec<Edit>> {
        let server = &self.redis.server;
        if let Some(setting) = server.config.setting(name) {
            return change_setting(self, setting, name, value);
        }
        let Some(place) = place_in_config_file(self) else {
            return self.add_arguments(server, &[&format!("--{name}"), value]);
        };

        let line = format!("{name} {value}");
        // In a `.conf` file the line goes to the end. Above another setting, it would separate
        // that setting from its comment.
        let edit = if place.file.extension().is_some_and(|extension| extension == "conf") {
            Edit::Append { place, line }
        } else {
            Edit::Insert { place, lines: vec![line] }
        };
        Some(vec![edit])
    }
}

/// Replaces the value of a setting that the Redis under test has already. `None` if its old value
/// is empty or only known at run time.
fn change_setting(
    facts: &ManifestFacts<'_>,
    setting: &Setting,
    name: &str,
    value: &str,
) -> Option<Vec<Edit>> {
    let old_value = setting.values.first()?;
    let is_known_only_at_run_time = setting.open;
    if is_known_only_at_run_time || old_value.is_empty() {
        return None;
    }
    // The file may spell `replica-priority` as `slave-priority`, so only `-priority` is searched
    // for. A name without `replica` stays whole.
    let name = name.rsplit("replica").next()?;

    let mut edits = Vec::new();
    // Other start lines of a script may have the same argument.
    for (line, place) in facts.command_and_file_lines(&facts.redis.server) {
        if is_inside_text(&place) && has_argument(&line, name, old_value) {
            edits.push(Edit::replace(&place, name, old_value, value));
        }
    }
    edits.push(Edit::replace(&setting.place, name, old_value, value));
    Some(edits)
}

/// Whether a command line gives the option `name` this value.
fn has_argument(line: &str, name: &str, value: &str) -> bool {
    let Some((_, rest)) = line.split_once(name) else { return false };
    line.contains("--") && rest.trim_start_matches([' ', '"', '\'']).starts_with(value)
}

/// Returns the location of some setting of the Redis under test that is a line of a config file.
fn place_in_config_file(facts: &ManifestFacts<'_>) -> Option<Place> {
    let server = &facts.redis.server;
    let lines = facts.command_and_file_lines(server);
    for name in server.config.names() {
        let Some(setting) = server.config.setting(name) else { continue };
        let is_in_file = lines.iter().any(|(line, place)| {
            is_inside_text(place) && is_same_line(place, &setting.place) && line.starts_with(name)
        });
        if is_in_file {
            return Some(setting.place.clone());
        }
    }
    None
}

/// Returns the command line with which an official image starts a container that has no command.
/// `None` for any other image.
fn official_entry_point(container: &Container<'_>, has_args: bool) -> Option<&'static str> {
    if !container.image().is_official() {
        return None;
    }
    // The entry point gives up root, and loads the modules of Redis 8.
    Some(if has_args { "docker-entrypoint.sh" } else { "docker-entrypoint.sh redis-server" })
}

/// Joins a command into one line of a script. `None` if a word would need quotes, or the command
/// runs a script of its own with `-c`.
fn as_unquoted_line(command: &[Value]) -> Option<String> {
    let is_safe = |letter: char| letter.is_ascii_alphanumeric() || "-_./".contains(letter);
    let mut words = Vec::new();
    for word in command {
        let word = word.as_str()?;
        if word.is_empty() || word == "-c" || !word.chars().all(is_safe) {
            return None;
        }
        words.push(word);
    }
    Some(words.join(" "))
}

/// Sets the command of the container to the words of `shell`, followed by `parameters`.
fn set_command(container: &Container<'_>, shell: Vec<Value>, parameters: Vec<Value>) -> Edit {
    let object = container.workload.object;
    let pointer = format!("{}/command", container.pointer);

    let mut alternatives = Vec::new();
    // If the old words stay, prepending keeps their quotes and comments.
    if container.json["command"].as_array() == Some(&parameters) {
        alternatives
            .push(Edit::Prepend { place: object.place_of(&pointer), values: shell.clone() });
    }
    alternatives.push(Edit::set(object, &pointer, [shell, parameters].concat()));
    Edit::FirstOf(alternatives)
}

/// Inserts a word into the container's `command` or `args`.
fn insert_word(container: &Container<'_>, field: &str, index: usize, word: &str) -> Edit {
    let mut words: Vec<Value> = container.items(field).map(|(_, item)| item.clone()).collect();
    words.insert(index, word.into());
    Edit::set(container.workload.object, &format!("{}/{field}", container.pointer), words)
}

fn is_server_program(word: &Value) -> bool {
    word.as_str().is_some_and(|word| word.ends_with("-server") && !word.contains(' '))
}

/// Whether the location is a line within a script or a config file, and not a YAML field or list
/// item. Such lines are marked by column 0.
fn is_inside_text(place: &Place) -> bool {
    place.column == 0
}

fn is_same_line(place: &Place, other: &Place) -> bool {
    place.file == other.file && place.line == other.line
}

/// Whether this line of a script replaces the shell with the script's arguments, as `exec "$@"`
/// does.
fn runs_arguments(line: &str) -> bool {
    ["exec \"$@\"", "exec docker-entrypoint.sh \"$@\""].iter().any(|start| line.starts_with(start))
}
