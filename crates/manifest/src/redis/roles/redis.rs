//! Builds the description of one Redis or Sentinel from its container: its configuration, ports,
//! data directory and password.
//!
//! All of it is read from the manifests, and nothing runs. A part of a value that only the running
//! container knows, such as `$HOSTNAME`, is marked as unresolved. An `Unknown` says why a setting
//! cannot be known.

use super::{
    Config, ContainerId, InspectedContainer, Monitor, Password, REDIS_PORT, Redis, SENTINEL_PORT,
    Sentinel, Server, Setting, Tls, Unknown, Variable, conf, data,
    disk::{ContainerDisk, ContainerMachine},
    entrypoint, environment,
    launch::{ServerLaunch, place_of},
    mounted::{self, MountedFile},
    outside, selectors,
};
use crate::{
    Container, ManifestSet, ObjectIndex, ObjectKey, Place, Workload, compose, object::guard::Guard,
};
use redis_conformance_base::{
    image::{ImageFamily, PROTECTED_BUS_SETTING},
    redact::names::{SecretKind, mentions},
};
use redis_conformance_shell::{
    Files, file_name, has_unresolved_part, mark_unresolved, normalize_path, resolve_path,
    without_marks,
};
use std::collections::BTreeMap;

/// The settings that, together with `dir`, decide which data a Redis keeps.
const DATA_SETTINGS: [&str; 3] = ["appendonly", "save", "maxmemory"];

/// Sentinel's default for `down-after-milliseconds`.
const DEFAULT_DOWN_AFTER_MS: u64 = 30_000;
/// Sentinel's default for `failover-timeout`.
const DEFAULT_FAILOVER_TIMEOUT_MS: u64 = 180_000;

/// Describes a container that runs Redis.
pub(super) fn describe_redis(
    index: &ObjectIndex<'_>,
    inspected: &InspectedContainer<'_>,
    written: &Files,
) -> Redis {
    let container = &inspected.container;
    let workload = &container.workload;
    let machine = ContainerMachine::new(index, container, &inspected.files, BTreeMap::new());
    let disk = &disk_at(&machine, inspected.start.likely_launch.as_ref(), written);
    let config = read_config(index, inspected, disk);
    let port = redis_port(inspected, &config);

    let working_directory = WorkingDirectory::find(&inspected.container, disk);
    // A relative or unset `dir` depends on the working directory, which may be unknown too.
    let dir = config.value("dir").unwrap_or_default();
    let mut unknown_dir = config.unknown("dir");
    if unknown_dir.is_none() && !dir.starts_with('/') {
        unknown_dir = working_directory.why_unknown(container);
    }
    let data_directory =
        normalize_path(&resolve_path(&without_marks(&working_directory.path), dir));

    let replicates = config.setting("replicaof").is_some()
        || inspected.start.may_be_replica
        || inspected.environment.iter().any(selects_replica_mode);

    Redis {
        password: required_password(inspected, &config),
        hidden_start: inspected.start.uncertainty.clone(),
        data: data::find_storage(index, container, data_directory),
        unknown_dir,
        replicates,
        budgets: selectors::objects_selecting(
            index,
            workload,
            "PodDisruptionBudget",
            "/spec/selector",
        ),
        policies: selectors::objects_selecting(
            index,
            workload,
            "NetworkPolicy",
            "/spec/podSelector",
        ),
        server: Server::from_container(index, inspected, port, config),
    }
}

/// Describes a container that runs Sentinel.
pub(super) fn describe_sentinel(
    index: &ObjectIndex<'_>,
    inspected: &InspectedContainer<'_>,
    written: &Files,
) -> Sentinel {
    let machine =
        ContainerMachine::new(index, &inspected.container, &inspected.files, BTreeMap::new());
    let disk = &disk_at(&machine, inspected.start.likely_launch.as_ref(), written);
    let config = read_config(index, inspected, disk);
    let port = configured_port(&config).unwrap_or(SENTINEL_PORT);
    let monitors = read_monitors(&config);
    Sentinel {
        monitors,
        hidden_start: inspected.start.uncertainty.clone(),
        server: Server::from_container(index, inspected, port, config),
    }
}

