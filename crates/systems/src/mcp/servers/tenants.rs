//! Manages the tenants of an example MCP server. A tenant's backend is the database, object store
//! or template that the server uses for it.
//!
//! The server works from the tenants in its memory, and writes each to Redis so that it survives a
//! restart. While Redis is unreachable the server keeps working, and it catches up afterwards.
//!
//! Each branch on an `InjectedBug` is a deliberate bug. A test switches one on to show that a
//! scenario catches it.

use super::{
    backends::Backend,
    mistake::InjectedBug,
    settings::McpServerSettings,
    store::{TenantStore, TenantStoreError},
};
use anyhow::{Context as _, anyhow, bail};
use redis_conformance_plan::example_server::ticker;
use secrecy::{ExposeSecret as _, SecretString};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard},
    time::Duration,
};

/// How often an unreachable Redis is tried again.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
const MAX_ID_BYTES: usize = 255;

/// All tenants of one server.
pub(crate) struct Tenants<B: Backend> {
    store: TenantStore,
    /// The deliberate bug that is switched on, if any.
    injected_bug: Option<InjectedBug>,
    /// The tenants that the variable `TENANTS` defines, by id.
    from_environment: BTreeMap<String, B::Parameters>,
    /// The tenants in memory, by id.
    loaded: RwLock<BTreeMap<String, LoadedTenant<B>>>,
    pending: Mutex<PendingSync>,
    /// Allows one registration at a time, because a failed one restores the previous tenant.
    registration_lock: tokio::sync::Mutex<()>,
}

struct LoadedTenant<B: Backend> {
    parameters: B::Parameters,
    pool: B::Pool,
}

/// The work to do as soon as Redis is reachable.
#[derive(Default)]
struct PendingSync {
    /// Whether the tenants in Redis have yet to be loaded.
    needs_load: bool,
    /// The ids of the tenants that were registered while Redis was unreachable.
    unsaved: BTreeSet<String>,
}

impl<B: Backend> Tenants<B> {
    /// Parses the settings. No tenant is loaded until [`Self::load_at_start`] is called.
    pub(crate) fn new(settings: &McpServerSettings) -> anyhow::Result<Self> {
        // The variable may contain secrets, so only the position of an error is reported.
        let mut tenants_in_variable: Vec<B::Parameters> =
            serde_json::from_str(settings.tenants.expose_secret()).map_err(|error| {
                anyhow!("TENANTS is no list of tenants: see column {}", error.column())
            })?;
        if settings.injected_bug == Some(InjectedBug::IgnoresEnvironment) {
            tenants_in_variable.clear();
        }
        let from_environment = tenants_in_variable
            .into_iter()
            .map(|parameters| (B::tenant(&parameters).to_owned(), parameters))
            .collect();

        Ok(Self {
            store: TenantStore::new(settings)?,
            injected_bug: settings.injected_bug,
            from_environment,
            loaded: RwLock::default(),
            pending: Mutex::default(),
            registration_lock: tokio::sync::Mutex::default(),
        })
    }

    /// Loads all tenants: first those in Redis, then those in the environment, which override them.
    pub(crate) async fn load_at_start(&self) {
        let skips_redis =
            matches!(self.injected_bug, Some(InjectedBug::Forgets | InjectedBug::LoadsLazily));
        if !skips_redis && let Err(error) = self.load_from_redis().await {
            warn(&json!({ "tenants": "not loaded from Redis", "reason": error.to_string() }));
            self.pending().needs_load = true;
        }

        let redis_wins = self.injected_bug == Some(InjectedBug::EnvironmentLoses);
        for (id, parameters) in &self.from_environment {
            if redis_wins && self.is_loaded(id) {
                continue;
            }
            self.add_to_memory(id, parameters.clone());
        }

        println!("{}", json!({ "tenants": self.loaded().len() }));
    }

    /// Retries the loads and saves that failed while Redis was unreachable. Never returns.
    pub(crate) async fn catch_up(&self) {
        let mut interval = ticker(RETRY_INTERVAL);
        loop {
            interval.tick().await;
            let unsaved = self.pending().unsaved.clone();
            let needs_load = self.pending().needs_load;

            if needs_load && self.load_from_redis().await.is_ok() {
                self.pending().needs_load = false;
            }
            self.save_late(unsaved).await;
        }
    }

