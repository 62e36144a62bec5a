//! Turns a finding into edits, and has the edits that several rules share.

use crate::{
    manifest::{
        Edit, Index, ManifestSet, Place, Roles,
        applications::Applications,
        roles::{Monitor, Runs, Server, server_commands, with_arguments},
    },
    rules::{Facts, Rule},
    verdict::finding::Finding,
};
use serde_json::{Value, json};

/// The edits that may remove a finding; `None` if its rule knows none for these manifests.
pub(crate) fn repair(set: &ManifestSet, finding: &Finding) -> Option<Vec<Edit>> {
    let edits = of_rule(set, finding);
    match finding.values_key.as_ref().zip(finding.place.as_ref()) {
        Some((key, place)) => in_values(&finding.id, key, place, &edits.unwrap_or_default()).map(|edit| vec![edit]),
        None => edits,
    }
}

/// Words in the keys of values that protect a Redis. No repair changes them.
const PROTECTING: [&str; 7] = ["auth", "password", "secret", "acl", "tls", "ssl", "networkpolic"];
/// The rules that ask for persistence, which charts put behind a switch.
const ASK_FOR_PERSISTENCE: [&str; 4] = ["data-on-no-volume", "data-on-temporary-volume", "persistence-off", "snapshot-only"];

/// The position of a switch that a rule asks for; `None` if the rule is not about this switch.
fn wanted_position(rule: &str, key: &str) -> Option<bool> {
    let has = |words: &[&str]| words.iter().any(|word| key.contains(word));
    match () {
        () if !ASK_FOR_PERSISTENCE.contains(&rule) => None,
        () if has(&["ephemeral", "emptydir", "disable"]) => Some(false),
        () => has(&["persist", "durab", "storage", "volume", "pvc", "aof", "append"]).then_some(true),
    }
}

/// The chart's templates are not the user's, so the value that decides changes: a switch to the position that the rule asks for, and another
/// value to what the rule would write.
fn in_values(rule: &str, key: &str, place: &Place, edits: &[Edit]) -> Option<Edit> {
    // The first word may be the name of a subchart, such as `authentik`.
    let key = key.to_lowercase();
    if key.split('.').rev().take(2).any(|part| PROTECTING.iter().any(|word| part.contains(word))) {
        return None;
    }
    let text = std::fs::read_to_string(&*place.file).ok()?;
    let (_, rest) = text.lines().nth(usize::try_from(place.line).ok()?.checked_sub(1)?)?.split_once(": ")?;
    let old = rest.split(" #").next()?.trim().trim_matches(['"', '\'']);
    if let Some(position) =
        [false, true].into_iter().find(|position| rest.contains(&format!(": {position}")) || old == position.to_string())
    {
        let wanted = wanted_position(rule, &key).filter(|wanted| *wanted != position)?;
        return Some(Edit::replace(place, ":", &position.to_string(), wanted.to_string()));
    }
    let new = match edits {
        [Edit::Replace { from, to, .. }, ..] if old.contains(from) => old.replacen(from, to, 1),
        [Edit::Set { keys, value: Value::String(text), .. }] if keys.is_empty() => text.clone(),
        [Edit::Set { keys, value: Value::Number(number), .. }] if keys.is_empty() => number.to_string(),
        _ => return None,
    };
    (!old.is_empty()).then(|| Edit::replace(place, ":", old, new))
}

fn of_rule(set: &ManifestSet, finding: &Finding) -> Option<Vec<Edit>> {
    let set = &Index::of(set);
    let roles = Roles::of_index(set);
    let namespace = |server: &Server| format!(" {}/", server.id.workload.namespace);
    let is_subject = |server: &Server| server.id.workload.to_string() == finding.subject;
    let repair = Rule::all().find(|rule| rule.id == finding.id)?.repair?;
    // A finding about Sentinels or a Service may belong to any Redis of its namespace.
    let is_of_a_redis = roles.redis.iter().any(|redis| is_subject(&redis.server));
    let is_meant = |server: &Server| if is_of_a_redis { is_subject(server) } else { finding.subject.contains(&namespace(server)) };
    let mut meant = roles.redis.iter().filter(|redis| is_meant(&redis.server) || !finding.subject.contains('/'));
    let applications = Applications::of(set, &roles);
    meant.find_map(|redis| {
        repair(&Facts { set, roles: &roles, redis, usage: &applications.usage(redis, None, false) }, finding)
            .filter(|edits| !edits.is_empty())
    })
}

