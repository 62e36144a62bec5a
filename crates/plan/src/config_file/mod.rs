//! Reads `redis-conformance.yaml`: which systems there are, which program stands for an image, how
//! registries are reached; unknown keys are errors.
//!
//! `Config` is the whole file. Start at `Config::find`, which reads the named file, or else the one
//! in the current folder. Without either, the configuration is empty. Paths in the file are
//! relative to it. A file that cannot be used gives a `ConfigError`.
//!
//! Larger sections have their own files, such as `systems.rs`, `login.rs` and `exemptions.rs`.
//! `schema.rs` makes the JSON Schema from these types, so users read the doc comments of their
//! fields.
//!
//! This layer knows no built-in system: the command line adds them with `Config::with_built_ins`.

mod exemptions;
pub mod login;
pub mod mcp;
mod nullable;
mod schema;
mod systems;

use crate::built_in::{BuiltIn, BuiltIns};
use bytesize::ByteSize;
pub use exemptions::Exemption;
use redis_conformance_base::{
    image::mirror::{Mirror, MirrorError},
    root::{BaseFolder, Under as _},
    text,
};
pub use redis_conformance_manifest::applications::Use;
use redis_conformance_manifest::{
    ManifestError, ObjectKey,
    applications::{ApplicationAnalysis, RedisUsage},
    check_no_break_spaces,
    roles::Redis,
};
pub use schema::schema;
use schemars::JsonSchema;
use serde::Deserialize;
use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};
pub use systems::{ManifestArguments, Systems, mixed_manifests_problem, not_started_message};

/// The file's name in the current folder.
pub const FILE: &str = "redis-conformance.yaml";
/// The name that the file is easily given by mistake. It is refused, so that it is never ignored.
pub const MISNAMED_FILE: &str = "redis-conformance.yml";
/// No config file needs this many bytes, so a longer file must be something else.
const MAX_FILE_SIZE: u64 = 1 << 20;
/// The most edits by which a suggested name differs from a missing one.
const MAX_TYPOS: usize = 2;

/// What a user configures.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(title = "redis-conformance.yaml")]
pub struct Config {
    /// Findings that `check` waives, and that `gate` lets pass in the change that adds the entry.
    #[serde(default, deserialize_with = "nullable::value")]
    pub accept: Vec<Acceptance>,
    /// Logins that the manifests do not hold.
    #[serde(default, deserialize_with = "nullable::items")]
    pub clients: Vec<login::ClientConfig>,
    /// The memory and disk that the events which fill Redis share. Default: 8 GiB; never more than a third of what is free.
    #[serde(default, rename = "data-budget")]
    #[schemars(schema_with = "schema::size")]
    pub data_budget: Option<ByteSize>,
    /// The data set of `disk-full` and `restart-at-capacity`. Default: what the manifests allow.
    #[serde(default, rename = "data-size")]
    #[schemars(schema_with = "schema::size")]
    pub data_size: Option<ByteSize>,
    /// Image as the manifests name it → program on this machine that stands for it.
    #[serde(default, deserialize_with = "nullable::value")]
    pub images: BTreeMap<String, PathBuf>,
    /// What cannot be discovered about the user's MCP servers.
    #[serde(default, deserialize_with = "nullable::entries")]
    #[schemars(schema_with = "mcp::schema")]
    pub mcp: mcp::McpConfig,
    /// Where images come from.
    #[serde(default, deserialize_with = "nullable::value")]
    pub registries: RegistryConfig,
    /// The workloads that run beside Redis: `true` for all, or their names.
    // After parsing, `true` is `Some` with an empty list. `false` and `[]` are `None`.
    #[serde(default, rename = "run-applications", deserialize_with = "workloads")]
    #[schemars(with = "Workloads")]
    pub run_applications: Option<Vec<String>>,
    /// The user's own systems, and the documents of any system.
    #[serde(default, deserialize_with = "nullable::value")]
    pub systems: Systems,
    /// Path → what `verify` requires of each Redis at or below it.
    #[serde(default, deserialize_with = "nullable::entries")]
    pub limits: BTreeMap<PathBuf, PathLimits>,
    /// `NAME`, `KIND/NAME` or `NAMESPACE/NAME` of a Redis workload → what it is used for.
    #[serde(default, deserialize_with = "nullable::value")]
    pub uses: BTreeMap<String, Use>,
    /// Findings are reported even if they do not matter for the use. The command line sets this.
    #[serde(skip)]
    pub all_findings: bool,
    /// No wait is shortened. The command line sets this.
    #[serde(skip)]
    pub real_time: bool,
    /// The command line sets this.
    #[serde(skip)]
    pub built_ins: BuiltIns,
    /// Where the file is.
    #[serde(skip)]
    pub folder: PathBuf,
    /// Where `folder` and the other paths begin.
    // That is the current folder, or its counterpart in a copy of the repository.
    #[serde(skip)]
    pub root_of_paths: BaseFolder,
}

