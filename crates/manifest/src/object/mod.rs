//! Kubernetes objects as data: reading YAML, finding and editing fields, and what an API server
//! refuses. It knows no Redis.

pub(super) mod cluster_host;
pub mod defaults;
pub(super) mod edit;
pub(super) mod error;
pub(super) mod expand;
pub(super) mod fact;
pub(super) mod fields;
pub(super) mod files;
pub(super) mod git;
pub mod guard;
pub(super) mod index;
pub mod json;
pub mod kinds;
pub(super) mod meaning;
pub mod network_policy;
pub(super) mod objects;
pub(super) mod platform;
mod plugin_policy;
pub mod pointer;
pub mod quantity;
pub(super) mod refusal;
pub(super) mod remark;
pub mod resources;
pub(super) mod scalar;
pub mod schema;
pub mod selector;
pub mod setters;
pub(super) mod tool_message;
pub(super) mod tree;
pub(super) mod workload;
pub(super) mod yaml;
