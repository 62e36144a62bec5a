//! Derives from the checks of `doctor` which commands work on this machine, and what the others
//! lack.

use super::DoctorRow;
use redis_conformance_base::{
    host::{HostCheck, docker, pods, programs},
    remedy::Os,
};
use redis_conformance_report::{Paint, Style};
use std::fmt::Write as _;

/// The target that a command needs.
enum TargetNeed {
    /// The command needs no particular target.
    None,
    /// This machine on Linux, and Docker elsewhere.
    Default,
    /// The Cargo feature of another target.
    Feature(&'static str),
}

/// The lines of the output. Each has a command or a kind of input, the target that it needs, and
/// the other checks that must pass for it.
const COMMANDS: &[(&str, TargetNeed, &[&HostCheck])] = &[
    ("check, list, init, explain, steps", TargetNeed::None, &[]),
    ("verify, fix, demo, mutate, images", TargetNeed::Default, &[]),
    ("gate", TargetNeed::Default, &[&programs::GIT]),
    ("  on a kustomization", TargetNeed::None, &[&programs::KUSTOMIZE]),
    ("  on a Helm chart", TargetNeed::None, &[&programs::HELM]),
    ("  on the official Redis image", TargetNeed::Default, &[&pods::UID_RANGE]),
    ("  with runAsUser, fsGroup or chown", TargetNeed::Default, &[&pods::UID_RANGE]),
    ("demo --tour", TargetNeed::Default, &[&pods::UID_RANGE]),
    (
        "--target docker",
        TargetNeed::Feature("docker"),
        &[&docker::CLIENT, &docker::DAEMON, &docker::USER_NAMESPACES],
    ),
    (
        "--target kind",
        TargetNeed::Feature("kind"),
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
        TargetNeed::Feature("k3d"),
        &[
            &docker::CLIENT,
            &docker::DAEMON,
            &docker::K3D,
            &docker::INOTIFY_LIMITS,
            &docker::BR_NETFILTER,
        ],
    ),
    ("--target cluster", TargetNeed::Feature("kind"), &[]),
];

/// The results of the checks, and what else decides whether a command works.
pub(super) struct CommandSupport<'r> {
    pub(super) rows: &'r [DoctorRow],
    pub(super) os: Os,
    /// Whether this program was built with the given Cargo feature.
    pub(super) has_feature: fn(&str) -> bool,
}

impl CommandSupport<'_> {
    /// Returns the missing requirements of `verify` on its default target.
    pub(super) fn missing_for_verify(&self) -> Vec<String> {
        self.missing_requirements(&TargetNeed::Default, &[])
    }

    /// Whether the official Redis image can start. It needs a uid range, because its entry point
    /// changes the owner of the data and then switches user.
    pub(super) fn official_image_starts(&self) -> bool {
        self.missing_requirements(&TargetNeed::None, &[&pods::UID_RANGE]).is_empty()
    }

    /// Returns the names of the needed checks that failed, and the install command if this build
    /// lacks the target's Cargo feature.
    fn missing_requirements(&self, target: &TargetNeed, checks: &[&HostCheck]) -> Vec<String> {
        let mut missing = Vec::new();
        for row in self.rows {
            let is_listed = checks.iter().any(|check| check.name == row.name);
            let is_needed_by_target = matches!(target, TargetNeed::Default) && row.is_required;
            if row.fails() && (is_listed || is_needed_by_target) {
                missing.push(row.name.to_owned());
            }
        }

        let feature = match target {
            TargetNeed::Feature(feature) => Some(*feature),
            TargetNeed::Default if self.os == Os::MacOs => Some("docker"),
            TargetNeed::Default | TargetNeed::None => None,
        };
        if let Some(feature) = feature
            && !(self.has_feature)(feature)
        {
            missing.push(format!("`cargo install --locked --path . --features {feature}`"));
        }
        missing
    }

    /// Formats one line for each command: it works, or what it needs.
    pub(super) fn render(&self, style: &Style) -> String {
        let width = COMMANDS.iter().map(|(command, ..)| command.len()).max().unwrap_or(0);
        let mut out = String::new();
        for (command, target, checks) in COMMANDS {
            let missing = self.missing_requirements(target, checks);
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
        let lacks = CommandSupport { rows: &[], os: Os::MacOs, has_feature: |_| false }
            .missing_for_verify();
        assert_eq!(lacks, ["`cargo install --locked --path . --features docker`"]);
    }
}
