//! The targets that are not crates yet.

#[cfg(feature = "kube")]
pub mod kube;

pub use crate::compat::target::*;
