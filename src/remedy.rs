//! The commands that install or start what a machine lacks, for error messages and `doctor`.

pub(crate) const KUBECTL: &str = "`ci/bootstrap` in a checkout of redis-conformance, or `brew install kubectl`";
pub(crate) const HELM: &str = "`ci/bootstrap --all` in a checkout of redis-conformance, or `go install helm.sh/helm/v4/cmd/helm@latest`";
pub(crate) const KIND: &str = "`ci/bootstrap --all` in a checkout of redis-conformance, or `go install sigs.k8s.io/kind@latest`";
pub(crate) const K3D: &str = "`go install github.com/k3d-io/k3d/v5@latest`";
pub(crate) const DOCKER: &str =
    if cfg!(target_os = "macos") { "`brew install --cask docker-desktop`" } else { "`sudo apt-get install docker.io`" };
pub(crate) const START_DOCKER: &str = if cfg!(target_os = "macos") {
    "`open -a Docker`"
} else {
    "`sudo systemctl start docker`; if permission is denied, run `sudo usermod -aG docker $USER` and log in again"
};
