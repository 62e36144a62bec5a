//! Works out which release applies an object, and when Helm, Flux or Argo CD deletes it.
//!
//! The `gate` command uses this to find out whether a change deletes an object that holds data. A
//! tool deletes an object when its release is uninstalled, or when the release no longer has it
//! (pruning). Each tool has annotations that protect an object from this.

use super::{ChartSource, Installs, Release, ReleaseDeclaration};
use crate::{
    Object, ObjectKey,
    object::{files, json::list, yaml},
};
use redis_conformance_base::root::BaseFolder;
use std::{collections::BTreeSet, fmt};

/// The name of the [`TargetSetting`] for the name of the chart.
const CHART_NAME: &str = "chart name";
const ARGO_WITH_SYNC_OPTIONS: &str =
    "Argo CD 3.4 or later, which honours the sync options of the Application";
const FLUX_WITH_IN_PLACE_UPDATE: &str =
    "Flux 2.9 or later, which honours `chartNameChangeStrategy`";

/// A declared release, with every setting that decides whether its tool deletes its objects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct OwningRelease {
    /// The key of the declaration. Its namespace is empty if the declaration names none.
    pub key: ObjectKey,
    /// The cluster into which it installs; empty for the cluster that has the declaration.
    pub cluster: String,
    /// The tool that applies the objects. `None` for a chart that kustomize only renders.
    tool: Option<Deployer>,
    /// Whether deleting the declaration deletes the objects that it has installed.
    cascades: bool,
    /// Whether the tool deletes an object that the release no longer has.
    prunes: bool,
    /// Whether the tool prunes without a manual sync.
    is_automated: bool,
    /// The sync options that an Argo CD Application sets for all its objects.
    sync_options: Vec<String>,
    /// The settings that identify the Helm release, such as its name and namespace. Flux uninstalls
    /// a HelmRelease if one of them changes. Empty for other kinds.
    target: Vec<TargetSetting>,
    /// Whether a HelmRelease asks for an upgrade in place when the name of its chart changes.
    takes_new_chart_name: bool,
}

/// One of the settings by which Flux identifies the Helm release of a HelmRelease.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct TargetSetting {
    /// The name that messages use, such as `release name`.
    name: &'static str,
    /// Empty if it is unknown.
    value: String,
}

/// The objects that a release applies itself. Those of its nested releases are not included.
#[derive(Clone, Debug)]
pub struct OwnedObjects {
    pub owner: OwningRelease,
    keys: BTreeSet<ObjectKey>,
}

/// The deletion of an object from the cluster by a change, and the reason for it.
#[derive(Clone, Debug)]
pub struct ObjectRemoval {
    pub why: String,
    /// The versions of the tool that keep the object. `None` if all versions delete it.
    pub kept_by_versions: Option<&'static str>,
    /// The annotation that would keep the object. `None` if no file shows which tool applies it.
    pub keep_annotation: Option<&'static str>,
    /// Whether the object is deleted however the manifests are applied.
    pub is_certain: bool,
}

impl ObjectRemoval {
    /// Describes the removal of this object, as a part of a sentence.
    pub fn describe(&self, key: &ObjectKey) -> String {
        let verb = if self.is_certain && self.kept_by_versions.is_none() {
            "deletes"
        } else {
            "may delete"
        };
        format!("the change {verb} {key}, because {}", self.why)
    }

    fn because(why: String) -> Self {
        Self { why, kept_by_versions: None, keep_annotation: None, is_certain: true }
    }
}

/// The tool that applies an object to the cluster. Each tool honours only its own annotations.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Deployer {
    Helm,
    Flux,
    ArgoCd,
}

/// Whether a change takes a single object or a whole release out of the manifests.
#[derive(Clone, Copy)]
enum RemovalScope {
    Object,
    Release,
}

impl Deployer {
    fn for_kind(declaration_kind: &str) -> Option<Self> {
        match declaration_kind {
            "Kustomization" => Some(Self::Flux),
            "Application" => Some(Self::ArgoCd),
            // An entry of `helmCharts` in a kustomization is only rendered.
            "chart" => None,
            // This is a Flux `HelmRelease` or a `release` of helmfile.
            _ => Some(Self::Helm),
        }
    }

