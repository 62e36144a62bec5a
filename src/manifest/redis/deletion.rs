//! Whether a deployment tool deletes the claim of a Redis at an upgrade. A run never does, so it
//! cannot show that.

use super::roles::{Redis, Volume};
use crate::manifest::{ManifestSet, Object, ObjectKey, Removal, pointer};

/// Rendered manifests no longer show their tool. So `gate` leaves its answer on the old workload: a
/// sentence, or nothing if the claim stays.
const ANSWER: &str = "/metadata/annotations/redis-conformance.local~1claim-deletion";

impl Redis {
    /// Says which object the change deletes with the data, and why. `set` has this Redis, and
    /// `removal` knows the tool.
    pub(crate) fn claim_deletion(
        &self,
        set: &ManifestSet,
        removal: impl Fn(&ObjectKey) -> Option<Removal>,
    ) -> Option<String> {
        let removals =
            self.data_holders(set).into_iter().filter_map(|key| Some((removal(&key)?, key)));
        let (removal, key) = removals.max_by_key(|(removal, _)| removal.is_certain)?;
        Some(removal.of(&key))
    }

    /// The same for an upgrade from `old` to `new`.
    pub(crate) fn claim_deletion_between(
        &self,
        old: &ManifestSet,
        new: &ManifestSet,
    ) -> Option<String> {
        match old.get(&self.server.id.workload)?.str_at(ANSWER) {
            Some("") => None,
            Some(answer) => Some(answer.to_owned()),
            None => self.claim_deletion(old, |key| {
                if new.get(key).is_some() { None } else { old.get(key)?.removal_without_owner() }
            }),
        }
    }

    /// The objects whose deletion deletes its claim.
    fn data_holders(&self, set: &ManifestSet) -> Vec<ObjectKey> {
        let key = &self.server.id.workload;
        let Some(workload) = set.get(key).filter(|workload| !workload.is_of_compose()) else {
            return Vec::new();
        };
        let namespace = ObjectKey {
            kind: "Namespace".into(),
            namespace: String::new(),
            name: key.namespace.clone(),
        };
        let deletes_claims = workload
            .str_at("/spec/persistentVolumeClaimRetentionPolicy/whenDeleted")
            == Some("Delete");
        match &self.data.volume {
            Volume::Claim { name, .. } => {
                vec![
                    namespace,
                    ObjectKey {
                        kind: "PersistentVolumeClaim".into(),
                        name: name.clone(),
                        ..key.clone()
                    },
                ]
            }
            Volume::Template { .. } if deletes_claims => vec![namespace, key.clone()],
            Volume::Template { .. } => vec![namespace],
            _ => Vec::new(),
        }
    }
}

impl Object {
    /// Keeps the answer of [`Redis::claim_deletion`] for the run of an upgrade.
    pub(crate) fn record_claim_deletion(&mut self, deletion: Option<String>) {
        pointer::set(&mut self.json, ANSWER, deletion.unwrap_or_default().into());
    }
}
