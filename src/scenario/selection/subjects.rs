//! From the names of a selection to what runs: systems as they are, and of each path its
//! deployments.

use super::{
    Selection,
    home::{home, is_checkout},
    near,
};
use crate::{
    base::root::Under as _,
    config_file::{Config, Exemption},
    manifest::{
        ManifestError,
        inventory::{Candidate, Deployment, Inventory, OnBuildError},
    },
    plan::spec::{Document, SpecError, System, SystemError},
    scenario::{
        case::{Parts, Subject},
        problem::Problem,
    },
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    sync::Arc,
};

#[derive(Default)]
pub(crate) struct Subjects {
    pub(crate) all: Vec<Arc<Subject>>,
    /// By a subject's name, the overlays that give the same Redis and do not run.
    pub(crate) same: BTreeMap<String, Vec<Candidate>>,
    /// As in [`Inventory`].
    pub(crate) remarks: Vec<String>,
    pub(crate) without_redis: Vec<String>,
}

/// A system, with remarks on what the user may expect to run with it and does not.
type Chosen = (System, Vec<String>);

/// A path that is not there is the user's mistake.
pub(crate) fn problem_of(error: ManifestError) -> Problem {
    if matches!(error, ManifestError::Missing { .. }) {
        Problem::usage(error)
    } else {
        anyhow::Error::new(error).into()
    }
}

/// Refuses an exemption of a guarantee that the system does not have.
fn check_exemptions(system: &System, config: &Config) -> Result<(), Problem> {
    let ids: Vec<&str> = system
        .documents
        .iter()
        .flat_map(|document| &document.guarantees)
        .map(|guarantee| guarantee.id.as_str())
        .collect();
    let mut own =
        config.systems.exemptions.iter().filter(|exemption| exemption.system == system.name);
    let Some(unknown) = own.find(|exemption| !ids.contains(&exemption.guarantee.as_str())) else {
        return Ok(());
    };
    let remedy = format!("remove the exemption, or name one of {}", ids.join(", "));
    Err(Problem::usage(format!(
        "{}: {} has no guarantee {}; {remedy}",
        unknown.place, system.name, unknown.guarantee
    )))
}

impl Selection {
    /// The selected guarantees that the config file exempts.
    pub(crate) fn exemptions(&self, subjects: &Subjects, config: &Config) -> Vec<Exemption> {
        let is_tested =
            |system: &str| subjects.all.iter().any(|subject| subject.system.name == system);
        let all = config.systems.exemptions.iter();
        all.filter(|exemption| is_tested(&exemption.system) && self.takes(&exemption.guarantee))
            .cloned()
            .collect()
    }

    /// # Errors
    /// A problem with a name, a feature or a folder.
    pub(crate) async fn subjects(
        &self,
        config: &Config,
        spare: &Path,
    ) -> Result<Subjects, Problem> {
        let is_named = |(system, _): &Chosen| {
            config.systems.own.contains_key(&system.name)
                || config.built_ins.find(&system.name).is_some()
        };
        let (named, of_paths): (Vec<Chosen>, Vec<Chosen>) =
            self.systems(config, spare)?.into_iter().partition(is_named);
        let mut subjects = Subjects {
            all: named.into_iter().map(|system| self.subject(system, config)).collect(),
            ..Subjects::default()
        };
        for subject in
            subjects.all.iter().filter(|_| self.on_build_error == OnBuildError::RepairCopy)
        {
            let options = &subject.options;
            let loaded = Candidate::of_paths(subject.paths(), options)
                .load(options)
                .await
                .repaired(self.on_build_error, options)
                .await
                .loaded;
            subject.take(&subject.system.manifests, loaded).await;
            subject.starts.allow_repairs();
        }
        let documents =
            of_paths.first().map(|(system, _)| system.documents.clone()).unwrap_or_default();
        let mut paths = Vec::new();
        for (System { manifests: path, .. }, _) in of_paths {
            match self.system_at(&path, config) {
                Some(system) => {
                    let of_path = Self { is_one_deployment: true, ..system.of_a_path() };
                    of_path
                        .add_deployments(&system.manifests, &documents, config, &mut subjects)
                        .await?;
                }
                None => paths.push(path),
            }
        }
        self.add_deployments(&paths, &documents, config, &mut subjects).await?;
        Ok(subjects)
    }

