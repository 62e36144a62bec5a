//! Where Redis keeps its data: the effective directory, and the volume behind it.

use crate::manifest::{Container, Index, Object, ObjectKey, Place, Workload, json};
use serde_json::Value;

/// The default storage classes of kind, minikube, k3s, Docker Desktop and AKS.
const USUAL_DEFAULT_CLASSES: [&str; 4] = ["standard", "local-path", "hostpath", "default"];

/// What a directory of a container is kept on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Volume {
    /// A claim of this name; the object where the set has it.
    Claim {
        /// `spec.volumes[].persistentVolumeClaim.claimName`.
        name: String,
        /// Its key; `None` where the set has no such claim.
        object: Option<ObjectKey>,
    },
    /// A claim template of a StatefulSet: a claim of its own for each pod.
    Template {
        /// `spec.volumeClaimTemplates[].metadata.name`.
        name: String,
    },
    /// Gone with the pod.
    EmptyDir {
        /// It lives in memory.
        memory: bool,
    },
    /// A directory of the node.
    HostPath {
        /// On the node.
        path: String,
    },
    /// A volume of another kind: `nfs`, `csi`, `configMap`.
    Other {
        /// The field's name.
        kind: String,
    },
    /// A mount that names no volume of the pod.
    Unknown {
        /// The name that is mounted.
        name: String,
    },
    /// Nothing is mounted there: the container's own layer, gone when the container is replaced.
    Container,
}

impl Volume {
    /// Words in a volume's name or path that show that it is not for the data of Redis.
    pub(crate) const OTHER_FILES: &[&str] = &[
        "backup", "backups", "log", "logs", "conf", "config", "etc", "certs", "tls", "ssl",
        "modules", "scripts", "secrets", "run", "sock", "socket", "sockets", "tmp",
    ];

    /// Whether what is written there outlives the pod.
    #[must_use]
    pub fn outlives_the_pod(&self) -> bool {
        match self {
            Self::Claim { .. } | Self::Template { .. } | Self::HostPath { .. } => true,
            // Every kind that is not made for the pod and from the cluster's own objects is kept
            // somewhere else: nfs, csi, vsphereVolume …
            Self::Other { kind } => {
                !self.is_read_only() && !matches!(kind.as_str(), "ephemeral" | "gitRepo")
            }
            Self::EmptyDir { .. } | Self::Unknown { .. } | Self::Container => false,
        }
    }

    /// Whether nothing can be written there: it shows files that others hold.
    #[must_use]
    pub fn is_read_only(&self) -> bool {
        matches!(self, Self::Other { kind } if matches!(kind.as_str(), "configMap" | "secret" | "projected" | "downwardAPI" | "image"))
    }
}

/// The directory that Redis writes to.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Data {
    /// Absolute, within the container.
    pub dir: String,
    /// What it is kept on.
    pub volume: Volume,
    /// The mount's path; empty without a mount.
    pub mount_path: String,
    /// The pointer to the mount in the workload; empty without a mount.
    pub mount: String,
    /// Where the mount stands, else where the container does.
    pub place: Place,
    /// Mounts below the directory, each with what it is kept on: only what lies under them is kept
    /// there.
    pub below: Vec<(String, Volume)>,
}

/// Finds what is behind a directory of a container.
pub(super) fn behind(set: &Index<'_>, container: &Container<'_>, dir: String) -> Data {
    let owner = container.workload.object;
    let place = owner.place_of(&container.pointer);
    let mut data = Data {
        dir,
        volume: Volume::Container,
        mount_path: String::new(),
        mount: String::new(),
        place,
        below: Vec::new(),
    };
    for (at, mount) in container.items("volumeMounts") {
        let text = |key: &str| mount.get(key).and_then(Value::as_str).unwrap_or_default();
        let path = clean(text("mountPath"));
        if is_within(&data.dir, &path) {
            // The deepest mount above the directory holds it.
            if data.mount_path.len() < path.len() {
                let volume = volume(set, container, text("name"));
                data = Data {
                    volume,
                    mount_path: path,
                    place: owner.place_of(&at),
                    mount: at,
                    ..data
                };
            }
        } else if is_within(&path, &data.dir) {
            data.below.push((path, volume(set, container, text("name"))));
        }
    }
    data
}

fn volume(set: &Index<'_>, container: &Container<'_>, name: &str) -> Volume {
    if container.workload.claim_template(name).is_some() {
        return Volume::Template { name: name.to_owned() };
    }
    let Some((_, volume)) = container.workload.volume(name) else {
        return Volume::Unknown { name: name.to_owned() };
    };
    let text = |pointer: &str| volume.pointer(pointer).and_then(Value::as_str);
    if let Some(claim) = text("/persistentVolumeClaim/claimName") {
        let namespace = container.workload.object.namespace().to_owned();
        let key = ObjectKey {
            kind: "PersistentVolumeClaim".to_owned(),
            namespace,
            name: claim.to_owned(),
        };
        let object = set.get(&key).is_some().then_some(key);
        return Volume::Claim { name: claim.to_owned(), object };
    }
    if let Some(path) = text("/hostPath/path") {
        return Volume::HostPath { path: path.to_owned() };
    }
    match volume
        .as_object()
        .into_iter()
        .flatten()
        .find(|(key, value)| *key != "name" && !value.is_null())
    {
        None => Volume::EmptyDir { memory: false },
        Some((key, value)) if key == "emptyDir" => Volume::EmptyDir {
            memory: value.get("medium").and_then(Value::as_str) == Some("Memory"),
        },
        Some((key, _)) => Volume::Other { kind: key.clone() },
    }
}

