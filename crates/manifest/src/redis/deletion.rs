//! Predicts whether a deployment tool deletes the PersistentVolumeClaim of a Redis in an upgrade.
//!
//! A test run never deletes a claim, so it cannot show this loss by itself. `gate`, the command
//! that compares two versions of the manifests, makes the prediction and hands it to the upgrade
//! test.

use super::roles::{Redis, Volume};
use crate::{ManifestSet, Object, ObjectKey, ObjectRemoval, pointer};

/// The annotation in which `gate` leaves its prediction on the old workload, because rendered
/// manifests no longer show their tool. It holds a sentence, or is empty if the claim stays.
const CLAIM_DELETION_ANNOTATION: &str =
    "/metadata/annotations/redis-conformance.local~1claim-deletion";

impl Redis {
    /// Returns a sentence that says which object the change deletes together with the data, and
    /// why. Returns `None` if the data stays.
    ///
    /// `set` contains this Redis. `removal_of` says whether the deployment tool deletes an object.
    pub fn claim_deletion(
        &self,
        set: &ManifestSet,
        removal_of: impl Fn(&ObjectKey) -> Option<ObjectRemoval>,
    ) -> Option<String> {
        let mut removals = Vec::new();
        for key in self.data_holders(set) {
            if let Some(removal) = removal_of(&key) {
                removals.push((key, removal));
            }
        }

        let (key, removal) = removals.into_iter().max_by_key(|(_, removal)| removal.is_certain)?;
        Some(removal.describe(&key))
    }

    /// Like [`Self::claim_deletion`], for an upgrade from `old` to `new`. It uses the prediction of
    /// `gate` if there is one, and otherwise looks for objects that `new` no longer has.
    pub fn claim_deletion_between(&self, old: &ManifestSet, new: &ManifestSet) -> Option<String> {
        let old_workload = old.get(&self.server.id.workload)?;
        match old_workload.str_at(CLAIM_DELETION_ANNOTATION) {
            Some("") => None,
            Some(prediction) => Some(prediction.to_owned()),
            None => self.claim_deletion(old, |key| {
                if new.get(key).is_some() { None } else { old.get(key)?.removal_without_owner() }
            }),
        }
    }

    /// Returns the objects whose deletion also deletes the claim of this Redis.
    fn data_holders(&self, set: &ManifestSet) -> Vec<ObjectKey> {
        let workload_key = &self.server.id.workload;
        let Some(workload) =
            set.get(workload_key).filter(|object| object.platform().has_namespaces)
        else {
            return Vec::new();
        };

        let namespace = ObjectKey {
            kind: "Namespace".into(),
            namespace: String::new(),
            name: workload_key.namespace.clone(),
        };
        let retention = workload.str_at("/spec/persistentVolumeClaimRetentionPolicy/whenDeleted");
        let deletes_claims = retention == Some("Delete");

        match &self.data.volume {
            Volume::Claim { name, .. } => {
                let claim = ObjectKey {
                    kind: "PersistentVolumeClaim".into(),
                    name: name.clone(),
                    ..workload_key.clone()
                };
                vec![namespace, claim]
            }
            Volume::Template { .. } if deletes_claims => vec![namespace, workload_key.clone()],
            Volume::Template { .. } => vec![namespace],
            _ => Vec::new(),
        }
    }
}

impl Object {
    /// Stores the result of [`Redis::claim_deletion`] on this workload, for the upgrade test.
    #[doc(hidden)]
    pub fn record_claim_deletion(&mut self, deletion: Option<String>) {
        let prediction = deletion.unwrap_or_default();
        pointer::set(&mut self.json, CLAIM_DELETION_ANNOTATION, prediction.into());
    }
}
