//! PostgreSQL, which scenarios start for servers that need a database: this machine's own in the
//! place of the official image.

use super::{Image, PATH, base, lacking, reference::repository};
use crate::{manifest::ImageRef, targets::Unsupported};
use std::{fs, path::PathBuf};

/// Where Debian and Ubuntu keep each major version.
const VERSIONS: &str = "/usr/lib/postgresql";
/// What a database is made and served by.
const PROGRAMS: [&str; 2] = ["initdb", "postgres"];
/// Loaded by every new database.
const MODULES: [&str; 2] = ["plpgsql.so", "dict_snowball.so"];

/// What the entry point and health checks call.
const CLIENTS: [&str; 3] = ["pg_ctl", "pg_isready", "psql"];
/// With this the entry point gives up root.
const SETPRIV: &str = "/usr/bin/setpriv";
const ENTRYPOINT: &str = "/usr/local/bin/postgres-entrypoint";
const DATA: &str = "/var/lib/postgresql/data";

/// Whether it is the official image, by whatever registry.
pub(super) fn is_postgres(image: &ImageRef) -> bool {
    repository(image) == "postgres"
}

/// The programs of the newest version, with what they open beside them.
///
/// # Errors
/// Unsupported, with the remedy, where there is none.
pub(super) fn postgres(image: &str) -> Result<Image, Unsupported> {
    let mut versions: Vec<PathBuf> =
        fs::read_dir(VERSIONS).into_iter().flatten().flatten().map(|entry| entry.path()).collect();
    versions
        .retain(|folder| PROGRAMS.iter().all(|program| folder.join("bin").join(program).is_file()));
    let number = |folder: &PathBuf| folder.file_name()?.to_str()?.parse::<u32>().ok();
    let Some(newest) = versions.into_iter().max_by_key(number) else {
        return Err(lacking(
            image,
            format!(
                "there is no PostgreSQL in {VERSIONS} (Debian, Ubuntu: apt-get install postgresql)"
            ),
        ));
    };
    // Where they are: they look for their modules beside the folder that they lie in.
    let bin = newest.join("bin");
    let programs = PROGRAMS
        .into_iter()
        .chain(CLIENTS)
        .map(|program| bin.join(program))
        .chain([SETPRIV.into()]);
    let programs = programs
        .filter(|path| path.is_file())
        .map(|path| (path.display().to_string(), path))
        .collect();
    let environment =
        vec![("PATH".into(), format!("{}:{PATH}", bin.display())), ("PGDATA".into(), DATA.into())];
    let mut opened: Vec<PathBuf> = MODULES.map(|module| newest.join("lib").join(module)).into();
    opened.extend(
        newest.file_name().map(|version| PathBuf::from("/usr/share/postgresql").join(version)),
    );

    // `initdb` wants to know who starts it.
    let user = if image.contains("alpine") { 70 } else { 999 };
    let users = format!(
        "root:x:0:0:root:/root:/bin/sh\npostgres:x:{user}:{user}::/var/lib/postgresql:/bin/sh\n"
    );
    let script = include_bytes!("postgres-entrypoint.sh").to_vec();
    let files = [
        ("/etc/passwd".into(), (users.into_bytes(), 0o644, 0, 0)),
        (ENTRYPOINT.into(), (script, 0o755, 0, 0)),
    ]
    .into();
    let directories =
        [(DATA.into(), (0o777, user, user)), ("/run/postgresql".into(), (0o777, user, user))]
            .into();

    let entrypoint = vec![ENTRYPOINT.into()];
    Ok(Image {
        programs,
        opened,
        files,
        directories,
        environment,
        entrypoint,
        command: vec!["postgres".into()],
        ..base()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("postgres:15-alpine", true)]
    #[case("docker.io/library/postgres", true)]
    #[case("bitnami/postgresql:15", false)]
    fn it_is_known_by_its_repository(#[case] image: &str, #[case] expected: bool) {
        assert_eq!(is_postgres(&ImageRef::parse(image)), expected);
    }
}
