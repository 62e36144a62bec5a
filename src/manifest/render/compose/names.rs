//! Docker allows names that Kubernetes does not. Objects get a substitute, and reports the name as
//! it is written.

use super::variables::strings_mut;
use crate::manifest::{ManifestSet, Object, object::json::every_text};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, HashMap, HashSet};

/// The annotation of a Service with the host name that it stands for.
pub(super) const HOST: &str = "redis-conformance.io/compose-host";
/// The fields that may hold a host name.
const TEXTS: [&str; 5] = [
    "/spec/template/spec/containers/0/command",
    "/spec/template/spec/containers/0/args",
    "/spec/template/spec/containers/0/env",
    "/spec/template/spec/containers/0/readinessProbe",
    "/data",
];
/// What precedes the name of an object in a report.
const BEFORE_NAMES: [&str; 5] = ["default/", "claim ", "Service ", "container ", "uses: {"];
const LONGEST_LABEL: usize = 63;
/// The letters of the parts that Kubernetes adds to the name of a Deployment for its pods.
const GENERATED: &str = "bcdfghjklmnpqrstvwxz2456789";

/// A name as Kubernetes allows it.
pub(super) fn allowed(name: &str) -> String {
    let name = name.to_lowercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
    name.trim_matches('-').to_owned()
}

/// The name itself if Kubernetes allows it, or else a similar one that is not `taken`.
pub(super) fn substitute(name: &str, taken: &mut HashSet<String>) -> String {
    let mut base = allowed(name);
    if base == name && name.len() <= LONGEST_LABEL {
        return base;
    }
    base.truncate(LONGEST_LABEL - 8);
    let (mut free, mut number) = (allowed(&base), 1);
    while !taken.insert(free.clone()) {
        number += 1;
        free = format!("{base}-{number}");
    }
    free
}

/// The same for a Service, whose name must start with a letter.
pub(super) fn substitute_host(host: &str, taken: &mut HashSet<String>) -> String {
    let prefix =
        if host.starts_with(|first: char| first.is_ascii_alphabetic()) { "" } else { "host_" };
    substitute(&format!("{prefix}{host}"), taken)
}

fn is_of_name(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || "_-.$".contains(letter)
}

/// Replaces each word for which `new`, given the text before it, has another.
fn replace_words<'t>(text: &'t str, new: impl Fn(&str, &'t str) -> Option<&'t str>) -> String {
    let mut result = String::with_capacity(text.len());
    for part in text.split_inclusive(|letter| !is_of_name(letter)) {
        let word = part.trim_end_matches(|letter| !is_of_name(letter) || letter == '.');
        let replaced = new(&result, word).unwrap_or(word);
        result.extend([replaced, &part[word.len()..]]);
    }
    result
}

/// The words with a dash in the commands, variables and files of all services, in lower case.
/// Substitutes and container names have one.
pub(super) fn mentioned(objects: &[Object]) -> HashSet<String> {
    let mut texts = Vec::new();
    objects
        .iter()
        .flat_map(|object| TEXTS.iter().filter_map(|at| object.at(at)))
        .for_each(|value| every_text(value, &mut texts));
    let lines = texts.into_iter().flat_map(str::lines).filter(|line| line.contains('-'));
    lines
        .flat_map(|line| line.split(|letter| !is_of_name(letter)))
        .filter(|word| word.contains('-'))
        .map(str::to_lowercase)
        .collect()
}

/// Replaces host names in the commands, variables and files of all services, but not in paths.
pub(super) fn rename_hosts(objects: &mut [Object], substitutes: &HashMap<String, String>) {
    for object in objects.iter_mut().filter(|_| !substitutes.is_empty()) {
        for at in TEXTS {
            object.json.pointer_mut(at).into_iter().for_each(|value| rename_in(value, substitutes));
        }
    }
}

fn rename_in(value: &mut Value, substitutes: &HashMap<String, String>) {
    strings_mut(value, &mut |text| {
        *text = replace_words(text, |before, word| {
            substitutes
                .get(word)
                .map(String::as_str)
                .filter(|_| !before.ends_with('/') || before.ends_with("://"))
        });
    });
}

/// The names of a Compose project as they are written, by their substitutes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Names(BTreeMap<String, String>);

