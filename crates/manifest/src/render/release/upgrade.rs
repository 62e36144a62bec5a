//! Works out the objects of a manifest set after its releases were upgraded.
//!
//! A chart may render other objects in an upgrade than in an installation: it can generate new
//! passwords, look at the revision or the time, and look up the objects in the cluster. Helm does
//! not run its install hooks again.

use super::install::{InstalledRelease, Releases};
use crate::{
    ManifestSet, Object, ObjectIndex, ObjectKey,
    object::{json, pointer},
};
use std::collections::HashSet;

impl Releases {
    /// Returns `set` as an upgrade over `old` would apply it. `None` if that is `set` itself.
    ///
    /// A release is rendered again only if `matters` is true for one of its objects.
    pub async fn upgraded(
        &self,
        set: &ManifestSet,
        old: &ManifestSet,
        matters: impl Fn(&Object) -> bool,
    ) -> Result<Option<ManifestSet>, String> {
        let present_keys = keys(set);
        let old_keys = keys(old);
        let changed_keys = keys_of_changed(old, set);

        let mut upgraded = None;
        for InstalledRelease { prepared, objects, place, .. } in &self.installed {
            let installed = finalized_set(objects.clone());
            let own_keys = keys(&installed);

            // A controller does not upgrade one release because another one has changed.
            let only_others_changed =
                !changed_keys.is_empty() && own_keys.is_disjoint(&changed_keys);
            let is_declared_in_file = place.is_some();
            let is_untouched = is_declared_in_file && only_others_changed;
            if is_untouched || !installed.objects.iter().any(&matters) {
                continue;
            }

            // The installation did not see the objects of other releases either. Here they would
            // look like a change.
            let live: Vec<&Object> = old
                .objects
                .iter()
                .filter(|old| own_keys.contains(&old.key()) || !present_keys.contains(&old.key()))
                .collect();
            if let Some(rendered) = prepared.render_upgrade(&live).await? {
                let target = upgraded.get_or_insert_with(|| set.clone());
                apply_differences(target, &installed, &finalized_set(rendered.objects));
            }

            // A release that `old` lacks is installed, with all its hooks.
            if own_keys.is_disjoint(&old_keys) {
                continue;
            }
            for hook in installed.objects.iter().filter(|it| !prepared.applies_at_upgrade(it)) {
                let key = hook.key();
                let old_hook = old.get(&key);
                if set.get(&key).map(|it| &it.json) != old_hook.map(|it| &it.json) {
                    keep_old_object(upgraded.get_or_insert_with(|| set.clone()), &key, old_hook);
                }
            }
        }
        Ok(upgraded)
    }
}

fn keys(set: &ManifestSet) -> HashSet<ObjectKey> {
    set.objects.iter().map(Object::key).collect()
}

/// Returns the keys of the objects that are in both sets and differ.
fn keys_of_changed(old: &ManifestSet, new: &ManifestSet) -> HashSet<ObjectKey> {
    let old = ObjectIndex::new(old);
    new.objects
        .iter()
        .filter(|new| old.get(&new.key()).is_some_and(|old| old.json != new.json))
        .map(Object::key)
        .collect()
}

/// Returns the objects as a set, each with the namespace in which it would be applied.
fn finalized_set(objects: Vec<Object>) -> ManifestSet {
    let mut set = ManifestSet::of(objects);
    set.finalize();
    set
}

/// Applies to `set` the differences between the installation and the upgrade of one release.
fn apply_differences(set: &mut ManifestSet, installed: &ManifestSet, upgraded: &ManifestSet) {
    for difference in installed.differences(upgraded) {
        let key = &difference.key;
        let Some(index) = set.objects.iter().position(|object| object.key() == *key) else {
            let is_added_by_upgrade = installed.get(key).is_none();
            if is_added_by_upgrade {
                set.objects.extend(upgraded.get(key).cloned());
            }
            continue;
        };
        let object = &mut set.objects[index];

        let is_dropped_by_upgrade = difference.pointer.is_empty() && difference.after.is_none();
        if is_dropped_by_upgrade {
            if !is_kept_by_helm(object) {
                set.objects.remove(index);
            }
            continue;
        }

        // A field that a patch or `--with` has replaced stays as it is.
        if object.json.pointer(&difference.pointer) != difference.before.as_ref() {
            continue;
        }
        if let Some(value) = difference.after {
            pointer::set(&mut object.json, &difference.pointer, value);
        } else {
            pointer::remove(&mut object.json, &difference.pointer);
        }
    }
}

/// Replaces the object with this key by its `old` version, or removes it if there was none.
fn keep_old_object(set: &mut ManifestSet, key: &ObjectKey, old: Option<&Object>) {
    let Some(index) = set.objects.iter().position(|object| object.key() == *key) else { return };
    if let Some(old) = old {
        set.objects[index] = old.clone();
    } else {
        set.objects.remove(index);
    }
}

/// Whether Helm leaves an object in the cluster when the chart no longer renders it.
fn is_kept_by_helm(object: &Object) -> bool {
    let annotations = json::map(&object.json, "/metadata/annotations");
    annotations.contains_key("helm.sh/hook") || annotations.contains_key("helm.sh/resource-policy")
}

