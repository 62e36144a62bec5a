//! Reads an Argo CD `Application`.

use super::{
    Declared, Folder, Installs, Release, Remote, Source, Tool, repository,
    values::{self, RENDER_IT, Set, Values},
    variables::Variables,
};
use crate::{
    base::{
        root::{Root, Under as _},
        trust::Trust,
    },
    manifest::{
        Object,
        object::{
            files,
            json::{has, list, text},
            pointer,
        },
        render::{kustomization::Kustomization, overlay::Overlay},
    },
};
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

/// One release for each source that installs something.
pub(super) fn read(application: &Object, trust: &Trust) -> Vec<Declared> {
    let mut sources: Vec<(String, &Value)> = application.items_at("/spec/sources").collect();
    if sources.is_empty() {
        sources.extend(
            application.at("/spec/source").map(|source| ("/spec/source".to_owned(), source)),
        );
    }
    sources.retain(|(_, source)| has(source, "/chart") || has(source, "/path"));
    let declared = |(at, source): (String, &Value)| {
        let (mut merged, files) =
            (application.clone(), override_files(application, source, trust.root()));
        let installs =
            files.iter().try_for_each(|file| merge_override(&mut merged, &at, file, trust));
        let installs = installs
            .and_then(|()| self::installs(&merged, &at, merged.at(&at).unwrap_or(source), trust));
        let mut declared =
            Declared::new(application.kind(), application.name(), &merged, &at, installs, trust);
        declared.referred.extend(files);
        declared
    };
    sources.into_iter().map(declared).collect()
}

/// The files in a source's folder that change its options.
fn override_files(application: &Object, source: &Value, root: &Root) -> Vec<PathBuf> {
    let folder = source["path"]
        .as_str()
        .and_then(|name| repository::path(&application.place.file, name, root));
    let names =
        [".argocd-source.yaml".to_owned(), format!(".argocd-source-{}.yaml", application.name())];
    names
        .iter()
        .filter_map(|name| Some(folder.as_ref()?.join(name)))
        .filter(|file| file.under(root).is_file())
        .collect()
}

fn merge_override(
    application: &mut Object,
    at: &str,
    file: &Path,
    trust: &Trust,
) -> Result<(), String> {
    let options = values::read(&values::admitted(file.to_owned(), trust)?, trust.root())?;
    for field in ["/helm", "/kustomize", "/directory", "/plugin"] {
        application.merge_field(&format!("{at}{field}"), &options, field);
    }
    Ok(())
}

fn folder(
    application: &Object,
    at: &str,
    source: &Value,
    path: PathBuf,
    namespace: Option<String>,
    trust: &Trust,
) -> Result<Folder, String> {
    let fields = [
        "patches",
        "components",
        "images",
        "replicas",
        "namespace",
        "namePrefix",
        "nameSuffix",
        "commonLabels",
        "commonAnnotations",
    ];
    let (options, mut overlay) =
        (&source["kustomize"], Overlay::of(application, &format!("{at}/kustomize"), &fields));
    if !overlay.is_empty() {
        let own = Kustomization::read(&path, trust.root()).map_err(|error| error.to_string())?;
        let own = own.ok_or(
            "its field kustomize needs a valid kustomization.yaml in its path; add one, or remove \
             the field",
        )?;
        overlay
            .entries_mut("images")
            .into_iter()
            .flatten()
            .for_each(|entry| *entry = image(text(entry, ""), &own));
    }
    for count in overlay
        .entries_mut("replicas")
        .into_iter()
        .flatten()
        .filter_map(|entry| entry.get_mut("count"))
    {
        *count = text(count, "").parse::<u64>().map_or_else(|_| count.clone(), Value::from);
    }
    if options["labelWithoutSelector"] == true
        && let Some(pairs) = pointer::remove(&mut overlay.0.json, "/commonLabels")
    {
        overlay.0.json["labels"] =
            json!([{"pairs": pairs, "includeTemplates": options["labelIncludeTemplates"] == true}]);
    }
    let mut folder = Folder {
        path,
        namespace,
        tool: Tool::ArgoCd(source["directory"].clone()),
        overlay,
        variables: Variables::default(),
        trust: trust.clone(),
    };
    if options["ignoreMissingComponents"] == true {
        folder.drop_missing_components();
    }
    Ok(folder)
}

