//! Finds how a client logs in to a Redis or Sentinel: port, TLS, user, password and renamed
//! commands.
//!
//! The manifests often do not state the login outright. So [`ServerAccess`] collects candidates
//! from this tool's config file, the manifests, the Secrets and the container. It tries them
//! against a running pod, and remembers the one that works.
//!
//! A server may have several pods. During an upgrade, its old pods may still need the login of the
//! previous manifests. That is called the earlier login.

mod container;
mod credentials;
mod material;
pub mod passwordless;
mod probe;

use container::listening_port;
use credentials::{Credential, Credentials, NOPASS};
use k8s_openapi::api::core::v1::Pod;
use material::LoginMaterial;
use probe::{GrantedLogin, LoginFailure};
use redis_conformance_base::redact::Redactor;
use redis_conformance_manifest::{ManifestSet, Roles, Vocabulary, roles::Server};
use redis_conformance_plan::config_file::Config;
use redis_conformance_target::{ContainerRef, Target};
use redis_conformance_traffic::{Client, Endpoint, Limits, TrafficError};
use std::{
    cell::{OnceCell, RefCell},
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

/// How long a pod must keep refusing logins before the refusal is final. The first refusal may
/// mislead. A crashing server closes connections just as a TLS server does with a plain-text
/// client, and a hook may still be creating users.
const CONFIRM_AFTER: Duration = Duration::from_secs(2);

/// The result of one attempt to log in.
#[derive(Debug)]
pub(crate) enum LoginOutcome {
    /// The login works. The endpoint has the pod's IP address.
    Ready(Box<Endpoint>),
    /// The login has not worked so far, for this reason.
    NotYet(String),
    /// Redis is in protected mode and serves no other pod.
    Protected,
    /// The refusal is final. The message says what was tried, where, and how to fix it.
    Refused(String),
}

/// Finds and remembers the login for the pods of one server.
pub(crate) struct ServerAccess {
    words: &'static Vocabulary,
    server: Server,
    is_sentinel: bool,
    redactor: Redactor,
    /// The candidate passwords and certificates that are known before a pod runs. The error says
    /// why the login in the config file cannot be read.
    material: Result<LoginMaterial, String>,
    /// The current login: the first one that worked at any pod under these manifests.
    granted: OnceCell<GrantedLogin>,
    /// The login of the previous manifests. It is set only after the manifests have changed.
    earlier_login: RefCell<Option<EarlierLogin>>,
    /// By pod name, the time since which the pod has refused every attempt.
    refusing_since: RefCell<BTreeMap<String, Instant>>,
}

/// The login from before the manifests changed.
struct EarlierLogin {
    granted: GrantedLogin,
    /// The UIDs of the pods that still accept this login, each with its restart count at the time.
    accepting_pods: BTreeMap<String, i32>,
}

/// The port on which a server accepts clients.
struct ClientPort {
    number: u16,
    /// Whether the manifests say that the port uses TLS.
    expects_tls: bool,
}

/// The part of a login that a server refuses.
#[derive(Clone, Copy, PartialEq)]
enum RefusalCause {
    Tls,
    Credentials,
}

impl RefusalCause {
    /// Returns the Redis settings that may be responsible. A message points at the first one that
    /// is set.
    fn redis_settings(self) -> &'static [&'static str] {
        match self {
            Self::Tls => &["tls-port"],
            Self::Credentials => &["aclfile", "user", "requirepass"],
        }
    }

    /// Returns the keys of the config file with which the user can fix the login.
    fn config_keys(self) -> &'static str {
        match self {
            Self::Tls => "`ca-file`, `cert-file` and `key-file`",
            Self::Credentials => "`username` and `password-env` or `password-file`",
        }
    }
}

impl ServerAccess {
    /// Reads the config file's logins and the manifests.
    pub(crate) fn new(
        manifests: &Arc<ManifestSet>,
        roles: &Roles,
        server: &Server,
        is_sentinel: bool,
        config: &Config,
        redactor: &Redactor,
    ) -> Self {
        let workload = &server.id.workload;
        // The config file's logins are added first, so that they are tried first. An error in them
        // is kept, and is reported by the first attempt to log in.
        let mut material = LoginMaterial::default();
        let config_file_result = config
            .clients
            .iter()
            .filter(|client| client.is_for(&workload.kind, &workload.namespace, &workload.name))
            .try_for_each(|client| material.add_client(client, redactor));
        material.add_manifests(manifests, roles, server);

        Self {
            server: server.clone(),
            words: manifests.words(),
            is_sentinel,
            redactor: redactor.clone(),
            material: config_file_result.map(|()| material),
            granted: OnceCell::new(),
            earlier_login: RefCell::default(),
            refusing_since: RefCell::default(),
        }
    }

