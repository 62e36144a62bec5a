//! Writes the documentation of each rule, for the `explain` command.

use crate::CauseRule;
use redis_conformance_manifest::Vocabulary;

/// Returns the ids of all rules, sorted.
pub fn ids() -> Vec<&'static str> {
    let mut ids: Vec<&str> = CauseRule::all().map(|rule| rule.id).collect();
    ids.sort_unstable();
    ids
}

/// Returns a rule's reason, example and fix as Markdown, or `None` if no rule has this id.
pub fn explain(id: &str) -> Option<String> {
    let rule = CauseRule::with_id(id)?;

    let mut text = format!("## {id}\n\n{}\n", rule.explanation);
    if let Some([example, near_miss]) = rule.bad_and_good_example {
        text += &format!(
            "\n`check` reports:\n\n```yaml\n{example}\n```\n\nIt does not \
             report:\n\n```yaml\n{near_miss}\n```\n"
        );
    }
    if !rule.fix.is_empty() {
        text += &format!("\n**Fix:** {}\n", Vocabulary::OF_KUBERNETES.fill(rule.fix));
    }
    if rule.repair.is_some() {
        text += "\n`fix` tries a change for it.\n";
    }
    Some(text)
}
