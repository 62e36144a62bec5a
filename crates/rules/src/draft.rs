//! Turns a rule's explanation of a cause into the finding that is reported. Every finding of a rule
//! is made here.
//!
//! In between it is a draft, which can still be merged with another or change its impact. The
//! impact says how serious the cause is if all its facts are true, and each `FactSource` says how
//! certain one fact is. The severity follows from both.

use crate::{
    Category, CauseRule,
    explanation::Explanation,
    push_new,
    severity::{FindingImpact, severity},
};
use redis_conformance_manifest::{FactSource, Vocabulary};
use redis_conformance_verdicts::finding::{Basis, Finding, Fix};

/// The first words that get a capital letter. Any other may be the name of a pod or a setting,
/// which keeps its case.
const CAPITALIZED_WORDS: [&str; 9] =
    ["the ", "a ", "no ", "two ", "clients ", "nothing ", "drains ", "after ", "user "];

/// A finding that has no severity yet.
pub(super) struct FindingDraft {
    /// [`Self::finish`] overwrites its severity.
    pub(super) finding: Finding,
    pub(super) category: Category,
    pub(super) impact: FindingImpact,
    /// How each fact of the finding is known.
    sources: Vec<FactSource>,
}

impl FindingDraft {
    pub(super) fn new(rule: &CauseRule, explanation: Explanation, words: &Vocabulary) -> Self {
        let text = sentence(&explanation.why, explanation.quote.as_deref());
        let advice = explanation.fix.unwrap_or_else(|| words.fill(rule.fix));
        let fix = Fix {
            kind: explanation.fix_kind,
            ..Fix::advice(advice, !explanation.fix_endangers_data)
        };

        let finding = Finding {
            title: Some(words.fill(rule.title)),
            basis: if explanation.predicted { Basis::Predicted } else { Basis::Observed },
            events: explanation.event.into_iter().collect(),
            evidence: explanation.evidence,
            reason: explanation.reason,
            fix: if fix.text.is_empty() { None } else { Some(fix) },
            ..Finding::warning(rule.id, explanation.subject, text, explanation.place)
        };
        Self {
            finding,
            category: rule.category,
            impact: explanation.impact,
            sources: explanation.sources,
        }
    }

    /// Whether this rule made the draft.
    pub(super) fn is_from_rule(&self, rule: &CauseRule) -> bool {
        self.finding.id == rule.id
    }

    /// Adds a fact that shows at least this impact.
    pub(super) fn raise(&mut self, impact: FindingImpact, source: FactSource) {
        self.impact = self.impact.max(impact);
        push_new(&mut self.sources, source);
    }

    /// Appends the draft to the list, or merges it into the draft with the same id and subject.
    /// Returns its index in the list.
    pub(super) fn add_to(self, drafts: &mut Vec<Self>) -> usize {
        let Some(index) = drafts.iter().position(|draft| draft.has_same_cause(&self)) else {
            drafts.push(self);
            return drafts.len() - 1;
        };
        drafts[index].merge(self);
        index
    }

    fn has_same_cause(&self, other: &Self) -> bool {
        self.finding.id == other.finding.id && self.finding.subject == other.finding.subject
    }

    /// Keeps the more severe of the two drafts, and adds the location and evidence of the other.
    fn merge(&mut self, mut other: Self) {
        // The drafts are swapped whole, so that an impact stays with its own facts.
        let rank = |draft: &Self| (severity(draft.impact, &draft.sources), draft.impact);
        if rank(&other) > rank(self) {
            std::mem::swap(self, &mut other);
        }

        let kept = &mut self.finding;
        let merged = other.finding;
        if let Some(place) = &merged.place
            && kept.place.as_ref() != Some(place)
        {
            let also_at = format!(" Also at line {} of {}: ", place.line, place.file.display());
            if !kept.text.contains(&also_at) {
                kept.text.push_str(&also_at);
                kept.text.push_str(&merged.text);
            }
        }
        for line in merged.evidence {
            push_new(&mut kept.evidence, line);
        }
    }

    /// Returns the finding with its severity. Its text names each fact that is not certain.
    pub(super) fn finish(self) -> Finding {
        let mut finding = Finding {
            severity: severity(self.impact, &self.sources),
            is_hint: self.impact == FindingImpact::Hint,
            is_failure: self.impact == FindingImpact::Failure,
            ..self.finding
        };

        let mut guesses = Vec::new();
        for source in self.sources {
            match source {
                FactSource::Observed | FactSource::Written => {}
                FactSource::Inferred(guess) => push_new(&mut guesses, guess),
                // A difference between the run and production may be the cause. It is added as a
                // sentence, and its remedy replaces the fix.
                FactSource::Assumed { record, remedy } => {
                    let (first_letter, rest) =
                        record.text.split_at_checked(1).unwrap_or(("", &record.text));
                    finding.text.extend([" ", &first_letter.to_uppercase(), rest, "."]);
                    finding.assumed.push(*record);
                    let is_safe_for_data = true;
                    finding.fix = Some(Fix::advice(remedy, is_safe_for_data));
                }
            }
        }

        if !guesses.is_empty() {
            let assumes = format!("This assumes that {}.", guesses.join(", and that "));
            finding.text.extend([" ", &assumes]);
            finding.assumes = Some(assumes);
        }
        finding
    }
}

/// Joins a cause and the line that it quotes into a sentence.
fn sentence(why: &str, quote: Option<&str>) -> String {
    let quote = quote.map_or_default(|quote| format!(" (\"{quote}\")"));
    let mut text = format!("{}{quote}", why.trim_end_matches('.'));
    if !text.ends_with('?') {
        text.push('.');
    }
    if CAPITALIZED_WORDS.iter().any(|word| text.starts_with(word)) {
        text[..1].make_ascii_uppercase();
    }
    text
}
