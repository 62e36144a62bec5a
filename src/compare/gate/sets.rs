//! From two versions to the deployments whose rendered objects differ.

use super::{
    charts,
    diff::Diff,
    forms,
    gaps::{self, Gap},
    moved::{pair_overlays, paired},
    provides, releases, repaired,
    request::Request,
    set::Set,
    sharing,
    side::Side,
    state::State,
    summary, systems, unread,
    version::Version,
};
use crate::{
    base::root::Under as _,
    manifest::{
        ChartOptions, LoadOptions, Place, Releases, compose,
        inventory::{Candidate, Kind, is_example},
        normal,
    },
    scenario::problem::Problem,
    verdicts::change::Changes,
};
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// The sets with a Redis that the change may touch. What it alters and no run can show goes into
/// `changes`.
///
/// # Errors
/// The change made manifests unreadable.
pub(super) async fn sets(
    asked: &Request<'_>,
    versions: &mut [Version; 2],
    changed: &[PathBuf],
    changes: &mut Changes,
) -> Result<Vec<Set>, Problem> {
    let diff = Diff::of(
        changed,
        versions,
        &LoadOptions::new(ChartOptions::default(), asked.what.trust.clone()),
    );
    let left_out = versions
        .iter()
        .flat_map(|version| &version.left_out)
        .filter(|left_out| diff.changes(&left_out.path));
    changes.undecided.extend(left_out.map(ToString::to_string));
    let [before, after] = versions;
    let mut sides = [Side::of(before, asked)?, Side::of(after, asked)?];
    let is_of_base = |name: &String| {
        sides[0].version.folder.join(name).exists()
            || sides[0].config.systems.sources.contains_key(name)
    };
    for name in asked.what.names_given().iter().filter(|name| !is_of_base(name)) {
        // Neither a path nor a system: the error is that of `verify`.
        sides[1].version.what(asked).only(name).names(&sides[1].config)?;
    }
    systems::check_documents(&sides, changes)?;
    let systems = systems::follow(&mut sides);
    releases::render(&mut sides, &diff).await;
    systems::check_guarantees(&sides, &systems)?;
    let mut of_systems = Vec::new();
    for names in &systems {
        let guarantees = systems::guarantees(&mut sides, names, &diff, changes).await?;
        let forms = Box::pin(forms::of_system(&sides, names, &guarantees.sources)).await?;
        of_systems.push(guarantees);
        of_systems.extend(forms.into_iter().filter(|form| form.states.iter().any(Option::is_some)));
    }
    let mut sets = Vec::new();
    for name in sides.iter().flat_map(|side| side.rendered.keys().cloned()).collect::<BTreeSet<_>>()
    {
        if !systems.iter().flatten().flatten().any(|system| *system == name) {
            sets.push(set(&mut sides, &name).await?);
        }
    }
    let mut read = unread::read_files(&mut sides, &sets);
    read.extend(forms::sole_values(&sides[1], &systems));
    charts::add_variants(&mut sides, &diff, &mut sets, &of_systems, &mut read).await?;
    read.extend(of_systems.iter().flat_map(|set| &set.sources).cloned());
    let declares = sides[1].releases().any(|(_, releases)| !releases.declared.is_empty());
    let empty = sets
        .iter()
        .chain(&of_systems)
        .filter(|set| asked.names(&set.name) && !set.exists(0) && !set.exists(1) && !declares);
    changes
        .undecided
        .extend(empty.map(|set| format!("{} has no Redis that could be tested", set.name)));
    let mut sets = paired(sets, &sides[0].version.folder, &mut changes.undecided);
    pair_overlays(&mut sets, &sides);
    // Files that are only grouped in another way, or that another deployment has taken over or left
    // behind.
    sets.retain(|set| {
        set.exists(0) == set.exists(1)
            || !set.is_unpaired
            || set.sources.iter().any(|file| diff.changes(file))
    });
    for set in of_systems {
        // The events of a system run once, under the name that they have without the config file.
        if set.rules.is_some() || sets.iter().all(|known| known.contents() != set.contents()) {
            sets.push(set);
        }
    }
    repaired::treat_as_new(&mut sets, &sides, &diff, changes);
    provides::compare(&mut sets, &mut sides, &diff);
    for set in &sets {
        gaps::compare(&set.name, &set.gaps, &sides, changes);
        unread::report_builds(set, &sides, &diff, changes);
        if set.rules.is_none() {
            changes.undecided.extend(unseen(set, &sets, &sides, &diff));
        }
    }
    unread::report(&sides, &diff, &read, changes);
    // These say what a run would leave out or read differently, so they also count if nothing runs.
    for rendered in sides[1].rendered.values().flatten() {
        let second_documents: Vec<_> =
            rendered.subject.releases().into_iter().flat_map(Releases::second_documents).collect();
        let of_values =
            rendered.set.remarks.iter().filter(|(place, _)| second_documents.contains(&place));
        changes.remarks.extend(
            of_values
                .map(|(place, words)| format!("{place}: {words}"))
                .chain(rendered.subject.remarks()),
        );
    }
    changes.undecided.sort();
    changes.undecided.dedup();
    sets.retain(|set| set.states.iter().any(Option::is_some));
    let sets = sharing::without_copies(sets, changes);
    changes.changed.extend(summary::of(&sides, &sets));
    Ok(sets)
}