/// Returns the files that a launch finds. Without one, they are those `written` by the whole start.
fn disk_at<'d>(
    machine: &'d ContainerMachine<'d>,
    launch: Option<&'d ServerLaunch>,
    written: &'d Files,
) -> ContainerDisk<'d> {
    ContainerDisk {
        machine,
        files: launch.map_or(written, |launch| &launch.files),
        directory: launch.and_then(|launch| launch.directory.as_ref()),
    }
}

/// Returns the configuration that the container's server would have.
fn read_config(
    index: &ObjectIndex<'_>,
    inspected: &InspectedContainer<'_>,
    disk: &ContainerDisk<'_>,
) -> Config {
    let container = &inspected.container;
    let mut config = Config::default();
    if inspected.start.is_configured_by_image {
        entrypoint::configure(container, &inspected.environment, disk, &mut config);
    }

    let Some(launch) = &inspected.start.likely_launch else { return config };
    // Before 6.2, any argument drops the default save points.
    let image = container.image();
    let [_, newest_version] = image.versions();
    config.lacks_default_save_points =
        image.family().is_some() && newest_version < (6, 2) && !launch.arguments.is_empty();

    let config_of_image = config.clone();
    read_command_line(launch, disk, &mut config);
    for other_launch in &inspected.start.other_launches {
        let mut other = config_of_image.clone();
        read_command_line(
            other_launch,
            &disk_at(disk.machine, Some(other_launch), disk.files),
            &mut other,
        );
        config.doubt_differences(&other);
    }
    for launch in [launch].into_iter().chain(&inspected.start.other_launches) {
        if let Some(path) = &launch.files.failed_write {
            let why = format!(
                "a script may stop at its write to {}, which is mounted read-only (copy the file \
                 to a writable folder first)",
                without_marks(path)
            );
            config.add_unknown_line(why, launch.place.clone());
        }
    }

    // If a Compose file has `--maxmemory ${LIMIT}` and the variable is unset, we have filled in a
    // value of our own. The user's real value is unknown, so the setting is marked as unresolved.
    for (name, variable) in compose::unset_settings(container.workload.object) {
        if let Some(setting) = config.setting(name) {
            let place = setting.place.clone();
            config.append_value(name, &mark_unresolved(variable), &place);
        }
    }

    outside::record_unavailable_file(
        index,
        container,
        &without_marks(&disk.working_directory()),
        &mut config,
    );
    config
}

/// Adds the config file and the options of the server's command line to `config`.
fn read_command_line(launch: &ServerLaunch, disk: &ContainerDisk<'_>, config: &mut Config) {
    let guard = Guard::default();
    let open_file = |path: &str| disk.open(path);

    // The first argument is a config file, unless it is an option. `-` is the standard input.
    let options = match launch.arguments.split_first() {
        Some(((first, argument_place), options)) if first == "-" => {
            match &launch.input {
                Some(text) => config.read_text(text, &guard, &open_file),
                None => config.add_unknown_line(
                    "it reads its configuration from a program".to_owned(),
                    argument_place.clone(),
                ),
            }
            options
        }
        Some(((first, argument_place), options)) if !first.starts_with('-') => {
            // The file gets its full path. A missing one is reported as it is written.
            let path = disk.find(first).map(|(path, _)| path).filter(|it| !has_unresolved_part(it));
            config.include(path.as_ref().unwrap_or(first), argument_place, &guard, &open_file);
            options
        }
        _ => launch.arguments.as_slice(),
    };

    let is_argument = true;
    for (line, argument_place) in conf::arguments_to_lines(options) {
        config.read(&line, &argument_place, is_argument, &guard, &open_file);
    }
}

