//! Maintains the volumes of a running pod of the local target periodically, as a real kubelet does:
//! refreshes the files of ConfigMaps and Secrets, and evicts the pod if an emptyDir exceeds its
//! size limit.

use super::{super::volumes::VolumePlan, EventType, PodWorker, StopSender, list, text, volumes};
use redis_conformance_base::wait::pause;
use redis_conformance_manifest::Quantity;
use serde_json::Value;
use std::{fs, future::pending, io, os::unix::fs::MetadataExt, path::Path, time::Duration};

/// The number of size checks per refresh of the files. A kubelet checks every 10 seconds and
/// refreshes once a minute.
const CHECKS_PER_REFRESH: u32 = 6;
const EVICTION_GRACE_PERIOD: Duration = Duration::from_secs(1);
/// The unit of a file's block count, in bytes.
const BLOCK_SIZE: u64 = 512;

/// The `sizeLimit` of an emptyDir.
struct EmptyDirLimit<'a> {
    volume_name: &'a str,
    /// The limit as it is written in the manifest, such as `1Gi`.
    as_written: &'a str,
    bytes: u64,
}

impl PodWorker {
    /// Maintains the volumes for as long as the pod runs.
    pub(super) async fn maintain_volumes(&self, stop: &StopSender) {
        let limits: Vec<EmptyDirLimit<'_>> =
            list(&self.pod, "/spec/volumes").iter().filter_map(size_limit).collect();

        let check_interval = self.cluster.options.upkeep;
        for round in 1_u32.. {
            pause(check_interval).await;
            let Some(prepared) = self.volumes.get() else { continue };

            for limit in &limits {
                let Some(volume) = prepared.get(limit.volume_name) else { continue };
                let path = volume.path.clone();
                let used_bytes =
                    self.runtime.run_blocking(move || disk_usage(&path)).await.unwrap_or(0);
                if used_bytes > limit.bytes {
                    self.evict(stop, limit);
                    // Returning would end the pod's worker before the containers have stopped.
                    return pending().await;
                }
            }

            if round % CHECKS_PER_REFRESH == 0 {
                self.refresh_files().await;
            }
        }
    }

    fn evict(&self, stop: &StopSender, limit: &EmptyDirLimit<'_>) {
        let message = format!(
            "Usage of EmptyDir volume {:?} exceeds the limit {:?}. ",
            limit.volume_name, limit.as_written
        );
        self.record_event(EventType::Warning, "Evicted", &message);
        self.fail(stop, "Evicted", message, EVICTION_GRACE_PERIOD);
    }

    /// Writes the current content of ConfigMaps and Secrets into their volumes. The old files stay
    /// if an object has been deleted.
    async fn refresh_files(&self) {
        let Some(pod) = self.live_pod() else { return };
        let Some(prepared) = self.volumes.get() else { return };
        let Ok(plans) =
            volumes::plan_volumes(&self.cluster.store, &self.cluster.options.name, &pod)
        else {
            return;
        };

        let fs_group = self.volume_group();
        for (name, plan) in plans {
            let VolumePlan::Files { files } = plan else { continue };
            let Some(volume) = prepared.get(&name) else { continue };

            let path = volume.path.clone();
            let result =
                self.runtime.run_blocking(move || volumes::renew(&path, &files, fs_group)).await;
            if let Err(error) = result {
                let message = format!("MountVolume.SetUp failed for volume {name:?} : {error}");
                self.record_event_once(EventType::Warning, "FailedMount", &message);
            }
        }
    }
}

/// Returns the size limit of a volume, or `None` unless it is an emptyDir that has one.
fn size_limit(volume: &Value) -> Option<EmptyDirLimit<'_>> {
    let limit = volume.pointer("/emptyDir/sizeLimit")?;
    Some(EmptyDirLimit {
        volume_name: text(volume, "/name"),
        as_written: limit.as_str().unwrap_or_default(),
        bytes: Quantity::parse_limit(limit)?.units(),
    })
}

/// Returns the number of bytes that a folder's contents occupy on disk.
fn disk_usage(folder: &Path) -> io::Result<u64> {
    let mut total = 0;
    for entry in fs::read_dir(folder)? {
        // A file may be removed while its folder is read.
        let Ok(entry) = entry else { continue };
        let Ok(metadata) = entry.metadata() else { continue };

        total += metadata.blocks() * BLOCK_SIZE;
        if metadata.is_dir() {
            total += disk_usage(&entry.path()).unwrap_or(0);
        }
    }
    Ok(total)
}
