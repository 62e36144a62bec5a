//! The new Redis cannot read the files of the old one.

use crate::{
    manifest::{Readable, Source, roles::Redis},
    rules::{Facts, Rule, context::Context, explanation::Explanation},
    survival::{Event, observation::Shard, wordings::Logged},
};

pub(super) const RULE: Rule = Rule {
    id: "data-format-unreadable",
    title: "The new Redis cannot read the files of the old one",
    explanation: "Redis cannot read the RDB format of a newer version, which the append-only file \
                  uses too. Redis 7.4 and later and Valkey 9 cannot read each other's files. \
                  Redis 6 does not find the append-only folder of Redis 7.",
    fix: "Keep the old image. To change it, start the new Redis on an empty volume and copy the \
          keys with a client.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let [old, new] = &context.observation.upgrade.as_ref()?.images;
    let place = context.facts.field(context.new_server(), "image");
    if context.is_down() {
        let line = context
            .logs()
            .filter(|log| !log.before_event)
            .find_map(|log| log.find(Logged::UnreadableFormat))?;
        return Some(
            context
                .explain(format!("{new} does not start: it cannot read the RDB format of {old}"))
                .at(place)
                .quote(line),
        );
    }
    let (before, after) = context.upgraded_shard()?;
    let has_folder = |shard: &Shard| {
        shard.persistence.append_only.then(|| shard.config.contains_key("appenddirname"))
    };
    (has_folder(before)? && !has_folder(after)? && after.config.contains_key("appendfilename"))
        .then(|| {
            context
                .explain(format!(
                    "{new} started empty: it does not read the append-only folder and RDB format \
                     of {old}"
                ))
                .at(place)
        })
}

/// The same by the tags alone, if the new Redis finds the files of the old one.
pub(super) fn by_tags(facts: &Facts<'_>, old: &Redis) -> Option<Explanation> {
    let (new, config) = (facts.redis, &old.server.config);
    let (reader, writer) = (&new.server.id.image, &old.server.id.image);
    let Readable::No { rdb, is_certain } = reader.reads_files_of(writer)? else { return None };
    let writes_rdb = if config.is_on("appendonly", false) {
        config.is_on("aof-use-rdb-preamble", true)
    } else {
        !config.saves().is_empty()
    };
    let finds_files = old.data.volume.outlives_the_pod() && old.data.volume == new.data.volume;
    let tries_anyway = facts
        .known("rdb-version-check", "strict")
        .is_some_and(|check| check.eq_ignore_ascii_case("relaxed"));
    let why = format!(
        "{reader} would not start on the existing data: it cannot read the RDB format of \
         {writer}, which is {rdb} or higher"
    );
    let source =
        Source::written_if(is_certain, format!("the newest version of {writer} is running"));
    (writes_rdb && finds_files && !tries_anyway)
        .then(|| facts.warn_at("image", why).rests_on(source).of_event(Event::Upgrade))
}
