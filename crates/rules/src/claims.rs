//! Decides whether a PersistentVolumeClaim is meant for the data of a Redis. Any other claim may
//! hold the data of another program.
//!
//! The rules use this to name such a claim in a finding, or to mount it in a fix. [`ManifestFacts`]
//! is their view of the manifests.

use crate::ManifestFacts;
use redis_conformance_base::products;
use redis_conformance_manifest::{
    Object, Place, Workload, is_built_in,
    json::{every_text, labels, list, text},
    roles::{Server, Volume},
};
use serde_json::{Map, Value};
use std::collections::BTreeSet;

const CLAIM_KIND: &str = "PersistentVolumeClaim";

/// Words of a name that say nothing about its owner.
const NEUTRAL_WORDS: [&str; 12] = [
    "",
    "data",
    "pv",
    "pvc",
    "claim",
    "volume",
    "vol",
    "storage",
    "disk",
    "persistent",
    "deployment",
    "statefulset",
];

/// Splits a name or a path into words, and leaves out the neutral ones.
fn significant_words(name: &str) -> BTreeSet<&str> {
    name.split(['-', '.', '_', '/']).filter(|word| !NEUTRAL_WORDS.contains(word)).collect()
}

/// Whether an object may mount a claim: as a volume, by a claim template, or in any field of a
/// custom kind.
fn may_mount(object: &Object, claim: &str) -> bool {
    let mut names = Vec::new();
    if let Some(workload) = Workload::of(object) {
        let volumes = list(&object.json, &format!("{}/volumes", workload.pod_spec()));
        names.extend(volumes.iter().map(|volume| text(volume, "/persistentVolumeClaim/claimName")));
    } else if !is_built_in(object.api_version()) {
        every_text(&object.json, &mut names);
    }
    if names.contains(&claim) {
        return true;
    }

    let templates = list(&object.json, "/spec/volumeClaimTemplates");
    templates.iter().any(|template| is_from_template(claim, template, object))
}

/// Whether a claim has the name that a StatefulSet gives it: `TEMPLATE-STATEFULSET-ORDINAL`.
fn is_from_template(claim: &str, template: &Value, stateful_set: &Object) -> bool {
    let prefix = format!("{}-{}-", text(template, "/metadata/name"), stateful_set.name());
    claim.strip_prefix(&prefix).is_some_and(|ordinal| ordinal.parse::<u32>().is_ok())
}

/// Whether a volume is a claim or a claim template that may be meant for data. It is not if a word
/// such as `logs` or `backup` is in the claim's name or the volume's.
fn may_be_data_claim(volume_name: &str, volume: &Value) -> bool {
    let claim_name = volume["persistentVolumeClaim"]["claimName"].as_str();
    let template_name = volume["metadata"]["name"].as_str();
    let Some(claim) = claim_name.or(template_name) else { return false };

    let mut words = [claim, volume_name].into_iter().flat_map(significant_words);
    !words.any(|word| Volume::NON_DATA_WORDS.contains(&word))
}

