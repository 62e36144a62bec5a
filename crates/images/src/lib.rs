//! Decides what runs for a container image: the real image, or a stand-in made from the programs of
//! this machine.
//!
//! [`Programs`] makes the decision, and the result is an [`Image`]. A program that the config
//! file's `images` names for an image comes first. Other images are pulled if registries are
//! enabled. If no registry can be asked, well-known images such as Redis get a built-in stand-in.

pub mod archive;
pub mod build;
mod built;
mod canary;
mod command;
mod entrypoint;
mod exporter;
mod grep;
mod haproxy;
pub mod mapped;
mod multicall;
pub mod netcat;
mod node;
mod official;
mod postgres;
mod redis;
mod reference;
mod registry;
mod settings;
pub mod shell;
pub mod skeleton;
pub mod supply;
pub mod tools;

pub use canary::{FORBIDDEN_PORT, GREETER_PORT, POLICY_DELAY, STAYS_OPEN};
pub use multicall::{
    ADMISSION_COMMAND, DROP_COMMAND, GLUTTON, GREETER, HOLD_COMMAND, PAUSE, multicall,
};
pub use node::{NODE_IMAGE, NODE_PROGRAMS};
use redis::RedisServer;
use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind},
    capability::Capability,
    image::ImageRef,
};
use redis_conformance_manifest::{compose::BuiltImage, matches_pattern};
use redis_conformance_plan::{built_in::BuiltIns, example_server::ExampleServer};
use redis_conformance_registry::{Docker, Pull, Registries};
use redis_conformance_target::Unsupported;
use registry::{ImagePuller, PullResult};
pub use registry::{Listener, Unpacked, cache, client_settings, pull_policy, remove_leftovers};
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
};

/// The image of the client pod, which contains this program.
pub const CLIENT_IMAGE: &str = "redis-conformance-client";

/// An environment variable that is set inside the container of `--target docker`. Its value is the
/// container's id.
pub const IN_DOCKER_VARIABLE: &str = "REDIS_CONFORMANCE_IN_DOCKER";

/// An environment variable that turns off registries and the image cache. Stand-ins then run for
/// all images.
pub const WITHOUT_REGISTRY_VARIABLE: &str = "REDIS_CONFORMANCE_WITHOUT_REGISTRY";

/// The uid of `redis` in the official images.
const REDIS_UID: u32 = 999;
/// The `PATH` of a container whose image sets no other.
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The path of the real server in a stand-in, relative to `/usr/local/bin`. The `redis-server` in
/// that folder is this program, which imitates the image and then starts the real server.
const REAL_SERVER: &str = "../share/redis-server";
/// Like [`REAL_SERVER`], for `redis-sentinel`.
const REAL_SENTINEL: &str = "../share/redis-sentinel";

/// The files and settings that a container starts with.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image {
    /// Programs: name in the image → path on this machine. A name is either an absolute path or
    /// relative to `/usr/local/bin`.
    pub programs: BTreeMap<String, PathBuf>,
    /// Files and folders of this machine that the programs open by path. A local container sees
    /// them in place; an archive contains copies.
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
    /// The image's directories: path → (mode, uid, gid). They include its `VOLUME`s, which are
    /// created for each container.
    pub directories: BTreeMap<PathBuf, (u32, u32, u32)>,
    /// The image's files: path → (content, mode, uid, gid).
    pub files: BTreeMap<PathBuf, (Vec<u8>, u32, u32, u32)>,
    /// The name of our example server that stands in for the image, if one does. Reports show it,
    /// for example `dispatcher`.
    pub fixture: Option<&'static str>,
    /// The real image, if it was pulled. It then provides all files, and the container sees none of
    /// this machine's.
    pub unpacked: Option<Unpacked>,
}

impl Image {
    /// Returns the directories that a stand-in for `image` declares as volumes.
    pub fn volumes_of_stand_in(&self, image: &ImageRef) -> Vec<PathBuf> {
        if image.declares_data_volume() == Some(false) {
            return Vec::new();
        }
        self.directories.keys().cloned().collect()
    }

