//! Steps about TLS: whom clients trust, and who answers without it.

use crate::{
    base::assumption::{Assumption, Effect, Kind},
    plan::spec::declare,
    scenario::{
        runbook::Block,
        steps::{
            Failure, Step, World,
            redis::settings,
            runbook,
            runbook::{CERTIFICATE_PROCEDURE, the_runbook_is_carried_out},
            stage::{
                Stage,
                invented::supply,
                variants::{access::TLS_SECRET, configure},
            },
            words::unescaped,
        },
    },
    survival::traffic::{Answer, Endpoint, Verify, was_not_sent},
};
use cucumber::{given, then, when};
use std::collections::BTreeSet;
use tempfile::TempPath;

impl Stage {
    /// The namespaces of the manifests and nothing else: what a document lays into them before it
    /// applies the rest has a place.
    pub(in crate::scenario::steps) async fn only_namespaces_are_there(&mut self) -> Step {
        let set = self.rendered(".").await?;
        let mut namespaces = self.namespaces_in_no_file(&set.objects).await?;
        namespaces.extend(set.of_kind("Namespace").cloned());
        self.keep_set(set);
        self.target().await?.apply(&namespaces).await?;
        Ok(())
    }
}

/// Creates a self-signed certificate and its key as files with these names, for the commands of a
/// later step.
#[given(expr = "a certificate for Redis is in {string}, and its key in {string}")]
async fn a_certificate_is_in(world: &mut World, certificate: String, key: String) -> Step {
    world.stage.only_namespaces_are_there().await?;
    let folder = world.stage.evidence().folder().to_owned();
    let leaves = |file: &&String| {
        world.stage.trust().is_confined() && (file.starts_with('/') || file.contains(".."))
    };
    if let Some(file) = [&certificate, &key].into_iter().find(leaves) {
        return Err(Failure::skipped(world.stage.trust().refuse_path(file.as_ref())));
    }
    // The key is no evidence.
    world.data.passing.push(
        TempPath::try_from_path(folder.join(&key))
            .map_err(|error| Failure::broken(error.to_string()))?,
    );
    let make = "mkdir -p -- \"$(dirname -- \"$CERTIFICATE\")\" \"$(dirname -- \
                \"$KEY\")\"\nopenssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 \
                -nodes -days 2 -subj /CN=redis -keyout \"$KEY\" -out \"$CERTIFICATE\"\n"
        .to_owned();
    let block = Block {
        place: world.stage.case.scenario.place.clone(),
        heading: String::new(),
        id: None,
        text: make,
        edits: Vec::new(),
    };
    runbook::run_block(
        world,
        "making a certificate",
        &block,
        &folder,
        &[("CERTIFICATE", &certificate), ("KEY", &key)],
    )
    .await
}

declare!(redis_has_a_certificate: RunsRunbook);
/// Runs the runbook's `tls-certificates`. Without one, generates a self-signed certificate in the
/// Secret `redis-tls`.
#[given("Redis has a certificate")]
async fn redis_has_a_certificate(world: &mut World) -> Step {
    match the_runbook_is_carried_out(world, CERTIFICATE_PROCEDURE.into()).await {
        Err(failure) if failure.cause().is_some_and(|cause| cause.absent) => {}
        done => return done,
    }
    let (namespace, roles) = (world.stage.redis()?.workload.namespace, world.stage.roles()?);
    let services: BTreeSet<&str> = roles
        .servers()
        .flat_map(|server| &server.services)
        .map(|service| service.key.name.as_str())
        .collect();
    let hosts = services.iter().map(|service| format!("{service}.{namespace}.svc.cluster.local"));
    let text = format!(
        "printf '[req]\\ndistinguished_name=name\\n[name]\\n' > openssl.cnf\nopenssl req -config \
         openssl.cnf -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 -subj \
         /CN=redis -addext \"subjectAltName=DNS:localhost$NAMES\" -keyout tls.key -out \
         tls.crt\ncp tls.crt ca.crt\nkubectl create secret generic {TLS_SECRET} -n \"$NAMESPACE\" \
         --from-file=ca.crt --from-file=tls.crt --from-file=tls.key\n"
    );
    let block = Block {
        place: world.stage.case.scenario.place.clone(),
        heading: String::new(),
        id: None,
        text,
        edits: Vec::new(),
    };
    let folder = tempfile::tempdir()
        .map_err(|error| Failure::broken(format!("no folder for keys: {error}")))?;
    let doubt = "TLS may not work with a generated certificate (add a block `# runbook: \
                 tls-certificates` to README.md)";
    world.stage.assumed.add(Assumption::new(Kind::Invented, Effect::Hinders, "certificate", doubt));
    world
        .stage
        .note(format!("the Secret {TLS_SECRET} holds a generated certificate, also as ca.crt"));
    let target = world.stage.target().await?;
    let names: String = hosts
        .map(|host| target.host(&host))
        .map(|host| format!(",DNS:{host},DNS:*.{host}"))
        .collect();
    runbook::run_block(
        world,
        "generating a certificate",
        &block,
        folder.path(),
        &[("NAMES", &names), ("NAMESPACE", &namespace)],
    )
    .await
}

