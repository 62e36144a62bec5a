//! What stands for a container image on this machine: which programs, which defaults.

pub mod archive;
#[cfg(any(feature = "docker", feature = "kube"))]
pub(super) mod build;
mod built;
mod canary;
mod command;
mod entrypoint;
mod exporter;
mod grep;
mod haproxy;
mod multicall;
mod node;
mod postgres;
mod redis;
mod reference;
mod registry;
mod settings;
pub(crate) mod shell;
pub(in crate::targets) mod skeleton;
#[cfg(any(feature = "docker", feature = "kube"))]
pub(crate) mod supply;

use crate::{
    base::assumption::{Assumption, Kind},
    manifest::{ImageRef, compose::BuiltImage},
    plan::{built_in::BuiltIns, example_server::ExampleServer},
    targets::{
        Capability, Unsupported,
        image_store::{Docker, Pull, Registries},
    },
};
pub(crate) use canary::POLICY_DELAY;
pub use canary::{GREETED, GREETER_PORT};
pub(crate) use multicall::ADMISSION;
pub use multicall::{GLUTTON, GREETER, PAUSE, VISITOR, multicall};
pub use node::NODE_IMAGE;
pub(crate) use node::PROGRAMS;
use redis::Redis;
use registry::Source;
pub(crate) use registry::pull_policy;
pub use registry::{Listener, Unpacked, cache, remove_leftovers};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

/// The image of the client pod: this very program.
pub const CLIENT_IMAGE: &str = "redis-conformance-client";
/// The uid of `redis` in the official images.
const REDIS: u32 = 999;
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// Where the real server lies in a container; `/usr/local/bin/redis-server` is ours. Beneath the
/// programs' own directory.
const REAL: &str = "../share/redis-server";
const REAL_SENTINEL: &str = "../share/redis-sentinel";
/// The Redis from which Valkey was made.
const BEFORE_VALKEY: &str = "7.2";
/// What a container of an image begins with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image {
    /// Programs in `/usr/local/bin`, or where a name with a path says, name → path on this machine.
    pub programs: BTreeMap<String, PathBuf>,
    /// Files and folders of this machine that programs open by their paths: here they are seen in
    /// place, an archive brings them along.
    pub opened: Vec<PathBuf>,
    /// `ENTRYPOINT`.
    pub entrypoint: Vec<String>,
    /// `CMD`.
    pub command: Vec<String>,
    /// `ENV`.
    pub environment: Vec<(String, String)>,
    /// `WORKDIR`.
    pub directory: PathBuf,
    /// `USER`: uid and gid.
    pub user: (u32, u32),
    /// Directories that it brings, path → (mode, uid, gid); `VOLUME`s among them, new for each
    /// container.
    pub directories: BTreeMap<PathBuf, (u32, u32, u32)>,
    /// Files that it brings, path → (content, mode, uid, gid).
    pub files: BTreeMap<PathBuf, (Vec<u8>, u32, u32, u32)>,
    /// The server of ours that stands for the image, if one does, as reports name it: `dispatcher`.
    pub fixture: Option<&'static str>,
    /// The image itself, where it came from a registry: then it brings all files, and nothing of
    /// this machine is shown.
    pub unpacked: Option<Unpacked>,
}

impl Image {
    /// The directories that a stand-in declares as volumes.
    pub(in crate::targets) fn volumes_of_stand_in(&self, image: &ImageRef) -> Vec<PathBuf> {
        self.directories
            .keys()
            .filter(|_| image.declares_data_volume() != Some(false))
            .cloned()
            .collect()
    }
}

/// What stands for images.
#[derive(Clone, Debug)]
pub struct Programs {
    own: PathBuf,
    built_ins: BuiltIns,
    redis: Result<Vec<Redis>, String>,
    chosen: Vec<Chosen>,
    /// The first version of Redis that has all settings of the manifests.
    needed_version: Option<(u32, u32)>,
    /// Where images come from; without it programs of this machine stand for them.
    source: Option<Arc<Source>>,
    /// Those that were reported so far, by any copy.
    replacements: Arc<Mutex<BTreeSet<Replacement>>>,
}