/// A finding that the user has dealt with.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Acceptance {
    /// The id of a finding, an event or a guarantee.
    pub finding: String,
    /// Why it is accepted. Reports show this.
    #[serde(deserialize_with = "reason")]
    #[schemars(extend("pattern" = "\\S"))]
    pub reason: String,
    /// Limits it to the manifests at or below this path, as the report names them.
    pub path: Option<PathBuf>,
}

#[derive(Deserialize, JsonSchema)]
#[serde(untagged, expecting = "`run-applications` is true, false or a list of workloads")]
enum Workloads {
    All(bool),
    Named(Vec<String>),
}

/// Reads `run-applications`. In the result, `None` means that no workload runs, and an empty list
/// that all do. So the user's own empty list, `[]`, must become `None`.
fn workloads<'de, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Vec<String>>, D::Error> {
    Ok(match Workloads::deserialize(deserializer)? {
        Workloads::All(true) => Some(Vec::new()),
        Workloads::All(false) => None,
        Workloads::Named(names) if names.is_empty() => None,
        Workloads::Named(names) => Some(names),
    })
}

fn reason<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<String, D::Error> {
    match Option::<String>::deserialize(deserializer)? {
        Some(reason) if !reason.trim().is_empty() => Ok(reason),
        _ => Err(serde::de::Error::custom("`reason` is empty")),
    }
}

/// `--require`, `--max-outage`, `--max-loss` and an operator's time to fail over, for one path.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct PathLimits {
    /// The events that each Redis must survive.
    #[serde(deserialize_with = "nullable::value")]
    pub require: Vec<String>,
    /// The longest time without writes, such as 15s.
    #[serde(deserialize_with = "duration")]
    #[schemars(schema_with = "schema::duration")]
    pub max_outage: Option<Duration>,
    /// The longest time whose writes may be lost, such as 1s.
    #[serde(deserialize_with = "duration")]
    #[schemars(schema_with = "schema::duration")]
    pub max_loss: Option<Duration>,
    /// How long an operator may take to promote a replica. Default: 60s.
    #[serde(deserialize_with = "duration")]
    #[schemars(schema_with = "schema::duration")]
    pub(crate) operator_failover: Option<Duration>,
}

impl PathLimits {
    /// Whether `require` has the event of this name.
    pub fn requires(&self, event: &str) -> bool {
        self.require.iter().any(|name| name == event)
    }

    /// Whether the entry states anything that a run of the events must meet.
    pub fn needs_events(&self) -> bool {
        !self.require.is_empty() || self.max_outage.is_some() || self.max_loss.is_some()
    }
}

fn duration<'de, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Duration>, D::Error> {
    redis_conformance_base::time::duration(&String::deserialize(deserializer)?)
        .map(Some)
        .map_err(serde::de::Error::custom)
}

/// How registries are reached, and how much is kept of what they send.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields, rename_all = "kebab-case")]
pub struct RegistryConfig {
    /// Ask no registry: only images that were pulled before are used.
    pub offline: bool,
    /// Registry → address from which its images come instead.
    #[serde(deserialize_with = "nullable::value")]
    pub mirrors: BTreeMap<String, String>,
    /// Files with certificates of further authorities.
    #[serde(deserialize_with = "nullable::value")]
    pub authorities: Vec<PathBuf>,
    /// After a pull the images that were not used for longest are removed until the others take no more than this.
    #[schemars(schema_with = "schema::size")]
    pub cache_limit: ByteSize,
}

