//! Which release applies an object, and when Helm, Flux or Argo CD deletes it.

use super::{Declared, Installs, Release, Source};
use crate::{
    base::root::Root,
    manifest::{
        Object, ObjectKey,
        object::{files, json::list, yaml},
    },
};
use std::{collections::BTreeSet, fmt};

const CHART_NAME: &str = "chart name";
const OPTIONS_OF_APPLICATION: &str =
    "Argo CD 3.4 or later, which honours the sync options of the Application";
const IN_PLACE: &str = "Flux 2.9 or later, which honours `chartNameChangeStrategy`";

/// A declared release, with all that decides whether its tool deletes what it has applied.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Owner {
    /// Of the declaration. Its namespace is empty if it names none.
    pub(crate) key: ObjectKey,
    /// Where it installs; empty for its own cluster.
    pub(crate) cluster: String,
    /// `None` for a chart that kustomize only renders.
    tool: Option<Deployer>,
    /// Deleting the declaration deletes what it has installed.
    cascades: bool,
    /// It deletes an object that leaves it.
    prunes: bool,
    /// It does so without a manual sync.
    is_automated: bool,
    /// Argo CD's options for all its objects.
    sync_options: Vec<String>,
    /// Flux uninstalls a HelmRelease if one of these changes. An empty value is unknown.
    target: Vec<(&'static str, String)>,
    takes_new_chart_name: bool,
}

/// The objects that a release applies itself, without those of the releases among them.
#[derive(Clone, Debug)]
pub(crate) struct Owned {
    pub(crate) owner: Owner,
    keys: BTreeSet<ObjectKey>,
}

/// Why a change deletes an object from the cluster.
#[derive(Clone, Debug)]
pub(crate) struct Removal {
    pub(crate) why: String,
    /// The versions of its tool that keep the object.
    pub(crate) unless: Option<&'static str>,
    /// The annotation that would keep it; `None` if no file shows its tool.
    pub(crate) mark: Option<&'static str>,
    /// It does not depend on how the manifests are applied.
    pub(crate) is_certain: bool,
}

impl Removal {
    /// Says it of this object, as a part of a sentence.
    pub(crate) fn of(&self, key: &ObjectKey) -> String {
        let verb = if self.is_certain && self.unless.is_none() { "deletes" } else { "may delete" };
        format!("the change {verb} {key}, because {}", self.why)
    }

    fn because(why: String) -> Self {
        Self { why, unless: None, mark: None, is_certain: true }
    }
}

/// What applies an object to the cluster. Each honours only its own marks.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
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
    /// The labels and annotations that keep an object, the usual one first.
    fn marks(self, removed: Removed) -> &'static [&'static str] {
        const OF_HELM: &str = "helm.sh/resource-policy: keep";
        match (self, removed) {
            (Self::Helm, _) => &[OF_HELM],
            (Self::Flux, _) => &[
                "kustomize.toolkit.fluxcd.io/prune: disabled",
                "kustomize.toolkit.fluxcd.io/reconcile: disabled",
                "kustomize.toolkit.fluxcd.io/ssa: Ignore",
            ],
            (Self::ArgoCd, Removed::Object) => &["argocd.argoproj.io/sync-options: Prune=false"],
            (Self::ArgoCd, Removed::Release) => {
                &["argocd.argoproj.io/sync-options: Delete=false", OF_HELM]
            }
        }
    }

    /// The removal, unless the object has a mark against it.
    fn carries_out(self, removal: Removal, object: &Object, removed: Removed) -> Option<Removal> {
        let has = |(key, word): (&str, &str)| {
            let fields =
                ["annotations"].into_iter().chain((self == Self::Flux).then_some("labels"));
            let values = fields.filter_map(|field| object.json["metadata"][field][key].as_str());
            values
                .flat_map(|text| text.split(','))
                .any(|part| part.trim().eq_ignore_ascii_case(word))
        };
        let marks = self.marks(removed);
        (!marks.iter().filter_map(|mark| mark.split_once(": ")).any(has))
            .then(|| Removal { mark: marks.first().copied(), ..removal })
    }
}

