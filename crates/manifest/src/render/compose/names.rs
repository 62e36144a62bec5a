//! Translates between the names of a Compose project and valid Kubernetes names.
//!
//! Docker allows names that Kubernetes does not, such as `redis_1`. The objects get a substitute,
//! such as `redis-1`, and reports show the name as the user wrote it.

use super::{VOLUME_ANNOTATION, service_name, variables::strings_mut};
use crate::{Object, Vocabulary, object::json::every_text};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::{BTreeMap, HashMap, HashSet};

/// The annotation of a Service with the host name that it stands for.
pub(super) const HOST_ANNOTATION: &str = "redis-conformance.io/compose-host";
/// The fields of an object that may hold a host name.
const FIELDS_WITH_HOSTS: [&str; 5] = [
    "/spec/template/spec/containers/0/command",
    "/spec/template/spec/containers/0/args",
    "/spec/template/spec/containers/0/env",
    "/spec/template/spec/containers/0/readinessProbe",
    "/data",
];
/// The part of the full name of a Compose project's object that stands between its kind and its
/// name.
const NAMESPACE_IN_KEY: &str = " default/";
/// The kinds in such full names, each with what it stands for. `gate` calls a claim `claim`.
const KINDS: [(&str, &str); 4] = [
    ("Deployment", "service"),
    ("Service", "service"),
    ("PersistentVolumeClaim", "volume"),
    ("claim", "volume"),
];
/// The maximum length of a DNS label.
const MAX_LABEL_LENGTH: usize = 63;
/// The room that a substitute leaves for a suffix such as `-2`.
const SUFFIX_ROOM: usize = 8;
/// The characters of the parts that Kubernetes adds to a Deployment's name to name its pods.
const GENERATED_CHARACTERS: &str = "bcdfghjklmnpqrstvwxz2456789";

/// Returns the name in lower case, with dashes for the characters that Kubernetes does not allow.
pub(super) fn to_kubernetes_name(name: &str) -> String {
    let name = name.to_lowercase().replace(|letter: char| !letter.is_ascii_alphanumeric(), "-");
    name.trim_matches('-').to_owned()
}

/// Returns the name itself if Kubernetes allows it. Otherwise returns a similar name that is not
/// in `taken`, and adds it there.
pub(super) fn reserve_substitute(name: &str, taken: &mut HashSet<String>) -> String {
    let mut valid_name = to_kubernetes_name(name);
    if valid_name == name && name.len() <= MAX_LABEL_LENGTH {
        return valid_name;
    }

    valid_name.truncate(MAX_LABEL_LENGTH - SUFFIX_ROOM);
    // The cut may have left a dash at the end, which the second conversion removes.
    let mut candidate = to_kubernetes_name(&valid_name);
    let mut number = 1;
    while !taken.insert(candidate.clone()) {
        number += 1;
        candidate = format!("{valid_name}-{number}");
    }
    candidate
}

/// Like [`reserve_substitute`], but for a Service, whose name must start with a letter.
pub(super) fn reserve_host_substitute(host: &str, taken: &mut HashSet<String>) -> String {
    let starts_with_letter = host.starts_with(|first: char| first.is_ascii_alphabetic());
    let prefix = if starts_with_letter { "" } else { "host_" };
    reserve_substitute(&format!("{prefix}{host}"), taken)
}

/// Whether a character separates words. `$` does not, so a variable is never taken for a name.
fn is_separator(letter: char) -> bool {
    !letter.is_ascii_alphanumeric() && !"_-.$".contains(letter)
}

/// Replaces words in a text. `replacement` gets the output so far and the next word, and returns
/// `None` to keep that word.
fn replace_words<'t>(
    text: &'t str,
    replacement: impl Fn(&str, &'t str) -> Option<&'t str>,
) -> String {
    let mut output = String::with_capacity(text.len());
    for part in text.split_inclusive(is_separator) {
        // A dot belongs to a name such as `redis.local`, but not at the end of a sentence.
        let word = part.trim_end_matches(|letter| is_separator(letter) || letter == '.');
        let punctuation = &part[word.len()..];
        let new_word = replacement(&output, word).unwrap_or(word);
        output.push_str(new_word);
        output.push_str(punctuation);
    }
    output
}

