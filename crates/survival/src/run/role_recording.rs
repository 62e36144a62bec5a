//! Records the role of each server twenty times a second, in the background and from the client pod.

use super::shards::Shards;
use crate::{Result, deployment::LiveDeployment};
use redis_conformance_observation::view::{HealthView, RedisTopology};
use redis_conformance_traffic::{Observable, Observation, Observing};
use std::cell::{OnceCell, RefCell};

/// A run records roles at most once, and only for a deployment with Sentinels.
#[derive(Default)]
pub struct RoleRecording {
    running: RefCell<Option<Observing>>,
    result: OnceCell<Observation>,
}

impl RoleRecording {
    pub(super) async fn start(
        &self,
        deployment: &LiveDeployment,
        shards: &Shards,
        view: &HealthView,
    ) -> Result {
        let was_started = self.running.borrow().is_some() || self.result.get().is_some();
        if view.topology() != RedisTopology::Sentinel || was_started {
            return Ok(());
        }

        let mut servers = Vec::new();
        for member in view.members.iter().filter(|member| member.answers()) {
            let mut server = Observable {
                name: member.pod.clone(),
                endpoint: deployment.endpoint(member)?,
                host: deployment.host(member),
                sentinel_of: None,
            };
            if member.is_sentinel {
                server.name = format!("Sentinel of {}", member.pod);
                server.sentinel_of = shards.get(0).sentinel_master_name;
            }
            servers.push(server);
        }

        self.running.replace(Some(deployment.client.observe(servers).await?));
        Ok(())
    }

    /// Stops recording, and returns the roles since the first fault. Returns `None` if they were
    /// not recorded.
    pub async fn stop(&self) -> Result<Option<Observation>> {
        if let Some(observing) = self.running.take() {
            let roles = observing.stop().await?;
            self.result.get_or_init(|| roles);
        }
        Ok(self.result.get().cloned())
    }
}
