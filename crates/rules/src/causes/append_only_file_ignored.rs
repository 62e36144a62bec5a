//! Rule: a change turns off the append-only file, which has the only copy of the data.

use crate::{Category, CauseRule, context::SymptomContext, explanation::Explanation, logs};
use redis_conformance_observation::wordings::Logged;

pub(super) const RULE: CauseRule = CauseRule {
    id: "append-only-file-ignored",
    title: "The change turns off the append-only file, which has the only copy of the data",
    category: Category::DataLeftBehind,
    explanation: "With `appendonly no`, Redis loads only the snapshot. An old Redis with `save \
                  \"\"` writes none when it stops.",
    fix: "Before the rollout, run `CONFIG SET save '3600 1'` on every Redis, so that it saves a \
          snapshot when it stops.",
    confirm,
    ..CauseRule::FALLBACK
};

/// Explains writes that were lost when a test run rolled out the change, if it turns `appendonly`
/// off and the old Redis saved no snapshot before the new one started.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let (old, new) = context.shard_with_loss_at_upgrade()?;
    let is_turned_off = old.persistence.append_only && !new.persistence.append_only;
    if !is_turned_off {
        return None;
    }

    let server = context.server_after_event();
    let setting_place = context.facts.place_of_setting_or_mention(server, "appendonly");
    let place = setting_place.or_else(|| context.facts.place_of_field(server, "args"));

    let cause = "the change turns off appendonly, so Redis ignores the append-only file";
    let Some(save_line) = context.log_before_event().and_then(logs::final_save) else {
        let why = format!("{cause}, and the old Redis saved no snapshot");
        return Some(context.explain(why).at(place));
    };

    let start_line = context.log_after_event()?.find(Logged::Initialized)?;
    if !logs::in_order(start_line, save_line) {
        return None;
    }
    let why = format!("{cause}, and it starts before the old Redis has saved a snapshot");
    let fix =
        "Keep `appendonly yes`. Or stop the old pod first: set `strategy.type` to `Recreate`.";
    Some(context.explain(why).at(place).fix(fix))
}
