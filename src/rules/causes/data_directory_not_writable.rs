//! Redis may not write to its data directory.

use crate::{
    manifest::{
        Edit, gives_disks,
        roles::{Command, Volume},
    },
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{Event, view::ProblemKind, wordings::Logged},
    verdicts::{finding::Finding, survival::Cause},
};

pub(super) const RULE: Rule = Rule {
    id: "data-directory-not-writable",
    title: "Redis cannot write to its data directory",
    explanation: "A new disk belongs to root. A Redis that runs as another user cannot save \
                  there: it crashes, answers `MISCONF`, or fails to save at shutdown. A read-only \
                  mount or root has the same effect. The image of Redis 8 takes over its \
                  directory only if that holds nothing else, and an ext4 disk has `lost+found`.",
    fix: "Set `fsGroup` in the pod's `securityContext` to the group that Redis runs as.",
    confirm,
    predict: |facts| Vec::from_iter(read_only_root(facts)),
    check,
    doubts: Event::ALL,
    example: Some([
        "pod: {securityContext: {runAsUser: 1000}}",
        "pod: {securityContext: {runAsUser: 1000, fsGroup: 1000}}",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

const FOR_COMPOSE: &str = "Remove `user`: the image gives up root by itself. A new named volume \
                           belongs to the user of the image, 999.";

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let log = if context.restarted_shard().is_some() {
        context.old_log()
    } else if context.is(&[ProblemKind::Crash]) && context.is_down()
        || context.refusal("MISCONF").is_some()
    {
        context.logs().rfind(|log| !log.lines.is_empty())
    } else {
        None
    };
    let line = log?
        .lines
        .iter()
        .rfind(|line| Logged::NotPermitted.is_in(line) && Logged::DataFile.is_in(line))?;
    let explanation = Explanation {
        released: context
            .crash()
            .map(|crash| Cause { text: crash.text.clone(), place: crash.place.clone() }),
        ..context.explain("Redis cannot write to its data directory").quote(line.as_str())
    };
    if context.upgraded_shard().is_some() {
        return Some(explanation.fix(
            "The old Redis cannot save. Before the rollout, copy its data with `redis-cli --rdb \
             dump.rdb`, and put that file on the volume.",
        ));
    }
    let data = &context.redis()?.data;
    if line.contains("Read-only") || data.volume == Volume::Container {
        return Some(
            explanation
                .at(data.place.clone())
                .fix("Mount a writable volume at the data directory."),
        );
    }
    if let Some(advice) = missing_folder_advice(context, &data.dir) {
        return Some(explanation.at(data.place.clone()).fix(advice));
    }
    if let Some(found) = lost_and_found(context.facts) {
        return Some(Explanation {
            why: found.why.replacen("would not be", "is not", 1),
            place: found.place,
            fix: found.fix,
            ..explanation
        });
    }
    let explanation = explanation.at(context
        .field("securityContext/runAsUser")
        .or_else(|| context.field("securityContext")));
    Some(if context.facts.is_compose(context.server()) {
        explanation.fix(FOR_COMPOSE)
    } else if context.field("securityContext/fsGroup").is_some()
        || matches!(data.volume, Volume::HostPath { .. })
    {
        explanation.fix(
            "Give the directory to Redis' user with `chown`, for example in an init container: \
             `fsGroup` does not help here.",
        )
    } else {
        explanation
    })
}

/// For a path that the server may not write to, if it is on a bound folder that a Compose project
/// lacks.
pub(super) fn missing_folder_advice(context: &Context<'_>, path: &str) -> Option<String> {
    let life = context.facts.set.get(&context.server().id.workload)?.life()?;
    let folder =
        life.root_folders.iter().find(|folder| std::path::Path::new(path).starts_with(folder))?;
    Some(format!(
        "Create the folder that is bound to {folder}, and give it to the user of Redis. On Linux, \
         Docker creates a missing one for root."
    ))
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let Some(user) = facts.value("securityContext/runAsUser") else { return lost_and_found(facts) };
    let user = user.as_u64().filter(|user| *user != 0)?;
    if facts.is_compose(&facts.redis.server) {
        let is_other = user != 999
            && facts.value("securityContext/fsGroup").is_none()
            && facts.redis.server.id.image.is_official();
        let why = format!("user {user} would not be allowed to write to a new named volume");
        return (is_other && facts.is_persistent())
            .then(|| facts.warn_at("securityContext/runAsUser", why).fix(FOR_COMPOSE));
    }
    let is_claim =
        matches!(facts.redis.data.volume, Volume::Claim { .. } | Volume::Template { .. });
    let is_given = facts.value("securityContext/fsGroup").is_some()
        || facts.may_run(&facts.redis.server, changes_permissions);
    let why = format!("user {user} may not be allowed to write to a new disk: there is no fsGroup");
    (is_claim && !is_given).then(|| facts.warn_at("securityContext/runAsUser", why))
}

/// A run is too short for the first snapshot, so it reports this too.
fn read_only_root(facts: &Facts<'_>) -> Option<Explanation> {
    const FIELD: &str = "securityContext/readOnlyRootFilesystem";
    let data = &facts.redis.data;
    let image = &facts.redis.server.id.image;
    facts.value(FIELD).filter(|is_on| {
        **is_on == true && data.volume == Volume::Container && facts.redis.unknown_dir.is_none()
    })?;
    let is_on_root = match data.dir.split('/').nth(1) {
        Some("data") => image.declares_data_volume() == Some(false),
        Some("dev") => false,
        _ => image.is_official(),
    };
    let effect = match facts.persistence().filter(|_| is_on_root)? {
        (true, _) if data.below.is_empty() => "it would not start",
        (_, true) if facts.known("stop-writes-on-bgsave-error", "yes")? == "yes" => {
            "after the first snapshot fails, it refuses every write"
        }
        _ => return None,
    };
    let why =
        format!("Redis cannot write to {}, which is on the read-only root: {effect}", data.dir);
    Some(facts.warn_at(FIELD, why).fix("Mount a writable volume at the data directory."))
}

/// The entry point of Redis 8 on a disk that belongs to root.
fn lost_and_found(facts: &Facts<'_>) -> Option<Explanation> {
    let (server, data) = (&facts.redis.server, &facts.redis.data);
    let workload = facts.workload(server)?;
    let class = match &data.volume {
        Volume::Claim { object, .. } => {
            facts.set.get(object.as_ref()?)?.str_at("/spec/storageClassName")?
        }
        Volume::Template { name } => {
            workload.claim_template(name)?.1["spec"]["storageClassName"].as_str()?
        }
        _ => return None,
    };
    let provisioner =
        facts.set.named("StorageClass", "", class).and_then(|class| class.str_at("/provisioner"));
    let is_changed = facts.value("securityContext/runAsUser").is_some()
        || workload.object.at(&format!("{}/subPath", data.mount)).is_some()
        || facts.may_run(server, |command| {
            changes_permissions(command) || command.is_given("lost found")
        })
        || starts_by_script(facts);
    let group = facts
        .needed_group()
        .filter(|_| !is_changed && data.dir == data.mount_path && facts.is_persistent())?;
    let why = format!(
        "Redis would not be allowed to write to a disk of class {class}: its image leaves a \
         directory with lost+found to root"
    );
    gives_disks(class, provisioner).then(|| {
        facts
            .warn_at("image", why)
            .fix(format!("Set `fsGroup: {group}` in the pod's `securityContext`."))
    })
}

/// The program may also be an argument of `find` or `xargs`.
fn changes_permissions(command: &Command) -> bool {
    ["chown", "chmod"]
        .iter()
        .any(|program| command.program() == *program || command.has_argument(program))
}

/// The entry point gives up root only if it starts Redis itself.
fn starts_by_script(facts: &Facts<'_>) -> bool {
    facts
        .scripts(&facts.redis.server)
        .last()
        .is_some_and(|script| script.start.iter().any(|command| command.is_followed))
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    Some(vec![
        facts.fs_group().filter(|_| {
            !facts.is_compose(&facts.redis.server) && read_only_root(facts).is_none()
        })?,
    ])
}
