//! Detects for `init` whether the repository holds one of the built-in systems.
//!
//! The guarantees of a built-in system cite sections of Markdown documents. This file finds such
//! documents by their titles, and then the manifests that they describe.

use super::{
    CommandError, DiscoveredRedis,
    links::ManifestLinks,
    manifests::SystemManifests,
    needs::{self, Need},
};
use anyhow::Context as _;
use redis_conformance_base::root::BaseFolder;
use redis_conformance_manifest::{
    guard::canonical_path,
    inventory::{CandidateKind, markdown_files},
    kustomization_in, kustomize_root_under, normalize_path, relative,
};
use redis_conformance_plan::{
    built_in::{BuiltIn, BuiltIns},
    spec::{Document, Markdown, System},
};
use redis_conformance_scenario::selection::home::locate_built_ins;
use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

/// The headings that the guarantees of a system cite, by the title of their document.
type CitedHeadings = BTreeMap<String, BTreeSet<String>>;

/// A built-in system whose documents the repository has.
pub(super) struct DocumentedSystem<'f> {
    pub(super) name: &'static str,
    pub(super) documents: Vec<PathBuf>,
    /// The paths that those documents name.
    pub(super) links: ManifestLinks,
    pub(super) manifests: SystemManifests,
    pub(super) redis: &'f DiscoveredRedis<'f>,
    /// Whether the Redis is in Kubernetes manifests that bear the system's name.
    pub(super) is_certain: bool,
    /// The id and the need of each guarantee that has a scenario for these manifests.
    needs: Vec<(String, Option<Need>)>,
}

impl DocumentedSystem<'_> {
    pub(super) fn summary(&self) -> String {
        let documents = join_paths(&self.documents);
        format!(
            "The built-in system {} tests the guarantees of {documents} (manifests: {}).\n{}",
            self.name,
            join_paths(&self.manifests.paths),
            needs::summary(&self.needs)
        )
    }

    /// Whether `redis` is this system's Redis: it has the same name and lies within the system's
    /// manifests.
    pub(super) fn covers(&self, redis: &DiscoveredRedis<'_>) -> bool {
        let paths = SystemManifests::of_deployment(redis).paths;
        let is_in_its_tree = paths.iter().all(|path| is_below_any(path, &self.manifests.paths));
        is_in_its_tree && redis.workload.name == self.redis.workload.name
    }
}

/// The inputs of the search for built-in systems.
pub(super) struct SystemSearch<'f> {
    pub(super) built_ins: BuiltIns,
    /// Each Redis that was discovered in the repository.
    pub(super) discovered: &'f [DiscoveredRedis<'f>],
    /// The paths on the command line.
    pub(super) paths: &'f [PathBuf],
}

impl<'f> SystemSearch<'f> {
    /// Returns the built-in systems that the documents of `--document` describe. If the user named
    /// no documents, it searches all Markdown files below the current folder.
    ///
    /// Also returns a hint for the user about each system for which only a title matches.
    pub(super) fn run(
        &self,
        named_documents: &[Markdown],
    ) -> Result<(Vec<DocumentedSystem<'f>>, Vec<String>), CommandError> {
        // An unreadable file may lie outside the paths that the user gave, so it is no error.
        let other_files = if named_documents.is_empty() {
            markdown_files(Path::new(".")).unwrap_or_default()
        } else {
            Vec::new()
        };
        let other_documents: Vec<Markdown> = other_files
            .iter()
            .filter_map(|file| Markdown::read(&normalize_path(file)).ok())
            .collect();

        // The built-in features may have to be unpacked before they can be read.
        let temporary = tempfile::tempdir().context("there is no temporary folder")?;
        let home = locate_built_ins(temporary.path(), BaseFolder::CURRENT)?;

        let mut systems = Vec::new();
        let mut hints = Vec::new();
        for system in self.built_ins.systems() {
            let cited_headings = read_cited_headings(&home.join("features").join(system.name))?;
            let has_a_title = |document: &&Markdown| {
                cited_headings.keys().any(|title| document.is_known_as(title))
            };
            let documents_with_title: Vec<&Markdown> =
                named_documents.iter().chain(&other_documents).filter(has_a_title).collect();
            let Some(first) = documents_with_title.first() else { continue };

            let documents = self.best_documents(system, &documents_with_title, &cited_headings);
            let user_named_documents = !named_documents.is_empty();
            match self.best_redis(system, &documents, user_named_documents) {
                Some(redis) => systems.push(self.describe(system, &documents, redis, &home)?),
                None => hints.push(format!(
                    "{} may describe the built-in system {name}. If so, add `{name}: {{manifests: \
                     PATH}}` to `systems` in the config file.",
                    first.path.display(),
                    name = system.name
                )),
            }
        }
        Ok((systems, hints))
    }

