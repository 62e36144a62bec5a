//! Reads a kustomization that only lists releases and other objects without pods.
//!
//! A GitOps repository has hundreds of them, and starting kustomize for each takes most of a run.
//! In any doubt kustomize builds it, and reports the mistakes.

mod generators;
mod metadata;
mod patches;

use super::{
    kustomization::{Kustomization, RESOURCES},
    kustomize::Build,
    release::may_declare,
};
use crate::{
    base::root::Root,
    manifest::{
        ManifestSet, Object, Workload, is_built_in,
        object::{files, guard::Guard, json::list, pointer},
    },
};
use serde_json::Value;
use std::{collections::HashSet, path::Path};

/// Built-in kinds in which `namespace:` changes one field, as it does in custom resources.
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
/// Groups of custom resources that are named like built-in ones.
const ADD_ONS: [&str; 3] =
    ["gateway.networking.k8s.io", "externaldns.k8s.io", "snapshot.storage.k8s.io"];
/// What `namespace:` leaves as it is.
const CLUSTER_SCOPED: [(&str, &str); 2] =
    [("v1", "PersistentVolume"), ("storage.k8s.io/v1", "StorageClass")];
/// Kustomize acts on these annotations, and resolves merge keys in another order than kubectl.
const INTERPRETED: [&str; 3] = ["config.kubernetes.io/", "kustomize.config.k8s.io/", "<<:"];

/// The objects that kustomize would build; `None` if it is needed for that.
pub(in crate::manifest) fn read(build: &Build) -> Option<ManifestSet> {
    let mut objects = of_folder(
        &build.folder,
        build.edited.as_ref(),
        false,
        &Guard::default(),
        build.trust.root(),
    )?;
    objects.iter().find(|object| may_declare(object.api_version()))?;
    objects.iter_mut().for_each(|object| object.json.sort_all_objects());
    objects.sort_by_cached_key(|object| {
        (object.kind() != "Namespace", object.group().to_owned(), object.key())
    });
    Some(ManifestSet { objects, remarks: Vec::new() })
}

fn of_folder(
    folder: &Path,
    edited: Option<&Kustomization>,
    is_component: bool,
    above: &Guard,
    root: &Root,
) -> Option<Vec<Object>> {
    let whole = root.real(folder);
    let (guard, own) =
        (above.follow(&whole).ok()?, Kustomization::read_unless(folder, edited, root).ok()??);
    let kustomization = &own.object;
    if !only_lists(kustomization, is_component) {
        return None;
    }
    let mut objects = Vec::new();
    for field in RESOURCES {
        for way in list(&kustomization.json, field) {
            let way = Path::new(way.as_str()?);
            let (path, target) =
                (files::normal(&folder.join(way)), whole.join(way).canonicalize().ok()?);
            objects.append(&mut match () {
                () if way.is_absolute()
                    || root.real(&path) != target
                    || whole.starts_with(&target) =>
                {
                    None
                }
                () if target.is_dir() => {
                    of_folder(&path, None, field == "/components", &guard, root)
                }
                () if field == "/resources" && target.starts_with(&whole) => of_file(&path, root),
                () => None,
            }?);
        }
    }
    objects.append(&mut generators::config_maps(&own)?);
    patches::apply(&own, &mut objects)?;
    objects.iter_mut().try_for_each(|object| metadata::apply(kustomization, object))?;
    if let Some(namespace) = kustomization.str_at("/namespace").filter(|_| are_distinct(&objects)) {
        for object in objects
            .iter_mut()
            .filter(|object| !CLUSTER_SCOPED.contains(&(object.api_version(), object.kind())))
        {
            let field = namespace_field(object)?;
            if pointer::set(&mut object.json, field, namespace.into()) {
                object.places.insert(field.to_owned(), kustomization.place_of("/namespace"));
            }
        }
    }
    (!objects.is_empty() && are_distinct(&objects)).then_some(objects)
}

fn only_lists(kustomization: &Object, is_component: bool) -> bool {
    let (kind, version) =
        if is_component { ("Component", "v1alpha1") } else { ("Kustomization", "v1beta1") };
    let is_known = |(field, value): (&String, &Value)| match field.as_str() {
        "apiVersion" => *value == format!("kustomize.config.k8s.io/{version}"),
        "kind" => value == kind,
        "resources" | "components" | "configMapGenerator" => value.is_array(),
        "generatorOptions" => !list(&kustomization.json, "/configMapGenerator").is_empty(),
        // Those of a component also change the objects of its parent.
        "patches" | "labels" => !is_component && value.is_array(),
        "commonAnnotations" => !is_component,
        "namespace" => !is_component && value.as_str().is_some_and(|name| !name.is_empty()),
        _ => false,
    };
    (!is_component || kustomization.kind() == kind)
        && kustomization.json.as_object().is_some_and(|fields| fields.iter().all(is_known))
}

fn has_only(value: &Value, known: &[&str]) -> bool {
    value
        .as_object()
        .is_some_and(|fields| fields.keys().all(|field| known.contains(&field.as_str())))
}

fn of_file(file: &Path, root: &Root) -> Option<Vec<Object>> {
    let text = files::read_text(file, root)
        .ok()
        .filter(|text| !INTERPRETED.iter().any(|word| text.contains(word)))?;
    let mut set = ManifestSet::default();
    set.read_in(&text, file).ok()?;
    let are_texts = |map: &Value| {
        map.as_object().is_some_and(|map| !map.is_empty() && map.values().all(Value::is_string))
    };
    let is_copied = |object: &Object| {
        Workload::of(object).is_none()
            && !object.name().is_empty()
            && object.at("/metadata/annotations").is_none_or(are_texts)
    };
    // A remark is about YAML that kustomize reads in another way: `yes`, or a key that is given
    // twice.
    (set.remarks.is_empty() && set.objects.iter().all(is_copied)).then_some(set.objects)
}

/// The field that `namespace:` sets; `None` if it may set none or several.
fn namespace_field(object: &Object) -> Option<&'static str> {
    match object.kind() {
        "Namespace" => (object.api_version() == "v1").then_some("/metadata/name"),
        kind => (NAMESPACED.contains(&kind)
            || ADD_ONS.contains(&object.group())
            || !is_built_in(object.api_version()))
        .then_some("/metadata/namespace"),
    }
}

fn are_distinct(objects: &[Object]) -> bool {
    let mut seen = HashSet::new();
    objects.iter().all(|object| {
        let namespace = Some(object.namespace()).filter(|name| !["", "default"].contains(name));
        seen.insert((object.group(), object.kind(), object.name(), namespace))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::kubectl;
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
        built.read_in(&String::from_utf8(output.stdout).unwrap(), folder).unwrap();
        built
    }

    proptest! {
        #![proptest_config(crate::seeded(16))]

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
            prop_assert_eq!(read(&Build::of(&folder, &crate::base::trust::Trust::inherited())).map(|set| set.hashes()), Some(built(&folder).hashes()));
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
            read(&Build::of(&folder, &crate::base::trust::Trust::inherited()))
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
            read(&Build::of(&root.path().join("top"), &crate::base::trust::Trust::inherited()))
                .is_none()
        );
    }
}