fn redis_port(inspected: &InspectedContainer<'_>, config: &Config) -> u16 {
    // Of several commands that may start the server, the likely one gives the port.
    let start = &inspected.start;
    let likely_position = start.likely_launch.as_ref().map(|launch| launch.position);
    let has_other_command = start.launch_places.len() > 1
        || start.other_launches.iter().any(|other| Some(other.position) != likely_position);
    if has_other_command && let Some(port) = configured_port(config) {
        return port;
    }

    // With a setting such as `--port $PORT`, the port is most likely the one that the container
    // declares. This guess is not relied on until the server has answered there.
    if config.unknown("port").is_some()
        && let Some(declared) = inspected.container.ports().first()
    {
        return *declared;
    }
    configured_port(config).unwrap_or(REDIS_PORT)
}

fn configured_port(config: &Config) -> Option<u16> {
    config.value("port")?.parse().ok()
}

/// Whether a variable such as `REDIS_REPLICATION_MODE` makes the server a replica.
fn selects_replica_mode(variable: &Variable) -> bool {
    variable.name.ends_with("_REPLICATION_MODE")
        && matches!(variable.value.as_deref(), Some("slave" | "replica"))
}

/// The directory in which the server is started.
struct WorkingDirectory {
    /// The path, which may have unresolved parts.
    path: String,
    /// The location that decides the path.
    place: Place,
    /// Whether the start script changes to the directory. Otherwise it is the container's.
    is_set_by_script: bool,
}

impl WorkingDirectory {
    fn find(container: &Container<'_>, disk: &ContainerDisk<'_>) -> Self {
        let place = match &disk.directory {
            Some(directory) => place_of(&directory.location),
            None => container.workload.object.place_of(&container.pointer),
        };
        Self { path: disk.working_directory(), place, is_set_by_script: disk.directory.is_some() }
    }

    /// Returns why the path is only a guess, or `None` if it is known.
    fn why_unknown(&self, container: &Container<'_>) -> Option<Unknown> {
        let image = container.image();
        let is_known_image = image.is_official() || image.family() == Some(ImageFamily::Bitnami);
        let is_set_by_image = !self.is_set_by_script && container.json["workingDir"].is_null();

        let why = if has_unresolved_part(&self.path) {
            format!(
                "it starts in the directory {:?}, which only the running container knows",
                without_marks(&self.path)
            )
        } else if is_set_by_image && !is_known_image {
            format!("it starts in the directory that {image} names")
        } else {
            return None;
        };
        Some(Unknown { why, place: self.place.clone() })
    }
}

/// Returns the password that clients must give, traced back to its Secret where that is possible.
fn required_password(inspected: &InspectedContainer<'_>, config: &Config) -> Option<Password> {
    let setting = config.setting("requirepass")?;
    let text = setting.values.first().filter(|text| !text.is_empty())?;
    let place = setting.place.clone();

    // First look for the variable that the password comes from, and then for a mounted file.
    let mut variables = inspected.environment.iter();
    let is_unresolved = setting.open;
    let variable = if is_unresolved {
        // Only the cluster knows the value, so the text is still a reference such as `$(PASSWORD)`.
        let name = text.trim_start_matches(['$', '(', '{']).trim_end_matches([')', '}']);
        variables.find(|variable| variable.name == name)
    } else {
        // Any reference has been expanded, so the variable can only be found by its value.
        variables.find(|variable| variable.value.as_deref().map(str::trim) == Some(text.as_str()))
    };
    if let Some(Variable { value, source, .. }) = variable {
        return Some(Password { value: value.clone(), source: source.clone(), place });
    }

    // Several files may hold the text, as do all secrets that a stand-in replaces.
    let files = inspected.files.iter().filter(|file| file.content.trim() == text);
    let named = inspected.container.named_paths(&inspected.environment, &inspected.files);
    let file = files.min_by_key(|file| !named.contains(&file.path));
    let value = if is_unresolved { None } else { Some(text.clone()) };
    let source = file.and_then(|file| source_and_key(&inspected.container, file));
    Some(Password { value, source, place })
}

