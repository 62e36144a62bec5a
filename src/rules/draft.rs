//! A finding that has no severity yet. Every finding of a rule is made here.

use crate::{
    manifest::Source,
    rules::{
        Category, Rule,
        explanation::Explanation,
        push_new,
        severity::{Impact, severity},
    },
    verdicts::finding::{ASSUMES, Basis, Finding, Fix},
};

pub(super) struct Draft {
    /// [`Self::finish`] overwrites its severity.
    pub(super) finding: Finding,
    pub(super) category: Category,
    pub(super) impact: Impact,
    sources: Vec<Source>,
}

impl Draft {
    pub(super) fn new(rule: &Rule, explanation: Explanation) -> Self {
        let quote = explanation.quote.map(|quote| format!(" (\"{quote}\")")).unwrap_or_default();
        let mut text = format!("{}{quote}", explanation.why.trim_end_matches('.'));
        text.extend((!text.ends_with('?')).then_some('.'));
        // Names of pods and settings keep their case.
        if ["the ", "a ", "no ", "two ", "clients ", "nothing ", "drains ", "after ", "user "]
            .iter()
            .any(|word| text.starts_with(word))
        {
            text[..1].make_ascii_uppercase();
        }
        let advice = explanation.fix.unwrap_or_else(|| rule.fix.to_owned());
        let fix =
            Fix { kind: explanation.fix_kind, ..Fix::advice(advice, !explanation.endangers_data) };
        let finding = Finding {
            title: Some(rule.title.to_owned()),
            basis: if explanation.predicted { Basis::Predicted } else { Basis::Observed },
            events: explanation.event.into_iter().collect(),
            evidence: explanation.evidence,
            fix: Some(fix).filter(|fix| !fix.text.is_empty()),
            ..Finding::warning(rule.id, explanation.subject, text, explanation.place)
        };
        Self {
            finding,
            category: rule.category,
            impact: explanation.impact,
            sources: explanation.sources,
        }
    }

    pub(super) fn is(&self, rule: &Rule) -> bool {
        self.finding.id == rule.id
    }

    /// Adds a fact that shows at least this impact.
    pub(super) fn raise(&mut self, impact: Impact, source: Source) {
        self.impact = self.impact.max(impact);
        push_new(&mut self.sources, source);
    }

    /// Adds it, or merges it into the one with its id and subject. Returns its index.
    pub(super) fn add_to(self, drafts: &mut Vec<Self>) -> usize {
        let is_same = |known: &Self| {
            known.finding.id == self.finding.id && known.finding.subject == self.finding.subject
        };
        let Some(index) = drafts.iter().position(is_same) else {
            drafts.push(self);
            return drafts.len() - 1;
        };
        drafts[index].merge(self);
        index
    }

    fn merge(&mut self, mut other: Self) {
        // An impact stays with its own facts.
        let rank = |draft: &Self| (severity(draft.impact, &draft.sources), draft.impact);
        if rank(&other) > rank(self) {
            std::mem::swap(self, &mut other);
        }
        let (known, new) = (&mut self.finding, other.finding);
        if let Some(place) = new.place.filter(|place| known.place.as_ref() != Some(place)) {
            let also = format!(" Also at line {} of {}: ", place.line, place.file.display());
            if !known.text.contains(&also) {
                known.text.extend([also, new.text]);
            }
        }
        new.evidence.into_iter().for_each(|line| push_new(&mut known.evidence, line));
    }

    /// The finding, which names each fact that is not certain.
    pub(super) fn finish(self) -> Finding {
        let mut finding = Finding {
            severity: severity(self.impact, &self.sources),
            is_hint: self.impact == Impact::Hint,
            ..self.finding
        };
        finding.is_failure = self.impact == Impact::Failure;
        let mut assumptions = Vec::new();
        for source in self.sources {
            match source {
                Source::Observed | Source::Written => {}
                Source::Inferred(assumption) => push_new(&mut assumptions, assumption),
                Source::Assumed { record, remedy } => {
                    let (first, rest) =
                        record.text.split_at_checked(1).unwrap_or(("", &record.text));
                    finding.text.extend([" ", &first.to_uppercase(), rest, "."]);
                    finding.assumed.push(*record);
                    finding.fix = Some(Fix::advice(remedy, true));
                }
            }
        }
        finding.text.extend(
            (!assumptions.is_empty())
                .then(|| format!("{ASSUMES}{}.", assumptions.join(", and that "))),
        );
        finding
    }
}
