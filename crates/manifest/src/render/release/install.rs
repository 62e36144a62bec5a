//! Renders the releases of a manifest set, and remembers which objects each one gave and which
//! releases could not be rendered.
//!
//! A release that cannot be rendered does not stop the run. It is reported as untested if it may
//! have a Redis. Otherwise it is left out with a remark.

use super::{
    AppliedFolder, ChartOptions, Installs, OwnedObjects, Release, ReleaseDeclaration,
    ReleaseSummary,
    render::PreparedRelease,
    values::{SetValue, ValueSearches},
    variables::UnresolvedVariables,
};
use crate::{
    LoadOptions, ManifestError, ManifestSet, Object, Place, RemarkKind, Roles, Untested,
    redis::redis_content::has_redis_below, render::ignore,
};
use futures::{StreamExt as _, stream};
use redis_conformance_base::{redact::Redactor, root::Under as _};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};
use tokio::sync::Mutex;

/// How many releases are pulled and rendered at the same time.
const MAX_CONCURRENT_RELEASES: usize = 8;

/// Why the objects of a release are not added to the set.
pub(crate) struct ReleaseFailure {
    reason: String,
    cause: FailureCause,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FailureCause {
    /// Its Redis has the same name as that of another release, and would replace it.
    Clash,
    /// kustomize or kubectl refuses its manifests.
    Refused,
    /// It cannot be read, pulled or rendered here.
    NotRendered,
}

impl From<String> for ReleaseFailure {
    fn from(reason: String) -> Self {
        Self { reason, cause: FailureCause::NotRendered }
    }
}

impl From<ManifestError> for ReleaseFailure {
    fn from(error: ManifestError) -> Self {
        let cause =
            if error.is_a_finding() { FailureCause::Refused } else { FailureCause::NotRendered };
        Self { reason: error.to_string(), cause }
    }
}

/// The results of rendering the releases of one manifest set.
#[derive(Debug, Default)]
pub struct Releases {
    /// The build errors of the set, if it was loaded from a repaired copy.
    pub repaired: Vec<crate::BuildRepair>,
    /// Whether a kustomization built a part of the set.
    pub is_kustomized: bool,
    pub(super) installed: Vec<InstalledRelease>,
    /// The releases and objects that may have a Redis and cannot be tested.
    pub untested: Vec<Untested>,
    /// Whether a release is untested because its Redis would replace that of another release.
    pub has_clash: bool,
    /// The releases that cannot be rendered and mention no Redis.
    pub left_out: Vec<Untested>,
    /// All declared releases, including those that are not selected.
    pub declared: BTreeSet<ReleaseSummary>,
    /// The objects that each declared release applies.
    pub owned: Vec<OwnedObjects>,
    /// The values and files that got a stand-in, each with the location that needs it. A key reads
    /// `the value auth.user of the chart shop`. It has no path, so it stays the same when folders
    /// move.
    pub stand_ins: BTreeMap<String, Place>,
    /// The charts and values files in the checkout that declared releases use.
    pub used_paths: BTreeSet<PathBuf>,
    /// The kustomizations, charts and files that were read while building the folders that Flux or
    /// Argo CD applies.
    pub(crate) followed_paths: BTreeSet<PathBuf>,
    /// Other files that a declaration depends on, such as one with the ConfigMap of its values.
    pub(crate) referred_paths: BTreeSet<PathBuf>,
    /// The folders that could not be read, each with the kind and name of its release.
    pub(crate) unread_folders: Vec<(AppliedFolder, String)>,
    /// The declared folders that were not read because they name no Redis.
    pub(crate) skipped_folders: Vec<AppliedFolder>,
    /// The Flux variables that could not be substituted.
    pub(crate) unresolved: UnresolvedVariables,
    /// The Secrets whose values Flux substitutes.
    secrets: Vec<serde_json::Value>,
}

/// What a release was rendered from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenderedChart {
    pub name: String,
    pub version: Option<String>,
    /// The files with the user's values. Later ones override earlier ones.
    pub values_files: Vec<PathBuf>,
    /// The keys of `--set`. Their values may be secrets.
    pub set_keys: Vec<String>,
}

/// A release that Helm has rendered.
#[derive(Debug)]
pub(super) struct InstalledRelease {
    pub(super) prepared: PreparedRelease,
    pub(super) objects: Vec<Object>,
    /// The line that declares the release. `None` for a chart that no file declares.
    pub(super) place: Option<Place>,
    /// The state of the searches for values that would fix a finding in this release.
    pub(super) searches: Mutex<ValueSearches>,
}