/// Returns the words with a dash in the commands, variables and files of all services, in lower
/// case. Callers compare them with substitutes and with container names such as `shop-redis-1`.
/// These have a dash, so other words are of no interest.
pub(super) fn words_with_dash(objects: &[Object]) -> HashSet<String> {
    let mut texts = Vec::new();
    for object in objects {
        for value in FIELDS_WITH_HOSTS.iter().filter_map(|field| object.at(field)) {
            every_text(value, &mut texts);
        }
    }

    let lines = texts.into_iter().flat_map(str::lines).filter(|line| line.contains('-'));
    lines
        .flat_map(|line| line.split(is_separator))
        .filter(|word| word.contains('-'))
        .map(str::to_lowercase)
        .collect()
}

/// Replaces host names in the commands, variables and files of all services, but not in paths.
pub(super) fn rename_hosts(objects: &mut [Object], substitutes: &HashMap<String, String>) {
    if substitutes.is_empty() {
        return;
    }

    for object in objects {
        for field in FIELDS_WITH_HOSTS {
            if let Some(value) = object.json.pointer_mut(field) {
                rename_in(value, substitutes);
            }
        }
    }
}

fn rename_in(value: &mut Value, substitutes: &HashMap<String, String>) {
    strings_mut("", value, &mut |_, text| *text = rename_in_text(text, substitutes));
}

fn rename_in_text(text: &str, substitutes: &HashMap<String, String>) -> String {
    replace_words(text, |preceding_text, word| {
        let is_in_path = preceding_text.ends_with('/') && !preceding_text.ends_with("://");
        if is_in_path { None } else { substitutes.get(word).map(String::as_str) }
    })
}

/// The names and terms in which reports speak of a deployment. The default is that of Kubernetes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Wording {
    /// Whether the terms are those of Docker Compose.
    pub of_compose: bool,
    /// The names that the user wrote, by the Kubernetes names that replace them.
    pub written_names: BTreeMap<String, String>,
    /// The Deployments that stand for services with several containers.
    pub scaled_services: Vec<String>,
}

impl Wording {
    pub fn of<'o>(objects: impl IntoIterator<Item = &'o Object>) -> Self {
        let mut wording = Self::default();
        for object in objects {
            let name = object.name();
            if name != object.written_name() {
                wording.written_names.insert(name.to_owned(), object.written_name().to_owned());
            }
            if object.is_of_compose() {
                wording.of_compose = true;
                if object.json["spec"]["replicas"].as_u64().is_some_and(|count| count > 1) {
                    wording.scaled_services.push(name.to_owned());
                }
            }
        }
        wording
    }

    /// Returns the wording for a text about several deployments. It has the names of each, and the
    /// terms of Compose only if all have them.
    pub fn shared_by<'w>(wordings: impl IntoIterator<Item = &'w Self>) -> Self {
        let mut wordings = wordings.into_iter();
        let mut shared = wordings.next().cloned().unwrap_or_default();
        for wording in wordings {
            shared.of_compose &= wording.of_compose;
            shared.written_names.extend(wording.written_names.clone());
        }
        shared
    }

    pub fn words(&self) -> &'static Vocabulary {
        Vocabulary::new(self.of_compose)
    }

    /// Replaces the full name of each object by the name that the user knows: `Deployment
    /// default/redis-1` becomes `service redis_1`. Every other word stays.
    pub fn with_written_names(&self, text: &str) -> String {
        let mut parts = text.split(NAMESPACE_IN_KEY);
        let mut output = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            let kind = output.rsplit(is_separator).next().unwrap_or_default();
            match KINDS.iter().find(|(known, _)| self.of_compose && *known == kind) {
                Some((kind, noun)) => {
                    output.truncate(output.len() - kind.len());
                    output.extend([noun, " "]);
                }
                None => output.push_str(NAMESPACE_IN_KEY),
            }

            let name = part.split(is_separator).next().unwrap_or_default().trim_end_matches('.');
            output.push_str(self.written_names.get(name).map_or(name, String::as_str));
            output.push_str(&part[name.len()..]);
        }
        output
    }

    /// Replaces the name of each pod by the name of its Compose service, unless that has several.
    pub fn without_pods(&self, text: &str) -> String {
        replace_words(text, |_, word| {
            let deployment = deployment_of_pod(word).filter(|_| self.of_compose)?;
            if self.scaled_services.iter().any(|name| name == deployment) {
                return None;
            }
            Some(self.written_names.get(deployment).map_or(deployment, String::as_str))
        })
    }
}

