//! The volume of the data directory does not outlive the event.

use crate::{
    manifest::{Edit, Source, roles::Volume},
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::{events::Destroys, persistence::Storage},
    verdicts::finding::Finding,
};

pub(in crate::rules) const RULE: Rule = Rule {
    id: "data-on-temporary-volume",
    title: "The data is on a volume that can be lost or left behind",
    category: Category::NoVolume,
    explanation: "An emptyDir goes with its pod, and one in memory also with a reboot. A hostPath \
                  stays on its node. An anonymous volume is left behind by `docker compose down`.",
    fix: "Keep the data on a PersistentVolumeClaim. Copy the data first: the new directory starts \
          empty.",
    confirm,
    check: |facts| check(facts).map(Explanation::endangers_data),
    example: Some([
        "volume: {emptyDir: {}, persistentVolumeClaim: null}",
        "volume: {emptyDir: {}, persistentVolumeClaim: null}\nredis.conf: |\n  appendonly no\n  \
         save \"\"",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let (shard, old) = (context.restarted_shard()?, context.member()?);
    let (persistence, workload) = (&shard.persistence, context.facts.workload(context.server())?);
    let volume = persistence.volume.as_ref().and_then(|name| workload.volume(name));
    let destroys = context.observation.event?.spec().destroys;
    let replaced = destroys == Destroys::Pod
        || context.view().members.iter().all(|member| member.uid != old.uid);
    let moved = context.view().redis().any(|(member, _)| {
        member.node != old.node
            && shard.read_back.as_ref().is_some_and(|read| read.pod == member.pod)
    });
    if let Some(name) = persistence.host_volume.as_deref().filter(|_| moved) {
        return Some(left_on_node(context, &persistence.directory, name));
    }
    let kind = match persistence.storage {
        Storage::HostPath if moved => "a directory of its node (hostPath)",
        Storage::Memory if replaced || destroys == Destroys::Memory => "an emptyDir in memory",
        _ if !replaced => return None,
        Storage::EmptyDir if workload.object.has_data_in_container() => "on no volume",
        Storage::EmptyDir if workload.object.is_of_compose() => "an anonymous volume",
        Storage::EmptyDir => "an emptyDir",
        _ if volume.as_ref().is_some_and(|(_, volume)| volume["ephemeral"].is_object()) => {
            "a volume that is deleted with its pod"
        }
        _ => return None,
    };
    let why = format!(
        "the data directory {} is {kind}{}",
        persistence.directory,
        context.facts.unused_claim(context.server())
    );
    if let Some((path, place)) = workload.object.misplaced_volume() {
        let explanation =
            context.explain(format!("{why}; the volume for the data is mounted at {path}"));
        return Some(
            explanation.at(place).fix(move_mount(&persistence.directory)).endangers_data(),
        );
    }
    Some(
        context
            .explain(why)
            .at(volume.map(|(pointer, _)| workload.object.place_of(&pointer)))
            .endangers_data(),
    )
}

/// For a claim that has bound the `PersistentVolume` of this name.
fn left_on_node(context: &Context<'_>, directory: &str, name: &str) -> Explanation {
    let why = format!(
        "the data directory {directory} is a directory of its node (hostPath of PersistentVolume \
         {name})"
    );
    let volume =
        context.facts.set.all.of_kind("PersistentVolume").find(|volume| volume.name() == name);
    let fix = "Give the PersistentVolume a `nodeAffinity` for the node that has the data, or copy \
               the data to a claim of a storage class.";
    context
        .explain(why)
        .at(volume.map(|volume| volume.place_of("/spec/hostPath")))
        .fix(fix)
        .endangers_data()
}

fn move_mount(directory: &str) -> String {
    format!("Mount this volume at {directory}. Copy the data first: the volume is empty.")
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let data = &facts.redis.data;
    let (append_only, saves) = facts.persistence()?;
    if let Some((path, place)) = facts
        .object()?
        .misplaced_volume()
        .filter(|_| (append_only || saves) && !facts.redis.replicates)
    {
        let explanation = facts.warn(format!(
            "the volume at {path} keeps nothing: Redis writes its data to {}",
            data.dir
        ));
        return Some(explanation.at(place).fix(move_mount(&data.dir)).fails(facts.start_source()));
    }
    let may_matter = saves && facts.usage.kind().is_none();
    let what = if append_only { "the append-only file" } else { "the data" };
    let is_temporary = matches!(data.volume, Volume::EmptyDir { .. })
        && facts.redis.unknown_dir.is_none()
        && (append_only || may_matter || facts.usage.needs_data())
        && !facts.redis.replicates;
    let workload = facts.workload(&facts.redis.server).filter(|_| is_temporary)?;
    let volume = workload
        .object
        .str_at(&format!("{}/name", data.mount))
        .and_then(|name| workload.volume(name));
    let place = volume
        .map_or_else(|| data.place.clone(), |(pointer, _)| workload.object.place_of(&pointer));
    let why = format!(
        "{what} goes with the pod: {} is on a temporary volume{}",
        data.dir,
        facts.unused_claim(&facts.redis.server)
    );
    let explanation = facts.warn(why).at(place);
    Some(match facts.unmounted_claim(&facts.redis.server) {
        Some(_) => explanation.fails(Source::inferred("that volume is meant for the data")),
        None => explanation,
    })
}

pub(super) fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (server, object) = (&facts.redis.server, facts.object().filter(|_| facts.pods() == 1)?);
    if object.is_of_compose() {
        return object.named_volume(&facts.redis.data.dir, facts.set.root);
    }
    // Only the cluster knows which node has the data of a claim.
    if matches!(facts.redis.data.volume, Volume::Claim { .. } | Volume::Template { .. }) {
        return None;
    }
    let name = object.str_at(&format!("{}/name", facts.redis.data.mount))?;
    let (pointer, _) = facts.workload(server)?.volume(name)?;
    let (volume, claim) = facts.claim_volume(name)?;
    Some([Edit::set(object, &pointer, volume)].into_iter().chain(claim).collect())
}
