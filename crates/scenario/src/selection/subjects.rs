//! Turns the names of a [`Selection`] into *subjects*: the deployments that a run tests.
//!
//! Each name is that of a system or a path:
//!
//! - A *system* is a named deployment with its own Gherkin features. It is either built into this
//!   tool, or is one of the user's *own* systems in the config file. It gives one subject.
//! - A path gives one subject for each deployment of Redis that is found in it. These subjects get
//!   the generic features, which apply to any manifests.
//!
//! The type [`System`] serves for both. It holds a name, the parsed feature files (`documents`),
//! the folder with the manifests (`tree`), and the part of that folder that is applied
//! (`manifests`).

use super::{
    RenderedInput, Selection,
    home::{is_checkout, locate_built_ins},
    overlay_uses::separate_overlays_by_use,
    similar_names,
};
use crate::{
    case::{Subject, SubjectParts},
    problem::CommandError,
};
use redis_conformance_base::root::Under as _;
use redis_conformance_manifest::{
    LoadOptions, ManifestError, Remark,
    inventory::{DeploymentCandidate, DiscoveredDeployment, Inventory, OnBuildError},
};
use redis_conformance_plan::{
    config_file::{Config, Exemption, SystemPaths},
    spec::{Document, SpecError, System, SystemError},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

/// The subjects of a run, and notes on the manifests that do not run.
#[derive(Default)]
pub struct Subjects {
    pub all: Vec<Arc<Subject>>,
    /// For each subject's name, the Kustomize overlays that are not tested, because they give the
    /// same Redis as that subject.
    pub equivalent_overlays: BTreeMap<String, Vec<DeploymentCandidate>>,
    /// Notes for the report on the manifests that were skipped, with the reasons. See
    /// [`Inventory`].
    pub remarks: Vec<Remark>,
    /// For each path without a Redis, a description of the manifests that were searched.
    pub without_redis: Vec<String>,
}

/// The system that a name resolves to. A path also resolves to a system, with the generic features.
struct SystemWithRemarks {
    system: System,
    /// Notes for the report on features and manifests that the user may expect to run, but that do
    /// not.
    remarks: Vec<String>,
    /// For a built-in system, the folder with the `features/` and `k8s/` of this program.
    built_ins_folder: Option<PathBuf>,
}

/// Converts an error from loading manifests. A missing path is a usage problem.
pub fn manifest_problem(error: ManifestError) -> CommandError {
    if matches!(error, ManifestError::Missing { .. }) {
        CommandError::usage(error)
    } else {
        anyhow::Error::new(error).into()
    }
}

/// Fails if the config file exempts the system from a guarantee that the system does not have.
fn check_exemptions(system: &System, config: &Config) -> Result<(), CommandError> {
    let ids: Vec<&str> = system
        .documents
        .iter()
        .flat_map(|document| &document.guarantees)
        .map(|guarantee| guarantee.id.as_str())
        .collect();

    for exemption in &config.systems.exemptions {
        if exemption.system == system.name && !ids.contains(&exemption.guarantee.as_str()) {
            let remedy = format!("remove the exemption, or name one of {}", ids.join(", "));
            return Err(CommandError::usage(format!(
                "{}: {} has no guarantee {}; {remedy}",
                exemption.place, system.name, exemption.guarantee
            )));
        }
    }
    Ok(())
}

/// Whether the name belongs to a system of the config file or a built-in one, and not to a path.
fn is_system_name(name: &str, config: &Config) -> bool {
    config.systems.own.contains_key(name) || config.built_ins.find(name).is_some()
}

impl Selection {
    /// Returns the config file's exemptions for the selected guarantees of these subjects.
    pub fn exemptions(&self, subjects: &Subjects, config: &Config) -> Vec<Exemption> {
        let is_tested =
            |system: &str| subjects.all.iter().any(|subject| subject.system.name == system);
        config
            .systems
            .exemptions
            .iter()
            .filter(|exemption| {
                is_tested(&exemption.system) && self.includes_guarantee(&exemption.guarantee)
            })
            .cloned()
            .collect()
    }

    /// Returns the subjects of the named systems, followed by those of the paths.
    ///
    /// The built-in features and manifests are extracted into `scratch_dir`, unless the current
    /// folder is a checkout of this tool, which has them already.
    ///
    /// # Errors
    /// A problem with a name, a feature or a folder.
    pub async fn subjects(
        &self,
        config: &Config,
        scratch_dir: &Path,
    ) -> Result<Subjects, CommandError> {
        let mut subjects = Subjects::default();
        let mut path_systems = Vec::new();
        for resolved in self.resolve_names(config, scratch_dir)? {
            if is_system_name(&resolved.system.name, config) {
                subjects.all.push(self.system_subject(resolved, config));
            } else {
                path_systems.push(resolved.system);
            }
        }

        // So far `subjects` has only the named systems. Paths are repaired while `add_paths` loads
        // them.
        for subject in &subjects.all {
            if self.on_build_error == OnBuildError::RepairCopy {
                subject.load_with_repairs().await;
            }
            if self.repairs_start {
                subject.start_history.allow_repairs();
            }
        }

        self.add_paths(path_systems, config, &mut subjects).await?;
        Ok(subjects)
    }

    /// Adds the subjects of the names that are paths.
    async fn add_paths(
        &self,
        path_systems: Vec<System>,
        config: &Config,
        subjects: &mut Subjects,
    ) -> Result<(), CommandError> {
        // All paths have the same generic features.
        let documents = path_systems.first().map_or_default(|system| system.documents.clone());

        let mut plain_paths = Vec::new();
        for System { manifests: path, .. } in path_systems {
            let Some(system_selection) = self.system_at(&path, config) else {
                plain_paths.push(path);
                continue;
            };

            // The config file lists this path for a system, together with more settings, such as a
            // values file or a second Compose file. The path alone would give other objects, so
            // load all of that system's paths with its settings.
            let selection = Self { is_one_deployment: true, ..system_selection.for_path_events() };
            selection
                .add_deployments(&system_selection.manifests, &documents, config, subjects)
                .await?;
        }
        self.add_deployments(&plain_paths, &documents, config, subjects).await
    }

    /// Adds a subject for each deployment of Redis in these paths.
    async fn add_deployments(
        &self,
        paths: &[PathBuf],
        documents: &[Document],
        config: &Config,
        subjects: &mut Subjects,
    ) -> Result<(), CommandError> {
        let options = &self.load_options(config);
        let mut inventory = self.inventory(paths, options).await?;
        separate_overlays_by_use(&mut inventory, config, self.on_build_error, options).await;

        if self.old_manifests.is_some()
            && let [first, second, ..] = inventory.deployments.as_slice()
        {
            return Err(CommandError::usage(format!(
                "--from needs exactly one path to upgrade to, such as {} or {}",
                first.name, second.name
            )));
        }

        for deployment in inventory.deployments {
            // `gate` shares a run among overlays, so it applies their names to the results itself.
            let is_development_overlay =
                self.rendered_input.is_none() && deployment.is_development_overlay(options.root());
            let DiscoveredDeployment { name, candidate, loaded, equivalent_overlays, .. } =
                deployment;
            let system = System {
                name: name.clone(),
                documents: documents.to_vec(),
                is_generic: true,
                tree: name.clone().into(),
                manifests: candidate.path().to_owned(),
            };
            let parts = SubjectParts {
                is_joined: candidate.paths.len() > 1,
                is_development_overlay,
                ..SubjectParts::default()
            };
            let subject = self.subject_with_variants(system, config, parts);

            self.load_old_manifests(&subject, options).await;
            // The inventory has rendered the manifests, so the subject need not do that again.
            subject.cache_loaded(candidate.path(), loaded).await;

            subjects.all.push(subject);
            subjects.equivalent_overlays.insert(name, equivalent_overlays);
        }

        subjects.remarks.extend(inventory.remarks);
        subjects
            .without_redis
            .extend(inventory.paths_without_redis.iter().map(ToString::to_string));
        Ok(())
    }

    /// Returns the deployment that the caller has rendered, or else searches the paths.
    async fn inventory(
        &self,
        paths: &[PathBuf],
        options: &LoadOptions,
    ) -> Result<Inventory, CommandError> {
        if let Some(file) = &self.rendered_input {
            let deployment =
                RenderedInput::read(file)?.into_deployment(self.on_build_error, options).await;
            return Ok(Inventory { deployments: vec![deployment], ..Inventory::default() });
        }

        let inventory = if self.is_one_deployment {
            Inventory::from_groups(&[paths.to_vec()], self.on_build_error, options).await
        } else {
            Inventory::load(paths, self.on_build_error, options).await
        };
        inventory.map_err(manifest_problem)
    }

    /// Loads the manifests of `--from` into the subject's cache, if that path holds exactly one
    /// deployment. Otherwise, and after an error, the subject renders the path itself when it needs
    /// it.
    async fn load_old_manifests(&self, subject: &Subject, options: &LoadOptions) {
        let Some(old) = &self.old_manifests else { return };
        let Ok(inventory) = Inventory::discover(std::slice::from_ref(&old.path), options).await
        else {
            return;
        };

        let mut deployments = inventory.deployments;
        if deployments.len() == 1 {
            let deployment = deployments.remove(0);
            subject.cache_loaded(&old.path, deployment.loaded).await;
        }
    }

    /// Returns the subject of one system, or of one path without searching it for deployments.
    pub fn subject_of(
        &self,
        name: &str,
        config: &Config,
        scratch_dir: &Path,
    ) -> Result<Option<Arc<Subject>>, CommandError> {
        let resolved = self.only(name).resolve_names(config, scratch_dir)?.pop();
        Ok(resolved.map(|resolved| self.system_subject(resolved, config)))
    }

    /// Creates the subject of a resolved name, and passes its remarks on to the report.
    fn system_subject(&self, resolved: SystemWithRemarks, config: &Config) -> Arc<Subject> {
        let parts =
            SubjectParts { built_ins_folder: resolved.built_ins_folder, ..SubjectParts::default() };
        let subject = self.subject_with_variants(resolved.system, config, parts);
        for remark in resolved.remarks {
            subject.remark(remark);
        }
        subject
    }

    /// Creates the subject of a system, with the settings and variants that the config file has for
    /// it. A *variant* is the same system with other settings, such as other Helm values.
    fn subject_with_variants(
        &self,
        system: System,
        config: &Config,
        parts: SubjectParts,
    ) -> Arc<Subject> {
        let variants = self
            .variants(&system.name, config)
            .map(|(name, selection)| (name.clone(), selection.variant_subject(&system, config)))
            .collect();

        let selection = self.for_system(&system.name, config);
        selection.new_subject(system, config, SubjectParts { variants, ..parts })
    }

    /// Creates the subject for the variant of `system` that this selection describes.
    fn variant_subject(&self, system: &System, config: &Config) -> Arc<Subject> {
        // A variant without manifests of its own inherits the system's folder, `system.tree`. It
        // must then apply the same part of that folder as the system does.
        let manifests = match self.last_manifests_path() {
            Some(path) if path != system.tree.as_path() => path.to_owned(),
            _ => system.manifests.clone(),
        };
        let variant = System {
            name: system.name.clone(),
            documents: Vec::new(),
            is_generic: false,
            tree: manifests.clone(),
            manifests,
        };
        self.new_subject(
            variant,
            config,
            SubjectParts { is_variant: true, ..SubjectParts::default() },
        )
    }

    /// Creates a subject with the options of this selection as they are.
    fn new_subject(&self, system: System, config: &Config, parts: SubjectParts) -> Arc<Subject> {
        // `paths` is only for a system of several files. For a single path the subject uses
        // `system.manifests`, which for a built-in system may be just one overlay below that path.
        let paths = if self.manifests.len() > 1 { self.manifests.clone() } else { Vec::new() };

        Subject::configured(
            system,
            self.with.clone(),
            self.old_manifests.clone(),
            config.clone(),
            self.run_applications(),
            self.load_options(config),
            SubjectParts { paths, ..parts },
        )
    }

    /// Resolves each name to a system, and reads its features.
    ///
    /// # Errors
    /// A problem with a feature, or a selected or exempted guarantee that no feature has.
    fn resolve_names(
        &self,
        config: &Config,
        scratch_dir: &Path,
    ) -> Result<Vec<SystemWithRemarks>, CommandError> {
        let names = self.names(config)?;
        let built_ins_dir = locate_built_ins(scratch_dir, self.trust.root())?;

        let mut systems = Vec::new();
        for name in &names {
            let resolved = match config.systems.own.get(name) {
                Some(paths) => self.resolve_own_system(name, paths, config)?,
                None => self.resolve_built_in_or_path(name, config, &built_ins_dir)?,
            };
            systems.push(resolved);
        }

        for resolved in &systems {
            check_exemptions(&resolved.system, config)?;
        }
        self.check_guarantees(&names, systems.iter().map(|resolved| &resolved.system))?;
        Ok(systems)
    }

    /// Refuses a selected guarantee that none of these systems has.
    pub fn check_guarantees<'s>(
        &self,
        names: &[String],
        systems: impl Iterator<Item = &'s System>,
    ) -> Result<(), CommandError> {
        // Each id is listed once, in the order of the features.
        let mut seen = BTreeSet::new();
        let ids: Vec<&str> = systems
            .flat_map(|system| &system.documents)
            .flat_map(|document| &document.guarantees)
            .map(|guarantee| guarantee.id.as_str())
            .filter(|id| seen.insert(*id))
            .collect();

        for wanted_id in &self.guarantees {
            let wanted_id = wanted_id.trim_start_matches('@');
            if ids.iter().any(|id| id.eq_ignore_ascii_case(wanted_id)) {
                continue;
            }

            let suggestions = similar_names(wanted_id, ids.iter().copied());
            let hint = if suggestions.is_empty() {
                ids.join(", ")
            } else {
                format!("did you mean {}?", suggestions.join(" or "))
            };
            return Err(CommandError::usage(format!(
                "{} has no guarantee {wanted_id}; {hint}",
                names.join(" and ")
            )));
        }
        Ok(())
    }

    /// Resolves a system that the config file defines with features of its own.
    fn resolve_own_system(
        &self,
        name: &str,
        paths: &SystemPaths,
        config: &Config,
    ) -> Result<SystemWithRemarks, CommandError> {
        let features = Document::read_all_with_remarks(&paths.features, self.trust.root());
        let (documents, mut remarks) = features.map_err(|error| match error {
            // A line that was meant as a step would not run. The user has to fix the feature file.
            lost_step @ SpecError::LostStep { .. } => CommandError::usage(lost_step),
            other => CommandError::from(anyhow::Error::from(other)),
        })?;

        if config.built_ins.find(name).is_some() {
            remarks.push(format!(
                "the built-in guarantees of {name} were not tested: the config file has a system \
                 of that name; rename it to test both"
            ));
        }

        let manifests = self.last_manifests_path().unwrap_or(&paths.manifests).to_owned();
        let system = System {
            name: name.into(),
            documents,
            is_generic: false,
            tree: manifests.clone(),
            manifests,
        };
        Ok(SystemWithRemarks { system, remarks, built_ins_folder: None })
    }

    fn resolve_built_in_or_path(
        &self,
        name: &str,
        config: &Config,
        built_ins_dir: &Path,
    ) -> Result<SystemWithRemarks, CommandError> {
        let root = self.trust.root();
        let system_selection = self.for_system(name, config);

        let manifests = system_selection.last_manifests_path();
        let lookup = System::resolve(config.built_ins, name, built_ins_dir, manifests, root);
        let mut system = lookup.map_err(|error| match error {
            unknown @ SystemError::Unknown { .. } => CommandError::usage(unknown),
            other => CommandError::from(anyhow::Error::from(other)),
        })?;

        // The command `gate` compares a change with its base, the version before it. It may run the
        // feature files of the base in place of the built-in ones.
        if let Some(features) = config.systems.features_of_base.get(name) {
            let (documents, _) =
                Document::read_all_with_remarks(features, root).map_err(anyhow::Error::from)?;
            system.documents = documents;
        }

        // In a checkout of this tool, `features/NAME` and `k8s/NAME` are the built-in files.
        // Anywhere else they are the user's, who may wrongly expect them to be tested.
        let is_built_in = config.built_ins.find(name).is_some();
        let remarks = if is_built_in && !is_checkout(root) {
            system_selection.unused_folder_remarks(name, config)
        } else {
            Vec::new()
        };
        let built_ins_folder = is_built_in.then(|| built_ins_dir.to_owned());
        Ok(SystemWithRemarks { system, remarks, built_ins_folder })
    }

    /// Returns a remark for each of the user's folders that is named like this built-in system, but
    /// is not used.
    fn unused_folder_remarks(&self, name: &str, config: &Config) -> Vec<String> {
        let root = self.trust.root();
        let mut remarks = Vec::new();

        let features = Path::new("features").join(name);
        let reads_features = |system: &SystemPaths| {
            root.canonicalize(&features).starts_with(root.canonicalize(&system.features))
        };
        if features.under(root).is_dir() && !config.systems.own.values().any(reads_features) {
            let remedy = "to run your own, add a system of another name to the config file";
            remarks.push(format!(
                "{} was not read: {name} has built-in guarantees; {remedy}",
                features.display()
            ));
        }

        for folder in [format!("k8s/{name}"), format!("./{name}")] {
            if self.manifests.is_empty() && Path::new(&folder).under(root).is_dir() {
                remarks.push(format!(
                    "{folder} was not tested: {name} has built-in example manifests; to test \
                     yours, add --manifests {folder}"
                ));
            }
        }
        remarks
    }
}
