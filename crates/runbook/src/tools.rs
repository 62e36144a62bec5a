//! Lists the programs that this one replaces on the PATH of a runbook's shell commands. The real
//! ones would act on the user's own systems, and not on the scenario under test.

use redis_conformance_base::products::REDIS_AND_FORKS;

/// The role that this program takes when it is called by the name of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum BuiltInTool {
    Kubectl,
    Docker,
    Compose,
    Helm,
    Sudo,
    /// A client such as `redis-cli`. It is refused, because from this machine no address in the
    /// manifests leads to the scenario.
    RedisClient,
    /// A program that acts on a cluster, host or account outside the scenario. It is refused.
    Outside,
}

/// The program names of each tool, separated by spaces.
const NAMES: [(BuiltInTool, &str); 8] = [
    (BuiltInTool::Kubectl, "kubectl"),
    (BuiltInTool::Docker, "docker podman nerdctl"),
    (BuiltInTool::Compose, "docker-compose podman-compose"),
    (BuiltInTool::Helm, "helm"),
    (BuiltInTool::Sudo, "sudo doas"),
    (
        BuiltInTool::Outside,
        "argocd crictl ctr flux helmfile k0s k3d k3s kind kubectx kubens microk8s minikube oc \
         velero",
    ),
    (
        BuiltInTool::Outside,
        "ansible ansible-playbook killall pkill scp service sftp ssh su systemctl",
    ),
    (BuiltInTool::Outside, "aws az gcloud gsutil mc rclone restic s3cmd terraform tofu"),
];

impl BuiltInTool {
    /// Returns the name of every replaced program, with the tool that replaces it.
    pub(super) fn all() -> Vec<(String, Self)> {
        let mut tools = Vec::new();
        for (tool, names) in NAMES {
            for name in names.split(' ') {
                tools.push((name.to_owned(), tool));
            }
        }
        // Redis and each of its forks, such as Valkey, have their own clients.
        for fork in REDIS_AND_FORKS {
            for client in ["cli", "benchmark"] {
                tools.push((format!("{fork}-{client}"), Self::RedisClient));
            }
        }
        tools
    }

    /// Returns the tool that replaces the program with this name or path, if any does.
    pub(super) fn named(program: &str) -> Option<Self> {
        let file_name = program.rsplit('/').next()?;
        Self::all().into_iter().find(|(name, _)| name == file_name).map(|(_, tool)| tool)
    }
}
