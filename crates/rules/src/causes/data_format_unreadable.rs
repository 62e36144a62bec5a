//! Rule: after a change of the image, the new Redis cannot read the files of the old one.

use crate::{CauseRule, ManifestFacts, context::SymptomContext, explanation::Explanation};
use redis_conformance_base::image::FileCompatibility;
use redis_conformance_manifest::{FactSource, roles::Redis};
use redis_conformance_observation::{events::Event, wordings::Logged};

pub(super) const RULE: CauseRule = CauseRule {
    id: "data-format-unreadable",
    title: "The new Redis cannot read the files of the old one",
    explanation: "Redis cannot read the RDB format of a newer version, which the append-only file \
                  uses too. Redis 7.4 and later and Valkey 9 cannot read each other's files. \
                  Redis 6 does not find the append-only folder of Redis 7.",
    fix: "Keep the old image. To change it, start the new Redis on an empty volume and copy the \
          keys with a client.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Explains an upgrade that failed in a test run: the new Redis either refuses the RDB format and
/// does not start, or misses the append-only folder and starts empty.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let [old_image, new_image] = &context.observation.upgrade.as_ref()?.images;
    let place = context.facts.place_of_field(context.server_after_event(), "image");
    if context.is_down() {
        let mut new_logs = context.logs().filter(|log| !log.before_event);
        let line = new_logs.find_map(|log| log.find(Logged::UnreadableFormat))?;
        let why =
            format!("{new_image} does not start: it cannot read the RDB format of {old_image}");
        return Some(context.explain(why).at(place).quote(line));
    }

    let (old, new) = context.shard_with_loss_at_upgrade()?;
    if !old.persistence.append_only || !new.persistence.append_only {
        return None;
    }
    // Only a version that keeps its append-only files in a folder has `appenddirname`.
    let old_uses_folder = old.config.contains_key("appenddirname");
    let new_uses_single_file =
        !new.config.contains_key("appenddirname") && new.config.contains_key("appendfilename");
    if !old_uses_folder || !new_uses_single_file {
        return None;
    }

    let why = format!(
        "{new_image} started empty: it does not read the append-only folder and RDB format of \
         {old_image}"
    );
    Some(context.explain(why).at(place))
}

/// Predicts from the image tags alone that the Redis under test cannot read the files of `old`.
/// Returns `None` if it would not find those files.
pub(super) fn predict_from_tags(facts: &ManifestFacts<'_>, old: &Redis) -> Option<Explanation> {
    let new = facts.redis;
    let new_image = &new.server.id.image;
    let old_image = &old.server.id.image;
    let FileCompatibility::No { rdb: rdb_version, is_certain } =
        new_image.reads_files_of(old_image)?
    else {
        return None;
    };

    let finds_files = old.data.volume == new.data.volume;
    let ignores_rdb_version = facts
        .known_setting_or("rdb-version-check", "strict")
        .is_some_and(|mode| mode.eq_ignore_ascii_case("relaxed"));
    if !keeps_rdb_files(old) || !finds_files || ignores_rdb_version {
        return None;
    }

    let why = format!(
        "{new_image} would not start on the existing data: it cannot read the RDB format of \
         {old_image}, which is {rdb_version} or higher"
    );
    // The old tag may also stand for an earlier version, whose files can be read.
    let source =
        FactSource::written_if(is_certain, format!("the newest version of {old_image} is running"));
    Some(facts.blame_field("image", why).with_fact_source(source).for_event(Event::Upgrade))
}

/// Whether Redis writes files in the RDB format to a volume that outlives its pod.
pub(super) fn keeps_rdb_files(redis: &Redis) -> bool {
    let config = &redis.server.config;
    let writes_rdb = if config.is_on("appendonly", /* default */ false) {
        config.is_on("aof-use-rdb-preamble", /* default */ true)
    } else {
        !config.saves().is_empty()
    };
    writes_rdb && redis.data.volume.outlives_the_pod()
}
