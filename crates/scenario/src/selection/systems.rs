//! Merges the settings that the config file has for a system into a [`Selection`], the user's
//! choice of what to test.
//!
//! A system's keys, such as `values` and `set`, mean the same as the flags of those names. After
//! the merge, the system's manifests are read like any path on the command line.

use super::{ChartSettings, Selection};
use redis_conformance_plan::config_file::{Config, ManifestArguments};
use std::path::{Path, PathBuf};

impl Selection {
    /// Returns this selection with the settings of the named system. For a name that the config
    /// file does not have, returns it unchanged.
    pub fn for_system(&self, name: &str, config: &Config) -> Self {
        let Some(settings) = config.systems.sources.get(name) else { return self.clone() };
        let manifests =
            if self.manifests.is_empty() { &settings.manifests } else { &self.manifests };
        self.merged_with(settings, manifests)
    }

    /// Narrows the manifests to the part that the named built-in system applies. Changes nothing
    /// for other systems, or unless the selection has exactly one manifest path.
    pub fn narrowed_to_applied_part(mut self, name: &str, config: &Config) -> Self {
        if let Some(built_in) = config.built_in(name)
            && let [tree] = self.manifests.as_mut_slice()
        {
            *tree = built_in.path_to_apply(tree, self.trust.root());
        }
        self
    }

    /// Returns the name and the selection of each variant of the named system. A variant without
    /// manifests of its own uses those of the system.
    pub fn variants<'c>(
        &'c self,
        name: &str,
        config: &'c Config,
    ) -> impl Iterator<Item = (&'c String, Self)> + use<'c> {
        let variants = config.systems.variants.get(name).into_iter().flatten();
        let system_manifests = self.for_system(name, config).manifests;

        variants.map(move |(variant_name, settings)| {
            let manifests =
                if settings.manifests.is_empty() { &system_manifests } else { &settings.manifests };
            (variant_name, self.merged_with(settings, manifests))
        })
    }

    /// Returns the selection of the named system, followed by those of its variants.
    pub fn with_variants(&self, name: &str, config: &Config) -> Vec<Self> {
        let mut selections = vec![self.for_system(name, config)];
        selections.extend(self.variants(name, config).map(|(_, variant)| variant));
        selections
    }

    /// Returns the selection of the system whose last manifest path is `path`. Returns `None` if
    /// the names do not come from the config file, or if the path alone gives the same objects.
    pub(super) fn system_at(&self, path: &Path, config: &Config) -> Option<Self> {
        if !self.names_come_from_config {
            return None;
        }

        let root = self.trust.root();
        for (name, settings) in &config.systems.sources {
            if !settings.is_one_path()
                && let Some(last) = settings.manifests.last()
                && root.canonicalize(last) == root.canonicalize(path)
            {
                return Some(self.for_system(name, config));
            }
        }
        None
    }

    /// Returns a selection of these manifests with the config file's `settings`. The flags of this
    /// selection come after those settings, so that the flags win.
    fn merged_with(&self, settings: &ManifestArguments, manifests: &[PathBuf]) -> Self {
        let ManifestArguments {
            with,
            values,
            set,
            version,
            release_name,
            release_namespace,
            releases,
            ..
        } = settings.clone();

        let flags = self.charts.clone();
        let charts = ChartSettings {
            set: [set, flags.set].concat(),
            chart_version: flags.chart_version.or(version),
            release_name: flags.release_name.or(release_name),
            release_namespace: flags.release_namespace.or(release_namespace),
            releases: if flags.releases.is_empty() { releases } else { flags.releases },
            ..flags
        };

        Self {
            names: Vec::new(),
            manifests: manifests.to_vec(),
            with: [with, self.with.clone()].concat(),
            values: [values, self.values.clone()].concat(),
            charts,
            ..self.clone()
        }
    }
}