/// Returns the ConfigMap or Secret of a mounted file, and the key that holds the file.
fn source_and_key(container: &Container<'_>, file: &MountedFile) -> Option<(ObjectKey, String)> {
    let (_holder, key) = container.source_of_file(&file.path)?;
    Some((file.source.clone()?, key))
}

impl Redis {
    pub fn is_cluster(&self) -> bool {
        self.server.config.is_on("cluster-enabled", false)
    }

    /// Returns the settings that decide which data this Redis keeps and that the manifests do not
    /// show, each with the reason.
    pub fn unknown_settings(&self) -> Vec<(&'static str, Unknown)> {
        let mut settings = Vec::new();
        for name in DATA_SETTINGS {
            if let Some(reason) = self.why_setting_is_unknown(name) {
                settings.push((name, reason));
            }
        }

        // `dir` is handled apart. If we found the command that starts the server,
        // `self.unknown_dir` already says whether the directory is known. Otherwise the unread
        // start may choose any.
        let mut unknown_dir = self.unknown_dir.clone();
        let lacks_start_command = self.server.starts.is_empty();
        if unknown_dir.is_none() && lacks_start_command {
            unknown_dir = self.why_setting_is_unknown("dir");
        }
        if let Some(reason) = unknown_dir {
            settings.push(("dir", reason));
        }
        settings
    }

    fn why_setting_is_unknown(&self, name: &str) -> Option<Unknown> {
        let config = &self.server.config;
        if let Some(reason) = config.unknown(name) {
            return Some(reason);
        }

        // A part of the start that could not be read, such as a script in the image, may make a
        // setting that the manifests do not write.
        if config.setting(name).is_none() { self.hidden_start.clone() } else { None }
    }

    /// Whether `dir` and all of [`DATA_SETTINGS`] are unknown.
    pub(crate) fn is_wholly_unknown(&self) -> bool {
        self.unknown_settings().len() == DATA_SETTINGS.len() + 1
    }
}

#[doc(hidden)]
impl ManifestSet {
    /// Returns the possible passwords of a container: the values that it gets from Secrets, and the
    /// variables that are named like a password. Only the running server knows which one it uses.
    #[must_use]
    pub fn passwords_of(&self, id: &ContainerId) -> Vec<Password> {
        let index = ObjectIndex::new(self);
        let Some(workload) = self.get(&id.workload).and_then(Workload::of) else {
            return Vec::new();
        };
        let Some(container) = workload.containers().find(|other| other.pointer == id.pointer)
        else {
            return Vec::new();
        };

        let mut passwords = Vec::new();
        for Variable { name, value, source, place } in environment::variables(&index, &container) {
            if is_secret(source.as_ref()) || mentions(&name, &[SecretKind::Password]) {
                passwords.push(Password { value, source, place });
            }
        }
        for file in mounted::files(&index, &container) {
            let source = file.source.map(|holder| (holder, file_name(&file.path).to_owned()));
            if is_secret(source.as_ref()) {
                let value = Some(file.content.trim().to_owned());
                passwords.push(Password { value, source, place: file.place });
            }
        }

        passwords.retain(|password| password.value.as_ref().is_some_and(|value| !value.is_empty()));
        passwords
    }
}

fn is_secret(source: Option<&(ObjectKey, String)>) -> bool {
    source.is_some_and(|(object, _)| object.kind == "Secret")
}

impl Server {
    /// Whether its image refuses to start, because it is a node of a Cluster whose bus has no TLS.
    pub fn has_refused_cluster_bus(&self) -> bool {
        let is_protected =
            self.id.image.protects_cluster_bus() && self.config.is_on(PROTECTED_BUS_SETTING, true);
        is_protected
            && self.config.is_on("cluster-enabled", false)
            && !self.config.is_on("tls-cluster", false)
    }

