//! Confirms that a derived variant took effect. Until then a failure may be the fault of our
//! change, and is no violation.

use super::{APPENDFSYNC_ALWAYS, NEED_CONFIRMATION, NO_PERSISTENCE, NO_REPLICAS_REQUIRED};
use crate::{
    base::assumption::{Assumption, AssumptionKind, VerdictEffect},
    scenario::steps::{Failure, StepResult, World, stage::ScenarioStage},
};

impl ScenarioStage {
    /// Records that the scenario runs a derived variant, and notes what the variant changes. Does
    /// nothing for a variant that needs no confirmation.
    pub(in crate::scenario::steps) fn runs_derived(&mut self, name: &str) {
        let Some(variant) = NEED_CONFIRMATION.iter().find(|variant| variant.name == name) else {
            return;
        };
        self.note(format!("the variant {name} {}", variant.description));

        let text = format!(
            "the variant {name} that was derived from the manifests may not work (add your own as \
             overlays/{name})"
        );
        self.assumed.withdraw(AssumptionKind::UnconfirmedVariant);
        self.assumed.add(Assumption::new(
            AssumptionKind::UnconfirmedVariant,
            VerdictEffect::Hinders,
            name,
            text,
        ));
    }
}

impl World {
    /// Checks that a derived variant took effect, once Redis is ready. If it did, later failures
    /// count as violations.
    pub(in crate::scenario::steps) async fn confirm_variant(&mut self) -> StepResult {
        let record = self.stage.assumed.last(AssumptionKind::UnconfirmedVariant);
        let variant = record.map(|record| record.subject.clone());
        match variant.as_deref() {
            Some("password") => self.password_is_required().await?,
            Some("single") => self.confirm_settings(NO_REPLICAS_REQUIRED).await?,
            Some("appendfsync-always") => self.confirm_settings(APPENDFSYNC_ALWAYS).await?,
            // The remaining steps test the change itself, so the doubt stays.
            Some("no-persistence") => return self.confirm_settings(NO_PERSISTENCE).await,
            Some("tls") if self.endpoint(0).await?.tls.is_none() => {
                return Err(Failure::violated("Redis still serves clients without TLS"));
            }
            _ => return Ok(()),
        }

        self.stage.assumed.withdraw(AssumptionKind::UnconfirmedVariant);
        Ok(())
    }
}
