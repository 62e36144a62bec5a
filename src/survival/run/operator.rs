//! What differs for a Redis that an operator runs: it links the servers, moves the master's label,
//! and replaces the pods.

use super::{Plan, Run};
use crate::{
    base::wait::Poll,
    manifest::{
        ObjectKey,
        applications::is_for_readers,
        json,
        roles::{Server, ServicePort},
        selector,
    },
    survival::{
        Result,
        view::{Problem, ProblemKind, View},
    },
};

/// Stands for the failure timeout of an operator, which no server reports.
pub(super) const DETECTION_MS: u64 = 15_000;

impl Plan {
    /// The operator's resource for the Redis under test.
    pub(crate) fn resource(&self) -> Option<ObjectKey> {
        self.resource_of(&self.redis.server)
    }

    /// How long the config file lets the operator take to fail over.
    pub(super) fn operator_failover_ms(&self) -> Option<u64> {
        let file = &self.set.get(&self.resource()?)?.place.file;
        let timeout = self.config.operator_failover(&[&self.path, file])?;
        Some(u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX).into())
    }

    fn resource_of(&self, server: &Server) -> Option<ObjectKey> {
        self.set.get(&server.id.workload)?.made_for()
    }

    /// The servers of that resource, and the Sentinels of a resource that names it.
    pub(super) fn operated_servers(&self) -> Option<Vec<(&Server, bool)>> {
        let own = self.resource()?;
        let is_own = |(server, is_sentinel): &(&Server, bool)| {
            let Some(theirs) = self.resource_of(server).and_then(|key| self.set.get(&key)) else {
                return false;
            };
            let mut names = Vec::new();
            json::every_text(&theirs.json["spec"], &mut names);
            theirs.key() == own
                || *is_sentinel
                    && theirs.namespace() == own.namespace
                    && names.contains(&own.name.as_str())
        };
        let others = self
            .roles
            .redis
            .iter()
            .filter(|redis| redis.server.id != self.redis.server.id)
            .map(|redis| (&redis.server, false));
        let sentinels = self.roles.sentinels.iter().map(|sentinel| (&sentinel.server, true));
        Some(
            [(&self.redis.server, false)]
                .into_iter()
                .chain(others)
                .chain(sentinels)
                .filter(is_own)
                .collect(),
        )
    }
}

impl Run {
    /// Notes in the view which pods the live Service selects.
    pub(super) async fn mark_selected(&self, service: &ObjectKey, view: &mut View) -> Result {
        let live = self.target().get(service).await?.unwrap_or_default();
        for member in view.members.iter_mut().filter(|member| !member.is_sentinel) {
            member.is_selected = Some(selector::selects(
                &live["spec"]["selector"],
                json::labels(&self.deployment.pod(member).json),
            ));
        }
        Ok(())
    }

    /// The Service that the operator points at the master alone, once it has set its labels. A
    /// Service for masters that selects no pod at the timeout is returned too, so that its clients
    /// fail.
    pub(super) async fn master_service(
        &self,
        services: Vec<ServicePort>,
    ) -> Result<Option<ServicePort>> {
        let until = self.deployment.now_ms() + self.timeouts.slack;
        self.watch(async |view| {
            let (mut view, mut empty) = (view.clone(), Vec::new());
            for service in services.iter().filter(|service| !service.headless) {
                self.mark_selected(&service.key, &mut view).await?;
                if view.misselected().is_none() {
                    return Ok(Poll::Ready(Some(service.clone())));
                }
                empty.extend(
                    view.redis()
                        .all(|(member, _)| member.is_selected == Some(false))
                        .then_some(service),
                );
            }
            if !empty.is_empty() && view.at_ms < until {
                return Ok(self.awaiting("the operator to label the master", until));
            }
            Ok(Poll::Ready(
                empty.into_iter().find(|service| !is_for_readers(&service.key.name)).cloned(),
            ))
        })
        .await
    }

    /// A client that has its connection does not notice where a new one would go.
    pub(super) fn selection_problem(&self, view: &View) -> Option<Problem> {
        let (member, route) = (view.misselected()?, self.observation.borrow().route.clone());
        Some(Problem::of(
            ProblemKind::ClientsFail,
            member,
            format!("{route} {}", member.selection()),
        ))
    }
}
