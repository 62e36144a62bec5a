//! Reads the `helmCharts` of a kustomization. Kustomize itself would pull them into the user's
//! folder.

use super::{
    Declared, Installs, Release, Remote, Source,
    values::{self, RENDER_IT, Values},
};
use crate::{
    base::trust::Trust,
    manifest::{
        object::{
            files,
            json::{list, text},
        },
        render::kustomization::Kustomization,
    },
};
use serde_json::Value;

pub(in crate::manifest) fn read(kustomization: &Kustomization, trust: &Trust) -> Vec<Declared> {
    let object = &kustomization.object;
    let declared = |(at, entry): (String, &Value)| {
        let name = entry["releaseName"].as_str().unwrap_or(text(entry, "/name"));
        Declared::new(
            "chart",
            name,
            object,
            &at,
            release(kustomization, &at, entry, trust).map(Installs::Chart),
            trust,
        )
    };
    object.items_at("/helmCharts").map(declared).collect()
}

fn release(
    Kustomization { folder, object, .. }: &Kustomization,
    at: &str,
    entry: &Value,
    trust: &Trust,
) -> Result<Release, String> {
    let beside = |name: &str| values::admitted(files::normal(&folder.join(name)), trust);
    let (name, version, home) = (
        text(entry, "/name"),
        text(entry, "/version"),
        object.str_at("/helmGlobals/chartHome").unwrap_or("charts"),
    );
    let source = match entry["repo"].as_str() {
        None => Source::Local(beside(&format!("{home}/{name}"))?),
        Some(repository) => Source::Remote(Remote::at(&format!("{repository}/{name}"), version)),
    };
    let file = |name: &Value| match name.as_str() {
        Some(url) if url.contains("://") => {
            Some(Err(format!("a values file is remote; {RENDER_IT}")))
        }
        name => name.map(|name| beside(name).map(Values::File)),
    };
    let mut all = [
        file(&entry["valuesFile"]).transpose()?,
        values::inline(object, &format!("{at}/valuesInline"))?,
    ];
    match text(entry, "/valuesMerge") {
        "merge" => {
            all = [
                all[1].take(),
                all[0].take().or_else(|| Some(Values::OfChart("values.yaml".into()))),
            ];
        }
        "replace" if all[1].is_some() => all[0] = None,
        _ => {}
    }
    let more = list(entry, "/additionalValuesFiles").iter().filter_map(file);
    Ok(Release {
        name: Some(entry["releaseName"].as_str().unwrap_or("release-name").into()),
        namespace: entry["namespace"].as_str().or(object.str_at("/namespace")).map(str::to_owned),
        values: all.into_iter().flatten().map(Ok).chain(more).collect::<Result<_, _>>()?,
        is_templated: true,
        ..Release::of(source)
    })
}
