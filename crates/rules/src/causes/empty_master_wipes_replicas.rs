//! Rule: a master restarts without its data, and its replicas copy the empty data set.
//!
//! The `run_id` of a member identifies its process, and the `uid` its pod.

use crate::{
    Category, CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation,
};
use redis_conformance_manifest::{
    Edit,
    applications::Use,
    roles::{ScriptCommand, Server, Volume},
};
use redis_conformance_observation::{
    events::Event,
    view::{HealthView, Member},
    wordings::Logged,
};
use redis_conformance_verdicts::{finding::Finding, rule_ids};

pub(crate) const RULE: CauseRule = CauseRule {
    id: rule_ids::EMPTY_MASTER_WIPES_REPLICAS,
    title: "A master restarts without its data and the replicas copy that",
    category: Category::DataRisk,
    explanation: "A master that restarts before a failover is still master. If it lost its data, \
                  each replica drops its own copy in a full resync. So does the old master if a \
                  replica restarts empty and is promoted before it has synced.",
    fix: "Give the master persistent data, or delay its restart until a replica is promoted.",
    confirm,
    check,
    timing_risk,
    bad_and_good_example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: |\n  appendonly no\n  \
         save \"\"",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: save \"\"",
    ]),
    repair: Some(repair),
    ..CauseRule::FALLBACK
};

/// Explains writes that a restart lost in a test run, although a replica had them. If another rule
/// knows why the master lost its data, the explanation begins with that cause.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    // The rule applies only if writes were lost and a master has restarted.
    context.shard_with_loss_at_restart()?;

    // Either a replica's log or its state can show that it copied the restarted master.
    let old_master = context.affected_member()?;
    let resync_line = find_resync_line(context, old_master);
    let replica_copied_master =
        resync_line.is_some() || replica_follows_restarted_master(context, old_master);
    if !replica_copied_master {
        return explain_promoted_empty_replica(context);
    }

    let why = "the master restarted without its data, and the replicas that had it were wiped by \
               a full resync";
    let explanation = match find_root_cause(context) {
        Some((rule, root_cause)) => {
            let mut fix =
                root_cause.fix.clone().unwrap_or_else(|| context.facts.words().fill(rule.fix));
            if context.observation.can_promote() {
                fix += " Or delay the master's restart until a replica is promoted.";
            }
            Explanation {
                why: format!("{}; so {why}", root_cause.why),
                reported_cause: Some(root_cause.cause()),
                fix: Some(fix),
                ..root_cause
            }
        }
        None => context.explain(why),
    };
    Some(explanation.quote(resync_line).fix_endangers_data())
}

/// Explains a loss that a former replica caused: it has no append-only file, restarted empty in its
/// pod, and was promoted before it had synced.
fn explain_promoted_empty_replica(context: &SymptomContext<'_>) -> Option<Explanation> {
    let shard = context.shard_with_lost_writes()?;
    // This is the pod of the master from which the test read its writes back after the event.
    let pod = &shard.read_back.as_ref()?.pod;
    let (promoted, _) = context.view().masters().find(|(master, _)| master.pod == *pod)?;
    let before = &context.observation.before.view;
    let was_replica_in_same_pod = before.replicas().any(|(replica, _)| replica.uid == promoted.uid);
    if !was_replica_in_same_pod || !has_started_as_master(context, promoted) {
        return None;
    }

    let server = context.facts.server_of(promoted);
    if may_have_append_only_file(context, server) {
        return None;
    }

    let view_while_empty = context.views_since_event().find(|view| has_no_keys(view, promoted))?;
    let wiped = find_wiped_replica(view_while_empty, context.view(), promoted)?;
    let why = format!(
        "{pod} restarted empty, with appendonly off, and became master before it had synced; {} \
         had the data and was wiped by a full resync",
        wiped.pod
    );
    let explanation = Explanation::new(server, why).at(server.config.place_of("appendonly"));
    let fix = super::persistence_off::RULE.fix;
    Some(explanation.fix(fix).with_member_states(view_while_empty).fix_endangers_data())
}

/// Whether the manifests turn the append-only file on, or do not show that it is off.
fn may_have_append_only_file(context: &SymptomContext<'_>, server: &Server) -> bool {
    // A start is hidden if the manifests do not show all of it, as with a script inside the image.
    // Such a script may change any setting.
    let mut all_redis = context.facts.roles.redis.iter();
    let has_hidden_start =
        all_redis.any(|redis| redis.server.id == server.id && redis.hidden_start.is_some());
    let is_unknown = has_hidden_start || server.config.unknown("appendonly").is_some();
    is_unknown || server.config.is_on("appendonly", /* default */ false)
}

/// Whether the member's process has no keys in this view.
fn has_no_keys(view: &HealthView, member: &Member) -> bool {
    view.redis().any(|(other, redis)| other.run_id == member.run_id && redis.keys == 0)
}

/// Returns a Redis that had keys in the view `earlier`, and is in sync with `master` in `later`.
fn find_wiped_replica<'v>(
    earlier: &'v HealthView,
    later: &HealthView,
    master: &Member,
) -> Option<&'v Member> {
    for (member, redis) in earlier.redis() {
        let has_synced =
            later.replicas_of(master).any(|(replica, _)| replica.run_id == member.run_id);
        if redis.keys > 0 && has_synced {
            return Some(member);
        }
    }
    None
}

/// Returns the first other rule that explains why the master lost its data, with its explanation.
fn find_root_cause(context: &SymptomContext<'_>) -> Option<(&'static CauseRule, Explanation)> {
    super::RULES
        .iter()
        .filter(|rule| rule.id != RULE.id)
        .find_map(|rule| Some((rule, (rule.confirm)(context)?)))
}

