//! Turns a path into objects: plain YAML, kustomize, Helm, Flux, Argo CD, helmfile and Compose.

pub(super) mod build_repair;
pub mod compose;
mod duplicate_secret;
pub(super) mod error_redactor;
pub(super) mod helm;
pub(super) mod hosts;
pub(super) mod ignore;
pub mod inputs;
pub(super) mod intended;
pub(super) mod kustomization;
pub(super) mod kustomize;
pub(super) mod listing;
pub(super) mod load;
pub(super) mod mapped_images;
pub(super) mod options;
pub(super) mod origin;
pub(super) mod overlay;
pub(super) mod plan;
pub(super) mod prerendered;
pub(super) mod private;
pub(super) mod program;
pub(super) mod release;
pub(super) mod secrets;
pub(super) mod set;
pub(super) mod sources;
