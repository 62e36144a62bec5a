//! Names the edited files that define a Redis and that no deployment reads, such as those of
//! Terraform. It never lets a change pass.

use super::{diff::Diff, gaps::Gap, runbook, set::Set, side::Side, state::State, version::Version};
use crate::{
    manifest::{
        Concern, Object, compose,
        inventory::{Kind, is_foreign},
        is_manifest_name, relative,
    },
    scenario::{case::Case, steps::needs_applications},
    targets::image::Programs,
    verdicts::change::Changes,
};
use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

/// Extensions of the files in a build context that are seldom part of the program.
const NO_CODE: [&str; 2] = ["md", "feature"];

/// The inputs of these sets and of the releases that rendering has shown.
pub(super) fn read_files(sides: &mut [Side<'_>; 2], sets: &[Set]) -> BTreeSet<PathBuf> {
    let mut read: BTreeSet<PathBuf> = sets.iter().flat_map(|set| &set.sources).cloned().collect();
    for side in sides {
        let releases: Vec<_> =
            side.releases().flat_map(|(_, releases)| &releases.declared).cloned().collect();
        read.extend(releases.iter().flat_map(|release| side.inputs_of(release).files));
    }
    read
}

pub(super) fn report(
    sides: &[Side<'_>; 2],
    diff: &Diff,
    read: &BTreeSet<PathBuf>,
    changes: &mut Changes,
) {
    let (version, given) = (&*sides[1].version, sides[1].asked.what.names_given());
    let scope: Vec<PathBuf> = given
        .iter()
        .map(Path::new)
        .chain(given.is_empty().then_some(Path::new("")))
        .filter_map(|path| version.in_repository(path))
        .collect();
    let files = diff.edited.iter().filter(|file| {
        !read.contains(*file)
            && !is_foreign(file)
            && scope.iter().any(|path| file.starts_with(path))
    });
    let files: Vec<_> =
        files.map(|file| (file, sides.each_ref().map(|side| definitions(side, file)))).collect();
    // What only moved to another file has not changed.
    let all = [0, 1].map(|side| {
        files.iter().flat_map(|(_, parts)| parts[side].clone()).collect::<BTreeSet<_>>()
    });
    for (file, parts) in &files {
        let others = if sides.iter().all(|side| side.version.top.join(file).exists()) {
            parts
        } else {
            &all
        };
        if (0..2).any(|side| !parts[side].is_subset(&others[1 - side])) {
            let file = relative(&version.folder, &version.top.join(file));
            let name = file.display().to_string();
            let reason = format!(
                "{name} configures a Redis that no deployment here renders; add --values if a \
                 chart needs them, or test the result with `verify --from`"
            );
            Gap::of_file(file, reason).report(
                &name,
                true,
                sides.each_ref().map(|side| &side.config),
                changes,
            );
        }
    }
}

/// What a file says about a Redis server. One for `--env-file` does so by the variables that a
/// Redis service beside it uses.
fn definitions(side: &Side<'_>, file: &Path) -> BTreeSet<String> {
    let (top, name) = (&side.version.top, file.file_name().unwrap_or_default().to_string_lossy());
    let has = |words: &[&str]| name.split(['.', '-', '_']).any(|word| words.contains(&word));
    let mut parts = Concern::of(top, file).parts;
    if has(&["env"]) && !has(&["example", "sample", "dist", "template"]) {
        let projects = side
            .survey
            .candidates
            .values()
            .filter(|candidate| candidate.kind == Kind::Compose)
            .flat_map(|candidate| &candidate.paths);
        let projects = projects
            .filter_map(|path| side.version.in_repository(path))
            .filter(|path| file.starts_with(path.with_file_name("")));
        let services: String = projects.flat_map(|path| Concern::of(top, &path).parts).collect();
        let after_signs = services.split('$').skip(1).map(|rest| rest.trim_start_matches('{'));
        let used: BTreeSet<&str> = after_signs
            .filter_map(|rest| {
                rest.split(|letter: char| !letter.is_alphanumeric() && letter != '_').next()
            })
            .collect();
        // This version may not have the file.
        let text = fs::read_to_string(top.join(file)).unwrap_or_default();
        let is_used = |line: &&str| {
            line.split_once('=')
                .is_some_and(|(name, _)| used.contains(name.trim_start_matches("export ").trim()))
        };
        parts.extend(text.lines().filter(is_used).map(str::to_owned));
    }
    parts
}

/// Names the edited sources of built Compose services. Both versions run the one image that Docker
/// has.
///
/// An edited Dockerfile or `build` leaves the change undecided. Other sources get a warning,
/// because nearly every change edits one.
pub(super) fn report_builds(set: &Set, sides: &[Side<'_>; 2], diff: &Diff, changes: &mut Changes) {
    let [Some(base), Some(state)] = &set.states else { return };
    let version = &*sides[1].version;
    for service in &state.rendered.set.objects {
        let Some((context, dockerfile)) = service.build_sources() else { continue };
        let image = service.str_at("/spec/template/spec/containers/0/image").unwrap_or_default();
        // The sources of a Redis are compared by this annotation.
        let is_redis = service.json["metadata"]["annotations"][compose::BUILD].is_string();
        if is_redis || Programs::is_configured(&sides[1].config.images, image) {
            continue;
        }
        if !uses_applications(state) && !is_named_by_script(service, state, version) {
            continue;
        }

        let build_before = base
            .rendered
            .set
            .get(&service.key())
            .and_then(|before| build_of(before, sides[0].version));
        let has_other_build = build_before.is_some() && build_before != build_of(service, version);
        let edited_dockerfile = version.in_repository(dockerfile).filter(|file| diff.edits(file));
        let is_undecided = has_other_build || edited_dockerfile.is_some();

        let edited_build =
            version.in_repository(&service.place_of("/build").file).filter(|_| has_other_build);
        let edited_code = || edited_code_in(&version.in_repository(context)?, &sides[1], diff);
        let Some(file) = edited_dockerfile.or(edited_build).or_else(edited_code) else { continue };

        let file = relative(&version.folder, &version.top.join(file));
        let reason = format!(
            "the change to {} was not tested, because both versions of {} get the same image; run \
             `docker compose build`, then `verify`",
            file.display(),
            service.subject()
        );
        Gap::of_file(file, reason).report(
            &set.name,
            is_undecided,
            sides.each_ref().map(|side| &side.config),
            changes,
        );
    }
}

/// The `build` of a service, in a form that is equal in every copy of the repository.
fn build_of<'s>(service: &'s Object, version: &Version) -> Option<([Option<PathBuf>; 2], &'s str)> {
    let (context, dockerfile) = service.build_sources()?;
    let paths = [version.in_repository(context), version.in_repository(dockerfile)];
    Some((paths, service.build_options()?))
}

/// The first edited file of a build context that may be part of the program.
fn edited_code_in(context: &Path, side: &Side<'_>, diff: &Diff) -> Option<PathBuf> {
    diff.edited.iter().find(|file| file.starts_with(context) && is_code(file, side, diff)).cloned()
}

fn uses_applications(state: &State) -> bool {
    let uses_one = |case: &Case| {
        case.runs_applications() || case.scenario.steps.iter().any(needs_applications)
    };
    state.rendered.subject.runs_applications() || state.cases().iter().any(uses_one)
}

/// Whether a shell step, or a script that it calls, names the service or its container, as
/// `docker compose exec web` does.
fn is_named_by_script(service: &Object, state: &State, version: &Version) -> bool {
    if !state.has_guarantees {
        return false;
    }
    let mut scripts = runbook::scripts_in_steps(&state.rendered.subject.system, version.root());
    let called = state
        .required_files
        .iter()
        .filter(|file| !is_manifest_name(file))
        .map(|file| version.top.join(file));
    scripts.extend(
        called
            .filter(|file| version.trust.is_inside(file))
            .filter_map(|file| fs::read_to_string(file).ok()),
    );

    let container = service.container_name(1);
    scripts
        .iter()
        .any(|script| has_word(script, service.written_name()) || has_word(script, &container))
}

fn has_word(text: &str, word: &str) -> bool {
    let mut around =
        text.match_indices(word).map(|(at, _)| (&text[..at], &text[at + word.len()..]));
    around.any(|(before, after)| {
        !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric)
    })
}

/// Manifests and our config file are none: the gate compares them itself.
fn is_code(file: &Path, side: &Side<'_>, diff: &Diff) -> bool {
    let version = &*side.version;
    let is_text =
        file.extension().is_some_and(|extension| NO_CODE.iter().any(|other| extension == *other));
    let is_config_file = version.in_repository(side.asked.config_file()).as_deref() == Some(file);
    let has_objects = diff.objects.iter().any(|object| object.place.file.as_path() == file);
    let is_manifest = has_objects
        || is_manifest_name(file)
            && compose::is_compose_file(&version.top.join(file), version.root());
    !is_text && !is_config_file && !is_manifest
}
