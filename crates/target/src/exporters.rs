//! Removes a metrics exporter from its pod if the exporter's image is not available.
//!
//! The container would keep the pod from becoming ready, and Redis does not need it.

use super::Applied;
use redis_conformance_manifest::{ManifestSet, Object, Roles, Workload, json::list};
use serde_json::Value;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

/// The annotation of a pod template that holds a hash of the removed containers, so that a change
/// to them still replaces the pods.
const REMOVED_EXPORTERS_ANNOTATION: &str = "redis-conformance.io/missing-exporters";

impl Applied {
    /// Removes the exporters that have no image from `outgoing`, the JSON that is applied for
    /// `object`. They stay listed in [`Applied::without_program`], so steps about them count as
    /// not tested.
    pub fn remove_missing_exporters(&self, object: &Object, outgoing: &mut Value) {
        let Some(workload) = Workload::of(object) else { return };
        let lacks_image = |name: &str| self.left_out(&object.key(), name).is_some();
        if !workload.containers().any(|container| lacks_image(container.name())) {
            return;
        }

        // An invalid object stays as it is: the API server must see the container to refuse it.
        // `misfits` are violations of the schema.
        let is_invalid = !object.misfits().is_empty() || !object.refusals().is_empty();
        if is_invalid {
            return;
        }

        let mut missing_exporters = exporter_names(object);
        missing_exporters.retain(|name| lacks_image(name));
        let is_missing_exporter = |container: &Value| has_any_name(container, &missing_exporters);
        let removed: Vec<&Value> = workload
            .containers()
            .map(|container| container.json)
            .filter(|json| is_missing_exporter(json))
            .collect();

        let Some(template) = outgoing.pointer_mut(workload.template) else { return };
        let would_empty_pod = list(template, "/spec/containers").iter().all(is_missing_exporter);
        if removed.is_empty() || would_empty_pod {
            return;
        }

        for pointer in ["/spec/containers", "/spec/initContainers"] {
            if let Some(Value::Array(containers)) = template.pointer_mut(pointer) {
                containers.retain(|container| !is_missing_exporter(container));
            }
        }

        let mut hasher = DefaultHasher::new();
        removed.hash(&mut hasher);
        template["metadata"]["annotations"][REMOVED_EXPORTERS_ANNOTATION] =
            hasher.finish().to_string().into();
    }
}

/// Returns the names of the object's containers that run a metrics exporter.
fn exporter_names(object: &Object) -> Vec<String> {
    let set = ManifestSet::of(vec![object.clone()]);
    let roles = Roles::of(&set);
    roles.exporters.iter().map(|exporter| exporter.id.name.clone()).collect()
}

fn has_any_name(container: &Value, names: &[String]) -> bool {
    names.iter().any(|name| container["name"] == *name)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::WithoutProgram;

    /// The pod as it is applied, if the container `side` has no image.
    fn outgoing(spec: &str) -> Value {
        let text =
            format!("{{apiVersion: v1, kind: Pod, metadata: {{name: a}}, spec: {{{spec}}}}}");
        let pod = ManifestSet::parse(&text, "a.yaml").unwrap().objects.remove(0);
        let missing = WithoutProgram {
            owner: pod.key(),
            container: "side".into(),
            image: String::new(),
            reason: None,
        };
        let mut json = pod.json.clone();
        Applied { without_program: vec![missing], ..Applied::default() }
            .remove_missing_exporters(&pod, &mut json);
        json
    }

    #[rstest::rstest]
    #[case("containers: [{name: r, image: redis}, {name: side, image: redis_exporter}]", false)]
    #[case(
        "containers: [{name: r, image: redis}], initContainers: [{name: side, image: \
         redis_exporter, restartPolicy: Always}]",
        false
    )]
    #[case("containers: [{name: r, image: redis}, {name: side, image: labels-the-master}]", true)]
    #[case(
        "containers: [{name: r, image: redis}, {name: side, image: redis_exporter, \
         imagePullPolicy: Often}]",
        true
    )]
    #[case("containers: [{name: side, image: redis_exporter}]", true)]
    fn only_a_valid_exporter_beside_another_container_is_removed(
        #[case] spec: &str,
        #[case] stays: bool,
    ) {
        assert_eq!(outgoing(spec).to_string().contains("side"), stays);
    }

    #[test]
    fn a_new_version_of_it_still_changes_the_pod() {
        let with = |tag| {
            outgoing(&format!(
                "containers: [{{name: r, image: redis}}, {{name: side, image: \
                 'redis_exporter:{tag}'}}]"
            ))
        };
        assert_eq!(with(1), with(1));
        assert_ne!(with(1), with(2));
    }
}