impl InstalledRelease {
    /// Loads the chart and the values of a release, and renders its objects.
    async fn render(
        release: &Release,
        place: Option<Place>,
        options: &LoadOptions,
    ) -> Result<(Self, ManifestSet), String> {
        let mut prepared = PreparedRelease::load(release, options).await?;
        let set = prepared.render_installation().await?;

        // The chart gave no Redis, but a missing file such as `secrets.yaml` may have set
        // `redis.enabled: true`. So the result does not show that there is none.
        if let Some(file) = prepared.ignored_files.first()
            && prepared.may_run_redis()
            && !has_server(&set)
        {
            return Err(format!(
                "{} is missing and git ignores it, and it may turn Redis on; create that file \
                 first",
                file.display()
            ));
        }

        options.charts.secrets.record_secrets(&prepared.set_values, &set.objects);
        let objects = set.objects.clone();
        Ok((Self { prepared, objects, place, searches: Mutex::default() }, set))
    }

    /// Returns why the release counts as untested although it was rendered with stand-ins. `None`
    /// if it needs none, or if the missing values may well be supplied when it is deployed.
    fn reason_to_stay_untested(&self, release: &Release) -> Option<String> {
        let required_keys = self.prepared.stand_ins.keys();
        if required_keys.is_empty() {
            return None;
        }

        // If a file declares the release and all its values were read, the real deployment lacks
        // the required value too.
        let is_declared = self.place.is_some();
        let has_all_values =
            is_declared && !release.lacks_values_source && self.prepared.ignored_files.is_empty();
        let remedy = if has_all_values {
            "add it to the values of the release"
        } else if self.prepared.has_no_values() {
            // A chart without any values shows little of how it is deployed.
            "give the values that you deploy with --values"
        } else {
            return None;
        };

        Some(format!(
            "Helm refuses the chart {} without {}, so it was only judged with a stand-in; {remedy}",
            self.prepared.chart.name(),
            required_keys.join(", ")
        ))
    }

    /// Returns the keys of all values that got a stand-in.
    fn stand_in_keys(&self, release: &Release) -> Vec<String> {
        // A password that a Flux release takes from an unreadable Secret is made up earlier, as a
        // `--set` value. It is the only kind of `--set` value of a release without a location.
        let passwords = release.set.iter().filter(|set| set.place.is_none());
        let password_keys =
            passwords.map(SetValue::key_and_value).map(|(key, _value)| key.to_owned());
        password_keys.chain(self.prepared.stand_ins.keys()).collect()
    }

    /// Returns the objects, each with a location in the checkout. The templates of a pulled chart
    /// are not there, so its objects get the line that declares the release.
    fn objects_located_in_checkout(&self) -> Vec<Object> {
        let root = self.prepared.trust.root();
        let mut objects = Vec::new();
        for object in &self.objects {
            objects.push(match &self.place {
                Some(place) if !object.place.file.under(root).is_file() => {
                    Object::made(object.json.clone(), place.clone())
                }
                _ => object.clone(),
            });
        }
        objects
    }

    /// Returns each document of the user's values and each `--set` as text. The flag is true for a
    /// `--set-string`.
    fn value_texts(&self) -> Vec<(String, bool)> {
        let documents = self.prepared.values.iter().map(|object| (object.json.to_string(), false));
        let set_values = self
            .prepared
            .set_values
            .iter()
            .map(|set_value| (set_value.text.clone(), set_value.is_string));
        documents.chain(set_values).collect()
    }

    /// Returns the lines of the user's values and of the declaration.
    fn value_places(&self) -> Vec<&Place> {
        let mut places: Vec<&Place> = Vec::new();
        for document in &self.prepared.values {
            places.extend(document.places.values());
            places.push(&document.place);
        }
        places.extend(
            self.prepared.set_values.iter().filter_map(|set_value| set_value.place.as_ref()),
        );
        places.extend(self.place.as_ref());
        places
    }
}

impl ReleaseDeclaration {
    /// Whether the command line selects this release. `is_within_selected` means that it is nested
    /// in a release that `--release` names.
    pub(crate) fn is_selected(&self, is_within_selected: bool, options: &ChartOptions) -> bool {
        // `only` is the list of `--release`, and `rendered` is that of `gate`. An empty list allows
        // all.
        let is_allowed_by = |names: &[String]| names.is_empty() || names.contains(&self.name);
        (is_within_selected || is_allowed_by(&options.only)) && is_allowed_by(&options.rendered)
    }
}

