//! The sizes and times that the manifests give a Redis.

use super::{Redis, Volume};
use crate::manifest::{Index, Place, Quantity, Workload};

impl Redis {
    /// `maxmemory`: `Some(None)` if it is not set, `None` if only the running container knows.
    pub(crate) fn maxmemory(&self) -> Option<Option<u64>> {
        let config = &self.server.config;
        let bytes = config.bytes("maxmemory").filter(|bytes| *bytes > 0);
        (config.unknown("maxmemory").is_none() && (bytes.is_some() || self.hidden_start.is_none()))
            .then_some(bytes)
    }

    /// The container's memory limit in bytes.
    pub(crate) fn memory_limit(&self, set: &Index<'_>) -> Option<u64> {
        let limit = set
            .get(&self.server.id.workload)?
            .at(&format!("{}/resources/limits/memory", self.server.id.pointer))?;
        Quantity::of_limit(limit).map(Quantity::units)
    }

    /// The size of the claim under the data directory, and its line. `None` if no file states one.
    pub(crate) fn claim_size(&self, set: &Index<'_>) -> Option<(u64, Place)> {
        let workload =
            set.get(&self.server.id.workload).filter(|workload| !workload.is_of_compose())?;
        let (object, claim) = match &self.data.volume {
            Volume::Claim { object, .. } => {
                (set.get(object.as_ref()?).filter(|claim| !claim.places.is_empty())?, String::new())
            }
            Volume::Template { name } => {
                (workload, Workload::of(workload)?.claim_template(name)?.0)
            }
            _ => return None,
        };
        let pointer = format!("{claim}/spec/resources/requests/storage");
        Some((Quantity::of(object.at(&pointer)?).ok()?.units(), object.place_of(&pointer)))
    }
}
