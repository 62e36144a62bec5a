//! Decides whether the applications run beside Redis.
//!
//! Both versions get the same answer. A change cannot turn the applications off, and can turn them
//! on only if it is trusted.

use super::request::Request;
use crate::{
    base::trust::REMEDY, config_file::Config, scenario::problem::Problem, verdicts::change::Changes,
};

/// Takes `run-applications` from the config files, unless the command line has decided.
pub(super) fn choose(
    request: &mut Request<'_>,
    [old_config, new_config]: &[Config; 2],
    changes: &mut Changes,
) -> Result<(), Problem> {
    if request.what.applications.is_none() {
        let old = &old_config.run_applications;
        let new = &new_config.run_applications;
        let is_changed = new.is_some() && new != old;

        if is_changed && !request.trust_change {
            changes.undecided.push(format!(
                "the change to `run-applications` in the config file was not used; {REMEDY}"
            ));
        }
        let chosen = if is_changed && request.trust_change { new } else { old };
        request.what.applications.clone_from(chosen);
    }
    request.what.check_applications()
}
