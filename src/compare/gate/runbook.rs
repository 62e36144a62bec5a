//! The procedures of a system's runbook, and the files of the repository that they use.

use super::version::Version;
use crate::{
    base::root::{Root, Under as _},
    manifest::{
        LoadOptions,
        inputs::{InputGraph, files_below},
        inventory::Candidate,
        neighbourhood,
    },
    plan::spec::{Property, System},
    scenario::{
        case::Subject,
        named_files::paths_of_command,
        runbook::Document,
        steps::runbook::{CERTIFICATE_PROCEDURE, runbook_root},
    },
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// A block of commands that a step can name.
pub(super) struct Procedure {
    id: String,
    pub(super) script: String,
    /// The `README.md` that has it.
    runbook: PathBuf,
}

/// Empty if no step runs the runbook.
pub(super) fn procedures(system: &System, root: &Root) -> Vec<Procedure> {
    let mut all = Vec::new();
    if ids_in_steps(system).is_empty() {
        return all;
    }
    for folder in neighbourhood(&system.tree, root) {
        let runbook = folder.join("README.md").under(root);
        let Ok(document) = Document::read(&runbook) else { continue };
        for block in document.blocks {
            all.extend(block.id.map(|id| Procedure { id, script: block.text, runbook: runbook.clone() }));
        }
    }
    all
}

fn ids_in_steps(system: &System) -> BTreeSet<&str> {
    let guarantees = system.documents.iter().flat_map(|document| &document.guarantees);
    let steps = guarantees.flat_map(|guarantee| &guarantee.scenarios).flat_map(|scenario| &scenario.steps);
    let running = steps.filter(|step| Property::RunsRunbook.is_of(step));
    running.map(|step| Property::RunsRunbook.first_argument(step).unwrap_or(CERTIFICATE_PROCEDURE)).collect()
}

/// The files that the procedures of the steps name, and those that the folders which they apply are made from.
pub(super) fn used_files(subject: &Subject, version: &Version, listing: &LoadOptions) -> BTreeSet<PathBuf> {
    let ids = ids_in_steps(&subject.system);
    let mut procedures = procedures(&subject.system, version.root());
    procedures.retain(|procedure| ids.contains(procedure.id.as_str()));

    let mut named = BTreeSet::new();
    let mut applied = Vec::new();
    let mut files = BTreeSet::new();
    for Procedure { script, runbook, .. } in procedures {
        let paths = paths_outside_pods(&script);
        for start in [runbook_root(&runbook), version.folder.join(subject.config.root())] {
            files.extend(paths.iter().map(|path| start.join(path)));
            applied.extend(applied_paths(&script).map(|path| start.join(path)));
        }
        named.extend(paths);
    }
    if named.is_empty() {
        return files;
    }

    // A procedure may change its folder, so a script counts wherever it is.
    let is_named_script = |file: &PathBuf| named.iter().any(|name| is_script_name(name) && file.ends_with(name));
    files.extend(files_below(&version.top, version.root()).into_iter().filter(is_named_script));

    applied.retain(|path| version.in_repository(path).is_some() && path.is_dir());
    let roots: Vec<PathBuf> = applied.iter().flat_map(|folder| Candidate::named(folder, listing).roots(listing)).collect();
    let of_applied = InputGraph::within(&version.top, listing.clone()).inputs(&roots).files;
    files.extend(of_applied.iter().map(|file| version.folder.join(file)));

    // Git names the target of a link as changed.
    let targets: Vec<PathBuf> = files.iter().filter_map(|file| file.canonicalize().ok()).collect();
    files.extend(targets);
    files.retain(|file| version.in_repository(file).is_some() && file.is_file());
    files
}

/// An absolute path cannot be one of the repository.
fn paths_outside_pods(script: &str) -> BTreeSet<PathBuf> {
    let words: Vec<&str> = script.split_whitespace().filter(|word| !word.starts_with('/')).collect();
    paths_of_command(&words.join(" "))
}

/// The arguments of `-k` and `-f`.
fn applied_paths(script: &str) -> impl Iterator<Item = PathBuf> {
    let arguments = script.split_whitespace().zip(script.split_whitespace().skip(1));
    arguments.filter(|(flag, _)| ["-k", "-f"].contains(flag)).flat_map(|(_, path)| paths_outside_pods(path))
}

fn is_script_name(name: &Path) -> bool {
    name.extension().is_some_and(|extension| ["sh", "bash", "py", "lua"].iter().any(|known| extension == *known))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case("sh ops/restore.sh", true)]
    #[case("sh \"$REPOSITORY_ROOT\"/ops/restore.sh; ls", true)]
    #[case("kubectl exec redis-0 -- /ops/restore.sh", false)]
    fn a_path_in_a_pod_is_no_file_of_the_repository(#[case] script: &str, #[case] is_named: bool) {
        assert_eq!(paths_outside_pods(script).contains(Path::new("ops/restore.sh")), is_named);
    }

    #[test]
    fn only_the_argument_of_a_flag_is_applied() {
        let script = "test -s app\nkubectl apply -n mcp -k k8s/overlays/job\nkubectl apply -f ops/ -f -";
        let paths: BTreeSet<PathBuf> = applied_paths(script).filter(|path| path != Path::new("-")).collect();
        assert_eq!(paths, BTreeSet::from(["k8s/overlays/job".into(), "ops".into()]));
    }
}
