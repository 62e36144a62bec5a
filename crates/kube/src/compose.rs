//! Checks the services of a Compose file against the limits of a Kubernetes cluster, where each
//! service runs as a plain pod.

use redis_conformance_base::{
    assumption::{Assumption, AssumptionKind, VerdictEffect},
    capability::Capability,
    products::mentions_redis,
};
use redis_conformance_manifest::{
    Object,
    compose::{Restart, files_lost_on_cluster},
    json::{list, text},
    roles,
};
use redis_conformance_target::{Applied, Unsupported};
use serde_json::Value;

/// Refuses services that use a fixed address, which would lead outside the run.
///
/// Also records in `applied` which services lose their files on a cluster, where every restart
/// begins with a fresh file system, and which `redis-cli` commands are repeated there.
pub(super) fn check_services(objects: &[Object], applied: &mut Applied) -> Result<(), Unsupported> {
    for service in objects {
        // Only objects that come from a Compose file have these settings.
        let Some(compose_settings) = service.compose_lifecycle() else { continue };
        let is_scaled_to_zero = service.json["spec"]["replicas"] == 0;
        if is_scaled_to_zero || lacks_image(service, applied) {
            continue;
        }

        let fixed_address = &compose_settings.wiring.uses;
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
            let differences = files_lost_on_cluster(service, VerdictEffect::Helps);
            applied.assumed.extend(differences);
        } else if compose_settings.restart == Restart::Never && runs_redis_cli(container) {
            applied.assumed.push(repetition_caveat(service));
        }
    }
    Ok(())
}

fn runs_redis_cli(container: &Value) -> bool {
    let words = [list(container, "/command"), list(container, "/args")].concat();
    roles::commands_of(&words).iter().any(roles::ScriptCommand::is_redis_cli)
}

/// Returns the caveat for a `redis-cli` command that Docker runs once. A cluster repeats it, so it
/// may set Redis up although its first attempt fails.
fn repetition_caveat(service: &Object) -> Assumption {
    let name = service.written_name();
    let reason = format!(
        "on a cluster service {name} starts again whenever it exits, and Docker runs it once; use \
         the target local or docker"
    );
    let summary = format!("with {name} restarted by the test");
    Assumption::new(AssumptionKind::Caveat, VerdictEffect::Helps, summary, reason)
}

/// Whether the service's container is not started, because its image is not available.
fn lacks_image(service: &Object, applied: &Applied) -> bool {
    applied.left_out(&service.key(), service.name()).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;
    use redis_conformance_manifest::ManifestSet;

    #[rstest::rstest]
    #[case::without_a_policy("no", 1)]
    #[case::with_a_policy("on-failure", 0)]
    #[tokio::test]
    async fn a_command_that_docker_runs_once_qualifies_a_pass(
        #[case] policy: &str,
        #[case] count: usize,
    ) {
        let text = format!(
            "services:
  a: {{image: 'redis:7'}}
  link: {{image: 'redis:7', restart: '{policy}', command: redis-cli -h a replicaof b 6379}}"
        );
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("compose.yaml");
        std::fs::write(&file, text).expect("a Compose file");
        let set = ManifestSet::load(&file).await.expect("a set");
        let mut applied = Applied::default();

        check_services(&set.objects, &mut applied).expect("no fixed address");

        let subjects: Vec<&str> = applied.assumed.iter().map(|it| it.subject.as_str()).collect();
        assert_eq!(subjects, vec!["with link restarted by the test"; count]);
    }
}
