//! Finds changes that do not take effect, or that keep Redis from coming back by itself.
//!
//! Each becomes a [`PredictedLoss`].

use super::view::{DeploymentPair, DeploymentView};
use crate::gate::{loss::PredictedLoss, state::DeploymentState};
use redis_conformance_manifest::{
    Object, ObjectKey, Place, Releases, Vocabulary, Workload,
    applications::{changed_configuration, is_reloaded},
    roles::{ContainerId, Redis},
};
use redis_conformance_verdicts::{
    finding::Severity,
    rule_ids::{COMPOSE_NO_RESTART_POLICY, FLUX_VARIABLE_UNSET, WORKLOAD_NOT_RESTARTED},
};
use std::collections::{BTreeMap, BTreeSet};

/// Returns warnings about pods that are not restarted, lost restart policies, and unset Flux
/// variables.
pub(super) fn losses(pair: &DeploymentPair<'_>) -> Vec<PredictedLoss> {
    let changed_config_names =
        changed_configuration(&pair.old.state.needed_objects, &pair.new.state.needed_objects);
    let mut losses = Vec::new();
    for server in pair.new.roles.servers() {
        losses.extend(not_restarted(pair, &server.id, &changed_config_names));
    }
    for (old, new) in pair.redis_in_both() {
        losses.extend(lost_restart_policy(pair, old, new));
    }
    losses.extend(newly_unset_variables(pair));
    losses
}

/// Returns a warning if the running pods of a server keep their old configuration after the change.
fn not_restarted(
    pair: &DeploymentPair<'_>,
    server_id: &ContainerId,
    changed_config_names: &BTreeSet<String>,
) -> Option<PredictedLoss> {
    let key = &server_id.workload;
    let old = pair.old.workload(key)?;
    let is_long_running = old.lasts();
    if !is_long_running || old.replicas() == Some(0) {
        return None;
    }
    let new = pair.new.workload(key)?;

    // A chart may render another pod template for an upgrade than for an installation, for example
    // with the release's revision in it. The running pods get the one of the upgrade.
    let upgraded = pair.new.state.objects_after_upgrade.as_ref().and_then(|set| set.get(key));
    let applied = upgraded.unwrap_or(new.object);
    let pod_template_changes = old.object.at(old.template) != applied.at(new.template);
    if pod_template_changes {
        // Kubernetes then replaces the pods, unless the update strategy says otherwise.
        return blocked_by_update_strategy(key, applied, new.object);
    }
    // An annotation may ask a controller, Reloader or Wave, to restart the pods.
    if is_reloaded(new.object, changed_config_names) {
        return None;
    }

    let before = startup_values(&pair.old, old, server_id);
    let after = startup_values(&pair.new, new, server_id);
    // `missing` lists the ConfigMaps, Secrets and other needed objects that no file defines. If a
    // Secret leaves the files, its entries become unknown and must not count as removed.
    let lacks_same_objects = pair.old.state.missing_objects == pair.new.state.missing_objects;
    let name = first_difference(&before, &after, lacks_same_objects)?;

    let place = after.get(name).map_or(&server_id.place, |value| &value.place);
    let effect = if before.contains_key(name) {
        format!("keeps the old {name}")
    } else {
        format!("lacks {name}")
    };
    Some(stale_until_restart(key, new.object, &effect, place.clone()))
}

/// Returns a warning if a changed pod template replaces no pod. `applied` is the `workload` as an
/// upgrade applies it, and decides the strategy. `workload` only supplies the line for the warning.
fn blocked_by_update_strategy(
    key: &ObjectKey,
    applied: &Object,
    workload: &Object,
) -> Option<PredictedLoss> {
    let strategy = "/spec/updateStrategy/type";
    if applied.str_at(strategy) != Some("OnDelete") {
        return None;
    }

    let text =
        format!("The change replaces no pod of {key}, because its update strategy is OnDelete.");
    let fix = "Delete its pods one by one after the rollout.";
    let place = workload.place_of(strategy);
    Some(PredictedLoss::new(WORKLOAD_NOT_RESTARTED, Severity::Warning, key, place, text, fix))
}

fn stale_until_restart(
    key: &ObjectKey,
    workload: &Object,
    effect: &str,
    place: Place,
) -> PredictedLoss {
    let Vocabulary { pod, restart_for_file: fix, .. } = workload.platform().words;
    let text = format!(
        "The change restarts no {pod} of {}, so it {effect} until its next restart.",
        workload.report_name()
    );
    PredictedLoss::new(WORKLOAD_NOT_RESTARTED, Severity::Warning, key, place, text, fix)
}