impl Container<'_> {
    /// The volume behind a path, in words, if it may have files before the manifests are applied.
    pub(super) fn outside_volume(&self, set: &Index<'_>, path: &str) -> Option<String> {
        let object = self.workload.object;
        let data = behind(set, self, clean(path));
        let source = match &data.volume {
            Volume::HostPath { path } => format!("hostPath {path}"),
            Volume::Other { kind } if data.volume.outlives_the_pod() => kind.clone(),
            Volume::Claim { name, object: None } => format!("claim {name}, which is in no file"),
            Volume::Claim { name, object: Some(key) } => {
                prepared_volume(set, &set.get(key)?.json, name)?
            }
            Volume::Template { name } => prepared_volume(
                set,
                self.workload.claim_template(name)?.1,
                &format!("{name}-{}-0", object.name()),
            )?,
            _ => return None,
        };
        Some(format!("{} ({source})", object.str_at(&format!("{}/name", data.mount))?))
    }
}

impl Object {
    /// Whether it is a `PersistentVolume` that is another directory on each node, and keeps no pod
    /// on one of them.
    pub(crate) fn is_unpinned_host_path(&self) -> bool {
        self.kind() == "PersistentVolume"
            && self.at("/spec/hostPath/path").is_some()
            && self.at("/spec/nodeAffinity/required").is_none()
    }
}

impl Data {
    /// Whether it is on a hostPath of the pod, or on a claim that may bind one without node
    /// affinity.
    pub(crate) fn may_be_on_host_path(&self, set: &Index<'_>, workload: &Workload<'_>) -> bool {
        let claim = match &self.volume {
            Volume::HostPath { .. } => return true,
            Volume::Claim { name, object: Some(key) } => {
                set.get(key).map(|claim| (&claim.json, name.clone()))
            }
            Volume::Template { name } => workload
                .claim_template(name)
                .map(|(_, template)| (template, format!("{name}-{}-0", workload.object.name()))),
            _ => None,
        };
        let Some((claim, name)) = claim else { return false };
        set.all
            .of_kind("PersistentVolume")
            .any(|volume| volume.is_unpinned_host_path() && may_bind(claim, &name, volume))
    }
}

/// A claim without a class gets the cluster's default, which the files do not show.
fn may_bind(claim: &Value, name: &str, volume: &Object) -> bool {
    let named = json::text(claim, "/spec/volumeName");
    if !named.is_empty() {
        return named == volume.name();
    }
    if let Some(reserved) = volume.str_at("/spec/claimRef/name") {
        return reserved == name;
    }

    let offered = json::text(&volume.json, "/spec/storageClassName");
    match claim["spec"]["storageClassName"].as_str() {
        Some(class) => class == offered,
        None => offered.is_empty() || USUAL_DEFAULT_CLASSES.contains(&offered),
    }
}

/// The existing volume that a claim of this name gets; `None` if a provisioner makes an empty one.
fn prepared_volume(set: &Index<'_>, claim: &Value, name: &str) -> Option<String> {
    let named = json::text(claim, "/spec/volumeName");
    if !named.is_empty() {
        return Some(format!("PersistentVolume {named}"));
    }

    let class = claim["spec"]["storageClassName"].as_str();
    for volume in set.all.of_kind("PersistentVolume") {
        let has_class =
            json::text(&volume.json, "/spec/storageClassName") == class.unwrap_or_default();
        if volume.str_at("/spec/claimRef/name").map_or(has_class, |reserved| reserved == name) {
            return Some(format!("PersistentVolume {}", volume.name()));
        }
    }
    (class == Some("")).then(|| "a PersistentVolume that is in no file".to_owned())
}

/// Without a slash at the end, and without `.` and double slashes.
pub(super) fn clean(path: &str) -> String {
    let parts: Vec<&str> =
        path.split('/').filter(|part| !part.is_empty() && *part != ".").collect();
    format!("/{}", parts.join("/"))
}

fn is_within(inner: &str, outer: &str) -> bool {
    outer == "/"
        || inner == outer
        || inner.strip_prefix(outer).is_some_and(|rest| rest.starts_with('/'))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::ManifestSet;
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
        let index = Index::of(&set);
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
        let index = Index::of(&set);
        let container =
            set.workloads().flat_map(|workload| workload.containers()).next().expect("a container");
        assert_eq!(
            behind(&index, &container, "/data".into())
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
        assert_eq!(clean("/data//x/./"), "/data/x");
        assert_eq!(clean("./"), "/");
    }
}
