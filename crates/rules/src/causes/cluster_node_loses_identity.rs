//! Rule: a node of a Redis Cluster restarts without its `nodes.conf`.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::view::{HealthView, Member, RedisStatus};

pub(super) const RULE: CauseRule = CauseRule {
    id: "cluster-node-loses-identity",
    title: "A cluster node forgets its identity at a restart",
    explanation: "`nodes.conf` holds the id, slots and peers of a node. Without it the node \
                  starts as a stranger to the cluster.",
    fix: "Keep `cluster-config-file` on a {persistent_volume}, and do not remove it at the start. \
          Copy the current file there first.",
    confirm,
    check,
    bad_and_good_example: Some([
        "redis.conf: cluster-enabled yes\nvolume: {emptyDir: {}, persistentVolumeClaim: null}",
        "redis.conf: cluster-enabled yes",
    ]),
    ..CauseRule::FALLBACK
};

/// Explains a cluster that did not form again in a test run, if a node came back with an id that no
/// node knew before.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if !context.is_cluster_broken() {
        return None;
    }
    let view = context.view();
    let (new_node, _) =
        view.redis().find(|(member, redis)| started_with_new_id(context, member, redis))?;

    let server = context.facts.server_of(new_node);
    let why = format!(
        "the cluster does not form again: {} lost its nodes.conf and came back with a new node id",
        new_node.pod
    );
    let explanation = Explanation::new(server, why)
        .at(ManifestFacts::place_of_setting(server, "cluster-config-file"))
        .quote(context.cluster_down_error());
    Some(explanation.with_member_states(view).fix_endangers_data())
}

/// Whether the node has a new id, and its process was never seen with an old one. A process that
/// changes its id has read `nodes.conf`, and was reset later.
fn started_with_new_id(context: &SymptomContext<'_>, member: &Member, redis: &RedisStatus) -> bool {
    let view_before = &context.observation.before.view;
    let has_new_id = redis.myself().is_some_and(|node| !knows_node(view_before, &node.id));
    let had_old_id = context
        .views_since_event()
        .flat_map(HealthView::redis)
        .filter(|(seen, _)| seen.run_id.is_some() && seen.run_id == member.run_id)
        .filter_map(|(_, status)| status.myself())
        .any(|node| knows_node(view_before, &node.id));
    has_new_id && !had_old_id
}

/// Whether any Redis in the view lists this node id in `CLUSTER NODES`.
fn knows_node(view: &HealthView, node_id: &str) -> bool {
    view.redis().flat_map(|(_, redis)| &redis.cluster).any(|node| node.id == node_id)
}

/// Predicts from the manifests alone that `nodes.conf` is lost with the pod.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let is_cluster = facts.known_setting_or("cluster-enabled", "no")? == "yes";
    if !is_cluster || facts.redis.data.volume.outlives_the_pod() {
        return None;
    }
    // An absolute path may lead out of the data directory, to another volume.
    if facts.known_setting_or("cluster-config-file", "")?.starts_with('/') {
        return None;
    }

    let why = facts
        .words()
        .fill("a replaced {pod} would not rejoin the cluster: nodes.conf goes with the {pod}");
    Some(facts.blame_redis(why).at(facts.redis.data.place.clone()))
}
