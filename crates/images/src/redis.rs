//! Finds the Redis and Valkey servers that are installed on this machine, and chooses one for an
//! image.
//!
//! The chosen server runs in place of the image when that is not available.

use redis_conformance_base::{
    image::{ImageFamily, ImageRef},
    products,
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

const REDIS: &str = "Redis";
const VALKEY: &str = "Valkey";
pub(super) const SERVER_FILE_NAMES: [&str; 2] = ["redis-server", "valkey-server"];
/// The folder for versions other than the distribution's, as in `redis-8.8/bin/redis-server` and
/// `valkey-9.1/bin/valkey-server`.
const EXTRA_VERSIONS_FOLDER: &str = "/usr/local/lib";
/// Programs of the official image that are the server binary under another name.
const SERVER_ALIASES: [&str; 2] = ["redis-check-aof", "redis-check-rdb"];
/// The other programs of the official image, which this machine may lack. `flock` is listed because
/// the image's BusyBox has it, and other builds of BusyBox do not.
const TOOLS: [&str; 3] = ["redis-cli", "redis-benchmark", "flock"];

/// A Redis server that is installed on this machine.
#[derive(Clone, Debug)]
pub(crate) struct RedisServer {
    /// The path of the server's binary.
    pub(super) server: PathBuf,
    /// The name that the server gives itself, such as `Redis` or `Valkey`.
    pub(super) product: String,
    pub(crate) version: String,
    /// The programs that accompany the server, such as `redis-cli`: name → path.
    pub(super) tools: BTreeMap<String, PathBuf>,
}

impl RedisServer {
    /// Asks the server at this path for its version.
    pub(super) fn from_path(server: &Path) -> Result<Self, String> {
        let query = start_version_query(server);
        Self::from_version_query(server.to_path_buf(), query)
    }

    /// Returns all installed servers, starting with those in `PATH`.
    ///
    /// Fails if there is none, or if one does not report its version.
    pub(super) fn find_all() -> Result<Vec<Self>, String> {
        let paths = installed_server_paths();
        if paths.is_empty() {
            return Err("there is no redis-server in PATH (Debian, Ubuntu: apt-get install \
                        redis-server; Fedora: dnf install redis; Arch: pacman -S redis)"
                .into());
        }

        // Start all queries first, so that they run in parallel.
        let queries: Vec<_> = paths.iter().map(|path| start_version_query(path)).collect();

        // Wait for every process, even after one has failed.
        let mut results = Vec::new();
        for (path, query) in paths.into_iter().zip(queries) {
            results.push(Self::from_version_query(path, query));
        }
        results.into_iter().collect()
    }

    /// Waits for `redis-server --version` and parses its output.
    fn from_version_query(server: PathBuf, query: io::Result<Child>) -> Result<Self, String> {
        let output = query
            .and_then(Child::wait_with_output)
            .map_err(|error| format!("{} --version: {error}", server.display()))?;

        let text = String::from_utf8_lossy(&output.stdout);
        let Some(version) = text.split_whitespace().find_map(|word| word.strip_prefix("v=")) else {
            return Err(format!(
                "{} --version does not say its version: {}",
                server.display(),
                text.trim()
            ));
        };

        let first_word = text.split_whitespace().next();
        let product = first_word.filter(|word| products::is_redis(&word.to_lowercase()));
        Ok(Self {
            tools: find_tools(&server),
            server,
            product: product.unwrap_or(REDIS).to_owned(),
            version: version.to_owned(),
        })
    }

    /// Returns the product with its version, such as `Valkey 9.1.0`.
    pub(crate) fn name(&self) -> String {
        format!("{} {}", self.product, self.version)
    }

    pub(crate) fn is_fork(&self) -> bool {
        self.product != REDIS
    }

    /// Returns the version of Redis whose options the server has.
    pub(super) fn redis_version(&self) -> &str {
        if self.product == VALKEY { redis_nearest_to_valkey(&self.version) } else { &self.version }
    }

    /// Whether the server refuses to start with this setting. Blocks for a few milliseconds.
    pub(super) fn refuses(&self, setting: &str, value: &str) -> bool {
        // The port is invalid on purpose. A server that accepts the setting then exits because of
        // the port, before it opens anything. One that refuses the setting names it in its error.
        let output = Command::new(&self.server)
            .args([&format!("--{setting}"), value, "--port", "none"])
            .output();
        output.is_ok_and(|output| String::from_utf8_lossy(&output.stderr).contains(setting))
    }

    /// Whether the server's version matches the image tag. A tag without a number matches any.
    pub(crate) fn matches_tag(&self, tag: &str) -> bool {
        common_prefix_length(&self.version, tag) == version_numbers(tag).len()
    }
}

/// Returns the paths of all installed servers, without those that lead to the same file.
fn installed_server_paths() -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> = Vec::new();
    for name in SERVER_FILE_NAMES {
        if let Ok(in_path) = which::which_all(name) {
            paths.extend(in_path);
        }
    }
    paths.extend(extra_version_paths());

    let mut seen = BTreeSet::new();
    paths.retain(|path| {
        let real_path = fs::canonicalize(path).unwrap_or_else(|_| path.clone());
        seen.insert(real_path)
    });
    paths
}

