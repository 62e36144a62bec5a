//! The forms of a system's manifests, on which the events run: with its own values, and with those
//! of each variant.

use super::{
    gaps::Gap,
    set::Set,
    side::{Rendered, Side},
    state::State,
    systems::{Names, label},
};
use crate::{
    manifest::inventory::Candidate,
    scenario::{problem::Problem, selection::Selection},
};
use std::{
    collections::{BTreeMap, BTreeSet},
    path::PathBuf,
    sync::Arc,
};

/// A system, or one of its variants.
struct Form<'f> {
    names: &'f Names,
    /// Its name in each version.
    variant: Option<[&'f String; 2]>,
}

/// One set for each form that a version declares.
///
/// # Errors
/// The change makes one unreadable.
pub(super) async fn of_system(
    sides: &[Side<'_>; 2],
    names: &Names,
    sources: &BTreeSet<PathBuf>,
) -> Result<Vec<Set>, Problem> {
    let mut sets = Vec::new();
    for variant in [None].into_iter().chain(variants(sides, names).into_iter().map(Some)) {
        let set = Form { names, variant }.set(sides).await?;
        sets.extend(set.map(|set| Set { sources: sources.clone(), ..set }));
    }
    Ok(sets)
}

/// The names of each variant. If one goes with its files and one is added, that is a rename.
fn variants<'s>(sides: &'s [Side<'_>; 2], names: &Names) -> Vec<[&'s String; 2]> {
    let old = variant_names(&sides[0], names);
    let new = variant_names(&sides[1], names);
    let gone: Vec<&String> = old.difference(&new).copied().collect();
    let added: Vec<&String> = new.difference(&old).copied().collect();
    if let (&[was], &[now]) = (gone.as_slice(), added.as_slice()) {
        let form = Form { names, variant: Some([was, now]) };
        if form.borrowed(&sides[1], &sides[0]).is_none() {
            return old.intersection(&new).map(|name| [*name; 2]).chain([[was, now]]).collect();
        }
    }
    old.union(&new).map(|name| [*name; 2]).collect()
}

fn variant_names<'s>(side: &'s Side<'_>, names: &Names) -> BTreeSet<&'s String> {
    let declared =
        names[side.version.side].as_ref().and_then(|name| side.config.systems.variants.get(name));
    declared.into_iter().flat_map(BTreeMap::keys).collect()
}

/// The values files that a form uses without any other values, from the top of the repository. Its
/// events test them as they are.
pub(super) fn sole_values(side: &Side<'_>, systems: &[Names]) -> Vec<PathBuf> {
    let what = side.version.what(side.asked);
    let names = systems.iter().flat_map(|names| &names[side.version.side]);
    let forms = names.flat_map(|name| what.with_variants(name, &side.config));
    let alone = forms.filter(|form| form.values.len() == 1 && form.charts.set.is_empty());
    alone.filter_map(|form| side.version.in_repository(&form.values[0])).collect()
}

impl Form<'_> {
    /// A version that does not declare the form renders it as the other does: a declaration neither
    /// adds nor removes a Redis.
    async fn set(&self, sides: &[Side<'_>; 2]) -> Result<Option<Set>, Problem> {
        let name = self
            .variant
            .iter()
            .fold(label(self.names), |system, [_, variant]| format!("{system}/{variant}"));
        let mut set = Set { name, ..Set::default() };
        for (index, side) in sides.iter().enumerate() {
            let own = self.selection(side, side);
            let is_declared = own.is_some();
            let Some(what) = own.or_else(|| self.borrowed(side, &sides[1 - index])) else {
                continue;
            };
            match self.state(side, &what).await {
                Ok(state) => {
                    set.put(index, state.map(|state| state.into_form(&set.name, what.of_a_path())));
                }
                Err(problem) if index == 0 => {
                    set.gaps[0].push(Gap::of_unreadable(side, &set.name, &problem, true));
                }
                Err(problem) if is_declared && set.states[0].is_some() => {
                    return Err(side.version.reworded(&problem));
                }
                // The guarantees of the system report it.
                Err(_) => return Ok(None),
            }
        }
        let is_dropped = set.states[1].is_none() && self.selection(&sides[1], &sides[1]).is_none();
        Ok((!is_dropped).then_some(set))
    }

    /// The form of the `other` version, if this one has its files. Values of the change must not
    /// widen what the base reaches.
    fn borrowed(&self, side: &Side<'_>, other: &Side<'_>) -> Option<Selection> {
        let what = self.selection(side, other).filter(|what| has_files(side, what))?;
        Some(Selection { trust: what.trust.frozen(), ..what })
    }

    /// How `side` reads the form that `declaring` has in its config file.
    fn selection(&self, side: &Side<'_>, declaring: &Side<'_>) -> Option<Selection> {
        let name = self.names[declaring.version.side].as_ref()?;
        let what = side.version.what(side.asked);
        match self.variant {
            None => {
                Some(what.of_system(name, &declaring.config).applied_by(name, &declaring.config))
            }
            Some(wanted) => what
                .variants(name, &declaring.config)
                .find(|(variant, _)| *variant == wanted[declaring.version.side])
                .map(|(_, what)| what.applied_by(name, &declaring.config)),
        }
    }

    async fn state(&self, side: &Side<'_>, what: &Selection) -> Result<Option<State>, Problem> {
        let candidate = Candidate::of_paths(&what.manifests, &side.listing);
        let rendered = match self.rendered_with_system(side).await {
            Some(rendered) => rendered,
            None => render(side, what, &candidate).await?,
        };
        Ok(State::of(side, &rendered, Some(&candidate)).await)
    }

    async fn rendered_with_system(&self, side: &Side<'_>) -> Option<Rendered> {
        let system = side.rendered.get(self.names[side.version.side].as_ref()?)?.as_ref().ok()?;
        let Some(variant) = self.variant else { return Some(system.clone()) };
        let subject = Arc::clone(system.subject.parts.variants.get(variant[side.version.side])?);
        Some(Rendered { set: subject.manifests().await.ok()?, subject })
    }
}

async fn render(
    side: &Side<'_>,
    what: &Selection,
    candidate: &Candidate,
) -> Result<Rendered, Problem> {
    if let Some(path) =
        declared_files(side, what).into_iter().find(|path| !what.trust.admits_path(path))
    {
        return Err(anyhow::anyhow!(what.trust.refuse_path(path)).into());
    }
    let loaded = candidate.load(&what.load_options(&side.config)).await.loaded;
    side.load(
        &what.of_a_path(),
        &side.version.as_path(&candidate.path().to_string_lossy()),
        Some(loaded),
    )
    .await
}

/// The paths that come from the config file, and not from the command line.
fn declared_files<'w>(side: &Side<'_>, what: &'w Selection) -> Vec<&'w PathBuf> {
    let given = side.version.what(side.asked);
    let is_given = |path: &PathBuf| {
        given.manifests.iter().chain(given.shared_files()).any(|other| other == path)
    };
    what.manifests.iter().chain(what.shared_files()).filter(|path| !is_given(path)).collect()
}

fn has_files(side: &Side<'_>, what: &Selection) -> bool {
    declared_files(side, what).into_iter().all(|path| {
        side.version.in_repository(path).is_some() && side.version.folder.join(path).exists()
    })
}
