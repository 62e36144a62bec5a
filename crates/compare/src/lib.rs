//! `gate` and `fix`: runs two versions of the manifests and compares the verdicts.
//!
//! `gate/` compares a change with its base and reports what got worse. `fix/` tries the repair of
//! each finding, and keeps it if the finding is gone and nothing got worse. `versions.rs` reads the
//! versions of a `Repository` with `git`.
//!
//! Both commands work on copies, and run `verify` as a child process through `scenario::protocol`.
//! They read its typed messages, never its text for people. The result of `gate` is data in
//! `verdicts::change`, which `report` renders.
//!
//! Nothing here changes an index or a branch, and only `fix --write` changes the user's manifests.
//! Start at `compare` in `gate/mod.rs`, or at `run` in `fix/mod.rs`.

pub mod fix;
pub mod gate;
pub mod versions;
