//! Finds the entries of the config file's `images` that map an image to a Redis.

use super::Programs;
use redis_conformance_base::root::{BaseFolder, Under as _};
use redis_conformance_manifest::roles::server_commands;
use std::{
    collections::BTreeMap,
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
    sync::Arc,
};

/// How much of a program is read. A script that starts a server is far shorter.
const MAX_SCRIPT_BYTES: u64 = 64 << 10;

/// Returns the patterns whose program is a server, or a shell script that starts one.
pub fn redis_patterns(images: &BTreeMap<String, PathBuf>, root: &BaseFolder) -> Arc<[String]> {
    images
        .iter()
        .filter(|(_, program)| Programs::is_server(program) || starts_server(&program.under(root)))
        .map(|(pattern, _)| pattern.clone())
        .collect()
}

/// A program that cannot be read is reported when its container starts.
fn starts_server(program: &Path) -> bool {
    let mut script = String::new();
    let is_text = program.is_file()
        && File::open(program)
            .and_then(|file| file.take(MAX_SCRIPT_BYTES).read_to_string(&mut script))
            .is_ok();
    let first_line = script.lines().next().unwrap_or_default();
    let is_for_shell = first_line.starts_with("#!")
        && first_line.split([' ', '/']).any(|word| ["sh", "bash"].contains(&word));
    is_text && is_for_shell && !server_commands(&script).is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("valkey-server", "", true)]
    #[case("bundle", "#!/bin/sh\ncd /data\nexec redis-server \"$@\"\n", true)]
    #[case("shop", "#!/bin/sh\nexec redis-cli -h redis-server ping\n", false)]
    #[case("shop.py", "#!/usr/bin/python3\nredis-server\n", false)]
    fn a_program_is_a_redis_if_it_starts_one(
        #[case] name: &str,
        #[case] content: &str,
        #[case] is_redis: bool,
    ) {
        let folder = tempfile::tempdir().expect("a folder");
        let program = folder.path().join(name);
        std::fs::write(&program, content).expect("written");

        let images = BTreeMap::from([("depot/*".to_owned(), program)]);
        assert_eq!(redis_patterns(&images, BaseFolder::CURRENT).len(), usize::from(is_redis));
    }
}
