//! Decodes an object into its Kubernetes type as a strict API server does: unknown fields are
//! noted, wrong types are placed.

use super::pointer;
use crate::manifest::Quantity;
use k8s_openapi::serde::de::{
    self, DeserializeOwned, IntoDeserializer, Unexpected, Visitor,
    value::{MapDeserializer, SeqDeserializer},
};
use serde_json::{Map, Value};
use std::{cell::RefCell, fmt};

/// A value that does not fit its type.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::manifest) struct Misfit {
    /// Where; empty at the root.
    pub(in crate::manifest) at: String,
    /// In the words of Go's decoder.
    pub(in crate::manifest) words: String,
    placed: bool,
}

impl fmt::Display for Misfit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.words)
    }
}

impl std::error::Error for Misfit {}

impl de::Error for Misfit {
    fn custom<T: fmt::Display>(words: T) -> Self {
        let words = words.to_string();
        // The only decoder below us that speaks for itself is that of base64.
        let words = match words.split_once(", offset ") {
            Some((first, offset)) if first.starts_with("Invalid ") => {
                format!("illegal base64 data at input byte {}", offset.trim_end_matches('.'))
            }
            _ if words.starts_with("Invalid padding")
                || words.starts_with("Invalid input length") =>
            {
                "illegal base64 data".to_owned()
            }
            _ => words,
        };
        Self { at: String::new(), words, placed: false }
    }

    fn invalid_type(unexpected: Unexpected<'_>, expected: &dyn de::Expected) -> Self {
        // The field and its type's name are put in where they are known.
        Self::custom(format!(
            "json: cannot unmarshal {} into Go struct field {{}} of type {}",
            kind_of(unexpected),
            go_type(&expected.to_string())
        ))
    }
}

fn kind_of(unexpected: Unexpected<'_>) -> &'static str {
    match unexpected {
        Unexpected::Bool(_) => "bool",
        Unexpected::Unsigned(_) | Unexpected::Signed(_) | Unexpected::Float(_) => "number",
        Unexpected::Str(_) | Unexpected::Char(_) | Unexpected::Bytes(_) => "string",
        Unexpected::Seq => "array",
        Unexpected::Map => "object",
        _ => "null",
    }
}

fn go_type(expected: &str) -> String {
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

impl Misfit {
    fn placed(mut self, at: &str, owner: &str) -> Self {
        if !self.placed {
            let bare: Vec<&str> =
                at.split('/').skip(1).filter(|token| token.parse::<usize>().is_err()).collect();
            self.words = self.words.replacen(
                "{}",
                &format!("{owner}.{}", pointer::unescape(&bare.join("."))),
                1,
            );
            at.clone_into(&mut self.at);
            self.placed = true;
        }
        self
    }
}

struct Decoder<'v, 'r> {
    value: &'v Value,
    at: String,
    /// The Go type whose field this is.
    owner: &'static str,
    unknown: &'r RefCell<Vec<String>>,
}

impl<'de> Decoder<'de, '_> {
    fn visit<V: Visitor<'de>>(self, owner: &'static str, visitor: V) -> Result<V::Value, Misfit> {
        let visited: Result<V::Value, Misfit> = match self.value {
            Value::Null => visitor.visit_unit(),
            Value::Bool(value) => visitor.visit_bool(*value),
            Value::String(text) => visitor.visit_borrowed_str(text),
            Value::Number(number) => match (number.as_u64(), number.as_i64(), number.as_f64()) {
                (Some(number), ..) => visitor.visit_u64(number),
                (_, Some(number), _) => visitor.visit_i64(number),
                (.., number) => visitor.visit_f64(number.unwrap_or(f64::NAN)),
            },
            Value::Array(items) => visitor.visit_seq(SeqDeserializer::new(self.items(items))),
            Value::Object(map) => visitor.visit_map(MapDeserializer::new(self.entries(map, owner))),
        };
        visited.map_err(|misfit| misfit.placed(&self.at, self.owner))
    }

    /// What [`Self::visit`] would end with, without its code for each of several hundred types.
    fn is_no(&self, expected: &dyn de::Expected) -> Misfit {
        let found = match self.value {
            Value::Null => Unexpected::Unit,
            Value::Bool(value) => Unexpected::Bool(*value),
            Value::Number(_) => Unexpected::Unsigned(0),
            Value::String(text) => Unexpected::Str(text),
            Value::Array(_) => Unexpected::Seq,
            Value::Object(_) => Unexpected::Map,
        };
        de::Error::invalid_type(found, expected)
    }

    fn items(&self, items: &'de [Value]) -> impl Iterator<Item = Self> {
        items.iter().enumerate().map(move |(index, value)| Self {
            value,
            at: format!("{}/{index}", self.at),
            ..*self
        })
    }

    fn entries(
        &self,
        map: &'de Map<String, Value>,
        owner: &'static str,
    ) -> impl Iterator<Item = (&'de str, Self)> {
        map.iter().map(move |(key, value)| {
            (key.as_str(), Self { value, at: pointer::join(&self.at, key), owner, ..*self })
        })
    }
}

