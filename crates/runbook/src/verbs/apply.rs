//! Implements `kubectl apply -k` and `apply -f` for the built-in `kubectl` that runbooks call.
//!
//! It applies the objects to the target.

use super::{
    CallError, ToolCall,
    flags::Args,
    kinds::{self, Resource},
};
use redis_conformance_base::text;
use redis_conformance_manifest::{LoadOptions, ManifestError, ManifestSet, Object, ObjectKey};
use redis_conformance_target::Applied;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use tokio::fs;

const KUSTOMIZATION_FILES: [&str; 3] = ["kustomization.yaml", "kustomization.yml", "Kustomization"];
const MANIFEST_EXTENSIONS: [&str; 3] = ["yaml", "yml", "json"];

/// Applies the objects of manifest files or of a kustomization.
pub(super) async fn run(call: &mut ToolCall, args: Args) -> Result<(), CallError> {
    if let Some(word) = args.positional.first() {
        return Err(CallError::error(format!(
            "unexpected argument: {word}; give -k FOLDER or -f FILE"
        )));
    }
    let loaded = load_objects(call, &args).await?;
    // The key `start` of the config file may exclude some workloads from the scenario.
    let to_apply = call.without_excluded(loaded)?;

    // The objects are read before and after, to print whether each was created or changed.
    let mut live_before = Vec::new();
    for object in &to_apply {
        live_before.push(call.target.get(&object.key()).await?);
    }

    let applied = call.target.apply(&to_apply).await?;

    for (object, before) in to_apply.iter().zip(live_before) {
        let after = call.target.get(&object.key()).await?;
        let outcome = describe_change(before.as_ref(), after.as_ref());
        call.print_line(format!("{} {outcome}", kubectl_name(object))).await?;
    }
    report_applied(call, applied).await
}

/// Returns the word that `kubectl apply` prints for an object, given its live state before and
/// after.
fn describe_change(before: Option<&Value>, after: Option<&Value>) -> &'static str {
    if before.is_none() {
        return "created";
    }
    match (resource_version(before), resource_version(after)) {
        (Some(old), Some(new)) if old == new => "unchanged",
        _ => "configured",
    }
}

fn resource_version(object: Option<&Value>) -> Option<&str> {
    object?.pointer("/metadata/resourceVersion")?.as_str()
}

/// Warns about everything that the target accepted but does not run or enforce, and stores the
/// target's report in the call.
pub(super) async fn report_applied(call: &mut ToolCall, applied: Applied) -> Result<(), CallError> {
    // These containers are not started, because neither their image nor a substitute is available.
    for skipped in &applied.without_program {
        let warning = format!(
            "Warning: {}: container {} has no program here for {}",
            skipped.owner, skipped.container, skipped.image
        );
        call.warn(warning).await?;
    }
    for note in &applied.remarks {
        call.warn(format!("Warning: {note}")).await?;
    }

    call.applied = applied;
    Ok(())
}

/// Returns the object's name as `kubectl` prints it, such as `deployment.apps/redis`.
pub(super) fn kubectl_name(object: &Object) -> String {
    let kind = object.kind().to_lowercase();
    let group = object.group();
    if group.is_empty() {
        format!("{kind}/{}", object.name())
    } else {
        format!("{kind}.{group}/{}", object.name())
    }
}

/// Returns the API resource and the key of an object from a manifest. Fails if its kind is unknown.
pub(super) fn resource_and_key(
    object: &Object,
) -> Result<(&'static Resource, ObjectKey), CallError> {
    match kinds::find_by_kind(object.kind()) {
        Some(resource) => Ok((resource, object.key())),
        None => Err(CallError::error(format!(
            "no matches for kind \"{}\" in version \"{}\"",
            object.kind(),
            object.api_version()
        ))),
    }
}

/// Loads the objects that `-k` or `-f` names, and puts them in the namespace of `-n`.
pub(super) async fn load_objects(
    call: &mut ToolCall,
    args: &Args,
) -> Result<Vec<Object>, CallError> {
    let files: Vec<_> = args.values("filename").collect();
    let mut manifest_set = match (args.value("kustomize"), files.as_slice()) {
        (None, []) => return Err(CallError::error("must specify one of -f and -k")),
        (None, _) => load_files(call, args, &files).await?,
        (Some(folder), []) => {
            load_kustomization(&call.local_path(folder), &call.scope.options).await?
        }
        (Some(_), _) => return Err(CallError::error("only one of -f or -k can be specified")),
    };

    if let Some(namespace) = args.value("namespace") {
        for object in &mut manifest_set.objects {
            assign_namespace(object, namespace)?;
        }
    }
    Ok(manifest_set.objects)
}

