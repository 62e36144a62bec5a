//! The programs that a procedure does not get from this machine, because they would act on the
//! user's own systems.

use crate::base::products::FORKS;

/// What this program does when it is called by the name of another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Tool {
    Kubectl,
    Docker,
    Compose,
    Helm,
    Sudo,
    /// Refused: on this machine, no address of the manifests leads to the scenario.
    RedisClient,
    /// Refused: it acts on a cluster, a host or an account that the scenario does not have.
    Outside,
}

const NAMES: [(Tool, &str); 8] = [
    (Tool::Kubectl, "kubectl"),
    (Tool::Docker, "docker podman nerdctl"),
    (Tool::Compose, "docker-compose podman-compose"),
    (Tool::Helm, "helm"),
    (Tool::Sudo, "sudo doas"),
    (
        Tool::Outside,
        "argocd crictl ctr flux helmfile k0s k3d k3s kind kubectx kubens microk8s minikube oc \
         velero",
    ),
    (Tool::Outside, "ansible ansible-playbook killall pkill scp service sftp ssh su systemctl"),
    (Tool::Outside, "aws az gcloud gsutil mc rclone restic s3cmd terraform tofu"),
];

impl Tool {
    /// Each program with its name.
    pub(super) fn all() -> Vec<(String, Self)> {
        let mut all = Vec::new();
        for (tool, names) in NAMES {
            all.extend(names.split(' ').map(|name| (name.to_owned(), tool)));
        }
        for fork in FORKS {
            all.extend(
                ["cli", "benchmark"].map(|client| (format!("{fork}-{client}"), Self::RedisClient)),
            );
        }
        all
    }

    /// The program with this name or path.
    pub(super) fn named(program: &str) -> Option<Self> {
        let wanted = program.rsplit('/').next()?;
        Self::all().into_iter().find(|(name, _)| name == wanted).map(|(_, tool)| tool)
    }
}
