//! The images that a run of a selection needs, found without running it.

use super::{Charts, Selection};
use crate::{
    base::trust::Trust,
    config_file::Config,
    manifest::{ManifestError, ManifestSet, Roles, Workload, inventory::OnBuildError},
    plan::spec::Property,
    scenario::{
        case::{Case, Subject, Variant},
        problem::Problem,
    },
    targets::{image::pull_policy, image_store::Pull},
};
use anyhow::Context as _;
use futures::future::join_all;
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};

/// The images of a run.
#[derive(Default)]
pub(crate) struct NeededImages {
    /// Each with the policy of the first container that has it.
    pub(crate) images: BTreeMap<String, Pull>,
    /// Those of a path's applications, which most runs do not start.
    pub(crate) rarely_needed: BTreeSet<String>,
    /// Why the images of some deployments are unknown.
    pub(crate) unreadable: Vec<Arc<ManifestError>>,
}

impl Selection {
    /// All guarantees of one system or path, on this machine.
    pub(crate) fn of_name(name: &str, trust: Trust) -> Self {
        Self {
            names: vec![name.to_owned()],
            manifests: Vec::new(),
            is_configured: false,
            is_one_deployment: false,
            with: Vec::new(),
            guarantees: Vec::new(),
            values: Vec::new(),
            charts: Charts::default(),
            trust,
            place: Vec::new(),
            is_local: true,
            jobs: None,
            evidence: PathBuf::new(),
            old: None,
            on_build_error: OnBuildError::default(),
            applications: None,
        }
    }

    /// The images of the manifests and their variants, and those that steps start beside them.
    pub(crate) async fn images(&self, config: &Config) -> Result<NeededImages, Problem> {
        let spare = tempfile::tempdir().context("no temporary folder can be created")?;
        let subjects = Box::pin(self.subjects(config, spare.path())).await?;

        let mut needed = NeededImages::default();
        for subject in &subjects.all {
            let cases =
                Case::of(std::slice::from_ref(subject), 1, |guarantee, _| self.takes(guarantee));
            if cases.iter().any(|case| case.scenario.steps.have(Property::StartsBackend)) {
                let backends = config.built_ins.systems().flat_map(|system| system.backend_images);
                needed
                    .images
                    .extend(backends.map(|image| ((*image).to_owned(), Pull::IfNotPresent)));
            }
            match Box::pin(sets_of(subject)).await {
                Ok(sets) => needed.add(&cases, &sets).await,
                Err(error) => needed.unreadable.push(error),
            }
        }
        needed.rarely_needed.retain(|image| !needed.images.contains_key(image));
        Ok(needed)
    }
}

impl NeededImages {
    async fn add(&mut self, cases: &[Case], sets: &[Arc<ManifestSet>]) {
        // Cases that are alike in this deploy the same objects.
        let kind = |case: &Case| {
            (
                case.is_generic(),
                case.tests_one_redis(),
                case.tagged_event().is_some(),
                case.runs_applications(),
            )
        };
        let kinds: BTreeMap<_, &Case> = cases.iter().map(|case| (kind(case), case)).collect();

        for case in kinds.into_values() {
            let is_rare =
                case.is_generic() && case.tagged_event().is_none() && !case.runs_applications();
            for set in sets {
                let objects = case.deployed(set).await;
                let roles = Roles::of(set);
                for container in objects
                    .iter()
                    .filter_map(Workload::of)
                    .flat_map(|workload| workload.containers())
                {
                    let Some(image) = container.json["image"].as_str() else { continue };
                    let workload = container.workload.object.key();
                    let is_server = roles.servers().any(|server| {
                        server.id.workload == workload && server.id.name == container.name()
                    });
                    if is_rare && !is_server {
                        self.rarely_needed.insert(image.to_owned());
                    } else {
                        self.images
                            .entry(image.to_owned())
                            .or_insert_with(|| pull_policy(container.json));
                    }
                }
            }
        }
    }
}

/// The manifests, those before an upgrade, and the variants. A run reports a variant that cannot be
/// read only if it needs it.
async fn sets_of(subject: &Subject) -> Result<Vec<Arc<ManifestSet>>, Arc<ManifestError>> {
    let mut sets = vec![subject.manifests().await?];
    sets.extend(subject.old().await.transpose()?);

    let names = subject.variant_names();
    for variant in join_all(names.iter().map(|name| subject.variant(name))).await {
        if let Variant::Overlay(_, Ok(set)) = variant {
            sets.push(set);
        }
    }
    Ok(sets)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_guarantee_without_an_event_needs_the_image_of_redis() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("compose.yaml");
        std::fs::write(&file, "services:\n  redis:\n    image: redis:7\n").expect("written");
        let config = Config::default()
            .with_built_ins(crate::systems::BUILT_INS)
            .expect("no system lacks its features");

        let all = Selection::of_name(file.to_str().expect("a path in UTF-8"), Trust::inherited());
        let needed = Selection { guarantees: vec!["GEN-16".into()], ..all }
            .images(&config)
            .await
            .expect("the manifests are read");
        assert_eq!(Vec::from_iter(needed.images.keys()), ["redis:7"]);
    }
}
