//! The data directory is in the container itself.

use crate::{
    manifest::{Edit, Source, roles::Volume},
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::persistence::Storage,
    verdicts::finding::Finding,
};
use serde_json::json;

pub(super) const RULE: Rule = Rule {
    id: "data-on-no-volume",
    title: "No volume holds the data directory",
    category: Category::NoVolume,
    explanation: "No volume holds the data directory, so its files go with the container. A claim \
                  that is mounted at another path keeps nothing.",
    fix: "Mount a persistent volume at the data directory. Copy the data first: the new directory \
          starts empty.",
    confirm,
    check: |facts| check(facts).map(Explanation::endangers_data),
    example: Some(["redis.conf: dir /var/lib/redis", "redis.conf: dir /data/redis"]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let persistence = &context.restarted_shard()?.persistence;
    if !matches!(persistence.storage, Storage::Container | Storage::BesideClaim) {
        return None;
    }
    let (directory, container) =
        (&persistence.directory, context.facts.container(context.server())?);
    let why = format!("the data directory {directory} is on no volume");
    let beside = container.items("volumeMounts").find_map(|(pointer, mount)| {
        let (name, path) = (mount["name"].as_str()?, mount["mountPath"].as_str()?);
        let claim = match container.workload.volume(name) {
            Some((_, volume)) => volume["persistentVolumeClaim"]["claimName"].as_str()?,
            None => container.workload.claim_template(name).map(|_| name)?,
        };
        Some(
            context
                .explain(format!("{why}; claim {claim} is mounted at {path}"))
                .at(container.workload.object.place_of(&format!("{pointer}/mountPath"))),
        )
    });
    Some(
        beside
            .unwrap_or_else(|| context.explain(why + &context.facts.unused_claim(context.server())))
            .endangers_data(),
    )
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let (data, container) = (&facts.redis.data, facts.container(&facts.redis.server)?);
    let (append_only, saves) = facts
        .persistence()
        .filter(|_| data.volume == Volume::Container && facts.redis.unknown_dir.is_none())?;
    let Some(mount) = claim_mount(facts) else {
        let what = if append_only { "the append-only file" } else { "the data" };
        let (server, may_matter) = (
            &facts.redis.server,
            facts.usage.needs_data() || saves && facts.usage.kind().is_none(),
        );
        if !append_only && (!may_matter || facts.redis.replicates) {
            return None;
        }
        let explanation = facts.warn(format!(
            "{what} goes with the container: {} is on no volume{}",
            data.dir,
            facts.unused_claim(server)
        ));
        let Some((name, place)) = facts.unmounted_claim(server) else { return Some(explanation) };
        let fix = format!(
            "Mount the volume {name} at {}. Copy the data first: the new directory starts empty.",
            data.dir
        );
        return Some(
            explanation
                .at(place)
                .fix(fix)
                .fails(Source::inferred("that volume is meant for the data")),
        );
    };
    let explanation = facts
        .warn(format!("the claim keeps nothing: the data directory {} is on no volume", data.dir));
    let explanation = explanation.at(container.workload.object.place_of(&mount));
    let needs_files = (append_only || saves) && !facts.redis.replicates;
    Some(if needs_files { explanation.fails(facts.start_source()) } else { explanation })
}

pub(super) fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let directory = facts.redis.data.dir.as_str();
    let (server, workload) = (&facts.redis.server, facts.workload(&facts.redis.server)?);
    if let Some(mount) = claim_mount(facts) {
        return Some(vec![Edit::set(workload.object, &mount, directory)]);
    }
    if let Some((name, _)) = facts.unmounted_claim(server) {
        let mount = facts.push(
            &format!("{}/volumeMounts", server.id.pointer),
            json!({"name": name, "mountPath": directory}),
        )?;
        // Several pods must not share a claim.
        let is_own = facts.pods() == 1 || workload.claim_template(name).is_some();
        return is_own.then(|| {
            [mount].into_iter().chain(facts.recreate()).chain(facts.fs_group()).collect()
        });
    }
    let is_free =
        |name: &&str| workload.volume(name).or_else(|| workload.claim_template(name)).is_none();
    let name =
        ["data", "redis-data"].into_iter().find(is_free).filter(|_| !facts.is_compose(server))?;
    let mut edits = vec![facts.push(
        &format!("{}/volumeMounts", server.id.pointer),
        json!({"name": name, "mountPath": directory}),
    )?];
    if workload.object.kind() == "StatefulSet" {
        edits.push(facts.push("/spec/volumeClaimTemplates", Facts::new_claim(name))?);
        edits.extend(facts.fs_group());
    } else {
        // Several pods must not share a claim.
        let (volume, claim) = facts.claim_volume(name).filter(|_| server.replicas == Some(1))?;
        edits.push(facts.push(&format!("{}/volumes", workload.pod_spec()), volume)?);
        edits.extend(claim);
    }
    Some(edits)
}

/// The pointer to the path at which the container mounts a claim that is meant for the data.
fn claim_mount(facts: &Facts<'_>) -> Option<String> {
    let container = facts.container(&facts.redis.server)?;
    let (pointer, _) =
        container.items("volumeMounts").find(|(_, mount)| facts.is_mount_for_data(mount))?;
    Some(format!("{pointer}/mountPath"))
}
