//! Turns a finding into edits, and has the edits that several rules share.

mod candidates;
mod copy;
mod correction;
mod correction_edits;
pub(crate) mod guard;
mod proposal;
mod risk;
mod trial;
mod values;
mod wanted;

use crate::{
    base::root::Root,
    manifest::{
        Edit, Family, Index, ManifestSet, Place, Releases, Roles,
        applications::{Applications, Usage},
        roles::{Monitor, Redis, Runs, Server, server_commands, with_arguments},
    },
    rules::{Facts, Repair, Rule},
    verdicts::finding::Finding,
};
pub(crate) use copy::{Shift, repaired};
pub(crate) use correction::advise_corrections;
pub(crate) use correction_edits::is_of_sentinel;
pub(super) use proposal::add_cautions;
use serde_json::{Value, json};
pub(crate) use trial::{Reader, new_findings, try_advice};
pub(crate) use values::advise_values;

/// The edits that may remove a finding: of a chart's values if it has some, or else of its lines.
/// `None` if its rule knows none.
pub(crate) async fn repair(
    set: &ManifestSet,
    releases: &Releases,
    finding: &Finding,
    root: &Root,
) -> Option<Vec<Edit>> {
    let index = &Index::under(set, root);
    let roles = &Roles::of_index(index);
    let redis = concerned(roles, finding).next()?;
    let usage = &Applications::of(index, roles).usage(redis, None, false);
    values::edits(&Facts::new(index, roles, redis, usage), releases, finding)
        .await
        .or_else(|| edits_of(Rule::with_id(&finding.id)?.repair?, index, usage, finding))
}

/// The Redis of a finding. One about Sentinels or a Service may belong to any Redis of its
/// namespace.
pub(crate) fn concerned<'r>(
    roles: &'r Roles,
    finding: &Finding,
) -> impl Iterator<Item = &'r Redis> {
    let subject = finding
        .fix
        .as_ref()
        .and_then(|fix| fix.corrected_redis.as_ref())
        .unwrap_or(&finding.subject);
    let is_subject = move |redis: &Redis| redis.server.id.workload.to_string() == *subject;
    let is_near = |redis: &Redis| {
        finding.subject.contains(&format!(" {}/", redis.server.id.workload.namespace))
    };
    let is_of_a_redis = roles.redis.iter().any(is_subject);
    roles.redis.iter().filter(move |redis| {
        if is_of_a_redis {
            is_subject(redis)
        } else {
            is_near(redis) || !finding.subject.contains('/')
        }
    })
}

/// The edits that the finding's rule makes in these objects.
pub(super) fn edits(set: &ManifestSet, usage: &Usage, finding: &Finding) -> Option<Vec<Edit>> {
    edits_of(Rule::with_id(&finding.id)?.repair?, &Index::of(set), usage, finding)
}

fn edits_of(
    repair: Repair,
    set: &Index<'_>,
    usage: &Usage,
    finding: &Finding,
) -> Option<Vec<Edit>> {
    let roles = &Roles::of_index(set);
    concerned(roles, finding).find_map(|redis| {
        repair(&Facts::new(set, roles, redis, usage), finding).filter(|edits| !edits.is_empty())
    })
}