/// Returns `redis` for the pod `redis-v5fpmg6fdf-4cq84`, or `None` if the word is not the name of a
/// Deployment's pod.
fn deployment_of_pod(pod: &str) -> Option<&str> {
    let (replica_set, suffix) = pod.rsplit_once('-')?;
    let (deployment, hash) = replica_set.rsplit_once('-')?;

    let has_generated_lengths = suffix.len() == 5 && (6..=10).contains(&hash.len());
    let has_generated_characters =
        suffix.chars().chain(hash.chars()).all(|letter| GENERATED_CHARACTERS.contains(letter));
    (has_generated_lengths && has_generated_characters).then_some(deployment)
}

impl Object {
    /// Returns the name that the object has in the user's files.
    #[doc(hidden)]
    pub fn written_name(&self) -> &str {
        if self.is_of_compose() {
            return service_name(self);
        }
        if let Some(host) = self.annotation(HOST_ANNOTATION) {
            return host;
        }
        match docker_volume(self) {
            Some(volume) if to_kubernetes_name(volume) == self.name() => volume,
            _ => self.name(),
        }
    }
}

/// Returns the name of the Docker volume that a claim stands for.
pub fn docker_volume(claim: &Object) -> Option<&str> {
    // The annotation reads `volume NAME`, followed by driver options after commas.
    claim.annotation(VOLUME_ANNOTATION)?.strip_prefix("volume ")?.split(',').next()
}

/// Whether an object is the claim for the volume with this key in a Compose file.
pub(crate) fn is_claim_of_volume(object: &Object, key: &str) -> bool {
    object.annotation(VOLUME_ANNOTATION).is_some() && to_kubernetes_name(key) == object.name()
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
    fn only_full_names_of_objects_are_restored() {
        let written_names = [("redis-server".into(), "redis_server".into())].into();
        let wording = Wording { written_names, ..Wording::default() };
        assert_eq!(
            wording.with_written_names("Run redis-server in Deployment default/redis-server."),
            "Run redis-server in Deployment default/redis_server."
        );

        let wording = Wording { of_compose: true, ..wording };
        assert_eq!(
            wording.with_written_names(
                "(Deployment default/redis-server) logs \"no pod, no claim\" for Job default/a"
            ),
            "(service redis_server) logs \"no pod, no claim\" for Job default/a"
        );
    }

    #[test]
    fn a_pod_is_called_by_its_service_unless_that_has_several() {
        let wording = Wording {
            of_compose: true,
            written_names: [("redis-1".into(), "redis_1".into())].into(),
            scaled_services: vec!["copy".into()],
        };
        let text = "redis-1-v5fpmg6fdf-4cq84 crashes: copy-rdh644dfdh-j6hw4 took over, says \
                    watch-j4bvxkpjvd-ldgbc. See my-second-redis.";
        assert_eq!(
            wording.without_pods(text),
            "redis_1 crashes: copy-rdh644dfdh-j6hw4 took over, says watch. See my-second-redis."
        );
    }

    proptest! {
        #![proptest_config(redis_conformance_testing::seeded(128))]

        #[test]
        fn different_hosts_get_different_valid_names(hosts in prop::collection::btree_set("[a2][a2_.-]{0,3}(a{61})?", 1..12)) {
            let mut taken = hosts.iter().cloned().collect();
            let names: HashSet<String> = hosts.iter().map(|host| reserve_host_substitute(host, &mut taken)).collect();
            prop_assert_eq!(names.len(), hosts.len());
            for name in names {
                prop_assert!(name == to_kubernetes_name(&name) && name.len() <= MAX_LABEL_LENGTH && name.starts_with(char::is_alphabetic), "{}", name);
            }
        }
    }
}