    fn add_root_owned_file(&mut self, path: &str, content: impl Into<Vec<u8>>, mode: u32) {
        let root_id = 0;
        self.files.insert(path.into(), (content.into(), mode, root_id, root_id));
    }
}

/// Resolves image references to pulled images or to stand-ins.
#[derive(Clone, Debug)]
pub struct Programs {
    /// The path of this program.
    own_program: PathBuf,
    /// The systems that come with this program, which define the example servers.
    built_ins: BuiltIns,
    /// The installed Redis servers, or why none can be used.
    redis: Result<Vec<RedisServer>, String>,
    /// The programs that the user has named to run in place of images.
    configured: Vec<ConfiguredProgram>,
    /// The oldest Redis version, as major and minor, that knows all settings which the manifests
    /// use.
    needed_version: Option<(u32, u32)>,
    /// Pulls images. `None` if registries are turned off, so that only stand-ins run.
    puller: Option<Arc<ImagePuller>>,
    /// The replacements that were reported so far. All clones share them.
    pub replacements: Arc<Mutex<BTreeSet<Replacement>>>,
    /// The names of the installed servers that have stood in for an image. All clones share them.
    used_servers: Arc<Mutex<BTreeSet<String>>>,
}

/// A record that a program of this machine ran instead of an image.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Replacement {
    pub image: String,
    pub remark: String,
    /// Whether this process tried to pull the image and failed.
    pub pull_failed: bool,
}

/// A program that the user has configured for the images that match a pattern.
#[derive(Clone, Debug)]
struct ConfiguredProgram {
    pattern: String,
    program: PathBuf,
    /// The server, or why its version could not be read. It is `None` if the program is no Redis or
    /// Valkey server.
    redis: Option<Result<RedisServer, String>>,
}

impl Programs {
    /// Finds the installed Redis servers and asks for their versions, which blocks for a few
    /// milliseconds.
    ///
    /// `images` is the config file's map from image patterns to programs. It takes precedence.
    pub fn new(built_ins: BuiltIns, images: &BTreeMap<String, PathBuf>) -> Self {
        let mut programs = Self {
            own_program: std::env::current_exe()
                .unwrap_or_else(|_| PathBuf::from("/proc/self/exe")),
            built_ins,
            redis: RedisServer::find_all(),
            configured: Vec::new(),
            needed_version: None,
            puller: None,
            replacements: Arc::default(),
            used_servers: Arc::default(),
        };

        for (pattern, program) in images {
            programs = programs.with(pattern, program);
        }
        programs
    }

    /// Whether the `images` of a config file name a program for the image.
    pub fn is_configured(images: &BTreeMap<String, PathBuf>, image: &str) -> bool {
        images.keys().any(|pattern| matches_pattern(&ImageRef::parse(image), pattern))
    }

    /// Returns an instance without Redis servers, registries or configured programs, for tests.
    pub fn none() -> Self {
        Self {
            own_program: PathBuf::new(),
            built_ins: BuiltIns::default(),
            redis: Err("none".into()),
            configured: Vec::new(),
            needed_version: None,
            puller: None,
            replacements: Arc::default(),
            used_servers: Arc::default(),
        }
    }

    /// Runs `program` instead of the images that match `pattern` (`registry/name:tag`, with `*`).
    ///
    /// `program` is a path or a name in `PATH`, and gets no default arguments. If a `redis-server`
    /// or `valkey-server` replaces an official image, it also gets that image's entry point, users
    /// and directories.
    #[must_use]
    pub fn with(mut self, pattern: impl Into<String>, program: impl Into<PathBuf>) -> Self {
        let mut program: PathBuf = program.into();
        let is_bare_name = program.components().count() == 1;
        if is_bare_name && let Ok(path) = which::which(&program) {
            program = path;
        }

        let redis = Self::is_server(&program).then(|| RedisServer::from_path(&program));

        self.configured.push(ConfiguredProgram { pattern: pattern.into(), program, redis });
        self
    }

    /// Whether a configured program is taken for a Redis or Valkey server. Such a program also runs
    /// outside any pod, where it is asked for its version and its settings.
    pub fn is_server(program: &Path) -> bool {
        redis::SERVER_FILE_NAMES.iter().any(|name| program.ends_with(name))
    }

