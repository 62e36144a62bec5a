//! Gives the Deployment that was made from a Compose service the capabilities, groups and read-only
//! root file system of that service.

use super::{
    Project,
    canonical::scalar,
    service::{CONTAINER_POINTER, POD_POINTER, set_with_source, user_id},
    storage,
};
use crate::{Object, object::json::list, redis::roles::Redis};
use serde_json::{Value, json};

/// Returns the capabilities in `cap_add` or `cap_drop` as Kubernetes spells them. Compose also
/// accepts `cap_chown` for `CHOWN`.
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
    /// Applies the security settings of the service `name` to its Deployment. `redis` is `None` for
    /// a service that is not a Redis.
    pub(super) fn apply_security_settings(
        &self,
        object: &mut Object,
        name: &str,
        redis: Option<&Redis>,
    ) {
        let service = &self.model["services"][name];

        let dropped = capabilities(service, "cap_drop");
        if !dropped.is_empty() && service["privileged"] != true {
            let pointer = format!("{CONTAINER_POINTER}/securityContext/capabilities");
            let changes = json!({ "drop": dropped, "add": capabilities(service, "cap_add") });
            set_with_source(object, &pointer, changes, &self.place(name, "cap_drop", ""));
        }

        let groups: Vec<u32> = list(service, "/group_add")
            .iter()
            .filter_map(|group| user_id(&scalar(group)))
            .collect();
        if !groups.is_empty() {
            let pointer = format!("{POD_POINTER}/securityContext/supplementalGroups");
            set_with_source(object, &pointer, json!(groups), &self.place(name, "group_add", ""));
        }

        if is_read_only(service) {
            self.make_root_read_only(object, name, redis);
        }
    }

    fn make_root_read_only(&self, object: &mut Object, name: &str, redis: Option<&Redis>) {
        let service = &self.model["services"][name];

        // Data on a tmpfs must be lost at each restart. A pod loses only the container's own files
        // at a restart, so the data must be among those, and the root must stay writable.
        let has_data_in_memory =
            redis.is_some_and(|redis| storage::is_in_memory(&self.model, service, &redis.data.dir));
        if has_data_in_memory {
            self.record_ignored_field(object, "read_only", &Value::Null);
            return;
        }

        let place = self.place(name, "read_only", "");
        let pointer = format!("{CONTAINER_POINTER}/securityContext/readOnlyRootFilesystem");
        set_with_source(object, &pointer, json!(true), &place);
        storage::mount_memory(object, &self.model, service, &place);
    }
}