impl ManifestFacts<'_> {
    /// Counts the objects that may mount a claim in the server's namespace.
    fn count_claim_users(&self, server: &Server, claim: &str) -> usize {
        let namespace = &server.id.workload.namespace;
        let objects = self.objects.manifests.objects.iter();
        objects
            // A custom kind may create pods in any namespace.
            .filter(|object| object.namespace() == *namespace || !is_built_in(object.api_version()))
            .filter(|object| may_mount(object, claim))
            .count()
    }

    /// Whether a claim is named after this server's workload, or after the only Redis of the
    /// namespace.
    fn is_named_for(&self, server: &Server, claim: &str) -> bool {
        let workload_words = significant_words(&server.id.workload.name);
        let claim_words = significant_words(claim);
        let owner_words: BTreeSet<&str> =
            claim_words.iter().copied().filter(|word| !products::is_redis(word)).collect();

        let mentions_redis = owner_words.len() < claim_words.len();
        // A name without "redis", such as `shop-data`, fits only the workload `shop`. That pod must
        // have no other container, because the claim could be meant for that one.
        if !mentions_redis {
            return !owner_words.is_empty()
                && owner_words == workload_words
                && self.is_only_container_of_pod(server);
        }

        // `shop-redis-data` fits the workload `shop-redis`.
        if claim_words == workload_words {
            return true;
        }

        // A less exact name, such as `redis-data`, fits too if no other Redis can be meant.
        owner_words.is_subset(&workload_words) && self.is_only_redis_of_namespace(server)
    }

    /// Whether the server's pod has no other container. Init containers do not count.
    fn is_only_container_of_pod(&self, server: &Server) -> bool {
        let Some(workload) = self.workload(server) else { return false };
        workload.containers().filter(|container| !container.init).count() == 1
    }

    fn is_only_redis_of_namespace(&self, server: &Server) -> bool {
        let namespace = &server.id.workload.namespace;
        let all_redis = self.roles.redis.iter();
        all_redis.filter(|redis| redis.server.id.workload.namespace == *namespace).count() == 1
    }

    /// Returns the claim that was evidently meant for this server, although no pod declares it. It
    /// is named for the server, and its labels name no other application. `None` unless there is
    /// exactly one.
    pub(super) fn intended_claim(&self, server: &Server) -> Option<&Object> {
        let pod_labels = self.workload(server)?.labels();
        let claims = self.objects.of_kind(CLAIM_KIND, &server.id.workload.namespace);
        let mut candidates = claims
            .iter()
            .filter(|claim| self.is_named_for(server, claim.name()))
            .filter(|claim| !self.is_labelled_for_another_app(server, claim, pod_labels))
            .filter(|claim| self.count_claim_users(server, claim.name()) == 0);

        let claim = candidates.next()?;
        if candidates.next().is_some() {
            return None;
        }
        self.objects.get(&claim.key())
    }

    /// Whether the claim has a label such as `app: postgres`, which fits neither the labels of the
    /// server's pod nor the server's name.
    fn is_labelled_for_another_app(
        &self,
        server: &Server,
        claim: &Object,
        pod_labels: &Map<String, Value>,
    ) -> bool {
        for label in ["app", "app.kubernetes.io/name"] {
            let Some(application) = labels(&claim.json).get(label) else { continue };
            let is_label_of_pod = pod_labels.values().any(|value| value == application);
            if !is_label_of_pod && !self.is_named_for(server, text(application, "")) {
                return true;
            }
        }
        false
    }

    /// Finds a claim that the server's pod declares as a volume, but that no container mounts.
    /// Returns the volume's name and line. A claim that is named for another purpose, such as logs,
    /// does not count.
    pub(super) fn unmounted_claim(&self, server: &Server) -> Option<(&str, Place)> {
        let workload = self.workload(server)?;
        for (name, pointer, volume) in workload.unmounted_volumes() {
            if may_be_data_claim(name, volume) {
                return Some((name, workload.object.place_of(&pointer)));
            }
        }
        None
    }

    /// Returns a clause for a finding that names the unused claim that was meant for the data.
    /// Empty if there is no such claim.
    pub(super) fn unused_claim_note(&self, server: &Server) -> String {
        if let Some((name, place)) = self.unmounted_claim(server) {
            return format!(
                "; no container mounts the volume {name} ({}:{})",
                place.file.display(),
                place.line
            );
        }

        let Some(claim) = self.intended_claim(server) else { return String::new() };
        format!(
            "; {} {} is mounted by nothing ({}:{})",
            self.words().claim,
            claim.written_name(),
            claim.place.file.display(),
            claim.place.line
        )
    }

    /// Returns a name for a new claim that no object has or uses. `None` if all candidates are
    /// taken.
    pub(super) fn free_claim_name(&self) -> Option<String> {
        let server = &self.redis.server;
        let workload = &server.id.workload;
        for suffix in ["data", "redis-data", "data-2"] {
            let name = format!("{}-{suffix}", workload.name);
            let exists = self.objects.named(CLAIM_KIND, &workload.namespace, &name).is_some();
            if !exists && self.count_claim_users(server, &name) == 0 {
                return Some(name);
            }
        }
        None
    }

    /// Whether a mount of the Redis container is a writable claim that serves no other purpose and
    /// no other workload.
    pub(super) fn is_mount_for_data(&self, mount: &Value) -> bool {
        if mount["readOnly"] == true {
            return false;
        }
        let server = &self.redis.server;
        let Some(claim) = self.own_claim_of_volume(server, text(mount, "/name")) else {
            return false;
        };

        // A word such as "backup" suggests other files, unless the workload has it in its name too.
        let workload_words = significant_words(&server.id.workload.name);
        let mut words = [claim, text(mount, "/mountPath")].into_iter().flat_map(significant_words);
        !words.any(|word| Volume::NON_DATA_WORDS.contains(&word) && !workload_words.contains(word))
    }

    /// Returns the name of the claim or claim template behind a volume of the server's pod. `None`
    /// if the volume is no claim, or if the claim may belong to another workload.
    fn own_claim_of_volume<'n>(&'n self, server: &Server, volume_name: &'n str) -> Option<&'n str> {
        let workload = self.workload(server)?;
        if workload.claim_template(volume_name).is_some() {
            return Some(volume_name);
        }

        let (_, volume) = workload.volume(volume_name)?;
        let claim = volume["persistentVolumeClaim"]["claimName"].as_str()?;
        // If the claim has only one user, that is the server's own workload.
        let is_own = self.is_named_for(server, claim) || self.count_claim_users(server, claim) == 1;
        is_own.then_some(claim)
    }
}

