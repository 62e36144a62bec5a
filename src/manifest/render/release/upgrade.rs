//! The objects of a set after its releases were upgraded.

use super::install::{Installed, Releases};
use crate::manifest::{
    Index, ManifestSet, Object, ObjectKey,
    object::{json, pointer},
};
use std::collections::HashSet;

impl Releases {
    /// `set` as an upgrade over `old` applies it; `None` if that is `set`. Only releases with an
    /// object that `matters` are rendered.
    pub(crate) async fn upgraded(
        &self,
        set: &ManifestSet,
        old: &ManifestSet,
        matters: impl Fn(&Object) -> bool,
    ) -> Result<Option<ManifestSet>, String> {
        let (present, changed) = (keys(set), changed(old, set));
        let mut upgraded = None;
        for Installed { prepared, objects, place, .. } in &self.installed {
            let installed = settled(objects.clone());
            let own = keys(&installed);
            // A controller does not upgrade one release because another one has changed.
            let is_untouched = place.is_some() && !changed.is_empty() && own.is_disjoint(&changed);
            if is_untouched || !installed.objects.iter().any(&matters) {
                continue;
            }
            // The installation saw no objects of others either. They would look like a change.
            let live: Vec<&Object> = old
                .objects
                .iter()
                .filter(|old| own.contains(&old.key()) || !present.contains(&old.key()))
                .collect();
            if let Some(new) = prepared.upgrade(&live).await? {
                merge(
                    upgraded.get_or_insert_with(|| set.clone()),
                    &installed,
                    &settled(new.objects),
                );
            }
        }
        Ok(upgraded)
    }
}

fn keys(set: &ManifestSet) -> HashSet<ObjectKey> {
    set.objects.iter().map(Object::key).collect()
}

/// The objects of both sets that differ.
fn changed(old: &ManifestSet, new: &ManifestSet) -> HashSet<ObjectKey> {
    let old = Index::of(old);
    new.objects
        .iter()
        .filter(|new| old.get(&new.key()).is_some_and(|old| old.json != new.json))
        .map(Object::key)
        .collect()
}

fn settled(objects: Vec<Object>) -> ManifestSet {
    let mut set = ManifestSet { objects, remarks: Vec::new() };
    set.settle();
    set
}

/// Applies what an upgrade renders differently. A field that a patch or `--with` has replaced
/// stays.
fn merge(set: &mut ManifestSet, installed: &ManifestSet, upgraded: &ManifestSet) {
    for field in installed.differences(upgraded) {
        let Some(index) = set.objects.iter().position(|object| object.key() == field.key) else {
            set.objects.extend(
                upgraded.get(&field.key).filter(|_| installed.get(&field.key).is_none()).cloned(),
            );
            continue;
        };
        let object = &mut set.objects[index];
        match field.after {
            None if field.pointer.is_empty() => {
                let annotations = json::map(&object.json, "/metadata/annotations");
                if !annotations.contains_key("helm.sh/hook")
                    && !annotations.contains_key("helm.sh/resource-policy")
                {
                    set.objects.remove(index);
                }
            }
            _ if object.json.pointer(&field.pointer) != field.before.as_ref() => {}
            Some(value) => _ = pointer::set(&mut object.json, &field.pointer, value),
            None => _ = pointer::remove(&mut object.json, &field.pointer),
        }
    }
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
        let options = crate::manifest::LoadOptions::of_library();
        let set = settled(
            releases
                .install(
                    &Release { is_templated, ..Release::of_folder(folder.path(), &options.charts) },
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

    #[tokio::test]
    async fn a_chart_may_refuse_the_upgrade() {
        let error = rendered("if gt .Release.Revision 1 }}{{ fail `migrate first` }}{{ end", false)
            .await
            .unwrap_err();
        assert!(error.contains("migrate first"), "{error}");
    }
}
