//! Reads manifest sets: objects as `kubectl apply` would send them, each field with its file, line
//! and column.
//!
//! Start with `ManifestSet::load`, which reads a file, a folder or a kustomization, or returns a
//! `ManifestError`. It needs a Tokio runtime. Each `Object` of the set holds its JSON and has an
//! `ObjectKey`. `Object::at` returns a field by its JSON pointer, and `Object::place_of` the
//! `Place` where it is written.

#[doc(hidden)]
pub use {
    redis_conformance_manifest::Completed, redis_conformance_manifest::Container,
    redis_conformance_manifest::DISK, redis_conformance_manifest::Difference,
    redis_conformance_manifest::Found, redis_conformance_manifest::FoundSet,
    redis_conformance_manifest::ImageRef, redis_conformance_manifest::LOCAL_PATH,
    redis_conformance_manifest::Quantity, redis_conformance_manifest::Refusal,
    redis_conformance_manifest::Relevant, redis_conformance_manifest::Roles,
    redis_conformance_manifest::STANDARD_INPUT, redis_conformance_manifest::Surroundings,
    redis_conformance_manifest::Version, redis_conformance_manifest::Workload,
    redis_conformance_manifest::complete, redis_conformance_manifest::embedded,
    redis_conformance_manifest::expand, redis_conformance_manifest::find,
    redis_conformance_manifest::home, redis_conformance_manifest::is_built_in,
    redis_conformance_manifest::kubectl, redis_conformance_manifest::renderer,
    redis_conformance_manifest::standard_input, redis_conformance_manifest::take_values,
};
#[doc(inline)]
pub use {
    redis_conformance_manifest::ManifestError, redis_conformance_manifest::ManifestSet,
    redis_conformance_manifest::Object, redis_conformance_manifest::ObjectKey,
    redis_conformance_manifest::Place,
};

#[doc(hidden)]
pub mod json {
    pub use redis_conformance_manifest::object::json::{
        bytes, condition, controller, every_text, has, holds, labels, list, map, number, text,
        texts,
    };
}

#[doc(hidden)]
pub mod kinds {
    pub use redis_conformance_manifest::object::kinds::is_cluster_scoped;
}

#[doc(hidden)]
pub mod pointer {
    pub use redis_conformance_manifest::object::pointer::{
        dotted, escape, join, parent, remove, set, unescape,
    };
}

#[doc(hidden)]
pub mod quantity {
    pub use redis_conformance_manifest::object::quantity::{NotAQuantity, Quantity};
}

#[doc(hidden)]
pub mod roles {
    pub use redis_conformance_manifest::redis::roles::{
        Address, Client, Config, ContainerId, Data, Exporter, Monitor, Password, Redis, Roles,
        Sentinel, Server, ServicePort, Setting, Tls, Undecided, Unknown, Variable, Volume, bytes,
    };
}

#[doc(hidden)]
pub mod schema {
    pub use redis_conformance_manifest::object::schema::check;
}

#[doc(hidden)]
pub mod selector {
    pub use redis_conformance_manifest::object::selector::{holds, matches, meets, selects};
}
