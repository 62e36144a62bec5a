//! A master restarts without its data and the replicas copy that.

use crate::{
    manifest::{
        Edit,
        applications::Use,
        roles::{Command, Volume},
    },
    rules::{Category, Facts, Rule, context::Context, explanation::Explanation},
    survival::{
        Event,
        view::{Member, View},
        wordings::Logged,
    },
    verdicts::{finding::Finding, rule_ids},
};

pub(in crate::rules) const RULE: Rule = Rule {
    id: rule_ids::EMPTY_MASTER_WIPES_REPLICAS,
    title: "A master restarts without its data and the replicas copy that",
    category: Category::DataRisk,
    explanation: "A master that restarts before a failover is still master. If it lost its data, \
                  each replica drops its own copy in a full resync.",
    fix: "Give the master persistent data, or delay its restart until a replica is promoted.",
    confirm,
    check,
    race,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: |\n  appendonly no\n  \
         save \"\"",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: save \"\"",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    context.restarted_shard()?;
    let master = context.member()?;
    let resync = logged_resync(context, master);
    if resync.is_none() && !follows_restarted_master(context, master) {
        return None;
    }
    let why = "the master restarted without its data, and the replicas that had it were wiped by \
               a full resync";
    let reason = super::RULES
        .iter()
        .filter(|rule| rule.id != RULE.id)
        .find_map(|rule| Some((rule, (rule.confirm)(context)?)));
    let explanation = match reason {
        Some((rule, reason)) => {
            let fix = format!(
                "{} Or delay the master's restart until a replica is promoted.",
                reason.fix.as_deref().unwrap_or(rule.fix)
            );
            Explanation {
                why: format!("{}; so {why}", reason.why),
                released: Some(reason.cause()),
                ..reason
            }
            .fix(fix)
        }
        None => context.explain(why),
    };
    Some(explanation.quote(resync).endangers_data())
}

/// Whether a replica that had the data has taken the replication id of a master that started after
/// the event began.
fn follows_restarted_master(context: &Context<'_>, old: &Member) -> bool {
    let before = &context.observation.before.view;
    let had_data = |member: &Member| {
        member.run_id.is_some()
            && before.replicas_of(old).any(|(replica, _)| replica.run_id == member.run_id)
    };
    // A new process that was a replica first got the data from another one.
    let was_replica = |member: &Member| {
        context
            .later_views()
            .flat_map(View::replicas)
            .any(|(replica, redis)| replica.run_id == member.run_id && redis.link_up)
    };
    let is_new = |member: &Member| {
        before.members.iter().all(|known| known.run_id != member.run_id) && !was_replica(member)
    };
    context.later_views().any(|view| {
        view.masters().any(|(master, _)| {
            view.replicas_of(master).any(|(replica, _)| had_data(replica)) && is_new(master)
        })
    })
}

/// A full resync of a replica that had the old replication id. Only the log shows that of a replica
/// that restarted too.
fn logged_resync<'a>(context: &Context<'a>, old: &Member) -> Option<&'a str> {
    let old_id = &old.redis()?.replication_id;
    context.observation.logs.iter().filter(|log| log.pod != old.pod).find_map(|log| {
        let since = log.lines.iter().map(String::as_str).skip_while(|line| !line.contains(old_id));
        since
            .filter(|line| Logged::FullResync.is_in(line))
            .last()
            .filter(|line| !line.contains(old_id))
    })
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_forgetful = facts.is_watched() && facts.persistence()? == (false, false);
    is_forgetful.then(|| {
        facts.warn_of(
            "save",
            "a master that restarts before the Sentinels notice would wipe its replicas: it \
             writes nothing to disk",
        )
    })
}

/// The restart races with the failover, unless the start waits or asks the Sentinels.
fn race(facts: &Facts<'_>) -> Option<Explanation> {
    let found = check(facts)?;
    let monitors = facts.sentinels().into_iter().flat_map(|sentinel| &sentinel.monitors);
    let down_after_ms = monitors.map(|monitor| monitor.down_after).max().unwrap_or(0);
    // Init containers do not run again when a container restarts.
    let scripts = facts.scripts(&facts.redis.server);
    let own = scripts.last()?;
    let is_ordered = own.at_start().any(|command| {
        may_sleep_longer(command, down_after_ms) || super::second_master::is_question(command)
    });
    (!is_ordered).then(|| found.of_event(Event::ContainerKilled))
}

fn may_sleep_longer(command: &Command, milliseconds: u64) -> bool {
    let seconds = command
        .arguments()
        .first()
        .and_then(|time| time.split(['.', 's']).next()?.parse::<u64>().ok());
    command.program() == "sleep"
        && seconds.is_none_or(|seconds| seconds.saturating_mul(1000) > milliseconds)
}

/// The append-only file helps only on a volume that outlives the pod. A cache that turns all
/// persistence off means it.
fn repair(facts: &Facts<'_>, finding: &Finding) -> Option<Vec<Edit>> {
    if facts.usage.kind() == Some(Use::Cache) && facts.persistence() == Some((false, false)) {
        return None;
    }
    let volume = match &facts.redis.data.volume {
        Volume::Container => super::data_on_no_volume::repair(facts, finding),
        volume if volume.outlives_the_pod() => None,
        _ => super::data_on_temporary_volume::repair(facts, finding),
    };
    Some([super::persistence_off::repair(facts, finding)?, volume.unwrap_or_default()].concat())
}