    /// Returns the labels and annotations that protect an object, the usual one first.
    fn protections(self, scope: RemovalScope) -> &'static [&'static str] {
        const HELM_KEEP: &str = "helm.sh/resource-policy: keep";
        match (self, scope) {
            (Self::Helm, _) => &[HELM_KEEP],
            (Self::Flux, _) => &[
                "kustomize.toolkit.fluxcd.io/prune: disabled",
                "kustomize.toolkit.fluxcd.io/reconcile: disabled",
                "kustomize.toolkit.fluxcd.io/ssa: Ignore",
            ],
            (Self::ArgoCd, RemovalScope::Object) => {
                &["argocd.argoproj.io/sync-options: Prune=false"]
            }
            (Self::ArgoCd, RemovalScope::Release) => {
                &["argocd.argoproj.io/sync-options: Delete=false", HELM_KEEP]
            }
        }
    }

    /// Returns the removal together with the annotation that would prevent it. `None` if the object
    /// is protected already.
    fn unless_protected(
        self,
        removal: ObjectRemoval,
        object: &Object,
        scope: RemovalScope,
    ) -> Option<ObjectRemoval> {
        let protections = self.protections(scope);
        if protections.iter().any(|protection| self.has_protection(object, protection)) {
            return None;
        }
        Some(ObjectRemoval { keep_annotation: protections.first().copied(), ..removal })
    }

    /// Whether an object has a protection, which is written as `key: value`. Only Flux also reads
    /// labels.
    fn has_protection(self, object: &Object, protection: &str) -> bool {
        let Some((key, wanted)) = protection.split_once(": ") else { return false };
        let fields: &[&str] =
            if self == Self::Flux { &["annotations", "labels"] } else { &["annotations"] };

        let metadata = &object.json["metadata"];
        fields
            .iter()
            .filter_map(|field| metadata[*field][key].as_str())
            .flat_map(|text| text.split(','))
            .any(|value| value.trim().eq_ignore_ascii_case(wanted))
    }
}

impl OwningRelease {
    /// Reads the settings of a declaration. Its `kind` is that of a Flux or Argo CD object,
    /// `release` for helmfile, or `chart` for kustomize.
    pub(super) fn from_declaration(
        kind: &str,
        name: &str,
        declaration: &Object,
        installs: Option<&Installs>,
        root: &BaseFolder,
    ) -> Self {
        let spec = &declaration.json["spec"];
        let target = match installs {
            Some(Installs::Chart(release)) if kind == "HelmRelease" => {
                identifying_settings(declaration, release, root)
            }
            _ => Vec::new(),
        };
        let sync_options = list(spec, "/syncPolicy/syncOptions")
            .iter()
            .filter_map(|option| option.as_str().map(str::to_owned))
            .collect();

        Self {
            key: ObjectKey {
                kind: kind.into(),
                namespace: declaration.namespace().into(),
                name: name.into(),
            },
            cluster: target_cluster(declaration),
            tool: Deployer::for_kind(kind),
            cascades: deletion_cascades(kind, declaration),
            // Only a Flux Kustomization has this field. The other kinds count as pruning.
            prunes: spec["prune"] != false,
            is_automated: kind != "Application" || spec["syncPolicy"]["automated"]["prune"] == true,
            sync_options,
            target,
            takes_new_chart_name: spec["upgrade"]["chartNameChangeStrategy"] == "InPlaceUpdate",
        }
    }

    /// Whether both are the same declaration. One without a namespace may be in any namespace.
    pub fn is_same_declaration(&self, other: &Self) -> bool {
        self.key.kind == other.key.kind
            && self.key.name == other.key.name
            && may_be_equal(&self.key.namespace, &other.key.namespace)
    }

    /// Returns why a change deletes an object of this release, or `None` if the object stays.
    ///
    /// * `successor` is the same release after the change; `None` if it is renamed or removed.
    /// * `is_dropped` means that the release no longer has the object.
    /// * `declaration_removal` is why the parent release deletes the declaration, if it does.
    pub fn removal_of_object(
        &self,
        object: &Object,
        successor: Option<&Self>,
        is_dropped: bool,
        declaration_removal: Option<ObjectRemoval>,
    ) -> Option<ObjectRemoval> {
        let tool = self.tool?;
        let mut removals: Vec<ObjectRemoval> = Vec::new();

        if let Some(removal) = self.cascading_deletion(successor, declaration_removal) {
            removals.extend(tool.unless_protected(removal, object, RemovalScope::Release));
        }
        if let Some(successor) = successor {
            if let Some(removal) = self.reinstallation(successor) {
                removals.extend(tool.unless_protected(removal, object, RemovalScope::Release));
            }
            if is_dropped && let Some(removal) = self.pruning(successor, object) {
                removals.extend(tool.unless_protected(removal, object, RemovalScope::Object));
            }
        }

        // Prefer a removal that does not depend on the version of the tool. `false` sorts first.
        removals.into_iter().min_by_key(|removal| removal.kept_by_versions.is_some())
    }

