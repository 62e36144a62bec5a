//! What Flux and Argo CD delete when the declaration of a release goes away, and on which cluster they install it.

use super::{Declared, Installs, Releases};
use crate::manifest::{Object, ObjectKey, Workload};

/// A workload, claim or namespace that a declared release installs.
#[derive(Clone, Debug)]
pub(crate) struct Owned {
    pub(crate) key: ObjectKey,
    /// The identity of the release.
    pub(crate) release: String,
    /// That of the declaration, if it names one.
    pub(crate) namespace: String,
    pub(crate) cluster: String,
    /// Its data is deleted with the declaration.
    pub(crate) is_pruned: bool,
    tool: Option<Deployer>,
}

/// The cluster that a declaration installs on; empty for its own.
pub(super) fn cluster(declaration: &Object) -> String {
    const OWN: [&str; 4] = ["", "in-cluster", "https://kubernetes.default.svc", "https://kubernetes.default.svc.cluster.local"];
    let fields =
        ["/spec/destination/server", "/spec/destination/name", "/spec/kubeConfig/secretRef/name", "/spec/kubeConfig/configMapRef/name"];
    let names = fields.into_iter().filter_map(|field| declaration.str_at(field));
    names.map(|name| name.trim_end_matches('/').trim_end_matches(":443")).find(|name| !OWN.contains(name)).unwrap_or_default().to_owned()
}

/// Whether deleting this declaration deletes what it has installed.
pub(super) fn cascades(declaration: &Object) -> bool {
    let spec = &declaration.json["spec"];
    match declaration.kind() {
        "HelmRelease" | "Kustomization" if spec["suspend"] == true => false,
        "HelmRelease" => true,
        "Kustomization" => match spec["deletionPolicy"].as_str() {
            None | Some("MirrorPrune") => spec["prune"] == true,
            Some(policy) => policy != "Orphan",
        },
        _ => declaration.json["metadata"]["finalizers"].to_string().contains("resources-finalizer.argocd.argoproj.io"),
    }
}

/// What applies an object to the cluster. Each honours only its own marks.
#[derive(Clone, Copy, Debug)]
enum Deployer {
    Helm,
    Flux,
    ArgoCd,
}

/// What a change takes out of the manifests.
#[derive(Clone, Copy)]
enum Removed {
    Object,
    Release,
}

impl Deployer {
    fn keeps(self, object: &Object, removed: Removed) -> bool {
        let has = |field: &str, key: &str, word: &str| {
            object.json["metadata"][field][key].as_str().is_some_and(|text| text.split(',').any(|part| part.trim() == word))
        };
        let has_option = |option| has("annotations", "argocd.argoproj.io/sync-options", option);
        match (self, removed) {
            (Self::Helm, _) => has("annotations", "helm.sh/resource-policy", "keep"),
            (Self::Flux, _) => ["annotations", "labels"].iter().any(|field| has(field, "kustomize.toolkit.fluxcd.io/prune", "disabled")),
            (Self::ArgoCd, Removed::Object) => has_option("Prune=false"),
            (Self::ArgoCd, Removed::Release) => has_option("Delete=false") || Self::Helm.keeps(object, removed),
        }
    }
}

/// The tool that applies the object, if one of these releases has it. A release without a namespace may install in any.
fn tool_of(object: &Object, owned: &[Owned]) -> Option<Deployer> {
    let is_object = |key: &ObjectKey| {
        key.name == object.name() && key.kind == object.kind() && ["", object.namespace()].contains(&key.namespace.as_str())
    };
    owned.iter().filter(|one| is_object(&one.key)).find_map(|one| one.tool)
}

impl Object {
    fn holds_data(&self) -> bool {
        matches!(self.kind(), "PersistentVolumeClaim" | "Namespace")
            || self.str_at("/spec/persistentVolumeClaimRetentionPolicy/whenDeleted") == Some("Delete")
    }

    /// Whether its data stays in the cluster when it leaves the manifests.
    /// Without a declaration, Helm applies a chart, and the mark of any other object shows its tool.
    pub(crate) fn is_protected_from_pruning(&self, releases: Option<&Releases>) -> bool {
        let keeps = |tool: Deployer| tool.keeps(self, Removed::Object);
        let is_of_chart = || self.place.file.iter().any(|part| part == "templates");
        let any_keeps = || if is_of_chart() { keeps(Deployer::Helm) } else { keeps(Deployer::Flux) || keeps(Deployer::ArgoCd) };
        self.holds_data() && releases.and_then(|all| tool_of(self, &all.owned)).map_or_else(any_keeps, keeps)
    }
}

impl Declared {
    /// Under another identity, its tool uninstalls it and installs it again.
    pub(super) fn identity(&self) -> String {
        let release = match &self.installs {
            Ok(Installs::Chart(release)) if self.kind == "HelmRelease" => release.name.as_ref().filter(|name| **name != self.name),
            _ => None,
        };
        release.map_or_else(|| self.subject(), |name| format!("{} (release {name})", self.subject()))
    }

    /// `None` for a chart that kustomize only renders.
    fn tool(&self) -> Option<Deployer> {
        match self.kind.as_str() {
            "Kustomization" => Some(Deployer::Flux),
            "Application" => Some(Deployer::ArgoCd),
            "chart" => None,
            _ => Some(Deployer::Helm),
        }
    }

    /// `nested` is what the releases in its folder install.
    pub(in crate::manifest) fn owned(&self, objects: &[Object], nested: &[Owned]) -> Vec<Owned> {
        // A folder that holds its own declaration is not always read through it.
        let counts = self.cascades && self.folder().is_none_or(|folder| !self.place.file.starts_with(&folder.path));
        let owned = |object: &Object| {
            let tool = tool_of(object, nested).or(self.tool());
            Owned {
                key: object.key(),
                release: self.identity(),
                namespace: self.namespace.clone(),
                cluster: self.cluster.clone(),
                is_pruned: counts && object.holds_data() && !tool.is_some_and(|tool| tool.keeps(object, Removed::Release)),
                tool,
            }
        };
        objects.iter().filter(|object| object.holds_data() || Workload::of(object).is_some()).map(owned).collect()
    }
}
