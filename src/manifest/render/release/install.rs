//! Renders the releases of a set, and remembers which objects each gave and which could not be
//! rendered.

use super::{
    ChartOptions, Declared, Folder, Installs, Listed, Owned, Release, render::Prepared,
    values::Searches, variables::Unresolved,
};
use crate::{
    base::{redact::Redactor, root::Under as _},
    manifest::{
        LoadOptions, ManifestError, ManifestSet, Object, Place, Roles, Untested,
        redis::concern::has_redis_below, render::ignore,
    },
};
use futures::{StreamExt as _, stream};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
};
use tokio::sync::Mutex;

/// Releases that are pulled and rendered at the same time.
const AT_ONCE: usize = 8;

/// What became of the releases of a set.
#[derive(Debug, Default)]
pub(crate) struct Releases {
    /// The build errors of the set, if it is from a repaired copy.
    pub(crate) repaired: Vec<crate::manifest::BuildRepair>,
    /// Whether a kustomization built some of the set.
    pub(crate) is_kustomized: bool,
    pub(super) installed: Vec<Installed>,
    /// The releases and other things that may be a Redis and cannot run.
    pub(crate) untested: Vec<Untested>,
    /// Releases that cannot be rendered and mention no Redis.
    pub(crate) left_out: Vec<Untested>,
    /// Also those that are not selected.
    pub(crate) declared: BTreeSet<Listed>,
    pub(crate) owned: Vec<Owned>,
    /// The values and files that got a stand-in, each with the place that needs it. Their names
    /// stay when folders move.
    pub(crate) stand_ins: BTreeMap<String, Place>,
    /// The charts and values files of the tree that declared releases use.
    pub(crate) used: BTreeSet<PathBuf>,
    /// The kustomizations, charts and files that were read for the folders of declared releases.
    pub(in crate::manifest) followed: BTreeSet<PathBuf>,
    /// The other files that declarations refer to.
    pub(in crate::manifest) referred: BTreeSet<PathBuf>,
    /// The folders that could not be read for their release, each with its subject.
    pub(in crate::manifest) unread: Vec<(Folder, String)>,
    /// The declared folders that name no Redis, and were not read.
    pub(in crate::manifest) skipped: Vec<Folder>,
    pub(in crate::manifest) unresolved: Unresolved,
    /// The Secrets whose values Flux substitutes.
    secrets: Vec<serde_json::Value>,
}

#[derive(Debug)]
pub(super) struct Installed {
    pub(super) prepared: Prepared,
    pub(super) objects: Vec<Object>,
    /// The line that declares it.
    pub(super) place: Option<Place>,
    pub(super) searches: Mutex<Searches>,
}

impl Installed {
    async fn of(
        release: &Release,
        place: Option<Place>,
        options: &LoadOptions,
    ) -> Result<(Self, ManifestSet), String> {
        let mut prepared = Prepared::of(release, options).await?;
        let set = prepared.install().await?;
        if let Some(file) =
            prepared.left_out.first().filter(|_| prepared.may_run_redis() && !has_server(&set))
        {
            return Err(format!(
                "{} is missing and git ignores it, and it may turn Redis on; create that file \
                 first",
                file.display()
            ));
        }
        options.charts.secrets.learn(&prepared.set, &set.objects);
        Ok((
            Self { prepared, objects: set.objects.clone(), place, searches: Mutex::default() },
            set,
        ))
    }
}

impl Declared {
    /// `is_within_selected`: a release that `--release` names leads to it.
    pub(in crate::manifest) fn is_selected(
        &self,
        is_within_selected: bool,
        ChartOptions { only, rendered, .. }: &ChartOptions,
    ) -> bool {
        let has = |names: &[String]| names.is_empty() || names.contains(&self.name);
        (is_within_selected || has(only)) && has(rendered)
    }
}

impl Releases {
    /// The files of the folders that are applied and were not read.
    pub(crate) fn skipped_files(&self) -> impl Iterator<Item = PathBuf> {
        self.skipped.iter().flat_map(Folder::files)
    }

    /// The Flux variables that have neither a value nor a default, each with the line that uses it.
    pub(crate) fn unset_variables(&self) -> impl Iterator<Item = (&str, &Place)> {
        self.unresolved.unset.iter().map(|(name, place)| (name.as_str(), place))
    }