    /// Returns the removal that follows if the declaration itself is deleted.
    fn cascading_deletion(
        &self,
        successor: Option<&Self>,
        declaration_removal: Option<ObjectRemoval>,
    ) -> Option<ObjectRemoval> {
        if !self.cascades {
            return None;
        }

        let removal = match declaration_removal {
            Some(removal) => removal,
            // The declaration is still there after the change.
            None if successor.is_some() => return None,
            None => ObjectRemoval::because(format!("{self} is renamed or removed")),
        };
        Some(self.note_sync_option(removal, "Delete=false"))
    }

    /// Returns the removal of an object that the release no longer has. `None` if the release
    /// prunes neither before nor after the change.
    fn pruning(&self, successor: &Self, object: &Object) -> Option<ObjectRemoval> {
        if !self.prunes && !successor.prunes {
            return None;
        }

        let is_certain = self.is_automated || successor.is_automated;
        let caveat = if is_certain { "" } else { ", and a manual sync may prune it" };
        let why = format!("{self} no longer applies {}{caveat}", object.name());
        let removal = ObjectRemoval { is_certain, ..ObjectRemoval::because(why) };
        Some(self.note_sync_option(removal, "Prune=false"))
    }

    /// Notes that a newer Argo CD keeps the object, if the Application has this sync option.
    fn note_sync_option(&self, mut removal: ObjectRemoval, option: &str) -> ObjectRemoval {
        if removal.kept_by_versions.is_none() && self.sync_options.iter().any(|own| own == option) {
            removal.kept_by_versions = Some(ARGO_WITH_SYNC_OPTIONS);
        }
        removal
    }

    /// Returns the removal that follows if Flux uninstalls the release to install it again.
    fn reinstallation(&self, successor: &Self) -> Option<ObjectRemoval> {
        let mut settings = self.target.iter().zip(&successor.target);
        let (changed_setting, _) =
            settings.find(|(old, new)| !may_be_equal(&old.value, &new.value))?;

        let is_chart_name = changed_setting.name == CHART_NAME;
        let flux = if is_chart_name { "Flux 2.2 or later" } else { "Flux" };
        let mut removal = ObjectRemoval::because(format!(
            "{flux} uninstalls {self} when its {} changes",
            changed_setting.name
        ));
        if is_chart_name && successor.takes_new_chart_name {
            removal.kept_by_versions = Some(FLUX_WITH_IN_PLACE_UPDATE);
        }
        Some(removal)
    }
}

/// Shows the kind and the name, such as `HelmRelease redis`.
impl fmt::Display for OwningRelease {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.key.kind, self.key.name)
    }
}

/// Compares two names, of which an empty one is unknown and may be anything.
fn may_be_equal(left: &str, right: &str) -> bool {
    left.is_empty() || right.is_empty() || left == right
}

/// Whether deleting a declaration deletes the objects that it has installed.
fn deletion_cascades(kind: &str, declaration: &Object) -> bool {
    let spec = &declaration.json["spec"];
    match kind {
        "HelmRelease" | "Kustomization" if spec["suspend"] == true => false,
        // `release` is that of helmfile, which uninstalls it for `installed: false`. A renamed one
        // has to be uninstalled too, because Helm refuses to give its objects to another release.
        "HelmRelease" | "release" => true,
        "Kustomization" => match spec["deletionPolicy"].as_str() {
            None | Some("MirrorPrune") => spec["prune"] == true,
            Some(policy) => policy != "Orphan",
        },
        // An Argo CD Application deletes its objects only if it has this finalizer.
        _ => {
            let finalizers = declaration.json["metadata"]["finalizers"].to_string();
            finalizers.contains("resources-finalizer.argocd.argoproj.io")
        }
    }
}

fn identifying_settings(
    helm_release: &Object,
    release: &Release,
    root: &BaseFolder,
) -> Vec<TargetSetting> {
    // No `storageNamespace` means the same as the HelmRelease's own namespace, so both get one
    // value. That value cannot be empty, which would mean unknown.
    let storage_namespace = match helm_release.json["spec"]["storageNamespace"].as_str() {
        Some(namespace) if namespace != helm_release.namespace() => namespace,
        _ => "its own",
    };

    let settings = [
        ("release name", release.name.clone().unwrap_or_default()),
        ("target namespace", release.namespace.clone().unwrap_or_default()),
        ("storage namespace", storage_namespace.to_owned()),
        (CHART_NAME, chart_name(release, root).unwrap_or_default()),
    ];
    settings.into_iter().map(|(name, value)| TargetSetting { name, value }).collect()
}

