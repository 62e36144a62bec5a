//! The ids of the rules that this module must recognise. A *rule* finds one cause of problems, and
//! each finding that it makes carries its id.
//!
//! The rules in `rules/` take these ids from here. This module goes by the id because it also reads
//! stored reports, in which only the id says which rule made a finding.

pub(crate) const APPENDFSYNC_EVERYSEC: &str = "appendfsync-everysec";
pub(crate) const APPENDFSYNC_NO: &str = "appendfsync-no";
pub(crate) const CAUSE_UNKNOWN: &str = "cause-unknown";
pub(crate) const CLIENT_LEAVES_DATA: &str = "client-leaves-data";
pub(crate) const COMPOSE_NO_RESTART_POLICY: &str = "compose-no-restart-policy";
pub(crate) const EMPTY_MASTER_WIPES_REPLICAS: &str = "empty-master-wipes-replicas";
pub(crate) const FLUX_VARIABLE_UNSET: &str = "flux-variable-unset";
pub(crate) const MANIFESTS_DO_NOT_START: &str = "manifests-do-not-start";
pub(crate) const OLD_DATA_NOT_PERSISTENT: &str = "old-data-not-persistent";
pub(crate) const PODS_OVERLAP: &str = "pods-overlap";
pub(crate) const REFERENCE_MISSING: &str = "reference-missing";
pub(crate) const VOLUME_REPLACED: &str = "volume-replaced";
pub(crate) const ROUTE_CLOSED: &str = "way-closed";
pub(crate) const WORKER_NOT_TESTED: &str = "worker-not-tested";
pub(crate) const WORKLOAD_NOT_RESTARTED: &str = "workload-not-restarted";

/// The rules about races, in which timing decides whether writes are lost.
pub(crate) const RACES: [&str; 2] = [EMPTY_MASTER_WIPES_REPLICAS, PODS_OVERLAP];
