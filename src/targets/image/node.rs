//! The image of a machine for runs in Docker: this program with all the programs of this machine
//! that a run starts.

use super::{Image, base, haproxy, postgres::postgres, redis::Redis};
use crate::targets::image_store::machine_certificates;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// The image's name; its tag is this program's version.
pub const NODE_IMAGE: &str = "redis-conformance-node";

/// What a run starts beside Redis and PostgreSQL, where this machine has it.
pub(crate) const PROGRAMS: [&str; 9] = [
    "bash",
    "helm",
    "kubectl",
    "kustomize",
    "nft",
    "nsenter",
    "openssl",
    "prometheus-redis-exporter",
    "promtool",
];

/// `openssl` makes no certificate without its configuration. That of this machine may include files
/// that lie elsewhere.
const OPENSSL: (&str, &str) = (
    "/usr/lib/ssl/openssl.cnf",
    "[req]
distinguished_name = subject
x509_extensions = authority
[subject]
[authority]
subjectKeyIdentifier = hash
authorityKeyIdentifier = keyid:always,issuer
basicConstraints = critical, CA:true
",
);

/// Where TLS libraries look for CA certificates. The container pulls an image itself if the
/// manifests do not name it.
const CERTIFICATES: &str = "/etc/ssl/certs/ca-certificates.crt";

/// The image: each Redis lies where it lies here, as runs look for it there.
pub(super) fn node(own: &Path, servers: &[Redis]) -> Image {
    let found = PROGRAMS
        .into_iter()
        .filter_map(|name| Some((format!("/usr/bin/{name}"), which::which(name).ok()?)));
    let redis = servers.iter().flat_map(|redis| redis.others.values().chain([&redis.server]));
    let mut programs: BTreeMap<String, PathBuf> =
        redis.map(|path| (path.display().to_string(), path.clone())).chain(found).collect();
    programs.insert("/usr/bin/redis-conformance".into(), own.to_owned());
    programs.extend(haproxy::program().map(|path| ("/usr/bin/haproxy".to_owned(), path)));
    let mut image = Image {
        programs,
        entrypoint: vec!["redis-conformance".into()],
        directory: "/work".into(),
        ..base()
    };
    // Without it, promises about tenants are not proven in the container either.
    if let Ok(postgres) = postgres("postgres") {
        image.programs.extend(postgres.programs);
        image.opened = postgres.opened;
        image.files = postgres.files;
    }
    image.files.insert(OPENSSL.0.into(), (OPENSSL.1.into(), 0o644, 0, 0));
    image.files.insert(CERTIFICATES.into(), (machine_certificates().into_bytes(), 0o644, 0, 0));
    image
}