#[cfg(test)]
mod tests {
    use crate::{failed_start, repairs};
    use redis_conformance_manifest::{
        Edit, ManifestSet, Roles, applications::RedisUsage, roles::Volume,
    };
    use redis_conformance_verdicts::finding::Finding;
    use rstest::rstest;

    const POD: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: jobs}\nspec:\n  containers:\n  \
                       - name: redis\n    image: redis:7\n";
    const WORKFLOW: &str =
        "---\n{apiVersion: example.org/v1, kind: Backup, metadata: {name: b}, spec: {to: CLAIM}}";
    const MOUNT: &str = "    volumeMounts: [{name: a, mountPath: /mnt}]\n  volumes: [{name: a, \
                         persistentVolumeClaim: {claimName: CLAIM}}]\n";

    #[rstest]
    #[case("jobs-pvc", "", "jobs-pvc")]
    #[case("redis-data", "", "redis-data")]
    #[case("data", "", "jobs-data")]
    #[case("tables-postgres-0", "", "jobs-data")]
    #[case("redis-backups", "", "jobs-data")]
    #[case("redis-data, labels: {app: postgres}", "", "jobs-data")]
    #[case("redis-data", &format!("---\n{}", POD.replace("jobs", "cache")), "jobs-data")]
    #[case("jobs-data", WORKFLOW, "jobs-redis-data")]
    #[case("store", MOUNT, "store")]
    #[case("backups", MOUNT, "jobs-data")]
    #[case("uploads", &format!("{MOUNT}{WORKFLOW}"), "jobs-data")]
    fn redis_gets_a_new_claim_unless_one_is_meant_for_it(
        #[case] claim: &str,
        #[case] more: &str,
        #[case] expected: &str,
    ) {
        let yaml = format!(
            "apiVersion: v1\nkind: PersistentVolumeClaim\nmetadata: {{name: \
             CLAIM}}\n---\n{POD}{more}\n"
        )
        .replace("CLAIM", claim);
        let parse = |yaml: &str| ManifestSet::parse(yaml, "a.yaml").expect("a set");
        let finding = Finding {
            id: "data-on-no-volume".into(),
            ..failed_start("Pod default/jobs".into(), String::new(), None)
        };
        let edits = repairs::repair_edits_of_rule(&parse(&yaml), &RedisUsage::default(), &finding)
            .expect("a repair");
        let volume = Roles::of(&parse(&Edit::apply(&yaml, &edits).expect("edits that fit")))
            .redis
            .remove(0)
            .data
            .volume;
        assert!(
            matches!(&volume, Volume::Claim { name, object: Some(_) } if name == expected),
            "{volume:?}"
        );
    }
}