    async fn add_deployments(
        &self,
        paths: &[PathBuf],
        documents: &[Document],
        config: &Config,
        subjects: &mut Subjects,
    ) -> Result<(), Problem> {
        let options = &self.load_options(config);
        let inventory = if self.is_one_deployment {
            Inventory::of_groups(&[paths.to_vec()], self.on_build_error, options).await
        } else {
            Inventory::load(paths, self.on_build_error, options).await
        };
        let inventory = inventory.map_err(problem_of)?;
        if let ([first, second, ..], Some(_)) = (inventory.deployments.as_slice(), &self.old) {
            return Err(Problem::usage(format!(
                "--from needs exactly one path to upgrade to, such as {} or {}",
                first.name, second.name
            )));
        }
        for Deployment { name, candidate, loaded, same, .. } in inventory.deployments {
            let documents = documents.to_vec();
            let system = System {
                tree: name.clone().into(),
                manifests: candidate.path().to_owned(),
                name: name.clone(),
                documents,
            };
            let subject = self.subject_with(
                (system, Vec::new()),
                config,
                Parts { is_joined: candidate.paths.len() > 1, ..Parts::default() },
            );
            if let Some(old) = &self.old
                && let Ok(Inventory { deployments, .. }) =
                    Inventory::of(std::slice::from_ref(&old.path), options).await
                && let Ok([sole]) = <[Deployment; 1]>::try_from(deployments)
            {
                subject.take(&old.path, sole.loaded).await;
            }
            subject.take(candidate.path(), loaded).await;
            subjects.all.push(subject);
            subjects.same.insert(name, same);
        }
        subjects.remarks.extend(inventory.remarks);
        subjects.without_redis.extend(inventory.without_redis);
        Ok(())
    }

    /// The subject of one system, or of one path as it stands.
    pub(crate) fn subject_of(
        &self,
        name: &str,
        config: &Config,
        spare: &Path,
    ) -> Result<Option<Arc<Subject>>, Problem> {
        Ok(self.only(name).systems(config, spare)?.pop().map(|system| self.subject(system, config)))
    }

    fn subject(&self, chosen: Chosen, config: &Config) -> Arc<Subject> {
        self.subject_with(chosen, config, Parts::default())
    }

    fn subject_with(
        &self,
        (system, remarks): Chosen,
        config: &Config,
        parts: Parts,
    ) -> Arc<Subject> {
        let variants = self.variants(&system.name, config).map(|(name, variant)| {
            let manifests = variant
                .manifests_given()
                .filter(|path| *path != system.tree)
                .unwrap_or(&system.manifests)
                .to_owned();
            let system = System {
                name: system.name.clone(),
                documents: Vec::new(),
                tree: manifests.clone(),
                manifests,
            };
            (
                name.clone(),
                variant.configured(system, config, Parts { is_variant: true, ..Parts::default() }),
            )
        });
        let parts = Parts { variants: variants.collect(), ..parts };
        let subject = self.of_system(&system.name, config).configured(system, config, parts);
        remarks.into_iter().for_each(|remark| subject.remark(remark));
        subject
    }

    fn configured(&self, system: System, config: &Config, parts: Parts) -> Arc<Subject> {
        // Of one path, a built-in system may apply only a part.
        let parts = Parts {
            paths: if self.manifests.len() > 1 { self.manifests.clone() } else { Vec::new() },
            ..parts
        };
        Subject::configured(
            system,
            self.with.clone(),
            self.old.clone(),
            config.clone(),
            self.run_applications(),
            self.load_options(config),
            parts,
        )
    }

