//! Puts together what one Redis or Sentinel is: configuration, ports, data, password.

use super::{
    Config, ContainerId, Monitor, Password, Redis, Seen, Sentinel, Server, Tls, Unknown, around,
    conf, data,
    disk::Disk,
    entrypoint, environment, mounted, outside,
    unresolved::{is_open, shown, unknown},
};
use crate::{
    base::redact::names::{Kind, mentions},
    manifest::{Family, Index, ManifestSet, ObjectKey, Place, Workload, object::guard::Guard},
};
use serde_json::Value;

/// The configuration that the container's server would have.
fn config(set: &Index<'_>, seen: &Seen<'_>, disk: &Disk<'_>) -> Config {
    let (mut config, guard) = (Config::default(), Guard::default());
    let open = |path: &str| disk.open(path);
    if seen.start.is_configured_by_image {
        entrypoint::configure(&seen.container, &seen.environment, disk, &mut config);
    }
    let Some(server) = &seen.start.server else { return config };
    let mut arguments = server.arguments.as_slice();
    // The first word is a file, unless it is an option; a dash is what it is given on its standard
    // input.
    if let Some(((file, place), rest)) =
        arguments.split_first().filter(|((first, _), _)| first == "-" || !first.starts_with('-'))
    {
        if file != "-" {
            config.include(file, place, &guard, &open);
        } else if server.input.is_empty() {
            config.doubt("it reads its configuration from a program".to_owned(), place.clone());
        } else {
            server
                .input
                .iter()
                .for_each(|(text, place)| config.read(text, place, false, &guard, &open));
        }
        arguments = rest;
    }
    for (line, place) in conf::lines_of(arguments) {
        config.read(&line, &place, true, &guard, &open);
    }
    for (name, variable) in seen.container.workload.object.unset_settings() {
        let place = config.setting(name).map(|setting| setting.place.clone());
        place.iter().for_each(|place| config.put(name, &unknown(variable), place));
    }
    outside::note(set, &seen.container, &shown(&working(seen).0), &mut config);
    config
}

pub(super) fn redis(set: &Index<'_>, seen: &Seen<'_>, disk: &Disk<'_>) -> Redis {
    let (container, workload) = (&seen.container, &seen.container.workload);
    let config = config(set, seen, disk);
    // A port that is not known is most likely the one that the container names; nobody believes it
    // before it has answered.
    let guessed = config.unknown("port").and_then(|_| container.ports().into_iter().next());
    let port = guessed.or_else(|| config.value("port")?.parse().ok()).unwrap_or(6379);
    let (working, place) = working(seen);
    let dir = config.value("dir").unwrap_or_default();
    let unknown_dir = config.unknown("dir").or_else(|| {
        let is_of_image =
            !container.image().is_official() && container.image().family() != Some(Family::Bitnami);
        let why = match seen.start.server.as_ref().and_then(|server| server.directory.as_ref()) {
            _ if is_open(&working) => format!(
                "it starts in the directory {:?}, which only the running container knows",
                shown(&working)
            ),
            None if is_of_image && container.json["workingDir"].is_null() => {
                format!("it starts in the directory that {} names", container.image())
            }
            _ => return None,
        };
        (!dir.starts_with('/')).then_some(Unknown { why, place })
    });
    let data = data::behind(set, container, data::clean(&below(&shown(&working), dir)));
    let replicates = config.setting("replicaof").is_some()
        || seen.start.may_follow
        || seen.environment.iter().any(|variable| {
            variable.name.ends_with("_REPLICATION_MODE")
                && matches!(variable.value.as_deref(), Some("slave" | "replica"))
        });
    Redis {
        password: password(seen, &config),
        hidden_start: seen.start.hidden.clone(),
        data,
        unknown_dir,
        replicates,
        budgets: around::selecting(set, workload, "PodDisruptionBudget", "/spec/selector"),
        policies: around::selecting(set, workload, "NetworkPolicy", "/spec/podSelector"),
        server: Server::of(set, seen, port, config),
    }
}

