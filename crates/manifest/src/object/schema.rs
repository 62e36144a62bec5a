//! Checks an object against the schema of its kind, as an API server with strict validation does.
//!
//! The object is deserialized into its `k8s_openapi` type by a custom serde deserializer. That
//! records each unknown field, and reports a value of the wrong type with its JSON pointer and with
//! the message of the API server, which is written in Go.

use super::pointer;
use crate::Quantity;
use k8s_openapi::serde::de::{
    self, DeserializeOwned, IntoDeserializer, Unexpected, Visitor,
    value::{MapDeserializer, SeqDeserializer},
};
use serde_json::{Map, Value};
use std::{cell::RefCell, fmt};

/// The error for a value that does not fit the type of its field.
///
/// serde creates it without knowing where the value is. So at first the pointer is empty, and the
/// message has `{}` in place of the field's name. [`Self::with_location`] fills in both.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct TypeMismatch {
    /// The JSON pointer to the value; empty for the root.
    pub(crate) pointer: String,
    /// The message that Go's JSON decoder would give.
    pub(crate) message: String,
    /// Whether the pointer, and the field's name in the message, are filled in.
    has_location: bool,
}

impl TypeMismatch {
    /// Fills in the location. `owner` is the name of the Go type that has the field, such as
    /// `PodSpec`.
    ///
    /// The error passes through the decoders of all enclosing values on its way up. Only the first
    /// call, that for the innermost value, has an effect.
    fn with_location(mut self, value_pointer: &str, owner: &str) -> Self {
        if self.has_location {
            return self;
        }

        // Go leaves out list indices: `/spec/ports/0/port` becomes `spec.ports.port`.
        let tokens = value_pointer.split('/').skip(1);
        let field_names: Vec<&str> = tokens.filter(|token| !is_index(token)).collect();
        let field = format!("{owner}.{}", pointer::unescape(&field_names.join(".")));

        self.message = self.message.replacen("{}", &field, 1);
        value_pointer.clone_into(&mut self.pointer);
        self.has_location = true;
        self
    }
}

fn is_index(token: &str) -> bool {
    token.parse::<usize>().is_ok()
}

impl fmt::Display for TypeMismatch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl std::error::Error for TypeMismatch {}

impl de::Error for TypeMismatch {
    fn custom<T: fmt::Display>(message: T) -> Self {
        let message = message.to_string();
        // Invalid base64, as in the `data` of a Secret, arrives here with a message from the
        // `base64` crate. No other decoder that `k8s_openapi` calls has messages of its own.
        let in_go_wording = go_base64_message(&message).unwrap_or(message);
        Self { pointer: String::new(), message: in_go_wording, has_location: false }
    }

    fn invalid_type(unexpected: Unexpected<'_>, expected: &dyn de::Expected) -> Self {
        // `with_location` later replaces the braces by the name of the field.
        Self::custom(format!(
            "json: cannot unmarshal {} into Go struct field {{}} of type {}",
            json_type_name(unexpected),
            go_type_name(&expected.to_string())
        ))
    }
}

/// Translates an error of the `base64` crate to Go's wording. Returns `None` for any other message.
fn go_base64_message(message: &str) -> Option<String> {
    if let Some((problem, offset)) = message.split_once(", offset ")
        && problem.starts_with("Invalid ")
    {
        let offset = offset.trim_end_matches('.');
        return Some(format!("illegal base64 data at input byte {offset}"));
    }
    if message.starts_with("Invalid padding") || message.starts_with("Invalid input length") {
        return Some("illegal base64 data".to_owned());
    }
    None
}

fn expects_base64(expected: &dyn de::Expected) -> bool {
    expected.to_string().contains("base64")
}

