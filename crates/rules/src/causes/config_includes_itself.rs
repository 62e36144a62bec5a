//! Rule: a config file includes itself.

use crate::{Category, CauseRule, context::SymptomContext, explanation::Explanation};

pub(super) const RULE: CauseRule = CauseRule {
    id: "config-includes-itself",
    title: "A config file includes itself",
    category: Category::Start,
    explanation: "Redis follows each `include` until its stack is full, and crashes without a \
                  message.",
    fix: "Remove the `include`, or name the file that was meant.",
    confirm,
    ..CauseRule::FALLBACK
};

/// The exit code after SIGSEGV.
const SEGMENTATION_FAULT: i32 = 139;

/// Explains a crash in a test run, if the config has a cycle of `include` lines and the server
/// ended with SIGSEGV or ran out of memory.
fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    let crash = context.crash()?;
    let (path, place) = context.server().config.include_cycle()?;
    let (reason, exit_code) = context.affected_member()?.last_exit.as_ref()?;
    if *exit_code != SEGMENTATION_FAULT && reason != "OOMKilled" {
        return None;
    }

    let why = format!("the server crashes while it reads its config: {path} includes itself");
    let evidence = vec![crash.text.clone()];
    Some(Explanation { evidence, ..context.explain(why).at(place.clone()) })
}