impl Releases {
    /// Returns the files of the folders that are applied but were not read.
    pub fn skipped_files(&self) -> impl Iterator<Item = PathBuf> {
        self.skipped_folders.iter().flat_map(AppliedFolder::files)
    }

    /// Returns the Flux variables that have neither a value nor a default, each with the line that
    /// uses it.
    pub fn unset_variables(&self) -> impl Iterator<Item = (&str, &Place)> {
        self.unresolved.unset.iter().map(|(name, place)| (name.as_str(), place))
    }

    /// Stores a rendered release, and reports each of its stand-ins once.
    ///
    /// Returns the reason if the release must count as untested, even though its Redis is judged.
    fn store_rendered(
        &mut self,
        installed: InstalledRelease,
        release: &Release,
        set: &mut ManifestSet,
    ) -> Option<String> {
        let prepared = &installed.prepared;
        let chart = prepared.chart.name();
        let place = installed.place.clone().unwrap_or_else(|| prepared.chart.place());
        let untested_reason = installed.reason_to_stay_untested(release);
        let mut remarks = Vec::new();

        let keys = installed.stand_in_keys(release);
        for key in &keys {
            self.stand_ins.insert(format!("the value {key} of the chart {chart}"), place.clone());
        }
        if !keys.is_empty() && untested_reason.is_none() {
            remarks.push((
                RemarkKind::Deviation,
                format!(
                    "the chart {chart} got a stand-in for {}, which no file sets",
                    keys.join(", ")
                ),
            ));
        }

        let switched_off = prepared.chart.unpulled_dependencies().join(", ");
        if !switched_off.is_empty() {
            remarks.push((
                RemarkKind::Deviation,
                format!(
                    "an empty chart is the stand-in for each dependency that is switched off: \
                 {switched_off}"
                ),
            ));
        }

        for file in &prepared.ignored_files {
            remarks.push((
                RemarkKind::IgnoredSecrets,
                format!("{} {}", file.display(), ignore::IGNORED_SECRETS_REMARK),
            ));
            // The result depends on the `.gitignore` that excuses the missing file.
            self.referred_paths.extend(ignore::gitignores(file, prepared.trust.root()));
            let name = file.file_name().unwrap_or_default().display();
            self.stand_ins.insert(format!("the file {name} of the chart {chart}"), place.clone());
        }

        if !remarks.is_empty() && has_server(set) {
            for (kind, text) in remarks {
                set.add_remark((kind, place.clone(), text));
            }
        }
        self.installed.push(installed);
        untested_reason
    }

    /// Renders a chart that no file declares.
    pub(crate) async fn install_undeclared(
        &mut self,
        release: &Release,
        options: &LoadOptions,
    ) -> Result<ManifestSet, String> {
        let (installed, mut set) = InstalledRelease::render(release, None, options).await?;
        let subject = format!("chart {}", installed.prepared.chart.name());

        let untested_reason = self.store_rendered(installed, release, &mut set);
        if let Some(reason) = untested_reason
            && has_server(&set)
        {
            self.untested.push(Untested {
                needs_operator: false,
                subject,
                place: release.place(options.root()),
                fingerprint: reason.clone(),
                reason,
            });
        }
        Ok(set)
    }

    pub(crate) fn append(&mut self, mut other: Self) {
        self.installed.append(&mut other.installed);
        self.untested.append(&mut other.untested);
        self.has_clash |= other.has_clash;
        self.left_out.append(&mut other.left_out);
        self.declared.append(&mut other.declared);
        self.owned.append(&mut other.owned);
        self.stand_ins.append(&mut other.stand_ins);
        self.used_paths.append(&mut other.used_paths);
        self.followed_paths.append(&mut other.followed_paths);
        self.unread_folders.append(&mut other.unread_folders);
        self.referred_paths.append(&mut other.referred_paths);
        self.skipped_folders.append(&mut other.skipped_folders);
        self.unresolved.append(&mut other.unresolved);
        self.secrets.append(&mut other.secrets);
    }

    /// Substitutes the Flux variables of a folder in its objects.
    pub(crate) fn substitute(
        &mut self,
        folder: &AppliedFolder,
        objects: &mut [Object],
    ) -> Result<(), ManifestError> {
        self.secrets.extend_from_slice(&folder.variables.secrets);
        for object in objects {
            let result = folder.variables.substitute(object, &mut self.unresolved);
            result.map_err(|refused| refused.at(object.place.clone()))?;
        }
        Ok(())
    }

    /// Returns how many charts were rendered.
    pub(crate) fn chart_count(&self) -> usize {
        self.installed.len()
    }

