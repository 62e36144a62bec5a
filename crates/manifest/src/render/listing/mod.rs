//! Reads a kustomization that only lists releases and other objects without pods.
//!
//! This is a fast path that does not start kustomize.
//!
//! A GitOps repository has hundreds of such kustomizations, and starting kustomize for each takes
//! most of a run. In any doubt the functions here return `None`. Kustomize then builds the
//! kustomization, and reports its mistakes.

mod generators;
mod metadata;
mod patches;

use super::{
    kustomization::{Kustomization, RESOURCES},
    kustomize::KustomizeBuild,
    release::may_declare_release,
};
use crate::{
    ManifestSet, Object, Workload, is_built_in,
    object::{files, guard::Guard, json::list, pointer},
};
use redis_conformance_base::root::BaseFolder;
use serde_json::Value;
use std::{collections::HashSet, path::Path};

/// The built-in kinds in which a kustomization's `namespace:` sets only `metadata.namespace`, as it
/// does in custom resources. In other kinds it may set more, such as the subjects of a RoleBinding.
const NAMESPACED: [&str; 10] = [
    "EndpointSlice",
    "ConfigMap",
    "Secret",
    "Service",
    "PersistentVolumeClaim",
    "Ingress",
    "NetworkPolicy",
    "HorizontalPodAutoscaler",
    "PodDisruptionBudget",
    "ResourceClaimTemplate",
];

/// API groups of custom resources that are named like built-in groups.
const ADD_ON_GROUPS: [&str; 3] =
    ["gateway.networking.k8s.io", "externaldns.k8s.io", "snapshot.storage.k8s.io"];

/// The API versions and kinds that `namespace:` does not change.
const CLUSTER_SCOPED: [(&str, &str); 2] =
    [("v1", "PersistentVolume"), ("storage.k8s.io/v1", "StorageClass")];

/// A file that contains one of these texts is left to kustomize. The first two are prefixes of
/// annotations that it acts on. `<<:` is a YAML merge key, which it resolves in another order than
/// kubectl.
const KUSTOMIZE_MARKERS: [&str; 3] = ["config.kubernetes.io/", "kustomize.config.k8s.io/", "<<:"];

/// The `kind` that a kustomization file must have, which depends on the field that includes it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum KustomizationKind {
    Kustomization,
    Component,
}

impl KustomizationKind {
    fn name(self) -> &'static str {
        match self {
            Self::Kustomization => "Kustomization",
            Self::Component => "Component",
        }
    }

    fn api_version(self) -> String {
        let version = match self {
            Self::Kustomization => "v1beta1",
            Self::Component => "v1alpha1",
        };
        format!("kustomize.config.k8s.io/{version}")
    }
}

/// Returns the objects that kustomize would build. `None` if kustomize is needed, or if none of the
/// objects may declare a release.
pub(crate) fn read(build: &KustomizeBuild) -> Option<ManifestSet> {
    let mut objects = read_folder(
        &build.folder,
        build.edited.as_ref(),
        KustomizationKind::Kustomization,
        &Guard::default(),
        build.trust.root(),
    )?;
    if !objects.iter().any(|object| may_declare_release(object.api_version())) {
        return None;
    }

    for object in &mut objects {
        object.json.sort_all_objects();
    }
    // Namespaces come first.
    objects.sort_by_cached_key(|object| {
        (object.kind() != "Namespace", object.group().to_owned(), object.key())
    });
    Some(ManifestSet::of(objects))
}

/// Returns the objects of the kustomization in a folder. `edited` replaces that kustomization.
fn read_folder(
    folder: &Path,
    edited: Option<&Kustomization>,
    kind: KustomizationKind,
    parent_guard: &Guard,
    root: &BaseFolder,
) -> Option<Vec<Object>> {
    let real_folder = root.canonicalize(folder);
    // The guard refuses folders that include each other, or that are nested too deeply.
    let guard = parent_guard.follow(&real_folder).ok()?;
    let kustomization = Kustomization::edited_or_read(folder, edited, root).ok().flatten()?;
    let document = &kustomization.object;
    if !has_only_supported_fields(document, kind) {
        return None;
    }

    let mut objects = Vec::new();
    for field in RESOURCES {
        for entry in list(&document.json, field) {
            let entry = Path::new(entry.as_str()?);
            objects.extend(read_entry(field, entry, folder, &real_folder, &guard, root)?);
        }
    }
    objects.extend(generators::config_maps(&kustomization)?);

    patches::apply(&kustomization, &mut objects)?;
    for object in &mut objects {
        metadata::apply(document, object)?;
    }

    // Duplicate objects are left for kustomize to report. Setting the namespace can create more, as
    // when `a/redis` and `b/redis` both move to `c`. So the check is repeated afterwards.
    if objects.is_empty() || !are_distinct(&objects) {
        return None;
    }
    let Some(namespace) = document.str_at("/namespace") else { return Some(objects) };
    for object in &mut objects {
        set_namespace(object, namespace, document)?;
    }
    are_distinct(&objects).then_some(objects)
}

