//! The tenants of a server: in memory while it runs, in Redis for the time after.

use super::{
    backends::Backend,
    mistake::Mistake,
    settings::Settings,
    store::{Store, Trouble},
};
use crate::plan::example_server::every;
use anyhow::{Context as _, anyhow, bail};
use secrecy::{ExposeSecret as _, SecretString};
use serde_json::{Value, json};
use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Mutex, PoisonError, RwLock},
    time::Duration,
};

/// How often a Redis that is away is tried again.
const AGAIN: Duration = Duration::from_millis(250);
/// The longest name of a tenant, in bytes.
const LONGEST: usize = 255;

/// All tenants of one server.
pub(crate) struct Tenants<F: Backend> {
    store: Store,
    mistake: Option<Mistake>,
    environment: BTreeMap<String, F::Parameters>,
    loaded: RwLock<BTreeMap<String, Tenant<F>>>,
    behind: Mutex<Behind>,
    /// One at a time: a registration that fails brings back what was there before.
    registering: tokio::sync::Mutex<()>,
}

struct Tenant<F: Backend> {
    parameters: F::Parameters,
    pool: F::Pool,
}

/// What is due as soon as Redis is there.
#[derive(Default)]
struct Behind {
    /// Its tenants have not been loaded.
    to_load: bool,
    /// These were registered without it.
    to_save: BTreeSet<String>,
}

impl<F: Backend> Tenants<F> {
    /// Nobody is loaded yet.
    pub(crate) fn new(settings: &Settings) -> anyhow::Result<Self> {
        // What stands there may be a secret, so that only the place of a mistake is reported.
        let mut listed: Vec<F::Parameters> = serde_json::from_str(settings.tenants.expose_secret())
            .map_err(|error| {
                anyhow!("TENANTS is no list of tenants: see column {}", error.column())
            })?;
        if settings.mistake == Some(Mistake::IgnoresEnvironment) {
            listed.clear();
        }
        Ok(Self {
            store: Store::new(settings)?,
            mistake: settings.mistake,
            environment: listed
                .into_iter()
                .map(|parameters| (F::tenant(&parameters).to_owned(), parameters))
                .collect(),
            loaded: RwLock::default(),
            behind: Mutex::default(),
            registering: tokio::sync::Mutex::default(),
        })
    }

    /// Loads all tenants: Redis' first, then the environment's, which win.
    pub(crate) async fn begin(&self) {
        if !matches!(self.mistake, Some(Mistake::Forgets | Mistake::LoadsLazily))
            && let Err(trouble) = self.load().await
        {
            warn(&json!({ "tenants": "not loaded from Redis", "reason": trouble.to_string() }));
            self.behind().to_load = true;
        }
        for (id, parameters) in &self.environment {
            let is_there = self.loaded().contains_key(id);
            if !(is_there && self.mistake == Some(Mistake::EnvironmentLoses)) {
                self.open(id, parameters.clone());
            }
        }
        println!("{}", json!({ "tenants": self.loaded().len() }));
    }

    /// Does what is due whenever Redis has come back; never ends.
    pub(crate) async fn catch_up(&self) {
        let mut tick = every(AGAIN);
        loop {
            tick.tick().await;
            let to_save = self.behind().to_save.clone();
            if self.behind().to_load && self.load().await.is_ok() {
                self.behind().to_load = false;
            }
            for id in to_save {
                let _alone = self.registering.lock().await;
                let text = self.loaded().get(&id).map(|tenant| self.text(&tenant.parameters));
                if let Some(text) = text {
                    match self.store.save(&id, &text).await {
                        Ok(()) => println!("{}", json!({ "tenant": id, "saved": "late" })),
                        Err(Trouble::Away(_)) => break,
                        Err(Trouble::Refused(reason)) => {
                            warn(&json!({ "tenant": id, "saved": false, "reason": reason }));
                        }
                    }
                }
                self.behind().to_save.remove(&id);
            }
        }
    }

    /// Loads from Redis whom nobody has loaded; what cannot be read there is reported and left.
    async fn load(&self) -> Result<(), Trouble> {
        for (id, text) in self.store.load_all().await? {
            let parameters =
                text.context("the key holds no text").and_then(|text| self.read(&id, &text));
            match parameters {
                Ok(parameters) => {
                    let id = F::tenant(&parameters).to_owned();
                    if !self.loaded().contains_key(&id) {
                        self.open(&id, parameters);
                    }
                }
                Err(error) => {
                    warn(&json!({ "tenant": id, "unreadable": format!("{error:#}") }));
                    if self.mistake == Some(Mistake::StopsAtABadEntry) {
                        return Ok(());
                    }
                }
            }
        }
        Ok(())
    }

    fn read(&self, id: &str, text: &SecretString) -> anyhow::Result<F::Parameters> {
        let read: serde_json::Result<F::Parameters> = serde_json::from_str(text.expose_secret());
        let parameters = read.map_err(|error| {
            anyhow!(
                "no tenant of this server: see line {}, column {}",
                error.line(),
                error.column()
            )
        })?;
        if F::tenant(&parameters) != id && self.mistake != Some(Mistake::TakesAllKeys) {
            bail!("the key holds another tenant, {}", F::tenant(&parameters));
        }
        Ok(parameters)
    }

