//! Steps that give Redis a certificate, turn TLS on, and check that no server answers without TLS.
//!
//! The steps run their own `openssl` scripts like the blocks of a runbook, as a `Block`.

use crate::steps::{
    Failure, StepResult, World,
    redis::settings,
    runbook,
    runbook::{CERTIFICATE_PROCEDURE, the_runbook_is_carried_out},
    stage::{
        ScenarioStage,
        invented::supply_advice,
        variants::{access::TLS_SECRET, configure},
    },
    words::unescaped,
    world::runtime::ServerInstance,
};
use cucumber::{given, then, when};
use redis_conformance_base::assumption::{Assumption, AssumptionKind, VerdictEffect};
use redis_conformance_manifest::Place;
use redis_conformance_plan::spec::declare;
use redis_conformance_runbook::Block;
use redis_conformance_survival::run::route;
use redis_conformance_traffic::{Answer, Client, Endpoint, TlsVerification, was_not_sent};
use std::collections::BTreeSet;

/// A shell script that writes a self-signed certificate to `$CERTIFICATE` and its key to `$KEY`.
const CERTIFICATE_FILES_SCRIPT: &str = "\
    mkdir -p -- \"$(dirname -- \"$CERTIFICATE\")\" \"$(dirname -- \"$KEY\")\"\n\
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 \
    -subj /CN=redis -keyout \"$KEY\" -out \"$CERTIFICATE\"\n";

/// The state of a listening socket in `/proc/net/tcp`.
const TCP_LISTEN: &str = "0A";

impl ScenarioStage {
    /// Applies only the namespaces of the manifests, so that a runbook can create objects in them
    /// before the rest is applied.
    pub(in crate::steps) async fn apply_only_namespaces(&mut self) -> StepResult {
        // `.` stands for the manifests themselves, and not for a variant of them.
        let set = self.render_variant(".").await?;
        let mut namespaces = self.missing_namespaces(&set.objects).await?;
        namespaces.extend(set.of_kind("Namespace").cloned());
        self.replace_set(set);
        self.target().await?.apply(&namespaces).await?;
        Ok(())
    }
}

/// Creates a self-signed certificate and its key as files with these names, for the commands of a
/// later step.
#[given(expr = "a certificate for Redis is in {string}, and its key in {string}")]
async fn a_certificate_is_in(world: &mut World, certificate: String, key: String) -> StepResult {
    // The commands of the later step may put the files into a Secret, which needs its namespace.
    world.stage.apply_only_namespaces().await?;

    let folder = world.stage.folder_of_blocks().await?;
    // The scenario may come from an untrusted change, such as a pull request. The run is then
    // "confined", and a name such as `../tls.key` must not let it write outside the folder.
    for file in [&certificate, &key] {
        let may_leave_folder = file.starts_with('/') || file.contains("..");
        if world.stage.trust().is_confined() && may_leave_folder {
            return Err(Failure::skipped(world.stage.trust().refuse_path(file.as_ref())));
        }
    }

    let block = script_block(&world.stage, CERTIFICATE_FILES_SCRIPT.to_owned());
    runbook::run_block(
        world,
        "making a certificate",
        &block,
        &folder,
        &[("CERTIFICATE", &certificate), ("KEY", &key)],
    )
    .await
}

/// Wraps one of our own scripts in a runbook block, so that it can run like the user's blocks.
/// Messages about it point to the scenario, because no Markdown file contains it.
fn script_block(stage: &ScenarioStage, script: String) -> Block {
    Block {
        place: stage.case.scenario.place.clone(),
        heading: String::new(),
        id: None,
        text: script,
        edits: Vec::new(),
    }
}

declare!(redis_has_a_certificate: RunsRunbook);
/// Runs the runbook's `tls-certificates`. Without one, generates a self-signed certificate in the
/// Secret `redis-tls`.
#[given("Redis has a certificate")]
async fn redis_has_a_certificate(world: &mut World) -> StepResult {
    match the_runbook_is_carried_out(world, CERTIFICATE_PROCEDURE.into()).await {
        // The runbook has no such procedure.
        Err(failure) if failure.cause().is_some_and(|cause| cause.absent) => {
            generate_certificate_secret(world).await
        }
        result => result,
    }
}

