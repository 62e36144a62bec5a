//! The targets that are not crates yet.

#[cfg(feature = "docker")]
pub mod docker;
#[cfg(feature = "kube")]
pub mod kube;
pub mod local;

pub use crate::compat::target::*;