impl Owner {
    pub(super) fn of(
        kind: &str,
        name: &str,
        declaration: &Object,
        installs: Option<&Installs>,
        root: &Root,
    ) -> Self {
        let spec = &declaration.json["spec"];
        let cascades = match kind {
            "HelmRelease" | "Kustomization" if spec["suspend"] == true => false,
            // helmfile uninstalls it for `installed: false`. Otherwise Helm refuses its objects to
            // another release.
            "HelmRelease" | "release" => true,
            "Kustomization" => match spec["deletionPolicy"].as_str() {
                None | Some("MirrorPrune") => spec["prune"] == true,
                Some(policy) => policy != "Orphan",
            },
            _ => declaration.json["metadata"]["finalizers"]
                .to_string()
                .contains("resources-finalizer.argocd.argoproj.io"),
        };
        let target = match installs {
            Some(Installs::Chart(release)) if kind == "HelmRelease" => vec![
                ("release name", release.name.clone().unwrap_or_default()),
                ("target namespace", release.namespace.clone().unwrap_or_default()),
                (
                    "storage namespace",
                    spec["storageNamespace"]
                        .as_str()
                        .filter(|name| *name != declaration.namespace())
                        .unwrap_or("its own")
                        .to_owned(),
                ),
                (CHART_NAME, chart_name(release, root).unwrap_or_default()),
            ],
            _ => Vec::new(),
        };
        Self {
            key: ObjectKey {
                kind: kind.into(),
                namespace: declaration.namespace().into(),
                name: name.into(),
            },
            cluster: cluster(declaration),
            tool: match kind {
                "Kustomization" => Some(Deployer::Flux),
                "Application" => Some(Deployer::ArgoCd),
                "chart" => None,
                _ => Some(Deployer::Helm),
            },
            cascades,
            prunes: spec["prune"] != false,
            is_automated: kind != "Application" || spec["syncPolicy"]["automated"]["prune"] == true,
            sync_options: list(spec, "/syncPolicy/syncOptions")
                .iter()
                .filter_map(|option| Some(option.as_str()?.to_owned()))
                .collect(),
            target,
            takes_new_chart_name: spec["upgrade"]["chartNameChangeStrategy"] == "InPlaceUpdate",
        }
    }

    /// Whether both are one declaration. One without a namespace may be in any.
    pub(crate) fn is(&self, other: &Self) -> bool {
        (&self.key.kind, &self.key.name) == (&other.key.kind, &other.key.name)
            && may_be_equal(&self.key.namespace, &other.key.namespace)
    }

    /// Why it deletes an object of its own. `now` is the release after the change, `is_dropped`
    /// says that it no longer has the object, and `of_declaration` why the release above it deletes
    /// the declaration.
    pub(crate) fn deletes(
        &self,
        object: &Object,
        now: Option<&Self>,
        is_dropped: bool,
        of_declaration: Option<Removal>,
    ) -> Option<Removal> {
        let tool = self.tool?;
        let with_option = |removal: Removal, option: &str| Removal {
            unless: removal.unless.or(self
                .sync_options
                .iter()
                .any(|own| own == option)
                .then_some(OPTIONS_OF_APPLICATION)),
            ..removal
        };
        let gone = of_declaration.or_else(|| {
            now.is_none().then(|| Removal::because(format!("{self} is renamed or removed")))
        });
        let gone =
            gone.filter(|_| self.cascades).map(|removal| with_option(removal, "Delete=false"));
        let uninstalled = gone.into_iter().chain(now.and_then(|now| self.reinstallation(now)));
        let pruned = now
            .filter(|_| is_dropped)
            .and_then(|now| self.pruning(now, object))
            .map(|removal| with_option(removal, "Prune=false"));
        uninstalled
            .filter_map(|removal| tool.carries_out(removal, object, Removed::Release))
            .chain(pruned.and_then(|removal| tool.carries_out(removal, object, Removed::Object)))
            .min_by_key(|removal| removal.unless.is_some())
    }

    fn pruning(&self, now: &Self, object: &Object) -> Option<Removal> {
        let is_certain = self.is_automated || now.is_automated;
        let why = format!(
            "{self} no longer applies {}{}",
            object.name(),
            if is_certain { "" } else { ", and a manual sync may prune it" }
        );
        (self.prunes || now.prunes).then(|| Removal { is_certain, ..Removal::because(why) })
    }

    fn reinstallation(&self, now: &Self) -> Option<Removal> {
        let ((what, _), _) = self
            .target
            .iter()
            .zip(&now.target)
            .find(|((_, old), (_, new))| !may_be_equal(old, new))?;
        let flux = if *what == CHART_NAME { "Flux 2.2 or later" } else { "Flux" };
        let unless = (*what == CHART_NAME && now.takes_new_chart_name).then_some(IN_PLACE);
        Some(Removal {
            unless,
            ..Removal::because(format!("{flux} uninstalls {self} when its {what} changes"))
        })
    }
}

/// `HelmRelease redis`.
impl fmt::Display for Owner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.key.kind, self.key.name)
    }
}

fn may_be_equal(one: &str, other: &str) -> bool {
    one.is_empty() || other.is_empty() || one == other
}

