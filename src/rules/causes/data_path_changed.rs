//! A change makes Redis look for its files elsewhere on the same volume.

use crate::{
    rules::{Category, Rule, context::Context, explanation::Explanation},
    survival::observation::Shard,
};

pub(super) const RULE: Rule = Rule {
    id: "data-path-changed",
    title: "The change makes Redis look for its files in another place",
    category: Category::DataLeftBehind,
    explanation: "A new `dir`, `subPath` or file name leaves the old files where they are, and \
                  Redis starts empty.",
    fix: "Keep the old path, or move the files in an init container before Redis starts.",
    confirm,
    ..Rule::UNKNOWN
};

fn confirm(context: &Context<'_>) -> Option<Explanation> {
    let (old, new) = context.upgraded_shard()?;
    let (server, source) = (context.new_server(), old.persistence.source.as_ref()?);
    if old.persistence.within != new.persistence.within {
        let why = format!(
            "Redis looks for its data in {} of {source}, and it is in {}",
            new.persistence.within, old.persistence.within
        );
        let mount = context
            .facts
            .workload(server)?
            .object
            .place_of(&format!("{}/subPath", context.facts.redis.data.mount));
        let setting = context
            .facts
            .setting_or_mention(server, "dir")
            .filter(|_| old.persistence.directory != new.persistence.directory);
        return Some(context.explain(why).at(setting.unwrap_or(mount)));
    }
    let names: &[&str] = if old.persistence.append_only {
        &["appenddirname", "appendfilename"]
    } else {
        &["dbfilename"]
    };
    names.iter().find_map(|name| {
        let value = |shard: &Shard| shard.config.get(*name).cloned();
        let (was, is) = value(old).zip(value(new)).filter(|(was, is)| was != is)?;
        let why = format!("{name} changed from {was} to {is}, so Redis does not find its data");
        Some(context.explain(why).at(context.facts.setting_or_mention(server, name)))
    })
}
