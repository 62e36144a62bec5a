//! The registry of rules. Each has one file.
//!
//! Each file defines a [`CauseRule`] for one cause of failure, and names its functions after the
//! fields that they fill. `check` and `predict` read only the manifests, `confirm` explains a
//! symptom of a test run, and `repair` returns the edits that fix the cause.
//!
//! A rule that applies returns an [`Explanation`]: the cause, the line to edit and the fix.

mod acl_blocks_transaction_replay;
mod append_only_file_ignored;
mod append_only_ignores_snapshot;
mod appendfsync_everysec;
mod appendfsync_no;
mod bound_to_loopback;
mod budget_blocks_drain;
mod byte_order_mark;
mod cache_and_queue_share_redis;
pub(super) mod cache_without_eviction;
mod capability_dropped;
mod claim_too_small;
mod client_leaves_data;
pub(super) mod clients_cannot_connect;
mod cluster_bus_unprotected;
mod cluster_command_cut;
mod cluster_node_loses_identity;
mod cluster_not_formed;
mod cluster_stale_addresses;
mod comment_after_setting;
mod compose_no_restart_policy;
mod config_file_not_read;
mod config_includes_itself;
pub(super) mod container_does_not_start;
mod data_directory_not_writable;
mod data_file_removed;
mod data_format_unreadable;
mod data_on_no_volume;
pub(super) mod data_on_temporary_volume;
mod data_path_changed;
pub(super) mod empty_master_wipes_replicas;
mod eviction_drops_data;
mod exporter_cannot_log_in;
mod exposed_without_password;
mod floating_image_tag;
mod flux_variable_unset;
pub(super) mod grace_period_too_short;
pub(super) mod handover_without_pause;
mod hook_fails;
mod image_change_not_tested;
mod image_not_available;
mod image_withdrawn;
mod independent_masters;
mod killed_after_grace_period;
mod line_break_ends_command;
mod memory_request_below_maxmemory;
pub(super) mod memory_unbounded;
mod misspelt_setting;
mod module_loaded_twice;
pub(super) mod no_automatic_failover;
pub(super) mod no_disruption_budget;
mod no_headless_service;
mod no_master;
mod no_promotable_replica;
mod old_data_not_persistent;
mod operator_does_not_fail_over;
mod operator_master_label_stale;
mod operator_restores_empty_master;
pub(super) mod out_of_memory;
mod password_not_required;
mod password_not_tested;
mod password_outside_secret;
mod persistence_off;
mod pod_not_created;
mod pod_unschedulable;
mod pod_without_controller;
mod pods_overlap;
pub(super) mod policy_blocks_replication;
mod probe_cannot_log_in;
mod probe_kills_on_full_volume;
mod probe_kills_redis;
mod protected_mode;
mod protection_removed;
mod readiness_probe_fails;
mod ready_while_loading;
mod redis_unreachable;
pub(super) mod reference_missing;
mod replica_cannot_connect;
mod replica_cannot_log_in;
mod replica_follows_old_master;
pub(super) mod replicas_on_one_node;
mod rollback_loses_data;
mod rollout_hangs;
mod rollout_waits_for_volume;
mod second_master;
mod sentinel_cannot_log_in;
mod sentinel_cannot_resolve;
mod sentinel_config_read_only;
mod sentinel_counts_dead_peers;
mod sentinel_knows_redis_twice;
pub(super) mod sentinel_monitors_wrong_address;
mod sentinel_never_starts;
mod sentinel_quorum_unreachable;
mod sentinel_setting_refused;
mod sentinels_share_id;
mod server_daemonizes;
mod service_selects_replicas;
mod service_variable_as_port;
mod set_up_resets_cluster;
mod setting_without_effect;
mod sigterm_not_delivered;
pub(super) mod snapshot_only;
mod split_brain_window;
pub(super) mod split_brain_writes;
mod stale_master_wipes_successor;
mod start_order;
mod too_few_replicas_to_write;
pub(super) mod too_few_sentinels;
mod unplanned_restart;
pub(super) mod update_refused;
mod variable_without_effect;
mod volume_replaced;
mod warning_event;
mod way_closed;

use crate::{CauseRule, ManifestFacts, explanation::Explanation};
pub use bound_to_loopback::loopback_bind;
pub use exposed_without_password::Exposure;
pub(crate) use misspelt_setting::meant_setting;
use redis_conformance_manifest::roles::Redis;
pub(super) use replica_cannot_connect::last_replication_error;

pub(super) const CONTAINER_DOES_NOT_START: CauseRule = container_does_not_start::RULE;
pub(super) const CLUSTER_NOT_FORMED: CauseRule = cluster_not_formed::RULE;
pub(super) const SETTING_WITHOUT_EFFECT: CauseRule = setting_without_effect::RULE;

/// The ids of the rules that report wrong master and replica roles, or a direct effect of them.
pub(super) const WRONG_ROLE_RULE_IDS: [&str; 9] = [
    clients_cannot_connect::RULE.id,
    independent_masters::RULE.id,
    no_master::RULE.id,
    replica_cannot_connect::RULE.id,
    replica_follows_old_master::RULE.id,
    second_master::RULE.id,
    sentinel_monitors_wrong_address::RULE.id,
    split_brain_writes::RULE.id,
    too_few_replicas_to_write::RULE.id,
];

