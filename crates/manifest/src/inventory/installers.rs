//! Finds the commands in scripts, CI jobs and instructions that install a Redis for which the
//! repository has no manifests. Such a command explains a host name that no manifest defines.

use super::is_in_excluded_folder;
use crate::{
    Place,
    object::files,
    redis::roles::{ScriptCommand, commands_of},
};
use redis_conformance_base::{products::mentions_redis, root::BaseFolder};
use std::{
    ffi::OsStr,
    fs::Metadata,
    path::{Path, PathBuf},
};

/// The extensions of files with commands. A Makefile has none.
const EXTENSIONS: [&str; 8] = ["", "bash", "md", "mk", "ps1", "sh", "yaml", "yml"];
/// The options of `helm install` that take no value.
const SWITCHES: [&str; 11] = [
    "-i",
    "--atomic",
    "--cleanup-on-fail",
    "--create-namespace",
    "--debug",
    "--dependency-update",
    "--force",
    "--install",
    "--reset-values",
    "--reuse-values",
    "--wait",
];
/// A larger file is assumed not to be a script.
const MAX_BYTES: u64 = 256 * 1024;

/// A call of `helm` or `kubectl` that installs a Redis.
pub struct Installer {
    pub place: Place,
    /// The name of the release or of the Service.
    name: String,
}

impl Installer {
    /// Whether the command may create a Service with the name `host`. A chart begins the names of
    /// its Services with that of the release. If the installed name contains a variable, only the
    /// part before the variable is compared.
    pub fn may_serve(&self, host: &str) -> bool {
        match self.name.split_once(['$', '{']) {
            Some((prefix, _)) => host.starts_with(prefix),
            None => host == self.name || host.starts_with(&format!("{}-", self.name)),
        }
    }
}

/// Finds the installers in all files below these folders, sorted by location. Files and folders
/// that cannot be read are skipped.
pub fn find_below(paths: &[PathBuf]) -> Vec<Installer> {
    let mut installers = Vec::new();
    let mut folders = paths.to_vec();
    while let Some(folder) = folders.pop() {
        let Ok(entries) = folder.read_dir() else { continue };
        for entry in entries.flatten() {
            let Ok(metadata) = entry.metadata() else { continue };
            let path = entry.path();

            if metadata.is_dir() && is_searched_folder(&entry.file_name()) {
                folders.push(path);
            } else if may_have_commands(&path, &metadata)
                && let Ok(text) = files::read_searchable(&path, BaseFolder::CURRENT)
            {
                installers.extend(in_text(&text, &files::normalize_path(&path)));
            }
        }
    }

    installers.sort_by(|left, right| left.place.cmp(&right.place));
    installers
}

fn is_searched_folder(name: &OsStr) -> bool {
    name != ".git" && !is_in_excluded_folder(Path::new(name))
}

fn may_have_commands(path: &Path, metadata: &Metadata) -> bool {
    let extension = path.extension().unwrap_or_default();
    metadata.is_file()
        && metadata.len() <= MAX_BYTES
        && EXTENSIONS.iter().any(|known| extension == *known)
}

/// Finds the installers in the text of one file.
fn in_text(text: &str, file: &Path) -> Vec<Installer> {
    let mut installers = Vec::new();
    let mut lines = text.lines().zip(1..);
    while let Some((first_line, line_number)) = lines.next() {
        let mut command = first_line.to_owned();
        while command.ends_with('\\') {
            command.pop();
            if let Some((next_line, _)) = lines.next() {
                command.push_str(next_line);
            }
        }

        if let Some(name) = installed_by_line(&command) {
            let place = Place { line: line_number, ..Place::of_file(file) };
            installers.push(Installer { place, name });
        }
    }
    installers
}

/// Returns the name under which a line of a file installs a Redis.
fn installed_by_line(line: &str) -> Option<String> {
    if !mentions_redis(line) || !["helm", "kubectl"].iter().any(|tool| line.contains(tool)) {
        return None;
    }

    // A CI job, a Makefile and a manual each put a prefix before a command.
    let script = line.trim_start_matches([' ', '\t', '-', '@', '$']).trim_start_matches("run:");
    commands_of(&["sh", "-c", script].map(serde_json::Value::from)).iter().find_map(installed_by)
}

/// Returns the name under which a command installs a Redis.
fn installed_by(command: &ScriptCommand) -> Option<String> {
    let mut operands = vec![command.program()];
    let mut words = command.arguments().iter().map(String::as_str);
    while let Some(word) = words.next() {
        if !word.starts_with('-') {
            operands.push(word);
        } else if !word.contains('=') && !SWITCHES.contains(&word) {
            // Skip the value of the option.
            words.next();
        }
    }

    match operands[..] {
        ["helm", "install" | "upgrade", release, chart, ..]
            if mentions_redis(chart) && !chart.contains("exporter") =>
        {
            Some(release.to_owned())
        }
        ["kubectl", "expose", _, name, ..] if mentions_redis(name) => Some(name.to_owned()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("helm upgrade --install shop-redis bitnami/redis -f values.yaml", true)]
    #[case("\t@helm -n a install \\\n  shop oci://example.org/charts/redis", true)]
    #[case("- run: helm install \"$NAME\" bitnami/redis", true)]
    #[case("kubectl expose deployment shop-redis-master --port 6379", true)]
    #[case("helm install blog bitnami/redis -n shop --version $V", false)]
    #[case("echo helm install shop bitnami/redis", false)]
    #[case("helm install shop ./chart --set redis.enabled=false", false)]
    #[case("# helm install shop bitnami/redis", false)]
    #[case("helm uninstall shop-redis", false)]
    fn a_command_serves_the_hosts_of_its_release(#[case] text: &str, #[case] expected: bool) {
        assert_eq!(
            in_text(text, Path::new("a"))
                .iter()
                .any(|installer| installer.may_serve("shop-redis-master")),
            expected
        );
    }

    proptest::proptest! {
        #![proptest_config(redis_conformance_testing::seeded(200))]

        #[test]
        fn an_installer_is_at_a_line_of_its_file(text in "(helm install |redis|[ \n\\\\#'ä]){0,12}") {
            assert!(in_text(&text, Path::new("a")).iter().all(|installer| installer.place.line <= text.lines().count() as u64));
        }
    }
}