    /// Keeps the login of the previous manifests for pods that have not been replaced yet.
    pub(crate) fn inherit_login(&self, previous: &Self) {
        let last_granted = match previous.granted.get() {
            Some(granted) => Some(granted.clone()),
            // No login has worked under the previous manifests, as when a failed upgrade is rolled
            // back. So the login from before them is passed on.
            None => previous.earlier_login.take().map(|earlier| earlier.granted),
        };
        let earlier =
            last_granted.map(|granted| EarlierLogin { granted, accepting_pods: BTreeMap::new() });
        self.earlier_login.replace(earlier);
    }

    /// Returns the best guess at a login for the pod with this UID, without I/O. Unlike
    /// [`Self::confirmed_endpoint`], it falls back to the earlier login even if this pod has not
    /// accepted it. The caller must replace the endpoint's host, which may be that of another pod.
    pub(crate) fn known_endpoint(&self, uid: &str) -> Option<Endpoint> {
        self.confirmed_endpoint(uid).or_else(|| self.earlier_endpoint())
    }

    /// Returns a login that needs no further test for this pod: the earlier login if the pod has
    /// accepted it, or else the current login if one has been found.
    fn confirmed_endpoint(&self, uid: &str) -> Option<Endpoint> {
        if let Some(earlier) = self.earlier_login.borrow().as_ref()
            && earlier.accepting_pods.contains_key(uid)
        {
            return Some(earlier.granted.endpoint.clone());
        }
        self.granted.get().map(|granted| granted.endpoint.clone())
    }

    fn earlier_endpoint(&self) -> Option<Endpoint> {
        self.earlier_login.borrow().as_ref().map(|earlier| earlier.granted.endpoint.clone())
    }

    /// Returns the prefix that keys must have. It is empty unless an ACL key pattern restricts the
    /// user.
    pub(crate) fn key_prefix(&self) -> String {
        if let Some(granted) = self.granted.get() {
            return granted.prefix.clone();
        }
        let earlier = self.earlier_login.borrow();
        earlier.as_ref().map_or_default(|earlier| earlier.granted.prefix.clone())
    }

    /// Makes one attempt to log in to a running pod. Once a login has worked at any pod, returns it
    /// without I/O.
    pub(crate) async fn login(
        &self,
        target: &dyn Target,
        client: &Client,
        pod: &Pod,
    ) -> Result<LoginOutcome, TrafficError> {
        let pod_ip = pod.status.as_ref().and_then(|status| status.pod_ip.as_deref());
        let (Some(pod_name), Some(host)) = (&pod.metadata.name, pod_ip) else {
            return Ok(LoginOutcome::NotYet("the pod has no IP address".into()));
        };

        let uid = pod.metadata.uid.as_deref().unwrap_or_default();
        let restarts = restart_count(pod, &self.server.id.name);
        self.forget_if_restarted(uid, restarts);

        if let Some(endpoint) = self.confirmed_endpoint(uid) {
            return Ok(ready_at(host, &endpoint));
        }
        if let Some(endpoint) = self.try_earlier_login(client, uid, restarts, host).await? {
            return Ok(LoginOutcome::Ready(Box::new(endpoint)));
        }
        self.discover_login(target, client, pod_name, host).await
    }

    /// Forgets that the pod accepts the earlier login if its container has restarted since. A
    /// container that restarts reads its password again.
    fn forget_if_restarted(&self, uid: &str, restarts: i32) {
        if let Some(earlier) = self.earlier_login.borrow_mut().as_mut()
            && earlier.accepting_pods.get(uid) != Some(&restarts)
        {
            earlier.accepting_pods.remove(uid);
        }
    }

    /// Tries the earlier login. A success counts for this pod alone, because the next pod may have
    /// a new password.
    async fn try_earlier_login(
        &self,
        client: &Client,
        uid: &str,
        restarts: i32,
        host: &str,
    ) -> Result<Option<Endpoint>, TrafficError> {
        let Some(endpoint) = self.earlier_endpoint() else { return Ok(None) };
        let endpoint = endpoint.at(host, endpoint.port);

        let reply = client.command_within(&endpoint, &["PING"], Limits::default()).await?;
        if !reply.is_pong() {
            return Ok(None);
        }

        if let Some(earlier) = self.earlier_login.borrow_mut().as_mut() {
            earlier.accepting_pods.insert(uid.to_owned(), restarts);
        }
        Ok(Some(endpoint))
    }