    /// Keeps a rendered release, and names its stand-ins once. Returns why it stays untested
    /// although its Redis is judged.
    fn add(
        &mut self,
        installed: Installed,
        release: &Release,
        set: &mut ManifestSet,
    ) -> Option<String> {
        let (prepared, chart) = (&installed.prepared, installed.prepared.chart.name());
        let place = installed.place.clone().unwrap_or_else(|| prepared.chart.place());
        let (required, switched_off) =
            (prepared.stand_ins.keys(), prepared.chart.pending().join(", "));
        // A declaration has all the values that its tool will use. A chart without any shows little
        // of how it is deployed.
        let is_complete =
            installed.place.is_some() && !release.may_get_more && prepared.left_out.is_empty();
        let doubt =
            (!required.is_empty() && (is_complete || prepared.has_no_values())).then(|| {
                let remedy = if is_complete {
                    "add it to the values of the release"
                } else {
                    "give the values that you deploy with --values"
                };
                format!(
                    "Helm refuses the chart {chart} without {}, so it was only judged with a \
                     stand-in; {remedy}",
                    required.join(", ")
                )
            });
        let passwords =
            release.set.iter().filter(|set| set.place.is_none()).map(|set| set.pair().0.to_owned());
        let keys: Vec<String> = passwords.chain(required).collect();
        self.stand_ins.extend(
            keys.iter().map(|key| (format!("the value {key} of the chart {chart}"), place.clone())),
        );
        let mut remarks = Vec::new();
        if !keys.is_empty() && doubt.is_none() {
            remarks.push(format!(
                "the chart {chart} got a stand-in for {}, which no file sets",
                keys.join(", ")
            ));
        }
        if !switched_off.is_empty() {
            remarks.push(format!(
                "an empty chart is the stand-in for each dependency that is switched off: \
                 {switched_off}"
            ));
        }
        for file in &prepared.left_out {
            remarks.push(format!("{} {}", file.display(), ignore::LEFT_OUT));
            self.referred.extend(ignore::gitignores(file, prepared.trust.root()));
            self.stand_ins.insert(
                format!(
                    "the file {} of the chart {chart}",
                    file.file_name().unwrap_or_default().display()
                ),
                place.clone(),
            );
        }
        if !remarks.is_empty() && has_server(set) {
            remarks.into_iter().for_each(|words| set.remark(place.clone(), words));
        }
        self.installed.push(installed);
        doubt
    }

