//! Tables of the fields in Kubernetes objects that hold names. The parent module translates these
//! fields.

pub(super) const NAMESPACE: &str = "Namespace";
/// The label that holds a namespace's name, for use in selectors.
pub(super) const METADATA_NAME: &str = "kubernetes.io/metadata.name";

/// The way in which a field holds names.
#[derive(Clone, Copy, Debug)]
pub(super) enum Field {
    /// Nested fields, each with a pointer pattern as in [`FIELDS`].
    Within(&'static [(&'static str, Field)]),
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
    /// A message from the cluster. It is only translated back to the names in the manifests.
    Words,
}

/// The fields outside of pod specs.
///
/// Each row has the kind (empty for all kinds), a JSON pointer in which `*` matches every entry of
/// a list or map, and the way in which the field holds names.
pub(super) const FIELDS: &[(&str, &str, Field)] = &[
    ("", "/metadata/ownerReferences/*", Field::Reference),
    ("", "/status/conditions/*/message", Field::Words),
    ("ClusterRoleBinding", "", BINDING),
    ("ConfigMap", "/data/*", Field::Text),
    ("EndpointSlice", "/endpoints/*/targetRef", Field::Reference),
    ("Endpoints", "/subsets/*/*/*/targetRef", Field::Reference),
    ("Event", "/involvedObject", Field::Reference),
    ("Event", "/message", Field::Words),
    ("Event", "/note", Field::Words),
    ("Event", "/regarding", Field::Reference),
    ("Event", "/related", Field::Reference),
    ("Ingress", "/spec/ingressClassName", Field::Name("IngressClass")),
    ("MutatingAdmissionPolicyBinding", "/spec/policyName", Field::Name("MutatingAdmissionPolicy")),
    (NAMESPACE, "/metadata/labels/kubernetes.io~1metadata.name", Field::Name(NAMESPACE)),
    ("NetworkPolicy", "/spec/egress/*/to/*/namespaceSelector", SELECTOR),
    ("NetworkPolicy", "/spec/ingress/*/from/*/namespaceSelector", SELECTOR),
    ("PersistentVolume", "", CLAIM),
    ("PersistentVolume", "/spec/claimRef", Field::Reference),
    ("PersistentVolume", "/status/message", Field::Words),
    ("PersistentVolumeClaim", "", CLAIM),
    ("Pod", "/status/*/*/lastState/*/message", Field::Words),
    ("Pod", "/status/*/*/state/*/message", Field::Words),
    ("Pod", "/status/message", Field::Words),
    ("RoleBinding", "", BINDING),
    ("Secret", "/data/*", Field::Base64),
    ("Secret", "/stringData/*", Field::Secret),
    ("StatefulSet", "/spec/volumeClaimTemplates/*", CLAIM),
    (
        "ValidatingAdmissionPolicyBinding",
        "/spec/policyName",
        Field::Name("ValidatingAdmissionPolicy"),
    ),
];

/// The fields of a pod spec.
pub(super) const POD: &[(&str, Field)] = &[
    ("/affinity/*/preferredDuringSchedulingIgnoredDuringExecution/*/podAffinityTerm", AFFINITY),
    ("/affinity/*/requiredDuringSchedulingIgnoredDuringExecution/*", AFFINITY),
    ("/containers/*", CONTAINER),
    ("/ephemeralContainers/*", CONTAINER),
    ("/initContainers/*", CONTAINER),
    ("/priorityClassName", Field::Name("PriorityClass")),
    ("/runtimeClassName", Field::Name("RuntimeClass")),
    ("/volumes/*/ephemeral/volumeClaimTemplate", CLAIM),
];

const CONTAINER: Field = Field::Within(&[
    ("/args/*", Field::Text),
    ("/command/*", Field::Text),
    ("/env/*/value", Field::Text),
    ("/lifecycle/*/exec/command/*", Field::Text),
    ("/livenessProbe/exec/command/*", Field::Text),
    ("/readinessProbe/exec/command/*", Field::Text),
    ("/startupProbe/exec/command/*", Field::Text),
]);

/// The fields of a PersistentVolumeClaim, a claim template or a PersistentVolume.
const CLAIM: Field = Field::Within(&[
    ("/metadata/annotations/volume.beta.kubernetes.io~1storage-class", Field::Name("StorageClass")),
    ("/spec/storageClassName", Field::Name("StorageClass")),
    ("/spec/volumeAttributesClassName", Field::Name("VolumeAttributesClass")),
    ("/spec/volumeName", Field::Name("PersistentVolume")),
]);

const BINDING: Field =
    Field::Within(&[("/roleRef", Field::Reference), ("/subjects/*", Field::Subject)]);

const AFFINITY: Field =
    Field::Within(&[("/namespaceSelector", SELECTOR), ("/namespaces/*", Field::Name(NAMESPACE))]);

/// The fields of a namespace selector.
const SELECTOR: Field = Field::Within(&[
    ("/matchExpressions/*", Field::Expression),
    ("/matchLabels/kubernetes.io~1metadata.name", Field::Name(NAMESPACE)),
]);
