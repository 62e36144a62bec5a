//! Two faults that are hard on clients: Redis stays away for a while, or comes back without its
//! data.

use super::{FaultKind, Run};
use crate::{
    survival::{Error, Result, fault, view::Member},
    targets::{Capability, TargetError, Unsupported},
};
use futures::future::try_join_all;
use serde_json::json;
use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

const RETENTION: &str = "persistentVolumeClaimRetentionPolicy";
/// Its arguments are the data directory and the names of the data files.
const REMOVE: &str = r#"cd "$0" && rm -rf "./$1" "./$2" "./$3""#;

impl Run {
    /// Takes all Redis and Sentinel pods away for this long. A Service without pods refuses
    /// connections.
    pub(crate) async fn stop_for(&self, time: Duration) -> Result {
        let workloads: BTreeSet<_> =
            self.deployment.servers.iter().map(|server| &server.role.id.workload).collect();
        if let Some(key) =
            workloads.iter().find(|key| key.kind == "DaemonSet" || self.plan.resource().is_some())
        {
            return Err(Error::Untested(format!("{key} cannot be scaled to zero")));
        }
        let (target, members, mut scaled) = (self.target(), self.view().members, Vec::new());
        self.begin_fault(&members, &format!("is stopped for {} s", time.as_secs_f64()));
        for key in workloads.iter().filter(|key| key.kind != "Pod") {
            let live = target.get(key).await?.unwrap_or_default();
            let mut stopped = json!({ "replicas": 0 });
            let mut restored = json!({ "replicas": live["spec"]["replicas"] });
            // An outage deletes no claim.
            if live["spec"][RETENTION]["whenScaled"] == "Delete" {
                stopped[RETENTION] = json!({ "whenScaled": "Retain" });
                restored[RETENTION] = json!({ "whenScaled": "Delete" });
            }
            scaled.push((key, restored));
            target.patch(key, &json!({ "spec": stopped })).await?;
        }
        // A StatefulSet would stop one pod after the other.
        let pods: BTreeMap<_, _> =
            members.iter().map(|member| (&member.uid, self.deployment.pod(member))).collect();
        let deletions = pods.values().map(async |pod| {
            match fault::delete_pod(target, &pod.json, fault::Deletion::InOrder).await {
                Err(fault::FaultError::Target(TargetError::Missing(_))) => Ok(()),
                deleted => deleted,
            }
        });
        self.during(try_join_all(deletions)).await?;
        self.pass(time).await?;
        for (key, restored) in scaled {
            target.patch(key, &json!({ "spec": restored })).await?;
        }
        for pod in workloads
            .iter()
            .filter(|key| key.kind == "Pod")
            .filter_map(|key| self.plan.set.get(key))
        {
            target.apply(std::slice::from_ref(pod)).await?;
        }
        self.tracker.borrow_mut().record_healing();
        Ok(())
    }

    /// Deletes the data files of every Redis and kills them all. The proof is that a key is gone.
    pub(crate) async fn restart_empty(&self) -> Result {
        self.target().capability(Capability::StorageClasses).await.map_err(
            |error| match error {
                TargetError::Unsupported(lack) => Unsupported {
                    reason: "no data file is deleted on an existing cluster".into(),
                    ..lack
                }
                .into(),
                other => other,
            },
        )?;
        let (client, key) =
            (&self.deployment.client, format!("{}before-restart", self.shards.borrow()[0].prefix));
        client.command(&self.deployment.endpoint(&self.master())?, &["SET", &key, "1"]).await?;
        let members: Vec<Member> = self.view().redis().map(|(member, _)| member.clone()).collect();
        let shard = self.observation.borrow().shards[0].clone();
        let command =
            [&["sh", "-c", REMOVE, &shard.persistence.directory], &shard.data_files()[..]].concat();
        for member in &members {
            let output =
                self.target().exec(&self.deployment.container(member), &command, b"").await?;
            if output.code != 0 {
                return Err(Error::Untested(format!(
                    "the data files cannot be deleted: {}",
                    String::from_utf8_lossy(&output.stderr).trim()
                )));
            }
        }
        self.observation
            .borrow_mut()
            .listening
            .iter_mut()
            .for_each(|listening| listening.was_emptied = true);
        self.inject_fault(FaultKind::Kill, &members).await?;
        if self.recover(0).await?
            && client
                .command(&self.deployment.endpoint(&self.master())?, &["GET", &key])
                .await?
                .text()
                .is_some()
        {
            return Err(Error::Untested(
                "Redis kept its data, although its files were deleted".into(),
            ));
        }
        Ok(())
    }
}
