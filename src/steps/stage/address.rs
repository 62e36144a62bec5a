//! Where clients of a scenario find Redis and its Sentinels, and by what they are let in.

use crate::{
    fault::key_of,
    manifest::{Workload, json, roles, roles::Monitor},
    steps::{Failure, Step, stage::Stage},
    traffic::{Endpoint, Secret, Sentinels, Tls},
};
use serde_json::Value;

/// What is not here where a set has no Sentinels.
pub(in crate::steps) const NO_SENTINEL: &str = "no container runs Sentinel";

impl Stage {
    /// Where clients find Redis: its Service by name, or the pod itself where no Service leads to it.
    pub(in crate::steps) async fn endpoint(&mut self, database: u64) -> Step<Endpoint> {
        let redis = self.redis()?;
        let db = u32::try_from(database).map_err(|_| Failure::broken(format!("{database} is no database number")))?;
        let tls = self.trusted(redis.role.server.entrance().1).await?;
        let (password, mut sentinels) = (self.password()?, self.sentinels()?);
        if let Some(sentinels) = &mut sentinels {
            let roles = self.roles()?;
            sentinels.tls = self.trusted(roles.sentinels.first().and_then(|sentinel| sentinel.server.entrance().1)).await?;
        }
        let mut endpoint = Endpoint { db, password, tls, sentinels, ..Endpoint::default() };
        if let Some((host, port)) = redis.service_address() {
            (endpoint.host, endpoint.port) = (host, port);
            return Ok(endpoint);
        }
        self.note(format!("no Service leads to {}: clients connect to its pod", redis.workload));
        let pod = self.redis_pod().await?;
        let sentinels = endpoint.sentinels.take();
        let of_pod = redis.in_pod(&endpoint, &pod).ok_or_else(|| Failure::broken("the pod of Redis has no address"))?;
        Ok(Endpoint { sentinels, ..of_pod })
    }

    /// Redis' password, if its manifests give one.
    pub(in crate::steps) fn password(&self) -> Step<Option<Secret>> {
        let password = self.redis()?.role.password.and_then(|password| password.value).map(Secret::from);
        if let Some(password) = &password {
            self.evidence().secret(password.expose());
        }
        Ok(password)
    }

    /// The passwords that any container of this one's pod is given: an init container may write the configuration.
    pub(in crate::steps) fn passwords_in_pod(&self, id: &roles::ContainerId) -> Step<Vec<roles::Password>> {
        let set = self.set()?;
        let containers = set.get(&id.workload).and_then(Workload::of).into_iter().flat_map(|workload| workload.containers());
        Ok(containers.flat_map(|container| set.passwords_of(&roles::ContainerId { pointer: container.pointer, ..id.clone() })).collect())
    }

    /// Whom clients of a server trust: the authority that it trusts itself, by its certificate as the cluster has it now.
    pub(in crate::steps) async fn trusted(&mut self, tls: Option<&roles::Tls>) -> Step<Option<Tls>> {
        let Some(tls) = tls else { return Ok(None) };
        let Some((key, name)) = &tls.authority else {
            return Err(Failure::skipped(format!("it speaks TLS, and no Secret of its pod tells clients whom to trust ({})", tls.place)));
        };
        let missing = |what: String| Failure::violated_at(tls.place.clone(), format!("{what}, by which clients know whom they speak to"));
        let live = self.target().await?.get(key).await?.ok_or_else(|| missing(format!("there is no {key}")))?;
        let held = &live["data"][name];
        let text = if key.kind == "Secret" {
            json::bytes(held).and_then(|bytes| String::from_utf8(bytes).ok())
        } else {
            held.as_str().map(Into::into)
        };
        // A generated certificate cannot name the IP addresses that Sentinels may announce.
        let certified = self.derived.certificate.then(|| "localhost".to_owned());
        Ok(Some(Tls { authority: text.ok_or_else(|| missing(format!("{key} has no {name}")))?, name: certified }))
    }

    /// The master that the set's Sentinels watch, with the times that they are configured with.
    pub(in crate::steps) fn monitor(&self) -> Step<Monitor> {
        let roles = self.roles()?;
        let Some(sentinel) = roles.sentinels.first() else {
            return Err(Failure::absent(NO_SENTINEL));
        };
        let none = || Failure::violated_at(sentinel.server.id.place.clone(), "its Sentinel watches no master");
        sentinel.monitors.first().cloned().ok_or_else(none)
    }

    /// Who tells clients which Redis is master, without whom to trust; `None` where there are no Sentinels.
    pub(in crate::steps) fn sentinels(&self) -> Step<Option<Sentinels>> {
        let roles = self.roles()?;
        let Some(master) = roles.sentinels.iter().flat_map(|sentinel| &sentinel.monitors).next() else { return Ok(None) };
        let at = roles.sentinels.iter().flat_map(|sentinel| {
            let (owner, (port, tls)) = (&sentinel.server.id.workload, sentinel.server.entrance());
            let host = |name: String| if tls.is_some() { in_full(&name, &owner.namespace) } else { name };
            let headless = sentinel.server.services.iter().find(|service| service.headless && owner.kind == "StatefulSet");
            match (headless, sentinel.server.services.first()) {
                (Some(service), _) => {
                    let name = |number| host(format!("{}-{number}.{}", owner.name, service.key.name));
                    (0..sentinel.server.replicas.unwrap_or(1)).map(|number| (name(number), port)).collect()
                }
                (None, Some(service)) => vec![(host(service.key.name.clone()), service.port)],
                (None, None) => Vec::new(),
            }
        });
        let sentinels = Sentinels { master: master.name.clone(), at: at.collect(), password: self.sentinel_password.clone(), tls: None };
        Ok(Some(sentinels).filter(|sentinels| !sentinels.at.is_empty()))
    }
}

/// The name that certificates have, of what its own namespace calls by this one.
pub(in crate::steps) fn in_full(host: &str, namespace: &str) -> String {
    format!("{host}.{namespace}.svc.cluster.local")
}

/// A server in this very pod, by its address, which no certificate has: that of a pod of a StatefulSet has its name, any other the Service's.
pub(in crate::steps) fn in_pod(endpoint: &Endpoint, pod: &Value, port: u16) -> Option<Endpoint> {
    let name = stable_name(pod).map_or_else(|| endpoint.host.clone(), |name| in_full(&name, &key_of(pod).namespace));
    Some(endpoint.at(pod["status"]["podIP"].as_str()?, port).certified_as(name))
}

/// Under which a headless Service leads to the pod, and to the one that takes its place.
pub(in crate::steps) fn stable_name(pod: &Value) -> Option<String> {
    let part = |field: &str| pod["spec"][field].as_str().filter(|part| !part.is_empty());
    Some(format!("{}.{}", part("hostname")?, part("subdomain")?))
}
