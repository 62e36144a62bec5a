//! Confirms that a derived variant took effect.
//!
//! A *derived variant* is a copy of the manifests with one change that this program has made, such
//! as a password. Until the change is confirmed, a failure may be its fault and does not count as a
//! violation. The scenario keeps that doubt as an [`Assumption`], and withdraws it on confirmation.

use super::{APPENDFSYNC_ALWAYS, NO_PERSISTENCE, NO_REPLICAS_REQUIRED, VARIANTS_TO_CONFIRM};
use crate::steps::{Failure, StepResult, World, stage::ScenarioStage};
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect};

impl ScenarioStage {
    /// Records that the scenario runs a derived variant, and notes what the variant changes. Does
    /// nothing for a variant that needs no confirmation.
    pub(in crate::steps) fn record_derived_variant(&mut self, name: &str) {
        let Some(variant) = VARIANTS_TO_CONFIRM.iter().find(|variant| variant.name == name) else {
            return;
        };
        self.note(format!("the variant {name} {}", variant.description));

        let text = format!(
            "the variant {name} that was derived from the manifests may not work (add your own as \
             overlays/{name})"
        );
        // This replaces the doubt about an earlier variant. With `Hinders`, a failure does not
        // count.
        self.assumptions.withdraw(AssumptionKind::UnconfirmedVariant);
        self.assumptions.add(Assumption::new(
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
    pub(in crate::steps) async fn confirm_variant(&mut self) -> StepResult {
        let doubt = self.stage.assumptions.last_of_kind(AssumptionKind::UnconfirmedVariant);
        let variant = doubt.map(|doubt| doubt.subject.clone());
        let database = 0;
        match variant.as_deref() {
            Some("password") => self.check_password_is_required().await?,
            Some("single") => self.confirm_settings(NO_REPLICAS_REQUIRED).await?,
            Some("appendfsync-always") => self.confirm_settings(APPENDFSYNC_ALWAYS).await?,
            // The remaining steps test the change itself, so the doubt stays.
            Some("no-persistence") => return self.confirm_settings(NO_PERSISTENCE).await,
            Some("tls") if self.endpoint(database).await?.tls.is_none() => {
                return Err(Failure::violated("Redis still serves clients without TLS"));
            }
            _ => return Ok(()),
        }

        self.stage.assumptions.withdraw(AssumptionKind::UnconfirmedVariant);
        Ok(())
    }
}
