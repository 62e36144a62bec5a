//! Supports running the images that `docker compose build` has left in Docker. This module builds
//! nothing itself.
//!
//! A Compose service runs as a Kubernetes workload here. If that workload has to be changed, the
//! change is reported as an [`Assumption`].

use super::{Programs, WITHOUT_REGISTRY_VARIABLE, is_without_registries, skeleton::below_root};
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect, VerdictTopic};
use redis_conformance_manifest::{Object, compose::BuiltImage, json::text};
use serde_json::Value;
use std::{fs, path::Path};

/// The JSON pointer to the container in the workload that a Compose service is converted to.
const CONTAINER_POINTER: &str = "/spec/template/spec/containers/0";

/// Returns the message for a built image that is not available, including what to do about it.
pub(super) fn missing_image_message(image: &BuiltImage) -> String {
    if is_without_registries() {
        return format!(
            "Docker is not asked for the image {}; unset {WITHOUT_REGISTRY_VARIABLE} and {}",
            image.docker_name(),
            image.remedy()
        );
    }
    not_in_docker_message(image)
}

pub(super) fn not_in_docker_message(image: &BuiltImage) -> String {
    format!("Docker has no image {}; {}", image.docker_name(), image.remedy())
}

impl Programs {
    /// Removes the mounts that would hide the code and the libraries in a built image. Edits
    /// `outgoing`, the JSON that is applied for `service`. Returns the assumption to report, or
    /// `None` if no mount was removed.
    ///
    /// Docker bind-mounts the whole source tree, and fills a new volume from the image. In a test
    /// run, the bind mount would be incomplete and the volume empty.
    pub fn uncover_image_files(
        &self,
        service: &Object,
        outgoing: &mut Value,
    ) -> Option<Assumption> {
        let over_code = &service.compose()?.mounts.over_code;
        let mut folders: Vec<&str> = over_code.keys().map(String::as_str).collect();
        if folders.is_empty() {
            return None;
        }

        let image_name = text(&service.json, &format!("{CONTAINER_POINTER}/image"));
        let unpacked_image = self.image(image_name).ok()?.unpacked?;
        folders
            .retain(|folder| has_files(&unpacked_image.tree().join(below_root(Path::new(folder)))));
        if folders.is_empty() {
            return None;
        }

        let mounts =
            outgoing.pointer_mut(&format!("{CONTAINER_POINTER}/volumeMounts"))?.as_array_mut()?;
        mounts.retain(|mount| !folders.contains(&text(mount, "/mountPath")));

        let folders = folders.join(", ");
        let reason = format!(
            "{} ran the files that its image has at {folders}, without the mounts there",
            service.report_name()
        );
        let subject = format!("with the image's own {folders}");
        // With `Helps`, a pass counts, and the report says that it may depend on this change.
        let assumption =
            Assumption::new(AssumptionKind::Caveat, VerdictEffect::Helps, subject, reason);
        Some(assumption.about(VerdictTopic::Applications))
    }
}

fn has_files(folder: &Path) -> bool {
    fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_some())
}
