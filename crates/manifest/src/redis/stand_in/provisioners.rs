//! Guesses how the volumes of a storage class behave. The provisioner decides. If no file names
//! the provisioner, the names that clouds give their classes do.

use StorageBehavior::{Disk, Network, Node};

/// How a volume behaves when its pod moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum StorageBehavior {
    /// A block device, owned by root, which follows its pod to any node.
    Disk,
    /// A network file system, which pods on any node can use at the same time.
    Network,
    /// A directory on one node.
    Node,
}

/// A storage product, and the names by which it is recognized.
struct KnownStorage {
    storage: StorageBehavior,
    /// Parts of the names of its provisioners.
    provisioners: &'static [&'static str],
    /// Parts of the usual names of its classes. A class name is padded with hyphens before it is
    /// searched, so `-gp2-` matches a whole word, and `-nfs` the beginning of a word.
    class_names: &'static [&'static str],
}

/// The first entry that matches counts.
const KNOWN_STORAGE: &[KnownStorage] = &[
    // This comes first, because `managed-nfs-storage` is not a managed disk.
    KnownStorage { storage: Network, provisioners: &["nfs"], class_names: &["-nfs"] },
    KnownStorage {
        storage: Network,
        provisioners: &["efs.csi.aws.com", "fsx.csi.aws.com"],
        class_names: &["-efs", "-fsx"],
    },
    KnownStorage {
        storage: Network,
        provisioners: &["filestore.csi.storage.gke.io"],
        class_names: &["-filestore", "-rwx-"],
    },
    KnownStorage {
        storage: Network,
        provisioners: &["file.csi.azure.com", "kubernetes.io/azure-file"],
        class_names: &["-azurefile"],
    },
    KnownStorage {
        storage: Network,
        provisioners: &["cephfs.csi.ceph.com", "kubernetes.io/glusterfs"],
        class_names: &["-cephfs", "-glusterfs"],
    },
    KnownStorage {
        storage: Disk,
        provisioners: &["ebs.csi.aws.com", "ebs.csi.eks.amazonaws.com", "kubernetes.io/aws-ebs"],
        class_names: &["-gp2-", "-gp3-", "-io1-", "-io2-", "-st1-", "-sc1-", "-ebs-"],
    },
    KnownStorage {
        storage: Disk,
        provisioners: &["pd.csi.storage.gke.io", "kubernetes.io/gce-pd"],
        class_names: &["-standard-rwo-", "-premium-rwo-", "-pd-", "-hyperdisk-"],
    },
    KnownStorage {
        storage: Disk,
        provisioners: &["disk.csi.azure.com", "kubernetes.io/azure-disk"],
        class_names: &["-managed-csi-", "-managed-premium-", "-managed-standard-", "-azuredisk-"],
    },
    KnownStorage {
        storage: Disk,
        provisioners: &["dobs.csi.digitalocean.com"],
        class_names: &["-do-block-storage-"],
    },
    KnownStorage {
        storage: Disk,
        provisioners: &["linodebs.csi.linode.com"],
        class_names: &["-linode-block-storage-"],
    },
    KnownStorage {
        storage: Disk,
        provisioners: &["csi.hetzner.cloud"],
        class_names: &["-hcloud-"],
    },
    KnownStorage {
        storage: Disk,
        provisioners: &["block.csi.vultr.com"],
        class_names: &["-vultr-block-storage-"],
    },
    KnownStorage { storage: Disk, provisioners: &["csi.scaleway.com"], class_names: &["-scw-"] },
    KnownStorage {
        storage: Disk,
        provisioners: &["blockvolume.csi.oraclecloud.com"],
        class_names: &["-oci-bv-"],
    },
    KnownStorage {
        storage: Disk,
        provisioners: &["cinder.csi.openstack.org", "kubernetes.io/cinder"],
        class_names: &["-cinder-"],
    },
    KnownStorage {
        storage: Disk,
        provisioners: &["csi.vsphere.vmware.com", "kubernetes.io/vsphere-volume"],
        class_names: &["-vsphere-", "-thin-csi-"],
    },
    KnownStorage {
        storage: Disk,
        provisioners: &["driver.longhorn.io"],
        class_names: &["-longhorn-"],
    },
    KnownStorage {
        storage: Disk,
        provisioners: &["rbd.csi.ceph.com", "kubernetes.io/rbd"],
        class_names: &["-ceph-block-", "-ceph-rbd-"],
    },
    KnownStorage {
        storage: Node,
        provisioners: &[
            "rancher.io/local-path",
            "hostpath",
            "openebs.io/local",
            "local.csi.openebs.io",
            "topolvm",
        ],
        class_names: &["-local-path-", "-hostpath-"],
    },
];