    /// Saves tenants that are only in memory. Stops if Redis is still unreachable.
    async fn save_late(&self, ids: BTreeSet<String>) {
        for id in ids {
            let _guard = self.registration_lock.lock().await;
            let json_text = self.loaded().get(&id).map(|tenant| self.to_json(&tenant.parameters));
            if let Some(json_text) = json_text {
                match self.store.save(&id, &json_text).await {
                    Ok(()) => println!("{}", json!({ "tenant": id, "saved": "late" })),
                    Err(TenantStoreError::Unreachable(_)) => return,
                    Err(TenantStoreError::Refused(reason)) => {
                        warn(&json!({ "tenant": id, "saved": false, "reason": reason }));
                    }
                }
            }
            self.pending().unsaved.remove(&id);
        }
    }

    /// Loads the tenants in Redis that are not in memory yet. An unreadable entry is logged and
    /// skipped.
    async fn load_from_redis(&self) -> Result<(), TenantStoreError> {
        for (id, json_text) in self.store.load_all().await? {
            let parsed = json_text
                .context("the key holds no text")
                .and_then(|json_text| self.parse_stored(&id, &json_text));
            match parsed {
                Ok(parameters) => {
                    // This differs from the id in the key only with the bug `TakesAllKeys`.
                    let stored_id = B::tenant(&parameters).to_owned();
                    if !self.is_loaded(&stored_id) {
                        self.add_to_memory(&stored_id, parameters);
                    }
                }
                Err(error) => {
                    warn(&json!({ "tenant": id, "unreadable": format!("{error:#}") }));
                    if self.injected_bug == Some(InjectedBug::StopsAtABadEntry) {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    /// Parses the JSON under a tenant's key, and checks that it belongs to that tenant.
    fn parse_stored(&self, id: &str, json_text: &SecretString) -> anyhow::Result<B::Parameters> {
        let parameters: B::Parameters = match serde_json::from_str(json_text.expose_secret()) {
            Ok(parameters) => parameters,
            Err(error) => bail!(
                "no tenant of this server: see line {}, column {}",
                error.line(),
                error.column()
            ),
        };

        let accepts_any_key = self.injected_bug == Some(InjectedBug::TakesAllKeys);
        if B::tenant(&parameters) != id && !accepts_any_key {
            bail!("the key holds another tenant, {}", B::tenant(&parameters));
        }
        Ok(parameters)
    }

    /// Returns the JSON to store in Redis for a tenant.
    fn to_json(&self, parameters: &B::Parameters) -> SecretString {
        let mut value = serde_json::to_value(parameters).unwrap_or_default();
        if self.injected_bug == Some(InjectedBug::DropsAParameter)
            && let Value::Object(fields) = &mut value
        {
            let last_name = fields.keys().next_back().cloned();
            if let Some(name) = last_name {
                fields.remove(&name);
            }
        }
        value.to_string().into()
    }

    /// Adds a tenant to memory, with a pool that has no connection yet. A failure is only logged.
    fn add_to_memory(&self, id: &str, parameters: B::Parameters) {
        match B::open(&parameters) {
            Ok(pool) => {
                self.loaded_mut().insert(id.to_owned(), LoadedTenant { parameters, pool });
            }
            Err(error) => warn(&json!({ "tenant": id, "unusable": format!("{error:#}") })),
        }
    }

    /// Registers a tenant. Returns a warning if it could not be saved to Redis yet. After an error,
    /// nothing has changed.
    pub(crate) async fn register(
        &self,
        parameters: B::Parameters,
    ) -> anyhow::Result<Option<String>> {
        let id = B::tenant(&parameters).to_owned();
        if !(1..=MAX_ID_BYTES).contains(&id.len()) {
            bail!("a tenant's name has 1 to {MAX_ID_BYTES} bytes, this one has {}", id.len());
        }

        let _guard = self.registration_lock.lock().await;
        let pool = B::open(&parameters)?;
        let json_text = self.to_json(&parameters);
        let saves_before_backend_answers = self.injected_bug == Some(InjectedBug::AsksNoDatabase);
        if saves_before_backend_answers {
            self.store.save(&id, &json_text).await.map_err(|error| anyhow!("{error}"))?;
        }

        // Only a tenant whose backend answers is accepted, so run the backend's tool once.
        B::work(&pool).await.with_context(|| {
            format!("what the tenant {id:?} has cannot be reached, so it is not registered")
        })?;
        let previous = self.loaded_mut().insert(id.clone(), LoadedTenant { parameters, pool });

        let ignores_refusals = self.injected_bug == Some(InjectedBug::BelievesInRedis);
        let swallows_outage = self.injected_bug == Some(InjectedBug::SwallowsOutage);
        match self.store.save(&id, &json_text).await {
            Err(TenantStoreError::Unreachable(_)) if swallows_outage => Ok(None),
            Err(error @ TenantStoreError::Unreachable(_)) => {
                let warning =
                    format!("the tenant {id:?} is kept in memory until Redis can take it: {error}");
                warn(&json!({ "warning": warning }));
                self.pending().unsaved.insert(id);
                Ok(Some(warning))
            }
            Err(error @ TenantStoreError::Refused(_)) if !ignores_refusals => {
                // Undo the registration in memory.
                let mut loaded = self.loaded_mut();
                match previous {
                    Some(previous) => loaded.insert(id.clone(), previous),
                    None => loaded.remove(&id),
                };
                bail!("the tenant {id:?} is not registered: {error}")
            }
            // A refusal gets here only with the injected bug that ignores it.
            Ok(()) | Err(TenantStoreError::Refused(_)) => {
                self.pending().unsaved.remove(&id);
                Ok(None)
            }
        }
    }

    /// Runs the backend's tool for a tenant, and returns the items of its answer.
    pub(crate) async fn run_tool(&self, id: &str) -> anyhow::Result<Vec<String>> {
        let pool = self.find_pool(id).await?;
        B::work(&pool)
            .await
            .with_context(|| format!("what the tenant {id:?} has cannot be reached"))
    }

    /// Returns a tenant's pool. Looks for the tenant in memory, then in Redis, then in the
    /// environment.
    async fn find_pool(&self, id: &str) -> anyhow::Result<B::Pool> {
        if let Some(pool) = self.pool_in_memory(id) {
            return Ok(pool);
        }

        let mut from_redis = None;
        let mut redis_error = String::new();
        let skips_redis =
            matches!(self.injected_bug, Some(InjectedBug::Forgets | InjectedBug::LooksNoFurther));
        if !skips_redis {
            match self.store.load(id).await {
                Ok(Some(json_text)) => {
                    let parameters = self
                        .parse_stored(id, &json_text)
                        .with_context(|| format!("the tenant {id:?} in Redis"))?;
                    from_redis = Some(parameters);
                }
                Ok(None) => {}
                // The environment may still have the tenant. If not, the message names this error.
                Err(error) => redis_error = format!("; {error}"),
            }
        }

        // Another request may have registered the tenant in the meantime.
        if let Some(parameters) = from_redis.or_else(|| self.from_environment.get(id).cloned())
            && !self.is_loaded(id)
        {
            self.add_to_memory(id, parameters);
        }

        let uses_other_tenant = self.injected_bug == Some(InjectedBug::FallsBack);
        if uses_other_tenant
            && !self.is_loaded(id)
            && let Some(other) = self.loaded().values().next()
        {
            return Ok(other.pool.clone());
        }
        self.pool_in_memory(id).with_context(|| format!("there is no tenant {id:?}{redis_error}"))
    }

    fn pool_in_memory(&self, id: &str) -> Option<B::Pool> {
        self.loaded().get(id).map(|tenant| tenant.pool.clone())
    }

    fn is_loaded(&self, id: &str) -> bool {
        self.loaded().contains_key(id)
    }

    /// Returns the ids of the tenants in memory.
    pub(crate) fn ids(&self) -> Vec<String> {
        self.loaded().keys().cloned().collect()
    }

    fn loaded(&self) -> RwLockReadGuard<'_, BTreeMap<String, LoadedTenant<B>>> {
        self.loaded.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn loaded_mut(&self) -> RwLockWriteGuard<'_, BTreeMap<String, LoadedTenant<B>>> {
        self.loaded.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn pending(&self) -> MutexGuard<'_, PendingSync> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Logs a warning as one line of JSON on standard error.
fn warn(entry: &Value) {
    eprintln!("{entry}");
}