    /// Searches for a login that works at this pod, and records the result.
    async fn discover_login(
        &self,
        target: &dyn Target,
        client: &Client,
        pod_name: &str,
        host: &str,
    ) -> Result<LoginOutcome, TrafficError> {
        let material = match &self.material {
            Ok(material) => material.clone(),
            Err(why) => {
                return Ok(LoginOutcome::Refused(format!(
                    "the login under `clients:` in the config file cannot be used: {why}"
                )));
            }
        };
        let container = ContainerRef {
            namespace: self.server.id.workload.namespace.clone(),
            pod: pod_name.to_owned(),
            container: self.server.id.name.clone(),
        };

        let attempt_start = Instant::now();
        match self.try_candidates(target, client, &container, host, material).await {
            Ok(granted) => Ok(ready_at(host, &self.granted.get_or_init(|| granted).endpoint)),
            Err(LoginFailure::Broken(error)) => Err(error),
            Err(LoginFailure::Protected) => Ok(LoginOutcome::Protected),
            Err(LoginFailure::NotYet(why)) => {
                self.refusing_since.borrow_mut().remove(pod_name);
                Ok(LoginOutcome::NotYet(self.redactor.text(&why)))
            }
            Err(LoginFailure::Transport(why)) => {
                Ok(self.record_refusal(pod_name, attempt_start, RefusalCause::Tls, &why))
            }
            Err(LoginFailure::Rejected(why)) => {
                Ok(self.record_refusal(pod_name, attempt_start, RefusalCause::Credentials, &why))
            }
        }
    }

    /// Records that the pod refused the attempt that began at `attempt_start`. The refusal is final
    /// only after [`CONFIRM_AFTER`].
    fn record_refusal(
        &self,
        pod_name: &str,
        attempt_start: Instant,
        cause: RefusalCause,
        why: &str,
    ) -> LoginOutcome {
        let mut refusing_since = self.refusing_since.borrow_mut();
        let first_refusal = *refusing_since.entry(pod_name.to_owned()).or_insert_with(Instant::now);

        let why = self.redactor.text(why);
        if attempt_start < first_refusal + CONFIRM_AFTER {
            return LoginOutcome::NotYet(why);
        }

        let problem = self.describe_refusal(cause, &why);
        let keys = cause.config_keys();
        LoginOutcome::Refused(format!("{problem}; set {keys} under `clients:` in the config file"))
    }

    /// Says why the login fails, with the location of the responsible setting.
    fn describe_refusal(&self, cause: RefusalCause, why: &str) -> String {
        let config = &self.server.config;
        let server = if self.is_sentinel { "Sentinel" } else { "Redis" };

        // A start script may compute the password, as in `--requirepass "$(fetch-password)"`. The
        // manifests then lack it, and that explains the refusal better than Redis' error does.
        if cause == RefusalCause::Credentials
            && let Some(unknown_password) = config.unknown("requirepass")
        {
            return format!(
                "{server} asks for a password that its start decides on: {} ({})",
                unknown_password.why, unknown_password.place
            );
        }

        let setting = cause.redis_settings().iter().find_map(|name| config.setting(name));
        let location = setting.map_or(&self.server.id.place, |setting| &setting.place);
        format!("the client cannot log in to {server}: {why} ({location})")
    }

    /// Finds the port, then the transport (plain text or TLS), and then the user and password.
    async fn try_candidates(
        &self,
        target: &dyn Target,
        client: &Client,
        container: &ContainerRef,
        host: &str,
        mut material: LoginMaterial,
    ) -> Result<GrantedLogin, LoginFailure> {
        let port = self.find_port(target, container).await;

        // Plain text is tried first only if TLS is not expected, because a TLS server logs an error
        // for each plain-text connection.
        let is_plain = !port.expects_tls
            && accepts_transport(client, &material.plain_endpoint(host, port.number)).await?;

        // The Secrets and the pod's files supply more passwords, the certificates for TLS and
        // renamed commands. So the endpoint is built only afterwards.
        material
            .add_from_running_deployment(target, container, &self.server.config, &self.redactor)
            .await
            .map_err(TrafficError::from)?;

        let endpoint = if is_plain {
            material.plain_endpoint(host, port.number)
        } else {
            find_transport(client, &material, host, port.number, self.words).await?
        };
        self.find_best_login(client, &endpoint, &material.credentials).await
    }

    /// Returns the port for clients. An entry point or a script may choose another port than the
    /// manifests suggest. So unless they set it explicitly, the port is checked against the process
    /// title, which looks like `redis-server *:6379`.
    async fn find_port(&self, target: &dyn Target, container: &ContainerRef) -> ClientPort {
        // This is the port that the manifests lead clients to, with its TLS settings if it has any.
        let (number, tls) = self.server.entrance();
        let declared = ClientPort { number, expects_tls: tls.is_some() };

        let setting = if declared.expects_tls { "tls-port" } else { "port" };
        let config = &self.server.config;
        // The number 0 means that the port is turned off.
        let is_certain =
            number != 0 && config.setting(setting).is_some() && config.unknown(setting).is_none();
        if is_certain {
            return declared;
        }

        match listening_port(target, container, self.is_sentinel).await {
            // With `port 6379` and `tls-port 6380`, the title shows 6379 even if clients use 6380.
            // So the title wins only if it shows a third port, which is neither the declared one
            // nor the plain one (`self.server.port`).
            Some(port_in_title) if port_in_title != number && port_in_title != self.server.port => {
                ClientPort { number: port_in_title, expects_tls: false }
            }
            _ => declared,
        }
    }

