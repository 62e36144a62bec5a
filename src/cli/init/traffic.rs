//! Writes the comment that shows how to promise something about an application under traffic.

use redis_conformance_manifest::{ManifestSet, Roles, Workload, applications::RedisUsage};
use redis_conformance_scenario::steps::stage::services::services;

/// Returns the lines for the end of the feature, or none unless a Service leads to an application.
pub(super) fn comment(set: &ManifestSet, roles: &Roles, usage: &RedisUsage) -> String {
    let mut candidates = Vec::new();
    for workload in set.non_redis_workloads(roles).into_iter().filter_map(Workload::of) {
        let key = workload.object.key();
        let names_redis = usage.connections.iter().any(|connection| connection.workload == key);
        // The address of Redis may be in the code. Any other kind is likely to be a database.
        let may_use_redis =
            names_redis || (usage.connections.is_empty() && key.kind == "Deployment");
        if may_use_redis && let Some(service) = services(set, &workload).next() {
            candidates.push((workload.object.written_name(), service.written_name()));
        }
    }
    let Some((workload, service)) = candidates.first() else { return String::new() };

    format!(
        r#"
  # To promise that {workload} goes on and loses nothing, add it to `start` in the config file,
  # and write a scenario with its own requests:
  #   Given clients keep sending PUT "/orders/${{n}}" to the Service "{service}"
  #     """
  #     {{"item": "tea-${{n}}"}}
  #     """
  #   And each is read back by GET "/orders/${{n}}", whose answer contains "tea-${{n}}"
  #   When Redis is deleted
  #   Then the outage lasts at most 60 seconds
  #   When the workload "{workload}" is restarted
  #   Then no acknowledged writes are lost
"#
    )
}
