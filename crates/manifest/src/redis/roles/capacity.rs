//! Reads how much memory and disk space the manifests give a Redis.

use super::{Redis, Volume};
use crate::{Object, ObjectIndex, Place, Quantity, Workload};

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

    /// Returns the container's memory limit in bytes.
    pub fn memory_limit(&self, index: &ObjectIndex<'_>) -> Option<u64> {
        let workload = index.get(&self.server.id.workload)?;
        let limit = workload.at(&format!("{}/resources/limits/memory", self.server.id.pointer))?;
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
