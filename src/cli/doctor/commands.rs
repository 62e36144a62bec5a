//! Which commands work with what `doctor` found.

use super::Row;
use crate::{
    base::{
        host::{Check, docker, pods, programs},
        remedy::Os,
    },
    report::{Paint, Style},
};
use std::fmt::Write as _;

/// What a command needs of a target.
enum Target {
    None,
    /// This machine on Linux, and Docker elsewhere.
    Default,
    /// The Cargo feature of another target.
    Feature(&'static str),
}

/// A command or a kind of input, its target, and what else it needs.
const COMMANDS: &[(&str, Target, &[&Check])] = &[
    ("check, list, init, explain, steps", Target::None, &[]),
    ("verify, fix, demo, mutate, images", Target::Default, &[]),
    ("gate", Target::Default, &[&programs::GIT]),
    ("  on a kustomization", Target::None, &[&programs::KUSTOMIZE]),
    ("  on a Helm chart", Target::None, &[&programs::HELM]),
    ("  on the official Redis image", Target::Default, &[&pods::UID_RANGE]),
    ("  with runAsUser, fsGroup or chown", Target::Default, &[&pods::UID_RANGE]),
    ("demo --tour", Target::Default, &[&pods::UID_RANGE]),
    (
        "--target docker",
        Target::Feature("docker"),
        &[&docker::CLIENT, &docker::DAEMON, &docker::USER_NAMESPACES],
    ),
    (
        "--target kind",
        Target::Feature("kind"),
        &[
            &docker::CLIENT,
            &docker::DAEMON,
            &docker::KIND,
            &docker::INOTIFY_LIMITS,
            &docker::CGROUP_V2,
        ],
    ),
    (
        "--target k3d",
        Target::Feature("k3d"),
        &[
            &docker::CLIENT,
            &docker::DAEMON,
            &docker::K3D,
            &docker::INOTIFY_LIMITS,
            &docker::BR_NETFILTER,
        ],
    ),
    ("--target cluster", Target::Feature("kind"), &[]),
];

/// The results of the checks, and what else decides whether a command works.
pub(super) struct Commands<'r> {
    pub(super) rows: &'r [Row],
    pub(super) os: Os,
    pub(super) has_feature: fn(&str) -> bool,
}

impl Commands<'_> {
    pub(super) fn verify_lacks(&self) -> Vec<String> {
        self.lacks(&Target::Default, &[])
    }

    /// Its entry point changes the owner of the data and then its user.
    pub(super) fn official_image_starts(&self) -> bool {
        self.lacks(&Target::None, &[&pods::UID_RANGE]).is_empty()
    }

    fn lacks(&self, target: &Target, checks: &[&Check]) -> Vec<String> {
        let is_needed = |row: &Row| {
            checks.iter().any(|check| check.name == row.name)
                || matches!(target, Target::Default) && row.is_required
        };
        let feature = match target {
            Target::Feature(feature) => Some(*feature),
            Target::Default if self.os == Os::MacOs => Some("docker"),
            Target::Default | Target::None => None,
        };
        let build = feature.filter(|feature| !(self.has_feature)(feature));
        let build =
            build.map(|feature| format!("`cargo install --locked --path . --features {feature}`"));
        self.rows
            .iter()
            .filter(|row| row.fails() && is_needed(row))
            .map(|row| row.name.to_owned())
            .chain(build)
            .collect()
    }

    /// One line for each command.
    pub(super) fn render(&self, style: &Style) -> String {
        let width = COMMANDS.iter().map(|(command, ..)| command.len()).max().unwrap_or(0);
        let mut out = String::new();
        for (command, target, checks) in COMMANDS {
            let missing = self.lacks(target, checks);
            let _ = if missing.is_empty() {
                writeln!(out, "{} {command:width$}  works", style.paint(Paint::Good, "✓"))
            } else {
                writeln!(
                    out,
                    "{} {command:width$}  needs {}",
                    style.paint(Paint::Bad, "✗"),
                    missing.join(", ")
                )
            };
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::{EVERYWHERE, ON_LINUX},
        *,
    };

    #[test]
    fn every_need_of_a_command_is_checked() {
        for need in COMMANDS.iter().flat_map(|(.., checks)| *checks) {
            assert!(
                EVERYWHERE.iter().chain(ON_LINUX).any(|check| check.name == need.name),
                "{}",
                need.name
            );
        }
    }

    #[test]
    fn on_macos_verify_needs_the_feature_docker() {
        let lacks = Commands { rows: &[], os: Os::MacOs, has_feature: |_| false }.verify_lacks();
        assert_eq!(lacks, ["`cargo install --locked --path . --features docker`"]);
    }
}