/// The entry that `kustomize edit set image` writes for `[old=]name[:tag][@digest]`. A `*` keeps
/// what the kustomization has.
fn image(argument: &str, own: &Kustomization) -> Value {
    let (old, new) = argument.split_once('=').unwrap_or(("", argument));
    let (new, digest) = new.split_once('@').unwrap_or((new, ""));
    let (new, tag) =
        new.rsplit_once(':').filter(|(_, tag)| !tag.contains('/')).unwrap_or((new, ""));
    let (name, new) = if old.is_empty() { (new, "") } else { (old, new) };
    let known = list(&own.object.json, "/images")
        .iter()
        .find(|entry| entry["name"] == name)
        .unwrap_or(&Value::Null);
    let fields = [("name", name), ("newName", new), ("newTag", tag), ("digest", digest)];
    let fields = fields
        .map(|(field, value)| (field, if value == "*" { text(&known[field], "") } else { value }));
    fields.into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

/// Whether a source names the root of another repository. `path: .` exists in every tree, so it
/// must hold what the source renders.
pub(super) fn means_another_root(source: &Value, folder: &Path, root: &Root) -> bool {
    let is_root =
        source["path"].as_str().is_some_and(|path| path.trim_matches(['.', '/']).is_empty());
    let lacks_kustomization =
        || has(source, "/kustomize") && files::kustomization_in(folder, root).is_none();
    is_root
        && (lacks_kustomization()
            || has(source, "/helm") && !folder.join("Chart.yaml").under(root).is_file())
}

fn in_tree(application: &Object, name: &str, trust: &Trust) -> Result<PathBuf, String> {
    let path = repository::path(&application.place.file, name, trust.root());
    values::admitted(
        path.ok_or_else(|| format!("{name} is not in this repository; test it where it is"))?,
        trust,
    )
}

/// Refuses the source that `$reference` names, unless it can be this tree.
fn check_reference(application: &Object, reference: &str, source: &Value) -> Result<(), String> {
    let referred =
        list(&application.json, "/spec/sources").iter().find(|other| other["ref"] == reference);
    let referred = referred.ok_or_else(|| format!("no source has `ref: {reference}`; add it"))?;
    let repository = |source: &Value| {
        text(source, "/repoURL")
            .trim_end_matches('/')
            .trim_end_matches(".git")
            .rsplit('/')
            .next()
            .map(str::to_owned)
    };
    if has(source, "/path") && repository(source) != repository(referred) {
        return Err(format!("its chart and its values are in different repositories; {RENDER_IT}"));
    }
    repository::check_revision(text(referred, "/targetRevision"))
}

fn installs(
    application: &Object,
    at: &str,
    source: &Value,
    trust: &Trust,
) -> Result<Installs, String> {
    let root = trust.root();
    if let Some(field) =
        ["/plugin", "/helm/fileParameters"].into_iter().find(|field| has(source, field))
    {
        return Err(format!("its field {} is not applied here; {RENDER_IT}", &field[1..]));
    }
    let (url, revision, helm) =
        (text(source, "/repoURL"), text(source, "/targetRevision"), &source["helm"]);
    let namespace = helm["namespace"]
        .as_str()
        .or(application.str_at("/spec/destination/namespace"))
        .map(str::to_owned);
    let chart = match source["chart"].as_str() {
        Some(name) if url.contains("://") => {
            Source::Remote(Remote::at(&format!("{url}/{name}"), revision))
        }
        Some(name) => Source::Remote(Remote::at(&format!("oci://{url}/{name}"), revision)),
        None if url.starts_with("oci://") => Source::Remote(Remote::at(url, revision)),
        None => {
            repository::check_revision(revision)?;
            let path = in_tree(application, text(source, "/path"), trust)?;
            // Unless options name the tool, a kustomization wins over a chart.
            let has_options =
                |tool: &str| source[tool].as_object().is_some_and(|options| !options.is_empty());
            let is_kustomization = has_options("kustomize")
                || !has_options("helm") && files::kustomization_in(&path, root).is_some();
            if is_kustomization || !path.join("Chart.yaml").under(root).is_file() {
                return folder(application, at, source, path, namespace, trust)
                    .map(Installs::Manifests);
            }
            Source::Local(path)
        }
    };
    let mut values = Vec::new();
    for name in list(helm, "/valueFiles").iter().filter_map(Value::as_str) {
        let file = match (name.strip_prefix('$').and_then(|name| name.split_once('/')), &chart) {
            _ if name.contains("://") || name.contains('*') => {
                return Err(format!(
                    "a values file is encrypted, remote or a pattern; {RENDER_IT}"
                ));
            }
            (Some((reference, name)), _) => {
                check_reference(application, reference, source)?;
                in_tree(application, name, trust)
            }
            (None, Source::Local(_)) if name.starts_with('/') => in_tree(application, name, trust),
            (None, Source::Local(chart)) => values::admitted(chart.join(name), trust),
            (None, Source::Remote(_)) => {
                values.push(Values::OfChart(name.into()));
                continue;
            }
        };
        if helm["ignoreMissingValueFiles"] != true
            || file.as_deref().is_ok_and(|file| file.under(root).is_file())
        {
            values.push(Values::File(file?));
        }
    }
    let field = if has(helm, "/valuesObject") { "valuesObject" } else { "values" };
    values.extend(values::inline(application, &format!("{at}/helm/{field}"))?);
    let set = application
        .items_at(&format!("{at}/helm/parameters"))
        .map(|(at, _)| Set::of_entry(application, &at))
        .collect();
    let name = Some(helm["releaseName"].as_str().unwrap_or(application.name()).to_owned());
    Ok(Installs::Chart(Release {
        name,
        namespace,
        values,
        set,
        is_templated: true,
        keeps_secrets: keeps_secrets(application),
        ..Release::of(chart)
    }))
}

/// Without this option, a sync applies the ignored fields too.
fn keeps_secrets(application: &Object) -> bool {
    list(&application.json, "/spec/ignoreDifferences")
        .iter()
        .any(|ignored| ignored["kind"] == "Secret" || ignored["kind"] == "*")
        && list(&application.json, "/spec/syncPolicy/syncOptions")
            .iter()
            .any(|option| option == "RespectIgnoreDifferences=true")
}
