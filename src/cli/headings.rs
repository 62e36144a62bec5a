//! The headings that group options by task in `--help`.

pub(super) const MANIFESTS: &str = "Manifests";
pub(super) const SELECTION: &str = "What to test";
pub(super) const CHARTS: &str = "Helm charts";
pub(super) const TARGET: &str = "Where to run";
pub(super) const RUN: &str = "How to run";
pub(super) const LIMITS: &str = "What must hold";
pub(super) const REPORTS: &str = "Reports";
pub(super) const GLOBAL: &str = "Global options";