    /// `home` is the folder with the built-in features.
    fn describe(
        &self,
        system: &'static BuiltIn,
        documents: &[&Markdown],
        redis: &'f DiscoveredRedis<'f>,
        home: &Path,
    ) -> anyhow::Result<DocumentedSystem<'f>> {
        let manifests = self.manifests(system, redis);
        let tree = manifests.paths.first().map(PathBuf::as_path);
        let resolved =
            System::resolve(self.built_ins, system.name, home, tree, BaseFolder::CURRENT)?;
        let guarantees = resolved.documents.iter().flat_map(|feature| &feature.guarantees);
        let needs = guarantees
            .filter(|guarantee| !guarantee.scenarios.is_empty())
            .map(|guarantee| (guarantee.id.clone(), Need::of_built_in(system, guarantee)))
            .collect();

        let is_compose = redis.deployment.candidate.kind == CandidateKind::Compose;
        Ok(DocumentedSystem {
            name: system.name,
            documents: documents.iter().map(|document| document.path.clone()).collect(),
            links: ManifestLinks::in_documents(documents.iter().copied()),
            manifests,
            redis,
            is_certain: is_named_after(redis, system) && !is_compose,
            needs,
        })
    }

    /// Returns the best document for each title that the system's guarantees cite. A second one
    /// would make every cited section ambiguous.
    ///
    /// A first heading that only contains the title, as "Notes on TITLE" does, may be a
    /// coincidence. Such a document must also have half of the cited sections, or some manifests
    /// must bear the system's name.
    fn best_documents<'m>(
        &self,
        system: &BuiltIn,
        documents_with_title: &[&'m Markdown],
        cited_headings: &CitedHeadings,
    ) -> Vec<&'m Markdown> {
        let has_manifests_with_its_name =
            self.discovered.iter().any(|redis| is_named_after(redis, system));
        let mut documents = Vec::new();
        for (title, headings) in cited_headings {
            let section_count = |document: &Markdown| count_sections(document, headings);
            // Section 0 is the document's first heading.
            let has_exact_title = |document: &Markdown| document.find(title).contains(&0);
            let candidates =
                documents_with_title.iter().copied().filter(|document| document.is_known_as(title));
            // This takes the first of the documents with the most sections; `max_by_key` would take
            // the last.
            let Some(best) = candidates.min_by_key(|document| {
                Reverse((section_count(document), has_exact_title(document)))
            }) else {
                continue;
            };

            let has_half_of_sections = section_count(best) * 2 >= headings.len();
            if has_manifests_with_its_name || has_exact_title(best) || has_half_of_sections {
                documents.push(best);
            }
        }
        documents
    }

    /// Chooses the Redis that the documents describe: the one with the system's name, or else the
    /// one that the documents link, or else the one whose manifests are nearest to the first
    /// document.
    fn best_redis(
        &self,
        system: &BuiltIn,
        documents: &[&Markdown],
        user_named_documents: bool,
    ) -> Option<&'f DiscoveredRedis<'f>> {
        let document_path = canonical_path(&documents.first()?.path);
        let links = ManifestLinks::in_documents(documents.iter().copied());
        let user_pointed_at_documents =
            user_named_documents || is_below_any(&document_path, self.paths);

        let mut ranked = Vec::new();
        for redis in self.discovered {
            let has_name = is_named_after(redis, system);
            let link_count = links.count(&redis.files());
            // A Redis without the system's name counts only if the documents link it or the user
            // pointed at them, and if it is not named after another built-in system.
            let is_named_after_any_system =
                self.built_ins.systems().any(|other| is_named_after(redis, other));
            let may_be_meant =
                !is_named_after_any_system && (user_pointed_at_documents || link_count > 0);
            if !has_name && !may_be_meant {
                continue;
            }

            let manifests_path = canonical_path(&self.manifests(system, redis).paths[0]);
            let shared_folders = manifests_path
                .iter()
                .zip(&document_path)
                .take_while(|(left, right)| left == right)
                .count();
            let rank = SystemRedisRank {
                is_compose: redis.deployment.candidate.kind == CandidateKind::Compose,
                has_name: Reverse(has_name),
                links: Reverse(link_count),
                shared_folders: Reverse(shared_folders),
                connections: Reverse(redis.usage.connections.len()),
                is_replica: redis.is_replica,
            };
            ranked.push((rank, redis));
        }
        ranked.into_iter().min_by_key(|(rank, _)| *rank).map(|(_, redis)| redis)
    }

    /// Returns the system's manifests. Normally they are those of the deployment.
    ///
    /// For a Kustomize overlay such as `k8s/overlays/prod`, it is the folder that also holds its
    /// base, here `k8s`. That folder must be within the user's paths, and must have the
    /// kustomization that the system applies.
    fn manifests(&self, system: &BuiltIn, redis: &DiscoveredRedis<'_>) -> SystemManifests {
        let own = SystemManifests::of_deployment(redis);
        if redis.deployment.candidate.kind != CandidateKind::Kustomization {
            return own;
        }

        let common_folder = kustomize_root_under(&own.paths[0], BaseFolder::CURRENT);
        let applied_folder = common_folder.join(system.entry_kustomization);
        let is_usable = is_below_any(&common_folder, self.paths)
            && kustomization_in(&applied_folder, BaseFolder::CURRENT).is_some();
        if !is_usable {
            return own;
        }

        let current_folder = canonical_path(Path::new("."));
        let paths = vec![relative(&current_folder, &canonical_path(&common_folder))];
        SystemManifests { paths, ..own }
    }
}

