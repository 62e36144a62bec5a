//! Decides whether applications run. Both versions get the same answer, and a change can neither
//! turn them off nor, untrusted, on.

use super::request::Request;
use crate::{
    base::trust::REMEDY, config_file::Config, scenario::problem::Problem, verdicts::change::Changes,
};

/// Reads the config files, unless the command line has decided.
pub(super) fn choose(
    asked: &mut Request<'_>,
    configs: &[Config; 2],
    changes: &mut Changes,
) -> Result<(), Problem> {
    if asked.what.applications.is_none() {
        let [old, new] = configs.each_ref().map(|config| config.run_applications.clone());
        if !asked.trust_change && new.is_some() && new != old {
            changes.undecided.push(format!(
                "the change to `run-applications` in the config file was not used; {REMEDY}"
            ));
        }
        asked.what.applications = new.filter(|_| asked.trust_change).or(old);
    }
    asked.what.check_applications()
}
