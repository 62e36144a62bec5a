//! The register of built-in systems. Each folder holds the steps, example servers and mutants of
//! one; the engine imports none.

pub(crate) mod agentsmith;
pub(crate) mod aikernel;
pub(crate) mod mcp;

use crate::plan::built_in::BuiltIns;

/// The built-in systems, in the order in which reports and the tour show them.
pub(crate) const BUILT_INS: BuiltIns =
    BuiltIns(&[mcp::SYSTEM, agentsmith::SYSTEM, aikernel::SYSTEM]);
