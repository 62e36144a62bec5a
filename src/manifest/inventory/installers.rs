//! Finds the commands in scripts, CI jobs and instructions that install a Redis for which the
//! repository has no manifests.

use super::is_foreign;
use crate::{
    base::{products::mentions_redis, root::Root},
    manifest::{
        Place,
        object::files,
        redis::roles::{Command, commands_of},
    },
};
use std::path::{Path, PathBuf};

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
/// A larger file is no script.
const MAX_BYTES: u64 = 256 * 1024;

/// A call of `helm` or `kubectl` that makes a Redis.
pub(crate) struct Installer {
    pub(crate) place: Place,
    /// Of the release or the Service.
    name: String,
}

impl Installer {
    /// Whether it may make a Service of this name. A chart puts the name of the release first.
    pub(crate) fn may_serve(&self, host: &str) -> bool {
        match self.name.split_once(['$', '{']) {
            Some((known, _)) => host.starts_with(known),
            None => host == self.name || host.starts_with(&format!("{}-", self.name)),
        }
    }
}

/// What cannot be read shows no installer.
pub(crate) fn below(paths: &[PathBuf]) -> Vec<Installer> {
    let mut found = Vec::new();
    let mut folders = paths.to_vec();
    while let Some(folder) = folders.pop() {
        for entry in folder.read_dir().into_iter().flatten().flatten() {
            let Ok(metadata) = entry.metadata() else { continue };
            let path = entry.path();
            let has_commands =
                EXTENSIONS.iter().any(|known| path.extension().unwrap_or_default() == *known)
                    && metadata.len() <= MAX_BYTES;
            if metadata.is_dir()
                && entry.file_name() != ".git"
                && !is_foreign(Path::new(&entry.file_name()))
            {
                folders.push(path);
            } else if metadata.is_file()
                && has_commands
                && let Ok(text) = files::read_text(&path, Root::CURRENT)
            {
                found.extend(in_text(&text, &files::normal(&path)));
            }
        }
    }
    found.sort_by(|one, other| one.place.cmp(&other.place));
    found
}

fn in_text(text: &str, file: &Path) -> Vec<Installer> {
    let mut found = Vec::new();
    let mut lines = text.lines().zip(1..);
    while let Some((first, line)) = lines.next() {
        let mut command = first.to_owned();
        while command.ends_with('\\') {
            command.pop();
            command.extend(lines.next().map(|(next, _)| next));
        }
        found.extend(
            installed_by_line(&command)
                .map(|name| Installer { place: Place { line, ..Place::of_file(file) }, name }),
        );
    }
    found
}

/// A CI job, a Makefile and a manual each put something before a command.
fn installed_by_line(line: &str) -> Option<String> {
    if !mentions_redis(line) || !["helm", "kubectl"].iter().any(|tool| line.contains(tool)) {
        return None;
    }
    let script = line.trim_start_matches([' ', '\t', '-', '@', '$']).trim_start_matches("run:");
    commands_of(&["sh", "-c", script].map(serde_json::Value::from)).iter().find_map(installed_by)
}

/// The name under which a command installs a Redis.
fn installed_by(command: &Command) -> Option<String> {
    let mut operands = vec![command.program()];
    let mut words = command.arguments().iter().map(String::as_str);
    while let Some(word) = words.next() {
        if !word.starts_with('-') {
            operands.push(word);
        } else if !word.contains('=') && !SWITCHES.contains(&word) {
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
        #![proptest_config(crate::seeded(200))]

        #[test]
        fn an_installer_is_at_a_line_of_its_file(text in "(helm install |redis|[ \n\\\\#'ä]){0,12}") {
            assert!(in_text(&text, Path::new("a")).iter().all(|installer| installer.place.line <= text.lines().count() as u64));
        }
    }
}