    fn text(&self, parameters: &F::Parameters) -> SecretString {
        let mut value = serde_json::to_value(parameters).unwrap_or_default();
        if let (Some(Mistake::DropsAParameter), Value::Object(fields)) = (self.mistake, &mut value)
        {
            let last = fields.keys().next_back().cloned();
            last.and_then(|last| fields.remove(&last));
        }
        value.to_string().into()
    }

    /// Takes a tenant into memory, with a pool that has no connection yet.
    fn open(&self, id: &str, parameters: F::Parameters) {
        match F::open(&parameters) {
            Ok(pool) => {
                self.loaded
                    .write()
                    .unwrap_or_else(PoisonError::into_inner)
                    .insert(id.to_owned(), Tenant { parameters, pool });
            }
            Err(error) => warn(&json!({ "tenant": id, "unusable": format!("{error:#}") })),
        }
    }

    /// Registers a tenant, and returns why it is not in Redis yet if it is not. After an error
    /// everything is as it was.
    pub(crate) async fn register(
        &self,
        parameters: F::Parameters,
    ) -> anyhow::Result<Option<String>> {
        let id = F::tenant(&parameters).to_owned();
        if !(1..=LONGEST).contains(&id.len()) {
            bail!("a tenant's name has 1 to {LONGEST} bytes, this one has {}", id.len());
        }
        let _alone = self.registering.lock().await;
        let pool = F::open(&parameters)?;
        let text = self.text(&parameters);
        if self.mistake == Some(Mistake::AsksNoDatabase) {
            self.store.save(&id, &text).await.map_err(|trouble| anyhow!("{trouble}"))?;
        }
        F::work(&pool).await.with_context(|| {
            format!("what the tenant {id:?} has cannot be reached, so it is not registered")
        })?;
        let before = self
            .loaded
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .insert(id.clone(), Tenant { parameters, pool });
        match self.store.save(&id, &text).await {
            Err(trouble @ Trouble::Away(_)) => {
                let warning = format!(
                    "the tenant {id:?} is kept in memory until Redis can take it: {trouble}"
                );
                warn(&json!({ "warning": warning }));
                self.behind().to_save.insert(id);
                Ok(Some(warning))
            }
            Err(trouble @ Trouble::Refused(_))
                if self.mistake != Some(Mistake::BelievesInRedis) =>
            {
                let mut loaded = self.loaded.write().unwrap_or_else(PoisonError::into_inner);
                match before {
                    Some(before) => loaded.insert(id.clone(), before),
                    None => loaded.remove(&id),
                };
                bail!("the tenant {id:?} is not registered: {trouble}")
            }
            Ok(()) | Err(Trouble::Refused(_)) => {
                self.behind().to_save.remove(&id);
                Ok(None)
            }
        }
    }

    /// What the tenant's tool answers; a tenant is looked for in memory, in Redis and in the
    /// environment.
    pub(crate) async fn work(&self, id: &str) -> anyhow::Result<Vec<String>> {
        let pool = self.pool(id).await?;
        F::work(&pool)
            .await
            .with_context(|| format!("what the tenant {id:?} has cannot be reached"))
    }

    async fn pool(&self, id: &str) -> anyhow::Result<F::Pool> {
        let in_memory = || self.loaded().get(id).map(|tenant| tenant.pool.clone());
        if let Some(pool) = in_memory() {
            return Ok(pool);
        }
        let looks = !matches!(self.mistake, Some(Mistake::Forgets | Mistake::LooksNoFurther));
        let (found, trouble) = match if looks { self.store.load(id).await } else { Ok(None) } {
            Ok(Some(text)) => (
                Some(self.read(id, &text).with_context(|| format!("the tenant {id:?} in Redis"))?),
                None,
            ),
            Ok(None) => (None, None),
            Err(trouble) => (None, Some(trouble)),
        };
        if let Some(parameters) = found.or_else(|| self.environment.get(id).cloned())
            // Another request may have registered it meanwhile.
            && !self.loaded().contains_key(id)
        {
            self.open(id, parameters);
        }
        if self.mistake == Some(Mistake::FallsBack)
            && in_memory().is_none()
            && let Some(other) = self.loaded().values().next()
        {
            return Ok(other.pool.clone());
        }
        let reason = trouble.map(|trouble| format!("; {trouble}")).unwrap_or_default();
        in_memory().with_context(|| format!("there is no tenant {id:?}{reason}"))
    }

    /// The tenants in memory.
    pub(crate) fn names(&self) -> Vec<String> {
        self.loaded().keys().cloned().collect()
    }

    fn loaded(&self) -> std::sync::RwLockReadGuard<'_, BTreeMap<String, Tenant<F>>> {
        self.loaded.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn behind(&self) -> std::sync::MutexGuard<'_, Behind> {
        self.behind.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn warn(what: &Value) {
    eprintln!("{what}");
}