/// A program of this machine that runs for an image.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replacement {
    pub(crate) image: String,
    pub(crate) remark: String,
    /// This process asked the registry in vain.
    pub(crate) pull_failed: bool,
}

/// What the user lets stand for the images of a pattern.
#[derive(Clone, Debug)]
struct Chosen {
    pattern: String,
    program: PathBuf,
    /// Where the program is a Redis server.
    redis: Option<Result<Redis, String>>,
}

impl Programs {
    /// Looks for Redis servers and their companions and asks for their versions; blocks for some
    /// milliseconds. What a config file names in `images` goes first: image → program.
    pub(crate) fn new(built_ins: BuiltIns, images: &BTreeMap<String, PathBuf>) -> Self {
        let own = std::env::current_exe().unwrap_or_else(|_| PathBuf::from("/proc/self/exe"));
        let found = Self {
            own,
            built_ins,
            redis: Redis::find(),
            chosen: Vec::new(),
            needed_version: None,
            source: None,
            replacements: Arc::default(),
        };
        images.iter().fold(found, |programs, (image, program)| programs.with(image, program))
    }

    /// Whether the `images` of a config file name a program for the image.
    pub(crate) fn is_configured(images: &BTreeMap<String, PathBuf>, image: &str) -> bool {
        images.keys().any(|pattern| reference::fits(&ImageRef::parse(image), pattern))
    }

    /// Nothing stands for anything.
    #[cfg(test)]
    pub(super) fn none() -> Self {
        Self {
            own: PathBuf::new(),
            built_ins: BuiltIns::default(),
            redis: Err("none".into()),
            chosen: Vec::new(),
            needed_version: None,
            source: None,
            replacements: Arc::default(),
        }
    }

    /// Lets `program`, by its path or its name in PATH, stand for the images that `pattern`
    /// (`registry/name:tag`, with `*`) matches; it is started without arguments of its own. A
    /// `redis-server` or `valkey-server` that stands for an official image does so with all that
    /// this one has.
    #[must_use]
    pub fn with(mut self, pattern: impl Into<String>, program: impl Into<PathBuf>) -> Self {
        let program = program.into();
        let found =
            if program.components().count() == 1 { which::which(&program).ok() } else { None };
        let program = found.unwrap_or(program);
        let is_server = |name: &std::ffi::OsStr| name == redis::SERVER || name == "valkey-server";
        let redis = program.file_name().is_some_and(is_server).then(|| Redis::at(&program));
        self.chosen.push(Chosen { pattern: pattern.into(), program, redis });
        self
    }

    /// Takes images from Docker on this machine and from registries, and keeps them in `cache`,
    /// after each pull at most `limit` bytes of them.
    ///
    /// # Errors
    /// When the cache cannot be made.
    pub fn with_registries(
        mut self,
        cache: &Path,
        registries: Registries,
        limit: u64,
        listener: Listener,
    ) -> io::Result<Self> {
        // The container of `--target docker` has no daemon. Docker's images were loaded into its
        // cache.
        let docker = which::which("docker")
            .ok()
            .filter(|_| std::env::var_os(INSIDE).is_none())
            .map(Docker::by);
        self.source = Some(Arc::new(Source::open(cache, registries, limit, docker, listener)?));
        Ok(self)
    }

    /// Whether images come from registries.
    #[must_use]
    pub fn asks_registries(&self) -> bool {
        self.source.is_some()
    }

    /// Pulls an image unless something of this machine is to run in its place; call it before
    /// starting a container.
    pub async fn fetch(&self, image: &str, policy: Pull) {
        if let Some(source) = self.source.as_ref().filter(|_| self.needs_pull(image)) {
            source.fetch(image, policy).await;
        }
    }

    /// Whether the image is neither ours nor replaced in the config file.
    pub(crate) fn needs_pull(&self, image: &str) -> bool {
        let reference = ImageRef::parse(image);
        self.chosen_for(&reference).is_none() && !self.is_ours(&reference)
    }