/// Whether a replica of the old master, which had the data, later replicates from a master that
/// started after the event began.
fn replica_follows_restarted_master(context: &SymptomContext<'_>, old_master: &Member) -> bool {
    let before = &context.observation.before.view;
    for view in context.views_since_event() {
        for (master, _) in view.masters() {
            let has_old_replica = view
                .replicas_of(master)
                .any(|(replica, _)| was_replica_of(before, old_master, replica));
            if has_old_replica && has_started_as_master(context, master) {
                return true;
            }
        }
    }
    false
}

/// Whether the same process was a replica of `master` in the view `before`.
fn was_replica_of(before: &HealthView, master: &Member, member: &Member) -> bool {
    member.run_id.is_some()
        && before.replicas_of(master).any(|(replica, _)| replica.run_id == member.run_id)
}

/// Whether the process started after the event began, and was never a connected replica. A replica
/// would have got the data from another Redis.
fn has_started_as_master(context: &SymptomContext<'_>, master: &Member) -> bool {
    let before = &context.observation.before.view;
    if before.members.iter().any(|member| member.run_id == master.run_id) {
        return false;
    }

    let mut replicas = context.views_since_event().flat_map(HealthView::replicas);
    !replicas.any(|(replica, redis)| replica.run_id == master.run_id && redis.link_up)
}

/// Returns the log line in which a replica dropped the old master's data in a full resync. If the
/// replica restarted too, only its log shows that it had the data.
///
/// A replication id names one history of the data, and a restarted master has a new one. So the log
/// must mention the old id, and after that its last full resync must name another.
fn find_resync_line<'a>(context: &SymptomContext<'a>, old_master: &Member) -> Option<&'a str> {
    let old_id = &old_master.redis()?.replication_id;
    for log in context.observation.logs.iter().filter(|log| log.pod != old_master.pod) {
        let Some(index) = log.lines.iter().rposition(|line| Logged::FullResync.is_in(line)) else {
            continue;
        };
        let (earlier, resync) = (&log.lines[..index], &log.lines[index]);
        let knew_old_id = earlier.iter().any(|line| line.contains(old_id));
        if knew_old_id && !resync.contains(old_id) && !is_still_empty(earlier) {
            return Some(resync.as_str());
        }
    }
    None
}

/// Whether a replica has loaded a snapshot without keys, and has not synced with a master.
///
/// Even with `save ""`, a replica stores the snapshot of its first sync. After a restart that gives
/// it the old replication id, but none of the later writes.
fn is_still_empty(lines: &[String]) -> bool {
    let has_logged = |logged: Logged| lines.iter().any(|line| logged.is_in(line));
    has_logged(Logged::NoKeysLoaded) && !has_logged(Logged::InSync)
}

/// Predicts the wipe from the manifests alone, for a Redis with Sentinels and without persistence.
fn check(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    if !facts.is_watched_by_sentinels() || !writes_nothing_to_disk(facts) {
        return None;
    }
    let why = "a master that restarts before the Sentinels notice would wipe its replicas: it \
               writes nothing to disk";
    Some(facts.blame_setting("save", why))
}

/// Whether both the append-only file and snapshots are known to be off.
fn writes_nothing_to_disk(facts: &ManifestFacts<'_>) -> bool {
    facts
        .persistence()
        .is_some_and(|(append_only, saves_snapshots)| !append_only && !saves_snapshots)
}

/// Reports the wipe that [`check`] predicts as a matter of timing, which a test run may escape by
/// luck.
///
/// The wipe happens if the master is back before the Sentinels have promoted a replica. A start
/// script avoids that if it sleeps for longer than `down-after-milliseconds`, or asks the Sentinels
/// who the master is.
fn timing_risk(facts: &ManifestFacts<'_>) -> Option<Explanation> {
    let explanation = check(facts)?;
    let monitors = facts.sentinels().into_iter().flat_map(|sentinel| &sentinel.monitors);
    let down_after_ms = monitors.map(|monitor| monitor.down_after).max().unwrap_or(0);

    // The container's own script is the last one. Those of the init containers do not count,
    // because they do not run again when a container restarts.
    let scripts = facts.scripts(&facts.redis.server);
    let own_script = scripts.last()?;
    let avoids_race = own_script.at_start().any(|command| {
        may_sleep_longer(command, down_after_ms) || super::second_master::queries_sentinel(command)
    });
    if avoids_race {
        return None;
    }
    Some(explanation.for_event(Event::ContainerKilled))
}

/// Whether the command is a `sleep` for longer than this time, or for an unknown time.
fn may_sleep_longer(command: &ScriptCommand, milliseconds: u64) -> bool {
    command.program() == "sleep"
        && whole_seconds(command).is_none_or(|seconds| seconds.saturating_mul(1000) > milliseconds)
}

/// Parses the argument of `sleep`, such as `5`, `5s` or `5.5`, and drops the fraction.
fn whole_seconds(sleep: &ScriptCommand) -> Option<u64> {
    let duration = sleep.arguments().first()?;
    duration.split(['.', 's']).next()?.parse().ok()
}

/// Turns on the append-only file. That helps only on a volume that outlives the pod, so any other
/// volume is replaced too.
fn repair(facts: &ManifestFacts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    // A cache that turns all persistence off does so on purpose.
    if facts.usage.kind() == Some(Use::Cache) && writes_nothing_to_disk(facts) {
        return None;
    }

    let volume_edits = match &facts.redis.data.volume {
        Volume::Container => super::data_on_no_volume::repair(facts, finding),
        volume if volume.outlives_the_pod() => None,
        _ => super::data_on_temporary_volume::repair(facts, finding),
    };
    let mut edits = super::persistence_off::repair(facts, finding)?;
    edits.extend(volume_edits.unwrap_or_default());
    Some(edits)
}
