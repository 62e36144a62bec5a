//! Lists what ran in a scenario that is not in the user's manifests. Stand-ins for images and Secrets are remarks, and not among it.

use crate::{scenario::steps::stage::Stage, verdicts::Qualifier};

impl Stage {
    /// What the run repaired, added, shortened and took out.
    pub(crate) fn changes(&self) -> Vec<Qualifier> {
        let mut changes = Vec::from_iter((!self.case.subject.repaired_errors().is_empty()).then_some(Qualifier::RepairedCopy));
        changes.extend(self.derived.added.iter().map(|what| Qualifier::Added { what: (*what).to_owned() }));
        changes.extend(self.shortened.map(|by| Qualifier::Shortened { by: by.to_owned() }));
        if let (Ok(applied), Ok(roles)) = (self.applied(), self.roles()) {
            let in_pods_of_redis =
                applied.without_program.iter().filter(|without| roles.servers().any(|server| server.id.workload == without.owner));
            changes.extend(in_pods_of_redis.map(|without| Qualifier::WithoutContainer { container: without.container.clone() }));
        }
        changes
    }
}
