//! Gives a container the capabilities, groups and read-only root of its service.

use super::{
    Project,
    canonical::scalar,
    service::{CONTAINER, POD, put, user_id},
    storage,
};
use crate::manifest::{Object, object::json::list, redis::roles::Redis};
use serde_json::{Value, json};

/// Compose takes `cap_chown` for `CHOWN`.
fn capabilities(service: &Value, field: &str) -> Vec<String> {
    list(&service[field], "")
        .iter()
        .map(|name| scalar(name).to_uppercase().trim_start_matches("CAP_").to_owned())
        .collect()
}

pub(super) fn is_read_only(service: &Value) -> bool {
    scalar(&service["read_only"]) == "true"
}

impl Project {
    /// `redis` is `None` for any other service.
    pub(super) fn restrict(&self, object: &mut Object, name: &str, redis: Option<&Redis>) {
        let service = &self.model["services"][name];
        let dropped = capabilities(service, "cap_drop");
        if !dropped.is_empty() && service["privileged"] != true {
            let both = json!({ "drop": dropped, "add": capabilities(service, "cap_add") });
            put(
                object,
                &format!("{CONTAINER}/securityContext/capabilities"),
                both,
                &self.place(name, "cap_drop", ""),
            );
        }
        let groups: Vec<u32> = list(service, "/group_add")
            .iter()
            .filter_map(|group| user_id(&scalar(group)))
            .collect();
        if !groups.is_empty() {
            put(
                object,
                &format!("{POD}/securityContext/supplementalGroups"),
                json!(groups),
                &self.place(name, "group_add", ""),
            );
        }
        if !is_read_only(service) {
            return;
        }
        // Only the container's own files are lost at each restart, as a tmpfs is.
        if redis.is_some_and(|redis| storage::is_in_memory(&self.model, service, &redis.data.dir)) {
            return self.ignore(object, "read_only", &Value::Null);
        }
        let place = self.place(name, "read_only", "");
        put(
            object,
            &format!("{CONTAINER}/securityContext/readOnlyRootFilesystem"),
            json!(true),
            &place,
        );
        storage::mount_memory(object, &self.model, service, &place);
    }
}
