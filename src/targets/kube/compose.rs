//! Checks the services of a Compose file against the limits of a Kubernetes cluster, where each
//! service runs as a plain pod.

use crate::{
    base::assumption::VerdictEffect,
    manifest::{
        Object,
        json::{list, text},
        mentions_redis,
    },
    targets::{Applied, Capability, Unsupported},
};

/// Refuses services that use a fixed address, which would lead outside the run.
///
/// Also records in `applied` which services lose their files on a cluster, where every restart
/// begins with a fresh file system.
pub(super) fn check_services(objects: &[Object], applied: &mut Applied) -> Result<(), Unsupported> {
    for service in objects {
        // Only objects that come from a Compose file have these settings.
        let Some(compose_settings) = service.compose_lifecycle() else { continue };
        let is_scaled_to_zero = service.json["spec"]["replicas"] == 0;
        if is_scaled_to_zero || lacks_image(service, applied) {
            continue;
        }

        let fixed_address = compose_settings.wiring.uses;
        if let Some(host) = fixed_address {
            let reason = format!(
                "{} uses {host}, which would lead out of the run; use the target local or docker",
                service.report_name()
            );
            return Err(Unsupported {
                capability: Capability::Field("fixed addresses".into()),
                reason,
            });
        }

        // Redis itself writes only to its data directory, but a start script may write elsewhere.
        let container = &service.json["spec"]["template"]["spec"]["containers"][0];
        let has_script =
            !list(container, "/command").is_empty() || text(container, "/args/0").ends_with("sh");
        if has_script && mentions_redis(text(container, "/image")) {
            // `Helps` makes the report say that a pass may depend on this difference from Compose.
            let differences = service.files_lost_on_cluster(VerdictEffect::Helps);
            applied.assumed.extend(differences);
        }
    }
    Ok(())
}

/// Whether the service's container is not started, because its image is not available.
fn lacks_image(service: &Object, applied: &Applied) -> bool {
    applied.left_out(&service.key(), service.name()).is_some()
}
