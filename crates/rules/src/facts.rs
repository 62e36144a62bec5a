//! Looks up objects, settings and scripts in the manifests for the rules, and the line on which
//! each stands.

use crate::logs;
use redis_conformance_manifest::{
    Container, Object, ObjectIndex, Place, Platform, Roles, Vocabulary, Workload,
    applications::RedisUsage,
    compose::Wording,
    roles,
    roles::{CrlfScript, Script, ScriptCommand, Server, Setting},
};
use redis_conformance_observation::{
    observation::{EventObservation, ShardRecord},
    view::Member,
};
use redis_conformance_verdicts::finding::Finding;
use std::sync::{Arc, OnceLock};

/// The fields of a container that hold a command line.
const COMMAND_FIELDS: [&str; 4] =
    ["command", "args", "lifecycle/postStart/exec/command", "lifecycle/preStop/exec/command"];

/// The manifests as the rules see them, from the view of one Redis: the Redis under test.
pub struct ManifestFacts<'a> {
    pub objects: &'a ObjectIndex<'a>,
    /// The containers that run Redis, Sentinel, exporters and clients.
    pub roles: &'a Roles,
    /// The Redis under test.
    pub redis: &'a roles::Redis,
    /// How applications use the Redis under test.
    pub(crate) usage: &'a RedisUsage,
    /// The scripts of the Redis under test. They are cached because many rules ask for them.
    own_scripts: OnceLock<Arc<[Script]>>,
    pub(crate) crlf_scripts: OnceLock<Vec<CrlfScript>>,
}

impl<'a> ManifestFacts<'a> {
    pub fn new(
        set: &'a ObjectIndex<'a>,
        roles: &'a Roles,
        redis: &'a roles::Redis,
        usage: &'a RedisUsage,
    ) -> Self {
        Self {
            objects: set,
            roles,
            redis,
            usage,
            own_scripts: OnceLock::new(),
            crlf_scripts: OnceLock::new(),
        }
    }

