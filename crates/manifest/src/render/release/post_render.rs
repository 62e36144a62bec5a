//! Applies the `postRenderers` of a Flux `HelmRelease`.
//!
//! Each post-renderer is a part of a kustomization, so kustomize is run on Helm's output.

use crate::{
    ManifestError, ManifestSet, Object,
    object::pointer,
    render::{
        error_redactor::ErrorRedactor, kustomization::Kustomization, kustomize,
        kustomize::KustomizeBuild, overlay::KustomizeOverlay,
    },
};
use redis_conformance_base::trust::Trust;
use serde_json::json;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// Applies the overlays to the objects of a release, one after the other.
///
/// The objects must not have their default namespace yet. Helm hooks are not patched, and keep
/// their order.
pub(super) async fn apply(
    overlays: &[KustomizeOverlay],
    set: &mut ManifestSet,
    trust: &Trust,
) -> Result<(), String> {
    for overlay in overlays {
        let Some(first_position) = set.objects.iter().position(|object| !is_hook(object)) else {
            break;
        };
        let objects = set.objects.extract_if(.., |object| !is_hook(object)).collect();
        let patched = run_kustomize(overlay, objects, trust).await?;
        set.objects.splice(first_position..first_position, patched);
    }
    Ok(())
}

fn is_hook(object: &Object) -> bool {
    !object.json["metadata"]["annotations"]["helm.sh/hook"].is_null()
}

/// Builds a kustomization that has only these objects and this overlay.
async fn run_kustomize(
    overlay: &KustomizeOverlay,
    objects: Vec<Object>,
    trust: &Trust,
) -> Result<Vec<Object>, String> {
    let folder = Path::new(".");
    let mut kustomization = Kustomization {
        folder: folder.into(),
        root: trust.root().clone(),
        object: Object::made(json!({}), overlay.0.place.clone()),
    };
    overlay.apply_to(&mut kustomization);
    // A post-renderer of Flux has no `components`, and kustomize would fetch them.
    pointer::remove(&mut kustomization.object.json, "/components");

    let build =
        KustomizeBuild { edited: Some(kustomization), ..KustomizeBuild::new(folder, trust) };
    let rendered = ManifestSet::of(objects);
    // Pass the objects in as if they were the rendered `helmCharts` of that folder.
    let charts = BTreeMap::from([(trust.root().canonicalize(folder), rendered)]);
    let built = match kustomize::render(&build, &charts).await {
        Ok((output, rendered_in)) => {
            build.objects(folder, &output, &rendered_in, charts).map_err(|error| error.to_string())
        }
        Err(ManifestError::Kustomize { words: kustomize_message, .. }) => {
            let message = redact_secrets(&kustomize_message.to_string(), &charts);
            Err(format!("{message}; correct the patch"))
        }
        Err(error) => Err(error.to_string()),
    };

    match built {
        Ok(set) => Ok(set.objects),
        Err(reason) => Err(format!("its postRenderers do not apply: {reason}")),
    }
}

/// Removes the content of the charts' Secrets from an error message of kustomize.
fn redact_secrets(message: &str, charts: &BTreeMap<PathBuf, ManifestSet>) -> String {
    let objects = charts.values().flat_map(|set| &set.objects);
    let secrets = objects.filter(|object| object.kind() == "Secret");
    ErrorRedactor::for_documents(secrets.map(|secret| &secret.json)).redacted(message).to_string()
}
