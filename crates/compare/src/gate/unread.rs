//! Reports the edited files that affect Redis and that no run of `gate` reads.
//!
//! These are files that define a Redis outside any deployment, such as those of Terraform, and the
//! sources of images that Compose builds. This check can only hold a change back, never let it
//! pass.

use super::{
    build_context::BuildContext,
    diff::Diff,
    gaps::CoverageGap,
    programs::may_be_code,
    runbook,
    set::ComparedSet,
    side::ComparedSide,
    state::DeploymentState,
    version::{Side, VersionCheckout},
};
use redis_conformance_base::text;
use redis_conformance_manifest::{
    Object, RedisContent, compose,
    inventory::{CandidateKind, is_in_excluded_folder},
    is_manifest_name, relative,
};
use redis_conformance_scenario::{case::Case, steps::needs_applications};
use redis_conformance_shell::variable_references;
use redis_conformance_verdicts::change::Changes;
use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

/// Returns the files that these sets and all declared releases are made from.
pub(super) fn files_in_use(
    sides: &mut [ComparedSide<'_>; 2],
    sets: &[ComparedSet],
) -> BTreeSet<PathBuf> {
    let mut files: BTreeSet<PathBuf> = sets.iter().flat_map(|set| &set.sources).cloned().collect();
    for side in sides {
        let releases: Vec<_> =
            side.releases().flat_map(|(_, releases)| &releases.declared).cloned().collect();
        files.extend(releases.iter().flat_map(|release| side.inputs_of_release(release).files));
    }
    files
}

/// The parts of an edited file that define a Redis, in both versions.
struct FileDefinitions<'f> {
    file: &'f Path,
    old: BTreeSet<String>,
    new: BTreeSet<String>,
}

