//! Turns the keys of a system in the config file into the flags of the same names, so that it is
//! read as a path is.

use super::{Charts, Selection};
use crate::config_file::{Config, Source};
use std::path::Path;

impl Selection {
    /// The same with the keys of this system. Any other name has none.
    pub(crate) fn of_system(&self, name: &str, config: &Config) -> Self {
        let Some(source) = config.systems.sources.get(name) else { return self.clone() };
        let manifests = if self.manifests.is_empty() { &source.manifests } else { &self.manifests };
        Self { manifests: manifests.clone(), ..self.after(source) }
    }

    /// The same with only the part of the manifests that this system applies.
    pub(crate) fn applied_by(mut self, name: &str, config: &Config) -> Self {
        if let (Some(built_in), [tree]) = (config.built_in(name), self.manifests.as_mut_slice()) {
            *tree = built_in.applied_part(tree, self.trust.root());
        }
        self
    }

    /// The same for each variant of a system.
    pub(crate) fn variants<'c>(
        &'c self,
        name: &str,
        config: &'c Config,
    ) -> impl Iterator<Item = (&'c String, Self)> + use<'c> {
        let variants = config.systems.variants.get(name);
        let of_system = self.of_system(name, config).manifests;
        variants.into_iter().flatten().map(move |(name, source)| {
            let manifests =
                if source.manifests.is_empty() { &of_system } else { &source.manifests };
            (name, Self { manifests: manifests.clone(), ..self.after(source) })
        })
    }

    /// A system and then its variants.
    pub(crate) fn with_variants(&self, name: &str, config: &Config) -> Vec<Self> {
        std::iter::once(self.of_system(name, config))
            .chain(self.variants(name, config).map(|(_, variant)| variant))
            .collect()
    }

    /// The system that the config file gives this path to, if the path alone would give other
    /// objects.
    pub(super) fn system_at(&self, path: &Path, config: &Config) -> Option<Self> {
        let has_path = |source: &Source| {
            !source.is_one_path()
                && source.manifests.last().is_some_and(|last| {
                    self.trust.root().real(last) == self.trust.root().real(path)
                })
        };
        let (name, _) = config
            .systems
            .sources
            .iter()
            .find(|(_, source)| self.is_configured && has_path(source))?;
        Some(self.of_system(name, config))
    }

    /// Flags come after the keys, so that they win.
    fn after(&self, source: &Source) -> Self {
        let Source {
            with, values, set, version, release_name, release_namespace, releases, ..
        } = source.clone();
        let flags = self.charts.clone();
        let charts = Charts {
            set: [set, flags.set].concat(),
            chart_version: flags.chart_version.or(version),
            release_name: flags.release_name.or(release_name),
            release_namespace: flags.release_namespace.or(release_namespace),
            releases: if flags.releases.is_empty() { releases } else { flags.releases },
            ..flags
        };
        let (with, values) =
            ([with, self.with.clone()].concat(), [values, self.values.clone()].concat());
        Self { names: Vec::new(), with, values, charts, ..self.clone() }
    }
}
