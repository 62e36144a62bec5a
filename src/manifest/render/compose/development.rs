//! Decides whether a Redis of a Compose project is only for development or tests.

use crate::{
    base::root::Root,
    manifest::{
        ManifestSet, Object,
        object::{
            files,
            json::{list, map, text},
        },
        words,
    },
};
use serde_json::Value;
use std::path::{Path, PathBuf};

/// Keys in `Object::places`. No field of the Deployment stands for them.
const NAMED: &str = "/development";
const DEBUGGED: &str = "/debugged";
const LIKELY: &str = "/likely-development";
const UNATTENDED: &str = "/unattended";

const DEVELOPMENT: [&str; 12] = [
    "dev",
    "devel",
    "develop",
    "development",
    "devcontainer",
    "devenv",
    "debug",
    "test",
    "tests",
    "testing",
    "e2e",
    "ci",
];
const PRODUCTION: [&str; 4] = ["prod", "production", "staging", "live"];
/// Words that may stand beside one of [`DEVELOPMENT`] in the name of a folder.
const NEUTRAL: [&str; 14] = [
    "example",
    "docker",
    "compose",
    "env",
    "environment",
    "local",
    "integration",
    "unit",
    "tools",
    "redis",
    "postgres",
    "mysql",
    "mariadb",
    "sqlite",
];

/// What shows that a Redis is for development or tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Development {
    /// The name of its file, folder or profile.
    Named,
    /// A service has an option for developers, nothing restarts, and Redis has no volume.
    Debugged,
    /// The project builds an application and restarts nothing, and Redis is published and not set
    /// up to keep data.
    Likely,
    /// The name of its overlay or values file. Such a cluster is still shared, so only its data
    /// does not matter.
    Overlay,
}

impl Development {
    /// Whether it still holds if the user states the use, or if the user or a client's setting
    /// names it.
    pub(crate) fn outweighs(self, is_stated: bool, is_written: bool) -> bool {
        match self {
            Self::Named => true,
            Self::Debugged | Self::Overlay => !is_stated,
            Self::Likely => !is_written,
        }
    }
}

impl Object {
    pub(crate) fn development(&self) -> Option<Development> {
        let marks = [
            (NAMED, Development::Named),
            (DEBUGGED, Development::Debugged),
            (LIKELY, Development::Likely),
        ];
        marks
            .into_iter()
            .find_map(|(key, development)| self.places.contains_key(key).then_some(development))
    }

    /// Whether its Compose project is meant to keep running: it is named for production, or
    /// restarts a service after a reboot.
    pub(crate) fn runs_unattended(&self) -> bool {
        self.places.contains_key(UNATTENDED)
    }
}

/// Marks the services of the project that these files make.
pub(super) fn mark(set: &mut ManifestSet, files: &[PathBuf], services: &Value, root: &Root) {
    let paths: Vec<PathBuf> = files.iter().map(|file| within_repository(file, root)).collect();
    let is_for_production = paths.iter().any(|path| has_word(&path.to_string_lossy(), &PRODUCTION));
    let is_named = paths.iter().any(|path| is_named_for_development(path));
    let (all, has) = (map(services, ""), |service: &Value, fields: &[&str]| {
        fields.iter().any(|field| !service[field].is_null())
    });
    let restarts = all
        .values()
        .any(|service| matches!(text(service, "/restart"), "always" | "unless-stopped"));
    let is_started_by_hand =
        !is_for_production && !all.values().any(|one| has(one, &["restart", "deploy"]));
    let (builds, is_debugged) =
        (all.values().any(|one| has(one, &["build"])), all.values().any(has_option_for_developers));
    for object in set.objects.iter_mut().filter(|object| object.kind() == "Deployment") {
        let service = &services[object.service_name()];
        let profiles = list(service, "/profiles");
        let has_profile = !profiles.is_empty()
            && profiles.iter().all(|profile| is_only_development(text(profile, "")));
        let is_bare = list(service, "/volumes").is_empty()
            && !has(service, &["command", "entrypoint", "build"]);
        let marks = [
            (NAMED, !is_for_production && (is_named || has_profile)),
            (DEBUGGED, is_started_by_hand && is_debugged && list(service, "/volumes").is_empty()),
            (
                LIKELY,
                is_started_by_hand && builds && is_bare && !list(service, "/ports").is_empty(),
            ),
            (UNATTENDED, is_for_production || restarts),
        ];
        let place = object.place.clone();
        object.places.extend(
            marks
                .into_iter()
                .filter(|(_, holds)| *holds)
                .map(|(key, _)| (key.to_owned(), place.clone())),
        );
    }
}

/// Whether the folder or values file of an overlay is named for development.
pub(crate) fn is_for_development(path: &Path, root: &Root) -> bool {
    let path = within_repository(path, root);
    // The name of a folder is judged more strictly than that of a file.
    let file = if path.extension().is_some() { path } else { path.join("_") };
    !has_word(&file.to_string_lossy(), &PRODUCTION) && is_named_for_development(&file)
}

/// Whether its command reloads changed code, or lets every client send `DEBUG` to Redis.
fn has_option_for_developers(service: &Value) -> bool {
    let command = &service["command"];
    let words: Vec<&str> = list(command, "")
        .iter()
        .chain([command])
        .filter_map(Value::as_str)
        .flat_map(str::split_whitespace)
        .collect();
    words.iter().any(|word| ["--reload", "nodemon"].contains(word))
        || words.windows(2).any(|pair| pair == ["--enable-debug-command", "yes"])
}

/// The path below the root of its repository, or else below the current folder. Folders above those
/// say nothing: `~/dev/shop`.
fn within_repository(file: &Path, root: &Root) -> PathBuf {
    let here = root.folder().unwrap_or_default();
    let path = files::normal(&here.join(file));
    let top = path.ancestors().skip(1).find(|folder| folder.join(".git").exists()).unwrap_or(&here);
    path.strip_prefix(top)
        .map_or_else(|_| file.file_name().unwrap_or_default().into(), Path::to_path_buf)
}

fn has_word(name: &str, list: &[&str]) -> bool {
    words(name).iter().any(|word| list.contains(&word.as_str()))
}

/// `integration-tests` is such a name, and `speed-test` is that of an application.
fn is_only_development(name: &str) -> bool {
    has_word(name, &DEVELOPMENT)
        && words(name)
            .iter()
            .all(|word| DEVELOPMENT.contains(&word.as_str()) || NEUTRAL.contains(&word.as_str()))
}

fn is_named_for_development(path: &Path) -> bool {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let mut folders = path.parent().into_iter().flatten().map(|folder| folder.to_string_lossy());
    has_word(&stem, &DEVELOPMENT)
        || words(&stem).last().is_some_and(|word| word == "local")
        || folders.any(|folder| is_only_development(&folder))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("compose.dev.yaml", true)]
    #[case("docker/docker-compose-test-postgres.yml", true)]
    #[case("docker-compose.local.yml", true)]
    #[case(".devcontainer/compose.yaml", true)]
    #[case("server/integration-tests/db/compose.yaml", true)]
    #[case("dev-postgres/compose.yaml", true)]
    #[case("compose.yaml", false)]
    #[case("compose.devices.yaml", false)]
    #[case("compose.latest.yaml", false)]
    #[case("compose.local-storage.yaml", false)]
    #[case("speed-test/compose.yaml", false)]
    #[case("docker/compose.yaml", false)]
    #[case("examples/compose.yaml", false)]
    fn a_whole_word_names_a_file_for_development(#[case] path: &str, #[case] expected: bool) {
        assert_eq!(is_named_for_development(Path::new(path)), expected);
    }
}
