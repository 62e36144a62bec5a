//! Reaches each text and each location of a result that comes from the manifests or from the run,
//! so that a caller can take out a secret or rename a file.

use super::{Outcome, ScenarioResult, finding::Finding, survival::Survival};
use redis_conformance_base::capability::Capability;
use redis_conformance_manifest::Place;

impl ScenarioResult {
    /// Returns every text that may quote the manifests, a log or a reply.
    pub fn texts_mut(&mut self) -> Vec<&mut String> {
        let mut texts = match &mut self.outcome {
            Outcome::Passed => Vec::new(),
            Outcome::Failed { step, message } | Outcome::Broken { step, message } => {
                vec![step, message]
            }
            Outcome::Unsupported { capability: Capability::Program(image), reason } => {
                vec![image, reason]
            }
            Outcome::Unsupported { reason, .. } | Outcome::Skipped { reason } => vec![reason],
        };

        texts.extend(self.findings.iter_mut().flat_map(Finding::texts_mut));
        if let Some(cause) = &mut self.cause {
            texts.push(&mut cause.text);
            texts.extend(&mut cause.last_words);
        }
        for assumption in self.assumed.iter_mut().chain(&mut self.qualifiers) {
            texts.extend([&mut assumption.subject, &mut assumption.text]);
        }
        texts.extend(self.notes.iter_mut().map(|note| &mut note.text));
        texts.extend(&mut self.retried);
        texts.extend(&mut self.stated_title);
        texts.extend(self.steps.iter_mut().map(|step| &mut step.text));
        texts.extend(self.step_lines.iter_mut().map(|line| &mut line.text));
        texts.extend(self.checks.iter_mut().map(|check| &mut check.saw));
        if let Some(history) = &mut self.history {
            texts.extend(history.events.iter_mut().map(|event| &mut event.what));
        }
        if let Some(survival) = &mut self.survival {
            texts.extend(survival.texts_mut());
        }
        texts
    }

    /// Returns every location in the manifests that a report shows.
    pub fn places_mut(&mut self) -> Vec<&mut Place> {
        let mut places = Vec::from_iter(&mut self.manifests);
        places.extend(self.findings.iter_mut().flat_map(|finding| &mut finding.place));
        if let Some(history) = &mut self.history {
            places.extend(history.limit.iter_mut().flat_map(|limit| &mut limit.place));
        }
        if let Some(Survival { causes, details, .. }) = self.survival.as_deref_mut() {
            places.extend(causes.iter_mut().flat_map(|cause| &mut cause.place));
            places.extend(details.findings.iter_mut().flat_map(|finding| &mut finding.place));
        }
        places
    }
}

impl Survival {
    fn texts_mut(&mut self) -> Vec<&mut String> {
        let details = &mut self.details;
        let mut texts = Vec::from_iter(&mut self.reason);
        texts.extend(self.causes.iter_mut().map(|cause| &mut cause.text));
        texts.extend(details.findings.iter_mut().flat_map(Finding::texts_mut));
        texts.extend(&mut details.stalled);
        texts.extend(&mut details.clients);
        texts.extend(details.rollback.iter_mut().flat_map(|rollback| &mut rollback.failure));
        texts.extend(details.purpose.iter_mut().map(|purpose| &mut purpose.evidence));
        texts.extend(details.workers.iter_mut().filter_map(|worker| worker.listens.reason_mut()));
        texts
    }
}

impl Finding {
    /// The title of a rule is a fixed sentence, and is left out.
    pub(super) fn texts_mut(&mut self) -> Vec<&mut String> {
        let has_fixed_title = self.is_from_rule();
        let mut texts = vec![&mut self.text];
        texts.extend(&mut self.reason);
        texts.extend(&mut self.assumes);
        texts.extend(&mut self.evidence);
        if let Some(fix) = &mut self.fix {
            texts.push(&mut fix.text);
            texts.extend(&mut fix.steps);
        }
        if !has_fixed_title {
            texts.extend(&mut self.title);
        }
        texts
    }
}
