//! Decides which of several deployments `init` is about, and finds those that it must not pass over
//! in silence because they cannot run.

use super::{DiscoveredRedis, links::ManifestLinks};
use redis_conformance_manifest::{
    LoadOptions, Object,
    guard::canonical_path,
    inventory::{
        CandidateKind, DeploymentCandidate, DiscoveredDeployment, OnBuildError, is_example,
    },
    is_manifest_name,
};
use std::{
    cmp::Reverse,
    path::{Path, PathBuf},
};

/// Words in the paths of files that are there to be copied and filled in.
const SCAFFOLD_WORDS: [&str; 6] =
    ["scaffold", "scaffolds", "scaffolding", "skeleton", "boilerplate", "cookiecutter"];
const PRODUCTION_WORDS: [&str; 2] = ["prod", "production"];

/// Orders deployments by how likely the documents describe them. The greatest is the likeliest, and
/// earlier fields weigh more.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Likelihood {
    /// How many of the paths in the documents lead to its files.
    links: usize,
    is_no_example: bool,
    /// Whether a document lies in its folder, or in one above it other than the current folder.
    is_beside_document: bool,
    /// Beside Kubernetes manifests, a Compose file is usually for developers.
    is_for_kubernetes: bool,
}

impl Likelihood {
    /// `files` are those of the candidate that a document may name.
    fn new(candidate: &DeploymentCandidate, files: &[PathBuf], links: &ManifestLinks) -> Self {
        Self {
            links: links.count(files),
            is_no_example: !is_example(Path::new(""), &below_current_folder(candidate.path())),
            is_beside_document: links.is_beside_document(&candidate.paths),
            is_for_kubernetes: candidate.kind != CandidateKind::Compose,
        }
    }

    pub(super) fn of_redis(redis: &DiscoveredRedis<'_>, links: &ManifestLinks) -> Self {
        Self::new(&redis.deployment.candidate, &redis.files(), links)
    }
}

/// Orders the candidates for the example. The least is the best, and earlier fields weigh more. So
/// a plain field is better if it is false or small, and a `Reverse` field if it is true or large.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ExampleRank {
    /// The position of its file among the files that the `kubectl` commands of the documents apply.
    /// It is `usize::MAX`, and so last, if they do not apply it.
    apply_order: usize,
    /// Whether the documents name the file of its workload.
    is_named: Reverse<bool>,
    likelihood: Reverse<Likelihood>,
    is_for_production: Reverse<bool>,
    is_chart_without_values: bool,
    needs_several_paths: bool,
    connections: Reverse<usize>,
    is_replica: bool,
}

impl ExampleRank {
    pub(super) fn new(redis: &DiscoveredRedis<'_>, links: &ManifestLinks) -> Self {
        let candidate = &redis.deployment.candidate;
        let own_file = redis.workload_file();
        let apply_order = links.applied.iter().position(|file| *file == own_file);
        Self {
            apply_order: apply_order.unwrap_or(usize::MAX),
            is_named: Reverse(links.named.contains(&own_file)),
            likelihood: Reverse(Likelihood::of_redis(redis, links)),
            is_for_production: Reverse(is_for_production(candidate)),
            is_chart_without_values: is_bare_chart(candidate),
            needs_several_paths: !candidate.supporting_files.is_empty() || !candidate.is_one_path(),
            connections: Reverse(redis.usage.connections.len()),
            is_replica: redis.is_replica,
        }
    }
}

fn is_for_production(candidate: &DeploymentCandidate) -> bool {
    has_word(candidate.path(), &PRODUCTION_WORDS)
}

/// Lets the overlay for production stand for all that give the same Redis. A later patch matters
/// most there.
pub(super) async fn prefer_production(
    deployment: &mut DiscoveredDeployment,
    options: &LoadOptions,
) {
    if is_for_production(&deployment.candidate) {
        return;
    }
    let mut overlays = deployment.equivalent_overlays.iter();
    let Some(overlay) = overlays.find(|overlay| is_for_production(overlay)).cloned() else {
        return;
    };
    let loaded = Box::pin(overlay.load(options)).await;
    *deployment =
        Box::pin(loaded.reload_from_repaired_copy(OnBuildError::RepairCopy, options)).await;
}

/// Whether the candidate is a chart itself, and not the values file of one of its environments.
pub(super) fn is_bare_chart(candidate: &DeploymentCandidate) -> bool {
    let path = candidate.path();
    let is_values_file = is_manifest_name(path) && !path.ends_with("Chart.yaml");
    candidate.kind == CandidateKind::Chart && !is_values_file
}

/// Whether the object is a pattern to copy. Its path says so, or it is a workload with a blank in
/// its name, such as `__NAME__`.
pub(super) fn is_scaffold(object: &Object) -> bool {
    let is_allowed = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '.' | '-');
    let has_blank = object.starts_pods() && !object.name().chars().all(is_allowed);
    has_blank || has_word(&object.place.file, &SCAFFOLD_WORDS)
}

fn has_word(path: &Path, words: &[&str]) -> bool {
    let text = below_current_folder(path).to_string_lossy().to_lowercase();
    text.split(['/', '.', '-', '_']).any(|word| words.contains(&word))
}

/// Returns the part of a path below the current folder. It is empty for a path elsewhere.
fn below_current_folder(path: &Path) -> PathBuf {
    let current_folder = canonical_path(Path::new("."));
    canonical_path(path).strip_prefix(current_folder).map_or_default(Path::to_owned)
}

/// A deployment that may have a Redis, but none that can run.
pub(super) struct UnusableDeployment<'d> {
    pub(super) candidate: &'d DeploymentCandidate,
    pub(super) reason: String,
}

impl<'d> UnusableDeployment<'d> {
    pub(super) fn of(deployment: &'d DiscoveredDeployment) -> Option<Self> {
        if !deployment.redis.is_empty() {
            return None;
        }

        let reason = match &deployment.loaded {
            Ok((_, releases)) => releases.untested.first()?.reason.clone(),
            Err(error) => error.to_string(),
        };
        Some(Self { candidate: &deployment.candidate, reason })
    }

    pub(super) fn likelihood(&self, links: &ManifestLinks) -> Likelihood {
        Likelihood::new(self.candidate, &self.candidate.paths, links)
    }
}
