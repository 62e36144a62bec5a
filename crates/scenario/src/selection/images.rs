//! Finds the container images that a run of a [`Selection`] needs, without running it.
//!
//! An application is a workload beside Redis, such as one of its clients.

use super::{ChartSettings, Selection};
use crate::{
    case::{Case, Subject, Variant},
    problem::CommandError,
};
use anyhow::Context as _;
use futures::future::join_all;
use redis_conformance_base::trust::Trust;
use redis_conformance_images::pull_policy;
use redis_conformance_manifest::{
    ManifestError, ManifestSet, Object, Roles, Workload, inventory::OnBuildError,
};
use redis_conformance_plan::{config_file::Config, spec::Property};
use redis_conformance_registry::Pull;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};

/// The images that a run needs.
#[derive(Default)]
pub struct NeededImages {
    /// Each image with the pull policy of the first container that uses it.
    pub images: BTreeMap<String, Pull>,
    /// The images of applications in manifests that the user names by path. Most runs do not start
    /// these applications.
    pub rarely_needed: BTreeSet<String>,
    /// The errors of the deployments that could not be read, so that their images are unknown.
    pub unreadable: Vec<Arc<ManifestError>>,
}

impl Selection {
    /// Returns a selection of all guarantees of one system or path, on the local target.
    pub fn for_name(name: &str, trust: Trust) -> Self {
        Self {
            names: vec![name.to_owned()],
            manifests: Vec::new(),
            names_come_from_config: false,
            is_one_deployment: false,
            rendered_input: None,
            with: Vec::new(),
            guarantees: Vec::new(),
            values: Vec::new(),
            charts: ChartSettings::default(),
            trust,
            target_arguments: Vec::new(),
            is_local: true,
            reaches_network: false,
            jobs: None,
            evidence: PathBuf::new(),
            old_manifests: None,
            on_build_error: OnBuildError::default(),
            repairs_start: false,
            applications: None,
        }
    }

    /// Returns the images of the manifests and their variants, and the images that steps start
    /// beside them.
    pub async fn images(&self, config: &Config) -> Result<NeededImages, CommandError> {
        let scratch_dir = tempfile::tempdir().context("no temporary folder can be created")?;
        let subjects = Box::pin(self.subjects(config, scratch_dir.path())).await?;

        let mut needed = NeededImages::default();
        for subject in &subjects.all {
            let repeat_count = 1;
            let cases = Case::of(std::slice::from_ref(subject), repeat_count, |guarantee, _| {
                self.includes_guarantee(guarantee)
            });

            if cases.iter().any(|case| case.scenario.steps.any_has(Property::StartsBackend)) {
                for image in config.built_ins.systems().flat_map(|system| system.backend_images) {
                    needed.images.insert((*image).to_owned(), Pull::IfNotPresent);
                }
            }

            match Box::pin(manifest_sets(subject)).await {
                Ok(sets) => needed.add_cases(&cases, &sets).await,
                Err(error) => needed.unreadable.push(error),
            }
        }

        needed.rarely_needed.retain(|image| !needed.images.contains_key(image));
        Ok(needed)
    }
}

/// The properties of a case that decide which objects it deploys.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct CaseTraits {
    is_generic: bool,
    tests_one_redis: bool,
    has_event: bool,
    runs_applications: bool,
}

impl CaseTraits {
    fn for_case(case: &Case) -> Self {
        Self {
            is_generic: case.is_generic(),
            tests_one_redis: case.tests_one_redis(),
            has_event: case.tagged_event().is_some(),
            runs_applications: case.runs_applications(),
        }
    }
}

impl NeededImages {
    /// Adds the images that these cases deploy from each of the sets.
    async fn add_cases(&mut self, cases: &[Case], sets: &[Arc<ManifestSet>]) {
        // Cases with the same traits deploy the same objects, so one of each is enough.
        let representatives: BTreeMap<CaseTraits, &Case> =
            cases.iter().map(|case| (CaseTraits::for_case(case), case)).collect();

        for (traits, case) in representatives {
            let rarely_starts_applications =
                traits.is_generic && !traits.has_event && !traits.runs_applications;
            for set in sets {
                let objects = case.deployed_objects(set).await;
                self.add_objects(&objects, &Roles::of(set), rarely_starts_applications);
            }
        }
    }

    fn add_objects(&mut self, objects: &[Object], roles: &Roles, rarely_starts_applications: bool) {
        let workloads = objects.iter().filter_map(Workload::of);
        for container in workloads.flat_map(|workload| workload.containers()) {
            let Some(image) = container.json["image"].as_str() else { continue };
            let workload = container.workload.object.key();
            let is_server = roles
                .servers()
                .any(|server| server.id.workload == workload && server.id.name == container.name());

            if rarely_starts_applications && !is_server {
                self.rarely_needed.insert(image.to_owned());
            } else {
                self.images.entry(image.to_owned()).or_insert_with(|| pull_policy(container.json));
            }
        }
    }
}

/// Returns the subject's manifests, its manifests before an upgrade, and its variants. A variant
/// that cannot be read is skipped, because a run reports that only if it needs the variant.
async fn manifest_sets(subject: &Subject) -> Result<Vec<Arc<ManifestSet>>, Arc<ManifestError>> {
    let mut sets = vec![subject.manifests().await?];
    if let Some(old) = subject.old_manifests().await {
        sets.push(old?);
    }

    let names = subject.variant_names();
    for variant in join_all(names.iter().map(|name| subject.variant(name))).await {
        if let Variant::Overlay(_, Ok(set)) = variant {
            sets.push(set);
        }
    }
    Ok(sets)
}
