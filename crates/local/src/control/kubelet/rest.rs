//! Decides when a container is at rest, so that it cannot notice a jump of the kubelets' clock.
//!
//! That is so once its start script is over and all its probes pass. An init container and the
//! container of a Job are never at rest.

use super::{
    super::{super::runtime::Running, json::text, kubelet_clock::Entry, node::OBSERVER_NODE},
    pod::PodWorker,
    probe::{ProbeOutcome, ProbeTiming},
    probe_loops::{Probed, configured_probe},
};
use redis_conformance_base::wait::pause;
use redis_conformance_manifest::{ManifestSet, Object, Place, roles::Roles};
use std::{sync::Arc, time::Duration};

const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(50);
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(2);

impl PodWorker {
    /// Holds the clock until the container is at rest, and again after each failure of a probe.
    pub(super) async fn hold_clock_unless_at_rest(
        &self,
        probed: &Probed<'_>,
        mut hold: Entry,
    ) -> ! {
        loop {
            self.until_at_rest(probed).await;
            drop(hold);
            probed.failure.notified().await;
            hold = self.cluster.clock.hold();
        }
    }

    /// Polls the container, but only while a jump would save time.
    async fn until_at_rest(&self, probed: &Probed<'_>) {
        // The pods of this tool do nothing by themselves.
        if text(&self.pod, "/spec/nodeName") == OBSERVER_NODE {
            return;
        }

        let mut interval = FIRST_POLL_INTERVAL;
        loop {
            pause(interval).await;
            self.cluster.clock.until_jump_is_wanted().await;
            if self.is_past_start_script(text(probed.container, "/name"), probed.process)
                && self.passes_all_probes(probed).await
            {
                return;
            }
            interval = MAX_POLL_INTERVAL.min(interval * 3 / 2);
        }
    }

    /// A Redis or Sentinel must listen, with no script going on beside it. A script in another
    /// container of its pod is taken for a sidecar that loops for good. Elsewhere, a container may
    /// also run no shell at all.
    fn is_past_start_script(&self, name: &str, process: &Running) -> bool {
        if text(&self.pod, "/spec/restartPolicy") != "Always" {
            return false;
        }
        let activity = process.activity();
        if activity.listens && !activity.runs_script_command {
            return true;
        }
        match self.server_names.get_or_init(|| self.find_server_names()).as_slice() {
            [] => !activity.runs_shell,
            servers => !servers.iter().any(|server| server == name),
        }
    }

    /// Returns the names of the pod's containers that start Redis or a Sentinel.
    fn find_server_names(&self) -> Vec<String> {
        // The start scripts may be in these.
        let namespace = Some(self.key.namespace.as_str());
        let files = ["ConfigMap", "Secret"].map(|kind| self.cluster.store.list(kind, namespace));
        let objects =
            files.into_iter().flatten().map(Arc::unwrap_or_clone).chain([self.pod.clone()]);
        let objects = objects.map(|json| Object::made(json, Place::default())).collect();
        let roles = Roles::of(&ManifestSet::of(objects));
        roles.servers().map(|server| server.id.name.clone()).collect()
    }

    /// Runs each probe once. One that fails now may pass later, so its real times matter.
    async fn passes_all_probes(&self, probed: &Probed<'_>) -> bool {
        for field in ["startupProbe", "readinessProbe", "livenessProbe"] {
            let Some(probe) = configured_probe(probed.container, field) else { continue };
            let outcome = self.probe_once(probed, probe, ProbeTiming::from_probe(probe)).await;
            if outcome != ProbeOutcome::Success {
                return false;
            }
        }
        true
    }
}
