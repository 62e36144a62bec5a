//! `gate` and `fix`: runs two versions of the manifests and compares the verdicts.

pub(crate) mod fix;
pub(crate) mod gate;
pub(crate) mod versions;