/// Returns the servers in [`EXTRA_VERSIONS_FOLDER`], sorted by folder name.
fn extra_version_paths() -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(EXTRA_VERSIONS_FOLDER) else { return Vec::new() };
    let mut servers = Vec::new();
    for entry in entries.flatten() {
        let folder_name = entry.file_name().to_string_lossy().into_owned();
        let Some((product, _version)) = folder_name.split_once('-') else { continue };
        let name = format!("{product}-server");
        let server = entry.path().join("bin").join(&name);
        if SERVER_FILE_NAMES.contains(&name.as_str()) && server.is_file() {
            servers.push(server);
        }
    }
    servers.sort();
    servers
}

fn start_version_query(server: &Path) -> io::Result<Child> {
    Command::new(server)
        .arg("--version")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
}

/// Returns the programs that accompany a server: name → path.
fn find_tools(server: &Path) -> BTreeMap<String, PathBuf> {
    let mut tools = BTreeMap::new();
    for name in TOOLS {
        if let Some(path) = find_tool(server, name) {
            tools.insert(name.to_owned(), path);
        }
    }
    for name in SERVER_ALIASES {
        tools.insert(name.to_owned(), server.to_owned());
    }
    tools
}

/// Looks for a tool in the server's folder, and then in `PATH`. The `redis-cli` of a
/// `valkey-server` is called `valkey-cli`.
fn find_tool(server: &Path, name: &str) -> Option<PathBuf> {
    let own_name = if server.ends_with("valkey-server") {
        name.replace("redis-", "valkey-")
    } else {
        name.to_owned()
    };
    let next_to_server = server.with_file_name(own_name);
    if next_to_server.is_file() { Some(next_to_server) } else { which::which(name).ok() }
}

/// Returns the version of Redis that is nearest to a version or tag of Valkey. Valkey was forked
/// from 7.2, and its version 8 has the command-line options of 7.4.
fn redis_nearest_to_valkey(version: &str) -> &'static str {
    if is_before(version, (8, 0)) { "7.2" } else { "7.4" }
}

/// Returns the version of Redis whose options an official image has, written as a tag.
pub(super) fn redis_version_of(image: &ImageRef) -> &str {
    let tag = image.tag.as_deref().unwrap_or_default();
    if image.family() == Some(ImageFamily::Valkey) { redis_nearest_to_valkey(tag) } else { tag }
}

/// Returns the servers that may stand in for the Redis image. A fork does only if no Redis is
/// installed.
pub(super) fn for_redis_image(servers: &[RedisServer]) -> Vec<&RedisServer> {
    let has_redis = servers.iter().any(|server| !server.is_fork());
    servers.iter().filter(|server| !has_redis || !server.is_fork()).collect()
}

