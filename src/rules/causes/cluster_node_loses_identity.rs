//! A cluster node restarts without its `nodes.conf`.

use crate::rules::{Facts, Rule, context::Context, explanation::Explanation};

pub(super) const RULE: Rule = Rule {
    id: "cluster-node-loses-identity",
    title: "A cluster node forgets its identity at a restart",
    explanation: "`nodes.conf` holds the id, slots and peers of a node. Without it the node \
                  starts as a stranger to the cluster.",
    fix: "Keep `cluster-config-file` on a persistent volume, and do not remove it at the start. \
          Copy the current file there first.",
    confirm,
    check,
    example: Some([
        "redis.conf: cluster-enabled yes\nvolume: {emptyDir: {}, persistentVolumeClaim: null}",
        "redis.conf: cluster-enabled yes",
    ]),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    if !context.is_cluster_broken() {
        return None;
    }
    let known = |id: &str| {
        context
            .observation
            .before
            .view
            .redis()
            .any(|(_, redis)| redis.cluster.iter().any(|node| node.id == id))
    };
    let (member, _) = context
        .view()
        .redis()
        .find(|(_, redis)| redis.myself().is_some_and(|node| !known(&node.id)))?;
    let server = context.facts.server_of(member);
    let why = format!(
        "the cluster does not form again: {} lost its nodes.conf and came back with a new node id",
        member.pod
    );
    Some(
        Explanation::new(server, why)
            .at(Facts::setting(server, "cluster-config-file"))
            .quote(context.cluster_down())
            .roles(context.view())
            .endangers_data(),
    )
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_forgetful = facts.known("cluster-enabled", "no")? == "yes"
        && !facts.redis.data.volume.outlives_the_pod()
        && !facts.known("cluster-config-file", "")?.starts_with('/');
    is_forgetful.then(|| {
        facts
            .warn("a replaced pod would not rejoin the cluster: nodes.conf goes with the pod")
            .at(facts.redis.data.place.clone())
    })
}