    /// Returns the first login with all permissions, or else the one with the most.
    async fn find_best_login(
        &self,
        client: &Client,
        endpoint: &Endpoint,
        credentials: &Credentials,
    ) -> Result<GrantedLogin, LoginFailure> {
        let logins = credentials.logins();
        let prefixes = credentials.prefixes();
        // Register each password before it is sent, so that messages and logs hide it. `NOPASS` is
        // only the placeholder for a user that accepts any password.
        for login in &logins {
            if let Some(password) = &login.password
                && password.expose() != NOPASS
            {
                self.redactor.secret(password.expose().as_bytes());
            }
        }

        // A login is restricted if it works, but may not run every command that inspects the
        // server.
        let mut restricted = Vec::new();
        let mut rejections = Vec::new();
        for Credential { username, password } in logins {
            let candidate = Endpoint { username, password, ..endpoint.clone() };
            match probe::log_in(client, candidate, &prefixes, self.is_sentinel).await {
                Ok(granted) if granted.forbidden_inspections.contains(&true) => {
                    restricted.push(granted);
                }
                Ok(granted) => return Ok(granted),
                // The transport is known to work. A transport error here means that Redis closed
                // the connection over a password that is too long, so the next login is tried.
                Err(LoginFailure::Rejected(why) | LoginFailure::Transport(why)) => {
                    rejections.push(why);
                }
                Err(failure) => return Err(failure),
            }
        }

        // Each list has one flag per command, the most important command first. The list that sorts
        // first therefore belongs to the login that may run the more important commands.
        let least_restricted = restricted
            .into_iter()
            .min_by(|a, b| a.forbidden_inspections.cmp(&b.forbidden_inspections));
        least_restricted
            .ok_or_else(|| LoginFailure::Rejected(describe_rejections(&rejections, self.words)))
    }
}

/// Returns this login, addressed to the pod at `host`.
fn ready_at(host: &str, endpoint: &Endpoint) -> LoginOutcome {
    LoginOutcome::Ready(Box::new(endpoint.at(host, endpoint.port)))
}

fn restart_count(pod: &Pod, container: &str) -> i32 {
    let Some(pod_status) = &pod.status else { return 0 };
    let statuses = pod_status.container_statuses.iter().flatten();
    statuses.filter(|status| status.name == container).map(|status| status.restart_count).sum()
}

/// Whether the server answers in RESP over this endpoint's transport.
async fn accepts_transport(client: &Client, endpoint: &Endpoint) -> Result<bool, LoginFailure> {
    match probe::check_transport(client, endpoint).await {
        Ok(()) => Ok(true),
        Err(LoginFailure::Transport(_)) => Ok(false),
        Err(failure) => Err(failure),
    }
}

/// Returns the first way to connect that the server accepts: TLS with each client certificate, TLS
/// without one, or plain text after all.
async fn find_transport(
    client: &Client,
    material: &LoginMaterial,
    host: &str,
    port: u16,
    words: &Vocabulary,
) -> Result<Endpoint, LoginFailure> {
    let mut endpoints = material.tls_endpoints(host, port);
    endpoints.push(material.plain_endpoint(host, port));

    let mut first_error = None;
    for endpoint in endpoints {
        match probe::check_transport(client, &endpoint).await {
            Ok(()) => return Ok(endpoint),
            Err(LoginFailure::Transport(why)) => first_error = first_error.or(Some(why)),
            Err(failure) => return Err(failure),
        }
    }

    let why = first_error.unwrap_or_default();
    Err(LoginFailure::Transport(format!(
        "TLS fails with the certificates from the config file, the Secrets and the {}: {why}",
        words.pod
    )))
}

/// Says that no login works. Quotes the error of the login that got furthest, which explains most.
fn describe_rejections(rejections: &[String], words: &Vocabulary) -> String {
    let manifests = words.manifests;
    let count = rejections.len();
    let furthest = rejections.iter().min_by_key(|error| rejection_rank(error));
    let answer = furthest.map_or("", String::as_str);
    format!(
        "no user and password from the config file, the {manifests} or the Secrets works \
         ({count} tried): {answer}"
    )
}

/// Ranks an error by how far the login got; 0 is furthest. `NOPERM` means that the password was
/// right, `WRONGPASS` that it was wrong, and `NOAUTH` that none was sent.
fn rejection_rank(error: &str) -> u8 {
    if error.starts_with("NOPERM") {
        0
    } else if error.starts_with("WRONGPASS") {
        2
    } else if error.starts_with("NOAUTH") {
        3
    } else {
        1
    }
}
