//! Follows one Redis process through its `INFO`, and records the measurements of the events that
//! take Redis to a limit, such as `memory-full` and `disk-full`.
//!
//! `Capacity` holds those measurements. The data budget (`--data-budget`) limits how much data a
//! run writes. If the full data set would be larger, the run writes a smaller sample.

use super::{SurvivalPlan, SurvivalRun};
use crate::{Result, SurvivalError, deployment::LiveDeployment, replies};
use redis_conformance_base::wait::Poll;
use redis_conformance_manifest::{ObjectIndex, Quantity};
use redis_conformance_observation::{capacity::Capacity, view::Member};
use redis_conformance_target::status::container_spec;
use redis_conformance_traffic::{Answer, Limits};
use std::time::Duration;

/// The timeouts for `INFO`. Redis answers late while it forks or grows its hash table.
const INFO_LIMITS: Limits = Limits { connect_ms: 500, answer_ms: 5000 };
/// The timeout for one step of an event, such as filling or saving. No step takes longer with a
/// data set within the budget.
const TIMEOUT_MS: u64 = 600_000;

/// The reply to `INFO`.
pub(crate) struct InfoReply(String);

impl InfoReply {
    /// Returns a numeric field, or 0 if the field is missing.
    pub(crate) fn number(&self, name: &str) -> u64 {
        replies::field(&self.0, name).and_then(|value| value.parse().ok()).unwrap_or(0)
    }

    /// Whether the field has this value.
    pub(super) fn has_value(&self, name: &str, value: &str) -> bool {
        replies::field(&self.0, name) == Some(value)
    }

    /// Returns the sum of the fields `used_cpu_user{suffix}` and `used_cpu_sys{suffix}`. With an
    /// empty suffix, that is the CPU time of Redis itself. With `_children`, it is that of its
    /// child processes.
    pub(crate) fn cpu_ms(&self, suffix: &str) -> u64 {
        let total: Duration = ["user", "sys"]
            .into_iter()
            .filter_map(|kind| self.duration(&format!("used_cpu_{kind}{suffix}")))
            .sum();
        total.as_millis().try_into().unwrap_or(u64::MAX)
    }

    /// Parses a field that holds seconds.
    fn duration(&self, name: &str) -> Option<Duration> {
        let seconds = replies::field(&self.0, name)?.parse().ok()?;
        Duration::try_from_secs_f64(seconds).ok()
    }

    /// Returns the number of keys in database 0.
    pub(crate) fn keys(&self) -> u64 {
        // The line reads `db0:keys=12,expires=0,avg_ttl=0`.
        let keys = replies::field(&self.0, "db0")
            .and_then(|counts| counts.strip_prefix("keys=")?.split(',').next()?.parse().ok());
        keys.unwrap_or(0)
    }

    /// Returns how many commands were refused for lack of a valid login. It is 0 before Redis 6.2.
    pub(super) fn refused_logins(&self) -> u64 {
        // The line reads `errorstat_NOAUTH:count=3`.
        ["errorstat_NOAUTH", "errorstat_WRONGPASS"]
            .into_iter()
            .filter_map(|name| replies::field(&self.0, name)?.strip_prefix("count="))
            .filter_map(|count| count.parse::<u64>().ok())
            .sum()
    }

    /// Returns the memory that counts against `maxmemory`.
    pub(super) fn data_bytes(&self) -> u64 {
        self.number("used_memory").saturating_sub(self.number("mem_not_counted_for_evict"))
    }

    pub(super) fn is_saving(&self) -> bool {
        ["rdb_bgsave_in_progress", "aof_rewrite_in_progress", "aof_rewrite_scheduled"]
            .iter()
            .any(|name| self.number(name) > 0)
    }
}

/// Returns the member's `INFO`, or `None` if it does not answer.
pub(crate) async fn read(
    deployment: &LiveDeployment,
    member: &Member,
) -> Result<Option<InfoReply>> {
    let endpoint = deployment.endpoint(member)?;
    let reply = deployment.client.command_within(&endpoint, &["INFO"], INFO_LIMITS).await?;
    Ok(reply.text().map(InfoReply))
}