    /// Returns the objects of each chart that has a wanted object, skipping the first
    /// `known_count` charts.
    ///
    /// The objects of a pulled chart are located at its declaration, because the paths in them are
    /// resolved from there.
    pub(crate) fn rendered_after(
        &self,
        known_count: usize,
        is_wanted: fn(&Object) -> bool,
    ) -> Vec<Vec<Object>> {
        self.installed[known_count..]
            .iter()
            .filter(|installed| installed.objects.iter().any(is_wanted))
            .map(InstalledRelease::objects_located_in_checkout)
            .collect()
    }

    /// Registers the passwords among the values with a redactor, and the values of ignored files.
    pub fn register_secrets(&self, redactor: &Redactor) {
        redactor.objects(&self.secrets);
        for InstalledRelease { prepared, objects, .. } in &self.installed {
            redactor.objects(&prepared.all_values());
            prepared.register_private_values(redactor, objects);
            for set_value in &prepared.set_values {
                set_value.register_secrets(redactor);
            }
        }
    }

    pub fn charts(&self) -> impl Iterator<Item = RenderedChart> {
        self.installed.iter().map(|InstalledRelease { prepared, .. }| {
            let files = prepared.values.iter().map(|document| document.place.file.to_path_buf());
            let mut values_files: Vec<PathBuf> = files.collect();
            values_files.dedup();
            let keys = prepared.set_values.iter().map(|value| value.key_and_value().0.to_owned());
            RenderedChart {
                name: prepared.chart.name().to_owned(),
                version: prepared.chart.version(),
                values_files,
                set_keys: keys.collect(),
            }
        })
    }

    /// Returns the user's values of each chart as texts. The flag is true for a `--set-string`.
    pub fn value_texts(&self) -> Vec<Vec<(String, bool)>> {
        self.installed.iter().map(InstalledRelease::value_texts).collect()
    }

    /// Returns the lines of the user's values and of the declarations. Findings point to these.
    pub fn places_of_values(&self) -> impl Iterator<Item = &Place> {
        self.installed.iter().flat_map(InstalledRelease::value_places)
    }

    /// Returns the locations at which values files have a second YAML document.
    pub fn second_documents(&self) -> impl Iterator<Item = &Place> {
        self.installed.iter().flat_map(|installed| &installed.prepared.second_documents)
    }

    /// Renders the declared charts and adds their objects to `combined_set`. `sibling_objects` are
    /// the other objects of the manifest set that has the declarations.
    pub(crate) async fn install_declared(
        &mut self,
        declarations: &[&ReleaseDeclaration],
        sibling_objects: &[Object],
        combined_set: &mut ManifestSet,
        options: &LoadOptions,
    ) {
        let results: Vec<_> = stream::iter(0..declarations.len())
            .map(|index: usize| render_declared(declarations[index], options))
            .buffered(MAX_CONCURRENT_RELEASES)
            .collect()
            .await;

        for (declaration, result) in declarations.iter().zip(results) {
            let Some(result) = result else { continue };
            let result = result.map_err(ReleaseFailure::from).and_then(|(installed, set)| {
                Ok((installed, Self::refuse_clash(set, combined_set)?))
            });

            match result {
                Ok((installed, set)) => {
                    self.add_declared(declaration, installed, set, sibling_objects, combined_set);
                }
                // For example, an operator's chart cannot be pulled. Its name mentions Redis, but
                // it runs none, so it is not reported as untested.
                Err(ReleaseFailure { reason, cause: FailureCause::NotRendered })
                    if runs_no_redis(declaration, options) =>
                {
                    self.leave_out_without_redis(
                        declaration,
                        sibling_objects,
                        &reason,
                        combined_set,
                    );
                }
                Err(failure) => {
                    self.leave_out(declaration, sibling_objects, &failure, combined_set);
                }
            }
        }
    }

    /// Stores a declared chart that was rendered, and adds its objects to `combined_set`.
    fn add_declared(
        &mut self,
        declaration: &ReleaseDeclaration,
        installed: InstalledRelease,
        mut set: ManifestSet,
        sibling_objects: &[Object],
        combined_set: &mut ManifestSet,
    ) {
        let Ok(Installs::Chart(release)) = &declaration.installs else { return };
        let untested_reason = self.store_rendered(installed, release, &mut set);
        if let Some(reason) = untested_reason {
            if has_server(&set) {
                self.untested.push(untested_release(declaration, sibling_objects, &reason));
            } else {
                self.leave_out_without_redis(declaration, sibling_objects, &reason, combined_set);
            }
        }

        self.owned.extend(declaration.owned_objects(&set.objects, &[]));
        combined_set.append(set);
    }

