//! What a cluster cannot do for a Compose service, whose container is a plain pod here.

use crate::{
    base::assumption::Effect,
    manifest::{
        Object,
        json::{list, text},
        mentions_redis,
    },
    targets::{Applied, Capability, Unsupported},
};

/// Refuses the services whose addresses would lead out of the run, and records what the others
/// lose.
pub(super) fn judge(objects: &[Object], applied: &mut Applied) -> Result<(), Unsupported> {
    for service in objects {
        let Some(life) = service.life() else { continue };
        if service.json["spec"]["replicas"] == 0
            || applied.left_out(&service.key(), service.name()).is_some()
        {
            continue;
        }
        if let Some(host) = life.wiring.uses {
            let reason = format!(
                "{} uses {host}, which would lead out of the run; use the target local or docker",
                service.subject()
            );
            return Err(Unsupported {
                capability: Capability::Field("fixed addresses".into()),
                reason,
            });
        }

        // Redis itself writes only to its data directory.
        let container = &service.json["spec"]["template"]["spec"]["containers"][0];
        let has_script =
            !list(container, "/command").is_empty() || text(container, "/args/0").ends_with("sh");
        if has_script && mentions_redis(text(container, "/image")) {
            applied.assumed.extend(service.files_lost_on_cluster(Effect::Helps));
        }
    }
    Ok(())
}