/// Orders the candidates for a system's Redis. The least is the best, and earlier fields weigh
/// more. So a plain field is better if it is false, and a `Reverse` field if it is true or large.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct SystemRedisRank {
    is_compose: bool,
    has_name: Reverse<bool>,
    links: Reverse<usize>,
    /// The number of leading folders that its manifests share with the document.
    shared_folders: Reverse<usize>,
    connections: Reverse<usize>,
    is_replica: bool,
}

/// Counts the `headings` that the document has.
fn count_sections(document: &Markdown, headings: &BTreeSet<String>) -> usize {
    headings.iter().filter(|heading| !document.find(heading).is_empty()).count()
}

/// Reads the feature files in the folder `features`, and collects the headings that they cite.
fn read_cited_headings(features: &Path) -> anyhow::Result<CitedHeadings> {
    let mut headings_by_title = CitedHeadings::new();
    for guarantee in Document::read_all(features)?.iter().flat_map(|feature| &feature.guarantees) {
        let Some(citation) = guarantee.citation() else { continue };
        let Some(title) = citation.document else { continue };
        headings_by_title
            .entry(title)
            .or_default()
            .extend(citation.sections.into_iter().map(|section| section.heading));
    }
    Ok(headings_by_title)
}

/// Whether the system's name is a word in the namespace or in the path of the Redis.
fn is_named_after(redis: &DiscoveredRedis<'_>, system: &BuiltIn) -> bool {
    let text = format!("{} {}", redis.workload.namespace, redis.deployment.candidate.name());
    text.split(|letter: char| !letter.is_alphanumeric())
        .any(|word| word.eq_ignore_ascii_case(system.name))
}

pub(super) fn join_paths(paths: &[PathBuf]) -> String {
    paths.iter().map(|path| path.display().to_string()).collect::<Vec<_>>().join(", ")
}

fn is_below_any(path: &Path, folders: &[PathBuf]) -> bool {
    folders.iter().any(|folder| canonical_path(path).starts_with(canonical_path(folder)))
}