/// Starts the event's measurements with the memory limits of the first master, and returns
/// them. Fails on a cluster whose nodes are not on this machine, because the run may not fill
/// those.
pub(crate) async fn record_memory_limits(run: &SurvivalRun) -> Result<Capacity> {
    // `room` measures the free memory and disk space. It is called only because it fails on
    // such a cluster.
    run.target().room().await?;

    let master = run.master();
    let info = read(&run.deployment, &master).await?.ok_or_else(|| {
        SurvivalError::Untested("Redis does not answer INFO, which this event needs".into())
    })?;
    let maxmemory = info.number("maxmemory");

    let pod = run.deployment.pod(&master);
    let container_limit = container_spec(&pod.json, &master.container)
        .and_then(|container| Quantity::of(&container["resources"]["limits"]["memory"]).ok())
        .map(Quantity::units);

    // For both, 0 means that there is no limit.
    let limits = Capacity {
        maxmemory_bytes: (maxmemory > 0).then_some(maxmemory),
        memory_limit_bytes: container_limit.filter(|bytes| *bytes > 0),
        ..Capacity::default()
    };
    run.recorder.edit().capacity = Some(limits.clone());
    Ok(limits)
}

/// Returns the size in bytes of the member's data claim, or `None` if the manifests give none.
pub(crate) fn claim_size(
    plan: &SurvivalPlan,
    deployment: &LiveDeployment,
    member: &Member,
) -> Option<u64> {
    let id = &deployment.server(member).ok()?.role.id;
    let redis = plan.roles.redis.iter().find(|redis| redis.server.id == *id)?;
    let (bytes, _location) = redis.claim_size(&ObjectIndex::new(&plan.set))?;
    Some(bytes)
}

/// Changes a setting with `CONFIG SET`, so that a sample can stand in for the full data set.
pub(crate) async fn set_config(
    deployment: &LiveDeployment,
    member: &Member,
    name: &str,
    value: u64,
) -> Result {
    let reply = deployment.command(member, &["CONFIG", "SET", name, &value.to_string()]).await?;
    match reply.answer {
        Answer::Value(_) => Ok(()),
        _ => Err(SurvivalError::Untested(format!(
            "the data set exceeds --data-budget, and a sample needs CONFIG SET {name}: {reply}"
        ))),
    }
}

/// Polls the process of `member` until `step` has a result. `step` gets the member as the
/// latest poll saw it, and its `INFO`. `awaited` describes the wait in messages.
///
/// Returns `None`, and records the container's exit, if the process ends first.
pub(crate) async fn poll_process_until<T>(
    run: &SurvivalRun,
    member: &Member,
    awaited: &str,
    mut step: impl AsyncFnMut(&Member, &InfoReply) -> Result<Option<T>>,
) -> Result<Option<T>> {
    let until_ms = run.deployment.now_ms() + TIMEOUT_MS;

    run.watch(async |view| {
        let polled = view.members.iter().find(|other| {
            other.uid == member.uid && other.container == member.container && !other.is_sentinel
        });
        // The process has ended if its container is gone or has restarted.
        let Some(current) = polled.filter(|polled| !polled.is_restart_of(member)) else {
            let exit = polled.and_then(|restarted| restarted.last_exit.clone());
            run.recorder.update_capacity(|capacity| capacity.exit = exit);
            return Ok(Poll::Ready(None));
        };

        // A new process may answer before the pod's status shows the restart. Ignore its
        // `INFO`, which `step` would take for that of the old process.
        let info =
            read(&run.deployment, member).await?.filter(|info| is_from_process(info, member));
        if let Some(info) = &info
            && let Some(result) = step(current, info).await?
        {
            return Ok(Poll::Ready(Some(result)));
        }

        if view.at_ms > until_ms {
            return Err(SurvivalError::Undecided(format!(
                "waited {} s for {awaited}: {view}",
                TIMEOUT_MS / 1000
            )));
        }

        // `watch` polls less and less often while the description of the wait stays the same.
        // Putting the data size into it keeps the polls frequent while the data grows.
        let data_mib = info.map_or(0, |info| info.data_bytes() >> 20);
        Ok(run.keep_waiting(format!("{awaited} ({data_mib} MiB)"), until_ms))
    })
    .await
}

/// Whether the reply has the member's `run_id`. True if the member's is not known.
fn is_from_process(info: &InfoReply, member: &Member) -> bool {
    member.run_id.as_ref().is_none_or(|run_id| info.has_value("run_id", run_id))
}