    /// Renders a chart that no file declares.
    pub(in crate::manifest) async fn install(
        &mut self,
        release: &Release,
        options: &LoadOptions,
    ) -> Result<ManifestSet, String> {
        let (installed, mut set) = Installed::of(release, None, options).await?;
        let subject = format!("chart {}", installed.prepared.chart.name());
        if let Some(reason) = self.add(installed, release, &mut set).filter(|_| has_server(&set)) {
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

    pub(in crate::manifest) fn append(&mut self, mut other: Self) {
        self.installed.append(&mut other.installed);
        self.untested.append(&mut other.untested);
        self.left_out.append(&mut other.left_out);
        self.declared.append(&mut other.declared);
        self.owned.append(&mut other.owned);
        self.stand_ins.append(&mut other.stand_ins);
        self.used.append(&mut other.used);
        self.followed.append(&mut other.followed);
        self.unread.append(&mut other.unread);
        self.referred.append(&mut other.referred);
        self.skipped.append(&mut other.skipped);
        self.unresolved.append(&mut other.unresolved);
        self.secrets.append(&mut other.secrets);
    }

    /// Fills in the Flux variables of a folder.
    pub(in crate::manifest) fn substitute(
        &mut self,
        folder: &Folder,
        objects: &mut [Object],
    ) -> Result<(), ManifestError> {
        self.secrets.extend_from_slice(&folder.variables.secrets);
        objects.iter_mut().try_for_each(|object| {
            folder
                .variables
                .substitute(object, &mut self.unresolved)
                .map_err(|refused| refused.at(object.place.clone()))
        })
    }

    /// How many charts were rendered.
    pub(in crate::manifest) fn count(&self) -> usize {
        self.installed.len()
    }

    /// The objects of each chart after the first `known` ones that has a wanted object. Those of a
    /// pulled chart are placed on its declaration, from where their paths are resolved.
    pub(in crate::manifest) fn rendered_after(
        &self,
        known: usize,
        is_wanted: fn(&Object) -> bool,
    ) -> Vec<Vec<Object>> {
        let placed = |installed: &Installed| {
            let in_tree = |object: &Object| match installed
                .place
                .as_ref()
                .filter(|_| !object.place.file.under(installed.prepared.trust.root()).is_file())
            {
                Some(place) => Object::made(object.json.clone(), place.clone()),
                None => object.clone(),
            };
            installed.objects.iter().map(in_tree).collect()
        };
        self.installed[known..]
            .iter()
            .filter(|installed| installed.objects.iter().any(is_wanted))
            .map(placed)
            .collect()
    }

    /// Makes the passwords among the values known to a redactor.
    pub(crate) fn teach_secrets(&self, redactor: &Redactor) {
        redactor.objects(&self.secrets);
        for Installed { prepared, .. } in &self.installed {
            redactor.objects(&prepared.all_values());
            prepared.set.iter().for_each(|set| set.teach_secrets(redactor));
        }
    }

    /// The user's values of each chart, as text.
    pub(crate) fn values(&self) -> Vec<Vec<(String, bool)>> {
        let of_chart = |Installed { prepared, .. }: &Installed| {
            let files = prepared.values.iter().map(|object| (object.json.to_string(), false));
            files.chain(prepared.set.iter().map(|set| (set.text.clone(), set.is_string))).collect()
        };
        self.installed.iter().map(of_chart).collect()
    }

    /// The lines of those values and of their declarations, to which findings point.
    pub(crate) fn places_of_values(&self) -> impl Iterator<Item = &Place> {
        self.installed.iter().flat_map(|Installed { prepared, place, .. }| {
            let files = prepared
                .values
                .iter()
                .flat_map(|object| object.places.values().chain([&object.place]));
            files.chain(prepared.set.iter().flat_map(|set| &set.place)).chain(place)
        })
    }

    /// Where files of values have a second document.
    pub(crate) fn second_documents(&self) -> impl Iterator<Item = &Place> {
        self.installed.iter().flat_map(|installed| &installed.prepared.second_documents)
    }

    /// Adds the declared charts to `all`. `beside` has the other objects of their set.
    pub(in crate::manifest) async fn install_declared(
        &mut self,
        declared: &[&Declared],
        beside: &[Object],
        all: &mut ManifestSet,
        options: &LoadOptions,
    ) {
        let render = |index: usize| async move {
            match &declared[index].installs {
                Ok(Installs::Chart(release)) => {
                    Some(Installed::of(release, Some(declared[index].place.clone()), options).await)
                }
                Ok(Installs::Manifests(..)) => None,
                Err(reason) => Some(Err(reason.clone())),
            }
        };
        let results: Vec<_> =
            stream::iter(0..declared.len()).map(render).buffered(AT_ONCE).collect().await;
        for (declared, result) in declared.iter().zip(results) {
            let result = result.map(|result| {
                result.and_then(|(installed, set)| Ok((installed, Self::without_clash(set, all)?)))
            });
            match (result, &declared.installs) {
                (Some(Ok((installed, mut set))), Ok(Installs::Chart(release))) => {
                    if let Some(reason) = self.add(installed, release, &mut set) {
                        self.record(declared, beside, &reason, has_server(&set), all);
                    }
                    self.owned.extend(declared.owned(&set.objects, &[]));
                    all.append(set);
                }
                (Some(Err(reason)), Ok(Installs::Chart(release)))
                    if !reason.contains(CLASH)
                        && release.runs_no_redis(
                            &declared.name,
                            &options.charts,
                            options.root(),
                        ) =>
                {
                    self.record(declared, beside, &reason, false, all);
                }
                (Some(Err(reason)), _) => self.leave_out(declared, beside, &reason, all),
                _ => {}
            }
        }
    }

    pub(in crate::manifest) fn leave_out_folder(
        &mut self,
        declared: &Declared,
        folder: &Folder,
        beside: &[Object],
        reason: &str,
        set: &mut ManifestSet,
    ) {
        let remedy = if folder.overlay.is_empty() || reason.contains("; ") {
            ""
        } else {
            "; correct the folder or what this declaration changes in it"
        };
        self.unread.push((folder.clone(), declared.subject()));
        self.leave_out(declared, beside, &format!("{reason}{remedy}"), set);
    }

    /// Records a release that cannot be rendered: as untested if it may have a Redis, otherwise as
    /// a remark.
    pub(in crate::manifest) fn leave_out(
        &mut self,
        declared: &Declared,
        beside: &[Object],
        reason: &str,
        set: &mut ManifestSet,
    ) {
        let mut paths = declared
            .paths()
            .into_iter()
            .chain(declared.folder().into_iter().flat_map(Folder::files));
        let may_have_redis = declared.suggests_redis
            || reason.contains(CLASH)
            || paths.any(|path| has_redis_below(&path, &declared.root));
        self.record(declared, beside, reason, may_have_redis, set);
    }

    fn record(
        &mut self,
        declared: &Declared,
        beside: &[Object],
        reason: &str,
        may_have_redis: bool,
        set: &mut ManifestSet,
    ) {
        let (subject, place) = (declared.subject(), declared.place.clone());
        let untested = Untested {
            needs_operator: false,
            subject: subject.clone(),
            place: place.clone(),
            reason: reason.into(),
            fingerprint: declared.fingerprint(beside),
        };
        if may_have_redis {
            self.untested.push(untested);
        } else {
            self.left_out.push(untested);
            set.remark(place, format!("{subject} shows no Redis and is left out: {reason}"));
        }
    }

    pub(crate) fn has_clash(&self) -> bool {
        self.untested.iter().any(|one| one.reason.contains(CLASH))
    }

    /// Refuses a release whose Redis would replace another one, as with two environments in one
    /// folder.
    pub(in crate::manifest) fn without_clash(
        set: ManifestSet,
        earlier: &ManifestSet,
    ) -> Result<ManifestSet, String> {
        let mut workloads = Roles::of(&set).redis.into_iter().map(|redis| redis.server.id.workload);
        let is_taken = |key: &_| {
            earlier.get(key).is_some()
                && set
                    .objects
                    .iter()
                    .any(|new| earlier.get(&new.key()).is_none_or(|old| old.json != new.json))
        };
        match workloads.find(is_taken) {
            Some(key) => Err(format!(
                "{CLASH} {} {}; test this file or its folder by itself",
                key.kind, key.name
            )),
            None => Ok(set),
        }
    }
}

fn has_server(set: &ManifestSet) -> bool {
    Roles::of(set).servers().next().is_some()
}

const CLASH: &str = "another release has the same";