/// Chooses the server that runs in place of an official image: one of the same product, or else the
/// Redis that is nearest to it. See [`choose`] for `needed`.
pub(super) fn choose_for_image<'a>(
    servers: &'a [RedisServer],
    image: &ImageRef,
    needed: Option<(u32, u32)>,
) -> Option<&'a RedisServer> {
    let tag = image.tag.as_deref().unwrap_or_default();
    if image.family() != Some(ImageFamily::Valkey) {
        return choose(&for_redis_image(servers), tag, needed);
    }

    let valkeys: Vec<&RedisServer> = servers.iter().filter(|it| it.product == VALKEY).collect();
    if let Some(valkey) = nearest(&valkeys, tag) {
        return Some(valkey);
    }
    let needed = if is_before(tag, (8, 0)) { needed } else { Some((7, 4)) };
    choose(&for_redis_image(servers), redis_version_of(image), needed)
}

/// Chooses the server that runs in place of the image with this tag. That is normally the one with
/// the nearest version.
///
/// `needed` is the oldest version, as major and minor, that knows all settings of the manifests.
/// Suppose that the tag is `7.4`, a setting needs 7.2, and 7.0 and 8.0 are installed. The nearest,
/// 7.0, would refuse a setting that the real image accepts. So the oldest server that is new
/// enough, 8.0, is chosen instead.
fn choose<'a>(
    servers: &[&'a RedisServer],
    tag: &str,
    needed: Option<(u32, u32)>,
) -> Option<&'a RedisServer> {
    let nearest = nearest(servers, tag)?;
    let Some(needed) = needed else { return Some(nearest) };

    let server_has_settings = !is_before(&nearest.version, needed);
    let image_lacks_settings = is_before(tag, needed);
    if server_has_settings || image_lacks_settings {
        return Some(nearest);
    }

    let oldest_with_settings = servers
        .iter()
        .copied()
        .filter(|redis| !is_before(&redis.version, needed))
        .min_by_key(|redis| version_numbers(&redis.version));
    Some(oldest_with_settings.unwrap_or(nearest))
}

/// Returns the server whose version shares the longest prefix with the tag; the newest if several
/// do. A tag whose major version is older than all servers gets the oldest one.
fn nearest<'a>(servers: &[&'a RedisServer], tag: &str) -> Option<&'a RedisServer> {
    let oldest = servers.iter().copied().min_by_key(|redis| version_numbers(&redis.version))?;
    if let Some(tag_major) = major(tag)
        && let Some(oldest_major) = major(&oldest.version)
        && tag_major < oldest_major
    {
        return Some(oldest);
    }

    // `max_by_key` returns the last of equal servers. Reversing makes the first in `PATH` win.
    servers.iter().copied().rev().max_by_key(|redis| {
        (common_prefix_length(&redis.version, tag), version_numbers(&redis.version))
    })
}

/// Counts the leading numbers that a version and a tag share: 2 for `7.2.5` and `7.2.1-alpine`.
fn common_prefix_length(version: &str, tag: &str) -> usize {
    let pairs = version_numbers(version).into_iter().zip(version_numbers(tag));
    pairs.take_while(|(left, right)| left == right).count()
}

/// Whether a version or tag is older than `limit`, a major and minor version. A tag such as `6`
/// means the latest 6.x.
pub(super) fn is_before(text: &str, limit: (u32, u32)) -> bool {
    let (limit_major, _) = limit;
    match version_numbers(text)[..] {
        [major] => major < limit_major,
        [major, minor, ..] => (major, minor) < limit,
        [] => false,
    }
}

/// Returns the first number of a version or tag.
pub(super) fn major(text: &str) -> Option<u32> {
    version_numbers(text).first().copied()
}