#[cfg(test)]
mod tests {
    use super::{super::Release, *};
    use serde_json::{Value, json};
    use std::fs;

    /// What an expression in a subchart gives at the installation and at the upgrade.
    async fn rendered(expression: &str, is_templated: bool) -> Result<[Value; 2], String> {
        let (folder, secret) = (
            tempfile::tempdir().unwrap(),
            "apiVersion: v1\nkind: Secret\nmetadata: {name: a}\nstringData:\n  old: kept\n",
        );
        fs::create_dir_all(folder.path().join("charts/sub/templates")).unwrap();
        for (name, text) in [
            ("Chart.yaml", "{apiVersion: v2, name: top, version: 1.0.0}"),
            (
                "values.yaml",
                r#"sub: {text: "{{ (lookup \"v1\" \"Secret\" \"default\" \"a\").kind }}"}"#,
            ),
            ("charts/sub/Chart.yaml", "{apiVersion: v2, name: sub, version: 1.0.0}"),
            (
                "charts/sub/templates/a.yaml",
                &format!("{secret}  value: '{{{{ {expression} }}}}'\n"),
            ),
        ] {
            fs::write(folder.path().join(name), text).unwrap();
        }
        let mut releases = Releases::default();
        let options = crate::LoadOptions::for_library();
        let set = finalized_set(
            releases
                .install_undeclared(
                    &Release {
                        is_templated,
                        ..Release::for_local_chart(folder.path(), &options.charts)
                    },
                    &options,
                )
                .await
                .unwrap()
                .objects,
        );
        let upgraded = releases.upgraded(&set, &set, |_| true).await?;
        Ok([&set, upgraded.as_ref().unwrap_or(&set)]
            .map(|set| set.objects[0].json["stringData"]["value"].clone()))
    }

    #[rstest::rstest]
    #[case("print .Release.Revision .Release.IsUpgrade", false, ["1 false", "2 true"])]
    #[case("dateInZone `0102-1504` now `UTC`", false, ["0101-0000", "0102-0101"])]
    #[case("lookup `v1` `Secret` .Release.Namespace `a` | dig `data` `old` `` | b64dec", false, ["", "kept"])]
    #[case("(lookup `v1` `Secret` `` ``).items | default list | len", false, ["0", "1"])]
    #[case("lookup `v1` `Secret` `other` `a` | empty", false, ["true", "true"])]
    #[case("tpl .Values.text .", false, ["", "Secret"])]
    #[case("print .Release.Revision now.UTC.Day (tpl .Values.text .)", true, ["1 1", "1 2"])]
    #[tokio::test]
    async fn templates_see_the_next_revision(
        #[case] expression: &str,
        #[case] is_templated: bool,
        #[case] expected: [&str; 2],
    ) {
        assert_eq!(json!(rendered(expression, is_templated).await.unwrap()), json!(expected));
    }

    /// Installs a chart with the ConfigMap `a`, and with this template beside it.
    async fn install(template: &str, is_templated: bool) -> (Releases, ManifestSet) {
        let folder = tempfile::tempdir().unwrap();
        fs::create_dir(folder.path().join("templates")).unwrap();
        for (name, text) in [
            ("Chart.yaml", "{apiVersion: v2, name: top, version: 1.0.0}"),
            ("templates/a.yaml", "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: a}\n"),
            ("templates/b.yaml", template),
        ] {
            fs::write(folder.path().join(name), text).unwrap();
        }

        let mut releases = Releases::default();
        let options = crate::LoadOptions::for_library();
        let release =
            Release { is_templated, ..Release::for_local_chart(folder.path(), &options.charts) };
        let objects = releases.install_undeclared(&release, &options).await.unwrap().objects;
        (releases, finalized_set(objects))
    }

    #[rstest::rstest]
    #[case::an_install_hook("pre-install", true, false, Some("old"))]
    #[case::a_new_install_hook("post-install", false, false, None)]
    #[case::a_tool_that_only_renders("pre-install", true, true, Some("new"))]
    #[tokio::test]
    async fn an_install_hook_does_not_run_again(
        #[case] hook: &str,
        #[case] was_in_chart: bool,
        #[case] is_templated: bool,
        #[case] expected: Option<&str>,
    ) {
        let secret = |value: &str| {
            format!(
                "apiVersion: v1\nkind: Secret\nmetadata:\n  name: b\n  annotations:\n    \
                 helm.sh/hook: {hook}\nstringData:\n  value: {value}\n"
            )
        };
        let old_template = if was_in_chart { secret("old") } else { String::new() };
        let (_, old) = install(&old_template, is_templated).await;
        let (releases, new) = install(&secret("new"), is_templated).await;

        let upgraded = releases.upgraded(&new, &old, |_| true).await.unwrap().unwrap_or(new);
        let hook = upgraded.objects.iter().find(|object| object.kind() == "Secret");
        assert_eq!(hook.and_then(|hook| hook.str_at("/stringData/value")), expected);
    }

    #[tokio::test]
    async fn a_chart_may_refuse_the_upgrade() {
        let error = rendered("if gt .Release.Revision 1 }}{{ fail `migrate first` }}{{ end", false)
            .await
            .unwrap_err();
        assert!(error.contains("migrate first"), "{error}");
    }
}