impl Facts<'_> {
    /// Sets a field of the Redis container.
    pub(super) fn set_in_container(&self, field: &str, value: impl Into<Value>) -> Option<Edit> {
        Some(Edit::set(self.object()?, &format!("{}/{field}", self.redis.server.id.pointer), value))
    }

    /// Sets a field of its pod.
    pub(super) fn set_in_pod(&self, field: &str, value: impl Into<Value>) -> Option<Edit> {
        Some(Edit::set(self.object()?, &format!("{}/{field}", self.workload(&self.redis.server)?.pod_spec()), value))
    }

    /// Appends to a list of its workload, which may be missing.
    pub(super) fn push(&self, pointer: &str, value: Value) -> Option<Edit> {
        let object = self.object()?;
        Some(match object.at(pointer) {
            Some(Value::Array(_)) => Edit::Push { place: object.place_of(pointer), values: vec![value] },
            _ => Edit::set(object, pointer, vec![value]),
        })
    }

    /// Replaces the rolling update of a Deployment by `Recreate`.
    pub(super) fn recreate(&self) -> Option<Edit> {
        let object = self.object()?;
        let rolls = object.kind() == "Deployment" && object.str_at("/spec/strategy/type") != Some("Recreate");
        rolls.then(|| Edit::set(object, "/spec/strategy", json!({"type": "Recreate"})))
    }

    /// A claim for the data.
    pub(super) fn new_claim(name: &str) -> Value {
        json!({"metadata": {"name": name}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}})
    }

    /// A volume of this name on a claim that nothing mounts, or else on a new claim, with the edits that the claim needs.
    pub(super) fn claim_volume(&self, name: &str) -> Option<(Value, Vec<Edit>)> {
        let object = self.object()?;
        let volume = |claim: &str| json!({"name": name, "persistentVolumeClaim": {"claimName": claim}});
        // A rolling update would start a second Redis on the claim.
        let mut edits = Vec::from_iter(self.recreate());
        if let Some(idle) = self.set.idle_claim(object.namespace()) {
            return Some((volume(idle.name()), edits));
        }
        let claim = format!("{}-data", object.name());
        let mut new = Self::new_claim(&claim);
        if object.places.contains_key("/metadata/namespace") {
            new["metadata"]["namespace"] = object.namespace().into();
        }
        let new = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": new["metadata"], "spec": new["spec"]});
        edits.push(Edit::Document { place: object.place.clone(), object: new });
        Some((volume(&claim), edits))
    }

    fn runs(&self, server: &Server) -> Runs {
        if self.roles.sentinels.iter().any(|sentinel| sentinel.server.id == server.id) { Runs::Sentinel } else { Runs::Redis }
    }

    /// The lines of a command or script that start this server. Those of a script have no column.
    fn start_lines(&self, server: &Server) -> Vec<(String, Place)> {
        let starts = |line: &str| line.contains(' ') && server_commands(line).iter().any(|command| command.runs == self.runs(server));
        let mut lines = self.lines(server);
        // A line may also be part of a message, or of a file that nothing runs.
        let is_run = |place: &Place| server.starts.iter().any(|start| (&start.file, start.line) == (&place.file, place.line));
        lines.retain(|(line, place)| (place.column > 0 || is_run(place)) && starts(line));
        lines
    }

    /// The shortest of them, preferably of a script.
    pub(super) fn start_line(&self, server: &Server) -> Option<(String, Place)> {
        // The words of a list are also there joined, after the words themselves.
        self.start_lines(server).into_iter().rev().max_by_key(|(line, place)| (place.column == 0, std::cmp::Reverse(line.len())))
    }

    /// The lines of a script that start this server: often one for the first pod and one for the others.
    pub(super) fn script_lines(&self, server: &Server) -> Vec<(String, Place)> {
        self.start_lines(server).into_iter().filter(|(_, place)| place.column == 0).collect()
    }

    /// Puts a shell script before the server's command, which the script gets as `"$@"`.
    pub(super) fn wrap(&self, server: &Server, script: &str) -> Option<Edit> {
        let container = self.container(server)?;
        let field = ["command", "args"].into_iter().find(|field| container.json[field].is_array())?;
        let mut words = vec!["sh", "-c", script, "sh"];
        // The image's entry point would have added the program.
        words.extend(
            container.json[field][0].as_str().filter(|first| first.starts_with('-') || first.ends_with(".conf")).map(|_| "redis-server"),
        );
        let place = container.workload.object.place_of(&format!("{}/{field}", container.pointer));
        Some(Edit::Prepend { place, values: words.into_iter().map(Into::into).collect() })
    }

    /// The DNS name of a pod of the server's StatefulSet.
    pub(super) fn pod_name(&self, server: &Server, ordinal: u64) -> Option<String> {
        let object = self.set.get(&server.id.workload)?;
        Some(format!("{}-{ordinal}.{}", object.name(), object.str_at("/spec/serviceName")?))
    }

    /// Appends words to each command line of the server.
    pub(super) fn add_arguments(&self, server: &Server, words: &[&str]) -> Option<Vec<Edit>> {
        let append = |(line, place): (String, Place)| self.append(server, &line, &place, &words.join(" "));
        let in_script: Vec<Edit> = self.script_lines(server).into_iter().map(append).collect();
        if !in_script.is_empty() {
            return Some(in_script);
        }
        let container = self.container(server)?;
        let field = ["args", "command"].into_iter().find(|field| container.json[field].is_array());
        let values: Vec<Value> = words.iter().map(|word| (*word).into()).collect();
        let (object, name) = (container.workload.object, if self.is_compose(server) { "command" } else { "args" });
        let in_list = match field {
            Some(field) => Edit::Push { place: object.place_of(&format!("{}/{field}", container.pointer)), values },
            None => Edit::set(object, &format!("{}/{name}", container.pointer), values),
        };
        Some(vec![Edit::FirstOf(self.start_line(server).map(append).into_iter().chain([in_list]).collect())])
    }

    /// The same for arguments that a shell must expand.
    pub(super) fn add_shell_arguments(&self, server: &Server, arguments: &str) -> Option<Vec<Edit>> {
        let container = self.container(server)?;
        let words = ["command", "args"].into_iter().flat_map(|field| container.items(field));
        let is_script = |word: &str| self.start_line(server).is_some_and(|(line, _)| line == word);
        if !self.script_lines(server).is_empty() || words.filter_map(|(_, word)| word.as_str()).any(is_script) {
            self.add_arguments(server, &[arguments])
        } else {
            Some(vec![self.wrap(server, &format!("exec \"$@\" {arguments}"))?])
        }
    }

    /// Sets `sentinel NAME yes` where it is written, or above the line of this monitor, or else on the command line.
    pub(super) fn enable_in_sentinel(&self, sentinel: &Server, monitor: &Monitor, name: &str) -> Option<Vec<Edit>> {
        if let Some(setting) = Self::sentinel_setting(sentinel, name) {
            return Some(vec![Edit::replace(&setting.place, name, setting.values.get(1)?, "yes")]);
        }
        let is_its_line = |(line, place): &(String, Place)| line.starts_with("sentinel monitor") && place.line == monitor.place.line;
        if self.lines(sentinel).iter().any(is_its_line) {
            Some(vec![Edit::Insert { place: monitor.place.clone(), lines: vec![format!("sentinel {name} yes")] }])
        } else {
            self.add_arguments(sentinel, &["--sentinel", name, "yes"])
        }
    }

    /// Appends to each command of a line that starts the server.
    pub(super) fn append(&self, server: &Server, line: &str, place: &Place, words: &str) -> Edit {
        Edit::replace(place, "", line, with_arguments(line, self.runs(server), words).unwrap_or_else(|| line.to_owned()))
    }

    /// Changes a setting of Redis where it is written, or adds it to the config file or the command line.
    pub(super) fn configure(&self, name: &str, value: &str) -> Option<Vec<Edit>> {
        let (server, config) = (&self.redis.server, &self.redis.server.config);
        if let Some(setting) = config.setting(name) {
            let old = setting.values.first().filter(|old| !setting.open && !old.is_empty())?;
            // `slave-priority` is read as `replica-priority`.
            let name = name.rsplit("replica").next()?;
            let repeats =
                |line: &str| line.split_once(name).is_some_and(|(_, rest)| rest.trim_start_matches([' ', '"', '\'']).starts_with(old));
            // Other starts of a script may have the same argument.
            let others = self.lines(server).into_iter().filter(|(line, place)| place.column == 0 && line.contains("--") && repeats(line));
            return Some(
                others
                    .map(|(_, place)| place)
                    .chain([setting.place.clone()])
                    .map(|place| Edit::replace(&place, name, old, value))
                    .collect(),
            );
        }
        let lines = self.lines(server);
        let is_in_a_file = |name: &str, place: &Place| {
            lines.iter().any(|(line, at)| (&at.file, at.line, at.column) == (&place.file, place.line, 0) && line.starts_with(name))
        };
        let written =
            config.names().filter_map(|name| Some((name, &config.setting(name)?.place))).find(|(name, place)| is_in_a_file(name, place));
        match written {
            Some((_, place)) => Some(vec![Edit::Insert { place: place.clone(), lines: vec![format!("{name} {value}")] }]),
            None => self.add_arguments(server, &[&format!("--{name}"), value]),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case::the_password("replica-cannot-log-in", "auth.enabled", true, false)]
    #[case::tls("clients-cannot-connect", "redis.tls.enabled", true, false)]
    #[case::a_policy("policy-blocks-replication", "networkPolicy.enabled", true, false)]
    #[case::a_switch_that_the_rule_does_not_ask_for("probe-kills-redis", "livenessProbe.enabled", true, false)]
    #[case::persistence_that_is_on("data-on-no-volume", "persistence.enabled", true, false)]
    #[case::persistence_that_is_off("data-on-temporary-volume", "authentik.persistence.enabled", false, true)]
    #[case::its_opposite("data-on-temporary-volume", "ephemeral", true, true)]
    fn a_switch_flips_only_as_the_rule_asks(#[case] rule: &str, #[case] key: &str, #[case] position: bool, #[case] flips: bool) {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, format!("enabled: {position}\n")).expect("written");
        assert_eq!(in_values(rule, key, &Place { line: 1, ..Place::of_file(&file) }, &[]).is_some(), flips);
    }
}