/// The directory in which the server is started, and where that is decided: the container's, or
/// where its script went before.
fn working(seen: &Seen<'_>) -> (String, Place) {
    let (container, owner) = (&seen.container, seen.container.workload.object);
    let of_image = if container.image().family() == Some(Family::Bitnami) { "/" } else { "/data" };
    let given = container.json.get("workingDir").and_then(Value::as_str).unwrap_or(of_image);
    match seen.start.server.as_ref().and_then(|server| server.directory.clone()) {
        Some((folder, place)) => (below(given, &folder), place),
        None => (given.to_owned(), owner.place_of(&container.pointer)),
    }
}

/// A path as a process in this directory takes it.
fn below(directory: &str, path: &str) -> String {
    if path.starts_with('/') { path.to_owned() } else { format!("{directory}/{path}") }
}

/// The password that clients must give, traced back to its Secret where its text leads there.
fn password(seen: &Seen<'_>, config: &Config) -> Option<Password> {
    let setting = config.setting("requirepass")?;
    let text = setting.values.first().filter(|text| !text.is_empty())?;
    // A name that could not be filled in stands for a value that only the cluster knows.
    let name = text.trim_start_matches(['$', '(', '{']).trim_end_matches([')', '}']);
    let is_open = setting.open;
    let by_name = seen.environment.iter().find(|variable| is_open && variable.name == name);
    let by_value = seen.environment.iter().find(|variable| {
        !is_open && variable.value.as_deref().map(str::trim) == Some(text.as_str())
    });
    let from_file = seen
        .files
        .iter()
        .find(|file| file.content.trim() == text)
        .and_then(|file| Some((file.from.clone()?, file.path.rsplit('/').next()?.to_owned())));
    Some(match by_name.or(by_value) {
        Some(variable) => Password {
            value: variable.value.clone(),
            source: variable.source.clone(),
            place: setting.place.clone(),
        },
        None => Password {
            value: Some(text.clone()).filter(|_| !is_open),
            source: from_file,
            place: setting.place.clone(),
        },
    })
}

impl Redis {
    pub(crate) fn is_cluster(&self) -> bool {
        self.server.config.is_on("cluster-enabled", false)
    }

    /// The settings that decide what it keeps and that the manifests do not show, each with the
    /// reason.
    pub(crate) fn unknown_settings(&self) -> Vec<(&'static str, Unknown)> {
        let config = &self.server.config;
        let unknown = |name| {
            config
                .unknown(name)
                .or_else(|| self.hidden_start.clone().filter(|_| config.setting(name).is_none()))
        };
        let directory = self
            .unknown_dir
            .clone()
            .or_else(|| unknown("dir").filter(|_| self.server.starts.is_empty()));
        let all = ["appendonly", "save", "maxmemory"]
            .map(|name| (name, unknown(name)))
            .into_iter()
            .chain([("dir", directory)]);
        all.filter_map(|(name, unknown)| Some((name, unknown?))).collect()
    }

    pub(crate) fn is_wholly_unknown(&self) -> bool {
        self.unknown_settings().len() == 4
    }
}

#[doc(hidden)]
impl ManifestSet {
    /// The passwords that a container is given by Secrets and by variables of that name; which of
    /// them its Redis takes, only the server knows.
    #[must_use]
    pub fn passwords_of(&self, id: &ContainerId) -> Vec<Password> {
        let set = Index::of(self);
        let workload = self.get(&id.workload).and_then(Workload::of);
        let Some(container) = workload
            .as_ref()
            .and_then(|workload| workload.containers().find(|other| other.pointer == id.pointer))
        else {
            return Vec::new();
        };
        let is_secret = |source: &Option<(ObjectKey, String)>| {
            source.as_ref().is_some_and(|(key, _)| key.kind == "Secret")
        };
        let variables = environment::variables(&set, &container).into_iter();
        let variables = variables.filter(|variable| {
            is_secret(&variable.source) || mentions(&variable.name, &[Kind::Password])
        });
        let variables = variables.map(|variable| Password {
            value: variable.value,
            source: variable.source,
            place: variable.place,
        });
        let files = mounted::files(&set, &container).into_iter().filter_map(|file| {
            let source = file
                .from
                .filter(|from| from.kind == "Secret")
                .map(|from| (from, file.path.rsplit('/').next().unwrap_or_default().to_owned()))?;
            Some(Password {
                value: Some(file.content.trim().to_owned()),
                source: Some(source),
                place: file.place,
            })
        });
        variables
            .chain(files)
            .filter(|password| password.value.as_ref().is_some_and(|value| !value.is_empty()))
            .collect()
    }
}

