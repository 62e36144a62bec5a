//! What the manifests say, and on which line.

use crate::{
    manifest::{
        Container, Index, Object, Place, Roles, Workload,
        applications::Usage,
        compose::{Names, in_compose_words},
        roles,
        roles::{Command, Script, Server, Setting},
    },
    rules::logs,
    survival::{
        observation::{Observation, Shard},
        view::Member,
    },
    verdicts::finding::Finding,
};
use std::sync::{Arc, OnceLock};

/// The manifests of one run.
pub(crate) struct Facts<'a> {
    pub(crate) set: &'a Index<'a>,
    pub(crate) roles: &'a Roles,
    /// The Redis under test.
    pub(crate) redis: &'a roles::Redis,
    pub(crate) usage: &'a Usage,
    /// The scripts of the Redis under test, which many rules ask for.
    own_scripts: OnceLock<Arc<[Script]>>,
}

impl<'a> Facts<'a> {
    pub(crate) fn new(
        set: &'a Index<'a>,
        roles: &'a Roles,
        redis: &'a roles::Redis,
        usage: &'a Usage,
    ) -> Self {
        Self { set, roles, redis, usage, own_scripts: OnceLock::new() }
    }

    /// The server in this container, else the first of the workload, else the Redis under test.
    pub(super) fn server(&self, workload: &str, container: &str) -> &'a Server {
        let servers =
            self.roles.servers().filter(|server| server.id.workload.to_string() == workload);
        servers.min_by_key(|server| server.id.name != container).unwrap_or(&self.redis.server)
    }

    pub(super) fn server_of(&self, member: &Member) -> &'a Server {
        self.server(&member.workload, &member.container)
    }

    /// Each shard with the server of its master.
    pub(super) fn masters<'o>(&self, observation: &'o Observation) -> Vec<(&'o Shard, &'a Server)> {
        let master = |shard: &Shard| {
            observation.before.view.redis().find(|(member, _)| member.pod == shard.pod)
        };
        observation
            .shards
            .iter()
            .filter_map(|shard| Some((shard, self.server_of(master(shard)?.0))))
            .collect()
    }

    pub(super) fn workload(&self, server: &Server) -> Option<Workload<'a>> {
        Workload::of(self.set.get(&server.id.workload)?)
    }

    pub(super) fn container(&self, server: &Server) -> Option<Container<'a>> {
        self.workload(server)?.containers().find(|container| container.pointer == server.id.pointer)
    }

    pub(super) fn is_compose(&self, server: &Server) -> bool {
        self.set.get(&server.id.workload).is_some_and(Object::is_of_compose)
    }

    /// Puts a finding about a Compose service into the words of Compose.
    pub(super) fn reword(&self, finding: &mut Finding) {
        let texts = [&mut finding.text]
            .into_iter()
            .chain(&mut finding.title)
            .chain(finding.fix.as_mut().map(|fix| &mut fix.text));
        if self.is_compose(&self.redis.server) {
            let names = Names::of(self.set.all);
            texts.for_each(|text| *text = in_compose_words(&names.restore(text)));
        }
    }

    /// A Service by its name, preferably in the namespace under test.
    pub(super) fn service(&self, name: &str) -> Option<&'a Object> {
        let named = self.set.all.of_kind("Service").filter(|service| service.name() == name);
        named.min_by_key(|service| service.namespace() != self.redis.server.id.workload.namespace)
    }

    /// The line of a field of the workload, or of the nearest field above it.
    pub(super) fn workload_field(&self, server: &Server, pointer: &str) -> Option<Place> {
        Some(self.set.get(&server.id.workload)?.place_of(pointer))
    }

    /// The line of a field that the container, or else its pod, sets.
    pub(super) fn field(&self, server: &Server, field: &str) -> Option<Place> {
        let workload = self.workload(server)?;
        let pointers =
            [format!("{}/{field}", server.id.pointer), format!("{}/{field}", workload.pod_spec())];
        pointers
            .iter()
            .find(|pointer| workload.object.at(pointer).is_some())
            .map(|pointer| workload.object.place_of(pointer))
    }

    /// The line of the setting in force.
    pub(super) fn setting(server: &Server, name: &str) -> Option<Place> {
        server.config.setting(name).map(|setting| setting.place.clone())
    }

    /// The same, or else the line of a script that mentions it.
    pub(super) fn setting_or_mention(&self, server: &Server, name: &str) -> Option<Place> {
        Self::setting(server, name).or_else(|| self.mention(server, &[&format!("{name} ")]))
    }

    /// The line `sentinel NAME …` in force.
    pub(super) fn sentinel_setting<'s>(server: &'s Server, name: &str) -> Option<&'s Setting> {
        server.config.sentinel_option(name)
    }

    pub(super) fn monitor_line(&self, server: &Server) -> Option<Place> {
        Self::sentinel_setting(server, "monitor")
            .map(|setting| setting.place.clone())
            .or_else(|| self.mention(server, &["sentinel monitor"]))
    }

    /// What the init containers of a server run, and then its own container.
    pub(super) fn scripts(&self, server: &Server) -> Arc<[Script]> {
        let read = || {
            Arc::<[Script]>::from(
                self.container(server).map(|own| Script::up_to(self.set, &own)).unwrap_or_default(),
            )
        };
        if server.id == self.redis.server.id {
            Arc::clone(self.own_scripts.get_or_init(read))
        } else {
            read()
        }
    }

    /// Whether such a command runs, or may run, when the pod of a server starts.
    pub(super) fn may_run(&self, server: &Server, is_wanted: impl Fn(&Command) -> bool) -> bool {
        self.scripts(server).iter().flat_map(Script::at_start).any(is_wanted)
    }

    /// Whether a command or a mounted file has one of these settings. It is then unknown whether
    /// the server lacks it.
    pub(super) fn may_set(&self, server: &Server, settings: &[&str]) -> bool {
        self.scripts(server)
            .iter()
            .any(|script| settings.iter().any(|setting| !script.lines_with(setting).is_empty()))
    }

    /// The first line of [`Self::lines`] with one of these lower-case texts. It only chooses the
    /// line to show, and decides nothing.
    pub(super) fn mention(&self, server: &Server, texts: &[&str]) -> Option<Place> {
        self.lines(server)
            .into_iter()
            .find(|(line, _)| logs::has_any(&line.to_lowercase(), texts))
            .map(|(_, place)| place)
    }

    /// The commands, hooks and mounted files of the server and of its init containers, without
    /// comments. They may hold secrets. They are the text that a repair edits. A rule decides from
    /// [`Self::scripts`].
    pub(crate) fn lines(&self, server: &Server) -> Vec<(String, Place)> {
        let containers =
            self.workload(server).into_iter().flat_map(|workload| workload.containers());
        let mut lines = Vec::new();
        for container in
            containers.filter(|container| container.init || container.pointer == server.id.pointer)
        {
            let object = container.workload.object;
            let mut blocks = Vec::new();
            for field in [
                "command",
                "args",
                "lifecycle/postStart/exec/command",
                "lifecycle/preStop/exec/command",
            ] {
                let mut words = Vec::new();
                for (pointer, word) in container.items(field) {
                    let (word, place) =
                        (word.as_str().unwrap_or_default(), object.place_of(&pointer));
                    if word.contains('\n') {
                        blocks.push((word.to_owned(), place));
                    } else {
                        words.push(word);
                        lines.push((word.to_owned(), place));
                    }
                }
                lines.push((
                    words.join(" "),
                    object.place_of(&format!("{}/{field}", container.pointer)),
                ));
            }
            blocks.extend(
                self.set
                    .mounted_files(&container)
                    .into_iter()
                    .map(|file| (file.content, file.place)),
            );
            for (text, above) in blocks {
                lines.extend(text.lines().zip(above.line + 1..).map(|(text, line)| {
                    (text.trim().to_owned(), Place { line, column: 0, ..above.clone() })
                }));
            }
        }
        lines.retain(|(line, _)| !line.starts_with('#'));
        lines
    }
}
