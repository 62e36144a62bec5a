//! A master restarts without its data and the replicas copy that.

use crate::{
    manifest::{Edit, applications::Use, roles::Volume},
    rules::{Facts, Rule, context::Context, explanation::Explanation, logs},
    verdict::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "empty-master-wipes-replicas",
    explanation: "A master that restarts before a failover is still master. If it lost its data, each replica drops its own copy in a \
        full resync.",
    fix: "Give the master persistent data, or delay its restart until a replica is promoted.",
    confirm,
    check,
    example: Some([
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: |\n  appendonly no\n  save \"\"",
        "sentinel.conf: sentinel monitor m 10.0.0.1 6379 2\nredis.conf: save \"\"",
    ]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let shard = context.restarted_shard()?;
    let old_id = &context.member()?.redis()?.replication_id;
    let resync = context.observation.logs.iter().filter(|log| log.pod != shard.pod).find_map(|log| {
        let was_replica =
            context.observation.before.view.replicas().any(|(member, redis)| member.pod == log.pod && redis.replication_id == *old_id);
        let had_data = log.before_event && was_replica || logs::find(log, &[old_id]).is_some();
        logs::find(log, &["Full resync from"]).filter(|line| had_data && !line.contains(old_id))
    })?;
    let why = "the master restarted without its data, and the replicas that had it were wiped by a full resync";
    let reason = super::RULES.iter().filter(|rule| rule.id != RULE.id).find_map(|rule| Some((rule, (rule.confirm)(context)?)));
    let explanation = match reason {
        Some((rule, reason)) => {
            let fix = format!("{} Or delay the master's restart until a replica is promoted.", reason.fix.as_deref().unwrap_or(rule.fix));
            Explanation { why: format!("{}; so {why}", reason.why), released: Some(reason.cause()), ..reason }.fix(fix)
        }
        None => context.explain(why),
    };
    Some(explanation.quote(resync).endangers_data())
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let is_forgetful = !facts.sentinels().is_empty() && facts.persistence()? == (false, false);
    is_forgetful.then(|| {
        facts.warn_of("save", "a master that restarts before the Sentinels notice would wipe its replicas: it writes nothing to disk")
    })
}

/// The append-only file helps only on a volume that outlives the pod. A cache that turns all persistence off means it.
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
