//! Rule: a change makes Redis look for its files elsewhere on the same volume.

use crate::{Category, CauseRule, context::SymptomContext, explanation::Explanation};

pub(super) const RULE: CauseRule = CauseRule {
    id: "data-path-changed",
    title: "The change makes Redis look for its files in another place",
    category: Category::DataLeftBehind,
    explanation: "A new `dir`, `subPath` or file name leaves the old files where they are, and \
                  Redis starts empty.",
    fix: "Keep the old path, or move the files in an init container before Redis starts.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Explains writes that were lost when a test run rolled out the change, if the directory or the
/// name of the data files differs between the old and the new Redis.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let (old, new) = context.shard_with_loss_at_upgrade()?;
    let facts = context.facts;
    let server = context.server_after_event();
    // This names a volume that outlives the pod, such as `claim data-redis-0`.
    let volume = old.persistence.source.as_ref()?;

    // `within` is the path within the volume. It changes with `dir` or with the mount's `subPath`.
    if old.persistence.within != new.persistence.within {
        let why = format!(
            "Redis looks for its data in {} of {volume}, and it is in {}",
            new.persistence.within, old.persistence.within
        );
        let sub_path_pointer = format!("{}/subPath", facts.redis.data.mount);
        let mut place = facts.workload(server)?.object.place_of(&sub_path_pointer);
        if old.persistence.directory != new.persistence.directory
            && let Some(dir_line) = facts.place_of_setting_or_mention(server, "dir")
        {
            place = dir_line;
        }
        return Some(context.explain(why).at(place));
    }

    let file_name_settings: &[&str] = if old.persistence.append_only {
        &["appenddirname", "appendfilename"]
    } else {
        &["dbfilename"]
    };
    for &setting in file_name_settings {
        if let Some(old_name) = old.config.get(setting)
            && let Some(new_name) = new.config.get(setting)
            && old_name != new_name
        {
            let why = format!(
                "{setting} changed from {old_name} to {new_name}, so Redis does not find its data"
            );
            return Some(
                context.explain(why).at(facts.place_of_setting_or_mention(server, setting)),
            );
        }
    }
    None
}
