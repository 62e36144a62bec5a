//! Confirms that a derived variant took effect. Until then a failure may be the fault of our change, and is no violation.

use super::{APPENDFSYNC_ALWAYS, NO_PERSISTENCE, SINGLE};
use crate::scenario::steps::{Failure, Step, World, stage::Stage};

/// What the program added to the user's manifests in this scenario.
#[derive(Debug, Default)]
pub(in crate::scenario::steps) struct Derived {
    /// The variant that a failure may be due to.
    unconfirmed: Option<String>,
    /// What it added, each in a word or two: `password`.
    pub(in crate::scenario::steps) added: Vec<&'static str>,
    /// Redis has a certificate that the program generated.
    pub(in crate::scenario::steps) certificate: bool,
}

impl Stage {
    /// Records that the scenario runs a derived variant, and says what it changes.
    pub(in crate::scenario::steps) fn runs_derived(&mut self, name: &str) {
        let Some((_, what, _)) = super::NEED_CONFIRMATION.iter().find(|(known, ..)| *known == name) else { return };
        self.note(format!("the variant {name} {what}"));
        self.derived.unconfirmed = Some(name.to_owned());
    }
}

impl World {
    /// Checks a derived variant once Redis is ready.
    pub(in crate::scenario::steps) async fn confirm_variant(&mut self) -> Step {
        match self.stage.derived.unconfirmed.clone().as_deref() {
            Some("password") => self.password_is_required().await?,
            Some("single") => self.confirm_settings(SINGLE).await?,
            Some("appendfsync-always") => self.confirm_settings(APPENDFSYNC_ALWAYS).await?,
            // The remaining steps test the change itself, so the doubt stays.
            Some("no-persistence") => return self.confirm_settings(NO_PERSISTENCE).await,
            Some("tls") if self.endpoint(0).await?.tls.is_none() => {
                return Err(Failure::violated("Redis still serves clients without TLS"));
            }
            _ => return Ok(()),
        }
        self.stage.derived.unconfirmed = None;
        Ok(())
    }

    /// The failure as the report shows it: no violation if a change of ours may have caused it.
    pub(in crate::scenario::steps) fn unless_derived(&self, failure: Failure) -> Failure {
        let Derived { unconfirmed, certificate, .. } = &self.stage.derived;
        let variant = unconfirmed
            .as_ref()
            .map(|name| format!("the variant {name} that was derived from the manifests does not work (add your own as overlays/{name})"));
        let generated = "TLS does not work with a generated certificate (add a block `# runbook: tls-certificates` to README.md)";
        failure.unless(variant.or_else(|| certificate.then(|| generated.to_owned())))
    }
}
