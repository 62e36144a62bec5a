//! The commands that install or start what a machine lacks, for error messages and `doctor`.

pub const KUBECTL: &str =
    "`ci/bootstrap` in a checkout of redis-conformance, or `brew install kubectl`";
pub const HELM: &str = "`ci/bootstrap --all` in a checkout of redis-conformance, or `go \
                               install helm.sh/helm/v4/cmd/helm@latest`";
/// Replaces a Helm that is too old.
pub(crate) const NEW_HELM: &str = "`go install helm.sh/helm/v4/cmd/helm@latest`";
pub(crate) const KIND: &str = "`ci/bootstrap --all` in a checkout of redis-conformance, or `go \
                               install sigs.k8s.io/kind@latest`";
pub(crate) const K3D: &str = "`go install github.com/k3d-io/k3d/v5@latest`";

/// The operating systems that need different commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Os {
    Linux,
    MacOs,
}

impl Os {
    pub const CURRENT: Self = if cfg!(target_os = "linux") { Self::Linux } else { Self::MacOs };

    pub const fn install_docker(self) -> &'static str {
        match self {
            Self::Linux => "`sudo apt-get install docker.io`",
            Self::MacOs => "`brew install --cask docker-desktop`",
        }
    }

    pub const fn start_docker(self) -> &'static str {
        match self {
            Self::Linux => {
                "`sudo systemctl start docker`; if permission is denied, run `sudo usermod -aG \
                 docker $USER` and log in again"
            }
            Self::MacOs => "`open -a Docker`",
        }
    }

    /// Returns the command that installs a program: Homebrew's `formula` on macOS, or else
    /// `on_linux`.
    pub(crate) fn install(self, formula: &str, on_linux: &str) -> String {
        match self {
            Self::Linux => on_linux.into(),
            Self::MacOs => format!("`brew install {formula}`"),
        }
    }

    pub(crate) const fn install_git(self) -> &'static str {
        match self {
            Self::Linux => "`sudo apt-get install git`",
            Self::MacOs => "`xcode-select --install`",
        }
    }
}