/// Applies the overlay `tls` without a CA certificate, which the Secret does not contain.
#[when("TLS is turned on without a CA certificate")]
async fn tls_is_turned_on_with_that_secret(world: &mut World) -> Step {
    world.stage.apply_changed("tls", |_, set| configure(set, &[("tls-ca-cert-file", "")])).await
}

/// Redis must stop, and its log must contain this text.
#[then(expr = "Redis does not start, and logs {string}")]
async fn redis_does_not_start_and_logs(world: &mut World, words: String) -> Step {
    settings::redis_ends_with(world, &unescaped(&words)).await
}

/// The listening ports in `/proc/net/tcp` and `/proc/net/tcp6`.
fn listening(table: &str) -> BTreeSet<u16> {
    let port = |line: &str| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        let (_, port) = fields.get(1)?.rsplit_once(':')?;
        // The state of a socket that waits for connections.
        (*fields.get(3)? == "0A").then(|| u16::from_str_radix(port, 16).ok())?
    };
    table.lines().filter_map(port).collect()
}

/// Tries every open port of each Redis and Sentinel. Clients must get an answer with TLS and none
/// without.
#[then("no Redis and no Sentinel answers without TLS")]
async fn nobody_answers_without_tls(world: &mut World) -> Step {
    let (client, place) =
        (world.client().await?, world.stage.place_of_setting(&["port", "tls-port"]));
    let service = world.run().await?.service().await?.map(|service| service.host);
    let generated = world.stage.set()?.generated_certificate();
    // A built-in guarantee also covers the certificate that its document makes.
    if let Some(holder) = &generated
        && world.stage.case.is_built_in()
    {
        return Err(Failure::absent(supply(holder)));
    }

    let mut failures = Vec::new();
    for member in [world.every_redis().await?, world.every_sentinel().await?].concat() {
        let (endpoint, name) = (&member.endpoint, &member.container);
        // Applications check the name in the certificate. The names in a stand-in prove nothing.
        let host =
            member.host.as_ref().map(|host| format!("{host}.{}.svc.cluster.local", name.namespace));
        let strict = match host.or_else(|| service.clone()) {
            Some(host) if generated.is_none() => {
                Endpoint { verify: Verify::Full, ..endpoint.clone() }.certified_as(host)
            }
            _ => endpoint.clone(),
        };
        // Without a server, silence would prove nothing.
        let reply = client.command(&strict, &["PING"]).await?;
        // Our client prefers a plain port to that of TLS. The search of the ports names it.
        let lacks_tls = endpoint.tls.is_none() && member.server.tls.is_none();
        if lacks_tls || !reply.is_pong() {
            let change = if endpoint.tls.is_none() {
                "Set `tls-port` on every server."
            } else {
                "Use a valid certificate for the names of all pods."
            };
            failures.push(
                Failure::violated(format!("{name} does not answer over TLS: {reply}"))
                    .titled(&format!("{name} does not answer over TLS"))
                    .pointing_to(place.clone())
                    .fixed_by(change),
            );
            continue;
        }
        let ports = listening(
            &world.stage.ask(&member.container, &["sh", "-c", "cat /proc/net/tcp*"]).await?,
        );
        if !ports.contains(&endpoint.port) {
            return Err(Failure::broken(format!(
                "{name} answers on port {}, and is seen to listen on {ports:?}",
                endpoint.port
            )));
        }
        for port in ports {
            let stranger = Endpoint { tls: None, ..endpoint.at(endpoint.host.clone(), port) };
            let reply = client.command(&stranger, &["PING"]).await?;
            let is_sent_away = match &reply.answer {
                Answer::Value(_) => false,
                // A Redis that asks for a password speaks as well.
                Answer::Refused(why) => was_not_sent(why),
                Answer::Unknown(_) => true,
            };
            if !is_sent_away {
                let change =
                    format!("Close port {port}. For Redis and Sentinel, `port 0` does that.");
                failures.push(
                    Failure::violated(format!(
                        "{name} answers without TLS on port {port}: {reply}"
                    ))
                    .titled(&format!("{name} answers without TLS on port {port}"))
                    .pointing_to(place.clone())
                    .fixed_by(change),
                );
            }
        }
    }
    Failure::all(failures)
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
        assert_eq!(listening(table), BTreeSet::from([6379, 26629]));
    }
}