/// All rules of this module. The order matters: the first rule that confirms a symptom explains it.
pub(super) const RULES: &[CauseRule] = &[
    cluster_command_cut::RULE,
    cluster_not_formed::RULE,
    start_order::RULE,
    set_up_resets_cluster::RULE,
    image_not_available::RULE,
    update_refused::RULE,
    image_change_not_tested::RULE,
    rollback_loses_data::RULE,
    eviction_drops_data::RULE,
    claim_too_small::RULE,
    probe_kills_on_full_volume::RULE,
    ready_while_loading::RULE,
    appendfsync_everysec::RULE,
    appendfsync_no::RULE,
    old_data_not_persistent::RULE,
    data_format_unreadable::RULE,
    volume_replaced::RULE,
    data_path_changed::RULE,
    append_only_ignores_snapshot::RULE,
    append_only_file_ignored::RULE,
    operator_master_label_stale::RULE,
    operator_does_not_fail_over::RULE,
    operator_restores_empty_master::RULE,
    stale_master_wipes_successor::RULE,
    empty_master_wipes_replicas::RULE,
    data_on_no_volume::RULE,
    data_on_temporary_volume::RULE,
    persistence_off::RULE,
    capability_dropped::RULE,
    data_directory_not_writable::RULE,
    config_includes_itself::RULE,
    server_daemonizes::RULE,
    out_of_memory::RULE,
    probe_cannot_log_in::RULE,
    probe_kills_redis::RULE,
    sigterm_not_delivered::RULE,
    grace_period_too_short::RULE,
    independent_masters::RULE,
    pods_overlap::RULE,
    data_file_removed::RULE,
    acl_blocks_transaction_replay::RULE,
    snapshot_only::RULE,
    byte_order_mark::RULE,
    service_variable_as_port::RULE,
    misspelt_setting::RULE,
    comment_after_setting::RULE,
    sentinel_cannot_resolve::RULE,
    sentinel_setting_refused::RULE,
    sentinel_config_read_only::RULE,
    module_loaded_twice::RULE,
    cluster_bus_unprotected::RULE,
    hook_fails::RULE,
    config_file_not_read::RULE,
    container_does_not_start::RULE,
    protected_mode::RULE,
    bound_to_loopback::RULE,
    pod_unschedulable::RULE,
    pod_without_controller::RULE,
    pod_not_created::RULE,
    rollout_waits_for_volume::RULE,
    sentinel_never_starts::RULE,
    readiness_probe_fails::RULE,
    cluster_node_loses_identity::RULE,
    cluster_stale_addresses::RULE,
    replica_cannot_log_in::RULE,
    policy_blocks_replication::RULE,
    replica_cannot_connect::RULE,
    replica_follows_old_master::RULE,
    sentinels_share_id::RULE,
    sentinel_quorum_unreachable::RULE,
    sentinel_counts_dead_peers::RULE,
    sentinel_cannot_log_in::RULE,
    sentinel_monitors_wrong_address::RULE,
    no_promotable_replica::RULE,
    no_automatic_failover::RULE,
    second_master::RULE,
    sentinel_knows_redis_twice::RULE,
    no_master::RULE,
    handover_without_pause::RULE,
    split_brain_writes::RULE,
    split_brain_window::RULE,
    too_few_replicas_to_write::RULE,
    service_selects_replicas::RULE,
    clients_cannot_connect::RULE,
    rollout_hangs::RULE,
    compose_no_restart_policy::RULE,
    redis_unreachable::RULE,
    setting_without_effect::RULE,
    variable_without_effect::RULE,
    line_break_ends_command::RULE,
    memory_unbounded::RULE,
    too_few_sentinels::RULE,
    replicas_on_one_node::RULE,
    no_disruption_budget::RULE,
    budget_blocks_drain::RULE,
    exposed_without_password::RULE,
    password_not_required::RULE,
    password_not_tested::RULE,
    password_outside_secret::RULE,
    exporter_cannot_log_in::RULE,
    floating_image_tag::RULE,
    memory_request_below_maxmemory::RULE,
    no_headless_service::RULE,
    cache_without_eviction::RULE,
    cache_and_queue_share_redis::RULE,
    image_withdrawn::RULE,
    reference_missing::RULE,
    way_closed::RULE,
    protection_removed::RULE,
    client_leaves_data::RULE,
    flux_variable_unset::RULE,
    killed_after_grace_period::RULE,
    unplanned_restart::RULE,
    warning_event::RULE,
];

/// Returns the problems that the image tags alone show, each with its rule. If the run tests an
/// upgrade, `old` is the Redis that the upgrade replaces.
pub(super) fn predict_from_image_tags(
    facts: &ManifestFacts<'_>,
    old: Option<&Redis>,
) -> impl Iterator<Item = (&'static CauseRule, Explanation)> {
    let mut problems: Vec<(&'static CauseRule, Explanation)> = Vec::new();
    if let Some(old) = old
        && let Some(explanation) = data_format_unreadable::predict_from_tags(facts, old)
    {
        problems.push((&data_format_unreadable::RULE, explanation));
    }

    for rule in [&image_withdrawn::RULE, &module_loaded_twice::RULE, &cluster_bus_unprotected::RULE]
    {
        for explanation in (rule.predict)(facts) {
            problems.push((rule, explanation));
        }
    }
    problems.into_iter()
}

/// Whether the rule with this id reports settings that are in the manifests but never reach Redis.
pub(super) fn is_about_ignored_setting(id: &str) -> bool {
    [
        config_file_not_read::RULE.id,
        line_break_ends_command::RULE.id,
        variable_without_effect::RULE.id,
    ]
    .contains(&id)
}
