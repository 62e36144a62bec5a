//! `gate` and `fix`: runs two versions of the manifests and compares the verdicts.

mod current_folder;
pub(crate) mod fix;
pub(crate) mod gate;
pub(crate) mod versions;
