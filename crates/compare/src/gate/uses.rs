//! Decides whether `gate` judges each Redis as a cache, a queue or a store. This is called its use.
//!
//! The config file states the use under `uses`. The base and the change are judged under the same
//! use, so that a change cannot excuse its own data loss. That use is the one that the base states,
//! or else the stricter one.

use super::set::ComparedSet;
use redis_conformance_manifest::{ManifestSet, ObjectKey, Roles};
use redis_conformance_plan::config_file::{Config, Use};
use std::collections::BTreeMap;

/// The uses under which the Redis workloads of one compared deployment are judged.
#[derive(Default)]
pub(super) struct JudgedUses {
    /// The value of `uses` to pass to `verify`. `None` if both config files have that value
    /// already.
    pub(super) stated: Option<BTreeMap<String, Use>>,
    /// The workloads of the base that may lose their data.
    pub(super) caches: Vec<ObjectKey>,
    /// Whether every Redis of both versions is judged as a cache.
    pub(super) are_all_caches: bool,
    /// One sentence for each Redis for which the change states another use.
    pub(super) use_change_messages: Vec<String>,
}

impl JudgedUses {
    pub(super) fn for_set(set: &ComparedSet, configs: &[Config; 2]) -> Self {
        let empty = ManifestSet::default();
        let needed = set
            .states
            .each_ref()
            .map(|state| state.as_ref().map_or(&empty, |state| &state.needed_objects));
        Self::of_versions(needed, configs, &set.caches_with_changed_storage())
    }

    fn of_versions(
        [old_set, new_set]: [&ManifestSet; 2],
        [old_config, new_config]: &[Config; 2],
        evident_caches: &[ObjectKey],
    ) -> Self {
        let old_keys = redis_workloads(old_set);
        let new_keys = redis_workloads(new_set);
        let mut uses = Self::default();
        let mut merged_config = old_config.clone();

        for (index, key) in new_keys.iter().enumerate() {
            let old_key = old_set.counterpart(new_set, index).map(|index| &old_keys[index]);
            let use_in_change = new_config.stated_use(key);
            // Without a stated use every loss counts, except that of a Redis whose settings and
            // clients show it to be a cache.
            let fallback = evident_caches.contains(key).then_some(Use::Cache);
            let Some(old_key) = old_key else {
                merged_config.restate_use(key, use_in_change.or(fallback));
                continue;
            };

            // If the base states no use, the one of the change counts, unless it is `cache`, which
            // is less strict.
            let use_in_base = old_config.stated_use(old_key);
            let stricter = use_in_change.filter(|kind| *kind != Use::Cache);
            let judged_use = use_in_base.or(stricter).or(fallback);
            merged_config.restate_use(old_key, judged_use);
            merged_config.restate_use(key, judged_use);

            if judged_use == Some(Use::Cache) {
                uses.caches.push(old_key.clone());
            }
            if use_in_base != use_in_change {
                uses.use_change_messages.push(describe_new_use(
                    key,
                    use_in_base,
                    use_in_change,
                    judged_use,
                ));
            }
        }

        let is_cache = |key: &ObjectKey| merged_config.stated_use(key) == Some(Use::Cache);
        uses.are_all_caches =
            !new_keys.is_empty() && old_keys.iter().chain(&new_keys).all(is_cache);
        if merged_config.uses != old_config.uses || merged_config.uses != new_config.uses {
            uses.stated = Some(merged_config.uses);
        }
        uses
    }
}

fn redis_workloads(set: &ManifestSet) -> Vec<ObjectKey> {
    Roles::of(set).redis.into_iter().map(|redis| redis.server.id.workload).collect()
}

fn describe_new_use(
    key: &ObjectKey,
    use_in_base: Option<Use>,
    use_in_change: Option<Use>,
    judged: Option<Use>,
) -> String {
    let [from, to] = [use_in_base, use_in_change]
        .map(|kind| kind.map_or("unstated".into(), |kind| kind.to_string()));
    let judged = match judged {
        Some(kind) => format!("a {kind}"),
        None => "a Redis that must keep its data".to_owned(),
    };
    format!("the use of {key} changes from {from} to {to}; this change is judged for {judged}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[rstest::rstest]
    #[case::unchanged(["a: cache", "a: cache"], "a", Some(Use::Cache), false)]
    #[case::weakened(["a: store", "a: cache"], "a", Some(Use::Store), true)]
    #[case::by_a_longer_key(["a: store", "a: store, default/a: cache"], "a", Some(Use::Store), true)]
    #[case::removed(["a: queue", ""], "a", Some(Use::Queue), true)]
    #[case::first_stated_as_a_cache(["", "a: cache"], "a", None, true)]
    #[case::first_stated_as_a_store(["", "a: store"], "a", Some(Use::Store), true)]
    #[case::renamed(["a: cache", "b: cache"], "b", Some(Use::Cache), false)]
    #[case::renamed_to_a_cache(["b: cache", "b: cache"], "b", None, true)]
    fn both_versions_have_one_use(
        #[case] stated: [&str; 2],
        #[case] name: &str,
        #[case] judged: Option<Use>,
        #[case] is_reported: bool,
    ) {
        let sets = ["a", name].map(|name| {
            let pod = format!(
                "apiVersion: v1\nkind: Pod\nmetadata: {{name: {name}}}\nspec: {{containers: \
                 [{{name: redis, image: redis}}]}}"
            );
            ManifestSet::parse(&pod, "a.yaml").unwrap()
        });
        let configs = stated.map(|uses| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, format!("uses: {{{uses}}}")).unwrap();
            Config::read(file.path()).unwrap()
        });
        let uses = JudgedUses::of_versions(sets.each_ref(), &configs, &[]);
        for (set, config) in sets.iter().zip(configs) {
            let config =
                Config { uses: uses.stated.clone().unwrap_or(config.uses), ..Config::default() };
            assert_eq!(config.stated_use(&set.objects[0].key()), judged);
        }
        assert_eq!(!uses.use_change_messages.is_empty(), is_reported);
    }
}