fn chart_name(release: &Release, root: &BaseFolder) -> Option<String> {
    match &release.source {
        // An OCI reference may end with `@` and a digest.
        ChartSource::Remote(remote) => remote.name.split('@').next().map(str::to_owned),
        ChartSource::Local(folder) => {
            let text = files::read_text(&folder.join("Chart.yaml"), root).ok()?;
            let metadata = yaml::embedded(&text)?;
            metadata["name"].as_str().map(str::to_owned)
        }
    }
}

/// Returns the cluster into which a declaration installs; empty for its own cluster.
fn target_cluster(declaration: &Object) -> String {
    const OWN_CLUSTER: [&str; 4] = [
        "",
        "in-cluster",
        "https://kubernetes.default.svc",
        "https://kubernetes.default.svc.cluster.local",
    ];
    const CLUSTER_FIELDS: [&str; 4] = [
        "/spec/destination/server",
        "/spec/destination/name",
        "/spec/kubeConfig/secretRef/name",
        "/spec/kubeConfig/configMapRef/name",
    ];

    CLUSTER_FIELDS
        .into_iter()
        .filter_map(|field| declaration.str_at(field))
        .map(|name| name.trim_end_matches('/').trim_end_matches(":443"))
        .find(|name| !OWN_CLUSTER.contains(name))
        .unwrap_or_default()
        .to_owned()
}

impl OwnedObjects {
    /// Whether the release applies this object. A release without a namespace may install in any.
    pub fn has(&self, key: &ObjectKey) -> bool {
        self.keys.contains(key) || self.keys.contains(&without_namespace(key))
    }
}

fn without_namespace(key: &ObjectKey) -> ObjectKey {
    ObjectKey { namespace: String::new(), ..key.clone() }
}

impl Object {
    /// Returns why this object is deleted when it leaves manifests that no file declares as a
    /// release. `None` if it is protected.
    ///
    /// Helm applies the objects of a chart. For other objects the tool is unknown, so a protection
    /// against either Flux or Argo CD counts.
    #[doc(hidden)]
    pub fn removal_without_owner(&self) -> Option<ObjectRemoval> {
        if self.is_of_chart() {
            return self.pruning_by(Deployer::Helm, "Helm");
        }

        // Each `?` returns `None` if the object is protected against that tool. The two removals
        // differ only in their annotation, which is left out because the tool is unknown.
        let _removal_by_flux = self.pruning_by(Deployer::Flux, "a pruning apply")?;
        let removal = self.pruning_by(Deployer::ArgoCd, "a pruning apply")?;
        Some(ObjectRemoval { keep_annotation: None, is_certain: false, ..removal })
    }

    fn pruning_by(&self, tool: Deployer, tool_name: &str) -> Option<ObjectRemoval> {
        let removal = ObjectRemoval::because(format!("{tool_name} deletes what leaves its files"));
        tool.unless_protected(removal, self, RemovalScope::Object)
    }

    /// Returns why `old` is deleted and this version of the object is created in its place. `None`
    /// if the object is updated in place.
    #[doc(hidden)]
    pub fn recreation(&self, old: &Self) -> Option<ObjectRemoval> {
        let why = if annotation_json(self, "helm.sh/hook").contains("upgrade") {
            "Helm creates a hook again at each upgrade"
        } else if is_force_replaced(self) && !is_force_replaced(old) {
            "Argo CD creates it again with `Force=true,Replace=true`"
        } else {
            return None;
        };
        Some(ObjectRemoval::because(why.into()))
    }

    /// Whether the object comes from the templates of a Helm chart.
    #[doc(hidden)]
    pub fn is_of_chart(&self) -> bool {
        self.place.file.iter().any(|part| part == "templates")
    }
}

/// Returns an annotation as JSON text, to search in it. A missing one gives `null`.
fn annotation_json(object: &Object, name: &str) -> String {
    object.json["metadata"]["annotations"][name].to_string()
}

fn is_force_replaced(object: &Object) -> bool {
    let options = annotation_json(object, "argocd.argoproj.io/sync-options");
    options.contains("Force=true") && options.contains("Replace=true")
}

impl ReleaseDeclaration {
    /// Returns those of the objects that this release applies itself, and not one of the `nested`
    /// releases in its folder. `None` for a chart that kustomize only renders.
    pub(crate) fn owned_objects(
        &self,
        objects: &[Object],
        nested: &[OwnedObjects],
    ) -> Option<OwnedObjects> {
        let applies_objects = self.owner.tool.is_some();
        if !applies_objects {
            return None;
        }

        let nested_keys: BTreeSet<&ObjectKey> =
            nested.iter().flat_map(|release| &release.keys).collect();
        let mut keys = BTreeSet::new();
        for key in objects.iter().map(Object::key) {
            if !nested_keys.contains(&key) && !nested_keys.contains(&without_namespace(&key)) {
                keys.insert(key);
            }
        }
        Some(OwnedObjects { owner: self.owner.clone(), keys })
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Remote, *};
    use crate::{Place, embedded};
    use redis_conformance_base::root::BaseFolder;
    use rstest::rstest;