    /// Returns the line to edit for a setting: its own, else the config file, else the container.
    pub fn place_of_setting(&self, name: &str) -> Place {
        self.config.place_of(name).unwrap_or_else(|| self.id.place.clone())
    }

    fn from_container(
        index: &ObjectIndex<'_>,
        inspected: &InspectedContainer<'_>,
        port: u16,
        config: Config,
    ) -> Self {
        let container = &inspected.container;
        let tls = Tls::from_config(container, &config);
        let services =
            selectors::plain_and_tls_services(index, &container.workload, port, tls.as_ref());
        let lifecycle = container.workload.object.compose_lifecycle();
        let wiring = lifecycle.map_or_default(|lifecycle| lifecycle.wiring.clone());

        Self {
            id: ContainerId::from_container(container),
            replicas: container.workload.replicas(),
            port,
            tls,
            services,
            config,
            starts: inspected.start.launch_places.clone(),
            address: wiring.address,
            networks: wiring.networks,
        }
    }

    /// Records that the running server was found on this port, whatever its manifests seem to say,
    /// and looks its Services up again.
    pub fn listens_on(&mut self, port: u16, set: &ManifestSet) {
        let Some(workload) = set.get(&self.id.workload).and_then(Workload::of) else { return };
        self.port = port;
        self.services = selectors::plain_and_tls_services(
            &ObjectIndex::new(set),
            &workload,
            port,
            self.tls.as_ref(),
        );
    }
}

/// Returns the masters that a Sentinel with this configuration watches.
fn read_monitors(config: &Config) -> Vec<Monitor> {
    let lines = config.settings("sentinel");

    let mut monitors: Vec<Monitor> = Vec::new();
    for monitor in lines.iter().filter_map(parse_monitor) {
        match monitors.iter_mut().find(|earlier| earlier.name == monitor.name) {
            None => monitors.push(monitor),
            // A start script may write one such line in each of its branches.
            Some(earlier) => earlier.keep_parts_shared_with(&monitor),
        }
    }

    for line in lines {
        let [option, name, value, ..] = line.values.as_slice() else { continue };
        let Ok(millis) = value.parse::<u64>() else { continue };
        for monitor in monitors.iter_mut().filter(|monitor| monitor.name == *name) {
            match option.as_str() {
                "down-after-milliseconds" => monitor.down_after = millis,
                "failover-timeout" => monitor.failover_timeout = millis,
                _ => {}
            }
        }
    }
    monitors
}

/// Parses `sentinel monitor NAME HOST PORT QUORUM`. `None` for any other `sentinel` line.
fn parse_monitor(line: &Setting) -> Option<Monitor> {
    let [option, name, host, port, quorum, ..] = line.values.as_slice() else { return None };
    if option != "monitor" {
        return None;
    }

    Some(Monitor {
        name: name.clone(),
        host: host.clone(),
        port: port.parse().ok(),
        quorum: quorum.parse().ok(),
        down_after: DEFAULT_DOWN_AFTER_MS,
        failover_timeout: DEFAULT_FAILOVER_TIMEOUT_MS,
        place: line.place.clone(),
    })
}

impl Monitor {
    /// Makes each of host, port and quorum unknown in which the other line differs.
    fn keep_parts_shared_with(&mut self, other: &Self) {
        if self.host != other.host && !self.host.contains('$') {
            self.host = if other.host.contains('$') { other.host.clone() } else { "$HOST".into() };
        }
        self.port = self.port.filter(|_| self.port == other.port);
        self.quorum = self.quorum.filter(|_| self.quorum == other.quorum);
    }
}

#[cfg(test)]
mod tests {
    use crate::{ManifestSet, Roles};

