//! Renders the releases of a set, and remembers which objects each gave and which could not be rendered.

use super::{
    ChartOptions, Declared, Installs, Release,
    decider::Probes,
    render::{Prepared, default_namespace},
};
use crate::{
    manifest::{ManifestSet, Object, Place, Roles, Untested, concern::has_redis_below},
    redact::Redactor,
};
use futures::{StreamExt as _, stream};
use std::{collections::BTreeSet, path::PathBuf};

/// Releases that are pulled and rendered at the same time.
const AT_ONCE: usize = 8;

/// What became of the releases of a set.
#[derive(Debug, Default)]
pub(crate) struct Releases {
    pub(super) installed: Vec<Installed>,
    /// The releases and other things that may be a Redis and cannot run.
    pub(crate) untested: Vec<Untested>,
    /// Releases that cannot be rendered and mention no Redis.
    pub(crate) left_out: Vec<Untested>,
    /// The name, subject and fingerprint of each release that `--release` can select.
    pub(crate) declared: BTreeSet<(String, String, String)>,
    /// The charts and values files of the tree that declared releases use.
    pub(crate) used: BTreeSet<PathBuf>,
}

#[derive(Debug)]
pub(super) struct Installed {
    pub(super) prepared: Prepared,
    pub(super) objects: Vec<Object>,
    /// The line that declares it.
    pub(super) place: Option<Place>,
    pub(super) probes: Probes,
}

impl Installed {
    async fn of(release: &Release, place: Option<Place>) -> Result<(Self, ManifestSet), String> {
        let prepared = Prepared::of(release).await?;
        let set = prepared.install().await?;
        Ok((Self { prepared, objects: set.objects.clone(), place, probes: Probes::default() }, set))
    }
}

impl Declared {
    pub(in crate::manifest) fn is_selected(&self) -> bool {
        let only = ChartOptions::current().only;
        only.is_empty() || only.contains(&self.name)
    }
}

impl Releases {
    /// Renders a chart that no file declares.
    pub(in crate::manifest) async fn install(&mut self, release: &Release) -> Result<ManifestSet, String> {
        let (installed, set) = Installed::of(release, None).await?;
        self.installed.push(installed);
        Ok(set)
    }

    /// Makes the passwords among the values known to a redactor.
    pub(crate) fn teach_secrets(&self, redactor: &Redactor) {
        self.installed.iter().for_each(|installed| redactor.objects(&installed.prepared.all_values()));
    }

    /// The user's values with their lines, to which findings point.
    pub(crate) fn values_text(&self) -> String {
        self.installed
            .iter()
            .map(|Installed { prepared, place, .. }| format!("{:?}", (&prepared.values, &prepared.set, place)))
            .collect::<Vec<_>>()
            .concat()
    }

    /// Renders the declared charts. `beside` has the other objects of their set.
    pub(in crate::manifest) async fn install_declared(&mut self, declared: &[&Declared], beside: &[Object]) -> ManifestSet {
        let render = |index: usize| async move {
            match &declared[index].installs {
                Ok(Installs::Chart(release)) => Some(Installed::of(release, Some(declared[index].place.clone())).await),
                Ok(Installs::Manifests(..)) => None,
                Err(reason) => Some(Err(reason.clone())),
            }
        };
        let results: Vec<_> = stream::iter(0..declared.len()).map(render).buffered(AT_ONCE).collect().await;
        let mut all = ManifestSet::default();
        for (declared, result) in declared.iter().zip(results) {
            match result.map(|result| result.and_then(|rendered| without_clash(rendered, &all))) {
                Some(Ok((installed, set))) => {
                    self.installed.push(installed);
                    all.append(set);
                }
                Some(Err(reason)) => self.leave_out(declared, beside, &reason, &mut all),
                None => {}
            }
        }
        all
    }

    /// Records a release that cannot be rendered: as untested if it may have a Redis, otherwise as a remark.
    pub(in crate::manifest) fn leave_out(&mut self, declared: &Declared, beside: &[Object], reason: &str, set: &mut ManifestSet) {
        let (subject, place) = (declared.subject(), declared.place.clone());
        let untested =
            Untested { subject: subject.clone(), place: place.clone(), reason: reason.into(), fingerprint: declared.fingerprint(beside) };
        if declared.suggests_redis || reason.contains(CLASH) || declared.paths().iter().any(|path| has_redis_below(path)) {
            self.untested.push(untested);
        } else {
            self.left_out.push(untested);
            set.remark(place, format!("{subject} mentions no Redis and is left out: {reason}"));
        }
    }
}

const CLASH: &str = "another release has the same";

/// Refuses a release whose Redis would replace another one, as with two environments in one folder.
fn without_clash((installed, set): (Installed, ManifestSet), earlier: &ManifestSet) -> Result<(Installed, ManifestSet), String> {
    let mut workloads = Roles::of(&set).redis.into_iter().map(|redis| redis.server.id.workload);
    let is_taken = |key: &_| {
        earlier.get(key).is_some() && set.objects.iter().any(|new| earlier.get(&new.key()).is_none_or(|old| old.json != new.json))
    };
    match workloads.find(is_taken) {
        Some(key) => Err(format!("{CLASH} {} {}; test this file or its folder by itself", key.kind, key.name)),
        None => Ok((installed, set)),
    }
}

impl Installs {
    /// Puts the objects of a folder into the namespace that its declaration has for them.
    pub(in crate::manifest) fn adopt(&self, objects: &mut [Object]) {
        if let Self::Manifests(_, Some(namespace)) = self {
            default_namespace(objects, namespace);
        }
    }
}
