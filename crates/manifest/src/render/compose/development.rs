//! Decides whether a Redis of a Compose project is only for development or tests.
//!
//! The signs are the names of files, folders and profiles, and the way the services are set up.

use super::{service_mut, service_name};
use crate::{
    ManifestSet,
    object::{
        files,
        json::{list, map, text},
    },
    words,
};
use redis_conformance_base::root::BaseFolder;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::path::{Path, PathBuf};

const DEVELOPMENT_WORDS: [&str; 12] = [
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
const PRODUCTION_WORDS: [&str; 4] = ["prod", "production", "staging", "live"];
/// Words that may stand beside one of [`DEVELOPMENT_WORDS`] in the name of a folder.
const NEUTRAL_WORDS: [&str; 14] = [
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

/// The sign that a Redis is for development or tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Development {
    /// The name of its file, folder or profile, such as `compose.dev.yaml`.
    Named,
    /// A service has an option for developers, such as `--reload`. Also, no service has a restart
    /// policy, and Redis has no volume.
    Debugged,
    /// The project builds an application, and no service has a restart policy. Redis publishes a
    /// port, and has neither a volume nor a command of its own.
    Likely,
    /// The name of its kustomize overlay or Helm values file, such as `overlays/dev`. Its data does
    /// not matter, but its security does, because such a cluster is still shared.
    Overlay,
}

impl Development {
    /// Whether this sign of development still counts, although the Redis is known to be used as a
    /// cache, a queue or a store. The weaker the sign, the less is needed to override it.
    ///
    /// `is_stated_by_user` means that the user states the use. `is_named_by_user_or_client` also
    /// holds if only a client's setting names it.
    pub fn outweighs(self, is_stated_by_user: bool, is_named_by_user_or_client: bool) -> bool {
        match self {
            Self::Named => true,
            Self::Debugged | Self::Overlay => !is_stated_by_user,
            Self::Likely => !is_named_by_user_or_client,
        }
    }
}

/// Records on each Deployment of a Compose project whether it is for development, and whether it
/// runs unattended.
pub(super) fn mark(set: &mut ManifestSet, files: &[PathBuf], services: &Value, root: &BaseFolder) {
    let project = ProjectSigns::new(files, services, root);
    for object in set.objects.iter_mut().filter(|object| object.kind() == "Deployment") {
        let definition = &services[service_name(object)];
        let service = service_mut(object);
        service.development = project.strongest_sign(definition);
        service.runs_unattended = project.is_named_for_production || project.survives_reboot;
    }
}

/// The signs of development or production that apply to a whole project.
struct ProjectSigns {
    is_named_for_production: bool,
    is_named_for_development: bool,
    /// Some service restarts after a reboot.
    survives_reboot: bool,
    /// It is not named for production, and no service has `restart` or `deploy`.
    is_started_by_hand: bool,
    /// Some service has `build`.
    builds_image: bool,
    /// Some service has an option for developers.
    is_debugged: bool,
}

impl ProjectSigns {
    fn new(files: &[PathBuf], services: &Value, root: &BaseFolder) -> Self {
        let paths: Vec<PathBuf> = files.iter().map(|file| within_repository(file, root)).collect();
        let is_named_for_production =
            paths.iter().any(|path| has_word(&path.to_string_lossy(), &PRODUCTION_WORDS));

        let services = map(services, "");
        let is_managed =
            services.values().any(|service| has_any_field(service, &["restart", "deploy"]));
        Self {
            is_named_for_production,
            is_named_for_development: paths.iter().any(|path| is_named_for_development(path)),
            survives_reboot: services
                .values()
                .any(|service| matches!(text(service, "/restart"), "always" | "unless-stopped")),
            is_started_by_hand: !is_named_for_production && !is_managed,
            builds_image: services.values().any(|service| has_any_field(service, &["build"])),
            is_debugged: services.values().any(has_option_for_developers),
        }
    }

    /// Returns the strongest sign that a service is for development, if there is one.
    fn strongest_sign(&self, service: &Value) -> Option<Development> {
        let is_named = self.is_named_for_development || has_only_development_profiles(service);
        let has_volumes = !list(service, "/volumes").is_empty();
        let is_customized = has_any_field(service, &["command", "entrypoint", "build"]);
        let is_published = !list(service, "/ports").is_empty();
        let is_disposable = self.is_started_by_hand && !has_volumes;

        let is_published_stock_image = is_published && !is_customized;
        if is_named && !self.is_named_for_production {
            Some(Development::Named)
        } else if is_disposable && self.is_debugged {
            Some(Development::Debugged)
        } else if is_disposable && self.builds_image && is_published_stock_image {
            Some(Development::Likely)
        } else {
            None
        }
    }
}

fn has_any_field(service: &Value, fields: &[&str]) -> bool {
    fields.iter().any(|field| !service[field].is_null())
}

fn has_only_development_profiles(service: &Value) -> bool {
    let profiles = list(service, "/profiles");
    !profiles.is_empty() && profiles.iter().all(|profile| is_only_development(text(profile, "")))
}

/// Whether the folder or values file of an overlay is named for development.
pub fn is_for_development(path: &Path, root: &BaseFolder) -> bool {
    let path = within_repository(path, root);
    // `is_named_for_development` takes the last part of a path for a file name, in which any
    // development word counts. A folder such as `speed-test` must not count, so it gets a dummy
    // file name and is judged as a folder.
    let file = if path.extension().is_some() { path } else { path.join("_") };
    !has_word(&file.to_string_lossy(), &PRODUCTION_WORDS) && is_named_for_development(&file)
}

/// Whether a service's command reloads changed code, or lets every client send `DEBUG` to Redis.
fn has_option_for_developers(service: &Value) -> bool {
    // The command is either a list or one string. `list` gives the items of a list, and `chain`
    // adds the command itself in case it is a string.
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

/// Returns the path of a file below the root of its repository, or else below the current folder.
/// The folders above those, as in `~/dev/shop`, say nothing about the project.
fn within_repository(file: &Path, root: &BaseFolder) -> PathBuf {
    let current_folder = root.folder().unwrap_or_default();
    let path = files::normalize_path(&current_folder.join(file));
    let repository = path.ancestors().skip(1).find(|folder| folder.join(".git").exists());
    match path.strip_prefix(repository.unwrap_or(&current_folder)) {
        Ok(relative_path) => relative_path.to_path_buf(),
        Err(_) => file.file_name().unwrap_or_default().into(),
    }
}

fn has_word(name: &str, wanted: &[&str]) -> bool {
    words(name).iter().any(|word| wanted.contains(&word.as_str()))
}

/// Whether a name has a development word, and otherwise only neutral words. `integration-tests` is
/// such a name, but `speed-test` is the name of an application.
fn is_only_development(name: &str) -> bool {
    let is_allowed =
        |word: &str| DEVELOPMENT_WORDS.contains(&word) || NEUTRAL_WORDS.contains(&word);
    has_word(name, &DEVELOPMENT_WORDS) && words(name).iter().all(|word| is_allowed(word.as_str()))
}

/// Whether a file, or a folder above it, is named for development.
fn is_named_for_development(path: &Path) -> bool {
    let stem = path.file_stem().unwrap_or_default().to_string_lossy();
    let ends_with_local = words(&stem).last().is_some_and(|word| word == "local");
    if has_word(&stem, &DEVELOPMENT_WORDS) || ends_with_local {
        return true;
    }

    let Some(folders) = path.parent() else { return false };
    folders.iter().any(|folder| is_only_development(&folder.to_string_lossy()))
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
