//! Renders the manifests of a system in each of its forms, so that `gate` can run the events
//! (disruptions such as a deleted pod) on them.
//!
//! A form is the system with its own values, or with the values of one of the variants that the
//! config file declares for it.
//!
//! A set holds one form in both versions. A selection holds the paths and flags with which the
//! manifests are read.

use super::{
    gaps::CoverageGap,
    set::ComparedSet,
    side::{ComparedSide, RenderedDeployment},
    state::DeploymentState,
    systems::{SystemNames, label},
    version::Side,
};
use redis_conformance_manifest::inventory::{DeploymentCandidate, OnBuildError};
use redis_conformance_scenario::{problem::CommandError, selection::Selection};
use std::{collections::BTreeSet, path::PathBuf, sync::Arc};

/// A system, or one of its variants.
struct SystemForm<'f> {
    /// The name of the system in each version.
    names: &'f SystemNames,
    /// `None` for the system with its own values.
    variant: Option<VariantNames<'f>>,
}

/// The name of a variant in each version. The two differ if the change renames it.
#[derive(Clone, Copy)]
struct VariantNames<'n> {
    before: &'n str,
    after: &'n str,
}

/// Returns one set for each form of a system that either version declares. `sources` are the files
/// that the system is made from.
///
/// # Errors
/// The change makes a form unreadable.
pub(super) async fn sets_for_system(
    sides: &[ComparedSide<'_>; 2],
    system_names: &SystemNames,
    sources: &BTreeSet<PathBuf>,
) -> Result<Vec<ComparedSet>, CommandError> {
    let mut forms = vec![SystemForm { names: system_names, variant: None }];
    for variant in paired_variants(sides, system_names) {
        forms.push(SystemForm { names: system_names, variant: Some(variant) });
    }

    let mut sets = Vec::new();
    for form in forms {
        if let Some(set) = form.render_both_versions(sides).await? {
            sets.push(ComparedSet { sources: sources.clone(), ..set });
        }
    }
    Ok(sets)
}

/// Pairs the variants of both versions by name. If one variant is removed with its files and one is
/// added, that counts as a rename.
fn paired_variants<'s>(
    sides: &'s [ComparedSide<'_>; 2],
    names: &SystemNames,
) -> Vec<VariantNames<'s>> {
    let old = declared_variants(&sides[Side::Base], names);
    let new = declared_variants(&sides[Side::Change], names);
    let removed: Vec<&str> = old.difference(&new).copied().collect();
    let added: Vec<&str> = new.difference(&old).copied().collect();

    if let [before] = removed[..]
        && let [after] = added[..]
    {
        let renamed = VariantNames { before, after };
        let form = SystemForm { names, variant: Some(renamed) };
        // The change can borrow the base's declaration only while it still has the files for it.
        let old_files_are_gone =
            form.borrowed_selection(&sides[Side::Change], &sides[Side::Base]).is_none();
        if old_files_are_gone {
            let kept = old.intersection(&new).copied().map(VariantNames::unchanged);
            return kept.chain([renamed]).collect();
        }
    }
    old.union(&new).copied().map(VariantNames::unchanged).collect()
}

fn declared_variants<'s>(side: &'s ComparedSide<'_>, names: &SystemNames) -> BTreeSet<&'s str> {
    let Some(system) = &names[side.version.side] else { return BTreeSet::new() };
    let Some(variants) = side.config.systems.variants.get(system) else { return BTreeSet::new() };
    variants.keys().map(String::as_str).collect()
}

/// Returns each values file that is the only source of values for a form, relative to the top of
/// the repository. The events of that form already test such a file, so it needs no test of its
/// own.
pub(super) fn sole_values_files(side: &ComparedSide<'_>, systems: &[SystemNames]) -> Vec<PathBuf> {
    let selection = side.version.selection(side.request);
    let mut files = Vec::new();
    for names in systems {
        let Some(system) = &names[side.version.side] else { continue };
        for form in selection.with_variants(system, &side.config) {
            if let [file] = form.values.as_slice()
                && form.charts.set.is_empty()
            {
                files.extend(side.version.path_in_repository(file));
            }
        }
    }
    files
}

impl<'n> VariantNames<'n> {
    fn unchanged(name: &'n str) -> Self {
        Self { before: name, after: name }
    }

