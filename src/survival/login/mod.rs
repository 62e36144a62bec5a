//! Finds how a client logs in to a Redis or Sentinel: port, TLS, user, password and renamed
//! commands.

mod container;
mod credentials;
mod material;
mod probe;
pub(crate) mod stranger;

use crate::{
    base::redact::Redactor,
    config_file::Config,
    manifest::{ManifestSet, Roles, roles::Server},
    survival::traffic::{Client, Endpoint, Limits, TrafficError},
    targets::{ContainerRef, Target},
};
use container::listening_port;
use credentials::{Credentials, NOPASS};
use k8s_openapi::api::core::v1::Pod;
use material::Material;
use probe::{Failed, Granted};
use std::{
    cell::{OnceCell, RefCell},
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// A refusal is final if an attempt that starts this much later is refused too. A crashing server
/// closes connections just as a TLS server does, and a hook may still be creating users.
const CONFIRM_AFTER: Duration = Duration::from_secs(2);

/// The result of one attempt to log in.
#[derive(Debug)]
pub(crate) enum Login {
    /// The login, at the pod's IP.
    Ready(Box<Endpoint>),
    /// Why it has not worked so far.
    NotYet(String),
    /// Redis is in protected mode and serves no other pod.
    Protected,
    /// Final: what was tried, where, and the remedy.
    Refused(String),
}

/// Finds and remembers the login for the pods of one server.
pub(crate) struct Access {
    server: Server,
    is_sentinel: bool,
    redactor: Redactor,
    /// What is known before a pod runs, or why the config file's login cannot be read.
    material: Result<Material, String>,
    granted: OnceCell<Granted>,
    /// The login from before the manifests changed, and the pods that still have it: uid → restarts
    /// so far.
    earlier: RefCell<Option<(Granted, BTreeMap<String, i32>)>>,
    /// Pod name → since when it has refused every attempt.
    refusing: RefCell<BTreeMap<String, Instant>>,
}

impl Access {
    /// Reads the config file's logins and the manifests.
    pub(crate) fn new(
        set: &Arc<ManifestSet>,
        roles: &Roles,
        server: &Server,
        is_sentinel: bool,
        config: &Config,
        redactor: &Redactor,
    ) -> Self {
        let (mut material, key) = (Material::default(), &server.id.workload);
        let mut clients = config
            .clients
            .iter()
            .filter(|client| client.is_for(&key.kind, &key.namespace, &key.name));
        let configured = clients.try_for_each(|client| material.add_client(client, redactor));
        material.add_manifests(set, roles, server);
        Self {
            server: server.clone(),
            is_sentinel,
            redactor: redactor.clone(),
            material: configured.map(|()| material),
            granted: OnceCell::new(),
            earlier: RefCell::default(),
            refusing: RefCell::default(),
        }
    }

    /// Keeps the login of the earlier manifests for pods that have not been replaced yet.
    pub(crate) fn succeed(&self, earlier: &Self) {
        let last = earlier.granted.get().cloned().or_else(|| Some(earlier.earlier.take()?.0));
        self.earlier.replace(last.map(|granted| (granted, BTreeMap::new())));
    }

    /// The login that worked for the pod with this uid; its host is arbitrary.
    pub(crate) fn known(&self, uid: &str) -> Option<Endpoint> {
        self.confirmed(uid).or_else(|| Some(self.earlier.borrow().as_ref()?.0.endpoint.clone()))
    }

    fn confirmed(&self, uid: &str) -> Option<Endpoint> {
        let earlier = self.earlier.borrow();
        let earlier =
            earlier.as_ref().filter(|(_, uids)| uids.contains_key(uid)).map(|(granted, _)| granted);
        earlier.or(self.granted.get()).map(|granted| granted.endpoint.clone())
    }

    /// What keys must start with; empty unless an ACL key pattern restricts the user.
    pub(crate) fn key_prefix(&self) -> String {
        let earlier = self.earlier.borrow();
        self.granted
            .get()
            .or(earlier.as_ref().map(|(granted, _)| granted))
            .map(|granted| granted.prefix.clone())
            .unwrap_or_default()
    }

    /// Tries the earlier login. It counts for this pod alone, because the next one may have a new
    /// password.
    async fn try_earlier(
        &self,
        client: &Client,
        uid: &str,
        restarts: i32,
        host: &str,
    ) -> Result<Option<Endpoint>, TrafficError> {
        let earlier = self
            .earlier
            .borrow()
            .as_ref()
            .map(|(granted, _)| granted.endpoint.at(host, granted.endpoint.port));
        let Some(endpoint) = earlier else { return Ok(None) };
        if !client.command_within(&endpoint, &["PING"], Limits::default()).await?.is_pong() {
            return Ok(None);
        }
        self.earlier
            .borrow_mut()
            .iter_mut()
            .for_each(|(_, uids)| _ = uids.insert(uid.to_owned(), restarts));
        Ok(Some(endpoint))
    }

    /// Makes one attempt at a running pod. Once a login has worked at any pod, returns it without
    /// I/O.
    pub(crate) async fn login(
        &self,
        target: &dyn Target,
        client: &Client,
        pod: &Pod,
    ) -> Result<Login, TrafficError> {
        let (Some(name), Some(host)) =
            (&pod.metadata.name, pod.status.as_ref().and_then(|status| status.pod_ip.as_deref()))
        else {
            return Ok(Login::NotYet("the pod has no IP address".into()));
        };
        let ready = |granted: &Granted| {
            Ok(Login::Ready(Box::new(granted.endpoint.at(host, granted.endpoint.port))))
        };
        let uid = pod.metadata.uid.as_deref().unwrap_or_default();
        // A container that restarts reads its password again.
        let containers =
            pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
        let restarts: i32 = containers
            .filter(|container| container.name == self.server.id.name)
            .map(|container| container.restart_count)
            .sum();
        self.earlier
            .borrow_mut()
            .iter_mut()
            .for_each(|(_, uids)| uids.retain(|other, then| other != uid || *then == restarts));
        if let Some(known) = self.confirmed(uid) {
            return Ok(Login::Ready(Box::new(known.at(host, known.port))));
        }
        if let Some(earlier) = self.try_earlier(client, uid, restarts, host).await? {
            return Ok(Login::Ready(Box::new(earlier)));
        }
        let material = match &self.material {
            Ok(material) => material.clone(),
            Err(why) => {
                return Ok(Login::Refused(format!(
                    "the login under `clients:` in the config file cannot be used: {why}"
                )));
            }
        };
        let (id, started) = (&self.server.id, Instant::now());
        let container = ContainerRef {
            namespace: id.workload.namespace.clone(),
            pod: name.clone(),
            container: id.name.clone(),
        };
        let (why, settings, keys): (_, &[&str], _) =
            match self.attempt(target, client, &container, host, material).await {
                Ok(granted) => return ready(self.granted.get_or_init(|| granted)),
                Err(Failed::Broken(error)) => return Err(error),
                Err(Failed::Protected) => return Ok(Login::Protected),
                Err(Failed::NotYet(why)) => {
                    self.refusing.borrow_mut().remove(name);
                    return Ok(Login::NotYet(self.redactor.text(&why)));
                }
                Err(Failed::Transport(why)) => {
                    (why, &["tls-port"], "`ca-file`, `cert-file` and `key-file`")
                }
                Err(Failed::Rejected(why)) => (
                    why,
                    &["aclfile", "user", "requirepass"],
                    "`username` and `password-env` or `password-file`",
                ),
            };
        let since = *self.refusing.borrow_mut().entry(name.clone()).or_insert_with(Instant::now);
        let why = self.redactor.text(&why);
        if started < since + CONFIRM_AFTER {
            return Ok(Login::NotYet(why));
        }
        let place = settings
            .iter()
            .find_map(|name| self.server.config.setting(name))
            .map_or(&id.place, |setting| &setting.place);
        let server = if self.is_sentinel { "Sentinel" } else { "Redis" };
        let computed =
            self.server.config.unknown("requirepass").filter(|_| settings.contains(&"requirepass"));
        let problem = computed.map_or_else(
            || format!("the client cannot log in to {server}: {why} ({place})"),
            |unknown| {
                format!(
                    "{server} asks for a password that its start decides on: {} ({})",
                    unknown.why, unknown.place
                )
            },
        );
        Ok(Login::Refused(format!("{problem}; set {keys} under `clients:` in the config file")))
    }

    async fn attempt(
        &self,
        target: &dyn Target,
        client: &Client,
        container: &ContainerRef,
        host: &str,
        mut material: Material,
    ) -> Result<Granted, Failed> {
        let (port, expects_tls) = self.port(target, container).await;
        let plain = material.plain(host, port);
        // Plain text comes first only where it is expected: a TLS server logs an error for it.
        let is_plain = !expects_tls
            && match probe::reach(client, &plain).await {
                Ok(()) => true,
                Err(Failed::Transport(_)) => false,
                Err(failed) => return Err(failed),
            };
        material
            .add_live(target, container, &self.server.config, &self.redactor)
            .await
            .map_err(TrafficError::from)?;
        let endpoint = if is_plain {
            material.plain(host, port)
        } else {
            transport(client, &material, host, port).await?
        };
        self.best_login(client, &endpoint, &material.credentials).await
    }

    /// The port for clients, and whether the manifests say that it speaks TLS. An entry point or a
    /// script may choose another port.
    async fn port(&self, target: &dyn Target, container: &ContainerRef) -> (u16, bool) {
        let (port, tls) = self.server.entrance();
        let setting = if tls.is_some() { "tls-port" } else { "port" };
        let is_certain = port != 0
            && self.server.config.setting(setting).is_some()
            && self.server.config.unknown(setting).is_none();
        let in_title = if is_certain {
            None
        } else {
            listening_port(target, container, self.is_sentinel).await
        };
        // The title shows the plain port of a server that has both.
        match in_title.filter(|found| *found != port && *found != self.server.port) {
            Some(found) => (found, false),
            None => (port, tls.is_some()),
        }
    }

    /// The first login with all rights, or else the one with the most.
    async fn best_login(
        &self,
        client: &Client,
        endpoint: &Endpoint,
        credentials: &Credentials,
    ) -> Result<Granted, Failed> {
        let (logins, prefixes) = (credentials.logins(), credentials.prefixes());
        for password in logins
            .iter()
            .filter_map(|(_, password)| password.as_ref())
            .filter(|password| password.expose() != NOPASS)
        {
            self.redactor.secret(password.expose().as_bytes());
        }
        let (mut limited, mut rejections) = (Vec::new(), Vec::new());
        for (username, password) in logins {
            match probe::log_in(
                client,
                Endpoint { username, password, ..endpoint.clone() },
                &prefixes,
                self.is_sentinel,
            )
            .await
            {
                Ok(granted) if !granted.forbidden.contains(&true) => return Ok(granted),
                Ok(granted) => limited.push(granted),
                // Redis closes the connection if a password is too long.
                Err(Failed::Rejected(why) | Failed::Transport(why)) => rejections.push(why),
                Err(failed) => return Err(failed),
            }
        }
        limited.into_iter().min_by(|one, other| one.forbidden.cmp(&other.forbidden)).ok_or_else(
            || {
                // The login that came furthest explains most.
                let furthest = rejections.iter().min_by_key(|why| {
                    (
                        !why.starts_with("NOPERM"),
                        why.starts_with("NOAUTH"),
                        why.starts_with("WRONGPASS"),
                    )
                });
                let (count, answer) = (rejections.len(), furthest.map_or("", String::as_str));
                Failed::Rejected(format!(
                    "no user and password from the config file, the manifests or the Secrets \
                     works ({count} tried): {answer}"
                ))
            },
        )
    }
}

/// The first way to connect that the server accepts: TLS with each client certificate, TLS without
/// one, or plain text after all.
async fn transport(
    client: &Client,
    material: &Material,
    host: &str,
    port: u16,
) -> Result<Endpoint, Failed> {
    let mut first_error = None;
    for endpoint in material.over_tls(host, port).into_iter().chain([material.plain(host, port)]) {
        match probe::reach(client, &endpoint).await {
            Err(Failed::Transport(why)) => first_error = first_error.or(Some(why)),
            other => return other.map(|()| endpoint),
        }
    }
    let why = first_error.unwrap_or_default();
    Err(Failed::Transport(format!(
        "TLS fails with the certificates from the config file, the Secrets and the pod: {why}"
    )))
}
