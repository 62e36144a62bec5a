//! What is known about an object besides its fields and their locations.
//!
//! These facts are not part of its JSON, so they do not count when two objects are compared, and
//! they are not written to YAML.

use crate::{Object, Place, render::compose::ComposeService};
use redis_conformance_base::redact::PrivateValue;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::{
    collections::{BTreeMap, BTreeSet},
    iter,
    sync::Arc,
};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct ObjectFacts {
    origin: ObjectOrigin,
    /// The host name or the object from which its namespace was inferred.
    pub(crate) namespace_evidence: Option<Place>,
    /// Whether it states no namespace, and a server that states one needs it there.
    pub(crate) is_needed_in_server_namespace: bool,
    /// The other definitions of this object, which differ from it and are not applied.
    pub(crate) replaced_definitions: Vec<Place>,
    /// The line that keeps its Redis from being tested.
    pub(crate) obstacle: Option<Place>,
    /// The names of its containers whose image the config file maps to a Redis.
    #[serde(default)]
    pub(crate) mapped_to_redis: BTreeSet<String>,
    /// Its private values that the locations of its fields do not show to be private.
    pub(crate) private_values: BTreeSet<PrivateValue>,
    pub(crate) compose: Option<Arc<ComposeService>>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum ObjectOrigin {
    /// The user's files define it, directly or through a renderer.
    #[default]
    Written,
    /// This program made it, for example as a stand-in.
    Invented,
}

impl ObjectFacts {
    fn places(&self) -> impl Iterator<Item = &Place> {
        let of_service = self.compose.iter().flat_map(|service| service.places());
        let own = self.namespace_evidence.iter().chain(&self.replaced_definitions);
        own.chain(&self.obstacle).chain(of_service)
    }

    fn places_mut(&mut self) -> impl Iterator<Item = &mut Place> {
        let of_service = self.compose.iter_mut().flat_map(|it| Arc::make_mut(it).places_mut());
        let own = self.namespace_evidence.iter_mut().chain(&mut self.replaced_definitions);
        own.chain(&mut self.obstacle).chain(of_service)
    }
}

#[doc(hidden)]
impl Object {
    /// Creates an object that the user's files define.
    pub(crate) fn written(json: Value, places: BTreeMap<String, Place>, place: Place) -> Self {
        Self { json, places, place, facts: Box::default() }
    }

    /// Creates an object that is in no file. Messages about it point to `place`.
    #[must_use]
    pub fn made(json: Value, place: Place) -> Self {
        let facts = ObjectFacts { origin: ObjectOrigin::Invented, ..ObjectFacts::default() };
        Self { json, places: BTreeMap::new(), place, facts: Box::new(facts) }
    }

    /// Whether the object is in no file, such as a stand-in.
    pub fn is_invented(&self) -> bool {
        self.facts.origin == ObjectOrigin::Invented
    }

    /// Returns the location of the object, of each of its fields, and of each fact about it.
    pub fn all_places(&self) -> impl Iterator<Item = &Place> {
        iter::once(&self.place).chain(self.places.values()).chain(self.facts.places())
    }

    pub(crate) fn all_places_mut(&mut self) -> impl Iterator<Item = &mut Place> {
        iter::once(&mut self.place).chain(self.places.values_mut()).chain(self.facts.places_mut())
    }

    /// Returns a text that changes with each fact about the object, but not with their locations.
    /// It may hold private values, so it is only for hashing.
    pub fn facts_fingerprint(&self) -> String {
        let mut facts = self.facts.clone();
        facts.places_mut().for_each(|place| *place = Place::default());
        format!("{facts:?}")
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        Edit, ManifestError, ManifestSet, Object, Place, compose, is_kustomization_file,
        is_manifest_name, with_field_addresses,
    };
    use redis_conformance_base::{root::BaseFolder, trust::Trust};
    use redis_conformance_testing::{checkout, read};
    use rstest::rstest;
    use serde_json::json;
    use std::{
        collections::BTreeMap,
        fs,
        path::{Path, PathBuf},
    };

    /// Loading takes these fields out of an object, and leaves their locations.
    const REMOVED_FIELDS: [&str; 11] = [
        "/status",
        "/metadata/annotations/kubectl.kubernetes.io~1last-applied-configuration",
        "/metadata/creationTimestamp",
        "/metadata/generation",
        "/metadata/managedFields",
        "/metadata/namespace",
        "/metadata/ownerReferences",
        "/metadata/resourceVersion",
        "/metadata/selfLink",
        "/metadata/uid",
        "/spec/template/spec/securityContext/fsGroup",
    ];

    const PROJECT: &str = "name: shop
services:
  redis:
    image: redis:7
    container_name: cache
    cpus: 1
    ports: ['6379:6379']
    command: redis-server --appendonly yes --requirepass ${PASSWORD}
    volumes: ['./data:/data', '/tmp/logs:/logs']
  web:
    build: {context: ., args: {SIZE: small}}
    restart: on-failure
    network_mode: host
    env_file: [{path: web.env, required: false}]
    environment: {REDIS_URL: 'redis://redis/${UNSET_DATABASE}'}
    depends_on: {redis: {condition: service_healthy}}
    volumes: ['.:/app']
";

    fn load_compose(file: &Path) -> Option<ManifestSet> {
        let loaded = compose::load(&[file.to_owned()], &BTreeMap::new(), &Trust::inherited());
        loaded.ok()?.map(|(set, _)| set)
    }

    fn project_in(folder: &Path, text: &str) -> Option<ManifestSet> {
        fs::write(folder.join(".env"), "REDIS_7=redis:7\nREDIS_8=redis:8\nPASSWORD=a1").unwrap();
        fs::write(folder.join("redis.conf"), "appendonly yes").unwrap();
        fs::write(folder.join("compose.yaml"), text).unwrap();
        load_compose(&folder.join("compose.yaml"))
    }

    fn files_below(folder: &str) -> impl Iterator<Item = PathBuf> {
        let walk =
            ignore::WalkBuilder::new(checkout().join(folder)).standard_filters(false).build();
        walk.map(|entry| entry.unwrap().into_path()).filter(|path| path.is_file())
    }

    fn assert_only_fields(set: &ManifestSet) {
        for object in &set.objects {
            for (pointer, place) in &object.places {
                let is_removed =
                    REMOVED_FIELDS.iter().any(|field| Path::new(pointer).starts_with(field));
                assert!(object.at(pointer).is_some() || is_removed, "{place}: {pointer}");
            }
        }
    }

    /// Some fixtures are broken on purpose, so those that do not load are only left uncounted.
    #[test]
    fn each_key_of_places_in_a_file_of_the_fixtures_is_a_field() {
        let (mut projects, mut manifests) = (Vec::new(), Vec::new());
        for file in files_below("fixtures").chain(files_below("k8s")) {
            if compose::is_compose_file(&file, BaseFolder::CURRENT) {
                projects.extend(load_compose(&file));
            } else if is_manifest_name(&file) {
                let mut set = ManifestSet::default();
                let text = String::from_utf8_lossy(&fs::read(&file).unwrap()).into_owned();
                if set.add_file_text(&text, &file).is_ok() {
                    set.finalize_with_namespace(None, false);
                    manifests.push(set);
                }
            }
        }
        let folder = tempfile::tempdir().unwrap();
        let listed = read("fixtures/docker-compose/projects.txt");
        for text in listed.split("\n---").skip(1).chain([PROJECT]) {
            projects.extend(project_in(folder.path(), text));
        }

        assert!(projects.len() > 50 && manifests.len() > 300, "too few fixtures were loaded");
        projects.iter().chain(&manifests).for_each(assert_only_fields);
    }

    #[tokio::test]
    async fn each_key_of_places_in_a_kustomization_is_a_field() {
        for file in files_below("k8s").filter(|file| is_kustomization_file(file)) {
            let is_component = fs::read_to_string(&file).unwrap().contains("kind: Component");
            if is_component {
                continue;
            }
            match ManifestSet::load(file.parent().unwrap()).await {
                Err(ManifestError::NoKustomize { .. }) => {}
                loaded => assert_only_fields(&loaded.unwrap()),
            }
        }
    }

    fn fingerprints(set: &ManifestSet) -> Vec<String> {
        set.objects.iter().map(Object::facts_fingerprint).collect()
    }

    fn all_places(set: &ManifestSet) -> Vec<&Place> {
        set.objects.iter().flat_map(Object::all_places).collect()
    }

    #[rstest]
    #[case::a_bind_mount("/tmp/logs:", "/tmp/journal:", false)]
    #[case::a_restart_policy("on-failure", "always", false)]
    #[case::a_build_argument("small", "large", false)]
    #[case::other_lines("services:", "\nservices:", true)]
    fn the_fingerprint_has_the_facts_without_their_lines(
        #[case] from: &str,
        #[case] to: &str,
        #[case] is_equal: bool,
    ) {
        let folder = tempfile::tempdir().unwrap();
        let [before, after] = [PROJECT, &PROJECT.replace(from, to)]
            .map(|text| fingerprints(&project_in(folder.path(), text).unwrap()));
        assert_eq!(before == after, is_equal);
    }

    #[test]
    fn facts_survive_json_and_an_edit() {
        let folder = tempfile::tempdir().unwrap();
        let set = project_in(folder.path(), PROJECT).unwrap();

        let received: ManifestSet = serde_json::from_value(json!(set)).unwrap();
        assert_eq!(fingerprints(&received), fingerprints(&set));
        assert_eq!(all_places(&received), all_places(&set));

        let addressed = with_field_addresses(&set);
        let edit = Edit::set(&addressed.objects[0], "/spec/replicas", 2);
        let edited = addressed.edited(&[edit]).unwrap();
        assert_eq!(json!(edited.objects[0].facts), json!(set.objects[0].facts));
    }

    #[test]
    fn a_service_that_is_passed_on_as_yaml_keeps_its_lifecycle() {
        let folder = tempfile::tempdir().unwrap();
        let set = project_in(folder.path(), PROJECT).unwrap();
        let yaml = set.to_yaml_for_another_run(BaseFolder::CURRENT).unwrap();

        let received = ManifestSet::parse(&yaml, "old.yaml").unwrap();
        let [sent, received] = [&set, &received].map(|set| set.objects[0].compose().unwrap());
        assert_eq!((&received.name, &received.lifecycle), (&sent.name, &sent.lifecycle));
    }

    #[test]
    fn the_locations_of_facts_move_with_those_of_fields() {
        let folder = tempfile::tempdir().unwrap();
        let set = project_in(folder.path(), PROJECT).unwrap();

        let moved = set.told_below(folder.path(), Path::new("shop"));
        let places = all_places(&moved);
        assert!(places.contains(&&Place::of_file("shop/Dockerfile")), "{places:?}");
        assert!(places.iter().all(|place| place.file.starts_with("shop")), "{places:?}");
    }

    #[test]
    fn the_origin_of_an_object_does_not_depend_on_its_locations() {
        let text = "{apiVersion: v1, kind: Secret, metadata: {name: a}}";
        let mut set = ManifestSet::parse(text, "a.yaml").unwrap();
        // kustomize gives no lines for the objects of a remote base.
        set.objects[0].places.clear();
        set.add(json!({ "kind": "Secret" }));

        let origins = with_field_addresses(&set).objects.into_iter().map(|it| it.is_invented());
        assert_eq!(Vec::from_iter(origins), [false, true]);
        assert!(!set.objects[0].is_invented());
    }
}
