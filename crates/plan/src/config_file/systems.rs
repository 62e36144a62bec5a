//! Reads the key `systems` of the config file.
//!
//! An entry without `features` is for a built-in system, whose features come with this program.

use super::{ConfigError, Exemption, SystemPaths, existing_path, nullable};
use crate::built_in::BuiltIns;
use redis_conformance_base::root::{BaseFolder, Under as _};
use redis_conformance_manifest::{
    Place, compose::is_compose_file, is_chart_reference, normalize_path, plain_files,
};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer};
use serde_saphyr::Spanned;
use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
};

/// The entries below `systems`, split into maps by the name of the system.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Systems {
    /// The systems with their own features. [`SystemPaths`] has room for one path of manifests, so
    /// it gets the last one of a list. `sources` has them all.
    pub own: BTreeMap<String, SystemPaths>,
    /// The systems that have manifests and no features, each with its line in the config file.
    built_in: BTreeMap<String, Place>,
    /// The manifests of each system in `own` and in `built_in`, with their Helm values and other
    /// arguments.
    pub sources: BTreeMap<String, ManifestArguments>,
    /// The variants, by system and name. A variant without manifests uses those of its system.
    pub variants: BTreeMap<String, BTreeMap<String, ManifestArguments>>,
    /// The Markdown files of each system that has an entry.
    pub documents: BTreeMap<String, Vec<PathBuf>>,
    /// The only workloads that start beside Redis, for each system that names them.
    pub start: BTreeMap<String, Vec<String>>,
    /// The guarantees that the key `exempt` excludes from testing.
    pub exemptions: Vec<Exemption>,
    /// The features that `gate` runs in place of those of a built-in system. The command line fills
    /// this map; the config file has no key for it.
    pub features_of_base: BTreeMap<String, PathBuf>,
}

/// The arguments with which `verify PATH` would test the same manifests.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ManifestArguments {
    pub manifests: Vec<PathBuf>,
    pub with: Vec<PathBuf>,
    pub values: Vec<PathBuf>,
    pub set: Vec<String>,
    pub version: Option<String>,
    pub release_name: Option<String>,
    pub release_namespace: Option<String>,
    pub releases: Vec<String>,
}

// The value of a key that takes one string or a list of them.
#[derive(Deserialize, JsonSchema)]
#[serde(
    untagged,
    expecting = "expected a text or a list, such as `values: [a.yaml, b.yaml]` or `set: \
                 [KEY=VALUE]`"
)]
#[schemars(inline)]
enum Texts {
    One(String),
    Several(Vec<String>),
    // YAML reads `manifests: 7.2` as a number, although it names a folder.
    #[schemars(skip)]
    Number(serde_json::Number),
}

/// Returns the items in the value of a key, or `default` if the key is left out.
fn items_or<T: Clone + From<String>>(value: Option<&Texts>, default: &[T]) -> Vec<T> {
    match value {
        None => default.to_vec(),
        Some(Texts::One(text)) => vec![text.clone().into()],
        Some(Texts::Several(texts)) => texts.iter().cloned().map(T::from).collect(),
        Some(Texts::Number(number)) => vec![number.to_string().into()],
    }
}

/// Reads the list of `start`. YAML reads a list whose items are all commented out as null. That
/// must count as empty, so that no workload starts. If it counted as a missing key, all would
/// start.
fn empty_if_null<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Vec<String>>, D::Error> {
    Ok(Some(items_or(Option::<Texts>::deserialize(deserializer)?.as_ref(), &[])))
}

