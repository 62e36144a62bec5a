//! What `explain` and `docs/reference/rules.md` say about each rule.

use crate::rules::Rule;

/// All ids, sorted.
pub(crate) fn ids() -> Vec<&'static str> {
    let mut ids: Vec<&str> = Rule::all().map(|rule| rule.id).collect();
    ids.sort_unstable();
    ids
}

/// A rule's reason, example and fix, as Markdown.
pub(crate) fn explain(id: &str) -> Option<String> {
    let rule = Rule::with_id(id)?;
    let mut text = format!("## {id}\n\n{}\n", rule.explanation);
    if let Some([example, near_miss]) = rule.example {
        text += &format!(
            "\n`check` reports:\n\n```yaml\n{example}\n```\n\nIt does not \
             report:\n\n```yaml\n{near_miss}\n```\n"
        );
    }
    if !rule.fix.is_empty() {
        text += &format!("\n**Fix:** {}\n", rule.fix);
    }
    text.extend(rule.repair.map(|_| "\n`fix` tries a change for it.\n"));
    Some(text)
}