    /// What came of an image that was fetched: its name to the byte, or why it did not come; `None`
    /// where none was to come from a registry.
    #[must_use]
    pub fn fetched(&self, image: &str) -> Option<Result<String, String>> {
        let found = self.source.as_ref()?.found(image)?;
        Some(
            found
                .map(|image| image.unpacked.map(|unpacked| unpacked.origin()).unwrap_or_default())
                .map_err(|missing| missing.reason),
        )
    }

    /// The Redis servers of this machine: version (`7.0.15`) and path.
    ///
    /// # Errors
    /// Unsupported, with the remedy, where there is none.
    pub fn redis_servers(&self) -> Result<Vec<(&str, &Path)>, Unsupported> {
        match &self.redis {
            Ok(all) => Ok(all
                .iter()
                .map(|redis| (redis.version.as_str(), redis.server.as_path()))
                .collect()),
            Err(reason) => Err(lacking("redis", reason.clone())),
        }
    }

    /// Whether the image is the official Redis image, by whatever registry.
    #[must_use]
    pub fn is_redis(image: &str) -> bool {
        reference::is_official_redis(&ImageRef::parse(image))
    }

    /// Whether the image is the official one of PostgreSQL.
    pub(crate) fn is_postgres(image: &str) -> bool {
        postgres::is_postgres(&ImageRef::parse(image))
    }

    /// What runs in the place of an image that did not come from a registry, in words: where its
    /// tag asks for another version, where it is only a shell, and where its registry could not be
    /// asked.
    #[must_use]
    pub fn replacement(&self, image: &str) -> Option<String> {
        let reason = match self.source.as_ref().and_then(|source| source.found(image)) {
            Some(Ok(_)) => return None,
            Some(Err(missing)) => Some(missing.reason),
            None => None,
        };
        let remark = self.replacement_remark(image, reason.as_deref())?;
        let replacement = Replacement {
            image: image.to_owned(),
            remark: remark.clone(),
            pull_failed: reason.is_some(),
        };
        self.replacements.lock().unwrap_or_else(PoisonError::into_inner).insert(replacement);
        Some(remark)
    }

    /// The same as a record.
    pub(in crate::targets) fn record(&self, image: &str) -> Option<Assumption> {
        let kind = if self.redis_for(&ImageRef::parse(image)).is_some() {
            Kind::OtherVersion
        } else {
            Kind::StandIn
        };
        Some(Assumption::harmless(kind, image, self.replacement(image)?))
    }