/// Defines a struct that has the given fields and also the keys of [`ManifestArguments`]. Systems
/// and variants share these keys. `#[serde(flatten)]` would do the same, but its errors have no
/// line number.
macro_rules! with_source {
    ($(#[$about:meta])* struct $name:ident { $($fields:tt)* }) => {
        #[derive(Deserialize, JsonSchema)]
        #[serde(deny_unknown_fields, rename_all = "kebab-case")]
        $(#[$about])*
        struct $name {
            $($fields)*
            /// A file, a folder, a kustomization, a Helm chart, or a list of Compose files or of plain manifests in the order of `-f`.
            manifests: Option<Texts>,
            /// Further manifests to apply, such as Secrets, as for `--with`.
            with: Option<Texts>,
            /// Files with values for Helm charts, as for `--values`.
            values: Option<Texts>,
            /// Values for Helm charts, each as KEY=VALUE, as for `--set`.
            set: Option<Texts>,
            /// The version of a chart that is named as oci://… or REPO/CHART.
            version: Option<String>,
            /// The release name for a chart that no file declares.
            release_name: Option<String>,
            /// The namespace for a chart that no file declares, and for manifests without one.
            release_namespace: Option<String>,
            /// Of the Flux, Argo CD and helmfile releases, the only ones to test.
            release: Option<Texts>,
        }

        impl $name {
            /// Returns the entry's arguments. Keys that it leaves out come from `base`, except for
            /// `manifests`.
            fn source(&self, base: &ManifestArguments) -> ManifestArguments {
                ManifestArguments {
                    manifests: items_or(self.manifests.as_ref(), &[]),
                    with: items_or(self.with.as_ref(), &base.with),
                    values: items_or(self.values.as_ref(), &base.values),
                    set: items_or(self.set.as_ref(), &base.set),
                    version: self.version.as_ref().or(base.version.as_ref()).cloned(),
                    release_name: self.release_name.as_ref().or(base.release_name.as_ref()).cloned(),
                    release_namespace: self.release_namespace.as_ref().or(base.release_namespace.as_ref()).cloned(),
                    releases: items_or(self.release.as_ref(), &base.releases),
                }
            }
        }
    };
}

with_source! {
    /// Features, and the manifests that they are about. A built-in system needs no `features`.
    #[schemars(rename = "System", extend("anyOf" = [{"required": ["manifests"]}, {"propertyNames": {"enum": ["documents", "exempt"]}, "minProperties": 1}]))]
    struct Entry {
        /// A folder of `.feature` files, or one file.
        features: Option<PathBuf>,
        /// The Markdown files that make the promises.
        documents: Option<Texts>,
        /// Id of a guarantee → why it is not tested. Every report shows this.
        #[schemars(with = "Option<BTreeMap<String, String>>")]
        exempt: Option<BTreeMap<String, Spanned<Option<String>>>>,
        /// The only workloads and Jobs that start beside Redis, each as NAME, KIND/NAME or NAMESPACE/NAME. Without this key, all start.
        #[serde(default, deserialize_with = "empty_if_null")]
        #[schemars(with = "Option<Texts>")]
        start: Option<Vec<String>>,
        /// Other forms of the manifests, by the names that steps use.
        #[serde(default, deserialize_with = "nullable::entries")]
        variants: BTreeMap<String, Variant>,
    }
}

with_source! {
    /// Each key replaces the same key of the system.
    #[derive(Default)]
    struct Variant {}
}

impl<'de> Deserialize<'de> for Systems {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut systems = Self::default();
        for (name, entry) in BTreeMap::<String, Spanned<Entry>>::deserialize(deserializer)? {
            systems.add_entry::<D::Error>(name, entry)?;
        }
        Ok(systems)
    }
}

impl JsonSchema for Systems {
    fn schema_name() -> std::borrow::Cow<'static, str> {
        "Systems".into()
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        BTreeMap::<String, Entry>::json_schema(generator)
    }
}

impl Systems {
    fn add_entry<E: serde::de::Error>(
        &mut self,
        name: String,
        entry: Spanned<Entry>,
    ) -> Result<(), E> {
        let Spanned { value: entry, referenced: position, .. } = entry;
        let source = entry.source(&ManifestArguments::default());
        let mut variants = BTreeMap::new();
        for (variant_name, variant) in &entry.variants {
            variants.insert(variant_name.clone(), variant.source(&source));
        }
        let documents: Vec<PathBuf> = items_or(entry.documents.as_ref(), &[]);

        let has_documents_or_exemptions = !documents.is_empty() || entry.exempt.is_some();
        let has_keys_about_manifests =
            source != ManifestArguments::default() || !variants.is_empty() || entry.start.is_some();
        match (entry.features, source.manifests.last().cloned()) {
            (Some(features), Some(manifests)) => {
                self.own.insert(name.clone(), SystemPaths { features, manifests });
            }
            (None, Some(_)) => {
                // The name of the file is not known here. `resolve` fills it in.
                let location = Place { line: position.line(), ..Place::default() };
                self.built_in.insert(name.clone(), location);
            }
            // An entry that only adds `documents` or `exempt` to a system needs no manifests.
            (None, None) if has_documents_or_exemptions && !has_keys_about_manifests => {}
            (_, None) => return Err(E::missing_field("manifests")),
        }

        if !source.manifests.is_empty() {
            self.sources.insert(name.clone(), source);
            self.variants.insert(name.clone(), variants);
            if let Some(start) = entry.start {
                self.start.insert(name.clone(), start);
            }
        }
        for (id, reason) in entry.exempt.unwrap_or_default() {
            self.exemptions.push(Exemption::new(&name, id, &reason));
        }
        self.documents.insert(name, documents);
        Ok(())
    }

    /// Refuses a system that has no features and is not built in.
    pub(super) fn check_built_in(&self, built_ins: BuiltIns) -> Result<(), ConfigError> {
        let Some((name, place)) =
            self.built_in.iter().find(|(name, _)| built_ins.find(name).is_none())
        else {
            return Ok(());
        };
        let known = Vec::from_iter(built_ins.names()).join(", ");
        let problem = format!(
            "missing field `features` in systems.{name}; only the built-in systems ({known}) need \
             none"
        );
        Err(ConfigError::Invalid { place: place.to_string(), problem })
    }

    /// The built-in systems that have manifests here.
    pub fn built_in_names(&self) -> impl Iterator<Item = &String> {
        self.built_in.keys()
    }

    pub fn exemption(&self, system: &str, guarantee: &str) -> Option<&Exemption> {
        self.exemptions
            .iter()
            .find(|exemption| exemption.system == system && exemption.guarantee == guarantee)
    }

