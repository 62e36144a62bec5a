//! Finds the volume behind a directory of a container, such as the data directory of Redis. This
//! decides whether the files in that directory outlive the pod.

use super::mounted::path_below;
use crate::{Container, Object, ObjectIndex, ObjectKey, Place, Workload, json};
use redis_conformance_shell::normalize_path;
use serde_json::Value;

/// The default storage classes of kind, minikube, k3s, Docker Desktop and AKS.
const USUAL_DEFAULT_CLASSES: [&str; 4] = ["standard", "local-path", "hostpath", "default"];

/// The storage that holds a directory of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Volume {
    /// A `PersistentVolumeClaim`.
    Claim {
        /// `spec.volumes[].persistentVolumeClaim.claimName`.
        name: String,
        /// The key of the claim. `None` if the manifest set has no such claim.
        object: Option<ObjectKey>,
    },
    /// A claim template of a StatefulSet, which gives each pod its own claim.
    Template {
        /// `spec.volumeClaimTemplates[].metadata.name`.
        name: String,
    },
    /// An `emptyDir`, which is deleted with the pod.
    EmptyDir {
        /// Whether its medium is `Memory`.
        memory: bool,
    },
    /// A directory of the node.
    HostPath {
        /// The path on the node.
        path: String,
    },
    /// A volume of another kind, such as `nfs`, `csi` or `configMap`.
    Other {
        /// The name of the field that defines the volume.
        kind: String,
    },
    /// A mount that names no volume of the pod.
    Unknown {
        /// The volume name in the mount.
        name: String,
    },
    /// Nothing is mounted there. The container's own layer is lost when the container is replaced.
    Container,
}

impl Volume {
    /// Words in a volume's name or path that show that it is not for the data of Redis.
    pub const NON_DATA_WORDS: &[&str] = &[
        "backup", "backups", "log", "logs", "conf", "config", "etc", "certs", "tls", "ssl",
        "modules", "scripts", "secrets", "run", "sock", "socket", "sockets", "tmp",
    ];

    /// Whether files that are written to the volume outlive the pod.
    #[must_use]
    pub fn outlives_the_pod(&self) -> bool {
        match self {
            Self::Claim { .. } | Self::Template { .. } | Self::HostPath { .. } => true,
            // `ephemeral` and `gitRepo` volumes are created for each pod, and read-only ones only
            // show other objects. Every other kind, such as `nfs` or `csi`, is stored outside the
            // pod.
            Self::Other { kind } => {
                !self.is_read_only() && !matches!(kind.as_str(), "ephemeral" | "gitRepo")
            }
            Self::EmptyDir { .. } | Self::Unknown { .. } | Self::Container => false,
        }
    }

    /// Whether the volume cannot be written, because it only shows the content of other objects.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        let Self::Other { kind } = self else { return false };
        matches!(kind.as_str(), "configMap" | "secret" | "projected" | "downwardAPI" | "image")
    }
}

/// The directory that Redis writes to, and the volume that holds it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Data {
    /// The absolute path in the container.
    pub dir: String,
    /// The volume that holds the directory.
    pub volume: Volume,
    /// The path at which that volume is mounted. Empty if there is no mount.
    pub mount_path: String,
    /// The JSON pointer to the mount in the workload. Empty if there is no mount.
    pub mount: String,
    /// The location of the mount, or else of the container.
    pub place: Place,
    /// The path and volume of each mount below the directory. Such a volume holds only the files
    /// under its own path.
    pub below: Vec<(String, Volume)>,
}

/// Finds the volume that holds a directory of a container, and the mounts below that directory.
pub(super) fn find_storage(
    index: &ObjectIndex<'_>,
    container: &Container<'_>,
    dir: String,
) -> Data {
    let workload_object = container.workload.object;
    // The directory is in the container's own layer, unless the loop finds a mount above it.
    let mut data = Data {
        dir,
        volume: Volume::Container,
        mount_path: String::new(),
        mount: String::new(),
        place: workload_object.place_of(&container.pointer),
        below: Vec::new(),
    };

    for (pointer, mount) in container.items("volumeMounts") {
        let field = |key: &str| mount.get(key).and_then(Value::as_str).unwrap_or_default();
        let mount_path = normalize_path(field("mountPath"));
        if is_within(&data.dir, &mount_path) {
            // The deepest mount above the directory holds it.
            if data.mount_path.len() < mount_path.len() {
                data.volume = volume_named(index, container, field("name"));
                data.mount_path = mount_path;
                data.place = workload_object.place_of(&pointer);
                data.mount = pointer;
            }
        } else if is_within(&mount_path, &data.dir) {
            data.below.push((mount_path, volume_named(index, container, field("name"))));
        }
    }
    data
}

