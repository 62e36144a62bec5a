//! What volumes of a storage class are, by the provisioner that makes them or, where no file names
//! it, by the name that clouds give the class.

/// How a volume behaves when its pod moves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Storage {
    /// A disk of its own, owned by root, which follows its pod to any node.
    Disk,
    /// Files that pods on any node use at the same time.
    Network,
    /// A directory of one node.
    Node,
}

use Storage::{Disk, Network, Node};

/// Parts of provisioners' names and of the names of their classes. A class's name is padded with
/// hyphens before it is searched: `-gp2-` is a whole word of it, `-nfs` the beginning of one. The
/// first row that fits counts.
const KNOWN: &[(Storage, &[&str], &[&str])] = &[
    // `managed-nfs-storage` is no managed disk.
    (Network, &["nfs"], &["-nfs"]),
    (Network, &["efs.csi.aws.com", "fsx.csi.aws.com"], &["-efs", "-fsx"]),
    (Network, &["filestore.csi.storage.gke.io"], &["-filestore", "-rwx-"]),
    (Network, &["file.csi.azure.com", "kubernetes.io/azure-file"], &["-azurefile"]),
    (Network, &["cephfs.csi.ceph.com", "kubernetes.io/glusterfs"], &["-cephfs", "-glusterfs"]),
    (
        Disk,
        &["ebs.csi.aws.com", "ebs.csi.eks.amazonaws.com", "kubernetes.io/aws-ebs"],
        &["-gp2-", "-gp3-", "-io1-", "-io2-", "-st1-", "-sc1-", "-ebs-"],
    ),
    (
        Disk,
        &["pd.csi.storage.gke.io", "kubernetes.io/gce-pd"],
        &["-standard-rwo-", "-premium-rwo-", "-pd-", "-hyperdisk-"],
    ),
    (
        Disk,
        &["disk.csi.azure.com", "kubernetes.io/azure-disk"],
        &["-managed-csi-", "-managed-premium-", "-managed-standard-", "-azuredisk-"],
    ),
    (Disk, &["dobs.csi.digitalocean.com"], &["-do-block-storage-"]),
    (Disk, &["linodebs.csi.linode.com"], &["-linode-block-storage-"]),
    (Disk, &["csi.hetzner.cloud"], &["-hcloud-"]),
    (Disk, &["block.csi.vultr.com"], &["-vultr-block-storage-"]),
    (Disk, &["csi.scaleway.com"], &["-scw-"]),
    (Disk, &["blockvolume.csi.oraclecloud.com"], &["-oci-bv-"]),
    (Disk, &["cinder.csi.openstack.org", "kubernetes.io/cinder"], &["-cinder-"]),
    (
        Disk,
        &["csi.vsphere.vmware.com", "kubernetes.io/vsphere-volume"],
        &["-vsphere-", "-thin-csi-"],
    ),
    (Disk, &["driver.longhorn.io"], &["-longhorn-"]),
    (Disk, &["rbd.csi.ceph.com", "kubernetes.io/rbd"], &["-ceph-block-", "-ceph-rbd-"]),
    (
        Node,
        &[
            "rancher.io/local-path",
            "hostpath",
            "openebs.io/local",
            "local.csi.openebs.io",
            "topolvm",
        ],
        &["-local-path-", "-hostpath-"],
    ),
];

/// What volumes of this provisioner are; `None` where it is not known.
pub(super) fn of_provisioner(provisioner: &str) -> Option<Storage> {
    KNOWN
        .iter()
        .find(|(_, parts, _)| parts.iter().any(|part| provisioner.contains(part)))
        .map(|(storage, ..)| *storage)
}

/// What volumes of a class of this name most likely are; `None` where the name gives no hint.
pub(super) fn of_class(name: &str) -> Option<Storage> {
    let padded = format!("-{}-", name.to_lowercase().replace(['.', '_'], "-"));
    KNOWN
        .iter()
        .find(|(.., parts)| parts.iter().any(|part| padded.contains(part)))
        .map(|(storage, ..)| *storage)
}

/// Whether the volumes of a class are disks with a file system of their own, by its provisioner or
/// else by its name.
pub(crate) fn gives_disks(class: &str, provisioner: Option<&str>) -> bool {
    provisioner.map_or_else(|| of_class(class), of_provisioner) == Some(Disk)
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
    fn a_class_is_known_by_its_name(#[case] name: &str, #[case] storage: Option<Storage>) {
        assert_eq!(of_class(name), storage);
    }

    #[rstest]
    #[case("ebs.csi.aws.com", Some(Disk))]
    #[case("rook-ceph.rbd.csi.ceph.com", Some(Disk))]
    #[case("rook-ceph.cephfs.csi.ceph.com", Some(Network))]
    #[case("cluster.local/nfs-subdir-external-provisioner", Some(Network))]
    #[case("k8s.io/minikube-hostpath", Some(Node))]
    #[case("example.com/fast", None)]
    fn a_provisioner_is_known(#[case] name: &str, #[case] storage: Option<Storage>) {
        assert_eq!(of_provisioner(name), storage);
    }
}
