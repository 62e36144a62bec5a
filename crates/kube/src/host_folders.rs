//! Gives each scenario its own copy of the folders that `hostPath` volumes name.
//!
//! `/srv/redis` becomes `/var/tmp/redis-conformance-RUN-7/srv/redis` on the same node. So scenarios
//! see neither each other's data nor that of the cluster's other users. This module does no I/O.

use redis_conformance_manifest::{Object, Workload, json};
use serde_json::Value;
use std::path::Path;

/// The beginning of each private folder's path. `/var` is writable and survives a reboot, also on
/// nodes with a read-only root.
const PREFIX: &str = "/var/tmp/redis-conformance-";

/// The paths that show the node's kernel and hold no data.
const KERNEL_PATHS: &[&str] = &["/dev", "/proc", "/sys"];
/// The time zone and the CA certificates of a node, which pods only read.
const SETTINGS_PATHS: &[&str] =
    &["/etc/localtime", "/etc/ssl/certs", "/etc/timezone", "/usr/share/zoneinfo"];
/// The folders of a node that hold more files and sockets than data.
const SYSTEM_PATHS: &[&str] = &["/bin", "/etc", "/run", "/sbin", "/usr", "/var/run"];

/// The private folder of one scenario. It has the same path on every node.
#[derive(Clone, Debug)]
pub(super) struct HostFolders {
    root: String,
}

impl HostFolders {
    pub(super) fn new(run_id: &str, scenario_number: usize) -> Self {
        Self { root: format!("{}{scenario_number}", run_prefix(run_id)) }
    }

    /// Whether a path is in the private folder.
    pub(super) fn contains(&self, path: &str) -> bool {
        Path::new(path).starts_with(&self.root)
    }

    /// Moves a `hostPath` source into the private folder. Returns false, and changes nothing, if it
    /// names a file, a socket or a device.
    pub(super) fn move_inside(&self, source: &mut Value) -> bool {
        let path = json::text(source, "/path");
        let is_folder =
            matches!(json::text(source, "/type"), "" | "Directory" | "DirectoryOrCreate");
        // The API server refuses an empty path, and one with `..`.
        if !is_folder || path.is_empty() {
            return false;
        }

        source["path"] = format!("{}/{}", self.root, path.trim_start_matches('/')).into();
        source["type"] = "DirectoryOrCreate".into();
        true
    }

    /// Moves the folders of a workload or a PersistentVolume, except those of the node's system.
    /// Returns the JSON pointers to the sources that have moved.
    pub(super) fn move_data_folders(&self, object: &mut Object) -> Vec<String> {
        let volumes = match Workload::of(object) {
            Some(workload) => {
                let list = format!("{}/volumes", workload.pod_spec());
                object.items_at(&list).map(|(pointer, _)| pointer).collect()
            }
            None if object.kind() == "PersistentVolume" => vec!["/spec".to_owned()],
            None => Vec::new(),
        };

        let mut moved = Vec::new();
        for volume in volumes {
            let at = format!("{volume}/hostPath");
            if let Some(source) = object.json.pointer_mut(&at)
                && !is_of_kernel(source)
                && !is_node_setting(source)
                && self.move_inside(source)
            {
                moved.push(at);
            }
        }
        moved
    }
}

/// Returns the beginning that the private folders of all scenarios of a run share.
pub(super) fn run_prefix(run_id: &str) -> String {
    format!("{PREFIX}{run_id}-")
}

/// Returns the path in the manifests for a path in a private folder, and `None` for any other.
pub(super) fn written_path(path: &str) -> Option<String> {
    let (_scenario, rest) = path.strip_prefix(PREFIX)?.split_once('/')?;
    Some(format!("/{rest}"))
}

/// Whether a `hostPath` source shows the node's kernel.
pub(super) fn is_of_kernel(source: &Value) -> bool {
    is_below(source, KERNEL_PATHS)
}

/// Whether a `hostPath` source is the node's time zone or its CA certificates.
pub(super) fn is_node_setting(source: &Value) -> bool {
    is_below(source, SETTINGS_PATHS)
}

/// Whether a `hostPath` source has no type, and a path that suggests a file or a socket.
pub(super) fn may_be_file(source: &Value) -> bool {
    let has_extension = Path::new(json::text(source, "/path")).extension().is_some();
    json::text(source, "/type").is_empty() && (has_extension || is_below(source, SYSTEM_PATHS))
}

fn is_below(source: &Value, folders: &[&str]) -> bool {
    let path = Path::new(json::text(source, "/path"));
    folders.iter().any(|folder| path.starts_with(folder))
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::Place;
    use rstest::rstest;
    use serde_json::json;

    #[rstest]
    #[case("/srv/redis", "Directory", "/var/tmp/redis-conformance-r-7/srv/redis")]
    #[case("/", "", "/var/tmp/redis-conformance-r-7/")]
    #[case("/system", "", "/var/tmp/redis-conformance-r-7/system")]
    #[case("/sys/kernel", "", "/sys/kernel")]
    #[case("/etc/localtime", "", "/etc/localtime")]
    #[case("/run/docker.sock", "Socket", "/run/docker.sock")]
    fn a_folder_with_data_moves_and_is_reported_as_written(
        #[case] written: &str,
        #[case] path_type: &str,
        #[case] applied: &str,
    ) {
        let source = json!({ "hostPath": { "path": written, "type": path_type } });
        for (json, pointer) in [
            (json!({ "kind": "Pod", "spec": { "volumes": [source] } }), "/spec/volumes/0"),
            (json!({ "kind": "PersistentVolume", "spec": source }), "/spec"),
        ] {
            let mut object = Object::made(json, Place::default());
            let has_moved = !HostFolders::new("r", 7).move_data_folders(&mut object).is_empty();
            assert_eq!(object.str_at(&format!("{pointer}/hostPath/path")), Some(applied));
            assert_eq!(written_path(applied).as_deref(), has_moved.then_some(written));
        }
    }
}