impl Names {
    pub(crate) fn of(set: &ManifestSet) -> Self {
        let renamed = set.objects.iter().filter(|object| object.name() != object.written_name());
        Self(
            renamed
                .map(|object| (object.name().to_owned(), object.written_name().to_owned()))
                .collect(),
        )
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Puts them back into a text that is still in the words of Kubernetes.
    pub(crate) fn restore(&self, text: &str) -> String {
        replace_words(text, |before, word| {
            self.0
                .get(word)
                .map(String::as_str)
                .filter(|_| BEFORE_NAMES.iter().any(|end| before.ends_with(end)))
        })
    }

    /// Replaces the name of each pod by that of its service, unless that is one of the `scaled`
    /// ones.
    pub(crate) fn without_pods(&self, text: &str, scaled: &[String]) -> String {
        replace_words(text, |_, word| {
            let service = deployment_of(word)
                .filter(|service| scaled.iter().all(|other| other != service))?;
            Some(self.0.get(service).map_or(service, String::as_str))
        })
    }
}

/// `redis` for the pod `redis-v5fpmg6fdf-4cq84`.
fn deployment_of(pod: &str) -> Option<&str> {
    let (replica_set, suffix) = pod.rsplit_once('-')?;
    let (deployment, hash) = replica_set.rsplit_once('-')?;
    let is_generated = suffix.chars().chain(hash.chars()).all(|letter| GENERATED.contains(letter));
    (is_generated && suffix.len() == 5 && (6..=10).contains(&hash.len())).then_some(deployment)
}

/// The names of the Deployments that stand for services with several containers.
pub(crate) fn scaled_services(set: &ManifestSet) -> Vec<String> {
    let scaled = set.objects.iter().filter(|object| {
        object.is_of_compose() && object.json["spec"]["replicas"].as_u64() > Some(1)
    });
    scaled.map(|object| object.name().to_owned()).collect()
}

impl Object {
    /// Its name in the user's files.
    pub(crate) fn written_name(&self) -> &str {
        let volume = || self.docker_volume().filter(|name| allowed(name) == self.name());
        if self.is_of_compose() {
            self.service_name()
        } else {
            self.annotation(HOST).or_else(volume).unwrap_or(self.name())
        }
    }

    /// Whether it is the claim for the volume with this key in a Compose file.
    pub(crate) fn is_of_volume(&self, key: &str) -> bool {
        self.annotation(super::VOLUME).is_some() && allowed(key) == self.name()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn hosts_are_renamed_and_paths_are_not() {
        let mut text = Value::from("redis://a_b:1 --replicaof a_b /etc/a_b $a_b a_b.conf a_bc");
        rename_in(&mut text, &[("a_b".into(), "a-b".into())].into());
        assert_eq!(text, "redis://a-b:1 --replicaof a-b /etc/a_b $a_b a_b.conf a_bc");
    }

    #[test]
    fn only_names_of_objects_are_restored() {
        let names = Names([("redis-server".into(), "redis_server".into())].into());
        assert_eq!(
            names.restore("Run redis-server in Deployment default/redis-server."),
            "Run redis-server in Deployment default/redis_server."
        );
    }

    #[test]
    fn a_pod_is_called_by_its_service_unless_that_has_several() {
        let names = Names([("redis-1".into(), "redis_1".into())].into());
        let text = "redis-1-v5fpmg6fdf-4cq84 crashes: copy-rdh644dfdh-j6hw4 took over, says \
                    watch-j4bvxkpjvd-ldgbc. See my-second-redis.";
        assert_eq!(
            names.without_pods(text, &["copy".into()]),
            "redis_1 crashes: copy-rdh644dfdh-j6hw4 took over, says watch. See my-second-redis."
        );
    }

    proptest! {
        #![proptest_config(crate::seeded(128))]

        #[test]
        fn different_hosts_get_different_valid_names(hosts in prop::collection::btree_set("[a2][a2_.-]{0,3}(a{61})?", 1..12)) {
            let mut taken = hosts.iter().cloned().collect();
            let names: HashSet<String> = hosts.iter().map(|host| substitute_host(host, &mut taken)).collect();
            prop_assert_eq!(names.len(), hosts.len());
            for name in names {
                prop_assert!(name == allowed(&name) && name.len() <= LONGEST_LABEL && name.starts_with(char::is_alphabetic), "{}", name);
            }
        }
    }
}