/// Creates the TLS Secret, with a self-signed certificate for the Services of Redis and Sentinel
/// and for the pods behind them.
async fn generate_certificate_secret(world: &mut World) -> StepResult {
    let namespace = world.stage.redis()?.workload.namespace;
    let roles = world.stage.roles()?;
    let services: BTreeSet<&str> = roles
        .servers()
        .flat_map(|server| &server.services)
        .map(|service| service.key.name.as_str())
        .collect();

    let script = format!(
        "cd \"$(mktemp -d)\"\n\
         printf '[req]\\ndistinguished_name=name\\n[name]\\n' > openssl.cnf\n\
         openssl req -config openssl.cnf -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 \
         -nodes -days 2 -subj /CN=redis -addext \"subjectAltName=DNS:localhost$NAMES\" \
         -keyout tls.key -out tls.crt\n\
         cp tls.crt ca.crt\n\
         kubectl create secret generic {TLS_SECRET} -n \"$NAMESPACE\" \
         --from-file=ca.crt --from-file=tls.crt --from-file=tls.key\n"
    );
    let block = script_block(&world.stage, script);
    let folder = world.stage.folder_of_blocks().await?;

    // Record that the run invented the certificate. With `Hinders`, a later failure may be put
    // down to that certificate, and then does not count against the manifests.
    let doubt = "TLS may not work with a generated certificate (add a block `# runbook: \
                 tls-certificates` to README.md)";
    world.stage.assumptions.add(Assumption::new(
        AssumptionKind::Invented,
        VerdictEffect::Hinders,
        "certificate",
        doubt,
    ));
    let note = format!("the Secret {TLS_SECRET} holds a generated certificate, also as ca.crt");
    world.stage.note(note);

    let target = world.stage.target().await?;
    // Each name begins with a comma, because the script appends them to `DNS:localhost`.
    let mut alternative_names = String::new();
    for service in services {
        let host = target.host(&format!("{service}.{namespace}.svc.cluster.local"));
        alternative_names.push_str(&format!(",DNS:{host},DNS:*.{host}"));
    }

    runbook::run_block(
        world,
        "generating a certificate",
        &block,
        &folder,
        &[("NAMES", &alternative_names), ("NAMESPACE", &namespace)],
    )
    .await
}

/// Applies the overlay `tls` without a CA certificate, which the Secret does not contain.
#[when("TLS is turned on without a CA certificate")]
async fn tls_is_turned_on_with_that_secret(world: &mut World) -> StepResult {
    world.stage.apply_changed("tls", |_, set| configure(set, &[("tls-ca-cert-file", "")])).await
}

/// Redis must stop, and its log must contain this text.
#[then(expr = "Redis does not start, and logs {string}")]
async fn redis_does_not_start_and_logs(world: &mut World, text: String) -> StepResult {
    settings::await_exit_with_log(world, &unescaped(&text)).await
}

/// Returns the listening ports in the text of `/proc/net/tcp` and `/proc/net/tcp6`.
fn listening_ports(table: &str) -> BTreeSet<u16> {
    table.lines().filter_map(parse_listening_port).collect()
}

/// Returns the local port in one line of `/proc/net/tcp`. Returns `None` for the header, and for a
/// socket that does not listen.
fn parse_listening_port(line: &str) -> Option<u16> {
    let fields: Vec<&str> = line.split_whitespace().collect();
    let [_slot, local_address, _remote_address, state, ..] = fields[..] else { return None };
    if state != TCP_LISTEN {
        return None;
    }
    let (_, hex_port) = local_address.rsplit_once(':')?;
    u16::from_str_radix(hex_port, 16).ok()
}

/// Tries every open port of each Redis and Sentinel. Clients must get an answer with TLS and none
/// without.
#[then("no Redis and no Sentinel answers without TLS")]
async fn nobody_answers_without_tls(world: &mut World) -> StepResult {
    let client = world.get_or_start_client().await?;
    let place = world.stage.place_of_setting(&["port", "tls-port"]);
    let service_host = route::service_endpoint(&*world.get_or_start_run().await?)
        .await?
        .map(|service| service.host);
    // If the user's files lack the Secret with the certificate, the run has generated one.
    let generated_secret = world.stage.set()?.generated_certificate();
    // A built-in system is an example that ships with this program. Its scenario must also test
    // the certificate that the example's own instructions create. A generated certificate cannot
    // stand in for that one, so `absent` skips the step.
    if let Some(secret) = &generated_secret
        && world.stage.case.is_built_in()
    {
        return Err(Failure::absent(supply_advice(secret)));
    }

    let mut failures = Vec::new();
    for instance in [world.every_redis().await?, world.every_sentinel().await?].concat() {
        // The names in a generated certificate prove nothing, so they are not verified.
        let endpoint = if generated_secret.is_some() {
            instance.endpoint.clone()
        } else {
            endpoint_with_verified_name(&instance, service_host.clone())
        };

        // Silence without TLS proves something only if the server answers with TLS.
        match tls_failure(&client, &instance, &endpoint, place.as_ref()).await? {
            Some(failure) => failures.push(failure),
            None => {
                failures
                    .extend(plain_port_failures(world, &client, &instance, place.as_ref()).await?);
            }
        }
    }
    Failure::all(failures)
}