impl Server {
    /// The line to edit for a setting: its own, else the config file, else the container.
    pub(crate) fn place_of_setting(&self, name: &str) -> Place {
        self.config.place_of(name).unwrap_or_else(|| self.id.place.clone())
    }

    fn of(set: &Index<'_>, seen: &Seen<'_>, port: u16, config: Config) -> Self {
        let (container, starts) = (&seen.container, seen.start.commands.clone());
        let tls = Tls::of(container, &config);
        let services = around::services_of_both(set, &container.workload, port, tls.as_ref());
        let wiring = container.workload.object.life().unwrap_or_default().wiring;
        let (id, replicas) = (ContainerId::of(container), container.workload.replicas());
        Self {
            id,
            replicas,
            port,
            tls,
            services,
            config,
            starts,
            address: wiring.address,
            networks: wiring.networks,
        }
    }

    /// It was found on this port, whatever its manifests seem to say.
    pub fn listens_on(&mut self, port: u16, set: &ManifestSet) {
        let Some(workload) = set.get(&self.id.workload).and_then(Workload::of) else { return };
        self.port = port;
        self.services =
            around::services_of_both(&Index::of(set), &workload, port, self.tls.as_ref());
    }
}

pub(super) fn sentinel(set: &Index<'_>, seen: &Seen<'_>, disk: &Disk<'_>) -> Sentinel {
    let config = config(set, seen, disk);
    let port = config.value("port").and_then(|value| value.parse().ok()).unwrap_or(26379);
    Sentinel { monitors: monitors(&config), server: Server::of(set, seen, port, config) }
}

fn monitors(config: &Config) -> Vec<Monitor> {
    let lines = || {
        config
            .settings("sentinel")
            .iter()
            .map(|line| (line, line.values.iter().map(String::as_str).collect::<Vec<_>>()))
    };
    let mut found: Vec<Monitor> = Vec::new();
    for (line, words) in lines() {
        let ["monitor", name, host, port, quorum, ..] = words.as_slice() else { continue };
        let monitor = Monitor {
            name: (*name).to_owned(),
            host: (*host).to_owned(),
            port: port.parse().ok(),
            quorum: quorum.parse().ok(),
            down_after: 30_000,
            failover_timeout: 180_000,
            place: line.place.clone(),
        };
        match found.iter_mut().find(|other| other.name == monitor.name) {
            None => found.push(monitor),
            // A script has a line for each of its branches: the one that says most is the one to
            // judge.
            Some(other) if other.certainty() < monitor.certainty() => *other = monitor,
            Some(_) => {}
        }
    }
    for (_, words) in lines() {
        let [setting @ ("down-after-milliseconds" | "failover-timeout"), name, value, ..] =
            words.as_slice()
        else {
            continue;
        };
        let Ok(millis) = value.parse() else { continue };
        for monitor in found.iter_mut().filter(|monitor| monitor.name == *name) {
            match *setting {
                "failover-timeout" => monitor.failover_timeout = millis,
                _ => monitor.down_after = millis,
            }
        }
    }
    found
}

impl Monitor {
    /// How many of its parts are known before a script runs.
    fn certainty(&self) -> usize {
        usize::from(!self.host.contains('$'))
            + usize::from(self.port.is_some())
            + usize::from(self.quorum.is_some())
    }
}
