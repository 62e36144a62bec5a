//! Changes that do not take effect, or that keep Redis from coming back by itself.

use super::view::{Pair, View};
use crate::{
    compare::gate::loss::Loss,
    manifest::{
        Place, Releases, Workload,
        applications::{changed_configuration, is_reloaded},
        roles::{ContainerId, Redis},
    },
    verdicts::{
        finding::Severity,
        rule_ids::{COMPOSE_NO_RESTART_POLICY, FLUX_VARIABLE_UNSET, WORKLOAD_NOT_RESTARTED},
    },
};
use std::collections::{BTreeMap, BTreeSet};

pub(super) fn losses(pair: &Pair<'_>) -> Vec<Loss> {
    let changed = changed_configuration(&pair.old.state.needed, &pair.new.state.needed);
    let idle =
        pair.new.roles.servers().filter_map(|server| not_restarted(pair, &server.id, &changed));
    idle.chain(pair.redis().filter_map(|(old, new)| restart_policy(pair, old, new)))
        .chain(unset_variables(pair))
        .collect()
}

/// A server whose running pods keep what they have.
fn not_restarted(pair: &Pair<'_>, id: &ContainerId, changed: &BTreeSet<String>) -> Option<Loss> {
    let key = &id.workload;
    let (old, new) = (
        pair.old.workload(key).filter(|old| old.lasts() && old.replicas() != Some(0))?,
        pair.new.workload(key)?,
    );
    // A chart may change the template at each upgrade.
    let applied =
        pair.new.state.upgraded.as_ref().and_then(|set| set.get(key)).unwrap_or(new.object);
    let warning = |place, text, fix: &str| {
        Some(Loss::new(WORKLOAD_NOT_RESTARTED, Severity::Warning, key, place, text, fix))
    };
    if old.object.at(old.template) != applied.at(new.template) {
        let at = Some("/spec/updateStrategy/type")
            .filter(|at| applied.str_at(at) == Some("OnDelete"))?;
        let text = format!(
            "The change replaces no pod of {key}, because its update strategy is OnDelete."
        );
        return warning(
            new.object.place_of(at),
            text,
            "Delete its pods one by one after the rollout.",
        );
    } else if is_reloaded(new.object, changed) {
        return None;
    }
    let (before, after) = (read_at_start(&pair.old, &old, id), read_at_start(&pair.new, &new, id));
    // An object that only one version has in a file may have any entries.
    let has_same_sources = pair.old.state.missing == pair.new.state.missing;
    let differs = |name: &&String| match (before.get(*name), after.get(*name)) {
        (Some((old, _)), Some((new, _))) => old != new,
        _ => has_same_sources,
    };
    let name = after.keys().chain(before.keys()).find(differs)?;
    let place = after.get(name).map_or(&id.place, |(_, place)| place).clone();
    let kept = if before.contains_key(name) {
        format!("keeps the old {name}")
    } else {
        format!("lacks {name}")
    };
    let (unit, fix) = if new.object.is_of_compose() {
        ("container", "Run `docker compose restart` for it after the rollout.")
    } else {
        (
            "pod",
            "Put a checksum of the ConfigMap or Secret into the annotations of the pod template, \
             or restart it after the rollout.",
        )
    };
    warning(
        place,
        format!(
            "The change restarts no {unit} of {}, so it {kept} until its next restart.",
            new.object.subject()
        ),
        fix,
    )
}

/// The known variables and files of a server and its init containers, without comments and the
/// scripts of probes.
fn read_at_start(
    view: &View<'_>,
    workload: &Workload<'_>,
    id: &ContainerId,
) -> BTreeMap<String, (String, Place)> {
    let mut all = BTreeMap::new();
    for container in
        workload.containers().filter(|container| container.init || container.pointer == id.pointer)
    {
        let variables = view
            .index
            .environment(&container)
            .into_iter()
            .filter(|_| !workload.object.is_of_compose());
        all.extend(variables.filter_map(|one| Some((one.name, (one.value?, one.place)))));
        let command = format!("{} {}", container.json["command"], container.json["args"]);
        for file in view
            .index
            .mounted_files(&container)
            .into_iter()
            .filter(|file| !file.path.ends_with(".sh") || command.contains(&file.path))
        {
            let lines: Vec<&str> = file
                .content
                .lines()
                .map(str::trim)
                .filter(|line| !line.is_empty() && !line.starts_with('#'))
                .collect();
            all.insert(file.path.clone(), (lines.join("\n"), file.place.clone()));
        }
    }
    all
}

fn restart_policy(pair: &Pair<'_>, old: &Redis, new: &Redis) -> Option<Loss> {
    let (key, was) = (&new.server.id.workload, pair.old.index.get(&old.server.id.workload)?);
    let place = pair
        .new
        .index
        .get(key)?
        .missing_restart_policy()
        .filter(|_| was.is_of_compose() && was.missing_restart_policy().is_none())?;
    let text = "Redis loses its restart policy, and would stay down after a reboot of the host."
        .to_owned();
    Some(Loss::new(
        COMPOSE_NO_RESTART_POLICY,
        Severity::Warning,
        key,
        place,
        text,
        "Set `restart: unless-stopped`.",
    ))
}

fn unset_variables(pair: &Pair<'_>) -> Vec<Loss> {
    let [old, new] = [pair.old.state, pair.new.state].map(|state| {
        state
            .rendered
            .subject
            .releases()
            .into_iter()
            .flat_map(Releases::unset_variables)
            .collect::<BTreeMap<_, _>>()
    });
    let loss = |(name, place): (&str, &Place)| {
        let text = format!(
            "The Flux variable {name} has no value. Since Flux 2.9 that stops its whole \
             Kustomization; earlier versions substitute nothing."
        );
        let fix = format!(
            "Set it in `postBuild`, give it a default with `${{{name}:=}}`, or write \
             `$${{{name}}}` if it is meant for a shell."
        );
        let redis = &pair.new.roles.redis.first()?.server.id.workload;
        Some(Loss::new(FLUX_VARIABLE_UNSET, Severity::Warning, redis, place.clone(), text, &fix))
    };
    new.into_iter().filter(|(name, _)| !old.contains_key(name)).filter_map(loss).collect()
}
