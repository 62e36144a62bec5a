//! Runs scenarios: selects them, gives each an environment, and runs their steps.

pub(crate) mod case;
pub(crate) mod monitoring;
pub(crate) mod named_files;
pub(crate) mod problem;
pub(crate) mod protocol;
pub(crate) mod run;
pub(crate) mod runbook;
pub(crate) mod selection;
pub(crate) mod steps;
pub(crate) mod unmeasured;
