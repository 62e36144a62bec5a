//! The one use under which both versions of a Redis are judged: the stated one of the base, else
//! the stricter one.

use super::set::Set;
use crate::{
    config_file::{Config, Use},
    manifest::{ManifestSet, ObjectKey, Roles},
};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Uses {
    /// What `verify` is to take for `uses`; `None` if both config files say that.
    pub(super) stated: Option<BTreeMap<String, Use>>,
    /// The workloads of the base that may lose their data.
    pub(super) caches: Vec<ObjectKey>,
    pub(super) are_all_caches: bool,
    /// One sentence for each Redis that the change states another use for.
    pub(super) restated: Vec<String>,
}

impl Uses {
    pub(super) fn of(set: &Set, configs: &[Config; 2]) -> Self {
        let none = ManifestSet::default();
        Self::of_versions(
            set.states.each_ref().map(|state| state.as_ref().map_or(&none, |state| &state.needed)),
            configs,
            &set.caches_with_other_storage(),
        )
    }

    fn of_versions(
        sets: [&ManifestSet; 2],
        [old, new]: &[Config; 2],
        evident_caches: &[ObjectKey],
    ) -> Self {
        let [before, after] = sets.map(|set| {
            Roles::of(set)
                .redis
                .into_iter()
                .map(|redis| redis.server.id.workload)
                .collect::<Vec<_>>()
        });
        let (mut uses, mut config) = (Self::default(), old.clone());
        for (index, key) in after.iter().enumerate() {
            let was = sets[0].counterpart(sets[1], index).map(|index| &before[index]);
            let (of_base, of_change) = (old.stated_use(was.unwrap_or(key)), new.stated_use(key));
            // Without a stated use, every loss counts, but for that of an evident cache.
            let judged = if was.is_none() {
                of_change
            } else {
                of_base.or(of_change.filter(|kind| *kind != Use::Cache))
            };
            let judged = judged.or(evident_caches.contains(key).then_some(Use::Cache));
            was.into_iter().chain([key]).for_each(|key| config.restate_use(key, judged));
            uses.caches.extend(was.filter(|_| judged == Some(Use::Cache)).cloned());
            if was.is_some() && of_base != of_change {
                let [from, to] = [of_base, of_change]
                    .map(|kind| kind.map_or("unstated".into(), |kind| kind.to_string()));
                let judged = judged
                    .map_or("a Redis that must keep its data".into(), |kind| format!("a {kind}"));
                uses.restated.push(format!(
                    "the use of {key} changes from {from} to {to}; this change is judged for \
                     {judged}"
                ));
            }
        }
        uses.are_all_caches = !after.is_empty()
            && before.iter().chain(&after).all(|key| config.stated_use(key) == Some(Use::Cache));
        Self {
            stated: Some(config.uses).filter(|stated| *stated != old.uses || *stated != new.uses),
            ..uses
        }
    }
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
        let uses = Uses::of_versions(sets.each_ref(), &configs, &[]);
        for (set, config) in sets.iter().zip(configs) {
            let config =
                Config { uses: uses.stated.clone().unwrap_or(config.uses), ..Config::default() };
            assert_eq!(config.stated_use(&set.objects[0].key()), judged);
        }
        assert_eq!(!uses.restated.is_empty(), is_reported);
    }
}