    pub(crate) fn replacements(&self) -> Vec<Replacement> {
        self.replacements.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    fn replacement_remark(&self, image: &str, reason: Option<&str>) -> Option<String> {
        let reference = ImageRef::parse(image);
        let because = reason.map(|reason| format!(": {reason}")).unwrap_or_default();
        if shell::is_shell(&reference) && self.chosen_for(&reference).is_none() {
            return Some(format!(
                "{image}: the shell and the tools of this machine run in its place{because}"
            ));
        }
        if haproxy::is_haproxy(&reference) && self.chosen_for(&reference).is_none() {
            return haproxy::program().map(|_| {
                format!("{image}: the HAProxy of this machine runs in its place{because}")
            });
        }
        if reason.is_some()
            && (exporter::is_exporter(&reference) || postgres::is_postgres(&reference))
        {
            return self
                .stand_in(image)
                .ok()
                .map(|_| format!("{image}: a program of this machine runs in its place{because}"));
        }
        let redis = self.redis_for(&reference)?.ok()?;
        let is_same = redis.is(reference.tag.as_deref().unwrap_or_default())
            && (Self::is_redis(image) || self.chosen_for(&reference).is_some());
        (!is_same || reason.is_some())
            .then(|| format!("{image}: Redis {} runs in its place{because}", redis.version))
    }

    fn chosen_for(&self, image: &ImageRef) -> Option<&Chosen> {
        self.chosen.iter().find(|chosen| reference::fits(image, &chosen.pattern))
    }

    /// The server that stands for an official Redis image, or why none does; `None` where it is
    /// another image, or another program stands for it.
    pub(crate) fn redis_for(&self, image: &ImageRef) -> Option<Result<&Redis, &String>> {
        let is_redis = reference::is_official_redis(image);
        match (self.chosen_for(image), &self.redis) {
            (Some(chosen), _) if reference::repository(image) == "redis" || image.is_official() => {
                chosen.redis.as_ref().map(Result::as_ref)
            }
            (None, Ok(all)) if is_redis => {
                redis::choose(all, image.tag.as_deref().unwrap_or_default(), self.needed_version)
                    .map(Ok)
            }
            (None, Ok(all)) if reference::is_valkey(image) => {
                redis::choose(all, BEFORE_VALKEY, self.needed_version).map(Ok)
            }
            (None, Err(reason)) if is_redis || reference::is_valkey(image) => Some(Err(reason)),
            _ => None,
        }
    }

    /// Whether registries have the image: a cluster gets it from there, whatever stands for it on
    /// this machine.
    #[must_use]
    pub fn is_published(image: &str) -> bool {
        let reference = ImageRef::parse(image);
        let is_valkey = reference::is_valkey(&reference);
        Self::is_redis(image)
            || is_valkey
            || exporter::is_exporter(&reference)
            || haproxy::is_haproxy(&reference)
            || postgres::is_postgres(&reference)
            || shell::is_shell(&reference)
    }

    /// Whether the image has the name of one of our example servers, but another registry or tag.
    /// The example then runs only if the image cannot be had.
    pub(in crate::targets) fn may_be_own_server(&self, image: &str) -> bool {
        let reference = ImageRef::parse(image);
        self.fixture(reference::repository(&reference)).is_some() && !self.is_ours(&reference)
    }

    /// Whether the image is this program, in whatever role; no registry has it.
    fn is_ours(&self, image: &ImageRef) -> bool {
        let repository = reference::repository(image);
        let has_example_tag = image.registry == "docker.io" && image.tag.as_deref() == Some("1.0");
        [CLIENT_IMAGE, NODE_IMAGE].contains(&repository)
            || self
                .fixture(repository)
                .is_some_and(|(server, _)| has_example_tag || server.replaces_any_tag)
    }

    /// The example server that stands in for an image, and its arguments.
    fn fixture(&self, repository: &str) -> Option<(&'static ExampleServer, Vec<String>)> {
        self.built_ins
            .servers()
            .find_map(|server| Some((server, server.arguments_for(repository)?)))
    }

    /// What stands for the image.
    ///
    /// # Errors
    /// Unsupported, with the remedy, where nothing does.
    pub fn image(&self, image: &str) -> Result<Image, Unsupported> {
        match self.source.as_ref().and_then(|source| source.found(image)) {
            None => self.stand_in(image),
            Some(Ok(pulled)) => Ok(pulled),
            Some(Err(missing))
                if missing.is_docker_error
                    || !(missing.unasked || self.may_be_own_server(image)) =>
            {
                Err(lacking(image, missing.reason))
            }
            Some(Err(missing)) => self
                .stand_in(image)
                .map_err(|none| lacking(image, format!("{}; {}", missing.reason, none.reason))),
        }
    }

    /// What of this machine stands for the image.
    fn stand_in(&self, image: &str) -> Result<Image, Unsupported> {
        let reference = ImageRef::parse(image);
        if let Some(redis) = self.redis_for(&reference) {
            let redis = redis.map_err(|reason| lacking(image, reason.clone()))?;
            let official = official(redis, &self.own, reference.tag.as_deref().unwrap_or_default());
            return Ok(if reference::is_valkey(&reference) {
                of_valkey(official, &reference, &self.own)
            } else {
                official
            });
        }
        if let Some(Chosen { program, .. }) = self.chosen_for(&reference) {
            if program.extension().is_some_and(|extension| {
                ["tar", "tgz", "gz"].iter().any(|archive| extension == *archive)
            }) {
                let reason = format!(
                    "{} is an archive, and `images:` takes a program; use `docker load` instead",
                    program.display()
                );
                return Err(lacking(image, reason));
            }
            return Ok(named(
                &program.file_name().unwrap_or_default().to_string_lossy(),
                program,
                Vec::new(),
            ));
        }
        if let Some(built) = BuiltImage::of(image) {
            return Err(lacking(image, built::why_missing(&built)));
        }
        if reference::repository(&reference) == CLIENT_IMAGE {
            return Ok(named("redis-conformance", &self.own, vec![PAUSE.into()]));
        }
        if reference::repository(&reference) == NODE_IMAGE {
            return self
                .redis
                .as_ref()
                .map(|servers| node::node(&self.own, servers))
                .map_err(|reason| lacking(image, reason.clone()));
        }
        if exporter::is_exporter(&reference) {
            return exporter::exporter(image, which::which(exporter::PROGRAM).ok());
        }
        if haproxy::is_haproxy(&reference) {
            return haproxy::haproxy(image, haproxy::program());
        }
        if postgres::is_postgres(&reference) {
            return postgres::postgres(image);
        }
        if shell::is_shell(&reference) {
            return Ok(shell::shell(&reference));
        }
        if let Some((server, arguments)) = self.fixture(reference::repository(&reference)) {
            return Ok(Image {
                fixture: Some(server.name),
                ..named(server.program, &self.own, arguments)
            });
        }
        let reason = format!(
            "nothing here stands for it; name a program in redis-conformance.yaml:\n  \
                 images:\n    \"{image}\": /path/to/program"
        );
        Err(lacking(image, reason))
    }
}

/// Nothing here stands for an image; the reason comes with the remedy.
fn lacking(image: &str, reason: String) -> Unsupported {
    Unsupported { capability: Capability::Program(image.to_owned()), reason }
}

fn base() -> Image {
    Image {
        environment: vec![("PATH".into(), PATH.into())],
        directory: PathBuf::from("/"),
        ..Image::default()
    }
}

/// One program, which is started by the name that it has there.
fn named(name: &str, program: &Path, command: Vec<String>) -> Image {
    Image {
        programs: BTreeMap::from([(name.to_owned(), program.to_owned())]),
        entrypoint: vec![name.to_owned()],
        command,
        ..base()
    }
}

/// The official image: entry point, server without protected mode, `/data`.
fn official(redis: &Redis, own: &Path, tag: &str) -> Image {
    let (group, grep) = if tag.contains("alpine") { (1000, Some(grep::NAME)) } else { (999, None) };
    let ours = [entrypoint::NAME, "redis-server", "redis-sentinel"]
        .into_iter()
        .chain(grep)
        .map(|name| (name, own));
    let real = [REAL, REAL_SENTINEL].map(|name| (name, redis.server.as_path()));
    let mut programs = redis.others.clone();
    programs.extend(ours.chain(real).map(|(name, path)| (name.to_owned(), path.to_owned())));
    let passwd = format!(
        "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/sbin/nologin\nredis:x:\
         {REDIS}:{group}::/home/redis:/bin/sh\n"
    );
    let groups = format!("root:x:0:root\nnobody:x:65534:\nredis:x:{group}:\n");
    let mut files = vec![("/etc/passwd", passwd), ("/etc/group", groups)];
    if redis::major(tag).or_else(|| redis::major(&redis.version)).is_some_and(|major| major >= 8) {
        files.push((entrypoint::SINCE_8, String::new()));
    }
    for (version, mark) in [((6, 2), entrypoint::BEFORE_6_2), ((7, 0), entrypoint::BEFORE_7)] {
        if redis::is_before(tag, version) && !redis::is_before(&redis.version, version) {
            files.push((mark, String::new()));
        }
    }
    let mut image = base();
    image.environment.push(("REDIS_VERSION".into(), redis.version.clone()));
    Image {
        programs,
        entrypoint: vec![entrypoint::NAME.into()],
        command: vec!["redis-server".into()],
        directory: "/data".into(),
        directories: BTreeMap::from([("/data".into(), (0o755, REDIS, group))]),
        files: files
            .into_iter()
            .map(|(path, content)| (path.into(), (content.into_bytes(), 0o644, 0, 0)))
            .collect(),
        ..image
    }
}

/// Valkey's image has the programs and the user under names of its own, too.
fn of_valkey(mut image: Image, reference: &ImageRef, own: &Path) -> Image {
    if let Some(cli) =
        image.programs.get("redis-cli").cloned().filter(|_| reference.versions()[1].0 >= 9)
    {
        image.programs.extend([
            (entrypoint::REAL_CLI.to_owned(), cli),
            ("redis-cli".to_owned(), own.to_owned()),
        ]);
    }
    let named = |(name, path): (&String, &PathBuf)| {
        Some((format!("valkey-{}", name.strip_prefix("redis-")?), path.clone()))
    };
    let programs: Vec<_> = image.programs.iter().filter_map(named).collect();
    image.programs.extend(programs);
    image.command = vec!["valkey-server".into()];
    for file in ["/etc/passwd", "/etc/group"] {
        if let Some((content, ..)) = image.files.get_mut(Path::new(file)) {
            let text = String::from_utf8_lossy(content).into_owned();
            let own = text
                .lines()
                .filter(|line| line.starts_with("redis:"))
                .map(|line| line.replacen("redis", "valkey", 1) + "\n");
            content.extend(own.collect::<String>().into_bytes());
        }
    }
    // Its entry point still drops root by the old means, and its versions are no versions of Redis.
    image.files.retain(|path, _| {
        ![entrypoint::SINCE_8, entrypoint::BEFORE_6_2].iter().any(|mark| path == Path::new(mark))
    });
    image.files.insert(entrypoint::OF_VALKEY.into(), (Vec::new(), 0o644, 0, 0));
    image
}

/// Set for the command in the container of `--target docker`, to the id of that.
pub(in crate::targets) const INSIDE: &str = "REDIS_CONFORMANCE_IN_DOCKER";

/// If set, no image comes from a registry or its cache: programs of this machine run in their
/// place.
pub(crate) const WITHOUT: &str = "REDIS_CONFORMANCE_WITHOUT_REGISTRY";

/// Whether all images are those of this machine.
pub(crate) fn is_without_registries() -> bool {
    std::env::var_os(WITHOUT).is_some_and(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::systems::BUILT_INS;
    use rstest::rstest;

    fn programs() -> Programs {
        let redis = Redis {
            server: "/usr/bin/redis-server".into(),
            version: "7.0.15".into(),
            others: BTreeMap::new(),
        };
        Programs {
            own: "/opt/x/redis-conformance".into(),
            built_ins: BUILT_INS,
            redis: Ok(vec![redis]),
            chosen: Vec::new(),
            needed_version: None,
            source: None,
            replacements: Arc::default(),
        }
    }

    #[rstest]
    #[case("redis:7-alpine", 1000)]
    #[case("docker.io/library/redis:7.2", 999)]
    #[case("public.ecr.aws/docker/library/redis@sha256:abc", 999)]
    fn the_official_image_has_its_data_directory(#[case] image: &str, #[case] group: u32) {
        let image = programs().image(image).expect("stands");
        assert_eq!(image.directories[Path::new("/data")], (0o755, 999, group));
        assert_eq!(
            (image.entrypoint, image.user),
            (vec!["docker-entrypoint.sh".to_owned()], (0, 0))
        );
    }

    #[rstest]
    #[case("redis:8-alpine", true)]
    #[case("redis:7-alpine", false)]
    #[case("redis:alpine", false)]
    fn the_entry_point_is_that_of_the_tag_and_else_of_the_server(
        #[case] image: &str,
        #[case] since_8: bool,
    ) {
        let image = programs().image(image).expect("stands");
        assert_eq!(image.files.contains_key(Path::new(entrypoint::SINCE_8)), since_8);
    }

    #[rstest]
    #[case("redis:6.0-alpine", true)]
    #[case("redis:5", true)]
    #[case("redis:6", false)]
    #[case("redis:6.2", false)]
    #[case("redis:alpine", false)]
    fn save_points_go_by_the_tag(#[case] image: &str, #[case] before: bool) {
        let image = programs().image(image).expect("stands");
        assert_eq!(image.files.contains_key(Path::new(entrypoint::BEFORE_6_2)), before);
    }

    #[rstest::rstest]
    #[case("mcp-postgres-server:1.0", false)]
    #[case("mcp-postgres-server:2.3", true)]
    #[case("registry.example/mcp-postgres-server:1.0", true)]
    fn an_image_that_only_shares_the_name_of_an_example_is_looked_for_first(
        #[case] image: &str,
        #[case] expected: bool,
    ) {
        assert_eq!(
            (programs().may_be_own_server(image), programs().is_ours(&ImageRef::parse(image))),
            (expected, !expected)
        );
    }

    #[test]
    fn a_server_that_stands_for_valkey_has_what_its_image_has() {
        let folder = tempfile::tempdir().expect("a folder");
        let server = folder.path().join("valkey-server");
        crate::write_script(&server, "#!/bin/sh\necho Valkey server v=8.0.1 sha=0\n");
        let image =
            programs().with("valkey/valkey:8", &server).image("valkey/valkey:8").expect("stands");
        assert_eq!(
            (image.command, image.directories[Path::new("/data")]),
            (vec!["valkey-server".to_owned()], (0o755, 999, 999))
        );
        assert!(image.programs.contains_key("valkey-server") && image.programs[REAL] == server);
        assert!(
            String::from_utf8_lossy(&image.files[Path::new("/etc/passwd")].0)
                .contains("\nvalkey:x:999:")
        );
        let by_itself = programs().image("valkey/valkey:8").expect("a Redis stands for it");
        assert_eq!(
            (by_itself.command, by_itself.programs[REAL].as_path()),
            (vec!["valkey-server".to_owned()], Path::new("/usr/bin/redis-server"))
        );
    }

    #[test]
    fn an_image_that_nothing_stands_for_is_reported_with_the_line_that_would() {
        let refused = programs().image("bitnami/redis:7.2").expect_err("nothing");
        assert!(refused.to_string().contains("\"bitnami/redis:7.2\": /path/to/program"));
    }

    #[rstest]
    #[case(CLIENT_IMAGE)]
    #[case("docker.io/library/redis-conformance-client:0.1.0")]
    fn the_image_of_client_pods_is_this_program_by_whatever_tag(#[case] image: &str) {
        let image = programs().image(image).expect("stands");
        assert_eq!(image.programs["redis-conformance"], Path::new("/opt/x/redis-conformance"));
    }

    #[test]
    fn another_redis_server_of_the_users_has_what_the_official_image_has() {
        let folder = tempfile::tempdir().expect("a folder");
        let server = folder.path().join("redis-server");
        crate::write_script(&server, "#!/bin/sh\necho Redis server v=6.2.1 sha=0\n");
        let programs = programs().with("redis:8.2-alpine", &server);
        let image = programs.image("docker.io/library/redis:8.2-alpine").expect("stands");
        assert_eq!(
            (&image.programs[REAL], image.directories[Path::new("/data")]),
            (&server, (0o755, 999, 1000))
        );
        assert_eq!(
            (image.entrypoint, image.command),
            (vec!["docker-entrypoint.sh".to_owned()], vec!["redis-server".to_owned()])
        );
        let remark = |image| programs.replacement(image);
        assert_eq!(
            remark("redis:8.2-alpine").as_deref(),
            Some("redis:8.2-alpine: Redis 6.2.1 runs in its place")
        );
        assert_eq!(
            (remark("redis:7-alpine"), remark("redis:7.2")),
            (None, Some("redis:7.2: Redis 7.0.15 runs in its place".into()))
        );
        assert_eq!(
            remark("valkey/valkey:7-alpine").as_deref(),
            Some("valkey/valkey:7-alpine: Redis 7.0.15 runs in its place")
        );
        assert!(
            remark("busybox")
                .is_some_and(|remark| remark.contains("the shell and the tools of this machine"))
        );
    }

    #[test]
    fn an_archive_is_not_run_as_a_program() {
        let refused =
            programs().with("redis:7", "/opt/redis.tar").image("redis:7").expect_err("no program");
        assert!(refused.reason.contains("is an archive"), "{refused}");
    }

    #[test]
    fn a_program_of_the_users_goes_first() {
        let image = programs()
            .with("*/redis-exporter:*", "/opt/bin/exporter")
            .image("quay.io/oliver/redis-exporter:v1")
            .expect("chosen");
        assert_eq!(image.entrypoint, ["exporter"]);
    }
}
