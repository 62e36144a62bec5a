//! The targets that are not crates yet.

#[cfg(feature = "kube")]
pub mod kube;
pub mod local;

pub use crate::compat::target::*;