impl Default for RegistryConfig {
    fn default() -> Self {
        Self {
            offline: false,
            mirrors: BTreeMap::new(),
            authorities: Vec::new(),
            cache_limit: ByteSize::gb(10),
        }
    }
}

/// The files of a user-defined system.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct SystemPaths {
    /// A folder of `.feature` files, or one.
    pub features: PathBuf,
    /// A file, a folder or a kustomization.
    pub manifests: PathBuf,
}

/// The config file cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum ConfigError {
    /// The file cannot be read.
    #[error("the config file {} cannot be read", path.display())]
    Unreadable {
        /// The file.
        path: PathBuf,
        /// The error from the operating system.
        #[source]
        cause: io::Error,
    },
    /// The file has invalid syntax, an unknown key or a wrong value.
    #[error(
        "{place}: {problem}; a config file has `accept:` (a list of finding, reason, path), \
         `clients:` (a list of logins), `data-budget:` and `data-size:` (sizes), `images:` \
         (image: program), `limits:` (path: require, max-outage, max-loss, operator-failover), \
         `mcp:` (server: path, headers, register, call, environment), `registries:` (offline, \
         mirrors, authorities, cache-limit), `run-applications:` (true or a list of workloads), \
         `systems:` (name: features, manifests, documents, exempt, variants, and the flags of \
         `verify` for manifests) and `uses:` (workload: cache, queue or store)"
    )]
    Invalid {
        /// File, line and column.
        place: String,
        /// The parser's message.
        problem: String,
    },
    /// The current folder has a config file with the other extension of YAML.
    #[error("{} is not read; rename it to {}", MISNAMED_FILE, FILE)]
    Misnamed,
    /// The file has a no-break space where YAML needs a space.
    #[error(transparent)]
    NoBreakSpace(ManifestError),
    /// A registry has a name or an address that cannot be used.
    #[error("{}: {cause}", file.display())]
    Registries {
        /// The config file.
        file: PathBuf,
        /// The invalid entry, and how to fix it.
        cause: MirrorError,
    },
    /// The file names a path that does not exist.
    #[error(
        "{}: {key} names {}, which does not exist{}",
        file.display(),
        path.display(),
        suggestion(similar.as_deref())
    )]
    Missing {
        /// The config file.
        file: PathBuf,
        /// The key of the entry.
        key: String,
        /// The path.
        path: PathBuf,
        /// An existing path that it may be a typo of.
        similar: Option<PathBuf>,
    },
}

fn suggestion(similar: Option<&Path>) -> String {
    similar.map_or_default(|path| format!("; did you mean {}?", path.display()))
}

impl Config {
    /// Adds the systems that come with the program. Only those may lack `features`.
    pub fn with_built_ins(self, built_ins: BuiltIns) -> Result<Self, ConfigError> {
        self.systems.check_built_in(built_ins)?;
        Ok(Self { built_ins, ..self })
    }