fn json_type_name(unexpected: Unexpected<'_>) -> &'static str {
    match unexpected {
        Unexpected::Bool(_) => "bool",
        Unexpected::Unsigned(_) | Unexpected::Signed(_) | Unexpected::Float(_) => "number",
        Unexpected::Str(_) | Unexpected::Char(_) | Unexpected::Bytes(_) => "string",
        Unexpected::Seq => "array",
        Unexpected::Map => "object",
        _ => "null",
    }
}

/// Translates serde's description of an expected type to the name of the Go type.
fn go_type_name(expected: &str) -> String {
    match expected {
        "a string" => "string".to_owned(),
        "a boolean" => "bool".to_owned(),
        "i32" => "int32".to_owned(),
        "i64" => "int64".to_owned(),
        "f64" => "float64".to_owned(),
        "a sequence" => "[]".to_owned(),
        "a map" => "map[string]".to_owned(),
        other => format!("v1.{other}"),
    }
}

/// A serde deserializer for one JSON value. It knows where in the object that value is.
struct Decoder<'v, 'r> {
    value: &'v Value,
    /// The JSON pointer to `value`.
    pointer: String,
    /// The Go type that has `value` as a field.
    owner: &'static str,
    /// Collects the pointers of the unknown fields of the whole object.
    unknown_fields: &'r RefCell<Vec<String>>,
    /// Collects the names of the fields of each type that the object has.
    known_names: &'r RefCell<Vec<&'static str>>,
}

impl<'de> Decoder<'de, '_> {
    /// Passes the value to the visitor, whatever its JSON type.
    fn visit<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypeMismatch> {
        let result: Result<V::Value, TypeMismatch> = match self.value {
            Value::Null => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(*value),
            // Go's decoder skips line breaks in base64, and that of `k8s_openapi` does not.
            Value::String(text) if text.contains('\n') && expects_base64(&visitor) => {
                visitor.visit_str(&text.replace(['\r', '\n'], ""))
            }
            Value::String(text) => visitor.visit_borrowed_str(text),
            Value::Number(number) => {
                if let Some(unsigned) = number.as_u64() {
                    visitor.visit_u64(unsigned)
                } else if let Some(signed) = number.as_i64() {
                    visitor.visit_i64(signed)
                } else {
                    visitor.visit_f64(number.as_f64().unwrap_or(f64::NAN))
                }
            }
            Value::Array(items) => visitor.visit_seq(SeqDeserializer::new(self.items(items))),
            Value::Object(map) => {
                visitor.visit_map(MapDeserializer::new(self.entries(map, self.owner)))
            }
        };
        result.map_err(|error| self.locate(error))
    }

    /// Adds this value's location to an error that has none yet.
    fn locate(&self, error: TypeMismatch) -> TypeMismatch {
        error.with_location(&self.pointer, self.owner)
    }

    /// Returns the error for a value that should be a struct but is not a JSON object.
    ///
    /// [`Self::visit`] would give the same error. But it is generic, so calling it would compile a
    /// copy of it for each of several hundred Kubernetes types.
    fn wrong_type_error(&self, expected: &dyn de::Expected) -> TypeMismatch {
        let actual = match self.value {
            Value::Null => Unexpected::Unit,
            Value::Bool(value) => Unexpected::Bool(*value),
            // The message names only the type, so the value does not matter.
            Value::Number(_) => Unexpected::Unsigned(0),
            Value::String(text) => Unexpected::Str(text),
            Value::Array(_) => Unexpected::Seq,
            Value::Object(_) => Unexpected::Map,
        };
        de::Error::invalid_type(actual, expected)
    }

    /// Returns a decoder for each item of a list.
    fn items(&self, items: &'de [Value]) -> impl Iterator<Item = Self> {
        items.iter().enumerate().map(move |(index, value)| Self {
            value,
            pointer: format!("{}/{index}", self.pointer),
            ..*self
        })
    }

    /// Returns each key of a map, with a decoder for its value as a field of the Go type `owner`.
    fn entries(
        &self,
        map: &'de Map<String, Value>,
        owner: &'static str,
    ) -> impl Iterator<Item = (&'de str, Self)> {
        map.iter().map(move |(key, value)| {
            let pointer = pointer::join(&self.pointer, key);
            (key.as_str(), Self { value, pointer, owner, ..*self })
        })
    }
}

