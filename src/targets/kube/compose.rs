//! Checks Compose services against the limits of a cluster, where each runs as a plain pod.

use crate::{
    base::assumption::VerdictEffect,
    manifest::{
        Object,
        json::{list, text},
        mentions_redis,
    },
    targets::{Applied, Capability, Unsupported},
};

/// Refuses services that use a fixed address, which would lead outside the run. Records which
/// services lose their files on a cluster, where every restart begins with a fresh file system.
pub(super) fn check_services(objects: &[Object], applied: &mut Applied) -> Result<(), Unsupported> {
    for service in objects {
        // Only objects that come from a Compose file have these settings.
        let Some(compose_settings) = service.compose_lifecycle() else { continue };
        let is_scaled_to_zero = service.json["spec"]["replicas"] == 0;
        if is_scaled_to_zero || applied.left_out(&service.key(), service.name()).is_some() {
            continue;
        }

        if let Some(host) = compose_settings.wiring.uses {
            let reason = format!(
                "{} uses {host}, which would lead out of the run; use the target local or docker",
                service.subject()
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
            applied.assumed.extend(service.files_lost_on_cluster(VerdictEffect::Helps));
        }
    }
    Ok(())
}
