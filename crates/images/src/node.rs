//! Builds the *node image*, in which `--target docker` runs the scenarios. It contains this program
//! and every program of this machine that a run may start.

use super::{Image, base_image, haproxy, postgres, redis::RedisServer};
use redis_conformance_registry::machine_certificates;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// The name of the image for runs in Docker. Its tag is this program's version.
pub const NODE_IMAGE: &str = "redis-conformance-node";

/// The programs that a run starts besides Redis and PostgreSQL. The image gets those that are
/// installed on this machine.
pub const NODE_PROGRAMS: [&str; 10] = [
    "bash",
    "helm",
    "kubectl",
    "kustomize",
    "nft",
    "nsenter",
    "openssl",
    "prometheus-redis-exporter",
    "promtool",
    "tini",
];

const OPENSSL_CONFIG_PATH: &str = "/usr/lib/ssl/openssl.cnf";

/// A minimal configuration, without which `openssl` cannot create a certificate. This machine's own
/// is not copied, because it may include other files.
const OPENSSL_CONFIG: &str = "[req]
distinguished_name = subject
x509_extensions = authority
[subject]
[authority]
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid:always,issuer
basicConstraints = critical, CA:true
";

/// Where TLS libraries look for CA certificates. The container needs them because it pulls an image
/// itself if the manifests do not name it.
const CERTIFICATES_PATH: &str = "/etc/ssl/certs/ca-certificates.crt";

/// Builds the image from this program and the given Redis servers.
pub(super) fn build_node_image(own_program: &Path, servers: &[RedisServer]) -> Image {
    let mut image = Image {
        programs: collect_programs(own_program, servers),
        entrypoint: vec!["redis-conformance".into()],
        directory: "/work".into(),
        ..base_image()
    };

    // The built-in scenarios about tenants need PostgreSQL. If this machine lacks it, they cannot
    // be tested in the container either.
    if let Ok(database) = postgres::build_stand_in("postgres") {
        image.programs.extend(database.programs);
        // The modules and shared data that PostgreSQL opens by path.
        image.opened = database.opened;
        image.files = database.files;
    }

    image.add_root_owned_file(OPENSSL_CONFIG_PATH, OPENSSL_CONFIG, 0o644);
    image.add_root_owned_file(CERTIFICATES_PATH, machine_certificates(), 0o644);
    image
}

/// Returns a map from each program's path in the image to its path on this machine.
fn collect_programs(own_program: &Path, servers: &[RedisServer]) -> BTreeMap<String, PathBuf> {
    let mut programs = BTreeMap::new();

    // Each Redis keeps the path that it has on this machine, because a run looks for it there.
    for redis in servers {
        for path in redis.tools.values().chain([&redis.server]) {
            programs.insert(path.display().to_string(), path.clone());
        }
    }

    for name in NODE_PROGRAMS {
        if let Ok(path) = which::which(name) {
            programs.insert(format!("/usr/bin/{name}"), path);
        }
    }

    programs.insert("/usr/bin/redis-conformance".to_owned(), own_program.to_owned());
    if let Some(path) = haproxy::find_program() {
        programs.insert("/usr/bin/haproxy".to_owned(), path);
    }
    programs
}