/// Returns the objects of one entry of `resources`, `bases` or `components`. `real_folder` is the
/// kustomization's `folder` with its links resolved.
fn read_entry(
    field: &str,
    entry: &Path,
    folder: &Path,
    real_folder: &Path,
    guard: &Guard,
    root: &BaseFolder,
) -> Option<Vec<Object>> {
    let path = files::normalize_path(&folder.join(entry));
    let real_path = real_folder.join(entry).canonicalize().ok()?;
    let is_ancestor = real_folder.starts_with(&real_path);
    // `path` has `..` removed from its text. After a symbolic link, as in `link/../base`, that
    // leads to another place than the file system does.
    if entry.is_absolute() || root.canonicalize(&path) != real_path || is_ancestor {
        return None;
    }

    if real_path.is_dir() {
        let kind = if field == "/components" {
            KustomizationKind::Component
        } else {
            KustomizationKind::Kustomization
        };
        read_folder(&path, None, kind, guard, root)
    } else if field == "/resources" && real_path.starts_with(real_folder) {
        read_file(&path, root)
    } else {
        // This is a file outside the folder, or a file in a field that should list folders.
        None
    }
}

fn has_only_supported_fields(kustomization: &Object, kind: KustomizationKind) -> bool {
    // A kustomization may leave out its `kind`, but a component must state it.
    if kind == KustomizationKind::Component && kustomization.kind() != kind.name() {
        return false;
    }
    let Some(fields) = kustomization.json.as_object() else { return false };
    fields.iter().all(|(field, value)| is_supported_field(field, value, kustomization, kind))
}

fn is_supported_field(
    field: &str,
    value: &Value,
    kustomization: &Object,
    kind: KustomizationKind,
) -> bool {
    match field {
        "apiVersion" => *value == kind.api_version(),
        "kind" => value == kind.name(),
        "resources" | "components" | "configMapGenerator" => value.is_array(),
        "generatorOptions" => !list(&kustomization.json, "/configMapGenerator").is_empty(),
        // In a component, the fields below would also change the objects of its parent.
        _ if kind == KustomizationKind::Component => false,
        "patches" | "labels" => value.is_array(),
        "commonAnnotations" => true,
        "namespace" => value.as_str().is_some_and(|name| !name.is_empty()),
        _ => false,
    }
}

/// Whether a value is a map with no other fields than the `known` ones.
fn has_only_fields(value: &Value, known: &[&str]) -> bool {
    let Some(fields) = value.as_object() else { return false };
    fields.keys().all(|field| known.contains(&field.as_str()))
}

/// Returns the objects of a resource file, if kustomize would copy all of them unchanged.
fn read_file(file: &Path, root: &BaseFolder) -> Option<Vec<Object>> {
    let text = files::read_text(file, root).ok()?;
    if KUSTOMIZE_MARKERS.iter().any(|marker| text.contains(marker)) {
        return None;
    }

    let mut set = ManifestSet::default();
    set.add_file_text(&text, file).ok()?;
    // The parser leaves a remark on YAML that kustomize reads in another way, such as `yes` or a
    // duplicate key.
    (set.remarks.is_empty() && set.objects.iter().all(is_plain_object)).then_some(set.objects)
}

/// Whether an object is simple enough for this fast path. It must have a name and run no pods. If
/// it has `annotations`, they must be a non-empty map of strings.
fn is_plain_object(object: &Object) -> bool {
    Workload::of(object).is_none()
        && !object.name().is_empty()
        && object.at("/metadata/annotations").is_none_or(is_non_empty_string_map)
}

fn is_non_empty_string_map(value: &Value) -> bool {
    let Some(map) = value.as_object() else { return false };
    !map.is_empty() && map.values().all(Value::is_string)
}

/// Applies the `namespace:` of a kustomization to an object. Returns `None` if only kustomize knows
/// which fields that changes.
fn set_namespace(object: &mut Object, namespace: &str, kustomization: &Object) -> Option<()> {
    if CLUSTER_SCOPED.contains(&(object.api_version(), object.kind())) {
        return Some(());
    }
    let field = namespace_field(object)?;
    let has_changed = pointer::set(&mut object.json, field, namespace.into());
    if has_changed {
        object.places.insert(field.to_owned(), kustomization.place_of("/namespace"));
    }
    Some(())
}