/// Classifies the volume or claim template of this name in the container's pod.
fn volume_named(index: &ObjectIndex<'_>, container: &Container<'_>, name: &str) -> Volume {
    if container.workload.claim_template(name).is_some() {
        return Volume::Template { name: name.to_owned() };
    }
    let Some((_, volume)) = container.workload.volume(name) else {
        return Volume::Unknown { name: name.to_owned() };
    };

    let text_at = |pointer: &str| volume.pointer(pointer).and_then(Value::as_str);
    if let Some(claim_name) = text_at("/persistentVolumeClaim/claimName") {
        let key = ObjectKey {
            kind: "PersistentVolumeClaim".to_owned(),
            namespace: container.workload.object.namespace().to_owned(),
            name: claim_name.to_owned(),
        };
        let object = if index.get(&key).is_some() { Some(key) } else { None };
        return Volume::Claim { name: claim_name.to_owned(), object };
    }
    if let Some(path) = text_at("/hostPath/path") {
        return Volume::HostPath { path: path.to_owned() };
    }

    // Besides `name`, a volume has one field, which is named after its kind.
    let source = volume
        .as_object()
        .and_then(|fields| fields.iter().find(|(key, value)| *key != "name" && !value.is_null()));
    match source {
        // Kubernetes makes a volume without a source an `emptyDir`.
        None => Volume::EmptyDir { memory: false },
        Some((kind, options)) if kind == "emptyDir" => Volume::EmptyDir {
            memory: options.get("medium").and_then(Value::as_str) == Some("Memory"),
        },
        Some((kind, _)) => Volume::Other { kind: kind.clone() },
    }
}

impl Container<'_> {
    /// Describes the volume behind a path if it is an *outside volume*: one that may already have
    /// files before the manifests are applied. An example of the result is
    /// `config (hostPath /etc/redis)`. Returns `None` for any other volume.
    pub(super) fn outside_volume(&self, index: &ObjectIndex<'_>, path: &str) -> Option<String> {
        let data = find_storage(index, self, normalize_path(path));
        let source = match &data.volume {
            Volume::HostPath { path } => format!("hostPath {path}"),
            Volume::Other { kind } if data.volume.outlives_the_pod() => kind.clone(),
            Volume::Claim { name, object: None } => format!("claim {name}, which is in no file"),
            Volume::Claim { name, object: Some(key) } => {
                describe_existing_volume(index, &index.get(key)?.json, name)?
            }
            Volume::Template { name } => {
                let (_, template) = self.workload.claim_template(name)?;
                describe_existing_volume(index, template, &first_claim_name(&self.workload, name))?
            }
            _ => return None,
        };

        let volume_name = self.workload.object.str_at(&format!("{}/name", data.mount))?;
        Some(format!("{volume_name} ({source})"))
    }
}

impl Object {
    /// Whether the object is a hostPath `PersistentVolume` without node affinity. It is then a
    /// different directory on each node, and keeps no pod on one node.
    #[doc(hidden)]
    pub fn is_unpinned_host_path(&self) -> bool {
        self.kind() == "PersistentVolume"
            && self.at("/spec/hostPath/path").is_some()
            && self.at("/spec/nodeAffinity/required").is_none()
    }
}

impl Data {
    /// Whether the directory is on a hostPath of the pod, or on a claim that may bind a hostPath
    /// without node affinity.
    pub fn may_be_on_host_path(&self, index: &ObjectIndex<'_>, workload: &Workload<'_>) -> bool {
        matches!(self.volume, Volume::HostPath { .. })
            || self.bindable_volumes(index, workload).into_iter().any(Object::is_unpinned_host_path)
    }

