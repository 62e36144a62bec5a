//! Tables of the fields in Kubernetes objects that hold names.
//!
//! Test scenarios share a cluster, so each one renames the namespaces and cluster-scoped objects of
//! its manifests. The parent module uses these tables to rewrite the references to them.

/// The kind of a namespace.
pub(super) const NAMESPACE: &str = "Namespace";
/// The label that holds a namespace's name, for use in selectors.
pub(crate) const METADATA_NAME: &str = "kubernetes.io/metadata.name";

/// The way in which a field holds names.
#[derive(Clone, Copy, Debug)]
pub(super) enum NameField {
    /// Nested fields, each with a pointer pattern as in [`FIELDS`].
    Nested(&'static [(&'static str, NameField)]),
    /// The name of an object of this kind.
    Name(&'static str),
    /// An object reference with `kind`, `name` and `namespace`.
    Reference,
    /// A subject of a role binding.
    Subject,
    /// A match expression of a namespace selector.
    Expression,
    /// Text that may contain host names of Services. A rewrite is reported to the user.
    Text,
    /// Like `Text`, but a rewrite is not reported.
    Secret,
    /// Like `Secret`, but encoded as base64.
    Base64,
    /// The path of a `hostPath` volume. It is only translated back to the path in the manifests.
    HostPath,
    /// A message from the cluster. It is only translated back to the names in the manifests.
    Message,
}

/// The fields outside of pod specs.
///
/// Each row has the kind (empty for all kinds), a JSON pointer in which `*` matches every entry of
/// a list or map, and the way in which the field holds names.
pub(super) const FIELDS: &[(&str, &str, NameField)] = &[
    ("", "/metadata/ownerReferences/*", NameField::Reference),
    ("", "/status/conditions/*/message", NameField::Message),
    ("ClusterRoleBinding", "", BINDING),
    ("ConfigMap", "/data/*", NameField::Text),
    ("EndpointSlice", "/endpoints/*/targetRef", NameField::Reference),
    ("Endpoints", "/subsets/*/*/*/targetRef", NameField::Reference),
    ("Event", "/involvedObject", NameField::Reference),
    ("Event", "/message", NameField::Message),
    ("Event", "/note", NameField::Message),
    ("Event", "/regarding", NameField::Reference),
    ("Event", "/related", NameField::Reference),
    ("Ingress", "/spec/ingressClassName", NameField::Name("IngressClass")),
    (
        "MutatingAdmissionPolicyBinding",
        "/spec/policyName",
        NameField::Name("MutatingAdmissionPolicy"),
    ),
    (NAMESPACE, "/metadata/labels/kubernetes.io~1metadata.name", NameField::Name(NAMESPACE)),
    ("NetworkPolicy", "/spec/egress/*/to/*/namespaceSelector", SELECTOR),
    ("NetworkPolicy", "/spec/ingress/*/from/*/namespaceSelector", SELECTOR),
    ("PersistentVolume", "", CLAIM),
    ("PersistentVolume", "/spec/claimRef", NameField::Reference),
    ("PersistentVolume", "/spec/hostPath/path", NameField::HostPath),
    ("PersistentVolume", "/status/message", NameField::Message),
    ("PersistentVolumeClaim", "", CLAIM),
    ("Pod", "/status/*/*/lastState/*/message", NameField::Message),
    ("Pod", "/status/*/*/state/*/message", NameField::Message),
    ("Pod", "/status/message", NameField::Message),
    ("RoleBinding", "", BINDING),
    ("Secret", "/data/*", NameField::Base64),
    ("Secret", "/stringData/*", NameField::Secret),
    ("Service", "/spec/externalName", NameField::Text),
    ("StatefulSet", "/spec/volumeClaimTemplates/*", CLAIM),
    (
        "ValidatingAdmissionPolicyBinding",
        "/spec/policyName",
        NameField::Name("ValidatingAdmissionPolicy"),
    ),
];

/// The fields of a pod spec.
pub(super) const POD: &[(&str, NameField)] = &[
    ("/affinity/*/preferredDuringSchedulingIgnoredDuringExecution/*/podAffinityTerm", AFFINITY),
    ("/affinity/*/requiredDuringSchedulingIgnoredDuringExecution/*", AFFINITY),
    ("/containers/*", CONTAINER),
    ("/ephemeralContainers/*", CONTAINER),
    ("/initContainers/*", CONTAINER),
    ("/priorityClassName", NameField::Name("PriorityClass")),
    ("/runtimeClassName", NameField::Name("RuntimeClass")),
    ("/volumes/*/ephemeral/volumeClaimTemplate", CLAIM),
    ("/volumes/*/hostPath/path", NameField::HostPath),
];

const CONTAINER: NameField = NameField::Nested(&[
    ("/args/*", NameField::Text),
    ("/command/*", NameField::Text),
    ("/env/*/value", NameField::Text),
    ("/lifecycle/*/exec/command/*", NameField::Text),
    ("/livenessProbe/exec/command/*", NameField::Text),
    ("/readinessProbe/exec/command/*", NameField::Text),
    ("/startupProbe/exec/command/*", NameField::Text),
]);

/// The fields of a PersistentVolumeClaim, a claim template or a PersistentVolume.
const CLAIM: NameField = NameField::Nested(&[
    (
        "/metadata/annotations/volume.beta.kubernetes.io~1storage-class",
        NameField::Name("StorageClass"),
    ),
    ("/spec/storageClassName", NameField::Name("StorageClass")),
    ("/spec/volumeAttributesClassName", NameField::Name("VolumeAttributesClass")),
    ("/spec/volumeName", NameField::Name("PersistentVolume")),
]);

const BINDING: NameField =
    NameField::Nested(&[("/roleRef", NameField::Reference), ("/subjects/*", NameField::Subject)]);

const AFFINITY: NameField = NameField::Nested(&[
    ("/namespaceSelector", SELECTOR),
    ("/namespaces/*", NameField::Name(NAMESPACE)),
]);

/// The fields of a namespace selector.
const SELECTOR: NameField = NameField::Nested(&[
    ("/matchExpressions/*", NameField::Expression),
    ("/matchLabels/kubernetes.io~1metadata.name", NameField::Name(NAMESPACE)),
]);