    #[rstest::rstest]
    #[case::in_the_data_directory("command: redis-server conf/r.conf", "/data/conf", true)]
    #[case::with_a_dot("command: redis-server ./r.conf", "/data", true)]
    #[case::in_the_working_dir("command: redis-server r.conf, working_dir: /c", "/c", true)]
    #[case::after_cd("command: sh -c 'cd /c; exec redis-server r.conf'", "/c", true)]
    #[case::after_two_cds("command: sh -c 'cd /c; cd d; exec redis-server r.conf'", "/c/d", true)]
    #[case::edited(
        "command: sh -c 'sed -i /replicaof/d r.conf; redis-server r.conf'",
        "/data",
        false
    )]
    #[case::edited_in_another_line(
        "command: sh -c 'sed -i s/^port.*// r.conf; redis-server r.conf'",
        "/data",
        true
    )]
    #[case::overwritten(
        "command: sh -c 'echo port 1 > r.conf; redis-server /data/r.conf'",
        "/data",
        false
    )]
    #[case::appended_to(
        "command: [sh, -c, 'echo >x; f() { cd /tmp; }; cat /c/r.conf >>x; redis-server /data/x']",
        "/c",
        true
    )]
    #[case::after_a_skipped_cd(
        "command: sh -c 'test -d /b && cd /b; cat /c/r.conf >x; cd /data; redis-server x'",
        "/c",
        true
    )]
    #[case::copied("command: sh -c 'cp /c/r.conf .; redis-server r.conf'", "/c", true)]
    #[case::elsewhere("command: redis-server r.conf", "/c", false)]
    #[tokio::test]
    async fn a_relative_config_file_is_read_from_the_working_directory(
        #[case] start: &str,
        #[case] mounted_in: &str,
        #[case] is_read: bool,
    ) {
        let folder = tempfile::tempdir().expect("a folder");
        let service = format!("image: 'redis:7', {start}, volumes: ['./r:{mounted_in}/r.conf']");
        let file = folder.path().join("compose.yaml");
        std::fs::write(&file, format!("services: {{store: {{{service}}}}}")).expect("a file");
        std::fs::write(folder.path().join("r"), "replicaof master 6379\n").expect("a file");

        let roles = Roles::of(&ManifestSet::load(&file).await.expect("a set"));
        assert_eq!(roles.redis[0].replicates, is_read, "{:?}", roles.redis[0].server.config);
    }

    #[rstest::rstest]
    #[case::appended("echo appendonly yes >> r.conf; redis-server /data/r.conf", true)]
    #[case::edited("sed -i s/no/yes/ r.conf; redis-server /data/r.conf", true)]
    #[case::by_one_path("echo appendonly yes >> r.conf; redis-server r.conf", false)]
    fn a_config_that_depends_on_the_directory_of_an_unknown_image_is_unknown(
        #[case] script: &str,
        #[case] is_unknown: bool,
    ) {
        let yaml = format!(
            "{{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {{containers: [{{name: a,
  image: 'debian:12', command: [sh, -c, 'echo appendonly no > /data/r.conf; {script}']}}]}}}}"
        );
        let roles = Roles::of(&ManifestSet::parse(&yaml, "a.yaml").expect("manifests"));
        assert_eq!(roles.redis[0].server.config.unknown("appendonly").is_some(), is_unknown);
    }

    #[rstest::rstest]
    #[case::of_redis("redis:7", true)]
    #[case::unknown("debian:12", false)]
    fn an_init_container_writes_to_the_volume_only_from_a_known_directory(
        #[case] image: &str,
        #[case] is_read: bool,
    ) {
        let mounts = "volumeMounts: [{name: v, mountPath: /data}]";
        let yaml = format!(
            "{{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {{
  volumes: [{{name: v, emptyDir: {{}}}}],
  initContainers: [
    {{name: i, image: '{image}', command: [sh, -c, 'echo replicaof m 1 > r.conf'], {mounts}}}],
  containers: [{{name: a, image: 'redis:7', args: [/data/r.conf], {mounts}}}]}}}}"
        );
        let roles = Roles::of(&ManifestSet::parse(&yaml, "a.yaml").expect("manifests"));
        assert_eq!(roles.redis[0].replicates, is_read);
    }

    #[rstest::rstest]
    #[case::an_entry_point("image: shop/render", "", false)]
    #[case::a_program("image: shop/render, command: [confd, -onetime]", "", false)]
    #[case::a_script("image: busybox, command: [sh, /opt/render.sh]", "", false)]
    #[case::read_only("image: shop/render", "readOnly: true", true)]
    #[case::another_folder("image: shop/render", "subPath: data", true)]
    #[case::owners(
        "image: shop/os, command: [sh, -c, 'find /v -type d | xargs chown 1']",
        "",
        true
    )]
    #[case::written_afterwards(
        "image: shop/tools, command: [sh, -c, 'kubectl get pods; echo save 1 1 > /v/conf/r.conf']",
        "",
        true
    )]
    #[case::a_plain_image("image: busybox, command: [wget, -q, shop]", "", true)]
    fn an_init_container_with_a_program_of_its_own_may_render_the_config(
        #[case] init: &str,
        #[case] mount: &str,
        #[case] is_known: bool,
        #[values("true", "echo appendonly yes > /c/r.conf")] earlier: &str,
    ) {
        let mounts = "volumeMounts: [{name: v, mountPath: /c, subPath: conf}]";
        let yaml = format!(
            "{{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {{
  volumes: [{{name: v, emptyDir: {{}}}}],
  initContainers: [
    {{name: first, image: busybox, command: [sh, -c, '{earlier}'], {mounts}}},
    {{name: second, {init}, volumeMounts: [{{name: v, mountPath: /v, {mount}}}]}}],
  containers: [{{name: a, image: 'redis:7', {mounts},
    command: [sh, -c, 'echo port 1 >> /c/r.conf; exec redis-server /c/r.conf']}}]}}}}"
        );
        let roles = Roles::of(&ManifestSet::parse(&yaml, "a.yaml").expect("manifests"));
        let config = &roles.redis[0].server.config;
        assert_eq!(config.unknown("appendonly").is_none(), is_known, "{config:?}");
        assert_eq!(config.unknown("port"), None);
    }

    #[rstest::rstest]
    #[case::the_file("perl -pi -e s/yes/no/ /c/r.conf", true)]
    #[case::a_pattern("perl -pi -e s/yes/no/ /c/*.conf", true)]
    #[case::the_folder("find /c -type f -exec sed -i s/yes/no/ {} +", true)]
    #[case::an_unknown_folder("echo appendonly no >> $(dirname /c/x)/r.conf", true)]
    #[case::an_unknown_path("echo appendonly no >> $(realpath /c/r.conf)", true)]
    #[case::found_files("find /c -type f | xargs sed -i s/yes/no/", true)]
    #[case::listed_files("grep -rl yes /c | xargs sed -i s/yes/no/", true)]
    #[case::a_temporary_file("echo user app on > $(mktemp)", false)]
    #[case::a_loop("for f in $(find /c -type f); do perl -pi -e s/yes/no/ $f; done", true)]
    #[case::a_template(&format!("echo on > $(mktemp /tmp/acl.{})", "X".repeat(6)), false)]
    #[case::a_search("find /c -name r.conf | wc -l", false)]
    #[case::an_unknown_log("[ -w /c ] && echo started >> /c/$(hostname).log", false)]
    #[case::a_reader("grep -q yes /c/r.conf", false)]
    #[case::another_file("perl -pi -e s/yes/no/ /c/users.acl", false)]
    #[tokio::test]
    async fn a_script_may_change_a_config_on_a_writable_bind(
        #[case] script: &str,
        #[case] may_change: bool,
        #[values("./c:/c", "./c/r.conf:/c/r.conf")] bind: &str,
        #[values("rw", "ro")] mode: &str,
    ) {
        let folder = tempfile::tempdir().expect("a folder");
        let command = format!("[sh, -c, '{script}; exec redis-server /c/r.conf']");
        let service = format!("image: 'redis:7', command: {command}, volumes: ['{bind}:{mode}']");
        let file = folder.path().join("compose.yaml");
        let text = format!("services: {{store: {{{service}}}}}").replace('$', "$$");
        std::fs::write(&file, text).expect("a file");
        std::fs::create_dir(folder.path().join("c")).expect("a folder");
        std::fs::write(folder.path().join("c/r.conf"), "appendonly yes\n").expect("a file");

        let roles = Roles::of(&ManifestSet::load(&file).await.expect("a set"));
        let config = &roles.redis[0].server.config;
        assert_eq!(
            config.unknown("appendonly").is_some(),
            may_change && mode == "rw",
            "{config:?}"
        );
    }

    #[rstest::rstest]
    #[case::files("A=$(mktemp); B=$(mktemp); echo appendonly no > $A; echo appendonly yes > $B")]
    #[case::a_folder(
        "D=$(mktemp -d); echo appendonly no > /tmp/r.conf; cp /tmp/r.conf $D; A=$D/r.conf"
    )]
    fn each_temporary_path_is_a_path_of_its_own(#[case] script: &str) {
        let yaml = format!(
            "{{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {{containers: [{{name: a,
  image: 'redis:7', command: [sh, -c, '{script}; exec redis-server $A']}}]}}}}"
        );
        let roles = Roles::of(&ManifestSet::parse(&yaml, "a.yaml").expect("manifests"));
        let config = &roles.redis[0].server.config;
        assert_eq!(config.value("appendonly"), Some("no"), "{config:?}");
    }

    #[rstest::rstest]
    fn a_write_to_a_read_only_mount_changes_nothing_and_may_stop_the_start(
        #[values(
            "sed -i s/no/yes/ /c/r.conf",
            "echo appendonly yes >> /c/r.conf",
            "echo appendonly yes | tee /c/r.conf",
            "cp /usr/share/redis.conf /c/r.conf",
            "echo appendonly yes > /tmp/a; cp /tmp/a /c/r.conf"
        )]
        write: &str,
        #[values(
            ("if [ -w /c/r.conf ]; then WRITE; fi;", false),
            ("set -e; if false; then WRITE; fi;", false),
            ("chmod +x /c/r.conf;", false),
            ("chown redis /c/r.conf &&", true),
            ("set -e; WRITE;", true),
            ("WRITE &&", true),
            ("WRITE || exit 1;", true),
            ("{ WRITE; echo; } &&", true),
            ("if [ $(hostname) != a ]; then WRITE; exec redis-server /c/r.conf --replicaof a 1; fi;", true)
        )]
        script_and_doubt: (&str, bool),
    ) {
        let (script, may_stop) = script_and_doubt;
        let script = script.replace("WRITE", write);
        let yaml = format!(
            "{{apiVersion: v1, kind: ConfigMap, metadata: {{name: c}}, data: {{r.conf: appendonly no}}}}
---
{{apiVersion: v1, kind: Pod, metadata: {{name: p}}, spec: {{
  volumes: [{{name: v, configMap: {{name: c}}}}],
  containers: [{{name: a, image: 'redis:7', volumeMounts: [{{name: v, mountPath: /c}}],
    command: [sh, -c, '{script} exec redis-server /c/r.conf']}}]}}}}"
        );
        let roles = Roles::of(&ManifestSet::parse(&yaml, "a.yaml").expect("manifests"));
        let config = &roles.redis[0].server.config;
        assert_eq!(config.value("appendonly"), Some("no"), "{config:?}");
        let doubt = config.unknown("appendonly").map(|unknown| unknown.why);
        assert_eq!(
            doubt.as_ref().is_some_and(|why| why.contains("to /c/r.conf")),
            may_stop,
            "{doubt:?}"
        );
    }
}
