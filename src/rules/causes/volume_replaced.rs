//! A change gives Redis another volume.

use crate::{
    rules::{Category, Rule, context::Context, explanation::Explanation},
    survival::persistence::Storage,
    verdicts::rule_ids,
};

pub(super) const RULE: Rule = Rule {
    id: rule_ids::VOLUME_REPLACED,
    title: "The change can leave Redis without its old volume",
    category: Category::DataLeftBehind,
    explanation: "The new pod mounts another claim, or none. The claims of a StatefulSet are \
                  named after it and its template, so a new name means a new, empty claim.",
    fix: "Keep the old names, or mount the old claim with `claimName`. Otherwise stop the writers \
          and copy the data to the new volume first.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let (old, new) = context.upgraded_shard()?;
    let (source, server) = (old.persistence.source.as_ref()?, context.new_server());
    let (before, workload) = (&context.member()?.workload, context.facts.workload(server)?);
    let is_moved = old.persistence.storage == Storage::Claim
        && !before.contains(&format!(" {}/", server.id.workload.namespace));
    // Another pod of the same StatefulSet has a claim of its own, which is not new.
    let is_same = |other: &String| {
        other == source
            || *before == server.id.workload.to_string()
                && other.replace(&new.pod, &old.pod) == *source
    };
    if new.persistence.source.as_ref().is_some_and(is_same) && !is_moved {
        return None;
    }
    let name = new.persistence.volume.as_deref().unwrap_or_default();
    let pointer = match (workload.claim_template(name), workload.volume(name)) {
        _ if is_moved => "/metadata/namespace".to_owned(),
        (Some(_), _) if *before != server.id.workload.to_string() => "/metadata/name".to_owned(),
        (Some((template, _)), _) => format!("{template}/metadata/name"),
        (None, Some((volume, _))) => format!("{volume}/persistentVolumeClaim/claimName"),
        (None, None) => format!("{}/volumeMounts", server.id.pointer),
    };
    let now = match &new.persistence.source {
        Some(other) if is_moved => {
            format!("starts on a new, empty {other} in namespace {}", server.id.workload.namespace)
        }
        Some(other) => format!("starts on the new, empty {other}"),
        None => format!("has no claim under its data directory {}", new.persistence.directory),
    };
    let verb = if context.observation.upgrade.as_ref()?.claim_deletion.is_some() {
        "was"
    } else {
        "stays"
    };
    let explanation = context
        .explain(format!("Redis {now}; its data {verb} on {source}"))
        .about(workload.object, &pointer);
    Some(if workload.object.is_of_compose() {
        explanation
            .fix("Keep the volume's name and target, or copy the data to the new volume first.")
    } else {
        explanation
    })
}