    /// The built-in system of this name, unless the file replaces its features.
    pub fn built_in(&self, name: &str) -> Option<&'static BuiltIn> {
        if self.systems.own.contains_key(name) {
            return None;
        }
        self.built_ins.find(name)
    }

    /// Returns the sections that change what the steps of a system do, as text. `gate` compares
    /// this text between two versions of the config file.
    pub fn step_settings_text(&self, system: &str) -> String {
        format!("{:?} {:?}", self.systems.start.get(system), self.mcp)
    }

    /// Returns the entry of `accept` that covers the finding with this id in this manifest file.
    pub fn acceptance(&self, id: &str, file: &Path) -> Option<&Acceptance> {
        let contains_file = |path: &PathBuf| {
            redis_conformance_manifest::normalize_path(file)
                .starts_with(redis_conformance_manifest::normalize_path(path))
        };
        self.accept
            .iter()
            .find(|entry| entry.finding == id && entry.path.as_ref().is_none_or(contains_file))
    }

    /// Returns how the applications use a Redis.
    pub fn usage(&self, applications: &ApplicationAnalysis, redis: &Redis) -> RedisUsage {
        let stated_use = self.stated_use(&redis.server.id.workload);
        let hides_findings = !self.all_findings;
        applications.usage(redis, stated_use, hides_findings)
    }

    /// Returns the use (cache, queue or store) that `uses` gives a workload. If several keys name
    /// the workload, the longest counts: `shop/redis` wins over `redis`.
    pub fn stated_use(&self, workload: &ObjectKey) -> Option<Use> {
        self.uses
            .iter()
            .filter(|(name, _)| names_redis(name, workload))
            .max_by_key(|(name, _)| name.len())
            .map(|(_, kind)| *kind)
    }

    /// Changes `uses` so that it gives a workload this use, or no use for `None`.
    pub fn restate_use(&mut self, workload: &ObjectKey, new_use: Option<Use>) {
        if self.stated_use(workload) != new_use {
            self.uses.retain(|name, _| !names_redis(name, workload));
            if let Some(new_use) = new_use {
                self.uses.insert(format!("{}/{}", workload.namespace, workload.name), new_use);
            }
        }
    }

    /// Returns the time that an operator may take to promote a replica, for the manifests at
    /// `paths`. If several entries of `limits` cover these paths, the shortest time counts.
    pub fn operator_failover(&self, paths: &[&Path]) -> Option<Duration> {
        self.limits_at(paths).iter().filter_map(|limits| limits.operator_failover).min()
    }

    /// Returns the entries of `limits` that cover any of these paths.
    pub fn limits_at(&self, paths: &[&Path]) -> Vec<&PathLimits> {
        let mut entries = Vec::new();
        for (limited_path, limits) in &self.limits {
            if paths.iter().any(|path| self.is_at_or_below(path, limited_path)) {
                entries.push(limits);
            }
        }
        entries
    }

    /// Compares two paths with their links followed. Both must exist.
    pub fn is_at_or_below(&self, path: &Path, ancestor: &Path) -> bool {
        let Ok(path) = path.under(&self.root_of_paths).canonicalize() else { return false };
        let Ok(ancestor) = ancestor.under(&self.root_of_paths).canonicalize() else { return false };
        path.starts_with(ancestor)
    }

    /// Returns the top of the Git repository that the config file is in, as an absolute path.
    /// Outside a repository, returns the folder of the config file.
    pub fn repository_root(&self) -> PathBuf {
        let folder = self.root_of_paths.canonicalize(&self.folder);
        folder
            .ancestors()
            .find(|ancestor| ancestor.join(".git").exists())
            .unwrap_or(&folder)
            .to_owned()
    }

    /// Reads the named file, or else the one in the current folder. Without either, the
    /// configuration is empty. Relative paths begin in `base`.
    pub fn find(named: Option<&Path>, base: &BaseFolder) -> Result<Self, ConfigError> {
        Self::find_with_unwritten_feature(named, None, base)
    }

    /// Like [`Self::find`], but the config file may name `unwritten_feature`, a feature file that
    /// does not exist yet. `init` needs this, because it is about to write that file.
    pub fn find_with_unwritten_feature(
        named: Option<&Path>,
        unwritten_feature: Option<&Path>,
        base: &BaseFolder,
    ) -> Result<Self, ConfigError> {
        let default_file = Path::new(FILE);
        match named {
            Some(path) => Self::read_with_unwritten_feature(path, unwritten_feature, base),
            None if Path::new(MISNAMED_FILE).under(base).exists() => Err(ConfigError::Misnamed),
            None if default_file.under(base).exists() => {
                Self::read_with_unwritten_feature(default_file, unwritten_feature, base)
            }
            None => Ok(Self { root_of_paths: base.clone(), ..Self::default() }),
        }
    }

    /// Reads a file; its paths are relative to it.
    pub fn read(path: &Path) -> Result<Self, ConfigError> {
        Self::read_with_unwritten_feature(path, None, BaseFolder::CURRENT)
    }

    /// Reads and checks a config file, and resolves its paths. `unwritten_feature` need not exist.
    fn read_with_unwritten_feature(
        config_file: &Path,
        unwritten_feature: Option<&Path>,
        base: &BaseFolder,
    ) -> Result<Self, ConfigError> {
        let mut config = parse(&read_text(config_file, base)?, config_file)?;
        let folder = config_file.parent().unwrap_or(Path::new(""));

        for (image, program) in &mut config.images {
            // A bare name, such as `redis-server`, is looked up in PATH when the program starts.
            let has_folder = program.components().count() > 1;
            if has_folder {
                let key = format!("images.{image}");
                *program = existing_path(folder, program, config_file, key, base)?;
            }
        }
        for client in &mut config.clients {
            client.resolve(folder, config_file, base)?;
        }

        for authority in &mut config.registries.authorities {
            let key = "registries.authorities".into();
            *authority = existing_path(folder, authority, config_file, key, base)?;
        }
        for (registry, address) in &config.registries.mirrors {
            Mirror::parse(registry, address)
                .map_err(|cause| ConfigError::Registries { file: config_file.into(), cause })?;
        }

        config.systems.resolve(folder, config_file, unwritten_feature, base)?;
        // The paths of `limits` are the keys of the map, so it must be rebuilt.
        for (manifests, limits) in std::mem::take(&mut config.limits) {
            let manifests = existing_path(folder, &manifests, config_file, "limits".into(), base)?;
            config.limits.insert(manifests, limits);
        }

        Ok(Self { folder: folder.to_owned(), root_of_paths: base.clone(), ..config })
    }
}

