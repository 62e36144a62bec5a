//! The program alone, wherever it was installed, started in a folder that has nothing but a user's
//! manifests.

use crate::executable;
use redis_conformance_testing::Finish as _;
use std::{fs, os::unix::fs::symlink, path::Path, process::Command};

const REDIS: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: redis}\nspec: {containers: [{name: redis, image: redis}]}\n";

/// Holds a small set with the program that `program` starts.
fn verified(program: &mut Command) {
    let folder = tempfile::tempdir().expect("a folder");
    fs::write(folder.path().join("redis.yaml"), REDIS).expect("written");
    program
        .current_dir(folder.path())
        .finish()
        .is(0, &["container killed      LOSES all 300 writes"]);
}

/// Copies the program by another process: a file that this one writes could not be started while
/// another test starts a program, which inherits it open.
fn install(folder: &Path) {
    fs::create_dir_all(folder).expect("a folder");
    let copied = Command::new("cp").arg(executable::PATH).arg(folder).status().expect("cp starts");
    assert!(copied.success());
}

#[test]
fn it_works_behind_a_link_and_below_a_folder_with_spaces() {
    let place = tempfile::tempdir().expect("a folder");
    install(&place.path().join("a folder with spaces"));
    let link = place.path().join("link");
    symlink(place.path().join("a folder with spaces/redis-conformance"), &link).expect("a link");
    verified(Command::new(link).args(["verify", "redis.yaml", "--guarantee", "GEN-1"]));
}

/// Containers have a `/usr/local` of their own. The folder is mounted there for this process alone,
/// so that nothing of it is left.
#[test]
fn it_works_where_administrators_install_programs() {
    let place = tempfile::tempdir().expect("a folder");
    install(place.path());
    let verify = "mount --bind \"$0\" /usr/local/bin && exec /usr/local/bin/redis-conformance verify redis.yaml --guarantee GEN-1";
    verified(
        Command::new("unshare")
            .args(["--mount", "--map-root-user", "sh", "-c", verify])
            .arg(place.path()),
    );
}