fn chart_name(release: &Release, root: &Root) -> Option<String> {
    match &release.source {
        Source::Remote(remote) => remote.name.split('@').next().map(str::to_owned),
        Source::Local(folder) => Some(
            yaml::embedded(&files::read_text(&folder.join("Chart.yaml"), root).ok()?)?["name"]
                .as_str()?
                .to_owned(),
        ),
    }
}

fn cluster(declaration: &Object) -> String {
    const OWN: [&str; 4] = [
        "",
        "in-cluster",
        "https://kubernetes.default.svc",
        "https://kubernetes.default.svc.cluster.local",
    ];
    let fields = [
        "/spec/destination/server",
        "/spec/destination/name",
        "/spec/kubeConfig/secretRef/name",
        "/spec/kubeConfig/configMapRef/name",
    ];
    let names = fields.into_iter().filter_map(|field| declaration.str_at(field));
    names
        .map(|name| name.trim_end_matches('/').trim_end_matches(":443"))
        .find(|name| !OWN.contains(name))
        .unwrap_or_default()
        .to_owned()
}

impl Owned {
    /// A release without a namespace may install in any.
    pub(crate) fn has(&self, key: &ObjectKey) -> bool {
        self.keys.contains(key)
            || self.keys.contains(&ObjectKey { namespace: String::new(), ..key.clone() })
    }
}

impl Object {
    /// Why it is deleted when it leaves manifests that no file declares. Helm applies a chart; of
    /// other objects, a mark shows the tool.
    pub(crate) fn removal_without_owner(&self) -> Option<Removal> {
        let by = |tool: Deployer, who: &str| {
            tool.carries_out(
                Removal::because(format!("{who} deletes what leaves its files")),
                self,
                Removed::Object,
            )
        };
        if self.is_of_chart() {
            return by(Deployer::Helm, "Helm");
        }
        let removal =
            by(Deployer::Flux, "a pruning apply").and(by(Deployer::ArgoCd, "a pruning apply"))?;
        Some(Removal { mark: None, is_certain: false, ..removal })
    }

    /// Why a new version of it is deleted and created again in the place of `old`.
    pub(crate) fn recreation(&self, old: &Self) -> Option<Removal> {
        let annotation =
            |object: &Self, name: &str| object.json["metadata"]["annotations"][name].to_string();
        let is_forced = |object: &Self| {
            ["Force=true", "Replace=true"].iter().all(|option| {
                annotation(object, "argocd.argoproj.io/sync-options").contains(*option)
            })
        };
        let by_helm = annotation(self, "helm.sh/hook")
            .contains("upgrade")
            .then_some("Helm creates a hook again at each upgrade");
        let by_argo = (is_forced(self) && !is_forced(old))
            .then_some("Argo CD creates it again with `Force=true,Replace=true`");
        by_helm.or(by_argo).map(|why| Removal::because(why.into()))
    }

    pub(crate) fn is_of_chart(&self) -> bool {
        self.place.file.iter().any(|part| part == "templates")
    }
}

impl Declared {
    /// `nested` is what the releases in its folder install.
    pub(in crate::manifest) fn owned(&self, objects: &[Object], nested: &[Owned]) -> Option<Owned> {
        let of_others: BTreeSet<&ObjectKey> = nested.iter().flat_map(|other| &other.keys).collect();
        let is_own = |key: &ObjectKey| {
            !of_others.contains(key)
                && !of_others.contains(&ObjectKey { namespace: String::new(), ..key.clone() })
        };
        self.owner.tool.map(|_| Owned {
            owner: self.owner.clone(),
            keys: objects.iter().map(Object::key).filter(is_own).collect(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Remote, *};
    use crate::{
        base::root::Root,
        manifest::{Place, embedded},
    };
    use rstest::rstest;

    fn object(text: &str) -> Object {
        Object::made(embedded(text).expect("YAML"), Place::default())
    }

    /// A declaration with these fields, of the chart that the field `chart` names.
    fn owner(kind: &str, fields: &str) -> Owner {
        let declaration = object(&format!(
            "{{metadata: {{namespace: a, finalizers: [resources-finalizer.argocd.argoproj.io]}}, \
             spec: {{{fields}}}}}"
        ));
        let chart =
            Source::Remote(Remote::at(declaration.str_at("/spec/chart").unwrap_or("kv"), ""));
        Owner::of(
            kind,
            "kv",
            &declaration,
            Some(&Installs::Chart(Release::of(chart))),
            Root::CURRENT,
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
        let removal = owner(kind, before).deletes(
            &claim,
            after.map(|fields| owner(kind, fields)).as_ref(),
            is_dropped,
            None,
        );
        let text = removal
            .map(|one| one.unless.map_or(one.why, |version| format!("unless {version}")))
            .unwrap_or_default();
        assert!(text.contains(expected) && text.is_empty() == expected.is_empty(), "{text}");
    }
}