/// Whether `name`, a key of `uses`, names this workload. A Compose service such as `Job_Queue`
/// becomes the workload `job-queue`, so the name is also tried in that Kubernetes spelling.
pub fn names_redis(name: &str, workload: &ObjectKey) -> bool {
    [name, &name.replace(['_', '.'], "-").to_lowercase()].iter().any(|name| {
        login::names_workload(name, &workload.kind, &workload.namespace, &workload.name)
    })
}

fn read_text(path: &Path, base: &BaseFolder) -> Result<String, ConfigError> {
    let unreadable = |cause| ConfigError::Unreadable { path: path.to_path_buf(), cause };
    let length = fs::metadata(path.under(base)).map_err(unreadable)?.len();
    if length > MAX_FILE_SIZE {
        return Err(unreadable(io::Error::other(format!(
            "it has {length} bytes; at most {MAX_FILE_SIZE} are read"
        ))));
    }
    text::read(&path.under(base)).map_err(unreadable)
}

fn parse(text: &str, path: &Path) -> Result<Config, ConfigError> {
    let only_comments =
        text.lines().all(|line| line.trim().is_empty() || line.trim_start().starts_with('#'));
    if only_comments {
        return Ok(Config::default());
    }

    check_no_break_spaces(text, path).map_err(ConfigError::NoBreakSpace)?;
    let options = serde_saphyr::options! { coerce_quoted_scalars: true };
    serde_saphyr::from_str_with_options(text, options)
        .map(Option::unwrap_or_default)
        .map_err(|error| invalid_file(&error, path))
}

fn invalid_file(error: &serde_saphyr::Error, path: &Path) -> ConfigError {
    let place = match error.location() {
        Some(location) => format!("{}:{}:{}", path.display(), location.line(), location.column()),
        None => path.display().to_string(),
    };
    if matches!(error.without_snippet(), serde_saphyr::Error::NullIntoString { .. }) {
        return ConfigError::Invalid { place, problem: "a value is missing".into() };
    }

    // The parser's snippet and position would repeat the location.
    let message = error.without_snippet().to_string();
    let problem = message.lines().next().unwrap_or_default();
    let problem = problem.split_once(" at line ").map_or(problem, |(problem, _)| problem);
    ConfigError::Invalid { place, problem: problem.trim_start_matches("error: ").to_owned() }
}