/// Returns the numbers that a version or tag begins with: 8 and 2 for `8.2-alpine3.22`.
fn version_numbers(text: &str) -> Vec<u32> {
    let version = text.split(|c: char| !c.is_ascii_digit() && c != '.').next().unwrap_or_default();
    version.split('.').map_while(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    fn redis(version: &str) -> RedisServer {
        RedisServer {
            server: format!("/opt/{version}/redis-server").into(),
            product: REDIS.into(),
            version: version.into(),
            tools: BTreeMap::new(),
        }
    }

    #[rstest]
    #[case("valkey/valkey:9.0", "7.0.15 8.8.0 v9.1.0", "Valkey 9.1.0")]
    #[case("valkey/valkey:8", "7.0.15 v8.1.1 v9.1.0", "Valkey 8.1.1")]
    #[case("valkey/valkey:9.0", "7.0.15 8.8.0 8.2.3", "Redis 8.2.3")]
    #[case("valkey/valkey", "7.0.15 7.4.1 8.8.0", "Redis 7.4.1")]
    #[case("valkey/valkey:7.2", "7.0.15 8.8.0", "Redis 7.0.15")]
    #[case("valkey/valkey:9.0", "7.0.15", "Redis 7.0.15")]
    #[case("redis", "7.0.15 v9.1.0", "Redis 7.0.15")]
    #[case("redis:8", "v9.1.0", "Valkey 9.1.0")]
    fn an_image_gets_its_own_product_or_else_the_nearest(
        #[case] image: &str,
        #[case] installed: &str,
        #[case] chosen: &str,
    ) {
        let server = |version: &str| match version.strip_prefix('v') {
            Some(version) => RedisServer { product: VALKEY.into(), ..redis(version) },
            None => redis(version),
        };
        let all: Vec<RedisServer> = installed.split(' ').map(server).collect();
        let server = choose_for_image(&all, &ImageRef::parse(image), None).expect("a server");
        assert_eq!(server.name(), chosen);
    }

    #[rstest]
    #[case::nothing_is_needed("7.2.5", None, "7.0.15")]
    #[case::the_image_has_it("7.2.5", Some((7, 2)), "8.0.1")]
    #[case::a_floating_tag("7-alpine", Some((7, 4)), "8.0.1")]
    #[case::the_image_refuses_it_too("7.2.5", Some((7, 4)), "7.0.15")]
    #[case::no_server_has_it("8.6", Some((8, 6)), "8.2.3")]
    fn a_later_server_runs_for_a_setting_of_the_image(
        #[case] tag: &str,
        #[case] needed: Option<(u32, u32)>,
        #[case] version: &str,
    ) {
        let all = [redis("7.0.15"), redis("8.2.3"), redis("8.0.1")];
        assert_eq!(choose(&all.each_ref(), tag, needed).expect("a server").version, version);
    }

    #[rstest]
    #[case("8.2-alpine", "8.2.3", true)]
    #[case("8.2.3-alpine3.22", "8.2.3", true)]
    #[case("8.2.1", "8.2.3", false)]
    #[case("8.10-alpine", "8.2.3", false)]
    #[case("7-alpine", "7.2.5", true)]
    #[case("7.0", "7.0.15", true)]
    #[case("7.4.1", "7.2.5", false)]
    #[case("6.2", "7.0.15", false)]
    #[case("9", "8.2.3", false)]
    #[case("latest", "8.2.3", true)]
    #[case("alpine3.22", "8.2.3", true)]
    fn a_tag_gets_the_nearest_version_and_else_the_newest(
        #[case] tag: &str,
        #[case] version: &str,
        #[case] is: bool,
    ) {
        let all = [redis("7.0.15"), redis("8.2.3"), redis("7.2.5")];
        let nearest = nearest(&all.each_ref(), tag).expect("there are some");
        assert_eq!((nearest.version.as_str(), nearest.matches_tag(tag)), (version, is));
    }
}
