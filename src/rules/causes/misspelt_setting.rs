//! A setting has a typing error.

use crate::{
    manifest::Edit,
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    verdicts::finding::Finding,
};

pub(super) const RULE: Rule = Rule {
    id: "misspelt-setting",
    title: "A setting has a typing error",
    explanation: "Redis exits at a setting that it does not know.",
    fix: "Correct the name.",
    confirm,
    check,
    example: Some(["redis.conf: apendfsync always", "redis.conf: appendfsync always"]),
    repair: Some(repair),
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let (name, meant) = misspelt(context.facts)?;
    Some(
        super::container_does_not_start::refused(context, name)?
            .fix(format!("Correct {name} to {meant}.")),
    )
}

fn check(facts: &Facts<'_>) -> Option<Explanation> {
    let (name, meant) = misspelt(facts)?;
    let why =
        format!("Redis would refuse to start: there is no setting {name}; did you mean {meant}?");
    Some(facts.warn_of(name, why).fails(facts.start_source()))
}

fn repair(facts: &Facts<'_>, _: &Finding) -> Option<Vec<Edit>> {
    let (name, meant) = misspelt(facts)?;
    Some(
        facts
            .redis
            .server
            .config
            .settings(name)
            .iter()
            .map(|setting| Edit::replace(&setting.place, "", name, meant))
            .collect(),
    )
}

/// Common settings that no other setting is within two letters of.
const NAMES: &str = "appendonly appendfsync appendfilename dbfilename maxmemory maxmemory-policy \
                     maxclients requirepass masterauth replicaof protected-mode \
                     min-replicas-to-write min-replicas-max-lag replica-priority \
                     replica-announce-ip cluster-enabled cluster-node-timeout cluster-config-file \
                     tcp-keepalive databases loglevel daemonize";

/// A name in the configuration, and the one that was meant.
fn misspelt<'a>(facts: &Facts<'a>) -> Option<(&'a str, &'static str)> {
    facts.redis.server.config.names().find_map(|name| Some((name, meant_setting(name)?)))
}

/// The setting that a name is a typing error for.
pub(crate) fn meant_setting(name: &str) -> Option<&'static str> {
    // Each letter that a setting lacks takes one edit.
    let has_its_letters =
        |known: &str| name.chars().filter(|letter| !known.contains(*letter)).count() <= 2;
    let mut similar = NAMES.split(' ').filter(|known| {
        *known != name && known.len().abs_diff(name.len()) <= 2 && has_its_letters(known)
    });
    similar.find(|known| (1..=2).contains(&strsim::damerau_levenshtein(name, known)))
}