impl<'de> IntoDeserializer<'de, TypeMismatch> for Decoder<'de, '_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> de::Deserializer<'de> for Decoder<'de, '_> {
    type Error = TypeMismatch;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypeMismatch> {
        self.visit(visitor)
    }

    /// As in Go, null is an empty string.
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypeMismatch> {
        if self.value.is_null() { visitor.visit_str("") } else { self.deserialize_any(visitor) }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, TypeMismatch> {
        if self.value.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, TypeMismatch> {
        if name == "Quantity" && !self.value.is_null() {
            if let Err(error) = Quantity::of(self.value) {
                return Err(self.locate(<TypeMismatch as de::Error>::custom(error)));
            }
            // The API server accepts a bare number as a quantity, but `k8s_openapi` needs a string.
            if let Value::Number(number) = self.value {
                let as_string =
                    IntoDeserializer::<TypeMismatch>::into_deserializer(number.to_string());
                return visitor.visit_newtype_struct(as_string);
            }
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, TypeMismatch> {
        self.known_names.borrow_mut().extend_from_slice(fields);
        let result: Result<V::Value, TypeMismatch> = match self.value {
            Value::Object(map) => visitor.visit_map(MapDeserializer::new(self.entries(map, name))),
            _ => Err(self.wrong_type_error(&visitor)),
        };
        result.map_err(|error| self.locate(error))
    }

    /// serde calls this for a field that the type does not have.
    fn deserialize_ignored_any<V: Visitor<'de>>(
        self,
        visitor: V,
    ) -> Result<V::Value, TypeMismatch> {
        self.unknown_fields.borrow_mut().push(self.pointer);
        visitor.visit_unit()
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str bytes byte_buf
        unit unit_struct seq tuple tuple_struct map enum identifier
    }
}

/// The problems that strict decoding found in an object.
#[derive(Debug)]
pub(crate) struct SchemaProblems {
    /// The JSON pointers of the fields that the object's type does not have.
    pub(crate) unknown_fields: Vec<String>,
    /// The names of all fields of the types that were decoded, set or not.
    pub(crate) known_names: Vec<&'static str>,
    /// The first value of a wrong type. Decoding stops there.
    pub(crate) type_mismatch: Option<TypeMismatch>,
}

/// Deserializes `value` as a `T`, and returns only the problems that this finds.
fn decode<T: DeserializeOwned>(value: &Value) -> SchemaProblems {
    let unknown_fields = RefCell::new(Vec::new());
    let known_names = RefCell::new(Vec::new());
    let decoder = Decoder {
        value,
        pointer: String::new(),
        owner: "",
        unknown_fields: &unknown_fields,
        known_names: &known_names,
    };
    // An error that still has no location is about the root, whose pointer and owner are empty.
    let type_mismatch = T::deserialize(decoder).err().map(|error| error.with_location("", ""));
    SchemaProblems {
        unknown_fields: unknown_fields.into_inner(),
        known_names: known_names.into_inner(),
        type_mismatch,
    }
}

type DecodeFn = fn(&Value) -> SchemaProblems;

/// The API version, kind and decoding function of each supported type. These are the kinds that
/// Kubernetes serves and that appear beside Redis in manifests.
const KINDS: &[(&str, &str, DecodeFn)] = {
    use k8s_openapi::{
        api::{
            apps, autoscaling, batch, coordination, core, discovery, networking, policy, rbac,
            scheduling, storage,
        },
        apiextensions_apiserver::pkg::apis::apiextensions,
    };
    &[
        ("v1", "ConfigMap", decode::<core::v1::ConfigMap>),
        ("v1", "Endpoints", decode::<core::v1::Endpoints>),
        ("v1", "Event", decode::<core::v1::Event>),
        ("v1", "LimitRange", decode::<core::v1::LimitRange>),
        ("v1", "Namespace", decode::<core::v1::Namespace>),
        ("v1", "Node", decode::<core::v1::Node>),
        ("v1", "PersistentVolume", decode::<core::v1::PersistentVolume>),
        ("v1", "PersistentVolumeClaim", decode::<core::v1::PersistentVolumeClaim>),
        ("v1", "Pod", decode::<core::v1::Pod>),
        ("v1", "PodTemplate", decode::<core::v1::PodTemplate>),
        ("v1", "ReplicationController", decode::<core::v1::ReplicationController>),
        ("v1", "ResourceQuota", decode::<core::v1::ResourceQuota>),
        ("v1", "Secret", decode::<core::v1::Secret>),
        ("v1", "Service", decode::<core::v1::Service>),
        ("v1", "ServiceAccount", decode::<core::v1::ServiceAccount>),
        (
            "apiextensions.k8s.io/v1",
            "CustomResourceDefinition",
            decode::<apiextensions::v1::CustomResourceDefinition>,
        ),
        ("apps/v1", "ControllerRevision", decode::<apps::v1::ControllerRevision>),
        ("apps/v1", "DaemonSet", decode::<apps::v1::DaemonSet>),
        ("apps/v1", "Deployment", decode::<apps::v1::Deployment>),
        ("apps/v1", "ReplicaSet", decode::<apps::v1::ReplicaSet>),
        ("apps/v1", "StatefulSet", decode::<apps::v1::StatefulSet>),
        (
            "autoscaling/v1",
            "HorizontalPodAutoscaler",
            decode::<autoscaling::v1::HorizontalPodAutoscaler>,
        ),
        (
            "autoscaling/v2",
            "HorizontalPodAutoscaler",
            decode::<autoscaling::v2::HorizontalPodAutoscaler>,
        ),
        ("batch/v1", "CronJob", decode::<batch::v1::CronJob>),
        ("batch/v1", "Job", decode::<batch::v1::Job>),
        ("coordination.k8s.io/v1", "Lease", decode::<coordination::v1::Lease>),
        ("discovery.k8s.io/v1", "EndpointSlice", decode::<discovery::v1::EndpointSlice>),
        ("networking.k8s.io/v1", "Ingress", decode::<networking::v1::Ingress>),
        ("networking.k8s.io/v1", "IngressClass", decode::<networking::v1::IngressClass>),
        ("networking.k8s.io/v1", "NetworkPolicy", decode::<networking::v1::NetworkPolicy>),
        ("policy/v1", "PodDisruptionBudget", decode::<policy::v1::PodDisruptionBudget>),
        ("rbac.authorization.k8s.io/v1", "ClusterRole", decode::<rbac::v1::ClusterRole>),
        (
            "rbac.authorization.k8s.io/v1",
            "ClusterRoleBinding",
            decode::<rbac::v1::ClusterRoleBinding>,
        ),
        ("rbac.authorization.k8s.io/v1", "Role", decode::<rbac::v1::Role>),
        ("rbac.authorization.k8s.io/v1", "RoleBinding", decode::<rbac::v1::RoleBinding>),
        ("scheduling.k8s.io/v1", "PriorityClass", decode::<scheduling::v1::PriorityClass>),
        ("storage.k8s.io/v1", "CSIDriver", decode::<storage::v1::CSIDriver>),
        ("storage.k8s.io/v1", "StorageClass", decode::<storage::v1::StorageClass>),
        ("storage.k8s.io/v1", "VolumeAttachment", decode::<storage::v1::VolumeAttachment>),
    ]
};

/// Returns the API server's message for an object with a value of the wrong type.
pub(crate) fn type_mismatch_message(api_version: &str, kind: &str, error: &TypeMismatch) -> String {
    let version = api_version.rsplit('/').next().unwrap_or_default();
    format!("{kind} in version \"{version}\" cannot be handled as a {kind}: {error}")
}

/// Decodes an object strictly. Returns `None` if its version and kind are not in [`KINDS`].
pub(crate) fn decode_object(
    api_version: &str,
    kind: &str,
    value: &Value,
) -> Option<SchemaProblems> {
    KINDS
        .iter()
        .find(|(version, name, _)| (*version, *name) == (api_version, kind))
        .map(|(_, _, decode_kind)| decode_kind(value))
}

/// Whether objects of this kind can have a field at the pointer. Returns `None` if the version and
/// kind are not in [`KINDS`].
pub fn has_field(api_version: &str, kind: &str, field_pointer: &str) -> Option<bool> {
    // The schema can only be asked by decoding an object. So build one, from the inside out, that
    // has nothing but a null at that field. For `/spec/ports/2/name`, that is
    // `{"spec": {"ports": [{"name": null}]}}`, and `null_pointer` is `/spec/ports/0/name`.
    let mut object = Value::Null;
    let mut null_pointer = String::new();
    for token in field_pointer.trim_start_matches('/').rsplit('/') {
        let new_token = if is_index(token) {
            object = Value::Array(vec![object]);
            "0"
        } else {
            object = Value::Object(Map::from_iter([(pointer::unescape(token), object)]));
            token
        };
        null_pointer = format!("/{new_token}{null_pointer}");
    }

    let decoded = decode_object(api_version, kind, &object)?;
    // A type error at the null itself still shows that the field exists. One further up means that
    // the path is wrong, for example that it has an index where the schema has no list.
    let parents_fit = decoded.type_mismatch.is_none_or(|error| error.pointer == null_pointer);
    Some(decoded.unknown_fields.is_empty() && parents_fit)
}

/// Returns the correct spelling of a kind that is wrong only in its case.
pub(crate) fn correct_kind_spelling(api_version: &str, kind: &str) -> Option<&'static str> {
    KINDS
        .iter()
        .find(|(version, name, _)| {
            *version == api_version && *name != kind && name.eq_ignore_ascii_case(kind)
        })
        .map(|(_, name, _)| *name)
}

/// Whether the API server has this kind under another API version. Call it for an object that
/// [`decode_object`] does not know, such as one with `extensions/v1beta1`, or with `v1` where
/// `apps/v1` is meant.
pub(crate) fn is_served_elsewhere(api_version: &str, kind: &str) -> bool {
    const GROUPS_WITH_RETIRED_VERSIONS: &[&str] = &[
        "extensions",
        "apps",
        "batch",
        "policy",
        "autoscaling",
        "networking.k8s.io",
        "rbac.authorization.k8s.io",
        "storage.k8s.io",
    ];
    let group = api_version.split_once('/').map_or("", |(group, _)| group);
    let is_built_in_group = group.is_empty() || GROUPS_WITH_RETIRED_VERSIONS.contains(&group);
    is_built_in_group && KINDS.iter().any(|(_, name, _)| *name == kind)
}

/// Checks an object against the schema of its kind. An unknown kind passes.
///
/// # Errors
/// Returns the API server's message for the first value of a wrong type, or else for the first
/// unknown field.
pub fn check(api_version: &str, kind: &str, object: &Value) -> Result<(), String> {
    let Some(decoded) = decode_object(api_version, kind, object) else { return Ok(()) };
    if let Some(error) = &decoded.type_mismatch {
        return Err(type_mismatch_message(api_version, kind, error));
    }
    if let Some(field) = decoded.unknown_fields.first() {
        return Err(format!(".{}: field not declared in schema", pointer::dotted(object, field)));
    }
    Ok(())
}