    /// Enables real images, which come from this machine's Docker and from registries.
    ///
    /// They are kept in `cache`, which is shrunk to `limit` bytes after each pull.
    ///
    /// # Errors
    /// If the cache cannot be created.
    pub fn with_registries(
        mut self,
        cache: &Path,
        registries: Registries,
        limit: u64,
        listener: Listener,
    ) -> io::Result<Self> {
        // The container of `--target docker` has no daemon. Docker's images were loaded into its
        // cache.
        let is_in_container = std::env::var_os(IN_DOCKER_VARIABLE).is_some();
        let docker =
            if is_in_container { None } else { which::which("docker").ok().map(Docker::by) };

        self.puller =
            Some(Arc::new(ImagePuller::open(cache, registries, limit, docker, listener)?));
        Ok(self)
    }

    /// Whether images come from registries.
    #[must_use]
    pub fn asks_registries(&self) -> bool {
        self.puller.is_some()
    }

    /// Pulls an image, unless a program of this machine is meant to replace it. Call this before
    /// starting a container.
    pub async fn fetch(&self, image: &str, policy: Pull) {
        if let Some(puller) = &self.puller
            && self.needs_pull(image)
        {
            puller.fetch(image, policy).await;
        }
    }

    /// Whether the image must be pulled. That is not so if this program provides it, or if the
    /// config file replaces it.
    pub fn needs_pull(&self, image: &str) -> bool {
        let reference = ImageRef::parse(image);
        self.configured_for(&reference).is_none() && !self.is_provided_by_us(&reference)
    }

    /// Returns the outcome of [`Self::fetch`]: the image's name with its digest, or why the pull
    /// failed. `None` if the image was not to be pulled.
    #[must_use]
    pub fn fetched(&self, image: &str) -> Option<Result<String, String>> {
        let outcome = match self.pull_result(image)? {
            Ok(pulled) => Ok(pulled.unpacked.as_ref().map_or_default(Unpacked::origin)),
            Err(failure) => Err(failure.reason),
        };
        Some(outcome)
    }

    /// `None` if registries are turned off, or if no pull of the image has finished.
    fn pull_result(&self, image: &str) -> Option<PullResult> {
        self.puller.as_ref()?.result_for(image)
    }

    /// Returns the version (`7.0.15`) and path of each server that may stand in for Redis.
    ///
    /// # Errors
    /// If there is none. The error says how to install one.
    pub fn redis_servers(&self) -> Result<Vec<(&str, &Path)>, Unsupported> {
        let servers =
            self.redis.as_ref().map_err(|reason| image_unavailable("redis", reason.clone()))?;
        let servers = redis::for_redis_image(servers).into_iter();
        Ok(servers.map(|redis| (redis.version.as_str(), redis.server.as_path())).collect())
    }

    /// Whether the image is the official Redis image, from any registry.
    #[must_use]
    pub fn is_redis(image: &str) -> bool {
        reference::is_official_redis(&ImageRef::parse(image))
    }

    /// Returns a remark that says what runs instead of an image, and records it for the report.
    ///
    /// There is a remark if the tag asks for another Redis version, if the image is only a shell or
    /// HAProxy, or if its registry could not be asked. A pulled image has none.
    #[must_use]
    pub fn replacement(&self, image: &str) -> Option<String> {
        let pull_error = match self.pull_result(image) {
            Some(Ok(_)) => return None,
            Some(Err(failure)) => Some(failure.reason),
            None => None,
        };
        let remark = self.replacement_remark(image, pull_error.as_deref())?;

        let replacement = Replacement {
            image: image.to_owned(),
            remark: remark.clone(),
            pull_failed: pull_error.is_some(),
        };
        self.replacements.lock().unwrap_or_else(PoisonError::into_inner).insert(replacement);
        Some(remark)
    }