/// Reports each edited file that is not among `files_read` and whose definition of a Redis
/// changes.
pub(super) fn report(
    sides: &[ComparedSide<'_>; 2],
    diff: &Diff,
    files_read: &BTreeSet<PathBuf>,
    changes: &mut Changes,
) {
    let [base, change] = sides;
    let scope = paths_in_scope(change);
    let mut unread_files = Vec::new();
    for file in &diff.edited {
        let is_in_scope = scope.iter().any(|path| file.starts_with(path));
        if !files_read.contains(file) && !is_in_excluded_folder(file) && is_in_scope {
            let old = redis_definitions(base, file);
            let new = redis_definitions(change, file);
            unread_files.push(FileDefinitions { file, old, new });
        }
    }

    let all_old: BTreeSet<String> =
        unread_files.iter().flat_map(|file| &file.old).cloned().collect();
    let all_new: BTreeSet<String> =
        unread_files.iter().flat_map(|file| &file.new).cloned().collect();
    for FileDefinitions { file, old, new } in &unread_files {
        let is_in_both_versions =
            sides.iter().all(|side| side.version.repository_top.join(file).exists());
        // If `redis.tf` is renamed to `cache.tf`, one file loses its definitions and another gains
        // the same ones. That changes no Redis.
        let has_only_moved =
            !is_in_both_versions && old.is_subset(&all_new) && new.is_subset(&all_old);
        if old == new || has_only_moved {
            continue;
        }

        let file = reported_path(file, change.version);
        let name = file.display().to_string();
        let reason = format!(
            "{name} configures a Redis that no deployment here renders; add --values if a chart \
             needs them, or test the result with `verify --from`"
        );
        // That Redis may hold data, so the change is undecided, and does not just get a warning.
        let may_hide_data = true;
        CoverageGap::for_file(file, reason).report(
            &name,
            may_hide_data,
            [&base.config, &change.config],
            changes,
        );
    }
}

/// Returns the paths that the user named, or else the whole folder that `gate` works in. They are
/// relative to the top of the repository.
fn paths_in_scope(side: &ComparedSide<'_>) -> Vec<PathBuf> {
    let given = side.request.selection.names_given();
    if given.is_empty() {
        return Vec::from_iter(side.version.path_in_repository(Path::new("")));
    }
    given.iter().filter_map(|name| side.version.path_in_repository(Path::new(name))).collect()
}

/// Converts a path from the top of the repository into the one that the report shows.
fn reported_path(file: &Path, version: &VersionCheckout) -> PathBuf {
    relative(&version.working_folder, &version.repository_top.join(file))
}

/// Returns the parts of a file that configure a Redis server. In a file for `--env-file`, these are
/// the variables that a Redis service of a nearby Compose file uses.
fn redis_definitions(side: &ComparedSide<'_>, file: &Path) -> BTreeSet<String> {
    let top = &side.version.repository_top;
    let mut parts = RedisContent::read(top, file).parts;
    if !is_env_file(file) {
        return parts;
    }

    let services = redis_services_above(side, file);
    let used_variables = variables_in(&services);
    for line in text::read_searchable(&top.join(file)).lines() {
        if let Some((name, _)) = line.split_once('=')
            && used_variables.contains(name.trim_start_matches("export ").trim())
        {
            parts.insert(line.to_owned());
        }
    }
    parts
}

/// Whether the name is like `.env` or `prod.env`, and not like `.env.example`.
fn is_env_file(file: &Path) -> bool {
    let name = file.file_name().unwrap_or_default().to_string_lossy();
    let words: Vec<&str> = name.split(['.', '-', '_']).collect();
    let is_example =
        words.iter().any(|word| ["example", "sample", "dist", "template"].contains(word));
    words.contains(&"env") && !is_example
}

/// Returns the text of the Redis services in the Compose files that are beside or above a file.
fn redis_services_above(side: &ComparedSide<'_>, file: &Path) -> String {
    let projects =
        side.survey.candidates.values().filter(|project| project.kind == CandidateKind::Compose);
    projects
        .flat_map(|project| &project.paths)
        .filter_map(|path| side.version.path_in_repository(path))
        .filter(|path| is_beside_or_above(path, file))
        .flat_map(|path| RedisContent::read(&side.version.repository_top, &path).parts)
        .collect()
}

fn is_beside_or_above(compose_file: &Path, file: &Path) -> bool {
    let compose_folder = compose_file.with_file_name("");
    file.starts_with(compose_folder)
}

/// Returns the name of each `$NAME` and `${NAME}` in a text.
fn variables_in(text: &str) -> BTreeSet<&str> {
    variable_references(text).map(|reference| reference.name).collect()
}

/// Reports the edited sources of the Compose services that are built. Both versions run the one
/// image that Docker has, so no run tests these edits, and they leave the change undecided.
pub(super) fn report_builds(
    set: &ComparedSet,
    sides: &[ComparedSide<'_>; 2],
    diff: &Diff,
    changes: &mut Changes,
) {
    let [Some(old), Some(new)] = &set.states else { return };
    let [base, change] = sides;
    for service in &new.rendered.manifests.objects {
        let Some(build) = service.compose().and_then(|it| it.build.as_ref()) else { continue };
        if !runs_built_image(service, new, sides) {
            continue;
        }

        let edited_dockerfile = change
            .version
            .path_in_repository(&build.dockerfile.file)
            .filter(|file| diff.edits(file));

        // The report names one file: the Dockerfile, or else the Compose file, or else a source.
        let edited_compose_file = if has_other_build(service, old, sides) {
            change.version.path_in_repository(&build.place.file)
        } else {
            None
        };
        let edited = edited_dockerfile
            .or(edited_compose_file)
            .or_else(|| edited_code_in(service, new, change, diff));
        let Some(file) = edited else { continue };

        let file = reported_path(&file, change.version);
        let reason = format!(
            "the change to {} was not tested, because both versions of {} get the same image; \
             name a program of the repository under `images:` in the config file, or test it with \
             `docker compose build` and `verify`",
            file.display(),
            service.report_name()
        );
        let configs = [&base.config, &change.config];
        let may_hide_data = true;
        CoverageGap::for_file(file, reason).report(&set.name, may_hide_data, configs, changes);
    }
}

/// Whether the service is an application whose built image a run starts.
fn runs_built_image(
    service: &Object,
    state: &DeploymentState,
    [base, change]: &[ComparedSide<'_>; 2],
) -> bool {
    // A Redis that is built has this annotation with a hash of its sources, so edits of those
    // sources are compared already.
    let is_redis = service.json["metadata"]["annotations"][compose::BUILD_ANNOTATION].is_string();
    let image = service.str_at("/spec/template/spec/containers/0/image").unwrap_or_default();
    // A program of the repository that runs in place of the image has the change's code.
    if is_redis || change.programs.has_code_for(image) {
        return false;
    }
    uses_applications(state, base) || is_named_by_script(service, state, change.version)
}

/// The `build` of a Compose service, in a form that is equal in every copy of the repository.
#[derive(PartialEq)]
struct PortableBuild<'s> {
    /// `None` if the folder is outside the repository.
    context: Option<PathBuf>,
    /// `None` if the file is outside the repository.
    dockerfile: Option<PathBuf>,
    options: &'s str,
}

/// Whether the base builds this service too, and does so in another way.
fn has_other_build(service: &Object, old: &DeploymentState, sides: &[ComparedSide<'_>; 2]) -> bool {
    let Some(old_service) = old.rendered.manifests.get(&service.key()) else { return false };
    let old_build = build_of(old_service, sides[Side::Base].version);
    old_build.is_some() && old_build != build_of(service, sides[Side::Change].version)
}

fn build_of<'s>(service: &'s Object, version: &VersionCheckout) -> Option<PortableBuild<'s>> {
    let build = service.compose()?.build.as_ref()?;
    Some(PortableBuild {
        context: version.path_in_repository(&build.context),
        dockerfile: version.path_in_repository(&build.dockerfile.file),
        options: &build.options,
    })
}

/// Returns the first edited file in the image of a service that may be part of its program. A file
/// that Redis gets, such as its `redis.conf`, is tested with Redis.
fn edited_code_in(
    service: &Object,
    state: &DeploymentState,
    side: &ComparedSide<'_>,
    diff: &Diff,
) -> Option<PathBuf> {
    let compose = service.compose()?;
    let build = compose.build.as_ref()?;
    let context = BuildContext::read(&build.context, &build.dockerfile.file, side.version)?;
    // A run leaves out a mount of the source tree, so that code is not tested either.
    let mounts = &compose.mounts;
    let mounted_code: Vec<PathBuf> = mounts
        .over_code
        .keys()
        .filter_map(|target| side.version.path_in_repository(mounts.binds.get(target)?))
        .collect();
    let places = state.needed_objects.objects.iter().flat_map(Object::all_places);
    let files_of_redis: BTreeSet<PathBuf> =
        places.filter_map(|place| side.version.path_in_repository(&place.file)).collect();

    let mut edited = diff.edited.difference(&files_of_redis);
    let is_used = |file: &Path| {
        context.uses(file) || mounted_code.iter().any(|folder| file.starts_with(folder))
    };
    edited.find(|file| is_used(file) && is_code(file, side, diff)).cloned()
}

/// Whether a run of the deployment starts applications, and not only Redis. A guarantee does not
/// count if the user leaves it out, or if the base exempts it.
fn uses_applications(state: &DeploymentState, base: &ComparedSide<'_>) -> bool {
    let mut cases = state.cases();
    cases.retain(|case| base.request.selection.includes_guarantee(&case.guarantee));
    cases.retain(|case| base.config.systems.exemption(&state.name, &case.guarantee).is_none());
    state.rendered.subject.runs_applications() || cases.iter().any(starts_applications)
}

/// Whether the scenario needs the applications, and not only Redis.
pub(super) fn starts_applications(case: &Case) -> bool {
    case.runs_applications() || case.scenario.steps.iter().any(needs_applications)
}

/// Whether a shell step, or a script that it calls, names the service or its container, as
/// `docker compose exec web` does.
fn is_named_by_script(
    service: &Object,
    state: &DeploymentState,
    version: &VersionCheckout,
) -> bool {
    if !state.has_guarantees {
        return false;
    }

    let mut scripts =
        runbook::scripts_in_steps(&state.rendered.subject.system, version.working_folder_as_root());
    for file in state.required_files.iter().filter(|file| !is_manifest_name(file)) {
        let file = version.repository_top.join(file);
        if version.trust.is_inside_repository(&file) {
            scripts.push(text::read_searchable(&file));
        }
    }

    // Docker numbers the containers of a service, as in `shop-web-1`.
    let first_container = service.compose().map_or_default(|it| it.container_name(1));
    scripts.iter().any(|script| {
        has_word(script, service.written_name()) || has_word(script, &first_container)
    })
}

/// Whether the text has the word with no letter or digit next to it.
fn has_word(text: &str, word: &str) -> bool {
    text.match_indices(word).any(|(start, _)| {
        let before = &text[..start];
        let after = &text[start + word.len()..];
        !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric)
    })
}

/// Whether a file may be part of a program. Manifests and our config file are not: the gate
/// compares them itself.
fn is_code(file: &Path, side: &ComparedSide<'_>, diff: &Diff) -> bool {
    let version = &*side.version;
    let is_config_file =
        version.path_in_repository(side.request.config_file()).as_deref() == Some(file);

    let has_objects = diff.objects.iter().any(|object| object.place.file.as_path() == file);
    let is_manifest = has_objects
        || (is_manifest_name(file)
            && compose::is_compose_file(
                &version.repository_top.join(file),
                version.working_folder_as_root(),
            ));
    may_be_code(file) && !is_config_file && !is_manifest
}