impl Facts<'_> {
    /// Sets a field of the Redis container.
    pub(super) fn set_in_container(&self, field: &str, value: impl Into<Value>) -> Option<Edit> {
        Some(Edit::set(self.object()?, &format!("{}/{field}", self.redis.server.id.pointer), value))
    }

    /// Sets a field of its pod.
    pub(super) fn set_in_pod(&self, field: &str, value: impl Into<Value>) -> Option<Edit> {
        Some(Edit::set(
            self.object()?,
            &format!("{}/{field}", self.workload(&self.redis.server)?.pod_spec()),
            value,
        ))
    }

    /// Appends to a list of its workload, which may be missing.
    pub(super) fn push(&self, pointer: &str, value: Value) -> Option<Edit> {
        Some(Edit::push(self.object()?, pointer, value))
    }

    /// Replaces the rolling update of a Deployment by `Recreate`.
    pub(super) fn recreate(&self) -> Option<Edit> {
        let object = self.object()?;
        let rolls = object.kind() == "Deployment"
            && object.str_at("/spec/strategy/type") != Some("Recreate");
        rolls.then(|| Edit::set(object, "/spec/strategy", json!({"type": "Recreate"})))
    }

    /// The group to which a new disk must belong, unless the pod names one or Redis takes the disk
    /// over by itself.
    pub(super) fn needed_group(&self) -> Option<u64> {
        let (image, context) = (&self.redis.server.id.image, |field: &str| {
            self.value(&format!("securityContext/{field}"))
        });
        let is_since_8 =
            image.family() == Some(Family::Redis) && image.major().is_none_or(|major| major >= 8);
        match context("runAsUser").and_then(Value::as_u64).filter(|user| *user > 0) {
            _ if context("fsGroup").is_some() => None,
            Some(user) => context("runAsGroup").and_then(Value::as_u64).or(Some(user)),
            None => (is_since_8 && self.value("command").is_none())
                .then(|| if image.full().contains("alpine") { 1000 } else { 999 }),
        }
    }

    pub(super) fn fs_group(&self) -> Option<Edit> {
        self.set_in_pod("securityContext/fsGroup", self.needed_group()?)
    }

    /// A claim for the data.
    pub(super) fn new_claim(name: &str) -> Value {
        json!({"metadata": {"name": name}, "spec": {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}})
    }

    /// A volume of this name on the claim that is meant for this Redis, or else on a new claim,
    /// with the edits that the claim needs.
    pub(super) fn claim_volume(&self, name: &str) -> Option<(Value, Vec<Edit>)> {
        let object = self.object()?;
        let volume =
            |claim: &str| json!({"name": name, "persistentVolumeClaim": {"claimName": claim}});
        // A rolling update would start a second Redis on the claim.
        let mut edits: Vec<Edit> = self.recreate().into_iter().chain(self.fs_group()).collect();
        if let Some(idle) = self.meant_claim(&self.redis.server) {
            return Some((volume(idle.name()), edits));
        }
        let claim = self.free_claim_name()?;
        let mut new = Self::new_claim(&claim);
        if object.places.contains_key("/metadata/namespace") {
            new["metadata"]["namespace"] = object.namespace().into();
        }
        let new = json!({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": new["metadata"], "spec": new["spec"]});
        edits.push(Edit::Document { place: object.place.clone(), object: new });
        Some((volume(&claim), edits))
    }

    fn runs(&self, server: &Server) -> Runs {
        if self.roles.sentinels.iter().any(|sentinel| sentinel.server.id == server.id) {
            Runs::Sentinel
        } else {
            Runs::Redis
        }
    }

    /// The lines of a command or script that start this server. Those of a script have no column.
    fn start_lines(&self, server: &Server) -> Vec<(String, Place)> {
        let starts = |line: &str| {
            line.contains(' ')
                && server_commands(line).iter().any(|command| command.runs == self.runs(server))
        };
        let mut lines = self.lines(server);
        // A line may also be part of a message, or of a file that nothing runs.
        let is_run = |place: &Place| {
            server.starts.iter().any(|start| (&start.file, start.line) == (&place.file, place.line))
        };
        lines.retain(|(line, place)| (place.column > 0 || is_run(place)) && starts(line));
        lines
    }

    /// The shortest of them, preferably of a script.
    pub(super) fn start_line(&self, server: &Server) -> Option<(String, Place)> {
        // The words of a list are also there joined, after the words themselves.
        self.start_lines(server)
            .into_iter()
            .rev()
            .max_by_key(|(line, place)| (place.column == 0, std::cmp::Reverse(line.len())))
    }

    /// The lines of a script that start this server: often one for the first pod and one for the
    /// others.
    pub(super) fn script_lines(&self, server: &Server) -> Vec<(String, Place)> {
        let named: Vec<_> =
            self.start_lines(server).into_iter().filter(|(_, place)| place.column == 0).collect();
        if !named.is_empty() {
            return named;
        }
        let own = self
            .container(server)
            .into_iter()
            .flat_map(|container| container.items("command"))
            .filter_map(|(_, word)| word.as_str());
        let own: Vec<&str> = own.flat_map(str::lines).filter(|line| runs_arguments(line)).collect();
        self.lines(server)
            .into_iter()
            .filter(|(line, place)| place.column == 0 && own.contains(&line.as_str()))
            .take(1)
            .collect()
    }

    /// Runs a script before the server and gives it further arguments. `command` is what the
    /// container's own command becomes.
    pub(super) fn wrap(
        &self,
        server: &Server,
        lines: &[String],
        arguments: &str,
        command: impl Fn(&Value) -> Value,
    ) -> Option<Edit> {
        let container = self.container(server).filter(|_| !self.is_compose(server))?;
        let mut own: Vec<Value> =
            container.items("command").map(|(_, word)| command(word)).collect();
        let is_plain = |word: &&str| {
            !word.is_empty()
                && word
                    .chars()
                    .all(|letter| letter.is_ascii_alphanumeric() || "-_./".contains(letter))
        };
        let plain: Option<Vec<&str>> =
            own.iter().map(|word| word.as_str().filter(is_plain)).collect();
        let has_args = container.items("args").next().is_some();
        let program = match plain {
            // The entry point gives up root, and loads the modules of Redis 8.
            _ if own.is_empty() && !container.image().is_official() => return None,
            _ if own.is_empty() => Some(
                if has_args { "docker-entrypoint.sh" } else { "docker-entrypoint.sh redis-server" }
                    .to_owned(),
            ),
            Some(words) if !words.contains(&"-c") => Some(words.join(" ")),
            _ => None,
        };
        own.retain(|_| program.is_none());
        let passes_words = has_args || !own.is_empty();
        let start = ["exec"]
            .into_iter()
            .chain(program.as_deref())
            .chain(passes_words.then_some("\"$@\""))
            .chain([arguments]);
        let script: String = lines
            .iter()
            .chain([&Vec::from_iter(start).join(" ")])
            .flat_map(|line| [line.trim_end(), "\n"])
            .collect();
        let words: Vec<Value> = ["sh", "-c", &script]
            .into_iter()
            .chain(passes_words.then_some("sh"))
            .map(Value::from)
            .collect();
        let (object, at) = (container.workload.object, format!("{}/command", container.pointer));
        // Words that stay keep their quotes and comments.
        let stays = container.json["command"].as_array() == Some(&own);
        let prepend =
            stays.then(|| Edit::Prepend { place: object.place_of(&at), values: words.clone() });
        Some(Edit::FirstOf(
            prepend.into_iter().chain([Edit::set(object, &at, [words, own].concat())]).collect(),
        ))
    }

    /// The DNS name of a pod of the server's StatefulSet.
    pub(super) fn pod_name(&self, server: &Server, ordinal: u64) -> Option<String> {
        let object = self.set.get(&server.id.workload)?;
        Some(format!("{}-{ordinal}.{}", object.name(), object.str_at("/spec/serviceName")?))
    }

    /// Makes a word the first argument of the server. Only for a sketch: a file may have variables
    /// where the objects have values.
    pub(super) fn first_argument(&self, server: &Server, word: &str) -> Option<Edit> {
        let container = self.container(server)?;
        let words =
            |field: &str| container.items(field).map(|(_, word)| word.clone()).collect::<Vec<_>>();
        let is_program = |word: &Value| {
            word.as_str().is_some_and(|word| word.ends_with("-server") && !word.contains(' '))
        };
        let behind = ["command", "args"]
            .into_iter()
            .find_map(|field| Some((field, words(field).iter().position(is_program)? + 1)));
        let (field, index) = match (behind, self.start_line(server)) {
            (Some(behind), _) => behind,
            (None, Some((_, place))) => {
                return Some(Edit::replace(&place, "", "-server", format!("-server {word}")));
            }
            (None, None) => words("command").is_empty().then_some(("args", 0))?,
        };
        let mut words = words(field);
        words.insert(index, word.into());
        Some(Edit::set(container.workload.object, &format!("{}/{field}", container.pointer), words))
    }

    /// Appends words to each command line of the server.
    pub(super) fn add_arguments(&self, server: &Server, words: &[&str]) -> Option<Vec<Edit>> {
        let append =
            |(line, place): (String, Place)| self.append(server, &line, &place, &words.join(" "));
        let in_script: Vec<Edit> = self.script_lines(server).into_iter().map(append).collect();
        if !in_script.is_empty() {
            return Some(in_script);
        }
        let container = self.container(server)?;
        let field = ["args", "command"].into_iter().find(|field| container.json[field].is_array());
        let values: Vec<Value> = words.iter().map(|word| (*word).into()).collect();
        let (object, name) =
            (container.workload.object, if self.is_compose(server) { "command" } else { "args" });
        let in_list = match field {
            Some(field) => Edit::Push {
                place: object.place_of(&format!("{}/{field}", container.pointer)),
                values,
            },
            None => Edit::set(object, &format!("{}/{name}", container.pointer), values),
        };
        Some(vec![Edit::FirstOf(
            self.start_line(server).map(append).into_iter().chain([in_list]).collect(),
        )])
    }

    /// The same for arguments that a shell must expand.
    pub(super) fn add_shell_arguments(
        &self,
        server: &Server,
        arguments: &str,
    ) -> Option<Vec<Edit>> {
        let container = self.container(server)?;
        let words = ["command", "args"].into_iter().flat_map(|field| container.items(field));
        let is_script = |word: &str| self.start_line(server).is_some_and(|(line, _)| line == word);
        if !self.script_lines(server).is_empty()
            || words.filter_map(|(_, word)| word.as_str()).any(is_script)
        {
            self.add_arguments(server, &[arguments])
        } else {
            Some(vec![self.wrap(server, &[], arguments, Value::clone)?])
        }
    }

    /// Sets `sentinel NAME yes` where it is written, or above the line of this monitor, or else on
    /// the command line.
    pub(super) fn enable_in_sentinel(
        &self,
        sentinel: &Server,
        monitor: Option<&Monitor>,
        name: &str,
    ) -> Option<Vec<Edit>> {
        if let Some(setting) = Self::sentinel_setting(sentinel, name) {
            return Some(vec![Edit::replace(&setting.place, name, setting.values.get(1)?, "yes")]);
        }
        let is_its_line = |(line, place): &(String, Place)| {
            line.starts_with("sentinel monitor")
                && monitor.is_none_or(|monitor| place.line == monitor.place.line)
        };
        if let Some((_, place)) = self.lines(sentinel).into_iter().find(is_its_line) {
            Some(vec![Edit::Insert { place, lines: vec![format!("sentinel {name} yes")] }])
        } else {
            self.add_arguments(sentinel, &["--sentinel", name, "yes"])
        }
    }

    /// Appends to each command of a line that starts the server.
    pub(super) fn append(&self, server: &Server, line: &str, place: &Place, words: &str) -> Edit {
        let longer = if runs_arguments(line) {
            Some(format!("{line} {words}"))
        } else {
            with_arguments(line, self.runs(server), words)
        };
        Edit::replace(place, "", line, longer.unwrap_or_else(|| line.to_owned()))
    }

    /// Changes a setting of Redis where it is written, or adds it to the config file or the command
    /// line.
    pub(super) fn configure(&self, name: &str, value: &str) -> Option<Vec<Edit>> {
        let (server, config) = (&self.redis.server, &self.redis.server.config);
        if let Some(setting) = config.setting(name) {
            let old = setting.values.first().filter(|old| !setting.open && !old.is_empty())?;
            // `slave-priority` is read as `replica-priority`.
            let name = name.rsplit("replica").next()?;
            let repeats = |line: &str| {
                line.split_once(name).is_some_and(|(_, rest)| {
                    rest.trim_start_matches([' ', '"', '\'']).starts_with(old)
                })
            };
            // Other starts of a script may have the same argument.
            let others = self
                .lines(server)
                .into_iter()
                .filter(|(line, place)| place.column == 0 && line.contains("--") && repeats(line));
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
            lines.iter().any(|(line, at)| {
                (&at.file, at.line, at.column) == (&place.file, place.line, 0)
                    && line.starts_with(name)
            })
        };
        let written = config
            .names()
            .filter_map(|name| Some((name, &config.setting(name)?.place)))
            .find(|(name, place)| is_in_a_file(name, place));
        match written {
            // Above a setting, the new line would separate it from its comment.
            Some((_, place))
                if place.file.extension().is_some_and(|extension| extension == "conf") =>
            {
                Some(vec![Edit::Append { place: place.clone(), line: format!("{name} {value}") }])
            }
            Some((_, place)) => Some(vec![Edit::Insert {
                place: place.clone(),
                lines: vec![format!("{name} {value}")],
            }]),
            None => self.add_arguments(server, &[&format!("--{name}"), value]),
        }
    }
}

/// Whether it is the last line of a script that runs its arguments.
fn runs_arguments(line: &str) -> bool {
    ["exec \"$@\"", "exec docker-entrypoint.sh \"$@\""].iter().any(|start| line.starts_with(start))
}
