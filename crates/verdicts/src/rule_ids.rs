//! The ids of the rules that this module must recognise. Each finding carries the id of its rule.
//!
//! The rules in `crates/rules/src/` take these ids from here.

pub const APPENDFSYNC_EVERYSEC: &str = "appendfsync-everysec";
pub const APPENDFSYNC_NO: &str = "appendfsync-no";
pub const CAUSE_UNKNOWN: &str = "cause-unknown";
pub const CLIENT_CANNOT_LOG_IN: &str = "client-cannot-log-in";
pub const CLIENT_LEAVES_DATA: &str = "client-leaves-data";
pub const COMPOSE_NO_RESTART_POLICY: &str = "compose-no-restart-policy";
pub const CONNECTION_NOT_TESTED: &str = "connection-not-tested";
pub const DATA_ON_NO_VOLUME: &str = "data-on-no-volume";
pub const DATA_ON_TEMPORARY_VOLUME: &str = "data-on-temporary-volume";
pub const EMPTY_MASTER_WIPES_REPLICAS: &str = "empty-master-wipes-replicas";
pub const EVICTION_DROPS_DATA: &str = "eviction-drops-data";
pub const FLUX_VARIABLE_UNSET: &str = "flux-variable-unset";
pub(crate) const LOSS_TOO_LARGE: &str = "loss-too-large";
pub const MANIFESTS_DO_NOT_START: &str = "manifests-do-not-start";
pub const OLD_DATA_NOT_PERSISTENT: &str = "old-data-not-persistent";
pub(crate) const OUTAGE_TOO_LONG: &str = "outage-too-long";
pub const OUT_OF_MEMORY: &str = "out-of-memory";
pub const PODS_OVERLAP: &str = "pods-overlap";
pub const PROTECTION_REMOVED: &str = "protection-removed";
pub const REFERENCE_MISSING: &str = "reference-missing";
pub const SETTING_WITHOUT_EFFECT: &str = "setting-without-effect";
pub const VOLUME_REPLACED: &str = "volume-replaced";
pub const ROUTE_CLOSED: &str = "way-closed";
pub const WORKER_NOT_TESTED: &str = "worker-not-tested";
pub const WORKLOAD_NOT_RESTARTED: &str = "workload-not-restarted";

/// The rules about races, in which timing decides whether writes are lost.
pub const RACES: [&str; 2] = [EMPTY_MASTER_WIPES_REPLICAS, PODS_OVERLAP];
