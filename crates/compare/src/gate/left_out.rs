//! Reports the changed submodules and links that could not be copied out of git.

use super::{diff::Diff, side::ComparedSide};
use redis_conformance_base::{products::mentions_redis, text};
use redis_conformance_manifest::{
    inputs::files_below,
    inventory::{CandidateKind, DeploymentCandidate},
    is_manifest_name,
};
use redis_conformance_verdicts::change::Changes;
use std::{collections::BTreeSet, path::Path};

/// Each leaves the change undecided, except a submodule that nothing reads.
pub(super) fn report(sides: &[ComparedSide<'_>; 2], diff: &Diff, changes: &mut Changes) {
    for left_out in sides.iter().flat_map(|side| &side.version.left_out) {
        if !diff.changes(&left_out.path) {
            continue;
        }

        if !left_out.is_submodule || sides.iter().any(|side| may_read(side, &left_out.path)) {
            changes.undecided.push(left_out.to_string());
        } else {
            changes.remarks.push(format!("{left_out}; no deployment refers to it"));
        }
    }
}

/// Whether a deployment may use files of the submodule, or the submodule may be one itself.
fn may_read(side: &ComparedSide<'_>, submodule: &Path) -> bool {
    let name = submodule.file_name().unwrap_or_default().to_string_lossy();
    let has_other_deployments = !side.inputs.is_empty();
    if !has_other_deployments || mentions_redis(&name) || is_in_deployment(side, submodule) {
        return true;
    }

    // A reference to a missing file is in no list of inputs, so look for the name in their text,
    // and in that of all other manifests.
    let top = &side.version.repository_top;
    let inputs = side.inputs.values().flat_map(|inputs| &inputs.files);
    let mut files: BTreeSet<_> = inputs.map(|file| top.join(file)).collect();
    let all_files = files_below(top, side.version.working_folder_as_root());
    files.extend(all_files.into_iter().filter(|file| is_manifest_name(file)));
    files.insert(side.version.working_folder.join(side.request.config_file()));
    files.iter().any(|file| has_folder(&text::read_searchable(file), &name))
}

/// Whether the submodule lies in or above a path of the command line, or in a folder whose
/// subfolders are all read. Of the top of the repository, only those that Helm loads are.
fn is_in_deployment(side: &ComparedSide<'_>, submodule: &Path) -> bool {
    let has_chart_at_top = side.version.repository_top.join("Chart.yaml").is_file();
    if has_chart_at_top && ["charts", "templates"].iter().any(|name| submodule.starts_with(name)) {
        return true;
    }

    let candidates = side.survey.candidates.values().filter(|candidate| {
        !matches!(candidate.kind, CandidateKind::Compose | CandidateKind::Kustomization)
    });
    let given = side.request.selection.names_given().iter().map(Path::new);
    let of_systems = side.config.systems.sources.values().flat_map(|source| &source.manifests);

    let paths = candidates.map(DeploymentCandidate::path).chain(given);
    let paths = paths.chain(of_systems.map(AsRef::as_ref));
    let mut folders = paths.filter_map(|path| side.version.path_in_repository(path));
    folders.any(|folder| {
        let is_top = folder.as_os_str().is_empty();
        !is_top && (submodule.starts_with(&folder) || folder.starts_with(submodule))
    })
}

/// Whether `name` is a whole component of a path in the text.
fn has_folder(text: &str, name: &str) -> bool {
    let is_separator = |letter: char| !letter.is_alphanumeric() && !"-_.".contains(letter);
    text.split(is_separator).any(|word| word == name)
}