    /// Returns the location that puts the directory into `/tmp` of its host, if one does.
    pub fn place_in_host_tmp(
        &self,
        index: &ObjectIndex<'_>,
        workload: &Workload<'_>,
    ) -> Option<Place> {
        const HOST_PATH: &str = "/hostPath/path";
        let object = workload.object;
        if let Volume::HostPath { path } = &self.volume {
            let (pointer, _) = workload.volume(object.str_at(&format!("{}/name", self.mount))?)?;
            return is_within(path, "/tmp").then(|| object.place_of(&(pointer + HOST_PATH)));
        }

        let pointer = format!("/spec{HOST_PATH}");
        let volumes = self.bindable_volumes(index, workload);
        let is_in_tmp = |volume: &&Object| is_within(json::text(&volume.json, &pointer), "/tmp");
        match volumes.first() {
            Some(volume) if volumes.iter().all(is_in_tmp) => Some(volume.place_of(&pointer)),
            _ => object.compose()?.mounts.in_host_tmp.get(&self.mount_path).cloned(),
        }
    }

    /// Returns the `PersistentVolume`s of the manifests that the directory's claim may bind.
    fn bindable_volumes<'s>(
        &self,
        index: &'s ObjectIndex<'_>,
        workload: &Workload<'_>,
    ) -> Vec<&'s Object> {
        let claim = match &self.volume {
            Volume::Claim { name, object: Some(key) } => {
                index.get(key).map(|it| (&it.json, name.clone()))
            }
            Volume::Template { name } => {
                workload.claim_template(name).map(|(_, it)| (it, first_claim_name(workload, name)))
            }
            _ => None,
        };
        let Some((claim, name)) = claim else { return Vec::new() };
        let volumes = index.of_kind("PersistentVolume", "").iter().copied();
        volumes.filter(|it| may_bind(claim, &name, it)).collect()
    }
}

/// Returns the name of the claim that a claim template gives the first pod of a StatefulSet.
fn first_claim_name(workload: &Workload<'_>, template_name: &str) -> String {
    format!("{template_name}-{}-0", workload.object.name())
}

/// Whether Kubernetes may bind the claim to this `PersistentVolume`. If either names a partner,
/// that decides. Otherwise their storage classes must match.
fn may_bind(claim: &Value, claim_name: &str, volume: &Object) -> bool {
    let requested_volume = json::text(claim, "/spec/volumeName");
    if !requested_volume.is_empty() {
        return requested_volume == volume.name();
    }
    if let Some(reserved_for) = volume.str_at("/spec/claimRef/name") {
        return reserved_for == claim_name;
    }

    let volume_class = json::text(&volume.json, "/spec/storageClassName");
    match claim["spec"]["storageClassName"].as_str() {
        Some(claim_class) => claim_class == volume_class,
        // A claim without a class gets the cluster's default, which the files do not show.
        None => volume_class.is_empty() || USUAL_DEFAULT_CLASSES.contains(&volume_class),
    }
}

/// Describes the existing volume that a claim binds. `None` if a provisioner creates an empty one.
fn describe_existing_volume(
    index: &ObjectIndex<'_>,
    claim: &Value,
    claim_name: &str,
) -> Option<String> {
    let requested_volume = json::text(claim, "/spec/volumeName");
    if !requested_volume.is_empty() {
        return Some(format!("PersistentVolume {requested_volume}"));
    }

    let class = claim["spec"]["storageClassName"].as_str();
    for volume in index.of_kind("PersistentVolume", "") {
        let is_match = match volume.str_at("/spec/claimRef/name") {
            Some(reserved_for) => reserved_for == claim_name,
            None => json::text(&volume.json, "/spec/storageClassName") == class.unwrap_or_default(),
        };
        if is_match {
            return Some(format!("PersistentVolume {}", volume.name()));
        }
    }

    // `storageClassName: ""` turns dynamic provisioning off, so the claim can only bind a volume
    // that the cluster has already.
    if class == Some("") { Some("a PersistentVolume that is in no file".to_owned()) } else { None }
}

/// Whether the path `inner` is the directory `outer`, or lies below it.
fn is_within(inner: &str, outer: &str) -> bool {
    outer == "/" || path_below(inner, outer).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ManifestSet;
    use rstest::rstest;

    #[rstest]
    #[case("hostPath: {path: /srv}", "", Some("v (hostPath /srv)"))]
    #[case("nfs: {server: nas, path: /srv}", "", Some("v (nfs)"))]
    #[case(
        "persistentVolumeClaim: {claimName: c}",
        "storageClassName: manual",
        Some("v (PersistentVolume disk)")
    )]
    #[case(
        "persistentVolumeClaim: {claimName: c}",
        "volumeName: old",
        Some("v (PersistentVolume old)")
    )]
    #[case(
        "persistentVolumeClaim: {claimName: c}",
        "storageClassName: ''",
        Some("v (a PersistentVolume that is in no file)")
    )]
    #[case(
        "persistentVolumeClaim: {claimName: other}",
        "",
        Some("v (claim other, which is in no file)")
    )]
    #[case("persistentVolumeClaim: {claimName: c}", "storageClassName: gp3", None)]
    #[case("persistentVolumeClaim: {claimName: c}", "", None)]
    #[case("emptyDir: {}", "", None)]
    #[case("configMap: {name: conf}", "", None)]
    fn only_a_volume_that_exists_beforehand_may_have_files(
        #[case] source: &str,
        #[case] claim: &str,
        #[case] expected: Option<&str>,
    ) {
        let yaml = "
{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk}, spec: {storageClassName: manual, \
                    hostPath: {path: /srv}}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: c}, spec: {CLAIM}}
