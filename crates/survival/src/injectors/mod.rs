//! One file for each event. It injects the faults, with proof that they happened, and heals what
//! does not heal by itself.
//!
//! A fault is one action within an event, such as the deletion of one pod. Most events consist of a
//! single fault.

mod all_pods_deleted;
mod container_killed;
mod container_terminated;
mod disk_full;
mod failover;
mod master_isolated;
mod memory_full;
mod node_drained;
mod node_lost;
mod node_rebooted;
mod pod_deleted;
mod pod_force_deleted;
mod power_cut;
mod restart_at_capacity;
mod rollout;
mod upgrade;

use super::run::FaultInjector;
use crate::run::restore;
use redis_conformance_observation::events::Event;

/// Returns the function that injects all faults of the event.
pub fn injector_for(event: Event) -> FaultInjector {
    match event {
        Event::ContainerKilled => |run| Box::pin(container_killed::inject(run)),
        Event::ContainerTerminated => |run| Box::pin(container_terminated::inject(run)),
        Event::PodDeleted => |run| Box::pin(pod_deleted::inject(run)),
        Event::PodForceDeleted => |run| Box::pin(pod_force_deleted::inject(run)),
        Event::Rollout => |run| Box::pin(rollout::inject(run)),
        Event::NodeDrained => |run| Box::pin(node_drained::inject(run)),
        Event::NodeRebooted => |run| Box::pin(node_rebooted::inject(run)),
        Event::NodeLost => |run| Box::pin(node_lost::inject(run)),
        Event::Failover => |run| Box::pin(failover::inject(run)),
        Event::MasterIsolated => |run| Box::pin(master_isolated::inject(run)),
        Event::AllPodsDeleted => |run| Box::pin(all_pods_deleted::inject(run)),
        Event::Upgrade => |run| Box::pin(upgrade::inject(run)),
        Event::PowerCut => |run| Box::pin(power_cut::inject(run)),
        Event::MemoryFull => |run| Box::pin(memory_full::inject(run)),
        Event::DiskFull => |run| Box::pin(disk_full::inject(run)),
        Event::RestartAtCapacity => |run| Box::pin(restart_at_capacity::inject(run)),
        Event::BackupRestored => |run| Box::pin(restore::restart_from_backup(run)),
    }
}

/// Splits an event into its first faults and its last fault, so that each part can run against a
/// fresh deployment. Returns `None` for an event that is not split.
///
/// The first faults replace pods, which may hide a defect that only the original pods have.
pub fn split_faults(event: Event) -> Option<[FaultInjector; 2]> {
    if event != Event::Failover {
        return None;
    }

    let first_faults: FaultInjector =
        |run| Box::pin(async { failover::crash_twice(run).await.map(drop) });
    let last_fault: FaultInjector = |run| Box::pin(failover::freeze_master(run));
    Some([first_faults, last_fault])
}
