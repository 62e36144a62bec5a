//! An image that is laid out like the official Redis image, made of the programs of this machine.

use redis_conformance_images::{Image, archive};
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::{fs::File, io::Read as _};

const PROGRAMS: &str =
    "cat chown cut grep head id redis-cli redis-server setpriv sha1sum sleep timeout";

/// The official server is built without protected mode; this machine's gets the option.
const ENTRYPOINT: &str = r#"#!/bin/sh
set -e
[ "$1" = redis-server ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
  chown -R redis .
  exec setpriv --reuid redis --regid redis --clear-groups "$0" "$@"
fi
[ "$(id -u)" = 999 ]
exec "$@" --protected-mode no
"#;

/// The image's configuration and its only layer.
pub(crate) fn redis() -> (Value, Vec<u8>) {
    let found = |name: &str| which::which(name).unwrap_or_else(|error| panic!("{name}: {error}"));
    let files = [
        ("/usr/local/bin/docker-entrypoint.sh", ENTRYPOINT, 0o755),
        ("/etc/passwd", "root:x:0:0::/root:/bin/sh\nredis:x:999:999::/data:/bin/sh\n", 0o644),
        ("/etc/group", "root:x:0:\nredis:x:999:\n", 0o644),
    ];
    let image = Image {
        programs: PROGRAMS
            .split(' ')
            .map(|name| (name.to_owned(), found(name)))
            .chain([("/bin/sh".to_owned(), found("sh"))])
            .collect(),
        files: files.map(|(path, text, mode)| (path.into(), (text.into(), mode, 0, 0))).into(),
        directories: [("/data".into(), (0o755, 999, 999))].into(),
        ..Image::default()
    };
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("image.tar");
    archive::write(&image, "redis", None, &file).expect("an archive");
    let (mut archive, mut layer) =
        (tar::Archive::new(File::open(file).expect("the archive")), Vec::new());
    // The layer is the first file.
    let mut entries = archive.entries().expect("entries").map(|entry| entry.expect("an entry"));
    entries.find(|entry| entry.size() > 0).expect("a layer").read_to_end(&mut layer).expect("read");
    let rootfs = json!({ "type": "layers", "diff_ids": [format!("sha256:{}", hex::encode(Sha256::digest(&layer)))] });
    let config = json!({ "rootfs": rootfs, "config": {
        "Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["redis-server"], "Env": ["PATH=/usr/local/bin:/bin"],
        "WorkingDir": "/data", "Volumes": { "/data": {} },
    }});
    (config, layer)
}