    /// The systems with their documents; `spare` holds what comes with the program where the
    /// current folder is no checkout.
    ///
    /// # Errors
    /// A problem with a feature, or a guarantee that no document has.
    fn systems(&self, config: &Config, spare: &Path) -> Result<Vec<Chosen>, Problem> {
        let names = self.names(config)?;
        let home = home(spare, self.trust.root())?;
        let systems: Vec<Chosen> =
            names.iter().map(|name| self.system(name, config, &home)).collect::<Result<_, _>>()?;
        systems.iter().try_for_each(|(system, _)| check_exemptions(system, config))?;
        self.check_guarantees(&names, systems.iter().map(|(system, _)| system))?;
        Ok(systems)
    }

    /// Refuses a selected guarantee that none of these systems has.
    pub(crate) fn check_guarantees<'s>(
        &self,
        names: &[String],
        systems: impl Iterator<Item = &'s System>,
    ) -> Result<(), Problem> {
        let guarantees =
            systems.flat_map(|system| &system.documents).flat_map(|document| &document.guarantees);
        let mut seen = BTreeSet::new();
        let ids: Vec<&str> = guarantees
            .map(|guarantee| guarantee.id.as_str())
            .filter(|id| seen.insert(*id))
            .collect();

        for wanted in &self.guarantees {
            let wanted = wanted.trim_start_matches('@');
            if !ids.iter().any(|id| id.eq_ignore_ascii_case(wanted)) {
                let near = near(wanted, ids.iter().copied());
                let hint = if near.is_empty() {
                    ids.join(", ")
                } else {
                    format!("did you mean {}?", near.join(" or "))
                };
                return Err(Problem::usage(format!(
                    "{} has no guarantee {wanted}; {hint}",
                    names.join(" and ")
                )));
            }
        }
        Ok(())
    }

    fn system(&self, name: &str, config: &Config, home: &Path) -> Result<Chosen, Problem> {
        let root = self.trust.root();
        let is_built_in = config.built_ins.find(name).is_some();
        if let Some(paths) = config.systems.own.get(name) {
            let manifests = self.manifests_given().unwrap_or(&paths.manifests).to_owned();
            let (documents, mut remarks) = Document::read_all_with_remarks(&paths.features, root)
                .map_err(|error| match error {
                lost @ SpecError::LostStep { .. } => Problem::usage(lost),
                other => Problem::from(anyhow::Error::from(other)),
            })?;
            remarks.extend(is_built_in.then(|| {
                format!(
                    "the built-in guarantees of {name} were not tested: the config file has a \
                     system of that name; rename it to test both"
                )
            }));
            return Ok((
                System { name: name.into(), documents, tree: manifests.clone(), manifests },
                remarks,
            ));
        }

        let configured = self.of_system(name, config);
        let mut system =
            System::among(config.built_ins, name, home, configured.manifests_given(), root)
                .map_err(|error| match error {
                    unknown @ SystemError::Unknown { .. } => Problem::usage(unknown),
                    other => Problem::from(anyhow::Error::from(other)),
                })?;
        if let Some(features) = config.systems.features_of_base.get(name) {
            system.documents =
                Document::read_all_with_remarks(features, root).map_err(anyhow::Error::from)?.0;
        }
        Ok((
            system,
            if is_built_in && !is_checkout(root) {
                configured.unused_folders(name, config)
            } else {
                Vec::new()
            },
        ))
    }

    /// Remarks on the user's folders that are named like a built-in system.
    fn unused_folders(&self, name: &str, config: &Config) -> Vec<String> {
        let root = self.trust.root();
        let mut remarks = Vec::new();
        let features = Path::new("features").join(name);
        if features.under(root).is_dir()
            && !config
                .systems
                .own
                .values()
                .any(|system| root.real(&features).starts_with(root.real(&system.features)))
        {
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