/// Moves an object whose manifest names no namespace into `namespace`. Fails if the manifest names
/// a different one.
pub(super) fn assign_namespace(object: &mut Object, namespace: &str) -> Result<(), CallError> {
    let current = object.namespace().to_owned();
    let is_cluster_scoped = current.is_empty();
    if is_cluster_scoped || current == namespace {
        return Ok(());
    }

    // Loading has put an object without a namespace into `default`. To distinguish it from one
    // whose manifest says `namespace: default`, look in `places`, which has only the written
    // fields.
    let is_defaulted = current == "default" && !object.places.contains_key("/metadata/namespace");
    if is_defaulted {
        object.json["metadata"]["namespace"] = json!(namespace);
        return Ok(());
    }

    Err(CallError::error(format!(
        "the namespace from the provided object \"{current}\" does not match the namespace \
         \"{namespace}\". You must pass '--namespace={current}' to perform this operation."
    )))
}

async fn load_kustomization(
    folder: &Path,
    options: &LoadOptions,
) -> Result<ManifestSet, CallError> {
    if !KUSTOMIZATION_FILES.iter().any(|name| folder.join(name).is_file()) {
        let message = "unable to find one of 'kustomization.yaml', 'kustomization.yml' or \
                       'Kustomization' in directory";
        return Err(CallError::error(format!("{message} '{}'", folder.display())));
    }
    ManifestSet::load_with(folder, options).await.map_err(load_error)
}

/// Loads the manifests that the values of `-f` name.
async fn load_files(
    call: &mut ToolCall,
    args: &Args,
    paths: &[&str],
) -> Result<ManifestSet, CallError> {
    let mut manifest_set = ManifestSet::default();
    for given_path in paths {
        for (file, bytes) in read_files(call, args, given_path).await? {
            let text = text::decode(&bytes)
                .map_err(|error| CallError::error(format!("in {}, {error}", file.display())))?;
            let parsed = ManifestSet::parse(&text, &file).map_err(load_error)?;
            manifest_set.objects.extend(parsed.objects);
        }
    }

    if manifest_set.objects.is_empty() {
        return Err(CallError::error("no objects passed to apply"));
    }
    Ok(manifest_set)
}

/// Returns the path and content of each file that one value of `-f` names. The value is a file, a
/// folder, or `-` for standard input.
async fn read_files(
    call: &mut ToolCall,
    args: &Args,
    given_path: &str,
) -> Result<Vec<(PathBuf, Vec<u8>)>, CallError> {
    if given_path == "-" {
        let input = call.read_stdin().await?;
        return Ok(vec![(PathBuf::from("STDIN"), input)]);
    }

    let path = call.local_path(given_path);
    let recursive = args.switch_or("recursive", false)?;
    let files = list_manifests(&path, recursive).await.map_err(|_| missing_path(given_path))?;

    let mut contents = Vec::new();
    for file in files {
        let bytes = fs::read(&file).await.map_err(|_| missing_path(given_path))?;
        contents.push((file, bytes));
    }
    Ok(contents)
}

fn missing_path(given_path: &str) -> CallError {
    CallError::error(format!("the path \"{given_path}\" does not exist"))
}

/// Returns the manifests in a folder, sorted by path. If `path` is a file, returns only that.
async fn list_manifests(path: &Path, recursive: bool) -> std::io::Result<Vec<PathBuf>> {
    if !fs::metadata(path).await?.is_dir() {
        return Ok(vec![path.to_owned()]);
    }

    let mut files = Vec::new();
    let mut folders = vec![path.to_owned()];
    while let Some(folder) = folders.pop() {
        let mut entries = fs::read_dir(&folder).await?;
        while let Some(entry) = entries.next_entry().await? {
            let path = entry.path();
            if entry.file_type().await?.is_dir() {
                if recursive {
                    folders.push(path);
                }
            } else if has_manifest_extension(&path) {
                files.push(path);
            }
        }
    }

    files.sort();
    Ok(files)
}

fn has_manifest_extension(path: &Path) -> bool {
    let Some(extension) = path.extension() else { return false };
    MANIFEST_EXTENSIONS.iter().any(|candidate| extension == *candidate)
}

/// Converts an error from loading manifests. A missing Kustomize is not the runbook's fault.
fn load_error(error: ManifestError) -> CallError {
    let lacks_kustomize = matches!(error, ManifestError::NoKustomize { .. });
    let message = format!("{:#}", anyhow::Error::from(error));
    if lacks_kustomize { CallError::HostProblem(message) } else { CallError::error(message) }
}
