//! What a kubelet does for the volumes of a running pod from time to time: it renews the files of
//! ConfigMaps and Secrets, and ends a pod whose emptyDir has grown beyond its limit.

use super::{
    super::{security, volumes::Wanted},
    Level, Worker, list, text, volumes,
};
use crate::{base::wait::pause, manifest::Quantity};
use std::{fs, future::pending, io, os::unix::fs::MetadataExt, path::Path, time::Duration};
use tokio::{sync::watch, time::Instant};

/// So many checks of the sizes come to one renewal of files: 10 seconds and a minute.
const ROUNDS: u32 = 6;
/// What a pod that is evicted gets to end.
const GRACE: Duration = Duration::from_secs(1);

impl Worker {
    /// Goes on until the pod's end.
    pub(super) async fn keep_volumes(&self, stop: &watch::Sender<Option<Instant>>) {
        let limits: Vec<(&str, &str, u64)> =
            list(&self.pod, "/spec/volumes").iter().filter_map(limit).collect();
        for round in 1_u32.. {
            pause(self.cluster.options.upkeep).await;
            let Some(made) = self.volumes.get() else { continue };
            for (name, limit, bytes) in &limits {
                let Some(path) = made.get(*name).map(|volume| volume.path.clone()) else {
                    continue;
                };
                let used = self.runtime.on_disk(move || size(&path)).await.unwrap_or(0);
                if used > *bytes {
                    let message =
                        format!("Usage of EmptyDir volume {name:?} exceeds the limit {limit:?}. ");
                    self.record_event(Level::Warning, "Evicted", &message);
                    self.fail(stop, "Evicted", message, GRACE);
                    return pending().await;
                }
            }
            if round % ROUNDS == 0 {
                self.renew_files().await;
            }
        }
    }

    /// Writes the files of ConfigMaps and Secrets as they are now; of an object that is gone the
    /// old ones stay.
    async fn renew_files(&self) {
        let (Some(pod), Some(made)) = (self.live_pod(), self.volumes.get()) else { return };
        let Ok(wanted) = volumes::wanted(&self.cluster.store, &self.cluster.options.name, &pod)
        else {
            return;
        };
        let group = security::fs_group(&self.pod).filter(|_| super::super::has_users());
        for (name, wanted) in wanted {
            let (Wanted::Files { files }, Some(path)) =
                (wanted, made.get(&name).map(|volume| volume.path.clone()))
            else {
                continue;
            };
            if let Err(error) =
                self.runtime.on_disk(move || volumes::renew(&path, &files, group)).await
            {
                self.record_event_once(
                    Level::Warning,
                    "FailedMount",
                    &format!("MountVolume.SetUp failed for volume {name:?} : {error}"),
                );
            }
        }
    }
}

/// Name, limit as written and limit in bytes of an emptyDir that has one.
fn limit(volume: &serde_json::Value) -> Option<(&str, &str, u64)> {
    let limit = volume.pointer("/emptyDir/sizeLimit")?;
    let bytes = Quantity::of_limit(limit)?.units();
    Some((text(volume, "/name"), limit.as_str().unwrap_or_default(), bytes))
}

/// The bytes that a folder takes on its disk.
fn size(path: &Path) -> io::Result<u64> {
    let mut total = 0;
    for entry in fs::read_dir(path)? {
        // A file may go while its folder is read.
        let Ok(about) = entry
            .as_ref()
            .map_err(|error| io::Error::from(error.kind()))
            .and_then(fs::DirEntry::metadata)
        else {
            continue;
        };
        total += about.blocks() * 512
            + if about.is_dir() { size(&entry?.path()).unwrap_or(0) } else { 0 };
    }
    Ok(total)
}