/// What both versions have under a name.
async fn set(sides: &mut [Side<'_>; 2], name: &str) -> Result<Set, Problem> {
    let mut set = Set { name: name.trim_start_matches("./").to_owned(), ..Set::default() };
    for (index, side) in sides.iter_mut().enumerate() {
        set.sources
            .extend(side.inputs.get(name).into_iter().flat_map(|inputs| &inputs.files).cloned());
        let Some(Ok(rendered)) = side.rendered.get(name) else { continue };
        let rendered = rendered.clone();
        set.put(index, State::of(side, &rendered, side.survey.candidates.get(name)).await);
        set.gaps[index] = Gap::all_of(side, &rendered);
        side.version.untested.extend(set.gaps[index].iter().map(|gap| gap.subject.clone()));
        set.applies_others |= side
            .survey
            .candidates
            .get(name)
            .is_some_and(|candidate| candidate.kind == Kind::Kustomization)
            || rendered.subject.releases().is_some_and(|releases| !releases.declared.is_empty());
    }
    set.is_unpaired = sides.iter().any(|side| !side.rendered.contains_key(name));
    let has_redis = set.states.iter().any(Option::is_some);
    for (index, side) in sides.iter_mut().enumerate() {
        if has_redis && is_out_of_sight(side, name) {
            let loaded = side.load(&side.version.what(side.asked), name, None).await;
            side.rendered.extend(loaded.err().map(|problem| (name.to_owned(), Err(problem))));
        }
        let Some(Err(problem)) = side.rendered.get(name) else { continue };
        if set.states[0].is_some() {
            return Err(side.version.reworded(problem));
        }
        let candidate = side.survey.candidates.get(name);
        let shows_redis = has_redis
            || side.asked.names(&set.name)
            || candidate.is_none_or(|candidate| candidate.may_have_redis(&side.listing));
        if shows_redis
            || set.exists(0)
            || candidate.is_some_and(|candidate| candidate.has_remote_part(&side.listing))
        {
            set.gaps[index].push(Gap::of_unreadable(side, name, problem, shows_redis));
        }
    }
    Ok(set)
}

/// Whether the path is there and the inventory makes nothing of it. Its files may be too broken to
/// show a Redis.
fn is_out_of_sight(side: &Side<'_>, name: &str) -> bool {
    let own = normal(Path::new(name));
    let overlaps = |other: &Candidate| {
        let found = normal(other.path());
        found.starts_with(&own) || own.starts_with(&found) && other.kind == Kind::Manifests
    };
    Path::new(name).under(side.version.root()).exists()
        && !side.rendered.contains_key(name)
        && !side.survey.candidates.values().any(overlaps)
}

/// What the change alters for its Redis and a run of the set does not use.
fn unseen(set: &Set, sets: &[Set], sides: &[Side<'_>; 2], diff: &Diff) -> Vec<String> {
    let mut all = Vec::new();
    for (side, state) in
        sides.iter().zip(&set.states).filter_map(|(side, state)| Some((side, state.as_ref()?)))
    {
        for object in &diff.objects {
            let (key, file) = (object.key(), &*object.place.file);
            let has_own_redis = || {
                sets.iter().any(|other| {
                    other.sources.contains(file) && other.states.iter().any(Option::is_some)
                })
            };
            if state.missing.contains(&key) && !has_own_redis() && !is_example(Path::new(""), file)
            {
                all.push(format!(
                    "{} uses {key}, which is in {}: name a folder that has both",
                    set.name,
                    file.display()
                ));
            }
            let is_in_file =
                |place: &Place| side.version.in_repository(&place.file).as_ref() == Some(file);
            let replaced = state
                .needed
                .replaced_definitions(&key)
                .filter(|(place, _)| is_in_file(place) && state.needed.get(&key).is_some());
            all.extend(replaced.map(|(place, words)| {
                format!("{place}: {words}; name the folder of each, and both are tested")
            }));
        }
    }
    if let [Some(old), Some(new)] =
        set.states.each_ref().map(|state| state.as_ref()?.rendered.subject.releases())
    {
        let lacking = new.stand_ins.iter().filter(|(name, _)| !old.stand_ins.contains_key(*name));
        all.extend(lacking.map(|(name, place)| {
            format!("{place}: the change lacks {name}, and the base does not; supply it again")
        }));
    }
    let builds = set.states.each_ref().map(|state| {
        let objects = state.iter().flat_map(|state| &state.needed.objects);
        objects
            .filter_map(|object| object.json["metadata"]["annotations"][compose::BUILD].as_str())
            .collect::<BTreeSet<_>>()
    });
    if set.states.iter().all(Option::is_some) && builds[0] != builds[1] {
        all.push(format!(
            "the Dockerfile or `build` of a Redis in {} changed, and no image is built here; test \
             both images with `verify --from`",
            set.name
        ));
    }
    all
}