    /// Returns the server in this container. Falls back to the first server of the workload, and
    /// then to the Redis under test.
    pub(super) fn server(&self, workload: &str, container: &str) -> &'a Server {
        let servers =
            self.roles.servers().filter(|server| server.id.workload.to_string() == workload);
        // `false` sorts first, so the server in this container wins.
        servers.min_by_key(|server| server.id.name != container).unwrap_or(&self.redis.server)
    }

    /// Returns the server in the manifests for a running Redis or Sentinel.
    pub(super) fn server_of(&self, member: &Member) -> &'a Server {
        self.server(&member.workload, &member.container)
    }

    /// Returns each shard with the server that was its master before the event, which is the
    /// disruption that the run injected.
    pub(super) fn masters<'o>(
        &self,
        observation: &'o EventObservation,
    ) -> Vec<(&'o ShardRecord, &'a Server)> {
        let view = &observation.before.view;
        let mut masters = Vec::new();
        for shard in &observation.shards {
            if let Some((master, _)) = view.redis().find(|(member, _)| member.pod == shard.pod) {
                masters.push((shard, self.server_of(master)));
            }
        }
        masters
    }

    pub(super) fn workload(&self, server: &Server) -> Option<Workload<'a>> {
        Workload::of(self.objects.get(&server.id.workload)?)
    }

    pub(super) fn container(&self, server: &Server) -> Option<Container<'a>> {
        self.workload(server)?.containers().find(|container| container.pointer == server.id.pointer)
    }

    pub(super) fn platform(&self, server: &Server) -> &'static Platform {
        Platform::of(self.objects.get(&server.id.workload))
    }

    /// Returns the words that the user of the Redis under test knows.
    pub(super) fn words(&self) -> &'static Vocabulary {
        &self.platform(&self.redis.server).words
    }

    /// Returns the name that the user has written for an object or a container.
    pub(super) fn written_name<'n>(&'n self, name: &'n str) -> &'n str {
        self.objects.manifests.written_name(name)
    }

    /// Returns `Service redis` for the Service with this name.
    pub(super) fn service_label(&self, name: &str) -> String {
        format!("{} {}", self.words().service, self.written_name(name))
    }

    /// Gives the objects in a finding the names that a Compose file has for them.
    pub(super) fn restore_names(&self, finding: &mut Finding) {
        if !self.redis_workload().is_some_and(Object::is_of_compose) {
            return;
        }

        let wording = Wording::of(&self.objects.manifests.objects);
        finding.edit_text(|text| wording.with_written_names(text));
        if let Some(fix) = &mut finding.fix {
            fix.text = wording.with_written_names(&fix.text);
        }
    }

    /// Finds a Service by its name, preferably in the namespace under test.
    pub(super) fn service(&self, name: &str) -> Option<&'a Object> {
        let named =
            self.objects.manifests.of_kind("Service").filter(|service| service.name() == name);
        // `false` sorts first, so a Service in the same namespace wins.
        named.min_by_key(|service| service.namespace() != self.redis.server.id.workload.namespace)
    }

    /// Returns the line of a field of the workload, or of the nearest field above it.
    pub(super) fn place_of_workload_field(&self, server: &Server, pointer: &str) -> Option<Place> {
        Some(self.objects.get(&server.id.workload)?.place_of(pointer))
    }

    /// Returns the line of a field that the container, or else its pod, sets.
    pub(super) fn place_of_field(&self, server: &Server, field: &str) -> Option<Place> {
        let workload = self.workload(server)?;
        let pointers =
            [format!("{}/{field}", server.id.pointer), format!("{}/{field}", workload.pod_spec())];
        pointers
            .iter()
            .find(|pointer| workload.object.at(pointer).is_some())
            .map(|pointer| workload.object.place_of(pointer))
    }

    /// Returns the line of the setting in force, or `None` if the config does not have it.
    pub(super) fn place_of_setting(server: &Server, name: &str) -> Option<Place> {
        server.config.setting(name).map(|setting| setting.place.clone())
    }

    /// Returns the line of the setting in force, or else that of a script that mentions it.
    pub(super) fn place_of_setting_or_mention(&self, server: &Server, name: &str) -> Option<Place> {
        Self::place_of_setting(server, name)
            .or_else(|| self.line_mentioning(server, &[&format!("{name} ")]))
    }

    /// Returns the `sentinel NAME …` setting in force.
    pub(super) fn sentinel_setting<'s>(server: &'s Server, name: &str) -> Option<&'s Setting> {
        server.config.sentinel_option(name)
    }

    /// Returns the line of `sentinel monitor`, in the config or else in a script.
    pub(super) fn place_of_monitor_line(&self, server: &Server) -> Option<Place> {
        Self::sentinel_setting(server, "monitor")
            .map(|setting| setting.place.clone())
            .or_else(|| self.line_mentioning(server, &["sentinel monitor"]))
    }

    /// Returns the scripts of a server's init containers, and then that of its own container.
    pub(super) fn scripts(&self, server: &Server) -> Arc<[Script]> {
        if server.id == self.redis.server.id {
            Arc::clone(self.own_scripts.get_or_init(|| self.parse_scripts(server)))
        } else {
            self.parse_scripts(server)
        }
    }

    fn parse_scripts(&self, server: &Server) -> Arc<[Script]> {
        let scripts = match self.container(server) {
            Some(container) => Script::read_up_to(self.objects, &container),
            None => Vec::new(),
        };
        Arc::from(scripts)
    }

    /// Whether a matching command runs, or may run, when the pod of a server starts.
    pub(super) fn may_run(
        &self,
        server: &Server,
        is_wanted: impl Fn(&ScriptCommand) -> bool,
    ) -> bool {
        self.scripts(server).iter().flat_map(Script::at_start).any(is_wanted)
    }

    /// Whether a command or a mounted file mentions one of these settings. If so, the server may
    /// have the setting even though its parsed config lacks it.
    pub(super) fn may_set(&self, server: &Server, settings: &[&str]) -> bool {
        self.scripts(server)
            .iter()
            .any(|script| settings.iter().any(|setting| !script.lines_with(setting).is_empty()))
    }

    /// Returns the first of [`Self::command_and_file_lines`] that has one of these lower-case
    /// texts. Use it only to choose the line to show, never to decide whether a rule applies.
    pub(super) fn line_mentioning(&self, server: &Server, texts: &[&str]) -> Option<Place> {
        self.command_and_file_lines(server)
            .into_iter()
            .find(|(line, _)| logs::has_any(&line.to_lowercase(), texts))
            .map(|(_, place)| place)
    }

    /// Returns the lines of the commands, hooks and mounted files of the server and of its init
    /// containers, without comments. They may hold secrets.
    ///
    /// This is the text that a repair edits. A rule decides from [`Self::scripts`] instead.
    pub fn command_and_file_lines(&self, server: &Server) -> Vec<(String, Place)> {
        let Some(workload) = self.workload(server) else { return Vec::new() };

        let mut lines = Vec::new();
        for container in workload.containers() {
            if container.init || container.pointer == server.id.pointer {
                lines.extend(container_lines(self.objects, &container));
            }
        }
        lines.retain(|(line, _)| !line.starts_with('#'));
        lines
    }
}

/// Returns the lines of one container. Each command line comes word by word, and then joined:
/// `[redis-server, --save]` gives `redis-server`, `--save` and `redis-server --save`. The lines of
/// inline scripts and of mounted files follow.
fn container_lines(set: &ObjectIndex<'_>, container: &Container<'_>) -> Vec<(String, Place)> {
    let object = container.workload.object;
    let mut lines = Vec::new();
    let mut multiline_texts = Vec::new();

    for field in COMMAND_FIELDS {
        let mut words = Vec::new();
        for (pointer, item) in container.items(field) {
            let word = item.as_str().unwrap_or_default();
            let place = object.place_of(&pointer);
            if word.contains('\n') {
                multiline_texts.push((word.to_owned(), place));
            } else {
                words.push(word);
                lines.push((word.to_owned(), place));
            }
        }
        let field_place = object.place_of(&format!("{}/{field}", container.pointer));
        lines.push((words.join(" "), field_place));
    }

    for file in set.mounted_files(container) {
        multiline_texts.push((file.content, file.place));
    }

    // The location of a multi-line text is that of its key, as in `redis.conf: |`, so the text
    // starts one line below. Column 0 marks a location as a line within such a text.
    for (text, line_above) in multiline_texts {
        for (content, line) in text.lines().zip(line_above.line + 1..) {
            lines
                .push((content.trim().to_owned(), Place { line, column: 0, ..line_above.clone() }));
        }
    }
    lines
}