    /// Like [`Self::replacement`], but returns the remark as an [`Assumption`]: a recorded
    /// difference from production.
    pub fn replacement_assumption(&self, image: &str) -> Option<Assumption> {
        let kind = if self.redis_for(&ImageRef::parse(image)).is_some() {
            AssumptionKind::OtherVersion
        } else {
            AssumptionKind::StandIn
        };
        Some(Assumption::harmless(kind, image, self.replacement(image)?))
    }

    /// Whether the installed Redis that stands in for this image has a later major version than its
    /// tag. False for a program that the config file names.
    pub fn has_newer_stand_in(&self, image: &str) -> bool {
        let reference = ImageRef::parse(image);
        if self.configured_for(&reference).is_some() {
            return false;
        }

        let Some(Ok(server)) = self.redis_for(&reference) else { return false };
        reference.major().is_some_and(|of_tag| redis::major(&server.version) > Some(of_tag))
    }

    pub fn replacements(&self) -> Vec<Replacement> {
        self.replacements.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    /// Returns the installed servers that have stood in for an image so far, such as
    /// `Redis 7.0.15`. A program that the config file names is not among them.
    #[doc(hidden)]
    pub fn used_servers(&self) -> Vec<String> {
        self.used_servers.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
    }

    fn replacement_remark(&self, image: &str, pull_error: Option<&str>) -> Option<String> {
        let reference = ImageRef::parse(image);
        let is_configured = self.configured_for(&reference).is_some();
        let pull_failed = pull_error.is_some();
        let reason_suffix = pull_error.map_or_default(|reason| format!(": {reason}"));

        // A shell or HAProxy that the user has configured is the user's choice, and needs no
        // remark.
        if shell::is_shell(&reference) && !is_configured {
            return Some(format!(
                "{image}: the shell and the tools of this machine run in its place{reason_suffix}"
            ));
        }

        if haproxy::is_haproxy(&reference) && !is_configured {
            let is_installed = haproxy::find_program().is_some();
            return is_installed.then(|| {
                format!("{image}: the HAProxy of this machine runs in its place{reason_suffix}")
            });
        }

        if pull_failed && (exporter::is_exporter(&reference) || reference.is_postgres()) {
            let is_installed = self.stand_in(image).is_ok();
            return is_installed.then(|| {
                format!("{image}: a program of this machine runs in its place{reason_suffix}")
            });
        }

        let redis = self.redis_for(&reference)?.ok()?;
        if !is_configured {
            self.used_servers.lock().unwrap_or_else(PoisonError::into_inner).insert(redis.name());
        }

        let tag = reference.tag.as_deref().unwrap_or_default();
        // Redis 8 is not the same as `valkey:8`, although the numbers match.
        let is_same_product =
            if Self::is_redis(image) { !redis.is_fork() } else { redis.is_fork() || is_configured };
        let is_same_version = is_same_product && redis.matches_tag(tag);
        if is_same_version && !pull_failed {
            return None;
        }
        Some(format!("{image}: {} runs in its place{reason_suffix}", redis.name()))
    }

    fn configured_for(&self, image: &ImageRef) -> Option<&ConfiguredProgram> {
        self.configured.iter().find(|configured| matches_pattern(image, &configured.pattern))
    }

    /// Returns the server that stands in for an official Redis or Valkey image, or why none can.
    ///
    /// `None` for any other image, and if the configured program is not a server.
    pub(crate) fn redis_for(&self, image: &ImageRef) -> Option<Result<&RedisServer, &String>> {
        if let Some(configured) = self.configured_for(image) {
            // `is_official` covers the official images of both Redis and Valkey.
            let is_server_image = image.short_repository() == "redis" || image.is_official();
            if !is_server_image {
                return None;
            }
            return configured.redis.as_ref().map(Result::as_ref);
        }

        if !image.is_official() {
            return None;
        }
        match &self.redis {
            Ok(servers) => redis::choose_for_image(servers, image, self.needed_version).map(Ok),
            Err(reason) => Some(Err(reason)),
        }
    }

    /// Whether the image is a well-known public one. A cluster pulls such an image, whatever stands
    /// in for it on this machine.
    #[must_use]
    pub fn is_published(image: &str) -> bool {
        let reference = ImageRef::parse(image);
        reference::is_official_redis(&reference)
            || reference::is_valkey(&reference)
            || exporter::is_exporter(&reference)
            || haproxy::is_haproxy(&reference)
            || reference.is_postgres()
            || shell::is_shell(&reference)
    }

    /// Whether this program itself provides the image: as the test client, as the container of
    /// `--target docker`, or as an example server. No registry has such an image.
    fn is_provided_by_us(&self, image: &ImageRef) -> bool {
        let repository = image.short_repository();
        if repository == CLIENT_IMAGE || repository == NODE_IMAGE {
            return true;
        }

        let Some((server, _)) = self.example_server(repository) else { return false };
        // The example manifests name their images with the tag `1.0` and without a registry.
        let has_example_tag = image.registry == "docker.io" && image.tag.as_deref() == Some("1.0");
        has_example_tag || server.replaces_any_tag
    }

    /// Returns the example server that stands in for a repository, and its arguments.
    fn example_server(&self, repository: &str) -> Option<(&'static ExampleServer, Vec<String>)> {
        self.built_ins
            .servers()
            .find_map(|server| Some((server, server.arguments_for(repository)?)))
    }

    /// Returns the pulled image, or else its stand-in.
    ///
    /// # Errors
    /// If neither is available. The error says what to do.
    pub fn image(&self, image: &str) -> Result<Image, Unsupported> {
        let failure = match self.pull_result(image) {
            None => return self.stand_in(image),
            Some(Ok(pulled)) => return Ok(pulled),
            Some(Err(failure)) => failure,
        };

        // A stand-in may run if the registry could not be asked, as without a network. If the
        // registry refused the image, as for a mistyped tag, a stand-in would hide that mistake. If
        // Docker failed, it may still have the real image, and nothing may run in its place.
        let registry_was_unavailable = failure.unasked;
        let may_fall_back = !failure.is_docker_error && registry_was_unavailable;
        if !may_fall_back {
            return Err(image_unavailable(image, failure.reason));
        }

        self.stand_in(image).map_err(|error| {
            image_unavailable(image, format!("{}; {}", failure.reason, error.reason))
        })
    }

    /// Builds a stand-in for the image from the programs of this machine.
    fn stand_in(&self, image: &str) -> Result<Image, Unsupported> {
        let reference = ImageRef::parse(image);

        if let Some(server) = self.redis_for(&reference) {
            let server = server.map_err(|reason| image_unavailable(image, reason.clone()))?;
            if reference::is_valkey(&reference) {
                return Ok(official::valkey_stand_in(server, &self.own_program, &reference));
            }
            let tag = reference.tag.as_deref().unwrap_or_default();
            return Ok(official::redis_stand_in(server, &self.own_program, tag));
        }

        if let Some(configured) = self.configured_for(&reference) {
            return configured_stand_in(image, &configured.program);
        }

        // An image that a Compose file builds from source has no stand-in.
        if let Some(built) = BuiltImage::from_reference(image) {
            return Err(image_unavailable(image, built::missing_image_message(&built)));
        }

        self.built_in_stand_in(image, &reference)
    }

    /// Builds one of our own images, or the stand-in for a well-known image other than Redis.
    fn built_in_stand_in(&self, image: &str, reference: &ImageRef) -> Result<Image, Unsupported> {
        let repository = reference.short_repository();
        if repository == CLIENT_IMAGE {
            // The main process of the client pod only waits.
            return Ok(single_program_image(
                "redis-conformance",
                &self.own_program,
                vec![PAUSE.into()],
            ));
        }
        if repository == NODE_IMAGE {
            let servers =
                self.redis.as_ref().map_err(|reason| image_unavailable(image, reason.clone()))?;
            return Ok(node::build_node_image(&self.own_program, servers));
        }

        if exporter::is_exporter(reference) {
            return exporter::build_stand_in(image, which::which(exporter::PROGRAM).ok());
        }
        if haproxy::is_haproxy(reference) {
            return haproxy::build_stand_in(image, haproxy::find_program());
        }
        if reference.is_postgres() {
            return postgres::build_stand_in(image);
        }
        if shell::is_shell(reference) {
            return Ok(shell::build_stand_in(reference));
        }

        if let Some((server, arguments)) = self.example_server(repository)
            && self.is_provided_by_us(reference)
        {
            return Ok(Image {
                fixture: Some(server.name),
                ..single_program_image(server.program, &self.own_program, arguments)
            });
        }

        let reason = format!(
            "nothing here stands for it; name a program in redis-conformance.yaml:\n  \
                 images:\n    \"{image}\": /path/to/program"
        );
        Err(image_unavailable(image, reason))
    }
}

/// Builds the stand-in for an image from the program that the user has configured for it.
fn configured_stand_in(image: &str, program: &Path) -> Result<Image, Unsupported> {
    let extension = program.extension().unwrap_or_default();
    if matches!(extension.to_str(), Some("tar" | "tgz" | "gz")) {
        let reason = format!(
            "{} is an archive, and `images:` takes a program; use `docker load` instead",
            program.display()
        );
        return Err(image_unavailable(image, reason));
    }

    let name = program.file_name().unwrap_or_default().to_string_lossy();
    Ok(single_program_image(&name, program, Vec::new()))
}

/// The error for an image that cannot run here. `reason` should include what to do about it.
fn image_unavailable(image: &str, reason: String) -> Unsupported {
    Unsupported { capability: Capability::Program(image.to_owned()), reason }
}

/// Returns an image that has only the default `PATH` and working directory.
fn base_image() -> Image {
    Image {
        environment: vec![("PATH".into(), PATH.into())],
        directory: PathBuf::from("/"),
        ..Image::default()
    }
}

/// Returns an image whose entry point is `program`, installed as `name`.
fn single_program_image(name: &str, program: &Path, command: Vec<String>) -> Image {
    Image {
        programs: BTreeMap::from([(name.to_owned(), program.to_owned())]),
        entrypoint: vec![name.to_owned()],
        command,
        ..base_image()
    }
}

/// Whether the environment turns off registries, so that only stand-ins run.
pub fn is_without_registries() -> bool {
    std::env::var_os(WITHOUT_REGISTRY_VARIABLE).is_some_and(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_plan::built_in::BuiltIn;
    use rstest::rstest;

    const WITH_EXAMPLE_SERVER: BuiltIn = BuiltIn {
        servers: &[ExampleServer {
            name: "mcp-server",
            program: "mcp-server",
            repository: "mcp-*-server",
            replaces_any_tag: false,
            serve: |_| Box::pin(async { Ok(()) }),
        }],
        ..BuiltIn::new("mcp", "MCP-")
    };

    fn programs() -> Programs {
        let redis = RedisServer {
            server: "/usr/bin/redis-server".into(),
            product: "Redis".into(),
            version: "7.0.15".into(),
            tools: BTreeMap::new(),
        };
        Programs {
            own_program: "/opt/x/redis-conformance".into(),
            built_ins: BuiltIns(&[WITH_EXAMPLE_SERVER]),
            redis: Ok(vec![redis]),
            configured: Vec::new(),
            needed_version: None,
            puller: None,
            replacements: Arc::default(),
            used_servers: Arc::default(),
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
        assert_eq!(image.files.contains_key(Path::new(entrypoint::SINCE_8_MARKER)), since_8);
    }

    #[rstest]
    #[case("redis:6.0-alpine", true)]
    #[case("redis:5", true)]
    #[case("redis:6", false)]
    #[case("redis:6.2", false)]
    #[case("redis:alpine", false)]
    fn save_points_go_by_the_tag(#[case] image: &str, #[case] before: bool) {
        let image = programs().image(image).expect("stands");
        assert_eq!(image.files.contains_key(Path::new(entrypoint::BEFORE_6_2_MARKER)), before);
    }

    #[rstest::rstest]
    #[case("mcp-postgres-server:1.0", false)]
    #[case("mcp-postgres-server:2.3", true)]
    #[case("mcp-postgres-server", true)]
    #[case("registry.example/mcp-postgres-server:1.0", true)]
    fn an_example_does_not_replace_an_image_that_only_shares_its_name(
        #[case] image: &str,
        #[case] expected: bool,
    ) {
        assert_eq!(programs().is_provided_by_us(&ImageRef::parse(image)), !expected);
        assert_eq!(programs().image(image).is_err(), expected);
    }

    #[test]
    fn a_server_that_stands_for_valkey_has_what_its_image_has() {
        let folder = tempfile::tempdir().expect("a folder");
        let server = folder.path().join("valkey-server");
        redis_conformance_testing::write_script(
            &server,
            "#!/bin/sh\necho Valkey server v=8.0.1 sha=0\n",
        );
        let image =
            programs().with("valkey/valkey:8", &server).image("valkey/valkey:8").expect("stands");
        assert_eq!(
            (image.command, image.directories[Path::new("/data")]),
            (vec!["valkey-server".to_owned()], (0o1777, 999, 999))
        );
        assert!(
            image.programs.contains_key("valkey-server") && image.programs[REAL_SERVER] == server
        );
        assert!(
            String::from_utf8_lossy(&image.files[Path::new("/etc/passwd")].0)
                .contains("\nvalkey:x:999:")
        );
        let by_itself = programs().image("valkey/valkey:8").expect("a Redis stands for it");
        assert_eq!(
            (by_itself.command, by_itself.programs[REAL_SERVER].as_path()),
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
    fn valkey_is_called_valkey_and_only_servers_that_stood_in_are_named() {
        let folder = tempfile::tempdir().expect("a folder");
        let server = folder.path().join("valkey-server");
        redis_conformance_testing::write_script(
            &server,
            "#!/bin/sh\necho Valkey server v=9.1.0 sha=0\n",
        );
        let programs = programs().with("valkey/valkey:*", &server).with("redis:alpine", &server);

        assert_eq!(programs.replacement("valkey/valkey:9"), None);
        for image in ["valkey/valkey:8", "redis:alpine"] {
            let expected = format!("{image}: Valkey 9.1.0 runs in its place");
            assert_eq!(programs.replacement(image), Some(expected));
        }
        assert_eq!(programs.used_servers(), [""; 0]);

        assert_eq!(programs.replacement("redis:7"), None);
        assert_eq!(programs.used_servers(), ["Redis 7.0.15"]);
    }

    #[test]
    fn another_redis_server_of_the_users_has_what_the_official_image_has() {
        let folder = tempfile::tempdir().expect("a folder");
        let server = folder.path().join("redis-server");
        redis_conformance_testing::write_script(
            &server,
            "#!/bin/sh\necho Redis server v=6.2.1 sha=0\n",
        );
        let programs = programs().with("redis:8.2-alpine", &server);
        let image = programs.image("docker.io/library/redis:8.2-alpine").expect("stands");
        assert_eq!(
            (&image.programs[REAL_SERVER], image.directories[Path::new("/data")]),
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

    #[rstest]
    #[case("valkey/valkey:9.0", true)]
    #[case("redis:7", true)]
    #[case::the_image_lacks_it_too("redis:7.2", false)]
    fn an_option_that_only_the_image_has_explains_a_failure(
        #[case] image: &str,
        #[case] explains: bool,
    ) {
        let probe = serde_json::json!("redis-cli -t 2 ping 2>/dev/null");
        let assumption = programs().lacking_cli_option(|| vec![image.to_owned()], &probe);
        assert_eq!(assumption.is_some_and(|it| it.explains_failure()), explains);
    }

    #[rstest]
    #[case("valkey/valkey:8.1", true)]
    #[case("valkey/valkey:9", false)]
    fn the_client_of_valkey_9_is_wrapped_only_for_an_older_image(
        #[case] image: &str,
        #[case] is_wrapped: bool,
    ) {
        let valkey = RedisServer {
            server: "/usr/bin/valkey-server".into(),
            product: "Valkey".into(),
            version: "9.1.0".into(),
            tools: [("redis-cli".to_owned(), "/usr/bin/valkey-cli".into())].into(),
        };
        let image =
            Programs { redis: Ok(vec![valkey]), ..programs() }.image(image).expect("stands");
        assert_eq!(image.programs.contains_key(entrypoint::REAL_CLI), is_wrapped);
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