impl<'de> IntoDeserializer<'de, Misfit> for Decoder<'de, '_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> de::Deserializer<'de> for Decoder<'de, '_> {
    type Error = Misfit;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Misfit> {
        let owner = self.owner;
        self.visit(owner, visitor)
    }

    /// As in Go, null leaves a text empty.
    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Misfit> {
        if self.value.is_null() { visitor.visit_str("") } else { self.deserialize_any(visitor) }
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Misfit> {
        if self.value.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Misfit> {
        if name == "Quantity" && !self.value.is_null() {
            // The API server accepts bare numbers where amounts are meant.
            Quantity::of(self.value).map_err(|error| {
                <Misfit as de::Error>::custom(error).placed(&self.at, self.owner)
            })?;
            if let Value::Number(number) = self.value {
                return visitor.visit_newtype_struct(
                    IntoDeserializer::<Misfit>::into_deserializer(number.to_string()),
                );
            }
        }
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Misfit> {
        match self.value {
            Value::Object(map) => visitor.visit_map(MapDeserializer::new(self.entries(map, name))),
            _ => Err(self.is_no(&visitor)),
        }
        .map_err(|misfit| misfit.placed(&self.at, self.owner))
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Misfit> {
        self.unknown.borrow_mut().push(self.at);
        visitor.visit_unit()
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str bytes byte_buf unit unit_struct seq tuple tuple_struct map enum identifier
    }
}

/// What strict decoding says of an object.
#[derive(Debug)]
pub(in crate::manifest) struct Decoded {
    /// The pointers of fields that its type does not have.
    pub(in crate::manifest) unknown: Vec<String>,
    pub(in crate::manifest) misfit: Option<Misfit>,
}

fn decoded<T: DeserializeOwned>(value: &Value) -> Decoded {
    let unknown = RefCell::new(Vec::new());
    let result = T::deserialize(Decoder { value, at: String::new(), owner: "", unknown: &unknown });
    let misfit = result.err().map(|misfit| misfit.placed("", ""));
    Decoded { unknown: unknown.into_inner(), misfit }
}

type Decode = fn(&Value) -> Decoded;

/// The kinds that an API server of 1.34 serves and that stand next to Redis in manifests.
const KINDS: &[(&str, &str, Decode)] = {
    use k8s_openapi::{
        api::{
            apps, autoscaling, batch, coordination, core, discovery, networking, policy, rbac,
            scheduling, storage,
        },
        apiextensions_apiserver::pkg::apis::apiextensions,
    };
    &[
        ("v1", "ConfigMap", decoded::<core::v1::ConfigMap>),
        ("v1", "Endpoints", decoded::<core::v1::Endpoints>),
        ("v1", "Event", decoded::<core::v1::Event>),
        ("v1", "LimitRange", decoded::<core::v1::LimitRange>),
        ("v1", "Namespace", decoded::<core::v1::Namespace>),
        ("v1", "Node", decoded::<core::v1::Node>),
        ("v1", "PersistentVolume", decoded::<core::v1::PersistentVolume>),
        ("v1", "PersistentVolumeClaim", decoded::<core::v1::PersistentVolumeClaim>),
        ("v1", "Pod", decoded::<core::v1::Pod>),
        ("v1", "PodTemplate", decoded::<core::v1::PodTemplate>),
        ("v1", "ReplicationController", decoded::<core::v1::ReplicationController>),
        ("v1", "ResourceQuota", decoded::<core::v1::ResourceQuota>),
        ("v1", "Secret", decoded::<core::v1::Secret>),
        ("v1", "Service", decoded::<core::v1::Service>),
        ("v1", "ServiceAccount", decoded::<core::v1::ServiceAccount>),
        (
            "apiextensions.k8s.io/v1",
            "CustomResourceDefinition",
            decoded::<apiextensions::v1::CustomResourceDefinition>,
        ),
        ("apps/v1", "ControllerRevision", decoded::<apps::v1::ControllerRevision>),
        ("apps/v1", "DaemonSet", decoded::<apps::v1::DaemonSet>),
        ("apps/v1", "Deployment", decoded::<apps::v1::Deployment>),
        ("apps/v1", "ReplicaSet", decoded::<apps::v1::ReplicaSet>),
        ("apps/v1", "StatefulSet", decoded::<apps::v1::StatefulSet>),
        (
            "autoscaling/v1",
            "HorizontalPodAutoscaler",
            decoded::<autoscaling::v1::HorizontalPodAutoscaler>,
        ),
        (
            "autoscaling/v2",
            "HorizontalPodAutoscaler",
            decoded::<autoscaling::v2::HorizontalPodAutoscaler>,
        ),
        ("batch/v1", "CronJob", decoded::<batch::v1::CronJob>),
        ("batch/v1", "Job", decoded::<batch::v1::Job>),
        ("coordination.k8s.io/v1", "Lease", decoded::<coordination::v1::Lease>),
        ("discovery.k8s.io/v1", "EndpointSlice", decoded::<discovery::v1::EndpointSlice>),
        ("networking.k8s.io/v1", "Ingress", decoded::<networking::v1::Ingress>),
        ("networking.k8s.io/v1", "IngressClass", decoded::<networking::v1::IngressClass>),
        ("networking.k8s.io/v1", "NetworkPolicy", decoded::<networking::v1::NetworkPolicy>),
        ("policy/v1", "PodDisruptionBudget", decoded::<policy::v1::PodDisruptionBudget>),
        ("rbac.authorization.k8s.io/v1", "ClusterRole", decoded::<rbac::v1::ClusterRole>),
        (
            "rbac.authorization.k8s.io/v1",
            "ClusterRoleBinding",
            decoded::<rbac::v1::ClusterRoleBinding>,
        ),
        ("rbac.authorization.k8s.io/v1", "Role", decoded::<rbac::v1::Role>),
        ("rbac.authorization.k8s.io/v1", "RoleBinding", decoded::<rbac::v1::RoleBinding>),
        ("scheduling.k8s.io/v1", "PriorityClass", decoded::<scheduling::v1::PriorityClass>),
        ("storage.k8s.io/v1", "CSIDriver", decoded::<storage::v1::CSIDriver>),
        ("storage.k8s.io/v1", "StorageClass", decoded::<storage::v1::StorageClass>),
        ("storage.k8s.io/v1", "VolumeAttachment", decoded::<storage::v1::VolumeAttachment>),
    ]
};

/// What the API server says of a value of the wrong type.
pub(in crate::manifest) fn unhandled(api_version: &str, kind: &str, misfit: &Misfit) -> String {
    let version = api_version.rsplit('/').next().unwrap_or_default();
    format!("{kind} in version \"{version}\" cannot be handled as a {kind}: {misfit}")
}

/// Decodes by version and kind; `None` for a kind that is not among the API server's own.
pub(in crate::manifest) fn decode_object(
    api_version: &str,
    kind: &str,
    value: &Value,
) -> Option<Decoded> {
    KINDS
        .iter()
        .find(|(version, name, _)| (*version, *name) == (api_version, kind))
        .map(|(_, _, decode)| decode(value))
}

/// Whether objects of this kind can have a field at the pointer; `None` for a kind that is not
/// among the API server's own.
pub(crate) fn has_field(api_version: &str, kind: &str, at: &str) -> Option<bool> {
    let mut object = Value::Null;
    let mut leaf = String::new();
    for token in at.trim_start_matches('/').rsplit('/') {
        let is_index = token.parse::<usize>().is_ok();
        object = if is_index {
            Value::Array(vec![object])
        } else {
            Value::Object(Map::from_iter([(pointer::unescape(token), object)]))
        };
        leaf = format!("/{}{leaf}", if is_index { "0" } else { token });
    }
    let decoded = decode_object(api_version, kind, &object)?;
    // The null at the end need not fit the type of its field.
    Some(decoded.unknown.is_empty() && decoded.misfit.is_none_or(|misfit| misfit.at == leaf))
}

/// The kind of this version that differs from `kind` only in case.
pub(in crate::manifest) fn meant_kind(api_version: &str, kind: &str) -> Option<&'static str> {
    KINDS
        .iter()
        .find(|(version, name, _)| {
            *version == api_version && *name != kind && name.eq_ignore_ascii_case(kind)
        })
        .map(|(_, name, _)| *name)
}

/// Whether the API server has a kind that is not decoded, but in another version:
/// `extensions/v1beta1`, or `v1` where `apps/v1` is meant.
pub(in crate::manifest) fn is_served_elsewhere(api_version: &str, kind: &str) -> bool {
    const RETIRED: &[&str] = &[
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
    KINDS.iter().any(|(_, name, _)| *name == kind) && (group.is_empty() || RETIRED.contains(&group))
}

/// Checks an object against the schema of its kind. An unknown kind passes.
///
/// # Errors
/// The first value of a wrong type or the first unknown field, in the API server's words.
pub fn check(api_version: &str, kind: &str, object: &Value) -> Result<(), String> {
    let Some(decoded) = decode_object(api_version, kind, object) else { return Ok(()) };
    match (decoded.misfit, decoded.unknown.first()) {
        (Some(misfit), _) => Err(unhandled(api_version, kind, &misfit)),
        (None, Some(at)) => {
            Err(format!(".{}: field not declared in schema", pointer::dotted(object, at)))
        }
        (None, None) => Ok(()),
    }
}