    /// The paths that the entry of a system names for its scenarios.
    pub fn files(&self, name: &str) -> Vec<&PathBuf> {
        let mut sources: Vec<&ManifestArguments> = Vec::new();
        if let Some(source) = self.sources.get(name) {
            sources.push(source);
        }
        if let Some(variants) = self.variants.get(name) {
            sources.extend(variants.values());
        }

        let mut files = Vec::new();
        if let Some(system) = self.own.get(name) {
            files.push(&system.features);
        }
        for source in sources {
            files.extend(&source.manifests);
            files.extend(&source.with);
            files.extend(&source.values);
        }
        files
    }

    /// Checks the entries and resolves their paths against the folder of the config file. The
    /// file `unwritten_feature` need not exist.
    pub(super) fn resolve(
        &mut self,
        config_folder: &Path,
        config_file: &Path,
        unwritten_feature: Option<&Path>,
        base_folder: &BaseFolder,
    ) -> Result<(), ConfigError> {
        for (name, paths) in &mut self.own {
            if let Some(feature) = unwritten_feature
                && normalize_path(&config_folder.join(&paths.features)) == normalize_path(feature)
            {
                paths.features = feature.to_path_buf();
            } else {
                let key = format!("systems.{name}.features");
                paths.features =
                    existing_path(config_folder, &paths.features, config_file, key, base_folder)?;
            }
        }
        for place in self.built_in.values_mut() {
            place.file = config_file.to_owned().into();
        }

        // The two maps are sorted and have the same keys, so `zip` pairs each system with its
        // variants.
        for ((name, source), variants) in self.sources.iter_mut().zip(self.variants.values_mut()) {
            source.resolve(config_folder, config_file, &format!("systems.{name}"), base_folder)?;
            if let Some(paths) = self.own.get_mut(name) {
                paths.manifests = source.manifests.last().cloned().unwrap_or_default();
            }
            for (variant, source) in variants {
                let key = format!("systems.{name}.variants.{variant}");
                source.resolve(config_folder, config_file, &key, base_folder)?;
            }
        }
        for document in self.documents.values_mut().flatten() {
            *document = config_folder.join(&*document);
        }
        self.exemptions.iter_mut().try_for_each(|exemption| exemption.resolve(config_file))
    }
}

impl ManifestArguments {
    /// Whether these arguments are a single path of manifests and nothing else.
    pub fn is_one_path(&self) -> bool {
        let first_path = self.manifests.iter().take(1).cloned().collect();
        *self == Self { manifests: first_path, ..Self::default() }
    }

    fn resolve(
        &mut self,
        config_folder: &Path,
        config_file: &Path,
        key: &str,
        base_folder: &BaseFolder,
    ) -> Result<(), ConfigError> {
        let has_version = self.version.is_some();
        // A chart such as `oci://…` or `REPO/CHART` is no file, and stays as it is written.
        let is_remote_chart = |path: &Path| {
            !config_folder.join(path).under(base_folder).exists()
                && is_chart_reference(&path.to_string_lossy(), has_version, base_folder)
        };
        for (name, paths) in [
            ("manifests", &mut self.manifests),
            ("with", &mut self.with),
            ("values", &mut self.values),
        ] {
            for path in paths {
                if name == "manifests" && is_remote_chart(path) {
                    continue;
                }
                let full_key = format!("{key}.{name}");
                *path = existing_path(config_folder, path, config_file, full_key, base_folder)?;
            }
        }

        let invalid = |problem: String| {
            Err(ConfigError::Invalid { place: config_file.display().to_string(), problem })
        };
        if let Some(problem) = mixed_manifests_problem(&self.manifests, "`with`", base_folder) {
            return invalid(format!("{key}.manifests: {problem}"));
        }
        // The message does not quote the entry, because it may hold a password.
        match self.set.iter().position(|set| !set.contains('=')) {
            Some(index) => {
                invalid(format!("entry {} of {key}.set has no `=`; write KEY=VALUE", index + 1))
            }
            None => Ok(()),
        }
    }
}

/// Returns the reason why these paths cannot be the manifests of one system, or `None` if they can.
/// `with_option` is the config key or the flag that the message suggests for further manifests.
pub fn mixed_manifests_problem(
    paths: &[PathBuf],
    with_option: &str,
    base_folder: &BaseFolder,
) -> Option<String> {
    // A single path may be of any kind. In a list, all must be of the same kind as the first.
    let [first, _, ..] = paths else { return None };
    let (kind, misfit) = if is_compose_file(first, base_folder) {
        ("Compose files", paths.iter().find(|path| !is_compose_file(path, base_folder))?)
    } else {
        ("plain manifests", paths.iter().find(|path| plain_files(path, base_folder).is_none())?)
    };
    Some(format!(
        "this list can only have {kind}, and {} is none; name one path, and the others under \
         {with_option}",
        misfit.display()
    ))
}

/// The message for a step or a command that needs a workload which may not start.
pub fn not_started_message(workload: &str) -> String {
    format!("{workload} is not started; add it to `start` of this system in the config file")
}
