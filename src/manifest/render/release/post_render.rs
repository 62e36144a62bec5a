//! Applies the `postRenderers` of a Flux `HelmRelease`.

use crate::{
    base::trust::Trust,
    manifest::{
        ManifestError, ManifestSet, Object,
        object::pointer,
        render::{
            kustomization::Kustomization, kustomize, kustomize::Build, overlay::Overlay,
            quoted::Quoted,
        },
    },
};
use serde_json::json;
use std::{collections::BTreeMap, path::Path};

/// The objects must not have their default namespace yet. Hooks stay as they are, and keep their
/// order.
pub(super) async fn apply(
    overlays: &[Overlay],
    set: &mut ManifestSet,
    trust: &Trust,
) -> Result<(), String> {
    let is_rendered =
        |object: &Object| object.json["metadata"]["annotations"]["helm.sh/hook"].is_null();
    for overlay in overlays {
        let Some(first) = set.objects.iter().position(is_rendered) else { break };
        let objects = set.objects.extract_if(.., |object| is_rendered(object)).collect();
        let patched = patched(overlay, objects, trust).await?;
        set.objects.splice(first..first, patched);
    }
    Ok(())
}

async fn patched(
    overlay: &Overlay,
    objects: Vec<Object>,
    trust: &Trust,
) -> Result<Vec<Object>, String> {
    let folder = Path::new(".");
    let mut edited = Kustomization {
        folder: folder.into(),
        root: trust.root().clone(),
        object: Object::made(json!({}), overlay.0.place.clone()),
    };
    overlay.edit(&mut edited);
    // Flux has no such field here, and kustomize would fetch them.
    pointer::remove(&mut edited.object.json, "/components");
    let build = Build { edited: Some(edited), ..Build::of(folder, trust) };
    let charts =
        BTreeMap::from([(trust.root().real(folder), ManifestSet { objects, remarks: Vec::new() })]);
    let built = match kustomize::render(&build, &charts).await {
        Ok((output, rendered_in)) => {
            build.objects(folder, &output, &rendered_in, charts).map_err(|error| error.to_string())
        }
        Err(ManifestError::Kustomize { words, .. }) => {
            let objects = charts
                .values()
                .flat_map(|set| &set.objects)
                .filter(|object| object.kind() == "Secret");
            let words = Quoted::by_documents(objects.map(|object| &object.json)).redacted(&words);
            Err(format!("{words}; correct the patch"))
        }
        Err(error) => Err(error.to_string()),
    };
    built.map(|set| set.objects).map_err(|words| format!("its postRenderers do not apply: {words}"))
}
