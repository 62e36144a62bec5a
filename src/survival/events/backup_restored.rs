//! The event `backup-restored`.

use super::{Destroys, Needs, Spec, Traits};

pub(super) const SPEC: Spec = Spec {
    name: "backup-restored",
    help: "A snapshot replaces the data files where an init container or a Job puts its backup, and Redis restarts. Runs only if there is one.",
    compose: Some("backup restored"),
    traits: Traits::NONE,
    needs: Needs::Restore,
    destroys: Destroys::Container,
    graceful: false,
    disruptive: false,
    inject: |run| Box::pin(run.restore_backup()),
};