/// Joins `path` to `config_folder` and checks that it exists. The error names `config_file` and
/// `key`.
fn existing_path(
    config_folder: &Path,
    path: &Path,
    config_file: &Path,
    key: String,
    base: &BaseFolder,
) -> Result<PathBuf, ConfigError> {
    let path = config_folder.join(path);
    if path.under(base).exists() {
        Ok(path)
    } else {
        let similar = similar_path(&path, base);
        Err(ConfigError::Missing { file: config_file.to_path_buf(), key, path, similar })
    }
}

/// Returns the existing path that differs from `path` by a typo in its first missing name.
fn similar_path(path: &Path, base: &BaseFolder) -> Option<PathBuf> {
    let is_missing = |path: &&Path| !Path::new(".").join(path).under(base).exists();
    let missing = path.ancestors().take_while(is_missing).last()?;
    let name = missing.file_name()?.to_str()?;
    let entries = base.entries(&Path::new(".").join(missing.parent()?)).ok()?;

    let names = entries.iter().filter_map(|entry| entry.file_name()?.to_str());
    let (distance, nearest) =
        names.map(|other| (strsim::osa_distance(name, other), other)).min()?;
    let mut similar = missing.with_file_name(nearest);
    similar.extend(path.strip_prefix(missing).ok()?);
    (distance <= MAX_TYPOS && similar.under(base).exists()).then_some(similar)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[test]
    fn paths_are_relative_to_the_file() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        for name in ["features", "k8s"] {
            fs::create_dir(folder.path().join(name)).expect("made");
        }
        let path = folder.path().join(FILE);
        fs::write(
            &path,
            "images:\n  registry.example/app:1: my-app\nsystems:\n  shop:\n    features: \
             features\n    manifests: k8s\n",
        )
        .expect("written");
        let config = Config::read(&path).expect("valid");
        assert_eq!(config.images["registry.example/app:1"], Path::new("my-app"));
        assert_eq!(config.systems.own["shop"].manifests, folder.path().join("k8s"));
    }

    #[rstest]
    #[case("true", Some(""))]
    #[case("[worker, shop/db]", Some("worker shop/db"))]
    #[case("false", None)]
    #[case::an_empty_list_allows_nothing("[]", None)]
    fn the_applications_are_all_some_or_none(#[case] value: &str, #[case] expected: Option<&str>) {
        let config =
            parse(&format!("run-applications: {value}\n"), Path::new("c.yaml")).expect("valid");
        assert_eq!(config.run_applications.map(|names| names.join(" ")).as_deref(), expected);
    }

    #[rstest]
    #[case::unknown_key("image:\n  a: b\n", "c.yaml:1:1", "image")]
    #[case::unknown_key_below(
        "systems:\n  shop:\n    features: f\n    manifest: k\n",
        "c.yaml:4:5",
        "manifest"
    )]
    #[case::missing_key("systems:\n  shop:\n    features: f\n", "c.yaml:", "manifests")]
    #[case::unknown_key_of_a_variant(
        "systems:\n  shop:\n    variants:\n      a: {features: f}\n",
        "c.yaml:4:",
        "features"
    )]
    #[case::a_map_of_values("systems:\n  shop:\n    set: {a: b}\n", "c.yaml:3:", "[KEY=VALUE]")]
    #[case::values_without_manifests(
        "systems:\n  mcp: {documents: [a.md], values: a.yaml}\n",
        "c.yaml:",
        "features"
    )]
    #[case::unknown_server("mcp:\n  postgress: {}\n", "c.yaml:2:", "pdf-generator")]
    #[case::unknown_placeholder(
        "mcp:\n  minio:\n    environment:\n      A: '{hots}'\n",
        "c.yaml:",
        "unknown placeholder {hots}"
    )]
    #[case::unquoted_placeholder(
        "mcp:\n  minio:\n    environment:\n      A: {host}\n",
        "c.yaml:",
        "needs quotes"
    )]
    #[case::no_time("limits:\n  k8s:\n    max-outage: soon\n", "c.yaml", "such as 15s")]
    #[case::null_reason("accept:\n- finding: a\n  reason:\n", "c.yaml", "`reason` is empty")]
    #[case::null_text("accept:\n- finding:\n  reason: a\n", "c.yaml", "a value is missing")]
    #[case::no_reason("accept:\n- {finding: a, reason: ' '}\n", "c.yaml", "`reason` is empty")]
    #[case::unknown_later_key("run-applications: true\nimage: {}\n", "c.yaml:2:1", "image")]
    #[case::no_workloads("uses:\nrun-applications: {a: b}\n", "c.yaml:2:", "true, false or a list")]
    #[case::no_map("- a\n", "c.yaml:1:", "")]
    #[case::no_yaml("images: [\n", "c.yaml:", "")]
    #[case::same_key_twice("images: {}\nimages: {}\n", "c.yaml:2:1", "images")]
    fn what_is_wrong_is_named_with_its_line(
        #[case] text: &str,
        #[case] place: &str,
        #[case] word: &str,
    ) {
        let error = parse(text, Path::new("c.yaml")).map(drop).expect_err("invalid").to_string();
        assert!(error.starts_with(place), "{error}");
        assert!(error.contains(word), "{error}");
        assert!(!error.contains('\n'), "{error}");
    }

    #[test]
    fn the_failover_time_of_an_operator_applies_below_its_path() {
        let config: Config =
            parse("limits: {src/spec: {operator-failover: 150s}}", Path::new("c.yaml"))
                .expect("valid");
        let timeouts =
            ["./src/spec", "src"].map(|path| config.operator_failover(&[Path::new(path)]));
        assert_eq!(timeouts, [Some(Duration::from_secs(150)), None]);
    }

    #[rstest]
    #[case("EMPTY_MAP")]
    #[case("accept: EMPTY_LIST\nclients: EMPTY_LIST")]
    #[case("images: EMPTY_MAP\nlimits: EMPTY_MAP\nmcp: EMPTY_MAP")]
    #[case("registries: EMPTY_MAP\nsystems: EMPTY_MAP\nuses: EMPTY_MAP")]
    #[case("limits:\n  a: EMPTY_MAP\n  b:\n    require: EMPTY_LIST")]
    #[case("registries:\n  mirrors: EMPTY_MAP\n  authorities: EMPTY_LIST")]
    #[case("mcp:\n  minio: EMPTY_MAP\n  postgres:\n    call:\n      arguments: EMPTY_MAP")]
    #[case("mcp:\n  minio:\n    headers: EMPTY_MAP\n    environment: EMPTY_MAP")]
    #[case("mcp:\n  minio:\n    register: EMPTY_MAP\n    call: EMPTY_MAP")]
    #[case("systems:\n  mcp:\n    manifests: k\n    variants: EMPTY_MAP")]
    #[case("systems:\n  mcp:\n    manifests: k\n    variants:\n      a: EMPTY_MAP")]
    fn null_is_an_empty_list_or_map(#[case] text: &str, #[values("# later", "~")] null: &str) {
        let read = |list: &str, map: &str| {
            let text = text.replace("EMPTY_LIST", list).replace("EMPTY_MAP", map);
            parse(&format!("---\n{text}\n"), Path::new("c.yaml")).expect("valid")
        };
        assert_eq!(read(null, null), read("[]", "{}"));
    }

    #[test]
    fn a_boolean_may_have_quotes() {
        let config = parse("registries: {offline: 'true'}", Path::new("c.yaml")).expect("valid");
        assert!(config.registries.offline);
    }

    #[test]
    fn a_file_of_comments_configures_nothing() {
        assert_eq!(parse("# later\n\n", Path::new("c.yaml")).expect("valid"), Config::default());
    }

    #[test]
    fn a_path_that_is_not_there_is_named_with_its_key() {
        let folder = tempfile::tempdir().expect("a temporary folder");
        let path = folder.path().join(FILE);
        fs::write(&path, "images:\n  a: ./nothing\n").expect("written");
        let error = Config::read(&path).expect_err("missing").to_string();
        assert!(
            error.contains("images.a") && error.contains("nothing, which does not exist"),
            "{error}"
        );
    }
}
