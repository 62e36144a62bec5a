//! Follows one Redis process through its `INFO`, and records what the events at a limit measure.

use super::Run;
use crate::{
    base::wait::Poll,
    manifest::{Index, Quantity},
    survival::{
        Capacity, Error, Result, replies,
        traffic::{Answer, Limits},
        view::Member,
    },
    targets::status::container_spec,
};

/// Redis answers late while it forks or grows its hash table.
const LIMITS: Limits = Limits { connect_ms: 500, answer_ms: 5000 };
/// No step of an event takes longer with a data set within the budget.
const TIMEOUT_MS: u64 = 600_000;

/// The reply to `INFO`.
pub(in crate::survival) struct Info(String);

impl Info {
    /// 0 if the field is missing.
    pub(in crate::survival) fn number(&self, name: &str) -> u64 {
        replies::field(&self.0, name).and_then(|value| value.parse().ok()).unwrap_or(0)
    }

    pub(super) fn is(&self, name: &str, value: &str) -> bool {
        replies::field(&self.0, name) == Some(value)
    }

    /// User and system time of Redis itself, or with `_children` of its children.
    pub(in crate::survival) fn cpu_ms(&self, suffix: &str) -> u64 {
        let of = |kind| {
            std::time::Duration::try_from_secs_f64(
                replies::field(&self.0, &format!("used_cpu_{kind}{suffix}"))?.parse().ok()?,
            )
            .ok()
        };
        ["user", "sys"]
            .into_iter()
            .filter_map(of)
            .sum::<std::time::Duration>()
            .as_millis()
            .try_into()
            .unwrap_or(u64::MAX)
    }

    /// The keys in database 0.
    pub(in crate::survival) fn keys(&self) -> u64 {
        let keys = replies::field(&self.0, "db0")
            .and_then(|counts| counts.strip_prefix("keys=")?.split(',').next()?.parse().ok());
        keys.unwrap_or(0)
    }

    /// The memory that counts against `maxmemory`.
    pub(super) fn data_bytes(&self) -> u64 {
        self.number("used_memory").saturating_sub(self.number("mem_not_counted_for_evict"))
    }

    pub(super) fn is_saving(&self) -> bool {
        ["rdb_bgsave_in_progress", "aof_rewrite_in_progress", "aof_rewrite_scheduled"]
            .iter()
            .any(|name| self.number(name) > 0)
    }
}

impl Run {
    /// Reads or changes the event's measurements.
    pub(in crate::survival) fn measure<T>(&self, update: impl FnOnce(&mut Capacity) -> T) -> T {
        update(self.observation.borrow_mut().capacity.get_or_insert_default())
    }

    /// `None` if the Redis does not answer.
    pub(in crate::survival) async fn info(&self, member: &Member) -> Result<Option<Info>> {
        Ok(self
            .deployment
            .client
            .command_within(&self.deployment.endpoint(member)?, &["INFO"], LIMITS)
            .await?
            .text()
            .map(Info))
    }

    /// Records and returns the memory limits of the first master. Fails on a target where nothing
    /// may be filled.
    pub(in crate::survival) async fn read_limits(&self) -> Result<Capacity> {
        self.target().room().await?;
        let master = self.master();
        let info = self.info(&master).await?.ok_or_else(|| {
            Error::Untested("Redis does not answer INFO, which this event needs".into())
        })?;
        let pod = self.deployment.pod(&master);
        let container = container_spec(&pod.json, &master.container);
        let limit = container
            .and_then(|container| Quantity::of(&container["resources"]["limits"]["memory"]).ok())
            .map(Quantity::units);
        let maxmemory_bytes = Some(info.number("maxmemory")).filter(|bytes| *bytes > 0);
        let limits = Capacity {
            maxmemory_bytes,
            memory_limit_bytes: limit.filter(|bytes| *bytes > 0),
            ..Capacity::default()
        };
        Ok(self.observation.borrow_mut().capacity.insert(limits).clone())
    }

    pub(in crate::survival) fn claim_size(&self, member: &Member) -> Option<u64> {
        let id = &self.deployment.server(member).ok()?.role.id;
        Some(
            self.plan
                .roles
                .redis
                .iter()
                .find(|redis| redis.server.id == *id)?
                .claim_size(&Index::of(&self.plan.set))?
                .0,
        )
    }

    pub(in crate::survival) async fn configure(
        &self,
        member: &Member,
        name: &str,
        value: u64,
    ) -> Result {
        let reply = self
            .deployment
            .client
            .command(
                &self.deployment.endpoint(member)?,
                &["CONFIG", "SET", name, &value.to_string()],
            )
            .await?;
        match reply.answer {
            Answer::Value(_) => Ok(()),
            _ => Err(Error::Untested(format!(
                "the data set exceeds --data-budget, and a sample needs CONFIG SET {name}: {reply}"
            ))),
        }
    }

    /// Polls the process of `member` until `step` has a result. Returns `None`, and records why, if
    /// the process ends first.
    pub(in crate::survival) async fn while_it_runs<T>(
        &self,
        member: &Member,
        what: &str,
        mut step: impl AsyncFnMut(&Member, &Info) -> Result<Option<T>>,
    ) -> Result<Option<T>> {
        let until = self.deployment.now_ms() + TIMEOUT_MS;
        self.watch(async |view| {
            let now = view.members.iter().find(|now| {
                (&now.uid, &now.container, now.is_sentinel)
                    == (&member.uid, &member.container, false)
            });
            let Some(now) = now.filter(|now| !now.is_restart_of(member)) else {
                self.measure(|capacity| capacity.exit = now.and_then(|now| now.last_exit.clone()));
                return Ok(Poll::Ready(None));
            };
            // A restart shows in the pod's status only after the new process has answered.
            let info = self
                .info(member)
                .await?
                .filter(|info| member.run_id.as_ref().is_none_or(|id| info.is("run_id", id)));
            if let Some(result) = match &info {
                Some(info) => step(now, info).await?,
                None => None,
            } {
                return Ok(Poll::Ready(Some(result)));
            }
            if view.at_ms > until {
                return Err(Error::Undecided(format!(
                    "waited {} s for {what}: {view}",
                    TIMEOUT_MS / 1000
                )));
            }
            // A new text keeps the polls frequent while the data grows.
            Ok(self.awaiting(
                format!("{what} ({} MiB)", info.map_or(0, |info| info.data_bytes() >> 20)),
                until,
            ))
        })
        .await
    }
}