/// Returns an endpoint that checks the name in the certificate, as applications do. The name is
/// the pod's own, or else that of the Service. Without either, the endpoint is unchanged.
fn endpoint_with_verified_name(
    instance: &ServerInstance,
    service_host: Option<String>,
) -> Endpoint {
    let namespace = &instance.container.namespace;
    let pod_host =
        instance.host.as_ref().map(|host| format!("{host}.{namespace}.svc.cluster.local"));
    let endpoint = instance.endpoint.clone();
    match pod_host.or(service_host) {
        Some(host) => Endpoint { verify: TlsVerification::Full, ..endpoint }.certified_as(host),
        None => endpoint,
    }
}

/// Sends `PING` to the endpoint. Returns a failure if the server does not answer over TLS.
async fn tls_failure(
    client: &Client,
    instance: &ServerInstance,
    endpoint: &Endpoint,
    place: Option<&Place>,
) -> StepResult<Option<Failure>> {
    let reply = client.command(endpoint, &["PING"]).await?;
    // A server may have both `port` and `tls-port`. Our client then uses the plain port, so only
    // the server's settings show that it has TLS. It passes here, and `plain_port_failures` reports
    // the plain port.
    let has_tls = instance.endpoint.tls.is_some() || instance.server.tls.is_some();
    if has_tls && reply.is_pong() {
        return Ok(None);
    }

    let container = &instance.container;
    let fix = if instance.endpoint.tls.is_none() {
        "Set `tls-port` on every server."
    } else {
        "Use a valid certificate for the names of all pods."
    };
    let failure = Failure::violated(format!("{container} does not answer over TLS: {reply}"))
        .titled(&format!("{container} does not answer over TLS"))
        .pointing_to(place.cloned())
        .fixed_by(fix);
    Ok(Some(failure))
}

/// Sends `PING` without TLS to every listening port. Returns a failure for each port that answers.
async fn plain_port_failures(
    world: &mut World,
    client: &Client,
    instance: &ServerInstance,
    place: Option<&Place>,
) -> StepResult<Vec<Failure>> {
    let container = &instance.container;
    let endpoint = &instance.endpoint;
    let sockets =
        world.stage.exec_stdout(&instance.container, &["sh", "-c", "cat /proc/net/tcp*"]).await?;
    let ports = listening_ports(&sockets);
    // The server has just answered on this port. A list without it is incomplete, and could hide a
    // plain port too.
    if !ports.contains(&endpoint.port) {
        return Err(Failure::broken(format!(
            "{container} answers on port {}, and is seen to listen on {ports:?}",
            endpoint.port
        )));
    }

    let mut failures = Vec::new();
    for port in ports {
        let plain_endpoint = Endpoint { tls: None, ..endpoint.at(endpoint.host.clone(), port) };
        let reply = client.command(&plain_endpoint, &["PING"]).await?;
        let has_answered = match &reply.answer {
            Answer::Value(_) => true,
            // `Refused` is either an error from Redis, such as `NOAUTH`, or a connection that never
            // opened. Only the first is an answer.
            Answer::Refused(reason) => !was_not_sent(reason),
            Answer::Unknown(_) => false,
        };
        if has_answered {
            let fix = format!("Close port {port}. For Redis and Sentinel, `port 0` does that.");
            failures.push(
                Failure::violated(format!(
                    "{container} answers without TLS on port {port}: {reply}"
                ))
                .titled(&format!("{container} answers without TLS on port {port}"))
                .pointing_to(place.cloned())
                .fixed_by(fix),
            );
        }
    }
    Ok(failures)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_those_that_wait_for_connections() {
        let table = "  sl  local_address rem_address   st tx_queue rx_queue\n0: 00000000:18EB \
                     00000000:0000 0A 00000000:00000000 00:00000000\n1: 0100007F:8124 \
                     0100007F:18EB 01 00000000:00000000 00:00000000\n2: \
                     00000000000000000000000000000000:6805 00000000000000000000000000000000:0000 \
                     0A 00000000:00000000\n";
        assert_eq!(listening_ports(table), BTreeSet::from([6379, 26629]));
    }
}
