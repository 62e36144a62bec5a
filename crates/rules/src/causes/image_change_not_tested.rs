//! Rule: an image change was not tested, because the same local program ran in place of both
//! images.

use crate::{CauseRule, context::SymptomContext, explanation::Explanation};
use redis_conformance_observation::result::SymptomKind;

pub(super) const RULE: CauseRule = CauseRule {
    id: "image-change-not-tested",
    title: "One program stood in for the old and the new image",
    explanation: "The image changed, and the same program of this machine ran for both. Nothing \
                  shows that the new one reads the old files.",
    fix: "Run with access to the registry, or name a program for each image under `images:` in \
          the config file.",
    confirm,
    ..CauseRule::FALLBACK
};

fn confirm(context: &SymptomContext<'_>) -> Option<Explanation> {
    if context.symptom.kind != SymptomKind::SameStandIn {
        return None;
    }
    let why = format!("the new image was not tested: {}", context.symptom.text);
    let reason = Some(context.symptom.text.clone());
    Some(Explanation { reason, ..context.explain(why).at(context.place_of_field("image")) })
}