    fn object(text: &str) -> Object {
        Object::made(embedded(text).expect("YAML"), Place::default())
    }

    /// A declaration with these fields, of the chart that the field `chart` names.
    fn owner(kind: &str, fields: &str) -> OwningRelease {
        let declaration = object(&format!(
            "{{metadata: {{namespace: a, finalizers: [resources-finalizer.argocd.argoproj.io]}}, \
             spec: {{{fields}}}}}"
        ));
        let chart = ChartSource::Remote(Remote::from_reference(
            declaration.str_at("/spec/chart").unwrap_or("kv"),
            "",
        ));
        OwningRelease::from_declaration(
            kind,
            "kv",
            &declaration,
            Some(&Installs::Chart(Release::new(chart))),
            BaseFolder::CURRENT,
        )
    }

    #[rstest]
    #[case::unchanged("HelmRelease", "", Some(""), false, "", "")]
    #[case::another_chart(
        "HelmRelease",
        "",
        Some("chart: store"),
        false,
        "",
        "Flux 2.2 or later uninstalls HelmRelease kv when its chart name"
    )]
    #[case::another_registry(
        "HelmRelease",
        "",
        Some("chart: 'oci://a.example/kv@sha256:1'"),
        false,
        "",
        ""
    )]
    #[case::in_place(
        "HelmRelease",
        "",
        Some("chart: b, upgrade: {chartNameChangeStrategy: InPlaceUpdate}"),
        false,
        "",
        "unless Flux 2.9"
    )]
    #[case::another_storage(
        "HelmRelease",
        "",
        Some("storageNamespace: b"),
        false,
        "",
        "when its storage namespace changes"
    )]
    #[case::the_default_storage("HelmRelease", "", Some("storageNamespace: a"), false, "", "")]
    #[case::kept_by_helm(
        "HelmRelease",
        "",
        Some("chart: store"),
        true,
        "helm.sh/resource-policy: keep",
        ""
    )]
    #[case::dropped("HelmRelease", "", Some(""), true, "", "HelmRelease kv no longer applies data")]
    #[case::suspended_before("HelmRelease", "suspend: true", None, true, "", "")]
    #[case::without_pruning("Kustomization", "prune: false", Some("prune: false"), true, "", "")]
    #[case::pruning_ends_too_late(
        "Kustomization",
        "prune: true",
        Some("prune: false"),
        true,
        "",
        "no longer applies"
    )]
    #[case::not_reconciled(
        "Kustomization",
        "prune: true",
        None,
        true,
        "kustomize.toolkit.fluxcd.io/reconcile: disabled",
        ""
    )]
    #[case::ignored(
        "Kustomization",
        "prune: true",
        None,
        true,
        "kustomize.toolkit.fluxcd.io/ssa: ignore",
        ""
    )]
    #[case::renamed("Application", "", None, true, "", "Application kv is renamed or removed")]
    #[case::of_helmfile("release", "", None, true, "", "release kv is renamed or removed")]
    #[case::by_hand("Application", "", Some(""), true, "", "a manual sync may prune it")]
    #[case::all_are_kept(
        "Application",
        "syncPolicy: {syncOptions: [Delete=false]}",
        None,
        true,
        "",
        "unless Argo CD 3.4"
    )]
    #[case::none_is_pruned(
        "Application",
        "syncPolicy: {syncOptions: [Prune=false]}",
        Some(""),
        true,
        "",
        "unless Argo CD 3.4"
    )]
    fn a_tool_deletes_a_claim(
        #[case] kind: &str,
        #[case] before: &str,
        #[case] after: Option<&str>,
        #[case] is_dropped: bool,
        #[case] mark: &str,
        #[case] expected: &str,
    ) {
        let claim = object(&format!("metadata: {{name: data, annotations: {{{mark}}}}}"));
        let removal = owner(kind, before).removal_of_object(
            &claim,
            after.map(|fields| owner(kind, fields)).as_ref(),
            is_dropped,
            None,
        );
        let text = removal.map_or_default(|one| {
            one.kept_by_versions.map_or(one.why, |version| format!("unless {version}"))
        });
        assert!(text.contains(expected) && text.is_empty() == expected.is_empty(), "{text}");
    }
}