/// Returns how the volumes of this provisioner behave, or `None` if it is not known.
pub(super) fn storage_by_provisioner(provisioner: &str) -> Option<StorageBehavior> {
    KNOWN_STORAGE
        .iter()
        .find(|known| known.provisioners.iter().any(|part| provisioner.contains(part)))
        .map(|known| known.storage)
}

/// Guesses from the name of a class how its volumes behave. Returns `None` if the name gives no
/// hint.
pub(super) fn storage_by_class_name(name: &str) -> Option<StorageBehavior> {
    let padded = format!("-{}-", name.to_lowercase().replace(['.', '_'], "-"));
    KNOWN_STORAGE
        .iter()
        .find(|known| known.class_names.iter().any(|part| padded.contains(part)))
        .map(|known| known.storage)
}

/// Whether the volumes of a class are disks with a file system of their own. The name of the class
/// counts only if no provisioner is given.
pub fn provisions_disks(class: &str, provisioner: Option<&str>) -> bool {
    let storage = match provisioner {
        Some(provisioner) => storage_by_provisioner(provisioner),
        None => storage_by_class_name(class),
    };
    storage == Some(Disk)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rstest::rstest;

    #[rstest]
    #[case("gp3", Some(Disk))]
    #[case("gp3-encrypted", Some(Disk))]
    #[case("ebs-gp2-retain", Some(Disk))]
    #[case("managed-premium", Some(Disk))]
    #[case("managed-csi-premium", Some(Disk))]
    #[case("premium-rwo", Some(Disk))]
    #[case("pd-ssd", Some(Disk))]
    #[case("do-block-storage-retain", Some(Disk))]
    #[case("linode-block-storage", Some(Disk))]
    #[case("hcloud-volumes", Some(Disk))]
    #[case("longhorn", Some(Disk))]
    #[case("rook-ceph-block", Some(Disk))]
    #[case("managed-nfs-storage", Some(Network))]
    #[case("nfs-client", Some(Network))]
    #[case("efs-sc", Some(Network))]
    #[case("azurefile-csi-premium", Some(Network))]
    #[case("standard-rwx", Some(Network))]
    #[case("rook-cephfs", Some(Network))]
    #[case("hostpath", Some(Node))]
    #[case("fast-ssd", None)]
    #[case("standard", None)]
    fn a_class_is_known_by_its_name(#[case] name: &str, #[case] storage: Option<StorageBehavior>) {
        assert_eq!(storage_by_class_name(name), storage);
    }

    #[rstest]
    #[case("ebs.csi.aws.com", Some(Disk))]
    #[case("rook-ceph.rbd.csi.ceph.com", Some(Disk))]
    #[case("rook-ceph.cephfs.csi.ceph.com", Some(Network))]
    #[case("cluster.local/nfs-subdir-external-provisioner", Some(Network))]
    #[case("k8s.io/minikube-hostpath", Some(Node))]
    #[case("example.com/fast", None)]
    fn a_provisioner_is_known(#[case] name: &str, #[case] storage: Option<StorageBehavior>) {
        assert_eq!(storage_by_provisioner(name), storage);
    }
}