    fn in_version(self, side: &ComparedSide<'_>) -> &'n str {
        if side.version.side == Side::Base { self.before } else { self.after }
    }
}

impl SystemForm<'_> {
    /// Renders this form in the base and in the change. Returns `None` if the change has dropped
    /// the form, or if the form has an error that is reported with the guarantees of the system.
    ///
    /// If the config file of one version does not declare the form, that version is rendered with
    /// the other version's declaration, because a declaration neither adds nor removes a Redis.
    async fn render_both_versions(
        &self,
        sides: &[ComparedSide<'_>; 2],
    ) -> Result<Option<ComparedSet>, CommandError> {
        let mut set = ComparedSet { name: self.set_name(), ..ComparedSet::default() };
        for side in sides {
            let is_base = side.version.side == Side::Base;
            let other = &sides[side.version.side.other()];

            let declared = self.own_selection(side);
            let is_declared = declared.is_some();
            let Some(selection) = declared.or_else(|| self.borrowed_selection(side, other)) else {
                continue;
            };

            match self.render_state(side, &selection).await {
                Ok(state) => {
                    let state = state.map(|state| {
                        state.into_system_manifests(&set.name, selection.for_path_events())
                    });
                    set.states[side.version.side] = state;
                }
                // The form was unreadable before the change. That is recorded as a gap: a part that
                // could not be tested.
                Err(problem) if is_base => {
                    let shows_redis = true;
                    let gap = CoverageGap::for_unreadable(side, &set.name, &problem, shows_redis);
                    set.gaps[Side::Base].push(gap);
                }
                // The change breaks a form that worked in the base.
                Err(problem) if is_declared && set.states[Side::Base].is_some() => {
                    return Err(side.version.portable_error(&problem));
                }
                // The change does not declare the form, or the base has no Redis in it to compare
                // with. The error is left to the run of the system's guarantees.
                Err(_) => return Ok(None),
            }
        }

        let change = &sides[Side::Change];
        let is_dropped = set.states[Side::Change].is_none() && self.own_selection(change).is_none();
        if is_dropped { Ok(None) } else { Ok(Some(set)) }
    }

    /// Returns `SYSTEM` or `SYSTEM/VARIANT`.
    fn set_name(&self) -> String {
        let system = label(self.names);
        match self.variant {
            Some(variant) => format!("{system}/{}", variant.after),
            None => system,
        }
    }

    /// Returns the selection with which `side` renders the form as its own config file declares it.
    /// Returns `None` if that file does not declare the form.
    fn own_selection(&self, side: &ComparedSide<'_>) -> Option<Selection> {
        self.selection_as_declared_by(side, side)
    }

    /// Returns the selection with which `side` renders the form that the `other` version declares.
    /// Returns `None` if `other` does not declare the form, or if `side` lacks its files.
    fn borrowed_selection(
        &self,
        side: &ComparedSide<'_>,
        other: &ComparedSide<'_>,
    ) -> Option<Selection> {
        let selection = self.selection_as_declared_by(side, other)?;
        if !has_declared_files(side, &selection) {
            return None;
        }
        // Each path or URL that the base uses is normally recorded as trusted. Here the base may be
        // rendered with values of the change, which is not trusted, so nothing more is recorded.
        Some(Selection { trust: selection.trust.frozen(), ..selection })
    }

    /// Returns the selection with which `side` renders the form that `declaring` has in its config
    /// file, or `None` if that file does not have the form.
    fn selection_as_declared_by(
        &self,
        side: &ComparedSide<'_>,
        declaring: &ComparedSide<'_>,
    ) -> Option<Selection> {
        let system = self.names[declaring.version.side].as_ref()?;
        let config = &declaring.config;
        let command_line = side.version.selection(side.request);

        let Some(variant) = self.variant else {
            return Some(
                command_line.for_system(system, config).narrowed_to_applied_part(system, config),
            );
        };
        let wanted = variant.in_version(declaring);
        let (_, selection) =
            command_line.variants(system, config).find(|(name, _)| name.as_str() == wanted)?;
        Some(selection.narrowed_to_applied_part(system, config))
    }

    /// Renders the form in one version, and reduces it to the parts that matter for Redis. Returns
    /// `None` if it has no Redis that can run.
    async fn render_state(
        &self,
        side: &ComparedSide<'_>,
        selection: &Selection,
    ) -> Result<Option<DeploymentState>, CommandError> {
        let candidate =
            DeploymentCandidate::from_paths(&selection.manifests, &side.listing_options);
        let rendered = match self.already_rendered(side).await {
            Some(rendered) => rendered,
            None => render(side, selection, &candidate).await?,
        };
        Ok(DeploymentState::from_rendered(side, &rendered, Some(&candidate)).await)
    }

    /// Returns the manifests of the form, if they were rendered together with the system.
    async fn already_rendered(&self, side: &ComparedSide<'_>) -> Option<RenderedDeployment> {
        let name = self.names[side.version.side].as_ref()?;
        let system = side.rendered.get(name)?.as_ref().ok()?;
        let Some(variant) = self.variant else { return Some(system.clone()) };

        let subject = Arc::clone(system.subject.parts.variants.get(variant.in_version(side))?);
        let set = subject.manifests().await.ok()?;
        Some(RenderedDeployment { manifests: set, subject })
    }
}

/// Renders a form, unless the config file names a path that this version may not read.
async fn render(
    side: &ComparedSide<'_>,
    selection: &Selection,
    candidate: &DeploymentCandidate,
) -> Result<RenderedDeployment, CommandError> {
    for path in declared_files(side, selection) {
        if !selection.trust.admits_path(path) {
            return Err(anyhow::anyhow!(selection.trust.refuse_path(path)).into());
        }
    }

    let options = selection.load_options(&side.config);
    let as_written = candidate.load(&options).await;
    let loaded = Box::pin(as_written.reload_from_repaired_copy(OnBuildError::RepairCopy, &options))
        .await
        .loaded;
    let name = side.version.path_argument(&candidate.path().to_string_lossy());
    side.render_one(&selection.for_path_events(), &name, Some(loaded)).await
}

/// Returns the paths of a selection that come from the config file, and not from the command line.
fn declared_files<'s>(side: &ComparedSide<'_>, selection: &'s Selection) -> Vec<&'s PathBuf> {
    let command_line = side.version.selection(side.request);
    let command_line_files: Vec<&PathBuf> =
        command_line.manifests.iter().chain(command_line.shared_files()).collect();
    let files = selection.manifests.iter().chain(selection.shared_files());
    files.filter(|path| !command_line_files.contains(path)).collect()
}

fn has_declared_files(side: &ComparedSide<'_>, selection: &Selection) -> bool {
    declared_files(side, selection).into_iter().all(|path| {
        side.version.path_in_repository(path).is_some()
            && side.version.working_folder.join(path).exists()
    })
}
