//! The data directory is in the container itself.

use crate::{
    rules::{Rule, context::Context, explanation::Explanation},
    survival::persistence::Storage,
};

pub(super) const RULE: Rule = Rule {
    id: "data-on-no-volume",
    explanation: "No volume holds the data directory, so its files go with the container. A claim that is mounted at another path keeps \
        nothing.",
    fix: "Mount a persistent volume at the data directory. Copy the data first: the new directory starts empty.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let persistence = &context.restarted_shard()?.persistence;
    if !matches!(persistence.storage, Storage::Container | Storage::BesideClaim) {
        return None;
    }
    let (directory, container) = (&persistence.directory, context.facts.container(context.server())?);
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
    Some(beside.unwrap_or_else(|| context.explain(why + &context.facts.unused_claim(context.server()))).endangers_data())
}
