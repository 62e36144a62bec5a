//! Where a cluster comes from: made by kind or k3d for the run, or there already.

mod existing;
mod made;
mod rights;
mod tools;

pub use super::cluster::{Source, reach};
pub use existing::Existing;
pub(super) use made::delete;
pub use made::{Made, Maker};
