//! Decides whether `gate` also runs the user's applications beside Redis.
//!
//! `gate` compares the manifests before and after a change, and both versions get the same answer.
//! A change cannot turn the applications off, and can turn them on only with `--trust-change`.

use super::request::GateRequest;
use redis_conformance_base::trust::TRUST_CHANGE_HINT;
use redis_conformance_plan::config_file::Config;
use redis_conformance_scenario::problem::CommandError;
use redis_conformance_verdicts::change::Changes;

/// Takes `run-applications` from the config files, unless the command line has decided. An
/// untrusted edit of that key is ignored, and is reported in `changes` as undecided.
pub(super) fn choose(
    request: &mut GateRequest<'_>,
    [old_config, new_config]: &[Config; 2],
    changes: &mut Changes,
) -> Result<(), CommandError> {
    if request.selection.applications.is_none() {
        let old = &old_config.run_applications;
        let new = &new_config.run_applications;
        let is_changed = new.is_some() && new != old;

        if is_changed && !request.trust_change {
            changes.undecided.push(format!(
                "the change to `run-applications` in the config file was not used; {TRUST_CHANGE_HINT}"
            ));
        }
        let chosen = if is_changed && request.trust_change { new } else { old };
        request.selection.applications.clone_from(chosen);
    }
    request.selection.check_applications()
}
