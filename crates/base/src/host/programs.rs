//! Checks that the programs that read manifests are installed and new enough: kustomize, Helm and
//! git.

use super::{Host, HostCheck, HostCheckFailure, HostCheckStatus};
use crate::remedy;

/// The first version of kustomize that names the file of each object.
const OLDEST_KUSTOMIZE: ProgramVersion = ProgramVersion(4, 5);
/// The first version of Helm that has all the flags that charts are rendered with.
const OLDEST_HELM: ProgramVersion = ProgramVersion(3, 13);
const HELM_VERSION_ARGUMENTS: [&str; 2] = ["version", "--short"];

pub const KUSTOMIZE: HostCheck = HostCheck {
    name: "kubectl",
    purpose: "renders kustomizations; kustomize 4.5 or later does that too",
    run: kustomize,
};

pub const HELM: HostCheck =
    HostCheck { name: "helm", purpose: "renders Helm charts and releases", run: helm };

pub const GIT: HostCheck = HostCheck {
    name: "git",
    purpose: "gate reads the base version with it",
    run: |host| installed(host, "git", &["--version"], host.os().install_git()),
};

/// A major and a minor version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ProgramVersion(pub u32, pub u32);

impl ProgramVersion {
    /// The first version in a program's output, and its full text.
    pub fn find(output: &str) -> Option<(Self, &str)> {
        let mut words = output.split(|letter: char| !letter.is_ascii_digit() && letter != '.');
        words.find_map(|word| Some((Self::parse(word)?, word.trim_end_matches('.'))))
    }

    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split('.');
        let major = numbers.next()?.parse().ok()?;
        let minor = numbers.next()?.parse().ok()?;
        Some(Self(major, minor))
    }
}

impl std::fmt::Display for ProgramVersion {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}.{}", self.0, self.1)
    }
}

/// Checks that a program is installed and prints its version when it gets `version_arguments`.
/// `install_command` is suggested if it does not.
pub fn installed(
    host: &dyn Host,
    program: &str,
    version_arguments: &[&str],
    install_command: &str,
) -> HostCheckStatus {
    let remedy = format!("install it with {install_command}");
    let Some(path) = host.find(program) else {
        return HostCheckStatus::fails(format!("{program} is not installed"), remedy);
    };
    match host.run(program, version_arguments) {
        Ok(output) => HostCheckStatus::Works(format!(
            "{} at {}",
            ProgramVersion::find(&output).map_or("unknown version", |(_, text)| text),
            path.display()
        )),
        Err(reason) => HostCheckStatus::fails(reason, remedy),
    }
}

fn helm(host: &dyn Host) -> HostCheckStatus {
    if let Some(failure) = old_helm(host) {
        return HostCheckStatus::Fails(failure);
    }
    installed(host, "helm", &HELM_VERSION_ARGUMENTS, &host.os().install("helm", remedy::HELM))
}

/// Returns a failure if Helm is too old. Many charts still render with an old Helm, so a run checks
/// this only after Helm has failed.
pub fn old_helm(host: &dyn Host) -> Option<HostCheckFailure> {
    let output = host.run("helm", &HELM_VERSION_ARGUMENTS).ok()?;
    let (_, version) =
        ProgramVersion::find(&output).filter(|(version, _)| *version < OLDEST_HELM)?;
    Some(HostCheckFailure {
        reason: format!("this is Helm {version}, and {OLDEST_HELM} or later is needed"),
        remedy: format!("replace it with {}", host.os().install("helm", remedy::NEW_HELM)),
    })
}

/// Returns the first version that follows `heading` in a program's output, and its full text.
fn version_after<'o>(heading: &str, output: &'o str) -> Option<(ProgramVersion, &'o str)> {
    let (_, after_heading) = output.split_once(heading)?;
    ProgramVersion::find(after_heading)
}

/// Checks that either kubectl or a standalone kustomize has a recent enough version of kustomize.
fn kustomize(host: &dyn Host) -> HostCheckStatus {
    let mut reasons = Vec::new();
    for (program, arguments, heading) in [
        ("kubectl", &["version", "--client"][..], "Kustomize Version"),
        ("kustomize", &["version"], ""),
    ] {
        let path = host.find(program).unwrap_or_else(|| program.into());
        let path = path.display();
        let output = host.run(program, arguments);
        match output.as_deref().map(|output| version_after(heading, output)) {
            Ok(Some((version, text))) if version >= OLDEST_KUSTOMIZE => {
                return HostCheckStatus::Works(format!("kustomize {text} in {path}"));
            }
            Ok(Some((_, text))) => reasons.push(format!(
                "{path} has kustomize {text}, and {OLDEST_KUSTOMIZE} or later is needed"
            )),
            Ok(None) => reasons.push(format!("{path} names no kustomize version")),
            Err(reason) => reasons.push(reason.clone()),
        }
    }
    HostCheckStatus::fails(
        reasons.join("; "),
        format!("install it with {}", host.os().install("kubectl", remedy::KUBECTL)),
    )
}

#[cfg(test)]
mod tests {
    use super::{super::recorded::RecordedHost, *};
    use redis_conformance_testing::recorded_host;
    use rstest::rstest;

    #[rstest]
    #[case("k3d version v5.9.0\nk3s version v1.35.5-k3s1 (default)", Some("5.9.0"))]
    #[case("Docker version 20.10.24+dfsg1, build 297e128", Some("20.10.24"))]
    #[case("nftables v1.0.6 (Lester Gooch #5)", Some("1.0.6"))]
    #[case("Client: v2.17.0+ga690bad", Some("2.17.0"))]
    #[case("dev...", None)]
    fn the_first_version_of_an_output_is_found(
        #[case] output: &str,
        #[case] expected: Option<&str>,
    ) {
        assert_eq!(ProgramVersion::find(output).map(|(_, text)| text), expected);
    }

    #[rstest]
    #[case(&KUSTOMIZE, "kubectl version --client", "Client Version: v1.34.1\nKustomize Version: v5.7.1", true)]
    #[case(&KUSTOMIZE, "kubectl version --client", "Client Version: version.Info{Major:\"1\", GitVersion:\"v1.20.5\"}", false)]
    #[case(&KUSTOMIZE, "kustomize version", "{Version:kustomize/v4.4.1 GitCommit:x}", false)]
    #[case(&KUSTOMIZE, "kustomize version", "v5.5.0", true)]
    #[case(&HELM, "helm version --short", "v3.9.0+g7ceeda6", false)]
    #[case(&HELM, "helm version --short", "v3.19.0+g3d8990f", true)]
    #[case(&HELM, "helm version --short", "v4.2.0+g3e5ed4b", true)]
    fn an_old_program_fails_its_check(
        #[case] check: &HostCheck,
        #[case] command: &str,
        #[case] output: &str,
        #[case] works: bool,
    ) {
        let status =
            (check.run)(&recorded_host::<RecordedHost>("debian-12").with_command(command, output));
        assert_eq!(matches!(status, HostCheckStatus::Works(_)), works, "{status:?}");
    }
}
