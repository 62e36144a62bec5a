//! Builds stand-ins for the official Redis and Valkey images. They are made from a Redis server of
//! this machine.
//!
//! In a stand-in, the entry point and `redis-server` are this program (see `multicall`), which
//! imitates the image's behaviour and then starts the real server. Empty marker files tell it which
//! version of the image to imitate.

use super::{
    Image, REAL_SENTINEL, REAL_SERVER, REDIS_UID, base_image, entrypoint, grep,
    redis::{RedisServer, is_before, major},
};
use redis_conformance_base::image::ImageRef;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// The gid of `redis` in the two variants of the image.
const ALPINE_GROUP: u32 = 1000;
const DEBIAN_GROUP: u32 = 999;

/// The first process of a container of the Valkey image.
const TINI: &str = "tini";

fn group_of(tag: &str) -> u32 {
    if tag.contains("alpine") { ALPINE_GROUP } else { DEBIAN_GROUP }
}

/// Builds the stand-in for the Redis image with this tag: its entry point, a server without
/// protected mode, and `/data`.
pub(super) fn redis_stand_in(redis: &RedisServer, own_program: &Path, tag: &str) -> Image {
    let is_alpine = tag.contains("alpine");
    let group = group_of(tag);

    let mut image = Image {
        programs: redis_programs(redis, own_program),
        entrypoint: vec![entrypoint::NAME.into()],
        command: vec!["redis-server".into()],
        directory: "/data".into(),
        // The directory with its mode, uid and gid.
        directories: BTreeMap::from([("/data".into(), (0o755, REDIS_UID, group))]),
        ..base_image()
    };
    image.environment.push(("REDIS_VERSION".into(), redis.version.clone()));
    if is_alpine {
        image.programs.insert(grep::NAME.to_owned(), own_program.to_owned());
    }

    let passwd = format!(
        "root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/sbin/nologin\nredis:x:\
         {REDIS_UID}:{group}::/home/redis:/bin/sh\n"
    );
    let groups = format!("root:x:0:root\nnobody:x:65534:\nredis:x:{group}:\n");
    image.add_root_owned_file("/etc/passwd", passwd, 0o644);
    image.add_root_owned_file("/etc/group", groups, 0o644);

    add_version_markers(&mut image, tag, &redis.version);
    image
}

/// Maps the name of each program in the image to the file of this machine that provides it.
fn redis_programs(redis: &RedisServer, own_program: &Path) -> BTreeMap<String, PathBuf> {
    let mut programs = redis.tools.clone();
    for name in [entrypoint::NAME, "redis-server", "redis-sentinel"] {
        programs.insert(name.to_owned(), own_program.to_owned());
    }
    for name in [REAL_SERVER, REAL_SENTINEL] {
        programs.insert(name.to_owned(), redis.server.clone());
    }
    programs
}

/// Adds the marker files that tell the entry point which behaviour of the image's version to
/// imitate.
fn add_version_markers(image: &mut Image, tag: &str, server_version: &str) {
    let major_version = major(tag).or_else(|| major(server_version));
    if major_version.is_some_and(|version| version >= 8) {
        add_marker(image, entrypoint::SINCE_8_MARKER);
    }

    // Old behaviour needs to be imitated only if the server is too new to have it.
    for (version, marker) in
        [((6, 2), entrypoint::BEFORE_6_2_MARKER), ((7, 0), entrypoint::BEFORE_7_MARKER)]
    {
        if is_before(tag, version) && !is_before(server_version, version) {
            add_marker(image, marker);
        }
    }
}

fn add_marker(image: &mut Image, path: &str) {
    image.add_root_owned_file(path, String::new(), 0o644);
}

/// Builds the stand-in for a Valkey image. It is like the Redis image, but also has the programs
/// and the user under Valkey's names.
pub(super) fn valkey_stand_in(
    redis: &RedisServer,
    own_program: &Path,
    reference: &ImageRef,
) -> Image {
    let tag = reference.tag.as_deref().unwrap_or_default();
    let mut image = redis_stand_in(redis, own_program, tag);

    // The client of Valkey 9 has its own variable for the password, so this program wraps a client
    // that differs from the image's in that.
    let is_image_before_9 = is_before(tag, (9, 0));
    let is_client_before_9 = !redis.is_fork() || is_before(&redis.version, (9, 0));
    if is_image_before_9 {
        add_marker(&mut image, entrypoint::BEFORE_VALKEY_9_MARKER);
    }
    if is_image_before_9 != is_client_before_9
        && let Some(real_cli) = image.programs.get("redis-cli").cloned()
    {
        image.programs.insert(entrypoint::REAL_CLI.to_owned(), real_cli);
        image.programs.insert("redis-cli".to_owned(), own_program.to_owned());
    }

    add_valkey_program_names(&mut image);
    add_valkey_user(&mut image);
    image.command = vec!["valkey-server".into()];

    if reference.has_open_data_directory() {
        for directory in ["/data", "/run/valkey"] {
            image.directories.insert(directory.into(), (0o1777, REDIS_UID, group_of(tag)));
        }
    }
    if reference.starts_with_tini()
        && let Ok(tini) = which::which(TINI)
    {
        image.programs.insert(TINI.to_owned(), tini);
        image.entrypoint = [TINI, "--", entrypoint::NAME].map(str::to_owned).into();
    }

    // Valkey's entry point still drops root the old way, and its tags are not Redis versions.
    image.files.remove(Path::new(entrypoint::SINCE_8_MARKER));
    image.files.remove(Path::new(entrypoint::BEFORE_6_2_MARKER));
    add_marker(&mut image, entrypoint::VALKEY_MARKER);
    image
}

/// Makes each `redis-*` program available as `valkey-*` too.
fn add_valkey_program_names(image: &mut Image) {
    let mut aliases = Vec::new();
    for (name, path) in &image.programs {
        if let Some(suffix) = name.strip_prefix("redis-") {
            aliases.push((format!("valkey-{suffix}"), path.clone()));
        }
    }
    image.programs.extend(aliases);
}

/// Adds the user and the group `valkey`, with the same ids as `redis`.
fn add_valkey_user(image: &mut Image) {
    for file in ["/etc/passwd", "/etc/group"] {
        let Some((content, ..)) = image.files.get_mut(Path::new(file)) else { continue };
        let valkey_lines: String = String::from_utf8_lossy(content)
            .lines()
            .filter(|line| line.starts_with("redis:"))
            .map(|line| line.replacen("redis", "valkey", 1) + "\n")
            .collect();
        content.extend(valkey_lines.into_bytes());
    }
}
