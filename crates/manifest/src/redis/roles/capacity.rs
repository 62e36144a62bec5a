//! Reads how much memory and disk space the manifests give a Redis.

use super::{ContainerId, Redis, Volume};
use crate::{Object, ObjectIndex, Place, Quantity, Workload};

impl ContainerId {
    /// Returns the pointer to the memory limit that holds for the container. That is its own, unless
    /// only its pod has one.
    pub fn memory_limit_pointer(&self, workload: &Object) -> String {
        let limit_of = |owner: &str| format!("{owner}/resources/limits/memory");
        let own = limit_of(&self.pointer);
        let of_pod = Workload::of(workload).map(|workload| limit_of(&workload.pod_spec()));
        match of_pod {
            Some(of_pod) if workload.at(&own).is_none() && workload.at(&of_pod).is_some() => of_pod,
            _ => own,
        }
    }
}

impl Redis {
    /// Returns `maxmemory` in bytes. `Some(None)` means that it is not set, and `None` that only
    /// the running container knows it.
    pub fn maxmemory(&self) -> Option<Option<u64>> {
        let config = &self.server.config;
        if config.unknown("maxmemory").is_some() {
            return None;
        }

        let bytes = config.bytes("maxmemory").filter(|bytes| *bytes > 0);
        // A start script inside the image, which the manifests do not show, may set `maxmemory`.
        if bytes.is_none() && self.hidden_start.is_some() {
            return None;
        }
        Some(bytes)
    }

    /// Returns the memory limit in bytes: that of the container, or else that of its pod.
    pub fn memory_limit(&self, index: &ObjectIndex<'_>) -> Option<u64> {
        let workload = index.get(&self.server.id.workload)?;
        let limit = workload.at(&self.server.id.memory_limit_pointer(workload))?;
        Quantity::parse_limit(limit).map(Quantity::units)
    }

    /// Returns the size in bytes of the claim that holds the data directory, and where it is
    /// written. `None` if no file states a size.
    pub fn claim_size(&self, index: &ObjectIndex<'_>) -> Option<(u64, Place)> {
        let workload = index.get(&self.server.id.workload)?;
        if !workload.platform().has_claims {
            return None;
        }

        match &self.data.volume {
            Volume::Claim { object: Some(key), .. } => {
                let claim = index.get(key)?;
                if claim.is_invented() { None } else { requested_storage(claim, "") }
            }
            Volume::Template { name } => {
                let (template_pointer, _) = Workload::of(workload)?.claim_template(name)?;
                requested_storage(workload, &template_pointer)
            }
            _ => None,
        }
    }
}

/// Returns the bytes that the claim at `claim_pointer` requests, and where that is written.
fn requested_storage(object: &Object, claim_pointer: &str) -> Option<(u64, Place)> {
    let pointer = format!("{claim_pointer}/spec/resources/requests/storage");
    let size = Quantity::of(object.at(&pointer)?).ok()?;
    Some((size.units(), object.place_of(&pointer)))
}