/// The content of a variable or file that a server reads when it starts.
struct StartupValue {
    content: String,
    place: Place,
}

/// Returns the known variables and mounted files of a server and its init containers, by name or
/// path. Comments and the scripts of probes are left out.
fn startup_values(
    view: &DeploymentView<'_>,
    workload: Workload<'_>,
    server_id: &ContainerId,
) -> BTreeMap<String, StartupValue> {
    let mut values = BTreeMap::new();
    for container in workload.containers() {
        let is_server = container.pointer == server_id.pointer;
        let is_sidecar = !is_server && !container.init;
        if is_sidecar {
            continue;
        }

        if !workload.object.platform().updates_variables {
            for variable in view.index.environment(&container) {
                let Some(content) = variable.value else { continue };
                values.insert(variable.name, StartupValue { content, place: variable.place });
            }
        }

        let command = format!("{} {}", container.json["command"], container.json["args"]);
        for file in view.index.mounted_files(&container) {
            // A script that the command does not name, such as that of a probe, is read each time
            // it runs. An edit of it needs no restart.
            let is_script = file.path.ends_with(".sh");
            let is_read_at_start = !is_script || command.contains(&file.path);
            if is_read_at_start {
                let content = without_comments(&file.content);
                values.insert(file.path, StartupValue { content, place: file.place });
            }
        }
    }
    values
}

fn without_comments(text: &str) -> String {
    let lines: Vec<&str> = text
        .lines()
        .map(str::trim)
        .filter(|line| !line.is_empty() && !line.starts_with('#'))
        .collect();
    lines.join("\n")
}

/// Returns the first variable or file whose content differs. One that only one version has counts
/// only with `lacks_same_objects`, which says that the files of both versions lack the same needed
/// objects.
fn first_difference<'v>(
    before: &'v BTreeMap<String, StartupValue>,
    after: &'v BTreeMap<String, StartupValue>,
    lacks_same_objects: bool,
) -> Option<&'v String> {
    after.keys().chain(before.keys()).find(|name| match (before.get(*name), after.get(*name)) {
        (Some(old), Some(new)) => old.content != new.content,
        _ => lacks_same_objects,
    })
}

/// Returns a warning if a Redis of Compose had a restart policy and no longer has one.
fn lost_restart_policy(
    pair: &DeploymentPair<'_>,
    old: &Redis,
    new: &Redis,
) -> Option<PredictedLoss> {
    let old_service = pair.old.index.get(&old.server.id.workload)?;
    let had_restart_policy = old_service.compose()?.missing_restart_policy.is_none();
    if !had_restart_policy {
        return None;
    }

    let key = &new.server.id.workload;
    let place = pair.new.index.get(key)?.compose()?.missing_restart_policy.clone()?;
    let text = "Redis loses its restart policy, and would stay down after a reboot of the host.";
    let fix = "Set `restart: unless-stopped`.";
    Some(PredictedLoss::new(
        COMPOSE_NO_RESTART_POLICY,
        Severity::Warning,
        key,
        place,
        text.to_owned(),
        fix,
    ))
}

/// Returns a warning for each Flux variable that has no value only after the change.
fn newly_unset_variables(pair: &DeploymentPair<'_>) -> Vec<PredictedLoss> {
    // A variable belongs to no workload, so the warnings name the first Redis as their subject.
    let Some(redis) = pair.new.roles.redis.first() else { return Vec::new() };
    let key = &redis.server.id.workload;
    let unset_before = unset_variables(pair.old.state);

    let mut losses = Vec::new();
    for (name, place) in unset_variables(pair.new.state) {
        if unset_before.contains_key(name) {
            continue;
        }

        let text = format!(
            "The Flux variable {name} has no value. Since Flux 2.9 that stops its whole \
             Kustomization; earlier versions substitute nothing."
        );
        let fix = format!(
            "Set it in `postBuild`, give it a default with `${{{name}:=}}`, or write \
             `$${{{name}}}` if it is meant for a shell."
        );
        losses.push(PredictedLoss::new(
            FLUX_VARIABLE_UNSET,
            Severity::Warning,
            key,
            place.clone(),
            text,
            &fix,
        ));
    }
    losses
}

fn unset_variables(state: &DeploymentState) -> BTreeMap<&str, &Place> {
    state.rendered.subject.releases().into_iter().flat_map(Releases::unset_variables).collect()
}
