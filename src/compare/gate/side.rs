//! The deployments of one version: which there are, what each is made from, and what it renders.

use super::{diff::Diff, digest::digest, request::Request, runbook::procedures, version::Version};
use crate::{
    base::{root::Under as _, trust::Trust},
    config_file::Config,
    manifest::{
        Listed, LoadOptions, ManifestError, ManifestSet, Object, Releases,
        inputs::{InputGraph, Inputs},
        inventory::{Candidate, Kind, Survey},
        mentions_redis, normal,
    },
    plan::spec::{Property, System},
    scenario::{
        case::{Subject, Variant},
        named_files::paths_of_command,
        problem::Problem,
        selection::Selection,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

pub(super) struct Side<'a> {
    pub(super) version: &'a mut Version,
    pub(super) asked: &'a Request<'a>,
    pub(super) config: Config,
    /// For finding out which files there are, with the trust of the user. Rendering has that of the
    /// version.
    pub(super) listing: LoadOptions,
    pub(super) survey: Survey,
    pub(super) graph: InputGraph,
    /// The systems, and the user's paths and charts in which the inventory finds nothing.
    named: BTreeSet<String>,
    /// Of each candidate and name, from the top of the repository.
    pub(super) inputs: BTreeMap<String, Inputs>,
    pub(super) rendered: BTreeMap<String, Result<Rendered, Problem>>,
}

#[derive(Clone, Debug)]
pub(super) struct Rendered {
    pub(super) subject: Arc<Subject>,
    pub(super) set: Arc<ManifestSet>,
}

impl<'a> Side<'a> {
    /// Takes the inventory of what the user named, or else of the repository.
    pub(super) fn of(version: &'a mut Version, asked: &'a Request<'a>) -> Result<Self, Problem> {
        let (config, what, given) =
            (asked.config(version.root())?, version.what(asked), asked.what.names_given());
        let listing = LoadOptions {
            trust: asked.what.trust.rooted_at(&version.folder),
            ..what.load_options(&config)
        };
        let is_system = |name: &String| {
            config.systems.own.contains_key(name) || config.built_ins.find(name).is_some()
        };
        let paths: Vec<PathBuf> =
            given.iter().filter(|name| !is_system(name)).map(PathBuf::from).collect();
        let survey =
            survey(version, &paths, given.is_empty(), &listing).map_err(anyhow::Error::from)?;
        let has_candidate = |name: &Path| {
            survey
                .candidates
                .values()
                .flat_map(|found| &found.paths)
                .any(|path| normal(path).starts_with(normal(name)))
        };
        let is_named = |name: &&String| {
            if is_system(name) {
                return config.systems.sources.contains_key(*name);
            }
            !has_candidate(name.as_ref())
                && (Path::new(name).under(listing.root()).exists() || what.is_chart(name))
        };
        let named: Vec<String> = given
            .iter()
            .filter(is_named)
            .chain(config.systems.sources.keys().filter(|_| given.is_empty()))
            .cloned()
            .collect();
        let roots: Vec<_> = survey
            .candidates
            .iter()
            .map(|(name, candidate)| (name.clone(), candidate.roots(&listing)))
            .collect();
        let graph = InputGraph::within(&version.top, listing.clone());
        let mut side = Self {
            version,
            asked,
            config,
            listing,
            survey,
            graph,
            named: BTreeSet::new(),
            inputs: BTreeMap::new(),
            rendered: BTreeMap::new(),
        };
        for (name, roots) in roots {
            side.add_inputs(&name, &roots);
        }
        for name in named {
            side.select(&name);
        }
        Ok(side)
    }

    /// Adds a system, or a path that is no candidate, to what is rendered.
    pub(super) fn select(&mut self, name: &str) {
        if !self.named.insert(name.to_owned()) {
            return;
        }
        let mut roots = Vec::new();
        for one in self.version.what(self.asked).with_variants(name, &self.config) {
            let one = one.applied_by(name, &self.config);
            let paths = if one.manifests.is_empty() {
                vec![PathBuf::from(name)]
            } else {
                one.manifests.clone()
            };
            roots.extend(
                Candidate::of_paths(&paths, &self.listing)
                    .roots(&self.listing)
                    .into_iter()
                    .chain(one.shared_files().cloned()),
            );
        }
        self.add_inputs(name, &roots);
    }

    fn add_inputs(&mut self, name: &str, roots: &[PathBuf]) {
        let mut inputs = self.graph.inputs(roots);
        inputs
            .files
            .extend(self.config.named_files(name).into_iter().filter(|file| file.is_file()));
        let inputs = self.with_shared(inputs);
        self.inputs.insert(name.to_owned(), inputs);
    }

    pub(super) fn inputs_of(&mut self, release: &Listed) -> Inputs {
        let inputs = self.graph.of_release(release);
        self.with_shared(inputs)
    }

    /// Adds the files of `--with` and `--values`, and names all from the top of the repository.
    fn with_shared(&mut self, mut inputs: Inputs) -> Inputs {
        inputs.files.append(
            &mut self
                .graph
                .inputs(&self.asked.what.shared_files().cloned().collect::<Vec<_>>())
                .files,
        );
        Inputs {
            files: inputs
                .files
                .iter()
                .filter_map(|file| self.version.in_repository(file))
                .collect(),
            ..inputs
        }
    }

    /// The names of its candidates, without those that have the same inputs in the other version.
    pub(super) fn touched(&self, other: &Self, diff: &Diff) -> BTreeSet<String> {
        let has_same_config = self.settings() == other.settings();
        let declaring: BTreeSet<PathBuf> = self
            .graph
            .releases
            .iter()
            .filter_map(|one| self.version.in_repository(&one.file))
            .collect();
        // Its Redis may use an object that another deployment makes.
        let shared = diff.objects.iter().filter(|object| {
            ["ConfigMap", "Secret", "PersistentVolumeClaim"].contains(&object.kind())
        });
        let shared: BTreeSet<&str> = shared.map(Object::name).collect();
        let names_one = |file: &PathBuf| {
            let text = fs::read_to_string(self.version.top.join(file));
            text.is_ok_and(|text| {
                mentions_redis(&text) && shared.iter().any(|name| text.contains(*name))
            })
        };
        let taken_over = self.folders_with_changed_declaration(diff);
        let is_proven = |name: &String, candidate: &Candidate| {
            let Inputs { files, may_be_more } = &self.inputs[name];
            // These may use a file or an object from anywhere, and cost little to read.
            let is_plain = matches!(candidate.kind, Kind::Manifests | Kind::Compose)
                && candidate.stands_alone()
                && files.is_disjoint(&declaring);
            let is_same = |same: &Candidate| {
                same.stands_alone() == candidate.stands_alone()
                    && other.inputs[name].files == *files
            };
            !is_plain
                && !may_be_more
                && !normal(candidate.path()).ancestors().any(|above| taken_over.contains(above))
                && other.survey.candidates.get(name).is_some_and(is_same)
                && !files.iter().any(|file| {
                    diff.changes(file)
                        || !shared.is_empty() && candidate.stands_alone() && names_one(file)
                })
        };
        let is_shared = |candidate: &Candidate| {
            self.asked.what.shared_files().any(|file| normal(file) == normal(candidate.path()))
        };
        let is_touched = |(name, candidate): &(&String, &Candidate)| {
            self.asked.what.names_given().contains(name)
                || !(is_shared(candidate) || has_same_config && is_proven(name, candidate))
        };
        self.survey.candidates.iter().filter(is_touched).map(|(name, _)| name.clone()).collect()
    }

    /// The folders that hold their own declaration, if a file beside that changed. With its first
    /// patch it takes over their deployments.
    fn folders_with_changed_declaration(&self, diff: &Diff) -> BTreeSet<&Path> {
        let changed =
            self.inputs.values().flat_map(|inputs| &inputs.files).filter(|file| diff.changes(file));
        let changed: BTreeSet<Option<&Path>> = changed.map(|file| file.parent()).collect();
        let is_changed = |one: &&Listed| {
            self.version
                .in_repository(&one.file)
                .is_some_and(|file| changed.contains(&file.parent()))
        };
        let releases = self.graph.releases.iter().filter(|one| one.is_folder).filter(is_changed);
        releases
            .flat_map(|one| {
                one.folders
                    .iter()
                    .map(PathBuf::as_path)
                    .filter(move |folder| one.file.starts_with(folder))
            })
            .collect()
    }

    /// What the config file adds to every run. The programs of both versions may be those of the
    /// base.
    pub(super) fn settings(&self) -> String {
        let programs = self.config.images.iter().map(|(image, program)| {
            (image, program.strip_prefix(&self.version.top_of_base).unwrap_or(program))
        });
        digest((programs.collect::<Vec<_>>(), &self.config.uses))
    }

    /// Renders the named manifests and these candidates, with these of their releases.
    pub(super) async fn render(
        &mut self,
        candidates: &BTreeSet<String>,
        releases: &BTreeSet<String>,
    ) {
        self.version.selected = releases.iter().cloned().collect();
        let what = self.version.what(self.asked);
        let mut all = BTreeMap::new();
        for found in self.survey.load(candidates, &what.load_options(&self.config)).await {
            all.insert(found.name.clone(), self.load(&what, &found.name, Some(found.loaded)).await);
        }
        for name in &self.named {
            all.insert(name.clone(), self.load(&what, name, None).await);
        }
        self.rendered = all;
    }

    /// Renders a system or a path, unless it is `loaded` already.
    pub(super) async fn load(
        &self,
        what: &Selection,
        name: &str,
        loaded: Option<Result<(ManifestSet, Releases), ManifestError>>,
    ) -> Result<Rendered, Problem> {
        let is_refused = |path: &&PathBuf| {
            !self.asked.what.manifests.contains(path) && !what.trust.admits_path(path)
        };
        if let Some(path) = self.config.systems.files(name).into_iter().find(is_refused) {
            return Err(anyhow::anyhow!(what.trust.refuse_path(path)).into());
        }

        // A selected guarantee may belong to another system, or to the other version.
        let mut what = what.clone();
        if self.config.systems.sources.contains_key(name) {
            what.guarantees.clear();
        }
        let subject = what.subject_of(name, &self.config, &self.version.program)?;
        let subject =
            subject.ok_or_else(|| Problem::usage(format!("{name} names nothing to test")))?;
        record_scripts(&subject.system, &what.trust);
        if let Some(loaded) = loaded {
            subject.take(&subject.system.manifests, loaded).await;
        }
        // What the base reaches is recorded now, before the change is rendered.
        variants_of(&subject).await;
        match subject.manifests().await {
            Ok(set) => Ok(Rendered { subject, set }),
            // The last object was taken out.
            Err(error) if matches!(*error, ManifestError::Empty { .. }) => {
                Ok(Rendered { subject, set: Arc::default() })
            }
            Err(error) => Err(anyhow::Error::new(error).into()),
        }
    }

    /// What became of the releases of each deployment.
    pub(super) fn releases(&self) -> impl Iterator<Item = (&String, &Releases)> {
        self.rendered.iter().filter_map(|(name, rendered)| {
            Some((name, rendered.as_ref().ok()?.subject.releases()?))
        })
    }
}

/// The variants of the config file, and the overlays that the steps name. The scenarios that use
/// one report why it has no objects.
pub(super) async fn variants_of(subject: &Subject) -> BTreeMap<String, Option<Arc<ManifestSet>>> {
    let mut all = BTreeMap::new();
    if !subject.config.systems.sources.contains_key(&subject.system.name) {
        return all;
    }
    let guarantees = subject.system.documents.iter().flat_map(|document| &document.guarantees);
    let steps =
        guarantees.flat_map(|guarantee| &guarantee.scenarios).flat_map(|scenario| &scenario.steps);
    let arguments: BTreeSet<&str> = steps.flat_map(|step| step.value.split(['"', '\''])).collect();
    for name in subject.variant_names().into_iter().chain(["compose".to_owned()]) {
        let is_used =
            subject.parts.variants.contains_key(&name) || arguments.contains(name.as_str());
        if is_used && let Variant::Overlay(_, set) = subject.variant(&name).await {
            all.insert(name, set.ok());
        }
    }
    all
}

fn survey(
    version: &Version,
    paths: &[PathBuf],
    is_whole: bool,
    options: &LoadOptions,
) -> Result<Survey, ManifestError> {
    let (mut survey, (here, absent)) = (
        Survey::default(),
        paths.iter().cloned().partition::<Vec<_>, _>(|path| path.under(options.root()).exists()),
    );
    // A path that only the other version has may have another name in this one.
    if is_whole || absent.iter().any(|path| version.other.join(path).exists()) {
        let is_given =
            |path: &Path| here.iter().any(|given| normal(path).starts_with(normal(given)));
        survey.add_repository(options, |found| {
            is_whole || !version.other.join(found.path()).exists() && !is_given(found.path())
        })?;
    }
    survey.add_paths(&here, options)?;
    Ok(survey)
}

/// Admits the shell scripts of a system of the base.
fn record_scripts(system: &System, trust: &Trust) {
    let guarantees = system.documents.iter().flat_map(|document| &document.guarantees);
    let steps =
        guarantees.flat_map(|guarantee| &guarantee.scenarios).flat_map(|scenario| &scenario.steps);
    let mut scripts = Vec::new();
    let mut paths = BTreeSet::new();
    for step in steps {
        if Property::RunsDocString.is_of(step) {
            scripts.extend(step.docstring.clone());
        }
        if let Some(command) = Property::RunsLocalCommand.first_argument(step) {
            // The whole step is admitted, with its repetitions.
            scripts.push(step.value.clone());
            paths.extend(paths_of_command(command));
        }
    }
    trust.record_named(paths);
    scripts.extend(procedures(system, trust.root()).into_iter().map(|procedure| procedure.script));
    scripts.iter().for_each(|script| trust.record_script(script));
}