    /// Records a release whose folder cannot be read or built.
    pub(crate) fn leave_out_folder(
        &mut self,
        declaration: &ReleaseDeclaration,
        folder: &AppliedFolder,
        sibling_objects: &[Object],
        mut failure: ReleaseFailure,
        set: &mut ManifestSet,
    ) {
        // If the declaration changes the folder, such as by patches, either may be at fault.
        if failure.cause == FailureCause::Refused && !folder.overlay.is_empty() {
            failure.reason.push_str("; correct the folder or what this declaration changes in it");
        }
        self.unread_folders.push((folder.clone(), declaration.subject()));
        self.leave_out(declaration, sibling_objects, &failure, set);
    }

    /// Records a release that cannot be rendered: as untested if it may have a Redis, otherwise as
    /// a remark.
    pub(crate) fn leave_out(
        &mut self,
        declaration: &ReleaseDeclaration,
        sibling_objects: &[Object],
        ReleaseFailure { reason, cause }: &ReleaseFailure,
        set: &mut ManifestSet,
    ) {
        let is_clash = *cause == FailureCause::Clash;
        self.has_clash |= is_clash;

        let folder_files = declaration.folder().into_iter().flat_map(AppliedFolder::files);
        let mut paths = declaration.paths().into_iter().chain(folder_files);
        let may_have_redis = declaration.suggests_redis
            || is_clash
            || paths.any(|path| has_redis_below(&path, &declaration.root));

        if may_have_redis {
            self.untested.push(untested_release(declaration, sibling_objects, reason));
        } else {
            self.leave_out_without_redis(declaration, sibling_objects, reason, set);
        }
    }

    fn leave_out_without_redis(
        &mut self,
        declaration: &ReleaseDeclaration,
        sibling_objects: &[Object],
        reason: &str,
        set: &mut ManifestSet,
    ) {
        self.left_out.push(untested_release(declaration, sibling_objects, reason));

        let subject = declaration.subject();
        let remark = format!("{subject} shows no Redis and is left out: {reason}");
        set.remark(declaration.place.clone(), remark);
    }

    /// Returns the objects of a release, or an error if its Redis would replace one of `earlier`.
    /// That happens when one folder has the releases of two environments. A release that only
    /// repeats objects of `earlier` is no clash.
    pub(crate) fn refuse_clash(
        set: ManifestSet,
        earlier: &ManifestSet,
    ) -> Result<ManifestSet, ReleaseFailure> {
        for redis in Roles::of(&set).redis {
            let workload = redis.server.id.workload;
            if earlier.get(&workload).is_some() && adds_or_changes_objects(&set, earlier) {
                let reason = format!(
                    "another release has the same {} {}; test this file or its folder by itself",
                    workload.kind, workload.name
                );
                return Err(ReleaseFailure { reason, cause: FailureCause::Clash });
            }
        }
        Ok(set)
    }
}

/// Renders the chart of a declaration. `None` if it declares a folder of manifests instead.
async fn render_declared(
    declaration: &ReleaseDeclaration,
    options: &LoadOptions,
) -> Option<Result<(InstalledRelease, ManifestSet), String>> {
    match &declaration.installs {
        Ok(Installs::Chart(release)) => {
            Some(InstalledRelease::render(release, Some(declaration.place.clone()), options).await)
        }
        Ok(Installs::Manifests(..)) => None,
        Err(reason) => Some(Err(reason.clone())),
    }
}

/// Whether it is clear without rendering that a declared chart runs no Redis.
fn runs_no_redis(declaration: &ReleaseDeclaration, options: &LoadOptions) -> bool {
    let Ok(Installs::Chart(release)) = &declaration.installs else { return false };
    release.runs_no_redis(&declaration.name, &options.charts, options.root())
}

fn untested_release(
    declaration: &ReleaseDeclaration,
    sibling_objects: &[Object],
    reason: &str,
) -> Untested {
    Untested {
        needs_operator: false,
        subject: declaration.subject(),
        place: declaration.place.clone(),
        reason: reason.into(),
        fingerprint: declaration.fingerprint(sibling_objects),
    }
}

fn adds_or_changes_objects(set: &ManifestSet, earlier: &ManifestSet) -> bool {
    set.objects.iter().any(|new| earlier.get(&new.key()).is_none_or(|old| old.json != new.json))
}

fn has_server(set: &ManifestSet) -> bool {
    Roles::of(set).servers().next().is_some()
}
