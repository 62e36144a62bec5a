//! Finds the password that the Sentinels accept, among those that the manifests give them.

use crate::{
    manifest::roles::Server,
    steps::{
        Failure, Step, World,
        stage::{
            address::in_pod,
            live::{is_ending, is_of},
        },
    },
    traffic::{Answer, Endpoint, Limits, Secret},
    wait::{Look, Until},
};
use std::time::{Duration, Instant};

/// How long after Redis a Sentinel may start and still be asked.
const LATE: Duration = Duration::from_secs(20);
const LIMITS: Limits = Limits { connect_ms: 1000, answer_ms: 2000 };

/// The passwords in a Sentinel's configuration: `requirepass`, or an ACL rule of the default user.
fn configured(server: &Server) -> Vec<String> {
    let rules = server.config.settings("user").iter().filter(|user| user.values.first().is_some_and(|name| name == "default"));
    let of_rules = rules.filter(|user| !user.open).flat_map(|user| &user.values).filter_map(|rule| rule.strip_prefix('>'));
    let required = server.config.setting("requirepass").filter(|setting| !setting.open).and_then(|setting| setting.values.first());
    required.map(String::as_str).into_iter().chain(of_rules).filter(|password| !password.is_empty()).map(Into::into).collect()
}

impl World {
    /// Asks a running Sentinel, because a start script may set its password or leave it out.
    pub(in crate::steps) async fn log_in_to_sentinels(&mut self) -> Step {
        let roles = self.stage.roles()?;
        let Some(server) = roles.sentinels.first().map(|sentinel| &sentinel.server) else { return Ok(()) };
        let (id, (port, tls), configured) = (&server.id, server.entrance(), configured(server));
        let given = self.stage.passwords_in_pod(id)?.into_iter().filter_map(|password| password.value);
        let passwords: Vec<Secret> = configured.iter().cloned().chain(given).map(Secret::from).chain(self.stage.password()?).collect();
        if passwords.is_empty() || self.stage.applied()?.left_out(&id.workload, &id.name).is_some() {
            return Ok(());
        }
        configured.iter().for_each(|password| self.stage.evidence().secret(password));
        let anonymous = Endpoint { tls: self.stage.trusted(tls).await?, ..Endpoint::default() };
        let (target, client, began) = (self.stage.target().await?, self.client().await?, Instant::now());
        let poll = || async {
            let pods = target.list("Pod", Some(&id.workload.namespace)).await?;
            let running = pods.iter().filter(|pod| is_of(pod, &id.workload) && !is_ending(pod));
            'pods: for endpoint in running.filter_map(|pod| in_pod(&anonymous, pod, port)) {
                for password in std::iter::once(None).chain(passwords.iter().cloned().map(Some)) {
                    let login = Endpoint { password, ..endpoint.clone() };
                    let reply = client.command_within(&login, &["PING"], LIMITS).await?;
                    match &reply.answer {
                        Answer::Refused(reason) if ["NOAUTH", "WRONGPASS", "invalid password"].iter().any(|word| reason.contains(word)) => {
                        }
                        _ if reply.is_pong() || reply.is_denied() || reply.is_distrusted() => return Ok(Look::Ready(login.password)),
                        _ => continue 'pods,
                    }
                }
                return Err(Failure::skipped(format!(
                    "Sentinel accepts none of the passwords that the manifests give it ({}); let its start script take the password from a Secret unchanged",
                    id.place
                )));
            }
            // The step that waits for the Sentinels reports why they do not answer.
            let crashes = pods.iter().any(|pod| is_of(pod, &id.workload) && crate::target::hopeless(pod, &id.name, 1).is_some());
            if crashes || began.elapsed() > LATE {
                return Ok(Look::Ready(server.config.setting("requirepass").and(passwords.first().cloned())));
            }
            Ok(Look::NotYet("none answers".into()))
        };
        let limit = LATE + self.stage.patience();
        let password = Until::within(limit).every(Duration::from_millis(100)).met::<_, Failure, _>("a Sentinel to answer", poll).await?;
        password.iter().for_each(|password| self.stage.evidence().secret(password.expose()));
        self.stage.sentinel_password = password;
        Ok(())
    }
}