/// Returns the field that `namespace:` sets. `None` if it may set none or several.
fn namespace_field(object: &Object) -> Option<&'static str> {
    if object.kind() == "Namespace" {
        return (object.api_version() == "v1").then_some("/metadata/name");
    }
    let is_custom = ADD_ON_GROUPS.contains(&object.group()) || !is_built_in(object.api_version());
    (is_custom || NAMESPACED.contains(&object.kind())).then_some("/metadata/namespace")
}

/// Whether no two objects have the same group, kind, name and namespace.
fn are_distinct(objects: &[Object]) -> bool {
    let mut seen = HashSet::new();
    for object in objects {
        let namespace = match object.namespace() {
            "" => "default",
            namespace => namespace,
        };
        if !seen.insert((object.group(), object.kind(), object.name(), namespace)) {
            return false;
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kubectl;
    use proptest::{prelude::*, sample::subsequence};
    use rstest::rstest;
    use std::{fs, process::Command};

    const RELEASE: &str = "{apiVersion: helm.toolkit.fluxcd.io/v2, kind: HelmRelease, metadata: \
                           {name: &a shop}, spec: {values: {a: *a, b: null}}}";
    const OTHERS: [&str; 14] = [
        "{apiVersion: v1, kind: Namespace, metadata: {name: unused}}",
        "{apiVersion: v1, kind: ConfigMap, metadata: {name: a, namespace: own}, data: {a: 'yes'}}",
        "{apiVersion: v1, kind: Secret, metadata: {name: a, annotations: {a: b}}, stringData: {a: \
         '1'}}",
        "{apiVersion: cert-manager.io/v1, kind: ClusterIssuer, metadata: {name: a}, spec: \
         {namespace: own}}",
        "{apiVersion: gateway.networking.k8s.io/v1, kind: HTTPRoute, metadata: {name: a}}",
        "{apiVersion: argoproj.io/v1alpha1, kind: Application, metadata: {name: a}, spec: \
         {destination: {namespace: own}}}",
        "{apiVersion: autoscaling/v2, kind: HorizontalPodAutoscaler, metadata: {name: a}}",
        "{apiVersion: policy/v1, kind: PodDisruptionBudget, metadata: {name: a}}",
        "{apiVersion: resource.k8s.io/v1, kind: ResourceClaimTemplate, metadata: {name: a}}",
        "{apiVersion: gateway.networking.k8s.io/v1, kind: GatewayClass, metadata: {name: a}}",
        "{apiVersion: externaldns.k8s.io/v1alpha1, kind: DNSEndpoint, metadata: {name: a}}",
        "{apiVersion: snapshot.storage.k8s.io/v1, kind: VolumeSnapshotClass, metadata: {name: a}}",
        "{apiVersion: v1, kind: PersistentVolume, metadata: {name: a}}",
        "{apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: a}}",
    ];

    const GENERATOR: &str = "configMapGenerator: [{name: made, files: [a.yaml, b=./text], \
                             options: {labels: {a: 'true'}, disableNameSuffixHash: false}}]
generatorOptions: {disableNameSuffixHash: true, labels: {a: b, c: d}, annotations: {a.example/b: \
                             '1'}}";
    const METADATA: [&str; 2] =
        ["labels: [{pairs: {a: '2', b/c: d}}]", "commonAnnotations: {a: 'no', c: '1'}"];

    /// The kustomization `top` with a release, and `part` with the other objects.
    fn tree(top: &str, part: &str, others: &str) -> tempfile::TempDir {
        let root = tempfile::tempdir().unwrap();
        for (name, kustomization, objects) in [("top", top, RELEASE), ("part", part, others)] {
            let folder = root.path().join(name);
            fs::create_dir(&folder).unwrap();
            fs::write(folder.join("kustomization.yaml"), kustomization).unwrap();
            fs::write(folder.join("text"), "\n  a: yes \r\n\tä\n\n").unwrap();
            fs::write(folder.join("a.yaml"), format!("---\n{objects}\n")).unwrap();
        }
        root
    }

    fn built(folder: &Path) -> ManifestSet {
        let output = Command::new(kubectl().expect("kubectl"))
            .arg("kustomize")
            .arg(folder)
            .output()
            .unwrap();
        let mut built = ManifestSet::default();
        built.add_file_text(&String::from_utf8(output.stdout).unwrap(), folder).unwrap();
        built
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(16))]

        #[test]
        fn it_gives_the_objects_that_kustomize_builds(
            others in subsequence(&OTHERS[..], 1..=14),
            top in "(namespace: outer)?",
            part in "|namespace: inner|kind: Component",
            metadata in subsequence(&METADATA[..], 0..=2),
            generator in subsequence(&[GENERATOR][..], 0..=1),
        ) {
            let (top, part) = (format!("{top}\n{}", metadata.join("\n")), format!("{part}\n{}", generator.concat()));
            let lists = if part.contains("Component") { "resources: [a.yaml]\ncomponents: [../part]" } else { "resources: [./a.yaml, ../part]" };
            let root = tree(&format!("{lists}\n{top}"), &format!("resources: [a.yaml]\n{part}"), &others.join("\n---\n"));
            let folder = root.path().join("top");
            prop_assert_eq!(read(&KustomizeBuild::new(&folder, &redis_conformance_base::trust::Trust::inherited())).map(|set| set.hashes()), Some(built(&folder).hashes()));
        }
    }

    #[rstest]
    #[case::a_merge(
        "{kind: HelmRelease}",
        "{values: {a: false, list: [{name: b}], new: {c: '1'}}, chart: {}}",
        true
    )]
    #[case::by_label("{labelSelector: a.example/b=c}", "{values: {text: '2'}}", true)]
    #[case::another_name("{kind: HelmRelease, name: sho}", "{values: {a: false}}", true)]
    #[case::a_pattern("{name: 'sho.*'}", "{values: {a: false}}", false)]
    #[case::another_type("{kind: HelmRelease}", "{values: {text: false}}", false)]
    #[case::a_directive("{kind: HelmRelease}", "{values: {$patch: replace}}", false)]
    #[case::a_built_in_kind("{kind: ConfigMap}", "{a: b}", false)]
    fn a_patch_is_applied_as_kustomize_does_or_left_to_it(
        #[case] target: &str,
        #[case] spec: &str,
        #[case] is_applied: bool,
    ) {
        let release = RELEASE
            .replace("a: *a, b: null", "a: true, text: 'x', list: [{name: a}]")
            .replace("shop", "shop, labels: {a.example/b: c}");
        let patch = format!(r"apiVersion: a/v1\nkind: A\nmetadata: {{name: _}}\nspec: {spec}");
        let part =
            format!("resources: [a.yaml]\npatches: [{{target: {target}, patch: \"{patch}\"}}]");
        let root = tree("", &part, &format!("{release}\n---\n{}", OTHERS[1]));
        let folder = root.path().join("part");
        assert_eq!(
            read(&KustomizeBuild::new(&folder, &redis_conformance_base::trust::Trust::inherited()))
                .map(|set| set.hashes()),
            is_applied.then(|| built(&folder).hashes())
        );
    }

    #[rstest]
    #[case::another_field("../part]\nnamePrefix: a", OTHERS[1])]
    #[case::a_hashed_name(&format!("]\n{}", GENERATOR.replace("Hash: true", "Hash: false")), OTHERS[1])]
    #[case::a_key_twice(&format!("]\n{}", GENERATOR.replace("b=", "a.yaml=")), OTHERS[1])]
    #[case::a_generated_file_outside(&format!("]\n{}", GENERATOR.replace("./", "../part/")), OTHERS[1])]
    #[case::a_merged_config_map(&format!("]\n{}", GENERATOR.replace("made", "made, behavior: merge")), OTHERS[1])]
    #[case::labels_in_selectors("]\nlabels: [{pairs: {a: b}, includeSelectors: true}]", OTHERS[1])]
    #[case::a_missing_file("absent.yaml]", OTHERS[1])]
    #[case::a_file_outside("../part/a.yaml]", OTHERS[1])]
    #[case::a_cycle("../top]", OTHERS[1])]
    #[case::no_component("]\ncomponents: [../part]", OTHERS[1])]
    #[case::an_object_twice("../part]", RELEASE)]
    #[case::an_old_boolean("../part]", &OTHERS[1].replace("'yes'", "yes"))]
    #[case::a_local_object("../part]", &OTHERS[2].replace("{a: b}", "{config.kubernetes.io/local-config: 'true'}"))]
    #[case::a_workload("../part]", "{apiVersion: v1, kind: Pod, metadata: {name: a}}")]
    #[case::a_binding(
        "../part]\nnamespace: a",
        "{apiVersion: rbac.authorization.k8s.io/v1, kind: RoleBinding, metadata: {name: a}}"
    )]
    fn anything_else_is_left_to_kustomize(#[case] rest: &str, #[case] other: &str) {
        let root = tree(&format!("resources: [a.yaml, {rest}"), "resources: [a.yaml]", other);
        assert!(
            read(&KustomizeBuild::new(
                &root.path().join("top"),
                &redis_conformance_base::trust::Trust::inherited()
            ))
            .is_none()
        );
    }
}
