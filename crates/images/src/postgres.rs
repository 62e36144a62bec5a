//! Builds a stand-in for the official PostgreSQL image. It is made from this machine's PostgreSQL.
//!
//! Scenarios start it for applications that need a database.

use super::{Image, PATH, base_image, image_unavailable};
use redis_conformance_target::Unsupported;
use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
};

/// Debian and Ubuntu install each major version in a subfolder of this folder.
const INSTALL_ROOT: &str = "/usr/lib/postgresql";
/// The programs that create and serve a database.
const SERVER_PROGRAMS: [&str; 2] = ["initdb", "postgres"];
/// The programs that the entry point and health checks call.
const CLIENT_PROGRAMS: [&str; 3] = ["pg_ctl", "pg_isready", "psql"];
/// The modules that every new database loads.
const MODULES: [&str; 2] = ["plpgsql.so", "dict_snowball.so"];
/// The entry point uses this program to drop root privileges.
const SETPRIV: &str = "/usr/bin/setpriv";

const ENTRYPOINT: &str = "/usr/local/bin/postgres-entrypoint";
const DATA_DIRECTORY: &str = "/var/lib/postgresql/data";

/// The uid and gid of `postgres` in the two variants of the image.
const ALPINE_USER: u32 = 70;
const DEBIAN_USER: u32 = 999;

/// Builds the stand-in from the newest installed version.
///
/// # Errors
/// If PostgreSQL is not installed. The error says how to install it.
pub(super) fn build_stand_in(image: &str) -> Result<Image, Unsupported> {
    let Some(installation) = newest_installation() else {
        let reason = format!(
            "there is no PostgreSQL in {INSTALL_ROOT} (Debian, Ubuntu: apt-get install postgresql)"
        );
        return Err(image_unavailable(image, reason));
    };

    let bin = installation.join("bin");
    let user = if image.contains("alpine") { ALPINE_USER } else { DEBIAN_USER };
    let mut stand_in = Image {
        programs: programs_in(&bin),
        opened: runtime_files(&installation),
        // Each directory with its mode, uid and gid.
        directories: BTreeMap::from([
            (DATA_DIRECTORY.into(), (0o777, user, user)),
            ("/run/postgresql".into(), (0o777, user, user)),
        ]),
        environment: vec![
            ("PATH".into(), format!("{}:{PATH}", bin.display())),
            ("PGDATA".into(), DATA_DIRECTORY.into()),
        ],
        entrypoint: vec![ENTRYPOINT.into()],
        command: vec!["postgres".into()],
        ..base_image()
    };

    // `initdb` looks up the name of the user that starts it.
    let passwd = format!(
        "root:x:0:0:root:/root:/bin/sh\npostgres:x:{user}:{user}::/var/lib/postgresql:/bin/sh\n"
    );
    stand_in.add_root_owned_file("/etc/passwd", passwd, 0o644);

    let script = include_bytes!("postgres-entrypoint.sh").to_vec();
    stand_in.add_root_owned_file(ENTRYPOINT, script, 0o755);
    Ok(stand_in)
}

/// Returns the folder of the newest version that includes the server.
fn newest_installation() -> Option<PathBuf> {
    let entries = fs::read_dir(INSTALL_ROOT).ok()?;
    entries
        .flatten()
        .map(|entry| entry.path())
        .filter(|folder| has_server(folder))
        .max_by_key(|folder| major_version(folder))
}

fn has_server(installation: &Path) -> bool {
    SERVER_PROGRAMS.iter().all(|program| installation.join("bin").join(program).is_file())
}

fn major_version(installation: &Path) -> Option<u32> {
    installation.file_name()?.to_str()?.parse().ok()
}

/// Returns the programs of the image. They keep the paths that they have on this machine, because
/// they look for their modules relative to their own folder.
fn programs_in(bin: &Path) -> BTreeMap<String, PathBuf> {
    let names = SERVER_PROGRAMS.into_iter().chain(CLIENT_PROGRAMS);
    let mut paths: Vec<PathBuf> = names.map(|name| bin.join(name)).collect();
    paths.push(SETPRIV.into());

    paths
        .into_iter()
        .filter(|path| path.is_file())
        .map(|path| (path.display().to_string(), path))
        .collect()
}

/// Returns the modules and the folder of shared data, which the programs open by path.
fn runtime_files(installation: &Path) -> Vec<PathBuf> {
    let mut files: Vec<PathBuf> =
        MODULES.iter().map(|module| installation.join("lib").join(module)).collect();
    if let Some(version) = installation.file_name() {
        files.push(Path::new("/usr/share/postgresql").join(version));
    }
    files
}
