//! `doctor`: checks the tools and kernel features of this machine, and shows how to get missing
//! ones.

mod commands;
mod resources;

use super::{CliArguments, CommandError, output::print, target::has_feature};
use redis_conformance_base::{
    host::{Host, HostCheck, HostCheckStatus, ThisHost, docker, pods, programs},
    remedy::Os,
};
use redis_conformance_local::node;
use redis_conformance_report::{Paint, Style};
use redis_conformance_verdicts::Exit;
use std::fmt::Write as _;

/// The checks that run on every operating system.
const EVERYWHERE: &[&HostCheck] = &[
    &programs::KUSTOMIZE,
    &programs::HELM,
    &programs::GIT,
    &docker::CLIENT,
    &docker::DAEMON,
    &docker::KIND,
    &docker::K3D,
    &docker::CGROUP_V2,
];

/// Checks of the Linux kernel.
const ON_LINUX: &[&HostCheck] = &[
    &docker::INOTIFY_LIMITS,
    &docker::BR_NETFILTER,
    &docker::USER_NAMESPACES,
    &pods::NFT,
    &pods::NAMESPACES,
    &pods::UID_RANGE,
    &pods::MEMORY_LIMITS,
];

/// The result of one check.
struct DoctorRow {
    name: &'static str,
    /// What the checked thing is needed for. It is shown if the check fails.
    purpose: &'static str,
    /// Whether `verify` cannot run on its default target without it.
    is_required: bool,
    status: HostCheckStatus,
}

impl DoctorRow {
    fn fails(&self) -> bool {
        matches!(self.status, HostCheckStatus::Fails(_))
    }
}

/// Prints the result of each check. The exit code says whether `verify` can run.
pub(super) fn run(arguments: &CliArguments, style: &Style) -> Result<Exit, CommandError> {
    // A child process tries to enter the Linux namespaces that pods need.
    let namespace_trial = node::trial();
    let host = ThisHost { trial: namespace_trial };
    let mut rows = check(&host);
    rows.extend(resources::rows(&host, arguments));
    let commands = commands::CommandSupport { rows: &rows, os: host.os(), has_feature };
    print(&render(&commands, style))?;
    Ok(if commands.missing_for_verify().is_empty() { Exit::Conformant } else { Exit::Unusable })
}

/// Runs the checks of programs and kernel features that apply to the host's operating system.
fn check(host: &dyn Host) -> Vec<DoctorRow> {
    let (kernel_checks, required) = match host.os() {
        Os::Linux => (ON_LINUX, [pods::NFT.name, pods::NAMESPACES.name]),
        Os::MacOs => (&[][..], [docker::CLIENT.name, docker::DAEMON.name]),
    };

    let mut rows = Vec::new();
    for check in EVERYWHERE.iter().chain(kernel_checks) {
        rows.push(DoctorRow {
            name: check.name,
            purpose: check.purpose,
            is_required: required.contains(&check.name),
            status: (check.run)(host),
        });
    }
    rows
}

/// Formats a line for each check, then one for each command, then the verdict.
fn render(commands: &commands::CommandSupport<'_>, style: &Style) -> String {
    let mut out = String::new();
    let width = commands.rows.iter().map(|row| row.name.len()).max().unwrap_or(0);
    for row in commands.rows {
        let (sign, detail) = match &row.status {
            HostCheckStatus::Works(detail) => (style.paint(Paint::Good, "✓"), detail),
            HostCheckStatus::Unknown(reason) => (style.paint(Paint::Quiet, "?"), reason),
            HostCheckStatus::Fails(failure) if row.is_required => {
                (style.paint(Paint::Bad, "✗"), &failure.reason)
            }
            HostCheckStatus::Fails(failure) => (style.paint(Paint::Warning, "–"), &failure.reason),
        };
        let _ = writeln!(out, "{sign} {:width$}  {detail}", row.name);
        if let HostCheckStatus::Fails(failure) = &row.status {
            for line in format!("for: {}\nfix: {}", row.purpose, failure.remedy).lines() {
                let _ = writeln!(out, "  {:width$}  {}", "", style.paint(Paint::Quiet, line));
            }
        }
    }

    let verdict = match commands.missing_for_verify().len() {
        0 if !commands.official_image_starts() => style.paint(
            Paint::Warning,
            "verify can run here, but the official Redis image will not start: it needs a uid \
             range",
        ),
        0 => style.paint(Paint::Good, "verify can run here"),
        1 => style.paint(Paint::Bad, "verify cannot run here: 1 requirement is missing"),
        count => style
            .paint(Paint::Bad, format!("verify cannot run here: {count} requirements are missing")),
    };
    format!("{out}\n{}\n{verdict}\n", commands.render(style))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_base::host::recorded::RecordedHost;
    use redis_conformance_testing::recorded_host;
    use std::{env, fs, path::Path};

    #[rstest::rstest]
    #[case("debian-12", true)]
    #[case("ubuntu-24.04", false)]
    #[case("hosted-runner", false)]
    #[case("macos", true)]
    fn a_recorded_host_gets_its_report(#[case] name: &str, #[case] can_verify: bool) {
        let host = recorded_host::<RecordedHost>(name);
        let rows = check(&host);
        let commands =
            commands::CommandSupport { rows: &rows, os: host.os(), has_feature: |_| true };
        assert_eq!(commands.missing_for_verify().is_empty(), can_verify);
        let (report, file) = (
            render(&commands, &Style::PLAIN),
            Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("fixtures/hosts/{name}.txt")),
        );
        if env::var_os("UPDATE").is_some_and(|value| value == "1") {
            fs::write(&file, &report).expect("written");
        }
        assert_eq!(
            report,
            fs::read_to_string(file).expect("a report"),
            "run UPDATE=1 cargo test --lib doctor"
        );
    }

    #[test]
    fn without_a_uid_range_the_last_line_warns_of_the_official_image() {
        let status = HostCheckStatus::fails("tester has no uid range", "add one");
        let rows = [DoctorRow {
            name: pods::UID_RANGE.name,
            purpose: pods::UID_RANGE.purpose,
            is_required: false,
            status,
        }];
        let report = render(
            &commands::CommandSupport { rows: &rows, os: Os::Linux, has_feature: |_| true },
            &Style::PLAIN,
        );
        assert!(
            report.ends_with("the official Redis image will not start: it needs a uid range\n"),
            "{report}"
        );
    }
}