---
{apiVersion: v1, kind: Pod, metadata: {name: p},
 spec: {containers: [{name: a, volumeMounts: [{name: v, mountPath: /conf}]}], volumes: [{name: v, \
                    SOURCE}]}}";
        let set =
            ManifestSet::parse(&yaml.replace("SOURCE", source).replace("CLAIM", claim), "a.yaml")
                .expect("manifests");
        let index = ObjectIndex::new(&set);
        let container =
            set.workloads().flat_map(|workload| workload.containers()).next().expect("a container");
        assert_eq!(container.outside_volume(&index, "/conf/a.conf").as_deref(), expected);
        assert_eq!(container.outside_volume(&index, "/etc/a.conf"), None);
    }

    #[rstest]
    #[case::by_class("storageClassName: manual", "storageClassName: manual", true)]
    #[case::by_name("storageClassName: manual", "volumeName: disk", true)]
    #[case::reserved("storageClassName: manual, claimRef: {name: c}", "", true)]
    #[case::by_the_default_class("storageClassName: standard", "", true)]
    #[case::of_no_default_class("storageClassName: manual", "", false)]
    #[case::of_another_class("storageClassName: manual", "storageClassName: gp3", false)]
    #[case::of_another_claim("claimRef: {name: other}", "", false)]
    #[case::pinned("nodeAffinity: {required: {nodeSelectorTerms: []}}", "volumeName: disk", false)]
    fn a_claim_may_bind_a_host_path(
        #[case] volume: &str,
        #[case] claim: &str,
        #[case] expected: bool,
    ) {
        let yaml = "
{apiVersion: v1, kind: PersistentVolume, metadata: {name: disk}, spec: {hostPath: {path: /srv}, \
                    VOLUME}}
---
{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: c}, spec: {CLAIM}}
---
{apiVersion: v1, kind: Pod, metadata: {name: p}, spec: {containers: [{name: a, volumeMounts: \
                    [{name: v, mountPath: /data}]}],
 volumes: [{name: v, persistentVolumeClaim: {claimName: c}}]}}";
        let set =
            ManifestSet::parse(&yaml.replace("VOLUME", volume).replace("CLAIM", claim), "a.yaml")
                .expect("manifests");
        let index = ObjectIndex::new(&set);
        let container =
            set.workloads().flat_map(|workload| workload.containers()).next().expect("a container");
        assert_eq!(
            find_storage(&index, &container, "/data".into())
                .may_be_on_host_path(&index, &container.workload),
            expected
        );
    }

    #[rstest]
    #[case("/data", "/data", true)]
    #[case("/data/redis", "/data", true)]
    #[case("/database", "/data", false)]
    #[case("/data", "/", true)]
    #[case("/", "/data", false)]
    fn a_path_is_within_another_by_whole_parts(
        #[case] inner: &str,
        #[case] outer: &str,
        #[case] within: bool,
    ) {
        assert_eq!(is_within(inner, outer), within);
    }

    #[rstest]
    #[case("nfs", true)]
    #[case("vsphereVolume", true)]
    #[case("portworxVolume", true)]
    #[case("ephemeral", false)]
    #[case("configMap", false)]
    #[case("projected", false)]
    fn what_is_not_made_for_the_pod_outlives_it(#[case] kind: &str, #[case] outlives: bool) {
        assert_eq!(Volume::Other { kind: kind.to_owned() }.outlives_the_pod(), outlives);
    }

    #[test]
    fn a_path_is_made_clean() {
        assert_eq!(normalize_path("/data//x/./"), "/data/x");
        assert_eq!(normalize_path("./"), "/");
    }
}
