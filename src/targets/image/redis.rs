//! The Redis servers of this machine, and which of them stands for a tag.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

/// The file name by which a server is known.
pub(super) const SERVER: &str = "redis-server";
/// Where servers lie beside the distribution's: `redis-8.8/bin/redis-server`.
const BESIDE: &str = "/usr/local/lib";
/// Programs of the official image that are the server itself, which looks at its name.
const CHECKS: [&str; 2] = ["redis-check-aof", "redis-check-rdb"];
/// The official image's other programs, that of its busybox too which others lack; they may be
/// missing.
const TOOLS: [&str; 3] = ["redis-cli", "redis-benchmark", "flock"];

/// A server with what belongs to it.
#[derive(Clone, Debug)]
pub(crate) struct Redis {
    pub(super) server: PathBuf,
    pub(crate) version: String,
    pub(super) others: BTreeMap<String, PathBuf>,
}

impl Redis {
    /// The one at this path.
    pub(super) fn at(server: &Path) -> Result<Self, String> {
        Self::all([server.to_path_buf()]).remove(0)
    }

    /// Every server in PATH and beside the distribution's, in that order; the error is why there is
    /// none.
    pub(super) fn find() -> Result<Vec<Self>, String> {
        let mut beside: Vec<PathBuf> = fs::read_dir(BESIDE)
            .into_iter()
            .flatten()
            .flatten()
            .map(|entry| entry.path())
            .collect();
        beside.retain(|folder| {
            folder.file_name().is_some_and(|name| name.to_string_lossy().starts_with("redis-"))
        });
        beside.sort();
        let beside = beside
            .into_iter()
            .map(|folder| folder.join("bin").join(SERVER))
            .filter(|server| server.is_file());
        let mut seen = BTreeSet::new();
        let mut servers: Vec<PathBuf> =
            which::which_all(SERVER).into_iter().flatten().chain(beside).collect();
        servers.retain(|server| {
            seen.insert(fs::canonicalize(server).unwrap_or_else(|_| server.clone()))
        });
        if servers.is_empty() {
            return Err("there is no redis-server in PATH (Debian, Ubuntu: apt-get install \
                        redis-server; Fedora: dnf install redis; Arch: pacman -S redis)"
                .into());
        }
        Self::all(servers).into_iter().collect()
    }

    /// Asks all of them at once for their versions.
    fn all(servers: impl IntoIterator<Item = PathBuf>) -> Vec<Result<Self, String>> {
        let ask = |server: PathBuf| {
            let asked = Command::new(&server)
                .arg("--version")
                .stdin(Stdio::null())
                .stdout(Stdio::piped())
                .stderr(Stdio::null())
                .spawn();
            (server, asked)
        };
        let asked: Vec<_> = servers.into_iter().map(ask).collect();
        let answered = asked.into_iter().map(|(server, asked)| {
            let output = asked.and_then(std::process::Child::wait_with_output);
            let output =
                output.map_err(|error| format!("{} --version: {error}", server.display()))?;
            let text = String::from_utf8_lossy(&output.stdout);
            let version =
                text.split_whitespace().find_map(|word| word.strip_prefix("v=")).map(str::to_owned);
            let version = version.ok_or_else(|| {
                format!("{} --version does not say its version: {}", server.display(), text.trim())
            })?;
            Ok(Self { others: others(&server), server, version })
        });
        answered.collect()
    }

    /// Whether it exits on this setting. Blocks for some milliseconds.
    pub(super) fn refuses(&self, setting: &str, value: &str) -> bool {
        // The invalid port ends a server that accepts the setting, before it opens anything.
        let output = Command::new(&self.server)
            .args([&format!("--{setting}"), value, "--port", "none"])
            .output();
        output.is_ok_and(|output| String::from_utf8_lossy(&output.stderr).contains(setting))
    }

    /// Whether the version is one that the tag means; a tag without a number means any.
    pub(crate) fn is(&self, tag: &str) -> bool {
        alike(&self.version, tag) == numbers(tag).len()
    }
}

fn others(server: &Path) -> BTreeMap<String, PathBuf> {
    let beside = |name: &str| {
        server.parent().map(|directory| directory.join(name)).filter(|path| path.is_file())
    };
    let tools = TOOLS.into_iter().filter_map(|name| {
        Some((name.to_owned(), beside(name).or_else(|| which::which(name).ok())?))
    });
    tools.chain(CHECKS.map(|name| (name.to_owned(), server.to_owned()))).collect()
}

/// The nearest server. If that lacks settings which came with the version `needed` and which the
/// image has, the oldest one with them.
pub(super) fn choose<'a>(
    all: &'a [Redis],
    tag: &str,
    needed: Option<(u32, u32)>,
) -> Option<&'a Redis> {
    let nearest = nearest(all, tag)?;
    let Some(needed) =
        needed.filter(|needed| is_before(&nearest.version, *needed) && !is_before(tag, *needed))
    else {
        return Some(nearest);
    };
    let later = all.iter().filter(|redis| !is_before(&redis.version, needed));
    Some(later.min_by_key(|redis| numbers(&redis.version)).unwrap_or(nearest))
}

/// The server whose version has most in common with the tag, and of several the newest. A tag that
/// is older than all gets the oldest.
fn nearest<'a>(all: &'a [Redis], tag: &str) -> Option<&'a Redis> {
    let oldest = all
        .iter()
        .min_by_key(|redis| numbers(&redis.version))
        .filter(|oldest| major(tag).is_some_and(|own| Some(own) < major(&oldest.version)));
    // Of equal ones the last is taken, and what stands first in PATH should be.
    oldest.or_else(|| {
        all.iter().rev().max_by_key(|redis| (alike(&redis.version, tag), numbers(&redis.version)))
    })
}

/// How many numbers of a version and a tag are the same from the left.
fn alike(version: &str, tag: &str) -> usize {
    numbers(version).iter().zip(numbers(tag)).take_while(|(one, other)| *one == other).count()
}

/// Whether a version or a tag means a Redis before this one; `6` means the last one that begins so.
pub(super) fn is_before(text: &str, version: (u32, u32)) -> bool {
    match numbers(text)[..] {
        [major] => major < version.0,
        [major, minor, ..] => (major, minor) < version,
        [] => false,
    }
}

/// The first number of a version or a tag.
pub(super) fn major(text: &str) -> Option<u32> {
    numbers(text).first().copied()
}

/// The numbers that a version or a tag begins with: `8.2-alpine3.22` has 8 and 2.
fn numbers(text: &str) -> Vec<u32> {
    let version = text.split(|c: char| !c.is_ascii_digit() && c != '.').next().unwrap_or_default();
    version.split('.').map_while(|number| number.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    fn redis(version: &str) -> Redis {
        Redis {
            server: format!("/opt/{version}/redis-server").into(),
            version: version.into(),
            others: BTreeMap::new(),
        }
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
        assert_eq!(choose(&all, tag, needed).expect("a server").version, version);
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
        let nearest = nearest(&all, tag).expect("there are some");
        assert_eq!((nearest.version.as_str(), nearest.is(tag)), (version, is));
    }
}
